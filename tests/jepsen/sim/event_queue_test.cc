// Tests the order of simulated events, and the trace hash.

#include "jepsen/sim/env/world.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <vector>

#include "raft/base/time.h"

namespace lignum::jepsen::event_queue_test {
namespace {

TEST(EventQueue, OrdersByTimeThenBySchedulingOrder) {
  EventQueue queue;
  std::vector<int> ran;
  queue.at(monotonic_time(20), [&] { ran.push_back(4); });
  queue.at(monotonic_time(10), [&] { ran.push_back(1); });
  queue.at(monotonic_time(10), [&] { ran.push_back(2); });
  queue.after(Duration(10), [&] { ran.push_back(3); });
  EXPECT_EQ(queue.next(), std::optional(monotonic_time(10)));
  while (queue.step()) {
  }
  EXPECT_THAT(ran, ::testing::ElementsAre(1, 2, 3, 4));
  EXPECT_EQ(queue.now(), monotonic_time(20));
  EXPECT_EQ(queue.steps(), 4U);
  EXPECT_EQ(queue.next(), std::nullopt);
}

TEST(EventQueue, ImmediateEventRunsAfterOthersAtSameTime) {
  EventQueue queue;
  std::vector<int> ran;
  queue.at(monotonic_time(5), [&] {
    ran.push_back(1);
    queue.after(Duration::zero(), [&] { ran.push_back(3); });
    // A time in the past is clamped to now.
    queue.at(monotonic_time(1), [&] { ran.push_back(4); });
  });
  queue.at(monotonic_time(5), [&] { ran.push_back(2); });
  while (queue.step()) {
  }
  EXPECT_THAT(ran, ::testing::ElementsAre(1, 2, 3, 4));
  EXPECT_EQ(queue.now(), monotonic_time(5));
}

TEST(Trace, HashDependsOnOrderTimeAndFields) {
  const auto hash_of = [](const std::vector<Trace::Event>& events) {
    Trace trace(nullptr);
    for (const Trace::Event& event : events) trace.note(event);
    return trace.hash();
  };
  const Trace::Event first{
      .kind = TraceKind::kDisk, .at = monotonic_time(1), .who = 2, .a = 3, .b = 4};
  Trace::Event second = first;
  second.at = monotonic_time(2);
  EXPECT_EQ(hash_of({first, second}), hash_of({first, second}));
  EXPECT_NE(hash_of({first, second}), hash_of({second, first}));
  EXPECT_NE(hash_of({first}), hash_of({second}));
  second = first;
  second.b = 5;
  EXPECT_NE(hash_of({first}), hash_of({second}));
  second = first;
  second.who = 3;
  EXPECT_NE(hash_of({first}), hash_of({second}));
}

}  // namespace
}  // namespace lignum::jepsen::event_queue_test
