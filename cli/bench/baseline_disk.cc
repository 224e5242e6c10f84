#include "cli/bench/baseline_disk.h"

#include <fmt/format.h>
#include <pthread.h>
#include <time.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "cli/bench/workload.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"
#include "storage/io/huge_page_pool.h"
#include "storage/io/thread_name.h"

namespace lignum::cli {

namespace {

// The largest flush: a full window of batches plus a margin.
constexpr std::size_t kFlushBytesMax = std::size_t{8} << 20;
constexpr std::size_t kFillBytes = std::size_t{1} << 20;

std::string file_name(std::size_t file) { return fmt::format("baseline-{}", file); }
std::string growing_name(std::size_t file) { return fmt::format("growing-{}", file); }

Result<std::unique_ptr<storage::File>> open_file(storage::Directory& directory, std::size_t file,
                                                 BaselineMode mode) {
  switch (mode) {
    case BaselineMode::kDirect:
      return directory.open(file_name(file), storage::OpenMode::kWriteDirect);
    case BaselineMode::kBuffered:
      return directory.open(file_name(file), storage::OpenMode::kReadWrite);
    case BaselineMode::kGrowing: {
      const std::string name = growing_name(file);
      TRY_ASSIGN(exists, directory.exists(name));
      if (exists) TRY(directory.remove(name));
      TRY_ASSIGN(opened, directory.open(name, storage::OpenMode::kCreate));
      TRY(directory.sync());
      return opened;
    }
  }
  return fail(Errc::kInternal, "unknown baseline mode");
}

// Returns a zeroed buffer in the kind of memory that a log uses, so that the comparison is fair.
storage::AlignedBuffer flush_buffer(std::size_t bytes) {
  storage::AlignedBuffer buffer = storage::huge_page_buffer(bytes);
  std::ranges::fill(buffer.span(), std::byte{0});
  return buffer;
}

Result<double> flushes_per_second(storage::Directory& directory, BaselineMode mode,
                                  std::size_t flush_bytes) {
  constexpr std::chrono::milliseconds kTrial{250};
  TRY_ASSIGN(file, open_file(directory, 0, mode));
  const storage::AlignedBuffer memory = flush_buffer(flush_bytes);
  const Bytes buffer = memory.bytes().first(storage::round_up_to_block(flush_bytes));
  std::size_t position = 0;
  std::size_t flushes = 0;
  const auto start = BenchClock::now();
  while (BenchClock::now() - start < kTrial) {
    if (position + buffer.size() > BaselineDisk::kFileBytes) position = 0;
    TRY(file->write_at(position, buffer));
    TRY(file->sync());
    position += buffer.size();
    ++flushes;
  }
  return static_cast<double>(flushes) /
         std::chrono::duration<double>(BenchClock::now() - start).count();
}

}  // namespace

std::string_view baseline_mode_name(BaselineMode mode) {
  switch (mode) {
    case BaselineMode::kDirect:
      return "O_DIRECT, pre-written";
    case BaselineMode::kBuffered:
      return "buffered, pre-written";
    case BaselineMode::kGrowing:
      return "growing files";
  }
  return "";
}

struct BaselineDisk::FileQueue {
  std::unique_ptr<storage::File> file;
  // Used only by the worker that is flushing this queue.
  storage::AlignedBuffer buffer;
  std::uint64_t position = 0;
  // Guarded by BaselineDisk::mutex_.
  std::vector<Write> waiting;
  bool flushing = false;
};

Result<void> BaselineDisk::prepare(storage::Directory& directory, std::size_t files) {
  CHECK(files <= kFilesMax);
  const storage::AlignedBuffer zeros(kFillBytes);
  for (std::size_t file = 0; file < files; ++file) {
    TRY_ASSIGN(exists, directory.exists(file_name(file)));
    if (exists) continue;
    TRY_ASSIGN(opened, directory.open(file_name(file), storage::OpenMode::kCreate));
    for (std::size_t at = 0; at < kFileBytes; at += kFillBytes) {
      TRY(opened->write_at(at, zeros.bytes()));
    }
    TRY(opened->sync());
  }
  return directory.sync();
}

Result<BaselineMode> BaselineDisk::better_mode(storage::Directory& directory,
                                               std::size_t flush_bytes) {
  const std::size_t bytes = std::clamp(flush_bytes, storage::kBlockBytes, kFlushBytesMax);
  TRY(prepare(directory, 1));
  TRY_ASSIGN(direct, flushes_per_second(directory, BaselineMode::kDirect, bytes));
  TRY_ASSIGN(buffered, flushes_per_second(directory, BaselineMode::kBuffered, bytes));
  return direct >= buffered ? BaselineMode::kDirect : BaselineMode::kBuffered;
}

Result<std::unique_ptr<BaselineDisk>> BaselineDisk::open(storage::Directory& directory,
                                                         Options options) {
  CHECK(options.files > 0 && options.files <= kFilesMax);
  if (options.mode != BaselineMode::kGrowing) TRY(prepare(directory, options.files));
  std::vector<std::unique_ptr<storage::File>> files;
  for (std::size_t file = 0; file < options.files; ++file) {
    TRY_ASSIGN(opened, open_file(directory, file, options.mode));
    files.push_back(std::move(opened));
  }
  return std::unique_ptr<BaselineDisk>(new BaselineDisk(std::move(options), std::move(files)));
}

Result<void> BaselineDisk::remove(storage::Directory& directory) {
  for (std::size_t file = 0; file < kFilesMax; ++file) {
    for (const std::string& name : {file_name(file), growing_name(file)}) {
      TRY_ASSIGN(exists, directory.exists(name));
      if (exists) TRY(directory.remove(name));
    }
  }
  return {};
}

BaselineDisk::BaselineDisk(Options options, std::vector<std::unique_ptr<storage::File>> files)
    : options_(std::move(options)) {
  for (auto& file : files) {
    queues_.push_back(std::make_unique<FileQueue>());
    queues_.back()->file = std::move(file);
  }
  const std::size_t workers = std::min(queues_.size(), kWorkersMax);
  for (std::size_t worker = 0; worker < workers; ++worker) {
    workers_.emplace_back([this] {
      set_thread_name("baseline-flush");
      run_worker();
    });
  }
}

BaselineDisk::~BaselineDisk() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    ready_changed_.notify_all();
  }
  for (std::thread& worker : workers_) worker.join();
}

