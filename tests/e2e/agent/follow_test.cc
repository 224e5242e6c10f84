// Tests `logctl follow`. Across rotations and kills of the agent or the node, every line must be
// appended exactly once.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/stat.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <filesystem>
#include <fstream>
#include <ios>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "tests/e2e/support/eventually.h"

namespace lignum::cluster::follow_test {
namespace {

namespace fs = std::filesystem;
using testing::HasSubstr;

constexpr int kRotatedMax = 40;

class Follow : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(node_.start()) << node_.errors();
    ASSERT_EQ(node_.logctl({"streams", "create", "app", "--shards", "1"}).exit_code, 0);
  }

  [[nodiscard]] std::unique_ptr<Process> start_agent(std::vector<std::string> flags = {}) const {
    std::vector<std::string> command = {"logctl",  "--endpoints", node_.endpoint(), "follow",
                                        log_,      "app",         "--state-file",   state_,
                                        "--field", "host=web1"};
    command.insert(command.end(), flags.begin(), flags.end());
    return std::make_unique<Process>(ProcessOptions{.command = std::move(command),
                                                    .environment = {"LOGCTL_CONFIG=/nonexistent"},
                                                    .errors = here_.path() / "errors"});
  }

  void write(int lines) {
    std::ofstream log(log_, std::ios::app);
    for (int i = 0; i < lines; ++i) {
      const std::string line = "line " + std::to_string(written_++) + "\n";
      log << line;
      expected_ += line;
    }
  }
  void shift() const {
    for (int i = kRotatedMax; i > 0; --i) {
      const std::string from = log_ + "." + std::to_string(i);
      if (fs::exists(from)) fs::rename(from, log_ + "." + std::to_string(i + 1));
    }
  }
  void rename() {
    // Missed files are ordered by their modification times, which are coarse. Without a later
    // write, this file could have the same time as its copy.
    if (fs::exists(log_ + ".1")) {
      while (fs::last_write_time(log_) <= fs::last_write_time(log_ + ".1")) write(1);
    }
    shift();
    fs::rename(log_, log_ + ".1");
  }
  void copy_and_truncate() const {
    shift();
    fs::copy_file(log_, log_ + ".1");
    fs::resize_file(log_, 0);
  }

  // Waits until `words` appear on the standard error of the agent.
  [[nodiscard]] bool tells(std::string_view words) const {
    return eventually([&] { return read_file(here_.path() / "errors").contains(words); });
  }
  [[nodiscard]] std::string records() const {
    return node_.logctl({"read", "app", "-o", "cat"}).out;
  }
  [[nodiscard]] std::string first_difference() const {
    const std::string found = records();
    const auto [have, want] = std::ranges::mismatch(found, expected_);
    const auto at = static_cast<std::size_t>(have - found.begin());
    const std::size_t from = found.rfind('\n', at) == std::string::npos ? 0 : found.rfind('\n', at);
    return found.substr(from, 60) + "\n... instead of ...\n" + expected_.substr(from, 60);
  }
  // Waits until `words` appear in the state file.
  [[nodiscard]] bool stores(std::string_view words) const {
    return eventually([&] { return fs::exists(state_) && read_file(state_).contains(words); });
  }
  // Waits until the agent has found the file that is currently at the log's path.
  [[nodiscard]] bool finds_log() const {
    struct stat status{};
    if (::stat(log_.c_str(), &status) != 0) return false;
    return stores("\"inode\":" + std::to_string(status.st_ino) + ",");
  }
  // Waits until the last written line has been appended.
  [[nodiscard]] bool caught_up() const {
    const std::string last = "line " + std::to_string(written_ - 1) + "\n";
    return eventually(
        [&] { return node_.logctl({"tail", "app", "-n", "1", "-o", "cat"}).out == last; });
  }

  Node node_;
  TemporaryDirectory here_;
  const std::string log_ = here_.path() / "app.log";
  const std::string state_ = here_.path() / "state";
  int written_ = 0;
  std::string expected_;
};

