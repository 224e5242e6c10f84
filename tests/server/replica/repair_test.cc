// Tests repairing a corrupt log from other members: at startup or after a read, on leaders and
// followers, and when all replicas are corrupt. The replica does not vote until it is repaired, and
// no acknowledged entry is lost.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <variant>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/peer/peer_message.h"
#include "net/peer/repair_messages.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "server/replica/replica.h"
#include "storage/node/state_store.h"
#include "tests/server/batches.h"
#include "tests/server/manual_env.h"
#include "tests/server/replica/repair_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::repair_test {
namespace {

using testing::append_request;
using testing::make_batch;
using testing::read_request;
using testing::SimCluster;

using testing::kRepairGroup;
using testing::RepairTest;

TEST_F(RepairTest, RepairsCorruptionFoundAtStartup) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  cluster.kill(victim);
  // Corrupt the active segment and delete a sealed one.
  corrupt_record(victim, 57);
  cluster.cell(victim).disk->erase(segment(victim, "1", false));
  ASSERT_NO_FATAL_FAILURE(start_and_repair(victim));
  EXPECT_TRUE(reported(victim, "the log is intact"));
  ASSERT_TRUE(fill_and_settle(5));
  for (std::size_t i = 0; i < 3; ++i) expect_all(i);
  // The repair survives a restart.
  ASSERT_TRUE(cluster.restart(victim));
  EXPECT_EQ(cluster.node(victim).report.halted, 0U);
  ASSERT_TRUE(settle());
  expect_all(victim);
}

// Fails each read of the repair, or of the following start, once.
TEST_F(RepairTest, TransientReadErrorDoesNotBlockRepair) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  bool struck = true;
  bool again = false;
  for (std::uint64_t nth = 1; struck && nth < 200; nth += nth < 20 ? 1 : 7) {
    SCOPED_TRACE(nth);
    cluster.kill(victim);
    corrupt_record(victim, 57);
    ASSERT_TRUE(cluster.start(victim)) << cluster.node(victim).error;
    jepsen::SimDisk& disk = *cluster.cell(victim).disk;
    disk.fail({.op = jepsen::DiskOp::kRead, .nth = nth, .path_part = "groups/"});
    ASSERT_TRUE(settle());
    struck = disk.faults_injected() > 0;
    again = again || reported(victim, "group 1 is halted");
    disk.clear_faults();
    expect_all(victim);
  }
  // The last fault came after all reads; an earlier one hit the start.
  EXPECT_FALSE(struck);
  EXPECT_TRUE(again);
}

// The failed read hides the corruption, which the next attempt finds.
TEST_F(RepairTest, RepairsCorruptLogAfterTransientReadError) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  bool again = false;
  for (std::uint64_t nth = 1; nth < 20; ++nth) {
    SCOPED_TRACE(nth);
    cluster.kill(victim);
    corrupt_record(victim, 57);
    cluster.cell(victim).disk->fail(
        {.op = jepsen::DiskOp::kRead, .nth = nth, .path_part = "groups/1/"});
    ASSERT_TRUE(cluster.start(victim)) << cluster.node(victim).error;
    ASSERT_TRUE(settle());
    again = again || reported(victim, "injected fault");
    cluster.cell(victim).disk->clear_faults();
    expect_all(victim);
  }
  EXPECT_TRUE(again);
}

TEST_F(RepairTest, CorruptReplicasRepairEachOtherWithoutLeader) {
  ASSERT_TRUE(fill_and_settle(60));
  for (std::size_t i = 0; i < 3; ++i) cluster.kill(i);
  for (std::size_t i = 0; i < 3; ++i) corrupt_record(i, 53 + static_cast<int>(i));
  for (std::size_t i = 0; i < 3; ++i) {
    ASSERT_TRUE(cluster.start(i)) << cluster.node(i).error;
    EXPECT_EQ(cluster.node(i).report.repairing, 1U);
  }
  ASSERT_TRUE(settle());
  ASSERT_TRUE(fill_and_settle(3));
  for (std::size_t i = 0; i < 3; ++i) expect_all(i);
}

