#pragma once

// The startup steps of App: open the data directory, determine the node's identity and address, and
// convert settings into the options of each component.
//
// The state store is the LevelDB database with the checkpoints of all Raft groups on the node. The
// `identity` file holds the ids of the cluster and the node, and the directory's feature level.

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/rpc/rpc_server.h"
#include "net/rpc/stall_watch.h"
#include "net/wire/message_framing.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/options.h"
#include "server/access/access_table.h"
#include "server/app/peer_discovery.h"
#include "server/base/env.h"
#include "server/group/disk_limit.h"
#include "server/group/host/group_files.h"
#include "server/group/host/group_host.h"
#include "server/group/meta/meta_group.h"
#include "server/peer/join.h"
#include "server/process/credentials.h"
#include "server/process/logging.h"
#include "server/process/resource_limits.h"
#include "server/settings/options.h"
#include "storage/format/feature_level.h"
#include "storage/io/file.h"
#include "storage/node/identity_file.h"
#include "storage/node/state_store.h"

namespace lignum::server {

// The data directory of a running node on a real disk: its lock, its files, and its state store.
//
// Owned by App; opened first, closed last. The state store is accessed through a handle that stays
// valid when a corrupt LevelDB database is deleted and recreated.
class NodeStorage {
 public:
  // Opens and locks the directory. Fails with kLocked if another process serves it, or with kIo,
  // kPermissionDenied and others. The message names the directory. If its feature level is above
  // `supported`, fails with kUnsupported before it has changed any file.
  static Result<std::unique_ptr<NodeStorage>> open(const std::string& path,
                                                   FeatureLevel supported = kMaxFeatureLevel);
  ~NodeStorage();
  NodeStorage(const NodeStorage&) = delete;
  NodeStorage& operator=(const NodeStorage&) = delete;

  // Fails with kNotFound if the directory or its lock file was removed, moved or replaced since it
  // was opened. Thread-safe.
  [[nodiscard]] Result<void> check() const;

  [[nodiscard]] storage::Directory& root() { return *root_; }
  [[nodiscard]] storage::StateStore& state_store();
  // Deletes the database and creates an empty one. Must be called before any reactor uses the
  // store.
  Result<void> reset_state_store();

 private:
  class Reclaimer;
  class Store;
  NodeStorage();

  std::unique_ptr<storage::Directory> root_;
  std::unique_ptr<storage::DirectoryLock> lock_;
  std::unique_ptr<Store> store_;
  std::unique_ptr<Reclaimer> reclaimer_;
};

// Returns the options for opening the node's logs.
[[nodiscard]] SegmentStoreOptions segment_options(const Options& options,
                                                  const Resources& resources);

// Implements GroupHostDeps::run_all with as many threads as the cores and the memory allow. Logs
// the progress every five seconds. `segments` must come from segment_options().
void open_in_parallel(std::vector<Task> openings, const Resources& resources,
                      const SegmentStoreOptions& segments, Logging& logging);

// Adds a suggested fix to a permission error on the data directory `path`, a file in it, or a
// parent directory. Returns other errors unchanged.
[[nodiscard]] Error explain_permission(const Error& why, const std::string& path);

// Determines the cluster of a new data directory: a new one, the one named by --join (join.h), or
// with --peers the one found with the arguments that `prepare` returns (peer_discovery.h). The call
// blocks until the node has joined. `token` then holds that cluster's token, if it has one yet. An
// existing data directory keeps its cluster, but may have to wait for its peers.
using PrepareDiscovery = CopyableFunction<Result<PeerDiscovery>()>;
[[nodiscard]] Result<Joined> find_cluster(storage::Directory& root, const Options& options,
                                          TokenFile& token, Logging& logging,
                                          const PrepareDiscovery& prepare);

// Fails if the data directory is new and the listen address cannot be bound. An existing directory
// is not checked, because its lock gives the more helpful error.
[[nodiscard]] Result<void> check_new_address(const Options& options);

// The Raft tick. It is long enough that idle groups send few heartbeats; an unresponsive leader is
// replaced after one to two seconds. A killed leader is replaced sooner, because its connections
// close.
inline constexpr Duration kTick = 200 * kMillisecond;

// `seed` must differ at every start.
[[nodiscard]] raft::Options raft_options(std::uint64_t seed);

// Reads the environment, so it must be called before any thread starts.
[[nodiscard]] LoggingOptions logging_options(const Options& options);

// Stalls are logged to `logging`, which must outlive the watch. They abort the process only if a
// test has set LIGNUM_STALL_ABORT_MS (docs/internals/testing.md).
[[nodiscard]] net::StallWatchOptions stall_watch_options(Logging& logging);
[[nodiscard]] net::StreamDefaults stream_defaults(const Options& options);
// Resolves limits.disk for a file system of `capacity` bytes. A percentage is lowered if it would
// leave the node no room to work.
[[nodiscard]] DiskLimit::Size disk_limit_size(const DiskAmount& amount, std::uint64_t capacity);
// Gives the node its own limits.disk, or else the cluster's limits.disk_default.
void update_disk_limit(const Options& options, std::uint64_t capacity, GroupHost& host);
// Returns the setting `zone`, or else the first line of `zone_file`.
[[nodiscard]] Result<std::string> zone_of(const Options& options);
// Fails if the limit is too small for `groups` data groups, and warns if it is too large.
[[nodiscard]] Result<void> check_disk_limit(const DiskLimit::Size& size, std::uint32_t groups,
                                            Logging& logging);
// For a node without backup.url: warns if `table` has a tiered stream, and returns whether it did.
// Visits every stream otherwise.
[[nodiscard]] bool warn_if_tiered(const net::RoutingTable& table, Logging& logging);
[[nodiscard]] AccessPolicy access_policy(const Options& options);
// The caller must still add the TLS keys and the hello reply to the result. The arguments must
// outlive the server.
[[nodiscard]] net::RpcServerOptions rpc_options(const Options& options, const Resources& resources,
                                                Logging& logging);
// Returns the reply to the hello of a client or node.
[[nodiscard]] wire::HelloReply hello_of(const storage::NodeIdentity& identity,
                                        const net::MessageLimits& limits);

}  // namespace lignum::server
