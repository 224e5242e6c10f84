#pragma once

// A fixture that searches a log on a simulated disk, and computes the same answers from its
// records.

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/search/scan.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/column_search.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/format/record_batch_reader.h"
#include "storage/log/log.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_space.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/query.h"
#include "tests/server/search/odd_records.h"
#include "tests/storage/log_fixture.h"

namespace lignum::server {

inline Entry batch_of(const std::vector<Made>& records, Offset base, Codec codec = Codec::kNone) {
  const auto bytes_of = [](const std::string& text) { return std::as_bytes(std::span(text)); };
  BatchBuilder builder;
  for (const Made& made : records) {
    std::vector<HeaderView> headers;
    if (made.level) headers.push_back(level_header(*made.level));
    for (const Field& field : made.fields) {
      headers.push_back({.key = field.name, .value = bytes_of(field.value)});
    }
    EXPECT_TRUE(builder.add({.timestamp = made.time,
                             .key = made.key ? std::optional(bytes_of(*made.key)) : std::nullopt,
                             .value = bytes_of(made.text),
                             .headers = headers}));
  }
  std::vector<std::byte> bytes = *builder.build(std::nullopt, codec);
  const BatchSummary summary = *validate_batch(bytes);
  patch_base_offset(bytes, base);
  return {.header = {.kind = EntryKind::kBatch,
                     .shard = storage::shard_key(0),
                     .base_offset = base,
                     .record_count = summary.record_count,
                     .level_mask = summary.level_mask,
                     .event_time_min = summary.event_time_min,
                     .event_time_max = summary.event_time_max,
                     .payload_bytes = static_cast<std::uint32_t>(bytes.size()),
                     .payload_crc = crc32c(bytes)},
          .payload = Payload(std::move(bytes))};
}

template <class Visit>
void each_record(const Entry& batch, Visit visit) {
  auto reader = BatchReader::open(batch.payload.bytes());
  std::vector<FieldView> fields;
  while (const RecordView* const record = reader ? *reader->next() : nullptr) {
    visit(columns::as_read_record(*record, fields));
  }
}

// The offsets that match, and their counts in a form that can be compared.
struct SearchAnswer {
  std::vector<Offset> offsets;
  std::map<RecordGroup, std::tuple<std::uint64_t, double, std::map<double, std::uint64_t>>> groups;
  std::set<std::string, std::less<>> other_fields;

  void add(const Counts& counts) {
    for (const auto& [group, records] : counts.records) std::get<0>(groups[group]) += records;
    for (const auto& [group, numbers] : counts.numbers) {
      // Sums of large and small numbers would depend on their order.
      std::get<1>(groups[group]) = std::max(std::get<1>(groups[group]), numbers.most);
      for (const auto& [number, times] : numbers.rounded)
        std::get<2>(groups[group])[number] += times;
    }
    other_fields.insert(counts.other_fields.begin(), counts.other_fields.end());
  }
  friend bool operator==(const SearchAnswer&, const SearchAnswer&) = default;
};

struct SearchCase {
  query::Query query;
  CountBy by = {};
  columns::SearchScope wish = {};
  std::size_t bytes_max = std::size_t{1} << 20;
};

class SearchedLog : public ::testing::Test {
 protected:
  SearchedLog() {
    world.options.search_keys = columns::key_extractor();
    world.options.in_memory_index_bytes = 1;
    EXPECT_TRUE(world.create() && world.open());
  }

  void enable_compression() {
    world.options.compress = true;
    // Otherwise the batches that seal() appends would not compress.
    world.byte_values = 4;
    EXPECT_TRUE(world.open());
  }

