#pragma once

// Fixture for log repair tests: three nodes, one data group and small segments.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <gtest/gtest.h>
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/host/group_files.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "tests/server/batches.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing {

inline constexpr std::size_t kRepairSegment = std::size_t{128} << 10;
inline constexpr GroupId kRepairGroup(1);

class RepairTest : public ::testing::Test {
 protected:
  RepairTest() {
    EXPECT_TRUE(cluster.start_all());
    stream = cluster.make_stream(create_request("app", 1), kRepairGroup).value_or(0);
    EXPECT_NE(stream, 0U);
  }

  static std::string text_of(int number) { return fmt::format("{:07000}/", number); }
  bool append(int number) {
    for (int i = 0; i < 100; ++i) {
      std::optional<std::size_t> leads;
      cluster.wait([&] { return (leads = leader()).has_value(); });
      if (!leads) return false;
      const auto answer =
          cluster.call(*leads, append_request(stream, 0), make_batch(1, {}, text_of(number)));
      if (answer && answer->response.has_append()) return true;
      cluster.advance(50 * kMillisecond);
    }
    return false;
  }
  void fill(int count) {
    for (int i = 0; i < count; ++i) ASSERT_TRUE(append(appended++)) << appended;
  }

  void trim(std::uint64_t before) {
    const auto answer = cluster.call(*leader(), trim_request(stream, 0, before));
    ASSERT_TRUE(answer && answer->response.has_trim());
  }

  // Null where the group has no replica.
  Replica* replica(std::size_t i) {
    if (!cluster.up(i)) return nullptr;
    for (Replica* each : cluster.node(i).host().replicas()) {
      if (each->group() == kRepairGroup && !each->halted()) return each;
    }
    return nullptr;
  }
  std::optional<std::size_t> leader() {
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      const Replica* const found = replica(i);
      if (found != nullptr && found->admitting()) return i;
    }
    return std::nullopt;
  }
  // Returns whether there is a leader and all running nodes have applied the same entries.
  bool settled() {
    std::map<GroupId, std::set<Index>> applied;
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      if (!cluster.up(i)) continue;
      const auto replicas = cluster.node(i).host().replicas();
      if (replicas.size() != 2 || replica(i) == nullptr) return false;
      for (const Replica* each : replicas) applied[each->group()].insert(each->applied().index);
    }
    return leader().has_value() &&
           std::ranges::all_of(applied, [](const auto& each) { return each.second.size() == 1; });
  }
  bool settle() {
    return cluster.wait([&] { return settled(); });
  }
  bool fill_and_settle(int count) {
    fill(count);
    return settle();
  }
  // Keeps 20 of 120 records, and waits until every node has removed the start of its log.
  bool fill_and_clean() {
    fill(120);
    trim(100);
    return cluster.wait([&] {
      for (std::size_t i = 0; i < cluster.size(); ++i) {
        if (cluster.status_of(i, kRepairGroup).log_first <= Index(20)) return false;
      }
      return settled();
    });
  }
  // Starts node `i`, which must find one log to repair, and waits until it has caught up.
  void start_and_repair(std::size_t i) {
    ASSERT_TRUE(cluster.start(i)) << cluster.node(i).error;
    EXPECT_EQ(cluster.node(i).report.repairing, 1U);
    ASSERT_TRUE(settle());
  }
  std::string segment(std::size_t i, const std::string& group, bool last) {
    std::string found;
    for (const auto& file : cluster.cell(i).disk->files()) {
      if (!file.path.starts_with("groups/" + group + "/") || !file.path.ends_with(".seg")) continue;
      const auto bytes = cluster.cell(i).disk->contents(file.path);
      // A spare has no frame.
      if (bytes.size() < 4104 || bytes[4096] == std::byte{0}) continue;
      if (found.empty() || last) found = file.path;
    }
    return found;
  }
  // Corrupts a batch. It must be followed by others, or it would pass for a torn write. Searches
  // only for the end of its text, because matching its many leading zeros is slow.
  void corrupt_record(std::size_t i, int number) { corruption(i, fmt::format("{:08}/", number)); }
  void corruption(std::size_t i, const std::string& text) {
    for (const auto& file : cluster.cell(i).disk->files()) {
      const std::vector<std::byte> bytes = cluster.cell(i).disk->contents(file.path);
      const auto found = std::ranges::search(bytes, std::as_bytes(std::span(text)));
      if (found.empty()) continue;
      cluster.cell(i).disk->flip(file.path,
                                 static_cast<std::uint64_t>(found.begin() - bytes.begin()), 1);
      return;
    }
    FAIL() << "the batch " << text << " is nowhere on node " << i;
  }
  // Everything that was appended from `next` on, read from node `i`.
  void expect_all(std::size_t i, int next = 0) {
    while (next < appended) {
      const auto answer =
          cluster.call(i, read_request(stream, 0, static_cast<std::uint64_t>(next)));
      ASSERT_TRUE(answer && answer->response.has_read())
          << "node " << i << " at " << next << ": "
          << (answer ? answer->response.failure().message() : "no answer");
      ASSERT_GT(answer->response.read().next_offset(), static_cast<std::uint64_t>(next));
      next = static_cast<int>(answer->response.read().next_offset());
    }
  }
  bool reported(std::size_t i, const std::string& what) {
    return std::ranges::any_of(cluster.node(i).world.reports,
                               [&](const std::string& each) { return each.contains(what); });
  }

  SimCluster cluster{3, SegmentStoreOptions{.segment_bytes_min = kRepairSegment,
                                            .segment_bytes_max = kRepairSegment}};
  std::uint64_t stream = 0;
  int appended = 0;
};

}  // namespace lignum::server::testing
