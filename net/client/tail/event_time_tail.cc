#include "net/client/tail/event_time_tail.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <variant>

#include "net/client/client.h"
#include "net/client/tail/tail_query.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/query/query.h"
#include "storage/text/units.h"

namespace lignum {

namespace {

// About 9,000 years around 1970. A slice that reaches one of them is unbounded on that side.
constexpr TimeMs kEventTimeMax = TimeMs{1} << 48U;
constexpr TimeMs kEventTimeMin = -kEventTimeMax;

constexpr TimeMs kHistogramBars = 1024;
constexpr std::uint64_t kPassRecordsMin = 100;
constexpr std::uint64_t kPassRecordsMax = 25'000;
// The counts ignore TailOptions::filter_stages, so the nodes may send only a few of the records of
// a pass.
constexpr std::uint64_t kFilteredPassRecordsMax = 400'000;
// A slice with more than this many times the wanted records is divided before it is read.
constexpr std::uint64_t kExcessMax = 4;

// Returns the first time in [low, high) for which `holds` is true, or `high`.
TimeMs first_time_where(TimeMs low, TimeMs high, const CopyableFunction<bool(TimeMs)>& holds) {
  while (low < high) {
    const TimeMs middle = low + (high - low) / 2;
    if (holds(middle)) {
      high = middle;
    } else {
      low = middle + 1;
    }
  }
  return low;
}

bool excludes_times(const query::Query& wanted, TimeMs earliest, TimeMs latest) {
  const query::BatchTraits any{.earliest = earliest, .latest = latest, .levels = ~0U};
  return wanted.match_extent_of(any) == query::MatchExtent::kNone;
}

}  // namespace

std::string event_range_text(TimeMs begin, TimeMs end) {
  // A bound between two milliseconds is not affected by the rounding of floating-point numbers.
  const auto seconds = [](TimeMs time) { return (static_cast<double>(time) - 0.5) / 1000; };
  std::string text;
  if (begin > kEventTimeMin) text = fmt::format("_time:>=@{:.4f}", seconds(begin));
  if (end < kEventTimeMax) text += fmt::format(" _time:<@{:.4f}", seconds(end));
  return text;
}

Result<void> restrict_to(const std::string& condition, TailOptions& options) {
  if (condition.empty()) return {};
  TRY_ASSIGN(added, query::Query::parse(condition));
  options.query =
      options.query.empty() ? condition : fmt::format("({}) AND ({})", condition, options.query);
  TRY(query::Query::parse(options.query));
  options.filter = [added, before = std::move(options.filter)](const ReadRecord& record) {
    return added.matches(record) && (!before || before(record));
  };
  return {};
}

EventTimeTail::EventTimeTail(Client& client, TailOptions options, Order order)
    : client_(client),
      options_(std::move(options)),
      order_(std::move(order)),
      remaining_(order_.limit.value_or(std::numeric_limits<std::uint64_t>::max())),
      pass_records_(std::clamp(order_.limit.value_or(0), kPassRecordsMin, kPassRecordsMax)),
      pass_records_max_(options_.filter_stages.empty() ? kPassRecordsMax
                                                       : kFilteredPassRecordsMax) {}

Result<std::unique_ptr<Tail>> EventTimeTail::open(Client& client, TailOptions options, Order order,
                                                  WallTime now) {
  if (options.follow || options.count || options.start.kind == TailStart::Kind::kLast) {
    return fail(Errc::kInvalidArgument,
                "only a fixed range of records can be ordered by event time");
  }
  TRY_ASSIGN(wanted, query::Query::parse(options.query));
  using Limits = std::numeric_limits<TimeMs>;
  const Slice range{.begin = first_time_where(
                        kEventTimeMin, kEventTimeMax - 1,
                        [&](TimeMs time) { return !excludes_times(wanted, Limits::min(), time); }),
                    .end = first_time_where(kEventTimeMin + 1, kEventTimeMax, [&](TimeMs time) {
                      return excludes_times(wanted, time, Limits::max());
                    })};
  order.bytes_max = std::min(order.bytes_max, order.memory->limit() / 4);
  std::unique_ptr<EventTimeTail> tail(
      new EventTimeTail(client, std::move(options), std::move(order)));
  // Count even an empty range, so that a missing stream or permission is reported as for any other
  // tail.
  tail->plan({.begin = range.begin, .end = std::max(range.end, range.begin + 1)}, to_millis(now));
  TRY(tail->open_source());
  return tail;
}

void EventTimeTail::plan(const Slice& range, TimeMs now) {
  // A search for a pattern reads every record that it counts, so the first slices are short.
  constexpr TimeMs kFirstLength = 60'000;
  constexpr TimeMs kLengthGrowth = 16;
  constexpr TimeMs kLengthMax = TimeMs{1} << 37U;
  TimeMs anchor = order_.newest_first ? std::min(range.end, now) : range.begin;
  if (anchor == kEventTimeMin) anchor = now;
  std::set<TimeMs> cuts = {range.end};
  for (TimeMs length = kFirstLength; length < kLengthMax; length *= kLengthGrowth) {
    cuts.insert(anchor - length);
    if (length == kFirstLength || anchor + length / kLengthGrowth < now)
      cuts.insert(anchor + length);
  }
  TimeMs begin = range.begin;
  for (const TimeMs cut : cuts) {
    if (cut <= begin || cut > range.end) continue;
    slices_.push_back({.begin = std::exchange(begin, cut), .end = cut});
  }
  if (!order_.newest_first) std::ranges::reverse(slices_);
}

bool EventTimeTail::is_too_large(const Slice& slice) const {
  return !slice.records || *slice.records > kExcessMax * pass_records_;
}

Result<void> EventTimeTail::open_source() {
  current_ = slices_.back();
  slices_.pop_back();
  count_.reset();
  const TimeMs length = current_.end - current_.begin;
  if (is_too_large(current_) && length > 1) {
    const TimeMs bar = (length + kHistogramBars - 1) / kHistogramBars;
    count_ = CountBy{.interval = bar * kMillisecond,
                     .field = {},
                     .origin = WallTime(current_.begin * kMillisecond)};
    histogram_.assign(static_cast<std::size_t>((length + bar - 1) / bar), 0);
  }
  std::uint64_t records = count_ ? pass_records_ : current_.records.value_or(pass_records_);
  while (records < pass_records_ && !slices_.empty() && !is_too_large(slices_.back())) {
    records += slices_.back().records.value_or(0);
    current_ = {.begin = std::min(current_.begin, slices_.back().begin),
                .end = std::max(current_.end, slices_.back().end)};
    slices_.pop_back();
  }
  TailOptions options = options_;
  options.count = count_;
  options.results_only = true;
  TRY(restrict_to(event_range_text(current_.begin, current_.end), options));
  TRY_ASSIGN(opened, client_.tail(std::move(options)));
  source_ = std::move(opened);
  bytes_ = 0;
  return charge_.set(entries_.capacity() * sizeof(Entry));
}

void EventTimeTail::add_counts(const Counts& counts) {
  if (!count_) return;
  for (const auto& [group, records] : counts.records) {
    // An unbounded slice has records outside its nominal range.
    const auto bar = std::clamp<std::int64_t>((group.time - count_->origin) / count_->interval, 0,
                                              static_cast<std::int64_t>(histogram_.size()) - 1);
    histogram_[static_cast<std::size_t>(bar)] += records;
  }
}

void EventTimeTail::end_count() {
  const TimeMs length = to_millis(count_.value_or(CountBy{}).interval);
  for (std::size_t i = 0; i < histogram_.size(); ++i) {
    const std::size_t bar = order_.newest_first ? i : histogram_.size() - 1 - i;
    if (histogram_[bar] == 0) continue;
    const TimeMs begin = current_.begin + static_cast<TimeMs>(bar) * length;
    slices_.push_back({.begin = begin,
                       .end = std::min(begin + length, current_.end),
                       .records = histogram_[bar]});
  }
}

Result<void> EventTimeTail::keep(const ReadRecord& record) {
  const bool is_full = entries_.size() >= remaining_;
  const auto in_order = [this](const Key& left, const Key& right) { return precedes(left, right); };
  const auto nanos = order_.nanos ? order_.nanos(record) : record.event_nanos.value_or(0);
  if (!nanos) return {};
  const Key key(record.event_time, *nanos, record.append_time, record.stream_id, record.shard,
                record.offset);
  if (is_full) {
    if (!precedes(key, entries_.front().key)) return {};
    std::ranges::pop_heap(entries_, in_order, &Entry::key);
    bytes_ -= entries_.back().record.bytes();
    entries_.pop_back();
  }
  entries_.push_back({.key = key, .record = OwnedRecord(record)});
  bytes_ += entries_.back().record.bytes();
  std::ranges::push_heap(entries_, in_order, &Entry::key);
  if (bytes_ <= order_.bytes_max) return charge_.set(bytes_ + entries_.capacity() * sizeof(Entry));
  if (current_.end - current_.begin == 1) {
    return fail(Errc::kTooLarge,
                fmt::format("sorting the records of one millisecond by event time needs more than "
                            "{}; request at most {} records, or use append order",
                            exact_size(order_.bytes_max), entries_.size() - 1));
  }
  // The next passes take at most 1 + kExcessMax times this number.
  pass_records_max_ = std::max<std::uint64_t>(1, entries_.size() / (2 * kExcessMax));
  pass_records_ = std::min(pass_records_, pass_records_max_);
  slices_.push_back({.begin = current_.begin, .end = current_.end});
  entries_.clear();
  source_.reset();
  return {};
}

void EventTimeTail::end_pass() {
  std::ranges::sort(
      entries_, [this](const Key& left, const Key& right) { return precedes(right, left); },
      &Entry::key);
  pass_records_ = std::min(pass_records_ * kExcessMax, pass_records_max_);
}

Result<std::optional<Tail::Item>> EventTimeTail::advance(std::chrono::milliseconds wait) {
  TRY_ASSIGN(item, source_->next(wait));
  if (std::holds_alternative<Idle>(item)) return item;
  if (const auto* const gap = std::get_if<Gap>(&item)) {
    if (gaps_.emplace(gap->stream_id, gap->shard, gap->to).second) return item;
  } else if (std::holds_alternative<End>(item)) {
    source_.reset();
    count_ ? end_count() : end_pass();
  } else if (count_) {
    add_counts(counts_in(*count_, item));
  } else if (const auto* const record = std::get_if<ReadRecord>(&item)) {
    if (order_.unsorted) {
      if (remaining_ > 0) --remaining_;
      return item;
    }
    TRY(keep(*record));
  }
  return std::nullopt;
}

Result<Tail::Item> EventTimeTail::next(std::chrono::milliseconds wait) {
  const auto deadline = std::chrono::steady_clock::now() + wait;
  while (!stopped_ && (remaining_ > 0 || (order_.unsorted && source_))) {
    if (!source_ && !entries_.empty()) {
      const OwnedRecord& record = returned_.emplace(std::move(entries_.back().record));
      entries_.pop_back();
      --remaining_;
      return record.view(fields_);
    }
    if (!source_ && slices_.empty()) break;
    if (!source_) TRY(open_source());
    TRY_ASSIGN(item, advance(wait));
    if (item) return *std::move(item);
    if (std::chrono::steady_clock::now() >= deadline) return Idle{};
  }
  return End{};
}

}  // namespace lignum
