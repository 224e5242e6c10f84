// Tests the splitters and the encodings of column files.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <limits>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "storage/columns/bloom_filter.h"
#include "storage/columns/integer_codec.h"
#include "storage/columns/json_splitter.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/value_splitter.h"
#include "storage/columns/variable_list.h"
#include "tests/storage/columns/segment_builder.h"

namespace lignum::columns::codec_test {
namespace {

using fixture::must;
using testing::ElementsAre;

// Returns the value with each variable in brackets, after a letter for its kind.
std::string marked(std::string_view value) {
  ValueSplitter splitter;
  if (!splitter.split(value)) return "verbatim";
  std::string out;
  auto variable = splitter.variables().begin();
  for (const char c : splitter.template_text()) {
    if (is_placeholder(c)) {
      out += std::string("<") + " idchuw"[static_cast<unsigned char>(c)] + " " +
             std::string(*variable++) + ">";
    } else {
      out += c;
    }
  }
  return out;
}

TEST(ValueSplitter, RecognizesEachKindOfVariable) {
  EXPECT_EQ(marked("took 12ms from 10.0.0.7:80"), "took <i 12ms> from <d 10.0.0.7>:<i 80>");
  EXPECT_EQ(marked("2026-12-22T07:23:15.123456789Z ssh2"),
            "<c 2026-12-22T07:23:15.123456789Z> <w ssh2>");
  EXPECT_EQ(marked("blk_-75 7f3a91c2 1,2"), "blk_-<i 75> <h 7f3a91c2> <i 1>,<i 2>");
  EXPECT_EQ(marked("req-1c0b524e-3746-4307-b884-a4ae0ee3bac9."),
            "req-<u 1c0b524e-3746-4307-b884-a4ae0ee3bac9>.");
  EXPECT_EQ(marked("订单88412支付 deadbeef"), "订单<i 88412>支付 deadbeef");
}

TEST(ValueSplitter, NeverEndsAVariableInsideAWord) {
  EXPECT_EQ(marked("1.5seconds"), "<i 1>.<w 5seconds>");
  EXPECT_EQ(marked("2026-12-22T07x9"), "<c 2026-12>-<w 22T07x9>");
}

TEST(ValueSplitter, RefusesPlaceholdersAndLargeTemplates) {
  EXPECT_EQ(marked("a\x03 1"), "verbatim");
  EXPECT_EQ(marked(std::string(kTemplateBytesMax + 1, 'a')), "verbatim");
  std::string numbers;
  for (std::size_t i = 0; i <= kTemplateVariablesMax; ++i) numbers += "1 ";
  EXPECT_EQ(marked(numbers), "verbatim");
}

TEST(JsonSplitter, FlattensObjectsAndKeepsArraysWhole) {
  JsonSplitter splitter;
  const auto members =
      splitter.describe(R"({"a": {"b":"x\n", "c":1.50},"d":[1, {"e":2}],"f":{}} )");
  ASSERT_TRUE(members);
  std::vector<std::string> paths;
  for (const JsonMember& member : members.value_or(std::vector<JsonMember>())) {
    paths.push_back(member.path);
  }
  EXPECT_THAT(paths, ElementsAre("a.b", "a.c", "d", "f"));
  EXPECT_THAT(splitter.values(), ElementsAre(R"(x\n)", "1.50", R"([1, {"e":2}])", "{}"));
}

TEST(JsonSplitter, RefusesWhatAParserRejectsOrSeesDifferently) {
  const std::string deep = R"({"a":)" + std::string(100'000, '[');
  for (const std::string_view message : std::vector<std::string_view>{
           R"({})", R"({"a":1,})", R"({"a":01})", R"({"a":1} x)", R"({"a":"\ud800"})",
           R"({"a":"\x"})", "{\"a\":\"\t\"}", R"({"a":1e999})", R"({"a":1,"a":2})", R"({"":1})",
           R"({"a":{"x":1},"a":{"y":1}})", R"({"\u0061":1})", R"({"a":"b)", R"({"a":"\)", deep}) {
    EXPECT_FALSE(JsonSplitter().describe(message)) << message.substr(0, 40);
  }
}

TEST(IntegerCodec, RoundTripsEveryWidth) {
  Random random(1);
  for (unsigned bits = 0; bits < 64; ++bits) {
    for (const bool ascending : {false, true}) {
      std::vector<std::uint64_t> values(1 + random.below(600));
      std::uint64_t sum = std::numeric_limits<std::uint64_t>::max() - 100;
      for (std::uint64_t& value : values) {
        value = ascending ? sum += random.next() >> bits : random.next() >> bits;
      }
      PartEncoder out;
      encode_integers(values, out);
      PartDecoder in(out.bytes());
      EXPECT_EQ(decode_integers(in, values.size()), values);
      EXPECT_TRUE(in.finish("integers"));
    }
  }
}

TEST(IntegerCodec, StoresTimestampsAsDeltas) {
  std::vector<std::uint64_t> times;
  for (std::uint64_t i = 0; i < 1000; ++i) times.push_back(1'700'000'000'000 + i * 100 + i % 7);
  PartEncoder out;
  encode_integers(times, out);
  EXPECT_LT(out.bytes().size(), times.size() + 16);
}

void expect_round_trip(VariableKind kind, const std::vector<std::string_view>& distinct) {
  for (const std::size_t repetitions : {1U, 20U}) {
    std::vector<std::string_view> variables;
    for (std::size_t i = 0; i < repetitions; ++i) {
      variables.insert(variables.end(), distinct.begin(), distinct.end());
    }
    PartEncoder out;
    encode_variable_list(kind, variables, out);
    DecodeBudget budget(1 << 20);
    const VariableList list = must(VariableList::decode(kind, out.bytes(), budget));
    ASSERT_EQ(list.size(), variables.size());
    EXPECT_EQ(list.entry_count(), distinct.size());
    for (std::uint32_t i = 0; i < list.size(); ++i) {
      std::vector<char> room(list.bytes_max(list.entry_of(i)));
      EXPECT_EQ(std::string_view(room.data(), list.write(list.entry_of(i), room.data())),
                variables[i]);
    }
  }
}

TEST(VariableList, RoundTripsEachKind) {
  expect_round_trip(VariableKind::kInteger,
                    {"0", "00", "007", "10", "9999999999999999999", "12ms"});
  expect_round_trip(VariableKind::kDotted, {"0.0", "0.001", "10.0.0.7", "1.0000000000000000000"});
  expect_round_trip(VariableKind::kClock, {"2026-12-22T07:23:15.123456789Z", "00:00:00,000"});
  expect_round_trip(VariableKind::kHex, {"0000000a", "123456789", "ffffffff1"});
  expect_round_trip(VariableKind::kUuid, {"1c0b524e-3746-4307-b884-a4ae0ee3bac9"});
  expect_round_trip(VariableKind::kVerbatim, {"", "a\nb", std::string_view("\0\1", 2)});
}

TEST(VariableList, RejectsALengthBeyondTheBudget) {
  PartEncoder out;
  out.number(4'000'000'000);
  out.number(1);
  DecodeBudget budget(1 << 20);
  const auto list = VariableList::decode(VariableKind::kInteger, out.bytes(), budget);
  ASSERT_FALSE(list);
  EXPECT_EQ(list.error().code(), Errc::kCorrupt);
}

TEST(Part, RoundTripsSectionsThatDoAndDoNotCompress) {
  Random random(2);
  RegionWriter region({.low = 1, .high = 2});
  for (const std::size_t size : {1U, 300U, 200'000U}) {
    for (const std::uint64_t alphabet : {2U, 256U}) {
      PartEncoder part;
      for (int section = 0; section < 3; ++section) {
        for (std::byte& byte : part.extend_section(size)) {
          byte = static_cast<std::byte>(random.below(alphabet));
        }
      }
      const PartLocation location = must(region.append(part));
      EXPECT_EQ(location.stored_bytes < location.bytes, size > 1 && alphabet == 2);
      EXPECT_EQ(text_of(must(region.read(location))), text_of(part.bytes()));
    }
  }
  EXPECT_FALSE(region.read({.position = region.size() - 2, .stored_bytes = 1, .bytes = 1}));
}

TEST(BloomFilter, HasNoFalseNegativesAndFewFalsePositives) {
  Random random(3);
  std::vector<std::uint64_t> keys(20'000);
  for (std::uint64_t& key : keys) key = random.next();
  BloomFilterWriter writer;
  ASSERT_TRUE(writer.add_block({}));
  ASSERT_TRUE(writer.add_block(keys));
  RegionWriter region(Hash128{});
  const FilterPages pages = writer.write(region);
  std::size_t false_positives = 0;
  for (const std::uint64_t key : keys) {
    const std::vector<std::byte> page = must(region.read(filter_page_of(key, pages)));
    ASSERT_TRUE(filter_may_contain(page, key, 1));
    false_positives += filter_may_contain(page, key, 0) ? 1 : 0;
  }
  EXPECT_LT(false_positives, keys.size() / 200);
}

}  // namespace
}  // namespace lignum::columns::codec_test
