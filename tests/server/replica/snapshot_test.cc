// Tests sending snapshots to followers that need entries the leader has cleaned, despite lost
// chunks, sender failures and power failures on the receiver.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/peer/peer_message.h"
#include "net/peer/snapshot_messages.h"
#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "server/base/env.h"
#include "server/group/data/data_group.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "storage/format/feature_level.h"
#include "storage/format/log_position.h"
#include "storage/format/record_batch.h"
#include "storage/log/segment.h"
#include "storage/log/space_ledger.h"
#include "storage/node/snapshot_file.h"
#include "tests/server/batches.h"
#include "tests/server/manual_env.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::snapshot_test {
namespace {

using testing::append_request;
using testing::create_request;
using testing::make_batch;
using testing::read_request;
using testing::SimCluster;

constexpr GroupId kData{1};
constexpr std::size_t kSegment = std::size_t{64} << 10;

class SnapshotScenario {
 public:
  explicit SnapshotScenario(std::uint64_t bytes_per_second = 0, bool compress = false)
      : cluster(
            3,
            {.segment_bytes_min = kSegment, .segment_bytes_max = kSegment, .compress = compress}) {
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      cluster.cell(i).snapshot_chunk_bytes = 20'000;
      cluster.cell(i).snapshot_bytes_per_second = bytes_per_second;
    }
  }

  void serve() {
    ASSERT_TRUE(cluster.start_all());
    const auto made = cluster.make_stream(create_request("app"), kData);
    ASSERT_TRUE(made.has_value());
    stream = *made;
    if (more_shards > 0) {
      ASSERT_TRUE(cluster.make_stream(create_request("more", more_shards), kData));
    }
    // The snapshot goes to a follower; the other one may take over.
    leader = *cluster.leader(kData);
    away = (leader + 1) % 3;
  }

  std::optional<std::uint64_t> append(std::uint32_t shard, std::size_t bytes,
                                      std::optional<ProducerInfo> producer = std::nullopt) {
    for (int i = 0; i < 200; ++i) {
      const auto leads = cluster.leader(kData);
      if (leads) {
        const std::string text = std::to_string(++values) + std::string(bytes, '.');
        const auto answer =
            cluster.call(*leads, append_request(stream, shard), make_batch(1, producer, text));
        if (answer && answer->response.has_append()) {
          return answer->response.append().base_offset();
        }
      }
      cluster.advance(50 * kMillisecond);
    }
    return std::nullopt;
  }
  // Much in shard 0, little in shard 1.
  void fill(int rounds) {
    for (int i = 0; i < rounds; ++i) {
      ASSERT_TRUE(append(0, 9000));
      if (i % 4 == 0) ASSERT_TRUE(append(1, 3000));
    }
  }
  void trim(std::uint32_t shard, std::uint64_t before) {
    const auto answer =
        cluster.call(*cluster.leader(kData), testing::trim_request(stream, shard, before));
    ASSERT_TRUE(answer && answer->response.has_trim());
  }
  // Waits until every running replica has cleaned the entry after `had`.
  void let_clean(Index had) {
    ASSERT_TRUE(cluster.wait_until_cleaned(kData, had)) << "the log was not cleaned";
  }
  // Kills `away` and cleans the entries that it would need.
  void prepare() {
    serve();
    fill(20);
    const Index had = cluster.status_of(away, kData).log_last;
    cluster.kill(away);
    fill(60);
    trim(0, 70);
    let_clean(had);
  }
  std::uint64_t sent() {
    std::uint64_t count = 0;
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      if (!cluster.up(i)) continue;
      for (const Replica* each : cluster.node(i).host().replicas()) count += each->snapshots_sent();
    }
    return count;
  }
  // Counts the lines with `text` that the node `away` has logged.
  std::ptrdiff_t follower_reports(std::string_view text) {
    return std::ranges::count_if(cluster.node(away).world.reports,
                                 [&](const std::string& line) { return line.contains(text); });
  }
  Replica* replica(std::size_t node) { return cluster.replica(node, kData); }
  bool converged(GroupId group) {
    const auto leads = cluster.leader(group);
    if (!leads) return false;
    const Index commit = cluster.status_of(*leads, group).commit;
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      if (!cluster.up(i)) return false;
      const ReplicaStatus status = cluster.status_of(i, group);
      EXPECT_EQ(status.corruption, "") << "node " << i + 1;
      if (status.applied != commit) return false;
    }
    return true;
  }
  using Contents = std::map<std::uint64_t, std::vector<std::byte>>;
  Contents read(std::size_t i, std::uint32_t shard) {
    Contents batches;
    std::uint64_t from = 0;
    while (true) {
      const auto answer = cluster.call(i, read_request(stream, shard, from));
      if (answer && answer->response.has_failure() &&
          answer->response.failure().has_start_offset() && from == 0) {
        from = answer->response.failure().start_offset();
        continue;
      }
      if (!answer || !answer->response.has_read()) return {};
      const wire::ReadReply& reply = answer->response.read();
      for (int n = 0; n < reply.batches_size(); ++n) {
        const Bytes bytes = answer->payload[static_cast<std::size_t>(n)].bytes();
        batches[reply.batches(n).base_offset()] = {bytes.begin(), bytes.end()};
      }
      from = reply.next_offset();
      if (from == reply.watermark()) return batches;
    }
  }
  void expect_equal() {
    ASSERT_TRUE(cluster.wait([&] { return converged(kMetaGroup) && converged(kData); }));
    for (std::uint32_t shard = 0; shard < 2; ++shard) {
      const Contents first = read(0, shard);
      EXPECT_FALSE(first.empty());
      for (std::size_t i = 1; i < cluster.size(); ++i) {
        EXPECT_TRUE(read(i, shard) == first) << "node " << i + 1 << ", shard " << shard;
      }
    }
  }

  SimCluster cluster;
  // Shards of another stream, which enlarge the snapshot file.
  std::uint32_t more_shards = 0;
  std::uint64_t stream = 0;
  std::uint64_t values = 0;
  std::size_t leader = 0;
  std::size_t away = 0;
};

