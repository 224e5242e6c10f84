#pragma once

// The serving side of log repair: answers the requests (net/peer/repair_messages.h) that a
// LogRepairer sends from a member whose log is corrupt (the I invariants).

#include <cstddef>
#include <cstdint>
#include <memory>
#include <set>

#include "net/peer/repair_messages.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "server/base/env.h"
#include "server/base/waiters.h"
#include "storage/io/file.h"
#include "storage/log/transferable_log.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

// Sets the status of a reply to kItems if its items can be sent. Items with a lower term than
// `reply.after` are removed: the requester is on another history, and its decoder would reject the
// message, so that it would never learn that this member cannot help.
void finish_repair_reply(net::RepairReply& reply);

// Sends entries from a healthy replica's log, or its newest snapshot file, to a member with a
// corrupt log.
//
// Any replica sends entries. If the corrupt member does not know which entry was its last one, it
// also asks where the log ends. Only a leader answers that question, after a majority has confirmed
// its leadership since the request. Such a leader's log contains every entry that was committed, or
// can still be committed, because the corrupt member once acknowledged it
// (docs/design/0007-log-repair.md).
//
// Snapshots (snapshot_sender.h) are read in the same way but have their own messages, because only
// a leader sends one, within a Raft session, and it replaces the log instead of filling its gaps.
//
// At most one log chunk per member and one snapshot file chunk are read at a time. The snapshot
// file stays open while it is requested, so it cannot disappear. Part of a replica; called on its
// reactor.
class RepairSource {
 public:
  // A snapshot file is closed after this time without a request.
  static constexpr std::uint32_t kIdleTicks = 200;

  struct Deps {
    GroupId group;
    // Distinguishes this group from an earlier one that had the same id.
    GroupIncarnation incarnation;
    Env& env;
    const storage::TransferableLog& log;
    storage::Directory& snapshot_files;
    const raft::Core& core;
    // Returns the last applied entry. The core's commit index would not do: it can cover entries
    // that have yet to replace those of a deposed leader in `log`.
    CopyableFunction<Index()> applied;
    std::size_t chunk_bytes = net::kRepairChunkBytes;
    // Confirms with a majority that this replica still leads, then calls the callback (ReadIndex).
    CopyableFunction<void(ReadWaiters::Callback)> confirm;
    // Called if this replica's own log turns out to be unreadable.
    CopyableFunction<void(const Error&)> on_corruption;
    // Called if a member needs a snapshot file at this index or later and there is none. The
    // replica writes a new one if it has applied the entry.
    CopyableFunction<void(Index)> need_snapshot_file;
  };
  explicit RepairSource(Deps deps);

  void on_request(const net::RepairRequest& request);
  void on_request(const net::RepairSnapshotFileRequest& request);
  void tick();

 private:
  void serve(const net::RepairRequest& request, net::RepairReply reply);
  void serve_log_end(net::RepairReply reply);
  // Runs `fill` on the pool, then sends `reply`.
  void read(net::RepairReply reply, MoveOnlyFunction<Result<void>(net::RepairReply&)> fill);
  template <class Reply>
  void send(Reply reply);

  const Deps deps_;
  std::set<ReplicaId> busy_;
  std::shared_ptr<const storage::SnapshotFileSource> snapshot_file_;
  bool reads_snapshot_file_ = false;
  std::uint32_t idle_ticks_ = 0;
  Lifetime lifetime_;
};

}  // namespace lignum::server
