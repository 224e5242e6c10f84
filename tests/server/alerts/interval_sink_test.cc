// Tests the failures of the sink that aggregates a rule's records on a node. Its results are tested
// wherever simulation.h is used.

#include "server/search/interval_sink.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/time.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/sink.h"
#include "tests/server/alerts/simulation.h"

namespace lignum::server::alerts::model::interval_sink_test {
namespace {

TEST(IntervalSink, NeverReportsPartOfABlock) {
  constexpr std::size_t kBytesMax = 50'000;
  const Intervals intervals{.from = WallTime(), .until = WallTime(kHour)};
  const query::SinkFactory sinks =
      interval_sinks(interval_request(intervals, "| stats count() by msg"), kNodeSinks);
  const std::string large(kBytesMax, 'x');
  query::Arena arena;
  query::RecordRows block(arena);
  ASSERT_TRUE(block.borrow({.stream = "app", .append_time = WallTime(kSecond)}));
  ASSERT_TRUE(block.borrow({.stream = "app",
                            .append_time = WallTime(kMinute),
                            .value = std::as_bytes(std::span(large))}));
  const auto sink = sinks();
  ASSERT_TRUE(sink->add(block, block.rows().first(1), kBytesMax));
  const std::string state = sink->state().state;
  for (std::size_t size = 1; size <= state.size(); ++size) {
    EXPECT_EQ(IntervalState::decode(std::string_view(state).substr(0, size), intervals).has_value(),
              size == state.size());
  }
  EXPECT_FALSE(IntervalState::decode(state, {.from = WallTime(kMinute), .until = WallTime(kHour)}));

  EXPECT_FALSE(sink->add(block, block.rows().last(1), kBytesMax));
  EXPECT_EQ(sink->state().state, state);
  // The second interval fails after the first has counted its row.
  EXPECT_FALSE(sink->add(block, block.rows(), kBytesMax));
  EXPECT_FALSE(IntervalState::decode(sink->state().state, intervals));
}

}  // namespace
}  // namespace lignum::server::alerts::model::interval_sink_test
