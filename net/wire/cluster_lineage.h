#pragma once

// Which cluster has taken the place of which other one (docs/design/0018-backup.md). Pure.
//
// The id of a cluster is 16 random bytes. A cluster that is restored in the place of another one
// gets an id that shows this, so clients and nodes need nothing but the two ids:
//
//     the first 6 bytes of the old id | "LGN" | time of the restore: microseconds, 7 bytes,
//     big-endian

#include <string>
#include <string_view>

#include "raft/base/types.h"

namespace lignum::net {

// Returns the id of a cluster that takes the place of `old` (16 bytes; CHECKed) at the time `now`.
// It replaces `old` even if the clock is wrong.
[[nodiscard]] std::string successor_id(std::string_view old, TimeUs now);

// True if the cluster `newer` has taken the place of `older`, directly or after other restores. Of
// two restores of one cluster the later one replaces the earlier one. False for invalid ids.
[[nodiscard]] bool replaces(std::string_view newer, std::string_view older);

}  // namespace lignum::net
