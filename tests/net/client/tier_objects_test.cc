// Tests the objects of backup format 2, and their verification, expiry and deletion, without a
// cluster.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/memory_store.h"
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_retention.h"
#include "net/backup/bundle.h"
#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/backup/verify.h"
#include "net/proto/backup.pb.h"
#include "net/tls/cluster_keys.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/column_reader.h"  // IWYU pragma: keep
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/log/column_bundle.h"
#include "storage/log/segment.h"
#include "storage/object/object_store.h"

namespace lignum::net::tier_objects_test {
namespace {

class TierObjects : public testing::Test {
 protected:
  using Bundles = BackupRepository::Bundles;
  static constexpr GroupId kTierGroup{3};

  // Returns the next batch. Two shards take turns.
  Entry batch_of(std::vector<std::byte> bytes) {
    const auto number = static_cast<std::uint32_t>(appended_++);
    patch_base_offset(bytes, Offset(number / 2));
    const EntryHeader header{.kind = EntryKind::kBatch,
                             .shard = {.stream = StreamId(7), .shard = ShardNumber(number % 2)},
                             .base_offset = Offset(number / 2),
                             .record_count = 1,
                             .append_time = wall_time(appended_),
                             .level_mask = 1U << (number % 8),
                             .event_time_min = appended_,
                             .event_time_max = appended_,
                             .payload_bytes = static_cast<std::uint32_t>(bytes.size()),
                             .payload_crc = crc32c(bytes)};
    return {.header = header, .payload = Payload(std::move(bytes))};
  }

  std::vector<Entry> batches(std::size_t count) {
    std::vector<Entry> all(count);
    for (Entry& batch : all) {
      const std::string text = fmt::format("request {} has ended", appended_);
      BatchBuilder builder;
      EXPECT_TRUE(builder.add({.value = std::as_bytes(std::span(text))}));
      batch = batch_of(builder.build({}, Codec::kNone).value());
    }
    return all;
  }

  Bundles put(const std::vector<Entry>& all) {
    return repository_
        .put_bundles(origin_, all, all.front().header.append_time - Duration(1),
                     all.back().header.append_time)
        .value();
  }
  schema::BundleRecord next_bundle() { return put(batches(4)).front(); }
  schema::BundleRecord sublist(const Bundles& bundles) {
    return repository_.put_sublist(origin_, bundles).value();
  }

  // Writes a backup with these sublists ten days later, and returns its name.
  std::string back_up(const Bundles& sublists, bool published = true) {
    store_.clock += 10 * kDay;
    const auto signer = ClusterKeys::derive(std::string(64, 'c')).value();
    schema::BackupRecord backup;
    backup.set_format(kBackupFormat);
    backup.set_published(published);
    backup.set_cluster_key(signer->public_key());
    backup.set_cutoff_us(to_micros(store_.clock));
    *backup.add_groups()->mutable_state() = repository_.put_state({}).value();
    schema::GroupBackup& group = *backup.add_groups();
    group.set_group(kTierGroup.value());
    state_.set_group(group.group());
    *group.mutable_state() = repository_.put_state(state_).value();
    schema::BundleList list;
    list.set_group(group.group());
    list.mutable_bundles()->Add(sublists.begin(), sublists.end());
    *group.mutable_list() = repository_.put_list(list).value();
    const auto sign = [&](const std::string& digest) { return signer->sign_backup(digest); };
    return repository_.put_backup(backup, sign).value();
  }

  [[nodiscard]] std::string path(const schema::ObjectName& object) const {
    return repository_.cluster() + "/data/" + BackupRepository::name_of(object);
  }
  storage::StoredObjects listing() {
    return repository_.objects(BackupRepository::Part::kData).value();
  }
  BackupVerification verify() {
    return verify_backups(store_, [](const auto&) { return Result<void>(); }).value();
  }
  Result<Expired> remove_all(bool including_tier) {
    return remove_backups(
        repository_, [](const auto&, double) { return Result<void>(); }, including_tier);
  }
  void expect_batches(const Bundles& bundles, const std::vector<Entry>& expected) {
    std::size_t next = 0;
    for (const schema::BundleRecord& bundle : bundles) {
      const std::vector<Entry> read = repository_.bundle(kTierGroup, bundle).value();
      for (const Entry& batch : read) {
        EXPECT_TRUE(batch.header == expected.at(next++).header);
        EXPECT_EQ(crc32c(batch.payload.bytes()), batch.header.payload_crc);
      }
    }
    EXPECT_EQ(next, expected.size());
  }

