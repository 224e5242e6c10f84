#pragma once

// Joins a node with an empty data directory to a cluster.
//
// The node draws its incarnation and stores it in a file before it asks. If it is stopped and asks
// again, the cluster gives it the same node id. With the reply it creates its data directory. Its
// groups then wait until their leaders add them. Called at a start from one thread.

#include <cstdint>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/group/host/data_directory.h"
#include "storage/io/file.h"

namespace lignum::server {

struct Joined {
  BootstrapOptions bootstrap;
  // host:port of the members.
  std::vector<std::pair<NodeId, std::string>> addresses;
  // If the node has joined without a token: the member's token file, and the cluster's public key.
  std::string token_file{};
  std::string cluster_key{};
};

struct JoinOptions {
  // host:port of any member.
  std::string endpoint;
  // Where this node will be reached, if that is known: it then takes the place of a member that was
  // reached there and is lost.
  std::string address;
  // The cluster's token. Not needed while the cluster has no users, if the member serves only this
  // machine: it names its token file then.
  std::string token;
  // Allows plain text to another machine.
  bool insecure = false;
  // The incarnation of a node that never asked before.
  NodeIncarnation fresh;
  // Tells the operator what this node waits for: at once, and then every ten seconds.
  std::function<void(std::string)> report;
};

// Asks the cluster of the node at `how.endpoint`. That node may start at the same time, so this
// waits for it up to a minute. Errors name the endpoint and say why it cannot be reached, or why
// the cluster refuses.
[[nodiscard]] Result<Joined> join_cluster(storage::Directory& root, const JoinOptions& how);

// Deletes the file with the incarnation. Called after the data directory is created.
[[nodiscard]] Result<void> forget_joining(storage::Directory& root);

// Counts the starts of a data directory, so that an old copy of it is recognised.
//
// A node restored from a copy has lost votes and records that it acknowledged. If it took part
// again, the cluster could lose records. So the number is durably increased at every start and sent
// to the other nodes, which remember the highest one. Called at a start from one thread.

struct StartNumber {
  std::uint64_t number = 0;
  // Random, because a copy and its original may reach the same number.
  std::uint64_t boot_id = 0;
};

// Increases the stored number. `mark` is the random number of this start.
[[nodiscard]] Result<StartNumber> count_start(storage::Directory& root, std::uint64_t boot_id);

}  // namespace lignum::server
