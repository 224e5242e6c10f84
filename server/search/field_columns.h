#pragma once

// Finds the column for a name in a query, including the labels of storage/query/labels.h.

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "storage/search/search_index.h"

namespace lignum::server {

// The columns of one search index, by the names that queries use. Labels have no stored column, so
// theirs is derived from each record's field names and the columns of those fields. Not
// thread-safe; the search index must outlive it.
class FieldColumns {
 public:
  explicit FieldColumns(storage::SearchIndex& search_index) : search_index_(search_index) {}

  // Null if the search index does not have the values. The column lives as long as this object.
  [[nodiscard]] const storage::SearchIndexColumn* find(std::string_view name);

 private:
  storage::SearchIndex& search_index_;
  std::map<std::string, std::optional<storage::SearchIndexColumn>, std::less<>> labels_;
};

}  // namespace lignum::server
