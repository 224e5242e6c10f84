#pragma once

// The options of a SegmentedLog, and background preallocation of its segments (log files). The log
// appends to its active segment and, when that is full, rolls to the spare segment: a file that was
// preallocated (created at its full size) in advance. A flush is one write and sync of the entries
// that are buffered in memory. An orphan is a file that the log does not list; it is removed at the
// next startup.

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/columns/key_extractor.h"
#include "storage/format/feature_level.h"
#include "storage/format/frame_codec.h"
#include "storage/io/file.h"
#include "storage/log/log_accounting.h"
#include "storage/log/log_space.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_remover.h"
#include "storage/log/space_ledger.h"

namespace lignum::columns {
class ColumnCache;
}

namespace lignum::storage {

// Runs `work` on a background thread, then `done` on the log's reactor thread.
using BackgroundRunner = CopyableFunction<void(MoveOnlyFunction<Result<void>()> work,
                                               MoveOnlyFunction<void(Result<void>)> done)>;

// While one flush is in progress, a second one starts once this many bytes are buffered, so that
// the disk does not idle between them. Below this size it is better to wait and batch more entries.
inline constexpr std::size_t kEarlyFlushBytes = std::size_t{320} << 10;

// At or above this flush size, segments are preallocated by reserving disk blocks (the file system
// allocates them without writing them) instead of writing zeros: the first write to a reserved
// block costs a journal commit (measured at 90 us), which is less than writing every byte twice
// (docs/design/0002-segmented-log.md).
inline constexpr std::size_t kReserveFromBytes = std::size_t{32} << 10;

// Size of each group's cache of recent entries, which serves tailing readers.
inline constexpr std::size_t kTailCacheBytes = std::size_t{8} << 20;

// Another in-memory search index is built once this many bytes of the active segment are unindexed.
inline constexpr std::size_t kInMemoryIndexBytes = std::size_t{1} << 20;

// Enough for the search index of a segment that compresses to a third.
inline constexpr std::size_t kSearchIndexMemoryBytes = std::size_t{48} << 20;

struct SegmentedLogOptions {
  GroupId group;
  // IDs that distinguish the group, and the data directory, from earlier ones with the same number.
  GroupIncarnation incarnation;
  NodeIncarnation node;
  // Must outlive the log.
  BackgroundRunner background;
  // The size of the first segment, and the limit to which later segments grow.
  std::size_t segment_bytes_min = kSegmentBytesMin;
  std::size_t segment_bytes_max = kSegmentBytesMax;
  // These three, and in_memory_index_bytes, are described at their default constants above.
  std::size_t tail_cache_bytes = kTailCacheBytes;
  std::size_t early_flush_bytes = kEarlyFlushBytes;
  std::size_t reserve_from_bytes = kReserveFromBytes;
  // See SpaceOptions.
  std::uint64_t free_bytes_min = SpaceOptions().free_bytes_min;
  // Shared by the logs of a node. Never null.
  std::shared_ptr<SpaceLedger> ledger = std::make_shared<SpaceLedger>();
  // Extracts the keys of records for search indexes, on a background thread (idle_jobs.h). If it is
  // empty, no search indexes are built.
  columns::KeyExtractor search_keys{};
  // Returns the cluster's level, which decides the version of new column files. Thread-safe.
  CopyableFunction<FeatureLevel()> feature_level = [] { return kFirstFeatureLevel; };
  // Shared by the logs of a node. If it is null, each read of a column file decodes it again.
  std::shared_ptr<columns::ColumnCache> column_cache{};
  std::size_t in_memory_index_bytes = kInMemoryIndexBytes;
  // The memory limit for compressing one segment, or for writing one search index.
  std::size_t search_index_memory_bytes = kSearchIndexMemoryBytes;
  // Whether sealed segments are replaced by column files.
  bool compress = false;
  // Log::roll_if_stale() seals the active segment after this long without a batch, or after twice
  // this long in use. If unset, a segment is sealed only when it is full.
  std::optional<Duration> seal_after{};
  // If set, SegmentedLog::open() counts its segments here, so that a start can show its progress.
  std::shared_ptr<std::atomic<std::uint64_t>> opened_segments{};
  // For tests and the simulator: CHECK the running totals against a walk over all segments in each
  // call of usage(), forecast() and take_clean(), and the summary file against the segments.
  bool audit_totals = false;

