// Checks the repository against each rule, and checks that each rule reports a violation.

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <string_view>
#include <utility>

#include "tests/tidy/rules.h"
#include "tests/tidy/tree.h"

namespace lignum::tidy {
namespace {

// Read once: the rules do not change it.
const Tree& repository() {
  static const Tree kTree = Tree::read(LIGNUM_SOURCE_DIR);
  return kTree;
}

std::string describe(const Findings& findings) {
  std::string text;
  for (const Finding& finding : findings) {
    text += "  " + finding.describe() + "\n";
  }
  return text;
}

using Rule = Findings (*)(const Tree&);

void expect_clean(Rule rule) {
  const Findings findings = rule(repository());
  EXPECT_TRUE(findings.empty()) << describe(findings);
}

// Expects `message` for `path` in a copy of the repository in which that file contains `text`.
void expect_finding(Rule rule, const std::string& path, std::string text,
                    std::string_view message) {
  // These two rules are slow, and look at each file by itself.
  Tree tree = rule == check_adapters || rule == check_terminology ? Tree() : repository();
  tree.write(path, std::move(text));
  const Findings findings = rule(tree);
  EXPECT_TRUE(std::ranges::any_of(findings,
                                  [&](const Finding& finding) {
                                    return finding.file == path &&
                                           finding.message.find(message) != std::string::npos;
                                  }))
      << "expected at " << path << ": " << message << "\nfound:\n"
      << describe(findings);
}

std::string repeated(std::string_view line, int times) {
  std::string text;
  for (int i = 0; i < times; ++i) {
    text += line;
  }
  return text;
}

TEST(Tidy, SizesAreWithinLimits) { expect_clean(check_sizes); }

TEST(Tidy, ReportsOversizedFilesLinesAndFunctions) {
  expect_finding(check_sizes, "raft/long.cc", repeated("int x;\n", 1001), "file of 1001 lines");
  expect_finding(check_sizes, "raft/wide.cc", std::string(101, 'x'), "more than 100 columns");
  expect_finding(check_sizes, "raft/deep.cc", "void f() {\n" + repeated("  g();\n", 71) + "}\n",
                 "function of 71 lines");
}

TEST(Tidy, OnlyTrimmerEncodesTrims) {
  expect_clean(check_trims);
  expect_finding(check_trims, "server/group/data/retention/evictor.cc",
                 "encode_trim_shard(key, start);\n", "Trimmer::trim()");
}

TEST(Tidy, PrimitivesGainNoUsers) {
  expect_clean(check_primitives);
  expect_finding(check_primitives, "raft/core.cc", "std::from_chars(a, b, c);\n", "primitives");
  expect_finding(check_primitives, "tests/tidy/primitive_users.txt", "std::thread raft/core.cc\n",
                 "no longer needed");
}

TEST(Tidy, SiblingDirectoriesDoNotIncludeEachOther) {
  expect_clean(check_directory_cycles);
  expect_finding(check_directory_cycles, "storage/columns/a.cc", "#include \"storage/log/log.h\"\n",
                 "storage/columns and storage/log include each other");
}

TEST(Tidy, LayersIncludeOnlyLowerLayers) { expect_clean(check_layers); }

TEST(Tidy, ReportsIncludeOfHigherLayer) {
  expect_finding(check_layers, "raft/core.cc", "#include \"storage/log/log.h\"\n",
                 "raft core must not");
  expect_finding(check_layers, "raft/core.cc", "#include <boost/asio/post.hpp>\n", "must not");
  expect_finding(check_layers, "raft/base/types.h", "#include \"raft/core.h\"\n", "base must not");
  expect_finding(check_layers, "storage/log/log.h", "#include \"raft/core.h\"\n",
                 "storage must not");
  expect_finding(check_layers, "storage/format/record_batch.cc", "#include \"storage/log/log.h\"\n",
                 "formats must not");
  expect_finding(check_layers, "net/client/client.h", "#include \"server/app/app.h\"\n",
                 "net must not");
  expect_finding(check_layers, "net/client/client.h", "#include \"storage/log/log.h\"\n",
                 "net must not");
  expect_finding(check_layers, "server/replica/replica.cc", "#include <boost/asio/post.hpp>\n",
                 "server core must not");
  expect_finding(check_layers, "server/replica/replica.cc",
                 "#include \"storage/io/posix_file.h\"\n", "use its interface");
  expect_finding(check_layers, "storage/query/query.h", "#include \"net/client/client.h\"\n",
                 "query must not");
  expect_finding(check_layers, "storage/log/log.h", "#include <boost/json/value.hpp>\n",
                 "storage must not");
  expect_finding(check_layers, "cli/main.cc", "#include \"server/app/app.h\"\n", "cli must not");
}

TEST(Tidy, OnlyAdaptersAreNondeterministic) { expect_clean(check_adapters); }

TEST(Tidy, ReportsNondeterminismOutsideAdapters) {
  expect_finding(check_adapters, "raft/core.cc", "std::thread t;\n", "a thread");
  expect_finding(check_adapters, "raft/core.cc", "std::mutex m;\n", "a lock");
  expect_finding(check_adapters, "server/app/app.cc", "std::mutex m;\n", "a lock");
  expect_finding(check_adapters, "server/replica/replica.cc",
                 "auto t = std::chrono::steady_clock::now();", "a clock");
  expect_finding(check_adapters, "net/client/producer/producer.cc",
                 "#include <boost/asio/post.hpp>\n", "Asio");
  expect_finding(check_adapters, "storage/log/segment.cc", "std::random_device r;\n",
                 "a random device");
  expect_finding(check_adapters, "tests/raft/some_test.cc", "std::this_thread::sleep_for(1s);\n",
                 "a sleep");
  expect_finding(check_adapters, "storage/log/segment.cc", "::fdatasync(file);\n", "a system call");
}

TEST(Tidy, IgnoresRestrictedWordsInCommentsAndStrings) {
  Tree tree;
  tree.write("raft/prose.cc", "// std::thread\n/* std::mutex\n */ auto s = \"steady_clock\";\n");
  EXPECT_TRUE(std::ranges::none_of(check_adapters(tree), [](const Finding& finding) {
    return finding.file == "raft/prose.cc";
  }));
}

TEST(Tidy, HeadersFollowConventions) { expect_clean(check_headers); }

TEST(Tidy, ReportsHeaderViolations) {
  expect_finding(check_headers, "raft/bare.h", "int x;\n", "without #pragma once");
  expect_finding(check_headers, "raft/bare.h", "#pragma once\n\nint x;\n", "on its purpose");
  expect_finding(check_headers, "raft/base/error.cc",
                 "#include <string>\n#include \"raft/base/error.h\"\n", "own header first");
}

TEST(Tidy, EverySourceHasATarget) { expect_clean(check_targets); }

TEST(Tidy, ReportsSourceWithoutTarget) {
  expect_finding(check_targets, "raft/forgotten_source.cc", "int x;\n", "not listed");
}

TEST(Tidy, EveryErrorHasAnExitCode) { expect_clean(check_exit_codes); }

TEST(Tidy, ReportsErrorWithoutExitCode) {
  std::string header(repository().text("raft/base/error.h"));
  header.insert(header.find("  kInternal"), "  kForgotten = 99,\n");
  expect_finding(check_exit_codes, "raft/base/error.h", header, "kForgotten");
}

TEST(Tidy, LinkTargetsExist) { expect_clean(check_links); }

TEST(Tidy, ReportsBrokenLinks) {
  expect_finding(check_links, "docs/lost.md", "[there](nowhere.md)\n", "no such file");
  expect_finding(check_links, "docs/lost.md", "# Here\n[there](#nowhere)\n", "no such heading");
  expect_finding(check_links, "raft/lost.h", "// see docs/nowhere.md\n", "docs/nowhere.md");
}

TEST(Tidy, CitedInvariantsExist) { expect_clean(check_cited_invariants); }

TEST(Tidy, ReportsUnknownInvariants) {
  expect_finding(check_cited_invariants, "raft/core.cc", "// Halts (invariant A99).\n",
                 "no invariant A99");
  expect_finding(check_cited_invariants, "docs/lost.md", "Invariants B1, Z and D1 - D9 say so.\n",
                 "no invariant Z");
  expect_finding(check_cited_invariants, "docs/lost.md", "Invariants B1, A and D1 - D9 say so.\n",
                 "no invariant D9");
}

TEST(Tidy, CommandsInDocumentsExist) { expect_clean(check_commands); }

TEST(Tidy, ReportsUnknownDevCommands) {
  expect_finding(check_commands, "README.md", "run `./dev fly`\n", "no command 'fly'");
}

TEST(Tidy, ContainsNoToDoMarkers) { expect_clean(check_open_notes); }

TEST(Tidy, ReportsToDoMarkers) {
  expect_finding(check_open_notes, "raft/core.cc",
                 "// TO"
                 "DO: all of it\n",
                 "left open");
}

TEST(Tidy, UsesNoRetiredWords) { expect_clean(check_terminology); }

TEST(Tidy, ReportsRetiredWords) {
  expect_finding(check_terminology, "raft/core.cc", "GroupSeat x;\n", "'seat' is retired");
  expect_finding(check_terminology, "raft/core.cc", "int lanes_max;\n", "use reactor");
  expect_finding(check_terminology, "docs/new.md", "Open the folder.\n", "use directory");
  expect_finding(check_terminology, "raft/sieve.cc", "", "'sieve' is retired");
}

TEST(Tidy, ReportsDefinitionFromGlossary) {
  expect_finding(check_terminology, "raft/core.h", "// A group is a Raft group.\n", "glossary");
}

TEST(Tidy, TopLevelHasOnlyPermittedEntries) { expect_clean(check_top_level); }

TEST(Tidy, ReportsUnexpectedTopLevelEntry) {
  expect_finding(check_top_level, "utils/strings.h", "#pragma once\n", "does not belong");
}

}  // namespace
}  // namespace lignum::tidy
