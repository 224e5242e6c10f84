// A rule is right, or it is failing: the list "What a rule can miss" of docs/alerts.md.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/alerts/backtest.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/evaluator.h"
#include "server/alerts/rule_json.h"
#include "server/alerts/rule_state.h"
#include "server/base/env.h"
#include "storage/format/feature_level.h"
#include "tests/server/alerts/simulation.h"

namespace lignum::server::alerts::model::missed_records_test {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

class MissedRecordsTest : public ::testing::Test {
 protected:
  MissedRecordsTest() { elect(); }

  void elect() {
    leader = std::make_unique<Leader>(cluster);
    leader->receive = [](const Delivery&) { return std::optional<Error>(); };
  }
  void pass(int minutes) {
    leader->settle();
    for (int i = 0; i < minutes; ++i) {
      cluster.now += kMinute;
      leader->settle();
    }
  }
  // Stores the rule, and lets it see one record of the host "a".
  void start(const std::string& message = "panic") {
    cluster.put(rule);
    cluster.add_line(message, "a");
    pass(1);
  }
  void use_pattern() {
    cluster.streams = {"app", "web"};
    cluster.permissions = "app,web";
    query.set_streams(0, "*");
  }
  [[nodiscard]] schema::AlertRuleState state() const {
    return *leader->evaluator.status().states->at("r");
  }
  // The error of the rule, which its receivers must have been told.
  [[nodiscard]] std::string failure() const {
    EXPECT_EQ(state().failure_notified(), !state().error().empty());
    return state().error();
  }
  [[nodiscard]] std::vector<std::string> hosts() const {
    const schema::AlertRuleState current = state();
    std::vector<std::string> names;
    for (const auto& series : current.series()) names.push_back(series.labels(0).value());
    return names;
  }
  [[nodiscard]] std::string shown(Duration age = {}) {
    return rule_json(*cluster.rules()->rules.at("r"), leader->evaluator.status().after(age), 10,
                     cluster.now);
  }

