#include "net/rpc/stall_watch.h"

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <future>
#include <string>

#include "net/rpc/event_loop_pool.h"
#include "raft/base/function.h"
#include "raft/base/time.h"

namespace lignum::net::stall_watch_test {
namespace {

void use_cpu_until(const CopyableFunction<bool()>& done) {
  const auto deadline = std::chrono::steady_clock::now() + 30 * kSecond;
  while (!done() && std::chrono::steady_clock::now() < deadline) {
  }
}

TEST(StallWatch, CountsEachLongTurnOnceAndWarnsAgainWhileItLasts) {
  std::atomic<int> warnings = 0;
  StallWatch watch({.warn = [&](const std::string& text) {
    EXPECT_TRUE(text.starts_with("reactor-1 stalled: ")) << text;
    ++warnings;
  }});
  EventLoopPool reactors({.count = 2, .stall_watch = &watch});
  reactors.post(1, [&] {
    use_cpu_until([&] { return warnings >= 2; });
    EXPECT_EQ(watch.stalls(), 1U);
  });
  reactors.post(1, [&] { use_cpu_until([&] { return watch.stalls() >= 2; }); });
  reactors.finish();
  EXPECT_GE(warnings.load(), 2);
  EXPECT_EQ(watch.stalls(), 2U);
}

TEST(StallWatch, IgnoresShortTurnsAndTimeWithoutCpu) {
  for (const Duration spin : {Duration::zero(), kSecond}) {
    StallWatch watch({.warn = [](const std::string& text) { ADD_FAILURE() << text; }});
    EventLoopPool reactors({.count = 2, .spin = spin, .stall_watch = &watch});
    const auto end = std::chrono::steady_clock::now() + 400 * kMillisecond;
    std::promise<void> finished;
    const std::future<void> result = finished.get_future();
    CopyableFunction<void()> repeat = [&] {
      if (std::chrono::steady_clock::now() >= end) return finished.set_value();
      reactors.post(0, repeat);
    };
    reactors.post(0, repeat);
    reactors.post(1, [&result] { result.wait(); });
    reactors.finish();
    EXPECT_EQ(watch.stalls(), 0U);
  }
}

TEST(StallWatchDeathTest, AbortsStalledThreadIfRequested) {
  const auto stall = [] {
    StallWatch watch({.threshold = 10 * kMillisecond,
                      .abort_after = 30 * kMillisecond,
                      .warn = [](const std::string& text) { std::fputs(text.c_str(), stderr); }});
    const StallWatch::WatchedThread watched(&watch, "worker");
    use_cpu_until([] { return false; });
  };
  EXPECT_EXIT(stall(), ::testing::KilledBySignal(SIGABRT), "worker stalled: .*aborting");
}

}  // namespace
}  // namespace lignum::net::stall_watch_test