TEST_F(RepairTest, RepairsCorruptionFoundByRead) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  // So that it reads from its disk.
  ASSERT_TRUE(cluster.restart(victim));
  ASSERT_TRUE(settle());
  corrupt_record(victim, 4);
  const Replica* const before = replica(victim);
  const auto status = cluster.call(victim, read_request(stream, 0, 4));
  ASSERT_EQ(testing::code_of(status), Errc::kCorrupt);
  ASSERT_TRUE(cluster.wait([&] { return replica(victim) != nullptr && settled(); }));
  EXPECT_NE(replica(victim), before);
  expect_all(victim);
  ASSERT_TRUE(fill_and_settle(3));
  expect_all(victim);
}

// Otherwise a late reply to the previous replica could allow a stale read.
TEST_F(RepairTest, ReplacementReplicaUsesFreshReadIds) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  std::vector<std::uint64_t> ids;
  cluster.on_deliver([&](const net::PeerMessage& message) {
    const auto* const read = testing::raft_body<raft::ReadIndexRequest>(message);
    if (read != nullptr && message.from() == cluster.cell(victim).self) ids.push_back(read->id);
    return true;
  });
  const auto confirm = [&] {
    bool confirmed = false;
    cluster.wait([&] { return cluster.status_of(victim, kRepairGroup).leader.has_value(); });
    replica(victim)->confirm_read(cluster.now() + kSecond,
                                  [&](const auto& result) { confirmed = result.has_value(); });
    return cluster.wait([&] { return confirmed; });
  };
  ASSERT_TRUE(confirm());
  const Replica* const before = replica(victim);
  replica(victim)->halt_unreadable(Error(Errc::kCorrupt, "a bad frame was read"));
  ASSERT_TRUE(cluster.wait([&] { return replica(victim) != nullptr && settled(); }));
  ASSERT_NE(replica(victim), before);
  ASSERT_TRUE(confirm());
  EXPECT_GE(ids.size(), 2U);
  EXPECT_EQ(std::set<std::uint64_t>(ids.begin(), ids.end()).size(), ids.size());
}

// Otherwise both logs would write their segment list to the same file.
TEST_F(RepairTest, ReopensLogOnlyAfterPreallocationFinishes) {
  ASSERT_TRUE(fill_and_settle(20));
  const std::size_t victim = (*leader() + 1) % 3;
  testing::ManualWorld& world = cluster.node(victim).world;
  world.hold_preparations(true);
  for (int i = 0; i < 20 && world.preparations_waiting() == 0; ++i) {
    fill(1);
    cluster.advance(100 * kMillisecond);
  }
  ASSERT_EQ(world.preparations_waiting(), 1U);
  replica(victim)->halt_unreadable(Error(Errc::kCorrupt, "a bad frame was read"));
  cluster.advance(10 * kSecond);
  EXPECT_EQ(replica(victim), nullptr);
  const std::size_t before = cluster.cell(victim).disk->calls().size();
  world.hold_preparations(false);
  ASSERT_TRUE(settle());
  expect_all(victim);
  // The segment was created but never written.
  std::vector<jepsen::DiskCall> calls = cluster.cell(victim).disk->calls();
  calls.erase(calls.begin(), calls.begin() + static_cast<std::ptrdiff_t>(before));
  const auto made = std::ranges::find_if(calls, [](const jepsen::DiskCall& each) {
    return each.op == jepsen::DiskOp::kCreate && each.path.ends_with(".seg");
  });
  ASSERT_NE(made, calls.end());
  EXPECT_FALSE(std::ranges::any_of(calls, [&](const jepsen::DiskCall& each) {
    return each.op == jepsen::DiskOp::kWrite && each.path == made->path;
  }));
}

