#include "jepsen/sim/workload/move_workload.h"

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
#include "net/client/call.h"
#include "net/proto/client.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/sections.h"
#include "raft/base/error.h"
#include "raft/base/monotonic_time.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/data/data_group.h"
#include "server/group/host/group_host.h"
#include "server/group/host/hosted_group.h"
#include "server/replica/replica.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/state/shard/shard_state.h"

namespace lignum::jepsen {

namespace {

constexpr Moment kAttemptMost = net::kSecond;
constexpr Moment kLateMost = 15 * net::kSecond;

bool leads(SimNode& node, GroupId group) {
  if (node.state() != SimNode::State::kServing) return false;
  return std::ranges::any_of(node.host()->replicas(), [group](const server::Replica* replica) {
    return replica->group() == group && replica->admitting();
  });
}

}  // namespace

net::CallResult result_of(const server::Answer& answer) {
  std::vector<std::byte> payload;
  for (const Payload& piece : answer.payload) {
    payload.insert(payload.end(), piece.bytes().begin(), piece.bytes().end());
  }
  return {.error = net::failure_of(answer.response),
          .response = answer.response,
          .payload = Payload(std::move(payload))};
}

Courier::Courier(World& world, SimNetwork& network, std::vector<SimNode*> nodes)
    : world_(world), network_(network), nodes_(std::move(nodes)), random_(world.stream("courier")) {
  for (SimNode* const node : nodes_) {
    node->set_inner_client([this, node](net::Call call, Moment limit) {
      const auto errand = std::make_shared<Errand>(
          Errand{.from = *node, .life = node->lives(), .call = std::move(call)});
      errand->call.request.set_deadline_ms(
          static_cast<std::uint32_t>(1 + limit / net::kMillisecond));
      node->later(limit, [errand] {
        finish(*errand, {.error = Error(Errc::kTimeout, "no reply"),
                         .maybe_processed = true,
                         .response = {},
                         .payload = {}});
      });
      attempt(errand);
    });
  }
}

SimNode& Courier::choose(const net::Call& call) {
  if (const auto named = node_of_address(call.address)) return *nodes_[*named];
  const std::size_t first = random_.below(nodes_.size());
  // Its knowledge of the leaders may be old.
  for (std::size_t i = 0; i < nodes_.size() && (i > 0 || !random_.chance(1, 8)); ++i) {
    SimNode& node = *nodes_[(first + i) % nodes_.size()];
    if (leads(node, GroupId(call.request.group()))) return node;
  }
  return *nodes_[first];
}

void Courier::attempt(const ErrandPtr& errand) {
  if (errand->done) return;
  SimNode& to = choose(errand->call);
  const Moment delay = network_.link(errand->from.number(), to.number()).weather.delay_most;
  world_.queue.after(draw_between(random_, 1, delay),
                     [this, errand, &to] { deliver(errand, to, true); });
  if (errand->call.request.section().has_command() && random_.chance(1, 3)) {
    world_.queue.after(draw_between(random_, 1, kLateMost), [this, errand] {
      if (repeats_) deliver(errand, choose(errand->call), false);
    });
  }
  if (errand->call.retry == net::Retry::kNever) return;
  errand->from.later(kAttemptMost, [this, errand, number = ++errand->attempt] {
    if (number == errand->attempt) attempt(errand);
  });
}

void Courier::deliver(const ErrandPtr& errand, SimNode& to, bool reply) {
  const auto blocked = [this](const SimNode& one, const SimNode& other) {
    return network_.link(one.number(), other.number()).blocked(world_.now());
  };
  if (to.state() != SimNode::State::kServing || blocked(errand->from, to)) return;
  to.later(0, [this, errand, &to, reply, blocked] {
    const net::Call& call = errand->call;
    server::dispatch(
        to.services(),
        {.request = call.request, .payload = call.payload, .caller = server::Caller::node()},
        [this, errand, &to, reply, blocked](const server::Answer& answer) {
          SimNode& from = errand->from;
          if (!reply || from.lives() != errand->life || blocked(to, from)) return;
          const Moment delay = network_.link(to.number(), from.number()).weather.delay_most;
          from.later(draw_between(random_, 1, delay),
                     [this, errand, result = result_of(answer)] { on_reply(errand, result); });
        });
  });
}

void Courier::on_reply(const ErrandPtr& errand, net::CallResult result) {
  const bool passes =
      result.error && (result.error->may_retry() || result.error->outcome_unknown());
  if (!passes || errand->call.retry == net::Retry::kNever)
    return finish(*errand, std::move(result));
  errand->from.later(draw_between(random_, 5, 50) * net::kMillisecond,
                     [this, errand, number = ++errand->attempt] {
                       if (number == errand->attempt) attempt(errand);
                     });
}

void Courier::finish(Errand& errand, net::CallResult result) {
  if (std::exchange(errand.done, true)) return;
  std::exchange(errand.call.done, nullptr)(std::move(result));
}

Moves::Moves(World& world, SimNetwork& network, const std::vector<SimNode*>& nodes, Moment every)
    : world_(world),
      nodes_(nodes),
      every_(every),
      courier_(world, network, nodes),
      random_(world.stream("moves")) {}

void Moves::begin() {
  running_ = true;
  act();
  balance();
}

void Moves::balance() {
  for (SimNode* const node : nodes_) {
    if (node->state() == SimNode::State::kServing)
      node->services().balancer->on_tick(node->services());
  }
  world_.queue.after(net::kSecond, [this] { balance(); });
}

void Moves::end() {
  running_ = false;
  courier_.calm_down();
}

SimNode* Moves::leader() const {
  const auto found = std::ranges::find_if(
      nodes_, [](SimNode* node) { return !node->paused() && leads(*node, kMetaGroup); });
  return found == nodes_.end() ? nullptr : *found;
}

void Moves::act() {
  world_.queue.after(running_ ? draw_between(random_, 1, 2 * every_) : net::kSecond,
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

void Moves::move(SimNode& leader, const net::StreamRoute& stream, ShardNumber shard, GroupId to) {
  wire::Request request;
  request.set_deadline_ms(5000);
  wire::MoveWish& wish = *request.mutable_shards()->mutable_move();
  wish.set_stream(stream.name);
  wish.set_shard(shard.value());
  wish.set_group(to.value());
  world_.tell(TraceKind::kOutcome, leader.number(), shard.value(), to.value(), [&] {
    return fmt::format("move {}/{} to group {}", stream.name, shard.value(), to.value());
  });
  server::dispatch(leader.services(),
                   {.request = request, .payload = {}, .caller = {.has_token = true}},
                   [this](const server::Answer& answer) {
                     if (answer.response.shards().move().withdrawn())
                       ++world_.faults["move withdrawn"];
                   });
}

void Moves::look_at(SimNode& node) {
  for (const auto seats = node.host()->router().seats(); const auto& [group, seat] : *seats) {
    server::DataGroup* const data = seat->data();
    if (data == nullptr || seat->released() || data->replica().halted()) continue;
    const Index applied = data->replica().applied().index;
    if (std::exchange(looked_[{node.number(), group}], applied) == applied) continue;
    for (const auto& [stored, section] : data->state().shards()) note(group, stored, section);
  }
}

void Moves::note(GroupId group, ShardKey stored, const server::Shard& section) {
  const auto [at, fresh] = seen_.try_emplace(
      stored, Seen{.group = group, .first = section.first, .after = section.after});
  if (fresh && net::section_of(stored) > 0) ++world_.faults["shard moved"];
  Seen& seen = at->second;
  if (seen.group != group || seen.first != section.first) return breach(stored, "has begun twice");
  seen.start = std::max(seen.start, section.start);
  seen.next = std::max(seen.next, section.next);
  seen.last_append = std::max(seen.last_append, section.last_append);
  seen.sealed = seen.sealed || section.successor.has_value();
  if (section.next > section.first && section.last_append <= section.after) {
    return breach(stored, "has records from before its time");
  }
  if (section.successor && section.next != section.successor->first) {
    return breach(stored, "does not end at its seal");
  }
  compare(stored);
  compare(net::stored_key(net::shard_of(stored), net::section_of(stored) + 1));
}

void Moves::compare(ShardKey later_key) {
  const auto later = seen_.find(later_key);
  if (later == seen_.end() || net::section_of(later_key) == 0) return;
  const auto found =
      seen_.find(net::stored_key(net::shard_of(later_key), net::section_of(later_key) - 1));
  if (found == seen_.end() || !found->second.sealed) {
    return breach(later_key, "is open beside the one before");
  }
  const Seen& before = found->second;
  if (before.next != later->second.first || before.last_append > later->second.after) {
    return breach(later_key, "does not begin where the one before ends");
  }
  if (later->second.start > later->second.first && before.start < before.next) {
    breach(later_key, "is trimmed before the one before");
  }
}

void Moves::breach(ShardKey stored, const char* what) {
  world_.violate(Verdict::kSafety,
                 fmt::format("section {} of shard {}/{} {}", net::section_of(stored),
                             stored.stream.value(), net::shard_of(stored).shard.value(), what));
}

std::string Moves::unfinished_in(const net::RoutingTable& table, GroupId group,
                                 const server::ShardState& state) {
  for (const auto& [stored, section] : state.shards()) {
    const ShardKey shard = net::shard_of(stored);
    const net::StreamRoute* const stream = table.find(shard);
    if (stream == nullptr) continue;
    const net::Section newest = stream->newest(shard.shard);
    const std::uint32_t number = net::section_of(stored);
    const bool agrees =
        section.successor
            ? number < newest.number && section.producers.sessions().empty() &&
                  (section.start < section.next || number != stream->oldest(shard.shard).number)
            : number == newest.number && group == newest.group &&
                  stream->plan(shard.shard) == nullptr;
    if (agrees) continue;
    return fmt::format("group {} and the catalogue do not agree on section {} of {}/{}",
                       group.value(), number, stream->name, shard.shard.value());
  }
  return {};
}

std::string Moves::unfinished() const {
  for (SimNode* const node : nodes_) {
    if (node->state() != SimNode::State::kServing) continue;
    const server::Router& router = node->host()->router();
    for (const auto seats = router.seats(); const auto& [group, seat] : *seats) {
      if (seat->data() == nullptr) continue;
      std::string left = unfinished_in(*router.table(), group, seat->data()->state());
      if (!left.empty()) return left;
    }
  }
  return {};
}

}  // namespace lignum::jepsen
