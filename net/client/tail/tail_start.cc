// The part of TailReader that leads from the names of the streams to the first read.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/start_positions.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_group_reads.h"
#include "net/client/tail/tail_locator.h"
#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_reader.h"
#include "net/client/tail/tail_resolver.h"
#include "net/client/tail/tail_scan.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/wire/call.h"
#include "net/wire/query_marker.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

Result<void> TailReader::check_options() const {
  const TailOptions& tail = options_.tail;
  if (tail.streams.empty()) {
    return lignum::fail(Errc::kInvalidArgument, "a tail needs at least one stream");
  }
  if (tail.shard && tail.streams.size() != 1) {
    return lignum::fail(Errc::kInvalidArgument,
                        "reading a single shard requires exactly one stream");
  }
  if (tail.level_mask == 0) {
    return lignum::fail(Errc::kInvalidArgument, "the level filter excludes all levels");
  }
  if (tail.start.kind == TailStart::Kind::kOffset && !tail.shard) {
    return lignum::fail(Errc::kInvalidArgument, "starting at an offset requires a shard");
  }
  if (tail.start.kind == TailStart::Kind::kLast && tail.start.count > kLastMax) {
    return lignum::fail(Errc::kTooLarge, "at most the last " + std::to_string(kLastMax) +
                                             " records can be requested");
  }
  if (tail.count && (tail.follow || tail.start.kind == TailStart::Kind::kLast)) {
    return lignum::fail(Errc::kInvalidArgument,
                        "a tail that follows, or starts with the last records, cannot be counted; "
                        "counts cover only existing records");
  }
  if (tail.count && tail.filter && tail.query.empty()) {
    return lignum::fail(Errc::kInvalidArgument, "nodes can count only with a query as the filter");
  }
  return {};
}

void TailReader::begin(MonotonicTime now) {
  if (const auto checked = check_options(); !checked) return fail(checked.error());
  if (const auto parsed = start_.parse(); !parsed) return fail(parsed.error());
  phase_ = Phase::kResolving;
  std::vector<TailStream> known;
  if (const auto table = std::exchange(options_.metadata, nullptr))
    known = resolver_.find_in(*table);
  known.empty() ? resolver_.begin(now, requests_) : begin_streams(std::move(known), now);
}

void TailReader::on_resolve(const CallResult& result, MonotonicTime now) {
  if (result.error || !result.response.has_resolve()) {
    resolver_.end();
    // Once the tail is running, its reads report whether the cluster is reachable.
    if (phase_ == Phase::kResolving || locator_.awaits_lookup()) {
      fail(result.error.value_or(Error(Errc::kProtocol, "invalid reply to a resolve request")));
    }
    return;
  }
  if (const auto taken = resolver_.on_reply(result.response.resolve()); !taken)
    return fail(taken.error());
  if (!report_memory() || resolver_.request_more(now, requests_)) return;
  on_all_resolved(now);
  resolver_.end();
}

void TailReader::on_all_resolved(MonotonicTime now) {
  if (phase_ == Phase::kResolving) {
    auto streams = resolver_.initial_streams();
    return streams ? begin_streams(*std::move(streams), now) : fail(streams.error());
  }
  if (const auto alive = drop_deleted(); !alive) return fail(alive.error());
  regroup();
  resolver_.schedule_if_lacking(shards_, now);
  if (!locator_.awaits_lookup()) return;
  const auto explained = locator_.on_lookup();
  explained ? locate(now) : fail(explained.error());
}

void TailReader::begin_streams(std::vector<TailStream> streams, MonotonicTime now) {
  if (!report_memory()) return;
  std::ranges::sort(streams, {}, &TailStream::id);
  if (const auto twice = std::ranges::adjacent_find(streams, {}, &TailStream::id);
      twice != streams.end()) {
    return fail(
        Error(Errc::kInvalidArgument, "stream '" + std::string(twice->name) + "' is named twice"));
  }
  const TailOptions& tail = options_.tail;
  settings_ = {.level_mask = tail.level_mask,
               .query = marked_query(tail.query, tail.count),
               .count = tail.count,
               .since = start_.since(),
               .follow = false,
               .until = tail.until,
               .backoff = options_.backoff,
               .with_stats = tail.on_search != nullptr,
               .filter_stages = tail.filter_stages,
               .position_names = tail.position_names};
  if (!streams.empty() && wants_scan()) return begin_scan(std::move(streams), now);
  add_shards(streams);
  locate(now);
}

