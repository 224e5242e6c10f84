#include "server/group/router.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/base/env.h"
#include "server/base/halted_error.h"
#include "server/base/waiters.h"
#include "server/group/group.h"
#include "server/group/host/hosted_group.h"
#include "server/group/meta/meta_group.h"
#include "server/group/metadata_cache.h"
#include "server/group/requests.h"
#include "server/replica/node_fitness.h"

namespace lignum::server {

namespace {

// True if the metadata lists the section, or never will.
bool is_settled(const net::RoutingTable& table, ShardKey stored) {
  const ShardKey shard = net::shard_of(stored);
  const net::StreamRoute* const stream = table.find(shard);
  return stream == nullptr ? table.is_purged(shard.stream)
                           : net::section_of(stored) <= stream->newest(shard.shard).number;
}

}  // namespace

Router::Router(const MetadataCache& metadata)
    : metadata_(metadata), fitness_(std::make_shared<NodeFitness>()) {}

void Router::set_meta(HostedGroup* hosted_group) {
  meta_ = hosted_group;
  node_ = hosted_group->self().node;
}

Router::TablePtr Router::table() const {
  const MutexLock lock(mutex_);
  return table_;
}

void Router::set_table(TablePtr table) {
  const MutexLock lock(mutex_);
  std::erase_if(learned_, [&table](const auto& each) { return is_settled(*table, each.first); });
  has_learned_ = !learned_.empty();
  table_ = std::move(table);
}

void Router::learn_section(ShardKey shard, const net::Section& section) {
  const ShardKey stored = net::stored_key(shard, section.number);
  const MutexLock lock(mutex_);
  if (table_ != nullptr && is_settled(*table_, stored)) return;
  learned_.insert_or_assign(stored, section);
  has_learned_ = true;
}

std::optional<net::Section> Router::learned(ShardKey shard, std::uint32_t section) const {
  if (!has_learned_) return std::nullopt;
  const MutexLock lock(mutex_);
  const auto found = learned_.find(net::stored_key(shard, section));
  return found == learned_.end() ? std::nullopt : std::optional(found->second);
}

std::vector<net::Section> Router::sections(const net::StreamRoute& stream,
                                           ShardNumber shard) const {
  std::vector<net::Section> sections = stream.sections(shard);
  while (const auto next =
             learned({.stream = stream.id, .shard = shard}, sections.back().number + 1)) {
    sections.push_back(*next);
  }
  return sections;
}

net::Section Router::newest_section(const net::StreamRoute& stream, ShardNumber shard) const {
  return has_learned_ ? sections(stream, shard).back() : stream.newest(shard);
}

void Router::send_request(net::Call call, Duration limit) const {
  // A forwarded request keeps its user. Other calls may be copies of a client's request, whose
  // claims must not get the authority of this node.
  if (call.address.empty() || call.request.acts_for().empty()) {
    call.request.set_acts_for(Caller::kNode);
    call.request.clear_origin();
  }
  if (internal_client_) return internal_client_(std::move(call), limit);
  net::CallResult result;
  result.error = Error(Errc::kUnavailable, "this node has no internal client to reach other nodes");
  call.done(std::move(result));
}

Router::HostedGroupsPtr Router::hosted_groups() const {
  const MutexLock lock(mutex_);
  return hosted_groups_;
}

void Router::set_hosted_groups(HostedGroupsPtr hosted_groups) {
  const MutexLock lock(mutex_);
  hosted_groups_ = std::move(hosted_groups);
}

HostedGroup* Router::hosted_group(GroupId group) const {
  if (group == kMetaGroup) return meta_;
  const HostedGroupsPtr groups = hosted_groups();
  const auto found = groups->find(group);
  return found == groups->end() ? nullptr : found->second;
}

std::optional<NodeId> Router::known_leader(GroupId group) const {
  const HostedGroup* const hosted = hosted_group(group);
  const Group* const local = hosted == nullptr ? nullptr : hosted->group();
  return local == nullptr ? std::nullopt : local->leader();
}

Now Router::now() const { return meta_->env().now(); }

std::optional<NodeId> Router::fitter_leader(GroupId group) const {
  if (fitness_->rank() == kRankFit) return std::nullopt;
  const auto leader = known_leader(group);
  return leader && leader != node_ && fitness_->ranks_below(*leader) ? leader : std::nullopt;
}

std::optional<NodeId> Router::other_replica_node(GroupId group) const {
  const TablePtr routing = table();
  if (routing == nullptr) return std::nullopt;
  const auto route = routing->group_routes().find(group);
  if (route == routing->group_routes().end()) return std::nullopt;
  std::vector<NodeId> others;
  for (const ReplicaId& replica : route->second.replicas) {
    if (replica.node != node_) others.push_back(replica.node);
  }
  if (others.empty()) return std::nullopt;
  const auto is_silent = [this](NodeId node) { return fitness_->is_silent(node); };
  if (!std::ranges::all_of(others, is_silent)) std::erase_if(others, is_silent);
  return others[next_replica_node_++ % others.size()];
}

Refusal Router::no_replica(GroupId group) const {
  return {.error = Error(Errc::kNotLeader, fmt::format("node {} has no replica of group {}",
                                                       node_.value(), group.value())),
          .leader = other_replica_node(group)};
}

std::expected<HostedGroup*, Refusal> Router::find_open(GroupId group) const {
  HostedGroup* const local_group = group == kMetaGroup ? nullptr : hosted_group(group);
  if (local_group == nullptr) return std::unexpected(no_replica(group));
  if (local_group->group() == nullptr) {
    return refuse(halted_error({.node = node_,
                                .group = group,
                                .corruption = local_group->corruption(),
                                .alone = metadata_.alone()}));
  }
  return local_group;
}

std::expected<DataGroup*, Refusal> Router::current_data(const HostedGroup& local_group) const {
  // While a request waits for the reactor, a repair may install another Group, or the replica may
  // be removed from this node. The latter leaves a grace period, but a stalled thread can miss it.
  if (local_group.released()) return std::unexpected(no_replica(local_group.id()));
  return local_group.data();
}

void Router::with_group(GroupId group, Reply<DataGroup*> use) const {
  const auto found = find_open(group);
  if (!found) return use(std::unexpected(found.error()));
  (*found)->env().post([this, local_group = *found, use = std::move(use)]() mutable {
    use(current_data(*local_group));
  });
}

void Router::with_group_for(std::string account, GroupId group, Reply<DataGroup*> use) const {
  with_group(group, [this, group, account = std::move(account),
                     use = std::move(use)](std::expected<DataGroup*, Refusal> found) mutable {
    HostedGroup* const local_group = hosted_group(group);
    if (!found || local_group == nullptr || local_group->data() != *found)
      return use(std::move(found));
    local_group->env().run_in_slice(account, [this, local_group, use = std::move(use)]() mutable {
      use(current_data(*local_group));
    });
  });
}

std::expected<void, Refusal> Router::on_group(GroupId group,
                                              MoveOnlyFunction<void(DataGroup&)> use) const {
  TRY_ASSIGN(local_group, find_open(group));
  local_group->env().post([local_group, use = std::move(use)]() mutable {
    if (!local_group->released()) use(*local_group->data());
  });
  return {};
}

void Router::on_meta(MoveOnlyFunction<void(MetaGroup&)> use) const {
  if (meta_->group() == nullptr) return;
  meta_->env().post([this, use = std::move(use)]() mutable { use(*meta_->meta()); });
}

void Router::on_meta(std::shared_ptr<AuditTicket> audit,
                     MoveOnlyFunction<void(MetaGroup&)> use) const {
  on_meta([audit = std::move(audit), use = std::move(use)](MetaGroup& meta) mutable {
    meta.with_audit(std::move(audit), [&] { use(meta); });
  });
}

void Router::when_current(MonotonicTime deadline, ReadWaiters::Callback use) const {
  on_meta([deadline, use = std::move(use)](MetaGroup& meta) mutable {
    meta.when_current(deadline, std::move(use));
  });
}

void Router::when_current_for(std::string account, MonotonicTime deadline,
                              ReadWaiters::Callback use) const {
  when_current(deadline, meta_->env().sliced(std::move(account), std::move(use)));
}

}  // namespace lignum::server
