#include "raft/quorum.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <functional>
#include <optional>
#include <span>

#include "raft/base/check.h"
#include "raft/base/types.h"
#include "raft/membership.h"

namespace lignum::raft {

Index committed_index(std::span<const ReplicaId> voters, const MatchOf& match) {
  if (voters.empty()) return kMaxIndex;
  std::array<Index, kMembersMax> held{};
  CHECK(voters.size() <= held.size());
  std::ranges::transform(voters, held.begin(),
                         [&](const ReplicaId& voter) { return match(voter).value_or(Index()); });
  // With a majority of m voters, the m-th highest index is the highest that a majority holds.
  const auto first = held.begin();
  const auto rank = static_cast<std::ptrdiff_t>(quorum_size(voters.size())) - 1;
  const auto end = first + static_cast<std::ptrdiff_t>(voters.size());
  std::nth_element(first, first + rank, end, std::greater<>());
  return *(first + rank);
}

VoteResult vote_result(std::span<const ReplicaId> voters, const VoteOf& vote) {
  std::size_t yes = 0;
  std::size_t open = 0;
  for (const ReplicaId& voter : voters) {
    const std::optional<bool> reply = vote(voter);
    if (!reply) {
      ++open;
    } else if (*reply) {
      ++yes;
    }
  }
  const std::size_t majority = quorum_size(voters.size());
  if (yes >= majority) return VoteResult::kWon;
  return yes + open >= majority ? VoteResult::kPending : VoteResult::kLost;
}

Index committed_index(const Membership& membership, const MatchOf& match) {
  return std::min(committed_index(membership.voters, match),
                  committed_index(membership.outgoing, match));
}

VoteResult vote_result(const Membership& membership, const VoteOf& vote) {
  const VoteResult incoming = vote_result(membership.voters, vote);
  const VoteResult outgoing = vote_result(membership.outgoing, vote);
  if (incoming == outgoing) return incoming;
  // If one set has lost, the other cannot change the result.
  const bool lost = incoming == VoteResult::kLost || outgoing == VoteResult::kLost;
  return lost ? VoteResult::kLost : VoteResult::kPending;
}

}  // namespace lignum::raft
