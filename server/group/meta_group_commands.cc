// The commands of MetaGroup for nodes, producers, users and moves; see meta_group.h.

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/routing/routing_table.h"
#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "server/access/access_table.h"
#include "server/base/ports.h"
#include "server/group/group.h"
#include "server/group/meta_group.h"
#include "server/group/placer.h"
#include "server/group/requests.h"
#include "server/meta/cluster_map.h"
#include "server/meta/meta_state.h"
#include "server/meta/placement.h"
#include "server/meta/user_book.h"
#include "server/replica/upkeep.h"
#include "server/router.h"

namespace lignum::server {

void MetaGroup::receive(net::PeerMessage message) {
  const bool ours = message.incarnation == replica_.incarnation();
  if (const auto* const report = std::get_if<net::SizeReport>(&message.body)) {
    if (ours) sizes_.receive(*report);
  } else if (const auto* const cuts = std::get_if<net::SizeCuts>(&message.body)) {
    if (ours) sizes_.receive(*cuts);
  } else if (const auto* const use = std::get_if<net::KeyUse>(&message.body)) {
    if (ours) note_key_use(use->user, use->number);
  } else if (const auto* const stalled = std::get_if<net::StalledLearner>(&message.body)) {
    if (ours && replica_.admitting()) note_stalled(stalled->group, stalled->node);
  } else {
    Group::receive(std::move(message));
  }
}

bool MetaGroup::answers(const ReplicaId& node) const {
  if (node == replica_.core().self()) return true;
  const std::vector<raft::PeerStatus> peers = replica_.core().peers();
  const auto peer = std::ranges::find(peers, node, &raft::PeerStatus::replica);
  return peer != peers.end() && peer->recently_active;
}

void MetaGroup::add_node(const AddNodeRequest& request, Reply<JoinOutcome> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  const auto table = state_->table();
  const auto new_enough = check_newcomer(table->nodes(), request.command_version);
  if (!new_enough) return reply(refuse(new_enough.error()));
  std::optional<NodeId> replaces;
  for (const net::NodeRoute& node : table->nodes()) {
    const bool same_place = !request.address.empty() && node.address == request.address;
    if (!same_place || node.replica.incarnation == request.incarnation) continue;
    if (answers(node.replica)) {
      return reply(
          refuse(Errc::kUnavailable, fmt::format("node {} at {} was heard of a moment ago; retry",
                                                 node.replica.node.value(), node.address)));
    }
    replaces = node.replica.node;
  }
  propose(encode_add_node(request.incarnation, replaces), request.deadline_monotonic_us,
          [this, reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
            if (!outcome) return reply(std::unexpected(outcome.error()));
            const MetaOutcome& became = state_->last_outcome();
            if (const auto* error = std::get_if<Error>(&became)) return reply(refuse(*error));
            JoinOutcome joined{.cluster = identity_.cluster,
                               .node = std::get<NodeAdded>(became).id,
                               .first_members = identity_.members};
            // The identity of a node that began a cluster alone names nobody.
            if (joined.first_members.empty()) joined.first_members = {replica_.core().self()};
            reply(std::move(joined));
          });
}

std::string MetaGroup::removal_advice(const net::NodeRoute& node) const {
  const std::uint32_t id = node.replica.node.value();
  if (state_->map().nodes().size() == 1)
    return fmt::format("node {} is the only node of the cluster", id);
  const std::vector<ReplicaId>& voters = replica_.core().membership().voters;
  const auto others = std::ranges::count_if(
      voters, [&](const ReplicaId& voter) { return voter != node.replica && answers(voter); });
  if (2 * static_cast<std::size_t>(others) > voters.size()) {
    return fmt::format("node {} at {} answers; stop it first", id, node.address);
  }
  return fmt::format(
      "node {} at {} answers, and the cluster has no quorum without it; {}, then stop it", id,
      node.address,
      placer_.can_spare(node.replica.node) ? fmt::format("run 'logctl node drain {}'", id)
                                           : "start or replace the nodes that do not answer");
}

void MetaGroup::report_standstill(const Now& now) {
  constexpr std::int64_t kLeaderlessUs = 10'000'000;
  const ClusterMap& map = state_->map();
  const ReplicaId self = replica_.core().self();
  // A node that joins finds its id unassigned until it has applied its own entry.
  const bool removed =
      self.node < map.next_node() && !map.nodes().empty() &&
      std::ranges::none_of(
          map.nodes(),
          [&self](const net::NodeRoute& node) { return node.replica.node == self.node; });
  if (removed && !std::exchange(told_removed_, true)) {
    ports_.report(Severity::kWarn,
                  "this node was removed from the cluster; stop it, or start it with an empty data "
                  "directory and --join");
  }
  if (replica_.core().leader() || replica_.halted()) {
    leaderless_since_.reset();
    if (std::exchange(told_leaderless_, false) && !replica_.halted())
      ports_.report(Severity::kInfo, "group 0 has a leader again");
    return;
  }
  if (!leaderless_since_) leaderless_since_ = now.monotonic_us;
  if (now.monotonic_us - *leaderless_since_ < kLeaderlessUs ||
      std::exchange(told_leaderless_, true))
    return;
  ports_.report(Severity::kWarn, fmt::format("{}. 'logctl cluster status' shows which nodes "
                                             "answer, and whether this one is still a member",
                                             replica_.refusal().message()));
}

void MetaGroup::note_stalled(GroupId group, NodeId node) {
  if (replica_.admitting()) return placer_.note_stalled(group, node);
  const auto leader = replica_.core().leader();
  if (!leader || *leader == replica_.core().self()) return;
  ports_.send({.group = kMetaGroup,
               .incarnation = replica_.incarnation(),
               .body = net::StalledLearner{
                   .from = replica_.core().self(), .to = *leader, .group = group, .node = node}});
}

void MetaGroup::remove_node(NodeId node, std::int64_t deadline_monotonic_us, Reply<Done> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  const auto table = state_->table();
  for (const net::NodeRoute& each : table->nodes()) {
    if (each.replica.node != node || !answers(each.replica)) continue;
    return reply(refuse(Errc::kInvalidArgument, removal_advice(each)));
  }
  propose(encode_remove_node(node), deadline_monotonic_us,
          [this, reply = std::move(reply)](std::expected<Done, Refusal> outcome) mutable {
            if (outcome) {
              const auto* error = std::get_if<Error>(&state_->last_outcome());
              if (error != nullptr) return reply(refuse(*error));
            }
            reply(std::move(outcome));
          });
}

std::optional<std::int64_t> MetaGroup::place_if_due(const Now& now) {
  if (!replica_.admitting() || !placer_.active()) return std::nullopt;
  if (now.monotonic_us < next_place_) return next_place_;
  next_place_ = now.monotonic_us + Placer::kTickUs;
  if (placing_) return next_place_;
  std::vector<GroupReplicas> places = placer_.next(now);
  if (places.empty()) return next_place_;
  if (places.size() > kPlacesAtOnceMax) places.resize(kPlacesAtOnceMax);
  for (const GroupReplicas& place : places) {
    if (!place.stalled) continue;
    ports_.report(Severity::kWarn, fmt::format("group {}: node {} does not answer, so the replica "
                                               "that it was to receive goes to another node",
                                               place.group.value(), place.stalled->value()));
  }
  placing_ = true;
  propose(encode_set_replicas(places), now.monotonic_us + kOwnDeadlineUs,
          [this](const std::expected<Done, Refusal>& /*outcome*/) { placing_ = false; });
  return next_place_;
}

void MetaGroup::drain_node(const DrainNodeRequest& request, Reply<std::vector<ReplicaMove>> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  const auto known = std::ranges::any_of(
      state_->map().nodes(), [&](const auto& node) { return node.replica.node == request.node; });
  if (!known) {
    return reply(
        refuse(Errc::kNotFound, fmt::format("the cluster has no node {}", request.node.value())));
  }
  if (request.draining && !placer_.can_spare(request.node)) {
    return reply(refuse(Errc::kInvalidArgument,
                        fmt::format("node {0} cannot be drained: its replicas need three other "
                                    "nodes that are not drained. Start another node first, with "
                                    "'logd --join HOST:PORT'; to shrink a cluster of three, stop "
                                    "the node and run 'logctl node remove {0}'",
                                    request.node.value())));
  }
  std::vector<ReplicaMove> moves;
  if (request.draining) moves = placer_.moves_without(request.node);
  if (request.dry_run) return reply(std::move(moves));
  propose(encode_set_draining(request.node, request.draining), request.deadline_monotonic_us,
          [this, moves = std::move(moves),
           reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
            if (!outcome) return reply(std::unexpected(outcome.error()));
            const auto* error = std::get_if<Error>(&state_->last_outcome());
            if (error != nullptr) return reply(refuse(*error));
            reply(std::move(moves));
          });
}

void MetaGroup::add_groups(std::uint32_t count, std::int64_t deadline_monotonic_us,
                           Reply<std::uint32_t> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  if (count == 0 || count > kPlacesAtOnceMax) {
    return reply(refuse(Errc::kInvalidArgument,
                        fmt::format("between 1 and {} groups can be added at once, not {}",
                                    kPlacesAtOnceMax, count)));
  }
  propose(encode_add_groups(placer_.places_of_new(count)), deadline_monotonic_us,
          [this, reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
            if (!outcome) return reply(std::unexpected(outcome.error()));
            const auto* error = std::get_if<Error>(&state_->last_outcome());
            if (error != nullptr) return reply(refuse(*error));
            reply(static_cast<std::uint32_t>(state_->data_groups().size()));
          });
}

void MetaGroup::note_node(const net::NodeRoute& heard) {
  const auto table = state_->table();
  const auto known = std::ranges::find(table->nodes(), heard.replica, &net::NodeRoute::replica);
  if (known == table->nodes().end()) {
    // After a start, nodes say hello before this one has read the catalogue.
    const bool may_be_member = !replica_.admitting() && heard_.size() < ClusterMap::kNodesMax;
    if (may_be_member) heard_.insert_or_assign(heard.replica.node, heard);
    return;
  }
  if (heard.start < known->start) return;
  // The cluster may have been upgraded since the node joined. Its hello was refused, or will be.
  if (known->address.empty() && !check_newcomer(table->nodes(), heard.command_version)) return;
  heard_.insert_or_assign(heard.replica.node, heard);
  net::NodeRoute now = heard;
  now.draining = known->draining;
  if (*known == now || !replica_.admitting()) return;
  propose(encode_set_address(heard), ports_.now().monotonic_us + kOwnDeadlineUs,
          [this](const std::expected<Done, Refusal>& outcome) {
            if (!outcome) hello_unrecorded_ = true;
          });
}

void MetaGroup::note_nodes_again() {
  hello_unrecorded_ = false;
  for (const auto& [node, heard] : std::exchange(heard_, {})) note_node(heard);
}

bool MetaGroup::misses_token() const {
  return state_->cluster() && !cluster_key_.empty() &&
         state_->token_state(cluster_key_) == TokenState::kNew;
}

void MetaGroup::set_missing_token(const Now& now) {
  if (!misses_token() || setting_token_ || !replica_.admitting()) return;
  setting_token_ = true;
  propose(encode_set_token(cluster_key_), now.monotonic_us + kOwnDeadlineUs,
          [this](const std::expected<Done, Refusal>& /*outcome*/) { setting_token_ = false; });
}

// The ids that group 0 gives out (declared in meta_group.h).

std::uint64_t MetaGroup::pick_id() const {
  const Now now = ports_.now();
  const auto wall = static_cast<std::uint64_t>(now.wall_us);
  const auto monotonic = static_cast<std::uint64_t>(now.monotonic_us);
  return Random(wall ^ std::rotl(monotonic, 32), "pick an id").next();
}

void MetaGroup::new_producer(std::int64_t deadline_monotonic_us, Reply<ProducerId> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting()));
  if (producers_waiting_.size() >= kProducersWaitingMax) {
    return reply(refuse(Errc::kOverloaded, "too many producers wait for an id; retry"));
  }
  producers_waiting_.push_back(std::move(reply));
  serve_producers();
  allocate_producers(deadline_monotonic_us);
}