  Cluster cluster;
  std::unique_ptr<Leader> leader;
  schema::AlertRule rule = make_rule("r", "panic | stats count() by host", 10 * kMinute);
  schema::AlertQuery& query = *rule.mutable_query();
};

TEST_F(MissedRecordsTest, LateRecordsFailTheRuleOnlyWhileTheyWouldChangeItsResult) {
  query.set_threshold(1);
  start();
  cluster.add_line("panic", "west", 5 * kHour);
  pass(1);
  EXPECT_EQ(failure(), "");
  cluster.add_line("panic", "west", 5 * kHour);
  cluster.add_line("panic", "a");
  pass(1);
  EXPECT_THAT(hosts(), ElementsAre("a"));
  elect();
  pass(8);
  EXPECT_THAT(failure(), HasSubstr("too late"));
  pass(1);
  EXPECT_EQ(failure(), "");
}

TEST_F(MissedRecordsTest, BacklogWithManyGroupsDoesNotStopTheRule) {
  for (int i = 0; i < 3000; ++i) cluster.add_line("panic", std::to_string(i), kHour);
  start();
  EXPECT_THAT(failure(), HasSubstr("too late"));
  EXPECT_THAT(hosts(), ElementsAre("a"));
}

TEST_F(MissedRecordsTest, LogqlWithTheNumberFirstCountsLateRecordsAgainstAnAbsence) {
  query.set_logql(true);
  query.set_text(R"(2 > sum by (host) (count_over_time({stream="app"}[5m])))");
  cluster.add_line("panic", "a", kHour);
  cluster.add_line("panic", "b");
  start();
  EXPECT_THAT(hosts(), ElementsAre("b"));
}

TEST_F(MissedRecordsTest, TrimmedWindowKeepsAlertsAndStillFiresAfterFailover) {
  start();
  cluster.trim();
  pass(1);
  EXPECT_EQ(failure(), "");
  elect();
  cluster.add_line("panic", "b");
  pass(8);
  EXPECT_THAT(failure(), HasSubstr("deleted by retention"));
  EXPECT_THAT(hosts(), ElementsAre("a", "b"));
  pass(1);
  EXPECT_EQ(failure(), "");
  EXPECT_THAT(hosts(), ElementsAre("b"));
}

TEST_F(MissedRecordsTest, TrimmedWindowIsNoAbsence) {
  query.set_text("panic");
  query.set_condition(schema::AlertQuery::ABSENT);
  start();
  cluster.trim();
  elect();
  pass(1);
  EXPECT_THAT(failure(), HasSubstr("deleted by retention"));
  EXPECT_EQ(state().series_size(), 0);
  cluster.add_line("panic", "a");
  pass(1);
  EXPECT_EQ(failure(), "");
  pass(9);
  const Backtest tested = cluster.backtest(rule, kStart, cluster.now);
  EXPECT_EQ(tested.from, kStart + 11 * kMinute);
  EXPECT_THAT(tested.firing, IsEmpty());
}

TEST_F(MissedRecordsTest, RecreatedStreamFailsTheRuleForOneWindow) {
  start();
  cluster.ids["app"] = StreamId(9);
  pass(1);
  EXPECT_THAT(failure(), HasSubstr("a stream was deleted"));
  pass(11);
  EXPECT_EQ(failure(), "");
}

TEST_F(MissedRecordsTest, RecreatedStreamIsNoticedBesideAPattern) {
  cluster.streams = {"app", "web"};
  query.add_streams("w*");
  start();
  cluster.ids["app"] = StreamId(9);
  pass(1);
  EXPECT_THAT(failure(), HasSubstr("a stream was deleted"));
}

TEST_F(MissedRecordsTest, DeletedStreamOfAPatternIsReportedIfItHasJustHadMatches) {
  use_pattern();
  start();
  pass(1);
  cluster.streams = {"web"};
  pass(1);
  EXPECT_THAT(failure(), HasSubstr("a stream was deleted"));
  pass(11);
  EXPECT_EQ(failure(), "");
}

TEST_F(MissedRecordsTest, RecreatedStreamOfAPatternIsReportedOnlyIfItIsTheBusyOne) {
  use_pattern();
  start();
  cluster.ids["web"] = StreamId(8);
  pass(1);
  EXPECT_EQ(failure(), "");
  cluster.ids["app"] = StreamId(9);
  pass(1);
  EXPECT_THAT(failure(), HasSubstr("a stream was deleted"));
}

TEST_F(MissedRecordsTest, DeletedIdleStreamOfAPatternMattersOnlyIfTheWindowIsReadAgain) {
  use_pattern();
  start();
  pass(1);
  cluster.add_line("calm", "a");
  pass(1);
  cluster.streams = {"web"};
  pass(2);
  EXPECT_EQ(failure(), "");
  elect();
  pass(1);
  EXPECT_THAT(failure(), HasSubstr("a stream was deleted"));
  EXPECT_THAT(hosts(), ElementsAre("a"));
}

TEST_F(MissedRecordsTest, RevokedStreamFailsTheRuleUntilItIsSavedAndLeavesItsWindow) {
  use_pattern();
  query.set_for_ms(to_millis(3 * kMinute));
  start();
  cluster.permissions = "app,web,other";
  pass(1);
  EXPECT_EQ(failure(), "");
  cluster.permissions = "web";
  pass(3);
  EXPECT_THAT(hosts(), IsEmpty());
  elect();
  pass(20);
  EXPECT_THAT(failure(), HasSubstr("may no longer read"));
  cluster.put(rule);
  pass(1);
  EXPECT_EQ(failure(), "");
}

TEST_F(MissedRecordsTest, NewOwnerSeesOnlyItsOwnSeries) {
  use_pattern();
  start();
  rule.set_owner("ben");
  cluster.put(rule);
  pass(0);
  EXPECT_THAT(hosts(), ElementsAre("a"));
  rule.set_owner("eve");
  cluster.permissions = "web";
  cluster.put(rule);
  EXPECT_THAT(shown(), HasSubstr(R"("series":[])"));
  pass(2);
  for (const std::string& value : cluster.log) {
    schema::AlertLogEntry entry;
    ASSERT_TRUE(entry.ParseFromString(value));
    if (entry.state().rule().owner() != "eve") continue;
    EXPECT_EQ(entry.state().series_size(), 0);
    for (const auto& event : entry.events()) EXPECT_EQ(event.labels_size(), 0);
  }
}

// The readers of the remaining streams may view the new version of the rule.
TEST_F(MissedRecordsTest, NarrowedRuleKeepsNoLabelsOfItsFormerStreams) {
  use_pattern();
  start();
  EXPECT_THAT(hosts(), ElementsAre("a"));
  query.set_streams(0, "web");
  cluster.put(rule);
  pass(2);
  for (const std::string& value : cluster.log) {
    schema::AlertLogEntry entry;
    ASSERT_TRUE(entry.ParseFromString(value));
    const auto& streams = entry.state().rule().query().streams();
    if (streams.empty() || streams[0] != "web") continue;
    EXPECT_EQ(entry.state().series_size(), 0);
    for (const auto& event : entry.events()) EXPECT_EQ(event.labels_size(), 0);
  }
}

TEST_F(MissedRecordsTest, ScanThatNeverEndsIsReportedButAFailoverIsNot) {
  start();
  cluster.now += 30 * kMinute;
  elect();
  pass(0);
  const auto history = cluster.history();
  for (const auto& event : history.at("r")) EXPECT_NE(event.kind(), schema::AlertEvent::FAILING);
  for (int minute = 0; minute < 6; ++minute) {
    EXPECT_EQ(failure(), "");
    cluster.now += kMinute;
    static_cast<void>(leader->evaluator.step(
        {.now = {.wall = cluster.now, .monotonic = MonotonicTime(cluster.now - kStart)}}));
  }
  EXPECT_THAT(failure(), HasSubstr("overdue"));
}

TEST_F(MissedRecordsTest, StalledEvaluatorAndResumedRuleAreNotShownAsOk) {
  start("calm");
  EXPECT_THAT(shown(kSecond), HasSubstr(R"("state":"ok")"));
  EXPECT_THAT(shown(kMinute), HasSubstr(R"("state":"failing")"));
  rule.set_paused(true);
  cluster.put(rule);
  pass(3);
  rule.set_paused(false);
  cluster.put(rule);
  leader->step();
  EXPECT_THAT(shown(), HasSubstr(R"("state":"unknown")"));
}

class StalledEvaluatorTest : public ::testing::Test {
 protected:
  StalledEvaluatorTest() { cluster.put(make_rule("r", "panic", kMinute)); }

