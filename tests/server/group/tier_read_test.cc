// Tests reads and lookups of offloaded records, and the cache, on one simulated node.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/access/access_table.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"
#include "server/group/data/read/tier_reader.h"
#include "server/group/requests.h"
#include "server/group/tier_cache.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/offset_set.h"
#include "storage/log/footer_set.h"
#include "tests/server/manual_tier.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing::tier_read_test {
namespace {

// The shard has 12 batches of two records, of which the tests offload 9: the offsets below 18.
class TierReadTest : public NodeTest {
 protected:
  static constexpr std::size_t kOffloaded = 9;
  using Read = std::expected<ReadOutcome, Refusal>;

  void SetUp() override {
    start();
    stream = create("app");
    for (int i = 0; i < 12; ++i) {
      append(stream, 0, 2);
      node->world.advance(kMillisecond);
    }
    tier = std::make_unique<ManualTier>(*node, StreamId(stream));
  }
  // The result is kTimeout until the reply arrives.
  std::shared_ptr<Read> read(std::uint64_t from, ReadRequest request = {}) {
    request.shard = tier->key;
    request.from = Offset(from);
    request.bytes_max = 1 << 20;
    auto result = std::make_shared<Read>(refuse(Errc::kTimeout, "no reply"));
    tier->group().read(request, [result](Read reply) { *result = std::move(reply); });
    node->world.run();
    return result;
  }
  static Errc code(const std::shared_ptr<Read>& result) {
    return *result ? Errc{} : result->error().error.code();
  }
  std::expected<OffsetsOutcome, Refusal> find(OffsetsRequest request) {
    request.shard = tier->key;
    std::expected<OffsetsOutcome, Refusal> result;
    tier->group().offsets(request, [&](auto reply) { result = std::move(reply); });
    node->world.run();
    return result;
  }
  bool has_batch(const std::shared_ptr<Read>& result, std::size_t batch) {
    return *result && std::ranges::equal((*result)->batches.at(0).payload.bytes(),
                                         tier->batches.at(batch).payload.bytes());
  }
  // Starts the download of a bundle, and gives up at once. Returns the total number of downloads.
  std::uint64_t abandon(std::size_t bundle, const char* account) {
    tier->group().store().tier().load(
        {.kind = TierObjectKind::kBundle,
         .record = std::make_shared<schema::BundleRecord>(tier->bundles[bundle])},
        {.account = account, .deadline = MonotonicTime()}, [](const auto& /*object*/) {});
    node->world.run();
    return tier->cache->stats().downloads;
  }
  void expect_retriable(std::uint64_t from) {
    const auto result = read(from);
    ASSERT_EQ(code(result), Errc::kUnavailable);
    EXPECT_FALSE(result->error().readable_from);
    EXPECT_FALSE(tier->group().replica().halted());
  }

