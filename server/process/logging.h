#pragma once

// The node's own diagnostic log.

#include <unistd.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "server/base/env.h"
#include "server/settings/options.h"

namespace lignum::server {

struct LoggingOptions {
  LogFormat format = LogFormat::kHuman;
  std::string level = "info";
  // True if stderr is the systemd journal.
  bool journald = false;
  bool color = false;
  // Not owned. Tests use another descriptor.
  int fd = STDERR_FILENO;
};

// Writes one line per event to stderr, in one of three formats.
//
//   human    2026-11-23 11:48:19.123 info  group 3: recovered ...   (colored on a terminal)
//   json     {"time":"...","level":"info","message":"..."}
//   logfmt   time=... level=info message="..."
//
// If stderr is the journal (JOURNAL_STREAM is set), lines in the human format begin with the
// priority prefix <N> and have no time, because journald adds it. A repeated line is written at
// most kRepeatsMax times per second; further repetitions are only counted, and their number is
// logged at the end.
//
// Messages may quote client input, so every line is sanitized: user keys and the token are
// redacted, control characters and invalid UTF-8 become \xNN, and the text is truncated at
// kTextBytesMax.
//
// Lines are written synchronously, so they survive an immediate exit; lignum::Logger is not used
// because it queues. However, a stalled reader of stderr (a hung log collector, a stopped terminal)
// must not block a thread that runs Raft groups. The first line that would block therefore waits up
// to kWaitMax, and later lines are dropped and counted until stderr is writable again.
//
// One per process, owned by App. Thread-safe.
class Logging {
 public:
  explicit Logging(const LoggingOptions& options);
  Logging(const Logging&) = delete;
  Logging& operator=(const Logging&) = delete;

  void write(Severity severity, std::string_view text) EXCLUDES(mutex_);
  // Writes a line with severity info, whatever the level is, and however often it is repeated.
  void audit(std::string_view text) EXCLUDES(mutex_);
  // Redacts `secret` in all later lines. Replaces the previous secret.
  void redact(std::string secret) EXCLUDES(mutex_);
  // Returns `text` as it would be logged: escaped, redacted and truncated.
  [[nodiscard]] std::string sanitized(std::string_view text) EXCLUDES(mutex_);

  // `level` is trace, debug, info, warn or error; otherwise fails with kInvalidArgument. Returns
  // the previous level.
  Result<std::string> set_level(std::string_view level);
  [[nodiscard]] std::string level() const;

  // Maximum number of identical lines per second.
  static constexpr std::uint32_t kRepeatsMax = 10;
  static constexpr std::chrono::milliseconds kWaitMax{50};
  static constexpr std::size_t kTextBytesMax = 8192;

 private:
  [[nodiscard]] bool shows(Severity severity) const;
  [[nodiscard]] std::string line_of(Severity severity, std::string_view text) const;
  [[nodiscard]] std::string sanitize(std::string_view text) const REQUIRES(mutex_);
  void emit(Severity severity, std::string_view text) REQUIRES(mutex_);

  const LoggingOptions options_;
  // Index into kLogLevels.
  std::atomic<std::size_t> level_;
  Mutex mutex_;
  std::string secret_ GUARDED_BY(mutex_);
  std::string repeated_ GUARDED_BY(mutex_);
  std::uint32_t repeats_ GUARDED_BY(mutex_) = 0;
  std::int64_t repeats_since_s_ GUARDED_BY(mutex_) = 0;
  // Lines that were dropped and not reported yet.
  std::uint64_t lost_ GUARDED_BY(mutex_) = 0;
  // The last written line is incomplete.
  bool cut_ GUARDED_BY(mutex_) = false;
};

// Writes the final message of a process to stderr. Gives up if that blocks for `timeout`.
void write_fatal_message(std::string_view text, std::chrono::milliseconds timeout);

}  // namespace lignum::server
