#include "server/service/dead_shards.h"

#include <algorithm>
#include <ranges>

#include "net/peer/fitness_report.h"
#include "net/routing/stream_route.h"
#include "raft/base/types.h"
#include "server/group/router.h"
#include "server/replica/node_fitness.h"

namespace lignum::server {

namespace {

// One broken link can lower the ranks of both its ends, but is a single failure.
bool is_node_failure(const net::UnfitReason& reason) {
  return reason.rank >= kRankFailing && reason.cause != net::Unfit::kBrokenLink &&
         reason.cause != net::Unfit::kNoMetadata;
}

}  // namespace

bool should_avoid(const FitnessView& view, GroupId group) {
  if (!view.dead_groups.contains(group)) return false;
  // All nodes count, because the metadata has only the desired voters of a group, and a group
  // without a quorum cannot follow a change of those.
  const auto has_failed = [](const NodeVerdict& node) {
    return node.silent || std::ranges::any_of(node.reasons, is_node_failure);
  };
  const auto peers = std::ranges::count_if(view.peers | std::views::values, has_failed);
  return peers >= (has_failed(view.own) ? 1 : 2);
}

bool should_avoid(const Router& router, ShardKey shard) {
  if (!router.fitness().any_dead()) return false;
  const auto table = router.table();
  const net::StreamRoute* const stream = table->find(shard);
  return stream != nullptr &&
         should_avoid(*router.fitness().view(), router.newest_section(*stream, shard.shard).group);
}

}  // namespace lignum::server
