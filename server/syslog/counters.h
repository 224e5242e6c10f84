#pragma once

// The counters of a node's syslog input, for the metrics (docs/operating/metrics.md).

#include <atomic>
#include <cstdint>

namespace lignum::server::syslog {

// Each message that reaches the node is eventually counted as stored, or as dropped for one of
// four reasons. One that an ingest rule drops is no loss, and counts only for that rule.
// Thread-safe.
struct Counters {
  using Counter = std::atomic<std::uint64_t>;

  Counter stored = 0;
  // The socket's receive buffer was full.
  Counter dropped_by_kernel = 0;
  // The sender's share of the queue was full.
  Counter dropped_for_overload = 0;
  // The sender of a datagram is not in syslog.allow.
  Counter dropped_not_allowed = 0;
  // The stream does not accept the record, for example because of a topic setting.
  Counter dropped_as_rejected = 0;

  // Messages that got the field "parse_error".
  Counter malformed = 0;
  Counter refused_connections = 0;
  // These two are gauges.
  Counter connections = 0;
  Counter queued = 0;
};

}  // namespace lignum::server::syslog
