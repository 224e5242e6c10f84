#pragma once

// The objects in the backup location on which a data group depends (docs/design/0057-tiering.md).
//
// A bundle is an object with the group's batches of a period, and a sublist is an object that lists
// consecutive bundles. A backup *publishes* sublists to the group. The group may then *offload*
// their records, that is, remove them from its disks.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/offset_set.h"
#include "storage/node/state_store.h"

namespace lignum::schema {
class BundleRecord;
class PublishBundles;
}  // namespace lignum::schema

namespace lignum::server {

// The record of a sublist. It is immutable, so it may be kept and passed to other threads.
using SublistPtr = std::shared_ptr<const schema::BundleRecord>;

// The offsets [first, end) of one shard in one sublist. Some of them may be trimmed, or still
// local.
struct TierRange {
  Offset first;
  Offset end;
  // The size of the batches, including trimmed ones before `first`.
  std::uint64_t bytes = 0;
  // Append time of the record before `end`, or if that is unknown, the end of the sublist's period.
  WallTime last_append{};
  SublistPtr sublist;
};

// The published sublists of a data group. Part of ShardState, and called on its thread.
//
//     "u"                      the version, a big-endian i64; absent before the first publication
//     "u" + after_us (i64)     BundleRecord
class TierTable {
 public:
  // Limit for the ranges of all shards; each takes about 150 bytes of memory.
  static constexpr std::size_t kRangesMax = 500'000;

  // The append time of the last publication; 0 if there was none.
  [[nodiscard]] WallTime version() const { return version_; }
  // Oldest first. Their periods do not overlap.
  [[nodiscard]] const std::vector<SublistPtr>& sublists() const { return sublists_; }
  // Returns the shard's ranges that end above `from`, ascending. Valid until the next publication.
  [[nodiscard]] std::span<const TierRange> ranges(ShardKey key, Offset from = Offset()) const;

  // Both return the first offset from `from` on that no sublist has. The second one disregards
  // the sublists that are marked as damaged.
  [[nodiscard]] Offset covered_until(ShardKey key, Offset from) const;
  [[nodiscard]] Offset intact_until(ShardKey key, Offset from) const;
  // Estimates the size of these records, as if those of a range were equally large. For reports.
  [[nodiscard]] std::uint64_t estimate_bytes(ShardKey key, OffsetRange offsets) const;

  // Returns the table after a publication whose entry has the append time `now`. The errors are
  // those of ShardState::check_publish(), which also compares the result with the shards.
  [[nodiscard]] Result<TierTable> with(const schema::PublishBundles& command, WallTime now) const;

  // As in StateMachine. The keys sort after all others of ShardState.
  [[nodiscard]] static bool owns_key(std::string_view key) { return key.starts_with('u'); }
  void take_changes(std::vector<storage::StateWrite>& writes);
  void for_each(const CopyableFunction<void(std::string_view, std::string_view)>& visit) const;
  [[nodiscard]] Result<void> restore(std::string_view key, std::string_view value);

 private:
  // Returns false unless the sublist is valid and follows the others. The table is unusable then.
  [[nodiscard]] bool append(const SublistPtr& sublist);

  WallTime version_{};
  std::vector<SublistPtr> sublists_;
  std::map<ShardKey, std::vector<TierRange>> ranges_;
  std::size_t range_count_ = 0;
  // The pairs that have changed since take_changes(). A deleted one has no value.
  std::map<std::string, std::optional<std::string>> changes_;
};

}  // namespace lignum::server
