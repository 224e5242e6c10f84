// Tests the logger's bounded queue: order, drops, waiting for space, and flushing.

#include "net/client/logger/log_queue.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "net/client/logger/log_record_encoding.h"

namespace lignum::net::log_queue_test {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using testing::ElementsAre;

// Capacity for four one-character records.
constexpr std::size_t kCapacity = std::size_t{4} * 100;

class LogQueueTest : public testing::Test {
 protected:
  void push(std::string_view text, milliseconds patience = milliseconds(0)) {
    RecordBuffer encoded;
    encode_log_record({.text = text, .bound = {}, .fields = {}}, encoded);
    queue_.push({encoded.data(), encoded.size()}, patience);
  }
  // Takes all queued records without settling them.
  std::vector<std::string> take() {
    std::vector<std::string> texts;
    for (const std::string& chunk : queue_.take()) {
      std::string_view rest = chunk;
      for (auto encoded = LogQueue::next_encoded(rest); !encoded.empty();
           encoded = LogQueue::next_encoded(rest)) {
        DecodedLogRecord record;
        decode_log_record(encoded, record);
        texts.emplace_back(record.text);
        taken_.records += 1;
        taken_.bytes += LogQueue::bytes_of(encoded);
      }
    }
    return texts;
  }
  void settle(bool failed = false) {
    taken_.failed = failed;
    queue_.settle(taken_);
    taken_ = {};
  }

  LogQueue queue_{kCapacity};
  LogQueue::Settled taken_;
};

TEST_F(LogQueueTest, PreservesOrder) {
  push("a");
  push("b");
  EXPECT_TRUE(queue_.wait(seconds(20)));
  EXPECT_THAT(take(), ElementsAre("a", "b"));
  push("c");
  EXPECT_THAT(take(), ElementsAre("c"));
}

TEST_F(LogQueueTest, DropsWhenFullAndReportsOnce) {
  for (const char* text : {"a", "b", "c", "d", "e", "f", "g"}) push(text);
  const auto stored = take();
  EXPECT_EQ(queue_.counts().dropped, 7 - stored.size());
  // Taken records use memory until they are settled.
  push("h");
  EXPECT_TRUE(take().empty());
  settle();
  push("i");
  EXPECT_THAT(take(),
              ElementsAre(std::to_string(8 - stored.size()) + " records were dropped", "i"));
  settle();
  push("j");
  EXPECT_THAT(take(), ElementsAre("j"));
}

TEST_F(LogQueueTest, FailedRecordsCountAsDropped) {
  push("a");
  EXPECT_THAT(take(), ElementsAre("a"));
  settle(/*failed=*/true);
  EXPECT_EQ(queue_.counts().dropped, 1U);
  EXPECT_THAT(take(), ElementsAre("1 record was dropped"));
}

TEST_F(LogQueueTest, AcceptsOversizedRecordWhenEmpty) {
  push(std::string(2 * kCapacity, 'x'));
  push("a");
  EXPECT_THAT(take(), ElementsAre(std::string(2 * kCapacity, 'x')));
  EXPECT_EQ(queue_.counts().dropped, 1U);
}

TEST_F(LogQueueTest, WaitsForSpaceUntilTimeout) {
  while (queue_.counts().dropped == 0) push("x");
  const auto before = std::chrono::steady_clock::now();
  push("late", milliseconds(30));
  EXPECT_GE(std::chrono::steady_clock::now() - before, milliseconds(30));
  EXPECT_EQ(queue_.counts().dropped, 2U);
  std::thread caller([&] { push("in time", seconds(60)); });
  static_cast<void>(take());
  settle();
  caller.join();
  EXPECT_THAT(take(), ElementsAre("2 records were dropped", "in time"));
}

TEST_F(LogQueueTest, FlushWaitsForEarlierRecords) {
  push("a");
  EXPECT_FALSE(queue_.flush(LogQueue::Clock::now() + milliseconds(10)));
  static_cast<void>(take());
  EXPECT_FALSE(queue_.flush(LogQueue::Clock::now() + milliseconds(10)));
  std::thread output([&] { settle(); });
  EXPECT_TRUE(queue_.flush(LogQueue::Clock::now() + seconds(60)));
  output.join();
}

TEST_F(LogQueueTest, CloseWakesTheOutput) {
  std::thread output([&] { EXPECT_FALSE(queue_.wait(seconds(60))); });
  queue_.close();
  output.join();
}

}  // namespace
}  // namespace lignum::net::log_queue_test
