#pragma once

// Settings of Core (raft/core.h), the Raft state machine of one replica. Times are in ticks; the
// host, which owns the Core and calls its tick(), decides how long a tick is.

#include <cstddef>
#include <cstdint>

#include "raft/base/error.h"

namespace lignum::raft {

using Ticks = std::uint32_t;

// Limit of election_ticks and priority_delay_ticks, so that sums of a few of them fit in Ticks.
inline constexpr Ticks kTicksMax = Ticks{1} << 20;

// Overhead added to each entry's payload size in all byte limits. At least the on-disk size of an
// entry header (checked in server/service/call.cc).
inline constexpr std::size_t kEntryOverheadBytes = 168;

struct Options {
  // The election timeout is randomized between this value and twice this value (thesis 3.4). The
  // only voter of a group campaigns at its first tick.
  Ticks election_ticks = 10;
  Ticks heartbeat_ticks = 1;
  // Added to the election timeout of this replica, so that others usually campaign first.
  Ticks priority_delay_ticks = 0;
  // Enables PreVote (thesis 9.6), so that a partitioned replica does not disrupt the group when it
  // rejoins.
  bool pre_vote = true;
  // Enables CheckQuorum: a leader that does not hear from a quorum for an election timeout steps
  // down (thesis 6.2), and a replica that has recently heard from a leader ignores RequestVote
  // (thesis 4.2.3). The two mechanisms work only together.
  bool check_quorum = true;

  // The most bytes of uncommitted entries on a leader. Further proposals are refused with
  // kOverloaded.
  std::size_t uncommitted_bytes_max = std::size_t{12} << 20;
  // Size limit of one AppendEntries request. A single entry may exceed it.
  std::size_t append_bytes_max = std::size_t{1} << 20;
  // Size limit while probing, when the leader does not know the follower's match index or whether
  // it accepts entries. A follower whose disk is full is probed again after every heartbeat.
  std::size_t probe_bytes_max = std::size_t{64} << 10;
  // Limits on unacknowledged AppendEntries requests per follower.
  std::size_t inflight_messages_max = 64;
  std::size_t inflight_bytes_max = std::size_t{16} << 20;
  // A replica can be promoted to voter only if it lags by at most this many entries (thesis 4.2.1).
  // A new replica lacks the entire log, so it joins as a learner unless the log is this short.
  std::uint64_t promotion_lag_max = 1000;
  // Maximum number of pending ReadIndex requests. Further ones are rejected with kOverloaded.
  std::size_t reads_max = 4096;

  // Seeds election timeouts and read ids. The host derives it from the node, the group and the
  // process start, so that it differs after every restart.
  std::uint64_t seed = 1;
};

// Returns kInvalidArgument, naming the field and its limit, if a setting is out of range.
Result<void> validate(const Options& options);

}  // namespace lignum::raft
