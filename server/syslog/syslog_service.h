#pragma once

// The syslog input of a node (docs/inputs.md, docs/design/0045-inputs.md):
//
//     UdpReceiver, SyslogSession  ->  MessageQueue  ->  MessageWriter  ->  the cluster

#include <cstddef>
#include <memory>

#include "net/tls/tls_server.h"
#include "raft/base/error.h"
#include "server/process/access_log.h"
#include "server/process/logging.h"
#include "server/service/dispatch.h"
#include "server/service/internal_client.h"
#include "server/settings/options.h"
#include "server/syslog/counters.h"

namespace lignum::server::syslog {

// Owned by App, which creates it only if a syslog address is set. Used by the main thread.
class SyslogService {
 public:
  // All of these must outlive the service. The options must be valid.
  struct Deps {
    const Options& options;
    const ServiceContext& node;
    const InternalClients& clients;
    const net::TlsServer& tls;
    AccessLog& access_log;
    Logging& logging;
    // The number of threads for connections, and of writers. At least 1.
    std::size_t threads = 1;
  };

  // True if the options have a syslog address.
  [[nodiscard]] static bool is_enabled(const Options& options);

  explicit SyslogService(const Deps& deps);
  // Calls stop().
  ~SyslogService();
  SyslogService(const SyslogService&) = delete;
  SyslogService& operator=(const SyslogService&) = delete;

  // Listens, and logs the addresses. Fails with kUnavailable, naming the setting.
  [[nodiscard]] Result<void> start();
  // Called every second. Closes or reopens the TCP and TLS ports according to the node's fitness,
  // and logs dropped messages, at most once a minute.
  void on_tick();
  // Stops receiving and appends what was received, which takes at most two seconds. The node must
  // still be serving. Idempotent.
  void stop();

  // Thread-safe.
  [[nodiscard]] const Counters& counters() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace lignum::server::syslog
