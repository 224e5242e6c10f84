// Tests the bound on log growth while checkpoints fail. At the bound, appends are rejected but
// operations that free space are not. Appends resume when a checkpoint succeeds.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/group/host/group_files.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "storage/node/state_store.h"
#include "tests/server/batches.h"
#include "tests/server/sim_node.h"
#include "tests/server/single_node_fixture.h"

namespace lignum::server::checkpoint_backlog_test {
namespace {

using testing::append_request;
using testing::code_of;
using testing::create_request;
using ::testing::HasSubstr;
using testing::make_batch;
using testing::read_request;

constexpr std::uint32_t kRecords = 8;
constexpr std::size_t kRecordBytes = std::size_t{900} << 10;
constexpr std::size_t kBatch = kRecords * kRecordBytes;

class BacklogTest : public testing::SingleNodeTest {
 protected:
  void SetUp() override {
    cell.logs = {.make = make_segmented_log({}), .open = open_segmented_log({})};
    cell.groups = 1;
    start();
    stream = create_stream(create_request("app", 1));
  }
  void break_checkpoints(Errc error) {
    cell.disk->fail(
        {.error = error, .span = jepsen::FaultSpan::kUntilCleared, .path_part = "snapshots/1/"});
  }
  std::optional<ServiceReply> append() {
    const auto pending = node->send(append_request(stream, 0),
                                    make_batch(kRecords, {}, std::string(kRecordBytes, 'x')));
    // A segment may have to be prepared first.
    for (int i = 0; i < 100 && !*pending; ++i) node->world.advance(kMillisecond);
    return *pending;
  }
  // Appends until rejected, and returns the number of bytes accepted.
  std::size_t fill(std::optional<ServiceReply>& refusal) {
    for (std::size_t taken = 0;; taken += kBatch) {
      auto answer = append();
      if (!answer || !answer->response.has_append() || taken > 3 * Replica::kCheckpointBacklogMax) {
        refusal = answer;
        return taken;
      }
    }
  }

  std::uint64_t stream = 0;
};

TEST_F(BacklogTest, IsBoundedAndClearsAutomatically) {
  break_checkpoints(Errc::kIo);
  std::optional<ServiceReply> refusal;
  const std::size_t taken = fill(refusal);
  EXPECT_GE(taken, Replica::kCheckpointBacklogMax - kBatch);
  EXPECT_LE(taken, Replica::kCheckpointBacklogMax + kBatch);
  ASSERT_EQ(code_of(refusal), Errc::kUnavailable);
  EXPECT_THAT(refusal->response.failure().message(), HasSubstr("cannot write a checkpoint"));
  EXPECT_EQ(code_of(append()), Errc::kUnavailable);

  const auto read = node->call(read_request(stream, 0, 0));
  EXPECT_TRUE(read && read->response.has_read());
  const auto trimmed = node->call(testing::trim_request(stream, 0, kRecords));
  EXPECT_TRUE(trimmed && trimmed->response.has_trim());

  // The checkpoint is retried without any request.
  cell.disk->clear_faults();
  node->world.advance(2 * Replica::kCheckpointRetry);
  const auto answer = append();
  EXPECT_TRUE(answer && answer->response.has_append());
}

// The error of the previous attempt does not count as a response to this one.
TEST_F(BacklogTest, HangingCheckpointIsReportedAsStuckDisk) {
  break_checkpoints(Errc::kIo);
  std::optional<ServiceReply> refusal;
  fill(refusal);
  const auto stuck = [&] {
    return std::ranges::any_of(node->world.reports, [](const std::string& text) {
      return text.contains("the disk has not responded");
    });
  };
  for (int i = 0; i < 100; ++i) {
    ASSERT_EQ(code_of(append()), Errc::kUnavailable);
    node->world.advance(100 * kMillisecond);
  }
  EXPECT_FALSE(stuck());
  node->world.slow(Pool::kBackground, 1000 * kSecond);
  for (int i = 0; i < 100; ++i) {
    ASSERT_EQ(code_of(append()), Errc::kUnavailable);
    node->world.advance(100 * kMillisecond);
  }
  EXPECT_TRUE(stuck());
}

TEST_F(BacklogTest, ReportsNoSpaceIfDiskIsFull) {
  break_checkpoints(Errc::kNoSpace);
  std::optional<ServiceReply> refusal;
  fill(refusal);
  EXPECT_EQ(code_of(refusal), Errc::kNoSpace);
}

// The next start recomputes the backlog from the log.
TEST_F(BacklogTest, LimitPersistsAcrossCrash) {
  break_checkpoints(Errc::kIo);
  std::optional<ServiceReply> refusal;
  fill(refusal);
  node.reset();
  // The store got its part of each checkpoint; without it everything is replayed.
  *cell.store = storage::MemoryStateStore();
  start();
  EXPECT_EQ(code_of(append()), Errc::kUnavailable);
  cell.disk->clear_faults();
  node->world.advance(2 * Replica::kCheckpointRetry);
  const auto answer = append();
  EXPECT_TRUE(answer && answer->response.has_append());
}

// A slow checkpoint is waited for, and nothing is refused.
TEST_F(BacklogTest, WithWorkingCheckpointsNothingIsRefused) {
  for (std::size_t taken = 0; taken < 3 * Replica::kCheckpointBacklogMax; taken += kBatch) {
    const auto answer = append();
    ASSERT_TRUE(answer && answer->response.has_append());
  }
}

}  // namespace
}  // namespace lignum::server::checkpoint_backlog_test
