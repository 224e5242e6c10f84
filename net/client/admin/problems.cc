#include "net/client/admin/problems.h"

#include <fmt/core.h>
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/client/admin/cluster_view.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum {

namespace {

// What all problems with one code have in common.
struct ProblemKind {
  // Stable across releases.
  std::string_view code;
  // "error" or "warning". Only an error makes the cluster unhealthy.
  std::string_view severity;
  // The state of a node that has the problem. Empty if the problem does not change it.
  std::string_view state;
  // The harmless step comes first. {0} stands for the number of the node.
  std::string_view remedy;
};

// Problems are listed in this order. Each has a section in docs/operating/troubleshooting.md.
// NOLINTBEGIN(modernize-use-designated-initializers): a table
constexpr auto kProblemKinds = std::to_array<ProblemKind>({
    {"node_down", "error", "unreachable",
     "Check that the machine is up and reachable, and start logd there. Its log says why it "
     "stopped."},
    {"node_cut_off", "error", "cut off",
     "Check this machine's network, firewall and MTU, and look for a refused token in its log."},
    {"link_broken", "error", "broken link",
     "Check the route, firewall and MTU between the two, in both directions. Do not stop another "
     "node meanwhile."},
    {"disk_full", "error", "disk full",
     "Extend the disk, or remove files outside the data directory. Otherwise trim streams, or "
     "delete them with --now."},
    {"replica_corrupt", "error", "corrupt",
     "Check the disk (dmesg), and delete nothing. The node repairs itself if other nodes have a "
     "copy."},
    {"disk_failing", "error", "disk failing",
     "Check the disk (dmesg, iostat -x) and the node's log."},
    {"no_quorum", "error", "",
     "Bring those nodes back. Only if their data is lost for good, see "
     "docs/operating/lost-quorum.md."},
    {"no_leader", "error", "",
     "An election takes a few seconds. If this persists, check the network and the disks."},
    {"metadata_stale", "error", "no metadata",
     "Check its disk, and its link to the leader of group 0."},
    {"node_slow", "error", "slow",
     "Look for other load there (top, iostat -x, ping). 'logctl nodes cordon {0}' keeps leadership "
     "away."},
    {"feature_level_behind", "error", "",
     "Check the node's log, and that its data directory is writable."},
    {"certificate_invalid", "error", "",
     "Check the node's clock, then replace the certificate. No restart is needed."},
    {"tier_unreadable", "error", "",
     "Check that the node can reach backup.url, and its credentials. Then repeat the read."},
    {"alerts_stopped", "error", "",
     "Repair the problems above first; 'logctl alerts ls' has the details."},
    {"receiver_failing", "error", "",
     "Check the receiver and its URL, then run 'logctl receivers test NAME'."},
    {"offloading_paused", "error", "",
     "Check that the node can read backup.url, that the tier's objects are there, and that no "
     "lifecycle rule expires them. Offloading then resumes by itself."},
    {"backup_overdue", "error", "",
     "Repair any problem above, then check the backup location. If a backup is always running, "
     "raise backup.interval."},
    {"backup_failing", "warning", "",
     "Check that every node has the same backup settings, and can write to that location."},
    {"backup_incomplete", "warning", "",
     "Bring back what is missing, and keep the older backups. The backup is retried every hour."},
    {"tier_unversioned", "warning", "",
     "Enable versioning on the bucket, so that deleted or overwritten objects can be recovered."},
    {"tier_unchecked", "warning", "",
     "Let the key read the bucket's settings. Until then, check them yourself: versioning must be "
     "on, and no rule may delete or archive current objects."},
    {"tier_inherited", "warning", "",
     "Keep the backups that this cluster was restored from. It copies their tier in the "
     "background."},
    {"rule_failing", "warning", "",
     "'logctl alerts ls' and 'logctl metrics ls' show the reason for each rule."},
    {"writes_refused", "warning", "",
     "Check the sender's log, and its permissions and quota with 'logctl users ls'."},
    {"logins_refused", "warning", "",
     "If the client is yours, give it a valid key; 'logctl users ls' lists the users."},
    {"disk_almost_full", "warning", "",
     "Extend the disk, or remove files outside the data directory."},
    {"disk_limit_exceeded", "warning", "",
     "Extend the disk and raise limits.disk, or let more records be evicted."},
    {"compression_behind", "warning", "",
     "Unless the backlog is shrinking, give the node more cores and limits.memory, or spread the "
     "writes over more groups and nodes."},
    {"memory_low", "warning", "",
     "Raise limits.memory, with the container's limit if it has one. Otherwise add nodes."},
    {"group_too_large", "warning", "",
     "Run 'logctl groups add 8' once, so that shards move away. This warning lasts until the "
     "group's old records expire."},
    {"certificate_expiring", "warning", "", "Replace the certificate. No restart is needed."},
    {"clock_skew", "warning", "", "Check the time service there (timedatectl)."},
    {"no_direct_route", "warning", "",
     "Check the route and firewall from here, and the node's setting 'advertise'. Kafka clients "
     "need a direct route."},
    {"node_stopping", "warning", "stopping",
     "Wait until it is ready again before you stop another node."},
    {"node_drained", "warning", "drained",
     "Stop it and run 'logctl nodes rm {0}', or keep it with 'logctl nodes undrain {0}'."},
    {"node_cordoned", "warning", "cordoned",
     "When it is fit to lead again, run 'logctl nodes uncordon {0}'."},
    {"node_recovering", "warning", "",
     "No action is needed. If this keeps coming back, the node's log names the fault."},
    {"replica_moving", "warning", "",
     "Keep all nodes running. If no node can take over, add one with 'logd --join HOST:PORT'."},
    {"too_few_groups", "warning", "",
     "Remove that setting from all nodes, or add the missing ones with 'logctl groups add COUNT'."},
    {"too_few_shards", "warning", "",
     "Double its shards with 'logctl streams set STREAM --shards COUNT', unless one key or sender "
     "causes this load."},
    {"upgrade_pending", "warning", "",
     "Upgrade the nodes one at a time. Finalize only when you no longer need to roll back."},
    {"insecure_node", "warning", "", "Give every client a login, then restart without --insecure."},
});
// NOLINTEND(modernize-use-designated-initializers)

// Returns the end of the table for a code of a newer release.
auto find_kind(std::string_view code) {
  return std::ranges::find(kProblemKinds, code, &ProblemKind::code);
}

std::string name_of(const ClusterMember& member) {
  if (member.address.empty()) return fmt::format("node {}", member.node.value());
  return fmt::format("node {} ({})", member.node.value(), member.address);
}

std::string names_of(const std::vector<ClusterMember>& members) {
  std::string names;
  for (const ClusterMember& member : members) {
    if (!names.empty()) names += &member == &members.back() ? " and " : ", ";
    names += name_of(member);
  }
  return names;
}

std::string groups_text(const std::vector<std::uint32_t>& ids) {
  constexpr std::size_t kNamedMax = 12;
  return fmt::format(
      "group{} {}{}", ids.size() == 1 ? "" : "s",
      fmt::join(ids | std::views::take(kNamedMax), ", "),
      ids.size() > kNamedMax ? fmt::format(" and {} more", ids.size() - kNamedMax) : "");
}

std::string in_seconds(std::chrono::milliseconds time) {
  return human_duration(std::chrono::floor<std::chrono::seconds>(time));
}

bool blames(const Problem& problem, NodeId node) {
  return std::ranges::count(problem.nodes, node, &ClusterMember::node) > 0;
}

class ProblemList {
 public:
  explicit ProblemList(const std::vector<NodeView>& nodes) : nodes_(nodes) {}

  // Causes are added before their possible consequences, which check what is listed already.
  void add_all() {
    add_links();
    for (const NodeView& node : nodes_) {
      add_membership(node);
      if (!node.stat) continue;
      add_storage(node);
      add_reported(node);
      add_settings(node);
    }
    add_groups();
    add_backups();
    add_upgrade();
  }

  void add_storage(const NodeView& node) {
    const NodeStat& stat = *node.stat;
    if (stat.disk_full)
      add("disk_full", {node.member}, "its disk is full, so it cannot store new records");
    for (const NodeGroupStat& group : stat.groups) {
      const bool corrupt = !group.corruption.empty();
      const std::string_view code = corrupt ? "replica_corrupt" : "disk_failing";
      const std::string& why = corrupt ? group.corruption : group.error;
      // All replicas share the disk, so one of them stands for the others.
      if (why.empty() || has(code, node) || (stat.disk_full && !corrupt)) continue;
      add(code, {node.member},
          why.starts_with("group ") ? why : fmt::format("group {}: {}", group.group.value(), why));
    }
    if (stat.disk_limit && !stat.disk_limit->warning.empty())
      add("disk_limit_exceeded", {node.member}, stat.disk_limit->warning);
  }

  std::vector<Problem> finish() && {
    std::ranges::sort(found_, {}, [](const Problem& it) {
      return std::tuple(find_kind(it.code), it.nodes.empty() ? NodeId() : it.nodes[0].node,
                        std::string_view(it.message));
    });
    for (Problem& problem : found_) {
      const auto& nodes = problem.nodes;
      problem.message = visible(names_of(nodes) + (nodes.empty() ? "" : ": ") + problem.message);
      problem.remedy =
          fmt::format(fmt::runtime(problem.remedy),
                      nodes.size() == 1 ? std::to_string(nodes[0].node.value()) : "NODE");
    }
    return std::move(found_);
  }

 private:
  // finish() puts the names of the nodes before `text`.
  Problem& add(std::string_view code, std::vector<ClusterMember> nodes, std::string text) {
    constexpr ProblemKind kUnknown{.code = "",
                                   .severity = "warning",
                                   .state = "",
                                   .remedy = "Upgrade logctl to see the remedy."};
    const ProblemKind kind = find_kind(code) == kProblemKinds.end() ? kUnknown : *find_kind(code);
    return found_.emplace_back(visible(code), kind.severity, std::move(nodes), std::move(text),
                               std::string(kind.remedy));
  }

  // Nodes with the same complaint share one entry.
  void add_shared(std::string_view code, const NodeView& node, const std::string& text) {
    for (Problem& problem : found_) {
      if (problem.code == code && problem.message == text)
        return problem.nodes.push_back(node.member);
    }
    add(code, {node.member}, text);
  }

  [[nodiscard]] bool has(std::string_view code, const NodeView& node) const {
    return std::ranges::any_of(
        found_, [&](const Problem& it) { return it.code == code && blames(it, node.member.node); });
  }
  [[nodiscard]] bool has_network_fault(const NodeView& node) const {
    return has("node_cut_off", node) || has("link_broken", node);
  }

  // Both ends of a link complain of each other. A node that has lost most of its links is the
  // culprit for all of them.
  void add_links() {
    std::map<NodeId, std::set<NodeId>> lost = broken_links(nodes_, groups_);
    const auto member = [this](NodeId id) { return find_node(nodes_, id)->member; };
    while (!lost.empty()) {
      const auto worst = lost.extract(
          std::ranges::max_element(lost, {}, [](const auto& it) { return it.second.size(); }));
      const NodeView& node = *find_node(nodes_, worst.key());
      const std::size_t count = worst.mapped().size();
      const bool cut_off = count > 1 && 2 * count >= nodes_.size();
      std::optional<std::chrono::milliseconds> duration;
      for (const NodeProblem& reported : node.stat->problems) {
        if (!reported.peers.empty()) duration = reported.duration;
      }
      if (cut_off) {
        add("node_cut_off", {node.member},
            fmt::format("it is running, but has no working link to {} of the {} other nodes", count,
                        nodes_.size() - 1))
            .duration = duration;
      }
      for (const NodeId peer : worst.mapped()) {
        lost.at(peer).erase(worst.key());
        if (cut_off) continue;
        add("link_broken", {node.member, member(peer)},
            "both are running, but the link between them does not work")
            .duration = duration;
      }
    }
  }

  void add_membership(const NodeView& node) {
    const ClusterMember& member = node.member;
    const bool drained = member.draining && groups_left(nodes_, groups_, member.node) == 0;
    if (node.stat) {
      if (drained) add("node_drained", {member}, "it is drained, and stores no records");
      if (member.cordoned)
        add("node_cordoned", {member}, "it is cordoned, and leaves leadership to the others");
      return;
    }
    const Error& error = node.stat.error();
    std::string why = error.message();
    if (why.starts_with(member.address + ": ")) why.erase(0, member.address.size() + 2);
    Problem& down = add("node_down", {member}, "not responding: " + why);
    // This may be the console of a node that is cut off.
    const auto responding =
        std::ranges::count_if(nodes_, [](const NodeView& it) { return it.stat.has_value(); });
    if (responding == 1 && nodes_.size() > 2 && error.code() == Errc::kTimeout)
      down.remedy =
          "Check that machine from elsewhere: the only node that responds may itself be cut off.";
    if (error.code() == Errc::kOtherHistory || error.code() == Errc::kNotFound)
      down.remedy = "Check where that address leads, and which data directory logd uses there.";
    if (drained)
      down.remedy = "It is drained. If you have stopped it for good, run 'logctl nodes rm {0}'.";
  }

  void add_reported(const NodeView& node) {
    for (const NodeProblem& reported : node.stat->problems) {
      const std::string& code = reported.code;
      // Either add_links() has covered these, or the peers are down.
      if (code == "node_cut_off" || code == "link_broken") continue;
      // Without a leader, group 0 confirms the metadata of no node.
      if (code == "metadata_stale" && (groups_.empty() || !groups_.front().leader)) continue;
      const bool is_symptom =
          code == "metadata_stale" || code == "node_slow" || code == "node_recovering";
      if (has(code, node) || (is_symptom && has_network_fault(node))) continue;
      // The node that evaluates the rules or measures the load is not at fault for them.
      const bool of_cluster =
          code == "alerts_stopped" || code == "rule_failing" || code.starts_with("too_few_");
      add(code, of_cluster ? std::vector<ClusterMember>() : std::vector{node.member},
          reported.text + (reported.detail.empty() ? "" : ": ") + reported.detail)
          .duration = reported.duration;
    }
    if (node.forwarded && !has_network_fault(node) && !has("node_slow", node))
      add_shared("no_direct_route", node, "reachable from here only through another node");
  }

  void add_settings(const NodeView& node) {
    const NodeStat& stat = *node.stat;
    if (const auto& certificate = stat.certificate;
        certificate && (!certificate->valid || !certificate->error.empty()))
      add_shared(certificate->valid ? "certificate_expiring" : "certificate_invalid", node,
                 certificate->error);
    if (stat.insecure) {
      add("insecure_node", {node.member},
          fmt::format(
              "it serves unauthenticated clients (--insecure); connections without a login: {}",
              stat.connections_without_login));
    }
    const Duration ahead = stat.clock_ahead.value_or(Duration::zero());
    if (std::chrono::abs(ahead) < kSecond || has("clock_skew", node)) return;
    // With two nodes, it is impossible to tell which clock is wrong.
    if (nodes_.size() == 2) {
      add("clock_skew", {nodes_[0].member, nodes_[1].member},
          fmt::format("their clocks are {} apart", clock_difference(ahead)));
    } else {
      add("clock_skew", {node.member},
          fmt::format("its clock is {} those of the other nodes", clock_distance(ahead)));
    }
  }

  [[nodiscard]] std::string voter_name(NodeId id) const {
    const NodeView* const node = find_node(nodes_, id);
    return node == nullptr ? fmt::format("node {} (removed)", id.value()) : name_of(node->member);
  }

  // Returns what a change of the group's members waits for, or an empty text.
  [[nodiscard]] std::string pending_move(const GroupView& group) const {
    // Every non-voting node is a learner of the metadata group.
    for (const NodeId learner :
         group.group == kMetaGroup ? std::vector<NodeId>() : group.learner_nodes) {
      const NodeView* const node = find_node(nodes_, learner);
      if (node == nullptr) continue;
      if (!node->stat) return "the new replica waits for " + voter_name(learner);
      if (is_copying(*node, group)) return "copying the log to " + voter_name(learner);
    }
    for (const NodeId voter : group.voter_nodes) {
      const NodeView* const node = find_node(nodes_, voter);
      if (node != nullptr && !node->member.draining) continue;
      return voter_name(voter) + " keeps its vote until another node can take over";
    }
    return {};
  }

  static bool is_copying(const NodeView& node, const GroupView& group) {
    // The nodes reply at different moments, so a learner can always appear to lag slightly.
    constexpr std::uint64_t kLagMax = 1000;
    const auto own = std::ranges::find(node.stat->groups, group.group, &NodeGroupStat::group);
    return own == node.stat->groups.end() || own->applied == Index(0) ||
           own->applied + kLagMax < group.commit;
  }

  void add_groups() {
    std::map<std::pair<std::string_view, std::string>, std::vector<std::uint32_t>> by_cause;
    for (const GroupView& group : groups_) {
      if (group.starting) continue;
      const std::uint32_t id = group.group.value();
      if (!group.has_quorum()) {
        std::vector<std::string> names;
        names.reserve(group.missing_voters.size());
        for (const NodeId voter : group.missing_voters) names.push_back(voter_name(voter));
        by_cause[{"no_quorum",
                  fmt::format("no quorum without {}, so requests fail", fmt::join(names, " and "))}]
            .push_back(id);
      } else if (!group.leader) {
        by_cause[{"no_leader", "no leader, although a majority is running"}].push_back(id);
      } else if (const std::string move = pending_move(group); !move.empty()) {
        by_cause[{"replica_moving", move}].push_back(id);
      }
    }
    for (const auto& [cause, ids] : by_cause)
      add(cause.first, {}, groups_text(ids) + ": " + cause.second);
    if (by_cause.empty() && spare_nodes(groups_) < 0)
      add("no_leader", {}, "no group is known to have a leader");
  }

  void add_backups() {
    const NodeBackupStat* const newest = newest_backup(nodes_);
    if (newest == nullptr) return;
    // With an interval of seconds, one election would otherwise make a backup overdue.
    const auto is_overdue = [](const NodeBackupStat& it) {
      return it.age > 2 * it.every && it.age > kMinute;
    };
    if (is_overdue(*newest)) {
      add("backup_overdue", {},
          fmt::format("no complete backup in {} for {} (backup.interval = {})", newest->to,
                      in_seconds(newest->age), human_duration(newest->every)));
    }
    std::string missing;
    for (const NodeView& node : nodes_) {
      const NodeBackupStat* const backup = backup_of(node);
      if (backup == nullptr) {
        if (node.stat && !has("backup_failing", node))
          add_shared("backup_failing", node,
                     "backup.url is not set, so no backups run while the metadata leader is there");
        continue;
      }
      if (!backup->missing.empty()) missing = backup->missing;
      if (!backup->error.empty()) {
        add_shared("backup_failing", node, backup->error);
      } else if (is_overdue(*backup) && !is_overdue(*newest) && newest->exists) {
        add_shared("backup_failing", node, "cannot find the newest backup in " + backup->to);
      }
    }
    if (!missing.empty())
      add("backup_incomplete", {}, "the newest backup is incomplete: " + missing);
  }

  void add_upgrade() {
    const FeatureLevels levels = feature_levels(nodes_);
    std::vector<ClusterMember> older;
    for (const NodeView& node : nodes_) {
      if (!node.stat || node.stat->max_feature_level < levels.highest_supported)
        older.push_back(node.member);
      if (!node.stat || node.stat->feature_level == levels.current) continue;
      add("feature_level_behind", {node.member},
          fmt::format("it has not stored feature level {}, and ignores the nodes that have",
                      levels.current.value()));
    }
    if (levels.current >= levels.highest_supported) return;
    add("upgrade_pending", older,
        older.empty() ? fmt::format("the upgrade can still be rolled back; 'logctl cluster "
                                    "finalize' raises the feature level from {} to {}",
                                    levels.current.value(), levels.highest_supported.value())
                      : "not upgraded or down, while an upgrade is in progress");
  }

  const std::vector<NodeView>& nodes_;
  const std::vector<GroupView> groups_ = groups_of(nodes_);
  std::vector<Problem> found_;
};

}  // namespace

std::string Problem::text() const {
  return fmt::format("{} {}{}: {}\n  {}", is_error() ? "ERROR" : "WARNING", code,
                     duration && *duration >= kSecond ? " for " + in_seconds(*duration) : "",
                     message, remedy);
}

std::vector<Problem> find_problems(const std::vector<NodeView>& nodes) {
  ProblemList list(nodes);
  list.add_all();
  return std::move(list).finish();
}

std::vector<Problem> find_storage_problems(const NodeView& node) {
  const std::vector<NodeView> no_others;
  ProblemList list(no_others);
  list.add_storage(node);
  return std::move(list).finish();
}

std::string tolerance_summary(const std::vector<NodeView>& nodes) {
  const std::vector<GroupView> groups = groups_of(nodes);
  const int spare = spare_nodes(groups);
  const std::string count = with_count(nodes.size(), "node");
  if (spare < 0) {
    return count + (std::ranges::any_of(groups, &GroupView::has_quorum)
                        ? ": some groups have no quorum, and refuse appends"
                        : ": too few of them respond, appends are refused");
  }
  if (spare > 0) return fmt::format("{}: can lose {} of them", count, spare);
  const auto stays = [](const NodeView& node) { return !node.member.draining; };
  if (std::ranges::any_of(nodes, [&](const NodeView& node) { return stays(node) && !node.stat; }))
    return count + ": can lose no more";
  const auto staying = std::ranges::count_if(nodes, stays);
  if (staying > 2) return count + ": can lose none at the moment";
  if (staying == 1 && nodes.size() > 1)
    return count + ": can lose none; the cluster is shrinking to one node";
  return fmt::format("{}: can lose none; start {} with 'logd --join HOST:PORT'", count,
                     staying == 1 ? "two more" : "a third");
}

std::string node_state(const NodeView& node, const std::vector<NodeView>& all,
                       const std::vector<Problem>& problems) {
  // See check_identity().
  if (!node.stat && node.stat.error().code() == Errc::kOtherHistory) return "other cluster";
  if (!node.stat && node.stat.error().code() == Errc::kNotFound) return "other node";
  for (const Problem& problem : problems) {
    const auto* const kind = find_kind(problem.code);
    if (kind != kProblemKinds.end() && !kind->state.empty() && blames(problem, node.member.node))
      return std::string(kind->state);
  }
  if (const auto percent = percent_rebuilt(node, all))
    return fmt::format("rebuilding {} %", *percent);
  return node.member.draining ? "draining" : "ok";
}

boost::json::object json_status(const std::vector<NodeView>& nodes,
                                const std::vector<Problem>& problems) {
  namespace json = boost::json;
  json::object out = json_cluster(nodes, groups_of(nodes));
  for (std::size_t i = 0; i < nodes.size(); ++i)
    out["nodes"].at(i).as_object()["state"] = node_state(nodes[i], nodes, problems);
  out["summary"] = tolerance_summary(nodes);
  json::array rows;
  json::array warnings;
  for (const Problem& problem : problems) {
    json::object row = {{"code", problem.code},       {"severity", problem.severity},
                        {"nodes", json::array()},     {"hosts", json::array()},
                        {"message", problem.message}, {"remedy", problem.remedy}};
    for (const ClusterMember& member : problem.nodes) {
      row["nodes"].as_array().emplace_back(member.node.value());
      row["hosts"].as_array().emplace_back(member.address);
    }
    if (const auto duration = problem.duration) row["duration_ms"] = duration->count();
    rows.push_back(std::move(row));
    // Scripts for version 1.0.0 wait for this list to be empty, so it omits mere notices.
    if (problem.is_error() || problem.code == "replica_moving")
      warnings.emplace_back(problem.message);
  }
  out["problems"] = std::move(rows);
  out["warnings"] = std::move(warnings);
  return out;
}

}  // namespace lignum
