#pragma once

// Aggregates the records of an alert rule on the node that stores them
// (docs/design/0041-alerts.md). The rule's stages run in a separate sink for each interval of
// append time and each lag.

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/vector.h"

namespace lignum::server {

// How a rule divides its records.
struct Intervals {
  // The lag of the records whose event time precedes their append time by more than `max_delay`.
  static constexpr std::int64_t kTooLate = -1;

  struct Key {
    // Interval i ends at the append time i * every, which it excludes.
    std::int64_t interval = 0;
    // By how many steps of `lag_step` intervals the event time precedes the append time.
    std::int64_t lag = 0;
    friend auto operator<=>(const Key&, const Key&) = default;
  };
  using Parts = std::map<Key, std::vector<query::Row>>;

  Duration every = kMinute;
  // Without it, every lag is 0.
  std::optional<Duration> max_delay = std::nullopt;
  // If it is 0, every lag is 0 or kTooLate.
  std::int64_t lag_step = 1;
  // Records that were appended outside [from, until) are ignored.
  WallTime from = WallTime::min();
  WallTime until = WallTime::max();

  [[nodiscard]] Key key_of(WallTime append_time, TimeMs event_time) const;
  // Fails like the methods of the block.
  [[nodiscard]] Result<Parts> divide(query::RowBlock& block, query::Selection rows) const;
};

// Returns CountBy::stages for running other such `stages` once for each key.
[[nodiscard]] std::string interval_request(const Intervals& intervals, std::string_view stages);
[[nodiscard]] bool is_interval_request(std::string_view stages);
// Returns the sinks for that request, whose inner stages `compile` receives. The result is empty
// for any other or malformed request, and if that of `compile` is.
[[nodiscard]] query::SinkFactory interval_sinks(
    std::string_view request, FunctionRef<query::SinkFactory(std::string_view)> compile);

// The decoded state of such a sink. It points into the encoded one.
struct IntervalState {
  struct Part {
    Intervals::Key key;
    std::uint64_t records = 0;
    std::string_view state;
  };

  std::vector<Part> parts;
  // The last interval in which each stream has a record.
  std::vector<std::pair<std::string_view, std::int64_t>> streams;

  // Fails with kProtocol if the state is malformed, or if the node has abandoned it. The caller
  // must then discard all states, and read the records.
  [[nodiscard]] static Result<IntervalState> decode(std::string_view state,
                                                    const Intervals& intervals);
};

}  // namespace lignum::server
