#pragma once

// A query with pipes: a filter that selects records, and the stages that process them. See
// docs/pipelines.md. executor.h runs the stages.
//
//     const auto pipeline = query::Pipeline::parse("status>=500 | top 10 client_ip");

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "storage/format/feature_level.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"

namespace lignum::query {

// A parsed pipeline. Its const methods may be called by several threads.
class Pipeline {
 public:
  static constexpr std::size_t kStagesMax = 32;
  // Limit for the columns of a table, the names in a list, and the groups of a regular expression.
  static constexpr std::size_t kColumnsMax = 64;

  // Accepts every query of Query::parse(), followed by any number of stages. kInvalidArgument gives
  // the position of a syntax error and an example.
  [[nodiscard]] static Result<Pipeline> parse(std::string_view text);
  // Like parse(), for an ingest rule, whose result is stored instead of its input. Names and
  // conditions follow exact_matching.h, a parser loses no text and replaces no field, and
  // `fields -NAME` also masks the values of that name within the remaining texts.
  [[nodiscard]] static Result<Pipeline> parse_rule(std::string_view text);
  // Returns the byte position of the '|' before the first stage, or text.size() if there is none.
  // Validates only the filter, with the errors of parse().
  [[nodiscard]] static Result<std::size_t> find_stages(std::string_view text);
  // An upper bound for the memory of parse() and of its result, like Query::memory_bound().
  [[nodiscard]] static std::size_t memory_bound(std::string_view text);

  // The part before the first pipe. An empty filter matches every record.
  [[nodiscard]] const Query& filter() const { return filter_; }
  // False if the filter is empty.
  [[nodiscard]] bool has_filter() const;
  [[nodiscard]] std::span<const StageSpec> stages() const { return stages_; }
  // The stages as text, beginning with a '|'.
  [[nodiscard]] const std::string& stage_text() const { return stage_text_; }
  // The columns of the result. Empty if it consists of records.
  [[nodiscard]] Columns columns() const {
    return stages_.empty() ? Columns() : stages_.back().output;
  }
  // The size, in RE2 instructions, of the largest regular expression in the filter and in the
  // stages that edit records.
  [[nodiscard]] int instructions_max() const;
  // Like Query::queried_fields(), for the filter and the leading `where` and `stats` stages. Any
  // other stage may set fields, so the names after it need not occur in the stored records.
  [[nodiscard]] std::vector<QueriedField> queried_fields() const;
  // Returns the note to show with these columns of the result, if they include the query of a
  // pattern. It is not a warning of the PipelineReport, because the rows and their counts are
  // exact.
  [[nodiscard]] std::optional<std::string_view> note_for(const Columns& shown) const;
  // True if there is a `where` stage.
  [[nodiscard]] bool filters_rows() const;
  // True if no row is returned until all records have been read.
  [[nodiscard]] bool collects() const;
  // True if the records can be divided among executors whose states are then merged: the first
  // stage that is not streaming collects.
  [[nodiscard]] bool is_mergeable() const;
  // The level that a cluster needs to store the pipeline in a rule, which any node may evaluate.
  [[nodiscard]] FeatureLevel feature_level() const;

  // Moves the `where` stages at the beginning into `query`, with which the caller selects the
  // records, so that the nodes can skip segments and batches. The rows stay the same, but the
  // stages receive fewer records. The last stage is only copied.
  void hoist_filters(std::string& query);
  // Appends `| limit ROWS`.
  void add_limit(std::uint64_t rows);

 private:
  Pipeline(Query filter, std::vector<StageSpec> stages, std::string_view stage_text);
  // Tells each `sort` how many rows are needed.
  void push_down_limits();

  Query filter_;
  std::vector<StageSpec> stages_;
  std::string stage_text_;
};

}  // namespace lignum::query
