// `logctl kubernetes`: the steps of the Helm chart that need the Kubernetes API.

#include <fmt/format.h>
#include <unistd.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <boost/json/object.hpp>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/flag_value.h"
#include "cli/config/kubernetes_api.h"
#include "cli/config/session.h"
#include "cli/config/text_file.h"
#include "cli/output/exit_code.h"
#include "net/client/admin/access_admin.h"
#include "net/client/admin/documents.h"
#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "net/tls/cluster_keys.h"
#include "net/wire/client_credentials.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/text/cluster_settings.h"
#include "storage/text/encoding.h"

namespace lignum::cli {

namespace {

constexpr const char* kKubernetesHelp = R"(
The Helm chart runs these commands in its pods, with their service accounts. 'setup' needs
--token-file, and can be repeated. Secrets and ConfigMaps must exist, and are named NAMESPACE/NAME.

Examples:
  logctl kubernetes zone host-1 /run/zone    # for 'logd --zone-file'
  logctl kubernetes setup --login chart-admin logs/admin-login admin --config-map logs/cluster)";

struct KubernetesOptions {
  std::string node;
  std::string file;
  // Each has a user, a Secret and a permission, which may be empty.
  std::vector<std::array<std::string, 3>> logins;
  std::string config_map;
  std::string disk_limit;
};

Outcome run_kubernetes_zone(Runtime& runtime, const KubernetesOptions& options) {
  constexpr std::string_view kLabel = "topology.kubernetes.io/zone";
  TRY_ASSIGN(api, KubernetesApi::in_pod(runtime.interrupted));
  TRY_ASSIGN(node, api.get("nodes/" + options.node));
  const std::string zone = text_at(node, {"metadata", "labels", kLabel});
  TRY(replace_text_file(options.file, zone + "\n"));
  runtime.terminal.status(zone.empty() ? fmt::format("{} has no label {}", options.node, kLabel)
                                       : fmt::format("{} is in the zone {}", options.node, zone));
  return ExitCode::kOk;
}

Result<std::string> kubernetes_path(std::string_view kind, std::string_view name) {
  const std::size_t slash = name.find('/');
  if (slash == std::string_view::npos)
    return fail(Errc::kInvalidArgument, fmt::format("'{}' is not NAMESPACE/NAME", name));
  return fmt::format("namespaces/{}/{}/{}", name.substr(0, slash), kind, name.substr(slash + 1));
}

// Argo CD renders an upgrade like an installation, so only the cluster can tell whether it is new.
// One without streams has nothing to evict, and its first user records that this step is done.
Result<void> limit_new_cluster(Session& session, const std::string& limit) {
  TRY_ASSIGN(users, session.client.list_users());
  TRY_ASSIGN(streams, session.client.list_streams());
  if (!users.empty() || !streams.empty()) return {};
  const std::string name(kDiskDefaultSetting);
  const auto stored = put_document(session.client, DocumentKind::kSetting, name, {{"value", limit}},
                                   PutMode::kReplace);
  // A cluster at feature level 1 is not new.
  if (!stored && stored.error().code() == Errc::kUnsupported) return {};
  TRY(flag_value("--disk-limit", stored));
  session.terminal.status(fmt::format("the cluster is new, so {} is now {}", name, limit));
  return {};
}

// The Secret decides which key is valid. Its pods therefore keep working after the restore of an
// older backup, and emptying it replaces the key.
Result<void> publish_login(Session& session, const KubernetesApi& api,
                           const net::ClusterKeys& cluster,
                           const std::array<std::string, 3>& login) {
  const auto& [name, secret_name, permission] = login;
  User user{.name = name, .rules = {}, .keys = {}};
  const std::size_t space = std::min(permission.find(' '), permission.size());
  if (!permission.empty())
    user.rules.emplace_back(permission.substr(0, space),
                            std::string(strip(permission.substr(space))));
  TRY_ASSIGN(path, kubernetes_path("secrets", secret_name));
  TRY_ASSIGN(secret, api.get(path));
  std::string key(strip(decode_base64(text_at(secret, {"data", "key"})).value_or("")));
  if (key.empty()) {
    std::array<char, 32> bytes{};
    CHECK(::getentropy(bytes.data(), bytes.size()) == 0);
    key = "lgn_" + encode_base64url({bytes.data(), bytes.size()});
  }
  TRY(flag_value("the Secret " + secret_name, net::check_chosen_key(key)));
  const std::string line = format_connection_string({.user = name,
                                                     .key = key,
                                                     .endpoints = session.global.access.endpoints,
                                                     .cluster_keys = {cluster.public_key()}});
  // With the version, only one of two concurrent runs stores a key.
  TRY(api.patch(
      path, {{"metadata", boost::json::object{{"resourceVersion",
                                               text_at(secret, {"metadata", "resourceVersion"})}}},
             {"stringData", boost::json::object{
                                {"key", key}, {"login", line}, {"ca.pem", cluster.authority()}}}}));
  TRY(flag_value("user " + name, net::put_user_with_keys(session.client, user, {key})));
  session.terminal.status(fmt::format("the Secret {} has the login of user {}", secret_name, name));
  return {};
}

Outcome run_kubernetes_setup(Session& session, const KubernetesOptions& options) {
  if (session.global.access.token.empty())
    return fail(Errc::kInvalidArgument, "setup needs --token-file");
  TRY_ASSIGN(cluster, net::ClusterKeys::derive(session.global.access.token));
  TRY_ASSIGN(api, KubernetesApi::in_pod(session.interrupted));
  if (!options.disk_limit.empty()) TRY(limit_new_cluster(session, options.disk_limit));
  for (const auto& login : options.logins) TRY(publish_login(session, api, *cluster, login));
  if (options.config_map.empty()) return ExitCode::kOk;
  TRY_ASSIGN(path, kubernetes_path("configmaps", options.config_map));
  TRY(api.patch(path, {{"data", boost::json::object{{"cluster-key", cluster->public_key()},
                                                    {"ca.pem", cluster->authority()}}}}));
  return ExitCode::kOk;
}

class KubernetesCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App& parent = *app.add_subcommand("kubernetes", "Run a step of the Helm chart in a pod");
    parent.require_subcommand(1)->footer(kKubernetesHelp);
    CLI::App& zone =
        *parent.add_subcommand("zone", "Write the zone of a Kubernetes node to a file");
    zone.add_option("NODE", options_.node, "The name of the node")->required();
    zone.add_option("FILE", options_.file, "The file")->required();
    CLI::App& setup =
        *parent.add_subcommand("setup", "Create users, and store their logins in Secrets");
    setup.add_option("--login", options_.logins,
                     "A user, its Secret and its permission; repeatable");
    setup.add_option("--config-map", options_.config_map,
                     "Store the cluster's public key and CA certificate here");
    setup.add_option("--disk-limit", options_.disk_limit,
                     "Set limits.disk_default if there are no users and streams");
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime /*now*/) const override {
    if (parsed.got_subcommand("setup")) return with_client(run_kubernetes_setup, options_);
    return [options = options_](Runtime& runtime) { return run_kubernetes_zone(runtime, options); };
  }

 private:
  KubernetesOptions options_;
};

}  // namespace

std::unique_ptr<Command> make_kubernetes_command() { return std::make_unique<KubernetesCommand>(); }

}  // namespace lignum::cli
