// Tests which snapshot files a replica accepts when it rebuilds its log.

#include "server/replica/repair/snapshot_fetcher.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/peer/repair_messages.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "tests/server/manual_env.h"

namespace lignum::server::snapshot_fetcher_test {
namespace {

constexpr ReplicaId kFetchingReplica{.node = NodeId(1), .incarnation = NodeIncarnation(1)};
constexpr ReplicaId kFirstPeer{.node = NodeId(2), .incarnation = NodeIncarnation(2)};
constexpr ReplicaId kSecondPeer{.node = NodeId(3), .incarnation = NodeIncarnation(3)};

class SnapshotFetcherTest : public ::testing::Test {
 protected:
  SnapshotFetcherTest() {
    world.on_send([this](const net::PeerMessage& message) {
      asked.push_back(std::get<net::RepairSnapshotFileRequest>(message.body));
    });
    fetch.begin({kFirstPeer, kSecondPeer}, Index(10));
  }
  [[nodiscard]] net::RepairSnapshotFile answer(std::uint64_t recovery, Index index) const {
    return {.from = asked.back().to,
            .to = kFetchingReplica,
            .number = asked.back().number,
            .recovery = recovery,
            .snapshot_file = {.term = Term(1), .index = index},
            .snapshot_file_bytes = 9,
            .bytes = Payload(std::vector<std::byte>(4))};
  }

  testing::ManualWorld world;
  std::unique_ptr<Env> env = world.make_env();
  std::vector<net::RepairSnapshotFileRequest> asked;
  int taken = 0;
  int ended = 0;
  CopyableFunction<void(const Result<void>&)> worked;
  std::optional<Errc> failure;
  SnapshotFetcher fetch{
      {.group = GroupId(1),
       .incarnation = GroupIncarnation(7),
       .self = kFetchingReplica,
       .recovery = 5,
       .env = *env,
       .directory = []() -> Result<std::shared_ptr<storage::Directory>> {
         return fail(Errc::kIo, "not looked at");
       },
       .run =
           [this](const Work&, CopyableFunction<void(const Result<void>&)> then) {
             ++taken;
             worked = std::move(then);
           },
       .done = [this](const std::optional<storage::LogPosition>& mark) { ended += mark ? 0 : 1; },
       .failed = [this](const Error& error) { failure = error.code(); }}};
};

// Such a member may have continued a history that the recovery abandoned.
TEST_F(SnapshotFetcherTest, RejectsMemberThatMissedLatestRecovery) {
  ASSERT_EQ(asked.size(), 1U);
  EXPECT_EQ(asked.back().to, kFirstPeer);
  fetch.receive(answer(4, Index(20)));
  EXPECT_EQ(taken, 0);
  ASSERT_EQ(asked.size(), 2U);
  EXPECT_EQ(asked.back().to, kSecondPeer);
  fetch.receive(answer(5, Index(20)));
  EXPECT_EQ(taken, 1);
}

TEST_F(SnapshotFetcherTest, FailsIfAllSnapshotFilesAreTooOld) {
  fetch.receive(answer(5, Index(9)));
  fetch.receive(answer(5, Index(9)));
  EXPECT_EQ(taken, 0);
  EXPECT_EQ(ended, 1);
  EXPECT_FALSE(fetch.in_progress());
}

// Another member's copy would not fit either.
TEST_F(SnapshotFetcherTest, FullDiskAbortsFetch) {
  fetch.receive(answer(5, Index(20)));
  ASSERT_EQ(taken, 1);
  worked(fail(Errc::kNoSpace, "the disk is full"));
  EXPECT_EQ(failure, Errc::kNoSpace);
  EXPECT_EQ(ended, 0);
  EXPECT_EQ(asked.size(), 1U);
  EXPECT_FALSE(fetch.in_progress());
}

TEST_F(SnapshotFetcherTest, CorruptSnapshotFileIsRequestedFromNextMember) {
  fetch.receive(answer(5, Index(20)));
  worked(fail(Errc::kCorrupt, "the received snapshot file is not the requested one"));
  EXPECT_EQ(failure, std::nullopt);
  ASSERT_EQ(asked.size(), 2U);
  EXPECT_EQ(asked.back().to, kSecondPeer);
}

// Opening a snapshot file may take longer than the reply timeout.
TEST_F(SnapshotFetcherTest, AcceptsLateReply) {
  const net::RepairSnapshotFile late = answer(5, Index(20));
  for (std::uint32_t i = 0; i < SnapshotFetcher::kReplyTimeoutTicks; ++i) fetch.tick();
  ASSERT_EQ(asked.size(), 2U);
  EXPECT_EQ(asked.back().to, kFirstPeer);
  fetch.receive(late);
  EXPECT_EQ(taken, 1);
}

}  // namespace
}  // namespace lignum::server::snapshot_fetcher_test
