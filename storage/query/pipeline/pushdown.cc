#include "storage/query/pipeline/pushdown.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include "raft/base/time.h"
#include "storage/query/count_types.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/text/time_buckets.h"
#include "storage/text/time_zone.h"

namespace lignum::query {

namespace {

// A read names its stream only by ID, so a node does not know the value of _stream.
bool reads_stream_name(const StageSpec& stage) {
  const auto has_name = [](const auto& items, auto name) {
    return std::ranges::any_of(items, [&](const auto& item) { return item.*name == kStreamName; });
  };
  const StageSpec::Operation& operation = stage.operation;
  if (const auto* parse = std::get_if<ParseSpec>(&operation)) return parse->source == kStreamName;
  if (const auto* spec = std::get_if<PatternsSpec>(&operation)) return spec->source == kStreamName;
  if (const auto* sort = std::get_if<SortSpec>(&operation)) {
    return has_name(sort->keys, &SortSpec::Key::field);
  }
  const auto* const stats = std::get_if<StatsSpec>(&operation);
  return has_name(stage.output, &Column::name) ||
         (stats != nullptr && has_name(stats->aggregates, &Aggregate::field));
}

}  // namespace

std::optional<CountBy> plain_count_of(const Pipeline& pipeline, Duration interval) {
  const auto* const stats = std::get_if<StatsSpec>(&pipeline.stages().front().operation);
  const auto has_field = [](const Aggregate& each) { return each.field.has_value(); };
  // A count would take these names for ordinary fields.
  const auto is_attribute = [](std::string_view name) {
    return name == kLevelName || name == kTimeName;
  };
  if (stats == nullptr || stats->by.size() > 2 || std::ranges::any_of(stats->by, is_attribute) ||
      std::ranges::any_of(stats->aggregates, has_field)) {
    return std::nullopt;
  }
  CountBy by;
  if (stats->interval) by.interval = interval;
  if (!stats->by.empty()) by.field = stats->by.front();
  if (stats->by.size() == 2) by.second_field = stats->by.back();
  return by;
}

std::optional<CountBy> pushdown_request(const Pipeline& pipeline, const TimeZone& zone) {
  if (!pipeline.is_mergeable()) return std::nullopt;
  const auto stages = pipeline.stages();
  const auto collector = std::ranges::find_if(stages, &StageSpec::collects);
  if (std::any_of(stages.begin(), collector + 1, reads_stream_name)) return std::nullopt;
  CountBy by;
  const auto* const stats = std::get_if<StatsSpec>(&collector->operation);
  if (stats != nullptr && stats->interval) {
    by.interval = TimeBuckets(*stats->interval, zone).resolution();
  }
  // An ordinary count of records needs only the headers of their batches.
  const std::optional<CountBy> plain = plain_count_of(pipeline, by.interval);
  if (!plain || !plain->field.empty()) by.stages = pipeline.stage_text();
  return by;
}

std::optional<Pipeline> parse_pushed_stages(std::string_view stages) {
  // Half of what the regular expressions of one query may take.
  constexpr std::size_t kParsedBytesMax = std::size_t{16} << 20;
  if (Pipeline::memory_bound(stages) > kParsedBytesMax) return std::nullopt;
  auto pipeline = Pipeline::parse(stages);
  if (!pipeline || pipeline->has_filter() || !pipeline->is_mergeable()) return std::nullopt;
  return *std::move(pipeline);
}

}  // namespace lignum::query
