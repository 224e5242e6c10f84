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
  explicit FieldColumns(storage::Finder& finder) : finder_(finder) {}

  // Null if the finder does not know the values. The column lives as long as this object.
  [[nodiscard]] const storage::FinderColumn* find(std::string_view name);

 private:
  storage::Finder& finder_;
  std::map<std::string, std::optional<storage::FinderColumn>, std::less<>> labels_;
};

}  // namespace lignum::server
