#include "server/consumers/coordinator.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/routing/hash_ring.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/resource_budget.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/stream_validation.h"
#include "server/base/waiters.h"
#include "server/consumers/assignors.h"
#include "server/consumers/consumer_membership.h"
#include "server/consumers/incremental_membership.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/shard/consumer_table.h"
#include "server/state/shard/shard_state.h"
#include "storage/text/units.h"

namespace lignum::server {

namespace {

// Minimum interval between sweeps over all consumer groups.
constexpr Duration kSweepEvery = 50 * kMillisecond;
// Maximum number of commands that one cleanup round proposes.
constexpr std::size_t kCleanupCommandsMax = 256;
// Maximum length of the client name within a member id.
constexpr std::size_t kClientInIdBytesMax = 128;

}  // namespace

std::optional<ConsumerGroupLocation> find_home(const net::RoutingTable& table,
                                               const std::string& name) {
  const net::StreamRoute* const stream = table.find(kConsumersStream);
  if (stream == nullptr) return std::nullopt;
  const ShardNumber shard = net::shard_of_key(std::as_bytes(std::span(name)),
                                              static_cast<std::uint32_t>(stream->shards.size()));
  return ConsumerGroupLocation{
      .key = {.home = {.stream = stream->id, .shard = shard}, .name = name},
      .group = stream->shards[shard.value()]};
}

Coordinator::Coordinator(Replica& replica, Env& env, const ShardState& state, Hooks hooks,
                         ConsumerLimits limits)
    : replica_(replica),
      env_(env),
      state_(state),
      hooks_(std::move(hooks)),
      limits_(std::move(limits)) {
  if (!limits_.memory) return;
  // No user has such a name.
  memory_ = *limits_.memory->try_acquire(
      {.name = "(consumer groups)", .direction = net::Account::Direction::kWrite}, 0);
}

void Coordinator::charge_memory() {
  const std::size_t bytes = state_.consumers().bytes() + member_bytes_;
  // A replica cannot refuse replicated state, so overdraw. ConsumerLimits bounds the amount.
  if (bytes > memory_.units()) memory_.overdraw(bytes - memory_.units());
  if (bytes < memory_.units()) memory_.shrink(memory_.units() - bytes);
}

void Coordinator::begin() {
  end();
  cleanup_at_ = monotonic_now() + kCleanupInterval;
  for (const auto& [key, stored] : state_.consumers().groups()) {
    schema::ConsumerMembers members;
    if (stored.members.empty() || !members.ParseFromString(stored.members)) continue;
    const auto live = active_groups_.try_emplace(key).first;
    live->second.creator = stored.creator;
    if (members.incremental()) {
      live->second.members =
          IncrementalMembership(members, limits_.session_timeout, monotonic_now());
    } else {
      live->second.members = ConsumerMembership(members, monotonic_now());
    }
    settle(live);
  }
}

void Coordinator::end() {
  ++leadership_epoch_;
  for (auto& [key, live] : active_groups_) {
    std::visit([](auto& members) { members.resign(); }, live.members);
  }
  active_groups_.clear();
  member_bytes_ = 0;
  creator_bytes_.clear();
  due_at_.reset();
}

CoordinatorResult<void> Coordinator::check_serving(ShardKey home) const {
  if (!replica_.admitting()) return std::unexpected(CoordinatorError::kNotCoordinator);
  if (state_.find(home) == nullptr) return std::unexpected(CoordinatorError::kUnavailable);
  return {};
}

template <class Membership>
Membership* Coordinator::members_of(const ConsumerKey& key) {
  const auto live = active_groups_.find(key);
  return live == active_groups_.end() ? nullptr : std::get_if<Membership>(&live->second.members);
}

void Coordinator::settle(ActiveGroups::iterator live) {
  auto& members = live->second.members;
  const MonotonicTime now = monotonic_now();
  const std::string& creator = live->second.creator;
  const std::size_t bytes = std::visit([](const auto& each) { return each.bytes(); }, members);
  // Unsigned arithmetic wraps around, so this also subtracts.
  const std::size_t added = bytes - std::exchange(live->second.counted, bytes);
  member_bytes_ += added;
  creator_bytes_[creator] += added;
  if (creator_bytes_.at(creator) == 0) creator_bytes_.erase(creator);
  charge_memory();
  if (auto unsaved = std::visit([now](auto& each) { return each.take_unsaved(now); }, members)) {
    const bool empty = unsaved->empty();
    if (empty) unsaved = encode_empty(live->first, live->second);
    // The callback may run immediately, and calls settle() again.
    return propose(
        live->first.home, encode_set_members(live->first, *unsaved, creator, limits_.shard_bytes),
        EntryUse::kTakesSpace,
        [this, live, empty, leadership_epoch = leadership_epoch_](CoordinatorResult<void> outcome) {
          if (leadership_epoch != leadership_epoch_) return;
          // The empty record is smaller than any member list, so kFull means that none is stored.
          if (empty && !outcome && outcome.error() == CoordinatorError::kFull) outcome = {};
          std::visit([&](auto& each) { each.saved(outcome, monotonic_now()); },
                     live->second.members);
          settle(live);
        });
  }
  if (std::visit([](const auto& each) { return each.is_over(); }, members)) {
    active_groups_.erase(live);
  } else if (const auto deadline =
                 std::visit([](const auto& each) { return each.deadline(); }, members)) {
    due_at_ = std::min(due_at_.value_or(*deadline), *deadline);
    replica_.wake_by(*due_at_);
  }
}

schema::ConsumerMembers Coordinator::stored_members(const ConsumerKey& key) const {
  schema::ConsumerMembers members;
  const StoredConsumers* const stored = state_.consumers().find(key);
  if (stored == nullptr || !members.ParseFromString(stored->members)) return {};
  return members;
}

std::string Coordinator::encode_empty(const ConsumerKey& key, const ActiveGroup& live) const {
  const schema::ConsumerMembers last = stored_members(key);
  std::set<std::uint64_t> unread(last.unread_streams().begin(), last.unread_streams().end());
  for (const schema::ConsumerMember& member : last.members()) {
    for (const schema::ShardName& shard : member.shards()) unread.insert(shard.stream());
  }
  if (const StoredConsumers* const stored = state_.consumers().find(key)) {
    for (const auto& [shard, committed] : stored->offsets) unread.erase(shard.stream.value());
  }
  schema::ConsumerMembers empty;
  if (const auto* const incremental = std::get_if<IncrementalMembership>(&live.members)) {
    // It keeps the epoch, because a member may return with the same id.
    empty = incremental->record();
  } else {
    empty.set_protocol_type(std::get<ConsumerMembership>(live.members).protocol_type());
  }
  empty.mutable_unread_streams()->Add(unread.begin(), unread.end());
  return empty.SerializeAsString();
}

void Coordinator::propose(ShardKey home, Payload command, EntryUse use,
                          CoordinatorCallback<void> callback) {
  if (command.size() > ConsumerTable::kPartBytesMax)
    return callback(std::unexpected(CoordinatorError::kFull));
  const Result<LogId> id = hooks_.propose(std::move(command), use);
  if (!id) {
    const bool leads = replica_.admitting() && id.error().code() != Errc::kNotLeader;
    return callback(std::unexpected(leads ? CoordinatorError::kUnavailable
                                          : CoordinatorError::kNotCoordinator));
  }
  const auto waits =
      replica_.wait_for(*id, monotonic_now() + kDeadline,
                        [this, home, callback = std::move(callback)](ProposalOutcome fate) mutable {
                          if (fate != ProposalOutcome::kApplied)
                            return callback(std::unexpected(CoordinatorError::kNotCoordinator));
                          if (state_.find(home) == nullptr)
                            return callback(std::unexpected(CoordinatorError::kNotCoordinator));
                          if (!state_.consumers().last_fitted())
                            return callback(std::unexpected(CoordinatorError::kFull));
                          callback({});
                        });
  CHECK(waits.has_value());
}

std::string Coordinator::creator_of(const ConsumerKey& key, const std::string& user) const {
  const StoredConsumers* const stored = state_.consumers().find(key);
  return stored == nullptr || stored->creator.empty() ? user : stored->creator;
}

std::string Coordinator::creator(const ConsumerKey& key) const {
  const auto live = active_groups_.find(key);
  return creator_of(key, live == active_groups_.end() ? std::string() : live->second.creator);
}

bool Coordinator::has_capacity(const std::string& creator, const ConsumerMembership& members,
                               const schema::ConsumerMember& member) const {
  const std::size_t bytes = ConsumerMembership::bytes_of(member);
  // Members that join again have a higher limit, so that new ones cannot block a rebalance.
  const std::size_t factor = member.id().empty() ? 1 : 2;
  const std::size_t replaced = creator.empty() ? 0 : members.bytes_replaced_by(member);
  return may_grow(creator, bytes - std::min(bytes, replaced), factor);
}

bool Coordinator::may_grow(const std::string& creator, std::size_t added,
                           std::size_t factor) const {
  if (creator.empty()) return member_bytes_ + added <= factor * limits_.member_bytes;
  if (added == 0) return true;
  // As in net/wire/resource_budget.h: afterwards the creator must hold no more than remains free.
  const auto held = creator_bytes_.find(creator);
  const std::size_t free =
      limits_.member_bytes - std::min(limits_.member_bytes, member_bytes_ + added);
  return added + (held == creator_bytes_.end() ? 0 : held->second) <= factor * free;
}

void Coordinator::join(const ConsumerKey& key, JoinParams params,
                       CoordinatorCallback<Generation> callback) {
  if (const auto serving = check_serving(key.home); !serving) {
    return callback(std::unexpected(serving.error()));
  }
  const auto [live, fresh] = active_groups_.try_emplace(key);
  if (fresh) live->second.creator = creator_of(key, params.user);
  auto* const members = std::get_if<ConsumerMembership>(&live->second.members);
  if (members == nullptr) return callback(std::unexpected(CoordinatorError::kOtherProtocol));
  if (!has_capacity(live->second.creator, *members, params.member)) {
    if (fresh) active_groups_.erase(live);
    return callback(std::unexpected(CoordinatorError::kFull));
  }
  // The time distinguishes it from the ids of other leaders, and of the cluster before a restore.
  std::string id =
      fmt::format("{}-{:x}-{:x}", params.member.client().substr(0, kClientInIdBytesMax),
                  to_micros(env_.now().wall), ++members_created_);
  members->join(std::move(params), std::move(id), monotonic_now(), std::move(callback));
  settle(live);
}

void Coordinator::sync(const ConsumerKey& key, const MemberIdentity& claim,
                       std::vector<Assignment> assignments,
                       CoordinatorCallback<std::string> callback) {
  if (const auto serving = check_serving(key.home); !serving) {
    return callback(std::unexpected(serving.error()));
  }
  auto* const members = members_of<ConsumerMembership>(key);
  if (members == nullptr) return callback(std::unexpected(CoordinatorError::kUnknownMember));
  members->sync(claim, std::move(assignments), monotonic_now(), std::move(callback));
  settle(active_groups_.find(key));
}

CoordinatorResult<void> Coordinator::heartbeat(const ConsumerKey& key,
                                               const MemberIdentity& claim) {
  TRY(check_serving(key.home));
  auto* const members = members_of<ConsumerMembership>(key);
  if (members == nullptr) return std::unexpected(CoordinatorError::kUnknownMember);
  // A heartbeat only extends a deadline, so settle() is not needed.
  return members->heartbeat(claim, monotonic_now());
}

void Coordinator::heartbeat(const ConsumerKey& key, const HeartbeatParams& params,
                            CoordinatorCallback<HeartbeatReply> callback) {
  if (const auto serving = check_serving(key.home); !serving) {
    return callback(std::unexpected(serving.error()));
  }
  const bool joins = params.epoch == HeartbeatParams::kJoin;
  if (joins && !active_groups_.contains(key)) {
    schema::ConsumerMembers last;
    last.set_generation(stored_members(key).generation());
    active_groups_.emplace(key, ActiveGroup{.members = IncrementalMembership(
                                                last, limits_.session_timeout, monotonic_now()),
                                            .creator = creator_of(key, params.user)});
  }
  auto* const members = members_of<IncrementalMembership>(key);
  if (members == nullptr) {
    return callback(std::unexpected(joins ? CoordinatorError::kOtherProtocol
                                          : CoordinatorError::kUnknownMember));
  }
  const auto live = active_groups_.find(key);
  // Members have a higher limit, so that new ones cannot keep them from getting new shards.
  const auto fits = [&](std::size_t added) {
    return may_grow(live->second.creator, added, joins ? 1 : 2);
  };
  members->heartbeat(params, fits, monotonic_now(), std::move(callback));
  settle(live);
}

CoordinatorResult<void> Coordinator::leave(const ConsumerKey& key, const MemberIdentity& claim) {
  TRY(check_serving(key.home));
  const auto live = active_groups_.find(key);
  if (live == active_groups_.end()) return std::unexpected(CoordinatorError::kUnknownMember);
  const CoordinatorResult<void> left = std::visit(
      [&](auto& members) { return members.leave(claim, monotonic_now()); }, live->second.members);
  settle(live);
  return left;
}

void Coordinator::commit(const ConsumerKey& key, const MemberIdentity& claim,
                         const CommittedOffsets& offsets, CoordinatorCallback<void> callback) {
  CoordinatorResult<void> allowed = check_serving(key.home);
  if (!allowed) return callback(allowed);
  if (const auto* const incremental = members_of<IncrementalMembership>(key)) {
    SortedShards shards;
    for (const auto& [shard, committed] : offsets) shards.push_back(shard);
    allowed = incremental->check_commit(claim, shards);
  } else if (auto* const classic = members_of<ConsumerMembership>(key)) {
    allowed = classic->check_commit(claim, monotonic_now());
  } else {
    allowed = ConsumerMembership().check_commit(claim, monotonic_now());
  }
  if (!allowed || offsets.empty()) return callback(allowed);
  propose(key.home, encode_commit_offsets(key, offsets, claim.user, limits_.shard_bytes),
          EntryUse::kTakesSpace, std::move(callback));
}

void Coordinator::forget(const ConsumerKey& key, CoordinatorCallback<void> callback) {
  when_current([this, key,
                callback = std::move(callback)](CoordinatorResult<void> current) mutable {
    if (!current) return callback(current);
    // A session that has just ended must not wait for the next sweep.
    if (const auto due = active_groups_.find(key); due != active_groups_.end()) {
      std::visit([&](auto& members) { members.on_timer(monotonic_now()); }, due->second.members);
      settle(due);
    }
    if (phase(key) != ConsumerMembership::Phase::kEmpty) {
      return callback(std::unexpected(CoordinatorError::kHasMembers));
    }
    // The departure of the last member may not be applied yet.
    if (!active_groups_.contains(key) && state_.consumers().find(key) == nullptr) {
      return callback(std::unexpected(CoordinatorError::kNotFound));
    }
    propose(key.home, encode_forget_consumers(key, std::nullopt), EntryUse::kFreesSpace,
            std::move(callback));
  });
}

void Coordinator::forget_offsets(const ConsumerKey& key, const std::set<ShardKey>& shards,
                                 CoordinatorCallback<void> callback) {
  const CoordinatorResult<void> serving = check_serving(key.home);
  if (!serving || shards.empty()) return callback(serving);
  propose(key.home, encode_forget_shards(key, shards), EntryUse::kFreesSpace, std::move(callback));
}

void Coordinator::when_current(CoordinatorCallback<void> callback) {
  if (!replica_.admitting()) return callback(std::unexpected(CoordinatorError::kNotCoordinator));
  if (replica_.leads_alone()) return callback({});
  replica_.confirm_read(monotonic_now() + kDeadline, [this, callback = std::move(callback)](
                                                         const Result<void>& confirmed) mutable {
    if (confirmed && replica_.admitting()) return callback({});
    callback(std::unexpected(CoordinatorError::kNotCoordinator));
  });
}

std::optional<ConsumerGroupView> Coordinator::view(const ConsumerKey& key) const {
  const auto live = active_groups_.find(key);
  const StoredConsumers* const stored = state_.consumers().find(key);
  if (live == active_groups_.end() && stored == nullptr) return std::nullopt;
  ConsumerGroupView view;
  view.phase = phase(key);
  view.members =
      live == active_groups_.end()
          ? stored_members(key)
          : std::visit([](const auto& members) { return members.record(); }, live->second.members);
  if (stored != nullptr) {
    view.offsets = stored->offsets;
    view.active = stored->active;
  }
  return view;
}

ConsumerMembership::Phase Coordinator::phase(const ConsumerKey& key) const {
  const auto live = active_groups_.find(key);
  if (live == active_groups_.end()) return ConsumerMembership::Phase::kEmpty;
  return std::visit([](const auto& members) { return members.phase(); }, live->second.members);
}

std::string Coordinator::protocol_type(const ConsumerKey& key) const {
  const auto live = active_groups_.find(key);
  if (live == active_groups_.end()) return stored_members(key).protocol_type();
  return std::visit([](const auto& members) { return members.protocol_type(); },
                    live->second.members);
}

bool Coordinator::is_incremental(const ConsumerKey& key) const {
  const auto live = active_groups_.find(key);
  return live == active_groups_.end()
             ? stored_members(key).incremental()
             : std::holds_alternative<IncrementalMembership>(live->second.members);
}

std::vector<std::string> Coordinator::names(ShardKey home) const {
  std::set<std::string> names;
  const auto collect = [&](const auto& groups) {
    for (auto each = groups.lower_bound({.home = home, .name = {}});
         each != groups.end() && each->first.home == home; ++each) {
      names.insert(each->first.name);
    }
  };
  collect(active_groups_);
  collect(state_.consumers().groups());
  return {names.begin(), names.end()};
}

std::optional<MonotonicTime> Coordinator::on_timer(const Now& now) {
  // This covers startup, snapshot installation and loss of leadership.
  charge_memory();
  if (!replica_.admitting()) {
    // A replica that halts does not report that it has lost the leadership.
    if (!active_groups_.empty()) end();
    return std::nullopt;
  }
  if (now.monotonic >= cleanup_at_) {
    cleanup_at_ = now.monotonic + (cleanup() ? kCleanupInterval : ConsumerMembership::kSaveRetry);
  }
  if (!due_at_ || now.monotonic < *due_at_) return due_at_;
  due_at_.reset();
  for (auto each = active_groups_.begin(); each != active_groups_.end();) {
    const auto live = each++;
    std::visit([&now](auto& members) { members.on_timer(now.monotonic); }, live->second.members);
    settle(live);
  }
  if (due_at_) due_at_ = std::max(*due_at_, now.monotonic + kSweepEvery);
  return due_at_;
}

namespace {

std::set<StreamId> streams_to_forget(const StoredConsumers& stored,
                                     const CopyableFunction<bool(StreamId)>& is_purged) {
  std::set<StreamId> deleted;
  std::optional<StreamId> last;
  std::size_t streams = 0;
  for (const auto& [shard, committed] : stored.offsets) {
    if (std::exchange(last, shard.stream) == shard.stream) continue;
    ++streams;
    if (is_purged(shard.stream)) deleted.insert(shard.stream);
  }
  // Without offsets, the consumer group would vanish, and `logctl tail --group` would take its next
  // run for its first and skip records of a recreated stream. No listing shows the kept offsets.
  if (last && deleted.size() == streams && stored.members.empty()) deleted.erase(*last);
  return deleted;
}

}  // namespace

bool Coordinator::cleanup() {
  if (state_.consumers().groups().empty()) return true;
  const std::optional<WallTime> with_offsets = hooks_.appended_before(kOffsetRetentionMs);
  const std::optional<WallTime> without_offsets = hooks_.appended_before(kEmptyRetentionMs);
  std::vector<std::pair<ShardKey, Payload>> commands;
  std::vector<std::pair<ConsumerKey, WallTime>> idle;
  for (const auto& [key, stored] : state_.consumers().groups()) {
    if (commands.size() + idle.size() == kCleanupCommandsMax) break;
    const std::optional<WallTime> idle_since =
        stored.offsets.empty() ? without_offsets : with_offsets;
    if (idle_since && stored.active <= *idle_since && !active_groups_.contains(key)) {
      idle.emplace_back(key, *idle_since);
      continue;
    }
    const std::set<StreamId> deleted = streams_to_forget(stored, hooks_.is_purged);
    if (!deleted.empty()) commands.emplace_back(key.home, encode_forget_streams(key, deleted));
  }
  for (const auto& [key, idle_since] : idle) expire(key, idle_since);
  for (auto& [home, command] : commands) {
    // The next round retries failures.
    propose(home, std::move(command), EntryUse::kFreesSpace,
            [](CoordinatorResult<void> /*outcome*/) {});
  }
  return commands.size() + idle.size() < kCleanupCommandsMax;
}

void Coordinator::expire(const ConsumerKey& key, WallTime idle_since) {
  const std::size_t offsets = state_.consumers().find(key)->offsets.size();
  propose(key.home, encode_forget_consumers(key, idle_since), EntryUse::kFreesSpace,
          [this, key, offsets](CoordinatorResult<void> /*outcome*/) {
            // The command has no effect if a commit was applied before it, so the state decides.
            if (offsets == 0 || state_.consumers().find(key) != nullptr) return;
            const std::string detail =
                fmt::format("no member and no commit for {}; committed offsets deleted: {}",
                            human_duration(std::chrono::milliseconds(kOffsetRetentionMs)), offsets);
            env_.report(Severity::kInfo,
                        fmt::format("consumer group '{}' expired: {}", key.name, detail));
            hooks_.audit_expiry(key.name, detail);
          });
}

}  // namespace lignum::server
