#include "net/wire/server_session.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/parse_proto.h"
#include "net/wire/buffers.h"
#include "net/wire/login_slots.h"
#include "net/wire/message_framing.h"
#include "net/wire/request_account.h"
#include "net/wire/resource_budget.h"
#include "net/wire/session_resources.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

namespace {

using Kind = Identity::Kind;

// The memory of a request. Two bytes of a header can be an object of 64 bytes when parsed.
std::size_t request_cost(std::size_t header_bytes, std::size_t payload_bytes) {
  constexpr std::size_t kUsualHeaderBytes = 256;
  constexpr std::size_t kParsedFactor = 32;
  return SessionResources::kRequestBytes + SessionResources::kCopies * payload_bytes +
         kParsedFactor * (header_bytes - std::min(header_bytes, kUsualHeaderBytes));
}

Account::Direction direction_for(std::size_t payload_bytes) {
  return payload_bytes > 0 ? Account::Direction::kWrite : Account::Direction::kRead;
}

Error login_required(bool has_key) {
  if (has_key) return {Errc::kUnavailable, "this node cannot verify the key now; retry"};
  return {Errc::kUnauthenticated,
          fmt::format("a message before a login may have at most {} bytes; log in first",
                      kUnauthenticatedBytesMax)};
}

void set_failure(wire::Response& response, const Error& error) {
  response.mutable_failure()->set_code(static_cast<std::uint32_t>(error.code()));
  response.mutable_failure()->set_message(error.message());
}

}  // namespace

ServerSession::ServerSession(const Options& options, CopyableFunction<void()> wake)
    : options_(options),
      account_(options.budgets, std::move(wake)),
      reader_(MessageLimits::before_handshake()) {}

void ServerSession::set_identity(Identity identity) {
  const auto admitted = account_.set_identity(std::move(identity));
  if (!admitted) abort_session(admitted.error());
}

std::size_t ServerSession::buffer_bytes() const {
  return sizeof(*this) + reader_.chunk_capacity() + output_.spare_bytes() +
         account_.uncovered(output_.bytes());
}

bool ServerSession::is_below_limits() const {
  if (broken_ || pending_hello_ || output_.bytes() >= options_.output_bytes_max) return false;
  if (account_.is(Kind::kUnauthenticated)) {
    return outstanding_bytes_ < kUnauthenticatedBytesMax &&
           output_.bytes() < kUnauthenticatedBytesMax;
  }
  return account_.is(Kind::kInternal) || (outstanding_.size() < options_.outstanding_max &&
                                          outstanding_bytes_ < options_.outstanding_bytes_max);
}

bool ServerSession::wants_read() const { return !account_.waiting() && is_below_limits(); }

Result<bool> ServerSession::reserve_message() {
  if (!handshaken_) {
    // Only a hello with a JWT needs the larger buffer.
    if (!reader_.peek()) {
      reader_.set_limits({.header_bytes_max = kUnauthenticatedBytesMax,
                          .message_bytes_max = kUnauthenticatedBytesMax});
    }
    return true;
  }
  TRY_ASSIGN(next, reader_.peek());
  if (!next) return true;
  if (account_.is(Kind::kUnauthenticated)) {
    if (next->total() > kUnauthenticatedBytesMax) return std::unexpected(login_required(has_key_));
    return !account_.waiting();
  }
  if (account_.is(Kind::kInternal)) {
    // The user is known only when the message is complete.
    if (next->total() <= ReadBuffer::kChunkBytes && !account_.waiting()) return true;
    // Under kWrite, any user's large message would use up the share of the node's own appends.
    return account_.reserve(Account::Direction::kConnection, next->total());
  }
  return account_.reserve(direction_for(next->payload), request_cost(next->header, next->payload));
}

Result<Grant> ServerSession::take_memory(const wire::Request& request, std::size_t header_bytes,
                                         std::size_t payload_bytes) {
  const bool internal = account_.is(Kind::kInternal);
  if (!internal && !account_.is(Kind::kUnauthenticated)) return account_.take();
  static_cast<void>(account_.take());
  const Budget& pool = account_.memory();
  // The copies of an internal append are not charged again: the entry node has charged the user,
  // and Raft's window bounds them here.
  const std::size_t cost = request_cost(header_bytes, 0) + payload_bytes;
  if (!internal) return pool.try_acquire({.name = "(unauthenticated)"}, cost);
  // A cancel request is answered immediately and frees memory, so a full pool must not refuse it.
  if (request.has_cancel()) return Grant();
  return pool.try_acquire({.name = account_of(request), .direction = direction_for(payload_bytes)},
                          cost);
}

