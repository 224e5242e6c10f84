#pragma once

// Counts distinct values, for count_uniq(): exactly in a set, or approximately in a HyperLogLog
// sketch (Flajolet et al., 2007) with Ertl's estimator (arXiv:1702.01284), which needs no table of
// bias corrections.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <unordered_set>
#include <vector>

namespace lignum::query {

// The count depends only on the set of values, on every platform. Used by one thread.
class DistinctCounter {
 public:
  struct Hash : std::hash<std::string_view> {
    using is_transparent = void;  // NOLINT(readability-identifier-naming)
  };
  using Values = std::unordered_set<std::string, Hash, std::equal_to<>>;

  // The size of a sketch, which has one byte for each register.
  static constexpr std::size_t kSketchBytes = std::size_t{1} << 14;
  // The standard error of a sketch: 1.04 / sqrt(kSketchBytes).
  static constexpr double kStandardErrorPercent = 0.8;

  void add(std::string_view value);
  // Takes the values of `other`, which must not be used again. The result is exact if both are.
  void merge(DistinctCounter& other);
  // Replaces the set by a sketch, unless that has happened already.
  void convert_to_sketch();

  [[nodiscard]] bool is_exact() const { return registers_.empty(); }
  // The values in no particular order, if is_exact().
  [[nodiscard]] const Values& values() const { return values_; }
  [[nodiscard]] std::uint64_t count() const;
  // An estimate of the memory that the counter owns.
  [[nodiscard]] std::size_t bytes() const { return value_bytes_ + registers_.size(); }

 private:
  Values values_;
  std::size_t value_bytes_ = 0;
  std::vector<std::uint8_t> registers_;
};

}  // namespace lignum::query
