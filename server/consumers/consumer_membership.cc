#include "server/consumers/consumer_membership.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <iterator>
#include <limits>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/commands.pb.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::server {

namespace {

// The protocol type does not count in bytes().
constexpr std::size_t kProtocolTypeBytesMax = 255;

const schema::ConsumerProtocol* find_protocol(const schema::ConsumerMember& member,
                                              std::string_view name) {
  const auto found = std::ranges::find(member.protocols(), name, &schema::ConsumerProtocol::name);
  return found == member.protocols().end() ? nullptr : &*found;
}

bool has_same_protocols(const schema::ConsumerMember& left, const schema::ConsumerMember& right) {
  return std::ranges::equal(left.protocols(), right.protocols(), [](const auto& a, const auto& b) {
    return a.name() == b.name() && a.data() == b.data();
  });
}

std::optional<std::string> instance_of(const schema::ConsumerMember& member) {
  return member.has_instance() ? std::optional(member.instance()) : std::nullopt;
}

// Replies to the pending request, if there is one.
template <class T, class Value>
void fail_waiting(CoordinatorCallback<T>& callback, Value value) {
  if (callback) std::exchange(callback, nullptr)(std::move(value));
}

}  // namespace

std::optional<MonotonicTime> ConsumerMembership::Member::expiry() const {
  if (joining || syncing) return std::nullopt;
  return last_seen_at + record.session_ms() * kMillisecond;
}

std::size_t ConsumerMembership::bytes_of(const schema::ConsumerMember& member) {
  constexpr std::size_t kMemberBytes = 512;
  std::size_t bytes = kMemberBytes + member.instance().size() + member.client().size();
  for (const schema::ConsumerProtocol& protocol : member.protocols()) {
    bytes += sizeof(protocol) + protocol.name().size() + protocol.data().size();
  }
  return bytes;
}

std::size_t ConsumerMembership::bytes_replaced_by(const schema::ConsumerMember& member) const {
  const auto former = std::ranges::find_if(members_, [&member](const auto& each) {
    if (!member.id().empty()) return each.first == member.id();
    return member.has_instance() && instance_of(each.second.record) == member.instance();
  });
  return former == members_.end() ? 0 : former->second.bytes;
}

ConsumerMembership::ConsumerMembership(const schema::ConsumerMembers& stored, MonotonicTime now)
    : phase_(stored.members().empty() ? Phase::kEmpty : Phase::kStable),
      generation_(stored.generation()),
      protocol_type_(stored.protocol_type()),
      protocol_(stored.protocol()),
      leader_(stored.leader()) {
  for (const schema::ConsumerMember& each : stored.members()) {
    members_.emplace(
        each.id(),
        Member{.record = each, .bytes = bytes_of(each), .last_seen_at = now, .inherited = true});
    bytes_ += bytes_of(each);
  }
}

ConsumerMembership::Members::iterator ConsumerMembership::find_instance(std::string_view instance) {
  return std::ranges::find_if(members_, [instance](const auto& each) {
    return each.second.record.has_instance() && each.second.record.instance() == instance;
  });
}

CoordinatorResult<ConsumerMembership::Member*> ConsumerMembership::find(
    const MemberIdentity& claim) {
  const auto found = members_.find(claim.member);
  const bool known = found != members_.end();
  if (known && (!claim.instance || instance_of(found->second.record) == claim.instance)) {
    found->second.inherited = false;
    return &found->second;
  }
  // The previous coordinator may have replaced an inherited member with this one without storing
  // that. Do not fence it, because fencing is fatal for a client.
  const auto holder = claim.instance ? find_instance(*claim.instance) : members_.end();
  const bool replaced = holder != members_.end() && !holder->second.inherited;
  return std::unexpected(replaced ? CoordinatorError::kFenced : CoordinatorError::kUnknownMember);
}

CoordinatorResult<ConsumerMembership::Member*> ConsumerMembership::renew_session(
    const MemberIdentity& claim, MonotonicTime now) {
  const CoordinatorResult<Member*> member = find(claim);
  if (!member) return member;
  if (claim.generation != generation_) return std::unexpected(CoordinatorError::kOtherGeneration);
  (*member)->last_seen_at = now;
  return member;
}

