#include "storage/columns/search/column_search.h"

#include <algorithm>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <iterator>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/block_header.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/columns/search/record_counts.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/query/count_types.h"
#include "storage/query/matching.h"
#include "storage/query/query.h"

namespace lignum::columns {

using query::MatchExtent;

namespace {

bool same_grouping(const CountBy& left, const CountBy& right) {
  const auto members = [](const CountBy& by) {
    return std::tie(by.interval, by.level, by.field, by.second_field, by.of, by.origin);
  };
  return members(left) == members(right);
}

// The columns of some fields in one block.
class ProjectedColumns {
 public:
  // Methods fail as those of BlockReader. The block must outlive the result.
  static Result<ProjectedColumns> open(BlockReader& block, std::span<const std::string> names) {
    ProjectedColumns columns;
    for (const std::string& name : names) {
      TRY_ASSIGN(field, BlockField::open(block, name));
      columns.fields_.push_back(std::move(field));
    }
    columns.values_.resize(names.size());
    for (std::size_t shape = 0; shape < block.header().shapes.size(); ++shape) {
      columns.levels_.push_back(block.shape(shape).level());
    }
    TRY_ASSIGN(shapes, block.row_shapes());
    TRY_ASSIGN(times, block.row_times());
    columns.shapes_ = shapes;
    columns.times_ = times;
    return columns;
  }

  // Sets values() and the attributes. Returns false if only the rebuilt record can tell a value.
  Result<bool> read(std::size_t row, ReadRecord& attributes) {
    for (std::size_t i = 0; i < fields_.size(); ++i) {
      const BlockField::FirstValue first = fields_[i].first_value(row);
      if (!first.is_known) return false;
      values_[i].reset();
      if (!first.value) continue;
      TRY_ASSIGN(text, fields_[i].text(*first.value));
      if (!text) return false;
      values_[i] = text;
    }
    attributes.event_time = times_[row];
    attributes.level = levels_[shapes_[row]];
    return true;
  }
  [[nodiscard]] std::span<const std::optional<std::string_view>> values() const { return values_; }

  // Returns a number that two rows share only if they have the same level and values. Reads no
  // value, so it returns nothing unless the dictionary lists all of them.
  std::optional<std::uint64_t> combination(std::size_t row) {
    std::uint64_t number = shapes_[row];
    for (BlockField& field : fields_) {
      const BlockField::FirstValue first = field.first_value(row);
      if (!first.is_known || (first.value && !first.value->listed)) return std::nullopt;
      const std::uint64_t digit = first.value ? first.value->listed.value_or(0) + 1 : 0;
      if (__builtin_mul_overflow(number, field.listed_values() + 1, &number) ||
          __builtin_add_overflow(number, digit, &number)) {
        return std::nullopt;
      }
    }
    return number;
  }

 private:
  std::vector<BlockField> fields_;
  std::vector<std::optional<std::string_view>> values_;
  // By shape.
  std::vector<std::optional<Level>> levels_;
  std::span<const std::uint32_t> shapes_;
  std::span<const TimeMs> times_;
};

// Counts the rows that repeat the ProjectedColumns::combination() of an earlier row.
class RepeatedRows {
 public:
  struct Row {
    std::size_t row = 0;
    std::uint64_t repeats = 0;
  };

  // Returns false if the combination is absent or not known.
  bool count(std::optional<std::uint64_t> combination) {
    if (!combination) return false;
    const auto found = positions_.find(*combination);
    if (found != positions_.end()) ++rows_[found->second].repeats;
    return found != positions_.end();
  }
  void remember(std::optional<std::uint64_t> combination, std::size_t row) {
    // About 100 KiB.
    constexpr std::size_t kCombinationsMax = 2048;
    if (!combination || rows_.size() == kCombinationsMax) return;
    positions_.emplace(*combination, rows_.size());
    rows_.push_back({.row = row});
  }
  [[nodiscard]] const std::vector<Row>& rows() const { return rows_; }

