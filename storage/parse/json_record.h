#pragma once

// Converts a third-party JSON log record to a message, level, time and fields. Pure. For plain text
// lines see line_parser.h.

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/time.h"
#include "storage/format/level.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/json_members.h"

namespace lignum::storage {

struct JsonRecordField {
  std::string name;
  std::string value;
};

struct JsonRecord {
  // Empty if no member is the message; the entire object is then the record's value.
  std::optional<std::string> message;
  std::optional<Level> level;
  std::optional<WallTime> time;
  // All other members in their order: text as it is, other values as they are written. A name
  // "level" becomes "level_", because records have no such field.
  std::vector<JsonRecordField> fields;
  // Set if the level or time member could not be interpreted; that member becomes a field.
  std::optional<MappingWarning> mapping_warning;
};
// If no member is the level, it is parsed from the start of the message, as in read_line().
[[nodiscard]] JsonRecord read_members(std::span<const JsonMember> members,
                                      const FieldMappingOptions& options);

}  // namespace lignum::storage
