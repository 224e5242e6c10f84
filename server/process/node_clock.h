#pragma once

// The clocks that a node's groups use (docs/design/0001-clock-steps.md).

#include <atomic>
#include <cstdint>

#include "raft/base/time.h"
#include "server/base/env.h"

namespace lignum::server {

// Reads the wall clock and the monotonic clock.
[[nodiscard]] Now read_clocks();

// The result of comparing the node's wall clock with those of the other nodes.
struct ClockCheck {
  enum class Verdict : std::uint8_t {
    kAlone,    // the cluster has no other node
    kUnknown,  // no majority agrees on the time
    kCorrect,
    kWrong,
  };
  // The reading of read_clocks() that was compared.
  Now at;
  Verdict verdict = Verdict::kAlone;
  // With kWrong: how far the wall clock is ahead; negative if it is behind.
  Duration ahead{};
};

// Replaces a wrong wall clock by the time of the other nodes, advanced by the monotonic clock, so
// fixing the system clock later causes no second jump. A forward step of more than kStepMax is
// ignored until a check confirms it, because append times can never go back.
//
// Owned by App. Thread-safe; one thread calls on_check().
class NodeClock {
 public:
  static constexpr Duration kStepMax = 10 * kSecond;

  [[nodiscard]] Now now() const { return adjusted(read_clocks()); }
  // Returns what now() returns for a reading of read_clocks().
  [[nodiscard]] Now adjusted(Now raw) const;
  void on_check(const ClockCheck& check);

 private:
  static constexpr Duration kNone = Duration::max();

  // Both are a wall time minus the monotonic time. The first replaces the wall clock. The second is
  // the last one that was trusted.
  std::atomic<Duration> replacement_{kNone};
  std::atomic<Duration> trusted_{kNone};
};

}  // namespace lignum::server
