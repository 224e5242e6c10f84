// Tests restoring a backup: what is preserved, what is reset, and crashes during the restore.

#include "server/backup/restore.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "jepsen/sim/env/memory_store.h"
#include "jepsen/sim/env/sim_disk.h"
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_job.h"
#include "net/backup/backup_retention.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/repository.h"
#include "net/backup/verify.h"
#include "net/client/client.h"
#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/app/app.h"
#include "server/backup/backup_tier_store.h"
#include "server/backup/restore_command.h"
#include "server/group/host/group_files.h"
#include "server/group/tier_cache.h"
#include "server/kafka/protocol/codec.h"
#include "server/kafka/protocol/consumer_messages.h"
#include "server/process/credentials.h"
#include "server/settings/command_line.h"
#include "server/settings/options.h"
#include "storage/format/record_batch.h"
#include "storage/node/identity_file.h"
#include "storage/object/directory_store.h"
#include "storage/text/units.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/dense_batch.h"
#include "tests/server/kafka/memory_broker.h"
#include "tests/server/kafka/test_client.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_cluster.h"
#include "tests/server/sim_node.h"
#include "tests/support/temporary_directory.h"

namespace lignum::server::testing::restore_test {
namespace {

using ::testing::HasSubstr;

constexpr std::uint32_t kGroups = 2;
constexpr std::uint32_t kShards = 4;
const SegmentStoreOptions kSegments{.segment_bytes_min = 64 << 10, .segment_bytes_max = 256 << 10};

net::CallResult ask(SimCluster& cluster, const wire::Request& request,
                    const std::vector<std::byte>& payload = {}) {
  net::CallResult result{
      .error = Error(Errc::kTimeout, "no leader"), .response = {}, .payload = {}};
  for (int i = 0; i < 200; ++i, cluster.advance(50 * kMillisecond)) {
    const auto answer = cluster.call(0, request, payload);
    if (!answer) continue;
    result.error = net::failure_of(answer->response);
    if (result.error && result.error->may_retry()) continue;
    return call_result_of(*answer);
  }
  return result;
}

net::ClusterReader reader_of(SimCluster& cluster) {
  return net::ClusterReader(
      [&cluster](const wire::Request& request) { return ask(cluster, request); });
}

// A cluster of one node, its backup, and the nodes that are made from it.
class RestoreTest : public ClusterTest {
 protected:
  RestoreTest() : ClusterTest(1) {}

  void SetUp() override {
    cluster.cell(0).groups = kGroups;
    ASSERT_TRUE(cluster.start_all());
    stream = make_stream("app");
    for (std::uint32_t i = 0; i < 12; ++i) ASSERT_EQ(append(cluster, i % 3, 1 + i), std::nullopt);
  }
  std::uint64_t make_stream(const std::string& name, std::int64_t retention_ms = -1) {
    auto create = create_request(name);
    if (retention_ms > 0) create.mutable_create_stream()->set_retention_ms(retention_ms);
    create.mutable_create_stream()->set_shards(kShards);
    const auto created = ask(cluster, create);
    EXPECT_TRUE(created.response.has_create_stream());
    return created.response.create_stream().stream().id();
  }
  std::optional<Errc> append(SimCluster& to, std::uint32_t shard, std::uint32_t records,
                             std::optional<ProducerInfo> producer = std::nullopt) {
    const auto result =
        ask(to, append_request(stream, shard), make_batch(records, producer, "some text "));
    return result.error ? std::optional(result.error->code()) : std::nullopt;
  }
  static ProducerInfo new_producer(SimCluster& from) {
    const auto result = ask(from, init_producer_request());
    EXPECT_TRUE(result.response.has_init_producer());
    return {.id = ProducerId(result.response.init_producer().producer_id()),
            .epoch = 0,
            .base_sequence = 0};
  }
  void trim(std::uint64_t before) {
    ASSERT_TRUE(ask(cluster, trim_request(stream, 0, before)).response.has_trim());
  }

  void back_up() {
    net::ClusterReader reader = reader_of(cluster);
    const auto outcome = net::make_backup(reader, store, {.bundle_bytes = 1 << 10});
    ASSERT_TRUE(outcome) << outcome.error().message();
    ASSERT_TRUE(outcome->complete());
    backup = outcome->backup;
  }
  Result<RestoreOutcome> restore(jepsen::SimDisk& disk) {
    net::BackupRepository repository(store, net::cluster_name(backup.cluster_id()), keys);
    options.cluster.bytes[0] = std::byte{9};
    return restore_backup(*disk.root(), repository, backup, options);
  }
  // Returns a new cluster that begins with this disk.
  std::unique_ptr<SimCluster> serve(std::shared_ptr<jepsen::SimDisk> disk,
                                    Duration later = kSecond) {
    auto restored = std::make_unique<SimCluster>(1, kSegments);
    restored->cell(0).disk = std::move(disk);
    restored->cell(0).groups = kGroups;
    // It is later than the backup.
    restored->advance(cluster.now().time_since_epoch() + later);
    EXPECT_TRUE(restored->start(0)) << restored->node(0).error;
    return restored;
  }
  // Returns all batches up to the backup time, with their entry headers.
  std::vector<Entry> batches_of(SimCluster& from, GroupId group) {
    std::vector<Entry> all;
    net::ClusterReader reader = reader_of(from);
    const WallTime moment = wall_time(backup.cutoff_us());
    for (WallTime after; after < moment;) {
      auto page = reader.batches(group, after, moment);
      EXPECT_TRUE(page) << page.error().message();
      if (!page) return all;
      for (Entry& batch : page->batches) all.push_back(std::move(batch));
      after = page->next_after;
    }
    return all;
  }
  static std::vector<std::string> shards_of(SimCluster& from, GroupId group) {
    std::vector<std::string> shards;
    const auto state = reader_of(from).state(group);
    EXPECT_TRUE(state) << state.error().message();
    for (const schema::ShardEnd& shard : state->state.shards()) {
      // An empty shard is only opened by its first append.
      if (shard.next() > 0) shards.push_back(shard.SerializeAsString());
    }
    return shards;
  }
  void expect_same(SimCluster& restored) {
    std::size_t batches = 0;
    for (std::uint32_t number = 1; number <= kGroups; ++number) {
      const GroupId group(number);
      const auto before = batches_of(cluster, group);
      const auto after = batches_of(restored, group);
      batches += before.size();
      ASSERT_EQ(after.size(), before.size()) << "group " << number;
      for (std::size_t i = 0; i < before.size(); ++i) {
        EXPECT_EQ(after[i].header, before[i].header) << "group " << number << " batch " << i;
        EXPECT_TRUE(std::ranges::equal(after[i].payload.bytes(), before[i].payload.bytes()));
      }
      // Compare offsets, times and hash chains.
      EXPECT_EQ(shards_of(restored, group), shards_of(cluster, group)) << "group " << number;
    }
    EXPECT_GT(batches, 0U);
  }

