#pragma once

// Fixtures for the tests that recover a simulated cluster from a lost quorum.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/quorum_loss_recovery.h"
#include "server/base/env.h"
#include "server/group/data/data_group.h"
#include "server/group/host/group_files.h"
#include "server/group/host/offline_quorum_recovery.h"
#include "server/group/host/quorum_recovery_report.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "storage/format/feature_level.h"
#include "storage/io/file.h"
#include "storage/node/state_store.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing {

inline const SegmentStoreOptions kSegments{.segment_bytes_min = 64 << 10,
                                           .segment_bytes_max = 256 << 10};

using SurvivorsByGroup = std::map<GroupId, std::vector<raft::Survivor>>;

// A data directory opened offline.
class Opened {
 public:
  explicit Opened(jepsen::SimDisk& disk, storage::MemoryStateStore& store) : root_(disk.root()) {
    auto opened = OfflineQuorumRecovery::open(
        {.root = *root_,
         .store = store,
         .reset_store = [&store]() -> Result<void> {
           store = storage::MemoryStateStore();
           return {};
         },
         .segments = kSegments,
         .now = {.wall = wall_time(1'800'000'000'000'000), .monotonic = monotonic_time(1)},
         .report = [](Severity, const std::string&) {}});
    if (opened) {
      node = std::move(*opened);
    } else {
      error = opened.error().message();
    }
  }
  std::unique_ptr<OfflineQuorumRecovery> node;
  std::string error;

 private:
  std::unique_ptr<storage::Directory> root_;
};

class LostQuorum {
 public:
  explicit LostQuorum(std::size_t nodes) : cluster(nodes, kSegments) {}

  void serve() {
    ASSERT_TRUE(cluster.start_all());
    const auto made = cluster.make_stream(create_request("app"), kData);
    ASSERT_TRUE(made.has_value());
    stream = *made;
    ASSERT_TRUE(append(3));
  }
  bool append(std::uint32_t records) {
    return cluster.append(kData, append_request(stream, 0), make_batch(records, std::nullopt));
  }
  bool same_applied() {
    return cluster.wait([&] {
      std::optional<Index> applied;
      for (std::size_t i = 0; i < cluster.size(); ++i) {
        if (!cluster.up(i)) continue;
        const ReplicaStatus status = cluster.status_of(i, kData);
        if (applied && *applied != status.applied) return false;
        applied = status.applied;
      }
      return true;
    });
  }
  std::vector<std::byte> bytes_of(std::size_t i) {
    const auto answer = cluster.call(i, read_request(stream, 0, 0));
    if (!answer || !answer->response.has_read()) return {};
    return payload_bytes(*answer);
  }

  // Returns the reports of the surviving nodes, checking that they round-trip as text.
  SurvivorsByGroup facts_of(const std::vector<std::size_t>& left) {
    SurvivorsByGroup facts;
    for (const std::size_t i : left) {
      const Opened opened(*cluster.cell(i).disk, *cluster.cell(i).store);
      EXPECT_TRUE(opened.node) << opened.error;
      if (!opened.node) continue;
      for (const GroupSurvivor& each : opened.node->survivors()) {
        const auto read = parse_survivors(print_survivor(each), "facts");
        EXPECT_TRUE(read && read->size() == 1 && read->front() == each);
        facts[each.group].push_back(each.survivor);
      }
    }
    return facts;
  }
  // Recovers all groups on one node. Returns false if that was already done.
  Result<bool> recover_on(std::size_t i, const SurvivorsByGroup& facts) {
    return recover(*cluster.cell(i).disk, *cluster.cell(i).store, i, facts);
  }
  static Result<bool> recover(jepsen::SimDisk& disk, storage::MemoryStateStore& store,
                              std::size_t i, const SurvivorsByGroup& facts) {
    const Opened opened(disk, store);
    if (!opened.node) return fail(Errc::kIo, opened.error);
    bool anything = false;
    for (const auto& [group, survivors] : facts) {
      TRY_ASSIGN(plan, raft::plan_recovery(survivors));
      for (const raft::Survivor& each : survivors) {
        if (each.self.node.value() != i + 1) continue;
        TRY_ASSIGN(now, opened.node->recover({.group = group, .survivor = each}, plan));
        anything = anything || now;
      }
    }
    return anything;
  }
  // Deletes the active segment of the data group's log on node `i`.
  void lose_active_segment(std::size_t i) {
    std::string found;
    for (const auto& file : cluster.cell(i).disk->files()) {
      if (!file.path.starts_with("groups/1/") || !file.path.ends_with(".seg")) continue;
      const auto bytes = cluster.cell(i).disk->contents(file.path);
      // A spare has no frame.
      if (bytes.size() > 4104 && bytes[4096] != std::byte{0}) found = file.path;
    }
    ASSERT_NE(found, "");
    cluster.cell(i).disk->erase(found);
  }
  void kill_all() {
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      if (cluster.up(i)) cluster.kill(i);
    }
  }

  SimCluster cluster;
  std::uint64_t stream = 0;
};

// Two of five nodes survive, and their metadata has missed a deletion at feature level 1. The one
// that has purged the three old records leads, opens the shard again, and appends five.
class ReopenedShard : public ::testing::Test {
 protected:
  static constexpr std::size_t kPurged = 3;
  static constexpr std::size_t kUnpurged = 4;