TEST_F(RepairTest, ScrubberFindsUnreadCorruption) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  ASSERT_TRUE(cluster.stop(victim));
  cluster.cell(victim).scrub = {.chunk_interval = 50 * kMillisecond,
                                .pass_interval = 500 * kMillisecond};
  ASSERT_TRUE(cluster.start(victim));
  ASSERT_TRUE(settle());
  const Replica* const before = replica(victim);
  cluster.advance(2 * kSecond);
  EXPECT_EQ(replica(victim), before);
  corrupt_record(victim, 4);
  ASSERT_TRUE(cluster.wait(
      [&] { return replica(victim) != nullptr && replica(victim) != before && settled(); }));
  expect_all(victim);
}

TEST_F(RepairTest, ScrubberResumesItsPassAfterARestartAndThenBeginsAnother) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  ASSERT_TRUE(cluster.stop(victim));
  // A chunk is one record, so a pass takes about two minutes.
  cluster.cell(victim).scrub = {.chunk_bytes = 4000, .chunk_interval = 2 * kSecond};
  ASSERT_TRUE(cluster.start(victim));
  cluster.advance(70 * kSecond);
  ASSERT_TRUE(cluster.restart(victim));
  ASSERT_TRUE(settle());
  const Replica* const before = replica(victim);
  corrupt_record(victim, 4);
  // A pass from the start would reach this record within 20 seconds.
  cluster.advance(40 * kSecond);
  EXPECT_EQ(replica(victim), before);
  cluster.advance(30 * kSecond);
  ASSERT_TRUE(cluster.wait(
      [&] { return replica(victim) != nullptr && replica(victim) != before && settled(); }));
  expect_all(victim);
}

TEST_F(RepairTest, CorruptScrubPositionHidesNoCorruption) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  ASSERT_TRUE(cluster.stop(victim));
  cluster.cell(victim).scrub = {.chunk_bytes = 4000};
  cluster.cell(victim).disk->put("snapshots/1/scrub-position",
                                 std::vector<std::byte>(8, std::byte{0xff}));
  ASSERT_TRUE(cluster.start(victim));
  ASSERT_TRUE(settle());
  const Replica* const before = replica(victim);
  corrupt_record(victim, 20);
  ASSERT_TRUE(cluster.wait(
      [&] { return replica(victim) != nullptr && replica(victim) != before && settled(); }));
}

TEST_F(RepairTest, RepairsLeaderThatCannotReadItsLog) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = *leader();
  const std::size_t away = (victim + 1) % 3;
  cluster.kill(away);
  fill(60);
  // Corrupt a record that the lagging follower needs.
  corrupt_record(victim, 70);
  ASSERT_TRUE(cluster.start(away));
  ASSERT_TRUE(settle());
  EXPECT_TRUE(reported(victim, "the log is intact") || !reported(victim, "group 1 halted"));
  for (std::size_t i = 0; i < 3; ++i) {
    if (i != victim) expect_all(i);
  }
}

// Nothing is corrupt, so reopening the log finds it intact.
TEST_F(RepairTest, LeaderRejoinsAfterTransientReadError) {
  ASSERT_TRUE(fill_and_settle(3));
  const std::size_t away = (*leader() + 1) % 3;
  cluster.kill(away);
  fill(60);
  // So that nothing is in memory any more.
  for (std::size_t i = 0; i < 3; ++i) {
    if (i == away) continue;
    ASSERT_TRUE(cluster.stop(i));
  }
  for (std::size_t i = 0; i < 3; ++i) {
    if (i != away) cluster.start(i);
  }
  ASSERT_TRUE(cluster.wait([&] { return leader().has_value(); }));
  const std::size_t victim = *leader();
  cluster.cell(victim).disk->fail({.op = jepsen::DiskOp::kRead,
                                   .span = jepsen::FaultSpan::kUntilCleared,
                                   .path_part = segment(victim, "1", false)});
  ASSERT_TRUE(cluster.start(away));
  ASSERT_TRUE(cluster.wait([&] { return reported(victim, "group 1 halted: "); }));
  cluster.cell(victim).disk->clear_faults();
  ASSERT_TRUE(settle());
  for (std::size_t i = 0; i < 3; ++i) expect_all(i);
}

