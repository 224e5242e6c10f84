// Compares the executor on records and on columns with the reference, and tests which work it
// avoids.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gtest/gtest.h>
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <limits>
#include <map>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/entry.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/column_writer.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/column_search.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record_batch_reader.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/pushdown.h"
#include "storage/query/pipeline/stage.h"
#include "tests/storage/columns/segment_builder.h"
#include "tests/storage/query/pipeline/pipeline_runner.h"
#include "tests/storage/query/pipeline/random_plans.h"
#include "tests/storage/query/pipeline/reference_pipeline.h"
#include "tests/support/stress.h"

namespace lignum::query::random_plan_test {
namespace {

using columns::fixture::must;

constexpr std::size_t kAnyStateBytes = std::numeric_limits<std::size_t>::max();

// The same records of two streams, decoded and as a column file.
class PlanInput {
 public:
  PlanInput(const std::vector<TestRecord>& records, const columns::ColumnWriterOptions& options) {
    columns::fixture::SegmentBuilder builder;
    for (std::uint32_t i = 0; i < records.size(); ++i) {
      columns::fixture::TestRecord stored{.time = records[i].time, .value = records[i].message};
      if (i % 7 == 0) stored.key = "x";
      if (const auto level = records[i].level)
        stored.headers.push_back(
            {.key = "level", .value = std::to_string(static_cast<int>(*level))});
      for (const auto& [name, value] : records[i].fields)
        stored.headers.push_back({.key = name, .value = value});
      builder.add_records(columns::fixture::shard_number(i % 2 * 4), std::span(&stored, 1));
    }
    const columns::fixture::PlainSegment segment = builder.seal();
    file_ = must(columns::fixture::open_bytes(convert(segment, options)));
    std::vector<FieldView> fields;
    for (const Entry& batch : segment.batches) {
      BatchReader reader = must(BatchReader::open(batch.payload.bytes()));
      ReadRecord record = columns::as_read_record(*must(reader.next()), fields);
      record.stream = name_of(batch.header.shard);
      record.stream_id = batch.header.shard.stream;
      record.append_time = batch.header.append_time;
      CHECK(decoded_.copy(record).has_value());
      records_.push_back(must(decoded_.record(decoded_.rows().back())));
    }
  }

  [[nodiscard]] const std::vector<ReadRecord>& records() const { return records_; }
  [[nodiscard]] const columns::SearchStats& last_stats() const { return stats_; }

  // Divides the rows of each block among three jobs, and merges their states.
  Result<PipelineResult> run_on_columns(const Pipeline& pipeline, Random& random) {
    std::deque<PipelineExecutor> jobs;
    for (int i = 0; i < 3; ++i) jobs.emplace_back(pipeline, PipelineOptions());
    columns::ColumnSearch search(file_, pipeline.filter());
    for (const auto& run : file_->head().runs) {
      const columns::ScopedRun part{.run = &run, .stream = name_of(run.shard)};
      TRY_ASSIGN(found, search.select(std::span(&part, 1)));
      std::map<std::uint64_t, std::vector<Row>> shares;
      for (const Row row : found.rows) shares[random.below(jobs.size())].push_back(row);
      for (const auto& [job, rows] : shares) {
        // An attempt that fails must leave no trace.
        if (random.chance(1, 4) && jobs[job].add(*found.block, rows, 0)) continue;
        TRY(jobs[job].add(*found.block, rows, kAnyStateBytes));
      }
    }
    stats_ = search.stats();
    PipelineExecutor client(pipeline, {});
    for (const PipelineExecutor& job : jobs) TRY(client.add_counts(job.state()));
    EXPECT_EQ(client.records(), records_.size());
    return finish_pipeline(client);
  }

  // Returns the number of records that a node sends for a pipeline without a collector.
  [[nodiscard]] std::size_t sent_records(std::string_view text) const {
    const Pipeline pipeline = must(Pipeline::parse(text));
    const auto filter = make_stage_filter(stage_filter_request(pipeline));
    if (!filter) return records_.size();
    columns::ColumnSearch search(file_, pipeline.filter());
    std::size_t sent = 0;
    for (const auto& run : file_->head().runs) {
      const columns::ScopedRun part{.run = &run, .stream = name_of(run.shard)};
      const auto found = must(search.select(std::span(&part, 1)));
      sent += must(filter(*found.block, found.rows)).size();
    }
    return sent;
  }

