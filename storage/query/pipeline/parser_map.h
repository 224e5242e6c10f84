#pragma once

// The stages that set fields from a text: extract, regexp, json, logfmt and parse.

#include <re2/re2.h>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>
#include "raft/base/error.h"
#include "storage/format/decoded_record.h"
#include "storage/query/condition.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/mapped_rows.h"
#include "storage/query/pipeline/row_operator.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum::query {

// A growing set of names, and the members of a JSON line that they may refer to. Lines that differ
// only in other members are handled together (RowBlock::partial_layouts()).
class WantedMembers {
 public:
  // These return true if the set has grown.
  bool add(std::string_view name);
  bool add_all() { return !std::exchange(has_all_, true); }

  [[nodiscard]] bool has(std::string_view member) const;
  // Equal only for equal sets.
  [[nodiscard]] std::string key() const;

 private:
  std::vector<std::string> names_ = {"msg", "message"};
  bool has_all_ = false;
};

class ParserMap final : public RecordMap {
 public:
  // What the parser has found in one text.
  struct Output {
    std::span<const FieldView> fields;
    bool is_truncated = false;
    // Only in an ingest rule: the text has nothing besides these fields.
    bool is_complete = false;
  };

  ParserMap(const StageSpec& stage, const ParseSpec& spec);

  Result<SelectedRows> apply(RowBlock& block, Selection rows) override;
  void commit() override;
  void release() override;
  Result<void> change(Row row, ReadRecord& record, Arena& arena) override;
  [[nodiscard]] bool affects(std::string_view name) const override;
  void write_state(StateWriter& out) const override;
  void merge_state(StateReader& in) override;
  void add_to_report(PipelineReport& report) const override;

  // The steps of change(), for a block of columns.
  [[nodiscard]] const ParseSpec& spec() const { return spec_; }
  // Returns at least the rows in which the parser finds something, and counts the others.
  [[nodiscard]] Result<Selection> candidates(RowBlock& block, Selection rows);
  [[nodiscard]] Result<Vector> sources(RowBlock& block, Selection rows) {
    return reader().text(block, 0, rows);
  }
  // The result points into `text`, the spec and `arena`.
  [[nodiscard]] Result<Output> parse(std::string_view text, Arena& arena);
  // Counts a row for the report, unless it was counted since apply().
  void count(Row row, const Output& output);
  // Tells the report that there are fields, although no text was parsed.
  void note_match() { ++pending_.matched; }
  // Those that later stages have asked for, in any block.
  [[nodiscard]] WantedMembers& wanted_members() { return wanted_members_; }

 private:
  // Limit for the fields that one stage sets in one row. Nested JSON repeats its names in every
  // field, so they can be far larger than the text.
  static constexpr std::size_t kFoundBytesMax = std::size_t{4} << 20;

  struct Tally {
    std::uint64_t rows = 0;
    std::uint64_t matched = 0;
    std::uint64_t truncated = 0;
  };

  [[nodiscard]] bool only_adds() const {
    return std::holds_alternative<ParseSpec::KnownFormat>(spec_.format);
  }
  // Defined in parsed_rows.cc.
  Result<std::unique_ptr<RowBlock>> wrap(RowBlock& block, Selection rows) override;
  // Takes the place of assign() in an ingest rule, where the record must lose nothing.
  [[nodiscard]] Result<void> merge(const Output& output, ReadRecord& record, Arena& arena) const;
  // These fill found_.
  [[nodiscard]] Result<void> find_pairs(std::string_view text, Arena& arena);
  [[nodiscard]] Result<void> find_groups(const re2::RE2& pattern, std::string_view text,
                                         Arena& arena);
  bool add(FieldView field);

  const ParseSpec& spec_;
  // The names that the parser can find. Empty if they depend on the text.
  std::vector<std::string> names_;
  // A condition that a message meets if the parser finds something in it.
  Node required_;
  // The number of rows that candidates() may still examine without ruling one out.
  std::size_t credit_ = 0;
  WantedMembers wanted_members_;
  Tally total_;
  // These describe the rows since apply().
  Tally pending_;
  std::vector<bool> is_counted_;
  // These describe the last text. The bytes include the fields that did not fit.
  std::vector<FieldView> found_;
  std::size_t found_bytes_ = 0;
};

}  // namespace lignum::query
