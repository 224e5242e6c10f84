// Tests that TierChecker reports each kind of violation, and tolerates what faults have done.

#include "jepsen/sim/checker/tier_checker.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/memory_store.h"
#include "jepsen/sim/env/world.h"
#include "net/backup/backup_job.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "net/proto/commands.pb.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/record_batch_builder.h"

namespace lignum::jepsen::tier_checker_test {
namespace {

// The store has a sublist with one bundle, which holds offset 0.
class TierCheckerTest : public testing::Test {
 protected:
  static constexpr GroupId kTiered{1};
  static constexpr ShardKey kOffloaded{.stream = StreamId(7), .shard = ShardNumber(0)};

  TierCheckerTest() {
    BatchBuilder builder;
    EXPECT_TRUE(builder.add({}));
    std::vector<std::byte> bytes = builder.build({}, Codec::kNone).value();
    const Entry batch{.header = {.kind = EntryKind::kBatch,
                                 .shard = kOffloaded,
                                 .record_count = 1,
                                 .append_time = wall_time(1),
                                 .level_mask = 1,
                                 .payload_bytes = static_cast<std::uint32_t>(bytes.size()),
                                 .payload_crc = crc32c(bytes)},
                      .payload = Payload(std::move(bytes))};
    bundle_ = repository_.put_bundles({.group = kTiered}, {&batch, 1}, {}, wall_time(1))->front();
    sublist_ = repository_.put_sublist({.group = kTiered}, {&bundle_, 1}).value();
  }

  void publish(std::uint64_t local_start = 1) {
    schema::PublishBundles command;
    *command.add_sublists() = sublist_;
    server::Shard shard;
    shard.local_start = Offset(local_start);
    checker_.observe(kTiered, Index(2), server::TierTable().with(command, wall_time(2)).value(),
                     {{kOffloaded, shard}});
  }
  // Returns a complete backup that has listed all objects, and has no list of its own.
  net::BackupResult backup() {
    net::BackupResult result{.name = "b"};
    result.backup.set_published(true);
    result.backup.add_groups()->set_group(kTiered.value());
    result.listed_before = store_.list("c/data").value();
    EXPECT_TRUE(store_.put("c/backups/b", {}));
    return result;
  }
  static std::string path(const schema::ObjectName& object) {
    return "c/data/" + net::BackupRepository::name_of(object);
  }
  [[nodiscard]] std::string failed_check() const {
    const std::string what = world_.violation().value_or(InvariantViolation()).what;
    return what.substr(0, what.find(':'));
  }

  World world_{1, nullptr};
  MemoryStore store_;
  TierChecker checker_{world_, store_, "c", {}};
  net::BackupRepository repository_{store_, "c"};
  schema::BundleRecord bundle_;
  schema::BundleRecord sublist_;
};

TEST_F(TierCheckerTest, ToleratesObjectThatAFaultHasDestroyed) {
  store_.objects.erase(path(bundle_.object()));
  publish();
  EXPECT_EQ(failed_check(), "");
}

TEST_F(TierCheckerTest, DetectsOffloadingBeyondTheBundles) {
  publish(2);
  EXPECT_EQ(failed_check(), "coverage");
}

TEST_F(TierCheckerTest, DetectsPublicationOfDeletedObject) {
  ASSERT_TRUE(store_.remove(path(bundle_.sidecar())));
  publish();
  EXPECT_EQ(failed_check(), "coverage");
}

TEST_F(TierCheckerTest, DetectsLateDeletionWhateverALaggingReplicaNames) {
  publish();
  checker_.observe(kTiered, Index(1), {}, {});
  store_.erase(path(sublist_.copy()));
  EXPECT_EQ(failed_check(), "deletion");
}

TEST_F(TierCheckerTest, DetectsDeletionFromRetainedBackup) {
  schema::BundleList list;
  list.set_group(kTiered.value());
  *list.add_bundles() = sublist_;
  net::BackupResult result = backup();
  *result.backup.mutable_groups(0)->mutable_list() = repository_.put_list(list).value();
  checker_.on_backup(result, {});
  ASSERT_TRUE(store_.remove(path(bundle_.object())));
  EXPECT_EQ(failed_check(), "deletion");
}

TEST_F(TierCheckerTest, DetectsPublicationOfWhatAnExpiryMayDelete) {
  checker_.on_backup(backup(), {});
  EXPECT_EQ(failed_check(), "");
  publish();
  EXPECT_EQ(failed_check(), "fencing");
}

TEST_F(TierCheckerTest, DetectsCompleteBackupThatKeepsTheVersion) {
  publish();
  checker_.on_backup(backup(), checker_.versions());
  EXPECT_EQ(failed_check(), "fencing");
}

TEST_F(TierCheckerTest, GarbageIsOldAndUnnamed) {
  EXPECT_EQ(checker_.find_garbage(), "");
  store_.clock += kDay;
  EXPECT_THAT(checker_.find_garbage(), testing::StartsWith("garbage"));
  publish();
  EXPECT_EQ(checker_.find_garbage(), "");
}

}  // namespace
}  // namespace lignum::jepsen::tier_checker_test
