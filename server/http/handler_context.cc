#include "server/http/handler_context.h"

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/admin/admin_client.h"
#include "net/client/admin/admin_json.h"
#include "net/client/admin/cluster_view.h"
#include "net/client/admin/problems.h"
#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/base/stream_validation.h"
#include "server/http/authorized_client.h"
#include "server/process/access_log.h"
#include "server/service/consumers.h"
#include "server/service/node_handlers.h"
#include "storage/io/thread_name.h"
#include "storage/text/secret_hash.h"

namespace lignum::server::http {

namespace {

// The accounts of a pool are omitted, because all users get the same reply.
boost::json::array json_pools(const NodeStat& stat) {
  boost::json::array pools;
  for (const NodePoolStat& pool : stat.pools) pools.push_back(json_pool(pool));
  return pools;
}

// `cluster` is the result of json_cluster().
void add_node_resources(const std::vector<NodeView>& nodes, const std::vector<GroupView>& groups,
                        boost::json::object& cluster) {
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    const NodeView& node = nodes[i];
    boost::json::object& row = cluster["nodes"].as_array().at(i).as_object();
    if (node.member.draining) row["groups_left"] = groups_left(nodes, groups, node.member.node);
    if (!node.stat) continue;
    std::uint64_t disk_bytes = 0;
    for (const NodeGroupStat& group : node.stat->groups) disk_bytes += group.disk_bytes;
    row["disk_bytes"] = disk_bytes;
    if (const auto& accounts = node.stat->disk_accounts) {
      row["disk_accounts"] = {{"live_bytes", accounts->live_bytes},
                              {"backlog_bytes", accounts->backlog_bytes},
                              {"reclaimable_bytes", accounts->reclaimable_bytes},
                              {"temporary_bytes", accounts->temporary_bytes}};
    }
    if (const auto& limit = node.stat->disk_limit) {
      row["disk_limit"] = {{"limit_bytes", limit->limit_bytes}, {"used_bytes", limit->used_bytes}};
      if (!limit->warning.empty()) row["disk_limit"].as_object()["warning"] = limit->warning;
    }
    row["resident_bytes"] = node.stat->resident_bytes;
    row["cpu_ms"] = to_millis(node.stat->cpu);
    row["connections"] = node.stat->connections;
    row["appended_records"] = node.stat->appended_records;
    row["appended_bytes"] = node.stat->appended_bytes;
    row["pools"] = json_pools(*node.stat);
  }
}

Result<wire::StreamInfo> create_log_stream(AuthorizedClient& client, const std::string& name,
                                           KnownStreams::IfMissing purpose) {
  wire::Request request = net::create_stream_request(name, {.for_logs = true});
  request.mutable_create_stream()->set_for_pushes(purpose ==
                                                  KnownStreams::IfMissing::kCreateForPushes);
  TRY_ASSIGN(response, client.call(std::move(request)));
  return response.create_stream().stream();
}

std::map<ClusterState::Detail, std::string> status_replies(const std::vector<NodeView>& nodes,
                                                           const NodeStat& own) {
  boost::json::object out = json_status(nodes, find_problems(nodes));
  out["cluster"] = own.cluster_id;
  out["node"] = own.node.value();
  out["version"] = own.version;
  const std::string health = boost::json::serialize(out) + "\n";
  add_node_resources(nodes, groups_of(nodes), out);
  return {{ClusterState::Detail::kHealth, health},
          {ClusterState::Detail::kResources, boost::json::serialize(out) + "\n"}};
}

// The nodes have answered this node, so they have not hidden anything themselves.
void hide_details(NodeStat& stat) {
  for (NodeProblem& problem : stat.problems) problem.detail.clear();
  if (!stat.backup) return;
  if (!stat.backup->missing.empty()) stat.backup->missing = kHiddenBackupGap;
  if (!stat.backup->error.empty()) stat.backup->error = kHiddenBackupError;
}

}  // namespace

Result<std::shared_ptr<const ClusterState::Snapshot>> ClusterState::get(
    const HandlerContext& backend) {
  const MutexLock lock(mutex_);
  if (seen_ && std::chrono::steady_clock::now() - seen_at_ < kFreshFor) return seen_;
  // The internal client might send these two requests to a silent node.
  wire::Request request;
  request.mutable_cluster();
  std::vector<ClusterMember> others =
      net::members_of(backend.call_node(Caller::node(), request).cluster());
  const NodeStat own = net::stat_of(backend.stat(Caller::node()));
  if (own.groups.empty())
    return fail(Errc::kUnavailable, "this node does not know its own status; use another node");
  std::vector<NodeView> nodes;
  if (const auto self = std::ranges::find(others, own.node, &ClusterMember::node);
      self != others.end()) {
    nodes.push_back({.member = *self, .stat = own});
    others.erase(self);
  }
  for (NodeView& node : query_all_nodes(others, own.cluster_id, clients_.options()))
    nodes.push_back(std::move(node));
  std::ranges::sort(nodes, {}, [](const NodeView& node) { return node.member.node; });
  const auto snapshot = std::make_shared<Snapshot>();
  snapshot->json = status_replies(nodes, own);
  for (NodeView& node : nodes) {
    if (node.stat) hide_details(*node.stat);
  }
  snapshot->redacted_json = status_replies(nodes, own);
  snapshot->problems = find_problems(nodes);
  seen_ = snapshot;
  seen_at_ = std::chrono::steady_clock::now();
  return seen_;
}