void MetaGroup::allocate_producers(std::int64_t deadline_monotonic_us) {
  if (producers_waiting_.empty() || allocating_) return;
  allocating_ = true;
  propose(encode_allocate_producers(buggify(Buggify::kServerProducerBlock) ? 1 : kProducerBlock),
          deadline_monotonic_us, [this](const std::expected<Done, Refusal>& outcome) {
            allocating_ = false;
            if (outcome) {
              const auto* block = std::get_if<ProducersAllocated>(&state_->last_outcome());
              CHECK(block != nullptr);
              producers_left_ = block->count;
              next_producer_ = block->first;
              serve_producers();
              // More may wait than a block holds.
              return allocate_producers(ports_.now().monotonic_us + kOwnDeadlineUs);
            }
            for (auto& waiting : std::exchange(producers_waiting_, {})) {
              waiting(std::unexpected(outcome.error()));
            }
          });
}

void MetaGroup::serve_producers() {
  // Another leader has taken a block since: shards that have forgotten ids of that one would refuse
  // what is left of this one, for they know only how far they have forgotten.
  if (next_producer_.value() + producers_left_ * kIdsPerProducer !=
      state_->next_producer().value()) {
    producers_left_ = 0;
  }
  while (producers_left_ > 0 && !producers_waiting_.empty()) {
    --producers_left_;
    const auto pick = static_cast<std::int64_t>(pick_id() % kIdsPerProducer);
    const ProducerId id(next_producer_.value() + pick);
    next_producer_ = ProducerId(next_producer_.value() + kIdsPerProducer);
    Reply<ProducerId> waiting = std::move(producers_waiting_.front());
    producers_waiting_.pop_front();
    waiting(id);
  }
}

