// Tests growth and failover of real clusters under load. If any node dies, the others keep serving,
// and no acknowledged record is lost, duplicated or reordered.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gtest/gtest.h>

#include <signal.h>
#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <future>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "tests/e2e/support/append_history.h"
#include "tests/e2e/support/eventually.h"
#include "tests/e2e/support/load_generator.h"

namespace lignum::cluster::failover_test {
namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

constexpr std::uint32_t kWriters = 4;

// Returns the largest lag of any node, in entries.
unsigned long most_behind(const std::string& status) {
  constexpr std::string_view kNeedle = "\"lag_entries\":";
  unsigned long most = 0;
  for (std::size_t at = status.find(kNeedle); at != std::string::npos;
       at = status.find(kNeedle, at + 1)) {
    most = std::max(most, std::stoul(status.substr(at + kNeedle.size())));
  }
  return most;
}

class Cluster {
 public:
  // Starts one node that creates a cluster, and two that join it.
  [[nodiscard]] bool start() { return start_first() && start_others(); }
  [[nodiscard]] bool start_redundant() { return start() && wait_until_redundant(); }
  [[nodiscard]] bool start_first() { return nodes_[0]->start(); }
  [[nodiscard]] bool start_others() {
    for (std::size_t i = 1; i < nodes_.size(); ++i) {
      nodes_.at(i) =
          std::make_unique<Node>(Node::Options{.flags = {"--join", nodes_[0]->endpoint()}});
      if (!nodes_.at(i)->start()) return false;
    }
    return true;
  }

  [[nodiscard]] Node& node(std::size_t i) { return *nodes_.at(i); }
  [[nodiscard]] std::string errors() const {
    std::string all;
    for (const auto& node : nodes_) {
      if (node) all += node->errors() + "\n";
    }
    return all;
  }

  // Waits until `logctl cluster status` reports that one node may be lost, and no node lags far.
  [[nodiscard]] bool wait_until_redundant() {
    const auto is_redundant = [](const std::unique_ptr<Node>& node) {
      const RunResult status = node->logctl({"cluster", "status", "-o", "json"});
      return status.out.contains("\"failure_tolerance\":1,") && most_behind(status.out) < 1000;
    };
    return eventually([&] { return std::ranges::any_of(nodes_, is_redundant); });
  }

  // Returns the node that leads the most groups.
  [[nodiscard]] std::size_t busiest() {
    const std::string status = node(0).logctl({"cluster", "status", "-o", "json"}).out;
    std::array<std::size_t, 3> led{};
    for (std::size_t i = 0; i < led.size(); ++i) {
      const std::string needle = fmt::format("\"leader\":{},", i + 1);
      for (std::size_t at = status.find(needle); at != std::string::npos;
           at = status.find(needle, at + 1)) {
        ++led.at(i);
      }
    }
    return static_cast<std::size_t>(std::ranges::max_element(led) - led.begin());
  }

 private:
  std::array<std::unique_ptr<Node>, 3> nodes_ = {std::make_unique<Node>(), nullptr, nullptr};
};

// Checks all records, read through `node`, against `append_history`.
void audit(const Node& node, const std::string& stream, const AppendHistory& append_history) {
  SCOPED_TRACE(node.endpoint());
  auto client = Client::connect({.endpoints = {node.endpoint()}, .name = "audit"});
  ASSERT_TRUE(client) << client.error().describe();
  Audit audit(append_history);
  const auto read = audit.read_to_end(**client, stream);
  ASSERT_TRUE(read) << read.error().describe();
  audit.finish();
  EXPECT_EQ(audit.counts().lost + audit.counts().duplicated + audit.counts().reordered +
                audit.counts().wrong,
            0U)
      << audit.complaints();
}

// A three-node cluster with clients that append to one stream. Each client is given one node and
// discovers the others when it connects.
class UnderLoad {
 public:
  explicit UnderLoad(Cluster& cluster) : cluster_(cluster) {}

