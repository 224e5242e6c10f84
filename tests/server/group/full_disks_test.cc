// Tests groups in which all disks are full, or those of the followers. Also covers membership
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

namespace lignum::server::full_disks_test {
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
  ASSERT_TRUE(serve_and_settle());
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
    const auto answer =
        cluster.call(*cluster.leader(kData), testing::trim_request(stream, 0, before));
    ASSERT_TRUE(answer && answer->response.has_trim()) << before << ": " << message_of(answer);
  }
  EXPECT_TRUE(settle());
}

class FullFollowersTest : public ClusterTest {
 protected:
  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(serve());
    ASSERT_TRUE(settle());
    leader_ = *cluster.leader(kData);
    first_ = (leader_ + 1) % cluster.size();
    second_ = (leader_ + 2) % cluster.size();
  }
  void set_free(std::size_t node, std::uint64_t bytes) {
    cluster.cell(node).disk->set_capacity(cluster.cell(node).disk->used_bytes() + bytes);
  }
  std::optional<ServiceReply> append_bytes(std::size_t bytes) {
    return cluster.call(*cluster.leader(kData), append_request(stream, 0),
                        make_batch(1, {}, std::string(bytes, 'x')));
  }
  // Appends until that fails, and returns the last reply.
  std::optional<ServiceReply> append_until_refused(std::size_t bytes) {
    for (int i = 0; i < 500; ++i) {
      auto reply = append_bytes(bytes);
      if (!reply || !reply->response.has_append()) return reply;
    }
    return std::nullopt;
  }
  static void expect_names(const std::optional<ServiceReply>& reply, std::size_t node) {
    ASSERT_TRUE(reply);
    EXPECT_EQ(code_of(reply), Errc::kNoSpace);
    EXPECT_TRUE(message_of(reply).contains("node " + std::to_string(node + 1)))
        << message_of(reply);
  }
  void expect_trim_commits() {
    const auto reply = cluster.call(*cluster.leader(kData), testing::trim_request(stream, 0, 1));
    EXPECT_TRUE(reply && reply->response.has_trim()) << message_of(reply);
  }

  static constexpr std::uint64_t kAmple = std::uint64_t{1} << 40U;
  static constexpr std::size_t kSmall = 2000;
  // Larger than a segment, so the followers cannot report in time that it will not fit.
  static constexpr std::size_t kLarge = 400'000;
  std::size_t leader_ = 0;
  std::size_t first_ = 0;
  std::size_t second_ = 0;
};

TEST_F(FullFollowersTest, LeaderRefusesAppendsAndCommitsTrimsUntilSpaceIsFreed) {
  set_free(first_, 0);
  set_free(second_, 0);
  const auto refused = append_until_refused(kSmall);
  expect_names(refused, first_);
  expect_names(refused, second_);
  expect_trim_commits();
  EXPECT_EQ(cluster.leader(kData), leader_);
  set_free(first_, kAmple);
  cluster.advance(2 * kSecond);
  const auto reply = append_bytes(kLarge);
  EXPECT_TRUE(reply && reply->response.has_append()) << message_of(reply);
}

TEST_F(FullFollowersTest, FollowerReportsItsFullDiskUntilSpaceIsFreed) {
  set_free(first_, 0);
  set_free(second_, 0);
  expect_names(append_until_refused(kSmall), first_);
  EXPECT_TRUE(cluster.reports_full_disk(first_));
  EXPECT_FALSE(cluster.reports_full_disk(leader_));
  set_free(first_, kAmple);
  cluster.advance(3 * kSecond);
  EXPECT_FALSE(cluster.reports_full_disk(first_));
}

TEST_F(FullFollowersTest, OneFullFollowerStopsAppendsOnlyWhileTheOtherIsDown) {
  set_free(first_, 0);
  cluster.cut_off(second_);
  cluster.advance(3 * kElection);
  expect_names(append_until_refused(kSmall), first_);
  expect_trim_commits();
  cluster.heal();
  cluster.advance(kElection);
  const auto reply = append_bytes(kLarge);
  EXPECT_TRUE(reply && reply->response.has_append()) << message_of(reply);
}

// One follower is full, and the other has not answered the leader, which was just elected.
class ProbedFollowerTest : public FullFollowersTest {
 protected:
  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(FullFollowersTest::SetUp());
    set_free(first_, 0);
    cluster.cut_off(second_);
    cluster.advance(3 * kElection);
    expect_names(append_until_refused(kSmall), first_);
    for (const std::size_t next : {first_, leader_}) {
      ASSERT_TRUE(leading_replica().transfer_leadership(cluster.cell(next).self));
      ASSERT_TRUE(cluster.wait([&] { return cluster.leader(kData) == next; }));
    }
  }
};