// Only a leader could supply the end of the log, and none can be elected without this replica. It
// must retry reading its own log.
TEST_F(RepairTest, RecoversFromTransientErrorWithoutLeader) {
  ASSERT_TRUE(fill_and_settle(20));
  const std::size_t victim = (*leader() + 1) % 3;
  cluster.kill((victim + 1) % 3);
  ASSERT_TRUE(fill_and_settle(1));
  jepsen::SimDisk& disk = *cluster.cell(victim).disk;
  const std::string path = segment(victim, "1", true);
  const std::vector<std::byte> bytes = disk.contents(path);
  const std::string text = fmt::format("{:08}/", appended - 1);
  const auto newest = std::ranges::search(bytes, std::as_bytes(std::span(text)));
  ASSERT_FALSE(newest.empty());
  disk.fail({.op = jepsen::DiskOp::kRead,
             .span = jepsen::FaultSpan::kUntilCleared,
             .path_part = path,
             .byte = static_cast<std::uint64_t>(newest.begin() - bytes.begin())});
  replica(victim)->halt_unreadable(Error(Errc::kIo, "a read failed"));
  ASSERT_TRUE(cluster.wait([&] { return reported(victim, "the extent of the log from entry"); }));
  // The first retry happens while the fault persists.
  cluster.advance(10 * kSecond);
  EXPECT_EQ(replica(victim), nullptr);
  disk.clear_faults();
  ASSERT_TRUE(settle());
  fill(3);
  expect_all(victim);
}

// A failed read is retried. A persistent failure counts as corruption and is repaired from other
// replicas.
TEST_F(RepairTest, ScrubberFindsPersistentReadError) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  ASSERT_TRUE(cluster.stop(victim));
  cluster.cell(victim).scrub = {.chunk_interval = 50 * kMillisecond,
                                .pass_interval = 500 * kMillisecond};
  ASSERT_TRUE(cluster.start(victim));
  ASSERT_TRUE(settle());
  const Replica* const before = replica(victim);
  jepsen::SimDisk& disk = *cluster.cell(victim).disk;
  const jepsen::DiskFault bad_position{.op = jepsen::DiskOp::kRead,
                                       .span = jepsen::FaultSpan::kUntilCleared,
                                       .path_part = segment(victim, "1", false)};
  // Two or three tries.
  disk.fail(bad_position);
  cluster.advance(150 * kMillisecond);
  disk.clear_faults();
  cluster.advance(2 * kSecond);
  EXPECT_GT(disk.faults_injected(), 1U);
  EXPECT_EQ(replica(victim), before);
  disk.fail(bad_position);
  ASSERT_TRUE(cluster.wait([&] { return replica(victim) != before; }));
  disk.clear_faults();
  ASSERT_TRUE(settle());
  expect_all(victim);
}

// Its files are deleted, and would occupy disk space for as long as they are open.
TEST_F(RepairTest, AReplicaThatWasReplacedKeepsNoFilesOpen) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  ASSERT_TRUE(cluster.restart(victim));
  ASSERT_TRUE(settle());
  const jepsen::SimDisk& disk = *cluster.cell(victim).disk;
  for (const char* const group : {"0", "1"}) {
    SCOPED_TRACE(group);
    const bool metadata = group[0] == '0';
    const auto sits_there = [&] {
      return cluster.replica(victim, metadata ? kMetaGroup : kRepairGroup);
    };
    Replica* const before = sits_there();
    if (metadata) {
      before->halt_unreadable(Error(Errc::kCorrupt, "a bad frame was read"));
    } else {
      corrupt_record(victim, 4);
      (void)cluster.call(victim, read_request(stream, 0, 4));
    }
    ASSERT_TRUE(cluster.wait([&] { return sits_there() != before && settled(); }));
    const auto only_listed = [&] {
      std::uint64_t listed = 0;
      for (const auto& file : disk.files()) listed += file.bytes;
      return disk.used_bytes() == listed;
    };
    EXPECT_TRUE(cluster.wait(only_listed));
  }
  expect_all(victim);
}

