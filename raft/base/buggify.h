#pragma once

// Buggify points: rare but legal behavior that the simulator can enable, as in FoundationDB.
//
// Where the code has two correct choices (take a fast path or not, reject or accept, use a small or
// a large batch), it calls buggify(...) to decide whether to take the rare one. Only performance
// may depend on the result.
//
// Only the deterministic simulator installs a BuggifyDecider, on its own thread and driven by its
// seed, so it tests the same code that runs in production. In production a point costs one
// thread-local load and a branch (docs/design/0005-buggify.md).

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <utility>

namespace lignum {

// One value per point, that is, per rare choice. The name is the layer (Raft, Storage, Server or
// Net) followed by the rare behavior, which kBuggifyPoints describes.
enum class Buggify : std::uint8_t {
  kRaftShortFetch,
  kRaftShortSupply,
  kRaftWindowFull,
  kRaftProbeAgain,
  kRaftForceSnapshot,
  kRaftEarlyElection,
  kRaftEarlyHeartbeat,
  kRaftProposalRefused,
  kRaftMessageDropped,
  kStorageEarlyRoll,
  kStorageEarlyFlush,
  kStorageNotPrepared,
  kStorageCacheMiss,
  kStorageCacheEvicted,
  kStorageMarkerDelayed,
  kStorageShortRead,
  kStorageNothingToClean,
  kStorageSmallStateFile,
  kStorageSmallChunk,
  kServerCheckpointNow,
  kServerFreshSnapshotFile,
  kServerMarkerNow,
  kServerLateLaunch,
  kServerRecentForgotten,
  kServerFetchWaits,
  kServerAppendAbandoned,
  kServerAppendQueued,
  kServerWaitersFull,
  kServerReadsFull,
  kServerParkFull,
  kServerTailPaced,
  kServerShortRead,
  kServerProducerBlock,
  kServerEntriesDropped,
  kNetBatchClosed,
  kNetOneInFlight,
  kNetRetryAtOnce,
  kNetShortAttempt,
  kNetShortRead,
  kNetNoWait,
  kNetConnectionBusy,
  kServerShortSlice,
};

// The name of a point, and a description of the rare behavior that it enables.
struct BuggifyPoint {
  Buggify point = {};
  std::string_view name;
  std::string_view what;
};

// The descriptions use these terms. The tail cache holds a log's newest entries in memory, whereas
// a tail is a client that reads several shards in time order. A sync marker records in the log how
// far the log was flushed. To clean a segment is to remove its deleted records. A checkpoint writes
// a Raft group's state to LevelDB.
inline constexpr std::array<BuggifyPoint, 42> kBuggifyPoints = {{
    {.point = Buggify::kRaftShortFetch,
     .name = "raft-short-fetch",
     .what = "the leader fetches one entry at a time"},
    {.point = Buggify::kRaftShortSupply,
     .name = "raft-short-supply",
     .what = "only the first entry fetched for a follower is sent"},
    {.point = Buggify::kRaftWindowFull,
     .name = "raft-window-shut",
     .what = "the in-flight window is treated as full"},
    {.point = Buggify::kRaftProbeAgain,
     .name = "raft-probe-again",
     .what = "an up-to-date follower is probed again"},
    {.point = Buggify::kRaftForceSnapshot,
     .name = "raft-snapshot-anyway",
     .what = "a follower is sent a snapshot although entries would suffice"},
    {.point = Buggify::kRaftEarlyElection,
     .name = "raft-early-election",
     .what = "an election timeout is the shortest allowed"},
    {.point = Buggify::kRaftEarlyHeartbeat,
     .name = "raft-early-heartbeat",
     .what = "a leader sends heartbeats before they are due"},
    {.point = Buggify::kRaftProposalRefused,
     .name = "raft-proposal-refused",
     .what = "the leader rejects a proposal as overloaded"},
    {.point = Buggify::kRaftMessageDropped,
     .name = "raft-message-dropped",
     .what = "an outgoing message is dropped"},
    {.point = Buggify::kStorageEarlyRoll,
     .name = "storage-early-roll",
     .what = "the log rolls to the next segment before it must"},
    {.point = Buggify::kStorageEarlyFlush,
     .name = "storage-early-flush",
     .what = "a flush starts while another is in progress"},
    {.point = Buggify::kStorageNotPrepared,
     .name = "storage-not-prepared",
     .what = "the next segment seems not to be ready"},
    {.point = Buggify::kStorageCacheMiss,
     .name = "storage-cache-miss",
     .what = "a tail cache lookup misses"},
    {.point = Buggify::kStorageCacheEvicted,
     .name = "storage-cache-evicted",
     .what = "the tail cache is cleared"},
    {.point = Buggify::kStorageMarkerDelayed,
     .name = "storage-marker-delayed",
     .what = "a sync marker is delayed"},
    {.point = Buggify::kStorageShortRead,
     .name = "storage-short-read",
     .what = "a read of the log returns one entry"},
    {.point = Buggify::kStorageNothingToClean,
     .name = "storage-nothing-to-clean",
     .what = "there is no segment to clean this time"},
    {.point = Buggify::kStorageSmallStateFile,
     .name = "storage-small-state-file",
     .what = "a new hard state file has capacity for only one group"},
    {.point = Buggify::kStorageSmallChunk,
     .name = "storage-small-chunk",
     .what = "a snapshot file chunk is closed early"},
    {.point = Buggify::kServerCheckpointNow,
     .name = "server-checkpoint-now",
     .what = "a checkpoint begins before it is due"},
    {.point = Buggify::kServerFreshSnapshotFile,
     .name = "server-fresh-image",
     .what = "a new snapshot file is written before it is sent"},
    {.point = Buggify::kServerMarkerNow,
     .name = "server-marker-now",
     .what = "a group counts as idle at once"},
    {.point = Buggify::kServerLateLaunch,
     .name = "server-late-launch",
     .what = "a flush starts only after committed entries are applied"},
    {.point = Buggify::kServerRecentForgotten,
     .name = "server-recent-forgotten",
     .what = "no applied entry is kept for followers"},
    {.point = Buggify::kServerFetchWaits,
     .name = "server-fetch-waits",
     .what = "a follower's entries are looked up later"},
    {.point = Buggify::kServerAppendAbandoned,
     .name = "server-append-abandoned",
     .what = "a queued append is dropped as if its connection had closed"},
    {.point = Buggify::kServerAppendQueued,
     .name = "server-append-queued",
     .what = "an append is queued although there is capacity"},
    {.point = Buggify::kServerWaitersFull,
     .name = "server-waiters-full",
     .what = "too many appends wait"},
    {.point = Buggify::kServerReadsFull,
     .name = "server-reads-full",
     .what = "too many reads wait"},
    {.point = Buggify::kServerParkFull,
     .name = "server-park-full",
     .what = "a read that could wait returns an empty reply"},
    {.point = Buggify::kServerTailPaced,
     .name = "server-tail-paced",
     .what = "a long poll is held as if its shard had many readers"},
    {.point = Buggify::kServerShortRead,
     .name = "server-short-read",
     .what = "a read returns only one batch"},
    {.point = Buggify::kServerProducerBlock,
     .name = "server-producer-block",
     .what = "producer ids are taken one at a time"},
    {.point = Buggify::kServerEntriesDropped,
     .name = "server-entries-dropped",
     .what = "the log rejects the leader's entries for lack of space"},
    {.point = Buggify::kNetBatchClosed,
     .name = "net-batch-closed",
     .what = "a batch takes no further record"},
    {.point = Buggify::kNetOneInFlight,
     .name = "net-one-in-flight",
     .what = "a producer keeps only one request in flight"},
    {.point = Buggify::kNetRetryAtOnce,
     .name = "net-retry-at-once",
     .what = "a producer tries again without a pause"},
    {.point = Buggify::kNetShortAttempt,
     .name = "net-short-attempt",
     .what = "an attempt to append is given up early"},
    {.point = Buggify::kNetShortRead,
     .name = "net-short-read",
     .what = "a tail requests the minimum read size"},
    {.point = Buggify::kNetNoWait,
     .name = "net-no-wait",
     .what = "a tail does not ask the server to wait"},
    {.point = Buggify::kNetConnectionBusy,
     .name = "net-connection-busy",
     .what = "too many requests are in flight to a node"},
    {.point = Buggify::kServerShortSlice,
     .name = "server-short-slice",
     .what = "a long computation lets other tasks run after one step"},
}};

// kBuggifyPoints must be in the order of the enum.
static_assert([] {
  for (std::size_t i = 0; i < kBuggifyPoints.size(); ++i) {
    if (std::to_underlying(kBuggifyPoints[i].point) != i) return false;
  }
  return true;
}());

// Answers the buggify() calls of one thread: decide() returns true to take the rare choice. Owned
// by the simulator.
class BuggifyDecider {
 public:
  virtual ~BuggifyDecider() = default;
  [[nodiscard]] virtual bool decide(Buggify point) = 0;
};

// The decider of this thread; always null in production.
inline constinit thread_local BuggifyDecider* buggify_decider = nullptr;

// Returns true if the caller should take the rare choice at `point` this time.
[[nodiscard]] inline bool buggify(Buggify point) {
  return buggify_decider != nullptr && buggify_decider->decide(point);
}

// Switches all points off on this thread during its lifetime.
class WithoutBuggify {
 public:
  WithoutBuggify() : before_(std::exchange(buggify_decider, nullptr)) {}
  ~WithoutBuggify() { buggify_decider = before_; }
  WithoutBuggify(const WithoutBuggify&) = delete;
  WithoutBuggify& operator=(const WithoutBuggify&) = delete;

 private:
  BuggifyDecider* before_;
};

}  // namespace lignum