void ServerSession::release_idle() {
  if (reader_.at_boundary()) reader_.release();
  output_.release_idle();
}

std::optional<ServerSession::Incoming> ServerSession::next_request() {
  while (is_below_limits()) {
    const Result<bool> reserved = reserve_message();
    if (!reserved) abort_session(reserved.error());
    if (!reserved || !*reserved) return std::nullopt;
    auto message = reader_.next();
    if (!message) {
      abort_session(message.error());
      return std::nullopt;
    }
    std::optional<ReceivedMessage>& received = *message;
    if (!received) return std::nullopt;
    ++messages_read_;
    if (auto incoming = accept(std::move(*received))) return incoming;
  }
  return std::nullopt;
}

std::optional<ServerSession::Incoming> ServerSession::accept(ReceivedMessage message) {
  std::optional<Incoming> incoming(std::in_place);
  incoming->payload = std::move(message.payload);
  if (!parse_proto(incoming->request, message.header)) {
    reject_unparsable(message.header);
    return std::nullopt;
  }
  const std::size_t header_bytes = message.header.size();
  reader_.trim();
  if (!handshaken_) return greet(incoming->request) ? std::move(incoming) : std::nullopt;
  Result<Grant> memory = take_memory(incoming->request, header_bytes, incoming->payload.size());
  if (!admit(incoming->request)) return std::nullopt;
  if (!memory) {
    refuse(incoming->request.id(), memory.error());
    return std::nullopt;
  }
  incoming->memory = std::make_shared<Grant>(*std::move(memory));
  const std::size_t bytes = header_bytes + incoming->payload.size();
  outstanding_.emplace(incoming->request.id(), bytes);
  outstanding_bytes_ += bytes;
  return incoming;
}

void ServerSession::reject_unparsable(Bytes header) {
  // A front end copies names from its clients into string fields, and protobuf rejects the whole
  // header if one of them is not UTF-8. Closing an internal connection would fail the requests of
  // all other users. A CancelRequest has only the field `id`, with the same number as in a Request.
  wire::CancelRequest only_id;
  const bool fails_alone = account_.is(Kind::kInternal) && parse_proto(only_id, header) &&
                           only_id.id() != 0 && !outstanding_.contains(only_id.id());
  if (!fails_alone) {
    return abort_session(Error(Errc::kProtocol, "a message header is not a Request"));
  }
  // The memory that was reserved for this message must not be used for the next one.
  static_cast<void>(account_.take());
  reader_.trim();
  refuse(only_id.id(),
         Error(Errc::kInvalidArgument, "a name or other text in the request is not valid UTF-8"));
}

bool ServerSession::admit(const wire::Request& request) {
  const std::uint64_t id = request.id();
  if (id == 0 || outstanding_.contains(id)) {
    abort_session(
        Error(Errc::kProtocol, fmt::format("request id {} is zero or already outstanding", id)));
    return false;
  }
  if (draining_) {
    refuse(id, Error(Errc::kShuttingDown, "the node is shutting down"));
    return false;
  }
  if (request.has_hello()) {
    refuse(id, Error(Errc::kInvalidArgument, "the handshake is already complete"));
    return false;
  }
  if (request.has_ping()) {
    wire::Response response;
    response.set_id(id);
    response.mutable_ping();
    send(response, {});
    return false;
  }
  if (request.body_case() == wire::Request::BODY_NOT_SET) {
    refuse(id, Error(Errc::kUnsupported, "this node does not support the request type"));
    return false;
  }
  return true;
}

bool ServerSession::greet(const wire::Request& request) {
  if (!request.has_hello()) {
    abort_session(Error(Errc::kProtocol, "the first request of a connection must be a hello"));
    return false;
  }
  if (request.hello().protocol_version() != kProtocolVersion) {
    abort_session(
        Error(Errc::kUnsupported,
              fmt::format("unsupported protocol version {}; this node supports version {}",
                          request.hello().protocol_version(), kProtocolVersion)));
    return false;
  }
  has_key_ = request.hello().has_login();
  pending_hello_ = request.id();
  return true;
}

