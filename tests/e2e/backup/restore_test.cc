// Tests restoring a backup into a new cluster after all nodes of the old one are lost.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <iterator>
#include <memory>
#include <set>
#include <sstream>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "net/client/client.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/io/sleep.h"
#include "storage/text/units.h"
#include "tests/e2e/support/append_history.h"
#include "tests/e2e/support/eventually.h"
#include "tests/e2e/support/load_generator.h"

namespace lignum::cluster::restore_test {
namespace {

constexpr int kLines = 3000;

std::string lines() {
  std::string text;
  for (int i = 0; i < kLines; ++i) text += "line " + std::to_string(i) + "\n";
  return text;
}

// Returns all records with their offsets, times and keys.
std::string records_of(const Node& node) {
  const RunResult read = node.logctl({"read", "app", "-o", "json"});
  EXPECT_EQ(read.exit_code, 0) << read.err;
  return read.out;
}

std::unique_ptr<Node> start(const std::filesystem::path& data, std::vector<std::string> flags) {
  flags.insert(flags.end(), {"--http", "off"});
  auto node = std::make_unique<Node>(Node::Options{.data = data, .flags = std::move(flags)});
  EXPECT_TRUE(node->start()) << node->errors();
  return node;
}

TEST(Restore, RestoredClusterReplicatesAllRecords) {
  const TemporaryDirectory home;
  const std::filesystem::path backups = home.path() / "backups";
  std::filesystem::create_directory(backups);
  std::string before;
  {
    const auto old = start(home.path() / "old", {});
    ASSERT_EQ(old->logctl({"streams", "create", "app", "--shards", "8"}).exit_code, 0);
    ASSERT_EQ(old->logctl({"append", "app"}, lines()).exit_code, 0);
    before = records_of(*old);
    const RunResult made = old->logctl({"backups", "create", backups});
    ASSERT_EQ(made.exit_code, 0) << made.err;
    old->kill();
  }
  std::filesystem::remove_all(home.path() / "old");

  const RunResult restored =
      run({.command = {"logd", "restore", backups, "--data", home.path() / "1"}});
  ASSERT_EQ(restored.exit_code, 0) << restored.err;
  std::array<std::unique_ptr<Node>, 3> nodes;
  nodes[0] = start(home.path() / "1", {});
  EXPECT_EQ(records_of(*nodes[0]), before);
  for (std::size_t i = 1; i < nodes.size(); ++i) {
    nodes.at(i) = start(home.path() / std::to_string(i + 1), {"--join=" + nodes[0]->endpoint()});
  }
  ASSERT_TRUE(eventually([&] {
    return nodes[2]
        ->logctl({"cluster", "status", "-o", "json"})
        .out.contains("\"failure_tolerance\":1,");
  })) << nodes[0]->errors();
  // The other nodes must have replicated everything from the restored one.
  nodes[0]->kill();
  EXPECT_EQ(nodes[1]->logctl({"append", "app", "--deadline", "20s"}, "after\n").exit_code, 0);
  const std::string after = records_of(*nodes[2]);
  EXPECT_TRUE(after.starts_with(before));
  EXPECT_TRUE(after.contains("after"));
}

// Each version that changes the backup format adds a backup of these records.
TEST(Restore, RestoresBackupsOfEarlierVersions) {
  for (const auto& each : std::filesystem::directory_iterator(LIGNUM_BACKUPS_DIR)) {
    SCOPED_TRACE(each.path());
    const TemporaryDirectory home;
    EXPECT_EQ(run({.command = {"logctl", "backups", "verify", each.path()}}).exit_code, 0);
    const RunResult restored =
        run({.command = {"logd", "restore", each.path(), "--data", home.path()}});
    ASSERT_EQ(restored.exit_code, 0) << restored.err;
    EXPECT_EQ(start(home.path(), {})->logctl({"read", "app", "-o", "raw"}).out,
              "one\ntwo\nthree\n");
  }
}

// Three nodes run scheduled backups under load while they are killed. Then all of them are lost.
// LIGNUM_TEST_STORE overrides the backup location (see s3_test.py).
class Disaster : public testing::Test {
 protected:
  using Names = std::set<std::pair<std::uint32_t, std::uint64_t>>;
  static constexpr std::uint32_t kWriters = 3;

