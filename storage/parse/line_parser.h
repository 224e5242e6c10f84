#pragma once

// Parses the level and timestamp at the start of a log line. Used to give ingested plain text a
// level and a time.
//
// Pure and thread-safe. Only formats that loggers and servers write are recognized: a word such as
// ERROR in the middle of a sentence is not a level. A line may have neither.

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/time.h"
#include "storage/format/level.h"
#include "storage/parse/field_mapping.h"

namespace lignum::storage {

// Removes ANSI color and style sequences (ESC [ ... m). Other escape sequences are retained.
[[nodiscard]] std::string without_colors(std::string_view text);
// Returns the size of such a sequence at the start of `text`, or 0.
[[nodiscard]] std::size_t color_bytes(std::string_view text);
// A fast test: false if without_colors() would change nothing.
[[nodiscard]] inline bool may_have_colors(std::string_view text) {
  return text.find("\x1b[") != std::string_view::npos;
}

struct LineInfo {
  std::optional<Level> level;
  std::optional<WallTime> time;
};

// Returns the level and time that `line` states. Only the first line of multiline text is parsed,
// except that a stack trace can make it an error (trace_kind.h).
// The line may also be a JSON object or name=value pairs (logfmt), to which `options` apply.
[[nodiscard]] LineInfo parse_level_and_time(std::string_view line,
                                            const FieldMappingOptions& options);

// Returns the level of a line that has this syslog severity. nginx and HAProxy send all requests as
// info, so in that case the status decides, as it does in a file.
[[nodiscard]] Level level_with_status(Level severity, std::string_view line);

// An upper bound for the temporary memory that is needed to parse a line as JSON or logfmt, here or
// with json_members.h.
[[nodiscard]] std::size_t parser_bytes(std::string_view line);

}  // namespace lignum::storage
