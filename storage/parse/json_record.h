#pragma once

// Converts a third-party JSON log record to the parts of a Lignum record: a message, level, time
// and named fields. The client library uses it to ingest JSON lines. The function is pure. For
// plain text lines see line_parser.h.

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
  // "level" becomes "level_", because a Lignum record stores its level separately from its fields.
  std::vector<JsonRecordField> fields;
  // Set if the level or time member could not be interpreted; that member becomes a field.
  std::optional<MappingWarning> mapping_warning;
};
// Converts the members of one object (json_members.h). If no member is the level, the level is
// parsed from the start of the message.
[[nodiscard]] JsonRecord to_json_record(std::span<const JsonMember> members,
                                        const FieldMappingOptions& options);

}  // namespace lignum::storage
