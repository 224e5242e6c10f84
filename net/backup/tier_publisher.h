#pragma once

// The part of a backup that concerns the cluster's tier (docs/design/0057-tiering.md): whether the
// store is that tier, what has been lost from it, and the publication of its new objects.

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "net/backup/backup_job.h"
#include "net/backup/backup_step.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/object_inventory.h"
#include "net/backup/raft_group_backup.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// Serves one attempt of a backup, which calls locate(), then claim() once it has read the groups,
// and publish() for each group that it has copied. The order of their requests keeps a concurrent
// expiry from deleting a published object (invariant E11). Not thread-safe, and blocks.
class TierPublisher {
 public:
  // The references must outlive the publisher. It sets the format of `outcome.backup` and whether
  // it is published, and adds warnings and losses.
  struct Deps {
    ClusterReader& cluster;
    BackupRepository& repository;
    ObjectInventory& objects;
    const BackupOptions& options;
    BackupResult& outcome;
  };
  explicit TierPublisher(const Deps& deps) : deps_(deps) {}

  // Chooses the format, and decides whether the store is the cluster's tier. Fails if it must be,
  // but the nodes cannot read it.
  [[nodiscard]] Result<void> locate(const ClusterReader::Cluster& info);
  // True if the backup has format 2. If it does not publish, it is an independent copy.
  [[nodiscard]] bool is_tiered() const { return record().format() > kFirstBackupFormat; }
  [[nodiscard]] bool publishes() const { return record().published(); }
  [[nodiscard]] bool had_marker() const { return had_marker_; }
  // Returns the tier version for the new objects of a group whose sublists are `tier`.
  [[nodiscard]] std::int64_t version_of(const schema::BundleList& tier) const;

  // The groups that could be read.
  struct Group {
    const schema::GroupState& state;
    const schema::BundleList& tier;
  };
  using Groups = std::map<GroupId, Group>;
  // The newest readable backup in the store, under any signature: a clone may have another token.
  struct Newest {
    // Empty if there is none.
    std::string name;
    schema::BackupRecord backup;
  };
  // Compares the decision of locate() with the groups' sublists, looks for a fork, and writes the
  // marker. `newest` must have been read before the groups. This backup's name will have a time of
  // at least `name_time`.
  [[nodiscard]] Result<void> claim(const Groups& groups, const Newest& newest, WallTime name_time);

  // The records that a copy of a group could not read.
  struct Damage {
    // Describes the first of them. It names no stream, because a BackupRecord is not encrypted.
    std::string summary;
    // Those that the operator may give up.
    BackupLosses losses;
  };
  void set_stream_names(std::map<std::uint64_t, std::string> names) {
    stream_names_ = std::move(names);
  }
  // As TierDeps::on_loss. A loss that is not accepted is added to `damage`.
  bool on_loss(GroupId group, const schema::BundleRecord& lost, const Error& cause, Damage& damage);

  // Replaces the group's sublists `old` by the copied ones. A failure is noted in `copied.missing`,
  // which makes the backup incomplete. If another backup has published meanwhile, and
  // `may_restart`, this one starts again.
  [[nodiscard]] BackupStep<void> publish(const schema::BundleList& old,
                                         RaftGroupBackup::Copied& copied, bool may_restart);

 private:
  [[nodiscard]] const schema::BackupRecord& record() const { return deps_.outcome.backup; }
  // Marks the tier as forked if a group lacks a publication that the store knows of. This must
  // precede the backup's own publications, after which the tier versions no longer show it.
  [[nodiscard]] Result<void> detect_fork(const Groups& groups, const Newest& newest,
                                         WallTime name_time);
  [[nodiscard]] Result<bool> has_missed(const Groups& groups, const schema::BackupRecord& backup);
  // Fails if records are offloaded, the store has none of their objects, and that is not accepted.
  [[nodiscard]] Result<void> check_not_elsewhere(const schema::ObjectName& sublist,
                                                 const Newest& newest);

  const Deps deps_;
  bool had_marker_ = false;
  // Why the store cannot be the tier.
  Result<void> probed_;
  std::map<std::uint64_t, std::string> stream_names_;
};

}  // namespace lignum::net
