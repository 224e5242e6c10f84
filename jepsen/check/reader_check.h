#pragma once

// Checks what readers saw, and what trims deleted, against the final log.

#include "jepsen/check/final_log.h"
#include "jepsen/check/history.h"
#include "jepsen/check/violation.h"

namespace lignum::jepsen {

// Adds violations of kTrim to `found`: a first kept offset (of a read, a tail's gap or a replica's
// final log) above all trims allowed by then; a record reported as trimmed that was not below the
// first kept offset; a linearizable read from below a first kept offset that was reported earlier.
void check_trims(const ShardHistory& history, Violations& found);

// Adds to `found`
//   under kMissed: a record that a tail wanted and skipped, or got without asking for it;
//   under kTime: two append times for one record; a record that is older than the one before it; a
//   search that did not find the first record at or after its time.
// Ignores trimmed records that no reader saw, and records whose append time is unknown.
void check_readers(const ShardHistory& history, const FinalLog& log, Violations& found);

}  // namespace lignum::jepsen
