#pragma once

// Copies one group into a backup: GroupCopy, and its check that each shard continues.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "net/client/backup/bundle.h"
#include "net/client/backup/cluster_reader.h"
#include "net/client/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::net {

// Follows the shards of a group from the last backup to the moment of the next one.
//
//     last backup          state read before the moment           moment
//     offset and chain --- batches --- offset and chain --- batches --- ends()
//
// The chain of the last backup, continued over the copied batches, must meet the chain that the
// group states: then the store has the same records as the group. If records between the two were
// deleted, the chain begins with the one that the group states.
class ShardChainTracker {
 public:
  // `last` is the state in the last backup, or an empty one. `now` was read from the group.
  ShardChainTracker(const schema::GroupState& last, const schema::GroupState& now);

  // Adds a batch that was appended after the last backup. By append time.
  void add(const Entry& batch);
  // Returns each shard as it is after the last batch, with the start that it had in `now`.
  [[nodiscard]] std::map<ShardKey, schema::ShardEnd> ends() const;
  // A shard whose chain did not meet: the group has other records than the last backup, or replicas
  // differ.
  [[nodiscard]] const std::optional<ShardKey>& differs() const { return differs_; }

 private:
  struct Step {
    Offset next;
    // Empty: not known.
    std::optional<Hash128> chain = Hash128{};
    TimeUs last_append = 0;
    schema::ShardEnd stated{};
  };
  void meet(ShardKey key, Step& step);

  std::map<ShardKey, Step> steps_;
  std::optional<ShardKey> differs_;
};

// Copies the records of one group into a backup.
//
// Takes over the bundles of the last backup and copies the time that they do not cover. A bundle is
// copied again if the store has lost it, if less than half of it is still needed, or if it is one
// of many small ones. Used once.
class GroupCopy {
 public:
  struct Deps {
    ClusterReader& cluster;
    BackupRepository& repository;
    GroupId group;
    // False if the store has lost a bundle of the last backup.
    std::function<bool(const schema::ObjectName&)> is_there;
    // A bundle ends when its batches have so many bytes.
    std::size_t bundle_bytes = 0;
    // Called after each request with what it has returned. An error ends the copy.
    std::function<Result<void>(std::uint64_t records, std::uint64_t bytes)> progress;
    // Called now and then with the list so far, and at the end if much was copied.
    std::function<Result<void>(const schema::BundleList&)> keep;
  };
  explicit GroupCopy(const Deps& deps) : deps_(deps) {}

  // What is known of the group in the last backup. Empty if there was none.
  struct Last {
    schema::BundleList list;
    schema::GroupState state;
  };
  struct Copied {
    schema::BundleList list;
    // `now` with the offsets at the moment.
    schema::GroupState state;
    // Records that neither the cluster nor the last backup has. Empty: none.
    std::string missing;
    // A stream was deleted before its records were copied. `missing` says so.
    bool overtaken = false;
    // For the operator.
    std::vector<std::string> warnings;
  };
  // Copies everything up to `moment`. `now` was read from the group before that. kOtherHistory if
  // the group has other records than the last backup: copy it without `last`.
  [[nodiscard]] Result<Copied> copy(const Last& last, const schema::GroupState& now, TimeUs moment);
  // Set if copy() failed because of the store.
  [[nodiscard]] bool store_failed() const { return store_failed_; }

 private:
  using Bundles = std::vector<schema::BundleRecord>;
  // Bytes of a bundle that belong to records that still exist.
  [[nodiscard]] std::uint64_t live_bytes(const schema::BundleRecord& bundle) const;
  // Which bundles are copied again.
  [[nodiscard]] std::vector<bool> choose(const schema::BundleList& last) const;
  [[nodiscard]] Result<Bundles> copy_range(TimeUs after, TimeUs until);
  [[nodiscard]] Result<schema::BundleRecord> put(BundleWriter writer, TimeUs after, TimeUs until);
  [[nodiscard]] Result<void> keep(const Bundles& bundles);
  // Copies the time of `old` again. Returns `old` if the cluster has lost records of it.
  [[nodiscard]] Result<Bundles> copy_again(const Bundles& old);
  [[nodiscard]] bool has_all(const Bundles& bundles, const Bundles& old) const;
  void append(const schema::BundleRecord& bundle);
  // Reads the present starts of the shards.
  [[nodiscard]] Result<void> read_starts();
  // kOtherHistory if the group lacks the newest batch of `last` that it should still have. Two
  // histories of a log that have a batch in common also have all earlier ones.
  [[nodiscard]] Result<void> check_newest_batch(const schema::BundleList& last);
  // kOtherHistory if the list has records that the group does not have.
  [[nodiscard]] Result<void> check_history() const;
  // Compares the list with the ends of the shards.
  [[nodiscard]] Result<void> settle(Copied& copied);

  const Deps deps_;
  // First offsets of the shards that exist.
  std::map<ShardKey, Offset> starts_;
  ShardChainTracker walk_{schema::GroupState(), schema::GroupState()};
  // Batches after this are new to the store.
  TimeUs known_until_ = 0;
  schema::BundleList list_;
  std::vector<std::string> warnings_;
  std::size_t bundles_since_saved_ = 0;
  bool store_failed_ = false;
};

}  // namespace lignum::net
