#pragma once

// Severity of a record, numbered as in OpenTelemetry (logs data model, SeverityNumber 1..24).
//
// On disk and on the wire, the level is the record header "level". Lignum's own programs write the
// decimal number as text; Kafka clients may also write a name. Syslog numbers (0..7) are accepted
// in input such as filters, but are not stored.

#include <cstdint>
#include <optional>
#include <string_view>

#include "raft/base/error.h"

namespace lignum {

enum class Level : std::uint8_t {
  kTrace = 1,
  kDebug = 5,
  kInfo = 9,
  kNotice = 10,
  kWarn = 13,
  kError = 17,
  kCritical = 18,
  kAlert = 19,
  kFatal = 21,
  kFatal4 = 24,  // the highest
};  // any number 1..24 is a valid Level

inline constexpr std::string_view kLevelHeader = "level";

// Returns the short name of the range that a level is in: trace debug info notice warn error
// critical alert fatal.
[[nodiscard]] std::string_view level_name(Level level);
// Accepts the names above and common aliases (warning, err, crit, emerg, panic) in any case.
// Returns nothing for other names.
[[nodiscard]] std::optional<Level> level_from_name(std::string_view name);
// Converts a syslog severity 0..7 (0 = emerg).
[[nodiscard]] Level level_from_syslog(std::uint8_t severity);
// Parses the text of the record header: "1".."24", or as level_from_name().
[[nodiscard]] std::optional<Level> level_from_header(std::string_view text);

// Bit n stands for severity number n, bit 0 for "no level".
[[nodiscard]] constexpr std::uint32_t level_bit(std::optional<Level> level) {
  return level ? 1U << static_cast<unsigned>(*level) : 1U;
}
// Returns the bits of all levels from `low` to `high`, both included.
[[nodiscard]] std::uint32_t level_range_mask(Level low, Level high);
// Parses a filter: "warn" (warn and above), "3" (syslog number, and above) or "info..error" (a
// range). Returns a mask of level_bit() values; records without a level do not match. Otherwise
// fails with kInvalidArgument, and the message lists the accepted forms.
[[nodiscard]] Result<std::uint32_t> parse_level_filter(std::string_view text);

}  // namespace lignum