TEST_F(RepairTest, RepairsMetadataBeforeServing) {
  ASSERT_TRUE(fill_and_settle(10));
  const std::size_t victim = (*leader() + 1) % 3;
  ASSERT_TRUE(cluster.stop(victim));
  const std::string path = segment(victim, "0", true);
  cluster.cell(victim).disk->flip(path, 4096 + 20, 1);
  EXPECT_FALSE(cluster.start(victim));
  EXPECT_EQ(cluster.node(victim).error, "");
  ASSERT_TRUE(cluster.wait([&] { return reported(victim, "group 0: the log is intact"); }));
  ASSERT_TRUE(settle());
  expect_all(victim);
}

// Only a leader can supply the lost end of a log. Until then the replica does not vote.
TEST_F(RepairTest, LogWithLostEndWaitsForLeader) {
  ASSERT_TRUE(fill_and_settle(20));
  const std::size_t leads = *leader();
  const std::size_t victim = (leads + 1) % 3;
  const std::size_t behind = (leads + 2) % 3;
  // Acknowledged by the leader and the victim alone.
  cluster.cut_off(behind);
  fill(10);
  for (std::size_t i = 0; i < 3; ++i) cluster.kill(i);
  cluster.heal();
  cluster.cell(victim).disk->erase(segment(victim, "1", true));
  ASSERT_TRUE(cluster.start(victim)) << cluster.node(victim).error;
  ASSERT_TRUE(cluster.start(behind));
  cluster.advance(20 * kSecond);
  EXPECT_EQ(replica(victim), nullptr);
  EXPECT_FALSE(leader().has_value());
  EXPECT_TRUE(reported(victim, "stays halted: the extent of the log from entry"));
  // The old leader still has the entries.
  ASSERT_TRUE(cluster.start(leads));
  ASSERT_TRUE(settle());
  for (std::size_t i = 0; i < 3; ++i) expect_all(i);
}

// The zeroed segment looks as if it was never flushed, and no checkpoint covers the entries that
// this replica acknowledged but has not applied.
TEST_F(RepairTest, ReplicaWithZeroedSegmentWaitsForLeader) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  for (std::size_t i = 0; i < 3; ++i) cluster.kill(i);
  cluster.cell(victim).scrub = {.chunk_interval = 50 * kMillisecond,
                                .pass_interval = 500 * kMillisecond};
  // Alone, the replica learns of no commit.
  ASSERT_TRUE(cluster.start(victim));
  const Index had = replica(victim)->raft_log().durable();
  ASSERT_LT(replica(victim)->applied().index, had);
  const std::string path = segment(victim, "1", true);
  std::vector<std::byte> bytes = cluster.cell(victim).disk->contents(path);
  std::fill(bytes.begin() + 4096, bytes.end(), std::byte{0});
  cluster.cell(victim).disk->put(path, bytes);
  cluster.advance(20 * kSecond);
  EXPECT_TRUE(reported(victim, "group 1 halted"));
  EXPECT_TRUE(reported(victim, "the extent of the log from entry"));
  EXPECT_EQ(replica(victim), nullptr);
  ASSERT_TRUE(cluster.start((victim + 1) % 3));
  ASSERT_TRUE(cluster.start((victim + 2) % 3));
  ASSERT_TRUE(settle());
  EXPECT_GE(replica(victim)->raft_log().durable(), had);
  expect_all(victim);
}

// It may have been replaced by a leader with a longer log.
TEST_F(RepairTest, UnconfirmedLeaderDoesNotReportEndOfLog) {
  ASSERT_TRUE(fill_and_settle(20));
  const std::size_t leads = *leader();
  const std::size_t victim = (leads + 1) % 3;
  const std::size_t other = (leads + 2) % 3;
  cluster.kill(victim);
  cluster.cell(victim).disk->erase(segment(victim, "1", true));
  cluster.cut(leads, other);
  cluster.cut(other, leads);
  int asked = 0;
  int received = 0;
  cluster.on_deliver([&](const net::PeerMessage& message) {
    const auto* const request = std::get_if<net::RepairRequest>(&message.body);
    if (request != nullptr && !request->last &&
        request->to.node == NodeId(static_cast<std::uint32_t>(leads + 1)))
      ++asked;
    const auto* const reply = std::get_if<net::RepairReply>(&message.body);
    if (reply != nullptr && reply->status != net::RepairReply::RepairStatus::kNothing) ++received;
    return true;
  });
  ASSERT_TRUE(cluster.start(victim)) << cluster.node(victim).error;
  for (int i = 0; i < 50 && asked == 0; ++i) cluster.advance(10 * kMillisecond);
  cluster.advance(10 * kMillisecond);
  EXPECT_GT(asked, 0);
  EXPECT_EQ(cluster.status_of(leads, kRepairGroup).role, raft::Role::kLeader);
  EXPECT_EQ(received, 0);
  cluster.heal();
  ASSERT_TRUE(settle());
  EXPECT_GT(received, 0);
  for (std::size_t i = 0; i < 3; ++i) expect_all(i);
  cluster.on_deliver([](const net::PeerMessage&) { return true; });
}