TEST(SnapshotTest, LaggingFollowerCatchesUp) {
  SnapshotScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.prepare());
  ASSERT_TRUE(trial.cluster.start(trial.away));
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  EXPECT_EQ(trial.sent(), 1U);
  // The follower continues normally, and restarts from the installed snapshot.
  ASSERT_NO_FATAL_FAILURE(trial.fill(10));
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  trial.cluster.kill(trial.away);
  ASSERT_TRUE(trial.cluster.start(trial.away));
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  EXPECT_EQ(trial.sent(), 1U);
}

// No entry follows the snapshot, so only the snapshot tells the new leader the latest append time.
TEST(SnapshotTest, AppendTimesContinueAfterInstalledSnapshot) {
  SnapshotScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.prepare());
  SimCluster& cluster = trial.cluster;
  ASSERT_TRUE(cluster.start(trial.away));
  cluster.node(trial.away).world.now.wall -= kHour;
  ASSERT_TRUE(cluster.wait([&] { return trial.converged(kData); }));
  const WallTime before = trial.replica(trial.away)->closed_time();

  ASSERT_TRUE(trial.replica(trial.leader)->transfer_leadership(cluster.cell(trial.away).self));
  ASSERT_TRUE(cluster.wait([&] { return cluster.leader(kData) == trial.away; }));
  ASSERT_TRUE(trial.append(0, 10));
  EXPECT_GT(trial.replica(trial.away)->closed_time(), before);
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
}

TEST(SnapshotTest, ToleratesLostDuplicatedAndDelayedChunks) {
  SnapshotScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.prepare());
  trial.cluster.set_link_conditions({.lost = 200, .doubled = 200, .late = 300});
  ASSERT_TRUE(trial.cluster.start(trial.away));
  ASSERT_TRUE(trial.cluster.wait([&] { return trial.sent() > 0; }));
  trial.cluster.set_link_conditions({});
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
}

// The learner is removed before the disk responds, so nothing else polls its snapshot.
TEST(SnapshotTest, StuckDiskClearsAfterReceiverIsRemoved) {
  SnapshotScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.prepare());
  const std::size_t left = 3 - trial.leader - trial.away;
  Replica& replica = *trial.replica(trial.leader);
  const auto change = [&](std::size_t node, raft::MemberRole role) {
    const raft::MemberChange one{.replica = trial.cluster.cell(node).self, .role = role};
    return replica.change_membership({&one, 1}).has_value();
  };
  ASSERT_TRUE(change(trial.away, raft::MemberRole::kLearner));
  ASSERT_TRUE(trial.cluster.wait([&] { return change(left, raft::MemberRole::kNone); }));
  ASSERT_TRUE(trial.append(0, 100));
  testing::ManualWorld& world = trial.cluster.node(trial.leader).world;
  world.slow(Pool::kBackground, Duration(std::int64_t{1} << 40U));
  world.hold_flushes(true);
  ASSERT_TRUE(trial.cluster.start(trial.away));
  const auto appended = trial.cluster.node(trial.leader)
                            .send(append_request(trial.stream, 0), make_batch(1, std::nullopt));
  const auto reported = [&](std::string_view text) {
    return std::ranges::any_of(world.reports, [&](const std::string& each) {
      return each.starts_with("group 1") && each.contains(text);
    });
  };
  trial.cluster.advance(3 * kSecond);
  ASSERT_TRUE(reported("the disk has not responded"));
  ASSERT_TRUE(change(trial.away, raft::MemberRole::kNone));
  world.hold_flushes(false);
  trial.cluster.advance(kSecond);
  ASSERT_TRUE(appended->has_value() && replica.leads_alone());
  EXPECT_FALSE(reported("the disk is responding again"));
  world.slow(Pool::kBackground, Duration::zero());
  trial.cluster.advance(kSecond);
  EXPECT_TRUE(reported("the disk is responding again"));
}

