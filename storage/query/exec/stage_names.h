#pragma once

// What the name of a field means to the stages of a pipeline.

#include <optional>
#include <string>
#include <string_view>
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/condition.h"  // IWYU pragma: export
#include "storage/query/loki_field_names.h"

namespace lignum::query {

// In a stage, these names refer to a record's event time and level.
inline constexpr std::string_view kTimeName = "_time";
inline constexpr std::string_view kLevelName = "level";

// True if the first value of the name follows from ReadRecord::value alone, and is never absent.
[[nodiscard]] inline bool names_message(std::string_view name) {
  return is_msg(name) || name == kLineName;
}

[[nodiscard]] inline std::string_view message_of(const ReadRecord& record) {
  return as_text(record.value);
}

// True if `path` is `outer` or one of its members, like user.id and user.
[[nodiscard]] inline bool is_inside(std::string_view path, std::string_view outer) {
  return path.starts_with(outer) && (path.size() == outer.size() || path[outer.size()] == '.');
}

// Returns RFC 3339 in UTC, or milliseconds since 1970 for years before 0 and after 9999.
[[nodiscard]] std::string time_cell(TimeMs time);

// Returns the first field with exactly this name, which in a table row is the cell of that column.
// The result points into `row`.
[[nodiscard]] std::optional<std::string_view> cell_of(std::string_view name, const ReadRecord& row);

}  // namespace lignum::query
