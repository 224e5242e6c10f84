#pragma once

// Settings of a Raft core. Times are ticks; the host decides how long a tick is.

#include <cstddef>
#include <cstdint>

#include "raft/base/error.h"

namespace lignum::raft {

using Ticks = std::uint32_t;

// Limit of election_ticks and priority_delay_ticks, so that sums of a few of them fit in Ticks.
inline constexpr Ticks kTicksMax = Ticks{1} << 20;

// Counted for each entry beside its payload, wherever bytes are limited. Not less than the entry's
// header takes on disk (server/service/call.cc compares).
inline constexpr std::size_t kEntryOverheadBytes = 168;

struct Options {
  // A follower that has heard no leader for this long, plus a random part of up to the same length,
  // campaigns. The only voter of a group campaigns at its first tick.
  Ticks election_ticks = 10;
  Ticks heartbeat_ticks = 1;
  // Added to the election timeout of this replica, so that others usually campaign first.
  Ticks priority_delay_ticks = 0;
  // Run a pre-vote before a campaign (thesis 9.6), so that a replica that was cut off does not
  // disturb the group when it returns.
  bool pre_vote = true;
  // A leader that hears from no majority for an election timeout steps down (thesis 6.2), and a
  // replica that hears from a leader refuses to vote (thesis 4.2.3). The two work only together.
  bool check_quorum = true;

  // Proposals above this limit are refused with kOverloaded.
  std::size_t uncommitted_bytes_max = std::size_t{12} << 20;
  // Limit of one AppendEntries. A single entry may exceed it.
  std::size_t append_bytes_max = std::size_t{1} << 20;
  // The same while the leader does not know what the follower holds, or whether it accepts
  // anything. A follower whose disk is full is probed again after every heartbeat.
  std::size_t probe_bytes_max = std::size_t{64} << 10;
  // AppendEntries to one follower that have no reply yet.
  std::size_t inflight_messages_max = 64;
  std::size_t inflight_bytes_max = std::size_t{16} << 20;
  // A replica can become a voter only if it lacks at most this many entries (thesis 4.2.1). A new
  // replica lacks the whole log, so it joins as a learner unless the log is this short.
  std::uint64_t promotion_lag_max = 1000;
  // Reads that wait for confirmation. Further ones are refused with kOverloaded.
  std::size_t reads_max = 4096;

  // Source of random election timeouts and of read ids. The host mixes node, group and start of the
  // process into it, so that it differs at every start.
  std::uint64_t seed = 1;
};

// Returns kInvalidArgument and names the field and the limit that it breaks.
Result<void> validate(const Options& options);

}  // namespace lignum::raft
