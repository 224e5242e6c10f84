#pragma once

// Creates a node's data directory, and validates it when it is reopened.
//
//   LOCK         flock of the serving process
//   identity     cluster, node and incarnation; exists once the directory is complete
//   reserve      space that is released when the disk is full (storage/io/disk_reserve.h)
//   hard-state   term and vote of every group
//   state/       LevelDB with the checkpoints of all groups; may be dropped at any time
//   groups/<n>/  the log of group n: segments and manifest; n = 0 is the metadata group
//   snapshots/<n>/
//                snapshot files of its state; created when first needed
//   bootstrap    exists only while the directory is being created
//   starts       the number of starts, with a copy in starts.copy
//   token        the secret by which the nodes of the cluster authenticate each other
//   replicas     the groups on this node, once they have changed, with a copy in replicas.copy
//                (storage/node/replica_list.h)
//   addresses    the addresses of the other nodes (server/peer/address_book.h)
//   joining      exists only until the directory of a joining node is complete
//   restoring    exists only until a backup is restored (server/backup/restore.h)
//
// To create the directory, `bootstrap` is made durable, then everything else, then `identity`.
// Finally `bootstrap` is deleted. A crash in between leaves `bootstrap` without `identity`; the
// next start then creates everything again, because there are no records yet. A non-empty directory
// with neither file has lost its identity. It is refused, because it may contain records.
//
// Called at startup from one thread.
//
// Used by GroupHost, which runs the groups of a node.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/node/hard_state_file.h"
#include "storage/node/identity_file.h"
#include "storage/node/replica_list.h"

namespace lignum::server {

using storage::group_incarnation;
using storage::kBootstrapFileName;
using storage::kGroupsDirectoryName;
using storage::kSnapshotFilesDirectoryName;

// What a new data directory is created with.
struct BootstrapOptions {
  // Number of data groups, without the metadata group.
  std::uint32_t groups = 8;
  // Random ids from the caller. Used only if the directory is new.
  storage::ClusterId cluster;
  NodeIncarnation incarnation;
  NodeId node{1};
  // The voters of every group in a cluster of several nodes, including this node. All nodes get the
  // same list and cluster id. Empty if this node is alone. Kept in the identity.
  std::vector<ReplicaId> members;
  // host:port of the nodes that must join a new cluster before it serves clients (--peers). Used
  // until the first command of the cluster is committed.
  std::vector<std::string> founders{};
  // The level of the new cluster, or of the one that this node joins.
  FeatureLevel feature_level = kFirstFeatureLevel;
};

struct OpenDirectory {
  storage::NodeIdentity identity;
  std::unique_ptr<storage::HardStateFile> hard_state;
  // Ascending by group, so the metadata group comes first.
  std::vector<storage::LocalReplica> replicas;
  // True if the directory was created by this call.
  bool made = false;
};

struct MakeLogRequest {
  GroupId group;
  GroupIncarnation incarnation;
  NodeIncarnation node;
};
// Creates the empty log of a group in its directory, durably. The files of an interrupted attempt
// have already been deleted.
using MakeLog =
    CopyableFunction<Result<void>(storage::Directory& directory, const MakeLogRequest& request)>;

// kCorrupt if a restore was interrupted in this directory. The message says what to do.
[[nodiscard]] Result<void> check_not_restoring(const storage::Directory& root);

// For a directory without the file `identity`: kCorrupt if it has other files of a node, unless its
// creation was interrupted.
[[nodiscard]] Result<void> check_identity_not_lost(const storage::Directory& root);

// Opens the directory, or creates it if it is new. kCorrupt if the identity, the hard state or
// groups are missing; the message says what is missing and that nothing was changed.
// kUnsupported if the feature level of the directory is above `supported`.
Result<OpenDirectory> open_data_directory(storage::Directory& root, const BootstrapOptions& options,
                                          const MakeLog& make_log,
                                          FeatureLevel supported = kMaxFeatureLevel);

// Returns the replica of a group that was created with the data directory.
[[nodiscard]] storage::LocalReplica first_replica(const storage::NodeIdentity& identity,
                                                  GroupId group);

[[nodiscard]] std::string group_directory_name(GroupId group);
// Returns nothing if `name` is not the directory of a group.
[[nodiscard]] std::optional<GroupId> group_of_directory(std::string_view name);

}  // namespace lignum::server
