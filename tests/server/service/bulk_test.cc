// Tests bulk requests and watches on one node. authorization_test.cc covers their permissions.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "net/proto/client.pb.h"
#include "net/proto/counts.pb.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/data/read/shard_change_notifier.h"
#include "server/service/call.h"
#include "tests/server/batches.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::bulk_test {
namespace {

// A node with one data group and two streams of two shards.
class BulkTest : public testing::NodeTest {
 protected:
  void SetUp() override {
    cell.groups = 1;
    start();
    app = create("app");
    web = create("web");
  }

  // Reads shard 0 of each stream from its offset.
  wire::BulkReply read(const std::vector<std::pair<std::uint64_t, std::uint64_t>>& from,
                       std::uint32_t bytes_max = 1 << 20, const std::string& query = "") {
    wire::Request request;
    wire::BulkRequest& bulk = *request.mutable_bulk();
    bulk.set_group(group_of(app, 0).value());
    bulk.set_bytes_max(bytes_max);
    bulk.mutable_read()->set_bytes_max(1 << 20);
    bulk.mutable_read()->set_query(query);
    for (const auto& [stream, offset] : from) {
      wire::BulkShard& shard = *bulk.add_shards();
      shard.set_stream(stream);
      shard.set_from_offset(offset);
    }
    return node->call(request).value_or(ServiceReply()).response.bulk();
  }

  // Counts both shards of each stream, by stream.
  wire::Request scan(const std::vector<std::uint64_t>& streams) {
    wire::Request request;
    wire::BulkRequest& bulk = *request.mutable_bulk();
    bulk.set_group(group_of(app, 0).value());
    bulk.set_bytes_max(1 << 20);
    bulk.set_merge_counts(true);
    bulk.mutable_read()->set_bytes_max(1 << 20);
    bulk.mutable_read()->mutable_count()->set_stream(true);
    for (std::size_t i = 0; i < 2 * streams.size(); ++i) {
      bulk.mutable_scan()->add_streams(streams[i / 2]);
      bulk.mutable_scan()->add_shards(i % 2);
    }
    return request;
  }

  // The payload must have only counts.
  using Totals = std::map<std::string, std::uint64_t>;
  static Totals totals_of(const ServiceReply& reply) {
    Totals totals;
    for (const Payload& state : reply.payload) {
      wire::Counts counts;
      EXPECT_TRUE(counts.ParseFromArray(state.bytes().data(), static_cast<int>(state.size())));
      for (const auto& group : counts.groups()) totals[group.stream()] += group.records();
    }
    return totals;
  }

  ServiceReply call(const wire::Request& request) {
    return node->call(request).value_or(ServiceReply());
  }

  // Watches `app` alone.
  wire::Request watch(WallTime since) {
    wire::Request request;
    wire::WatchRequest& body = *request.mutable_watch();
    body.set_group(group_of(app, 0).value());
    body.set_since_us(to_micros(since));
    body.add_stream_ranges(app);
    body.add_stream_ranges(app + 1);
    body.set_wait_ms(5000);
    return request;
  }

  static wire::WatchReply reply_of(const std::optional<ServiceReply>& answer) {
    return answer ? answer->response.watch() : wire::WatchReply();
  }

