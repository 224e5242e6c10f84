#include "cli/config/old_spellings.h"

#include <CLI/App.hpp>
#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/config/usage_errors.h"
#include "storage/text/spelling.h"

namespace lignum::cli {

namespace {

// Returns the replacement of `word` if that is one of `listed`, and otherwise `word`.
std::string listed_spelling(const std::string& word, const std::vector<std::string>& listed) {
  const auto* const row = std::ranges::find(kOldSpellings, word, &OldSpelling::old);
  if (row == kOldSpellings.end() || std::ranges::count(listed, row->listed) == 0) return word;
  return std::string(row->listed);
}

int value_count(const CLI::App& command, const std::string& flag) {
  const CLI::Option* const option = find_option(command, flag);
  return option == nullptr ? 0 : option->get_items_expected_min();
}

// Appends the listed form of the flag `argument` to `out`. Returns how many of the following
// arguments are its values, which the parser takes whatever they look like.
int add_listed_flag(const CLI::App& command, const std::string& argument,
                    std::vector<std::string>& out) {
  if (argument.starts_with("--")) {
    const std::string name = argument.substr(0, argument.find('='));
    const std::string listed = listed_spelling(name, flag_names(command));
    out.push_back(listed + argument.substr(name.size()));
    return value_count(command, listed) - (argument.size() > name.size() + 1 ? 1 : 0);
  }
  // Short flags can be combined, and the last one can be joined with its value: -fpwarn.
  for (std::size_t at = 1; at < argument.size(); ++at) {
    const std::string name = {'-', argument[at]};
    const std::string listed = listed_spelling(name, flag_names(command));
    if (find_option(command, listed) == nullptr) break;
    if (value_count(command, listed) == 0) continue;
    const bool has_value = at + 1 < argument.size();
    if (listed == name) {
      out.push_back(argument);
    } else {
      if (at > 1) out.push_back(argument.substr(0, at));
      out.push_back(listed);
      if (has_value) out.push_back(argument.substr(at + 1));
    }
    return value_count(command, listed) - (has_value ? 1 : 0);
  }
  out.push_back(argument);
  return 0;
}

}  // namespace

std::vector<std::string> with_listed_spellings(const CLI::App& app,
                                               const std::vector<std::string>& arguments) {
  std::vector<std::string> out;
  const CLI::App* command = &app;
  int values_left = 0;
  bool flags_ended = false;
  for (const std::string& argument : arguments) {
    flags_ended = flags_ended || (values_left <= 0 && argument == "--");
    if (flags_ended || values_left > 0) {
      --values_left;
      out.push_back(argument);
    } else if (argument.starts_with('-')) {
      values_left = add_listed_flag(*command, argument, out);
    } else {
      out.push_back(listed_spelling(argument, command_names(*command)));
      command = find_command(*command, {out.back()}).command;
    }
  }
  return out;
}

std::optional<std::string> closest_spelling(std::string_view word,
                                            const std::vector<std::string>& listed) {
  std::vector<std::string> accepted = listed;
  for (const OldSpelling& row : kOldSpellings) {
    if (std::ranges::count(listed, row.listed) > 0) accepted.emplace_back(row.old);
  }
  const auto nearest = closest_match(word, accepted);
  return nearest ? std::optional(listed_spelling(*nearest, listed)) : std::nullopt;
}

}  // namespace lignum::cli
