// Stress test of `logctl follow`: 50 logs that rotate in three ways, four nodes, and kill -9 of the
// agent and of nodes. Every line must be appended exactly once. The agent divides the logs among
// three inputs.
//
// LIGNUM_STRESS=full runs for 20 minutes, LIGNUM_SECONDS=180 for three.

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <signal.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <future>
#include <ios>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "net/client/client.h"
#include "raft/base/random.h"
#include "tests/e2e/support/eventually.h"

namespace lignum::cluster::follow_stress_test {
namespace {

namespace fs = std::filesystem;
using std::chrono::milliseconds;
using std::chrono::seconds;
using Clock = std::chrono::steady_clock;

constexpr int kLogs = 50;
constexpr std::size_t kNodes = 4;

seconds length() {
  const char* const text = std::getenv("LIGNUM_SECONDS");
  if (text != nullptr) return seconds(std::stoi(text));
  return full_stress() ? seconds(1200) : seconds(6);
}

std::uint64_t seed() {
  const char* const text = std::getenv("LIGNUM_SEED");
  const std::uint64_t chosen = text != nullptr ? std::stoull(text) : 1;
  fmt::print("LIGNUM_SEED={}\n", chosen);
  return chosen;
}

// Counts the lines that were written but not yet read back, by file and text. A negative count
// means duplicates.
class Balance {
 public:
  void write(const std::string& file, std::string_view line) { change(file, line, 1); }
  void read(std::string_view file, std::string_view line) { change(file, line, -1); }
  [[nodiscard]] bool is_even() const { return lines_.empty(); }
  // Lists the first missing or duplicated lines.
  [[nodiscard]] std::string describe() const {
    std::string text = fmt::format("{} different lines\n", lines_.size());
    int left = 20;
    for (const auto& [line, count] : lines_) {
      if (left-- == 0) break;
      text += fmt::format("{} {}: {}\n", std::abs(count), count > 0 ? "lost" : "repeated", line);
    }
    return text;
  }

 private:
  void change(std::string_view file, std::string_view line, int by) {
    const auto at = lines_.try_emplace(fmt::format("{}: {}", file, line)).first;
    at->second += by;
    if (at->second == 0) lines_.erase(at);
  }
  std::unordered_map<std::string, int> lines_;
};

// A service that writes a log and begins each file with the same lines.
class Service {
 public:
  Service(fs::path directory, int number, Balance& balance)
      : directory_(std::move(directory)), number_(number), balance_(balance) {
    begin();
  }

  void write(std::uint64_t lines) {
    std::ofstream log(path_, std::ios::app);
    for (std::uint64_t i = 0; i < lines; ++i) put(log, fmt::format("line {}", written_++));
  }

  // Writes nothing between the copy and the truncation, because such lines would be in neither
  // file.
  void rotate() {
    if (number_ % 3 == 2) {
      ++run_;
    } else {
      for (int i = rotated_++; i > 0; --i) fs::rename(rotated_path(i), rotated_path(i + 1));
      if (number_ % 3 == 0) {
        fs::rename(path_, rotated_path(1));
      } else {
        fs::copy_file(path_, rotated_path(1));
        fs::resize_file(path_, 0);
      }
    }
    begin();
  }

  // Call once all lines are appended. Later files reuse the inode numbers of the removed ones.
  void remove_old_files() {
    for (; rotated_ > 0; --rotated_) fs::remove(rotated_path(rotated_));
    for (; removed_runs_ < run_; ++removed_runs_) fs::remove(run_path(removed_runs_));
    if (number_ % 2 == 0) return;
    // Simulates a restart of the service.
    fs::resize_file(path_, 0);
    begin();
  }

