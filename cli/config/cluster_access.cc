#include "cli/config/cluster_access.h"

#include <fmt/format.h>

#include <expected>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "cli/config/contexts.h"
#include "cli/config/flag_value.h"
#include "cli/config/text_file.h"
#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"

namespace lignum::cli {

namespace {

Result<std::string> read_secret(const std::string& path) {
  TRY_ASSIGN(text, read_text_file(path));
  if (text) return *std::move(text);
  return fail(Errc::kNotFound, fmt::format("there is no file '{}'", path));
}

// Reads a token from a file and strips trailing whitespace.
Result<std::string> read_token(const std::string& path) {
  auto text = read_secret(path);
  if (!text) {
    const std::string& why = text.error().message();
    if (!why.contains("Permission denied")) return text;
    return fail(text.error().code(), why + "; only the user who runs logd may read it: try sudo");
  }
  text->erase(text->find_last_not_of(" \t\r\n") + 1);
  if (!text->empty()) return text;
  return fail(Errc::kInvalidArgument, fmt::format("'{}' is empty", path));
}

// Sets only what is still unset, because sources with higher precedence were applied earlier.
void add_login(ClusterAccess& access, ConnectionString login, std::string source) {
  std::vector<std::string> endpoints = std::exchange(login.endpoints, {});
  if (access.endpoints.empty()) access.endpoints = std::move(endpoints);
  if (access.identifies()) return;
  access.login = std::move(login);
  access.source = std::move(source);
}

Result<void> add_jwt_file(ClusterAccess& access, const std::string& path,
                          const AccessFlags& flags) {
  if (!flags.cluster_key) {
    return fail(Errc::kInvalidArgument,
                "a JWT needs --cluster-key or LOGCTL_CLUSTER_KEY, so that it is sent only to the "
                "cluster; 'logctl sso ls' shows the key");
  }
  access.jwt_file = path;
  access.cluster_keys = *flags.cluster_key;
  access.source = fmt::format("the JWT in {}", path);
  return {};
}

Result<ClusterAccess> access_by_flags(const AccessFlags& flags) {
  ClusterAccess access{.endpoints = flags.endpoints.value_or(std::vector<std::string>()),
                       .login = std::nullopt,
                       .token = {},
                       .insecure = flags.insecure,
                       .source = {},
                       .warning = {}};
  if (flags.token_file && flags.login_file) {
    return fail(Errc::kInvalidArgument, "use either --token-file or --login-file");
  }
  if (flags.jwt_file && (flags.token_file || flags.login_file)) {
    return fail(Errc::kInvalidArgument, "--jwt-file excludes --token-file and --login-file");
  }
  if (flags.jwt_file) TRY(add_jwt_file(access, *flags.jwt_file, flags));
  if (flags.token_file) {
    TRY_ASSIGN(token, flag_value("--token-file", read_token(*flags.token_file)));
    access.token = std::move(token);
    access.source = "the token of --token-file";
  }
  if (flags.login_file) {
    TRY_ASSIGN(login, flag_value("--login-file", read_login_file(*flags.login_file)));
    add_login(access, std::move(login), "the login of --login-file");
  }
  return access;
}

Result<void> add_variables(const AccessFlags& flags, ClusterAccess& access) {
  if (access.endpoints.empty() && flags.environment_endpoints) {
    TRY_ASSIGN(endpoints,
               flag_value("LOGCTL_ENDPOINTS", parse_endpoints(*flags.environment_endpoints)));
    access.endpoints = std::move(endpoints);
  }
  if (!access.identifies() && flags.environment_login) {
    TRY_ASSIGN(login,
               flag_value("LOGCTL_LOGIN", parse_connection_string(*flags.environment_login)));
    add_login(access, std::move(login), "the login of LOGCTL_LOGIN");
  }
  if (!access.identifies() && flags.environment_jwt_file) {
    TRY(add_jwt_file(access, *flags.environment_jwt_file, flags));
  }
  return {};
}

Result<void> add_context(const AccessFlags& flags, const std::optional<std::string>& config,
                         ClusterAccess& access) {
  TRY_ASSIGN(contexts, load_contexts(config));
  const auto& given = flags.context ? flags.context : flags.environment_context;
  const auto& name = given ? given : contexts.current;
  if (!name) return {};
  TRY_ASSIGN(context, find_context(contexts, *name));
  if (access.endpoints.empty()) access.endpoints = context.endpoints;
  if (!config || !context.login || access.identifies()) return {};
  add_login(access, *context.login, fmt::format("the login of context '{}'", *name));
  if (is_readable_by_others(*config)) {
    access.warning =
        fmt::format("other users can read the keys in {0}; run: chmod 600 {0}", *config);
  }
  return {};
}

}  // namespace

ClientOptions ClusterAccess::client() const {
  ClientOptions options{.endpoints = endpoints,
                        .login = login ? format_connection_string(*login) : std::string(),
                        .token = token,
                        .jwt_file = jwt_file,
                        .cluster_keys = cluster_keys,
                        .insecure = insecure,
                        .name = "logctl " LIGNUM_VERSION};
  return options;
}

Result<ClusterAccess> choose_access(const AccessFlags& flags,
                                    const std::optional<std::string>& config) {
  TRY_ASSIGN(access, access_by_flags(flags));
  if (!flags.context) TRY(add_variables(flags, access));
  if (const auto added = add_context(flags, config, access); !added) {
    if (flags.context || access.endpoints.empty()) return std::unexpected(added.error());
    if (!access.identifies()) access.source = "no login was read: " + added.error().message();
  }
  if (access.endpoints.empty()) access.endpoints.emplace_back(kDefaultEndpoint);
  return access;
}

Result<ConnectionString> read_login_file(const std::string& path) {
  TRY_ASSIGN(text, read_secret(path));
  return parse_connection_string(text);
}

}  // namespace lignum::cli