TEST_F(Follow, DeliversExactlyOnceAcrossKillsAndRotations) {
  constexpr int kRounds = 12;
  for (int round = 0; round < kRounds; ++round) {
    const auto agent = start_agent();
    write(2000);
    // Files that are rotated before the first scan are not followed.
    if (round == 0) ASSERT_TRUE(finds_log());
    // The delay varies, so that the agent has read none, some or all of the input.
    static_cast<void>(agent->wait(std::chrono::milliseconds(round * 15)));
    if (round % 2 == 0) {
      rename();
    } else {
      copy_and_truncate();
    }
    write(500);
    if (round % 4 == 3) {
      node_.kill();
      write(500);
      ASSERT_TRUE(node_.start()) << node_.errors();
    }
    static_cast<void>(agent->wait(std::chrono::milliseconds(round % 3 * 50)));
    agent->send_signal(SIGKILL);
    ASSERT_TRUE(agent->wait());
    // Rotates while no agent is running.
    if (round % 3 == 0) rename();
    write(10);
  }
  const auto agent = start_agent();
  ASSERT_TRUE(caught_up()) << read_file(here_.path() / "errors");
  agent->send_signal(SIGTERM);
  const auto ending = agent->wait();
  ASSERT_TRUE(ending);
  EXPECT_EQ(ending->exit_code, 0);
  // EXPECT_EQ would print all records.
  EXPECT_TRUE(records() == expected_) << first_difference();
}

TEST_F(Follow, ReportsOutageAndLosesNothing) {
  const auto agent = start_agent();
  write(1);
  ASSERT_TRUE(caught_up());
  node_.kill();
  write(1);
  ASSERT_TRUE(tells("follow is waiting"));
  // The agent must read these files, although they are deleted before the node returns.
  for (int i = 0; i < 3; ++i) {
    rename();
    write(100);
    ASSERT_TRUE(finds_log());
    fs::remove(log_ + ".1");
  }
  ASSERT_TRUE(node_.start()) << node_.errors();
  ASSERT_TRUE(caught_up());
  EXPECT_TRUE(records() == expected_);
  EXPECT_TRUE(tells("appending resumed"));
}

// containerd splits long lines and interleaves stdout and stderr.
TEST_F(Follow, DeliversSplitContainerLinesExactlyOnceAcrossKills) {
  const auto line = [&](std::string_view text) {
    std::ofstream(log_, std::ios::app) << "2026-12-19T10:00:00.123456789Z " << text << "\n";
  };
  for (int round = 0; round < 8; ++round) {
    const std::string number = std::to_string(round);
    const auto agent = start_agent();
    line("stdout F begin " + number);
    line("stdout P two parts ");
    line("stderr F other " + number);
    if (round == 0) ASSERT_TRUE(finds_log());
    static_cast<void>(agent->wait(std::chrono::milliseconds(round * 40)));
    if (round % 2 == 0) agent->send_signal(SIGKILL);
    line("stdout F of " + number);
    static_cast<void>(agent->wait(std::chrono::milliseconds(round * 40)));
    agent->send_signal(SIGKILL);
    ASSERT_TRUE(agent->wait());
    expected_ += fmt::format("begin {0}\ntwo parts of {0}\nother {0}\n", number);
  }
  const auto once = start_agent({"--once"});
  ASSERT_TRUE(once->wait());
  EXPECT_EQ(records(), expected_);
}

TEST_F(Follow, RecordsHaveSourceFields) {
  write(1);
  std::ofstream(log_, std::ios::app) << "java.lang.Error: x\n\tat a.B.c(B.java:1)\nno newline";
  const auto once = start_agent({"--once"});
  ASSERT_TRUE(once->wait());
  const std::string out = node_.logctl({"read", "app", "-o", "logfmt"}).out;
  EXPECT_THAT(out, HasSubstr("host=web1 file=" + log_ + " file_position="));
  EXPECT_EQ(records(), "line 0\njava.lang.Error: x\n\tat a.B.c(B.java:1)\nno newline\n");
  const auto second = start_agent({"--once"});
  EXPECT_EQ(second->wait()->exit_code, 0);
  fs::remove(log_);
  const auto third = start_agent({"--once"});
  EXPECT_EQ(third->wait()->exit_code, 7);
  EXPECT_TRUE(tells("there is no file '" + log_ + "'"));
  EXPECT_THAT(node_.logctl({"read", "app", "-o", "json", "-n", "3"}).out, HasSubstr("no newline"));
}

