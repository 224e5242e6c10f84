// What the states of rules cost in memory, in writes to __alerts and at a change of leader.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <ctime>
#include <string>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/backtest.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/recent_events.h"
#include "server/alerts/redactor.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/state_budget.h"
#include "server/alerts/state_log.h"
#include "storage/format/feature_level.h"
#include "tests/server/alerts/simulation.h"

namespace lignum::server::alerts::model::state_budget_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

class StateBudgetTest : public ::testing::Test {
 protected:
  static schema::AlertRule by_host(const std::string& owner, const std::string& name, bool metric) {
    schema::AlertRule rule = make_rule(name, owner + " | stats count() by host", kMinute);
    rule.set_owner(owner);
    rule.clear_receivers();
    rule.mutable_query()->set_metric(metric);
    return rule;
  }
  void add_hosts(const std::string& owner, int count) {
    for (int host = 0; host < count; ++host) cluster.add_line(owner, fmt::format("{:080}", host));
  }
  void pass(Leader& leader, Duration time) {
    leader.settle();
    cluster.now += time;
    leader.settle();
  }
  static schema::AlertRuleState state(const Leader& leader, const std::string& name) {
    return *leader.evaluator.status().states->at(name);
  }
  [[nodiscard]] std::size_t stored_bytes() const {
    std::size_t bytes = 0;
    for (const std::string& value : cluster.log) bytes += value.size();
    return bytes;
  }

  Cluster cluster;
};

TEST_F(StateBudgetTest, ReplayDoesNotCopyStateForEachEvaluation) {
  constexpr int kEvaluations = 50'000;
  schema::AlertLogEntry entry;
  entry.set_cluster("cluster");
  entry.mutable_state()->mutable_rule()->set_name("r");
  for (std::size_t i = 0; i < kSeriesMax; ++i) {
    entry.mutable_state()->add_series()->add_labels()->set_value("x");
  }
  cluster.log.push_back(entry.SerializeAsString());
  entry.clear_state();
  entry.add_evaluated("r");
  for (int time = 1; time <= kEvaluations; ++time) {
    entry.set_evaluated_us(time);
    cluster.log.push_back(entry.SerializeAsString());
  }
  StateLog log(cluster, "cluster");
  const std::clock_t before = std::clock();
  ASSERT_TRUE(log.load({}));
  EXPECT_LT(std::clock() - before, 3 * CLOCKS_PER_SEC);
  EXPECT_EQ(log.states().at("r")->evaluated_us(), kEvaluations);
}

TEST_F(StateBudgetTest, MetricThatCatchesUpIsStoredOncePerStep) {
  cluster.put(by_host("ada", "m", true));
  Leader leader(cluster);
  leader.settle();
  for (int minute = 0; minute < 200; ++minute) {
    add_hosts("ada", 1);
    cluster.now += kMinute;
  }
  leader.settle();
  EXPECT_LT(cluster.log.size(), 30U);
  Leader next(cluster);
  next.settle();
  EXPECT_EQ(state(next, "m").series(0).value(), 200);
}

TEST_F(StateBudgetTest, HistoryReportsStateThatRetentionHasDeleted) {
  cluster.put(by_host("ada", "m", true));
  Leader leader(cluster);
  pass(leader, kMinute);
  pass(leader, kMinute);
  cluster.log_start = cluster.log.size() - 1;
  Leader(cluster).settle();
  EXPECT_THAT(cluster.history().at("m").back().message(), HasSubstr("retention of __alerts"));
}

