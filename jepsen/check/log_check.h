#pragma once

// Checks the history of a run: can everything that clients and replicas saw come from one log per
// shard, so that each operation takes effect at one moment between its call and its reply?
//
// Sound, complete and linear: offsets have no gaps, so the final log gives the order of the
// appends, and no search is needed (order_sweep.h). violation.h lists the rules. Not checked:
// whether a run makes progress (the harness does that), and the contents of records beyond their
// identity (chain values cover them).
//
// Pure functions; the history is not changed. Needs about 30 bytes for each record of the log.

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

[[nodiscard]] CheckReport check_history(const History& history);

// Checks one shard. Shards are independent of each other.
[[nodiscard]] CheckReport check_shard(const ShardKey& key, const ShardHistory& history);

// Checks a shard whose group has halted for good: no offset ever had two different records, and no
// read returned a record that nobody appended. Whether all acknowledged records are still there
// cannot be checked, because the group no longer replies.
//
// Pure functions; linear in the number of records that were read.

// Reports violations of kRead (two clients read different records at one offset), kPhantom, and
// kDuplicate (a record at two offsets).
[[nodiscard]] CheckReport check_agreement(const ShardKey& key, const ShardHistory& history);

// Exit codes of check_command(), with the same meaning as for `jepsen sim`.
inline constexpr int kCheckClean = 0;
inline constexpr int kCheckUnusable = 2;  // no such file, no history, wrong arguments
inline constexpr int kCheckViolated = 3;

// `arguments` are those after "check": one file, or "-" for standard input. Prints the report to
// `out`, and errors about the file to `trouble`. Returns the exit code.
int check_command(std::span<const std::string> arguments, std::ostream& out, std::ostream& error);

// Returns what was checked, the number of violations of each rule, and a line for each violation
// with details. Ends with a line feed.
[[nodiscard]] std::string report_text(const CheckReport& report);

}  // namespace lignum::jepsen