// Combines an outage, both kinds of rotation, and kills of the agent.
TEST_F(Follow, DeliversExactlyOnceAcrossOutageRotationsAndKills) {
  constexpr int kRounds = 4;
  const auto first = start_agent();
  write(1);
  ASSERT_TRUE(finds_log());
  first->send_signal(SIGKILL);
  ASSERT_TRUE(first->wait());
  for (int round = 0; round < kRounds; ++round) {
    {
      const auto agent = start_agent();
      write(300);
      static_cast<void>(agent->wait(std::chrono::milliseconds(round * 40)));
      node_.kill();
      for (int i = 0; i < 3; ++i) {
        write(300);
        if ((round + i) % 2 == 0) {
          rename();
        } else {
          copy_and_truncate();
        }
        write(300);
        static_cast<void>(agent->wait(std::chrono::milliseconds(i * 60)));
      }
      agent->send_signal(SIGKILL);
      ASSERT_TRUE(agent->wait());
    }
    // The next agent starts during the outage.
    const auto agent = start_agent();
    write(100);
    rename();
    write(100);
    static_cast<void>(agent->wait(std::chrono::milliseconds(round * 50)));
    agent->send_signal(SIGKILL);
    ASSERT_TRUE(agent->wait());
    ASSERT_TRUE(node_.start()) << node_.errors();
  }
  const auto agent = start_agent();
  ASSERT_TRUE(caught_up()) << read_file(here_.path() / "errors");
  EXPECT_TRUE(records() == expected_) << first_difference();
}

TEST_F(Follow, RecoversCorruptPositionsFromStream) {
  write(3);
  ASSERT_TRUE(start_agent({"--once"})->wait());
  for (const std::string_view corruption : {std::string_view(), std::string_view("\0\0\0\0", 4),
                                            std::string_view("{\"version\":1,\"files\":[{")}) {
    write_file(state_, corruption);
    write(1);
    rename();
    write(1);
    const auto once = start_agent({"--once"});
    EXPECT_EQ(once->wait()->exit_code, 0);
    EXPECT_EQ(records(), expected_);
    EXPECT_TRUE(tells("is corrupt"));
  }
}

TEST_F(Follow, RecreatedStreamReceivesOnlyNewLines) {
  for (const char* shards : {"16", "1", "1"}) {
    {
      const auto agent = start_agent();
      write(3);
      ASSERT_TRUE(stores("\"position\":" + std::to_string(fs::file_size(log_)) + ","));
      agent->send_signal(SIGKILL);
      ASSERT_TRUE(agent->wait());
    }
    ASSERT_EQ(node_.logctl({"streams", "delete", "app", "--yes"}).exit_code, 0);
    ASSERT_EQ(node_.logctl({"streams", "create", "app", "--shards", shards}).exit_code, 0);
    expected_.clear();
    write(1);
    const auto once = start_agent({"--once"});
    EXPECT_EQ(once->wait()->exit_code, 0) << read_file(here_.path() / "errors");
    EXPECT_EQ(records(), expected_);
  }
}

// Like the previous test, but the node loses its disk.
TEST_F(Follow, WipedNodeReceivesOnlyNewLines) {
  write(3);
  {
    const auto agent = start_agent();
    ASSERT_TRUE(stores("\"position\":" + std::to_string(fs::file_size(log_)) + ","));
    node_.kill();
    fs::remove_all(node_.data());
    ASSERT_TRUE(node_.start()) << node_.errors();
    write(1);
    // The agent either exits or waits for the stream.
    static_cast<void>(agent->wait(std::chrono::milliseconds(500)));
    agent->send_signal(SIGKILL);
    static_cast<void>(agent->wait());
  }
  const auto once = start_agent({"--once", "--create"});
  EXPECT_EQ(once->wait()->exit_code, 0) << read_file(here_.path() / "errors");
  EXPECT_EQ(records(), "line 3\n");
}

TEST_F(Follow, ReadsMoreFilesThanDescriptorLimit) {
  constexpr int kFiles = 150;
  fs::create_directory(here_.path() / "many");
  for (int i = 0; i < kFiles; ++i) {
    write_file(here_.path() / "many" / std::to_string(i), "line\n");
  }
  const std::string command = "ulimit -n 60; exec " + (program_directory() / "logctl").native() +
                              " --endpoints " + node_.endpoint() + " follow '" +
                              (here_.path() / "many").native() + "/*' app --state-file " + state_;
  const Process agent(
      {.command = {"/bin/sh", "-c", command}, .environment = {"LOGCTL_CONFIG=/nonexistent"}});
  ASSERT_TRUE(eventually(
      [&] { return node_.logctl({"count", "app"}).out == std::to_string(kFiles) + "\n"; }));
  std::ofstream(here_.path() / "many" / "0", std::ios::app) << "one more\n";
  ASSERT_TRUE(eventually(
      [&] { return node_.logctl({"count", "app"}).out == std::to_string(kFiles + 1) + "\n"; }));
}

}  // namespace
}  // namespace lignum::cluster::follow_test
