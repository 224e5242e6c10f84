// Tests backups of a simulated cluster: contents, incremental copies, verification and expiry.

#include "net/backup/backup_job.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/memory_store.h"
#include "jepsen/sim/env/sim_disk.h"
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_retention.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/repository.h"
#include "net/backup/verify.h"
#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/tls/cluster_keys.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "tests/server/batches.h"
#include "tests/server/cluster_fixture.h"
#include "tests/server/move_fixture.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing::backup_test {
namespace {

using net::BackupResult;
using StoreCall = jepsen::MemoryStore::Call;
using Fault = jepsen::MemoryStore::Fault;

net::BackupSigner signer_with(const net::ClusterKeys& keys) {
  return
      [&keys](const std::string& digest) { return Result<std::string>(keys.sign_backup(digest)); };
}

class BackupTest : public ClusterTest {
 protected:
  static constexpr std::uint32_t kShards = 6;

  void SetUp() override {
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.cell(i).groups = 2;
    ASSERT_TRUE(cluster.start_all());
    ASSERT_TRUE(elect());
    const auto created = cluster.call(*cluster.leader(kMetaGroup), create_request("app", kShards));
    ASSERT_TRUE(created && created->response.has_create_stream()) << message_of(created);
    stream = created->response.create_stream().stream().id();
    ASSERT_TRUE(append(1));
  }
  // Tries every node, because any of them may lead the shard.
  bool append(std::uint32_t records, std::uint32_t shard = 0, const std::string& text = "record ") {
    for (int i = 0; i < 200; ++i) {
      for (std::size_t node = 0; node < cluster.size(); ++node) {
        if (!cluster.up(node)) continue;
        const auto answer = cluster.call(node, append_request(stream, shard),
                                         make_batch(records, std::nullopt, text));
        if (answer && answer->response.has_append()) return true;
      }
      cluster.advance(50 * kMillisecond);
    }
    return false;
  }
  // Returns all acknowledged batches of the shard.
  std::vector<std::byte> known(std::uint32_t shard = 0, std::uint64_t start = 0) {
    std::vector<std::byte> bytes;
    auto read = read_request(stream, shard, start);
    read.mutable_read()->set_linearizable(true);
    while (true) {
      const net::CallResult result = ask_any(read);
      if (result.error) return bytes;
      const Bytes payload = result.payload.bytes();
      bytes.insert(bytes.end(), payload.begin(), payload.end());
      const wire::ReadReply& reply = result.response.read();
      if (reply.next_offset() == reply.watermark()) return bytes;
      read.mutable_read()->set_from_offset(reply.next_offset());
    }
  }

  // Retries and finds the leader, like a client.
  net::CallResult ask(const wire::Request& request) {
    if (meanwhile) meanwhile();
    return ask_any(request);
  }
  net::CallResult ask_any(const wire::Request& request) {
    net::CallResult result{
        .error = Error(Errc::kTimeout, "no leader"), .response = {}, .payload = {}};
    for (std::size_t i = 0; i < 300; ++i) {
      if (i % cluster.size() == 0 && i > 0) cluster.advance(50 * kMillisecond);
      const auto answer =
          cluster.up(i % cluster.size()) ? cluster.call(i % cluster.size(), request) : std::nullopt;
      if (!answer) continue;
      result.error = net::failure_of(answer->response);
      if (!result.error) return call_result_of(*answer);
      if (!result.error->may_retry()) return result;
    }
    return result;
  }

  Result<BackupResult> back_up() {
    net::ClusterReader reader([this](const wire::Request& request) { return ask(request); });
    return net::make_backup(reader, store, options);
  }
  [[nodiscard]] net::BackupKeys genuine_keys() const {
    return {.clusters = {keys_of_sim_cluster().public_key()}, .encryption = options.keys};
  }
  net::BackupVerification check() { return check(genuine_keys()); }
  net::BackupVerification check(const net::BackupKeys& keys) {
    const auto checked = net::verify_backups(
        store, [](const net::BackupVerification&) { return Result<void>(); }, keys);
    EXPECT_TRUE(checked) << checked.error().message();
    return checked.value_or(net::BackupVerification());
  }
  net::Expired expire(const BackupResult& newest, Duration keep) {
    net::BackupRepository repository(store, net::cluster_name(newest.backup.cluster_id()),
                                     genuine_keys());
    const auto expired = net::expire_backups(repository, newest.name, keep);
    EXPECT_TRUE(expired) << expired.error().message();
    return expired.value_or(net::Expired());
  }
  void trim(std::uint32_t shard, std::uint64_t before) {
    ASSERT_TRUE(ask_any(trim_request(stream, shard, before)).response.has_trim());
  }
  using Disks = std::vector<std::unique_ptr<jepsen::SimDisk>>;
  Disks copy_disks() {
    Disks disks;
    cluster.advance(100 * kMillisecond);
    for (std::size_t i = 0; i < cluster.size(); ++i) disks.push_back(cluster.cell(i).disk->clone());
    return disks;
  }
  void put_back(Disks disks) {
    for (std::size_t i = 0; i < cluster.size(); ++i) {
      cluster.kill(i);
      cluster.cell(i).disk = std::move(disks[i]);
    }
    cluster.advance(5 * kSecond);
    static_cast<void>(cluster.start_all());
  }
  void expect_complete_copy(std::uint64_t start = 0) {
    const auto outcome = back_up();
    ASSERT_TRUE(outcome) << outcome.error().message();
    EXPECT_TRUE(outcome->complete());
    EXPECT_THAT(outcome->warnings,
                ::testing::ElementsAre(::testing::HasSubstr("is copied in full")));
    EXPECT_EQ(restored(*outcome), known(0, start));
    expect_intact();
  }
  // Returns the object names of the backup's bundles.
  std::vector<std::string> bundles_of(const BackupResult& outcome) {
    net::BackupRepository repository(store, net::cluster_name(outcome.backup.cluster_id()),
                                     genuine_keys());
    std::vector<std::string> names;
    for (const schema::GroupBackup& group : outcome.backup.groups()) {
      const schema::BundleList list = repository.list(group).value_or(schema::BundleList());
      for (const schema::BundleRecord& bundle : list.bundles()) {
        if (!bundle.has_object()) continue;
        names.push_back(repository.cluster() + "/data/" +
                        net::BackupRepository::name_of(bundle.object()));
      }
    }
    return names;
  }
  void expect_intact() { EXPECT_THAT(check().corruption, ::testing::IsEmpty()); }

