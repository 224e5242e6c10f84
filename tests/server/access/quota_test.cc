// Tests per-user quotas and the access log.

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/types.h>
#include <unistd.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <sstream>
#include <string>
#include <vector>

#include <fmt/format.h>
#include "net/wire/client_credentials.h"
#include "raft/base/time.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/process/access_log.h"
#include "server/process/logging.h"

namespace lignum::server::quota_test {
namespace {

using ::testing::ElementsAre;
using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using Flow = RateLimits::Flow;

constexpr MonotonicTime kBegin{};

TEST(RateLimits, EnforcesQuotaOverTime) {
  RateLimits limits;
  std::uint64_t passed = 0;
  constexpr std::uint64_t kRate = 1000;
  for (MonotonicTime now = kBegin; now < kBegin + 100 * kSecond; now += kSecond / 50) {
    if (limits.admit("ada", Flow::kWrite, kRate, 200, now) == Duration::zero()) passed += 200;
  }
  // The upper bound includes the initially full bucket.
  EXPECT_GE(passed, 100 * kRate);
  EXPECT_LE(passed, 101 * kRate + 200);
}

TEST(RateLimits, LargeBatchPassesAndDelaysLaterBatches) {
  RateLimits limits;
  EXPECT_EQ(limits.admit("ada", Flow::kWrite, 1000, 3500, kBegin), Duration::zero());
  EXPECT_EQ(limits.admit("ada", Flow::kWrite, 1000, 1, kBegin), 2500 * kMillisecond);
  EXPECT_EQ(limits.admit("ada", Flow::kWrite, 1000, 1, kBegin + 2 * kSecond), 500 * kMillisecond);
  EXPECT_EQ(limits.admit("ada", Flow::kWrite, 1000, 1, kBegin + 2500 * kMillisecond),
            Duration::zero());
}

TEST(RateLimits, LongBurstRefillsAtTheRate) {
  RateLimits limits(kMinute);
  EXPECT_EQ(limits.admit("ada", Flow::kWrite, 10, 600, kBegin), Duration::zero());
  EXPECT_EQ(limits.admit("ada", Flow::kWrite, 10, 50, kBegin), Duration::zero());
  EXPECT_EQ(limits.admit("ada", Flow::kWrite, 10, 0, kBegin + kSecond), 4 * kSecond);
}

TEST(RateLimits, ManyOtherAccountsDoNotResetAQuota) {
  RateLimits limits;
  limits.charge("eve", Flow::kWrite, 10, 100, kBegin);
  const MonotonicTime now = kBegin + 2 * kSecond;
  for (int i = 0; i < 10'000; ++i) limits.charge(std::to_string(i), Flow::kWrite, 1000, 0, now);
  EXPECT_EQ(limits.admit("eve", Flow::kWrite, 10, 0, now), 7 * kSecond);
}

TEST(RateLimits, ChargesDelayedButNotRejectedRequests) {
  RateLimits limits;
  const auto admit = [&] {
    return limits.admit("ada", Flow::kWrite, 1000, 2000, kBegin, 4 * kSecond);
  };
  EXPECT_EQ(admit(), Duration::zero());
  EXPECT_EQ(admit(), 1 * kSecond);
  EXPECT_EQ(admit(), 3 * kSecond);
  EXPECT_EQ(admit(), 5 * kSecond);
  EXPECT_EQ(admit(), 5 * kSecond);
}

TEST(RateLimits, UsersAndDirectionsHaveSeparateQuotas) {
  RateLimits limits;
  limits.charge("ada", Flow::kRead, 10, 1000, kBegin);
  EXPECT_GT(limits.admit("ada", Flow::kRead, 10, 0, kBegin), Duration::zero());
  EXPECT_EQ(limits.admit("ada", Flow::kWrite, 10, 1, kBegin), Duration::zero());
  EXPECT_EQ(limits.admit("bob", Flow::kRead, 10, 0, kBegin), Duration::zero());
  EXPECT_EQ(limits.admit("ada", Flow::kRead, 0, 0, kBegin), Duration::zero())
      << "the limit was taken away";
}

class AccessLogTest : public ::testing::Test {
 protected:
  ~AccessLogTest() override {
    for (const int end : ends_) ::close(end);
  }

  // Without the time and the level.
  std::vector<std::string> lines() {
    std::string text;
    std::array<char, 65536> buffer{};
    for (ssize_t count = 0; (count = ::read(ends_[0], buffer.data(), buffer.size())) > 0;) {
      text.append(buffer.data(), static_cast<std::size_t>(count));
    }
    std::vector<std::string> lines;
    std::istringstream in(text);
    for (std::string line; std::getline(in, line);)
      lines.push_back(line.substr(line.find("access")));
    return lines;
  }

  static Caller ada(int port = 1) {
    return {.address = fmt::format("10.0.0.7:{}", port),
            .name = "logctl",
            .login = std::make_shared<const net::Login>(net::Login{.user = "ada"})};
  }

  static std::array<int, 2> make_pipe() {
    std::array<int, 2> ends{};
    EXPECT_EQ(::pipe2(ends.data(), O_CLOEXEC | O_NONBLOCK), 0);
    return ends;
  }

  std::array<int, 2> ends_ = make_pipe();
  Logging logging_{{.fd = ends_[1]}};
  AccessLog log_{logging_, [](const net::Login& login) {
                   return AccessLog::KeyOwner{.user = login.user, .key = 2};
                 }};
};

TEST_F(AccessLogTest, LogsUserActionAndOutcome) {
  log_.note_at(kBegin, ada(51234), {.action = "delete stream", .name = "app"});
  log_.note_at(kBegin, {.address = "10.0.0.8:1"},
               {.action = "read", .name = "a\nb", .failure = "log in first", .refused = true});
  EXPECT_THAT(lines(), ElementsAre("access user=ada key_number=2 from=10.0.0.7:51234 "
                                   "client=logctl action=\"delete stream\" name=app outcome=done",
                                   "access user=__anonymous from=10.0.0.8:1 action=read "
                                   "name=\"a\\nb\" outcome=refused detail=\"log in first\""));
}

TEST_F(AccessLogTest, RefusedWritesAreAProblemForTwoMinutes) {
  log_.note_at(kBegin, ada(1), {.action = "read", .failure = "no", .refused = true});
  EXPECT_TRUE(log_.problems(kBegin).empty());
  for (const MonotonicTime at : {kBegin, kBegin + kMinute})
    log_.note_at(at, ada(1), {.action = "append", .failure = "no", .refused = true});
  const auto problems = log_.problems(kBegin + 2 * kMinute);
  ASSERT_EQ(problems.size(), 1U);
  EXPECT_EQ(problems[0].text, "it has refused 2 writes");
  EXPECT_EQ(problems[0].detail, "the last from user ada at 10.0.0.7:1: no");
  EXPECT_TRUE(log_.problems(kBegin + 3 * kMinute).empty());
}

TEST_F(AccessLogTest, EveryChangeIsLogged) {
  ASSERT_TRUE(logging_.set_level("error"));
  for (int i = 0; i < 30; ++i)
    log_.note_at(monotonic_time(i), ada(), {.action = "delete stream", .name = "app"});
  EXPECT_EQ(lines().size(), 30U);
}

TEST_F(AccessLogTest, LongValuesDoNotPushTheOutcomeOutOfTheLine) {
  const std::string odd(100'000, '\x01');
  log_.note_at(kBegin, {.address = "a:1", .name = odd, .acts_for_others = true, .acts_for = odd},
               {.action = "read", .name = odd, .failure = odd, .refused = true});
  EXPECT_THAT(lines(),
              ElementsAre(::testing::AllOf(HasSubstr("outcome=refused"), EndsWith("...\""))));
}

TEST_F(AccessLogTest, AnonymousFailuresAreLimitedAndDoNotHideThoseOfUsers) {
  for (int i = 0; i < 1000; ++i) {
    log_.note_at(kBegin, {.address = "a:1"},
                 {.action = "add user", .name = std::to_string(i), .failure = "no leader"});
  }
  EXPECT_EQ(lines().size(), AccessLog::kAnonymousLinesMax);
  log_.note_at(kBegin, ada(), {.action = "read", .failure = "no right", .refused = true});
  EXPECT_THAT(lines(), ElementsAre(HasSubstr("user=ada")));
}

TEST_F(AccessLogTest, RepeatedLinesAreAggregatedPerMinute) {
  for (int i = 0; i < 1000; ++i)
    log_.note_at(monotonic_time(i), ada(i), {.action = "login", .changes = false});
  EXPECT_THAT(lines(), ElementsAre(EndsWith("action=login outcome=done")));
  log_.note_at(kBegin + kMinute, ada(), {.action = "login", .changes = false});
  EXPECT_THAT(lines(), ElementsAre(EndsWith("outcome=done count=999"), EndsWith("outcome=done")));
}

TEST_F(AccessLogTest, LimitsLinesFromUnauthenticatedClients) {
  for (int i = 0; i < 10'000; ++i) {
    log_.note_at(kBegin, {.address = fmt::format("10.0.{}.{}:1", i / 250, i % 250)},
                 {.action = "login", .failure = "wrong", .refused = true});
  }
  EXPECT_EQ(lines().size(), AccessLog::kAnonymousLinesMax);
  log_.note_at(kBegin, ada(), {.action = "remove user", .name = "bob"});
  EXPECT_THAT(lines(), ElementsAre(HasSubstr("remove user")));
  log_.note_at(kBegin + kMinute, ada(), {.action = "login", .changes = false});
  EXPECT_THAT(lines(), ElementsAre(HasSubstr("9900 other lines"), HasSubstr("user=ada")));
  EXPECT_THAT(lines(), IsEmpty());
}

}  // namespace
}  // namespace lignum::server::quota_test
