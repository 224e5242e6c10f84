#include "net/client/tail/tail_shard.h"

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
#include "net/client/proto_convert.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_read_ahead.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

// Redirects for a moving shard are not reported as a stall until they exceed this number.
constexpr int kQuietRedirectsMax = 6;
// An empty reply that arrives sooner than this did not long-poll as requested.
constexpr Duration kEarlyReply = 50 * kMillisecond;
constexpr Duration kEarlyReplyPause = 10 * kMillisecond;

template <class Groups>
void name_stream(const std::string& stream, Groups& groups) {
  Groups unnamed = std::exchange(groups, {});
  while (!unnamed.empty()) {
    auto group = unnamed.extract(unnamed.begin());
    group.key().stream = stream;
    groups.insert(groups.end(), std::move(group));
  }
}

}  // namespace

std::size_t decoding_overhead(const Counts& counts) {
  constexpr std::size_t kNodeBytes = 64;
  std::size_t bytes = counts.records.size() * (kNodeBytes + sizeof(RecordGroup));
  for (const auto& [group, numbers] : counts.numbers) {
    bytes += sizeof group + sizeof numbers + (1 + numbers.rounded.size()) * kNodeBytes;
  }
  return bytes;
}

TailShard::TailShard(const Settings& settings, ShardKey key, std::string stream,
                     std::uint32_t token_base, std::uint64_t seed)
    : settings_(settings),
      key_(key),
      stream_(std::move(stream)),
      index_(token_base - 1),
      next_token_(static_cast<std::uint64_t>(token_base) << 32U),
      backoff_(settings.backoff, seed) {}

void TailShard::begin(const TailPosition& from, const std::optional<TailPosition>& end) {
  position_ = from;
  fetch_ = from.offset;
  fetch_after_ = from.after;
  entry_ = from.offset;
  end_ = end ? std::optional(end->offset) : std::nullopt;
  end_after_ = end ? end->after : std::nullopt;
  bound_ = WallTime::min();
  finished_ = false;
  quiet_ = false;
  knows_next_time_ = false;
  queue_.clear();
  queued_bytes_ = 0;
  gap_.reset();
  counts_.reset();
  ahead_.reset();
  poll_.reset();
  close_.reset();
  poll_at_.reset();
  close_at_.reset();
  check_end();
}

void TailShard::begin_added(WallTime after) {
  begin({.offset = Offset(0)}, std::nullopt);
  opening_ = true;
  raise_bound(after);
}

void TailShard::note_stream_shards(std::uint32_t stream_shards) {
  if (known_shards_ == 0 || stream_shards <= known_shards_) return;
  // The bound comes from replies without these shards, so it precedes their announcement.
  if (!added_) added_ = Added{.after = bound_};
  added_->count = known_shards_ = stream_shards;
}

void TailShard::read_ahead(std::span<const TailPosition> splits, std::size_t shards,
                           std::size_t bytes_max) {
  // With these, one shard begins with as many reads as a stream with the default four shards.
  constexpr std::size_t kFirstReadsAhead = 3;
  constexpr std::size_t kReadsAheadMax = 16;
  CHECK(end_.has_value());
  if (shards > kReadsAheadMax) return;
  ahead_read_bytes_ = static_cast<std::uint32_t>(
      std::clamp<std::size_t>(bytes_max / (kReadsAheadMax + shards), kReadBytesMin, kReadBytesMax));
  ahead_ = std::make_unique<TailReadAhead>(
      splits, TailReadAhead::Options{.bytes_max = bytes_max / shards,
                                     .reply_bytes = ahead_read_bytes_,
                                     .window_first = kFirstReadsAhead / shards,
                                     .window_max = kReadsAheadMax / shards,
                                     .end = *end_,
                                     .until = settings_.until});
}

// The first reply often has all the records that the reader wants, or shows that there are none.
bool TailShard::is_ahead_active() const {
  return ahead_ && !finished_ && (settings_.count || fetch_ != entry_);
}

TailShard::Effect TailShard::take_read_ahead() {
  while (ahead_ && wants_read()) {
    const std::optional<TailReadAhead::Read> read = ahead_->take(fetch_position());
    if (!read) break;
    if (read->token) poll_ = Read{.token = *read->token, .from = fetch_, .sent = read->sent};
    if (read->reply && take_reply(*read->reply, read->payload) == Effect::kFailed) {
      return Effect::kFailed;
    }
  }
  return Effect::kNone;
}