CoordinatorResult<void> ConsumerMembership::admit(const JoinParams& params,
                                                  const Member* former) const {
  const schema::ConsumerMember& member = params.member;
  if (member.session_ms() < kSessionMinMs || member.session_ms() > kSessionMaxMs) {
    return std::unexpected(CoordinatorError::kBadTimeout);
  }
  const std::size_t others = members_.size() - (former == nullptr ? 0 : 1);
  const std::size_t other_bytes = bytes_ - (former == nullptr ? 0 : former->bytes);
  if (others >= kMembersMax || member.protocols_size() > kProtocolsMax ||
      other_bytes + bytes_of(member) > kBytesMax) {
    return std::unexpected(CoordinatorError::kFull);
  }
  const auto is_common = [&](const schema::ConsumerProtocol& protocol) {
    return std::ranges::all_of(members_, [&](const auto& each) {
      return &each.second == former ||
             find_protocol(each.second.record, protocol.name()) != nullptr;
    });
  };
  if (params.protocol_type.empty() || params.protocol_type.size() > kProtocolTypeBytesMax ||
      (others > 0 && params.protocol_type != protocol_type_) ||
      std::ranges::none_of(member.protocols(), is_common)) {
    return std::unexpected(CoordinatorError::kNoCommonProtocol);
  }
  return {};
}

void ConsumerMembership::join(JoinParams params, std::string new_id, MonotonicTime now,
                              CoordinatorCallback<Generation> callback) {
  const bool is_new = params.member.id().empty();
  auto former = members_.end();
  if (!is_new) {
    const auto known = find({.member = params.member.id(), .instance = instance_of(params.member)});
    if (!known) return callback(std::unexpected(known.error()));
    former = members_.find(params.member.id());
  } else if (params.member.has_instance()) {
    former = find_instance(params.member.instance());
  }
  const bool has_former = former != members_.end();
  if (const auto admitted = admit(params, has_former ? &former->second : nullptr); !admitted) {
    return callback(std::unexpected(admitted.error()));
  }
  // The member has lost the reply. A leader that rejoins a stable group, however, wants to
  // reassign.
  const bool settled =
      phase_ == Phase::kAssigning || (phase_ == Phase::kStable && params.member.id() != leader_);
  if (!is_new && settled && has_same_protocols(former->second.record, params.member)) {
    former->second.last_seen_at = now;
    return callback(generation_for(former->first));
  }
  if (has_former)
    remove(former, is_new ? CoordinatorError::kFenced : CoordinatorError::kRebalancing);
  if (is_new) params.member.set_id(std::move(new_id));
  protocol_type_ = std::move(params.protocol_type);
  const std::string id = params.member.id();
  const std::size_t bytes = bytes_of(params.member);
  bytes_ += bytes;
  members_.emplace(id, Member{.record = std::move(params.member),
                              .bytes = bytes,
                              .last_seen_at = now,
                              .joining = std::move(callback),
                              .closed = is_new ? std::move(params.closed) : nullptr});
  begin_rebalance(now);
}

ConsumerMembership::Members::iterator ConsumerMembership::remove(Members::iterator member,
                                                                 CoordinatorError why) {
  fail_waiting(member->second.joining, std::unexpected(why));
  fail_waiting(member->second.syncing, std::unexpected(why));
  bytes_ -= member->second.bytes;
  return members_.erase(member);
}

MonotonicTime ConsumerMembership::phase_end(MonotonicTime now) const {
  std::int32_t longest_ms = 0;
  for (const auto& [id, member] : members_) {
    longest_ms = std::max(longest_ms, member.record.rebalance_ms());
  }
  return now + std::max(longest_ms, kSessionMinMs) * kMillisecond;
}

void ConsumerMembership::begin_rebalance(MonotonicTime now) {
  if (phase_ == Phase::kEmpty) gather_until_ = now + kFirstJoin;
  if (phase_ != Phase::kJoining) phase_end_ = phase_end(now);
  phase_ = Phase::kJoining;
  // An assignment that has not been proposed yet is obsolete.
  if (std::exchange(assigned_, false)) unsaved_ = false;
  for (auto& [id, member] : members_) {
    if (member.syncing) member.last_seen_at = now;
    fail_waiting(member.syncing, std::unexpected(CoordinatorError::kRebalancing));
  }
  complete_join_if_due(now);
}

