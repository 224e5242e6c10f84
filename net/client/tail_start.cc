// How a tail finds its places: names, bounds, the kinds of TailStart (declared in tail_reader.h).

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "net/client/call.h"
#include "net/client/client.h"
#include "net/client/tail_cursor.h"
#include "net/client/tail_merge.h"
#include "net/client/tail_reader.h"
#include "net/client/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/moment.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

// Tokens of the tail's own requests have an empty upper half.
constexpr std::uint64_t kResolveToken = 0xFFFFFFFFU;

std::uint64_t offsets_token(std::uint32_t round, std::size_t shard) {
  static_assert(TailReader::kShardsMax <= 0x10000);
  return (std::uint64_t{round & 0x7FFFU} << 16U) | shard;
}

}  // namespace

Result<void> TailReader::check_options() const {
  const TailOptions& tail = options_.tail;
  if (tail.streams.empty()) {
    return lignum::fail(Errc::kInvalidArgument, "a tail needs at least one stream");
  }
  if (tail.shard && tail.streams.size() != 1) {
    return lignum::fail(Errc::kInvalidArgument, "one shard can be read of one stream only");
  }
  if (tail.level_mask == 0) {
    return lignum::fail(Errc::kInvalidArgument, "the level filter lets nothing through");
  }
  if (tail.start.kind == TailStart::Kind::kOffset && !tail.shard) {
    return lignum::fail(Errc::kInvalidArgument, "an offset is a place in one shard: name it");
  }
  if (tail.start.kind == TailStart::Kind::kLast && tail.start.count > kLastMax) {
    return lignum::fail(Errc::kTooLarge, "at most the last " + std::to_string(kLastMax) +
                                             " records can be asked for");
  }
  if (tail.count && (tail.follow || tail.start.kind == TailStart::Kind::kLast)) {
    return lignum::fail(
        Errc::kInvalidArgument,
        "nodes count what is there now; a tail that follows, or starts with the last "
        "records, cannot be counted");
  }
  if (tail.count && tail.filter && tail.query.empty()) {
    return lignum::fail(Errc::kInvalidArgument, "nodes can count only with a query as the filter");
  }
  return {};
}

void TailReader::send_resolve(Moment now) {
  if (phase_ == Phase::kStart) {
    if (options_.tail.start.kind == TailStart::Kind::kCursor) {
      auto positions = parse_cursor(options_.tail.start.cursor);
      if (!positions) {
        fail(positions.error());
        return;
      }
      cursor_ = std::move(*positions);
    }
    phase_ = Phase::kResolving;
  }
  resolving_ = true;
  resolved_.clear();
  names_done_ = 0;
  send_names(now);
}

void TailReader::send_names(Moment now) {
  TailRequest request{.token = kResolveToken,
                      .request = {},
                      .shard = std::nullopt,
                      .retry = Retry::kIdempotent,
                      .deadline = now + options_.request_timeout};
  wire::ResolveRequest& body = *request.request.mutable_resolve();
  std::size_t bytes = 0;
  for (const std::string& name : std::span(options_.tail.streams).subspan(names_done_)) {
    bytes += name.size();
    if (body.names_size() > 0 && bytes > kNamesBytesMax) {
      break;
    }
    body.add_names(name);
  }
  names_asked_ = static_cast<std::size_t>(body.names_size());
  requests_.push_back(std::move(request));
}

void TailReader::on_own_reply(std::uint64_t token, const CallResult& result, Moment now) {
  if (token == kResolveToken) {
    on_resolve(result, now);
    return;
  }
  const std::size_t shard = token & 0xFFFFU;
  if (phase_ == Phase::kLocating && token == offsets_token(locate_round_, shard)) {
    on_offsets(shard, result, now);
  }
}

