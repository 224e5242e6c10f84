#pragma once

// The on-disk implementation of Log (log.h): one directory of segment files per Raft group. A
// footer is the lookup table at the end of a finished segment. Entries hold the records of many
// shards. An entry is live until its records are trimmed, that is, deleted from the start of their
// shard.
//
// To stage a change is to buffer it for the next flush. A StagedLog is something else: a
// replacement for the end of the log, received with a snapshot. A spare is a segment file that was
// preallocated for later use; method names call preallocation "preparation".
//
//     manifest               the live segments, in order (manifest.h)
//     <segment id>.seg       a segment (frame_codec.h)
//     <segment id>.index     its search index, if any (idle_jobs.h)
//     summaries              a cache of what startup needs of the sealed segments (summary_file.h)
//     manifest.tmp, other    orphan files left by a crash; removed at startup
//
// Segment lifecycle. A segment is preallocated in the background (segment_preallocator.h), so that
// later writes only overwrite blocks, which makes flushing two to three times cheaper. The log
// *rolls* to it in one flush, in this order: the old segment's last frames and footer are written
// and synced, the manifest is replaced, and the new segment's header block and first frames are
// written and synced. The segment is then *active*. After the next roll *seals* it, it is read
// through its footer. When none of its data is live, the *cleaner* removes it from the manifest and
// deletes it; when less than half is, a copy with skip frames replaces it and its small neighbors.
//
// Truncation overwrites nothing either. In one flush, the manifest records the new end of the
// segment that contains the truncation point, drops the later segments and lists a new active one;
// then the dropped files are deleted.
//
// A snapshot replaces the end of the log: the segments of a StagedLog (staged_log.h) are written
// and synced while the manifest does not list them, then one manifest edit substitutes them and a
// new active segment for the old ones.
//
// After a crash, a preallocated file that the manifest does not list is an orphan. A listed active
// segment without a valid header block was rolled to but never flushed. A footer without its
// manifest entry is garbage after the last frame.
//
// Recovery scans only the active segment. A bad region at position P is treated as a torn tail (a
// write that a crash interrupted), and truncated with a report, only if no later frame or sync
// marker records a flush beyond P, none lies further away than the largest possible flush, and
// nothing outside the log proves that more was flushed (LogEvidence). Otherwise it is corruption,
// and the log does not open.
//
// See storage/log/log.h for threading and guarantees, and docs/design/0002-segmented-log.md for
// the design.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/format/offset_set.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/footer_set.h"
#include "storage/log/idle_jobs.h"
#include "storage/log/log.h"
#include "storage/log/log_accounting.h"
#include "storage/log/log_cleaner.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_contents.h"
#include "storage/log/log_evidence.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_space.h"
#include "storage/log/manifest.h"
#include "storage/log/raft_log.h"
#include "storage/log/read_plan.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_writer.h"
#include "storage/log/space_ledger.h"
#include "storage/log/transferable_log.h"

namespace lignum::storage {

// The bytes that recovery truncated. As far as the log can show, they were never acknowledged.
struct TornTail {
  std::string file;
  std::uint64_t position = 0;
  std::uint64_t bytes = 0;  // up to the last byte that is not zero
  Index index;              // of the first discarded entry
};

// What SegmentedLog::open() found and changed.
struct RecoveryReport {
  std::optional<TornTail> torn;
  // One sentence each, such as a corrupt manifest copy that was rewritten or an orphan file that
  // was removed.
  std::vector<std::string> warnings;
};

// Implements the write path and delegates the rest: LogContents locates entries, SpareSegments
// preallocates segments, IdleJobs indexes and compresses them, and LogCleaner frees them.
class SegmentedLog final : public Log {
 public:
  // Durably creates an empty log in an empty directory.
  static Result<void> create(Directory& directory, const SegmentedLogOptions& options);