  void start() {
    ASSERT_TRUE(cluster_.start()) << cluster_.errors();
    auto admin = Client::connect({.endpoints = {cluster_.node(0).endpoint()}, .name = "admin"});
    ASSERT_TRUE(admin) << admin.error().describe();
    ASSERT_TRUE((*admin)->create_stream(kStream, {.shards = 4}));
    load_ = std::make_unique<Load>(Load::Options{.endpoint = cluster_.node(0).endpoint(),
                                                 .stream = kStream,
                                                 .writers = kWriters,
                                                 .pending_max = kPendingMax},
                                   append_history_);
    ASSERT_TRUE(load_->start());
    ASSERT_TRUE(cluster_.wait_until_redundant()) << cluster_.errors();
  }

  // Waits until each shard has acknowledged records that were appended after this call, and records
  // how long that took.
  void measure_pause() {
    const auto begun = steady_clock::now();
    // More acknowledgements than there were appends in flight.
    ASSERT_TRUE(append_history_.wait_for_acks_on_all_shards(kWriters * kPendingMax + 1, kPatience))
        << cluster_.errors();
    pauses_.push_back(std::chrono::duration_cast<milliseconds>(steady_clock::now() - begun));
  }
  void wait_for_work() {
    ASSERT_TRUE(append_history_.wait_for_acks(500, kPatience)) << cluster_.errors();
  }

  // Stops the load, prints the pauses, and checks each node against the acknowledged appends.
  void finish(std::string_view what) {
    load_->stop();
    const AppendHistory::Totals totals = append_history_.totals();
    EXPECT_EQ(totals.failed, 0U) << fmt::format("{}", fmt::join(append_history_.errors(), "\n"));
    EXPECT_EQ(totals.unknown, 0U) << fmt::format("{}", fmt::join(append_history_.errors(), "\n"));
    std::ranges::sort(pauses_);
    fmt::print("{}: {} times, {} records acknowledged, pause {} ms median, {} ms worst\n", what,
               pauses_.size(), totals.acked, pauses_[pauses_.size() / 2].count(),
               pauses_.back().count());
    for (std::size_t i = 0; i < 3; ++i) audit(cluster_.node(i), kStream, append_history_);
  }

