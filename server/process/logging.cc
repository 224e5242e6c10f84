#include "server/process/logging.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "net/client/logger/log_formatter.h"
#include "net/client/logger/sinks.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/settings/options.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::server {

namespace {

using std::chrono::milliseconds;

constexpr std::string_view kRedacted = "[redacted]";

struct SeverityStyle {
  std::string_view word;
  std::string_view color;
  // sd-daemon(3): the priority of a line on a journal stream.
  std::string_view priority;
};

// For the human format, in the order of Severity.
constexpr std::array<SeverityStyle, 4> kSeverityStyles = {
    {{.word = "debug", .color = "\x1B[36m", .priority = "<7>"},
     {.word = "info ", .color = "\x1B[32m", .priority = "<6>"},
     {.word = "warning", .color = "\x1B[33m\x1B[1m", .priority = "<4>"},
     {.word = "error", .color = "\x1B[31m\x1B[1m", .priority = "<3>"}}};

// No line has the first level, "trace".
std::size_t level_of(Severity severity) { return static_cast<std::size_t>(severity) + 1; }

template <class Clock, class Unit>
std::int64_t now_in() {
  return std::chrono::duration_cast<Unit>(Clock::now().time_since_epoch()).count();
}

// Also finds keys that were truncated or mistyped.
void redact_user_keys(std::string& text) {
  constexpr std::string_view kPrefix = "lgn_";
  constexpr std::size_t kDigitsMin = 16;
  constexpr std::string_view kDigits =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
  for (std::size_t at = text.find(kPrefix); at != std::string::npos; at = text.find(kPrefix, at)) {
    at += kPrefix.size();
    const std::size_t digits = std::min(text.find_first_not_of(kDigits, at), text.size()) - at;
    if (digits >= kDigitsMin) text.replace(at, digits, kRedacted);
  }
}

}  // namespace

Logging::Logging(const LoggingOptions& options)
    : options_(options), level_(level_of(Severity::kInfo)) {
  static_cast<void>(set_level(options.level));
}

bool Logging::shows(Severity severity) const { return level_of(severity) >= level_.load(); }

void Logging::write(Severity severity, std::string_view text) {
  if (!shows(severity)) return;
  const MutexLock lock(mutex_);
  const std::int64_t now = now_in<std::chrono::steady_clock, std::chrono::seconds>();
  if (text == repeated_ && now == repeats_since_s_) {
    if (++repeats_ > kRepeatsMax) return;
  } else {
    if (repeats_ > kRepeatsMax && shows(Severity::kWarn)) {
      emit(Severity::kWarn,
           fmt::format("last message repeated {} more times", repeats_ - kRepeatsMax));
    }
    repeated_ = text;
    repeats_ = 1;
    repeats_since_s_ = now;
  }
  emit(severity, sanitize(text));
}

void Logging::audit(std::string_view text) {
  const MutexLock lock(mutex_);
  emit(Severity::kInfo, sanitize(text));
}

void Logging::redact(std::string secret) {
  const MutexLock lock(mutex_);
  secret_ = std::move(secret);
}

std::string Logging::sanitized(std::string_view text) {
  const MutexLock lock(mutex_);
  return sanitize(text);
}

std::string Logging::sanitize(std::string_view text) const {
  // Keep extra bytes, so that a secret that spans the final cut is still redacted.
  const std::string_view head = text.substr(0, 2 * kTextBytesMax);
  std::string clean = visible(head);
  redact_user_keys(clean);
  std::size_t at = 0;
  while (!secret_.empty() && (at = clean.find(secret_, at)) != std::string::npos) {
    clean.replace(at, secret_.size(), kRedacted);
    at += kRedacted.size();
  }
  if (clean.size() <= kTextBytesMax && head.size() == text.size()) return clean;
  clean.resize(utf8_boundary(clean, kTextBytesMax));
  return clean + "... (truncated)";
}

std::string Logging::line_of(Severity severity, std::string_view text) const {
  std::string time =
      rfc3339(wall_time(now_in<std::chrono::system_clock, Duration>()), Zone::kLocal);
  if (options_.format != LogFormat::kHuman) {
    const std::string_view level = kLogLevels.at(level_of(severity));
    std::string message;
    net::add_quoted(text, message);
    return options_.format == LogFormat::kJson
               ? fmt::format("{{\"time\":\"{}\",\"level\":\"{}\",\"message\":{}}}\n", time, level,
                             message)
               : fmt::format("time={} level={} message={}\n", time, level, message);
  }
  const SeverityStyle& style = kSeverityStyles.at(static_cast<std::size_t>(severity));
  if (options_.journald) return fmt::format("{}{}\n", style.priority, text);
  std::ranges::replace(time, 'T', ' ');
  return fmt::format("{:.23} {}{}{} {}\n", time, options_.color ? style.color : "", style.word,
                     options_.color ? "\x1B[m" : "", text);
}

void Logging::emit(Severity severity, std::string_view text) {
  const auto put = [this](std::string_view line, milliseconds timeout) REQUIRES(mutex_) {
    if (cut_ && !net::write_some(options_.fd, "\n", milliseconds(0)).empty()) return false;
    const std::string_view left = net::write_some(options_.fd, line, timeout);
    cut_ = !left.empty() && left.size() < line.size();
    return left.empty();
  };
  if (lost_ > 0) {
    const std::string notice = fmt::format("{} line{} of this log {} lost: stderr was blocked",
                                           lost_, lost_ == 1 ? "" : "s", lost_ == 1 ? "is" : "are");
    if (put(line_of(Severity::kWarn, notice), milliseconds(0))) lost_ = 0;
  }
  if (lost_ > 0 || !put(line_of(severity, text), kWaitMax)) ++lost_;
}

Result<std::string> Logging::set_level(std::string_view level) {
  const auto* const found = std::ranges::find(kLogLevels, level);
  if (found == kLogLevels.end()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is not a log level: trace, debug, info, warn or error", level));
  }
  return std::string(
      kLogLevels.at(level_.exchange(static_cast<std::size_t>(found - kLogLevels.begin()))));
}

std::string Logging::level() const { return std::string(kLogLevels.at(level_.load())); }

void write_fatal_message(std::string_view text, milliseconds timeout) {
  static_cast<void>(net::write_some(STDERR_FILENO, text, timeout));
}

}  // namespace lignum::server
