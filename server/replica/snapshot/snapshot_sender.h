#pragma once

// The sending side of snapshots: SnapshotSender, and the rate limit that all senders of a node
// share.
//
// A snapshot consists of a snapshot file, which holds the group's state at one index, and the
// retained log up to that index, which holds the records. "The core" is the replica's Raft
// algorithm (raft::Core), which decides when a follower needs a snapshot.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/peer/snapshot_messages.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "server/replica/snapshot/checkpoints.h"
#include "storage/format/feature_level.h"
#include "storage/log/transferable_log.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

// The rate limit for the snapshots that a node sends, for all groups and followers together. It
// leaves disk and network capacity for appends. A leaky bucket (GCRA, ITU-T I.371 annex A) with a
// burst of a tenth of a second. May be called from any thread.
class TransferRateLimiter {
 public:
  static constexpr std::uint64_t kBytesPerSecond = std::uint64_t{100} << 20;

  // A rate of 0 means no limit.
  explicit TransferRateLimiter(std::uint64_t bytes_per_second) : rate_(bytes_per_second) {}
  void set_rate(std::uint64_t bytes_per_second) { rate_ = bytes_per_second; }

  // Returns true, and counts `bytes` against the limit, if they may be sent now. Otherwise the
  // caller retries later.
  [[nodiscard]] bool take(std::size_t bytes, MonotonicTime now);

 private:
  static constexpr Duration kBurst = 100 * kMillisecond;

  std::atomic<std::uint64_t> rate_;
  // The time at which the bytes sent so far conform to the rate.
  std::atomic<MonotonicTime> paid_at_ = MonotonicTime();
};

// Sends snapshots to followers: the leader's newest snapshot file and the retained log up to it
// (invariant D3). The leader announces the snapshot with an offer message. The follower then
// requests each chunk with a pull message (net/peer/snapshot_messages.h). One chunk per follower is
// read at a time, so memory use is bounded by the number of members.
//
//     want ── open the snapshot file ── offer, repeated until the first pull
//             pull ── read ── chunk, within the node's rate limit (TransferRateLimiter)
//
// A transfer has succeeded when the core no longer has the follower in ProgressState::kSnapshot. It
// fails after kIdleTicks calls of tick() without a pull; the core then requests it again.
//
// During a transfer the log after the snapshot file is not deleted (pinned()), because the follower
// needs it next. Owned by a replica; called on its reactor.
class SnapshotSender {
 public:
  // A transfer fails after this many ticks without a message from the follower.
  static constexpr std::uint32_t kIdleTicks = 60;
  // The number of ticks between offers until the first pull.
  static constexpr std::uint32_t kOfferTicks = 5;
  // A follower that lacks this many compressed segments gets a snapshot instead of their entries.
  static constexpr double kSegmentsForSnapshot = 2;
  // After a transfer, the follower gets entries for this long, if the log still has them. Whatever
  // keeps snapshots from succeeding or from catching up then only slows the follower down.
  static constexpr Duration kPauseAfterTransfer = 30 * kSecond;

  struct Deps {
    GroupId group;
    // Distinguishes this group from an earlier one that had the same id.
    GroupIncarnation incarnation;
    Env& env;
    const storage::TransferableLog& log;
    // Provides the newest snapshot file.
    const Checkpoints& checkpoints;
    std::size_t chunk_bytes = net::kSnapshotChunkBytes;
    // The node's rate limit.
    TransferRateLimiter& pace;
    // Called to request a new snapshot file if there is none, or if the log does not reach the
    // newest one.
    CopyableFunction<void()> need_snapshot_file;
    // Called when a transfer has failed. The replica tells the core (Core::on_snapshot_sent), which
    // retries.
    CopyableFunction<void(const raft::SendSnapshot&)> failed;
    // Called if the log is corrupt, in which case this replica must not lead any longer.
    CopyableFunction<void(const Error&)> on_corruption;
    // Returns the feature level that this node may write.
    CopyableFunction<FeatureLevel()> feature_level;
  };
  explicit SnapshotSender(Deps deps);

