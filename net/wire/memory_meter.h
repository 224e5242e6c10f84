#pragma once

// Counts the memory that one request decompresses and collects, and charges it to the request's
// grant. A grant (resource_budget.h) is a reservation of bytes in the node's memory pool, which
// users share fairly. See docs/design/0031-budgets.md.
//
// Code charges before it allocates, or directly after an allocation of bounded size. Amounts are
// estimates; tests/server/http/request_memory_test.cc compares them with what is really allocated.

#include <cstddef>
#include <limits>
#include <optional>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"

namespace lignum::net {

// Uses the spare bytes of the grant first, and then grows it in steps, so that the pool's lock is
// not taken for each record. Never waits. Thread-safe, because a request that follows a stream
// receives its batches on another thread. No other code may change the grant while the meter uses
// it.
//
// A charge is refused with kTooLarge if it could never fit, and with kOverloaded if it does not fit
// now. The meter remembers the first refusal: code that cannot return an error skips the
// allocation, and its caller must then call check() before it uses the result.
class MemoryMeter {
 public:
  static constexpr std::size_t kStepBytes = std::size_t{64} << 10;

  struct Options {
    // Bytes of the grant that are in use already.
    std::size_t used = 0;
    // The most bytes that one grant of the pool can hold (Budget::largest_grant()).
    std::size_t limit = std::numeric_limits<std::size_t>::max();
  };

  // `grant` must be ready (not waiting for its bytes) and must outlive the meter.
  MemoryMeter(Grant& grant, const Options& options)
      : grant_(&grant), limit_(options.limit), used_(options.used) {}

  // A meter that counts nothing and never fails, for logctl and for tests.
  [[nodiscard]] static MemoryMeter& unlimited();

  // Charges memory that stays in use until remove(), or until the request ends.
  [[nodiscard]] Result<void> add(std::size_t bytes) EXCLUDES(mutex_);
  void remove(std::size_t bytes) EXCLUDES(mutex_);
  // Charges the temporary memory for one record or line. Only the largest amount counts.
  [[nodiscard]] Result<void> scratch(std::size_t bytes) EXCLUDES(mutex_);
  // Returns the scratch memory and the spare bytes of the grant to the pool. Call it between
  // records, and before a long wait.
  void trim() EXCLUDES(mutex_);

  // Returns the first refusal, if there was one.
  [[nodiscard]] Result<void> check() const EXCLUDES(mutex_);
  // Forgets that refusal, and returns the total that the request needed then. 0 if there was none.
  [[nodiscard]] std::size_t take_refusal() EXCLUDES(mutex_);
  // Moves the bytes of another ready grant of the same account (the user who is charged) to this
  // meter's grant.
  void absorb(Grant other) EXCLUDES(mutex_);

  // The bytes that were added and not removed.
  [[nodiscard]] std::size_t used() const EXCLUDES(mutex_);
  // The most that the request can ever use. Buffers of optional size take a fraction of it.
  [[nodiscard]] std::size_t limit() const { return limit_; }

 private:
  struct Refusal {
    Error error;
    std::size_t needed = 0;
  };

  MemoryMeter() = default;
  // Makes the grant cover `more` bytes in addition to the current ones.
  [[nodiscard]] Result<void> cover(std::size_t more) REQUIRES(mutex_);

  // Null in unlimited().
  Grant* const grant_ = nullptr;
  const std::size_t limit_ = std::numeric_limits<std::size_t>::max();
  mutable Mutex mutex_;
  std::size_t used_ GUARDED_BY(mutex_) = 0;
  std::size_t scratch_ GUARDED_BY(mutex_) = 0;
  std::optional<Refusal> refusal_ GUARDED_BY(mutex_);
};

// The bytes that one container has charged to a meter. They are removed when it is destroyed. Used
// by one thread at a time; the meter outlives it.
class MemoryCharge {
 public:
  explicit MemoryCharge(MemoryMeter& meter) : meter_(meter) {}
  ~MemoryCharge() { meter_.remove(bytes_); }
  MemoryCharge(const MemoryCharge&) = delete;
  MemoryCharge& operator=(const MemoryCharge&) = delete;

  // add() increases the charge by `bytes`, and set() changes it to `bytes`. If the meter refuses,
  // both return its error and leave the charge unchanged.
  [[nodiscard]] Result<void> add(std::size_t bytes) { return set(bytes_ + bytes); }
  [[nodiscard]] Result<void> set(std::size_t bytes);
  void clear() { static_cast<void>(set(0)); }
  // Leaves the bytes charged until the request ends, for memory that is handed to the caller.
  void keep() { bytes_ = 0; }

  [[nodiscard]] std::size_t bytes() const { return bytes_; }
  [[nodiscard]] MemoryMeter& meter() const { return meter_; }

 private:
  MemoryMeter& meter_;
  std::size_t bytes_ = 0;
};

}  // namespace lignum::net
