#include "server/kafka/request_context.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/rate_limits.h"
#include "server/audit/audit_log.h"
#include "server/base/env.h"
#include "server/base/stream_validation.h"
#include "server/kafka/apis.h"
#include "server/kafka/broker.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/record_messages.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/quota.h"

namespace lignum::server::kafka {

namespace {

// The messages in access_table.cc are written for `logctl`.
constexpr const char* kLogInFirst =
    "authentication required: set security.protocol=SASL_SSL and sasl.mechanism=PLAIN, with a user "
    "name and key";

Code refusal_code(Permission permission) {
  if (permission == Permission::kGroup) return Code::kGroupAuthorizationFailed;
  return permission == Permission::kLogin ? Code::kClusterAuthorizationFailed
                                          : Code::kTopicAuthorizationFailed;
}

Code retry_code(Permission permission) {
  const bool of_stream = permission != Permission::kGroup && permission != Permission::kLogin;
  return of_stream ? Code::kLeaderNotAvailable : Code::kCoordinatorNotAvailable;
}

}  // namespace

bool RemoteLeaders::is_due(GroupId group, MonotonicTime now) {
  const MutexLock lock(mutex_);
  Known& known = known_[group];
  if (now < known.due_at) return false;
  known.due_at = now + kFresh;
  return true;
}

void RemoteLeaders::set(GroupId group, std::optional<NodeId> leader) {
  const MutexLock lock(mutex_);
  known_[group].leader = leader;
}

std::optional<NodeId> RemoteLeaders::get(GroupId group) {
  const MutexLock lock(mutex_);
  return known_[group].leader;
}

bool Warnings::is_new(const std::string& account, const std::string& text, MonotonicTime now) {
  const std::int64_t minute = now.time_since_epoch() / kMinute;
  const MutexLock lock(mutex_);
  if (std::exchange(minute_, minute) != minute) logged_.clear();
  if (logged_.size() >= kAccountsMax && !logged_.contains(account)) return false;
  std::set<std::string>& texts = logged_[account];
  return texts.size() < kPerMinuteMax && texts.insert(text).second;
}

void ConnectionState::warn(std::string_view what) {
  std::string name = caller.name;
  std::ranges::replace_if(name, [](char each) { return each < ' ' || each > '~'; }, '?');
  const std::string text = fmt::format("Kafka client '{}' at {}: {}", name,
                                       caller.address.substr(0, caller.address.rfind(':')), what);
  if (broker.warnings.is_new(account, text, broker.node.router.now().monotonic)) broker.warn(text);
}

void Exchange::start() {
  table_ = router().table();
  const auto may_be_stale = [this](const Requirement& requirement) {
    const bool missing = requirement.permission != Permission::kGroup &&
                         requirement.permission != Permission::kLogin &&
                         table_->find(requirement.name) == nullptr;
    return missing || !permits(requirement);
  };
  ++open_;
  if (permission_ != Permission::kNothing) {
    std::vector<Requirement> all = needs(permission_);
    all.push_back({.permission = Permission::kLogin});
    const std::size_t count = all.size();
    auto check_one = [this, may_be_stale, all = std::move(all),
                      confirming = false](std::size_t i) mutable {
      if (confirming || !may_be_stale(all[i])) return;
      confirming = true;
      confirm();
    };
    for_each_index(count, std::move(check_one));
  }
  then([this] {
    started_ = true;
    handle();
  });
  one_done();
}

void Exchange::confirm() {
  auto checked = permits({.permission = Permission::kLogin});
  confirm_refusal(
      router(), link_->caller, checked ? Error(Errc::kNotFound, {}) : std::move(checked).error(),
      MonotonicTime(), [] { return Result<void>(); },
      back<Result<void>>([this](const std::optional<Result<void>>& confirmed) {
        current_ = confirmed && (*confirmed || confirmed->error().code() != Errc::kUnavailable);
        table_ = router().table();
      }));
}

void Exchange::one_done() {
  // A step that begins nothing is followed by the next one at once.
  while (open_ == 1 && next_) std::exchange(next_, nullptr)();
  if (--open_ > 0) return;
  end_wait_ = nullptr;
  if (own_reply_) {
    reply_ = std::move(own_reply_);
    return;
  }
  Writer writer(header_.version);
  writer(header_.correlation);
  write_response(writer);
  reply_ = writer.frame();
}

void Exchange::yield(Task rest) {
  yielded_ = true;
  // The completion is delivered as soon as it is destroyed.
  static_cast<void>(back<bool>([this, rest = std::move(rest)](std::optional<bool>) mutable {
    yielded_ = false;
    rest();
  }));
}

void Exchange::for_each_index(std::size_t end, MoveOnlyFunction<void(std::size_t)> visit,
                              std::size_t first) {
  const std::size_t next = std::min(end, first + kItemsPerTurn);
  for (std::size_t i = first; i < next; ++i) visit(i);
  if (next == end) return;
  yield([this, end, visit = std::move(visit), next]() mutable {
    for_each_index(end, std::move(visit), next);
  });
}

void Exchange::stop_waiting_now() {
  if (end_wait_) std::exchange(end_wait_, nullptr)();
}

Checked<void> Exchange::check(const Requirement& requirement) const {
  const Caller& caller = link_->caller;
  const auto checked = permits(requirement);
  if (checked) {
    if (caller.login) note_key_use(router(), *router().metadata().users(), *caller.login);
    return {};
  }
  const Error& error = checked.error();
  if (!current_ || error.code() == Errc::kUnavailable) {
    return kafka_error(retry_code(requirement.permission),
                       "cannot look up permissions now; retry later");
  }
  if (error.code() == Errc::kInvalidArgument)
    return kafka_error(Code::kInvalidTopic, error.message());
  const bool unauthenticated = caller.login == nullptr && !router().metadata().users()->empty();
  std::string message = unauthenticated ? kLogInFirst : error.message();
  // The session creates an exchange only for a known API.
  const Api& api = *find_api(header_.key);
  const std::string reason = fmt::format("{}: {}", api.name, message);
  broker().note(caller, {.action = api.action,
                         .name = requirement.name,
                         .failure = reason,
                         .refused = true,
                         .changes = false});
  return kafka_error(refusal_code(requirement.permission), std::move(message));
}

Checked<const net::StreamRoute*> Exchange::find_stream(const std::string& name) const {
  TRY(check({.permission = permission_, .name = name}));
  if (const auto valid = check_stream_name(name); !valid) {
    return kafka_error(Code::kInvalidTopic, valid.error().message());
  }
  // The topic is listed, so tools request its offsets and patterns subscribe to it.
  if (name == kConsumersStream && permission_ != Permission::kAnyPermission &&
      permission_ != Permission::kRead) {
    return kafka_error(Code::kInvalidTopic,
                       "this topic is internal and has no records; see 'logctl consumers'");
  }
  if (const net::StreamRoute* const stream = table_->find(name)) return stream;
  if (!current_)
    return kafka_error(Code::kLeaderNotAvailable, "cannot look up topics now; retry later");
  return kafka_error(Code::kUnknownTopicOrPartition,
                     fmt::format("topic '{}' does not exist", name));
}

Checked<std::string> Exchange::topic_name(Uuid id) const {
  const std::optional<StreamId> stream_id = stream_id_of(id);
  const net::StreamRoute* const stream = stream_id ? table_->find_live(*stream_id) : nullptr;
  if (stream != nullptr &&
      permits({.permission = Permission::kAnyPermission, .name = stream->name})) {
    return stream->name;
  }
  if (current_) return kafka_error(Code::kUnknownTopicId, "no topic has this ID");
  return kafka_error(Code::kLeaderNotAvailable, "cannot look up topics now; retry later");
}

std::int32_t Exchange::throttle_ms(RateLimits::Flow flow) const {
  // Clients would treat a longer pause as a failure. The node enforces the rest of the delay
  // itself.
  constexpr std::int64_t kThrottleMaxMs = 10'000;
  const Duration wait = admit_bytes(broker().node, link_->caller, flow, 0);
  return static_cast<std::int32_t>(
      std::min((wait + kMillisecond - Duration(1)) / kMillisecond, kThrottleMaxMs));
}

Checked<void> Exchange::charge_response(std::size_t bytes) {
  if (bytes <= free_response_bytes_) {
    free_response_bytes_ -= bytes;
    return {};
  }
  const auto grown = memory.grow(bytes);
  if (!grown) return kafka_error(Code::kPolicyViolation, grown.error().message());
  return {};
}

void Exchange::disconnect(std::string_view why) {
  link_->warn(fmt::format("closing the connection: {}", why));
  link_->closing = true;
  reply_with({});
}

void Exchange::call_node(wire::Request request, Payload payload,
                         MoveOnlyFunction<void(const wire::Response&)> then,
                         std::optional<net::Section> section) {
  if (request.deadline_ms() == 0) {
    request.set_deadline_ms(static_cast<std::uint32_t>(to_millis(kCallTimeout)));
  }
  // A compressed batch may grow when its timestamps are set, possibly on another reactor.
  std::shared_ptr<net::Grant> growth;
  if (link_->has_decompressed) {
    auto opened = link_->shared->options.budgets.memory.try_acquire(
        {.name = link_->account, .direction = net::Account::Direction::kWrite}, 0);
    if (opened) growth = std::make_shared<net::Grant>(*std::move(opened));
  }
  broker().serve({.request = std::move(request),
                  .payload = std::move(payload),
                  .caller = link_->caller,
                  .closed = link_->closed,
                  .from_kafka = true,
                  .section = section,
                  .memory = growth},
                 back<ServiceReply>(
                     [growth, then = std::move(then)](std::optional<ServiceReply> result) mutable {
                       if (!result) result = failure(Errc::kUnknownOutcome, "no reply");
                       then(result->response);
                     }));
}

void Exchange::call_cluster(net::Call call, Duration time_limit,
                            MoveOnlyFunction<void(Result<wire::Response>)> then) {
  if (call.request.acts_for().empty()) {
    call.request.set_acts_for(name_to_act_for(*router().metadata().users(), link_->caller));
    call.request.set_account(link_->account);
    set_origin(router(), link_->caller, call.request);
  }
  using Result = net::CallResult;
  call.done = [done = std::make_shared<Completion<Result>>(
                   back<Result>([then = std::move(then)](std::optional<Result> result) mutable {
                     if (!result)
                       return then(fail(Errc::kShuttingDown, "the node is shutting down"));
                     if (result->error) return then(std::unexpected(*result->error));
                     then(std::move(result->response));
                   }))](Result result) { (*done)(std::move(result)); };
  broker().call_cluster(std::move(call), time_limit);
}

std::expected<ShardKey, Code> shard_of(const Checked<const net::StreamRoute*>& stream,
                                       std::int32_t partition) {
  if (!stream) {
    // Not all clients know the first code here, but all retry after the second.
    const Code code = stream.error().code;
    return std::unexpected(code == Code::kLeaderNotAvailable ? Code::kUnknownTopicOrPartition
                                                             : code);
  }
  if (partition < 0 || static_cast<std::size_t>(partition) >= (*stream)->shards.size()) {
    return std::unexpected(Code::kUnknownTopicOrPartition);
  }
  return ShardKey{.stream = (*stream)->id,
                  .shard = ShardNumber(static_cast<std::uint32_t>(partition))};
}

Code code_of(Errc failure) {
  if (failure == Errc::kNotFound) return Code::kUnknownTopicOrPartition;
  if (failure == Errc::kTrimmed || failure == Errc::kOffsetOutOfRange)
    return Code::kOffsetOutOfRange;
  if (failure == Errc::kPermissionDenied || failure == Errc::kUnauthenticated) {
    return Code::kTopicAuthorizationFailed;
  }
  const bool corruption =
      failure == Errc::kCorrupt || failure == Errc::kIo || failure == Errc::kHalted;
  return corruption ? Code::kKafkaStorageError : Code::kNotLeaderOrFollower;
}

}  // namespace lignum::server::kafka
