#pragma once

// The two destinations of Logger's records, called sinks: stderr, and a stream in the cluster. Each
// sink has its own queue and thread.

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <thread>

#include "net/client/client.h"
#include "net/client/logger/log_queue.h"
#include "net/client/logger/log_record_encoding.h"
#include "net/client/logger/logger.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"

namespace lignum::net {

// Writes to a descriptor in chunks that are atomic on a pipe, and gives up if it stays unwritable
// for `timeout`. Returns the unwritten remainder. If the descriptor is closed or broken, the text
// is discarded.
std::string_view write_some(int fd, std::string_view text, std::chrono::milliseconds timeout);

// Prints a logger's records. If the reader is blocked (a stopped terminal, a hung log collector),
// they wait in the queue.
//
// Owned by the logger. Has one thread. The destructor drops unprinted records; flush the queue
// first.
class StderrSink {
 public:
  struct Options {
    // Borrowed.
    int fd;
    LogFormat format = LogFormat::kShort;
    std::size_t buffer_bytes_max = 0;
  };
  explicit StderrSink(const Options& options);
  ~StderrSink();
  StderrSink(const StderrSink&) = delete;
  StderrSink& operator=(const StderrSink&) = delete;

  [[nodiscard]] LogQueue& queue() { return queue_; }

 private:
  void run();
  void print_all(std::string_view chunk);
  // Blocks until everything is written or the queue is closed.
  void write(std::string_view text);

  const Options options_;
  LogQueue queue_;
  std::thread thread_;
};

// Appends a logger's records to a stream, in their order, and creates the stream if it does not
// exist. While no node replies, records wait in the queue and in the client, which together hold no
// more than the queue's limit.
//
// Owned by the logger. Has one thread, besides the client's. The destructor drops what is not
// stored; flush the queue first.
class StreamSink final : private AppendListener {
 public:
  struct Options {
    std::string stream;
    StreamOptions new_stream;
    std::size_t buffer_bytes_max = 0;
    // Called with a message when an outage persists, when it ends, and if records are lost at
    // shutdown.
    CopyableFunction<void(const std::string&)> report;
  };
  // `client` must have a long append_deadline, and at least buffer_bytes_max of buffer.
  StreamSink(std::unique_ptr<Client> client, Options options);
  ~StreamSink() override;
  StreamSink(const StreamSink&) = delete;
  StreamSink& operator=(const StreamSink&) = delete;

  [[nodiscard]] LogQueue& queue() { return queue_; }

 private:
  using Clock = LogQueue::Clock;

  void run();
  // Finds or creates the stream. Blocks for at most the client's request_timeout.
  [[nodiscard]] bool open_stream();
  void append_all();
  void append(std::string_view encoded);
  void check_progress();
  [[nodiscard]] std::optional<Error> error();
  void on_appended(std::span<const std::uint64_t> tags, const Result<AppendAck>& first) override;

  const Options options_;
  LogQueue queue_;
  std::unique_ptr<Client> client_;

  // Used by the thread only.
  bool open_ = false;
  DecodedLogRecord record_;
  std::uint64_t settled_ = 0;
  Clock::time_point quiet_since_ = Clock::now();
  bool outage_reported_ = false;

  Mutex mutex_;
  // Why the last records failed, or the stream could not be opened.
  std::optional<Error> error_ GUARDED_BY(mutex_);
  // Records have failed: the stream may be gone.
  std::atomic<bool> failed_ = false;
  std::thread thread_;
};

}  // namespace lignum::net
