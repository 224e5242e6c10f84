#include "server/search/filter_and_count.h"

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/search/index_search.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/column_search.h"
#include "storage/format/compacted_chunk.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_batch_reader.h"
#include "storage/log/log_search.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/pushdown.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/prefilter.h"
#include "storage/query/query.h"

namespace lignum::server {

namespace {

using query::MatchExtent;

// Leaves space in the message for the largest batch.
constexpr std::size_t kReplyBytesMax = std::size_t{6} << 20;
// A search ends when its counts reach this size, so that the next batch most likely still fits.
constexpr std::size_t kReplyBytesEnough = std::size_t{2} << 20;
// Upper bounds for the reply bytes of a group without its values, of its Numbers without the
// rounded ones, and of each rounded number.
constexpr std::size_t kGroupBytes = 48;
constexpr std::size_t kNumbersBytes = 56;
constexpr std::size_t kRoundedBytes = 18;

query::BatchTraits traits_of(const EntryHeader& header) {
  return {.earliest = header.event_time_min,
          .latest = header.event_time_max,
          .levels = header.level_mask};
}

// Checks offsets and levels, but not the append time.
bool is_in(const RecordCounter::Scope& scope, const EntryHeader& batch) {
  return batch.base_offset >= scope.from && batch.base_offset + batch.record_count <= scope.below &&
         (batch.level_mask & ~scope.level_mask) == 0;
}

columns::SearchScope scope_within(const RecordCounter::Scope& scope,
                                  const storage::BatchCollector::RunRange& range) {
  return {.level_mask = scope.level_mask,
          .from = std::max(scope.from, range.from),
          .below = std::min(scope.below, range.below),
          .since = scope.since,
          .until = scope.until};
}

std::size_t encoded_bytes(const RecordGroup& group) {
  return kGroupBytes + (group.value ? group.value->size() : 0) +
         (group.second_value ? group.second_value->size() : 0);
}

// `extent` is that of the record's batch.
bool is_match(const query::Query& query, const RecordCounter::Scope& scope, MatchExtent extent,
              const ReadRecord& record) {
  return scope.includes(record) && (extent == MatchExtent::kAll || query.matches(record));
}

// The reply bytes that `numbers` gained since it had `before` rounded numbers.
std::size_t added_bytes(const Numbers& numbers, std::size_t before) {
  return (before == 0 ? kNumbersBytes : 0) + (numbers.rounded.size() - before) * kRoundedBytes;
}

// Counts take this many times more memory than bytes in the reply.
constexpr std::size_t kCountsMemoryFactor = 5;

// Requests the memory for evaluating one batch from a MemoryCheck.
class BatchMemory {
 public:
  // `held_bytes` are in use besides.
  BatchMemory(const MemoryCheck& check, std::size_t held_bytes)
      : check_(check), batch_bytes_(held_bytes) {}

  // Fails also if the batch cannot be decoded.
  Result<BatchReader> open(const Entry& batch) {
    TRY_ASSIGN(reader, BatchReader::open(batch.payload.bytes(), {}, check_));
    // The prefilter makes a copy of the records.
    batch_bytes_ += 2 * reader.remaining().size();
    if (check_) TRY(check_(batch_bytes_));
    return std::move(reader);
  }

  // True if there is memory for the batch and `bytes` more. Calls the check only occasionally.
  bool has_memory_for(std::size_t bytes) {
    if (!check_ || bytes <= covered_) return true;
    covered_ = bytes + bytes / 4;
    return check_(batch_bytes_ + covered_).has_value();
  }

