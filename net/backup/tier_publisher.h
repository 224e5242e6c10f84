#pragma once

// The part of a backup that concerns the cluster's tier (docs/design/0057-tiering.md): whether the
// store is that tier, what has been lost from it, and the publication of its new objects.

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "net/backup/backup_job.h"
#include "net/backup/backup_step.h"
#include "net/backup/cluster_reader.h"
#include "net/backup/object_inventory.h"
#include "net/backup/raft_group_backup.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "net/proto/tier_head.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::net {

// Serves one attempt of a backup, which calls locate(), then claim() once it has read the groups,
// publish() for each group that it has copied, and put_head(). The order of their requests keeps a
// concurrent expiry from deleting a published object (invariant E11). Not thread-safe, and blocks.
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
  // Returns the tier version for the new objects of a group whose sublists are `tier`.
  [[nodiscard]] std::int64_t version_of(const schema::BundleList& tier) const;

  // The groups that could be read.
  struct Group {
    const schema::GroupState& state;
    const schema::BundleList& tier;
  };
  using Groups = std::map<GroupId, Group>;
  // Compares the decision of locate() with the groups' sublists, and writes the marker and the
  // head. `info` must have been read after the groups. Fails with kOtherHistory if another copy of
  // the cluster owns the tier. `is_independent`: the newest backup in the store was not published.
  [[nodiscard]] Result<void> claim(const Groups& groups, const ClusterReader::Cluster& info,
                                   bool is_independent);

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
  // Records the publications in the head, which shuts out every copy of the cluster that lacks
  // them.
  [[nodiscard]] Result<void> put_head();

 private:
  [[nodiscard]] const schema::BackupRecord& record() const { return deps_.outcome.backup; }
  // Fails unless the head in the store may have been written by this history of the cluster.
  [[nodiscard]] Result<void> check_owner(const Groups& groups, const schema::TierHead& own) const;
  // Fails if records are offloaded, the store has none of their objects, and that is not accepted.
  [[nodiscard]] Result<void> check_not_elsewhere(const schema::ObjectName& sublist,
                                                 bool is_independent);

  const Deps deps_;
  // The head as locate() has found it, and as this backup writes it.
  std::optional<std::string> stored_head_;
  schema::TierHead head_;
  // Why the store cannot be the tier.
  Result<void> probed_;
  std::map<std::uint64_t, std::string> stream_names_;
};

}  // namespace lignum::net
