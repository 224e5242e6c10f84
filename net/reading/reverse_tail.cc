#include "net/reading/reverse_tail.h"

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum {

namespace {

constexpr TimeUs kFirstSpan = 1'000'000;
constexpr TimeUs kGrowth = 4;
constexpr TimeUs kSpanMax = TimeUs{1} << 55U;

}  // namespace

ReverseTail::ReverseTail(Client& client, TailOptions options, const Range& range, TimeUs oldest)
    : client_(client),
      options_(std::move(options)),
      range_(range),
      oldest_(std::max(oldest, range.since)),
      end_(options_.until),
      span_(kFirstSpan) {
  options_.follow = false;
}

Result<void> ReverseTail::open_window() {
  if (end_) {
    // Below the oldest time there should be nothing: one window looks whether that is so.
    start_ = *end_ <= oldest_ ? range_.since : std::max(*end_ - std::min(span_, *end_), oldest_);
    options_.start = {.kind = TailStart::Kind::kTime, .time = start_};
    if (start_ <= 0) options_.start = {.kind = TailStart::Kind::kEarliest};
  } else {
    options_.start = {.kind = TailStart::Kind::kLast, .count = 1};
  }
  options_.until = end_;
  TRY_ASSIGN(opened, client_.tail(options_));
  window_ = std::move(opened);
  return {};
}

void ReverseTail::close_window(bool too_large) {
  window_.reset();
  const TimeUs length = end_.value_or(start_) - start_;
  if (too_large && length > 1) {
    if (start_ < oldest_) oldest_ = start_;
    span_ = std::max<TimeUs>(1, length / kGrowth);
    records_.clear();
    return;
  }
  everything_read_ = everything_read_ || start_ <= range_.since;
  end_ = start_;
  if (bytes_ < kWindowBytesMax / 8) span_ = std::min(kSpanMax, span_ * kGrowth);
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
  return bytes_ <= kWindowBytesMax || end_.value_or(start_) - start_ <= 1;
}

bool ReverseTail::is_at_start() const {
  return everything_read_ || (end_ && *end_ <= range_.since);
}

Result<Tail::Item> ReverseTail::next(std::chrono::milliseconds wait) {
  while (!stopped_) {
    if (!window_ && !records_.empty()) {
      shown_.emplace(std::move(records_.back()));
      records_.pop_back();
      return shown_->view(fields_);
    }
    if (!window_) {
      if (is_at_start()) break;
      bytes_ = 0;
      TRY(open_window());
    }
    TRY_ASSIGN(item, window_->next(wait));
    const auto* record = std::get_if<ReadRecord>(&item);
    if (record != nullptr && !end_) {
      // Unreadable records may follow it, so this window is read to its end, too.
      newest_ = record->append_time;
    } else if (record != nullptr) {
      if (!take(*record)) close_window(true);
    } else if (!std::holds_alternative<End>(item)) {
      return item;
    } else if (end_) {
      close_window(false);
    } else if (newest_) {
      end_ = *newest_ + 1;
      window_.reset();
    } else {
      break;
    }
  }
  return End{};
}

}  // namespace lignum
