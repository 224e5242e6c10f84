#pragma once

// Offline access to a data directory, with which `logd recover-group` recovers Raft groups that
// have lost their quorum. A survivor is a remaining replica of such a group. The seed is the
// survivor whose log is kept; it appends an entry that makes the survivors the only voters.

#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "raft/quorum_loss_recovery.h"
#include "server/base/env.h"
#include "server/group/host/group_files.h"
#include "server/group/host/group_host.h"
#include "server/group/host/quorum_recovery_report.h"
#include "storage/io/file.h"
#include "storage/node/state_store.h"

namespace lignum::server {

// The replicas in the data directory of a node that is not running. Shows their state, and recovers
// groups that have lost their quorum (raft/quorum_loss_recovery.h).
//
// The directory is opened as at startup, with the same recovery of its logs, but nothing is
// started: no ticks, no messages, no elections. The caller must hold the directory's lock. For one
// thread; blocks.
//
// The recovery of a group is one durable step on each node. On the seed, the step is the flush of
// one entry, from which a later start learns everything; the hard state is written after it. On the
// other nodes, the step is the write of one hard state. A crash leaves the state before or after
// the step, and a repeated call recognizes a step that was done.
class OfflineQuorumRecovery {
 public:
  struct Deps {
    storage::Directory& root;
    // The LevelDB database with the checkpoints. `reset_store` drops it and creates it again.
    storage::StateStore& store;
    CopyableFunction<Result<void>()> reset_store;
    SegmentStoreOptions segments;
    Now now;
    // Reports the warnings and errors of open() to the operator.
    CopyableFunction<void(Severity, const std::string&)> report;
  };
  // Fails with kNotFound if the directory contains no node data. Other errors are as for
  // GroupHost::open.
  static Result<std::unique_ptr<OfflineQuorumRecovery>> open(Deps deps);
  ~OfflineQuorumRecovery();
  OfflineQuorumRecovery(const OfflineQuorumRecovery&) = delete;
  OfflineQuorumRecovery& operator=(const OfflineQuorumRecovery&) = delete;

  // The replicas of all groups that could be opened. Corrupt replicas are omitted; open() has
  // reported them.
  [[nodiscard]] std::vector<GroupSurvivor> survivors();
  // Describes each range of a compacted shard that the replica lacks, although it would have to
  // serve it as the seed. A compaction that it has not received had replaced those records when its
  // log was repaired, or when it made room for a snapshot. Fails if the log cannot be read.
  [[nodiscard]] Result<std::vector<std::string>> missing_records(GroupId group);
  // Groups that could not be read this time. Their replicas may have more entries than any other.
  [[nodiscard]] const std::vector<GroupId>& unread() const { return unread_; }
  [[nodiscard]] NodeId node() const { return host_->identity().node; }

  // Executes this node's part of `plan`. `reported` is this node's survivor record, from which the
  // plan was made. Returns true if the step was executed now, and false if it was executed earlier.
  // Errors: kInvalidArgument if the replica has changed since the report, kNotFound if the group
  // cannot be opened here, kIo, kNoSpace.
  Result<bool> recover(const GroupSurvivor& reported, const raft::RecoveryPlan& plan);

 private:
  class InlineEnv;
  explicit OfflineQuorumRecovery(Deps deps);

  [[nodiscard]] Replica* find(GroupId group);
  Result<void> append(storage::Log& log, Entry entry);

  Deps deps_;
  // Posted tasks that have not run yet. No task runs inside the call that posted it.
  std::deque<Task> tasks_;
  std::unique_ptr<Env> boot_env_;
  std::unique_ptr<GroupHost> host_;
  std::vector<GroupId> unread_;
};

}  // namespace lignum::server
