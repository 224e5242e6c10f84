// Tests corruption as the users of a running logd see it: intact records are served, corrupt ones
// are reported, and appends fail immediately. Also covers the removal of a data directory in use.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <filesystem>
#include <string>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "net/client/client.h"
#include "raft/base/types.h"
#include "tests/e2e/support/connect.h"

namespace lignum::cluster::corruption_test {
namespace {

namespace fs = std::filesystem;
using testing::AllOf;
using testing::HasSubstr;
using testing::Not;

constexpr int kLocalError = 7;
constexpr int kUnhealthy = 10;
constexpr int kRecords = 300;

// Returns a value that starts with `number` and is large enough for the records to fill a segment.
std::string value_of(int number) { return fmt::format("{:05}/{}", number, std::string(2000, 'x')); }

// Fills more than one segment of a single shard, with one record per batch.
void fill(const Node& node) {
  const auto client = connect(node);
  ASSERT_NE(client, nullptr);
  ASSERT_TRUE(client->create_stream("app", {.shards = 1}));
  for (int i = 0; i < kRecords; ++i) {
    ASSERT_TRUE(client->append_wait("app", {.value = to_bytes(value_of(i))}));
  }
}

// Corrupts one byte of record `number` on disk, and returns the affected file.
fs::path corrupt_record(const fs::path& data, int number) {
  for (const auto& file : fs::recursive_directory_iterator(data / "groups")) {
    if (file.path().extension() != ".seg") continue;
    std::string bytes = read_file(file.path());
    const std::size_t at = bytes.find(value_of(number).substr(0, 20));
    if (at == std::string::npos) continue;
    bytes.at(at + 10) = static_cast<char>(bytes.at(at + 10) ^ 4);
    write_file(file.path(), bytes);
    return file.path();
  }
  ADD_FAILURE() << "record " << number << " was not found";
  return {};
}

TEST(Corruption, ServesIntactRecordsAndReportsCorruptOnes) {
  // corrupt_record() cannot find records in a compressed segment.
  Node node({.flags = {"--compress-segments=false"}});
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_NO_FATAL_FAILURE(fill(node));
  ASSERT_TRUE(node.terminate().has_value());
  const fs::path file = corrupt_record(node.data(), 40);
  corrupt_record(node.data(), 41);
  ASSERT_TRUE(node.start()) << node.errors();

  const auto whole = node.logctl({"read", "app/0", "-o", "cat"});
  EXPECT_EQ(whole.exit_code, kLocalError);
  EXPECT_THAT(whole.out, AllOf(HasSubstr("00039/"), Not(HasSubstr("00040/"))));
  EXPECT_THAT(whole.err,
              AllOf(HasSubstr("offsets 40 to 41"), HasSubstr(file.string() + ": byte "),
                    HasSubstr("offset 42"), HasSubstr("--skip-gaps"), HasSubstr("--from")));
  const auto behind = node.logctl({"read", "app/0", "--from", "42", "-o", "cat"});
  EXPECT_EQ(behind.exit_code, 0) << behind.err;
  EXPECT_THAT(behind.out, AllOf(HasSubstr("00042/"), HasSubstr("00299/")));
  const auto over = node.logctl({"read", "app/0", "--skip-gaps", "-o", "cat"});
  EXPECT_EQ(over.exit_code, 0) << over.err;
  EXPECT_THAT(over.out, AllOf(HasSubstr("00039/"), Not(HasSubstr("00041/")), HasSubstr("00042/"),
                              HasSubstr("00299/")));
  EXPECT_THAT(over.err, HasSubstr("2 records of app/0 are unreadable (40 to 41): corrupt"));
  EXPECT_EQ(node.logctl({"stat"}).exit_code, kUnhealthy);

  const auto begun = std::chrono::steady_clock::now();
  const auto appended = node.logctl({"append", "app"}, "late\n");
  EXPECT_LT(std::chrono::steady_clock::now() - begun, std::chrono::seconds(10));
  EXPECT_EQ(appended.exit_code, kLocalError);
  EXPECT_THAT(appended.err,
              AllOf(HasSubstr("is halted on node 1"), HasSubstr(file.string() + ": byte "),
                    HasSubstr("logctl verify")));
}

TEST(Corruption, NodeStopsWhenDataDirectoryIsRemoved) {
  Node node;
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_NO_FATAL_FAILURE(fill(node));
  fs::remove_all(node.data());
  const auto ending = node.process().wait();
  ASSERT_TRUE(ending.has_value()) << "logd kept running without its files";
  EXPECT_EQ(ending->exit_code, kLocalError);
  EXPECT_THAT(node.errors(), HasSubstr("removed"));
}

TEST(Corruption, NoAckAfterFilesAreRemoved) {
  Node node;
  ASSERT_TRUE(node.start()) << node.errors();
  // The node exits, so the last append is retried until this deadline.
  const auto client = connect(node, {.append_deadline = std::chrono::seconds(10)});
  ASSERT_NE(client, nullptr);
  ASSERT_TRUE(client->create_stream("app", {.shards = 1}));
  ASSERT_TRUE(client->append_wait("app", {.value = to_bytes("before")}));
  fs::remove_all(node.data() / "groups");
  const auto late =
      client->append_expecting("app", ShardNumber(0), Offset(1), {{.value = to_bytes("late")}});
  EXPECT_FALSE(late) << "a write to a deleted file was acknowledged";
  const auto ending = node.process().wait();
  ASSERT_TRUE(ending.has_value());
  EXPECT_EQ(ending->exit_code, kLocalError);
}

TEST(Corruption, NodeStopsWhenDataDirectoryIsMoved) {
  Node node;
  ASSERT_TRUE(node.start()) << node.errors();
  fs::rename(node.data(), node.data().string() + ".moved");
  const auto ending = node.process().wait();
  ASSERT_TRUE(ending.has_value());
  EXPECT_EQ(ending->exit_code, kLocalError);
  EXPECT_THAT(node.errors(), HasSubstr(node.data().string() + ": removed or moved while in use"));
}

}  // namespace
}  // namespace lignum::cluster::corruption_test
