#include "net/wire/call.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::net {

Error deadline_error(std::string text, const std::optional<Error>& cause) {
  if (!cause) return {Errc::kTimeout, std::move(text)};
  const Errc code = cause->code() == Errc::kNoSpace ? Errc::kNoSpace : Errc::kTimeout;
  // The attempt, or a node that it waited for, has run into the same deadline.
  if (cause->message().contains("deadline")) return {code, cause->message()};
  return {code, text + "; the last attempt ended with " + cause->describe()};
}

std::optional<Error> failure_of(const wire::Response& response) {
  if (response.has_failure()) {
    const std::uint32_t code = response.failure().code();
    // An unknown code from a newer server. kInternal leaves open whether the request was processed.
    if (code == 0 || code > static_cast<std::uint32_t>(kErrcLast)) {
      return Error(Errc::kInternal, "error " + std::to_string(code) +
                                        " from a newer server: " + response.failure().message());
    }
    if (response.failure().has_group()) {
      return Error(Errc::kNotLeader, response.failure().message());
    }
    return Error(static_cast<Errc>(code), response.failure().message());
  }
  if (response.body_case() == wire::Response::BODY_NOT_SET) {
    return Error(Errc::kProtocol, "the server's reply has neither a body nor a failure");
  }
  return std::nullopt;
}

std::optional<std::string> leader_hint_of(const wire::Response& response) {
  const wire::Failure& failure = response.failure();
  if (!failure.group_leader().empty()) return failure.group_leader();
  if (!failure.leader().empty()) return failure.leader();
  return std::nullopt;
}

Duration retry_after_of(const wire::Response& response) {
  return response.failure().retry_ms() * kMillisecond;
}

bool is_refusal(const Error& error) {
  return error.code() == Errc::kUnauthenticated || error.code() == Errc::kPermissionDenied ||
         error.code() == Errc::kUnsupported;
}

bool may_have_been_applied(const Error& error) {
  return error.outcome_unknown() || error.code() == Errc::kIo || error.code() == Errc::kProtocol ||
         error.code() == Errc::kInternal;
}

void mark_outcome_unknown(const Call& call, CallResult& result) {
  // The caller decides.
  if (!result.error || call.retry == Retry::kNever) return;
  if (!result.maybe_processed || result.error->outcome_unknown()) return;
  if (call.retry != Retry::kUnlessStarted && !operation_of(call.request).changes) return;
  // A refusal is definitive: had an earlier attempt succeeded, this one would have succeeded too.
  const bool refused = result.response.has_failure() && !result.error->may_retry() &&
                       !may_have_been_applied(*result.error);
  if (refused) return;
  result.error =
      Error(Errc::kUnknownOutcome, "a request received no reply: " + result.error->message());
}

namespace {

// SplitMix64 (Steele, Lea, Flood 2014): one word of state, and random enough to spread retries.
std::uint64_t draw(std::uint64_t& state) {
  state += 0x9E3779B97F4A7C15ULL;
  std::uint64_t z = state;
  z = (z ^ (z >> 30U)) * 0xBF58476D1CE4E5B9ULL;
  z = (z ^ (z >> 27U)) * 0x94D049BB133111EBULL;
  return z ^ (z >> 31U);
}

}  // namespace

Duration Backoff::next() {
  const Duration range = std::max(next_, Duration(2));
  const Duration half = range / 2;
  next_ = std::min(options_.most, range * 2);
  const std::uint64_t jitter = draw(random_) % static_cast<std::uint64_t>(to_micros(half));
  return half + Duration(static_cast<std::int64_t>(jitter));
}

}  // namespace lignum::net
