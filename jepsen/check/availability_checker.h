#pragma once

// Judges availability while a fault lasts, for the simulator and for `jepsen live`
// (docs/design/0058-availability.md). A steady fault affects one node or one link for a long time,
// so every group keeps a healthy majority. The rules are:
//
//   pause   No client waits for more than 10 s, including its retries.
//   steady  From 10 s after the fault began, every attempt succeeds within 5 s. During a planned
//           fault, that holds from the start.
//   moves   The leadership of a group moves at most three times in five minutes.

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "jepsen/check/history.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

// The time limit of the rule `steady`, which probes use as their timeout.
inline constexpr Duration kAttemptTimeMax = 5 * kSecond;

// Moments are in microseconds throughout.
struct SteadyFault {
  std::string name;
  Moment from = 0;
  Moment to = 0;
  // The nodes that cannot serve clients during this fault. They follow from what was injected. If
  // the nodes' own verdicts decided, a wrong verdict would excuse the outage that it causes.
  std::set<std::uint32_t> disabled{};
  // An operator restarts the nodes, which moves leaderships as often as necessary.
  bool planned = false;
  // The fault begins again every few seconds, so the rule `steady` does not apply.
  bool flaps = false;
};

// What a probe has seen. A probe is a client that repeats each operation until it succeeds.
struct ProbeHistory {
  struct Attempt {
    Moment invoked = 0;
    Moment returned = kNever;
    // Empty after a success.
    std::string error{};
  };
  std::string name;
  // Set if the probe sends all requests to this node.
  std::optional<std::uint32_t> node{};
  // In the order of time. They do not overlap.
  std::vector<Attempt> attempts{};
};

// For each group, the ascending moments at which another node became its leader.
using LeaderMoves = std::map<std::uint32_t, std::vector<Moment>>;

struct AvailabilityReport {
  // One line with the longest pause, the failed attempts and the moves.
  std::string summary;
  // At most one for each probe and group. Each begins with "availability: ".
  std::vector<std::string> violations;
};

// Ignores whatever happened before or after the fault.
[[nodiscard]] AvailabilityReport check_availability(const SteadyFault& fault,
                                                    std::span<const ProbeHistory> probes,
                                                    const LeaderMoves& moves);

}  // namespace lignum::jepsen
