// Tests `logctl append`: its output, its failure reports and conditional appends.

#include <fcntl.h>
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <utility>

#include "cli/append/append_options.h"
#include "cli/commands/append.h"
#include "cli/output/exit_code.h"
#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "raft/base/error.h"
#include "tests/cli/commands/command_fixture.h"

namespace lignum::cli::append_test {

namespace {

using testing::Contains;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::MatchesRegex;

TEST_F(CommandTest, AppendReportsRecordCount) {
  client_.make("app");
  const Run done = append("one\ntwo\nthree\n");
  EXPECT_EQ(done.outcome, ExitCode::kOk);
  EXPECT_EQ(done.err, "3 records appended to app\n");
  EXPECT_EQ(done.out, "");
  ASSERT_EQ(client_.streams.at("app").records.size(), 3U);
  EXPECT_THAT(client_.calls, Contains("flush"));
}

TEST_F(CommandTest, AppendPrintsAcksOrEchoesInput) {
  client_.make("app");
  AppendOptions options;
  options.json_acks = true;
  EXPECT_EQ(append("x\n", options).out,
            "{\"stream\":\"app\",\"shard\":0,\"offset\":0,\"line\":1,"
            "\"append_time\":\"2023-11-14T22:13:20.000001Z\"}\n");
  options.json_acks = false;
  options.tee = true;
  EXPECT_EQ(append("a\nb", options).out, "a\nb\n");
}

TEST_F(CommandTest, AppendToMissingStreamSuggestsCreate) {
  const Run done = append("x\n");
  ASSERT_FALSE(done.outcome);
  EXPECT_EQ(done.outcome.error().code(), Errc::kNotFound);
  EXPECT_THAT(done.outcome.error().message(), HasSubstr("logctl streams add app"));
  AppendOptions options;
  options.create = true;
  EXPECT_EQ(append("x\n", options).outcome, ExitCode::kOk);
  EXPECT_EQ(client_.streams.at("app").records.size(), 1U);
}

TEST_F(CommandTest, AppendReportsUnknownOutcome) {
  client_.make("app");
  client_.outcome = [](std::uint64_t append) -> std::optional<Error> {
    if (append == 1) return Error(Errc::kUnknownOutcome, "the deadline passed");
    return std::nullopt;
  };
  const Run done = append("one\ntwo\nthree\n");
  ASSERT_FALSE(done.outcome);
  EXPECT_EQ(exit_code(done.outcome.error().code()), ExitCode::kUnknown);
  EXPECT_THAT(
      done.outcome.error().message(),
      MatchesRegex("line 2 of .* may or may not be appended; the deadline passed; nothing was read "
                   "from line 3 of .* on. Check with 'logctl tail -n 1 app' whether line 2 of .* "
                   "is there, and append your input again from the first that is not"));
  EXPECT_THAT(done.err, HasSubstr("1 unknown"));
}

// The later records were already sent when the first one failed.
TEST_F(CommandTest, AppendListsMissingLinesAndHowToResume) {
  client_.make("app");
  client_.replies_at_flush = true;
  std::uint64_t first = 2;
  std::uint64_t last = 5;
  client_.outcome = [&](std::uint64_t append) -> std::optional<Error> {
    if (append >= first && append <= last) return Error(Errc::kNoSpace, "the disk is full");
    return std::nullopt;
  };
  AppendOptions options;
  options.stream = "app";
  options.input.format = ingest::InputFormat::kJson;
  const std::string one = file("{}\n{}\n\n{}\n");
  const std::string two = file("{}\n\n{}\n{}\n");
  options.files = {one, two, one};
  last = 99;
  const Run end = run(&run_append, options);
  ASSERT_FALSE(end.outcome);
  EXPECT_EQ(exit_code(end.outcome.error().code()), ExitCode::kUnavailable);
  EXPECT_EQ(end.outcome.error().message(),
            fmt::format("line 4 of {0}, lines 1 to 4 of {1}, lines 1 to 4 of {0} are not appended; "
                        "the disk is full. To continue, append the rest: tail -n +4 '{0}' | logctl "
                        "append app (with the same flags), then the files after it: '{1}' '{0}'",
                        one, two));
  EXPECT_THAT(end.err, HasSubstr("2 records appended to app, 7 failed"));
  // Later records succeeded, as on another shard, so the missing lines are not a suffix of the
  // input.
  first = 10;
  last = 10;
  options.files = {two};
  const Run hole = run(&run_append, options);
  ASSERT_FALSE(hole.outcome);
  EXPECT_EQ(hole.outcome.error().message(),
            fmt::format("line 3 of {} is not appended; the disk is full. Append it again", two));
}

// The advice to append again would be wrong if the list of lines is incomplete. With several
// shards, one may store a record after another has failed.
TEST_F(CommandTest, AppendSuggestsJsonAcksWhenMissingListIsTruncated) {
  client_.make("app", 2);
  client_.replies_at_flush = true;
  std::uint64_t step = 2;
  Errc code = Errc::kTimeout;
  std::uint64_t begin = 3;
  client_.outcome = [&](std::uint64_t append) -> std::optional<Error> {
    if (append >= begin && (append - begin) % step == 0) return Error(code, "no answer");
    return std::nullopt;
  };
  std::string text;
  for (int i = 0; i < 20; ++i) text += "x\n";
  const std::string failed = append(text).outcome.error().message();
  EXPECT_THAT(failed, MatchesRegex("line 4 of .*, line 12 of [^,]* and 4 more are not appended; no "
                                   "answer. Everything before line 4 of .* is appended; after it, "
                                   "-o json lists the line of each record that is appended"));
  code = Errc::kUnknownOutcome;
  begin = 20;
  EXPECT_THAT(
      append(text).outcome.error().message(),
      MatchesRegex(".* and 5 more may or may not be appended; no answer. -o json lists the "
                   "line of each record that is appended, and 'logctl tail -n 20 app' shows "
                   "which of the others are there"));
  begin = 41;
  step = 17;
  EXPECT_THAT(append(text).outcome.error().message(),
              MatchesRegex("line 2 of [^,]*, line 19 of .* may or may not be appended; no answer. "
                           "Check with 'logctl tail -n 19 app' which of line 2 of .* are there, "
                           "and append those that are not"));
}

TEST_F(CommandTest, AppendStopsReadingAfterFailure) {
  client_.make("app");
  client_.outcome = [](std::uint64_t append) -> std::optional<Error> {
    if (append == 1) return Error(Errc::kTimeout, "the deadline passed");
    return std::nullopt;
  };
  AppendOptions options;
  options.stream = "app";
  const std::string one = file("a\nb\nc\n");
  options.files = {one, one};
  const Run done = run(&run_append, options);
  ASSERT_FALSE(done.outcome);
  EXPECT_EQ(client_.streams.at("app").records.size(), 1U);
  EXPECT_EQ(done.outcome.error().message(),
            fmt::format(
                "line 2 of {0} is not appended; the deadline passed; nothing was read from line 3 "
                "of {0} on, or from the files after it. To continue, append the rest: tail -n +2 "
                "'{0}' | logctl append app (with the same flags), then the files after it: '{0}'",
                one));
}

// A signal resembles the end of the input, so a partial line could be mistaken for the last line.
TEST_F(CommandTest, InterruptedAppendDoesNotStorePartialLine) {
  client_.make("app");
  const std::string pipe = directory_ + "/pipe";
  ASSERT_EQ(::mkfifo(pipe.c_str(), 0600), 0);
  const int end = ::open(pipe.c_str(), O_RDWR | O_CLOEXEC);
  for (const auto& [stream, expected] :
       {std::pair("app", std::optional<std::uint64_t>()), std::pair("app/0", std::optional(0UL))}) {
    interrupted_ = false;
    ASSERT_EQ(::write(end, "half", 4), 4);
    std::thread signal([&] {
      for (int left = 1; ::ioctl(end, FIONREAD, &left) == 0 && left > 0;) std::this_thread::yield();
      interrupted_ = true;
    });
    AppendOptions options;
    options.stream = stream;
    options.files = {pipe};
    options.expected_offset = expected;
    EXPECT_EQ(run(&run_append, options).outcome, ExitCode::kInterrupted);
    signal.join();
  }
  ::close(end);
  EXPECT_THAT(client_.streams.at("app").records, IsEmpty());
}

// An immediate retry would fail again.
TEST_F(CommandTest, AppendToHaltedGroupAdvisesWaiting) {
  client_.make("app");
  client_.outcome = [](std::uint64_t) { return Error(Errc::kHalted, "the group is halted"); };
  AppendOptions options;
  options.stream = "app";
  options.files = {file("a\n")};
  const Run done = run(&run_append, options);
  ASSERT_FALSE(done.outcome);
  EXPECT_THAT(done.outcome.error().message(), HasSubstr("Once the group accepts appends again, "));
}

TEST_F(CommandTest, AppendExplainsThatArgumentsAreFiles) {
  client_.make("app");
  AppendOptions options;
  options.stream = "app";
  options.files = {"it's hello"};
  EXPECT_THAT(run(&run_append, options).outcome.error().message(),
              HasSubstr("nothing was appended. Arguments after the stream are files. If you meant "
                        "text: echo 'it'\\''s hello' | logctl append app"));
  options.files = {"it's", "hello"};
  EXPECT_THAT(run(&run_append, options).outcome.error().message(),
              HasSubstr("Correct it and append it again, then the files after it: 'hello'"));
}

TEST_F(CommandTest, AppendReportsInvalidLine) {
  client_.make("app");
  client_.refusal = [](const Record& record) -> std::optional<Error> {
    if (record.value.size() > 3) return Error(Errc::kTooLarge, "the record is too large");
    return std::nullopt;
  };
  const Run large = append("one\ntwo\nthree\n");
  ASSERT_FALSE(large.outcome);
  EXPECT_THAT(large.outcome.error().message(), HasSubstr("line 3: the record is too large"));
  EXPECT_THAT(large.err, HasSubstr("2 records appended to app\n"));
  AppendOptions options;
  options.input.format = ingest::InputFormat::kJson;
  options.input.strict = true;
  const Run broken = append("{\"message\":\"a\"}\n{\n", options);
  ASSERT_FALSE(broken.outcome);
  EXPECT_THAT(broken.outcome.error().message(), HasSubstr("line 2: not JSON"));
  options.files = {directory_ + "/missing"};
  options.stream = "app";
  EXPECT_EQ(run(&run_append, options).outcome.error().code(), Errc::kIo);
}

// The records before the invalid line are durable, and the message explains how to resume.
TEST_F(CommandTest, AppendExplainsHowToResumeAfterInvalidLine) {
  client_.make("app");
  AppendOptions options;
  options.stream = "app";
  options.input.format = ingest::InputFormat::kJson;
  options.input.strict = true;
  const std::string good = file("{\"message\":\"a\"}\n{\"message\":\"b\"}\n");
  const std::string bad = file("{\"message\":\"c\"}\n{\"x\":1,\"x\":2}\n{\"message\":\"d\"}\n");
  options.files = {good, bad, good, "last"};
  const Run done = run(&run_append, options);
  ASSERT_FALSE(done.outcome);
  EXPECT_EQ(exit_code(done.outcome.error().code()), ExitCode::kUsage);
  EXPECT_THAT(done.outcome.error().message(),
              HasSubstr(bad + ": line 2: an object has the member 'x' more than once"));
  EXPECT_THAT(
      done.outcome.error().message(),
      HasSubstr(
          "the 3 records before it were appended. Correct it and append the rest: tail -n +2 '" +
          bad + "' | logctl append app"));
  EXPECT_THAT(done.outcome.error().message(),
              HasSubstr("then the files after it: '" + good + "' 'last'"));
  EXPECT_EQ(client_.streams.at("app").records.size(), 3U);
  EXPECT_THAT(client_.calls, Contains("flush"));
}

TEST_F(CommandTest, AppendGivesAdviceForInvalidLeadingItem) {
  client_.make("app");
  AppendOptions options;
  options.input.strict = true;
  options.input.syslog = true;
  const Run first = append("no priority\n<11>x\n", options);
  EXPECT_THAT(first.outcome.error().message(),
              HasSubstr("line 1: no syslog priority <0>..<191> at its start; nothing was appended. "
                        "Correct it and append it again"));
  options.input.syslog = false;
  options.input.format = ingest::InputFormat::kNull;
  client_.refusal = [](const Record& record) -> std::optional<Error> {
    if (record.value.empty()) return Error(Errc::kTooLarge, "no");
    return std::nullopt;
  };
  const Run items = append(std::string_view("a\0\0", 3), options);
  ASSERT_FALSE(items.outcome);
  EXPECT_THAT(items.outcome.error().message(), HasSubstr("item 2: no; the 1 record before it was"));
  EXPECT_THAT(items.outcome.error().message(), HasSubstr("tail -z -n +2 '"));
}

// The advice to append "the rest" would be wrong if an earlier record is missing.
TEST_F(CommandTest, AppendReportsFailuresThatPrecedeInvalidLine) {
  client_.make("app");
  client_.replies_at_flush = true;
  client_.outcome = [](std::uint64_t append) -> std::optional<Error> {
    if (append == 1) return Error(Errc::kUnknownOutcome, "the deadline passed");
    return std::nullopt;
  };
  AppendOptions options;
  options.input.strict = true;
  options.input.syslog = true;
  const Run done = append("<11>a\n<11>b\n<11>c\nd\n", options);
  ASSERT_FALSE(done.outcome);
  EXPECT_THAT(done.outcome.error().message(),
              HasSubstr("line 4: no syslog priority <0>..<191> at its start; line 2 of "));
  EXPECT_THAT(
      done.outcome.error().message(),
      HasSubstr("may or may not be appended; the deadline passed. Check with 'logctl tail"));
}

TEST_F(CommandTest, ConditionalAppendReportsInvalidLine) {
  client_.make("app");
  AppendOptions options;
  options.stream = "app/0";
  options.expected_offset = 0;
  options.input.format = ingest::InputFormat::kJson;
  options.input.strict = true;
  const Run done = append("{\"message\":\"a\"}\n[1]\n", options);
  ASSERT_FALSE(done.outcome);
  EXPECT_THAT(done.outcome.error().message(),
              HasSubstr("line 2: not a JSON object; nothing was appended"));
  EXPECT_EQ(client_.streams.at("app").records.size(), 0U);
}

TEST_F(CommandTest, ConditionalAppendIsAtomic) {
  client_.make("app", 2);
  AppendOptions options;
  options.stream = "app/1";
  options.expected_offset = 0;
  EXPECT_EQ(append("a\nb\n", options).outcome, ExitCode::kOk);
  const Run again = append("c\n", options);
  ASSERT_FALSE(again.outcome);
  EXPECT_EQ(exit_code(again.outcome.error().code()), ExitCode::kConflict);
  options.stream = "app";
  EXPECT_EQ(append("c\n", options).outcome.error().code(), Errc::kInvalidArgument);
  options.stream = "app/1";
  options.expected_offset.reset();
  EXPECT_EQ(append("c\n", options).outcome.error().code(), Errc::kInvalidArgument);
  EXPECT_EQ(client_.streams.at("app").records.size(), 2U);
}

TEST_F(CommandTest, ConditionalAppendCreatesStreamOnRequest) {
  AppendOptions options;
  options.stream = "new/0";
  options.expected_offset = 0;
  EXPECT_THAT(append("a\n", options).outcome.error().message(),
              HasSubstr("logctl streams add new'"));
  options.create = true;
  options.expected_offset = 5;
  EXPECT_EQ(append("a\n", options).outcome.error().code(), Errc::kOffsetMismatch);
  options.expected_offset = 0;
  options.stream = "new/2";
  EXPECT_THAT(append("a\n", options).outcome.error().message(),
              HasSubstr("logctl streams add new --shards 3'"));
  EXPECT_THAT(client_.streams, IsEmpty());
  options.stream = "new/0";
  EXPECT_EQ(append("a\n", options).outcome, ExitCode::kOk);
  EXPECT_EQ(client_.streams.at("new").records.size(), 1U);
}

TEST_F(CommandTest, ConditionalAppendReportsBatchLimit) {
  client_.make("app");
  AppendOptions options;
  options.stream = "app/0";
  options.expected_offset = 0;
  std::string text;
  for (int i = 0; i < 9; ++i) text += std::string(1000000, 'x') + "\n";
  const Run done = append(text, options);
  ASSERT_FALSE(done.outcome);
  EXPECT_THAT(done.outcome.error().message(),
              HasSubstr("line 9: the input is too large for one batch: 9000000 bytes up to here"));
  EXPECT_THAT(client_.streams.at("app").records, IsEmpty());
  // The client's byte count means nothing to the user, so the message counts records.
  client_.refusal = [](const Record&) { return Error(Errc::kTooLarge, "195 bytes are too many"); };
  EXPECT_EQ(append("a\nb\nc\n", options).outcome.error().message(),
            "3 records do not fit in one batch of at most 8 MiB; nothing was appended");
  EXPECT_EQ(append(std::string(1000000, 'x'), options).outcome.error().message(),
            "195 bytes are too many; nothing was appended");
}

}  // namespace

}  // namespace lignum::cli::append_test
