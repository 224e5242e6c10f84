#pragma once

// Where the other nodes are: AddressTable, and the file that keeps it over a restart.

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

// The addresses of the other nodes, in the file `addresses` of the data directory.
//
// The catalogue has them, too. But a node can read its newest entries only after group 0 has a
// leader, and for that it has to find the others.

// host:port of nodes.
using NodeAddresses = std::vector<std::pair<NodeId, std::string>>;

// Used by App: at boot, and later by the main thread.
class AddressFile {
 public:
  // `root` must outlive this object.
  explicit AddressFile(storage::Directory& root) : root_(root) {}

  // Returns nothing if there is no file. Skips lines that make no sense: an address that is missing
  // or wrong costs time, not data.
  [[nodiscard]] Result<NodeAddresses> load();
  // Replaces the file durably, unless it has these addresses already.
  [[nodiscard]] Result<void> store(NodeAddresses addresses);

 private:
  storage::Directory& root_;
  NodeAddresses stored_;
};

// The addresses of all nodes, and where else a node may be found if its address is out of date.
//
// Every node counts its starts and reports its address with that number, so of two addresses the
// one with the higher number is right, whoever passed it on. Nodes exchange what they know
// (net/peer/peer_message.h): a node that reaches one member finds all others, also if every address
// has changed. May be used from any thread.
class AddressTable {
 public:
  // Takes an address of a node from the catalogue or from another node. Returns true if the node
  // has moved: it was unknown, or at another address.
  bool learn(const net::KnownAddress& reported) EXCLUDES(mutex_);
  // The same for an address in the node's own hello, which also replaces a guess.
  bool observe(const net::KnownAddress& reported) EXCLUDES(mutex_);
  // Adds an address that may be right: from the file that the operator may edit. It is preferred
  // until the node says hello, or is reported to have started again.
  void guess(NodeId node, std::string address) EXCLUDES(mutex_);
  // Any member may be at this address (--join). It is tried for every node that is not found, until
  // a member has answered there.
  void set_seed_address(std::string address) EXCLUDES(mutex_);
  // A member of the cluster has answered at this address, maybe another one than expected.
  void answered(const std::string& address) EXCLUDES(mutex_);

  // Returns where to look for the node, as host:port, the best address first.
  [[nodiscard]] std::vector<std::string> candidates(NodeId node) const EXCLUDES(mutex_);
  // Returns the best address of the node, if any is known.
  [[nodiscard]] std::optional<std::string> find(NodeId node) const EXCLUDES(mutex_);
  // Returns the reported addresses, by node.
  [[nodiscard]] std::vector<net::KnownAddress> all() const EXCLUDES(mutex_);
  // The same for two books with the same reported addresses.
  [[nodiscard]] std::uint64_t hash() const EXCLUDES(mutex_);

 private:
  [[nodiscard]] bool take(const net::KnownAddress& reported) REQUIRES(mutex_);
  void update_hash() REQUIRES(mutex_);

  mutable Mutex mutex_;
  std::map<NodeId, net::KnownAddress> reported_ GUARDED_BY(mutex_);
  std::uint64_t hash_ GUARDED_BY(mutex_) = 0;
  std::map<NodeId, std::string> guesses_ GUARDED_BY(mutex_);
  std::string seed_address_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
