// Tests log repair under further faults: late replies, transient read errors and a second
// corruption.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <variant>

#include "jepsen/sim/env/sim_disk.h"
#include "net/peer/peer_message.h"
#include "net/peer/repair_messages.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "server/replica/replica.h"
#include "storage/format/log_position.h"
#include "storage/log/transferable_log.h"
#include "tests/server/batches.h"
#include "tests/server/replica/repair_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::repair_fault_test {
namespace {

using testing::append_request;
using testing::kRepairGroup;
using testing::make_batch;
using testing::RepairTest;

// The reply to a bounded request may arrive after a second corruption has changed the request. Its
// entries are usable, but it must not determine the end of the log.
TEST_F(RepairTest, LateReplyToEarlierRequestDoesNotEndLog) {
  ASSERT_TRUE(fill_and_settle(20));
  const std::size_t leads = *leader();
  const std::size_t victim = (leads + 1) % 3;
  const std::size_t behind = (leads + 2) % 3;
  // Acknowledged by the leader and the victim alone.
  cluster.cut_off(behind);
  fill(10);
  const storage::TransferableLog& log = replica(leads)->raft_log();
  const auto kept = log.read_retained(Index(0), log.durable(), std::size_t{64} << 20)();
  ASSERT_TRUE(kept);
  for (std::size_t i = 0; i < 3; ++i) cluster.kill(i);
  cluster.heal();
  cluster.cell(victim).disk->erase(segment(victim, "1", true));
  int late = 0;
  cluster.on_deliver([&](net::PeerMessage& message) {
    auto* const reply = std::get_if<net::RepairReply>(&message.body);
    if (reply == nullptr || reply->to.node != NodeId(static_cast<std::uint32_t>(victim + 1))) {
      return true;
    }
    const auto next = std::ranges::find_if(*kept, [&](const storage::RetainedItem& item) {
      return !item.skip_to && item.entry.header.index == reply->after.id.index.next();
    });
    if (next == kept->end()) return true;
    reply->status = net::RepairReply::RepairStatus::kItems;
    reply->items = {*next};
    reply->end = Index();
    ++late;
    return true;
  });
  ASSERT_TRUE(cluster.start(victim));
  ASSERT_TRUE(cluster.start(behind));
  cluster.advance(20 * kSecond);
  EXPECT_GT(late, 0);
  EXPECT_EQ(replica(victim), nullptr);
  EXPECT_FALSE(leader().has_value());
  cluster.on_deliver([](const net::PeerMessage&) { return true; });
  ASSERT_TRUE(cluster.start(leads));
  ASSERT_TRUE(settle());
  for (std::size_t i = 0; i < 3; ++i) expect_all(i);
}

// A member that is behind supplies an entry of a deposed leader, and the next reply begins with a
// hole. No chain value can then reveal that the entry is wrong.
TEST_F(RepairTest, KeepsNoUncommittedEntryBeforeAHole) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  const Index had = cluster.status_of(victim, kRepairGroup).log_last;
  cluster.kill(victim);
  fill(60);
  trim(100);
  ASSERT_TRUE(cluster.wait_until_cleaned(kRepairGroup, had));
  corrupt_record(victim, 40);
  // One for the repair, and one for the rebuild that follows it.
  std::map<bool, EntryHeader> forged;
  cluster.on_deliver([&](net::PeerMessage& message) {
    auto* const reply = std::get_if<net::RepairReply>(&message.body);
    if (reply == nullptr || reply->items.empty() || !reply->items.front().skip_to) return true;
    Entry entry;
    entry.header.group = message.incarnation;
    entry.header.index = reply->after.id.index.next();
    entry.header.term = std::max(reply->after.id.term, Term(1));
    entry.header.append_time = reply->after.append_time + Duration(1);
    entry.header.previous_chain = reply->after.chain;
    if (!forged.emplace(reported(victim, "is rebuilt from"), entry.header).second) return true;
    reply->items = {{.skip_to = std::nullopt, .entry = entry}};
    reply->committed = reply->after.id.index;
    return true;
  });
  ASSERT_TRUE(cluster.start(victim));
  ASSERT_TRUE(cluster.wait([&] { return replica(victim) != nullptr; }));
  cluster.on_deliver([](const net::PeerMessage&) { return true; });
  ASSERT_EQ(forged.size(), 2U);
  const storage::TransferableLog& log = replica(victim)->raft_log();
  for (const auto& [in_rebuild, header] : forged) {
    const auto kept = log.read_retained(Index(header.index.value() - 1), log.durable(), 1)();
    ASSERT_TRUE(kept && !kept->empty());
    EXPECT_FALSE(kept->front().entry.header == header) << in_rebuild;
  }
  ASSERT_TRUE(settle());
  expect_all(victim, 100);
}

