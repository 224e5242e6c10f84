#pragma once

// The first stage of the history checker (linearizability_checker.h). Reconstructs the final log of
// a shard, its records at the end of a test run, from the logs of its replicas, and finds the
// append that wrote each record. A history is everything that the clients and replicas of the run
// observed, and a Value is the unique ID of a record.
//
// All later checks use this log, so it is checked first: the replicas agree; every record was
// appended exactly once, by an append that was not refused; acknowledged records are at their
// acknowledged offsets; batches are complete. Trimmed records are filled in from acknowledgements
// and reads. Runs in linear time: an acknowledgement gives the position of its records, and only
// the remaining records are searched for.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/check/violation.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// The final log of a shard.
struct FinalLog {
  static constexpr std::uint32_t kNoOwner = std::numeric_limits<std::uint32_t>::max();

  // Indexed by offset, from 0. kUnknownValue for trimmed records that no client saw.
  std::vector<Value> values;
  // By offset: the index in history.appends() of the append that wrote the record, or kNoOwner.
  std::vector<std::uint32_t> owners;

  [[nodiscard]] std::size_t size() const { return values.size(); }
  // Returns false for an offset inside a batch, because the log never ended there.
  [[nodiscard]] bool may_end_at(std::size_t end) const {
    return end == 0 || end >= size() || owners[end] == kNoOwner || owners[end - 1] != owners[end];
  }
};

// Builds the log. Adds violations of kHistory, kAgreement, kHole, kPhantom, kDuplicate, kAborted,
// kLost, kOffset, kAtomic and kConditional to `found`.
[[nodiscard]] FinalLog read_final_log(const ShardHistory& history, Violations& found);

}  // namespace lignum::jepsen
