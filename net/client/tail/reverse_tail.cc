#include "net/client/tail/reverse_tail.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum {

namespace {

constexpr Duration kFirstSpan = kSecond;
constexpr int kGrowth = 4;
constexpr int kFastGrowth = 16;
// More records would often exceed the memory of a window.
constexpr std::uint64_t kLastRecordsMax = 2000;
constexpr Duration kSpanMax{std::int64_t{1} << 55U};

}  // namespace

ReverseTail::ReverseTail(Client& client, TailOptions options, const Range& range, WallTime oldest,
                         net::MemoryMeter& memory)
    : ReverseTail([&client](TailOptions window) { return client.tail(std::move(window)); },
                  std::move(options), range, oldest, memory) {}

ReverseTail::ReverseTail(Opener open, TailOptions options, const Range& range, WallTime oldest,
                         net::MemoryMeter& memory)
    : open_(std::move(open)),
      options_(std::move(options)),
      range_(range),
      oldest_(std::max(oldest, range.since)),
      end_(options_.until),
      span_(kFirstSpan),
      bytes_max_(std::min(kWindowBytesMax, memory.limit() / 8)),
      window_bytes_max_(std::min(bytes_max_, kWindowBytesMax / 8)),
      charge_(memory) {
  options_.follow = false;
  options_.results_only = true;
  must_probe_ = options_.start.by_event_time;
  // TailStart::kLast finds a number of records from offsets alone, whereas each window costs
  // requests for all shards. But it has no lower bound, runs a filter twice, and would fail at a
  // gap before it has returned the newer records.
  if (range.from || range.to || range.since > WallTime() || must_probe_ || options_.filter ||
      !options_.skip_gaps || range.limit > kLastRecordsMax) {
    range_.limit.reset();
  }
}

Result<Tail::Item> ReverseTail::extend_range(std::chrono::milliseconds wait) {
  if (std::exchange(must_probe_, false)) {
    TailOptions earlier = options_;
    earlier.until = end_;
    TRY_ASSIGN(opened, open_(std::move(earlier)));
    probe_ = std::move(opened);
  }
  TRY_ASSIGN(item, probe_->next(wait));
  if (const auto* record = std::get_if<ReadRecord>(&item)) {
    oldest_ = range_.since = record->append_time;
    everything_read_ = false;
  } else if (const auto* gap = std::get_if<Gap>(&item)) {
    return take(*gap) ? item : Item(Idle{});
  } else if (!std::holds_alternative<End>(item)) {
    return item;
  }
  probe_.reset();
  return End{};
}

Result<void> ReverseTail::open_window() {
  TailOptions window = options_;
  window.start = {.kind = TailStart::Kind::kEarliest};
  if (range_.from) window.start = {.kind = TailStart::Kind::kOffset, .offset = *range_.from};
  if (end_) {
    window.buffer_bytes_max = std::min(window.buffer_bytes_max, window_bytes_max_);
    // No records are expected before the oldest time; one final window verifies that.
    start_ = *end_ <= oldest_
                 ? range_.since
                 : std::max(*end_ - std::min(span_, end_->time_since_epoch()), oldest_);
    if (start_ > WallTime()) window.start = {.kind = TailStart::Kind::kTime, .time = start_};
  } else {
    // Fails if the offset lies above the end.
    if (range_.from) TRY(open_(window));
    // A search for the newest match would continue before the range and report the gaps there.
    if (range_.from || range_.since > WallTime()) {
      window = {.streams = window.streams,
                .shard = window.shard,
                .skip_gaps = window.skip_gaps,
                .skip_deleted = window.skip_deleted,
                .while_opening = window.while_opening,
                .missing_shards = window.missing_shards};
    }
    window.start = {.kind = TailStart::Kind::kLast, .count = range_.limit.value_or(1)};
    // Even if all chosen records are erased, the windows must continue with the older ones.
    window.on_shortfall = [this](WallTime time) {
      newest_ = std::max(newest_.value_or(time), time);
    };
  }
  window.until = end_;
  TRY_ASSIGN(opened, open_(std::move(window)));
  window_ = std::move(opened);
  return {};
}

