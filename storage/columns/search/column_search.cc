#include "storage/columns/search/column_search.h"

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/block_header.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/run_counts.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/block_values.h"
#include "storage/columns/search/column_rows.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/columns/search/run_values.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/sink.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/query.h"

namespace lignum::columns {

using query::MatchExtent;

namespace {

// Makes up records that stand for all records of a run, from its precomputed counts.
class CountedRecords {
 public:
  // `model` has what the records share.
  CountedRecords(const Dictionary& dictionary, const ReadRecord& model, query::RecordRows& rows)
      : dictionary_(dictionary), model_(model), rows_(rows) {}

  // Both return false if the counts do not suffice.
  Result<bool> add_levels(const RunCounts& counts) {
    ReadRecord record = model_;
    for (const CodeCount& level : counts.levels) {
      record.level = level.code == 0 ? std::nullopt : std::optional(static_cast<Level>(level.code));
      TRY(rows_.borrow(record, level.count));
    }
    return !counts.levels.empty();
  }

  Result<bool> add_values(const RunValues::Found& found, std::string_view name) {
    // The record that stands for a count cannot have a member as its message.
    if (query::is_msg(name) && found.source.reading != Reading::kText) return false;
    for (const CodeCount& shape : found.without_value)
      TRY(add_without_value(dictionary_.shapes[shape.code], shape.count));
    for (const CodeCount& value : found.values) TRY(add_value(name, found.source, value));
    return true;
  }

 private:
  // A count reports the names of the other fields of such records.
  Result<void> add_without_value(const Shape& shape, std::uint64_t count) {
    std::vector<FieldView> fields;
    for (const Slot& slot : dictionary_.slots_of(shape)) {
      if (is_field(slot.kind)) fields.push_back({.name = field_name_of(slot), .value = {}});
    }
    ReadRecord record = model_;
    record.fields = fields;
    return rows_.borrow(record, count);
  }

  Result<void> add_value(std::string_view name, const FieldSource& source,
                         const CodeCount& counted) {
    const Slot& slot = *source.slot;
    Result<std::string_view> copied;
    any_value(source, dictionary_.columns[slot.column].templates[counted.code].text,
              [&](std::string_view value) {
                copied = rows_.arena().copy(value);
                return true;
              });
    TRY_ASSIGN(value, std::move(copied));
    // A label is found by the name that it is derived from.
    const bool has_label = is_field(slot.kind) || name.starts_with(query::kLabelPrefix);
    const FieldView field{.name = has_label ? field_name_of(slot) : name, .value = value};
    ReadRecord record = model_;
    record.fields = {&field, 1};
    if (is_whole_message(slot.kind)) record.value = bytes_of(value);
    return rows_.borrow(record, counted.count);
  }

  const Dictionary& dictionary_;
  const ReadRecord& model_;
  query::RecordRows& rows_;
};

// Returns false if the directory and the precomputed counts lack what is wanted.
Result<bool> make_counted_rows(RunValues& run_values, BlockValues& values, const ScopedRun& part,
                               const query::CountedRows& wanted, query::RecordRows& rows) {
  const Run& run = *part.run;
  ReadRecord model{.stream = part.stream,
                   .stream_id = run.shard.stream,
                   .shard = part.shard.value_or(run.shard.shard),
                   .event_time = run.earliest};
  const bool levels_differ = wanted.level && !std::has_single_bit(run.levels);
  if (wanted.level && !levels_differ && run.levels != level_bit(std::nullopt)) {
    model.level = static_cast<Level>(std::countr_zero(run.levels));
  }
  if (!levels_differ && !wanted.field && wanted.unless_field.empty()) {
    TRY(rows.borrow(model, run.end - run.first));
    return true;
  }
  if (levels_differ && wanted.field) return false;
  TRY_ASSIGN(counts, run_values.counts_of(run));
  const Dictionary& dictionary = values.dictionary();
  const auto is_excepted = [&](const CodeCount& shape) {
    return std::ranges::count(dictionary.slots_of(dictionary.shapes[shape.code]),
                              wanted.unless_field, &Slot::name) > 0;
  };
  if (!wanted.unless_field.empty() &&
      (counts->shapes.empty()
           ? std::ranges::count(dictionary.slots, wanted.unless_field, &Slot::name) > 0
           : std::ranges::any_of(counts->shapes, is_excepted))) {
    return false;
  }
  CountedRecords records(dictionary, model, rows);
  if (!wanted.field) return records.add_levels(*counts);
  TRY_ASSIGN(found, run_values.find(run, *wanted.field));
  if (!found) return false;
  // The rows borrow the name, and outlive `wanted`.
  TRY_ASSIGN(name, rows.arena().copy(*wanted.field));
  return records.add_values(*found, name);
}

}  // namespace

bool has_current_rules(const ColumnReader& reader) {
  return reader.head().splitter_version == kSplitterVersion && has_current_keys(reader);
}

ColumnSearch::ColumnSearch(std::shared_ptr<const ColumnReader> reader, query::Query query,
                           MemoryCheck memory, CopyableFunction<bool()> is_overdue)
    : reader_(std::move(reader)),
      query_(std::move(query)),
      rows_(std::make_unique<ColumnRows>(*reader_, std::move(memory), std::move(is_overdue))) {}

ColumnSearch::~ColumnSearch() = default;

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
  return std::min(rows_->block_filter().extent_of(query_.root(), run),
                  within ? MatchExtent::kAll : MatchExtent::kUnknown);
}

