#pragma once

// Keeps compactions from ending while a backup runs (docs/design/0046-compaction.md). The end of a
// compaction deletes records that the backup may not have copied yet, and their replacements are
// later than its cutoff time.

#include <cstdint>
#include <set>

#include "net/backup/cluster_reader.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// The Raft groups whose compactions one backup has paused. A pause is best effort: it expires, and
// a new leader does not know of it. The backup then notices the missing records, and starts again.
// Blocks.
class CompactionPauses {
 public:
  static constexpr Duration kDuration = 5 * kMinute;
  // The backup has no clock. So many replies have up to 32 MiB, so the pauses last at any rate
  // above 110 KiB/s.
  static constexpr int kRepliesPerRenewal = 8;

  // `cluster` must outlive this object. `holder` is BackupOptions::pause_holder.
  CompactionPauses(ClusterReader& cluster, std::uint32_t holder)
      : cluster_(cluster), holder_(holder) {}
  CompactionPauses(const CompactionPauses&) = delete;
  CompactionPauses& operator=(const CompactionPauses&) = delete;
  ~CompactionPauses() {
    while (!groups_.empty()) resume(*groups_.begin());
  }

  void pause(GroupId group) {
    if (cluster_.pause_compaction(group, holder_, kDuration)) groups_.insert(group);
  }
  void resume(GroupId group) {
    if (groups_.erase(group) > 0) static_cast<void>(cluster_.pause_compaction(group, holder_, {}));
  }
  // Call this after each reply with batches.
  void on_reply() {
    if (++replies_ % kRepliesPerRenewal != 0) return;
    // A group that is unavailable would delay every renewal.
    std::erase_if(groups_, [this](GroupId group) {
      return !cluster_.pause_compaction(group, holder_, kDuration);
    });
  }

 private:
  ClusterReader& cluster_;
  std::set<GroupId> groups_;
  const std::uint32_t holder_;
  int replies_ = 0;
};

}  // namespace lignum::net
