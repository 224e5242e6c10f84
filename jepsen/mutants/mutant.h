#pragma once

// Mutants: deliberate bugs that show whether the tests would notice a real one.
//
// The CMake preset `mutants` applies jepsen/mutants/patches/ to a copy of the product sources (see
// apply.py). Patched code calls mutant(...) to decide whether to exhibit a bug. A process enables
// at most one, with `jepsen sim --mutant NAME` or the environment variable LIGNUM_MUTANT. In other
// builds only the test harness includes this header, and mutant(...) is always false. mutant_list.h
// describes each mutant and the checks that should notice it.
//
// The mutant is selected at startup, before any other code runs; afterwards any thread may read the
// selection.

#include <cstdint>

namespace lignum {

// One value for each deliberate bug, in the order of mutant_list.h, which describes them. Each name
// states the faulty behavior: with kVoteBeforeFlush, a replica sends its vote before the vote is
// durable. kNone selects no bug.
enum class Mutant : std::uint8_t {
  kNone,
  kVoteBeforeFlush,
  kOwnVoteBeforeFlush,
  kVoteByIndexOnly,
  kVoteByDurableLog,
  kPreVoteCountsAsVote,
  kVoteWithoutOldMajority,
  kHalfIsAMajority,
  kCommitOldTerm,
  kLeaderCountsUnflushed,
  kLeaderCountedTwice,
  kCommitOnOwnFlush,
  kCommitOneTooFar,
  kLearnerCountsForCommit,
  kCommitWithoutOldMajority,
  kFollowerOvercommit,
  kHeartbeatOvercommit,
  kMatchFallsOnReject,
  kStaleFlushCounts,
  kAckBeforeFlush,
  kAckOwnLastIndex,
  kTruncateWithoutConflict,
  kPreviousTermIgnored,
  kStaleLeaderAccepted,
  kConfigurationNotRolledBack,
  kSnapshotKeepsConflictingTail,
  kSnapshotDropsMatchingTail,
  kSnapshotBelowCommit,
  kCorruptReplicaVotes,
  kReadWithoutQuorum,
  kReadBeforeOwnCommit,
  kReadByStaleReplies,
  kJointLeftUncommitted,
  kLogNotSynced,
  kSealedTailNotSynced,
  kManifestRenameNotSynced,
  kTruncationNotRecorded,
  kCacheSurvivesTruncation,
  kHardStateNotSynced,
  kVoteLostAtRestart,
  kOlderHardStateWins,
  kStaleCopyWins,
  kTornPayloadAccepted,
  kCorruptionTakenForTornTail,
  kEvidenceIgnored,
  kUnverifiedRead,
  kDuplicateAccepted,
  kInFlightForgotten,
  kUnknownProducerIsNew,
  kEvictedProducerIsNew,
  kEvictionsNotPersisted,
  kProducerStateNotInSnapshot,
  kProducerStateNotCheckpointed,
  kExpectedOffsetOfApplied,
  kTrimGoesBack,
  kWaiterByIndexOnly,
  kPersistedBeforeFlush,
  kHardStateNotSaved,
  kAppliedBeforeFlush,
  kRefusalNotConfirmed,
  kAdmissionBeforeNoOp,
  kReadBeforeApplied,
  kUnknownCalledFailed,
  kRetryUnderNewNumber,
  kLostProducerNotFenced,
  kClientCallsUnknownFailed,
  kTailJumpsAGap,
  kReaderMovesTime,
  kClosesByOwnClock,
  kAgeByAppendTime,
  kClockTrustedAtOnce,
  kOneClockIsEnough,
  kGapAgesAll,
  kFilterWantsWholeBatches,
  kTimeSearchSkipsEqual,
  kTimeSearchSkipsSegment,
  kFilterEndsAtOthers,
  kCursorForgetsTheBatch,
  kCursorRepeatsTheBatch,
  kMergeDoesNotWait,
  kCursorSkipsWhatIsQueued,
  kClosedByWhatIsProposed,
  kParkedReadsLeak,
  kFilteredReadEndsTooFar,
  kRestoredMetadataNotServed,
  kProducersWaitForever,
  kRestoredTimeForgotten,
  kRestoredAppendTimeForgotten,
  kRetentionNotPersisted,
  kQueuedBytesLeak,
  kRepairFillsWithAHole,
  kRepairEndsAtCommit,
  kReplicaReusesIncarnation,
  kReplicaDeletedBeforeRemoval,
  kSuccessorNotAwaited,
  kLeaveNotConfirmed,
  kLostDiskReusesIncarnation,
  kPermissionsNotChecked,
  kProduceCallsUnknownRefused,
  kBusyGroupRefusesProduce,
  kFetchSkipsOlderSections,
  kSyncBeforeStored,
  kAssignmentBeforeStored,
  kShardGivenBeforeReleased,
  kFencedMemberCommits,
  kOffsetAckedBeforeStored,
  kBackupStateAfterCutoff,
  kBackupCutoffTooEarly,
  kBackupTimeNotClosed,
  kBackupTrustsTheStore,
  kExpiryForgetsOlderBackups,
  kRestoreWritesBootstrap,
  kRestoreCompletesEarly,
  kRestoreSkipsCutBatch,
  kCompactionEndsEarly,
  kCompactionSkipsUnread,
  kYoungTombstoneDropped,
  kStaleReplicaServesTable,
  kBackupOvertakenSilently,
  kRestoreDropsCompactedLog,
  kSealedShardAdmits,
  kProducerStateNotMoved,
  kSentTooEarly,
  kSectionTakenTwice,
  kTakenAtOwnTime,
  kSealedShardClosesTime,
  kUnlistedSectionDropped,
  kEmptySectionDropped,
  kNewestTrimsFirst,
  kAddedShardOpensEarly,
  kAnnouncementIgnored,
  kKeysMoveAtOnce,
  kSilentPeerIsEmpty,
  kServesWhileForming,
  kReadyWithoutReplicas,
  kSenderLevelIgnored,
  kLevelUsedBeforeStored,
  kFinalizesWithOldNode,
  kPurgeSkipsCompressed,
  kBacklogCountsAsLive,
  kRewriteEvicts,
  kStagingStaysPlain,
  kCompactionCopyCountsAsLive,
  kDeadBytesCountAsLive,
  kEvictionIgnoresAge,
  kReservationLeaks,
  kPurgeForgetsProgress,
};

#ifdef LIGNUM_MUTANTS
// True in the build that contains the patches.
inline constexpr bool kMutantsBuilt = true;
// Returns the mutant that is switched on; assign to the reference to select another. Initially it
// is the one that LIGNUM_MUTANT names. An unknown name aborts the process.
[[nodiscard]] Mutant& selected_mutant();
// True if the bug `which` is switched on.
[[nodiscard]] inline bool mutant(Mutant which) { return selected_mutant() == which; }
#else
inline constexpr bool kMutantsBuilt = false;
[[nodiscard]] constexpr bool mutant(Mutant) { return false; }
#endif

}  // namespace lignum
