#include "server/group/data/shard_change_notifier.h"

#include <algorithm>
#include <expected>
#include <iterator>
#include <optional>
#include <utility>

#include "net/routing/shard_moves.h"
#include "raft/base/buggify.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/shard_reader.h"
#include "server/group/requests.h"

namespace lignum::server {

WallTime ShardChangeNotifier::position() {
  retain_until_ = env_.now().monotonic + kRetain;
  if (journal_.empty()) journal_.push_back({.append_time = replica_.closed_time()});
  return journal_.back().append_time;
}

WatchOutcome ShardChangeNotifier::changes(const WatchRequest& request) {
  WatchOutcome outcome{.closed_time = position()};
  const auto known = std::ranges::lower_bound(journal_, request.since, {}, &Change::append_time);
  outcome.reset = known == journal_.end() || known->append_time != request.since;
  if (outcome.reset) return outcome;
  for (auto change = std::next(known); change != journal_.end(); ++change) {
    const std::optional<ShardKey>& shard = change->shard;
    if (shard && request.wanted(shard->stream)) outcome.changed.push_back(*shard);
  }
  std::ranges::sort(outcome.changed);
  const auto repeated = std::ranges::unique(outcome.changed);
  outcome.changed.erase(repeated.begin(), repeated.end());
  return outcome;
}

void ShardChangeNotifier::watch(WatchRequest request, Reply<WatchOutcome> reply) {
  WatchOutcome outcome = changes(request);
  const Now now = env_.now();
  const bool closed = request.close && outcome.closed_time >= *request.close;
  if (outcome.reset || !outcome.changed.empty() || closed || stopping_ ||
      request.deadline <= now.monotonic || request.is_canceled()) {
    return reply(std::move(outcome));
  }
  if (auto refusal = reader_.wait_refusal(request.close, now)) {
    return reply(std::unexpected(*std::move(refusal)));
  }
  const std::optional<WallTime> close = request.close;
  auto slot = slots_.try_acquire({.name = request.account}, 1);
  if (!slot || buggify(Buggify::kServerParkFull)) {
    reply(std::move(outcome));
  } else {
    // The next wake() then scans only the entries that are new.
    request.since = outcome.closed_time;
    earliest_deadline_ =
        parked_.empty() ? request.deadline : std::min(earliest_deadline_, request.deadline);
    parked_.push_back(
        {.request = std::move(request), .reply = std::move(reply), .slot = *std::move(slot)});
    replica_.wake_by(earliest_deadline_);
  }
  if (close) reader_.request_closed_time(*close);
}

void ShardChangeNotifier::on_applied(WallTime append_time, std::optional<ShardKey> changed) {
  if (journal_.empty()) return;
  if (journal_.size() == kEntriesMax) journal_.pop_front();
  if (changed) changed = net::shard_of(*changed);
  journal_.push_back({.append_time = append_time, .shard = changed});
  schedule_wake();
}

void ShardChangeNotifier::on_restored() {
  journal_.clear();
  schedule_wake();
}

void ShardChangeNotifier::schedule_wake() {
  if (parked_.empty() || std::exchange(wake_posted_, true)) return;
  env_.post(lifetime_.guard([this] {
    wake_posted_ = false;
    wake();
  }));
}

void ShardChangeNotifier::wake() {
  for (Parked& parked : std::exchange(parked_, {})) {
    // Release the place first, or an account at its limit could not park the watch again.
    parked.slot = {};
    watch(std::move(parked.request), std::move(parked.reply));
  }
}

std::optional<MonotonicTime> ShardChangeNotifier::on_timer(const Now& now) {
  if (next_cancel_scan_ <= now.monotonic) {
    next_cancel_scan_ = now.monotonic + ShardReader::kCancelScanSpacing;
    const auto is_canceled = [](const Parked& parked) { return parked.request.is_canceled(); };
    if (std::ranges::any_of(parked_, is_canceled)) wake();
  }
  if (!parked_.empty() && earliest_deadline_ <= now.monotonic) wake();
  if (!parked_.empty()) return earliest_deadline_;
  if (retain_until_ <= now.monotonic) journal_.clear();
  return std::nullopt;
}

void ShardChangeNotifier::stop() {
  stopping_ = true;
  wake();
}

}  // namespace lignum::server
