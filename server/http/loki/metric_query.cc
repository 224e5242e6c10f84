#include "server/http/loki/metric_query.h"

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
#include "net/logql/range_aggregation.h"
#include "net/logql/range_pushdown.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/http/loki/loki_reader.h"
#include "server/http/loki/replies.h"

namespace lignum::server::http {

namespace {

// Has the nodes compute the range aggregations of one request.
class LokiSampler {
 public:
  // The references must outlive this object.
  LokiSampler(LokiReader& reader, const logql::MetricSteps& steps)
      : reader_(reader), steps_(steps) {}

  Result<void> add(const logql::RangeAggregation& aggregation, logql::RangeSamples& samples) {
    const logql::LogRange& source = aggregation.source;
    // An offset or a long range may reach back before 1970.
    const LokiRange range{
        .start = std::max(WallTime(), steps_.start - source.offset - source.range + Duration(1)),
        .end = std::max(WallTime(), steps_.end - source.offset + Duration(1))};
    TRY_ASSIGN(query, resolved(source.lines));
    const CountBy request = logql::range_request(aggregation, steps_, query.named_streams);
    return reader_.aggregate(query, range, request, [&](const Tail::Item& item) {
      if (const auto* counts = std::get_if<Counts>(&item))
        return samples.merge_state(counts->state);
      const auto* const record = std::get_if<ReadRecord>(&item);
      return record == nullptr ? Result<void>() : samples.add(query, *record);
    });
  }

 private:
  Result<logql::LokiQuery> resolved(logql::LokiQuery query) {
    if (query.stream_conditions.empty()) return query;
    if (existing_.empty()) {
      TRY_ASSIGN(streams, reader_.client().list_streams());
      for (auto& stream : streams) existing_.push_back(std::move(stream.name));
    }
    query.fall_back_to_fields(existing_);
    return query;
  }

  LokiReader& reader_;
  const logql::MetricSteps steps_;
  // The names of all streams, once a query needs them.
  std::vector<std::string> existing_;
};

}  // namespace

Result<std::vector<logql::LokiSeries>> loki_metric(LokiReader& reader,
                                                   const logql::LokiQuery& query,
                                                   const LokiRange& range, Duration step) {
  CHECK(query.metric != nullptr);
  const logql::MetricSteps steps{.start = range.start, .end = range.end, .step = step};
  LokiSampler sampler(reader, steps);
  TRY_ASSIGN(all, logql::evaluate_metric(*query.metric, steps,
                                         std::bind_front(&LokiSampler::add, &sampler),
                                         {.memory = &reader.memory()}));
  for (const logql::LokiSeries& series : all) TRY(reader.memory().add(reply_memory(series)));
  return all;
}

}  // namespace lignum::server::http
