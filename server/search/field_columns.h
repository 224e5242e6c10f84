#pragma once

// Finds the search index column for a field name in a query. Used by IndexFilter and ColumnCounter.
//
// A search index summarizes a range of the log. It holds the tokens (words) of the records and, for
// each field with few distinct values, a column: one small integer code per record that stands for
// the record's value. A label is a field under the name that Loki gives it, such as _label.k8s_pod
// for k8s.pod (storage/query/loki_field_names.h).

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