 private:
  const MemoryCheck& check_;
  std::size_t batch_bytes_;
  std::size_t covered_ = 0;
};

}  // namespace

// ---------------------------------------------------------------- filtering

bool matches_none_until(const query::Query& query, TimeMs latest) {
  return query.match_extent_of({.earliest = std::numeric_limits<TimeMs>::min(),
                                .latest = latest,
                                .levels = kLevelMaskAll}) == MatchExtent::kNone;
}

RecordFilter::Selection RecordFilter::select(const RunRange& range) {
  Selection selection{.offsets = index_.find(range)};
  selection.bytes = index_.take_decoded_bytes();
  matches_ = selection.offsets.value_or(std::vector<Offset>());
  if (range.compressed && selection.offsets) {
    selection.excerpt = [this, &run = range.run](std::span<const Offset> offsets) {
      return index_.excerpt(run, offsets);
    };
  }
  return selection;
}

RecordFilter::Verdict RecordFilter::collect(const Entry& batch) {
  const auto known = std::ranges::lower_bound(matches_, batch.header.base_offset);
  if (known != matches_.end() && *known < batch.header.base_offset + batch.header.record_count) {
    return {.wanted = true};
  }
  const MatchExtent share = query_.match_extent_of(traits_of(batch.header));
  if (share != MatchExtent::kUnknown) return {.wanted = share == MatchExtent::kAll};
  BatchMemory memory(memory_, index_.memory_bytes());
  auto reader = memory.open(batch);
  if (!reader) return {.wanted = true};
  const std::size_t bytes = reader->remaining().size();
  query::Prefilter prefilter(query_.root(), reader->remaining());
  if (!prefilter.may_match(reader->remaining())) return {.wanted = false, .bytes = bytes};
  std::vector<FieldView> fields;
  while (true) {
    reader->skip_until([&](Bytes record) { return prefilter.may_match(record); });
    const auto next = reader->next();
    if (next && *next == nullptr) return {.wanted = false, .bytes = bytes};
    if (!next) return {.wanted = true, .bytes = bytes};
    const ReadRecord record = columns::as_read_record(**next, fields);
    if (!memory.has_memory_for(query::matching_bytes(record)) || query_.matches(record)) {
      return {.wanted = true, .bytes = bytes};
    }
  }
}

// ---------------------------------------------------------------- counting

bool RecordCounter::full() const { return counts_bytes_ >= kReplyBytesEnough; }

void RecordCounter::add(RecordGroup group, std::optional<double> number, std::uint64_t records) {
  const auto [pos, is_new] = counts_.records.try_emplace(std::move(group));
  pos->second += records;
  if (is_new) counts_bytes_ += encoded_bytes(pos->first);
  if (!number) return;
  Numbers& numbers = counts_.numbers[pos->first];
  const std::size_t before = numbers.rounded.size();
  query::add_number(numbers, *number, records);
  counts_bytes_ += added_bytes(numbers, before);
}

// ---------------------------------------------------------------- counting from the search index

RecordCounter::Selection RecordCounter::select(const RunRange& range) {
  const std::optional<Counts> counted = index_.count(range, scope_.by, scope_within(scope_, range));
  Selection selection{.bytes = index_.take_decoded_bytes()};
  if (counted && add_if_it_fits(*counted)) selection.offsets.emplace();
  return selection;
}

bool RecordCounter::add_if_it_fits(const Counts& more) {
  std::size_t bytes = counts_bytes_;
  for (const auto& [group, records] : more.records) bytes += encoded_bytes(group);
  for (const auto& [group, numbers] : more.numbers) {
    bytes += kNumbersBytes + numbers.rounded.size() * kRoundedBytes;
  }
  if (bytes > kReplyBytesMax ||
      (memory_ && !memory_(index_.memory_bytes() + kCountsMemoryFactor * bytes))) {
    return false;
  }
  for (const auto& [group, records] : more.records) add(group, std::nullopt, records);
  for (const auto& [group, numbers] : more.numbers) {
    Numbers& total = counts_.numbers[group];
    const std::size_t before = total.rounded.size();
    query::add_numbers(total, numbers);
    counts_bytes_ += added_bytes(total, before);
  }
  for (const std::string& name : more.other_fields) query::note_other_field(name, counts_);
  return true;
}

// ---------------------------------------------------------------- counting records

bool RecordCounter::count_by_header(const EntryHeader& batch) {
  const CountBy& by = scope_.by;
  if (!by.field.empty() || !by.second_field.empty() || !by.of.empty()) return false;
  if (by.level && std::popcount(batch.level_mask) != 1) return false;
  ReadRecord any{.event_time = batch.event_time_min};
  const auto level = static_cast<std::uint8_t>(std::countr_zero(batch.level_mask));
  if (by.level && level != 0) any.level = Level{level};
  if (by.interval > Duration::zero() && query::interval_start(batch.event_time_min, by) !=
                                            query::interval_start(batch.event_time_max, by)) {
    return false;
  }
  add(query::group_of(by, any), std::nullopt, batch.record_count);
  return true;
}

std::size_t RecordCounter::note_found(const ReadRecord& record) {
  const Found& found =
      found_.emplace_back(query::group_of(scope_.by, record), query::number_of(scope_.by, record));
  if (!scope_.by.field.empty() && !found.group.value) {
    for (const FieldView& other : record.fields) query::note_other_field(other.name, counts_);
  }
  return encoded_bytes(found.group) + (found.number ? kNumbersBytes + kRoundedBytes : 0);
}

RecordCounter::Verdict RecordCounter::collect(const Entry& batch) {
  const EntryHeader& header = batch.header;
  const MatchExtent share = query_.match_extent_of(traits_of(header));
  if (share == MatchExtent::kNone || !scope_.includes(header.append_time)) {
    return {.wanted = false};
  }
  // The header also counts erased records, and those that compaction has removed.
  if (share == MatchExtent::kAll && is_in(scope_, header) && !has_offset_gaps(batch) &&
      count_by_header(header)) {
    return {.wanted = false};
  }
  BatchMemory memory(memory_, index_.memory_bytes());
  auto reader = memory.open(batch);
  if (!reader) return {.wanted = true};
  const std::size_t bytes = reader->remaining().size();
  query::Prefilter prefilter(query_.root(), reader->remaining());
  if (!prefilter.may_match(reader->remaining())) return {.wanted = false, .bytes = bytes};
  // Matches are counted only after the entire batch was read.
  found_.clear();
  std::size_t reply_after = counts_bytes_;
  std::vector<FieldView> fields;
  while (true) {
    reader->skip_until([&](Bytes record) { return prefilter.may_match(record); });
    const auto next = reader->next();
    if (!next) return {.wanted = true, .bytes = bytes};
    if (*next == nullptr) break;
    const ReadRecord record = columns::as_read_record(**next, fields);
    if (!memory.has_memory_for(query::matching_bytes(record) + kCountsMemoryFactor * reply_after)) {
      return {.wanted = true, .bytes = bytes};
    }
    if (is_match(query_, scope_, share, record)) reply_after += note_found(record);
    if (reply_after > kReplyBytesMax) return {.wanted = true, .bytes = bytes};
  }
  for (Found& found : found_) add(std::move(found.group), found.number, 1);
  return {.wanted = false, .bytes = bytes};
}

// ---------------------------------------------------------------- running a pipeline

RecordAggregator::RecordAggregator(const query::Query& query, query::Pipeline pipeline,
                                   RecordCounter::Scope scope, MemoryCheck memory,
                                   std::function<bool()> is_overdue, IdleSearches* idle)
    : query_(query),
      scope_(std::move(scope)),
      memory_(std::move(memory)),
      is_overdue_(std::move(is_overdue)),
      index_(idle),
      total_(std::move(pipeline), options()),
      plain_count_(query::plain_count_of(total_.pipeline(), scope_.by.interval)) {}

query::PipelineOptions RecordAggregator::options() const {
  // The stages never drop groups. Instead, aggregate() limits their state.
  return {.resolution = scope_.by.interval, .bytes_max = std::numeric_limits<std::size_t>::max()};
}

// The encoding of a state is smaller than its memory.
bool RecordAggregator::full() const { return total_.bytes() >= kReplyBytesEnough; }

Counts RecordAggregator::counts() const {
  Counts counts;
  if (total_.records() > 0) counts.state = total_.encode_state();
  return counts;
}

RecordAggregator::Verdict RecordAggregator::collect(const Entry& batch) {
  const MatchExtent extent = query_.match_extent_of(traits_of(batch.header));
  if (extent == MatchExtent::kNone || !scope_.includes(batch.header.append_time)) {
    return {.wanted = false};
  }
  const Result<std::size_t> bytes = aggregate(batch, extent);
  return {.wanted = !bytes, .bytes = bytes.value_or(batch.payload.size())};
}

// The state for the records of one batch or run, which becomes part of the total only if all of
// them were added.
class RecordAggregator::Part {
 public:
  Part(RecordAggregator& owner, BatchMemory& memory)
      : owner_(owner), memory_(memory), executor_(owner.total_.pipeline(), limited_options()) {}

