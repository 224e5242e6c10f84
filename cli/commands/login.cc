// `logctl login`, `logout` and `whoami`: store, remove and show the credentials of a context.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <termios.h>
#include <unistd.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <cstddef>
#include <expected>
#include <ios>
#include <iostream>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "cli/commands/access_rule_printer.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/cluster_access.h"
#include "cli/config/contexts.h"
#include "cli/config/device_login.h"
#include "cli/config/global_flags.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/access_admin.h"
#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kLoginHelp = R"(
Prompts for the connection string, verifies it, stores it in the configuration file, and makes
the context current. If standard input is not a terminal, the string is read from it.

With --sso, you log in with your company account instead: logctl prints a link to open in any
browser. ADDRESS is that of the web UI, whose certificate must be trusted by this machine or be
signed by the CA in --ca-file.

Examples:
  logctl login
  logctl login --sso https://logs.example.com
  logctl login prod < ada.login
  logctl logout prod)";

struct LoginOptions {
  std::string context;  // empty: the current one
  std::optional<DeviceLoginOptions> sso{};
};

struct LogoutOptions {
  std::string context;  // empty: the current one
};

// The input limit, which is far above the length of a connection string.
constexpr std::streamsize kTextBytesMax = 64 << 10;

// Disables terminal echo for its lifetime.
class EchoGuard {
 public:
  EchoGuard() : changed_(::tcgetattr(STDIN_FILENO, &before_) == 0) {
    termios silent = before_;
    silent.c_lflag &= ~static_cast<tcflag_t>(ECHO);
    silent.c_lflag |= ECHONL;
    if (changed_) ::tcsetattr(STDIN_FILENO, TCSANOW, &silent);
  }
  ~EchoGuard() {
    if (changed_) ::tcsetattr(STDIN_FILENO, TCSANOW, &before_);
  }
  EchoGuard(const EchoGuard&) = delete;
  EchoGuard& operator=(const EchoGuard&) = delete;

 private:
  termios before_{};
  const bool changed_;
};

Result<ConnectionString> ask_login(Terminal& terminal, const AccessFlags& flags) {
  if (flags.token_file) {
    return fail(Errc::kInvalidArgument,
                "cannot log in with the cluster token; 'logctl --token-file FILE users add NAME "
                "--admin' prints a connection string");
  }
  if (flags.jwt_file) {
    return fail(Errc::kInvalidArgument, "a JWT needs no login; pass --jwt-file to each command");
  }
  if (flags.login_file) return read_login_file(*flags.login_file);
  std::string text;
  if (::isatty(STDIN_FILENO) == 0) {
    text.resize(kTextBytesMax);
    std::cin.read(text.data(), kTextBytesMax);
    text.resize(static_cast<std::size_t>(std::cin.gcount()));
    return parse_connection_string(text);
  }
  terminal.ask("Paste the connection string (input is hidden): ");
  const EchoGuard silence;
  if (std::getline(std::cin, text)) return parse_connection_string(text);
  return fail(Errc::kCancelled, "nothing was entered");
}

bool have_common(const std::vector<std::string>& left, const std::vector<std::string>& right) {
  return std::ranges::any_of(
      left, [&](const auto& one) { return std::ranges::find(right, one) != right.end(); });
}

// Without a name, login overwrites the current context, whose key cannot be retrieved again. Checks
// that the new login is for the same user and cluster.
Result<void> check_replaced(const std::string& name, const Context& known,
                            const ConnectionString& login) {
  if (known.login && known.login->user != login.user) {
    return fail(Errc::kInvalidArgument,
                fmt::format("the current context '{}' has the login of {}; choose a name for this "
                            "one: logctl login NAME",
                            name, known.login->user));
  }
  const bool same = known.login
                        ? have_common(known.login->cluster_keys, login.cluster_keys)
                        : login.endpoints.empty() || have_common(known.endpoints, login.endpoints);
  if (same) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("the current context '{}' is another cluster; choose a name for this "
                          "one: logctl login NAME",
                          name));
}

// Fails if the new login of a context is for another cluster than its old one. Returns true if it
// may be: a rotated token changes the key of a cluster, and a context without a login may use other
// names for the same nodes.
Result<bool> check_repointed(const std::string& name, const Context& before,
                             const std::vector<std::string>& endpoints,
                             const ConnectionString& login) {
  if (before.endpoints.empty()) return false;
  const bool same_address = have_common(before.endpoints, endpoints);
  if (!before.login) return !same_address;
  if (have_common(before.login->cluster_keys, login.cluster_keys)) return false;
  if (same_address) return true;
  return fail(Errc::kInvalidArgument,
              fmt::format("context '{0}' has the login of another cluster; choose another name, or "
                          "first run: logctl contexts rm {0}",
                          name));
}

