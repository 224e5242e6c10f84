#pragma once

// Outbound peer connections: PeerLink manages one, and Peers holds them all.
//
// PeerTransport, the node's component for all traffic with other nodes, sends every message through
// them. To greet a node is to connect to it and send it gossip: the addresses that this node knows,
// and a clock reading. The token is the cluster's shared secret, from which the TLS keys are
// derived.

#include <boost/asio/awaitable.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/steady_timer.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/rpc/connection.h"
#include "net/tls/tls_session.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "server/peer/outbound_session.h"

namespace lignum::server {

// What is known about a node that has accepted a TCP connection, to decide whether to use TLS.
struct DialedNode {
  NodeId node;
  // True if the dialed address is a loopback address.
  bool loopback = false;
  // True if the node has refused a plaintext connection, because it requires proof of the token.
  bool wants_proof = false;
  // True if the last attempt found a node with the key of another cluster.
  bool had_other_key = false;
};

// The connection from one reactor to one other node. Connects when there is something to send, and
// reconnects after a failure.
//
// Created by Peers and used on its reactor; its own pending operations also keep it alive. When a
// connection is lost, the queued messages are dropped, and Raft retransmits. A node that
// acknowledges no data for kSilenceMax counts as lost; the kernel enforces that timeout.
class PeerLink : public std::enable_shared_from_this<PeerLink> {
 public:
  static constexpr std::chrono::milliseconds kSilenceMax{3'000};
  // The pause between connection attempts doubles from kPauseMin to kPauseMax. It starts at
  // kPauseEnding instead while the other process may be exiting, to detect the exit quickly.
  static constexpr std::chrono::milliseconds kPauseEnding{1};
  static constexpr std::chrono::milliseconds kPauseMin{50};
  static constexpr std::chrono::milliseconds kPauseMax{1'000};
  // Maximum number of connection attempts made only to greet a node.
  static constexpr int kGreetingsMax = 10;

  // What a link needs from its owner; it must outlive the link. The functions are called on the
  // reactor. They are copies of the functions in Peers::Options below, which documents them.
  struct Deps {
    boost::asio::io_context& reactor;
    // Returns the hello to send to a node.
    CopyableFunction<wire::Request(NodeId)> hello;
    CopyableFunction<std::vector<std::string>(NodeId)> addresses_of;
    CopyableFunction<void(const std::string&)> answered;
    CopyableFunction<net::PeerMessage(NodeId)> gossip;
    CopyableFunction<void(NodeId)> lost;
    CopyableFunction<void(NodeId)> gone;
    // Called if the other nodes refuse the local node permanently, because it runs on a stale copy
    // of its data directory.
    CopyableFunction<void(const Error&)> outdated;
    CopyableFunction<Result<std::shared_ptr<const net::TlsClient>>(const DialedNode&)> protection;
    CopyableFunction<void(std::string)> report;
    net::ConnectionCounters& counters;
    CopyableFunction<void(NodeId)> timed_out = [](NodeId /*node*/) {};
  };

  PeerLink(const Deps& deps, NodeId to);

  // Sends `message`, and connects first if necessary. The message may be lost.
  void send(const net::PeerMessage& message);
  // Connects if necessary and sends gossip. Gives up after kGreetingsMax attempts.
  void greet();
  // Ends the connection. Nothing is sent after it.
  void close();

 private:
  void wake_up();
  static boost::asio::awaitable<void> run(std::shared_ptr<PeerLink> self);
  // How an attempt to connect ended.
  enum class End : std::uint8_t {
    kUnreachable,
    kSilent,  // the connection was accepted or reset, and ended without a reply to the hello
    kRefused,
    kEstablished,  // the connection was established and has since ended
  };
  // Opens a TCP connection. Returns nullopt if that fails.
  static boost::asio::awaitable<std::optional<boost::asio::ip::tcp::socket>> dial(
      std::shared_ptr<PeerLink> self, std::string address);
  // Runs one connection from dialing to its end.
  static boost::asio::awaitable<End> run_connection(std::shared_ptr<PeerLink> self,
                                                    std::string address);
  // Decides whether the open `socket` needs TLS. Returns `plain`, or a factory that runs the same
  // session inside TLS.
  [[nodiscard]] Result<net::SessionFactory> protect(const boost::asio::ip::tcp::socket& socket,
                                                    const std::string& address,
                                                    net::SessionFactory plain);
  // Called if the connection needs TLS but cannot have it, so that nothing was sent over it.
  void on_unprotected(const std::string& address, const Error& why);
  void on_refusal(const std::string& address, const Error& why);
  void report_once(const std::string& problem);
  // Logs that the node is reachable again, if a failure was reported.
  void report_contact(const std::string& address);

  const Deps& deps_;
  const NodeId to_;
  PeerQueue queue_;
  // State of the current connection.
  std::shared_ptr<net::Connection> connection_;
  MoveOnlyFunction<void()> wake_;
  bool open_ = false;
  // The last attempt to dial was reset.
  bool reset_ = false;
  // Whether the other node has accepted the hello, and whether it has refused it.
  bool welcome_ = false;
  bool refused_ = false;
  // See DialedNode.
  bool had_other_key_ = false;
  bool wants_proof_ = false;
  // The current connection is not encrypted.
  bool plain_ = false;
  boost::asio::steady_timer timer_;
  // Attempts that are left to greet the node.
  int greetings_ = 0;
  // The other node has accepted the hello, and the connection is still open.
  bool established_ = false;
  // Selects the address to dial next.
  std::size_t failures_ = 0;
  // A connection to this address has ended, and it is not known yet whether the other process has
  // ended, too. Otherwise empty.
  std::string disconnected_address_;
  bool running_ = false;
  bool closed_ = false;
  // Errors reported since the other node last accepted a connection.
  std::set<std::string> reported_;
};

// The connections from this node to the others: one for each reactor and node, so that a group
// sends from its own reactor without a lock.
//
// Owned by App, the server's top-level object; must outlive the groups. The functions in Options
// are called on reactors.
class Peers {
 public:
  struct Options {
    // Returns the hello to send to a node (inbound_session.h).
    CopyableFunction<wire::Request(NodeId)> hello;
    // Returns the candidate addresses of a node as host:port, best first (address_book.h).
    CopyableFunction<std::vector<std::string>(NodeId)> addresses_of;
    // Called when a member of the cluster has replied at this host:port.
    CopyableFunction<void(const std::string&)> answered;
    // Returns the gossip message that greets a node.
    CopyableFunction<net::PeerMessage(NodeId)> gossip;
    // Called when messages to the given node were lost.
    CopyableFunction<void(NodeId)> lost;
    // Called when the process of the given node has ended: its machine refuses connections.
    CopyableFunction<void(NodeId)> gone;
    // Called when another node reports that the local node runs on a stale copy of its data
    // directory.
    CopyableFunction<void(const Error&)> outdated;
    // Returns the TLS settings for a connection, or a null pointer for plaintext. If it returns an
    // error, the error is reported and the dialed node counts as unreachable. If this function is
    // not set, all connections use plaintext.
    CopyableFunction<Result<std::shared_ptr<const net::TlsClient>>(const DialedNode&)> protection;
    // Logs why a node cannot be reached, once per reason, and then that it is reachable again.
    // Called on the first reactor, which greets every node.
    CopyableFunction<void(std::string)> report;
    // Called when a connection has ended because the node acknowledged nothing for kSilenceMax.
    CopyableFunction<void(NodeId)> timed_out = [](NodeId /*node*/) {};
  };

  Peers(const Options& options, const std::vector<boost::asio::io_context*>& reactors);

  // Called on the reactor with the index `reactor`. Sends the message to the node that it is
  // addressed to. Delivery is not guaranteed.
  void send(std::size_t reactor, const net::PeerMessage& message);
  // Connects to the node if necessary and sends it gossip. Gives up after PeerLink::kGreetingsMax
  // attempts. May be called from any thread.
  void greet(NodeId node);
  // Closes every link; returns immediately. The reactors must still run for the sockets to close.
  void stop();

 private:
  struct ReactorLinks {
    std::unique_ptr<PeerLink::Deps> deps;
    std::map<NodeId, std::shared_ptr<PeerLink>> links;
    bool stopped = false;
  };
  // Returns the link to `node`, or null after stop(). Call on the reactor.
  [[nodiscard]] static PeerLink* link_to(ReactorLinks& reactor, NodeId node);

  net::ConnectionCounters counters_;
  std::vector<ReactorLinks> reactors_;
};

}  // namespace lignum::server
