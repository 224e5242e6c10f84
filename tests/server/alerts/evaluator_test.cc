// The rules of docs/alerts.md, one scenario each.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "server/alerts/backtest.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/query_set.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"
#include "server/alerts/rule_state.h"
#include "server/state/meta/rule_table.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/query.h"
#include "tests/server/alerts/simulation.h"

namespace lignum::server::alerts::model::evaluator_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

class EvaluatorTest : public ::testing::Test {
 protected:
  EvaluatorTest() { elect(); }

  void elect(const std::string& id = "cluster") {
    leader = std::make_unique<Leader>(cluster, id);
    leader->receive = [this](const Delivery& delivery) {
      for (const schema::AlertSeries& series : delivery.notification.series()) {
        received.push_back(std::string(series.resolved_us() == 0 ? "+" : "-") +
                           (series.error().empty() ? "" : "failing ") +
                           delivery.notification.rule().name());
      }
      return response;
    };
  }
  // Returns the alerts that were sent meanwhile.
  std::vector<std::string> pass(int minutes) {
    leader->settle();
    for (int i = 0; i < minutes; ++i) {
      cluster.now += kMinute;
      leader->settle();
    }
    return std::exchange(received, {});
  }
  void fire() {
    cluster.put(rule);
    cluster.add_line("panic", "a");
    ASSERT_THAT(pass(1), ElementsAre("+panics"));
  }
  void watch_sources() {
    rule.mutable_query()->set_condition(schema::AlertQuery::ABSENT);
    rule.mutable_query()->set_forget_after_ms(to_millis(5 * kMinute));
    cluster.put(rule);
  }
  [[nodiscard]] std::ptrdiff_t events(schema::AlertEvent::Kind kind) const {
    return std::ranges::count(cluster.history()["panics"], kind, &schema::AlertEvent::kind);
  }

  Cluster cluster;
  std::unique_ptr<Leader> leader;
  schema::AlertRule rule = make_rule("panics", "panic | stats count() by host", 2 * kMinute);
  std::vector<std::string> received;
  std::optional<Error> response;
};

TEST_F(EvaluatorTest, ErrorKeepsAlertsAndIsReportedAfterFiveMinutes) {
  fire();
  leader->scan_fails = [] { return true; };
  EXPECT_THAT(pass(3), IsEmpty());
  // A new leader does not begin to count again.
  elect();
  leader->scan_fails = [] { return true; };
  EXPECT_THAT(pass(2), IsEmpty());
  EXPECT_THAT(pass(1), ElementsAre("+failing panics"));
  leader->scan_fails = [] { return false; };
  EXPECT_THAT(pass(1), ElementsAre("-panics", "-failing panics"));
}

TEST_F(EvaluatorTest, SteadySourceIsStoredOnceAndSurvivesAChangeOfLeader) {
  watch_sources();
  for (int i = 0; i < 5; ++i) {
    cluster.add_line("panic", "steady");
    EXPECT_THAT(pass(1), IsEmpty());
  }
  EXPECT_EQ(
      std::ranges::count_if(cluster.log, [](const auto& each) { return each.contains("steady"); }),
      1);
  EXPECT_THAT(pass(1), IsEmpty());
  elect();
  EXPECT_THAT(pass(5), ElementsAre("+panics"));
  EXPECT_THAT(pass(1), ElementsAre("-panics"));
}

TEST_F(EvaluatorTest, SourcesOfAnotherQueryAreNotSilent) {
  watch_sources();
  cluster.add_line("panic", "a");
  pass(1);
  rule.mutable_query()->set_text("other | stats count() by pod");
  cluster.put(rule);
  EXPECT_THAT(pass(3), IsEmpty());
}

TEST_F(EvaluatorTest, ErasedSourcesEndAtOnce) {
  watch_sources();
  cluster.add_line("panic", "secret1");
  pass(2);
  cluster.add_line("panic", "secret2");
  EXPECT_THAT(pass(1), ElementsAre("+panics"));
  cluster.lines.clear();
  ASSERT_TRUE(leader->evaluator.erase("secret", {.wall = cluster.now, .monotonic = {}}));
  EXPECT_THAT(pass(1), ElementsAre("-panics"));
  EXPECT_THAT(pass(3), IsEmpty());
}

