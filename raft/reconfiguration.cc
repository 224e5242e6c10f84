// Changes of membership by joint consensus (Raft thesis 4.1, 4.2.1, 4.2.2, 4.3). Part of Core; see
// core_state.h.

#include <algorithm>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutant.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/core_state.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/progress.h"

namespace lignum::raft {

Result<void> Core::State::may_reconfigure() const {
  const Leader* const leader = leading();
  if (leader == nullptr || leader->transfer) {
    return fail(Errc::kNotLeader, "this replica does not lead its group");
  }
  // Until an entry of this term is committed, an earlier leader's change may still be in progress
  // (the correction of 2015 to the thesis).
  if (commit < leader->start) {
    return fail(Errc::kUnavailable, "the new leader has committed nothing yet; retry");
  }
  if (configs.latest().index > commit) {
    return fail(Errc::kUnavailable, "an earlier change of membership is not committed yet; retry");
  }
  return {};
}

// A new voter that lacks much of the log would delay every commit that needs it.
Result<void> Core::State::check_promotions(const Membership& joint) const {
  const Leader* const leader = leading();
  for (const ReplicaId& replica : joint.voters) {
    if (std::ranges::binary_search(joint.outgoing, replica)) continue;
    const auto found = leader->progress.find(replica);
    const Index match = found == leader->progress.end() ? Index() : found->second.match();
    const std::uint64_t lacks = log.last().index - match;
    if (lacks <= options.promotion_lag_max) continue;
    const std::string entries = std::to_string(lacks) + " entries";
    if (!membership().contains(replica)) {
      return fail(Errc::kInvalidArgument, "a new replica lacks " + entries +
                                              ": take it in as a learner first, and make it a "
                                              "voter once it has caught up");
    }
    return fail(Errc::kUnavailable, "the learner still lacks " + entries + "; retry later");
  }
  return {};
}

Result<LogId> Core::State::change_membership(std::span<const MemberChange> changes,
                                             LeaveJoint leave) {
  TRY(may_reconfigure());
  if (membership().joint()) {
    return fail(Errc::kUnavailable, "the group is between two memberships; retry");
  }
  TRY_ASSIGN(joint, enter_joint(membership(), changes, leave));
  TRY(check_promotions(joint));
  // If no voter changes, majorities stay the same and one entry is enough.
  if (joint.voters == joint.outgoing) {
    TRY_ASSIGN(simple, change_simply(membership(), changes));
    return append_membership(simple);
  }
  return append_membership(joint);
}

Result<LogId> Core::State::leave_joint_membership() {
  TRY(may_reconfigure());
  TRY_ASSIGN(left, leave_joint(membership()));
  return append_membership(left);
}

LogId Core::State::append_membership(const Membership& next) {
  Entry entry;
  entry.header.kind = EntryKind::kMembership;
  entry.payload = encode(next);
  const LogId id = accept(std::move(entry));
  configs.append(id.index, next);
  refresh_progress();
  return id;
}

void Core::State::refresh_progress() {
  Leader* const leader = leading();
  if (leader == nullptr) return;
  // Keep a removed member until it has the entry that removes it and knows that this entry is
  // committed. Otherwise it would continue to campaign.
  const Membership& committed = configs.at(std::max(commit, configs.oldest_index())).membership;
  std::erase_if(leader->progress, [&](const auto& peer) {
    return !membership().contains(peer.first) && !committed.contains(peer.first);
  });
  leader->members_leave = std::ranges::any_of(
      leader->progress, [&](const auto& peer) { return !membership().contains(peer.first); });
  for (const ReplicaId& replica : membership().members()) {
    if (replica == self) continue;
    const auto known = leader->progress.find(replica);
    if (known == leader->progress.end()) {
      leader->progress.emplace(
          replica, Progress(++last_session, log.last().index.next(),
                            Inflights::Limits{.messages_max = options.inflight_messages_max,
                                              .bytes_max = options.inflight_bytes_max}));
    } else if (!committed.contains(replica)) {
      // It was about to leave, so the host may have dropped the snapshot that it waits for.
      known->second.become_probe();
    } else {
      continue;
    }
    // It has an election timeout to reply before it counts as silent.
    leader->progress.at(replica).set_recently_active();
  }
  if (leader->transfer && !membership().is_voter(leader->transfer->to)) leader->transfer.reset();
  sends_due = true;
}

void Core::State::on_membership_committed() {
  Leader* const leader = leading();
  // Wait until the newest configuration and this leader's first entry are committed.
  const bool open = configs.latest().index > commit && !mutant(Mutant::kJointLeftUncommitted);
  if (leader == nullptr || commit < leader->start || open) return;
  if (membership().joint()) {
    if (!membership().auto_leave) return;
    auto left = leave_joint(membership());
    CHECK(left.has_value());
    append_membership(*left);
    // The new voters may already hold the entry. (A group of one does not: its own flush is open.)
    advance_commit();
    return;
  }
  let_members_go();
  if (!membership().is_voter(self)) hand_over_and_step_down();
}

void Core::State::let_members_go() {
  Leader* const leader = leading();
  const Index changed = configs.latest().index;
  if (leader == nullptr || !leader->members_leave) return;
  if (changed > commit || membership().joint()) return;
  leader->members_leave = false;
  std::erase_if(leader->progress, [&](const auto& peer) {
    const auto& [replica, progress] = peer;
    if (membership().contains(replica)) return false;
    // It has the entry that removes it; the heartbeat says that this entry is committed.
    if (progress.match() >= changed) {
      send_heartbeat(replica, progress);
      return true;
    }
    // Do not wait for a member that is far behind.
    const bool far = changed > progress.next() + options.promotion_lag_max;
    const bool waits = !far && progress.state() != ProgressState::kSnapshot;
    leader->members_leave = leader->members_leave || waits;
    return !waits;
  });
}

void Core::State::forget_stalled_leavers() {
  Leader* const leader = leading();
  if (!leader->members_leave || configs.latest().index > commit) return;
  std::erase_if(leader->progress, [&](const auto& peer) {
    const bool takes = peer.second.state() == ProgressState::kReplicate;
    return !membership().contains(peer.first) && !(takes && peer.second.recently_active());
  });
}

// A removed leader leads until the configuration without it is committed. It tells the others that
// it is, and asks the voter with the longest log to campaign (thesis 4.2.2).
void Core::State::hand_over_and_step_down() {
  Leader* const leader = leading();
  send_heartbeats();
  const ReplicaId* successor = nullptr;
  Index best;
  for (const auto& [replica, progress] : leader->progress) {
    if (!membership().is_voter(replica) || progress.match() < commit) continue;
    if (successor == nullptr || progress.match() > best) {
      successor = &replica;
      best = progress.match();
    }
  }
  if (successor != nullptr) send(*successor, TimeoutNow{.term = hard_state.term});
  become_follower(hard_state.term, std::nullopt);
}

}  // namespace lignum::raft
