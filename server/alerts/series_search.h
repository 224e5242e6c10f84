#pragma once

// The search for the records that made a series fire. A notification links to it, and takes its
// sample lines from it.

#include <optional>
#include <string>
#include <vector>

#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"

namespace lignum::server::alerts {

struct SeriesSearch {
  // Names and patterns.
  std::vector<std::string> streams = {};
  // Set if the series belongs to one of those streams.
  std::optional<std::string> stream = std::nullopt;
  // A pipeline that does not aggregate.
  std::string query = {};
  // The append times [since, until).
  WallTime since{};
  WallTime until{};
  // False if the query may also find the records of other series, or of none.
  bool is_exact = false;
  // For LogQL: the labels that a line of the series has after the stages. Missing ones are empty.
  Labels labels = {};
};

// Returns the search for the series that began to fire at `fired`, or nothing if the rule reads no
// records, or the series may come from either side of an `or`. For LogQL, it covers the first
// selector, which is the numerator of a ratio.
[[nodiscard]] std::optional<SeriesSearch> search_of(const RulePlan& plan, const Labels& labels,
                                                    WallTime fired);

}  // namespace lignum::server::alerts
