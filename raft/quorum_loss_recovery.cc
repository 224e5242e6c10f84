#include "raft/quorum_loss_recovery.h"

#include <algorithm>
#include <cstdint>
#include <expected>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/membership.h"
#include "raft/quorum.h"

namespace lignum::raft {

namespace {

std::string name_of(const ReplicaId& replica) {
  return "the replica of node " + std::to_string(replica.node.value());
}

std::unexpected<Error> refuse_replica(const ReplicaId& replica, const std::string& why) {
  return fail(Errc::kInvalidArgument, name_of(replica) + " " + why);
}

const Survivor* find(std::span<const Survivor> survivors, const ReplicaId& replica) {
  const auto found = std::ranges::find(survivors, replica, &Survivor::self);
  return found == survivors.end() ? nullptr : &*found;
}

// Picks the most up-to-date log. A log that contains an earlier recovery ends in a later term than
// one that does not.
const Survivor& choose_seed(std::span<const Survivor> survivors) {
  return *std::ranges::max_element(survivors, [](const Survivor& left, const Survivor& right) {
    if (left.last != right.last) return left.last < right.last;
    // Break ties by the lowest replica id.
    return left.self > right.self;
  });
}

Result<void> check_survivors(std::span<const Survivor> survivors) {
  if (survivors.empty()) return fail(Errc::kInvalidArgument, "no survivors were specified");
  std::uint64_t newest = 0;
  for (const Survivor& survivor : survivors)
    newest = std::max(newest, survivor.membership.recovery);
  for (const Survivor& survivor : survivors) {
    const auto same = [&](const Survivor& other) { return other.self.node == survivor.self.node; };
    if (std::ranges::count_if(survivors, same) > 1)
      return refuse_replica(survivor.self, "is listed twice");
    if (survivor.group != survivors.front().group) {
      return refuse_replica(
          survivor.self, "belongs to a different cluster than " + name_of(survivors.front().self));
    }
    if (survivor.hard_state.recovery < newest) {
      return refuse_replica(survivor.self, "was excluded by recovery " + std::to_string(newest) +
                                               " of its group; omit it from the survivors");
    }
    if (survivor.commit > survivor.last.index) {
      return refuse_replica(survivor.self, "has a commit index beyond the end of its log");
    }
  }
  return {};
}

}  // namespace

bool survivors_have_quorum(std::span<const Survivor> survivors) {
  if (!check_survivors(survivors)) return false;
  const Membership& before = choose_seed(survivors).membership;
  // A survivor that has persisted an abandoned recovery, which no log contains, cannot help to
  // elect a leader.
  const VoteResult left = vote_result(before, [&](const ReplicaId& voter) {
    const Survivor* const survivor = find(survivors, voter);
    return std::optional<bool>(survivor != nullptr &&
                               survivor->hard_state.recovery == before.recovery);
  });
  return left == VoteResult::kWon;
}

Result<RecoveryPlan> plan_recovery(std::span<const Survivor> survivors) {
  TRY(check_survivors(survivors));
  const Survivor& seed = choose_seed(survivors);
  const Membership& before = seed.membership;
  if (survivors_have_quorum(survivors)) {
    return fail(
        Errc::kInvalidArgument,
        "the survivors are a majority of the voters and need no recovery; start them normally");
  }
  RecoveryPlan plan{.seed = seed.self};
  Term highest;
  std::uint64_t recovery = 0;
  for (const Survivor& survivor : survivors) {
    if (!before.contains(survivor.self)) {
      return refuse_replica(survivor.self,
                            "is not a member of the group according to " + name_of(seed.self) +
                                ", which has the most up-to-date log; omit it from the survivors");
    }
    plan.membership.voters.push_back(survivor.self);
    plan.proven = std::max(plan.proven, survivor.commit);
    highest = std::max({highest, survivor.hard_state.term, survivor.last.term});
    recovery = std::max(recovery, survivor.hard_state.recovery);
  }
  std::ranges::sort(plan.membership.voters);
  plan.membership.recovery = recovery + 1;
  plan.entry = {.term = Term(highest.value() + kRecoveryTermStep), .index = seed.last.index.next()};
  for (const ReplicaId& member : before.members()) {
    if (before.is_voter(member) && find(survivors, member) == nullptr) plan.lost.push_back(member);
  }
  plan.may_lose_acknowledged = vote_result(before, [&](const ReplicaId& voter) {
                                 return std::optional<bool>(find(survivors, voter) == nullptr);
                               }) == VoteResult::kWon;
  return plan;
}

std::uint64_t entries_at_risk(const RecoveryPlan& plan, const Survivor& survivor) {
  if (survivor.self == plan.seed || survivor.last.index <= plan.proven) return 0;
  return survivor.last.index - plan.proven;
}

Entry recovery_entry(const RecoveryPlan& plan, GroupIncarnation group) {
  Entry entry;
  entry.header.kind = EntryKind::kMembership;
  entry.header.group = group;
  entry.header.index = plan.entry.index;
  entry.header.term = plan.entry.term;
  entry.payload = encode(plan.membership);
  return entry;
}

HardState recovered_hard_state(const RecoveryPlan& plan, const Survivor& survivor) {
  const std::uint64_t recovery = plan.membership.recovery;
  // Act as if the seed had won an election in this term, so that no other replica gets this vote.
  if (survivor.self == plan.seed) {
    return {.term = plan.entry.term, .vote = plan.seed, .recovery = recovery};
  }
  HardState state = survivor.hard_state;
  state.recovery = recovery;
  return state;
}

RecoveryStep recovery_step(const RecoveryPlan& plan, const Survivor& reported,
                           const Survivor& now) {
  if (now == reported) return RecoveryStep::kTodo;
  if (now.self != reported.self || now.group != reported.group) return RecoveryStep::kChanged;
  // Also done if the log has continued since, or if a later recovery changed it.
  if (now.membership.recovery >= plan.membership.recovery) return RecoveryStep::kDone;
  const bool fenced = now.hard_state.recovery >= plan.membership.recovery;
  if (now.self != plan.seed) return fenced ? RecoveryStep::kDone : RecoveryStep::kChanged;
  return RecoveryStep::kChanged;
}

}  // namespace lignum::raft
