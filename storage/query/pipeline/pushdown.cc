#include "storage/query/pipeline/pushdown.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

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

// CountBy::level does not qualify, because it lacks the levels that are arbitrary text.
bool is_plain_count(const StatsSpec& stats) {
  return stats.by.size() <= 2 && std::ranges::find(stats.by, kLevelName) == stats.by.end() &&
         std::ranges::none_of(stats.aggregates,
                              [](const Aggregate& each) { return each.field.has_value(); });
}

}  // namespace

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
  if (stats == nullptr || collector != stages.begin() || !is_plain_count(*stats)) {
    by.stages = pipeline.stage_text();
    return by;
  }
  if (!stats->by.empty()) by.field = stats->by.front();
  if (stats->by.size() == 2) by.second_field = stats->by.back();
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
