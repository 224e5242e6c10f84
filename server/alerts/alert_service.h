#pragma once

// Alerts and metrics from logs (docs/alerts.md): runs the evaluator while this node leads the
// metadata group, and serves the requests about rules and receivers.

#include <cstddef>
#include <memory>
#include <string>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/rpc/stall_watch.h"
#include "raft/base/time.h"
#include "server/process/logging.h"
#include "server/process/outbound_http.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/node_handlers.h"

namespace lignum::server {
class InternalClients;
}

namespace lignum::server::alerts {

// Owned by App. Thread-safe. It has no threads until it is used.
class AlertService {
 public:
  struct Deps {
    // These must outlive the service.
    const ServiceContext& node;
    InternalClients& clients;
    Logging& logging;
    net::StallWatch& stall_watch;
    OutboundPolicy outbound;
    // The time limit of one scan, and of a back-test (the setting limits.query_timeout).
    Duration query_timeout{};
    // The memory that the states of all rules may take.
    std::size_t state_bytes_max = 0;
    // As in SendOptions.
    std::string public_url;
    std::string node_url;
  };

  explicit AlertService(Deps deps);
  // Calls stop().
  ~AlertService();
  AlertService(const AlertService&) = delete;
  AlertService& operator=(const AlertService&) = delete;

  // Called about once a second. Starts the evaluator if this node should run it, and tells the
  // receivers if it has stalled.
  void on_tick();
  // Serves a request that dispatch() has authorized. Does not block.
  void serve(Call call, Respond respond);
  [[nodiscard]] AlertingStatus status() const;
  // The failing rules and receivers. Empty unless this node evaluates the rules.
  [[nodiscard]] std::vector<NodeProblem> problems() const;
  // Cancels all work. Call it before the internal clients are canceled, so that their errors are
  // not recorded as failures of rules.
  void begin_stop();
  // Also waits for the threads. Later requests are refused.
  void stop();

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

}  // namespace lignum::server::alerts