bool TailReader::wants_scan() const {
  const TailOptions& tail = options_.tail;
  const TailStart::Kind start = tail.start.kind;
  // A scan also searches, so its silence does not tell a dead group from a busy one.
  if (is_partial(tail)) return false;
  return resolver_.shard_count() > options_.narrow_shards_max && !tail.shard && tail.results_only &&
         !tail.follow && (tail.count || !tail.query.empty()) &&
         (start == TailStart::Kind::kEarliest || start == TailStart::Kind::kTime);
}

void TailReader::begin_scan(std::vector<TailStream> streams, MonotonicTime now) {
  become_wide();
  CHECK(groups_.has_value());
  phase_ = Phase::kLocating;
  TailScan::Options scan{.range = {},
                         .read = {},
                         .buffer_bytes_max = options_.tail.buffer_bytes_max,
                         .request_timeout = options_.request_timeout};
  settings_.describe_read(scan.read);
  if (settings_.since) scan.range.set_at_us(to_micros(*settings_.since));
  if (settings_.since && options_.tail.start.by_event_time)
    scan.range.set_event_lead_max_us(to_micros(StartPositions::kUsualEventLead));
  if (settings_.until) scan.range.set_until_us(to_micros(*settings_.until));
  scan_ = std::make_unique<TailScan>(std::move(streams), *groups_, std::move(scan), now, requests_);
}

void TailReader::on_scan(std::uint64_t token, const CallResult& result, MonotonicTime now) {
  if (scan_->done()) return;
  const auto taken = scan_->on_reply(token, result, now, requests_);
  if (!taken && is_shard_outage(taken.error())) {
    return fail(outage_error(options_.tail, taken.error().code(),
                             scan_->pending_text() + ": " + taken.error().message()));
  }
  if (!taken) return fail(taken.error());
  if (!scan_->done()) return;
  add_shards(scan_->unfinished());
  for (const TailScan::Named& each : scan_->named()) {
    locator_.take_offsets(shards_.find(each.shard)->index(), each.result.scan_offsets());
  }
  locate(now);
}

void TailReader::resume_scanned(MonotonicTime now) {
  for (const TailScan::Named& each : scan_->take_named()) {
    TailShard& shard = *shards_.find(each.shard);
    if (locator_.skipped().contains(shard.index())) continue;
    const auto effect = shard.on_bulk_result(each.result, each.payload, each.closed, now);
    if (effect == TailShard::Effect::kFailed) return fail(shard.error());
  }
}

void TailReader::fit_to_shard_count() {
  const TailOptions& tail = options_.tail;
  settings_.buffer_bytes = tail.buffer_bytes_max / std::max<std::size_t>(1, shards_.size());
  if (!groups_ && shards_.size() > options_.narrow_shards_max) become_wide();
}

void TailReader::become_wide() {
  const TailOptions& tail = options_.tail;
  groups_.emplace(shards_, merge_,
                  TailGroups::Options{.buffer_bytes_max = tail.buffer_bytes_max,
                                      .until = tail.until,
                                      .backoff = options_.backoff,
                                      .seed = options_.seed,
                                      .merge_counts = tail.results_only && tail.count});
}

Result<void> TailReader::extend_stream(const TailShard& first, std::uint32_t count) {
  const StreamId id = first.key().stream;
  if (count > kStoredStep ||
      shards_.size() + count - shards_.count_of(id) > TailResolver::kShardsMax) {
    return lignum::fail(Errc::kTooLarge,
                        "stream '" + first.stream() + "' has grown to " + std::to_string(count) +
                            " shards, which is too many for this read; use a narrower pattern");
  }
  while (shards_.count_of(id) < count) {
    const ShardKey key{.stream = id, .shard = ShardNumber(shards_.count_of(id))};
    shards_.add(settings_, key, first.stream(), options_.seed).set_group(first.group());
  }
  return {};
}

Result<bool> TailReader::add_announced_shards() {
  // The search for the last records keeps the ends of its first round.
  if (options_.tail.shard || last_) return false;
  const std::vector<TailBounds>& bounds = locator_.bounds();
  for (std::size_t index = 0; index < bounds.size(); ++index) {
    const std::uint32_t count = bounds[index].stream_shards;
    if (count > 0 && count > shards_.count_of(shards_[index].key().stream))
      TRY(extend_stream(shards_[index], count));
  }
  return shards_.size() > bounds.size();
}

