// Fuzzes the LogQL parser. Accepted text must translate to a valid Lignum query, and its stages
// must run on any line.

#include <span>
#include <string>
#include <string_view>

#include "net/logql/logql.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/metric_expr.h"
#include "net/logql/range_aggregation.h"
#include "net/logql/stages.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/query/query.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::logql_fuzz {

FUZZ_TARGET(logql, bytes) {
  const auto found = logql::read_logql(text_of(bytes));
  if (!found) return;
  CHECK(query::Query::parse(found->query));
  if (found->metric) {
    const auto source = [](const logql::RangeAggregation& aggregation,
                           logql::RangeSamples& samples) {
      CHECK(aggregation.source.range > Duration::zero());
      CHECK(query::Query::parse(aggregation.source.lines.query));
      constexpr std::string_view kLine = "a=1 b=2s";
      return samples.add(aggregation.source.lines,
                         {.stream = "app", .value = std::as_bytes(std::span(kLine))});
    };
    static_cast<void>(logql::evaluate_metric(*found->metric, {.end = wall_time(2)}, source));
  }
  // A requested name is also selected, unless another condition excludes it.
  const bool only_one = found->stream_conditions.size() == 1 && found->streams.size() == 1;
  const bool is_name = only_one && found->streams[0].find_first_of("*?[\\") == std::string::npos;
  CHECK(!is_name || found->selects(found->streams[0]));
  for (const std::string_view line :
       {R"({"a":{"b":[1]},"c":"x"})", R"(a=1 b="c d")", "GET / 200"}) {
    logql::LokiRow row{.line = std::string(line), .labels = {}};
    static_cast<void>(found->run_stages(row));
  }
}

}  // namespace lignum::fuzz::logql_fuzz
