#pragma once

// Cluster lineage: determines whether a cluster that was restored from a backup replaces another
// one (docs/design/0018-backup.md). Clients and nodes use these pure functions when they meet an
// unexpected cluster id.
//
// A cluster id is 16 random bytes. A cluster that is restored to replace another one gets an id
// that encodes this, so clients and nodes only need to compare the two ids:
//
//     first 6 bytes of the old id | "LGN" | restore time (microseconds, 7 bytes, big-endian)

#include <string>
#include <string_view>

#include "raft/base/time.h"

namespace lignum::net {

// Returns the id of a cluster that replaces `old` (16 bytes; CHECKed) at time `now`. The result
// supersedes `old` even if the clock is wrong.
[[nodiscard]] std::string successor_id(std::string_view old, WallTime now);

// True if the cluster `newer` replaces `older`, directly or through intermediate restores. If a
// cluster is restored twice, the later restore replaces the earlier one. False for invalid ids.
[[nodiscard]] bool replaces(std::string_view newer, std::string_view older);

}  // namespace lignum::net
