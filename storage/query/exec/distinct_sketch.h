#pragma once

// Estimates the number of distinct values, for count_uniq(). It is a HyperLogLog sketch (Flajolet
// et al., 2007) with Ertl's estimator (arXiv:1702.01284), which needs no table of bias corrections.

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

namespace lignum::query {

// The count depends only on the set of values, on every platform. Used by one thread.
class DistinctSketch {
 public:
  // The size of a sketch, which has one byte for each register.
  static constexpr std::size_t kSketchBytes = std::size_t{1} << 14;
  // The standard error of a sketch: 1.04 / sqrt(kSketchBytes).
  static constexpr double kStandardErrorPercent = 0.8;

  void add(std::string_view value);
  [[nodiscard]] std::uint64_t count() const;

 private:
  std::array<std::uint8_t, kSketchBytes> registers_{};
};

}  // namespace lignum::query