// Returns the context named by the arguments or the environment, or else the current one.
std::string context_name(const std::string& given, const AccessFlags& flags,
                         const Contexts& contexts) {
  if (!given.empty()) return given;
  if (flags.context) return *flags.context;
  if (flags.environment_context) return *flags.environment_context;
  return contexts.current.value_or("");
}

// The permissions and cluster members that a login can see.
struct LoginInfo {
  // Empty for an administrator.
  std::optional<std::vector<AccessRule>> rules;
  std::vector<ClusterMember> members;
  // The user's name, unless it is an administrator.
  std::string user{};

  // ", administrator; 3 nodes" or ": read shop-*; 3 nodes".
  [[nodiscard]] std::string text() const {
    std::string rights = ", administrator";
    if (rules) rights = rules->empty() ? ", without any permission" : ": " + print_rules(*rules);
    return fmt::format("{}; {}", rights, with_count(members.size(), "node"));
  }
};

// Returns an error if the login is rejected.
Result<LoginInfo> fetch_login_info(Client& client) {
  TRY_ASSIGN(members, client.members());
  // Administrators see all users; other users see only themselves.
  TRY_ASSIGN(users, client.list_users());
  LoginInfo info{.rules = std::nullopt, .members = std::move(members)};
  const bool admin = users.size() != 1 || print_rules(users.front().rules) == "admin";
  if (!admin) info.user = users.front().name;
  if (!admin) info.rules = std::move(users.front().rules);
  return info;
}

Result<std::unique_ptr<Client>> connect_to_context(const Context& context,
                                                   const GlobalOptions& global) {
  ClusterAccess access;
  access.endpoints = context.endpoints;
  access.login = context.login;
  ClientOptions options = access.client();
  options.connect_timeout = global.timeout;
  options.request_timeout = global.timeout;
  return Client::connect(std::move(options));
}

Result<LoginInfo> try_access(const Context& context, const GlobalOptions& global) {
  auto client = connect_to_context(context, global);
  auto found = client ? fetch_login_info(**client) : std::unexpected(client.error());
  if (found) return found;
  return fail(found.error().code(), "not logged in: " + found.error().message());
}

// Adds the nodes that joined after the connection string was issued.
void add_addresses(const std::vector<ClusterMember>& members, std::vector<std::string>& endpoints) {
  for (const ClusterMember& member : members) {
    const bool known = std::ranges::find(endpoints, member.address) != endpoints.end();
    if (!member.address.empty() && !known) endpoints.push_back(member.address);
  }
}

// Verifies the login by connecting to the cluster. Stores nothing if that fails.
Result<ExitCode> run_login(Runtime& runtime, const LoginOptions& options) {
  Terminal& terminal = runtime.terminal;
  const GlobalOptions& global = runtime.global;
  const std::optional<std::string>& config = runtime.config_file;
  const AccessFlags& flags = global.access_flags;
  TRY_ASSIGN(contexts, load_contexts(config));
  TRY_ASSIGN(login, options.sso
                        ? log_in_with_device_flow(*options.sso, terminal, runtime.interrupted)
                        : ask_login(terminal, flags));
  std::string name = context_name(options.context, flags, contexts);
  if (name.empty()) name = "default";
  Context& context = contexts.by_name[name];
  const Context before = context;
  const bool named = !options.context.empty() || flags.context;
  if (!named && !context.endpoints.empty()) TRY(check_replaced(name, context, login));
  if (!login.endpoints.empty()) context.endpoints = std::exchange(login.endpoints, {});
  if (flags.endpoints) context.endpoints = *flags.endpoints;
  if (context.endpoints.empty()) context.endpoints.emplace_back(kDefaultEndpoint);
  TRY_ASSIGN(repointed, check_repointed(name, before, context.endpoints, login));
  const std::string user = login.user;
  context.login = std::move(login);

  TRY_ASSIGN(info, try_access(context, global));
  if (!flags.endpoints) add_addresses(info.members, context.endpoints);
  contexts.current = name;
  TRY(store_contexts(config, contexts));
  terminal.status(fmt::format("logged in as {}{}; context {}", user, info.text(), name));
  if (repointed) {
    terminal.notice(fmt::format(
        "warning: context '{}' may now be another cluster; it had {}", name,
        before.login ? "another cluster key"
                     : fmt::format("the addresses {}", fmt::join(before.endpoints, ","))));
  }
  warn_of_variables(runtime, name);
  return ExitCode::kOk;
}

