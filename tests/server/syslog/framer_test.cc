// Tests the two framings of syslog over TCP, and messages that need several records.

#include "server/syslog/framer.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace lignum::server::syslog::framer_test {
namespace {

using ::testing::ElementsAre;
using std::string_literals::operator""s;

// Marks a frame that continues with "+", and a truncated one with "!".
std::vector<std::string> frames_in_steps(std::string_view input, std::size_t step) {
  Framer framer;
  std::vector<std::string> found;
  const auto add = [&found](const Frame& frame) {
    found.push_back(std::string(frame.text) + (frame.continues ? "+" : "") +
                    (frame.truncated ? "!" : ""));
  };
  for (std::size_t at = 0; at < input.size(); at += step) {
    framer.append(input.substr(at, step));
    while (const auto frame = framer.next()) add(*frame);
  }
  if (const auto frame = framer.finish()) add(*frame);
  return found;
}

std::vector<std::string> frames(std::string_view input) {
  std::vector<std::string> whole = frames_in_steps(input, input.size());
  EXPECT_TRUE(frames_in_steps(input, input.size() < 1000 ? 1 : 1000) == whole);
  return whole;
}

TEST(SyslogFramer, SplitsAtLineFeedAndNul) {
  EXPECT_THAT(frames("<1>a\n\r\n<2>b\0<3>c"s), ElementsAre("<1>a", "<2>b", "<3>c"));
}

TEST(SyslogFramer, CountedFrameMayContainDelimiters) {
  EXPECT_THAT(frames("7 <1>a\nb\0"s + "4 <2>c\n<3>d\n3 odd"),
              ElementsAre("<1>a\nb\0"s, "<2>c", "<3>d", "odd"));
}

TEST(SyslogFramer, LineThatBeginsWithNumberIsNotCounted) {
  EXPECT_THAT(frames("404 not found\n04 <1>a\n123456789 <1>b\n12"),
              ElementsAre("404 not found", "04 <1>a", "123456789 <1>b", "12"));
}

TEST(SyslogFramer, ReportsTruncatedFrame) { EXPECT_THAT(frames("9 <1>a"), ElementsAre("<1>a!")); }

TEST(SyslogFramer, LongMessageIsFragmentedBetweenCharacters) {
  const std::string first = "<1>" + std::string(Framer::kFrameBytesMax - 4, 'x');
  const std::string message = first + "\xC3\xA9z";
  for (const std::string& input :
       {message + "\n<2>b\n", std::to_string(message.size()) + " " + message + "4 <2>b"}) {
    EXPECT_TRUE(frames(input) == (std::vector<std::string>{first + "+", "\xC3\xA9z", "<2>b"}));
  }
  EXPECT_EQ(frames(first + "x\n").size(), 1U);
}

}  // namespace
}  // namespace lignum::server::syslog::framer_test