TEST_F(EvaluatorTest, TooManySourcesFailTheRuleUntilOldOnesAreForgotten) {
  watch_sources();
  for (int i = 0; i < 1000; ++i) cluster.add_line("panic", std::to_string(i));
  pass(6);
  cluster.add_line("panic", "new");
  EXPECT_THAT(pass(1), ElementsAre("+failing panics"));
  EXPECT_EQ(pass(1).back(), "-failing panics");
}

TEST_F(EvaluatorTest, UnusableStoreIsReportedAndNothingUncommittedIsSent) {
  cluster.put(rule);
  EXPECT_THAT(pass(1), IsEmpty());
  cluster.fault = [] { return Cluster::Fault::kRefused; };
  cluster.add_line("panic", "a");
  EXPECT_THAT(pass(7), ElementsAre("+failing "));
  cluster.fault = [] { return Cluster::Fault::kNone; };
  EXPECT_THAT(pass(0), ElementsAre("-failing ", "+panics", "-panics"));
}

TEST_F(EvaluatorTest, ClockThatWasSetBackIsReported) {
  cluster.put(rule);
  EXPECT_THAT(pass(1), IsEmpty());
  leader->clock_ahead = -kHour;
  EXPECT_THAT(pass(6), ElementsAre("+failing panics"));
}

TEST_F(EvaluatorTest, TooManySeriesAreReportedAtOnce) {
  cluster.put(rule);
  for (std::size_t host = 0; host <= kSeriesMax; ++host)
    cluster.add_line("panic", std::to_string(host));
  EXPECT_THAT(pass(1), ElementsAre("+failing panics"));
  EXPECT_THAT(pass(2), ElementsAre("-failing panics"));
}

TEST_F(EvaluatorTest, LateRecordFiresUnlessItExceedsMaxDelay) {
  cluster.put(rule);
  cluster.add_line("panic", "a", 6 * kMinute);
  EXPECT_THAT(pass(3), ElementsAre("+failing panics", "-failing panics"));
  EXPECT_EQ(leader->evaluator.status().states->at("panics")->late(), 1);
  cluster.add_line("panic", "a", 4 * kMinute);
  EXPECT_THAT(pass(3), ElementsAre("+panics", "-panics"));
}

TEST_F(EvaluatorTest, NewLeaderCatchesUpOneHourAndSkipsPastAbsences) {
  schema::AlertRule absent = make_rule("quiet", "panic", 2 * kMinute);
  absent.mutable_query()->set_condition(schema::AlertQuery::ABSENT);
  cluster.add_line("panic", "a");
  cluster.now += kMinute;
  cluster.put(absent);
  cluster.put(rule);
  EXPECT_THAT(pass(0), ElementsAre("+panics"));
  for (const Duration pause : {30 * kMinute, 60 * kMinute, 30 * kMinute}) {
    cluster.now += pause;
    cluster.add_line("panic", "a");
  }
  cluster.now += kMinute;
  elect();
  std::vector<std::string> sent = pass(0);
  // Both rules report the gap, and their recovery.
  EXPECT_EQ(std::erase_if(sent, [](const std::string& each) { return each.contains("failing"); }),
            4);
  EXPECT_THAT(sent, ElementsAre("-panics", "+panics", "-panics", "+panics"));
  EXPECT_EQ(events(schema::AlertEvent::GAP), 1);
  EXPECT_THAT(pass(2), ElementsAre("-panics", "+quiet"));
}

TEST_F(EvaluatorTest, MutedAlertIsReportedIfItOutlastsTheMute) {
  rule.set_muted_until_us(to_micros(cluster.now + 90 * kSecond));
  cluster.put(rule);
  cluster.add_line("panic", "a");
  EXPECT_THAT(pass(1), IsEmpty());
  EXPECT_THAT(pass(1), ElementsAre("+panics"));
}

TEST_F(EvaluatorTest, ChangeKeepsAlertsButPauseAndRemovalResolveThem) {
  fire();
  rule.mutable_query()->set_window_ms(to_millis(kHour));
  cluster.put(rule);
  EXPECT_THAT(pass(5), IsEmpty());
  rule.set_paused(true);
  cluster.put(rule);
  EXPECT_THAT(pass(2), ElementsAre("-panics"));
  rule.set_paused(false);
  cluster.put(rule);
  EXPECT_THAT(pass(0), ElementsAre("+panics"));
  cluster.remove("panics");
  EXPECT_THAT(pass(0), ElementsAre("-panics"));
  EXPECT_THAT(*leader->evaluator.status().states, IsEmpty());
}