  // The batches that a backup has of a shard, as a restore would bring them back.
  std::vector<std::byte> restored(const BackupResult& outcome, std::uint32_t shard = 0) {
    net::BackupRepository repository(store, directory_name(), genuine_keys());
    std::vector<std::byte> bytes;
    for (const schema::GroupBackup& group : outcome.backup.groups()) {
      if (!group.has_list()) continue;
      const auto list = repository.list(group);
      const auto state = repository.state(group);
      EXPECT_TRUE(list && state);
      for (const schema::BundleRecord& bundle : list->bundles()) {
        if (!bundle.has_object()) continue;
        const auto batches = repository.bundle(GroupId(group.group()), bundle);
        EXPECT_TRUE(batches) << batches.error().message();
        for (const Entry& batch : *batches) {
          if (batch.header.shard != key(shard)) continue;
          const Bytes payload = batch.payload.bytes();
          bytes.insert(bytes.end(), payload.begin(), payload.end());
        }
      }
    }
    return bytes;
  }
  [[nodiscard]] ShardKey key(std::uint32_t shard) const {
    return {.stream = StreamId(stream), .shard = ShardNumber(shard)};
  }
  std::string directory_name() { return net::BackupRepository::clusters(store)->at(0); }
  std::string name_of(std::string_view repository) {
    for (const auto& [name, bytes] : store.objects) {
      if (name.find("/" + std::string(repository) + "/") != std::string::npos) return name;
    }
    return {};
  }

  jepsen::MemoryStore store;
  net::BackupOptions options;
  // Called before each request.
  CopyableFunction<void()> meanwhile;
};

TEST_F(BackupTest, ContainsEveryRecordOnce) {
  for (std::uint32_t i = 0; i < 40; ++i) ASSERT_TRUE(append(20, i % kShards));
  const auto outcome = back_up();
  ASSERT_TRUE(outcome) << outcome.error().message();
  EXPECT_TRUE(outcome->complete());
  EXPECT_EQ(outcome->backup.records(), 801U);
  for (std::uint32_t shard = 0; shard < kShards; ++shard) {
    EXPECT_FALSE(known(shard).empty());
    EXPECT_EQ(restored(*outcome, shard), known(shard)) << "shard " << shard;
  }
  expect_intact();
}

TEST_F(BackupTest, LaterBackupsOmitErasedRecordsAndStayVerifiable) {
  greet(cluster);
  const auto holds = [this](const BackupResult& outcome, std::string_view text) {
    const std::vector<std::byte> bytes = restored(outcome);
    return !std::ranges::search(bytes, std::as_bytes(std::span(text))).empty();
  };
  ASSERT_TRUE(append(3, 0, "old"));
  ASSERT_TRUE(holds(back_up().value(), "old1"));
  ASSERT_TRUE(append(3, 0, "new"));
  ASSERT_FALSE(ask_any(erase_request(stream, 2, 1)).error);
  ASSERT_FALSE(ask_any(erase_request(stream, 5, 1)).error);
  // The nodes have not rewritten their logs yet.
  const BackupResult second = back_up().value();
  EXPECT_TRUE(second.complete() && second.warnings.empty());
  EXPECT_FALSE(holds(second, "old1") || holds(second, "new1"));
  EXPECT_TRUE(holds(second, "old2") && holds(second, "new2"));

  // Now they have, which is no reason to copy a bundle again, or the whole group.
  ASSERT_TRUE(append(3, 0, "last"));
  ASSERT_FALSE(ask_any(erase_request(stream, 8, 1)).error);
  cluster.advance(30 * kSecond);
  const BackupResult third = back_up().value();
  EXPECT_TRUE(third.complete() && third.warnings.empty());
  EXPECT_THAT(bundles_of(third), ::testing::IsSupersetOf(bundles_of(second)));
  EXPECT_EQ(restored(third), known());
  expect_intact();
}

TEST_F(BackupTest, ContainsAcknowledgedRecordsDespiteNodeFailures) {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    Random random(seed, "backup");
    std::vector<std::vector<std::byte>> before;
    for (std::uint32_t shard = 0; shard < kShards; ++shard) before.push_back(known(shard));
    meanwhile = [&] {
      const auto shard = static_cast<std::uint32_t>(random.below(kShards));
      if (random.below(3) == 0) {
        ASSERT_TRUE(append(static_cast<std::uint32_t>(1 + random.below(9)), shard));
      }
      if (random.below(8) > 0) return;
      const std::size_t victim = random.below(cluster.size());
      cluster.kill(victim);
      ASSERT_TRUE(append(1, shard));
      // The node may not serve immediately.
      (void)cluster.start(victim);
    };
    const auto outcome = back_up();
    meanwhile = nullptr;
    ASSERT_TRUE(outcome) << "seed " << seed << ": " << outcome.error().message();
    EXPECT_TRUE(outcome->complete()) << "seed " << seed;
    EXPECT_THAT(outcome->warnings, ::testing::IsEmpty()) << "seed " << seed;
    for (std::uint32_t shard = 0; shard < kShards; ++shard) {
      const auto copied = restored(*outcome, shard);
      const auto now = known(shard);
      // The backup holds all previously acknowledged records and is a prefix of the shard.
      ASSERT_GE(copied.size(), before[shard].size()) << "seed " << seed << " shard " << shard;
      ASSERT_LE(copied.size(), now.size()) << "seed " << seed << " shard " << shard;
      EXPECT_TRUE(std::equal(copied.begin(), copied.end(), now.begin())) << "seed " << seed;
    }
  }
  expect_intact();
}

