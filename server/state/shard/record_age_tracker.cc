#include "server/state/shard/record_age_tracker.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::server {

namespace {

// Fractions of an age are compared as multiples of 1/4096, without overflow.
constexpr std::int64_t kShares = 4096;
constexpr Duration kSpanMax = Duration(std::int64_t{1} << 50);
// Times are clamped to this magnitude, so that their differences cannot overflow.
constexpr Duration kFarthest = Duration(std::int64_t{1} << 60);

Duration within_bounds(Duration span) { return std::clamp(span, -kFarthest, kFarthest); }
WallTime within_bounds(WallTime time) { return WallTime(within_bounds(time.time_since_epoch())); }

}  // namespace

void RecordAgeTracker::add(AgeNote note) {
  note = {.append_time = within_bounds(note.append_time),
          .confirmed = within_bounds(note.confirmed)};
  if (!notes_.empty()) {
    // These records are already covered, and their first note is the best bound on their age.
    if (note.append_time <= notes_.back().append_time) return;
    // A new leader may have counted less time than its predecessor, but the binary searches need
    // ascending notes. Raising the time makes the records younger, which only delays deletion.
    note.confirmed = std::max(note.confirmed, notes_.back().confirmed);
  }
  notes_.push_back(note);
  if (notes_.size() > kNotesMax) thin_out();
}

void RecordAgeTracker::add_gap(AgeNote note) {
  // Records after the newest note may have been appended just before the gap, even if that note is
  // days old. They are treated as being as young as possible, as are records appended between two
  // gaps.
  const WallTime noted = notes_.empty() ? WallTime(-kFarthest) : notes_.back().append_time;
  add(note);
  if (!gap_) gap_ = noted;
}

void RecordAgeTracker::observe_wall(Duration ahead) {
  // One unproven clock may raise the baseline, because that only shortens the next gap. Lowering it
  // would age records, and needs the proof of close_gap(). During a gap, the distance includes the
  // outage that is yet to be measured, so it must not become the baseline.
  if (wall_ahead_ && !gap_) wall_ahead_ = std::max(*wall_ahead_, within_bounds(ahead));
}

void RecordAgeTracker::close_gap(Duration wall_ahead) {
  wall_ahead = within_bounds(wall_ahead);
  // Without an earlier proven offset, the length of the gap is unknown and counts as zero. It is
  // never negative, so the notes stay in order even if the clocks were set back.
  const Duration missed =
      std::clamp(wall_ahead - wall_ahead_.value_or(wall_ahead), Duration::zero(), kFarthest);
  // The notes before the gap move back, instead of confirmed time moving forward. The proof takes
  // an hour, and the records of that hour must not age by an outage that preceded them.
  for (AgeNote& note : notes_) {
    if (!gap_ || note.append_time > *gap_) break;
    note.confirmed = within_bounds(note.confirmed - missed);
  }
  gap_.reset();
  wall_ahead_ = wall_ahead;
}

std::optional<WallTime> RecordAgeTracker::appended_by(WallTime confirmed) const {
  const auto after = std::ranges::upper_bound(notes_, confirmed, {}, &AgeNote::confirmed);
  return after == notes_.begin() ? std::nullopt : std::optional((after - 1)->append_time);
}

std::optional<WallTime> RecordAgeTracker::noted_at(WallTime append_time) const {
  const auto note = std::ranges::lower_bound(notes_, append_time, {}, &AgeNote::append_time);
  return note == notes_.end() ? std::nullopt : std::optional(note->confirmed);
}

std::optional<AgeNote> RecordAgeTracker::newest() const {
  return notes_.empty() ? std::nullopt : std::optional(notes_.back());
}

// Drops the note whose neighbors are closest together relative to their age. Its records then count
// as appended by the next note, so they are deleted later, by a small fraction of their age. The
// newest note stays because no other covers its records.
void RecordAgeTracker::thin_out() {
  std::size_t least = 1;
  std::int64_t least_share = kShares + 1;
  for (std::size_t i = 1; i + 1 < notes_.size(); ++i) {
    const WallTime before = notes_[i - 1].confirmed;
    const Duration span = std::min(kSpanMax, notes_[i + 1].confirmed - before);
    const Duration age = std::max(Duration(1), notes_.back().confirmed - before);
    const std::int64_t share = span * kShares / age;
    if (share >= least_share) continue;
    least = i;
    least_share = share;
  }
  notes_.erase(notes_.begin() + static_cast<std::ptrdiff_t>(least));
}

std::string RecordAgeTracker::encode() const {
  schema::AgeRecord record;
  AgeNote before;
  for (const AgeNote& note : notes_) {
    record.add_append_time_steps(to_micros(note.append_time - before.append_time));
    record.add_confirmed_steps(to_micros(note.confirmed - before.confirmed));
    before = note;
  }
  if (gap_) record.set_gap_us(to_micros(*gap_));
  if (wall_ahead_) record.set_wall_ahead_us(to_micros(*wall_ahead_));
  return record.SerializeAsString();
}

Result<RecordAgeTracker> RecordAgeTracker::decode(std::string_view bytes) {
  schema::AgeRecord record;
  if (!parse_proto(record, bytes)) {
    return fail(Errc::kCorrupt, "the record of ages cannot be read");
  }
  const int count = record.append_time_steps_size();
  if (count != record.confirmed_steps_size() || static_cast<std::size_t>(count) > kNotesMax) {
    return fail(Errc::kCorrupt, "the record of ages is out of bounds");
  }
  RecordAgeTracker ages;
  AgeNote note;
  for (int i = 0; i < count; ++i) {
    const Duration time_step(record.append_time_steps(i));
    const Duration confirmed_step(record.confirmed_steps(i));
    // With notes out of order, appended_by() could return the time of young records. A step may
    // span twice kFarthest, from one bound to the other; a larger one could overflow the sum.
    const bool rises =
        i == 0 || (time_step > Duration::zero() && confirmed_step >= Duration::zero());
    const bool small = time_step / 2 == within_bounds(time_step / 2) &&
                       confirmed_step / 2 == within_bounds(confirmed_step / 2);
    if (!rises || !small) return fail(Errc::kCorrupt, "the record of ages goes back in time");
    note = {.append_time = within_bounds(note.append_time + time_step),
            .confirmed = within_bounds(note.confirmed + confirmed_step)};
    ages.notes_.push_back(note);
  }
  if (record.has_gap_us()) ages.gap_ = wall_time(record.gap_us());
  if (record.has_wall_ahead_us()) ages.wall_ahead_ = Duration(record.wall_ahead_us());
  return ages;
}

}  // namespace lignum::server