// All other replicas have trimmed and cleaned the corrupt entries, so the replica is rebuilt from
// their state and retained log.
TEST_F(RepairTest, RebuildsFromSnapshotIfEntriesWereCleaned) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  const Index had = cluster.status_of(victim, kRepairGroup).log_last;
  cluster.kill(victim);
  fill(60);
  trim(100);
  ASSERT_TRUE(cluster.wait_until_cleaned(kRepairGroup, had));
  corrupt_record(victim, 40);
  ASSERT_NO_FATAL_FAILURE(start_and_repair(victim));
  EXPECT_TRUE(reported(victim, "is rebuilt from another member's snapshot file"));
  ASSERT_TRUE(fill_and_settle(5));
  const auto status = cluster.call(victim, read_request(stream, 0, 40));
  ASSERT_EQ(testing::code_of(status), Errc::kTrimmed);
  for (std::size_t i = 0; i < 3; ++i) expect_all(i, 100);
  // The repair survives a restart.
  ASSERT_TRUE(cluster.restart(victim));
  EXPECT_EQ(cluster.node(victim).report.halted, 0U);
  ASSERT_TRUE(settle());
  expect_all(victim, 100);
}

// The end of the log is lost too, and the leader's log begins after it.
TEST_F(RepairTest, RebuildsFromSnapshotIfLostEndWasCleaned) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  const Index had = cluster.status_of(victim, kRepairGroup).log_last;
  cluster.kill(victim);
  cluster.cell(victim).disk->erase(segment(victim, "1", true));
  fill(60);
  trim(100);
  ASSERT_TRUE(cluster.wait_until_cleaned(kRepairGroup, had));
  ASSERT_TRUE(cluster.start(victim)) << cluster.node(victim).error;
  ASSERT_TRUE(settle());
  EXPECT_TRUE(reported(victim, "the leader no longer has log entry"));
  ASSERT_TRUE(fill_and_settle(5));
  for (std::size_t i = 0; i < 3; ++i) expect_all(i, 100);
}

// The log is intact, but the state that precedes it is lost: both checkpoint and snapshot file.
TEST_F(RepairTest, AStateThatIsLostIsFetchedFromAnotherMember) {
  ASSERT_TRUE(fill_and_clean());
  const std::size_t victim = (*leader() + 1) % 3;
  int lost = 0;
  const auto lose_state = [&] {
    cluster.kill(victim);
    *cluster.cell(victim).store = storage::MemoryStateStore();
    // Flip a different byte each time, or the second flip would undo the first.
    const std::uint64_t byte = lost++ == 0 ? 40 : 41;
    for (const auto& file : cluster.cell(victim).disk->files()) {
      const bool snapshot_file = file.path.starts_with("snapshots/1/");
      if (snapshot_file) cluster.cell(victim).disk->flip(file.path, byte, 8);
    }
  };
  lose_state();
  ASSERT_TRUE(cluster.start(victim)) << cluster.node(victim).error;
  EXPECT_EQ(cluster.node(victim).report.halted, 1U);
  ASSERT_TRUE(settle());
  EXPECT_TRUE(reported(victim, "the local state does not reach the log"));
  ASSERT_TRUE(fill_and_settle(5));
  for (std::size_t i = 0; i < 3; ++i) expect_all(i, 100);
  // If no member supplies a state, the replica reports it and continues when one does.
  cluster.cut_off(victim);
  lose_state();
  ASSERT_TRUE(cluster.start(victim)) << cluster.node(victim).error;
  cluster.advance(20 * kSecond);
  EXPECT_EQ(replica(victim), nullptr);
  EXPECT_TRUE(reported(victim, "no other member has supplied a snapshot file"));
  cluster.heal();
  ASSERT_TRUE(settle());
  expect_all(victim, 100);
}

