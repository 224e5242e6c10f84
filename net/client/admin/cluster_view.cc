#include "net/client/admin/cluster_view.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/feature_level.h"
#include "storage/text/units.h"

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

bool has_full_disk(const std::vector<NodeView>& nodes, NodeId id) {
  return std::ranges::any_of(nodes, [id](const NodeView& node) {
    return node.member.node == id && node.stat && node.stat->disk_full;
  });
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
                    .learner_nodes = report->learners};
    for (const NodeView& node : nodes) {
      if (!node.stat || report->role != "leader") continue;
      const auto same = std::ranges::find(node.stat->groups, id, &NodeGroupStat::group);
      if (same != node.stat->groups.end() && &*same == report) group.leader = node.member.node;
    }
    for (const NodeId voter : report->voters) {
      ++group.voters;
      if (!can_vote(nodes, voter, id) || is_cut_off(nodes, voter, group)) continue;
      ++group.responding;
      if (has_full_disk(nodes, voter)) ++group.full;
    }
    groups.push_back(group);
  }
  return groups;
}

int spare_nodes(const std::vector<GroupView>& groups) {
  int spare = std::numeric_limits<int>::max();
  for (const GroupView& group : groups) {
    if (group.starting) continue;
    const std::uint32_t majority = group.voters / 2 + 1;
    const int beyond = static_cast<int>(group.responding) - static_cast<int>(majority);
    // A negative result is reserved for a lost quorum.
    spare = std::min({spare, beyond, std::max(0, beyond - static_cast<int>(group.full))});
  }
  return spare == std::numeric_limits<int>::max() ? -1 : spare;
}

namespace {

const NodeView* find_node(const std::vector<NodeView>& nodes, NodeId id) {
  const auto found =
      std::ranges::find_if(nodes, [id](const NodeView& node) { return node.member.node == id; });
  return found == nodes.end() ? nullptr : &*found;
}

std::string quorum_reason(const std::vector<NodeView>& nodes, const GroupView& group) {
  std::vector<std::string> missing;
  for (const NodeId voter : group.voter_nodes) {
    if (is_cut_off(nodes, voter, group)) {
      missing.push_back(fmt::format("node {} is cut off from the leader", voter.value()));
    }
    if (can_vote(nodes, voter, group.group)) continue;
    const NodeView* const node = find_node(nodes, voter);
    const char* why = "was removed";
    if (node != nullptr) why = node->stat ? "has no usable replica" : "is not responding";
    missing.push_back(fmt::format("node {} {}", voter.value(), why));
  }
  return fmt::format(
      "no quorum, because {}; if these replicas are permanently lost, see "
      "docs/operating/lost-quorum.md",
      fmt::join(missing, " and "));
}

// Empty if the learner has caught up.
std::string learner_reason(const NodeView& node, const NodeGroupStat& leader) {
  // Nodes are queried sequentially, so a learner can always appear to lag slightly.
  constexpr std::uint64_t kLagMax = 1000;
  const std::uint32_t id = node.member.node.value();
  if (!node.stat) return fmt::format("waiting for node {}, which is not responding", id);
  const auto own = std::ranges::find(node.stat->groups, leader.group, &NodeGroupStat::group);
  if (own == node.stat->groups.end())
    return fmt::format("waiting for node {} to create its replica", id);
  if (!own->error.empty() || !own->corruption.empty())
    return fmt::format("waiting for node {}, which cannot store the log", id);
  if (own->applied == Index(0) && own->received == Index(0))
    return fmt::format("waiting for node {}, which has received nothing from the leader yet", id);
  return own->applied + kLagMax < leader.commit ? fmt::format("copying the log to node {}", id)
                                                : "";
}

std::vector<std::string> group_reasons(const std::vector<NodeView>& nodes, const GroupView& group,
                                       const NodeGroupStat& report) {
  if (group.starting) return {};
  if (!group.has_quorum()) return {quorum_reason(nodes, group)};
  if (!group.leader)
    return {
        "no leader yet, although a majority is responding; if this persists, check the network "
        "between the nodes"};
  std::vector<std::string> reasons;
  for (const NodeId voter : group.voter_nodes) {
    if (!is_cut_off(nodes, voter, group)) continue;
    reasons.push_back(fmt::format(
        "node {} is cut off from the leader; check its network and its token", voter.value()));
  }
  // Every non-voting node is a learner of the metadata group.
  const bool copies = group.group != kMetaGroup && !group.learner_nodes.empty();
  for (const NodeId learner : copies ? group.learner_nodes : std::vector<NodeId>()) {
    if (const NodeView* const node = find_node(nodes, learner))
      reasons.push_back(learner_reason(*node, report));
  }
  for (const NodeId voter : copies ? std::vector<NodeId>() : group.voter_nodes) {
    const NodeView* const node = find_node(nodes, voter);
    if (node != nullptr && !node->member.draining) continue;
    reasons.push_back(
        fmt::format("node {} {}, but keeps its vote until a responding node can take over",
                    voter.value(), node == nullptr ? "was removed" : "is draining"));
  }
  std::erase(reasons, "");
  return reasons;
}

// Empty if the node has no problem.
std::string node_reason(const NodeView& node) {
  const std::uint32_t id = node.member.node.value();
  if (!node.stat)
    return fmt::format("node {} is not responding: {}", id, node.stat.error().message());
  if (node.stat->disk_full) {
    return fmt::format(
        "node {}: the disk is full, and the groups that it leads refuse appends; trim or delete "
        "streams, or free disk space",
        id);
  }
  for (const NodeGroupStat& group : node.stat->groups) {
    const std::string& why = group.corruption.empty() ? group.error : group.corruption;
    if (!why.empty()) return fmt::format("node {}, group {}: {}", id, group.group.value(), why);
  }
  return {};
}

}  // namespace

