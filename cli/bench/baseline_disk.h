#pragma once

// The disk side of the baseline (`logctl bench baseline`), a minimal server that measures what the
// hardware achieves without the work of a replicated log. BaselineServer uses this class to write
// bytes to files with group commit.
//
//     write(file, bytes) ---> queue of that file ---> a worker takes all of it: one write, one
//                                                     fdatasync ---> completed, wake()
//
// Each file has one flush in progress at a time; bytes that arrive meanwhile share the next one. A
// few workers flush different files in parallel. Files are either preallocated and overwritten
// cyclically, or grow. There is no format and no recovery.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"

namespace lignum::cli {

// How the baseline writes its files.
enum class BaselineMode : std::uint8_t {
  kDirect,    // pre-written, O_DIRECT
  kBuffered,  // pre-written, through the page cache
  kGrowing,   // extended by every flush, through the page cache
};
[[nodiscard]] std::string_view baseline_mode_name(BaselineMode mode);

// Writes to a set of files with group commit, using a pool of worker threads.
class BaselineDisk {
 public:
  struct Options {
    std::size_t files = 1;
    BaselineMode mode = BaselineMode::kDirect;
    // Called by a worker after tickets were completed. Must not block.
    CopyableFunction<void()> wake;
  };
  static constexpr std::size_t kFileBytes = std::size_t{64} << 20;
  static constexpr std::size_t kWorkersMax = 8;
  static constexpr std::size_t kFilesMax = 64;

  // Creates `files` files and fills them to kFileBytes, unless they exist.
  [[nodiscard]] static Result<void> prepare(storage::Directory& directory, std::size_t files);
  // Returns the faster of kDirect and kBuffered for flushes of `flush_bytes`. Tries both on the
  // first file for a fraction of a second.
  [[nodiscard]] static Result<BaselineMode> better_mode(storage::Directory& directory,
                                                        std::size_t flush_bytes);
  // Opens the files of prepare(), or creates empty ones for kGrowing, and starts the workers.
  [[nodiscard]] static Result<std::unique_ptr<BaselineDisk>> open(storage::Directory& directory,
                                                                  Options options);
  // Removes the files of prepare() and of kGrowing.
  [[nodiscard]] static Result<void> remove(storage::Directory& directory);

  ~BaselineDisk();
  BaselineDisk(const BaselineDisk&) = delete;
  BaselineDisk& operator=(const BaselineDisk&) = delete;

  // Queues a write to the file with index `file`. `ticket` is an ID that the caller chooses;
  // take_completed() returns it once the bytes are synced. May be called from any thread. The
  // caller must limit the outstanding bytes.
  void write(std::size_t file, Payload bytes, std::uint64_t ticket);
  // Returns the tickets that were completed since the last call, in order for each file. After a
  // failed write or sync always returns its error.
  [[nodiscard]] Result<std::vector<std::uint64_t>> take_completed();
  // CPU time of the workers so far.
  [[nodiscard]] double cpu_seconds() const;

 private:
  struct Write {
    Payload bytes;
    std::uint64_t ticket = 0;
  };
  struct FileQueue;

  BaselineDisk(Options options, std::vector<std::unique_ptr<storage::File>> files);
  void run_worker();
  Result<void> flush(FileQueue& queue, const std::vector<Write>& writes);

  const Options options_;
  std::vector<std::unique_ptr<FileQueue>> queues_;
  mutable Mutex mutex_;
  ConditionVariable ready_changed_;
  // Queues that wait for a worker.
  std::deque<FileQueue*> ready_ GUARDED_BY(mutex_);
  std::vector<std::uint64_t> completed_ GUARDED_BY(mutex_);
  std::optional<Error> failure_ GUARDED_BY(mutex_);
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::vector<std::thread> workers_;
};

// Returns the CPU time of a running thread.
[[nodiscard]] double thread_cpu_seconds(std::thread& thread);

}  // namespace lignum::cli