// At 50 KB/s the transfer takes seconds, but does not delay appends in a group of three.
TEST(SnapshotTest, TransferRespectsRateLimit) {
  std::map<std::uint64_t, Duration> took;
  for (const std::uint64_t pace : {0U, 50'000U}) {
    SnapshotScenario trial(pace);
    ASSERT_NO_FATAL_FAILURE(trial.prepare());
    ASSERT_TRUE(trial.cluster.start(trial.away));
    const MonotonicTime before = trial.cluster.now();
    ASSERT_TRUE(trial.cluster.wait([&] { return trial.append(0, 100).has_value(); }));
    EXPECT_LT(trial.cluster.now() - before, 500 * kMillisecond);
    ASSERT_TRUE(trial.cluster.wait([&] { return trial.sent() > 0; }));
    took[pace] = trial.cluster.now() - before;
    ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  }
  EXPECT_LT(took[0], kSecond);
  EXPECT_GT(took[50'000], 2 * kSecond);
}

struct SnapshotBytes {
  std::size_t log = 0;
  std::size_t snapshot_file = 0;
  std::size_t chunks = 0;

  // Returns false if `message` is not a snapshot chunk.
  bool count(const net::PeerMessage& message) {
    if (const auto* const chunk = std::get_if<net::SnapshotFileChunk>(&message.body)) {
      snapshot_file += chunk->bytes.size();
    } else if (const auto* const part = std::get_if<net::SnapshotLogChunk>(&message.body)) {
      for (const storage::RetainedItem& item : part->items) log += item.entry.payload.size();
    } else {
      return false;
    }
    ++chunks;
    return true;
  }
};

// For some chunks, the receiver's disk takes longer than the timeouts of both sender and receiver.
// Meanwhile the leader writes newer snapshot files.
TEST(SnapshotTest, DiskStallsDoNotRestartTransfer) {
  SnapshotBytes smooth;
  for (const Duration stall : {Duration::zero(), 5 * kSecond, 12 * kSecond}) {
    SCOPED_TRACE(to_micros(stall));
    SnapshotScenario trial;
    for (std::size_t i = 0; i < 3; ++i) trial.cluster.cell(i).snapshot_chunk_bytes = 2000;
    trial.more_shards = 500;
    ASSERT_NO_FATAL_FAILURE(trial.prepare());
    ASSERT_TRUE(trial.cluster.start(trial.away));
    testing::ManualWorld& world = trial.cluster.node(trial.away).world;
    SnapshotBytes sent;
    trial.cluster.on_deliver([&](const net::PeerMessage& message) {
      if (sent.count(message))
        world.slow(Pool::kBackground, sent.chunks % 5 == 0 ? stall : Duration::zero());
      return true;
    });
    while (trial.sent() == 0) {
      ASSERT_LT(trial.cluster.now(), MonotonicTime(300 * kSecond));
      const auto newest = trial.append(0, 9000);
      ASSERT_TRUE(newest);
      ASSERT_NO_FATAL_FAILURE(trial.trim(0, *newest - 5));
      trial.cluster.advance(500 * kMillisecond);
    }
    world.slow(Pool::kBackground, Duration::zero());
    ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
    if (stall == Duration::zero()) smooth = sent;
    EXPECT_LT(sent.log, 2 * smooth.log);
    EXPECT_LT(sent.snapshot_file, 2 * smooth.snapshot_file);
  }
}

// The leader fails after three chunks of a transfer, and the other follower completes it.
struct FailoverScenario : SnapshotScenario {
  void transfer() {
    cluster.on_deliver([this](const net::PeerMessage& message) {
      const auto* const log = std::get_if<net::SnapshotLogChunk>(&message.body);
      if (log == nullptr || log->items.empty()) return true;
      snapshots.push_back(log->snapshot.index);
      if (log->from.node.value() != leader + 1) {
        if (!resumed_at) resumed_at = log->after.id.index;
        return true;
      }
      if (snapshots.size() > 3) return false;
      const storage::RetainedItem& last = log->items.back();
      reached = last.skip_to ? last.skip_to->id.index : last.entry.header.index;
      return true;
    });
    ASSERT_TRUE(cluster.start(away));
    ASSERT_TRUE(cluster.wait([&] { return snapshots.size() > 3; }));
    cluster.kill(leader);
    ASSERT_TRUE(cluster.wait([&] { return sent() > 0; }));
    ASSERT_TRUE(resumed_at);
    ASSERT_TRUE(cluster.start(leader));
    expect_equal();
  }

  // The index of the snapshot that each chunk belonged to.
  std::vector<Index> snapshots;
  // Where the chunks of the first leader ended, and where those of the second began.
  Index reached;
  std::optional<Index> resumed_at;
};

// Gives the leader a newer snapshot file than the other running replica has.
void advance_snapshot_file(SnapshotScenario& trial) {
  trial.cluster.advance(30 * kSecond);
  ASSERT_TRUE(trial.append(0, 100));
  trial.leader = *trial.cluster.leader(kData);
  trial.replica(trial.leader)->checkpoint();
  trial.cluster.advance(kSecond);
}

TEST(SnapshotTest, NewLeaderResumesTransfer) {
  FailoverScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.prepare());
  ASSERT_NO_FATAL_FAILURE(advance_snapshot_file(trial));
  ASSERT_NO_FATAL_FAILURE(trial.transfer());
  EXPECT_GT(trial.reached, Index(0));
  EXPECT_EQ(trial.resumed_at, trial.reached);
}

TEST(SnapshotTest, OlderOfferRestartsTheStagedLog) {
  FailoverScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.prepare());
  ASSERT_NO_FATAL_FAILURE(advance_snapshot_file(trial));
  // The next leader fails to write a snapshot file, so it offers the one that it has.
  jepsen::SimDisk& disk = *trial.cluster.cell(3 - trial.leader - trial.away).disk;
  disk.fail({.op = jepsen::DiskOp::kCreate,
             .error = Errc::kNoSpace,
             .span = jepsen::FaultSpan::kUntilCleared,
             .path_part = storage::kSnapshotFileTemporaryName});
  ASSERT_NO_FATAL_FAILURE(trial.transfer());
  ASSERT_LT(trial.snapshots.back(), trial.snapshots.front());
  // A staged log that reaches beyond the offer would be dropped for that reason alone.
  ASSERT_LT(trial.reached, trial.snapshots.back());
  EXPECT_LT(trial.resumed_at, trial.reached);
}

TEST(SnapshotTest, ReturningFollowerNeedsNoRoomForBothLogs) {
  SnapshotScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.serve());
  ASSERT_NO_FATAL_FAILURE(trial.fill(150));
  const Index had = trial.cluster.status_of(trial.away, kData).log_last;
  ASSERT_TRUE(trial.cluster.stop(trial.away));
  ASSERT_NO_FATAL_FAILURE(trial.fill(120));
  ASSERT_NO_FATAL_FAILURE(trial.trim(0, 170));
  ASSERT_NO_FATAL_FAILURE(trial.let_clean(had));
  // This leaves a third of what the new records need, above the margins for staged logs.
  jepsen::SimDisk& disk = *trial.cluster.cell(trial.away).disk;
  disk.set_capacity(disk.used_bytes() + 2 * storage::SpaceOptions().free_bytes_min + 7 * kSegment);
  ASSERT_TRUE(trial.cluster.start(trial.away));
  // A power failure after the first records are freed must leave a log that can be opened.
  ASSERT_TRUE(trial.cluster.wait(
      [&] { return trial.cluster.status_of(trial.away, kData).log_first > Index(50); }));
  EXPECT_LE(trial.cluster.status_of(trial.away, kData).applied, had);
  trial.cluster.kill(trial.away);
  trial.cluster.on_deliver([](const net::PeerMessage& message) {
    return !std::holds_alternative<net::SnapshotOffer>(message.body);
  });
  ASSERT_TRUE(trial.cluster.start(trial.away));
  trial.cluster.advance(kSecond);
  EXPECT_TRUE(trial.read(trial.away, 0).empty());
  EXPECT_EQ(trial.cluster.status_of(trial.away, kData).corruption, "");

  // The replica's state still lists the freed records, so a lookup by time must not skip them.
  // Their times are unknown here, which leaves the lookup to the leader.
  wire::Request lookup = testing::offsets_request(trial.stream);
  lookup.mutable_offsets()->set_at_us(1);
  EXPECT_EQ(testing::code_of(trial.cluster.call(trial.away, lookup)), Errc::kNotLeader);

  // A read of the freed records finds no corruption, even if the replica leads when it ends.
  testing::SimNode& node = trial.cluster.node(trial.away);
  node.world.hold_reads(true);
  const testing::Pending stale = node.send(read_request(trial.stream, 0, 0));
  trial.cluster.run();
  trial.cluster.on_deliver(nullptr);
  ASSERT_TRUE(trial.cluster.wait([&] { return trial.converged(kData); }));
  ASSERT_TRUE(trial.cluster.wait([&] {
    if (trial.replica(trial.away)->admitting()) return true;
    const std::size_t leader = trial.cluster.leader(kData).value_or(trial.leader);
    (void)trial.replica(leader)->transfer_leadership(trial.cluster.cell(trial.away).self);
    return false;
  }));
  ASSERT_FALSE(stale->has_value());
  node.world.hold_reads(false);
  ASSERT_TRUE(trial.cluster.wait([&] { return stale->has_value(); }));
  EXPECT_EQ(testing::code_of(*stale), Errc::kUnavailable);
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
}

