#pragma once

// Feature levels: the numbers that say which formats a cluster may write, like Kafka's
// metadata.version (KIP-584). See docs/design/0050-feature-levels.md.
//
// A build reads every level from kFirstFeatureLevel to kMaxFeatureLevel, but writes only what the
// cluster's level allows. The level covers commands and their fields, state, all files of the data
// directory, messages between nodes, backups and cursors. It rises only with `logctl cluster
// finalize`.

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum {

using FeatureLevel = Id<struct FeatureLevelTag, std::uint32_t>;

// The level of version 1.0.
inline constexpr FeatureLevel kFirstFeatureLevel{1};
// Since version 1.1, the deletion of a stream may be conditional on its ID.
inline constexpr FeatureLevel kDeleteByIdLevel{2};
// Since version 1.1, a stream stores whether a Kafka client has created it.
inline constexpr FeatureLevel kStreamOriginLevel{2};
// Since version 1.1, a node can validate the settings of a stream or a user without storing them.
inline constexpr FeatureLevel kDryRunLevel{2};
// Since version 1.1, an administrator can choose a key.
inline constexpr FeatureLevel kChosenKeysLevel{2};
// Since version 1.1, a snapshot may send column files without expanding them.
inline constexpr FeatureLevel kColumnSnapshotsLevel{2};
// Since version 1.1, the pipeline of a stored rule may compute, assign and mask fields, and its
// functions may have conditions and units.
inline constexpr FeatureLevel kComputedFieldsLevel{2};
// Since version 1.1, the metadata can restrict who owns alert rules and who uses each receiver.
inline constexpr FeatureLevel kAlertRestrictionsLevel{2};
// Since version 1.1, an alert can send sample lines, keep firing, watch for silent sources, and use
// functions in its templates.
inline constexpr FeatureLevel kAlertExtensionsLevel{2};
// Since version 1.1, single sign-on stores when claims were issued, matches of domains, and a
// provider's authentication method and device client.
inline constexpr FeatureLevel kSsoExtensionsLevel{2};
// The nodes' retentions in a backup location (net/backup/repository.h).
inline constexpr FeatureLevel kRetentionMarkerLevel{2};
// FitnessReport (net/peer/fitness_report.h).
inline constexpr FeatureLevel kFitnessLevel{2};
// EvictionRequest::epoch (net/peer/peer_message.h).
inline constexpr FeatureLevel kEvictionEpochLevel{2};
// Since version 1.1, the metadata stores stream policies, saved searches, ingest rules, the markers
// of sets, and the viewers of alerts.
inline constexpr FeatureLevel kDocumentsLevel{2};
// Since version 1.1, a trim stores the append time of the last record that it deletes.
inline constexpr FeatureLevel kTrimTimesLevel{2};
// Since version 1.1, the series of a metric can expire, and the state of a rule stores what the
// rule has missed and its recent events.
inline constexpr FeatureLevel kRuleCoverageLevel{2};
// Since version 1.1, old records can leave the disks, and are then read from the backup location.
inline constexpr FeatureLevel kTieringLevel{2};
// Since version 1.1, a stream can let pushes avoid a dead shard.
inline constexpr FeatureLevel kDivertLevel{2};
// Since version 1.1, a data group remembers the shards that it has dropped.
inline constexpr FeatureLevel kPermanentDropsLevel{2};
// Since version 1.1, a node can be cordoned.
inline constexpr FeatureLevel kCordonsLevel{2};
// Since version 1.1, group 0 can have five voters. An older leader would remove two of them.
inline constexpr FeatureLevel kFiveVotersLevel{2};
// Since version 1.1, a group has a summary file and a file with the position of its scrubber.
inline constexpr FeatureLevel kRestartCachesLevel{2};
// Since version 1.1, the shards of a stream are placed in distinct groups.
inline constexpr FeatureLevel kDistinctGroupsLevel{2};
// Since version 1.1, the cluster adds data groups by itself, which a rollback could not undo.
inline constexpr FeatureLevel kGroupGrowthLevel{2};
// Since version 1.1, a deletion waits for a while, and can be undone meanwhile.
inline constexpr FeatureLevel kUndoLevel{2};
// Since version 1.1, the metadata stores the lowest disk limit for which records may be evicted.
inline constexpr FeatureLevel kAcceptedLimitLevel{2};
// Since version 1.1, column files have version 2, in which nested fields are split into columns.
inline constexpr FeatureLevel kSplitFieldsLevel{2};
// The highest level that this build supports. It rises with later releases, so a feature must check
// its own constant instead.
inline constexpr FeatureLevel kMaxFeatureLevel{2};
// Tests let a node support this level, so that it stands in for the next release.
inline constexpr FeatureLevel kTestFeatureLevel{kMaxFeatureLevel.value() + 1};

// Converts a protobuf field, in which the default of 0 means the first level.
[[nodiscard]] constexpr FeatureLevel stored_feature_level(std::uint32_t field) {
  return std::max(FeatureLevel(field), kFirstFeatureLevel);
}

// Returns the first version of Lignum that supports `level`, such as "1.0.0". It is stored beside
// the level, so that an older build can name the version that it lacks.
[[nodiscard]] std::string_view first_version_with(FeatureLevel level);

// Returns the kUnsupported error for `subject`, such as "the backup", whose `level` is above the
// `supported` one. `version` is the stored first_version_with(level), or empty if it is unknown.
[[nodiscard]] Error feature_level_error(std::string_view subject, FeatureLevel level,
                                        std::string_view version, FeatureLevel supported);

}  // namespace lignum
