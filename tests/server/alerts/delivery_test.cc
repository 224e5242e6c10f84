// What receivers get: the groups of webhooks, the size of requests, and each owner's share.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <boost/json/parse.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/alert_templates.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/notification_format.h"
#include "server/alerts/rule_access.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/process/outbound_http.h"
#include "server/state/meta/rule_table.h"
#include "tests/server/alerts/simulation.h"

namespace lignum::server::alerts::model::delivery_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

// Changes the state of one rule directly, and sends its outbox.
class DeliveryTest : public ::testing::Test {
 protected:
  DeliveryTest() {
    rule.set_created_us(1);
    adopt();
  }

  void adopt() { adopt_rule(rule, cluster.now, entry); }
  void fire(const std::vector<std::string>& hosts) {
    Samples active;
    for (const std::string& host : hosts) active[Labels{{"host", host}}] = 1;
    ASSERT_TRUE(advance_series(cluster.now, active, Report::kNow, entry));
  }
  // Fires 300 series whose templates would each expand to 70 KB.
  void fire_with_large_templates() {
    std::string repeated;
    for (int i = 0; i < 140; ++i) repeated += "{{$labels.host}}";
    encode_labels({{"a", repeated}, {"host", "{{$labels.host}}"}}, *rule.mutable_labels());
    encode_labels({{"summary", repeated}}, *rule.mutable_annotations());
    adopt();
    std::vector<std::string> hosts(300, std::string(250, 'x'));
    for (std::size_t i = 0; i < hosts.size(); ++i) hosts[i] += std::to_string(i);
    fire(hosts);
  }
  [[nodiscard]] MonotonicTime monotonic() const { return MonotonicTime(cluster.now - kStart); }
  std::vector<Delivery> plan(const std::vector<DeliveryPlanner::Input>& inputs) {
    return planner.plan(inputs, *cluster.rules(), {.wall = cluster.now, .monotonic = monotonic()});
  }
  [[nodiscard]] DeliveryPlanner::Input snapshot() const {
    return {.state = std::make_shared<schema::AlertRuleState>(entry.state())};
  }
  // Returns a rule that has one notification to send, however often that is delivered.
  DeliveryPlanner::Input flapping(const std::string& name, const std::string& owner) {
    entry.Clear();
    rule.set_name(name);
    rule.set_owner(owner);
    adopt();
    fire({"a"});
    return snapshot();
  }

  // Returns the bodies of all requests that are due.
  std::vector<boost::json::value> flush() {
    std::vector<boost::json::value> bodies;
    const auto send = [&](const OutboundRequest& request) {
      const std::string body = request.body.value_or("");
      EXPECT_LT(body.size(), kNotificationRequestBytes + 8 * kTemplateGrowthMax);
      EXPECT_GT(memory.usage().held, body.size());
      bodies.push_back(boost::json::parse(body));
      return check_delivery_status(status);
    };
    for (auto due = plan({snapshot()}); !due.empty(); due = plan({snapshot()})) {
      for (const Delivery& delivery : due) {
        const Result<void> sent =
            send_notification(delivery, compile_rule(delivery.notification.rule(), {}).value(),
                              {.public_url = {},
                               .now = cluster.now,
                               .memory = memory.try_acquire({}, 0).value(),
                               .send = send});
        const DeliveryResult result{.rule = rule.name(),
                                    .receiver = delivery.receiver->name(),
                                    .number = delivery.notification.number(),
                                    .error = sent ? std::nullopt : std::optional(sent.error())};
        planner.on_result(result, monotonic());
        note_delivery(result, cluster.now, entry);
      }
    }
    return bodies;
  }
  // Like flush(), in the form "KEY STATUS -ENDED +FIRING".
  std::vector<std::string> groups() {
    std::vector<std::string> lines;
    for (const boost::json::value& body : flush()) {
      std::string& line = lines.emplace_back(fmt::format(
          "{} {}", body.at("groupKey").as_string().c_str(), body.at("status").as_string().c_str()));
      for (const boost::json::value& alert : body.at("alerts").as_array()) {
        line += alert.at("status") == "firing" ? " +" : " -";
        const auto* const host = alert.at("labels").as_object().if_contains("host");
        if (host != nullptr) line += host->as_string().c_str();
      }
    }
    return lines;
  }

