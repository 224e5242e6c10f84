#include "net/logql/metric_query.h"

#include <algorithm>
#include <functional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/logql/logql.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/metric_expr.h"
#include "net/logql/query_runner.h"
#include "net/logql/range_aggregation.h"
#include "net/logql/range_pushdown.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::logql {

namespace {

// Has the nodes compute the range aggregations of one request.
class LokiSampler {
 public:
  // The references must outlive this object.
  LokiSampler(QueryRunner& runner, const MetricSteps& steps) : runner_(runner), steps_(steps) {}

  Result<void> add(const RangeAggregation& aggregation, RangeSamples& samples) {
    const LogRange& source = aggregation.source;
    // An offset or a long range may reach back before 1970.
    const LokiRange range{
        .start = std::max(WallTime(), steps_.start - source.offset - source.range + Duration(1)),
        .end = std::max(WallTime(), steps_.end - source.offset + Duration(1))};
    TRY_ASSIGN(query, resolved(source.lines));
    const CountBy request = range_request(aggregation, steps_, query.named_streams);
    return runner_.aggregate(query, range, request, [&](const Tail::Item& item) {
      if (const auto* counts = std::get_if<Counts>(&item))
        return samples.merge_state(counts->state);
      const auto* const record = std::get_if<ReadRecord>(&item);
      return record == nullptr ? Result<void>() : samples.add(query, *record);
    });
  }

 private:
  Result<LokiQuery> resolved(LokiQuery query) {
    if (query.stream_conditions.empty()) return query;
    if (existing_.empty()) {
      TRY_ASSIGN(streams, readable_streams(runner_.client(), runner_.missing_shards()));
      existing_ = std::move(streams);
    }
    query.fall_back_to_fields(existing_);
    return query;
  }

  QueryRunner& runner_;
  const MetricSteps steps_;
  // The names of all streams, once a query needs them.
  std::vector<std::string> existing_;
};

}  // namespace

Result<std::vector<LokiSeries>> loki_metric(QueryRunner& runner, const LokiQuery& query,
                                            const LokiRange& range, Duration step) {
  CHECK(query.metric != nullptr);
  const MetricSteps steps{.start = range.start, .end = range.end, .step = step};
  LokiSampler sampler(runner, steps);
  return evaluate_metric(*query.metric, steps, std::bind_front(&LokiSampler::add, &sampler),
                         {.memory = &runner.memory()});
}

Duration default_step(Duration length) {
  constexpr int kPointsWanted = 250;
  return std::max<Duration>(length / kPointsWanted / kSecond * kSecond, kSecond);
}

}  // namespace lignum::logql
