// Tests a running node whose log is corrupted, whose next segment cannot be created, or whose files
// are removed. It serves intact data, acknowledges nothing that would be lost, and reports the
// error to clients.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/halted_error.h"
#include "server/group/data/data_group.h"
#include "server/group/host/group_files.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "storage/node/state_store.h"
#include "tests/server/batches.h"
#include "tests/server/sim_node.h"
#include "tests/server/single_node_fixture.h"

namespace lignum::server::corruption_test {
namespace {

using jepsen::DiskOp;
using jepsen::FaultSpan;
using ::testing::AllOf;
using testing::append_request;
using testing::code_of;
using testing::create_request;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using testing::make_batch;
using testing::read_request;

constexpr std::size_t kLargeSegment = std::size_t{128} << 10;
constexpr std::uint64_t kNoLimit = std::uint64_t{1} << 40;

class CorruptionTest : public testing::SingleNodeTest {
 protected:
  CorruptionTest() {
    const SegmentStoreOptions options{.segment_bytes_min = kLargeSegment,
                                      .segment_bytes_max = kLargeSegment};
    cell.logs = {.make = make_segmented_log(options), .open = open_segmented_log(options)};
    cell.groups = 1;
    start();
    stream = create_stream(create_request("app", 1));
  }
  static std::string text_of(int number) { return fmt::format("{:09000}/", number); }
  std::optional<ServiceReply> append(int number) {
    return node->call_and_wait(append_request(stream, 0), make_batch(1, {}, text_of(number)));
  }
  void fill(int count) {
    for (int i = 0; i < count; ++i) {
      const auto answer = append(i);
      ASSERT_TRUE(answer && answer->response.has_append()) << i;
    }
  }
  std::optional<ServiceReply> read(std::uint64_t from) {
    auto request = read_request(stream, 0, from);
    request.mutable_read()->set_bytes_max(4 << 20);
    return node->call(request);
  }
  void corrupt_record(int number) {
    const std::string text = text_of(number);
    for (const auto& file : cell.disk->files()) {
      const std::vector<std::byte> bytes = cell.disk->contents(file.path);
      const auto found = std::ranges::search(bytes, std::as_bytes(std::span(text)));
      if (found.empty()) continue;
      cell.disk->flip(file.path, static_cast<std::uint64_t>(found.begin() - bytes.begin()), 1);
      return;
    }
    FAIL() << "batch " << number << " is nowhere";
  }
  struct State {
    ReplicaStatus status;
    bool disk_full = false;
  };
  State state() {
    State found;
    const auto sent = node->host().router().on_group(GroupId(1), [&found](const DataGroup& group) {
      found = {.status = group.status(), .disk_full = group.disk_full()};
    });
    EXPECT_TRUE(sent);
    node->world.run();
    return found;
  }
  std::vector<std::string> reports_of(const std::string& what) {
    std::vector<std::string> found;
    for (const std::string& each : node->world.reports) {
      if (each.contains(what)) found.push_back(each);
    }
    return found;
  }