void TailShard::check_end() {
  const bool past_end = end_ && fetch_ >= *end_;
  // Times are whole microseconds, so anything later than until - 1 is at or after until.
  const bool past_until = settings_.until && bound_ >= *settings_.until - Duration(1);
  finished_ = finished_ || past_end || past_until;
}

std::uint32_t TailShard::read_bytes() const {
  if (buggify(Buggify::kNetShortRead)) return kReadBytesMin;
  return static_cast<std::uint32_t>(
      std::clamp<std::size_t>(settings_.buffer_bytes / 2, kReadBytesMin, kReadBytesMax));
}

TailRequest TailShard::read(const TailPosition& from, MonotonicTime now, std::uint32_t wait_ms) {
  TailRequest request{.token = next_token_++,
                      .request = {},
                      .shard = key_,
                      .retry = Retry::kNever,
                      .deadline = now + wait_ms * kMillisecond + kReadTimeout,
                      .group = group_};
  wire::ReadRequest& body = *request.request.mutable_read();
  body.set_stream(key_.stream.value());
  body.set_shard(key_.shard.value());
  body.set_from_offset(from.offset.value());
  if (from.after) body.set_after_us(to_micros(*from.after));
  body.set_bytes_max(from.offset == fetch_ ? read_bytes() : ahead_read_bytes_);
  if (const auto stop = is_ahead_active() ? ahead_->stop_for(from.offset) : std::nullopt) {
    body.set_stop_offset(stop->value());
  }
  body.set_wait_ms(wait_ms);
  body.set_known_shards(known_shards_);
  body.mutable_position_names()->Add(settings_.position_names.begin(),
                                     settings_.position_names.end());
  describe_read(body);
  return request;
}

void TailShard::Settings::describe_read(wire::ReadRequest& request,
                                        std::optional<Offset> end) const {
  if (level_mask != 0xFFFFFFFFU) request.set_level_mask(level_mask);
  if (!query.empty()) request.set_query(query);
  if (!count && !filter_stages.empty()) request.set_filter_stages(filter_stages);
  request.set_with_stats(with_stats);
  if (!count && !query.empty() && until) request.set_reads_until_us(to_micros(*until));
  if (!count) return;
  const CountBy& by = *count;
  wire::CountSpec& spec =
      by.stages.empty() ? *request.mutable_count() : *request.mutable_aggregate();
  spec.set_stages(by.stages);
  if (!by.stages.empty() || by.encoded) spec.set_stages_version(kPipelineStateVersion);
  spec.set_second_field(by.second_field);
  spec.set_of(by.of);
  spec.set_origin_us(to_micros(by.origin));
  spec.set_interval_us(to_micros(by.interval));
  spec.set_level(by.level);
  spec.set_stream(by.stream);
  spec.set_field(by.field);
  if (end) spec.set_below_offset(end->value());
  if (since) spec.set_since_us(to_micros(*since));
  if (until) spec.set_until_us(to_micros(*until));
}

bool TailShard::wants_read() const {
  if (finished_ || quiet_ || gap_ || counts_ || poll_) return false;
  const std::size_t next =
      std::clamp<std::size_t>(settings_.buffer_bytes / 2, kReadBytesMin, kReadBytesMax);
  return queue_.empty() || queued_bytes_ + next <= settings_.buffer_bytes;
}

void TailShard::begin_bulk_read(std::uint64_t token, MonotonicTime now, wire::BulkShard& request) {
  request.set_stream(key_.stream.value());
  request.set_shard(key_.shard.value());
  request.set_from_offset(fetch_.value());
  if (fetch_after_) request.set_after_us(to_micros(*fetch_after_));
  if (end_) request.set_below_offset(end_->value());
  request.set_knows_next_time(knows_next_time_);
  poll_at_.reset();
  poll_ = Read{.token = token, .from = fetch_, .sent = now};
}

bool TailShard::end_bulk_read(std::optional<std::uint64_t> token) {
  if (!poll_ || poll_->token != token) return false;
  poll_.reset();
  return true;
}

