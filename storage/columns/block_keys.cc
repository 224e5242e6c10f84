#include "storage/columns/block_keys.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/yield_point.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/key_extractor.h"
#include "storage/columns/value_splitter.h"

namespace lignum::columns {

namespace {

// No word spans a variable and its template, and all digits are in variables. But an address, or a
// time with its fraction, can span two variables with one of these characters between them.
bool joins_variables(std::string_view text) {
  for (std::size_t at = 2; at < text.size(); ++at) {
    if (is_placeholder(text[at]) && is_placeholder(text[at - 2]) &&
        std::string_view(".,:").contains(text[at - 1])) {
      return true;
    }
  }
  return false;
}

}  // namespace

BlockKeys::BlockKeys(const KeyExtractor& extractor, const Dictionary& dictionary,
                     std::span<const std::uint32_t> shapes, RecordKeys& keys)
    : extractor_(extractor),
      dictionary_(dictionary),
      keys_(keys),
      columns_(dictionary.columns.size(),
               {.skipped = !extractor.extract || !extractor.extract_piece}),
      incomplete_shapes_(dictionary.shapes.size()) {
  if (!extractor.extract) return;
  std::vector<bool> is_used(dictionary.slots.size());
  for (const std::uint32_t shape : shapes) {
    for (const std::uint32_t number : dictionary.shapes[shape].slots) is_used[number] = true;
  }
  for (std::size_t number = 0; number < is_used.size(); ++number) {
    // Nanoseconds are not a field, so they have no keys.
    const Slot& slot = dictionary.slots[number];
    if (is_used[number] && slot.kind == SlotKind::kNanos) columns_[slot.column].skipped = true;
  }
  std::vector<bool> is_complete(is_used.size());
  for (std::size_t number = 0; number < is_used.size() && extractor.extract_piece; ++number)
    is_complete[number] = is_used[number] && add_slot(dictionary.slots[number]);
  // The suffix of a shape consists of punctuation and white space.
  for (const std::uint32_t shape : shapes) {
    const auto has_all_keys = [&](std::uint32_t number) -> bool { return is_complete[number]; };
    if (std::ranges::all_of(dictionary.shapes[shape].slots, has_all_keys)) continue;
    incomplete_shapes_[shape] = true;
    all_complete_ = false;
  }
}

bool BlockKeys::add_slot(const Slot& slot) {
  // A field can share its column with the nanoseconds.
  if (slot.has_column() && columns_[slot.column].skipped) return slot.kind == SlotKind::kNanos;
  return slot.text.empty() || extractor_.extract_piece(slot.text, keys_);
}

void BlockKeys::begin_column(std::uint16_t column) {
  column_ = &columns_[column];
  templates_.clear();
  complete_.clear();
}

void BlockKeys::add(std::string_view value) {
  yield_point(value.size());
  if (column_->skipped) return;
  complete_.push_back(extractor_.extract_piece(value, keys_) ? 1 : 0);
}

void BlockKeys::add(std::string_view value, std::uint32_t code, const ValueSplitter& splitter) {
  yield_point(value.size());
  if (column_->skipped || code == kVerbatimCode) return add(value);
  const auto add_piece = [this](std::string_view piece) {
    return extractor_.extract_piece(piece, keys_);
  };
  if (code >= templates_.size()) templates_.resize(code + 1);
  TemplateState& state = templates_[code];
  if (state == TemplateState::kNew) {
    const std::string_view text = splitter.template_text();
    state = !joins_variables(text) && add_piece(text) ? TemplateState::kAdded
                                                      : TemplateState::kInseparable;
  }
  if (state == TemplateState::kInseparable) return add(value);
  complete_.push_back(std::ranges::all_of(splitter.variables(), add_piece) ? 1 : 0);
}

void BlockKeys::end_column(std::span<const std::uint64_t> numbers) {
  if (std::ranges::find(complete_, 0) == complete_.end()) return;
  all_complete_ = false;
  for (const std::uint64_t number : numbers) column_->incomplete.push_back(complete_[number] == 0);
}

std::vector<std::size_t> BlockKeys::incomplete_rows(std::span<const std::uint64_t> shapes) const {
  std::vector<std::size_t> rows;
  if (all_complete_) return rows;
  std::vector<std::size_t> next_values(columns_.size());
  for (std::size_t row = 0; row < shapes.size(); ++row) {
    bool incomplete = incomplete_shapes_[shapes[row]];
    for (const Slot& slot : dictionary_.slots_of(dictionary_.shapes[shapes[row]])) {
      if (!slot.has_column()) continue;
      const std::vector<bool>& values = columns_[slot.column].incomplete;
      if (!values.empty() && values[next_values[slot.column]++]) incomplete = true;
    }
    if (incomplete) rows.push_back(row);
  }
  return rows;
}

}  // namespace lignum::columns