TEST_F(BackupTest, CopiesOnlyNewRecords) {
  options.bundle_bytes = 64 << 10;
  const auto add = [this](int batches) {
    for (int i = 0; i < batches; ++i) {
      ASSERT_TRUE(append(20, 0, std::string(200, 'x') + std::to_string(i)));
    }
  };
  add(300);
  const auto first = back_up();
  ASSERT_TRUE(first);
  add(3);
  const auto second = back_up();
  ASSERT_TRUE(second);
  EXPECT_EQ(second->copied.records_done, 60U);
  EXPECT_LE(second->copied.bytes_done * 1000, first->copied.bytes_done * 15);
  EXPECT_EQ(restored(*second), known());
  expect_intact();
}

TEST_F(BackupTest, MergesSmallBundles) {
  int most = 0;
  for (int i = 0; i < 20; ++i) {
    ASSERT_TRUE(append(1));
    const auto outcome = back_up();
    ASSERT_TRUE(outcome);
    net::BackupRepository repository(store, directory_name());
    for (const schema::GroupBackup& group : outcome->backup.groups()) {
      if (group.has_list()) most = std::max(most, repository.list(group)->bundles_size());
    }
    EXPECT_EQ(restored(*outcome), known());
  }
  EXPECT_LE(most, 10);
  expect_intact();
}

TEST_F(BackupTest, VerifyDetectsEveryChangedByte) {
  ASSERT_TRUE(append(3));
  ASSERT_TRUE(back_up());
  const auto sound = store.objects;
  ASSERT_GE(sound.size(), 5U);
  for (const auto& [name, bytes] : sound) {
    for (std::size_t at = 0; at < bytes.size(); ++at) {
      store.objects[name][at] ^= std::byte{1};
      ASSERT_THAT(check().corruption, ::testing::SizeIs(1)) << name << " byte " << at;
      store.objects[name] = bytes;
    }
    store.objects[name].push_back(std::byte{0});
    EXPECT_THAT(check().corruption, ::testing::SizeIs(1)) << name;
    store.objects[name] = bytes;
    store.objects[name].pop_back();
    EXPECT_THAT(check().corruption, ::testing::SizeIs(1)) << name;
    store.objects[name] = bytes;
    if (name.find("/data/") == std::string::npos) continue;
    store.objects.erase(name);
    EXPECT_THAT(check().corruption, ::testing::SizeIs(1)) << name;
    store.objects[name] = bytes;
  }
  expect_intact();
}

TEST_F(BackupTest, LostObjectsAreCopiedAgain) {
  ASSERT_TRUE(append(10));
  ASSERT_TRUE(back_up());
  std::erase_if(store.objects, [](const auto& object) {
    return object.first.find("/data/") != std::string::npos;
  });
  EXPECT_THAT(check().corruption, ::testing::SizeIs(1));
  ASSERT_TRUE(append(10));
  const auto outcome = back_up();
  ASSERT_TRUE(outcome) << outcome.error().message();
  EXPECT_TRUE(outcome->complete());
  EXPECT_EQ(restored(*outcome), known());
}

TEST_F(BackupTest, OmitsDeletedRecords) {
  ASSERT_TRUE(append(10));
  ASSERT_TRUE(append(10));
  ASSERT_TRUE(back_up());
  trim(0, 21);
  ASSERT_TRUE(append(1));
  const auto outcome = back_up();
  ASSERT_TRUE(outcome) << outcome.error().message();
  EXPECT_TRUE(outcome->complete());
  EXPECT_EQ(outcome->backup.records(), 1U);
  expect_intact();
}

TEST_F(BackupTest, ToleratesConcurrentTrim) {
  for (int i = 0; i < 10; ++i) ASSERT_TRUE(append(10));
  store.fault = [&](StoreCall call, const std::string& name) {
    // After the states were read.
    if (call == StoreCall::kPut && name.contains("/open/")) trim(0, 50);
    return Fault::kNone;
  };
  const auto outcome = back_up();
  ASSERT_TRUE(outcome) << outcome.error().message();
  EXPECT_TRUE(outcome->complete());
  EXPECT_EQ(outcome->backup.records(), 51U);
  expect_intact();
}

