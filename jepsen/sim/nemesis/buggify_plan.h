#pragma once

// Decides which buggify points fire in a simulated run. A buggify point is a place in the product
// code where the simulator can force a rare but legal behavior, as with FoundationDB's BUGGIFY;
// raft/base/buggify.h lists the points.

#include <array>
#include <cstdint>
#include <map>
#include <string_view>
#include <vector>

#include "jepsen/sim/env/world.h"
#include "raft/base/buggify.h"
#include "raft/base/random.h"

namespace lignum::jepsen {

// The rate of each point, per million decisions.
using BuggifyRates = std::array<std::uint32_t, kBuggifyPoints.size()>;

// Draws nonzero rates for about a quarter of the points, or in some runs for none. `random` is the
// generator from which the run's plan is drawn. Points that were added later use their own
// generators, derived from `seed` and the point's name, so that the runs of older seeds do not
// change.
[[nodiscard]] BuggifyRates draw_buggify_rates(Random& random, std::uint64_t seed);

// While this object exists, it makes all buggify decisions on the thread that created it.
//
// Each point has its own random stream and its own rate from the plan; most rates are 0. Every
// firing is recorded in the trace. Owned by a Run.
class BuggifyPlan final : public BuggifyDecider {
 public:
  BuggifyPlan(World& world, const BuggifyRates& rates);
  ~BuggifyPlan() override;
  BuggifyPlan(const BuggifyPlan&) = delete;
  BuggifyPlan& operator=(const BuggifyPlan&) = delete;

  // Returns true if `point` fires this time.
  [[nodiscard]] bool decide(Buggify point) override;
  // Disables all points.
  void end() { ended_ = true; }
  // Returns how often each point has fired, by name, without those that never did.
  [[nodiscard]] std::map<std::string_view, std::uint64_t> fired() const;

 private:
  World& world_;
  const BuggifyRates rates_;
  std::vector<Random> streams_;
  std::array<std::uint64_t, kBuggifyPoints.size()> counts_{};
  bool ended_ = false;
};

}  // namespace lignum::jepsen