  struct Opened {
    std::unique_ptr<SegmentedLog> log;
    RecoveryReport report;
  };
  // Recovers the log, which must reach `evidence`. Fails with kCorrupt, naming the file and byte,
  // if the log is corrupt; in that case no segment was changed and the group must not be served.
  // `directory` must outlive the log. Blocks; call only at startup.
  static Result<Opened> open(Directory& directory, const SegmentedLogOptions& options,
                             const LogEvidence& evidence = {});
  // Writing. The headers that log.h includes document all overridden methods.
  [[nodiscard]] SpaceStatus space(std::size_t bytes) override;
  [[nodiscard]] SpaceStatus housekeeping_space(std::size_t bytes) override;
  void expect(std::size_t bytes, SpaceUse use) override;
  [[nodiscard]] std::size_t space_in_segment() const override;
  void append(std::span<const Entry> entries) override;
  [[nodiscard]] std::unique_ptr<FlushJob> take_flush() override;
  void complete_flush(std::unique_ptr<FlushJob> job) override;
  bool stage_sync_marker() override;
  [[nodiscard]] std::optional<Error> sync_error() const override {
    return files_.directory.sync_error();
  }
  // Raft index of the first entry of the active segment.
  [[nodiscard]] Index active_first_index() const {
    return contents_.active()->record().before.id.index.next();
  }

  // Replacing the end of the log (log_replacement.cc). For a snapshot, begin_stage() creates a
  // StagedLog, extend() gives it segment IDs, and the job from take_restore() installs it.
  [[nodiscard]] Result<void> truncate_after(Index last_kept) override;
  [[nodiscard]] std::unique_ptr<StagedLog> begin_stage(const LogPosition& after) override;
  void extend(StagedLog& stage) override;
  [[nodiscard]] std::unique_ptr<FlushJob> take_restore(std::unique_ptr<StagedLog> stage) override;

  // Preallocation.
  [[nodiscard]] const std::optional<Error>& prepare_error() const override {
    return spares_.error();
  }
  [[nodiscard]] std::uint64_t preparation_steps() const override { return spares_.steps(); }
  void retry_preparation() override { spares_.retry(demand()); }
  void on_preparation(CopyableFunction<void()> changed) override {
    spares_.on_change(std::move(changed));
  }
  void stop_preparing() override { spares_.stop(); }
  void release_spare() override { spares_.release(); }

  // Reading.
  [[nodiscard]] Index first_index() const override { return contents_.first_index(); }
  [[nodiscard]] bool reuses_offsets(ShardKey shard) const override {
    return reusing_offsets_.contains(shard);
  }
  [[nodiscard]] LogPosition position() const override { return contents_.position; }
  [[nodiscard]] Index durable() const override { return contents_.durable; }
  [[nodiscard]] std::optional<LogId> id_at(Index index) const override {
    return contents_.id_at(index);
  }
  [[nodiscard]] std::unique_ptr<ReadPlan> read(Index from, Index to,
                                               std::size_t bytes_max) const override {
    return contents_.read(from, to, bytes_max);
  }
  [[nodiscard]] std::unique_ptr<ReadPlan> read_shard(ShardKey shard,
                                                     const ShardReadOptions& options) override {
    return contents_.read_shard(shard, options);
  }
  [[nodiscard]] std::optional<std::vector<Entry>> read_cached(
      ShardKey shard, const ShardReadOptions& options) override {
    return contents_.cache.read(shard, options);
  }
  [[nodiscard]] SearchPlan search_shards(std::span<const SearchedShard> shards,
                                         const SearchOptions& options) override {
    idle_.on_search();
    return contents_.search_shards(shards, options, files_.options.column_cache);
  }
  [[nodiscard]] std::optional<Offset> middle_segment_end(ShardKey shard,
                                                         OffsetRange range) const override {
    return contents_.segments.parts_of(shard).middle_segment_end(range);
  }
  [[nodiscard]] std::vector<SegmentEnd> split_shard(ShardKey shard, OffsetRange range,
                                                    std::uint64_t bytes_min,
                                                    std::uint64_t count_max) const override {
    return contents_.segments.parts_of(shard).split(range, bytes_min, count_max);
  }
  [[nodiscard]] std::optional<Offset> find_time(ShardKey shard, WallTime time,
                                                FooterSet& footers) const override {
    return contents_.find_time(shard, time, footers);
  }
  [[nodiscard]] std::optional<WallTime> append_time_at(ShardKey shard, Offset offset,
                                                       FooterSet& footers) const override {
    return contents_.append_time_at(shard, offset, footers);
  }
  [[nodiscard]] Index index_at(WallTime time, FooterSet& footers) const override {
    return contents_.index_at(time, footers);
  }
  [[nodiscard]] std::vector<ShardKey> shards() const override { return contents_.shards(); }
  [[nodiscard]] std::vector<LogPosition> boundaries(std::size_t count_max) const override;
  [[nodiscard]] PositionSearch find_position(std::vector<LogPosition> known) const override {
    return contents_.find_position(std::move(known));
  }
  [[nodiscard]] RetainedRead read_retained(Index after, Index to,
                                           std::size_t bytes_max) const override {
    return contents_.read_retained(after, to, bytes_max);
  }
  [[nodiscard]] LogChunkRead read_for_snapshot(Index after, Index to, std::size_t bytes_max,
                                               const ColumnFileRequest& request) const override {
    return contents_.read_for_snapshot(after, to, bytes_max, request);
  }
  [[nodiscard]] SegmentCounts count_segments(Index after, Index to) const override;
  [[nodiscard]] ScrubStep scrub(Index after, Index to, std::size_t bytes_max) const override {
    return contents_.scrub(after, to, bytes_max);
  }

