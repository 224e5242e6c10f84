#include "server/peer/peer_transport.h"

#include <fmt/format.h>

#include <cstddef>
#include <memory>
#include <optional>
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
#include "server/group/meta/meta_group.h"
#include "server/group/metadata_cache.h"
#include "server/group/router.h"
#include "server/peer/address_book.h"
#include "server/peer/inbound_session.h"
#include "server/peer/peer_link.h"
#include "server/process/node_clock.h"

namespace lignum::server {

namespace {

// Empty while the local metadata replica is corrupt.
std::vector<net::NodeRoute> members_of(GroupHost& host) {
  const auto table = host.router().table();
  if (table == nullptr) return {};
  return {table->nodes().begin(), table->nodes().end()};
}

net::KnownAddress address_of_route(const net::NodeRoute& route) {
  return {.node = route.replica.node, .address = route.address, .start = route.start};
}

bool is_former_member(NodeId node, GroupHost& host) {
  const auto table = host.router().table();
  return table != nullptr && table->is_former_member(node);
}

// Such a node is not refused, because a group may still need its vote. See RemovalMonitor.
void report_if_removed(const net::NodeRoute& node, GroupHost& host,
                       const CopyableFunction<void(std::string)>& report) {
  if (!is_former_member(node.replica.node, host)) return;
  report(fmt::format("node {} at {} was removed from the cluster, but is running",
                     node.replica.node.value(), node.address));
}

}  // namespace

PeerTransport::PeerTransport(const Deps& deps)
    : host_(deps.host),
      self_(
          {.replica = {.node = host_.identity().node, .incarnation = host_.identity().incarnation},
           .address = deps.address,
           .start = deps.start.number,
           .boot_id = deps.start.boot_id,
           .max_feature_level = host_.metadata().max_feature_level(),
           .zone = deps.zone}),
      access_(deps.access),
      tls_(deps.tls),
      report_(deps.report),
      address_file_(deps.root),
      clock_(deps.clock),
      correct_clock_(deps.correct_clock),
      clocks_(self_.replica.node),
      inbound_(std::make_shared<InboundSession::Shared>()),
      peers_({.hello = [this](NodeId to) { return hello(to); },
              .addresses_of = [this](NodeId node) { return address_table_.candidates(node); },
              .answered = [this](const std::string& address) { address_table_.answered(address); },
              .gossip = [this](NodeId to) { return gossip(to); },
              .lost = [this](NodeId node) { host_.unreachable(node); },
              .gone = [this](NodeId node) { host_.gone(node); },
              .outdated =
                  [this, end = deps.outdated](const Error& why) {
                    mark_if_copy(why);
                    end(why);
                  },
              .protection = [this](const DialedNode& to) { return protection(to); },
              .report = deps.report,
              .timed_out = [this](NodeId node) { host_.timed_out(node); }},
             deps.reactors) {
  address_table_.learn(address_of_route(self_));
  for (const std::string& seed : deps.seed_addresses) {
    if (!seed.empty() && seed != deps.address) address_table_.add_seed_address(seed);
  }
  const auto stored = address_file_.load();
  if (!stored)
    report_("cannot load the addresses of the other nodes: " + stored.error().describe());
  // One of the two is empty: a node joins once.
  const bool has_stored = stored && !stored->others.empty();
  for (const auto& [node, address] : has_stored ? stored->others : deps.addresses) {
    address_table_.guess(node, address);
    initial_peers_.push_back(node);
  }
  inbound_->identity = host_.identity();
  inbound_->hello = deps.hello;
  inbound_->receive = [this](net::PeerMessage message) {
    received_any_ = true;
    host_.receive(std::move(message));
  };
  inbound_->members = [this] { return members_of(host_); };
  inbound_->admit = [this](const net::ConnectionInfo& info, const wire::NodeHello& /*hello*/) {
    return admit(info);
  };
  inbound_->gossip = [this](const net::NodeGossip& gossip) { observe(gossip); };
  inbound_->misdirected = [this](NodeId node) {
    // The sender may be this node itself, if it has another node's old address.
    if (node != self_.replica.node) peers_.greet(node);
  };
  inbound_->greeted = [this](const net::NodeRoute& node) {
    if (node.replica.node == self_.replica.node) return;
    report_if_removed(node, host_, inbound_->report);
    {
      // The node may have restarted and lost its address table.
      const MutexLock lock(mutex_);
      address_hashes_.erase(node.replica.node);
    }
    if (address_table_.observe(address_of_route(node))) peers_.greet(node.replica.node);
    host_.router().on_meta([node](MetaGroup& meta) { meta.note_node(node); });
  };
  inbound_->wrong_cluster = [this, end = deps.outdated](NodeId expected) {
    const auto table = host_.router().table();
    const bool empty = table != nullptr && table->nodes().size() <= 1 && !table->has_streams();
    if (!empty) return;
    end(Error(
        Errc::kCorrupt,
        fmt::format("another cluster expects its node {} at this address, but this node has just "
                    "created a new cluster. If it has lost its data, empty the data directory and "
                    "start it with --join HOST:PORT, or with all nodes in --peers; otherwise use "
                    "another port",
                    expected.value())));
  };
  inbound_->report = [this](const std::string& refusal) {
    if (is_new(refusal)) report_(refusal);
  };
}

bool PeerTransport::is_new(const std::string& refusal) {
  const MutexLock lock(mutex_);
  return refusals_.size() < kRefusalsMax && refusals_.insert(refusal).second;
}

wire::Request PeerTransport::hello(NodeId to) const {
  return peer_hello(host_.identity().cluster, self_, to);
}

void PeerTransport::review_token() {
  // The grace period protects the last nodes of a rolling restart.
  constexpr Duration kGrace = 30 * kSecond;
  MetadataCache& metadata = host_.metadata();
  const std::vector<net::NodeRoute> members = members_of(host_);
  // The first node that restarts with a new token also sees other keys everywhere.
  const bool suspect = metadata.token_state() == TokenState::kCurrent &&
                       !metadata.knows_users_within(kGrace, host_.router().now().monotonic);
  {
    const MutexLock lock(mutex_);
    std::size_t differing = 0;
    for (const net::NodeRoute& member : members)
      differing += other_keys_.count(member.replica.node);
    const bool missed = suspect && 2 * differing > members.size();
    if (metadata.set_missed_rotation(missed) || !missed) return;
  }
  report_(
      "most nodes of the cluster have a different token, so this node no longer accepts its own. "
      "If the token was rotated, copy the file 'token' from one of them to this data directory, "
      "and restart this node, unless it was removed from the cluster");
}

Result<std::shared_ptr<const net::TlsClient>> PeerTransport::protection(const DialedNode& to) {
  if (to.had_other_key) {
    {
      const MutexLock lock(mutex_);
      other_keys_.insert(to.node);
    }
    review_token();
  }
  // A single-machine cluster without users skips encryption, which would only cost time. A peer
  // that already knows of users demands proof of the token.
  const bool open_machine = to.loopback && !access_.reachable && host_.metadata().users()->empty();
  if (open_machine && !to.wants_proof) return nullptr;
  // A member that lost its data has created a new cluster there. It exits when it learns of this
  // one.
  if (open_machine && to.had_other_key) return nullptr;
  return tls_();
}

Result<void> PeerTransport::admit(const net::ConnectionInfo& info) const {
  if (info.has_token && !host_.metadata().rejects_token()) return {};
  // Allow a single-machine trial cluster without users.
  if (info.local && !access_.reachable && host_.metadata().users()->empty()) return {};
  return fail(Errc::kUnauthenticated,
              "the node did not authenticate with the cluster's current token");
}

net::SessionFactory PeerTransport::sessions() const {
  return [inbound = inbound_](const net::ConnectionInfo& info, MoveOnlyFunction<void()> /*wake*/) {
    return std::make_unique<InboundSession>(*inbound, info);
  };
}

// A node that has moved is greeted at its new address and sent the other addresses. All nodes that
// are connected by any chain of known addresses therefore find each other.
void PeerTransport::learn(const net::KnownAddress& reported) {
  // The address of a former member is stored too. Otherwise the hashes of the tables would differ,
  // and every gossip message would contain all addresses.
  if (!address_table_.learn(reported)) return;
  if (!is_former_member(reported.node, host_)) peers_.greet(reported.node);
}

net::PeerMessage PeerTransport::gossip(NodeId to) {
  net::NodeGossip gossip{.from = self_.replica,
                         .to = {.node = to},
                         .clock = clocks_.reading_for(to, clock_()),
                         .addresses_hash = address_table_.hash()};
  const MutexLock lock(mutex_);
  // Gossip is sent only to a node that has accepted the hello.
  other_keys_.erase(to);
  const auto theirs = address_hashes_.find(to);
  if (theirs == address_hashes_.end() || theirs->second != gossip.addresses_hash)
    gossip.addresses = address_table_.all();
  return {.group = kMetaGroup, .body = std::move(gossip)};
}

void PeerTransport::observe(const net::NodeGossip& gossip) {
  host_.greeted(gossip.from.node);
  clocks_.observe(gossip.from.node, gossip.clock, clock_());
  for (const net::KnownAddress& each : gossip.addresses) {
    if (each.node != self_.replica.node) learn(each);
  }
  const MutexLock lock(mutex_);
  address_hashes_.insert_or_assign(gossip.from.node, gossip.addresses_hash);
}

std::vector<NodeId> PeerTransport::others() const {
  std::vector<NodeId> others;
  for (const net::NodeRoute& node : members_of(host_)) {
    if (node.replica.node != self_.replica.node) others.push_back(node.replica.node);
  }
  // A node that has just joined has empty metadata, so it uses the initial peers. A leader's
  // metadata is current, so for it an empty list means that those peers were removed.
  const bool leads = host_.router().meta_leader() == self_.replica.node;
  return others.empty() && !leads ? initial_peers_ : others;
}

void PeerTransport::on_tick() {
  for (const net::NodeRoute& node : members_of(host_)) learn(address_of_route(node));
  store_addresses();
  report_silence();
  review_token();
  if (++ticks_ % kTicksPerSilence == 0) {
    const MutexLock lock(mutex_);
    if (refusals_.size() >= kRefusalsMax) refusals_.clear();
  }
  if (ticks_ > kTicksPerGossip && ticks_ % kTicksPerGossip != 0) return;
  for (const NodeId node : others()) peers_.greet(node);
  check_clock();
}

void PeerTransport::check_clock() {
  using Verdict = ClockCheck::Verdict;
  const Now now = clock_();
  for (std::string& line : clocks_.changes(now)) report_(std::move(line));
  if (others().empty()) return correct_clock_({.at = now, .verdict = Verdict::kAlone});
  if (const auto ahead = clocks_.own_error(now)) {
    return correct_clock_({.at = now, .verdict = Verdict::kWrong, .ahead = *ahead});
  }
  correct_clock_(
      {.at = now, .verdict = clocks_.is_confirmed(now) ? Verdict::kCorrect : Verdict::kUnknown});
}

void PeerTransport::report_silence() {
  const std::vector<NodeId> nodes = others();
  silent_ticks_ = nodes.empty() || received_any_.exchange(false) ? 0 : silent_ticks_ + 1;
  if (silent_ticks_ % kTicksPerSilence != kTicksToSilence) return;
  std::string candidates;
  for (const NodeId node : nodes) {
    candidates += fmt::format("{}node {} at {}", candidates.empty() ? "" : ", ", node.value(),
                              address_table_.find(node).value_or("an unknown address"));
  }
  report_(fmt::format(
      "no other node of the cluster is reachable ({}). Start them, or check their logs; if their "
      "addresses "
      "have changed, restart this node with --join and one of the new addresses, or update --peers",
      candidates));
}

// Each start raises the count, so a copy that is restarted often enough would be accepted.
void PeerTransport::mark_if_copy(const Error& refusal) {
  if (!refusal.message().contains(kOldCopy)) return;
  is_copy_ = true;
  store_addresses();
}

void PeerTransport::store_addresses() {
  NodeAddresses addresses;
  for (const NodeId node : others()) {
    if (auto address = address_table_.find(node)) addresses.emplace_back(node, *std::move(address));
  }
  const MutexLock lock(file_mutex_);
  const auto kept = address_file_.store(
      {.others = std::move(addresses), .own = self_.address, .is_copy = is_copy_});
  const std::string problem = kept ? std::string() : kept.error().message();
  if (std::exchange(address_error_, problem) != problem && !problem.empty()) {
    report_("cannot store the addresses of the other nodes: " + problem);
  }
}

void PeerTransport::announce() {
  store_addresses();
  host_.router().on_meta([self = self_](MetaGroup& meta) { meta.note_node(self); });
  for (const NodeId node : initial_peers_) peers_.greet(node);
  for (const NodeId node : others()) peers_.greet(node);
}

std::optional<std::string> PeerTransport::address_of(NodeId node) const {
  return node == self_.replica.node ? self_.address : address_table_.find(node);
}

void PeerTransport::stop() {
  inbound_->groups_stopped = true;
  peers_.stop();
}

}  // namespace lignum::server
