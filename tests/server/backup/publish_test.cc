// Tests backups of a simulated cluster with a tiered stream: publication, repair and rewrites.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <malloc.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/memory_store.h"
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_job.h"
#include "net/backup/backup_retention.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/object_inventory.h"
#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/backup/verify.h"
#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/parse_proto.h"
#include "net/proto/tier_head.pb.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/backup/backup_tier_store.h"
#include "server/group/tier_cache.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/checksums.h"
#include "storage/format/offset_set.h"
#include "storage/object/object_store.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/dense_batch.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing::publish_test {
namespace {

using jepsen::MemoryStore;
using ::testing::HasSubstr;
using Part = net::BackupRepository::Part;

TEST(TierStoreKeys, NewKeyWorksAtOnce) {
  const auto objects = std::make_shared<MemoryStore>();
  net::BackupKeys keys;
  const auto connect = [&] { return BackupTierStore::Connection{.store = objects, .keys = keys}; };
  BackupTierStore tier(connect, "c", nullptr);
  std::array<schema::BundleRecord, 1> bundles;
  bundles[0].set_until_us(1);
  for (const char digit : {'a', 'b'}) {
    keys.encryption = {net::BackupKey::parse("lgnbackup_" + std::string(64, digit)).value()};
    const auto sublist = std::make_shared<schema::BundleRecord>(
        net::BackupRepository(*objects, "c", keys).put_sublist({}, bundles).value());
    EXPECT_TRUE(tier.load({}, {.record = sublist}));
  }
}

TEST(ObjectInventory, TakesLittleMemoryPerObject) {
  constexpr std::size_t kObjects = 10'000;
  MemoryStore store;
  net::BackupRepository repository(store, "c");
  std::vector<schema::ObjectName> objects;
  objects.reserve(kObjects);
  for (std::size_t i = 0; i < kObjects; ++i)
    objects.push_back(
        repository.put_data(std::vector<std::byte>(i % 100 + 1, static_cast<std::byte>(i / 100)))
            .value());
  const std::size_t before = ::mallinfo2().uordblks;
  net::ObjectInventory inventory(repository);
  ASSERT_TRUE(inventory.list());
  for (std::size_t i = 1; i < kObjects; ++i) inventory.need(objects[i]);
  ASSERT_TRUE(inventory.check_needed());
  EXPECT_LE(::mallinfo2().uordblks, before + inventory.memory_bytes());
  EXPECT_LE(inventory.memory_bytes(), 128 * kObjects);
  const storage::StoredObjects unneeded = inventory.take_unneeded();
  EXPECT_EQ(unneeded.size(), 1U);
  EXPECT_TRUE(unneeded.contains(net::BackupRepository::name_of(objects[0])));
}

// Shard 0 begins with 12 records, and each bundle has two.
class PublishTest : public ClusterTest {
 protected:
  void SetUp() override {
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.cell(i).groups = 1;
    serve();
    mount({store, store, store});
    // The stream becomes tiered, but offloads nothing yet.
    set_local_retention(0);
    set_local_retention(-1);
    append_batches(11);
  }
  // Gives each node a backup location and an empty cache.
  void mount(const std::array<std::shared_ptr<MemoryStore>, 3>& stores) {
    directory = net::cluster_name(reader.cluster()->id);
    for (std::size_t i = 0; i < stores.size(); ++i) {
      const auto connect = [own = stores.at(i), keys = options.keys] {
        return BackupTierStore::Connection{.store = own, .keys = {.encryption = keys}};
      };
      cluster.node(i).host().resources().tier_cache = std::make_shared<TierCache>(
          std::make_unique<BackupTierStore>(connect, directory, nullptr),
          net::Budget({.name = "memory", .units = 64 << 20}), 16 << 20);
    }
  }
  net::CallResult ask(const wire::Request& request) {
    if (request.read_group().has_publish() && before_publish) std::exchange(before_publish, {})();
    net::CallResult result{
        .error = Error(Errc::kTimeout, "no node"), .response = {}, .payload = {}};
    if (request.read_group().has_publish() && loses_publications) return result;
    for (std::size_t i = 0; i < 90 && result.error && result.error->may_retry(); ++i) {
      if (i > 2) cluster.advance(50 * kMillisecond);
      const auto answer = cluster.up(i % 3) ? cluster.call(i % 3, request) : std::nullopt;
      if (answer) result = call_result_of(*answer);
    }
    return result;
  }
  void set_local_retention(std::int64_t ms) {
    wire::Request request = change_request("app");
    request.mutable_change_stream()->mutable_settings()->set_local_retention_ms(ms);
    ASSERT_FALSE(ask(request).error);
  }
  void append_batches(int count, std::uint32_t shard = 0) {
    for (int i = 0; i < count; ++i) ASSERT_TRUE(append(1, shard));
  }
  void erase(std::uint64_t first, std::uint64_t count) {
    ASSERT_FALSE(ask(erase_request(stream, first, count)).error);
  }
  void append_dense_batch() {
    ASSERT_EQ(code_of(cluster.call(cluster.leader(kData).value(), append_request(stream, 0),
                                   make_dense_batch())),
              Errc{});
  }
  // Erases a record, even if the rest of its batch no longer fits, as version 1.0.0 does.
  void erase_unchecked(std::uint64_t offset) {
    Entry entry;
    entry.payload = encode_erase_records({.stream = StreamId(stream), .shard = ShardNumber(0)},
                                         OffsetSet::decode({offset, 1}).value());
    entry.header.kind = EntryKind::kCommand;
    entry.header.payload_bytes = static_cast<std::uint32_t>(entry.payload.size());
    entry.header.payload_crc = crc32c(entry.payload.bytes());
    ASSERT_TRUE(leading_replica().propose(std::move(entry)));
    cluster.advance(100 * kMillisecond);
  }
  net::BackupResult back_up(MemoryStore* to = nullptr) {
    cluster.advance(kMillisecond);
    const auto made = net::make_backup(reader, to == nullptr ? *store : *to, options);
    EXPECT_TRUE(made) << made.error().message();
    return made.value_or(net::BackupResult());
  }
  std::string missing_after_backup() { return net::missing_in(back_up().backup); }
  std::string failure_in(MemoryStore& to) {
    cluster.advance(kMillisecond);
    const auto made = net::make_backup(reader, to, options);
    return made ? "" : made.error().message();
  }
  void offload() {
    set_local_retention(1000);
    cluster.advance(5 * kSecond);
    ASSERT_EQ(missing_after_backup(), "");
    cluster.advance(5 * kSecond);
    const schema::ShardEnd shard = reader.state(kData)->state.shards(0);
    ASSERT_EQ(shard.local_start(), shard.next());
  }
  net::BackupRepository repository() { return {*store, directory, {.encryption = options.keys}}; }
  schema::BundleList tier() { return reader.tier(kData).value(); }
  std::vector<schema::BundleRecord> bundles() {
    std::vector<schema::BundleRecord> all;
    for (const schema::BundleList list = tier(); const auto& sublist : list.bundles()) {
      const auto some = repository().bundles_of(kData, sublist).value();
      all.insert(all.end(), some.begin(), some.end());
    }
    std::erase_if(all, [](const auto& bundle) { return bundle.shards().empty(); });
    return all;
  }
  [[nodiscard]] std::string path_of(const schema::ObjectName& object) const {
    return directory + "/data/" + net::BackupRepository::name_of(object);
  }
  // Makes a backup, deletes all that it does not need, and verifies the rest.
  void expect_intact() {
    store->clock += 10 * kDay;
    const net::BackupResult made = back_up();
    ASSERT_EQ(net::missing_in(made.backup), "");
    auto own = repository();
    ASSERT_TRUE(net::expire_backups(own, made.name, kDay, made.listed_before));
    expect_verified(*store);
    mount({store, store, store});
  }
  void expect_verified(MemoryStore& in) {
    const auto checked = net::verify_backups(in, [](const auto&) { return Result<void>(); },
                                             {.encryption = options.keys});
    EXPECT_THAT(checked.value().corruption, ::testing::IsEmpty());
  }
  void interrupt_independent_copy() {
    other->fault = [](MemoryStore::Call call, const std::string& name) {
      return call == MemoryStore::Call::kPut && name.contains("/backups/")
                 ? MemoryStore::Fault::kFails
                 : MemoryStore::Fault::kNone;
    };
    ASSERT_NE(failure_in(*other), "");
    other->fault = nullptr;
  }
  void interrupt_after_copy() {
    auto interrupted = options;
    interrupted.progress = [pages = 0](const net::BackupProgress&) mutable -> Result<void> {
      if (++pages > 1) return fail(Errc::kCancelled, "interrupted");
      return {};
    };
    ASSERT_FALSE(net::make_backup(reader, *store, interrupted));
  }

