// `logctl status` and `logctl cluster`: show and watch the state of all nodes, and handle the
// cluster keys.

#include "cli/commands/cluster_changes.h"

#include <fmt/format.h>
#include <unistd.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/commands/cluster_finalize.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/nodes.h"
#include "cli/config/cluster_access.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/config/text_file.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/cluster_view.h"
#include "net/client/admin/problems.h"
#include "net/client/client.h"
#include "net/tls/cluster_keys.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/io/sleep.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kStatusHelp = R"(
Queries every node, and lists each problem with its remedy. It needs no quorum, and waits at most
two seconds for a silent node. docs/operating/troubleshooting.md explains each code. Only
administrators see the names of users, streams, rules and receivers. LAG is the number of committed
entries that a node lacks.

Exit status 10 means that there is an error, or that the endpoints belong to different clusters.
Warnings do not change the exit status.

Examples:
  logctl status
  logctl status -o json | jq -r '.problems[].code')";

constexpr const char* kClusterHelp = R"(
Nodes do not disclose the cluster token. Copy the file 'token' from the data directory of a node,
such as /var/lib/lignum/token. A node on another machine needs it to join:
'logd --join HOST:PORT --token-file token'.

Examples:
  logctl cluster status
  logctl cluster watch                  # a line for each change
  logctl cluster status -o json | jq .failure_tolerance
  sudo logctl --token-file /var/lib/lignum/token cluster certificate > ca.pem)";

constexpr const char* kCreateTokenHelp = R"(
Writes 32 random bytes as hexadecimal text to a file that only its owner can read. Give every node
a copy, with 'logd --peers ... --token-file FILE'.)";

constexpr const char* kFinalizeHelp = R"(
After an upgrade, the nodes keep writing the formats of the previous version, so that each of them
can go back. This command enables the new formats and the features that need them. It cannot be
undone: older versions refuse the data directories and later backups. Every node must respond and
run the new version.

Examples:
  logctl cluster finalize --dry-run
  logctl cluster finalize --yes)";

struct ClusterStatusOptions {
  ListFormat format = ListFormat::kTable;
  // Refreshes the status until interrupted.
  bool watch = false;
};

struct ClusterWatchOptions {
  ListFormat format = ListFormat::kTable;
};

// The credentials that are derived from the cluster token.
enum class ClusterKey : std::uint8_t { kCertificate, kPublicKey };

struct ClusterKeyOptions {
  ClusterKey what = ClusterKey::kCertificate;
};

// Waits for changes in a cluster.
//
// A node reports changes to nodes and streams immediately. Leaders are not part of the cluster
// metadata, and a node that is down reports nothing, so the caller must also poll all nodes once
// per second.
class ChangeWait {
 public:
  // The arguments are as in net/client/admin/cluster_view.h.
  ChangeWait(std::string cluster_id, ClientOptions access)
      : cluster_id_(std::move(cluster_id)), access_(std::move(access)) {}

  // Blocks until nodes or streams have changed since the last call, for at most one second. Returns
  // a client that can list them, or an error if no node responds. The first call returns
  // immediately.
  [[nodiscard]] Result<std::unique_ptr<Client>> next(const std::vector<ClusterMember>& members);

 private:
  const std::string cluster_id_;
  const ClientOptions access_;
  Epoch known_;
};

using std::chrono::milliseconds;
using std::chrono::steady_clock;

constexpr milliseconds kChangeWaitMax{1'000};
// Changes come in bursts, for example when a script creates streams.
constexpr milliseconds kChangeBurst{100};

Result<std::unique_ptr<Client>> ChangeWait::next(const std::vector<ClusterMember>& members) {
  const auto end = steady_clock::now() + kChangeWaitMax;
  auto client = connect_to_any(members, cluster_id_, access_, kChangeWaitMax);
  const Result<Epoch> epoch =
      client ? (*client)->wait_for_change(known_) : std::unexpected(client.error());
  if (epoch && std::exchange(known_, *epoch) != *epoch) {
    interruptible_sleep(kChangeBurst);
    return client;
  }
  // Nodes that are down or overloaded do not wait.
  const auto rest = std::chrono::duration_cast<milliseconds>(end - steady_clock::now());
  if (rest.count() > 0) interruptible_sleep(rest);
  return client;
}

ClusterChange node_change(std::string_view kind, NodeId node, std::string_view what) {
  return {.kind = kind, .text = fmt::format("node {} {}", node.value(), what), .node = node};
}

ClusterChange stream_change(std::string_view kind, const std::string& name, std::string_view what) {
  return {.kind = kind, .text = fmt::format("stream {} {}", name, what), .stream = name};
}

}  // namespace