  jepsen::MemoryStore store_;
  BackupRepository repository_{store_, std::string(32, 'a')};
  BackupRepository::Origin origin_{.group = kTierGroup, .tier_version = {}};
  schema::GroupState state_;
  std::int64_t appended_ = 0;
};

TEST_F(TierObjects, BundleReturnsItsBatchesToItsGroupOnly) {
  // Independent copies have this version, which becomes the largest term.
  origin_.tier_version = wall_time(-1);
  const std::vector<Entry> all = batches(5000);
  const Bundles bundles = put(all);
  expect_batches(bundles, all);
  EXPECT_EQ(repository_.bundle(GroupId(4), bundles.front()).error().code(), Errc::kCorrupt);
}

TEST_F(TierObjects, LargeBundleIsSplit) {
  std::vector<Entry> all(3);
  std::uint64_t noise = 1;
  for (Entry& batch : all) {
    std::vector<std::uint64_t> words(kBundleBytes / 8 / 3 + 1);
    for (std::uint64_t& word : words) word = noise = noise * 6364136223846793005U + (noise >> 32U);
    const Bytes bytes = std::as_bytes(std::span(words));
    batch = batch_of({bytes.begin(), bytes.end()});
  }
  const Bundles bundles = put(all);
  EXPECT_EQ(bundles.size(), 2U);
  expect_batches(repository_.bundles_of(kTierGroup, sublist(bundles)).value(), all);
}

TEST_F(TierObjects, OddBatchLeavesItsBundleSearchable) {
  std::vector<Entry> all = batches(4);
  std::vector<std::byte> odd(all[0].payload.bytes().begin(), all[0].payload.bytes().end());
  // The columns do not store the partition leader epoch.
  odd[15] = std::byte{9};
  all.push_back(batch_of(std::move(odd)));
  const Bundles bundles = put(all);
  expect_batches(bundles, all);
  const Payload bytes(repository_.get_data(bundles.front().object()).value());
  const auto segment = storage::open_column_bundle(kTierGroup, bytes, "bundle").value();
  EXPECT_TRUE(storage::columns_of(*segment->open().value())->head().runs.back().searchable);
}

// The filter lacks the words of such a block, so it must not claim to have them.
TEST_F(TierObjects, RandomBytesAreSearchedWithoutTheBloomFilter) {
  std::vector<std::uint64_t> words(16'000);
  std::uint64_t noise = 1;
  for (std::uint64_t& word : words) word = noise = noise * 6364136223846793005U + (noise >> 32U);
  BatchBuilder builder;
  ASSERT_TRUE(builder.add({.value = std::as_bytes(std::span(words))}));
  const std::vector<Entry> all = {batch_of(builder.build({}, Codec::kNone).value())};
  const Bundles bundles = put(all);
  expect_batches(bundles, all);
  const Payload bytes(repository_.get_data(bundles.front().object()).value());
  const auto segment = storage::open_column_bundle(kTierGroup, bytes, "bundle").value();
  const auto reader = storage::columns_of(*segment->open().value());
  EXPECT_TRUE(reader->head().runs.front().searchable);
  EXPECT_FALSE(reader->head().blocks.front().has_keys);
}

TEST_F(TierObjects, OnlyHeavilyCompressedBatchIsNotConverted) {
  std::vector<Entry> all;
  for (const std::size_t size : {500'000U, 500U}) {
    const std::vector<std::byte> value(size, std::byte{'a'});
    BatchBuilder builder;
    ASSERT_TRUE(builder.add({.value = Bytes(value)}));
    all.push_back(batch_of(builder.build({}, Codec::kZstd).value()));
  }
  const Bundles bundles = put(all);
  expect_batches(bundles, all);
  const Payload bytes(repository_.get_data(bundles.front().object()).value());
  const auto segment = storage::open_column_bundle(kTierGroup, bytes, "bundle").value();
  const auto reader = storage::columns_of(*segment->open().value());
  EXPECT_FALSE(reader->head().runs.front().searchable);
  EXPECT_TRUE(reader->head().runs.back().searchable);
}

TEST_F(TierObjects, SidecarHasEverythingButTheRecords) {
  const Payload bytes(repository_.get_data(next_bundle().sidecar()).value());
  const auto segment = storage::open_column_bundle(kTierGroup, bytes, "sidecar").value();
  EXPECT_EQ(segment->shards()[0].last_time, wall_time(3));
  const auto reader = storage::columns_of(*segment->open().value());
  EXPECT_TRUE(segment->has_search_index() && reader->key() == storage::search_index_key(*segment));
  EXPECT_TRUE(reader->head().runs.back().searchable && reader->head().blocks.front().has_keys);
  EXPECT_TRUE(reader->counts());
  EXPECT_EQ(storage::read_column_bundle(*segment).error().code(), storage::kNotInSidecar);
}

TEST_F(TierObjects, OnlyTheColumnCacheKeepsWhatReadersDecode) {
  const Payload bytes(repository_.get_data(next_bundle().sidecar()).value());
  for (const std::size_t room : {0U, 1U << 20U}) {
    const auto cache = std::make_shared<columns::ColumnCache>(room);
    const auto segment = storage::open_column_bundle(kTierGroup, bytes, "sidecar", cache).value();
    const auto reader = [&] { return storage::columns_of(*segment->open().value()); };
    const std::size_t before = reader()->memory_bytes();
    ASSERT_TRUE(reader()->counts().has_value());
    EXPECT_EQ(reader()->memory_bytes() > before, room > 0);
  }
}

TEST_F(TierObjects, EveryObjectContainsTheTierVersion) {
  const std::vector<Entry> all = batches(4);
  const Bundles bundles = put(all);
  sublist(bundles);
  origin_.tier_version = wall_time(1);
  put(all);
  sublist(bundles);
  ASSERT_TRUE(repository_.put_sidecar(origin_, bundles.front().object()));
  EXPECT_EQ(listing().size(), 9U);
}

TEST_F(TierObjects, NewObjectsAreReadBack) {
  store_.fault = [this](auto /*call*/, const std::string& name) {
    if (store_.objects.contains(name)) store_.objects[name].front() = std::byte{0xFF};
    return jepsen::MemoryStore::Fault::kNone;
  };
  EXPECT_EQ(repository_.put_bundles(origin_, batches(2), {}, wall_time(2)).error().code(),
            Errc::kIo);
}

TEST_F(TierObjects, SublistCoversOnlyContiguousRanges) {
  Bundles bundles = {next_bundle(), next_bundle(), next_bundle()};
  const schema::BundleShard whole = sublist(bundles).shards(0);
  EXPECT_EQ(whole.end() - whole.first(), 6U);
  EXPECT_EQ(whole.event_min_ms(), 1);
  EXPECT_EQ(whole.event_max_ms(), 11);
  EXPECT_EQ(whole.level_mask(), 0x55U);
  EXPECT_FALSE(repository_.put_sublist(origin_, Bundles{bundles[0], bundles[2]}));
  bundles[1].mutable_shards(0)->set_first(1);
  EXPECT_FALSE(repository_.put_sublist(origin_, bundles));
  bundles[1].clear_shards();
  EXPECT_EQ(sublist(bundles).shards(0).first(), 4U);
}

TEST_F(TierObjects, SublistIsLostOnlyIfBothCopiesAre) {
  using Fault = jepsen::MemoryStore::Fault;
  const schema::BundleRecord list = sublist({next_bundle()});
  store_.fault = [&](auto /*call*/, const std::string& name) {
    return name == path(list.object()) ? Fault::kFails : Fault::kNone;
  };
  EXPECT_TRUE(repository_.bundles_of(kTierGroup, list));
  store_.objects.erase(path(list.copy()));
  EXPECT_EQ(repository_.bundles_of(kTierGroup, list).error().code(), Errc::kUnavailable);
}

TEST_F(TierObjects, BundleMayLackOnlyRecordsWhoseLossWasAccepted) {
  next_bundle();
  schema::BundleRecord bundle = next_bundle();
  bundle.mutable_shards(0)->set_first(0);
  EXPECT_FALSE(repository_.bundle(kTierGroup, bundle));
  bundle.mutable_shards(0)->set_lost(2);
  EXPECT_TRUE(repository_.bundle(kTierGroup, bundle));
}

TEST_F(TierObjects, VerifyNamesEveryDamagedObject) {
  const Bundles bundles = {next_bundle(), next_bundle()};
  const schema::BundleRecord list = sublist(bundles);
  back_up({list});
  const auto backup = repository_.backup(back_up({list})).value();
  store_.objects.erase(path(list.object()));
  store_.objects[path(bundles[0].sidecar())].pop_back();
  EXPECT_EQ(verify().damaged.size(), 2U);
  EXPECT_TRUE(verify().corruption.empty());
  EXPECT_TRUE(PresenceCheck(repository_).check(backup));
  for (const auto& bundle : bundles) store_.objects.erase(path(bundle.object()));
  EXPECT_EQ(verify().damaged.size(), 4U);
  EXPECT_EQ(verify().corruption.size(), 2U);
  EXPECT_FALSE(PresenceCheck(repository_).check(backup));
}

TEST_F(TierObjects, DamagedBackupHidesNoDamagedBundle) {
  const schema::BundleRecord bundle = next_bundle();
  const schema::BundleRecord list = sublist({bundle});
  const auto older = repository_.backup(back_up({list})).value();
  store_.objects[path(bundle.object())].pop_back();
  store_.objects[repository_.cluster() + "/backups/" + back_up({list})].pop_back();
  EXPECT_EQ(verify().damaged.size(), 1U);
  store_.objects.erase(path(older.groups(0).state()));
  EXPECT_EQ(verify().damaged.size(), 1U);
}

TEST_F(TierObjects, ExpiryDuringVerifyExcusesOnlyMissingObjects) {
  const Bundles bundles = {next_bundle(), next_bundle()};
  const std::string name = back_up({sublist(bundles)});
  store_.objects.erase(path(bundles[0].object()));
  store_.objects[path(bundles[1].object())].pop_back();
  const auto expire = [&](const BackupVerification& /*so_far*/) {
    return repository_.remove(BackupRepository::Part::kBackups, name);
  };
  EXPECT_EQ(verify_backups(store_, expire).value().damaged.size(), 1U);
}

TEST_F(TierObjects, VerifyChecksHashChains) {
  schema::ShardEnd& shard = *state_.add_shards();
  shard.set_stream(7);
  shard.set_next(4);
  shard.set_chain_low(1);
  back_up({sublist({next_bundle()}), sublist({next_bundle()})});
  EXPECT_TRUE(verify().corruption.at(0).contains("hash chain"));
}

TEST_F(TierObjects, ExpiryDeletesOnlyUnnamedObjectsOfTheEarlierListing) {
  const schema::BundleRecord list = sublist({next_bundle()});
  const schema::BundleRecord garbage = next_bundle();
  const storage::StoredObjects before = listing();
  // Another backup may still publish this one.
  next_bundle();
  EXPECT_EQ(expire_backups(repository_, back_up({list}), kDay, before).value().objects, 2U);
  for (const auto& object : objects_of(garbage))
    EXPECT_FALSE(store_.objects.contains(path(object)));
}

TEST_F(TierObjects, UnreadableSublistStopsExpiry) {
  const schema::BundleRecord list = sublist({next_bundle()});
  for (const auto& object : objects_of(list)) store_.objects.erase(path(object));
  const std::string name = back_up({list});
  EXPECT_EQ(expire_backups(repository_, name, kDay, listing()).value().objects, 0U);
}

TEST_F(TierObjects, MarkerProtectsTheTier) {
  ASSERT_TRUE(repository_.put_tier_marker());
  next_bundle();
  EXPECT_TRUE(repository_.backups().value().empty());
  EXPECT_FALSE(expire_backups(repository_, back_up({}, false), kDay));
  EXPECT_FALSE(remove_all(false));
  EXPECT_TRUE(remove_all(true));
  EXPECT_TRUE(store_.objects.empty());
}

TEST_F(TierObjects, PublishedBackupProtectsTheTierWithoutMarker) {
  back_up({sublist({next_bundle()})});
  EXPECT_FALSE(expire_backups(repository_, back_up({}, false), kDay));
  EXPECT_FALSE(remove_all(false));
}

TEST_F(TierObjects, TierCountsAsUsedForThreeDaysAfterItsMarkerOrAPublishedBackup) {
  const auto is_used = [this](Duration later) {
    return !check_tier_unused(repository_, store_.clock + later);
  };
  back_up({}, false);
  EXPECT_FALSE(is_used({}));
  back_up({sublist({next_bundle()})});
  EXPECT_TRUE(is_used(3 * kDay - kSecond));
  EXPECT_FALSE(is_used(3 * kDay));
  store_.clock += 10 * kDay;
  ASSERT_TRUE(repository_.put_tier_marker());
  EXPECT_TRUE(is_used(3 * kDay - kSecond));
  EXPECT_FALSE(is_used(3 * kDay));
}

// Version 1.0 checks the hash in the name, and then the format.
TEST_F(TierObjects, MarkerIsANewerBackupToTheFirstVersion) {
  schema::BackupRecord newer;
  newer.set_format(2);
  const std::string bytes = newer.SerializeAsString();
  const schema::ObjectName same = repository_.put_data(std::as_bytes(std::span(bytes))).value();
  ASSERT_TRUE(repository_.put_tier_marker());
  EXPECT_EQ(store_.objects[repository_.cluster() + "/backups/99991231T-tier-" +
                           BackupRepository::name_of(same)],
            store_.objects[path(same)]);
}

TEST_F(TierObjects, BackupNeedsAllItsKeys) {
  const auto key = [](char digit) {
    return BackupKey::parse(std::string(BackupKey::kPrefix) + std::string(64, digit)).value();
  };
  schema::BackupRecord backup;
  backup.set_key_id(key('1').id());
  backup.add_other_key_ids(key('2').id());
  BackupKeys keys{.encryption = {key('1')}};
  EXPECT_FALSE(keys.check(backup));
  keys.encryption.push_back(key('2'));
  EXPECT_TRUE(keys.check(backup));
}

}  // namespace
}  // namespace lignum::net::tier_objects_test
