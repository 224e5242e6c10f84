// Tests `service | logctl append app`. Regardless of the input and of node failures, append must
// not lose a line, nor exit before the service does, which would break the service's pipe.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>

#include <chrono>
#include <cstddef>
#include <filesystem>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"

namespace lignum::cluster::append_pipe_test {
namespace {

using testing::HasSubstr;
using testing::Not;

constexpr int kUnavailable = 5;
constexpr int kUnknown = 8;
constexpr int kInterrupted = 130;
// Signals that arrive closer together than this count as one.
constexpr std::chrono::milliseconds kBetweenSignals{300};

class Pipe : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(node_.start()) << node_.errors();
    ASSERT_EQ(node_.logctl({"streams", "create", "app", "--shards", "1"}).exit_code, 0);
  }

  // Returns the options for an append process that prints its acknowledgements.
  [[nodiscard]] ProcessOptions append(std::vector<std::string> flags = {}) const {
    std::vector<std::string> command = {"logctl", "--endpoints", node_.endpoint(), "append", "app",
                                        "-o",     "json"};
    command.insert(command.end(), flags.begin(), flags.end());
    return {.command = std::move(command),
            .environment = {"LOGCTL_CONFIG=/nonexistent"},
            .errors = errors()};
  }
  [[nodiscard]] std::filesystem::path errors() const { return here_.path() / "errors"; }
  [[nodiscard]] std::string records() const {
    return node_.logctl({"read", "app", "-o", "cat"}).out;
  }
  static std::string ack(int line) { return "\"line\":" + std::to_string(line) + ","; }
  // Waits until `words` appear on the standard error of append.
  [[nodiscard]] bool printed(Process& process, std::string_view words) const {
    const auto until = std::chrono::steady_clock::now() + kPatience;
    while (read_file(errors()).find(words) == std::string::npos) {
      if (std::chrono::steady_clock::now() > until) return false;
      if (process.wait(std::chrono::milliseconds(20))) return false;
    }
    return true;
  }

  Node node_;
  TemporaryDirectory here_;
};

int count_of(std::string_view text, std::string_view words) {
  int count = 0;
  for (auto at = text.find(words); at != std::string_view::npos; at = text.find(words, at + 1)) {
    ++count;
  }
  return count;
}

TEST_F(Pipe, ContinuesAfterInvalidLines) {
  Process process(append({"--json"}));
  ASSERT_TRUE(process.write("{\"level\":\"info\",\"msg\":\"up\"}\n"));
  ASSERT_TRUE(process.read_until(ack(1)));
  ASSERT_TRUE(process.write("panic: index out of range\n"));
  ASSERT_TRUE(process.read_until(ack(2)));
  ASSERT_TRUE(process.write("{\"msg\":\"order\",\"req\":1,\"req\":2}\n" +
                            std::string(std::size_t{2} << 20, 'x') + "\n{\"msg\":\"\xF6\"}\n" +
                            "{\"msg\":\"bye\"}\n"));
  process.exchange("");
  EXPECT_EQ(process.wait()->exit_code, 0);
  EXPECT_THAT(records(), testing::StartsWith("up\npanic: index out of range\norder\nxxx"));
  EXPECT_THAT(records(), testing::EndsWith("x\n\xF6\nbye\n"));
  const std::string said = read_file(errors());
  EXPECT_THAT(said, HasSubstr("2 lines stored as text, with the reason in parse_error; first: "
                              "line 2 of standard input: not JSON: "));
  EXPECT_THAT(said, HasSubstr("1 line over the record limit, stored in 3 parts; first: line 4"));
  EXPECT_THAT(said,
              HasSubstr("1 line with text that is not UTF-8, stored unchanged; first: line 5"));
}

TEST_F(Pipe, PrintsAcknowledgementsWhileOtherRecordsArePending) {
  Process process(append({"--batch-size", "1KiB", "--linger", "1h"}));
  // The first line fills a batch. The second lingers until the end of the input.
  const std::string first = std::string(2000, 'x') + "\n";
  ASSERT_TRUE(process.write(first + "second\n"));
  ASSERT_TRUE(process.read_until(ack(1)));
  EXPECT_EQ(records(), first);
  process.exchange("");
  EXPECT_EQ(process.wait()->exit_code, 0);
  EXPECT_EQ(records(), first + "second\n");
}

