#include "net/wire/server_session.h"

#include <fmt/format.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/message.h"
#include "net/wire/moment.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"

namespace lignum::net {

namespace {

// Replies up to this size are sent also where no memory is left: they carry what was done.
constexpr std::size_t kGatedReplyBytes = std::size_t{64} << 10;

void set_failure(wire::Response& response, const Error& error) {
  response.mutable_failure()->set_code(static_cast<std::uint32_t>(error.code()));
  response.mutable_failure()->set_message(error.message());
}

}  // namespace

ServerSession::ServerSession(const Options& options, MemoryBudget& budget)
    : options_(options),
      budget_(budget),
      share_(budget),
      reader_(MessageLimits::before_handshake()) {}

void ServerSession::account() { share_.set(receiving_ + outstanding_bytes_ + output_.bytes()); }

void ServerSession::admit_large_message() {
  const std::size_t size = reader_.large_message();
  if (size <= receiving_) return;
  if (!budget_.has_room(size)) {
    break_off(Error(Errc::kOverloaded,
                    fmt::format("no memory for a message of {} bytes: connections hold {} of {}",
                                size, budget_.held(), budget_.bytes_max())));
    return;
  }
  receiving_ = size;
  account();
}

bool ServerSession::wants_read() const {
  return !broken_ && !greeting_ && outstanding_.size() < options_.outstanding_max &&
         outstanding_bytes_ < options_.outstanding_bytes_max &&
         output_.bytes() < options_.output_bytes_max;
}

void ServerSession::release_idle() {
  if (reader_.at_boundary()) reader_.release();
  output_.release_idle();
}

std::optional<ServerSession::Incoming> ServerSession::next_request() {
  while (wants_read()) {
    auto message = reader_.next();
    if (!message) {
      break_off(message.error());
      return std::nullopt;
    }
    std::optional<ReceivedMessage>& received = *message;
    if (!received) {
      admit_large_message();
      return std::nullopt;
    }
    ++messages_read_;
    receiving_ = 0;
    if (auto incoming = accept(std::move(*received))) return incoming;
  }
  return std::nullopt;
}

std::optional<ServerSession::Incoming> ServerSession::accept(ReceivedMessage message) {
  std::optional<Incoming> incoming(std::in_place);
  incoming->payload = std::move(message.payload);
  if (!incoming->request.ParseFromArray(message.header.data(),
                                        static_cast<int>(message.header.size()))) {
    break_off(Error(Errc::kProtocol, "a message header is not a Request"));
    return std::nullopt;
  }
  if (!handshaken_) return greet(incoming->request) ? std::move(incoming) : std::nullopt;
  if (!admit(incoming->request)) return std::nullopt;
  const std::size_t bytes = message.header.size() + incoming->payload.size();
  outstanding_.emplace(incoming->request.id(), bytes);
  outstanding_bytes_ += bytes;
  account();
  return incoming;
}

bool ServerSession::admit(const wire::Request& request) {
  const std::uint64_t id = request.id();
  if (id == 0 || outstanding_.contains(id)) {
    break_off(
        Error(Errc::kProtocol, fmt::format("request id {} is zero or already outstanding", id)));
    return false;
  }
  if (draining_) {
    refuse(id, Error(Errc::kShuttingDown, "the node is shutting down"));
    return false;
  }
  if (request.has_hello()) {
    refuse(id, Error(Errc::kInvalidArgument, "the handshake has been done already"));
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
    refuse(id, Error(Errc::kUnsupported, "this node does not know that kind of request"));
    return false;
  }
  return true;
}

bool ServerSession::greet(const wire::Request& request) {
  if (!request.has_hello()) {
    break_off(Error(Errc::kProtocol, "the first request of a connection must be a hello"));
    return false;
  }
  if (request.hello().protocol_version() != kProtocolVersion) {
    break_off(Error(Errc::kUnsupported,
                    fmt::format("protocol version {}; this node speaks {}",
                                request.hello().protocol_version(), kProtocolVersion)));
    return false;
  }
  greeting_ = request.id();
  return true;
}

void ServerSession::welcome() {
  CHECK(greeting_.has_value());
  wire::Response response;
  response.set_id(*greeting_);
  greeting_.reset();
  *response.mutable_hello() = options_.hello;
  handshaken_ = true;
  reader_.set_limits(options_.limits);
  send(response, {});
}

void ServerSession::turn_away(Error why) {
  CHECK(greeting_.has_value());
  greeting_.reset();
  break_off(std::move(why));
}

void ServerSession::reply(std::uint64_t id, wire::Response response, std::vector<Payload> payload) {
  const auto found = outstanding_.find(id);
  CHECK(found != outstanding_.end());
  outstanding_bytes_ -= found->second;
  outstanding_.erase(found);
  account();
  response.set_id(id);
  const std::size_t header = response.ByteSizeLong();
  // The client could only break off. What is made of many parts comes in pages or is cut short.
  if (header > options_.limits.header_bytes_max) {
    refuse(id,
           Error(Errc::kTooLarge, fmt::format("the answer takes {} bytes; at most {} can be sent",
                                              header, options_.limits.header_bytes_max)));
    return;
  }
  std::size_t bytes = header;
  for (const Payload& slice : payload) bytes += slice.size();
  if (bytes > kGatedReplyBytes && !budget_.has_room(bytes)) {
    refuse(id, Error(Errc::kOverloaded, "no memory for a large reply; retry, or ask for less"));
    return;
  }
  send(response, std::move(payload));
}

void ServerSession::refuse(std::uint64_t id, const Error& error) {
  wire::Response response;
  response.set_id(id);
  set_failure(response, error);
  send(response, {});
}

void ServerSession::send(const wire::Response& response, std::vector<Payload> payload) {
  // After the last word nothing more is said.
  if (broken_) return;
  output_.write([&](std::vector<std::byte>& own) { append_message(own, response, payload); });
  for (Payload& slice : payload) output_.add(std::move(slice));
  if (output_.bytes() > options_.output_bytes_hard_max) {
    output_.clear();
    broken_ = Error(Errc::kOverloaded, "the client does not take its replies");
  }
  account();
}

void ServerSession::break_off(Error why) {
  wire::Response response;
  set_failure(response, why);
  send(response, {});
  if (!broken_) broken_ = std::move(why);
}

void ServerSession::sent(std::size_t bytes) {
  output_.sent(bytes);
  account();
}

bool ServerSession::on_tick(Moment now) {
  std::optional<Error> late;
  if (!started_) started_ = now;
  if (!handshaken_ && now - *started_ >= options_.handshake_deadline) {
    late = Error(Errc::kTimeout, "the client did not shake hands in time");
  }
  // A message that waits at one of our own bounds is not the peer's fault.
  if (reader_.at_boundary() || !wants_read()) {
    reading_.since.reset();
  } else if (reading_.stalled(messages_read_, now, options_.stall_deadline)) {
    late = Error(Errc::kTimeout, "the client did not finish a message in time");
  }
  if (output_.bytes() == 0) {
    writing_.since.reset();
  } else if (writing_.stalled(output_.bytes_sent(), now, options_.stall_deadline)) {
    late = Error(Errc::kTimeout, "the client does not take its replies");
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