  jepsen::MemoryStore store;
  schema::BackupRecord backup;
  net::BackupKeys keys;
  RestoreOptions options{.cluster = {}, .incarnation = NodeIncarnation(77), .segments = kSegments};
};

TEST_F(RestoreTest, KeepsErasedRecordsErased) {
  greet(cluster);
  ASSERT_FALSE(ask(cluster, erase_request(stream, 2, 5)).error);
  back_up();
  auto disk = std::make_shared<jepsen::SimDisk>();
  const auto outcome = restore(*disk);
  ASSERT_TRUE(outcome) << outcome.error().message();
  const auto restored = serve(disk);
  const net::CallResult before = ask(cluster, read_request(stream, 0, 0));
  const net::CallResult after = ask(*restored, read_request(stream, 0, 0));
  EXPECT_FALSE(after.payload.empty());
  EXPECT_TRUE(std::ranges::equal(after.payload.bytes(), before.payload.bytes()));
  // This includes the erased offsets.
  for (std::uint32_t number = 1; number <= kGroups; ++number) {
    EXPECT_EQ(shards_of(*restored, GroupId(number)), shards_of(cluster, GroupId(number)));
  }
}

TEST_F(RestoreTest, BatchThatCannotBeRewrittenCostsOnlyItsOwnRecords) {
  ASSERT_EQ(append(cluster, 3, 1), std::nullopt);
  ASSERT_FALSE(ask(cluster, append_request(stream, 3), make_dense_batch()).error);
  ASSERT_EQ(append(cluster, 3, 1), std::nullopt);
  // The state claims that offset 1 is erased, as a leader of version 1.0.0 would have allowed.
  net::ClusterReader reader([this](const wire::Request& request) {
    net::CallResult result = ask(cluster, request);
    if (!request.read_group().has_state()) return result;
    schema::GroupState state;
    EXPECT_TRUE(state.ParseFromArray(result.payload.bytes().data(),
                                     static_cast<int>(result.payload.size())));
    for (schema::ShardEnd& shard : *state.mutable_shards()) {
      if (shard.stream() == stream && shard.shard() == 3) shard.mutable_erased()->Resize(2, 1);
    }
    std::vector<std::byte> bytes(state.ByteSizeLong());
    EXPECT_TRUE(state.SerializeToArray(bytes.data(), static_cast<int>(bytes.size())));
    result.payload = Payload(std::move(bytes));
    return result;
  });
  const net::BackupResult outcome = net::make_backup(reader, store, {}).value();
  ASSERT_TRUE(outcome.complete());
  EXPECT_THAT(outcome.warnings, ::testing::ElementsAre(HasSubstr("offsets 1 to 88 of shard")));
  backup = outcome.backup;
  auto disk = std::make_shared<jepsen::SimDisk>();
  ASSERT_TRUE(restore(*disk));
  const net::CallResult read = ask(*serve(disk), read_request(stream, 3, 0));
  EXPECT_EQ(read.response.read().next_offset(), kDenseRecords + 2);
  EXPECT_LT(read.payload.size(), 10'000U);
}

TEST_F(RestoreTest, BackupWarnsBeforeItsListBecomesTooLargeToRestore) {
  net::ClusterReader reader = reader_of(cluster);
  const net::BackupResult outcome =
      net::make_backup(reader, store, {.list_warning_bytes = 50}).value();
  EXPECT_TRUE(outcome.complete());
  EXPECT_THAT(outcome.warnings, ::testing::Contains(HasSubstr("the list of bundles of group")));
}

TEST_F(RestoreTest, RestoresEveryRecordUnchanged) {
  trim(5);
  back_up();
  auto disk = std::make_shared<jepsen::SimDisk>();
  const auto outcome = restore(*disk);
  ASSERT_TRUE(outcome) << outcome.error().message();
  EXPECT_EQ(outcome->records, backup.records());
  EXPECT_EQ(outcome->streams, 1U);
  const auto restored = serve(disk);
  expect_same(*restored);
  // The restored snapshot file and log also survive a restart.
  ASSERT_EQ(append(*restored, 0, 1), std::nullopt);
  ASSERT_TRUE(restored->stop(0));
  ASSERT_TRUE(restored->start(0)) << restored->node(0).error;
  EXPECT_EQ(append(*restored, 0, 1), std::nullopt);
}

TEST_F(RestoreTest, DoesNotReuseProducerOrStreamIds) {
  ProducerInfo old = new_producer(cluster);
  ASSERT_EQ(append(cluster, 0, 1, old), std::nullopt);
  back_up();
  const ProducerInfo later = new_producer(cluster);
  const std::uint64_t other = make_stream("later");
  auto disk = std::make_shared<jepsen::SimDisk>();
  ASSERT_TRUE(restore(*disk));
  const auto restored = serve(disk);
  // Surviving producers are rejected, because their appends since the backup are missing.
  old.base_sequence = 1;
  EXPECT_EQ(append(*restored, 0, 1, old), Errc::kUnknownProducer);
  EXPECT_EQ(append(*restored, 3, 1, old), Errc::kUnknownProducer) << "an empty shard";
  const ProducerInfo fresh = new_producer(*restored);
  EXPECT_GT(fresh.id.value(), later.id.value() + (std::int64_t{1} << 40));
  EXPECT_EQ(append(*restored, 0, 1, fresh), std::nullopt);
  EXPECT_EQ(append(*restored, 3, 1, fresh), std::nullopt);
  const auto created = ask(*restored, create_request("new"));
  EXPECT_GT(created.response.create_stream().stream().id(), other + (std::uint64_t{1} << 40));
}

TEST_F(RestoreTest, ConsumerGroupsKeepTheirOffsetsAndLoseTheirMembers) {
  using kafka::Code;
  const auto call = [](SimCluster& to, const auto& request) {
    kafka::MemoryBroker broker(to.node(0), [&to](Duration duration) { to.advance(duration); });
    return kafka::MemoryClient(broker).call(request);
  };
  ASSERT_EQ(call(cluster, kafka::FindCoordinator{.group = kafka::kGroup}).error, Code::kNone);
  const auto member = call(cluster, kafka::join_of());
  ASSERT_EQ(call(cluster, kafka::sync_of(member)).error, Code::kNone);
  ASSERT_EQ(first_of(call(cluster, kafka::commit_of(5, member))).error, Code::kNone);
  back_up();
  auto disk = std::make_shared<jepsen::SimDisk>();
  ASSERT_TRUE(restore(*disk));
  // The seven-day expiry restarts, like record retention.
  const auto restored = serve(disk, 30 * kDay);
  // Long enough for idle consumer groups to be looked for.
  restored->advance(130 * kSecond);
  EXPECT_EQ(call(*restored, kafka::heartbeat_of(member)).error, Code::kUnknownMemberId);
  EXPECT_EQ(first_of(call(*restored, kafka::committed_offset())).offset, 5);
  EXPECT_EQ(first_of(call(*restored, kafka::commit_of(6))).error, Code::kNone);
}

TEST_F(RestoreTest, SurvivesCrashAtAnyWrite) {
  back_up();
  jepsen::SimDisk intact;
  ASSERT_TRUE(restore(intact));
  const std::uint64_t operations = intact.operations();
  ASSERT_GT(operations, 50U);
  int refused = 0;
  for (std::uint64_t at = 1; at <= operations; ++at) {
    SCOPED_TRACE(intact.calls().at(at - 1).describe());
    jepsen::SimDisk dying;
    dying.crash_at(at);
    ASSERT_FALSE(restore(dying) && at < operations);
    std::shared_ptr<jepsen::SimDisk> disk = dying.crash(at, {});
    SimCluster starts(1, kSegments);
    starts.cell(0).disk = disk->clone();
    if (!starts.start(0)) {
      EXPECT_THAT(starts.node(0).error, HasSubstr("logd restore"));
      ++refused;
      ASSERT_TRUE(restore(*disk));
    } else if (disk->files().empty()) {
      // The restore had not written anything.
      ASSERT_TRUE(restore(*disk));
    }
    expect_same(*serve(disk));
    if (HasFailure()) return;
  }
  EXPECT_GT(refused, 50);
}

TEST_F(RestoreTest, RejectsNonEmptyDirectory) {
  back_up();
  jepsen::SimDisk disk;
  ASSERT_TRUE(restore(disk));
  const auto again = restore(disk);
  ASSERT_FALSE(again);
  EXPECT_EQ(again.error().code(), Errc::kAlreadyExists);
  EXPECT_THAT(again.error().message(), HasSubstr("not empty"));
}

// A restore detects the same corruption as `logctl backups verify`.
TEST_F(RestoreTest, RejectsCorruptBackup) {
  back_up();
  const auto sound = store.objects;
  int corrupt = 0;
  for (const auto& [name, bytes] : sound) {
    if (!name.contains("/data/")) continue;
    ++corrupt;
    const auto is_refused = [this] {
      jepsen::SimDisk disk;
      const auto restored = restore(disk);
      return !restored && net::is_corruption(restored.error());
    };
    for (const std::size_t at : {std::size_t{0}, bytes.size() / 2, bytes.size() - 1}) {
      store.objects[name][at] ^= std::byte{1};
      EXPECT_TRUE(is_refused()) << name << " byte " << at;
      store.objects[name] = bytes;
    }
    store.objects[name].push_back(std::byte{0});
    EXPECT_TRUE(is_refused()) << name;
    store.objects.erase(name);
    EXPECT_TRUE(is_refused()) << name;
    store.objects[name] = bytes;
  }
  EXPECT_GT(corrupt, 4);
  jepsen::SimDisk disk;
  EXPECT_TRUE(restore(disk));
}

// The age of the backup must not count toward retention.
TEST_F(RestoreTest, RetentionPeriodRestartsAfterRestore) {
  stream = make_stream("short", to_millis(20 * kMinute));
  ASSERT_EQ(append(cluster, 0, 5), std::nullopt);
  back_up();
  cluster.advance(5 * kMinute);
  auto disk = std::make_shared<jepsen::SimDisk>();
  ASSERT_TRUE(restore(*disk));
  const auto restored = serve(disk, 600 * kMinute);
  const auto start = [&] {
    return ask(*restored, read_request(stream, 0, 5)).response.read().start_offset();
  };
  restored->advance(15 * kMinute);
  EXPECT_EQ(start(), 0U);
  restored->advance(30 * kMinute);
  EXPECT_EQ(start(), 5U);
}

TEST_F(RestoreTest, PlainBackupGivesUpDeletedRecordsAfterThirtyDays) {
  const auto copied_after = [this](Duration time) {
    store.clock += time;
    net::ClusterReader reader = reader_of(cluster);
    return net::make_backup(reader, store, {}).value().copied.records_done;
  };
  copied_after({});
  trim(1);
  EXPECT_EQ(copied_after(29 * kDay), 0U);
  EXPECT_GT(copied_after(2 * kDay), 0U);
  EXPECT_EQ(copied_after(31 * kDay), 0U);
}

// A reader whose position is past the backup must not continue in different records.
TEST_F(RestoreTest, RejectsReadPositionBeyondBackup) {
  const auto last = [this](std::uint64_t from) {
    auto read = read_request(stream, 0, from);
    return ask(cluster, read).response.read();
  };
  const wire::ReadReply within = last(0);
  back_up();
  ASSERT_EQ(append(cluster, 0, 1), std::nullopt);
  const wire::ReadReply beyond = last(0);
  auto disk = std::make_shared<jepsen::SimDisk>();
  ASSERT_TRUE(restore(*disk));
  const auto restored = serve(disk);
  ASSERT_EQ(append(*restored, 0, 2), std::nullopt);
  const auto read_on = [&](const wire::ReadReply& place) {
    auto read = read_request(stream, 0, place.next_offset());
    read.mutable_read()->set_after_us(place.next_after_us());
    const auto result = ask(*restored, read);
    return result.error ? std::optional(result.error->code()) : std::nullopt;
  };
  EXPECT_EQ(read_on(within), std::nullopt);
  EXPECT_EQ(read_on(beyond), Errc::kOtherHistory);
}

// The 78 records of "app" are offloaded, 22 of them in shard 0, which also has 3 local ones.
class TierRestore : public RestoreTest {
 protected:
  using Store = jepsen::MemoryStore;

  void SetUp() override {
    RestoreTest::SetUp();
    keys.encryption = {net::BackupKey::parse("lgnbackup_" + std::string(64, 'a')).value()};
    destination.open_other = [this](const std::string& url) {
      EXPECT_EQ(url, "source");
      return std::shared_ptr<Store>(&store, [](Store*) {});
    };
    options.inherit_tier = [this]() -> Result<void> {
      auto from = source();
      auto to = heir();
      TRY_ASSIGN(held, net::inherit_tier(to, from, "source", backup));
      is_held = held;
      return {};
    };
    set_local_retention(1000);
    cluster.advance(5 * kSecond);
    ASSERT_TRUE(publish(cluster, store).complete());
    cluster.advance(5 * kSecond);
    set_local_retention(-1);
    ASSERT_EQ(append(cluster, 0, 3), std::nullopt);
    backup = publish(cluster, store).backup;
    original = read_all(cluster);
  }
  void set_local_retention(std::int64_t ms) {
    wire::Request request = change_request("app");
    request.mutable_change_stream()->mutable_settings()->set_local_retention_ms(ms);
    ASSERT_FALSE(ask(cluster, request).error);
  }
  net::BackupRepository source() { return {store, net::cluster_name(backup.cluster_id()), keys}; }
  net::BackupRepository heir() { return {destination, options.cluster.text(), keys}; }
  // Copies at most `limit` objects.
  Result<bool> copy_inherited(int limit = 1000) {
    auto own = heir();
    return net::copy_inherited(own, [&] { return limit-- == 0; });
  }
  // The original cluster deletes its records, and all backups of them expire.
  net::Expired expire_source() {
    EXPECT_FALSE(ask(cluster, trim_request(stream, 0, 25)).error);
    store.clock += 10 * kDay;
    const net::BackupResult made = publish(cluster, store);
    auto own = source();
    return net::expire_backups(own, made.name, kDay, made.listed_before).value();
  }
  // Gives the cluster a backup location and an empty cache.
  void mount(SimCluster& on, Store& location) {
    const auto connect = [this, &location] {
      return BackupTierStore::Connection{.store = {&location, [](Store*) {}}, .keys = keys};
    };
    on.node(0).host().resources().tier_cache = std::make_shared<TierCache>(
        std::make_unique<BackupTierStore>(connect, net::cluster_name(reader_of(on).cluster()->id),
                                          nullptr),
        net::Budget({.name = "memory", .units = 64 << 20}), 16 << 20);
  }
  net::BackupResult publish(SimCluster& from, Store& to,
                            std::optional<net::BackupLosses> accepted = {}) {
    mount(from, to);
    from.advance(kMillisecond);
    net::ClusterReader reader = reader_of(from);
    net::BackupOptions job{
        .bundle_bytes = 1, .accepted_losses = std::move(accepted), .sublist_bundles = 3};
    job.keys = keys.encryption;
    const auto made = net::make_backup(reader, to, job);
    EXPECT_TRUE(made) << made.error().message();
    return made.value_or(net::BackupResult());
  }
  std::unique_ptr<SimCluster> restore_and_serve(std::uint64_t records_on_disk) {
    const auto disk = std::make_shared<jepsen::SimDisk>();
    const auto outcome = restore(*disk);
    EXPECT_TRUE(outcome) << outcome.error().message();
    EXPECT_EQ(outcome.value().records, records_on_disk);
    auto restored = serve(disk);
    mount(*restored, destination);
    return restored;
  }
  std::optional<Errc> failure() {
    jepsen::SimDisk disk;
    const auto outcome = restore(disk);
    return outcome ? std::nullopt : std::optional(outcome.error().code());
  }
  // Reads shard 0.
  std::vector<std::byte> read_all(SimCluster& from, std::uint64_t offset = 0) {
    std::vector<std::byte> all;
    while (offset < 25) {
      const auto read = ask(from, read_request(stream, 0, offset));
      EXPECT_FALSE(read.error) << read.error->message();
      if (read.error) break;
      all.insert(all.end(), read.payload.bytes().begin(), read.payload.bytes().end());
      offset = read.response.read().next_offset();
    }
    return all;
  }
  std::uint64_t start_of(SimCluster& from) {
    return ask(from, read_request(stream, 0, 25)).response.read().start_offset();
  }
  // Returns the bundle with offsets 1 to 4 of shard 0.
  schema::BundleRecord second_bundle() { return bundle_from(1).first; }
  // Returns the bundle that begins at this offset, and its sublist.
  std::pair<schema::BundleRecord, schema::BundleRecord> bundle_from(std::uint64_t offset) {
    net::BackupRepository repository(store, net::cluster_name(backup.cluster_id()), keys);
    for (const schema::GroupBackup& group : backup.groups()) {
      const auto list = repository.list(group).value_or(schema::BundleList());
      for (const schema::BundleRecord& entry : list.bundles()) {
        const auto bundles = repository.bundles_of(GroupId(group.group()), entry).value();
        for (const schema::BundleRecord& bundle : bundles) {
          if (bundle.has_object() && bundle.shards(0).first() == offset) return {bundle, entry};
        }
      }
    }
    return {};
  }
  [[nodiscard]] std::string path_of(const schema::ObjectName& object) const {
    return net::cluster_name(backup.cluster_id()) + "/data/" +
           net::BackupRepository::name_of(object);
  }
  void allow_damage() {
    options.on_loss = [](const std::string&) {};
  }

  Store destination;
  bool is_held = false;
  std::vector<std::byte> original;
};

TEST_F(TierRestore, ServesAtOnceAndBecomesIndependentOfItsSource) {
  ASSERT_EQ(store.objects.erase(path_of(second_bundle().sidecar())), 1U);
  const auto restored = restore_and_serve(3);
  EXPECT_THAT(heir().objects(net::BackupRepository::Part::kData).value(), ::testing::IsEmpty());
  EXPECT_EQ(read_all(*restored), original);
  EXPECT_EQ(copy_inherited(), false) << "it has no backup yet";
  ASSERT_EQ(append(*restored, 0, 2), std::nullopt);
  const net::BackupResult next = publish(*restored, destination);
  EXPECT_TRUE(next.complete());
  EXPECT_THAT(next.warnings, ::testing::IsEmpty());
  EXPECT_EQ(next.copied.records_done, 2U);
  original = read_all(*restored);
  auto from = source();
  int calls = 0;
  for (; !copy_inherited(2).value(); ++calls) {
    ASSERT_LT(calls, 100);
    EXPECT_FALSE(net::check_removable(from, true));
  }
  EXPECT_GT(calls, 1);
  EXPECT_TRUE(net::check_removable(from, true));
  store.objects.clear();
  mount(*restored, destination);
  EXPECT_EQ(read_all(*restored), original);
  const auto checked =
      net::verify_backups(destination, [](const auto&) { return Result<void>(); }, keys);
  EXPECT_THAT(checked.value().corruption, ::testing::IsEmpty());
  EXPECT_THAT(checked.value().damaged, ::testing::IsEmpty());
}

TEST_F(TierRestore, ExpiryOfTheSourceSparesWhatIsHeld) {
  const auto restored = restore_and_serve(3);
  EXPECT_THAT(expire_source().held, HasSubstr(options.cluster.text()));
  EXPECT_EQ(read_all(*restored), original);
  // Deleting the drill's backups ends its hold.
  auto own = heir();
  ASSERT_TRUE(net::remove_backups(own, [](const auto&, double) { return Result<void>(); }, true));
  EXPECT_THAT(destination.objects, ::testing::IsEmpty());
  const net::Expired expired = expire_source();
  EXPECT_EQ(expired.held, "");
  EXPECT_GT(expired.objects, 5U);
}

TEST_F(TierRestore, FailsIfTheBackupExpiresBeforeItIsHeld) {
  options.inherit_tier = [this, inherit = options.inherit_tier] {
    expire_source();
    return inherit();
  };
  EXPECT_EQ(failure(), Errc::kUnavailable);
  EXPECT_THAT(source().objects(net::BackupRepository::Part::kHolds).value(), ::testing::IsEmpty());
}

TEST_F(TierRestore, ReadOnlySourceGetsNoHold) {
  store.fault = [](Store::Call call, const std::string&) {
    return call == Store::Call::kPut ? Store::Fault::kRefused : Store::Fault::kNone;
  };
  EXPECT_EQ(read_all(*restore_and_serve(3)), original);
  EXPECT_FALSE(is_held);
}

TEST_F(TierRestore, UnmountedSourceIsNeitherLostNorCopied) {
  const auto restored = restore_and_serve(3);
  ASSERT_TRUE(publish(*restored, destination).complete());
  const auto objects = std::exchange(store.objects, {});
  EXPECT_THAT(copy_inherited().error().message(), HasSubstr("it is empty"));
  // It returns after the sublists were looked for.
  auto own = heir();
  const auto mount_again = [&] {
    store.objects = objects;
    return false;
  };
  EXPECT_EQ(net::copy_inherited(own, mount_again), false);
  EXPECT_EQ(copy_inherited(), true);
}

TEST_F(TierRestore, DependencyOutlastsAnIncompleteBackupAndAFailedRelease) {
  const auto restored = restore_and_serve(3);
  schema::BackupRecord lacking = publish(*restored, destination).backup;
  lacking.set_order_us(lacking.cutoff_us() + 1);
  lacking.mutable_groups(1)->set_missing("it cannot be read");
  net::ClusterReader reader = reader_of(*restored);
  ASSERT_TRUE(heir().put_backup(lacking, [&](const auto& it) { return reader.sign(it); }));
  EXPECT_EQ(copy_inherited(), false);
  ASSERT_TRUE(publish(*restored, destination).complete());
  store.fault = [](Store::Call call, const std::string&) {
    return call == Store::Call::kRemove ? Store::Fault::kFails : Store::Fault::kNone;
  };
  EXPECT_FALSE(copy_inherited());
  store.fault = nullptr;
  EXPECT_EQ(copy_inherited(), true);
  auto from = source();
  EXPECT_TRUE(net::check_removable(from, true));
}

TEST_F(TierRestore, CorruptReferenceToTheSourceIsNoLoss) {
  auto own = heir();
  store.open_other = destination.open_other;
  // The second one forms a cycle.
  const std::string cycle = source().cluster() + " source";
  ASSERT_TRUE(source().put_file(net::BackupRepository::Part::kTier, net::kTierParentFile, cycle));
  for (const std::string& text : {std::string("x"), cycle}) {
    ASSERT_TRUE(own.put_file(net::BackupRepository::Part::kTier, net::kTierParentFile, text));
    EXPECT_EQ(own.get_data({}).error().code(), Errc::kUnavailable);
  }
}

TEST_F(TierRestore, AnyFailedWriteEndsItAndTheMarkerComesFirst) {
  for (const char* const file : {"-tier-", "/tier/parent", "/holds/"}) {
    destination.objects.clear();
    destination.fault = store.fault = [&](Store::Call call, const std::string& name) {
      if (call != Store::Call::kPut) return Store::Fault::kNone;
      EXPECT_EQ(destination.objects.empty(), name.contains("-tier-"));
      return name.contains(file) ? Store::Fault::kFails : Store::Fault::kNone;
    };
    EXPECT_EQ(failure(), Errc::kUnavailable) << file;
  }
}

TEST_F(TierRestore, SkippingReadsNoOffloadedBundleAndWritesNoObject) {
  store.erase(path_of(second_bundle().object()));
  options.skip_offloaded = true;
  const auto restored = restore_and_serve(3);
  EXPECT_EQ(start_of(*restored), 22U);
  EXPECT_EQ(read_all(*restored, 22), read_all(cluster, 22));
  EXPECT_TRUE(destination.objects.empty());
}

TEST_F(TierRestore, UnwantedShardsAreNotDecoded) {
  const GroupId group = cluster.node(0).host().router().table()->find(StreamId(stream))->shards[0];
  net::BackupRepository repository(store, net::cluster_name(backup.cluster_id()), keys);
  for (const bool wanted : {false, true}) {
    const auto batches =
        repository.bundle(group, second_bundle(), [=](ShardKey) { return wanted; });
    EXPECT_NE(batches.value().empty(), wanted);
  }
}

TEST_F(TierRestore, OnlySelectedStreamsAreWrittenToTheDisk) {
  ASSERT_FALSE(ask(cluster, append_request(make_stream("other"), 0), make_batch(7, {})).error);
  backup = publish(cluster, store).backup;
  options.inherit_tier = nullptr;
  options.selects = [](const std::string& name) { return name == "app"; };
  EXPECT_EQ(read_all(*restore_and_serve(81)), original);
  store.erase(path_of(second_bundle().object()));
  options.selects = [](const std::string& name) { return name == "other"; };
  EXPECT_EQ(start_of(*restore_and_serve(7)), 25U);
}

TEST_F(TierRestore, DamageIsReportedAndNeverBecomesAGap) {
  const std::string path = path_of(second_bundle().object());
  store.objects.at(path)[9] ^= std::byte{1};
  const auto restored = restore_and_serve(3);
  EXPECT_EQ(ask(*restored, read_request(stream, 0, 1)).error.value().code(), Errc::kUnavailable);
  EXPECT_EQ(read_all(*restored, 5), read_all(cluster, 5));
  publish(*restored, destination);
  EXPECT_THAT(copy_inherited().error().message(), HasSubstr(path + " is corrupt"));
  EXPECT_TRUE(heir().find(net::BackupRepository::Part::kData,
                          net::BackupRepository::name_of(bundle_from(22).first.object())))
      << "it comes later";
  store.erase(path);
  EXPECT_THAT(copy_inherited().error().message(), HasSubstr(path + " is missing"));
  EXPECT_FALSE(publish(*restored, destination).complete());
  EXPECT_TRUE(publish(*restored, destination, publish(*restored, destination).losses).complete());
  EXPECT_EQ(copy_inherited(), true);
}

TEST_F(TierRestore, LostLocalRecordsCostATieredStreamNoOthers) {
  store.erase(path_of(bundle_from(22).first.object()));
  EXPECT_EQ(failure(), Errc::kNotFound);
  allow_damage();
  const auto restored = restore_and_serve(0);
  EXPECT_FALSE(ask(*restored, read_request(stream, 0, 0)).error);
  EXPECT_EQ(ask(*restored, read_request(stream, 0, 22)).error.value().code(), Errc::kUnavailable);
  EXPECT_TRUE(publish(*restored, destination, publish(*restored, destination).losses).complete());
}

TEST_F(TierRestore, OtherStreamBeginsAfterItsLostBundle) {
  stream = make_stream("other");
  for (const std::uint32_t records : {23U, 1U, 1U})
    ASSERT_EQ(append(cluster, 0, records), std::nullopt);
  backup = publish(cluster, store).backup;
  store.erase(path_of(bundle_from(23).first.object()));
  allow_damage();
  const auto restored = restore_and_serve(4);
  EXPECT_EQ(start_of(*restored), 24U);
  EXPECT_EQ(read_all(*restored, 24), read_all(cluster, 24));
}

TEST_F(TierRestore, LostSublistIsDamageToo) {
  const schema::BundleRecord sublist = bundle_from(1).second;
  store.erase(path_of(sublist.object()));
  store.erase(path_of(sublist.copy()));
  const auto restored = restore_and_serve(3);
  EXPECT_EQ(ask(*restored, read_request(stream, 0, 1)).error.value().code(), Errc::kUnavailable);
  EXPECT_TRUE(publish(*restored, destination, publish(*restored, destination).losses).complete());
  EXPECT_EQ(copy_inherited(), true);
}

TEST_F(TierRestore, AcceptedLossStaysInTheTierButNeverEntersALog) {
  store.erase(path_of(second_bundle().object()));
  backup = publish(cluster, store, publish(cluster, store).losses).backup;
  ASSERT_TRUE(net::is_complete(backup));
  const auto restored = restore_and_serve(3);
  EXPECT_FALSE(ask(*restored, read_request(stream, 0, 0)).error);
  EXPECT_EQ(ask(*restored, read_request(stream, 0, 1)).error.value().code(), Errc::kCorrupt);
  options.inherit_tier = nullptr;
  EXPECT_EQ(failure(), Errc::kCorrupt);
  allow_damage();
  EXPECT_EQ(start_of(*restore_and_serve(76)), 5U);
}

TEST_F(TierRestore, CompactedLogBeginsAfterTheChunksOfAnUnfinishedCompaction) {
  const ShardKey key{.stream = StreamId(stream), .shard = ShardNumber(3)};
  const GroupId id = cluster.node(0).host().router().table()->group_of(key).value_or(GroupId());
  std::vector<schema::BundleRecord> chunks(1);
  chunks[0].set_after_us(backup.cutoff_us());
  backup.set_cutoff_us(backup.cutoff_us() + 1);
  chunks[0].set_until_us(backup.cutoff_us());
  schema::BundleShard& range = *chunks[0].add_shards();
  range.set_stream(stream);
  range.set_shard(net::compacted_log_of(key).shard.value());
  range.set_end(5);
  net::BackupRepository repository(store, net::cluster_name(backup.cluster_id()), keys);
  schema::GroupBackup& group = *backup.mutable_groups(static_cast<int>(id.value()));
  schema::BundleList list = repository.list(group).value();
  *list.add_bundles() = repository.put_sublist({.group = id}, chunks).value();
  *group.mutable_list() = repository.put_list(list).value();
  net::ClusterReader reader = reader_of(cluster);
  ASSERT_TRUE(repository.put_backup(backup, [&](const auto& it) { return reader.sign(it); }));
  const auto restored = restore_and_serve(3);
  const schema::ShardEnd log = *reader_of(*restored).state(id)->state.shards().rbegin();
  EXPECT_EQ(net::key_of(log), net::compacted_log_of(key));
  EXPECT_EQ(log.start(), 5U);
  EXPECT_TRUE(publish(*restored, destination).complete());
}

TEST_F(TierRestore, CommandLetsTheBackupUrlInheritAnIndependentCopy) {
  const TemporaryDirectory directory;
  const std::string& root = directory.path();
  std::filesystem::create_directory(root + "/new");
  storage::DirectoryStore copy(root);
  storage::DirectoryStore location(root + "/new");
  net::ClusterReader reader = reader_of(cluster);
  ASSERT_TRUE(net::make_backup(reader, copy, {}));
  std::string out;
  const RestoreDeps deps{.data = root + "/data",
                         .backup_url = root + "/new",
                         .make_number = [] { return 0xab01U; },
                         .make_token = [] { return std::string(64, 'b'); },
                         .print = [&](const std::string& text) { out += text; },
                         .warn = [](const std::string&) {}};
  EXPECT_TRUE(run_restore({.url = root, .dry_run = true}, deps));
  EXPECT_TRUE(location.directories()->empty());
  EXPECT_TRUE(run_restore({.url = root}, deps));
  EXPECT_THAT(out, HasSubstr("new cluster " + location.directories()->at(0)));
  EXPECT_THAT(out, HasSubstr("78 more records are offloaded"));
}

// Runs `logd restore` on real directories and starts logd on the result.
class RestoreCommand : public RestoreTest {
 protected:
  RestoreCommand() { std::filesystem::create_directory(directory.path() + "/backups"); }

  void SetUp() override {
    RestoreTest::SetUp();
    storage::DirectoryStore backups(directory.path() + "/backups");
    for (int i = 0; i < 2; ++i) {
      net::ClusterReader reader = reader_of(cluster);
      const auto outcome = net::make_backup(reader, backups, {});
      ASSERT_TRUE(outcome);
      moments.push_back(wall_time(outcome->backup.cutoff_us()));
      records.push_back(outcome->backup.records());
      cluster.advance(5 * kSecond);
      ASSERT_EQ(append(cluster, 0, 1), std::nullopt);
    }
  }
  // Returns the error, if any, and stores the command's output in `out`.
  std::optional<Error> run(RestoreRequest request, const std::string& token_file = {}) {
    out.clear();
    request.url = directory.path() + "/backups";
    std::uint64_t number = 1;
    const auto done =
        run_restore(request, {.data = directory.path() + "/data",
                              .token_file = token_file,
                              .now = {.wall = moments.back(), .monotonic = {}},
                              .make_number = [&] { return ++number; },
                              .make_token = [] { return std::string(64, 'b'); },
                              .print = [this](const std::string& text) { out += text; },
                              .warn = [](const std::string&) {}});
    return done ? std::nullopt : std::optional<Error>(done.error());
  }

  TemporaryDirectory directory;
  std::vector<WallTime> moments;
  std::vector<std::uint64_t> records;
  std::string out;
};

TEST_F(RestoreCommand, LogdStartsFromRestoredDirectory) {
  ASSERT_EQ(run({.dry_run = true}), std::nullopt);
  EXPECT_THAT(out, HasSubstr("nothing was changed"));
  EXPECT_FALSE(std::filesystem::exists(directory.path() + "/data"));
  const auto failed = run({});
  ASSERT_EQ(failed, std::nullopt) << failed->message();
  EXPECT_THAT(out, HasSubstr(fmt::format("restored {} records", records[1])));

  Settings settings;
  settings.options.listen = "127.0.0.1:0";
  settings.options.http = "off";
  settings.options.data = directory.path() + "/data";
  settings.options.log_level = "error";
  App app(settings);
  const auto started = app.start();
  ASSERT_TRUE(started) << started.error().message();
  EXPECT_EQ(*read_token(directory.path() + "/data/token"), std::string(64, 'b'));
  const auto client = Client::connect({.endpoints = {"127.0.0.1:" + std::to_string(app.port())}});
  ASSERT_TRUE(client) << client.error().message();
  const auto ack = (*client)->append_wait("app", {.value = to_bytes("after")});
  EXPECT_TRUE(ack) << ack.error().message();
  EXPECT_TRUE(app.stop());
  EXPECT_EQ(run({}).value().code(), Errc::kAlreadyExists);
}

TEST_F(RestoreCommand, SelectsRequestedBackup) {
  // Omit the fraction of a second, as in the backup list.
  const std::string between =
      rfc3339(moments[0] - moments[0].time_since_epoch() % kSecond, Zone::kUtc);
  ASSERT_EQ(run({.at = between}), std::nullopt);
  EXPECT_THAT(out, HasSubstr(fmt::format("restored {} records", records[0])));
  std::filesystem::remove_all(directory.path() + "/data");
  EXPECT_EQ(run({.at = rfc3339(moments[0] - kSecond, Zone::kUtc)}).value().code(), Errc::kNotFound);
  EXPECT_EQ(run({.cluster = std::string(32, '1')}).value().code(), Errc::kNotFound);
  EXPECT_EQ(run({.old_cluster_is_gone = true}).value().code(), Errc::kInvalidArgument);
  const std::string file = directory.path() + "/token";
  std::ofstream(file) << std::string(64, 'c');
  EXPECT_THAT(run({.old_cluster_is_gone = true}, file).value().message(),
              HasSubstr("does not have the token"));
  EXPECT_FALSE(std::filesystem::exists(directory.path() + "/data"));
}

TEST_F(RestoreCommand, EveryPatternMustMatchAStream) {
  EXPECT_THAT(run({.streams = {"app", "x*"}}).value().message(), HasSubstr("matches 'x*'"));
  EXPECT_FALSE(std::filesystem::exists(directory.path() + "/data"));
  ASSERT_EQ(run({.streams = {"a*", "app"}}), std::nullopt);
  EXPECT_THAT(out, HasSubstr(fmt::format("restored {} records", records[1])));
}

TEST_F(RestoreCommand, LogdRejectsIncompleteRestore) {
  std::filesystem::create_directory(directory.path() + "/data");
  std::ofstream(directory.path() + "/data/restoring") << "";
  Settings settings;
  settings.options.listen = "127.0.0.1:0";
  settings.options.data = directory.path() + "/data";
  settings.options.log_level = "error";
  const auto started = App(settings).start();
  ASSERT_FALSE(started);
  EXPECT_THAT(started.error().message(), HasSubstr("logd restore"));
  EXPECT_EQ(run({}), std::nullopt);
  EXPECT_TRUE(App(settings).start());
}

}  // namespace
}  // namespace lignum::server::testing::restore_test
