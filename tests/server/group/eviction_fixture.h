#pragma once

// A simulated cluster with small segments, for the tests of the disk limit.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/retention/trimmer.h"
#include "server/group/disk_limit.h"
#include "server/group/host/group_files.h"
#include "server/group/router.h"
#include "server/group/trim_cause.h"
#include "server/service/call.h"
#include "server/state/meta/stream_config.h"
#include "storage/log/log_accounting.h"
#include "tests/server/batches.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing {

inline constexpr std::uint64_t kKiB = 1024;
inline constexpr std::uint64_t kSegment = 256 * kKiB;
inline constexpr std::uint64_t kLimit = 16 * kSegment;
inline constexpr std::int64_t kNever = -1;
inline constexpr GroupId kGroup(1);
// Far longer than a round of eviction takes.
inline constexpr Duration kRound = 8 * kSecond;

class EvictionTest : public ::testing::Test {
 protected:
  void serve(std::size_t nodes = 1, std::uint32_t groups = 1) {
    cluster = std::make_unique<SimCluster>(nodes, store);
    for (std::size_t i = 0; i < nodes; ++i) {
      cluster->cell(i).groups = groups;
    }
    ASSERT_TRUE(cluster->start_all());
    ASSERT_TRUE(cluster->make_stream(create_request("unused"), GroupId(groups)));
    greet(*cluster);
    // The preferred leaders lead by then, and stay.
    cluster->advance(nodes == 1 ? kSecond : 40 * kSecond);
    clients = std::make_unique<InternalClients>(*cluster);
  }
  void enable_compression() { store.compress = true; }
  // The node comes back with the current `store`.
  void restart(std::size_t node = 0) {
    if (cluster->up(node)) cluster->kill(node);
    cluster->cell(node).logs.open = open_segmented_log(store);
    ASSERT_TRUE(cluster->start(node));
    clients = std::make_unique<InternalClients>(*cluster);
  }
  void advance(Duration duration) { clients->advance(duration); }
  std::size_t leader(GroupId group = kGroup) { return cluster->leader(group).value_or(0); }
  DiskLimit& limit(std::size_t node = 0) { return cluster->node(node).host().disk_limit(); }
  void set_limit(std::uint64_t bytes, std::size_t node = 0) { limit(node).set({.limit = bytes}); }
  std::uint64_t used(std::size_t node = 0) { return limit(node).status().used; }
  net::StreamRoute route(const std::string& name) {
    return *cluster->node(leader(kMetaGroup)).host().router().table()->find(name);
  }
  ServiceReply ask_meta(wire::Request request) {
    return clients->call(leader(kMetaGroup), std::move(request));
  }

