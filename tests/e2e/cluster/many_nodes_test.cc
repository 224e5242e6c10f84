// Tests clusters with more nodes than replicas. Every request must work through any node, including
// after the cluster has grown.

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <signal.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "tests/e2e/support/connect.h"
#include "tests/e2e/support/eventually.h"

namespace lignum::cluster::many_nodes_test {
namespace {

constexpr std::size_t kNodes = 5;
// Enough that every group has some shards.
constexpr std::uint32_t kShards = 32;

// Summarizes what a tail returned until its end.
struct Found {
  std::uint64_t records = 0;
  std::string cursor;
};

Found read_all(Client& client, TailOptions options) {
  Found found;
  const auto tail = client.tail(std::move(options));
  EXPECT_TRUE(tail) << tail.error().describe();
  if (!tail) return found;
  while (true) {
    const auto item = (*tail)->next(kPatience);
    EXPECT_TRUE(item) << item.error().describe();
    if (!item || std::holds_alternative<Tail::End>(*item)) break;
    if (std::holds_alternative<ReadRecord>(*item)) ++found.records;
    if (const auto* const counts = std::get_if<Counts>(&*item)) {
      for (const auto& [group, records] : counts->records) found.records += records;
    }
  }
  found.cursor = (*tail)->cursor();
  return found;
}

// All tests share one cluster, which starts with three nodes and grows to five.
class ManyNodes : public testing::Test {
 protected:
  static void SetUpTestSuite() {
    ASSERT_NO_FATAL_FAILURE(add_nodes(3));
    const auto client = connect(node(0));
    ASSERT_TRUE(client && client->create_stream("app", {.shards = kShards}));
  }
  static void TearDownTestSuite() { nodes().clear(); }

  static Node& node(std::size_t i) { return *nodes().at(i); }
  static std::size_t size() { return nodes().size(); }

  static void add_nodes(std::size_t count) {
    while (size() < count) {
      std::vector<std::string> flags;
      if (size() > 0) flags = {"--join", node(0).endpoint()};
      nodes().push_back(std::make_unique<Node>(Node::Options{.flags = std::move(flags)}));
      ASSERT_TRUE(nodes().back()->start()) << nodes().back()->errors();
    }
  }
  // Grows to five nodes, and waits until each of them lacks some of the groups.
  static void grow() {
    ASSERT_NO_FATAL_FAILURE(add_nodes(kNodes));
    ASSERT_TRUE(eventually(spread)) << node(0).errors();
  }
  static bool spread() {
    std::set<GroupId> all;
    std::size_t most = 0;
    for (std::size_t i = 0; i < size(); ++i) {
      const auto client = connect(node(i), {.only_endpoints = true});
      const auto stat = client->stat();
      if (!stat) return false;
      for (const NodeGroupStat& group : stat->groups) all.insert(group.group);
      most = std::max(most, stat->groups.size());
    }
    return most < all.size();
  }

  // Runs the agent with `given` as its only endpoint, until the stream has `lines` records.
  static void follow(const Node& given, const std::filesystem::path& directory, int lines) {
    const std::filesystem::path errors = directory / "errors";
    Process agent(
        {.command = {"logctl", "--endpoints", given.endpoint(), "follow", directory / "log",
                     "agent", "--create", "--state-file", directory / "state"},
         .environment = {"LOGCTL_CONFIG=/nonexistent"},
         .errors = errors});
    const auto until = std::chrono::steady_clock::now() + kPatience;
    std::string count;
    while (count != std::to_string(lines) + "\n") {
      ASSERT_LT(std::chrono::steady_clock::now(), until) << count << read_file(errors);
      count = given.logctl({"count", "agent"}).out;
    }
    agent.send_signal(SIGTERM);
    ASSERT_TRUE(agent.wait());
  }