TEST_F(BackupTest, ResumesInterruptedBackup) {
  options.bundle_bytes = 1 << 10;
  for (int i = 0; i < 100; ++i) ASSERT_TRUE(append(20));
  // The first request returns everything: what counts is the list in open/.
  options.progress = [](const net::BackupProgress& copied) -> Result<void> {
    if (copied.records_done > 0) return fail(Errc::kCancelled, "interrupted");
    return {};
  };
  const auto interrupted = back_up();
  ASSERT_FALSE(interrupted);
  EXPECT_EQ(interrupted.error().code(), Errc::kCancelled);
  EXPECT_EQ(check().backups, 0U);
  EXPECT_NE(name_of("open"), "");
  options.progress = [](const net::BackupProgress&) { return Result<void>(); };
  const auto outcome = back_up();
  ASSERT_TRUE(outcome) << outcome.error().message();
  EXPECT_LT(outcome->copied.records_done, 1000U);
  EXPECT_EQ(restored(*outcome), known());
  store.clock += 4 * kDay;
  ASSERT_TRUE(back_up());
  EXPECT_EQ(name_of("open"), "");
  expect_intact();
}

TEST_F(BackupTest, UnreadableGroupKeepsPreviousBackupData) {
  ASSERT_TRUE(append(10));
  const auto before = known();
  ASSERT_TRUE(back_up());
  net::ClusterReader reader([this](const wire::Request& request) -> net::CallResult {
    if (request.has_read_group() && request.read_group().has_batches()) {
      return {.error = Error(Errc::kHalted, "it is corrupt"), .response = {}, .payload = {}};
    }
    return ask(request);
  });
  ASSERT_TRUE(append(10));
  const auto outcome = net::make_backup(reader, store, options);
  ASSERT_TRUE(outcome) << outcome.error().message();
  EXPECT_FALSE(outcome->complete());
  EXPECT_THAT(outcome->backup.groups(1).missing(), ::testing::HasSubstr("it is corrupt"));
  EXPECT_EQ(restored(*outcome), before);
  expect_intact();
}

TEST_F(BackupTest, ChainMismatchTriggersFullCopy) {
  ASSERT_TRUE(append(10));
  const auto first = back_up();
  ASSERT_TRUE(first);
  ASSERT_TRUE(append(10));
  // Make the group's hash chain differ from the backup's.
  net::ClusterReader reader([this](const wire::Request& request) {
    net::CallResult result = ask(request);
    schema::GroupState state;
    if (!request.read_group().has_state() || request.read_group().group() == 0) return result;
    EXPECT_TRUE(state.ParseFromArray(result.payload.bytes().data(),
                                     static_cast<int>(result.payload.size())));
    for (schema::ShardEnd& shard : *state.mutable_shards()) {
      if (shard.next() > 0) shard.set_chain_low(shard.chain_low() + 1);
    }
    std::vector<std::byte> bytes(state.ByteSizeLong());
    state.SerializeToArray(bytes.data(), static_cast<int>(bytes.size()));
    result.payload = Payload(std::move(bytes));
    return result;
  });
  const auto outcome = net::make_backup(reader, store, options);
  ASSERT_TRUE(outcome);
  // The full copy mismatches too, so the previous backup is kept.
  EXPECT_FALSE(outcome->complete());
  EXPECT_THAT(outcome->warnings, ::testing::ElementsAre(::testing::HasSubstr("is copied in full")));
}

TEST_F(BackupTest, BackupTimeAdvancesOnIdleCluster) {
  const auto first = back_up();
  cluster.advance(kMinute);
  const auto second = back_up();
  ASSERT_TRUE(first && second);
  EXPECT_GE(second->backup.cutoff_us(), first->backup.cutoff_us() + 60'000'000);
  EXPECT_EQ(second->copied.records_done, 0U);
}

TEST_F(BackupTest, InterruptionLeavesNoIncompleteBackup) {
  for (int answered = 0;; ++answered) {
    int left = answered;
    net::ClusterReader reader([&](const wire::Request& request) -> net::CallResult {
      if (left-- > 0) return ask(request);
      return {.error = Error(Errc::kCancelled, "interrupted"), .response = {}, .payload = {}};
    });
    const auto outcome = net::make_backup(reader, store, options);
    if (outcome) break;
    ASSERT_EQ(outcome.error().code(), Errc::kCancelled);
    ASSERT_EQ(check().backups, 0U);
  }
  EXPECT_THAT(check().incomplete, ::testing::IsEmpty());
}

// Any store call may fail. A failure must not be mistaken for corruption, which causes data to be
// copied again.
TEST_F(BackupTest, StoreFailureIsNotTreatedAsCorruption) {
  ASSERT_TRUE(back_up());
  ASSERT_TRUE(append(3));
  for (int calls = 0, left = -1; left < 0; ++calls) {
    left = calls;
    store.fault = [&left](StoreCall, const std::string&) {
      return left-- == 0 ? Fault::kReplyIsLost : Fault::kNone;
    };
    const auto outcome = back_up();
    store.fault = nullptr;
    if (outcome) {
      EXPECT_THAT(outcome->warnings, ::testing::IsEmpty()) << "call " << calls;
    }
    expect_intact();
  }
}