  Disaster() {
    const char* const given = std::getenv("LIGNUM_TEST_STORE");  // NOLINT(concurrency-mt-unsafe)
    url_ = given != nullptr ? given : (home_.path() / "backups").string();
    std::filesystem::create_directory(home_.path() / "backups");
  }

  Node& add(std::vector<std::unique_ptr<Node>>& nodes, const std::string& name,
            std::vector<std::string> flags, std::uint16_t port = 0) {
    if (!nodes.empty()) flags.push_back("--join=" + nodes.front()->endpoint());
    flags.insert(flags.end(), {"--http=off", "--groups=3"});
    nodes.push_back(std::make_unique<Node>(
        Node::Options{.data = home_.path() / name, .flags = std::move(flags), .port = port}));
    EXPECT_TRUE(nodes.back()->start()) << nodes.back()->errors();
    return *nodes.back();
  }
  [[nodiscard]] Names acknowledged() const {
    Names names;
    for (const RecordName& name : append_history_.names(AppendHistory::State::kAcked)) {
      names.emplace(name.writer, name.sequence);
    }
    return names;
  }
  static bool wait_for(const CopyableFunction<bool()>& is_so) {
    const auto end = std::chrono::steady_clock::now() + kPatience;
    for (; std::chrono::steady_clock::now() < end;
         interruptible_sleep(std::chrono::milliseconds(100))) {
      if (is_so()) return true;
    }
    return false;
  }
  static bool can_lose_one(const Node& node) {
    return wait_for([&] {
      return node.logctl({"cluster", "status", "-o", "json"})
          .out.contains("\"failure_tolerance\":1,");
    });
  }
  // Waits for a complete backup that began after this call.
  [[nodiscard]] bool wait_for_backup() const {
    using namespace std::chrono;
    const std::string now = rfc3339(time_point_cast<Duration>(system_clock::now()), Zone::kUtc);
    return wait_for([&] {
      const std::string out = run({.command = {"logctl", "backups", "ls", url_, "-o", "json"}}).out;
      const std::string newest = out.substr(0, out.find('\n'));
      return newest.contains("\"complete\":true") &&
             newest.substr(newest.find("\"time\":\"") + 8) > now;
    });
  }
  // Returns the metadata leader, which runs the backups.
  Node& copier() {
    for (const auto& node : old_) {
      if (node->logctl({"stat", "-o", "json"}).out.contains(R"({"group":0,"role":"leader")"))
        return *node;
    }
    return *old_.front();
  }

