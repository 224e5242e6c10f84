// Tests that searches and counts give the same results with intact, missing and corrupt search
// indexes.

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <ostream>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/bloom_filter.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/dictionary_builder.h"
#include "storage/columns/index_writer.h"
#include "storage/columns/json_splitter.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/read_only_file.h"
#include "storage/columns/run_counts.h"
#include "storage/columns/search/column_search.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"
#include "storage/log/log.h"
#include "storage/log/log_reader.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/prefilter.h"
#include "storage/query/query.h"
#include "tests/server/search/odd_records.h"
#include "tests/server/search/searched_log.h"
#include "tests/storage/log_fixture.h"
#include "tests/support/stress.h"

namespace lignum::server::search_test {
namespace {

using storage::shard_key;

// Returns the search index of one batch.
std::shared_ptr<const columns::ColumnReader> index_of(const Entry& batch) {
  columns::IndexWriter writer(
      {.key = {}, .extractor = columns::key_extractor(), .memory_bytes_max = std::size_t{1} << 20});
  EXPECT_TRUE(writer.add(batch));
  return columns::ColumnReader::open(
             std::make_unique<columns::MemoryFile>(Payload(writer.finish().value())))
      .value();
}

// Checks the result of the search index and of the prefilter for `record`, the only record in the
// batch `one`. Returns true if the search index decided without the matcher.
bool check_decision(const query::Query& query,
                    const std::shared_ptr<const columns::ColumnReader>& search_index,
                    const Entry& one, const ReadRecord& record) {
  columns::ColumnSearch search(search_index, query);
  const columns::ScopedRun part{.run = &search_index->head().runs.front(),
                                .scope = {.below = Offset(1)}};
  const bool found = !search.select({&part, 1}).value().rows.empty();
  const bool may_match =
      query::Prefilter(query.root(), one.payload.bytes()).may_match(one.payload.bytes());
  const bool matches = query.matches(record);
  EXPECT_TRUE(found == matches && (may_match || !matches)) << query.text();
  return search.stats().records_rebuilt == 0;
}

// A search index of one record is most precise, so it has the most opportunities to be wrong.
TEST(SearchIndex, SearchIndexAndPrefilterAgreeWithMatcher) {
  Odd odd(1);
  std::vector<query::Query> queries;
  while (queries.size() < (full_stress() ? 5'000U : kSanitized ? 100U : 500U)) {
    if (auto parsed = query::Query::parse(odd.query())) queries.push_back(std::move(*parsed));
  }
  std::map<bool, std::size_t> decided;
  const std::size_t records = full_stress() ? 1000 : kSanitized ? 40 : 150;
  for (std::size_t i = 0; i < records; ++i) {
    const Made made = odd.record();
    // Repeated values are listed whole, and others are split into templates and variables.
    const auto search_index = index_of(batch_of(std::vector(1 + i % 2 * 63, made), Offset()));
    const Entry one = batch_of({made}, Offset());
    SCOPED_TRACE(made.text);
    each_record(one, [&](const ReadRecord& record) {
      for (const query::Query& query : queries)
        ++decided[check_decision(query, search_index, one, record)];
    });
    if (HasFailure()) return;
  }
  EXPECT_GT(decided[true], decided[false] / 2);
}

TEST_F(SearchedLog, ResultsAreSameWithAndWithoutSearchIndex) {
  Odd odd(2);
  world.byte_values = 4;
  world.options.column_cache = std::make_shared<columns::ColumnCache>(1 << 20);
  ASSERT_TRUE(world.open());
  for (int segment = 0; segment < 6; ++segment) {
    append_odd(odd, 10);
    // A footer that is large for the shard, which a count then tries to do without.
    for (int i = 0; segment % 2 == 1 && i < 60; ++i) world.append_to(shard_key(2), 100);
    if (segment < 4) seal();
  }
  std::vector<std::pair<SearchCase, SearchAnswer>> all;
  for (int i = 0; i < (full_stress() ? 10'000 : kSanitized ? 60 : 600); ++i) {
    SearchCase question = odd_question(odd);
    all.emplace_back(question, truth(question));
  }
  const auto query_all_nodes = [&](std::string_view how) {
    looked = 0;
    for (std::size_t i = 0; i < all.size() && !HasFailure(); ++i) {
      EXPECT_TRUE(ask(all[i].first) == all[i].second) << how << ", question " << i;
    }
    return looked;
  };
  const std::size_t without = query_all_nodes("without search indexes");
  run_idle_jobs();
  const std::size_t with = query_all_nodes("with search indexes");
  EXPECT_LT(with, without * 3 / 4);
  const std::string first = storage::search_index_file_name(SegmentId(1));
  disk.put(first, disk.contents(storage::search_index_file_name(SegmentId(2))));
  disk.erase(storage::search_index_file_name(SegmentId(3)));
  EXPECT_GT(query_all_nodes("with the search index of another segment"), with);
  // Both were noticed, and are built again.
  EXPECT_EQ(world.log().usage().waiting_segments, 2U);
  run_idle_jobs();
  EXPECT_EQ(query_all_nodes("with rebuilt search indexes"), with);
  enable_compression();
  run_idle_jobs();
  EXPECT_EQ(world.log().usage().search_index_bytes, 0U);
  EXPECT_LE(query_all_nodes("with compressed segments"), with);
}

TEST_F(SearchedLog, FlippedSearchIndexByteDoesNotChangeResults) {
  for (int i = 0; i < 8; ++i) {
    const Made made{.text = fmt::format("word{}", i),
                    .fields = {{.name = "host", .value = fmt::format("web{}", i % 3)}},
                    .level = i % 2 == 0 ? Level::kInfo : Level::kError,
                    .time = kStart + TimeMs{1000} * i};
    std::vector<Made> records(10, made);
    records.back().time += 500;
    append(batch_of(records, end));
  }
  seal();
  ASSERT_TRUE(world.open());
  run_idle_jobs();
  const std::string path = storage::search_index_file_name(SegmentId(1));
  const std::size_t size = disk.contents(path).size();
  const std::vector<std::byte> intact = disk.contents(path);
  for (std::size_t byte = 0; byte < size && !HasFailure(); byte += kSanitized ? 5 : 1) {
    // Most of a small index is padding.
    if (intact[byte] == std::byte{0} && byte % 64 != 0 && !full_stress()) continue;
    SCOPED_TRACE(byte);
    disk.flip(path, byte, 0x04);
    // Reopen for each query, or the log would not use the search index again.
    for (const char* const query : {"-word3", "level:error host=web1 _time:<@1700000007.2"}) {
      ASSERT_TRUE(world.open());
      expect_truth(query,
                   {.interval = 300 * kMillisecond, .field = "nothing", .second_field = "host"});
    }
    disk.flip(path, byte, 0x04);
  }
}

TEST_F(SearchedLog, CorruptFilterOfACompressedSegmentIsWrittenAgain) {
  enable_compression();
  append(batch_of(std::vector(100, Made{.text = "word"}), end));
  seal();
  run_idle_jobs();
  const std::string path = storage::segment_file_name(SegmentId(1));
  const std::vector<std::byte> intact = disk.contents(path);
  const auto reader = storage::columns_of(*storage::open_segment(*disk.root(), path).value());
  ASSERT_NE(reader, nullptr);
  const columns::FilterPages& filter = reader->head().filter;
  for (std::uint64_t page = 0; page < filter.count; ++page) {
    disk.flip(path,
              reader->header().body().position + filter.first.position +
                  page * (filter.first.stored_bytes + columns::kPartChecksumBytes),
              1);
  }
  expect_truth("word");
  EXPECT_EQ(world.log().usage().waiting_segments, 1U);
  run_idle_jobs();
  EXPECT_TRUE(disk.contents(path) == intact);
}

TEST_F(SearchedLog, CompressedSegmentReturnsOnlyTheMatchingRecordsOfABatch) {
  enable_compression();
  std::vector<Made> records(100, Made{.text = "hay"});
  records[10].text = records[70].text = "needle";
  for (int i = 0; i < 2; ++i) append(batch_of(records, end));
  seal();
  run_idle_jobs();
  const storage::SearchResult result =
      run_job(*query::Query::parse("needle"), {}, {shard_from(0)}, {.bytes_max = 1}).front();
  ASSERT_EQ(result.wanted.size(), 1U);
  std::vector<Offset> offsets;
  each_record(result.wanted[0],
              [&](const ReadRecord& record) { offsets.push_back(record.offset); });
  EXPECT_EQ(offsets, (std::vector{Offset(10), Offset(70)}));
  // The next search must not return the same append time again.
  EXPECT_EQ(result.last.value_or(storage::SearchResult::Last()).end, Offset(100));
}

// Returns the rows and the report of a pipeline.
std::string result_of(query::PipelineExecutor& executor) {
  EXPECT_TRUE(executor.finish());
  std::string text;
  while (const std::optional<ReadRecord> row = executor.next().value()) {
    text += fmt::format("\n{} {}", row->offset.value(), columns::text_of(row->value));
    for (const FieldView& field : row->fields)
      text += fmt::format("|{}={}", field.name, field.value);
  }
  const query::PipelineReport report = executor.report();
  return fmt::format("{}\n{} {} {}", text, report.warnings, report.hints, report.missing_fields);
}

std::string result_from_records(const query::Pipeline& pipeline, std::span<const Entry> batches,
                                Offset from) {
  query::PipelineExecutor executor(pipeline, {});
  for (const Entry& batch : batches) {
    each_record(batch, [&](const ReadRecord& record) {
      if (record.offset < from || !pipeline.filter().matches(record)) return;
      EXPECT_TRUE(executor.add(record));
    });
  }
  return result_of(executor);
}

TEST_F(SearchedLog, PipelineHasTheSameResultFromColumnsAndFromRecords) {
  world.byte_values = 4;
  Odd odd(5);
  for (int segment = 0; segment < 5; ++segment) {
    append_odd(odd, 6);
    seal();
  }
  const auto on_node = [this](const query::Pipeline& pipeline) {
    query::PipelineExecutor sink(pipeline, {.resolution = kSecond, .bytes_max = SIZE_MAX});
    const storage::SearchResult result =
        run_job(pipeline.filter(), {.sink = &sink}, {shard_from(3)}).front();
    EXPECT_TRUE(result.last && result.last->end == end && result.wanted.empty());
    query::PipelineExecutor client(pipeline, {});
    const Counts counts = sink.state();
    EXPECT_TRUE(counts.state.empty() || client.add_counts(counts));
    return result_of(client);
  };
  std::vector<std::pair<query::Pipeline, std::string>> all;
  while (std::ssize(all) < (full_stress() ? 10'000 : kSanitized ? 60 : 400)) {
    const std::string filter = odd.random().chance(1, 2) ? "" : odd.query();
    const auto pipeline = query::Pipeline::parse(filter + " " + odd.stages());
    if (!pipeline) continue;
    all.emplace_back(*pipeline, result_from_records(*pipeline, batches, Offset(3)));
  }
  for (const bool compressed : {false, true}) {
    if (compressed) enable_compression();
    run_idle_jobs();
    for (const auto& [pipeline, truth] : all) {
      ASSERT_EQ(on_node(pipeline), truth) << pipeline.filter().text() << pipeline.stage_text();
    }
  }
  looked = 0;
  static_cast<void>(on_node(query::Pipeline::parse("| sort -_time | limit 3").value()));
  EXPECT_EQ(looked, 0U);
}

TEST_F(SearchedLog, StagesCountAllRecordsOfARepeatedValue) {
  enable_compression();
  std::vector<Made> records(600);
  for (std::size_t i = 0; i < records.size(); ++i) {
    records[i] = {.text = fmt::format("took {} ms", i % 3 == 0 ? "many" : std::to_string(i % 3)),
                  .fields = {{.name = "host", .value = fmt::format("h{}", i % 2)}}};
  }
  append(batch_of(records, end));
  seal();
  run_idle_jobs();
  for (const char* const stages :
       {R"(| extract "took <n> ms" | stats count(), sum(n), p50(n), count_uniq(n) by host)",
        R"(| extract "absent <n>" | stats count(n), count() by host)"}) {
    const auto pipeline = query::Pipeline::parse(stages).value();
    query::PipelineExecutor sink(pipeline, {});
    run_job(pipeline.filter(), {.sink = &sink}, {shard_from(0)});
    query::PipelineExecutor client(pipeline, {});
    ASSERT_TRUE(client.add_counts(sink.state()));
    EXPECT_EQ(result_of(client), result_from_records(pipeline, batches, Offset(0))) << stages;
    EXPECT_EQ(looked, 0U) << stages;
  }
}

TEST_F(SearchedLog, RepeatedSearchByEventTimeReadsOnlyTheBatchesNearAnOutlier) {
  constexpr TimeMs kYear = TimeMs{366} * 86'400'000;
  // Batch N is from the year 1970 + N, but the last one of the second segment is from 2099.
  for (int i = 0; i < 12; ++i) {
    Made made{.text = "a"};
    made.time = (i == 5 ? 129 : i) * kYear;
    append(batch_of({made}, end));
    if (i % 3 == 2) seal();
  }
  EXPECT_GE(expect_truth("_time:>=@1700000000"), 12U);
  EXPECT_EQ(expect_truth("_time:>=@1700000060"), 2U) << "one search and one count";
  // The second round learns the event times from search indexes.
  for (int round = 0; round < 2; ++round) {
    for (const int year : {50, 10, 130, 4, 50}) {
      for (const char* start : {"_time:>=", "_time:<", "a OR _time:>=", "NOT _time:<"})
        expect_truth(fmt::format("{}@{}", start, year * kYear / 1000));
    }
    run_idle_jobs();
    ASSERT_TRUE(world.open());
  }
}

TEST_F(SearchedLog, TypicalQueriesReadFewBatches) {
  world.options.segment_bytes_min = world.options.segment_bytes_max = std::size_t{4} << 20;
  ASSERT_TRUE(world.open());
  seal();
  constexpr std::size_t kBatches = 40;
  for (std::size_t i = 0; i < kBatches; ++i) {
    std::vector<Made> records;
    for (std::size_t n = i * 1000; n < (i + 1) * 1000; ++n) {
      records.push_back(
          {.text = n % 50 == 0 ? fmt::format(R"({{"host":"web{}"}})", n % 300) : "done",
           .fields = {{.name = "trace", .value = fmt::format("t{}", n)},
                      {.name = "host", .value = fmt::format("web{}", n % 300)},
                      {.name = "ms", .value = std::to_string(n % 2001)}},
           .level = n % 50 == 0 ? Level::kError : Level::kInfo,
           .time = kStart + static_cast<TimeMs>(n)});
    }
    append(batch_of(records, end));
  }
  // First with in-memory search indexes, then with one on disk.
  for (int round = 0; round < 2; ++round) {
    run_idle_jobs();
    // The search reads what it returns; the count reads nothing.
    EXPECT_EQ(expect_truth("trace:t31234"), 1U);
    EXPECT_EQ(expect_truth("*3123*"), 2U + 3);
    EXPECT_EQ(expect_truth("nowhere"), 0U);
    EXPECT_EQ(expect_truth("_time:>=@1700000010.5 _time:<@1700000010.6"), 1U);
    EXPECT_EQ(expect_truth("level:error -nowhere",
                           {.interval = 700 * kMillisecond, .field = "host", .of = "ms"}),
              kBatches);
    EXPECT_EQ(expect_truth("level:error _label.ms:*", {.field = "_label.host"}), kBatches);
    EXPECT_EQ(expect_truth("ms>=2000", {.field = "trace"}), 19U);
    seal();
  }
}

TEST_F(SearchedLog, IndexesActiveSegmentOnlyForTenMinutesAfterASearch) {
  MonotonicTime now;
  const auto indexes_after = [&](Duration pause) {
    append(batch_of(std::vector{Made{.text = "word"}}, end));
    storage::Log& log = world.log();
    auto job = log.take_idle(log.durable(), now += pause);
    if (job == nullptr) job = log.take_idle(log.durable(), now += kSecond);
    return job != nullptr && job->run() && job->publish() && log.complete_idle(*job, {}, now);
  };
  EXPECT_FALSE(indexes_after(kSecond));
  expect_truth("word");
  EXPECT_TRUE(indexes_after(kSecond));
  EXPECT_TRUE(indexes_after(9 * kMinute));
  EXPECT_FALSE(indexes_after(kMinute));
}

TEST_F(SearchedLog, CompressesSegmentWithABatchThatColumnsCannotRebuild) {
  enable_compression();
  // It is large enough to have a block of its own. The length of its first record gets padded.
  Entry entry = batch_of(std::vector(3000, Made{.text = "word"}), end);
  std::vector batch(entry.payload.bytes().begin(), entry.payload.bytes().end());
  batch[kBatchHeaderBytes] |= std::byte{0x80};
  batch.insert(batch.begin() + kBatchHeaderBytes + 1, std::byte{0});
  store_be<std::int32_t>(batch, 8, static_cast<std::int32_t>(batch.size() - 12));
  store_be<std::uint32_t>(batch, 17, crc32c(Bytes(batch).subspan(kBatchHashedFrom)));
  entry.header.payload_bytes = static_cast<std::uint32_t>(batch.size());
  entry.header.payload_crc = crc32c(batch);
  entry.payload = Payload(std::move(batch));
  append(entry);
  seal();
  const std::string path = storage::segment_file_name(SegmentId(1));
  const std::vector<std::byte> plain = disk.contents(path);
  run_idle_jobs();
  const auto file = storage::open_segment(*disk.root(), path).value();
  EXPECT_NE(storage::columns_of(*file), nullptr);
  std::vector<std::byte> rebuilt(plain.size());
  EXPECT_TRUE(file->read_at(0, rebuilt) && rebuilt == plain);
}

TEST_F(SearchedLog, ReadsBatchesOmittedFromIndexForLackOfMemory) {
  world.options.search_index_memory_bytes = 14'000;
  ASSERT_TRUE(world.open());
  for (int i = 0; i < 10; ++i) {
    const std::string text =
        fmt::format("word{} {}", i, std::string(300, static_cast<char>('a' + i)));
    append(batch_of(std::vector(i == 1 ? 20 : 3, Made{.text = text}), end));
  }
  seal();
  run_idle_jobs();
  const std::size_t unseen = expect_truth("word9");
  EXPECT_GT(unseen, 2U);
  EXPECT_LT(unseen, 20U);
  expect_truth("word1 OR word2");
}

TEST_F(SearchedLog, ResultsAreSameIfSearchesLackMemory) {
  Odd odd(4);
  append_odd(odd, 20);
  seal();
  run_idle_jobs();
  for (int i = 0; i < (kSanitized ? 30 : 200); ++i) {
    memory = [limit = odd.random().below(40'000)](std::size_t bytes) -> Result<void> {
      if (bytes <= limit) return {};
      return fail(Errc::kOverloaded, "no memory");
    };
    const SearchCase question = odd_question(odd);
    ASSERT_TRUE(ask(question) == truth(question)) << question.query.text();
  }
  // A refusal is not mistaken for corruption.
  EXPECT_EQ(world.log().usage().waiting_segments, 0U);
}

TEST_F(SearchedLog, RebuildsAnIndexOfAnotherFormatOrUnicodeVersion) {
  append(batch_of(std::vector(100, Made{.text = "word"}), end));
  seal();
  world.options.search_keys.version ^= 1U << 16U;
  ASSERT_TRUE(world.open());
  run_idle_jobs();
  world.options.search_keys = columns::key_extractor();
  for (int round = 0; round < 2; ++round) {
    ASSERT_TRUE(world.open());
    EXPECT_EQ(expect_truth("nowhere"), 2U);
    run_idle_jobs();
    EXPECT_EQ(expect_truth("nowhere"), 0U);
    disk.put(storage::search_index_file_name(SegmentId(1)), std::vector(5000, std::byte{'L'}));
  }
}

TEST_F(SearchedLog, CountsNoBatchThatBeginsAtOrAboveTheLimit) {
  for (int i = 0; i < 5; ++i) append(batch_of(std::vector(10, Made{.text = "word"}), end));
  seal();
  run_idle_jobs();
  for (const std::uint64_t below : {21U, 30U}) {
    query::CountSink sink({});
    const storage::SearchResult result =
        run_job(*query::Query::parse("word"), {.sink = &sink},
                {{.key = shard_key(0), .from = Offset(5), .below = Offset(below)}})
            .front();
    const auto last = result.last.value_or(storage::SearchResult::Last());
    EXPECT_EQ(last.end, Offset(30));
    EXPECT_EQ(last.append_time, batches[2].header.append_time);
    EXPECT_EQ(sink.state().records.at({}), 25U);
  }
}

TEST_F(SearchedLog, ReadsTheBatchesOfASmallShardInsteadOfItsBlock) {
  Entry other = batch_of(std::vector(1000, Made{.text = "word"}), Offset());
  other.header.shard = shard_key(3);
  append(other);
  append(batch_of(std::vector(20, Made{.text = "word", .fields = {{.name = "host", .value = "a"}}}),
                  end));
  seal();
  run_idle_jobs();
  EXPECT_EQ(expect_truth("word"), 2U);
  // The Bloom filter and the precomputed counts need no block.
  EXPECT_EQ(expect_truth("nowhere"), 0U);
  EXPECT_EQ(expect_truth("", {.field = "host"}), 1U);
}

// ---------------------------------------------------------------- search index limits

constexpr std::size_t kOrdinaryRecords = 64;

// Generates data of a given `size` near a search index limit. The field "v" is the one at the
// limit.
struct IndexLimit {
  // For GoogleTest, which would print addresses into the names of the tests.
  friend std::ostream& operator<<(std::ostream& out, const IndexLimit& value) {
    return out << value.name;
  }

  const char* name = "";
  std::size_t limit = 0;
  CopyableFunction<std::vector<Made>(std::size_t size)> records;
};

std::vector<Made> with_values(std::size_t count,
                              const CopyableFunction<std::string(std::size_t)>& value) {
  std::vector<Made> records;
  records.reserve(count);
  for (std::size_t i = 0; i < count; ++i) {
    records.push_back({.text = "x", .fields = {{.name = "v", .value = value(i)}}});
  }
  return records;
}
std::string number_text(std::size_t i) { return std::to_string(i); }

// Ordinary records, and then `last`.
std::vector<Made> ending_with(Made last) {
  auto records = with_values(kOrdinaryRecords, number_text);
  records.push_back(std::move(last));
  return records;
}

std::string words_text(std::size_t count) {
  std::string text = "w0";
  for (std::size_t i = 1; i < count; ++i) text += fmt::format(" w{}", i);
  return text;
}

// Returns `count` records for each of `size` values of v.
std::vector<Made> repeated_values(std::size_t size, std::size_t count) {
  return with_values(size * count, [count](std::size_t i) { return number_text(i / count); });
}

std::string object_text(std::size_t members) {
  std::string text = "{";
  for (std::size_t i = 1; i < members; ++i) text += fmt::format(R"("m{}":1,)", i);
  return text + R"("v":7})";
}

std::vector<IndexLimit> index_limits() {
  return {
      {.name = "ListedValues",
       .limit = columns::DictionaryLimits().listed_values_max,
       .records = [](std::size_t size) { return repeated_values(size, 2); }},
      {.name = "CountedValues",
       .limit = columns::kCountedCodesMax,
       .records = [](std::size_t size) { return repeated_values(size, 16); }},
      {.name = "TemplateBytes",
       .limit = columns::kTemplateBytesMax,
       .records =
           [](std::size_t size) {
             return ending_with({.text = std::string(size - 4, '-') + " v=7"});
           }},
      {.name = "Variables",
       .limit = columns::kTemplateVariablesMax,
       .records = [](std::size_t size) { return ending_with({.text = words_text(size)}); }},
      {.name = "Members",
       .limit = columns::kJsonMembersMax,
       .records = [](std::size_t size) { return ending_with({.text = object_text(size)}); }},
      // Each record has another column, and v is the last one.
      {.name = "Columns",
       .limit = columns::kColumnsMax,
       .records =
           [](std::size_t size) {
             std::vector<Made> records(size);
             for (std::size_t i = 0; i < records.size(); ++i) {
               records[i].text = i + 1 < size ? fmt::format(R"({{"c{}":7}})", i) : R"({"v":7})";
             }
             return records;
           }},
  };
}

class SearchAtALimit : public SearchedLog,
                       public ::testing::WithParamInterface<std::tuple<IndexLimit, int>> {
 protected:
  void append_all(std::vector<Made> records) {
    constexpr std::size_t kBatchRecords = 100;
    for (std::size_t i = 0; i < records.size(); ++i) {
      records[i].level = i % 3 == 0 ? Level::kError : Level::kInfo;
      records[i].time = kStart + static_cast<TimeMs>(i);
    }
    for (std::span<const Made> rest = records; !rest.empty();) {
      const auto some = rest.first(std::min(kBatchRecords, rest.size()));
      append(batch_of({some.begin(), some.end()}, end));
      rest = rest.subspan(some.size());
    }
  }

  // Each kind of filter and each kind of count, about the last record and about others.
  [[nodiscard]] static std::vector<SearchCase> questions_about(const Made& last) {
    const std::string name = last.fields.empty() ? "v" : last.fields.front().name;
    const std::string value = last.fields.empty() ? "7" : last.fields.front().value;
    const std::string last_word = last.text.substr(last.text.rfind(' ') + 1);
    std::vector<SearchCase> questions;
    for (const std::string& filter : std::vector<std::string>{
             value, query::quoted(last_word), query::quoted(last.text.substr(0, 200)),
             query::quoted(words_text(12) + " absent"), value + "*", "~7$",
             fmt::format("{}={}", name, value), query::quoted(name) + "=" + value,
             fmt::format("{}:{}", name, value), name + ":*", name + "=*7", name + ":~7$",
             name + ">=7", name + ":7..7", "absent:*", "level:error v<50"}) {
      for (const std::string& text : {filter, "NOT (" + filter + ")"}) {
        questions.push_back({.query = *query::Query::parse(text)});
      }
    }
    for (const CountBy& by :
         std::vector<CountBy>{{.field = name},
                              {.field = "absent"},
                              {.level = true, .field = "v", .second_field = name},
                              {.interval = 7 * kMillisecond, .field = "", .of = name}}) {
      for (const char* const text : {"", "level:error _time:>=@1700000000.005"}) {
        questions.push_back({.query = *query::Query::parse(text), .by = by});
      }
    }
    return questions;
  }
};

TEST_P(SearchAtALimit, ResultsAreSameWithAndWithoutSearchIndex) {
  world.options.segment_bytes_min = world.options.segment_bytes_max = std::size_t{2} << 20;
  ASSERT_TRUE(world.open());
  seal();
  const auto& [limit, beyond] = GetParam();
  const auto records =
      limit.records(static_cast<std::size_t>(static_cast<std::int64_t>(limit.limit) + beyond));
  append_all(records);
  seal();
  std::vector<std::pair<SearchCase, SearchAnswer>> all;
  for (const SearchCase& question : questions_about(records.back())) {
    all.emplace_back(question, truth(question));
  }
  const auto query_all_nodes = [&](std::string_view how) {
    looked = 0;
    for (std::size_t i = 0; i < all.size(); ++i) {
      EXPECT_TRUE(ask(all[i].first) == all[i].second) << how << ", question " << i;
    }
    return looked;
  };
  const std::size_t without = query_all_nodes("without search indexes");
  run_idle_jobs();
  EXPECT_LT(query_all_nodes("with search indexes"), without);
}

std::string limit_name(const ::testing::TestParamInfo<SearchAtALimit::ParamType>& info) {
  const auto& [limit, beyond] = info.param;
  constexpr std::array kSides = {"Below", "At", "Beyond"};
  return std::string(kSides.at(static_cast<std::size_t>(beyond) + 1)) + limit.name;
}
INSTANTIATE_TEST_SUITE_P(Columns, SearchAtALimit,
                         ::testing::Combine(::testing::ValuesIn(index_limits()),
                                            ::testing::Values(-1, 0, 1)),
                         limit_name);

TEST_F(SearchedLog, ResultsAreSameAtAnyIndexMemoryLimit) {
  Odd odd(3);
  append_odd(odd, 12);
  seal();
  std::vector<std::pair<SearchCase, SearchAnswer>> all;
  for (int i = 0; i < (kSanitized ? 10 : 40); ++i) {
    SearchCase question = odd_question(odd);
    all.emplace_back(question, truth(question));
  }
  for (std::size_t bytes = 100; bytes < 100'000 && !HasFailure(); bytes += 100 + bytes / 4) {
    world.options.search_index_memory_bytes = bytes;
    ASSERT_TRUE(world.open());
    run_idle_jobs();
    for (const auto& [question, answer] : all) EXPECT_TRUE(ask(question) == answer) << bytes;
    disk.erase(storage::search_index_file_name(SegmentId(1)));
  }
}

TEST_F(SearchedLog, ABatchThatCannotBeDecodedIsReturned) {
  append(batch_of(std::vector(100, Made{.text = "fine"}), end));
  Entry broken = batch_of({{.text = "hidden"}}, end);
  broken.payload.unshare().back() ^= std::byte{1};
  broken.header.payload_crc = crc32c(broken.payload.bytes());
  append(broken);
  seal();
  run_idle_jobs();
  const auto found = run_job(*query::Query::parse("hidden"), {}, {shard_from(0)}).front();
  ASSERT_EQ(found.wanted.size(), 1U);
  EXPECT_EQ(found.wanted.front().header.base_offset, Offset(100));
}

// This lets the reader report the gap.
TEST_F(SearchedLog, ASearchEndsBeforeOffsetsThatAreMissing) {
  append(batch_of(std::vector(100, Made{.text = "a"}), end));
  append(batch_of(std::vector(100, Made{.text = "b"}), end + 5));
  seal();
  const SearchCase question{.query = *query::Query::parse("nowhere")};
  EXPECT_EQ(ask(question).offsets, (std::vector{Offset(UINT64_MAX), Offset(100)}));
  run_idle_jobs();
  EXPECT_EQ(ask(question).offsets, (std::vector{Offset(UINT64_MAX), Offset(100)}));
}

}  // namespace
}  // namespace lignum::server::search_test
