#pragma once

// Counters of in-progress requests, used to detect leaks.

#include <cstdint>
#include <string>

namespace lignum::server {

// The in-progress requests of a Raft group and the memory that they use. Each count has a limit at
// which the group refuses requests. All counts must be zero when no request is in progress;
// otherwise there is a leak, which eventually makes the group refuse requests.
struct PendingRequestCounts {
  // Callers that wait until an entry is applied.
  std::uint64_t entries_awaited = 0;
  // Reads that wait until the leader has confirmed that it still leads.
  std::uint64_t reads_unconfirmed = 0;
  // Reads that wait for new records.
  std::uint64_t reads_parked = 0;
  // Appends that wait for space in the log or for their shard to open, and their size.
  std::uint64_t appends_queued = 0;
  std::uint64_t queued_bytes = 0;
  // Record batches and shard deletions that the leader has accepted but not applied yet.
  std::uint64_t in_flight = 0;
  // Entries from the leader that wait until a log segment is ready for them.
  std::uint64_t incoming_bytes = 0;
  // Uncommitted entries, and messages that followers have not acknowledged.
  std::uint64_t uncommitted_bytes = 0;
  std::uint64_t unanswered_bytes = 0;
  // Clients that wait for a producer id.
  std::uint64_t producers_waiting = 0;
  friend bool operator==(const PendingRequestCounts&, const PendingRequestCounts&) = default;
};

// Returns text such as "3 reads parked, 200 queued bytes"; empty if all are zero.
[[nodiscard]] std::string describe(const PendingRequestCounts& work);

}  // namespace lignum::server
