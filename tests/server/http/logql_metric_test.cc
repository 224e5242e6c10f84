// Tests the results of LogQL metric queries, and the limits at which they are rejected.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <limits>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/logql/logql.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/metric_expr.h"
#include "net/logql/range_aggregation.h"
#include "net/logql/range_pushdown.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/http/loki/replies.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/sink.h"
#include "storage/query/query.h"
#include "tests/server/http/limited_memory.h"

namespace lignum::logql::logql_metric_test {
namespace {

using ::testing::HasSubstr;

Result<void> add_batch(query::Sink& sink, const ReadRecord& record) {
  query::Arena arena;
  query::RecordRows block(arena);
  TRY(block.borrow(record));
  return sink.add(block, block.rows(), std::numeric_limits<std::size_t>::max());
}

class LogqlMetric : public ::testing::Test {
 protected:
  enum class Where : std::uint8_t { kHandler, kNodes };
  struct Sent {
    TimeMs time = 0;
    std::string host;
    std::string text;
  };

  // Returns the values of each series, as in "{host=a} 2 3; {host=b} 1", or the error message.
  // Also checks that the nodes compute the same.
  [[nodiscard]] std::string answer(std::string_view logql) const {
    std::string result = answer(logql, Where::kHandler);
    // A limited meter would be charged twice.
    if (limits_.memory == &net::MemoryMeter::unlimited()) {
      EXPECT_EQ(answer(logql, Where::kNodes), result) << logql;
    }
    return result;
  }

  [[nodiscard]] std::string answer(std::string_view logql, Where where) const {
    const auto query = read_logql(logql);
    if (!query) return query.error().message();
    const auto source = [&](const RangeAggregation& aggregation, RangeSamples& samples) {
      return feed(aggregation, where, samples);
    };
    const auto all = evaluate_metric(*query->metric, steps_, source, limits_);
    if (!all) return all.error().message();
    std::string out;
    for (const LokiSeries& series : *all) {
      std::string names;
      for (const Field& label : series.labels) {
        names += fmt::format("{}{}={}", names.empty() ? "" : ",", label.name, label.value);
      }
      out += fmt::format("{}{{{}}}", out.empty() ? "" : "; ", names);
      for (const LokiPoint& point : series.points) {
        out += fmt::format(" {:.6g}", point.value);
        if (steps_.points() > 1) out += fmt::format("@{}", point.time / 1000);
      }
    }
    return out;
  }

  // In a query, HOSTS stands for the line count per host: 3 for a, 1 for b.
  void expect(const std::vector<std::pair<std::string, std::string_view>>& cases) const {
    for (auto [logql, wanted] : cases) {
      for (std::size_t at = logql.find("HOSTS"); at != std::string::npos;
           at = logql.find("HOSTS")) {
        logql.replace(at, 5, "sum by (host) (count_over_time({}[1m]))");
      }
      EXPECT_EQ(answer(logql), wanted) << logql;
    }
  }