 private:
  boost::unordered_flat_map<std::uint64_t, std::size_t> positions_;
  std::vector<Row> rows_;
};

}  // namespace

bool has_current_rules(const Head& head) {
  return head.splitter_version == kSplitterVersion && head.keys_version == keys_version();
}

template <class T>
Result<T> ColumnSearch::with_refusal(Result<T> result) {
  std::optional<Error> refusal = std::exchange(refusal_, std::nullopt);
  if (!result && refusal) return std::unexpected(std::move(*refusal));
  return result;
}

ColumnSearch::ColumnSearch(std::shared_ptr<const ColumnReader> reader, query::Query query,
                           MemoryCheck memory)
    : reader_(std::move(reader)),
      query_(std::move(query)),
      memory_(std::move(memory)),
      filter_(*reader_, query_) {}

Result<std::size_t> ColumnSearch::undecided(const Run& run) {
  if (filter_.extent_of(run) != MatchExtent::kUnknown) return 0;
  TRY_ASSIGN(located, open(run));
  TRY(with_refusal(evaluate()));
  const auto of_run = std::span(extents_).subspan(located.first_row, run.end - run.first);
  return static_cast<std::size_t>(std::ranges::count(of_run, MatchExtent::kUnknown));
}

Result<std::vector<Offset>> ColumnSearch::find(const Run& run, const SearchScope& scope) {
  std::vector<Offset> offsets;
  if (extent_of(run, scope) == MatchExtent::kNone) return offsets;
  TRY_ASSIGN(located, open(run));
  TRY_ASSIGN(rows, with_refusal(matching_rows(run, located, scope)));
  offsets.reserve(rows.size());
  for (const std::size_t row : rows) offsets.push_back(run.first + (row - located.first_row));
  return offsets;
}

Result<void> ColumnSearch::read(const Run& run, std::span<const Offset> offsets,
                                FunctionRef<bool(const ReadRecord&)> visit) {
  if (offsets.empty()) return {};
  TRY_ASSIGN(located, open(run));
  for (const Offset offset : offsets) {
    TRY_ASSIGN(record, record_at(run, located, offset));
    if (!visit(record)) break;
  }
  return {};
}

Result<void> ColumnSearch::read(const Run& run, std::span<const Offset> offsets,
                                const Projection& projection,
                                FunctionRef<bool(const ReadRecord&)> visit) {
  if (offsets.empty() || reader_->head().splitter_version != kSplitterVersion) {
    return read(run, offsets, visit);
  }
  TRY_ASSIGN(located, open(run));
  TRY_ASSIGN(columns, with_refusal(ProjectedColumns::open(*block_, projection.names)));
  ReadRecord attributes;
  RepeatedRows repeated;
  for (const Offset offset : offsets) {
    CHECK(offset >= run.first && offset < run.end);
    const std::size_t row = located.first_row + (offset - run.first);
    const auto combination = projection.repeat ? columns.combination(row) : std::nullopt;
    if (repeated.count(combination)) continue;
    Result<bool> known = columns.read(row, attributes);
    if (!known) return std::unexpected(with_refusal(std::move(known)).error());
    if (*known && projection.accept(attributes, columns.values())) {
      repeated.remember(combination, row);
      continue;
    }
    TRY_ASSIGN(record, record_at(run, located, offset));
    if (!visit(record)) return {};
  }
  if (!projection.repeat) return {};
  for (const auto& [row, repeats] : repeated.rows()) {
    if (repeats == 0) continue;
    TRY(with_refusal(columns.read(row, attributes)));
    if (!(*projection.repeat)(attributes, columns.values(), repeats)) break;
  }
  return {};
}

Result<ReadRecord> ColumnSearch::record_at(const Run& run, const RunRows& located, Offset offset) {
  CHECK(offset >= run.first && offset < run.end);
  TRY_ASSIGN(rebuilt, with_refusal(block_->record(located.first_row + (offset - run.first))));
  ReadRecord record = as_read_record(*rebuilt, fields_);
  record.stream_id = run.shard.stream;
  record.shard = run.shard.shard;
  record.offset = offset;
  const auto after = std::ranges::upper_bound(located.batches, offset, {}, &BlockBatch::base);
  record.append_time = std::prev(after)->append_time;
  return record;
}

Result<ColumnSearch::Excerpt> ColumnSearch::excerpt(const Run& run,
                                                    std::span<const Offset> offsets) {
  const Offset first = offsets.front();
  CHECK(first >= run.first && first < run.end);
  TRY_ASSIGN(located, open(run));
  const BlockBatch& batch =
      *std::prev(std::ranges::upper_bound(located.batches, first, {}, &BlockBatch::base));
  EntryHeader header{.kind = EntryKind::kBatch,
                     .shard = run.shard,
                     .base_offset = first,
                     .append_time = batch.append_time,
                     .event_time_min = std::numeric_limits<TimeMs>::max(),
                     .event_time_max = std::numeric_limits<TimeMs>::min()};
  BatchBuilder builder({.record_bytes_max = kBatchBytesMax});
  for (const Offset offset : offsets) {
    if (offset >= batch.base + batch.rows) break;
    while (first + builder.record_count() < offset) TRY(builder.add_placeholder());
    TRY_ASSIGN(record, with_refusal(block_->record(batch.first_row + (offset - batch.base))));
    TRY(builder.add({.timestamp = record->timestamp,
                     .key = record->key,
                     .value = record->value,
                     .headers = record->headers}));
    header.level_mask |= level_bit(record->level());
    header.event_time_min = std::min(header.event_time_min, record->timestamp);
    header.event_time_max = std::max(header.event_time_max, record->timestamp);
  }
  header.record_count = builder.record_count();
  TRY_ASSIGN(bytes, builder.build(std::nullopt, Codec::kNone));
  store_be<std::uint64_t>(bytes, 0, first.value());
  header.payload_bytes = static_cast<std::uint32_t>(bytes.size());
  header.payload_crc = crc32c(bytes);
  return Excerpt{.batch = {.header = header, .payload = Payload(std::move(bytes))},
                 .end = batch.base + batch.rows};
}

Result<Counts> ColumnSearch::count(const Run& run, const CountBy& by, const SearchScope& scope) {
  const MatchExtent extent = extent_of(run, scope);
  if (extent == MatchExtent::kNone) return Counts();
  if (extent == MatchExtent::kAll) {
    // The precomputed counts are derived data, so the block stands in if they cannot be read.
    auto counts = count_from_directory(*reader_, run, by);
    if (!counts) stats_.skipped_corruption = true;
    if (auto found = std::move(counts).value_or(std::nullopt)) return std::move(*found);
  }
  TRY_ASSIGN(located, open(run));
  TRY_ASSIGN(rows, with_refusal(matching_rows(run, located, scope)));
  if (rows.empty()) return Counts();
  if (!counter_ || !same_grouping(counter_->by(), by)) counter_.emplace(*reader_, *block_, by);
  return with_refusal(counter_->count(rows));
}

SearchStats ColumnSearch::stats() const {
  SearchStats stats = stats_;
  if (block_) stats.decoded_bytes += block_->decoded_bytes();
  if (filter_.keys().corrupt()) stats.skipped_corruption = true;
  return stats;
}

void ColumnSearch::restart(MemoryCheck memory) {
  close_block();
  stats_ = {};
  memory_ = std::move(memory);
  memory_granted_ = 0;
}

std::size_t ColumnSearch::retained_bytes() const {
  return sizeof *this + reader_->memory_bytes() + filter_.memory_bytes();
}

void ColumnSearch::close_block() {
  stats_ = stats();
  counter_.reset();
  extents_ = {};
  block_.reset();
}

MatchExtent ColumnSearch::extent_of(const Run& run, const SearchScope& scope) {
  const std::vector<Run>& runs = reader_->head().runs;
  CHECK(std::greater_equal()(&run, runs.data()) && std::less()(&run, runs.data() + runs.size()));
  CHECK(run.searchable);
  if (run.end <= scope.from || run.first >= scope.below || run.last_append < scope.since ||
      run.first_append >= scope.until || (run.levels & scope.level_mask) == 0) {
    return MatchExtent::kNone;
  }
  const bool within = run.first >= scope.from && run.end <= scope.below &&
                      run.first_append >= scope.since && run.last_append < scope.until &&
                      (run.levels & ~scope.level_mask) == 0;
  return std::min(filter_.extent_of(run), within ? MatchExtent::kAll : MatchExtent::kUnknown);
}

Result<ColumnSearch::RunRows> ColumnSearch::open(const Run& run) {
  if (!block_ || block_number_ != run.block) {
    close_block();
    TRY_ASSIGN(opened, reader_->open_block(run.block));
    block_ = std::move(opened);
    block_number_ = run.block;
    ++stats_.blocks_opened;
    metadata_bytes_ = reader_->memory_bytes();
    block_->budget().set_check([this](std::size_t total) {
      Result<void> checked = check_memory(total);
      if (!checked) refusal_ = std::move(checked).error();
      return !refusal_;
    });
  }
  const BlockHeader& header = block_->header();
  const std::size_t first = header.lower_bound(run.shard, run.first);
  const auto batches =
      std::span(header.batches).subspan(first, header.lower_bound(run.shard, run.end) - first);
  Offset end = run.first;
  for (const BlockBatch& batch : batches) {
    if (batch.base != end) return corrupt("run");
    end = end + batch.rows;
  }
  if (end != run.end) return corrupt("run");
  return RunRows{.batches = batches, .first_row = batches.front().first_row};
}

Result<void> ColumnSearch::evaluate() {
  if (!extents_.empty()) return {};
  TRY_ASSIGN(extents, filter_.extents_of(*block_, block_number_));
  extents_ = std::move(extents);
  return {};
}

Result<std::vector<std::uint32_t>> ColumnSearch::matching_rows(const Run& run,
                                                               const RunRows& located,
                                                               const SearchScope& scope) {
  const bool all_match = filter_.extent_of(run) == MatchExtent::kAll;
  if (!all_match) TRY(evaluate());
  const bool all_levels = (run.levels & ~scope.level_mask) == 0;
  TRY_ASSIGN(shapes, all_levels ? std::span<const std::uint32_t>() : block_->row_shapes());
  const auto has_level = [&](std::size_t row) {
    return all_levels || (level_bit(block_->shape(shapes[row]).level()) & scope.level_mask) != 0;
  };
  std::vector<std::uint32_t> rows;
  for (const BlockBatch& batch : located.batches) {
    if (batch.append_time < scope.since || batch.append_time >= scope.until) continue;
    const auto row_of = [&batch](Offset offset) {
      return batch.first_row +
             (std::clamp(offset, batch.base, batch.base + batch.rows) - batch.base);
    };
    for (std::size_t row = row_of(scope.from), end = row_of(scope.below); row < end; ++row) {
      const MatchExtent extent = all_match ? MatchExtent::kAll : extents_[row];
      if (extent == MatchExtent::kNone || !has_level(row)) continue;
      TRY_ASSIGN(matched, extent == MatchExtent::kAll ? Result<bool>(true) : matches(row));
      if (matched) rows.push_back(static_cast<std::uint32_t>(row));
    }
  }
  return rows;
}

Result<bool> ColumnSearch::matches(std::size_t row) {
  TRY_ASSIGN(rebuilt, block_->record(row));
  const ReadRecord record = as_read_record(*rebuilt, fields_);
  if (memory_) TRY(check_memory(block_->decoded_bytes() + query::matching_bytes(record)));
  ++stats_.records_examined;
  return query_.matches(record);
}

Result<void> ColumnSearch::check_memory(std::size_t bytes) {
  if (bytes > kBlockMemoryBytesMax)
    return fail(Errc::kTooLarge, "column file: the search of a block needs too much memory");
  bytes += metadata_bytes_;
  if (!memory_ || bytes <= memory_granted_) return {};
  TRY(memory_(bytes + bytes / 4));
  memory_granted_ = bytes + bytes / 4;
  return {};
}

}  // namespace lignum::columns
