#pragma once

// Counts distinct values, for count_uniq(): exactly in a set, or approximately in a HyperLogLog
// sketch (Flajolet et al., 2007) with Ertl's estimator (arXiv:1702.01284), which needs no table of
// bias corrections.

#include <boost/unordered/unordered_flat_set.hpp>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace lignum::query {

// The count depends only on the set of values, on every platform. Used by one thread.
class DistinctCounter {
 public:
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
  // If is_exact(), returns the value with this number, which is less than count(). The result is
  // valid until the next change.
  [[nodiscard]] std::string_view value(std::size_t number) const;
  [[nodiscard]] std::uint64_t count() const;
  // An estimate of the memory that the counter owns.
  [[nodiscard]] std::size_t bytes() const {
    // The end and the slot of a value. All containers may be half empty.
    constexpr std::size_t kValueBytes = 40;
    return 2 * text_.size() + kValueBytes * ends_.size() + registers_.size();
  }

 private:
  // An element of the index. With the hash in it, the index grows without reading the values.
  struct Slot {
    std::uint32_t hash = 0;
    std::uint32_t number = 0;
  };
  struct Lookup {
    std::uint32_t hash = 0;
    std::string_view value;
    const DistinctCounter* counter = nullptr;
  };
  struct Hash {
    using is_transparent = void;  // NOLINT(readability-identifier-naming)
    std::size_t operator()(const auto& hashed) const { return hashed.hash; }
  };
  struct Equal {
    using is_transparent = void;  // NOLINT(readability-identifier-naming)
    bool operator()(const Slot& left, const Slot& right) const {
      return left.number == right.number;
    }
    bool operator()(const Lookup& lookup, const Slot& slot) const {
      return lookup.hash == slot.hash && lookup.value == lookup.counter->value(slot.number);
    }
  };

  // The values back to back, and where each ends. Adding a value rarely allocates memory.
  std::string text_;
  std::vector<std::size_t> ends_;
  boost::unordered_flat_set<Slot, Hash, Equal> index_;
  std::vector<std::uint8_t> registers_;
};

}  // namespace lignum::query
