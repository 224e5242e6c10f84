#pragma once

// The text format of a history, one operation per line, so that a run can be saved and checked
// again.
//
//   lignum-history 1
//   append 1/0 3.7 2 100 180 ok 41 - in-order    value, records, call, reply, outcome, offset,
//                                                expected offset, ordering guarantee
//   read 1/0 9 190 220 38 43 3.5+1 4.0 3.7+1     client, call, reply, from, end, records
//   trimmed 1/0 9 190 220 3 30                   client, call, reply, from, first retained
//   tail 1/0 5 230 records 41 3.7+1              client, time, event (start, records, gap, begin,
//                                                pass, end), from, then the records, or the end
//                                                of the gap or skipped range
//   trim 1/0 always 30                           time, start
//   watermark 1/0 2 240 43                       replica, time, end
//   chain 1/0 2 43 00112233445566778899aabbccddeeff     observer, end, hash (high half first)
//   label 1/0 3.7 512                            record, its label
//   stamp 1/0 9 41 2 1700000                     observer, from, records, append time
//   search 1/0 9 1700000 30 43 41 exact          client, append time, start, end, found, "exact" or
//                                                "early"
//   log 1/0 2 30 5.0+7 3.5+1 4.0 3.7+1           replica, start, records
//
// The second token is stream/shard. A record is client.sequence, and "+N" means that the next N
// records of that client follow; "?" is an unreadable record. "-" stands for an unknown value,
// "never" and "always" for kNever and kAlways. For a filtered tail, the token
// "only:LABELS,SINCE,UNTIL,CALLED" with the fields of Wanted follows the offsets. Shards may be
// interleaved; the lines of one shard must be in the order that history.h requires. Empty lines and
// lines that begin with "#" are ignored. Not thread-safe.

#include <cstddef>
#include <istream>
#include <ostream>

#include "jepsen/check/history.h"
#include "raft/base/error.h"

namespace lignum::jepsen {

inline constexpr std::size_t kHistoryLineBytesMax = std::size_t{16} << 20;
// A longer log is written in several lines.
inline constexpr std::size_t kHistoryLogLineRecordsMax = 4096;

// Write errors are reported through the state of `out`.
void write_history(std::ostream& out, const History& history);

// Fails with kInvalidArgument, naming the first line that cannot be parsed.
[[nodiscard]] Result<History> read_history(std::istream& in);

}  // namespace lignum::jepsen
