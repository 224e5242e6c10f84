#include "storage/query/pipeline/pushdown.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include "storage/query/count_types.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/text/time_buckets.h"
#include "storage/text/time_zone.h"

namespace lignum::query {

bool is_ordinary_count(const Pipeline& pipeline) {
  const auto* const stats = std::get_if<StatsSpec>(&pipeline.stages().front().operation);
  const auto has_field = [](const auto& function) { return function.field.has_value(); };
  return stats != nullptr && stats->by.empty() &&
         std::ranges::none_of(stats->aggregates, has_field);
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

std::optional<Pipeline> parse_pushed_stages(std::string_view stages) {
  // Half of what the regular expressions of one query may take.
  constexpr std::size_t kParsedBytesMax = std::size_t{16} << 20;
  if (Pipeline::memory_bound(stages) > kParsedBytesMax) return std::nullopt;
  auto pipeline = Pipeline::parse(stages);
  if (!pipeline || pipeline->has_filter() || !pipeline->is_mergeable()) return std::nullopt;
  return *std::move(pipeline);
}

}  // namespace lignum::query
