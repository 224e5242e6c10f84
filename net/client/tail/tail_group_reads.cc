#include "net/client/tail/tail_group_reads.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/message_framing.h"
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

// A group is watched at most this often, however busy it is.
constexpr Duration kWatchSpacing = 10 * kMillisecond;
// Failures in a row after which the shards of a group are looked up again.
constexpr int kFailuresBeforeResolve = 3;
// The minimum bytes that a fetch requests per shard.
constexpr std::size_t kShardBytesMin = std::size_t{4} << 10;
// Fetches pause while this many shards hold counts that the reader has not taken.
constexpr std::size_t kCountedShardsMax = 4096;

Error group_error(GroupId group, Errc code, const std::string& message) {
  return {code, "group " + std::to_string(group.value()) + ": " + message};
}

bool reaches_watermark(const wire::BulkResult& result) {
  return result.unchanged() ||
         (result.has_read() && result.read().next_offset() >= result.read().watermark());
}

}  // namespace

Result<Payload> BulkPayload::take(std::size_t bytes) {
  if (bytes > whole_.size() - at_) {
    return fail(Errc::kProtocol, "the payload of a bulk reply is truncated");
  }
  if (bytes == 0) return Payload();
  const std::size_t at = std::exchange(at_, at_ + bytes);
  // A small part is copied. As a slice it would keep the whole reply in memory while it waits in
  // the merge, beyond the tail's limit.
  return bytes >= whole_.size() / 2 ? whole_.slice(at, bytes)
                                    : Payload::copy_of(whole_.bytes().subspan(at, bytes));
}

Result<Payload> BulkPayload::take(const wire::ReadReply& read) {
  std::size_t bytes = read.counts_bytes();
  for (const wire::BatchInfo& batch : read.batches()) bytes += batch.bytes();
  return take(bytes);
}

std::vector<std::uint64_t> covering_ranges(std::vector<std::uint64_t> ids, std::size_t ranges_max) {
  if (ids.empty()) return {};
  std::ranges::sort(ids);
  // As (length, first id) of each gap.
  std::vector<std::pair<std::uint64_t, std::uint64_t>> gaps;
  for (std::size_t i = 1; i < ids.size(); ++i) {
    if (ids[i] - ids[i - 1] > 1) gaps.emplace_back(ids[i] - ids[i - 1] - 1, ids[i - 1] + 1);
  }
  std::ranges::sort(gaps, std::greater());
  gaps.resize(std::min(gaps.size(), ranges_max - 1));
  std::vector<std::uint64_t> edges = {ids.front(), ids.back() + 1};
  for (const auto& [length, first] : gaps) edges.insert(edges.end(), {first, first + length});
  std::ranges::sort(edges);
  return edges;
}

TailGroups::TailGroups(TailShards& shards, TailMerge& merge, const Options& options)
    : shards_(shards), merge_(merge), options_(options) {}

void TailGroups::begin(bool follow) {
  options_.follow = follow;
  groups_.clear();
  in_flight_.clear();
  paused_.clear();
  for (TailShard& shard : shards_) schedule(shard);
  if (follow) stream_ranges_ = covering_ranges(shards_.stream_ids(), kWatchRangesMax);
}

TailGroups::Group& TailGroups::group_of(const TailShard& shard) {
  const GroupId id = shard.group();
  if (const auto found = groups_.find(id); found != groups_.end()) return found->second;
  const Backoff backoff(options_.backoff, options_.seed + id.value());
  return groups_.emplace(id, Group{.id = id, .backoff = backoff}).first->second;
}

void TailGroups::schedule(TailShard& shard) {
  if (!shard.wants_read()) return;
  if (const std::optional<MonotonicTime> end = shard.pause_end()) {
    paused_.emplace(*end, shard.index());
  } else {
    auto& pending = group_of(shard).pending;
    pending.emplace_hint(pending.end(), shard.bound(), shard.index());
  }
}

void TailGroups::refresh(TailShard& shard) {
  merge_.update(shard);
  schedule(shard);
}

void TailGroups::add(TailShard& shard) {
  // Earlier watches may have named the shard, in a group that is not known yet.
  for (auto& [id, group] : groups_) {
    if (group.since) group.changed.insert_or_assign(shard.index(), *group.since);
  }
  schedule(shard);
}

