#include "server/search/column_counter.h"

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/search/index_filter.h"
#include "storage/format/level.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/query.h"
#include "storage/search/search_index.h"

namespace lignum::server {

using storage::SearchIndexColumn;

void ColumnCounter::load_columns() {
  loaded_ = true;
  const auto add = [this](PartOf part, const SearchIndexColumn* column) {
    complete_ = complete_ && column != nullptr;
    if (column == nullptr) return;
    const auto bits = static_cast<unsigned>(std::bit_width(column->values.size() + 1));
    parts_.at(part) = {.column = column, .shift = key_bits_, .bits = bits};
    key_bits_ += bits;
    std::size_t longest = 0;
    for (const std::string& value : column->values) longest = std::max(longest, value.size());
    value_bytes_max_ += longest;
  };
  if (!by_.field.empty()) add(kFirstField, fields_.find(by_.field));
  if (!by_.second_field.empty()) add(kSecondField, fields_.find(by_.second_field));
  if (!by_.of.empty()) add(kNumber, fields_.find(by_.of));
  if (by_.level) add(kLevel, level_column(search_index_));
  if (key_bits_ <= kDenseBitsMax) dense_.resize(std::size_t{1} << key_bits_);
  if (level_mask_ == kLevelMaskAll) return;
  levels_ = level_column(search_index_);
  complete_ = complete_ && levels_ != nullptr;
  for (std::uint16_t code = 0;
       complete_ && code < SearchIndexColumn::kFirst + levels_->values.size(); ++code) {
    wanted_levels_.push_back((level_bit(level_of_code(*levels_, code)) & level_mask_) != 0 ? 1 : 0);
  }
}

std::span<const std::uint16_t> ColumnCounter::codes_of(const SearchIndexColumn& column) const {
  return std::span(column.codes).subspan(first_record_, chosen_.size());
}

// Each step is a loop of its own over all records, which the compiler turns into vector operations.
bool ColumnCounter::prepare(const storage::SearchIndexBatch& batch, std::size_t from,
                            std::span<const query::MatchExtent> shares) {
  std::uint8_t unknown = 0;
  for (const query::MatchExtent share : shares)
    unknown |= share == query::MatchExtent::kUnknown ? 1 : 0;
  if (unknown != 0) return false;
  if (!loaded_) load_columns();
  if (!complete_) return false;
  first_record_ = batch.first_record + from;
  chosen_.resize(shares.size());
  const std::span<std::uint8_t> chosen = chosen_;
  std::ranges::transform(shares, chosen.begin(), [](query::MatchExtent share) {
    return share == query::MatchExtent::kAll ? 1 : 0;
  });
  if (levels_ != nullptr) {
    const std::span<const std::uint8_t> wanted = wanted_levels_;
    std::ranges::transform(
        chosen, codes_of(*levels_), chosen.begin(),
        [wanted](std::uint8_t is, std::uint16_t code) { return is & wanted[code]; });
  }
  names_to_note_.clear();
  if (!check_codes(kFirstField) || !check_codes(kSecondField) || !check_codes(kNumber))
    return false;
  keys_.assign(chosen.size(), 0);
  for (const Part& part : parts_) {
    if (part.column == nullptr) continue;
    std::ranges::transform(keys_, codes_of(*part.column), keys_.begin(),
                           [shift = part.shift](std::uint64_t key, std::uint64_t code) {
                             return key | code << shift;
                           });
  }
  interval_ =
      by_.interval > Duration::zero() ? query::interval_start(batch.earliest, by_) : WallTime();
  if (by_.interval > Duration::zero() && interval_ != query::interval_start(batch.latest, by_))
    interval_.reset();
  return interval_.has_value() || !search_index_.times().empty();
}

bool ColumnCounter::check_codes(PartOf part) {
  if (parts_.at(part).column == nullptr) return true;
  const std::span<const std::uint16_t> codes = codes_of(*parts_.at(part).column);
  std::uint16_t unusual = 0;
  for (const std::uint16_t code : codes) unusual |= code < SearchIndexColumn::kFirst ? 1 : 0;
  for (std::size_t i = 0; unusual != 0 && i < codes.size(); ++i) {
    if (chosen_[i] == 0 || codes[i] >= SearchIndexColumn::kFirst) continue;
    if (codes[i] == SearchIndexColumn::kUnlisted) return false;
    if (part == kFirstField && !note_names(first_record_ + i)) return false;
  }
  return true;
}

bool ColumnCounter::note_names(std::size_t record) {
  if (names_ == nullptr) names_ = names_column(search_index_);
  if (names_ == nullptr || names_->codes[record] < SearchIndexColumn::kFirst) return false;
  noted_.resize(SearchIndexColumn::kFirst + names_->values.size());
  if (!noted_[names_->codes[record]]) names_to_note_.push_back(names_->codes[record]);
  return true;
}

std::size_t ColumnCounter::new_groups_max() const {
  return interval_ && !dense_.empty() ? std::min(dense_.size(), keys_.size()) : keys_.size();
}

void ColumnCounter::empty_dense() {
  for (const std::uint16_t key : dense_keys_) {
    counted_[{to_micros(dense_interval_), key}] += std::exchange(dense_[key], 0);
  }
  dense_keys_.clear();
}

void ColumnCounter::note_names(Counts& counts) {
  for (const std::uint16_t code : names_to_note_) {
    if (noted_[code]) continue;
    noted_[code] = true;
    for (const std::string_view name : names_in(names_->values[code - SearchIndexColumn::kFirst])) {
      query::note_other_field(name, counts);
    }
  }
}

void ColumnCounter::count(Counts& counts) {
  note_names(counts);
  const std::span<const std::uint8_t> chosen = chosen_;
  const std::span<const std::uint64_t> keys = keys_;
  if (interval_ && !dense_.empty()) {
    if (interval_ != dense_interval_) empty_dense();
    dense_interval_ = *interval_;
    const std::span<std::uint32_t> dense = dense_;
    for (std::size_t i = 0; i < keys.size(); ++i) {
      std::uint32_t& records = dense[keys[i]];
      if (records == 0 && chosen[i] != 0)
        dense_keys_.push_back(static_cast<std::uint16_t>(keys[i]));
      records += chosen[i];
    }
    return;
  }
  const auto times =
      interval_ ? std::span<const TimeMs>() : search_index_.times().subspan(first_record_);
  for (std::size_t i = 0; i < keys.size(); ++i) {
    if (chosen[i] == 0) continue;
    const WallTime start = interval_ ? *interval_ : query::interval_start(times[i], by_);
    ++counted_[{to_micros(start), keys[i]}];
  }
}

std::vector<ColumnCounter::Counted> ColumnCounter::take() {
  empty_dense();
  // Sorted, because the last digit of a sum depends on the order of its numbers.
  std::vector<std::pair<std::pair<std::int64_t, std::uint64_t>, std::uint64_t>> sorted(
      counted_.begin(), counted_.end());
  std::ranges::sort(sorted);
  std::vector<Counted> all;
  all.reserve(sorted.size());
  for (const auto& [pos, records] : sorted) {
    const auto code = [&](PartOf of) {
      const Part& part = parts_.at(of);
      return static_cast<std::uint16_t>((pos.second >> part.shift) % (1U << part.bits));
    };
    const auto value = [&](PartOf of) -> std::optional<std::string> {
      if (code(of) < SearchIndexColumn::kFirst) return std::nullopt;
      return parts_.at(of).column->values[code(of) - SearchIndexColumn::kFirst];
    };
    Counted& counted = all.emplace_back();
    counted = {.group = {.time = wall_time(pos.first),
                         .level = std::nullopt,
                         .value = value(kFirstField),
                         .second_value = value(kSecondField)},
               .number = query::number_in(value(kNumber).value_or("")),
               .records = records};
    if (!by_.level) continue;
    counted.group.level = query::counted_level(level_of_code(*parts_[kLevel].column, code(kLevel)));
  }
  return all;
}

}  // namespace lignum::server
