#include "net/client/tail/tail_locator.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/missing_shards.h"
#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_resolver.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/message_framing.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

bool is_partial(const TailOptions& tail) {
  return tail.missing_shards && tail.missing_shards->options().allowed && !tail.follow;
}

bool is_shard_outage(const Error& error) {
  const Errc code = error.code();
  return code == Errc::kTimeout || code == Errc::kUnavailable || code == Errc::kNotLeader ||
         code == Errc::kShuttingDown || code == Errc::kHalted || code == Errc::kUnknownOutcome;
}

Error outage_error(const TailOptions& tail, Errc code, std::string why) {
  if (const auto& missing = tail.missing_shards)
    why += "; for a result without the unavailable shards, use " + missing->options().option;
  return {code, std::move(why)};
}

TailLocator::Progress TailLocator::begin(const Round& round, MonotonicTime now,
                                         std::vector<TailRequest>& requests) {
  round_ = round;
  in_flight_.clear();
  if (round.last != nullptr) bounds_ = round.last->ends();
  bounds_.resize(shards_.size());
  std::map<std::pair<GroupId, std::optional<WallTime>>, std::vector<std::uint32_t>> by_group;
  for (const TailShard& shard : shards_) {
    const std::uint32_t index = shard.index();
    if (is_partial(tail_) && tail_.missing_shards->contains(shard.key())) skipped_.insert(index);
    if (skipped_.contains(index)) {
      TailBounds& bounds = bounds_.at(index);
      bounds.start = bounds.at = bounds.watermark;
      continue;
    }
    if (round.last != nullptr && !round.last->may_be_in_window(index)) continue;
    if (round.scan != nullptr && round.scan->covers(shard.key())) continue;
    if (!round.bulk) {
      send({.shards = {index}}, now, requests);
      continue;
    }
    std::vector<std::uint32_t>& together = by_group[{shard.group(), start_.time_of(shard)}];
    together.push_back(index);
    if (together.size() == kBulkShardsMax) {
      send({.shards = std::exchange(together, {}), .bulk = true}, now, requests);
    }
  }
  for (auto& [group, together] : by_group) {
    if (!together.empty()) send({.shards = std::move(together), .bulk = true}, now, requests);
  }
  return progress();
}

bool TailLocator::confirms_end(std::size_t shard) const {
  // This also applies to each round of the search for the last records. A node that lacks some of
  // them would return a position that is too far back, and older records would count as the last
  // ones.
  return ends_confirmed_ && !halted_.contains(shard);
}

void TailLocator::send(Request sent, MonotonicTime now, std::vector<TailRequest>& requests) {
  const TailShard& first = shards_[sent.shards.front()];
  next_token_ = (next_token_ + 1) % TailResolver::kToken;
  TailRequest request{.token = next_token_,
                      .request = {},
                      .shard = std::nullopt,
                      .retry = Retry::kIdempotent,
                      .deadline = now + request_timeout_};
  // By default this is 6 s, which outlasts the failover from a silent leader, and leaves time to
  // search the other shards.
  if (is_partial(tail_)) request.deadline = now + request_timeout_ * 3 / 5;
  wire::OffsetsRequest body;
  if (const auto at = round_.last != nullptr ? round_.last->window_start() : start_.time_of(first))
    body.set_at_us(to_micros(*at));
  body.set_linearizable(confirms_end(first.index()));
  body.set_with_splits(round_.with_splits);
  if (!sent.bulk) {
    request.shard = first.key();
    request.group = first.group();
    body.set_stream(first.key().stream.value());
    body.set_shard(first.key().shard.value());
    *request.request.mutable_offsets() = std::move(body);
  } else {
    wire::BulkRequest& bulk = *request.request.mutable_bulk();
    bulk.set_group(first.group().value());
    *bulk.mutable_offsets() = std::move(body);
    for (const std::uint32_t index : sent.shards) {
      wire::BulkShard& shard = *bulk.add_shards();
      shard.set_stream(shards_[index].key().stream.value());
      shard.set_shard(shards_[index].key().shard.value());
    }
  }
  in_flight_.emplace(request.token, std::move(sent));
  requests.push_back(std::move(request));
}

