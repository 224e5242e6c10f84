#pragma once

// The text format of a history: everything that the clients and replicas of a test run observed
// (history.h). A run is saved in this format so that `jepsen check` can check it again.
//
// The first line is "lignum-history 1". Each further line is one operation, with its tokens
// separated by single spaces. Empty lines and lines that begin with "#" are ignored.
//
//   append SHARD RECORD COUNT CALL REPLY OUTCOME OFFSET EXPECTED ORDER
//       A batch of COUNT records: RECORD and those with the following sequence numbers. OUTCOME is
//       ok, failed (certainly not in the log), unknown, or mismatch (a conditional append was
//       refused because the shard's next offset was not EXPECTED). OFFSET is the offset of RECORD
//       for ok, and the shard's next offset for mismatch. OFFSET and EXPECTED are "-" if absent.
//       ORDER is in-order if the client's appends must take effect in sequence order (an idempotent
//       producer), and otherwise none.
//   read SHARD CLIENT CALL REPLY FROM END RECORDS
//       A read that returned RECORDS from offset FROM on. END is the first uncommitted offset that
//       a linearizable read reported, and otherwise "-".
//   trimmed SHARD CLIENT CALL REPLY FROM FIRST_RETAINED
//       A read from FROM that failed because the records below FIRST_RETAINED had been deleted.
//   tail SHARD CLIENT AT start FROM [FILTER]
//   tail SHARD CLIENT AT records FROM [FILTER] RECORDS
//   tail SHARD CLIENT AT gap|begin|pass|end FROM TO [FILTER]
//       An event of a tail, which is a reader that follows the shard:
//         start    the application moved the tail to offset FROM
//         records  the tail delivered RECORDS from offset FROM on
//         gap      the tail reported that the records in [FROM, TO) had been deleted
//         begin    the tail began at TO, because no retained record before TO matches FILTER
//         pass     the tail skipped to TO, because no record in [FROM, TO) matches FILTER
//         end      the tail ended at FROM, because no record in [FROM, TO) matches FILTER
//       FILTER is "only:LABELS,SINCE,UNTIL,CALLED", four decimal numbers. A record matches if its
//       label is in the bit mask LABELS, its append time is in [SINCE, UNTIL), and the CALL of its
//       append is later than CALLED. Without FILTER, every record matches.
//   trim SHARD AT START                 from AT on, records below START may be deleted
//   watermark SHARD REPLICA AT END      a replica reported that the records below END are committed
//   chain SHARD OBSERVER END HASH       the hash of all records below END, as 32 hexadecimal digits
//   label SHARD RECORD LABEL
//       Gives the record a label, which models a log level: one of 32 bits, written as its decimal
//       value (1, 2, 4 ...). A record without such a line has the label 1.
//   stamp SHARD OBSERVER FROM COUNT TIME      the append time of COUNT records from offset FROM on
//   search SHARD CLIENT TIME START END FOUND exact|early
//       A search in the offsets [START, END) for the first record appended at or after TIME. FOUND
//       is its offset, or "-" if there is none. "early" means that FOUND is allowed to be too low,
//       because a part of the log could not be read.
//   log SHARD REPLICA START RECORDS     a replica's log at the end of the run, from offset START on
//
// SHARD is STREAM/SHARD, as two numbers. CLIENT and REPLICA are numbers, and OBSERVER is either.
//
// CALL and REPLY are the moments at which an operation was called and returned, and AT is the
// moment of an event. A moment is an integer reading of the run's clock, in any unit; "always"
// (before the run); or "never" (not by the end of the run). TIME, SINCE and UNTIL are append times,
// at which a leader accepted records, in microseconds since 1970.
//
// A RECORD is CLIENT.SEQUENCE, the client that appended it and that client's sequence number, or
// "?" if the record is unreadable. RECORDS is a space-separated list of them, possibly empty, in
// which "3.7+2" stands for 3.7, 3.8 and 3.9. For example:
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
// The most records that write_history() puts in one "log" line. A longer log takes several lines.
inline constexpr std::size_t kHistoryLogLineRecordsMax = 4096;

// Write errors are reported through the state of `out`.
void write_history(std::ostream& out, const History& history);

// Fails with kInvalidArgument, naming the first line that cannot be parsed.
[[nodiscard]] Result<History> read_history(std::istream& in);

}  // namespace lignum::jepsen
