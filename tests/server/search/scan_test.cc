// Tests jobs that scan several shards, and how a scan reacts to its limits.

#include "server/search/scan.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/routing/shard_moves.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/file_head.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/offset_set.h"
#include "storage/log/log_reader.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/query.h"
#include "tests/server/search/odd_records.h"
#include "tests/server/search/searched_log.h"
#include "tests/support/stress.h"

namespace lignum::server::scan_test {
namespace {

// Each shard belongs to another stream, and every second one has moved.
class ScanTest : public SearchedLog {
 protected:
  static constexpr std::uint32_t kShards = 6;
  static constexpr std::uint64_t kFirstStream = 100;

  struct Answer {
    std::map<ShardKey, std::vector<Offset>> found;
    SearchAnswer counted;
  };

  ScanTest() {
    world.byte_values = 4;
    for (std::uint32_t i = 0; i < kShards; ++i) {
      shards.push_back(
          {.key = net::stored_key({.stream = StreamId(kFirstStream + i), .shard = ShardNumber(1)},
                                  i % 2)});
    }
  }

  static std::string_view name_of(StreamId id) {
    return std::string_view("abcdef").substr(id.value() - kFirstStream, 1);
  }

  void append_to(std::size_t shard, const std::vector<Made>& records) {
    Entry batch = batch_of(records, shards[shard].below);
    batch.header.shard = shards[shard].key;
    shards[shard].below = shards[shard].below + records.size();
    stored.push_back(batch);
    append(std::move(batch));
  }

  void fill_segments() {
    for (int segment = 0; segment < 4; ++segment) {
      if (segment > 0) seal();
      for (std::size_t i = 0; i < 14; ++i) {
        std::vector<Made> records(1 + random.below(12), odd.record());
        records.push_back(odd.record());
        append_to(segment == 0 ? i % kShards : random.below(kShards), records);
      }
    }
  }

  // Adds the matches of a batch to the answer.
  static void receive(const SearchCase& question, const storage::SearchedShard& shard,
                      const Entry& batch, bool counts, Answer& answer) {
    each_record(batch, [&](ReadRecord record) {
      if (record.offset < shard.from || !question.query.matches(record) ||
          shard.erased.overlaps({.from = record.offset, .to = record.offset.next()}))
        return;
      record.stream = name_of(shard.key.stream);
      if (counts) return answer.counted.add(query::count_record(question.by, record));
      answer.found[shard.key].push_back(record.offset);
    });
  }

  // Runs a job with random limits for some of the shards, and advances them. If a shard cannot be
  // read, it ends there.
  void step(const SearchCase& question, bool counts, std::vector<storage::SearchedShard>& all,
            Answer& answer) {
    std::vector<storage::SearchedShard> some;
    for (const storage::SearchedShard& shard : all) {
      if (shard.from < shard.below && random.chance(3, 4)) {
        some.insert(random.chance(1, 2) ? some.begin() : some.end(), shard);
      }
    }
    const auto limit = [this](std::size_t most) {
      return random.chance(1, 3) ? 1 + random.below(most) : std::size_t{1} << 20;
    };
    query::CountSink sink(question.by);
    const auto results = run_job(
        question.query,
        {.sink = counts ? &sink : nullptr,
         .stream_name = name_of,
         .state_bytes_max = limit(8000),
         .now = [time = MonotonicTime()]() mutable { return time += Duration(1); },
         .slice = Duration(limit(20))},
        some, {.shard_bytes_max = limit(1000), .bytes_max = limit(3000), .batches_max = limit(4)});
    answer.counted.add(sink.state());
    for (std::size_t i = 0; i < some.size(); ++i) {
      storage::SearchedShard& shard =
          *std::ranges::find(all, some[i].key, &storage::SearchedShard::key);
      const storage::SearchResult& result = results[i];
      for (const Entry& batch : result.wanted)
        receive(question, {.key = shard.key, .from = shard.from}, batch, counts, answer);
      if (result.last) shard.from = result.last->end;
      if (!result.last && !result.postponed) shard.below = shard.from;
    }
  }

  // Checks the answer up to where each shard has ended. Returns how many have ended early.
  std::size_t check_random_question(bool counts) {
    const auto parsed = query::Query::parse(random.chance(1, 3) ? "" : odd.query());
    SearchCase question{.query = parsed.value_or(*query::Query::parse("")), .by = odd.count_by()};
    question.by.stream = random.chance(1, 2);
    for (storage::SearchedShard& shard : shards) {
      shard.from = Offset(random.chance(1, 3) ? random.below(shard.below.value()) : 0);
      const Offset erased(random.below(2 * shard.below.value()));
      shard.erased = OffsetSet({{.from = erased, .to = erased + random.below(9)}});
    }
    Answer answer;
    std::vector<storage::SearchedShard> rest = shards;
    while (std::ranges::any_of(rest, [](const auto& shard) { return shard.from < shard.below; })) {
      step(question, counts, rest, answer);
    }
    Answer expected;
    std::size_t incomplete = 0;
    for (std::size_t i = 0; i < kShards; ++i) {
      incomplete += rest[i].below == shards[i].below ? 0U : 1U;
      for (const Entry& batch : stored) {
        if (batch.header.shard == shards[i].key &&
            batch.header.base_offset + batch.header.record_count <= rest[i].below) {
          receive(question, shards[i], batch, counts, expected);
        }
      }
    }
    EXPECT_TRUE(answer.found == expected.found) << question.query.text();
    EXPECT_TRUE(answer.counted.groups == expected.counted.groups) << question.query.text();
    return incomplete;
  }

