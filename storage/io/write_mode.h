#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>

namespace lignum::storage {

// How the bytes of a flush reach the disk.
enum class WriteMode : std::uint8_t { kCached, kDirect };

// Finds out whether large flushes are faster through the page cache or around it.
//
// That depends on the machine. A disk with one queue is faster with the cache, because the sync
// then sends data and flush together. Where fresh memory is dear, as in many virtual machines, it
// is faster without (docs/design/0002-segmented-log.md). So flushes take the two ways in turn for
// kTrialPairs pairs, and the way that was faster for each byte in most pairs is used for the next
// kSettledFlushes. Both ways are equally durable.
//
// Pure; the caller measures. Used by one thread at a time.
class WriteModeSelector {
 public:
  static constexpr int kTrialPairs = 15;
  static constexpr int kSettledFlushes = 1000;

  // The way for the next large flush.
  [[nodiscard]] WriteMode write_mode() const;
  // A flush of `bytes`, at least one, took this long from its first write to the end of its sync.
  void on_flushed(WriteMode taken, std::size_t bytes, std::chrono::nanoseconds took);

 private:
  WriteMode winner_ = WriteMode::kCached;
  // Until the next trial. 0 during one.
  int flushes_left_ = 0;
  int pairs_ = 0;
  int direct_wins_ = 0;
  // Nanoseconds for each byte of the pair's first flush. Below 0 if that is still to come.
  double cached_cost_ = -1;
};

// Chooses the way for the writes of one file, and times them until its sync. All files of the
// process share one trial, because they share the machine. Used by one thread at a time.
class TimedWrites {
 public:
  // Smaller writes are always direct.
  static constexpr std::size_t kLargeBytes = std::size_t{48} << 10;

  // Called before each write.
  [[nodiscard]] WriteMode mode_for(std::size_t bytes);
  void on_synced();

 private:
  WriteMode mode_ = WriteMode::kDirect;
  // Of the large writes since the last sync.
  std::size_t bytes_ = 0;
  std::chrono::steady_clock::time_point start_time_;
};

}  // namespace lignum::storage
