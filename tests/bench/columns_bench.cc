// Compares a column file with a compressed segment, which is scanned: their size, the CPU time
// to write them, and the CPU time to count the matches of queries. The counts must agree.
//
//     columns_bench LOG_FILE QUERY...
//
// Each line of the file becomes a record, until one segment of one shard is full. All files are in
// memory, and each search opens them again. See docs/design/0037-columns.md for results.

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <ctime>
#include <fstream>
#include <limits>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/search/filter_and_count.h"
#include "storage/columns/column_file.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/index_writer.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/read_only_file.h"
#include "storage/columns/search/column_search.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/io/file.h"
#include "storage/log/compressed_segment_file.h"
#include "storage/log/segment_index.h"
#include "storage/log/segment_preallocator.h"
#include "storage/query/count_types.h"
#include "storage/query/query.h"
#include "tests/storage/columns/segment_builder.h"

namespace lignum::columns {
namespace {

using fixture::must;
using fixture::PlainSegment;

constexpr std::size_t kSegmentBytes = std::size_t{64} << 20;
constexpr std::size_t kBatchRecords = 200;
constexpr int kSearchRounds = 3;

// Collects what is written to it.
class OutputFile final : public storage::File {
 public:
  Result<void> write_at(std::uint64_t position, Bytes data) override {
    bytes.resize(std::max<std::size_t>(bytes.size(), position + data.size()));
    std::ranges::copy(data, std::span(bytes).subspan(position).begin());
    return {};
  }
  Result<std::size_t> read_at(std::uint64_t /*position*/,
                              std::span<std::byte> /*out*/) const override {
    return fail(Errc::kUnsupported, "the file is write-only");
  }
  Result<std::uint64_t> size() const override { return bytes.size(); }
  Result<void> sync() override { return {}; }
  Result<void> resize(std::uint64_t size) override {
    bytes.resize(size);
    return {};
  }
  [[nodiscard]] bool direct() const override { return false; }

  std::vector<std::byte> bytes;
};

// Returns the CPU time of the fastest round.
double cpu_ms(FunctionRef<void()> work, int rounds = 1) {
  std::clock_t best = std::numeric_limits<std::clock_t>::max();
  for (int round = 0; round < rounds; ++round) {
    const std::clock_t begin = std::clock();
    work();
    best = std::min(best, std::clock() - begin);
  }
  return 1000.0 * static_cast<double>(best) / CLOCKS_PER_SEC;
}

PlainSegment segment_of(const char* path) {
  std::ifstream in(path);
  fixture::SegmentBuilder builder;
  std::vector<fixture::TestRecord> batch;
  TimeMs time = fixture::TestRecord().time;
  for (std::string line; builder.bytes() < kSegmentBytes && std::getline(in, line);) {
    batch.push_back({.time = ++time, .value = line});
    if (batch.size() < kBatchRecords) continue;
    builder.add_records(fixture::shard_number(0), std::exchange(batch, {}));
  }
  if (!batch.empty()) builder.add_records(fixture::shard_number(0), batch);
  return builder.seal();
}

std::uint64_t total_of(const Counts& counts) {
  std::uint64_t total = 0;
  for (const auto& [group, records] : counts.records) total += records;
  return total;
}

struct Files {
  Payload compressed;
  Payload search_index;
  Payload columns;
};

Files write_files(const PlainSegment& segment) {
  const auto proceed = [] { return Result<void>(); };
  const MemoryFile plain(segment.bytes);
  const auto print = [](const char* name, const Payload& file, double ms) {
    fmt::print("{:<44}{:>10} KiB{:>8.0f} ms\n", name, file.size() >> 10U, ms);
  };
  Files files;
  print("plain segment", segment.bytes, 0);
  const double compress_ms = cpu_ms([&] {
    OutputFile out;
    CHECK(storage::CompressedSegmentFile::compress_segment(plain, segment.index, out, proceed));
    files.compressed = Payload(std::move(out.bytes));
  });
  print("compressed segment", files.compressed, compress_ms);
  const double index_ms = cpu_ms([&] {
    IndexWriter writer({.key = {},
                        .extractor = key_extractor(),
                        .memory_bytes_max = storage::kSearchIndexMemoryBytes});
    for (const Entry& batch : segment.batches) CHECK(writer.add(batch));
    files.search_index = Payload(must(writer.finish()));
  });
  print("column file, as a search index", files.search_index, index_ms);
  const double columns_ms = cpu_ms([&] { files.columns = Payload(fixture::convert(segment)); });
  print("column file", files.columns, columns_ms);
  const double rebuild_ms = cpu_ms([&] {
    const ColumnFile file(must(ColumnReader::open(std::make_unique<MemoryFile>(files.columns))));
    CHECK(verify_column_file(file, plain, proceed));
  });
  print("plain segment, rebuilt from the column file", segment.bytes, rebuild_ms);
  return files;
}

std::uint64_t count_in_segment(const PlainSegment& segment, const Files& files,
                               const query::Query& query) {
  const ShardKey shard = fixture::shard_number(0);
  const auto file = must(storage::CompressedSegmentFile::wrap_if_compressed(
      std::make_unique<MemoryFile>(files.compressed)));
  server::RecordCounter counter(query, {});
  for (std::size_t i = 0; i < segment.batches.size(); ++i) {
    const storage::ShardEntry& batch = segment.index.shards().at(shard)[i];
    // The entry is already in memory; this read only adds the cost of decompressing it.
    CHECK(read_range(*file, {.position = batch.position, .bytes = batch.bytes}));
    CHECK(!counter.collect(segment.batches[i]).wanted);
  }
  return total_of(counter.counts());
}

void compare(const PlainSegment& segment, const Files& files, const query::Query& query) {
  std::uint64_t expected = 0;
  const double segment_ms =
      cpu_ms([&] { expected = count_in_segment(segment, files, query); }, kSearchRounds);
  SearchStats stats;
  const auto count_in_columns = [&] {
    const auto reader = must(ColumnReader::open(std::make_unique<MemoryFile>(files.columns)));
    ColumnSearch search(reader, query);
    std::uint64_t found = 0;
    for (const Run& run : reader->head().runs) found += total_of(must(search.count(run, {})));
    CHECK(found == expected);
    stats = search.stats();
  };
  const double columns_ms = cpu_ms(count_in_columns, kSearchRounds);
  fmt::print("{:<40}{:>9}{:>12.1f}{:>12.1f}{:>9}\n", query.text(), expected, segment_ms, columns_ms,
             stats.records_examined);
}

}  // namespace
}  // namespace lignum::columns

int main(int argc, char** argv) {
  namespace columns = lignum::columns;
  const std::span arguments(argv, static_cast<std::size_t>(argc));
  if (arguments.size() < 2) lignum::check_failed("usage: columns_bench LOG_FILE QUERY...");
  const auto segment = columns::segment_of(arguments[1]);
  const auto files = columns::write_files(segment);
  fmt::print("\n{:<40}{:>9}{:>12}{:>12}{:>9}\n", "query", "matches", "segment ms", "columns ms",
             "rebuilt");
  for (const char* const text : arguments.subspan(2)) {
    columns::compare(segment, files, columns::must(lignum::query::Query::parse(text)));
  }
}
