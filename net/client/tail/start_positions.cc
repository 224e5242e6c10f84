#include "net/client/tail/start_positions.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "net/client/client.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_shard.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

bool has_position_in(const TailPositions& positions, StreamId stream) {
  const auto first = positions.lower_bound({.stream = stream, .shard = ShardNumber(0)});
  return first != positions.end() && first->first.stream == stream;
}

}  // namespace

StartPositions::StartPositions(const TailOptions& tail, TailShards& shards)
    : tail_(tail), shards_(shards) {
  if (tail.start.kind != TailStart::Kind::kTime) return;
  since_ = tail.start.time;
  if (tail.start.by_event_time) event_since_ = tail.start.time;
  allow_lead(kUsualEventLead);
}

Result<void> StartPositions::parse() {
  const TailStart& start = tail_.start;
  if (start.kind != TailStart::Kind::kCursor) return {};
  if (is_time_cursor(start.cursor)) {
    TRY_ASSIGN(cursor, parse_time_cursor(start.cursor));
    cursor_ = cursor.positions;
    time_cursor_ = std::move(cursor);
    return {};
  }
  TRY_ASSIGN(positions, parse_cursor(start.cursor));
  cursor_ = std::move(positions);
  return {};
}

std::optional<WallTime> StartPositions::time_of(const TailShard& shard) const {
  if (event_since_ && !leading_.contains(shard.index()) &&
      *event_since_ > WallTime(kUsualEventLead)) {
    return *event_since_ - kUsualEventLead;
  }
  if (since_) return since_;
  if (!time_cursor_ || time_cursor_->positions.contains(shard.key())) return std::nullopt;
  return cursor_time(shard) + Duration(1);
}

bool StartPositions::allow_lead(Duration lead) {
  if (!event_since_) return false;
  const WallTime since =
      event_since_->time_since_epoch() > lead ? *event_since_ - lead : WallTime();
  if (since >= since_) return false;
  since_ = since;
  return true;
}

// The leading shards share the earliest start, so that a group can still locate them in one
// request.
bool StartPositions::allow_leads(std::span<const TailBounds> bounds) {
  bool moved = false;
  for (std::size_t index = 0; event_since_ && index < bounds.size(); ++index) {
    const Duration lead = bounds[index].event_time_lead;
    if (lead <= kUsualEventLead) continue;
    if (leading_.insert(index).second) moved = true;
    if (allow_lead(lead)) moved = true;
  }
  return moved;
}

Result<TailPosition> StartPositions::position_of(const TailShard& shard,
                                                 const TailBounds& bounds) const {
  const TailStart& start = tail_.start;
  switch (start.kind) {
    case TailStart::Kind::kEarliest:
      return TailPosition{.offset = bounds.start};
    case TailStart::Kind::kLatest:
    case TailStart::Kind::kLast:
      return TailPosition{.offset = bounds.watermark};
    case TailStart::Kind::kTime:
      return TailPosition{.offset = bounds.at};
    case TailStart::Kind::kOffset:
    case TailStart::Kind::kCursor:
      break;
  }
  if (const auto since = time_of(shard)) {
    // If the record before is deleted, it may have been appended after the cursor. Reading from
    // offset 0 then reports all deleted records as a gap.
    const bool may_lack = bounds.at == bounds.start && bounds.last_append >= since;
    return TailPosition{.offset = may_lack ? Offset(0) : bounds.at};
  }
  TailPosition wanted{.offset = start.offset};
  if (start.kind == TailStart::Kind::kCursor) {
    CHECK(cursor_.has_value());
    const ShardKey key = shard.key();
    // The reader of a whole stream has missed whatever was deleted from a shard that was added
    // since.
    const bool is_added = !tail_.shard && has_position_in(*cursor_, key.stream);
    wanted.offset = is_added ? Offset(0) : bounds.start;
    if (cursor_->contains(key)) wanted = cursor_->at(key);
  }
  const auto tail_position = [&] {
    return "offset " + std::to_string(wanted.offset.value()) + " of " + shard.stream() + "/" +
           std::to_string(shard.key().shard.value());
  };
  if (wanted.offset > bounds.watermark && !wanted.after) {
    return fail(Errc::kOffsetOutOfRange, tail_position() + " is beyond the end offset, " +
                                             std::to_string(bounds.watermark.value()));
  }
  // If nothing is left to read, no node compares the append times, so do it here.
  const bool other_end = wanted.offset == bounds.watermark && wanted.after && bounds.last_append &&
                         wanted.after != bounds.last_append;
  if (wanted.offset > bounds.watermark || other_end) {
    return fail(
        Errc::kOtherHistory,
        tail_position() +
            ": the log does not match the cursor; it has been rolled back to an earlier state");
  }
  return wanted;
}

bool StartPositions::lacks_cursor_shard() const {
  return cursor_ && !tail_.shard && std::ranges::any_of(*cursor_, [this](const auto& each) {
           return shards_.contains(each.first.stream) && shards_.find(each.first) == nullptr;
         });
}

Result<void> StartPositions::check_cursor() const {
  // A TimeCursor does not say which streams it belongs to.
  if (!cursor_ || time_cursor_) return {};
  for (const auto& [key, offset] : *cursor_) {
    const bool known = shards_.find(key) != nullptr;
    // A tail restricted to one shard may resume from a cursor for the entire stream.
    const bool other_shard = shards_.contains(key.stream);
    if (!known && !(other_shard && tail_.shard)) {
      return fail(Errc::kNotFound, "the cursor belongs to stream id " +
                                       std::to_string(key.stream.value()) + " shard " +
                                       std::to_string(key.shard.value()) +
                                       ", which is not among the requested streams: it was "
                                       "deleted, or the cursor is for another stream");
    }
  }
  return {};
}

void StartPositions::pin_cursor_times() {
  while (time_cursor_ && cursor_times_.size() < shards_.size()) {
    cursor_times_.push_back(time_cursor_->time_of(shards_[cursor_times_.size()].group()));
  }
}

WallTime StartPositions::cursor_time(const TailShard& shard) const {
  CHECK(time_cursor_.has_value());
  // The cursor has a position in the newest stream that its tail read. Newer streams are read from
  // the beginning.
  const TailPositions& positions = time_cursor_->positions;
  if (!positions.empty() && shard.key().stream > positions.rbegin()->first.stream) return {};
  // The group of a shard that is added while the tail reads is not known yet.
  return shard.index() < cursor_times_.size() ? cursor_times_[shard.index()] : time_cursor_->time;
}

}  // namespace lignum::net