std::vector<std::string> wait_reasons(const std::vector<NodeView>& nodes,
                                      const std::vector<GroupView>& groups) {
  std::vector<std::string> lines;
  for (const NodeView& node : nodes) {
    if (std::string line = node_reason(node); !line.empty()) lines.push_back(std::move(line));
  }
  const auto reports = best_reports(nodes);
  std::map<std::string, std::vector<std::uint32_t>> by_reason;
  for (const GroupView& group : groups) {
    for (const std::string& reason : group_reasons(nodes, group, *reports.at(group.group))) {
      by_reason[reason].push_back(group.group.value());
    }
  }
  for (const auto& [reason, ids] : by_reason) {
    lines.push_back(
        fmt::format("group{} {}: {}", ids.size() == 1 ? "" : "s", fmt::join(ids, ", "), reason));
  }
  return lines;
}

std::vector<std::string> clock_skew_warnings(const std::vector<NodeView>& nodes) {
  constexpr std::chrono::seconds kWrong{1};
  std::vector<std::string> lines;
  for (const NodeView& node : nodes) {
    if (!node.stat) continue;
    const auto ahead = node.stat->clock_ahead.value_or(Duration::zero());
    if (std::chrono::abs(ahead) < kWrong) continue;
    if (nodes.size() == 2) {
      return {fmt::format("the clocks of nodes {} and {} are {} apart",
                          nodes[0].member.node.value(), nodes[1].member.node.value(),
                          clock_difference(ahead))};
    }
    lines.push_back(fmt::format("the clock of node {} is {} those of the other nodes",
                                node.member.node.value(), clock_distance(ahead)));
  }
  return lines;
}

