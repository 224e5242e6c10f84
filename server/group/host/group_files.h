#pragma once

// Opens the files of one Raft group on a node: its log, its snapshot files and its hard state. Used
// by HostedGroup, which manages the group's lifecycle on the node.
//
// Data groups store records, and the metadata group stores the cluster metadata. A group's state is
// its Raft state machine, whereas its hard state is the term and vote. A checkpoint is a copy of
// the state in LevelDB, and a snapshot file is a copy in a file. A segment is one file of a log,
// and the active segment is the one being appended to.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "server/base/env.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/group_host.h"
#include "server/group/host/host_context.h"
#include "server/replica/snapshot/checkpoints.h"
#include "server/state/meta/meta_state.h"
#include "server/state/shard/shard_state.h"
#include "storage/columns/key_extractor.h"
#include "storage/io/file.h"
#include "storage/log/log.h"
#include "storage/log/log_evidence.h"
#include "storage/log/log_repair.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/space_ledger.h"
#include "storage/node/replica_list.h"

namespace lignum::server {

// Options for creating and opening the segmented logs of a node's groups.
//
// The logs are deterministic: file I/O goes through storage::Directory, and background work through
// the group's Env.
struct SegmentStoreOptions {
  // The size of a log's first segment, and the limit to which later segments grow.
  std::size_t segment_bytes_min = storage::kSegmentBytesMin;
  std::size_t segment_bytes_max = storage::kSegmentBytesMax;
  // A second flush (write and sync) starts during a running one once this many bytes are buffered.
  std::size_t early_flush_bytes = storage::kEarlyFlushBytes;
  // Size of each group's cache of recent entries.
  std::size_t tail_cache_bytes = storage::kTailCacheBytes;
  // Extracts the keys of records for search indexes. If it is empty, no search indexes are built.
  // The log of the metadata group is neither indexed nor compressed.
  columns::KeyExtractor search_keys{};
  // What was decoded from the column files of all groups. May be null.
  std::shared_ptr<columns::ColumnCache> column_cache{};
  // An in-memory search index is built once this much of the active segment is unindexed.
  std::size_t in_memory_index_bytes = storage::kInMemoryIndexBytes;
  // Memory for compressing one segment, or for writing one search index.
  std::size_t search_index_memory_bytes = storage::kSearchIndexMemoryBytes;
  // Whether sealed segments are replaced by column files.
  bool compress = false;
  // See storage::SegmentedLogOptions::seal_after.
  std::optional<Duration> seal_after{};
  std::uint64_t free_bytes_min = storage::SpaceOptions().free_bytes_min;
  // See storage::SegmentedLogOptions for these two.
  std::shared_ptr<std::atomic<std::uint64_t>> opened_segments{};
  bool audit_totals = false;

  // Returns the options for one log, without its `background` and the node's `ledger`.
  [[nodiscard]] storage::SegmentedLogOptions for_log(const MakeLogRequest& log) const;
};

// Returns the function that creates a log with `options`.
[[nodiscard]] MakeLog make_segmented_log(const SegmentStoreOptions& options);
// Returns the function that opens a log. The warnings in its result describe what recovery
// truncated or corrected.
[[nodiscard]] OpenLog open_segmented_log(const SegmentStoreOptions& options);
// Returns the function that starts the repair of a corrupt log.
[[nodiscard]] BeginRepair repair_segmented_log(const SegmentStoreOptions& options);

// The log and the state of a group, as found on disk.
struct OpenedGroup {
  // Messages for the operator.
  std::vector<std::pair<Severity, std::string>> warnings;
  // Why the group could not be opened. Then `log` is null, and other fields may be unset, too.
  std::optional<Error> error;
  // True if `error` came from opening the log, and not from the other files.
  bool in_log = false;
  // Set to the first index of the log if the log is intact, but every checkpoint and snapshot file
  // on this node is too old: the entries between that state and the log are missing.
  std::optional<Index> state_from;
  std::unique_ptr<storage::Log> log;
  std::unique_ptr<Checkpoints> checkpoints;
  // The loaded state: `meta` is set for the metadata group, and `shards` for a data group.
  std::unique_ptr<MetaState> meta;
  std::unique_ptr<ShardState> shards;
  // The hard state, log range and configurations with which raft::Core starts.
  raft::InitialState boot;
  // The last entry that was applied to `meta` or `shards`.
  AppliedPosition applied;
  // True if the LevelDB database with the checkpoints is corrupt and must be recreated.
  bool store_corrupt = false;

  // True if `error` may be temporary, such as an I/O error or a lack of file descriptors. The files
  // are then not known to be corrupt.
  [[nodiscard]] bool unread() const;
  [[nodiscard]] bool log_corrupt() const {
    return error && in_log && error->code() == Errc::kCorrupt;
  }
  [[nodiscard]] bool log_read_failed() const {
    return error && in_log && error->code() == Errc::kIo;
  }
};

// Opens the log and the snapshot files of one group, at startup and after a repair, and scans a
// corrupt log.
//
// Owned by the HostedGroup. Used by one thread at a time: a thread of the startup, the group's
// reactor, or a pool thread for which the reactor waits.
class GroupFiles {
 public:
  // `replica` identifies the group and this node's replica of it. `shared` holds the objects that
  // all groups of the node share. All references must outlive this object.
  GroupFiles(storage::LocalReplica replica, HostContext& shared, Env& env)
      : group_(replica.group), replica_(std::move(replica)), shared_(shared), env_(env) {}

  // Opens the log and loads the state. A failure is reported in OpenedGroup::error.
  [[nodiscard]] OpenedGroup open();
  // Scans an entire corrupt log, and returns the object that carries out its repair. `flushed` is
  // the last index that was durable when the log was last open in this process.
  [[nodiscard]] Result<std::unique_ptr<storage::LogRepair>> begin_repair(Index flushed);
  // The directory of the snapshot files. Every call returns the same object, because that object
  // remembers a failed sync.
  [[nodiscard]] Result<std::shared_ptr<storage::Directory>> snapshot_file_directory();
  // The error if a sync of one of the group's directories failed. The process must then end.
  [[nodiscard]] std::optional<Error> sync_error() const;
  [[nodiscard]] GroupIncarnation incarnation() const;
  // The id by which other members know this replica.
  [[nodiscard]] ReplicaId self() const {
    return {.node = shared_.directory.identity.node, .incarnation = replica_.incarnation};
  }

 private:
  // After a failure, `opened` contains everything found before it.
  Result<void> read(OpenedGroup& opened);
  // Restores the state. The log must be open.
  Result<void> restore(const std::optional<raft::HardState>& hard_state, OpenedGroup& opened);
  [[nodiscard]] OpenLogRequest log_request(storage::LogEvidence evidence) const;
  [[nodiscard]] Result<void> settle_state(storage::Directory& snapshot_files);
  // The membership with which the log of the group begins.
  [[nodiscard]] raft::ConfigAt first_config() const;

  const GroupId group_;
  const storage::LocalReplica replica_;
  HostContext& shared_;
  Env& env_;
  std::unique_ptr<storage::Directory> log_directory_;
  std::shared_ptr<storage::Directory> snapshot_file_directory_;
};

}  // namespace lignum::server
