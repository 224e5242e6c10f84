#pragma once

// Waits for a condition that depends on other processes.

#include <chrono>

#include "jepsen/live/process.h"
#include "raft/base/function.h"

namespace lignum::cluster {

// Evaluates `condition` without a pause until it holds. Returns false after kPatience.
[[nodiscard]] inline bool eventually(const CopyableFunction<bool()>& condition) {
  const auto end = std::chrono::steady_clock::now() + kPatience;
  while (!condition()) {
    if (std::chrono::steady_clock::now() > end) return false;
  }
  return true;
}

}  // namespace lignum::cluster
