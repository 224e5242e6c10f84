// Tests that an interrupt ends a blocking read, whichever thread receives the signal.

#include "cli/input/input_file.h"

#include <unistd.h>

#include <array>
#include <atomic>
#include <optional>
#include <string>
#include <thread>

#include <gtest/gtest.h>

namespace lignum::cli::input_file_test {
namespace {

// Provides a pipe whose writer stays open but never writes.
class InputFileTest : public ::testing::Test {
 protected:
  void SetUp() override {
    ASSERT_EQ(::pipe(ends_.data()), 0);
    input.emplace("/dev/fd/" + std::to_string(ends_[0]));
    ASSERT_TRUE(input->open());
    input->stop_when(interrupted);
  }
  void TearDown() override {
    for (const int each : ends_) ::close(each);
  }

  std::atomic<bool> interrupted{false};
  std::optional<InputFile> input;
  std::array<char, 16> buffer{};

 private:
  std::array<int, 2> ends_{};
};

TEST_F(InputFileTest, SignalBeforeReadEndsRead) {
  interrupted = true;
  EXPECT_EQ(input->read(buffer.data(), buffer.size()).value_or(1), 0U);
}

TEST_F(InputFileTest, SignalOnAnotherThreadEndsRead) {
  const std::jthread other([this] { interrupted = true; });
  EXPECT_EQ(input->read(buffer.data(), buffer.size()).value_or(1), 0U);
}

}  // namespace
}  // namespace lignum::cli::input_file_test
