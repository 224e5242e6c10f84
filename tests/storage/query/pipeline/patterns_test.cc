// Tests the `patterns` stage: which messages share a pattern, and what its query selects.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fmt/format.h>
#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/random.h"
#include "storage/format/level.h"
#include "tests/storage/query/pipeline/pipeline_runner.h"

namespace lignum::query::patterns_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

std::vector<TestRecord> with_messages(const std::vector<std::string>& messages) {
  std::vector<TestRecord> records;
  records.reserve(messages.size());
  for (const std::string& message : messages) records.push_back({.message = message});
  return records;
}

std::vector<std::string> patterns_of(const std::vector<std::string>& messages) {
  return rows_of("| patterns | fields count, pattern", with_messages(messages));
}

TEST(PatternsStage, MasksWordsWithDigits) {
  EXPECT_THAT(patterns_of({"took 12ms from 10.0.0.7:80", "took  7.5s from web1", "GET /users/7?a=1",
                           "订单88412支付失败"}),
              ElementsAre("2|took <*> from <*>", "1|GET /users/<*>?a=<*>", "1|订单<*>支付失败"));
}

TEST(PatternsStage, MasksNamesInDates) {
  EXPECT_THAT(patterns_of({"[Sun Dec 04 04:47] up", "[Mon Jan  2 10:00] up", "May not start"}),
              ElementsAre("2|[<*> <*> <*> <*>] up", "1|May not start"));
}

TEST(PatternsStage, MergesSimilarMessagesWithSameFirstWord) {
  EXPECT_THAT(
      patterns_of({"login of bob failed", "login of eve failed", "logout of bob failed",
                   "login by key accepted"}),
      ElementsAre("2|login of <*> failed", "1|login by key accepted", "1|logout of bob failed"));
}

TEST(PatternsStage, KeepsNamesOfJsonAndLogfmt) {
  EXPECT_THAT(patterns_of({R"({"user":"bob","n":1})", R"({"user":"eve","n":2})", "user=bob ok=true",
                           "user=eve ok=true"}),
              ElementsAre("2|user=<*> ok=true", R"(2|{"user":"<*>","n":<*>})"));
}

TEST(PatternsStage, PatternDoesNotDecayIntoWildcards) {
  EXPECT_THAT(patterns_of({"a b c d", "a b c d", "a b c x", "a b y d", "a z c d"}),
              ElementsAre("3|a b c <*>", "1|a b y d", "1|a z c d"));
}

TEST(PatternsStage, UsesOnlyFirstLine) {
  EXPECT_THAT(patterns_of({"panic: 1\n at a", "panic: 2\n at b\n at c", "panic: 3\n"}),
              ElementsAre("2|panic: <*> ...", "1|panic: <*>"));
}

