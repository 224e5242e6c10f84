#include "server/search/field_columns.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "server/search/index_filter.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/matching.h"
#include "storage/search/search_index.h"

namespace lignum::server {

namespace {

using storage::SearchIndexColumn;

// Where the label is found in the records that have one list of field names.
struct LabelSource {
  bool present = false;
  // Null if the values of the field are unknown.
  const SearchIndexColumn* column = nullptr;
  // The code in the label's column, minus the code in this one.
  std::size_t shift = 0;

  // A field and a member of the message share a column. If their values differ, the code there is
  // kUnlisted, so a listed value is always that of the field.
  [[nodiscard]] std::uint16_t code_of(std::size_t record) const {
    if (!present) return SearchIndexColumn::kMissing;
    if (column == nullptr || column->codes[record] < SearchIndexColumn::kFirst) {
      return SearchIndexColumn::kUnlisted;
    }
    return static_cast<std::uint16_t>(column->codes[record] + shift);
  }
};

const SearchIndexColumn* stored_column(storage::SearchIndex& search_index, std::string_view name) {
  return query::is_listed(name) ? search_index.column(name) : nullptr;
}

std::optional<SearchIndexColumn> label_column(storage::SearchIndex& search_index,
                                              std::string_view label) {
  const SearchIndexColumn* const names = names_column(search_index);
  if (names == nullptr) return std::nullopt;
  SearchIndexColumn derived;
  std::vector<LabelSource> sources;
  std::map<const SearchIndexColumn*, std::size_t> shifts;
  for (const std::string& list : names->values) {
    const std::vector<std::string_view> fields = names_in(list);
    const auto field = std::ranges::find(fields, label, query::label_name);
    LabelSource& source = sources.emplace_back(LabelSource{.present = field != fields.end()});
    if (source.present) source.column = stored_column(search_index, *field);
    if (source.column == nullptr) continue;
    const auto [known, is_new] = shifts.try_emplace(source.column, derived.values.size());
    source.shift = known->second;
    const std::vector<std::string>& values = source.column->values;
    if (is_new) derived.values.insert(derived.values.end(), values.begin(), values.end());
  }
  if (SearchIndexColumn::kFirst + derived.values.size() >
      std::numeric_limits<std::uint16_t>::max()) {
    return std::nullopt;
  }
  derived.codes.reserve(names->codes.size());
  for (const std::uint16_t list : names->codes) {
    // No code stands for a record that may or may not have the label.
    if (list < SearchIndexColumn::kFirst) return std::nullopt;
    derived.codes.push_back(
        sources[list - SearchIndexColumn::kFirst].code_of(derived.codes.size()));
  }
  return derived;
}

}  // namespace

const SearchIndexColumn* FieldColumns::find(std::string_view name) {
  if (!name.starts_with(query::kLabelPrefix)) return stored_column(search_index_, name);
  name.remove_prefix(query::kLabelPrefix.size());
  auto known = labels_.find(name);
  if (known == labels_.end())
    known = labels_.emplace(name, label_column(search_index_, name)).first;
  const std::optional<SearchIndexColumn>& column = known->second;
  return column ? &*column : nullptr;
}

}  // namespace lignum::server
