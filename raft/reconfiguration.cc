// Membership changes by joint consensus (thesis 4.1, 4.2.1, 4.2.2, 4.3). Part of Core; see
// core_state.h.

#include <algorithm>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/core_state.h"
#include "raft/entry.h"
#include "raft/leader.h"
#include "raft/membership.h"
#include "raft/messages.h"

namespace lignum::raft {

Result<void> Core::State::may_reconfigure() const {
  const Leader* const leader = leading();
  if (leader == nullptr || leader->transferring()) {
    return fail(Errc::kNotLeader, "this replica is not the leader of its group");
  }
  // Until an entry of this term is committed, an earlier leader's change may still be in progress
  // (Ongaro's 2015 correction to the thesis).
  if (commit < leader->start()) {
    return fail(Errc::kUnavailable, "the new leader has committed nothing yet; retry");
  }
  if (configs.latest().index > commit) {
    return fail(Errc::kUnavailable, "an earlier membership change is not committed yet; retry");
  }
  return {};
}

// A new voter that lacks much of the log would delay every commit that needs it.
Result<void> Core::State::check_promotions(const Membership& joint) const {
  const Leader* const leader = leading();
  for (const ReplicaId& replica : joint.voters) {
    if (std::ranges::binary_search(joint.outgoing, replica)) continue;
    const auto found = leader->followers().find(replica);
    const Index match = found == leader->followers().end() ? Index() : found->second.match();
    const std::uint64_t lacks = log.last().index - match;
    if (lacks <= options.promotion_lag_max) continue;
    const std::string entries = std::to_string(lacks) + " entries";
    if (!membership().contains(replica)) {
      return fail(Errc::kInvalidArgument,
                  "a new replica lacks " + entries +
                      ": add it as a learner first, and promote it once it has caught up");
    }
    return fail(Errc::kUnavailable, "the learner still lacks " + entries + "; retry later");
  }
  return {};
}

Result<LogId> Core::State::change_membership(std::span<const MemberChange> changes,
                                             LeaveJoint leave) {
  TRY(may_reconfigure());
  if (membership().joint()) {
    return fail(Errc::kUnavailable, "the group is in a joint configuration; retry");
  }
  TRY_ASSIGN(joint, enter_joint(membership(), changes, leave));
  TRY(check_promotions(joint));
  // If no voter changes, majorities stay the same and one entry is enough.
  if (joint.voters == joint.outgoing) {
    TRY_ASSIGN(simple, apply_simple_change(membership(), changes));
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
  leading()->update_progress_map(context(), last_session);
  return id;
}

void Core::State::on_membership_committed() {
  Leader* const leader = leading();
  // Wait until the newest configuration and this leader's first entry are committed.
  const bool open = configs.latest().index > commit;
  if (leader == nullptr || commit < leader->start() || open) return;
  if (membership().joint()) {
    if (!membership().auto_leave) return;
    auto left = leave_joint(membership());
    CHECK(left.has_value());
    append_membership(*left);
    // The new voters may already have the entry. (A single-voter group does not, because its own
    // flush is still pending.)
    maybe_commit();
    return;
  }
  leader->drop_removed_members(context());
  if (membership().is_voter(self)) return;
  // A removed leader keeps leading until C_new is committed (thesis 4.2.2). It then broadcasts the
  // commit index and sends TimeoutNow to the voter with the longest log.
  leader->send_heartbeats(context());
  if (const auto best_transferee = leader->best_transferee(context())) {
    send(*best_transferee, TimeoutNow{.term = hard_state.term});
  }
  become_follower(hard_state.term, std::nullopt);
}

}  // namespace lignum::raft
