#include "server/syslog/syslog_service.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <functional>
#include <limits>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/rpc/event_loop_pool.h"
#include "net/rpc/listener.h"
#include "net/tls/tls_session.h"
#include "net/wire/resource_budget.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/base/env.h"
#include "server/group/router.h"
#include "server/replica/node_fitness.h"
#include "server/settings/options.h"
#include "server/syslog/connection_table.h"
#include "server/syslog/counters.h"
#include "server/syslog/message_queue.h"
#include "server/syslog/message_writer.h"
#include "server/syslog/receiver_context.h"
#include "server/syslog/syslog_session.h"
#include "server/syslog/udp_receiver.h"
#include "storage/text/address_range.h"
#include "storage/text/stream_template.h"

namespace lignum::server::syslog {

namespace {

// The shutdown waits this long for senders to pause, and ends after kSyslogStopMax.
constexpr std::chrono::milliseconds kConnectionsDrainMax{750};
constexpr std::chrono::milliseconds kSyslogStopMax{2000};
constexpr std::chrono::milliseconds kSessionTick{200};
// Closing a connection can cost a message, so the node first waits this many seconds. A broken link
// to the leader of group 0, for example, is bypassed sooner.
constexpr int kTicksBeforeClosing = 5;

std::size_t queue_bytes_for(const net::Budget& memory) {
  return std::clamp(memory.options().units / 16, std::size_t{1} << 20, std::size_t{64} << 20);
}

// Replaces the advice of net::Listener, which names the flag --listen.
Error explain_listen_error(std::string_view setting, const Error& error) {
  std::string_view text = error.message();
  text = text.substr(0, text.find(';'));
  return {error.code(),
          fmt::format("{}: {}; {}", setting, text,
                      text.contains("Permission denied")
                          ? "a port below 1024 needs CAP_NET_BIND_SERVICE (see docs/inputs.md)"
                          : "choose a free port on an address of this machine")};
}

}  // namespace

class SyslogService::Impl {
 public:
  explicit Impl(const Deps& deps)
      : deps_(deps),
        queue_(queue_bytes_for(deps.node.budgets.memory), counters_, deps.threads),
        connections_(deps.node.budgets.connections, deps.node.budgets.memory),
        context_{.allowed = AddressRange::parse_list(deps.options.syslog_allow).value(),
                 .stream = deps.options.syslog_stream,
                 .arrival_time = deps.options.syslog_arrival_time,
                 .now = [&router = deps.node.router] { return router.now().wall; },
                 .connections = connections_,
                 .queue = queue_,
                 .counters = counters_,
                 .log = deps.access_log} {
    for (std::size_t number = 0; number < deps.threads; ++number) {
      writers_.emplace_back(MessageWriter::Deps{
          .node = deps.node,
          .clients = deps.clients,
          .queue = queue_,
          .counters = counters_,
          .access_log = deps.access_log,
          .logging = deps.logging,
          .shared = shared_,
          .number = number,
          .user = deps.options.syslog_user,
          .fallback_stream = expand_stream_template(
              context_.stream, [](std::string_view /*name*/) { return std::string(); })});
    }
  }

  Result<void> start() {
    const Options& options = deps_.options;
    // The queue may exceed its size by a quarter, and the writers' clients copy up to half of it.
    TRY_ASSIGN(memory,
               deps_.node.budgets.memory.try_acquire({.name = std::string(kSyslogAccount),
                                                      .direction = net::Account::Direction::kWrite},
                                                     2 * queue_.pool().options().units));
    memory_ = std::move(memory);
    TRY(open(Transport::kUdp, options.syslog_udp));
    TRY(open(Transport::kTcp, options.syslog_tcp));
    TRY(open(Transport::kTls, options.syslog_tls));
    deps_.logging.write(Severity::kInfo,
                        fmt::format("syslog: receiving on {}, into the stream {}",
                                    fmt::join(addresses_, ", "), options.syslog_stream));
    return {};
  }

  void on_tick() {
    follow_fitness();
    constexpr int kTicksPerReport = 60;
    if (ticks_to_report_ > 0) --ticks_to_report_;
    if (ticks_to_report_ > 0) return;
    if (report_drops()) ticks_to_report_ = kTicksPerReport;
  }

