#pragma once

// An Env whose threads, timers and clocks are driven manually by the test.
//
// A ManualWorld represents one process, in which every group has its own ManualEnv. run() executes
// tasks, pool work and completions until none remain; advance() moves both clocks and fires due
// timers. Flushes of different groups run in a seeded random order. A test can suspend flushes
// (hold_flushes), preallocation (hold_preparations) and reads (hold_reads).

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <random>
#include <string>
#include <utility>
#include <vector>

#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/base/env.h"

namespace lignum::server::testing {

class ManualEnv;

class ManualWorld {
 public:
  explicit ManualWorld(std::uint64_t seed = 1) : random_(seed) {}

  [[nodiscard]] std::unique_ptr<ManualEnv> make_env();

  // Runs until nothing is ready. Timers do not fire.
  void run();
  // Advances time, firing timers as they become due.
  void advance(Duration duration);

  // Sets the sink for messages to other nodes. Without one they are dropped.
  void on_send(CopyableFunction<void(net::PeerMessage)> send) { send_ = std::move(send); }
  // True when run() would do something.
  [[nodiscard]] bool busy() const {
    return !dead && (!tasks_.empty() || (!flushes_.empty() && !flushes_held_) ||
                     next_other() != others_.end());
  }
  // Returns when the next timer fires.
  [[nodiscard]] std::optional<MonotonicTime> next_wake() const;

  void hold_flushes(bool held) { flushes_held_ = held; }
  [[nodiscard]] std::size_t flushes_waiting() const { return flushes_.size(); }
  void hold_preparations(bool held) { slow(Pool::kPrepare, held ? kForEver : Duration::zero()); }
  void hold_reads(bool held) { slow(Pool::kRead, held ? kForEver : Duration::zero()); }
  // Sets the duration of each job of `pool`, including queued jobs.
  void slow(Pool pool, Duration duration) { takes_[pool] = duration; }
  // Simulates a full read queue.
  void refuse_reads(bool refused) { reads_refused_ = refused; }
  [[nodiscard]] std::size_t preparations_waiting() const {
    return static_cast<std::size_t>(std::ranges::count(others_, Pool::kPrepare, &Job::pool));
  }

  Now now{.wall = wall_time(1'700'000'000'000'000), .monotonic = MonotonicTime(kSecond)};
  std::vector<std::string> reports;
  bool dead = false;  // a write of live data failed
  std::string death;

 private:
  friend class ManualEnv;
  static constexpr Duration kForEver{std::int64_t{1} << 60U};
  struct Job {
    const ManualEnv* owner = nullptr;
    Pool pool = Pool::kFlush;
    MonotonicTime since;
    Work work;
    WorkDone done;
  };
  void run_job(Job job);
  // Returns the next runnable job other than a flush, in submission order.
  [[nodiscard]] std::deque<Job>::const_iterator next_other() const {
    return std::ranges::find_if(others_, [this](const Job& each) {
      const auto takes = takes_.find(each.pool);
      return takes == takes_.end() || now.monotonic - each.since >= takes->second;
    });
  }

  std::mt19937_64 random_;
  std::deque<Task> tasks_;
  std::vector<Job> flushes_;
  std::deque<Job> others_;
  std::vector<ManualEnv*> env_;
  bool flushes_held_ = false;
  std::map<Pool, Duration> takes_;
  bool reads_refused_ = false;
  CopyableFunction<void(net::PeerMessage)> send_;
};

class ManualEnv final : public Env {
 public:
  explicit ManualEnv(ManualWorld& world) : world_(world) { world_.env_.push_back(this); }
  ~ManualEnv() override { std::erase(world_.env_, this); }
  ManualEnv(const ManualEnv&) = delete;
  ManualEnv& operator=(const ManualEnv&) = delete;

  [[nodiscard]] Now now() const override { return world_.now; }
  void post(Task task) override { world_.tasks_.push_back(std::move(task)); }
  void run(Pool pool, Work work, WorkDone done) override {
    if (pool == Pool::kRead && world_.reads_refused_) {
      return post([moved = std::move(done)]() mutable {
        moved(fail(Errc::kOverloaded, "too many pending reads"));
      });
    }
    ManualWorld::Job job{.owner = this,
                         .pool = pool,
                         .since = world_.now.monotonic,
                         .work = std::move(work),
                         .done = std::move(done)};
    if (pool == Pool::kFlush) {
      world_.flushes_.push_back(std::move(job));
    } else {
      world_.others_.push_back(std::move(job));
    }
  }
  void wake_at(MonotonicTime monotonic) override { wake_ = monotonic; }
  void on_wake(CopyableFunction<void()> callback) override { on_wake_ = std::move(callback); }
  void send(net::PeerMessage message) override {
    if (world_.send_) world_.send_(std::move(message));
  }
  void disk_failed(std::string text) override {
    world_.dead = true;
    world_.death = std::move(text);
  }
  void report(Severity /*severity*/, std::string text) override {
    world_.reports.push_back(std::move(text));
  }

  void run_in_slice(const std::string& account, Task task) override {
    sliced_for_ = account;
    task();
  }
  // Returns the account of the last run_in_slice() since the previous call, or an empty string.
  std::string take_sliced_account() { return std::exchange(sliced_for_, {}); }

 private:
  friend class ManualWorld;
  ManualWorld& world_;
  std::optional<MonotonicTime> wake_;
  CopyableFunction<void()> on_wake_;
  std::string sliced_for_;
};

inline std::unique_ptr<ManualEnv> ManualWorld::make_env() {
  return std::make_unique<ManualEnv>(*this);
}

inline std::optional<MonotonicTime> ManualWorld::next_wake() const {
  std::optional<MonotonicTime> next;
  for (const ManualEnv* each : env_) {
    if (each->wake_) next = next ? std::min(*next, *each->wake_) : *each->wake_;
  }
  return next;
}

inline void ManualWorld::run_job(Job job) {
  Result<void> outcome = job.work();
  tasks_.push_back([done = std::move(job.done), outcome = std::move(outcome)]() mutable {
    done(std::move(outcome));
  });
}

inline void ManualWorld::run() {
  while (!dead) {
    if (!tasks_.empty()) {
      Task task = std::move(tasks_.front());
      tasks_.pop_front();
      task();
    } else if (!flushes_.empty() && !flushes_held_) {
      // Any replica's turn; each replica's flushes keep their order.
      const ManualEnv* const owner = flushes_[random_() % flushes_.size()].owner;
      const auto first = std::ranges::find(flushes_, owner, &Job::owner);
      Job job = std::move(*first);
      flushes_.erase(first);
      run_job(std::move(job));
    } else if (const auto next = next_other(); next != others_.end()) {
      const auto place = others_.begin() + (next - others_.cbegin());
      Job job = std::move(*place);
      others_.erase(place);
      run_job(std::move(job));
    } else {
      return;
    }
  }
}

inline void ManualWorld::advance(Duration duration) {
  const MonotonicTime end = now.monotonic + duration;
  run();
  while (!dead) {
    // Pick the earliest timer, and the first one on a tie.
    ManualEnv* next = nullptr;
    MonotonicTime until = end;
    for (ManualEnv* each : env_) {
      const MonotonicTime at = each->wake_.value_or(MonotonicTime::max());
      if (at < until || (next == nullptr && at == end)) {
        next = each;
        until = at;
      }
    }
    until = std::max(until, now.monotonic);
    now.wall += until - now.monotonic;
    now.monotonic = until;
    if (next == nullptr) return;
    next->wake_.reset();
    next->on_wake_();
    run();
  }
}

}  // namespace lignum::server::testing