void TailGroups::regroup(TailShard& shard, GroupId group) {
  if (shard.group() == group) return;
  wake(group_of(shard), shard);
  shard.set_group(group);
  schedule(shard);
}

bool TailGroups::is_due(const Channel& channel, MonotonicTime now) {
  if (channel.token) return false;
  if (now < channel.not_before) wakeup_ = std::min(wakeup_, channel.not_before);
  return now >= channel.not_before;
}

TailRequest TailGroups::start(const Group& group, Channel& channel, MonotonicTime now) {
  const std::uint64_t token = (std::uint64_t{kTokenBase} << 32U) | next_token_++;
  channel.token = token;
  channel.sent = now;
  in_flight_.insert_or_assign(token, group.id);
  return {.token = token,
          .request = {},
          .shard = std::nullopt,
          .retry = Retry::kNever,
          .deadline = now + TailShard::kReadTimeout};
}

void TailGroups::turn(MonotonicTime now, std::vector<TailRequest>& requests) {
  while (!paused_.empty() && paused_.begin()->first <= now) {
    const TailShard& shard = shards_[paused_.begin()->second];
    paused_.erase(paused_.begin());
    if (shard.wants_read()) group_of(shard).pending.emplace(shard.bound(), shard.index());
  }
  wakeup_ = paused_.empty() ? MonotonicTime::max() : paused_.begin()->first;
  for (auto& [id, group] : groups_) {
    const TailShard* const first = first_pending(group);
    if (first != nullptr && is_due(group.fetch, now) && may_fetch(*first)) {
      send_fetch(group, now, requests);
    }
    if (!group.quiet.empty() && is_due(group.poll, now)) {
      requests.push_back(watch(group, group.poll, now));
      if (buggify(Buggify::kNetNoWait)) requests.back().request.mutable_watch()->set_wait_ms(0);
    }
  }
}

void TailGroups::request_close(WallTime target, MonotonicTime now,
                               std::vector<TailRequest>& requests) {
  for (auto& [id, group] : groups_) {
    if (group.quiet.empty() || group.since >= target || !is_due(group.close, now)) continue;
    requests.push_back(watch(group, group.close, now));
    requests.back().request.mutable_watch()->set_close_us(to_micros(target));
  }
}

TailShard* TailGroups::first_pending(Group& group) {
  while (!group.pending.empty()) {
    const auto [bound, index] = *group.pending.begin();
    TailShard& shard = shards_[index];
    const bool wanted = shard.wants_read() && shard.group() == group.id;
    if (wanted && bound == shard.bound()) return &shard;
    group.pending.erase(group.pending.begin());
    if (wanted) group.pending.emplace(shard.bound(), index);
  }
  return nullptr;
}

bool TailGroups::may_fetch(const TailShard& first) const {
  if (merge_.counted_shards() >= kCountedShardsMax) return false;
  if (state_bytes_ > options_.buffer_bytes_max / 2) return false;
  return merge_.buffered_bytes() < options_.buffer_bytes_max || merge_.waits_for(first);
}

void TailGroups::send_fetch(Group& group, MonotonicTime now, std::vector<TailRequest>& requests) {
  TailRequest request = start(group, group.fetch, now);
  wire::BulkRequest& body = *request.request.mutable_bulk();
  body.set_group(group.id.value());
  while (group.fetching.size() < kBulkShardsMax) {
    TailShard* const shard = first_pending(group);
    if (shard == nullptr) break;
    if (group.fetching.empty()) shard->describe_read(*body.mutable_read());
    shard->begin_bulk_read(request.token, now, *body.add_shards());
    group.fetching.push_back(shard->index());
  }
  set_reply_options({.groups = groups_.size(), .shards = merge_.open_shards()}, body);
  requests.push_back(std::move(request));
}

void TailGroups::set_reply_options(const Shares& shares, wire::BulkRequest& request) const {
  // Half of the memory is for the replies in flight.
  const auto share = [this](std::size_t parts, std::size_t least) {
    return static_cast<std::uint32_t>(
        std::clamp<std::size_t>(options_.buffer_bytes_max / 2 / std::max<std::size_t>(1, parts),
                                least, TailShard::kReadBytesMax));
  };
  request.mutable_read()->set_bytes_max(share(shares.shards, kShardBytesMin));
  request.set_bytes_max(
      buggify(Buggify::kNetShortRead) ? 1 : share(shares.groups, TailShard::kReadBytesMin));
  request.set_merge_counts(options_.merge_counts);
}

