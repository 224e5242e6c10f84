#include "cli/commands/command.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <expected>
#include <string>
#include <utility>

#include "cli/config/cluster_access.h"
#include "cli/config/global_flags.h"
#include "cli/config/session.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::cli {

namespace {

// Adds the source of the credentials, or a next step, to a connection error.
std::unexpected<Error> connection_error(const Error& error, const ClusterAccess& access) {
  const Errc code = error.code();
  if ((code == Errc::kUnauthenticated || code == Errc::kPermissionDenied) &&
      !access.source.empty()) {
    return fail(code, fmt::format("{} ({})", error.message(), access.source));
  }
  if (code != Errc::kUnavailable) return std::unexpected(error);
  return fail(
      code, error.message() +
                "; is logd running? If the cluster has other nodes, specify them with --endpoints");
}

}  // namespace

Result<void> load_access(Runtime& runtime) {
  TRY_ASSIGN(access, choose_access(runtime.global.access_flags, runtime.config_file));
  if (!access.warning.empty()) runtime.terminal.status("warning: " + access.warning);
  runtime.terminal.set_cluster(fmt::format("{}{}", fmt::join(access.endpoints, ","),
                                           access.identifies() ? ", with " + access.source : ""));
  runtime.global.access = std::move(access);
  return {};
}

void warn_of_variables(Runtime& runtime, const std::string& context) {
  const AccessFlags& flags = runtime.global.access_flags;
  const auto warn = [&](const char* variable) {
    runtime.terminal.status(
        fmt::format("warning: {} is set, and overrides context '{}'", variable, context));
  };
  if (flags.environment_endpoints) warn("LOGCTL_ENDPOINTS");
  if (flags.environment_login) warn("LOGCTL_LOGIN");
  if (flags.environment_jwt_file) warn("LOGCTL_JWT_FILE");
  if (flags.environment_context.value_or(context) != context) warn("LOGCTL_CONTEXT");
}

Outcome run_with_client(Runtime& runtime, const CopyableFunction<Outcome(Session&)>& run,
                        const CopyableFunction<void(ClientOptions&)>& configure) {
  TRY(load_access(runtime));
  const GlobalOptions& global = runtime.global;
  ClientOptions options = global.access.client();
  options.connect_timeout = global.timeout;
  options.request_timeout = global.timeout;
  if (configure) configure(options);
  const auto client = runtime.connect(std::move(options));
  if (!client) return connection_error(client.error(), global.access);
  Session session{.client = **client,
                  .terminal = runtime.terminal,
                  .global = global,
                  .interrupted = runtime.interrupted};
  return run(session);
}

}  // namespace lignum::cli
