#pragma once

// The linearizability checker, which the simulator and the tests with real processes run at their
// end. It decides whether a history, everything that clients and replicas saw, is consistent with
// one log per shard, in which each operation takes effect atomically between its call and its
// reply.
//
// The check is sound, complete and runs in linear time: offsets are dense, so the final log gives
// the order of the appends and no search is needed (real_time_order_check.h). violation.h lists the
// invariants. It does not check liveness (the harness does) or the contents of records beyond their
// identity (hash chain values cover them).
//
// All functions are pure. Needs about 30 bytes per record in the log.

#include <cstdint>
#include <ostream>
#include <span>
#include <string>

#include "jepsen/check/history.h"
#include "jepsen/check/violation.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

struct CheckReport {
  Violations violations;
  std::uint64_t shards = 0;
  // Operations of clients: appends, reads, events of tails.
  std::uint64_t operations = 0;
  // Records in the final logs, including trimmed ones.
  std::uint64_t records = 0;

  [[nodiscard]] bool clean() const { return violations.empty(); }
};

// Checks every shard of the history.
[[nodiscard]] CheckReport check_history(const History& history);

// Checks one shard. Shards are independent of each other.
[[nodiscard]] CheckReport check_shard(const ShardKey& key, const ShardHistory& history);

// Checks a shard whose group has halted permanently: no offset ever held two different records, and
// no read returned a record that was never appended. Durability of acknowledged records cannot be
// checked, because the group no longer replies. Linear in the number of records read.

// A weaker check for a shard whose Raft group has stopped permanently, for example on corruption:
// no offset ever held two different records, and no read returned a record that was never appended.
// Durability of acknowledged records cannot be checked, because the group no longer replies. Linear
// in the number of records read.
//
// Reports violations of kRead (two clients read different records at one offset), kPhantom, and
// kDuplicate (a record at two offsets).
[[nodiscard]] CheckReport check_agreement(const ShardKey& key, const ShardHistory& history);

// Exit codes of check_command(), with the same meaning as for `jepsen sim`.
inline constexpr int kCheckClean = 0;
inline constexpr int kCheckUnusable = 2;  // no such file, no history, wrong arguments
inline constexpr int kCheckViolated = 3;

// Implements `jepsen check`. `arguments` are those after "check": one file, or "-" for standard
// input. Prints the report to `out` and input errors to `error`. Returns the exit code.
int check_command(std::span<const std::string> arguments, std::ostream& out, std::ostream& error);

// Formats what was checked, the number of violations per invariant, and one line per retained
// violation. Ends with a newline.
[[nodiscard]] std::string report_text(const CheckReport& report);

}  // namespace lignum::jepsen