TailShard::Effect TailShard::on_bulk_result(const wire::BulkResult& result, const Payload& payload,
                                            WallTime closed, MonotonicTime now) {
  clear_stall();
  note_stream_shards(result.stream_shards());
  const Offset from = fetch_;
  if (result.has_read() && take_reply(result.read(), payload) == Effect::kFailed) {
    return Effect::kFailed;
  }
  if (result.unchanged()) raise_bound(closed);
  if (result.has_next_time_us()) {
    raise_bound(wall_time(result.next_time_us()) - Duration(1));
    knows_next_time_ = true;
  }
  // The node lags behind the end, or behind a watch.
  if (fetch_ == from && !result.postponed()) poll_at_ = now + kEarlyReplyPause;
  return Effect::kNone;
}

void TailShard::raise_bound(WallTime time) {
  bound_ = std::max(bound_, time);
  check_end();
}

void TailShard::turn(MonotonicTime now, std::vector<TailRequest>& requests) {
  wakeup_ = MonotonicTime::max();
  if (wants_read()) send_poll(now, requests);
  while (is_ahead_active()) {
    const std::optional<TailPosition> from = ahead_->start_read(fetch_, next_token_, now);
    if (!from) break;
    requests.push_back(read(*from, now, 0));
  }
}

void TailShard::send_poll(MonotonicTime now, std::vector<TailRequest>& requests) {
  if (poll_at_ && now < *poll_at_) {
    wakeup_ = *poll_at_;
    return;
  }
  poll_at_.reset();
  const bool waits = settings_.follow && !buggify(Buggify::kNetNoWait);
  requests.push_back(read(fetch_position(), now, waits ? kPollWaitMs : 0));
  poll_ = Read{.token = requests.back().token, .from = fetch_, .sent = now};
}

void TailShard::request_close(WallTime target, MonotonicTime now,
                              std::vector<TailRequest>& requests) {
  if (finished_ || gap_ || close_ || bound_ >= target) {
    return;
  }
  if (close_at_ && now < *close_at_) {
    wakeup_ = std::min(wakeup_, *close_at_);
    return;
  }
  close_at_.reset();
  requests.push_back(read(fetch_position(), now, kPollWaitMs));
  requests.back().request.mutable_read()->set_close_us(to_micros(target));
  close_ = Read{.token = requests.back().token, .from = fetch_, .sent = now};
}

TailShard::Effect TailShard::on_reply(std::uint64_t token, const CallResult& result,
                                      MonotonicTime now) {
  if (poll_ && poll_->token == token) {
    const Read read = *poll_;
    poll_.reset();
    if (ahead_) ahead_->adapt(result, now - read.sent);
    if (result.error) {
      return on_error(*result.error, result.response, now, poll_at_);
    }
    const Effect effect = on_read(read, result);
    // This also applies without long polling: a node that lags behind the end has nothing to return
    // yet.
    if (fetch_ == read.from && now - read.sent < kEarlyReply) {
      poll_at_ = now + kEarlyReplyPause;
    }
    return effect;
  }
  if (close_ && close_->token == token) {
    const Read read = *close_;
    close_.reset();
    if (result.error) {
      return on_error(*result.error, result.response, now, close_at_);
    }
    const Effect effect = on_read(read, result);
    if (fetch_ == read.from && now - read.sent < kEarlyReply) {
      close_at_ = now + kEarlyReplyPause;
    }
    return effect;
  }
  if (ahead_) ahead_->on_reply(token, result, now);
  return Effect::kNone;
}

TailShard::Effect TailShard::on_error(const Error& error, const wire::Response& response,
                                      MonotonicTime now, std::optional<MonotonicTime>& retry) {
  // Errors beyond the end concern records that were not requested.
  if (finished_) {
    return Effect::kNone;
  }
  if (error.code() == Errc::kTrimmed && response.failure().has_start_offset()) {
    on_gap(Offset(response.failure().start_offset()), error);
    return Effect::kNone;
  }
  const bool unreadable = error.code() == Errc::kCorrupt || error.code() == Errc::kIo;
  if (unreadable && response.failure().has_readable_offset()) {
    on_gap(Offset(response.failure().readable_offset()), error);
    return Effect::kNone;
  }
  if (error.code() == Errc::kSkew) {
    stalled_ = error;
    retry = now + kSkewPause;
    return Effect::kNone;
  }
  if (error.may_retry() || error.code() == Errc::kNotFound) {
    const bool moves = static_cast<Errc>(response.failure().code()) == Errc::kNotFound &&
                       response.failure().has_group();
    if ((!moves && !opening_) || ++redirects_ > kQuietRedirectsMax) stalled_ = error;
    retry = now + std::max(backoff_.next(), retry_after_of(response));
    return error.code() == Errc::kNotFound ? Effect::kStreamMayBeGone : Effect::kNone;
  }
  error_ = Error(error.code(), position_text() + ": " + error.message());
  return Effect::kFailed;
}

