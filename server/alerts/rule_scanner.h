#pragma once

// Turns records into the summaries of many rules in one pass. rule_plan.h defines intervals,
// selectors and summaries.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/query_set.h"
#include "server/alerts/rule_plan.h"
#include "storage/format/decoded_record.h"

namespace lignum::server::alerts {

// The summary of the records of one selector, interval and lag (RulePlan::lag_of()).
struct Bucket {
  // The lag of the records that are too late. They only show whether ignoring them matters.
  static constexpr std::int64_t kTooLate = -1;

  std::int64_t interval = 0;
  std::size_t selector = 0;
  std::int64_t lag = 0;
  std::string state;
};

// What the records of some intervals mean to one rule.
struct Buckets {
  // By name: the last interval in which a stream had a matching record.
  using Streams = std::map<std::string, std::int64_t, std::less<>>;
  static constexpr std::size_t kStreamsMax = 1000;

  std::vector<Bucket> summaries;
  // By interval: the number of records that were too late.
  std::map<std::int64_t, std::uint64_t> late;
  // The intervals whose records cannot be summarized, however often they are read.
  std::map<std::int64_t, Error> errors;
  // The last interval whose late records cannot be summarized; 0 if there is none.
  std::int64_t late_unknown = 0;
  // Set by the reader if records were deleted, or may not be read.
  std::optional<Omission> lost = std::nullopt;
  // At most kStreamsMax. Empty for a rule with one stream, whose deletion is always reported.
  Streams streams = {};
};

// Used by one thread.
class RuleScanner {
 public:
  // Limit for the memory of one summary.
  static constexpr std::size_t kSummaryBytesMax = std::size_t{16} << 20;

  struct Rule {
    std::shared_ptr<const RulePlan> plan;
    std::vector<RulePlan::Source> sources;
  };

  // `memory` is charged for the summaries, and must outlive the scanner.
  RuleScanner(std::vector<Rule> rules, net::MemoryMeter& memory);

  // The memory that finds the rules of a record, which the caller must charge.
  [[nodiscard]] std::size_t index_bytes() const { return filters_.bytes(); }
  // The levels that some rule needs, as level_bit() values.
  [[nodiscard]] std::uint32_t levels() const;
  // A query that every needed record matches, for the nodes. Empty if there are too many rules for
  // that to pay, or if compiling it needs more than `bytes_max` or than the meter allows. That
  // charge is never removed.
  [[nodiscard]] std::string filter(std::size_t bytes_max) const;

  // Records should be added in append order. Fails if `memory` refuses a charge.
  [[nodiscard]] Result<void> add(const ReadRecord& record);
  // Notes that `stream` has lost records with append times up to `newest`.
  void note_trimmed(std::string_view stream, WallTime newest);
  // Returns one result for each rule. Call it once.
  [[nodiscard]] std::vector<Buckets> finish();

 private:
  // One selector of one rule.
  struct Target {
    std::size_t rule = 0;
    std::size_t selector = 0;
    // The summaries of this interval, by lag.
    std::int64_t interval = 0;
    std::map<std::int64_t, std::unique_ptr<Summary>> open = {};
  };

  [[nodiscard]] std::vector<query::Query> make_targets();
  void add_to(Target& target, const ReadRecord& record);
  void note_stream(const Target& target, std::string_view name);
  void close_interval(Target& target);

  const std::vector<Rule> rules_;
  std::vector<Buckets> results_;
  // The targets of each query of filters_. Rules with the same filter share it.
  std::vector<std::vector<Target>> targets_;
  QuerySet filters_;
  std::size_t bytes_ = 0;
  net::MemoryCharge charge_;
};

}  // namespace lignum::server::alerts
