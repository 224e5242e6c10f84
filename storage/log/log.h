#pragma once

// The interface of a Raft group's log, through which a replica stores and reads its entries. One
// log holds the record batches of many shards. Entries are stored once and can be read by Raft
// index or by shard offset.
//
// The log is a series of segment files: the newest is active and the others are sealed (read-only).
// The next segment is preallocated in the background; method names call this "preparation" and the
// file a "spare". A trim deletes the records of a shard below some offset. Entries that are still
// needed are live, and the others dead. The cleaner removes dead entries, which leaves holes in the
// range of indexes. The hash chain is a running hash over all entries. An entry's append time is
// when the leader accepted it.
//
// A Log belongs to one replica and is called on that replica's reactor thread. It does not block on
// the disk, except in truncate_after(). FlushJobs and ReadPlans perform all other I/O and may run
// on any thread. A lookup that may need a footer (the table that locates the entries of a sealed
// segment) takes a FooterSet, and its result is valid only if that set stays complete.
// docs/log_format.md describes the format, and segmented_log.h the files.
//
// A log can have 75,000 segments, so a method that is called for each tick, append or request
// should not visit all of them. docs/design/0059-many-segments.md lists those that still do.
//
// Durability: append() and truncate_after() only stage changes, that is, buffer them in memory.
// take_flush() returns everything staged as one job, which is run once on another thread.
// complete_flush() is then called on the reactor thread and advances durable(). Changes staged
// while a job is running are written by the next job (group commit).

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/log_position.h"
#include "storage/format/offset_set.h"
#include "storage/log/footer_set.h"
#include "storage/log/space_ledger.h"

namespace lignum::storage {

// Writes and syncs staged changes. Owned by the thread that runs it; accesses no reactor state.
class FlushJob {
 public:
  virtual ~FlushJob() = default;
  // An error means that a write or sync of the log in use failed: the caller must stop the process.
  // After resource exhaustion (is_shortage()), such as a lack of file descriptors, a job from
  // take_flush() may be run again and resumes where it stopped.
  virtual Result<void> run() = 0;
};

// Why a read returned less than was requested.
struct ReadError {
  // The code is kCorrupt (the message then names the file and byte), kIo or kTooManyFiles.
  Error error;
  // The unreadable offsets [from, to). Set by shard reads, unless the error is resource exhaustion.
  struct Offsets {
    Offset from;
    Offset to;
  };
  std::optional<Offsets> offsets = std::nullopt;
  // True if the log has no batch at these offsets, as opposed to one that it cannot read.
  bool missing = false;

  // Returns the error for committed offsets that the log does not have.
  [[nodiscard]] static ReadError of_missing(Offsets offsets);
};

// Reads entries that were located on the reactor thread. Keeps the segments that it needs open.
class ReadPlan {
 public:
  virtual ~ReadPlan() = default;
  // True if run() does not read from disk, so that it may be called on the reactor thread.
  [[nodiscard]] virtual bool in_memory() const = 0;
  // Returns the entries in order, up to the first one that cannot be read. Every checksum is
  // verified. Fails only if the first entry cannot be read. Called once.
  virtual Result<std::vector<Entry>> run() = 0;
  // After run(): why it stopped early, if it did.
  [[nodiscard]] virtual const std::optional<ReadError>& error() const = 0;
};

// Whether append() can take more bytes now.
enum class SpaceStatus : std::uint8_t {
  kReady,
  kPreparing,  // a segment is being preallocated; retry soon
  kNoSpace,    // the disk is full: refuse appends, continue to serve reads and trims
  kFailed,     // preallocation failed for another reason; handle it as kNoSpace
};

struct ShardReadOptions {
  Offset from;
  // Entries that begin at or above this offset are not returned. Callers pass the watermark, the
  // shard's first uncommitted offset.
  Offset below;
  // At least one entry is returned if there is one, even if it is larger.
  std::size_t bytes_max = 1 << 20;
  // One bit for each record severity, such as info or error (level_bit()). Entries without a record
  // of these levels are skipped. The caller then cannot tell a skipped batch from a missing one, so
  // the read stops at the first missing offset below `below`, with ReadError::missing.
  std::uint32_t level_mask = kLevelMaskAll;
};

// Where a sealed segment ends in a shard: the offset after its last batch of the shard, and the
// append time of that batch.
struct SegmentEnd {
  Offset end;
  WallTime last_append{};
};

// The size of some batches of a shard.
struct ShardBytes {
  std::uint64_t bytes = 0;
  // False if a footer was missing or unreadable, so that `bytes` is an estimate.
  bool exact = true;
};

// The deferred reads that Log::read_retained() and Log::find_position() return. Such a function
// reads from disk, may run on any thread and is called once. It keeps the segments that it needs
// open, and fails with kCorrupt (naming the file and byte) or kIo. A RetainedItem is an entry or a
// hole. A LogPosition identifies a point in the log by the entry before it and the hash chain
// there.
using RetainedRead = std::move_only_function<Result<std::vector<RetainedItem>>()>;
// The same for Log::read_for_snapshot(), which returns either items or a part of a file.
struct LogChunk {
  std::vector<RetainedItem> items{};
  std::optional<ColumnFilePart> file{};
};
using LogChunkRead = std::move_only_function<Result<LogChunk>()>;
// The same for Log::scrub().
struct Scrubbed {
  // The last index that was verified, and the bytes that were read for it.
  Index last;
  std::uint64_t bytes = 0;
};
using ScrubStep = std::move_only_function<Result<Scrubbed>()>;
using PositionSearch = std::move_only_function<Result<std::optional<LogPosition>>()>;

// The records of one shard that a search (log_search.h) covers.
struct SearchedShard {
  ShardKey key;
  // As in ShardReadOptions.
  Offset from;
  Offset below;
  // For the BatchCollector, which ignores the records from this offset on, and the erased ones.
  Offset ignored_from{UINT64_MAX};
  OffsetSet erased = {};