  std::uint64_t app = 0;
  std::uint64_t web = 0;
};

TEST_F(BulkTest, ReadsUpToLimitAndReportsTimeOfPostponedShards) {
  const std::uint64_t idle = create("idle");
  append(app, 0, 2);
  const WallTime time =
      wall_time(append(web, 0, 3).value_or(ServiceReply()).response.append().append_time_us());
  const wire::BulkReply reply = read({{app, 0}, {web, 0}, {idle, 0}, {app, 9}, {idle + 1, 0}}, 1);
  ASSERT_EQ(reply.results_size(), 5);
  EXPECT_EQ(reply.results(0).read().next_offset(), 2U);
  EXPECT_TRUE(reply.results(1).postponed());
  EXPECT_EQ(wall_time(reply.results(1).next_time_us()), time);
  EXPECT_TRUE(reply.results(2).unchanged());
  // Above the end, and no stream.
  EXPECT_EQ(reply.results(3).outcome_case(), wire::BulkResult::OUTCOME_NOT_SET);
  EXPECT_EQ(reply.results(4).outcome_case(), wire::BulkResult::OUTCOME_NOT_SET);
  EXPECT_EQ(read({{app, 0}, {web, 0}}).results(1).read().next_offset(), 3U);
}

TEST_F(BulkTest, SearchJobPostponesItsLaterShardsOnceTheReplyIsFull) {
  std::vector<std::pair<std::uint64_t, std::uint64_t>> shards;
  for (int i = 0; i < 20; ++i) {
    shards.emplace_back(create("app" + std::to_string(i)), 0);
    append(shards.back().first, 0, 2);
  }
  const auto searched = [](const wire::BulkResult& result) {
    EXPECT_TRUE(result.postponed() || result.read().next_offset() == 2);
    return result.has_read();
  };
  EXPECT_EQ(std::ranges::count_if(read(shards, 1 << 20, "-nowhere").results(), searched), 20);
  const wire::BulkReply partial = read(shards, 1, "-nowhere");
  EXPECT_TRUE(partial.results(0).has_read());
  EXPECT_LT(std::ranges::count_if(partial.results(), searched), 10);
}

TEST_F(BulkTest, ScanCountsAllShardsAndListsOnlyTheDeclinedOnes) {
  append(app, 0, 2);
  append(web, 0, 3);
  append(web, 1, 4);
  // A stream that does not exist, and one that is listed again.
  wire::Request request = scan({app, web + 1, web, web});
  request.mutable_bulk()->mutable_read()->set_with_stats(true);
  const ServiceReply reply = call(request);
  EXPECT_TRUE(reply.response.bulk().scanned());
  EXPECT_EQ(totals_of(reply), (Totals{{"app", 2}, {"web", 7}}));
  EXPECT_EQ(reply.response.search_stats().rows_examined(), 9U);
  std::vector<std::uint32_t> listed;
  for (const wire::BulkResult& result : reply.response.bulk().results()) {
    EXPECT_EQ(result.outcome_case(), wire::BulkResult::OUTCOME_NOT_SET);
    listed.push_back(result.scan_index());
  }
  EXPECT_THAT(listed, ::testing::ElementsAre(2, 3, 6, 7));
  request.mutable_bulk()->mutable_scan()->add_shards(0);
  EXPECT_EQ(testing::code_of(node->call(request)), Errc::kInvalidArgument);
}

TEST_F(BulkTest, ScanCoversOnlyItsAppendTimes) {
  const auto time_of = [this](std::uint32_t records) {
    return append(app, 1, records).value_or(ServiceReply()).response.append().append_time_us();
  };
  wire::Request request = scan({app});
  time_of(1);
  request.mutable_bulk()->mutable_scan()->set_at_us(time_of(2));
  request.mutable_bulk()->mutable_scan()->set_until_us(time_of(4));
  EXPECT_EQ(totals_of(call(request)), (Totals{{"app", 2}}));
  request.mutable_bulk()->mutable_read()->clear_count();
  request.mutable_bulk()->mutable_read()->set_query("record");
  const wire::BulkReply found = call(request).response.bulk();
  ASSERT_EQ(found.results_size(), 1);
  EXPECT_EQ(found.results(0).scan_offsets().offset(), 1U);
  ASSERT_EQ(found.results(0).read().batches_size(), 1);
  EXPECT_EQ(found.results(0).read().batches(0).record_count(), 2U);
}

// As a client of version 1.0 does.
TEST_F(BulkTest, CountsAreSeparateForEachShardUnlessTheClientMergesThem) {
  wire::Request request = scan({});
  request.mutable_bulk()->clear_merge_counts();
  for (int i = 0; i < 20; ++i) {
    wire::BulkShard& shard = *request.mutable_bulk()->add_shards();
    shard.set_stream(create("app" + std::to_string(i)));
    shard.set_below_offset(2);
    append(shard.stream(), 0, 3);
  }
  const ServiceReply reply = call(request);
  EXPECT_EQ(reply.response.bulk().state_bytes_size(), 0);
  EXPECT_EQ(reply.payload.size(), 20U);
  EXPECT_THAT(totals_of(reply), ::testing::Each(::testing::Pair(::testing::_, 2)));
}

TEST_F(BulkTest, StateIsDiscardedWithTheResultsOfItsJob) {
  // These values exceed a job's state, so they are returned, and the second batch fills the reply.
  for (const std::uint32_t shard : {0U, 1U}) {
    node->call(testing::append_request(app, shard),
               testing::make_batch(5, {}, std::string(900'000, 'x')));
  }
  append(web, 0, 3);
  wire::Request request = scan({app, web});
  request.mutable_bulk()->mutable_read()->mutable_count()->set_field("_line");
  const wire::BulkReply reply = call(request).response.bulk();
  ASSERT_EQ(reply.results_size(), 3);
  EXPECT_EQ(reply.results(0).read().batches_size(), 1);
  EXPECT_TRUE(reply.results(2).postponed());
  EXPECT_EQ(reply.state_bytes_size(), 0);
}

TEST_F(BulkTest, TooManyShardsAreRefused) {
  wire::Request request;
  request.mutable_bulk()->mutable_offsets();
  while (std::cmp_less_equal(request.bulk().shards_size(), net::kBulkShardsMax)) {
    request.mutable_bulk()->add_shards();
  }
  EXPECT_EQ(testing::code_of(node->call(request)), Errc::kInvalidArgument);
}

TEST_F(BulkTest, AWatchWaitsForAChangeOfItsOwnStreams) {
  const testing::Pending pending = node->send(watch(wall_time(read({}).closed_time_us())));
  append(web, 0, 1);
  EXPECT_FALSE(pending->has_value());
  const WallTime time =
      wall_time(append(app, 1, 1).value_or(ServiceReply()).response.append().append_time_us());
  const wire::WatchReply reply = reply_of(*pending);
  ASSERT_EQ(reply.changed_size(), 1);
  EXPECT_EQ(reply.changed(0).stream(), app);
  EXPECT_EQ(reply.changed(0).shard(), 1U);
  EXPECT_EQ(wall_time(reply.closed_time_us()), time);

  const wire::Request removal = testing::delete_now_request("app");
  const wire::Request again = watch(time);
  node->call(removal);
  EXPECT_EQ(reply_of(node->call(again)).changed_size(), 2);
}

TEST_F(BulkTest, AWatchClosesTheTimeOfAnIdleGroup) {
  const WallTime since = wall_time(read({}).closed_time_us());
  wire::Request request = watch(since);
  request.mutable_watch()->set_close_us(to_micros(since + kMillisecond));
  EXPECT_GE(wall_time(reply_of(node->call(request)).closed_time_us()), since + kMillisecond);
}

TEST_F(BulkTest, AWatchFromATimeThatIsNotInTheJournalGetsAReset) {
  const WallTime since = wall_time(read({}).closed_time_us());
  // No entry has this time, so the reader knows another history.
  EXPECT_TRUE(reply_of(node->call(watch(since + Duration(1)))).reset());
  append(app, 0, 1);
  // Many appends share a flush, which is slow in the memory log.
  for (std::size_t i = 2; i < ShardChangeNotifier::kEntriesMax; ++i) {
    node->send(testing::append_request(web, 0), testing::make_batch(1, {}));
    if (i % 256 == 0) node->world.run();
  }
  node->world.run();
  EXPECT_EQ(reply_of(node->call(watch(since))).changed_size(), 1);
  append(web, 0, 1);
  EXPECT_TRUE(reply_of(node->call(watch(since))).reset());

  const WallTime before_restart = wall_time(read({}).closed_time_us());
  append(app, 0, 1);
  restart_after_kill();
  EXPECT_TRUE(reply_of(node->call(watch(before_restart))).reset());
}

}  // namespace
}  // namespace lignum::server::bulk_test
