#pragma once

// Parses items into records: plain lines, lines with a syslog priority, JSON objects.
//
// Which level and time they have is decided in storage/parse/. The clock is read only to complete
// dates without a year.

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/client/ingest/item_reader.h"
#include "raft/base/error.h"
#include "storage/format/level.h"
#include "storage/parse/level_parser.h"

namespace lignum::ingest {

struct InputOptions {
  InputFormat format = InputFormat::kLines;
  // Refuse repeated member names, and unknown levels and times.
  bool strict = false;
  // Do not look for a level and a time in lines.
  bool raw = false;
  bool syslog = false;
  // kRecords only: each record goes to the shard that it names.
  bool keep_shards = false;
  // The input was written earlier: a line without a timestamp inherits that of the previous line,
  // unless it is new (LineAge). If false, such a line gets the time at which it is appended.
  bool from_file = false;
  std::optional<Level> level;
  std::optional<std::string> key;
  std::vector<Field> fields;
  // The scale of numeric levels. If unset, it is inferred from the rest of the record.
  std::optional<storage::LevelScale> scale;
  // JSON only: member names that take precedence over the conventional ones.
  std::optional<std::string> level_field;
  std::optional<std::string> time_field;
  std::optional<std::string> message_field;
  std::optional<std::string> key_field;
};

// --records restores records exactly, so it is always strict.
[[nodiscard]] inline bool is_strict(const InputOptions& options) {
  return options.strict || options.format == InputFormat::kRecords;
}

struct ParsedRecord {
  Record record;
  // Set if an unrecognized level or time was stored as a field.
  std::optional<Error> warning;
  // Like `warning`, for a numeric level on an unknown scale.
  std::optional<Error> unscaled = std::nullopt;
};

// Parses one item. kInvalidArgument if it is malformed.
//
// A line or text item becomes the value unchanged. The members of a JSON object are mapped as in
// storage/parse/json_record.h; if there is no message member, the value is the entire item.
[[nodiscard]] Result<ParsedRecord> parse_record(std::string_view item, const InputOptions& options);

// The field with the reason why an item could not be parsed.
inline constexpr std::string_view kParseErrorField = "parse_error";

// Returns the fallback record for an item that parse_record() rejects, with the item as its value.
[[nodiscard]] Record unparsed_record(std::string_view item, const InputOptions& options,
                                     const Error& why);

}  // namespace lignum::ingest