  friend bool operator==(const SearchedShard&, const SearchedShard&) = default;
};

// Maximum number of batches that a search returns.
inline constexpr std::size_t kSearchBatchesMax = 4096;

struct SearchOptions {
  // The search leaves a shard once it has this many bytes of its batches, and ends once it has
  // `bytes_max` or `batches_max` for all shards together. The last batch may exceed the sizes.
  std::size_t shard_bytes_max = 1 << 20;
  std::size_t bytes_max = 1 << 20;
  std::size_t batches_max = kSearchBatchesMax;
  // Batches without these levels are skipped, and so are those appended at or after `until`.
  std::uint32_t level_mask = kLevelMaskAll;
  WallTime until = WallTime::max();
};

// The result of a search for one shard.
struct SearchResult {
  // The batches selected by the BatchCollector, which is the caller's filter.
  std::vector<Entry> wanted;
  // The offset after the last batch that the search processed, and that batch's append time. `last`
  // is nullopt if the search made no progress.
  struct Last {
    Offset end;
    WallTime append_time{};
  };
  std::optional<Last> last;
  // Without `last`: true if the other shards have used up the limits of the search, and false if
  // the first batch is missing or unreadable.
  bool postponed = false;
  // Only for offloaded records: a lower bound for the append time of the next batch.
  std::optional<WallTime> next_time = std::nullopt;
};

class BatchCollector;

// The deferred search that Log::search_shards() returns, with one result for each shard. It may run
// on any thread, is called once, and keeps the segments that it needs open.
using SearchPlan = std::move_only_function<std::vector<SearchResult>(BatchCollector*)>;

// Low-priority work on one segment: compresses it, builds its search index (idle_jobs.h), or
// rewrites it without deleted records (log_cleaner.h). Accesses no reactor state, and may outlive
// the log but not its directory. Failures are harmless.
class IdleJob {
 public:
  virtual ~IdleJob() = default;
  // Does the work, which may take seconds. No other operation waits for it.
  virtual Result<void> run() = 0;
  // Installs the result after a successful run(). Runs on a thread that other work may wait for.
  // Must not be started once the log is closed.
  virtual Result<void> publish() = 0;
  // Makes run() end soon. May be called from any thread.
  void cancel() { cancelled_ = true; }
  [[nodiscard]] Result<void> check_cancelled() const {
    if (!cancelled_) return {};
    return fail(Errc::kShuttingDown, "the log is being closed");
  }

