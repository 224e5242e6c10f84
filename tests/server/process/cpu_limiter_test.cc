// Tests the CPU limiter: its controller and its bucket with fake inputs, and its threads.

#include "server/process/cpu_limiter.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <list>
#include <memory>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/yield_point.h"
#include "server/process/cpu_controller.h"
#include "server/process/latencies.h"
#include "server/process/work_pool.h"

namespace lignum::server::cpu_limiter_test {
namespace {

constexpr Duration kSampleWindow = 100 * kMillisecond;

Duration windows(double count) { return std::chrono::round<Duration>(count * kSampleWindow); }

// Repeats `sample` for `length`, with threads that use their whole limit.
void feed(CpuController& controller, Duration length, CpuSample sample) {
  sample.elapsed = kSampleWindow;
  for (; length > Duration::zero(); length -= kSampleWindow) {
    sample.used = windows(controller.limit());
    controller.update(sample);
  }
}

constexpr CpuSample kDelayedBySearch{.flushed = true, .searched = true, .delay = kSampleWindow};
constexpr CpuSample kDelayedByCompression{.flushed = true, .delay = kSampleWindow};

TEST(CpuController, LimitsNothingWithoutAppends) {
  CpuController controller(8);
  EXPECT_FALSE(controller.active());
  feed(controller, kSecond, kDelayedBySearch);
  EXPECT_TRUE(controller.active());
  feed(controller, CpuController::kQuietAfter, {.searched = true, .delay = kSampleWindow});
  EXPECT_FALSE(controller.active());
  EXPECT_EQ(controller.limit(), 8);
}

TEST(CpuController, FallsToTheFloorAndRecovers) {
  CpuController controller(8);
  feed(controller, kSecond, kDelayedBySearch);
  EXPECT_EQ(controller.limit(), 2);
  feed(controller, 10 * kSecond, {.flushed = true, .searched = true});
  EXPECT_EQ(controller.limit(), 8);
}

TEST(CpuController, ReleasesOnlyMaintenanceWhileAppendsWaitForIt) {
  CpuController controller(8);
  feed(controller, kSecond, kDelayedBySearch);
  EXPECT_TRUE(controller.limits_maintenance());
  feed(controller, kSampleWindow,
       {.flushed = true, .paced = true, .searched = true, .delay = kSampleWindow});
  EXPECT_FALSE(controller.limits_maintenance());
  EXPECT_TRUE(controller.active());
  EXPECT_EQ(controller.limit(), 2);
  feed(controller, kSampleWindow, kDelayedByCompression);
  EXPECT_TRUE(controller.limits_maintenance());
}

TEST(CpuController, SettlesNearWhatAQuotaLeaves) {
  constexpr double kFreeCores = 5;
  CpuController controller(8);
  for (int window = 0; window < 200; ++window) {
    const double excess = std::max(0.0, 1 - kFreeCores / controller.limit());
    feed(controller, kSampleWindow, {.flushed = true, .searched = true, .delay = windows(excess)});
    if (window >= 20) EXPECT_NEAR(controller.limit(), kFreeCores, 0.1);
  }
}

TEST(CpuController, ShortDelayDuringLittleWorkKeepsMostOfTheLimit) {
  CpuController controller(8);
  controller.update(
      {.elapsed = kSampleWindow, .flushed = true, .delay = kMillisecond, .used = kMillisecond});
  EXPECT_GT(controller.limit(), 7);
}

TEST(CpuController, DefersCompressionOnlyForABurst) {
  CpuController controller(2);
  for (int burst = 0; burst < 2; ++burst) {
    feed(controller, CpuController::kDeferralMax, kDelayedByCompression);
    EXPECT_EQ(controller.limit(), CpuController::kDeferredCores);
    for (int second = 0; second < 60; ++second) {
      feed(controller, kSecond, kDelayedByCompression);
      EXPECT_EQ(controller.limit(), 0.5);
    }
    feed(controller, CpuController::kDeferralMax, {});
  }
}

TEST(CpuController, SearchEndsTheDeferral) {
  CpuController controller(2);
  feed(controller, kSecond, kDelayedByCompression);
  feed(controller, kSampleWindow, kDelayedBySearch);
  EXPECT_EQ(controller.limit(), 0.5);
}

TEST(YieldGate, ClosesOnlyIfYieldsStarveTheThread) {
  constexpr Duration kStep{100};
  YieldGate gate;
  MonotonicTime now(kMinute);
  const auto stays_open = [&](int yields, Duration wait) {
    for (int i = 0; i < yields && gate.is_open(now); ++i) {
      now += kStep + wait;
      gate.on_yielded(kStep, wait, now);
    }
    return gate.is_open(now);
  };
  EXPECT_TRUE(stays_open(1, 10 * kMillisecond)) << "one wait is long";
  EXPECT_TRUE(stays_open(10'000, 8 * kStep)) << "the threads yield to each other";
  EXPECT_FALSE(stays_open(70, 3 * kMillisecond));
  EXPECT_TRUE(gate.is_open(now + YieldGate::kPause));
}

TEST(CpuBucket, ThreadsShareTheRate) {
  constexpr Duration kStep{100};
  for (const double cores : {0.1, 0.5, 3.0, 8.0}) {
    CpuBucket bucket;
    // The idle minute earns no credit.
    const MonotonicTime start(kMinute);
    std::vector<MonotonicTime> threads(8, start);
    Duration used{};
    while (std::ranges::min(threads) < start + kSecond) {
      MonotonicTime& now = *std::ranges::min_element(threads);
      now += kStep;
      used += kStep;
      now += bucket.charge(kStep, cores, now);
    }
    EXPECT_NEAR(std::chrono::duration<double>(used).count(), cores, 0.03 * cores);
  }
}

TEST(CpuBucket, LongStepCausesABoundedSleep) {
  CpuBucket bucket;
  EXPECT_EQ(bucket.charge(kSecond, 0.1, MonotonicTime(kMinute)), CpuBucket::kSleepMax);
}

TEST(CpuShare, LongStepsOfOtherThreadsDoNotStarveAThread) {
  constexpr Duration kShortStep{100};
  constexpr int kThreads = 5;
  struct Thread {
    Thread(CpuBucket& bucket, Duration length) : share(bucket), step(length) {}
    CpuShare share;
    Duration step;
    MonotonicTime step_end{kMinute};
    double used_seconds = 0;
  };
  for (const Duration step : {kShortStep, 2 * kMillisecond, 25 * kMillisecond}) {
    CpuBucket bucket;
    std::list<Thread> threads;
    for (int i = 0; i < kThreads; ++i) threads.emplace_back(bucket, i == 0 ? kShortStep : step);
    while (threads.front().step_end < MonotonicTime(kMinute + kSecond)) {
      Thread& next = *std::ranges::min_element(threads, {}, &Thread::step_end);
      next.used_seconds += std::chrono::duration<double>(next.step).count();
      next.step_end += next.share.charge(next.step, 0.5, kThreads, next.step_end) + next.step;
    }
    EXPECT_GT(threads.front().used_seconds, 0.09) << step.count();
    // It can get more than its 0.1 cores, because the bucket drops the debt of a long step.
    EXPECT_LT(threads.front().used_seconds, 0.2) << step.count();
  }
}

TEST(CpuLimiter, PoolThreadsHandleTheirYieldPoints) {
  class Counter final : public YieldHandler {
   public:
    explicit Counter(int& calls) : calls_(calls) {}

   private:
    void on_work() override { ++calls_; }
    int& calls_;
  };
  const auto work = [] {
    for (int i = 0; i < 10; ++i) yield_point(YieldHandler::kWorkPerCall / 2);
  };
  int calls = 0;
  {
    WorkPool pool({.yield_handler = [&calls] { return std::make_unique<Counter>(calls); }});
    WorkPool::Item item = work;
    ASSERT_TRUE(pool.submit(item));
    work();
  }
  EXPECT_EQ(calls, 5);
}

TEST(CpuLimiter, ThreadMayOutliveIt) {
  std::unique_ptr<YieldHandler> handler;
  {
    CpuLimiterStats stats;
    std::atomic<std::int64_t> flushes = 0;
    CpuLimiter limiter(1, [&flushes] { return CpuLimiter::Appends{.flushes = ++flushes}; }, stats);
    handler = limiter.handler_for(CpuLimiter::Kind::kSearch)();
    while (flushes < 4) yield_point(YieldHandler::kWorkPerCall);
    EXPECT_GT(stats.limit_cores, 0);
  }
  yield_point(YieldHandler::kWorkPerCall);
}

}  // namespace
}  // namespace lignum::server::cpu_limiter_test