  void SetUp() override {
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.cell(i).feature_level = level;
    cluster.cell(kPurged).purge_interval = kSecond;
    ASSERT_NO_FATAL_FAILURE(trial.serve());
    other = cluster.make_stream(create_request("other"), kData).value_or(0);
    ASSERT_NO_FATAL_FAILURE(before_deletion());
    cluster.advance(kSecond);
    cluster.on_deliver([](const net::PeerMessage& message) {
      return message.group == kData || std::max(message.from().node, message.to().node) < NodeId(4);
    });
    cluster.advance(5 * kSecond);
    ASSERT_TRUE(remove());
    for (int i = 0; i < 10; ++i) {
      cluster.advance(3 * kSecond);
      ASSERT_TRUE(append_to_other());
    }
    ASSERT_NO_FATAL_FAILURE(recover());
    ASSERT_TRUE(append_new_records());
    ASSERT_TRUE(trial.same_applied());
  }
  virtual void before_deletion() {}
  virtual bool append_new_records() { return trial.append(5); }
  void recover() {
    // The longer log wins the election.
    cluster.kill(kUnpurged);
    cluster.advance(5 * kSecond);
    ASSERT_TRUE(append_to_other());
    cluster.advance(kSecond);
    trial.kill_all();
    cluster.on_deliver([](const net::PeerMessage& /*message*/) { return true; });
    const SurvivorsByGroup facts = trial.facts_of({kPurged, kUnpurged});
    ASSERT_TRUE(trial.recover_on(kPurged, facts) && trial.recover_on(kUnpurged, facts));
    ASSERT_TRUE(cluster.start(kPurged) && cluster.start(kUnpurged));
    cluster.advance(15 * kSecond);
  }
  void let_unpurged_lead() {
    trial.kill_all();
    ASSERT_TRUE(trial.recover_on(kUnpurged, trial.facts_of({kUnpurged})));
    ASSERT_TRUE(cluster.start(kUnpurged));
    cluster.advance(15 * kSecond);
  }
  wire::Response call(std::size_t node, const wire::Request& request) {
    const auto reply = cluster.call(node, request);
    return reply ? reply->response : wire::Response();
  }
  bool remove() {
    return call(cluster.leader(kMetaGroup).value_or(kPurged), delete_now_request("app"))
        .has_delete_stream();
  }
  bool change(const std::string& name, const wire::ChangeStreamRequest& settings) {
    wire::Request request;
    *request.mutable_change_stream() = settings;
    request.mutable_change_stream()->set_name(name);
    InternalClients clients(cluster);
    const ServiceReply reply = clients.call(cluster.leader(kMetaGroup).value_or(kPurged), request);
    // The nodes outlive `clients`.
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      if (cluster.up(i)) cluster.node(i).host().router().set_internal_client(nullptr);
    }
    EXPECT_EQ(reply.response.failure().message(), "");
    return reply.response.has_change_stream();
  }
  bool append_to(std::uint64_t stream, std::uint32_t shard, std::vector<std::byte> batch) {
    const auto reply = cluster.call(cluster.leader(kData).value_or(kPurged),
                                    append_request(stream, shard), std::move(batch));
    return reply && reply->response.has_append();
  }
  bool append_to_other() { return append_to(other, 0, make_batch(1, std::nullopt)); }
  // Looks at the state of kUnpurged, because that node refuses to tell.
  std::uint64_t start_of(std::uint64_t stream, std::uint32_t shard) {
    const ShardKey key{.stream = StreamId(stream), .shard = ShardNumber(shard)};
    Offset start;
    EXPECT_TRUE(cluster.node(kUnpurged).host().router().on_group(
        kData, [&](DataGroup& data) { start = data.state().shards().at(key).start; }));
    cluster.run();
    return start.value();
  }
  wire::Response back_up(std::size_t node) {
    wire::Request request;
    request.mutable_read_group()->set_group(kData.value());
    request.mutable_read_group()->mutable_batches()->set_until_us(
        call(node, read_request(other, 0, 0)).read().closed_time_us());
    return call(node, request);
  }
  static void expect_refused(const wire::Response& response) {
    EXPECT_THAT(response.failure().message(), ::testing::HasSubstr("delete it again"))
        << "read up to " << response.read().next_offset();
  }

  FeatureLevel level = kFirstFeatureLevel;
  LostQuorum trial{5};
  SimCluster& cluster = trial.cluster;
  std::uint64_t other = 0;
};

}  // namespace lignum::server::testing