 private:
  std::atomic<bool> cancelled_ = false;
};

// How a log behaves on a node that has a disk limit (docs/design/0040-disk-limit.md).
struct DiskLimitPolicy {
  // The size to which new segments may grow; a multiple of 4 KiB.
  std::size_t segment_bytes_max = 0;
  // While this is true, the cleaner also rewrites segments that are up to 90% live.
  bool above_limit = false;
};

// Returns the append time up to which the records of a shard may be evicted, that is, trimmed to
// keep a node within its disk limit. Returns nullopt if they never may.
using EvictableUntil = std::function<std::optional<WallTime>(ShardKey)>;

// Where the disk space of a log is, in bytes. Each byte is in exactly one account.
struct SpaceAccounts {
  // Records in their final form, and the segments for new records. Only these cause an eviction.
  std::uint64_t live = 0;
  // What compression has yet to process. Its final size is unknown, and may be a hundredth of this.
  std::uint64_t backlog = 0;
  // Deleted records that the cleaner frees, at the latest when the node is above its limit.
  std::uint64_t reclaimable = 0;
  // The copies that running compactions have made so far (Log::set_temporary()).
  std::uint64_t temporary = 0;

  [[nodiscard]] std::uint64_t total() const { return live + backlog + reclaimable + temporary; }
  SpaceAccounts& operator+=(const SpaceAccounts& other) {
    live += other.live;
    backlog += other.backlog;
    reclaimable += other.reclaimable;
    temporary += other.temporary;
    return *this;
  }
  friend bool operator==(const SpaceAccounts&, const SpaceAccounts&) = default;
};

// An estimate of the disk space that a log can give back while it is above the limit.
struct SpaceForecast {
  SpaceAccounts accounts{};
  // The part of accounts.live that is only an estimate. The deleted records of a compressed segment
  // may take more than their share of it, which is not known until the segment is rewritten.
  std::uint64_t unmeasured_bytes = 0;
  // The argument with which take_clean() frees the reclaimable bytes.
  Index snapshot_file{};
  // Evicting the records up to the append time `horizon` frees `bytes` more than the previous step.
  // `bytes` is 0 for a segment of the backlog.
  struct Step {
    WallTime horizon{};
    std::uint64_t bytes = 0;
  };
  // Oldest first; at most one for each sealed segment.
  std::vector<Step> steps{};
  // The shares of the sealed segments that may never be evicted, and not yet.
  std::uint64_t protected_bytes = 0;
  std::uint64_t young_bytes = 0;
  // The number of pairs of a segment and a shard that the estimate has examined.
  std::uint64_t cost = 0;
};

// Continues a forecast for about `cost_max` units of SpaceForecast::cost, which must not be 0.
// Returns nullopt if it must be called again. It does not refer to the log.
using ForecastSteps = std::move_only_function<std::optional<SpaceForecast>(std::uint64_t cost_max)>;

class StagedLog;

class Log {
 public:
  virtual ~Log() = default;

  // The lowest index that can be read.
  [[nodiscard]] virtual Index first_index() const = 0;
  // The end of the log, staged entries included. Its index is 0 if the log is empty.
  [[nodiscard]] virtual LogPosition position() const = 0;
  [[nodiscard]] LogId last() const { return position().id; }
  // The last index that is flushed to disk.
  [[nodiscard]] virtual Index durable() const = 0;