Result<void> TailGroups::add_states(const wire::BulkReply& reply, BulkPayload& parts) {
  for (const std::uint32_t bytes : reply.state_bytes()) {
    TRY_ASSIGN(state, parts.take(bytes));
    state_bytes_ += bytes;
    if (bytes > 0) states_.push_back(std::move(state));
  }
  return {};
}

Payload TailGroups::take_state() {
  Payload state = std::move(states_.front());
  states_.pop_front();
  state_bytes_ -= state.size();
  return state;
}

TailRequest TailGroups::watch(Group& group, Channel& channel, MonotonicTime now) {
  TailRequest request = start(group, channel, now);
  request.deadline += TailShard::kPollWaitMs * kMillisecond;
  wire::WatchRequest& body = *request.request.mutable_watch();
  body.set_group(group.id.value());
  body.set_since_us(to_micros(group.since.value_or(WallTime())));
  body.mutable_stream_ranges()->Add(stream_ranges_.begin(), stream_ranges_.end());
  body.set_access_version(group.access_version);
  body.set_wait_ms(TailShard::kPollWaitMs);
  return request;
}

TailGroups::Outcome TailGroups::on_reply(std::uint64_t token, const CallResult& result,
                                         MonotonicTime now, std::vector<TailRequest>& requests) {
  const auto requested = in_flight_.extract(token);
  if (requested.empty()) return {};
  Group& group = groups_.at(requested.mapped());
  if (!result.error) {
    group.stalled.reset();
    group.failures = 0;
    group.backoff.reset();
  }
  if (group.fetch.token == token) return on_fetch(group, result, now, requests);
  if (group.poll.token == token) return on_watch(group, group.poll, result, now);
  if (group.close.token == token) return on_watch(group, group.close, result, now);
  return {};
}

TailGroups::Outcome TailGroups::pause(Group& group, Channel& channel, const CallResult& result,
                                      MonotonicTime now) {
  group.stalled = result.error;
  if (result.error && result.error->code() == Errc::kSkew) {
    channel.not_before = now + TailShard::kSkewPause;
    return {};
  }
  channel.not_before = now + std::max(group.backoff.next(), retry_after_of(result.response));
  // A user over quota receives a retry delay, which does not suggest that the shards have moved.
  const bool throttled = retry_after_of(result.response) > Duration::zero();
  return {.resolve = !throttled && ++group.failures >= kFailuresBeforeResolve};
}

TailGroups::Outcome TailGroups::on_fetch(Group& group, const CallResult& result, MonotonicTime now,
                                         std::vector<TailRequest>& requests) {
  Outcome outcome;
  if (!result.error) {
    outcome = on_results(group, result, now, requests);
  } else {
    const bool passes = result.error->may_retry();
    if (passes) outcome = pause(group, group.fetch, result, now);
    for (const std::uint32_t index : group.fetching) {
      TailShard& shard = shards_[index];
      // A read of its own gets the error for this shard, or finds the shard in another group.
      if (shard.end_bulk_read(group.fetch.token) && !passes) shard.turn(now, requests);
      schedule(shard);
    }
  }
  group.fetch.token.reset();
  group.fetching.clear();
  return outcome;
}