  std::uint64_t stream = 0;
  std::unique_ptr<ManualTier> tier;
};

TEST_F(TierReadTest, ReturnsSameBytesAndChecksCursorsWithOneDownloadPerObject) {
  tier->offload(kOffloaded);
  for (std::size_t from = 1; from < 24; ++from) {
    const WallTime after = tier->time_of((from - 1) / 2);
    EXPECT_TRUE(has_batch(read(from, {.after = after}), from / 2)) << from;
    EXPECT_EQ(code(read(from, {.after = after + Duration(1)})), Errc::kOtherHistory) << from;
  }
  EXPECT_EQ(tier->cache->stats().downloads, 3U + 5U);
  node->world.advance(TierCache::kExpiry + 2 * kSecond);
  EXPECT_EQ(tier->memory.usage().held, 0U);
}

TEST_F(TierReadTest, FindsTimesAndOffsetsEvenWithoutASidecar) {
  tier->offload(kOffloaded);
  tier->store->erase(ManualTier::path_of(tier->bundles[1].sidecar()));
  for (std::size_t i = 0; i < 11; ++i) {
    EXPECT_EQ(find({.at = tier->time_of(i)}).value().offset, Offset(2 * i));
    EXPECT_EQ(find({.at = tier->time_of(i) + Duration(1)}).value().offset, Offset(2 * i + 2));
    EXPECT_EQ(find({.from = Offset(2 * i + 1)}).value().offset_time, tier->time_of(i));
  }
  tier->commit(encode_trim_shard(tier->key, Offset(5)));
  EXPECT_EQ(find({.at = tier->time_of(0)}).value().offset, Offset(5));
}

TEST_F(TierReadTest, LevelFilterEndsAtTheEndOfItsBundle) {
  tier->offload(kOffloaded);
  const auto result = read(0, {.level_mask = kLevelMaskAll & ~tier->batches[0].header.level_mask});
  EXPECT_EQ(result->value().next, Offset(4));
  EXPECT_EQ(result->value().next_after, tier->time_of(1));
}

TEST_F(TierReadTest, MissingCorruptOrWrongBundleIsNeitherAGapNorAHalt) {
  *tier->bundles[2].mutable_object() = tier->bundles[3].object();
  tier->offload(kOffloaded);
  const auto intact = tier->store->objects;
  tier->store->erase(ManualTier::path_of(tier->bundles[0].object()));
  tier->store->objects.at(ManualTier::path_of(tier->bundles[1].object())).back() ^= std::byte{1};
  for (const std::uint64_t from : {0U, 4U, 8U}) expect_retriable(from);
  EXPECT_THAT(read(0)->error().error.message(), ::testing::HasSubstr("missing or corrupt"));
  tier->store->objects = intact;
  node->world.advance(TierCache::kGrace + 2 * kSecond);
  EXPECT_TRUE(has_batch(read(0), 0));
  node->host().resources().tier_cache = nullptr;
  expect_retriable(0);
  EXPECT_FALSE(find({.at = tier->time_of(1)}));
}

TEST_F(TierReadTest, ObjectIsNotLostWhileItsOldVersionsAreUnreachable) {
  tier->offload(kOffloaded);
  tier->store->erase(ManualTier::path_of(tier->bundles[0].object()));
  EXPECT_TRUE(read(0)->error().bad_object);
  tier->new_cache(1 << 20);
  tier->store->versions_lookup = fail(Errc::kUnavailable, "slow down");
  EXPECT_FALSE(read(0)->error().bad_object);
}

TEST_F(TierReadTest, LagIsALowerBoundWhileTheStoreHangs) {
  tier->offload(kOffloaded);
  node->world.slow(Pool::kStore, kHour);
  const auto found = std::make_shared<OffsetsOutcome>();
  tier->group().offsets({.shard = tier->key, .from = Offset(2)},
                        [found](auto reply) { *found = reply.value_or(OffsetsOutcome()); });
  node->world.advance(kSecond);
  EXPECT_EQ(found->offset, Offset(2));
  EXPECT_EQ(found->offset_time, tier->time_of(3));
}

TEST_F(TierReadTest, AcceptedLossIsAGap) {
  schema::BundleRecord& lost = tier->bundles[1];
  lost.clear_object();
  lost.clear_sidecar();
  lost.mutable_shards(0)->set_lost(4);
  tier->offload(kOffloaded);
  ASSERT_EQ(code(read(5)), Errc::kCorrupt);
  EXPECT_EQ(read(5)->error().readable_from, Offset(8));
  EXPECT_EQ(find({.at = tier->time_of(3)}).value().offset, Offset(4));
  EXPECT_FALSE(tier->group().replica().halted());
}

TEST_F(TierReadTest, HangingStoreDelaysNeitherLocalRecordsNorShutdown) {
  tier->offload(kOffloaded);
  node->world.slow(Pool::kStore, kHour);
  const auto first = read(0);
  EXPECT_TRUE(has_batch(read(18, {.after = tier->time_of(8)}), 9));
  EXPECT_EQ(find({.at = tier->time_of(9)}).value().offset, Offset(18));
  node->world.advance(TierReader::kWaitMax + kSecond);
  EXPECT_EQ(code(first), Errc::kUnavailable);
  const auto second = read(0);
  EXPECT_EQ(tier->cache->stats().downloads, 1U);
  EXPECT_TRUE(node->stop());
  EXPECT_EQ(code(second), Errc::kShuttingDown);
}

TEST_F(TierReadTest, TrimAndErasureDuringADownloadApply) {
  tier->offload(kOffloaded);
  node->world.slow(Pool::kStore, kSecond);
  const auto trimmed = read(0);
  const auto erased = read(2);
  node->world.advance(1500 * kMillisecond);
  tier->commit(encode_trim_shard(tier->key, Offset(1)));
  tier->commit(encode_erase_records(tier->key, OffsetSet({{.from = Offset(2), .to = Offset(3)}})));
  node->world.advance(2 * kSecond);
  EXPECT_EQ(code(trimmed), Errc::kTrimmed);
  EXPECT_EQ(code(erased), Errc{});
  EXPECT_FALSE(has_batch(erased, 1));
}

TEST_F(TierReadTest, ErasureComparesTheOffloadedRecord) {
  tier->offload(kOffloaded);
  auto request = erase_request(stream, 4, 1);
  request.mutable_erase()->set_last_append_us(to_micros(tier->time_of(3)));
  EXPECT_EQ(code_of(node->call(request)), Errc::kOtherHistory);
  request.mutable_erase()->set_last_append_us(to_micros(tier->time_of(2)));
  EXPECT_EQ(code_of(node->call(request)), Errc{});
  EXPECT_FALSE(has_batch(read(4), 2));
}

TEST_F(TierReadTest, ReadersTakeTurnsInACacheForOneObject) {
  tier->offload(kOffloaded);
  tier->new_cache(1);
  node->world.slow(Pool::kStore, 10 * kMillisecond);
  std::vector<std::shared_ptr<Read>> reads(kOffloaded);
  for (std::size_t i = 0; i < reads.size(); ++i) reads[i] = read(2 * i);
  node->world.advance(kSecond);
  for (std::size_t i = 0; i < reads.size(); ++i) EXPECT_TRUE(has_batch(reads[i], i)) << i;
  EXPECT_LT(tier->memory.take_peak(), 2 * tier->bundles[0].object().bytes());
}

TEST_F(TierReadTest, OneAccountGetsHalfOfTheDownloads) {
  node->world.slow(Pool::kStore, kHour);
  for (char i = 0; i < 100; ++i) {
    auto record = std::make_shared<schema::BundleRecord>();
    record->mutable_object()->mutable_sha256()->assign(32, i);
    tier->group().store().tier().prefetch({.kind = TierObjectKind::kBundle, .record = record},
                                          i < 99 ? "greedy" : "other");
  }
  EXPECT_EQ(tier->cache->stats().downloads, TierCache::kDownloadsMax / 2 + 1);
}

TEST_F(TierReadTest, UserOverAQuotaGetsOnlyCachedObjects) {
  tier->offload(kOffloaded);
  // The first download, that of the sublist, exceeds either quota.
  std::vector<User> limited(2);
  limited[0].read_rate = 1;
  limited[1].search_cpu = 1;
  for (User& user : limited) {
    user.name = "eve";
    auto users = std::make_shared<const AccessTable>(AccessTable{{user.name, user}});
    tier->new_cache(1 << 20, {.users = [users] { return users; },
                              .thread_cpu_time =
                                  [used = Duration::zero()]() mutable { return used += kSecond; }});
    const auto refused = read(0, {.account = "eve"});
    node->world.advance(TierReader::kWaitMax + kSecond);
    ASSERT_EQ(code(refused), Errc::kUnavailable);
    EXPECT_THAT(refused->error().error.message(), ::testing::HasSubstr("--read-rate"));
    EXPECT_EQ(tier->cache->stats().downloads, 1U);
    EXPECT_TRUE(has_batch(read(0, {.account = "ada"}), 0));
    EXPECT_TRUE(has_batch(read(0, {.account = "eve"}), 0));
  }
}

TEST_F(TierReadTest, AbandonedDownloadStaysInTheShareOfItsAccount) {
  // The new cache has room for three bundles, and an account's share for one.
  abandon(0, "eve");
  tier->new_cache(tier->cache->stats().bytes * 7 / 2);
  EXPECT_EQ(abandon(0, "eve"), 1U);
  EXPECT_EQ(abandon(1, "eve"), 1U);
  EXPECT_EQ(abandon(2, "ada"), 2U);
  node->world.advance(TierCache::kGrace + 2 * kSecond);
  EXPECT_EQ(abandon(1, "eve"), 3U);
}

// A Kafka consumer gives up after 500 ms, and its next fetch begins with the sublist again.
TEST_F(TierReadTest, AbandonedBundleDoesNotKeepOutItsSublist) {
  tier->offload(kOffloaded);
  // The bundle fills the account's share of the new cache.
  abandon(0, "ada");
  tier->new_cache(tier->cache->stats().bytes * 2);
  abandon(0, "ada");
  EXPECT_TRUE(has_batch(read(0, {.account = "ada"}), 0));
}

// Returns empty objects, so that only their lists determine their sizes.
class EmptyTierStore final : public TierStore {
 public:
  Result<TierObject> load(GroupId /*group*/, const TierObjectRef& /*object*/) override {
    return TierObject{};
  }
  Result<void> check(GroupId /*group*/, const schema::BundleRecord& /*sublist*/) override {
    return {};
  }
};

// The cache has room for six bundles, and an account's share for three. The clock stands still, so
// no grace period ends.
class TierShareTest : public TierReadTest {
 protected:
  void SetUp() override {
    TierReadTest::SetUp();
    tier->cache =
        std::make_shared<TierCache>(std::make_unique<EmptyTierStore>(), tier->memory, 6400);
    node->host().resources().tier_cache = tier->cache;
  }
  static TierObjectRef object(TierObjectKind kind, const std::string& name, std::uint32_t bytes) {
    auto record = std::make_shared<schema::BundleRecord>();
    record->mutable_object()->set_sha256(name);
    record->mutable_object()->set_bytes(bytes);
    return {.kind = kind, .record = std::move(record)};
  }
  static TierObjectRef bundle(int number) {
    return object(TierObjectKind::kBundle, "bundle " + std::to_string(number), 1000);
  }
  // It takes 900 bytes, and so does not fit into a full share.
  static TierObjectRef sublist(int number) {
    return object(TierObjectKind::kSublist, "sublist " + std::to_string(number), 300);
  }
  // Returns null if there is no room, or if the reader gives up first.
  TierObjectPtr load(TierObjectRef wanted, TierWait wait) {
    const auto result = std::make_shared<TierObjectPtr>();
    tier->group().store().tier().load(std::move(wanted), std::move(wait), [result](auto loaded) {
      *result = loaded.value_or(nullptr);
    });
    node->world.run();
    return *result;
  }
  void give_up(int number, const char* account) {
    load(bundle(number), {.account = account, .deadline = MonotonicTime()});
  }
  void expect_room_for_three_bundles(const char* account) {
    std::vector<TierObjectPtr> held;
    for (int i = 0; i < 3; ++i) held.push_back(load(bundle(1000 + i), {.account = account}));
    EXPECT_THAT(held, ::testing::Each(::testing::NotNull()));
  }
};

TEST_F(TierShareTest, ObjectThatCanNeverFitIsRefusedAtOnceAndEvictsNothing) {
  ASSERT_NE(load(bundle(1), {}), nullptr);
  // The pool has 4 MiB, and decryption doubles the size.
  schema::BundleRecord encrypted = *object(TierObjectKind::kBundle, "large", 2 << 20).record;
  encrypted.mutable_object()->set_key_id("key");
  const TierObjectRef large{.kind = TierObjectKind::kBundle,
                            .record = std::make_shared<schema::BundleRecord>(encrypted)};
  const auto message = std::make_shared<std::string>();
  tier->group().store().tier().load(large, {}, [message](const auto& loaded) {
    *message = loaded ? "loaded" : loaded.error().error.message();
  });
  EXPECT_THAT(*message, ::testing::HasSubstr("too large for this node's memory"));
  EXPECT_THAT(node->world.reports, ::testing::Contains(::testing::HasSubstr("limits.memory")));
  EXPECT_NE(tier->cache->find(bundle(1), {}), nullptr);
  EXPECT_NE(load(object(TierObjectKind::kBundle, "plain", 2 << 20), {}), nullptr);
}

TEST_F(TierShareTest, AlternatingSublistsAndAbandonedBundlesDoesNotEnlargeAShare) {
  for (int i = 0; i < 20; ++i) {
    give_up(i, "eve");
    ASSERT_NE(load(sublist(i), {.account = "eve"}), nullptr) << i;
    // Asking for a released bundle again must not protect it again.
    if (i >= 10) give_up(i - 2, "eve");
  }
  for (int i = 20; i < 26; ++i) give_up(i, "eve");
  expect_room_for_three_bundles("ada");
}

TEST_F(TierShareTest, SublistReleasesOnlyTheBundlesOfItsOwnAccount) {
  for (int i = 0; i < 3; ++i) give_up(i, "ada");
  give_up(3, "eve");
  ASSERT_NE(load(sublist(0), {.account = "eve"}), nullptr);
  expect_room_for_three_bundles("eve");
  const std::uint64_t downloads = tier->cache->stats().downloads;
  for (int i = 0; i < 3; ++i) EXPECT_NE(load(bundle(i), {.account = "ada"}), nullptr) << i;
  EXPECT_EQ(tier->cache->stats().downloads, downloads);
}

TEST_F(TierReadTest, LookupByTimeIsNeverAheadAndCatchesUp) {
  tier->offload(kOffloaded);
  storage::FooterSet footers;
  const auto shard = [this] { return tier->group().store().open(tier->key).value(); };
  const auto first_of = [&](std::size_t batch) {
    return shard().first_after(tier->time_of(batch) - Duration(1), footers).value();
  };
  // The time goes back if the retention is extended.
  for (const std::size_t i : {1U, 2U, 7U, 3U, 8U, 10U}) {
    EXPECT_LE(first_of(i), Offset(2 * i));
    node->world.advance(2 * kSecond);
    EXPECT_EQ(first_of(i), Offset(2 * i));
    EXPECT_EQ(shard().append_time_at(Offset(2 * i - 1), footers).value(), tier->time_of(i - 1));
  }
  node->host().resources().tier_cache = nullptr;
  EXPECT_EQ(first_of(6), Offset(8));
}

}  // namespace
}  // namespace lignum::server::testing::tier_read_test
