#include "storage/query/pipeline/pushdown.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/format/compression.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/row_operator.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/text/time_buckets.h"
#include "storage/text/time_zone.h"

namespace lignum::query {

namespace {

std::optional<Pipeline> parse_on_node(std::string_view stages, const MemoryCheck& charge) {
  // Half of what the regular expressions of one query may take.
  constexpr std::size_t kParsedBytesMax = std::size_t{16} << 20;
  const std::size_t bytes = Pipeline::memory_bound(stages);
  if (bytes > kParsedBytesMax || (charge && !charge(bytes))) return std::nullopt;
  auto pipeline = Pipeline::parse(stages);
  if (!pipeline || pipeline->has_filter()) return std::nullopt;
  return *std::move(pipeline);
}

// A node whose stages compute something else could omit records that the client wants.
std::string stage_filter_prefix() { return fmt::format("pipeline {} ", kPipelineStateVersion); }

// Returns the leading parsers and the `where` after them, or nothing.
std::span<const StageSpec> filtering_stages(const Pipeline& pipeline) {
  const auto stages = pipeline.stages();
  const auto last = std::ranges::find_if_not(stages, [](const StageSpec& stage) {
    return std::holds_alternative<ParseSpec>(stage.operation);
  });
  if (last == stages.begin() || last == stages.end() ||
      !std::holds_alternative<WhereSpec>(last->operation))
    return {};
  return {stages.begin(), last + 1};
}

class PushedFilter {
 public:
  explicit PushedFilter(Pipeline pipeline) : pipeline_(std::move(pipeline)) {
    for (const StageSpec& stage : filtering_stages(pipeline_))
      operators_.push_back(make_row_operator(stage));
  }

  Result<Selection> select(RowBlock& block, Selection rows) {
    // A parser would give decoded records new row numbers.
    if (dynamic_cast<RecordRows*>(&block) != nullptr) return rows;
    // The client reports a pattern or a field that occurs in no record. It therefore receives all
    // rows until these have occurred, which the first row usually shows.
    std::size_t kept = 0;
    for (std::size_t step = 1; kept < rows.size() && !is_report_empty_; step *= 4) {
      const Selection part = rows.subspan(kept, std::min(step, rows.size() - kept));
      TRY(run(block, part));
      kept += part.size();
    }
    if (kept == rows.size()) return rows;
    TRY_ASSIGN(passing, run(block, rows.subspan(kept)));
    if (!is_report_empty_) return rows;
    insert_rows(rows.first(kept), passing);
    return copy_to(block.arena(), passing);
  }

 private:
  Result<RowSet> run(RowBlock& block, Selection rows) {
    SelectedRows left{.block = &block, .rows = rows};
    for (const auto& each : operators_) {
      TRY_ASSIGN(output, each->apply(*left.block, left.rows));
      left = output;
    }
    RowSet passing(left.rows.begin(), left.rows.end());
    PipelineReport report;
    for (const auto& each : operators_) {
      each->commit();
      each->add_to_report(report);
      each->release();
    }
    is_report_empty_ =
        report.hints.empty() && report.warnings.empty() && report.missing_fields.empty();
    return passing;
  }

  // The operators refer to its specs.
  const Pipeline pipeline_;
  std::vector<std::unique_ptr<RowOperator>> operators_;
  bool is_report_empty_ = false;
};

}  // namespace

bool is_ordinary_count(const Pipeline& pipeline) {
  const auto* const stats = std::get_if<StatsSpec>(&pipeline.stages().front().operation);
  return stats != nullptr && stats->by.empty() &&
         std::ranges::all_of(stats->aggregates, &Aggregate::counts_all_rows);
}

std::optional<CountBy> pushdown_request(const Pipeline& pipeline, const TimeZone& zone) {
  if (!pipeline.is_mergeable()) return std::nullopt;
  const auto stages = pipeline.stages();
  const auto collector = std::ranges::find_if(stages, &StageSpec::collects);
  CountBy by;
  const auto* const stats = std::get_if<StatsSpec>(&collector->operation);
  if (stats != nullptr && stats->interval) {
    by.interval = TimeBuckets(*stats->interval, zone).resolution();
  }
  // Nodes of every version can answer an ordinary count.
  if (!is_ordinary_count(pipeline)) by.stages = pipeline.stage_text();
  return by;
}

std::optional<Pipeline> parse_pushed_stages(std::string_view stages, const MemoryCheck& charge) {
  std::optional<Pipeline> pipeline = parse_on_node(stages, charge);
  if (pipeline && !pipeline->is_mergeable()) pipeline.reset();
  return pipeline;
}

std::string stage_filter_request(const Pipeline& pipeline) {
  return filtering_stages(pipeline).empty() ? "" : stage_filter_prefix() + pipeline.stage_text();
}

CopyableFunction<Result<Selection>(RowBlock&, Selection)> make_stage_filter(
    std::string_view request, const MemoryCheck& charge) {
  const std::string prefix = stage_filter_prefix();
  if (!request.starts_with(prefix)) return nullptr;
  std::optional<Pipeline> pipeline = parse_on_node(request.substr(prefix.size()), charge);
  if (!pipeline) return nullptr;
  return std::bind_front(&PushedFilter::select,
                         std::make_shared<PushedFilter>(*std::move(pipeline)));
}

}  // namespace lignum::query
