#pragma once

// The log of one group in a directory of its own.
//
//     manifest               the live segments, in order (manifest.h)
//     <segment id>.seg       a segment (frame_codec.h)
//     <segment id>.find      its finder, if it has one (idle_jobs.h)
//     manifest.new, other    debris: what a crash left half made; removed at boot
//
// The life of a segment. It is *prepared* in the background (segment_preallocator.h), so that later
// writes only overwrite blocks, which makes their flush two to three times cheaper. The log *rolls*
// into it: in one flush, in this order, the old segment gets its last frames and its footer and is
// synced, the manifest is replaced, the new segment gets its header block and first frames and is
// synced. From then on it is *active*. Sealed by the next roll, it is read through its footer. When
// nothing in it is needed any more the *cleaner* takes it out of the manifest and deletes it; when
// less than half is, a copy with skip frames takes its place.
//
// Truncation overwrites nothing either: in one flush the manifest cuts the segment in which the log
// ends from now on, forgets those behind it, and lists a new active one; then their files go.
//
// A snapshot replaces the log's end: staged segments (staged_log.h) are written and synced
// unlisted, then one edit of the manifest lists them and a new active segment in place of what was
// there.
//
// What each crash leaves: a prepared file that the manifest does not list is debris. A listed
// active segment without a valid header block was rolled into and never flushed. A footer without
// its manifest entry is garbage behind the last frame.
//
// Recovery scans the active segment only. A bad region at P is a torn tail, cut with a report, only
// if no frame or marker behind it says that anything beyond P was flushed when it was written, and
// none lies further away than the largest flush, and nothing outside the log proves more to have
// been flushed (LogEvidence); otherwise it is damage, and the log does not open.
//
// See storage/log/log.h for threads and promises. Deviations: docs/design/0002-segmented-log.md.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/io/file.h"
#include "storage/log/frame_codec.h"
#include "storage/log/idle_jobs.h"
#include "storage/log/log.h"
#include "storage/log/log_cleaner.h"
#include "storage/log/log_position.h"
#include "storage/log/log_reads.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_index.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segment_writer.h"

namespace lignum::storage {

// What something outside the log proves to have been flushed: recovery cuts nothing at or below it.
struct LogEvidence {
  Index index;
  // A noun phrase for messages, such as "the checkpoint".
  std::string source;
  // The same place in full, where it is known: what repair may restore up to (log_repair.h).
  std::optional<LogPosition> position = std::nullopt;
  // How far the log was durable when it was last open in this process; not all of it is committed.
  // A repair that finds less asks how far the log reaches.
  Index flushed{};
};

// What recovery cut off: never acknowledged, as far as the bytes can tell.
struct TornTail {
  std::string file;
  std::uint64_t position = 0;
  std::uint64_t bytes = 0;  // up to the last byte that is not zero
  Index index;              // of the first entry that is gone
};

struct RecoveryReport {
  std::optional<TornTail> torn;
  // One sentence each: a damaged manifest copy that was rewritten, debris that was removed.
  std::vector<std::string> warnings;
  std::uint64_t scanned_bytes = 0;
};

// Writes the log. Its other tasks have classes of their own: LogContents finds entries,
// SpareSegments prepares segments, IdleJobs makes them small and searchable, and LogCleaner frees
// them.
class SegmentedLog final : public Log {
 public:
  // Makes an empty log, durably, in an empty directory.
  static Result<void> create(Directory& directory, const SegmentedLogOptions& options);

  struct Opened {
    std::unique_ptr<SegmentedLog> log;
    RecoveryReport report;
  };
  // Recovers the log, which must reach `evidence`. kCorrupt names file and byte: no segment was
  // changed and the group must not be served. `directory` outlives the log. Blocks; boot only.
  static Result<Opened> open(Directory& directory, const SegmentedLogOptions& options,
                             const LogEvidence& evidence = {});
  // Writing.
  [[nodiscard]] SpaceStatus space(std::size_t bytes) override;
  [[nodiscard]] SpaceStatus housekeeping_space(std::size_t bytes) override;
  void append(std::span<const Entry> entries) override;
  [[nodiscard]] std::unique_ptr<FlushJob> take_flush() override;
  void complete_flush(std::unique_ptr<FlushJob> job) override;
  bool stage_sync_marker() override;
  [[nodiscard]] std::optional<Error> sync_error() const override {
    return files_.directory.sync_error();
  }
  // First index of the active segment.
  [[nodiscard]] Index active_first_index() const {
    return contents_.active()->record().before.id.index.next();
  }

  // Replacing the end of the log: log_replacement.cc.
  [[nodiscard]] Result<void> truncate_after(Index last_kept) override;
  [[nodiscard]] std::unique_ptr<StagedLog> begin_stage(const LogPosition& after) override;
  void extend(StagedLog& stage) override;
  [[nodiscard]] std::unique_ptr<FlushJob> take_restore(std::unique_ptr<StagedLog> stage) override;
  void complete_restore(std::unique_ptr<FlushJob> job) override;

  // Preparing.
  [[nodiscard]] const std::optional<Error>& prepare_error() const override {
    return spares_.error();
  }
  [[nodiscard]] std::uint64_t preparation_steps() const override { return spares_.steps(); }
  void retry_preparation() override { spares_.retry(demand()); }
  void on_preparation(std::function<void()> changed) override {
    spares_.on_change(std::move(changed));
  }
  void stop_preparing() override { spares_.stop(); }
  void release_spare() override { spares_.release(); }

