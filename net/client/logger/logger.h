#pragma once

// A structured logger for C++ programs. Messages have a level and fields, and are appended to a
// stream (a named log in a Lignum cluster, like a Kafka topic), printed on stderr, or both.
//
//     lignum::Logger log({.stream = "app"});
//     log.info("user logged in", {{"user", "ada"}, {"attempt", 2}});
//
// A call copies the record into a buffer and returns without waiting for a node or for stderr.
// Background threads deliver the records, retrying while the cluster is unreachable. If the buffer
// is full, records are dropped and the count is logged: "17 records were dropped". A crash loses
// buffered records; flush() and fatal() wait until they are delivered.
//
// See docs/guides/logger.md for a guide, and <lignum/spdlog_sink.h> for programs that use spdlog.

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <source_location>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/logger/log_field.h"
#include "storage/format/level.h"

namespace lignum {

// Lines on stderr:
//   kShort   2026-11-23 13:41:56.058 warn  disk is hot host=web1          (local time)
//   kLogfmt  time=2026-11-23T12:41:56.058Z level=warn msg="disk is hot" host=web1
//   kJson    {"time":"2026-11-23T12:41:56.058Z","level":"warn","msg":"disk is hot","host":"web1"}
enum class LogFormat : std::uint8_t { kShort, kLogfmt, kJson };

struct LoggerOptions {
  // The destination stream, created if it does not exist. If empty, records are only printed.
  std::string stream;
  // The host:port addresses of cluster nodes, which are tried in order.
  std::vector<std::string> endpoints = {"127.0.0.1:7400"};
  // The credentials: a connection string as printed by `logctl users add`. Any addresses in it
  // replace `endpoints`.
  std::string login;
  // Settings of the stream if it is created. `for_logs` is implied.
  StreamOptions new_stream;
  // Records below this level are ignored. See Logger::set_level.
  Level level = Level::kInfo;
  // If set, records are also printed on stderr in this format. If neither this nor `stream` is set,
  // they are printed as kShort.
  std::optional<LogFormat> to_stderr;
  // Add the field "source" with the file and line of the logging call, such as "cart.cc:42".
  bool source = false;
  // Maximum bytes of buffered records. Applies separately to the stream and to stderr.
  std::size_t buffer_bytes_max = std::size_t{16} << 20;
  // How long a call may block on a full buffer before it drops the record.
  std::chrono::milliseconds wait_for_space{0};
  // Timeout for flush(), fatal() and the destructor.
  std::chrono::milliseconds flush_timeout{3000};
  // Called with a message on a logger thread when records cannot be stored, when storing resumes,
  // and if records are lost at shutdown. Must not block. The default prints to stderr.
  std::function<void(const std::string&)> on_error;
};

// A record for Logger::write.
struct LogMessage {
  Level level = Level::kInfo;
  std::string_view text;
  LogFields fields;
  std::chrono::system_clock::time_point time = std::chrono::system_clock::now();
};

// A handle for logging. Copies share the buffer and the background threads, and the last copy to be
// destroyed flushes the buffer for at most flush_timeout (plus one second if a node has stopped
// responding). Thread-safe. No method throws or fails.
//
// After fork(), only the parent may use it, because the child has none of the logger's threads.
// Create the logger after the last fork().
class Logger {
 public:
  using Source = std::source_location;

  explicit Logger(LoggerOptions options = {});
  Logger(const Logger&) = default;
  Logger& operator=(const Logger&) = default;
  ~Logger() = default;

  void debug(std::string_view text, LogFields fields = {},
             Source source = Source::current()) const {
    log(Level::kDebug, text, fields, source);
  }
  void info(std::string_view text, LogFields fields = {}, Source source = Source::current()) const {
    log(Level::kInfo, text, fields, source);
  }
  void warn(std::string_view text, LogFields fields = {}, Source source = Source::current()) const {
    log(Level::kWarn, text, fields, source);
  }
  void error(std::string_view text, LogFields fields = {},
             Source source = Source::current()) const {
    log(Level::kError, text, fields, source);
  }
  // Logs and flushes. Does not terminate the program.
  void fatal(std::string_view text, LogFields fields = {},
             Source source = Source::current()) const {
    log(Level::kFatal, text, fields, source);
  }
  void log(Level level, std::string_view text, LogFields fields = {},
           Source source = Source::current()) const {
    if (enabled(level)) add(level, text, fields, source);
  }
  // For adapters to other logging libraries. Uses the message's time and ignores the minimum level.
  void write(const LogMessage& message) const;

  // Returns a logger that prepends these fields to every record.
  [[nodiscard]] Logger with(LogFields fields) const;

  // True if records of this level are logged. Use it to skip building expensive messages.
  [[nodiscard]] bool enabled(Level level) const {
    return level >= level_->load(std::memory_order_relaxed);
  }
  // The minimum level, shared by all copies. Takes effect at once.
  [[nodiscard]] Level level() const { return level_->load(std::memory_order_relaxed); }
  void set_level(Level level) { level_->store(level, std::memory_order_relaxed); }

  // Blocks until all earlier records are durable on a majority of the stream's replicas and
  // printed, or counted as dropped. Returns false if that takes longer than `timeout` (default:
  // flush_timeout).
  bool flush() const;
  bool flush(std::chrono::milliseconds timeout) const;

  // Returns the number of records so far that did not reach the stream or stderr.
  [[nodiscard]] std::uint64_t dropped() const;

 private:
  class Core;
  struct Bound;

  void add(Level level, std::string_view text, LogFields fields, const Source& source) const;

  std::shared_ptr<Core> core_;
  std::atomic<Level>* level_;
  // The fields added by with(), or null if there are none.
  std::shared_ptr<const Bound> bound_;
};

}  // namespace lignum
