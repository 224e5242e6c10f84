// Tests that a MatchGuard interrupts slow queries and does not affect other results.

#include "storage/query/match_cancellation.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <re2/re2.h>

#include <cstddef>
#include <span>
#include <string>
#include <string_view>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "storage/query/query.h"

namespace lignum::query::match_cancellation_test {
namespace {

// A large pattern, for which RE2 needs its slow engine.
constexpr std::string_view kDfaKiller = R"(~"[a-f].{999}[0-9].{999}[^0-9a-f]")";

std::string random_hex_digits(std::size_t count) {
  Random random(1, "digits");
  std::string text;
  while (text.size() < count) text += std::string_view("0123456789abcdef").at(random.below(16));
  return text;
}

bool text_matches(std::string_view query, std::string_view text) {
  return Query::parse(query).value().matches({.value = std::as_bytes(std::span(text))});
}

Result<void> never_stop() { return {}; }

TEST(MatchGuard, RefusesALargePatternForALongText) {
  const MatchGuard guard(never_stop);
  EXPECT_TRUE(
      text_matches(kDfaKiller, random_hex_digits(500) + "a" + std::string(1999, '1') + "z"));
  EXPECT_TRUE(guard.status());
  text_matches(kDfaKiller, random_hex_digits(1'000'000));
  ASSERT_FALSE(guard.status());
  EXPECT_EQ(guard.status().error().code(), Errc::kInvalidArgument);
  EXPECT_THAT(guard.status().error().message(), testing::HasSubstr("text of 1000000 bytes"));
}

TEST(MatchGuard, AllowsAnOrdinaryPatternForALongText) {
  const MatchGuard guard(never_stop);
  const std::string text = random_hex_digits(1'000'000);
  EXPECT_TRUE(text_matches(R"(~"x[0-9]{100}y")", text + "x" + std::string(100, '7') + "y"));
  EXPECT_FALSE(text_matches(R"(~"x[0-9]{100}y$")", text));
  EXPECT_TRUE(guard.status());
}

TEST(MatchGuard, CountsManyGroupsOnlyIfTheyAreCaptured) {
  std::string groups;
  for (int i = 0; i < 1300; ++i) groups += "(a)";
  const re2::RE2 pattern("a*" + groups + "b");
  const MatchGuard guard(never_stop);
  EXPECT_FALSE(regex_matches(pattern, std::string(100'000, 'x'), RegexScope::kAnywhere));
  EXPECT_TRUE(may_capture(pattern, 100));
  EXPECT_FALSE(may_capture(pattern, 10'000));
  EXPECT_FALSE(guard.status());
}

TEST(MatchGuard, InterruptsWithinOneRecord) {
  std::string query = "n0:1";
  for (int i = 1; i < 50; ++i) query += " OR n" + std::to_string(i) + ":1";
  std::string pairs;
  while (pairs.size() < 1'000'000) pairs += "a=b ";
  int checks = 0;
  const MatchGuard guard([&checks]() -> Result<void> {
    if (++checks < 3) return {};
    return fail(Errc::kCancelled, "enough");
  });
  // The result is arbitrary.
  text_matches(query, pairs + "n49=1");
  ASSERT_FALSE(guard.status());
  EXPECT_EQ(guard.status().error().code(), Errc::kCancelled);
  EXPECT_EQ(checks, 3);
}

TEST(MatchGuard, AThreadWithoutAGuardHasNoLimit) {
  const Query query = Query::parse(kDfaKiller).value();
  const std::string text = "a" + std::string(1999, '1') + std::string(1'000'000, 'z');
  const ReadRecord record{.value = std::as_bytes(std::span(text))};
  {
    const MatchGuard guard(never_stop);
    EXPECT_FALSE(query.matches(record));
    EXPECT_FALSE(guard.status());
  }
  EXPECT_TRUE(query.matches(record));
}

}  // namespace
}  // namespace lignum::query::match_cancellation_test
