#include "storage/columns/search/run_values.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <numeric>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/run_counts.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/shape_classes.h"

namespace lignum::columns {

namespace {

std::uint64_t total_of(std::span<const CodeCount> counts) {
  std::uint64_t total = 0;
  for (const CodeCount& each : counts) total += each.count;
  return total;
}

}  // namespace

Result<const RunCounts*> RunValues::counts_of(const Run& run) {
  if (!counts_) {
    const auto dictionary = values_.load_dictionary();
    counts_ = dictionary ? reader_.counts() : std::unexpected(dictionary.error());
  }
  TRY_ASSIGN(all, Result<std::span<const RunCounts>>(*counts_));
  return &all[static_cast<std::size_t>(&run - reader_.head().runs.data())];
}

Result<const RunValues::Columns*> RunValues::columns_of(std::string_view name) {
  if (const auto known = by_name_.find(name); known != by_name_.end()) return &known->second;
  std::vector<std::uint32_t> shapes(values_.dictionary().shapes.size());
  std::iota(shapes.begin(), shapes.end(), 0U);
  TRY_ASSIGN(classes, values_.classify_by_field(name, shapes));
  Columns columns;
  for (const SlotList slots : classes.slots) {
    const std::vector<FieldSource> sources = sources_of(name, slots);
    for (const Slot& slot : slots) {
      if (!slot.has_column()) continue;
      const bool is_first =
          !sources.empty() && sources[0].slot == &slot && always_has_value(sources[0].reading);
      const FieldSource source = is_first ? sources[0] : FieldSource();
      auto& found = columns.try_emplace(slot.column, Found{.source = source}).first->second;
      if (found && is_first && found->source.reading == source.reading) {
        found->is_only_source = found->is_only_source && sources.size() == 1;
      } else {
        found.reset();
      }
    }
  }
  // A query may have thousands of names.
  constexpr std::size_t kNamesMax = 64;
  if (by_name_.size() == kNamesMax) by_name_.clear();
  return &by_name_.emplace(name, std::move(columns)).first->second;
}

Result<std::optional<RunValues::Found>> RunValues::find(const Run& run, std::string_view name) {
  TRY_ASSIGN(counts, counts_of(run));
  std::vector<std::uint32_t> shapes(counts->shapes.size());
  std::ranges::transform(counts->shapes, shapes.begin(), &CodeCount::code);
  TRY_ASSIGN(classes, values_.classify_by_field(name, shapes));
  std::vector<CodeCount> without_value;
  for (std::size_t i = 0; i < shapes.size(); ++i) {
    if (sources_of(name, classes.slots[classes.by_shape[i]]).empty())
      without_value.push_back(counts->shapes[i]);
  }
  const std::uint64_t with_value = run.end - run.first - total_of(without_value);
  if (with_value == 0) return Found{.without_value = std::move(without_value)};
  if (counts->columns.empty()) return std::nullopt;
  TRY_ASSIGN(columns, columns_of(name));
  for (const auto& [column, found] : *columns) {
    const auto counted = std::ranges::find(counts->columns, column, &ColumnCounts::column);
    if (!found || counted == counts->columns.end() || total_of(counted->values) != with_value)
      continue;
    return Found{.source = found->source,
                 .is_only_source = found->is_only_source,
                 .values = counted->values,
                 .without_value = std::move(without_value)};
  }
  return std::nullopt;
}

}  // namespace lignum::columns