void TailReader::on_resolve(const CallResult& result, Moment now) {
  if (result.error || !result.response.has_resolve()) {
    resolving_ = false;
    // Once the tail runs, its reads say themselves whether the cluster can be reached.
    if (phase_ == Phase::kResolving) {
      fail(result.error.value_or(Error(Errc::kProtocol, "the answer to a resolve is none")));
    }
    return;
  }
  const wire::ResolveReply& reply = result.response.resolve();
  if (reply.names_left() >= names_asked_) {
    fail(Error(Errc::kProtocol, "the answer to a resolve looked up no name"));
    return;
  }
  for (const wire::StreamInfo& stream : reply.streams()) {
    resolved_.insert_or_assign(stream.name(), stream);
  }
  names_done_ += names_asked_ - reply.names_left();
  if (names_done_ < options_.tail.streams.size()) {
    send_names(now);
    return;
  }
  on_all_resolved(now);
  resolving_ = false;
  resolved_.clear();
}

void TailReader::on_all_resolved(Moment now) {
  if (phase_ != Phase::kResolving) {
    if (const auto alive = check_alive(); !alive) {
      fail(alive.error());
    }
    return;
  }
  for (const std::string& name : options_.tail.streams) {
    const auto found = resolved_.find(name);
    const auto added = found == resolved_.end()
                           ? lignum::fail(Errc::kNotFound, "stream '" + name + "' does not exist")
                           : add_shards(found->second);
    if (!added) {
      fail(added.error());
      return;
    }
  }
  const TailOptions& tail = options_.tail;
  settings_ = {.buffer_bytes = tail.buffer_bytes_max / std::max<std::size_t>(1, shards_.size()),
               .level_mask = tail.level_mask,
               .query = tail.query,
               .count = tail.count,
               .follow = false,
               .until = tail.until,
               .backoff = options_.backoff};
  if (tail.start.kind == TailStart::Kind::kTime) settings_.since = tail.start.time;
  // Who follows will see what a new leader does not know yet; the others would end before it.
  ends_confirmed_ = !tail.follow;
  const bool by_time = tail.start.kind == TailStart::Kind::kTime;
  locate(by_time ? std::optional(tail.start.time) : std::nullopt, now);
}

Result<void> TailReader::add_shards(const wire::StreamInfo& stream) {
  const StreamId id(stream.id());
  bool found = false;
  for (int i = 0; i < stream.shards_size(); ++i) {
    const ShardNumber number(static_cast<std::uint32_t>(i));
    if (options_.tail.shard && *options_.tail.shard != number) {
      continue;
    }
    const ShardKey key{.stream = id, .shard = number};
    const bool twice =
        std::ranges::any_of(shards_, [&](const auto& shard) { return shard->key() == key; });
    if (twice || shards_.size() >= kShardsMax) {
      return twice ? lignum::fail(Errc::kInvalidArgument,
                                  "stream '" + stream.name() + "' is named twice")
                   : lignum::fail(Errc::kTooLarge, "one tail reads at most " +
                                                       std::to_string(kShardsMax) + " shards");
    }
    found = true;
    const auto base = static_cast<std::uint32_t>(shards_.size() + 1);
    shards_.push_back(
        std::make_unique<TailShard>(settings_, key, stream.name(), base, options_.seed + base));
  }
  if (!found) {
    return lignum::fail(Errc::kNotFound, "stream '" + stream.name() + "' has no such shard");
  }
  return {};
}

Result<void> TailReader::check_alive() const {
  for (const auto& shard : shards_) {
    const auto found = resolved_.find(shard->stream());
    if (found == resolved_.end() || StreamId(found->second.id()) != shard->key().stream) {
      return lignum::fail(Errc::kNotFound,
                          "stream '" + shard->stream() + "' was deleted while it was read");
    }
  }
  return {};
}

void TailReader::locate(std::optional<TimeUs> at, Moment now) {
  phase_ = Phase::kLocating;
  silent_since_.reset();
  ++locate_round_;
  located_ = 0;
  locate_time_ = at;
  bounds_.assign(shards_.size(), {});
  for (std::size_t i = 0; i < shards_.size(); ++i) {
    ask_offsets(i, now);
  }
}

bool TailReader::confirms_end(std::size_t shard) const {
  // Also in each round of the search for the last records: a node that lacks some of them would
  // name a place that is too far back, and older records would count as the last ones.
  return ends_confirmed_ && !halted_.contains(shard);
}

