#pragma once

// Turns items into records that the log accepts, for `logctl append`, the log agent and the HTTP
// API. An item is one unit of text input, usually a line (item_reader.h). An item that cannot be
// parsed becomes a record with the item as its value, and a record over the size limit is split
// into several records.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_parser.h"
#include "net/ingest/rule_runner.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/parse/container_log_parser.h"
#include "storage/query/mask.h"

namespace lignum::ingest {

// The bytes that a Record or a BorrowedRecord counts against a write quota: about its size in an
// uncompressed batch.
[[nodiscard]] std::size_t quota_bytes(const auto& record) {
  // The minimum encoding overhead, so that empty records are not free.
  constexpr std::size_t kOverheadBytes = 7;
  std::size_t bytes = kOverheadBytes + (record.key ? record.key->size() : 0) + record.value.size();
  for (const auto& field : record.fields) bytes += 2 + field.name.size() + field.value.size();
  return bytes;
}

// Splits oversized records into parts. Every part has the record's key, level, time and fields, and
// a chunk of its value. Four extra fields identify it, named as in Docker's log drivers:
// partial_message=true, partial_id (shared by all parts of a record), partial_ordinal (from 1) and
// partial_last (true or false).
//
// A value may arrive in fragments, in which case each call to cut() continues the same record.
class RecordSplitter {
 public:
  // `name` is the prefix of every partial_id, and must be unique among writers.
  explicit RecordSplitter(std::string name) : name_(std::move(name)) {}

  struct Options {
    // The next call has more of the same value.
    bool continues = false;
  };

  // kTooLarge if the key and fields leave no space for the value. kInvalidArgument if there are too
  // many fields.
  [[nodiscard]] static Result<void> check(const Record& record, Options options);
  [[nodiscard]] static Result<void> check(const Record& record) { return check(record, {}); }
  // An upper bound for the size of the record, or of all its parts, in an uncompressed batch.
  [[nodiscard]] static std::size_t stored_bytes(const Record& record);

  // Splits the record into parts, or returns it as a single record if it fits. `record` must have
  // passed check().
  [[nodiscard]] std::vector<Record> cut(Record record, Options options);

 private:
  const std::string name_;
  std::uint64_t records_ = 0;
  // How many parts of an unfinished record were already returned; 0 if no record is unfinished.
  std::uint64_t parts_ = 0;
};

// Applies InputOptions::mask to the text of one writer's items, in order. Not thread-safe.
class ItemMasker {
 public:
  // `options` must outlive the masker.
  explicit ItemMasker(const InputOptions& options) : options_(options) {}
  // Returns the masked text, or the item's text if there is no mask. It is valid until the next
  // call, and as long as the item is.
  [[nodiscard]] std::string_view text_of(const Item& item);

 private:
  const InputOptions& options_;
  query::FragmentMasker fragments_;
  bool in_fragments_ = false;
  std::string masked_;
};

// Converts one writer's items to records, in order. Does no I/O. Not thread-safe.
class RecordBuilder {
 public:
  // `options` must outlive the builder. `name` is the prefix of the IDs of split records, and must
  // be unique among writers.
  RecordBuilder(const InputOptions& options, std::string name);

  // The records made from one item, and what the caller may want to report about the item.
  struct Taken {
    // Empty if an ingest rule has dropped the item.
    std::vector<Record> records;
    // True if `records` are the parts of one split record.
    bool cut = false;
    // True if the item is not valid UTF-8 and raw mode is off.
    bool invalid_utf8 = false;
    // Why the item was not parsed.
    std::optional<Error> unparsed;
    // Set if an unrecognized level or time was stored as a field.
    std::optional<Error> warning;
    // Set if the level is a number, and it is unknown which numbering of levels the input uses.
    std::optional<Error> unknown_level_scale;
  };
  // Signals that the next item starts a new file.
  void next_file() { time_.reset(); }
  // Converts the next item. Fails only if the input is strict (is_strict()), with the error of
  // parse_record(), or if RuleRunner::apply() fails.
  [[nodiscard]] Result<Taken> take(const Item& item);
  // True if the previous item was a fragment that the next one continues.
  [[nodiscard]] bool in_fragments() const { return in_fragments_; }

 private:
  [[nodiscard]] Result<Taken> take_masked(const Item& item);
  // Parses and then masks an item of the format kRecords, whose values may be in Base64.
  [[nodiscard]] Result<Taken> take_exported(const Item& item, const query::Mask& mask);
  [[nodiscard]] Result<ParsedRecord> parse(const Item& item) const;
  // Also fails if the record cannot be split into parts that the log accepts.
  [[nodiscard]] Result<ParsedRecord> parse_fitting(const Item& item) const;
  void add_source(const Item& item, Record& record) const;
  // Fills in the missing level and time of a continuation line or a line without a timestamp.
  void complete(Record& record, const LineTimeHint& age);
  // Returns false if the record is dropped.
  [[nodiscard]] Result<bool> apply_rules(Record& record, const Item& item);

  const InputOptions& options_;
  // For non-JSON lines in a container log that is otherwise JSON.
  InputOptions text_options_;
  ItemMasker masker_;
  RecordSplitter parts_;
  bool in_fragments_ = false;
  FragmentState rule_fragments_;
  // The level and time of the previous record.
  std::optional<Level> level_;
  std::optional<TimeMs> time_;
};

}  // namespace lignum::ingest
