#pragma once

// Parses log levels (severities) from names, numbers and lines of text. Used wherever third-party
// logs are ingested: by logctl, the client library and the HTTP endpoints.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

#include "storage/format/level.h"

namespace lignum::storage {

// The level that a logger means by `word`, in any case: the names of zap, logrus, zerolog, log4j,
// java.util.logging, Python, .NET, syslog, OpenTelemetry and others, and their short forms (wrn,
// E). Nothing for other words.
[[nodiscard]] std::optional<Level> level_from_word(std::string_view word);

// The numeric level scales of common loggers.
enum class LevelScale : std::uint8_t {
  kPino,    // 10 trace to 60 fatal; also bunyan
  kPython,  // 10 debug to 50 critical
  kSyslog,  // 0 emergency to 7 debug; also GELF and journald
  kOtel,    // 1 trace to 24 fatal
};

// For messages: the names that scale_from_name() takes.
inline constexpr std::string_view kScaleNames = "pino, python, syslog or otel";
[[nodiscard]] std::optional<LevelScale> scale_from_name(std::string_view name);
// Nothing for a number that the scale does not have.
[[nodiscard]] std::optional<Level> level_from_number(int number, LevelScale scale);

// Parses the level in `rest`, the text after a line's timestamp. A thread, process or logger name
// may precede the level, but prose may not:
//   [main] INFO  c.e.App - text       - root - WARNING - text       [error] 1234#0: text
//   [1234] ada@shop ERROR:  text      |core: info: text
// `has_fraction`: the timestamp has fractional seconds. It then comes from a logger, and the level
// may be lowercase.
[[nodiscard]] std::optional<Level> level_after_time(std::string_view rest, bool has_fraction);

struct LeadingLevel {
  Level level = Level::kInfo;
  // Bytes of the line up to the end of the level.
  std::size_t length = 0;
};
// The level that a line without a time begins with: "ERROR text", "error: text" or "[error] text".
[[nodiscard]] std::optional<LeadingLevel> leading_level(std::string_view line);

}  // namespace lignum::storage
