#include "server/group/data/append_queue.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/requests.h"

namespace lignum::server {

void AppendQueue::push(Append append, MonotonicTime now) {
  bytes_ += append.request.batch.size();
  if (const MonotonicTime due = append.request.not_before; due != MonotonicTime()) {
    delayed_.emplace(due, std::move(append));
    return;
  }
  // A delayed append that is due may be an earlier one of the same producer.
  release_delayed(now);
  make_ready(std::move(append));
}

void AppendQueue::make_ready(Append append) {
  if (ready_.empty() && held_.empty()) next_turns_.clear();
  std::uint64_t& next_turn = next_turns_[append.request.account];
  const std::uint64_t turn = std::max(next_turn, virtual_time_);
  next_turn = turn + append.request.batch.size();
  ready_.emplace(std::pair(turn, ++arrivals_), std::move(append));
}

void AppendQueue::release_delayed(MonotonicTime now) {
  while (!delayed_.empty() && delayed_.begin()->first <= now) {
    make_ready(std::move(delayed_.extract(delayed_.begin()).mapped()));
  }
}

AppendQueue::Append AppendQueue::pop() {
  CHECK(!ready_.empty());
  auto first = ready_.extract(ready_.begin());
  virtual_time_ = std::max(virtual_time_, first.key().first);
  bytes_ -= first.mapped().request.batch.size();
  return std::move(first.mapped());
}

void AppendQueue::hold_front() {
  CHECK(!ready_.empty());
  Queue& held = held_[front()->shard];
  held.insert(ready_.extract(ready_.begin()));
}

void AppendQueue::release(const CopyableFunction<bool(ShardKey)>& waits) {
  for (auto each = held_.begin(); each != held_.end();) {
    if (waits(each->first)) {
      ++each;
      continue;
    }
    ready_.merge(each->second);
    each = held_.erase(each);
  }
}

std::vector<AppendQueue::Append> AppendQueue::sweep(MonotonicTime now) {
  if (empty() || now < sweep_at_) return {};
  sweep_at_ = now + kSweep;
  std::vector<Append> ended;
  const auto sweep = [&](Queue& appends) {
    for (auto each = appends.begin(); each != appends.end();) {
      const AppendRequest& request = each->second.request;
      if (request.deadline <= now || (request.abandoned && *request.abandoned) ||
          buggify(Buggify::kServerAppendAbandoned)) {
        bytes_ -= request.batch.size();
        ended.push_back(std::move(each->second));
        each = appends.erase(each);
      } else {
        ++each;
      }
    }
  };
  for (auto& [shard, appends] : held_) sweep(appends);
  std::erase_if(held_, [](const auto& each) { return each.second.empty(); });
  sweep(ready_);
  std::erase_if(next_turns_, [this](const auto& each) { return each.second <= virtual_time_; });
  return ended;
}

std::vector<AppendQueue::Append> AppendQueue::clear() {
  release_delayed(MonotonicTime::max());
  std::vector<Append> all;
  for (auto& [shard, appends] : std::exchange(held_, {})) {
    for (auto& [turn, each] : appends) all.push_back(std::move(each));
  }
  for (auto& [turn, each] : std::exchange(ready_, {})) all.push_back(std::move(each));
  bytes_ = 0;
  return all;
}

std::optional<MonotonicTime> AppendQueue::next_timer() const {
  if (empty()) return std::nullopt;
  return delayed_.empty() ? sweep_at_ : std::min(sweep_at_, delayed_.begin()->first);
}

std::size_t AppendQueue::size() const {
  std::size_t size = ready_.size();
  for (const auto& [shard, appends] : held_) size += appends.size();
  return size;
}

}  // namespace lignum::server
