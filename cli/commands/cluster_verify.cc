#include "cli/commands/cluster_verify.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/cluster_view.h"
#include "net/client/client.h"
#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/sleep.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

void ShardComparison::add(NodeId node, const ShardHead& head) {
  start_ = std::max(start_, head.start);
  heads_[head.next][node] = head.chain;
  if (heads_.size() > kOffsetsMax) heads_.erase(heads_.begin());
}

std::optional<std::uint64_t> ShardComparison::common_records(
    const std::vector<NodeId>& nodes) const {
  if (difference()) return std::nullopt;
  std::optional<Offset> common;
  for (const NodeId node : nodes) {
    // The newest offset at which this node can be compared with the first one.
    const auto shared = std::ranges::find_if(heads_ | std::views::reverse, [&](const auto& at) {
      return at.second.contains(node) && at.second.contains(nodes.front());
    });
    if (shared == heads_.rend()) return std::nullopt;
    common = std::min(common.value_or(shared->first), shared->first);
  }
  const Offset end = common.value_or(start_);
  return end > start_ ? end - start_ : 0;
}

std::size_t ShardComparison::Difference::nodes() const {
  std::size_t count = 0;
  for (const std::vector<NodeId>& group : groups) count += group.size();
  return count;
}

std::optional<ShardComparison::Difference> ShardComparison::difference() const {
  std::optional<Difference> widest;
  for (const auto& [offset, chains] : heads_) {
    std::map<std::string, std::vector<NodeId>> groups;
    for (const auto& [node, chain] : chains) groups[chain].push_back(node);
    if (groups.size() < 2 || (widest && widest->nodes() >= chains.size())) continue;
    widest = Difference{.below = offset, .groups = {}};
    for (auto& group : groups | std::views::values) widest->groups.push_back(std::move(group));
    // In the order of their first nodes.
    std::ranges::sort(widest->groups);
  }
  return widest;
}

namespace {

using std::chrono::steady_clock;

// The pause between rounds. It is short because, under load, nodes report a common offset only by
// chance.
constexpr std::chrono::milliseconds kPause{5};

struct OpenShard {
  ShardComparison comparison;
  // The latest report of each node, in human-readable form.
  std::map<NodeId, std::string> reports;
  // Nodes that have no replica of the shard.
  std::set<NodeId> without;
};

// A stream with shards that could not be compared yet.
struct OpenStream {
  StreamDescription stream;
  // By stored number: each section of a moved shard is compared on its own.
  std::map<ShardNumber, OpenShard> shards;
  // The shards that have a verdict.
  std::set<ShardNumber> closed{};
  // All nodes report that the stream no longer exists.
  bool deleted = false;
};

std::string report_of(const StreamDescription::Shard& shard) {
  return shard.unavailable ? shard.unavailable->message()
                           : fmt::format("at offset {}", shard.next.value());
}

class Checker {
 public:
  explicit Checker(const ReplicaCheckOptions& options) : nodes_(options.nodes) {
    for (const StreamDescription& stream : options.streams) {
      OpenStream open{.stream = stream, .shards = {}};
      for (const auto& shard : stream.shards) open.shards[shard.number];
      open_.push_back(std::move(open));
    }
  }

  // Queries all nodes once. Returns true if nothing is left to compare.
  bool run_round() {
    for (OpenStream& open : open_) {
      ask(open);
      settle(open);
    }
    std::erase_if(open_,
                  [](const OpenStream& open) { return open.deleted || open.shards.empty(); });
    return open_.empty() || nodes_.empty();
  }

  ReplicaCheck take_result() {
    for (const OpenStream& open : open_) {
      for (const auto& [number, shard] : open.shards) {
        std::vector<std::string> reports;
        reports.reserve(shard.reports.size());
        for (const auto& [node, report] : shard.reports) {
          reports.push_back(fmt::format("node {}: {}", node.value(), report));
        }
        add({.stream = open.stream.name,
             .shard = number,
             .records = std::nullopt,
             .difference = shard.comparison.difference(),
             .reports = fmt::format("{}", fmt::join(reports, "; "))});
      }
    }
    for (ShardVerdict& verdict : verdicts_ | std::views::values) {
      result_.shards.push_back(std::move(verdict));
    }
    return std::move(result_);
  }

