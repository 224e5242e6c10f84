#pragma once

// Fixture for tests on several simulated nodes that share one data group.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include <gtest/gtest.h>
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "tests/server/batches.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing {

inline constexpr GroupId kData{1};
// Ten ticks.
inline constexpr Duration kElection = 500 * kMillisecond;
inline constexpr Duration kYear = 365 * kDay;

class ClusterTest : public ::testing::Test {
 protected:
  explicit ClusterTest(std::size_t nodes = 3)
      : cluster(nodes, {.segment_bytes_min = 64 << 10, .segment_bytes_max = 256 << 10}) {}
  // Starts all nodes, waits for leaders, and creates a stream with open shards.
  void serve() {
    ASSERT_TRUE(cluster.start_all());
    ASSERT_TRUE(elect());
    const auto created = cluster.call(*cluster.leader(kMetaGroup), create_request("app"));
    ASSERT_TRUE(created && created->response.has_create_stream()) << message_of(created);
    stream = created->response.create_stream().stream().id();
    ASSERT_TRUE(append(1));
  }
  bool serve_and_settle() {
    serve();
    return settle();
  }
  bool elect() {
    return cluster.wait([&] {
      return cluster.leader(kMetaGroup).has_value() && cluster.leader(kData).has_value();
    });
  }
  static std::string message_of(const std::optional<ServiceReply>& answer) {
    return answer ? answer->response.failure().message() : "no answer";
  }
  // Retries like a client until a leader accepts the append.
  bool append(std::uint32_t records, std::uint32_t shard = 0) {
    return cluster.append(kData, append_request(stream, shard), make_batch(records, std::nullopt));
  }
  // Sends an append to node `i`, and does not wait for the reply.
  Pending send_append(std::size_t i, std::uint32_t records = 1) {
    return cluster.node(i).send(append_request(stream, 0), make_batch(records, std::nullopt));
  }
  // The bytes of a shard as node `i` has applied them.
  std::vector<std::byte> bytes_of(std::size_t i, std::uint32_t shard = 0) {
    std::vector<std::byte> bytes;
    std::uint64_t from = 0;
    while (true) {
      const auto answer = cluster.call(i, read_request(stream, shard, from));
      if (!answer || !answer->response.has_read()) return bytes;
      for (const Payload& chunk : answer->payload) {
        bytes.insert(bytes.end(), chunk.bytes().begin(), chunk.bytes().end());
      }
      from = answer->response.read().next_offset();
      if (from == answer->response.read().watermark()) return bytes;
    }
  }
  // Waits until all running nodes have applied the same entries. This includes the metadata group,
  // which reads depend on.
  bool settle() {
    return cluster.wait([&] { return agree_on(kMetaGroup) && agree_on(kData); });
  }
  bool agree_on(GroupId group) {
    std::optional<Index> applied;
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      if (!cluster.up(i)) continue;
      const ReplicaStatus status = cluster.status_of(i, group);
      if (status.applied != status.commit || (applied && *applied != status.applied)) return false;
      applied = status.applied;
    }
    return true;
  }
  // All but `heir` leave the group, the leader included.
  Result<LogId> leave_to(std::size_t heir) {
    std::vector<raft::MemberChange> changes;
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      if (i == heir) continue;
      changes.push_back({.replica = cluster.cell(i).self, .role = raft::MemberRole::kNone});
    }
    return leading_replica().change_membership(changes);
  }
  Replica& leading_replica() { return *cluster.replica(*cluster.leader(kData), kData); }
  void expect_same_bytes() {
    ASSERT_TRUE(settle());
    std::optional<std::vector<std::byte>> first;
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      if (!cluster.up(i)) continue;
      EXPECT_EQ(cluster.status_of(i, kData).corruption, "") << "node " << i + 1;
      const auto bytes = bytes_of(i);
      EXPECT_FALSE(bytes.empty()) << "node " << i + 1;
      if (!first) first = bytes;
      EXPECT_EQ(bytes, *first) << "node " << i + 1;
    }
  }

  SimCluster cluster;
  std::uint64_t stream = 0;
};

}  // namespace lignum::server::testing