// Under a quota, for example, a write can fail although its reservation was granted.
TEST(SnapshotTest, FollowerMakesRoomAfterAFailedWrite) {
  SnapshotScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.prepare());
  ASSERT_TRUE(trial.cluster.start(trial.away));
  jepsen::SimDisk& disk = *trial.cluster.cell(trial.away).disk;
  disk.fail({.op = jepsen::DiskOp::kWrite,
             .error = Errc::kNoSpace,
             .span = jepsen::FaultSpan::kUntilCleared,
             .path_part = ".plain"});
  ASSERT_TRUE(trial.cluster.wait([&] { return trial.follower_reports("first freeing") > 0; }));
  disk.clear_faults();
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
}

TEST(SnapshotTest, LeaderFreesTrimmedRecordsDuringATransfer) {
  SnapshotScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.prepare());
  ASSERT_NO_FATAL_FAILURE(trial.fill(100));
  // This trim frees nothing, but causes a new snapshot file.
  ASSERT_NO_FATAL_FAILURE(trial.trim(1, 1));
  trial.cluster.advance(30 * kSecond);
  // One chunk in five seconds keeps the transfer alive.
  int chunks = 0;
  trial.cluster.on_deliver([&chunks](const net::PeerMessage& message) {
    return !std::holds_alternative<net::SnapshotLogChunk>(message.body) || ++chunks % 10 == 0;
  });
  ASSERT_TRUE(trial.cluster.start(trial.away));
  ASSERT_TRUE(trial.cluster.wait([&] { return chunks > 0; }));
  const auto used = [&] {
    return trial.cluster.status_of(*trial.cluster.leader(kData), kData).usage.disk_bytes;
  };
  const std::uint64_t before = used();
  ASSERT_NO_FATAL_FAILURE(trial.trim(0, 175));
  trial.cluster.advance(25 * kSecond);
  EXPECT_EQ(trial.sent(), 0U);
  EXPECT_LT(used(), before / 2);
  trial.cluster.on_deliver(nullptr);
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
}

// A follower needs a snapshot with a compacted stream of kKeys records.
struct CompactionScenario : SnapshotScenario {
  static constexpr std::uint64_t kKeys = 40;

