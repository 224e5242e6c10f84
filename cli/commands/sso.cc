// `logctl sso`: manages the OpenID Connect providers that the cluster trusts.

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/json_command.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/config/text_file.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/admin/access_admin.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kSsoHelp = R"(
With --client-id, people can log in on the web UI and with 'logctl login --sso'. Register the
address of the web UI as the client's redirect URI, and enable the device flow. With --audience,
programs can present the provider's JWTs. Both need a role: see 'logctl roles --help'.
A provider on a private network must be listed in the setting outbound.allow of every node.

Examples:
  logctl sso add corp --issuer https://id.example.com --client-id lignum
  logctl sso add k8s --issuer https://kubernetes.default.svc --audience lignum --jwks-file keys.json
  logctl sso set corp --client-secret-file secret.txt --session-duration 8h
  logctl sso ls)";

struct SsoChangeOptions {
  net::ProviderSettings provider;
  // An empty path clears the setting.
  std::optional<std::string> secret_file;
  std::optional<std::string> device_secret_file;
  std::optional<std::string> jwks_file;
  bool adds = false;
};

struct SsoRemoveOptions {
  std::string name;
  bool yes = false;
};

Change provider_change_of(const std::string& name, std::string done) {
  return {.what = fmt::format("provider '{}'", name),
          .done = std::move(done),
          .advice = "check with 'logctl sso ls'"};
}

Result<std::optional<std::string>> read_provider_file(const std::optional<std::string>& path) {
  if (!path || path->empty()) return path;
  TRY_ASSIGN(text, read_text_file(*path));
  if (!text) return fail(Errc::kNotFound, fmt::format("there is no file '{}'", *path));
  if (strip(*text).empty())
    return fail(Errc::kInvalidArgument, fmt::format("'{}' is empty", *path));
  return std::string(strip(*text));
}

Outcome run_sso_change(Session& session, const SsoChangeOptions& options) {
  net::ProviderSettings provider = options.provider;
  TRY_ASSIGN(secret, flag_value("--client-secret-file", read_provider_file(options.secret_file)));
  TRY_ASSIGN(jwks, flag_value("--jwks-file", read_provider_file(options.jwks_file)));
  TRY_ASSIGN(device_secret, flag_value("--device-client-secret-file",
                                       read_provider_file(options.device_secret_file)));
  provider.client_secret = std::move(secret);
  provider.device_client_secret = std::move(device_secret);
  provider.jwks = std::move(jwks);
  const std::string done = options.adds ? "added" : "changed";
  const auto changed = options.adds ? net::add_provider(session.client, provider)
                                    : net::set_provider(session.client, provider);
  if (!changed) return explain(changed.error(), provider_change_of(provider.name, done));
  session.terminal.status(fmt::format("provider {} is {}", provider.name, done));
  if (!changed->empty()) {
    session.terminal.error("warning: logins will fail, because " + *changed);
  }
  if (options.adds) {
    session.terminal.status(
        fmt::format("Its users need a role: logctl roles add NAME --read 'STREAMS' --match '{}:{}'",
                    provider.name, provider.client_id ? "groups=GROUP" : "sub=SUBJECT"));
  }
  return ExitCode::kOk;
}

boost::json::object json_provider(const net::ProviderSettings& provider) {
  boost::json::object out;
  out["name"] = provider.name;
  const auto add = [&out](const char* name, const std::optional<std::string>& value) {
    if (value && !value->empty()) out[name] = *value;
  };
  add("issuer", provider.issuer);
  add("client_id", provider.client_id);
  add("client_auth", provider.client_auth);
  add("device_client_id", provider.device_client_id);
  add("audience", provider.audience);
  add("scopes", provider.scopes);
  add("display_name", provider.display_name);
  out["session_ms"] = provider.session.value_or(std::chrono::milliseconds(0)).count();
  out["has_client_secret"] = provider.confidential;
  out["has_device_client_secret"] = provider.device_confidential;
  out["has_jwks"] = provider.static_keys;
  return out;
}

Result<boost::json::array> providers_as_json(Session& session) {
  TRY_ASSIGN(list, net::list_providers(session.client));
  boost::json::array out;
  for (const net::ProviderSettings& provider : list.providers) {
    out.emplace_back(json_provider(provider)).as_object()["cluster_key"] = list.cluster_key;
  }
  return out;
}

Outcome run_sso_list(Session& session, const ListFormat& format) {
  if (format == ListFormat::kJson) {
    TRY_ASSIGN(providers, providers_as_json(session));
    print_json_lines(session.terminal, providers);
    return ExitCode::kOk;
  }
  TRY_ASSIGN(list, net::list_providers(session.client));
  if (list.providers.empty()) {
    session.terminal.status("no providers yet; see 'logctl sso --help'");
    return ExitCode::kOk;
  }
  const auto cell = [](const std::optional<std::string>& value) {
    return value && !value->empty() ? *value : "-";
  };
  Table table({"PROVIDER", "ISSUER", "CLIENT ID", "SECRET", "SESSION", "AUDIENCE", "KEYS"});
  bool accepts_jwts = false;
  for (const net::ProviderSettings& provider : list.providers) {
    const bool for_people = cell(provider.client_id) != "-";
    accepts_jwts = accepts_jwts || cell(provider.audience) != "-";
    table.add({provider.name, cell(provider.issuer), cell(provider.client_id),
               provider.confidential ? "yes" : "-",
               for_people && provider.session ? human_duration(*provider.session) : "-",
               cell(provider.audience), provider.static_keys ? "from a file" : "from the issuer"});
  }
  session.terminal.data(table.text());
  session.terminal.flush();
  if (accepts_jwts) session.terminal.status("--jwt-file needs --cluster-key=" + list.cluster_key);
  return ExitCode::kOk;
}

