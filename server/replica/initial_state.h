#pragma once

// Reads the initial state of the Raft core from the log: its first and last entry, the term of each
// entry, and the configurations in its tail.
//
// The group host, which opens and runs the Raft groups of a node, calls read_initial_state() before
// it creates a Replica. The call blocks. Terms are found by binary search, because even a log with
// millions of entries has few terms. Only unapplied entries are read.

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/config_history.h"
#include "raft/core.h"
#include "raft/hard_state.h"
#include "storage/log/raft_log.h"

namespace lignum::server {

// The part of the initial state that comes from sources other than the log.
struct BootInfo {
  ReplicaId self;
  // Distinguishes this group from an earlier one that had the same id.
  GroupIncarnation group;
  // The stored term and vote. The caller has already raised the term to that of the last entry.
  raft::HardState hard_state;
  // The last entry of the restored state. It is in the log or just before its first entry.
  LogId applied;
  // The configuration in force at `applied`.
  raft::ConfigAt config;
};

// Fails with kCorrupt if the log cannot be read, or if its entry at the index of `applied` is a
// different one.
[[nodiscard]] Result<raft::InitialState> read_initial_state(const storage::RaftLog& log,
                                                            const BootInfo& info);

}  // namespace lignum::server
