#include "server/consumers/incremental_membership.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <limits>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/consumers/assignors.h"
#include "server/consumers/consumer_membership.h"

namespace lignum::server {

namespace {

// What each subscribed stream adds to bytes(), in addition to its shards.
constexpr std::size_t kSubscribedStreamBytes = 48;

void name_shard(ShardKey shard, schema::ShardName& name) {
  name.set_stream(shard.stream.value());
  name.set_shard(shard.shard.value());
}

const schema::StreamSubscription& subscription_in(const schema::ConsumerMember& profile) {
  return profile.incremental().subscription();
}

bool is_same_subscription(const schema::StreamSubscription& left,
                          const schema::StreamSubscription& right) {
  return left.user() == right.user() && left.pattern() == right.pattern() &&
         std::ranges::equal(left.names(), right.names());
}

std::size_t profile_bytes(const schema::ConsumerMember& profile) {
  constexpr std::size_t kProfileBytes = 768;
  const auto names = static_cast<std::size_t>(subscription_in(profile).names_size());
  return kProfileBytes + profile.ByteSizeLong() + names * sizeof(std::string);
}

// Returns `profile` with the fields that a heartbeat sets.
schema::ConsumerMember profile_after(schema::ConsumerMember profile,
                                     const HeartbeatParams& params) {
  // A member that joins sends all that it has.
  if (params.epoch == HeartbeatParams::kJoin) {
    profile.Clear();
    if (params.instance) profile.set_instance(*params.instance);
  }
  profile.set_id(params.member);
  profile.set_client(params.client);
  profile.set_host(params.host);
  if (params.rebalance_ms) profile.set_rebalance_ms(*params.rebalance_ms);
  schema::IncrementalMember& incremental = *profile.mutable_incremental();
  if (params.rack) incremental.set_rack(*params.rack);
  if (params.assignor) incremental.set_assignor(*params.assignor);
  schema::StreamSubscription& subscription = *incremental.mutable_subscription();
  subscription.set_user(params.user);
  if (params.names)
    subscription.mutable_names()->Assign(params.names->begin(), params.names->end());
  if (params.pattern) subscription.set_pattern(*params.pattern);
  return profile;
}

SortedShards shards_except(const SortedShards& shards, const SortedShards& excluded) {
  SortedShards rest;
  std::ranges::set_difference(shards, excluded, std::back_inserter(rest));
  return rest;
}

}  // namespace

IncrementalMembership::IncrementalMembership(const schema::ConsumerMembers& stored,
                                             Duration session_timeout, MonotonicTime now)
    : session_timeout_(session_timeout), epoch_(stored.generation()) {
  for (const schema::ShardCount& each : stored.shard_counts()) {
    counts_[StreamId(each.stream())] = each.shards();
  }
  for (const schema::ConsumerMember& each : stored.members()) restore(each, now);
  count_bytes();
}

void IncrementalMembership::restore(const schema::ConsumerMember& stored, MonotonicTime now) {
  const schema::MemberProgress& progress = stored.progress();
  Member& member = members_[stored.id()];
  member.profile = stored;
  member.profile.clear_shards();
  member.profile.clear_progress();
  // Clearing keeps the memory, but a copy does not have it.
  member.profile = schema::ConsumerMember(member.profile);
  member.epoch = progress.epoch();
  member.previous_epoch = progress.previous_epoch();
  member.last_seen_at = now;
  for (const std::uint64_t id : progress.streams()) member.streams.emplace_back(id);
  for (const schema::ShardName& name : progress.target()) {
    member.target.push_back(shard_key_of(name));
  }
  const int count = std::min(stored.shards_size(), progress.owned_since_size());
  for (int i = 0; i < count; ++i) {
    const ShardKey shard = shard_key_of(stored.shards(i));
    (i < count - progress.revoking() ? member.assigned : member.revoking).push_back(shard);
    owned_since_[shard] = progress.owned_since(i);
  }
}

schema::ConsumerMembers IncrementalMembership::record() const {
  schema::ConsumerMembers record;
  record.set_incremental(true);
  record.set_generation(epoch_);
  record.set_protocol_type(protocol_type());
  record.set_protocol(std::string(choose_assignor()));
  for (const auto& [stream, count] : counts_) {
    schema::ShardCount& out = *record.add_shard_counts();
    out.set_stream(stream.value());
    out.set_shards(count);
  }
  for (const auto& [id, member] : members_) {
    schema::ConsumerMember& out = *record.add_members();
    out = member.profile;
    schema::MemberProgress& progress = *out.mutable_progress();
    progress.set_epoch(member.epoch);
    progress.set_previous_epoch(member.previous_epoch);
    progress.set_revoking(static_cast<std::int32_t>(member.revoking.size()));
    for (const StreamId stream : member.streams) progress.add_streams(stream.value());
    for (const ShardKey shard : member.target) name_shard(shard, *progress.add_target());
    for (const SortedShards* const owned : {&member.assigned, &member.revoking}) {
      for (const ShardKey shard : *owned) {
        name_shard(shard, *out.add_shards());
        progress.add_owned_since(owned_since_.at(shard));
      }
    }
  }
  return record;
}

IncrementalMembership::Members::iterator IncrementalMembership::find_instance(
    std::string_view instance) {
  return std::ranges::find_if(members_, [instance](const auto& each) {
    return each.second.profile.has_instance() && each.second.profile.instance() == instance;
  });
}

CoordinatorResult<IncrementalMembership::Members::iterator> IncrementalMembership::identify(
    const HeartbeatParams& params) {
  const bool joins = params.epoch == HeartbeatParams::kJoin;
  const auto found = members_.find(params.member);
  const auto holder = params.instance ? find_instance(*params.instance) : members_.end();
  if (holder != members_.end() && holder != found) {
    if (!joins) return std::unexpected(CoordinatorError::kFenced);
    if (!holder->second.is_away() || found != members_.end()) {
      return std::unexpected(CoordinatorError::kUnreleasedInstance);
    }
    return holder;
  }
  if (joins) return found;
  if (found == members_.end()) return std::unexpected(CoordinatorError::kUnknownMember);
  const Member& member = found->second;
  if (params.epoch > 0 && params.epoch != member.epoch && params.epoch != member.previous_epoch) {
    return std::unexpected(CoordinatorError::kFencedEpoch);
  }
  return found;
}

void IncrementalMembership::heartbeat(const HeartbeatParams& params,
                                      const HasCapacity& has_capacity, MonotonicTime now,
                                      CoordinatorCallback<HeartbeatReply> callback) {
  const auto former = identify(params);
  if (!former) return callback(std::unexpected(former.error()));
  if (params.epoch < 0) {
    Member& member = (*former)->second;
    if (params.epoch == HeartbeatParams::kLeave || !member.profile.has_instance()) {
      remove(*former, CoordinatorError::kUnknownMember);
      rebalance();
      return callback(HeartbeatReply{.epoch = params.epoch});
    }
    // Its target reserves the shards for the member that will replace it.
    release(member.assigned);
    release(member.revoking);
    member.revoke_by.reset();
    member.epoch = member.previous_epoch = HeartbeatParams::kLeaveTemporarily;
    member.changed_in = ++revision_;
    return reply_when_stored(member, {.callback = std::move(callback)}, now);
  }
  const auto complete = update(*former, params, has_capacity);
  if (!complete) return callback(std::unexpected(complete.error()));
  Member& member = members_.at(params.member);
  if (member.is_away()) member.epoch = HeartbeatParams::kJoin;
  // Any other heartbeat predates the member's last step, so it cannot confirm that step.
  if (params.epoch == member.epoch) reconcile(member, params);
  const bool wants_shards = params.epoch != member.epoch || params.owned || params.rebalance_ms;
  reply_when_stored(
      member,
      {.callback = std::move(callback), .wants_shards = wants_shards, .incomplete = !*complete},
      now);
}

CoordinatorResult<bool> IncrementalMembership::update(Members::iterator former,
                                                      const HeartbeatParams& params,
                                                      const HasCapacity& has_capacity) {
  const Member* const before = former == members_.end() ? nullptr : &former->second;
  const SubscriptionMatcher& matcher = params.matcher;
  const schema::ConsumerMember profile =
      profile_after(before == nullptr ? schema::ConsumerMember() : before->profile, params);
  const bool differs =
      before == nullptr || profile.SerializeAsString() != before->profile.SerializeAsString();
  if (!differs && before->matched_at == MatcherVersion(matcher.table->epoch(), matcher.permissions))
    return true;
  if (before == nullptr && members_.size() >= ConsumerMembership::kMembersMax) {
    return std::unexpected(CoordinatorError::kFull);
  }
  const auto matched = matcher.match(subscription_in(profile));
  if (!matched) {
    if (differs || !matcher.may_postpone) return std::unexpected(CoordinatorError::kUnavailable);
    return true;
  }
  const std::vector<StreamId>& streams = *matched;
  const std::size_t added = growth(before, profile, streams, *matcher.table);
  if (added > 0 && (bytes_ + added > kBytesMax || !has_capacity(added))) {
    if (differs) return std::unexpected(CoordinatorError::kFull);
    return false;
  }
  if (differs) set_profile(former, profile);
  if (set_streams(subscription_in(profile), streams, matcher) || differs) rebalance();
  return true;
}

std::size_t IncrementalMembership::growth(const Member* former,
                                          const schema::ConsumerMember& profile,
                                          const std::vector<StreamId>& streams,
                                          const net::RoutingTable& table) const {
  const auto excess = [](std::size_t after, std::size_t before) {
    return after - std::min(after, before);
  };
  std::size_t bytes =
      excess(profile_bytes(profile), former == nullptr ? 0 : profile_bytes(former->profile));
  if (former == nullptr) bytes += streams.size() * sizeof(StreamId);
  for (const auto& [id, member] : members_) {
    if (&member == former ||
        is_same_subscription(subscription_in(member.profile), subscription_in(profile))) {
      bytes += excess(streams.size(), member.streams.size()) * sizeof(StreamId);
    }
  }
  for (const StreamId stream : streams) {
    const auto known = counts_.find(stream);
    if (known == counts_.end()) bytes += kSubscribedStreamBytes;
    bytes += kShardBytes *
             excess(table.find(stream)->shards.size(), known == counts_.end() ? 0 : known->second);
  }
  return bytes;
}

void IncrementalMembership::set_profile(Members::iterator former, schema::ConsumerMember profile) {
  const auto [at, fresh] = members_.try_emplace(profile.id());
  Member& member = at->second;
  member.changed_in = ++revision_;
  if (fresh) member.joined_in = revision_;
  if (fresh && former != members_.end()) {
    member.profile = std::move(former->second.profile);
    member.streams = std::move(former->second.streams);
    member.target = std::move(former->second.target);
    remove(former, CoordinatorError::kFenced);
  }
  if (!is_same_subscription(subscription_in(member.profile), subscription_in(profile))) {
    member.streams.clear();
  }
  member.profile = std::move(profile);
}

bool IncrementalMembership::set_streams(const schema::StreamSubscription& subscription,
                                        const std::vector<StreamId>& streams,
                                        const SubscriptionMatcher& matcher) {
  // A new coordinator may have an older table than its predecessor. That must move no shard, so
  // shard counts never fall, and streams that are newer than the table stay.
  const net::RoutingTable& table = *matcher.table;
  bool changed = false;
  for (const StreamId stream : streams) {
    const auto count = static_cast<std::uint32_t>(table.find(stream)->shards.size());
    changed = changed || count > counts_[stream];
    counts_[stream] = std::max(counts_[stream], count);
  }
  for (auto& [id, member] : members_) {
    if (!is_same_subscription(subscription_in(member.profile), subscription)) continue;
    std::vector<StreamId> known = streams;
    std::ranges::copy_if(member.streams, std::back_inserter(known),
                         [&table](StreamId stream) { return table.too_old_for(stream); });
    changed = changed || known != member.streams;
    member.streams = std::move(known);
    member.matched_at = MatcherVersion(table.epoch(), matcher.permissions);
  }
  return changed;
}

void IncrementalMembership::reconcile(Member& member, const HeartbeatParams& params) {
  member.previous_epoch = member.epoch;
  // A client may be unable to report on a deleted stream, and no other member waits for its shards.
  const auto is_deleted = [&params](ShardKey shard) {
    return params.matcher.table->is_deleted(shard.stream);
  };
  const auto is_given_up = [&](ShardKey shard) {
    return is_deleted(shard) || (params.owned && !std::ranges::binary_search(*params.owned, shard));
  };
  if (!std::ranges::all_of(member.revoking, is_given_up)) return;
  const SortedShards lost = shards_except(member.assigned, member.target);
  SortedShards gained;
  if (std::ranges::all_of(lost, is_deleted)) gained = shards_except(member.target, member.assigned);
  std::erase_if(gained, [&](ShardKey shard) {
    return owned_since_.contains(shard) && !std::ranges::binary_search(member.revoking, shard);
  });
  const bool joins = member.epoch == HeartbeatParams::kJoin;
  if (!joins && member.revoking.empty() && lost.empty() && gained.empty()) return;

  member.epoch = next_epoch();
  member.changed_in = ++revision_;
  member.revoke_by.reset();
  release(member.revoking);
  member.assigned = shards_except(member.assigned, lost);
  member.revoking = lost;
  if (std::ranges::all_of(lost, is_deleted)) release(member.revoking);
  for (const ShardKey shard : gained) owned_since_[shard] = member.epoch;
  member.assigned.insert(member.assigned.end(), gained.begin(), gained.end());
  std::ranges::sort(member.assigned);
}

void IncrementalMembership::reply_when_stored(Member& member, Waiter waiter, MonotonicTime now) {
  member.last_seen_at = now;
  if (member.waiter) member.waiter->callback(std::unexpected(CoordinatorError::kUnavailable));
  member.waiter = std::move(waiter);
  if (member.changed_in <= stored_revision_) reply(member, now);
}

void IncrementalMembership::reply(Member& member, MonotonicTime now) const {
  std::optional<Waiter> waiter = std::exchange(member.waiter, std::nullopt);
  if (!waiter) return;
  if (!member.revoking.empty() && !member.revoke_by) {
    member.revoke_by = now + revocation_timeout(member);
  }
  const Duration interval = member.is_reconciled() ? kInterval : kReconcilingInterval;
  waiter->callback(
      HeartbeatReply{.epoch = member.epoch,
                     .interval = std::min(interval, session_timeout_ / 4),
                     .shards = waiter->wants_shards ? std::optional(member.assigned) : std::nullopt,
                     .incomplete = waiter->incomplete});
}

void IncrementalMembership::release(SortedShards& shards) {
  for (const ShardKey shard : std::exchange(shards, {})) owned_since_.erase(shard);
}

IncrementalMembership::Members::iterator IncrementalMembership::remove(Members::iterator member,
                                                                       CoordinatorError why) {
  if (auto& waiter = member->second.waiter) waiter->callback(std::unexpected(why));
  release(member->second.assigned);
  release(member->second.revoking);
  return members_.erase(member);
}

// Each member that names an assignor votes for it.
std::string_view IncrementalMembership::choose_assignor() const {
  const auto votes = [this](std::string_view name) {
    return std::ranges::count_if(members_, [name](const auto& each) {
      return each.second.profile.incremental().assignor() == name;
    });
  };
  return votes(kRangeAssignor) > votes(kUniformAssignor) ? kRangeAssignor : kUniformAssignor;
}

void IncrementalMembership::rebalance() {
  std::vector<Member*> order;
  std::set<StreamId> subscribed;
  for (auto& [id, member] : members_) {
    order.push_back(&member);
    subscribed.insert(member.streams.begin(), member.streams.end());
  }
  std::erase_if(counts_, [&](const auto& each) { return !subscribed.contains(each.first); });
  // A static member keeps its position, and thereby its range, when its member id changes.
  std::ranges::sort(order, {}, [](const Member* member) {
    return std::tie(member->profile.instance(), member->profile.id());
  });
  std::vector<AssignorMember> input;
  input.reserve(order.size());
  for (const Member* const member : order) {
    input.push_back(
        {.streams = member->streams, .owned = member->assigned, .planned = member->target});
  }
  std::vector<SortedShards> targets = choose_assignor() == kRangeAssignor
                                          ? assign_range(input, counts_)
                                          : assign_uniform(input, counts_);
  for (std::size_t i = 0; i < order.size(); ++i) order[i]->target = std::move(targets[i]);
  ++revision_;
  count_bytes();
}

void IncrementalMembership::count_bytes() {
  bytes_ = 0;
  for (const auto& [id, member] : members_) {
    bytes_ += profile_bytes(member.profile) + member.streams.size() * sizeof(StreamId);
  }
  for (const auto& [stream, count] : counts_)
    bytes_ += kSubscribedStreamBytes + count * kShardBytes;
  // A member may still own shards of a stream that it no longer subscribes to.
  for (const auto& [shard, since] : owned_since_) {
    if (!counts_.contains(shard.stream)) bytes_ += kShardBytes;
  }
}

std::int32_t IncrementalMembership::next_epoch() {
  epoch_ = epoch_ == std::numeric_limits<std::int32_t>::max() ? 1 : epoch_ + 1;
  return epoch_;
}

CoordinatorResult<void> IncrementalMembership::leave(const MemberIdentity& claim,
                                                     MonotonicTime /*now*/) {
  const auto member = claim.instance ? find_instance(*claim.instance) : members_.find(claim.member);
  if (member == members_.end()) return std::unexpected(CoordinatorError::kUnknownMember);
  if (!claim.member.empty() && claim.member != member->first) {
    return std::unexpected(CoordinatorError::kFenced);
  }
  remove(member, CoordinatorError::kUnknownMember);
  rebalance();
  return {};
}

CoordinatorResult<void> IncrementalMembership::check_commit(const MemberIdentity& claim,
                                                            const SortedShards& shards) const {
  if (claim.generation < 0 && members_.empty()) return {};
  const auto found = members_.find(claim.member);
  if (found == members_.end()) return std::unexpected(CoordinatorError::kUnknownMember);
  const Member& member = found->second;
  const auto has_owned = [&](ShardKey shard) {
    return (std::ranges::binary_search(member.assigned, shard) ||
            std::ranges::binary_search(member.revoking, shard)) &&
           owned_since_.at(shard) <= claim.generation;
  };
  if (member.is_away() || claim.generation > member.epoch ||
      (claim.generation < member.epoch && !std::ranges::all_of(shards, has_owned))) {
    return std::unexpected(CoordinatorError::kStaleEpoch);
  }
  return {};
}

// A member that is cut off while it gives up shards must not lose them earlier than any other.
Duration IncrementalMembership::revocation_timeout(const Member& member) const {
  return std::max(member.profile.rebalance_ms() * kMillisecond, session_timeout_);
}

MonotonicTime IncrementalMembership::expiry(const Member& member) const {
  return std::min(member.last_seen_at + session_timeout_,
                  member.revoke_by.value_or(MonotonicTime::max()));
}

void IncrementalMembership::on_timer(MonotonicTime now) {
  const std::size_t before = members_.size();
  for (auto each = members_.begin(); each != members_.end();) {
    each = now >= expiry(each->second) ? remove(each, CoordinatorError::kUnknownMember)
                                       : std::next(each);
  }
  if (members_.size() < before) rebalance();
}

std::optional<MonotonicTime> IncrementalMembership::deadline() const {
  std::optional<MonotonicTime> first;
  if (revision_ != stored_revision_ && !saving_) first = save_at_;
  for (const auto& [id, member] : members_) {
    first = std::min(first.value_or(MonotonicTime::max()), expiry(member));
  }
  return first;
}

void IncrementalMembership::resign() {
  while (!members_.empty()) remove(members_.begin(), CoordinatorError::kNotCoordinator);
}

std::optional<std::string> IncrementalMembership::take_unsaved(MonotonicTime now) {
  if (revision_ == stored_revision_ || saving_ || now < save_at_) return std::nullopt;
  saving_ = revision_;
  return members_.empty() ? std::string() : record().SerializeAsString();
}

void IncrementalMembership::saved(CoordinatorResult<void> outcome, MonotonicTime now) {
  const std::uint64_t revision = std::exchange(saving_, std::nullopt).value_or(stored_revision_);
  if (outcome) {
    stored_revision_ = revision;
    for (auto& [id, member] : members_) {
      if (member.changed_in <= stored_revision_) reply(member, now);
    }
    return;
  }
  save_at_ = now + ConsumerMembership::kSaveRetry;
  // New members are removed, so that the others fit again. kFull would be fatal for those.
  const std::size_t before = members_.size();
  for (auto each = members_.begin(); each != members_.end();) {
    each =
        each->second.joined_in > stored_revision_ ? remove(each, outcome.error()) : std::next(each);
  }
  if (members_.size() < before) rebalance();
  const CoordinatorError why =
      outcome.error() == CoordinatorError::kFull ? CoordinatorError::kUnavailable : outcome.error();
  for (auto& [id, member] : members_) {
    if (auto waiter = std::exchange(member.waiter, std::nullopt)) {
      waiter->callback(std::unexpected(why));
    }
  }
}

IncrementalMembership::Phase IncrementalMembership::phase() const {
  if (members_.empty()) return Phase::kEmpty;
  const bool stable = std::ranges::all_of(members_, [](const auto& each) {
    return each.second.is_away() || each.second.is_reconciled();
  });
  return stable ? Phase::kStable : Phase::kReconciling;
}

}  // namespace lignum::server
