#pragma once

// Marks the places at which a long computation can give its core to more urgent threads.
//
// A node installs a YieldHandler on the threads that search and compress
// (server/process/cpu_limiter.h). On other threads, and in the simulator, yield points do nothing.

#include <cstdint>

#include "raft/base/check.h"

namespace lignum {

// Handles the yield points of the thread that creates it, until that thread destroys it. Handlers
// do not nest (CHECKed).
class YieldHandler {
 public:
  // Work is counted in bytes processed. This much takes about 10 to 50 us.
  static constexpr std::uint64_t kWorkPerCall = 8192;

  YieldHandler() {
    CHECK(current() == nullptr);
    current() = this;
  }
  virtual ~YieldHandler() { current() = nullptr; }
  YieldHandler(const YieldHandler&) = delete;
  YieldHandler& operator=(const YieldHandler&) = delete;

 private:
  friend void yield_point(std::uint64_t bytes);

  // Called after each kWorkPerCall of work.
  virtual void on_work() = 0;

  static YieldHandler*& current() {
    thread_local YieldHandler* handler = nullptr;
    return handler;
  }

  std::uint64_t work_ = 0;
};

// Reports the processing of about `bytes`. It is cheap enough to call for each value, and should be
// reached at least every 100 us. It may sleep for milliseconds, so the caller must not hold a lock
// that a reactor or a flush needs.
inline void yield_point(std::uint64_t bytes) {
  // What a step costs even for an empty value.
  constexpr std::uint64_t kStepWork = 16;
  YieldHandler* const handler = YieldHandler::current();
  if (handler == nullptr) return;
  handler->work_ += kStepWork + bytes;
  if (handler->work_ < YieldHandler::kWorkPerCall) return;
  handler->work_ = 0;
  handler->on_work();
}

}  // namespace lignum