std::size_t consumer_group_bytes(const ConsumerGroup& group) {
  std::size_t bytes =
      2 * sizeof group + group.name.size() + group.shards.capacity() * sizeof(ConsumerGroup::Shard);
  for (const auto& shard : group.shards) bytes += shard.stream.size() + shard.member.size();
  for (const auto& member : group.members) {
    bytes += sizeof member + member.id.size() + member.instance.size() + member.client.size();
  }
  return bytes;
}

bool ConsumerLags::in_use() const { return router_.table()->find(kConsumersStream) != nullptr; }

ConsumerLags::Groups ConsumerLags::groups() {
  const MutexLock lock(mutex_);
  if (std::chrono::steady_clock::now() < fresh_until_) return seen_;
  seen_ = nullptr;
  using Scope = net::AdminClient::ConsumerScope;
  const auto list = [this](Scope scope) -> Result<ConsumerList> {
    ClientOptions options = clients_.options();
    options.request_timeout = kTimeout;
    net::AsioClient client(std::move(options));
    TRY(client.start());
    std::size_t bytes = 0;
    const auto admit = [&bytes](const ConsumerGroup& group) -> Result<void> {
      bytes += consumer_group_bytes(group);
      if (bytes <= kFairListBytes) return {};
      return fail(Errc::kTooLarge, "the consumer groups have too many shards");
    };
    // The list takes several rounds of requests, and each has its own time limit.
    auto requested = std::async(std::launch::async, [&] {
      set_thread_name("http-consumers");
      return client.list_admitted_consumers({}, admit, scope);
    });
    if (requested.wait_for(kTimeout) != std::future_status::ready) client.cancel();
    return requested.get();
  };
  const auto has_all_lags = [](const ConsumerList& listed) {
    return std::ranges::all_of(listed.groups, [](const ConsumerGroup& group) {
      return std::ranges::none_of(group.shards,
                                  [](const auto& shard) { return shard.unavailable.has_value(); });
    });
  };
  if (auto fair = list(Scope::kFairShares)) {
    // Each shard of the offsets stream has a fixed part of the memory. A large consumer group can
    // exceed that, although there is enough for all.
    if (fair->missing.transform(&Error::code) == Errc::kTooLarge && has_all_lags(*fair)) {
      auto all = list(Scope::kAll);
      if (all && !all->missing && has_all_lags(*all)) fair = std::move(all);
    }
    seen_ = std::make_shared<const ConsumerList>(*std::move(fair));
  }
  fresh_until_ = std::chrono::steady_clock::now() + kFreshFor;
  return seen_;
}

Result<KnownStream> KnownStreams::find(const std::string& name, IfMissing if_missing,
                                       const net::RoutingTable& table, AuthorizedClient& client) {
  TRY(client.check_append(name));
  {
    const MutexLock lock(mutex_);
    const auto known = streams_.find(name);
    if (known != streams_.end()) {
      if (!table.is_deleted(known->second.id)) return known->second;
      streams_.erase(known);
    }
  }
  TRY(check_stream_name(name));
  // A description would wait for every shard.
  auto info = client.resolve(name);
  if (!info && info.error().code() == Errc::kNotFound && if_missing != IfMissing::kFail) {
    info = create_log_stream(client, name, if_missing);
    if (info) log_.note(client.caller(), {.action = "create stream", .name = name});
    // Another request has created it with other settings meanwhile.
    if (!info && info.error().code() == Errc::kAlreadyExists) info = client.resolve(name);
  }
  if (!info) return std::unexpected(info.error());
  const KnownStream stream{.id = StreamId(info->id()),
                           .shards = static_cast<std::uint32_t>(info->shards_size()),
                           .divert_pushes = info->settings().divert_pushes()};
  const MutexLock lock(mutex_);
  if (streams_.size() < kStreamsMax) streams_.insert_or_assign(name, stream);
  return stream;
}

void KnownStreams::forget(const std::string& name) {
  const MutexLock lock(mutex_);
  streams_.erase(name);
}

std::size_t RecentLines::KeyHash::operator()(const Key& key) const {
  const SecretHash hash;
  return hash({}, key.second ^ hash({}, key.first.value()));
}

std::optional<RecentLines::Position> RecentLines::find(StreamId stream, std::uint64_t fingerprint) {
  const MutexLock lock(mutex_);
  for (const Lines* const lines : {&newer_, &older_}) {
    const auto found = lines->find({stream, fingerprint});
    if (found != lines->end()) return found->second;
  }
  return std::nullopt;
}

void RecentLines::add(std::uint64_t fingerprint, const Position& position) {
  const MutexLock lock(mutex_);
  if (newer_.size() >= kLinesMax) {
    older_.swap(newer_);
    newer_.clear();
  }
  newer_.insert_or_assign({position.stream, fingerprint}, position);
}

}  // namespace lignum::server::http
