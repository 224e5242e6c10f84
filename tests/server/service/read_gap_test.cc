// Tests that a read never skips a record silently: a gap that no level filter explains is
// corruption.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <string>

#include "net/proto/client.pb.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "tests/server/batches.h"
#include "tests/server/memory_log.h"
#include "tests/server/memory_node.h"
#include "tests/server/sim_node.h"

namespace lignum::server::read_gap_test {
namespace {

using testing::append_request;
using testing::code_of;
using testing::create_request;
using testing::make_batch;
using testing::MemoryLog;
using testing::read_request;

class ReadGapTest : public testing::NodeTest {
 protected:
  void SetUp() override {
    cell.groups = 1;
    ASSERT_NO_FATAL_FAILURE(start());
    log = logs.at(GroupId(1));
    stream = create_stream(create_request("app", 1));
    for (int i = 0; i < 3; ++i) {
      const auto answer =
          node->call(append_request(stream, 0), make_batch(2, {}, std::to_string(i)));
      ASSERT_TRUE(answer && answer->response.has_append());
    }
  }
  // The log loses the batch number `from_last` from its end (0: the last one).
  void lose(std::uint64_t from_last) { log->lost = Index(log->last().index.value() - from_last); }
  std::optional<ServiceReply> read(std::uint64_t from, std::uint32_t levels = 0) {
    auto request = read_request(stream, 0, from);
    request.mutable_read()->set_level_mask(levels);
    return node->call(request);
  }

  MemoryLog* log = nullptr;
  std::uint64_t stream = 0;
};

TEST_F(ReadGapTest, MissingLastBatchIsCorruption) {
  lose(0);
  const auto answer = read(4);
  EXPECT_EQ(code_of(answer), Errc::kCorrupt);
  EXPECT_NE(answer->response.failure().message().find("offset 4"), std::string::npos);
}

TEST_F(ReadGapTest, MissingMiddleBatchIsCorruption) {
  lose(1);
  // The batches before and after the gap are served.
  EXPECT_EQ(read(0)->response.read().next_offset(), 2U);
  const auto answer = read(2);
  EXPECT_EQ(code_of(answer), Errc::kCorrupt);
  EXPECT_EQ(answer->response.failure().readable_offset(), 4U);
  EXPECT_THAT(answer->response.failure().message(), ::testing::HasSubstr("offsets 2 to 3"));
  EXPECT_EQ(read(4)->response.read().next_offset(), 6U);
  EXPECT_EQ(code_of(node->call(append_request(stream, 0), make_batch(1, {}, "x"))), Errc::kHalted);
}

TEST_F(ReadGapTest, MissingFirstBatchIsCorruption) {
  lose(2);
  EXPECT_EQ(code_of(read(0)), Errc::kCorrupt);
}

// A read from the middle of a batch returns the entire batch, which is not a gap.
TEST_F(ReadGapTest, AnOffsetInTheMiddleOfABatchIsFound) {
  const auto answer = read(3);
  ASSERT_TRUE(answer && answer->response.has_read());
  EXPECT_EQ(answer->response.read().batches_size(), 2);
  EXPECT_EQ(answer->response.read().next_offset(), 6U);
}

// The reply header is bounded too, however small the batches are.
TEST_F(ReadGapTest, ManySmallBatchesSpanSeveralReplies) {
  constexpr int kBatches = 6'000;
  for (int i = 0; i < kBatches; ++i) {
    const auto answer = node->call(append_request(stream, 0), make_batch(1, {}, "x"));
    ASSERT_TRUE(answer && answer->response.has_append());
  }
  std::uint64_t next = 0;
  int answers = 0;
  while (next < 6 + kBatches) {
    const auto answer = read(next);
    ASSERT_TRUE(answer && answer->response.has_read()) << "from " << next;
    EXPECT_LE(answer->response.ByteSizeLong(), net::MessageLimits{}.header_bytes_max);
    ASSERT_GT(answer->response.read().next_offset(), next);
    next = answer->response.read().next_offset();
    ++answers;
  }
  EXPECT_GE(answers, 2);
}

// The batches have no level, so the filter omits all of them. That is not corruption.
TEST_F(ReadGapTest, LevelFilterMayOmitAllBatches) {
  const auto answer = read(0, 1U << 17U);
  ASSERT_TRUE(answer && answer->response.has_read());
  EXPECT_EQ(answer->response.read().batches_size(), 0);
  EXPECT_EQ(answer->response.read().next_offset(), 6U);
}

}  // namespace
}  // namespace lignum::server::read_gap_test