  // Fails if the state does not fit into a reply, or there is no memory for `bytes` besides it.
  Result<void> reserve(std::size_t bytes) {
    if (state_bytes_ <= kReplyBytesMax &&
        memory_.has_memory_for(kCountsMemoryFactor * state_bytes_ + bytes)) {
      return {};
    }
    return fail(Errc::kTooLarge, "the state of the pipeline is too large");
  }

  Result<void> add(const ReadRecord& record) {
    TRY(check_time());
    TRY(executor_.add(record));
    state_bytes_ = earlier_bytes_ + executor_.bytes();
    return {};
  }

  // As PipelineExecutor::add_projected(), which reports the memory of large values itself.
  Result<bool> add_projected(const ReadRecord& attributes, query::CellViews values) {
    // Reading the clock takes as long as adding a record, unless a stage parses it first.
    constexpr std::uint64_t kRecordsPerCheck = 256;
    const bool parses = !executor_.pipeline().stages().front().collects();
    if (parses || executor_.records() % kRecordsPerCheck == 0) TRY(check_time());
    TRY(reserve(0));
    TRY_ASSIGN(added, executor_.add_projected(attributes, values));
    state_bytes_ = earlier_bytes_ + executor_.bytes();
    return added;
  }

  // Adds no group and no value, so the state does not grow.
  Result<void> add_repeats(const ReadRecord& attributes, query::CellViews values,
                           std::uint64_t times) {
    if (!executor_.pipeline().stages().front().collects()) TRY(check_time());
    return executor_.add_repeats(attributes, values, times);
  }