  // The lines are deliberately not in time order.
  std::vector<Sent> sent_ = {{.time = 40'000, .host = "a", .text = "n=4 path=/x"},
                             {.time = 10'000, .host = "a", .text = "n=1 path=/x"},
                             {.time = 30'000, .host = "b", .text = "n=9 path=/y"},
                             {.time = 20'000, .host = "a", .text = "n=7 path=/y"}};
  MetricSteps steps_ = {.start = WallTime(60 * kSecond), .end = WallTime(60 * kSecond)};
  MetricLimits limits_;

 private:
  // With kNodes, each line is a batch.
  Result<void> feed(const RangeAggregation& aggregation, Where where, RangeSamples& samples) const {
    const LokiQuery& lines = aggregation.source.lines;
    const auto sinks =
        range_sinks(range_request(aggregation, steps_, {}).stages, net::MemoryMeter::unlimited());
    if (!sinks) return fail(Errc::kProtocol, "the node refused the request");
    const auto node = sinks();
    TRY_ASSIGN(filter, query::Query::parse(lines.query));
    for (const Sent& sent : sent_) {
      const std::vector<FieldView> fields = {{.name = "host", .value = sent.host}};
      const ReadRecord record{.stream = "app",
                              .offset = Offset(static_cast<std::uint64_t>(&sent - sent_.data())),
                              .event_time = sent.time,
                              .value = std::as_bytes(std::span(sent.text)),
                              .fields = fields};
      if (!filter.matches(record)) continue;
      if (where == Where::kHandler || !add_batch(*node, record)) TRY(samples.add(lines, record));
    }
    return samples.merge_state(node->state().state);
  }
};

TEST_F(LogqlMetric, RejectsTruncatedRequestAndState) {
  const auto parsed = read_logql("rate_counter({} | logfmt | unwrap n [1m])");
  ASSERT_TRUE(parsed);
  const auto& aggregation = std::get<RangeAggregation>(parsed->metric->node);
  const std::string request = range_request(aggregation, steps_, {}).stages;
  net::MemoryMeter& memory = net::MemoryMeter::unlimited();
  for (std::size_t size = 0; size < request.size(); ++size) {
    EXPECT_FALSE(range_sinks(request.substr(0, size), memory)) << size;
  }
  const auto sinks = range_sinks(request, memory);
  ASSERT_TRUE(sinks);
  const auto node = sinks();
  ASSERT_TRUE(
      add_batch(*node, {.event_time = 1, .value = std::as_bytes(std::span(sent_[0].text))}));
  const std::string state = node->state().state;
  ASSERT_FALSE(state.empty());
  for (std::size_t size = 1; size <= state.size(); ++size) {
    MetricArena arena(limits_);
    RangeSamples samples(aggregation, steps_, arena);
    EXPECT_EQ(samples.merge_state(state.substr(0, size)).has_value(), size == state.size()) << size;
  }
}

TEST_F(LogqlMetric, OperatorsHaveLokisPrecedence) {
  expect({{"1 + 2 * 3 - 4 / 2", "{} 5"},
          {"2 ^ 3 ^ 2", "{} 512"},
          {"-2 ^ 2", "{} 4"},
          {"2 * 3 % 4", "{} 2"},
          {"10-2-3", "{} 5"},
          {"1 + 1 == 2", "{} 1"},
          {"vector(1) / 0", "{} nan"},
          {"vector(1)+vector(1)", "{} 2"},
          {"vector(1) or vector(2) unless vector(3)", "{} 1"},
          {"(vector(1) OR vector(2)) unless vector(3)", ""},
          {"vector(1) > 2 or vector(5e-1) // comment", "{} 0.5"}});
}

TEST_F(LogqlMetric, ComparisonsFilterUnlessTheyAreBool) {
  expect({{"HOSTS > 1", "{host=a} 3"},
          {"2 > HOSTS", "{host=b} 1"},
          {"HOSTS >= bool 3", "{host=a} 1; {host=b} 0"},
          {"HOSTS != 3", "{host=b} 1"},
          {"6 / HOSTS", "{host=a} 2; {host=b} 6"},
          {"HOSTS < HOSTS * HOSTS", "{host=a} 3"}});
}

TEST_F(LogqlMetric, MatchesVectors) {
  const std::string paths = "sum by (host, path) (count_over_time({} | logfmt [1m]))";
  expect({{"HOSTS / sum(HOSTS)", ""},
          {"HOSTS / on () group_left sum(HOSTS)", "{host=a} 0.75; {host=b} 0.25"},
          {"sum(HOSTS) - ignoring (host) group_right HOSTS", "{host=a} 1; {host=b} 3"},
          {"(" + paths + " > 1) / ignoring (path) HOSTS", "{host=a} 0.666667"},
          {"HOSTS * on (host) group_left (path) (" + paths + " > 1)", "{host=a,path=/x} 6"},
          {"HOSTS and on (host) " + paths + " > 1", "{host=a} 3"},
          {"HOSTS unless HOSTS > 1", "{host=b} 1"},
          {"HOSTS > 1 or HOSTS * 10", "{host=a} 3; {host=b} 10"},
          {"HOSTS > 1 or vector(0)", "{} 0; {host=a} 3"},
          {"HOSTS > 1 or on () vector(0)", "{host=a} 3"}});
  const std::string hosts = "sum by (host) (rate({}[1m]))";
  EXPECT_THAT(answer(paths + " / on (host) " + hosts), HasSubstr("needs group_left"));
  EXPECT_THAT(answer(hosts + " / on (host) " + paths), HasSubstr("on the right side"));
}

TEST_F(LogqlMetric, AggregatesAndOrdersSeries) {
  expect({{"avg(HOSTS)", "{} 2"},
          {"stdvar(HOSTS * 2)", "{} 4"},
          {"stddev(HOSTS * 2)", "{} 2"},
          {"min(HOSTS) + max without (host) (HOSTS) * count(HOSTS)", "{} 7"},
          {"sort(HOSTS)", "{host=b} 1; {host=a} 3"},
          {"sort_desc(0 - HOSTS)", "{host=b} -1; {host=a} -3"},
          {"bottomk(1, HOSTS)", "{host=b} 1"},
          {"topk(1, 1 / (HOSTS - 3))", "{host=b} -0.5"},
          {"topk by (host) (1, HOSTS)", "{host=a} 3; {host=b} 1"},
          {R"x(label_replace(HOSTS, "to", "${1}-x", "host", "(a)"))x",
           "{host=a,to=a-x} 3; {host=b} 1"},
          {R"(label_replace(HOSTS, "host", "", "host", "a"))", "{} 3; {host=b} 1"},
          {"count_over_time({host=`b`}[1m])", "{detected_level=unknown,host=b,stream=app} 1"}});
  EXPECT_THAT(answer(R"(label_replace(rate({}[1m]), "host", "x", "", ""))"),
              HasSubstr("several series match"));
}

TEST_F(LogqlMetric, ComputesRangeAggregations) {
  const auto of_a = [](std::string_view function, std::string_view before = "") {
    return fmt::format("max({}({}{{host=`a`}} | logfmt | drop path | unwrap n [1m]))", function,
                       before);
  };
  expect({{of_a("sum_over_time"), "{} 12"},
          {of_a("rate"), "{} 0.2"},
          {of_a("avg_over_time"), "{} 4"},
          {of_a("min_over_time"), "{} 1"},
          {of_a("max_over_time"), "{} 7"},
          {of_a("first_over_time"), "{} 1"},
          {of_a("last_over_time"), "{} 4"},
          {of_a("stdvar_over_time"), "{} 6"},
          {of_a("stddev_over_time"), "{} 2.44949"},
          {of_a("quantile_over_time", "0.75,"), "{} 5.5"},
          {of_a("quantile_over_time", "1,"), "{} 7"},
          {of_a("quantile_over_time", "2,"), "{} inf"},
          // 10 in 30 s, extended by 3 s back to 0 and by 7.5 s towards the end.
          {of_a("rate_counter"), "{} 0.225"},
          {"sum(bytes_rate(({} | line_format `abc`)[1m]))", "{} 0.2"},
          {"absent_over_time({host=`a`}[1m])", ""},
          {"absent_over_time({host=`c`, a=~`.*`, b=`1`, b=`2`}[1m])", "{host=c} 1"}});
}

TEST_F(LogqlMetric, RangeExcludesStartAndIncludesEnd) {
  steps_ = {.start = WallTime(), .end = WallTime(69 * kSecond), .step = 10 * kSecond};
  expect({{"sum(count_over_time({}[20s]))", "{} 1@10 2@20 2@30 2@40 1@50"},
          {"sum(count_over_time({}[20001ms]))", "{} 1@10 2@20 3@30 3@40 2@50 1@60"},
          {"sum(count_over_time({}[1s] offset 20s))", "{} 1@30 1@40 1@50 1@60"},
          {"sum(count_over_time({}[1s] offset -30s))", "{} 1@0 1@10"},
          {"sum(count_over_time({}[1s] offset 1s))", ""},
          {"absent_over_time({}[20s])", "{} 1@0 1@60"},
          {"first_over_time({} | logfmt | unwrap n [20s]) by ()", "{} 1@10 1@20 7@30 9@40 4@50"},
          {"quantile_over_time(0.5, {} | logfmt | unwrap n [20s]) by ()",
           "{} 1@10 4@20 8@30 6.5@40 4@50"},
          {"sum(count_over_time({host=`b`}[10s])) or vector(0)",
           "{} 0@0 0@10 0@20 1@30 0@40 0@50 0@60"}});
}

TEST_F(LogqlMetric, UnhandledPipelineErrorFailsQuery) {
  sent_.push_back({.time = 50'000, .host = "b", .text = "n=many"});
  EXPECT_THAT(
      answer("sum(sum_over_time({} | logfmt | unwrap n [1m]))"),
      HasSubstr("SampleExtractionErr in a line of stream 'app': n=\"many\" is not a number"));
  EXPECT_THAT(answer("sum(sum_over_time({} | logfmt | __error__=`` | unwrap n [1m]))"),
              HasSubstr("SampleExtractionErr"));
  EXPECT_THAT(answer("sum(rate({} | logfmt | n > 5 [1m]))"), HasSubstr("LabelFilterErr"));
  EXPECT_THAT(answer("sum by (a) (rate({} | json [1m]))"), HasSubstr("JSONParserErr"));
  expect({{"sum(sum_over_time({} | logfmt | unwrap n | __error__=`` [1m]))", "{} 21"},
          {"sum(count_over_time({} | json [1m]))", "{} 5"},
          {"sum(count_over_time({} | json | __error__!=`` [1m]))", "{} 5"},
          {"sum by (__error__) (count_over_time({} | json [1m]))", "{__error__=JSONParserErr} 5"}});
}

TEST_F(LogqlMetric, QueryOverLimitIsRejectedNotTruncated) {
  steps_ = {.start = WallTime(), .end = WallTime(10'999 * kSecond), .step = kSecond};
  EXPECT_THAT(answer("vector(1)"), HasSubstr(" 1@10999"));
  steps_.end += kSecond;
  EXPECT_EQ(answer("vector(1)"), "more than 11000 points; use a longer step");

  steps_.end = WallTime(99 * kSecond);
  limits_.visits_max = 4 * 30 - 1;
  for (const std::string_view start : {"quantile_over_time(0.5, ", "max_over_time("}) {
    const std::string logql = std::string(start) + "{} | logfmt | unwrap n ";
    EXPECT_THAT(answer(logql + "[29s]) by ()"), HasSubstr("{} 1@10"));
    EXPECT_THAT(answer(logql + "[30s]) by ()"), HasSubstr("more than 119 samples"));
  }

  // Series, points and the samples of a quantile are all charged as memory.
  const auto limited_reply = [this](std::string_view logql) {
    server::http::LimitedMemory memory(std::size_t{1} << 20);
    limits_ = {.memory = &memory.meter};
    return answer(logql);
  };
  sent_.clear();
  for (int i = 0; i < 70'000; ++i) {
    sent_.push_back(
        {.time = 1000, .host = std::to_string(i % 500), .text = fmt::format("n={}", i)});
  }
  EXPECT_EQ(limited_reply("count(sum by (host) (rate({}[1s])))"), "{} 500@1");
  for (const std::string_view logql :
       {"sum by (n) (rate({} | logfmt [1s]))", "sum by (host) (rate({}[1h]))",
        "quantile_over_time(0.5, {} | logfmt | unwrap n [1s]) by ()"}) {
    EXPECT_THAT(limited_reply(logql), HasSubstr("limits.memory")) << logql;
  }
}

TEST_F(LogqlMetric, LabelReplaceGrowthIsBounded) {
  std::string logql = R"(label_replace(vector(1), "a", "0123456789", "", ""))";
  for (int i = 0; i < 7; ++i) {
    logql = fmt::format(R"(label_replace({}, "a", "$0$0$0$0$0$0$0$0", "a", ".*"))", logql);
  }
  EXPECT_THAT(answer(logql), HasSubstr("exceeds 4 MiB"));
}

TEST(LokiNumbers, UseFullPrecisionWithoutExponent) {
  constexpr double kInfinity = std::numeric_limits<double>::infinity();
  for (const auto& [value, text] : std::vector<std::pair<double, std::string>>{
           {1e16, "10000000000000000"},
           {1.0 / 86400, "0.000011574074074074073"},
           {kInfinity, "+Inf"},
           {-kInfinity, "-Inf"},
           {std::numeric_limits<double>::quiet_NaN(), "NaN"}}) {
    EXPECT_THAT(server::http::loki_scalar({.time = 1500, .value = value}),
                HasSubstr(R"("resultType":"scalar","result":[1.5,")" + text + "\"]"));
  }
}

}  // namespace
}  // namespace lignum::logql::logql_metric_test
