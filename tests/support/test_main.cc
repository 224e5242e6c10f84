// The main function of every test program. Besides GoogleTest's flags, it accepts --list_sources,
// which ctest and ./dev use.
//
// Standard input is redirected to /dev/null. Otherwise a command that prompts the user would block
// when the tests run in a terminal.

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <iostream>
#include <string_view>

#include "raft/base/check.h"

namespace {

// Prints the name of each test, a space, and the path of its source within the checkout.
void list_sources() {
  const testing::UnitTest& all = *testing::UnitTest::GetInstance();
  for (int i = 0; i < all.total_test_suite_count(); ++i) {
    const testing::TestSuite& suite = *all.GetTestSuite(i);
    for (int k = 0; k < suite.total_test_count(); ++k) {
      const testing::TestInfo& test = *suite.GetTestInfo(k);
      std::cout << suite.name() << '.' << test.name() << ' ' << test.file() << '\n';
    }
  }
}

}  // namespace

int main(int argc, char** argv) {
  const int nothing = ::open("/dev/null", O_RDONLY | O_CLOEXEC);
  CHECK(nothing >= 0 && ::dup2(nothing, STDIN_FILENO) == STDIN_FILENO);
  if (nothing != STDIN_FILENO) ::close(nothing);
  testing::InitGoogleMock(&argc, argv);
  if (argc == 2 && std::string_view(argv[1]) == "--list_sources") {
    list_sources();
    return 0;
  }
  return RUN_ALL_TESTS();
}
