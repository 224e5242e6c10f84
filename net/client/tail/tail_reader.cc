#include "net/client/tail/tail_reader.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_group_reads.h"
#include "net/client/tail/tail_locator.h"
#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_resolver.h"
#include "net/client/tail/tail_scan.h"
#include "net/client/tail/tail_shard.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/compression.h"
#include "storage/format/level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_reader.h"
#include "storage/format/record_fields.h"

namespace lignum::net {

namespace {

constexpr std::uint32_t kAllLevels = 0xFFFFFFFFU;
// A search returns batches of a few records, and waking the client's thread costs more than reading
// one. Such batches share a turn, unless their shard runs empty or the reader has to wait.
constexpr std::size_t kSmallBatchBytes = std::size_t{8} << 10;
constexpr std::uint32_t kSmallBatchesPerTurn = 64;

}  // namespace

TailReader::TailReader(Options options)
    : options_(std::move(options)),
      reads_deleted_(std::ranges::any_of(options_.tail.streams, is_deleted_name)),
      resolver_(options_.tail, options_.request_timeout, Backoff(options_.backoff, options_.seed)) {
}

std::vector<TailRequest> TailReader::take_requests() {
  for (TailRequest& each : requests_) each.request.set_include_deleted(reads_deleted_);
  return std::exchange(requests_, {});
}

void TailReader::fail(Error error) {
  if (!error_) {
    error_ = std::move(error);
  }
}

Result<void> TailReader::report_memory() {
  // Memory per shard, including its entries in the merge, in requests and in a cursor.
  constexpr std::size_t kShardBytes = 750;
  if (!options_.tail.on_memory) return {};
  const std::size_t shards = std::max(shards_.size(), resolver_.shard_count());
  // Each read in flight has a copy of the query and of the names to count by.
  std::size_t read_bytes = options_.tail.query.size() + options_.tail.filter_stages.size();
  if (const std::optional<CountBy>& by = options_.tail.count) {
    read_bytes += by->field.size() + by->second_field.size() + by->of.size() + by->stages.size();
  }
  auto allowed = options_.tail.on_memory(
      shards * kShardBytes + 2 * std::min(shards, options_.narrow_shards_max) * read_bytes +
      merge_.buffered_bytes() + returned_bytes_ + (last_ ? last_->memory_bytes() : 0) +
      (groups_ ? groups_->state_bytes() : 0) + (scan_ ? scan_->bytes() : 0));
  if (allowed) return {};
  fail(allowed.error());
  // The reader may be blocked for a long time before it sees the error.
  for (TailShard& shard : shards_) shard.drop_batches();
  while (groups_ && groups_->state_bytes() > 0) std::ignore = groups_->take_state();
  return allowed;
}

void TailReader::on_reply(std::uint64_t token, const CallResult& result, MonotonicTime now) {
  if (error_) {
    return;
  }
  if (options_.tail.on_search && result.response.has_search_stats()) {
    options_.tail.on_search(work_of(result.response.search_stats()));
  }
  const std::uint64_t owner = token >> 32U;
  if (owner == TailScan::kTokenBase) return on_scan(token, result, now);
  if (token == TailResolver::kToken) return on_resolve(result, now);
  if (owner == 0) return on_offsets(token, result, now);
  if (groups_ && owner == TailGroups::kTokenBase) {
    const TailGroups::Outcome outcome = groups_->on_reply(token, result, now, requests_);
    if (outcome.progress) silent_since_.reset();
    if (outcome.resolve) resolver_.schedule(now);
    for (const auto& [index, added] : outcome.added)
      follow_added_shards(shards_[index], added, now);
    if (outcome.error) fail(*outcome.error);
    return;
  }
  TailShard& shard = shards_[owner - 1];
  const Offset fetched = shard.fetched();
  const std::size_t queued_bytes = shard.queued_bytes();
  const TailShard::Effect effect = shard.on_reply(token, result, now);
  // A reply that was read ahead is progress too.
  if (shard.fetched() != fetched || shard.queued_bytes() > queued_bytes) {
    silent_since_.reset();
  }
  refresh(shard);
  if (const auto added = shard.take_added()) follow_added_shards(shard, *added, now);
  switch (effect) {
    case TailShard::Effect::kNone:
      return;
    case TailShard::Effect::kStreamMayBeGone:
      resolver_.schedule(now);
      return;
    case TailShard::Effect::kFailed:
      fail(shard.error());
      return;
  }
}

void TailReader::follow_added_shards(const TailShard& first, const TailShard::Added& added,
                                     MonotonicTime now) {
  const std::size_t before = shards_.size();
  if (const auto extended = extend_stream(first, added.count); !extended)
    return fail(extended.error());
  for (std::size_t index = before; index < shards_.size(); ++index) {
    shards_[index].begin_added(added.after);
    merge_.add(shards_[index]);
    if (groups_) groups_->add(shards_[index]);
  }
  const bool was_narrow = !groups_;
  fit_to_shard_count();
  if (was_narrow && groups_) {
    settings_.follow = false;
    for (TailShard& shard : shards_) shard.forget_reads();
    groups_->begin(true);
  }
  resolver_.reset_backoff();
  resolver_.schedule(now);
}

void TailReader::refresh(TailShard& shard) {
  merge_.update(shard);
  if (groups_) groups_->schedule(shard);
}

MergeStep TailReader::next_step() const {
  return merge_.next_step(groups_ ? groups_->quiet_bound() : std::nullopt);
}

void TailReader::turn(MonotonicTime now) {
  next_wakeup_ = MonotonicTime::max();
  wants_turn_ = false;
  finished_batches_ = 0;
  if (error_ || !report_memory()) {
    return;
  }
  if (phase_ == Phase::kStart) return begin(now);
  if (phase_ != Phase::kScanning && phase_ != Phase::kReading) {
    return;
  }
  if (groups_) {
    groups_->turn(now, requests_);
  } else {
    for (TailShard& shard : shards_) turn_shard(shard, now);
  }
  close_target_.reset();
  if (phase_ == Phase::kReading && options_.tail.follow && !current_) {
    request_closed_time(now);
  }
  if (groups_) {
    next_wakeup_ = groups_->next_wakeup();
  } else {
    for (const TailShard& shard : shards_)
      next_wakeup_ = std::min(next_wakeup_, shard.next_wakeup());
  }
  next_wakeup_ = std::min(next_wakeup_, resolver_.turn(now, requests_));
  check_idle_timeout(now);
}

void TailReader::turn_shard(TailShard& shard, MonotonicTime now) {
  if (shard.reads_ahead()) {
    const Offset fetched = shard.fetched();
    if (shard.take_read_ahead() == TailShard::Effect::kFailed) return fail(shard.error());
    if (shard.fetched() != fetched) silent_since_.reset();
    refresh(shard);
  }
  shard.turn(now, requests_);
}

void TailReader::check_idle_timeout(MonotonicTime now) {
  const bool endless = phase_ == Phase::kReading && options_.tail.follow;
  const bool waits =
      !endless && !current_ && !has_counts() && next_step().kind == MergeStep::Kind::kBlocked;
  if (!waits) {
    // If the reader is not consuming records, the tail sends no requests, so silence is expected.
    silent_since_.reset();
    return;
  }
  const MonotonicTime deadline = silent_since_.value_or(now) + options_.request_timeout;
  if (now < deadline) {
    silent_since_ = deadline - options_.request_timeout;
    next_wakeup_ = std::min(next_wakeup_, deadline);
    return;
  }
  const TailShard* const awaited = merge_.awaited();
  CHECK(awaited != nullptr);
  if (is_partial(options_.tail)) {
    // Each of the other shards that the outage has hit would cost another timeout.
    for (TailShard& shard : shards_) {
      const bool is_hit = shard.group() == awaited->group() || shard.stalled();
      if (&shard == awaited || (is_hit && !shard.finished() && shard.fetched() < shard.end())) {
        locator_.leave_out(shard);
        shard.finish();
        refresh(shard);
      }
    }
    silent_since_.reset();
    next_wakeup_ = now;
    return;
  }
  std::string why = "timed out waiting for shard " + awaited->stream() + "/" +
                    std::to_string(awaited->key().shard.value()) + " after " +
                    std::to_string(to_millis(options_.request_timeout)) + " ms";
  if (const std::optional<Error> error = awaited->stalled() ? awaited->stalled() : stalled()) {
    why += "; the last attempt ended with " + error->describe();
  }
  fail(outage_error(options_.tail, Errc::kTimeout, std::move(why)));
}

void TailReader::request_closed_time(MonotonicTime now) {
  const MergeStep step = next_step();
  if (step.kind != MergeStep::Kind::kBlocked) {
    return;
  }
  close_target_ = step.target;
  // Even if no batch is waiting, the end is known only once the closed time has passed `until`.
  const auto target =
      step.target || !settings_.until ? step.target : std::optional(*settings_.until - Duration(1));
  if (!target) return;
  if (groups_) return groups_->request_close(*target, now, requests_);
  for (TailShard& shard : shards_) {
    if (shard.head() == nullptr) shard.request_close(*target, now, requests_);
  }
}

Result<std::optional<Tail::Item>> TailReader::next() {
  while (!error_ && phase_ == Phase::kReading) {
    report_shortfall();
    if (current_) {
      if (auto item = take_record(*current_)) {
        return item;
      }
      continue;
    }
    if (has_counts()) return take_counts();
    const MergeStep step = next_step();
    if (step.kind == MergeStep::Kind::kDone) {
      return Tail::Item(Tail::End{});
    }
    if (step.kind == MergeStep::Kind::kBlocked) {
      on_blocked(step);
      return std::optional<Tail::Item>();
    }
    if (step.kind == MergeStep::Kind::kGap) {
      if (auto item = take_gap(*step.shard)) {
        return item;
      }
    } else if (const auto opened = open(*step.shard); !opened) {
      fail(opened.error());
    }
  }
  if (error_) {
    return std::unexpected(*error_);
  }
  return std::optional<Tail::Item>();
}

// An erasure or a compaction leaves no gap. Older records cannot take the place of the missing
// ones, because newer ones may have been returned already.
void TailReader::report_shortfall() {
  if (!last_) return;
  const auto* const expected = last_->expected();
  if (expected == nullptr) return;
  const bool is_passed = resume_position(shards_[expected->shard]).offset > expected->offset;
  if (!is_passed && (current_ || next_step().kind != MergeStep::Kind::kDone)) return;
  if (options_.tail.on_shortfall) options_.tail.on_shortfall(expected->append_time);
  last_->clear_expected();
}

void TailReader::on_blocked(const MergeStep& step) {
  if (std::exchange(finished_batches_, 0) == 0) return;
  // Long polls are repeated when their replies arrive. Unless a closed time is needed, a turn would
  // wake the client's thread only to report the memory.
  if (!long_polls() || step.target || settings_.until || !report_memory()) wants_turn_ = true;
}

bool TailReader::is_blocked() const {
  return !error_ && phase_ == Phase::kReading && !current_ && !has_counts() &&
         next_step().kind == MergeStep::Kind::kBlocked;
}

bool TailReader::has_counts() const {
  return merge_.counted() != nullptr || (groups_ && groups_->state_bytes() > 0);
}

Result<Tail::Item> TailReader::take_counts() {
  wants_turn_ = true;
  if (TailShard* const counted = merge_.counted()) {
    // The reader may copy them.
    returned_bytes_ = 2 * counted->queued_bytes();
    Tail::Item counts(counted->take_counts());
    refresh(*counted);
    return counts;
  }
  CHECK(groups_.has_value());
  const Payload state = groups_->take_state();
  auto counts = counts_of(state.bytes());
  if (!counts) {
    fail(counts.error());
    return std::unexpected(counts.error());
  }
  returned_bytes_ = 2 * (state.size() + decoding_overhead(*counts));
  TRY(report_memory());
  return *std::move(counts);
}

std::optional<Tail::Item> TailReader::take_record(Current& current) {
  const auto record = next_record(current);
  if (!record) {
    fail(record.error());
    return std::nullopt;
  }
  if (*record != nullptr) {
    if (last_) last_->on_returned(current.shard->index(), (*record)->offset);
    return Tail::Item(to_read_record(current, **record));
  }
  current_.reset();
  returned_bytes_ = 0;
  if (++finished_batches_ >= kSmallBatchesPerTurn && !long_polls()) wants_turn_ = true;
  return std::nullopt;
}

std::optional<Tail::Item> TailReader::take_gap(TailShard& shard) {
  const std::optional<Gap> gap = shard.gap();
  CHECK(gap.has_value());
  if (options_.tail.skip_gaps) {
    shard.clear_gap();
    refresh(shard);
    wants_turn_ = true;
    return Tail::Item(*gap);
  }
  const std::string tail_position = gap->stream + "/" + std::to_string(gap->shard.value());
  if (gap->reason == Errc::kTrimmed) {
    fail(Error(Errc::kTrimmed, tail_position + ": offsets " + std::to_string(gap->from.value()) +
                                   " to " + std::to_string(gap->to.value() - 1) +
                                   " have been trimmed"));
  } else {
    fail(Error(gap->reason, tail_position + " at offset " + std::to_string(gap->from.value()) +
                                ": " + shard.gap_error().message() + "; offset " +
                                std::to_string(gap->to.value()) + " and later are readable"));
  }
  return std::nullopt;
}

Result<void> TailReader::open(TailShard& shard) {
  const TailShard::Batch& head = *shard.head();
  // A node that lacks a part of the log begins too early.
  const bool too_old = head.append_time < start_.time_of(shard);
  std::optional<BatchReader> reader;
  if (!too_old && (head.level_mask & settings_.level_mask) != 0) {
    // Before the batch is taken, so that the cursor stays in front of it if this fails.
    TRY_ASSIGN(opened, open_reader(shard));
    reader = std::move(opened);
  }
  TailShard::Batch batch = shard.take();
  refresh(shard);
  const bool needs_read = long_polls()
                              ? shard.wants_read()
                              : shard.head() == nullptr || batch.bytes.size() > kSmallBatchBytes;
  if (!reader || needs_read || phase_ != Phase::kReading) wants_turn_ = true;
  if (time_cursors_) time_cursors_->on_batch(shard, batch.append_time);
  if (!reader) {
    shard.pass(batch);
    return {};
  }
  const bool compressed = reader->header().codec() != Codec::kNone;
  returned_bytes_ = batch.bytes.size() + (compressed ? 2 * reader->remaining().size() : 0);
  current_.emplace(
      Current{.shard = &shard, .batch = std::move(batch), .reader = std::move(*reader)});
  return report_memory();
}

Result<BatchReader> TailReader::open_reader(const TailShard& shard) {
  // A copy, because report_memory() may drop the batches.
  const TailShard::Batch batch = *shard.head();
  auto reader = BatchReader::open(batch.bytes.bytes(), {}, [this](std::size_t bytes) {
    returned_bytes_ = bytes;
    return report_memory();
  });
  if (!reader) {
    return std::unexpected(Error(reader.error().code(),
                                 shard.stream() + "/" + std::to_string(shard.key().shard.value()) +
                                     ": batch at offset " + std::to_string(batch.base.value()) +
                                     ": " + reader.error().message()));
  }
  if (Offset(static_cast<std::uint64_t>(reader->header().base_offset)) != batch.base) {
    return lignum::fail(Errc::kProtocol,
                        shard.stream() + ": a batch's base offset does not match the reply header");
  }
  return reader;
}

Result<const RecordView*> TailReader::next_record(Current& current) {
  TailShard& shard = *current.shard;
  const std::optional<Offset> end = shard.end();
  while (true) {
    TRY_ASSIGN(record, current.reader.next());
    if (record == nullptr || (end && record->offset >= *end)) {
      shard.pass(current.batch);
      return nullptr;
    }
    if (record->offset < shard.position()) {
      continue;  // the batch begins before the requested offset
    }
    shard.advance(record->offset.next(), current.batch.append_time);
    const bool level_matches = settings_.level_mask == kAllLevels ||
                               (level_bit(record->level()) & settings_.level_mask) != 0;
    const auto& filter = options_.tail.filter;
    if (level_matches && (!filter || filter(to_read_record(current, *record)))) return record;
  }
}

ReadRecord TailReader::to_read_record(const Current& current, const RecordView& record) {
  list_fields(record, fields_);
  const TailShard& shard = *current.shard;
  return {.stream = shard.stream(),
          .stream_id = shard.key().stream,
          .shard = shard.key().shard,
          .offset = record.offset,
          .append_time = current.batch.append_time,
          .event_time = record.timestamp,
          .key = record.key,
          .value = record.value.value_or(Bytes()),
          .level = record.level(),
          .fields = fields_,
          .event_nanos = event_nanos_of(record),
          .null_value = !record.value,
          .origin = origin_of(record)};
}

TailPosition TailReader::resume_position(const TailShard& shard) const {
  const bool taken = current_ && current_->shard == &shard;
  return taken ? shard.tail_position() : shard.resume_from();
}

std::string TailReader::cursor() const { return offset_cursor(/*passes_filtered=*/true); }

std::string TailReader::consumed_cursor() const { return offset_cursor(/*passes_filtered=*/false); }

std::string TailReader::offset_cursor(bool passes_filtered) const {
  if (phase_ != Phase::kReading) {
    return start_.cursor() ? options_.tail.start.cursor : std::string();
  }
  TailPositions positions;
  for (const TailShard& shard : shards_) {
    // A scan does not tell the offsets of the shards that it has finished. Those of the other
    // shards still show the progress.
    if (scan_ && shard.end() == Offset(0)) continue;
    positions.emplace_hint(positions.end(), shard.key(),
                           passes_filtered ? resume_position(shard) : shard.tail_position());
  }
  return format_cursor(positions);
}

std::string TailReader::short_cursor() const {
  if (scan_) return {};
  if (!time_cursors_) return cursor();
  WallTime frontier = merge_.frontier(groups_ ? groups_->quiet_bound() : std::nullopt);
  if (current_) frontier = std::min(frontier, current_->batch.append_time - Duration(1));
  const auto by_time = time_cursors_->cursor_at(
      frontier, [this](const TailShard& shard) { return resume_position(shard); });
  if (by_time) return format_time_cursor(*by_time);
  // A paging reader must make progress, even if that requires a long cursor.
  return options_.tail.follow ? options_.tail.start.cursor : cursor();
}

std::optional<Error> TailReader::stalled() const {
  // Waiting for `until` is not a stall, although the nodes report it as kSkew.
  const auto is_stall = [this](const Error& error) {
    return error.code() != Errc::kSkew || close_target_;
  };
  for (const std::uint32_t index : merge_.stalled()) {
    const std::optional<Error>& error = shards_[index].stalled();
    if (error && is_stall(*error)) return error;
  }
  for (const Error& error : groups_ ? groups_->stalled() : std::vector<Error>()) {
    if (is_stall(error)) return error;
  }
  return std::nullopt;
}

}  // namespace lignum::net
