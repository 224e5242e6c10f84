#pragma once

// The part of the history checker (linearizability_checker.h) that compares what readers saw, and
// what trims deleted, with the final log: the records of a shard at the end of a test run. A tail
// is a reader that follows a shard, possibly with a filter, and reports a gap for trimmed records.
// A record's append time is when the leader accepted it.

#include "jepsen/check/final_log.h"
#include "jepsen/check/history.h"
#include "jepsen/check/violation.h"

namespace lignum::jepsen {

// Adds kTrim violations to `found` for: a first retained offset (of a read, a tail's gap or a
// replica's final log) above all trims allowed at that time; a record reported as trimmed that was
// not below the first retained offset; a linearizable read from below a previously reported first
// retained offset.
void check_trims(const ShardHistory& history, Violations& found);

// Adds to `found`
//   under kMissed: a record that a tail wanted and skipped, or got without asking for it;
//   under kTime: two append times for one record; a record that is older than the one before it; a
//   search that did not find the first record at or after its time.
// Ignores trimmed records that no reader saw, and records whose append time is unknown.
void check_readers(const ShardHistory& history, const FinalLog& log, Violations& found);

}  // namespace lignum::jepsen