  void stop() {
    using Clock = MessageWriter::Clock;
    if (std::exchange(stopped_, true)) return;
    const Clock::time_point begun = Clock::now();
    const auto left_of = [begun](std::chrono::milliseconds limit) {
      return limit - std::chrono::ceil<std::chrono::milliseconds>(Clock::now() - begun);
    };
    close_ports();
    for (const auto& listener : draining_) {
      if (!listener->wait_closed(left_of(kConnectionsDrainMax))) listener->stop();
    }
    udp_.reset();
    for (const auto& listener : draining_) {
      static_cast<void>(listener->wait_closed(left_of(kSyslogStopMax)));
    }
    if (reactor_) reactor_->stop();
    draining_.clear();
    reactor_.reset();
    for (MessageWriter& writer : writers_) writer.begin_stop();
    for (MessageWriter& writer : writers_) writer.stop(begun + kSyslogStopMax);
    report_drops();
    if (counters_.queued == 0) return;
    deps_.logging.write(Severity::kWarn,
                        fmt::format("syslog: {} messages were not stored before the node stopped",
                                    counters_.queued.load()));
  }

  [[nodiscard]] const Counters& counters() const { return counters_; }

 private:
  enum class Transport : std::uint8_t { kUdp, kTcp, kTls };

  // The port for TCP or TLS.
  struct Port {
    Transport transport;
    // As it was first bound, so that port 0 is resolved only once.
    HostPort address;
    // Null while the port is closed.
    std::unique_ptr<net::Listener> listener;
    bool failure_logged = false;
  };

  // Syslog has no replies, so a sender tries its next target only if the connection ends and new
  // ones are refused. The queue is kept, and is stored when the node is back in contact.
  void follow_fitness() {
    std::erase_if(draining_, [](const auto& listener) { return listener->wait_closed({}); });
    const NodeFitness& fitness = deps_.node.router.fitness();
    if (ports_.empty() || fitness.stopping()) return;
    if (!fitness.view()->left_behind) {
      ticks_left_behind_ = 0;
      for (Port& port : ports_) reopen(port);
    } else if (++ticks_left_behind_ == kTicksBeforeClosing) {
      close_ports();
      deps_.logging.write(Severity::kWarn,
                          "syslog: refusing connections while this node is out of contact with "
                          "the cluster, so that senders use another node");
    }
  }

  // Each connection is read until its sender closes it or pauses. A deadline would discard what
  // waits in the socket while the queue is full.
  void close_ports() {
    for (Port& port : ports_) {
      if (!port.listener) continue;
      port.listener->drain();
      draining_.push_back(std::move(port.listener));
    }
  }

  // Another program may have taken the port. That is no reason to stop a node that has a queue and
  // other clients, so the next tick tries again.
  void reopen(Port& port) {
    if (port.listener) return;
    auto listener = start_listener(port.transport, port.address);
    if (listener) {
      port.listener = *std::move(listener);
      port.failure_logged = false;
      deps_.logging.write(
          Severity::kInfo,
          fmt::format("syslog: accepting connections on port {} again", port.address.port));
    } else if (!std::exchange(port.failure_logged, true)) {
      const std::string_view text = listener.error().message();
      deps_.logging.write(Severity::kWarn, fmt::format("syslog: {}; retrying every second",
                                                       text.substr(0, text.find(';'))));
    }
  }

  // Does nothing if `text`, the value of the transport's setting, is empty.
  Result<void> open(Transport transport, const std::string& text) {
    if (text.empty()) return {};
    const std::string_view name = transport == Transport::kUdp   ? "udp"
                                  : transport == Transport::kTcp ? "tcp"
                                                                 : "tls";
    TRY_ASSIGN(address, parse_syslog_address(text));
    Result<std::uint16_t> port = listen(transport, address);
    if (!port && text.starts_with(':')) {
      // The machine may have no IPv6.
      address.host = "0.0.0.0";
      port = listen(transport, address);
    }
    if (!port) {
      return std::unexpected(explain_listen_error(fmt::format("syslog.{}", name), port.error()));
    }
    const bool is_v6 = address.host.contains(':');
    addresses_.push_back(
        fmt::format("{}://{}:{}", name, is_v6 ? "[" + address.host + "]" : address.host, *port));
    return {};
  }

