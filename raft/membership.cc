#include "raft/membership.h"

#include <algorithm>
#include <array>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <iterator>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"

namespace lignum::raft {

namespace {

using Replicas = std::vector<ReplicaId>;

bool holds(const Replicas& list, const ReplicaId& replica) {
  return std::ranges::binary_search(list, replica);
}

void insert(Replicas& list, const ReplicaId& replica) {
  const auto it = std::ranges::lower_bound(list, replica);
  if (it == list.end() || *it != replica) list.insert(it, replica);
}

void erase(Replicas& list, const ReplicaId& replica) {
  const auto it = std::ranges::lower_bound(list, replica);
  if (it != list.end() && *it == replica) list.erase(it);
}

Replicas union_of(const Replicas& left, const Replicas& right) {
  Replicas both;
  both.reserve(left.size() + right.size());
  std::ranges::set_union(left, right, std::back_inserter(both));
  return both;
}

bool overlap(const Replicas& left, const Replicas& right) {
  return std::ranges::any_of(left, [&](const ReplicaId& replica) { return holds(right, replica); });
}

std::unexpected<Error> refuse(std::string_view why) {
  return fail(Errc::kInvalidArgument, std::string(why));
}

void make_learner(Membership& membership, const ReplicaId& replica) {
  erase(membership.voters, replica);
  insert(holds(membership.outgoing, replica) ? membership.learners_next : membership.learners,
         replica);
}

void remove(Membership& membership, const ReplicaId& replica) {
  erase(membership.voters, replica);
  erase(membership.learners, replica);
  erase(membership.learners_next, replica);
}

void make_voter(Membership& membership, const ReplicaId& replica) {
  remove(membership, replica);
  insert(membership.voters, replica);
}

void apply(Membership& membership, const MemberChange& change) {
  switch (change.role) {
    case MemberRole::kVoter:
      return make_voter(membership, change.replica);
    case MemberRole::kLearner:
      return make_learner(membership, change.replica);
    case MemberRole::kNone:
      return remove(membership, change.replica);
  }
}

Result<Membership> apply_all(Membership membership, std::span<const MemberChange> changes) {
  for (const MemberChange& change : changes) apply(membership, change);
  TRY(validate(membership));
  return membership;
}

Result<void> validate_joint(const Membership& membership) {
  if (membership.joint()) return {};
  if (!membership.learners_next.empty()) {
    return refuse("learners_next is for a joint configuration only");
  }
  if (membership.auto_leave) return refuse("auto_leave is for a joint configuration only");
  return {};
}

}  // namespace

bool Membership::is_voter(const ReplicaId& replica) const {
  return holds(voters, replica) || holds(outgoing, replica);
}

bool Membership::is_learner(const ReplicaId& replica) const { return holds(learners, replica); }

bool Membership::contains(const ReplicaId& replica) const {
  // learners_next is part of outgoing.
  return is_voter(replica) || is_learner(replica);
}

std::vector<ReplicaId> Membership::members() const {
  return union_of(union_of(voters, outgoing), learners);
}

Result<void> validate(const Membership& membership) {
  const auto& [voters, outgoing, learners, learners_next, auto_leave, recovery] = membership;
  for (const Replicas* list : {&voters, &outgoing, &learners, &learners_next}) {
    // Checked first, so that the checks below never work on long lists.
    if (list->size() > kMembersMax) {
      return refuse("a list has more than " + std::to_string(kMembersMax) + " members");
    }
    if (std::ranges::adjacent_find(*list, std::greater_equal<>()) != list->end()) {
      return refuse("a member list is not in ascending order");
    }
  }
  if (voters.empty()) return refuse("the configuration would have no voters");
  if (overlap(learners, voters) || overlap(learners, outgoing)) {
    return refuse("a replica is both a learner and a voter");
  }
  TRY(validate_joint(membership));
  if (!std::ranges::includes(outgoing, learners_next)) {
    return refuse("a member of learners_next is not an outgoing voter");
  }
  if (overlap(learners_next, voters))
    return refuse("a member of learners_next is an incoming voter");
  if (membership.members().size() > kMembersMax) {
    return refuse("there are more than " + std::to_string(kMembersMax) + " members");
  }
  return {};
}

Result<Membership> apply_simple_change(const Membership& current,
                                       std::span<const MemberChange> changes) {
  if (current.joint()) return refuse("the configuration is joint: leave it first");
  TRY_ASSIGN(next, apply_all(current, changes));
  Replicas altered;
  std::ranges::set_symmetric_difference(current.voters, next.voters, std::back_inserter(altered));
  if (altered.size() > 1) {
    return refuse("changing more than one voter requires a joint configuration");
  }
  return next;
}

Result<Membership> enter_joint(const Membership& current, std::span<const MemberChange> changes,
                               LeaveJoint leave) {
  if (current.joint()) return refuse("the configuration is joint already: leave it first");
  if (current.voters.empty())
    return refuse("cannot enter a joint configuration without existing voters");
  Membership next = current;
  next.outgoing = current.voters;
  next.auto_leave = leave == LeaveJoint::kAutomatic;
  return apply_all(std::move(next), changes);
}

Result<Membership> leave_joint(const Membership& current) {
  if (!current.joint()) return refuse("the configuration is not joint: there is nothing to leave");
  Membership next = current;
  next.learners = union_of(next.learners, next.learners_next);
  next.learners_next.clear();
  next.outgoing.clear();
  next.auto_leave = false;
  return next;
}

namespace {

// encode() and decode_membership() of raft/membership.h. docs/internals/log_format.md describes the
// bytes.

constexpr std::uint32_t kMagic = 0x434C4C4C;  // "LLLC"
constexpr std::uint8_t kVersion = 1;
constexpr std::uint8_t kAutoLeave = 1;  // the only flag
constexpr std::size_t kCrcAt = 4;
constexpr std::size_t kCrcFrom = 8;
constexpr std::size_t kVersionAt = 8;
constexpr std::size_t kFlagsAt = 9;
constexpr std::size_t kZerosAt = 10;
constexpr std::size_t kCountsAt = 12;
constexpr std::size_t kRecoveryAt = 16;
constexpr std::size_t kMembersAt = 24;
constexpr std::size_t kMemberBytes = 12;
static_assert(kMembersMax <= 0xFF);

template <std::unsigned_integral T>
void store(std::vector<std::byte>& bytes, std::size_t at, std::type_identity_t<T> value) {
  for (std::size_t i = 0; i < sizeof(T); ++i) bytes[at + i] = std::byte(value >> (8 * i));
}

template <std::unsigned_integral T>
T load(Bytes bytes, std::size_t at) {
  T value = 0;
  for (std::size_t i = sizeof(T); i-- > 0;) {
    value = static_cast<T>((value << 8U) | std::to_integer<T>(bytes[at + i]));
  }
  return value;
}

// CRC-32C bit by bit. Configurations are short and rare, and raft/ cannot include the fast version
// in storage/format/checksums.h.
std::uint32_t crc32c(Bytes bytes) {
  constexpr std::uint32_t kReversedPolynomial = 0x82F63B78;
  std::uint32_t crc = ~std::uint32_t{0};
  for (const std::byte byte : bytes) {
    crc ^= std::to_integer<std::uint32_t>(byte);
    for (int bit = 0; bit < 8; ++bit) {
      crc = (crc >> 1U) ^ ((crc & 1U) != 0 ? kReversedPolynomial : 0);
    }
  }
  return ~crc;
}

std::unexpected<Error> corrupt(const std::string& why) {
  return fail(Errc::kCorrupt, "invalid group configuration: " + why);
}

// The lists, in the order in which they are encoded.
template <class Value>
auto lists_of(Value& membership) {
  return std::array{&membership.voters, &membership.outgoing, &membership.learners,
                    &membership.learners_next};
}

// Checks everything except the lists.
Result<void> check_frame(Bytes bytes) {
  if (bytes.size() < kMembersAt) return corrupt("truncated header");
  if (load<std::uint32_t>(bytes, 0) != kMagic) return corrupt("bad magic number");
  if (load<std::uint32_t>(bytes, kCrcAt) != crc32c(bytes.subspan(kCrcFrom))) {
    return corrupt("checksum mismatch");
  }
  const auto version = load<std::uint8_t>(bytes, kVersionAt);
  if (version > kVersion) {
    return fail(Errc::kUnsupported, "unsupported group configuration version " +
                                        std::to_string(version) + "; this build supports version " +
                                        std::to_string(kVersion) + ": upgrade this node");
  }
  if (version != kVersion || load<std::uint8_t>(bytes, kFlagsAt) > kAutoLeave ||
      load<std::uint16_t>(bytes, kZerosAt) != 0) {
    return corrupt("invalid version, flags or reserved bytes");
  }
  return {};
}

}  // namespace

Payload encode(const Membership& membership) {
  CHECK(validate(membership));
  std::size_t count = 0;
  for (const auto* list : lists_of(membership)) count += list->size();
  std::vector<std::byte> bytes(kMembersAt + count * kMemberBytes);
  store<std::uint32_t>(bytes, 0, kMagic);
  store<std::uint8_t>(bytes, kVersionAt, kVersion);
  store<std::uint8_t>(bytes, kFlagsAt, membership.auto_leave ? kAutoLeave : std::uint8_t{0});
  store<std::uint64_t>(bytes, kRecoveryAt, membership.recovery);
  std::size_t count_at = kCountsAt;
  std::size_t member_at = kMembersAt;
  for (const auto* list : lists_of(membership)) {
    store<std::uint8_t>(bytes, count_at++, static_cast<std::uint8_t>(list->size()));
    for (const ReplicaId& replica : *list) {
      store<std::uint32_t>(bytes, member_at, replica.node.value());
      store<std::uint64_t>(bytes, member_at + sizeof(std::uint32_t), replica.incarnation.value());
      member_at += kMemberBytes;
    }
  }
  store<std::uint32_t>(bytes, kCrcAt, crc32c(Bytes(bytes).subspan(kCrcFrom)));
  return Payload(std::move(bytes));
}

Result<Membership> decode_membership(Bytes bytes) {
  TRY(check_frame(bytes));
  Membership membership;
  membership.auto_leave = load<std::uint8_t>(bytes, kFlagsAt) == kAutoLeave;
  membership.recovery = load<std::uint64_t>(bytes, kRecoveryAt);
  // A count has one byte, which limits the lists before they are read.
  std::size_t count_at = kCountsAt;
  std::size_t member_at = kMembersAt;
  for (auto* list : lists_of(membership)) {
    const auto count = load<std::uint8_t>(bytes, count_at++);
    if ((bytes.size() - member_at) / kMemberBytes < count) {
      return corrupt("truncated member list");
    }
    for (std::size_t i = 0; i < count; ++i) {
      const NodeId node(load<std::uint32_t>(bytes, member_at));
      const NodeIncarnation incarnation(
          load<std::uint64_t>(bytes, member_at + sizeof(std::uint32_t)));
      list->push_back({.node = node, .incarnation = incarnation});
      member_at += kMemberBytes;
    }
  }
  if (member_at != bytes.size()) return corrupt("trailing bytes after the member lists");
  if (const Result<void> valid = validate(membership); !valid) {
    return corrupt(valid.error().message());
  }
  return membership;
}

}  // namespace lignum::raft
