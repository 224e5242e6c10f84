#pragma once

// Converts a third-party JSON log record to the parts of a Lignum record: a message, level, time
// and named fields. The client library uses it to ingest JSON lines. The functions are pure. For
// plain text lines see line_parser.h.

#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/time.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_origin.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/json_members.h"

namespace lignum::storage {

// The views point into the scanned object or into `decoded`, and stay valid if the record is moved.
struct JsonRecord {
  // Empty if no member is the message; the entire object is then the record's value.
  std::optional<std::string_view> message;
  std::optional<Level> level;
  std::optional<WallTime> time;
  // All other members in their order: text as it is, other values as they are written. A name
  // "level" becomes "level_", because a Lignum record stores its level separately from its fields.
  std::vector<FieldView> fields;
  // Set if the level or time member could not be interpreted; that member becomes a field.
  std::optional<MappingWarning> mapping_warning;
  // The names of the members that have not become fields.
  RecordOrigin origin = {.format = RecordOrigin::kJson};
  // The texts that differ from how they are written, such as strings with escapes.
  std::vector<std::unique_ptr<const std::string>> decoded;

  [[nodiscard]] std::string_view keep(std::string text) {
    return *decoded.emplace_back(std::make_unique<const std::string>(std::move(text)));
  }
};
// Converts the members of one object (json_members.h). If no member is the level, the level is
// parsed from the start of the message.
[[nodiscard]] JsonRecord to_json_record(std::span<const JsonMember> members,
                                        const FieldMappingOptions& options);

// The member of a JSON line that to_json_record() makes the message. Queries call it `msg`.
struct MessageMember {
  std::string name;
  // Points into the line.
  std::string_view written;
  std::string text;
};
// Returns nothing unless `line` is a JSON object with such a member.
[[nodiscard]] std::optional<MessageMember> message_member(std::string_view line);
// Returns `line` with `message` as the value of that member, or only `message` if it has none.
[[nodiscard]] std::string with_message(std::string_view line, std::string_view message);

// Returns the bytes of a JSON array such as [99,97,102,233], or nothing for another array.
[[nodiscard]] std::optional<std::string> byte_list(std::string_view written);

}  // namespace lignum::storage
