// Tests which wall time a node uses after its clock has been set.

#include "server/process/node_clock.h"

#include <gtest/gtest.h>

#include "raft/base/time.h"
#include "server/base/env.h"

namespace lignum::server::node_clock_test {
namespace {

class ClockSteps : public ::testing::Test {
 protected:
  using Verdict = ClockCheck::Verdict;
  static constexpr Duration kYear = 365 * kDay;

  static Now reading(Duration ahead) {
    return {.wall = wall_time(1'700'000'000'000'000) + ahead, .monotonic = MonotonicTime(kMinute)};
  }
  void check(Duration ahead, Verdict verdict) {
    clock_.on_check({.at = reading(ahead), .verdict = verdict, .ahead = ahead});
  }
  // How far the node's time is ahead if its wall clock is `ahead`.
  [[nodiscard]] Duration error_with(Duration ahead) const {
    return clock_.adjusted(reading(ahead)).wall - reading({}).wall;
  }

  NodeClock clock_;
};

TEST_F(ClockSteps, ForwardStepIsIgnoredUntilOtherNodesConfirmIt) {
  check({}, Verdict::kCorrect);
  EXPECT_EQ(error_with(kYear), Duration::zero()) << "before the next check";
  check(kYear, Verdict::kUnknown);
  EXPECT_EQ(error_with(kYear), Duration::zero()) << "during a partition";
  check(kYear, Verdict::kCorrect);
  EXPECT_EQ(error_with(kYear), kYear);
}

TEST_F(ClockSteps, SmallAndBackwardStepsApplyAtOnce) {
  check({}, Verdict::kCorrect);
  EXPECT_EQ(error_with(NodeClock::kStepMax), NodeClock::kStepMax);
  EXPECT_EQ(error_with(-kYear), -kYear);
}

TEST_F(ClockSteps, ClockThatIsAheadStaysCorrectedWithoutAMajority) {
  check(kYear, Verdict::kWrong);
  EXPECT_EQ(error_with(kYear), Duration::zero());
  check(kYear, Verdict::kUnknown);
  EXPECT_EQ(error_with(kYear), Duration::zero());
}

TEST_F(ClockSteps, SingleNodeFollowsItsClock) {
  check({}, Verdict::kCorrect);
  check({}, Verdict::kAlone);
  EXPECT_EQ(error_with(kYear), kYear);
}

}  // namespace
}  // namespace lignum::server::node_clock_test