 private:
  void ask(OpenStream& open) {
    std::size_t missing = 0;
    std::set<ShardNumber> listed;
    for (auto node = nodes_.begin(); node != nodes_.end();) {
      const auto described = node->second->describe_sections(open.stream.name);
      if (!described && described.error().code() != Errc::kNotFound) {
        result_.lost.emplace(node->first, described.error());
        node = nodes_.erase(node);
        continue;
      }
      // A new stream may have the name of a deleted one.
      if (!described || described->id != open.stream.id) {
        ++missing;
      } else {
        take(node->first, *described, open);
        for (const auto& shard : described->shards) listed.insert(shard.number);
      }
      ++node;
    }
    open.deleted = !nodes_.empty() && missing == nodes_.size();
    if (listed.empty()) return;
    // The records of these sections have been deleted.
    std::erase_if(open.shards, [&](const auto& entry) { return !listed.contains(entry.first); });
  }

  static void take(NodeId node, const StreamDescription& described, OpenStream& open) {
    for (const auto& shard : described.shards) {
      if (open.closed.contains(shard.number)) continue;
      const auto found = open.shards.try_emplace(shard.number).first;
      if (shard.elsewhere) {
        found->second.without.insert(node);
        continue;
      }
      found->second.without.erase(node);
      found->second.reports[node] = report_of(shard);
      if (shard.unavailable) continue;
      found->second.comparison.add(
          node, {.start = shard.start, .next = shard.next, .chain = shard.chain});
    }
  }

  // Closes the shards whose replicas have all been compared.
  void settle(OpenStream& open) {
    if (nodes_.empty()) return;
    std::erase_if(open.shards, [&](const auto& entry) {
      const auto& [number, shard] = entry;
      std::vector<NodeId> nodes;
      for (const auto& [node, client] : nodes_) {
        if (!shard.without.contains(node)) nodes.push_back(node);
      }
      if (nodes.empty()) return false;
      const auto records = shard.comparison.common_records(nodes);
      const auto difference = shard.comparison.difference();
      if (!records && !(difference && difference->nodes() == nodes.size())) return false;
      add({.stream = open.stream.name,
           .shard = number,
           .records = records,
           .difference = difference,
           .reports = {}});
      open.closed.insert(number);
      return true;
    });
  }

  // Adds the verdict of a section to that of its shard.
  void add(ShardVerdict section) {
    section.shard = net::shard_of({.stream = {}, .shard = section.shard}).shard;
    const auto [found, first] = verdicts_.try_emplace({section.stream, section.shard}, section);
    if (first) return;
    ShardVerdict& shard = found->second;
    shard.records = shard.records && section.records
                        ? std::optional(*shard.records + *section.records)
                        : std::nullopt;
    if (!shard.difference) shard.difference = std::move(section.difference);
    if (shard.reports.empty()) shard.reports = std::move(section.reports);
  }

  // The nodes that still respond.
  std::map<NodeId, Client*> nodes_;
  std::vector<OpenStream> open_;
  std::map<std::pair<std::string, ShardNumber>, ShardVerdict> verdicts_;
  ReplicaCheck result_;
};

}  // namespace

ReplicaCheck check_replicas(const ReplicaCheckOptions& options) {
  Checker checker(options);
  // The first round asks about every stream, which can take longer than the timeout. If it counted,
  // a busy shard would get no second chance to be seen at a common offset.
  bool done = checker.run_round();
  const auto end = steady_clock::now() + options.timeout;
  while (!done && !options.interrupted && steady_clock::now() < end) {
    interruptible_sleep(kPause);
    done = checker.run_round();
  }
  return checker.take_result();
}

namespace {

// `logctl verify --cluster` checks that all replicas have the same records.

namespace json = boost::json;

std::string counted_regular(std::uint64_t count, const char* noun) {
  return fmt::format("{} {}{}", grouped(count), noun, count == 1 ? "" : "s");
}

// The totals of a check.
struct Summary {
  std::size_t nodes = 0;
  // Nodes that were unreachable for all or part of the check.
  std::size_t unreachable = 0;
  std::size_t shards = 0;
  std::size_t agreeing = 0;
  std::size_t differing = 0;
  std::uint64_t records = 0;

