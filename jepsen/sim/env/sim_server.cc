#include "jepsen/sim/env/sim_server.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "net/proto/client.pb.h"
#include "net/wire/client_credentials.h"
#include "net/wire/message_framing.h"
#include "net/wire/protocol_detector.h"
#include "net/wire/resource_budget.h"
#include "net/wire/rpc_session.h"
#include "net/wire/server_session.h"
#include "net/wire/session.h"
#include "net/wire/session_resources.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/base/env.h"
#include "server/group/router.h"
#include "server/kafka/broker.h"
#include "server/kafka/kafka_session.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "storage/format/record_batch.h"

namespace lignum::jepsen {

namespace {

net::ServerSession::Options session_options(const SimServerOptions& options,
                                            const net::Budgets& budgets) {
  net::ServerSession::Options session;
  session.budgets = budgets;
  session.outstanding_max = options.outstanding_max;
  wire::HelloReply& hello = session.hello;
  hello.set_protocol_version(net::kProtocolVersion);
  hello.set_cluster_id(options.identity.cluster.bytes.data(),
                       options.identity.cluster.bytes.size());
  hello.set_node_id(options.identity.node.value());
  hello.set_server_version("simulated");
  hello.set_message_bytes_max(static_cast<std::uint32_t>(session.limits.message_bytes_max));
  hello.set_batch_bytes_max(kBatchBytesMax);
  hello.set_record_bytes_max(kRecordBytesMax);
  return session;
}

// Three accounts, so that connections both share and compete.
std::string peer_of(StreamNumber stream) { return std::to_string(stream % 3); }

server::Caller caller_of(const NodePlan& plan, const std::string& address) {
  if (!plan.max_staleness) return {.address = address};
  return {.address = address,
          .encrypted = true,
          .login = std::make_shared<const net::Login>(
              net::Login{.user = kSimulatedUser, .key = net::hash_key(kSimulatedUser)})};
}

server::kafka::Broker make_broker(SimNode& node, const server::ServiceContext& services) {
  return {.node = services,
          .is_open = [] { return true; },
          .serve = std::bind_front(server::dispatch, std::cref(services)),
          .call_cluster = std::bind_front(&server::Router::send_request, &services.router),
          .note = [](const auto& /*caller*/, const auto& /*event*/) {},
          .warn = [&node](const std::string& text) { node.report(server::Severity::kWarn, text); },
          .defaults = {.shards = node.plan().shards},
          .cluster_id = "simulated"};
}

}  // namespace

SimServer::SimServer(SimNode& node, SimNetwork& network, const server::ServiceContext& services,
                     const SimServerOptions& options)
    : node_(node),
      network_(network),
      services_(services),
      serves_kafka_(options.serves_kafka),
      shared_(std::make_shared<net::RpcSession::Shared>(session_options(options, services.budgets),
                                                        static_cast<net::RequestHandler&>(*this))),
      broker_(make_broker(node, services)) {
  node_.later(kTick, [this] { tick(); });
}

// A session that is destroyed returns its grants, which wakes others.
SimServer::~SimServer() {
  for (const auto& [stream, connection] : connections_) connection->session->close();
}

void SimServer::open(StreamNumber stream) {
  auto connection = std::make_shared<Connection>();
  connection->session = serves_kafka_ ? std::make_unique<net::ProtocolDetector>(std::bind_front(
                                            &SimServer::detect_session, this, stream))
                                      : native_session(stream);
  static_cast<void>(connection->session->on_tick(node_.clocks().monotonic));
  connections_.insert_or_assign(stream, std::move(connection));
}

std::unique_ptr<net::Session> SimServer::native_session(StreamNumber stream) {
  return std::make_unique<net::RpcSession>(*shared_, net::ConnectionInfo{.peer = peer_of(stream)},
                                           [this, stream] { pump_later(stream); });
}

std::unique_ptr<net::Session> SimServer::detect_session(StreamNumber stream, Bytes first) {
  using PeerKind = net::ProtocolDetector::PeerKind;
  const PeerKind kind = net::ProtocolDetector::detect_peer(first);
  if (kind == PeerKind::kUnknown) return nullptr;
  if (kind != PeerKind::kKafka) return native_session(stream);
  const auto closed = connections_.at(stream)->closed = std::make_shared<std::atomic<bool>>(false);
  return std::make_unique<server::kafka::KafkaSession>(
      broker_, shared_, net::ConnectionInfo{.peer = peer_of(stream), .closed = closed},
      [this, stream] { pump_later(stream); });
}

void SimServer::receive(StreamNumber stream, Bytes bytes) {
  const auto found = connections_.find(stream);
  if (found == connections_.end()) return;
  found->second->unread.insert(found->second->unread.end(), bytes.begin(), bytes.end());
  pump(stream);
}

void SimServer::close(StreamNumber stream) {
  const auto entry = connections_.extract(stream);
  if (entry.empty() || !entry.mapped()->closed) return;
  *entry.mapped()->closed = true;
  entry.mapped()->session->close();
}

void SimServer::drain() {
  std::vector<StreamNumber> streams;
  for (const auto& [stream, connection] : connections_) {
    connection->session->drain();
    streams.push_back(stream);
  }
  for (const StreamNumber stream : streams) pump(stream);
}

void SimServer::feed(Connection& connection) {
  if (connection.unread.empty() || !connection.session->wants_read()) return;
  const std::span<std::byte> buffer = connection.session->prepare();
  const std::size_t count = std::min(buffer.size(), connection.unread.size());
  std::memcpy(buffer.data(), connection.unread.data(), count);
  connection.session->commit(count);
  connection.unread.erase(connection.unread.begin(),
                          connection.unread.begin() + static_cast<std::ptrdiff_t>(count));
}

void SimServer::pump(StreamNumber stream) {
  const auto found = connections_.find(stream);
  if (found == connections_.end()) return;
  const ConnectionPtr connection = found->second;
  bool busy = true;
  while (busy) {
    const std::size_t unread = connection->unread.size();
    feed(*connection);
    const bool more = connection->session->advance();
    const bool at_bound = !connection->session->wants_read();
    flush(stream, *connection);
    const bool lifted = at_bound && connection->session->wants_read();
    busy = more || lifted || connection->unread.size() != unread;
  }
  if (connection->session->finished()) {
    close(stream);
    network_.close(node_.number(), stream);
  }
}

void SimServer::pump_later(StreamNumber stream) {
  const auto found = connections_.find(stream);
  if (found == connections_.end() || std::exchange(found->second->pump_posted, true)) return;
  // Runs after the current event has produced all its output.
  node_.later(Duration::zero(), [this, stream, weak = std::weak_ptr(found->second)] {
    if (const ConnectionPtr still = weak.lock()) {
      still->pump_posted = false;
      pump(stream);
    }
  });
}

net::Identity SimServer::identify(const net::RequestContext& context) const {
  return {.name = context.peer};
}

void SimServer::handle(const net::RequestContext& context, wire::Request request, Payload payload,
                       net::Reply reply) {
  server::dispatch(
      services_,
      {.request = std::move(request),
       .payload = std::move(payload),
       .caller = caller_of(node_.plan(), context.peer),
       .memory = context.memory},
      [&world = node_.world(),
       reply = std::move(reply)](server::ServiceReply service_reply) mutable {
        const wire::Failure& failure = service_reply.response.failure();
        if (failure.has_readable_offset() && static_cast<Errc>(failure.code()) == Errc::kCorrupt)
          ++world.faults[kGapReported];
        reply(std::move(service_reply.response), std::move(service_reply.payload));
      });
}

void SimServer::flush(StreamNumber stream, Connection& connection) {
  std::vector<std::byte> bytes;
  std::array<Bytes, 16> buffers;
  while (const std::size_t count = connection.session->output(buffers)) {
    std::size_t total = 0;
    for (const Bytes& buffer : std::span(buffers).first(count)) {
      bytes.insert(bytes.end(), buffer.begin(), buffer.end());
      total += buffer.size();
    }
    connection.session->sent(total);
  }
  if (!bytes.empty()) network_.send(node_.number(), stream, std::move(bytes));
}

void SimServer::tick() {
  std::vector<StreamNumber> stalled;
  for (const auto& [stream, connection] : connections_) {
    if (connection->session->on_tick(node_.clocks().monotonic)) stalled.push_back(stream);
  }
  for (const StreamNumber stream : stalled) {
    close(stream);
    network_.close(node_.number(), stream);
  }
  node_.later(kTick, [this] { tick(); });
}

}  // namespace lignum::jepsen