 private:
  // Starts a file with a common prefix that is longer than the part that the agent compares.
  void begin() {
    path_ = number_ % 3 == 2 ? run_path(run_) : directory_ / fmt::format("{}.log", number_);
    std::ofstream log(path_, std::ios::app);
    for (int i = 0; i < 40; ++i) put(log, fmt::format("option {} has its default value", i));
    put(log, fmt::format("line {}", written_++));
  }
  void put(std::ofstream& log, const std::string& line) {
    log << line << '\n';
    balance_.write(path_, line);
  }
  [[nodiscard]] fs::path run_path(int run) const {
    return directory_ / fmt::format("{}-run{}.log", number_, run);
  }
  [[nodiscard]] fs::path rotated_path(int i) const {
    return path_.native() + "." + std::to_string(i);
  }

  const fs::path directory_;
  const int number_;
  Balance& balance_;
  fs::path path_;
  std::uint64_t written_ = 0;
  int rotated_ = 0;
  int run_ = 0;
  int removed_runs_ = 0;
};

class Cluster {
 public:
  void start() {
    ASSERT_TRUE(nodes_[0].start()) << nodes_[0].errors();
    for (std::size_t i = 1; i < kNodes; ++i) {
      nodes_.at(i).set_flags({"--join", nodes_[0].endpoint()});
      ASSERT_TRUE(nodes_.at(i).start()) << nodes_.at(i).errors();
    }
    ASSERT_TRUE(eventually([&] {
      return nodes_[0]
          .logctl({"cluster", "status", "-o", "json"})
          .out.contains("\"failure_tolerance\":1,");
    }));
    ASSERT_EQ(nodes_[0].logctl({"streams", "create", "app"}).exit_code, 0);
  }
  [[nodiscard]] std::vector<std::string> endpoints() const {
    std::vector<std::string> all;
    for (const Node& node : nodes_) all.push_back(node.endpoint());
    return all;
  }

  // Kills one or two nodes. With two, appends may stall until they restart.
  void kill(Random& random) {
    const std::size_t first = random.below(kNodes);
    down_ = {first};
    if (random.chance(1, 3)) down_.push_back((first + 1) % kNodes);
    for (const std::size_t i : down_) nodes_.at(i).kill();
    ++kills_;
  }
  [[nodiscard]] bool all_nodes_running() {
    if (starting_.valid() && starting_.wait_for(milliseconds(0)) == std::future_status::ready) {
      EXPECT_TRUE(starting_.get());
    }
    return down_.empty() && !starting_.valid();
  }
  void restart() {
    if (down_.empty()) return;
    starting_ = std::async(std::launch::async, [this, down = std::exchange(down_, {})] {
      bool started = true;
      for (const std::size_t i : down) started = nodes_.at(i).start() && started;
      return started;
    });
  }
  void wait_until_complete() {
    restart();
    if (starting_.valid()) ASSERT_TRUE(starting_.get());
  }
  [[nodiscard]] int kills() const { return kills_; }

 private:
  std::array<Node, kNodes> nodes_;
  std::vector<std::size_t> down_;
  std::future<bool> starting_;
  int kills_ = 0;
};

class FollowStress : public testing::Test {
 protected:
  void SetUp() override {
    cluster_.start();
    if (HasFatalFailure()) return;
    fs::create_directory(logs_);
    for (int i = 0; i < kLogs; ++i) services_.emplace_back(logs_, i, balance_);
    write_config();
    start_agent();
    // The agent ignores files that were rotated before its first scan, so wait for that scan.
    compare();
  }

  // The inputs share a stream, so after a kill each must tell its own records from the others.
  void write_config() {
    std::ofstream config(here_.path() / "agent.toml");
    for (const char* digits : {"0-1", "2-3", "4-9"}) {
      config << fmt::format("[[input]]\nname = '{0}'\nfiles = ['{1}/[{0}]*.log']\nstream = 'app'\n",
                            digits, logs_.native());
    }
  }
  void start_agent() {
    std::string endpoints;
    for (const std::string& endpoint : cluster_.endpoints()) {
      endpoints += (endpoints.empty() ? "" : ",") + endpoint;
    }
    agent_ = std::make_unique<Process>(ProcessOptions{
        .command = {"logctl", "--endpoints", endpoints, "follow", "--config",
                    here_.path() / "agent.toml"},
        .environment = {"LOGCTL_CONFIG=/nonexistent", "STATE_DIRECTORY=" + here_.path().native()},
        .errors = here_.path() / "errors"});
  }
  void kill_agent() {
    agent_->send_signal(SIGKILL);
    ASSERT_TRUE(agent_->wait());
    agent_.reset();
    ++agent_kills_;
  }

