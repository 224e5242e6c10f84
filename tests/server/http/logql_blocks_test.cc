// Compares LogQL on blocks of rows with the same query on one whole line at a time, and checks that
// a query reads only the columns that it names.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <limits>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/logql/labels.h"
#include "net/logql/logql.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/metric_expr.h"
#include "net/logql/parser_stages.h"
#include "net/logql/range_aggregation.h"
#include "net/logql/range_pushdown.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/columns/file_head.h"
#include "storage/columns/search/column_search.h"
#include "storage/format/decoded_record.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/query.h"
#include "tests/storage/columns/segment_builder.h"

namespace lignum::logql::logql_blocks_test {
namespace {

namespace fixture = columns::fixture;
using fixture::must;

constexpr std::size_t kNoLimit = std::numeric_limits<std::size_t>::max();
constexpr MetricSteps kFourPoints{
    .start = WallTime(10 * kSecond), .end = WallTime(40 * kSecond), .step = 10 * kSecond};

// Uses few names and values, so that they collide and repeat.
class RandomLogql {
 public:
  explicit RandomLogql(std::uint64_t seed) : random_(seed) {}

  std::vector<fixture::TestRecord> records() {
    std::vector<fixture::TestRecord> records;
    // Blocks with one layout, and blocks within one slice, take shortcuts.
    const std::uint64_t repeats_min = random_.chance(1, 4) ? 80 : 1;
    const std::uint64_t seconds = random_.chance(1, 3) ? 2 : 45;
    const std::uint64_t first_second = random_.below(46 - seconds);
    while (records.size() < 80) {
      // Several records of one layout.
      const std::string line = expand("L");
      const std::string other_value = expand(pick({"#", "#", R"({"b":%,"extracted":1,M})"}));
      std::vector<std::string> fields(random_.below(3));
      for (std::string& field : fields) field = expand("K");
      const std::string origin = pick(
          {"", "", "", "s-", "-j", "-j,b", "-j,m,t,level,2", "sj,m,a,b,3", "-l,a,,level,x", "-l"});
      for (std::uint64_t left = repeats_min + random_.below(12); left > 0; --left) {
        fixture::TestRecord& record = records.emplace_back();
        record.time = static_cast<TimeMs>(first_second + random_.below(seconds)) * 1000;
        record.value = with_values(line);
        if (random_.chance(1, 2))
          record.headers.push_back({.key = "level", .value = pick({"9", "17", "18"})});
        for (const std::string& field : fields)
          record.headers.push_back({.key = field, .value = with_values(pick({"#", other_value}))});
        if (!origin.empty()) record.headers.push_back({.key = "__origin:" + origin, .value = ""});
      }
    }
    return records;
  }

  // Replaces each capital letter by a production of the grammar.
  std::string expand(std::string_view text) {
    std::string out;
    for (const char c : text)
      out += c >= 'A' && c <= 'Z' ? expand(production(c)) : std::string(1, c);
    return out;
  }

 private:
  std::string pick(std::initializer_list<std::string_view> choices) {
    return std::string(choices.begin()[random_.below(choices.size())]);
  }

  std::string with_values(std::string_view text) {
    std::string out;
    for (const char c : text) {
      if (c == '#') {
        out += pick({"1", "2", "3", "2.50", "", "x", "2s", "10.0.0.1", "\\u0032", "error", "null"});
      } else {
        out += c == '%' ? pick({"1", "2", "3", "-4", "1e1", "2.50", "null", "true"})
                        : std::string(1, c);
      }
    }
    return out;
  }