TEST_F(Pipe, WaitsForNodeAtStartup) {
  node_.kill();
  Process process(append());
  // The input exceeds the capacity of a pipe.
  std::string lines;
  for (int i = 0; i < 20'000; ++i) lines += "line " + std::to_string(i) + "\n";
  ASSERT_TRUE(process.write(lines));
  ASSERT_TRUE(printed(process, "append is waiting for a node"));
  ASSERT_TRUE(node_.start()) << node_.errors();
  ASSERT_TRUE(process.read_until(ack(20'000)));
  process.exchange("");
  EXPECT_EQ(process.wait()->exit_code, 0);
  EXPECT_EQ(records(), lines);
  EXPECT_THAT(read_file(errors()), HasSubstr("a node replied; append continues"));
}

TEST_F(Pipe, ResumesAfterOutage) {
  Process process(append());
  ASSERT_TRUE(process.write("one\n"));
  ASSERT_TRUE(process.read_until(ack(1)));
  node_.kill();
  ASSERT_TRUE(process.write("two\n"));
  ASSERT_TRUE(printed(process, "append is waiting"));
  ASSERT_TRUE(process.write("three\n"));
  ASSERT_TRUE(node_.start()) << node_.errors();
  ASSERT_TRUE(process.read_until(ack(3)));
  ASSERT_TRUE(printed(process, "appending resumed"));
  process.exchange("four\n");
  EXPECT_EQ(process.wait()->exit_code, 0);
  EXPECT_EQ(records(), "one\ntwo\nthree\nfour\n");
  EXPECT_EQ(count_of(read_file(errors()), "append is waiting"), 1);
}

// Backpressure blocks the service while the node is down, and none of its output is lost.
TEST_F(Pipe, LosesNothingWhenOutageExceedsBuffer) {
  const std::string service =
      "x=$(head -c 100000 /dev/zero | tr '\\0' x); echo first; read go; "
      "i=0; while [ $i -lt 900 ]; do echo \"$i $x\"; i=$((i+1)); done";
  Process process({.command = {"/bin/sh", "-c",
                               "{ " + service + "; } | '" LIGNUM_BIN_DIR "/logctl' --endpoints " +
                                   node_.endpoint() + " append app -o json"},
                   .errors = errors()});
  ASSERT_TRUE(process.read_until(ack(1)));
  node_.kill();
  ASSERT_TRUE(process.write("go\n"));
  ASSERT_TRUE(printed(process, "append is waiting"));
  ASSERT_TRUE(node_.start()) << node_.errors();
  process.exchange("");
  EXPECT_EQ(process.wait()->exit_code, 0);
  std::string offsets;
  for (int i = 0; i <= 900; ++i) offsets += std::to_string(i) + "\n";
  EXPECT_EQ(node_.logctl({"read", "app", "--format", "%o\n"}).out, offsets);
  EXPECT_THAT(node_.logctl({"tail", "app", "-n", "1", "-o", "cat"}).out,
              testing::StartsWith("899 xxx"));
}

TEST_F(Pipe, FailsAtDeadlineAfterEndOfInput) {
  node_.kill();
  const auto result = run(append({"--deadline", "300ms"}), "lost\n");
  EXPECT_EQ(result.exit_code, kUnavailable);
  EXPECT_THAT(result.err, HasSubstr("nothing was appended: "));
  EXPECT_THAT(result.err, HasSubstr("Connection refused"));
}

TEST_F(Pipe, DeadlineFailsOneRecordAndContinues) {
  Process process(append({"--deadline", "2s"}));
  ASSERT_TRUE(process.write("one\n"));
  ASSERT_TRUE(process.read_until(ack(1)));
  node_.kill();
  ASSERT_TRUE(process.write("two\n"));
  ASSERT_TRUE(printed(process, "a record could not be appended: "));
  ASSERT_TRUE(node_.start()) << node_.errors();
  ASSERT_TRUE(process.write("three\n"));
  ASSERT_TRUE(process.read_until(ack(3)));
  process.exchange("");
  // Line 2 may have been sent to the dying node, in which case its outcome is unknown.
  const int exit_code = process.wait()->exit_code;
  const bool unknown = exit_code == kUnknown;
  EXPECT_EQ(exit_code, unknown ? kUnknown : kUnavailable);
  EXPECT_THAT(read_file(errors()), HasSubstr(unknown ? "line 2 of standard input may or may not be"
                                                     : "line 2 of standard input is not appended"));
  EXPECT_EQ(records(), "one\nthree\n");
}

// Ctrl-C signals both ends of the pipe, and the service still writes its final lines.
TEST_F(Pipe, AppendsFinalLinesAfterFirstSignal) {
  for (const int signal : {SIGINT, SIGTERM}) {
    Process process(append());
    ASSERT_TRUE(process.write("one\n"));
    ASSERT_TRUE(process.read_until(ack(1)));
    process.send_signal(signal);
    EXPECT_FALSE(process.wait(kBetweenSignals));
    ASSERT_TRUE(process.write("shutting down\n"));
    process.exchange("bye\n");
    EXPECT_EQ(process.wait()->exit_code, 0);
    EXPECT_THAT(records(), testing::EndsWith("one\nshutting down\nbye\n"));
  }
}

TEST_F(Pipe, ExitsOnSecondSignal) {
  Process process(append());
  ASSERT_TRUE(process.write("one\nhalf"));
  ASSERT_TRUE(process.read_until(ack(1)));
  process.send_signal(SIGINT);
  EXPECT_FALSE(process.wait(kBetweenSignals));
  process.send_signal(SIGINT);
  const auto ending = process.wait();
  ASSERT_TRUE(ending);
  EXPECT_EQ(ending->exit_code, kInterrupted);
  EXPECT_THAT(read_file(errors()), HasSubstr("1 record appended"));
  EXPECT_THAT(records(), Not(HasSubstr("half")));
}

}  // namespace
}  // namespace lignum::cluster::append_pipe_test
