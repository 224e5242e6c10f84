// Generates the faults, leaders and throughput of a synthetic run.

#include "tests/jepsen/live/sample_timeline.h"

#include <algorithm>
#include <array>
#include <cstdint>
#include <random>
#include <string>
#include <string_view>

#include "jepsen/live/timeline.h"

namespace lignum::jepsen {

namespace {

constexpr std::uint32_t kNodes = 3;
constexpr std::uint32_t kGroups = 9;
constexpr std::array<std::string_view, 5> kKinds = {"kill", "freeze", "partition", "slow disk",
                                                    "power off"};

class Sample {
 public:
  explicit Sample(const SampleOptions& options) : options_(options), random_(options.seed) {
    for (std::uint32_t group = 0; group < kGroups; ++group) {
      leads_[group] = {.group = group, .node = group % kNodes + 1, .from = 0.4 + between(0, 0.3)};
    }
  }

  Timeline run() {
    const double calm = options_.duration * 0.12;
    run_.healed_at = options_.duration - calm;
    const double step = run_.healed_at / options_.faults;
    for (std::uint32_t i = 0; i < options_.faults; ++i)
      strike(step * (i + between(0.1, 0.5)), step);
    run_.recovered_at = run_.healed_at + between(1.5, 4);
    for (const LeaderSpan& last : leads_) lead_until(last, options_.duration);
    for (double second = 0; second < options_.duration; ++second) work(second);
    run_.command = "jepsen live --seed " + std::to_string(options_.seed) + " --nodes 3";
    run_.seed = options_.seed;
    run_.nodes = kNodes;
    run_.duration = options_.duration;
    run_.verdict = "No acknowledged record was lost, and every reader saw the same order";
    run_.clean = true;
    return run_;
  }

 private:
  double between(double low, double high) {
    return std::uniform_real_distribution<double>(low, high)(random_);
  }

  void lead_until(LeaderSpan span, double to) {
    span.to = to;
    run_.leaders.push_back(span);
  }

  void strike(double at, double step) {
    const std::string kind(kKinds[random_() % kKinds.size()]);
    const auto node = static_cast<std::uint32_t>(random_() % kNodes + 1);
    const bool all = kind == "power off";
    const double to = std::min(at + step * between(0.3, 1.1), run_.healed_at);
    run_.faults.push_back({.name = kind,
                           .target = all ? "all nodes" : "node " + std::to_string(node),
                           .from = at,
                           .to = all ? at + 1 : to});
    if (kind == "slow disk") return;
    double longest = 0;
    for (LeaderSpan& lead : leads_) {
      if (!all && lead.node != node) continue;
      lead_until(lead, at);
      const double election = between(1.1, all ? 6 : 2.8);
      longest = std::max(longest, election);
      lead.node = (lead.node + (random_() % 2 == 0 ? 0U : 1U)) % kNodes + 1;
      lead.from = at + election;
    }
    if (longest > 0) run_.pauses.push_back({.from = at, .to = at + longest});
  }

  // Returns the fraction of the given second that is covered by pauses.
  [[nodiscard]] double paused(double second) const {
    double part = 0;
    for (const Pause& pause : run_.pauses) {
      part += std::max(0.0, std::min(pause.to, second + 1) - std::max(pause.from, second));
    }
    return std::min(part, 1.0);
  }

  void work(double second) {
    const double away = paused(second);
    const bool slow = std::ranges::any_of(run_.faults, [&](const FaultInterval& fault) {
      return fault.name == "slow disk" && fault.from <= second && second < fault.to;
    });
    const double acked = 4200 * between(0.92, 1.05) * (1 - 0.8 * away) * (slow ? 0.6 : 1);
    const double p50 = between(1.6, 2.2) * (slow ? 4 : 1);
    const double p99 = p50 * between(3, 6) * (away > 0 ? 30 : 1);
    run_.seconds.push_back({.acked = static_cast<std::uint64_t>(away >= 1 ? 0 : acked),
                            .failed = away > 0 ? random_() % 20 : 0,
                            .unknown = away > 0 ? random_() % 9 : 0,
                            .read = static_cast<std::uint64_t>(acked * 2),
                            .p50_ms = p50,
                            .p99_ms = p99,
                            .max_ms = std::max(p99 * between(1.2, 4), away * 2500)});
  }

  SampleOptions options_;
  std::mt19937_64 random_;
  std::array<LeaderSpan, kGroups> leads_;
  Timeline run_;
};

}  // namespace

Timeline sample_timeline(const SampleOptions& options) { return Sample(options).run(); }

}  // namespace lignum::jepsen