  std::string production(char symbol) {
    switch (symbol) {
      case 'L':
        return pick({"{M}", "{M,M}", "{M, M,M}", R"({"a":%,"b":"#",M})", "{M,M", "K=# K=%",
                     R"(K="# K=%" a%=# K=%"x K=#)", "# %", ""});
      case 'M':
        return pick({R"("K":%)", R"("K":%)", R"("K":"#")", R"("K":"#")", R"("a":{M})", R"("K":[%])",
                     R"("K":{})"});
      case 'K':
        return pick({"N", "N", "N", "N", "N", "N", "a.b", " a", "_entry"});
      case 'N':
        return pick({"a", "a", "b", "b", "a_b", "O", "O"});
      case 'O':
        return pick({"a_extracted", "level", "level", "level_", "detected_level", "stream",
                     "stream_extracted", "a2", "__error__", "__error_details__", "D"});
      case 'D':
        return pick({"severity_text", "severity_number", "scope_name", "otel_scope_name"});
      case 'F':
        return pick({"N >= 2", "N < 3s", "N=`2`", "N!=`error`", "N=~`[12x]|`", "N=``",
                     "N=ip(`10.0.0.0/8`)", "(F or F)", "(F and F)"});
      case 'S':
        return pick({"",
                     "",
                     "| F",
                     "| F",
                     "| F",
                     "| json",
                     "| logfmt",
                     "| logfmt --strict N",
                     "| unpack",
                     "| pattern `<a> <b>`",
                     "| regexp `(?<b>[0-9]+)`",
                     "|= `2`",
                     "!> `<_>1<_>`",
                     "| line_format `b={{.N}}`",
                     "| label_format a=`{{.N}}{{__line__}}`",
                     "| label_format b=N",
                     "| drop N",
                     "| drop N=`2`",
                     "| drop __error__",
                     "| keep N, N=`2`",
                     "| decolorize"});
      case 'J':
        return pick({"", "", "| json", "| json", "| json", "| json N, N=`a.b`", "| json b=`a[0]`",
                     "| logfmt", "| logfmt"});
      case 'P':
        return pick({"{}", "{} J S", "{} J S", "{} J S S", "{} S J S S", "{stream!=`x`} J S"});
      case 'E':
        return pick({"", "| __error__=``", "| __error__=``", "| __error__!=`x`"});
      case 'G':
        return pick({"", "by (N)", "by (N, N)", "without (N)"});
      case 'U':
        return pick({"P | unwrap N E [15s]", "P | unwrap duration(N) | F E [5s]"});
      default:
        return pick({"sum G (count_over_time(P E [15s]))", "sum G (bytes_over_time(P E [5s]))",
                     "rate(P E [15s] offset 1s)", "sum G (sum_over_time(U))", "max_over_time(U) G",
                     "first_over_time(U) G", "last_over_time(U) G", "stdvar_over_time(U) G",
                     "quantile_over_time(0.5, U) G", "rate_counter(U)", "max G (max_over_time(U))",
                     "avg G (min_over_time(U) G)"});
    }
  }

  Random random_;
};

// A column file. Half of the records are in the stream "app", and the others in "web" unless
// `second_shard` is 0. Only small streams share a block.
class StoredLines {
 public:
  explicit StoredLines(std::span<const fixture::TestRecord> records, std::uint32_t second_shard = 4,
                       std::string_view filter = "")
      : search(must(fixture::open_bytes(file_of(records, second_shard))),
               must(query::Query::parse(filter))) {
    for (const columns::Run& run : search.reader().head().runs) {
      runs.push_back({.run = &run, .stream = run.shard.stream == StreamId(1) ? "app" : "web"});
    }
  }

  columns::ColumnSearch search;
  std::vector<columns::ScopedRun> runs;

 private:
  static std::vector<std::byte> file_of(std::span<const fixture::TestRecord> records,
                                        std::uint32_t second_shard) {
    fixture::SegmentBuilder builder;
    builder.add_records(fixture::shard_number(0), records.first(records.size() / 2));
    builder.add_records(fixture::shard_number(second_shard), records.subspan(records.size() / 2));
    return fixture::convert(builder.seal());
  }
};

LokiQuery without_streams(LokiQuery lines) {
  lines.fall_back_to_fields({});
  return lines;
}

std::string series_text(const LokiQuery& parsed, const SampleSource& source) {
  const auto all = evaluate_metric(*parsed.metric, kFourPoints, source);
  if (!all)
    return all.error().message().starts_with("pipeline error") ? "error" : all.error().message();
  std::string out;
  for (const LokiSeries& series : *all) {
    for (const Field& label : series.labels) out += fmt::format("{}={} ", label.name, label.value);
    for (const LokiPoint& point : series.points)
      out += fmt::format("{}@{} ", point.value, point.time);
    out += '\n';
  }
  return out;
}

std::string by_lines(const LokiQuery& parsed, query::RecordRows& block) {
  return series_text(
      parsed, [&](const RangeAggregation& aggregation, RangeSamples& samples) -> Result<void> {
        const LokiQuery lines = without_streams(aggregation.source.lines);
        for (const query::Row row : block.rows()) TRY(samples.add(lines, must(block.record(row))));
        return {};
      });
}

std::string by_blocks(const LokiQuery& parsed, query::RowBlock& block, query::Selection rows) {
  return series_text(
      parsed, [&](const RangeAggregation& aggregation, RangeSamples& samples) -> Result<void> {
        const auto sinks = range_sinks(range_request(aggregation, kFourPoints, {}).stages,
                                       net::MemoryMeter::unlimited());
        const auto sink = sinks();
        TRY(sink->add(block, rows.first(rows.size() / 3), kNoLimit));
        rows = rows.subspan(rows.size() / 3);
        // A refused block leaves nothing behind.
        const std::size_t bytes = sink->bytes();
        if (!sink->add(block, rows, bytes + 300)) {
          EXPECT_EQ(sink->bytes(), bytes);
          TRY(sink->add(block, rows, kNoLimit));
        }
        EXPECT_LE(sink->state().state.size(), sink->bytes());
        return samples.merge_state(sink->state().state);
      });
}

std::vector<query::Row> passing_rows(const LokiQuery& lines, query::RowBlock& block,
                                     query::Selection rows) {
  const RowFilter filter = make_line_filter(line_request(lines), net::MemoryMeter::unlimited());
  if (filter) rows = must(filter(block, rows));
  return {rows.begin(), rows.end()};
}

std::vector<query::Row> passing_lines(const LokiQuery& lines, query::RecordRows& block) {
  std::vector<query::Row> rows;
  for (const query::Row number : block.rows()) {
    const ReadRecord record = must(block.record(number));
    LokiRow row{.line = {reinterpret_cast<const char*>(record.value.data()), record.value.size()},
                .labels = LokiLabels(record)};
    if (lines.run_stages(row)) rows.push_back(number);
  }
  return rows;
}

TEST(LogqlBlocks, RandomQueriesAgreeWithWholeLines) {
  constexpr std::uint64_t kSeeds = 60;
  std::size_t with_series = 0;
  for (std::uint64_t seed = 1; seed <= kSeeds; ++seed) {
    SCOPED_TRACE(seed);
    RandomLogql random(seed);
    StoredLines file(random.records());
    const auto [columns, rows] = must(file.search.select(file.runs));
    query::Arena arena;
    query::RecordRows records(arena);
    for (const query::Row row : rows) CHECK(records.copy(must(columns->record(row))));
    for (int i = 0; i < 50; ++i) {
      const LokiQuery metric = must(read_logql(random.expand("Q")));
      const std::string expected = by_lines(metric, records);
      with_series += expected.contains('@') ? 1 : 0;
      ASSERT_EQ(by_blocks(metric, records, records.rows()), expected) << metric.text;
      ASSERT_EQ(by_blocks(metric, *columns, rows), expected) << metric.text;
      const LokiQuery lines = without_streams(must(read_logql(random.expand("P | F"))));
      const std::vector<query::Row> passing = passing_lines(lines, records);
      ASSERT_EQ(passing_rows(lines, records, records.rows()), passing) << lines.text;
      ASSERT_EQ(passing_rows(lines, *columns, rows), passing) << lines.text;
    }
  }
  EXPECT_GT(with_series, 15 * kSeeds);
}

// The planner does not move a grouping through an operator, and `* 1` changes no value.
TEST(LogqlBlocks, GroupedExtremesAgreeWithTheirSeries) {
  constexpr std::uint64_t kSeeds = 40;
  std::size_t merged = 0;
  for (std::uint64_t seed = 1; seed <= kSeeds; ++seed) {
    RandomLogql random(seed);
    StoredLines file(random.records());
    const auto [columns, rows] = must(file.search.select(file.runs));
    for (int i = 0; i < 50; ++i) {
      const std::string head =
          random.expand(i % 2 == 0 ? "max G (max_over_time(U)" : "min G (min_over_time(U)");
      const LokiQuery planned = must(read_logql(head + ")"));
      const std::string expected = by_blocks(must(read_logql(head + " * 1)")), *columns, rows);
      ASSERT_EQ(by_blocks(planned, *columns, rows), expected) << seed << ' ' << head;
      merged += expected.contains('@') && planned.metric->operands.empty() ? 1 : 0;
    }
  }
  EXPECT_GT(merged, 3 * kSeeds);
}

// Nearly all bytes are in the member `id`.
std::vector<fixture::TestRecord> access_log() {
  Random random(1);
  std::vector<fixture::TestRecord> records(1000);
  for (std::size_t i = 0; i < records.size(); ++i) {
    std::string id;
    while (id.size() < 200) id += fmt::format("{:x} ", random.next());
    records[i] = {.time = 5000,
                  .value = fmt::format(R"({{"status":{},"reply":{{"bytes":{}}},"id":"{}"}})",
                                       i % 10 == 0 ? 503 : 200, i, id),
                  .headers = {{.key = "host", .value = "a"}}};
  }
  return records;
}

TEST(LogqlBlocks, JsonReadsOnlyNamedMembers) {
  StoredLines file(access_log(), 0);
  const auto found = must(file.search.select(file.runs));
  const auto answer = [&](std::string_view text) {
    return by_blocks(must(read_logql(text)), *found.block, found.rows);
  };
  EXPECT_EQ(
      answer("sum by (host) (count_over_time({} | json | status >= 500 | drop __error__ [10s]))"),
      "host=a 100@10000 \n");
  EXPECT_EQ(answer("max_over_time({} | json n=`reply.bytes` | unwrap n [10s]) by ()"),
            "999@10000 \n");
  EXPECT_EQ(answer("count_over_time({} | json | label_format c=`x{{.status}}` | keep c [10s])"),
            "c=x200 900@10000 \nc=x503 100@10000 \n");
  EXPECT_EQ(
      passing_rows(must(read_logql("{} | json | status >= 500")), *found.block, found.rows).size(),
      100U);
  EXPECT_EQ(file.search.stats().records_rebuilt, 0U);
  const std::uint64_t named_bytes = file.search.stats().decompressed_bytes;
  ASSERT_TRUE(found.block->messages(found.rows));
  EXPECT_LT(5 * named_bytes, file.search.stats().decompressed_bytes);
}

TEST(LogqlBlocks, KeepingAllMembersOfAFieldRebuildsNoRecord) {
  std::vector<fixture::TestRecord> records = access_log();
  for (fixture::TestRecord& record : records)
    record.headers = {{.key = "k8s", .value = R"({"pod":"a","node":"b"})"}};
  StoredLines file(records, 0);
  const auto found = must(file.search.select(file.runs));
  const LokiQuery metric = must(read_logql(
      "sum without (k8s, stream, detected_level) (count_over_time({} | k8s_pod=`a` [10s]))"));
  EXPECT_EQ(by_blocks(metric, *found.block, found.rows), "k8s_node=b k8s_pod=a 1000@10000 \n");
  EXPECT_EQ(file.search.stats().records_rebuilt, 0U);
}

TEST(LogqlBlocks, LinesWithTheSameObjectShareOnlyItsMembers) {
  std::vector<fixture::TestRecord> records;
  for (const char* line : {"n=1 x=y", "n=2", "n=4", "n=2", "n=8"}) {
    const char* const object = records.size() % 2 == 0 ? R"({"pod":"a"})" : R"({"pod":"b"})";
    records.push_back({.time = 5000, .value = line, .headers = {{.key = "k8s", .value = object}}});
  }
  StoredLines file(records, 0);
  const auto found = must(file.search.select(file.runs));
  const LokiQuery metric = must(read_logql(
      "sum without (k8s, stream, detected_level) (sum_over_time({} | logfmt | unwrap n [10s]))"));
  EXPECT_EQ(by_blocks(metric, *found.block, found.rows),
            "k8s_pod=a 12@10000 \nk8s_pod=a x=y 1@10000 \nk8s_pod=b 4@10000 \n");
}

TEST(LogqlBlocks, AttributeOfTheResourceTakesTheLabel) {
  std::vector<fixture::TestRecord> records;
  for (const char* own : {"service.name", "service_name"}) {
    records.push_back(
        {.time = 5000,
         .value = "{}",
         .headers = {{.key = own, .value = "own"}, {.key = "service.name", .value = "shop"}}});
  }
  StoredLines file(records, 0, "_label.service_name=shop");
  const auto [columns, rows] = must(file.search.select(file.runs));
  ASSERT_EQ(rows.size(), 2U);
  query::Arena arena;
  query::RecordRows whole(arena);
  for (const query::Row row : rows) CHECK(whole.copy(must(columns->record(row))));
  for (const char* stages : {"", "| json | service_name_extracted=`own`"}) {
    const LokiQuery metric = must(
        read_logql(fmt::format("sum by (service_name) (count_over_time({{}} {} [10s]))", stages)));
    EXPECT_EQ(by_lines(metric, whole), "service_name=shop 2@10000 \n");
    EXPECT_EQ(by_blocks(metric, *columns, rows), "service_name=shop 2@10000 \n");
  }
}

TEST(LogqlBlocks, UniformBlockNeedsNoTimesOrShapes) {
  std::vector<fixture::TestRecord> records = access_log();
  records.front().headers.push_back({.key = "level", .value = "17"});
  records.back().time = 10'000;
  StoredLines file(records, 0);
  const auto [columns, rows] = must(file.search.select(file.runs));
  ASSERT_TRUE(columns->text("status", rows));
  const std::uint64_t bytes = file.search.stats().decompressed_bytes;
  const LokiQuery parsed = must(read_logql("sum(count_over_time({} | json | status < 500 [10s]))"));
  EXPECT_EQ(by_blocks(parsed, *columns, rows), "900@10000 \n");
  EXPECT_EQ(file.search.stats().decompressed_bytes, bytes);
}

TEST(LogqlBlocks, LogfmtReadsOnlyNamedPairs) {
  std::vector<fixture::TestRecord> records(1000);
  Random random(1);
  for (std::size_t i = 0; i < records.size(); ++i) {
    records[i] = {.time = 5000,
                  .value = fmt::format("id={:016x}{:016x} reply.bytes={} p{}=x", random.next(),
                                       random.next(), i, i % 100)};
  }
  StoredLines file(records, 0);
  const auto found = must(file.search.select(file.runs));
  const LokiQuery parsed =
      must(read_logql("max_over_time({} | logfmt | p95=`x` | unwrap reply_bytes [10s]) by ()"));
  EXPECT_EQ(by_blocks(parsed, *found.block, found.rows), "995@10000 \n");
  const std::uint64_t named_bytes = file.search.stats().decoded_bytes;
  ASSERT_TRUE(found.block->messages(found.rows));
  EXPECT_LT(named_bytes, file.search.stats().decoded_bytes);
}

TEST(LogqlBlocks, LogfmtSkipsOnlyOtherPairs) {
  EXPECT_EQ(logfmt_pairs(R"(ba=0 m="x a=y"a=0 b=a a=z c=0)", "a"), "a=0 b=a a=z");
  EXPECT_EQ(logfmt_pairs(R"(m=0"x a.b=y c=")", "a_b"), "a.b=y");
  EXPECT_EQ(logfmt_pairs("a=0 x\x80y=0", "xy"), "x\x80y=0");
  EXPECT_EQ(logfmt_pairs("a=error __error__=x b=0", ""), "__error__=x");
  // Quadratic time would exceed the test's timeout.
  std::string tabs;
  for (int i = 0; i < 2'000'000; ++i) tabs += "b\t";
  tabs += "a=0\tb";
  EXPECT_EQ(logfmt_pairs(tabs, "a"), "a=0");
}

TEST(LogqlBlocks, ReadsStoredNumbersLikeTheirText) {
  std::vector<fixture::TestRecord> records;
  for (int i = 0; i < 100; ++i) {
    for (const char* const form :
         {"#", "-#", "00#", "#.10", "0.00000#", "#e2", "#s", "1.2.#", "#.", "900719925474099#"}) {
      std::string number = form;
      number.replace(number.find('#'), 1, std::to_string(i));
      records.push_back({.time = 5000, .value = "x", .headers = {{.key = "n", .value = number}}});
    }
  }
  StoredLines file(records, 0);
  const auto [columns, rows] = must(file.search.select(file.runs));
  EXPECT_EQ(std::ranges::min(must(columns->slot_numbers(0, rows))), -99);
  query::Arena arena;
  query::RecordRows lines(arena);
  for (const query::Row row : rows) CHECK(lines.copy(must(columns->record(row))));
  const LokiQuery parsed =
      must(read_logql("max_over_time({} | unwrap n | __error__=`` [10s]) by (n)"));
  EXPECT_EQ(by_blocks(parsed, *columns, rows), by_lines(parsed, lines));
  const LokiQuery compared = must(read_logql("{} | n >= 7.1"));
  EXPECT_EQ(passing_rows(compared, *columns, rows), passing_lines(compared, lines));
}

TEST(LogqlBlocks, ComparingManyNamesCanBeCanceled) {
  const std::vector<FieldView> fields(3000, {.name = "b", .value = "1"});
  std::string text = "{} | json a";
  for (int i = 0; i < 2000; ++i) text += ",a";
  const RowFilter filter = make_line_filter(line_request(must(read_logql(text + " | c=`1`"))),
                                            net::MemoryMeter::unlimited());
  query::Arena arena;
  query::RecordRows block(arena);
  ASSERT_TRUE(block.borrow({.stream = "app", .fields = fields}));
  query::MatchGuard guard([]() -> Result<void> { return fail(Errc::kTimeout, "too late"); });
  EXPECT_FALSE(filter(block, block.rows()));
}

TEST(LogqlBlocks, PlainCountOpensNoBlock) {
  StoredLines file(access_log());
  const LokiQuery parsed = must(read_logql("sum by (stream, host) (count_over_time({}[10s]))"));
  const auto& aggregation = std::get<RangeAggregation>(parsed.metric->node);
  RangeSink sink(aggregation, aggregation.source.lines, kFourPoints, net::MemoryMeter::unlimited());
  EXPECT_FALSE(sink.counted_rows(10'000, 10'001));
  for (const columns::ScopedRun& run : file.runs)
    EXPECT_TRUE(must(file.search.add_counted(run, sink, kNoLimit)));
  const auto source = [&](const RangeAggregation&, RangeSamples& samples) {
    return samples.merge_state(sink.state().state);
  };
  EXPECT_EQ(series_text(parsed, source),
            "host=a stream=app 500@10000 \nhost=a stream=web 500@10000 \n");
}

}  // namespace
}  // namespace lignum::logql::logql_blocks_test