  // Cleaning. set_shard_start() reports a trim, and take_clean() returns a job that frees the
  // space.
  void set_shard_start(ShardKey shard, Offset start, Index at) override {
    cleaner_.set_shard_start(shard, start, at);
  }
  void pin_above(std::optional<Index> index) override { cleaner_.pin_above(index); }
  void set_compacted(ShardKey shard) override { cleaner_.set_compacted(shard); }
  void set_future_starts(const std::map<ShardKey, Offset>& starts, Index at) override {
    cleaner_.set_future_starts(starts, at);
  }
  [[nodiscard]] std::unique_ptr<FlushJob> take_clean(Index durable_snapshot_file) override {
    return cleaner_.take_clean(durable_snapshot_file);
  }
  void complete_clean(std::unique_ptr<FlushJob> job, bool ok) override {
    cleaner_.complete_clean(std::move(job), ok);
  }
  [[nodiscard]] bool has_rewrite_to_install() const override {
    return cleaner_.has_rewrite_to_install();
  }
  void set_temporary(ShardKey shard, std::optional<Offset> from) override {
    cleaner_.set_temporary(shard, from);
  }
  void set_disk_limit_policy(const DiskLimitPolicy& policy) override { files_.disk_limit = policy; }
  [[nodiscard]] std::uint64_t disk_bytes() const override;
  [[nodiscard]] std::uint64_t overhead_bytes(
      std::span<const StreamId> internal_streams) const override;
  [[nodiscard]] std::uint64_t compressible_bytes(Index applied) const override {
    return idle_.compressible_bytes(applied);
  }
  [[nodiscard]] bool admits_records(std::size_t pending_bytes) const override;
  [[nodiscard]] ForecastSteps forecast(const EvictableUntil& evictable_until) const override;
  void set_erased(ShardKey shard, const OffsetSet& erased) override {
    cleaner_.set_erased(shard, erased);
  }
  void purge_dead() override { cleaner_.purge_dead(); }
  [[nodiscard]] PurgeBacklog purge_backlog() const override { return cleaner_.purge_backlog(); }
  std::optional<Error> retry_removals() override { return cleaner_.retry_removals(); }
  void request_roll() override;
  [[nodiscard]] bool roll_if_stale(WallTime now) override;
  [[nodiscard]] LogUsage usage() const override;
  [[nodiscard]] ShardBytes shard_bytes_below(ShardKey shard, Offset offset,
                                             FooterSet& footers) const override {
    return cleaner_.shard_bytes_below(shard, offset, footers);
  }
  // Number of shard start offsets that the cleaner tracks.
  [[nodiscard]] std::size_t starts_known() const { return cleaner_.starts_known(); }