  std::uint64_t stream = 0;
};

TEST_F(CorruptionTest, ReadStopsBeforeCorruptionAndFailsAtIt) {
  fill(20);
  restart();
  corrupt_record(3);
  corrupt_record(4);
  const auto before = read(0);
  ASSERT_TRUE(before && before->response.has_read());
  EXPECT_EQ(before->response.read().batches_size(), 3);
  EXPECT_EQ(before->response.read().next_offset(), 3U);
  for (const std::uint64_t from : {3U, 4U}) {
    const auto at = read(from);
    ASSERT_EQ(code_of(at), Errc::kCorrupt);
    EXPECT_EQ(at->response.failure().readable_offset(), 5U);
    EXPECT_THAT(at->response.failure().message(),
                AllOf(HasSubstr(fmt::format("offsets {} to 4", from)), HasSubstr(".seg: byte ")));
  }
  const auto behind = read(5);
  ASSERT_TRUE(behind && behind->response.has_read());
  EXPECT_EQ(behind->response.read().next_offset(), 20U);
}

// The group halts even though the read that found the corruption succeeded.
TEST_F(CorruptionTest, ReadOfCorruptDataHaltsGroupWithInstructions) {
  fill(20);
  restart();
  corrupt_record(3);
  EXPECT_TRUE(append(20)->response.has_append());
  ASSERT_TRUE(read(0)->response.has_read());
  EXPECT_THAT(state().status.corruption, HasSubstr(".seg: byte "));
  const auto refused = append(21);
  ASSERT_EQ(code_of(refused), Errc::kHalted);
  EXPECT_THAT(refused->response.failure().message(),
              AllOf(HasSubstr("group 1 is halted on node 1"), HasSubstr(".seg: byte "),
                    HasSubstr("offsets 3 to 3"), HasSubstr("logctl verify")));
  // A halted group's closed time cannot advance, so the read fails instead of waiting.
  auto close = read_request(stream, 0, 21);
  close.mutable_read()->set_wait_ms(1000);
  close.mutable_read()->set_close_us(to_micros(node->world.now.wall + 400 * kMillisecond));
  EXPECT_EQ(code_of(node->call(close)), Errc::kHalted);
  // Other reads still succeed.
  EXPECT_EQ(read(4)->response.read().next_offset(), 21U);
}

TEST_F(CorruptionTest, CorruptionAtStartupHaltsGroupWithInstructions) {
  fill(20);
  ASSERT_NO_FATAL_FAILURE(stop());
  cell.disk->erase("groups/1/manifest");
  start();
  const auto refused = append(20);
  ASSERT_EQ(code_of(refused), Errc::kHalted);
  EXPECT_THAT(
      refused->response.failure().message(),
      AllOf(HasSubstr("group 1 is halted on node 1"), HasSubstr("manifest"), HasSubstr("verify")));
}

// The stream exists in the metadata, so the error must not claim that creation failed.
TEST_F(CorruptionTest, StreamWithUnopenableShardsIsReportedAsCreated) {
  ASSERT_NO_FATAL_FAILURE(stop());
  cell.disk->erase("groups/1/manifest");
  start();
  const auto made = node->call(create_request("late"));
  ASSERT_EQ(code_of(made), Errc::kHalted);
  EXPECT_THAT(
      made->response.failure().message(),
      HasSubstr("stream 'late' was created, but not all its shards are open yet: halted: "));
  EXPECT_NE(node->host().router().table()->find("late"), nullptr);
}

TEST(HaltedReplica, ErrorIsRetryableIfOtherReplicasExist) {
  const HaltedReplica halted{
      .node = NodeId(2), .group = GroupId(3), .corruption = "x", .alone = false};
  EXPECT_EQ(halted_error(halted).code(), Errc::kNotLeader);
  EXPECT_TRUE(halted_error(halted).may_retry());
}

TEST_F(CorruptionTest, PreallocationFailureIsReportedEarlyAndRecovers) {
  cell.disk->fail({.op = DiskOp::kCreate,
                   .error = Errc::kIo,
                   .span = FaultSpan::kUntilCleared,
                   .path_part = "groups/1/"});
  int taken = 0;
  std::string error;
  std::optional<ServiceReply> answer;
  for (; taken < 20; ++taken) {
    answer = append(taken);
    if (!answer || !answer->response.has_append()) break;
    if (error.empty()) error = state().status.error;
  }
  // The error was reported while appends still succeeded.
  EXPECT_THAT(error, HasSubstr("injected fault"));
  ASSERT_EQ(code_of(answer), Errc::kUnavailable);
  EXPECT_THAT(answer->response.failure().message(),
              AllOf(HasSubstr("groups/1/"), HasSubstr("injected fault")));
  node->world.advance(20 * kSecond);
  EXPECT_EQ(code_of(append(taken)), Errc::kUnavailable);
  // Once a minute.
  const auto reported = reports_of("cannot be prepared");
  ASSERT_EQ(reported.size(), 1U);
  EXPECT_THAT(reported.front(), AllOf(HasSubstr("groups/1/"), HasSubstr("injected fault")));
  EXPECT_FALSE(state().disk_full);
  ASSERT_FALSE(node->world.dead) << node->world.death;
  cell.disk->clear_faults();
  // Preallocation is retried without an append.
  node->world.advance(3 * kSecond);
  EXPECT_THAT(state().status.error, IsEmpty());
  EXPECT_EQ(reports_of("can be prepared again").size(), 1U);
  EXPECT_TRUE(append(taken)->response.has_append());
}

TEST_F(CorruptionTest, FullDiskReportsRequiredSpaceAndRecovers) {
  cell.disk->set_capacity(cell.disk->used_bytes());
  std::optional<ServiceReply> answer;
  for (int i = 0; i < 20; ++i) {
    answer = append(i);
    if (!answer || !answer->response.has_append()) break;
  }
  ASSERT_EQ(code_of(answer), Errc::kNoSpace);
  EXPECT_THAT(answer->response.failure().message(),
              AllOf(HasSubstr("groups/1"), HasSubstr("bytes are free"),
                    HasSubstr("131072 are needed and 17039360 must stay free")));
  EXPECT_TRUE(state().disk_full);
  EXPECT_THAT(state().status.error, HasSubstr("no-space"));
  cell.disk->set_capacity(kNoLimit);
  node->world.advance(3 * kSecond);
  EXPECT_FALSE(state().disk_full);
  EXPECT_THAT(state().status.error, IsEmpty());
  EXPECT_TRUE(append(100)->response.has_append());
}

TEST_F(CorruptionTest, DoesNotAcknowledgeWritesToRemovedFiles) {
  for (const char* const gone : {"groups", "groups/1", "groups/1/0000000000000001.seg"}) {
    SCOPED_TRACE(gone);
    fill(1);
    cell.disk->erase(gone);
    const auto answer = append(1);
    EXPECT_FALSE(answer && answer->response.has_append());
    EXPECT_TRUE(node->world.dead);
    EXPECT_THAT(node->world.death, HasSubstr("removed"));
    cell.disk = std::make_shared<jepsen::SimDisk>();
    cell.store = std::make_shared<storage::MemoryStateStore>();
    restart_after_kill();
    stream = create_stream(create_request("app", 1));
  }
}

}  // namespace
}  // namespace lignum::server::corruption_test
