// Tests that offloading changes no answer, and what searches download, on one simulated node.

#include "server/group/data/read/tier_search.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/backup/backup_crypto.h"
#include "net/client/proto_convert.h"
#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/group/data/read/tier_reader.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/checksums.h"
#include "storage/format/level.h"
#include "storage/format/offset_set.h"
#include "storage/query/query.h"
#include "tests/server/kafka/memory_broker.h"
#include "tests/server/kafka/test_client.h"
#include "tests/server/manual_tier.h"
#include "tests/server/memory_node.h"
#include "tests/server/search/odd_records.h"
#include "tests/server/search/searched_log.h"
#include "tests/server/sim_node.h"
#include "tests/support/stress.h"

namespace lignum::server::testing::tier_search_test {
namespace {

// Three shards share 20 bundles of six batches, in 10 sublists. Shard 2 is in few of them. Batch N
// has three records of second N. The first one has the word idNx, and is an error in batch 50.
class TierSearchTest : public NodeTest {
 protected:
  static constexpr std::size_t kBatches = 120;
  static constexpr std::size_t kOffloaded = 111;
  static constexpr std::uint32_t kShards = 3;
  static constexpr std::size_t kBundles = 19;
  static constexpr std::size_t kSublists = 10;

  // The matches of each shard, and under kShards the counts of all.
  using Answers = std::map<std::uint32_t, SearchAnswer>;

  void SetUp() override {
    cell.groups = 1;
    start();
    node->has_token = true;
    broker = std::make_unique<kafka::MemoryBroker>(
        *node, [this](Duration time) { node->world.advance(time); });
    kafka::MemoryClient(*broker).call(kafka::creation_of(kafka::kTopic, kShards));
    stream = node->host().router().table()->find(kafka::kTopic)->id;
    Odd odd(1);
    for (std::size_t i = 0; i < kBatches; ++i) {
      std::vector<Made> records = {{}, odd.record(), odd.record()};
      records[0].text = fmt::format("request id{}x", i);
      for (Made& made : records) {
        made.time = kStart + static_cast<TimeMs>(1000 * i);
        made.level = Level::kInfo;
      }
      if (i == 50) records[0].level = Level::kError;
      const Payload batch = batch_of(records, Offset()).payload;
      const auto request = append_request(stream.value(), i % 25 == 24 ? 2 : i % 2);
      ASSERT_EQ(code_of(node->call(request, {batch.bytes().begin(), batch.bytes().end()})), Errc{});
      node->world.advance(kMillisecond);
    }
    tier = std::make_unique<ManualTier>(*node, stream, layout);
  }

  [[nodiscard]] wire::Request search(const std::string& query, std::uint64_t from = 0) const {
    wire::Request request;
    request.mutable_read()->set_stream(stream.value());
    request.mutable_read()->set_from_offset(from);
    request.mutable_read()->set_bytes_max(1 << 20);
    request.mutable_read()->set_query(query);
    return request;
  }
  wire::Request bulk(const wire::ReadRequest& read, const std::vector<std::uint64_t>& from) {
    wire::Request request;
    wire::BulkRequest& body = *request.mutable_bulk();
    body.set_group(group_of(stream.value(), 0).value());
    body.set_bytes_max(read.bytes_max());
    body.set_merge_counts(true);
    *body.mutable_read() = read;
    for (std::uint32_t i = 0; i < from.size(); ++i) {
      wire::BulkShard& shard = *body.add_shards();
      shard.set_stream(stream.value());
      shard.set_shard(i);
      shard.set_from_offset(from[i]);
      shard.set_below_offset(
          tier->group().state().find({.stream = stream, .shard = ShardNumber(i)})->next.value());
    }
    return request;
  }
  ServiceReply call(const wire::Request& request) {
    const auto pending = node->send(request);
    for (node->world.run(); !*pending;) node->world.advance(10 * kMillisecond);
    return pending->value_or(ServiceReply());
  }