  void append(Entry entry) {
    storage::Log& log = world.log();
    ASSERT_EQ(log.space(entry.payload.size() + 200), storage::SpaceStatus::kReady);
    entry.header.group = world.options.incarnation;
    entry.header.index = log.last().index.next();
    entry.header.term = Term(1);
    entry.header.append_time = log.position().append_time + Duration(10);
    entry.header.previous_chain = log.position().chain;
    log.append({&entry, 1});
    ASSERT_TRUE(world.flush());
    if (entry.header.shard != storage::shard_key(0)) return;
    end = entry.header.base_offset + entry.header.record_count;
    batches.push_back(std::move(entry));
  }
  // Fills the active segment with batches of another shard.
  void seal() {
    for (const auto before = world.log().usage().segments;
         world.log().usage().segments == before;) {
      ASSERT_TRUE(world.append_to(storage::shard_key(1), 8000) && world.flush());
    }
  }
  void run_idle_jobs() {
    static MonotonicTime now;
    // Only a log that has been searched indexes its active segment.
    static_cast<void>(world.log().search_shards({}, {}));
    // The first call only measures how fast the active segment fills.
    for (int looks = 0; looks < 2;) {
      const auto job = world.log().take_idle(world.log().durable(), now += kSecond);
      looks += job == nullptr ? 1 : 0;
      if (job == nullptr) continue;
      ASSERT_TRUE(job->run() && job->publish() && world.log().complete_idle(*job, {}, {}));
    }
  }
  // Uses few kinds of records, so that most tokens are absent.
  void append_odd(Odd& odd, int count) {
    const std::array kinds = {odd.record(), odd.record(), odd.record()};
    constexpr std::array<std::optional<Level>, 4> kLevels = {
        {std::nullopt, Level::kInfo, Level{11}, Level::kError}};
    Random& random = odd.random();
    for (int i = 0; i < count; ++i) {
      std::vector<Made> records(1 + random.below(20), kinds.at(random.below(kinds.size())));
      for (Made& made : records) {
        if (random.chance(1, 6)) made = kinds.at(random.below(kinds.size()));
        made.level = kLevels.at(random.below(i % 2 == 0 ? 4 : 2));
        made.time = kStart + static_cast<TimeMs>(1000 * (batches.size() * 2 + random.below(4)));
      }
      append(batch_of(records, end, random.chance(1, 5) ? Codec::kZstd : Codec::kNone));
    }
  }
  SearchCase odd_question(Odd& odd) const {
    Random& random = odd.random();
    auto query = query::Query::parse(odd.query());
    SearchCase question{.query = query.value_or(*query::Query::parse("")), .by = odd.count_by()};
    if (random.chance(1, 2)) question.wish.level_mask = question.query.levels();
    if (random.chance(1, 8)) question.wish.level_mask = level_bit(Level::kInfo);
    if (random.chance(1, 3)) question.wish.from = Offset(random.below(end.value()));
    if (random.chance(1, 3)) question.wish.below = Offset(random.below(end.value()));
    if (random.chance(1, 8))
      question.wish.since = wall_time(static_cast<std::int64_t>(random.below(1000)));
    if (random.chance(1, 8))
      question.wish.until = wall_time(static_cast<std::int64_t>(random.below(2000)));
    if (random.chance(1, 4)) question.bytes_max = 1 + random.below(2000);
    return question;
  }

  // What a client does with a batch.
  static void read(const SearchCase& question, const Entry& batch, SearchAnswer* found,
                   SearchAnswer* counted) {
    const columns::SearchScope& wish = question.wish;
    each_record(batch, [&](const ReadRecord& record) {
      if (record.offset < wish.from || (level_bit(record.level) & wish.level_mask) == 0 ||
          !question.query.matches(record)) {
        return;
      }
      if (found != nullptr) found->offsets.push_back(record.offset);
      if (counted != nullptr && record.offset < wish.below &&
          batch.header.append_time >= wish.since && batch.header.append_time < wish.until) {
        counted->add(query::count_record(question.by, record));
      }
    });
  }
  [[nodiscard]] SearchAnswer truth(const SearchCase& question) const {
    SearchAnswer answer;
    for (const Entry& batch : batches) read(question, batch, &answer, &answer);
    return answer;
  }
  // Runs one job.
  std::vector<storage::SearchResult> run_job(const query::Query& query, ScanOptions options,
                                             const std::vector<storage::SearchedShard>& shards,
                                             const storage::SearchOptions& limits = {}) {
    options.memory = memory;
    Scan scan(query, std::move(options));
    auto results = scan.run(world.log().search_shards(shards, limits)).value();
    stats = scan.stats();
    looked += stats.batches_read;
    return results;
  }
  [[nodiscard]] storage::SearchedShard shard_from(std::uint64_t from) const {
    return {.key = storage::shard_key(0), .from = Offset(from), .below = end};
  }
  // A search and a count.
  SearchAnswer ask(const SearchCase& question) {
    SearchAnswer answer;
    const columns::SearchScope& wish = question.wish;
    for (const bool counts : {false, true}) {
      for (storage::SearchedShard shard = shard_from(wish.from.value()); shard.from < end;) {
        query::CountSink sink(question.by);
        ScanOptions options{.scope = {.level_mask = wish.level_mask}};
        if (counts) {
          options = {.sink = &sink, .scope = wish};
          shard.ignored_from = wish.below;
        }
        const storage::SearchResult result = run_job(question.query, options, {shard},
                                                     {.bytes_max = question.bytes_max,
                                                      .level_mask = wish.level_mask,
                                                      .until = options.scope.until})
                                                 .front();
        if (!result.last) return {.offsets = {Offset(UINT64_MAX), shard.from}};
        answer.add(sink.state());
        for (const Entry& batch : result.wanted) {
          read(question, batch, counts ? nullptr : &answer, counts ? &answer : nullptr);
        }
        shard.from = result.last->end;
      }
    }
    return answer;
  }
  // Returns how many batches had to be read for it.
  std::size_t expect_truth(std::string_view query, const CountBy& by = {}) {
    looked = 0;
    const SearchCase question{.query = *query::Query::parse(query), .by = by};
    EXPECT_TRUE(ask(question) == truth(question)) << query;
    return looked;
  }

  jepsen::SimDisk disk;
  storage::LogFixture world{disk.root(), 1};
  std::vector<Entry> batches;
  Offset end;
  std::size_t looked = 0;
  MemoryCheck memory;
  // The statistics of the last job.
  ScanStats stats;
};

}  // namespace lignum::server
