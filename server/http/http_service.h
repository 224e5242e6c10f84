#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "server/http/authenticator.h"
#include "server/http/http_server.h"
#include "server/process/access_log.h"
#include "server/process/internal_client.h"
#include "server/process/latencies.h"
#include "server/service/dispatch.h"

namespace lignum::server::http {

// Serves streams over HTTP (docs/http.md).
//
// Owned by App. It is a client of the cluster that runs inside the node: the native protocol stays
// the one way to the records (docs/design/0014-http.md).
class HttpService {
 public:
  struct Deps {
    HttpServerOptions server;
    // These outlive the service. After a start, stop() cancels the clients.
    InternalClients& clients;
    const ServiceContext& node;
    const Latencies& latencies;
    UnauthenticatedClients& unauthenticated;
    AccessLog& log;
    // The names of this node; see Gate.
    std::vector<std::string> host_names;
    // The setting limits.query_time; see QueryWatchdog.
    std::chrono::milliseconds query_time;
  };

  explicit HttpService(Deps deps);
  // Calls stop().
  ~HttpService();
  HttpService(const HttpService&) = delete;
  HttpService& operator=(const HttpService&) = delete;

  // kUnavailable if the address cannot be listened on.
  [[nodiscard]] Result<void> start();
  [[nodiscard]] std::uint16_t port() const;
  // Called every second. Refreshes what /readyz reports; and the first user changes how the node
  // asks itself.
  void on_tick();
  // Ends all requests, and waits for that. The node must still serve.
  void stop();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace lignum::server::http
