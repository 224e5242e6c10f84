#pragma once

// Compares searches of a column file with the query's matcher on the plain records. Shared by the
// tests and the fuzz target.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/column_search.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_batch_reader.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/query.h"
#include "tests/storage/columns/segment_builder.h"

namespace lignum::columns::fixture {

inline void add_counts(const Counts& more, Counts& counts) {
  for (const auto& [group, records] : more.records) counts.records[group] += records;
  for (const auto& [group, numbers] : more.numbers) {
    query::add_numbers(counts.numbers[group], numbers);
  }
  for (const std::string& name : more.other_fields) counts.other_fields.insert(name);
}

// Ignores the sums, which depend on the order of the additions.
inline bool same_counts(const Counts& left, const Counts& right) {
  const auto distributions = [](const Counts& counts) {
    std::map<RecordGroup, std::map<double, std::uint64_t>> by_group;
    for (const auto& [group, numbers] : counts.numbers) by_group[group] = numbers.rounded;
    return by_group;
  };
  const bool names_complete = left.other_fields.size() < query::kOtherFieldsMax;
  return left.records == right.records && distributions(left) == distributions(right) &&
         (!names_complete || left.other_fields == right.other_fields);
}

class SearchOracle {
 public:
  SearchOracle(const PlainSegment& segment, std::shared_ptr<const ColumnReader> reader)
      : reader_(std::move(reader)) {
    for (const Entry& batch : segment.batches) {
      auto records = BatchReader::open(batch.payload.bytes());
      if (!records) continue;
      Batch& kept = batches_.emplace_back(batch.payload, std::move(*records));
      for (auto next = kept.reader.next(); next && *next != nullptr; next = kept.reader.next()) {
        ReadRecord record = as_read_record(**next, kept.fields.emplace_back());
        record.append_time = batch.header.append_time;
        records_.emplace(std::pair(batch.header.shard, record.offset), record);
      }
    }
  }

  // Returns a description of the first difference, or nothing. Counts only if `by` is set.
  [[nodiscard]] std::optional<std::string> difference(const query::Query& query,
                                                      const SearchScope& scope = {},
                                                      const std::optional<CountBy>& by = {}) {
    ColumnSearch search(reader_, query);
    for (const Run& run : reader_->head().runs) {
      if (!run.searchable) continue;
      if (auto found = difference_in(run, search, {.query = query, .scope = scope, .by = by}))
        return found;
    }
    last_stats_ = search.stats();
    return std::nullopt;
  }

  [[nodiscard]] const ReadRecord& record(ShardKey shard, Offset offset) const {
    return records_.at({shard, offset});
  }
  // Of all calls of difference().
  [[nodiscard]] std::size_t matches() const { return matches_; }
  [[nodiscard]] const SearchStats& last_stats() const { return last_stats_; }

  static std::string describe(const ReadRecord& record) {
    std::string text = record.null_value ? "null" : "[" + std::string(text_of(record.value)) + "]";
    if (record.key) text += " key [" + std::string(text_of(*record.key)) + "]";
    for (const FieldView& field : record.fields) {
      text += " " + std::string(field.name) + "=[" + std::string(field.value) + "]";
    }
    return text;
  }

 private:
  // Owns what the records point to.
  struct Batch {
    Batch(Payload bytes, BatchReader opened)
        : payload(std::move(bytes)), reader(std::move(opened)) {}
    Payload payload;
    BatchReader reader;
    std::vector<std::vector<FieldView>> fields;
  };

  struct Question {
    const query::Query& query;
    const SearchScope& scope;
    const std::optional<CountBy>& by;
  };

  std::optional<std::string> difference_in(const Run& run, ColumnSearch& search,
                                           const Question& question) {
    const query::Query& query = question.query;
    const SearchScope& scope = question.scope;
    const std::optional<CountBy>& by = question.by;
    const std::vector<Offset> found = must(search.find(run, scope));
    auto next_found = found.begin();
    Counts expected;
    for (Offset offset = run.first; offset < run.end; offset = offset.next()) {
      const ReadRecord& record = records_.at({run.shard, offset});
      const bool matches = in_scope(record, scope) && query.matches(record);
      const bool was_found = next_found != found.end() && *next_found == offset;
      if (matches != was_found) return (matches ? "missed " : "wrongly found ") + describe(record);
      if (!matches) continue;
      ++next_found;
      ++matches_;
      if (by) add_counts(query::count_record(*by, record), expected);
    }
    if (by && !same_counts(expected, must(search.count(run, *by, scope)))) {
      return "the counts by '" + by->field + "' differ";
    }
    return std::nullopt;
  }

  static bool in_scope(const ReadRecord& record, const SearchScope& scope) {
    return (level_bit(record.level) & scope.level_mask) != 0 && record.offset >= scope.from &&
           record.offset < scope.below && record.append_time >= scope.since &&
           record.append_time < scope.until;
  }

  std::shared_ptr<const ColumnReader> reader_;
  std::vector<Batch> batches_;
  std::map<std::pair<ShardKey, Offset>, ReadRecord> records_;
  std::size_t matches_ = 0;
  SearchStats last_stats_;
};

}  // namespace lignum::columns::fixture