 private:
  static std::vector<std::unique_ptr<Node>>& nodes() {
    static std::vector<std::unique_ptr<Node>> all;
    return all;
  }
};

TEST_F(ManyNodes, AgentResumesAfterClusterGrows) {
  const TemporaryDirectory directory;
  std::string text;
  int lines = 0;
  const auto write = [&] {
    for (int i = 0; i < 10; ++i) text += fmt::format("line {}\n", ++lines);
    write_file(directory.path() / "log", text);
  };
  write();
  ASSERT_NO_FATAL_FAILURE(follow(node(0), directory.path(), lines));
  ASSERT_NO_FATAL_FAILURE(grow());
  for (std::size_t i = 0; i < size(); ++i) {
    SCOPED_TRACE(i);
    write();
    ASSERT_NO_FATAL_FAILURE(follow(node(i), directory.path(), lines));
  }
  EXPECT_EQ(node(0).logctl({"read", "agent", "-o", "cat"}).out, text);
}

// Waits until the replicas that reply have all records.
void describe(Client& client, std::uint64_t records, StreamDescription& found) {
  const auto until = std::chrono::steady_clock::now() + kPatience;
  std::uint64_t next = 0;
  do {
    ASSERT_LT(std::chrono::steady_clock::now(), until) << next << " of " << records << " records";
    auto described = client.describe_stream("app");
    ASSERT_TRUE(described) << described.error().describe();
    found = *std::move(described);
    next = 0;
    for (const StreamDescription::Shard& shard : found.shards) {
      ASSERT_FALSE(shard.unavailable) << shard.unavailable->describe();
      ASSERT_FALSE(shard.elsewhere);
      next += shard.next.value();
    }
  } while (next != records);
}

// Sends every kind of request that names a stream. `records` is the stream's record count, and is
// updated.
void use_everything(Client& client, std::uint64_t& records) {
  StreamDescription described;
  ASSERT_NO_FATAL_FAILURE(describe(client, records, described));
  const Found before =
      read_all(client, {.streams = {"app"}, .start = {.kind = TailStart::Kind::kEarliest}});
  EXPECT_EQ(before.records, records);
  for (const StreamDescription::Shard& shard : described.shards) {
    const auto appended = client.append_expecting("app", shard.number, shard.next,
                                                  {{.value = to_bytes("conditional")}});
    ASSERT_TRUE(appended) << appended.error().describe();
    const auto trimmed = client.trim("app", shard.number, Offset(0));
    ASSERT_TRUE(trimmed) << trimmed.error().describe();
  }
  for (std::uint32_t i = 0; i < kShards; ++i) {
    const std::string key = fmt::format("key {}", i);
    const auto appended = client.append_wait("app", {.key = to_bytes(key), .value = to_bytes("x")});
    ASSERT_TRUE(appended) << appended.error().describe();
  }
  records += std::uint64_t{2} * kShards;
  const Found after = read_all(
      client,
      {.streams = {"app"}, .start = {.kind = TailStart::Kind::kCursor, .cursor = before.cursor}});
  EXPECT_EQ(after.records, std::uint64_t{2} * kShards);
  const Found last =
      read_all(client, {.streams = {"app"}, .start = {.kind = TailStart::Kind::kLast, .count = 7}});
  EXPECT_EQ(last.records, 7U);
  const Found since = read_all(
      client,
      {.streams = {"app"}, .start = {.kind = TailStart::Kind::kTime, .time = wall_time(1)}});
  EXPECT_EQ(since.records, records);
  const Found counted = read_all(
      client,
      {.streams = {"app"}, .start = {.kind = TailStart::Kind::kEarliest}, .count = CountBy{}});
  EXPECT_EQ(counted.records, records);
}

void manage_streams(Client& client, const std::string& name) {
  const auto made = client.create_stream(name, {.shards = 4});
  ASSERT_TRUE(made) << made.error().describe();
  const auto changed = client.change_stream(name, {.retention_bytes = 1 << 30});
  ASSERT_TRUE(changed) << changed.error().describe();
  // The list may come from a node that has not yet learned of the new stream.
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(10);
  bool listed = false;
  while (!listed && std::chrono::steady_clock::now() < end) {
    const auto all = client.list_streams();
    ASSERT_TRUE(all) << all.error().describe();
    listed = std::ranges::any_of(*all, [&](const auto& each) { return each.name == name; });
  }
  EXPECT_TRUE(listed);
  const auto deleted = client.delete_stream(name);
  ASSERT_TRUE(deleted) << deleted.error().describe();
}

TEST_F(ManyNodes, EveryRequestWorksThroughAnyNode) {
  ASSERT_NO_FATAL_FAILURE(grow());
  std::uint64_t records = 0;
  for (std::size_t i = 0; i < size(); ++i) {
    for (const bool later : {false, true}) {
      SCOPED_TRACE(fmt::format("node {}, connect_later {}", i + 1, later));
      const auto client = connect(node(i), {.connect_later = later});
      ASSERT_NO_FATAL_FAILURE(use_everything(*client, records));
      ASSERT_NO_FATAL_FAILURE(manage_streams(*client, fmt::format("made-{}-{}", i, later)));
    }
  }
}

// A powered-off node neither replies nor resets connections. Other nodes may still direct clients
// to it, because it is assigned the group.
TEST_F(ManyNodes, UnresponsiveNodeDoesNotStallClients) {
  ASSERT_NO_FATAL_FAILURE(grow());
  const auto admin = connect(node(0));
  ASSERT_TRUE(admin->create_stream("frozen", {.shards = kShards}));
  Process& frozen = node(size() - 1).process();
  frozen.send_signal(SIGSTOP);
  for (std::size_t i = 0; i + 1 < size(); ++i) {
    SCOPED_TRACE(i);
    // logctl uses the same timeouts.
    const auto client = connect(node(i), {.connect_timeout = std::chrono::seconds(10),
                                          .request_timeout = std::chrono::seconds(10)});
    const auto described = client->describe_stream("frozen");
    ASSERT_TRUE(described) << described.error().describe();
    for (const StreamDescription::Shard& shard : described->shards) {
      EXPECT_FALSE(shard.unavailable) << shard.unavailable->describe();
    }
    read_all(*client, {.streams = {"frozen"}, .start = {.kind = TailStart::Kind::kEarliest}});
  }
  frozen.send_signal(SIGCONT);
}

}  // namespace
}  // namespace lignum::cluster::many_nodes_test