void ConsumerMembership::complete_join_if_due(MonotonicTime now) {
  if (gather_until_ && now < *gather_until_ && !members_.empty()) return;
  gather_until_.reset();
  const auto has_joined = [](const auto& each) { return each.second.joining != nullptr; };
  if (now < phase_end_ && !std::ranges::all_of(members_, has_joined)) return;
  for (auto each = members_.begin(); each != members_.end();) {
    // A disconnected member never learns its id, so its shards would be idle for a whole session
    // timeout.
    const bool abandoned = each->second.closed != nullptr && *each->second.closed;
    each = has_joined(*each) && !abandoned ? std::next(each)
                                           : remove(each, CoordinatorError::kUnknownMember);
  }
  generation_ = generation_ == std::numeric_limits<std::int32_t>::max() ? 1 : generation_ + 1;
  if (members_.empty()) {
    phase_ = Phase::kEmpty;
    unsaved_ = true;
    protocol_.clear();
    return;
  }
  phase_ = Phase::kAssigning;
  phase_end_ = phase_end(now);
  unsaved_ = false;
  protocol_ = choose_protocol();
  if (!members_.contains(leader_)) leader_ = members_.begin()->first;
  for (auto& [id, member] : members_) {
    member.last_seen_at = now;
    member.closed = nullptr;
    member.record.clear_assignment();
    member.record.clear_shards();
    fail_waiting(member.joining, generation_for(id));
  }
}

// Each member votes for the first of its protocols that all members have.
std::string ConsumerMembership::choose_protocol() const {
  std::map<std::string_view, std::size_t> votes;
  for (const schema::ConsumerProtocol& protocol : members_.begin()->second.record.protocols()) {
    const auto has_it = [&](const auto& each) {
      return find_protocol(each.second.record, protocol.name()) != nullptr;
    };
    if (std::ranges::all_of(members_, has_it)) votes.emplace(protocol.name(), 0);
  }
  for (const auto& [id, member] : members_) {
    const auto first = std::ranges::find_if(
        member.record.protocols(), [&](const auto& each) { return votes.contains(each.name()); });
    // admit() guarantees that there is one.
    ++votes.at(first->name());
  }
  const auto most =
      std::ranges::max_element(votes, {}, [](const auto& each) { return each.second; });
  return std::string(most->first);
}

Generation ConsumerMembership::generation_for(const std::string& member) const {
  Generation generation{.number = generation_,
                        .protocol = protocol_,
                        .leader = leader_,
                        .member = member,
                        .peers = {}};
  if (member != leader_) return generation;
  for (const auto& [id, each] : members_) {
    generation.peers.push_back({.id = id,
                                .instance = instance_of(each.record),
                                .data = find_protocol(each.record, protocol_)->data()});
  }
  return generation;
}

void ConsumerMembership::sync(const MemberIdentity& claim, std::vector<Assignment> assignments,
                              MonotonicTime now, CoordinatorCallback<std::string> callback) {
  const CoordinatorResult<Member*> found = renew_session(claim, now);
  if (!found) return callback(std::unexpected(found.error()));
  Member& member = **found;
  if (phase_ == Phase::kJoining) return callback(std::unexpected(CoordinatorError::kRebalancing));
  if (phase_ == Phase::kStable) return callback(member.record.assignment());
  fail_waiting(member.syncing, std::unexpected(CoordinatorError::kRebalancing));
  member.syncing = std::move(callback);
  if (claim.member == leader_ && !assigned_) assign(std::move(assignments));
}

void ConsumerMembership::assign(std::vector<Assignment> assignments) {
  for (Assignment& assignment : assignments) {
    const auto found = members_.find(assignment.member);
    if (found == members_.end()) continue;
    schema::ConsumerMember& record = found->second.record;
    record.set_assignment(std::move(assignment.data));
    record.clear_shards();
    for (const ShardKey shard : assignment.shards) {
      schema::ShardName& name = *record.add_shards();
      name.set_stream(shard.stream.value());
      name.set_shard(shard.shard.value());
    }
  }
  assigned_ = unsaved_ = true;
  save_at_ = MonotonicTime();
}