void BaselineDisk::write(std::size_t file, Payload bytes, std::uint64_t ticket) {
  CHECK(file < queues_.size());
  FileQueue& queue = *queues_[file];
  const MutexLock lock(mutex_);
  queue.waiting.push_back({.bytes = std::move(bytes), .ticket = ticket});
  if (queue.flushing || queue.waiting.size() > 1) return;
  ready_.push_back(&queue);
  ready_changed_.notify_one();
}

Result<std::vector<std::uint64_t>> BaselineDisk::take_completed() {
  const MutexLock lock(mutex_);
  if (failure_) return std::unexpected(*failure_);
  return std::exchange(completed_, {});
}

void BaselineDisk::run_worker() {
  mutex_.lock();
  while (true) {
    while (ready_.empty() && !stopping_) ready_changed_.wait(mutex_);
    if (stopping_) break;
    FileQueue& queue = *ready_.front();
    ready_.pop_front();
    const std::vector<Write> writes = std::exchange(queue.waiting, {});
    queue.flushing = true;
    mutex_.unlock();
    const Result<void> flushed = flush(queue, writes);
    mutex_.lock();
    queue.flushing = false;
    if (!flushed && !failure_) failure_ = flushed.error();
    for (const Write& write : writes) completed_.push_back(write.ticket);
    if (!queue.waiting.empty()) ready_.push_back(&queue);
    mutex_.unlock();
    options_.wake();
    mutex_.lock();
  }
  mutex_.unlock();
}

Result<void> BaselineDisk::flush(FileQueue& queue, const std::vector<Write>& writes) {
  std::size_t bytes = 0;
  for (const Write& write : writes) bytes += write.bytes.size();
  if (storage::round_up_to_block(bytes) > queue.buffer.size()) {
    queue.buffer = flush_buffer(bytes);
  }
  std::size_t filled = 0;
  for (const Write& write : writes) {
    const Bytes from = write.bytes.bytes();
    std::memcpy(queue.buffer.span().data() + filled, from.data(), from.size());
    filled += from.size();
  }
  const std::size_t padded = storage::round_up_to_block(filled);
  if (options_.mode != BaselineMode::kGrowing && queue.position + padded > kFileBytes) {
    queue.position = 0;
  }
  TRY(queue.file->write_at(queue.position, queue.buffer.bytes().first(padded)));
  TRY(queue.file->sync());
  queue.position += padded;
  return {};
}

double BaselineDisk::cpu_seconds() const {
  double seconds = 0;
  for (const std::thread& worker : workers_) {
    seconds += thread_cpu_seconds(const_cast<std::thread&>(worker));
  }
  return seconds;
}

double thread_cpu_seconds(std::thread& thread) {
  constexpr double kNanosPerSecond = 1e9;
  clockid_t clock{};
  timespec time{};
  if (::pthread_getcpuclockid(thread.native_handle(), &clock) != 0) return 0;
  if (::clock_gettime(clock, &time) != 0) return 0;
  return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_nsec) / kNanosPerSecond;
}

}  // namespace lignum::cli
