// What a notification says: its templates, its link and its sample lines.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <boost/json/parse.hpp>
#include <boost/json/value.hpp>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/alert_templates.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/notification_format.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/sample_lines.h"
#include "server/process/outbound_http.h"
#include "tests/server/alerts/simulation.h"

namespace lignum::server::alerts::model::notification_test {
namespace {

using ::testing::Each;
using ::testing::ElementsAre;
using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::Not;

LabelList one_template(const std::string& text) {
  LabelList list;
  encode_labels({{"t", text}}, list);
  return list;
}

// Returns the error if the template is refused.
std::string expanded(const std::string& text, double value = 0) {
  const LabelList list = one_template(text);
  if (const auto valid = AlertTemplates::check(list, true); !valid) return valid.error().message();
  const Labels labels = {{"app", "my shop"}, {"host", "web1:80"}};
  LabelMap out;
  AlertTemplates::parse(list, net::MemoryMeter::unlimited())
      ->expand({.labels = labels, .value = value, .external_url = "http://l"}, "...", out);
  return out["t"];
}

// `promtool test rules` gives the same texts.
TEST(AlertTemplate, ExpandsLikePrometheus) {
  const std::string numbers =
      "{{ humanize $value }}|{{ $value | humanize1024 }}|{{ humanizeDuration .Value }}|"
      R"({{ humanizePercentage $value }}|{{ printf "%.2f %.3g" $value $value }})";
  EXPECT_EQ(expanded(numbers, 0), "0|0|0s|0%|0.00 0");
  EXPECT_EQ(expanded(numbers, 0.012345678), "12.35m|0.01235|12.35ms|1.235%|0.01 0.0123");
  EXPECT_EQ(expanded(numbers, 59.5), "59.5|59.5|59.5s|5950%|59.50 59.5");
  EXPECT_EQ(expanded(numbers, -3725), "-3.725k|-3.638ki|-1h 2m 5s|-3.725e+05%|-3725.00 -3.72e+03");
  EXPECT_EQ(expanded(numbers, 1234567),
            "1.235M|1.177Mi|14d 6h 56m 7s|1.235e+08%|1234567.00 1.23e+06");
  EXPECT_EQ(expanded(R"({{ $labels }} {{ index $labels "app" | title }}{{ $externalLabels.x }})"),
            "map[app:my shop host:web1:80] My Shop");
  EXPECT_EQ(
      expanded(
          "{{ $externalURL }}/{{ urlquery .Labels.app }}/{{ $labels.host | stripPort | toUpper }}"),
      "http://l/my+shop/WEB1");
  EXPECT_EQ(expanded(R"({{ if match "^w" $labels.host }})"
                     R"({{ reReplaceAll "(.):.*" "-$1" $labels.host }}{{ end }})"),
            "web-1");
}

TEST(AlertTemplate, TemplatesOfVersion1KeepTheirText) {
  const std::string basic = "{{$value}} {{ .Labels.app }}{{ $labels.none }} }}";
  EXPECT_EQ(expanded(basic, 12345678901.27), "12345678901.27 my shop }}");
  EXPECT_TRUE(AlertTemplates::are_basic(one_template(basic)));
  EXPECT_FALSE(AlertTemplates::are_basic(one_template("{{ $labels }}")));
}

TEST(AlertTemplate, UnknownNamesAndValuesInLabelsAreRefused) {
  EXPECT_THAT(expanded("{{ $value | humanise }}"), HasSubstr("t: 'humanise' is not supported"));
  EXPECT_THAT(expanded("{{ .host }}"), HasSubstr("use $labels"));
  EXPECT_FALSE(AlertTemplates::check(one_template("{{ if gt $value 1.0 }}x{{ end }}"), false));
  std::string patterns;
  for (int i = 0; i < 20; ++i) patterns += R"({{ match "a" "b" }})";
  EXPECT_THAT(expanded(patterns), HasSubstr("fewer"));
}

TEST(AlertTemplate, FailingOrExpensiveTemplateIsSentAsWritten) {
  for (const std::string text : {"{{ humanize $labels.app }}", R"({{ repeat 99999 "abc" | len }})",
                                 R"({{ repeat 9999 "a" | count "a" }})"}) {
    EXPECT_EQ(expanded(text), text);
  }
  EXPECT_EQ(expanded(R"({{ trunc 1 "é" }})"), "\\xc3");
}

TEST(AlertTemplate, FormattingAllLabelsCountsAsWork) {
  std::string text;
  for (int i = 0; i < 20; ++i) text += "{{if $labels}}x{{end}}";
  EXPECT_EQ(expanded(text), std::string(20, 'x'));
  const LabelList list = one_template(text);
  const Labels labels = {{"long", std::string(20'000, 'a')}};
  LabelMap out;
  AlertTemplates::parse(list, net::MemoryMeter::unlimited())
      ->expand({.labels = labels}, "...", out);
  EXPECT_EQ(out["t"], text);
}

class NotificationTest : public ::testing::Test {
 protected:
  NotificationTest() {
    rule.set_samples(2);
    leader.receive = [this](const Delivery& delivery) {
      const auto send = [&](const OutboundRequest& request) {
        bodies[delivery.receiver->name()].push_back(boost::json::parse(request.body.value_or("")));
        return Result<void>();
      };
      EXPECT_TRUE(send_notification(delivery,
                                    compile_rule(delivery.notification.rule(), {}).value(),
                                    {.public_url = "http://l/", .send = send}));
      return response;
    };
  }

  void pass(Duration time) {
    leader.settle();
    cluster.now += time;
    leader.settle();
  }
  void notify(const std::string& name, schema::AlertReceiver::Kind kind) {
    cluster.add_receiver(name, kind);
    rule.add_receivers(name);
  }
  // For each alert of the receiver's last request.
  std::vector<std::string> samples(const std::string& receiver = "hook") {
    const boost::json::value& body = bodies.at(receiver).back();
    std::vector<std::string> all;
    for (const auto& alert : (body.is_array() ? body : body.at("alerts")).as_array()) {
      const auto* const text = alert.at("annotations").as_object().if_contains("samples");
      all.emplace_back(text == nullptr ? "" : text->as_string().c_str());
    }
    return all;
  }
  std::vector<std::string> samples_of(const std::string& query) {
    rule.mutable_query()->set_text(query);
    cluster.put(rule);
    pass(kMinute);
    return samples();
  }

  std::optional<Error> response;
  Cluster cluster;
  Leader leader{cluster};
  schema::AlertRule rule = make_rule("r", "error | stats count() by host", kHour);
  std::map<std::string, std::vector<boost::json::value>> bodies;
};

TEST_F(NotificationTest, EveryReceiverGetsLinesAndLinkButTheStoreDoesNot) {
  notify("manager", schema::AlertReceiver::ALERTMANAGER);
  notify("chat", schema::AlertReceiver::SLACK);
  for (const char* line : {"error old", "error s3cret", "\x1b[31merror ```\n<!here>", "fine"})
    cluster.add_line(line, "a");
  cluster.add_line("error late", "a", kDay);
  cluster.add_line("error " + std::string(600, 'x'), "b");
  EXPECT_THAT(
      samples_of(rule.query().text()),
      ElementsAre("error s3cret\nerror ``` <!here>", "error " + std::string(503, 'x') + "..."));
  EXPECT_EQ(samples("manager"), samples());
  const char* const link =
      "http://l/#streams=app&q=%28error%29%20AND%20%22host%22%3D%22a%22&"
      "since=2024-10-03T23:01:00.000000Z&until=2024-10-04T00:01:00.000000Z&alert=r";
  EXPECT_EQ(bodies["hook"].at(0).at("alerts").at(0).at("generatorURL"), link);
  EXPECT_EQ(bodies["manager"].at(0).at(0).at("generatorURL"), link);
  EXPECT_THAT(
      bodies["chat"].at(0).at("text").as_string().c_str(),
      HasSubstr("&amp;alert=r|Open in Lignum>\n```error s3cret\nerror ''' &lt;!here&gt;```\n"));
  EXPECT_THAT(cluster.log, Each(Not(HasSubstr("s3cret"))));
}

TEST_F(NotificationTest, LinesBelongToTheirSeriesWhateverItsLabel) {
  const std::vector<std::string> hosts = {"", "*", R"(a\"b)", "c\nd", std::string(300, 'e'), "f"};
  for (const std::string& host : hosts) cluster.add_line("error " + host.substr(0, 1), host);
  EXPECT_THAT(samples_of("error OR x | stats count() by host"),
              ElementsAre("error", "error *", "error a", "error c", "error e", ""));
}

TEST_F(NotificationTest, SeriesThatABurstHidesGetsItsLines) {
  cluster.add_line("error 1", "a");
  for (int i = 0; i < 300; ++i) cluster.add_line("error" + std::string(1000, ' '), "b");
  cluster.add_line("error 2", "a");
  cluster.add_line("error 3", "b");
  EXPECT_THAT(samples_of(rule.query().text()), ElementsAre("error 1\nerror 2", "error\nerror 3"));
}

TEST_F(NotificationTest, StagesBeforeTheAggregationSelectTheLines) {
  for (const char* line : {"got 500 x", "got 200 x", "got 503 y"}) cluster.add_line(line, "a");
  EXPECT_THAT(
      samples_of(
          R"(| extract "got <code> <p>" | where code>=500 | stats count() by p, _stream, level)"),
      ElementsAre("got 500 x", "got 503 y"));
}

TEST_F(NotificationTest, RenamedLabelSelectsItsLines) {
  for (const char* line : {"from=a to=b", "from=b to=a"}) cluster.add_line(line, "a");
  EXPECT_THAT(samples_of("| stats count() by from, to | rename to as from, from as peer"),
              ElementsAre("from=b to=a", "from=a to=b"));
}

TEST_F(NotificationTest, LatencyShowsTheLinesAboveTheThreshold) {
  for (const char* line : {"ms=900 t=1s", "ms=9 t=15m", "ms=5 t=700ms", "other"})
    cluster.add_line(line, "a");
  rule.mutable_query()->set_threshold(500);
  EXPECT_THAT(samples_of("| stats p99(ms)"), ElementsAre("ms=900 t=1s"));
  rule.set_name("unit");
  EXPECT_THAT(samples_of("| stats max(duration(t))"), ElementsAre("ms=9 t=15m"));
  rule.set_name("sum");
  EXPECT_THAT(samples_of("| stats sum(ms)"), ElementsAre("ms=9 t=15m\nms=5 t=700ms"));
}

TEST_F(NotificationTest, RatioShowsTheMaskedLinesOfItsCondition) {
  for (const char* line : {"code=500 pin=1234", "code=200"}) cluster.add_line(line, "a");
  EXPECT_THAT(
      samples_of(R"x(| mask "pin=(\d+)" | stats count() as all, count() if (code>=500) as bad )x"
                 "| math bad / all as share | fields share"),
      ElementsAre("code=500 pin=***"));
}

TEST_F(NotificationTest, LogqlStagesSelectTheLines) {
  for (const char* line : {"code=500 p=x", "code=200 p=x", "code=503 p=y"})
    cluster.add_line(line, "a");
  rule.mutable_query()->set_logql(true);
  EXPECT_THAT(samples_of(R"(sum by (host, p) (rate({stream="app"} | logfmt | code>=500 [5m])))"),
              ElementsAre("code=500 p=x", "code=503 p=y"));
}

TEST_F(NotificationTest, LogqlSeriesWithoutALabelGetsOnlyItsLines) {
  for (const char* line : {"n=1", "n=2 p=x"}) cluster.add_line(line, "a");
  rule.mutable_query()->set_logql(true);
  EXPECT_THAT(samples_of(R"(sum by (p) (rate({stream="app"} | logfmt [5m])) > 0)"),
              ElementsAre("n=1", "n=2 p=x"));
}

TEST_F(NotificationTest, LogqlAlternativeDoesNotShowTheLinesOfTheOther) {
  for (const char* host : {"a", "b"}) cluster.add_line("error", host);
  rule.mutable_query()->set_logql(true);
  EXPECT_THAT(samples_of(R"(sum(rate({host="a"}[5m])) > 9 or sum(rate({host="b"}[5m])) > 0)"),
              ElementsAre(HasSubstr("a single selector")));
  EXPECT_EQ(bodies["hook"].at(0).at("alerts").at(0).at("generatorURL"), "http://l/#/alerts/r");
}

TEST_F(NotificationTest, AbsenceShowsTheLastLines) {
  rule.mutable_query()->set_condition(schema::AlertQuery::ABSENT);
  rule.mutable_query()->set_window_ms(to_millis(kMinute));
  cluster.add_line("done 1", "a");
  cluster.now += kMinute;
  EXPECT_THAT(samples_of("done"), ElementsAre("done 1"));
}

TEST_F(NotificationTest, RepetitionsLoseErasedAndForbiddenLines) {
  notify("manager", schema::AlertReceiver::ALERTMANAGER);
  cluster.add_line("error s3cret", "a");
  samples_of("error");
  cluster.lines.front().message = "error";
  pass(kMinute);
  EXPECT_THAT(samples("manager"), ElementsAre("error s3cret"));
  ASSERT_TRUE(leader.evaluator.erase("s3cret", {.wall = cluster.now, .monotonic = {}}));
  pass(kMinute);
  EXPECT_THAT(samples("manager"), ElementsAre("error"));
  cluster.permissions = "other";
  pass(kKeepSamplesFor);
  EXPECT_THAT(samples("manager"), ElementsAre(EndsWith("may not read it)")));
}

TEST_F(NotificationTest, RetriesLoseErasedLinesAndThoseOfAnEarlierQuery) {
  response = Error(Errc::kUnavailable, "the receiver is down");
  cluster.add_line("error s3cret", "a");
  EXPECT_THAT(samples_of("error"), ElementsAre("error s3cret"));
  cluster.lines.front().message = "error pin=1234";
  pass(kMinute);
  EXPECT_THAT(samples(), ElementsAre("error pin=1234"));
  EXPECT_THAT(samples_of(R"x(error | mask "pin=(\d+)")x"), ElementsAre(""));
}

TEST_F(NotificationTest, RepetitionReadsLateLinesAgain) {
  schema::AlertRuleState state;
  *state.mutable_rule() = rule;
  state.add_series()->set_notified(true);
  SampleCache cache;
  for (const MonotonicTime now : {MonotonicTime(), MonotonicTime(kRepeatAlertsEvery)}) {
    cache.expire(now);
    ASSERT_TRUE(cache.must_wait(state, nullptr, {.due_since = now, .fresh_since = {}}, now));
    cache.on_result(std::move(cache.take_work().reads.at(0)));
    cache.expire(now);
    EXPECT_FALSE(cache.must_wait(state, nullptr, {.due_since = now, .fresh_since = {}}, now));
  }
}

TEST_F(NotificationTest, SlowReadsDelayAHundredRulesByTwoSecondsAndOthersNotAtAll) {
  leader.reads_samples = false;
  for (int i = 0; i < 100; ++i) {
    rule.set_name(fmt::format("r{}", i));
    cluster.put(rule);
  }
  cluster.put(make_rule("without", "error", kHour));
  cluster.add_line("error", "a");
  pass(kMinute);
  EXPECT_EQ(bodies["hook"].size(), 1);
  pass(2 * kSecond);
  EXPECT_EQ(bodies["hook"].size(), 101);
  EXPECT_THAT(samples(), ElementsAre("(no sample lines: they were not read in time)"));
}

}  // namespace
}  // namespace lignum::server::alerts::model::notification_test
