// Who belongs to a replica's group, and who leads it, at somebody's wish. Part of Replica; see
// replica.h.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <span>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/mutant.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/membership.h"
#include "server/base/ports.h"
#include "server/replica/replica.h"
#include "server/replica/upkeep.h"
#include "storage/log/log.h"

namespace lignum::server {

namespace {

// More than any encoded membership takes.
constexpr std::size_t kMembershipBytes = std::size_t{8} << 10;
constexpr std::int64_t kLeavePatienceUs = 5'000'000;

}  // namespace

Result<LogId> Replica::change_membership(std::span<const raft::MemberChange> changes) {
  if (!admitting()) return std::unexpected(refusal());
  if (room(kMembershipBytes, EntryUse::kGivesSpaceBack) != storage::Room::kReady) {
    return fail(Errc::kUnavailable, "the log has no room for a change of members; retry");
  }
  auto id = core_.change_membership(changes);
  // At once: what is proposed next is stamped when it is proposed, and this when it is staged.
  if (id) {
    drain();
    schedule_pump();
  }
  return id;
}

bool Replica::alone() const {
  const raft::Membership& members = core_.membership();
  return !members.joint() && members.learners.empty() && members.voters.size() == 1 &&
         members.voters.front() == core_.self();
}

std::optional<NodeId> Replica::other_leader() const {
  const auto leader = core_.leader();
  if (!leader || *leader == core_.self()) return std::nullopt;
  return leader->node;
}

void Replica::answer_leave(const net::LeaveRequest& request) {
  const auto answer = [this, request](const Result<void>& current) {
    const raft::Membership& committed = machine_.config().membership;
    if (!current || committed.joint() || committed.contains(request.from)) return;
    if (core_.membership().contains(request.from)) return;
    ports_.send({.group = group_,
                 .incarnation = incarnation_,
                 .body = net::LeaveReply{.from = core_.self(), .to = request.from}});
  };
  if (mutant(Mutant::kLeaveNotConfirmed)) return answer({});
  if (admitting()) confirm_read(ports_.now().monotonic_us + kLeavePatienceUs, answer);
}

void Replica::gone(NodeId node) {
  const auto leader = core_.leader();
  if (quiet() || !damage_.empty() || !leader || leader->node != node) return;
  ended_leader_ = node;
  ended_term_ = core_.term();
  core_.forget_leader();
  schedule_pump();
  const std::vector<ReplicaId>& voters = core_.membership().voters;
  const auto self = std::ranges::find(voters, core_.self());
  if (self == voters.end()) return;
  // One after the other, so that they do not split the votes. Who is first differs by group: the
  // groups of a node that ended spread over the others.
  const auto place = static_cast<std::uint64_t>(self - voters.begin()) + group_.value();
  campaign_at_ = ports_.now().monotonic_us + kSuccessorNoticeUs +
                 static_cast<std::int64_t>(place % voters.size()) * kSuccessorPaceUs;
  campaigns_left_ = kSuccessorCampaigns;
  wake_by(*campaign_at_);
}

std::optional<std::int64_t> Replica::campaign_if_due(const Now& now) {
  if (!campaign_at_ || now.monotonic_us < *campaign_at_) return campaign_at_;
  campaign_at_.reset();
  // In a new term somebody collects votes already.
  if (core_.leader() || core_.term() != ended_term_ || campaigns_left_ == 0) return std::nullopt;
  --campaigns_left_;
  core_.campaign();
  schedule_pump();
  const auto voters = static_cast<std::int64_t>(core_.membership().voters.size());
  campaign_at_ = now.monotonic_us + voters * kSuccessorPaceUs;
  return campaign_at_;
}

Result<void> Replica::transfer_leadership(ReplicaId to) {
  if (!admitting()) return std::unexpected(refusal());
  TRY(core_.transfer_leadership(to));
  schedule_pump();
  return {};
}

}  // namespace lignum::server
