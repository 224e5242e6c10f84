#pragma once

// Turns items into records that the log accepts. An item that cannot be parsed becomes a record
// with the item as its value; a record over the limit becomes several.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/ingest/item_reader.h"
#include "net/client/ingest/record_parser.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/parse/container_line.h"

namespace lignum::ingest {

// Every part has the record's key, level, time and fields, and a piece of its value. Four more
// fields mark it, with the names that Docker's log drivers use: partial_message=true, partial_id
// (the same in all parts of one record), partial_ordinal (from 1) and partial_last (true or false).
//
// A value may arrive in pieces: each call of cut() then continues the same record.
class RecordSplitter {
 public:
  // `name` begins every id. It must differ between writers.
  explicit RecordSplitter(std::string name) : name_(std::move(name)) {}

  // kTooLarge: the key and the fields leave no room for the value. kInvalidArgument: too many
  // fields.
  [[nodiscard]] static Result<void> check(const Record& record);

  struct Options {
    // The next call has more of the same value.
    bool continues = false;
  };
  // One record if it fits. `record` has passed check().
  [[nodiscard]] std::vector<Record> cut(Record record, Options options);

 private:
  const std::string name_;
  std::uint64_t records_ = 0;
  // How many parts of an unfinished record were already returned; 0 if no record is unfinished.
  std::uint64_t parts_ = 0;
};

// One thread uses it, for the items of one writer in their order. It does no input or output.
class RecordBuilder {
 public:
  // `options` outlive it. `name`: see RecordSplitter.
  RecordBuilder(const InputOptions& options, std::string name);

  struct Taken {
    std::vector<Record> records;
    // They are parts of one record.
    bool cut = false;
    // The item is not UTF-8, although it is not meant to be raw.
    bool invalid_utf8 = false;
    // Why the item was not parsed.
    std::optional<Error> unparsed;
    // An unknown level or time, which is now a field.
    std::optional<Error> warning;
    // The same for a level that is a number of an unknown scale.
    std::optional<Error> unscaled;
  };
  // The next item is the first one of another file.
  void next_file() { time_.reset(); }
  // Fails only if the input is strict, with the error of parse_record().
  [[nodiscard]] Result<Taken> take(const Item& item);

 private:
  [[nodiscard]] Result<ParsedRecord> parse(const Item& item) const;
  // Fails also if the record cannot be cut into parts that the log accepts.
  [[nodiscard]] Result<ParsedRecord> parse_fitting(const Item& item) const;
  void add_container(const storage::ContainerPrefix& prefix, Record& record) const;
  // Gives a record that continues another one, or a line without a time, what it lacks.
  void complete(Record& record, const LineAge& age);

  const InputOptions& options_;
  // For lines of a container that are not JSON, although others are.
  InputOptions text_options_;
  RecordSplitter parts_;
  // The previous item was a piece that the next one continues.
  bool in_fragments_ = false;
  // Of the record before.
  std::optional<Level> level_;
  std::optional<TimeMs> time_;
};

}  // namespace lignum::ingest
