#pragma once

// The options of a SegmentedLog, and the segments that it prepares for later.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/log/frame_codec.h"
#include "storage/log/log.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/search/search_index_writer.h"

namespace lignum::storage {

// Runs `work` on a background thread, then `done` on the lane of the log.
using BackgroundRunner = std::function<void(std::move_only_function<Result<void>()> work,
                                            std::move_only_function<void(Result<void>)> done)>;

// While one flush is out, a second one is taken once this much is staged, so that the disk need not
// wait for the lane between two. With less it is better to wait: what comes meanwhile shares the
// flush.
inline constexpr std::size_t kEarlyFlushBytes = std::size_t{320} << 10;

// While flushes are of this size, segments are prepared by reserving their blocks instead of
// writing zeros: the first write to a reserved block costs a journal commit (90 us where this was
// measured), which is less than writing every byte twice (docs/design/0002-segmented-log.md).
inline constexpr std::size_t kReserveFromBytes = std::size_t{32} << 10;

// Of the newest entries of a group, for readers that follow.
inline constexpr std::size_t kTailCacheBytes = std::size_t{8} << 20;

// The active segment gets another finder when so many of its bytes have none.
inline constexpr std::size_t kInMemoryIndexBytes = std::size_t{1} << 20;

struct SegmentedLogOptions {
  GroupId group;
  GroupIncarnation incarnation;
  NodeIncarnation node;
  // Outlives the log.
  BackgroundRunner background;
  std::size_t segment_bytes_min = kSegmentBytesMin;
  std::size_t segment_bytes_max = kSegmentBytesMax;
  std::size_t tail_cache_bytes = kTailCacheBytes;
  std::size_t early_flush_bytes = kEarlyFlushBytes;
  std::size_t reserve_from_bytes = kReserveFromBytes;
  // No segment is prepared unless this much would stay free beside it.
  std::uint64_t free_bytes_min = std::uint64_t{16} << 20;
  // Without it no finders are built. Called on the thread of idle jobs.
  DescribeBatch describe{};
  std::size_t in_memory_index_bytes = kInMemoryIndexBytes;
  std::size_t search_index_memory_bytes = SearchIndexWriter::kMemoryBytes;
  // Without it nothing is packed. Called each time before a packed segment takes its place, on the
  // thread that publishes; after an error it does not.
  std::function<Result<void>()> before_compression{};

  [[nodiscard]] SegmentOwner owner() const { return {.group = incarnation, .node = node}; }
};

// The directory of a log and its options: what all its parts work with.
struct LogFiles {
  Directory& directory;
  const SegmentedLogOptions options;
  const std::shared_ptr<ManifestFile> manifest;

  // Removes the files of segments that the log holds no more, in the background.
  void discard(std::vector<SegmentPtr> segments) const;
};

// The making of the segment that a log rolls into next, in the background.
//
// Its file is made, filled with zeros and synced, and the directory is synced; so that later writes
// only overwrite blocks. Zeros are written between flushes: a flush that falls behind a large write
// waits for it, and a log that is written to steadily would stand still for as long as the whole
// file takes (docs/design/0002-segmented-log.md). So each flush that completes lets a piece follow,
// so large that the segment is ready in time; while no flush is out small ones follow each other,
// and large ones when the segment is waited for.
//
// Owned by a log and called on its lane; the work runs on whatever thread the runner has.
class SegmentPreallocator final : public std::enable_shared_from_this<SegmentPreallocator> {
 public:
  enum class Blocks : std::uint8_t {
    kZeroed,
    kReserved,  // zeroed only where the file system cannot reserve
  };
  struct Plan {
    SegmentId id;
    std::size_t bytes = 0;
    // What it may be cut to where the disk is nearly full; 0: it is not cut.
    std::size_t bytes_min = 0;
    Blocks blocks = Blocks::kZeroed;
    // Nothing is made unless this much would stay free beside it.
    std::uint64_t free_bytes_min = 0;
    std::string file_name;
  };
  // Called once, on the lane. After an error nothing of the file is left, or debris.
  using Done = std::function<void(Result<void>)>;

  // `directory` outlives the work that was begun.
  SegmentPreallocator(Directory& directory, std::shared_ptr<ManifestFile> manifest,
                      BackgroundRunner runner, Plan plan, Done done);

  void start(bool flushing);
  void on_flush_taken() { flushing_ = true; }
  // A flush has completed. On average one has `flush_bytes`, and `room` is left to write to before
  // the segment is needed. `flushing`: another is out already.
  void on_flushed(std::size_t flush_bytes, std::size_t space, bool flushing);
  // The segment is waited for.
  void expedite();
  // Nobody wants it any more: nothing more is begun, and `done` is not called. What was made is
  // debris.
  void abandon();