  Cluster cluster;
  net::Budget memory = cluster.memory;
  schema::AlertRule rule = make_rule("r", "", kMinute);
  schema::AlertLogEntry entry;
  DeliveryPlanner planner;
  int status = 200;
};

TEST_F(DeliveryTest, DeliveryThatStepsAsideHoldsUpOnlyItsOwnerAndItsRule) {
  ASSERT_EQ(plan({flapping("slow", "eve")}).size(), 1);
  planner.on_result({.rule = "slow", .receiver = "hook", .steps_aside = true}, monotonic());
  const std::vector held_up = {flapping("slow", "heir"), flapping("next", "eve")};
  EXPECT_THAT(plan(held_up), IsEmpty());
  EXPECT_EQ(plan({flapping("other", "bob")}).size(), 1);
  planner.on_result({.rule = "slow", .receiver = "hook", .held = kMinute}, monotonic());
  EXPECT_THAT(plan(held_up), IsEmpty());
  planner.on_result({.rule = "other", .receiver = "hook"}, monotonic());
  EXPECT_EQ(plan({held_up.back(), flapping("other", "bob")}).at(0).state->rule().owner(), "bob");
}

TEST_F(DeliveryTest, NoPatternIsCompiledWithoutQuota) {
  EXPECT_FALSE(may_have_patterns(make_rule("r", "error | stats count() by host", kMinute)));
  for (const char* text : {R"(a=~"b")", R"(| mask "b")", R"x(| regexp "(?P<a>b)")x"})
    EXPECT_TRUE(may_have_patterns(make_rule("r", text, kMinute))) << text;
  encode_labels({{"a", "{{ humanize $value }}"}}, *rule.mutable_annotations());
  EXPECT_EQ(compile_rule(rule, {.has_cpu_quota = false}).value().plan, nullptr);
  encode_labels({{"a", R"({{ match "a" "b" }})"}}, *rule.mutable_labels());
  EXPECT_TRUE(may_have_patterns(rule));
  EXPECT_NE(compile_rule(rule, {}).value().plan, nullptr);
  EXPECT_EQ(compile_rule(rule, {.has_cpu_quota = false}).error().code(), Errc::kUnavailable);
}

TEST_F(DeliveryTest, EachRequestOfABacklogHasTheGroupOfItsTime) {
  fire({"a"});
  fire({"a", "b"});
  fire({"b"});
  fire({"a", "b"});
  fire({});
  fire({"c"});
  EXPECT_THAT(groups(), ElementsAre("r firing +a", "r firing +b +a", "r firing -a +b",
                                    "r firing +a +b", "r resolved -a -b", "r firing +c"));
}

TEST_F(DeliveryTest, FailureIsAGroupOfItsOwn) {
  const Error error(Errc::kUnavailable, "no leader");
  fire({"a"});
  note_failure(error, cluster.now, Report::kNow, entry);
  note_recovery(cluster.now, entry);
  note_failure(error, cluster.now, Report::kNow, entry);
  EXPECT_THAT(groups(), ElementsAre("r firing +a", "r/failing firing +", "r/failing resolved -",
                                    "r/failing firing +"));
  retire(cluster.now, entry);
  const auto bodies = flush();
  ASSERT_EQ(bodies.size(), 2);
  EXPECT_NE(bodies[0].at("id"), bodies[1].at("id"));
  EXPECT_EQ(bodies[0].at("groupLabels").at("alertname"), "r");
  EXPECT_EQ(bodies[1].at("groupLabels").at("alertname"), "LignumRuleFailing");
}

