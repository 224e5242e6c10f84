#pragma once

// Logs from a C++ program: messages with a level and fields, appended to a stream, printed on
// stderr, or both.
//
//     lignum::Logger log({.stream = "app"});
//     log.info("user logged in", {{"user", "ada"}, {"attempt", 2}});
//
// A call copies the record into memory and returns; it does not wait for a node or for stderr.
// Threads of the logger do the rest, and keep trying while no node replies. If the memory is full,
// records are dropped and counted, and the log itself says how many: "17 records were dropped".
// A crash loses the records that are still in memory; flush() and fatal() wait for them.
//
// docs/logger.md is the guide. <lignum/spdlog_sink.h> is the same for programs that use spdlog.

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
  // The stream that gets the records. Created if it does not exist. Empty: records are only
  // printed.
  std::string stream;
  // host:port, tried in turn.
  std::vector<std::string> endpoints = {"127.0.0.1:7400"};
  // A login line, as in ClientOptions.
  std::string login;
  // Settings of the stream if it is created.
  StreamOptions new_stream;
  // Records below this level are ignored. See Logger::set_level.
  Level level = Level::kInfo;
  // Also print records on stderr. Without a stream, kShort is the default.
  std::optional<LogFormat> to_stderr;
  // Add the field "source", such as "cart.cc:42".
  bool source = false;
  // Limit for the bytes of records in memory: one for the stream, one for stderr.
  std::size_t buffer_bytes_max = std::size_t{16} << 20;
  // How long a call may wait for room in a full buffer before it drops the record.
  std::chrono::milliseconds wait_for_space{0};
  // Time limit of flush(), of fatal() and of the destructor.
  std::chrono::milliseconds flush_timeout{3000};
  // Called on a thread of the logger with one sentence if records cannot be stored, when they can
  // be again, and if some are lost at the end. Must not block. Default: a line on stderr.
  std::function<void(const std::string&)> on_error;
};

// A record for Logger::write.
struct LogMessage {
  Level level = Level::kInfo;
  std::string_view text;
  LogFields fields;
  std::chrono::system_clock::time_point time = std::chrono::system_clock::now();
};

// A handle to a log. Copies share the log; the last one to be destroyed flushes it, for at most
// flush_timeout (and another second if a node has stopped to reply). All methods may be called from
// any thread. Nothing throws or fails.
//
// After fork(), only the parent may use it: the child has none of the logger's threads. Make a
// logger after the last fork().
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
  // Also flushes. Does not end the program.
  void fatal(std::string_view text, LogFields fields = {},
             Source source = Source::current()) const {
    log(Level::kFatal, text, fields, source);
  }
  void log(Level level, std::string_view text, LogFields fields = {},
           Source source = Source::current()) const {
    if (enabled(level)) add(level, text, fields, source);
  }
  // For adapters to other libraries: the time is given, and the minimum level does not apply.
  void write(const LogMessage& message) const;

  // A logger whose records also have these fields. They come first.
  [[nodiscard]] Logger with(LogFields fields) const;

  // Whether records of this level are logged. For messages that are costly to make.
  [[nodiscard]] bool enabled(Level level) const {
    return level >= level_->load(std::memory_order_relaxed);
  }
  // The minimum level, shared by all copies. Takes effect at once.
  [[nodiscard]] Level level() const { return level_->load(std::memory_order_relaxed); }
  void set_level(Level level) { level_->store(level, std::memory_order_relaxed); }

  // Blocks until all records logged before are on the disks of a majority and printed, or counted
  // as dropped. False if that takes longer than `patience` (default: flush_timeout).
  bool flush() const;
  bool flush(std::chrono::milliseconds timeout) const;

  // Records that did not get into the stream, or onto stderr, so far.
  [[nodiscard]] std::uint64_t dropped() const;

 private:
  class Core;
  struct Bound;

  void add(Level level, std::string_view text, LogFields fields, const Source& source) const;

  std::shared_ptr<Core> core_;
  std::atomic<Level>* level_;
  // The fields of with(). Null: none.
  std::shared_ptr<const Bound> bound_;
};

}  // namespace lignum
