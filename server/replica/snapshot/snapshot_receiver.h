#pragma once

// The receiving side of Raft snapshots; snapshot_sender.h is the leader's side.
//
// A snapshot consists of a snapshot file, which holds the group's state at one index, and the
// retained log up to that index, which holds the records. The retained log is the part of the log
// that retention has not deleted; it is stored in files called segments. The leader offers the
// snapshot, and the follower pulls it. Received data is staged: written to temporary files next to
// the live ones.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/peer/snapshot_messages.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/replica/log_writer.h"
#include "server/replica/snapshot/checkpoints.h"
#include "storage/format/feature_level.h"
#include "storage/format/log_position.h"
#include "storage/log/log_reader.h"
#include "storage/log/staged_log.h"
#include "storage/log/transferable_log.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

// The key-value pairs of a group's state, in the order of its snapshot file.
using StatePairs = std::vector<std::pair<std::string, std::string>>;

// Receives a snapshot on a follower: requests it in chunks, then stages, verifies and installs it
// (invariant D3).
//
//     offer ── position ── log chunks ── snapshot file chunks ── verify ── ready
//                │         (storage/log/staged_log.h, storage/node/snapshot_file_transfer.h)
//                └─ this log is kept up to the last segment whose end the leader's log also has
//
// In the position step, the follower lists the ends of its segments and of its staged log, and the
// leader chooses the point after which it sends entries. Lost chunks are requested again; duplicate
// and late ones are ignored. Staged entries carry the group's hash chain, so the snapshot of
// another leader can continue after them. Staged files have no effect until the replica switches to
// them (TransferableLog::take_restore). When the snapshot is complete, Deps::ready passes it to the
// replica's Raft algorithm (raft::Core), which decides whether to install it. To install it, the
// replica calls these in order:
//
//     accept() ── restore_work(), whose result the LogWriter runs ── finish()
//
// If the log does not fit on the disk, the receiver fetches the snapshot file ahead of it, so that
// the replica can remove the records that were deleted while it was away (Deps::make_room).
//
// Owned by a replica; called on its reactor. A failed write to the staged files ends the transfer,
// unless making room may still help.
class SnapshotReceiver {
 public:
  // A chunk that has not arrived after this many Raft ticks is requested again.
  static constexpr std::uint32_t kRetryTicks = 10;
  // After this many Raft ticks without a message the transfer is abandoned. The staged part of the
  // log is kept, unless it was allowed to take the space for appends.
  static constexpr std::uint32_t kGiveUpTicks = 200;
  // How often in a row a chunk is requested again because there was no disk space for it.
  // Compression often frees some, but a snapshot that cannot fit must give its space back to the
  // other groups.
  static constexpr std::uint32_t kSpaceRetriesMax = 30;

  struct Deps {
    GroupId group;
    // Distinguishes this group from an earlier one that had the same id.
    GroupIncarnation incarnation;
    Env& env;
    storage::TransferableLog& log;
    const storage::LogReader& reader;
    // Provides the directory of the group's snapshot files.
    const Checkpoints& checkpoints;
    // Called on the reactor when the whole snapshot has been received and verified. During this
    // call the replica may call accept(); otherwise the staged log is kept.
    CopyableFunction<void(const net::SnapshotOffer&)> ready;
    // Returns the feature level that this node may write.
    CopyableFunction<FeatureLevel()> feature_level;
    // Called with the snapshot's state, at most once for an offer, if the disk is full. `shared` is
    // the local entry that the staged log continues.
    CopyableFunction<void(const StatePairs&, const net::SnapshotOffer&, LogId shared)> make_room;
  };
  explicit SnapshotReceiver(Deps deps);

  // Handles an offer or a chunk; ignores other messages. `term` and `commit` are those of this
  // replica. If a snapshot's last index is not above `commit`, no chunk is needed and `ready` is
  // called immediately.
  void receive(net::PeerMessage message, Term term, Index commit);
  // Called every Raft tick with the replica's commit index. Drives retries and timeouts.
  void tick(Index commit);

  // True while a snapshot that this replica needs is being received.
  [[nodiscard]] bool receiving() const { return offer_.has_value(); }
  // True from a transfer that fails for lack of space until the replica has caught up.
  [[nodiscard]] bool lacks_space() const { return unfitting_transfers_ > 0; }
  // True once three transfers have failed for lack of space although Deps::make_room had run. That
  // takes a few minutes, in which the node's other groups have freed what they can.
  [[nodiscard]] bool keeps_lacking_space() const { return space_failures_ >= 3; }
  // Returns the index of the last log entry received so far, or 0 if no snapshot is being received.
  [[nodiscard]] Index received() const { return offer_ && positioned_ ? received_ : Index(); }