TEST_F(ProbedFollowerTest, AppendIsRefusedIfTheFollowerIsDown) {
  expect_names(append_bytes(kLarge), first_);
  expect_trim_commits();
}

TEST_F(ProbedFollowerTest, AppendSucceedsIfTheFollowerAnswers) {
  cluster.heal();
  const auto reply = append_bytes(kLarge);
  EXPECT_TRUE(reply && reply->response.has_append()) << message_of(reply);
}

TEST_F(FullFollowersTest, MarginStoresTheBatchInFlightButNoFurtherOnes) {
  // A leader leaves 16 MiB free, and a follower 8 MiB.
  set_free(first_, 14U << 20U);
  set_free(second_, 14U << 20U);
  const auto reply = append_bytes(kLarge);
  ASSERT_TRUE(reply && reply->response.has_append()) << message_of(reply);
  expect_names(append_bytes(kLarge), first_);
  cluster.advance(2 * kSecond);
  expect_names(append_bytes(kLarge), first_);
  expect_trim_commits();
}

TEST_F(FullFollowersTest, LeaderStepsDownIfNoFollowerCanStoreAnAcceptedBatch) {
  set_free(first_, 0);
  set_free(second_, 0);
  ASSERT_EQ(code_of(append_bytes(kLarge)), Errc::kNotLeader);
  cluster.advance(kElection);
  ASSERT_NE(cluster.leader(kData).value_or(leader_), leader_);
  EXPECT_EQ(code_of(append_bytes(kLarge)), Errc::kNoSpace);
  expect_trim_commits();

  // The former leader can lead again, and now knows that the batch does not fit.
  ASSERT_TRUE(leading_replica().transfer_leadership(cluster.cell(leader_).self));
  cluster.advance(kElection);
  ASSERT_EQ(cluster.leader(kData), leader_);
  expect_names(append_bytes(kLarge), first_);
}

TEST_F(FullFollowersTest, BlockedLeaderThatMustStaySaysWhatToDo) {
  cluster.cut_off(second_);
  cluster.advance(3 * kElection);
  set_free(first_, 0);
  (void)append_bytes(kLarge);
  cluster.advance(10 * kElection);
  EXPECT_TRUE(std::ranges::any_of(cluster.node(leader_).world.reports, [](const std::string& line) {
    return line.contains("trims wait behind it; free disk space there");
  }));
  set_free(first_, kAmple);
  cluster.advance(2 * kSecond);
  expect_trim_commits();
}

// Other files have taken all space on the followers, except for their reserve files.
class BorrowingFollowersTest : public FullFollowersTest {
 protected:
  void SetUp() override {
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.cell(i).reserve_bytes = 1U << 20U;
    ASSERT_NO_FATAL_FAILURE(FullFollowersTest::SetUp());
    ASSERT_TRUE(append(kRecords));
    ASSERT_TRUE(settle());
    set_free(first_, 0);
    set_free(second_, 0);
    expect_names(append_until_refused(kSmall), first_);
  }
  bool commits(const wire::Request& request) {
    for (int i = 0; i < 5; ++i) {
      const auto reply = cluster.call(leader_, request);
      if (reply && !reply->response.has_failure()) return true;
      cluster.advance(kElection);
    }
    return false;
  }

  static constexpr std::uint32_t kRecords = 6000;
};

// Together, the trims exceed what the reserve file can lend.
TEST_F(BorrowingFollowersTest, FloodOfTrimsCommitsAndAppendsResume) {
  wire::Request request;
  request.mutable_trim()->set_stream(stream);
  for (std::uint64_t before = 1; before <= 3000; ++before) {
    request.mutable_trim()->set_before_offset(before);
    ASSERT_TRUE(commits(request)) << before;
    if (before % 200 == 0) expect_names(append_bytes(kSmall), first_);
  }
  set_free(first_, kAmple);
  EXPECT_TRUE(append(1));
}

TEST_F(BorrowingFollowersTest, LargeErasureDoesNotBlockTrims) {
  wire::Request request;
  request.mutable_erase()->set_stream(stream);
  // This selects every other record.
  for (std::uint32_t i = 0; i < kRecords; ++i) request.mutable_erase()->add_offsets(1);
  EXPECT_TRUE(commits(request));
  expect_trim_commits();
}

// Truncating the log needs a new segment.
TEST_F(ClusterTest, TruncationWaitsForDiskSpace) {
  ASSERT_TRUE(serve_and_settle());
  const std::size_t old = *cluster.leader(kData);
  cluster.cut_off(old);
  (void)send_append(old);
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
  ASSERT_TRUE(serve_and_settle());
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
  ASSERT_TRUE(serve_and_settle());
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
}  // namespace lignum::server::full_disks_test
