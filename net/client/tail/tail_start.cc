// The part of TailReader that finds the start positions: name resolution, shard bounds, and each
// kind of TailStart.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "net/client/tail/tail_cursor.h"
#include "net/client/tail/tail_group_reads.h"
#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_reader.h"
#include "net/client/tail/tail_scan.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "net/wire/message_framing.h"
#include "net/wire/query_marker.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// A start by event time allows for clocks that are this far ahead. Only shards with a larger lead
// cost a second round of requests.
constexpr Duration kUsualEventLead = kMinute;

namespace {

// Tokens of the tail's own requests have an empty upper half.
constexpr std::uint64_t kResolveToken = 0xFFFFFFFFU;

bool has_position_in(const TailPositions& positions, StreamId stream) {
  const auto first = positions.lower_bound({.stream = stream, .shard = ShardNumber(0)});
  return first != positions.end() && first->first.stream == stream;
}

// Other errors, such as a lack of permission or of budget, fail a partial read too.
bool is_shard_outage(const Error& error) {
  const Errc code = error.code();
  return code == Errc::kTimeout || code == Errc::kUnavailable || code == Errc::kNotLeader ||
         code == Errc::kShuttingDown || code == Errc::kHalted || code == Errc::kUnknownOutcome;
}

}  // namespace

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

Result<void> TailReader::parse_start() {
  const TailStart& start = options_.tail.start;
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

void TailReader::send_resolve(MonotonicTime now) {
  if (phase_ == Phase::kStart) {
    if (const auto parsed = parse_start(); !parsed) {
      fail(parsed.error());
      return;
    }
    phase_ = Phase::kResolving;
    if (auto known = known_streams(); !known.empty()) return begin_streams(std::move(known), now);
  }
  resolving_ = true;
  resolved_.clear();
  resolved_shards_ = 0;
  names_done_ = 0;
  send_names(now);
}

void TailReader::send_names(MonotonicTime now) {
  TailRequest request{.token = kResolveToken,
                      .request = {},
                      .shard = std::nullopt,
                      .retry = Retry::kIdempotent,
                      .deadline = now + options_.request_timeout};
  wire::ResolveRequest& body = *request.request.mutable_resolve();
  body.set_linearizable(confirms_names_);
  std::size_t bytes = 0;
  for (const std::string& name : std::span(options_.tail.streams).subspan(names_done_)) {
    bytes += name.size();
    if (body.names_size() == kNamesMax || (body.names_size() > 0 && bytes > kNamesBytesMax)) {
      break;
    }
    body.add_names(name);
  }
  names_requested_ = static_cast<std::size_t>(body.names_size());
  requests_.push_back(std::move(request));
}

void TailReader::on_own_reply(std::uint64_t token, const CallResult& result, MonotonicTime now) {
  if (token == kResolveToken) {
    on_resolve(result, now);
    return;
  }
  on_offsets(token, result, now);
}

void TailReader::on_resolve(const CallResult& result, MonotonicTime now) {
  if (result.error || !result.response.has_resolve()) {
    resolving_ = false;
    // Once the tail is running, its reads report whether the cluster is reachable.
    if (phase_ == Phase::kResolving || missing_ || locates_again_) {
      fail(result.error.value_or(Error(Errc::kProtocol, "invalid reply to a resolve request")));
    }
    return;
  }
  const wire::ResolveReply& reply = result.response.resolve();
  if (reply.names_left() >= names_requested_) {
    fail(Error(Errc::kProtocol, "the reply to a resolve request contains no names"));
    return;
  }
  for (const wire::StreamInfo& stream : reply.streams()) {
    resolved_.insert_or_assign(stream.name(), stream);
    resolved_shards_ += static_cast<std::size_t>(stream.shards_size());
  }
  if (!report_memory()) return;
  names_done_ += names_requested_ - reply.names_left();
  if (names_done_ < options_.tail.streams.size()) {
    send_names(now);
    return;
  }
  const std::optional<ShardNumber>& shard = options_.tail.shard;
  const bool lacks_shard = phase_ == Phase::kResolving && shard && !resolved_.empty() &&
                           shard->value() >= resolved_shards_;
  // It may have just been added.
  if (lacks_shard && !std::exchange(confirms_names_, true)) return send_resolve(now);
  confirms_names_ = false;
  on_all_resolved(now);
  resolving_ = false;
  resolved_.clear();
}

void TailReader::on_all_resolved(MonotonicTime now) {
  if (phase_ != Phase::kResolving) {
    if (const auto alive = drop_deleted(); !alive) return fail(alive.error());
    regroup();
    extend_cursor_times();
    if (std::exchange(locates_again_, false)) locate(now);
    // The client learns the group of an announced shard only once it is listed.
    const bool lacks_shards = std::ranges::any_of(resolved_, [this](const auto& each) {
      const StreamId id(each.second.id());
      return shards_.contains(id) && std::cmp_less(each.second.shards_size(), shards_.count_of(id));
    });
    if (lacks_shards) resolve_at_ = now + backoff_.next();
    if (const auto missing = std::exchange(missing_, std::nullopt)) {
      skipped_.contains(missing->first) ? locate(now) : fail(missing->second);
    }
    return;
  }
  auto streams = resolved_streams();
  streams ? begin_streams(*std::move(streams), now) : fail(streams.error());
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
               .follow = false,
               .until = tail.until,
               .backoff = options_.backoff,
               .with_stats = tail.on_search != nullptr,
               .filter_stages = tail.filter_stages,
               .position_names = tail.position_names};
  if (tail.start.kind == TailStart::Kind::kTime) {
    settings_.since = tail.start.time;
    if (tail.start.by_event_time) event_since_ = tail.start.time;
    allow_event_lead(kUsualEventLead);
  }
  // A following tail eventually sees records that a new leader does not yet know to be committed.
  // Other tails would end before them.
  ends_confirmed_ = !tail.follow;
  if (!streams.empty() && wants_scan()) return begin_scan(std::move(streams), now);
  add_shards(streams);
  locate(now);
}

