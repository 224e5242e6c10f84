#include "net/cluster/cluster_view.h"

#include <fmt/format.h>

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
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum {

namespace {

// By group: the report to believe.
std::map<GroupId, const NodeGroupStat*> best_reports(const std::vector<NodeView>& nodes) {
  std::map<GroupId, const NodeGroupStat*> best;
  const auto better = [](const NodeGroupStat& a, const NodeGroupStat& b) {
    const bool leads = a.role == "leader";
    const bool led = b.role == "leader";
    // Two may say that they lead while one of them has not heard of its successor yet.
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

// Whether the node can vote in the group. A node that has lost its disk answers, and is still among
// the voters until its new replica has the log.
bool can_vote(const std::vector<NodeView>& nodes, NodeId id, GroupId group) {
  const auto node = std::ranges::find_if(
      nodes, [id](const NodeView& each) { return each.member.node == id && each.stat; });
  if (node == nodes.end()) return false;
  const auto& groups = node->stat->groups;
  const auto own = std::ranges::find(groups, group, &NodeGroupStat::group);
  return own != groups.end() && own->damage.empty() && std::ranges::count(own->voters, id) > 0 &&
         std::ranges::count(own->learners, id) == 0;
}

}  // namespace

std::vector<GroupView> groups_of(const std::vector<NodeView>& nodes) {
  std::vector<GroupView> groups;
  for (const auto& [id, report] : best_reports(nodes)) {
    GroupView group{.group = id, .starting = report->commit == Index(0)};
    for (const NodeView& node : nodes) {
      if (!node.stat || report->role != "leader") continue;
      const auto same = std::ranges::find(node.stat->groups, id, &NodeGroupStat::group);
      if (same != node.stat->groups.end() && &*same == report) group.leader = node.member.node;
    }
    for (const NodeId voter : report->voters) {
      ++group.voters;
      if (can_vote(nodes, voter, id)) ++group.answering;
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
    spare = std::min(spare, static_cast<int>(group.answering) - static_cast<int>(majority));
  }
  return spare == std::numeric_limits<int>::max() ? -1 : spare;
}

std::vector<std::string> wrong_clocks(const std::vector<NodeView>& nodes) {
  constexpr std::chrono::seconds kWrong{1};
  std::vector<std::string> lines;
  for (const NodeView& node : nodes) {
    if (!node.stat) continue;
    const auto ahead = node.stat->clock_ahead.value_or(std::chrono::microseconds(0));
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

std::string open_nodes(const std::vector<NodeView>& nodes) {
  std::vector<std::uint32_t> open;
  std::uint32_t connections = 0;
  for (const NodeView& node : nodes) {
    if (!node.stat || !node.stat->insecure) continue;
    open.push_back(node.member.node.value());
    connections += node.stat->connections_without_login;
  }
  if (open.empty()) return {};
  const bool one = open.size() == 1;
  return fmt::format("node{} {} serve{} everybody (--insecure); {} connection{} without a login",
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
    // Without any backup, the node that has waited longest knows most.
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
      newest->exists ? fmt::format("the newest complete one is {} old, in {}", age, newest->to)
                     : fmt::format("no complete one yet in {}", newest->to))};
  std::vector<std::string> missing;
  for (const NodeView& node : nodes) {
    if (!node.stat) continue;
    const auto add = [&](const std::string& text) {
      lines.push_back(fmt::format("backup: node {}{}", node.member.node.value(), text));
    };
    const std::optional<NodeBackupStat>& backup = node.stat->backup;
    if (!backup) {
      add(" has no setting backup.to, so none is made while it leads group 0");
      continue;
    }
    if (!backup->missing.empty()) missing = {"backup: INCOMPLETE: " + backup->missing};
    if (!backup->progress.empty()) add(" is making one: " + backup->progress);
    if (!backup->trouble.empty()) {
      add(": " + backup->trouble);
    } else if (is_overdue(*backup) && !is_overdue(*newest) && newest->exists) {
      add(fmt::format(" does not see it in {}; all nodes need the same place", backup->to));
    }
  }
  lines.insert(lines.begin(), missing.begin(), missing.end());
  return lines;
}

std::uint64_t entries_behind(const NodeView& node, const std::vector<NodeView>& all) {
  if (!node.stat) return 0;
  const auto best = best_reports(all);
  std::uint64_t behind = 0;
  for (const NodeGroupStat& group : node.stat->groups) {
    const Index committed = best.at(group.group)->commit;
    const Index here = std::max(group.applied, group.received);
    if (committed > here) behind += committed - here;
  }
  return behind;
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
  const std::uint64_t behind = std::min(entries_behind(node, all), entries);
  return entries == 0 ? 0 : static_cast<int>((entries - behind) * 100 / entries);
}

std::size_t groups_led(const NodeView& node, const std::vector<GroupView>& groups) {
  return static_cast<std::size_t>(std::ranges::count_if(
      groups, [&](const GroupView& group) { return group.leader == node.member.node; }));
}

namespace {

// A node that answers at all does so at once.
constexpr std::chrono::milliseconds kAnswerWithin{2'000};

ClientOptions options_for(std::vector<std::string> endpoints, const ClientOptions& access) {
  return {.endpoints = std::move(endpoints),
          .login = access.login,
          .token = access.token,
          .insecure = access.insecure,
          .name = access.name,
          .connect_timeout = kAnswerWithin,
          .request_timeout = kAnswerWithin};
}

}  // namespace

Result<MemberClient> connect_to(const ClusterMember& member, const ClientOptions& access) {
  if (member.address.empty()) return fail(Errc::kUnavailable, "it has not been heard of yet");
  ClientOptions options = options_for({member.address}, access);
  options.only_endpoints = true;
  TRY_ASSIGN(client, Client::connect(std::move(options)));
  TRY_ASSIGN(stat, client->stat());
  if (stat.node != member.node) {
    return fail(Errc::kNotFound, fmt::format("node {} answers there", stat.node.value()));
  }
  return MemberClient{.client = std::move(client), .stat = std::move(stat)};
}

Result<std::unique_ptr<Client>> connect_to_any(const std::vector<ClusterMember>& members,
                                               const ClientOptions& access,
                                               std::chrono::milliseconds request_timeout) {
  std::vector<std::string> endpoints;
  for (const ClusterMember& member : members) {
    if (!member.address.empty()) endpoints.push_back(member.address);
  }
  ClientOptions options = options_for(std::move(endpoints), access);
  options.request_timeout = request_timeout;
  return Client::connect(std::move(options));
}

std::vector<NodeView> ask_all(const std::vector<ClusterMember>& members,
                              const ClientOptions& access) {
  std::vector<NodeView> nodes;
  for (const ClusterMember& member : members) {
    auto node = connect_to(member, access);
    nodes.push_back(
        {.member = member,
         .stat = node ? Result<NodeStat>(std::move(node->stat)) : std::unexpected(node.error())});
  }
  return nodes;
}

namespace json = boost::json;

namespace {

json::object json_certificate(const NodeCertificateStat& certificate) {
  return {{"remaining_ms", certificate.remaining.count()},
          {"valid", certificate.valid},
          {"trouble", certificate.trouble}};
}

json::object json_backup(const NodeBackupStat& backup) {
  return {{"to", backup.to},
          {"every_ms", backup.every.count()},
          {"exists", backup.exists},
          {"age_ms", backup.age.count()},
          {"missing", backup.missing},
          {"trouble", backup.trouble},
          {"progress", backup.progress}};
}

}  // namespace

json::object json_cluster(const std::vector<NodeView>& nodes,
                          const std::vector<GroupView>& groups) {
  json::array rows;
  for (const NodeView& node : nodes) {
    json::object row;
    row["node"] = node.member.node.value();
    row["address"] = node.member.address;
    row["zone"] = node.member.zone;
    row["draining"] = node.member.draining;
    row["answers"] = node.stat.has_value();
    if (node.stat) {
      row["groups"] = groups_held(node);
      row["leads"] = groups_led(node, groups);
      row["behind"] = entries_behind(node, nodes);
      if (const auto percent = percent_rebuilt(node, nodes)) row["percent_rebuilt"] = *percent;
      row["disk_free_bytes"] = node.stat->disk_free_bytes;
      row["disk_full"] = node.stat->disk_full;
      if (const auto ahead = node.stat->clock_ahead) row["clock_ahead_ms"] = ahead->count() / 1000;
      row["insecure"] = node.stat->insecure;
      row["connections_without_login"] = node.stat->connections_without_login;
      row["uptime_ms"] = node.stat->uptime.count();
      row["version"] = node.stat->version;
      if (const NodeBackupStat* const backup = backup_of(node))
        row["backup"] = json_backup(*backup);
      if (const NodeCertificateStat* const certificate = certificate_of(node))
        row["certificate"] = json_certificate(*certificate);
    } else {
      row["error"] = node.stat.error().message();
    }
    rows.push_back(std::move(row));
  }
  json::array group_rows;
  for (const GroupView& group : groups) {
    json::object row;
    row["group"] = group.group.value();
    if (group.leader) row["leader"] = group.leader->value();
    if (group.starting) row["starting"] = true;
    row["voters"] = group.voters;
    row["answering"] = group.answering;
    group_rows.push_back(std::move(row));
  }
  json::object out;
  out["can_lose"] = spare_nodes(groups);
  if (const NodeBackupStat* const backup = newest_backup(nodes))
    out["backup"] = json_backup(*backup);
  out["nodes"] = std::move(rows);
  out["groups"] = std::move(group_rows);
  return out;
}

}  // namespace lignum