  // Returns the IDs that mark a segment file as belonging to this log.
  [[nodiscard]] SegmentOwner owner() const { return {.group = incarnation, .node = node}; }
  [[nodiscard]] SpaceOptions space() const {
    return {.free_bytes_min = free_bytes_min, .segment_bytes_max = segment_bytes_max};
  }
  // Returns the size to which new segments may grow on this disk.
  [[nodiscard]] std::size_t segment_bytes() const {
    return space().segment_bytes(ledger->capacity());
  }
  [[nodiscard]] Reservation reservation(SpaceUse use) const { return {ledger, space(), use}; }
};

// The directory, options and manifest (list of segments) that all components of a log share.
struct LogFiles {
  Directory& directory;
  const SegmentedLogOptions options;
  const std::shared_ptr<ManifestFile> manifest;
  const std::shared_ptr<SegmentRemover> remover = std::make_shared<SegmentRemover>(directory);
  // Set if the node has a disk limit. For the reactor thread only.
  std::optional<DiskLimitPolicy> disk_limit{};

  // Returns the size to which new segments may grow.
  [[nodiscard]] std::size_t segment_bytes_max() const;
  // Removes the files of segments that are no longer in the log, in the background.
  void discard(std::vector<SegmentPtr> segments) const;
  // The same for files that have no readers.
  void discard(SegmentId id) const;
};

// Preallocates the log's next segment in the background.
//
// The file is created, zero-filled and synced, and the directory is synced, so that later writes
// only overwrite blocks. A flush that is queued after a large write must wait for it, so filling
// the file at once would stall a busy log (docs/design/0002-segmented-log.md). Zeros are therefore
// written between flushes: one chunk after each flush, sized so that the segment is ready in time.
// While no flush is in progress, small chunks are written back to back, or large ones if the log is
// waiting for the segment. A step is one background job: creating the file, writing one chunk, or
// the final sync.
//
// Owned by a log and called on its reactor thread; the I/O runs on the BackgroundRunner.
class SegmentPreallocator final : public std::enable_shared_from_this<SegmentPreallocator> {
 public:
  // How the file's disk blocks are allocated: by writing zeros, or by reserving them.
  enum class Blocks : std::uint8_t {
    kZeroed,
    kReserved,  // zeroed only where the file system cannot reserve
  };
  // The segment to preallocate. `bytes` is its file size, a multiple of kBlockBytes.
  struct Plan {
    SegmentId id;
    std::size_t bytes = 0;
    // The size to which the segment may shrink if the disk is nearly full; 0 disables shrinking.
    std::size_t bytes_min = 0;
    Blocks blocks = Blocks::kZeroed;
    SpaceUse use = SpaceUse::kRecords;
    std::string file_name;
  };
  // Called once, on the reactor thread. After an error the file is removed or left as an orphan.
  using Done = CopyableFunction<void(Result<void>)>;

  // `directory` must outlive any work in progress.
  SegmentPreallocator(Directory& directory, std::shared_ptr<ManifestFile> manifest,
                      const SegmentedLogOptions& options, Plan plan, Done done);

  // Starts the work. `flushing` is true if a flush of the log is in progress.
  void start(bool flushing);
  // Reports that a flush of the log has started.
  void on_flush_taken() { flushing_ = true; }
  // Reports a completed flush. `flush_bytes` is the average flush size, `space` is the number of
  // bytes left before the segment is needed, and `flushing` is true if another flush is in
  // progress.
  void on_flushed(std::size_t flush_bytes, std::size_t space, bool flushing);
  // Speeds up the work, because the log is waiting for the segment.
  void expedite();
  // Cancels the preallocation: no further step starts, and `done` is not called. The partial file
  // becomes an orphan.
  void abandon();

  [[nodiscard]] const Plan& plan() const { return plan_; }
  // Number of steps that have finished or failed.
  [[nodiscard]] std::uint64_t steps() const { return steps_; }
  // take_writer() returns the new file opened for writing, and take_reader() returns it opened for
  // reading. Each function may be called once, after `done` has reported success.
  [[nodiscard]] std::unique_ptr<File> take_writer() { return std::move(file_); }
  [[nodiscard]] std::unique_ptr<File> take_reader() { return std::move(reader_); }

  // Minimum, default and maximum size of a chunk of zeros.
  static constexpr std::size_t kChunkMin = std::size_t{64} << 10;
  static constexpr std::size_t kChunkIdle = std::size_t{128} << 10;
  static constexpr std::size_t kChunkMax = std::size_t{1} << 20;

 private:
  void run(MoveOnlyFunction<Result<void>()> work);
  void on_step_done(const Result<void>& outcome);
  void continue_with(std::size_t chunk);
  // On a background thread.
  Result<void> make_file();
  Result<void> reserve_space();
  Result<void> write_zeros(std::size_t from, std::size_t bytes);
  Result<void> finish();

