#include "server/base/waiters.h"

#include <algorithm>
#include <cstdint>
#include <deque>
#include <expected>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/output.h"

namespace lignum::server {

void Waiters::add(LogId id, MonotonicTime deadline, Callback callback) {
  CHECK(!full());
  earliest_ = waiters_.empty() ? deadline : std::min(earliest_, deadline);
  Waiter waiter{.id = id, .deadline = deadline, .callback = std::move(callback)};
  if (waiters_.empty() || waiters_.back().id.index <= id.index) {
    waiters_.push_back(std::move(waiter));
    return;
  }
  const auto pos =
      std::ranges::upper_bound(waiters_, id.index, {}, [](const Waiter& w) { return w.id.index; });
  waiters_.insert(pos, std::move(waiter));
}

void Waiters::applied(LogId id) {
  while (!waiters_.empty() && waiters_.front().id.index <= id.index) {
    // Remove the waiter first, because the callback may add another.
    Waiter waiter = std::move(waiters_.front());
    waiters_.pop_front();
    waiter.callback(waiter.id == id ? ProposalOutcome::kApplied : ProposalOutcome::kLost);
  }
}

void Waiters::skipped_to(Index index) {
  while (!waiters_.empty() && waiters_.front().id.index <= index) {
    Waiter waiter = std::move(waiters_.front());
    waiters_.pop_front();
    waiter.callback(ProposalOutcome::kUnknown);
  }
}

void Waiters::fail_all() {
  std::deque<Waiter> all = std::exchange(waiters_, {});
  for (Waiter& waiter : all) waiter.callback(ProposalOutcome::kUnknown);
}

void Waiters::expire(MonotonicTime monotonic) {
  if (waiters_.empty() || monotonic < earliest_) return;
  std::deque<Waiter> all = std::exchange(waiters_, {});
  std::vector<Waiter> late;
  earliest_ = MonotonicTime::max();
  for (Waiter& waiter : all) {
    if (waiter.deadline <= monotonic) {
      late.push_back(std::move(waiter));
    } else {
      earliest_ = std::min(earliest_, waiter.deadline);
      waiters_.push_back(std::move(waiter));
    }
  }
  for (Waiter& waiter : late) waiter.callback(ProposalOutcome::kUnknown);
}

std::optional<MonotonicTime> Waiters::earliest_deadline() const {
  if (waiters_.empty()) return std::nullopt;
  return earliest_;
}

void ReadWaiters::add(MonotonicTime deadline, Callback callback) {
  CHECK(!full());
  earliest_ = std::min(earliest_, deadline);
  unrequested_.emplace(std::uint64_t{0},
                       Waiter{.deadline = deadline, .callback = std::move(callback)});
}

void ReadWaiters::on_requested(const Result<std::uint64_t>& id) {
  if (id) ++requests_;
  auto reads = std::exchange(unrequested_, {});
  for (auto& [unused, waiter] : reads) {
    if (id) {
      unconfirmed_.emplace(*id, std::move(waiter));
    } else {
      waiter.callback(std::unexpected(id.error()));
    }
  }
}

void ReadWaiters::on_read_ready(const raft::ReadState& read, Index applied) {
  CHECK(requests_ > 0);
  --requests_;
  // A callback may add or end other reads, so each one is looked up again.
  while (unconfirmed_.contains(read.id)) {
    Waiter waiter = std::move(unconfirmed_.extract(unconfirmed_.lower_bound(read.id)).mapped());
    if (!read.index) {
      waiter.callback(fail(Errc::kNotLeader, "leadership of the group changed"));
    } else if (*read.index <= applied) {
      waiter.callback({});
    } else {
      ready_.emplace(*read.index, std::move(waiter));
    }
  }
}

void ReadWaiters::applied(Index index) {
  // Remove the waiter first, because the callback may add another.
  while (!ready_.empty() && ready_.begin()->first <= index) {
    Waiter waiter = std::move(ready_.begin()->second);
    ready_.erase(ready_.begin());
    waiter.callback({});
  }
}

void ReadWaiters::expire(MonotonicTime monotonic) {
  if (monotonic < earliest_) return;
  earliest_ = MonotonicTime::max();
  std::vector<Waiter> late;
  const auto take_expired = [&](auto& waiters) {
    for (auto at = waiters.begin(); at != waiters.end();) {
      if (at->second.deadline > monotonic) {
        earliest_ = std::min(earliest_, at->second.deadline);
        ++at;
      } else {
        late.push_back(std::move(at->second));
        at = waiters.erase(at);
      }
    }
  };
  take_expired(unrequested_);
  take_expired(unconfirmed_);
  take_expired(ready_);
  for (Waiter& waiter : late) {
    waiter.callback(fail(Errc::kTimeout, "timed out waiting for a majority to confirm the leader"));
  }
}

void ReadWaiters::fail_all(const Error& error) {
  auto unconfirmed = std::exchange(unconfirmed_, {});
  unconfirmed.merge(unrequested_);
  auto ready = std::exchange(ready_, {});
  for (auto& [id, waiter] : unconfirmed) waiter.callback(std::unexpected(error));
  for (auto& [index, waiter] : ready) waiter.callback(std::unexpected(error));
}

std::optional<MonotonicTime> ReadWaiters::earliest_deadline() const {
  if (size() == 0) return std::nullopt;
  return earliest_;
}

namespace {

bool is_abandoned(const EpochWaiters::Waiter& waiter) { return waiter.closed && *waiter.closed; }

// A callback may add a waiter.
template <class Ends>
void end_if(std::vector<EpochWaiters::Waiter>& waiters, const Ends& ends) {
  for (EpochWaiters::Waiter& each : std::exchange(waiters, {})) {
    if (ends(each)) {
      each.slot = {};
      each.callback({});
    } else {
      waiters.push_back(std::move(each));
    }
  }
}

}  // namespace

void EpochWaiters::add(Waiter waiter) {
  if (stopped_) return waiter.callback({});
  auto slot = slots_.try_acquire({.name = waiter.account}, 1);
  if (!slot && std::ranges::any_of(waiters_, is_abandoned)) {
    end_if(waiters_, is_abandoned);
    slot = slots_.try_acquire({.name = waiter.account}, 1);
  }
  if (!slot) {
    return waiter.callback(
        fail(Errc::kOverloaded, "too many clients are watching the cluster on this node"));
  }
  waiter.slot = *std::move(slot);
  waiters_.push_back(std::move(waiter));
}

void EpochWaiters::reached(Epoch epoch) {
  end_if(waiters_, [epoch](const Waiter& each) { return each.above < epoch; });
}

void EpochWaiters::expire(MonotonicTime monotonic) {
  end_if(waiters_,
         [=](const Waiter& each) { return each.deadline <= monotonic || is_abandoned(each); });
}

void EpochWaiters::stop() {
  stopped_ = true;
  end_if(waiters_, [](const Waiter& /*each*/) { return true; });
}

std::optional<MonotonicTime> EpochWaiters::earliest_deadline() const {
  if (waiters_.empty()) return std::nullopt;
  return std::ranges::min_element(waiters_, {}, &Waiter::deadline)->deadline;
}

}  // namespace lignum::server
