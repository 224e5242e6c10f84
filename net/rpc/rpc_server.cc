#include "net/rpc/rpc_server.h"

#include <google/protobuf/stubs/logging.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <utility>
#include <vector>

#include "net/rpc/listener.h"
#include "net/wire/protocol_detector.h"
#include "net/wire/rpc_session.h"
#include "net/wire/server_session.h"
#include "net/wire/session.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

namespace {

// The maximum delay in detecting a missed deadline.
constexpr Duration kTickMax = 1 * kSecond;

std::chrono::milliseconds tick_of(const ServerSession::Options& session) {
  const Duration shortest = std::min(session.handshake_deadline, session.stall_deadline);
  return std::chrono::milliseconds(to_millis(std::clamp(shortest / 4, kMillisecond, kTickMax)));
}

// Connections may outlive the server, so the factory co-owns their shared state.
SessionFactory make_plain_sessions(std::shared_ptr<RpcSession::Shared> shared,
                                   const RpcServerOptions& options) {
  return [shared = std::move(shared), for_nodes = options.for_nodes, for_kafka = options.for_kafka](
             const ConnectionInfo& info,
             MoveOnlyFunction<void()> to_wake) -> std::unique_ptr<Session> {
    if (!for_nodes) return std::make_unique<RpcSession>(*shared, info, std::move(to_wake));
    return std::make_unique<ProtocolDetector>(
        [shared, for_nodes, for_kafka, info,
         wake = std::move(to_wake)](Bytes first) mutable -> std::unique_ptr<Session> {
          const ProtocolDetector::PeerKind peer_kind = ProtocolDetector::detect_peer(first);
          if (peer_kind == ProtocolDetector::PeerKind::kUnknown) return nullptr;
          // A Kafka session closes the connection if it receives another protocol.
          if (info.external) return for_kafka(shared, info, std::move(wake));
          if (peer_kind == ProtocolDetector::PeerKind::kNode)
            return for_nodes(info, std::move(wake));
          if (peer_kind == ProtocolDetector::PeerKind::kKafka && for_kafka)
            return for_kafka(shared, info, std::move(wake));
          return std::make_unique<RpcSession>(*shared, info, std::move(wake));
        });
  };
}

SessionFactory make_sessions(const RpcServerOptions& options,
                             const std::shared_ptr<RpcSession::Shared>& shared) {
  SessionFactory plain = make_plain_sessions(shared, options);
  if (!options.tls) return plain;
  return [tls = options.tls, sessions = options.tls->sessions(std::move(plain))](
             const ConnectionInfo& info, MoveOnlyFunction<void()> wake) {
    return sessions(info, std::move(wake));
  };
}

}  // namespace

RpcServer::RpcServer(const RpcServerOptions& options,
                     const std::vector<boost::asio::io_context*>& reactors, RequestHandler& handler)
    : shared_(std::make_shared<RpcSession::Shared>(options.session, handler)),
      listener_({.host = options.host,
                 .port = options.port,
                 .connections_max = options.connections_max,
                 .connections_per_address_max = options.connections_per_address_max,
                 .tick = tick_of(options.session),
                 .report = options.report,
                 .logins = options.session.budgets.logins,
                 .requires_login = options.requires_login,
                 .external_host = options.external_host,
                 .external_port = options.external_port},
                reactors, make_sessions(options, shared_)) {
  // Protobuf would write to standard error whenever a client sends something that does not parse.
  google::protobuf::SetLogHandler(nullptr);
}

}  // namespace lignum::net
