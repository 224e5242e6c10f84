// Tests how syslog senders share the queue.

#include "server/syslog/message_queue.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <string>

#include "server/syslog/counters.h"
#include "server/syslog/message_decoder.h"

namespace lignum::server::syslog {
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

}  // namespace
}  // namespace lignum::server::syslog
