// A text that is erased from the rules is neither stored nor sent again.

#include "server/alerts/redactor.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <optional>
#include <string>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/state_log.h"
#include "tests/server/alerts/simulation.h"

namespace lignum::server::alerts::model::redactor_test {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

class RedactionTest : public ::testing::Test {
 protected:
  RedactionTest() {
    leader.receive = [this](const Delivery& delivery) -> std::optional<Error> {
      if (!receiver_is_up) return Error(Errc::kUnavailable, "down");
      sent += delivery.notification.SerializeAsString();
      return std::nullopt;
    };
  }

  void pass_minute() {
    leader.settle();
    cluster.now += kMinute;
    leader.settle();
  }
  // Erases all records, and the text from the rules. Returns what is stored and sent from then on.
  std::string after_erasing(const std::string& text) {
    cluster.lines.clear();
    EXPECT_TRUE(leader.evaluator.erase(
        text, {.wall = cluster.now, .monotonic = MonotonicTime(cluster.now - kStart)}));
    const auto checkpoint = find_checkpoint(cluster, cluster.open().value()).value();
    receiver_is_up = true;
    pass_minute();
    pass_minute();
    std::string all = sent;
    for (std::size_t at = checkpoint.value(); at < cluster.log.size(); ++at) all += cluster.log[at];
    return all;
  }

  Cluster cluster;
  Leader leader{cluster};
  bool receiver_is_up = false;
  std::string sent;
};

TEST_F(RedactionTest, WaitingNotificationsAreDeliveredWithPlaceholders) {
  cluster.put(make_rule("kept", "| stats count() by host", kHour));
  cluster.put(make_rule("deleted", "hunter2 | stats count() by host", kHour));
  for (const char* host : {"hunter2", "my hunter2", "web1"}) cluster.add_line("hunter2", host);
  pass_minute();
  cluster.remove("deleted");
  EXPECT_THAT(after_erasing("hunter2"), Not(HasSubstr("hunter2")));
  for (const char* text : {"[erased 1]", "[erased 2]", "web1", "kept", "deleted"}) {
    EXPECT_THAT(sent, HasSubstr(text));
  }
  EXPECT_EQ(leader.evaluator.status().states->at("kept")->series_size(), 0);
}

TEST_F(RedactionTest, SecondErasureKeepsTheSeriesOfTheFirst) {
  schema::AlertLogEntry entry;
  for (const char* text : {"hunter2", "swordfish"}) {
    entry.mutable_state()->add_series()->add_labels()->set_value(text);
    EXPECT_TRUE(Redactor(text, *cluster.rules()).redact(entry));
  }
  ASSERT_EQ(entry.state().series_size(), 2);
  EXPECT_EQ(entry.state().series(1).labels(0).value(), "[erased 2]");
}

TEST_F(RedactionTest, FindsTextThatLabelHasCutOrEscaped) {
  schema::AlertRule rule = make_rule("m", "| stats count() by host", kMinute);
  rule.mutable_query()->set_metric(true);
  cluster.put(rule);
  const std::string secret = "token\nabc-SECRET" + std::string(400, 'x');
  cluster.add_line("", "Bearer " + secret);
  cluster.add_line("", std::string(210, 'y') + secret);
  cluster.add_line("", "token\nabc-OTHER" + std::string(400, 'x'));
  pass_minute();
  const std::string stored = after_erasing(secret);
  EXPECT_THAT(stored, Not(HasSubstr("SECRET")));
  EXPECT_THAT(stored, HasSubstr("OTHER"));
}

TEST_F(RedactionTest, PipelineErrorNamesLineWithoutQuotingIt) {
  schema::AlertRule rule =
      make_rule("r", R"(sum_over_time({stream="app"} | logfmt | unwrap ms [1m]))", kMinute);
  rule.mutable_query()->set_logql(true);
  cluster.put(rule);
  cluster.add_line("ms=hunter2", "a");
  pass_minute();
  EXPECT_THAT(leader.evaluator.status().states->at("r")->error(),
              HasSubstr("SampleExtractionErr in the line at offset 0 of app/0"));
  EXPECT_THAT(cluster.log, ::testing::Each(Not(HasSubstr("hunter2"))));
}

TEST_F(RedactionTest, FindsTextInErrorsAndInNamesOfLabels) {
  schema::AlertLogEntry entry;
  entry.mutable_state()->set_error("several series match hunter2");
  entry.mutable_state()->add_outbox()->add_series()->set_error("hunter2");
  entry.mutable_state()->add_series()->add_labels()->set_name("hunter2");
  entry.add_events()->set_message("hunter2");
  Redactor redactor("hunter2", *cluster.rules());
  EXPECT_TRUE(redactor.redact(entry));
  EXPECT_THAT(entry.SerializeAsString(), Not(HasSubstr("hunter2")));
  EXPECT_FALSE(redactor.redact(entry));
}

TEST_F(RedactionTest, FindsTextInFormsThatRulesStore) {
  const auto finds = [this](const std::string& text, const char* name, const std::string& value) {
    schema::AlertLogEntry entry;
    schema::AlertLabel& label = *entry.add_events()->add_labels();
    label.set_name(name);
    label.set_value(value);
    Redactor redactor(text, *cluster.rules());
    const bool found = redactor.redact(entry);
    EXPECT_FALSE(redactor.redact(entry)) << text;
    return found;
  };
  EXPECT_TRUE(finds("7ann@example.com", "quota7ann_example_com", "5"));
  EXPECT_FALSE(finds("ann@example.com", "user", "ann_example_com"));
  EXPECT_FALSE(finds("?!e", "__error__", "5"));
  EXPECT_TRUE(finds("user=hunter2", "user", "hunter2"));
  EXPECT_FALSE(finds("user=hunter2", "user", "ann"));
  EXPECT_TRUE(finds("key: hunter2", "msg", R"(key: \x1b[1mhunter2\x1b[0m)"));
  EXPECT_TRUE(finds(R"(hun"ter2)", "msg", R"(hun\\\"ter2)"));
  const std::string quoted = "ms=\"" + std::string(100, 'x') + "...\" is not a number";
  EXPECT_TRUE(finds(std::string(150, 'x'), "details", quoted));
  EXPECT_FALSE(finds(std::string(150, 'y'), "details", quoted));
}

}  // namespace
}  // namespace lignum::server::alerts::model::redactor_test
