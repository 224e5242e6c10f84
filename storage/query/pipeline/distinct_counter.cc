#include "storage/query/pipeline/distinct_counter.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <numbers>
#include <string_view>
#include <utility>

#include "raft/base/random.h"

namespace lignum::query {

namespace {

constexpr int kIndexBits = std::countr_zero(DistinctCounter::kSketchBytes);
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

std::string_view DistinctCounter::value(std::size_t number) const {
  const std::size_t begin = number == 0 ? 0 : ends_[number - 1];
  return std::string_view(text_).substr(begin, ends_[number] - begin);
}

void DistinctCounter::add(std::string_view value) {
  if (is_exact()) {
    const auto hash = static_cast<std::uint32_t>(std::hash<std::string_view>()(value));
    if (index_.contains(Lookup{.hash = hash, .value = value, .counter = this})) return;
    index_.insert({.hash = hash, .number = static_cast<std::uint32_t>(ends_.size())});
    text_ += value;
    ends_.push_back(text_.size());
    return;
  }
  // Unlike std::hash, this is the same on every node.
  const std::uint64_t hash = Random(0, value).next();
  const int rank = std::min(std::countl_zero(hash << kIndexBits) + 1, kRankMax);
  std::uint8_t& highest = registers_[hash >> (64 - kIndexBits)];
  highest = std::max(highest, static_cast<std::uint8_t>(rank));
}

void DistinctCounter::merge(DistinctCounter& other) {
  if (!other.is_exact()) convert_to_sketch();
  for (std::size_t i = 0; i < other.registers_.size(); ++i) {
    registers_[i] = std::max(registers_[i], other.registers_[i]);
  }
  for (std::size_t i = 0; i < other.ends_.size(); ++i) add(other.value(i));
  const DistinctCounter freed = std::exchange(other, {});
}

void DistinctCounter::convert_to_sketch() {
  if (!is_exact()) return;
  const DistinctCounter exact = std::exchange(*this, {});
  registers_.resize(kSketchBytes);
  for (std::size_t i = 0; i < exact.ends_.size(); ++i) add(exact.value(i));
}

std::uint64_t DistinctCounter::count() const {
  if (is_exact()) return ends_.size();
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
