#pragma once

// A record of another program as Lignum stores it: from a JSON object to message, level, time and
// fields. Pure. For plain lines see line_parser.h.

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/json_members.h"

namespace lignum::storage {

struct JsonRecordField {
  std::string name;
  std::string value;
};

struct JsonRecord {
  // None: no member has it, and the object as a whole is the value.
  std::optional<std::string> message;
  std::optional<Level> level;
  std::optional<TimeUs> time;
  // All other members in their order: text as it is, other values as they are written. A name
  // "level" becomes "level_", because records have no such field.
  std::vector<JsonRecordField> fields;
  // Why it has no level or no time, although a member should be one; the member is a field.
  std::optional<MappingWarning> mapping_warning;
};
// If no member is the level, the beginning of the message is looked at, as read_line() does.
[[nodiscard]] JsonRecord read_members(std::span<const JsonMember> members,
                                      const FieldMappingOptions& options);

}  // namespace lignum::storage
