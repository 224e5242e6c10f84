#pragma once

// Downloads a snapshot file during log repair (net/peer/repair_messages.h,
// docs/design/0007-log-repair.md).

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "net/peer/repair_messages.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

// Fetches a snapshot file of the group's state from a healthy member. This is needed if no member
// still has the lost entries of a log, or if every local copy of the state is so old that the log
// no longer has the entries that follow it.
//
//     begin ─► request ─► chunk ─► staged ─┐     complete and verified ─► done(its position)
//               ▲   ▲                      │
//               │   └──────────────────────┘     no member has a file ─► done(nothing)
//               └── no file, or no reply: try the next member
//
// The data is staged in the temporary file snapshot.part. It becomes a real snapshot file when the
// log has reached its entry (storage/node/snapshot_file_transfer.h), and has no effect until then.
// Owned by a LogRepairer; runs on the group's reactor.
class SnapshotFetcher {
 public:
  // How long to wait for a reply, and the number of attempts per member.
  static constexpr std::uint32_t kReplyTimeoutTicks = 10;
  static constexpr std::uint32_t kTriesMax = 3;

  struct Deps {
    GroupId group;
    // Distinguishes this group from an earlier one that had the same id.
    GroupIncarnation incarnation;
    ReplicaId self;
    // The number of the newest forced recovery from a lost quorum (raft/quorum_loss_recovery.h)
    // that this replica knows.
    std::uint64_t recovery = 0;
    Env& env;
    // Opens the directory of the group's snapshot files. Runs on the background pool.
    CopyableFunction<Result<std::shared_ptr<storage::Directory>>()> directory;
    // Runs work on that pool, one task at a time. `then` is not called if the owner stops first.
    CopyableFunction<void(Work, CopyableFunction<void(const Result<void>&)> then)> run;
    // Either `done` or `failed` is called once for each begin(), never during it. `done` receives
    // the position of the fetched file, or nothing if no member has one.
    CopyableFunction<void(const std::optional<storage::LogPosition>&)> done;
    // The snapshot file cannot be stored on this node (kNoSpace, kIo).
    CopyableFunction<void(const Error&)> failed;
  };
  explicit SnapshotFetcher(Deps deps);

  // Fetches a snapshot file at entry `least` or later. `peers` must not be empty. Precondition: not
  // in_progress().
  void begin(std::vector<ReplicaId> peers, Index least);
  [[nodiscard]] bool in_progress() const { return !peers_.empty(); }
  void receive(const net::RepairSnapshotFile& chunk);
  void tick();

 private:
  // The data that the pool works on.
  struct Staged {
    std::shared_ptr<storage::Directory> directory;
    std::unique_ptr<storage::StagedSnapshotFile> snapshot_file;
    // The position of the snapshot file. Set when it is complete.
    std::optional<storage::LogPosition> position;
  };

  void send_request();
  void try_next_peer();
  void drop();
  void end(const std::optional<storage::LogPosition>& position);
  void add(const net::RepairSnapshotFile& chunk);
  [[nodiscard]] static Result<void> add_on_pool(const Deps& deps, Index least, Staged& staged,
                                                const net::RepairSnapshotFile& chunk);

  const Deps deps_;
  std::vector<ReplicaId> peers_;
  std::size_t peer_ = 0;
  Index min_index_;
  std::uint64_t number_ = 0;
  // Number of the first request to the member that is asked now.
  std::uint64_t first_number_ = 0;
  std::uint32_t tries_ = 0;
  // Empty if no reply is expected.
  std::optional<std::uint32_t> ticks_left_;
  // The snapshot file that is being received, and the number of bytes received.
  std::optional<LogId> snapshot_file_;
  std::uint64_t bytes_ = 0;
  std::shared_ptr<Staged> staged_;
};

}  // namespace lignum::server
