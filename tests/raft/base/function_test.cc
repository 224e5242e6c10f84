// Tests the ownership, emptiness and calls of CopyableFunction and MoveOnlyFunction.

#include "raft/base/function.h"

#include <gtest/gtest.h>

#include <array>
#include <functional>
#include <memory>
#include <string>
#include <type_traits>
#include <utility>

namespace lignum::function_test {
namespace {

static_assert(!std::is_copy_constructible_v<MoveOnlyFunction<void()>>);
static_assert(std::is_nothrow_move_constructible_v<CopyableFunction<void()>>);
static_assert(!std::is_constructible_v<CopyableFunction<void(int)>, void (*)(std::string)>);

int twice(int number) { return 2 * number; }

// Moves a callable through two wrappers, and expects that exactly one instance of `owned` remains.
template <class Wrapper, class Make>
void expect_owned_once(Make make) {
  const auto owned = std::make_shared<int>(7);
  Wrapper first = make(owned);
  Wrapper second = std::move(first);
  EXPECT_FALSE(first);  // NOLINT(bugprone-use-after-move)
  first = std::move(second);
  EXPECT_EQ(first(), 7);
  EXPECT_EQ(owned.use_count(), 2);
  first = nullptr;
  EXPECT_EQ(owned.use_count(), 1);
}

TEST(FunctionWrapper, OwnsSmallAndLargeCallablesOnce) {
  const auto small = [](std::shared_ptr<int> owned) {
    return [owned = std::move(owned)] { return *owned; };
  };
  const auto large = [](std::shared_ptr<int> owned) {
    return [owned = std::move(owned), more = std::array<int, 16>{}] { return *owned + more[15]; };
  };
  expect_owned_once<CopyableFunction<int()>>(small);
  expect_owned_once<CopyableFunction<int()>>(large);
  expect_owned_once<MoveOnlyFunction<int()>>(small);
  expect_owned_once<MoveOnlyFunction<int()>>(large);
}

TEST(FunctionWrapper, CopyHasItsOwnState) {
  const auto expect_independent = [](const CopyableFunction<int()>& counter) {
    EXPECT_EQ(counter(), 1);
    CopyableFunction<int()> copy;
    copy = counter;
    EXPECT_EQ(counter(), 2);
    EXPECT_EQ(copy(), 2);
  };
  expect_independent([count = 0]() mutable { return ++count; });
  expect_independent(
      [text = std::string()]() mutable { return static_cast<int>((text += 'x').size()); });
}

TEST(FunctionWrapper, IsEmptyIfMadeFromSomethingEmpty) {
  int (*none)(int) = nullptr;
  EXPECT_FALSE(CopyableFunction<int(int)>(none));
  EXPECT_FALSE(CopyableFunction<int(int)>(std::function<int(int)>()));
  EXPECT_FALSE(MoveOnlyFunction<int(int)>(CopyableFunction<int(int)>()));
  EXPECT_EQ(CopyableFunction<int(int)>(twice)(4), 8);
  EXPECT_EQ(MoveOnlyFunction<int(int)>(CopyableFunction<int(int)>(&twice))(4), 8);
}

TEST(FunctionWrapper, ForwardsReferencesAndMoveOnlyValues) {
  MoveOnlyFunction<int&(int&, std::unique_ptr<int>)> add =
      [base = std::make_unique<int>(1)](int& sum, std::unique_ptr<int> more) -> int& {
    return sum += *base + *more;
  };
  int sum = 10;
  EXPECT_EQ(&add(sum, std::make_unique<int>(2)), &sum);
  EXPECT_EQ(sum, 13);
}

TEST(FunctionWrapper, CanBeAssignedFromWhatItsCallableOwns) {
  auto owner = std::make_unique<MoveOnlyFunction<int()>>([] { return 2; });
  MoveOnlyFunction<int()>& inner = *owner;
  MoveOnlyFunction<int()> outer = [owner = std::move(owner)] { return 1; };
  outer = std::move(inner);
  EXPECT_EQ(outer(), 2);
}

TEST(FunctionWrapper, CallOfEmptyOneThrows) {
  EXPECT_THROW(CopyableFunction<void()>()(), std::bad_function_call);
}

}  // namespace
}  // namespace lignum::function_test