bool ColumnSearch::count(const ScopedRun& part, const query::Sink& sink, query::RecordRows& rows) {
  if (extent_of(*part.run, part.scope) != MatchExtent::kAll) return false;
  const auto wanted = sink.counted_rows(part.run->earliest, part.run->latest);
  if (!wanted) return false;
  // The precomputed counts are derived data, so the block stands in if they cannot be read.
  return make_counted_rows(rows_->block_filter().run_values(), rows_->values(), part, *wanted, rows)
      .value_or(false);
}

bool ColumnSearch::has_counts(const ScopedRun& part, const query::Sink& sink) {
  rows_->arena().reset();
  query::RecordRows rows(rows_->arena());
  return count(part, sink, rows);
}

Result<bool> ColumnSearch::add_counted(const ScopedRun& part, query::Sink& sink,
                                       std::size_t bytes_max) {
  rows_->arena().reset();
  query::RecordRows rows(rows_->arena());
  if (!count(part, sink, rows)) return false;
  TRY(sink.add(rows, rows.rows(), bytes_max));
  return true;
}

Result<ColumnSearch::Matches> ColumnSearch::select(std::span<const ScopedRun> parts) {
  std::vector<ScopedRun> possible;
  for (const ScopedRun& part : parts) {
    if (extent_of(*part.run, part.scope) == MatchExtent::kNone) continue;
    CHECK(possible.empty() || possible.back().run < part.run);
    possible.push_back(part);
  }
  if (possible.empty()) return Matches();
  TRY_ASSIGN(in_scope, rows_->open(possible));
  rows_examined_ += in_scope.size();
  TRY_ASSIGN(matching, rows_->filter(query_.root(), in_scope));
  return Matches{.block = rows_.get(), .rows = matching};
}

Result<ColumnSearch::Excerpt> ColumnSearch::excerpt(const Run& run,
                                                    std::span<const Offset> offsets) {
  const Offset first = offsets.front();
  CHECK(first >= run.first && first < run.end);
  TRY_ASSIGN(batches, rows_->batches_of(run));
  const BlockBatch& batch =
      *std::prev(std::ranges::upper_bound(batches, first, {}, &BlockBatch::base));
  EntryHeader header{.kind = EntryKind::kBatch,
                     .shard = run.shard,
                     .base_offset = first,
                     .append_time = batch.append_time,
                     .event_time_min = std::numeric_limits<TimeMs>::max(),
                     .event_time_max = std::numeric_limits<TimeMs>::min()};
  TRY(rows_->values().block().prefetch());
  BatchBuilder builder({.record_bytes_max = kBatchBytesMax});
  for (const Offset offset : offsets) {
    if (offset >= batch.base + batch.rows) break;
    while (first + builder.record_count() < offset) TRY(builder.add_placeholder());
    TRY_ASSIGN(record, rows_->values().block().record(batch.first_row + (offset - batch.base)));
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

SearchStats ColumnSearch::stats() const {
  SearchStats stats = rows_->values().stats();
  stats.rows_examined = rows_examined_;
  stats.skipped_corruption =
      rows_->block_filter().run_values().corrupt() || rows_->block_filter().keys().corrupt();
  return stats;
}

}  // namespace lignum::columns
