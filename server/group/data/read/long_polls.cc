#include "server/group/data/read/long_polls.h"

#include <algorithm>
#include <cstddef>
#include <expected>
#include <list>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/wire/resource_budget.h"
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/group/data/read/tail_pacer.h"
#include "server/group/requests.h"
#include "server/state/shard/shard_layout.h"

namespace lignum::server {

namespace {

bool is_read_canceled(const ReadRequest& request) { return request.canceled && *request.canceled; }

bool any_read(const ReadRequest& /*request*/) { return true; }

}  // namespace

void LongPolls::pace(const ReadRequest& request, Reply<ReadOutcome> reply) {
  const MonotonicTime now = deps_.env.now().monotonic;
  if (is_live_tail(request, now) &&
      !deps_.pacer.admit(request.shard, deps_.replica.closed_time())) {
    if (auto slot = slots_.try_acquire({.name = request.account}, 1)) {
      return hold({.request = request, .reply = std::move(reply), .slot = *std::move(slot)},
                  now + TailPacer::kCollectTime);
    }
  }
  read_(request, std::move(reply));
}

bool LongPolls::may_wait(const ReadRequest& request, MonotonicTime now) const {
  return !deps_.store.stopped() && request.deadline > now && !is_read_canceled(request);
}

bool LongPolls::is_live_tail(const ReadRequest& request, MonotonicTime now) const {
  if (!may_wait(request, now)) return false;
  const auto bounds = deps_.store.bounds(request.shard);
  if (!bounds || bounds->successor || request.from >= bounds->next ||
      request.from < bounds->start ||
      bounds->layout.source_of(request.from) == ShardSource::kCompactedLog) {
    return false;
  }
  const std::size_t backlog = std::clamp<std::size_t>(request.bytes_max, 1, kBacklogBytes);
  // A Kafka fetch gets here for all of its partitions in one task, although it reads only a few.
  const auto batches = deps_.replica.log().read_cached(
      request.shard, {.from = request.from, .below = bounds->next, .bytes_max = backlog});
  if (!batches) return false;
  std::size_t bytes = 0;
  for (const Entry& batch : *batches) bytes += batch.payload.size();
  return bytes < backlog;
}

void LongPolls::hold(ParkedRead read, MonotonicTime collect_until) {
  TailPacer::Poll poll{.subject = read.request.shard,
                       .collect_until = collect_until,
                       .deadline = read.request.deadline,
                       .account = read.request.account,
                       .canceled = read.request.canceled,
                       .slot = std::move(read.slot)};
  poll.resume = [this, request = std::move(read.request), reply = std::move(read.reply)]() mutable {
    read_(request, std::move(reply));
  };
  deps_.pacer.hold(std::move(poll));
}

void LongPolls::wait(const ReadRequest& request, const ShardBounds& bounds,
                     Reply<ReadOutcome> reply) {
  const Now now = deps_.env.now();
  const bool closed = request.close && deps_.replica.closed_time() >= *request.close;
  const bool over = request.from < bounds.next || is_read_canceled(request);
  const bool grew = request.known_shards > 0 && bounds.stream_shards > request.known_shards;
  const bool waits = !closed && !over && !grew && request.deadline > now.monotonic;
  if (auto refusal = waits ? deps_.closed_time.wait_refusal(request.close, now) : std::nullopt) {
    if (refusal->error.code() == Errc::kSkew) refusal->bounds = bounds;
    return reply(std::unexpected(*std::move(refusal)));
  }
  if (waits && !deps_.store.stopped() && !buggify(Buggify::kServerParkFull)) {
    if (auto slot = slots_.try_acquire({.name = request.account}, 1)) {
      park(request, std::move(reply), *std::move(slot));
      if (request.close) deps_.closed_time.request(*request.close);
      return;
    }
  }
  reply(ReadOutcome{.batches = {},
                    .next = request.from,
                    .next_after = bounds.last_append,
                    .bounds = bounds,
                    .closed_time = bounds.closed_time(deps_.replica.closed_time())});
}

void LongPolls::park(const ReadRequest& request, Reply<ReadOutcome> reply, net::Grant slot) {
  earliest_deadline_ =
      parked_count_ == 0 ? request.deadline : std::min(earliest_deadline_, request.deadline);
  if (request.close) {
    lowest_close_ = lowest_close_ ? std::min(*lowest_close_, *request.close) : *request.close;
  }
  parked_[request.shard].push_back({.request = request,
                                    .reply = std::move(reply),
                                    .slot = std::move(slot),
                                    .arrival = deps_.env.now().monotonic});
  ++parked_count_;
  deps_.replica.wake_by(earliest_deadline_);
}

void LongPolls::on_applied(const Entry& entry) {
  if (parked_count_ == 0) return;
  if (entry.header.kind == EntryKind::kBatch && parked_.contains(entry.header.shard)) {
    if (std::ranges::find(ready_, entry.header.shard) == ready_.end()) {
      ready_.push_back(entry.header.shard);
    }
    schedule_wake();
  }
  if (lowest_close_ && entry.header.append_time >= *lowest_close_) {
    closed_moved_ = true;
    schedule_wake();
  }
}

void LongPolls::on_bounds_changed(ShardKey shard) {
  if (!parked_.contains(shard)) return;
  ready_.push_back(shard);
  schedule_wake();
}

void LongPolls::on_restored() {
  ready_ = parked_shards();
  schedule_wake();
}

void LongPolls::schedule_wake() {
  if (wake_posted_) return;
  wake_posted_ = true;
  post_after_acknowledgments(deps_.env, lifetime_, [this] { wake_ready(); });
}

std::vector<ShardKey> LongPolls::parked_shards() const {
  std::vector<ShardKey> shards;
  shards.reserve(parked_.size());
  for (const auto& [shard, parked] : parked_) shards.push_back(shard);
  std::ranges::sort(shards);
  return shards;
}

void LongPolls::wake_ready() {
  wake_posted_ = false;
  for (const ShardKey shard : std::exchange(ready_, {})) wake(shard, any_read);
  if (!std::exchange(closed_moved_, false)) return;
  lowest_close_.reset();
  const auto is_closed = [this](const ReadRequest& request) {
    if (!request.close) return false;
    if (*request.close <= deps_.replica.closed_time()) return true;
    lowest_close_ = std::min(lowest_close_.value_or(WallTime::max()), *request.close);
    return false;
  };
  for (const ShardKey shard : parked_shards()) wake(shard, is_closed);
}

void LongPolls::wake(ShardKey shard, const CopyableFunction<bool(const ReadRequest&)>& selects) {
  const auto found = parked_.find(shard);
  if (found == parked_.end()) return;
  std::list<ParkedRead> woken;
  for (auto next = found->second.begin(); next != found->second.end();) {
    const auto each = next++;
    if (selects(each->request)) woken.splice(woken.end(), found->second, each);
  }
  if (woken.empty()) return;
  if (found->second.empty()) parked_.erase(found);
  parked_count_ -= woken.size();
  const MonotonicTime now = deps_.env.now().monotonic;
  const auto bounds = deps_.store.bounds(shard);
  for (ParkedRead& parked : woken) {
    const ReadRequest& request = parked.request;
    const bool has_records = bounds && request.from < bounds->next;
    const bool closed = request.close && *request.close <= deps_.replica.closed_time();
    if ((has_records || closed) && may_wait(request, now) &&
        !deps_.pacer.admit(shard, deps_.replica.closed_time())) {
      // A reader that needs only the closed time already has records that it cannot return yet.
      const MonotonicTime until = has_records ? parked.arrival + TailPacer::kCollectTime : now;
      hold(std::move(parked), until);
      continue;
    }
    // Release the place first, or an account at its limit could not park the read again.
    parked.slot = {};
    read_(request, std::move(parked.reply));
  }
}

void LongPolls::wake_canceled(std::span<const ShardKey> shards) {
  for (const ShardKey shard : shards) wake(shard, is_read_canceled);
  deps_.pacer.resume_canceled();
}

void LongPolls::end_waits_of_deleted_streams(MonotonicTime now) {
  const auto table = deps_.router.table();
  if (table == nullptr || table->deleted_id_sum() == 0) return;
  for (auto& [shard, reads] : parked_) {
    if (!table->is_deleted(shard.stream)) continue;
    for (ParkedRead& read : reads) read.request.deadline = earliest_deadline_ = now;
  }
}

std::optional<MonotonicTime> LongPolls::on_timer(const Now& now) {
  if (next_cancel_scan_ <= now.monotonic) {
    next_cancel_scan_ = now.monotonic + kCancelScanSpacing;
    wake_canceled(parked_shards());
    end_waits_of_deleted_streams(now.monotonic);
  }
  if (parked_count_ > 0 && earliest_deadline_ <= now.monotonic) {
    earliest_deadline_ = MonotonicTime::max();
    const auto has_expired = [this, &now](const ReadRequest& request) {
      // A replica that has lost its leader or its leadership sends the other readers away, too.
      if (request.deadline <= now.monotonic || deps_.closed_time.wait_refusal(request.close, now))
        return true;
      earliest_deadline_ = std::min(earliest_deadline_, request.deadline);
      return false;
    };
    for (const ShardKey shard : parked_shards()) wake(shard, has_expired);
  }
  return parked_count_ > 0 ? std::optional(earliest_deadline_) : std::nullopt;
}

void LongPolls::stop() {
  for (const ShardKey shard : parked_shards()) wake(shard, any_read);
}

}  // namespace lignum::server