// Revokes the context's key if it is from single sign-on, and returns whether it was. Other keys
// stay valid, because they may be in use elsewhere and only an administrator can replace them.
Result<bool> revoke_session(const Context& context, const std::string& user,
                            const GlobalOptions& global) {
  // The name of an external user begins with its provider and a dot.
  if (!user.contains('.')) return false;
  TRY_ASSIGN(client, connect_to_context(context, global));
  TRY_ASSIGN(users, client->list_users());
  const auto self = std::ranges::find(users, user, &User::name);
  if (self == users.end() || !self->external) return false;
  TRY(net::end_session(*client));
  return true;
}

// Keeps the addresses of the context. Removes the key even if it cannot be revoked.
Result<ExitCode> run_logout(Terminal& terminal, const GlobalOptions& global,
                            const std::optional<std::string>& config,
                            const LogoutOptions& options) {
  TRY_ASSIGN(contexts, load_contexts(config));
  const std::string name = context_name(options.context, global.access_flags, contexts);
  if (name.empty()) return fail(Errc::kNotFound, "there is no current context; name one");
  TRY_ASSIGN(context, find_context(contexts, name));
  const std::optional<ConnectionString> login =
      std::exchange(contexts.by_name[name].login, std::nullopt);
  if (!login) return fail(Errc::kNotFound, fmt::format("context '{}' has no login", name));
  TRY(store_contexts(config, contexts));
  const Result<bool> revoked = revoke_session(context, login->user, global);
  const std::string advice = fmt::format("logctl users keys rm {} NUMBER", login->user);
  if (!revoked && revoked.error().code() != Errc::kUnauthenticated) {
    return fail(revoked.error().code(),
                fmt::format("the key is removed from context '{}', but may still be valid: {}. An "
                            "administrator can revoke it with: {}",
                            name, revoked.error().message(), advice));
  }
  std::string state =
      revoked ? "The session's key is revoked" : "The cluster refuses the key already";
  if (revoked && !*revoked) state = "The key is valid until an administrator removes it: " + advice;
  terminal.status(fmt::format("logged out of context {}. {}", name, state));
  return ExitCode::kOk;
}

Outcome run_whoami(Session& session) {
  const ClusterAccess& access = session.global.access;
  if (!access.identifies()) {
    return fail(Errc::kNotFound,
                access.source.empty()
                    ? "you have no login for this cluster; see 'logctl login --help'"
                    : access.source);
  }
  TRY_ASSIGN(info, fetch_login_info(session.client));
  std::string name = access.login ? access.login->user : "the cluster's token";
  if (!access.jwt_file.empty()) name = info.user.empty() ? "an external user" : info.user;
  session.terminal.data(fmt::format("{}{}; {}\n", name, info.text(), access.source));
  return ExitCode::kOk;
}

class LoginCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App* login =
        app.add_subcommand("login", "Log in with a connection string or a company account");
    login->add_option("CONTEXT", context_, "A name for the cluster [the current context]");
    CLI::Option* const sso = login->add_option(
        "--sso", sso_address_, "Log in with single sign-on, at the ADDRESS of the web UI");
    login->add_option("--provider", sso_.provider, "With --sso: the provider, if there are several")
        ->needs(sso);
    login->add_option("--ca-file", sso_.ca_file, "With --sso: the CA certificates to trust")
        ->needs(sso);
    login->footer(kLoginHelp);
    CLI::App* logout =
        app.add_subcommand("logout", "Remove a login from this machine, and end an SSO session");
    logout->add_option("CONTEXT", context_, "The context [the current one]");
    app.add_subcommand("whoami", "Show the current user and its permissions");
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime /*now*/) const override {
    if (parsed.get_name() == "whoami") {
      return [](Runtime& runtime) { return run_with_client(runtime, run_whoami); };
    }
    if (parsed.get_name() == "logout") {
      return [options = LogoutOptions{.context = context_}](Runtime& runtime) {
        return run_logout(runtime.terminal, runtime.global, runtime.config_file, options);
      };
    }
    LoginOptions options{.context = context_};
    if (sso_address_) {
      TRY_ASSIGN(url, parse_sso_address(*sso_address_));
      DeviceLoginOptions sso = sso_;
      sso.url = std::move(url);
      options.sso = std::move(sso);
    }
    return [options = std::move(options)](Runtime& runtime) { return run_login(runtime, options); };
  }

 private:
  std::string context_;
  std::optional<std::string> sso_address_;
  DeviceLoginOptions sso_;
};

}  // namespace

std::unique_ptr<Command> make_login_command() { return std::make_unique<LoginCommand>(); }

}  // namespace lignum::cli
