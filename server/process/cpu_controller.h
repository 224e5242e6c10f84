#pragma once

// Decides how much CPU time searches and compression may use beside appends. It reads no clock;
// CpuLimiter measures its inputs and enforces its decisions.
//
// The idea of adjusting a limit by the scheduling delay is from CockroachDB's elastic CPU limiter.

#include <cstddef>

#include "raft/base/time.h"

namespace lignum::server {

// The measurements of one window of about 100 ms.
struct CpuSample {
  // The length of the window; positive.
  Duration elapsed{};
  // True if the node has flushed a log, as a leader or as a follower.
  bool flushed = false;
  // True if the disk limit makes appends wait for compression (docs/design/0016-disk-space.md).
  bool paced = false;
  // True if a search has run.
  bool searched = false;
  // How long a thread with the priority of a reactor was kept from running.
  Duration delay{};
  // The CPU time of all limited threads.
  Duration used{};
};

// Lowers the limit in proportion to the delay, and raises it at a constant rate. Not thread-safe.
class CpuController {
 public:
  // The limit does not fall below this share of the cores, except as described next.
  static constexpr double kFloorShare = 0.25;
  // While no search runs, it may fall to this many cores, so that compression waits for the end of
  // a burst of appends. The time below the floor is limited to kDeferralMax, because a backlog
  // takes disk space. Time at or above the floor without any delay earns it back.
  static constexpr double kDeferredCores = 0.1;
  static constexpr Duration kDeferralMax = 10 * kSecond;
  // Nothing is limited once the node has not flushed for this long.
  static constexpr Duration kQuietAfter = 300 * kMillisecond;

  // `cores` is the number that the process may use; at least 1.
  explicit CpuController(std::size_t cores) : cores_(static_cast<double>(cores)), limit_(cores_) {}

  void update(const CpuSample& sample);

  // True if there are appends to protect.
  [[nodiscard]] bool active() const { return quiet_ < kQuietAfter; }
  // False while appends wait for compression, because limiting it would only prolong their wait.
  [[nodiscard]] bool limits_maintenance() const { return active() && !paced_; }
  // The CPU time that the limited threads may use together, in cores.
  [[nodiscard]] double limit() const { return limit_; }

 private:
  [[nodiscard]] double update_floor(const CpuSample& sample);

  const double cores_;
  double limit_;
  // The time since the last flush, and the used part of kDeferralMax.
  Duration quiet_ = kQuietAfter;
  Duration deferred_{};
  bool paced_ = false;
};

}  // namespace lignum::server
