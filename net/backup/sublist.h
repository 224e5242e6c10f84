#pragma once

// The two levels of a group's list in backup format 2. A sublist is an object that lists
// consecutive bundles. The group's list, like its replicated state, has one record for each
// sublist, so it stays small however many bundles there are. The functions here are pure.

#include <cstddef>
#include <span>
#include <vector>

#include "net/backup/bundle.h"
#include "net/proto/backup.pb.h"
#include "raft/entry.h"

namespace lignum::net {

// A sublist is closed at this many bundles, or at this encoded size.
inline constexpr std::size_t kSublistBundles = 256;
inline constexpr std::size_t kSublistBytes = std::size_t{4} << 20;
// A group refuses to publish a list with more ranges than this (TierTable::kRangesMax).
inline constexpr std::size_t kTierRangesMax = 500'000;

// True if `record` names a sublist, and not a bundle.
[[nodiscard]] inline bool is_sublist(const schema::BundleRecord& record) {
  return record.has_copy();
}

[[nodiscard]] inline bool is_same_record(const schema::BundleRecord& one,
                                         const schema::BundleRecord& other) {
  return one.SerializeAsString() == other.SerializeAsString();
}

// Returns the objects that `record` itself names: a bundle and its sidecar, or both copies of a
// sublist.
[[nodiscard]] std::vector<schema::ObjectName> objects_of(const schema::BundleRecord& record);

// Returns the number of shard ranges in the entries of `list`.
[[nodiscard]] std::size_t count_ranges(const schema::BundleList& list);

// Returns the ranges of a bundle of `batches`, with their event times and levels.
[[nodiscard]] BundleShards column_bundle_ranges(std::span<const Entry> batches);

// Returns the times and the merged ranges of consecutive `bundles`, as a record without objects.
// There must be at least one. A shard's range begins after its last gap.
[[nodiscard]] schema::BundleRecord merge_bundles(std::span<const schema::BundleRecord> bundles);

}  // namespace lignum::net
