#include "jepsen/sim/nemesis/fitness_nemesis.h"

#include <fmt/format.h>

#include <cstdint>
#include <optional>
#include <utility>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/peer/fitness_report.h"
#include "net/proto/client.pb.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/replica/node_fitness.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"

namespace lignum::jepsen {

namespace {

server::NodeVerdict draw_verdict(Random& random) {
  if (random.chance(1, 2)) return {};
  const std::uint64_t causes = std::to_underlying(net::Unfit::kRecovering) + 1U;
  return {.reasons = {{.cause = static_cast<net::Unfit>(random.below(causes)),
                       .rank = static_cast<server::Rank>(1 + random.below(server::kRankOut))}}};
}

}  // namespace

void FitnessNemesis::begin(Duration every) {
  if (every == Duration::zero()) return;
  world_.queue.after(draw_between(random_, Duration(1), 2 * every), [this, every] {
    if (ended_) return;
    if (SimNode& node = *nodes_[random_.below(nodes_.size())]; is_responsive(node)) inject(node);
    begin(every);
  });
}

void FitnessNemesis::inject(SimNode& node) {
  server::NodeFitness& fitness = node.host()->router().fitness();
  if (random_.chance(1, 4)) return cordon(node.self().node);
  if (random_.chance(1, 3)) return fitness.inject(std::nullopt);
  server::FitnessView view{.self = node.self().node, .own = draw_verdict(random_)};
  for (const auto& [peer, host] : world_.hosts) {
    const GroupId group(static_cast<std::uint32_t>(random_.below(node.plan().data_groups + 1)));
    view.leaders[group] = peer;
    if (random_.chance(1, 4)) view.dead_groups.insert(group);
    if (peer == view.self) continue;
    view.peers[peer] =
        random_.chance(1, 5) ? server::NodeVerdict{.silent = true} : draw_verdict(random_);
  }
  ++world_.faults["verdict injected"];
  world_.trace_event(TraceKind::kFault, node.number(), view.own.rank(), 0, [&] {
    return fmt::format("verdict injected, with rank {}", view.own.rank());
  });
  fitness.inject(std::move(view));
}

void FitnessNemesis::cordon(NodeId node) {
  wire::Request request;
  request.set_deadline_ms(2000);
  request.mutable_cordon_node()->set_node(node.value());
  request.mutable_cordon_node()->set_cordoned(random_.chance(1, 2));
  // All but the leader refuse.
  for (const SimNode* asked : nodes_) {
    if (!is_responsive(*asked)) continue;
    server::dispatch(asked->services(),
                     {.request = request, .payload = {}, .caller = server::Caller::node()},
                     [&world = world_](const server::ServiceReply& reply) {
                       if (!reply.response.has_failure()) ++world.faults["cordon changed"];
                     });
  }
}

void FitnessNemesis::end() {
  ended_ = true;
  for (SimNode* node : nodes_) {
    if (node->host() != nullptr) node->host()->router().fitness().inject(std::nullopt);
  }
}

}  // namespace lignum::jepsen
