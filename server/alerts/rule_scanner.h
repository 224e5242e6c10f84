#pragma once

// Turns records into the summaries of many rules in one pass, or merges the summaries that the
// nodes have computed for a few rules. rule_plan.h defines intervals, selectors and summaries.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "server/alerts/query_set.h"
#include "server/alerts/rule_plan.h"
#include "server/search/interval_sink.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/vector.h"

namespace lignum::server::alerts {

// The summary of the records of one selector, interval and lag (Intervals::Key). The records that
// are too late only show whether ignoring them matters.
struct Bucket {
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

  // A read in which the nodes aggregate the records of one selector.
  struct Request {
    std::size_t target = 0;
    const RulePlan::Source* source = nullptr;
    Intervals intervals;
    std::string stages;
  };

  // `memory` is charged for the summaries. Both arguments must outlive the scanner.
  RuleScanner(std::span<const Rule> rules, net::MemoryMeter& memory);

  // The memory that finds the rules of a record, which the caller must charge.
  [[nodiscard]] std::size_t index_bytes() const { return filters_.bytes(); }
  // The levels that some rule needs, as level_bit() values.
  [[nodiscard]] std::uint32_t levels() const;
  // A query that every needed record matches, for the nodes. Empty if there are too many rules for
  // that to pay, or if compiling it needs more than `bytes_max` or than the meter allows. That
  // charge is never removed.
  [[nodiscard]] std::string filter(std::size_t bytes_max) const;

  // Returns the reads that replace add(record) for the records appended in [from, until). There are
  // none if one pass over the records is cheaper, or if the filters do not fit as for filter().
  [[nodiscard]] std::vector<Request> requests(WallTime from, WallTime until,
                                              std::size_t bytes_max) const;

  // Records should be added in append order. This and the following methods fail if `memory`
  // refuses a charge, and the scanner must not be used after any error.
  [[nodiscard]] Result<void> add(const ReadRecord& record);
  // These add the results of a request in any order: a node's state, or a record that a node has
  // not aggregated. The first also fails like IntervalState::decode().
  [[nodiscard]] Result<void> add(const Request& request, const Counts& counts);
  [[nodiscard]] Result<void> add(const Request& request, const ReadRecord& record);
  // Notes that `stream` has lost records with append times up to `newest`.
  void note_trimmed(std::string_view stream, WallTime newest);
  // Returns one result for each rule. Call it once.
  [[nodiscard]] Result<std::vector<Buckets>> finish();

 private:
  // One selector of one rule.
  struct Target {
    std::size_t rule = 0;
    std::size_t selector = 0;
    // Its rows in held_.
    std::vector<query::Row> pending = {};
    // The summaries that may get more records. If those come in append order, all have one
    // interval.
    std::map<Intervals::Key, std::unique_ptr<Summary>> open = {};
    bool is_ordered = true;
  };

  [[nodiscard]] std::vector<query::Query> make_targets();
  [[nodiscard]] const RulePlan::Source& source_of(const Target& target) const {
    return rules_[target.rule].sources[target.selector];
  }
  [[nodiscard]] Result<void> hold(const ReadRecord& record, std::span<const std::size_t> targets);
  [[nodiscard]] Result<void> flush();
  [[nodiscard]] Result<void> add_pending(Target& target);
  // Calls `change` with the summary of `key`, to add this many `records`. Its error becomes that of
  // the interval.
  void update(Target& target, Intervals::Key key, std::uint64_t records,
              FunctionRef<Result<void>(Summary&)> change);
  void note_stream(const Target& target, std::string_view name, std::int64_t interval);
  void close(Target& target);
  // Covers the summaries, the held records and `scratch` more bytes.
  [[nodiscard]] Result<void> charge(std::size_t scratch);

  const std::span<const Rule> rules_;
  std::vector<Buckets> results_;
  std::vector<Target> targets_;
  // The targets of each query of filters_. Rules with the same filter share it.
  std::vector<std::vector<std::size_t>> filter_targets_;
  QuerySet filters_;
  // The targets of the current record.
  std::vector<std::size_t> matching_;
  // Matching records are copied once, and wait until there are enough for a block.
  query::Arena held_memory_;
  query::RecordRows held_{held_memory_};
  std::size_t pending_rows_ = 0;
  // A failure within a summary that is no property of its records, and so must fail the scan.
  Result<void> status_;
  std::size_t bytes_ = 0;
  net::MemoryCharge charge_;
};

}  // namespace lignum::server::alerts
