// Tests storing and loading the list of a node's replicas.

#include <gtest/gtest.h>

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/node/replica_list.h"
#include "tests/support/errc_of.h"

namespace lignum::storage::replica_list_test {
namespace {

using jepsen::SimDisk;

const std::vector<LocalReplica> kReplicas = {
    {.group = GroupId(0), .incarnation = NodeIncarnation(7), .first_members = {}},
    {.group = GroupId(3),
     .incarnation = NodeIncarnation(8),
     .first_members = {{.node = NodeId(1), .incarnation = NodeIncarnation(7)}}}};

void flip_a_bit(Directory& root, const std::string& name) {
  const auto file = root.open(name, OpenMode::kReadWrite).value();
  std::vector<std::byte> byte(1);
  ASSERT_EQ(file->read_at(5, byte).value(), 1U);
  byte[0] ^= std::byte{4};
  ASSERT_TRUE(file->write_at(5, byte));
}

TEST(ReplicaList, RoundTrips) {
  SimDisk disk;
  const auto root = disk.root();
  EXPECT_EQ(load_replica_list(*root).value(), std::nullopt);
  ASSERT_TRUE(store_replica_list(*root, kReplicas));
  EXPECT_EQ(load_replica_list(*root).value(), kReplicas);
}

TEST(ReplicaList, SurvivesCorruptionOrLossOfOneCopy) {
  SimDisk disk;
  const auto root = disk.root();
  ASSERT_TRUE(store_replica_list(*root, kReplicas));
  flip_a_bit(*root, kReplicasFileName);
  EXPECT_EQ(load_replica_list(*root).value(), kReplicas);
  ASSERT_TRUE(root->remove(kReplicasFileName));
  EXPECT_EQ(load_replica_list(*root).value(), kReplicas);
  flip_a_bit(*root, kReplicasCopyName);
  EXPECT_EQ(errc_of(load_replica_list(*root)), Errc::kCorrupt);
}

TEST(ReplicaList, RepairUpdatesACopyThatACrashLeftStale) {
  SimDisk disk;
  const auto root = disk.root();
  ASSERT_TRUE(store_replica_list(*root, std::vector{kReplicas.front()}));
  ASSERT_TRUE(root->rename(kReplicasCopyName, "stale"));
  ASSERT_TRUE(store_replica_list(*root, kReplicas));
  ASSERT_TRUE(root->rename("stale", kReplicasCopyName));

  ASSERT_TRUE(repair_replica_list(*root));
  flip_a_bit(*root, kReplicasFileName);
  EXPECT_EQ(load_replica_list(*root).value(), kReplicas);

  ASSERT_TRUE(repair_replica_list(*root));
  flip_a_bit(*root, kReplicasCopyName);
  EXPECT_EQ(load_replica_list(*root).value(), kReplicas);
}

TEST(ReplicaList, RepairCreatesNoList) {
  SimDisk disk;
  const auto root = disk.root();
  ASSERT_TRUE(repair_replica_list(*root));
  EXPECT_EQ(load_replica_list(*root).value(), std::nullopt);
}

}  // namespace
}  // namespace lignum::storage::replica_list_test
