#include "server/state/shard/append_ages.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "net/proto/commands.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::server {

namespace {

// Fractions of an age are compared as multiples of 1/4096, without overflow.
constexpr std::int64_t kShares = 4096;
constexpr std::int64_t kSpanMax = std::int64_t{1} << 50;
// Times are clamped to this magnitude, so that their differences cannot overflow.
constexpr std::int64_t kFarthest = std::int64_t{1} << 60;

std::int64_t within_bounds(std::int64_t time) { return std::clamp(time, -kFarthest, kFarthest); }

}  // namespace

void AppendAges::add(AgeNote note) {
  note = {.append_time = within_bounds(note.append_time),
          .confirmed_us = within_bounds(note.confirmed_us)};
  if (!notes_.empty()) {
    if (note.append_time <= notes_.back().append_time) return;
    // A new leader may have counted less time. Treating records as younger is safe.
    note.confirmed_us = std::max(note.confirmed_us, notes_.back().confirmed_us);
  }
  notes_.push_back(note);
  if (notes_.size() > kNotesMax) thin_out();
}

void AppendAges::add_gap(AgeNote note) {
  // Records after the newest note may have been appended just before the gap, even if that note is
  // days old. They are treated as being as young as possible, as are records appended between two
  // gaps.
  const TimeUs noted = notes_.empty() ? -kFarthest : notes_.back().append_time;
  add(note);
  if (!gap_) gap_ = noted;
}

void AppendAges::observe_wall(std::int64_t ahead_us) {
  if (wall_ahead_us_ && !gap_) wall_ahead_us_ = std::max(*wall_ahead_us_, within_bounds(ahead_us));
}

void AppendAges::close_gap(std::int64_t wall_ahead_us) {
  wall_ahead_us = within_bounds(wall_ahead_us);
  // Without an earlier proven offset, the length of the gap is unknown.
  const std::int64_t missed = std::clamp<std::int64_t>(
      wall_ahead_us - wall_ahead_us_.value_or(wall_ahead_us), 0, kFarthest);
  for (AgeNote& note : notes_) {
    if (!gap_ || note.append_time > *gap_) break;
    note.confirmed_us = within_bounds(note.confirmed_us - missed);
  }
  gap_.reset();
  wall_ahead_us_ = wall_ahead_us;
}

std::optional<TimeUs> AppendAges::appended_by(std::int64_t confirmed_us) const {
  const auto after = std::ranges::upper_bound(notes_, confirmed_us, {}, &AgeNote::confirmed_us);
  return after == notes_.begin() ? std::nullopt : std::optional((after - 1)->append_time);
}

std::optional<AgeNote> AppendAges::newest() const {
  return notes_.empty() ? std::nullopt : std::optional(notes_.back());
}

// Drops the note whose neighbors are closest together relative to their age. Its records then count
// as appended by the next note.
void AppendAges::thin_out() {
  std::size_t least = 1;
  std::int64_t least_share = kShares + 1;
  for (std::size_t i = 1; i + 1 < notes_.size(); ++i) {
    const std::int64_t before = notes_[i - 1].confirmed_us;
    const std::int64_t span = std::min(kSpanMax, notes_[i + 1].confirmed_us - before);
    const std::int64_t age = std::max<std::int64_t>(1, notes_.back().confirmed_us - before);
    const std::int64_t share = span * kShares / age;
    if (share >= least_share) continue;
    least = i;
    least_share = share;
  }
  notes_.erase(notes_.begin() + static_cast<std::ptrdiff_t>(least));
}

std::string AppendAges::encode() const {
  schema::AgeRecord record;
  AgeNote before;
  for (const AgeNote& note : notes_) {
    record.add_append_time_steps(note.append_time - before.append_time);
    record.add_confirmed_steps(note.confirmed_us - before.confirmed_us);
    before = note;
  }
  if (gap_) record.set_gap_us(*gap_);
  if (wall_ahead_us_) record.set_wall_ahead_us(*wall_ahead_us_);
  return record.SerializeAsString();
}

Result<AppendAges> AppendAges::decode(std::string_view bytes) {
  schema::AgeRecord record;
  if (!record.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
    return fail(Errc::kCorrupt, "the record of ages cannot be read");
  }
  const int count = record.append_time_steps_size();
  if (count != record.confirmed_steps_size() || static_cast<std::size_t>(count) > kNotesMax) {
    return fail(Errc::kCorrupt, "the record of ages is out of bounds");
  }
  AppendAges ages;
  AgeNote note;
  for (int i = 0; i < count; ++i) {
    const std::int64_t time_step = record.append_time_steps(i);
    const std::int64_t confirmed_step = record.confirmed_steps(i);
    const bool rises = i == 0 || (time_step > 0 && confirmed_step >= 0);
    const bool small = time_step / 2 == within_bounds(time_step / 2) &&
                       confirmed_step / 2 == within_bounds(confirmed_step / 2);
    if (!rises || !small) return fail(Errc::kCorrupt, "the record of ages goes back in time");
    note = {.append_time = within_bounds(note.append_time + time_step),
            .confirmed_us = within_bounds(note.confirmed_us + confirmed_step)};
    ages.notes_.push_back(note);
  }
  if (record.has_gap_us()) ages.gap_ = record.gap_us();
  if (record.has_wall_ahead_us()) ages.wall_ahead_us_ = record.wall_ahead_us();
  return ages;
}

}  // namespace lignum::server
