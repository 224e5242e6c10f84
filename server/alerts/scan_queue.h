#pragma once

// Holds back the scans of an owner whose reads are all in progress (docs/design/0041-alerts.md).
//
// A scan asks for the records of one rule (scan.h). Scans that start together can share one
// read, so the scans that accumulate here cost few reads, however far apart they were requested.

#include <cstddef>
#include <map>
#include <string>
#include <vector>

#include "raft/base/mutex.h"
#include "server/alerts/scan.h"

namespace lignum::server::alerts {

// Thread-safe.
class ScanQueue {
 public:
  // The scans of an owner wait while it has this many reads.
  static constexpr std::size_t kReadsPerOwnerMax = 2;

  // Adds `requested` to the waiting scans. Removes and returns those that may start, oldest first.
  // Drops those whose interest has expired.
  [[nodiscard]] std::vector<Scan> take_startable(std::vector<Scan> requested) EXCLUDES(mutex_);
  // The caller reports each read that it makes of these scans, and its end.
  void begin_read(const std::string& owner) EXCLUDES(mutex_);
  void end_read(const std::string& owner) EXCLUDES(mutex_);
  [[nodiscard]] bool has_waiting() EXCLUDES(mutex_);
  // Drops the waiting scans. Reads in progress still count.
  void clear() EXCLUDES(mutex_);

 private:
  Mutex mutex_;
  // The evaluator requests no further scan for a rule until it has the result, or the rule changes.
  std::vector<Scan> waiting_ GUARDED_BY(mutex_);
  // By owner. Has no zero entries.
  std::map<std::string, std::size_t> reads_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server::alerts