std::string insecure_nodes_warning(const std::vector<NodeView>& nodes) {
  std::vector<std::uint32_t> open;
  std::uint32_t connections = 0;
  for (const NodeView& node : nodes) {
    if (!node.stat || !node.stat->insecure) continue;
    open.push_back(node.member.node.value());
    connections += node.stat->connections_without_login;
  }
  if (open.empty()) return {};
  const bool one = open.size() == 1;
  return fmt::format(
      "node{} {} serve{} unauthenticated clients (--insecure); {} connection{} without a login",
      one ? "" : "s", fmt::join(open, ", "), one ? "s" : "", connections,
      connections == 1 ? "" : "s");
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

std::string upgrade_notice(const std::vector<NodeView>& nodes) {
  const FeatureLevels levels = feature_levels(nodes);
  for (const NodeView& node : nodes) {
    if (!node.stat || node.stat->feature_level == levels.current) continue;
    return fmt::format(
        "node {} has not stored feature level {}, and ignores the nodes that have; check its log",
        node.member.node.value(), levels.current.value());
  }
  if (levels.current >= levels.highest_supported) return {};
  std::vector<std::uint32_t> older;
  for (const NodeView& node : nodes) {
    if (node.stat && node.stat->max_feature_level == levels.highest_supported) continue;
    older.push_back(node.member.node.value());
  }
  if (!older.empty()) {
    return fmt::format("an upgrade is in progress: node{} {} {} not upgraded, or down",
                       older.size() == 1 ? "" : "s", fmt::join(older, ", "),
                       older.size() == 1 ? "is" : "are");
  }
  return fmt::format(
      "the upgrade can still be rolled back; 'logctl cluster finalize' raises the feature level "
      "from {} to {}",
      levels.current.value(), levels.highest_supported.value());
}

const NodeCertificateStat* certificate_of(const NodeView& node) {
  if (!node.stat) return nullptr;
  const std::optional<NodeCertificateStat>& certificate = node.stat->certificate;
  return certificate ? &*certificate : nullptr;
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

std::vector<std::string> backup_lines(const std::vector<NodeView>& nodes) {
  const NodeBackupStat* const newest = newest_backup(nodes);
  if (newest == nullptr) return {};
  const auto is_overdue = [](const NodeBackupStat& it) { return it.age > 2 * it.every; };
  const std::string age = human_duration(std::chrono::floor<std::chrono::seconds>(newest->age));
  std::vector<std::string> lines = {fmt::format(
      "backup: {}{}", is_overdue(*newest) ? "OVERDUE: " : "",
      newest->exists ? fmt::format("the newest complete backup is {} old, in {}", age, newest->to)
                     : fmt::format("no complete backup yet in {}", newest->to))};
  std::vector<std::string> missing;
  for (const NodeView& node : nodes) {
    if (!node.stat) continue;
    const auto add = [&](const std::string& text) {
      lines.push_back(fmt::format("backup: node {}{}", node.member.node.value(), text));
    };
    const std::optional<NodeBackupStat>& backup = node.stat->backup;
    if (!backup) {
      add(" has no backup.url setting, so no backups run while it is the metadata leader");
      continue;
    }
    if (!backup->missing.empty()) missing = {"backup: INCOMPLETE: " + backup->missing};
    if (!backup->progress.empty()) add(" is running a backup: " + backup->progress);
    if (!backup->error.empty()) {
      add(": " + backup->error);
    } else if (is_overdue(*backup) && !is_overdue(*newest) && newest->exists) {
      add(fmt::format(" cannot find that backup in {}; all nodes must use the same backup location",
                      backup->to));
    }
  }
  lines.insert(lines.begin(), missing.begin(), missing.end());
  return lines;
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

Result<MemberClient> query_member(const ClusterMember& member, std::string_view cluster_id,
                                  ClientOptions options) {
  options.only_endpoints = true;
  TRY_ASSIGN(client, Client::connect(std::move(options)));
  TRY_ASSIGN(stat, client->stat());
  TRY(check_identity(stat, member, cluster_id));
  return MemberClient{.client = std::move(client), .stat = std::move(stat)};
}

}  // namespace

Result<MemberClient> connect_to(const ClusterMember& member, std::string_view cluster_id,
                                const ClientOptions& access) {
  if (member.address.empty()) {
    return fail(
        Errc::kUnavailable,
        fmt::format("it has joined but not started yet; if it never will, run 'logctl nodes rm {}'",
                    member.node.value()));
  }
  auto direct = query_member(member, cluster_id, options_for({member.address}, access));
  if (direct) return direct;
  ClientOptions relayed = options_for(access.endpoints, access);
  relayed.forward_to = member.address;
  // If a different node responded, the address may be a tunnel to that node.
  if (direct.error().code() != Errc::kNotFound) std::erase(relayed.endpoints, member.address);
  if (relayed.endpoints.empty()) return direct;
  auto forwarded = query_member(member, cluster_id, std::move(relayed));
  const bool responded = forwarded || forwarded.error().code() == Errc::kOtherHistory;
  return responded ? std::move(forwarded) : std::move(direct);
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
  for (const ClusterMember& member : members) {
    auto node = connect_to(member, cluster_id, access);
    nodes.push_back(
        {.member = member,
         .stat = node ? Result<NodeStat>(std::move(node->stat)) : std::unexpected(node.error())});
  }
  return nodes;
}

std::vector<std::string> foreign_endpoint_warnings(const std::vector<ClusterMember>& members,
                                                   std::string_view cluster_id,
                                                   const ClientOptions& access) {
  // A single endpoint is the one that listed the members.
  if (access.endpoints.size() < 2) return {};
  std::vector<std::string> lines;
  for (const std::string& endpoint : access.endpoints) {
    if (std::ranges::count(members, endpoint, &ClusterMember::address) > 0) continue;
    const auto node =
        query_member({.address = endpoint}, cluster_id, options_for({endpoint}, access));
    if (node || node.error().code() != Errc::kOtherHistory) continue;
    lines.push_back("the endpoints belong to different clusters: " + node.error().message());
  }
  return lines;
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
    if (const NodeCertificateStat* const certificate = certificate_of(node))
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
  json::array& warnings = out["warnings"].emplace_array();
  for (const std::string& line : wait_reasons(nodes, groups)) warnings.emplace_back(line);
  out["feature_level"] = feature_levels(nodes).current.value();
  out["nodes"] = std::move(rows);
  out["groups"] = std::move(group_rows);
  return out;
}

}  // namespace lignum
