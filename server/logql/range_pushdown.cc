#include "server/logql/range_pushdown.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/logql/logql.h"
#include "server/logql/metric_expr.h"
#include "server/logql/range_aggregation.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_types.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/pipeline/state_codec.h"

namespace lignum::server::logql {

namespace {

// The stages of an ordinary pipeline begin with '|'.
constexpr std::string_view kRangeRequestPrefix = "logql ";

struct RangeRequest {
  RangeAggregation aggregation;
  MetricSteps steps;
  std::string stream;
};

// Only the state of this stage is used. It returns no rows.
class RangeStage final : public query::Collector {
 public:
  // Both arguments must outlive this object.
  RangeStage(const RangeRequest& request, net::MemoryMeter& scratch)
      : request_(request),
        scratch_(scratch),
        samples_(request.aggregation, request.steps, arena_) {}

  Result<void> add(const ReadRecord& row) override {
    ReadRecord record = row;
    record.stream = request_.stream;
    return samples_.add(request_.aggregation.source.lines, record, scratch_);
  }
  Result<void> merge(Collector& other) override {
    query::StateWriter out;
    other.write_state(out);
    const std::string state(out.result());
    query::StateReader in(state);
    return merge_state(in, {});
  }
  void write_state(query::StateWriter& out) const override { samples_.write_state(out); }
  Result<void> merge_state(query::StateReader& in, const Counts& origin) override {
    return samples_.merge_state(in, origin);
  }
  [[nodiscard]] std::size_t bytes() const override { return arena_.bytes(); }

  void finish() override {}
  std::optional<ReadRecord> next() override { return std::nullopt; }
  void release() override {}

 private:
  const RangeRequest& request_;
  net::MemoryMeter& scratch_;
  // It has no memory limit, because the node limits bytes().
  MetricArena arena_{MetricLimits()};
  RangeSamples samples_;
};

}  // namespace

CountBy range_request(const RangeAggregation& aggregation, const MetricSteps& steps,
                      std::span<const std::string> existing) {
  // One name for each condition has the same effect as the whole list.
  std::set<std::string_view> named;
  for (const StreamCondition& condition : aggregation.source.lines.stream_conditions) {
    const auto name = std::ranges::find_if(
        existing, [&](const std::string& each) { return condition.names(each); });
    if (name != existing.end()) named.insert(*name);
  }
  query::StateWriter out;
  out.text(aggregation.text);
  out.integer(to_micros(steps.start));
  out.integer(to_micros(steps.end));
  out.integer(to_micros(steps.step));
  out.count(named.size());
  for (const std::string_view name : named) out.text(name);
  return {.stages = std::string(kRangeRequestPrefix) + std::string(out.result())};
}

Result<void> add_range_state(const Counts& counts, RangeSamples& samples) {
  query::StateReader in(counts.state);
  // The state of every pipeline begins with its number of records.
  in.count();
  TRY(samples.merge_state(in, counts));
  in.require(in.at_end());
  return in.check();
}

bool is_range_request(std::string_view stages) { return stages.starts_with(kRangeRequestPrefix); }

std::optional<query::Pipeline> range_pipeline(std::string_view stages, std::string stream,
                                              net::MemoryMeter& memory) {
  constexpr std::size_t kRequestBytesMax = std::size_t{64} << 10;
  // Sums of such times cannot overflow.
  constexpr Duration kTimeMax(std::int64_t{1} << 60);
  if (!is_range_request(stages) || stages.size() > kRequestBytesMax) return std::nullopt;
  query::StateReader in(stages.substr(kRangeRequestPrefix.size()));
  const std::string_view text = in.text().value_or("");
  const MetricSteps steps{.start = wall_time(in.integer()),
                          .end = wall_time(in.integer()),
                          .step = Duration(in.integer())};
  std::vector<std::string> existing(in.length());
  for (std::string& name : existing) name = in.text().value_or("");
  in.require(in.at_end() && steps.step > Duration::zero() && WallTime(-kTimeMax) < steps.start &&
             steps.start <= steps.end && steps.end < WallTime(kTimeMax));
  if (!in.check()) return std::nullopt;
  const auto parsed = read_logql(text, memory);
  const auto* const aggregation =
      parsed && parsed->metric ? std::get_if<RangeAggregation>(&parsed->metric->node) : nullptr;
  if (aggregation == nullptr) return std::nullopt;
  const auto request = std::make_shared<RangeRequest>(
      RangeRequest{.aggregation = *aggregation, .steps = steps, .stream = std::move(stream)});
  request->aggregation.source.lines.fall_back_to_fields(existing);
  return query::Pipeline::of(query::ExternalSpec{
      .make = [request, &memory] { return std::make_unique<RangeStage>(*request, memory); }});
}

}  // namespace lignum::server::logql
