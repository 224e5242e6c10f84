// Tests how syslog senders share the queue.

#include "server/syslog/message_queue.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <map>
#include <set>
#include <string>

#include "server/syslog/counters.h"
#include "server/syslog/message_decoder.h"

namespace lignum::server::syslog::message_queue_test {
namespace {

constexpr std::size_t kTestChunkBytes = std::size_t{32} << 10;

Chunk chunk_for(const std::string& stream) {
  return {.messages = {{.stream = stream, .record = {}}}, .bytes = kTestChunkBytes, .count = 1};
}

TEST(SyslogQueue, ClosedConnectionsCannotFillTheSharesOfOthers) {
  Counters counters;
  MessageQueue queue(32 * kTestChunkBytes, counters);
  for (int i = 0; i < 100; ++i) queue.force({.name = "a"}, chunk_for("a"));
  EXPECT_EQ(counters.queued.load(), 16U + 4U);
  queue.offer({.name = "b"}, chunk_for("b"));
  EXPECT_EQ(counters.dropped_for_overload.load(), 80U);
}

TEST(SyslogQueue, SendersTakeTurns) {
  Counters counters;
  MessageQueue queue(32 * kTestChunkBytes, counters);
  for (int i = 0; i < 5; ++i) queue.offer({.name = "a"}, chunk_for(std::to_string(i)));
  queue.offer({.name = "b"}, chunk_for("b"));
  queue.close();
  std::string rounds;
  for (auto taken = queue.take(1); !taken.empty(); taken = queue.take(1)) {
    for (const MessageQueue::Entry& entry : taken) rounds += entry.chunk.messages.front().stream;
    rounds += " ";
  }
  EXPECT_EQ(rounds, "01 b 23 4 ");
}

TEST(SyslogQueue, EachSenderHasOneWriterThatGetsItsMessagesInOrder) {
  constexpr std::size_t kWriters = 4;
  constexpr std::size_t kSenders = 40;
  Counters counters;
  MessageQueue queue(1024 * kTestChunkBytes, counters, kWriters);
  for (const char* const stream : {"1", "2", "3"}) {
    for (std::size_t i = 0; i < kSenders; ++i)
      queue.offer({.name = "10.0.0." + std::to_string(i)}, chunk_for(stream));
  }
  queue.close();
  std::set<std::string> senders;
  for (std::size_t writer = 0; writer < kWriters; ++writer) {
    std::map<std::string, std::string> streams;
    for (auto taken = queue.take(1, writer); !taken.empty(); taken = queue.take(1, writer)) {
      for (const MessageQueue::Entry& entry : taken)
        streams[entry.sender.name] += entry.chunk.messages.front().stream;
    }
    EXPECT_FALSE(streams.empty()) << writer;
    for (const auto& [sender, order] : streams) {
      EXPECT_EQ(order, "123") << sender;
      senders.insert(sender);
    }
  }
  EXPECT_EQ(senders.size(), kSenders);
}

}  // namespace
}  // namespace lignum::server::syslog::message_queue_test