void ReverseTail::close_window(bool too_large) {
  window_.reset();
  const Duration length = end_.value_or(start_) - start_;
  const bool is_small = window_bytes_max_ < bytes_max_;
  if (bytes_ > 0) window_bytes_max_ = std::min(bytes_max_, 2 * window_bytes_max_);
  if (too_large && length > Duration(1)) {
    if (start_ < oldest_) oldest_ = start_;
    has_overflowed_ = true;
    // A burst can exceed the first limits many times over.
    span_ = std::max(Duration(1), length / (is_small ? kFastGrowth : kGrowth));
    records_.clear();
    return;
  }
  everything_read_ = everything_read_ || start_ <= range_.since;
  end_ = start_;
  // Even an empty window costs time for each shard. But after an overflow, many records are near.
  const int growth = bytes_ == 0 && !has_overflowed_ ? kFastGrowth : kGrowth;
  if (bytes_ < window_bytes_max_ / 8) span_ = std::min(kSpanMax, span_ * growth);
}

bool ReverseTail::take(const ReadRecord& record) {
  if (range_.to && record.offset >= *range_.to) return true;
  if (range_.from && record.offset < *range_.from) {
    // Everything before this window is older.
    everything_read_ = true;
    return true;
  }
  records_.emplace_back(record);
  bytes_ += records_.back().bytes();
  return bytes_ <= window_bytes_max_ || end_.value_or(start_) - start_ <= Duration(1);
}

void ReverseTail::take_newest(const ReadRecord& record) {
  newest_ = record.append_time;
  if (!range_.limit) return;
  bytes_ += records_.emplace_back(record).bytes();
  if (bytes_ <= bytes_max_) return;
  range_.limit.reset();
  records_.clear();
  bytes_ = 0;
}

bool ReverseTail::take(const Gap& gap) {
  if ((range_.from && gap.to <= *range_.from) || (range_.to && gap.from >= *range_.to))
    return false;
  return gaps_.emplace(gap.stream_id, gap.shard, gap.to).second;
}

bool ReverseTail::is_at_start() const {
  return everything_read_ || (end_ && *end_ <= range_.since);
}

Result<Tail::Item> ReverseTail::read_window(std::chrono::milliseconds wait) {
  if (!window_) {
    has_paused_ = pauses_ && !has_paused_;
    if (has_paused_) return Idle{};
    bytes_ = 0;
    TRY(open_window());
  }
  return window_->next(wait);
}

Result<Tail::Item> ReverseTail::next(std::chrono::milliseconds wait) {
  while (!stopped_) {
    if (!window_ && !records_.empty()) {
      returned_.emplace(std::move(records_.back()));
      records_.pop_back();
      return returned_->view(fields_);
    }
    if (!window_ && is_at_start() && (must_probe_ || probe_)) {
      TRY_ASSIGN(item, extend_range(wait));
      if (!std::holds_alternative<End>(item)) return item;
    }
    if (!window_ && is_at_start()) break;
    TRY_ASSIGN(item, read_window(wait));
    TRY_ASSIGN(result, consume(std::move(item)));
    if (result) return *std::move(result);
  }
  return End{};
}

Result<std::optional<Tail::Item>> ReverseTail::consume(Item item) {
  if (const auto* gap = std::get_if<Gap>(&item); gap != nullptr && !take(*gap)) return std::nullopt;
  const auto* record = std::get_if<ReadRecord>(&item);
  if (record != nullptr) {
    if (!end_) {
      // Unreadable records may follow it, so this window is read to its end, too.
      take_newest(*record);
    } else if (!take(*record)) {
      close_window(true);
    }
    TRY(charge_.set(bytes_ + records_.capacity() * sizeof(OwnedRecord)));
  } else if (!std::holds_alternative<End>(item)) {
    return item;
  } else if (end_) {
    close_window(false);
  } else if (newest_ || range_.from) {
    // Without records, the last window still finds out whether `from` was trimmed.
    end_ = newest_.value_or(WallTime()) + Duration(1);
    // A short result does not prove that there are no older records: some of the last ones may
    // have been deleted after the tail chose its start.
    everything_read_ = records_.size() >= range_.limit.value_or(UINT64_MAX);
    if (!everything_read_) records_.clear();
    window_.reset();
  } else {
    return End{};
  }
  return std::nullopt;
}

}  // namespace lignum