TEST_F(DeliveryTest, SeriesWithTheSameFinalLabelsFireUntilTheLastEnds) {
  encode_labels({{"host", "any"}}, *rule.mutable_labels());
  adopt();
  fire({"a", "b"});
  fire({"b"});
  EXPECT_THAT(groups(), ElementsAre("r firing +any"));
  fire({});
  EXPECT_THAT(groups(), ElementsAre("r resolved -any"));
}

TEST_F(DeliveryTest, RuleCannotImitateTheAlertOfAnOutage) {
  rule.set_name("LignumRuleFailing");
  adopt();
  fire({"a"});
  EXPECT_EQ(flush().at(0).at("commonLabels").at("lignum_rule"), "LignumRuleFailing");
}

TEST_F(DeliveryTest, RemovedReceiverGetsTheAlertsResolved) {
  fire({"a"});
  fire({"a", "b"});
  rule.clear_receivers();
  adopt();
  fire({"b", "c"});
  EXPECT_THAT(groups(), ElementsAre("r firing +a", "r firing +b +a", "r resolved -a -b"));
}

TEST_F(DeliveryTest, RemovedOwnerReportsOnlyItsFailureToARestrictedReceiver) {
  flapping("r", "eve");
  note_failure(Error(Errc::kNotFound, "no owner"), cluster.now, Report::kNow, entry);
  const auto receiver = std::make_shared<schema::AlertReceiver>();
  receiver->mutable_allowed()->add_names("ada");
  const auto part = permitted_part(
      {.receiver = receiver, .notification = current_alerts(entry.state(), cluster.now)}, {});
  ASSERT_TRUE(part);
  ASSERT_EQ(part->notification.series_size(), 1);
  EXPECT_EQ(part->notification.series(0).error(), "no owner");
}

TEST_F(DeliveryTest, FullOutboxKeepsResolutions) {
  fire({"a"});
  flush();
  for (std::size_t i = 0; i < kOutboxNotificationsMax; ++i) {
    fire({"b"});
    fire({});
  }
  const std::vector<std::string> sent = groups();
  ASSERT_EQ(sent.size(), kOutboxNotificationsMax);
  EXPECT_EQ(sent.front(), "r firing +b -a");
}

TEST_F(DeliveryTest, NotificationOfAFailureDoesNotDisplaceARejectedResolution) {
  fire({"a"});
  flush();
  status = 400;
  fire({});
  flush();
  note_failure(Error(Errc::kUnavailable, "no leader"), cluster.now, Report::kNow, entry);
  cluster.now += kMinute;
  flush();
  status = 200;
  cluster.now += kMinute;
  EXPECT_THAT(groups(), ElementsAre("r resolved -a", "r/failing firing +"));
}

TEST_F(DeliveryTest, ExpiredNotificationIsMadeUpFor) {
  status = 503;
  fire({"a"});
  flush();
  cluster.now += kNotificationAgeMax + kSecond;
  expire_outbox(*cluster.rules(), cluster.now, entry);
  status = 200;
  EXPECT_THAT(groups(), ElementsAre("r firing +a"));
}

TEST_F(DeliveryTest, WebhookIsRemindedAfterFourHoursUnlessMuted) {
  fire({"a"});
  flush();
  planner = {};
  EXPECT_THAT(groups(), IsEmpty());
  cluster.now += kRepeatWebhooksEvery;
  EXPECT_THAT(groups(), ElementsAre("r firing +a"));
  rule.set_muted_until_us(to_micros(cluster.now + kDay));
  adopt();
  cluster.now += kRepeatWebhooksEvery;
  EXPECT_THAT(groups(), IsEmpty());
}