TEST_F(BackupTest, ToleratesDelayedObjectListing) {
  store.lists_late = true;
  const auto first = back_up();
  ASSERT_TRUE(first) << first.error().message();
  expire(*first, Duration::zero());
  store.lists_late = false;
  expect_intact();
}

TEST_F(BackupTest, RecopiesObjectDeletedDuringBackup) {
  const auto first = back_up();
  ASSERT_TRUE(first);
  const std::string bundle = bundles_of(*first).front();
  // At the last moment.
  store.fault = [&, done = false](StoreCall call, const std::string& name) mutable {
    if (call == StoreCall::kPut && name.contains("/backups/") && !std::exchange(done, true)) {
      store.objects.erase(bundle);
    }
    return Fault::kNone;
  };
  const auto second = back_up();
  ASSERT_TRUE(second) << second.error().message();
  EXPECT_EQ(restored(*second), known());
}

TEST_F(BackupTest, RecopiesOverwrittenObject) {
  const auto first = back_up();
  ASSERT_TRUE(first);
  const std::string bundle = bundles_of(*first).front();
  std::ranges::fill(store.objects[bundle], std::byte{7});
  // Its date is not later than that of the backup.
  store.written[bundle] -= Duration(1);
  const auto second = back_up();
  ASSERT_TRUE(second);
  EXPECT_EQ(restored(*second), known());
}

// The offsets after the last backup begin before its end.
TEST_F(BackupTest, RolledBackAndRegrownLogIsCopiedInFull) {
  Disks before = copy_disks();
  ASSERT_TRUE(append(10, 0, "forgotten "));
  ASSERT_TRUE(back_up());
  put_back(std::move(before));
  ASSERT_TRUE(append(30));
  expect_complete_copy();
}

TEST_F(BackupTest, CopiesRecordsRestoredByRollbackOfTrim) {
  Disks before = copy_disks();
  trim(0, 1);
  ASSERT_TRUE(back_up());
  put_back(std::move(before));
  expect_complete_copy();
}

// Both histories end at the same offset, and no chain reaches there.
TEST_F(BackupTest, DoesNotResumeBackupOfAnotherHistory) {
  options.bundle_bytes = 1;
  trim(0, 1);
  Disks forked = copy_disks();
  ASSERT_TRUE(append(1, 0, "real "));
  Disks real = copy_disks();
  put_back(std::move(forked));
  ASSERT_TRUE(append(1, 0, "other "));
  store.fault = [](StoreCall call, const std::string& name) {
    return call == StoreCall::kPut && name.contains("/backups/") ? Fault::kFails : Fault::kNone;
  };
  ASSERT_FALSE(back_up());
  store.fault = nullptr;
  put_back(std::move(real));
  expect_complete_copy(1);
}

TEST_F(BackupTest, ConcurrentStreamDeletionAdvancesBackupTime) {
  const wire::Request remove = delete_now_request("app");
  WallTime deleted;
  store.fault = [&](StoreCall call, const std::string& name) {
    if (call != StoreCall::kPut || !name.contains("/open/") || deleted != WallTime())
      return Fault::kNone;
    cluster.advance(kSecond);
    deleted = cluster.node(0).world.now.wall;
    EXPECT_TRUE(ask_any(remove).response.has_delete_stream());
    cluster.advance(kSecond);
    return Fault::kNone;
  };
  const auto outcome = back_up();
  ASSERT_TRUE(outcome) << outcome.error().message();
  EXPECT_TRUE(outcome->complete());
  EXPECT_EQ(outcome->backup.streams(), 0U);
  EXPECT_GT(wall_time(outcome->backup.cutoff_us()), deleted);
}

TEST_F(BackupTest, CompletesAlthoughEachAttemptLosesAStream) {
  const auto create = [&] {
    stream = ask_any(create_request("job")).response.create_stream().stream().id();
    EXPECT_TRUE(append(1));
  };
  create();
  const wire::Request remove = delete_now_request("job");
  store.fault = [&](StoreCall call, const std::string& name) {
    if (call != StoreCall::kPut || !name.contains("/open/")) return Fault::kNone;
    EXPECT_TRUE(ask_any(remove).response.has_delete_stream());
    cluster.advance(kSecond);
    create();
    return Fault::kNone;
  };
  const auto outcome = back_up();
  ASSERT_TRUE(outcome) << outcome.error().message();
  EXPECT_TRUE(outcome->complete());
  EXPECT_EQ(outcome->backup.streams(), 1U);
  EXPECT_THAT(outcome->warnings, ::testing::Contains(::testing::HasSubstr("'job'")));
  expect_intact();
}

TEST_F(BackupTest, LatestBackupSortsFirstDespiteClockSkew) {
  const auto first = back_up();
  ASSERT_TRUE(first);
  net::BackupRepository repository(store, directory_name());
  schema::BackupRecord future = first->backup;
  future.set_cutoff_us(future.cutoff_us() + to_micros(365 * kDay));
  ASSERT_TRUE(repository.put_backup(future, signer_with(keys_of_sim_cluster())));
  for (int i = 0; i < 3; ++i) {
    const auto outcome = back_up();
    ASSERT_TRUE(outcome);
    EXPECT_EQ(repository.backups()->front(), outcome->name);
  }
  expect_intact();
}

