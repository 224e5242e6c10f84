// Walks all commands of logctl and checks the naming rules of docs/STYLE.md. Also tests the old
// spellings.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <CLI/App.hpp>
#include <CLI/Config.hpp>
#include <CLI/Formatter.hpp>
#include <cstddef>
#include <map>
#include <set>
#include <sstream>
#include <string>
#include <variant>
#include <vector>

#include "cli/command_line.h"
#include "cli/config/completion.h"
#include "cli/config/old_spellings.h"
#include "raft/base/time.h"

namespace lignum::cli::command_tree_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Not;

using WordSet = std::set<std::string>;

std::vector<std::string> words_in(const std::string& text) {
  std::istringstream in(text);
  std::vector<std::string> words;
  for (std::string word; in >> word;) words.push_back(word);
  return words;
}

// Returns the help or the error that a command line prints, or "" if it is a valid command.
std::string printed_by(const std::string& line) {
  const auto parsed = parse_command_line(words_in(line), WallTime());
  if (!parsed) return parsed.error().message();
  const auto* const help = std::get_if<HelpText>(&*parsed);
  return help == nullptr ? "" : help->text;
}

// What the help of one command lists.
struct ListedCommand {
  WordSet subcommands;
  // Maps each long flag to its short one, or to "".
  std::map<std::string, std::string> flags;
};
// The keys are commands, such as "users keys add"; "" is logctl itself.
using ListedCommands = std::map<std::string, ListedCommand>;

void walk_help(const std::string& path, ListedCommands& all) {
  ListedCommand& command = all[path];
  std::istringstream lines(printed_by(path + " --help"));
  std::string heading;
  for (std::string line; std::getline(lines, line);) {
    if (!line.starts_with("  ")) heading = line;
    if (!line.starts_with("  ") || line.starts_with("   ")) continue;
    const std::string name = words_in(line).at(0);
    if (heading.ends_with("commands:")) command.subcommands.insert(name);
    if (heading != "Options:") continue;
    const std::size_t long_name = name.find("--");
    command.flags[name.substr(long_name)] = long_name == 0 ? "" : name.substr(0, 2);
  }
  const std::string prefix = path.empty() ? "" : path + " ";
  for (const std::string& name : command.subcommands) walk_help(prefix + name, all);
}

const ListedCommands& listed_commands() {
  static const ListedCommands kAll = [] {
    ListedCommands all;
    walk_help("", all);
    return all;
  }();
  return kAll;
}

TEST(CommandTree, EveryCommandIsListedUnderATask) {
  EXPECT_GT(listed_commands().size(), 100U);
  EXPECT_THAT(printed_by("--help"), HasSubstr("Search commands:\n  read "));
  EXPECT_THAT(printed_by("--help"), Not(HasSubstr("Subcommands:"))) << "see kCommandGroups";
}

TEST(CommandTree, EveryNounHasEverySubcommandThatHasAMeaning) {
  const std::map<std::string, WordSet> meaningless = {
      // These are immutable, and `ls` shows all there is.
      {"backups", {"describe", "set"}},
      {"users keys", {"describe", "set"}},
      // Their clients create them, and `seek` changes their offsets.
      {"consumers", {"add", "set"}},
      // They have no settings, and are permanent.
      {"groups", {"describe", "set", "rm"}},
      // A node joins by itself, and has its own configuration file.
      {"nodes", {"add", "set"}},
      // They always exist.
      {"settings", {"add", "describe", "rm"}},
      // They are part of a stream.
      {"shards", {"add", "describe", "set", "rm"}}};
  const WordSet shared = {"add", "ls", "describe", "set", "rm"};
  for (const auto& [path, command] : listed_commands()) {
    WordSet missing = shared;
    for (const std::string& name : command.subcommands) missing.erase(name);
    if (missing == shared) continue;
    EXPECT_EQ(missing, meaningless.contains(path) ? meaningless.at(path) : WordSet()) << path;
  }
}

TEST(CommandTree, NoCommandListsASynonym) {
  WordSet synonyms = {"new",        "list",    "get",      "show",    "inspect", "update",
                      "edit",       "alter",   "remove",   "del",     "--force", "--limit",
                      "--severity", "--start", "--filter", "--regex", "--ttl",   "--preview"};
  for (const OldSpelling& row : kOldSpellings) synonyms.emplace(row.old);
  for (const auto& [path, command] : listed_commands()) {
    for (const std::string& name : command.subcommands) {
      EXPECT_FALSE(synonyms.contains(name)) << path << " " << name;
    }
    for (const auto& [name, letter] : command.flags) {
      EXPECT_FALSE(synonyms.contains(name) || synonyms.contains(letter)) << path << " " << name;
    }
  }
}

