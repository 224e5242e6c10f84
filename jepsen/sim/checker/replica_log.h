#pragma once

// Log access for the simulator's checkers (safety_checks.h, final_check.h): what a Raft group has
// committed, and what a replica has on its simulated disk.

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include <cstddef>
#include <string_view>
#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_disk.h"
#include "net/backup/repository.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "server/group/host/group_files.h"
#include "storage/format/offset_set.h"

namespace lignum::jepsen {

// The entries that a group has committed, as far as the checks have seen replicas apply them.
// Owned by SafetyChecks.
class CommittedLog {
 public:
  // Records an entry that a replica applied while in term `by`. Returns false if a different entry
  // is known at that index; term_at() returns its term.
  [[nodiscard]] bool note(LogId entry, Term by);
  [[nodiscard]] std::optional<Term> term_at(Index index) const;
  // The last known entry; index 0 if there is none.
  [[nodiscard]] Index last() const { return entries_.empty() ? Index() : entries_.rbegin()->first; }

  // True if `entry` is known to have been committed in `term` or in an earlier term.
  [[nodiscard]] bool had(LogId entry, Term term) const;
  // True if `entry` is not committed and never will be: another entry is at its index, or an entry
  // of a later term is before it. Terms never fall along a log.
  [[nodiscard]] bool excludes(LogId entry) const;

 private:
  struct Entry {
    Term term;
    // The term of the first replica that applied it. It was committed in this term or earlier.
    Term by;
  };
  // Omits entries that no replica was seen to apply.
  std::map<Index, Entry> entries_;
};

// The offsets [start, next) of a shard that a replica of `group` had applied.
struct ShardExtent {
  GroupId group;
  ShardKey shard;
  Offset start;
  Offset next;
  // The first batches, which only the tier has.
  std::vector<Entry> offloaded{};
  // Whether the backup warned that it still holds erased records of the group.
  bool holds_erased = false;
};

// Opens the group's log on `disk` as a starting node would, and returns the term and index of the
// entry at `index`. kNotFound if the log ends before it or begins after it.
[[nodiscard]] Result<LogId> durable_id_at(SimDisk& disk, const server::SegmentStoreOptions& limits,
                                          GroupId group, Index index);
// True if the replica's log contains `id` or has cleaned (garbage-collected) all entries up to
// `id`. Only committed entries are cleaned.
[[nodiscard]] bool durably_holds(SimDisk& disk, const server::SegmentStoreOptions& limits,
                                 GroupId group, LogId id);
// Returns term and vote of the group on this disk.
[[nodiscard]] Result<raft::HardState> durable_hard_state(SimDisk& disk, GroupId group);

// Opens the group's log on `disk` as a starting node would, and returns the Value (the unique test
// ID) of each record in `extent`. Fails with kCorrupt if offsets are missing or a batch cannot be
// parsed, and with the errors of the log.
[[nodiscard]] Result<std::vector<Value>> read_replica_shard(
    SimDisk& disk, const server::SegmentStoreOptions& limits, const ShardExtent& extent);

// Returns the original bytes of the compressed segment at `path`, such as "groups/1/NAME". Empty
// for any other file. Fails if the segment cannot be read completely.
[[nodiscard]] Result<std::vector<std::byte>> decompressed_segment(const SimDisk& disk,
                                                                  std::string_view path);

struct RestoredShard {
  // Those of its compacted log first.
  std::vector<Entry> batches;
  Offset next;
  // The offsets that the restored replica hides. `batches` may still have their records.
  OffsetSet erased;
};
// Reads a shard from a disk that a restore has just written, as the group's snapshot file describes
// it, but without its offloaded records. Returns nothing if the group does not have the shard.
[[nodiscard]] Result<std::optional<RestoredShard>> read_restored_shard(
    SimDisk& disk, const server::SegmentStoreOptions& limits, GroupId group, ShardKey key);
// Returns those offloaded records as the restored cluster's `tier` stores them, erased or not.
[[nodiscard]] Result<std::vector<Entry>> read_restored_tier(SimDisk& disk,
                                                            net::BackupRepository& tier,
                                                            GroupId group, ShardKey key);

}  // namespace lignum::jepsen
