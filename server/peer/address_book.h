#pragma once

// The addresses of the other nodes: AddressTable, and the file that persists it across restarts.
//
// PeerTransport uses both to decide where to dial a node.

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "storage/io/file.h"

namespace lignum::server {

// The file is `addresses` in the data directory. The cluster metadata contains the addresses too,
// but a node can read current metadata only when the metadata group has a leader, which requires
// reaching the other nodes first.

// host:port of nodes.
using NodeAddresses = std::vector<std::pair<NodeId, std::string>>;

// The content of the `addresses` file.
struct StoredAddresses {
  NodeAddresses others{};
  // Where this node last ran. It is not stored without `others`, because an empty file says that no
  // other node has joined.
  std::string own{};
  // The data directory is a copy: its original has run since it was made.
  bool is_copy = false;

  bool operator==(const StoredAddresses&) const = default;
};

// Reads and writes the `addresses` file. Not thread-safe.
//
// The file is text with one line per node: the node ID in decimal, a space and host:port, for
// example "2 10.0.0.7:7400". The node's own line has "self" or "copy" in place of the ID, so
// version 1.0 skips it as malformed.
class AddressFile {
 public:
  // `root` must outlive this object.
  explicit AddressFile(storage::Directory& root) : root_(root) {}

  // Returns no addresses if there is no file. Skips malformed lines, because the other nodes can
  // still be found without them.
  [[nodiscard]] Result<StoredAddresses> load();
  // Replaces the file durably, unless it has these addresses already.
  [[nodiscard]] Result<void> store(StoredAddresses addresses);

 private:
  storage::Directory& root_;
  StoredAddresses stored_;
};

// The addresses of all nodes, with fallback addresses for when one is out of date.
//
// Every node counts its starts and reports its address with that number, so the address with the
// higher number wins, regardless of which node relayed it. Nodes gossip their tables
// (net/peer/peer_message.h), so a node that reaches one member finds all others, even if every
// address has changed. Thread-safe.
class AddressTable {
 public:
  // Takes an address of a node from the cluster metadata or from another node. Returns true if the
  // node has moved: it was unknown, or at another address.
  bool learn(const net::KnownAddress& reported) EXCLUDES(mutex_);
  // Like learn(), for an address from the node's own hello, which also replaces a guess.
  bool observe(const net::KnownAddress& reported) EXCLUDES(mutex_);
  // Adds an unconfirmed address from the file, which the operator may edit. It is preferred until
  // the node sends a hello or is reported to have restarted.
  void guess(NodeId node, std::string address) EXCLUDES(mutex_);
  // Any member may be at this address (--join, --peers). It is tried for every node that is not
  // found, until a member has replied there.
  void add_seed_address(std::string address) EXCLUDES(mutex_);
  // Records that some member of the cluster has replied at this address, even if it is not the node
  // that was dialed.
  void answered(const std::string& address) EXCLUDES(mutex_);

  // Returns the addresses to try for the node, as host:port, best first.
  [[nodiscard]] std::vector<std::string> candidates(NodeId node) const EXCLUDES(mutex_);
  // Returns the best address of the node, if any is known.
  [[nodiscard]] std::optional<std::string> find(NodeId node) const EXCLUDES(mutex_);
  // Returns the reported addresses, by node.
  [[nodiscard]] std::vector<net::KnownAddress> all() const EXCLUDES(mutex_);
  // Returns a hash that is equal for two tables with the same reported addresses.
  [[nodiscard]] std::uint64_t hash() const EXCLUDES(mutex_);

 private:
  [[nodiscard]] bool take(const net::KnownAddress& reported) REQUIRES(mutex_);
  void update_hash() REQUIRES(mutex_);

  mutable Mutex mutex_;
  std::map<NodeId, net::KnownAddress> reported_ GUARDED_BY(mutex_);
  std::uint64_t hash_ GUARDED_BY(mutex_) = 0;
  std::map<NodeId, std::string> guesses_ GUARDED_BY(mutex_);
  std::vector<std::string> seed_addresses_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