  // Reports whether there is space for `bytes` of entries (headers included), before the caller
  // accepts them. Starts preallocating a segment if one will be needed.
  [[nodiscard]] virtual SpaceStatus space(std::size_t bytes) = 0;
  // Like space(), for a small entry that frees space (a trim, a dropped shard). Such an entry fits
  // even on a full disk, because it may use half of the 32 KiB kept free at the end of every
  // segment.
  [[nodiscard]] virtual SpaceStatus housekeeping_space(std::size_t bytes) = 0;
  // Called before space(). On a full disk, starts preallocating a small segment for `bytes` of
  // entries from the margin of `use`, unless they fit. A follower passes kReplicated: equal disks
  // fill up at slightly different entries, and if it could not store the leader's last batches, it
  // would never receive the trims behind them. kTrims is for an entry that leads to free space, but
  // is too large for the reserve; its segment comes from the work space.
  virtual void expect(std::size_t /*bytes*/, SpaceUse /*use*/) {}
  // Returns the most bytes that space() accepts without another segment.
  [[nodiscard]] virtual std::size_t space_in_segment() const { return 0; }
  // Stages entries. Their indexes must continue last(), and each header's previous_chain must equal
  // the current hash chain value (CHECKed). The caller must have called space().
  virtual void append(std::span<const Entry> entries) = 0;
  // Why the last attempt to preallocate a segment failed; nullopt after a success. It is set as
  // soon as the attempt fails, while space() still returns kReady until the active segment is full.
  // A segment from the work space does not clear it.
  [[nodiscard]] virtual const std::optional<Error>& prepare_error() const = 0;
  // A segment is preallocated in several steps, each a background I/O task. Returns the number of
  // steps that have finished or failed since the log was opened. While space() is not kReady, a
  // step is running: if this number does not change, the disk is not responding.
  [[nodiscard]] virtual std::uint64_t preparation_steps() const = 0;
  // The error if a sync of the directory failed (Directory::sync_error()). The process must then be
  // stopped.
  [[nodiscard]] virtual std::optional<Error> sync_error() const { return std::nullopt; }
  // Tries again to preallocate a segment after a failure. Without this call, only an append that
  // needs the segment tries again.
  virtual void retry_preparation() = 0;
  // Sets a callback that runs on the reactor thread whenever prepare_error() is set or cleared.
  virtual void on_preparation(std::function<void()> changed) = 0;
  // Stops preallocating segments, because the log will be opened again and this object is only read
  // until then. A step that is already running still finishes.
  virtual void stop_preparing() {}
  // Stages the removal of all entries above `last_kept`. `last_kept` must not be below the commit
  // index or first_index() - 1. Everything else must be flushed and no job running (CHECKed). Reads
  // the last kept entry from disk. If that read fails, returns kCorrupt, kIo or kTooManyFiles and
  // leaves the log unchanged.
  [[nodiscard]] virtual Result<void> truncate_after(Index last_kept) = 0;

  // The maximum number of jobs from take_flush() that are not completed yet.
  static constexpr std::size_t kFlushesInFlightMax = 2;
  // Returns a job that writes the staged changes. Returns null if nothing is staged, or if it is
  // better to batch more while earlier jobs run. The caller must run the jobs sequentially, in the
  // order in which they were taken, and none after a failed one.
  [[nodiscard]] virtual std::unique_ptr<FlushJob> take_flush() = 0;
  // Called on the reactor thread after `job` succeeded, in the order in which jobs were taken.
  virtual void complete_flush(std::unique_ptr<FlushJob> job) = 0;
  // Stages a sync marker, unless there already is one. The marker records that the log is flushed
  // up to durable(), so that recovery can tell corruption from an interrupted write. Called when
  // the log has been idle for kSyncMarkerDelayMs, and at shutdown. Returns true if there is
  // something to flush. After request_roll(), it stages the roll instead. Also frees the write
  // buffers of an idle log.
  virtual bool stage_sync_marker() = 0;

  // Removes the preallocated next segment to free its disk space. Called when the log has been idle
  // for a while.
  virtual void release_spare() = 0;

  // Returns index and term of an entry. Returns nullopt below first_index() - 1 and above last().
  [[nodiscard]] virtual std::optional<LogId> id_at(Index index) const = 0;
  // Reads the entries [from, to]. Stops when `bytes_max` is exceeded, but returns at least one
  // entry.
  [[nodiscard]] virtual std::unique_ptr<ReadPlan> read(Index from, Index to,
                                                       std::size_t bytes_max) = 0;
  // Reads entries of one shard. If `from` is in the middle of an entry, the whole entry is
  // returned.
  [[nodiscard]] virtual std::unique_ptr<ReadPlan> read_shard(ShardKey shard,
                                                             const ShardReadOptions& options) = 0;
  // Searches distinct shards, one segment after the other (log_search.h). Within a segment, the
  // earlier ones of `shards` come first.
  [[nodiscard]] virtual SearchPlan search_shards(std::span<const SearchedShard> shards,
                                                 const SearchOptions& options) = 0;
  // Returns the median of the offsets in `range` at which sealed segments end in the shard, if
  // there is one. Reads no file.
  [[nodiscard]] virtual std::optional<Offset> middle_segment_end(ShardKey /*shard*/,
                                                                 OffsetRange /*range*/) const {
    return std::nullopt;
  }
  // Returns at most `count_max` ends of sealed segments strictly inside `range`, ascending, with
  // at least `bytes_min` of the shard before each. Reads no file.
  [[nodiscard]] virtual std::vector<SegmentEnd> split_shard(ShardKey /*shard*/,
                                                            OffsetRange /*range*/,
                                                            std::uint64_t /*bytes_min*/,
                                                            std::uint64_t /*count_max*/) const {
    return {};
  }
  // Returns the first offset of the first entry of the shard whose append time is at or after
  // `time`, or nullopt if there is no such entry.
  [[nodiscard]] virtual std::optional<Offset> find_time(ShardKey shard, WallTime time,
                                                        FooterSet& footers) const = 0;
  // Returns the append time of the entry that holds `offset`, or nullopt if the offset is not in
  // the log or its segment's footer cannot be read.
  [[nodiscard]] virtual std::optional<WallTime> append_time_at(ShardKey shard, Offset offset,
                                                               FooterSet& footers) const = 0;
  // Returns the index of the first record batch appended after `time`, or the one after last() if
  // there is none. If a footer cannot be read, the result may be an earlier index.
  [[nodiscard]] virtual Index index_at(WallTime time, FooterSet& footers) const = 0;