// An entry is on the disk of a follower, and not yet on that of the leader. The leader counts on
// the follower, so it commits the entry when its own flush ends. A repair that ended before the
// entry would leave it on one disk only.
TEST_F(RepairTest, ALeaderWhoseFlushHangsDoesNotEndTheLogTooEarly) {
  ASSERT_TRUE(fill_and_settle(20));
  const std::size_t leads = *leader();
  const std::size_t victim = (leads + 1) % 3;
  const std::size_t other = (leads + 2) % 3;
  const Index before = cluster.status_of(victim, kRepairGroup).durable;
  int answers = 0;
  cluster.on_deliver([&](const net::PeerMessage& message) {
    if (std::holds_alternative<net::RepairReply>(message.body)) ++answers;
    const auto* const append = testing::raft_body<raft::AppendEntries>(message);
    return append == nullptr || append->entries.empty() || message.to() != cluster.cell(other).self;
  });
  cluster.node(leads).world.hold_flushes(true);
  const auto acknowledged = cluster.node(leads).send(
      append_request(stream, 0), make_batch(1, std::nullopt, text_of(appended++)));
  ASSERT_TRUE(
      cluster.wait([&] { return cluster.status_of(victim, kRepairGroup).durable > before; }));
  cluster.kill(victim);
  cluster.cell(victim).disk->erase(segment(victim, "1", true));
  ASSERT_TRUE(cluster.start(victim));
  cluster.advance(5 * kSecond);
  EXPECT_GT(answers, 0);
  EXPECT_EQ(replica(victim), nullptr)
      << "its log ends at entry " << cluster.status_of(victim, kRepairGroup).log_last.value();
  cluster.node(leads).world.hold_flushes(false);
  cluster.on_deliver([](const net::PeerMessage&) { return true; });
  ASSERT_TRUE(cluster.wait([&] { return settled() && acknowledged->has_value(); }));
  for (std::size_t i = 0; i < 3; ++i) expect_all(i);
}

// The request waits for the leader to confirm its leadership, which fails. The next request must
// get a reply.
TEST_F(RepairTest, LeaderRepliesAfterRegainingLeadership) {
  ASSERT_TRUE(fill_and_settle(20));
  const std::size_t leads = *leader();
  const std::size_t victim = (leads + 1) % 3;
  const std::size_t other = (leads + 2) % 3;
  cluster.kill(victim);
  cluster.cell(victim).disk->erase(segment(victim, "1", true));
  int asked = 0;
  // Deliver requests only to `leads`.
  cluster.on_deliver([&](const net::PeerMessage& message) {
    if (!std::holds_alternative<net::RepairRequest>(message.body)) return true;
    if (message.to() == cluster.cell(other).self) return false;
    ++asked;
    return true;
  });
  cluster.cut(leads, other);
  cluster.cut(other, leads);
  ASSERT_TRUE(cluster.start(victim));
  ASSERT_TRUE(cluster.wait([&] { return !leader().has_value(); }));
  EXPECT_GT(asked, 0);
  cluster.heal();
  ASSERT_TRUE(cluster.wait([&] {
    const auto now = leader();
    if (now == other) {
      static_cast<void>(replica(other)->transfer_leadership(cluster.cell(leads).self));
    }
    return now == leads;
  }));
  ASSERT_TRUE(settle());
  for (std::size_t i = 0; i < 3; ++i) expect_all(i);
}

// A replica that cannot read what a follower needs must not lead; the others have the data.
TEST_F(RepairTest, LeaderThatFindsCorruptionInSnapshotIsRepaired) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t leads = *leader();
  const std::size_t victim = (leads + 1) % 3;
  const Index had = cluster.status_of(victim, kRepairGroup).log_last;
  cluster.kill(victim);
  fill(60);
  trim(80);
  ASSERT_TRUE(cluster.wait_until_cleaned(kRepairGroup, had));
  ASSERT_EQ(leader(), leads);
  corrupt_record(leads, 90);
  ASSERT_TRUE(cluster.start(victim));
  ASSERT_TRUE(cluster.wait([&] { return reported(leads, "group 1 halted"); }));
  ASSERT_TRUE(settle());
  for (std::size_t i = 0; i < 3; ++i) expect_all(i, 80);
}

// Reopening the log does not help, but the other replicas have the data.
TEST_F(RepairTest, PermanentReadErrorAtStartupIsRepaired) {
  ASSERT_TRUE(fill_and_settle(60));
  const std::size_t victim = (*leader() + 1) % 3;
  ASSERT_TRUE(cluster.stop(victim));
  // The headers of a sealed segment and of the active one.
  for (const bool last : {false, true}) {
    cluster.cell(victim).disk->fail({.op = jepsen::DiskOp::kRead,
                                     .span = jepsen::FaultSpan::kUntilCleared,
                                     .path_part = segment(victim, "1", last),
                                     .byte = std::uint64_t{0}});
  }
  ASSERT_NO_FATAL_FAILURE(start_and_repair(victim));
  expect_all(victim);
}

}  // namespace
}  // namespace lignum::server::repair_fault_test
