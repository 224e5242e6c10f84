// The work for a rule stays within the limits of its owner, and leaves other owners' rules alone.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/rule_window.h"
#include "server/alerts/scan.h"
#include "storage/query/condition.h"
#include "tests/server/alerts/simulation.h"

namespace lignum::server::alerts::model::owner_limits_test {
namespace {

using ::testing::HasSubstr;

class OwnerLimitsTest : public ::testing::Test {
 protected:
  OwnerLimitsTest() {
    leader.receive = [](const Delivery&) { return std::optional<Error>(); };
  }

  // A text that begins with "sum(" is LogQL.
  static schema::AlertRule rule_of(const std::string& owner, const std::string& name,
                                   const std::string& text) {
    schema::AlertRule rule = make_rule(name, text, kMinute);
    rule.set_owner(owner);
    rule.clear_receivers();
    rule.mutable_query()->set_logql(text.starts_with("sum("));
    return rule;
  }
  void pass_minute() {
    leader.settle();
    cluster.now += kMinute;
    leader.settle();
  }
  [[nodiscard]] schema::AlertRuleState state(const std::string& name) const {
    return *leader.evaluator.status().states->at(name);
  }
  // Returns a scan of the first minute.
  Scan first_scan(const schema::AlertRule& rule, const std::shared_ptr<char>& interest) {
    cluster.now = kStart + kMinute;
    const RuleSchedule schedule;
    const auto first = schedule.due_at(cluster.now);
    return {.rule = std::make_shared<schema::AlertRule>(rule),
            .interest = interest,
            .window = std::make_shared<RuleWindow>(schedule, first, net::Grant()),
            .state = std::make_shared<schema::AlertRuleState>(),
            .from = kStart,
            .until = cluster.now,
            .first = first};
  }
  static std::vector<ScanResult> perform(std::vector<Scan> scans, Owner& owner) {
    std::vector<ScanResult> all;
    perform_scans(std::move(scans), owner, [&all](std::vector<ScanResult> results) {
      for (ScanResult& result : results) all.push_back(std::move(result));
    });
    return all;
  }