std::vector<ClusterChange> ClusterChanges::update(const std::vector<NodeView>& nodes,
                                                  const std::vector<StreamDescription>& streams) {
  found_.clear();
  update_nodes(nodes);
  update_leaders(groups_of(nodes));
  update_streams(streams);
  if (std::exchange(first_, false)) {
    std::erase_if(found_,
                  [](const ClusterChange& each) { return each.kind != "node_unreachable"; });
  }
  return std::exchange(found_, {});
}

void ClusterChanges::update_nodes(const std::vector<NodeView>& nodes) {
  std::map<NodeId, bool> now;
  for (const NodeView& node : nodes) {
    const NodeId id = node.member.node;
    const bool reachable = node.stat.has_value();
    const auto before = nodes_.find(id);
    // A joining node becomes a member before it responds to requests.
    if (before == nodes_.end() && !reachable && !first_) continue;
    now[id] = reachable;
    if (before == nodes_.end() && reachable) {
      found_.push_back(node_change("node_joined", id, "joined"));
    } else if (reachable && !before->second) {
      found_.push_back(node_change("node_reachable", id, "is reachable again"));
    } else if (!reachable && (before == nodes_.end() || before->second)) {
      found_.push_back(node_change("node_unreachable", id, "does not respond"));
    }
  }
  for (const auto& [id, reachable] : nodes_) {
    if (!now.contains(id)) found_.push_back(node_change("node_removed", id, "was removed"));
  }
  nodes_ = std::move(now);
}

void ClusterChanges::update_leaders(const std::vector<GroupView>& groups) {
  for (const GroupView& group : groups) {
    if (!group.leader) continue;
    const auto [known, added] = leaders_.try_emplace(group.group, *group.leader);
    if (!added && known->second == *group.leader) continue;
    known->second = *group.leader;
    found_.push_back(
        {.kind = "leader_changed",
         .text = fmt::format("node {} leads group {}", group.leader->value(), group.group.value()),
         .node = group.leader,
         .group = group.group});
  }
}

void ClusterChanges::update_streams(const std::vector<StreamDescription>& streams) {
  std::map<StreamId, std::string> now;
  for (const StreamDescription& stream : streams) now.emplace(stream.id, stream.name);
  for (const auto& [id, name] : streams_) {
    if (!now.contains(id)) found_.push_back(stream_change("stream_deleted", name, "was deleted"));
  }
  for (const auto& [id, name] : now) {
    if (!streams_.contains(id)) {
      found_.push_back(stream_change("stream_created", name, "was created"));
    }
  }
  streams_ = std::move(now);
}

