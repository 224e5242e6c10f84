#pragma once

// Checks that the object store keeps the records that have left the disks of a simulated cluster
// (docs/design/0057-tiering.md).

#include <map>
#include <set>
#include <string>
#include <vector>

#include "jepsen/sim/env/memory_store.h"
#include "jepsen/sim/env/world.h"
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_job.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/offset_set.h"

namespace lignum::jepsen {

// Each violation names its check:
//
//   coverage  every object that a committed state names exists, and the bundles among them contain
//             every offloaded offset
//   deletion  no request deletes an object that a committed state or a retained backup names
//   fencing   a backup after which objects expire has advanced every tier version, and no object
//             that it has listed and left out is ever published. The grace period would hide most
//             such errors from the other checks
//   garbage   once the earlier backups have expired, no other object remains
//
// The checker keeps a mirror of the store, which only put() and remove() change. An object that a
// fault has destroyed is still in the mirror, so whatever the mirror lacks was deleted, or never
// written, by the code under test. Offsets are taken from the decoded bundles, not from the lists.
class TierChecker {
 public:
  // `store` must be empty, and outlive this object. `cluster` is the name of the directory.
  TierChecker(World& world, MemoryStore& store, std::string cluster, net::BackupKeys keys);
  TierChecker(const TierChecker&) = delete;
  TierChecker& operator=(const TierChecker&) = delete;

  // Checks the state of a replica that has applied the entries up to `applied`. A lagging replica
  // is ignored, because it may rightly name objects that have since been deleted. Returns false
  // if the state is not new.
  bool observe(GroupId group, Index applied, const server::TierTable& tier,
               const std::map<ShardKey, server::Shard>& shards);
  using Versions = std::map<GroupId, WallTime>;
  [[nodiscard]] const Versions& versions() const { return versions_; }
  // Call between a backup and its expiry. `before` is versions() from before the backup began.
  void on_backup(const net::BackupResult& result, const Versions& before);

  // Describes an object that was written before the store's current time and that nothing names, or
  // returns an empty text.
  [[nodiscard]] std::string find_garbage() const;
  // Returns the batches of all published bundles.
  [[nodiscard]] Result<std::vector<Entry>> published_batches();
  [[nodiscard]] bool is_bundle(const std::string& object) const {
    return bundles_.contains(object);
  }
  [[nodiscard]] const MemoryStore& mirror() const { return mirror_; }
  // Reads from the mirror.
  [[nodiscard]] net::BackupRepository& repository() { return repository_; }

 private:
  // Full names of objects in the store.
  using Names = std::set<std::string>;
  struct Contents {
    Names names{};
    // In the order of the batches.
    std::map<ShardKey, std::vector<OffsetRange>> offsets{};
    void add(ShardKey key, OffsetRange range);
    void add(const Contents& later);
  };
  struct Group {
    Index applied{};
    std::vector<server::SublistPtr> sublists{};
    Contents contents{};
  };

  [[nodiscard]] std::string path_of(const schema::ObjectName& object) const;
  // Adds a bundle, or a sublist with its bundles.
  [[nodiscard]] Result<void> collect(GroupId group, const schema::BundleRecord& record,
                                     Contents& out);
  [[nodiscard]] Result<Contents> decode(GroupId group, const schema::BundleRecord& record);
  [[nodiscard]] Result<void> load_published(GroupId id, Group& group);
  // Nothing that `backup` names may be deleted while the file `path` exists.
  void protect(const std::string& path, const schema::BackupRecord& backup);
  void check_fencing(const net::BackupResult& result, const Versions& before);
  // Each describes what names the object, or returns an empty text.
  [[nodiscard]] std::string state_naming(const std::string& object) const;
  [[nodiscard]] std::string anything_naming(const std::string& object) const;
  void on_event(MemoryStore::Event event, const std::string& object);

  World& world_;
  const MemoryStore& store_;
  MemoryStore mirror_;
  net::BackupRepository repository_;
  std::map<GroupId, Group> groups_;
  Versions versions_;
  // The objects that an expiry may delete at any time.
  Names expirable_;
  Names bundles_;
  // By the full name of the backup's file, or of a hold.
  std::map<std::string, Names> backups_;
  // The results of decode(). An object's name is its hash, so they never become stale.
  std::map<std::string, Contents> decoded_;
};

// Returns the batches with the offloaded records of a shard, without the erased ones. It shares no
// code with the readers of a node.
[[nodiscard]] Result<std::vector<Entry>> read_offloaded(net::BackupRepository& repository,
                                                        GroupId group,
                                                        const server::TierTable& tier, ShardKey key,
                                                        const server::Shard& shard);

}  // namespace lignum::jepsen