  // Declares the records of `shard` below `start` as no longer needed. (An entry that contains
  // `start` is retained in full.) `at` is the index of the entry that made this change, and must
  // never decrease. For a dropped shard, `start` is the highest offset.
  virtual void set_shard_start(ShardKey shard, Offset start, Index at) = 0;
  // Keeps take_clean() away from the segments with entries above `index`, which a follower needs
  // after its snapshot. Trims above it still free older segments. With nullopt, there is no limit.
  virtual void pin_above(std::optional<Index> /*index*/) {}
  // Declares that the start offset of `shard` rises because a compaction has copied its records.
  // Such a rise above the index of pin_above() frees nothing, since the snapshot lacks the copy.
  virtual void set_compacted(ShardKey /*shard*/) {}
  // Lets the cleaner use the start offsets of the committed state at index `at`, which this replica
  // has not reached yet. They hold until its own snapshot files reach `at`, or until
  // take_restore(). The log then lacks records that the replica's state still lists.
  virtual void set_future_starts(const std::map<ShardKey, Offset>& /*starts*/, Index /*at*/) {}
  // Declares the entries of `shard` from the offset `from` on as a copy that will replace other
  // entries, or with nullopt, no longer. It affects only SpaceAccounts, and is not stored.
  virtual void set_temporary(ShardKey /*shard*/, std::optional<Offset> /*from*/) {}
  // Returns a short job that deletes the sealed segments without live data, or that installs a
  // finished rewrite. Returns null if there is nothing to do. The job may run on any thread. The
  // segments that are less than half live or must be purged are noted for take_idle() to rewrite.
  // One job may leave work for the next, so the caller must repeat the call after a success.
  //
  // `durable_snapshot_file` is the index of a snapshot file, a copy of the state machine on disk.
  // Only segments at or below that index are cleaned. Data is dead only if the state in that
  // snapshot file does not need it: a replica that starts from the file must find in the log every
  // record that the state exposes to readers.
  [[nodiscard]] virtual std::unique_ptr<FlushJob> take_clean(Index durable_snapshot_file) = 0;
  // Called on the reactor thread after `job` ran. If it failed, the log is unchanged.
  virtual void complete_clean(std::unique_ptr<FlushJob> job, bool ok) = 0;
  // True if an IdleJob has rewritten a segment, and take_clean() has yet to install the copy.
  [[nodiscard]] virtual bool has_rewrite_to_install() const { return false; }

  // ---- The disk limit of the node. The policy is not stored.

  virtual void set_disk_limit_policy(const DiskLimitPolicy& /*policy*/) {}
  // Returns Usage::disk_bytes plus the preallocated next segment. Reads no file.
  [[nodiscard]] virtual std::uint64_t disk_bytes() const { return 0; }
  // Returns an upper bound for the live bytes that are in the active and the spare segment, or that
  // belong to one of `internal_streams`. Reads no file.
  [[nodiscard]] virtual std::uint64_t overhead_bytes(
      std::span<const StreamId> /*internal_streams*/) const {
    return 0;
  }
  // Returns the part of the backlog that take_idle(applied) will work off without further entries,
  // and which is therefore safe for appends to wait for. Reads no file.
  [[nodiscard]] virtual std::uint64_t compressible_bytes(Index /*applied*/) const { return 0; }
  // False while record batches must wait for compression, because the node is above its limit or
  // the disk is nearly full. `pending_bytes` were admitted, but are not appended yet.
  [[nodiscard]] virtual bool admits_records(std::size_t /*pending_bytes*/) const { return true; }
  // Begins a forecast for the log as it is now. This call copies a few figures of each segment, and
  // calls `evictable_until` once for each shard.
  [[nodiscard]] virtual ForecastSteps forecast(const EvictableUntil& /*evictable_until*/) const {
    return [](std::uint64_t /*cost_max*/) { return SpaceForecast(); };
  }