namespace {

std::string status_text(const std::vector<NodeView>& nodes, const std::vector<Problem>& problems) {
  std::string text = tolerance_summary(nodes) + "\n";
  if (const NodeBackupStat* const newest = newest_backup(nodes)) {
    const std::string age = human_duration(std::chrono::floor<std::chrono::seconds>(newest->age));
    text += newest->exists ? fmt::format("backup: the newest complete backup is {} old, in {}\n",
                                         age, newest->to)
                           : fmt::format("backup: no complete backup yet in {}\n", newest->to);
  }
  for (const NodeView& node : nodes) {
    const NodeBackupStat* const backup = backup_of(node);
    if (backup == nullptr || backup->progress.empty()) continue;
    text += fmt::format("backup: node {} is running a backup: {}\n", node.member.node.value(),
                        backup->progress);
  }
  const auto starting = std::ranges::count_if(groups_of(nodes), &GroupView::starting);
  if (starting > 0) text += fmt::format("{} new groups are starting\n", starting);
  for (const Problem& problem : problems) text += "\n" + problem.text();
  if (!problems.empty()) text += "\nSee docs/operating/troubleshooting.md for each code.\n";
  return text + "\n" + nodes_table(nodes, problems);
}

ExitCode show_status(const Session& session, const std::vector<ClusterMember>& members,
                     std::string_view cluster_id, ListFormat format) {
  constexpr milliseconds kSettle{300};
  const ClientOptions access = session.global.access.client();
  // The other endpoints are queried too, in case they belong to another cluster. A single endpoint
  // is the one that listed the members.
  std::vector<ClusterMember> targets = members;
  for (const std::string& endpoint : access.endpoints) {
    if (access.endpoints.size() > 1 &&
        std::ranges::count(members, endpoint, &ClusterMember::address) == 0)
      targets.push_back({.node = {}, .address = endpoint, .zone = {}});
  }
  const auto began = steady_clock::now();
  std::vector<NodeView> nodes = query_all_nodes(targets, cluster_id, access);
  bool healthy = true;
  for (; nodes.size() > members.size(); nodes.pop_back()) {
    const Result<NodeStat>& stat = nodes.back().stat;
    if (stat || stat.error().code() != Errc::kOtherHistory) continue;
    session.terminal.status("warning: the endpoints belong to different clusters: " +
                            stat.error().message());
    healthy = false;
  }
  std::vector<Problem> problems = find_problems(nodes);
  // The nodes reply at different moments, so a group that is starting or changing its leader can
  // seem to have none. If no fault is listed before that, and there is time, look again.
  const std::string first = problems.empty() ? "" : problems.front().code;
  if ((first == "no_quorum" || first == "no_leader") && steady_clock::now() < began + kSecond) {
    interruptible_sleep(kSettle);
    nodes = query_all_nodes(members, cluster_id, access);
    problems = find_problems(nodes);
  }
  session.terminal.data(format == ListFormat::kJson
                            ? boost::json::serialize(json_status(nodes, problems)) + "\n"
                            : status_text(nodes, problems));
  return healthy && std::ranges::none_of(problems, &Problem::is_error) ? ExitCode::kOk
                                                                       : ExitCode::kUnhealthy;
}

Outcome run_cluster_status(Session& session, const ClusterStatusOptions& options) {
  TRY_ASSIGN(members, session.client.members());
  TRY_ASSIGN(own, session.client.stat());
  if (!options.watch) return show_status(session, members, own.cluster_id, options.format);
  ChangeWait wait(own.cluster_id, session.global.access.client());
  while (!session.interrupted) {
    // Clears the screen.
    if (session.terminal.data_is_tty()) session.terminal.data("\033[H\033[2J");
    show_status(session, members, own.cluster_id, options.format);
    session.terminal.flush();
    // If no node responds, the last known members are kept.
    const auto client = wait.next(members);
    if (!client) continue;
    if (auto now = (*client)->members()) members = *std::move(now);
  }
  return ExitCode::kInterrupted;
}

// `logctl cluster watch`: a line for each change in the cluster.

namespace json = boost::json;

void print(const Session& session, const ClusterChange& change, ListFormat format) {
  Terminal& terminal = session.terminal;
  const WallTime now = std::chrono::time_point_cast<Duration>(std::chrono::system_clock::now());
  if (format != ListFormat::kJson) {
    terminal.data(fmt::format("{} {}\n", short_time(now, session.global.zone), change.text));
    return;
  }
  json::object out;
  out["time"] = rfc3339(now, Zone::kUtc);
  out["change"] = change.kind;
  if (change.node) out["node"] = change.node->value();
  if (change.group) out["group"] = change.group->value();
  if (change.stream) out["stream"] = *change.stream;
  terminal.data(json::serialize(out) + "\n");
}

Outcome run_cluster_watch(Session& session, const ClusterWatchOptions& options) {
  TRY_ASSIGN(members, session.client.members());
  TRY_ASSIGN(own, session.client.stat());
  TRY_ASSIGN(streams, session.client.list_known_streams());
  session.terminal.status(
      fmt::format("watching {}; press Ctrl-C to stop", with_count(members.size(), "node")));
  if (!streams.empty() && streams.front().unconfirmed)
    session.terminal.status("the list of streams may be out of date");
  ClusterChanges changes;
  const ClientOptions access = session.global.access.client();
  ChangeWait wait(own.cluster_id, access);
  while (!session.interrupted) {
    const std::vector<NodeView> nodes = query_all_nodes(members, own.cluster_id, access);
    for (const ClusterChange& change : changes.update(nodes, streams)) {
      print(session, change, options.format);
    }
    session.terminal.flush();
    // If no node responds, the last known members and streams are kept.
    const auto client = wait.next(members);
    if (!client) continue;
    if (auto now = (*client)->members()) members = *std::move(now);
    if (auto now = (*client)->list_known_streams()) streams = *std::move(now);
  }
  return ExitCode::kInterrupted;
}

// Needs --token-file: every holder of the token computes the same keys, without a node.
Result<ExitCode> run_cluster_key(Terminal& terminal, const AccessFlags& flags,
                                 const ClusterKeyOptions& options) {
  if (!flags.token_file) {
    return fail(Errc::kInvalidArgument,
                "add --token-file: the key is derived from the file 'token' in the data directory "
                "of a node, such as /var/lib/lignum/token");
  }
  AccessFlags token;
  token.token_file = flags.token_file;
  TRY_ASSIGN(access, choose_access(token, std::nullopt));
  TRY_ASSIGN(keys, flag_value("--token-file", net::ClusterKeys::derive(access.token)));
  terminal.data(options.what == ClusterKey::kCertificate ? keys->authority()
                                                         : keys->public_key() + "\n");
  return ExitCode::kOk;
}

Action print_cluster_key(ClusterKey what) {
  return [what](Runtime& runtime) {
    return run_cluster_key(runtime.terminal, runtime.global.access_flags, {.what = what});
  };
}

// Keeps an existing token, so that a setup job can run the command before every start.
Outcome run_create_token(Terminal& terminal, const std::string& path) {
  if (path == "-") {
    return fail(Errc::kInvalidArgument, "the token is not printed; specify a file");
  }
  // Reading a pipe would block.
  TRY(require_regular_file(path));
  TRY_ASSIGN(existing, read_text_file(path));
  if (existing.has_value()) {
    if (!net::ClusterKeys::derive(existing.value_or(""))) {
      return fail(
          Errc::kInvalidArgument,
          fmt::format("'{}' exists and is not a cluster token; remove it, or choose another file",
                      path));
    }
    terminal.status(fmt::format("keeping the cluster token in {}", path));
    return ExitCode::kOk;
  }
  std::array<char, 32> bytes{};
  CHECK(::getentropy(bytes.data(), bytes.size()) == 0);
  const std::string token = encode_hex({bytes.data(), bytes.size()});
  TRY(replace_text_file(path, token + "\n", FileReaders::kOwner));
  terminal.status(fmt::format("created a cluster token in {}", path));
  return ExitCode::kOk;
}

class ClusterCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App* cluster = app.add_subcommand(
        "cluster", "Show the state and keys of the cluster, or finalize an upgrade");
    cluster->require_subcommand(1);
    cluster->footer(kClusterHelp);
    for (CLI::App* parent : {&app, cluster}) {
      CLI::App* status = parent->add_subcommand(
          "status", "Show the problems of the cluster, and the state of its nodes");
      status->footer(kStatusHelp);
      status->add_flag("-w,--watch", watch_, "Refresh every second until Ctrl-C");
      status->add_option("-o,--output", output_, "table or json [table]");
    }
    cluster->add_subcommand("watch", "Print a line for each change, until Ctrl-C")
        ->add_option("-o,--output", output_, "table or json [table]");
    CLI::App* finalize = cluster->add_subcommand(
        "finalize", "Complete an upgrade, which ends the option to go back");
    finalize->footer(kFinalizeHelp);
    finalize->add_flag("--dry-run", finalize_.dry_run, "Only print what would be done");
    finalize->add_flag("-y,--yes", finalize_.yes, "Do not ask for confirmation");
    cluster->add_subcommand("certificate", "Print the CA certificate, for curl --cacert ca.pem");
    cluster->add_subcommand("key", "Print the public key used in connection strings");
    cluster->add_subcommand("create-token", "Write the token for a new cluster to a file")
        ->footer(kCreateTokenHelp)
        ->add_option("FILE", token_path_, "The file; an existing token is kept")
        ->required();
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime /*now*/) const override {
    TRY_ASSIGN(format, parse_list_format(output_));
    const auto chosen = parsed.get_subcommands();
    const std::string& name = (chosen.empty() ? &parsed : chosen.front())->get_name();
    if (name == "watch")
      return with_client(run_cluster_watch, ClusterWatchOptions{.format = format});
    if (name == "finalize") return with_client(run_cluster_finalize, finalize_);
    if (name == "create-token") {
      return [path = token_path_](Runtime& runtime) {
        return run_create_token(runtime.terminal, path);
      };
    }
    if (name == "certificate") return print_cluster_key(ClusterKey::kCertificate);
    if (name == "key") return print_cluster_key(ClusterKey::kPublicKey);
    return with_client(run_cluster_status, ClusterStatusOptions{.format = format, .watch = watch_});
  }

 private:
  std::string output_ = "table";
  bool watch_ = false;
  std::string token_path_;
  FinalizeOptions finalize_;
};

}  // namespace

std::unique_ptr<Command> make_cluster_command() { return std::make_unique<ClusterCommand>(); }

}  // namespace lignum::cli