  [[nodiscard]] const Plan& plan() const { return plan_; }
  // Pieces of work that are over, well or not.
  [[nodiscard]] std::uint64_t steps() const { return steps_; }
  // Of a segment that is ready: once.
  [[nodiscard]] std::unique_ptr<File> take_writer() { return std::move(file_); }
  [[nodiscard]] std::unique_ptr<File> take_reader() { return std::move(reader_); }

  // Bounds of a piece, and its size where nothing else asks for another.
  static constexpr std::size_t kChunkMin = std::size_t{64} << 10;
  static constexpr std::size_t kChunkIdle = std::size_t{128} << 10;
  static constexpr std::size_t kChunkMax = std::size_t{1} << 20;

 private:
  void run(std::move_only_function<Result<void>()> work);
  void on_step_done(const Result<void>& outcome);
  void continue_with(std::size_t chunk);
  void write_chunk(std::size_t bytes);
  // On a background thread.
  Result<void> make_file();
  Result<void> shrink_to_free_space();
  Result<void> write_zeros(std::size_t from, std::size_t bytes);
  Result<void> finish();

  Directory& directory_;
  const std::shared_ptr<ManifestFile> manifest_;
  const BackgroundRunner runner_;
  // Its size is settled when the file is made.
  Plan plan_;
  Done done_;
  // Used by the work alone, until the segment is ready.
  std::unique_ptr<File> file_;
  std::unique_ptr<File> reader_;
  std::size_t filled_ = 0;
  bool running_ = false;
  std::uint64_t steps_ = 0;
  bool finishing_ = false;
  bool expedited_ = false;
  bool flushing_ = false;
};

// The segment that a log rolls into next, and the numbers of all its new segments. There is at most
// one spare, ready or being prepared.
//
// A part of SegmentedLog; used only on its lane. `files` must outlive it.
class SpareSegments {
 public:
  struct Spare {
    SegmentId id;
    std::size_t bytes = 0;
    std::shared_ptr<File> writer;
    // None: it is opened for each read.
    std::unique_ptr<File> reader;
  };
  // The active segment and its flushes. They decide how large a spare is, and how it is made.
  struct Demand {
    std::size_t capacity = 0;
    // Bytes that entries may still take in it.
    std::size_t available = 0;
    // The size of recent flushes: a moving average.
    std::size_t flush_bytes = 0;
    bool flushing = false;
  };

  explicit SpareSegments(const LogFiles& files) : files_(files) {}
  ~SpareSegments() { stop(); }
  SpareSegments(const SpareSegments&) = delete;
  SpareSegments& operator=(const SpareSegments&) = delete;

  // Returns a number that no segment has had.
  [[nodiscard]] SegmentId take_id();
  [[nodiscard]] SegmentId next_id() const { return next_id_; }
  // At a start: numbers below `id` have been used.
  void skip_to(SegmentId id) { next_id_ = std::max(next_id_, id); }

  // As Log::room(), for frames and their part of the footer of `needed` bytes.
  [[nodiscard]] SpaceStatus space(std::size_t needed, const Demand& demand);
  [[nodiscard]] bool ready() const { return spare_.has_value(); }
  [[nodiscard]] std::optional<Spare> take() { return std::exchange(spare_, std::nullopt); }
  // Removes the spare that is ready.
  void release();

  // Zeros are written between flushes.
  void on_flush_taken();
  void on_flushed(const Demand& demand);

  // As Log::prepare_error(), preparation_steps(), retry_preparation(), on_preparation() and
  // stop_preparing().
  [[nodiscard]] const std::optional<Error>& error() const { return error_; }
  [[nodiscard]] std::uint64_t steps() const;
  void retry(const Demand& demand);
  void on_change(std::function<void()> changed) { changed_ = std::move(changed); }
  void stop();

 private:
  void prepare(std::size_t needed, const Demand& demand);
  void prepared(const Result<void>& outcome);

  const LogFiles& files_;
  SegmentId next_id_;
  std::optional<Spare> spare_;
  std::shared_ptr<SegmentPreallocator> preparing_;
  std::optional<Error> error_;
  // Of the preparations that are over.
  std::uint64_t steps_before_ = 0;
  // What the segment that is, or was, prepared last has to hold at least.
  std::size_t wanted_bytes_ = 0;
  std::function<void()> changed_;
};

}  // namespace lignum::storage
