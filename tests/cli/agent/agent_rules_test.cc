#include "cli/agent/agent_rules.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <string_view>

#include "cli/agent/delivery.h"
#include "net/client/client.h"
#include "net/ingest/rule_runner.h"
#include "raft/base/error.h"

namespace lignum::cli::agent_rules_test {
namespace {

TEST(Delivery, DroppedLineCountsOnlyAfterEarlierRecordsAreAcknowledged) {
  Delivery delivery;
  delivery.skip({.position = 10});
  EXPECT_EQ(delivery.state().advances, 1U);
  delivery.start();
  delivery.skip({.position = 30});
  delivery.start();
  delivery.skip({.position = 50});
  EXPECT_EQ(delivery.positions().at(0), 10U);
  delivery.finish({.position = 20}, AppendAck{});
  EXPECT_EQ(delivery.positions().at(0), 30U);
  delivery.finish({.position = 40}, fail(Errc::kUnavailable, "down"));
  delivery.skip({.position = 60});
  EXPECT_EQ(delivery.positions().at(0), 30U);

  delivery.restart();
  delivery.start();
  delivery.finish({.position = 40}, AppendAck{});
  EXPECT_EQ(delivery.positions().at(0), 40U);
}

class AgentRulesTest : public ::testing::Test {
 protected:
  void serve(const std::string& filter) {
    reply_ =
        AgentRules::Definitions{{.name = "r", .streams = {"*"}, .query = filter, .drop = true}};
  }
  void refresh() {
    now_ += AgentRules::kFetchEvery;
    rules_.poll(now_);
    rules_.wait();
    rules_.poll(now_);
  }
  bool drops(std::string_view line) {
    Record record{.value = to_bytes(line)};
    return rules_.runner()->apply(record, {}).value() == ingest::RuleRunner::Outcome::kDropped;
  }

  Result<AgentRules::Definitions> reply_;
  Result<void> prepared_;
  std::string told_;
  AgentRules::Clock::time_point now_;
  AgentRules rules_{{.stream = "app",
                     .fetch = [this] { return reply_; },
                     .prepare = [this] { return prepared_; },
                     .tell = [this](std::string_view text) { told_ += text; }}};
};

TEST_F(AgentRulesTest, KeepsItsRulesWhileRequestsFail) {
  serve("old");
  ASSERT_TRUE(rules_.load(now_));
  reply_ = fail(Errc::kUnavailable, "down");
  refresh();
  refresh();
  EXPECT_TRUE(rules_.status() && drops("old"));
  EXPECT_THAT(told_, ::testing::HasSubstr("cannot check for new ingest rules: down"));
  EXPECT_FALSE(rules_.load(now_));
  serve("new");
  refresh();
  EXPECT_TRUE(drops("new") && !drops("old"));
}

TEST_F(AgentRulesTest, StopsWhileARuleIsUnusable) {
  ASSERT_TRUE(rules_.load(now_));
  serve("(");
  refresh();
  EXPECT_FALSE(rules_.status());
  serve("a");
  prepared_ = fail(Errc::kIo, "cannot store the key");
  refresh();
  EXPECT_FALSE(rules_.status());
  prepared_ = {};
  refresh();
  EXPECT_TRUE(rules_.status() && drops("a"));
}

}  // namespace
}  // namespace lignum::cli::agent_rules_test
