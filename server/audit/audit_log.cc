#include "server/audit/audit_log.h"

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

#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "net/wire/operation.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/audit/change_details.h"
#include "server/consumers/coordinator.h"
#include "server/group/data/data_group.h"
#include "server/group/meta/audit_ticket.h"
#include "server/group/meta/meta_group.h"
#include "server/group/node_resources.h"
#include "server/group/replica_replies.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/housekeeper.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/state/meta/audit_outbox.h"

namespace lignum::server {

namespace {

using TicketState = AuditTicket::State;

constexpr std::size_t kAuditWordBytesMax = 128;
constexpr std::size_t kAuditNameBytesMax = 320;
constexpr std::size_t kAuditReasonBytesMax = 512;
// Enough for the rules of a user.
constexpr std::size_t kAuditDetailBytesMax = 6144;
// A batch ends with the event that exceeds this. The header of a request holds 256 KiB.
constexpr std::size_t kAuditBatchBytesMax = std::size_t{128} << 10;
// How long a holder of the token waits for an event, and how long others do.
constexpr Duration kAuditRepairWait = 2 * kSecond;
constexpr Duration kAuditCommitWait = 5 * kSecond;

wire::Origin origin_of_caller(const AccessTable& users, const Caller& caller) {
  wire::Origin origin;
  origin.set_address(caller.address);
  origin.set_client(cut_text(caller.name, 2 * kAuditWordBytesMax));
  origin.set_protocol(std::string(caller.protocol));
  const User* const user =
      caller.login && !caller.has_token ? find_user(users, *caller.login) : nullptr;
  const UserKey* const key = user != nullptr ? find_key(*user, *caller.login) : nullptr;
  if (key != nullptr) origin.set_key(key->number);
  return origin;
}

// An internal client that sends the request for another client names that client in `origin`.
std::string audited_user(const AccessTable& users, const Caller& caller,
                         const wire::Origin& origin) {
  if (is_internal_client(users, caller)) {
    if (!caller.acts_for.empty() && caller.acts_for != Caller::kNode) return caller.acts_for;
    if (origin.protocol().empty()) return Caller::kNode;
    return origin.protocol() == kSyslogProtocol ? Caller::kAnonymous : Caller::kToken;
  }
  if (caller.has_token) return Caller::kToken;
  if (const User* const user = acting_user(users, caller)) return user->name;
  return caller.login && !caller.login->user.empty() ? caller.login->user : Caller::kAnonymous;
}

// Returns the group whose leader must serve a change outside the metadata; nothing if any node can.
std::optional<GroupId> group_that_changes(const Router& router, const wire::Request& request) {
  const auto table = router.table();
  if (request.has_consumers()) {
    const auto home = find_home(*table, request.consumers().name());
    return home ? std::optional(home->group) : std::nullopt;
  }
  if (!request.has_trim() && !request.has_erase()) return std::nullopt;
  if (request.has_group()) return GroupId(request.group());
  const ShardKey shard = net::shard_named_by(request);
  const net::StreamRoute* const stream = table->find(shard);
  if (stream == nullptr) return std::nullopt;
  // Any node serves a shard that has moved.
  const net::Section newest = router.newest_section(*stream, shard.shard);
  return newest.number == 0 ? std::optional(newest.group) : std::nullopt;
}

// The event of a trim can reach the stream before the trim does, so an offset beyond the present
// head could delete it. The copier also needs the records after the head to avoid duplicates.
Result<void> check_audit_trim(const wire::TrimRequest& trim, const AuditHead& head) {
  const std::uint64_t end = head.event == 0 ? 0 : head.offset + 1;
  if (trim.before_offset() <= end) return {};
  return fail(
      Errc::kOffsetOutOfRange,
      fmt::format("the audit log can be trimmed only up to offset {}; nothing was trimmed", end));
}

net::Call audit_call(const schema::AuditEvents& batch) {
  net::Call call;
  call.request.mutable_audit()->set_events(batch.SerializeAsString());
  return call;
}

ServiceReply audit_status(const AuditOutbox& outbox, bool enabled) {
  ServiceReply result;
  wire::AuditReply& reply = *result.response.mutable_audit();
  reply.set_enabled(enabled);
  reply.set_last_event(outbox.last_event());
  reply.set_copied_event(outbox.head().event);
  reply.set_pending(static_cast<std::uint32_t>(outbox.events().size()));
  reply.set_head_offset(outbox.head().offset);
  reply.set_head_hash(outbox.head().hash);
  return result;
}

}  // namespace

void set_origin(const Router& router, const Caller& caller, wire::Request& request) {
  if (request.has_append() || request.has_read() || request.has_offsets() || request.has_bulk() ||
      request.has_watch()) {
    return;
  }
  const auto users = router.metadata().users();
  // A request that is passed on a second time keeps its origin.
  if (is_internal_client(*users, caller)) return;
  *request.mutable_origin() = origin_of_caller(*users, caller);
}

std::string withheld_reason(Errc code) {
  return fmt::format("{}: {}", errc_name(code),
                     code == Errc::kInvalidArgument
                         ? "the query or a setting is invalid, or exceeds a limit"
                         : "only the client was told the reason, which can quote a query");
}

AuditLog::AuditLog(const Router& router, Options options)
    : router_(router),
      options_(std::move(options)),
      copier_(router, {.retention_ms = options_.retention_ms,
                       .retention_is_default = options_.retention_is_default,
                       .warn = options_.warn}),
      ids_(options_.seed) {}

bool AuditLog::is_active() const {
  return options_.enabled && (options_.without_users || !router_.metadata().users()->empty()) &&
         !router_.metadata().is_forming();
}

std::string AuditLog::clean(std::string_view text, std::size_t bytes_max) const {
  // Redact first, or the cut could leave a part of a secret.
  return text.empty() ? std::string()
                      : cut_text(options_.sanitize(text.substr(0, 2 * bytes_max)), bytes_max);
}

schema::AuditEvent AuditLog::event_of(const Caller& caller, const wire::Origin& origin,
                                      const AuditedChange& what) const {
  const auto users = router_.metadata().users();
  const bool relayed = !origin.protocol().empty() && is_internal_client(*users, caller);
  const wire::Origin client = relayed ? origin : origin_of_caller(*users, caller);
  schema::AuditEvent event;
  event.set_time_us(to_micros(router_.now().wall));
  event.set_kind("change");
  event.set_action(std::string(what.action));
  event.set_name(clean(what.name, kAuditNameBytesMax));
  event.set_user(clean(audited_user(*users, caller, origin), kAuditNameBytesMax));
  event.set_key(client.key());
  event.set_from(clean(client.address(), kAuditWordBytesMax));
  event.set_protocol(clean(client.protocol(), kAuditWordBytesMax));
  event.set_client(clean(client.client(), kAuditWordBytesMax));
  if (relayed) event.set_via(caller.address);
  event.set_outcome("done");
  event.set_detail(clean(what.detail, kAuditDetailBytesMax));
  event.set_never_refused(caller.has_token &&
                          (!caller.acts_for_others || caller.acts_for == Caller::kNode));
  return event;
}

// ---------------------------------------------------------------- quotas

std::uint64_t AuditLog::quota_rate(const std::string& account) const {
  if (account == Caller::kNode || account == Caller::kToken) return 0;
  // Administrators can delete every stream anyway, and so can all clients until there are users.
  const auto users = router_.metadata().users();
  const auto user = users->find(account);
  const bool is_admin = user != users->end() && user->second.may(Permission::kAdmin, {});
  return is_admin || users->empty() ? 0 : kQuotaRate;
}

Duration AuditLog::quota_delay(const AuditTicket& ticket) {
  const schema::AuditEvent& event = ticket.event;
  // The thief of a key must not be able to prevent its revocation by using up the quota.
  if (event.action() == "remove key" || event.action() == "logout" ||
      event.action() == "end sessions") {
    return Duration::zero();
  }
  // The event is charged later, because its details may be incomplete, and because a request that
  // is redirected to the leader stores nothing.
  return quotas_.admit(ticket.account, RateLimits::Flow::kAuditedChanges,
                       quota_rate(ticket.account), 0, router_.now().monotonic);
}

void AuditLog::charge(RateLimits::Flow flow, const std::string& account,
                      const schema::AuditEvent& event) {
  quotas_.charge(account, flow, quota_rate(account), event.ByteSizeLong(), router_.now().monotonic);
}

// ---------------------------------------------------------------- changes

std::shared_ptr<AuditTicket> AuditLog::begin(const Caller& caller, const wire::Origin& origin,
                                             const AuditedChange& change) const {
  if (!options_.enabled) return nullptr;
  auto ticket = std::make_shared<AuditTicket>();
  ticket->event = event_of(caller, origin, change);
  ticket->account = ticket->event.user();
  ticket->without_users = options_.without_users;
  return ticket;
}

Respond AuditLog::track_change(Call& call, const AuditedChange& change, Respond respond) {
  if (!options_.enabled) return respond;
  const std::string details =
      change_details(call.request, change.detail, *router_.table(), *router_.metadata().users());
  call.audit = begin(call.caller, call.request.origin(),
                     {.action = change.action, .name = change.name, .detail = details});
  if (call.request.users().has_log_in()) {
    // The node has no quota, but the person decides how often to log in. This is no valid user
    // name, so a user who has made too many changes can still log in.
    const auto& login = call.request.users().log_in();
    call.audit->account = fmt::format("{} {}", login.provider(), login.subject());
  }
  return [this, ticket = call.audit,
          withholds_reason = call.request.has_alerts() || call.request.has_documents(),
          respond = std::move(respond)](ServiceReply reply) mutable {
    finish_change(*ticket, withholds_reason, std::move(reply), std::move(respond));
  };
}

void AuditLog::finish_change(const AuditTicket& ticket, bool withholds_reason, ServiceReply reply,
                             Respond respond) {
  const TicketState state = ticket.state;
  if (state == TicketState::kHandedOver || !is_active()) return respond(std::move(reply));
  if (state == TicketState::kInCommand && !reply.response.create_stream().existed()) {
    charge(RateLimits::Flow::kAuditedChanges, ticket.account, ticket.event);
    copier_.wake();
  }
  if (const auto error = net::failure_of(reply.response)) {
    // The front end records refusals. A client retries many errors, which would only be noise.
    const bool is_final = !error->may_retry() && !net::may_have_been_applied(*error) &&
                          error->code() != Errc::kPermissionDenied &&
                          error->code() != Errc::kUnauthenticated;
    const std::string reason =
        withholds_reason ? withheld_reason(error->code()) : error->describe();
    if (is_final || state == TicketState::kStarted) note_failure(ticket, reason);
    return respond(std::move(reply));
  }
  // An erasure may have to be proven, and "started" without a best-effort "failed" is no proof.
  const bool ends_erasure = state == TicketState::kStarted && reply.response.has_erase();
  if ((state != TicketState::kOpen && !ends_erasure) || reply.response.create_stream().existed()) {
    return respond(std::move(reply));
  }
  // The steps of a shard move must not wait for the metadata group.
  if (reply.response.has_section()) {
    admit(ticket.event, Sender::kAuthenticated);
    return respond(std::move(reply));
  }
  schema::AuditEvent event = ticket.event;
  if (ends_erasure) {
    event.set_time_us(to_micros(router_.now().wall));
    // This suffices to find the first event, and spares the user's quota.
    event.set_detail(cut_text(event.detail(), kAuditWordBytesMax));
  }
  // The change has been made.
  event.set_never_refused(true);
  commit(
      std::move(event), kAuditRepairWait,
      [reply = std::move(reply), respond = std::move(respond)](
          const std::expected<Done, Refusal>& /*queued*/) mutable { respond(std::move(reply)); });
}

bool AuditLog::must_record_first(const Call& call) {
  const wire::Request& request = call.request;
  return call.audit->state == TicketState::kOpen &&
         (request.has_trim() || request.has_erase() || request.has_consumers() ||
          request.has_set_log_level());
}

void AuditLog::record_first(Call call, Respond respond,
                            CopyableFunction<void(Call, Respond)> proceed) {
  if (!trims_audit_log(call.request, *router_.table())) {
    return commit_and_proceed(std::move(call), std::move(respond), std::move(proceed));
  }
  router_.on_meta([this, call = std::move(call), respond = std::move(respond),
                   proceed = std::move(proceed)](MetaGroup& meta) mutable {
    const MonotonicTime deadline = call.deadline;
    meta.when_current(
        deadline, [this, &meta, call = std::move(call), respond = std::move(respond),
                   proceed = std::move(proceed)](const Result<void>& current) mutable {
          if (!current) return respond(failure(current.error()));
          const auto checked = check_audit_trim(call.request.trim(), meta.audit().head());
          if (!checked) return respond(failure(checked.error()));
          commit_and_proceed(std::move(call), std::move(respond), std::move(proceed));
        });
  });
}

void AuditLog::commit_and_proceed(Call call, Respond respond,
                                  CopyableFunction<void(Call, Respond)> proceed) {
  std::shared_ptr<AuditTicket> ticket = call.audit;
  const auto group = group_that_changes(router_, call.request);
  const MonotonicTime deadline = call.deadline;
  commit_event(std::move(ticket), group, deadline,
               [call = std::move(call), respond = std::move(respond), proceed = std::move(proceed)](
                   const std::expected<Done, Refusal>& recorded) mutable {
                 if (!recorded) return respond(failure(recorded.error()));
                 proceed(std::move(call), std::move(respond));
               });
}

void AuditLog::commit_event(std::shared_ptr<AuditTicket> ticket, std::optional<GroupId> group,
                            MonotonicTime deadline, Reply<Done> reply) {
  const bool active = is_active();
  // A node that has just started may not know the first user yet. The leader decides then.
  if (!active && (router_.metadata().knows_users() || router_.metadata().is_forming())) {
    ticket->state = TicketState::kHandedOver;
    return reply(Done{});
  }
  // Kafka's changes of consumer groups do not pass through dispatch(), which checks all others.
  if (quota_delay(*ticket) > Duration::zero()) {
    return reply(refuse(Errc::kOverloaded, fmt::format("{}; retry", kQuotaExceeded)));
  }
  if (group) {
    // Otherwise a client that is looking for the leader would leave an event on each node.
    return router_.on_group(
        *group, std::move(reply),
        [this, ticket = std::move(ticket), deadline](DataGroup& data, Reply<Done> back) {
          if (!data.replica().admitting())
            return back(std::unexpected(not_admitting(data.replica())));
          commit_event(ticket, std::nullopt, deadline, std::move(back));
        });
  }
  ticket->state = TicketState::kStarted;
  schema::AuditEvent event = ticket->event;
  event.set_outcome("started");
  if (!active) event.set_never_refused(true);
  // Half of the time is left for the change itself.
  const Duration limit = std::clamp((deadline - router_.now().monotonic) / 2, Duration(1),
                                    event.never_refused() ? kAuditRepairWait : kAuditCommitWait);
  commit(std::move(event), limit, std::move(reply));
}

void AuditLog::commit(schema::AuditEvent event, Duration limit, Reply<Done> reply) {
  charge(RateLimits::Flow::kAuditedChanges, event.user(), event);
  schema::AuditEvents batch;
  *batch.add_events() = std::move(event);
  {
    const MutexLock lock(mutex_);
    batch.set_id(ids_.next());
  }
  net::Call call = audit_call(batch);
  // There is one request for each change, so a user could otherwise use up the node's own share of
  // the connection to the leader.
  if (const std::string& user = batch.events(0).user();
      router_.metadata().users()->contains(user)) {
    call.request.set_account(user);
  }
  call.done = [this, batch = std::move(batch),
               back =
                   std::make_shared<Reply<Done>>(std::move(reply))](const net::CallResult& result) {
    if (!result.error) return (*back)(Done{});
    if (!batch.events(0).never_refused()) {
      return (*back)(refuse(Errc::kUnavailable,
                            "the change was not made, because its audit event cannot be stored: " +
                                result.error->message()));
    }
    {
      const MutexLock lock(mutex_);
      // With the same id, because this attempt may still commit.
      if (unsent_.size() < kQueuedMax) {
        unsent_.push_back(batch);
      } else {
        ++skipped_;
        ++dropped_total_;
      }
    }
    (*back)(Done{});
  };
  router_.send_request(std::move(call), limit);
}

// ---------------------------------------------------------------- best effort

Respond AuditLog::track_search(const Call& call, Respond respond) {
  // The front end has recorded the searches of an internal client.
  if (!is_active() || is_internal_client(*router_.metadata().users(), call.caller)) return respond;
  const auto& scanned = call.request.bulk().scan().streams();
  std::set<std::uint64_t> ids(scanned.begin(), scanned.end());
  for (const wire::BulkShard& shard : call.request.bulk().shards()) ids.insert(shard.stream());
  const StreamId first(ids.empty() ? call.request.read().stream() : *ids.begin());
  return [this, caller = call.caller, first, streams = ids.size(),
          respond = std::move(respond)](ServiceReply reply) mutable {
    const auto table = router_.table();
    const net::StreamRoute* const stream = table->find(first);
    if (stream != nullptr && !reply.response.has_failure())
      note_query(caller, stream->name, streams);
    respond(std::move(reply));
  };
}

void AuditLog::note_query(const Caller& caller, std::string_view stream, std::size_t streams) {
  const std::string detail = streams > 1 ? fmt::format("{} streams", streams) : "";
  note("query", caller, {.action = "query", .name = stream, .detail = detail});
}

void AuditLog::note_deletion(const AutomaticDeletion& deletion) {
  note("change", Caller::node(),
       {.action = deletion.action, .name = deletion.name, .detail = deletion.detail});
}

void AuditLog::note(std::string_view kind, const Caller& caller, const AuditedChange& what) {
  if (!is_active()) return;
  schema::AuditEvent event = event_of(caller, {}, what);
  event.set_kind(std::string(kind));
  admit(event, sender_of(caller));
}

void AuditLog::note_refusal(const Caller& caller, const AuditedChange& what) {
  // An internal client without credentials is refused for a moment when the first user is added.
  const bool outdated = !caller.has_token && !caller.login && caller.acts_for == Caller::kNode &&
                        is_internal_client({}, caller);
  if (!is_active() || outdated) return;
  schema::AuditEvent event = event_of(caller, {}, {.action = what.action, .name = what.name});
  event.set_kind("refusal");
  event.set_outcome("refused");
  event.set_detail(clean(what.detail, kAuditReasonBytesMax));
  admit(event, sender_of(caller));
}

void AuditLog::note_failure(const AuditTicket& ticket, std::string_view reason) {
  if (!is_active()) return;
  schema::AuditEvent event = ticket.event;
  event.set_time_us(to_micros(router_.now().wall));
  event.set_outcome("failed");
  event.set_detail(clean(reason, kAuditReasonBytesMax));
  const Sender sender =
      event.user() == Caller::kAnonymous ? Sender::kUnauthenticated : Sender::kAuthenticated;
  admit(event, sender);
}

void AuditLog::set_detail(AuditTicket& ticket, std::string_view detail) const {
  ticket.event.set_detail(clean(detail, kAuditDetailBytesMax));
}

AuditLog::Sender AuditLog::sender_of(const Caller& caller) const {
  const bool known = (caller.has_token && caller.acts_for != Caller::kAnonymous) ||
                     acting_user(*router_.metadata().users(), caller) != nullptr;
  return known ? Sender::kAuthenticated : Sender::kUnauthenticated;
}

void AuditLog::admit(const schema::AuditEvent& event, Sender sender) {
  Repeated repeated{.event = event};
  schema::AuditEvent& same = repeated.event;
  same.clear_time_us();
  same.clear_via();
  same.set_from(event.from().substr(0, event.from().rfind(':')));
  std::string key = same.SerializeAsString();
  // Anyone with an account at a provider can cause failed logins in the name of the node.
  const bool identified =
      sender == Sender::kAuthenticated && event.action() != net::kCreateSessionAction;
  std::string_view budget = event.kind() == "query" ? "queries" : "users";
  // A user must not be able to displace the report of a deletion.
  if (event.user() == Caller::kNode) budget = "node";
  if (!identified) budget = "anonymous";
  const MonotonicTime now = router_.now().monotonic;
  // A client without a valid key can claim any name, and must not use up that user's quota.
  constexpr auto kFlow = RateLimits::Flow::kBestEffortEvents;
  const bool above_quota =
      identified &&
      quotas_.admit(event.user(), kFlow, quota_rate(event.user()), 0, now) > Duration::zero();
  {
    const MutexLock lock(mutex_);
    end_minute(now);
    if (const auto found = seen_.find(key); found != seen_.end()) {
      found->second.event.set_time_us(event.time_us());
      ++found->second.count;
      return;
    }
    Used& used = used_[budget];
    // As in a pool, a user may hold no more than remains free. One user could otherwise keep the
    // logins, queries and refusals of all others out of the log.
    const bool has_share = identified && event.user() != Caller::kNode;
    const std::size_t held = has_share ? used.by_user[event.user()] : 0;
    if (above_quota || used.total + held >= (identified ? kUserEventsMax : kAnonymousEventsMax)) {
      ++dropped_;
      ++dropped_total_;
      return;
    }
    ++used.total;
    if (has_share) ++used.by_user[event.user()];
    seen_.emplace(std::move(key), std::move(repeated));
    enqueue(event);
  }
  if (identified) charge(kFlow, event.user(), event);
}

void AuditLog::enqueue(schema::AuditEvent event) {
  if (queued_.size() < kQueuedMax) return queued_.push_back(std::move(event));
  const std::uint64_t count = std::max<std::uint64_t>(1, event.count());
  dropped_ += count;
  dropped_total_ += count;
}

void AuditLog::end_minute(MonotonicTime now) {
  const std::int64_t minute = now.time_since_epoch() / kMinute;
  if (minute <= minute_) return;
  minute_ = minute;
  used_.clear();
  for (auto& [key, repeated] : std::exchange(seen_, {})) {
    // One query takes any number of requests.
    if (repeated.count == 0 || repeated.event.kind() == "query") continue;
    repeated.event.set_count(repeated.count);
    enqueue(std::move(repeated.event));
  }
}

void AuditLog::on_tick() {
  const MonotonicTime now = router_.now().monotonic;
  {
    const MutexLock lock(mutex_);
    end_minute(now);
    if (unsent_.empty() && (!queued_.empty() || dropped_ > 0 || skipped_ > 0)) {
      schema::AuditEvents& batch = unsent_.emplace_back();
      batch.set_id(ids_.next());
      batch.set_best_effort(true);
      batch.set_dropped(std::exchange(dropped_, 0));
      batch.set_skipped(std::exchange(skipped_, 0));
      for (std::size_t bytes = 0; !queued_.empty() && bytes < kAuditBatchBytesMax;
           queued_.pop_front()) {
        bytes += queued_.front().ByteSizeLong();
        *batch.add_events() = std::move(queued_.front());
      }
    }
  }
  send_next_batch();
  copier_.wake();
}

void AuditLog::send_next_batch() {
  net::Call call;
  {
    const MutexLock lock(mutex_);
    if (unsent_.empty() || std::exchange(sending_, true)) return;
    call = audit_call(unsent_.front());
  }
  call.done = [this](const net::CallResult& result) {
    {
      const MutexLock lock(mutex_);
      sending_ = false;
      if (result.error) {
        // A full disk refuses best-effort events, which must not hold up those of changes.
        if (unsent_.front().best_effort()) std::ranges::rotate(unsent_, unsent_.begin() + 1);
        return;
      }
      unsent_.pop_front();
    }
    send_next_batch();
  };
  router_.send_request(std::move(call), kAuditCommitWait);
}

// ---------------------------------------------------------------- the leader

void AuditLog::serve(const Call& call, Respond respond) {
  std::optional<schema::AuditEvents> batch;
  if (call.request.audit().has_events() &&
      !batch.emplace().ParseFromString(call.request.audit().events())) {
    return respond(failure(Errc::kInvalidArgument, "the audit events cannot be decoded"));
  }
  router_.on_meta([this, batch = std::move(batch), deadline = call.deadline,
                   respond = std::move(respond)](MetaGroup& meta) mutable {
    if (!meta.replica().admitting()) return respond(failure(meta.not_admitting()));
    if (batch) return add_events(meta, *batch, deadline, std::move(respond));
    copier_.wake();
    meta.when_current(
        deadline, [this, &meta, respond = std::move(respond)](const Result<void>& current) mutable {
          respond(current ? audit_status(meta.audit(), is_active()) : failure(current.error()));
        });
  });
}

void AuditLog::add_events(MetaGroup& meta, const schema::AuditEvents& batch, MonotonicTime deadline,
                          Respond respond) {
  auto reply = [this,
                respond = std::move(respond)](const std::expected<Done, Refusal>& added) mutable {
    if (!added) return respond(failure(added.error()));
    copier_.wake();
    ServiceReply result;
    result.response.mutable_audit();
    respond(std::move(result));
  };
  if (!is_active()) return reply(Done{});
  if (!batch.best_effort() && batch.events_size() == 1) {
    const auto room = meta.audit().check_room(batch.events(0));
    if (!room) return reply(refuse(room.error()));
  }
  // The event of a trim uses the disk's reserve, as the trim does.
  meta.execute(encode_add_audit_events(batch), deadline, std::move(reply),
               batch.best_effort() ? EntryUse::kTakesSpace : EntryUse::kFreesSpace);
}

}  // namespace lignum::server