void TailReader::ask_offsets(std::size_t shard, Moment now) {
  const ShardKey key = shards_.at(shard)->key();
  TailRequest request{.token = offsets_token(locate_round_, shard),
                      .request = {},
                      .shard = key,
                      .retry = Retry::kIdempotent,
                      .deadline = now + options_.request_timeout};
  wire::OffsetsRequest& body = *request.request.mutable_offsets();
  body.set_stream(key.stream.value());
  body.set_shard(key.shard.value());
  if (locate_time_) {
    body.set_at_us(*locate_time_);
  }
  body.set_linearizable(confirms_end(shard));
  requests_.push_back(std::move(request));
}

void TailReader::on_offsets(std::size_t shard, const CallResult& result, Moment now) {
  if (result.error && result.error->code() == Errc::kHalted && confirms_end(shard)) {
    // What can still be read there is served.
    halted_.insert(shard);
    ask_offsets(shard, now);
    return;
  }
  if (result.error || !result.response.has_offsets()) {
    fail(result.error.value_or(Error(Errc::kProtocol, "the answer to an offsets request is none")));
    return;
  }
  const wire::OffsetsReply& reply = result.response.offsets();
  bounds_.at(shard) = {.start = Offset(reply.start_offset()),
                       .watermark = Offset(reply.watermark()),
                       .at = Offset(reply.has_offset() ? reply.offset() : reply.watermark()),
                       .closed = reply.closed_time_us()};
  if (reply.has_watermark_after_us()) {
    bounds_.at(shard).last_append = reply.watermark_after_us();
  }
  if (++located_ == shards_.size()) {
    on_all_located(now);
  }
}

void TailReader::on_all_located(Moment now) {
  if (options_.tail.start.kind == TailStart::Kind::kLast) {
    search_last(now);
    return;
  }
  if (cursor_) {
    if (const auto checked = check_cursor(); !checked) {
      fail(checked.error());
      return;
    }
  }
  std::vector<TailPlace> starts;
  for (std::size_t i = 0; i < shards_.size(); ++i) {
    const auto start = start_of(i);
    const bool above = !start && (start.error().code() == Errc::kOffsetOutOfRange ||
                                  start.error().code() == Errc::kOtherHistory);
    if (above && !ends_confirmed_) {
      // A new leader may not know yet what the last one had committed.
      ends_confirmed_ = true;
      locate(std::nullopt, now);
      return;
    }
    if (!start) {
      fail(start.error());
      return;
    }
    starts.push_back(*start);
  }
  begin_reading(starts, bounds_);
}

Result<void> TailReader::check_cursor() const {
  CHECK(cursor_.has_value());
  for (const auto& [key, offset] : *cursor_) {
    const bool known =
        std::ranges::any_of(shards_, [&](const auto& shard) { return shard->key() == key; });
    // A tail narrowed to one shard may go on from a cursor of the whole stream.
    const bool other_shard = std::ranges::any_of(
        shards_, [&](const auto& shard) { return shard->key().stream == key.stream; });
    if (!known && !(other_shard && options_.tail.shard)) {
      return lignum::fail(Errc::kNotFound,
                          "the cursor belongs to stream id " + std::to_string(key.stream.value()) +
                              " shard " + std::to_string(key.shard.value()) +
                              ", which is not among the streams named: it was deleted, or the "
                              "cursor is of another stream");
    }
  }
  return {};
}

