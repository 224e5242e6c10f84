#include "cli/config/contexts.h"

#include <fmt/format.h>
#include <toml++/toml.h>

#include <algorithm>
#include <expected>
#include <filesystem>
#include <iterator>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "cli/config/text_file.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"

namespace lignum::cli {

namespace {

std::unexpected<Error> refuse(const toml::source_position& where, std::string_view what) {
  return fail(Errc::kInvalidArgument,
              fmt::format("configuration, line {}, column {}: {}", where.line, where.column, what));
}

// Converts the exceptions of toml++ to errors.
Result<toml::table> parse_table(std::string_view text) {
  try {
    return toml::parse(text);
  } catch (const toml::parse_error& error) {
    return refuse(error.source().begin, error.description());
  }
}

Result<std::vector<std::string>> parse_list(const toml::node& value) {
  const toml::array* const list = value.as_array();
  if (list == nullptr) {
    return refuse(value.source().begin, "endpoints must be a list of \"host:port\"");
  }
  std::vector<std::string> endpoints;
  for (const toml::node& element : *list) {
    const auto text = element.value<std::string>();
    if (!text) return refuse(element.source().begin, "an endpoint must be a string \"host:port\"");
    auto parsed = parse_endpoints(*text);
    if (!parsed) return refuse(element.source().begin, parsed.error().message());
    std::ranges::move(*parsed, std::back_inserter(endpoints));
  }
  return endpoints;
}

Result<Context> parse_context(std::string_view name, const toml::table& table) {
  Context context;
  for (const auto& [key, value] : table) {
    if (key.str() == "endpoints") {
      TRY_ASSIGN(endpoints, parse_list(value));
      context.endpoints = std::move(endpoints);
    } else if (key.str() == "login") {
      auto login = parse_connection_string(value.value_or(std::string()));
      if (!login) return refuse(value.source().begin, login.error().message());
      context.login = *std::move(login);
    } else {
      return refuse(value.source().begin,
                    fmt::format("context '{}': unknown setting '{}'; use endpoints or login", name,
                                key.str()));
    }
  }
  if (context.login) {
    const auto own = std::exchange(context.login->endpoints, {});
    if (context.endpoints.empty()) context.endpoints = own;
  }
  if (context.endpoints.empty()) {
    return refuse(table.source().begin, fmt::format("context '{}' has no endpoints", name));
  }
  return context;
}

}  // namespace

Result<Contexts> parse_contexts(std::string_view text) {
  TRY_ASSIGN(table, parse_table(text));
  Contexts contexts;
  for (const auto& [key, value] : table) {
    if (key.str() == "current" && value.is_string()) {
      contexts.current = value.value<std::string>();
    } else if (key.str() == "contexts" && value.is_table()) {
      for (const auto& [name, node] : *value.as_table()) {
        const toml::table* const entry = node.as_table();
        if (entry == nullptr) return refuse(node.source().begin, "a context must be a table");
        TRY_ASSIGN(context, parse_context(name.str(), *entry));
        contexts.by_name.emplace(std::string(name.str()), std::move(context));
      }
    } else {
      return refuse(value.source().begin,
                    fmt::format("unknown setting '{}'; use current or contexts", key.str()));
    }
  }
  return contexts;
}

std::string print_contexts(const Contexts& contexts) {
  toml::table root;
  if (contexts.current) root.insert("current", *contexts.current);
  toml::table named;
  for (const auto& [name, context] : contexts.by_name) {
    toml::table table;
    if (context.login) {
      ConnectionString whole = *context.login;
      whole.endpoints = context.endpoints;
      table.insert("login", format_connection_string(whole));
    } else {
      toml::array endpoints;
      for (const std::string& endpoint : context.endpoints) endpoints.push_back(endpoint);
      table.insert("endpoints", std::move(endpoints));
    }
    named.insert(name, std::move(table));
  }
  if (!named.empty()) root.insert("contexts", std::move(named));
  std::ostringstream out;
  out << root << "\n";
  return out.str();
}

Result<Contexts> load_contexts(const std::optional<std::string>& path) {
  if (!path) return Contexts{};
  TRY_ASSIGN(text, read_text_file(*path));
  if (!text) return Contexts{};
  auto contexts = parse_contexts(*text);
  if (contexts) return contexts;
  return fail(contexts.error().code(), *path + ": " + contexts.error().message());
}

Result<void> store_contexts(const std::optional<std::string>& path, const Contexts& contexts) {
  if (!path) {
    return fail(Errc::kNotFound, "the configuration file has no path: set HOME or LOGCTL_CONFIG");
  }
  std::error_code error;
  const std::filesystem::path directory = std::filesystem::path(*path).parent_path();
  if (!directory.empty()) std::filesystem::create_directories(directory, error);
  if (error) {
    return fail(Errc::kIo,
                fmt::format("cannot create the directory of '{}': {}", *path, error.message()));
  }
  const bool has_keys = std::ranges::any_of(
      contexts.by_name, [](const auto& context) { return context.second.login.has_value(); });
  return replace_text_file(*path, print_contexts(contexts),
                           has_keys ? FileReaders::kOwner : FileReaders::kAll);
}

Result<Context> find_context(const Contexts& contexts, const std::string& name) {
  const auto found = contexts.by_name.find(name);
  if (found != contexts.by_name.end()) return found->second;
  return fail(Errc::kNotFound,
              fmt::format("there is no context '{0}'; 'logctl contexts ls' lists them, "
                          "'logctl contexts add {0} HOST:PORT' creates it",
                          name));
}

std::optional<std::string> config_path(const ConfigHome& home) {
  // An empty variable counts as unset.
  std::string config = home.logctl_config.value_or("");
  if (!config.empty()) return config;
  const std::string xdg = home.xdg_config_home.value_or("");
  if (!xdg.empty()) return xdg + "/logctl/config.toml";
  const std::string user = home.home.value_or("");
  if (!user.empty()) return user + "/.config/logctl/config.toml";
  return std::nullopt;
}

}  // namespace lignum::cli
