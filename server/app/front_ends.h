#pragma once

// The front ends on the node's main port, which decode the native and Kafka protocols and pass the
// requests to the services. The internal client is a cluster client inside the node, through which
// the node itself sends requests to any node.

#include <cstddef>
#include <memory>
#include <string>

#include "net/routing/routing_table.h"
#include "net/rpc/rpc_server.h"
#include "net/wire/call.h"
#include "raft/base/time.h"
#include "server/app/service_handler.h"
#include "server/group/meta/meta_group.h"
#include "server/kafka/broker.h"
#include "server/process/access_log.h"
#include "server/process/latencies.h"
#include "server/process/logging.h"
#include "server/process/outbound_http.h"
#include "server/service/dispatch.h"
#include "server/service/internal_client.h"
#include "server/sso/sso_service.h"

namespace lignum::server {

// Serves the native and Kafka protocols, and owns the objects that they share with HTTP.
//
// Owned by App. Must outlive the reactors.
class FrontEnds {
 public:
  struct Deps {
    // These must outlive the FrontEnds.
    const ServiceContext& node;
    Logging& logging;
    Latencies& latencies;
    // The default settings of new streams.
    net::StreamDefaults defaults;
    std::string cluster_id;
    OutboundPolicy outbound{};
    // The setting kafka.external_address.
    std::string kafka_external_address{};
  };

  explicit FrontEnds(Deps deps);

  // Makes a server with these options accept Kafka clients.
  void serve_kafka(net::RpcServerOptions& options);
  // `endpoint` is the host:port of that server. Called once, before it accepts connections.
  // `clients` is the number of internal clients.
  void set_endpoint(std::string endpoint, std::size_t clients);

  [[nodiscard]] ServiceHandler& handler() { return handler_; }
  [[nodiscard]] AccessLog& access_log() { return access_log_; }
  [[nodiscard]] sso::SsoService& sso() { return sso_; }
  // Valid after set_endpoint().
  [[nodiscard]] InternalClients& clients() { return *clients_; }
  // Sends a request through the internal client without blocking. `call.done` runs on the client's
  // thread within `time_limit`. Valid after set_endpoint().
  void call_cluster(net::Call call, Duration time_limit);
  // Cancels all current and future requests of the internal client, and all logins.
  void cancel_clients();
  // Stops the internal client's thread. Call it after the reactors have stopped and before they are
  // destroyed.
  void close_clients() { clients_.reset(); }

 private:
  AccessLog access_log_;
  sso::SsoService sso_;
  ServiceHandler handler_;
  std::unique_ptr<InternalClients> clients_;
  kafka::Broker broker_;
};

}  // namespace lignum::server