  Directory& directory_;
  const std::shared_ptr<ManifestFile> manifest_;
  const BackgroundRunner runner_;
  // The final size is determined when the file is created.
  Plan plan_;
  Done done_;
  // Used only by the background work until the segment is ready.
  Reservation space_;
  std::unique_ptr<File> file_;
  std::unique_ptr<File> reader_;
  std::size_t filled_ = 0;
  bool running_ = false;
  std::uint64_t steps_ = 0;
  bool finishing_ = false;
  bool expedited_ = false;
  bool flushing_ = false;
};

// Manages the spare segment that the log rolls to next, and allocates segment ids. There is at most
// one spare that is ready, and at most one that is being preallocated, which then replaces it.
//
// Part of SegmentedLog; used only on its reactor thread. `files` must outlive it.
class SpareSegments {
 public:
  struct Spare {
    SegmentId id;
    std::size_t bytes = 0;
    std::shared_ptr<File> writer;
    // If null, the file is opened for each read.
    std::unique_ptr<File> reader;
    SpaceUse use = SpaceUse::kRecords;
  };
  // The state of the active segment and its flushes, which determines the size of the spare and how
  // it is preallocated.
  struct Demand {
    // The size of the active segment, in bytes.
    std::size_t capacity = 0;
    // Bytes still available for entries.
    std::size_t available = 0;
    // The size of recent flushes: a moving average.
    std::size_t flush_bytes = 0;
    bool flushing = false;
    SpaceUse use = SpaceUse::kRecords;
  };

  explicit SpareSegments(const LogFiles& files) : files_(files) {}
  ~SpareSegments() { stop(); }
  SpareSegments(const SpareSegments&) = delete;
  SpareSegments& operator=(const SpareSegments&) = delete;

  // Returns an unused segment id.
  [[nodiscard]] SegmentId take_id();
  // Returns the id that take_id() would return, without using it up.
  [[nodiscard]] SegmentId next_id() const { return next_id_; }
  // Called at startup to skip the ids below `id`, which are already used.
  void skip_to(SegmentId id) { next_id_ = std::max(next_id_, id); }

  // Reports whether `needed` bytes can be appended now, and starts a preallocation if one will be
  // needed. `needed` includes the encoded entries and their share of the table that locates entries
  // in the segment. The result kPreparing means that the caller must wait for the preallocation.
  [[nodiscard]] SpaceStatus space(std::size_t needed, const Demand& demand);
  // True if a spare segment is completely preallocated.
  [[nodiscard]] bool ready() const { return spare_.has_value(); }
  // Its size; 0 unless it is ready.
  [[nodiscard]] std::size_t ready_bytes() const { return spare_ ? spare_->bytes : 0; }
  // Hands the spare segment to the caller, or returns nullopt if none is ready.
  [[nodiscard]] std::optional<Spare> take() { return std::exchange(spare_, std::nullopt); }
  // Deletes the file of the spare segment, if one is ready, to free its disk space.
  void release();

  // The log reports the start and end of each flush, because zeros are written between flushes.
  void on_flush_taken();
  void on_flushed(const Demand& demand);

  // As LogSpace::prepare_error().
  [[nodiscard]] const std::optional<Error>& error() const { return error_; }
  // True if a segment had to be made smaller for lack of space, until forget_shortage().
  [[nodiscard]] bool short_of_space() const { return short_of_space_; }
  void forget_shortage() { short_of_space_ = false; }
  // Number of background steps that have finished or failed, over all preallocations.
  [[nodiscard]] std::uint64_t steps() const;
  // Starts another preallocation if the last one failed.
  void retry(const Demand& demand);
  // Sets a callback that runs whenever error() is set or cleared.
  void on_change(CopyableFunction<void()> changed) { changed_ = std::move(changed); }
  // Abandons the current preallocation. A step that is already running still finishes.
  void stop();

 private:
  void prepare(std::size_t needed, const Demand& demand);
  void prepared(const Result<void>& outcome);

  const LogFiles& files_;
  SegmentId next_id_;
  std::optional<Spare> spare_;
  std::shared_ptr<SegmentPreallocator> preparing_;
  std::optional<Error> error_;
  // Steps of earlier preallocations.
  std::uint64_t steps_before_ = 0;
  // Minimum capacity of the current or most recent preallocation.
  std::size_t wanted_bytes_ = 0;
  // The size that it would have on a disk with ample room.
  std::size_t planned_bytes_ = 0;
  bool short_of_space_ = false;
  // kReplicated or kTrims if that was requested during the current preallocation.
  SpaceUse next_use_ = SpaceUse::kRecords;
  // True if not even a segment for trims could be made, until a preallocation succeeds.
  bool trims_refused_ = false;
  CopyableFunction<void()> changed_;
};

}  // namespace lignum::storage
