#include "server/peer/inbound_session.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/peer/peer_codec.h"
#include "net/peer/peer_message.h"
#include "net/proto/client.pb.h"
#include "net/proto/parse_proto.h"
#include "net/routing/routing_table.h"
#include "net/wire/cluster_lineage.h"
#include "net/wire/message_framing.h"
#include "net/wire/session.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"
#include "storage/node/identity_file.h"

namespace lignum::server {

wire::Request peer_hello(const storage::ClusterId& cluster, const net::NodeRoute& self, NodeId to) {
  wire::Request request;
  request.set_id(1);
  wire::HelloRequest& hello = *request.mutable_hello();
  hello.set_protocol_version(net::kProtocolVersion);
  hello.set_client_name(fmt::format("node {}", self.replica.node.value()));
  wire::NodeHello& node = *hello.mutable_node();
  node.set_cluster_id(cluster.bytes.data(), cluster.bytes.size());
  node.set_node(self.replica.node.value());
  node.set_incarnation(self.replica.incarnation.value());
  node.set_to(to.value());
  node.set_address(self.address);
  node.set_zone(self.zone);
  node.set_start(self.start);
  node.set_boot_id(self.boot_id);
  node.set_max_feature_level(self.max_feature_level.value());
  return request;
}

Result<net::NodeRoute> check_peer_hello(const wire::Request& request,
                                        const storage::NodeIdentity& self,
                                        std::span<const net::NodeRoute> members) {
  const wire::HelloRequest& hello = request.hello();
  if (hello.protocol_version() != net::kProtocolVersion) {
    return fail(Errc::kUnsupported,
                fmt::format("unsupported protocol version {}; this node supports {}",
                            hello.protocol_version(), net::kProtocolVersion));
  }
  const wire::NodeHello& node = hello.node();
  const std::string_view cluster(reinterpret_cast<const char*>(self.cluster.bytes.data()),
                                 self.cluster.bytes.size());
  if (net::replaces(cluster, node.cluster_id())) {
    return fail(
        Errc::kCorrupt,
        fmt::format("node {} belongs to a cluster that was replaced by a restore. Move its "
                    "data directory away, and start it with an empty one and --peers or --join; "
                    "if the restore was a mistake, keep it and see docs/operating/backup.md",
                    node.node()));
  }
  if (node.cluster_id() != cluster) {
    return fail(Errc::kPermissionDenied,
                fmt::format("node {} belongs to another cluster; this one is {}", node.node(),
                            self.cluster.text()));
  }
  net::NodeRoute greeted{
      .replica = {.node = NodeId(node.node()), .incarnation = NodeIncarnation(node.incarnation())},
      .address = node.address(),
      .start = node.start(),
      .boot_id = node.boot_id(),
      .max_feature_level = stored_feature_level(node.max_feature_level()),
      .zone = node.zone()};
  const auto known = std::ranges::find(members, greeted.replica, &net::NodeRoute::replica);
  if (known != members.end()) {
    const bool copied = greeted.start == known->start && greeted.boot_id != known->boot_id;
    if (greeted.start < known->start || copied) {
      return fail(
          Errc::kCorrupt,
          fmt::format(
              "the data directory of node {} {} that lacks its latest votes and records. Move it "
              "away, and start the node with an empty directory and --peers or --join",
              node.node(), kOldCopy));
    }
  }
  return greeted;
}

InboundSession::InboundSession(const Shared& shared, const net::ConnectionInfo& info)
    : shared_(shared), info_(info), reader_(net::MessageLimits::before_handshake()) {}

void InboundSession::release_idle() {
  if (reader_.at_boundary()) reader_.release();
}

bool InboundSession::advance() {
  for (std::size_t taken = 0; taken < kMessagesMax; ++taken) {
    if (broken_) return false;
    const auto next = reader_.next();
    if (!next) {
      abort_session(next.error());
      continue;
    }
    const std::optional<net::ReceivedMessage>& message = *next;
    if (!message) return false;
    if (const auto done = take(*message); !done) abort_session(done.error());
  }
  return true;
}

Result<void> InboundSession::take(const net::ReceivedMessage& message) {
  if (!from_) return handshake(message.header);
  TRY_ASSIGN(decoded, net::decode_peer_message(message.header, message.payload));
  if (decoded.from().node != from_->node) {
    return fail(Errc::kProtocol, "the message's sender does not match the connection");
  }
  if (const auto* const gossip = std::get_if<net::NodeGossip>(&decoded.body)) {
    shared_.gossip(*gossip);
  } else {
    shared_.receive(std::move(decoded));
  }
  return {};
}

Result<void> InboundSession::handshake(Bytes header) {
  wire::Request request;
  if (!parse_proto(request, header) || !request.has_hello() || !request.hello().has_node()) {
    return fail(Errc::kProtocol, "the first message is not a node's hello");
  }
  hello_ = request.hello().node();
  // Authenticate the peer before doing anything else.
  TRY(shared_.admit(info_, hello_));
  const NodeId meant(hello_.to());
  const std::string own(reinterpret_cast<const char*>(shared_.identity.cluster.bytes.data()),
                        shared_.identity.cluster.bytes.size());
  const std::string& other = hello_.cluster_id();
  if (other.size() == own.size() && other != own && !net::replaces(own, other)) {
    shared_.wrong_cluster(meant);
  }
  const std::vector<net::NodeRoute> members = shared_.members();
  TRY_ASSIGN(greeted, check_peer_hello(request, shared_.identity, members));
  shared_.greeted(greeted);
  if (meant != shared_.identity.node) {
    shared_.misdirected(greeted.replica.node);
    return fail(Errc::kNotFound, fmt::format("this is node {}, not node {}",
                                             shared_.identity.node.value(), meant.value()));
  }
  from_ = greeted.replica;
  reader_.set_limits(net::kPeerLimits);
  wire::Response response;
  response.set_id(request.id());
  *response.mutable_hello() = shared_.hello;
  reply_ = net::encode_message(response, {});
  return {};
}

void InboundSession::abort_session(const Error& why) {
  broken_ = true;
  // Omit the port, which differs for each connection.
  const std::string host = info_.peer.substr(0, info_.peer.rfind(':'));
  const std::string who = from_ ? fmt::format("node {}", from_->node.value()) : "a node";
  // A node on this machine tries plain text until it knows of users, and then retries with TLS.
  const bool retries = why.code() == Errc::kUnauthenticated && info_.local && !info_.encrypted;
  // A misdirected node is not logged; it is sent the correct addresses instead.
  if (why.code() != Errc::kNotFound && !retries) {
    shared_.report(fmt::format("{} at {} was refused: {}", who, host, why.message()));
  }
  // The peer expects a reply only to its hello.
  if (from_) return;
  wire::Response response;
  response.mutable_failure()->set_code(static_cast<std::uint32_t>(why.code()));
  response.mutable_failure()->set_message(why.message());
  reply_ = net::encode_message(response, {});
}

std::size_t InboundSession::output(std::span<Bytes> buffers) const {
  if (sent_ == reply_.size() || buffers.empty()) return 0;
  buffers[0] = Bytes(reply_).subspan(sent_);
  return 1;
}

void InboundSession::sent(std::size_t bytes) { sent_ += bytes; }

// No timeout is needed: the protocol detector has seen the hello, and the groups detect a silent
// node. But a node that was admitted without proof of the token must reconnect with it once the
// cluster has users.
bool InboundSession::on_tick(MonotonicTime /*now*/) {
  return from_ && !shared_.admit(info_, hello_).has_value();
}

}  // namespace lignum::server