bool TailReader::wants_scan() const {
  const TailOptions& tail = options_.tail;
  const TailStart::Kind start = tail.start.kind;
  // A scan also searches, so its silence does not tell a dead group from a busy one.
  if (is_partial()) return false;
  return resolved_shards_ > options_.narrow_shards_max && !tail.shard && tail.results_only &&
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
  if (event_since_) scan.range.set_event_lead_max_us(to_micros(kUsualEventLead));
  if (settings_.until) scan.range.set_until_us(to_micros(*settings_.until));
  scan_ = std::make_unique<TailScan>(std::move(streams), *groups_, std::move(scan), now, requests_);
}

void TailReader::on_scan(std::uint64_t token, const CallResult& result, MonotonicTime now) {
  if (scan_->done()) return;
  const auto taken = scan_->on_reply(token, result, now, requests_);
  if (!taken && is_shard_outage(taken.error())) {
    return fail_unavailable(taken.error().code(),
                            scan_->pending_text() + ": " + taken.error().message());
  }
  if (!taken) return fail(taken.error());
  if (!scan_->done()) return;
  add_shards(scan_->unfinished());
  // The covered shards that no reply has named keep empty bounds, so nothing is read from them.
  bounds_.resize(shards_.size());
  for (const TailScan::Named& each : scan_->named()) {
    take_offsets(shards_.find(each.shard)->index(), each.result.scan_offsets());
  }
  locate(now);
}

