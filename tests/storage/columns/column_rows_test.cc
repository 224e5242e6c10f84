// Tests that the blocks of a column file show the executor what the plain records would.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/json_splitter.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/search/column_search.h"
#include "storage/format/decoded_record.h"
#include "storage/parse/line_parser.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/message_pattern.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/query.h"
#include "storage/text/encoding.h"
#include "tests/storage/columns/random_records.h"
#include "tests/storage/columns/search_oracle.h"
#include "tests/storage/columns/segment_builder.h"
#include "tests/support/stress.h"

namespace lignum::columns::column_rows_test {
namespace {

using fixture::must;
using fixture::RandomRecords;
using fixture::SearchOracle;
using query::RowLayout;

std::uint64_t row_seeds() { return full_stress() ? 1000 : (kSanitized ? 4 : 20); }

struct RandomFile {
  explicit RandomFile(std::uint64_t seed) : records(seed) {}

  RandomRecords records;
  fixture::PlainSegment segment = records.segment(200);
  std::shared_ptr<const ColumnReader> reader = must(
      fixture::open_bytes(fixture::convert(segment, fixture::random_options(records.random()))));
  SearchOracle oracle{segment, reader};
};

// Some rows of a block, and their plain records.
struct SelectedRows {
  query::RowBlock& block;
  std::vector<query::Row> rows = {};
  std::vector<ReadRecord> records = {};
};

void each_random_selection(FunctionRef<void(const SelectedRows&, RandomRecords&)> check) {
  const query::Query everything = must(query::Query::parse("*"));
  for (std::uint64_t seed = 1; seed <= row_seeds() && !testing::Test::HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    RandomFile file(seed);
    ColumnSearch search(file.reader, everything);
    for (const auto& [block, parts] : fixture::runs_by_block(*file.reader)) {
      const ColumnSearch::Matches all = must(search.select(parts));
      const std::vector<ReadRecord> records = file.oracle.matching(everything, parts);
      for (const std::uint32_t one_in : {4U, 1U}) {
        SelectedRows selected{.block = *all.block};
        for (std::size_t i = 0; i < records.size(); ++i) {
          if (!file.records.random().chance(1, one_in)) continue;
          selected.rows.push_back(all.rows[i]);
          selected.records.push_back(records[i]);
        }
        check(selected, file.records);
      }
    }
  }
}

std::optional<std::string> mask_of_value(std::optional<std::string_view> value) {
  if (!value) return std::nullopt;
  return query::message_template(*value) + query::message_template(storage::without_colors(*value));
}

void expect_field(const SelectedRows& selected, const std::string& name) {
  using Kind = query::NumberVector::Kind;
  const query::Vector text = must(selected.block.text(name, selected.rows));
  const query::Vector samples = must(selected.block.pattern_samples(name, selected.rows));
  const query::NumberVector numbers = must(selected.block.numbers(name, selected.rows));
  std::set<std::uint32_t> used = {query::Vector::kAbsent};
  for (std::size_t i = 0; i < selected.rows.size(); ++i) {
    const std::optional<std::string> value = query::value_of(name, selected.records[i]);
    const std::optional<double> number = query::number_in(value.value_or(""));
    const Kind present = number ? Kind::kNumber : Kind::kText;
    ASSERT_EQ(std::tuple(text[i], mask_of_value(samples[i]), numbers.kinds[i], numbers.values[i]),
              std::tuple(value, mask_of_value(value), value ? present : Kind::kAbsent,
                         number.value_or(0)))
        << name << " of " << SearchOracle::describe(selected.records[i]);
    used.insert(text.codes[i]);
  }
  EXPECT_EQ(used.size(), text.entries.size()) << name;
}

TEST(ColumnRows, FieldsAgreeWithTheRecords) {
  each_random_selection([](const SelectedRows& selected, RandomRecords& records) {
    expect_field(selected, "msg");
    for (int i = 0; i < 8; ++i) expect_field(selected, records.field_name());
  });
}

TEST(ColumnRows, AttributesAgreeWithTheRecordsInAnyOrder) {
  each_random_selection([](const SelectedRows& selected, RandomRecords& /*records*/) {
    const auto& [block, rows, records] = selected;
    const query::Vector messages = must(block.messages(rows));
    const auto sizes = must(block.message_sizes(rows));
    const query::Vector streams = must(block.streams(rows));
    const auto times = must(block.times(rows));
    const auto nanos = must(block.nanos(rows));
    const auto levels = must(block.levels(rows));
    const auto positions = must(block.positions(rows));
    const auto place = [](const auto& row) {
      return std::tuple(row.stream_id, row.shard, row.offset, row.append_time);
    };
    const auto whole = [&](const ReadRecord& row) {
      return std::tuple(SearchOracle::describe(row), row.stream, row.event_time, row.event_nanos,
                        row.level, place(row));
    };
    for (std::size_t i = rows.size(); i-- > 0;) {
      const ReadRecord& plain = records[i];
      ASSERT_EQ(std::tuple(messages[i], streams[i], times[i], nanos[i], levels[i]),
                std::tuple(text_of(plain.value), plain.stream, plain.event_time,
                           plain.event_nanos.value_or(0), plain.level));
      ASSERT_EQ(sizes[i], plain.value.size());
      ASSERT_EQ(place(positions[i]), place(plain));
      ASSERT_EQ(whole(must(block.record(rows[i]))), whole(plain));
    }
  });
}

using SlotValues = std::vector<std::tuple<RowLayout::Slot::Kind, std::string, std::string>>;

SlotValues slots_of_record(const ReadRecord& record, RowLayout::Message message) {
  using enum RowLayout::Slot::Kind;
  SlotValues slots;
  for (const FieldView& field : record.fields)
    slots.emplace_back(field.null_value ? kNullField : kField, field.name, field.value);
  const std::string_view text = text_of(record.value);
  EXPECT_FALSE(message == RowLayout::Message::kText && strip_left(text).starts_with('{')) << text;
  if (message != RowLayout::Message::kSplit) return slots;
  JsonSplitter splitter;
  const auto members = splitter.describe(text).value_or(std::vector<JsonMember>());
  std::set<std::string> parsed;
  query::each_json_scalar(text,
                          [&](std::string_view name, std::string_view) { parsed.emplace(name); });
  for (std::size_t i = 0; i < members.size(); ++i) {
    const bool is_composite = members[i].type == JsonMember::Type::kComposite;
    const auto scalar = members[i].type == JsonMember::Type::kString ? kString : kLiteral;
    EXPECT_TRUE(is_composite || parsed.contains(members[i].path)) << text;
    slots.emplace_back(is_composite ? kComposite : scalar, members[i].path, splitter.values()[i]);
  }
  return slots;
}

std::vector<SlotValues> slots_of_rows(query::RowBlock& block, const RowLayout& layout) {
  const auto outline = [](std::optional<std::string_view> value) {
    std::string text(value.value_or("{absent"));
    std::erase_if(text, [](char c) { return !std::string_view("[]{}\\").contains(c); });
    return text;
  };
  std::vector<SlotValues> rows(layout.rows.size());
  for (const RowLayout::Slot& slot : layout.slots) {
    const query::Vector text = must(block.slot_text(slot.id, layout.rows));
    const query::Vector outlines = must(block.slot_outlines(slot.id, layout.rows));
    const query::Vector samples = must(block.slot_samples(slot.id, layout.rows));
    for (std::size_t i = 0; i < rows.size(); ++i) {
      rows[i].emplace_back(slot.kind, slot.name, text[i].value_or("absent"));
      EXPECT_EQ(outline(outlines[i]), outline(text[i]));
      EXPECT_EQ(mask_of_value(samples[i]), mask_of_value(text[i]));
    }
  }
  return rows;
}

TEST(ColumnRows, LayoutsAgreeWithTheRecords) {
  each_random_selection([](const SelectedRows& selected, RandomRecords& /*records*/) {
    std::vector<query::Row> covered;
    for (const RowLayout& layout : must(selected.block.layouts(selected.rows))) {
      const std::vector<SlotValues> slots = slots_of_rows(selected.block, layout);
      for (std::size_t i = 0; i < slots.size(); ++i) {
        covered.push_back(layout.rows[i]);
        ASSERT_EQ(slots[i],
                  slots_of_record(must(selected.block.record(layout.rows[i])), layout.message));
      }
    }
    std::ranges::sort(covered);
    EXPECT_EQ(covered, selected.rows);
  });
}

TEST(ColumnRows, PartialLayoutsHaveExactlyTheWantedSlots) {
  std::size_t joined = 0;
  each_random_selection([&](const SelectedRows& selected, RandomRecords& /*records*/) {
    const auto is_wanted = [](std::string_view name) { return name.size() % 3 == 1; };
    const auto layouts = must(selected.block.partial_layouts(
        selected.rows, "test", [&](const RowLayout::Slot& slot) { return is_wanted(slot.name); }));
    std::vector<query::Row> covered;
    for (const RowLayout& layout : layouts) {
      EXPECT_TRUE(std::ranges::is_sorted(layout.rows));
      const std::vector<SlotValues> slots = slots_of_rows(selected.block, layout);
      for (std::size_t i = 0; i < slots.size(); ++i) {
        covered.push_back(layout.rows[i]);
        SlotValues wanted =
            slots_of_record(must(selected.block.record(layout.rows[i])), layout.message);
        std::erase_if(wanted, [&](const auto& slot) { return !is_wanted(std::get<1>(slot)); });
        ASSERT_EQ(slots[i], wanted);
      }
    }
    std::ranges::sort(covered);
    EXPECT_EQ(covered, selected.rows);
    joined += must(selected.block.layouts(selected.rows)).size() - layouts.size();
  });
  EXPECT_GT(joined, 0U);
}

// Returns a pipeline that nodes can run. It may have a syntax error.
std::string random_plan(RandomRecords& records) {
  const auto pick = [&](const std::vector<std::string>& choices) {
    return choices[records.random().below(choices.size())];
  };
  const auto name = [&] {
    return records.random().chance(1, 6) ? pick({"level", "_stream", "_time", "x"})
                                         : records.field_name();
  };
  std::string plan = pick({"*", "*", "*", records.query()});
  for (std::size_t left = records.random().below(3); left > 0; --left) {
    plan +=
        " | " + pick({"json", "json", "logfmt", "json from " + name(), "where " + records.query(),
                      "where -" + records.query(), R"(extract "=<x> ")",
                      R"x(regexp "(?P<id>\d+)")x", "fields id, a, " + name()});
  }
  const std::string key = name();
  return plan + " | " +
         pick({"stats count() by " + key,
               fmt::format("stats min({0}), max({0}), count_uniq({0}) by {1}", name(), key),
               "top 5 " + key, "uniq " + key, "patterns", "sort " + key + " | limit 7"});
}

TEST(ColumnRows, RandomPlansAgreeWithTheRecords) {
  std::size_t plans_with_rows = 0;
  for (std::uint64_t seed = 1; seed <= row_seeds(); ++seed) {
    RandomFile file(seed);
    for (int i = 0; i < 20; ++i) {
      const std::string text = random_plan(file.records);
      const auto plan = query::Pipeline::parse(text);
      if (!plan) continue;
      SCOPED_TRACE(fmt::format("seed {}: {}", seed, text));
      const auto rows = must(file.oracle.rows_of(*plan, SearchOracle::Input::kColumns));
      ASSERT_EQ(rows, must(file.oracle.rows_of(*plan, SearchOracle::Input::kRecords)));
      plans_with_rows += rows.empty() ? 0 : 1;
    }
  }
  EXPECT_GT(plans_with_rows, row_seeds() * 8);
}

// One block of 400 records.
class RowsOfOneBlock : public testing::Test {
 protected:
  void store(FunctionRef<std::string(std::size_t)> message_of) {
    std::vector<fixture::TestRecord> records(400);
    for (std::size_t i = 0; i < records.size(); ++i) records[i].value = message_of(i);
    fixture::SegmentBuilder builder;
    builder.add_records(fixture::shard_number(0), records);
    const auto reader =
        must(fixture::open_bytes(fixture::convert(builder.seal(), fixture::default_options())));
    search_ = std::make_unique<ColumnSearch>(reader, must(query::Query::parse("*")));
    all_ = must(search_->select(fixture::runs_by_block(*reader).at(0)));
  }

