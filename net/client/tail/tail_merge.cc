#include "net/client/tail/tail_merge.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <span>
#include <utility>
#include <vector>

#include "net/client/tail/tail_shard.h"
#include "raft/base/check.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

void set_member(std::set<std::uint32_t>& indexes, std::uint32_t index, bool is_member) {
  if (is_member) {
    indexes.insert(index);
  } else {
    indexes.erase(index);
  }
}

}  // namespace

void TailMerge::begin(std::optional<WallTime> until) {
  until_ = until;
  slots_.assign(shards_.size(), {});
  heads_.clear();
  waiting_.clear();
  latest_.reset();
  buffered_bytes_ = 0;
  for (TailShard& shard : shards_) update(shard);
}

void TailMerge::add(TailShard& shard) {
  slots_.resize(shards_.size());
  update(shard);
}

void TailMerge::update(TailShard& shard) {
  if (shard.head() != nullptr && until_ && shard.head()->append_time >= *until_) shard.finish();
  const std::uint32_t index = shard.index();
  Slot slot{.bytes = shard.queued_bytes()};
  if (shard.head() != nullptr) {
    slot.in = Slot::In::kHeads;
    slot.time = shard.head()->append_time;
    latest_ = std::max(latest_, std::optional(shard.last_queued_time()));
  } else if (shard.gap() || (!shard.finished() && !shard.quiet())) {
    slot.in = Slot::In::kWaiting;
    slot.time = shard.bound();
  }
  const Slot old = std::exchange(slots_.at(index), slot);
  buffered_bytes_ = buffered_bytes_ - old.bytes + slot.bytes;
  if (old.in != slot.in || old.time != slot.time) {
    if (old.in == Slot::In::kHeads) heads_.erase({old.time, shard.key(), index});
    if (old.in == Slot::In::kWaiting) waiting_.erase({old.time, index});
    if (slot.in == Slot::In::kHeads) heads_.emplace(slot.time, shard.key(), index);
    if (slot.in == Slot::In::kWaiting) waiting_.emplace_hint(waiting_.end(), slot.time, index);
  }
  set_member(gaps_, index, shard.head() == nullptr && shard.gap());
  set_member(counted_, index, shard.has_counts());
  set_member(stalled_, index, shard.stalled().has_value());
}

MergeStep TailMerge::next_step(std::optional<WallTime> quiet_bound) const {
  if (!gaps_.empty()) {
    return {.kind = MergeStep::Kind::kGap, .shard = &shards_[*gaps_.begin()], .target = {}};
  }
  // The smallest bound of the shards that may still get batches.
  std::optional<WallTime> open_until = quiet_bound;
  if (!waiting_.empty()) {
    open_until = std::min(waiting_.begin()->first, quiet_bound.value_or(waiting_.begin()->first));
  }
  if (heads_.empty()) {
    return {.kind = open_until ? MergeStep::Kind::kBlocked : MergeStep::Kind::kDone, .target = {}};
  }
  const auto& [time, key, index] = *heads_.begin();
  if (open_until && time > *open_until) {
    return {.kind = MergeStep::Kind::kBlocked, .shard = nullptr, .target = latest_};
  }
  return {.kind = MergeStep::Kind::kBatch, .shard = &shards_[index], .target = {}};
}

WallTime TailMerge::frontier(std::optional<WallTime> quiet_bound) const {
  WallTime time = quiet_bound.value_or(WallTime::max());
  if (until_) time = std::min(time, *until_ - Duration(1));
  if (!heads_.empty()) time = std::min(time, std::get<0>(*heads_.begin()) - Duration(1));
  return waiting_.empty() ? time : std::min(time, waiting_.begin()->first);
}

const TailShard* TailMerge::awaited() const {
  return waiting_.empty() ? nullptr : &shards_[waiting_.begin()->second];
}

bool TailMerge::waits_for(const TailShard& shard) const {
  if (waiting_.empty() || shard.bound() > waiting_.begin()->first) return false;
  return heads_.empty() || shard.bound() < std::get<0>(*heads_.begin());
}

TailShard* TailMerge::counted() const {
  return counted_.empty() ? nullptr : &shards_[*counted_.begin()];
}

namespace {

constexpr Duration kFirstSpan = 16 * kMillisecond;
constexpr int kSpanGrowth = 4;
// A window longer than any log, which therefore starts at the beginning.
constexpr Duration kSpanMax{std::int64_t{1} << 60U};
// The resolution of the search for a window length.
constexpr Duration kFinest = kMillisecond;
// A window is scanned if it holds at most kExcess times the target number of records, plus kAFew.
constexpr std::uint64_t kExcess = 4;
constexpr std::uint64_t kAFew = 16;
// Matches often come in bursts, so their share of one window is trusted only up to this factor.
constexpr std::uint64_t kEstimatedGrowthMax = 16;
// A scan costs about as much for each shard as for this many records.
constexpr std::uint64_t kRecordsPerShard = 8;
constexpr std::uint64_t kRecordsMax = std::uint64_t{1} << 60U;

}  // namespace

