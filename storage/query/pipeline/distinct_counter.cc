#include "storage/query/pipeline/distinct_counter.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <numbers>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/random.h"

namespace lignum::query {

namespace {

constexpr int kIndexBits = std::countr_zero(DistinctCounter::kSketchBytes);
constexpr int kRankMax = 64 - kIndexBits + 1;

std::size_t set_bytes_of(const std::string& value) {
  // The node with its hash, and two buckets.
  constexpr std::size_t kOverheadBytes = 48;
  return kOverheadBytes + sizeof(std::string) + value.size();
}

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

void DistinctCounter::add(std::string_view value) {
  if (is_exact()) {
    if (!values_.contains(value)) value_bytes_ += set_bytes_of(*values_.emplace(value).first);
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
  while (!other.values_.empty()) {
    Values::node_type value = other.values_.extract(other.values_.begin());
    if (!is_exact()) {
      add(value.value());
    } else if (const auto added = values_.insert(std::move(value)); added.inserted) {
      value_bytes_ += set_bytes_of(*added.position);
    }
  }
}

void DistinctCounter::convert_to_sketch() {
  registers_.resize(kSketchBytes);
  for (const std::string& value : values_) add(value);
  values_ = Values();
  value_bytes_ = 0;
}

std::uint64_t DistinctCounter::count() const {
  if (is_exact()) return values_.size();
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