  // Searches or counts to the end of the shards, as a client does.
  Answers drain(const wire::ReadRequest& read, const std::vector<std::uint64_t>& from = {0, 0, 0}) {
    const query::Query query = query::Query::parse(read.query()).value();
    Answers answers;
    wire::Request request = bulk(read, from);
    auto& shards = *request.mutable_bulk()->mutable_shards();
    const auto is_open = [](const auto& at) { return at.from_offset() < at.below_offset(); };
    while (!HasFailure() && std::ranges::any_of(shards, is_open)) {
      const ServiceReply reply = call(request);
      auto payload = reply.payload.begin();
      for (wire::BulkShard& shard : shards) {
        const auto& result = reply.response.bulk().results().at(static_cast<int>(shard.shard()));
        EXPECT_TRUE(result.has_read() || result.postponed() || !is_open(shard)) << read.query();
        for (int i = 0; i < result.read().batches_size(); ++i) {
          each_record({.payload = *payload++}, [&](const auto& record) {
            if (record.offset.value() >= shard.from_offset() && query.matches(record))
              answers[shard.shard()].offsets.push_back(record.offset);
          });
        }
        follow(result, shard);
      }
      for (; payload != reply.payload.end(); ++payload)
        answers[kShards].add(net::counts_of(payload->bytes()).value());
    }
    return answers;
  }
  void follow(const wire::BulkResult& result, wire::BulkShard& shard) const {
    if (result.has_read()) {
      shard.set_from_offset(result.read().next_offset());
      shard.set_after_us(result.read().next_after_us());
    }
    EXPECT_TRUE(std::ranges::none_of(tier->batches, [&](const Entry& batch) {
      return batch.header.shard.shard.value() == shard.shard() &&
             batch.header.base_offset.value() >= shard.from_offset() &&
             batch.header.append_time < wall_time(result.next_time_us());
    }));
  }
  std::uint64_t cold_downloads(const wire::ReadRequest& read, std::size_t cache_bytes = 1 << 20) {
    tier->new_cache(cache_bytes);
    EXPECT_FALSE(drain(read).empty());
    return tier->cache->stats().downloads;
  }

  // Makes a search, a count, a read, a Fetch and a ListOffsets request.
  std::pair<Answers, std::string> ask(std::uint64_t seed) {
    Odd odd(seed);
    Random& random = odd.random();
    const std::vector from = {4 + random.below(165), random.below(170), random.below(12)};
    const auto time = [&] { return to_micros(tier->time_of(random.below(kBatches))); };
    wire::ReadRequest read = search(odd.query()).read();
    if (read.query().empty() || !query::Query::parse(read.query())) read.set_query("request");
    if (random.chance(1, 4)) read.set_bytes_max(1);
    if (random.chance(1, 4)) read.set_reads_until_us(time());
    Answers answers = drain(read, from);
    const auto by = odd.count_by();
    wire::CountSpec& count = *read.mutable_count();
    count.set_field(by.field);
    count.set_level(by.level);
    count.set_interval_us(to_micros(by.interval));
    if (random.chance(1, 3)) read.clear_query();
    if (random.chance(1, 3)) count.set_since_us(time());
    if (random.chance(1, 3)) count.set_until_us(time());
    answers[kShards] = drain(read, from)[kShards];

    const TimeMs event_time = kStart + static_cast<TimeMs>(random.below(1000 * kBatches));
    // A reply ends with its bundle, so only the first batch is compared.
    const Payload batch = call(search("", from[0])).payload.at(0);
    kafka::MemoryClient client(*broker);
    const auto fetched =
        first_of(client.call(kafka::fetch_of({static_cast<std::int64_t>(from[0])})));
    const auto listed = first_of(client.call(kafka::offset_at(event_time)));
    return {answers, fmt::format("{} {} {}", listed.offset,
                                 crc32c(fetched.records.buffers.at(0).bytes().first(batch.size())),
                                 crc32c(batch.bytes()))};
  }
  void expect_same_answers(std::uint64_t first_seed) {
    tier->commit(encode_trim_shard(tier->key, Offset(4)));
    erase(40);
    std::vector<std::pair<Answers, std::string>> before(full_stress() ? 1000 : 24);
    for (std::size_t i = 0; i < before.size(); ++i) before[i] = ask(first_seed + i);
    tier->offload(kOffloaded);
    for (std::size_t i = 0; i < before.size(); ++i) {
      // A cache of one byte holds a single object.
      if (i % 2 == 0) tier->new_cache(i % 8 == 0 ? 1 : 1 << 20);
      const auto [searched, read] = ask(first_seed + i);
      EXPECT_EQ(read, before[i].second) << "seed " << first_seed + i;
      ASSERT_TRUE(searched == before[i].first) << "seed " << first_seed + i;
    }
  }
  void erase(std::uint64_t offset) const {
    tier->commit(encode_erase_records(
        tier->key, OffsetSet({{.from = Offset(offset), .to = Offset(offset + 1)}})));
  }

