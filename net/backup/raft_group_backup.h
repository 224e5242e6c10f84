#pragma once

// Copies one Raft group into a backup for make_backup(), and verifies that each of its shards
// continues the previous backup. The store is the object store that holds the backups. The records
// are stored in bundles: objects that hold the group's compressed batches for one range of append
// times, the times at which the leader accepted them. A backup contains the records appended up to
// its cutoff time. A group's state (schema::GroupState) holds the contents of its state machine
// and, for each shard, the offset range and a running hash.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "net/backup/bundle.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/offset_set.h"

namespace lignum::net {

// A bundle mixes the streams of a group, so it outlives those with a short retention. It is
// rewritten without their records once it has this age, and thus at most this often.
inline constexpr Duration kDeletedRecordsAgeMax = 30 * kDay;

// Returns the append time up to which the list has its group's records.
[[nodiscard]] WallTime end_of(const schema::BundleList& list);

// Tracks the hash chains of a group's shards from the previous backup to the cutoff time of the new
// one.
//
//     last backup          state read before the cutoff           cutoff
//     offset and chain --- batches --- offset and chain --- batches --- ends()
//
// The previous backup's chain, extended over the copied batches, must match the chain that the
// group reports. This proves that the store has the same records as the group. If records in
// between were deleted or erased, the chain restarts from the group's value.
class ShardChainTracker {
 public:
  // `last` is the group's state in the last backup; default-constructed for a first backup. `now`
  // is the state that was read from the live group before the cutoff.
  ShardChainTracker(const schema::GroupState& last, const schema::GroupState& now);

  // Adds a batch appended after the last backup. Batches must be added in append time order.
  void add(const Entry& batch);
  // Returns each shard's state after the last batch, with its start offset from `now`.
  [[nodiscard]] std::map<ShardKey, schema::ShardEnd> ends() const;
  // Returns a shard whose chain did not match, or nullopt. A mismatch means that the group has
  // diverged from the last backup, or its replicas differ.
  [[nodiscard]] const std::optional<ShardKey>& differs() const { return differs_; }

 private:
  // The position that the copy has reached in one shard.
  struct Step {
    Offset next;
    // The hash chain before the offset `next`; nullopt if unknown.
    std::optional<Hash128> chain = Hash128{};
    WallTime last_append{};
    // The end of the shard as the group reported it.
    schema::ShardEnd stated{};
  };
  // If the copy has reached the reported end of the shard, compares the two chains and adopts the
  // reported one.
  void meet(ShardKey key, Step& step);

  std::map<ShardKey, Step> steps_;
  std::optional<ShardKey> differs_;
};

// Copies the records of one group into a backup.
//
// Reuses the bundles of the last backup and copies the time ranges that they do not cover. A bundle
// is copied again if the store has lost it, if less than half of it belongs to records that the
// cluster still retains, if records in it were erased since it was written, if it is old and holds
// deleted records, or if it is one of many small bundles. Call copy() only once per object.
class RaftGroupBackup {
 public:
  using Bundles = BackupRepository::Bundles;
  struct Deps {
    ClusterReader& cluster;
    BackupRepository& repository;
    GroupId group;
    // Returns false if the store has lost the named bundle of the last backup.
    CopyableFunction<bool(const schema::ObjectName&)> object_exists;
    // A bundle is closed once its batches reach this size.
    std::size_t bundle_bytes = 0;
    // Called after each request with the amount read. An error aborts the copy.
    CopyableFunction<Result<void>(std::uint64_t records, std::uint64_t bytes)> progress;
    // Saves the list of bundles copied so far, so that an interrupted backup can resume. Called
    // periodically, and at the end of a large copy.
    CopyableFunction<Result<void>(const schema::BundleList&)> keep;
    // As ClusterReader::State::has_compacted_shards.
    bool has_compacted_shards = false;
    // The time of the store.
    WallTime now{};
  };
  explicit RaftGroupBackup(const Deps& deps) : deps_(deps) {}
  RaftGroupBackup(const RaftGroupBackup&) = delete;
  RaftGroupBackup& operator=(const RaftGroupBackup&) = delete;
  virtual ~RaftGroupBackup() = default;

  // The group's bundles and state in the last backup. Default-constructed if there was no backup.
  struct Last {
    schema::BundleList list;
    schema::GroupState state;
    // True if the list comes from the group itself, so that it cannot be of another history.
    bool is_published = false;
  };
  // The group's bundles and state in the new backup.
  struct Copied {
    schema::BundleList list;
    // The state that was passed to copy() as `now`, with the offsets advanced to the cutoff time.
    schema::GroupState state;
    // Describes records that neither the cluster nor the last backup has. An empty string if there
    // are none.
    std::string missing;
    // True if a stream was deleted or compacted before its records were copied. A compaction is
    // reported in `missing`, and a deletion in `deleted`.
    bool overtaken = false;
    // Messages for the operator.
    std::vector<std::string> warnings;
    std::set<StreamId> deleted{};
  };
  // Copies everything up to the cutoff time `moment`. `now` is the group's state, and must have
  // been read before the cutoff. Fails with kOtherHistory if the group has diverged from the last
  // backup; the caller then retries with a default-constructed `last`.
  [[nodiscard]] Result<Copied> copy(const Last& last, const schema::GroupState& now,
                                    WallTime moment);
  // True if copy() failed because of the store rather than the cluster.
  [[nodiscard]] bool store_failed() const { return store_failed_; }

