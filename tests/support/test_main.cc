// The main function of every test program.
//
// Standard input is redirected to /dev/null. Otherwise a command that prompts the user would block
// when the tests run in a terminal.

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include "raft/base/check.h"

int main(int argc, char** argv) {
  const int nothing = ::open("/dev/null", O_RDONLY | O_CLOEXEC);
  CHECK(nothing >= 0 && ::dup2(nothing, STDIN_FILENO) == STDIN_FILENO);
  if (nothing != STDIN_FILENO) ::close(nothing);
  testing::InitGoogleMock(&argc, argv);
  return RUN_ALL_TESTS();
}