void TailReader::add_shards(std::span<const TailStream> streams) {
  for (const TailStream& stream : streams) {
    for (std::uint32_t i = 0; i < stream.groups.size(); ++i) {
      const ShardKey key{.stream = stream.id, .shard = ShardNumber(i)};
      if (options_.tail.shard && *options_.tail.shard != key.shard) continue;
      shards_.add(settings_, key, std::string(stream.name), options_.seed)
          .set_group(stream.groups[i]);
    }
  }
  fit_to_shard_count();
}

Result<void> TailReader::drop_deleted() {
  for (TailShard& shard : shards_) {
    const auto found = resolver_.streams().find(shard.stream());
    if (found != resolver_.streams().end() && StreamId(found->second.id()) == shard.key().stream)
      continue;
    if (!options_.tail.skip_deleted) {
      return lignum::fail(Errc::kNotFound,
                          "stream '" + shard.stream() + "' was deleted while it was being read");
    }
    locator_.skip(shard);
    if (phase_ == Phase::kLocating) continue;
    shard.finish();
    refresh(shard);
  }
  return {};
}

void TailReader::regroup() {
  if (!groups_) return;
  for (const auto& [name, stream] : resolver_.streams()) {
    for (const wire::ShardPlacement& placement : stream.shards()) {
      TailShard* const shard =
          shards_.find({.stream = StreamId(stream.id()), .shard = ShardNumber(placement.shard())});
      if (shard != nullptr) groups_->regroup(*shard, GroupId(placement.group()));
    }
  }
}

void TailReader::locate(MonotonicTime now) {
  phase_ = Phase::kLocating;
  silent_since_.reset();
  start_.pin_cursor_times();
  const TailLocator::Round round{.bulk = groups_.has_value(),
                                 .with_splits = wants_splits(),
                                 .last = last_ ? &*last_ : nullptr,
                                 .scan = scan_.get()};
  if (locator_.begin(round, now, requests_) == TailLocator::Progress::kComplete)
    on_all_located(now);
}

void TailReader::on_offsets(std::uint64_t token, const CallResult& result, MonotonicTime now) {
  const auto progress = locator_.on_reply(token, result, now, requests_);
  if (!progress) return fail(progress.error());
  if (*progress == TailLocator::Progress::kComplete) return on_all_located(now);
  if (*progress == TailLocator::Progress::kAwaitsLookup && !resolver_.active())
    resolver_.begin(now, requests_);
}

void TailReader::on_all_located(MonotonicTime now) {
  const auto added = add_announced_shards();
  if (!added) return fail(added.error());
  if (*added) {
    fit_to_shard_count();
    // The lookup finds the groups of these shards.
    locator_.await_lookup();
    resolver_.require_current();
    return resolver_.begin(now, requests_);
  }
  if (start_.allow_leads(locator_.bounds())) {
    settings_.since = start_.since();
    return locate(now);
  }
  if (options_.tail.start.kind == TailStart::Kind::kLast) return search_last(now);
  // The cursor may name an added shard, which only the leader of shard 0 is sure to announce.
  if (start_.lacks_cursor_shard() && locator_.confirm_ends()) return locate(now);
  if (const auto checked = start_.check_cursor(); !checked) return fail(checked.error());
  std::vector<TailPosition> starts;
  for (const TailShard& shard : shards_) {
    const TailBounds& bounds = locator_.bounds().at(shard.index());
    const Result<TailPosition> start = locator_.skipped().contains(shard.index())
                                           ? TailPosition{.offset = bounds.watermark}
                                           : start_.position_of(shard, bounds);
    // A new leader may not know yet what the last one had committed.
    if (!start) return locator_.confirm_ends() ? locate(now) : fail(start.error());
    starts.push_back(*start);
  }
  begin_reading(starts, locator_.bounds(), now);
}