void TailShard::on_gap(Offset to, const Error& error) {
  if (to <= fetch_ || gap_) {
    return;
  }
  gap_ = Gap{.stream = stream_,
             .stream_id = key_.stream,
             .shard = key_.shard,
             .from = fetch_,
             .to = to,
             .reason = error.code()};
  gap_error_ = error;
  fetch_ = to;
  fetch_after_.reset();
  entry_ = to;
  knows_next_time_ = false;
}

void TailShard::clear_stall() {
  stalled_.reset();
  redirects_ = 0;
  opening_ = false;
  backoff_.reset();
}

TailShard::Effect TailShard::on_read(const Read& read, const CallResult& result) {
  clear_stall();
  // The other read finished first, so this reply is redundant.
  if (read.from != fetch_ || finished_ || gap_) {
    return Effect::kNone;
  }
  if (!result.response.has_read()) {
    error_ = Error(Errc::kProtocol, position_text() + ": invalid reply to a read request");
    return Effect::kFailed;
  }
  return take_reply(result.response.read(), result.payload);
}

TailShard::Effect TailShard::take_reply(const wire::ReadReply& reply, const Payload& payload) {
  const Offset from = fetch_;
  note_stream_shards(reply.stream_shards());
  knows_next_time_ = false;
  if (const auto taken = take_batches(reply, payload); !taken) {
    error_ = taken.error();
    return Effect::kFailed;
  }
  const Offset next(reply.next_offset());
  if (next < fetch_ || (next > fetch_ && !skips_allowed())) {
    error_ = Error(Errc::kProtocol, position_text() + ": the node continues at offset " +
                                        std::to_string(next.value()) + " instead");
    return Effect::kFailed;
  }
  // A compaction has passed the end, so the newest records of some keys lie beyond it. A read of
  // the whole shard continues to them, because it would otherwise lack these keys.
  const Offset compacted(reply.compacted_below());
  if (end_ && compacted > *end_ && entry_.value() <= reply.start_offset() && !settings_.until &&
      !skips_allowed()) {
    end_ = compacted;
    end_after_.reset();
  }
  fetch_ = next;
  fetch_after_ =
      reply.has_next_after_us() ? std::optional(wall_time(reply.next_after_us())) : std::nullopt;
  // Batches were left out: the merge need not wait for them.
  if (fetch_after_ && next > from) bound_ = std::max(bound_, *fetch_after_);
  if (reply.next_offset() >= reply.watermark()) {
    bound_ = std::max(bound_, wall_time(reply.closed_time_us()));
  }
  check_end();
  return Effect::kNone;
}

Result<void> TailShard::take_batches(const wire::ReadReply& reply, const Payload& payload) {
  std::size_t at = 0;
  for (const wire::BatchInfo& info : reply.batches()) {
    const Offset base(info.base_offset());
    const Offset next = base + info.record_count();
    if (info.bytes() > payload.size() - at || info.record_count() == 0 || next <= fetch_ ||
        (base < fetch_ && fetch_ != entry_) || next > Offset(reply.next_offset())) {
      return fail(Errc::kProtocol, position_text() + ": the node sent an inconsistent batch list");
    }
    if (base > std::max(fetch_, Offset(reply.compacted_below())) && !skips_allowed()) {
      return fail(Errc::kProtocol, position_text() +
                                       ": the node skipped the records up to offset " +
                                       std::to_string(base.value()));
    }
    if (wall_time(info.append_time_us()) <= bound_) {
      return fail(Errc::kProtocol,
                  position_text() + ": a batch's append time is not after the closed time");
    }
    bound_ = wall_time(info.append_time_us());
    fetch_ = next;
    queued_bytes_ += info.bytes();
    queue_.push_back({.bytes = payload.slice(at, info.bytes()),
                      .base = base,
                      .record_count = info.record_count(),
                      .append_time = wall_time(info.append_time_us()),
                      .level_mask = info.level_mask()});
    at += info.bytes();
  }
  if (reply.counts_bytes() == 0) return {};
  if (reply.counts_bytes() > payload.size() - at) {
    return fail(Errc::kProtocol, position_text() + ": the node's counts are truncated");
  }
  TRY_ASSIGN(counts, counts_of(payload.bytes().subspan(at, reply.counts_bytes())));
  counts_bytes_ = reply.counts_bytes() + decoding_overhead(counts);
  counts_ = std::make_unique<Counts>(std::move(counts));
  return {};
}

