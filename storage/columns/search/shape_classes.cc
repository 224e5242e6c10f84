#include "storage/columns/search/shape_classes.h"

#include <cstddef>
#include <cstdint>
#include <numeric>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/function_ref.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/part_codec.h"
#include "storage/text/short_bytes.h"

namespace lignum::columns {

ShapeClasses::ShapeClasses(const Dictionary& dictionary, FunctionRef<bool(const Slot&)> is_wanted)
    : dictionary_(dictionary),
      columns_(dictionary.columns.size()),
      is_kept_(dictionary.slots.size()),
      by_shape_(dictionary.shapes.size()),
      memory_bytes_(sizeof *this + is_kept_.size() + by_shape_.size() * sizeof(std::uint32_t)) {
  for (std::size_t number = 0; number < is_kept_.size(); ++number) {
    const Slot& slot = dictionary.slots[number];
    if (!is_wanted(slot)) continue;
    is_kept_[number] = 1;
    if (slot.has_column()) columns_[slot.column] = true;
  }
  for (std::size_t number = 0; number < is_kept_.size(); ++number) {
    const Slot& slot = dictionary.slots[number];
    if (slot.has_column() && columns_[slot.column]) is_kept_[number] = 1;
  }
}

std::uint32_t ShapeClasses::class_of(const Shape& shape) {
  if (kept_.size() < shape.slots.size()) kept_.resize(shape.slots.size());
  // This loop is most of the cost, and has no branch.
  std::uint32_t* end = kept_.data();
  const std::uint8_t* const is_kept = is_kept_.data();
  for (const std::uint32_t number : shape.slots) {
    *end = number;
    end += is_kept[number];
  }
  const std::span<const std::uint32_t> kept(kept_.data(), end);
  const std::string_view key = text_of(std::as_bytes(kept));
  // Most shapes have one of a few classes, which are found without the hash table.
  std::uint32_t& recent = recent_[std::accumulate(kept.begin(), kept.end(), 0U) % recent_.size()];
  if (recent != 0 && equal_short(classes_[recent].key, key)) return recent;
  if (const auto known = numbers_.find(key)) return recent = *known;
  const auto added = static_cast<std::uint32_t>(classes_.size());
  numbers_.insert(key, added);
  auto& slots = classes_.emplace_back(Class{.key = numbers_.texts().back()}).slots;
  slots.reserve(kept.size());
  for (const std::uint32_t number : kept) slots.emplace_back(dictionary_.slots[number]);
  memory_bytes_ += 4 * sizeof(Class) + 3 * key.size();
  return added;
}

BlockClasses ShapeClasses::classify(std::span<const std::uint32_t> shapes) {
  ++calls_;
  BlockClasses found{.slots = {}, .by_shape = std::vector<std::uint32_t>(shapes.size())};
  for (std::size_t i = 0; i < shapes.size(); ++i) {
    std::uint32_t& known = by_shape_[shapes[i]];
    if (known == 0) known = class_of(dictionary_.shapes[shapes[i]]);
    Class& of_shape = classes_[known];
    if (of_shape.call != calls_) {
      of_shape.call = calls_;
      of_shape.number = static_cast<std::uint32_t>(found.slots.size());
      found.slots.emplace_back(of_shape.slots);
    }
    found.by_shape[i] = of_shape.number;
  }
  return found;
}

}  // namespace lignum::columns