  Cluster cluster;
  Leader leader{cluster};
};

TEST_F(OwnerLimitsTest, PlanIsChargedForItsPatternsOrRefused) {
  for (const char* text : {R"(~"a.b" ~"c.d")", R"(sum(rate({stream="app"} |~ "a.b" [1m])))"}) {
    const schema::AlertQuery query = rule_of("eve", "r", text).query();
    const auto plan = RulePlan::compile(query, cluster.memory_of("eve")).value();
    EXPECT_GE(plan->bytes(), 2 * query::kPatternBytesMax);
    EXPECT_LT(plan->bytes(), 4 * query::kPatternBytesMax);
    EXPECT_EQ(cluster.memory.usage().held, plan->bytes());
    net::Grant rest = cluster.memory_of("eve");
    ASSERT_GT(rest.grow_up_to(cluster.memory.options().units), 0U);
    const auto refused = RulePlan::compile(query, cluster.memory_of("eve"));
    ASSERT_FALSE(refused);
    EXPECT_EQ(refused.error().code(), Errc::kOverloaded);
    EXPECT_TRUE(RulePlan::compile(query, cluster.memory_of("ada")));
  }
}

TEST_F(OwnerLimitsTest, OwnersHaveMoreRulesThanFitIntoMemoryAtOnce) {
  for (const char* owner : {"ada", "ben"}) {
    for (int i = 0; i < 250; ++i) {
      cluster.put(rule_of(owner, fmt::format("{}{}", owner, i), R"(~"pa.ic" -~"te.t")"));
    }
  }
  cluster.add_line("panic", "a");
  pass_minute();
  const auto states = leader.evaluator.status().states;
  for (const auto& [name, each] : *states) {
    ASSERT_EQ(each->series_size(), 1) << name << ": " << each->error();
  }
  const std::size_t pool = cluster.memory.options().units;
  EXPECT_THAT(cluster.memory.take_peak(),
              ::testing::AllOf(::testing::Gt(pool / 16), ::testing::Lt(pool / 4)));
  EXPECT_LT(cluster.memory.usage().held, query::kPatternBytesMax);
}

TEST_F(OwnerLimitsTest, StoredRuleThatIsTooLargeFailsAndCanBeDeleted) {
  std::string pattern;
  for (int i = 0; i < 650; ++i) pattern += R"(\pL{0})";
  cluster.put(rule_of("eve", "large", fmt::format(R"(~"x{}")", pattern)));
  pass_minute();
  EXPECT_THAT(state("large").error(), HasSubstr("a rule may use 8"));
  cluster.remove("large");
  leader.settle();
  EXPECT_TRUE(leader.evaluator.status().states->empty());
}

TEST_F(OwnerLimitsTest, RuleFailsWhileItsOwnerHasNoMemoryAndThenCatchesUp) {
  net::Grant other = cluster.memory_of("eve");
  ASSERT_TRUE(other.grow(cluster.memory.options().units / 2));
  for (const char* owner : {"ada", "eve"}) cluster.put(rule_of(owner, owner, R"(~"pa.ic")"));
  cluster.add_line("panic", "a");
  pass_minute();
  EXPECT_THAT(state("eve").error(), HasSubstr("share of limits.memory"));
  EXPECT_EQ(state("ada").series_size(), 1);
  other = {};
  cluster.now += 10 * kSecond;
  leader.settle();
  EXPECT_EQ(state("eve").error(), "");
  EXPECT_EQ(state("eve").series_size(), 1);
}

TEST_F(OwnerLimitsTest, EvaluationThatNeverFitsDoesNotHoldUpLaterOnes) {
  cluster.memory = net::Budget({.name = "memory", .units = 1 << 20, .bytes = true, .setting = {}});
  cluster.put(rule_of("ada", "hosts", "| stats count() by host"));
  for (int i = 0; i < 3000; ++i) cluster.add_line("burst", std::to_string(i));
  pass_minute();
  EXPECT_THAT(state("hosts").error(), HasSubstr("memory"));
  cluster.add_line("calm", "a");
  for (int i = 0; i < 6; ++i) {
    cluster.now += 10 * kSecond;
    leader.settle();
  }
  EXPECT_EQ(state("hosts").error(), "");
  EXPECT_EQ(state("hosts").series_size(), 1);
}

TEST_F(OwnerLimitsTest, ExpensivePatternAfterAggregationFailsOnlyItsRule) {
  cluster.put(
      rule_of("eve", "stages", R"(| stats count() by msg | where msg:~"[a-f].{999}.{999}x")"));
  cluster.put(rule_of("eve", "logql",
                      R"x(sum(label_replace(sum by (host) (count_over_time({stream="app"}[1m])),)x"
                      R"x( "a", "b", "host", "[a-f].{999}.{999}x")))x"));
  cluster.put(rule_of("ada", "lines", ""));
  cluster.add_line(std::string(40'000, 'z'), std::string(40'000, 'z'));
  pass_minute();
  EXPECT_THAT(state("stages").error(), HasSubstr("too expensive"));
  EXPECT_THAT(state("logql").error(), HasSubstr("too expensive"));
  EXPECT_EQ(state("lines").series_size(), 1);
}

TEST_F(OwnerLimitsTest, MatchingOfStreamPatternsStopsWhenRuleIsDeleted) {
  for (int i = 1000; i < 2000; ++i) {
    cluster.streams.push_back(fmt::format("b{}{}", i, std::string(240, 'a')));
  }
  schema::AlertRule rule = rule_of("eve", "r", "");
  rule.mutable_query()->add_streams("*" + std::string(100, 'a') + "0");
  auto interest = std::make_shared<char>();
  Owner owner(cluster, "eve");
  // The first call precedes the compilation.
  owner.on_pace = [&interest, calls = 0]() mutable {
    if (++calls == 2) interest.reset();
  };
  owner.read_fails = [] {
    ADD_FAILURE() << "all patterns were matched";
    return true;
  };
  const std::vector<ScanResult> results = perform({first_scan(rule, interest)}, owner);
  EXPECT_EQ(results.at(0).error.value_or(Error(Errc::kInternal, "")).code(), Errc::kCancelled);
}

TEST_F(OwnerLimitsTest, DeletionEndsSharedReadWithoutFailingOtherRules) {
  const auto kept = std::make_shared<char>();
  auto deleted = std::make_shared<char>();
  Owner owner(cluster, "ada");
  owner.read_fails = [&deleted] {
    deleted.reset();
    return false;
  };
  const std::vector<ScanResult> results = perform(
      {first_scan(rule_of("ada", "a", ""), kept), first_scan(rule_of("ada", "b", ""), deleted)},
      owner);
  EXPECT_FALSE(results.at(0).error);
  EXPECT_TRUE(results.at(0).evaluations.empty());
}

TEST_F(OwnerLimitsTest, LogqlRulesOnOtherStreamsGetSeparateJobsAfterFailedRead) {
  cluster.streams = {"app", "web"};
  const auto interest = std::make_shared<char>();
  std::vector<Scan> scans;
  for (const char* stream : {"app", "app", "web"}) {
    const std::string text = fmt::format(R"(sum(rate({{stream="{}"}}[1m])))", stream);
    schema::AlertRule rule = rule_of("ada", stream, text);
    rule.mutable_query()->clear_streams();
    scans.push_back(first_scan(rule, interest));
  }
  Owner owner(cluster, "ada");
  owner.read_fails = [] { return true; };
  std::vector<Scan> retries;
  for (const ScanResult& result : perform(scans, owner)) {
    retries.push_back(result.scan);
    retries.back().streams_hash = result.streams_hash;
  }
  EXPECT_EQ(group_scans(retries).size(), 2U);
}

TEST_F(OwnerLimitsTest, ManySeriesOfOneOwnerDoNotDelayAnother) {
  constexpr int kRules = 12;
  for (int i = 0; i < kRules; ++i) {
    cluster.put(rule_of("eve", fmt::format("a{}", i), "| stats count() by host"));
  }
  cluster.put(rule_of("ada", "z", ""));
  leader.settle();
  for (std::size_t host = 0; host < kSeriesMax; ++host) cluster.add_line("x", std::to_string(host));
  cluster.now += kMinute;
  const auto firing = [this] {
    int rules = 0;
    const auto states = leader.evaluator.status().states;
    for (const auto& [name, each] : *states) {
      rules += each->series().empty() ? 0 : 1;
    }
    return rules;
  };
  while (firing() == 0) ASSERT_TRUE(leader.step());
  EXPECT_EQ(state("z").series_size(), 1);
  EXPECT_LT(firing(), kRules / 2);
  leader.settle();
  EXPECT_EQ(firing(), kRules + 1);
}

TEST_F(OwnerLimitsTest, ScanMergesExcessSeriesOfMetricExactly) {
  schema::AlertRule rule = rule_of("eve", "m", "| stats count() by host");
  rule.mutable_query()->set_metric(true);
  for (int host = 0; host < 3000; ++host) cluster.add_line("x", std::to_string(host));
  const auto interest = std::make_shared<char>();
  const Scan scan = first_scan(rule, interest);
  Owner owner(cluster, "eve");
  const Samples series = perform({scan}, owner).at(0).evaluations.at(0).series.value();
  EXPECT_EQ(series.size(), kSeriesMax + 1);
  EXPECT_EQ(series.at({{"overflow", "true"}}), 2000);
}

}  // namespace
}  // namespace lignum::server::alerts::model::owner_limits_test
