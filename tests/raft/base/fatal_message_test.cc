// Tests that fatal messages go to the installed writer, or to stderr by default.

#include <gtest/gtest.h>

#include <csignal>
#include <cstdio>
#include <string_view>

#include "raft/base/check.h"

namespace lignum::fatal_message_test {
namespace {

void write_marked(std::string_view text) {
  std::fprintf(stderr, "<%.*s>", static_cast<int>(text.size()), text.data());
}

TEST(FatalMessageDeathTest, FailedCheckUsesInstalledWriter) {
  EXPECT_EXIT(
      {
        set_fatal_message_writer(write_marked);
        CHECK(1 > 2);
      },
      ::testing::KilledBySignal(SIGABRT), "<CHECK failed: 1 > 2 at .*fatal_message_test.cc:.*\n>");
}

TEST(FatalMessageDeathTest, DiskFailureUsesInstalledWriter) {
  EXPECT_EXIT(
      {
        set_fatal_message_writer(write_marked);
        stop_for_failed_disk("segment 7");
      },
      ::testing::ExitedWithCode(7), "<fatal: segment 7\nThe node stops .*disk-failure.md.*\n>");
}

TEST(FatalMessageDeathTest, DefaultsToStderr) {
  EXPECT_DEATH(CHECK(false), "^CHECK failed: false");
}

}  // namespace
}  // namespace lignum::fatal_message_test