  void back_up_under_fire() {
    const int kills = full_stress() ? 30 : 4;
    for (int i = 0; i < kills; ++i) {
      Node& victim = i % 2 == 0 ? copier() : *old_.at(static_cast<std::size_t>(i) % old_.size());
      ASSERT_TRUE(append_history_.wait_for_acks(500, kPatience));
      victim.kill();
      ASSERT_TRUE(append_history_.wait_for_acks(500, kPatience));
      ASSERT_TRUE(victim.start()) << victim.errors();
      ASSERT_TRUE(can_lose_one(victim));
      if (i % 2 == 1) ASSERT_TRUE(wait_for_backup()) << copier().errors();
    }
  }
  // The old nodes restart with their data and form a majority of the old cluster.
  void start_old_nodes() {
    for (std::size_t i = 1; i < old_.size(); ++i) static_cast<void>(old_[i]->start());
    for (std::size_t i = 1; i < old_.size(); ++i) {
      EXPECT_EQ(old_[i]->process().wait().value_or(Ending()).exit_code, 7);
      EXPECT_THAT(old_[i]->errors(), testing::HasSubstr("replaced by a restore"));
    }
  }
  void audit(Names wanted) {
    const std::size_t promised = wanted.size();
    const auto client = Client::connect({.endpoints = {new_.back()->endpoint()}});
    ASSERT_TRUE(client);
    const auto tail =
        (*client)->tail({.streams = {"app"}, .start = {.kind = TailStart::Kind::kEarliest}});
    ASSERT_TRUE(tail);
    Audit audit(append_history_);
    while (true) {
      const auto item = (*tail)->next(kPatience);
      ASSERT_TRUE(item) << item.error().describe();
      if (std::holds_alternative<Tail::End>(*item)) break;
      const auto* const record = std::get_if<ReadRecord>(&*item);
      ASSERT_NE(record, nullptr);
      audit.observe(*record);
      const Bytes value = record->value;
      std::istringstream text(
          std::string(reinterpret_cast<const char*>(value.data()), value.size()));
      RecordName name;
      text >> name.writer >> name.sequence;
      wanted.erase({name.writer, name.sequence});
    }
    const Audit::Counts& counts = audit.counts();
    fmt::print("{} records promised, {} read: {} lost, {} duplicated, {} reordered, {} wrong\n",
               promised, counts.read, wanted.size(), counts.duplicated, counts.reordered,
               counts.wrong);
    EXPECT_EQ(counts, Audit::Counts{.read = counts.read}) << audit.complaints();
    EXPECT_EQ(wanted.size(), 0U);
  }

  const TemporaryDirectory home_;
  std::string url_;
  std::vector<std::unique_ptr<Node>> old_;
  std::vector<std::unique_ptr<Node>> new_;
  AppendHistory append_history_{kWriters};
};

TEST_F(Disaster, RestoresLastBackupAndClientsContinue) {
  for (const char* const name : {"old1", "old2", "old3"}) {
    add(old_, name, {"--backup-url=" + url_, "--backup-interval=1s", "--backup-retention=5s"});
  }
  ASSERT_TRUE(can_lose_one(*old_.back()));
  ASSERT_EQ(old_[0]->logctl({"streams", "create", "app", "--shards", "6"}).exit_code, 0);
  Load load(
      {.endpoint = old_[0]->endpoint(), .stream = "app", .writers = kWriters, .pending_max = 2},
      append_history_);
  ASSERT_TRUE(load.start());
  ASSERT_NO_FATAL_FAILURE(back_up_under_fire());
  Names wanted = acknowledged();
  ASSERT_TRUE(wait_for_backup());
  EXPECT_THAT(old_[0]->logctl({"cluster", "status"}).out, testing::HasSubstr("\nbackup: "));
  for (const auto& node : old_) node->kill();

  const RunResult verified = run({.command = {"logctl", "backups", "verify", url_}});
  EXPECT_THAT(verified.out, testing::Not(testing::HasSubstr("CORRUPT"))) << verified.err;
  const RunResult restored =
      run({.command = {"logd", "restore", url_, "--data", home_.path() / "new1", "--token-file",
                       old_[0]->data() / "token", "--old-cluster-is-gone"}});
  ASSERT_EQ(restored.exit_code, 0) << restored.err;
  const Names by_old_cluster = acknowledged();
  add(new_, "new1", {}, old_[0]->port());
  ASSERT_TRUE(append_history_.wait_for_acks_on_all_shards(20, kPatience)) << new_[0]->errors();
  for (const char* const name : {"new2", "new3", "new4", "new5"}) add(new_, name, {});
  ASSERT_TRUE(can_lose_one(*new_.back()));
  start_old_nodes();
  ASSERT_TRUE(append_history_.wait_for_acks_on_all_shards(20, kPatience));
  load.stop();
  new_[0]->kill();
  // Everything acknowledged since the restore must be in the new cluster, not in the old one.
  std::ranges::set_difference(acknowledged(), by_old_cluster, std::inserter(wanted, wanted.end()));
  audit(std::move(wanted));
}

}  // namespace
}  // namespace lignum::cluster::restore_test
