#include "jepsen/sim/nemesis/buggify_plan.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "jepsen/sim/env/world.h"
#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/random.h"

namespace lignum::jepsen {

namespace {

// These points draw their rates from separate streams, so that existing seeds are unchanged.
constexpr std::array kNewerPoints = {Buggify::kStorageSmallStateFile, Buggify::kStorageSmallChunk,
                                     Buggify::kServerTailPaced};
// Likewise, but reached so rarely that they need higher rates.
constexpr std::array kLowRatePoints = {Buggify::kRaftForceSnapshot,
                                       Buggify::kServerFreshSnapshotFile};

std::uint32_t draw_buggify_rate(Random& random) {
  const std::uint32_t drawn = 200'000U >> random.below(9);
  return random.chance(1, 4) ? drawn : 0;
}

std::uint32_t draw_low_rate(Random& random) {
  const std::uint32_t drawn = 800'000U >> random.below(4);
  return random.chance(1, 2) ? drawn : 0;
}

bool is_in(const auto& points, Buggify point) {
  return std::ranges::find(points, point) != points.end();
}

}  // namespace

BuggifyRates draw_buggify_rates(Random& random, std::uint64_t seed) {
  BuggifyRates rates{};
  if (random.chance(1, 4)) return rates;
  for (std::size_t i = 0; i < rates.size(); ++i) {
    const BuggifyPoint& point = kBuggifyPoints.at(i);
    Random own(seed, point.name);
    if (is_in(kLowRatePoints, point.point)) {
      rates.at(i) = draw_low_rate(own);
    } else {
      rates.at(i) = draw_buggify_rate(is_in(kNewerPoints, point.point) ? own : random);
    }
  }
  return rates;
}

BuggifyPlan::BuggifyPlan(World& world, const BuggifyRates& rates) : world_(world), rates_(rates) {
  for (const BuggifyPoint& point : kBuggifyPoints) streams_.push_back(world.stream(point.name));
  CHECK(buggify_decider == nullptr);
  buggify_decider = this;
}

BuggifyPlan::~BuggifyPlan() { buggify_decider = nullptr; }

bool BuggifyPlan::decide(Buggify point) {
  const auto at = static_cast<std::size_t>(std::to_underlying(point));
  if (ended_ || rates_.at(at) == 0 || !draw_chance(streams_[at], rates_.at(at))) return false;
  ++counts_.at(at);
  world_.trace_event(TraceKind::kBuggify, 0, at, counts_.at(at),
                     [at] { return std::string(kBuggifyPoints.at(at).name); });
  return true;
}

std::map<std::string_view, std::uint64_t> BuggifyPlan::fired() const {
  std::map<std::string_view, std::uint64_t> fired;
  for (std::size_t i = 0; i < counts_.size(); ++i) {
    if (counts_.at(i) > 0) fired[kBuggifyPoints.at(i).name] = counts_.at(i);
  }
  return fired;
}

}  // namespace lignum::jepsen
