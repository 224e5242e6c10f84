#pragma once

// The list of the Raft groups of which this node has a replica, stored in the file `replicas` with
// a copy in `replicas.copy`. The server reads it at startup to decide which groups to open.
//
// The list is first written when a replica is added or removed; until then the node hosts the
// groups that the cluster was created with. A replica is listed as soon as it may vote. A listed
// group without a directory has therefore lost its data, and the directory of an unlisted group is
// left over from an interrupted creation or removal. Called by one thread at a time.

#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/file.h"

namespace lignum::storage {

struct LocalReplica {
  GroupId group;
  // An ID that distinguishes this replica from earlier replicas of the group on this node. It
  // differs from the ID of the data directory if the replica was created later. A group that leaves
  // a node and returns gets a new replica, because the old one's votes and records are gone.
  NodeIncarnation incarnation;
  // The voters that the group began with, sorted.
  std::vector<ReplicaId> first_members;
  friend bool operator==(const LocalReplica&, const LocalReplica&) = default;
};

// Returns nullopt if there is no list, or kCorrupt with instructions for the operator.
[[nodiscard]] Result<std::optional<std::vector<LocalReplica>>> load_replica_list(Directory& root);

// Durably replaces the list and then its copy, which is used if the list is corrupt or missing.
[[nodiscard]] Result<void> store_replica_list(Directory& root,
                                              std::span<const LocalReplica> replicas);

// Rewrites both files if one is stale, corrupt or missing. Call this at startup, before a replica
// runs. Fails like the functions above.
[[nodiscard]] Result<void> repair_replica_list(Directory& root);

}  // namespace lignum::storage
