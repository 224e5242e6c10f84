#pragma once

// Joins a node with an empty data directory to a cluster, and counts the starts of a node.
//
// The node generates its incarnation and stores it in a file before it sends the request. If it is
// stopped and retries, the cluster assigns it the same node id. It creates its data directory from
// the reply. Its groups then wait until their leaders add them. Called at startup from one thread.
//
// A member is a node that already belongs to the cluster.

#include <chrono>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "server/group/host/data_directory.h"
#include "storage/format/feature_level.h"
#include "storage/io/file.h"

namespace lignum::server {

// The cluster's reply to a join request.
struct Joined {
  // The identity and settings with which to create the data directory.
  BootstrapOptions bootstrap;
  // host:port of the members.
  std::vector<std::pair<NodeId, std::string>> addresses;
  // Set only if the node has joined without a token: the absolute path of the member's token file,
  // and the public key that is derived from that token. The token itself is never sent.
  std::string token_file{};
  std::string cluster_key{};
};

struct JoinOptions {
  // host:port of any member.
  std::string endpoint;
  // This node's address, if known. The node then replaces a lost member that had the same address.
  std::string address;
  // The cluster's token. It may be empty if the cluster has no users and the member accepts
  // connections only from this machine. The member then replies with the path of its own token file
  // (Joined::token_file).
  std::string token;
  // Allows unencrypted connections to another machine.
  bool insecure = false;
  // The incarnation to use if this is the node's first attempt.
  NodeIncarnation fresh;
  // Logs what this node is waiting for: immediately, and then every ten seconds.
  CopyableFunction<void(std::string)> report;
  // How long temporary failures are retried.
  std::chrono::seconds patience{60};
  // The highest feature level that this node supports.
  FeatureLevel max_feature_level = kMaxFeatureLevel;
};

// Sends a join request to the cluster at `how.endpoint`. That node may be starting at the same
// time, so this waits for it for up to `how.patience`. Errors name the endpoint and say why it
// cannot be reached or why the cluster refuses.
[[nodiscard]] Result<Joined> join_cluster(storage::Directory& root, const JoinOptions& how);

// Deletes the file with the incarnation. Called after the data directory is created.
[[nodiscard]] Result<void> forget_joining(storage::Directory& root);

// Counts the starts of a data directory, so that a stale copy of it can be detected.
//
// A node restored from a copy has lost votes and records that it acknowledged. If it rejoined, the
// cluster could lose records. The number is therefore durably incremented at every start and sent
// to the other nodes, which remember the highest one. Used at startup from one thread.

struct StartNumber {
  std::uint64_t number = 0;
  // Random, because a copy and its original may reach the same number.
  std::uint64_t boot_id = 0;
};

// Increments the stored number. `boot_id` is the random id of this start.
[[nodiscard]] Result<StartNumber> count_start(storage::Directory& root, std::uint64_t boot_id);

}  // namespace lignum::server