  void create_table() {
    wire::Request create = create_request("table", 1);
    net::encode_config(
        net::ConfigChanges{{"cleanup.policy", "compact"}, {"segment.bytes", "20000"}},
        *create.mutable_create_stream()->mutable_config());
    table = cluster.make_stream(create, kData).value_or(0);
    cluster.advance(5 * kSecond);
  }
  void prepare_table() {
    ASSERT_NO_FATAL_FAILURE(prepare());
    create_table();
    for (std::uint64_t key = 0; key < kKeys; ++key) ASSERT_TRUE(put(std::to_string(key)));
    advance_snapshot_file(*this);
  }
  bool put(const std::string& key, std::size_t bytes = 9000) {
    const std::vector<std::byte> value(bytes);
    const auto answer =
        cluster.call(*cluster.leader(kData), append_request(table, 0),
                     testing::make_keyed_batch(std::as_bytes(std::span(key)), value));
    return answer && answer->response.has_append();
  }
  // Lifts the default minimum lag of an hour, and waits until the compaction has ended.
  bool compact() {
    wire::Request change = testing::change_request("table");
    net::encode_config(net::ConfigChanges{{"min.compaction.lag.ms", "0"}},
                       *change.mutable_change_stream()->mutable_config());
    return cluster.call(*cluster.leader(kMetaGroup), change) && cluster.wait([&] {
      const auto answer = cluster.call(leader, read_request(table, 0, kKeys - 1));
      return answer && answer->response.read().compacted_below() == kKeys;
    });
  }
  // Counts the original records in the log, since an isolated replica serves no compacted stream.
  std::uint64_t originals(std::size_t node) {
    const ShardKey shard{.stream = StreamId(table), .shard = {}};
    std::uint64_t count = 0;
    for (Offset at; at < Offset(kKeys); at = at + 1) {
      const auto plan = replica(node)->log().read_shard(
          shard, {.from = at, .below = at + 1, .bytes_max = kSegment});
      if (const auto batches = plan->run()) count += batches->size();
    }
    return count;
  }

  std::uint64_t table = 0;
};

TEST(SnapshotTest, CompactionDuringATransferLosesNoKey) {
  CompactionScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.prepare_table());
  SimCluster& cluster = trial.cluster;
  // One chunk in five seconds keeps the transfer alive.
  int chunks = 0;
  cluster.on_deliver([&chunks](const net::PeerMessage& message) {
    return !std::holds_alternative<net::SnapshotLogChunk>(message.body) || ++chunks % 10 == 0;
  });
  ASSERT_TRUE(cluster.start(trial.away));
  ASSERT_TRUE(cluster.wait([&] { return chunks > 0; }));
  const Index before_compaction = cluster.status_of(trial.leader, kData).applied;
  ASSERT_TRUE(trial.compact());
  cluster.advance(25 * kSecond);
  ASSERT_EQ(trial.sent(), 0U);

  // The snapshot file comes last, and fits into one chunk.
  cluster.on_deliver([&](const net::PeerMessage& message) {
    if (std::holds_alternative<net::SnapshotFileChunk>(message.body)) cluster.cut_off(trial.away);
    return true;
  });
  ASSERT_TRUE(cluster.wait([&] { return trial.replica(trial.away)->snapshots_installed() > 0; }));
  ASSERT_LE(cluster.status_of(trial.away, kData).applied, before_compaction);
  EXPECT_EQ(trial.originals(trial.away), CompactionScenario::kKeys);

  EXPECT_GT(cluster.status_of(trial.leader, kData).usage.wasteful_segments, 0U);
  cluster.on_deliver(nullptr);
  cluster.heal();
  cluster.advance(25 * kSecond);
  EXPECT_EQ(cluster.status_of(trial.leader, kData).usage.wasteful_segments, 0U);
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
}

TEST(SnapshotTest, FollowerFreesCompactedRecordsOnlyAfterThreeFailedTransfers) {
  CompactionScenario trial;
  SimCluster& cluster = trial.cluster;
  ASSERT_NO_FATAL_FAILURE(trial.serve());
  trial.create_table();
  // The originals take 20 segments, and their copy is a single record.
  for (std::uint64_t i = 0; i < CompactionScenario::kKeys; ++i)
    ASSERT_TRUE(trial.put("key", 25'000));
  cluster.advance(kSecond);
  const Index had = cluster.status_of(trial.away, kData).log_last;
  ASSERT_TRUE(cluster.stop(trial.away));
  ASSERT_NO_FATAL_FAILURE(trial.fill(20));
  ASSERT_NO_FATAL_FAILURE(trial.trim(0, 18));
  ASSERT_NO_FATAL_FAILURE(advance_snapshot_file(trial));
  ASSERT_TRUE(trial.compact());
  ASSERT_NO_FATAL_FAILURE(trial.let_clean(had));
  // With the work space, the disk is six segments short of staging anything.
  jepsen::SimDisk& disk = *cluster.cell(trial.away).disk;
  disk.set_capacity(disk.used_bytes() + storage::SpaceOptions().free_bytes_min - 4 * kSegment);
  ASSERT_TRUE(cluster.start(trial.away));
  for (int failures = 1; failures <= 3; ++failures) {
    ASSERT_TRUE(cluster.wait(
        [&] { return trial.follower_reports("cannot receive a snapshot") == failures; }));
    EXPECT_EQ(trial.originals(trial.away), CompactionScenario::kKeys);
  }
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  EXPECT_EQ(trial.follower_reports("deleted or compacted"), 1);
}

TEST(SnapshotTest, SecondAttemptTakesTheSpaceForAppends) {
  SnapshotScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.serve());
  const Index had = trial.cluster.status_of(trial.away, kData).log_last;
  ASSERT_TRUE(trial.cluster.stop(trial.away));
  ASSERT_NO_FATAL_FAILURE(trial.fill(120));
  ASSERT_NO_FATAL_FAILURE(trial.trim(0, 100));
  ASSERT_NO_FATAL_FAILURE(trial.let_clean(had));
  jepsen::SimDisk& disk = *trial.cluster.cell(trial.away).disk;
  disk.set_capacity(disk.used_bytes() + storage::SpaceOptions().free_bytes_min * 3 / 2);
  ASSERT_TRUE(trial.cluster.start(trial.away));
  ASSERT_TRUE(trial.cluster.wait([&] { return trial.follower_reports("cannot receive") > 0; }));
  EXPECT_TRUE(trial.cluster.reports_full_disk(trial.away));
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  EXPECT_EQ(trial.follower_reports("cannot receive"), 1);
  EXPECT_FALSE(trial.cluster.reports_full_disk(trial.away));
}

TEST(SnapshotTest, HungReceiverDoesNotPinTheLeadersLogForever) {
  CompactionScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.prepare_table());
  SimCluster& cluster = trial.cluster;
  ASSERT_TRUE(cluster.start(trial.away));
  testing::ManualWorld& world = cluster.node(trial.away).world;
  world.slow(Pool::kBackground, kHour);
  cluster.advance(5 * kSecond);
  ASSERT_TRUE(trial.compact());
  cluster.advance(kMinute);
  // originals() would find the records in the cache of the leader.
  EXPECT_GT(cluster.status_of(trial.leader, kData).usage.wasteful_segments, 0U);
  // Ticks are four times as fast as in logd, so the limit is 75 s.
  cluster.advance(30 * kSecond);
  EXPECT_EQ(cluster.status_of(trial.leader, kData).usage.wasteful_segments, 0U);
  world.slow(Pool::kBackground, Duration::zero());
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
}

