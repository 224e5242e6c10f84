#pragma once

// Quorum computations for simple and joint configurations.
//
// The empty set wins every vote and commits every index. A joint decision is therefore the
// conjunction of both votes, and the minimum of both commit indexes (thesis 4.3). A group always
// has voters, so the empty set never decides alone. The functions are pure, thread-safe and do not
// allocate.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <span>

#include "raft/base/function_ref.h"
#include "raft/base/types.h"
#include "raft/membership.h"

namespace lignum::raft {

enum class VoteResult : std::uint8_t {
  kPending,  // not decided yet
  kWon,      // a majority granted the vote
  kLost,     // a majority is no longer possible
};

// Size of a majority of `voters`; 0 for no voters.
[[nodiscard]] constexpr std::size_t quorum_size(std::size_t voters) {
  return voters == 0 ? 0 : voters / 2 + 1;
}

// The index that a voter is known to hold durably; none counts as 0. Called once for each voter.
using MatchOf = FunctionRef<std::optional<Index>(const ReplicaId&)>;
// A voter's reply; none if it has not replied yet. Called once for each voter.
using VoteOf = FunctionRef<std::optional<bool>(const ReplicaId&)>;

// The highest index that a majority holds; kMaxIndex for the empty set. At most kMembersMax
// voters (CHECKed).
inline constexpr Index kMaxIndex{std::numeric_limits<Index::rep>::max()};
[[nodiscard]] Index committed_index(std::span<const ReplicaId> voters, const MatchOf& match);
[[nodiscard]] VoteResult vote_result(std::span<const ReplicaId> voters, const VoteOf& vote);

// The decision of a configuration, joint or not.
[[nodiscard]] Index committed_index(const Membership& membership, const MatchOf& match);
[[nodiscard]] VoteResult vote_result(const Membership& membership, const VoteOf& vote);

}  // namespace lignum::raft