void TailShard::drop_batches() {
  for (Batch& batch : queue_) batch.bytes = {};
  ahead_.reset();
  counts_.reset();
}

Counts TailShard::take_counts() {
  CHECK(counts_ != nullptr);
  Counts counts = std::move(*counts_);
  counts_.reset();
  // A node of version 1.0 does not group by stream.
  if (settings_.count && settings_.count->stream) {
    name_stream(stream_, counts.records);
    name_stream(stream_, counts.numbers);
  }
  counts.stream = stream_;
  counts.stream_id = key_.stream;
  counts.shard = key_.shard;
  return counts;
}

TailShard::Batch TailShard::take() {
  Batch batch = std::move(queue_.front());
  queue_.pop_front();
  queued_bytes_ -= batch.bytes.size();
  return batch;
}

void TailShard::pass(const Batch& batch) {
  const Offset past = batch.base + batch.record_count;
  if (!end_ || past <= *end_) return advance(past, batch.append_time);
  // The record before the end may lie in an earlier batch, with a time of its own.
  position_ = {.offset = *end_, .after = batch.base < *end_ ? batch.append_time : end_after_};
}

void TailShard::clear_gap() {
  CHECK(gap_.has_value());
  position_ = {.offset = gap_->to};
  gap_.reset();
  check_end();
}

void TailShard::finish() {
  finished_ = true;
  fetch_ = position_.offset;
  fetch_after_ = position_.after;
  queue_.clear();
  queued_bytes_ = 0;
  gap_.reset();
  stalled_.reset();
  ahead_.reset();
  poll_.reset();
  close_.reset();
}

TailPosition TailShard::resume_from() const {
  const bool past_end = end_ && *end_ < fetch_;
  const TailPosition fetched =
      past_end ? TailPosition{.offset = *end_, .after = end_after_} : fetch_position();
  const bool waiting = !queue_.empty() || gap_;
  return waiting || fetched.offset < position_.offset ? position_ : fetched;
}

std::string TailShard::position_text() const {
  return stream_ + "/" + std::to_string(key_.shard.value()) + " at offset " +
         std::to_string(fetch_.value());
}

TailShard& TailShards::add(const TailShard::Settings& settings, ShardKey key, std::string stream,
                           std::uint64_t seed) {
  Stream& known =
      streams_.try_emplace(key.stream.value(), Stream{.first = shards_.size()}).first->second;
  if (known.first + known.count++ != shards_.size()) apart_.emplace(key, shards_.size());
  const auto token_base = static_cast<std::uint32_t>(shards_.size() + 1);
  return shards_.emplace_back(settings, key, std::move(stream), token_base, seed + token_base);
}

TailShard* TailShards::find(ShardKey key) {
  const auto stream = streams_.find(key.stream.value());
  if (stream == streams_.end()) return nullptr;
  const std::uint32_t lowest = shards_[stream->second.first].key().shard.value();
  const std::size_t index = stream->second.first + (key.shard.value() - lowest);
  if (index < shards_.size() && shards_[index].key() == key) return &shards_[index];
  const auto apart = apart_.find(key);
  return apart == apart_.end() ? nullptr : &shards_[apart->second];
}

std::vector<std::uint64_t> TailShards::stream_ids() const {
  std::vector<std::uint64_t> ids;
  ids.reserve(streams_.size());
  for (const auto& [id, stream] : streams_) ids.push_back(id);
  return ids;
}

}  // namespace lignum::net
