// Tests logctl's command line: flag parsing and validation, environment variables, help and shell
// completion.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <stdlib.h>

#include <CLI/App.hpp>
#include <CLI/Config.hpp>
#include <CLI/Formatter.hpp>
#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "cli/append/append_options.h"
#include "cli/command_line.h"
#include "cli/commands/append.h"
#include "cli/commands/bench.h"
#include "cli/commands/read.h"
#include "cli/config/completion.h"
#include "cli/config/global_flags.h"
#include "cli/output/record_printer.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/parse/level_parser.h"
#include "storage/text/spelling.h"

namespace lignum::cli::command_line_test {
namespace {

using std::chrono::milliseconds;
using testing::Contains;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsSupersetOf;
using testing::Not;

constexpr WallTime kNow = wall_time(1'700'000'000'000'000);

// Parses a command line with the flags of one command only.
template <class Arguments>
Arguments parse_flags(const std::vector<std::string>& arguments, Arguments flags = {}) {
  CLI::App app;
  flags.declare(app);
  app.parse(std::vector<std::string>(arguments.rbegin(), arguments.rend()));
  return flags;
}

AppendOptions append_options(const std::vector<std::string>& arguments) {
  return resolve(parse_flags<AppendArguments>(arguments)).value();
}

ReadOptions read_options(const std::vector<std::string>& arguments) {
  return resolve(parse_flags(arguments, ReadArguments{.is_tail = arguments.front() == "tail"}),
                 kNow)
      .value();
}

BenchAppendOptions bench_append_options(const std::vector<std::string>& arguments) {
  return parse_flags<BenchArguments>(arguments).append_options().value();
}

BenchBaselineOptions bench_baseline_options(const std::vector<std::string>& arguments) {
  return parse_flags<BenchArguments>(arguments).baseline_options().value();
}

BenchReadOptions bench_read_options(const std::vector<std::string>& arguments) {
  return parse_flags<BenchArguments>(arguments).read_options().value();
}

std::string parse_error_of(const std::vector<std::string>& arguments) {
  const auto parsed = parse_command_line(arguments, kNow);
  if (parsed) return "was accepted";
  EXPECT_EQ(parsed.error().code(), Errc::kInvalidArgument);
  return parsed.error().message();
}

GlobalOptions global_of(const std::vector<std::string>& arguments) {
  auto parsed = parse_command_line(arguments, kNow);
  EXPECT_TRUE(parsed) << parsed.error().message();
  return parsed ? std::get<CommandLine>(*parsed).global : GlobalOptions{};
}

// -1 would wrap around to the end of every shard, and a trim to that offset deletes everything.
TEST(CommandLine, OffsetMustBeNonNegativeInteger) {
  for (const std::string text : {"-1", "1.5", "0x10", " 7", "1e3", ""}) {
    EXPECT_THAT(parse_error_of({"streams", "trim", "app/0", "--before=" + text}),
                HasSubstr("--before"))
        << text;
    EXPECT_THAT(parse_error_of({"append", "app/0", "--expect-offset=" + text}),
                HasSubstr("--expect-offset"))
        << text;
  }
}

// A wrong year, or minutes that were meant as months, would delete everything.
TEST(CommandLine, DeletionRejectsFutureOrAmbiguousTime) {
  EXPECT_THAT(parse_error_of({"streams", "trim", "app", "--yes", "--before", "2127-12-01"}),
              HasSubstr("is in the future"));
  EXPECT_THAT(parse_error_of({"erase", "app", "--yes", "-U", "2127-12-01"}),
              HasSubstr("is in the future"));
  for (const std::string text : {"6m", "-6m", "6m ago"}) {
    EXPECT_THAT(parse_error_of({"streams", "trim", "app", "--before=" + text}),
                HasSubstr("minutes or months"));
    EXPECT_THAT(parse_error_of({"erase", "app", "--until=" + text}),
                HasSubstr("minutes or months"));
  }
  const std::vector<std::string> everything = {"streams", "trim", "app", "--before", "now"};
  EXPECT_TRUE(parse_command_line(everything, kNow));
}

// If the value were clamped to the maximum, a trim would delete everything.
TEST(CommandLine, RejectsOverflowingOffset) {
  for (const std::string text : {"18446744073709551616", "99999999999999999999"}) {
    const std::string why = "'" + text + "' is too large; the maximum is 18446744073709551615";
    EXPECT_EQ(parse_error_of({"streams", "trim", "app/0", "--yes", "--before", text}),
              "--before: " + why);
    EXPECT_EQ(parse_error_of({"append", "app/0", "--expect-offset", text}),
              "--expect-offset: " + why);
  }
}

TEST(CommandLine, LeadingZeroIsNotOctal) {
  for (const auto& [text, number] : {std::pair("010", 10U), std::pair("08", 8U)}) {
    EXPECT_EQ(append_options({"append", "app/0", "--expect-offset", text}).expected_offset, number);
    EXPECT_EQ(bench_read_options({"bench", "read", "--stream", "s", "--repeat", text}).repeat,
              number);
    EXPECT_EQ(bench_baseline_options({"bench", "baseline", "--replicas", text}).replicas, number);
  }
}

TEST(CommandLine, InvalidNumberErrorNamesFlag) {
  EXPECT_EQ(parse_error_of({"streams", "create", "app", "--shards", "4294967297"}),
            "--shards: '4294967297' is too large; the maximum is 4294967295");
  EXPECT_THAT(parse_error_of({"bench", "read", "--stream", "s", "--repeat", "x"}),
              HasSubstr("--repeat: 'x' is not a whole number"));
  EXPECT_THAT(parse_error_of({"bench", "baseline", "--replicas", "-1"}),
              HasSubstr("--replicas: '-1'"));
  EXPECT_THAT(parse_error_of({"bench", "append", "--rate", "fast"}), HasSubstr("--rate: 'fast'"));
  EXPECT_THAT(parse_error_of({"bench", "append", "--rate", "inf"}), HasSubstr("--rate: 'inf'"));
  EXPECT_THAT(parse_error_of({"bench", "append", "--in-flight", "1,x"}),
              HasSubstr("--in-flight: 'x'"));
  EXPECT_THAT(parse_error_of({"bench", "baseline", "--files", "x"}), HasSubstr("--files: 'x'"));
}

TEST(CommandLine, AcceptsGlobalFlagsBeforeOrAfterCommand) {
  const std::vector<std::string> endpoints = {"a:1", "b:2"};
  EXPECT_EQ(global_of({"-e", "a:1,b:2", "stat"}).access_flags.endpoints, endpoints);
  EXPECT_EQ(global_of({"stat", "--endpoints", "a:1,b:2"}).access_flags.endpoints, endpoints);
  EXPECT_EQ(global_of({"stat"}).access_flags.endpoints, std::nullopt);
  EXPECT_EQ(global_of({"stat", "--timeout", "1500ms"}).timeout, milliseconds(1500));
  EXPECT_EQ(global_of({"--color", "always", "stat"}).color, ColorChoice::kAlways);
  EXPECT_TRUE(global_of({"stat", "-q"}).quiet);
  EXPECT_EQ(global_of({"--context", "prod", "stat"}).access_flags.context, "prod");
  EXPECT_THAT(parse_error_of({"--color", "blue", "stat"}), HasSubstr("auto, always or never"));
  EXPECT_THAT(parse_error_of({"-e", "nowhere", "stat"}), HasSubstr("HOST:PORT"));
  EXPECT_THAT(parse_error_of({"-e", "localhost:73247", "stat"}), HasSubstr("1 to 65535"));
  EXPECT_THAT(parse_error_of({"-e", "localhost:0", "stat"}), HasSubstr("1 to 65535"));
  EXPECT_THAT(parse_error_of({"--timeout", "5", "stat"}), HasSubstr("not a duration"));
}

class Variable {
 public:
  Variable(const char* name, const char* value) : name_(name) { ::setenv(name, value, 1); }
  ~Variable() { ::unsetenv(name_); }
  Variable(const Variable&) = delete;
  Variable& operator=(const Variable&) = delete;

 private:
  const char* name_;
};

TEST(CommandLine, FlagsOverrideEnvironment) {
  const Variable endpoints("LOGCTL_ENDPOINTS", "env:1");
  const Variable context("LOGCTL_CONTEXT", "prod");
  const Variable timeout("LOGCTL_TIMEOUT", "3s");
  const GlobalOptions plain = global_of({"stat"});
  EXPECT_EQ(plain.access_flags.endpoints, std::nullopt);
  EXPECT_EQ(plain.access_flags.context, std::nullopt);
  EXPECT_EQ(plain.access_flags.environment_endpoints, "env:1");
  EXPECT_EQ(plain.access_flags.environment_context, "prod");
  EXPECT_EQ(plain.timeout, milliseconds(3000));
  const GlobalOptions given =
      global_of({"-e", "flag:2", "--context", "test", "--timeout", "1s", "stat"});
  EXPECT_THAT(*given.access_flags.endpoints, ElementsAre("flag:2"));
  EXPECT_EQ(given.access_flags.context, "test");
  EXPECT_EQ(given.timeout, milliseconds(1000));
}

TEST(CommandLine, CredentialsComeOnlyFromFilesAndEnvironment) {
  const Variable login("LOGCTL_LOGIN", "lignum://...");
  EXPECT_EQ(global_of({"stat"}).access_flags.environment_login, "lignum://...");
  EXPECT_EQ(global_of({"--login-file", "l", "stat"}).access_flags.login_file, "l");
  EXPECT_EQ(global_of({"stat", "--token-file", "t"}).access_flags.token_file, "t");
  EXPECT_THAT(parse_error_of({"stat", "--login", "x"}), HasSubstr("unknown flag '--login'"));
  EXPECT_THAT(parse_error_of({"stat", "--token", "x"}), HasSubstr("unknown flag '--token'"));
}

TEST(CommandLine, InsecureIsSetByFlagOrVariable) {
  EXPECT_FALSE(global_of({"stat"}).access_flags.insecure);
  EXPECT_TRUE(global_of({"stat", "--insecure"}).access_flags.insecure);
  for (const auto& [text, insecure] :
       {std::pair("true", true), std::pair("1", true), std::pair("false", false),
        std::pair("0", false), std::pair("", false)}) {
    const Variable variable("LOGCTL_INSECURE", text);
    EXPECT_EQ(global_of({"stat"}).access_flags.insecure, insecure) << text;
  }
  const Variable variable("LOGCTL_INSECURE", "yes");
  EXPECT_THAT(parse_error_of({"stat"}), HasSubstr("LOGCTL_INSECURE: 'yes'"));
}

TEST(CommandLine, EmptyVariableCountsAsUnset) {
  const Variable endpoints("LOGCTL_ENDPOINTS", "");
  const Variable timeout("LOGCTL_TIMEOUT", "");
  EXPECT_EQ(global_of({"stat"}).access_flags.environment_endpoints, std::nullopt);
  EXPECT_EQ(global_of({"stat"}).timeout, milliseconds(10000));
  // An empty flag is an error: it usually comes from an unset variable in a script.
  EXPECT_THAT(parse_error_of({"-e", "", "stat"}), HasSubstr("--endpoints: no endpoint"));
}

TEST(CommandLine, InvalidVariableErrorNamesVariable) {
  const Variable timeout("LOGCTL_TIMEOUT", "soon");
  EXPECT_THAT(parse_error_of({"stat"}), HasSubstr("LOGCTL_TIMEOUT: 'soon'"));
  EXPECT_EQ(global_of({"--timeout", "1s", "stat"}).timeout, milliseconds(1000));
}

// A timeout of zero or of more than 100 years is almost certainly a mistake.
TEST(CommandLine, RejectsZeroAndExcessiveTimeouts) {
  for (const std::string flag : {"--timeout", "--deadline"}) {
    for (const std::string text :
         {"0s", "0ms", "0.0001us", "36501d", "99999999w", "-5s", "", "5"}) {
      std::string argument = flag + "=";
      argument += text;
      EXPECT_THAT(parse_error_of({"append", "app", argument}), HasSubstr(flag + ": ")) << text;
    }
  }
  EXPECT_EQ(global_of({"--timeout", "36500d", "stat"}).timeout, std::chrono::days(36500));
  EXPECT_THAT(parse_error_of({"--timeout", "0s", "stat"}), HasSubstr("is too short"));
  EXPECT_THAT(parse_error_of({"append", "app", "--linger", "-5ms"}), HasSubstr("--linger: '-5ms'"));
  EXPECT_THAT(parse_error_of({"append", "app", "--linger", "36501d"}), HasSubstr("--linger: "));
  EXPECT_EQ(append_options({"append", "app", "--linger", "0s"}).linger, milliseconds(0));
}

TEST(CommandLine, RejectsOutOfRangeSizesAndCounts) {
  for (const std::string text : {"0", "-1", "7.1MiB", "8MiB", "99999999TiB"}) {
    EXPECT_THAT(parse_error_of({"append", "app", "--batch-size=" + text}),
                HasSubstr("--batch-size: "))
        << text;
  }
  EXPECT_EQ(append_options({"append", "app", "--batch-size", "7MiB"}).batch_bytes, 7U << 20);
  for (const std::string text : {"-1", "1.5", "99999999999999999999", "x", ""}) {
    EXPECT_THAT(parse_error_of({"tail", "app", "-n", text}), HasSubstr("-n")) << text;
  }
  for (const std::string text : {"-1", "1.5", "99999999999", "x", ""}) {
    EXPECT_THAT(parse_error_of({"streams", "create", "app", "--shards=" + text}),
                HasSubstr("--shards"))
        << text;
  }
  for (const std::string text : {"0s", "-1s", "7"}) {
    EXPECT_THAT(parse_error_of({"streams", "create", "app", "--retention=" + text}),
                HasSubstr("--retention: "))
        << text;
  }
  for (const std::string text : {"0", "-1", "99999999TiB"}) {
    EXPECT_THAT(parse_error_of({"streams", "create", "app", "--retention-bytes=" + text}),
                HasSubstr("--retention-bytes: "))
        << text;
  }
  EXPECT_THAT(parse_error_of({"bench", "read", "--stream", "s", "--repeat", "0"}),
              HasSubstr("--repeat must be between 1"));
}

// 50 bytes would delete nearly everything at once.
TEST(CommandLine, SmallSizeLimitRequiresUnit) {
  for (const std::string command : {"create", "set"}) {
    EXPECT_THAT(parse_error_of({"streams", command, "app", "--retention-bytes", "50"}),
                HasSubstr("--retention-bytes: '50' has no unit; write 50GiB, or 50B for bytes"));
    EXPECT_THAT(parse_error_of({"streams", command, "app", "--retention-bytes", "1048575"}),
                HasSubstr("has no unit"));
  }
}

TEST(CommandLine, RejectsNonexistentDates) {
  EXPECT_THAT(parse_error_of({"tail", "app", "--since", "2026-02-30"}),
              HasSubstr("--since: '2026-02-30'"));
  EXPECT_THAT(parse_error_of({"tail", "app", "--until", "2026-02-30"}),
              HasSubstr("--until: '2026-02-30' does not exist in the calendar"));
  EXPECT_THAT(parse_error_of({"read", "app", "--from", "2025-02-29"}), HasSubstr("--from: '2025-"));
  EXPECT_THAT(parse_error_of({"read", "app", "--to", "2025-02-29"}), HasSubstr("--to: '2025-"));
}

TEST(CommandLine, AppendParsesFlags) {
  const auto options = append_options(
      {"append",     "app",   "-l",       "warn",  "-k",           "key",  "-F",       "a=1",
       "-F",         "b=x=y", "-z",       "zstd",  "--batch-size", "1MiB", "--linger", "5ms",
       "--deadline", "1s",    "--create", "--tee", "-o",           "json", "one.log",  "-"});
  EXPECT_EQ(options.stream, "app");
  EXPECT_THAT(options.files, ElementsAre("one.log", "-"));
  EXPECT_EQ(options.input.level, Level::kWarn);
  EXPECT_EQ(options.input.key, "key");
  ASSERT_EQ(options.input.fields.size(), 2U);
  EXPECT_EQ(options.input.fields[1].name, "b");
  EXPECT_EQ(options.input.fields[1].value, "x=y");
  EXPECT_EQ(options.compression, "zstd");
  EXPECT_EQ(options.batch_bytes, std::size_t{1} << 20);
  EXPECT_EQ(options.linger, milliseconds(5));
  EXPECT_EQ(options.deadline, milliseconds(1000));
  EXPECT_TRUE(options.create && options.tee && options.json_acks);
}

TEST(CommandLine, AppendDefaultsToLinesOfStandardInput) {
  const auto options = append_options({"append", "app"});
  EXPECT_THAT(options.files, ElementsAre("-"));
  EXPECT_EQ(options.input.format, ingest::InputFormat::kLines);
  EXPECT_EQ(append_options({"append", "app", "--null"}).input.format, ingest::InputFormat::kNull);
  const auto json =
      append_options({"append", "app", "--json", "--level-field", "sev", "--time-field", "ts",
                      "--message-field", "text", "--key-field", "user"});
  EXPECT_EQ(json.input.format, ingest::InputFormat::kJson);
  EXPECT_EQ(json.input.level_field, "sev");
  EXPECT_EQ(json.input.time_field, "ts");
  EXPECT_EQ(json.input.message_field, "text");
  EXPECT_EQ(json.input.key_field, "user");
  EXPECT_EQ(append_options({"append", "app/0", "--expect-offset", "42"}).expected_offset, 42U);
}

TEST(CommandLine, AppendRejectsInvalidFlags) {
  EXPECT_THAT(parse_error_of({"append"}), HasSubstr("STREAM"));
  EXPECT_THAT(parse_error_of({"append", "app", "-l", "loud"}), HasSubstr("not a level"));
  EXPECT_THAT(parse_error_of({"append", "app", "-F", "novalue"}), HasSubstr("name=value"));
  EXPECT_THAT(parse_error_of({"append", "app", "-F", "level=3"}), HasSubstr("reserved"));
  EXPECT_THAT(parse_error_of({"append", "app", "--null", "--json"}), HasSubstr("together"));
  EXPECT_THAT(parse_error_of({"append", "app", "--records", "--json"}), HasSubstr("together"));
  EXPECT_THAT(parse_error_of({"append", "app", "--records", "--syslog"}), HasSubstr("together"));
  EXPECT_THAT(parse_error_of({"append", "app", "--syslog", "--json"}), HasSubstr("together"));
  EXPECT_THAT(parse_error_of({"append", "app", "-l", "8"}), HasSubstr("syslog number from 0 to 7"));
  EXPECT_THAT(parse_error_of({"append", "app", "--raw", "--json"}), HasSubstr("together"));
  EXPECT_THAT(parse_error_of({"append", "app", "--records", "--level-scale", "pino"}),
              HasSubstr("together"));
  EXPECT_THAT(parse_error_of({"append", "app", "--level-scale", "loud"}),
              HasSubstr("use pino, python, syslog or otel"));
  EXPECT_EQ(append_options({"append", "app", "--level-scale", "bunyan"}).input.scale,
            storage::LevelScale::kPino);
  EXPECT_EQ(append_options({"append", "app", "-l", "3"}).input.level, Level::kError);
  EXPECT_THAT(parse_error_of({"append", "app", "--batch-size", "big"}), HasSubstr("not a size"));
  EXPECT_THAT(parse_error_of({"append", "app", "-o", "xml"}), HasSubstr("json"));
  EXPECT_THAT(parse_error_of({"append", "app", "-z", "rar"}), HasSubstr("rar"));
}

TEST(CommandLine, TailDefaultsToLastTenRecords) {
  const auto options = read_options({"tail", "-f", "app", "web-*", "host=web1"});
  EXPECT_THAT(options.streams, ElementsAre("app", "web-*"));
  EXPECT_EQ(options.query, "((host=web1) )");
  EXPECT_TRUE(options.follow);
  EXPECT_EQ(options.start.kind, TailStart::Kind::kLast);
  EXPECT_EQ(options.start.count, 10U);
  EXPECT_EQ(read_options({"tail", "-n", "all", "app"}).start.kind, TailStart::Kind::kEarliest);
  EXPECT_EQ(read_options({"tail", "-n", "0", "-f", "app"}).start.kind, TailStart::Kind::kLatest);
}

TEST(CommandLine, TailParsesTimesLevelsAndPatterns) {
  const auto options = read_options({"tail",
                                     "app",
                                     "-S",
                                     "5m",
                                     "-U",
                                     "now",
                                     "--range-by",
                                     "append-time",
                                     "-l",
                                     "warn",
                                     "-g",
                                     "time.*out",
                                     "-v",
                                     "debug",
                                     "-H",
                                     "x",
                                     "-o",
                                     "json",
                                     "--skip-gaps",
                                     "--show-cursor",
                                     "--cursor-file",
                                     "c"});
  EXPECT_EQ(options.start.kind, TailStart::Kind::kTime);
  EXPECT_EQ(options.start.time, kNow - 5 * kMinute);
  EXPECT_EQ(options.until, std::nullopt);
  EXPECT_EQ(options.query, "level:warn..fatal (~\"time.*out\") -~\"debug\"");
  EXPECT_EQ(options.highlight, "x");
  EXPECT_EQ(options.print.format, OutputFormat::kJson);
  EXPECT_TRUE(options.skip_gaps && options.show_cursor);
  EXPECT_EQ(options.cursor_file, "c");
}

TEST(CommandLine, ReadOffsetsRequireSingleShard) {
  const auto options = read_options({"read", "app/3", "--from", "10", "--to", "20", "-n", "5"});
  EXPECT_EQ(options.start.kind, TailStart::Kind::kOffset);
  EXPECT_EQ(options.start.offset, Offset(10));
  EXPECT_EQ(options.to_offset, 20U);
  EXPECT_EQ(options.count_max, 5U);
  EXPECT_FALSE(options.follow);
  EXPECT_EQ(read_options({"read", "app"}).start.kind, TailStart::Kind::kEarliest);
  const auto times =
      read_options({"read", "app", "--from", "1h", "--to", "5m", "--range-by", "append-time"});
  EXPECT_EQ(times.start.time, kNow - kHour);
  EXPECT_EQ(times.until, kNow - 5 * kMinute);
  EXPECT_THAT(parse_error_of({"read", "app", "--from", "10"}), HasSubstr("STREAM/SHARD"));
  EXPECT_THAT(parse_error_of({"read", "app", "--from", "1h", "--since", "2h"}),
              HasSubstr("use only one"));
  EXPECT_THAT(parse_error_of({"read", "app", "--to", "1h", "--until", "2h"}),
              HasSubstr("use only one"));
  EXPECT_EQ(read_options({"read", "app/3", "--to", "9", "--until", "2h"}).to_offset, 9U);
  EXPECT_THAT(parse_error_of({"read", "app", "--to", "10"}), HasSubstr("STREAM/SHARD"));
  EXPECT_THAT(parse_error_of({"read", "app/0", "web"}), HasSubstr("one can be read"));
  EXPECT_THAT(parse_error_of({"read", "host=web1"}), HasSubstr("name a stream"));
  EXPECT_THAT(parse_error_of({"tail", "app", "-n", "many"}), HasSubstr("-n"));
  EXPECT_THAT(parse_error_of({"tail", "app", "-p", "loud"}), HasSubstr("loud"));
  EXPECT_THAT(parse_error_of({"tail", "app", "-o", "yaml"}), HasSubstr("output format"));
}

// A clock that was ahead may have given some records an append time in the future.
TEST(CommandLine, UntilNowReadsToEndWithoutTimeBound) {
  for (const std::string flag : {"--until", "--to"}) {
    for (const std::string command : {"read", "tail"}) {
      if (command == "tail" && flag == "--to") continue;
      EXPECT_EQ(read_options({command, "app", flag, "now"}).until, std::nullopt);
      EXPECT_EQ(read_options({command, "app", flag, "2100-01-01"}).until, std::nullopt);
      EXPECT_EQ(read_options({command, "app", flag, "1s", "--range-by", "append-time"}).until,
                kNow - kSecond);
    }
  }
  EXPECT_FALSE(read_options({"tail", "-f", "app", "-U", "now"}).follow);
  const auto later = read_options({"tail", "-f", "app", "-U", "2100-01-01"});
  EXPECT_TRUE(later.follow && later.until);
}

// In contrast, --from and --to accept both times and offsets.
TEST(CommandLine, SinceAndUntilAcceptOnlyTimes) {
  for (const std::string stream : {"app", "app/0"}) {
    for (const std::string flag : {"--since", "--until"}) {
      EXPECT_THAT(parse_error_of({"read", stream, flag, "3"}),
                  HasSubstr(flag + ": '3' is not a time"));
    }
  }
  EXPECT_THAT(parse_error_of({"read", "app", "--from", "3"}), HasSubstr("--from: an offset needs"));
  EXPECT_THAT(parse_error_of({"read", "app", "--to", "3"}), HasSubstr("--to: an offset needs"));
}

TEST(CommandLine, FormatRejectsUnknownSpecifiers) {
  for (const std::string text : {"%x", "%s %", "%%%d", "\\n%q"}) {
    EXPECT_THAT(parse_error_of({"read", "app", "--format", text}),
                HasSubstr("is unknown; use %t stream"))
        << text;
  }
  EXPECT_THAT(parse_error_of({"read", "app", "--format", "a%xb"}), HasSubstr("--format: '%x'"));
  for (const std::string text : {"%t%p%o%T%k%s%l%h%n%%", "", "\\%x", "\\"}) {
    EXPECT_EQ(read_options({"read", "app", "--format", text}).print.record_template, text);
  }
}

TEST(CommandLine, ReadWithFollowSuggestsTail) {
  EXPECT_THAT(parse_error_of({"read", "-f", "app"}), HasSubstr("use 'logctl tail -f'"));
  EXPECT_THAT(parse_error_of({"read", "app", "--follow"}), HasSubstr("use 'logctl tail -f'"));
  EXPECT_THAT(parse_error_of({"stat", "-f"}), Not(HasSubstr("tail")));
}

TEST(CommandLine, StreamsRejectsMissingSubcommandAndUnknownFormat) {
  EXPECT_THAT(parse_error_of({"streams"}), HasSubstr("streams --help"));
  EXPECT_THAT(parse_error_of({"streams", "ls", "-o", "yaml"}), HasSubstr("table or json"));
}

TEST(CommandLine, BenchAcceptsLists) {
  const auto append = bench_append_options(
      {"bench", "append", "--size", "100,1KiB,16KiB", "--in-flight", "1,64", "--groups", "1,8",
       "--duration", "1s", "--repeat", "3", "--rate", "1000", "--no-baseline", "--verify"});
  EXPECT_THAT(append.matrix.record_bytes, ElementsAre(100, 1024, 16384));
  EXPECT_THAT(append.matrix.in_flight, ElementsAre(1, 64));
  EXPECT_THAT(append.matrix.groups, ElementsAre(1, 8));
  EXPECT_EQ(append.matrix.duration, milliseconds(1000));
  EXPECT_EQ(append.matrix.repeat, 3U);
  EXPECT_EQ(append.matrix.rate, 1000.0);
  EXPECT_FALSE(append.baseline);
  EXPECT_TRUE(append.verify);
  const auto limit =
      bench_baseline_options({"bench", "baseline", "--baseline-dir", "/x", "--replicas", "3",
                              "--files", "8", "--no-preallocate"});
  EXPECT_EQ(limit.directory, "/x");
  EXPECT_EQ(limit.replicas, 3U);
  EXPECT_THAT(limit.matrix.groups, ElementsAre(8));
  EXPECT_TRUE(limit.no_preallocate);
  EXPECT_EQ(bench_read_options({"bench", "read", "--stream", "s"}).stream, "s");
  EXPECT_THAT(parse_error_of({"bench", "append", "--size", "1,,2"}), HasSubstr("not a size"));
  EXPECT_THAT(parse_error_of({"bench", "append", "--in-flight", "0"}), HasSubstr("out of range"));
  EXPECT_THAT(parse_error_of({"bench", "append", "--stream", "s", "--groups", "8"}),
              HasSubstr("--groups"));
  EXPECT_THAT(parse_error_of({"bench", "read"}), HasSubstr("--stream"));
}

TEST(CommandLine, FieldMappingFlagsRequireJson) {
  for (const std::string flag :
       {"--key-field", "--level-field", "--time-field", "--message-field"}) {
    EXPECT_EQ(parse_error_of({"append", "app", flag, "m"}), flag + " needs --json");
  }
  const auto input = append_options({"append", "app", "--json", "--key-field", "k", "--level-field",
                                     "l", "--message-field", "m"})
                         .input;
  EXPECT_EQ(input.key_field, "k");
  EXPECT_EQ(input.level_field, "l");
  EXPECT_EQ(input.time_field, std::nullopt);
  EXPECT_EQ(input.message_field, "m");
}

TEST(CommandLine, ExpectOffsetConflictsWithTee) {
  EXPECT_THAT(parse_error_of({"append", "app/0", "--expect-offset", "0", "--tee"}),
              HasSubstr("cannot be used together"));
}

TEST(CommandLine, UnknownArgumentSuggestsClosestMatch) {
  EXPECT_THAT(parse_error_of({"tial", "app"}), HasSubstr("did you mean 'tail'?"));
  EXPECT_THAT(parse_error_of({"streams", "craete", "app"}), HasSubstr("did you mean 'add'?"));
  EXPECT_THAT(parse_error_of({"tail", "app", "--folow"}), HasSubstr("did you mean '--follow'?"));
  EXPECT_THAT(parse_error_of({"tail", "app", "--endpoint=x"}),
              HasSubstr("did you mean '--endpoints'?"));
  EXPECT_THAT(parse_error_of({"streams", "list"}), HasSubstr("did you mean 'ls'?"));
  EXPECT_THAT(parse_error_of({"query", "{app=\"x\"}"}), HasSubstr("did you mean 'read'?"));
  EXPECT_THAT(parse_error_of({"contexts", "remove", "app"}), HasSubstr("did you mean 'rm'?"));
  EXPECT_THAT(parse_error_of({"xyzzy"}), Not(HasSubstr("did you mean")));
  EXPECT_THAT(parse_error_of({"streams", "create", "-x"}), HasSubstr("unknown flag '-x'"));
  EXPECT_THAT(parse_error_of({"-v"}), HasSubstr("unknown flag '-v'"));
  EXPECT_THAT(parse_error_of({"read", "app", "-started"}),
              HasSubstr("unknown flag '-s'; a query is written --query '-started'"));
  // The argument after a flag that takes a value is not parsed as a flag.
  EXPECT_THAT(parse_error_of({"append", "-l", "-x"}), Not(HasSubstr("unknown flag")));
  EXPECT_THAT(parse_error_of({}), HasSubstr("logctl --help"));
}

TEST(ClosestMatch, MatchesByEditDistance) {
  const std::vector<std::string> known = {"append", "read", "tail"};
  EXPECT_EQ(closest_match("apend", known), "append");
  EXPECT_EQ(closest_match("raed", known), "read");
  EXPECT_EQ(closest_match("zzzz", known), std::nullopt);
  EXPECT_EQ(closest_match(std::string(1000, 'a'), known), std::nullopt);
}

// Every command has help text that includes a usage line.
TEST(CommandLine, EveryCommandHasHelp) {
  const std::vector<std::vector<std::string>> commands = {{},
                                                          {"append"},
                                                          {"read"},
                                                          {"tail"},
                                                          {"streams"},
                                                          {"streams", "create"},
                                                          {"streams", "trim"},
                                                          {"streams", "delete"},
                                                          {"stat"},
                                                          {"verify"},
                                                          {"bench"},
                                                          {"bench", "append"},
                                                          {"bench", "baseline"},
                                                          {"bench", "read"},
                                                          {"nodes", "log-level"},
                                                          {"contexts"},
                                                          {"completion"},
                                                          {"version"}};
  for (std::vector<std::string> arguments : commands) {
    arguments.emplace_back("--help");
    const auto parsed = parse_command_line(arguments, kNow);
    ASSERT_TRUE(parsed);
    ASSERT_TRUE(std::holds_alternative<HelpText>(*parsed));
    const std::string& text = std::get<HelpText>(*parsed).text;
    EXPECT_THAT(text, HasSubstr("Usage: "));
    EXPECT_THAT(text, HasSubstr("logctl ")) << arguments.front();
  }
}

TEST(CommandLine, HelpCommandMatchesHelpFlag) {
  const auto text = [](const std::vector<std::string>& arguments) {
    const auto parsed = parse_command_line(arguments, kNow);
    return parsed && std::holds_alternative<HelpText>(*parsed) ? std::get<HelpText>(*parsed).text
                                                               : std::string();
  };
  EXPECT_EQ(text({"help"}), text({"--help"}));
  EXPECT_EQ(text({"help", "streams", "create"}), text({"streams", "create", "--help"}));
  EXPECT_THAT(text({"help"}), HasSubstr("append"));
  EXPECT_THAT(parse_error_of({"help", "appnd"}), HasSubstr("did you mean 'append'?"));
  EXPECT_THAT(parse_error_of({"streams", "creat", "--help"}), HasSubstr("did you mean 'add'?"));
  EXPECT_EQ(text({"help", "append", "app"}), text({"append", "--help"}));
}

TEST(Completion, DetectsWhichKindOfNameIsExpected) {
  EXPECT_EQ(name_that_follows({"tail", ""}), NameKind::kStream);
  EXPECT_EQ(name_that_follows({"-q", "streams", "describe", "a"}), NameKind::kStream);
  EXPECT_EQ(name_that_follows({"streams", "set", "a"}), NameKind::kStream);
  EXPECT_EQ(name_that_follows({"streams", "cr"}), NameKind::kNone);
  EXPECT_EQ(name_that_follows({"tail", "--fo"}), NameKind::kNone);
  EXPECT_EQ(name_that_follows({"tail", "-f", ""}), NameKind::kStream) << "-f takes no value";
  EXPECT_EQ(name_that_follows({"bench", "read", "--stream", ""}), NameKind::kStream);
  for (const std::string flag : {"-n", "-o", "--cursor-file", "--timeout", "-p"}) {
    EXPECT_EQ(name_that_follows({"tail", flag, ""}), NameKind::kNone) << flag;
  }
  EXPECT_EQ(name_that_follows({"ta"}), NameKind::kNone);
  EXPECT_EQ(name_that_follows({}), NameKind::kNone);
  EXPECT_EQ(name_that_follows({"users", "set", "a"}), NameKind::kUser);
  EXPECT_EQ(name_that_follows({"users", "keys", "add", ""}), NameKind::kUser);
  EXPECT_EQ(name_that_follows({"users", "add", ""}), NameKind::kNone);
  EXPECT_EQ(name_that_follows({"users", "set", "ada", "--read", ""}), NameKind::kStream);
  EXPECT_EQ(name_that_follows({"tail", "--context", ""}), NameKind::kContext);
  EXPECT_EQ(name_that_follows({"contexts", "use", ""}), NameKind::kContext);
  EXPECT_EQ(name_that_follows({"login", ""}), NameKind::kContext);
}

TEST(Completion, OffersFlagValues) {
  EXPECT_THAT(complete_arguments({"tail", "-o", "js"}), ElementsAre("json", "json-pretty"));
  EXPECT_THAT(complete_arguments({"append", "app", "-o", ""}), ElementsAre("json"));
  EXPECT_THAT(complete_arguments({"streams", "ls", "--output", ""}), ElementsAre("table", "json"));
  EXPECT_THAT(complete_arguments({"read", "-p", "w"}), ElementsAre("warn"));
  EXPECT_THAT(complete_arguments({"append", "app", "-l", "e"}), ElementsAre("error"));
  EXPECT_THAT(complete_arguments({"append", "app", "--compress", "z"}), ElementsAre("zstd"));
  EXPECT_THAT(complete_arguments({"append", "app", "-z", "l"}), ElementsAre("lz4"));
  EXPECT_THAT(complete_arguments({"bench", "append", "-z", "g"}), ElementsAre("gzip"));
  EXPECT_THAT(complete_arguments({"tail", "--color", "a"}), ElementsAre("auto", "always"));
  EXPECT_THAT(complete_arguments({"nodes", "log-level", ""}), Contains("warn"));
  EXPECT_THAT(complete_arguments({"completion", ""}), ElementsAre("bash", "zsh", "fish"));
  EXPECT_THAT(complete_arguments({"tail", "-n", ""}), ElementsAre());
  EXPECT_THAT(complete_arguments({"backups", "create", "--retention", ""}), ElementsAre());
  EXPECT_THAT(complete_arguments({"streams", "--timeout", ""}), ElementsAre());
}

// The parser must accept every value that completion offers.
TEST(Completion, EveryOfferedValueIsAccepted) {
  const std::vector<std::vector<std::string>> commands = {
      {"tail", "app", "-o"},     {"tail", "app", "-p"},
      {"tail", "app", "--from"}, {"count", "app", "--range-by"},
      {"append", "app", "-o"},   {"append", "app", "-l"},
      {"append", "app", "-z"},   {"streams", "create", "app", "--retention"},
      {"streams", "ls", "-o"},   {"bench", "append", "-z"},
      {"stat", "--color"}};
  for (std::vector<std::string> arguments : commands) {
    arguments.emplace_back();
    const auto offered = complete_arguments(arguments);
    EXPECT_FALSE(offered.empty()) << arguments[arguments.size() - 2];
    for (const std::string& value : offered) {
      arguments.back() = value;
      EXPECT_TRUE(parse_command_line(arguments, kNow)) << value;
    }
  }
}

TEST(Completion, OffersCommandsAndFlags) {
  EXPECT_THAT(complete_arguments({""}), IsSupersetOf({"append", "tail", "streams", "bench"}));
  EXPECT_THAT(complete_arguments({"st"}), IsSupersetOf({"streams", "stat"}));
  EXPECT_THAT(complete_arguments({"streams", ""}), IsSupersetOf({"add", "ls", "rm"}));
  EXPECT_THAT(complete_arguments({"tail", "--fo"}), IsSupersetOf({"--follow", "--format"}));
  EXPECT_THAT(complete_arguments({"tail", "--end"}), Contains("--endpoints"));
  EXPECT_THAT(complete_arguments({"-e", "a:1", "-q", "streams", "a"}), ElementsAre("add"));
  EXPECT_THAT(complete_arguments({"tail", ""}), ElementsAre());
}

}  // namespace
}  // namespace lignum::cli::command_line_test
