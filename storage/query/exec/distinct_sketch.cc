#include "storage/query/exec/distinct_sketch.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <numbers>
#include <string_view>

#include "raft/base/random.h"

namespace lignum::query {

namespace {

constexpr int kIndexBits = std::countr_zero(DistinctSketch::kSketchBytes);
constexpr int kRankMax = 64 - kIndexBits + 1;

// Ertl's function sigma, which accounts for the empty registers. `share` is below 1.
double sigma(double share) {
  double sum = share;
  double weight = 1;
  for (double previous = -1; sum != previous; weight *= 2) {
    previous = sum;
    share *= share;
    sum += share * weight;
  }
  return sum;
}

}  // namespace

void DistinctSketch::add(std::string_view value) {
  // Unlike std::hash, this is the same on every node.
  const std::uint64_t hash = Random(0, value).next();
  const int rank = std::min(std::countl_zero(hash << kIndexBits) + 1, kRankMax);
  std::uint8_t& highest = registers_[hash >> (64 - kIndexBits)];
  highest = std::max(highest, static_cast<std::uint8_t>(rank));
}

std::uint64_t DistinctSketch::count() const {
  std::array<double, kRankMax + 1> histogram{};
  for (const std::uint8_t rank : registers_) ++histogram.at(rank);
  constexpr auto kRegisters = static_cast<double>(kSketchBytes);
  if (histogram.front() == kRegisters) return 0;
  // Ertl's correction for saturated registers is omitted: it matters only near 2^64 values.
  double sum = 0;
  for (std::size_t rank = kRankMax; rank > 0; --rank) sum = (sum + histogram.at(rank)) / 2;
  sum += kRegisters * sigma(histogram.front() / kRegisters);
  return static_cast<std::uint64_t>(
      std::llround(kRegisters * kRegisters / (2 * std::numbers::ln2 * sum)));
}

}  // namespace lignum::query