TailGroups::Outcome TailGroups::on_results(Group& group, const CallResult& result,
                                           MonotonicTime now, std::vector<TailRequest>& requests) {
  const wire::BulkReply& reply = result.response.bulk();
  Outcome malformed{
      .error = group_error(group.id, Errc::kProtocol, "the reply to a bulk read is incomplete")};
  if (std::cmp_not_equal(reply.results_size(), group.fetching.size())) return malformed;
  const WallTime closed = wall_time(reply.closed_time_us());
  if (!group.since || reply.access_version() != group.access_version) {
    reset(group, closed, reply.access_version());
  }
  Outcome outcome;
  BulkPayload parts(result.payload);
  auto index = group.fetching.begin();
  for (const wire::BulkResult& each : reply.results()) {
    TailShard& shard = shards_[*index++];
    const Result<Payload> payload = parts.take(each.read());
    if (!payload) return malformed;
    // In a count this happens only to a shard that has finished meanwhile. It is not read again,
    // so the states may include its records.
    if (!shard.end_bulk_read(group.fetch.token)) continue;
    const std::pair before(shard.fetched(), shard.bound());
    if (each.outcome_case() == wire::BulkResult::OUTCOME_NOT_SET) {
      if (each.has_group()) shard.set_group(GroupId(each.group()));
      shard.turn(now, requests);
    } else if (shard.on_bulk_result(each, *payload, closed, now) == TailShard::Effect::kFailed) {
      return {.error = shard.error()};
    }
    if (reaches_watermark(each)) on_caught_up(group, shard, closed);
    if (const auto added = shard.take_added()) outcome.added.emplace_back(shard.index(), *added);
    outcome.progress = outcome.progress || before != std::pair(shard.fetched(), shard.bound());
    refresh(shard);
  }
  if (!add_states(reply, parts)) return malformed;
  return outcome;
}

void TailGroups::on_caught_up(Group& group, TailShard& shard, WallTime closed) {
  if (!options_.follow || shard.finished() || shard.group() != group.id) return;
  // A watch may have overtaken the fetch.
  const auto changed = group.changed.find(shard.index());
  if (closed < group.origin || (changed != group.changed.end() && closed < changed->second)) return;
  if (changed != group.changed.end()) group.changed.erase(changed);
  shard.set_quiet(true);
  group.quiet.insert(group.quiet.end(), shard.index());
  if (has_passed_until(group)) wake(group, shard);
}

TailGroups::Outcome TailGroups::on_watch(Group& group, Channel& channel, const CallResult& result,
                                         MonotonicTime now) {
  channel.token.reset();
  if (group.quiet.empty() && result.error) return {};
  if (result.error && result.error->may_retry()) return pause(group, channel, result, now);
  if (result.error) {
    return {.error = group_error(group.id, result.error->code(), result.error->message())};
  }
  if (!result.response.has_watch()) {
    return {.error = group_error(group.id, Errc::kProtocol, "the reply to a watch has no body")};
  }
  const wire::WatchReply& reply = result.response.watch();
  const WallTime closed = wall_time(reply.closed_time_us());
  channel.not_before = channel.sent + kWatchSpacing;
  if (reply.reset() || reply.access_version() != group.access_version) {
    reset(group, closed, reply.access_version());
    return {};
  }
  // The other watch was faster.
  if (group.since >= closed) return {};
  for (const wire::BulkShard& changed : reply.changed()) {
    TailShard* const shard =
        shards_.find({.stream = StreamId(changed.stream()), .shard = ShardNumber(changed.shard())});
    if (shard == nullptr) continue;
    group.changed.insert_or_assign(shard->index(), closed);
    wake(group, *shard);
  }
  group.since = closed;
  if (has_passed_until(group)) wake_all(group);
  return {};
}

bool TailGroups::has_passed_until(const Group& group) const {
  return options_.until && group.since >= *options_.until - Duration(1);
}

void TailGroups::wake(Group& group, TailShard& shard) {
  if (group.quiet.erase(shard.index()) == 0) return;
  shard.set_quiet(false);
  if (group.since) shard.raise_bound(*group.since);
  refresh(shard);
}

void TailGroups::wake_all(Group& group) {
  while (!group.quiet.empty()) wake(group, shards_[*group.quiet.begin()]);
}

void TailGroups::reset(Group& group, WallTime closed, std::uint32_t access_version) {
  wake_all(group);
  group.origin = closed;
  group.since = closed;
  group.changed.clear();
  group.access_version = access_version;
  group.poll.token.reset();
  group.close.token.reset();
}

std::optional<WallTime> TailGroups::quiet_bound() const {
  std::optional<WallTime> bound;
  for (const auto& [id, group] : groups_) {
    if (!group.quiet.empty() && (!bound || group.since < bound)) bound = group.since;
  }
  return bound;
}

std::vector<Error> TailGroups::stalled() const {
  std::vector<Error> errors;
  for (const auto& [id, group] : groups_) {
    const bool needed = !group.quiet.empty() || !group.pending.empty() || group.fetch.token;
    if (needed && group.stalled) errors.push_back(*group.stalled);
  }
  return errors;
}

}  // namespace lignum::net
