#pragma once

// Divides the shapes of a column file into classes that agree in the few slots that a search needs.
//
// Real logs have hundreds of shapes, because each logging statement has members of its own. A
// condition on `status` sees only two classes here, so the rules for finding a field run twice, and
// not once for each shape of each block:
//
//     shape                          class
//     msg  status  user              status
//     msg  status  cart.id  retry    status
//     msg  caller                    (none)

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/function_ref.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/string_table.h"

namespace lignum::columns {

// Some slots of a shape, in its order.
using SlotList = std::span<const std::reference_wrapper<const Slot>>;

// The classes of the shapes of one block.
struct BlockClasses {
  // The slots of each class. They are valid as long as the ShapeClasses.
  std::vector<SlotList> slots;
  // For each element of BlockHeader::shapes, an index into `slots`.
  std::vector<std::uint32_t> by_shape;
};

// Classifies each shape on first use. Not thread-safe.
class ShapeClasses {
 public:
  // A class has the slots for which `is_wanted` is true, and all others in their columns, so that
  // it tells how many values a row has there. `dictionary` must outlive this object.
  ShapeClasses(const Dictionary& dictionary, FunctionRef<bool(const Slot&)> is_wanted);

  // `shapes` are indexes into Dictionary::shapes.
  [[nodiscard]] BlockClasses classify(std::span<const std::uint32_t> shapes);
  // True if the classes have the slots of this column.
  [[nodiscard]] bool has_column(std::uint16_t column) const { return columns_[column]; }
  [[nodiscard]] std::size_t memory_bytes() const { return memory_bytes_; }

 private:
  struct Class {
    // As in numbers_.
    std::string_view key = {};
    std::vector<std::reference_wrapper<const Slot>> slots = {};
    // The last call of classify() that has met this class, and its number in that result.
    std::uint32_t call = 0;
    std::uint32_t number = 0;
  };

  // Returns an index into classes_.
  [[nodiscard]] std::uint32_t class_of(const Shape& shape);

  const Dictionary& dictionary_;
  std::vector<bool> columns_;
  // By index in Dictionary::slots: 1 or 0.
  std::vector<std::uint8_t> is_kept_;
  // By index in Dictionary::shapes: an index into classes_, or 0 if it is not known yet.
  std::vector<std::uint32_t> by_shape_;
  std::vector<Class> classes_ = {Class()};
  // By the bytes of their slot numbers.
  StringTable numbers_;
  // Indexes into classes_, by the sum of their slot numbers.
  std::array<std::uint32_t, 64> recent_{};
  std::vector<std::uint32_t> kept_;
  std::uint32_t calls_ = 0;
  std::size_t memory_bytes_ = 0;
};

}  // namespace lignum::columns