std::optional<std::string> ConsumerMembership::take_unsaved(MonotonicTime now) {
  if (!unsaved_ || saving_ || now < save_at_) return std::nullopt;
  unsaved_ = false;
  // A generation without members is followed by one with a higher number.
  saving_ = generation_;
  return assigned_ ? record().SerializeAsString() : std::string();
}

void ConsumerMembership::saved(CoordinatorResult<void> outcome, MonotonicTime now) {
  const bool current = std::exchange(saving_, std::nullopt) == generation_;
  if (current && phase_ == Phase::kEmpty && !outcome) {
    unsaved_ = true;
    save_at_ = now + kSaveRetry;
  }
  if (!current || !assigned_) return;
  for (auto& [id, member] : members_) {
    if (member.syncing) member.last_seen_at = now;
    if (outcome) {
      fail_waiting(member.syncing, member.record.assignment());
    } else {
      fail_waiting(member.syncing, std::unexpected(outcome.error()));
      member.record.clear_assignment();
      member.record.clear_shards();
    }
  }
  if (!outcome) return begin_rebalance(now);
  assigned_ = false;
  phase_ = Phase::kStable;
}

CoordinatorResult<void> ConsumerMembership::heartbeat(const MemberIdentity& claim,
                                                      MonotonicTime now) {
  if (const auto member = renew_session(claim, now); !member)
    return std::unexpected(member.error());
  if (phase_ == Phase::kJoining) return std::unexpected(CoordinatorError::kRebalancing);
  return {};
}

CoordinatorResult<void> ConsumerMembership::leave(const MemberIdentity& claim, MonotonicTime now) {
  auto member = members_.find(claim.member);
  if (claim.member.empty() && claim.instance) {
    member = find_instance(*claim.instance);
    if (member == members_.end()) return std::unexpected(CoordinatorError::kUnknownMember);
  } else if (const auto known = find(claim); !known) {
    return std::unexpected(known.error());
  }
  remove(member, CoordinatorError::kUnknownMember);
  begin_rebalance(now);
  return {};
}

CoordinatorResult<void> ConsumerMembership::check_commit(const MemberIdentity& claim,
                                                         MonotonicTime now) {
  if (claim.generation < 0 && members_.empty()) return {};
  if (const auto member = renew_session(claim, now); !member)
    return std::unexpected(member.error());
  // The member knows the new generation, but not yet which shards it owns.
  if (phase_ == Phase::kAssigning) return std::unexpected(CoordinatorError::kRebalancing);
  return {};
}

void ConsumerMembership::on_timer(MonotonicTime now) {
  const bool unassigned = phase_ == Phase::kAssigning && !assigned_ && now >= phase_end_;
  const std::size_t before = members_.size();
  for (auto each = members_.begin(); each != members_.end();) {
    const auto expiry = each->second.expiry();
    const bool late = expiry && (unassigned || now >= *expiry);
    each = late ? remove(each, CoordinatorError::kUnknownMember) : std::next(each);
  }
  if (members_.size() < before || phase_ == Phase::kJoining) begin_rebalance(now);
}

std::optional<MonotonicTime> ConsumerMembership::deadline() const {
  std::optional<MonotonicTime> first;
  const auto consider = [&first](std::optional<MonotonicTime> time) {
    if (time && (!first || *time < *first)) first = time;
  };
  for (const auto& [id, member] : members_) consider(member.expiry());
  if (phase_ == Phase::kJoining) consider(gather_until_.value_or(phase_end_));
  if (phase_ == Phase::kAssigning && !assigned_) consider(phase_end_);
  if (unsaved_ && !saving_) consider(save_at_);
  return first;
}

void ConsumerMembership::resign() {
  while (!members_.empty()) remove(members_.begin(), CoordinatorError::kNotCoordinator);
}

schema::ConsumerMembers ConsumerMembership::record() const {
  schema::ConsumerMembers record;
  record.set_generation(generation_);
  record.set_protocol_type(protocol_type_);
  record.set_protocol(protocol_);
  record.set_leader(leader_);
  for (const auto& [id, member] : members_) *record.add_members() = member.record;
  return record;
}

}  // namespace lignum::server