  std::unique_ptr<ColumnSearch> search_;
  ColumnSearch::Matches all_;
};

TEST_F(RowsOfOneBlock, EqualLogfmtValuesShareAnEntry) {
  store([](std::size_t i) { return fmt::format("id={} status={} took={}ms", i, 200 + i % 3, i); });
  const query::Vector status = must(all_.block->text("status", all_.rows));
  EXPECT_EQ(std::vector(status.entries.begin(), status.entries.end()),
            (std::vector<std::string_view>{"", "200", "201", "202"}));
}

TEST_F(RowsOfOneBlock, AccessLogIsParsedOncePerTemplate) {
  store([](std::size_t i) {
    return fmt::format(R"(::1 - - [1/Nov/2026] "GET /{} HTTP/1.1" {} 5)", i, 200 + i % 2);
  });
  const query::Vector status = must(all_.block->text("status", all_.rows));
  EXPECT_EQ(std::vector(status.entries.begin(), status.entries.end()),
            (std::vector<std::string_view>{"", "200", "201"}));
}

TEST_F(RowsOfOneBlock, NestedValueReadsOnlyItsColumn) {
  store([](std::size_t i) {
    return fmt::format(R"({{"tags":[{{"id":{0}}}],"long":"x{0:0100}"}})", i);
  });
  EXPECT_EQ(must(all_.block->text("tags.id", all_.rows))[7], "7");
  EXPECT_LT(search_->stats().decompressed_bytes, 4000U);
  ASSERT_TRUE(all_.block->record(7));
  EXPECT_GT(search_->stats().decompressed_bytes, 40'000U);
}

TEST_F(RowsOfOneBlock, SamplesDifferOnlyWhereAVariableChangesTheMask) {
  store([](std::size_t i) {
    return fmt::format("Dec {}x{}y at 10:15{}00 took {}", i % 2 == 0 ? "4" : "", i,
                       i % 4 < 2 ? ':' : ',', i);
  });
  const query::Vector samples = must(all_.block->pattern_samples("msg", all_.rows));
  std::set<std::optional<std::string>> masks;
  for (const std::string_view sample : samples.entries.subspan(1))
    masks.insert(mask_of_value(sample));
  EXPECT_EQ(samples.entries.size(), 5U);
  EXPECT_EQ(masks.size(), 4U);
}

TEST_F(RowsOfOneBlock, IndentedJsonIsLeftToAParser) {
  store([](std::size_t i) { return fmt::format(R"( {{"a":{}}})", i); });
  EXPECT_EQ(must(all_.block->layouts(all_.rows)).front().message, RowLayout::Message::kUnknown);
}

}  // namespace
}  // namespace lignum::columns::column_rows_test
