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
  // The input was written before: a line without a time has that of the line before it, unless it
  // is new (LineAge). Otherwise it has the time at which it is appended.
  bool from_file = false;
  std::optional<Level> level;
  std::optional<std::string> key;
  std::vector<Field> fields;
  // Of levels that are numbers; none: what the rest of the record shows.
  std::optional<storage::LevelScale> scale;
  // JSON only: members that are looked for before those with the usual names.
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
  // An unknown level or time; the record has it as a field.
  std::optional<Error> warning;
  // The same for a level that is a number of an unknown scale.
  std::optional<Error> unscaled = std::nullopt;
};

// Parses one item. kInvalidArgument says what is wrong with it.
//
// A line is the value as it is, and so is the text of an item. The members of a JSON object are
// divided as in storage/parse/json_record.h; without a message the value is the whole item.
[[nodiscard]] Result<ParsedRecord> parse_record(std::string_view item, const InputOptions& options);

// The field with the reason why an item could not be parsed.
inline constexpr std::string_view kParseErrorField = "parse_error";

// The record for an item that parse_record() refuses: the item is its value.
[[nodiscard]] Record unparsed_record(std::string_view item, const InputOptions& options,
                                     const Error& why);

}  // namespace lignum::ingest
