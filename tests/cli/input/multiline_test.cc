// Tests which lines are joined into one record: stack traces, start patterns and container output.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/input/multiline.h"
#include "cli/input/multiline_assembler.h"
#include "net/ingest/item_reader.h"
#include "raft/base/error.h"
#include "raft/base/random.h"

namespace lignum::cli::multiline_test {
namespace {

using testing::ElementsAre;

std::vector<std::string> records(std::string_view text,
                                 const JoinRule& rule = {.kind = JoinRule::Kind::kAuto}) {
  LineJoiner joiner(rule);
  std::uint64_t number = 0;
  while (!text.empty()) {
    const std::size_t end = std::min(text.find('\n'), text.size());
    joiner.add({.text = std::string(text.substr(0, end)), .begin = ++number});
    text.remove_prefix(std::min(end + 1, text.size()));
  }
  joiner.end();
  std::vector<std::string> found;
  while (const auto joined = joiner.next()) found.push_back(joined->text);
  return found;
}

TEST(Join, JoinsJavaTraceWithItsMessage) {
  const std::string error =
      "10:00:00 ERROR cannot save\n"
      "java.lang.IllegalStateException: no connection\n"
      "\tat shop.Db.open(Db.java:17)\n"
      "Caused by: java.net.ConnectException: refused\n"
      "\t... 2 more";
  EXPECT_THAT(records(error + "\n10:00:01 INFO trying again"),
              ElementsAre(error, "10:00:01 INFO trying again"));
  const std::string first = "java.lang.Error: one\n\tat a.B.c(B.java:1)";
  const std::string second = "java.lang.Error: two\n\tat a.B.c(B.java:1)";
  EXPECT_THAT(records(first + "\n" + second), ElementsAre(first, second));
}

TEST(Join, JoinsSpringBootTraceAfterBlankLine) {
  const std::string error =
      "2026-11-23T10:00:00.123Z ERROR 1 --- [main] shop.Cart : call failed\n\n"
      "org.springframework.web.client.HttpClientErrorException$NotFound: 404\n"
      "\tat shop.Cart.pay(Cart.java:42)";
  EXPECT_THAT(records(error + "\n\n" + error), ElementsAre(error, "", error));
  EXPECT_THAT(records("{}\n\na.BException", {.kind = JoinRule::Kind::kAuto, .objects = true}),
              ElementsAre("{}", "", "a.BException"));
}

TEST(Join, JoinsTheTextOfAnExceptionIfFramesFollowIt) {
  const std::string text = "java.sql.SQLException: no table:\nselect id\n\nfrom orders";
  const std::string bare = "10:00:00.123 [main] ERROR shop.Db - failed\n" + text;
  const std::string full = bare + "\n\tat a.B.c(B.java:1)\nCaused by: " + text + "\n\t... 2 more";
  EXPECT_THAT(records(full + "\nplain"), ElementsAre(full, "plain"));
  for (const char* next : {"INFO next", "2026-11-23 10:00:01 next", "Nov 23 10:00:01 web1 next"}) {
    const std::string other = fmt::format("{}\n\tat a.B.c(B.java:1)", next);
    EXPECT_THAT(records("a.BException: no\nplain\n" + other),
                ElementsAre("a.BException: no", "plain", other));
  }
  EXPECT_THAT(records("failed\na.BException: no\nnext"),
              ElementsAre("failed\na.BException: no", "next"));
}

TEST(Join, JoinsTheBracketThatEndsAnIndentedBlock) {
  const std::string error = "Error: refused\n    at connect (node:net:16:5) {\n  errno: -111\n}";
  const std::string values = "got [\n  1\n] and {\n  a: 2\n}";
  EXPECT_THAT(records(error + "\n" + values + "\nnext\n}"),
              ElementsAre(error, values, "next", "}"));
}

TEST(Join, JoinsThePartsOfAPostgresMessage) {
  // The prefixes of Debian, of Amazon RDS, and of a server that logs to the journal.
  for (const std::string prefix : {"2026-11-23 10:00:00.123 UTC [42] ada@shop ",
                                   "2026-11-23 10:00:00 UTC:[local]:ada@shop:[42]:", ""}) {
    std::string error = prefix + "ERROR:  deadlock detected";
    for (const char* part : {"DETAIL:  Process 42 waits.\n\tProcess 43 waits.", "HINT:  Retry.",
                             "CONTEXT:  while updating", "STATEMENT:  update a\n\t\n\tset b = 1"}) {
      error.append("\n").append(prefix).append(part);
    }
    const std::string next = prefix + "LOG:  statement: select 'HINT:  no'";
    EXPECT_THAT(records(std::string(error).append("\n").append(next)), ElementsAre(error, next));
  }
  const std::string numbered = "10:00:00 [42]: [3-1] ERROR:  no\n10:00:01 [42]: [4-1] HINT:  yes";
  EXPECT_THAT(records(numbered), ElementsAre(numbered));
}

TEST(Join, KeepsPostgresDetailApartFromOtherProcessesAndPrograms) {
  EXPECT_EQ(records("[local] [42] ERROR:  no\n[local] [43] DETAIL:  other").size(), 2U);
  EXPECT_EQ(records("[42] ERROR:  no\nstarted\n[42] DETAIL:  late").size(), 3U);
  EXPECT_EQ(records("QUERY:  select 1\nQUERY:  select 2").size(), 2U);
}

TEST(Join, JoinsChainedPythonTracebacks) {
  const std::string trace =
      "ERROR:root:failed\n"
      "Traceback (most recent call last):\n"
      "  File \"a.py\", line 1, in <module>\n"
      "    f()\n"
      "ValueError: bad\n"
      "\n"
      "During handling of the above exception, another exception occurred:\n"
      "\n"
      "Traceback (most recent call last):\n"
      "  File \"a.py\", line 3, in <module>\n"
      "KeyError: 'x'";
  EXPECT_THAT(records(trace + "\nINFO:root:next"), ElementsAre(trace, "INFO:root:next"));
  EXPECT_THAT(records(trace + "\n\nINFO:root:next"), ElementsAre(trace, "", "INFO:root:next"));
  const std::string alone = "Traceback (most recent call last):\n  File \"b.py\"\nOSError";
  EXPECT_THAT(records(alone + "\n" + alone), ElementsAre(alone, alone));
}

TEST(Join, JoinsPythonExceptionWithTheLinesOfADatabaseError) {
  const std::string trace =
      "ERROR:root:failed\n"
      "Traceback (most recent call last):\n"
      "  File \"a.py\", line 1, in <module>\n"
      "psycopg2.errors.LockNotAvailable: canceling statement due to lock timeout\n"
      "LINE 1: INSERT INTO orders (id)\n"
      "                    ^\n"
      "\n\n"
      "The above exception was the direct cause of the following exception:\n"
      "\n"
      "Traceback (most recent call last):\n"
      "  File \"a.py\", line 3, in <module>\n"
      "RuntimeError: order was not saved";
  EXPECT_THAT(records(trace + "\nINFO:root:next"), ElementsAre(trace, "INFO:root:next"));
}

TEST(Join, JoinsTheLastTextOfATracebackUnlessTheProgramWritesPlainLines) {
  const std::string start = "Traceback (most recent call last):\n  File \"a.py\", line 1, in ";
  const std::string crash = start + "<module>\nOSError: bad:\nno port\n\nsee the manual";
  const std::string logged = "ERROR no\n" + start + "f\nOSError: bad:\nno port";
  EXPECT_THAT(records(crash), ElementsAre(crash));
  EXPECT_THAT(records("DEBUG a\n" + crash + "\n\nINFO b"),
              ElementsAre("DEBUG a", crash, "", "INFO b"));
  EXPECT_THAT(records(logged + "\n" + logged), ElementsAre(logged, logged));
  EXPECT_EQ(records("started\n" + start + "<module>\nOSError\nstarted").size(), 3U);
}

TEST(Join, JoinsGoPanicWithAllGoroutines) {
  const std::string panic =
      "panic: index out of range [5] with length 3\n"
      "\n"
      "goroutine 1 [running]:\n"
      "main.(*Cart).Save(0xc000012345, {0x1, 0x2})\n"
      "\t/src/cart.go:8 +0x1d\n"
      "created by main.main in goroutine 7\n"
      "\t/src/main.go:12 +0x25\n"
      "\n"
      "goroutine 7 [chan receive]:\n"
      "main.main()\n"
      "\t/src/main.go:14 +0x25\n"
      "exit status 2";
  EXPECT_THAT(records("started\n" + panic + "\nstarted (again)"),
              ElementsAre("started", panic, "started (again)"));
}

TEST(Join, JoinsDotNetTrace) {
  const std::string trace =
      "Unhandled exception. System.InvalidOperationException: bad\n"
      " ---> System.Exception: inner\n"
      "   at Shop.Db.Open() in /src/Db.cs:line 5\n"
      "--- End of stack trace from previous location ---\n"
      "   at Shop.Cart.Save()";
  EXPECT_THAT(records(trace + "\ninfo: next"), ElementsAre(trace, "info: next"));
}

TEST(Join, JoinsGoFunctionsWithoutArguments) {
  const std::string trace =
      "ERROR no\nmain.(*Cart).Save\n\t/a/cart.go:8\nmain.main\n\t/a/main.go:3";
  EXPECT_THAT(records(trace + "\ncart.txt"), ElementsAre(trace, "cart.txt"));
}

TEST(Join, JoinsTracebackToDebugLineOnlyIfThatReportsACaughtFailure) {
  const std::string start = "\nTraceback (most recent call last):\n  File \"a.py\", line 1, in ";
  EXPECT_EQ(records("DEBUG lookup failed" + start + "f\nOSError").size(), 1U);
  EXPECT_EQ(records("DEBUG lookup failed" + start + "<module>\nOSError").size(), 2U);
  EXPECT_EQ(records("DEBUG cache miss" + start + "f\nOSError").size(), 2U);
}

TEST(Join, KeepsErrorOfKoaApartFromDebugLineWhateverItsName) {
  for (const char* name : {"TypeError", "error", "NoSuchKey", "ThrottlingException"}) {
    const std::string error = fmt::format("  {}: no\n      at f (/app/shop.js:2:28)", name);
    EXPECT_THAT(records("DEBUG a\n\n" + error), ElementsAre("DEBUG a", "", error));
    // journald discards the blank line.
    EXPECT_THAT(records("DEBUG a\n" + error), ElementsAre("DEBUG a", error));
  }
  const std::string logged = "DEBUG a {\n  err: Error: no\n      at f (/app/shop.js:2:28)\n}";
  const std::string settings = "DEBUG settings:\n  port: 80\n  host: a";
  const std::string caused = "WARN failed\n  cause: Error: no\n      at f (/app/shop.js:2:28)";
  EXPECT_THAT(records(logged + "\n" + settings + "\n" + caused),
              ElementsAre(logged, settings, caused));
}

TEST(Join, KeepsJavaCrashWholeIfItsTextBeginsALineWithALevel) {
  const std::string crash =
      "Exception in thread \"main\" java.io.IOException: mvn failed:\n"
      "[INFO] Scanning for projects...\n"
      "\tat shop.Build.main(Build.java:8)";
  EXPECT_THAT(records(crash + "\nINFO next"), ElementsAre(crash, "INFO next"));
}

TEST(Join, JoinsFatalErrorsOfTheJvmAndOfRust) {
  const std::string jvm =
      "#\n# A fatal error has been detected by the Java Runtime Environment:\n#\n"
      "#  SIGSEGV (0xb) at pc=0x00007fa9446d2f94, pid=7, tid=8\n#";
  const std::string rust =
      "thread 'main' (7) has overflowed its stack\nfatal runtime error: stack overflow, aborting";
  for (const std::string& crash : {jvm, rust})
    EXPECT_THAT(records("DEBUG a\n" + crash + "\nnext"), ElementsAre("DEBUG a", crash, "next"));
}

TEST(Join, ReleasesRecordWhenTooManyLinesAreInDoubt) {
  LineJoiner joiner({.kind = JoinRule::Kind::kAuto});
  joiner.add({.text = "Error: no"});
  for (std::size_t i = 0; i < LineJoiner::kDoubtfulLinesMax; ++i) joiner.add({.text = "plain"});
  EXPECT_FALSE(joiner.next());
  joiner.add({.text = "plain"});
  EXPECT_EQ(joiner.next().value_or(JoinedLines{}).text, "Error: no");
}

TEST(Join, KeepsOrdinaryLinesSeparate) {
  EXPECT_THAT(records("DEBUG a\n INFO b\n WARN c"), ElementsAre("DEBUG a", " INFO b", " WARN c"));
  EXPECT_THAT(records("one\n\ntwo: three.four (five)\ncom.shop.Cart: saved\nsix"),
              ElementsAre("one", "", "two: three.four (five)", "com.shop.Cart: saved", "six"));
}

TEST(Join, DoesNotJoinLinesToJsonObject) {
  const JoinRule rule{.kind = JoinRule::Kind::kAuto, .objects = true};
  EXPECT_THAT(
      records("{\"a\":1}\njava.lang.Error: x\n\tat a.B.c(B.java:1)\n{\"a\":2}\n  x", rule),
      ElementsAre("{\"a\":1}", "java.lang.Error: x\n\tat a.B.c(B.java:1)", "{\"a\":2}", "  x"));
}

TEST(Join, PatternStartsNewRecord) {
  const JoinRule rule{.kind = JoinRule::Kind::kPattern,
                      .record_starts = *compile_record_start("^\\d{4}-")};
  EXPECT_THAT(records("rest\n2026-1 a\nb\n\n2026-2 c", rule),
              ElementsAre("rest", "2026-1 a\nb\n", "2026-2 c"));
  EXPECT_EQ(compile_record_start("(").error().code(), Errc::kInvalidArgument);
}

TEST(Join, StartsNewRecordAtSizeLimit) {
  const std::string line = " " + std::string(LineJoiner::kJoinedBytesMax / 2, 'x');
  EXPECT_THAT(records("a\n" + line + "\n" + line), ElementsAre("a\n" + line, line));
}

// The source returns `text`, times out repeatedly, and then ends.
TEST(Join, EndsRecordAfterIdleTimeout) {
  constexpr auto kSilences = MultilineAssembler::kRecordEndsAfter / JoinedItems::kSilence;
  std::string_view text = "error\n\tat a\n";
  std::int64_t silences = 0;
  ingest::ItemReader items(
      [&](char* buffer, std::size_t /*bytes*/) -> Result<std::size_t> {
        if (text.empty() && ++silences <= kSilences) {
          return fail(Errc::kTimeout, "nothing yet");
        }
        std::memcpy(buffer, text.data(), text.size());
        const std::size_t bytes = text.size();
        text.remove_prefix(bytes);
        return bytes;
      },
      {});
  JoinedItems joined(items, {.kind = JoinRule::Kind::kAuto});
  const auto first = joined.next();
  ASSERT_TRUE(first && *first);
  EXPECT_EQ((*first)->text, "error\n\tat a");
  EXPECT_EQ(silences, kSilences);
  EXPECT_EQ(joined.number(), 1U);
  EXPECT_EQ(joined.next_number(), 3U);
  EXPECT_FALSE(*joined.next());
}

const JoinRule kContainers{.kind = JoinRule::Kind::kAuto, .containers = true};

// Builds a line of a container log file: "o a" is a full stdout line, and "e+ b" a partial stderr
// line.
std::string container_line(std::string_view text) {
  const std::size_t space = text.find(' ');
  return fmt::format("2026-12-19T10:00:00Z {} {} {}", text[0] == 'o' ? "stdout" : "stderr",
                     space == 2 ? "P" : "F", text.substr(space + 1));
}

// Returns each record, prefixed with the position at which reading resumes after it.
std::vector<std::string> taken(MultilineAssembler& lines) {
  std::vector<std::string> records;
  while (const auto record = lines.next()) {
    records.push_back(fmt::format("{} {}", record->next, record->lines.text));
  }
  return records;
}

TEST(MultilineAssembler, JoinsContainerStdoutAndStderrSeparately) {
  MultilineAssembler lines(kContainers);
  std::uint64_t at = 0;
  for (const std::string_view text :
       {"o+ {\"a\":", "e Traceback (most recent call last):", "o 1}", "o x", "e   File \"a.py\"",
        "e ValueError", "e INFO y", "o z"}) {
    lines.add({.text = container_line(text), .begin = at, .end = at + 1}, {});
    ++at;
  }
  // The numbers are the positions at which reading would resume after each record.
  EXPECT_THAT(taken(lines), ElementsAre("0 {\"a\":1}",
                                        "0 Traceback (most recent call last):\n  File \"a.py\"\n"
                                        "ValueError",
                                        "6 x"));
  lines.end({});
  EXPECT_THAT(taken(lines), ElementsAre("7 INFO y", "8 z"));
}

TEST(MultilineAssembler, PartialLineWaitsForLastPart) {
  MultilineAssembler lines(kContainers);
  MultilineAssembler::Clock::time_point now;
  lines.add({.text = container_line("o+ one "), .begin = 0, .end = 1}, now);
  lines.add({.text = container_line("e other"), .begin = 1, .end = 2}, now);
  lines.end({});
  lines.complete_idle_records(now += MultilineAssembler::kRecordEndsAfter);
  EXPECT_THAT(taken(lines), ElementsAre());
  lines.add({.text = container_line("o+ two "), .begin = 2, .end = 3}, now);
  lines.complete_idle_records(now += MultilineAssembler::kPartsEndAfter);
  EXPECT_THAT(taken(lines), ElementsAre("0 one two ", "3 other"));
}

struct ContainerFile {
  std::vector<std::string> lines;
  // The records that the program wrote.
  std::vector<std::string> records;
};

ContainerFile random_file(Random& random) {
  constexpr int kLines = 40;
  ContainerFile file;
  std::array<std::string, 2> cut;
  for (int i = 0; i < kLines || !cut[0].empty() || !cut[1].empty(); ++i) {
    const std::size_t output = random.below(2);
    const char letter = output == 0 ? 'o' : 'e';
    const bool is_cut = i < kLines && random.chance(1, 3);
    const std::string word = fmt::format("{}{}.", letter, i);
    file.lines.push_back(container_line(fmt::format("{}{} {}", letter, is_cut ? "+" : "", word)));
    cut.at(output) += word;
    if (!is_cut) file.records.push_back(std::exchange(cut.at(output), ""));
  }
  return file;
}

// A reader that stops and restarts at random points, including between two overlapping records.
struct RestartingReader {
  std::uint64_t next = 0;
  std::array<std::uint64_t, MultilineAssembler::kOutputs> ends{};
  std::vector<std::string> records;

  void run_once(const std::vector<std::string>& file, Random& random) {
    MultilineAssembler lines(kContainers);
    for (std::size_t i = 0; i < ends.size(); ++i) lines.skip(i, ends.at(i));
    const std::uint64_t stop = std::min(next + 1 + random.below(30), file.size());
    for (std::uint64_t at = next; at < stop; ++at) {
      lines.add({.text = file[at], .begin = at, .end = at + 1}, {});
    }
    lines.end({});
    for (std::uint64_t left = random.below(10); left > 0; --left) {
      const auto record = lines.next();
      if (!record) return;
      records.push_back(record->lines.text);
      next = record->next;
      ends.at(record->output) = record->lines.end;
    }
  }
};

TEST(MultilineAssembler, RestartsNeitherLoseNorRepeatRecords) {
  Random random(7);
  for (int round = 0; round < 300; ++round) {
    const ContainerFile file = random_file(random);
    RestartingReader reader;
    while (reader.next < file.lines.size()) reader.run_once(file.lines, random);
    ASSERT_THAT(reader.records, testing::UnorderedElementsAreArray(file.records));
  }
}

}  // namespace
}  // namespace lignum::cli::multiline_test
