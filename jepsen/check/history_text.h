#pragma once

// The text format of a history: everything that the clients and replicas of a test run observed
// (history.h). A run is saved in this format so that `jepsen check` can check it again.
//
// The first line is "lignum-history 1". Each further line is one operation, with its tokens
// separated by single spaces. Empty lines and lines that begin with "#" are ignored.
//
//   append SHARD RECORD COUNT CALL REPLY OUTCOME OFFSET EXPECTED ORDER
//       A batch of COUNT records, of which RECORD is the first. OUTCOME is ok, failed, mismatch or
//       unknown. OFFSET is the offset in the reply, and EXPECTED that of a conditional append; each
//       may be "-". ORDER is in-order for an idempotent producer, and otherwise none.
//   read SHARD CLIENT CALL REPLY FROM END RECORDS
//       END is the log end that a linearizable read reported, and otherwise "-".
//   trimmed SHARD CLIENT CALL REPLY FROM FIRST_RETAINED
//       A read that failed because FROM had been deleted.
//   tail SHARD CLIENT AT start FROM [FILTER]
//   tail SHARD CLIENT AT records FROM [FILTER] RECORDS
//   tail SHARD CLIENT AT gap|begin|pass|end FROM TO [FILTER]
//       An event (TailEvent) of a reader that follows the shard. FILTER is
//       "only:LABELS,SINCE,UNTIL,CALLED", with the fields of Wanted as decimal numbers.
//   trim SHARD AT START                 from AT on, records below START may be deleted
//   watermark SHARD REPLICA AT END      a replica reported that the records below END are committed
//   chain SHARD OBSERVER END HASH       the hash of all records below END, as 32 hexadecimal digits
//   label SHARD RECORD LABEL            the bit, as a decimal number, by which filters select it
//   stamp SHARD OBSERVER FROM COUNT TIME      the append time of COUNT records from offset FROM on
//   search SHARD CLIENT TIME START END FOUND exact|early
//       A search in [START, END) for the first record appended at or after TIME. FOUND is its
//       offset, or "-". "early" means that the result is allowed to be too early.
//   log SHARD REPLICA START RECORDS     a replica's log at the end of the run, from offset START on
//
// SHARD is STREAM/SHARD, as two numbers. CLIENT and REPLICA are numbers, and OBSERVER is either.
// CALL, REPLY and AT are readings of the run's clock: an integer, "never" or "always". TIME is in
// microseconds since 1970. A RECORD is CLIENT.SEQUENCE, or "?" if it is unreadable. RECORDS is a
// list of them, in which "3.7+2" stands for 3.7, 3.8 and 3.9. For example:
//
//   lignum-history 1
//   append 1/0 3.0 2 100 180 ok 0 - in-order
//   read 1/0 9 190 220 0 2 3.0+1
//   log 1/0 1 0 3.0+1
//
// Lines may be in any order, except that the events of one tail, the watermarks of one replica and
// the log lines of one replica must each keep their order.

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