class RecentEventsTest : public StateBudgetTest {
 protected:
  void SetUp() override { ASSERT_TRUE(log.load({})); }
  void add(const std::string& owner, const std::string& message, std::size_t count = 1,
           const std::string& rule = "r") {
    schema::AlertLogEntry entry = log.edit(rule);
    *entry.mutable_state()->mutable_rule() = by_host(owner, rule, false);
    for (std::size_t i = 0; i < count; ++i) entry.add_events()->set_message(message);
    log.stage(entry);
    ASSERT_TRUE(log.commit({}));
  }
  // Leaves only a checkpoint in the stream, as the writes of another owner would.
  void displace() {
    cluster.log_start = cluster.log.size();
    ASSERT_TRUE(log.checkpoint({}));
  }
  std::vector<std::string> history_of_next_leader() {
    StateLog next(cluster, "cluster");
    EXPECT_TRUE(next.load({}));
    std::vector<schema::AlertEvent> events;
    complete_history(*next.states().at("r"), kHistoryEventsMax, events);
    std::vector<std::string> messages;
    messages.reserve(events.size());
    for (const schema::AlertEvent& event : events) messages.push_back(event.message());
    return messages;
  }

  StateLog log{cluster, "cluster"};
};

TEST_F(RecentEventsTest, OutliveTheirRecords) {
  add("ada", "lost");
  add("ada", std::string(kRecentEventBytesMax, 'x'));
  add("ada", "displaced");
  displace();
  add("ada", "new");
  EXPECT_FALSE(cluster.log.back().contains("displaced"));
  EXPECT_THAT(history_of_next_leader(), ElementsAre("new", "displaced", HasSubstr("2 earlier")));
}

TEST_F(RecentEventsTest, OwnerWhoWritesMostLosesOnlyItsOwn) {
  for (int i = 0; i < 40; ++i) add("eve", std::string(2000, 'e'), 128, "e" + std::to_string(i));
  const std::string message(200, 'a');
  add("ada", message, kHistoryEventsMax + 1);
  add("eve", std::string(2000, 'e'), 128, "e39");
  EXPECT_LE(log.states().at("e39")->recent_events().size(), kRecentEventBytes);
  displace();
  EXPECT_EQ(history_of_next_leader(), std::vector(kHistoryEventsMax, message));
}

TEST_F(RecentEventsTest, DoNotReachNewOwner) {
  add("ada", "private");
  add("eve", "changed");
  EXPECT_THAT(history_of_next_leader(), ElementsAre("changed"));
}

TEST_F(RecentEventsTest, AreErased) {
  add("ada", "hunter2");
  schema::AlertLogEntry entry = log.edit("r");
  EXPECT_TRUE(Redactor("hunter2", *cluster.rules()).redact(entry));
  log.stage(entry);
  displace();
  EXPECT_THAT(history_of_next_leader(), ElementsAre());
}

TEST_F(RecentEventsTest, AreNotStoredAtFirstLevel) {
  cluster.level = kFirstFeatureLevel;
  add("ada", "displaced");
  displace();
  EXPECT_THAT(history_of_next_leader(), ElementsAre());
}

TEST_F(StateBudgetTest, FullOwnerGetsNoNewSeriesUntilItDeletesRules) {
  constexpr std::size_t kBytes = std::size_t{256} << 10;
  Leader leader(cluster, "cluster",
                {.bytes_max = kBytes, .memory_of = [this](const std::string& owner) {
                   return cluster.memory_of(owner);
                 }});
  for (int i = 0; i < 10; ++i) cluster.put(by_host("eve", fmt::format("m{}", i), true));
  cluster.put(by_host("ada", "z", false));
  add_hosts("eve", 100);
  pass(leader, kMinute);
  EXPECT_THAT(state(leader, "m9").error(), HasSubstr("new series are ignored"));
  EXPECT_GT(cluster.memory.usage().held, kBytes / 2);
  EXPECT_LT(cluster.memory.usage().held, kBytes);

  add_hosts("eve", 1);
  add_hosts("ada", 10);
  pass(leader, kMinute);
  EXPECT_EQ(state(leader, "m0").series(0).value(), 2);
  EXPECT_EQ(state(leader, "m9").series_size(), 0);
  EXPECT_EQ(state(leader, "z").series_size(), 10);

  for (int i = 0; i < 9; ++i) cluster.remove(fmt::format("m{}", i));
  add_hosts("eve", 1);
  pass(leader, kMinute);
  EXPECT_EQ(state(leader, "m9").series_size(), 1);
  EXPECT_LT(cluster.memory.usage().held, kBytes / 8);
}

