#pragma once

// Checks and records what the tails of a simulated run deliver. A tail is a streaming read of one
// or more shards, merged in the order of append times, which are the timestamps that leaders
// assign. The simulated clients (jepsen/sim/workload) use one checker per tail.

#include <compare>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "jepsen/check/history.h"
#include "net/client/client.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

class Workload;

// The position of a record in the order of merged tails.
struct MergedPosition {
  WallTime time;
  ShardKey shard;
  Offset offset;
  friend auto operator<=>(const MergedPosition&, const MergedPosition&) = default;
};

// How far a reader has come. A reader may use several tails in turn, with different filters.
struct ReaderPositions {
  struct ShardPosition {
    // The offset after the last delivered record; none before the first one.
    std::optional<Offset> next;
    // The filter that all tails since that record have in common.
    Wanted passing;
  };
  // Has an entry for every shard that the reader reads.
  std::map<ShardKey, ShardPosition> shards;
  // The last delivered record. A tail with another filter may deliver older records.
  std::optional<MergedPosition> last;
  // The filter of the tail that delivered `last`, as a bit mask of the record labels that pass.
  std::uint32_t labels = kAllLabels;
};

// Adds the events of one tail to the history (the record of all client operations), so that the
// final check can find missed records. Checks immediately that merged records are in order and that
// each record is unchanged.
//
// Owned by the user of the tail. If another tail resumes from its cursor, ReaderPositions carries
// the position in each shard over to the next checker.
class TailOrderChecker {
 public:
  // Checks a tail that resumes from `positions` and may deliver only records that pass the filter
  // `wanted`. The workload must outlive the checker.
  TailOrderChecker(Workload& workload, ReaderPositions positions, const Wanted& wanted);

  // Declares that the tail was opened at the end of the log, so it has to deliver only the records
  // that are appended from now on.
  void begin_here();
  // Called for each item that the tail delivers. A Gap reports records that no longer exist.
  void take(const ReadRecord& record);
  void take(const Gap& gap);
  // The tail has ended. It must have delivered all wanted records before `ends`.
  void end(const std::map<ShardKey, Offset>& ends);
  // The tail has ended. It must have delivered the last `count` wanted records before `ends`.
  void end_last(std::uint64_t count, const std::map<ShardKey, Offset>& ends);

  [[nodiscard]] const ReaderPositions& positions() const { return positions_; }

 private:
  using ShardPosition = ReaderPositions::ShardPosition;
  // Moves the tail forward to `offset`.
  void go_to(ShardKey shard, ShardPosition& position, Offset offset);
  void record_event(ShardKey shard, Tail tail);
  // Reports a violation and returns null if the tail does not read this shard.
  [[nodiscard]] ShardPosition* position_of(ShardKey shard);
  [[nodiscard]] Wanted asked(Wanted passing) const;
  void violation(const std::string& what);

  Workload& workload_;
  // The number of the tail in the history.
  const std::uint32_t number_;
  ReaderPositions positions_;
  const Wanted wanted_;
  // Records that this tail has delivered.
  std::uint64_t shown_ = 0;
  // Records between the ends of the gaps that it reported.
  std::uint64_t lost_ = 0;
  std::optional<WallTime> first_time_;
  std::map<ShardKey, Offset> firsts_;
};

}  // namespace lignum::jepsen