// All object hashes match, but the records differ from the cluster's.
TEST_F(BackupTest, VerifyDetectsWrongHashChain) {
  const auto outcome = back_up();
  ASSERT_TRUE(outcome);
  net::BackupRepository repository(store, directory_name());
  schema::BackupRecord forged = outcome->backup;
  for (schema::GroupBackup& group : *forged.mutable_groups()) {
    schema::GroupState state = *repository.state(group);
    for (schema::ShardEnd& shard : *state.mutable_shards()) shard.set_chain_low(1);
    *group.mutable_state() = *repository.put_state(state);
  }
  ASSERT_TRUE(repository.put_backup(forged, signer_with(keys_of_sim_cluster())));
  EXPECT_THAT(
      check().corruption,
      ::testing::ElementsAre(::testing::HasSubstr("do not match the cluster's hash chain")));
}

// The forger can read and write the store, and has a token of its own.
class ForgedBackup : public BackupTest {
 protected:
  static net::BackupKey backup_key(char digit) {
    return *net::BackupKey::parse(std::string(net::BackupKey::kPrefix) + std::string(64, digit));
  }
  // Stores a copy of `backup` that is an hour newer, and returns its name.
  std::string forge(schema::BackupRecord backup, const std::vector<net::BackupKey>& keys = {}) {
    net::BackupRepository repository(store, directory_name(), {.encryption = keys});
    backup.set_cluster_key(forger->public_key());
    backup.set_key_id(repository.keys().writing_id());
    backup.set_cutoff_us(backup.cutoff_us() + to_micros(kHour));
    backup.set_started_us(backup.started_us() + to_micros(kHour));
    return repository.put_backup(backup, signer_with(*forger)).value();
  }
  // Stops a backup after it has stored some bundles. Returns the files with their lists.
  std::vector<std::string> interrupt_backup() {
    options.bundle_bytes = 1 << 10;
    for (int i = 0; i < 30; ++i) EXPECT_TRUE(append(20, 0, std::string(100, 'x')));
    bool has_list = false;
    store.fault = [&has_list](StoreCall call, const std::string& name) {
      if (call != StoreCall::kPut) return Fault::kNone;
      const bool is_list = name.contains("/open/") && name.contains("Z-");
      return std::exchange(has_list, has_list || is_list) ? Fault::kFails : Fault::kNone;
    };
    EXPECT_FALSE(back_up());
    store.fault = nullptr;
    std::vector<std::string> names;
    for (const auto& [name, bytes] : store.objects) {
      if (name.contains("/open/") && name.contains("Z-")) {
        names.push_back(name.substr(name.rfind('/') + 1));
      }
    }
    return names;
  }

  const std::shared_ptr<const net::ClusterKeys> forger =
      *net::ClusterKeys::derive(std::string(64, '6'));
};

TEST_F(ForgedBackup, IsNotVerifiedReusedOrCountedAsTheNewest) {
  const auto first = back_up();
  ASSERT_TRUE(first);
  const std::string genuine = name_of("backups");
  forge(first->backup);
  EXPECT_THAT(check().unverified, ::testing::ElementsAre(::testing::HasSubstr("is signed with")));
  net::BackupRepository repository(store, directory_name(), genuine_keys());
  EXPECT_EQ(net::read_ages(repository)->newest, net::backup_start_time(first->backup));
  store.objects.erase(genuine);
  const auto second = back_up();
  ASSERT_TRUE(second);
  EXPECT_EQ(second->copied.records_done, first->copied.records_done);
  EXPECT_THAT(second->warnings, ::testing::ElementsAre(::testing::HasSubstr("forged")));
}

TEST_F(ForgedBackup, UnfinishedBackupOfAnotherSignerIsNotContinued) {
  const std::vector<std::string> names = interrupt_backup();
  ASSERT_FALSE(names.empty());
  const auto interrupted = store.objects;
  const auto continued = back_up();
  ASSERT_TRUE(continued);
  ASSERT_LT(continued->copied.records_done, continued->backup.records());
  store.objects = interrupted;
  net::BackupRepository repository(store, directory_name());
  for (const std::string& name : names) {
    schema::OpenBackup open = repository.open_backup(name).value();
    open.set_cluster_key(forger->public_key());
    ASSERT_TRUE(repository.put_open(name, open, signer_with(*forger)));
  }
  const auto repeated = back_up();
  ASSERT_TRUE(repeated);
  EXPECT_EQ(repeated->copied.records_done, repeated->backup.records());
}

TEST_F(ForgedBackup, UnfinishedPlaintextBackupIsNotContinuedWithAKey) {
  ASSERT_FALSE(interrupt_backup().empty());
  options.keys = {backup_key('a')};
  const auto outcome = back_up();
  ASSERT_TRUE(outcome);
  EXPECT_EQ(outcome->copied.records_done, outcome->backup.records());
}

TEST_F(ForgedBackup, IsRejectedInDirectoryOfAnotherCluster) {
  const auto outcome = back_up();
  ASSERT_TRUE(outcome);
  const std::string other(32, '7');
  store.objects[other + "/backups/" + outcome->name] = store.objects.at(name_of("backups"));
  EXPECT_THAT(net::BackupRepository(store, other).backup(outcome->name).error().message(),
              ::testing::HasSubstr("signature is invalid"));
}

