#pragma once

// The ways in which a node applies a query to a shard: filtering out batches without a match,
// counting matches, and running the stages of a pipeline on them. A collector is the callback
// object that a log search (storage/log/log_search.h) consults for each batch of one read.
//
// A collector answers from the search index (index_search.h) where it can. The log reads the
// remaining batches, and passes them to collect().
//
// A collector reports the memory that it needs for a batch to its MemoryCheck. If the check
// refuses, the batch is returned unexamined, and the client filters or counts it. Collectors that
// one thread uses for several shards may share IdleSearches, which must outlive them.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/search/index_search.h"
#include "storage/columns/column_reader.h"
#include "storage/format/compression.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/log/log_search.h"
#include "storage/query/count_types.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/query.h"

namespace lignum::server {

// True if `query` rejects every record whose event time is `latest` or earlier.
[[nodiscard]] bool matches_none_until(const query::Query& query, TimeMs latest);

// Selects the batches that have a matching record, and those that cannot be decoded, so that the
// client reports the error. From a compressed segment, it rebuilds only the matching records.
class RecordFilter final : public storage::BatchCollector {
 public:
  explicit RecordFilter(query::Query query, MemoryCheck memory = {}, IdleSearches* idle = nullptr)
      : query_(std::move(query)), memory_(std::move(memory)), index_(idle) {}

  [[nodiscard]] bool begin(std::shared_ptr<const columns::ColumnReader> search_index) override {
    return index_.begin(std::move(search_index), query_, memory_);
  }
  [[nodiscard]] bool end() override { return index_.end(); }
  [[nodiscard]] Selection select(const RunRange& range) override;
  [[nodiscard]] Verdict collect(const Entry& batch) override;
  [[nodiscard]] bool ignores_until(TimeMs latest) const override {
    return matches_none_until(query_, latest);
  }

 private:
  const query::Query query_;
  const MemoryCheck memory_;
  IndexSearch index_;
  // The matches that the last select() found.
  std::vector<Offset> matches_;
};

// Counts matching records. Selects only the batches that the client has to count: those that cannot
// be decoded, and those with more long values than fit into a reply.
class RecordCounter final : public storage::BatchCollector {
 public:
  // Which records are counted, and how the counts are grouped.
  struct Scope {
    // The grouping of the counts, like SQL's GROUP BY.
    CountBy by;
    // Only records with these levels, offsets and append times are counted.
    std::uint32_t level_mask = kLevelMaskAll;
    Offset from;
    Offset below{std::numeric_limits<std::uint64_t>::max()};
    WallTime since = WallTime::min();
    WallTime until = WallTime::max();

    [[nodiscard]] bool includes(WallTime append_time) const {
      return append_time >= since && append_time < until;
    }
    // Does not consider the append time.
    [[nodiscard]] bool includes(const ReadRecord& record) const {
      return record.offset >= from && record.offset < below &&
             (level_bit(record.level) & level_mask) != 0;
    }
  };
  RecordCounter(query::Query query, Scope scope, MemoryCheck memory = {},
                IdleSearches* idle = nullptr)
      : query_(std::move(query)),
        scope_(std::move(scope)),
        memory_(std::move(memory)),
        index_(idle) {}

  [[nodiscard]] bool begin(std::shared_ptr<const columns::ColumnReader> search_index) override {
    return index_.begin(std::move(search_index), query_, memory_);
  }
  [[nodiscard]] bool end() override { return index_.end(); }
  [[nodiscard]] Selection select(const RunRange& range) override;
  [[nodiscard]] Verdict collect(const Entry& batch) override;
  [[nodiscard]] bool ignores_until(TimeMs latest) const override {
    return matches_none_until(query_, latest);
  }
  // True if the search must stop, because the counts fill a reply.
  [[nodiscard]] bool full() const override;

  // Valid after the search.
  [[nodiscard]] const Counts& counts() const { return counts_; }

 private:
  // A matching record found by collect().
  struct Found {
    RecordGroup group;
    std::optional<double> number;
  };

  // Counts a batch by its header alone, if all its records are in one group.
  [[nodiscard]] bool count_by_header(const EntryHeader& batch);
  // Adds the record to found_. Returns an upper bound for the bytes that it adds to the reply.
  [[nodiscard]] std::size_t note_found(const ReadRecord& record);
  void add(RecordGroup group, std::optional<double> number, std::uint64_t records);
  // Adds all of `more`, or nothing if it may not fit into the reply. Returns true if it did.
  [[nodiscard]] bool add_if_it_fits(const Counts& more);

  const query::Query query_;
  const Scope scope_;
  const MemoryCheck memory_;
  Counts counts_;
  std::size_t counts_bytes_ = 0;
  std::vector<Found> found_;
  IndexSearch index_;
};

// Runs a pipeline (docs/pipelines.md) on the matching records, up to its first stage that
// aggregates or sorts. The state is always exact. Selects the batches that cannot be decoded, and
// those that take too long or whose state does not fit into a reply; the client then runs the
// stages on them.
class RecordAggregator final : public storage::BatchCollector {
 public:
  // `pipeline` must be mergeable. Of `scope.by`, only the interval is used. `is_overdue` may be
  // null; once it returns true, batches are left to the client.
  RecordAggregator(const query::Query& query, query::Pipeline pipeline, RecordCounter::Scope scope,
                   MemoryCheck memory = {}, std::function<bool()> is_overdue = {},
                   IdleSearches* idle = nullptr);

  [[nodiscard]] bool begin(std::shared_ptr<const columns::ColumnReader> search_index) override {
    return index_.begin(std::move(search_index), query_, memory_);
  }
  [[nodiscard]] bool end() override { return index_.end(); }
  [[nodiscard]] Selection select(const RunRange& range) override;
  [[nodiscard]] Verdict collect(const Entry& batch) override;
  [[nodiscard]] bool ignores_until(TimeMs latest) const override {
    return matches_none_until(query_, latest);
  }
  [[nodiscard]] bool full() const override;

  // Returns the state. The result is empty if no record has matched.
  [[nodiscard]] Counts counts() const;

 private:
  class Part;

  [[nodiscard]] query::PipelineOptions options() const;
  // These add all matches of the range to total_, from the counts in the index or from its columns.
  // If they return false, they have added none.
  [[nodiscard]] bool count(const RunRange& range);
  [[nodiscard]] bool aggregate(const RunRange& range);
  // Adds all matches of the batch to total_, or fails and adds none. Returns the bytes examined.
  [[nodiscard]] Result<std::size_t> aggregate(const Entry& batch, query::MatchExtent extent);

  const query::Query query_;
  const RecordCounter::Scope scope_;
  const MemoryCheck memory_;
  const std::function<bool()> is_overdue_;
  IndexSearch index_;
  query::PipelineExecutor total_;
  const std::optional<CountBy> plain_count_;
};

}  // namespace lignum::server
