#include "server/service/load_measurement.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "net/wire/resource_budget.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "server/group/disk_limit.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/dispatch.h"
#include "server/service/group_growth.h"
#include "server/state/meta/shard_balance.h"

namespace lignum::server {

namespace {

constexpr std::size_t kShardsOfGroupMax = 100;
constexpr std::size_t kShardsOfNodeMax = 2000;
constexpr Duration kNode = 2 * kSecond;

void add_to(wire::AppendRate& sum, const wire::AppendRate& rate) {
  sum.set_bytes(sum.bytes() + rate.bytes());
  sum.set_records(sum.records() + rate.records());
  sum.set_batches(sum.batches() + rate.batches());
}

// Collects results from several threads, each in its own slot.
template <class Part>
struct Deps {
  Deps(std::size_t count, CopyableFunction<void(std::vector<Part>)> then)
      : parts(count), open(count + 1), done(std::move(then)) {}
  // Called once for each part, and once by the initiator.
  void one_done() {
    if (open.fetch_sub(1) == 1) done(std::move(parts));
  }

  std::vector<Part> parts;
  std::atomic<std::size_t> open;
  CopyableFunction<void(std::vector<Part>)> done;
};

struct GroupPart {
  wire::ReplicaLoad replica;
  std::vector<wire::ShardLoad> shards;
};

void measure_group(DataGroup& group, std::optional<StreamId> stream, GroupPart& part) {
  part.replica.set_leads(group.replica().admitting());
  part.replica.set_copying(group.replica().admitting() && group.changes_members());
  part.replica.set_disk_bytes(group.replica().log_accounting().usage().disk_bytes);
  for (const auto& [key, rate] : group.load()) {
    if (stream && key.stream != *stream) continue;
    wire::ShardLoad& shard = part.shards.emplace_back();
    shard.set_stream(key.stream.value());
    shard.set_shard(key.shard.value());
    shard.mutable_rate()->set_bytes(static_cast<std::uint64_t>(std::ceil(rate.bytes)));
    shard.mutable_rate()->set_records(rate.records);
    shard.mutable_rate()->set_batches(rate.batches);
  }
  std::ranges::sort(part.shards, std::greater(),
                    [](const wire::ShardLoad& shard) { return load_of(shard.rate()); });
}

// Takes the busiest shard of each group, then the second ones, and so on.
void add_groups(std::vector<GroupPart>& groups, std::size_t of_group_max, wire::NodeLoad& load) {
  std::size_t longest = 0;
  for (const GroupPart& group : groups) longest = std::max(longest, group.shards.size());
  for (std::size_t rank = 0; rank < longest; ++rank) {
    for (GroupPart& group : groups) {
      if (rank >= group.shards.size()) continue;
      if (rank < of_group_max && std::cmp_less(load.shards_size(), kShardsOfNodeMax)) {
        *load.add_shards() = group.shards[rank];
      } else {
        add_to(*group.replica.mutable_others(), group.shards[rank].rate());
      }
    }
  }
  for (const GroupPart& group : groups) *load.add_replicas() = group.replica;
}

struct NodePart {
  wire::NodeLoad load{};
  std::string missing{};
};

NodePart part_of(NodeId node, const net::CallResult& result) {
  const wire::NodeLoad& load = result.response.section().load();
  // Another node may have its address.
  if (load.node() == node.value()) return {.load = load};
  return {.missing = fmt::format("node {} does not respond", node.value())};
}

ClusterLoad joined(std::vector<NodePart> parts) {
  ClusterLoad all;
  for (NodePart& part : parts) {
    if (part.missing.empty()) {
      all.nodes.push_back(std::move(part.load));
    } else {
      all.missing.push_back(std::move(part.missing));
    }
  }
  return all;
}

}  // namespace

double load_of(const wire::AppendRate& rate) {
  return static_cast<double>(rate.bytes()) + kBatchLoad * rate.batches();
}

void measure_node(const ServiceContext& context, const net::Account& account,
                  std::optional<StreamId> stream, CopyableFunction<void(wire::NodeLoad)> done) {
  wire::NodeLoad load;
  load.set_node(context.info.node_id);
  const auto [used, all] = context.info.disk_use();
  load.set_disk_used_bytes(used);
  load.set_disk_bytes(all);
  const DiskLimit* const limit = context.info.disk_limit;
  load.set_disk_limit_bytes(limit != nullptr && limit->is_limited() ? limit->limit() : all / 5 * 4);
  const GrowthPolicy policy = context.info.growth_policy();
  load.set_replicas_wanted(policy.replicas);
  load.set_groups_fixed(policy.fixed);
  const auto hosted_groups = context.router.hosted_groups();
  const auto groups = std::make_shared<Deps<GroupPart>>(
      hosted_groups->size(),
      [load, stream, done = std::move(done)](std::vector<GroupPart> parts) mutable {
        add_groups(parts, stream ? kShardsOfNodeMax : kShardsOfGroupMax, load);
        done(std::move(load));
      });
  std::size_t index = 0;
  for (const auto& [id, hosted_group] : *hosted_groups) {
    GroupPart& part = groups->parts[index++];
    part.replica.set_group(id.value());
    context.router.with_group_for(
        account.name, id, [groups, stream, &part](const std::expected<DataGroup*, Refusal>& found) {
          if (found) measure_group(**found, stream, part);
          groups->one_done();
        });
  }
  groups->one_done();
}

void measure_cluster(const ServiceContext& context, const std::string& stream,
                     const net::Account& account, CopyableFunction<void(ClusterLoad)> done) {
  const auto table = context.router.table();
  const auto nodes = std::make_shared<Deps<NodePart>>(
      table->nodes().size(),
      [done = std::move(done)](std::vector<NodePart> parts) { done(joined(std::move(parts))); });
  const net::StreamRoute* const route = table->find(stream);
  for (std::size_t i = 0; i < table->nodes().size(); ++i) {
    const NodeId node = table->nodes()[i].replica.node;
    net::Call call;
    call.done = [nodes, &part = nodes->parts[i], node](const net::CallResult& result) {
      part = part_of(node, result);
      nodes->one_done();
    };
    if (node.value() == context.info.node_id) {
      measure_node(context, account, route == nullptr ? std::nullopt : std::optional(route->id),
                   [nodes, &part = nodes->parts[i]](wire::NodeLoad load) {
                     part.load = std::move(load);
                     nodes->one_done();
                   });
    } else if (auto address = context.address_of(node); address && !address->empty()) {
      call.request.mutable_section()->mutable_load()->set_stream(stream);
      call.request.set_account(account.name);
      call.address = *std::move(address);
      call.retry = net::Retry::kNever;
      context.router.send_request(std::move(call), kNode);
    } else {
      call.done({});
    }
  }
  nodes->one_done();
}

std::map<ShardKey, wire::AppendRate> ClusterLoad::shards() const {
  std::map<ShardKey, wire::AppendRate> rates;
  for (const wire::NodeLoad& node : nodes) {
    for (const wire::ShardLoad& shard : node.shards()) {
      add_to(rates[shard_key_of(shard)], shard.rate());
    }
  }
  return rates;
}

std::optional<std::uint64_t> ClusterLoad::disk_limit_to_accept(std::uint64_t accepted) const {
  if (nodes.empty() || !missing.empty()) return std::nullopt;
  std::vector<std::uint64_t> limits;
  std::uint64_t fullest = 0;
  for (const wire::NodeLoad& node : nodes) {
    std::uint64_t bytes = 0;
    for (const wire::ReplicaLoad& replica : node.replicas()) bytes += replica.disk_bytes();
    limits.push_back(node.disk_limit_bytes());
    fullest = std::max(fullest, bytes);
  }
  std::ranges::sort(limits);
  const std::uint64_t lowest = limits.front();
  const std::uint64_t of_majority = limits[limits.size() / 2];
  if (lowest == 0) return std::nullopt;
  // A node that has just joined is empty, so a limit is compared with what the fullest one holds.
  if (accepted == 0) return DiskLimit::is_far_below(lowest, fullest) ? of_majority : lowest;
  if (DiskLimit::is_far_below(accepted, lowest)) return lowest;
  const bool falls = DiskLimit::is_far_below(of_majority, accepted) &&
                     !DiskLimit::is_far_below(of_majority, fullest);
  return falls ? std::optional(of_majority) : std::nullopt;
}

std::map<GroupId, NodeId> ClusterLoad::leaders() const {
  std::map<GroupId, NodeId> found;
  for (const wire::NodeLoad& node : nodes) {
    for (const wire::ReplicaLoad& replica : node.replicas()) {
      if (replica.leads()) found.emplace(GroupId(replica.group()), NodeId(node.node()));
    }
  }
  return found;
}

}  // namespace lignum::server