void MetaGroup::change_users(Payload command, std::int64_t deadline_monotonic_us,
                             Reply<Router::UsersPtr> reply) {
  // A full disk must not keep administrators from taking rights away.
  propose(
      std::move(command), deadline_monotonic_us,
      [this, reply = std::move(reply)](const std::expected<Done, Refusal>& outcome) mutable {
        if (!outcome) return reply(std::unexpected(outcome.error()));
        const auto* error = std::get_if<Error>(&state_->last_outcome());
        if (error != nullptr) return reply(refuse(*error));
        reply(state_->users().table());
      },
      EntryUse::kGivesSpaceBack);
}

void MetaGroup::change_moves(Payload command, std::int64_t deadline_monotonic_us,
                             Reply<Done> reply) {
  // Shards can leave a full disk.
  propose(
      std::move(command), deadline_monotonic_us,
      [this, known = state_->table()->epoch(),
       reply = std::move(reply)](std::expected<Done, Refusal> outcome) mutable {
        if (!outcome) return reply(std::move(outcome));
        const auto* error = std::get_if<Error>(&state_->last_outcome());
        if (error != nullptr) return reply(refuse(*error));
        if (state_->table()->epoch() != known) reconcile_soon();
        reply(Done{});
      },
      EntryUse::kGivesSpaceBack);
}

void MetaGroup::note_key_use(const std::string& user, std::uint32_t number) {
  const auto users = state_->users().table();
  const auto found = users->find(user);
  if (found == users->end()) return;
  const auto key = std::ranges::find(found->second.keys, number, &UserKey::number);
  const Now now = ports_.now();
  // The node that sent this may be behind, or its clock may be ahead.
  if (key == found->second.keys.end() || now.wall_us - key->used < kKeyUseStepUs) return;
  if (replica_.admitting()) {
    return propose(encode_note_key_use(user, number), now.monotonic_us + kOwnDeadlineUs,
                   [](const std::expected<Done, Refusal>& /*outcome*/) {});
  }
  const auto leader = replica_.core().leader();
  if (!leader || *leader == replica_.core().self()) return;
  ports_.send({.group = kMetaGroup,
               .incarnation = replica_.incarnation(),
               .body = net::KeyUse{
                   .from = replica_.core().self(), .to = *leader, .user = user, .number = number}});
}

}  // namespace lignum::server