TEST_F(ForgedBackup, BackupKeyAloneRefusesPlaintextAndOtherKeys) {
  options.keys = {backup_key('a')};
  const auto outcome = back_up();
  ASSERT_TRUE(outcome);
  forge(outcome->backup);
  forge(outcome->backup, {backup_key('b')});
  const net::BackupVerification found = check({.encryption = options.keys});
  EXPECT_EQ(found.backups, 3U);
  EXPECT_THAT(found.corruption, ::testing::IsEmpty());
  EXPECT_THAT(found.unverified,
              ::testing::UnorderedElementsAre(::testing::HasSubstr("is not encrypted"),
                                              ::testing::HasSubstr("the key file has only")));
}

TEST_F(ForgedBackup, RotatedKeyIsNotNeededOnceItsBackupsHaveExpired) {
  options.keys = {backup_key('a')};
  ASSERT_TRUE(back_up());
  ASSERT_TRUE(append(5));
  EXPECT_EQ(back_up().value().copied.records_done, 5U);
  store.clock += 5 * kDay;
  options.keys = {backup_key('b')};
  const auto rotated = back_up();
  ASSERT_TRUE(rotated);
  EXPECT_EQ(rotated->copied.records_done, rotated->backup.records());
  // Without the old key, expiry cannot know which objects the old backups need.
  const net::Expired blocked = expire(*rotated, 30 * kDay);
  EXPECT_EQ(blocked.objects, 0U);
  EXPECT_THAT(blocked.error, ::testing::HasSubstr(backup_key('a').id()));
  EXPECT_THAT(check({.encryption = {backup_key('b'), backup_key('a')}}).corruption,
              ::testing::IsEmpty());
  EXPECT_GT(expire(*rotated, kDay).objects, 0U);
  EXPECT_EQ(restored(*rotated), known());
  EXPECT_THAT(check().unverified, ::testing::IsEmpty());
  expect_intact();
}

// Shards with different retention share bundles.
TEST_F(BackupTest, RewritesAfterDeletionsAreBounded) {
  options.bundle_bytes = 16 << 10;
  std::uint64_t again = 0;
  std::uint64_t deleted = 0;
  std::uint64_t kept = 0;
  constexpr std::uint64_t kBatches = 12;
  constexpr std::uint64_t kRecords = 10;
  for (std::uint64_t day = 0; day < 12; ++day) {
    for (std::uint32_t i = 0; i < kBatches * kShards; ++i) {
      ASSERT_TRUE(append(kRecords, i % kShards, std::string(100, 'x')));
    }
    const auto outcome = back_up();
    ASSERT_TRUE(outcome);
    const std::uint64_t added = kBatches * kShards * kRecords + (day == 0 ? 1 : 0);
    again += outcome->copied.records_done - added;
    deleted += kept + added - outcome->backup.records();
    kept = outcome->backup.records();
    // Shard n keeps n + 1 days.
    for (std::uint32_t shard = 0; shard < kShards && shard < day; ++shard) {
      trim(shard, (day - shard) * kBatches * kRecords);
    }
  }
  fmt::print("{} records were deleted, {} were written again\n", deleted, again);
  EXPECT_GT(again, 0U);
  EXPECT_LE(again, 2 * deleted);
  expect_intact();
}

TEST_F(BackupTest, ExpiryRemovesOldBackupsAndUnreferencedObjects) {
  std::vector<std::size_t> objects;
  for (std::uint64_t day = 1; day <= 12; ++day) {
    store.clock += kDay;
    ASSERT_TRUE(append(10));
    trim(0, 10 * day);
    const auto outcome = back_up();
    ASSERT_TRUE(outcome);
    EXPECT_EQ(expire(*outcome, 4 * kDay).backups, day > 5 ? 1U : 0U) << "day " << day;
    EXPECT_EQ(check().backups, std::min<std::uint64_t>(day, 5));
    expect_intact();
    objects.push_back(store.objects.size());
  }
  EXPECT_EQ(objects.back(), objects[objects.size() - 3]);
}

TEST_F(BackupTest, ExpiryKeepsObjectsThatMayBeReferenced) {
  const auto first = back_up();
  ASSERT_TRUE(first);
  const std::string bundle = bundles_of(*first).front();
  trim(0, 1);
  store.clock += 10 * kDay;
  const auto second = back_up();
  ASSERT_TRUE(second);
  const auto sound = store.objects;

  // The objects that a corrupt backup references are unknown.
  store.objects[directory_name() + "/backups/" + first->name].pop_back();
  EXPECT_THAT(expire(*second, 30 * kDay).error, ::testing::HasSubstr("corrupt"));
  EXPECT_TRUE(store.objects.contains(bundle));

  // Object Lock keeps the old backup, so its records stay, too.
  store.objects = sound;
  store.fault = [](StoreCall call, const std::string& name) {
    return call == StoreCall::kRemove && name.contains("/backups/") ? Fault::kRefused
                                                                    : Fault::kNone;
  };
  EXPECT_THAT(expire(*second, kDay).error, ::testing::HasSubstr("refuses"));
  EXPECT_EQ(store.objects, sound);

  // Another backup writes the object again, after it was listed.
  store.fault = [&](StoreCall call, const std::string& name) {
    if (call == StoreCall::kRead && name == bundle) store.written[name] = store.clock;
    return Fault::kNone;
  };
  EXPECT_EQ(expire(*second, kDay).backups, 1U);
  EXPECT_TRUE(store.objects.contains(bundle));
}