  // ---- Purging: making the cleaner rewrite segments, however much of them is live, so that erased
  // or dead records leave the disk. Requests are not stored; repeat them after opening the log.

  // Requests that the records of `shard` with these offsets are replaced by placeholders
  // (storage/format/record_erasure.h). `erased` must be committed, and include the earlier sets.
  virtual void set_erased(ShardKey /*shard*/, const OffsetSet& /*erased*/) {}
  // Requests that the entries that are dead by now are removed.
  virtual void purge_dead() {}
  // What the requests are waiting for.
  struct PurgeBacklog {
    // The segments that have not been checked or rewritten yet, the active one included, and those
    // whose files could not be removed.
    std::uint64_t segments = 0;
    // True if the active segment is one of them. It must be sealed first: see request_roll().
    bool in_active = false;
    // The argument with which take_clean() can purge all the sealed ones; 0 if there are none.
    Index snapshot_file{};
  };
  [[nodiscard]] virtual PurgeBacklog purge_backlog() const { return {}; }
  // If the files of a former segment could not be removed, tries again in the background and
  // returns the last error. Call it periodically.
  virtual std::optional<Error> retry_removals() { return std::nullopt; }
  // Starts preallocating a segment. Once it is ready, the next append() or stage_sync_marker()
  // seals the active segment.
  virtual void request_roll() {}
  // Takes a step toward sealing an active segment that has been large and plain for too long.
  // Returns true if the caller should call stage_sync_marker() now. Call about once a second.
  [[nodiscard]] virtual bool roll_if_stale(WallTime /*now*/) { return false; }

  // Returns a job that replaces the summary file (summary_file.h), or null if too little has
  // changed. The job may run on any thread, but only one at a time. It may outlive the log but not
  // its directory. After a failure, the next call returns another job.
  using SummaryJob = std::move_only_function<Result<void>()>;
  [[nodiscard]] virtual SummaryJob take_summary_job() { return nullptr; }

  // Returns the next IdleJob for a segment with entries up to the index `applied`, or null if there
  // is nothing to do now. At most one job is outstanding.
  [[nodiscard]] virtual std::unique_ptr<IdleJob> take_idle(Index /*applied*/,
                                                           MonotonicTime /*now*/) {
    return nullptr;
  }
  // Called on the reactor thread with the outcome of the job. A job that has failed is repeated
  // later. Returns its error if the operator should know of it, which excludes a brief shortage.
  [[nodiscard]] virtual Result<void> complete_idle(IdleJob& /*job*/,
                                                   const Result<void>& /*outcome*/,
                                                   MonotonicTime /*now*/) {
    return {};
  }

  // ---- Snapshots: sending a log with holes to another replica, and replacing this log by one.

