#include "cli/config/completion.h"

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/config/usage_errors.h"
#include "net/routing/stream_setting_table.h"
#include "raft/base/error.h"

namespace lignum::cli {

namespace {

using StringList = std::vector<std::string>;

// The command and flag that the last argument belongs to.
struct CompletionTarget {
  const CLI::App* command = nullptr;
  // The flag whose value is being completed, or null.
  const CLI::Option* flag = nullptr;
};

CompletionTarget target_of(const CLI::App& app, const StringList& arguments) {
  const StringList before(arguments.begin(),
                          arguments.empty() ? arguments.end() : arguments.end() - 1);
  CompletionTarget target{.command = find_command(app, before).command, .flag = nullptr};
  const bool flags_ended = std::ranges::find(before, "--") != before.end();
  if (before.empty() || flags_ended || !before.back().starts_with('-')) return target;
  const CLI::Option* option = find_option(*target.command, before.back());
  if (option != nullptr && option->get_items_expected_max() > 0) target.flag = option;
  return target;
}

StringList outputs_of(std::string_view command) {
  if (command == "append") return {"json"};
  if (command == "read" || command == "tail") {
    return {"short", "short-iso", "verbose", "cat", "raw", "json", "json-pretty", "logfmt"};
  }
  return {"table", "json"};
}

// Returns the enumerated or named values of a flag.
StringList values_of(const CLI::App& command, const CLI::Option& flag) {
  const std::string name = flag.get_lnames().empty() ? "" : flag.get_lnames().front();
  if (name == "output") return outputs_of(command.get_name());
  if (name == "level") {
    return {"trace", "debug", "info", "notice", "warn", "error", "critical", "alert", "fatal"};
  }
  if (name == "compress") return {"none", "gzip", "snappy", "lz4", "zstd"};
  if (name == "color") return {"auto", "always", "never"};
  for (const net::StreamSettingDef& def : net::kStreamSettings) {
    // Other commands have a --retention that is not a stream's.
    if (def.flag != "--" + name || command.get_option_no_throw("--evict") == nullptr) continue;
    return {def.keywords.begin(), std::ranges::find(def.keywords, "")};
  }
  if (name == "by") return {"level", "1m", "1h"};
  if (name == "range-by") return {"event-time", "append-time"};
  if (name == "order") return {"append-time", "event-time"};
  if (name == "from") return {"start", "end"};
  if (name == "multiline") return {"auto", "off"};
  return {};
}

NameKind name_of_flag(const CLI::Option& flag) {
  const std::string name = flag.get_lnames().empty() ? "" : flag.get_lnames().front();
  if (name == "context") return NameKind::kContext;
  if (name == "group") return NameKind::kConsumers;
  const bool of_stream = name == "stream" || name == "read" || name == "write" || name == "manage";
  return of_stream ? NameKind::kStream : NameKind::kNone;
}

StringList candidates(const CLI::App& app, const StringList& arguments) {
  const CompletionTarget target = target_of(app, arguments);
  if (target.flag != nullptr) return values_of(*target.command, *target.flag);
  if (!arguments.empty() && arguments.back().starts_with('-')) return flag_names(*target.command);
  const std::string& command = target.command->get_name();
  if (command == "log-level") return {"trace", "debug", "info", "warn", "error"};
  if (command == "completion") return {"bash", "zsh", "fish"};
  return command_names(*target.command);
}

}  // namespace

StringList completions_at_end(const CLI::App& app, const StringList& arguments) {
  const std::string prefix = arguments.empty() ? std::string() : arguments.back();
  StringList found = candidates(app, arguments);
  std::erase_if(found, [&](const std::string& argument) { return !argument.starts_with(prefix); });
  return found;
}

NameKind name_at_end(const CLI::App& app, const StringList& arguments) {
  if (arguments.empty() || arguments.back().starts_with('-')) return NameKind::kNone;
  const CompletionTarget target = target_of(app, arguments);
  if (target.flag != nullptr) return name_of_flag(*target.flag);
  // The first argument of `follow` is a file, which the shell completes itself.
  const bool is_file = arguments.size() < 2 || arguments[arguments.size() - 2] == "follow";
  const CLI::App* const above = target.command->get_parent();
  const std::string command = (above == nullptr || above == &app ? "" : above->get_name() + " ") +
                              target.command->get_name();
  if (command == "follow" && is_file) return NameKind::kNone;
  if (command == "consumers seek" && arguments[arguments.size() - 2] != "seek")
    return NameKind::kStream;
  using Row = std::pair<std::string_view, NameKind>;
  static constexpr std::array<Row, 27> kCommands = {{{"append", NameKind::kStream},
                                                     {"follow", NameKind::kStream},
                                                     {"read", NameKind::kStream},
                                                     {"tail", NameKind::kStream},
                                                     {"count", NameKind::kStream},
                                                     {"ingest-rules test", NameKind::kStream},
                                                     {"streams describe", NameKind::kStream},
                                                     {"streams set", NameKind::kStream},
                                                     {"streams trim", NameKind::kStream},
                                                     {"streams rm", NameKind::kStream},
                                                     {"shards ls", NameKind::kStream},
                                                     {"shards move", NameKind::kStream},
                                                     {"consumers describe", NameKind::kConsumers},
                                                     {"consumers seek", NameKind::kConsumers},
                                                     {"consumers rm", NameKind::kConsumers},
                                                     {"users set", NameKind::kUser},
                                                     {"users describe", NameKind::kUser},
                                                     {"users rm", NameKind::kUser},
                                                     {"keys ls", NameKind::kUser},
                                                     {"keys add", NameKind::kUser},
                                                     {"keys rm", NameKind::kUser},
                                                     {"login", NameKind::kContext},
                                                     {"logout", NameKind::kContext},
                                                     {"contexts use", NameKind::kContext},
                                                     {"contexts describe", NameKind::kContext},
                                                     {"contexts set", NameKind::kContext},
                                                     {"contexts rm", NameKind::kContext}}};
  const auto* const found = std::ranges::find(kCommands, command, &Row::first);
  return found == kCommands.end() ? NameKind::kNone : found->second;
}

namespace {

constexpr std::string_view kBash = R"sh(# logctl completion for bash: source this file
_logctl() {
  mapfile -t COMPREPLY < <(logctl __complete -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o default -F _logctl logctl
)sh";

// This is not a raw string, because clang-format would format its content as code.
constexpr std::string_view kZsh =
    "#compdef logctl\n"
    "_logctl() {\n"
    "  local -a answers\n"
    "  answers=(${(f)\"$(logctl __complete -- \"${(@)words[2,CURRENT]}\" 2>/dev/null)\"})\n"
    "  compadd -a answers\n"
    "}\n"
    "compdef _logctl logctl\n";

constexpr std::string_view kFish = R"sh(# logctl completion for fish
complete -c logctl -f -a \
  '(logctl __complete -- (commandline -opc)[2..] (commandline -ct) 2>/dev/null)'
)sh";

}  // namespace

Result<std::string> completion_script(std::string_view shell) {
  if (shell == "bash") return std::string(kBash);
  if (shell == "zsh") return std::string(kZsh);
  if (shell == "fish") return std::string(kFish);
  return fail(
      Errc::kInvalidArgument,
      fmt::format("no completion for '{}'; the supported shells are bash, zsh and fish", shell));
}

}  // namespace lignum::cli
