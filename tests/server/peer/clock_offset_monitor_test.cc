// Tests how nodes determine whose clock is wrong.

#include "server/peer/clock_offset_monitor.h"

#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"

namespace lignum::server::clock_offset_monitor_test {
namespace {

// Nodes with given offsets from the true time, which exchange delayed messages.
class Clocks : public ::testing::Test {
 protected:
  void make(const std::vector<Duration>& ahead) {
    ahead_ = ahead;
    for (std::uint32_t i = 1; i <= ahead.size(); ++i) {
      watches_.push_back(std::make_unique<ClockOffsetMonitor>(NodeId(i)));
    }
  }
  [[nodiscard]] Now now(std::size_t i) const {
    // Monotonic clocks begin when their machines do.
    return {.wall = true_time_ + ahead_[i],
            .monotonic = MonotonicTime(true_time_.time_since_epoch()) +
                         static_cast<std::int64_t>(i) * kHour};
  }
  // Every node sends its reading to each other one, which takes `delay`.
  void exchange(Duration delay = kMillisecond) {
    for (std::size_t from = 0; from < watches_.size(); ++from) {
      for (std::size_t to = 0; to < watches_.size(); ++to) {
        if (from == to) continue;
        const auto reading = watches_[from]->reading_for(id(to), now(from));
        true_time_ += delay;
        watches_[to]->observe(id(from), reading, now(to));
      }
    }
  }
  [[nodiscard]] static NodeId id(std::size_t i) {
    return NodeId(static_cast<std::uint32_t>(i) + 1);
  }
  // What the node logs.
  [[nodiscard]] std::string lines(std::size_t i) {
    std::string all;
    for (const std::string& line : watches_[i]->changes(now(i))) all += line + "\n";
    return all;
  }
  [[nodiscard]] Duration own(std::size_t i) const { return *watches_[i]->own(now(i)); }

  std::vector<Duration> ahead_;
  WallTime true_time_{1'700'000'000 * kSecond};
  std::vector<std::unique_ptr<ClockOffsetMonitor>> watches_;
};

TEST_F(Clocks, AllNodesIdentifyWrongClock) {
  make({Duration::zero(), kHour, 20 * kMillisecond});
  exchange();
  exchange();
  EXPECT_EQ(lines(0).find("the clock of node 2 is 1h ahead of those of the other nodes"), 0U);
  EXPECT_EQ(lines(1).find("the clock of this node is 1h ahead of those of the other nodes"), 0U);
  EXPECT_EQ(lines(2).find("the clock of node 2 is 1h ahead of"), 0U);
  EXPECT_EQ(lines(0), "") << "reported only once";
  EXPECT_LE(std::chrono::abs(own(1) - kHour), 50 * kMillisecond);
  EXPECT_LT(own(0), 50 * kMillisecond);

  // The node uses this offset to correct its append times.
  EXPECT_EQ(watches_[1]->own_error(now(1)), own(1));
  EXPECT_EQ(watches_[0]->own_error(now(0)), std::nullopt);

  ahead_[1] = Duration::zero();
  exchange();
  exchange();
  EXPECT_EQ(lines(0), "the clock of node 2 agrees with those of the other nodes again\n");
  EXPECT_EQ(lines(1), "the clock of this node agrees with those of the other nodes again\n");
  EXPECT_EQ(watches_[1]->own_error(now(1)), std::nullopt);
}

TEST_F(Clocks, CorrectedClockIsNotCorrectedAgainByOldReadings) {
  make({-3 * kHour, Duration::zero(), Duration::zero()});
  exchange();
  exchange();
  EXPECT_NE(lines(0), "");
  ahead_[0] = Duration::zero();
  EXPECT_EQ(lines(0), "the clock of this node agrees with those of the other nodes again\n");
  EXPECT_EQ(watches_[0]->own_error(now(0)), std::nullopt);
}

TEST_F(Clocks, ReportsOffsetAboveOneSecond) {
  make({Duration::zero(), Duration::zero(), -kSecond - 100 * kMillisecond});
  exchange();
  exchange();
  EXPECT_TRUE(lines(0).contains("the clock of node 3 is 1s")) << lines(0);
  EXPECT_TRUE(lines(2).contains("behind those of the other nodes"));
}

TEST_F(Clocks, NetworkDelayIsNotReportedAsOffset) {
  make({Duration::zero(), Duration::zero(), Duration::zero()});
  for (int i = 0; i < 5; ++i) {
    exchange(4 * kSecond);
    for (std::size_t node = 0; node < 3; ++node) EXPECT_EQ(lines(node), "");
  }
}

TEST_F(Clocks, TwoNodesCannotIdentifyWrongClock) {
  make({Duration::zero(), kHour});
  exchange();
  exchange();
  EXPECT_EQ(lines(0).find("the clock of node 2 is 1h ahead of that of this node, and no"), 0U);
  EXPECT_EQ(lines(1).find("the clock of node 1 is 1h behind that of this node, and no"), 0U);
  EXPECT_EQ(lines(1), "") << "reported only once";
  EXPECT_LE(std::chrono::abs(own(0) + kHour), 50 * kMillisecond);
  EXPECT_LE(std::chrono::abs(own(1) - kHour), 50 * kMillisecond);
  EXPECT_EQ(watches_[0]->own_error(now(0)), std::nullopt)
      << "two nodes cannot determine which clock is wrong";
}

TEST_F(Clocks, IgnoresStaleReadings) {
  make({Duration::zero(), kHour});
  exchange();
  exchange();
  ASSERT_TRUE(watches_[0]->own(now(0)));
  true_time_ += ClockOffsetMonitor::kFresh + kSecond;
  EXPECT_FALSE(watches_[0]->own(now(0)));
  EXPECT_EQ(lines(0), "");
}

}  // namespace
}  // namespace lignum::server::clock_offset_monitor_test
