#include "server/kafka/kafka_session.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/buffers.h"
#include "net/wire/login_slots.h"
#include "net/wire/resource_budget.h"
#include "net/wire/rpc_session.h"
#include "net/wire/server_session.h"
#include "net/wire/session.h"
#include "net/wire/session_resources.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/base/env.h"
#include "server/group/group.h"
#include "server/group/host/hosted_group.h"
#include "server/kafka/apis.h"
#include "server/kafka/broker.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/request_context.h"
#include "server/replica/node_fitness.h"
#include "server/service/authorization.h"
#include "server/service/dispatch.h"
#include "server/service/quota.h"
#include "storage/format/byte_order.h"
#include "storage/format/record_batch.h"

namespace lignum::server::kafka {

namespace {

constexpr std::size_t kLengthBytes = sizeof(std::int32_t);
// The client ID is truncated to this length for logs and consumer groups.
constexpr std::size_t kClientBytesMax = 128;

// What an array element of a request takes in memory, with its part of the work and of the reply.
constexpr std::size_t kElementBytes = 512;
// This many elements are included in every request's grant.
constexpr std::size_t kPrepaidElements = 4;
// Up to this many are charged even above the account's share, which a busy producer always exceeds.
constexpr std::size_t kOverdrawnElementsMax = 2048;
// A reply above this size keeps its request's grant until it is sent.
constexpr std::size_t kSmallReplyBytes = std::size_t{16} << 10;

// After SaslHandshake 0 the token comes without a header. Returns it as the body of a request.
Payload as_authenticate_body(const Payload& token) {
  Writer writer(0);
  for (const std::byte each : token.bytes()) writer(static_cast<std::int8_t>(each));
  return writer.frame().front();
}

// True if the node has lost contact with the cluster, and leads no group that clients need it for.
// A stopping node still knows the leaders, so its replies direct the clients.
bool is_useless_broker(const ServiceContext& node) {
  const NodeFitness& fitness = node.router.fitness();
  if (fitness.rank() != kRankOut || fitness.stopping()) return false;
  const auto table = node.router.table();
  return std::ranges::none_of(table->group_routes(), [&node](const auto& route) {
    const HostedGroup* const hosted = node.router.hosted_group(route.first);
    const Group* const group = hosted == nullptr ? nullptr : hosted->group();
    return group != nullptr && group->leader() == NodeId(node.info.node_id);
  });
}

}  // namespace

KafkaSession::KafkaSession(Broker& broker, std::shared_ptr<net::RpcSession::Shared> shared,
                           const net::ConnectionInfo& info, MoveOnlyFunction<void()> wake)
    : link_(new ConnectionState{.broker = broker,
                                .shared = std::move(shared),
                                .caller = {.address = info.peer,
                                           .name = {},
                                           .protocol = "kafka",
                                           .local = info.local,
                                           .encrypted = info.encrypted},
                                .reached_at = info.reached_at,
                                .external = info.external,
                                .closed = info.closed,
                                .inbox = net::Inbox<Task>(std::move(wake))}),
      account_(link_->shared->options.budgets, [link = link_] { link->inbox.put([] {}); }),
      turn_is_over_(info.turn_is_over),
      input_(kLengthBytes, kProduceBytesMax) {
  ++*link_->shared->without_login;
  update_identity();
}

KafkaSession::~KafkaSession() {
  link_->inbox.close();
  if (unauthenticated_) --*link_->shared->without_login;
}

bool KafkaSession::wants_read() const { return !account_.waiting() && is_below_limits(); }

bool KafkaSession::is_below_limits() const {
  // No grant covers the requests of such a client, so it has one at a time.
  if (account_.is(net::Identity::Kind::kUnauthenticated) && waiting_.size() + running_.size() > 0)
    return false;
  if (link_->closing || waiting_.size() + running_.size() >= kOpenMax ||
      open_bytes_ >= kOpenBytesMax || output_.bytes() >= kOutputBytesMax) {
    return false;
  }
  // A client that expects no replies may close at once. Its batches must be passed on before the
  // end of the connection is seen.
  const bool passing_on =
      !running_.empty() && running_.back().produces && !running_.back().exchange->is_dispatched();
  return !passing_on && (waiting_.empty() || waiting_.back().header.key != kProduceKey);
}

std::size_t KafkaSession::buffer_bytes() const {
  return sizeof(*this) + sizeof(ConnectionState) + input_.chunk_capacity() + output_.spare_bytes() +
         account_.uncovered(output_.bytes());
}

void KafkaSession::update_identity() {
  if (broken_) return;
  const ServiceContext& node = link_->broker.node;
  net::Identity identity = identify(node.router, node.access, link_->caller);
  // A client ID proves nothing, and nodes do not speak this protocol.
  if (identity.kind == net::Identity::Kind::kInternal) {
    identity = {.name = account_name(node.router, link_->caller)};
  }
  if (const auto admitted = account_.set_identity(std::move(identity)); !admitted) {
    return abort_session(admitted.error().message());
  }
  link_->account = account_.identity().name;
}

bool KafkaSession::advance() {
  link_->has_decompressed = false;
  for (Task& task : link_->inbox.collect()) task();
  if (link_->login == ConnectionState::Login::kDone && !is_trusted()) update_identity();
  if (link_->login == ConnectionState::Login::kDone && std::exchange(unauthenticated_, false))
    --*link_->shared->without_login;
  // Each request either starts or stops the reading, so other connections on the reactor get their
  // turn.
  send_replies();
  for (std::size_t steps = 1; start_next() || receive(); ++steps) {
    send_replies();
    if (steps == 2 * kOpenMax || (turn_is_over_ && turn_is_over_())) return true;
  }
  return false;
}

bool KafkaSession::reserve(Bytes start, std::size_t bytes) {
  if (account_.is(net::Identity::Kind::kUnauthenticated)) return !account_.waiting();
  const bool produces =
      start.size() >= sizeof(kProduceKey) && load_be<std::int16_t>(start) == kProduceKey;
  // A request is copied once when it is decoded. Only so much of it is on its way to the disk.
  const std::size_t cost = net::SessionResources::kRequestBytes + kPrepaidElements * kElementBytes +
                           2 * bytes + (produces ? std::min(bytes, kBatchBytesMax) : 0);
  using Direction = net::Account::Direction;
  const auto reserved = account_.reserve(produces ? Direction::kWrite : Direction::kRead, cost);
  if (!reserved) abort_session(reserved.error().message());
  return reserved && *reserved;
}

bool KafkaSession::receive() {
  if (!is_below_limits() || !input_.await(kLengthBytes)) return false;
  const auto size = load_be<std::int32_t>(input_.unread());
  const Bytes start = input_.unread().subspan(kLengthBytes);
  if (!admit_size(start, size)) return false;
  const auto bytes = static_cast<std::size_t>(size);
  // A small request is received into the connection's own buffer first.
  const bool large = kLengthBytes + bytes > net::ReadBuffer::kChunkBytes;
  if (large && start.size() < sizeof(kProduceKey)) {
    static_cast<void>(input_.await(kLengthBytes + sizeof(kProduceKey)));
    return false;
  }
  if ((large || start.size() >= bytes) &&
      !reserve(start.first(std::min(start.size(), bytes)), bytes))
    return false;
  if (!input_.await(kLengthBytes + bytes)) return false;
  const Payload frame = input_.cut(kLengthBytes, bytes);
  input_.pop();
  ++received_;
  Waiting request;
  if (link_->login == ConnectionState::Login::kAwaitsToken) {
    request = {.header = {.key = kSaslAuthenticateKey, .client = link_->caller.name},
               .body = as_authenticate_body(frame)};
  } else {
    Reader reader(frame, 0);
    reader(request.header);
    if (!reader.ok()) {
      abort_session("malformed request header");
      return false;
    }
    request.body = reader.rest();
  }
  input_.trim();
  request.memory = account_.take();
  open_bytes_ += request.body.size();
  waiting_.push_back(std::move(request));
  return true;
}

bool KafkaSession::admit_size(Bytes start, std::int32_t size) {
  const Broker& broker = link_->broker;
  if (!broker.is_open()) {
    // Clients try another node.
    link_->closing = true;
    return false;
  }
  if (size >= 0 && static_cast<std::size_t>(size) <= net::kUnauthenticatedBytesMax) return true;
  const bool produces =
      start.size() < sizeof(kProduceKey) || load_be<std::int16_t>(start) == kProduceKey;
  const std::size_t limit = produces ? kProduceBytesMax : kRequestBytesMax;
  if (size < 0 || static_cast<std::size_t>(size) > limit) {
    abort_session(fmt::format("request of {} bytes exceeds the limit of {}", size, limit));
  } else if (account_.is(net::Identity::Kind::kUnauthenticated)) {
    abort_session(fmt::format("request exceeds the limit of {} bytes for unauthenticated clients",
                              net::kUnauthenticatedBytesMax));
  }
  return !broken_;
}

bool KafkaSession::start_next() {
  if (waiting_.empty() || link_->closing || output_.bytes() >= kOutputBytesMax) return false;
  if (!running_.empty()) {
    const Running& last = running_.back();
    const bool overlaps = last.produces && waiting_.front().header.key == kProduceKey;
    if (!overlaps || link_->rerouting || !last.exchange->is_dispatched()) return false;
  }
  throttled_ = !is_within_rate(waiting_.front());
  if (throttled_) return false;
  Waiting request = std::move(waiting_.front());
  waiting_.pop_front();
  start(std::move(request));
  return true;
}

// As in Kafka, a user above its quota is delayed and never refused (KIP-219).
bool KafkaSession::is_within_rate(const Waiting& next) {
  // OffsetCommit, JoinGroup, SyncGroup and OffsetDelete write their contents to the log.
  constexpr std::array<std::int16_t, 4> kCommitKeys = {8, 11, 14, 47};
  if (std::ranges::count(kCommitKeys, next.header.key) > 0) {
    return admit_commit(link_->broker.node, link_->caller, next.body.size()) == Duration::zero();
  }
  const bool writes = next.header.key == kProduceKey;
  if (!writes && next.header.key != kFetchKey) return true;
  if (!writes && link_->broker.node.router.now().monotonic < link_->fetch_from) return false;
  return admit_bytes(link_->broker.node, link_->caller,
                     writes ? RateLimits::Flow::kWrite : RateLimits::Flow::kRead,
                     writes ? next.body.size() : 0) == Duration::zero();
}

void KafkaSession::start(Waiting request) {
  const RequestHeader& header = request.header;
  const std::size_t bytes = request.body.size();
  link_->shared->requests.fetch_add(1, std::memory_order_relaxed);
  link_->caller.name.assign(header.client, 0, kClientBytesMax);
  const Api* const api = find_api(header.key);
  const bool known =
      api != nullptr && header.version >= api->lowest && header.version <= api->highest;
  if (api == nullptr || (!known && header.key != kApiVersionsKey)) {
    open_bytes_ -= bytes;
    return refuse_unknown(header);
  }
  auto exchange = api->decode(link_, header, api->permission, std::move(request.body));
  if (exchange == nullptr) {
    return abort_session(
        fmt::format("{} request (version {}) is malformed or has more than {} array elements",
                    api->name, header.version, Reader::kElementsMax));
  }
  exchange->memory = std::move(request.memory);
  if (exchange->elements > kOverdrawnElementsMax) {
    const auto grown = exchange->memory.grow(exchange->elements * kElementBytes);
    if (!grown) return abort_session(grown.error().message());
  } else if (exchange->elements > kPrepaidElements) {
    exchange->memory.overdraw(exchange->elements * kElementBytes);
  }
  running_.push_back({.exchange = exchange, .bytes = bytes, .produces = header.key == kProduceKey});
  exchange->start();
  // Clients keep asking a broker to which they are connected, whatever it answers. Once
  // disconnected, they look up leaders and coordinators elsewhere. The handshake must complete,
  // because a client may know no other broker yet.
  if (api->permission != Permission::kNothing && is_useless_broker(link_->broker.node))
    link_->closing = true;
}

// Clients that send ApiVersions first never get here. No response format is valid for all requests,
// so this sends the shortest one, which no client can mistake for a success.
void KafkaSession::refuse_unknown(const RequestHeader& header) {
  const Api* const api = find_api(header.key);
  const std::string why = api == nullptr
                              ? fmt::format("unsupported API key {}", header.key)
                              : fmt::format(
                                    "unsupported {} version {} (supported: {} to {}); enable API "
                                    "version negotiation, or configure the client for Kafka 2.8",
                                    api->name, header.version, api->lowest, api->highest);
  // A producer with acks=0 reads no response, and would keep sending records that are dropped. The
  // position of `acks` in an unknown version is unknown too, so this applies to every producer.
  if (header.key == kProduceKey) return abort_session(why);
  link_->warn(why);
  Writer writer(0);
  writer(header.correlation);
  writer(Code::kUnsupportedVersion);
  for (Payload& buffer : writer.frame()) output_.add(std::move(buffer));
}

void KafkaSession::send_replies() {
  while (!running_.empty()) {
    std::vector<Payload>* const reply = running_.front().exchange->reply();
    if (reply == nullptr) return;
    const std::size_t before = output_.bytes();
    // The login must not appear to succeed if the user has too many connections.
    const bool refused = broken_ && link_->login == ConnectionState::Login::kDone && !is_trusted();
    if (refused) reply->clear();
    for (Payload& buffer : *reply) output_.add(std::move(buffer));
    if (const std::size_t bytes = output_.bytes() - before; bytes > kSmallReplyBytes) {
      auto memory = std::make_shared<net::Grant>(std::move(running_.front().exchange->memory));
      const std::size_t covered = std::min(memory->units(), bytes);
      account_.hold_reply(std::move(memory), covered, output_.bytes_sent() + output_.bytes());
    }
    open_bytes_ -= running_.front().bytes;
    running_.pop_front();
  }
}

void KafkaSession::abort_session(std::string_view why) {
  link_->warn(fmt::format("closing the connection: {}", why));
  link_->closing = broken_ = true;
}

void KafkaSession::sent(std::size_t bytes) {
  const bool was_full = output_.bytes() >= kOutputBytesMax;
  output_.sent(bytes);
  account_.sent(output_.bytes_sent());
  // Requests may wait for this, and no further byte may come for them.
  const bool more = !waiting_.empty() || !input_.empty();
  if (was_full && output_.bytes() < kOutputBytesMax && more) link_->inbox.put([] {});
}

void KafkaSession::release_idle() {
  if (input_.empty()) input_.release();
  output_.release_idle();
}

bool KafkaSession::on_tick(MonotonicTime now) {
  const auto& login = link_->caller.login;
  if (revocation_.expired(now,
                          [&] { return login && is_revoked(link_->broker.node.router, *login); })) {
    abort_session("the key was revoked");
    return true;
  }
  update_identity();
  account_.settle_buffers();
  if (throttled_ || broken_) link_->inbox.put([] {});
  const net::ServerSession::Options& options = link_->shared->options;
  const Duration timeout = options.stall_deadline;
  if (account_.has_waited(now, timeout)) {
    abort_session(account_.memory().exhausted().message());
    return true;
  }
  // A request that waits at one of our own limits is not the client's fault.
  if (input_.empty() || !wants_read()) {
    reading_.since.reset();
  } else if (reading_.stalled(received_, now,
                              received_ == 0 ? options.handshake_deadline : timeout)) {
    broken_ = true;
    return true;
  }
  if (output_.bytes() == 0) {
    writing_.since.reset();
  } else if (writing_.stalled(output_.bytes_sent(), now, timeout)) {
    abort_session("the client is not reading its responses");
    return true;
  }
  return false;
}

void KafkaSession::drain() {
  link_->draining = true;
  for (const Running& each : running_) each.exchange->stop_waiting_now();
}

bool KafkaSession::finished() const {
  const bool idle = running_.empty() && output_.bytes() == 0;
  return idle && (link_->closing || (link_->draining && waiting_.empty()));
}

void KafkaSession::close() {
  drain();
  link_->inbox.close();
}

}  // namespace lignum::server::kafka