  Result<void> add_counts(const Counts& counts) {
    TRY(executor_.add_counts(counts));
    state_bytes_ = earlier_bytes_ + executor_.bytes();
    return {};
  }

  Result<void> commit() {
    TRY(reserve(0));
    // Without a budget, merging cannot fail.
    CHECK(owner_.total_.merge(executor_).has_value());
    return {};
  }

 private:
  [[nodiscard]] Result<void> check_time() const {
    if (!owner_.is_overdue_ || !owner_.is_overdue_()) return {};
    return fail(Errc::kTimeout, "the stages take too long");
  }

  query::PipelineOptions limited_options() {
    query::PipelineOptions options = owner_.options();
    options.on_memory = [this](std::size_t bytes) { return reserve(bytes); };
    return options;
  }

  RecordAggregator& owner_;
  BatchMemory& memory_;
  const std::size_t earlier_bytes_ = owner_.total_.bytes();
  std::size_t state_bytes_ = earlier_bytes_;
  query::PipelineExecutor executor_;
};

RecordAggregator::Selection RecordAggregator::select(const RunRange& range) {
  Selection selection;
  // Reading plain batches is faster than rebuilding whole records.
  if (count(range) || ((range.compressed || total_.projection()) && aggregate(range))) {
    selection.offsets.emplace();
  } else {
    selection.offsets = index_.find(range);
  }
  selection.bytes = index_.take_decoded_bytes();
  return selection;
}

bool RecordAggregator::count(const RunRange& range) {
  if (!plain_count_) return false;
  const std::optional<Counts> counts =
      index_.count_from_directory(range, *plain_count_, scope_within(scope_, range));
  if (!counts) return false;
  BatchMemory memory(memory_, index_.memory_bytes());
  Part part(*this, memory);
  return part.add_counts(*counts) && part.commit();
}

bool RecordAggregator::aggregate(const RunRange& range) {
  const MemoryCheck with_index = [this](std::size_t bytes) {
    return memory_ ? memory_(index_.memory_bytes() + bytes) : Result<void>();
  };
  BatchMemory memory(with_index, 0);
  Part part(*this, memory);
  bool added = true;
  const auto add = [&](ReadRecord record) {
    // As in the records of a batch. The client knows the shard.
    record.stream_id = {};
    record.shard = {};
    added = added && part.reserve(query::matching_bytes(record)) && part.add(record);
    return added;
  };
  // After an error, `add` receives the record and ends the read.
  const auto add_projected = [&](const ReadRecord& attributes, query::CellViews values) {
    const Result<bool> accepted = part.add_projected(attributes, values);
    added = accepted.has_value();
    return added && *accepted;
  };
  const auto repeat = [&](const ReadRecord& attributes, query::CellViews values,
                          std::uint64_t times) {
    added = part.add_repeats(attributes, values, times).has_value();
    return added;
  };
  const auto names = total_.projection();
  columns::ColumnSearch::Projection projection{
      .names = names.value_or(std::span<const std::string>()), .accept = add_projected};
  if (total_.accepts_repeats()) projection.repeat = repeat;
  return index_.read(range, scope_within(scope_, range), names ? &projection : nullptr, add) &&
         added && part.commit();
}

Result<std::size_t> RecordAggregator::aggregate(const Entry& batch, MatchExtent extent) {
  BatchMemory memory(memory_, index_.memory_bytes());
  TRY_ASSIGN(reader, memory.open(batch));
  const std::size_t bytes = reader.remaining().size();
  query::Prefilter prefilter(query_.root(), reader.remaining());
  if (!prefilter.may_match(reader.remaining())) return bytes;
  Part part(*this, memory);
  std::vector<FieldView> fields;
  while (true) {
    reader.skip_until([&](Bytes record) { return prefilter.may_match(record); });
    TRY_ASSIGN(next, reader.next());
    if (next == nullptr) break;
    ReadRecord record = columns::as_read_record(*next, fields);
    record.append_time = batch.header.append_time;
    TRY(part.reserve(query::matching_bytes(record)));
    if (is_match(query_, scope_, extent, record)) TRY(part.add(record));
  }
  TRY(part.commit());
  return bytes;
}

}  // namespace lignum::server
