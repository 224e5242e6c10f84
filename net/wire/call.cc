#include "net/wire/call.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "net/proto/access.pb.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

bool changes_rules(const wire::AlertsRequest& request) {
  using Alerts = wire::AlertsRequest;
  if (request.action() == Alerts::ERASE) return !request.erasure().dry_run();
  const Alerts::Action action = request.action();
  return action == Alerts::CREATE || action == Alerts::CHANGE || action == Alerts::REPLACE ||
         action == Alerts::REMOVE || action == Alerts::ADD_RECEIVER ||
         action == Alerts::SET_RECEIVER || action == Alerts::REMOVE_RECEIVER ||
         action == Alerts::RESTRICT_RECEIVER || action == Alerts::RESTRICT_OWNERS;
}

bool is_mutation(const wire::Request& request) {
  switch (request.body_case()) {
    case wire::Request::kAppend:
    case wire::Request::kCreateStream:
    case wire::Request::kChangeStream:
    case wire::Request::kTrim:
    case wire::Request::kErase:
    case wire::Request::kDeleteStream:
    case wire::Request::kSetLogLevel:
    case wire::Request::kRemoveNode:
    case wire::Request::kDrainNode:
    case wire::Request::kAddGroups:
    case wire::Request::kFinalize:
    case wire::Request::kUsers:
      return true;
    case wire::Request::kConsumers:
      return request.consumers().has_set_offsets() || request.consumers().has_commit() ||
             request.consumers().has_forget();
    case wire::Request::kShards:
      return request.shards().has_move() || request.shards().balance().has_on();
    case wire::Request::kAudit:
      return request.audit().has_events();
    case wire::Request::kAlerts:
      return changes_rules(request.alerts());
    case wire::Request::kSection:
      return request.section().has_command();
    // Allocating a producer ID or a node ID that is never used has no effect.
    case wire::Request::kInitProducer:
    case wire::Request::kJoin:
    case wire::Request::kCluster:
    case wire::Request::kHello:
    case wire::Request::kRouting:
    case wire::Request::kResolve:
    case wire::Request::kRead:
    case wire::Request::kOffsets:
    case wire::Request::kBulk:
    case wire::Request::kWatch:
    case wire::Request::kReadGroup:
    case wire::Request::kListStreams:
    case wire::Request::kDescribeStream:
    case wire::Request::kStat:
    case wire::Request::kPing:
    case wire::Request::kCancel:
    case wire::Request::BODY_NOT_SET:
      return false;
  }
  return true;
}

Error deadline_error(std::string text, const std::optional<Error>& cause) {
  if (!cause) return {Errc::kTimeout, std::move(text)};
  const Errc code = cause->code() == Errc::kNoSpace ? Errc::kNoSpace : Errc::kTimeout;
  // The attempt, or a node that it waited for, has run into the same deadline.
  if (cause->message().contains("deadline")) return {code, cause->message()};
  return {code, text + "; the last attempt ended with " + cause->describe()};
}

std::optional<GroupId> group_of(const wire::Request& request) {
  if (request.has_group()) return GroupId(request.group());
  if (request.shards().has_move() || request.shards().has_balance()) return kMetaGroup;
  if (request.has_audit()) return kMetaGroup;
  // Only the metadata leader knows the states of the rules. Any node runs a back-test.
  if (request.has_alerts() && request.alerts().action() != wire::AlertsRequest::BACKTEST) {
    return kMetaGroup;
  }
  if (request.has_read_group()) return GroupId(request.read_group().group());
  if (request.has_bulk()) return GroupId(request.bulk().group());
  if (request.has_watch()) return GroupId(request.watch().group());
  const bool for_meta = request.has_create_stream() || request.has_change_stream() ||
                        request.has_delete_stream() || request.has_init_producer() ||
                        request.has_join() || request.has_remove_node() ||
                        request.has_drain_node() || request.has_add_groups() ||
                        request.has_finalize() || request.consumers().find().create() ||
                        request.users().change_case() != wire::UsersRequest::CHANGE_NOT_SET;
  return for_meta ? std::optional(kMetaGroup) : std::nullopt;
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
  if (call.retry != Retry::kUnlessStarted && !is_mutation(call.request)) return;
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