TEST(PatternsStage, ReportsTimesAndQuery) {
  EXPECT_THAT(rows_of("| patterns", {{.message = "took 1 ms", .time = 2'000},
                                     {.message = "took 2 ms", .time = 1'000}}),
              ElementsAre("2|-|1970-01-01T00:00:01.000000Z|1970-01-01T00:00:02.000000Z|took <*> ms|"
                          R"(msg:~"(?-i)^\s*took\s+\S*\d\S*\s+ms\s*$")"));
}

TEST(PatternsStage, QuerySelectsOnlyItsMessages) {
  const std::vector<TestRecord> records = {{.message = "done", .fields = {{"e", "code 7"}}},
                                           {.message = "DONE", .fields = {{"e", "done"}}},
                                           {.message = "done twice"},
                                           {.message = "\x1b[31mfailed\x1b[0m"}};
  for (const char* text : {"| patterns | fields query", "| patterns from e | fields query"}) {
    for (const std::string& query : rows_of(text, records)) {
      EXPECT_THAT(rows_of(query + " | stats count()", records), ElementsAre("1")) << query;
    }
  }
}

void expect_exact_queries(const std::vector<TestRecord>& records) {
  for (const std::string& row : rows_of("| patterns | fields count, query", records)) {
    const std::size_t bar = row.find('|');
    EXPECT_THAT(rows_of(row.substr(bar + 1) + " | stats count()", records),
                ElementsAre(row.substr(0, bar)))
        << row;
  }
}

TEST(PatternsStage, HeaderDoesNotMakeMessagesSimilar) {
  for (const char* layout :
       {"2026-11-23T10:00:01.123Z  INFO 1 --- [shop] [exec-{}] c.e.Orders : {}",
        "2026-11-23 10:00:01.123 [pool-{}] INFO  c.e.Orders - {}",
        "2026-11-23 10:00:01,12{} - shop.orders - INFO - {}",
        "2026-11-23 10:00:01.123 UTC [{}] ada@shop LOG:  {}", "Nov 23 10:00:01 web shop[{}]: {}",
        "Nov 23 10:00:0{} web kernel: {}", "2026/11/23 10:00:0{} {}",
        "INFO  [main] 2026-11-23 10:00:01,123 Orders.java:{} - {}",
        "I, [2026-11-23T10:00:01.123 #{}]  INFO -- : {}",
        "2026-11-23T10:00:01.123Z\tinfo\tshop/orders.go:{}\t{}",
        "[2026-11-23 10:00:0{}] production.INFO: {}", "1:M 23 Nov 2026 10:00:0{}.123 * {}",
        "2026/11/23 10:00:01 [error] 7#7: *{} {}", "I1123 10:00:01.123456 {} orders.go:12] {}",
        R"(ts={} level=info app=shop msg="{}" env=prod)",
        R"({{"ts":{},"level":"info","app":"shop","msg":"{}"}})"}) {
    std::vector<std::string> lines;
    for (const char* text :
         {"payment accepted", "payment declined", "login of bob failed", "login of eve failed"})
      lines.push_back(fmt::format(fmt::runtime(layout), lines.size(), text));
    EXPECT_THAT(patterns_of(lines),
                ElementsAre(HasSubstr("login of <*> failed"), HasSubstr("payment accepted"),
                            HasSubstr("payment declined")));
    expect_exact_queries(with_messages(lines));
  }
}

TEST(PatternsStage, QueryDoesNotTakeTheStartOfAMessageForAHeader) {
  expect_exact_queries(with_messages(
      {"10:00:01 INFO connected", "10:00:02 INFO disconnected", "10:00:03 INFO not connected",
       "10:00:04 INFO re-connected", "10:00:05 INFO DB connected", "10:00:06 [INFO] NOT connected",
       "10:00:07 INFO cache: connected", "10:00:08 INFO failed, connected",
       "10:00:09 INFO: connected", "10:00:10 | INFO | connected", "10:00:11 FINE connected"}));
}

TEST(PatternsStage, ReducesRequestToMethodPathAndStatus) {
  std::vector<std::string> lines;
  for (const char* request : {R"(/users/1 HTTP/1.1" 200)", R"(/users/2?a=b HTTP/2.0" 200)",
                              R"(/users/3 HTTP/1.1" 503)", R"(/users HTTP/1.1" 200)"})
    lines.push_back(
        fmt::format(R"(::1 - - [23/Nov/2026:10:00:00 +0000] "GET {} 5 "-" "curl")", request));
  EXPECT_THAT(patterns_of(lines),
              ElementsAre("2|GET /users/<*> 200", "1|GET /users 200", "1|GET /users/<*> 503"));
  expect_exact_queries(with_messages(lines));
}

TEST(PatternsStage, QueryFindsAStatusBeforeTheRequest) {
  std::vector<std::string> lines;
  for (const char* result : {"200 503", "200 7", "503 200"}) {
    lines.push_back(fmt::format(
        R"(::1:80 [23/Nov/2026:10:00:00.1] w w/s 0/0 {} - - ---- 1/1 0/0 "GET /a HTTP/1.1")",
        result));
  }
  EXPECT_THAT(patterns_of(lines), ElementsAre("2|GET /a 200", "1|GET /a 503"));
  lines.emplace_back(R"(::1 - - [23/Nov/2026:10:00:00] "GET /a HTTP/1.1" 200 5)");
  expect_exact_queries(with_messages(lines));
}

TEST(PatternsStage, QueryDoesNotTakeALaterNumberForTheStatus) {
  expect_exact_queries(with_messages(
      {R"(::1 - - [23/Nov/2026:10:00:00] "GET /a HTTP/1.1" 200 5 "-" "curl" 404 0.005 [web] [])",
       R"(::1 - - [23/Nov/2026:10:00:00] "GET /a?\"b HTTP/1.1" 404 5 "-" "curl" 200 0.005)"}));
}

TEST(PatternsStage, RareErrorHasItsOwnPatternAndTrend) {
  const std::vector<TestRecord> records = {
      {.message = "job 1 ended well", .level = Level::kInfo, .time = -1},
      {.message = "job 2 ended well", .level = Level::kInfo, .time = 2'500},
      {.message = "job 3 ended early", .level = Level::kInfo, .time = 2'000},
      {.message = "job 4 ended badly", .level = Level::kError, .time = 2'000},
      {.message = "job 5 ended well"}};
  for (const std::size_t parts : {1U, 3U}) {
    EXPECT_THAT(
        run_pipeline("| patterns by 1s | fields level, pattern, trend", records, {}, parts)->rows,
        ElementsAre("info|job <*> ended <*>|-1000:1 2000:2", "error|job <*> ended badly|2000:1",
                    "-|job <*> ended well|0:1"));
  }
  expect_exact_queries(records);
}

std::string random_message(Random& random) {
  constexpr auto kPieces = std::to_array<std::string_view>(
      {"a",    "Bc", "7",  "x9", " ", " ",        " ",    "  ",
       "\t",   "\n", "\v", "=",  ",", "\":",      "\"",   "'",
       "\\",   ":",  "/",  ".",  "(", "]",        "<*>",  "\xff",
       "\xfe", "é",  "支", "$",  "|", "\x1b[31m", "\x1b", std::string_view("\0", 1)});
  std::string message = random.chance(3, 4) ? "GET a b c d e f " : "";
  const bool is_long = random.chance(1, 50);
  for (std::uint64_t i = random.below(is_long ? 3'000 : 6); i > 0; --i) {
    const std::string_view piece = kPieces.at(random.below(kPieces.size()));
    if (!is_long || piece != "\n") message += piece;
  }
  return message;
}

TEST(PatternsStage, QueriesSelectAllCountedMessagesOfRandomBytes) {
  for (std::uint64_t seed = 0; seed < 10; ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    std::vector<std::string> messages(100);
    std::ranges::generate(messages, [&] { return random_message(random); });
    messages.emplace_back(5'000, 'x');
    messages.emplace_back(5'000, '\\');
    for (int i = 0; i < 2'000; ++i) messages.front() += "1;";
    const std::vector<TestRecord> records = with_messages(messages);
    std::size_t total = 0;
    for (const std::string& row : rows_of("| patterns | fields count, query", records)) {
      const std::string query = row.substr(row.find('|') + 1);
      const auto selected = run_pipeline(query, records);
      ASSERT_TRUE(selected) << selected.error().message();
      EXPECT_GE(selected->rows.size(), std::stoul(row)) << query;
      EXPECT_FALSE(query.contains('\'')) << query;
      total += std::stoul(row);
    }
    EXPECT_EQ(total, records.size());
    EXPECT_EQ(run_pipeline("| patterns", records, {}, 3)->rows, rows_of("| patterns", records));
  }
}

}  // namespace
}  // namespace lignum::query::patterns_test