  [[nodiscard]] SummaryJob take_summary_job() override;

  // Idle jobs, which index, compress or rewrite one segment.
  [[nodiscard]] std::unique_ptr<IdleJob> take_idle(Index applied, MonotonicTime now) override {
    return idle_.take_idle(applied, now);
  }
  [[nodiscard]] Result<void> complete_idle(IdleJob& job, const Result<void>& outcome,
                                           MonotonicTime now) override {
    if (idle_.compresses_backlog()) spares_.forget_shortage();
    return idle_.complete_idle(job, outcome, now);
  }

 private:
  friend class LogRecovery;

  SegmentedLog(Directory& directory, const SegmentedLogOptions& options,
               std::unique_ptr<ManifestFile> manifest);

  // Returns how full the active segment is and how fast it fills, for the timing of preallocation.
  [[nodiscard]] SpareSegments::Demand demand() const;
  // Returns a segment that the next flush creates, for when none could be preallocated.
  [[nodiscard]] SpareSegments::Spare unprepared_segment();
  // Bytes still available for entries in the active segment, if `reserve` bytes are kept free for
  // entries that must not fail.
  [[nodiscard]] std::size_t active_space(std::size_t reserve) const;
  // Returns the accounts of the active segment and the spare.
  [[nodiscard]] SpaceAccounts unsealed_accounts() const;
  [[nodiscard]] bool fits(std::size_t frame) const;
  void append_one(const Entry& entry);
  // Returns the unreplicated part of the next frame: its position, and how far the log is flushed.
  [[nodiscard]] Envelope envelope(FrameKind kind) const;
  // Starts preallocating a segment of about `bytes`, unless there is one.
  void prepare_spare(std::size_t bytes);
  // True if request_roll() was called for the active segment, and the spare is ready.
  [[nodiscard]] bool requested_roll_is_due() const;
  // Stages sealing the active segment and switching to the spare.
  void roll();
  // The two halves of roll(). seal_active() stages the footer of the active segment, whose frames
  // end at `frames_end`. begin_segment() stages the manifest edit, including `change`, and then the
  // header of the next segment.
  [[nodiscard]] SegmentRecord seal_active(std::uint64_t frames_end);
  void begin_segment(CopyableFunction<void(Manifest&)> change);
  // The part of complete_flush() for a job from take_restore().
  void complete_restore(FlushJob& job);
  // Makes a new, empty segment the active one.
  void activate(const SegmentRecord& record, SpareSegments::Spare files);

  LogFiles files_;
  LogContents contents_;
  SpareSegments spares_;
  LogCleaner cleaner_;
  IdleJobs idle_;

  std::unique_ptr<SegmentWriter> writer_;
  // Bytes available for the active segment's frames and footer without growing the file.
  std::size_t capacity_ = 0;
  // Byte positions in the active segment: the end of the flushed bytes, and of the latest sync
  // marker.
  std::uint64_t flushed_end_ = kFramesStart;
  std::uint64_t sync_marker_end_ = 0;
  // request_roll() was called for the active segment.
  bool roll_requested_ = false;
  // roll_if_stale() has released a spare that was too large for the next segment.
  bool spare_released_ = false;
  // The append time of the newest batch, now and at the last roll_if_stale().
  WallTime last_batch_time_{};
  WallTime checked_batch_time_{};
  // The number of times that the end of the log was truncated or replaced.
  std::uint64_t truncation_ = 0;
  // Staged operations that come before the writer's own bytes, in order.
  std::unique_ptr<LogFlush> staged_;
  std::size_t flushes_in_flight_ = 0;
  // Moving average of recent flush sizes.
  std::size_t flush_bytes_ = 0;
  // The shards for which reuses_offsets() is true.
  std::set<ShardKey> reusing_offsets_;
  // How many of SegmentTotals::file_changes() the summary file reflects. It is negative if the file
  // had many obsolete summaries at startup. Shared with the job that writes it.
  const std::shared_ptr<std::atomic<std::int64_t>> summarized_changes_ =
      std::make_shared<std::atomic<std::int64_t>>();
};

}  // namespace lignum::storage
