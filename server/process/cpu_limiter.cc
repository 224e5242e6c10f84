#include "server/process/cpu_limiter.h"

#include <sched.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/yield_point.h"
#include "server/process/cpu_controller.h"
#include "server/process/latencies.h"
#include "server/process/resource_limits.h"
#include "server/process/work_pool.h"
#include "storage/io/sleep.h"

namespace lignum::server {

namespace {

// An append needs about six wake-ups, each of which can wait this long for a limited thread.
constexpr Duration kYieldInterval{100};
constexpr Duration kControlWindow = 100 * kMillisecond;
constexpr Duration kProbeInterval = 2 * kMillisecond;
// Timer slack, leaving a sleep state and waiting for a yield can take this long.
constexpr Duration kProbeTolerance{500};

MonotonicTime limiter_clock() {
  return MonotonicTime(
      std::chrono::floor<Duration>(std::chrono::steady_clock::now().time_since_epoch()));
}

}  // namespace

Duration CpuBucket::charge(Duration cpu_time, double cores, MonotonicTime now) {
  const auto cost = std::chrono::round<Duration>(cpu_time / cores);
  MonotonicTime before = paid_at_;
  while (true) {
    // The work that is being charged began at least `cpu_time` ago.
    const MonotonicTime start = std::max(before, now - cpu_time - kTolerance);
    const MonotonicTime after = std::min(start + cost, now + kSleepMax);
    if (paid_at_.compare_exchange_weak(before, after)) {
      return after - now > kTolerance ? after - now : Duration::zero();
    }
  }
}

Duration CpuShare::charge(Duration cpu_time, double cores, int threads, MonotonicTime now) {
  return std::min(common_.charge(cpu_time, cores, now),
                  own_.charge(cpu_time, cores / threads, now));
}

void YieldGate::on_yielded(Duration used, Duration waited, MonotonicTime now) {
  // Threads that only yield to each other wait less than this, even with nine of them on one core.
  constexpr int kWaitPerUseMax = 10;
  used_ += used;
  waited_ += waited;
  if (used_ + waited_ < kControlWindow) return;
  if (waited_ > kWaitPerUseMax * used_) opens_at_ = now + kPause;
  used_ = waited_ = Duration::zero();
}

// The limited threads share the ownership, because a backup thread that hangs is detached.
struct CpuLimiter::Shared {
  // In cores; constant once there are limited threads.
  double search_floor = 0;
  // The controller's decisions. `limit` is set before the others.
  std::atomic<double> limit = 0;
  std::atomic<bool> active = false;
  std::atomic<bool> limits_maintenance = false;
  // What the threads have done in the current window.
  std::atomic<bool> searched = false;
  std::atomic<std::int64_t> used_us = 0;
  std::atomic<std::int64_t> throttled_us = 0;
  CpuBucket bucket;
  // The number of the current window, and how many threads have charged the bucket in it and in the
  // previous one.
  std::atomic<std::uint64_t> window = 0;
  std::atomic<int> threads = 0;
  std::atomic<int> previous_threads = 0;
};

class CpuLimiter::LimitedThread final : public YieldHandler {
 public:
  LimitedThread(std::shared_ptr<Shared> shared, Kind kind)
      : shared_(std::move(shared)), kind_(kind) {}

 private:
  void on_work() override {
    if (!(kind_ == Kind::kMaintenance ? shared_->limits_maintenance : shared_->active)) {
      is_charging_ = false;
      return;
    }
    const MonotonicTime now = limiter_clock();
    if (now - resumed_ < kYieldInterval) return;
    resumed_ = now;
    const Duration before = std::exchange(cpu_time_, thread_cpu_time());
    // What the thread used while the node had no appends is free.
    const Duration used = std::exchange(is_charging_, true) ? cpu_time_ - before : Duration::zero();
    if (const Duration sleep = charge(used, now); sleep > Duration::zero()) {
      interruptible_sleep(std::chrono::floor<std::chrono::milliseconds>(sleep));
      resumed_ = limiter_clock();
      shared_->throttled_us += to_micros(resumed_ - now);
    } else if (gate_.is_open(now)) {
      ::sched_yield();
      resumed_ = limiter_clock();
      gate_.on_yielded(used, resumed_ - now, resumed_);
    }
  }