  ManualTierLayout layout{.shards = kShards, .bundle_batches = 6};
  StreamId stream;
  std::unique_ptr<kafka::MemoryBroker> broker;
  std::unique_ptr<ManualTier> tier;
};

TEST_F(TierSearchTest, AnswersAreTheSameAfterOffloading) { expect_same_answers(0); }

TEST_F(TierSearchTest, AnswersAreTheSameWithEncryption) {
  layout.keys.encryption = {
      net::BackupKey::parse(std::string(net::BackupKey::kPrefix) + std::string(64, 'a')).value()};
  tier = std::make_unique<ManualTier>(*node, stream, layout);
  expect_same_answers(1000);
}

TEST_F(TierSearchTest, ListsAndSidecarsSaveDownloads) {
  tier->offload(6 * kBundles);
  EXPECT_EQ(cold_downloads(search("level:error").read()), 3U);
  EXPECT_LE(cold_downloads(search("id50x").read()), kSublists + kBundles + 2);
  wire::ReadRequest count = search("").read();
  count.mutable_count()->set_level(true);
  EXPECT_LE(cold_downloads(count), kSublists + kBundles + 1);
  count.mutable_count()->set_since_us(to_micros(tier->time_of(61)));
  count.mutable_count()->set_until_us(to_micros(tier->time_of(63)));
  EXPECT_EQ(cold_downloads(count), 3U);
  tier->new_cache(1 << 20);
  EXPECT_TRUE(drain(search("_time:<@1000000000").read()).empty());
  EXPECT_EQ(tier->cache->stats().downloads, 0U);
}

TEST_F(TierSearchTest, ShardsShareDownloadsInASmallCache) {
  tier->offload(kOffloaded);
  node->world.slow(Pool::kStore, 10 * kMillisecond);
  wire::ReadRequest read = search("request").read();
  read.set_bytes_max(1);
  EXPECT_LE(cold_downloads(read, 8 * tier->bundles[0].object().bytes()),
            (kSublists + 2 * kBundles) * 3 / 2);
}

TEST_F(TierSearchTest, PrefetchingEndsWhereTheReaderStops) {
  tier->offload(kOffloaded);
  wire::Request request = search("request");
  request.mutable_read()->set_reads_until_us(to_micros(tier->time_of(3)));
  call(request);
  EXPECT_EQ(tier->cache->stats().downloads, 3U);
  for (int i = 0; i < 10; ++i) call(search("request"));
  EXPECT_GE(tier->cache->stats().downloads, 3 + 2 * TierSearch::kPrefetchedBundlesMax);
  EXPECT_LT(tier->cache->stats().downloads, kSublists + kBundles);
}

TEST_F(TierSearchTest, QuietShardDoesNotHoldUpTheMerge) {
  tier->offload(kOffloaded);
  const auto reply = call(bulk(search("request").read(), {0, 0, 0})).response.bulk();
  EXPECT_TRUE(reply.results(2).postponed());
  EXPECT_GT(reply.results(2).next_time_us(), reply.results(0).read().next_after_us());
}

TEST_F(TierSearchTest, WrongPositionIsDeclinedEvenInAnExcludedBundle) {
  tier->offload(kOffloaded);
  for (std::uint64_t from = 1; from < 30; ++from) {
    wire::Request request = bulk(search("level:fatal").read(), {from});
    request.mutable_bulk()->mutable_shards(0)->set_after_us(1);
    EXPECT_EQ(call(request).response.bulk().results(0).outcome_case(),
              wire::BulkResult::OUTCOME_NOT_SET)
        << from;
  }
}

TEST_F(TierSearchTest, OnlyAnAcceptedLossIsAGap) {
  tier->store->erase(ManualTier::path_of(tier->bundles[0].object()));
  tier->store->erase(ManualTier::path_of(tier->bundles[1].sidecar()));
  tier->bundles[3].clear_object();
  tier->bundles[3].clear_sidecar();
  for (schema::BundleShard& part : *tier->bundles[3].mutable_shards()) part.set_lost(9);
  tier->offload(kOffloaded);
  EXPECT_EQ(code_of(call(search("id2x"))), Errc::kUnavailable);
  EXPECT_EQ(call(search("id8x", 9)).response.read().batches_size(), 1);
  EXPECT_EQ(call(search("level:fatal", 18)).response.read().next_offset(), 27U);
  EXPECT_EQ(call(search("level:fatal", 27)).response.failure().readable_offset(), 36U);
  EXPECT_FALSE(tier->group().replica().halted());
}

TEST_F(TierSearchTest, WaitingSearchHoldsNoSlotAndCanBeCanceled) {
  tier->offload(kOffloaded);
  node->world.slow(Pool::kStore, kHour);
  const auto canceled = std::make_shared<std::atomic<bool>>(false);
  std::optional<ServiceReply> reply;
  dispatch(broker->context,
           {.request = search("request"),
            .caller = {.local = true, .has_token = true},
            .cancelled = canceled},
           [&reply](ServiceReply answer) { reply = std::move(answer); });
  node->world.run();
  EXPECT_FALSE(reply);
  EXPECT_EQ(broker->context.budgets.searches.usage().held, 0U);
  *canceled = true;
  node->world.advance(TierReader::kWaitMax / 10);
  EXPECT_EQ(code_of(reply), Errc::kCancelled);
  EXPECT_EQ(code_of(call(search("request"))), Errc::kUnavailable);
}

TEST_F(TierSearchTest, RecentEventTimesNeedNoDownload) {
  tier->offload(kOffloaded);
  kafka::MemoryClient client(*broker);
  EXPECT_GT(first_of(client.call(kafka::offset_at(kStart + 118'000))).offset, 0);
  EXPECT_EQ(tier->cache->stats().downloads, 0U);
}

TEST_F(TierSearchTest, KafkaTimeLookupPrefetchesNothing) {
  tier->offload(kOffloaded);
  EXPECT_EQ(first_of(kafka::MemoryClient(*broker).call(kafka::offset_at(kStart))).offset, 0);
  EXPECT_EQ(tier->cache->stats().downloads, 3U);
}

TEST_F(TierSearchTest, QueuedSearchDoesNotKeepOthersOutOfTheCache) {
  tier->offload(kOffloaded);
  tier->new_cache(1);
  node->world.slow(Pool::kStore, 10 * kMillisecond);
  ServiceContext context = broker->context;
  context.budgets.searches = net::Budget({.name = "search", .units = 1});
  std::optional<ServiceReply> reply;
  dispatch(context, {.request = search("request"), .caller = {.local = true, .has_token = true}},
           [&reply](ServiceReply answer) { reply = std::move(answer); });
  node->world.run();
  net::Grant slot = context.budgets.searches.try_acquire({}, 1).value();
  EXPECT_EQ(code_of(call(search("", 100))), Errc{});
  EXPECT_FALSE(reply);
  slot = {};
  node->world.advance(kSecond);
  EXPECT_EQ(code_of(reply), Errc{});
}

TEST_F(TierSearchTest, TrimOfOffloadedRecordsLeavesATimeForAlerts) {
  tier->offload(kOffloaded);
  ASSERT_EQ(code_of(call(trim_request(stream.value(), 0, 6))), Errc{});
  // This is the shard's last batch in the first sublist.
  EXPECT_EQ(tier->group().state().find(tier->key)->last_trimmed, tier->time_of(10));
}

TEST_F(TierSearchTest, ErasureDuringADownloadApplies) {
  tier->offload(kOffloaded);
  node->world.slow(Pool::kStore, kSecond);
  const auto pending = node->send(search("id0x"));
  node->world.advance(2500 * kMillisecond);
  ASSERT_FALSE(*pending);
  erase(0);
  node->world.advance(kSecond);
  EXPECT_EQ(code_of(*pending), Errc{});
  EXPECT_TRUE(pending->value_or(ServiceReply()).payload.empty());
}

}  // namespace
}  // namespace lignum::server::testing::tier_search_test