  // Reading.
  [[nodiscard]] Index first_index() const override { return contents_.first_index(); }
  [[nodiscard]] LogId last() const override { return contents_.position.id; }
  [[nodiscard]] Hash128 last_chain() const override { return contents_.position.chain; }
  [[nodiscard]] TimeUs last_append_time() const override { return contents_.position.append_time; }
  [[nodiscard]] Index durable() const override { return contents_.durable; }
  [[nodiscard]] std::optional<LogId> id_at(Index index) const override {
    return contents_.id_at(index);
  }
  [[nodiscard]] std::unique_ptr<ReadPlan> read(Index from, Index to,
                                               std::size_t bytes_max) override {
    return contents_.read(from, to, bytes_max);
  }
  [[nodiscard]] std::unique_ptr<ReadPlan> read_shard(ShardKey shard,
                                                     const ShardReadOptions& options) override {
    return contents_.read_shard(shard, options);
  }
  [[nodiscard]] SearchPlan search_shard(ShardKey shard, const ShardReadOptions& options,
                                        std::shared_ptr<BatchCollector> collector) override {
    return contents_.search_shard(shard, options, std::move(collector));
  }
  [[nodiscard]] std::optional<Offset> find_time(ShardKey shard, TimeUs time) const override {
    return contents_.find_time(shard, time);
  }
  [[nodiscard]] std::optional<TimeUs> append_time_at(ShardKey shard, Offset offset) const override {
    return contents_.append_time_at(shard, offset);
  }
  [[nodiscard]] Index index_at(TimeUs time) const override { return contents_.index_at(time); }
  [[nodiscard]] std::vector<ShardKey> shards() const override { return contents_.shards(); }
  [[nodiscard]] std::vector<LogPosition> boundaries(std::size_t count_max) const override {
    return contents_.boundaries(count_max);
  }
  [[nodiscard]] PositionSearch find_position(std::vector<LogPosition> known) override {
    return contents_.find_position(std::move(known));
  }
  [[nodiscard]] RetainedRead read_retained(Index after, Index to, std::size_t bytes_max) override {
    return contents_.read_retained(after, to, bytes_max);
  }

  // Cleaning.
  void set_shard_start(ShardKey shard, Offset start, Index at) override {
    cleaner_.set_shard_start(shard, start, at);
  }
  [[nodiscard]] std::unique_ptr<FlushJob> take_clean(Index durable_snapshot_file) override {
    return cleaner_.take_clean(durable_snapshot_file);
  }
  void complete_clean(std::unique_ptr<FlushJob> job, bool ok) override {
    cleaner_.complete_clean(std::move(job), ok);
  }
  [[nodiscard]] Usage usage() const override;
  [[nodiscard]] std::optional<std::uint64_t> shard_bytes_below(ShardKey shard,
                                                               Offset offset) const override {
    return cleaner_.shard_bytes_below(shard, offset);
  }
  [[nodiscard]] std::size_t starts_known() const { return cleaner_.starts_known(); }

  // Finders and packing.
  [[nodiscard]] std::unique_ptr<IdleJob> take_idle(Index applied) override {
    return idle_.take_idle(applied);
  }
  [[nodiscard]] Result<void> complete_idle(IdleJob& job, const Result<void>& outcome) override {
    return idle_.complete_idle(job, outcome);
  }

 private:
  friend class LogRecovery;

  SegmentedLog(Directory& directory, const SegmentedLogOptions& options,
               std::unique_ptr<ManifestFile> manifest);

  [[nodiscard]] SpareSegments::Demand demand() const;
  // One that the next flush makes, where none could be prepared.
  [[nodiscard]] SpareSegments::Spare unprepared_segment();
  // Bytes that entries may still take in the active segment, `reserve` left aside.
  [[nodiscard]] std::size_t active_space(std::size_t reserve) const;
  [[nodiscard]] bool fits(std::size_t frame) const;
  void append_one(const Entry& entry);
  [[nodiscard]] Envelope envelope(FrameKind kind) const;
  // Stages the sealing of the active segment as it stands and the switch to the spare.
  void roll();
  // Its two halves: the footer of the active segment, whose frames end at `frames_end`; and the
  // manifest, after `change`, then the header of the segment that goes on.
  [[nodiscard]] SegmentRecord seal_active(std::uint64_t frames_end);
  void begin_segment(std::function<void(Manifest&)> change);
  // Makes a new, empty segment the one that is written to.
  void activate(const SegmentRecord& record, SpareSegments::Spare files);

  const LogFiles files_;
  LogContents contents_;
  SpareSegments spares_;
  LogCleaner cleaner_;
  IdleJobs idle_;

  std::unique_ptr<SegmentWriter> writer_;
  // Frames and footer of the active segment fit in here without growing the file.
  std::size_t capacity_ = 0;
  // Of the active segment: known flushed, and end of the newest marker.
  std::uint64_t flushed_end_ = kFramesStart;
  std::uint64_t sync_marker_end_ = 0;
  std::uint64_t truncation_ = 0;
  // Staged operations that come before the writer's own bytes, in order.
  std::unique_ptr<LogFlush> staged_;
  std::size_t flushes_in_flight_ = 0;
  // Of late: a moving average.
  std::size_t flush_bytes_ = 0;
};

}  // namespace lignum::storage
