// `logctl completion` prints a shell completion script; `logctl __complete` serves that script.

#include "cli/commands/completion.h"

#include <CLI/App.hpp>
#include <algorithm>
#include <cctype>
#include <chrono>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/cluster_access.h"
#include "cli/config/completion.h"
#include "cli/config/contexts.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::cli {

namespace {

constexpr const char* kCompletionHelp = R"(
Examples:
  source <(logctl completion bash)
  logctl completion zsh > "${fpath[1]}/_logctl"
  logctl completion fish > ~/.config/fish/completions/logctl.fish)";

constexpr std::chrono::milliseconds kCompletionTimeout{300};

// Clients choose the names of consumer groups, and bash inserts a completion without quotes.
bool is_shell_safe(std::string_view name) {
  return std::ranges::all_of(name, [](unsigned char letter) {
    return std::isalnum(letter) != 0 || letter == '.' || letter == '_' || letter == '-';
  });
}

// Returns the existing names of a kind, or none if no server responds in time.
std::vector<std::string> known_names(NameKind kind, const Runtime& runtime) {
  std::vector<std::string> names;
  if (kind == NameKind::kNone) return names;
  if (kind == NameKind::kContext) {
    const auto contexts = load_contexts(runtime.config_file);
    if (!contexts) return names;
    for (const auto& [name, context] : contexts->by_name) names.push_back(name);
    return names;
  }
  ClientOptions options = runtime.global.access.client();
  options.connect_timeout = kCompletionTimeout;
  options.request_timeout = kCompletionTimeout;
  const auto client = runtime.connect(std::move(options));
  if (!client) return names;
  if (kind == NameKind::kUser) {
    for (const User& user : (*client)->list_users().value_or(std::vector<User>())) {
      names.push_back(user.name);
    }
    return names;
  }
  if (kind == NameKind::kConsumers) {
    const ConsumerList list = (*client)->list_consumers({}).value_or(ConsumerList());
    for (const ConsumerGroup& group : list.groups) {
      if (is_shell_safe(group.name)) names.push_back(group.name);
    }
    return names;
  }
  for (const StreamDescription& stream :
       (*client)->list_known_streams().value_or(std::vector<StreamDescription>())) {
    names.push_back(stream.name);
  }
  return names;
}

class CompletionCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App* completion =
        app.add_subcommand("completion", "Print a completion script for your shell");
    completion->footer(kCompletionHelp);
    completion->add_option("SHELL", shell_, "bash, zsh or fish")->required();
  }

  Result<Action> prepare(const CLI::App& /*parsed*/, WallTime /*now*/) const override {
    return [shell = shell_](Runtime& runtime) -> Outcome {
      TRY_ASSIGN(script, completion_script(shell));
      runtime.terminal.data(script);
      return ExitCode::kOk;
    };
  }

 private:
  std::string shell_;
};

}  // namespace

Action print_completions(const CLI::App& app, const std::vector<std::string>& arguments) {
  return
      [candidates = completions_at_end(app, arguments), kind = name_at_end(app, arguments),
       prefix = arguments.empty() ? std::string() : arguments.back()](Runtime& runtime) -> Outcome {
        // Without access no names are offered, but commands and flags are.
        if (auto access = choose_access(runtime.global.access_flags, runtime.config_file)) {
          runtime.global.access = *std::move(access);
        }
        for (const std::string& candidate : candidates) runtime.terminal.data(candidate + "\n");
        for (const std::string& name : known_names(kind, runtime)) {
          if (name.starts_with(prefix)) runtime.terminal.data(name + "\n");
        }
        return ExitCode::kOk;
      };
}

std::unique_ptr<Command> make_completion_command() { return std::make_unique<CompletionCommand>(); }

}  // namespace lignum::cli
