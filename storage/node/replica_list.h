#pragma once

// The list of the replicas that a node has, in the file `replicas`, with a copy in `replicas.copy`.
//
// It is written once replicas have come or gone since the data directory was made. Before that a
// node has the groups 0 to n. A replica is listed from the moment when it may vote: so a listed
// group without a directory has lost its data, and the directory of a group that is not listed is
// what remains of one that was being made or removed. Called by one thread at a time.

#include <optional>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/file.h"

namespace lignum::storage {

struct LocalReplica {
  GroupId group;
  // Differs from that of the node if the replica was made later: a group that leaves a node and
  // returns gets a new replica, because the old one's votes and records are gone.
  NodeIncarnation incarnation;
  // The voters that the group began with, sorted.
  std::vector<ReplicaId> first_members;
  friend bool operator==(const LocalReplica&, const LocalReplica&) = default;
};

// Returns nothing if there is no list. kCorrupt: it is damaged; the message says what to do.
[[nodiscard]] Result<std::optional<std::vector<LocalReplica>>> load_replica_list(Directory& root);

// Replaces the list durably, and then its copy, which is used if the list is damaged or missing.
[[nodiscard]] Result<void> store_replica_list(Directory& root,
                                              std::span<const LocalReplica> replicas);

}  // namespace lignum::storage