  // Returns the requests of that many ticks, to which the receiver responds with `error`.
  std::vector<Delivery> tick(int count, const std::optional<Error>& error = std::nullopt) {
    std::vector<Delivery> sent;
    for (int i = 0; i < count; ++i) {
      now = {.wall = now.wall + kSecond, .monotonic = now.monotonic + kSecond};
      for (const Delivery& each : outage->on_tick(*cluster.rules(), now)) {
        outage->on_result(
            {.rule = "", .receiver = "hook", .number = each.notification.number(), .error = error},
            now);
        sent.push_back(each);
      }
    }
    return sent;
  }
  std::vector<Delivery> step(Now began) { return evaluator.step({.now = began}).deliveries; }

  Cluster cluster;
  Now now{.wall = kStart, .monotonic = MonotonicTime(kDay)};
  std::shared_ptr<OutageAlert> outage = std::make_shared<OutageAlert>();
  Evaluator evaluator{
      {.store = cluster,
       .cluster = "cluster",
       .memory_of = [this](const std::string& owner) { return cluster.memory_of(owner); },
       .outage = outage}};
};

TEST_F(StalledEvaluatorTest, IsReportedRetriedAndResolved) {
  const Now began = now;
  EXPECT_TRUE(step(began).empty());
  EXPECT_TRUE(tick(55).empty());
  EXPECT_FALSE(tick(5, Error(Errc::kUnavailable, "refused")).empty());
  const std::vector<Delivery> fired = tick(60);
  ASSERT_EQ(fired.size(), 1);
  EXPECT_THAT(fired[0].notification.series(0).error(), HasSubstr("stalled"));
  // The step still has the time of its start, so the next tick sends the resolution.
  EXPECT_TRUE(step(began).empty());
  const std::vector<Delivery> resolved = tick(1);
  ASSERT_EQ(resolved.size(), 1);
  EXPECT_EQ(resolved[0].notification.series(0).resolved_us(), to_micros(now.wall - kSecond));
}

TEST_F(StalledEvaluatorTest, SuspendedProcessIsNoStall) {
  for (int i = 0; i < 3; ++i) {
    // No scans run here, so the rule itself becomes overdue.
    for (const Delivery& each : step(now)) EXPECT_EQ(each.notification.rule().name(), "r");
    now = {.wall = now.wall + kDay, .monotonic = now.monotonic + kHour};
    EXPECT_TRUE(tick(50).empty());
  }
}

TEST_F(StalledEvaluatorTest, NewLeaderHasFiveMinutesToLoadAndAStoreErrorContinuesTheAlert) {
  EXPECT_TRUE(tick(290).empty());
  EXPECT_EQ(tick(10).size(), 1);
  cluster.fault = [] { return Cluster::Fault::kRefused; };
  EXPECT_TRUE(step(now).empty());
  EXPECT_THAT(outage->error(), HasSubstr("cannot be stored"));
}

TEST_F(MissedRecordsTest, SkippedEvaluationsDoNotCountAsPending) {
  query.set_window_ms(to_millis(kDay));
  query.set_for_ms(to_millis(2 * kHour));
  start();
  cluster.now += 3 * kHour;
  pass(0);
  EXPECT_EQ(state().series(0).firing_us(), 0);
}

TEST_F(MissedRecordsTest, FieldWithoutNumbersIsReported) {
  query.set_text("| stats p99(ms)");
  for (const char* none : {"ms=-", R"({"ms":null})", R"({"ms":""})"}) cluster.add_line(none, "a");
  start("started");
  EXPECT_EQ(failure(), "");
  cluster.add_line("ms=slow", "a");
  pass(1);
  EXPECT_THAT(failure(), HasSubstr("is a number"));
}

TEST_F(MissedRecordsTest, OverflowingSumIsReportedAndResolvesNothing) {
  query.set_text("| stats sum(ms) by host");
  start("ms=100");
  for (int i = 0; i < 2; ++i) cluster.add_line("ms=1e308", "a");
  pass(1);
  EXPECT_THAT(failure(), HasSubstr("overflow"));
  EXPECT_THAT(hosts(), ElementsAre("a"));
}

TEST_F(MissedRecordsTest, SimilarLabelsStaySeparateSeries) {
  query.set_text("| stats count() by host, a.b, a_b");
  for (const char* end : {"1", "2"}) cluster.add_line("x", std::string(300, 'h') + end);
  cluster.add_line("a.b=1", "a");
  start("a_b=1");
  EXPECT_EQ(state().series_size(), 4);
}

TEST_F(MissedRecordsTest, FullMetricReportsOverflowAndThenReplacesIdleSeries) {
  query.set_metric(true);
  for (std::size_t i = 0; i < kSeriesMax; ++i) cluster.add_line("panic", std::to_string(i));
  start();
  pass(4);
  EXPECT_THAT(failure(), HasSubstr("overflow"));
  elect();
  for (const char* host : {"0", "live"}) cluster.add_line("panic", host);
  pass(1);
  EXPECT_EQ(failure(), "");
  EXPECT_THAT(hosts(), Contains("live"));
  EXPECT_THAT(hosts(), Not(Contains("1")));
  EXPECT_EQ(state().series(0).value(), 2);
}

TEST_F(MissedRecordsTest, IdleSeriesExpiresButNotWhileTheMetricCatchesUp) {
  query.set_metric(true);
  rule.set_expire_ms(to_millis(3 * kMinute));
  start();
  cluster.add_line("panic", "b");
  cluster.now += 30 * kMinute;
  elect();
  pass(2);
  EXPECT_THAT(hosts(), ElementsAre("b"));
  pass(1);
  EXPECT_THAT(hosts(), IsEmpty());
}

TEST_F(MissedRecordsTest, CounterNeverDecreases) {
  query.set_metric(true);
  query.set_text("| stats sum(amount)");
  start("amount=100");
  cluster.add_line("amount=-30", "a");
  pass(5);
  EXPECT_EQ(state().series(0).value(), 100);
  EXPECT_THAT(failure(), HasSubstr("negative"));
  pass(1);
  EXPECT_EQ(failure(), "");
}

TEST_F(MissedRecordsTest, FirstFeatureLevelStoresNoNewFields) {
  cluster.level = kFirstFeatureLevel;
  query.set_metric(true);
  start();
  EXPECT_TRUE(state().has_coverage());
  elect();
  leader->step();
  EXPECT_FALSE(state().has_coverage());
  EXPECT_EQ(state().series(0).updated_us(), 0);
}

}  // namespace
}  // namespace lignum::server::alerts::model::missed_records_test