  // Reports that raft::Core will install the snapshot, which ends with the entry `last`. May be
  // called only from within Deps::ready.
  void accept(LogId last);
  // True during Deps::ready and, if the snapshot is accepted, until finish(). All messages are
  // ignored meanwhile.
  [[nodiscard]] bool installing() const { return installing_ != nullptr; }
  // Returns the disk operations that durably replace the live log and snapshot files with the
  // staged ones. Call it once, after accept().
  [[nodiscard]] LogWriter::Restore restore_work();
  // Replaces the state of `machine` with that of the snapshot. Call it after restore_work() has
  // been executed. Returns the snapshot's last entry, with its timestamp and hash chain. Fails with
  // kCorrupt if the state cannot be decoded.
  [[nodiscard]] Result<AppliedPosition> finish(StateMachine& machine);
  // Number of snapshots installed.
  [[nodiscard]] std::uint64_t installed() const { return installed_; }

  // Deletes the staged files and ignores all further messages.
  void stop();

 private:
  // The staged files. Shared with the work that runs on the background thread pool.
  struct Staged {
    std::unique_ptr<storage::StagedLog> log;
    std::unique_ptr<storage::StagedSnapshotFile> snapshot_file;
    std::uint64_t snapshot_file_bytes = 0;
  };

  struct Installing {
    // The staged log. Null until raft::Core has accepted the snapshot, and after restore_work().
    std::unique_ptr<storage::StagedLog> stage;
    AppliedPosition position;
    bool accepted = false;
    StatePairs pairs;
  };

  void on_offer(const net::SnapshotOffer& offer, Index commit);
  void on_log(net::SnapshotLogChunk chunk);
  void on_column_file(const storage::ColumnFilePart& part);
  void on_snapshot_file(const net::SnapshotFileChunk& chunk);
  void offer_to_core(const net::SnapshotOffer& offer);
  [[nodiscard]] bool matches_offer(const ReplicaId& from, std::uint64_t session,
                                   LogId snapshot) const;
  void pull();
  void pull_nothing();
  void send(net::SnapshotPull pull);
  void begin_at(const storage::LogPosition& after);
  // Runs `work` on the staged files, then `then`. Gives up if `work` fails.
  void run(Work work, CopyableFunction<void()> then, Pool pool = Pool::kBackground);
  // Returns true if the step that has failed with `error` is to be repeated by tick().
  [[nodiscard]] bool retries(const Error& error);
  void make_room();
  void verify();
  // Makes the staged snapshot file durable, and verifies that it matches the offer. Adds its pairs
  // to `pairs`, unless that is null.
  [[nodiscard]] static Result<void> check_snapshot_file(Staged& staged, const Deps& deps,
                                                        const net::SnapshotOffer& offer,
                                                        StatePairs* pairs);
  [[nodiscard]] bool wants_snapshot_file() const;
  void give_up(const Error& why);
  void drop_snapshot_file();
  void drop_log();
  void drop_all();
  void verified();

  const Deps deps_;
  std::shared_ptr<Staged> staged_ = std::make_shared<Staged>();
  std::optional<net::SnapshotOffer> offer_;
  // An offer that arrived while work was running.
  std::optional<net::SnapshotOffer> next_offer_;
  // The leader has specified where the staged log begins or continues.
  bool positioned_ = false;
  Index received_;
  // The replica's commit index at the last tick, and when the staged log was begun.
  Index commit_;
  Index commit_at_begin_;
  // The index of the newest snapshot that the staged log was received for.
  Index staged_for_;
  // The progress of Deps::make_room for the current offer.
  enum class Room : std::uint8_t { kEnough, kNeeded, kMade };
  Room room_ = Room::kEnough;
  bool busy_ = false;
  // True if the running work, or else the last, is on the idle pool.
  bool compressing_ = false;
  bool stopped_ = false;
  std::uint32_t idle_ticks_ = 0;
  std::uint32_t space_retries_ = 0;
  // The transfers that have failed for lack of space, and those of them after Deps::make_room.
  std::uint32_t unfitting_transfers_ = 0;
  std::uint32_t space_failures_ = 0;
  std::shared_ptr<Installing> installing_;
  std::uint64_t installed_ = 0;
  Lifetime lifetime_;
};

}  // namespace lignum::server
