#pragma once

// Copies one Raft group into a backup of format 2 (docs/design/0057-tiering.md), whose list names
// sublists instead of bundles (sublist.h).

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "net/backup/raft_group_backup.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::net {

// Unlike its base class, this one assumes that the old bundles may be the only copy of their
// records, and that they are too many to rewrite at once. It first copies the new records. It then
// visits one sublist at a time, repairs what the store has lost, and rewrites other bundles within
// a budget. A record that cannot be repaired keeps its place in the list, which is marked damaged.
class TieredGroupBackup final : public RaftGroupBackup {
 public:
  struct TierDeps {
    // Every new object contains it.
    WallTime version;
    // As in BackupOptions.
    std::size_t sublist_bundles = 0;
    std::uint64_t rewrite_bytes_min = 0;
    // Returns an object's modification time. kNotFound if it is missing or has changed.
    CopyableFunction<Result<WallTime>(const schema::ObjectName&)> confirm;
    // Receives each old sublist with its bundles.
    CopyableFunction<void(const schema::BundleRecord&, const Bundles&)> on_read;
    // Receives each bundle and damaged sublist of the new list that the store has.
    CopyableFunction<void(const schema::BundleRecord&)> need;
    // Receives the shards and the period of lost records, and the cause. Returns true if the
    // operator has accepted that loss.
    CopyableFunction<bool(const schema::BundleRecord&, const Error&)> on_loss;
  };
  TieredGroupBackup(const Deps& deps, TierDeps tier)
      : RaftGroupBackup(deps), tier_(std::move(tier)) {}

 private:
  // Bundles that are being written. The batches after `after` are still in memory.
  struct Draft {
    WallTime after;
    Bundles written{};
    std::vector<Entry> batches{};
    std::size_t bytes = 0;
    std::map<ShardKey, Offset> ends{};
  };

  [[nodiscard]] Result<void> extend(const schema::BundleList& last, const schema::GroupState& now,
                                    WallTime moment) override;
  [[nodiscard]] Result<void> copy_new(WallTime moment);

  // Adds the cluster's next page of batches to the draft, and returns where it ends.
  [[nodiscard]] Result<WallTime> fetch(Draft& draft, WallTime after, WallTime until,
                                       bool with_offloaded);
  [[nodiscard]] Result<void> add(Draft& draft, std::vector<Entry> batches);
  [[nodiscard]] Result<void> close(Draft& draft, WallTime until);
  // True if the cluster retains offsets of [end, first). Asks the cluster before it says so.
  [[nodiscard]] Result<bool> is_gap(ShardKey key, Offset end, Offset first);

  [[nodiscard]] Result<void> revise_sublist(schema::BundleRecord sublist);
  // Returns the bundles that replace `old`. Neither has entries for periods without records.
  [[nodiscard]] Result<Bundles> revise(const Bundles& old);
  [[nodiscard]] Result<void> revise(Draft& draft, schema::BundleRecord bundle, bool is_chosen);
  // True if the bundle should be rewritten and the budget allows it, which is then charged.
  [[nodiscard]] bool take_budget(const schema::BundleRecord& bundle, bool is_chosen);
  // Updates the object's modification time. Returns false if the store has lost it.
  [[nodiscard]] Result<bool> is_intact(schema::ObjectName& object);
  // Copies an unreadable bundle or sublist again from the cluster. If records are lost and the
  // operator has not accepted that, returns `old`, marked as damaged.
  [[nodiscard]] Result<Bundles> repair(schema::BundleRecord old, const Error& why);
  [[nodiscard]] Result<Bundles> copy_period(const schema::BundleRecord& old, bool with_offloaded);
  // Flags the retained records of `old` that `bundles` lack as lost. Returns the period of `old`
  // with those shards that have thereby lost more than before.
  schema::BundleRecord flag_lost(Bundles& bundles, const schema::BundleRecord& old) const;
  // Reports records that are missing before a bundle, because the log had lost them.
  [[nodiscard]] Result<void> report_gaps(schema::BundleRecord& bundle);

  // Adds bundles to the open sublist if they all fit, and otherwise to a new one.
  [[nodiscard]] Result<void> pack(const Bundles& bundles);
  [[nodiscard]] Result<void> close_sublist();
  // Records that an error in `result` is a failure of the store.
  template <class T>
  [[nodiscard]] Result<T> from_store(Result<T> result) {
    store_failed_ = !result;
    return result;
  }

  const TierDeps tier_;
  const BackupRepository::Origin origin_{.group = deps_.group, .tier_version = tier_.version};
  std::map<ShardKey, Offset> local_starts_;
  // The bytes that may still be rewritten. Erasures have their own budget, so that they do not wait
  // for the weeks that a new backup key may take.
  std::uint64_t rewrite_budget_ = 0;
  std::uint64_t erasure_budget_ = 0;
  // Each shard's last range in the revised bundles.
  std::map<ShardKey, schema::BundleShard> last_ranges_;
  // The sublist that follows list_.
  struct OpenSublist {
    Bundles bundles;
    ListCoverage covered;
    std::size_t bytes = 0;
    // Set if the store already has it.
    std::optional<schema::BundleRecord> stored;
  };
  OpenSublist open_;
  // A bundle that turns out too large is converted again in parts, so this limit follows the
  // compression of the last full one.
  std::size_t draft_bytes_max_ = deps_.bundle_bytes;
};

}  // namespace lignum::net