 private:
  static constexpr std::uint64_t kPendingMax = 32;
  static constexpr const char* kStream = "app";
  Cluster& cluster_;
  AppendHistory append_history_{kWriters};
  std::unique_ptr<Load> load_;
  std::vector<milliseconds> pauses_;
};

TEST(Failover, OneNodeGrowsToThreeUnderLoad) {
  Cluster cluster;
  ASSERT_TRUE(cluster.start_first()) << cluster.errors();
  const std::string founder = cluster.node(0).endpoint();
  ASSERT_EQ(cluster.node(0).logctl({"streams", "create", "app", "--shards", "4"}).exit_code, 0);
  AppendHistory append_history(kWriters);
  Load load({.endpoint = founder, .stream = "app", .writers = kWriters}, append_history);
  ASSERT_TRUE(load.start());
  ASSERT_TRUE(append_history.wait_for_acks(500, kPatience));
  ASSERT_TRUE(cluster.start_others()) << cluster.errors();
  ASSERT_TRUE(cluster.wait_until_redundant()) << cluster.errors();
  load.stop();
  EXPECT_EQ(append_history.totals().failed + append_history.totals().unknown, 0U);
  for (std::size_t i = 0; i < 3; ++i) audit(cluster.node(i), "app", append_history);
}

TEST(Failover, AddedGroupsAreHealthyImmediately) {
  Cluster cluster;
  ASSERT_TRUE(cluster.start_redundant()) << cluster.errors();
  const RunResult added = cluster.node(0).logctl({"groups", "add", "8"});
  EXPECT_EQ(added.exit_code, 0) << added.err;
  const RunResult status = cluster.node(0).logctl({"cluster", "status"});
  EXPECT_EQ(status.exit_code, 0) << status.out;
  EXPECT_TRUE(status.out.starts_with("3 nodes: can lose 1 of them\n")) << status.out;
}

TEST(Failover, JoinWaitsForNodeThatStartsLater) {
  Node founder;
  ASSERT_TRUE(founder.start()) << founder.errors();
  ASSERT_TRUE(founder.terminate());
  Node joiner(Node::Options{.flags = {"--join", founder.endpoint()}});
  auto joined = std::async(std::launch::async, [&] { return joiner.start(); });
  EXPECT_EQ(joined.wait_for(milliseconds(500)), std::future_status::timeout) << joiner.errors();
  ASSERT_TRUE(founder.start()) << founder.errors();
  EXPECT_TRUE(joined.get()) << joiner.errors();
}

TEST(Failover, KilledLeadersLoseNothing) {
  const int rounds = full_stress() ? 50 : 3;
  Cluster cluster;
  UnderLoad work(cluster);
  ASSERT_NO_FATAL_FAILURE(work.start());
  for (int round = 0; round < rounds; ++round) {
    SCOPED_TRACE(round);
    ASSERT_NO_FATAL_FAILURE(work.wait_for_work());
    Node& victim = cluster.node(cluster.busiest());
    victim.kill();
    ASSERT_NO_FATAL_FAILURE(work.measure_pause());
    ASSERT_TRUE(victim.start()) << victim.errors();
    ASSERT_TRUE(cluster.wait_until_redundant()) << cluster.errors();
  }
  work.finish("leader killed");
}

TEST(Failover, StoppedLeaderIsReplaced) {
  const int rounds = full_stress() ? 10 : 1;
  Cluster cluster;
  UnderLoad work(cluster);
  ASSERT_NO_FATAL_FAILURE(work.start());
  for (int round = 0; round < rounds; ++round) {
    SCOPED_TRACE(round);
    ASSERT_NO_FATAL_FAILURE(work.wait_for_work());
    Node& victim = cluster.node(cluster.busiest());
    victim.process().send_signal(SIGSTOP);
    work.measure_pause();
    victim.process().send_signal(SIGCONT);
    ASSERT_TRUE(cluster.wait_until_redundant()) << cluster.errors();
  }
  work.finish("leader stopped");
}

TEST(Failover, RollingRestartLosesNothing) {
  Cluster cluster;
  UnderLoad work(cluster);
  ASSERT_NO_FATAL_FAILURE(work.start());
  for (std::size_t i = 0; i < 3; ++i) {
    SCOPED_TRACE(i);
    ASSERT_NO_FATAL_FAILURE(work.wait_for_work());
    ASSERT_TRUE(cluster.node(i).terminate()) << cluster.errors();
    ASSERT_NO_FATAL_FAILURE(work.measure_pause());
    ASSERT_TRUE(cluster.node(i).start()) << cluster.errors();
    ASSERT_TRUE(cluster.wait_until_redundant()) << cluster.errors();
  }
  work.finish("node restarted");
}

// Only the logs have been written so far, so the membership is known only from their latest
// entries.
TEST(Failover, NewClusterSurvivesKillOfAllNodes) {
  Cluster cluster;
  ASSERT_TRUE(cluster.start_redundant()) << cluster.errors();
  ASSERT_EQ(cluster.node(0).logctl({"append", "app", "--create"}, "one\n").exit_code, 0);
  for (std::size_t i = 0; i < 3; ++i) cluster.node(i).kill();
  // Each node waits for the others, so they start concurrently.
  std::vector<std::future<bool>> started;
  for (std::size_t i = 0; i < 3; ++i) {
    started.push_back(std::async(std::launch::async, [&, i] { return cluster.node(i).start(); }));
  }
  for (auto& each : started) EXPECT_TRUE(each.get()) << cluster.errors();
  ASSERT_TRUE(cluster.wait_until_redundant()) << cluster.errors();
  EXPECT_EQ(cluster.node(1).logctl({"append", "app"}, "two\n").exit_code, 0);
  EXPECT_EQ(cluster.node(2).logctl({"read", "app", "-o", "cat"}).out, "one\ntwo\n");
}

TEST(Failover, NodeRejoinsAfterDiskLoss) {
  Cluster cluster;
  ASSERT_TRUE(cluster.start()) << cluster.errors();
  Node& founder = cluster.node(0);
  ASSERT_TRUE(cluster.wait_until_redundant()) << cluster.errors();
  ASSERT_EQ(founder.logctl({"append", "app", "--create"}, "one\ntwo\n").exit_code, 0);
  Node& lost = cluster.node(2);
  lost.kill();
  std::filesystem::remove_all(lost.data());
  ASSERT_TRUE(lost.start()) << lost.errors();
  // Redundancy requires the two intact nodes and the rebuilt one.
  ASSERT_TRUE(cluster.wait_until_redundant()) << cluster.errors();
  founder.kill();
  const RunResult read = lost.logctl({"read", "app", "-o", "cat"});
  EXPECT_EQ(read.out, "one\ntwo\n") << read.err;
  EXPECT_EQ(lost.logctl({"append", "app"}, "three\n").exit_code, 0);
}

// Leaves 24 MiB of random text in group 1, which another node can get only as a snapshot.
void fill_and_trim(Node& node) {
  ASSERT_EQ(node.logctl({"streams", "create", "app", "--shards", "1"}).exit_code, 0);
  Random random(1);
  std::string lines(std::size_t{4} << 20, '\n');
  for (int part = 0; part < 8; ++part) {
    for (std::size_t at = 0; at < lines.size(); ++at) {
      if (at % 1024 != 1023) lines[at] = static_cast<char>('!' + random.below(94));
    }
    ASSERT_EQ(node.logctl({"append", "app"}, lines).exit_code, 0);
  }
  ASSERT_EQ(node.logctl({"streams", "trim", "app/0", "--before", "8192", "--yes"}).exit_code, 0);
  const auto is_cleaned = [&node] {
    const std::string stat = node.logctl({"stat", "-o", "json"}).out;
    const std::size_t at = stat.find("\"first_index\":", stat.find("\"group\":1,"));
    return at != std::string::npos && std::stoul(stat.substr(stat.find(':', at) + 1)) > 1;
  };
  const auto end = steady_clock::now() + kPatience;
  while (!is_cleaned()) {
    ASSERT_LT(steady_clock::now(), end) << node.errors();
    ASSERT_FALSE(node.process().wait(milliseconds(200))) << node.errors();
  }
}

// This lowers the rate, because a busy machine cannot break a lower bound on the time.
TEST(Failover, SighupChangesTheSnapshotRate) {
  const TemporaryDirectory here;
  const std::filesystem::path file = here.path() / "logd.toml";
  write_file(file, "");
  Cluster cluster;
  Node& founder = cluster.node(0);
  founder.set_flags({"--config", file.string(), "--groups", "1", "--compress-segments=false",
                     "--search-index=false"});
  ASSERT_TRUE(cluster.start_first()) << cluster.errors();
  ASSERT_NO_FATAL_FAILURE(fill_and_trim(founder));
  write_file(file, "[cluster]\nsnapshot_rate = \"2MiB/s\"\n");
  founder.process().send_signal(SIGHUP);
  const auto begun = steady_clock::now();
  ASSERT_TRUE(cluster.start_others()) << cluster.errors();
  ASSERT_TRUE(cluster.wait_until_redundant()) << cluster.errors();
  // Even if it were compressed, one copy would take over 9 s.
  EXPECT_GE(steady_clock::now() - begun, std::chrono::seconds(8));
}

TEST(Failover, WipedFounderExitsInsteadOfFormingNewCluster) {
  Cluster cluster;
  ASSERT_TRUE(cluster.start_redundant()) << cluster.errors();
  // The founder created the cluster, so it starts without --join.
  Node& founder = cluster.node(0);
  founder.kill();
  std::filesystem::remove_all(founder.data());
  static_cast<void>(founder.start());
  const auto ending = founder.process().wait(kPatience);
  ASSERT_TRUE(ending) << founder.errors();
  EXPECT_EQ(ending->exit_code, 7);
  EXPECT_TRUE(founder.errors().contains("start it with --join")) << founder.errors();
}

// The entries that added the other members are lost with the logs.
TEST(Failover, FounderRepairsLogsLostBeforeFirstSnapshot) {
  Cluster cluster;
  ASSERT_TRUE(cluster.start_redundant()) << cluster.errors();
  ASSERT_EQ(cluster.node(0).logctl({"append", "app", "--create"}, "a\nb\nc\n").exit_code, 0);
  cluster.node(0).kill();
  std::size_t lost = 0;
  for (const auto& file :
       std::filesystem::recursive_directory_iterator(cluster.node(0).data() / "groups")) {
    const bool metadata = file.path().parent_path().filename() == "0";
    if (file.path().extension() != ".seg" || metadata) continue;
    lost += std::filesystem::remove(file.path()) ? 1 : 0;
  }
  ASSERT_GT(lost, 0U);
  ASSERT_TRUE(cluster.node(0).start()) << cluster.errors();
  EXPECT_TRUE(cluster.wait_until_redundant()) << cluster.errors();
  const RunResult verified = cluster.node(0).logctl({"verify", "--cluster"});
  EXPECT_EQ(verified.exit_code, 0) << verified.out << verified.err << cluster.errors();
}

// The node serves no client until its cluster metadata is intact, but must accept connections from
// the other nodes. No snapshot file of the metadata lists the members yet, and neither do the
// founder's flags.
TEST(Failover, NodeRepairsMetadataLostBeforeFirstSnapshot) {
  Cluster cluster;
  ASSERT_TRUE(cluster.start_redundant()) << cluster.errors();
  ASSERT_EQ(cluster.node(0).logctl({"append", "app", "--create"}, "a\nb\n").exit_code, 0);
  for (const std::size_t one : {1U, 0U}) {
    Node& node = cluster.node(one);
    node.kill();
    ASSERT_TRUE(std::filesystem::remove(node.data() / "groups/0/0000000000000001.seg"));
    ASSERT_TRUE(node.start()) << node.errors();
    EXPECT_EQ(node.logctl({"read", "app", "-o", "cat"}).out, "a\nb\n") << node.errors();
    EXPECT_TRUE(cluster.wait_until_redundant()) << cluster.errors();
  }
}

// With more nodes than replicas, every node lacks some groups, including the metadata leader.
TEST(Failover, ManagesStreamsInFiveNodeCluster) {
  Node founder;
  ASSERT_TRUE(founder.start());
  ASSERT_EQ(founder.logctl({"streams", "create", "first", "--shards", "8"}).exit_code, 0);
  std::string lines;
  for (int i = 0; i < 800; ++i) lines += fmt::format("{}\n", i);
  ASSERT_EQ(founder.logctl({"append", "first"}, lines).exit_code, 0);
  std::vector<std::unique_ptr<Node>> others;
  for (int i = 0; i < 4; ++i) {
    others.push_back(
        std::make_unique<Node>(Node::Options{.flags = {"--join", founder.endpoint()}}));
    ASSERT_TRUE(others.back()->start()) << others.back()->errors();
  }
  const auto groups = [&] {
    const std::string stat = founder.logctl({"stat", "-o", "json"}).out;
    std::size_t count = 0;
    for (std::size_t at = 0; (at = stat.find("\"group\":", at)) != std::string::npos; ++at) ++count;
    return count;
  };
  // The founder starts with all groups.
  const std::size_t all = groups();
  ASSERT_GT(all, 1U);
  ASSERT_TRUE(eventually([&] { return groups() + 2 <= all; })) << founder.errors();
  // Counters do not decrease when a group moves to another node.
  const std::string stat = founder.logctl({"stat", "-o", "json"}).out;
  EXPECT_TRUE(stat.contains("\"appended_records\":800,")) << stat;
  for (int i = 0; i < 5; ++i) {
    const std::string name = fmt::format("stream-{}", i);
    const RunResult made = founder.logctl({"streams", "create", name, "--shards", "8"});
    EXPECT_EQ(made.exit_code, 0) << made.err;
    const RunResult changed = others[0]->logctl({"streams", "set", name, "--retention", "1d"});
    EXPECT_EQ(changed.exit_code, 0) << changed.err;
    EXPECT_EQ(others[1]->logctl({"append", name}, "one\n").exit_code, 0);
    const RunResult deleted = others[2]->logctl({"streams", "delete", "--yes", name});
    EXPECT_EQ(deleted.exit_code, 0) << deleted.err;
  }
}

TEST(Failover, VerifyComparesReplicasOfAllNodes) {
  Cluster cluster;
  ASSERT_TRUE(cluster.start_redundant()) << cluster.errors();
  ASSERT_EQ(cluster.node(0).logctl({"streams", "create", "busy", "--shards", "4"}).exit_code, 0);
  AppendHistory append_history(kWriters);
  Load load({.endpoint = cluster.node(0).endpoint(), .stream = "busy", .writers = kWriters},
            append_history);
  ASSERT_TRUE(load.start());
  ASSERT_TRUE(append_history.wait_for_acks(500, kPatience));
  const RunResult busy = cluster.node(1).logctl({"verify", "--cluster"});
  EXPECT_EQ(busy.exit_code, 0) << busy.out << busy.err;
  load.stop();
  const RunResult idle = cluster.node(1).logctl({"verify", "--cluster", "-o", "json"});
  EXPECT_EQ(idle.exit_code, 0) << idle.out << idle.err;
  EXPECT_TRUE(idle.out.contains(fmt::format("\"records\":{}}}", append_history.totals().acked)))
      << idle.out;

  cluster.node(2).kill();
  const RunResult partial = cluster.node(0).logctl({"verify", "--cluster"});
  EXPECT_EQ(partial.exit_code, 5) << partial.out << partial.err;
  EXPECT_TRUE(partial.out.contains("node 3 does not respond")) << partial.out;
  EXPECT_TRUE(partial.err.contains("2 nodes agree on 4 shards")) << partial.err;
}

TEST(Failover, RejectsStaleCopyOfDataDirectory) {
  Cluster cluster;
  ASSERT_TRUE(cluster.start_redundant()) << cluster.errors();
  Node& node = cluster.node(1);
  ASSERT_TRUE(node.terminate());
  const TemporaryDirectory backup;
  const auto copy = backup.path() / "data";
  std::filesystem::copy(node.data(), copy, std::filesystem::copy_options::recursive);
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_TRUE(cluster.wait_until_redundant()) << cluster.errors();
  ASSERT_TRUE(node.terminate());
  std::filesystem::remove_all(node.data());
  std::filesystem::copy(copy, node.data(), std::filesystem::copy_options::recursive);
  // The node may serve briefly, until it contacts another node.
  static_cast<void>(node.start());
  const auto ending = node.process().wait(kPatience);
  ASSERT_TRUE(ending) << node.errors();
  EXPECT_EQ(ending->exit_code, 7);
  EXPECT_TRUE(node.errors().contains("is an old copy")) << node.errors();
  // Restarts must not raise its count of starts above that of the original.
  for (int restart = 0; restart < 3; ++restart) ASSERT_FALSE(node.start()) << node.errors();
}

}  // namespace
}  // namespace lignum::cluster::failover_test
