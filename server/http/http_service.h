#pragma once

// The HTTP front end of a node: connects the HTTP server to the handlers and the cluster.

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/http/authenticator.h"
#include "server/http/http_server.h"
#include "server/process/access_log.h"
#include "server/process/latencies.h"
#include "server/service/dispatch.h"
#include "server/service/internal_client.h"
#include "server/sso/sso_service.h"
#include "server/syslog/counters.h"

namespace lignum::server::http {

// Serves streams over HTTP (docs/http.md).
//
// Owned by App. The service is a cluster client embedded in the node, so the native protocol
// remains the only path to the records (docs/design/0014-http.md).
class HttpService {
 public:
  struct Deps {
    HttpServerOptions server;
    // These must outlive the service. `clients` are the node's embedded cluster clients; after
    // start(), stop() cancels their requests.
    InternalClients& clients;
    const ServiceContext& node;
    const Latencies& latencies;
    UnauthenticatedClients& unauthenticated;
    AccessLog& log;
    // Null if the node receives no syslog. Must outlive the service, too.
    const syslog::Counters* syslog = nullptr;
    // The version that Elasticsearch clients see (the setting elasticsearch.version).
    std::string elasticsearch_version;
    sso::SsoService& sso;
    // The host names, or patterns with '*', under which unauthenticated clients may reach this
    // node, in addition to localhost.
    std::vector<std::string> host_names;
    // The time limit of a query (the setting limits.query_timeout).
    std::chrono::milliseconds query_timeout;
    // Returns CatchUpMonitor::pending().
    CopyableFunction<std::string()> pending_catch_up = [] { return std::string(); };
  };

  explicit HttpService(Deps deps);
  // Calls stop().
  ~HttpService();
  HttpService(const HttpService&) = delete;
  HttpService& operator=(const HttpService&) = delete;

  // kUnavailable if the address cannot be listened on.
  [[nodiscard]] Result<void> start();
  [[nodiscard]] std::uint16_t port() const;
  // Called every second. Refreshes the state that the probes report, and updates how the internal
  // clients log in once the first user exists.
  void on_tick();
  // See HttpServer.
  void drain();
  void wait_drained(std::chrono::steady_clock::time_point deadline);
  // Cancels all requests and waits for them. The node must still be serving.
  void stop();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace lignum::server::http
