#pragma once

// Chooses between buffered and direct I/O for large flushes. A flush is a series of writes to a log
// file followed by one sync. Used by posix_file.cc for files opened with OpenMode::kWriteSynced.

#include <chrono>
#include <cstddef>
#include <cstdint>

namespace lignum::storage {

// How the bytes of a flush reach the disk.
enum class WriteMode : std::uint8_t { kCached, kDirect };

// Measures whether large flushes are faster through the page cache or with direct I/O.
//
// That depends on the machine. A single-queue disk is faster with the cache, because the sync then
// issues the data and the flush together. If page allocation is expensive, as in many virtual
// machines, direct I/O is faster (docs/design/0002-segmented-log.md). Flushes therefore alternate
// between the modes for kTrialPairs pairs, and the winner is used for the next kSettledFlushes.
// Both modes are equally durable.
//
// Reads no clock; the caller measures. Used by one thread at a time.
class WriteModeSelector {
 public:
  static constexpr int kTrialPairs = 15;
  // The cache wins only if it was faster per byte in this many pairs, which happens by chance in
  // 6 % of trials between equal modes. Single flushes vary too much for a simple majority. In doubt
  // direct I/O is better, because it neither copies the bytes nor displaces cached pages.
  static constexpr int kCachedWinsMin = 11;
  static constexpr int kSettledFlushes = 1000;

  // Returns the mode for the next large flush.
  [[nodiscard]] WriteMode write_mode() const;
  // Records a flush of `bytes` (at least 1) that used the mode `taken`, timed from its first write
  // to the end of its sync.
  void on_flushed(WriteMode taken, std::size_t bytes, std::chrono::nanoseconds took);

 private:
  WriteMode winner_ = WriteMode::kCached;
  // Flushes until the next trial; 0 during a trial.
  int flushes_left_ = 0;
  int pairs_ = 0;
  int cached_wins_ = 0;
  // Nanoseconds per byte of the pair's first flush; negative until it has been measured.
  double cached_cost_ = -1;
};

// Selects the write mode for one file, and times its writes up to the sync. All files of the
// process share one WriteModeSelector, because they share the machine. Used by one thread at a
// time.
class TimedWrites {
 public:
  // Smaller writes are always direct.
  static constexpr std::size_t kLargeBytes = std::size_t{48} << 10;

  // Called before each write.
  [[nodiscard]] WriteMode mode_for(std::size_t bytes);
  // Called after each sync. Reports the time of the large writes before it to the selector.
  void on_synced();

 private:
  WriteMode mode_ = WriteMode::kDirect;
  // Total size of the large writes since the last sync.
  std::size_t bytes_ = 0;
  std::chrono::steady_clock::time_point start_time_;
};

}  // namespace lignum::storage