// A follower has missed many segments, which the others have compressed but not cleaned.
struct ColumnScenario : SnapshotScenario {
  explicit ColumnScenario(FeatureLevel level = kColumnSnapshotsLevel) : SnapshotScenario(0, true) {
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      cluster.cell(i).feature_level = level;
      cluster.cell(i).snapshot_chunk_bytes = 4096;
    }
    serve();
    fill(5);
    cluster.kill(away);
    fill(60);
    cluster.advance(5 * kSecond);
    cluster.on_deliver([this](net::PeerMessage& message) {
      auto* const log = std::get_if<net::SnapshotLogChunk>(&message.body);
      if (log == nullptr || !log->file) return true;
      if (!delivers(*log->file)) return false;
      if (log->file->from_byte == 0) files.push_back(log->file->last);
      return true;
    });
  }

  CopyableFunction<bool(storage::ColumnFilePart&)> delivers = [](auto&) { return true; };
  // The last index of each file that has begun to arrive.
  std::vector<Index> files;
};

TEST(SnapshotTest, SendsColumnFilesFromLevel2On) {
  for (const FeatureLevel level : {kFirstFeatureLevel, kColumnSnapshotsLevel}) {
    ColumnScenario trial(level);
    ASSERT_TRUE(trial.cluster.start(trial.away));
    ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
    EXPECT_TRUE(level == kFirstFeatureLevel ? trial.files.empty() : trial.files.size() > 5)
        << trial.files.size();
    trial.cluster.kill(trial.away);
    ASSERT_TRUE(trial.cluster.start(trial.away));
    ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  }
}

TEST(SnapshotTest, ColumnFilesResumeAfterLossesAndAFailover) {
  ColumnScenario trial;
  int lost = 0;
  trial.delivers = [&](const auto& part) { return part.from_byte == 0 || ++lost % 2 == 0; };
  ASSERT_TRUE(trial.cluster.start(trial.away));
  ASSERT_TRUE(trial.cluster.wait([&] { return trial.files.size() == 4; }));
  EXPECT_EQ(std::ranges::adjacent_find(trial.files), trial.files.end()) << "a file began again";
  trial.cluster.kill(trial.leader);
  ASSERT_TRUE(trial.cluster.wait([&] { return trial.sent() > 0; }));
  EXPECT_GT(trial.files.size(), 5U);
  EXPECT_TRUE(std::ranges::is_sorted(trial.files)) << "the transfer began again";
  ASSERT_TRUE(trial.cluster.start(trial.leader));
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
}

TEST(SnapshotTest, CorruptColumnFileIsReplacedByItsEntries) {
  ColumnScenario trial;
  trial.delivers = [](storage::ColumnFilePart& part) {
    if (part.from_byte > 0) part.bytes = Payload(std::vector<std::byte>(part.bytes.size()));
    return true;
  };
  ASSERT_TRUE(trial.cluster.start(trial.away));
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  EXPECT_GT(trial.files.size(), 5U);
}

// True if a plain or compressed segment of the data group contains `text`.
bool segments_contain(jepsen::SimDisk& disk, std::string_view text) {
  constexpr std::string_view kPrefix = "groups/1/";
  const auto directory = disk.root()->open_directory("groups").value()->open_directory("1").value();
  return std::ranges::any_of(disk.files(), [&](const jepsen::SimDisk::FileInfo& info) {
    if (!info.path.starts_with(kPrefix) || !info.path.ends_with(".seg")) return false;
    const auto file =
        storage::open_segment(*directory, info.path.substr(kPrefix.size()), nullptr).value();
    std::string bytes(file->size().value(), '\0');
    EXPECT_TRUE(file->read_at(0, std::as_writable_bytes(std::span(bytes))));
    return bytes.contains(text);
  });
}

