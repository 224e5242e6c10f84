#include "jepsen/check/availability_checker.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/check/history.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

namespace {

constexpr Moment kPauseMax = to_micros(10 * kSecond);
constexpr Moment kMovesPeriod = to_micros(5 * kMinute);
constexpr std::ptrdiff_t kMovesMax = 3;

std::string in_seconds(Moment span) {
  return fmt::format("{:.1f} s", static_cast<double>(span) / 1e6);
}

struct ProbeOutcome {
  Moment pause = 0;
  std::size_t failures = 0;
  std::string violation;
};

// Returns the moment from which the rule `steady` applies.
Moment steady_from(const SteadyFault& fault) {
  if (fault.flaps) return fault.to;
  return fault.planned ? fault.from : fault.from + kPauseMax;
}

ProbeOutcome judge_probe(const SteadyFault& fault, const ProbeHistory& probe) {
  const Moment settled = steady_from(fault);
  ProbeOutcome outcome;
  Moment waits_since = kNever;
  Moment last_seen = fault.from;
  for (const ProbeHistory::Attempt& attempt : probe.attempts) {
    if (attempt.returned < fault.from || attempt.invoked > fault.to) continue;
    const bool failed = attempt.returned <= fault.to && !attempt.error.empty();
    last_seen = std::min(attempt.returned, fault.to);
    waits_since = std::min(waits_since, std::max(attempt.invoked, fault.from));
    const Moment pause = last_seen - waits_since;
    outcome.pause = std::max(outcome.pause, pause);
    const bool broken =
        pause > kPauseMax ||
        last_seen - std::max(attempt.invoked, settled) > to_micros(kAttemptTimeMax) ||
        (failed && (fault.planned || attempt.invoked >= settled));
    if (broken && outcome.violation.empty()) {
      outcome.violation = fmt::format("has waited for {}, {} into the fault", in_seconds(pause),
                                      in_seconds(last_seen - fault.from));
      if (failed) outcome.violation += ": " + attempt.error;
    }
    if (failed) {
      ++outcome.failures;
    } else {
      waits_since = kNever;
    }
  }
  // A probe that does nothing would satisfy every rule.
  if (fault.to - last_seen > kPauseMax) outcome.violation = "has stopped making attempts";
  return outcome;
}

// Returns the largest number of moves within one period of the fault.
std::ptrdiff_t most_moves(const SteadyFault& fault, const std::vector<Moment>& moves) {
  std::ptrdiff_t most = 0;
  for (auto first = std::ranges::lower_bound(moves, fault.from); first != moves.end(); ++first) {
    const Moment until = std::min(*first + kMovesPeriod, fault.to);
    most = std::max(most, std::ranges::upper_bound(moves, until) - first);
  }
  return most;
}

}  // namespace

AvailabilityReport check_availability(const SteadyFault& fault,
                                      std::span<const ProbeHistory> probes,
                                      const LeaderMoves& moves) {
  AvailabilityReport report;
  const auto violate = [&](const std::string& what) {
    report.violations.push_back(fmt::format("availability: {}: {}", fault.name, what));
  };
  ProbeOutcome all;
  std::string_view slowest;
  for (const ProbeHistory& probe : probes) {
    if (probe.node && fault.disabled.contains(*probe.node)) continue;
    const ProbeOutcome outcome = judge_probe(fault, probe);
    if (!outcome.violation.empty()) violate(probe.name + " " + outcome.violation);
    if (outcome.pause >= all.pause) slowest = probe.name;
    all.pause = std::max(all.pause, outcome.pause);
    all.failures += outcome.failures;
  }
  std::ptrdiff_t most = 0;
  for (const auto& [group, moments] : moves) {
    const std::ptrdiff_t count = most_moves(fault, moments);
    most = std::max(most, count);
    if (count > kMovesMax && !fault.planned)
      violate(fmt::format("the leadership of group {} has moved {} times", group, count));
  }
  report.summary =
      fmt::format("longest pause {} ({}), failed attempts {}, most moves of a leadership {}",
                  in_seconds(all.pause), slowest, all.failures, most);
  return report;
}

}  // namespace lignum::jepsen
