#include "cli/config/usage_errors.h"

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/config/old_spellings.h"
#include "raft/base/error.h"

namespace lignum::cli {

std::vector<std::string> command_names(const CLI::App& app) {
  std::vector<std::string> names;
  for (const CLI::App* command : app.get_subcommands([](const CLI::App*) { return true; })) {
    names.push_back(command->get_name());
  }
  return names;
}

std::vector<std::string> flag_names(const CLI::App& app) {
  std::vector<std::string> names;
  for (const CLI::App* at = &app; at != nullptr; at = at->get_parent()) {
    for (const CLI::Option* option : at->get_options()) {
      for (const std::string& name : option->get_lnames()) names.push_back("--" + name);
    }
  }
  return names;
}

CommandPosition find_command(const CLI::App& app, const std::vector<std::string>& arguments) {
  CommandPosition position{.command = &app, .next = 0};
  while (position.next < arguments.size()) {
    const std::string& argument = arguments[position.next];
    if (argument.starts_with("-")) {
      const CLI::Option* option = app.get_option_no_throw(argument);
      const bool takes_value = option != nullptr && option->get_items_expected_max() > 0;
      position.next += takes_value ? 2 : 1;
      continue;
    }
    const auto commands = position.command->get_subcommands([](const CLI::App*) { return true; });
    const auto found = std::ranges::find_if(
        commands, [&](const CLI::App* next) { return next->get_name() == argument; });
    if (found == commands.end()) break;
    position.command = *found;
    ++position.next;
  }
  position.next = std::min(position.next, arguments.size());
  return position;
}

namespace {

// Maps a command name that other tools use to the equivalent command of logctl.
std::optional<std::string> synonym(std::string_view argument,
                                   const std::vector<std::string>& commands) {
  static constexpr std::array<std::pair<std::string_view, std::string_view>, 9> kSynonyms = {
      {{"list", "ls"},
       {"remove", "rm"},
       {"show", "describe"},
       {"query", "read"},
       {"search", "read"},
       {"grep", "read"},
       {"find", "read"},
       {"cat", "read"},
       {"logs", "tail"}}};
  for (const auto& [given, meant] : kSynonyms) {
    if (given == argument && std::ranges::find(commands, meant) != commands.end())
      return std::string(meant);
  }
  return std::nullopt;
}

// Returns the first unknown short flag, such as "-x". CLI11 would report a missing positional
// argument first.
std::optional<std::string> unknown_letter(const CLI::App& command,
                                          const std::vector<std::string>& arguments) {
  for (std::size_t at = 0; at < arguments.size() && arguments[at] != "--"; ++at) {
    const std::string& argument = arguments[at];
    if (!argument.starts_with("-") || argument == "-") continue;
    const bool is_long = argument.starts_with("--");
    std::string name = is_long ? argument.substr(0, argument.find('=')) : argument.substr(0, 2);
    const CLI::Option* option = find_option(command, name);
    if (option == nullptr && !is_long) return argument;
    const bool takes_value = option != nullptr && option->get_items_expected_max() > 0;
    if (takes_value && name == argument) ++at;
  }
  return std::nullopt;
}

}  // namespace

const CLI::Option* find_option(const CLI::App& command, const std::string& name) {
  for (const CLI::App* at = &command; at != nullptr; at = at->get_parent()) {
    if (const CLI::Option* option = at->get_option_no_throw(name)) return option;
  }
  return nullptr;
}

// CLI11's message at best names the argument; this one also suggests the next step.
Error usage_error(const CLI::App& app, const std::vector<std::string>& arguments,
                  std::string_view message) {
  const auto [command, at] = find_command(app, arguments);
  std::string path;
  for (const CLI::App* above = command; above != &app; above = above->get_parent()) {
    path.insert(0, " " + above->get_name());
  }
  const std::string help = fmt::format("see '{}{} --help'", app.get_name(), path);
  const std::vector<std::string> commands = command_names(*command);
  if (at < arguments.size() && !commands.empty() && !arguments[at].starts_with("-")) {
    auto nearest = synonym(arguments[at], commands);
    if (!nearest) nearest = closest_spelling(arguments[at], commands);
    return Error(Errc::kInvalidArgument,
                 fmt::format("unknown command '{}'{}; {}", arguments[at],
                             nearest ? fmt::format("; did you mean '{}'?", *nearest) : "", help));
  }
  const std::vector<std::string> flags = flag_names(*command);
  for (const std::string& argument : arguments) {
    if (argument == "--") break;
    const std::string flag = argument.substr(0, argument.find('='));
    if (!flag.starts_with("--") || std::ranges::find(flags, flag) != flags.end()) continue;
    const auto nearest = closest_spelling(flag, flags);
    return Error(Errc::kInvalidArgument,
                 fmt::format("unknown flag '{}'{}; {}", flag,
                             nearest ? fmt::format("; did you mean '{}'?", *nearest) : "", help));
  }
  if (const auto letter = unknown_letter(*command, arguments)) {
    // "-healthcheck" is a query.
    const bool may_be_query = letter->size() > 2 && find_option(*command, "--query") != nullptr;
    return Error(
        Errc::kInvalidArgument,
        fmt::format("unknown flag '{}'; {}", letter->substr(0, 2),
                    may_be_query ? fmt::format("a query is written --query '{}'", *letter) : help));
  }
  return Error(Errc::kInvalidArgument, fmt::format("{}; {}", message, help));
}

}  // namespace lignum::cli