void ServerSession::accept_client() {
  CHECK(pending_hello_.has_value());
  wire::Response response;
  response.set_id(*pending_hello_);
  pending_hello_.reset();
  *response.mutable_hello() = options_.hello;
  handshaken_ = true;
  reader_.set_limits(options_.limits);
  send(response, {});
}

void ServerSession::reject_client(Error why) {
  CHECK(pending_hello_.has_value());
  pending_hello_.reset();
  abort_session(std::move(why));
}

void ServerSession::reply(std::uint64_t id, wire::Response response, std::vector<Payload> payload,
                          std::shared_ptr<Grant> memory) {
  const auto found = outstanding_.find(id);
  CHECK(found != outstanding_.end());
  outstanding_bytes_ -= found->second;
  outstanding_.erase(found);
  response.set_id(id);
  const std::size_t header = response.ByteSizeLong();
  // The client would have to close the connection. Replies with many parts are paginated or
  // truncated.
  if (header > options_.limits.header_bytes_max) {
    refuse(id, Error(Errc::kTooLarge, fmt::format("the reply has {} bytes; at most {} can be sent",
                                                  header, options_.limits.header_bytes_max)));
    return;
  }
  std::size_t bytes = header;
  for (const Payload& slice : payload) bytes += slice.size();
  if (bytes <= kUngatedReplyBytesMax || broken_) return send(response, std::move(payload));
  const std::size_t held = memory->units();
  if (held >= bytes) {
    memory->shrink(held - bytes);
  } else if (held >= std::max(header, bytes - header)) {
    // A read has reserved its records. The header must not fail it.
    memory->overdraw(bytes - held);
  } else if (const auto grown = memory->grow(bytes - held); !grown) {
    return refuse(id, grown.error());
  }
  send(response, std::move(payload));
  account_.hold_reply(std::move(memory), bytes, output_.bytes_sent() + output_.bytes());
}

void ServerSession::refuse(std::uint64_t id, const Error& error) {
  wire::Response response;
  response.set_id(id);
  set_failure(response, error);
  send(response, {});
}

void ServerSession::send(const wire::Response& response, std::vector<Payload> payload) {
  // Nothing is sent after the final error.
  if (broken_) return;
  output_.write([&](std::vector<std::byte>& own) { append_message(own, response, payload); });
  for (Payload& slice : payload) output_.add(std::move(slice));
  // In a large internal pool, one user's share of replies can exceed the limit. That pool bounds
  // them already, and closing the connection would fail the requests of all other users.
  const std::size_t bytes = output_.bytes();
  const std::size_t limited = account_.is(Kind::kInternal) ? account_.uncovered(bytes) : bytes;
  if (limited > options_.output_bytes_hard_max) {
    output_.clear();
    broken_ = Error(Errc::kOverloaded, "the client does not read its replies");
  }
}

void ServerSession::abort_session(Error why) {
  wire::Response response;
  set_failure(response, why);
  send(response, {});
  if (!broken_) broken_ = std::move(why);
}

void ServerSession::sent(std::size_t bytes) {
  output_.sent(bytes);
  account_.sent(output_.bytes_sent());
}

bool ServerSession::on_tick(MonotonicTime now) {
  std::optional<Error> late;
  if (!started_) started_ = now;
  if (!handshaken_ && now - *started_ >= options_.handshake_deadline) {
    late = Error(Errc::kTimeout, "timed out waiting for the client's handshake");
  }
  account_.settle_buffers();
  if (!broken_ && account_.has_waited(now, options_.stall_deadline)) {
    late = account_.memory().exhausted();
  }
  // A message that is blocked by one of our own limits is not the peer's fault.
  if (reader_.at_boundary() || !wants_read()) {
    reading_.since.reset();
  } else if (reading_.stalled(messages_read_, now, options_.stall_deadline)) {
    late = Error(Errc::kTimeout, "timed out waiting for the rest of a message");
  }
  if (output_.bytes() == 0) {
    writing_.since.reset();
  } else if (writing_.stalled(output_.bytes_sent(), now, options_.stall_deadline)) {
    late = Error(Errc::kTimeout, "the client does not read its replies");
  }
  if (!late) return false;
  if (!broken_) broken_ = std::move(late);
  return true;
}

bool ServerSession::finished() const {
  if (output_.bytes() > 0) return false;
  return broken_.has_value() || (draining_ && outstanding_.empty());
}

}  // namespace lignum::net
