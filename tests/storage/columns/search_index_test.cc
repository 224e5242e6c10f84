// Tests column files as search indexes: what the writer leaves out, and the cache of their
// metadata.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/index_writer.h"
#include "storage/columns/read_only_file.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/compression.h"
#include "storage/query/query.h"
#include "tests/storage/columns/search_oracle.h"
#include "tests/storage/columns/segment_builder.h"

namespace lignum::columns::search_index_test {
namespace {

// Returns a segment of one shard, with one record in each batch.
fixture::PlainSegment segment_with(const std::vector<std::string>& messages,
                                   Codec codec = Codec::kNone) {
  fixture::SegmentBuilder builder;
  for (const std::string& message : messages) {
    builder.add_batch(
        fixture::shard_number(0),
        fixture::build_batch(std::vector<fixture::TestRecord>{{.value = message}}, codec));
  }
  return builder.seal();
}

Payload index_of(const fixture::PlainSegment& segment,
                 std::size_t memory_bytes = std::size_t{8} << 20) {
  IndexWriter writer({.key = {}, .extractor = key_extractor(), .memory_bytes_max = memory_bytes});
  for (const Entry& batch : segment.batches) CHECK(writer.add(batch));
  return Payload(fixture::must(writer.finish()));
}

std::shared_ptr<const ColumnReader> open_index(
    const Payload& index, const std::shared_ptr<ColumnCache>& cache = nullptr) {
  return fixture::must(ColumnReader::open(std::make_unique<MemoryFile>(index), cache));
}

std::string random_bytes(Random& random, std::size_t size) {
  std::string bytes(size, '\0');
  for (char& c : bytes) c = static_cast<char>(random.next());
  return bytes;
}

TEST(IndexWriter, StoresTheRecordsOfACompressedBatchButNotTheBatch) {
  const auto segment = segment_with({"took 12 ms", "took 13 ms"}, Codec::kZstd);
  const auto reader = open_index(index_of(segment));
  EXPECT_EQ(fixture::must(reader->open_block(0))->header().plain.bytes, 0U);
  fixture::SearchOracle oracle(segment, reader);
  EXPECT_EQ(oracle.difference(fixture::must(query::Query::parse("13"))), std::nullopt);
  EXPECT_EQ(oracle.matches(), 1U);
}

TEST(KeyFilter, TrustsTheFirstRulesUnlessAJsonMessageWasNotSplit) {
  const auto is_trusted = [](std::uint32_t version, const std::string& message) {
    auto extractor = key_extractor();
    extractor.version = version;
    IndexWriter writer({.key = {}, .extractor = extractor, .memory_bytes_max = 1 << 20});
    CHECK(writer.add(segment_with({message}).batches.front()));
    return has_current_keys(*open_index(Payload(fixture::must(writer.finish()))));
  };
  const std::uint32_t first = (keys_version() & 0xFFFF0000U) | 1U;
  const std::string cut = R"({"text":"\u001b[31mfailed \ud83d"})";
  EXPECT_TRUE(is_trusted(first, R"({"text":"failed"})"));
  EXPECT_FALSE(is_trusted(first, cut));
  EXPECT_TRUE(is_trusted(keys_version(), cut));
}

TEST(KeyFilter, TrustsTheFirstRulesUnlessAFieldMayHaveALoneSurrogate) {
  // One value is listed whole in the dictionary, and many share a template.
  for (const int values : {1, 100}) {
    const auto is_trusted = [values](const std::string& text) {
      auto extractor = key_extractor();
      extractor.version = (keys_version() & 0xFFFF0000U) | 1U;
      IndexWriter writer({.key = {}, .extractor = extractor, .memory_bytes_max = 32 << 20});
      fixture::SegmentBuilder builder;
      for (int i = 0; i < values; ++i) {
        const std::string json = "[" + std::to_string(i) + ",\"" + text + "\"]";
        const fixture::TestRecord record{.value = "done", .headers = {{.key = "a", .value = json}}};
        builder.add_batch(fixture::shard_number(0), fixture::build_batch({&record, 1}));
      }
      const fixture::PlainSegment segment = builder.seal();
      for (const Entry& batch : segment.batches) CHECK(writer.add(batch));
      return has_current_keys(*open_index(Payload(fixture::must(writer.finish()))));
    };
    EXPECT_TRUE(is_trusted(R"(failed\n)"));
    EXPECT_FALSE(is_trusted(R"(\ud83d)"));
    EXPECT_FALSE(is_trusted(R"(\uDEAD)"));
    EXPECT_FALSE(is_trusted(std::string(kTemplateBytesMax, ' ') + R"(\ud83d)"));
  }
}

TEST(IndexWriter, LeavesOutABlockThatDoesNotCompress) {
  Random random(1);
  const Payload index =
      index_of(segment_with({random_bytes(random, 300'000), std::string(300'000, 'x')}));
  EXPECT_LT(index.size(), 10'000U);
  const auto reader = open_index(index);
  ASSERT_EQ(reader->head().runs.size(), 1U);
  EXPECT_EQ(reader->head().runs.front().first, Offset(1));
}

TEST(IndexWriter, StopsAtTheMemoryLimit) {
  constexpr std::size_t kMemoryBytes = 100'000;
  Random random(2);
  std::vector<std::string> messages(200);
  for (std::string& message : messages) message = random_bytes(random, 1000);
  const Payload index = index_of(segment_with(messages), kMemoryBytes);
  EXPECT_LT(index.size(), kMemoryBytes);
  EXPECT_GT(open_index(index)->head().runs.back().end, Offset(20));
}

TEST(ColumnCache, SharesMetadataOnlyBetweenReadersOfTheSameFile) {
  const auto cache = std::make_shared<ColumnCache>(1 << 20);
  const Payload index = index_of(segment_with({"one"}));
  const auto first = open_index(index, cache);
  EXPECT_EQ(cache->bytes(), 0U);
  const auto* const dictionary = fixture::must(open_index(index, cache)->dictionary());
  EXPECT_GT(cache->bytes(), first->memory_bytes());
  EXPECT_EQ(fixture::must(open_index(index, cache)->dictionary()), dictionary);
  EXPECT_NE(fixture::must(open_index(index_of(segment_with({"two"})), cache)->dictionary()),
            dictionary);
}

TEST(ColumnCache, EvictsTheLeastRecentlyUsedFile) {
  const auto metadata = [](std::uint64_t number) {
    return std::make_shared<FileMetadata>(FileHeader{.key = {.low = number}}, Head());
  };
  const std::size_t bytes = metadata(0)->memory_bytes();
  ColumnCache cache(2 * bytes);
  for (const std::uint64_t number : {1U, 2U, 1U, 3U}) cache.insert(metadata(number));
  EXPECT_EQ(cache.bytes(), 2 * bytes);
  EXPECT_NE(cache.find(metadata(1)->header), nullptr);
  EXPECT_EQ(cache.find(metadata(2)->header), nullptr);
}

}  // namespace
}  // namespace lignum::columns::search_index_test