  std::shared_ptr<MemoryStore> store = std::make_shared<MemoryStore>();
  std::shared_ptr<MemoryStore> other = std::make_shared<MemoryStore>();
  std::string directory;
  net::BackupOptions options{.bundle_bytes = 400, .sublist_bundles = 3};
  net::ClusterReader reader{[this](const wire::Request& request) { return ask(request); }};
  CopyableFunction<void()> before_publish;
  bool loses_publications = false;
};

TEST_F(PublishTest, OffloadedRecordsSurviveExpiryAndAreNotCopiedAgain) {
  ASSERT_TRUE(settle());
  const auto bytes = bytes_of(0);
  offload();
  // After a token rotation, too, there is no backup to continue.
  std::erase_if(store->objects, [](const auto& it) { return it.first.contains("/backups/2"); });
  EXPECT_EQ(back_up().copied.records_done, 0U);
  expect_intact();
  EXPECT_EQ(bytes_of(0), bytes);
}

class OwnerTest : public PublishTest {
 protected:
  schema::TierHead head() {
    schema::TierHead stored;
    EXPECT_TRUE(
        parse_proto(stored, repository().file(Part::kTier, net::kTierHeadFile)->value_or("")));
    return stored;
  }
  void put(const schema::TierHead& stored) {
    ASSERT_TRUE(repository().put_file(Part::kTier, net::kTierHeadFile, stored.SerializeAsString()));
  }
  void expect_refusal_until_claim(const std::string& why) {
    const auto objects = store->objects;
    const std::int64_t version = tier().tier_version_us();
    store->clock += 365 * kDay;
    EXPECT_THAT(failure_in(*store), HasSubstr(why));
    EXPECT_TRUE(store->objects == objects);
    EXPECT_EQ(tier().tier_version_us(), version);
    options.claims = true;
    back_up();
    options.claims = false;
    expect_intact();
  }
};

TEST_F(OwnerTest, CopyThatLacksAPublicationIsRefused) {
  offload();
  schema::TierHead foreign = head();
  ASSERT_EQ(foreign.versions_us().at(kData.value()), tier().tier_version_us());
  ++foreign.mutable_versions_us()->at(kData.value());
  put(foreign);
  expect_refusal_until_claim("group 1 lacks its last backup");
}

TEST_F(OwnerTest, CopyOnOtherHostsIsRefusedAlthoughItIsFirst) {
  offload();
  schema::TierHead foreign = head();
  ASSERT_EQ(foreign.hosts_size(), 3);
  // The third node of the clone has not started yet.
  (*foreign.mutable_hosts())[1] = (*foreign.mutable_hosts())[2] = "production";
  put(foreign);
  expect_refusal_until_claim("other hosts");
}

TEST_F(OwnerTest, NodesMayMoveOrBeReplaced) {
  offload();
  schema::TierHead earlier = head();
  (*earlier.mutable_hosts())[1] = "elsewhere";
  put(earlier);
  expect_intact();
  earlier.clear_hosts();
  (*earlier.mutable_hosts())[9] = "removed";
  put(earlier);
  expect_intact();
}

TEST_F(OwnerTest, RecoveredMetadataIsRefused) {
  offload();
  schema::TierHead earlier = head();
  earlier.set_recovery(7);
  put(earlier);
  expect_refusal_until_claim("lost quorum");
}

TEST_F(OwnerTest, CorruptHeadNamesNoOwner) {
  offload();
  ASSERT_TRUE(repository().put_file(Part::kTier, net::kTierHeadFile, "\xff"));
  expect_refusal_until_claim("corrupt");
}

TEST_F(PublishTest, UnchangedPublicationShutsOutEarlierVersion) {
  back_up();
  const schema::BundleList old = tier();
  ASSERT_TRUE(reader.publish(old, old));
  EXPECT_EQ(reader.publish(old, old).error().code(), Errc::kOtherHistory);
}

// Expiry after a complete backup would delete objects that the tier still names.
TEST_F(PublishTest, BackupIsIncompleteIfItsPublicationFails) {
  loses_publications = true;
  const net::BackupResult made = back_up();
  EXPECT_FALSE(made.complete());
  EXPECT_THAT(net::missing_in(made.backup), HasSubstr("cannot publish to group 1"));
}

TEST_F(PublishTest, PausedBackupStartsAgainAfterItsObjectsWereDeleted) {
  before_publish = [this] {
    append_batches(1);
    options.bundle_bytes = 600;
    expect_intact();
  };
  EXPECT_EQ(missing_after_backup(), "");
  for (const auto& bundle : bundles()) EXPECT_TRUE(repository().bundle(kData, bundle));
}

TEST_F(PublishTest, ListingExcludesObjectsWrittenAfterStatesWereRead) {
  // A concurrent backup has written this object, and may yet publish it.
  const std::string name(64, 'a');
  before_publish = [&] { ASSERT_TRUE(repository().put_file(Part::kData, name, "bundle")); };
  EXPECT_TRUE(back_up().listed_before.empty());
  EXPECT_TRUE(back_up().listed_before.contains(name));
}

TEST_F(PublishTest, BackupWarnsOfTheMemoryForItsObjects) {
  const auto warns = ::testing::Contains(HasSubstr("of memory beyond limits.memory"));
  options.memory_warning_bytes = 50'000;
  EXPECT_THAT(back_up().warnings, ::testing::Not(warns));
  for (int i = 100; i < 300; ++i)
    ASSERT_TRUE(repository().put_file(Part::kData, std::string(61, 'a') + std::to_string(i), "x"));
  const net::BackupResult made = back_up();
  EXPECT_TRUE(made.complete());
  EXPECT_THAT(made.warnings, warns);
}

TEST_F(PublishTest, BackupWarnsBeforeTheTierHasTooManyRanges) {
  static_assert(net::kTierRangesMax == TierTable::kRangesMax);
  const auto warns = ::testing::Contains(HasSubstr("the tier of group 1 has"));
  EXPECT_THAT(back_up().warnings, ::testing::Not(warns));
  options.ranges_warning = net::count_ranges(tier()) - 1;
  const net::BackupResult made = back_up();
  EXPECT_TRUE(made.complete());
  EXPECT_THAT(made.warnings, warns);
}

TEST_F(PublishTest, UnfinishedBackupIsResumedOnlyUnderItsVersion) {
  append_batches(20);
  interrupt_after_copy();
  EXPECT_EQ(back_up().copied.records_done, 0U);
  append_batches(32);
  interrupt_after_copy();
  ASSERT_TRUE(reader.publish(tier(), tier()));
  EXPECT_EQ(back_up().copied.records_done, 32U);
}

TEST_F(PublishTest, LeaderRefusesSublistsOfAnotherHistory) {
  const net::BackupResult copy = back_up(other.get());
  const auto list = net::BackupRepository(*other, directory).list(copy.backup.groups(1)).value();
  std::vector forged(3, list);
  schema::BundleShard& newest = *forged[0].mutable_bundles(0)->mutable_shards(0);
  newest.set_last_append_us(newest.last_append_us() + 1);
  forged[1].mutable_bundles(0)->mutable_shards(0)->set_first(1);
  forged[2].mutable_bundles()->rbegin()->set_until_us(copy.backup.cutoff_us() + to_micros(kHour));
  for (const auto& each : forged) {
    const auto published = reader.publish(tier(), each);
    ASSERT_FALSE(published);
    EXPECT_THAT(published.error().message(), HasSubstr("diverged"));
  }
}

TEST_F(PublishTest, MajorityMustReadTheLocationWithItsKey) {
  options.scheduled = true;
  mount({store, other, other});
  EXPECT_THAT(failure_in(*store), HasSubstr("no majority"));
  mount({other, store, store});
  options.keys = {net::BackupKey::parse("lgnbackup_" + std::string(64, 'a')).value()};
  EXPECT_THAT(failure_in(*store), HasSubstr("encrypted"));
  EXPECT_EQ(tier().tier_version_us(), 0);
  mount({other, store, store});
  EXPECT_TRUE(back_up().backup.published());
  cluster.kill(0);
  EXPECT_EQ(missing_after_backup(), "");
}

TEST_F(PublishTest, BackupCompletesThroughAFollowerWhoseClockIsAhead) {
  const WallTime before = reader.times(kData)->now;
  cluster.advance(kSecond);
  net::ClusterReader skewed([this](const wire::Request& request) {
    net::CallResult result = ask(request);
    if (const std::int64_t now = result.response.read_group().now_us(); now != 0)
      result.response.mutable_read_group()->set_now_us(now + to_micros(kHour));
    return result;
  });
  const schema::BackupRecord backup = net::make_backup(skewed, *store, options).value().backup;
  EXPECT_EQ(net::missing_in(backup), "");
  EXPECT_GE(wall_time(backup.cutoff_us()), before + kSecond);
}

// This happens on a node that has just joined, and does not list itself yet.
TEST_F(PublishTest, ProbeMayBeRetriedIfNoNodeIsLeftToAsk) {
  wire::Request request;
  for (const std::uint32_t node : {1U, 2U, 3U})
    request.mutable_read_group()->mutable_probe()->add_asked(node);
  EXPECT_EQ(code_of(cluster.call(0, request)), Errc::kUnavailable);
}

TEST_F(PublishTest, TierMovesOnlyWithItsObjectsAndTheNodes) {
  offload();
  mount({other, other, other});
  EXPECT_THAT(failure_in(*other), HasSubstr("none of the cluster's offloaded records"));
  other->objects = store->objects;
  EXPECT_EQ(back_up(other.get()).copied.records_done, 0U);
  store->objects = other->objects;
  EXPECT_THAT(failure_in(*store), HasSubstr("no majority"));
  ASSERT_TRUE(repository().remove_tier_marker());
  EXPECT_THAT(failure_in(*store), HasSubstr("no majority"));
}

TEST_F(PublishTest, TierIsMaintainedAfterItsLastStreamWasDeleted) {
  back_up();
  ASSERT_FALSE(ask(delete_now_request("app")).error);
  cluster.advance(5 * kSecond);
  mount({other, other, other});
  EXPECT_TRUE(back_up(other.get()).backup.published());
}

TEST_F(PublishTest, ListingTheLossesDoesNotMoveTheTier) {
  offload();
  append_batches(2);
  const std::int64_t version = tier().tier_version_us();
  mount({other, other, other});
  options.accepted_losses.emplace();
  options.accepted_losses = back_up(other.get()).losses;
  EXPECT_EQ(tier().tier_version_us(), version);
  EXPECT_TRUE(back_up(other.get()).complete());
}

TEST_F(PublishTest, IndependentCopyHasOffloadedRecords) {
  offload();
  append_batches(3);
  const std::int64_t version = tier().tier_version_us();
  const net::BackupResult copy = back_up(other.get());
  EXPECT_TRUE(copy.complete() && !copy.backup.published());
  EXPECT_EQ(copy.copied.records_done, 15U);
  EXPECT_EQ(back_up(other.get()).copied.records_done, 0U);
  EXPECT_EQ(tier().tier_version_us(), version);
  expect_verified(*other);
}

TEST_F(PublishTest, IndependentCopyResumesAfterTheGroupsThatItHasFinished) {
  offload();
  interrupt_independent_copy();
  append_batches(3);
  const net::BackupResult copy = back_up(other.get());
  EXPECT_TRUE(copy.complete());
  EXPECT_EQ(copy.copied.records_done, 3U);
  expect_verified(*other);
}

TEST_F(PublishTest, IndependentCopyDoesNotRepeatItsRewrites) {
  offload();
  back_up(other.get());
  erase(1, 1);
  interrupt_independent_copy();
  // A later erasure still rewrites its own bundle.
  erase(7, 1);
  const net::BackupResult copy = back_up(other.get());
  EXPECT_TRUE(copy.complete());
  EXPECT_EQ(copy.copied.records_done, 2U);
  expect_verified(*other);
}

TEST_F(PublishTest, InterruptionDoesNotHideThatARewriteLeavesOutABatch) {
  append_dense_batch();
  back_up(other.get());
  erase_unchecked(12);
  interrupt_independent_copy();
  EXPECT_THAT(back_up(other.get()).warnings, ::testing::ElementsAre(HasSubstr("are left out")));
}

TEST_F(PublishTest, InterruptionDoesNotHideThatANewBatchIsLeftOut) {
  append_dense_batch();
  erase_unchecked(12);
  interrupt_independent_copy();
  EXPECT_THAT(back_up(other.get()).warnings, ::testing::ElementsAre(HasSubstr("are left out")));
}

TEST_F(PublishTest, ExpiredCheckpointDoesNotDisplaceTheLastBackup) {
  back_up(other.get());
  append_batches(3);
  interrupt_independent_copy();
  other->clock += storage::kUnfinishedExpiry + kHour;
  EXPECT_EQ(back_up(other.get()).copied.records_done, 3U);
}

TEST_F(PublishTest, AcceptedLossCannotReplaceAnIndependentCopy) {
  offload();
  ASSERT_TRUE(back_up(other.get()).complete());
  mount({other, other, other});
  options.accepted_losses.emplace();
  EXPECT_THAT(failure_in(*other), HasSubstr("logd restore"));
  mount({store, store, store});
  EXPECT_EQ(failure_in(*other), "");
}

TEST_F(PublishTest, LostObjectsAreRebuiltUnderNewNames) {
  back_up();
  const auto old = bundles();
  const schema::BundleList list = tier();
  const std::set lost{path_of(old[0].object()), path_of(old[1].sidecar()),
                      path_of(list.bundles(0).copy()), path_of(list.bundles(1).object()),
                      path_of(list.bundles(1).copy())};
  for (const std::string& name : lost) store->erase(name);
  expect_intact();
  for (const std::string& name : lost) EXPECT_FALSE(store->objects.contains(name));
}

TEST_F(PublishTest, OverwrittenBundleIsCopiedAgain) {
  back_up();
  store->clock += kHour;
  for (auto& [name, written] : store->written) written = store->clock;
  store->objects.at(path_of(bundles()[1].object())).back() ^= std::byte{1};
  EXPECT_EQ(back_up().copied.records_done, 2U);
  expect_intact();
}

TEST_F(PublishTest, LostOnlyCopyIsDamageUntilItReturns) {
  offload();
  for (const auto& record : {bundles()[1], schema::BundleRecord(tier().bundles(1))}) {
    auto saved = store->objects;
    for (const auto& object : net::objects_of(record)) store->erase(path_of(object));
    mount({store, store, store});
    append_batches(2);
    const net::BackupResult made = back_up();
    EXPECT_THAT(net::missing_in(made.backup), HasSubstr("are lost"));
    EXPECT_THAT(net::missing_in(made.backup), ::testing::Not(HasSubstr("app")));
    EXPECT_THAT(made.losses, ::testing::ElementsAre(::testing::Key(HasSubstr("records of app"))));
    EXPECT_EQ(tier().bundles().rbegin()->until_us(), made.backup.cutoff_us());
    EXPECT_TRUE(std::ranges::any_of(tier().bundles(), &schema::BundleRecord::damaged));
    store->objects.merge(saved);
    EXPECT_EQ(back_up().copied.records_done, 0U);
    expect_intact();
    EXPECT_FALSE(std::ranges::any_of(tier().bundles(), &schema::BundleRecord::damaged));
  }
}

TEST_F(PublishTest, ObjectThatNodesStillReadIsCopiedFromThem) {
  offload();
  const std::string name = path_of(bundles()[1].object());
  ASSERT_FALSE(bytes_of(0).empty());
  store->erase(name);
  expect_intact();
}

TEST_F(PublishTest, OnlyListedLossesAreAccepted) {
  offload();
  store->erase(path_of(bundles()[1].object()));
  options.accepted_losses = back_up().losses;
  store->erase(path_of(bundles()[3].object()));
  options.accepted_losses = back_up().losses;
  EXPECT_EQ(bundles()[1].shards(0).lost(), 2U);
  EXPECT_EQ(bundles()[3].shards(0).lost(), 0U);
  EXPECT_EQ(missing_after_backup(), "");
  options.accepted_losses.reset();
  expect_intact();
  // To an independent copy, these are gaps in the log. It keeps the records before them.
  options.accepted_losses = back_up(other.get()).losses;
  EXPECT_EQ(options.accepted_losses->size(), 2U);
  EXPECT_EQ(net::missing_in(back_up(other.get()).backup), "");
  expect_verified(*other);
}

TEST_F(PublishTest, IndependentCopyKeepsWhatOnlyTheTierHasLost) {
  back_up(other.get());
  append_batches(6);
  offload();
  store->erase(path_of(bundles()[1].object()));
  store->erase(path_of(bundles()[7].object()));
  options.accepted_losses = back_up().losses;
  ASSERT_EQ(missing_after_backup(), "");
  // This also tries a full copy, which lacks more records, and so must not be resumed.
  options.accepted_losses.reset();
  interrupt_independent_copy();
  options.accepted_losses = back_up(other.get()).losses;
  EXPECT_EQ(options.accepted_losses->size(), 1U);
  EXPECT_TRUE(back_up(other.get()).complete());
}

TEST_F(PublishTest, LossAtTheEndOfAShardCanBeAccepted) {
  offload();
  store->erase(path_of(bundles().back().object()));
  options.accepted_losses = back_up().losses;
  ASSERT_EQ(missing_after_backup(), "");
  options.accepted_losses.reset();
  const net::BackupResult first = back_up(other.get());
  EXPECT_EQ(first.losses.size(), 1U);
  EXPECT_THAT(net::missing_in(first.backup), HasSubstr("omits the earlier records"));
  options.accepted_losses = first.losses;
  EXPECT_TRUE(back_up(other.get()).complete());
  options.accepted_losses.reset();
  EXPECT_TRUE(back_up(other.get()).complete());
  expect_verified(*other);
}

TEST_F(PublishTest, AcceptedLossSparesOffloadedRecordsThatNodesStillRead) {
  offload();
  net::BackupRepository copy(*other, directory);
  const auto first_sublist = [&] {
    const auto list = copy.list(back_up(other.get()).backup.groups(1)).value();
    return schema::BundleRecord(list.bundles(0));
  };
  for (const auto& object : net::objects_of(first_sublist())) other->erase(path_of(object));
  store->erase(path_of(bundles()[1].object()));
  mount({store, store, store});
  options.accepted_losses = back_up().losses;
  ASSERT_EQ(missing_after_backup(), "");
  options.accepted_losses = back_up(other.get()).losses;
  EXPECT_EQ(first_sublist().shards(0).lost(), 2U);
}

TEST_F(PublishTest, MissingKeyIsNoLoss) {
  for (const char digit : {'a', 'b'}) {
    options.keys = {net::BackupKey::parse("lgnbackup_" + std::string(64, digit)).value()};
    mount({store, store, store});
    if (digit == 'a') offload();
  }
  const net::BackupResult made = back_up();
  EXPECT_THAT(net::missing_in(made.backup), HasSubstr("cannot be read"));
  EXPECT_TRUE(made.losses.empty());
}

TEST_F(PublishTest, AcceptedLossSparesLocalRecordsAndSurvivesRewrites) {
  options.bundle_bytes = 1 << 20;
  offload();
  set_local_retention(-1);
  // Eight small bundles are merged into one.
  for (int i = 0; i < 8; ++i) {
    append_batches(1);
    options.sublist_bundles = 100;
    back_up();
  }
  ASSERT_EQ(bundles()[0].shards(0).end(), 19U);
  store->erase(path_of(bundles()[0].object()));
  options.accepted_losses = back_up().losses;
  back_up();
  erase(15, 1);
  expect_intact();
  EXPECT_EQ(bundles()[0].shards(0).lost(), 12U);
  EXPECT_EQ(bundles()[0].shards(0).erased(), 1U);
  EXPECT_EQ(repository().bundle(kData, bundles()[0]).value().size(), 7U);
}

TEST_F(PublishTest, ErasuresDoNotWaitForKeyRotation) {
  offload();
  erase(8, 4);
  options.keys = {net::BackupKey::parse("lgnbackup_" + std::string(64, 'a')).value()};
  options.rewrite_bytes_min = 1;
  mount({store, store, store});
  const net::BackupResult first = back_up();
  EXPECT_EQ(first.copied.records_done, 4U);
  EXPECT_THAT(first.warnings,
              ::testing::ElementsAre(HasSubstr("erased"), HasSubstr("unencrypted")));
  EXPECT_THAT(back_up().warnings, ::testing::ElementsAre(HasSubstr("unencrypted")));
  EXPECT_EQ(tier().bundles(1).shards(0).erased(), 4U);
  back_up();
  EXPECT_THAT(back_up().warnings, ::testing::IsEmpty());
  expect_intact();
}

TEST_F(PublishTest, DeletedRecordsLeaveALiveBundleAfterThirtyDays) {
  options.bundle_bytes = 1 << 20;
  append_batches(2, 1);
  offload();
  ASSERT_FALSE(ask(trim_request(stream, 1, 2)).error);
  store->clock += 29 * kDay;
  back_up();
  ASSERT_EQ(bundles().at(0).shards_size(), 2);
  store->clock += 2 * kDay;
  back_up();
  EXPECT_EQ(bundles().at(0).shards_size(), 1);
  store->clock += 31 * kDay;
  EXPECT_EQ(back_up().copied.records_done, 0U);
  expect_intact();
}

TEST_F(PublishTest, TrimmedBundlesLeaveTheTier) {
  append_batches(2, 1);
  offload();
  ASSERT_FALSE(ask(trim_request(stream, 0, 9)).error);
  expect_intact();
  EXPECT_EQ(bundles().size(), 3U);
  EXPECT_EQ(std::ranges::count_if(tier().bundles(), net::is_sublist), 1);
}

}  // namespace
}  // namespace lignum::server::testing::publish_test
