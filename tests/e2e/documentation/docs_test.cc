// Checks the documentation against the programs: every flag is in the manual, and every command
// that a document shows exists.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cctype>
#include <cstddef>
#include <filesystem>
#include <set>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/live/process.h"

namespace lignum::cluster::docs_test {
namespace {

using testing::HasSubstr;

std::string document(const std::filesystem::path& path) {
  const std::string text = read_file(std::filesystem::path(LIGNUM_SOURCE_DIR) / path);
  EXPECT_FALSE(text.empty()) << path << " is missing";
  return text;
}

std::string help(std::vector<std::string> command) {
  command.emplace_back("--help");
  return run({.command = std::move(command)}).out;
}

// Returns every --flag in a help text.
std::set<std::string> flags_in(std::string_view text) {
  std::set<std::string> flags;
  for (std::size_t at = text.find("--"); at != std::string_view::npos; at = text.find("--", at)) {
    std::size_t end = at + 2;
    while (end < text.size() &&
           (std::islower(static_cast<unsigned char>(text[end])) != 0 || text[end] == '-')) {
      ++end;
    }
    if (end > at + 3) {
      flags.emplace(text.substr(at, end - at));
    }
    at = end;
  }
  return flags;
}

TEST(DocsTest, LogdManualListsEveryFlag) {
  const std::string manual = document("docs/man/logd.8.scd");
  const auto flags = flags_in(help({"logd"}));
  EXPECT_GT(flags.size(), 10);
  for (const std::string& flag : flags) {
    EXPECT_THAT(manual, HasSubstr(flag));
  }
}

// The lines of a help text that describe options. Examples may have flags of other programs.
std::string options_in(const std::string& text) {
  std::istringstream lines(text);
  std::string options;
  for (std::string line; std::getline(lines, line);) {
    if (line.starts_with("  -")) options += line + "\n";
  }
  return options;
}

// Returns the commands that a help text lists, under "Subcommands:" or headings such as
// "Search commands:".
std::vector<std::string> commands_in(const std::string& text) {
  std::istringstream lines(text);
  std::vector<std::string> subcommands;
  bool in_list = false;
  for (std::string line; std::getline(lines, line);) {
    if (!line.starts_with("  ")) {
      in_list = line.ends_with("commands:");
    } else if (in_list) {
      std::istringstream words(line);
      words >> subcommands.emplace_back();
    }
  }
  return subcommands;
}

// The synopsis has a line such as "*logctl* *nodes* *drain*|*undrain* _NODE_".
void expect_synopsis(const std::string& manual, const std::vector<std::string>& command) {
  std::string start;
  for (std::size_t i = 0; i < std::min<std::size_t>(command.size(), 2); ++i) {
    start += "*" + command[i] + "* ";
  }
  start.pop_back();
  std::istringstream lines(manual);
  bool found = false;
  for (std::string line; std::getline(lines, line);) {
    found = found || (line.starts_with(start) && line.contains("*" + command.back() + "*"));
  }
  EXPECT_TRUE(found) << "no synopsis of " << testing::PrintToString(command);
}

// Returns how many commands there are.
int expect_described(const std::string& manual, const std::vector<std::string>& command) {
  const std::string text = help(command);
  for (const std::string& flag : flags_in(options_in(text))) {
    EXPECT_TRUE(manual.contains(flag)) << command.back() << " " << flag;
  }
  const std::vector<std::string> subcommands = commands_in(text);
  if (subcommands.empty()) expect_synopsis(manual, command);
  int count = 1;
  for (const std::string& subcommand : subcommands) {
    std::vector<std::string> longer = command;
    longer.push_back(subcommand);
    count += expect_described(manual, longer);
  }
  return count;
}

TEST(DocsTest, LogctlManualListsEveryCommandAndFlag) {
  EXPECT_GT(expect_described(document("docs/man/logctl.1.scd"), {"logctl"}), 30);
}

// An error in a page would fail `./dev dist`.
TEST(DocsTest, ScdocAcceptsManualPages) {
  if (run({.command = {"/bin/sh", "-c", "command -v scdoc"}}).exit_code != 0) {
    GTEST_SKIP() << "scdoc is not installed";
  }
  for (const char* page : {"docs/man/logctl.1.scd", "docs/man/logd.8.scd"}) {
    const RunResult made = run({.command = {"/bin/sh", "-c", "exec scdoc"}}, document(page));
    EXPECT_EQ(made.exit_code, 0) << page << ": " << made.err;
    EXPECT_THAT(made.out, HasSubstr(".TH")) << page;
  }
}

// Splits a command line at whitespace.
std::vector<std::string> words_of(std::string_view command) {
  std::istringstream in{std::string(command)};
  std::vector<std::string> words;
  for (std::string word; in >> word;) {
    words.push_back(word);
  }
  return words;
}

// Returns true if the command at the start of `words` exists. Flags and arguments are ignored.
bool exists(const std::vector<std::string>& words) {
  std::vector<std::string> command = {"logctl"};
  if (words.empty()) {
    return true;
  }
  command.push_back(words[0]);
  const bool has_second = words[0] == "streams" || words[0] == "bench" || words[0] == "nodes";
  if (has_second && words.size() > 1) {
    command.push_back(words[1]);
  }
  command.emplace_back("--help");
  return run({.command = command}).exit_code == 0;
}

TEST(DocsTest, DocumentedCommandsExist) {
  for (const char* name : {"README.md", "docs/HACKING.md", "docs/operating/running.md",
                           "docs/operating/disk-failure.md"}) {
    const std::string text = document(name);
    for (std::string_view rest = text; !rest.empty();) {
      const std::string_view line = rest.substr(0, rest.find('\n'));
      rest.remove_prefix(std::min(line.size() + 1, rest.size()));
      constexpr std::string_view kCall = "$ logctl ";
      if (const std::size_t at = line.find(kCall); at != std::string_view::npos) {
        EXPECT_TRUE(exists(words_of(line.substr(at + kCall.size())))) << name << ": " << line;
      }
    }
  }
}

// tests/net/client/install_test.cmake builds and runs these examples.
TEST(DocsTest, LoggerPageContainsTestedExamples) {
  const std::string manual = document("docs/guides/logger.md");
  EXPECT_THAT(manual, HasSubstr(document("tests/net/client/consumer/logging.cc")));
  EXPECT_THAT(manual, HasSubstr(document("tests/net/client/consumer/spdlog_logging.cc")));
}

}  // namespace
}  // namespace lignum::cluster::docs_test