  Result<std::uint16_t> listen(Transport transport, const HostPort& address) {
    // Several sockets with SO_REUSEPORT would each receive a copy of a broadcast.
    if (transport == Transport::kUdp) {
      udp_ = std::make_unique<UdpReceiver>(context_);
      return udp_->start(address);
    }
    TRY_ASSIGN(listener, start_listener(transport, address));
    const std::uint16_t port = listener->port();
    ports_.push_back({.transport = transport,
                      .address = {.host = address.host, .port = port},
                      .listener = std::move(listener)});
    return port;
  }

  Result<std::unique_ptr<net::Listener>> start_listener(Transport transport,
                                                        const HostPort& address) {
    // Parsing on the node's own reactors would delay Raft.
    if (!reactor_)
      reactor_ = std::make_unique<net::EventLoopPool>(
          net::ReactorsOptions{.count = deps_.threads, .name = "syslog-tcp"});
    // The sessions take their connections from the node's pool instead.
    constexpr std::size_t kUnlimited = std::numeric_limits<std::size_t>::max();
    auto listener = std::make_unique<net::Listener>(
        net::ListenerOptions{.host = address.host,
                             .port = address.port,
                             .connections_max = kUnlimited,
                             .connections_per_address_max = kUnlimited,
                             .tick = kSessionTick,
                             .report =
                                 [this](const std::string& text) {
                                   deps_.logging.write(Severity::kWarn, "syslog: " + text);
                                 },
                             .one_way = true},
        reactor_->contexts(), std::bind_front(&Impl::make_session, this, transport));
    TRY(listener->start());
    return listener;
  }

  std::unique_ptr<net::Session> make_session(Transport transport, const net::ConnectionInfo& info,
                                             MoveOnlyFunction<void()> wake) const {
    // Created first, so that a refused sender gets no handshake.
    auto session = std::make_unique<SyslogSession>(context_, info, std::move(wake));
    if (transport != Transport::kTls || session->is_refused()) return session;
    auto on_error = [this, sender = session->sender()](const Error& error) {
      // The engine's message for plaintext is written for clients.
      const bool plain = error.code() == Errc::kUnsupported;
      context_.note_refusal(
          sender, plain ? "this port expects TLS; send plaintext to syslog.tcp" : error.message());
    };
    return std::make_unique<net::TlsSession>(
        // Senders such as syslog-ng check a name without requesting it, so the address is no guide.
        deps_.tls.accept(),
        [inner = std::move(session)](bool /*has_token*/) mutable -> std::unique_ptr<net::Session> {
          return std::move(inner);
        },
        std::move(on_error));
  }

  // Returns false if nothing was dropped since the last report.
  bool report_drops() {
    const std::uint64_t dropped = counters_.dropped_by_kernel + counters_.dropped_for_overload;
    const std::uint64_t more = dropped - std::exchange(reported_drops_, dropped);
    if (more == 0) return false;
    deps_.access_log.count_refused_write(
        {}, fmt::format("syslog: dropped {} messages that arrived too fast", more));
    deps_.logging.write(Severity::kWarn,
                        fmt::format("syslog: dropped {} messages that arrived faster than they "
                                    "could be stored; see docs/inputs.md#lost-messages",
                                    more));
    return true;
  }

  const Deps deps_;
  net::Grant memory_;
  Counters counters_;
  MessageQueue queue_;
  ConnectionTable connections_;
  const ReceiverContext context_;
  MessageWriter::Shared shared_;
  std::deque<MessageWriter> writers_;
  std::unique_ptr<UdpReceiver> udp_;
  std::unique_ptr<net::EventLoopPool> reactor_;
  std::vector<Port> ports_;
  // The listeners of closed ports, until their last connection has ended.
  std::vector<std::unique_ptr<net::Listener>> draining_;
  std::vector<std::string> addresses_;
  std::uint64_t reported_drops_ = 0;
  int ticks_to_report_ = 0;
  int ticks_left_behind_ = 0;
  bool stopped_ = false;
};

bool SyslogService::is_enabled(const Options& options) {
  return !options.syslog_udp.empty() || !options.syslog_tcp.empty() || !options.syslog_tls.empty();
}

SyslogService::SyslogService(const Deps& deps) : impl_(std::make_unique<Impl>(deps)) {}
SyslogService::~SyslogService() { stop(); }
Result<void> SyslogService::start() { return impl_->start(); }
void SyslogService::on_tick() { impl_->on_tick(); }
void SyslogService::stop() { impl_->stop(); }
const Counters& SyslogService::counters() const { return impl_->counters(); }

}  // namespace lignum::server::syslog