Outcome run_sso_remove(Session& session, const SsoRemoveOptions& options) {
  TRY_ASSIGN(list, net::list_providers(session.client));
  if (std::ranges::count(list.providers, options.name, &net::ProviderSettings::name) == 0) {
    return fail(Errc::kNotFound,
                fmt::format("there is no provider '{}'; 'logctl sso ls' lists them", options.name));
  }
  const std::string what = fmt::format(
      "Removing provider {} removes its users with their saved searches, and ends their sessions",
      options.name);
  if (!options.yes) TRY(confirm(session.terminal, what, options.name));
  if (const auto removed = net::remove_provider(session.client, options.name); !removed) {
    return explain(removed.error(), provider_change_of(options.name, "removed"));
  }
  session.terminal.status(fmt::format("provider {} is removed", options.name));
  return ExitCode::kOk;
}

class SsoCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App* sso = app.add_subcommand("sso", "Add, list, change and remove identity providers");
    sso->require_subcommand(1);
    sso->footer(kSsoHelp);
    CLI::App* add = sso->add_subcommand("add", "Trust an OpenID Connect provider");
    add->add_option("--issuer", change_.provider.issuer,
                    "The provider's URL, exactly as in its tokens")
        ->required();
    declare_provider(*add);
    declare_provider(*sso->add_subcommand("set", "Change the specified settings of a provider"));
    sso->add_subcommand("ls", "List the providers")
        ->add_option("-o,--output", output_, "table or json [table]");
    declare_describe(*sso, "PROVIDER", "Show the settings of a provider");
    CLI::App* remove = sso->add_subcommand("rm", "Remove a provider and its users");
    remove->add_option("PROVIDER", change_.provider.name, "The provider")->required();
    remove->add_flag("-y,--yes", yes_, "Do not ask for confirmation");
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime /*now*/) const override {
    const CLI::App& command = *parsed.get_subcommands().front();
    if (command.get_name() == "ls") {
      TRY_ASSIGN(format, parse_list_format(output_));
      return with_client(run_sso_list, format);
    }
    if (command.get_name() == "describe") return prepare_describe(command, providers_as_json);
    if (command.get_name() == "rm") {
      return with_client(run_sso_remove,
                         SsoRemoveOptions{.name = change_.provider.name, .yes = yes_});
    }
    SsoChangeOptions options = change_;
    options.adds = command.get_name() == "add";
    if (command.parse_order().size() == 1) {
      return fail(Errc::kInvalidArgument, "nothing to change; see 'logctl sso set --help'");
    }
    // CLI11 turns an empty value into nullopt.
    net::ProviderSettings& provider = options.provider;
    for (const auto& [flag, value] : {std::pair{"--client-id", &provider.client_id},
                                      {"--client-secret-file", &options.secret_file},
                                      {"--client-auth", &provider.client_auth},
                                      {"--device-client-id", &provider.device_client_id},
                                      {"--device-client-secret-file", &options.device_secret_file},
                                      {"--scopes", &provider.scopes},
                                      {"--display-name", &provider.display_name},
                                      {"--audience", &provider.audience},
                                      {"--jwks-file", &options.jwks_file}}) {
      if (command.count(flag) > 0) *value = value->value_or("");
    }
    if (session_) {
      TRY_ASSIGN(session, flag_value("--session-duration", parse_wait(*session_)));
      provider.session = session;
    }
    return with_client(run_sso_change, std::move(options));
  }

 private:
  void declare_provider(CLI::App& command) {
    net::ProviderSettings& provider = change_.provider;
    command.add_option("PROVIDER", provider.name, "A short name, which roles refer to")->required();
    command.add_option("--client-id", provider.client_id,
                       "Let people log in, as this OAuth client");
    command.add_option("--client-secret-file", change_.secret_file,
                       "File with the client's secret, if it has one");
    command.add_option("--client-auth", provider.client_auth,
                       "Send secrets as basic (header) or post (form) [as offered]");
    command.add_option("--device-client-id", provider.device_client_id,
                       "The client for 'logctl login --sso' [that of --client-id]");
    command.add_option("--device-client-secret-file", change_.device_secret_file,
                       "File with that client's secret, if it has one");
    command.add_option("--scopes", provider.scopes,
                       "Scopes to request [openid profile email, and groups if offered]");
    command.add_option("--display-name", provider.display_name,
                       "The text of the login button [the name]");
    command.add_option("--session-duration", session_, "How long a login lasts [12h]");
    command.add_option("--audience", provider.audience,
                       "Accept JWTs of programs that have this audience");
    command.add_option("--jwks-file", change_.jwks_file,
                       "File with the provider's public keys [fetched from the issuer]");
  }

  SsoChangeOptions change_;
  std::optional<std::string> session_;
  std::string output_ = "table";
  bool yes_ = false;
};

}  // namespace

std::unique_ptr<Command> make_sso_command() { return std::make_unique<SsoCommand>(); }

}  // namespace lignum::cli