// Power failed before a received snapshot file was renamed, and the log is corrupt. The file stays
// usable although the segments do not line up with it.
TEST_F(RepairTest, KeepsUnrenamedSnapshotFileDuringRepair) {
  ASSERT_TRUE(fill_and_clean());
  const std::size_t victim = (*leader() + 1) % 3;
  cluster.kill(victim);
  *cluster.cell(victim).store = storage::MemoryStateStore();
  jepsen::SimDisk& disk = *cluster.cell(victim).disk;
  std::vector<std::byte> newest;
  for (const auto& file : disk.files()) {
    if (!file.path.starts_with("snapshots/1/")) continue;
    newest = disk.contents(file.path);
    disk.erase(file.path);
  }
  ASSERT_FALSE(newest.empty());
  disk.put("snapshots/1/snapshot.part", newest);
  corrupt_record(victim, 110);
  ASSERT_NO_FATAL_FAILURE(start_and_repair(victim));
  EXPECT_TRUE(reported(victim, "kept the fully received snapshot file"));
  EXPECT_FALSE(reported(victim, "the local state does not reach the log"));
  for (std::size_t i = 0; i < 3; ++i) expect_all(i, 100);
}

// A node's identity file lists only the initial members.
TEST(GrownGroupRepairTest, FoundingNodeRepairsFromLaterMembers) {
  SimCluster cluster{3};
  const ReplicaId first = cluster.cell(0).self;
  cluster.cell(0).members.clear();
  for (const std::size_t i : {1U, 2U}) cluster.cell(i).members = {first};
  cluster.start_all();
  const auto replica = [&](GroupId group) {
    for (Replica* each : cluster.node(0).host().replicas()) {
      if (each->group() == group && !each->halted()) return each;
    }
    return static_cast<Replica*>(nullptr);
  };
  for (const GroupId group : {kMetaGroup, kRepairGroup}) {
    ASSERT_TRUE(cluster.wait([&] { return replica(group)->admitting(); }));
    const std::vector<raft::MemberChange> changes{{.replica = cluster.cell(1).self},
                                                  {.replica = cluster.cell(2).self}};
    ASSERT_TRUE(replica(group)->change_membership(changes));
    ASSERT_TRUE(cluster.wait([&] {
      return replica(group)->core().membership().voters.size() == 3 &&
             cluster.status_of(1, group).applied == replica(group)->applied().index;
    }));
  }
  // While it serves.
  const Replica* const before = replica(kRepairGroup);
  replica(kRepairGroup)->halt_unreadable(Error(Errc::kCorrupt, "a bad frame was read"));
  ASSERT_TRUE(cluster.wait([&] { return replica(kRepairGroup) != nullptr; }));
  EXPECT_NE(replica(kRepairGroup), before);
  // At a start.
  ASSERT_TRUE(cluster.stop(0));
  for (const auto& file : cluster.cell(0).disk->files()) {
    const bool log = file.path.starts_with("groups/") && file.path.ends_with(".seg");
    if (log) cluster.cell(0).disk->erase(file.path);
  }
  cluster.start(0);
  ASSERT_EQ(cluster.node(0).error, "");
  EXPECT_EQ(cluster.node(0).report.repairing, 2U);
  ASSERT_TRUE(cluster.wait([&] { return replica(kMetaGroup) && replica(kRepairGroup); }));
}

