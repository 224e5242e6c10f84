#include "server/http/loki/metric_query.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <functional>
#include <numeric>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/tail_query.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/api/read_records.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/loki/loki_reader.h"
#include "server/http/loki/replies.h"
#include "server/logql/filter.h"
#include "server/logql/labels.h"
#include "server/logql/logql.h"
#include "server/logql/metric_evaluation.h"
#include "server/logql/metric_expr.h"
#include "server/logql/range_aggregation.h"
#include "server/logql/range_pushdown.h"
#include "storage/query/loki_field_names.h"

namespace lignum::server::http {

namespace {

// Returns how the nodes can count the lines of an aggregation: in intervals that no range cuts, and
// by the labels of its series. Returns nothing if it needs the lines themselves.
std::optional<CountBy> count_plan(const logql::RangeAggregation& aggregation,
                                  const logql::MetricSteps& steps) {
  constexpr std::int64_t kIntervalsMax = 50'000;
  const bool counts_lines = aggregation.function <= logql::RangeAggregation::Function::kRate;
  if (!counts_lines || !aggregation.by || aggregation.by->without) return std::nullopt;
  const Duration range = aggregation.source.range;
  const Duration interval =
      steps.points() == 1 ? range : Duration(std::gcd(range.count(), steps.step.count()));
  if ((steps.end - steps.start + range) / interval > kIntervalsMax) return std::nullopt;
  // A point is the last microsecond of an interval.
  const Duration origin =
      (steps.start - aggregation.source.offset + Duration(1)).time_since_epoch() % interval;
  CountBy by{.interval = interval,
             .origin = WallTime(origin < Duration::zero() ? origin + interval : origin)};
  for (const std::string& label : aggregation.by->labels) {
    by.level = by.level || logql::is_level_label(label);
    if (label == "stream" || logql::is_level_label(label)) continue;
    auto field = logql::field_of_label(label);
    if (!field || !by.second_field.empty()) return std::nullopt;
    if (*field != by.field) (by.field.empty() ? by.field : by.second_field) = *std::move(field);
  }
  return by;
}

Result<void> add_counts(const CountBy& by, const Counts& counts, logql::RangeSamples& samples) {
  for (const auto& [group, lines] : counts.records) {
    std::vector<FieldView> fields;
    const auto add_field = [&](std::string_view name, const std::optional<std::string>& value) {
      if (value)
        fields.push_back({.name = name.substr(query::kLabelPrefix.size()), .value = *value});
    };
    add_field(by.field, group.value);
    add_field(by.second_field, group.second_value);
    const ReadRecord any{.stream = counts.stream, .level = group.level, .fields = fields};
    TRY(samples.add(group.time, logql::LokiLabels(any), lines));
  }
  return {};
}

// Has the nodes compute the range aggregations of one request. A plain count is preferred, because
// the search index can answer it.
class LokiSampler {
 public:
  // The references must outlive this object.
  LokiSampler(Client& client, Exchange& exchange, const logql::MetricSteps& steps,
              std::set<std::string>& warnings)
      : client_(client), exchange_(exchange), steps_(steps), warnings_(warnings) {}

  Result<void> add(const logql::RangeAggregation& aggregation, logql::RangeSamples& samples) {
    const logql::LogRange& source = aggregation.source;
    // An offset or a long range may reach back before 1970.
    const LokiRange range{
        .start = std::max(WallTime(), steps_.start - source.offset - source.range + Duration(1)),
        .end = std::max(WallTime(), steps_.end - source.offset + Duration(1))};
    TRY_ASSIGN(query, resolved(source.lines));
    const auto by = query.stages.empty() ? count_plan(aggregation, steps_) : std::nullopt;
    if (by) {
      return visit(query, range, *by, [&](const Tail::Item& item) {
        return add_counts(*by, counts_in(*by, item), samples);
      });
    }
    const CountBy request = logql::range_request(aggregation, steps_, existing_);
    return visit(query, range, request, [&](const Tail::Item& item) {
      if (const auto* counts = std::get_if<Counts>(&item))
        return logql::add_range_state(*counts, samples);
      const auto* const record = std::get_if<ReadRecord>(&item);
      return record == nullptr ? Result<void>() : samples.add(query, *record);
    });
  }

 private:
  Result<logql::LokiQuery> resolved(logql::LokiQuery query) {
    if (query.stream_conditions.empty()) return query;
    if (existing_.empty()) {
      TRY_ASSIGN(streams, client_.list_streams());
      for (auto& stream : streams) existing_.push_back(std::move(stream.name));
    }
    query.fall_back_to_fields(existing_);
    return query;
  }

  Result<void> visit(const logql::LokiQuery& query, const LokiRange& range, const CountBy& by,
                     const std::function<Result<void>(const Tail::Item&)>& take) {
    constexpr std::chrono::milliseconds kWait{250};
    TRY_ASSIGN(tail, open_loki_tail(client_, query, range, {.count = by}));
    while (tail != nullptr) {
      if (!exchange_.is_open()) {
        return fail(Errc::kUnavailable,
                    "the node stopped before all lines were counted; retry on another node");
      }
      TRY_ASSIGN(item, tail->next(kWait));
      if (std::holds_alternative<Tail::End>(item)) break;
      if (auto text = unreadable_text(item)) warnings_.insert(*std::move(text));
      TRY(take(item));
    }
    return {};
  }

  Client& client_;
  Exchange& exchange_;
  const logql::MetricSteps steps_;
  std::set<std::string>& warnings_;
  // The names of all streams, once a query needs them.
  std::vector<std::string> existing_;
};

}  // namespace

Result<std::vector<logql::LokiSeries>> loki_metric(const HandlerContext& backend,
                                                   Exchange& exchange,
                                                   const logql::LokiQuery& query,
                                                   const LokiRange& range, Duration step,
                                                   std::set<std::string>& warnings) {
  CHECK(query.metric != nullptr);
  const logql::MetricSteps steps{.start = range.start, .end = range.end, .step = step};
  LokiSampler sampler(backend.client, exchange, steps, warnings);
  TRY_ASSIGN(all, logql::evaluate_metric(*query.metric, steps,
                                         std::bind_front(&LokiSampler::add, &sampler),
                                         {.memory = &backend.memory}));
  for (const logql::LokiSeries& series : all) TRY(backend.memory.add(reply_memory(series)));
  return all;
}

}  // namespace lignum::server::http
