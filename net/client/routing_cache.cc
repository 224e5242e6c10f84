#include "net/client/routing_cache.h"

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "net/proto/client.pb.h"
#include "net/wire/cluster_lineage.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::net {

Result<void> RoutingCache::admit_cluster(const std::string& id) {
  if (id == cluster_) return {};
  if (replaces(cluster_, id)) {
    return fail(Errc::kUnavailable, "belongs to a cluster that has been replaced by a restore");
  }
  if (!cluster_.empty() && !replaces(id, cluster_)) {
    return fail(Errc::kUnavailable,
                "belongs to a different cluster than this client has been using; restart the "
                "client to use it");
  }
  // Most shards stay in their groups. Epochs of two restores of one cluster cannot be compared.
  cluster_ = id;
  epoch_ = {};
  leaders_.clear();
  meta_leader_.reset();
  return {};
}

void RoutingCache::observe(const wire::Response& response) {
  if (response.has_routing()) {
    observe_table(response.routing());
  } else if (response.has_resolve()) {
    for (const wire::StreamInfo& stream : response.resolve().streams()) {
      observe_stream(stream);
    }
  } else if (response.has_create_stream()) {
    observe_stream(response.create_stream().stream());
  } else if (response.change_stream().has_stream()) {
    observe_stream(response.change_stream().stream());
  } else if (response.has_describe_stream()) {
    observe_stream(response.describe_stream().stream());
  } else if (response.has_consumers()) {
    observe_stream(response.consumers().offsets_stream());
  }
}

void RoutingCache::observe_stream(const wire::StreamInfo& stream) {
  if (groups_.size() >= kShardsMax) {
    groups_.clear();
  }
  for (const wire::ShardPlacement& placement : stream.shards()) {
    groups_.insert_or_assign(
        ShardKey{.stream = StreamId(stream.id()), .shard = ShardNumber(placement.shard())},
        GroupId(placement.group()));
  }
}

void RoutingCache::observe_table(const wire::RoutingReply& table) {
  if (Epoch(table.epoch()) < epoch_) {
    return;
  }
  epoch_ = Epoch(table.epoch());
  const std::map<GroupId, std::string> before = std::exchange(leaders_, {});
  meta_leader_.reset();
  if (!table.meta_leader().empty()) {
    meta_leader_ = table.meta_leader();
  }
  for (const wire::GroupRoute& route : table.groups()) {
    const GroupId group(route.group());
    const auto known = before.find(group);
    if (route.elsewhere() && known != before.end()) {
      leaders_.insert(*known);
    } else if (!route.leader().empty()) {
      leaders_.insert_or_assign(group, route.leader());
    }
  }
}

std::optional<std::string_view> RoutingCache::leader_of(ShardKey shard) const {
  const auto group = groups_.find(shard);
  return group == groups_.end() ? std::nullopt : leader_of(group->second);
}

std::optional<std::string_view> RoutingCache::leader_of(GroupId group) const {
  if (group == kMetaGroup) return meta_leader_;
  const auto leader = leaders_.find(group);
  return leader == leaders_.end() ? std::nullopt : std::optional<std::string_view>(leader->second);
}

void RoutingCache::suggest_group(ShardKey shard, GroupId group) {
  if (groups_.size() >= kShardsMax) groups_.clear();
  groups_.try_emplace(shard, group);
}

void RoutingCache::correct_group(ShardKey shard, const wire::Failure& failure) {
  // An added shard may be in use before any reply has listed it.
  if (failure.has_group() && (groups_.size() < kShardsMax || groups_.contains(shard))) {
    groups_.insert_or_assign(shard, GroupId(failure.group()));
  }
}

bool RoutingCache::correct_leader(ShardKey shard, std::optional<std::string> hint) {
  const auto group = groups_.find(shard);
  return group != groups_.end() && correct_leader(group->second, std::move(hint));
}

bool RoutingCache::correct_leader(GroupId group, std::optional<std::string> hint) {
  if (group == kMetaGroup) {
    meta_leader_ = std::move(hint);
    return meta_leader_.has_value();
  }
  if (!hint) {
    leaders_.erase(group);
    return false;
  }
  leaders_.insert_or_assign(group, *std::move(hint));
  return true;
}

void RoutingCache::forget_node(const std::string& address) {
  if (meta_leader_ == address) meta_leader_.reset();
  std::erase_if(leaders_, [&address](const auto& each) { return each.second == address; });
}

}  // namespace lignum::net
