#pragma once

#include <functional>
#include <memory>
#include <string>

#include "net/client/call.h"
#include "net/rpc/rpc_server.h"
#include "raft/base/monotonic_time.h"
#include "raft/base/types.h"
#include "server/app/service_handler.h"
#include "server/group/meta/meta_group.h"
#include "server/kafka/broker.h"
#include "server/process/access_log.h"
#include "server/process/internal_client.h"
#include "server/process/latencies.h"
#include "server/process/logging.h"
#include "server/service/dispatch.h"

namespace lignum::server {

// What serves the clients on the node's port: Lignum's own protocol, and Kafka's. Also has what
// HTTP shares with them.
//
// Owned by App. Must outlive the lanes.
class FrontEnds {
 public:
  struct Deps {
    // These outlive it.
    const ServiceContext& node;
    Logging& logging;
    Latencies& latencies;
    // See kafka::Broker.
    std::function<bool(NodeId)> is_alive;
    MetaDefaults defaults;
    std::string cluster_id;
  };

  explicit FrontEnds(Deps deps);

  // Lets a server with these options take Kafka clients.
  void serve_kafka(net::RpcServerOptions& options);
  // `endpoint` is the host:port of that server. Called once, before it accepts connections.
  void set_endpoint(std::string endpoint);

  [[nodiscard]] ServiceHandler& handler() { return handler_; }
  [[nodiscard]] AccessLog& access_log() { return access_log_; }
  // Valid after set_endpoint().
  [[nodiscard]] InternalClients& clients() { return *clients_; }
  // See AsioClient::start_call(). Valid after set_endpoint().
  void call_cluster(net::Call call, net::Moment time_limit);
  // Ends what the node's own client does, and all that it is asked later.
  void cancel_clients();
  // Ends its thread. Called when the lanes have stopped, and before they are destroyed.
  void close_clients() { clients_.reset(); }

 private:
  AccessLog access_log_;
  ServiceHandler handler_;
  std::unique_ptr<InternalClients> clients_;
  kafka::Broker broker_;
};

}  // namespace lignum::server
