#include "cli/config/completion.h"

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/config/suggestions.h"
#include "raft/base/error.h"

namespace lignum::cli {

namespace {

using WordList = std::vector<std::string>;

// What stands before the last word, and where that leads.
struct Place {
  const CLI::App* verb = nullptr;
  // The flag whose value the last word is, or none.
  const CLI::Option* flag = nullptr;
};

const CLI::Option* flag_of(const CLI::App* verb, const std::string& word) {
  for (; verb != nullptr; verb = verb->get_parent()) {
    if (const CLI::Option* option = verb->get_option_no_throw(word)) return option;
  }
  return nullptr;
}

Place place_of(const CLI::App& app, const WordList& words) {
  const WordList before(words.begin(), words.empty() ? words.end() : words.end() - 1);
  Place place{.verb = verb_place(app, before).verb, .flag = nullptr};
  const bool flags_ended = std::ranges::find(before, "--") != before.end();
  if (before.empty() || flags_ended || !before.back().starts_with('-')) return place;
  const CLI::Option* option = flag_of(place.verb, before.back());
  if (option != nullptr && option->get_items_expected_max() > 0) place.flag = option;
  return place;
}

WordList outputs_of(std::string_view verb) {
  if (verb == "append") return {"json"};
  if (verb == "read" || verb == "tail") {
    return {"short", "short-iso", "verbose", "cat", "raw", "json", "json-pretty", "logfmt"};
  }
  return {"table", "json"};
}

// The values of a flag that takes only certain ones, or has names for some.
WordList values_of(const CLI::App& verb, const CLI::Option& flag) {
  const std::string name = flag.get_lnames().empty() ? "" : flag.get_lnames().front();
  if (name == "output") return outputs_of(verb.get_name());
  if (name == "priority" || name == "level") {
    return {"trace", "debug", "info", "notice", "warn", "error", "critical", "alert", "fatal"};
  }
  if (name == "compress") return {"none", "gzip", "snappy", "lz4", "zstd"};
  if (name == "color") return {"auto", "always", "never"};
  if (name == "retention") return {"forever"};
  if (name == "by" && verb.get_name() == "count") return {"level", "1m", "1h"};
  if (name == "by") return {"event", "append"};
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

WordList candidates(const CLI::App& app, const WordList& words) {
  const Place place = place_of(app, words);
  if (place.flag != nullptr) return values_of(*place.verb, *place.flag);
  if (!words.empty() && words.back().starts_with('-')) return names_of_flags(*place.verb);
  const std::string& verb = place.verb->get_name();
  if (verb == "log-level") return {"trace", "debug", "info", "warn", "error"};
  if (verb == "completion") return {"bash", "zsh", "fish"};
  return names_of_verbs(*place.verb);
}

}  // namespace

WordList words_at_end(const CLI::App& app, const WordList& words) {
  const std::string prefix = words.empty() ? std::string() : words.back();
  WordList found = candidates(app, words);
  std::erase_if(found, [&](const std::string& word) { return !word.starts_with(prefix); });
  return found;
}

NameKind name_at_end(const CLI::App& app, const WordList& words) {
  if (words.empty() || words.back().starts_with('-')) return NameKind::kNone;
  const Place place = place_of(app, words);
  if (place.flag != nullptr) return name_of_flag(*place.flag);
  // The shell completes the first word, which is a file.
  const bool is_file = words.size() < 2 || words[words.size() - 2] == "follow";
  const CLI::App* const above = place.verb->get_parent();
  const std::string verb =
      (above == nullptr || above == &app ? "" : above->get_name() + " ") + place.verb->get_name();
  if (verb == "follow" && is_file) return NameKind::kNone;
  if (verb == "consumers seek" && words[words.size() - 2] != "seek") return NameKind::kStream;
  using Row = std::pair<std::string_view, NameKind>;
  static constexpr std::array<Row, 23> kVerbs = {{{"append", NameKind::kStream},
                                                  {"follow", NameKind::kStream},
                                                  {"read", NameKind::kStream},
                                                  {"tail", NameKind::kStream},
                                                  {"count", NameKind::kStream},
                                                  {"streams describe", NameKind::kStream},
                                                  {"streams set", NameKind::kStream},
                                                  {"streams trim", NameKind::kStream},
                                                  {"streams delete", NameKind::kStream},
                                                  {"shards ls", NameKind::kStream},
                                                  {"shards move", NameKind::kStream},
                                                  {"consumers describe", NameKind::kConsumers},
                                                  {"consumers seek", NameKind::kConsumers},
                                                  {"consumers delete", NameKind::kConsumers},
                                                  {"users set", NameKind::kUser},
                                                  {"users rm", NameKind::kUser},
                                                  {"key add", NameKind::kUser},
                                                  {"key rm", NameKind::kUser},
                                                  {"login", NameKind::kContext},
                                                  {"logout", NameKind::kContext},
                                                  {"context use", NameKind::kContext},
                                                  {"context show", NameKind::kContext},
                                                  {"context rm", NameKind::kContext}}};
  const auto* const found = std::ranges::find(kVerbs, verb, &Row::first);
  return found == kVerbs.end() ? NameKind::kNone : found->second;
}

namespace {

constexpr std::string_view kBash = R"sh(# logctl completion for bash: source this file
_logctl() {
  mapfile -t COMPREPLY < <(logctl __complete -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o default -F _logctl logctl
)sh";

// Not a raw string: clang-format takes the inside of this one for code.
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
  return fail(Errc::kInvalidArgument,
              fmt::format("no completion for '{}'; there is one for bash, zsh and fish", shell));
}

}  // namespace lignum::cli