void TailReader::begin_reading(const std::vector<TailPosition>& starts,
                               const std::vector<TailBounds>& ends, MonotonicTime now) {
  // In a wide tail the watches wait, not the reads.
  settings_.follow = options_.tail.follow && !groups_;
  for (std::size_t i = 0; i < shards_.size(); ++i) {
    const TailPosition end{.offset = ends.at(i).watermark, .after = ends.at(i).last_append};
    const bool at_end = starts.at(i).offset == end.offset && !starts.at(i).after;
    shards_[i].begin(at_end ? end : starts.at(i),
                     options_.tail.follow ? std::nullopt : std::optional(end));
    if (const ShardKey key = shards_[i].key();
        options_.tail.follow && !options_.tail.shard && key.shard == ShardNumber(0)) {
      shards_[i].watch_for_growth(shards_.count_of(key.stream));
    }
    // With the time of its first record, a shard is not read before the merge needs it.
    const std::optional<WallTime>& first = ends.at(i).at_time;
    if (groups_ && first && starts.at(i).offset == ends.at(i).at)
      shards_[i].raise_bound(*first - Duration(1));
  }
  if (scan_) {
    resume_scanned(now);
  } else if (shards_.size() > options_.offset_cursor_shards_max) {
    time_cursors_.emplace(options_.tail, shards_, start_, ends, last_ ? &*last_ : nullptr);
  }
  if (wants_splits()) begin_read_ahead();
  begin_merge(Phase::kReading);
}

bool TailReader::wants_splits() const {
  const TailOptions& tail = options_.tail;
  return !groups_ && !tail.follow && tail.start.kind != TailStart::Kind::kLast &&
         (tail.count || !tail.query.empty());
}

void TailReader::begin_read_ahead() {
  for (const auto& [index, splits] : locator_.splits()) {
    shards_[index].read_ahead(splits, locator_.splits().size(), options_.tail.buffer_bytes_max / 2);
  }
}

void TailReader::begin_merge(Phase phase) {
  phase_ = phase;
  // The search for the last records may have chosen some of a shard that has failed since.
  if (is_partial(options_.tail)) {
    for (const std::size_t index : locator_.skipped()) shards_[index].finish();
  }
  merge_.begin(settings_.until);
  if (groups_) groups_->begin(phase == Phase::kReading && options_.tail.follow);
}

void TailReader::search_last(MonotonicTime now) {
  if (!last_) {
    WallTime newest;
    for (const TailBounds& bounds : locator_.bounds()) {
      newest = std::max(newest, bounds.closed);
    }
    newest = std::min(newest, options_.tail.until.value_or(newest));
    last_.emplace(options_.tail.start.count, locator_.bounds(), newest);
    locate(now);
    return;
  }
  if (last_->on_window(locator_.bounds()) == LastRecordsSearch::Verdict::kRequestAgain) {
    locate(now);
    return;
  }
  for (std::size_t i = 0; i < shards_.size(); ++i) {
    shards_[i].begin({.offset = last_->scan_start(i)}, TailPosition{.offset = last_->end(i)});
  }
  begin_merge(Phase::kScanning);
}

// NOLINTBEGIN(bugprone-unchecked-optional-access): `last_` is set throughout the scan.
void TailReader::scan(MonotonicTime now) {
  if (phase_ != Phase::kScanning) return;
  while (true) {
    if (error_) return;
    const MergeStep step = next_step();
    if (step.kind == MergeStep::Kind::kBlocked) {
      return;
    }
    if (step.kind == MergeStep::Kind::kDone) {
      break;
    }
    if (step.kind == MergeStep::Kind::kGap) {
      // Records that were trimmed meanwhile are no longer among the last.
      if (const auto gap = step.shard->gap(); gap && gap->reason != Errc::kTrimmed) {
        last_->on_unreadable(step.shard->index(), gap->from);
      }
      step.shard->clear_gap();
      wants_turn_ = true;
      refresh(*step.shard);
    } else if (const auto counted = count_batch(*step.shard); !counted) {
      fail(counted.error());
      return;
    }
  }
  wants_turn_ = true;
  if (const auto found = last_->on_scanned()) {
    // If the scan ended at `until`, the cursor must not be after it.
    std::vector<TailPosition> starts;
    starts.reserve(shards_.size());
    for (std::size_t i = 0; i < shards_.size(); ++i) {
      starts.push_back({.offset = std::min(found->at(i), shards_[i].resume_from().offset)});
    }
    begin_reading(starts, last_->ends(), now);
  } else {
    locate(now);
  }
}

Result<void> TailReader::count_batch(TailShard& shard) {
  CHECK(last_.has_value());
  TRY(open(shard));
  while (current_) {
    TRY_ASSIGN(record, next_record(*current_));
    if (record == nullptr) {
      current_.reset();
    } else {
      last_->on_record(shard.index(), record->offset, current_->batch.append_time);
    }
  }
  return {};
}
// NOLINTEND(bugprone-unchecked-optional-access)

}  // namespace lignum::net
