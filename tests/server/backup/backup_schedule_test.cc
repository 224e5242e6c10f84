// Tests scheduled backups (backup.url) and backup stores.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include "net/backup/repository.h"
#include "net/backup/verify.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/app/app.h"
#include "server/settings/options.h"
#include "storage/io/sleep.h"
#include "storage/object/directory_store.h"
#include "storage/object/store_url.h"
#include "tests/support/temporary_directory.h"

namespace lignum::server::backup_schedule_test {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Key;

class Schedule : public ::testing::Test {
 protected:
  void start() {
    settings_.options.listen = "127.0.0.1:0";
    settings_.options.data = home_.path() + "/data";
    settings_.options.groups = 2;
    settings_.options.log_level = "error";
    settings_.options.backup_url = place_;
    app_ = std::make_unique<App>(settings_);
    ASSERT_TRUE(app_->start());
    client_ = *Client::connect({.endpoints = {"127.0.0.1:" + std::to_string(app_->port())}});
  }
  void append() {
    static_cast<void>(client_->create_stream("app", {}));
    ASSERT_TRUE(client_->append_wait("app", {.value = to_bytes("a record")}));
  }
  NodeBackupStat status() { return client_->stat()->backup.value_or(NodeBackupStat()); }
  // Polls `is_so` while doing the work of logd's main thread.
  bool wait_for(const CopyableFunction<bool()>& is_so) {
    for (int i = 0; i < 3000; ++i, interruptible_sleep(std::chrono::milliseconds(20))) {
      app_->watch_directory();
      if (is_so()) return true;
    }
    return false;
  }
  std::vector<std::string> backups() {
    storage::DirectoryStore store(place_);
    return *net::BackupRepository(store, client_->stat()->cluster_id).backups();
  }

