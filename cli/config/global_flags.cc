#include "cli/config/global_flags.h"

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <cstdlib>
#include <optional>
#include <string>
#include <utility>

#include "cli/config/cluster_access.h"
#include "cli/config/flag_value.h"
#include "cli/output/terminal.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

std::optional<std::string> variable(const char* name) {
  const char* const value = std::getenv(name);
  if (value == nullptr || *value == '\0') return std::nullopt;
  return value;
}

}  // namespace

Result<AccessFlags> environment_access() {
  AccessFlags flags;
  flags.environment_endpoints = variable("LOGCTL_ENDPOINTS");
  flags.environment_context = variable("LOGCTL_CONTEXT");
  flags.environment_login = variable("LOGCTL_LOGIN");
  flags.environment_jwt_file = variable("LOGCTL_JWT_FILE");
  flags.cluster_key = variable("LOGCTL_CLUSTER_KEY");
  const std::string insecure = variable("LOGCTL_INSECURE").value_or("false");
  flags.insecure = insecure == "true" || insecure == "1";
  if (flags.insecure || insecure == "false" || insecure == "0") return flags;
  return fail(Errc::kInvalidArgument,
              fmt::format("LOGCTL_INSECURE: '{}' is neither true nor false", insecure));
}

// CLI11 can read environment variables itself, but would not distinguish them from flags.
void GlobalFlags::declare(CLI::App& app) {
  app.add_option("-e,--endpoints", endpoints,
                 "HOST:PORT,... of nodes (LOGCTL_ENDPOINTS) [127.0.0.1:7400]");
  app.add_option("--context", context,
                 "A cluster named with 'logctl contexts add' (LOGCTL_CONTEXT)");
  app.add_option("--login-file", login_file,
                 "File with a connection string; overrides the context (LOGCTL_LOGIN: the string)");
  app.add_option("--token-file", token_file,
                 "File with the cluster token, which grants full access");
  app.add_option("--jwt-file", jwt_file,
                 "File with a JWT of one of the cluster's providers (LOGCTL_JWT_FILE)");
  app.add_option("--cluster-key", cluster_key,
                 "The cluster's public key, for --jwt-file and backups (LOGCTL_CLUSTER_KEY)");
  app.add_flag("--insecure", insecure,
               "Allow unencrypted remote connections without a login (LOGCTL_INSECURE)");
  app.add_option("--timeout", timeout,
                 "Fail if no reply arrives within this time (LOGCTL_TIMEOUT) [10s]");
  app.add_option("--color", color, "auto, always or never [auto]");
  app.add_flag("-q,--quiet", quiet, "Suppress status messages on standard error");
  app.add_flag("--utc", utc, "Print times in UTC, and parse times without a zone as UTC");
}

Result<GlobalOptions> GlobalFlags::options() const {
  GlobalOptions global;
  global.quiet = quiet;
  global.zone = utc ? Zone::kUtc : Zone::kLocal;
  TRY_ASSIGN(flags, environment_access());
  global.access_flags = std::move(flags);
  global.access_flags.context = context;
  global.access_flags.token_file = token_file;
  global.access_flags.login_file = login_file;
  global.access_flags.jwt_file = jwt_file;
  if (cluster_key) global.access_flags.cluster_key = cluster_key;
  global.access_flags.insecure = global.access_flags.insecure || insecure;
  if (endpoints) {
    TRY_ASSIGN(parsed, flag_value("--endpoints", parse_endpoints(*endpoints)));
    global.access_flags.endpoints = std::move(parsed);
  }
  const auto from_environment = variable("LOGCTL_TIMEOUT");
  if (const auto& given = timeout ? timeout : from_environment) {
    TRY_ASSIGN(parsed, flag_value(timeout ? "--timeout" : "LOGCTL_TIMEOUT", parse_wait(*given)));
    global.timeout = parsed;
  }
  if (color != "auto" && color != "always" && color != "never") {
    return fail(Errc::kInvalidArgument,
                fmt::format("--color takes auto, always or never, not '{}'", color));
  }
  if (color == "always") global.color = ColorChoice::kAlways;
  if (color == "never") global.color = ColorChoice::kNever;
  return global;
}

}  // namespace lignum::cli
