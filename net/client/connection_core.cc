#include "net/client/connection_core.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/message_framing.h"
#include "net/wire/request_account.h"
#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"

namespace lignum::net {

namespace {

// Longer deadlines are clamped to this value on the wire.
constexpr std::int64_t kDeadlineMsMax = 3'600'000;
// A tick this late means that the client itself was stalled and may have unread replies, so the
// node is pinged again.
constexpr Duration kLate = kSecond;
// A path that drops only large packets completes every handshake. It is therefore avoided for long
// enough that the requests which it has lost are repeated on another one.
constexpr Duration kAvoidAfterSilence = 5 * kSecond;
// The memory of a queued message beyond its bytes, including that of a message that cancels it.
constexpr std::size_t kQueuedOverheadBytes = 512;

std::uint32_t wire_deadline(MonotonicTime deadline, MonotonicTime now) {
  const std::int64_t left_ms = to_millis(deadline - now + kMillisecond - Duration(1));
  return static_cast<std::uint32_t>(std::clamp<std::int64_t>(left_ms, 1, kDeadlineMsMax));
}

}  // namespace

ConnectionCore::ConnectionCore(Options options)
    : options_(std::move(options)),
      backoff_(options_.backoff, options_.seed),
      attempt_timeout_(std::min(kInitialConnectTimeout, options_.connect_timeout)) {}

bool ConnectionCore::is_shared() const {
  return options_.acts_for_others || options_.client_name == kInternalClientName;
}

bool ConnectionCore::fits(const wire::Request& request, const Payload& payload) const {
  // transmit() adds the id and the deadline.
  constexpr std::size_t kAddedBytesMax = 17;
  const std::size_t header_bytes = request.ByteSizeLong() + kAddedBytesMax;
  return header_bytes <= MessageLimits().header_bytes_max &&
         kPrefixBytes + header_bytes + payload.size() <= limits_.message_bytes;
}

void ConnectionCore::submit(std::uint64_t token, wire::Request request, Payload payload,
                            MonotonicTime deadline, MonotonicTime now) {
  if (state_ == State::kBackoff) {
    CHECK(last_error_.has_value());
    finish(token, *last_error_, false);
    return;
  }
  // A request that was within the limits when a node received it has grown by the fields that name
  // its user. The server would respond to it by closing the connection.
  if (is_shared() && !fits(request, payload)) {
    finish(token,
           Error(Errc::kTooLarge, "the request is too large to be sent to " + options_.address +
                                      "; make it smaller"),
           false);
    return;
  }
  auto slot = slots_.try_acquire({.name = account_of(request)}, 1);
  const auto abandoned = abandoned_bytes_.find(account_of(request));
  const bool is_behind =
      abandoned != abandoned_bytes_.end() && abandoned->second >= kAbandonedBytesMax;
  if (!slot || is_behind || buggify(Buggify::kNetConnectionBusy)) {
    finish(token,
           Error(Errc::kOverloaded,
                 "too many requests in flight to " + options_.address + "; try again later"),
           false);
    return;
  }
  unfinished_.insert_or_assign(token, Unfinished{.slot = *std::move(slot)});
  Waiting waiting{.token = token,
                  .request = std::move(request),
                  .payload = std::move(payload),
                  .deadline = deadline};
  if (state_ == State::kReady) {
    transmit(std::move(waiting), now);
    return;
  }
  waiting_.push_back(std::move(waiting));
  if (state_ == State::kIdle) {
    open(now);
  } else if (now >= wait_until_) {
    expire_waiting(now);
  }
}

void ConnectionCore::cancel(std::uint64_t token) {
  const Error error(Errc::kCancelled, "the request was cancelled");
  // A disconnect cancels thousands of requests at once, so this must not scan sent_.
  const auto unfinished = unfinished_.find(token);
  if (unfinished == unfinished_.end()) return;
  const std::optional<std::uint64_t> id = unfinished->second.id;
  if (!id) {
    std::erase_if(waiting_, [token](const Waiting& each) { return each.token == token; });
    return finish(token, error, false);
  }
  // Both responses are ignored, like one that comes after its deadline.
  wire::Request request;
  request.set_id(next_id_++);
  request.mutable_cancel()->set_id(*id);
  effects_.emplace_back(
      SendMessage{.generation = generation_, .request = std::move(request), .payload = {}});
  give_up(*id, error);
}

void ConnectionCore::give_up(std::uint64_t id, Error error) {
  auto node = sent_.extract(id);
  CHECK(!node.empty());
  Sent& sent = node.mapped();
  sent_deadlines_.erase({sent.deadline, id});
  finish(sent.token, std::move(error), true);
  if (sent.charge.bytes == 0 || id <= read_until_) return;
  abandoned_bytes_[sent.charge.account] += sent.charge.bytes;
  abandoned_.emplace(id, std::move(sent.charge));
}

void ConnectionCore::release_abandoned(std::uint64_t id) {
  read_until_ = std::max(read_until_, id);
  while (!abandoned_.empty() && abandoned_.begin()->first <= id) {
    const Charge& charge = abandoned_.begin()->second;
    const auto total = abandoned_bytes_.find(charge.account);
    total->second -= charge.bytes;
    if (total->second == 0) abandoned_bytes_.erase(total);
    abandoned_.erase(abandoned_.begin());
  }
}

void ConnectionCore::move_to(std::string address) {
  CHECK(!busy());
  // A connection that is backing off has already closed its socket.
  if (usable() && state_ != State::kIdle) {
    effects_.emplace_back(CloseSocket{.generation = generation_});
  }
  release_abandoned(next_id_ - 1);
  options_.address = std::move(address);
  state_ = State::kIdle;
  timer_ = MonotonicTime::max();
  backoff_.reset();
  attempt_timeout_ = std::min(kInitialConnectTimeout, options_.connect_timeout);
  last_error_.reset();
  failed_ = false;
  avoid_until_ = MonotonicTime::min();
  limits_ = {};
}

void ConnectionCore::limit_attempt(Duration left, MonotonicTime now) {
  attempt_timeout_ = std::min(kInitialConnectTimeout, options_.connect_timeout);
  if (state_ != State::kConnecting && state_ != State::kHandshaking) return;
  timer_ = std::min(timer_, now + left);
  on_tick(now);
}

void ConnectionCore::open(MonotonicTime now) {
  state_ = State::kConnecting;
  ++generation_;
  wait_until_ = failed_ ? now + kInitialConnectTimeout : MonotonicTime::max();
  timer_ = now + attempt_timeout_;
  effects_.emplace_back(OpenSocket{.generation = generation_, .address = options_.address});
}

void ConnectionCore::transmit(Waiting waiting, MonotonicTime now) {
  const std::uint64_t id = next_id_++;
  waiting.request.set_id(id);
  waiting.request.set_deadline_ms(wire_deadline(waiting.deadline, now));
  if (sent_.empty()) {
    quiet_since_ = now;
    pinged_at_.reset();
  }
  Charge charge;
  if (is_shared()) {
    charge = {
        .account = account_of(waiting.request),
        .bytes = kQueuedOverheadBytes + waiting.request.ByteSizeLong() + waiting.payload.size()};
  }
  sent_.emplace(id, Sent{.token = waiting.token,
                         .deadline = waiting.deadline,
                         .received_before = messages_received_,
                         .charge = std::move(charge)});
  sent_deadlines_.emplace(waiting.deadline, id);
  unfinished_.at(waiting.token).id = id;
  effects_.emplace_back(SendMessage{.generation = generation_,
                                    .request = std::move(waiting.request),
                                    .payload = std::move(waiting.payload)});
}

void ConnectionCore::on_connected(std::uint64_t generation, MonotonicTime now) {
  if (generation != generation_ || state_ != State::kConnecting) {
    return;
  }
  handshake(now);
}

void ConnectionCore::handshake(MonotonicTime now) {
  state_ = State::kHandshaking;
  timer_ = now + attempt_timeout_;
  hello_id_ = next_id_++;
  wire::Request request;
  request.set_id(hello_id_);
  request.set_deadline_ms(wire_deadline(timer_, now));
  request.mutable_hello()->set_protocol_version(kProtocolVersion);
  request.mutable_hello()->set_client_name(options_.client_name);
  if (!options_.user.empty()) {
    request.mutable_hello()->mutable_login()->set_user(options_.user);
    request.mutable_hello()->mutable_login()->set_key(options_.key);
  }
  if (options_.jwt) request.mutable_hello()->mutable_login()->set_jwt(options_.jwt());
  request.mutable_hello()->set_acts_for_others(options_.acts_for_others);
  effects_.emplace_back(
      SendMessage{.generation = generation_, .request = std::move(request), .payload = {}});
}

void ConnectionCore::on_hello(const wire::Response& response, MonotonicTime now) {
  if (const auto error = failure_of(response)) {
    lose(*error, now);
    return;
  }
  if (!response.has_hello() || response.hello().protocol_version() != kProtocolVersion) {
    lose(Error(Errc::kUnsupported, options_.address + " uses an incompatible protocol version"),
         now);
    return;
  }
  const wire::HelloReply& hello = response.hello();
  cluster_ = hello.cluster_id();
  if (!admit_cluster(now)) return;
  const auto take = [](std::size_t& limit, std::uint32_t advertised) {
    limit = advertised == 0 ? limit : advertised;
  };
  take(limits_.message_bytes, hello.message_bytes_max());
  take(limits_.batch_bytes, hello.batch_bytes_max());
  take(limits_.record_bytes, hello.record_bytes_max());
  state_ = State::kReady;
  failed_ = false;
  timer_ = MonotonicTime::max();
  last_error_.reset();
  backoff_.reset();
  attempt_timeout_ = std::min(kInitialConnectTimeout, options_.connect_timeout);
  for (Waiting& waiting : std::exchange(waiting_, {})) {
    transmit(std::move(waiting), now);
  }
}

bool ConnectionCore::admit_cluster(MonotonicTime now) {
  const auto admitted = options_.admit_cluster ? options_.admit_cluster(cluster_) : Result<void>();
  if (admitted) return true;
  lose(Error(admitted.error().code(), options_.address + " " + admitted.error().message()), now);
  return false;
}

void ConnectionCore::check_cluster(MonotonicTime now) {
  if (state_ == State::kReady) admit_cluster(now);
}

void ConnectionCore::on_message(std::uint64_t generation, wire::Response response, Payload payload,
                                MonotonicTime now) {
  if (generation != generation_ || (state_ != State::kHandshaking && state_ != State::kReady)) {
    return;
  }
  ++messages_received_;
  overdue_since_.reset();
  on_bytes(generation, now);
  if (const auto final_error = failure_of(response); response.id() == 0 && final_error) {
    // The node reports why it is closing the connection (docs/internals/wire_protocol.md).
    lose(*final_error, now);
    return;
  }
  if (state_ == State::kHandshaking) {
    if (response.id() == hello_id_) {
      on_hello(response, now);
    } else {
      lose(Error(Errc::kProtocol, options_.address + " replied to a request that was not sent"),
           now);
    }
    return;
  }
  release_abandoned(response.id());
  const auto found = sent_.find(response.id());
  if (found == sent_.end()) {
    return;  // a late or duplicate reply
  }
  sent_deadlines_.erase({found->second.deadline, found->first});
  CallResult result{.error = failure_of(response),
                    .maybe_processed = false,
                    .response = std::move(response),
                    .payload = std::move(payload)};
  // A response with neither a body nor a failure leaves the outcome unknown.
  result.maybe_processed = result.error.has_value() && !result.response.has_failure();
  finished_.push_back({.token = found->second.token, .result = std::move(result)});
  unfinished_.erase(found->second.token);
  sent_.erase(found);
}

void ConnectionCore::on_bytes(std::uint64_t generation, MonotonicTime now) {
  if (generation == generation_) {
    quiet_since_ = now;
    pinged_at_.reset();
  }
}

void ConnectionCore::on_lost(std::uint64_t generation, const Error& error, MonotonicTime now) {
  if (generation != generation_ || state_ == State::kIdle || state_ == State::kBackoff) {
    return;
  }
  lose(error, now);
}

void ConnectionCore::lose(const Error& error, MonotonicTime now) {
  if (!failed_ && (state_ != State::kReady || busy() || now < avoid_until_)) {
    failed_ = true;
    if (options_.on_unreachable) options_.on_unreachable(options_.address);
  }
  // Closing the socket discards its queue.
  release_abandoned(next_id_ - 1);
  // Keep the original message, but use a code that allows a retry.
  last_error_ = is_refusal(error) ? error : Error(Errc::kUnavailable, error.message());
  effects_.emplace_back(CloseSocket{.generation = generation_});
  state_ = State::kBackoff;
  timer_ = now + backoff_.next();
  abandon(*last_error_);
}

void ConnectionCore::abandon(const Error& error) {
  for (const Waiting& waiting : std::exchange(waiting_, {})) {
    finish(waiting.token, error, false);
  }
  for (const auto& [id, sent] : std::exchange(sent_, {})) {
    finish(sent.token, error, true);
  }
  sent_deadlines_.clear();
}

void ConnectionCore::finish(std::uint64_t token, Error error, bool maybe_processed) {
  unfinished_.erase(token);
  finished_.push_back({.token = token,
                       .result = {.error = std::move(error),
                                  .maybe_processed = maybe_processed,
                                  .response = {},
                                  .payload = {}}});
}

void ConnectionCore::on_tick(MonotonicTime now) {
  if (now >= timer_) {
    if (state_ == State::kBackoff) {
      state_ = State::kIdle;
      timer_ = MonotonicTime::max();
    } else {
      attempt_timeout_ = std::min(2 * attempt_timeout_, options_.connect_timeout);
      lose(Error(Errc::kUnavailable, options_.address + " did not respond in time"), now);
      timer_ = std::max(timer_, now + kInitialConnectTimeout);
      return;
    }
  }
  expire_waiting(now);
  const bool missed = expire_sent(now) && on_missed_deadline(now);
  const MonotonicTime end = silence_end();
  if (missed || (pinged_at_ && now >= end && now < end + kLate)) {
    avoid_until_ = now + kAvoidAfterSilence;
    lose(Error(Errc::kUnavailable, options_.address + " stopped responding"), now);
  } else if (now >= end) {
    ping(now);
  }
}

bool ConnectionCore::on_missed_deadline(MonotonicTime now) {
  if (!is_shared()) return true;
  if (!overdue_since_) {
    overdue_since_ = now;
    // The ping ensures that a healthy node sends a message, even if it never answers the request.
    if (!pinged_at_) ping(now);
    return false;
  }
  return now - *overdue_since_ >= options_.ping_after + options_.ping_timeout;
}

MonotonicTime ConnectionCore::silence_end() const {
  // A server reads a shared connection however many requests are outstanding.
  const bool is_unread = !is_shared() && sent_.size() >= kPingOutstandingMax;
  // An account that is refused for its abandoned requests sends nothing more. Without a ping, no
  // reply might ever release it, and a dead node would go unnoticed.
  const auto is_behind = [](const auto& each) { return each.second >= kAbandonedBytesMax; };
  const bool needs_reply = !sent_.empty() || std::ranges::any_of(abandoned_bytes_, is_behind);
  if (state_ != State::kReady || !needs_reply || is_unread) return MonotonicTime::max();
  return pinged_at_ ? *pinged_at_ + options_.ping_timeout : quiet_since_ + options_.ping_after;
}

void ConnectionCore::ping(MonotonicTime now) {
  // The reply only shows liveness, like any other message, so the ping is not tracked.
  wire::Request request;
  request.set_id(next_id_++);
  request.set_deadline_ms(wire_deadline(now + options_.ping_timeout, now));
  request.mutable_ping();
  effects_.emplace_back(
      SendMessage{.generation = generation_, .request = std::move(request), .payload = {}});
  pinged_at_ = now;
}

void ConnectionCore::expire_waiting(MonotonicTime now) {
  std::erase_if(waiting_, [&](const Waiting& waiting) {
    if (waiting.deadline > now) {
      return false;
    }
    finish(waiting.token,
           Error(Errc::kTimeout, "no connection to " + options_.address + " before the deadline"),
           false);
    return true;
  });
  if (!waiting_.empty() && now >= wait_until_) {
    abandon(Error(Errc::kUnavailable, options_.address + " did not respond in time"));
  }
}

bool ConnectionCore::expire_sent(MonotonicTime now) {
  bool silent = false;
  while (!sent_deadlines_.empty() && sent_deadlines_.begin()->first <= now) {
    const std::uint64_t id = sent_deadlines_.begin()->second;
    silent = silent || messages_received_ == sent_.at(id).received_before;
    give_up(id, Error(Errc::kTimeout, options_.address + " did not respond before the deadline"));
  }
  return silent;
}

MonotonicTime ConnectionCore::next_wakeup() const {
  MonotonicTime at = std::min(timer_, silence_end());
  for (const Waiting& waiting : waiting_) {
    at = std::min({at, waiting.deadline, wait_until_});
  }
  if (!sent_deadlines_.empty()) {
    at = std::min(at, sent_deadlines_.begin()->first);
  }
  return at;
}

}  // namespace lignum::net
