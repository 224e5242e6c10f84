#pragma once

// Lets a thread interrupt Client::tail(), which blocks until it has found the start position. With
// TailStart::kLast and a query, that may take a search of all records.

#include <functional>

#include "raft/base/error.h"

namespace lignum {

// While the guard exists, each Client::tail() on its thread calls `check` at least ten times a
// second, and fails if it does. That includes the tails that other tails open, as ReverseTail does.
// A thread has at most one guard.
class TailOpenGuard {
 public:
  explicit TailOpenGuard(std::function<Result<void>()> check);
  ~TailOpenGuard();
  TailOpenGuard(const TailOpenGuard&) = delete;
  TailOpenGuard& operator=(const TailOpenGuard&) = delete;

  // Calls the check of this thread's guard, if it has one.
  [[nodiscard]] static Result<void> poll();

 private:
  const std::function<Result<void>()> check_;
};

}  // namespace lignum
