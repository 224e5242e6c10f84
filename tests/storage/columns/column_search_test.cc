// Tests that searches and counts of column files agree with the matcher, and how much they read.

#include "storage/columns/search/column_search.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/column_writer.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/key_extractor.h"
#include "storage/format/record.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/query.h"
#include "tests/storage/columns/random_records.h"
#include "tests/storage/columns/search_oracle.h"
#include "tests/storage/columns/segment_builder.h"
#include "tests/support/stress.h"

namespace lignum::columns::column_search_test {
namespace {

using fixture::convert;
using fixture::must;
using fixture::open_bytes;
using fixture::PlainSegment;
using fixture::RandomRecords;
using fixture::SearchOracle;
using fixture::SegmentBuilder;
using fixture::shard_number;
using fixture::TestRecord;
using query::Query;

SearchScope random_scope(Random& random, const PlainSegment& segment) {
  const auto append_time = [&] {
    return segment.batches[random.below(segment.batches.size())].header.append_time;
  };
  SearchScope scope;
  if (random.chance(1, 10)) scope.level_mask = static_cast<std::uint32_t>(random.next());
  if (random.chance(1, 10)) scope.from = Offset(random.below(60));
  if (random.chance(1, 10)) scope.below = Offset(random.below(120));
  if (random.chance(1, 10)) scope.since = append_time();
  if (random.chance(1, 10)) scope.until = append_time();
  return scope;
}

CountBy random_grouping(RandomRecords& records) {
  Random& random = records.random();
  CountBy by;
  by.level = random.chance(1, 3);
  if (random.chance(1, 3)) by.interval = random.chance(1, 2) ? 5 * kSecond : 100'000 * kSecond;
  if (random.chance(2, 3)) by.field = records.field_name();
  if (random.chance(1, 5)) by.second_field = records.field_name();
  if (random.chance(1, 5)) by.of = records.field_name();
  return by;
}

TEST(ColumnSearch, AgreesWithTheMatcherOnRandomQueries) {
  const std::uint64_t seeds = full_stress() ? 1500 : (kSanitized ? 5 : 30);
  std::size_t queries = 0;
  std::size_t queries_with_matches = 0;
  for (std::uint64_t seed = 1; seed <= seeds; ++seed) {
    RandomRecords records(seed);
    Random& random = records.random();
    const PlainSegment segment = records.segment(150);
    SearchOracle oracle(segment,
                        must(open_bytes(convert(segment, fixture::random_options(random)))));
    for (int i = 0; i < 250; ++i) {
      const auto query = Query::parse(i % 25 == 0 ? "*" : records.query());
      if (!query) continue;
      const auto by = i % 5 == 0 ? std::optional(random_grouping(records)) : std::nullopt;
      const std::size_t before = oracle.matches();
      ASSERT_EQ(oracle.difference(*query, random_scope(random, segment), by), std::nullopt)
          << "seed " << seed << ", query " << query->text();
      ++queries;
      queries_with_matches += oracle.matches() > before ? 1 : 0;
    }
  }
  RecordProperty("queries", std::to_string(queries));
  RecordProperty("queries_with_matches", std::to_string(queries_with_matches));
  EXPECT_GT(queries_with_matches, seeds * 100);
}

struct TextCase {
  std::string message;
  std::string query;
  bool matches = true;
};

void check_with_variables(const std::vector<TextCase>& cases) {
  ColumnWriterOptions options = fixture::default_options();
  options.dictionary.listed_values_max = 0;
  for (const TextCase& each : cases) {
    SegmentBuilder builder;
    builder.add_records(shard_number(0), std::vector<TestRecord>{{.value = each.message}});
    const PlainSegment segment = builder.seal();
    SearchOracle oracle(segment, must(open_bytes(convert(segment, options))));
    EXPECT_EQ(oracle.difference(must(Query::parse(each.query))), std::nullopt) << each.query;
    EXPECT_EQ(oracle.matches(), each.matches ? 1U : 0U) << each.query;
  }
}

TEST(ColumnSearch, FindsTextAtTheEdgesOfVariables) {
  check_with_variables({
      {.message = "took 12ms", .query = "*2m*"},
      {.message = "got blk_-75123 from", .query = "blk_-75123"},
      {.message = "got blk_75 from", .query = "blk_", .matches = false},
      {.message = "from 10.0.0.7", .query = "0.0.7"},
      {.message = "version 1.10.20.30.40", .query = "10.20.30.40"},
      {.message = "at 2026-12-22T07:23:15.123456Z", .query = "\"07:23:15.123456Z\""},
      {.message = "at 07:23:15.123456 ok", .query = "123456"},
      {.message = "1c0b524e-dead-4307-b884-a4ae0ee3bac9", .query = "dead"},
      {.message = "at 1c0b524e", .query = "1c0b524e"},
      {.message = "at 1c0b524e", .query = "*524*"},
      {.message = "timeout2", .query = "timeo*"},
      {.message = "id 12345e\u0301", .query = "12345\u00e9"},
      {.message = "id \uFF11\uFF12345", .query = "12345"},
      {.message = "id 123\x1b[0m456", .query = "123456"},
      {.message = R"({"a":"x\nabc123"})", .query = "abc123"},
      {.message = R"({"a":"x\nrefused"})", .query = "refused"},
      {.message = R"({"a":"\u652f"})", .query = "支"},
      {.message = R"({"a":1e5})", .query = "a=1e5"},
      {.message = R"({"a":0.123450})", .query = "a=0.123450"},
      {.message = R"({"a":[0.000012345678]})", .query = "a=0.000012345678"},
      {.message = R"({"a":1.23450e7})", .query = "a=1.23450e7"},
      {.message = R"({"a":1,"a":2})", .query = "\"a\"=1"},
      {.message = R"({"a":{"b":"\\n","c":1.5}})", .query = "5E0", .matches = false},
      {.message = "STRA\u1E9EE", .query = "strasse"},
      {.message = "failed (id=7, retry)", .query = "id=7"},
      {.message = R"(k2="x id=7 y")", .query = "id>0", .matches = false},
      {.message = "p50=1 p99=7", .query = "p99>5"},
      {.message = "id=1 a=2 id=7", .query = "id>5"},
      {.message = "id=7", .query = "id<7.00000000000000000001"},
      {.message = "id=-7.50", .query = "id<-7.4"},
      {.message = "id=1 (id=7)", .query = "id=7", .matches = false},
      {.message = "a _line=7, b", .query = "_line=7", .matches = false},
      {.message = R"(::1 - - [1/Nov/2026] "GET /a1 HTTP/1.1" 502 5)",
       .query = "status>500 path=/a1"},
      {.message = R"(a b status=1 ::1 - - [1] "-" 502 5 status=2)",
       .query = "status>500",
       .matches = false},
      {.message = R"(CEF:0|a|b|1|2|c|3|cs1=CORP\\nina b cs2=x)", .query = R"(cs1="CORP\nina b")"},
      {.message = "a=1\n  f(x, a=7 )\na=2", .query = "a>5", .matches = false},
      {.message = "ОШИБКА 5", .query = "ошибка"},
  });
}

TEST(ColumnSearch, FindsTextInEscapesMembersAndIds) {
  check_with_variables({
      {.message = R"({"a":"x\u0026user_id=7"})", .query = "user_id"},
      {.message = R"({"a":"user\u005fid"})", .query = "user_id"},
      {.message = R"({"a":"user\u005Fid"})", .query = "user_id"},
      {.message = R"({"a":"M\u00fcller"})", .query = "müller"},
      {.message = R"({"a":"\u0041bc"})", .query = "abc"},
      {.message = R"({"a":"\ud835\udc00bc"})", .query = "abc"},
      {.message = R"({"a":"e\u0301"})", .query = "\u00e9"},
      {.message = R"({"a":"\"x\\u0026y\""})", .query = R"("x&y")"},
      {.message = R"({"a":"x\fa1234567"})", .query = "a1234567"},
      {.message = "1c0b524e-dead-4307-b884-abcdefabcdef_id", .query = "abcdefabcdef_id"},
      {.message = R"({"a":"one","b":"-","c":"two"})",
       .query = R"("one\",\"b\":\"-\",\"c\":\"two")"},
      {.message = R"({"a":"one","b":"-","c":"two"})",
       .query = R"("one\",\"b\":\"\",\"c\":\"two")",
       .matches = false},
      {.message = R"({"a":"x","b":true})", .query = R"(_line=~"(?-i)b..true")"},
      {.message = R"({"a":[{"b":51}],"c":5})", .query = R"(_line=~"(?-i)\"b\":5")"},
      {.message = R"({"b":1,"c":5})", .query = R"(_line=~"(?-i)\"b\":5")", .matches = false},
      {.message = R"({"a":{"B":"x"},"c":5})", .query = R"(_line=~"(?i)b\":\"x\"\}")"},
      {.message = R"({"a":"-","c":5})", .query = R"(_line=~"(?-i)\"a\":\"-\"")"},
      {.message = "id=4bf92f3577b34da6", .query = "~4bf92f3577b34da6"},
      {.message = "id=x4bf92f3577b34da6", .query = "~4bf92f3577b34da6"},
      {.message = "id=4bf92f3577b34da6a", .query = "~4bf92f3577b34da6"},
  });
}