TEST(CommandTree, AFlagHasTheSameNamesEverywhere) {
  std::map<std::string, WordSet> letters_of;
  std::map<std::string, WordSet> names_of;
  for (const auto& [path, command] : listed_commands()) {
    for (const auto& [name, letter] : command.flags) {
      letters_of[name].insert(letter);
      if (!letter.empty()) names_of[letter].insert(name);
    }
    // `contexts describe` prints only addresses, one per line.
    if (path.ends_with(" ls") || (path.ends_with(" describe") && path != "contexts describe")) {
      EXPECT_TRUE(command.flags.contains("--output")) << path;
    }
  }
  WordSet inconsistent;
  WordSet with_plural;
  for (const auto& [name, letters] : letters_of) {
    if (letters.size() > 1) inconsistent.insert(name);
    if (letters_of.contains(name + "s")) with_plural.insert(name);
  }
  for (const auto& [letter, names] : names_of) {
    if (names.size() > 1) inconsistent.insert(letter);
  }
  // -v excludes records, as in grep, but not files. -f is --file or --follow, as in kubectl.
  EXPECT_THAT(inconsistent, ElementsAre("--exclude", "-f"));
  // Each of these means something other than its plural.
  EXPECT_THAT(with_plural, ElementsAre("--admin", "--field", "--file", "--group", "--stream"));
}

TEST(OldSpellings, AreTranslatedOnlyWhereTheyAreACommandOrAFlag) {
  CLI::App app;
  std::string text;
  app.add_option("-e", text);
  CLI::App& add = *app.add_subcommand("streams")->add_subcommand("add");
  add.add_option("-l,--level", text);
  add.add_option("-g,--grep", text);
  add.add_flag("-f");
  const std::map<std::string, std::string> cases = {
      {"streams create create", "streams add create"},
      {"-e create streams -e delete create", "-e create streams -e delete add"},
      {"create streams delete", "create streams delete"},
      {"streams add --priority a --priority=b", "streams add --level a --level=b"},
      {"streams add -p a -pb -fp c -fpd",
       "streams add --level a --level b -f --level c -f --level d"},
      {"streams add -g -p --grep --priority -fg -p", "streams add -g -p --grep --priority -fg -p"},
      {"streams add -gp --grep=x -p -p", "streams add -gp --grep=x --level -p"},
      {"streams add -g -- -p a -- -p", "streams add -g -- --level a -- -p"},
      {"streams add - -xp --columns a", "streams add - -xp --columns a"}};
  for (const auto& [given, listed] : cases) {
    EXPECT_EQ(with_listed_spellings(app, words_in(given)), words_in(listed));
  }
}

TEST(OldSpellings, AreAcceptedByTheCommands) {
  for (const char* const line :
       {"streams create app", "streams delete app", "consumers delete billing", "users create ada",
        "users keys delete ada 1", "backups create /mnt", "tail -fp warn app",
        "count app --priority=warn", "searches add slow app --columns ms",
        "metrics set lines --expire 1d", "bench baseline -d /x", "bench baseline --dir /x"}) {
    EXPECT_EQ(printed_by(line), "") << line;
  }
  EXPECT_EQ(printed_by("help streams create"), printed_by("streams add --help"));
}

TEST(OldSpellings, ATypoSuggestsTheListedSpelling) {
  EXPECT_THAT(printed_by("users delte ada"), HasSubstr("did you mean 'rm'?"));
  EXPECT_THAT(printed_by("read app --priorty warn"), HasSubstr("did you mean '--level'?"));
  EXPECT_THAT(printed_by("streams create app --shard 1"),
              HasSubstr("did you mean '--shards'?; see 'logctl streams add --help'"));
  EXPECT_THAT(printed_by("stat --priority warn"), HasSubstr("unknown flag '--priority'; see"));
}

TEST(OldSpellings, CompletionUnderstandsThemButDoesNotOfferThem) {
  EXPECT_THAT(complete_arguments({"streams", "cr"}), IsEmpty());
  EXPECT_THAT(complete_arguments({"read", "--pri"}), IsEmpty());
  EXPECT_THAT(complete_arguments({"backups", "create"}), ElementsAre("create-key"));
  EXPECT_THAT(complete_arguments({"read", "--priority", "w"}), ElementsAre("warn"));
  EXPECT_EQ(name_that_follows({"streams", "delete", ""}), NameKind::kStream);
}

}  // namespace
}  // namespace lignum::cli::command_tree_test
