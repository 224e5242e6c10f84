#pragma once

// The cluster client that runs inside a node.
//
// A node's front ends use it to reach shards that other nodes lead. The cluster token is the secret
// that all nodes share, and it grants full access.

#include <cstddef>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "server/service/dispatch.h"

namespace lignum::server {

// Provides the client through which HTTP, the Kafka front end and shard moves reach the cluster. It
// bootstraps from the node itself. Owned by App; thread-safe.
//
// While the cluster has no users and requires no login, the client is unauthenticated. Once users
// exist, it is replaced by one that holds the cluster token and acts on their behalf.
//
// A client has one thread, which encrypts all that it sends, so HTTP uses several. Each has its own
// connections and its own producer, and keeps no order with the others (invariants A5 and F6).
class InternalClients {
 public:
  // `endpoint`: host:port of this node. The node outlives this object. `count` is at least 1.
  InternalClients(const ServiceContext& node, std::string endpoint, std::size_t count = 1)
      : node_(node), endpoint_(std::move(endpoint)), count_(count), clients_(count) {}

  [[nodiscard]] std::size_t count() const { return count_; }
  // Returns the client to use for a request that arrives now. `number` is below count(). Fails like
  // AsioClient::start() if a new client is needed; the next call tries again.
  [[nodiscard]] Result<std::shared_ptr<net::AsioClient>> now(std::size_t number = 0)
      EXCLUDES(mutex_);
  // Returns the options with which the client connects to the nodes.
  [[nodiscard]] ClientOptions options() const;
  // Closes replaced clients that are no longer in use. Must not be called on a client's thread.
  void on_tick() EXCLUDES(mutex_);
  // Cancels all current and future requests.
  void cancel() EXCLUDES(mutex_);

 private:
  struct Current {
    std::shared_ptr<net::AsioClient> client;
    // True if the client holds the token and acts on behalf of users.
    bool acts = false;
  };

  const ServiceContext& node_;
  const std::string endpoint_;
  const std::size_t count_;
  Mutex mutex_;
  std::vector<Current> clients_ GUARDED_BY(mutex_);
  // Replaced clients. now() may run on their own threads, which must not destroy them.
  std::vector<std::shared_ptr<net::AsioClient>> former_ GUARDED_BY(mutex_);
  bool cancelled_ GUARDED_BY(mutex_) = false;
};

}  // namespace lignum::server
