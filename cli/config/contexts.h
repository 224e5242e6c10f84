#pragma once

// The configuration file of logctl, which stores named clusters (contexts), like a kubeconfig file.
// `logctl contexts` edits it, and other commands read it to find their cluster.

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/connection_string.h"
#include "raft/base/error.h"

namespace lignum::cli {

// A named cluster: the addresses of its nodes and an optional login. The file also names the
// current context.
//
//     $XDG_CONFIG_HOME/logctl/config.toml        (~/.config if the variable is unset)
//
//     current = "prod"
//     [contexts.prod]
//     login = "lignum://ada:lgn_x4...@10.0.0.1:7400,10.0.0.2:7400/ZeuH..."
//     [contexts.test]
//     endpoints = ["10.0.1.1:7400", "10.0.1.2:7400"]

struct Context {
  // The nodes, as host:port. Never empty.
  std::vector<std::string> endpoints;
  // The user name, the user's secret key and the cluster's public key. `login->endpoints` is empty,
  // because the addresses are in `endpoints`.
  std::optional<ConnectionString> login;
};

// The content of the file. `current` names the context that is used by default.
struct Contexts {
  std::optional<std::string> current;
  std::map<std::string, Context, std::less<>> by_name;
};

// Parses the file content. Returns kInvalidArgument, with line and column, if it is not TOML or has
// unknown keys, which are probably typos.
[[nodiscard]] Result<Contexts> parse_contexts(std::string_view text);
[[nodiscard]] std::string print_contexts(const Contexts& contexts);

// Reads the file. Returns no contexts if `path` is empty or the file does not exist. Errors name
// the file.
[[nodiscard]] Result<Contexts> load_contexts(const std::optional<std::string>& path);
// Creates the directory if necessary. A file that contains keys is readable only by its owner.
[[nodiscard]] Result<void> store_contexts(const std::optional<std::string>& path,
                                          const Contexts& contexts);
// kNotFound if there is no context of that name.
[[nodiscard]] Result<Context> find_context(const Contexts& contexts, const std::string& name);

// The environment variables that determine the path of the configuration file. LOGCTL_CONFIG is the
// path itself.
struct ConfigHome {
  std::optional<std::string> logctl_config;
  std::optional<std::string> xdg_config_home;
  std::optional<std::string> home;
};
[[nodiscard]] std::optional<std::string> config_path(const ConfigHome& home);

}  // namespace lignum::cli
