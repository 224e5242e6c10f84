// Tests that every mutating command distinguishes a definite failure from an unknown outcome, in
// both its exit code and its message.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <filesystem>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "net/proto/client.pb.h"
#include "tests/e2e/support/reply_dropping_proxy.h"

namespace lignum::cluster::unknown_outcome_test {
namespace {

using testing::HasSubstr;
using testing::Not;

constexpr int kUnavailable = 5;
constexpr int kUnknown = 8;

struct Command {
  std::string name;
  std::vector<std::string> words;
  std::function<bool(const wire::Request&)> request;
  // True if a retry can determine the outcome of the first attempt.
  bool settles = true;
};

class Outcome : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(node_.start()) << node_.errors();
    write_file(input_, "a line\n");
  }

  // Recreates the stream "app" with one record.
  void renew_stream() const {
    static_cast<void>(node_.logctl({"streams", "delete", "new", "--yes"}));
    static_cast<void>(node_.logctl({"streams", "delete", "app", "--yes"}));
    ASSERT_EQ(node_.logctl({"streams", "create", "app", "--shards", "1"}).exit_code, 0);
    ASSERT_EQ(node_.logctl({"append", "app"}, "the first\n").exit_code, 0);
  }

  [[nodiscard]] std::vector<Command> commands() const {
    const std::string file = input_.string();
    return {
        {.name = "create",
         .words = {"streams", "create", "new"},
         .request = &wire::Request::has_create_stream},
        {.name = "trim",
         .words = {"streams", "trim", "app/0", "--before", "1", "--yes"},
         .request = &wire::Request::has_trim},
        {.name = "erase",
         .words = {"erase", "app", "--query", "first", "--yes"},
         .request = &wire::Request::has_erase},
        {.name = "delete",
         .words = {"streams", "delete", "app", "--yes"},
         .request = &wire::Request::has_delete_stream,
         .settles = false},
        {.name = "policy",
         .words = {"policies", "add", "other*", "--shards", "1"},
         .request = &wire::Request::has_documents,
         .settles = false},
        {.name = "cordon",
         .words = {"nodes", "cordon", "1"},
         .request = &wire::Request::has_cordon_node,
         .settles = true},
        {.name = "log level",
         .words = {"nodes", "log-level", "info"},
         .request = &wire::Request::has_set_log_level,
         .settles = false},
        {.name = "append",
         .words = {"append", "app", "--deadline", "1s", file},
         .request = &wire::Request::has_append},
        {.name = "conditional append",
         .words = {"append", "app/0", "--expect-offset", "1", "--deadline", "1s", file},
         .request = &wire::Request::has_append},
    };
  }

  static RunResult run_at(std::uint16_t port, std::vector<std::string> words) {
    words.insert(words.begin(),
                 {"logctl", "--endpoints", "127.0.0.1:" + std::to_string(port), "--timeout", "1s"});
    return run({.command = std::move(words), .environment = {"LOGCTL_CONFIG=/nonexistent"}});
  }

  Node node_;
  TemporaryDirectory here_;
  const std::filesystem::path input_ = here_.path() / "input";
};

TEST_F(Outcome, IsUnknownWhenReplyIsLost) {
  for (const Command& command : commands()) {
    for (const auto manner : {ReplyDroppingProxy::DropMode::kSilence,
                              ReplyDroppingProxy::DropMode::kClosedConnection}) {
      renew_stream();
      const ReplyDroppingProxy proxy(
          {.node = node_.port(), .manner = manner, .strikes = command.request});
      const auto result = run_at(proxy.port(), command.words);
      EXPECT_EQ(result.exit_code, kUnknown) << command.name << ": " << result.err;
      EXPECT_THAT(result.err, HasSubstr("may or may not ")) << command.name;
      EXPECT_GE(proxy.struck(), 1U) << command.name;
    }
  }
}

// The first attempt succeeded. The retry must detect this, and neither report a conflict nor append
// a duplicate.
TEST_F(Outcome, IsResolvedByRetryWhenOneReplyIsLost) {
  for (const Command& command : commands()) {
    if (!command.settles) continue;
    renew_stream();
    const ReplyDroppingProxy proxy({.node = node_.port(),
                                    .manner = ReplyDroppingProxy::DropMode::kClosedConnection,
                                    .strikes = command.request,
                                    .count = 1});
    const auto result = run_at(proxy.port(), command.words);
    EXPECT_EQ(result.exit_code, 0) << command.name << ": " << result.err;
    EXPECT_EQ(proxy.struck(), 1U) << command.name;
    if (command.words.front() == "append") {
      EXPECT_EQ(node_.logctl({"read", "app", "-o", "cat"}).out, "the first\na line\n");
    }
  }
}

TEST_F(Outcome, IsDefiniteFailureWhenNodeIsUnreachable) {
  node_.kill();
  for (const Command& command : commands()) {
    const auto result = run_at(node_.port(), command.words);
    EXPECT_EQ(result.exit_code, kUnavailable) << command.name << ": " << result.err;
    EXPECT_THAT(result.err, Not(HasSubstr("may or may not"))) << command.name;
  }
}

// The connection fails before the command sends its mutating request.
TEST_F(Outcome, IsDefiniteFailureWhenRequestWasNotSent) {
  renew_stream();
  const ReplyDroppingProxy proxy({.node = node_.port(),
                                  .manner = ReplyDroppingProxy::DropMode::kClosedConnection,
                                  .strikes = &wire::Request::has_describe_stream});
  for (const std::vector<std::string>& words :
       {std::vector<std::string>{"streams", "trim", "app/0", "--before", "1", "--yes"},
        std::vector<std::string>{"append", "app", input_.string()}}) {
    const auto result = run_at(proxy.port(), words);
    EXPECT_EQ(result.exit_code, kUnavailable) << result.err;
    EXPECT_THAT(result.err, Not(HasSubstr("may or may not")));
  }
}

}  // namespace
}  // namespace lignum::cluster::unknown_outcome_test
