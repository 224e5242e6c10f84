// Tests the filters of `logctl read`, `tail` and `count`, and the hints that they print.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/pattern_tail.h"
#include "net/client/tail/reverse_tail.h"
#include "net/client/tail/stream_selector.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/query/query.h"
#include "tests/cli/commands/command_fixture.h"
#include "tests/cli/fake_client.h"

namespace lignum::cli::search_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

constexpr WallTime kNow = wall_time(1'800'000'000'000'000);

// Runs command lines as a user would type them and captures the output.
class SearchTest : public testing::Test {
 protected:
  void add(std::string_view value, std::vector<Field> fields = {},
           std::optional<Level> level = Level::kInfo, const std::string& stream = "app") {
    if (!client_.streams.contains(stream)) client_.make(stream);
    Record record{.value = to_bytes(value), .level = level, .fields = std::move(fields)};
    ASSERT_TRUE(client_.append_wait(stream, std::move(record)));
  }

  CommandResult run(std::vector<std::string> arguments) {
    if (arguments.front() != "count") arguments.insert(arguments.end(), {"-o", "cat"});
    return run_logctl(client_, arguments, kNow);
  }

  // Returns what the command prints to standard error.
  std::string hint(std::vector<std::string> arguments) { return run(std::move(arguments)).err; }

  std::string print(std::vector<std::string> arguments) {
    const CommandResult result = run(std::move(arguments));
    return result.outcome ? result.out : result.outcome.error().message();
  }

  FakeClient client_;
};

TEST_F(SearchTest, FiltersByFieldComparison) {
  add("a", {{.name = "host", .value = "web1"}});
  add("b", {{.name = "host", .value = "web2"}});
  add("c", {{.name = "host", .value = "web3"}, {.name = "user", .value = R"({"id":7})"}});
  EXPECT_EQ(print({"read", "app", "host=web1", "host=web2"}), "a\nb\n");
  EXPECT_EQ(print({"read", "app", "host!=web1"}), "b\nc\n");
  EXPECT_EQ(print({"read", "app", "user.id=7"}), "c\n");
  EXPECT_EQ(print({"read", "app", "user.id>7"}), "");
  EXPECT_EQ(print({"read", "app", "host=web1 OR host=web3"}), "a\nc\n");
  EXPECT_EQ(print({"read", "app", "host:web2"}), "b\n");
  EXPECT_EQ(print({"read", "app", "host=="}), "");
}

TEST_F(SearchTest, TextIsFoundInTheMessageAndInFields) {
  add("request failed", {{.name = "exception.type", .value = "KeyError"},
                         {.name = "request_id", .value = "7f3a91c2"}});
  add("request done", {{.name = "request_id", .value = "0b1c22d9"}});
  for (const char* query : {"KeyError", "7f3a91c2", "exception.type:KeyError"}) {
    EXPECT_EQ(print({"read", "app", "--query", query}), "request failed\n") << query;
  }
  EXPECT_EQ(print({"read", "app", "-g", "Key"}), "request failed\n");
  EXPECT_EQ(print({"read", "app", "-v", "^7f3"}), "request done\n");
  EXPECT_EQ(print({"read", "app", "--query", "msg:KeyError"}), "");
}

TEST_F(SearchTest, ArgumentsMatchPastedLogText) {
  add("GET /cart?id=7 500");
  add("C:\\temp\\orders.db is locked");
  add("key=\"a b\" refused", {{.name = "region", .value = "uk"}});
  EXPECT_EQ(print({"read", "app", "/cart?id=7"}), "GET /cart?id=7 500\n");
  EXPECT_EQ(print({"read", "app", "id=7"}), "GET /cart?id=7 500\n");
  EXPECT_EQ(print({"read", "app", "C:\\temp"}), "C:\\temp\\orders.db is locked\n");
  EXPECT_EQ(print({"read", "app", "key=\"a b\""}), "key=\"a b\" refused\n");
  EXPECT_EQ(print({"read", "app", "key=a b"}), "key=\"a b\" refused\n");
  EXPECT_EQ(print({"read", "app", "{region=\"uk\"}"}), "key=\"a b\" refused\n");
  EXPECT_EQ(print({"read", "app", "region==uk"}), "key=\"a b\" refused\n");
  add("done status=503 path=\"/a b\" ms=12");
  for (const char* pasted : {"status=503 path=\"/a b\"", "path=\"/a b\" ms=12", "path=\"/a b\""}) {
    EXPECT_EQ(print({"read", "app", pasted}), "done status=503 path=\"/a b\" ms=12\n") << pasted;
  }
  EXPECT_EQ(print({"read", "app", "status=503 ms=13"}), "");
}

TEST_F(SearchTest, NumericComparisonMayBeFollowedByOtherTerms) {
  add("status=502 host=web1");
  add("status=504 host=web2");
  EXPECT_EQ(print({"read", "app", "status>=500 host=web1"}), "status=502 host=web1\n");
  EXPECT_EQ(print({"read", "app", "status<600 -web1"}), "status=504 host=web2\n");
}

TEST_F(SearchTest, SizeInComparisonMayContainSpace) {
  add("size=2MiB");
  add("size=2KiB");
  EXPECT_EQ(print({"read", "app", "size>1 MiB"}), "size=2MiB\n");
}

TEST_F(SearchTest, LiteralValueThatLooksLikeAQueryIsKeptAndReported) {
  add("a", {{.name = "user", .value = "Ada King"}});
  add("King", {{.name = "user", .value = "Ada"}});
  EXPECT_EQ(print({"read", "app", "user=Ada King"}), "a\n");
  for (const std::string command : {"read", "count"}) {
    for (const std::string filter : {"user=Ada King", "user!=Ada King"}) {
      EXPECT_THAT(hint({command, "app", filter}), HasSubstr("is one condition")) << filter;
    }
    EXPECT_EQ(hint({command, "app", "user=\"Ada King\""}), "");
  }
}

TEST_F(SearchTest, LiteralValueThatNoRecordHasIsRefusedIfTheQueryWouldDiffer) {
  add("checkout status=502 ms=9");
  for (const std::string filter :
       {"status=502 checkout", "status=502 ms>5", "status=502 ", "status='502'",
        "status=", "status=~\"^5\"", "status!=200 checkout"}) {
    for (const std::string command : {"read", "tail", "count"}) {
      EXPECT_THAT(print({command, "app", filter}), HasSubstr("write '(" + filter + ")' if"));
    }
    EXPECT_EQ(print({"count", "app", "(" + filter + ")"}), "1\n") << filter;
  }
  EXPECT_THAT(print({"tail", "-f", "app", "status=502 cart"}), HasSubstr("no record has"));
  // A script that asks for an unknown name gets its answer.
  EXPECT_EQ(print({"count", "app", "user=Ada King"}), "0\n");
  EXPECT_THAT(hint({"count", "app", "status=502 level:wran"}), HasSubstr("is one condition"));
}

// The exit code remains 0, because an empty result is not an error.
TEST_F(SearchTest, UnknownFieldNamesProduceHint) {
  add("a", {{.name = "host", .value = "web1"}, {.name = "region", .value = "uk"}});
  constexpr std::string_view kText = "no record has a field 'hots'; did you mean 'host'?\n";
  for (const std::string command : {"read", "tail", "count"}) {
    EXPECT_EQ(hint({command, "app", "hots=web1"}), kText);
    EXPECT_EQ(hint({command, "app", "hots!=web1"}), kText) << "although everything matches";
    EXPECT_EQ(hint({command, "app", "region:uk,de"}),
              "to match several values, write region=uk region=de\n");
    EXPECT_EQ(hint({command, "app", "--query", "region=uk, host=web1"}), "");
    for (const std::string query : {"host=web2", "host!=web1", "host=web1", "-user:*", "missing"}) {
      EXPECT_EQ(hint({command, "app", "--query", query}), "") << query;
    }
  }
  EXPECT_THAT(hint({"read", "app", "severity=error"}), HasSubstr("like level:error"));
  add("b", {{.name = "unit", .value = "ssh.service"}});
  EXPECT_EQ(hint({"tail", "app", "unit=ssh"}),
            "some records have unit=ssh.service; unit:ssh finds them, too\n");
  EXPECT_EQ(hint({"tail", "app", "unit:ssh missing"}), "");
  EXPECT_THAT(hint({"read", "app", "body:x"}), HasSubstr("msg:timeout"));
  EXPECT_THAT(hint({"read", "app", "stream=app"}), HasSubstr("is _stream"));
  EXPECT_THAT(hint({"read", "app", "colour=red"}), HasSubstr("available fields: host, region"));
  EXPECT_THAT(hint({"read", "app", "--query", "07:23:15"}), HasSubstr("not part of its text"));
}

TEST_F(SearchTest, MultiplePatternsAreAlternatives) {
  add("a1");
  add("b1");
  add("a2");
  add("c2");
  EXPECT_EQ(print({"read", "app", "-g", "a", "-g", "b"}), "a1\nb1\na2\n");
  EXPECT_EQ(print({"read", "app", "-g", "a", "-g", "b", "-v", "1", "-v", "x"}), "a2\n");
  EXPECT_EQ(print({"read", "app", "-v", "1", "-v", "c"}), "a2\n");
  EXPECT_EQ(print({"read", "app", "-g", "a", "--query", "a2 OR c2"}), "a2\n");
  EXPECT_THAT(print({"read", "app", "-g", "("}), HasSubstr("-g: '(': this is not a regular"));
  EXPECT_THAT(print({"read", "app", "--query", "(a"}), HasSubstr("--query: character 1"));
}

TEST_F(SearchTest, FiltersByLevel) {
  add("i");
  add("w", {}, Level::kWarn);
  add("e", {}, Level::kError);
  add("n", {}, std::nullopt);
  EXPECT_EQ(print({"read", "app", "-p", "warn"}), "w\ne\n");
  EXPECT_EQ(print({"read", "app", "-p", "4"}), "w\ne\n");
  EXPECT_EQ(print({"read", "app", "-p", "info..warn"}), "i\nw\n");
  EXPECT_EQ(print({"read", "app", "level=warn"}), "w\n");
  EXPECT_EQ(print({"read", "app", "level=warn w"}), "w\n");
  EXPECT_EQ(print({"read", "app", "level:>warn"}), "e\n");
  EXPECT_EQ(print({"read", "app", "--query", "-level:*"}), "n\n");
}

TEST_F(SearchTest, ReverseShowsNewestFirst) {
  for (const std::string_view value : {"a", "b", "c", "d"}) add(value);
  EXPECT_EQ(print({"read", "app", "-r"}), "d\nc\nb\na\n");
  EXPECT_EQ(print({"read", "app", "-r", "-n", "2"}), "d\nc\n");
  EXPECT_EQ(print({"tail", "app", "-r", "-n", "2"}), "d\nc\n");
  EXPECT_EQ(print({"read", "app/0", "-r", "--from", "1", "--to", "3"}), "c\nb\n");
  EXPECT_EQ(print({"read", "app", "-r", "-g", "a|c"}), "c\na\n");
  EXPECT_THAT(print({"tail", "-f", "app", "-r"}), HasSubstr("omit -f or -r"));
  client_.make("empty");
  EXPECT_EQ(print({"read", "empty", "-r"}), "");
}

TEST_F(SearchTest, SmallLimitReducesTheWorkOfTails) {
  for (const std::string_view value : {"a", "b", "c", "d"}) add(value);
  EXPECT_EQ(print({"read", "app", "-r", "-n", "2", "--skip-gaps"}), "d\nc\n");
  EXPECT_EQ(client_.tail_buffers.size(), 1U);
  EXPECT_EQ(print({"read", "app", "-n", "1", "-g", "b"}), "b\n");
  EXPECT_EQ(client_.tail_buffers.back(), std::size_t{1} << 20);
  // With context, the limit applies to the matches, and the tail returns all records.
  EXPECT_EQ(print({"read", "app", "-r", "-n", "1", "-C", "1", "-g", "b", "--skip-gaps"}),
            "c\nb\na\n");
}

TEST_F(SearchTest, SortOfTheNewestRowsReadsSlicesWithAllTheirTies) {
  client_.make("app");
  const auto add_aged = [this](const std::string& value, Duration age) {
    Record record{.value = to_bytes(value)};
    record.time = to_millis(kNow - age);
    ASSERT_TRUE(client_.append_wait("app", std::move(record)));
  };
  for (int i = 0; i < 300; ++i) add_aged(std::to_string(i), 2 * kMillisecond);
  add_aged("newest", kMillisecond);
  add_aged("oldest", 1'000'000 * kSecond);
  EXPECT_EQ(print({"read", "app", "| sort -_time | limit 3"}), "newest\n0\n1\n");
  // The slices were counted first.
  EXPECT_GT(client_.tail_buffers.size(), 1U);
  EXPECT_THAT(print({"read", "app", "| sort -_time | limit 302"}),
              testing::EndsWith("\n299\noldest\n"));
}

TEST_F(SearchTest, ReverseReachesItsLimitIfRecordsAreErasedMeanwhile) {
  for (const std::string_view value : {"a", "b", "c", "d"}) add(value);
  client_.vanishing_offset = Offset(2);
  EXPECT_EQ(print({"read", "app", "-r", "-n", "2", "--skip-gaps"}), "d\nb\n");
}

TEST_F(SearchTest, ReverseFindsOlderRecordsIfAllChosenOnesAreErasedMeanwhile) {
  for (const std::string_view value : {"x a", "x b", "x c"}) add(value);
  client_.vanishing_offset = Offset(2);
  EXPECT_EQ(print({"read", "app", "-r", "-n", "1", "--skip-gaps"}), "x b\n");
  EXPECT_EQ(print({"read", "app", "-r", "--query", "x"}), "x b\nx a\n");
}

TEST_F(SearchTest, TailWarnsIfChosenRecordsAreErasedMeanwhile) {
  for (const std::string_view value : {"a", "b", "c"}) add(value);
  client_.vanishing_offset = Offset(1);
  EXPECT_EQ(hint({"tail", "app", "-n", "1"}), "");
  EXPECT_THAT(hint({"tail", "app", "-n", "2"}), HasSubstr("incomplete: some of the last records"));
}

TEST_F(SearchTest, SortOfTheNewestRowsAcceptsQueryNearTheSizeLimit) {
  client_.make("app");
  ASSERT_TRUE(client_.append_wait("app", Record{.value = to_bytes("found")}));
  const std::string text = "found OR k:" + std::string(query::Query::kBytesMax - 50, 'x');
  EXPECT_EQ(print({"read", "app", text + " | sort -_time | limit 1"}), "found\n");
}

// Each record fills half of a window.
TEST_F(SearchTest, ReverseSplitsOversizedWindow) {
  const std::string large(ReverseTail::kWindowBytesMax / 2, 'x');
  for (const char last : {'a', 'b', 'c', 'd'}) add(large + last);
  client_.make("app2");
  const std::string out = print({"read", "app", "-r"});
  ASSERT_EQ(out.size(), 4 * (large.size() + 2));
  EXPECT_EQ(out[large.size()], 'd');
  EXPECT_EQ(out[out.size() - 2], 'a');
  EXPECT_TRUE(print({"read", "app", "-r", "-n", "4", "--skip-gaps"}) == out);
}

TEST_F(SearchTest, InternalStreamCanBeNamedBesideAPattern) {
  add("a");
  add("b", {}, Level::kInfo, "__audit");
  EXPECT_EQ(print({"count", "a*", "__audit"}), "2\n");
  EXPECT_EQ(print({"count", "*"}), "1\n");
}

TEST_F(SearchTest, StatsAreSummedForEachNode) {
  add("a");
  EXPECT_THAT(hint({"read", "app", "--stats"}), HasSubstr("no statistics"));
  const SearchWork work{.node = NodeId(2),
                        .requests = 1,
                        .segments_read = 1,
                        .segments_skipped = 2,
                        .blocks_read = 4,
                        .blocks_skipped = 8,
                        .bytes_decompressed = 50,
                        .rows_examined = 700,
                        .cpu = kMillisecond,
                        .elapsed = 3 * kMillisecond};
  client_.search_work = {work, {.node = NodeId(3), .requests = 1}, work};
  for (const std::string command : {"read", "count"}) {
    EXPECT_THAT(hint({command, "app", "--stats"}),
                HasSubstr("node 2: skipped 4 of 6 segments and 16 of 24 blocks, decompressed 100 "
                          "B, examined 1,400 rows; 2 requests took 6.0 ms (CPU 2.0 ms)\nnode 3: "));
    EXPECT_EQ(hint({command, "app"}), "");
  }
}

TEST_F(SearchTest, StatsSayWhyRowsLeftTheFastPath) {
  add("a");
  client_.search_work = {{.node = NodeId(1), .rows_scanned = 1200, .rows_rebuilt = 7},
                         {.node = NodeId(2), .rows_scanned = 5, .scan_reason = "it was slow"}};
  const std::string said = hint({"count", "app", "--stats"});
  EXPECT_THAT(
      said,
      HasSubstr("node 1: 1,200 of these rows were scanned one by one, some or all because they "
                "are not in columns yet\nnode 1: a row was rebuilt from all its columns 7 times"));
  EXPECT_THAT(
      said,
      HasSubstr(
          "node 2: 5 of these rows were scanned one by one, some or all because it was slow"));
}

TEST_F(SearchTest, ShowsContextAroundMatches) {
  for (const std::string_view value : {"1", "2", "x3", "4", "5", "6", "7", "x8", "x9", "10"}) {
    add(value);
  }
  EXPECT_EQ(print({"read", "app", "-g", "x", "-C", "1"}), "2\nx3\n4\n--\n7\nx8\nx9\n10\n");
  EXPECT_EQ(print({"read", "app", "-g", "x", "-A", "1"}), "x3\n4\n--\nx8\nx9\n10\n");
  EXPECT_EQ(print({"read", "app", "-g", "x", "-B", "4"}), "1\n2\nx3\n4\n5\n6\n7\nx8\nx9\n");
  EXPECT_EQ(print({"read", "app", "-g", "x", "-C", "1", "-n", "1"}), "2\nx3\n4\n");
  EXPECT_EQ(print({"tail", "app", "-g", "x", "-C", "1", "-n", "1"}), "x9\n10\n");
  EXPECT_EQ(print({"read", "app", "-r", "-g", "x3", "-B", "1"}), "4\nx3\n");
  EXPECT_THAT(print({"read", "app", "-C", "x"}), HasSubstr("-C"));
}

TEST_F(SearchTest, CountsInTotalAndByKey) {
  add("a", {{.name = "host", .value = "web1"}});
  add("b", {{.name = "host", .value = "web2"}}, Level::kError);
  add("c", {{.name = "host", .value = "web2"}}, std::nullopt);
  EXPECT_EQ(print({"count", "app"}), "3\n");
  EXPECT_EQ(print({"count", "app", "host=web2"}), "2\n");
  EXPECT_EQ(print({"count", "app", "-o", "json"}), "{\"records\":3}\n");
  const std::string bar(40, '#');
  EXPECT_EQ(print({"count", "app", "--by", "level"}),
            "error   1  " + bar + "\ninfo    1  " + bar + "\n(none)  1  " + bar + "\n");
  EXPECT_EQ(print({"count", "app", "--by", "host"}),
            "web2  2  " + bar + "\nweb1  1  " + bar.substr(20) + "\n");
  EXPECT_EQ(print({"count", "app", "--by", "level", "-o", "json"}),
            "{\"value\":\"error\",\"records\":1}\n{\"value\":\"info\",\"records\":1}\n"
            "{\"value\":null,\"records\":1}\n");
  EXPECT_THAT(print({"count", "app", "--by", "0s"}), HasSubstr("--by: '0s'"));
}

TEST_F(SearchTest, CountsBySeveralKeys) {
  for (const char* status : {"200", "200", "500"}) {
    add("a", {{.name = "host", .value = "wéb"}, {.name = "status", .value = status}});
  }
  add("b", {{.name = "host", .value = "db"}}, Level::kError);
  EXPECT_THAT(print({"count", "app", "--by", "host,status"}),
              testing::MatchesRegex("host  status  records\nwéb   200           2  #+\n"
                                    "db    .none.        1  #+\nwéb   500           1  #+\n"));
  EXPECT_EQ(print({"count", "app", "--by", "status, level", "-o", "json", "host=db"}),
            R"({"values":{"level":"error","status":null},"records":1})"
            "\n");
  EXPECT_THAT(print({"count", "app", "--by", "a,b,c"}), HasSubstr("at most two fields"));
  EXPECT_THAT(print({"count", "app", "--by", "1m,1h"}), HasSubstr("at most one duration"));
  EXPECT_THAT(print({"count", "app", "--by", "host,"}), HasSubstr("--by: 'host,'"));
  EXPECT_THAT(hint({"count", "app", "--by", "host,stauts"}), HasSubstr("did you mean 'status'?"));
}

TEST_F(SearchTest, ComputesSumAndPercentilesOfNumericField) {
  for (int ms = 1; ms <= 100; ++ms) add("a", {{.name = "ms", .value = std::to_string(ms)}});
  add("b", {{.name = "ms", .value = "slow"}}, Level::kWarn);
  add("c", {{.name = "ms", .value = "-1234.5"}}, Level::kError);
  EXPECT_EQ(print({"count", "app", "--by", "level", "--of", "ms"}),
            "level  records       sum     avg       min     p50     p90     p99       max\n"
            "error        1  -1,234.5  -1,235  -1,234.5  -1,235  -1,235  -1,235  -1,234.5\n"
            "warn         1\n"
            "info       100     5,050    50.5         1      50      90      99       100\n");
  EXPECT_EQ(print({"count", "app", "--of", "ms", "-o", "json", "level:info..warn"}),
            R"({"records":101,"numbers":100,"sum":5050,"avg":50.5,"min":1,"p50":50,"p90":90,)"
            R"("p99":99,"max":100})"
            "\n");
  EXPECT_THAT(hint({"count", "app", "--of", "ms"}),
              HasSubstr("1 of 102 records have no number in 'ms'"));
}

TEST_F(SearchTest, CountByUnknownFieldListsAvailableFields) {
  add("a", {{.name = "host", .value = "web1"}, {.name = "pid", .value = "7"}});
  EXPECT_THAT(print({"count", "app", "--by", "hots"}), HasSubstr("(none)  1"));
  EXPECT_THAT(hint({"count", "app", "--by", "hots"}),
              HasSubstr("no record has a field 'hots'; did you mean 'host'?"));
  EXPECT_THAT(hint({"count", "app", "--by", "colour"}),
              HasSubstr("no record has a field 'colour'; available fields: host, pid"));
  EXPECT_THAT(hint({"count", "app", "--by", "stream"}), HasSubstr("--by _stream"));
}

TEST_F(SearchTest, RejectsEndTimeBeforeStartTime) {
  add("a");
  for (const char* command : {"read", "count"}) {
    EXPECT_THAT(print({command, "app", "-S", "1h", "-U", "2h"}),
                HasSubstr("the end time is before the start time"));
  }
}

TEST_F(SearchTest, CountByTimeIncludesEmptyBuckets) {
  client_.make("app");
  for (const TimeMs minute : {0, 0, 3}) {
    Record record{.time = 1'700'000'040'000 + minute * 60'000, .value = to_bytes("x")};
    ASSERT_TRUE(client_.append_wait("app", std::move(record)));
  }
  EXPECT_THAT(print({"count", "app", "--by", "1m", "--utc"}),
              testing::MatchesRegex("Nov 14 22:14:00  2  #+\nNov 14 22:15:00  0\n"
                                    "Nov 14 22:16:00  0\nNov 14 22:17:00  1  #+\n"));
}

TEST_F(SearchTest, PatternFollowsStreamsCreatedLater) {
  add("one", {}, Level::kInfo, "pod-1");
  std::vector<std::string> reported;
  const auto tail = PatternTail::open(
      client_, {"pod-*"}, {.follow = true},
      [&](std::string_view line, bool /*is_loss*/) { reported.emplace_back(line); });
  ASSERT_TRUE(tail);
  add("two", {}, Level::kInfo, "pod-2");
  add("other", {}, Level::kInfo, "web");
  std::vector<std::string> streams;
  for (auto item = (*tail)->next({}); item && !std::holds_alternative<Tail::End>(*item);
       item = (*tail)->next({})) {
    if (const auto* record = std::get_if<ReadRecord>(&*item)) streams.emplace_back(record->stream);
  }
  EXPECT_THAT(streams, ElementsAre("pod-1", "pod-2"));
  EXPECT_THAT(reported, ElementsAre("pod-2 was created"));
}

TEST(PatternTailTest, ReturnsRecordsWhileItsPollIsUnanswered) {
  class Leaderless : public FakeClient {
   public:
    PendingEpoch request_confirmed_epoch() override {
      ++polls;
      return [](std::chrono::milliseconds) { return std::optional<Result<Epoch>>(); };
    }
    int polls = 0;
  };
  Leaderless client;
  client.make("pod-1");
  ASSERT_TRUE(client.append_wait("pod-1", {}));
  const TailOptions options{.start = {.kind = TailStart::Kind::kEarliest}, .follow = true};
  const auto tail = PatternTail::open(client, {"pod-*"}, options, [](std::string_view, bool) {});
  ASSERT_TRUE(tail);
  EXPECT_TRUE(std::holds_alternative<ReadRecord>((*tail)->next({}).value()));
  EXPECT_TRUE((*tail)->next({}));
  EXPECT_EQ(client.polls, 1);
}

// The records are appended long after their event times.
TEST_F(SearchTest, TimeRangesUseEventTimeByDefault) {
  client_.make("app");
  for (const auto& [time, value] : {std::pair(1'600'000'000'000, "night job failed"),
                                    std::pair(1'600'000'600'000, "night job ok")}) {
    Record record{.time = time, .value = to_bytes(value)};
    ASSERT_TRUE(client_.append_wait("app", std::move(record)));
  }
  EXPECT_EQ(print({"read", "app", "-S", "@1600000000", "-U", "@1600000600"}), "night job failed\n");
  EXPECT_EQ(print({"read", "app", "--from", "@1600000000.001"}), "night job ok\n");
  EXPECT_EQ(print({"tail", "app", "-U", "@1600000600", "-n", "1"}), "night job failed\n");
  EXPECT_EQ(print({"read", "app", "-U", "@1600000600", "--range-by", "append-time"}), "");
  EXPECT_EQ(print({"count", "app", "-S", "@1600000600"}), "1\n");
  EXPECT_EQ(print({"count", "app", "-S", "@1600000600", "--range-by", "append-time"}), "2\n");
  EXPECT_EQ(print({"count", "app", "-U", "@1600000600", "--range-by", "append-time"}), "0\n");
  EXPECT_THAT(print({"read", "app", "--range-by", "level"}),
              HasSubstr("event-time or append-time"));
}

TEST_F(SearchTest, CursorOmitsDeletedStreams) {
  const TailStart start = start_after("v2:1:0=5;2:0=7", {{"b", StreamId(2)}, {"c", StreamId(3)}});
  EXPECT_EQ(start.kind, TailStart::Kind::kCursor);
  EXPECT_EQ(start.cursor, "v2:2:0=7;3:0=0");
  EXPECT_EQ(start_after("", {{"b", StreamId(2)}}).kind, TailStart::Kind::kEarliest);
  EXPECT_EQ(start_after("v2:1:0=5", {}).kind, TailStart::Kind::kEarliest);
}

}  // namespace
}  // namespace lignum::cli::search_test