TEST_F(EvaluatorTest, RestoredClusterSendsNothing) {
  response = Error(Errc::kUnavailable, "status 503");
  fire();
  cluster.table.pause_alerts();
  elect("restored");
  EXPECT_THAT(pass(3), IsEmpty());
}

TEST_F(EvaluatorTest, AlertmanagerIsRemindedEveryMinuteAlsoByANewLeader) {
  cluster.add_receiver("manager", schema::AlertReceiver::ALERTMANAGER);
  rule.set_receivers(0, "manager");
  rule.mutable_query()->set_window_ms(to_millis(kHour));
  cluster.put(rule);
  cluster.add_line("panic", "a");
  pass(1);
  EXPECT_EQ(pass(3).size(), 3);
  elect();
  EXPECT_EQ(pass(3).size(), 4);
}

TEST_F(EvaluatorTest, RejectedNotificationDoesNotBlockLaterOnes) {
  response = Error(Errc::kInvalidArgument, "status 400");
  fire();
  EXPECT_THAT(pass(1), ElementsAre("+panics"));
  EXPECT_THAT(pass(3), ::testing::Contains("-panics"));
  response.reset();
  EXPECT_THAT(pass(2), ElementsAre("-panics"));
  EXPECT_EQ(events(schema::AlertEvent::DROPPED), 1);
}

TEST_F(EvaluatorTest, LongWindowsAreExact) {
  for (int minute = 0; minute < 200; ++minute, cluster.now += kMinute)
    cluster.add_line("panic", "a");
  schema::AlertRule logql =
      make_rule("l", R"(sum(count_over_time({stream="app"}[70m] offset 3m)))", {});
  logql.mutable_query()->set_logql(true);
  for (const auto& each : {make_rule("p", "panic", 70 * kMinute), logql}) {
    const Backtest result = cluster.backtest(each, kStart + 100 * kMinute, cluster.now);
    ASSERT_EQ(result.series.size(), 1);
    EXPECT_EQ(result.series.front().points.size(), 101);
    for (const auto& [time, value] : result.series.front().points) ASSERT_EQ(value, 70);
  }
}

TEST_F(EvaluatorTest, RatioAndLastValueSpanTheIntervalsOfAWindow) {
  for (int minute = 1; minute <= 4; ++minute, cluster.now += kMinute)
    cluster.add_line("n=" + std::to_string(minute), "a");
  for (const auto& [text, value] : std::vector<std::pair<std::string, double>>{
           {"| stats last(n) by host", 4},
           {"| stats count() if (n>1) as bad, count() | math bad / count as x | fields x", 0.75}}) {
    const Backtest result =
        cluster.backtest(make_rule("r", text, 10 * kMinute), cluster.now - kMinute, cluster.now);
    ASSERT_EQ(result.series.size(), 1) << text;
    EXPECT_EQ(result.series.front().points.rbegin()->second, value) << text;
  }
}

TEST(RulePlanTest, RejectsQueriesWithoutOneValuePerSeries) {
  for (const auto& [text, message] : std::vector<std::pair<std::string, std::string>>{
           {"| stats count(), avg(ms) by host", "2 columns of numbers"},
           {"| uniq host", "0 columns of numbers"},
           {"| stats count() by 5m", "cannot group by time"},
           {"| limit 5 | stats count()", "cannot use 'limit'"},
           {"| sort ms", "aggregates with 'stats'"},
           {"(error", "query: "}}) {
    const auto plan = RulePlan::compile(make_rule("r", text, kMinute).query(), {});
    ASSERT_FALSE(plan) << text;
    EXPECT_THAT(plan.error().message(), HasSubstr(message));
  }
}

TEST(RuleScannerTest, ChargesTheLabelNamesOfEachSummary) {
  constexpr int kLabels = 1000;
  constexpr int kIntervals = 50;
  std::string labels = "a";
  for (int i = 0; i < kLabels; ++i) labels += ",a" + std::to_string(i);
  schema::AlertQuery query;
  query.set_logql(true);
  query.set_text("sum by (" + labels + ") (count_over_time({stream=`app`}[1m])) > 0");
  const auto plan = RulePlan::compile(query, {}).value();
  const Cluster cluster;
  net::Grant resolved;
  const RuleScanner::Rule rule{
      .plan = plan,
      .sources = plan->resolve(cluster.streams, resolved, [] { return Result<void>(); }).value()};
  net::Grant grant = cluster.memory_of("eve");
  net::MemoryMeter meter(grant, {});
  RuleScanner scanner({&rule, 1}, meter);
  const auto requests = scanner.requests(kStart, kStart + kHour, SIZE_MAX);
  const std::size_t before = meter.used();
  for (int i = 0; i < kIntervals; ++i) {
    const WallTime time = kStart + i * kMinute;
    const ReadRecord record{.stream = "app", .append_time = time, .event_time = to_millis(time)};
    ASSERT_TRUE(scanner.add(requests.at(0), record));
  }
  ASSERT_TRUE(scanner.finish());
  EXPECT_GT(meter.used() - before, 3 * sizeof(std::string) * kLabels * kIntervals);
}