// A slow backup reuses a bundle. Meanwhile a second backup no longer needs it, and expires the
// original backup.
TEST_F(BackupTest, ExpiryKeepsBundlesReusedByRunningBackup) {
  const auto first = back_up();
  ASSERT_TRUE(first);
  const std::string bundle = bundles_of(*first).front();
  store.clock += 10 * kDay;
  store.fault = [&, done = false](StoreCall call, const std::string& name) mutable {
    if (call == StoreCall::kPut && name.contains("/backups/") && !std::exchange(done, true)) {
      trim(0, 1);
      cluster.advance(kSecond);
      EXPECT_EQ(expire(*back_up(), kDay).backups, 1U);
      EXPECT_TRUE(store.objects.contains(bundle));
    }
    return Fault::kNone;
  };
  const auto slow = back_up();
  ASSERT_TRUE(slow);
  EXPECT_EQ(slow->backup.records(), 1U);
  expect_intact();
}

class NewerBackup : public BackupTest {
 protected:
  // Makes two backups. The first has expired, and only it references a bundle.
  void SetUp() override {
    BackupTest::SetUp();
    ASSERT_TRUE(back_up());
    trim(0, 1);
    store.clock += 10 * kDay;
    last = back_up().value();
  }
  void expect_refusal_without_change() {
    const auto before = store.objects;
    net::BackupRepository repository(store, directory_name(), genuine_keys());
    const auto expect_refused = [&](const auto& result) {
      ASSERT_FALSE(result);
      EXPECT_EQ(result.error().code(), Errc::kUnsupported);
      EXPECT_THAT(result.error().message(), ::testing::HasSubstr("written by a newer version"));
      EXPECT_TRUE(store.objects == before);
    };
    expect_refused(back_up());
    expect_refused(net::expire_backups(repository, last.name, kDay));
    expect_refused(net::remove_backups(repository,
                                       [](const net::Expired&, double) { return Result<void>(); }));
  }

  BackupResult last;
};

TEST_F(NewerBackup, PreventsCreationExpiryAndRemovalAndIsNotCorrupt) {
  schema::BackupRecord newer = last.backup;
  newer.set_format(net::kBackupFormat + 1);
  newer.set_cutoff_us(newer.cutoff_us() + to_micros(kHour));
  net::BackupRepository repository(store, directory_name());
  ASSERT_TRUE(repository.put_backup(newer, signer_with(keys_of_sim_cluster())));
  expect_refusal_without_change();
  const net::BackupVerification found = check();
  EXPECT_EQ(found.backups, 3U);
  EXPECT_THAT(found.corruption, ::testing::IsEmpty());
  EXPECT_THAT(found.unsupported, ::testing::ElementsAre(::testing::HasSubstr("newer version")));
}

TEST_F(NewerBackup, PreventsCreationExpiryAndRemovalWhileUnfinished) {
  schema::OpenBackup open;
  open.set_format(net::kBackupFormat + 1);
  open.set_cluster_key(keys_of_sim_cluster().public_key());
  net::BackupRepository repository(store, directory_name());
  ASSERT_TRUE(
      repository.put_open(net::backup_time(store.clock), open, signer_with(keys_of_sim_cluster())));
  expect_refusal_without_change();
}

TEST(BackupAges, ComputesNextDueTime) {
  static constexpr WallTime kNow{100 * kDay};
  const auto due = [](std::optional<WallTime> newest, std::optional<WallTime> complete) {
    return net::BackupAges{.newest = newest, .complete = complete, .missing = {}}.due(kNow, kDay);
  };
  EXPECT_LE(due({}, {}), kNow);
  EXPECT_EQ(due(kNow - kHour, kNow - kHour), kNow + 23 * kHour);
  EXPECT_EQ(due(kNow, kNow - 2 * kDay), kNow + kHour) << "after an incomplete one";
  EXPECT_LE(due(kNow + 365 * kDay, kNow + 365 * kDay), kNow) << "the clock was ahead";
}

// When adding a kind of state pair, decide in backup_value() whether backups include it.
TEST_F(BackupTest, ContainsExpectedKindsOfStatePairs) {
  ASSERT_TRUE(cluster.call(*cluster.leader(kMetaGroup), init_producer_request()));
  const auto outcome = back_up();
  ASSERT_TRUE(outcome);
  net::BackupRepository repository(store, directory_name());
  std::set<char> kinds;
  for (const schema::GroupBackup& group : outcome->backup.groups()) {
    const auto state = repository.state(group);
    ASSERT_TRUE(state);
    for (const schema::StatePair& pair : state->pairs()) {
      kinds.insert(pair.key().front());
      if (pair.key() != "c") continue;
      schema::ClusterRecord record;
      ASSERT_TRUE(record.ParseFromString(pair.value()));
      EXPECT_EQ(record.nodes_size(), 3);
    }
  }
  // The cluster, shards, and streams.
  EXPECT_EQ(kinds, (std::set{'c', 's', 't'}));
}

}  // namespace
}  // namespace lignum::server::testing::backup_test
