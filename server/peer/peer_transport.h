#pragma once

// The peer transport of a node: all connections to and from the other nodes of the cluster.
//
// Gossip is the periodic message in which nodes exchange addresses and clock readings. The token is
// the cluster's shared secret, from which the nodes derive their TLS keys.

#include <atomic>
#include <boost/asio/io_context.hpp>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/tls/tls_session.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/base/env.h"
#include "server/group/host/group_host.h"
#include "server/peer/address_book.h"
#include "server/peer/clock_offset_monitor.h"
#include "server/peer/inbound_session.h"
#include "server/peer/join.h"
#include "server/peer/peer_link.h"
#include "server/process/node_clock.h"

namespace lignum::server {

// Connects the groups of this node to those of the other nodes: sends and receives their messages,
// and tracks the addresses and the clocks of the nodes.
//
// Owned by App, the server's top-level object. Created after the groups are opened and before they
// start; stopped after them.
class PeerTransport {
 public:
  struct Deps {
    // Runs this node's replicas of the groups. Must outlive this object.
    GroupHost& host;
    // The node's reactors. send() selects one by its position in this vector.
    const std::vector<boost::asio::io_context*>& reactors;
    // host:port at which other nodes reach this one.
    std::string address;
    // This node's failure domain, such as a rack. If the string is empty, the node is its own zone.
    std::string zone;
    // Identifies this start of the node, so that others can detect a stale copy of its data
    // directory.
    StartNumber start;
    // The data directory. Must outlive this object.
    storage::Directory& root;
    // Addresses of the members, if this node has just joined.
    std::vector<std::pair<NodeId, std::string>> addresses;
    // The host:port of members to contact if the known addresses are out of date.
    std::vector<std::string> seed_addresses;
    // Determines when unencrypted peers are trusted.
    AccessPolicy access;
    // Returns the current TLS settings for connections to other nodes. Never returns null.
    CopyableFunction<std::shared_ptr<const net::TlsClient>()> tls;
    // The reply that this node sends to another node's hello.
    wire::HelloReply hello;
    // Writes a line to the node's diagnostic log.
    CopyableFunction<void(std::string)> report;
    // Reads the machine's wall clock and monotonic clock.
    CopyableFunction<Now()> clock;
    // Called periodically with the result of comparing that wall clock with the gossiped readings.
    CopyableFunction<void(const ClockCheck&)> correct_clock;
    // Called if this node runs on a stale copy of its data directory and must exit.
    CopyableFunction<void(const Error&)> outdated;
  };

  explicit PeerTransport(const Deps& deps);

  // Sends a message to another node; it may be lost. Must be called on the reactor with the index
  // `reactor`. Sets the message's feature level.
  void send(std::size_t reactor, net::PeerMessage& message) {
    message.feature_level = host_.metadata().feature_level();
    peers_.send(reactor, message);
  }
  // Returns the factory of sessions. A session handles one connection that another node has opened
  // to this one. This object must outlive the sessions.
  [[nodiscard]] net::SessionFactory sessions() const;
  // Announces this node's address to the others. Called once the groups have started and
  // connections are accepted.
  void announce();
  // Returns the host:port of `node`, or nullopt if it is unknown. May be called from any thread.
  [[nodiscard]] std::optional<std::string> address_of(NodeId node) const;
  // The members except this one, as far as they are known.
  [[nodiscard]] std::vector<NodeId> others() const;
  // Returns how far this node's wall clock is ahead of the cluster's time, or nullopt if there is
  // no recent reading from another node.
  [[nodiscard]] std::optional<Duration> clock_ahead() const { return clocks_.own(clock_()); }
  // Gossips with the other nodes, and stores their addresses if they have changed. Called by the
  // main thread about once a second.
  void on_tick();
  // Stops sending and receiving messages. Called after the groups have stopped.
  void stop();

 private:
  GroupHost& host_;
  const net::NodeRoute self_;
  // A tick is one call of on_tick(). This is the gossip period, except that a new process gossips
  // at each of its first ticks, to learn quickly which clocks are wrong.
  static constexpr int kTicksPerGossip = 5;
  // The ticks without any message before report_silence() first logs, and between its repetitions.
  static constexpr int kTicksToSilence = 10;
  static constexpr int kTicksPerSilence = 60;
  static constexpr std::size_t kRefusalsMax = 100;

  [[nodiscard]] wire::Request hello(NodeId to) const;
  [[nodiscard]] net::PeerMessage gossip(NodeId to) EXCLUDES(mutex_);
  void observe(const net::NodeGossip& gossip) EXCLUDES(mutex_);
  void learn(const net::KnownAddress& reported);
  void store_addresses() EXCLUDES(file_mutex_);
  // Keeps this data directory from being started again if it was refused as a stale copy. That
  // blocks a reactor, but the process is about to exit.
  void mark_if_copy(const Error& refusal) EXCLUDES(file_mutex_);
  void check_clock();
  // Logs that no other node is reachable, after ten seconds and then every minute.
  void report_silence();
  // Returns true if this reason for refusing a node should be logged; see refusals_.
  [[nodiscard]] bool is_new(const std::string& refusal) EXCLUDES(mutex_);
  // Decides whether the other end of an inbound connection may act as a node of the cluster.
  [[nodiscard]] Result<void> admit(const net::ConnectionInfo& info) const;
  // Returns the TLS settings for a connection to the node, or null for plaintext.
  [[nodiscard]] Result<std::shared_ptr<const net::TlsClient>> protection(const DialedNode& to)
      EXCLUDES(mutex_);
  // Detects that this node has missed a token rotation: most members present another key, and the
  // metadata group is unreachable. Those keys are unauthenticated, so the node only stops accepting
  // its own token until the members present its key again. May be called from any thread.
  void review_token() EXCLUDES(mutex_);

  const AccessPolicy access_;
  const CopyableFunction<std::shared_ptr<const net::TlsClient>()> tls_;
  const CopyableFunction<void(std::string)> report_;
  Mutex file_mutex_;
  AddressFile address_file_ GUARDED_BY(file_mutex_);
  // The last error that was reported.
  std::string address_error_ GUARDED_BY(file_mutex_);
  // The other members, as far as they were known at the start.
  std::vector<NodeId> initial_peers_;
  AddressTable address_table_;
  const CopyableFunction<Now()> clock_;
  const CopyableFunction<void(const ClockCheck&)> correct_clock_;
  ClockOffsetMonitor clocks_;
  int ticks_ = 0;
  // True if anything was received since the last tick.
  std::atomic<bool> received_any_{false};
  int silent_ticks_ = 0;
  // Another node has refused this one as a stale copy.
  std::atomic<bool> is_copy_{false};
  mutable Mutex mutex_;
  // The nodes that have shown the key of another token, and have not accepted this node since.
  std::set<NodeId> other_keys_ GUARDED_BY(mutex_);
  // The hash of each other node's address table.
  std::map<NodeId, std::uint64_t> address_hashes_ GUARDED_BY(mutex_);
  // A refused node retries several times a second. Each reason is reported once, and at most
  // kRefusalsMax of them in kTicksPerSilence.
  std::set<std::string> refusals_ GUARDED_BY(mutex_);
  const std::shared_ptr<InboundSession::Shared> inbound_;
  Peers peers_;
};

}  // namespace lignum::server
