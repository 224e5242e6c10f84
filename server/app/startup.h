#pragma once

// The steps of a start that App takes: open the data directory, settle the node's identity and
// address, and turn settings into the options of each part.

#include <cstdint>
#include <memory>
#include <string>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/rpc/rpc_server.h"
#include "net/wire/message.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/options.h"
#include "server/access/access_table.h"
#include "server/group/host/group_files.h"
#include "server/group/meta/meta_group.h"
#include "server/peer/join.h"
#include "server/process/credentials.h"
#include "server/process/logging.h"
#include "server/process/resources.h"
#include "server/settings/options.h"
#include "storage/io/file.h"
#include "storage/node/identity_file.h"
#include "storage/node/state_store.h"

namespace lignum::server {

// The data directory of a running node on a real disk: its lock, its files, and its state store.
//
// Owned by App; opened first, closed last. The state store is used through a handle that stays
// valid when a damaged LevelDB database is deleted and created again.
class NodeStorage {
 public:
  // Opens and locks the directory. Fails with kLocked if another process serves it, or with kIo,
  // kPermissionDenied and others. The message names the directory.
  static Result<std::unique_ptr<NodeStorage>> open(const std::string& path);
  ~NodeStorage();
  NodeStorage(const NodeStorage&) = delete;
  NodeStorage& operator=(const NodeStorage&) = delete;

  // Fails with kNotFound if the directory or its lock is no longer the one that was opened, because
  // somebody removed, moved or replaced it. May be called from any thread.
  [[nodiscard]] Result<void> check() const;

  [[nodiscard]] storage::Directory& root() { return *root_; }
  [[nodiscard]] storage::StateStore& state_store();
  // Deletes the database and creates an empty one. Must be called before any lane uses it.
  Result<void> reset_state_store();
  // As storage::raise_identity(). May be called from any thread.
  [[nodiscard]] Result<void> raise_format(std::uint32_t version) EXCLUDES(format_mutex_);

 private:
  class Store;
  NodeStorage();

  std::unique_ptr<storage::Directory> root_;
  std::unique_ptr<storage::DirectoryLock> lock_;
  std::unique_ptr<Store> store_;
  Mutex format_mutex_;
};

// How the logs of a node are opened. `storage` must outlive them.
[[nodiscard]] SegmentStoreOptions segment_options(const Options& options,
                                                  const Resources& resources, NodeStorage& storage);

// Adds the next step to an error that says that this user may not use the data directory `path`, a
// file in it, or the folder in which it would be created. Returns other errors unchanged.
[[nodiscard]] Error explain_permission(const Error& why, const std::string& path);

// Who a new node is: what it draws at random, and the cluster that it belongs to.

[[nodiscard]] std::uint64_t generate_number();
// 64 hexadecimal digits.
[[nodiscard]] std::string generate_token();
// "lgn_" and 32 random bytes as 43 characters (base64url).
[[nodiscard]] std::string generate_user_key();

// Returns what a new data directory is made from: a cluster of its own, or the one that the node is
// told to join, which it then waits for (join.h). `token` then has the token of that cluster, if
// there is one yet. A data directory that has a cluster keeps it.
[[nodiscard]] Result<Joined> find_cluster(storage::Directory& root, const Options& options,
                                          TokenFile& token, Logging& logging);

// Raises the format version in `identity` when all nodes understand the newest commands: an older
// build must not open logs that may contain them. `table` may be null. Returns false if that has to
// be tried again, because a node is older or the disk is full.
[[nodiscard]] bool raise_format(NodeStorage& storage, const net::RoutingTable* table);

// Fails if a new data directory would be made for an address that cannot be listened on. If there
// is one, its lock says more.
[[nodiscard]] Result<void> check_new_address(const Options& options);

// Idle groups cost little because they send so few heartbeats, and a silent leader is replaced
// after one to two seconds. A killed one is replaced sooner: its connections end.
inline constexpr std::int64_t kTickUs = 200'000;

// `seed` must differ at every start.
[[nodiscard]] raft::Options raft_options(std::uint64_t seed);

// Reads the environment, so it must be called before any thread starts.
[[nodiscard]] LoggingOptions logging_options(const Options& options);
[[nodiscard]] MetaDefaults stream_defaults(const Options& options);
[[nodiscard]] AccessPolicy access_policy(const Options& options);
// Without the keys and the hello. The arguments must outlive the server.
[[nodiscard]] net::RpcServerOptions rpc_options(const Options& options, const Resources& resources,
                                                Logging& logging);
// Returns the reply to the hello of a client or node.
[[nodiscard]] wire::HelloReply hello_of(const storage::NodeIdentity& identity,
                                        const net::MessageLimits& limits);

}  // namespace lignum::server
