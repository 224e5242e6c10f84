#include "jepsen/sim/shrink.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/sim_nemesis.h"
#include "jepsen/sim/run.h"
#include "jepsen/sim/run_plan.h"
#include "raft/base/check.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

std::string reason_of(std::string_view what) {
  constexpr std::string_view kTime = "at #.# s: ";
  std::string reason;
  for (const char character : what) {
    const bool digit = character >= '0' && character <= '9';
    if (!digit) {
      reason += character;
    } else if (!reason.ends_with('#')) {
      reason += '#';
    }
  }
  if (reason.starts_with(kTime)) reason.erase(0, kTime.size());
  return reason;
}

namespace {

// An upper bound on the number of fault kinds.
constexpr std::size_t kKindsMax = 32;

// All injections that may have occurred in a run for which only their names are known.
std::set<InjectionId> every_injection(const std::vector<InjectionRecord>& injected) {
  std::map<std::string_view, std::uint64_t> counts;
  std::uint64_t most = 0;
  for (const InjectionRecord& injection : injected) most = std::max(most, ++counts[injection.what]);
  std::set<InjectionId> every;
  for (std::size_t kind = 0; kind < kKindsMax; ++kind) {
    for (std::uint64_t number = 0; number < most; ++number) {
      every.insert({.kind = kind, .number = number});
    }
  }
  return every;
}

class Shrinker {
 public:
  Shrinker(const RunPlan& plan, const RunReport& report, FunctionRef<RunReport(const RunPlan&)> run)
      : best_{.plan = plan, .report = report, .runs = 0},
        run_(run),
        verdict_(report.verdict),
        reason_(reason_of(report.what)) {
    CHECK(verdict_ != Verdict::kClean);
  }

  ShrinkResult run() {
    shorten();
    remove_injections();
    remove_link_faults();
    remove_workloads();
    return std::move(best_);
  }

 private:
  // Returns true if the run still fails in the same way, and keeps it as the best so far.
  bool attempt(const RunPlan& plan) {
    ++best_.runs;
    RunReport report = run_(plan);
    if (report.verdict != verdict_ || reason_of(report.what) != reason_) return false;
    best_.plan = plan;
    best_.report = std::move(report);
    return true;
  }

  // Injections after the failure are irrelevant.
  void shorten() {
    RunPlan plan = best_.plan;
    std::set<InjectionId> only;
    for (const InjectionRecord& injection : best_.report.injected) {
      if (injection.at <= best_.report.ended) only.insert(injection.id);
    }
    if (verdict_ == Verdict::kCrash) only = every_injection(best_.report.injected);
    plan.faults.only = std::move(only);
    attempt(plan);
  }

  void remove_injections() {
    if (!best_.plan.faults.only) return;
    std::size_t parts = 2;
    while (!best_.plan.faults.only->empty()) {
      const std::vector<InjectionId> all(best_.plan.faults.only->begin(),
                                         best_.plan.faults.only->end());
      parts = std::min(parts, all.size());
      if (remove_one_of(all, parts)) {
        parts = std::max<std::size_t>(2, parts - 1);
      } else if (parts == all.size()) {
        return;
      } else {
        parts *= 2;
      }
    }
  }

  bool remove_one_of(const std::vector<InjectionId>& all, std::size_t parts) {
    for (std::size_t part = 0; part < parts; ++part) {
      RunPlan plan = best_.plan;
      for (std::size_t i = part * all.size() / parts; i < (part + 1) * all.size() / parts; ++i) {
        if (plan.faults.only) plan.faults.only->erase(all[i]);
      }
      if (attempt(plan)) return true;
    }
    return false;
  }

  void remove_link_faults() {
    constexpr std::array kRates = {&LinkConditions::tail_rate,      &LinkConditions::loss_rate,
                                   &LinkConditions::duplicate_rate, &LinkConditions::replay_rate,
                                   &LinkConditions::corrupt_rate,   &LinkConditions::reset_rate,
                                   &LinkConditions::reorder_rate};
    RunPlan usual = best_.plan;
    usual.buggify_points = {};
    attempt(usual);
    for (std::uint32_t& buggify_points : usual.buggify_points = best_.plan.buggify_points) {
      if (buggify_points == 0) continue;
      const std::uint32_t before = std::exchange(buggify_points, 0);
      if (!attempt(usual)) buggify_points = before;
    }
    for (const auto rate : kRates) {
      RunPlan plan = best_.plan;
      if (std::exchange(plan.link_conditions.*rate, 0) != 0) attempt(plan);
    }
  }

  void remove_workloads() {
    RunPlan plan = best_.plan;
    if (std::exchange(plan.faults.verdicts, {}) > Duration::zero()) attempt(plan);
    plan = best_.plan;
    plan.workload.tails = 0;
    attempt(plan);
    plan = best_.plan;
    plan.workload.kill_rate = 0;
    attempt(plan);
    plan = best_.plan;
    plan.workload.mix = {.conditional = 0, .read = 0, .trim = 0};
    attempt(plan);
    plan = best_.plan;
    plan.workload.users = 1;
    attempt(plan);
    plan = best_.plan;
    plan.workload.grows = false;
    attempt(plan);
    plan = best_.plan;
    plan.workload.recreates = false;
    attempt(plan);
    plan = best_.plan;
    plan.workload.retains = false;
    attempt(plan);
    plan = best_.plan;
    plan.workload.erases = false;
    attempt(plan);
    plan = best_.plan;
    if (std::exchange(plan.workload.waiting_deletions, std::nullopt)) attempt(plan);
    plan = best_.plan;
    if (std::exchange(plan.workload.kafka, std::nullopt)) attempt(plan);
    plan = best_.plan;
    plan.workload.compacts = false;
    attempt(plan);
    plan = best_.plan;
    if (std::exchange(plan.upgrades, false)) attempt(plan);
    plan = best_.plan;
    plan.faults.lose_state_rate = 0;
    plan.faults.crash_in_recovery_rate = 0;
    attempt(plan);
    plan = best_.plan;
    plan.node.pace.stall_rate = 0;
    plan.node.pace.refuse_rate = 0;
    attempt(plan);
  }

  ShrinkResult best_;
  const FunctionRef<RunReport(const RunPlan&)> run_;
  const Verdict verdict_;
  const std::string reason_;
};

}  // namespace

std::string ShrinkResult::describe() const {
  std::string text =
      plan.describe() +
      fmt::format(
          "\n  links: delay {}..{} us, per million: tail {}, loss {}, duplicate {}, replay {}, "
          "corrupt {}, reset {}",
          to_micros(plan.link_conditions.delay_min), to_micros(plan.link_conditions.delay_max),
          plan.link_conditions.tail_rate, plan.link_conditions.loss_rate,
          plan.link_conditions.duplicate_rate, plan.link_conditions.replay_rate,
          plan.link_conditions.corrupt_rate, plan.link_conditions.reset_rate);
  for (const InjectionRecord& injection : report.injected) {
    text += fmt::format("\n  {:.6f} s: {}, node {}", to_seconds(injection.at.time_since_epoch()),
                        injection.what, injection.node);
  }
  text += fmt::format("\n  after {} runs", runs);
  // A crashed run could not report this.
  if (report.verdict == Verdict::kCrash) return text;
  return text + fmt::format("; trace {:016x}", report.trace_hash);
}

ShrinkResult shrink(const RunPlan& plan, const RunReport& report,
                    FunctionRef<RunReport(const RunPlan&)> run) {
  return Shrinker(plan, report, run).run();
}

}  // namespace lignum::jepsen
