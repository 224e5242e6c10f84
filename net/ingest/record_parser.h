#pragma once

// Parses items into records, for RecordBuilder. An item is one unit of text input (item_reader.h):
// a plain line, a line with a syslog priority, or a JSON object.
//
// The parsers in storage/parse/ find the log level and the timestamp in an item. The clock is read
// only to complete dates without a year.

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "raft/base/error.h"
#include "storage/format/level.h"
#include "storage/parse/json_record.h"
#include "storage/parse/level_parser.h"
#include "storage/query/mask.h"

namespace lignum::ingest {

class RuleRunner;

struct InputOptions {
  InputFormat format = InputFormat::kLines;
  // Refuse repeated member names, and unknown levels and times.
  bool strict = false;
  // Do not look for a level and a time in lines.
  bool raw = false;
  // Each item begins with a syslog priority such as "<13>", which sets the level and the field
  // "facility".
  bool syslog = false;
  // kRecords only: each record goes to the shard that it names.
  bool keep_shards = false;
  // The input was written earlier: a line without a timestamp inherits that of the previous line,
  // unless the line has just been written (LineTimeHint::is_new). If false, such a line gets the
  // time at which it is appended.
  bool from_file = false;
  // The default level and key of a record, and fields that are added to every record.
  std::optional<Level> level;
  std::optional<std::string> key;
  std::vector<Field> fields;
  // The numbering that numeric levels use. If unset, the numbering is inferred from the rest of the
  // record.
  std::optional<storage::LevelScale> scale;
  // JSON only: member names that take precedence over the conventional ones.
  std::optional<std::string> level_field;
  std::optional<std::string> time_field;
  std::optional<std::string> message_field;
  std::optional<std::string> key_field;
  // If set, RecordBuilder masks the input with it. `key` and `fields` are not masked.
  std::shared_ptr<const query::Mask> mask = nullptr;
  // If set, RecordBuilder passes each record through its selected rules, after `mask`. It must
  // outlive the builder, and the input must not be strict.
  RuleRunner* rules = nullptr;
  // No rule changes the key, `host` or `file`, by which an agent finds its records after a crash.
  bool from_agent = false;
};

// The format kRecords restores records exactly, so it is always strict.
[[nodiscard]] inline bool is_strict(const InputOptions& options) {
  return options.strict || options.format == InputFormat::kRecords;
}

struct ParsedRecord {
  Record record;
  // Set if an unrecognized level or time was stored as a field.
  std::optional<Error> warning;
  // Set if the level is a number, and it is unknown which numbering of levels the input uses.
  std::optional<Error> unknown_level_scale = std::nullopt;
};

// Parses one item. kInvalidArgument if it is malformed.
//
// A line or text item becomes the value unchanged. The members of a JSON object are mapped as in
// storage/parse/json_record.h; if there is no message member, the value is the entire item.
[[nodiscard]] Result<ParsedRecord> parse_record(std::string_view item, const InputOptions& options);

// A record that points into its item, into the options and into `parts`. It may be moved.
struct JsonItemView {
  BorrowedRecord record;
  storage::JsonRecord parts;
};
// As parse_record() for the format kJson, but copies only the values that have to be decoded.
[[nodiscard]] Result<JsonItemView> view_json_item(std::string_view item,
                                                  const InputOptions& options);

// The field with the reason why an item could not be parsed.
inline constexpr std::string_view kParseErrorField = "parse_error";

// Returns the fallback record for an item that parse_record() rejects, with the item as its value.
[[nodiscard]] Record unparsed_record(std::string_view item, const InputOptions& options,
                                     const Error& why);

}  // namespace lignum::ingest
