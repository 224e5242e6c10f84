// Measures a column file: its size, and the CPU time to write it, to read the segment back, and to
// count the matches of queries. Counts are compared with a scan of the plain segment.
//
//     columns_bench LOG_FILE QUERY...
//
// Each line of the file becomes a record, until one segment of one shard is full. All files are in
// memory, and each search opens them again.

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
#include "storage/columns/column_cache.h"
#include "storage/columns/column_file.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/index_writer.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/read_only_file.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/column_search.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_reader.h"
#include "storage/log/segment_preallocator.h"
#include "storage/query/prefilter.h"
#include "storage/query/query.h"
#include "tests/storage/columns/segment_builder.h"

namespace lignum::columns {
namespace {

using fixture::must;
using fixture::PlainSegment;

constexpr std::size_t kSegmentBytes = std::size_t{64} << 20;
// As on a node with the default memory limit.
constexpr std::size_t kCacheBytes = std::size_t{32} << 20;
constexpr std::size_t kReadBytes = std::size_t{1} << 20;
constexpr int kSearchRounds = 3;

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

struct Mix {
  std::uint32_t shards = 1;
  std::size_t batch_records = 200;
};

PlainSegment segment_of(const char* path, const Mix& mix) {
  std::ifstream in(path);
  fixture::SegmentBuilder builder;
  std::vector<fixture::TestRecord> batch;
  std::uint32_t batches = 0;
  TimeMs time = fixture::TestRecord().time;
  for (std::string line; builder.bytes() < kSegmentBytes && std::getline(in, line);) {
    batch.push_back({.time = ++time, .value = line});
    if (batch.size() < mix.batch_records) continue;
    builder.add_records(fixture::shard_number(batches++ % mix.shards), std::exchange(batch, {}));
  }
  if (!batch.empty()) builder.add_records(fixture::shard_number(0), batch);
  return builder.seal();
}

struct Files {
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

// Reads the frames as a node does, opening the file again for each MiB. Returns MiB per CPU second.
double read_speed(const Payload& stored, std::span<const FileRange> frames) {
  const auto cache = std::make_shared<ColumnCache>(kCacheBytes);
  std::uint64_t total = 0;
  const double ms = cpu_ms([&] {
    for (auto frame = frames.begin(); frame != frames.end();) {
      const ColumnFile file(must(ColumnReader::open(std::make_unique<MemoryFile>(stored), cache)));
      for (const std::uint64_t end = total + kReadBytes; frame != frames.end() && total < end;
           ++frame) {
        total += must(read_range(file, *frame)).size();
      }
    }
  });
  return static_cast<double>(total) / kReadBytes / ms * 1000;
}

void print_reads(const char* path) {
  fmt::print("\n{:>6}{:>16}{:>8}{:>16}{:>16}{:>12}\n", "shards", "records/batch", "KiB",
             "log order MiB/s", "by shard MiB/s", "footer ms");
  for (const Mix mix :
       {Mix(), Mix{.shards = 50, .batch_records = 20}, Mix{.shards = 50, .batch_records = 1}}) {
    const PlainSegment segment = segment_of(path, mix);
    const Payload stored(fixture::convert(segment));
    std::vector<FileRange> in_order;
    for (const auto& entry : segment.index.entries()) {
      in_order.push_back({.position = entry.position, .bytes = entry.bytes});
    }
    std::vector<FileRange> by_shard;
    for (const auto& [shard, batches] : segment.index.shards()) {
      for (const auto& batch : batches) {
        by_shard.push_back({.position = batch.position, .bytes = batch.bytes});
      }
    }
    const double footer_ms = cpu_ms([&] {
      CHECK(must(ColumnReader::open(std::make_unique<MemoryFile>(stored)))->compute_footer());
    });
    fmt::print("{:>6}{:>16}{:>8}{:>16.0f}{:>16.0f}{:>12.1f}\n", mix.shards, mix.batch_records,
               stored.size() >> 10U, read_speed(stored, in_order), read_speed(stored, by_shard),
               footer_ms);
  }
}

std::uint64_t count_in_segment(const PlainSegment& segment, const query::Query& query) {
  std::uint64_t found = 0;
  std::vector<FieldView> fields;
  for (const Entry& batch : segment.batches) {
    BatchReader reader = must(BatchReader::open(batch.payload.bytes()));
    query::Prefilter prefilter(query.root(), reader.remaining());
    if (!prefilter.may_match(reader.remaining())) continue;
    while (true) {
      reader.skip_until([&](Bytes record) { return prefilter.may_match(record); });
      const RecordView* const record = must(reader.next());
      if (record == nullptr) break;
      if (query.matches(as_read_record(*record, fields))) ++found;
    }
  }
  return found;
}

void compare(const PlainSegment& segment, const Files& files, const query::Query& query) {
  std::uint64_t expected = 0;
  const double segment_ms =
      cpu_ms([&] { expected = count_in_segment(segment, query); }, kSearchRounds);
  SearchStats stats;
  const auto count_in_columns = [&] {
    const auto reader = must(ColumnReader::open(std::make_unique<MemoryFile>(files.columns)));
    ColumnSearch search(reader, query);
    std::uint64_t found = 0;
    for (const Run& run : reader->head().runs) {
      const ScopedRun part{.run = &run};
      found += must(search.select({&part, 1})).rows.size();
    }
    CHECK(found == expected);
    stats = search.stats();
  };
  const double columns_ms = cpu_ms(count_in_columns, kSearchRounds);
  fmt::print("{:<40}{:>9}{:>12.1f}{:>12.1f}{:>9}\n", query.text(), expected, segment_ms, columns_ms,
             stats.records_rebuilt);
}

}  // namespace
}  // namespace lignum::columns

int main(int argc, char** argv) {
  namespace columns = lignum::columns;
  const std::span arguments(argv, static_cast<std::size_t>(argc));
  if (arguments.size() < 2) lignum::check_failed("usage: columns_bench LOG_FILE QUERY...");
  const auto segment = columns::segment_of(arguments[1], {});
  const auto files = columns::write_files(segment);
  columns::print_reads(arguments[1]);
  fmt::print("\n{:<40}{:>9}{:>12}{:>12}{:>9}\n", "query", "matches", "segment ms", "columns ms",
             "rebuilt");
  for (const char* const text : arguments.subspan(2)) {
    columns::compare(segment, files, columns::must(lignum::query::Query::parse(text)));
  }
}
