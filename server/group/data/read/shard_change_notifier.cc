#include "server/group/data/read/shard_change_notifier.h"

#include <algorithm>
#include <expected>
#include <iterator>
#include <optional>
#include <utility>
#include <vector>

#include "net/routing/shard_moves.h"
#include "raft/base/buggify.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/data/read/long_polls.h"
#include "server/group/data/read/tail_pacer.h"
#include "server/group/requests.h"

namespace lignum::server {

WallTime ShardChangeNotifier::position() {
  retain_until_ = env_.now().monotonic + kRetain;
  if (journal_.empty()) journal_.push_back({.append_time = replica_.closed_time()});
  return journal_.back().append_time;
}

WatchOutcome ShardChangeNotifier::changes(const WatchRequest& request) {
  WatchOutcome outcome{.closed_time = position()};
  const auto last_seen =
      std::ranges::lower_bound(journal_, request.since, {}, &Change::append_time);
  outcome.reset = last_seen == journal_.end() || last_seen->append_time != request.since;
  if (outcome.reset) return outcome;
  std::optional<ShardKey> previous;
  for (auto change = std::next(last_seen); change != journal_.end(); ++change) {
    const std::optional<ShardKey>& shard = change->shard;
    if (shard && shard != std::exchange(previous, shard)) outcome.changed.push_back(*shard);
  }
  std::ranges::sort(outcome.changed);
  const auto repeated = std::ranges::unique(outcome.changed);
  outcome.changed.erase(repeated.begin(), repeated.end());
  // This checks permissions, so it runs once for each shard instead of each entry.
  std::erase_if(outcome.changed, [&](ShardKey shard) { return !request.wanted(shard.stream); });
  return outcome;
}

void ShardChangeNotifier::watch(WatchRequest request, Reply<WatchOutcome> reply) {
  if (must_hold(request)) {
    if (auto slot = slots_.try_acquire({.name = request.account}, 1)) {
      return hold({.request = std::move(request),
                   .reply = std::move(reply),
                   .slot = *std::move(slot),
                   .arrival = env_.now().monotonic});
    }
  }
  evaluate(std::move(request), std::move(reply));
}

bool ShardChangeNotifier::must_hold(const WatchRequest& request) {
  if (stopping_ || request.is_canceled() || request.deadline <= env_.now().monotonic) return false;
  const WallTime closed_time = position();
  const bool has_backlog = journal_.size() > kHeldEntriesMax &&
                           request.since < journal_[journal_.size() - kHeldEntriesMax].append_time;
  return request.since < closed_time && !has_backlog && !pacer_.admit(std::nullopt, closed_time);
}

void ShardChangeNotifier::hold(Parked watch) {
  // A reader that asks for a closed time already has records that it cannot return yet.
  const Duration collect_time = watch.request.close ? Duration::zero() : TailPacer::kCollectTime;
  TailPacer::Poll poll{.collect_until = watch.arrival + collect_time,
                       .deadline = watch.request.deadline,
                       .account = watch.request.account,
                       .canceled = watch.request.canceled,
                       .slot = std::move(watch.slot)};
  poll.resume = [this, request = std::move(watch.request),
                 reply = std::move(watch.reply)]() mutable {
    evaluate(std::move(request), std::move(reply));
  };
  pacer_.hold(std::move(poll));
}

void ShardChangeNotifier::evaluate(WatchRequest request, Reply<WatchOutcome> reply) {
  WatchOutcome outcome = changes(request);
  const Now now = env_.now();
  const bool closed = request.close && outcome.closed_time >= *request.close;
  if (outcome.reset || !outcome.changed.empty() || closed || stopping_ ||
      request.deadline <= now.monotonic || request.is_canceled()) {
    return reply(std::move(outcome));
  }
  if (auto refusal = closed_time_.wait_refusal(request.close, now)) {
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
    parked_.push_back({.request = std::move(request),
                       .reply = std::move(reply),
                       .slot = *std::move(slot),
                       .arrival = now.monotonic});
    replica_.wake_by(earliest_deadline_);
  }
  if (close) closed_time_.request(*close);
}

void ShardChangeNotifier::on_applied(WallTime append_time, std::optional<ShardKey> changed) {
  if (journal_.empty()) return;
  if (journal_.size() == kEntriesMax) journal_.pop_front();
  if (changed) changed = net::shard_of(*changed);
  journal_.push_back({.append_time = append_time, .shard = changed});
  ++entries_since_resume_;
  schedule_wake();
}

void ShardChangeNotifier::on_restored() {
  journal_.clear();
  schedule_wake();
}

void ShardChangeNotifier::schedule_wake() {
  const bool has_work = !parked_.empty() || entries_since_resume_ >= kHeldEntriesMax;
  if (!has_work || std::exchange(wake_posted_, true)) return;
  post_after_acknowledgments(env_, lifetime_, [this] {
    wake_posted_ = false;
    wake();
  });
}

void ShardChangeNotifier::wake() {
  if (entries_since_resume_ >= kHeldEntriesMax) {
    entries_since_resume_ = 0;
    pacer_.resume_if([](const TailPacer::Poll& poll) { return !poll.subject; });
  }
  for (Parked& parked : std::exchange(parked_, {})) {
    if (must_hold(parked.request)) {
      hold(std::move(parked));
      continue;
    }
    // Release the place first, or an account at its limit could not park the watch again.
    parked.slot = {};
    evaluate(std::move(parked.request), std::move(parked.reply));
  }
}

std::optional<MonotonicTime> ShardChangeNotifier::on_timer(const Now& now) {
  if (next_cancel_scan_ <= now.monotonic) {
    next_cancel_scan_ = now.monotonic + LongPolls::kCancelScanSpacing;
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