TEST(ColumnSearch, LabelIsOnlyTheFirstOfSeveralMembers) {
  SegmentBuilder builder;
  const TestRecord record{
      .headers = {{.key = "a", .value = R"({"b_c":1})"}, {.key = "a_b", .value = R"({"c":2})"}}};
  builder.add_records(shard_number(0), std::vector{record});
  const PlainSegment segment = builder.seal();
  SearchOracle oracle(segment, must(open_bytes(convert(segment, fixture::default_options()))));
  for (const std::string_view query : {"_label.a_b_c=1", "_label.a_b_c=2"})
    EXPECT_EQ(oracle.difference(must(Query::parse(query))), std::nullopt) << query;
  EXPECT_EQ(oracle.matches(), 1U);
}

// The other random records repeat too little to be counted.
PlainSegment repetitive_segment(Random& random) {
  const auto pick = [&](const std::vector<std::string>& choices) {
    return choices[random.below(choices.size())];
  };
  SegmentBuilder builder;
  for (std::uint32_t shard = 0; shard < 3; ++shard) {
    std::vector<TestRecord> kinds(1 + random.below(2));
    for (TestRecord& kind : kinds) {
      kind.value = pick({"", "", "a=2", R"({"a":"1"})", R"({"a":2})", R"({"a":{"b":1}})"});
      for (std::size_t left = random.below(3); left > 0; --left) {
        kind.headers.push_back({.key = pick({"a", "a", "a.b", "a_b", "level"}),
                                .value = pick({"1", "2", "[1]", R"({"b":2})", R"({"b":null})"})});
      }
    }
    std::vector<TestRecord> records(70);
    const bool has_many_shapes = random.chance(1, 2);
    for (TestRecord& record : records) {
      record = kinds[random.below(kinds.size())];
      if (has_many_shapes)
        record.headers.push_back({.key = fmt::format("x{}", random.below(20)), .value = ""});
    }
    builder.add_records(shard_number(shard), records);
  }
  return builder.seal();
}