TEST(SnapshotTest, ReceiverPurgesErasedRecordsFromColumnFiles) {
  ColumnScenario trial;
  SimCluster& cluster = trial.cluster;
  trial.values = 987'654'320;
  constexpr std::string_view kErased = "987654321...";
  const std::uint64_t offset = trial.append(0, 9000).value_or(0);
  trial.fill(10);
  cluster.advance(5 * kSecond);
  // The other nodes cannot rewrite the segment, so they send it with the erased record.
  const std::vector<std::size_t> senders = {trial.leader, (trial.away + 1) % 3};
  for (const std::size_t node : senders) {
    cluster.cell(node).disk->fail({.op = jepsen::DiskOp::kCreate,
                                   .span = jepsen::FaultSpan::kUntilCleared,
                                   .path_part = ".plain"});
  }
  const auto erased = cluster.call(cluster.leader(kData).value_or(trial.leader),
                                   testing::erase_request(trial.stream, offset, 1));
  ASSERT_TRUE(erased && erased->response.has_erase());
  cluster.advance(5 * kSecond);
  // The receiver must learn of the erasure from the snapshot's state, and not from the command.
  for (const std::size_t node : senders) {
    ASSERT_TRUE(cluster.node(node).host().router().on_group(
        kData, [](DataGroup& data) { data.replica().checkpoint(); }));
  }
  cluster.advance(5 * kSecond);

  ASSERT_TRUE(cluster.start(trial.away));
  ASSERT_TRUE(cluster.wait([&] { return trial.converged(kData); }));
  ASSERT_GT(trial.files.size(), 5U);
  // A purge waits for two snapshot files, and each of them needs a new entry.
  for (int i = 0; i < 20; ++i) {
    ASSERT_TRUE(trial.append(1, 10));
    cluster.advance(kSecond);
  }
  EXPECT_TRUE(segments_contain(*cluster.cell(trial.leader).disk, kErased));
  EXPECT_FALSE(segments_contain(*cluster.cell(trial.away).disk, kErased));
}

TEST(SnapshotTest, LogIsReplayedIfColumnFilesNeverArrive) {
  ColumnScenario trial;
  trial.delivers = [](auto&) { return false; };
  ASSERT_TRUE(trial.cluster.start(trial.away));
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  std::string logs;
  for (std::size_t i = 0; i < trial.cluster.size(); ++i) {
    for (const std::string& line : trial.cluster.node(i).world.reports) logs += line + "\n";
  }
  EXPECT_TRUE(logs.contains("timed out waiting for the next chunk")) << logs;
  EXPECT_TRUE(logs.contains("has stopped requesting chunks")) << logs;
}

TEST(SnapshotTest, TransfersProducerState) {
  SnapshotScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.serve());
  const ProducerInfo producer_info{.id = ProducerId(0), .epoch = 0, .base_sequence = 0};
  const auto first = trial.append(1, 10, producer_info);
  ASSERT_TRUE(first);
  ASSERT_NO_FATAL_FAILURE(trial.fill(20));
  const Index had = trial.cluster.status_of(trial.away, kData).log_last;
  // The node keeps its disk; with a new one it would be a different member.
  trial.cluster.kill(trial.away);
  const ProducerInfo later{.id = ProducerId(0), .epoch = 0, .base_sequence = 1};
  const auto second = trial.append(1, 10, later);
  ASSERT_TRUE(second);
  ASSERT_NO_FATAL_FAILURE(trial.fill(60));
  ASSERT_NO_FATAL_FAILURE(trial.trim(0, 70));
  ASSERT_NO_FATAL_FAILURE(trial.let_clean(had));
  ASSERT_TRUE(trial.cluster.start(trial.away));
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  ASSERT_EQ(trial.sent(), 1U);
  // As leader it detects the duplicate, although it never applied that entry.
  for (int i = 0; i < 30 && trial.cluster.leader(kData) != trial.away; ++i) {
    const std::size_t leads = *trial.cluster.leader(kData);
    trial.cluster.kill(leads);
    ASSERT_TRUE(trial.cluster.wait([&] { return trial.cluster.leader(kData).has_value(); }));
    ASSERT_TRUE(trial.cluster.start(leads));
    ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  }
  ASSERT_EQ(trial.cluster.leader(kData), trial.away);
  EXPECT_EQ(trial.append(1, 10, later), second);
}

enum class SnapshotDefect : std::uint8_t { kSnapshotFile, kChain, kMembership, kEmptyFile };

// Injects the defect into `message`. Returns false if it is the wrong kind of message.
bool spoil(net::PeerMessage& message, SnapshotDefect wrong) {
  if (auto* const snapshot_file = std::get_if<net::SnapshotFileChunk>(&message.body)) {
    if (wrong != SnapshotDefect::kSnapshotFile) return false;
    std::vector<std::byte> bytes(snapshot_file->bytes.bytes().begin(),
                                 snapshot_file->bytes.bytes().end());
    bytes[bytes.size() / 2] ^= std::byte{4};
    snapshot_file->bytes = Payload(std::move(bytes));
    return true;
  }
  auto* const offer = std::get_if<net::SnapshotOffer>(&message.body);
  if (offer == nullptr || wrong == SnapshotDefect::kSnapshotFile) return false;
  if (wrong == SnapshotDefect::kChain) {
    offer->last.chain.low ^= 1;
  } else if (wrong == SnapshotDefect::kEmptyFile) {
    offer->snapshot_file_bytes = 0;
  } else {
    offer->snapshot.membership.voters.pop_back();
  }
  return true;
}

// Message checksums cannot detect defects that precede their computation.
TEST(SnapshotTest, DoesNotInstallInvalidSnapshot) {
  for (const SnapshotDefect wrong : {SnapshotDefect::kSnapshotFile, SnapshotDefect::kChain,
                                     SnapshotDefect::kMembership, SnapshotDefect::kEmptyFile}) {
    SCOPED_TRACE(static_cast<int>(wrong));
    SnapshotScenario trial;
    ASSERT_NO_FATAL_FAILURE(trial.prepare());
    bool struck = false;
    trial.cluster.on_deliver([&](net::PeerMessage& message) {
      struck = struck || spoil(message, wrong);
      return true;
    });
    ASSERT_TRUE(trial.cluster.start(trial.away));
    ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
    EXPECT_TRUE(struck);
    EXPECT_EQ(trial.sent(), 1U);
    EXPECT_EQ(trial.follower_reports("cannot receive a snapshot"), 1);
  }
}

