#pragma once

// The query language: selects records by text, fields, level and time. See docs/query.md.
//
//     const auto query = query::Query::parse("level:>=warn host:web1 -debug");
//     if (query->matches(record)) ...
//
// The command line and the nodes use the same library, so a query means the same everywhere.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/condition.h"

namespace lignum::query {

// Summary of all records in a batch.
struct BatchTraits {
  // The range of the records' event times, the timestamps that their producers assigned.
  TimeMs earliest = 0;
  TimeMs latest = 0;
  // level_bit() of each level that occurs.
  std::uint32_t levels = 0;
};
// How many records of a batch match.
enum class MatchExtent : std::uint8_t { kNone, kUnknown, kAll };
// Returns the extent for the negated query.
[[nodiscard]] inline MatchExtent opposite(MatchExtent share) {
  if (share == MatchExtent::kUnknown) return share;
  return share == MatchExtent::kAll ? MatchExtent::kNone : MatchExtent::kAll;
}
// Evaluates a query node against the summary of a batch, without reading the records.
[[nodiscard]] MatchExtent match_extent_of(const Node& node, const BatchTraits& batch);

// A field that a query names, and the value that it is compared with.
struct QueriedField {
  std::string name;
  std::string value;
  // Only records without this value match.
  bool excluded = false;
  // The whole value is compared, not its words.
  bool equality = false;
  // The value is compared with a duration.
  bool is_duration = false;
  // The value is compared with a range of plain numbers.
  bool is_number = false;
};

// A parsed query. Immutable and thread-safe; copies share the tree.
class Query {
 public:
  static constexpr std::size_t kBytesMax = std::size_t{16} << 10;
  // Maximum nesting of parentheses.
  static constexpr std::size_t kDepthMax = 32;
  // Maximum number of words, phrases and patterns; each may need up to 1 MiB while it runs.
  static constexpr std::size_t kPatternsMax = 64;

  // kInvalidArgument on a syntax error. The message gives the position and suggests a correction.
  [[nodiscard]] static Result<Query> parse(std::string_view text);
  // An upper bound for the memory of parse() and of its result, including the states that its
  // regular expressions cache while they run.
  [[nodiscard]] static std::size_t memory_bound(std::string_view text);

  [[nodiscard]] bool matches(const ReadRecord& record) const;
  // The tree. It lives as long as a copy of the query does.
  [[nodiscard]] const Node& root() const { return parsed_->root; }
  // The text that was parsed.
  [[nodiscard]] const std::string& text() const { return parsed_->text; }

  // Bits of level_bit(): records with other levels never match.
  [[nodiscard]] std::uint32_t levels() const { return levels_; }
  // True if all records with levels() match.
  [[nodiscard]] bool filters_only_levels() const { return only_levels_; }
  // Evaluates the query against the summary of a batch, without reading the records.
  [[nodiscard]] MatchExtent match_extent_of(const BatchTraits& batch) const;
  // Returns the fields that the query names, except those that it only requires to be absent
  // (-user:*). A search term that looks like a time is reported as the field _time.
  [[nodiscard]] std::vector<QueriedField> queried_fields() const;
  // True if the result depends on ReadRecord::stream.
  [[nodiscard]] bool tests_stream() const;
  // True if version 1.0 would refuse or misread the query, because of a unit or _stream.
  [[nodiscard]] bool needs_level_2() const;
  // The conditions whose matches in a message are worth highlighting (Condition::find_all).
  [[nodiscard]] std::vector<Condition> highlights() const;

 private:
  Query(Node root, std::string_view text);

  struct Parsed {
    Node root;
    std::string text;
  };
  std::shared_ptr<const Parsed> parsed_;
  std::uint32_t levels_ = 0;
  bool only_levels_ = false;
};

// An upper bound for the memory that RE2 needs to parse a pattern, which its option max_mem does
// not limit.
[[nodiscard]] std::size_t regex_parser_bytes(std::string_view pattern);

// Returns `text` in quotes, to be a part of a query.
[[nodiscard]] std::string quoted(std::string_view text);

}  // namespace lignum::query
