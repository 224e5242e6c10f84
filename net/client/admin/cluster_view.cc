#include "net/client/admin/cluster_view.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <future>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"
#include "storage/io/sleep.h"

namespace lignum {

namespace {

// Returns the most authoritative report for each group.
std::map<GroupId, const NodeGroupStat*> best_reports(const std::vector<NodeView>& nodes) {
  std::map<GroupId, const NodeGroupStat*> best;
  const auto better = [](const NodeGroupStat& a, const NodeGroupStat& b) {
    const bool leads = a.role == "leader";
    const bool led = b.role == "leader";
    // Two nodes may both claim leadership while the old leader is unaware of its successor.
    if (leads != led) return leads;
    return leads ? a.term > b.term : a.commit > b.commit;
  };
  for (const NodeView& node : nodes) {
    if (!node.stat) continue;
    for (const NodeGroupStat& group : node.stat->groups) {
      const NodeGroupStat*& known = best[group.group];
      if (known == nullptr || better(group, *known)) known = &group;
    }
  }
  return best;
}

// True if the node can vote in the group. A node that has lost its disk responds and is still
// listed as a voter, but cannot vote until its new replica has the log.
bool can_vote(const std::vector<NodeView>& nodes, NodeId id, GroupId group) {
  const auto node = std::ranges::find_if(
      nodes, [id](const NodeView& each) { return each.member.node == id && each.stat; });
  if (node == nodes.end()) return false;
  const auto& groups = node->stat->groups;
  const auto own = std::ranges::find(groups, group, &NodeGroupStat::group);
  return own != groups.end() && own->corruption.empty() &&
         std::ranges::count(own->voters, id) > 0 && std::ranges::count(own->learners, id) == 0;
}

// Peers notice only after a moment that a node is back, and it needs as long to hear from them.
bool has_settled(const NodeView* node) {
  return node != nullptr && node->stat && node->stat->uptime >= 5 * kSecond;
}

std::set<NodeId> unreached_peers(const NodeStat& stat, const std::vector<GroupView>& groups) {
  std::set<NodeId> peers;
  for (const NodeProblem& problem : stat.problems)
    peers.insert(problem.peers.begin(), problem.peers.end());
  if (stat.feature_level > kFirstFeatureLevel) return peers;
  // At the first level, nodes do not probe their links. But one that does not hear a leader
  // campaigns.
  for (const NodeGroupStat& own : stat.groups) {
    if (own.role != "pre-candidate") continue;
    const auto group = std::ranges::find(groups, own.group, &GroupView::group);
    if (const auto leader = group == groups.end() ? std::nullopt : group->leader)
      peers.insert(*leader);
  }
  return peers;
}

// All replicas share the disk, but an idle one does not notice that it has failed.
bool can_store(const NodeStat& stat) {
  return !stat.disk_full && std::ranges::all_of(stat.groups, [](const NodeGroupStat& group) {
    return group.error.empty();
  });
}

void count_impaired(const std::vector<NodeView>& nodes, std::vector<GroupView>& groups) {
  auto lost = broken_links(nodes, groups);
  for (GroupView& group : groups) {
    std::set<NodeId> sound;
    for (const NodeId voter : group.voter_nodes) {
      if (std::ranges::count(group.missing_voters, voter) > 0) continue;
      // A majority can include either end of a broken link, so only the second one counts.
      const bool is_second_end =
          std::ranges::any_of(lost[voter], [&](NodeId peer) { return sound.contains(peer); });
      if (!is_second_end && can_store(*find_node(nodes, voter)->stat)) sound.insert(voter);
    }
    group.impaired = group.responding - static_cast<std::uint32_t>(sound.size());
  }
}

// True if the node responds to this client but campaigns in a group that has a leader. It is cut
// off from that leader, and would not take part in an election either.
bool is_cut_off(const std::vector<NodeView>& nodes, NodeId id, const GroupView& group) {
  if (!group.leader) return false;
  return std::ranges::any_of(nodes, [&](const NodeView& node) {
    if (node.member.node != id || !node.stat) return false;
    const auto own = std::ranges::find(node.stat->groups, group.group, &NodeGroupStat::group);
    return own != node.stat->groups.end() && own->role.ends_with("candidate");
  });
}

}  // namespace

std::vector<GroupView> groups_of(const std::vector<NodeView>& nodes) {
  std::vector<GroupView> groups;
  for (const auto& [id, report] : best_reports(nodes)) {
    GroupView group{.group = id,
                    .starting = report->commit == Index(0),
                    .voter_nodes = report->voters,
                    .learner_nodes = report->learners,
                    .commit = report->commit};
    for (const NodeView& node : nodes) {
      if (!node.stat || report->role != "leader") continue;
      const auto same = std::ranges::find(node.stat->groups, id, &NodeGroupStat::group);
      if (same != node.stat->groups.end() && &*same == report) group.leader = node.member.node;
    }
    for (const NodeId voter : report->voters) {
      ++group.voters;
      if (!can_vote(nodes, voter, id) || is_cut_off(nodes, voter, group))
        group.missing_voters.push_back(voter);
    }
    group.responding = group.voters - static_cast<std::uint32_t>(group.missing_voters.size());
    groups.push_back(group);
  }
  count_impaired(nodes, groups);
  return groups;
}

int spare_nodes(const std::vector<GroupView>& groups) {
  int spare = std::numeric_limits<int>::max();
  for (const GroupView& group : groups) {
    if (group.starting) continue;
    const std::uint32_t majority = group.voters / 2 + 1;
    const int beyond = static_cast<int>(group.responding) - static_cast<int>(majority);
    // A negative result is reserved for a lost quorum.
    spare = std::min({spare, beyond, std::max(0, beyond - static_cast<int>(group.impaired))});
  }
  return spare == std::numeric_limits<int>::max() ? -1 : spare;
}

const NodeView* find_node(const std::vector<NodeView>& nodes, NodeId id) {
  const auto found =
      std::ranges::find_if(nodes, [id](const NodeView& node) { return node.member.node == id; });
  return found == nodes.end() ? nullptr : &*found;
}

std::map<NodeId, std::set<NodeId>> broken_links(const std::vector<NodeView>& nodes,
                                                const std::vector<GroupView>& groups) {
  std::map<NodeId, std::set<NodeId>> lost;
  for (const NodeView& node : nodes) {
    if (!has_settled(&node)) continue;
    for (const NodeId peer : unreached_peers(*node.stat, groups)) {
      if (peer == node.member.node || !has_settled(find_node(nodes, peer))) continue;
      lost[node.member.node].insert(peer);
      lost[peer].insert(node.member.node);
    }
  }
  return lost;
}

std::size_t groups_held(const NodeView& node) {
  if (!node.stat) return 0;
  return static_cast<std::size_t>(
      std::ranges::count_if(node.stat->groups, [&](const NodeGroupStat& group) {
        return group.group != kMetaGroup || std::ranges::count(group.voters, node.member.node) > 0;
      }));
}

std::size_t groups_left(const std::vector<NodeView>& nodes, const std::vector<GroupView>& groups,
                        NodeId node) {
  std::set<GroupId> left;
  // Without a metadata leader, the reports may be stale.
  if (groups.empty() || !groups.front().leader) left.insert(kMetaGroup);
  for (const GroupView& group : groups) {
    if (std::ranges::count(group.voter_nodes, node) > 0) left.insert(group.group);
  }
  for (const NodeView& view : nodes) {
    if (!view.stat || view.member.node != node) continue;
    // The node must also delete its local replicas. It keeps the metadata replica while it is a
    // member.
    for (const NodeGroupStat& group : view.stat->groups) {
      if (group.group != kMetaGroup) left.insert(group.group);
    }
  }
  return left.size();
}

FeatureLevels feature_levels(const std::vector<NodeView>& nodes) {
  FeatureLevels levels;
  for (const NodeView& node : nodes) {
    if (!node.stat) continue;
    levels.current = std::max(levels.current, node.stat->feature_level);
    levels.highest_supported = std::max(levels.highest_supported, node.stat->max_feature_level);
  }
  return levels;
}

const NodeBackupStat* backup_of(const NodeView& node) {
  if (!node.stat) return nullptr;
  const std::optional<NodeBackupStat>& backup = node.stat->backup;
  return backup ? &*backup : nullptr;
}

const NodeBackupStat* newest_backup(const std::vector<NodeView>& nodes) {
  const NodeBackupStat* newest = nullptr;
  for (const NodeView& node : nodes) {
    const NodeBackupStat* const backup = backup_of(node);
    if (backup == nullptr) continue;
    // If there is no backup, prefer the node that has waited longest.
    const auto rank = [](const NodeBackupStat& it) {
      return std::pair(!it.exists, it.exists ? it.age : -it.age);
    };
    if (newest == nullptr || rank(*backup) < rank(*newest)) newest = backup;
  }
  return newest;
}

std::uint64_t entries_behind(const NodeView& node, const std::vector<NodeView>& all) {
  if (!node.stat) return 0;
  const auto best = best_reports(all);
  std::uint64_t lag = 0;
  for (const NodeGroupStat& group : node.stat->groups) {
    const Index committed = best.at(group.group)->commit;
    const Index here = std::max(group.applied, group.received);
    if (committed > here) lag += committed - here;
  }
  return lag;
}

std::optional<int> percent_rebuilt(const NodeView& node, const std::vector<NodeView>& all) {
  if (!node.stat) return std::nullopt;
  const auto& groups = node.stat->groups;
  const bool copies = std::ranges::any_of(
      groups, [](const NodeGroupStat& group) { return group.received > group.applied; });
  if (!copies) return std::nullopt;
  const auto best = best_reports(all);
  std::uint64_t entries = 0;
  for (const NodeGroupStat& group : groups) {
    const NodeGroupStat& whole = *best.at(group.group);
    if (whole.commit > whole.first) entries += whole.commit - whole.first;
  }
  const std::uint64_t lag = std::min(entries_behind(node, all), entries);
  return entries == 0 ? 0 : static_cast<int>((entries - lag) * 100 / entries);
}

std::size_t groups_led(const NodeView& node, const std::vector<GroupView>& groups) {
  return static_cast<std::size_t>(std::ranges::count_if(
      groups, [&](const GroupView& group) { return group.leader == node.member.node; }));
}

Result<void> check_identity(const NodeStat& stat, const ClusterMember& member,
                            std::string_view cluster_id) {
  if (stat.cluster_id != cluster_id) {
    return fail(Errc::kOtherHistory,
                fmt::format("{} is answered by a node of another cluster ({}; this one is {})",
                            member.address, stat.cluster_id.empty() ? "no id yet" : stat.cluster_id,
                            cluster_id));
  }
  if (stat.node != member.node) {
    return fail(Errc::kNotFound, fmt::format("{} is answered by node {} instead", member.address,
                                             stat.node.value()));
  }
  return {};
}

namespace {

// A reachable node replies almost immediately.
constexpr std::chrono::milliseconds kReplyTimeout{2'000};

ClientOptions options_for(std::vector<std::string> endpoints, const ClientOptions& access) {
  return {.endpoints = std::move(endpoints),
          .login = access.login,
          .token = access.token,
          .jwt_file = access.jwt_file,
          .cluster_keys = access.cluster_keys,
          .insecure = access.insecure,
          .name = access.name,
          .connect_timeout = kReplyTimeout,
          .request_timeout = kReplyTimeout};
}

// One request for a member's status. It has a client of its own, so that neither a slow name lookup
// nor a node of another cluster affects the other requests.
class StatusAttempt {
 public:
  // `via` is the address of the member, or of a node that forwards to it.
  StatusAttempt(const ClusterMember& member, const std::string& via, const ClientOptions& access,
                std::string forward_to) {
    if (member.address.empty()) {
      result_ =
          fail(Errc::kUnavailable,
               fmt::format(
                   "it has joined but not started yet; if it never will, run 'logctl nodes rm {}'",
                   member.node.value()));
      return;
    }
    ClientOptions options = options_for({via}, access);
    options.only_endpoints = options.connect_later = true;
    // The request expires first, so silence is always reported as kTimeout.
    options.connect_timeout = 2 * kReplyTimeout;
    options.forward_to = std::move(forward_to);
    auto client = std::make_unique<net::AsioClient>(std::move(options));
    if (const auto started = client->start(); !started) {
      result_ = std::unexpected(started.error());
      return;
    }
    wire::Request request;
    request.mutable_stat();
    reply_ = client->send_request_async(std::move(request), {}, net::Retry::kNever, {});
    client_ = std::move(client);
  }

  // Returns false while the reply is outstanding.
  bool poll(const ClusterMember& member, std::string_view cluster_id) {
    if (!reply_.valid()) return true;
    if (reply_.wait_for(Duration::zero()) != std::future_status::ready) return false;
    const net::CallResult reply = reply_.get();
    if (reply.error && reply.error->code() == Errc::kTimeout) return true;
    result_ = [&]() -> Result<MemberClient> {
      if (reply.error) return std::unexpected(*reply.error);
      NodeStat stat = net::stat_of(reply.response.stat());
      TRY(check_identity(stat, member, cluster_id));
      return MemberClient{.client = std::move(client_), .stat = std::move(stat)};
    }();
    return true;
  }
  [[nodiscard]] Result<MemberClient>& result() { return result_; }

 private:
  std::unique_ptr<Client> client_;
  std::future<net::CallResult> reply_;
  Result<MemberClient> result_ = fail(Errc::kTimeout, "no reply within 2 s");
};

// All attempts to reach one member.
struct MemberQuery {
  // A second route covers a broken link between the member and the first forwarder.
  static constexpr std::size_t kForwardersMax = 2;

  const ClusterMember& member;
  StatusAttempt direct;
  std::map<std::string, StatusAttempt> forwarded{};

  // Tries `forwarders` unless the member has responded. Returns false while replies are
  // outstanding.
  bool forward(const std::vector<std::string>& forwarders, std::string_view cluster_id,
               const ClientOptions& access) {
    if (direct.result()) return true;
    // If a different node responded, the address may be a tunnel to that node.
    const bool is_tunnel = direct.result().error().code() == Errc::kNotFound;
    bool done = true;
    for (const std::string& via : forwarders) {
      if (forwarded.size() < kForwardersMax && (is_tunnel || via != member.address))
        forwarded.try_emplace(via, member, via, access, member.address);
    }
    for (auto& [via, attempt] : forwarded) done = attempt.poll(member, cluster_id) && done;
    return done;
  }

  Result<MemberClient> take() {
    if (direct.result()) return std::move(direct.result());
    for (auto& [via, attempt] : forwarded) {
      Result<MemberClient>& result = attempt.result();
      if (result) result->forwarded = true;
      if (result || result.error().code() == Errc::kOtherHistory) return std::move(result);
    }
    return std::move(direct.result());
  }
};

}  // namespace

std::vector<Result<MemberClient>> connect_to_all(const std::vector<ClusterMember>& members,
                                                 std::string_view cluster_id,
                                                 const ClientOptions& access) {
  using std::chrono::steady_clock;
  constexpr std::chrono::milliseconds kForwardAfter{700};
  constexpr std::chrono::milliseconds kPollEvery{2};
  std::vector<MemberQuery> queries;
  queries.reserve(members.size());
  for (const ClusterMember& member : members)
    queries.push_back(
        {.member = member, .direct = StatusAttempt(member, member.address, access, {})});
  const auto began = steady_clock::now();
  for (bool done = false; !done && steady_clock::now() < began + kReplyTimeout;) {
    interruptible_sleep(kPollEvery);
    done = true;
    std::vector<std::string> forwarders;
    for (MemberQuery& query : queries) {
      done = query.direct.poll(query.member, cluster_id) && done;
      if (query.direct.result()) forwarders.push_back(query.member.address);
    }
    if (!done && steady_clock::now() < began + kForwardAfter) continue;
    // Through a tunnel, only these can be reached.
    if (forwarders.empty()) forwarders = access.endpoints;
    for (MemberQuery& query : queries) done = query.forward(forwarders, cluster_id, access) && done;
  }
  std::vector<Result<MemberClient>> results;
  results.reserve(queries.size());
  for (MemberQuery& query : queries) results.push_back(query.take());
  return results;
}

Result<std::unique_ptr<Client>> connect_to_any(const std::vector<ClusterMember>& members,
                                               std::string_view cluster_id,
                                               const ClientOptions& access,
                                               std::chrono::milliseconds request_timeout) {
  std::vector<std::string> endpoints;
  for (const ClusterMember& member : members) {
    if (!member.address.empty()) endpoints.push_back(member.address);
  }
  // Through a tunnel, only these can be reached.
  endpoints.insert(endpoints.end(), access.endpoints.begin(), access.endpoints.end());
  // A client uses the first endpoint that it can reach.
  for (; !endpoints.empty(); endpoints.erase(endpoints.begin())) {
    ClientOptions options = options_for(endpoints, access);
    options.request_timeout = request_timeout;
    TRY_ASSIGN(client, Client::connect(std::move(options)));
    TRY_ASSIGN(stat, client->stat());
    if (stat.cluster_id == cluster_id) return client;
  }
  return fail(Errc::kUnavailable, "only nodes of another cluster respond");
}

std::vector<NodeView> query_all_nodes(const std::vector<ClusterMember>& members,
                                      std::string_view cluster_id, const ClientOptions& access) {
  std::vector<NodeView> nodes;
  for (Result<MemberClient>& node : connect_to_all(members, cluster_id, access)) {
    nodes.push_back(
        {.member = members.at(nodes.size()),
         .stat = node ? Result<NodeStat>(std::move(node->stat)) : std::unexpected(node.error()),
         .forwarded = node && node->forwarded});
  }
  return nodes;
}

namespace json = boost::json;

namespace {

json::object json_certificate(const NodeCertificateStat& certificate) {
  json::object out = {{"remaining_ms", certificate.remaining.count()},
                      {"valid", certificate.valid}};
  if (!certificate.error.empty()) out["error"] = certificate.error;
  return out;
}

json::object json_backup(const NodeBackupStat& backup) {
  json::object out = {{"url", backup.to},
                      {"interval_ms", backup.every.count()},
                      {"exists", backup.exists},
                      {"age_ms", backup.age.count()}};
  if (!backup.missing.empty()) out["missing"] = backup.missing;
  if (!backup.error.empty()) out["error"] = backup.error;
  if (!backup.progress.empty()) out["progress"] = backup.progress;
  return out;
}

json::object json_node(const NodeView& node, const std::vector<NodeView>& nodes,
                       const std::vector<GroupView>& groups) {
  json::object row;
  row["node"] = node.member.node.value();
  row["address"] = node.member.address;
  if (!node.member.zone.empty()) row["zone"] = node.member.zone;
  row["draining"] = node.member.draining;
  row["cordoned"] = node.member.cordoned;
  row["reachable"] = node.stat.has_value();
  if (node.stat) {
    row["group_count"] = groups_held(node);
    row["leader_count"] = groups_led(node, groups);
    row["lag_entries"] = entries_behind(node, nodes);
    if (const auto percent = percent_rebuilt(node, nodes)) row["percent_rebuilt"] = *percent;
    row["disk_free_bytes"] = node.stat->disk_free_bytes;
    row["disk_full"] = node.stat->disk_full;
    if (const auto ahead = node.stat->clock_ahead) row["clock_offset_ms"] = to_millis(*ahead);
    row["insecure"] = node.stat->insecure;
    row["unauthenticated_connections"] = node.stat->connections_without_login;
    row["uptime_ms"] = node.stat->uptime.count();
    row["version"] = node.stat->version;
    row["max_feature_level"] = node.stat->max_feature_level.value();
    if (const NodeBackupStat* const backup = backup_of(node)) row["backup"] = json_backup(*backup);
    if (const auto& certificate = node.stat->certificate)
      row["certificate"] = json_certificate(*certificate);
  } else {
    row["error"] = node.stat.error().message();
  }
  return row;
}

}  // namespace

json::object json_cluster(const std::vector<NodeView>& nodes,
                          const std::vector<GroupView>& groups) {
  json::array rows;
  for (const NodeView& node : nodes) {
    rows.push_back(json_node(node, nodes, groups));
  }
  json::array group_rows;
  for (const GroupView& group : groups) {
    json::object row;
    row["group"] = group.group.value();
    if (group.leader) row["leader"] = group.leader->value();
    if (group.starting) row["starting"] = true;
    row["voter_count"] = group.voters;
    row["reachable_voters"] = group.responding;
    group_rows.push_back(std::move(row));
  }
  json::object out;
  out["failure_tolerance"] = spare_nodes(groups);
  if (const NodeBackupStat* const backup = newest_backup(nodes))
    out["backup"] = json_backup(*backup);
  out["feature_level"] = feature_levels(nodes).current.value();
  out["nodes"] = std::move(rows);
  out["groups"] = std::move(group_rows);
  return out;
}

}  // namespace lignum
