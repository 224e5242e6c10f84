// Tests what the sinks promise beyond their answers: a rejected block leaves no trace, any bytes
// are safe as a state, sums and buckets are exact, and `sort` rebuilds only the rows that it keeps.

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <xxhash.h>

#include <cmath>
#include <cstddef>
#include <cstdint>
#include <ctime>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/decimal_sum.h"
#include "storage/query/exec/aggregator.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/exec/key_table.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "tests/storage/query/pipeline/pipeline_runner.h"

namespace lignum::query::sinks_test {
namespace {

constexpr std::size_t kAnySize = std::numeric_limits<std::size_t>::max();

// The records with the numbers [begin, end). Counts the calls of record(), and can fail them.
class NumberedRows final : public RowBlock {
 public:
  NumberedRows(std::uint32_t begin, std::uint32_t end) {
    std::vector<FieldView> fields;
    for (std::uint32_t i = begin; i < end; ++i) {
      const TestRecord record{
          .message = std::string(1 + i % 300, 'x'),
          .fields = {{"n", fmt::format("{}.25", i)},
                     {i % 7 == 0 ? "other" : "key5", std::to_string(i / 5)}},
          .level = i % 3 == 0 ? std::nullopt : std::optional(static_cast<Level>(1 + i % 24)),
          .time = TimeMs{i} * 37 % 5000 - 2500};
      ReadRecord view = record.view(i, fields);
      view.stream = i % 2 == 0 ? "even" : "odd";
      CHECK(inner_.copy(view).has_value());
    }
  }
  [[nodiscard]] Selection rows() const { return inner_.rows(); }
  [[nodiscard]] int rebuilt() const { return rebuilt_; }
  void fail_record(int call) { failing_call_ = call; }

  Result<ReadRecord> record(Row row) override {
    if (++rebuilt_ == failing_call_) return fail(Errc::kCorrupt, "injected");
    return inner_.record(row);
  }
  Arena& arena() override { return arena_; }
  Result<Selection> filter(const Node& node, Selection rows) override {
    return inner_.filter(node, rows);
  }
  Result<Vector> text(std::string_view field, Selection rows) override {
    return inner_.text(field, rows);
  }
  Result<Vector> messages(Selection rows) override { return inner_.messages(rows); }
  Result<std::span<const TimeMs>> times(Selection rows) override { return inner_.times(rows); }
  Result<std::span<const std::uint32_t>> nanos(Selection rows) override {
    return inner_.nanos(rows);
  }
  Result<std::span<const std::optional<Level>>> levels(Selection rows) override {
    return inner_.levels(rows);
  }
  Result<Vector> streams(Selection rows) override { return inner_.streams(rows); }
  Result<std::span<const RowPosition>> positions(Selection rows) override {
    return inner_.positions(rows);
  }
  Result<std::span<const RowLayout>> layouts(Selection rows) override {
    return inner_.layouts(rows);
  }
  Result<Vector> slot_text(std::size_t slot, Selection rows) override {
    return inner_.slot_text(slot, rows);
  }