TEST_F(DeliveryTest, LargeGroupIsSplitAndLosesNoAlert) {
  cluster.add_receiver("manager", schema::AlertReceiver::ALERTMANAGER);
  rule.add_receivers("manager");
  fire_with_large_templates();
  std::map<bool, std::set<std::string>> hosts;
  for (const boost::json::value& body : flush()) {
    const auto& alerts = (body.is_array() ? body : body.at("alerts")).as_array();
    if (!body.is_array())
      EXPECT_EQ(body.at("truncatedAlerts").to_number<std::size_t>(), 300 - alerts.size());
    for (const boost::json::value& alert : alerts) {
      hosts[body.is_array()].insert(alert.at("labels").at("host").as_string().c_str());
      ASSERT_LT(alert.at("annotations").at("summary").as_string().size(), 2 * kTemplateGrowthMax);
    }
  }
  EXPECT_EQ(hosts[false].size(), 300);
  EXPECT_EQ(hosts[true], hosts[false]);
}

TEST_F(DeliveryTest, OnlyLargeNotificationsWaitForMemory) {
  memory = net::Budget({.name = "memory", .units = 100, .bytes = true, .setting = {}});
  fire({"a"});
  EXPECT_THAT(groups(), ElementsAre("r firing +a"));
  fire_with_large_templates();
  EXPECT_THAT(groups(), IsEmpty());
  EXPECT_THAT(planner.errors()["r"], HasSubstr("memory"));
  EXPECT_EQ(entry.state().outbox_size(), 1);
}

TEST_F(DeliveryTest, OwnersShareTheTimeOfAReceiverAndTheirRulesTakeTurns) {
  std::vector<DeliveryPlanner::Input> inputs = {flapping("z", "ada")};
  for (int i = 0; i < 10; ++i)
    inputs.insert(inputs.begin(), flapping(fmt::format("a{}", i), "eve"));
  std::map<std::string, int> requests;
  while (cluster.now < kStart + 200 * kSecond) {
    const std::string name = plan(inputs).at(0).notification.rule().name();
    ++requests[name];
    cluster.now += name == "z" ? kSecond : 5 * kSecond;
    planner.on_result({.rule = name, .receiver = "hook", .number = 1}, monotonic());
  }
  EXPECT_NEAR(requests["z"], 100, 5);
  EXPECT_EQ(requests.size(), inputs.size());
  EXPECT_THAT(planner.errors()["a9"], HasSubstr("too slow"));
  EXPECT_FALSE(planner.errors().contains("z"));
}

TEST_F(DeliveryTest, Status429PausesAllRulesOfTheReceiver) {
  const std::vector inputs = {flapping("a", "eve"), flapping("b", "eve"), flapping("z", "ada")};
  ASSERT_EQ(plan(inputs).size(), 1);
  planner.on_result(
      {.rule = "a", .receiver = "hook", .number = 1, .error = check_delivery_status(429).error()},
      monotonic());
  EXPECT_TRUE(plan(inputs).empty());
  cluster.now += kSecond;
  EXPECT_EQ(plan(inputs).at(0).notification.rule().name(), "z");
}

TEST_F(DeliveryTest, DeletedRulesOfOneOwnerDoNotDisplaceThoseOfAnother) {
  // The stream has firing states of rules that no longer exist.
  const auto store = [this](const std::string& name, const std::string& owner) {
    flapping(name, owner);
    entry.set_cluster("cluster");
    cluster.log.push_back(entry.SerializeAsString());
  };
  for (std::size_t i = 0; i < 2 * kRulesMax; ++i) store(fmt::format("a{}", i), "eve");
  store("z", "ada");
  Leader leader(cluster);
  leader.receive = [](const Delivery&) { return std::optional<Error>(); };
  leader.step();
  const auto states = leader.evaluator.status().states;
  ASSERT_TRUE(states->contains("z"));
  EXPECT_EQ(states->at("z")->outbox_size(), 2);
}

}  // namespace
}  // namespace lignum::server::alerts::model::delivery_test
