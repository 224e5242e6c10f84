#pragma once

// The checks that notice the bugs of mutant_list.h, by what a run says where one fails.

#include <array>
#include <string_view>

#include "jepsen/mutants/mutant.h"

namespace lignum {

// A line of the list.
struct MutantLine {
  Mutant mutant = Mutant::kNone;
  std::string_view name;
  std::string_view place;  // file and function that contain it
  std::string_view bug;    // what it does wrong
  // The checks that notice it; any of them may be first. Unused places are empty.
  std::array<std::string_view, 3> killers;
};

// What a run says where a check fails: a piece of the sentence, with "#" for each number.
namespace killers {
// Of the promises that are watched at every step (jepsen/sim/checker/safety_checks.cc).
inline constexpr std::string_view kVoteNotOnDisk = "in term #, which is not on its disk";
inline constexpr std::string_view kVoteForgotten = "forgot that it voted for";
inline constexpr std::string_view kVotedForLess = "before its own, which ends in";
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
inline constexpr std::string_view kOtherLog = "is another than that of another replica";
inline constexpr std::string_view kOtherMembers =
    "its members are others than those of another replica";
inline constexpr std::string_view kAckNotOnDisk =
    "acknowledged (#, #), which its disk does not hold";
inline constexpr std::string_view kAckNotOfLeader = "which is not in the log of its leader";
inline constexpr std::string_view kAckLost = "and it has acknowledged";
inline constexpr std::string_view kAppliedNotOnDisk =
    "applied (#, #), which its disk does not hold";
inline constexpr std::string_view kAppliedUnflushed = "applied what it has not flushed";
inline constexpr std::string_view kFalselyDurable = "durable, which its log does not hold";
inline constexpr std::string_view kCorruptWithoutCause = "group #: is damaged";
inline constexpr std::string_view kStatesDiverge =
    "have applied entry # and came to different states";
inline constexpr std::string_view kClosedDiffers = "and closed different times";
inline constexpr std::string_view kClosedOutOfOrder =
    "which is not between those of its neighbours";
// Of clusters that decide where their replicas lie (jepsen/sim/workload/placement_workload.cc).
inline constexpr std::string_view kFewerVoters = "voters, and it had";
inline constexpr std::string_view kDeletedMember = "has deleted its replica of group #, which is";
// Of starts, and of the end of a run (jepsen/sim/run.cc, nemesis/log_corruption.cc).
inline constexpr std::string_view kLeftOver = "though nobody asks for anything";
inline constexpr std::string_view kHarmlessStart = "for damaged, and nothing has damaged them";
inline constexpr std::string_view kCorruptionStays = "its log is still damaged";
inline constexpr std::string_view kStatesDiffer = "and came to different states";
inline constexpr std::string_view kOffsetsJump = "offset # follows where # should";
// Of the history (jepsen/check/violation.h).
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
// Of tails, as they show their records (jepsen/sim/checker/tail_order_checker.cc,
// resuming_reader.cc).
inline constexpr std::string_view kTailOrder = "is out of order: # of shard";
inline constexpr std::string_view kTailProtocol = "a tail ended with protocol";
// Of records with a known age, under clocks that go astray
// (jepsen/sim/workload/retention_workload.cc).
inline constexpr std::string_view kYoungDeleted = "retention has deleted a record after # ms";
inline constexpr std::string_view kTailStands = "a tail stands still";
inline constexpr std::string_view kTimeMoved = "a reader has moved the time of a group";
// Of a user whose rights change (jepsen/sim/workload/auth_workload.cc).
inline constexpr std::string_view kForbidden = "and node # knew that it had no right to it";
// Of shards that move (jepsen/sim/workload/move_workload.cc).
inline constexpr std::string_view kSection = "section # of shard";
inline constexpr std::string_view kSectionsDiffer = "and the catalogue do not agree on section";
// Of backups (jepsen/sim/workload/backup_workload.cc).
inline constexpr std::string_view kBackupLacks = "a backup lacks records";
inline constexpr std::string_view kBackupUnusable = "a backup cannot be restored";
inline constexpr std::string_view kHalfRestored = "a node starts from half of a restore";
// Of CHECKs of the product, by their functions.
inline constexpr std::string_view kRestoreForward = "LogView::restore";
inline constexpr std::string_view kRetiredInOrder = "Admission::retire";
}  // namespace killers

}  // namespace lignum
