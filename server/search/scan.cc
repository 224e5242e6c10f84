#include "server/search/scan.h"

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "net/routing/shard_moves.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/column_search.h"
#include "storage/format/compacted_chunk.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_batch_reader.h"
#include "storage/format/record_erasure.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_search.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/vector.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/matching.h"
#include "storage/query/prefilter.h"
#include "storage/query/query.h"

namespace lignum::server {

namespace {

using query::MatchExtent;
using ScannedRange = storage::BatchCollector::RunRange;

// A request that misses its deadline is retried from the same offset, and would never finish. So
// the filter may take only this long for a block before the scan goes on batch by batch, and the
// stages this long for one call before the client gets the records.
constexpr Duration kFilterTimeMax = 500 * kMillisecond;
constexpr Duration kStagesTimeMax = 2 * kSecond;
// A state is copied several times on its way into the reply.
constexpr std::size_t kStateMemoryFactor = 5;

// Until the log has been rewritten, its column files still have the erased records.
bool has_erased(const ScannedRange& range) {
  return range.shard->erased.overlaps({.from = range.from, .to = range.below});
}

std::string_view scan_reason_of(const Error& error, bool are_stages_overdue) {
  if (error.code() == Errc::kCorrupt || error.code() == Errc::kIo)
    return "a block of their columns could not be read";
  if (error.code() == Errc::kTimeout || are_stages_overdue)
    return "the query took too long for a block of their columns";
  if (error.code() == Errc::kTooLarge || error.code() == Errc::kOverloaded)
    return "a block of their columns needed more memory than the search had";
  return "the search of a block of their columns failed";
}

// Calls visit(range, row, offset) for the rows that are not erased.
template <class Visit>
Result<void> visit_rows(std::span<ScannedRange* const> ranges,
                        const columns::ColumnSearch::Matches& matches, const Visit& visit) {
  if (matches.rows.empty()) return {};
  TRY_ASSIGN(positions, matches.block->positions(matches.rows));
  for (std::size_t i = 0; i < positions.size(); ++i) {
    const query::RowPosition& at = positions[i];
    while (net::shard_of(ranges.front()->shard->key) !=
           ShardKey{.stream = at.stream_id, .shard = at.shard}) {
      ranges = ranges.subspan(1);
      CHECK(!ranges.empty());
    }
    if (ranges.front()->shard->erased.overlaps({.from = at.offset, .to = at.offset.next()}))
      continue;
    visit(*ranges.front(), matches.rows[i], at.offset);
  }
  return {};
}

}  // namespace

Scan::Scan(query::Query query, ScanOptions options)
    : query_(std::move(query)), options_(std::move(options)) {}

Result<std::vector<storage::SearchResult>> Scan::run(storage::SearchPlan plan) {
  start_guard();
  std::vector<storage::SearchResult> results = plan(this);
  const auto guard = std::move(guard_);
  TRY(guard->status());
  return results;
}

void Scan::start_guard() {
  guard_.reset();
  guard_ = std::make_unique<query::MatchGuard>([this]() -> Result<void> {
    TRY(options_.check());
    if (options_.now() < stages_deadline_) return {};
    are_stages_overdue_ = true;
    return fail(Errc::kTimeout, "the stages take too long; simplify the query");
  });
}

MemoryCheck Scan::meter(std::size_t& held) {
  return [this, &held](std::size_t bytes) -> Result<void> {
    if (!options_.memory) return {};
    const std::size_t state = options_.sink == nullptr ? 0 : options_.sink->bytes();
    TRY(options_.memory(index_bytes_ + batch_bytes_ + arena_bytes_ - held + bytes +
                        kStateMemoryFactor * state));
    held = bytes;
    return {};
  };
}

bool Scan::ignores(const Summary& records) const {
  const columns::SearchScope& scope = options_.scope;
  return records.last_append < scope.since || records.first_append >= scope.until ||
         (records.levels & scope.level_mask) == 0 ||
         query_.match_extent_of(
             {.earliest = records.earliest, .latest = records.latest, .levels = records.levels}) ==
             MatchExtent::kNone;
}

bool Scan::full() {
  const MonotonicTime now = options_.now();
  if (!slice_end_) slice_end_ = now + options_.slice;
  return is_state_full_ || now >= *slice_end_ || !guard_->status();
}

void Scan::end_segment() {
  const std::uint64_t reads = stats_.blocks_read + stats_.batches_read;
  ++(std::exchange(earlier_reads_, reads) == reads ? stats_.segments_skipped
                                                   : stats_.segments_read);
}

Result<void> Scan::add(query::RowBlock& block, query::Selection rows) {
  if (rows.empty()) return {};
  stages_deadline_ = options_.now() + kStagesTimeMax;
  Result<void> added = options_.sink->add(block, rows, options_.state_bytes_max);
  stages_deadline_ = MonotonicTime::max();
  if (!added) return added;
  has_rows_ = true;
  // This reserves the memory for the copies of the larger state.
  if (!batch_memory_(batch_bytes_)) is_state_full_ = true;
  // If the sink has changed under a failed guard, that failure must stand.
  are_stages_overdue_ = false;
  return {};
}

void Scan::note_failure(const Error& error) {
  // The state is intact, but what the stages have cached under the failed guard is arbitrary, so
  // they receive no more rows.
  if (are_stages_overdue_ && !std::exchange(has_stopped_stages_, true)) start_guard();
  // The next job tries the same records with an empty state, which is cheaper than sending them.
  const bool lacks_space = error.code() == Errc::kTooLarge || error.code() == Errc::kOverloaded;
  if (lacks_space && has_rows_) is_state_full_ = true;
}

// ---------------------------------------------------------------- blocks

bool Scan::begin(std::shared_ptr<const columns::ColumnReader> search_index) {
  if (!columns::has_current_rules(*search_index)) {
    stats_.scan_reason = "their columns were written by another version, and are being renewed";
    return false;
  }
  search_ = std::make_unique<columns::ColumnSearch>(
      std::move(search_index), query_, meter(index_bytes_),
      [this] { return options_.now() >= filter_deadline_; });
  return true;
}

bool Scan::end() {
  close_index();
  return !std::exchange(is_corrupt_, false);
}

void Scan::close_index() {
  if (!search_) return;
  const columns::SearchStats work = search_->stats();
  stats_.bytes_decompressed += work.decompressed_bytes;
  stats_.rows_examined += work.rows_examined;
  stats_.rows_rebuilt += work.records_rebuilt;
  if (work.skipped_corruption) is_corrupt_ = true;
  search_.reset();
  index_bytes_ = 0;
}

void Scan::give_up(const Error& error) {
  note_failure(error);
  is_corrupt_ = error.code() == Errc::kCorrupt || error.code() == Errc::kIo;
  stats_.scan_reason = scan_reason_of(error, are_stages_overdue_);
  // The next job would lose the same time on this block, so the batches get a slice of their own.
  if (error.code() == Errc::kTimeout || are_stages_overdue_)
    slice_end_ = options_.now() + 2 * options_.slice;
  close_index();
}

columns::ScopedRun Scan::part_of(const RunRange& range) const {
  const ShardKey key = net::shard_of(range.shard->key);
  columns::SearchScope scope = options_.scope;
  scope.from = range.from;
  scope.below = std::min(range.below, range.shard->ignored_from);
  return {.run = range.run,
          .scope = scope,
          .stream = options_.stream_name(key.stream),
          .shard = key.shard};
}

bool Scan::needs_records(const RunRange& range) {
  if (has_stopped_stages_) return true;
  const columns::ScopedRun part = part_of(range);
  if (search_->extent_of(*range.run, part.scope) == MatchExtent::kNone) return false;
  return options_.sink == nullptr || has_erased(range) ||
         !search_->has_counts(part, *options_.sink);
}

std::size_t Scan::select(std::span<RunRange> ranges, bool may_open_block) {
  if (!search_ || has_stopped_stages_) return 0;
  const columns::SearchStats before = search_->stats();
  const Result<void> selected = select_runs(ranges, may_open_block);
  const columns::SearchStats after = search_->stats();
  if (!selected) give_up(selected.error());
  const bool is_skipped =
      after.rows_examined == before.rows_examined &&
      std::ranges::all_of(ranges, [](const RunRange& range) { return range.offsets.has_value(); });
  ++(is_skipped ? stats_.blocks_skipped : stats_.blocks_read);
  return after.decoded_bytes - before.decoded_bytes;
}

Result<void> Scan::select_runs(std::span<RunRange> ranges, bool may_open_block) {
  std::vector<RunRange*> undecided;
  std::vector<columns::ScopedRun> parts;
  for (RunRange& range : ranges) {
    const columns::ScopedRun part = part_of(range);
    const MatchExtent extent = search_->extent_of(*range.run, part.scope);
    bool is_settled = extent == MatchExtent::kNone;
    if (extent == MatchExtent::kAll && options_.sink != nullptr && !has_erased(range)) {
      TRY_ASSIGN(counted, search_->add_counted(part, *options_.sink, options_.state_bytes_max));
      has_rows_ = has_rows_ || counted;
      is_settled = counted;
    }
    if (is_settled) {
      range.offsets.emplace();
    } else if (extent != MatchExtent::kAll || options_.sink != nullptr || options_.row_filter) {
      undecided.push_back(&range);
      parts.push_back(part);
    }
  }
  if (parts.empty()) return {};
  if (may_open_block) return select_rows(undecided, parts);
  if (stats_.scan_reason.empty())
    stats_.scan_reason = "they are a small part of a block that they share with other streams";
  return {};
}

Result<void> Scan::select_rows(std::span<RunRange* const> ranges,
                               std::span<const columns::ScopedRun> parts) {
  filter_deadline_ = options_.now() + kFilterTimeMax;
  TRY_ASSIGN(matches, search_->select(parts));
  filter_deadline_ = MonotonicTime::max();
  std::vector<query::Row> visible;
  if (std::ranges::any_of(ranges, [](const RunRange* range) { return has_erased(*range); })) {
    TRY(visit_rows(ranges, matches,
                   [&](RunRange&, query::Row row, Offset) { visible.push_back(row); }));
    matches.rows = visible;
  }
  if (options_.sink == nullptr) {
    if (options_.row_filter && !matches.rows.empty()) {
      stages_deadline_ = options_.now() + kStagesTimeMax;
      matches.rows = options_.row_filter(*matches.block, matches.rows).value_or(matches.rows);
      stages_deadline_ = MonotonicTime::max();
      TRY(guard_->status());
    }
    TRY(visit_rows(ranges, matches, [](RunRange& range, query::Row, Offset offset) {
      (range.offsets ? *range.offsets : range.offsets.emplace()).push_back(offset);
    }));
  } else if (!matches.rows.empty()) {
    TRY(add(*matches.block, matches.rows));
  }
  for (RunRange* const range : ranges) {
    if (!range->offsets) range->offsets.emplace();
  }
  return {};
}

std::optional<Scan::Excerpt> Scan::excerpt(const columns::Run& run,
                                           std::span<const Offset> offsets) {
  if (!search_) return std::nullopt;
  auto found = search_->excerpt(run, offsets);
  if (found) return {{.batch = std::move(found->batch), .end = found->end}};
  give_up(found.error());
  return std::nullopt;
}

// ---------------------------------------------------------------- batches

Scan::Verdict Scan::collect(const storage::SearchedShard& shard, Entry& batch, bool has_match) {
  using enum Verdict::Action;
  ++stats_.batches_read;
  // A plain read meets the same error, and reports it.
  if (!erase_records(batch, shard.erased)) return {.action = kStop};
  if (has_match) return {.action = kReturn};
  std::size_t bytes = 0;
  const Result<bool> wanted = examine(shard, batch, bytes);
  records_.clear();
  arena_.reset();
  batch_bytes_ = arena_bytes_ = 0;
  if (wanted) return {.action = *wanted ? kReturn : kSkip, .bytes = bytes};
  note_failure(wanted.error());
  return {.action = is_state_full_ ? kStop : kReturn, .bytes = bytes};
}

bool Scan::is_uniform(const storage::SearchedShard& shard, const Entry& batch) const {
  const EntryHeader& header = batch.header;
  const auto reads = options_.sink->counted_rows(header.event_time_min, header.event_time_max);
  // The header also counts erased records, and those that compaction has removed.
  return reads && !reads->field && reads->unless_field.empty() &&
         (!reads->level || std::has_single_bit(header.level_mask)) &&
         header.base_offset >= shard.from && offsets_of(header).to <= shard.ignored_from &&
         (header.level_mask & ~options_.scope.level_mask) == 0 && !has_offset_gaps(batch);
}

Result<bool> Scan::examine(const storage::SearchedShard& shard, const Entry& batch,
                           std::size_t& bytes) {
  const EntryHeader& header = batch.header;
  const MatchExtent extent = query_.match_extent_of({.earliest = header.event_time_min,
                                                     .latest = header.event_time_max,
                                                     .levels = header.level_mask});
  if (extent == MatchExtent::kNone || header.append_time < options_.scope.since ||
      header.append_time >= options_.scope.until) {
    return false;
  }
  stats_.rows_examined += header.record_count;
  const bool all_match = extent == MatchExtent::kAll;
  if (options_.sink == nullptr ? all_match : has_stopped_stages_) return true;
  ReadRecord place{.stream = options_.stream_name(shard.key.stream),
                   .stream_id = shard.key.stream,
                   .shard = net::shard_of(shard.key).shard,
                   .append_time = header.append_time,
                   .event_time = header.event_time_min};
  if (all_match && is_uniform(shard, batch)) {
    const auto level = static_cast<std::uint8_t>(std::countr_zero(header.level_mask));
    if (level != 0) place.level = Level{level};
    TRY(records_.borrow(place, header.record_count));
    TRY(add(records_, records_.rows()));
    return false;
  }
  stats_.rows_scanned += header.record_count;
  TRY_ASSIGN(reader, BatchReader::open(batch.payload.bytes(), {}, batch_memory_));
  bytes = reader.remaining().size();
  if (bytes > batch.payload.size()) stats_.bytes_decompressed += bytes;
  // The prefilter makes a copy of the records.
  TRY(batch_memory_(2 * bytes));
  return examine_records(shard, place, reader, all_match);
}

Result<bool> Scan::examine_records(const storage::SearchedShard& shard, const ReadRecord& place,
                                   BatchReader& reader, bool all_match) {
  query::Prefilter prefilter(query_.root(), reader.remaining());
  if (!prefilter.may_match(reader.remaining())) return false;
  while (true) {
    reader.skip_until([&](Bytes record) { return prefilter.may_match(record); });
    TRY_ASSIGN(next, reader.next());
    if (next == nullptr) break;
    ReadRecord record = columns::as_read_record(*next, fields_);
    if (record.offset < shard.from || record.offset >= shard.ignored_from ||
        (level_bit(record.level) & options_.scope.level_mask) == 0) {
      continue;
    }
    record.stream = place.stream;
    if (!all_match) {
      TRY(arena_.reserve(query::matching_bytes(record)));
      if (!query_.matches(record)) continue;
    }
    if (options_.sink == nullptr) return true;
    record.stream_id = place.stream_id;
    record.shard = place.shard;
    record.append_time = place.append_time;
    TRY(records_.borrow(record));
  }
  // The batch is one block however large it is, because a shard cannot stop inside a batch.
  TRY(add(records_, records_.rows()));
  return false;
}

}  // namespace lignum::server
