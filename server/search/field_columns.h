#pragma once

// Finds the column for a name in a query, including the labels of storage/query/labels.h.

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "storage/search/search_index.h"

namespace lignum::server {

// The columns of one finder, by the names that queries use. A finder stores no column for a label,
// so that one is derived from the field names of each record and from the columns of those fields.
// Used by one thread; the finder outlives it.
class FieldColumns {
 public:
  explicit FieldColumns(storage::SearchIndex& search_index) : search_index_(search_index) {}

  // Null if the finder does not know the values. The column lives as long as this object.
  [[nodiscard]] const storage::SearchIndexColumn* find(std::string_view name);

 private:
  storage::SearchIndex& search_index_;
  std::map<std::string, std::optional<storage::SearchIndexColumn>, std::less<>> labels_;
};

}  // namespace lignum::server