LastRecordsSearch::LastRecordsSearch(std::uint64_t count, std::vector<TailBounds> ends,
                                     WallTime newest)
    : count_(count), ends_(std::move(ends)), newest_(newest), span_(kFirstSpan), target_(count) {
  for (const TailBounds& end : ends_) {
    records_ += end.watermark - std::min(end.start, end.watermark);
    if (end.last_append && end.start < end.watermark) last_appends_.push_back(*end.last_append);
  }
  std::ranges::sort(last_appends_, std::greater());
  // If the streams are idle, windows that end now would overshoot and need a long bisection.
  if (!last_appends_.empty()) newest_ = std::min(newest_, last_appends_.front());
}

bool LastRecordsSearch::may_be_in_window(std::size_t shard) const {
  const TailBounds& end = ends_.at(shard);
  return end.start < end.watermark && (!end.last_append || *end.last_append >= window_start());
}

Duration LastRecordsSearch::grown_span() const {
  const Duration grown = std::min(kSpanMax, too_short_ * kSpanGrowth);
  // No window can have enough records, so the search must end with all of them.
  if (target_ > records_) return std::max(grown, newest_.time_since_epoch());
  if (target_ == 0 || target_ > last_appends_.size()) return grown;
  // This window has the last records of target_ shards. A longer one would query more shards
  // needlessly.
  const Duration enough = newest_ - last_appends_[target_ - 1];
  return enough > too_short_ ? std::min(grown, enough) : grown;
}

LastRecordsSearch::Window LastRecordsSearch::window(std::span<const TailBounds> at) const {
  Window found{.span = span_, .starts = {}, .records = 0, .everything = true};
  for (std::size_t i = 0; i < ends_.size(); ++i) {
    const Offset end = ends_.at(i).watermark;
    const Offset start = std::min(at[i].at, end);
    // Records trimmed since the start cannot be among the last N.
    found.everything = found.everything && start <= std::max(ends_.at(i).start, at[i].start);
    found.starts.push_back(start);
    found.records += end - start;
  }
  return found;
}

LastRecordsSearch::Verdict LastRecordsSearch::on_window(std::span<const TailBounds> at) {
  Window found = window(at);
  if (found.records >= target_ || found.everything) {
    enough_ = std::move(found);
  } else {
    too_short_ = span_;
  }
  return next_window();
}

LastRecordsSearch::Verdict LastRecordsSearch::next_window() {
  if (!enough_) {
    span_ = grown_span();
    return Verdict::kRequestAgain;
  }
  const Duration uncertainty = enough_->span - too_short_;
  // After a scan with matches, the target is an estimate that already has a margin.
  const std::uint64_t records_max = ring_.empty() ? target_ * kExcess : target_ + target_ / 2;
  if (enough_->records <= records_max + kAFew || uncertainty <= kFinest) {
    ring_.clear();
    unreadable_.clear();
    return Verdict::kScan;
  }
  span_ = too_short_ + uncertainty / 2;
  return Verdict::kRequestAgain;
}

Offset LastRecordsSearch::scan_start(std::size_t shard) const {
  CHECK(enough_.has_value());
  return enough_->starts.at(shard);
}

void LastRecordsSearch::on_record(std::size_t shard, Offset offset, WallTime append_time) {
  if (count_ == 0) {
    return;
  }
  if (ring_.size() == count_) {
    ring_.pop_front();
  }
  ring_.push_back({.shard = shard, .offset = offset, .append_time = append_time});
  if (ring_.size() < count_) return;
  const RecordPosition& oldest = ring_.front();
  unreadable_.erase(unreadable_.lower_bound({oldest.shard, Offset(0)}),
                    unreadable_.lower_bound({oldest.shard, oldest.offset}));
}

std::optional<WallTime> LastRecordsSearch::first_time() const {
  return ring_.empty() ? std::nullopt : std::optional(ring_.front().append_time);
}

std::optional<std::vector<Offset>> LastRecordsSearch::on_scanned() {
  CHECK(enough_.has_value());
  if (ring_.size() < count_ && !enough_->everything) {
    // Each scan reads the earlier matches again, so the next one aims to be the last.
    const std::uint64_t growth =
        ring_.empty() ? kExcess : std::min(count_ * 5 / 4 / ring_.size() + 1, kEstimatedGrowthMax);
    target_ = std::min(enough_->records, kRecordsMax / kEstimatedGrowthMax) * growth;
    target_ = std::max(target_, kRecordsPerShard * std::uint64_t{last_appends_.size()});
    too_short_ = enough_->span;
    span_ = grown_span();
    enough_.reset();
    return std::nullopt;
  }
  std::vector<Offset> starts;
  starts.reserve(ends_.size());
  for (const TailBounds& end : ends_) {
    starts.push_back(end.watermark);
  }
  for (const RecordPosition& position : ring_) {
    starts.at(position.shard) = std::min(starts.at(position.shard), position.offset);
  }
  for (const auto& [shard, from] : unreadable_) starts.at(shard) = std::min(starts.at(shard), from);
  return starts;
}

}  // namespace lignum::net