Result<TailPlace> TailReader::start_of(std::size_t shard) const {
  const TailBounds& bounds = bounds_.at(shard);
  const TailStart& start = options_.tail.start;
  switch (start.kind) {
    case TailStart::Kind::kEarliest:
      return TailPlace{.offset = bounds.start};
    case TailStart::Kind::kLatest:
    case TailStart::Kind::kLast:
      return TailPlace{.offset = bounds.watermark};
    case TailStart::Kind::kTime:
      return TailPlace{.offset = bounds.at};
    case TailStart::Kind::kOffset:
    case TailStart::Kind::kCursor:
      break;
  }
  TailPlace wanted{.offset = start.offset};
  if (start.kind == TailStart::Kind::kCursor) {
    CHECK(cursor_.has_value());
    const auto found = cursor_->find(shards_.at(shard)->key());
    wanted = found == cursor_->end() ? TailPlace{.offset = bounds.start} : found->second;
  }
  const std::string place = "offset " + std::to_string(wanted.offset.value()) + " of " +
                            shards_.at(shard)->stream() + "/" +
                            std::to_string(shards_.at(shard)->key().shard.value());
  if (wanted.offset > bounds.watermark && !wanted.after) {
    return lignum::fail(Errc::kOffsetOutOfRange,
                        place + " lies above its end, " + std::to_string(bounds.watermark.value()));
  }
  // Where nothing is left to read no node compares.
  const bool other_end = wanted.offset == bounds.watermark && wanted.after && bounds.last_append &&
                         wanted.after != bounds.last_append;
  if (wanted.offset > bounds.watermark || other_end) {
    return lignum::fail(Errc::kOtherHistory,
                        place +
                            ": the log is another one than the cursor's, it was put back to an "
                            "earlier state since");
  }
  return wanted;
}

void TailReader::begin_reading(const std::vector<TailPlace>& starts,
                               const std::vector<TailBounds>& ends) {
  settings_.follow = options_.tail.follow;
  for (std::size_t i = 0; i < shards_.size(); ++i) {
    const TailPlace end{.offset = ends.at(i).watermark, .after = ends.at(i).last_append};
    const bool at_end = starts.at(i).offset == end.offset && !starts.at(i).after;
    shards_.at(i)->begin(at_end ? end : starts.at(i),
                         options_.tail.follow ? std::nullopt : std::optional(end));
  }
  phase_ = Phase::kReading;
}

void TailReader::search_last(Moment now) {
  if (!last_) {
    TimeUs newest = 0;
    for (const TailBounds& bounds : bounds_) {
      newest = std::max(newest, bounds.closed);
    }
    newest = std::min(newest, options_.tail.until.value_or(newest));
    last_.emplace(options_.tail.start.count, bounds_, newest);
    locate(last_->window_start(), now);
    return;
  }
  if (last_->on_window(bounds_) == LastSearch::Verdict::kAskAgain) {
    locate(last_->window_start(), now);
    return;
  }
  for (std::size_t i = 0; i < shards_.size(); ++i) {
    shards_.at(i)->begin({.offset = last_->scan_start(i)}, TailPlace{.offset = last_->end(i)});
  }
  phase_ = Phase::kScanning;
}

void TailReader::scan(Moment now) {
  while (true) {
    const MergeStep step = next_step(shards_, settings_.until);
    if (step.kind == MergeStep::Kind::kBlocked) {
      return;
    }
    if (step.kind == MergeStep::Kind::kDone) {
      break;
    }
    if (step.kind == MergeStep::Kind::kGap) {
      step.shard->clear_gap();  // trimmed meanwhile: no longer among the last
    } else if (const auto counted = count_batch(*step.shard); !counted) {
      fail(counted.error());
      return;
    }
  }
  if (const auto found = last_->on_scanned()) {
    // Where the scan ended at `until`, the cursor must not lie behind it.
    std::vector<TailPlace> starts;
    starts.reserve(shards_.size());
    for (std::size_t i = 0; i < shards_.size(); ++i) {
      starts.push_back({.offset = std::min(found->at(i), shards_.at(i)->resume_from().offset)});
    }
    begin_reading(starts, last_->ends());
  } else {
    locate(last_->window_start(), now);
  }
}

Result<void> TailReader::count_batch(TailShard& shard) {
  CHECK(last_.has_value());
  const std::size_t index = static_cast<std::size_t>(
      std::ranges::find(shards_, &shard, [](const auto& owned) { return owned.get(); }) -
      shards_.begin());
  TRY(open(shard));
  while (current_) {
    TRY_ASSIGN(record, next_record(*current_));
    if (record == nullptr) {
      current_.reset();
    } else {
      last_->on_record(index, record->offset);
    }
  }
  return {};
}

}  // namespace lignum::net
