#pragma once

// Connects the query language (docs/query.md) to tails, the record readers of client.h: filters a
// tail by a query, and counts the items that a tail returns. Used by `logctl` and the HTTP APIs.

#include <variant>

#include "net/client/client.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/query.h"

namespace lignum {

// Makes a tail return only the records that match, and lets the nodes skip the others. Sets
// level_mask, filter and query in `options`.
inline void apply_query(const query::Query& wanted, TailOptions& options) {
  options.level_mask = wanted.levels();
  if (wanted.filters_only_levels()) return;
  options.query = wanted.text();
  options.filter = [wanted](const ReadRecord& record) { return wanted.matches(record); };
}

// Converts an item of a counting tail (TailOptions::count) to counts. The nodes' counts are
// returned unchanged, a record that the node did not count is counted here, and any other item
// yields empty counts.
[[nodiscard]] inline Counts counts_in(const CountBy& by, const Tail::Item& item) {
  if (const auto* const counts = std::get_if<Counts>(&item)) return *counts;
  const auto* const record = std::get_if<ReadRecord>(&item);
  return record == nullptr ? Counts() : query::count_record(by, *record);
}

}  // namespace lignum
