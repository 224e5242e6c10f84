// Tests the usage errors and the help of the jepsen command line.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "jepsen/live/process.h"

namespace lignum::cluster::jepsen_cli_test {
namespace {

using testing::HasSubstr;
using testing::IsEmpty;
using testing::StartsWith;

constexpr int kUsage = 2;

RunResult jepsen(std::vector<std::string> words) {
  words.insert(words.begin(), "jepsen");
  return run({.command = std::move(words)});
}

TEST(JepsenCli, SuggestsClosestCommandOrFlag) {
  for (const auto& [words, message] : std::vector<std::pair<std::vector<std::string>, std::string>>{
           {{"sin"}, "jepsen: unknown command 'sin'; did you mean 'sim'?; see 'jepsen --help'\n"},
           {{"sim", "--sed", "7"},
            "jepsen: unknown flag '--sed'; did you mean '--seed'?; see 'jepsen sim "
            "--help'\n"},
           {{"explore", "--replica=3"},
            "jepsen: unknown flag '--replica'; did you mean '--replicas'?; see 'jepsen "
            "explore --help'\n"}}) {
    const RunResult refused = jepsen(words);
    EXPECT_EQ(refused.exit_code, kUsage);
    EXPECT_THAT(refused.out, IsEmpty());
    EXPECT_EQ(refused.err, message);
  }
}

TEST(JepsenCli, UsageErrorsAreOneLineAndMentionHelp) {
  for (const auto& words :
       std::vector<std::vector<std::string>>{{},
                                             {"sim"},
                                             {"sim", "--seed", "x"},
                                             {"sim", "--seed", "-1"},
                                             {"sim", "--seed", "18446744073709551616"},
                                             {"sim", "--seeds", "1..2", "--mutant-seconds", "5"},
                                             {"sim", "--seed"},
                                             {"sim", "--trace"},
                                             {"sim", "--seed", "1", "--jobs", "0"},
                                             {"explore", "--replicas", "9"},
                                             {"check"}}) {
    const RunResult refused = jepsen(words);
    EXPECT_EQ(refused.exit_code, kUsage);
    EXPECT_THAT(refused.out, IsEmpty());
    EXPECT_THAT(refused.err, StartsWith("jepsen: "));
    EXPECT_THAT(refused.err, HasSubstr("--help'"));
    EXPECT_EQ(refused.err.find('\n') + 1, refused.err.size()) << refused.err;
  }
}

TEST(JepsenCli, ErrorsNameInvalidValue) {
  // Neither value may be parsed as the largest seed.
  for (const char* const seed : {"-1", "18446744073709551616"}) {
    EXPECT_THAT(jepsen({"sim", "--seed", seed}).err,
                HasSubstr(std::string("invalid seed '") + seed + "'"));
  }
  EXPECT_THAT(jepsen({"sim", "--seeds", "1..2", "--mutant-seconds", "5"}).err,
              HasSubstr("--mutants"));
  EXPECT_THAT(jepsen({"sim", "--seeds", "9..1"}).err, HasSubstr("'9..1'"));
  EXPECT_THAT(jepsen({"sim", "--corpus", "/nowhere"}).err, HasSubstr("'/nowhere'"));
}

TEST(JepsenCli, FailsWhenStdoutIsNotWritable) {
  for (const char* const words : {"sim --seed 1", "sim --seeds 1..2", "--help"}) {
    const std::string command = std::string("'" LIGNUM_BIN_DIR "/jepsen' ") + words + " >/dev/full";
    const RunResult full = run({.command = {"/bin/sh", "-c", command}});
    EXPECT_EQ(full.exit_code, 7) << words;
    EXPECT_THAT(full.err, HasSubstr("cannot write to standard output: No space left")) << words;
  }
}

TEST(JepsenCli, HelpExitsWithZero) {
  for (const auto& words :
       std::vector<std::vector<std::string>>{{"--help"}, {"sim", "--help"}, {"explore", "-h"}}) {
    const RunResult help = jepsen(words);
    EXPECT_EQ(help.exit_code, 0);
    EXPECT_THAT(help.out, HasSubstr("Usage: jepsen"));
    EXPECT_THAT(help.err, IsEmpty());
  }
  EXPECT_THAT(jepsen({"sim", "--help"}).out, HasSubstr("--seeds"));
}

}  // namespace
}  // namespace lignum::cluster::jepsen_cli_test
