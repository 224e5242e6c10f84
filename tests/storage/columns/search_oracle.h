#pragma once

// Compares searches of a column file with the query's matcher on the plain records. Shared by the
// tests and the fuzz target.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/column_search.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_batch_reader.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/query.h"
#include "tests/storage/columns/segment_builder.h"

namespace lignum::columns::fixture {

inline void add_counts(const Counts& more, Counts& counts) {
  for (const auto& [group, records] : more.records) counts.records[group] += records;
  for (const auto& [group, numbers] : more.numbers) {
    query::add_numbers(counts.numbers[group], numbers);
  }
  for (const std::string& name : more.other_fields) counts.other_fields.insert(name);
}

// Ignores the sums, which depend on the order of the additions.
inline bool same_counts(const Counts& left, const Counts& right) {
  const auto distributions = [](const Counts& counts) {
    std::map<RecordGroup, std::map<double, std::uint64_t>> by_group;
    for (const auto& [group, numbers] : counts.numbers) by_group[group] = numbers.rounded;
    return by_group;
  };
  const bool names_complete = left.other_fields.size() < query::kOtherFieldsMax;
  return left.records == right.records && distributions(left) == distributions(right) &&
         (!names_complete || left.other_fields == right.other_fields);
}

inline constexpr std::size_t kAnyBytes = std::numeric_limits<std::size_t>::max();

inline std::string_view stream_of(ShardKey shard) {
  return (shard.stream.value() + shard.shard.value()) % 2 == 0 ? "app" : "db";
}

// Returns the searchable runs of each block.
inline std::map<std::uint32_t, std::vector<ScopedRun>> runs_by_block(
    const ColumnReader& reader, const SearchScope& scope = {}) {
  std::map<std::uint32_t, std::vector<ScopedRun>> blocks;
  for (const Run& run : reader.head().runs) {
    if (run.searchable)
      blocks[run.block].push_back({.run = &run, .scope = scope, .stream = stream_of(run.shard)});
  }
  return blocks;
}

// Returns the offsets of the matches in one run.
inline Result<std::vector<Offset>> find_offsets(ColumnSearch& search, const Run& run) {
  const ScopedRun part{.run = &run};
  TRY_ASSIGN(found, search.select({&part, 1}));
  std::vector<Offset> offsets(found.rows.size());
  if (offsets.empty()) return offsets;
  TRY_ASSIGN(positions, found.block->positions(found.rows));
  std::ranges::transform(positions, offsets.begin(), &query::RowPosition::offset);
  return offsets;
}

// Adds the matches of one block to the sink, as a node does.
inline Result<void> scan_block(ColumnSearch& search, std::span<const ScopedRun> parts,
                               query::Sink& sink) {
  std::vector<ScopedRun> rest;
  for (const ScopedRun& part : parts) {
    TRY_ASSIGN(counted, search.add_counted(part, sink, kAnyBytes));
    if (!counted) rest.push_back(part);
  }
  TRY_ASSIGN(found, search.select(rest));
  return found.rows.empty() ? Result<void>() : sink.add(*found.block, found.rows, kAnyBytes);
}

class SearchOracle {
 public:
  SearchOracle(const PlainSegment& segment, std::shared_ptr<const ColumnReader> reader)
      : reader_(std::move(reader)) {
    for (const Entry& batch : segment.batches) {
      auto records = BatchReader::open(batch.payload.bytes());
      if (!records) continue;
      Batch& kept = batches_.emplace_back(batch.payload, std::move(*records));
      for (auto next = kept.reader.next(); next && *next != nullptr; next = kept.reader.next()) {
        ReadRecord record = as_read_record(**next, kept.fields.emplace_back());
        record.append_time = batch.header.append_time;
        record.stream = stream_of(batch.header.shard);
        record.stream_id = batch.header.shard.stream;
        record.shard = batch.header.shard.shard;
        records_.emplace(std::pair(batch.header.shard, record.offset), record);
      }
    }
  }

