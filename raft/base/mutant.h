#pragma once

// Mutants: deliberate bugs that show whether the tests would notice a real one.
//
// Where a known kind of bug could be, the product calls mutant(...) to ask whether to behave as if
// it were there. In ordinary builds the result is a constant false and costs nothing. In a build
// with LIGNUM_MUTANTS (the preset `mutants`) one of them can be switched on in a process: by
// `jepsen sim --mutant NAME`, or for unit tests by the environment variable LIGNUM_MUTANT.
// mutant_list.h describes each mutant and the checks that should notice it.
//
// The mutant is set before anything else runs; then any thread may read it.

#include <cstdint>

namespace lignum {

// In the order of mutant_list.h.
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
  kDamagedReplicaVotes,
  kReadWithoutQuorum,
  kReadBeforeOwnCommit,
  kReadByOldAnswers,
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
  kDamageTakenForTornTail,
  kEvidenceIgnored,
  kUnverifiedRead,
  kDuplicateAccepted,
  kInFlightForgotten,
  kUnknownProducerIsNew,
  kEvictedProducerIsNew,
  kEvictionsNotKept,
  kSessionsNotInImage,
  kSessionsNotCheckpointed,
  kExpectedOffsetOfApplied,
  kTrimGoesBack,
  kWaiterByIndexOnly,
  kPersistedBeforeFlush,
  kHardStateLeftBehind,
  kAppliedBeforeFlush,
  kRefusalNotConfirmed,
  kAdmissionBeforeNoOp,
  kReadBeforeApplied,
  kUnknownCalledFailed,
  kRetryUnderNewNumber,
  kLostSessionTakesAFreshId,
  kClientCallsUnknownFailed,
  kTailJumpsAGap,
  kReaderMovesTime,
  kClosesByOwnClock,
  kAgeByStamps,
  kClockBelievedAtOnce,
  kOneClockIsEnough,
  kGapAgesAll,
  kFilterWantsWholeBatches,
  kTimeSearchPassesByEqual,
  kTimeSearchPassesByASegment,
  kFilterEndsAtOthers,
  kCursorForgetsTheBatch,
  kCursorRepeatsTheBatch,
  kMergeDoesNotWait,
  kCursorSkipsWhatIsQueued,
  kClosedByWhatIsProposed,
  kParkedReadsLeak,
  kFilteredReadEndsTooFar,
  kRestoredCatalogueNotServed,
  kProducersWaitForEver,
  kRestoredTimeForgotten,
  kRestoredStampsForgotten,
  kRetentionNotKept,
  kQueuedBytesLeak,
  kRepairFillsWithAHole,
  kRepairEndsAtCommit,
  kReplicaKeepsItsName,
  kFilesDeletedUnasked,
  kSuccessorNotAwaited,
  kLeaveNotConfirmed,
  kLostDiskKeepsItsName,
  kRightsNotChecked,
  kBackupStateAfterMoment,
  kBackupMomentTooEarly,
  kBackupTimeNotClosed,
  kBackupTrustsTheStore,
  kExpiryForgetsOlderBackups,
  kRestoreWritesBootstrap,
  kRestoreUnmarksEarly,
  kRestoreSkipsCutBatch,
  kSealedShardAdmits,
  kProducersStayBehind,
  kSentTooEarly,
  kSectionTakenTwice,
  kTakenAtOwnTime,
  kSealedShardClosesTime,
  kUnlistedSectionDropped,
  kEmptySectionDropped,
  kNewestTrimsFirst,
};

#ifdef LIGNUM_MUTANTS
inline constexpr bool kMutantsBuilt = true;
// The mutant that is switched on. Initially the one that LIGNUM_MUTANT names, which must exist
// (CHECKed).
[[nodiscard]] Mutant& selected_mutant();
[[nodiscard]] inline bool mutant(Mutant which) { return selected_mutant() == which; }
#else
inline constexpr bool kMutantsBuilt = false;
[[nodiscard]] constexpr bool mutant(Mutant) { return false; }
#endif

}  // namespace lignum