  Result<PipelineResult> run_on_records(const Pipeline& pipeline, Random& random) const {
    PipelineExecutor executor(pipeline, {});
    PipelineResult result;
    for (const ReadRecord& record : records_) {
      TRY_ASSIGN(row, executor.add(record));
      if (row) result.rows.push_back(row_text(pipeline.columns(), *row));
      if (random.chance(1, 20)) TRY(executor.flush());
    }
    return finish_pipeline(executor, std::move(result));
  }

 private:
  static std::string_view name_of(ShardKey shard) {
    return shard.stream == StreamId(1) ? "x_1" : "web";
  }

  Arena arena_;
  RecordRows decoded_{arena_};
  std::vector<ReadRecord> records_;
  std::shared_ptr<const columns::ColumnReader> file_;
  columns::SearchStats stats_;
};

void expect_same_result(const Result<PipelineResult>& actual, const PipelineResult& expected,
                        std::string_view path) {
  ASSERT_TRUE(actual) << path << ": " << actual.error().message();
  EXPECT_EQ(fmt::to_string(fmt::join(actual->rows, "\n")),
            fmt::to_string(fmt::join(expected.rows, "\n")))
      << path;
  EXPECT_EQ(actual->report.hints, expected.report.hints) << path;
  const auto missing = [](const PipelineReport& report) {
    return std::set<std::string>(report.missing_fields.begin(), report.missing_fields.end());
  };
  EXPECT_EQ(missing(actual->report), missing(expected.report)) << path;
}

TEST(RandomPlan, RecordsAndColumnsAgreeWithReference) {
  const std::uint64_t seeds = full_stress() ? 500 : 30;
  for (std::uint64_t seed = 0; seed < seeds; ++seed) {
    RandomPlans plans(seed);
    std::vector<TestRecord> records(80);
    for (std::size_t i = 0; i < records.size(); ++i)
      records[i] = i % 8 == 7 ? records[i - 2] : plans.record();
    columns::ColumnWriterOptions options = columns::fixture::default_options();
    if (seed % 2 == 0) options.dictionary.listed_values_max = 0;
    if (seed % 3 == 0) options.block_bytes = 4 << 10;
    PlanInput input(records, options);
    for (int i = 0; i < 60; ++i) {
      const Pipeline pipeline = plans.plan(i % 10 != 0);
      SCOPED_TRACE(fmt::format("seed {}: {}", seed, pipeline.stage_text()));
      const PipelineResult expected = ReferencePipeline::run(pipeline, input.records());
      expect_same_result(input.run_on_records(pipeline, plans.random()), expected, "records");
      if (!pipeline.is_mergeable()) continue;
      expect_same_result(input.run_on_columns(pipeline, plans.random()), expected, "columns");
    }
  }
}

TEST(PlanOnColumns, ReadsOnlyTheColumnsThatItNames) {
  Random random(1);
  std::vector<TestRecord> records(400);
  for (std::size_t i = 0; i < records.size(); ++i) {
    std::string noise;
    while (noise.size() < 400) noise += fmt::format("{:016x} ", random.next());
    records[i] = {.message = fmt::format(R"({{"level":"warn","msg":"took {} ms","status":{},)"
                                         R"("req":{{"method":"GET"}},"noise":"{}"{}}})",
                                         i, 200 + i, noise, i % 9 == 0 ? R"(,"error":"late")" : ""),
                  .fields = {{"pod", i % 3 == 0 ? "a" : "b"}}};
  }
  PlanInput input(records, columns::fixture::default_options());
  const auto work_of = [&](std::string_view text) {
    const Pipeline pipeline = must(Pipeline::parse(text));
    expect_same_result(input.run_on_columns(pipeline, random),
                       ReferencePipeline::run(pipeline, input.records()), text);
    EXPECT_EQ(input.last_stats().records_rebuilt, 0U) << text;
    return input.last_stats().decompressed_bytes;
  };
  const std::uint64_t noise_bytes = work_of("| stats count_uniq(noise)");
  for (const std::string_view text :
       {"| where status>=500 | top pod, _stream",
        "| json | where status>=500 pod=a | top req.method",
        "| json | stats sum(status) by level, error",
        "| json | where error=late msg:took | top pod",
        R"(| json | extract "took <ms> ms" | where ms>100 | stats max(ms))",
        R"(| extract " after <ms> tries " | top pod)", "| json | patterns | fields count",
        "| math status / 100 as n | rename pod as p | stats sum(n), last(status) by p",
        "| set bad=1 if (status>=500) | stats count(bad), count() if (pod=a)",
        "| fields -pod | fields status | sort status"}) {
    EXPECT_LT(work_of(text), noise_bytes / 4) << text;
  }
}

TEST(PlanOnColumns, FindsLiteralsInVariablesAndBetweenColors) {
  std::vector<TestRecord> records;
  for (const char* message : {"took 1 ms", "to\x1b[1mok 2 ms", "x9took 3 ms7",
                              R"({"a":"\took 4 ms"})", "Took 5 ms", "none 6"})
    records.push_back({.message = message});
  columns::ColumnWriterOptions options = columns::fixture::default_options();
  options.dictionary.listed_values_max = 0;
  PlanInput input(records, options);
  Random random(1);
  for (const char* text :
       {R"(| extract "took <n> ms" | top n)", R"(| regexp "took (?P<n>.) ms" | top n)"}) {
    const Pipeline pipeline = must(Pipeline::parse(text));
    expect_same_result(input.run_on_columns(pipeline, random),
                       ReferencePipeline::run(pipeline, input.records()), text);
  }
}

TEST(PlanOnColumns, NodeOmitsRejectedRecordsUnlessHintsNeedThem) {
  std::vector<TestRecord> records(100);
  for (std::size_t i = 0; i < records.size(); ++i)
    records[i].message = fmt::format(R"(at noon {{"n":{}}})", i);
  const PlanInput input(records, columns::fixture::default_options());
  // The first record shows the client that the field exists.
  EXPECT_EQ(input.sent_records("| json | where n>=90 | limit 3"), 11U);
  EXPECT_EQ(input.sent_records("| json | where typo>=90"), 100U);
  EXPECT_EQ(input.sent_records("| logfmt | where absent"), 100U);
  EXPECT_EQ(input.sent_records("| json | limit 3 | where n>=90"), 100U);
}

TEST(PlanOnColumns, FindsTextUnderBackslashesInAnySpelling) {
  std::vector<TestRecord> records;
  for (const std::string_view backslash : {"\\\\", "\\u005c", "\\u005C"}) {
    // The member is JSON, whose member is a quoted "needle" with an escaped n.
    records.push_back({.message = fmt::format(
                           R"({{"a":"{{\"b\":\"{0}\"{0}{0}u006eeedle{0}\"\"}}"}})", backslash)});
  }
  columns::ColumnWriterOptions options = columns::fixture::default_options();
  options.dictionary.listed_values_max = 0;
  PlanInput input(records, options);
  const Pipeline pipeline = must(Pipeline::parse("| json | where needle | top a"));
  const PipelineResult expected = ReferencePipeline::run(pipeline, input.records());
  ASSERT_EQ(expected.rows.size(), 1U);
  Random random(1);
  expect_same_result(input.run_on_columns(pipeline, random), expected, "columns");
}

TEST(PipelineExecutor, DoesNotHoldTheFieldsOfAllRecordsOfABlock) {
  // Each message has 9 KB, and its fields have 2.4 MB.
  std::string members = R"("x":0)";
  for (int i = 0; i < 400; ++i) members += fmt::format(R"(,"{}":0)", i);
  PipelineOptions options;
  std::size_t peak = 0;
  options.on_memory = [&](std::size_t bytes) -> Result<void> {
    peak = std::max(peak, bytes);
    return {};
  };
  PipelineExecutor executor(must(Pipeline::parse("| json | json | where i>=2 | stats sum(i)")),
                            options);
  std::vector<FieldView> fields;
  for (int i = 0; i < 20; ++i) {
    const TestRecord record{.message = fmt::format(R"(at noon {{"i":{},"{}":{{{}}}}})", i,
                                                   std::string(6000, 'k'), members)};
    ASSERT_TRUE(executor.add(record.view(0, fields)));
  }
  const PipelineResult result = must(finish_pipeline(executor));
  ASSERT_EQ(result.rows.size(), 1U);
  EXPECT_TRUE(result.rows.front().ends_with("189")) << result.rows.front();
  EXPECT_LT(peak, std::size_t{56} << 20);
}

TEST(PipelineExecutor, LimitEndsInputWithItsLastRecord) {
  PipelineExecutor executor(must(Pipeline::parse("| where a | limit 2 | top msg")), {});
  std::vector<FieldView> fields;
  for (const char* message : {"a", "b", "b", "a"}) {
    EXPECT_TRUE(executor.needs_input());
    EXPECT_TRUE(executor.add(TestRecord{.message = message}.view(0, fields)));
  }
  EXPECT_FALSE(executor.needs_input());
}

}  // namespace
}  // namespace lignum::query::random_plan_test
