#pragma once

// The list of a node's replicas, stored in the file `replicas` with a copy in `replicas.copy`.
//
// The list is first written when a replica is added or removed; until then the node hosts groups 0
// to n. A replica is listed as soon as it may vote. A listed group without a directory has
// therefore lost its data, and the directory of an unlisted group is left over from an interrupted
// creation or removal. Called by one thread at a time.

#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/file.h"

namespace lignum::storage {

struct LocalReplica {
  GroupId group;
  // Differs from the node's incarnation if the replica was created later. A group that leaves a
  // node and returns gets a new replica, because the old one's votes and records are gone.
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

}  // namespace lignum::storage