  std::uint64_t count(std::string_view text, const storage::SearchOptions& limits = {}) {
    query::CountSink sink({});
    run_job(*query::Query::parse(text), {.sink = &sink}, shards, limits);
    return sink.state().records[{}];
  }

  const int rounds = full_stress() ? 3000 : kSanitized ? 20 : 150;
  Odd odd{7};
  Random& random = odd.random();
  std::vector<storage::SearchedShard> shards;
  std::vector<Entry> stored;
};

TEST_F(ScanTest, AnyDivisionIntoJobsFindsEachRecordOnceUnlessItIsErased) {
  fill_segments();
  // Plain segments, then search indexes, then column files.
  for (int form = 0; form < 3; ++form) {
    if (form == 2) enable_compression();
    if (form > 0) run_idle_jobs();
    for (int i = 0; i < rounds && !HasFailure(); ++i)
      EXPECT_EQ(check_random_question(i % 2 == 0), 0U) << form;
  }
}

TEST_F(ScanTest, RowFilterReceivesNoErasedRecords) {
  enable_compression();
  append_to(0, std::vector(300, Made{.text = "word"}));
  seal();
  run_idle_jobs();
  shards[0].erased = OffsetSet({{.from = Offset(0), .to = Offset(1)}});
  std::size_t received = 0;
  const auto filter = [&received](auto& /*block*/, auto rows) {
    received += rows.size();
    return rows;
  };
  run_job(*query::Query::parse("word"), {.row_filter = filter}, {shards[0]});
  EXPECT_EQ(received, 299U);
}

TEST_F(ScanTest, CorruptPartOfASearchIndexChangesNoAnswer) {
  fill_segments();
  run_idle_jobs();
  const std::string path = storage::search_index_file_name(SegmentId(1));
  std::uint64_t noticed = 0;
  for (int i = 0; i < rounds && !HasFailure(); ++i) {
    const std::size_t byte = random.below(disk.contents(path).size());
    disk.flip(path, byte, 0x10);
    ASSERT_TRUE(world.open());
    EXPECT_EQ(check_random_question(i % 4 != 0), 0U);
    noticed += world.log().usage().waiting_segments;
    disk.flip(path, byte, 0x10);
  }
  EXPECT_GT(noticed, 0U);
}

TEST_F(ScanTest, ShardsEndBeforeACorruptBlockAndNothingOfItIsCounted) {
  enable_compression();
  fill_segments();
  run_idle_jobs();
  const std::string path = storage::segment_file_name(SegmentId(2));
  const auto body =
      storage::columns_of(*storage::open_segment(*disk.root(), path).value())->header().body();
  std::size_t incomplete = 0;
  for (int i = 0; (i < rounds || incomplete == 0) && !HasFailure(); ++i) {
    ASSERT_LT(i, rounds + 1000) << "no corruption was noticed";
    const std::size_t byte = body.position + random.below(body.bytes);
    disk.flip(path, byte, 0x10);
    ASSERT_TRUE(world.open());
    incomplete += check_random_question(i % 4 != 0);
    disk.flip(path, byte, 0x10);
  }
}

TEST_F(ScanTest, VisitsEachBlockOnceAndNoSegmentOutsideItsRange) {
  enable_compression();
  WallTime until;
  for (const char* const word : {"one", "two", "three", "four"}) {
    until = world.log().position().append_time;
    for (std::size_t i = 0; i < kShards; ++i) append_to(i, {{.text = word}, {.text = "other"}});
    seal();
  }
  run_idle_jobs();
  for (storage::SearchedShard& shard : shards) shard.from = Offset(2);
  EXPECT_EQ(count("two", {.until = until}), kShards);
  EXPECT_EQ((std::vector{stats.segments_read, stats.segments_skipped, stats.blocks_read,
                         stats.blocks_skipped}),
            std::vector<std::uint64_t>(4, 1));
  EXPECT_EQ(stats.rows_examined, 2 * kShards);
  EXPECT_GT(stats.bytes_decompressed, 0U);
  EXPECT_EQ(stats.batches_read, 0U);
}

TEST_F(ScanTest, CountsTheRowsThatLeaveTheFastPath) {
  append_to(0, std::vector(3, Made{.text = R"({"a":"red \\n apple"})"}));
  EXPECT_EQ(count(R"("apple red")"), 0U);
  EXPECT_EQ((std::vector{stats.rows_scanned, stats.rows_rebuilt}),
            (std::vector<std::uint64_t>{3, 0}));
  enable_compression();
  append_to(0, std::vector(300, Made{.text = "other"}));
  seal();
  run_idle_jobs();
  EXPECT_EQ(count(R"("apple red")"), 0U);
  EXPECT_EQ((std::vector{stats.rows_scanned, stats.rows_rebuilt}),
            (std::vector<std::uint64_t>{0, 3}));
}

TEST_F(ScanTest, SaysThatAStreamIsASmallPartOfItsBlock) {
  append_to(0, {{.text = "word"}, {.text = "other"}});
  append_to(1, std::vector(100, Made{.text = "word"}));
  seal();
  run_idle_jobs();
  run_job(*query::Query::parse("word"), {}, {shards[0]});
  EXPECT_EQ(stats.rows_scanned, 2U);
  EXPECT_TRUE(stats.scan_reason.contains("small part")) << stats.scan_reason;
}

TEST_F(ScanTest, TemplateNumbersAreValidOnlyInTheirFile) {
  enable_compression();
  for (const bool is_first : {true, false}) {
    append_to(0, std::vector(60, Made{.text = is_first ? "red apple" : "red pear"}));
    append_to(0, std::vector(30, Made{.text = is_first ? "ripe pear" : "ripe apple"}));
    seal();
  }
  run_idle_jobs();
  EXPECT_EQ(count("apple"), 90U);
  EXPECT_EQ(stats.batches_read, 0U);
}

TEST_F(ScanTest, FullStateEndsTheJobInsteadOfReturningRecords) {
  for (std::size_t i = 0; i < 30; ++i) {
    append_to(i % kShards,
              {{.text = "a", .fields = {{.name = "v", .value = fmt::format("{:x>1000}", i)}}}});
  }
  query::CountSink sink({.field = "v"});
  const auto results =
      run_job(*query::Query::parse(""), {.sink = &sink, .state_bytes_max = 20'000}, shards);
  std::uint64_t passed = 0;
  for (const storage::SearchResult& result : results) {
    EXPECT_TRUE(result.wanted.empty() && (result.last || result.postponed));
    if (result.last) passed += result.last->end.value();
  }
  EXPECT_TRUE(passed > 0 && passed < 20) << passed;
  EXPECT_EQ(sink.state().records.size(), passed);
}

TEST_F(ScanTest, ReturnsBatchThatExceedsMemoryBudget) {
  std::string numbers = R"({"a":[0)";
  while (numbers.size() < 100'000) numbers += ",0";
  append(batch_of({{.text = std::string(900'000, 'x')}}, end, Codec::kZstd));
  append(batch_of({{.text = numbers + "]}"}}, end));
  for (const bool is_short : {true, false}) {
    memory = [is_short](std::size_t bytes) -> Result<void> {
      if (bytes <= (is_short ? 1U : 16U) << 20U) return {};
      return fail(Errc::kOverloaded, "no memory");
    };
    const auto returned = [this](std::string_view text, query::CountSink* sink) {
      return run_job(*query::Query::parse(text), {.sink = sink}, {shard_from(0)},
                     {.bytes_max = 4 << 20})
          .front()
          .wanted.size();
    };
    query::CountSink sink({});
    EXPECT_EQ(returned("a:>1", nullptr), is_short ? 2U : 0U);
    EXPECT_EQ(returned("NOT a:>1", &sink), is_short ? 2U : 0U);
    EXPECT_EQ(sink.state().records.empty(), is_short);
  }
}

TEST_F(ScanTest, OverdueStagesLeaveTheirRecordsToTheClientAndKeepTheState) {
  enable_compression();
  append(batch_of({{.text = "a"}}, end));
  seal();
  std::vector<Made> records(200);
  for (std::size_t i = 0; i < records.size(); ++i) records[i].text = fmt::format("{:->1000}", i);
  append(batch_of(records, end));
  seal();
  const auto pipeline = query::Pipeline::parse(R"x(| regexp "(?P<b>.{100})" | top b)x").value();
  for (const bool compressed : {false, true}) {
    if (compressed) run_idle_jobs();
    query::PipelineExecutor sink(pipeline, {});
    MonotonicTime time;
    const auto check = [&time] {
      time += 3 * kSecond;
      return Result<void>();
    };
    const auto results =
        run_job(pipeline.filter(), {.sink = &sink, .check = check, .now = [&time] { return time; }},
                {shard_from(0)});
    EXPECT_EQ(results.front().wanted.size(), 1U) << compressed;
    EXPECT_EQ(sink.records(), 1U) << compressed;
  }
}

}  // namespace
}  // namespace lignum::server::scan_test