  [[nodiscard]] bool complete() const { return unreachable == 0 && agreeing + differing == shards; }
};

Summary summary_of(const ReplicaCheck& check, std::size_t members) {
  Summary summary{.nodes = members - check.lost.size(),
                  .unreachable = check.lost.size(),
                  .shards = check.shards.size()};
  for (const ShardVerdict& shard : check.shards) {
    if (shard.records) {
      ++summary.agreeing;
      summary.records += *shard.records;
    }
    if (shard.difference) ++summary.differing;
  }
  return summary;
}

std::string verdict(const Summary& summary) {
  if (summary.differing != 0) {
    return fmt::format("REPLICAS DIFFER in {} of {}", summary.differing,
                       counted_regular(summary.shards, "shard"));
  }
  const std::string what = fmt::format("{}, {}", counted_regular(summary.agreeing, "shard"),
                                       counted_regular(summary.records, "record"));
  std::string text =
      summary.nodes == 1
          ? fmt::format("only 1 node responds, with {}: there is nothing to compare", what)
          : fmt::format("{} nodes agree on {}", summary.nodes, what);
  if (summary.agreeing != summary.shards) {
    text += fmt::format("; {} could not be compared",
                        counted_regular(summary.shards - summary.agreeing, "shard"));
  }
  return text;
}

std::string difference_text(const ShardComparison::Difference& difference) {
  std::string text = fmt::format("records below offset {} differ:", difference.below.value());
  const char* separator = " ";
  for (const std::vector<NodeId>& group : difference.groups) {
    text += separator + std::string(group.size() == 1 ? "node" : "nodes");
    for (const NodeId node : group) text += fmt::format(" {}", node.value());
    separator = " against ";
  }
  return text;
}

void print_text(Terminal& terminal, const ReplicaCheck& check, const Summary& summary) {
  for (const auto& [node, error] : check.lost) {
    terminal.data(
        fmt::format("node {} does not respond: {}\n", node.value(), visible(error.message())));
  }
  for (const ShardVerdict& shard : check.shards) {
    if (shard.records) continue;
    const std::string what = shard.difference
                                 ? difference_text(*shard.difference)
                                 : fmt::format("could not be compared ({})", shard.reports);
    terminal.data(fmt::format("{}/{}: {}\n", shard.stream, shard.shard.value(), visible(what)));
  }
  terminal.status(verdict(summary));
}

json::object json_verdict(const ShardVerdict& shard) {
  json::object out;
  out["stream"] = shard.stream;
  out["shard"] = shard.shard.value();
  out["compared"] = shard.difference.has_value();
  if (!shard.difference) {
    out["error"] = shard.reports;
    return out;
  }
  out["differs_below"] = shard.difference->below.value();
  json::array groups;
  for (const std::vector<NodeId>& group : shard.difference->groups) {
    json::array nodes;
    for (const NodeId node : group) nodes.emplace_back(node.value());
    groups.push_back(std::move(nodes));
  }
  out["node_sets"] = std::move(groups);
  return out;
}

void print_json(Terminal& terminal, const ReplicaCheck& check, const Summary& summary) {
  for (const ShardVerdict& shard : check.shards) {
    if (!shard.records) terminal.data(json::serialize(json_verdict(shard)) + "\n");
  }
  json::array unreachable;
  for (const auto& [node, error] : check.lost) unreachable.emplace_back(node.value());
  json::object out;
  out["agree"] = summary.differing == 0 && summary.complete();
  out["node_count"] = summary.nodes;
  out["unreachable"] = std::move(unreachable);
  out["shard_count"] = summary.shards;
  out["agreeing"] = summary.agreeing;
  out["differing"] = summary.differing;
  out["records"] = summary.records;
  terminal.data(json::serialize(out) + "\n");
}

}  // namespace

Outcome run_cluster_verify(Session& session, const ClusterVerifyOptions& options) {
  TRY_ASSIGN(members, session.client.members());
  TRY_ASSIGN(own, session.client.stat());
  TRY_ASSIGN(streams, session.client.list_streams());
  std::vector<std::unique_ptr<Client>> clients;
  std::map<NodeId, Client*> nodes;
  std::map<NodeId, Error> unreachable;
  auto all = connect_to_all(members, own.cluster_id, session.global.access.client());
  for (std::size_t i = 0; i < members.size(); ++i) {
    const ClusterMember& member = members[i];
    Result<MemberClient>& connected = all[i];
    if (connected) {
      nodes.emplace(member.node, connected->client.get());
      clients.push_back(std::move(connected->client));
    } else {
      unreachable.emplace(member.node, connected.error());
    }
  }
  ReplicaCheck check = check_replicas({.nodes = std::move(nodes),
                                       .streams = std::move(streams),
                                       .timeout = session.global.timeout,
                                       .interrupted = session.interrupted});
  check.lost.merge(unreachable);
  if (session.interrupted) return ExitCode::kInterrupted;
  const Summary summary = summary_of(check, members.size());
  if (options.format == ListFormat::kJson) {
    print_json(session.terminal, check, summary);
  } else {
    print_text(session.terminal, check, summary);
  }
  if (summary.differing != 0) return ExitCode::kLocal;
  return summary.complete() ? ExitCode::kOk : ExitCode::kUnavailable;
}

}  // namespace lignum::cli