void TailReader::resume_scanned(MonotonicTime now) {
  for (const TailScan::Named& each : scan_->take_named()) {
    TailShard& shard = *shards_.find(each.shard);
    if (skipped_.contains(shard.index())) continue;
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

void TailReader::extend_cursor_times() {
  if (!time_cursor_) return;
  // The cursor has a position in the newest stream that its tail read. Newer streams are read from
  // the beginning.
  const TailPositions& positions = time_cursor_->positions;
  while (cursor_times_.size() < shards_.size()) {
    const TailShard& shard = shards_[cursor_times_.size()];
    const bool is_new = !positions.empty() && shard.key().stream > positions.rbegin()->first.stream;
    // The group of a shard that is added while the tail reads is not known yet.
    const WallTime time =
        phase_ == Phase::kReading ? time_cursor_->time : time_cursor_->time_of(shard.group());
    cursor_times_.push_back(is_new ? WallTime() : time);
  }
}

Result<void> TailReader::extend_stream(const TailShard& first, std::uint32_t count) {
  const StreamId id = first.key().stream;
  if (count > kStoredStep || shards_.size() + count - shards_.count_of(id) > kShardsMax) {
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
  for (std::size_t index = 0; index < bounds_.size(); ++index) {
    const std::uint32_t count = bounds_[index].stream_shards;
    if (count > 0 && count > shards_.count_of(shards_[index].key().stream))
      TRY(extend_stream(shards_[index], count));
  }
  return shards_.size() > bounds_.size();
}

Result<std::vector<TailStream>> TailReader::resolved_streams() const {
  std::size_t shards = 0;
  for (const auto& [name, stream] : resolved_) {
    shards += static_cast<std::size_t>(stream.shards_size());
  }
  if (shards > kShardsMax) {
    return lignum::fail(Errc::kTooLarge,
                        std::to_string(resolved_.size()) + " streams with " +
                            std::to_string(shards) + " shards match, but one read covers at most " +
                            std::to_string(kShardsMax) + " shards; use a narrower pattern");
  }
  const TailOptions& tail = options_.tail;
  std::vector<TailStream> streams;
  for (const std::string& name : tail.streams) {
    const auto found = resolved_.find(name);
    if (found == resolved_.end()) {
      if (tail.skip_deleted) continue;
      return lignum::fail(Errc::kNotFound, "stream '" + name + "' does not exist");
    }
    TailStream stream{.id = StreamId(found->second.id()), .name = name};
    for (const auto& each : found->second.shards()) stream.groups.emplace_back(each.group());
    if (tail.shard.value_or(ShardNumber(0)).value() >= stream.groups.size()) {
      return lignum::fail(Errc::kNotFound, "stream '" + name + "' has no such shard");
    }
    streams.push_back(std::move(stream));
  }
  return streams;
}

std::vector<TailStream> TailReader::known_streams() {
  const std::shared_ptr<const RoutingTable> table = std::exchange(options_.metadata, nullptr);
  if (!table || options_.tail.shard) return {};
  std::vector<TailStream> streams;
  for (const std::string& name : options_.tail.streams) {
    const StreamRoute* const route = table->find(name);
    if (route == nullptr) return {};
    resolved_shards_ += route->shards.size();
    if (resolved_shards_ > kShardsMax) return {};
    streams.push_back({.id = route->id, .name = name, .groups = route->shards});
  }
  return streams;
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
  extend_cursor_times();
}

Result<void> TailReader::drop_deleted() {
  for (TailShard& shard : shards_) {
    const auto found = resolved_.find(shard.stream());
    if (found != resolved_.end() && StreamId(found->second.id()) == shard.key().stream) continue;
    if (!options_.tail.skip_deleted) {
      return lignum::fail(Errc::kNotFound,
                          "stream '" + shard.stream() + "' was deleted while it was being read");
    }
    skipped_.insert(shard.index());
    if (phase_ == Phase::kLocating) continue;
    shard.finish();
    refresh(shard);
  }
  return {};
}

void TailReader::regroup() {
  if (!groups_) return;
  for (const auto& [name, stream] : resolved_) {
    for (const wire::ShardPlacement& placement : stream.shards()) {
      TailShard* const shard =
          shards_.find({.stream = StreamId(stream.id()), .shard = ShardNumber(placement.shard())});
      if (shard != nullptr) groups_->regroup(*shard, GroupId(placement.group()));
    }
  }
}

std::optional<WallTime> TailReader::start_time(const TailShard& shard) const {
  const TailStart& start = options_.tail.start;
  if (event_since_ && !leading_.contains(shard.index()) &&
      *event_since_ > WallTime(kUsualEventLead)) {
    return *event_since_ - kUsualEventLead;
  }
  if (start.kind == TailStart::Kind::kTime) return start.time;
  if (!time_cursor_ || time_cursor_->positions.contains(shard.key())) return std::nullopt;
  return cursor_times_.at(shard.index()) + Duration(1);
}

void TailReader::locate(MonotonicTime now) {
  phase_ = Phase::kLocating;
  silent_since_.reset();
  locating_.clear();
  if (last_) bounds_ = last_->ends();
  bounds_.resize(shards_.size());
  std::map<std::pair<GroupId, std::optional<WallTime>>, std::vector<std::uint32_t>> by_group;
  for (const TailShard& shard : shards_) {
    const std::uint32_t index = shard.index();
    if (is_partial() && options_.tail.missing_shards->contains(shard.key())) skipped_.insert(index);
    if (skipped_.contains(index)) {
      TailBounds& bounds = bounds_.at(index);
      bounds.start = bounds.at = bounds.watermark;
      continue;
    }
    if (last_ ? !last_->may_be_in_window(index) : is_scanned(index)) continue;
    if (!groups_) {
      request_offsets({index}, RequestMode::kSingle, now);
      continue;
    }
    std::vector<std::uint32_t>& together = by_group[{shard.group(), start_time(shard)}];
    together.push_back(index);
    if (together.size() == kBulkShardsMax) {
      request_offsets(std::exchange(together, {}), RequestMode::kBulk, now);
    }
  }
  for (auto& [group, together] : by_group) {
    if (!together.empty()) request_offsets(std::move(together), RequestMode::kBulk, now);
  }
  if (locating_.empty()) on_all_located(now);
}

bool TailReader::confirms_end(std::size_t shard) const {
  // This also applies to each round of the search for the last records. A node that lacks some of
  // them would return a position that is too far back, and older records would count as the last
  // ones.
  return ends_confirmed_ && !halted_.contains(shard);
}

void TailReader::request_offsets(std::vector<std::uint32_t> shards, RequestMode request_mode,
                                 MonotonicTime now) {
  const TailShard& first = shards_[shards.front()];
  next_token_ = (next_token_ + 1) % kResolveToken;
  TailRequest request{.token = next_token_,
                      .request = {},
                      .shard = std::nullopt,
                      .retry = Retry::kIdempotent,
                      .deadline = now + options_.request_timeout};
  // By default this is 6 s, which outlasts the failover from a silent leader, and leaves time to
  // search the other shards.
  if (is_partial()) request.deadline = now + options_.request_timeout * 3 / 5;
  wire::OffsetsRequest body;
  if (const auto at = last_ ? last_->window_start() : start_time(first))
    body.set_at_us(to_micros(*at));
  body.set_linearizable(confirms_end(first.index()));
  body.set_with_splits(wants_splits());
  if (request_mode == RequestMode::kSingle) {
    request.shard = first.key();
    request.group = first.group();
    body.set_stream(first.key().stream.value());
    body.set_shard(first.key().shard.value());
    *request.request.mutable_offsets() = std::move(body);
  } else {
    wire::BulkRequest& bulk = *request.request.mutable_bulk();
    bulk.set_group(first.group().value());
    *bulk.mutable_offsets() = std::move(body);
    for (const std::uint32_t index : shards) {
      wire::BulkShard& shard = *bulk.add_shards();
      shard.set_stream(shards_[index].key().stream.value());
      shard.set_shard(shards_[index].key().shard.value());
    }
  }
  locating_.emplace(request.token,
                    Locating{.shards = std::move(shards), .request_mode = request_mode});
  requests_.push_back(std::move(request));
}

void TailReader::on_offsets(std::uint64_t token, const CallResult& result, MonotonicTime now) {
  auto requested = locating_.extract(token);
  if (requested.empty()) return;
  auto& [shards, request_mode] = requested.mapped();
  if (result.error && result.error->code() == Errc::kHalted && confirms_end(shards.front())) {
    // Serve whatever is still readable in the halted group.
    halted_.insert(shards.begin(), shards.end());
    return request_offsets(std::move(shards), request_mode, now);
  }
  if (result.error && result.error->code() == Errc::kNotFound && options_.tail.skip_deleted) {
    missing_.emplace(shards.front(), *result.error);
    locating_.clear();
    if (!resolving_) send_resolve(now);
    return;
  }
  if (result.error && is_shard_outage(*result.error))
    return on_unavailable(shards, *result.error, now);
  const auto& results = result.response.bulk().results();
  const bool complete = request_mode == RequestMode::kSingle
                            ? result.response.has_offsets()
                            : std::cmp_equal(results.size(), shards.size());
  if (result.error || !complete) {
    fail(result.error.value_or(Error(Errc::kProtocol, "invalid reply to an offsets request")));
    return;
  }
  if (request_mode == RequestMode::kSingle) take_offsets(shards.front(), result.response.offsets());
  auto index = shards.begin();
  for (const wire::BulkResult& each : results) {
    if (each.has_offsets()) {
      take_offsets(*index, each.offsets());
    } else {
      // Another group has it, or had its older records; that group may confirm its end.
      halted_.erase(*index);
      request_offsets({*index}, RequestMode::kSingle, now);
    }
    ++index;
  }
  if (locating_.empty()) on_all_located(now);
}

void TailReader::on_unavailable(const std::vector<std::uint32_t>& shards, const Error& cause,
                                MonotonicTime now) {
  if (is_partial()) {
    for (const std::uint32_t index : shards) leave_out(shards_[index]);
    if (locating_.empty()) on_all_located(now);
    return;
  }
  MissingShards named({});
  const auto add = [&](const std::vector<std::uint32_t>& indexes) {
    for (const std::uint32_t index : indexes)
      named.add(shards_[index].key(), shards_[index].stream());
  };
  add(shards);
  // A halted group refuses at once. Otherwise the requests in flight have waited as long.
  if (cause.code() != Errc::kHalted) {
    for (const auto& [token, other] : locating_) add(other.shards);
  }
  fail_unavailable(cause.code(), named.text() + ": " + cause.message());
}

void TailReader::take_offsets(std::size_t shard, const wire::OffsetsReply& reply) {
  TailBounds& bounds = bounds_.at(shard);
  bounds = {.start = Offset(reply.start_offset()),
            .watermark = Offset(reply.watermark()),
            .at = Offset(reply.has_offset() ? reply.offset() : reply.watermark()),
            .closed = wall_time(reply.closed_time_us()),
            .event_time_lead = Duration(reply.event_lead_us()),
            .stream_shards = reply.stream_shards()};
  if (reply.has_watermark_after_us()) bounds.last_append = wall_time(reply.watermark_after_us());
  if (reply.has_offset_time_us()) bounds.at_time = wall_time(reply.offset_time_us());
  const TailStart& start = options_.tail.start;
  if (options_.tail.on_trimmed && start.kind == TailStart::Kind::kTime &&
      bounds.at == bounds.start && bounds.start != Offset(0)) {
    const bool is_stored = reply.last_trimmed_us() != 0;
    // After a trim among offloaded records, the stored time is only an upper bound.
    const WallTime newest =
        is_stored
            ? std::min(wall_time(reply.last_trimmed_us()), bounds.at_time.value_or(WallTime::max()))
            : bounds.at_time.value_or(wall_time(reply.watermark_after_us()));
    if (newest >= start.time) {
      options_.tail.on_trimmed(shards_[shard].stream(), newest,
                               is_stored || bounds.start == bounds.watermark);
    }
  }
  splits_.erase(shard);
  for (const wire::OffsetsReply::Split& split : reply.splits()) {
    splits_[shard].push_back(
        {.offset = Offset(split.offset()), .after = wall_time(split.after_us())});
  }
}

bool TailReader::allow_event_lead(Duration lead) {
  if (!event_since_) return false;
  const WallTime since =
      event_since_->time_since_epoch() > lead ? *event_since_ - lead : WallTime();
  if (since >= options_.tail.start.time) return false;
  settings_.since = options_.tail.start.time = since;
  return true;
}

// The leading shards share the earliest start, so that a group can still locate them in one
// request.
bool TailReader::allow_reported_leads() {
  bool moved = false;
  for (std::size_t index = 0; event_since_ && index < bounds_.size(); ++index) {
    const Duration lead = bounds_[index].event_time_lead;
    if (lead <= kUsualEventLead) continue;
    if (leading_.insert(index).second) moved = true;
    if (allow_event_lead(lead)) moved = true;
  }
  return moved;
}

void TailReader::on_all_located(MonotonicTime now) {
  const auto added = add_announced_shards();
  if (!added) return fail(added.error());
  if (*added) {
    fit_to_shard_count();
    // The lookup finds the groups of these shards.
    confirms_names_ = locates_again_ = true;
    return send_resolve(now);
  }
  if (allow_reported_leads()) return locate(now);
  if (options_.tail.start.kind == TailStart::Kind::kLast) {
    search_last(now);
    return;
  }
  // The cursor may name an added shard, which only the leader of shard 0 is sure to announce.
  const bool lacks_shard =
      cursor_ && !options_.tail.shard && std::ranges::any_of(*cursor_, [this](const auto& each) {
        return shards_.contains(each.first.stream) && shards_.find(each.first) == nullptr;
      });
  if (lacks_shard && !std::exchange(ends_confirmed_, true)) return locate(now);
  // A TimeCursor does not say which streams it belongs to.
  if (cursor_ && !time_cursor_) {
    if (const auto checked = check_cursor(); !checked) {
      fail(checked.error());
      return;
    }
  }
  std::vector<TailPosition> starts;
  for (std::size_t i = 0; i < shards_.size(); ++i) {
    const auto start = start_of(i);
    const bool above = !start && (start.error().code() == Errc::kOffsetOutOfRange ||
                                  start.error().code() == Errc::kOtherHistory);
    if (above && !ends_confirmed_) {
      // A new leader may not know yet what the last one had committed.
      ends_confirmed_ = true;
      locate(now);
      return;
    }
    if (!start) {
      fail(start.error());
      return;
    }
    starts.push_back(*start);
  }
  begin_reading(starts, bounds_, now);
}

Result<void> TailReader::check_cursor() {
  CHECK(cursor_.has_value());
  for (const auto& [key, offset] : *cursor_) {
    const bool known = shards_.find(key) != nullptr;
    // A tail restricted to one shard may resume from a cursor for the entire stream.
    const bool other_shard = shards_.contains(key.stream);
    if (!known && !(other_shard && options_.tail.shard)) {
      return lignum::fail(Errc::kNotFound, "the cursor belongs to stream id " +
                                               std::to_string(key.stream.value()) + " shard " +
                                               std::to_string(key.shard.value()) +
                                               ", which is not among the requested streams: it was "
                                               "deleted, or the cursor is for another stream");
    }
  }
  return {};
}

Result<TailPosition> TailReader::start_of(std::size_t shard) const {
  const TailBounds& bounds = bounds_.at(shard);
  if (skipped_.contains(shard)) return TailPosition{.offset = bounds.watermark};
  const TailStart& start = options_.tail.start;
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
  if (const auto since = start_time(shards_[shard])) {
    // If the record before is deleted, it may have been appended after the cursor. Reading from
    // offset 0 then reports all deleted records as a gap.
    const bool may_lack = bounds.at == bounds.start && bounds.last_append >= since;
    return TailPosition{.offset = may_lack ? Offset(0) : bounds.at};
  }
  TailPosition wanted{.offset = start.offset};
  if (start.kind == TailStart::Kind::kCursor) {
    CHECK(cursor_.has_value());
    const ShardKey key = shards_[shard].key();
    // The reader of a whole stream has missed whatever was deleted from a shard that was added
    // since.
    const bool is_added = !options_.tail.shard && has_position_in(*cursor_, key.stream);
    wanted.offset = is_added ? Offset(0) : bounds.start;
    if (cursor_->contains(key)) wanted = cursor_->at(key);
  }
  const auto tail_position = [&] {
    return "offset " + std::to_string(wanted.offset.value()) + " of " + shards_[shard].stream() +
           "/" + std::to_string(shards_[shard].key().shard.value());
  };
  if (wanted.offset > bounds.watermark && !wanted.after) {
    return lignum::fail(Errc::kOffsetOutOfRange, tail_position() + " is beyond the end offset, " +
                                                     std::to_string(bounds.watermark.value()));
  }
  // If nothing is left to read, no node compares the append times, so do it here.
  const bool other_end = wanted.offset == bounds.watermark && wanted.after && bounds.last_append &&
                         wanted.after != bounds.last_append;
  if (wanted.offset > bounds.watermark || other_end) {
    return lignum::fail(
        Errc::kOtherHistory,
        tail_position() +
            ": the log does not match the cursor; it has been rolled back to an earlier state");
  }
  return wanted;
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
    prepare_time_cursors(ends);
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
  for (const auto& [index, splits] : splits_) {
    shards_[index].read_ahead(splits, splits_.size(), options_.tail.buffer_bytes_max / 2);
  }
}

void TailReader::begin_merge(Phase phase) {
  phase_ = phase;
  // The search for the last records may have chosen some of a shard that has failed since.
  if (is_partial()) {
    for (const std::size_t index : skipped_) shards_[index].finish();
  }
  merge_.begin(settings_.until);
  if (groups_) groups_->begin(phase == Phase::kReading && options_.tail.follow);
}

namespace {

// The append time after which a tail begins, if its start names one. `end` is the closed time.
std::optional<WallTime> time_before(const TailStart& start, WallTime end) {
  if (start.kind == TailStart::Kind::kLatest) return end;
  if (start.kind == TailStart::Kind::kTime) return start.time - Duration(1);
  return std::nullopt;
}

}  // namespace

void TailReader::prepare_time_cursors(const std::vector<TailBounds>& ends) {
  constexpr WallTime kNever = WallTime::max();
  const TailOptions& tail = options_.tail;
  // The newest stream's position lets a later tail recognize new streams.
  ahead_[std::ranges::max_element(shards_, {}, &TailShard::key)->index()] = kNever;
  for (const TailShard& shard : shards_) {
    // The records of a new stream may be older than the start cursor.
    const std::optional<WallTime>& first = ends.at(shard.index()).at_time;
    if (time_cursor_ && first && *first <= time_cursor_->time_of(shard.group())) {
      ahead_.emplace(shard.index(), time_cursor_->time_of(shard.group()) + Duration(1));
    }
    const WallTime closed = ends.at(shard.index()).closed;
    WallTime& most =
        cursor_ranges_.try_emplace(shard.group(), CursorRange{.most = closed}).first->second.most;
    most = std::min(most, closed);
  }
  for (auto& [group, range] : cursor_ranges_) {
    range.least = time_before(tail.start, range.most).value_or(range.least);
    if (time_cursor_) range.least = time_cursor_->time_of(group);
    if (last_) {
      const WallTime first = last_->first_time().value_or(tail.until.value_or(kNever));
      range.least = std::min(range.most, first - Duration(1));
    }
    range.least = std::max(range.least, WallTime());
    if (tail.follow) range.most = kNever - Duration(1);
  }
  if (!cursor_) return;
  for (const auto& [key, tail_position] : *cursor_) {
    const TailShard* const shard = shards_.find(key);
    if (shard == nullptr) continue;
    if (time_cursor_) {
      const WallTime later = cursor_times_.at(shard->index()) + Duration(1);
      ahead_.emplace(shard->index(), std::max(later, tail_position.after.value_or(later)));
    } else if (tail_position.after) {
      time_cursor_from_ = std::max(time_cursor_from_, *tail_position.after);
    }
  }
}

void TailReader::search_last(MonotonicTime now) {
  if (!last_) {
    WallTime newest;
    for (const TailBounds& bounds : bounds_) {
      newest = std::max(newest, bounds.closed);
    }
    newest = std::min(newest, options_.tail.until.value_or(newest));
    last_.emplace(options_.tail.start.count, bounds_, newest);
    locate(now);
    return;
  }
  if (last_->on_window(bounds_) == LastRecordsSearch::Verdict::kRequestAgain) {
    locate(now);
    return;
  }
  for (std::size_t i = 0; i < shards_.size(); ++i) {
    shards_[i].begin({.offset = last_->scan_start(i)}, TailPosition{.offset = last_->end(i)});
  }
  begin_merge(Phase::kScanning);
}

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

}  // namespace lignum::net