TEST(ColumnSearch, PrecomputedCountsAgreeWithTheMatcher) {
  std::size_t blocks_opened = 0;
  std::size_t searches = 0;
  for (std::uint64_t seed = 1; seed <= (full_stress() ? 1500 : (kSanitized ? 5 : 60)); ++seed) {
    Random random(seed);
    const PlainSegment segment = repetitive_segment(random);
    ColumnWriterOptions options = fixture::random_options(random);
    options.shared_block_bytes = 0;
    SearchOracle oracle(segment, must(open_bytes(convert(segment, options))));
    for (const std::string name : {"a", "a.b", "_label.a", "_label.a_b"}) {
      for (const std::string& query : {name + "=1", "-" + name + ">1", name + ":*"}) {
        ASSERT_EQ(oracle.difference(must(Query::parse(query)), {}, CountBy{.level = true}),
                  std::nullopt)
            << "seed " << seed << ", query " << query;
        blocks_opened += oracle.last_stats().blocks_opened;
        ++searches;
      }
      ASSERT_EQ(oracle.difference(must(Query::parse("*")), {}, CountBy{.field = name}),
                std::nullopt)
          << "seed " << seed;
    }
  }
  EXPECT_LT(blocks_opened, 3 * searches);
}

// Four services, whose lines have twelve optional members, a nested object and escapes. One shard
// of each has them as JSON messages, and one as fields.
class SearchOfIrregularRecords : public testing::Test {
 protected:
  static TestRecord line(std::uint32_t n, std::uint32_t shard, Random& random) {
    std::vector<fixture::TestHeader> members = {
        {.key = "trace", .value = fmt::format(R"("{:016x}{:016x}")", 0xabcd'0000'0000'0000, n)},
        {.key = "url", .value = fmt::format(R"("/a?x={}\u0026user=M\u00fcller")", n % 500)},
        {.key = "note", .value = n % 100 == 0 ? R"("Connection refused")" : R"("done")"},
        {.key = "http",
         .value = fmt::format(R"({{"ms":{},"body":{{"hash":"f{:015x}"}}}})", n % 900,
                              random.next() >> 4U)}};
    for (char c = 'a'; c < 'm'; ++c) {
      if (random.chance(1, 2)) members.push_back({.key = std::string("db_") + c, .value = "1"});
    }
    TestRecord record{.headers = {{.key = "app", .value = fmt::format("cart-{}", shard / 2)},
                                  {.key = "level", .value = n % 100 == 0 ? "17" : "9"}}};
    std::string json;
    for (const fixture::TestHeader& member : members) {
      json += fmt::format(R"({}"{}":{})", json.empty() ? "{" : ",", member.key, *member.value);
      if (shard % 2 == 1) record.headers.push_back(member);
    }
    record.value = shard % 2 == 0 ? json + "}" : "";
    return record;
  }
  static PlainSegment lines() {
    Random random(1);
    SegmentBuilder builder;
    for (std::uint32_t shard = 0; shard < 8; ++shard) {
      std::vector<TestRecord> records(1000);
      for (std::uint32_t i = 0; i < records.size(); ++i)
        records[i] = line(shard * 1000 + i, shard, random);
      builder.add_records(shard_number(shard), records);
    }
    return builder.seal();
  }
  // Also checks the number of matches.
  SearchStats stats_of(std::string_view query, std::size_t matches) {
    const std::size_t before = oracle_.matches();
    EXPECT_EQ(oracle_.difference(must(Query::parse(query))), std::nullopt) << query;
    EXPECT_EQ(oracle_.matches() - before, matches) << query;
    return oracle_.last_stats();
  }

  const PlainSegment segment_ = lines();
  const std::shared_ptr<const ColumnReader> reader_ = must(open_bytes(convert(segment_)));
  SearchOracle oracle_{segment_, reader_};
};

TEST_F(SearchOfIrregularRecords, SplitsEveryLineAndObject) {
  const Dictionary& dictionary = *must(reader_->dictionary());
  EXPECT_GT(dictionary.shapes.size(), 4000U);
  for (const Slot& slot : dictionary.slots) {
    EXPECT_NE(slot.kind, SlotKind::kUnsplitJson);
    EXPECT_FALSE(slot.name == "http" && slot.has_column());
  }
}

TEST_F(SearchOfIrregularRecords, ReadsNeitherTheIdsNorWholeRecords) {
  // The traces and the hashes alone have 24 bytes for each of the 8,000 records.
  constexpr std::uint64_t kIdBytes = std::uint64_t{24} * 8000;
  for (const auto& [query, matches] : std::vector<std::pair<std::string, std::size_t>>{
           {"http.ms<1", 9},
           {"_label.http_ms=0", 4},
           {"refused", 80},
           {R"(_line=~"(?-i)connection")", 0},
           {R"(_line=~"(?-i)\"note\":\"Connection refused")", 40},
           {R"(_line=~"(?-i)\"ms\":0,")", 5},
           {"db_z=1", 0}}) {
    const SearchStats stats = stats_of(query, matches);
    EXPECT_EQ(stats.records_rebuilt, 0U) << query;
    EXPECT_LT(stats.decompressed_bytes, kIdBytes) << query;
  }
}

TEST_F(SearchOfIrregularRecords, OpensOnlyTheBlockOfAnIdInALineFilter) {
  EXPECT_EQ(stats_of(R"(_line=~"(?-i)abcd0000000000000000000000000007")", 1).blocks_opened, 1U);
}

TEST_F(SearchOfIrregularRecords, OpensOnlyTheBlocksOfALabel) {
  EXPECT_EQ(stats_of("_label.app=cart-2", 2000).blocks_opened, 2U);
  EXPECT_EQ(stats_of(R"(_label.app=~"cart-[12]")", 4000).blocks_opened, 4U);
}

TEST_F(SearchOfIrregularRecords, CountsByLevelOrLabelWithoutOpeningABlock) {
  for (const CountBy& by : {CountBy{.level = true}, CountBy{.field = "_label.app"}}) {
    ColumnSearch search(reader_, must(Query::parse(R"(_label.app=~"cart-.")")));
    query::CountSink sink(by);
    for (const auto& [block, parts] : fixture::runs_by_block(*reader_))
      ASSERT_TRUE(fixture::scan_block(search, parts, sink));
    EXPECT_EQ(sink.state().records.size(), by.level ? 2U : 4U);
    EXPECT_EQ(search.stats().blocks_opened, 0U) << by.field;
  }
}

TEST(ColumnSearch, FieldsWhoseNamesAreIdsLeaveColumnsForOtherRecords) {
  std::vector<TestRecord> maps(3000);
  for (std::size_t i = 0; i < maps.size(); ++i)
    maps[i].headers = {{.key = "stock", .value = fmt::format(R"({{"item{}":1}})", i)}};
  SegmentBuilder builder;
  builder.add_records(shard_number(0), maps);
  // In another stream, an escaped name keeps only its own object whole.
  const std::vector<TestRecord> others = {
      {.value = "", .headers = {{.key = "http", .value = R"({"\u00f6":1})"}}},
      {.value = R"({"a":1,"b":2})",
       .headers = {{.key = "stock", .value = R"({"new":1})"},
                   {.key = "odd", .value = R"({"":1})"},
                   {.key = "http", .value = R"({"ms":1})"}}}};
  builder.add_records({.stream = StreamId(999), .shard = {}}, others);
  const auto reader = must(open_bytes(convert(builder.seal())));
  const Dictionary& dictionary = *must(reader->dictionary());
  EXPECT_LT(dictionary.columns.size(), 300U);
  std::string names;
  for (const Slot& slot : dictionary.slots_of(dictionary.shapes.back())) names += slot.name + ' ';
  EXPECT_EQ(names, "stock.new stock odd http.ms http a b ");
}

// Requests in two shards: JSON in the first, text in the second.
class SearchOfRequests : public testing::Test {
 protected:
  static TestRecord request(std::uint32_t n, std::uint32_t shard) {
    const std::string_view outcome = n % 10 == 0 ? "connection refused" : "done";
    TestRecord record;
    record.time += n;
    record.value =
        shard == 0 ? fmt::format(R"({{"trace":"a{:07x}","status":{},"millis":{}.50,"note":"{}"}})",
                                 n, n % 7 == 0 ? 503 : 200, n, outcome)
                   : fmt::format("request a{:07x} took {} ms: {}", n, n % 900, outcome);
    record.headers = {{.key = "level", .value = n % 10 == 0 ? "17" : "9"}};
    if (n % 5 != 0) record.headers.push_back({.key = "host", .value = n % 3 == 0 ? "a" : "b"});
    return record;
  }
  static PlainSegment requests() {
    SegmentBuilder builder;
    for (std::uint32_t batch = 0; batch < 80; ++batch) {
      std::vector<TestRecord> records(50);
      for (std::uint32_t i = 0; i < records.size(); ++i)
        records[i] = request(batch * 50 + i, batch % 2);
      builder.add_records(shard_number(batch % 2), records);
    }
    return builder.seal();
  }
  static ColumnWriterOptions small_blocks() {
    ColumnWriterOptions options = fixture::default_options();
    options.block_bytes = 32 << 10;
    return options;
  }
  SearchStats stats_of(std::string_view query) {
    EXPECT_EQ(oracle_.difference(must(Query::parse(query))), std::nullopt) << query;
    return oracle_.last_stats();
  }

  const PlainSegment segment_ = requests();
  const std::shared_ptr<const ColumnReader> reader_ =
      must(open_bytes(convert(segment_, small_blocks())));
  SearchOracle oracle_{segment_, reader_};
};

TEST_F(SearchOfRequests, RebuildsNoRecordForWordsLevelsAndFields) {
  for (const std::string_view query :
       {"refused", "\"connection refused\"", "-done", "*efuse*", "~\"connection ref.sed\"",
        "status", "level:error", "status>=500", "millis:100..200", "\"host\"=a", "note:refused",
        "absent", "msg:~\"^request a.*d$\"", "\"took 10 ms\"", "host=a", "msg:refused"}) {
    EXPECT_EQ(stats_of(query).records_rebuilt, 0U) << query;
  }
}

TEST_F(SearchOfRequests, OpensOneBlockAndRebuildsNoRecordForAnId) {
  ASSERT_GT(reader_->head().blocks.size(), 8U);
  const SearchStats stats = stats_of("a0000abc");
  EXPECT_EQ(oracle_.matches(), 1U);
  EXPECT_EQ(stats.blocks_opened, 1U);
  EXPECT_EQ(stats.records_rebuilt, 0U);
}

TEST_F(SearchOfRequests, OpensNoBlockForAnAbsentWord) {
  EXPECT_EQ(stats_of("nowhere").blocks_opened, 0U);
}

TEST_F(SearchOfRequests, IgnoresAFilterOfAnotherVersion) {
  ColumnWriterOptions options = small_blocks();
  options.extractor = {.version = 0, .extract = [](const RecordView&, RecordKeys&) {}};
  SearchOracle oracle(segment_, must(open_bytes(convert(segment_, options))));
  EXPECT_EQ(oracle.difference(must(Query::parse("a0000abc"))), std::nullopt);
}

TEST_F(SearchOfRequests, CountsByLevelOrFieldWithoutOpeningABlock) {
  const Query everything = must(Query::parse("*"));
  for (const CountBy& by : {CountBy(), CountBy{.level = true}, CountBy{.field = "_label.host"},
                            CountBy{.field = "status"}, CountBy{.field = "host"}}) {
    EXPECT_EQ(oracle_.difference(everything, {}, by), std::nullopt);
    ColumnSearch search(reader_, everything);
    query::CountSink sink(by);
    EXPECT_TRUE(
        must(search.add_counted({.run = &reader_->head().runs.front()}, sink, fixture::kAnyBytes)));
    EXPECT_EQ(search.stats().blocks_opened, 0U) << by.field;
  }
}

TEST_F(SearchOfRequests, AppliesTheCheaperConditionFirst) {
  const std::uint64_t cheap = stats_of("status>600").decompressed_bytes;
  EXPECT_EQ(stats_of(R"(~"\d\d\d" status>600)").decompressed_bytes, cheap);
  EXPECT_GT(stats_of(R"(~"\d\d\d")").decompressed_bytes, 2 * cheap);
}

TEST_F(SearchOfRequests, AgreesWithTheMatcherOnPatternsWithoutLiterals) {
  // The last one would match across the end of a message.
  for (const std::string_view query : {R"(~"[7]\d[7] ")", R"(trace:~"f.f")", R"(~"[e]\s[r]")"})
    stats_of(query);
  EXPECT_GT(oracle_.matches(), 10U);
}

TEST_F(SearchOfRequests, StopsAFilterThatIsOverdueOrCancelled) {
  const auto reader = must(open_bytes(convert(segment_, fixture::default_options())));
  const Query slow = must(Query::parse(R"(~"\d\d$")"));
  const columns::Run& run = reader->head().runs.front();
  ColumnSearch overdue(reader, slow, {}, [] { return true; });
  const auto late = fixture::find_offsets(overdue, run);
  ASSERT_FALSE(late);
  EXPECT_EQ(late.error().code(), Errc::kTimeout);
  query::MatchGuard guard([]() -> Result<void> { return fail(Errc::kCancelled, "gone"); });
  ASSERT_FALSE(guard.poll());
  ColumnSearch search(reader, slow);
  const auto cancelled = fixture::find_offsets(search, run);
  ASSERT_FALSE(cancelled);
  EXPECT_EQ(cancelled.error().code(), Errc::kCancelled);
}

TEST_F(SearchOfRequests, StopsAnOverdueFilterThatExaminesNoText) {
  const auto reader = must(open_bytes(convert(segment_, fixture::default_options())));
  std::string words;
  for (int i = 0; i < 200; ++i) words += fmt::format("-status>{} ", 1000 + i);
  ColumnSearch search(reader, must(Query::parse(words)), {}, [] { return true; });
  const auto late = fixture::find_offsets(search, reader->head().runs.front());
  ASSERT_FALSE(late);
  EXPECT_EQ(late.error().code(), Errc::kTimeout);
}

TEST_F(SearchOfRequests, ReturnsTheErrorOfTheMemoryCheck) {
  ColumnSearch search(reader_, must(Query::parse("refused")),
                      [](std::size_t) -> Result<void> { return fail(Errc::kOverloaded, "full"); });
  const auto found = fixture::find_offsets(search, reader_->head().runs.front());
  ASSERT_FALSE(found);
  EXPECT_EQ(found.error().code(), Errc::kOverloaded);
}

}  // namespace
}  // namespace lignum::columns::column_search_test