 protected:
  // The checkpoint interval, and thus the work lost to an interruption: a fixed number of bundles
  // plus a fraction of the list.
  static constexpr std::size_t kSaveAfterBundles = 16;
  static constexpr std::size_t kSaveAfterFraction = 16;
  // In format 2, a batch counts toward the size of its bundle with this much more than its bytes.
  static constexpr std::size_t kBatchFrameBytes = 160;

  [[nodiscard]] static std::uint64_t bytes_of(const schema::BundleRecord& bundle);
  [[nodiscard]] static bool has_lost_records(const schema::BundleRecord& bundle);
  [[nodiscard]] static schema::BundleRecord empty_bundle(WallTime after, WallTime until);
  [[nodiscard]] static Result<void> other_records(ShardKey shard);

  // Builds list_ up to `moment`. The arguments are those of copy().
  [[nodiscard]] virtual Result<void> extend(const schema::BundleList& last,
                                            const schema::GroupState& now, WallTime moment);
  // Returns the shard's first retained offset, or the greatest offset if it does not exist.
  [[nodiscard]] Offset start_of(ShardKey key) const;
  // True if the bundle lists an offset that is retained.
  [[nodiscard]] bool is_live(const schema::BundleRecord& bundle) const;
  [[nodiscard]] bool is_small(const schema::BundleRecord& bundle) const;
  void warn_of_erased_records(std::string_view remedy, std::string_view kind = "erased");
  // Bytes of a bundle that belong to records that still exist.
  [[nodiscard]] std::uint64_t live_bytes(const schema::BundleRecord& bundle) const;
  // Returns how many offsets of this part of a bundle are erased.
  [[nodiscard]] std::uint64_t count_erased(const schema::BundleShard& shard) const;
  // True if records of the bundle were erased after it was written.
  [[nodiscard]] bool holds_erased_records(const schema::BundleRecord& bundle) const;
  // True if the bundle holds deleted records, and has reached kDeletedRecordsAgeMax.
  [[nodiscard]] bool is_overdue(const schema::BundleRecord& bundle) const;
  // Selects the bundles to copy again.
  [[nodiscard]] std::vector<bool> choose(const schema::BundleList& last) const;
  // Replaces the erased records of a batch by placeholders. If the other records no longer fit into
  // a batch, replaces them too and adds a warning.
  [[nodiscard]] Result<void> hide_erased(Entry& batch);
  [[nodiscard]] Result<Bundles> copy_range(WallTime after, WallTime until);
  [[nodiscard]] Result<schema::BundleRecord> put(BundleWriter writer, WallTime after,
                                                 WallTime until);
  [[nodiscard]] Result<void> keep(const Bundles& bundles);
  // Copies the time range of `old` again. Returns `old` if the cluster has lost some of its
  // records.
  [[nodiscard]] Result<Bundles> copy_again(const Bundles& old);
  [[nodiscard]] bool has_all(const Bundles& bundles, const Bundles& old) const;
  void append(const schema::BundleRecord& bundle);
  // Appends the bundles of the last backup to list_. Those that choose() selects are copied again,
  // and those whose records have all been deleted are replaced by empty ones.
  [[nodiscard]] Result<void> carry_over(const schema::BundleList& last);
  // Reads the shards' current start offsets.
  [[nodiscard]] Result<void> read_starts();
  // Fails with kOtherHistory if the group lacks the newest batch of `last` that it should still
  // have. Two histories of a log that have a batch in common also have all earlier ones.
  [[nodiscard]] Result<void> check_newest_batch(const schema::BundleList& last);
  // Fails with kOtherHistory if list_ has records that the group does not have.
  [[nodiscard]] Result<void> check_history() const;
  // True if a compaction has deleted records of the shard that the backup may lack. Needs current
  // start offsets. `covered`: the backup has all offsets of `end`.
  [[nodiscard]] bool lost_to_compaction(ShardKey key, const schema::ShardEnd& end,
                                        bool covered) const;
  // Compares the list with the ends of the shards.
  [[nodiscard]] Result<void> settle(Copied& copied);

  const Deps deps_;
  // First offsets of the shards that exist.
  std::map<ShardKey, Offset> starts_;
  // The erased offsets of the shards that have some, as of the state that the backup records.
  std::map<ShardKey, OffsetSet> erased_;
  ShardChainTracker chain_tracker_{schema::GroupState(), schema::GroupState()};
  // Batches after this are new to the store.
  WallTime known_until_;
  schema::BundleList list_;
  std::vector<std::string> warnings_;
  std::size_t bundles_since_saved_ = 0;
  bool store_failed_ = false;
};

}  // namespace lignum::net
