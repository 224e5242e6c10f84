#include "server/group/data/read/tail_pacer.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::server {

bool TailPacer::admit(const Subject& subject, WallTime closed_time) {
  if (buggify(Buggify::kServerTailPaced)) return false;
  // A reader that was answered has nothing more to read until the closed time advances. So the
  // polls that were admitted since then and those that are held all have different readers.
  // Counting the parked polls instead would miss the readers of a busy shard, which never park.
  const MonotonicTime now = env_.now().monotonic;
  if (closed_time != admitted_at_ || now >= admitted_until_) {
    admitted_.clear();
    admitted_at_ = closed_time;
    admitted_until_ = now + kCollectTime;
  }
  const auto held = held_.find(subject);
  std::size_t& admitted = admitted_[subject];
  if (admitted + (held == held_.end() ? 0 : held->second) >= kUnpacedPollsMax) return false;
  ++admitted;
  return true;
}

void TailPacer::hold(Poll poll) {
  // Polls that arrive at about the same time share one expiry of the timer.
  const MonotonicTime due = std::chrono::floor<std::chrono::milliseconds>(poll.collect_until);
  earliest_deadline_ = std::min(earliest_deadline_, poll.deadline);
  const MonotonicTime now = env_.now().monotonic;
  const bool has_new_entry = std::exchange(last_held_closed_time_, admitted_at_) != admitted_at_;
  if (has_new_entry && now < last_held_at_ + kQuietAfter) busy_until_ = now + kQuietAfter;
  last_held_at_ = now;
  ++size_;
  ++held_[poll.subject];
  collecting_.emplace(due, std::move(poll));
  wake_by_(std::min(earliest_deadline_, slice_ ? slice_->start : std::max(due, now)));
}

std::optional<MonotonicTime> TailPacer::on_timer(MonotonicTime now) {
  if (earliest_deadline_ <= now)
    resume_if([now](const Poll& poll) { return poll.deadline <= now; });
  while (!collecting_.empty() && collecting_.begin()->first <= now) {
    Queue& queue = ready_[collecting_.begin()->second.account];
    queue.insert(collecting_.extract(collecting_.begin()));
  }
  reserve_slice(now);
  if (slice_ && slice_->start <= now) {
    for (std::size_t left = slice_->polls; left > 0 && !ready_.empty(); --left) {
      resume(take_ready());
    }
    slice_.reset();
    reserve_slice(now);
  }
  if (slice_) return std::min(earliest_deadline_, slice_->start);
  if (collecting_.empty()) return std::nullopt;
  return std::min(earliest_deadline_, collecting_.begin()->first);
}

void TailPacer::reserve_slice(MonotonicTime now) {
  if (slice_ || ready_.empty()) return;
  const std::size_t polls = std::min(size_ - collecting_.size(), kSlicePollsMax);
  const Duration length =
      static_cast<std::int64_t>(polls) * (now < busy_until_ ? kPollSpacing : kQuietPollSpacing);
  // Time that a busy reactor has missed is not made up for.
  const MonotonicTime start = env_.reserve_slice(std::max(now, last_slice_end_), length);
  slice_ = Slice{.start = start, .polls = polls};
  last_slice_end_ = start + length;
}

TailPacer::Poll TailPacer::take_ready() {
  auto next = ready_.upper_bound(last_account_);
  if (next == ready_.end()) next = ready_.begin();
  auto& [account, queue] = *next;
  last_account_ = account;
  Poll poll = std::move(queue.extract(queue.begin()).mapped());
  if (queue.empty()) ready_.erase(next);
  return poll;
}

void TailPacer::resume_canceled() {
  resume_if([](const Poll& poll) { return poll.canceled && *poll.canceled; });
}

void TailPacer::resume_if(const CopyableFunction<bool(const Poll&)>& selects) {
  // The polls are removed first, because resuming one may hold another.
  std::vector<Poll> selected;
  earliest_deadline_ = MonotonicTime::max();
  const auto take_from = [&](Queue& polls) {
    for (auto at = polls.begin(); at != polls.end();) {
      if (selects(at->second)) {
        selected.push_back(std::move(at->second));
        at = polls.erase(at);
      } else {
        earliest_deadline_ = std::min(earliest_deadline_, at->second.deadline);
        ++at;
      }
    }
  };
  for (auto& [account, queue] : ready_) take_from(queue);
  std::erase_if(ready_, [](const auto& each) { return each.second.empty(); });
  take_from(collecting_);
  for (Poll& poll : selected) resume(std::move(poll));
}

void TailPacer::resume(Poll poll) {
  if (--held_.at(poll.subject) == 0) held_.erase(poll.subject);
  --size_;
  poll.slot = {};
  poll.resume();
}

}  // namespace lignum::server
