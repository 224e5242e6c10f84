#pragma once

// A node for clients with real sockets: an RPC server backed by the model cluster.

#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/io_context.hpp>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/rpc/rpc_server.h"
#include "net/tls/tls_server.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "tests/net/model_cluster.h"

namespace lignum::net {

// Reads at the watermark are parked until something is appended.
class ModelNode final : public RequestHandler {
 public:
  // Port 0 picks a free port. Without `tls`, the node accepts only plaintext.
  explicit ModelNode(std::uint16_t port = 0, std::shared_ptr<const TlsServer> tls = nullptr);
  ~ModelNode() override;
  ModelNode(const ModelNode&) = delete;
  ModelNode& operator=(const ModelNode&) = delete;

  void greet(const RequestContext& context, Reply reply) override;
  void handle(const RequestContext& context, wire::Request request, Payload payload,
              Reply reply) override;

  template <class F>
  auto with(F use) {
    const MutexLock lock(mutex_);
    return use(cluster_);
  }
  // Returns the contexts of all hellos received so far, including their credentials.
  [[nodiscard]] std::vector<RequestContext> guests();
  // Refuses all further connections.
  void reject_client(Error why);
  void refuse_appends(int count);
  // Appends get no reply until release_appends().
  void hold_appends();
  void release_appends();

  [[nodiscard]] std::string address() const;
  [[nodiscard]] std::uint16_t port() const { return server_->port(); }

 private:
  struct Parked {
    wire::Request request;
    Payload payload;
    Reply reply;
  };

  void answer(Parked parked) REQUIRES(mutex_);
  void reply_to_parked() REQUIRES(mutex_);

  boost::asio::io_context io_;
  boost::asio::executor_work_guard<boost::asio::io_context::executor_type> work_;
  Mutex mutex_;
  ModelCluster cluster_ GUARDED_BY(mutex_);
  std::vector<Parked> parked_ GUARDED_BY(mutex_);
  std::vector<RequestContext> guests_ GUARDED_BY(mutex_);
  std::optional<Error> turn_away_ GUARDED_BY(mutex_);
  int refusals_ GUARDED_BY(mutex_) = 0;
  bool holding_ GUARDED_BY(mutex_) = false;
  WallTime wall_ GUARDED_BY(mutex_) = WallTime(kSecond);
  std::unique_ptr<RpcServer> server_;
  std::thread thread_;
};

}  // namespace lignum::net