  // Writes and rotates logs for the duration `time`.
  void work(milliseconds time) {
    const auto until = Clock::now() + time;
    while (Clock::now() < until) {
      Service& service = services_.at(random_.below(kLogs));
      service.write(random_.below(20));
      if (random_.chance(1, 12)) {
        service.rotate();
        ++rotations_;
      }
      static_cast<void>(cluster_.all_nodes_running());
      const milliseconds pause(random_.below(20));
      if (agent_) {
        ASSERT_FALSE(agent_->wait(pause)) << read_file(here_.path() / "errors");
      }
    }
  }

  // Waits until every line has been appended exactly once.
  void compare() {
    cluster_.wait_until_complete();
    const auto client = Client::connect({.endpoints = cluster_.endpoints(), .name = "audit"});
    ASSERT_TRUE(client) << client.error().describe();
    const auto until = Clock::now() + kPatience;
    do {
      ASSERT_LT(Clock::now(), until) << balance_.describe() << read_file(here_.path() / "errors");
      read_new_records(**client);
    } while (!balance_.is_even());
  }
  void read_new_records(Client& client) {
    TailStart start{.kind = TailStart::Kind::kEarliest};
    if (!cursor_.empty()) start = {.kind = TailStart::Kind::kCursor, .cursor = cursor_};
    const auto tail = client.tail({.streams = {"app"}, .start = start});
    ASSERT_TRUE(tail) << tail.error().describe();
    while (true) {
      const auto item = (*tail)->next(kPatience);
      // A node that has just started may not respond yet.
      if (!item || std::holds_alternative<Tail::End>(*item)) break;
      const auto* const record = std::get_if<ReadRecord>(&*item);
      if (record == nullptr) continue;
      ++records_;
      for (const FieldView& field : record->fields) {
        if (field.name != "file") continue;
        balance_.read(field.value,
                      {reinterpret_cast<const char*>(record->value.data()), record->value.size()});
      }
    }
    cursor_ = (*tail)->cursor();
  }

  Random random_{seed()};
  Cluster cluster_;
  TemporaryDirectory here_;
  const fs::path logs_ = here_.path() / "logs";
  Balance balance_;
  std::vector<Service> services_;
  std::unique_ptr<Process> agent_;
  std::string cursor_;
  std::uint64_t records_ = 0;
  int rotations_ = 0;
  int agent_kills_ = 0;
};

TEST_F(FollowStress, NoLineIsLostOrDuplicated) {
  const auto until = Clock::now() + length();
  while (Clock::now() < until && !HasFailure()) {
    for (int i = 0; i < 6; ++i) {
      if (cluster_.all_nodes_running() && random_.chance(1, 2)) cluster_.kill(random_);
      work(milliseconds(random_.below(600)));
      kill_agent();
      work(milliseconds(random_.below(300)));
      start_agent();
      work(milliseconds(random_.below(1000)));
      cluster_.restart();
    }
    compare();
    if (HasFailure()) break;
    for (Service& service : services_) service.remove_old_files();
  }
  compare();
  agent_->send_signal(SIGTERM);
  const auto ending = agent_->wait();
  ASSERT_TRUE(ending);
  EXPECT_EQ(ending->exit_code, 0);
  fmt::print("{} records, {} rotations, {} kills of the agent, {} of nodes\n", records_, rotations_,
             agent_kills_, cluster_.kills());
}

}  // namespace
}  // namespace lignum::cluster::follow_stress_test