Result<TailLocator::Progress> TailLocator::on_reply(std::uint64_t token, const CallResult& result,
                                                    MonotonicTime now,
                                                    std::vector<TailRequest>& requests) {
  auto requested = in_flight_.extract(token);
  if (requested.empty()) return Progress::kPending;
  const auto& [shards, bulk] = requested.mapped();
  if (result.error && result.error->code() == Errc::kHalted && confirms_end(shards.front())) {
    // Serve whatever is still readable in the halted group.
    halted_.insert(shards.begin(), shards.end());
    send(std::move(requested.mapped()), now, requests);
    return Progress::kPending;
  }
  if (result.error && result.error->code() == Errc::kNotFound && tail_.skip_deleted) {
    missing_.emplace(shards.front(), *result.error);
    in_flight_.clear();
    await_lookup();
    return Progress::kAwaitsLookup;
  }
  if (result.error && is_shard_outage(*result.error)) return on_unavailable(shards, *result.error);
  const auto& results = result.response.bulk().results();
  const bool complete =
      bulk ? std::cmp_equal(results.size(), shards.size()) : result.response.has_offsets();
  if (result.error || !complete) {
    return std::unexpected(
        result.error.value_or(Error(Errc::kProtocol, "invalid reply to an offsets request")));
  }
  if (!bulk) take_offsets(shards.front(), result.response.offsets());
  auto index = shards.begin();
  for (const wire::BulkResult& each : results) {
    if (each.has_offsets()) {
      take_offsets(*index, each.offsets());
    } else {
      // Another group has it, or had its older records; that group may confirm its end.
      halted_.erase(*index);
      send({.shards = {*index}}, now, requests);
    }
    ++index;
  }
  return progress();
}

Result<void> TailLocator::on_lookup() {
  CHECK(awaits_lookup_ && in_flight_.empty());
  awaits_lookup_ = false;
  const auto missing = std::exchange(missing_, std::nullopt);
  if (missing && !skipped_.contains(missing->first)) return std::unexpected(missing->second);
  return {};
}

void TailLocator::leave_out(const TailShard& shard) {
  CHECK(is_partial(tail_));
  tail_.missing_shards->add(shard.key(), shard.stream());
  skip(shard);
  TailBounds& bounds = bounds_.at(shard.index());
  bounds.start = bounds.at = bounds.watermark;
}

Result<TailLocator::Progress> TailLocator::on_unavailable(const std::vector<std::uint32_t>& shards,
                                                          const Error& cause) {
  if (is_partial(tail_)) {
    for (const std::uint32_t index : shards) leave_out(shards_[index]);
    return progress();
  }
  MissingShards named({});
  const auto add = [&](const std::vector<std::uint32_t>& indexes) {
    for (const std::uint32_t index : indexes)
      named.add(shards_[index].key(), shards_[index].stream());
  };
  add(shards);
  // A halted group refuses at once. Otherwise the requests in flight have waited as long.
  if (cause.code() != Errc::kHalted) {
    for (const auto& [token, other] : in_flight_) add(other.shards);
  }
  return std::unexpected(outage_error(tail_, cause.code(), named.text() + ": " + cause.message()));
}

void TailLocator::take_offsets(std::size_t shard, const wire::OffsetsReply& reply) {
  // A scan reports offsets before the first round. The covered shards that no reply has named keep
  // empty bounds, so nothing is read from them.
  bounds_.resize(shards_.size());
  TailBounds& bounds = bounds_.at(shard);
  bounds = {.start = Offset(reply.start_offset()),
            .watermark = Offset(reply.watermark()),
            .at = Offset(reply.has_offset() ? reply.offset() : reply.watermark()),
            .closed = wall_time(reply.closed_time_us()),
            .event_time_lead = Duration(reply.event_lead_us()),
            .stream_shards = reply.stream_shards()};
  if (reply.has_watermark_after_us()) bounds.last_append = wall_time(reply.watermark_after_us());
  if (reply.has_offset_time_us()) bounds.at_time = wall_time(reply.offset_time_us());
  const std::optional<WallTime> since = start_.since();
  if (tail_.on_trimmed && since && bounds.at == bounds.start && bounds.start != Offset(0)) {
    const bool is_stored = reply.last_trimmed_us() != 0;
    // After a trim among offloaded records, the stored time is only an upper bound.
    const WallTime newest =
        is_stored
            ? std::min(wall_time(reply.last_trimmed_us()), bounds.at_time.value_or(WallTime::max()))
            : bounds.at_time.value_or(wall_time(reply.watermark_after_us()));
    if (newest >= *since) {
      tail_.on_trimmed(shards_[shard].stream(), newest,
                       is_stored || bounds.start == bounds.watermark);
    }
  }
  splits_.erase(shard);
  for (const wire::OffsetsReply::Split& split : reply.splits()) {
    splits_[shard].push_back(
        {.offset = Offset(split.offset()), .after = wall_time(split.after_us())});
  }
}

}  // namespace lignum::net