// Entries that an isolated leader appended were never committed, and the other replicas have
// different entries at those indexes. They cannot be repaired, and are not needed.
TEST_F(RepairTest, RebuildsDivergedLogFromSnapshot) {
  ASSERT_TRUE(fill_and_settle(20));
  const std::size_t victim = *leader();
  cluster.cut_off(victim);
  const auto alone = [&](int number) {
    auto request = append_request(stream, 0);
    request.set_deadline_ms(1);
    (void)cluster.call(victim, request, make_batch(1, {}, fmt::format("{:07000}-", number)));
  };
  const Index before = cluster.status_of(victim, kRepairGroup).log_last;
  for (int number = 0; number < 5; ++number) alone(number);
  ASSERT_GE(cluster.status_of(victim, kRepairGroup).log_last, Index(before.value() + 3));
  cluster.kill(victim);
  cluster.heal();
  ASSERT_TRUE(fill_and_settle(20));
  corruption(victim, fmt::format("{:08}-", 1));
  ASSERT_NO_FATAL_FAILURE(start_and_repair(victim));
  EXPECT_TRUE(reported(victim, "is rebuilt from another member's snapshot file"));
  for (std::size_t i = 0; i < 3; ++i) expect_all(i);
}

// As in figure 8 of the Raft paper, one member has an uncommitted entry with a higher term than the
// committed entries at and after its index. The repair copies it, and cannot continue from there.
TEST_F(RepairTest, RebuildsAfterCopyingUncommittedEntryOfHigherTerm) {
  ASSERT_TRUE(fill_and_settle(3));
  const std::size_t victim = *leader();
  const Index common = cluster.status_of(victim, kRepairGroup).log_last;
  cluster.on_deliver([](const net::PeerMessage& message) {
    return message.group != kRepairGroup ||
           testing::raft_body<raft::AppendEntries>(message) == nullptr;
  });
  for (int i = 0; i < 3; ++i) {
    auto request = append_request(stream, 0);
    request.set_deadline_ms(1);
    (void)cluster.call(victim, request, make_batch(1, {}, text_of(appended++)));
  }
  ASSERT_EQ(cluster.status_of(victim, kRepairGroup).durable, Index(common.value() + 3));
  cluster.kill(victim);

  // The next leader stores only its no-op entry, and only on its own disk.
  std::size_t stale = victim;
  ASSERT_TRUE(cluster.wait([&] {
    stale = (stale + 1) % 3;
    return stale != victim && cluster.status_of(stale, kRepairGroup).durable > common;
  }));
  const std::size_t other = 3 - victim - stale;
  cluster.kill(stale);
  cluster.on_deliver([](const net::PeerMessage&) { return true; });
  ASSERT_TRUE(cluster.start(victim));
  ASSERT_TRUE(fill_and_settle(20));

  cluster.kill(victim);
  cluster.kill(other);
  cluster.cell(victim).disk->erase(segment(victim, "1", false));
  ASSERT_TRUE(cluster.start(stale));
  ASSERT_TRUE(cluster.start(victim));
  ASSERT_TRUE(cluster.wait([&] { return reported(victim, "no other member has log entries"); }));
  ASSERT_TRUE(cluster.start(other));
  ASSERT_TRUE(settle());
  EXPECT_TRUE(reported(victim, "is rebuilt from another member's snapshot file"));
  for (std::size_t i = 0; i < 3; ++i) expect_all(i);
}

// No replica has an intact copy, so the logs stay unchanged and the error is reported.
TEST_F(RepairTest, GroupStaysHaltedWithoutIntactCopy) {
  ASSERT_TRUE(fill_and_settle(30));
  for (std::size_t i = 0; i < 3; ++i) cluster.kill(i);
  for (std::size_t i = 0; i < 3; ++i) corrupt_record(i, 25);
  for (std::size_t i = 0; i < 3; ++i) ASSERT_TRUE(cluster.start(i));
  cluster.advance(20 * kSecond);
  for (std::size_t i = 0; i < 3; ++i) {
    EXPECT_EQ(replica(i), nullptr);
    EXPECT_TRUE(reported(i, "stays halted: no other member has log entries"));
  }
}

}  // namespace
}  // namespace lignum::server::repair_test
