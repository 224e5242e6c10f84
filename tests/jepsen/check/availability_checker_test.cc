#include "jepsen/check/availability_checker.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "jepsen/check/history.h"

namespace lignum::jepsen::availability_checker_test {
namespace {

class AvailabilityChecker : public testing::Test {
 protected:
  static constexpr Moment second(Moment number) { return number * 1'000'000; }

  // Adds attempts of `length` seconds each, up to the second `until`.
  void attempt_until(Moment until, const std::string& error = "", Moment length = 1) {
    for (; now_ < until; now_ += length) {
      probe_.attempts.push_back(
          {.invoked = second(now_), .returned = second(now_ + length), .error = error});
    }
  }
  [[nodiscard]] AvailabilityReport report() const {
    return check_availability(fault_, {&probe_, 1}, moves_);
  }
  void expect_violation(const std::string& text) const {
    EXPECT_THAT(report().violations, testing::ElementsAre(testing::HasSubstr(text)));
  }
  void expect_clean() const { EXPECT_THAT(report().violations, testing::IsEmpty()); }

  SteadyFault fault_{.name = "link", .from = second(100), .to = second(1000)};
  ProbeHistory probe_{.name = "shipper", .node = 2};
  LeaderMoves moves_;
  Moment now_ = 0;
};

TEST_F(AvailabilityChecker, AllowsAShortPauseUnlessTheFaultIsPlanned) {
  attempt_until(108, "refused");
  attempt_until(1000);
  attempt_until(1100, "refused");
  expect_clean();
  EXPECT_THAT(report().summary, testing::HasSubstr("longest pause 9.0 s (shipper)"));
  fault_.planned = true;
  expect_violation("refused");
}

TEST_F(AvailabilityChecker, AddsRetriesToThePause) {
  attempt_until(109, "refused");
  attempt_until(1000, "", 3);
  expect_violation("has waited for 12.0 s");
}

TEST_F(AvailabilityChecker, ExcusesALateFailureOnlyOnADisabledNode) {
  attempt_until(110);
  attempt_until(111, "refused");
  attempt_until(1000);
  fault_.disabled = {1};
  expect_violation("refused");
  fault_.disabled = {2};
  expect_clean();
}

TEST_F(AvailabilityChecker, LimitsOnlyThePauseWhileAFaultFlaps) {
  fault_.flaps = true;
  attempt_until(980);
  attempt_until(985, "refused");
  attempt_until(989);
  attempt_until(998, "refused");
  expect_clean();
  attempt_until(1000, "refused");
  expect_violation("has waited for 11.0 s");
}

TEST_F(AvailabilityChecker, DetectsAnAttemptThatHasNotReturned) {
  attempt_until(994);
  probe_.attempts.push_back({.invoked = second(994)});
  expect_violation("has waited for 6.0 s");
}

TEST_F(AvailabilityChecker, DetectsAnIdleProbe) {
  attempt_until(500);
  expect_violation("has stopped");
}

TEST_F(AvailabilityChecker, AllowsThreeMovesInFiveMinutes) {
  attempt_until(1000);
  moves_[4] = {second(99), second(101), second(200), second(300), second(402)};
  expect_clean();
  moves_[4].push_back(second(499));
  expect_violation("group 4 has moved 4 times");
}

}  // namespace
}  // namespace lignum::jepsen::availability_checker_test
