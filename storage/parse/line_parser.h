#pragma once

// Recognises the level and the time that a line of a log begins with.
//
// Pure; may be called from any thread. Only forms that loggers and servers write are taken: a word
// such as ERROR in the middle of a sentence is no level. So a line may have neither.

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/parse/field_mapping.h"

namespace lignum::storage {

// `text` without the sequences that set colours and fonts on a terminal (ESC [ ... m). Others stay.
[[nodiscard]] std::string without_colors(std::string_view text);
[[nodiscard]] inline bool may_have_colors(std::string_view text) {
  return text.find("\x1b[") != std::string_view::npos;
}

struct LineInfo {
  std::optional<Level> level;
  std::optional<TimeUs> time;
};

// `line` may have several lines; the first one counts. It may also be a JSON object, or name=value
// pairs (logfmt), which `options` are for.
[[nodiscard]] LineInfo read_line(std::string_view line, const FieldMappingOptions& options);

// An upper bound for the temporary memory that is needed to parse a line as JSON or logfmt, here or
// with json_members.h.
[[nodiscard]] std::size_t parser_bytes(std::string_view line);

}  // namespace lignum::storage
