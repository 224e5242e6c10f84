#pragma once

// Connects the query language to tails: filters a tail by a query, and counts the items it returns.

#include <variant>

#include "net/client/client.h"
#include "storage/query/counting.h"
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

// Returns what an item of a tail with TailOptions::count adds to the counts: nothing for a gap. A
// record that the node did not count is counted here.
[[nodiscard]] inline Counts counts_in(const CountBy& by, const Tail::Item& item) {
  if (const auto* const counts = std::get_if<Counts>(&item)) return *counts;
  const auto* const record = std::get_if<ReadRecord>(&item);
  return record == nullptr ? Counts() : query::count_record(by, *record);
}

}  // namespace lignum
