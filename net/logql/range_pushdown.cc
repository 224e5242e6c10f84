#include "net/logql/range_pushdown.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/logql/block_stages.h"
#include "net/logql/derived_labels.h"
#include "net/logql/logql.h"
#include "net/logql/metric_expr.h"
#include "net/logql/range_aggregation.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"

namespace lignum::logql {

namespace {

// The stages of an ordinary pipeline begin with '|'.
constexpr std::string_view kRangeRequestPrefix = "logql ";

constexpr std::size_t kRequestBytesMax = std::size_t{64} << 10;

void write_names(std::span<const std::string> names, query::StateWriter& out) {
  out.count(names.size());
  for (const std::string& name : names) out.text(name);
}

std::vector<std::string> read_names(query::StateReader& in) {
  std::vector<std::string> names(in.length());
  for (std::string& name : names) name = in.text().value_or("");
  return names;
}

void write_query(std::string_view text, std::span<const std::string> named_streams,
                 query::StateWriter& out) {
  out.text(text);
  write_names(named_streams, out);
}

struct PushedQuery {
  LokiQuery parsed;
  std::vector<std::string> named_streams;
};

// Reads the output of write_query(), which ends the request.
Result<PushedQuery> read_pushed_query(query::StateReader& in, net::MemoryMeter& memory) {
  const std::string_view text = in.text().value_or("");
  std::vector<std::string> names = read_names(in);
  in.require(in.at_end());
  TRY(in.check());
  TRY_ASSIGN(parsed, read_logql(text, memory));
  return PushedQuery{.parsed = std::move(parsed), .named_streams = std::move(names)};
}

MetricSteps read_steps(query::StateReader& in) {
  // Sums of such times cannot overflow.
  constexpr Duration kTimeMax(std::int64_t{1} << 60);
  constexpr std::size_t kPointsMax = std::size_t{1} << 30;
  const MetricSteps steps{.start = wall_time(in.integer()),
                          .end = wall_time(in.integer()),
                          .step = Duration(in.integer())};
  in.require(steps.step > Duration::zero() && WallTime(-kTimeMax) < steps.start &&
             steps.start <= steps.end && steps.end < WallTime(kTimeMax) &&
             steps.points() <= kPointsMax);
  return steps;
}

// Returns the stages up to the last one that can reject a line.
std::span<const LokiStage> rejecting_stages(std::span<const LokiStage> stages) {
  while (!stages.empty() && (!stages.back().filters() || stages.back().only_drops_errors)) {
    stages = stages.first(stages.size() - 1);
  }
  return stages;
}

}  // namespace

CountBy range_request(const RangeAggregation& aggregation, const std::optional<MetricSteps>& steps,
                      std::span<const std::string> named_streams) {
  query::StateWriter out;
  out.flag(steps.has_value());
  if (steps) {
    out.integer(to_micros(steps->start));
    out.integer(to_micros(steps->end));
    out.integer(to_micros(steps->step));
  }
  // The text lacks the enclosing expressions, so the nodes cannot repeat this part of the plan.
  out.flag(aggregation.by.has_value());
  if (aggregation.by) {
    write_names(aggregation.by->labels, out);
    out.flag(aggregation.by->without);
  }
  write_names(aggregation.derived_labels, out);
  write_query(aggregation.text, named_streams, out);
  return {.stages = std::string(kRangeRequestPrefix) + std::string(out.result())};
}

bool is_range_request(std::string_view stages) { return stages.starts_with(kRangeRequestPrefix); }

query::SinkFactory range_sinks(std::string_view stages, net::MemoryMeter& memory) {
  if (!is_range_request(stages) || stages.size() > kRequestBytesMax) return nullptr;
  query::StateReader in(stages.substr(kRangeRequestPrefix.size()));
  const auto steps = in.flag() ? std::optional(read_steps(in)) : std::nullopt;
  std::optional<LokiGrouping> by;
  if (in.flag()) by = {.labels = read_names(in), .without = in.flag()};
  const std::vector<std::string> derived_labels = read_names(in);
  const auto pushed = read_pushed_query(in, memory);
  if (!pushed || !pushed->parsed.metric) return nullptr;
  const auto* const parsed = std::get_if<RangeAggregation>(&pushed->parsed.metric->node);
  if (parsed == nullptr) return nullptr;
  const auto aggregation = std::make_shared<RangeAggregation>(*parsed);
  aggregation->by = std::move(by);
  derive_labels(derived_labels, aggregation->source.lines.stages);
  aggregation->source.lines.fall_back_to_fields(pushed->named_streams);
  return [aggregation, steps, &memory] {
    return std::make_unique<RangeSink>(*aggregation, aggregation->source.lines, steps, memory);
  };
}

std::string line_request(const LokiQuery& lines) {
  const auto rejecting = rejecting_stages(lines.stages);
  if (rejecting.empty()) return {};
  query::StateWriter out;
  // A node whose stages compute something else could omit lines that the handler wants.
  out.count(kPipelineStateVersion);
  write_query(lines.text, lines.named_streams, out);
  return std::string(out.result());
}

RowFilter make_line_filter(std::string_view request, net::MemoryMeter& memory) {
  query::StateReader in(request);
  if (request.size() > kRequestBytesMax || in.count() != kPipelineStateVersion) return nullptr;
  auto pushed = read_pushed_query(in, memory);
  if (!pushed) return nullptr;
  const auto lines = std::make_shared<LokiQuery>(std::move(pushed->parsed));
  lines->fall_back_to_fields(pushed->named_streams);
  return [lines, stages = BlockStages(rejecting_stages(lines->stages), {}, memory)](
             query::RowBlock& block, query::Selection rows) -> Result<query::Selection> {
    TRY_ASSIGN(found, stages.run(block, rows, [](auto /*labels*/) { return 0U; }));
    TRY_ASSIGN(passing, block.arena().allocate<query::Row>(rows.size()));
    const auto passes = [&](query::Row row) {
      return found[row].series != BlockStages::Line::kRejected;
    };
    return query::Selection(passing.begin(),
                            std::ranges::copy_if(rows, passing.begin(), passes).out);
  };
}

}  // namespace lignum::logql