 private:
  Arena arena_;
  RecordRows inner_{arena_};
  int rebuilt_ = 0;
  int failing_call_ = 0;
};

std::unique_ptr<Collector> first_stage_of(const Pipeline& pipeline) {
  const StageSpec& spec = pipeline.stages().front();
  if (spec.name == "sort") return make_sort_stage(spec, {});
  return spec.name == "patterns" ? make_patterns_stage(spec, {}) : make_stats_stage(spec, {});
}

template <class Stage>
std::string written_state(const Stage& stage) {
  StateWriter out;
  stage.write_state(out);
  return std::string(out.result());
}

class EachCollector : public testing::TestWithParam<const char*> {};
INSTANTIATE_TEST_SUITE_P(Sinks, EachCollector,
                         testing::Values("| top key5", "| patterns",
                                         "| stats first(msg), last(msg) if (n>5) by level",
                                         "| sort n desc | limit 100",
                                         "| stats count_uniq(n), p50(n), sum(msg) by 1s, key5"));

TEST_P(EachCollector, RejectedBlockLeavesNoTrace) {
  const Pipeline pipeline = Pipeline::parse(GetParam()).value();
  NumberedRows first(0, 23);
  NumberedRows second(23, 900);
  const auto expected = first_stage_of(pipeline);
  ASSERT_TRUE(expected->add(first, first.rows(), kAnySize));
  ASSERT_TRUE(expected->add(second, second.rows(), kAnySize));

  const auto stage = first_stage_of(pipeline);
  ASSERT_TRUE(stage->add(first, first.rows(), kAnySize));
  const std::string before = written_state(*stage);
  for (const std::size_t limit : {stage->bytes(), expected->bytes() / 2, expected->bytes() - 1}) {
    const Result<void> added = stage->add(second, second.rows(), limit);
    ASSERT_FALSE(added);
    EXPECT_EQ(added.error().code(), Errc::kTooLarge);
    EXPECT_EQ(written_state(*stage), before);
  }
  ASSERT_TRUE(stage->add(second, second.rows(), expected->bytes() / 4 * 5));
  EXPECT_EQ(written_state(*stage), written_state(*expected));
  EXPECT_LE(written_state(*stage).size(), stage->bytes());
}

TEST_P(EachCollector, DamagedStateIsRejectedOrHarmless) {
  const Pipeline pipeline = Pipeline::parse(GetParam()).value();
  const auto is_accepted = [&](std::string_view state) {
    const auto stage = first_stage_of(pipeline);
    StateReader in(state);
    if (!stage->merge_state(in)) return false;
    stage->finish();
    while (stage->next()) EXPECT_LT(stage->bytes(), 100 * state.size());
    return true;
  };
  NumberedRows block(0, 8);
  const auto source = first_stage_of(pipeline);
  ASSERT_TRUE(source->add(block, block.rows(), kAnySize));
  const std::string state = written_state(*source);
  EXPECT_TRUE(is_accepted(state));
  for (std::size_t at = 0; at < state.size(); ++at) {
    EXPECT_FALSE(is_accepted(state.substr(0, at))) << at;
    for (const char* const damage :
         {"\x01", "\x7e", "\x80", "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"}) {
      is_accepted(std::string(state).replace(at, 1, damage));
    }
  }
}

TEST(Aggregator, RejectsKeysWithWrongCellsOrPaddedLengths) {
  const auto is_accepted = [](std::string_view cells) {
    Aggregator source(1);
    source.add({.cells = cells}, 1);
    const std::string state = written_state(source);
    StateReader in(state);
    Aggregator target(1);
    const auto merged = target.merge_state(in, [](std::int64_t tag) { return tag; });
    EXPECT_EQ(target.size(), merged ? 1U : 0U);
    return merged.has_value();
  };
  EXPECT_TRUE(is_accepted("\x02x"));
  EXPECT_FALSE(is_accepted("\x02x\x02y"));
  EXPECT_FALSE(is_accepted("\x04x"));
  EXPECT_FALSE(is_accepted({"\x82\0x", 3}));
}

TEST(KeyTable, KeysThatCollideInThePublicHashAreNotSlower) {
  constexpr std::size_t kKeys = 60'000;
  constexpr std::uint64_t kSlots = std::uint64_t{1} << 17;
  const auto cpu_time_within = [&](std::uint64_t slots) {
    std::vector<std::string> keys;
    for (int i = 0; keys.size() < kKeys; ++i) {
      const std::string key = std::to_string(i);
      if (XXH3_64bits(key.data(), key.size()) % kSlots < slots) keys.push_back(key);
    }
    const std::clock_t start = std::clock();
    KeyTable table;
    for (const std::string& key : keys) table.insert({.cells = key});
    EXPECT_EQ(table.size(), kKeys);
    return std::clock() - start;
  };
  EXPECT_LT(cpu_time_within(kSlots / 16), 20 * cpu_time_within(kSlots) + CLOCKS_PER_SEC / 10);
}

TEST(KeyTable, LargeTableKeepsItsNumbersAfterTruncateAndRetag) {
  constexpr std::uint32_t kKeys = 20'000;
  std::vector<std::string> texts(kKeys);
  std::vector<KeyTable::Key> keys(kKeys);
  for (std::uint32_t i = 0; i < kKeys; ++i) {
    texts[i] = std::string(i / 2 % 20, 'x') + std::to_string(i / 2);
    keys[i] = {.tag = i % 2, .cells = texts[i]};
  }
  KeyTable table;
  const auto expect_numbers_in_order = [&] {
    std::vector<std::uint32_t> numbers(kKeys);
    table.insert(keys, numbers);
    for (std::uint32_t i = 0; i < kKeys; ++i) ASSERT_EQ(numbers[i], i);
  };
  expect_numbers_in_order();
  table.truncate(kKeys / 2);
  expect_numbers_in_order();
  std::vector<std::int64_t> tags(kKeys);
  for (std::uint32_t i = 0; i < kKeys; ++i) tags[i] = keys[i].tag *= -7;
  table.retag(tags);
  expect_numbers_in_order();
}

TEST(SortStage, OnlyCountsRecordsWhoseTimesAreCutOff) {
  const auto is_counted = [](std::string_view query, TimeMs earliest, TimeMs latest) {
    const Pipeline pipeline = Pipeline::parse(query).value();
    const auto stage = first_stage_of(pipeline);
    // The times are 90, 127 and 164.
    NumberedRows block(70, 73);
    EXPECT_TRUE(stage->add(block, block.rows(), kAnySize));
    return stage->counted_rows(earliest, latest).has_value();
  };
  EXPECT_TRUE(is_counted("| sort -_time | limit 1", 0, 126));
  EXPECT_FALSE(is_counted("| sort -_time | limit 1", 0, 127));
  EXPECT_TRUE(is_counted("| sort _time, n | limit 1", 128, 500));
  EXPECT_FALSE(is_counted("| sort _time, n | limit 1", 127, 500));
  EXPECT_FALSE(is_counted("| sort _time, unseen | limit 1", 128, 500));
  EXPECT_FALSE(is_counted("| sort _time | limit 3", 400, 500));
  EXPECT_FALSE(is_counted("| sort n | limit 1", 400, 500));
  // A time beyond the year 9999 is a number, and is sorted first.
  EXPECT_FALSE(is_counted("| sort _time | limit 1", 128, TimeMs{1} << 50));
}

TEST(SortStage, RebuildsOnlyTheRowsThatItKeeps) {
  const Pipeline pipeline = Pipeline::parse("| sort n desc | limit 5").value();
  const auto stage = first_stage_of(pipeline);
  const auto rebuilt_of = [&](std::uint32_t begin, std::uint32_t end) {
    NumberedRows block(begin, end);
    EXPECT_TRUE(stage->add(block, block.rows(), kAnySize));
    return block.rebuilt();
  };
  EXPECT_EQ(rebuilt_of(100, 200), 5);
  EXPECT_EQ(rebuilt_of(0, 100), 0);
  // The best rows are then 199, 199, 198, 198 and 197, and two of them are new.
  EXPECT_EQ(rebuilt_of(150, 200), 2);

  const std::string before = written_state(*stage);
  NumberedRows corrupt(200, 300);
  corrupt.fail_record(3);
  EXPECT_FALSE(stage->add(corrupt, corrupt.rows(), kAnySize));
  EXPECT_EQ(written_state(*stage), before);
}

TEST(CountSink, BothFormsEqualTheCountsOfSingleRecords) {
  const CountBy by{.interval = 700 * kMillisecond,
                   .level = true,
                   .field = "key5",
                   .of = "n",
                   .origin = WallTime(Duration(1500)),
                   .stream = true};
  NumberedRows block(0, 500);
  Counts expected;
  for (const Row row : block.rows()) {
    Counts one = count_record(by, block.record(row).value());
    const auto& [group, numbers] = *one.numbers.begin();
    ++expected.records[group];
    add_numbers(expected.numbers[group], numbers);
    expected.other_fields.merge(one.other_fields);
  }
  const auto same_time = [](WallTime time) { return time; };
  CountSink merged(by);
  for (const bool encoded : {false, true}) {
    CountBy request = by;
    request.encoded = encoded;
    CountSink node(request);
    ASSERT_TRUE(node.add(block, block.rows().subspan(encoded ? 250 : 0, 250), kAnySize));
    EXPECT_EQ(node.state().records.empty(), encoded);
    ASSERT_TRUE(merged.merge(node.state(), same_time));
    EXPECT_NE(CountSink({.field = "", .of = "n"}).merge(node.state(), same_time).has_value(),
              encoded);
  }
  const Counts actual = merged.state();
  EXPECT_EQ(actual.records, expected.records);
  EXPECT_EQ(actual.other_fields, expected.other_fields);
  for (const auto& [group, numbers] : expected.numbers) {
    EXPECT_EQ(actual.numbers.at(group).sum, numbers.sum);
    EXPECT_EQ(actual.numbers.at(group).rounded, numbers.rounded);
  }
}

// Returns a number with up to `digits` digits, times a power of ten from the given range.
double random_decimal(Random& random, std::uint64_t digits, int exponent_min,
                      std::uint64_t exponents) {
  const auto end = static_cast<std::uint64_t>(std::pow(10.0, 1 + random.below(digits)));
  const std::uint64_t whole = random.below(end);
  const int exponent = exponent_min + static_cast<int>(random.below(exponents));
  return std::stod(fmt::format("{}{}e{}", random.chance(1, 3) ? "-" : "", whole, exponent));
}

TEST(DecimalSum, AgreesWithDecimalAdd) {
  Random random(1);
  for (std::uint64_t round = 0; round < 2'000; ++round) {
    DecimalSum sum;
    double expected = 0;
    for (int i = 0; i < 20; ++i) {
      const double number =
          random_decimal(random, 1 + round % 14, -static_cast<int>(3 + round % 23), 4);
      const std::uint64_t times = 1 + random.below(3);
      sum.add(number, times);
      expected = decimal_add(expected, number, times);
      ASSERT_EQ(is_exact(sum.value()), is_exact(expected)) << round;
      ASSERT_NEAR(sum.value(), expected, is_exact(expected) ? 0 : 1e-9 * std::abs(expected) + 1e-30)
          << round;
    }
  }
}

TEST(Buckets, RoundToThreeDigitsLikeLogarithms) {
  Random random(1);
  for (int i = 0; i < 20'000; ++i) {
    const double number =
        i % 2 == 0 ? random_decimal(random, 6, -9, 15) : random_decimal(random, 6, -290, 580);
    if (number == 0) continue;
    const double shift = 2 - std::floor(std::log10(std::abs(number)));
    const double scale = std::pow(10.0, std::abs(shift));
    const double expected =
        shift >= 0 ? std::round(number * scale) / scale : std::round(number / scale) * scale;
    // A power of ten that the compiler has computed may differ from pow() in its last bit.
    ASSERT_DOUBLE_EQ(bucket_value(bucket_of(number)), expected) << number;
  }
  EXPECT_EQ(bucket_value(bucket_of(1e-310)), 0);
  EXPECT_LE(bucket_of(std::numeric_limits<double>::max()), kBucketMax);
  EXPECT_EQ(bucket_value(bucket_of(-1e308)), -1e300);
}

}  // namespace
}  // namespace lignum::query::sinks_test
