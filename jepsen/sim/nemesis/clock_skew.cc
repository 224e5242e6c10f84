#include "jepsen/sim/nemesis/clock_skew.h"

#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/random.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

ClockSkewNemesis::ClockSkewNemesis(World& world, std::vector<SimNode*> nodes,
                                   const ClockSkewPlan& plan)
    : world_(world),
      nodes_(std::move(nodes)),
      plan_(plan),
      random_(world.stream("astray clocks")) {}

void ClockSkewNemesis::apply_permanent_skew() {
  for (std::size_t i = 0; i < plan_.always; ++i) {
    ++world_.faults["wall clock permanently skewed"];
    nodes_[i]->clock().jump_wall(draw_distance());
  }
}

void ClockSkewNemesis::begin() {
  injecting_ = plan_.every > Duration::zero();
  plan_next();
  if (plan_.down_for == Duration::zero()) return;
  world_.queue.after(plan_.down_at, [this] {
    if (injecting_) stop_all();
  });
}

void ClockSkewNemesis::plan_next() {
  if (!injecting_) return;
  world_.queue.after(draw_between(random_, plan_.every / 2, plan_.every * 3 / 2), [this] {
    if (!injecting_) return;
    inject();
    plan_next();
  });
}

void ClockSkewNemesis::inject() {
  ++world_.faults["wall clock skewed"];
  SimNode& node = *nodes_[random_.below(nodes_.size())];
  const Duration by = draw_distance();
  node.clock().jump_wall(by);
  const Duration lasts = draw_between(random_, kMillisecond, plan_.duration_max);
  world_.queue.after(lasts, [&node, by] { node.clock().jump_wall(-by); });
}

void ClockSkewNemesis::stop_all() {
  ++world_.faults["all nodes down"];
  for (SimNode* node : nodes_) {
    if (node->state() != SimNode::State::kDown) node->kill();
  }
  // Skewed clocks have a different skew afterwards.
  for (std::size_t i = 0; i < plan_.always; ++i) nodes_[i]->clock().jump_wall(draw_distance());
  world_.queue.after(plan_.down_for, [this] {
    for (SimNode* node : nodes_) {
      if (node->state() == SimNode::State::kDown) node->start();
    }
  });
}

Duration ClockSkewNemesis::draw_distance() {
  const Duration most = kSecond * (std::int64_t{1} << random_.below(29));
  const Duration distance = draw_between(random_, most / 2, most);
  return random_.chance(2, 3) ? distance : -distance;
}

}  // namespace lignum::jepsen