TEST(RuleTableTest, RefusesStaleChangesAndDanglingReceivers) {
  Cluster cluster;
  cluster.put(make_rule("r", "", kMinute));
  schema::RuleCommand command;
  *command.mutable_put_rule() = make_rule("r", "other", kMinute);
  EXPECT_EQ(cluster.table.apply(command, kStart + kHour).error().code(), Errc::kOffsetMismatch);
  command.set_remove_receiver("hook");
  EXPECT_THAT(cluster.table.apply(command, kStart + kHour).error().message(),
              HasSubstr("rule 'r'"));
  RuleTable copy;
  const auto restore = [&](std::string_view key, std::string_view value) {
    ASSERT_TRUE(copy.restore(key, value));
  };
  cluster.table.for_each_rule(restore);
  cluster.table.for_each_receiver(restore);
  EXPECT_EQ(copy.table()->rules.at("r")->changed_us(),
            cluster.rules()->rules.at("r")->changed_us());
  EXPECT_EQ(copy.table()->receivers.size(), 1);
}

TEST(QuerySetTest, AgreesWithEachQueryOnRandomRecords) {
  std::vector<query::Query> queries;
  for (const char* text : {"error", "ERR*", "rror OR time", "\"disk full\" -error", "host=web",
                           "n=1000", "level:error", "level:error disk", "-time", "key=web",
                           "msg:full", "~\"d.sk\"", "日志", "user.id=timeout", ""}) {
    queries.push_back(query::Query::parse(text).value());
  }
  const std::vector<std::string> parts = {"error",
                                          "Error",
                                          "err",
                                          "or",
                                          " ",
                                          " ",
                                          "\\n",
                                          "\\u0065rror",
                                          "\x1b[31m",
                                          "time",
                                          "out",
                                          "disk full",
                                          "host=web",
                                          "\"",
                                          "ｅrror",
                                          "日志",
                                          R"({"n":1e3})",
                                          R"({"user":{"id":"time\u006fut"}})",
                                          "web"};
  QuerySet set(queries);
  Random random(1);
  const auto text = [&] {
    std::string out;
    for (auto left = random.below(4); left > 0; --left) out += parts[random.below(parts.size())];
    return out;
  };
  for (int i = 0; i < 2000; ++i) {
    const std::string message = text();
    const std::string key = text();
    const std::string host = text();
    const FieldView field{.name = "host", .value = host};
    const ReadRecord record{
        .key = std::as_bytes(std::span(key)),
        .value = std::as_bytes(std::span(message)),
        .level = random.chance(1, 2) ? std::optional(Level::kError) : std::nullopt,
        .fields = {&field, 1}};
    std::vector<std::uint32_t> expected;
    for (std::uint32_t at = 0; at < queries.size(); ++at) {
      if (queries[at].matches(record)) expected.push_back(at);
    }
    const auto found = set.matching(record);
    std::vector<std::uint32_t> sorted(found.begin(), found.end());
    std::ranges::sort(sorted);
    ASSERT_EQ(sorted, expected) << message << " | " << key << " | " << host;
  }
}

TEST(QuerySetTest, MatchesStreamNameThatTheRecordDoesNotContain) {
  QuerySet set({query::Query::parse("_stream=shop").value()});
  EXPECT_EQ(set.matching({.stream = "shop"}).size(), 1);
}

TEST(QuerySetTest, EvaluatesOnlyQueriesWhoseWordOccurs) {
  std::vector<query::Query> queries;
  for (int i = 1000; i < 2000; ++i)
    queries.push_back(query::Query::parse("code" + std::to_string(i)).value());
  QuerySet set(queries);
  const std::string message = R"({"msg":"failed with CODE1017\n\tat main"})";
  EXPECT_EQ(set.matching({.value = std::as_bytes(std::span(message))}).size(), 1);
  EXPECT_EQ(set.evaluations(), 1);
}

}  // namespace
}  // namespace lignum::server::alerts::model::evaluator_test
