#include "cli/config/suggestions.h"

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

#include "net/text/nearest_word.h"
#include "raft/base/error.h"

namespace lignum::cli {

std::vector<std::string> names_of_verbs(const CLI::App& app) {
  std::vector<std::string> names;
  for (const CLI::App* verb : app.get_subcommands([](const CLI::App*) { return true; })) {
    names.push_back(verb->get_name());
  }
  return names;
}

std::vector<std::string> names_of_flags(const CLI::App& app) {
  std::vector<std::string> names;
  for (const CLI::App* at = &app; at != nullptr; at = at->get_parent()) {
    for (const CLI::Option* option : at->get_options()) {
      for (const std::string& name : option->get_lnames()) names.push_back("--" + name);
    }
  }
  return names;
}

VerbPlace verb_place(const CLI::App& app, const std::vector<std::string>& words) {
  VerbPlace place{.verb = &app, .next = 0};
  while (place.next < words.size()) {
    const std::string& word = words[place.next];
    if (word.starts_with("-")) {
      const CLI::Option* option = app.get_option_no_throw(word);
      const bool takes_value = option != nullptr && option->get_items_expected_max() > 0;
      place.next += takes_value ? 2 : 1;
      continue;
    }
    const auto verbs = place.verb->get_subcommands([](const CLI::App*) { return true; });
    const auto found =
        std::ranges::find_if(verbs, [&](const CLI::App* next) { return next->get_name() == word; });
    if (found == verbs.end()) break;
    place.verb = *found;
    ++place.next;
  }
  place.next = std::min(place.next, words.size());
  return place;
}

namespace {

// What other programs call it.
std::optional<std::string> synonym(std::string_view word, const std::vector<std::string>& verbs) {
  static constexpr std::array<std::pair<std::string_view, std::string_view>, 12> kSynonyms = {
      {{"list", "ls"},
       {"rm", "delete"},
       {"remove", "delete"},
       {"delete", "rm"},
       {"remove", "rm"},
       {"show", "describe"},
       {"query", "read"},
       {"search", "read"},
       {"grep", "read"},
       {"find", "read"},
       {"cat", "read"},
       {"logs", "tail"}}};
  for (const auto& [said, meant] : kSynonyms) {
    if (said == word && std::ranges::find(verbs, meant) != verbs.end()) return std::string(meant);
  }
  return std::nullopt;
}

const CLI::Option* find_option(const CLI::App& verb, const std::string& name) {
  for (const CLI::App* at = &verb; at != nullptr; at = at->get_parent()) {
    if (const CLI::Option* option = at->get_option_no_throw(name)) return option;
  }
  return nullptr;
}

// The first word with a flag of one letter that the verb does not know: "-x". CLI11 complains first
// of a name that is missing.
std::optional<std::string> unknown_letter(const CLI::App& verb,
                                          const std::vector<std::string>& words) {
  for (std::size_t at = 0; at < words.size() && words[at] != "--"; ++at) {
    const std::string& word = words[at];
    if (!word.starts_with("-") || word == "-") continue;
    const bool is_long = word.starts_with("--");
    std::string name = is_long ? word.substr(0, word.find('=')) : word.substr(0, 2);
    const CLI::Option* option = find_option(verb, name);
    if (option == nullptr && !is_long) return word;
    const bool takes_value = option != nullptr && option->get_items_expected_max() > 0;
    if (takes_value && name == word) ++at;
  }
  return std::nullopt;
}

}  // namespace

// CLI11's own message names the word at best; the next step is what helps.
Error refuse_words(const CLI::App& app, const std::vector<std::string>& words,
                   std::string_view message) {
  const auto [verb, at] = verb_place(app, words);
  std::string path;
  for (const CLI::App* above = verb; above != &app; above = above->get_parent()) {
    path.insert(0, " " + above->get_name());
  }
  const std::string help = fmt::format("see '{}{} --help'", app.get_name(), path);
  const std::vector<std::string> verbs = names_of_verbs(*verb);
  if (at < words.size() && !verbs.empty() && !words[at].starts_with("-")) {
    auto nearest = synonym(words[at], verbs);
    if (!nearest) nearest = nearest_word(words[at], verbs);
    return Error(Errc::kInvalidArgument,
                 fmt::format("there is no verb '{}'{}; {}", words[at],
                             nearest ? fmt::format("; did you mean '{}'?", *nearest) : "", help));
  }
  const std::vector<std::string> flags = names_of_flags(*verb);
  for (const std::string& word : words) {
    if (word == "--") break;
    const std::string flag = word.substr(0, word.find('='));
    if (!flag.starts_with("--") || std::ranges::find(flags, flag) != flags.end()) continue;
    const auto nearest = nearest_word(flag, flags);
    return Error(Errc::kInvalidArgument,
                 fmt::format("there is no flag '{}' here{}; {}", flag,
                             nearest ? fmt::format("; did you mean '{}'?", *nearest) : "", help));
  }
  if (const auto letter = unknown_letter(*verb, words)) {
    // "-healthcheck" is a query.
    const bool may_be_query = letter->size() > 2 && find_option(*verb, "--query") != nullptr;
    return Error(
        Errc::kInvalidArgument,
        fmt::format("there is no flag '{}' here; {}", letter->substr(0, 2),
                    may_be_query ? fmt::format("a query is written --query '{}'", *letter) : help));
  }
  return Error(Errc::kInvalidArgument, fmt::format("{}; {}", message, help));
}

}  // namespace lignum::cli