  // Returns a description of the first difference, or nothing. Counts only if `by` is set.
  [[nodiscard]] std::optional<std::string> difference(const query::Query& query,
                                                      const SearchScope& scope = {},
                                                      const std::optional<CountBy>& by = {}) {
    ColumnSearch search(reader_, query);
    for (const auto& [block, parts] : runs_by_block(*reader_, scope)) {
      const std::vector<ReadRecord> expected = matching(query, parts);
      matches_ += expected.size();
      if (auto found = difference_in(must(search.select(parts)), expected)) return found;
      if (!by) continue;
      Counts counts;
      for (const ReadRecord& each : expected) add_counts(query::count_record(*by, each), counts);
      query::CountSink sink(*by);
      if (!scan_block(search, parts, sink) || !same_counts(counts, sink.state()))
        return "the counts by '" + by->field + "' differ";
    }
    last_stats_ = search.stats();
    return std::nullopt;
  }

  // Returns the rows of a mergeable pipeline, with one job for each block. The jobs read the
  // columns, or else the plain records.
  enum class Input : std::uint8_t { kColumns, kRecords };
  [[nodiscard]] Result<std::vector<std::string>> rows_of(const query::Pipeline& pipeline,
                                                         Input input) const {
    query::PipelineExecutor client(pipeline, {});
    for (const auto& [block, parts] : runs_by_block(*reader_)) {
      query::PipelineExecutor node(pipeline, {});
      if (input == Input::kColumns) {
        ColumnSearch search(reader_, pipeline.filter());
        TRY(scan_block(search, parts, node));
      } else {
        for (const ReadRecord& each : matching(pipeline.filter(), parts)) TRY(node.add(each));
        TRY(node.flush());
      }
      TRY(client.add_counts(node.state()));
    }
    TRY(client.finish());
    std::vector<std::string> rows;
    for (auto row = must(client.next()); row; row = must(client.next()))
      rows.push_back(describe(*row));
    return rows;
  }

  // Applies the matcher to the plain records.
  [[nodiscard]] std::vector<ReadRecord> matching(const query::Query& query,
                                                 std::span<const ScopedRun> parts) const {
    std::vector<ReadRecord> found;
    for (const ScopedRun& part : parts) {
      for (Offset offset = part.run->first; offset < part.run->end; offset = offset.next()) {
        const ReadRecord& each = record(part.run->shard, offset);
        if (in_scope(each, part.scope) && query.matches(each)) found.push_back(each);
      }
    }
    return found;
  }

  [[nodiscard]] const ReadRecord& record(ShardKey shard, Offset offset) const {
    return records_.at({shard, offset});
  }
  // Of all calls of difference().
  [[nodiscard]] std::size_t matches() const { return matches_; }
  [[nodiscard]] const SearchStats& last_stats() const { return last_stats_; }

  static std::string describe(const ReadRecord& record) {
    std::string text = record.null_value ? "null" : "[" + std::string(text_of(record.value)) + "]";
    if (record.key) text += " key [" + std::string(text_of(*record.key)) + "]";
    for (const FieldView& field : record.fields) {
      text += " " + std::string(field.name) + "=[" + std::string(field.value) + "]";
    }
    return text;
  }

 private:
  // Owns what the records point to.
  struct Batch {
    Batch(Payload bytes, BatchReader opened)
        : payload(std::move(bytes)), reader(std::move(opened)) {}
    Payload payload;
    BatchReader reader;
    std::vector<std::vector<FieldView>> fields;
  };

  [[nodiscard]] std::optional<std::string> difference_in(
      const ColumnSearch::Matches& found, std::span<const ReadRecord> expected) const {
    const auto place = [](const auto& row) {
      return std::tuple(row.stream_id, row.shard, row.offset);
    };
    const auto positions = found.rows.empty() ? std::span<const query::RowPosition>()
                                              : must(found.block->positions(found.rows));
    const auto [missed, extra] = std::ranges::mismatch(expected, positions, {}, place, place);
    if (missed != expected.end() && (extra == positions.end() || place(*missed) < place(*extra)))
      return "missed " + describe(*missed);
    if (extra == positions.end()) return std::nullopt;
    return "wrongly found " +
           describe(record({.stream = extra->stream_id, .shard = extra->shard}, extra->offset));
  }

  static bool in_scope(const ReadRecord& record, const SearchScope& scope) {
    return (level_bit(record.level) & scope.level_mask) != 0 && record.offset >= scope.from &&
           record.offset < scope.below && record.append_time >= scope.since &&
           record.append_time < scope.until;
  }

  std::shared_ptr<const ColumnReader> reader_;
  std::vector<Batch> batches_;
  std::map<std::pair<ShardKey, Offset>, ReadRecord> records_;
  std::size_t matches_ = 0;
  SearchStats last_stats_;
};

}  // namespace lignum::columns::fixture
