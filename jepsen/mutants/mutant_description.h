#pragma once

// The entry type of mutant_list.h, and the checks that its entries refer to. A mutant is a
// deliberate bug that can be switched on to test the tests (mutant.h); a check "kills" a mutant if
// the check fails while the mutant is on. `jepsen sim --mutants` recognizes each check by a
// fragment of its failure message.

#include <array>
#include <cstdint>
#include <string_view>

#include "jepsen/mutants/mutant.h"

namespace lignum {

// The description of one mutant.
struct MutantDescription {
  Mutant mutant = Mutant::kNone;
  std::string_view name;
  std::string_view place;  // file and function that contain it
  std::string_view bug;    // what it does wrong
  // The checks that detect it; any of them may fail first. Unused elements are empty.
  std::array<std::string_view, 3> killers{};
  // A seed that has detected it, or 0. It is tried first, but may fail to detect it once the
  // simulation has changed.
  std::uint64_t seed = 0;
  // For a bug that the simulator reaches rarely or never: the directed test that detects it. The
  // simulator then runs only `seed`, and need not detect the bug.
  std::string_view test{};
  // The search runs only the scenario with small disks, as `jepsen sim --lifecycle` does.
  bool lifecycle = false;
  // Every run of the search has a tier, as with `jepsen sim --tier`.
  bool tier = false;
};

// Each constant is a substring of a failure message, with "#" in place of each number.
namespace killers {
// Invariants checked at every step (jepsen/sim/checker/safety_checks.cc).
inline constexpr std::string_view kVoteNotOnDisk = "in term #, which is not on its disk";
inline constexpr std::string_view kVoteForgotten = "forgot that it voted for";
inline constexpr std::string_view kVotedForLess = "although its own log is newer and ends in";
inline constexpr std::string_view kWithoutVotes = "without the votes of a majority";
inline constexpr std::string_view kTwoLeaders = "leads term #, which node";
inline constexpr std::string_view kLeaderLacksCommitted = "without entry #, which is committed";
inline constexpr std::string_view kTermWentBack = "its term went back";
inline constexpr std::string_view kEarlierTermCounted =
    "a leader committed entries of an earlier term by their count";
inline constexpr std::string_view kCommittedByFew = "without a majority";
inline constexpr std::string_view kCommittedOnFewDisks = "is committed, and on the disks of";
inline constexpr std::string_view kMatchForgotten = "forgot that node # holds entry";
inline constexpr std::string_view kJointLeft = "left a joint membership that is not committed";
inline constexpr std::string_view kOtherApplied = "where another replica applied an entry";
inline constexpr std::string_view kOtherLog = "differs from that of another replica";
inline constexpr std::string_view kOtherMembers =
    "its members differ from those of another replica";
inline constexpr std::string_view kAckNotOnDisk =
    "acknowledged (#, #), which its disk does not hold";
inline constexpr std::string_view kAckNotOfLeader = "which is not in the log of its leader";
inline constexpr std::string_view kAckLost = "and it has acknowledged";
inline constexpr std::string_view kAppliedNotOnDisk =
    "applied (#, #), which its disk does not hold";
inline constexpr std::string_view kAppliedUnflushed = "applied what it has not flushed";
inline constexpr std::string_view kFalselyDurable = "as durable, but its log does not hold it";
inline constexpr std::string_view kCorruptWithoutCause = "group #: is corrupt";
inline constexpr std::string_view kStatesDiverge =
    "have applied entry # and came to different states";
inline constexpr std::string_view kClosedDiffers = "and closed different times";
inline constexpr std::string_view kClosedOutOfOrder =
    "which is not between those of its neighbours";
// Replica placement (jepsen/sim/workload/placement_workload.cc).
inline constexpr std::string_view kFewerVoters = "voters, and it had";
inline constexpr std::string_view kDeletedMember = "has deleted its replica of group #, which is";
// Node startup and the end of a run (jepsen/sim/run.cc, nemesis/log_corruption.cc).
inline constexpr std::string_view kLeftOver = "although no request is pending";
inline constexpr std::string_view kHarmlessStart = "as corrupt, but no corruption was injected";
inline constexpr std::string_view kCorruptionStays = "its log is still corrupt";
inline constexpr std::string_view kStatesDiffer = "and came to different states";
inline constexpr std::string_view kOffsetsJump = "found offset # instead of #";
// The history checker (jepsen/check/violation.h).
inline constexpr std::string_view kAgreement = "agreement: shard";
inline constexpr std::string_view kPhantom = "phantom: shard";
inline constexpr std::string_view kDuplicate = "duplicate: shard";
inline constexpr std::string_view kAborted = "aborted: shard";
inline constexpr std::string_view kLost = "lost: shard";
inline constexpr std::string_view kOffset = "offset: shard";
inline constexpr std::string_view kConditional = "conditional: shard";
inline constexpr std::string_view kRead = "read: shard";
inline constexpr std::string_view kOrder = "order: shard";
inline constexpr std::string_view kSession = "session: shard";
inline constexpr std::string_view kTail = "tail: shard";
inline constexpr std::string_view kTrim = "trim: shard";
inline constexpr std::string_view kMissed = "missed: shard";
inline constexpr std::string_view kTime = "time: shard";
// Tail delivery (jepsen/sim/checker/tail_order_checker.cc, workload/resuming_reader.cc).
inline constexpr std::string_view kTailOrder = "is out of order: # of shard";
inline constexpr std::string_view kTailProtocol = "a tail ended with protocol";
// Retention under clock skew (jepsen/sim/workload/retention_workload.cc).
inline constexpr std::string_view kYoungDeleted = "retention has deleted a record after # ms";
inline constexpr std::string_view kTailStands = "a tail is stalled";
inline constexpr std::string_view kTimeMoved = "a reader has moved the time of a group";
// Compaction (jepsen/sim/checker/table_checker.cc).
inline constexpr std::string_view kTable = "table: shard";
// Authorization (jepsen/sim/workload/auth_workload.cc).
inline constexpr std::string_view kForbidden = "although node # knew that it lacked permission";
// Kafka clients (jepsen/sim/checker/owner_checker.cc, workload/deletion_workload.cc).
inline constexpr std::string_view kAssignmentNotStored = "owner: an assignment was not stored";
inline constexpr std::string_view kTwoOwners = "owner: two members hold";
inline constexpr std::string_view kCommitLost = "owner: a commit is lost";
inline constexpr std::string_view kFetchMisses = "Fetch misses what was acknowledged";

// Shard moves (jepsen/sim/workload/shard_move_workload.cc).
inline constexpr std::string_view kSection = "section # of shard";
inline constexpr std::string_view kSectionsDiffer = "and the cluster metadata disagree on section";
// Added shards (jepsen/sim/workload/growth_workload.cc).
inline constexpr std::string_view kKeyOrder = "key-order: ";
// Upgrades (jepsen/sim/workload/upgrade_workload.cc).
inline constexpr std::string_view kCommandAboveLevel = "has a command of the next level";
inline constexpr std::string_view kLevelNotStored = "uses the next level";
inline constexpr std::string_view kFinalizedTooEarly = "the cluster was finalized, but";
// Erasing (jepsen/sim/run.cc).
inline constexpr std::string_view kErasedOnDisk = "still has an erased record";
// Backups (jepsen/sim/workload/backup_workload.cc).
inline constexpr std::string_view kBackupLacks = "a backup lacks records";
inline constexpr std::string_view kBackupUnusable = "a backup cannot be restored";
inline constexpr std::string_view kHalfRestored = "a node starts from half of a restore";
// Startup from a list of peers (jepsen/sim/nemesis/bootstrap_scenario.cc).
inline constexpr std::string_view kSecondCluster = "a node has created a second cluster";
inline constexpr std::string_view kTwoClusters = "two clusters have acknowledged requests";
inline constexpr std::string_view kReadyTooEarly = "all nodes were ready, but group";
// Small disks (jepsen/sim/nemesis/lifecycle_scenario.h).
inline constexpr std::string_view kCause = "cause: ";
inline constexpr std::string_view kLedger = "ledger: ";
inline constexpr std::string_view kRecovers = "recovers: ";
inline constexpr std::string_view kRests = "rests: ";
// The tier (jepsen/sim/checker/tier_checker.h), and its readers.
inline constexpr std::string_view kCoverage = "coverage: ";
inline constexpr std::string_view kDeletion = "deletion: ";
inline constexpr std::string_view kFencing = "fencing: ";
inline constexpr std::string_view kFalseGap = "a node reports a gap";
inline constexpr std::string_view kErasedReturned = "returns the erased record";
// Product CHECKs, identified by function name.
inline constexpr std::string_view kRestoreForward = "LogView::restore";
inline constexpr std::string_view kRetiredInOrder = "Admission::retire";
}  // namespace killers

}  // namespace lignum
