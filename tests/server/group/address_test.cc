// Tests the node addresses in the cluster metadata, which clients and 'logctl cluster status' use.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>

#include "jepsen/sim/env/sim_disk.h"
#include "net/routing/routing_table.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/meta/meta_group.h"
#include "server/group/router.h"
#include "tests/server/cluster_fixture.h"

namespace lignum::server::address_test {
namespace {

class MetadataAddresses : public testing::ClusterTest {
 protected:
  // Delivers the hello that node `from` sends to node `to` at its start number `start`.
  void greet(std::size_t from, std::size_t to, std::uint64_t start) {
    const net::NodeRoute hello{
        .replica = cluster.cell(from).self, .address = address(from, start), .start = start};
    cluster.node(to).host().router().on_meta([hello](MetaGroup& meta) { meta.note_node(hello); });
  }
  // The nodes swap addresses at every start.
  static std::string address(std::size_t node, std::uint64_t start) {
    return "sim:" + std::to_string((node + start) % 3);
  }
  void greet_all(std::uint64_t start) {
    for (std::size_t from = 0; from < cluster.size(); ++from) {
      for (std::size_t to = 0; to < cluster.size(); ++to) greet(from, to, start);
    }
  }
  // Returns whether the leader's metadata has the node's address for this start.
  bool recorded(std::size_t node, std::uint64_t start) {
    const auto leader = cluster.leader(kMetaGroup);
    if (!leader) return false;
    const auto table = cluster.node(*leader).host().router().table();
    return std::ranges::any_of(table->nodes(), [&](const net::NodeRoute& each) {
      return each.replica == cluster.cell(node).self && each.start == start &&
             each.address == address(node, start);
    });
  }
  bool all_recorded(std::uint64_t start) {
    return cluster.wait(
        [&] { return recorded(0, start) && recorded(1, start) && recorded(2, start); });
  }
};

TEST_F(MetadataAddresses, RecordsHelloReceivedBeforeMetadataIsLoaded) {
  serve();
  greet_all(1);
  ASSERT_TRUE(all_recorded(1));
  for (std::size_t i = 0; i < cluster.size(); ++i) cluster.kill(i);
  ASSERT_TRUE(cluster.start_all());
  ASSERT_FALSE(cluster.leader(kMetaGroup));
  greet_all(2);
  EXPECT_TRUE(all_recorded(2));
}

TEST_F(MetadataAddresses, RecordsHelloAfterDiskSpaceIsFreed) {
  serve();
  greet_all(1);
  ASSERT_TRUE(all_recorded(1));
  const std::size_t leader = *cluster.leader(kMetaGroup);
  const std::size_t other = (leader + 1) % cluster.size();
  jepsen::SimDisk& disk = *cluster.cell(leader).disk;
  disk.set_capacity(disk.used_bytes());
  std::uint64_t start = 1;
  while (recorded(other, start) && start < 10'000) {
    greet(other, leader, ++start);
    cluster.advance(100 * kMillisecond);
  }
  ASSERT_FALSE(recorded(other, start));
  disk.set_capacity(std::uint64_t{1} << 40U);
  EXPECT_TRUE(cluster.wait([&] { return recorded(other, start); }));
}

}  // namespace
}  // namespace lignum::server::address_test
