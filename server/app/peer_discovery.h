#pragma once

// The questions that a starting node asks of others. With --peers, it runs the rules of
// ClusterBootstrap over the network.
//
// The token is the cluster's shared secret; peers authenticate each other with keys derived from
// it. The functions block, and are called at startup from one thread.

#include <optional>
#include <string>

#include "net/rpc/rpc_server.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/peer/join.h"
#include "server/process/logging.h"
#include "server/settings/options.h"
#include "storage/io/file.h"
#include "storage/node/identity_file.h"

namespace lignum::server {

struct PeerDiscovery {
  const Options& options;
  std::string token;
  // The address, limits and TLS keys with which this node answers its peers meanwhile.
  net::RpcServerOptions server;
  // Returns true if the process has been told to stop.
  CopyableFunction<bool()> stopping;
  Logging& logging;
};

// Waits, without a time limit, until this node has joined the cluster of a peer, or until it must
// create the cluster, in which case the result is nullopt. `root` is the empty data directory.
// Fails with kCancelled if the process is stopping, or with an error that a retry would not fix.
[[nodiscard]] Result<std::optional<Joined>> discover_cluster(storage::Directory& root,
                                                             const PeerDiscovery& how);

// Fails with kInvalidArgument if a majority of the peers report being in one cluster that is not
// `cluster`, the one of the data directory. Peers that do not answer within a second are ignored.
[[nodiscard]] Result<void> check_cluster_of_peers(const Options& options,
                                                  const storage::ClusterId& cluster);

// Fails with kCorrupt if `node` still answers where it last ran with the data directory `root`, and
// from then on at every start. Must be called before this process listens or counts its start: the
// other nodes would take a copy with a higher count for the original after a restart.
[[nodiscard]] Result<void> check_not_a_copy(storage::Directory& root, const Options& options,
                                            const storage::NodeIdentity& node,
                                            const std::string& token);

// True if the data directory `root` has recorded most of the peers as members of its cluster.
[[nodiscard]] bool knows_most_peers(storage::Directory& root, const Options& options);

// Waits, without a time limit, until the peers have confirmed that `cluster` may be theirs (see
// unconfirmed_peers()). Fails like check_cluster_of_peers(), or with kCancelled.
[[nodiscard]] Result<void> wait_for_confirmation(const storage::ClusterId& cluster,
                                                 const PeerDiscovery& how);

}  // namespace lignum::server