  const TemporaryDirectory home_;
  const std::string place_ = home_.path() + "/backups";
  Settings settings_;
  std::unique_ptr<App> app_;
  std::unique_ptr<Client> client_;
};

TEST_F(Schedule, MakesOneBackupWhenItIsDue) {
  std::filesystem::create_directory(place_);
  start();
  append();
  ASSERT_TRUE(wait_for([this] { return status().exists; })) << status().error;
  const std::vector<std::string> first = backups();
  // The time of the last backup comes from the store, so it survives a restart.
  client_.reset();
  app_.reset();
  start();
  ASSERT_TRUE(wait_for([this] { return status().exists; }));
  EXPECT_EQ(backups(), first);
  EXPECT_EQ(first.size(), 1U);
}

TEST_F(Schedule, ReportsErrorAndRetries) {
  settings_.options.backup_interval = std::chrono::seconds(1);
  settings_.options.backup_retention = std::chrono::seconds(1);
  start();
  append();
  ASSERT_TRUE(wait_for([this] { return !status().error.empty(); }));
  EXPECT_THAT(status().error, HasSubstr("is not a directory"));
  EXPECT_FALSE(status().exists);
  std::filesystem::create_directory(place_);
  ASSERT_TRUE(wait_for([this] { return status().exists && status().error.empty(); }));
  const std::string oldest = backups().back();
  EXPECT_TRUE(wait_for([&] { return backups().back() != oldest; })) << "it never expires";
}

int count_backup_workers() {
  int count = 0;
  for (const auto& task : std::filesystem::directory_iterator("/proc/self/task")) {
    std::string name;
    std::ifstream(task.path() / "comm") >> name;
    if (name == "backup-worker") ++count;
  }
  return count;
}

TEST_F(Schedule, ConvertsTheGroupsOfATierOnSeveralThreads) {
  constexpr int kRecords = 64;
  settings_.options.reactors = 2;
  settings_.options.memory_max = std::uint64_t{2} << 30;
  // This keeps the workers busy for some seconds.
  settings_.options.backup_rate = 64 << 10;
  settings_.sources.try_emplace("backup.rate");
  start();
  ASSERT_TRUE(
      client_->create_stream("app", {.shards = 16, .local_retention = std::chrono::hours(1)}));
  for (int i = 0; i < kRecords; ++i) {
    const std::string key = std::to_string(i);
    const std::string value(4096, 'x');
    ASSERT_TRUE(client_->append_wait("app", {.key = to_bytes(key), .value = to_bytes(value)}));
  }
  std::filesystem::create_directory(place_);
  ASSERT_TRUE(wait_for([] { return count_backup_workers() == 2; })) << status().error;
  ASSERT_TRUE(wait_for([this] { return status().exists; })) << status().error;
  storage::DirectoryStore store(place_);
  const auto backup =
      net::BackupRepository(store, client_->stat()->cluster_id).backup(backups().at(0));
  EXPECT_TRUE(backup.value().published());
  EXPECT_GE(backup.value().records(), kRecords);
  EXPECT_THAT(
      net::verify_backups(store, [](const auto&) { return Result<void>(); }).value().corruption,
      IsEmpty());
}

TEST(DirectoryStore, StoresListsAndRemovesObjects) {
  const TemporaryDirectory home;
  storage::DirectoryStore store(home.path());
  EXPECT_THAT(*store.list("a/data"), IsEmpty());
  EXPECT_EQ(store.get("a/data/x").error().code(), Errc::kNotFound);
  EXPECT_TRUE(store.remove("a/data/x"));
  const auto before = store.now();
  EXPECT_TRUE(std::filesystem::is_empty(home.path()));
  const std::vector<std::byte> first(10, std::byte{1});
  const std::vector<std::byte> second(20, std::byte{2});
  ASSERT_TRUE(store.put("a/data/x", first));
  ASSERT_TRUE(store.put("a/backups/y", second));
  ASSERT_TRUE(store.put("a/data/x", second));
  std::ofstream(home.path() + "/a/data/.nfs0001") << "no object";
  EXPECT_EQ(*store.get("a/data/x"), second);
  EXPECT_THAT(*store.directories(), ElementsAre("a"));
  EXPECT_THAT(*store.list("a/data"), ElementsAre(Key("x")));
  EXPECT_EQ(store.find("a/data/x")->bytes, second.size());
  EXPECT_GE(store.find("a/data/x")->written, *before);
  ASSERT_TRUE(store.remove("a/data/x"));
  EXPECT_THAT(*store.list("a/data"), IsEmpty());
}

TEST(DirectoryStore, FilesWrittenByRootBelongToDirectoryOwner) {
  constexpr uid_t kNobody = 65534;
  const TemporaryDirectory home;
  if (::chown(home.path().c_str(), kNobody, kNobody) != 0) GTEST_SKIP() << "needs root";
  ASSERT_TRUE(storage::DirectoryStore(home.path()).put("a/data/x", {}));
  for (const auto& each : std::filesystem::recursive_directory_iterator(home.path())) {
    struct stat facts{};
    ASSERT_EQ(::stat(each.path().c_str(), &facts), 0);
    EXPECT_EQ(facts.st_uid, kNobody) << each.path();
  }
}

// Otherwise the backup would fill the disk under the mount point, and all objects would count as
// lost.
TEST(DirectoryStore, MissingDirectoryIsUnavailableNotEmpty) {
  const TemporaryDirectory home;
  storage::DirectoryStore store(home.path() + "/gone");
  EXPECT_EQ(store.list("a/data").error().code(), Errc::kUnavailable);
  EXPECT_EQ(store.find("a/data/x").error().code(), Errc::kUnavailable);
  EXPECT_EQ(store.put("a/data/x", {}).error().code(), Errc::kUnavailable);
  EXPECT_TRUE(std::filesystem::is_empty(home.path()));
  const std::atomic<bool> stop = false;
  EXPECT_EQ(storage::open_store(home.path() + "/gone", stop).error().code(), Errc::kNotFound);
}

TEST(StoreUrl, RejectsUnsupportedOrAmbiguousUrls) {
  for (const char* const url : {"/mnt/my backups", "file:///mnt", "s3://b", "s3://b.c/x_1/y-2/"}) {
    EXPECT_TRUE(storage::check_store_url(url)) << url;
  }
  for (const char* const url : {"", "gs://b", "s3://", "s3:///x", "s3://b/x y", "s3://b//x",
                                "s3://b/../x", "s3://key:secret@b", "s3://b?region=x"}) {
    const auto checked = storage::check_store_url(url);
    ASSERT_FALSE(checked) << url;
    EXPECT_FALSE(checked.error().message().contains("secret"));
  }
}

}  // namespace
}  // namespace lignum::server::backup_schedule_test
