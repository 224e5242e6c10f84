#include "jepsen/sim/workload/shard_move_workload.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/proto/client.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/data/data_group.h"
#include "server/group/host/group_host.h"
#include "server/group/host/hosted_group.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/feature_level.h"

namespace lignum::jepsen {

namespace {

constexpr Duration kAttemptMax = kSecond;
constexpr Duration kLateMax = 15 * kSecond;

bool leads(SimNode& node, GroupId group) {
  if (node.state() != SimNode::State::kServing) return false;
  return std::ranges::any_of(node.host()->replicas(), [group](const server::Replica* replica) {
    return replica->group() == group && replica->admitting();
  });
}

}  // namespace

net::CallResult result_of(const server::ServiceReply& service_reply) {
  std::vector<std::byte> payload;
  for (const Payload& chunk : service_reply.payload) {
    payload.insert(payload.end(), chunk.bytes().begin(), chunk.bytes().end());
  }
  return {.error = net::failure_of(service_reply.response),
          .response = service_reply.response,
          .payload = Payload(std::move(payload))};
}

SimInternalClient::SimInternalClient(World& world, SimNetwork& network, std::vector<SimNode*> nodes)
    : world_(world), network_(network), nodes_(std::move(nodes)), random_(world.stream("courier")) {
  for (SimNode* const node : nodes_) {
    node->set_internal_client([this, node](net::Call call, Duration limit) {
      const auto pending_call = std::make_shared<PendingCall>(
          PendingCall{.from = *node, .life = node->lives(), .call = std::move(call)});
      pending_call->call.request.set_deadline_ms(
          static_cast<std::uint32_t>(1 + limit / kMillisecond));
      node->later(limit, [pending_call] {
        finish(*pending_call, {.error = Error(Errc::kTimeout, "no reply"),
                               .maybe_processed = true,
                               .response = {},
                               .payload = {}});
      });
      attempt(pending_call);
    });
  }
}

SimNode& SimInternalClient::choose(const net::Call& call) {
  if (const auto named = node_of_address(call.address)) return *nodes_[*named];
  const std::size_t first = random_.below(nodes_.size());
  const wire::Request& request = call.request;
  const GroupId group(request.has_read_group() ? request.read_group().group() : request.group());
  // Its knowledge of the leaders may be old.
  for (std::size_t i = 0; i < nodes_.size() && (i > 0 || !random_.chance(1, 8)); ++i) {
    SimNode& node = *nodes_[(first + i) % nodes_.size()];
    if (leads(node, group)) return node;
  }
  return *nodes_[first];
}

void SimInternalClient::attempt(const PendingCallPtr& pending_call) {
  if (pending_call->done) return;
  SimNode& to = choose(pending_call->call);
  const Duration delay =
      network_.link(pending_call->from.number(), to.number()).link_conditions.delay_max;
  world_.queue.after(draw_between(random_, Duration(1), delay),
                     [this, pending_call, &to] { deliver(pending_call, to, true); });
  if (pending_call->call.request.section().has_command() && random_.chance(1, 3)) {
    world_.queue.after(draw_between(random_, Duration(1), kLateMax), [this, pending_call] {
      if (repeats_) deliver(pending_call, choose(pending_call->call), false);
    });
  }
  if (pending_call->call.retry == net::Retry::kNever) return;
  pending_call->from.later(kAttemptMax, [this, pending_call, number = ++pending_call->attempt] {
    if (number == pending_call->attempt) attempt(pending_call);
  });
}

void SimInternalClient::deliver(const PendingCallPtr& pending_call, SimNode& to, bool reply) {
  const auto blocked = [this](const SimNode& one, const SimNode& other) {
    return network_.link(one.number(), other.number()).blocked(world_.now());
  };
  if (blocked(pending_call->from, to)) return;
  if (to.state() != SimNode::State::kServing) {
    // A real client fails to connect. Only a call that is never repeated depends on learning that.
    SimNode& from = pending_call->from;
    if (!reply || pending_call->call.retry != net::Retry::kNever ||
        from.lives() != pending_call->life)
      return;
    return from.later(Duration::zero(), [pending_call] {
      finish(*pending_call, {.error = Error(Errc::kUnavailable, "connection refused"),
                             .response = {},
                             .payload = {}});
    });
  }
  to.later(Duration::zero(), [this, pending_call, &to, reply, blocked] {
    const net::Call& call = pending_call->call;
    server::dispatch(
        to.services(),
        {.request = call.request, .payload = call.payload, .caller = server::Caller::node()},
        [this, pending_call, &to, reply, blocked](const server::ServiceReply& service_reply) {
          SimNode& from = pending_call->from;
          if (!reply || from.lives() != pending_call->life || blocked(to, from)) return;
          const Duration delay =
              network_.link(to.number(), from.number()).link_conditions.delay_max;
          from.later(draw_between(random_, Duration(1), delay),
                     [this, pending_call, result = result_of(service_reply)] {
                       on_reply(pending_call, result);
                     });
        });
  });
}

void SimInternalClient::on_reply(const PendingCallPtr& pending_call, net::CallResult result) {
  const bool passes =
      result.error && (result.error->may_retry() || result.error->outcome_unknown());
  if (!passes || pending_call->call.retry == net::Retry::kNever)
    return finish(*pending_call, std::move(result));
  pending_call->from.later(draw_between(random_, 5, 50) * kMillisecond,
                           [this, pending_call, number = ++pending_call->attempt] {
                             if (number == pending_call->attempt) attempt(pending_call);
                           });
}

void SimInternalClient::finish(PendingCall& pending_call, net::CallResult result) {
  if (std::exchange(pending_call.done, true)) return;
  std::exchange(pending_call.call.done, nullptr)(std::move(result));
}

ShardMoveWorkload::ShardMoveWorkload(World& world, SimNetwork& network,
                                     const std::vector<SimNode*>& nodes, Duration every)
    : world_(world),
      nodes_(nodes),
      every_(every),
      internal_client_(world, network, nodes),
      random_(world.stream("moves")) {}

void ShardMoveWorkload::begin() {
  running_ = true;
  act();
  balance();
}

void ShardMoveWorkload::balance() {
  for (SimNode* const node : nodes_) {
    if (node->state() == SimNode::State::kServing)
      node->services().balancer->on_tick(node->services());
  }
  world_.queue.after(kSecond, [this] { balance(); });
}

void ShardMoveWorkload::end() {
  running_ = false;
  internal_client_.stop_duplicating();
  // The final checks need a fixed set of groups.
  for (SimNode* const node : nodes_) node->stop_growth();
}

SimNode* ShardMoveWorkload::leader() const {
  const auto found = std::ranges::find_if(
      nodes_, [](SimNode* node) { return !node->paused() && leads(*node, kMetaGroup); });
  return found == nodes_.end() ? nullptr : *found;
}

void ShardMoveWorkload::act() {
  world_.queue.after(running_ ? draw_between(random_, Duration(1), 2 * every_) : kSecond,
                     [this] { act(); });
  SimNode* const node = leader();
  if (node == nullptr) return;
  const auto table = node->host()->router().table();
  const std::vector<const net::StreamRoute*> streams = table->streams();
  for (const net::StreamRoute* const stream : streams) {
    for (const auto& [shard, moved] : stream->moved) {
      if (!moved.plan || (running_ && !random_.chance(1, 8))) continue;
      move(*node, *stream, shard, moved.sections.back().group);
    }
  }
  if (!running_ || streams.empty()) return;
  const net::StreamRoute& stream = *streams[random_.below(streams.size())];
  const ShardNumber shard(static_cast<std::uint32_t>(random_.below(stream.shards.size())));
  std::vector<GroupId> others = table->groups();
  std::erase(others, stream.shards[shard.value()]);
  move(*node, stream, shard, others[random_.below(others.size())]);
}

void ShardMoveWorkload::move(SimNode& leader, const net::StreamRoute& stream, ShardNumber shard,
                             GroupId to) {
  wire::Request request;
  request.set_deadline_ms(5000);
  wire::MoveShardRequest& move_request = *request.mutable_shards()->mutable_move();
  move_request.set_stream(stream.name);
  move_request.set_shard(shard.value());
  move_request.set_group(to.value());
  world_.trace_event(TraceKind::kOutcome, leader.number(), shard.value(), to.value(), [&] {
    return fmt::format("move {}/{} to group {}", stream.name, shard.value(), to.value());
  });
  server::dispatch(leader.services(),
                   {.request = request, .payload = {}, .caller = {.has_token = true}},
                   [this](const server::ServiceReply& service_reply) {
                     if (service_reply.response.shards().move().withdrawn())
                       ++world_.faults["shard move canceled"];
                   });
}

void ShardMoveWorkload::observe(SimNode& node) {
  for (const auto hosted_groups = node.host()->router().hosted_groups();
       const auto& [group, hosted_group] : *hosted_groups) {
    server::DataGroup* const data = hosted_group->data();
    if (data == nullptr || hosted_group->released() || data->replica().halted()) continue;
    const Index applied = data->replica().applied().index;
    if (std::exchange(looked_[{node.number(), group}], applied) == applied) continue;
    for (const auto& [stored, section] : data->state().shards()) note(group, stored, section);
    if (const auto table = node.host()->router().table()) {
      for (auto& [stored, seen] : seen_) seen.stream_deleted |= table->is_purged(stored.stream);
    }
  }
}

void ShardMoveWorkload::note(GroupId group, ShardKey stored, const server::Shard& section) {
  const auto [at, fresh] = seen_.try_emplace(
      stored, Seen{.group = group, .first = section.first, .after = section.after});
  if (fresh && net::section_of(stored) > 0) ++world_.faults["shard moved"];
  Seen& seen = at->second;
  if (seen.group != group || seen.first != section.first)
    return violation(stored, "has begun twice");
  seen.start = std::max(seen.start, section.start);
  seen.next = std::max(seen.next, section.next);
  seen.last_append = std::max(seen.last_append, section.last_append);
  seen.sealed = seen.sealed || section.successor.has_value();
  if (section.next > section.first && section.last_append <= section.after) {
    return violation(stored, "has records from before its time");
  }
  // A late message can open a section again that was dropped at feature level 1, without its
  // records. A leader that has not learned of the deletion then seals it at its former end.
  const bool reopened = nodes_.front()->plan().feature_level < kPermanentDropsLevel &&
                        seen.stream_deleted && section.next == section.first;
  if (section.successor && section.successor->first != (reopened ? seen.next : section.next)) {
    return violation(stored, "does not end at its seal");
  }
  compare(stored);
  compare(net::stored_key(net::shard_of(stored), net::section_of(stored) + 1));
}

void ShardMoveWorkload::compare(ShardKey later_key) {
  const auto later = seen_.find(later_key);
  if (later == seen_.end() || net::section_of(later_key) == 0) return;
  const auto found =
      seen_.find(net::stored_key(net::shard_of(later_key), net::section_of(later_key) - 1));
  if (found == seen_.end() || !found->second.sealed) {
    return violation(later_key, "is open beside the one before");
  }
  const Seen& before = found->second;
  if (before.next != later->second.first || before.last_append > later->second.after) {
    return violation(later_key, "does not begin where the one before ends");
  }
  if (later->second.start > later->second.first && before.start < before.next) {
    violation(later_key, "is trimmed before the one before");
  }
}

void ShardMoveWorkload::violation(ShardKey stored, const char* what) {
  world_.violate(Verdict::kSafety,
                 fmt::format("section {} of shard {}/{} {}", net::section_of(stored),
                             stored.stream.value(), net::shard_of(stored).shard.value(), what));
}

std::string ShardMoveWorkload::unfinished_in(const net::RoutingTable& table, GroupId group,
                                             const server::ShardState& state) {
  for (const auto& [stored, section] : state.shards()) {
    const ShardKey shard = net::shard_of(stored);
    const net::StreamRoute* const stream = table.find(shard);
    if (stream == nullptr) continue;
    const net::Section newest = stream->newest(shard.shard);
    const std::uint32_t number = net::section_of(stored);
    const bool agrees = section.successor ? number < newest.number && section.producers.empty() &&
                                                (section.start < section.next ||
                                                 number != stream->oldest(shard.shard).number)
                                          : number == newest.number && group == newest.group &&
                                                stream->plan(shard.shard) == nullptr;
    if (agrees) continue;
    return fmt::format("group {} and the cluster metadata disagree on section {} of {}/{}",
                       group.value(), number, stream->name, shard.shard.value());
  }
  return {};
}

std::string ShardMoveWorkload::unfinished() const {
  for (SimNode* const node : nodes_) {
    if (node->state() != SimNode::State::kServing) continue;
    const server::Router& router = node->host()->router();
    for (const auto hosted_groups = router.hosted_groups();
         const auto& [group, hosted_group] : *hosted_groups) {
      if (hosted_group->data() == nullptr) continue;
      std::string left = unfinished_in(*router.table(), group, hosted_group->data()->state());
      if (!left.empty()) return left;
    }
  }
  return {};
}

}  // namespace lignum::jepsen
