// Tests groups whose disks all fill at once, as equally sized disks do. Also covers membership
// changes between appends, and readers that wait on a follower.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "storage/node/snapshot_file.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/sim_node.h"

namespace lignum::server {
namespace {

using testing::append_request;
using testing::ClusterTest;
using testing::code_of;
using testing::kData;
using testing::kElection;
using testing::make_batch;
using testing::read_request;

// Otherwise space could never be freed.
TEST_F(ClusterTest, FullDisksAllowElectionAndTrims) {
  serve();
  ASSERT_TRUE(settle());
  for (std::size_t i = 0; i < cluster.size(); ++i) {
    cluster.cell(i).disk->set_capacity(cluster.cell(i).disk->used_bytes());
  }
  std::optional<Errc> refused;
  for (int i = 0; i < 5000 && refused != Errc::kNoSpace; ++i) {
    const auto answer =
        cluster.call(*cluster.leader(kData), append_request(stream, 0), make_batch(1, {}));
    refused = code_of(answer);
  }
  ASSERT_EQ(refused, Errc::kNoSpace);
  const std::size_t old = *cluster.leader(kData);
  cluster.cut_off(old);
  ASSERT_TRUE(cluster.wait([&] {
    const auto leads = cluster.leader(kData);
    return leads && leads != old;
  }));
  cluster.heal();
  cluster.advance(10 * kElection);
  for (std::uint64_t before = 1; before <= 20; ++before) {
    wire::Request request;
    request.mutable_trim()->set_stream(stream);
    request.mutable_trim()->set_shard(0);
    request.mutable_trim()->set_before_offset(before);
    const auto answer = cluster.call(*cluster.leader(kData), request);
    ASSERT_TRUE(answer && answer->response.has_trim()) << before << ": " << message_of(answer);
  }
  EXPECT_TRUE(settle());
}

// Truncating the log needs a new segment.
TEST_F(ClusterTest, TruncationWaitsForDiskSpace) {
  serve();
  ASSERT_TRUE(settle());
  const std::size_t old = *cluster.leader(kData);
  cluster.cut_off(old);
  (void)cluster.node(old).send(append_request(stream, 0), make_batch(1, {}));
  // Wait until the idle log releases its preallocated segment.
  cluster.advance(15 * kSecond);
  ASSERT_NE(cluster.leader(kData), old);
  ASSERT_TRUE(append(1));
  jepsen::SimDisk& disk = *cluster.cell(old).disk;
  disk.set_capacity(disk.used_bytes());
  cluster.heal();
  ASSERT_TRUE(cluster.wait([&] {
    return std::ranges::any_of(cluster.node(old).world.reports, [](const std::string& each) {
      return each.contains("cannot flush the log; retrying");
    });
  }));
  cluster.advance(10 * kSecond);
  ASSERT_FALSE(cluster.node(old).world.dead) << cluster.node(old).world.death;
  disk.set_capacity(std::uint64_t{1} << 40U);
  expect_same_bytes();
}

TEST(FullDiskSnapshotFiles, FailedSnapshotFileLeavesNoFiles) {
  jepsen::SimDisk disk({.capacity_bytes = std::uint64_t{64} << 10U});
  const auto root = disk.root();
  auto writer = storage::SnapshotFileWriter::create(*root, {.applied = {.index = Index(7)}});
  ASSERT_TRUE(writer);
  const auto added = (*writer)->add("key", std::string(std::size_t{1} << 20U, 'v'));
  ASSERT_FALSE(added);
  EXPECT_EQ(added.error().code(), Errc::kNoSpace);
  writer->reset();
  EXPECT_TRUE(disk.files().empty());
}

// The membership change comes first in both index and append time.
TEST_F(ClusterTest, EntryAfterMembershipChangeIsOrderedAfterIt) {
  serve();
  ASSERT_TRUE(settle());
  const std::size_t other = (*cluster.leader(kData) + 1) % cluster.size();
  const std::vector<raft::MemberChange> changes = {
      {.replica = cluster.cell(other).self, .role = raft::MemberRole::kLearner}};
  Replica& leader = leading_replica();
  ASSERT_TRUE(leader.change_membership(changes));
  Entry next;
  next.header.kind = EntryKind::kNoOp;
  ASSERT_TRUE(leader.propose(std::move(next)));
  ASSERT_TRUE(append(1));
  expect_same_bytes();
}

// Only the leader closes time, so a reader on a follower would wait forever.
TEST_F(ClusterTest, ReadThatClosesTimeIsRedirectedToLeader) {
  serve();
  ASSERT_TRUE(settle());
  const std::size_t leads = *cluster.leader(kData);
  auto request = read_request(stream, 0, 1);
  request.mutable_read()->set_wait_ms(5000);
  request.mutable_read()->set_close_us(to_micros(cluster.node(leads).world.now.wall));
  const auto refused = cluster.call((leads + 1) % cluster.size(), request);
  EXPECT_EQ(code_of(refused), Errc::kNotLeader);
  const auto answer = cluster.call(leads, request);
  ASSERT_TRUE(answer && answer->response.has_read()) << message_of(answer);
}

}  // namespace
}  // namespace lignum::server