  void create(const std::string& name, std::int64_t evict_after_ms, std::uint32_t shards = 1) {
    wire::Request request = create_request(name, shards);
    request.mutable_create_stream()->set_evict_after_ms(evict_after_ms);
    const ServiceReply reply = ask_meta(request);
    ASSERT_TRUE(reply.response.has_create_stream()) << reply.response.failure().message();
    advance(kSecond);
  }
  ServiceReply set_policy(const std::string& name, std::int64_t evict_after_ms) {
    wire::Request request = change_request(name);
    request.mutable_change_stream()->set_evict_after_ms(evict_after_ms);
    return ask_meta(request);
  }
  ServiceReply ask_shard(const std::string& name, std::uint32_t shard, wire::Request request,
                         std::vector<std::byte> payload = {}) {
    return clients->call(leader(route(name).shards.at(shard)), std::move(request),
                         std::move(payload));
  }
  Errc try_append(const std::string& name, std::uint32_t shard = 0) {
    std::string text(record_bytes, 'x');
    for (std::size_t i = 0; i < random_bytes; ++i) text[i] = static_cast<char>(random.below(256));
    return code_of(ask_shard(name, shard, append_request(route(name).id.value(), shard),
                             make_batch(1, std::nullopt, text)));
  }
  void append(const std::string& name, int records, std::uint32_t shard = 0) {
    for (int i = 0; i < records; ++i) ASSERT_EQ(try_append(name, shard), Errc{});
  }
  // The loop is bounded, because the disk never fills if records are wrongly evicted.
  void fill_disk(const std::string& name) {
    for (int i = 0; try_append(name) == Errc{}; ++i) {
      ASSERT_LT(i, 3000);
      advance(kMillisecond);
    }
  }
  // Leaves a follower no room for another segment, and returns its node.
  std::size_t fill_follower(GroupId group = kGroup) {
    advance(kRound);
    const std::size_t node = (leader(group) + 1) % 3;
    const auto& disk = cluster->cell(node).disk;
    disk->set_capacity(disk->used_bytes() + store.free_bytes_min / 4);
    return node;
  }
  bool caught_up(std::size_t node) {
    return cluster->status_of(node, kGroup).log_last ==
           cluster->status_of(leader(), kGroup).log_last;
  }
  // Appends to the two streams in turn, so that they share every segment.
  void interleave(const std::string& name, int records, const std::string& other, int others) {
    for (int i = 0; i < 1200; i += records + others) {
      append(name, records);
      append(other, others);
    }
    advance(kRound);
  }
  void trim(const std::string& name, std::uint64_t before) {
    const wire::Request request = trim_request(route(name).id.value(), 0, before);
    ASSERT_TRUE(ask_shard(name, 0, request).response.has_trim());
  }
  void erase(const std::string& name, std::uint64_t offset) {
    const ServiceReply reply = ask_shard(name, 0, erase_request(route(name).id.value(), offset, 1));
    ASSERT_TRUE(reply.response.has_erase());
  }
  storage::LogUsage usage(std::size_t node = 0) { return cluster->status_of(node, kGroup).usage; }
  // Lets the cleaner work for a while without compression, and then with it. Checks that the log
  // does not expand by more than a few segments, and that the cleaner finishes by itself.
  void expect_cleaning_waits_for_compression() {
    const std::uint64_t before = usage().disk_bytes;
    cluster->node(0).world.slow(Pool::kIdle, kHour);
    advance(kRound);
    EXPECT_LT(usage().disk_bytes, before + 4 * kSegment);
    EXPECT_GT(usage().unpurged_segments + usage().wasteful_segments, 20U);
    cluster->node(0).world.slow(Pool::kIdle, Duration::zero());
    advance(kRound);
    EXPECT_EQ(usage().unpurged_segments + usage().wasteful_segments, 0U);
    EXPECT_LE(usage().disk_bytes, before + kSegment);
  }
  // The number of records that the shard has lost.
  std::uint64_t start(const std::string& name, std::uint32_t shard = 0) {
    const wire::Request request = offsets_request(route(name).id.value(), shard);
    const ServiceReply reply = ask_shard(name, shard, request);
    EXPECT_TRUE(reply.response.has_offsets()) << reply.response.failure().message();
    return reply.response.offsets().start_offset();
  }
  // The number of records that all nodes together have reported as trimmed.
  std::uint64_t trimmed(TrimCause::Kind kind) {
    std::uint64_t records = 0;
    for (std::size_t i = 0; i < cluster->size(); ++i) {
      records += cluster->node(i).host().resources().trimmed.records(kind);
    }
    return records;
  }
  void set_retention(const std::string& name, Duration age) {
    wire::Request request = change_request(name);
    request.mutable_change_stream()->set_retention_ms(to_millis(age));
    request.mutable_change_stream()->set_now(true);
    ASSERT_TRUE(ask_meta(request).response.has_change_stream());
  }
  std::ptrdiff_t logged(std::string_view text, std::size_t node = 0) {
    return std::ranges::count_if(cluster->node(node).world.reports,
                                 [text](const std::string& line) { return line.contains(text); });
  }
  // Checks that the node is within the limit, and that not much more was evicted than necessary.
  void expect_near_limit(std::size_t node = 0) {
    EXPECT_LE(used(node), kLimit);
    EXPECT_GE(used(node), kLimit - 2 * kSegment);
    EXPECT_EQ(limit(node).status().warning, "");
  }

  SegmentStoreOptions store{.segment_bytes_min = kSegment, .segment_bytes_max = kSegment};
  // A segment holds 22 such records.
  std::size_t record_bytes = 10'000;
  // How many bytes of each record do not compress.
  std::size_t random_bytes = 0;
  Random random{1};
  std::unique_ptr<SimCluster> cluster;
  std::unique_ptr<InternalClients> clients;
};

}  // namespace lignum::server::testing