  // Charges `used` of CPU time, and returns how long to sleep.
  Duration charge(Duration used, MonotonicTime now) {
    shared_->used_us += to_micros(used);
    if (kind_ == Kind::kYieldOnly) return Duration::zero();
    double limit = shared_->limit;
    if (kind_ == Kind::kSearch) {
      shared_->searched = true;
      // The controller ends a deferral only with the window, which is too late for a short search.
      limit = std::max(limit, shared_->search_floor);
    }
    const std::uint64_t window = shared_->window;
    if (std::exchange(window_, window) != window) ++shared_->threads;
    const int threads = std::max({1, shared_->threads.load(), shared_->previous_threads.load()});
    return share_.charge(used, limit, threads, now);
  }

  const std::shared_ptr<Shared> shared_;
  const Kind kind_;
  CpuShare share_{shared_->bucket};
  // The last window in which this thread was counted.
  std::uint64_t window_ = 0;
  YieldGate gate_;
  MonotonicTime resumed_;
  // The thread's CPU clock at the last charge; valid if is_charging_.
  Duration cpu_time_{};
  bool is_charging_ = false;
};

CpuLimiter::CpuLimiter(std::size_t cores, CopyableFunction<Appends()> appends,
                       CpuLimiterStats& stats)
    : cores_(cores),
      appends_(std::move(appends)),
      stats_(stats),
      shared_(std::make_shared<Shared>()) {
  shared_->search_floor = CpuController::kFloorShare * static_cast<double>(cores);
  stats_.limit_cores = static_cast<double>(cores);
  WorkPool::Item item = [this] { run(); };
  CHECK(thread_.submit(item));
}

CpuLimiter::~CpuLimiter() {
  const MutexLock lock(mutex_);
  stopping_ = true;
  shared_->active = false;
  shared_->limits_maintenance = false;
  stop_requested_.notify_one();
}

YieldHandlerFactory CpuLimiter::handler_for(Kind kind) {
  return [shared = shared_, kind] { return std::make_unique<LimitedThread>(shared, kind); };
}

void CpuLimiter::run() {
  CpuController controller(cores_);
  Appends appends = appends_();
  bool has_work = false;
  const MutexLock lock(mutex_);
  while (true) {
    const MonotonicTime start = limiter_clock();
    // Frequent probes cost CPU time, so they run only while there are appends and limited work.
    const Duration delay =
        probe_until(start + kControlWindow, has_work ? kProbeInterval : kControlWindow);
    if (stopping_) return;
    const Appends earlier = std::exchange(appends, appends_());
    const CpuSample sample{.elapsed = limiter_clock() - start,
                           .flushed = appends.flushes != earlier.flushes,
                           .paced = appends.paced,
                           .searched = shared_->searched.exchange(false),
                           .delay = has_work ? delay : Duration::zero(),
                           .used = Duration(shared_->used_us.exchange(0))};
    controller.update(sample);
    has_work = sample.used > Duration::zero();
    stats_.delay_us += to_micros(sample.delay);
    stats_.throttled_us += shared_->throttled_us.exchange(0);
    stats_.limit_cores = controller.limit();
    shared_->previous_threads = shared_->threads.exchange(0);
    ++shared_->window;
    shared_->limit = controller.limit();
    shared_->active = controller.active();
    shared_->limits_maintenance = controller.limits_maintenance();
  }
}

// This thread has the priority of the reactors and the flush threads, so it wakes up as late as
// they do. Their run queue times in /proc would not show that a hypervisor has stopped the machine.
Duration CpuLimiter::probe_until(MonotonicTime end, Duration interval) {
  Duration delay{};
  for (MonotonicTime now = limiter_clock(); now < end && !stopping_;) {
    const MonotonicTime due = now + interval;
    stop_requested_.wait_until(mutex_,
                               std::chrono::steady_clock::time_point(due.time_since_epoch()));
    now = limiter_clock();
    if (now - due > kProbeTolerance) delay += now - due;
  }
  return delay;
}

}  // namespace lignum::server