  // Returns true if a snapshot serves the follower faster than the entries of `fetch`, because it
  // sends column files as they are. If only a newer snapshot file would, requests one.
  [[nodiscard]] bool takes_over(const raft::Fetch& fetch);
  // Starts the transfer that the Raft core has requested for a follower. If the newest snapshot
  // file ends before `desired`, tries to get a new one first.
  void want(const raft::SendSnapshot& request, Index desired);
  // Handles a follower's request for the next chunk.
  void on_pull(net::SnapshotPull pull);
  // Called on every Raft tick, with this replica's core. Repeats offers, serves pulls that waited
  // for the rate limit, and ends the transfers that have finished or timed out.
  void tick(const raft::Core& core);
  // Ends all transfers. Called when this replica stops leading.
  void clear() {
    transfers_.clear();
    paused_until_.clear();
  }
  // True if no transfer is in progress.
  [[nodiscard]] bool idle() const { return transfers_.empty(); }

  // Returns the lowest index of the snapshots being sent, or nullopt if there is none. Log entries
  // above that index must not be deleted.
  [[nodiscard]] std::optional<Index> pinned() const;
  // Number of snapshots that followers have installed or did not need.
  [[nodiscard]] std::uint64_t sent() const { return sent_; }
  // True if a disk read is running, perhaps for a transfer that has ended.
  [[nodiscard]] bool reading() const { return reads_started_ != reads_done_; }
  // The number of completed disk reads, by which the replica detects a stuck disk.
  [[nodiscard]] std::uint64_t reads_done() const { return reads_done_; }

 private:
  struct Transfer {
    raft::SendSnapshot request;
    // Distinguishes this transfer from later ones to the same follower.
    std::uint64_t number = 0;
    std::uint32_t idle_ticks = 0;
    bool pulled = false;
    // A chunk is being read, or the snapshot file is being opened.
    bool busy = false;
    // A running checkpoint kept want() from requesting a snapshot file. open() completes after that
    // checkpoint, and makes the request then.
    bool needs_newer_file = false;
    std::shared_ptr<const storage::SnapshotFileSource> snapshot_file;
    raft::Snapshot snapshot;
    // A pull that waits for the rate limit. Served at a later tick.
    std::optional<net::SnapshotPull> held;
  };

  void open(Transfer& transfer);
  void report_timeout(const Transfer& transfer) const;
  void opened(Transfer& transfer, std::shared_ptr<const storage::SnapshotFileSource> snapshot_file,
              const raft::Membership& membership);
  // Called every tick. Returns false if the follower is silent for too long.
  [[nodiscard]] bool advance_transfer(Transfer& transfer, const raft::Core& core);
  void offer(const Transfer& transfer, const raft::Core& core);
  void serve(Transfer& transfer, net::SnapshotPull pull);
  void send_position(Transfer& transfer, net::SnapshotPull pull);
  void send_log(Transfer& transfer, const net::SnapshotPull& pull);
  void send_snapshot_file(Transfer& transfer, const net::SnapshotPull& pull);
  // Runs `read` on the pool, then sends `body`.
  template <class Body>
  void send_later(Transfer& transfer, const std::shared_ptr<Body>& body, Work read);
  Transfer* find(const ReplicaId& to, std::uint64_t number);
  template <class Body>
  void send(Body body);

  const GroupId group_;
  const GroupIncarnation incarnation_;
  Env& env_;
  const storage::TransferableLog& log_;
  const Checkpoints& checkpoints_;
  const std::size_t chunk_bytes_;
  TransferRateLimiter& pace_;
  CopyableFunction<void()> need_snapshot_file_;
  CopyableFunction<void(const raft::SendSnapshot&)> failed_;
  CopyableFunction<void(const Error&)> corrupt_;
  CopyableFunction<FeatureLevel()> feature_level_;
  ReplicaId self_;
  // See kPauseAfterTransfer.
  std::map<ReplicaId, MonotonicTime> paused_until_;
  std::map<ReplicaId, Transfer> transfers_;
  std::uint64_t last_number_ = 0;
  std::uint64_t sent_ = 0;
  std::uint64_t reads_started_ = 0;
  std::uint64_t reads_done_ = 0;
  Lifetime lifetime_;
};

}  // namespace lignum::server