// The snapshot that `away` needs has come, and waits for the disk to be installed.
void wait_to_install(SnapshotScenario& trial) {
  ASSERT_NO_FATAL_FAILURE(trial.prepare());
  ASSERT_TRUE(trial.cluster.start(trial.away));
  testing::ManualWorld& world = trial.cluster.node(trial.away).world;
  trial.cluster.on_deliver([&world](net::PeerMessage& message) {
    if (std::holds_alternative<net::SnapshotFileChunk>(message.body)) world.hold_flushes(true);
    return true;
  });
  ASSERT_TRUE(trial.cluster.wait([&] { return world.flushes_waiting() > 0; }));
  trial.cluster.advance(kSecond);
  trial.cluster.on_deliver([](net::PeerMessage&) { return true; });
}

TEST(SnapshotTest, ReplicaHaltedDuringInstallIsRepaired) {
  SnapshotScenario trial;
  ASSERT_NO_FATAL_FAILURE(wait_to_install(trial));
  Replica* const before = trial.replica(trial.away);
  before->halt_unreadable(Error(Errc::kCorrupt, "a bad frame was read"));
  trial.cluster.node(trial.away).world.hold_flushes(false);
  ASSERT_TRUE(trial.cluster.wait([&] { return trial.replica(trial.away) != before; }));
  ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  EXPECT_TRUE(trial.cluster.stop(trial.away));
}

// The data group's leader is offered a metadata snapshot whose chunks never arrive.
TEST(SnapshotTest, LeaderAwaitingMetadataSnapshotStepsDown) {
  SnapshotScenario trial;
  ASSERT_NO_FATAL_FAILURE(trial.serve());
  SimCluster& cluster = trial.cluster;
  const std::size_t meta = *cluster.leader(kMetaGroup);
  const std::size_t old = (meta + 1) % 3;
  ASSERT_TRUE(cluster.make_leader(kData, old));
  ASSERT_TRUE(trial.append(0, 100));
  bool offered = false;
  cluster.on_deliver([&](net::PeerMessage& message) {
    const auto* const raft = std::get_if<raft::Message>(&message.body);
    const bool taken = !offered && message.group == kMetaGroup && raft != nullptr &&
                       std::holds_alternative<raft::Heartbeat>(raft->body) &&
                       raft->to == cluster.cell(old).self;
    if (!taken) return true;
    offered = true;
    const Term term = std::get<raft::Heartbeat>(raft->body).term;
    const LogId last{.term = term, .index = Index(1000)};
    message.body = net::SnapshotOffer{.from = raft->from,
                                      .to = raft->to,
                                      .term = term,
                                      .session = 1000,
                                      .snapshot = {.id = last, .membership = {}},
                                      .last = {.id = last},
                                      .snapshot_file_bytes = 1};
    return true;
  });
  ASSERT_TRUE(cluster.wait([&] { return cluster.leader(kData) != old; }));
  EXPECT_TRUE(offered);
  EXPECT_TRUE(trial.append(0, 100));
}

// No write of live data failed, so the node continues and the snapshot is sent again.
TEST(SnapshotTest, ResourceExhaustionDuringInstallIsNotFatal) {
  using jepsen::DiskOp;
  const std::vector<std::pair<DiskOp, Errc>> wants = {{DiskOp::kCreate, Errc::kNoSpace},
                                                      {DiskOp::kWrite, Errc::kNoSpace},
                                                      {DiskOp::kRename, Errc::kNoSpace},
                                                      {DiskOp::kOpen, Errc::kTooManyFiles}};
  for (const auto& [op, error] : wants) {
    SCOPED_TRACE(jepsen::disk_op_name(op));
    SnapshotScenario trial;
    ASSERT_NO_FATAL_FAILURE(wait_to_install(trial));
    Replica* const before = trial.replica(trial.away);
    jepsen::SimDisk& disk = *trial.cluster.cell(trial.away).disk;
    disk.fail({.op = op, .error = error, .path_part = "groups/1/"});
    trial.cluster.node(trial.away).world.hold_flushes(false);
    ASSERT_TRUE(trial.cluster.wait([&] { return trial.replica(trial.away) != before; }));
    EXPECT_EQ(disk.faults_injected(), 1U);
    ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  }
}

// The receiver loses power at every disk-modifying call of the transfer.
TEST(SnapshotTest, InstallIsAtomicUnderPowerFailure) {
  std::uint64_t installed_at_boot = 0;
  std::uint64_t calls = 0;
  bool done = false;
  for (std::uint64_t at = 1; !done; ++at) {
    SCOPED_TRACE("cut in call " + std::to_string(at));
    SnapshotScenario trial;
    ASSERT_NO_FATAL_FAILURE(trial.prepare());
    ASSERT_TRUE(trial.cluster.start(trial.away));
    auto& disk = *trial.cluster.cell(trial.away).disk;
    disk.crash_at(disk.operations() + at);
    trial.cluster.expect_deaths(true);
    ASSERT_TRUE(trial.cluster.wait([&] { return disk.crashed() || trial.sent() > 0; }));
    done = !disk.crashed();
    calls = at;
    trial.cluster.expect_deaths(false);
    trial.cluster.kill(trial.away);
    ASSERT_TRUE(trial.cluster.start(trial.away)) << trial.cluster.node(trial.away).error;
    for (const std::string& each : trial.cluster.node(trial.away).world.reports) {
      if (each.find("kept the fully received snapshot file") != std::string::npos)
        ++installed_at_boot;
    }
    ASSERT_NO_FATAL_FAILURE(trial.expect_equal());
  }
  EXPECT_GT(calls, 20U);
  EXPECT_GT(installed_at_boot, 0U);
}

}  // namespace
}  // namespace lignum::server::snapshot_test
