#pragma once

// The handshake between nodes, and the receiving end of a peer connection.
//
// A connection carries peer messages in one direction, from the node that dialed. It begins with
// the same kind of hello as a client connection, so that both can use one address; the field `node`
// distinguishes them. The accepting node replies as it would to a client, or refuses.
//
// A hello is the first message on a connection and identifies the sender. PeerTransport creates the
// sessions, and each runs on a reactor.

#include <atomic>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/message_framing.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/node/identity_file.h"

namespace lignum::server {

// Part of the message with which check_peer_hello() refuses a stale copy, also in version 1.0.
inline constexpr std::string_view kOldCopy = "is an old copy";

// Returns the hello that `self` sends to the node `to`.
[[nodiscard]] wire::Request peer_hello(const storage::ClusterId& cluster,
                                       const net::NodeRoute& self, NodeId to);

// Validates a hello and returns its sender. The hello may be addressed to another node. A sender
// with another protocol version or from another cluster is refused. The error is kCorrupt, which
// tells the sender to stop, if it runs on a stale copy of its data directory (`members` has the
// number of each node's latest start) or belongs to a cluster that this cluster has replaced.
[[nodiscard]] Result<net::NodeRoute> check_peer_hello(const wire::Request& request,
                                                      const storage::NodeIdentity& self,
                                                      std::span<const net::NodeRoute> members);

// The receiving end of a connection between nodes: checks the hello, then passes on every message.
//
// Created for a connection whose first message is a node's hello (protocol_detector.h).
class InboundSession final : public net::Session {
 public:
  // Shared by all inbound sessions of a node, and must outlive them. The functions are called on
  // the reactors of the connections.
  struct Shared {
    storage::NodeIdentity identity;
    // The reply to a hello, the same as for clients.
    wire::HelloReply hello;
    // Delivers a received message to its Raft group.
    CopyableFunction<void(net::PeerMessage)> receive;
    // Returns the members of the cluster that this node knows.
    CopyableFunction<std::vector<net::NodeRoute>()> members;
    // Decides from the connection and the hello whether the sender may act as a node of the
    // cluster.
    CopyableFunction<Result<void>(const net::ConnectionInfo&, const wire::NodeHello&)> admit;
    // Called with a node that has sent a valid hello, even one addressed to another node.
    CopyableFunction<void(const net::NodeRoute&)> greeted;
    // Called with a node whose hello was addressed to a previous owner of this address.
    CopyableFunction<void(NodeId)> misdirected;
    // Called with each gossip message, in which a node shares its known addresses and its clock.
    CopyableFunction<void(const net::NodeGossip&)> gossip;
    // Called with an admitted node that belongs to another cluster and expects one of its members
    // at this address.
    CopyableFunction<void(NodeId)> wrong_cluster;
    // Logs why a node was refused or its connection ended early.
    CopyableFunction<void(std::string)> report;
    // Set once this node's Raft groups have stopped. From then on, drain() ends the connection.
    std::atomic<bool> groups_stopped{false};
  };

  InboundSession(const Shared& shared, const net::ConnectionInfo& info);

  [[nodiscard]] bool wants_read() const override { return !broken_; }
  [[nodiscard]] std::span<std::byte> prepare() override { return reader_.prepare(); }
  void commit(std::size_t bytes) override { reader_.commit(bytes); }
  [[nodiscard]] bool holds_buffer() const override { return reader_.holds_buffer(); }
  void release_idle() override;
  [[nodiscard]] bool advance() override;
  [[nodiscard]] std::size_t output(std::span<Bytes> buffers) const override;
  void sent(std::size_t bytes) override;
  [[nodiscard]] bool on_tick(MonotonicTime now) override;
  // Messages are received until the groups have stopped, because they transfer leadership first.
  void drain() override { finished_ = shared_.groups_stopped.load(); }
  [[nodiscard]] bool finished() const override {
    return finished_ || (broken_ && sent_ == reply_.size());
  }
  [[nodiscard]] bool is_trusted() const override { return from_.has_value(); }
  [[nodiscard]] bool broken() const override { return broken_; }
  void close() override {}

 private:
  // Messages processed before other connections get their turn.
  static constexpr std::size_t kMessagesMax = 64;

  [[nodiscard]] Result<void> take(const net::ReceivedMessage& message);
  [[nodiscard]] Result<void> handshake(Bytes header);
  void abort_session(const Error& why);

  const Shared& shared_;
  const net::ConnectionInfo info_;
  net::MessageReader reader_;
  wire::NodeHello hello_;
  std::optional<ReplicaId> from_;
  bool broken_ = false;
  bool finished_ = false;
  std::vector<std::byte> reply_;
  std::size_t sent_ = 0;
};

}  // namespace lignum::server
