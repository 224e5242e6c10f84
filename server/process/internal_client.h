#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "raft/base/mutex.h"
#include "server/service/dispatch.h"

namespace lignum::server {

// The client of the whole cluster that runs inside the node. It begins with the node itself.
// Owned by App; HTTP, the Kafka front end and the moves of shards ask through it.
//
// While the cluster has no users and serves everybody, nobody logs in:
// it is a plain client then. As soon as there are users, one
// with the cluster's token takes its place, which acts for them. Any thread may use it.
class InternalClients {
 public:
  // `endpoint`: host:port of this node. The node outlives this object.
  InternalClients(const ServiceContext& node, std::string endpoint)
      : node_(node), endpoint_(std::move(endpoint)) {}

  // The client for a request that arrives now.
  [[nodiscard]] std::shared_ptr<net::AsioClient> now() EXCLUDES(mutex_);
  // How it gets to the nodes.
  [[nodiscard]] ClientOptions options() const;
  // Closes the former clients that no request uses any more. Not from the thread of a client.
  void on_tick() EXCLUDES(mutex_);
  // Ends everything that clients do, also those of later requests.
  void cancel() EXCLUDES(mutex_);

 private:
  const ServiceContext& node_;
  const std::string endpoint_;
  Mutex mutex_;
  std::shared_ptr<net::AsioClient> client_ GUARDED_BY(mutex_);
  bool acts_ GUARDED_BY(mutex_) = false;
  // Those before it. now() may be called on their own threads, which must not destroy them.
  std::vector<std::shared_ptr<net::AsioClient>> former_ GUARDED_BY(mutex_);
  bool cancelled_ GUARDED_BY(mutex_) = false;
};

}  // namespace lignum::server