TEST_F(StateBudgetTest, OutboxOfFullOwnerStaysShort) {
  Leader leader(cluster, "cluster", {.bytes_max = 1000});
  leader.receive = [](const Delivery&) { return Error(Errc::kUnavailable, "down"); };
  cluster.put(make_rule("flaps", "", kMinute));
  for (int minute = 0; minute < 20; ++minute) {
    add_hosts("", minute % 2);
    pass(leader, kMinute);
  }
  leader.settle();
  EXPECT_EQ(state(leader, "flaps").outbox_size(), 2);
}

TEST_F(StateBudgetTest, OwnerAboveWriteRateIsDelayedAloneAndLosesNoCount) {
  constexpr int kSeconds = 30;
  Leader leader(cluster, "cluster", {.write_rate = [](const std::string&) { return 1U; }});
  schema::AlertRule large = by_host("eve", "large", true);
  schema::AlertRule small = by_host("ada", "small", true);
  for (schema::AlertRule* rule : {&large, &small}) {
    rule->mutable_query()->set_every_ms(1000);
    cluster.put(*rule);
  }
  add_hosts("eve", 900);
  pass(leader, kSecond);
  for (int changes = 0; !leader.evaluator.status().indebted_owners.contains("eve"); ++changes) {
    ASSERT_LT(changes, 100);
    cluster.put(large);
    leader.settle();
  }
  const std::size_t before = stored_bytes();
  for (int second = 0; second < kSeconds; ++second) {
    for (const char* owner : {"ada", "eve"}) add_hosts(owner, 1);
    pass(leader, kSecond);
  }
  EXPECT_LT(stored_bytes() - before, kSeconds * StateBudget::kWriteRateMin / 4);
  EXPECT_THAT(state(leader, "large").error(), HasSubstr("overdue"));
  EXPECT_EQ(state(leader, "small").series(0).value(), kSeconds);

  pass(leader, kMinute);
  EXPECT_EQ(state(leader, "large").error(), "");
  EXPECT_EQ(state(leader, "large").series(0).value(), kSeconds + 1);
  EXPECT_TRUE(leader.evaluator.status().indebted_owners.empty());
}

TEST_F(StateBudgetTest, BacktestReadsFewerIntervalsAtOnceIfTheyDoNotFit) {
  cluster.memory = net::Budget({.name = "memory", .units = 20'000, .bytes = true, .setting = {}});
  for (int minute = 0; minute < 50; ++minute) {
    add_hosts("ada", 10);
    cluster.now += kMinute;
  }
  EXPECT_EQ(cluster.backtest(by_host("ada", "r", false), kStart, cluster.now).firing.size(), 10U);
}

TEST_F(StateBudgetTest, BacktestOmitsOldestIntervalsIfTheirLabelsAreLarge) {
  constexpr std::size_t kIntervals = 300;
  std::string line;
  std::string query = "| stats count() by host";
  for (int field = 0; field < 15; ++field) {
    line += fmt::format("f{}={:x<250} ", field, "");
    query += fmt::format(", f{}", field);
  }
  for (std::size_t i = 0; i < kIntervals; ++i) {
    cluster.add_line(line, std::to_string(i));
    cluster.now += kMinute;
  }
  const Backtest result = cluster.backtest(make_rule("r", query, kMinute), kStart, cluster.now);
  EXPECT_GT(result.firing_omitted, 0U);
  EXPECT_EQ(result.firing.size() + result.firing_omitted, kIntervals);
}

}  // namespace
}  // namespace lignum::server::alerts::model::state_budget_test