  // Returns the positions at the ends of sealed segments, newest first, at most `count_max`.
  // The cleaner may later merge across them, except while a replacement log exists.
  [[nodiscard]] virtual std::vector<LogPosition> boundaries(std::size_t count_max) const = 0;
  // Finds the first of `known` (newest first) that is also a position of this log. Both logs are
  // then equal up to that position. The search returns nullopt if no such position can be
  // confirmed.
  [[nodiscard]] virtual PositionSearch find_position(std::vector<LogPosition> known) = 0;
  // Reads the index range (after, to] in order: the entries that the cleaner has left, and the
  // holes. Returns about `bytes_max` bytes, but at least one item; two holes never follow each
  // other. `to` must be durable, above `after`, and not inside a hole.
  [[nodiscard]] virtual RetainedRead read_retained(Index after, Index to,
                                                   std::size_t bytes_max) = 0;
  // Like read_retained(), but returns a part of a column file if a compressed segment that
  // `request` allows begins at `after` and ends by `to`. Otherwise the items end where the next
  // such segment begins.
  [[nodiscard]] virtual LogChunkRead read_for_snapshot(Index after, Index to, std::size_t bytes_max,
                                                       const ColumnFileRequest& request) = 0;
  // Measures the sealed segments within (after, to] by their plain size, in units of a full
  // segment. Takes constant time if `after` is near the end of the log.
  struct SegmentCounts {
    double compressed = 0;
    // Those that await compression.
    double backlog = 0;
  };
  [[nodiscard]] virtual SegmentCounts count_segments(Index /*after*/, Index /*to*/) const {
    return {};
  }
  // Verifies the start of the range (after, to] as it is on the disk. The arguments are those of
  // read_retained(), but a compressed segment is always verified whole.
  [[nodiscard]] virtual ScrubStep scrub(Index after, Index to, std::size_t bytes_max) = 0;
  // Begins a replacement log (StagedLog, unrelated to the staged changes of append()): segments
  // that are written beside the current ones, continue this log at `after` (one of boundaries(), or
  // index 0), and later replace everything after that position. This log is unchanged until
  // take_restore().
  [[nodiscard]] virtual std::unique_ptr<StagedLog> begin_stage(const LogPosition& after) = 0;
  // Gives the replacement log a new segment id if it needs one. Must be called on the reactor
  // thread before every StagedLog::add().
  virtual void extend(StagedLog& stage) = 0;
  // Returns a job that replaces everything after stage->after() by the entries of the replacement
  // log `stage`. The replacement log must be finished, everything flushed and no job of any kind
  // running (CHECKed). The switch is atomic: after a crash the log is either the old one or the new
  // one. Until the job is passed to complete_flush(), this object still shows the old log, and
  // nothing may be appended or truncated.
  [[nodiscard]] virtual std::unique_ptr<FlushJob> take_restore(
      std::unique_ptr<StagedLog> stage) = 0;

  struct Usage {
    std::uint64_t bytes = 0;       // uncompressed size of the segments
    std::uint64_t live_bytes = 0;  // size of the entries that are still needed; a lower bound
    std::uint64_t segments = 0;
    // Segments that the cleaner would delete or rewrite, given a snapshot file that covers every
    // set_shard_start() so far.
    std::uint64_t wasteful_segments = 0;
    // Disk usage of segments and search indexes, and the search indexes' share of it.
    std::uint64_t disk_bytes = 0;
    std::uint64_t search_index_bytes = 0;
    // Sealed segments that still await a search index or compression.
    std::uint64_t waiting_segments = 0;
    // PurgeBacklog::segments.
    std::uint64_t unpurged_segments = 0;
    // An estimate of the heap memory that the sealed segments occupy.
    std::uint64_t memory_bytes = 0;
    // Their total is Log::disk_bytes().
    SpaceAccounts accounts{};
  };
  [[nodiscard]] virtual Usage usage() const = 0;
  // Returns every shard that has entries in the log, live or dead. After a restart, a state machine
  // finds out here for which dropped shards it must call set_shard_start() again.
  [[nodiscard]] virtual std::vector<ShardKey> shards() const = 0;
  // Returns how many bytes a trim of the shard to `offset` would free: its entries that end at or
  // below `offset` and are still live.
  [[nodiscard]] virtual ShardBytes shard_bytes_below(ShardKey shard, Offset offset,
                                                     FooterSet& footers) const = 0;
  // The same without loading footers. The error is at most 1/256 of a segment at either end, so the
  // result is good for reports and scheduling, but must not decide what is deleted.
  [[nodiscard]] std::uint64_t estimate_bytes_below(ShardKey shard, Offset offset) const {
    FooterSet none;
    return shard_bytes_below(shard, offset, none).bytes;
  }
  // Returns what read_shard() would read if those entries are in memory, and otherwise nullopt.
  [[nodiscard]] virtual std::optional<std::vector<Entry>> read_cached(
      ShardKey shard, const ShardReadOptions& options) = 0;
  // True if a batch of the shard begins below the end of an earlier one, because the shard was
  // dropped and opened again. Reads and lookups by offset may then find either batch. Stays true
  // until the log is opened again or restored.
  [[nodiscard]] virtual bool reuses_offsets(ShardKey /*shard*/) const { return false; }
};

// How long a log must be idle before a sync marker is written.
inline constexpr std::uint32_t kSyncMarkerDelayMs = 10;

}  // namespace lignum::storage
