#pragma once

// Computes an ordinary count (count_types.h): from rows on a node, and from the results of the
// nodes in a client.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/aggregator.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"

namespace lignum::query {

// Returns interval_start() of each row in microseconds, or nothing if `by` has no interval.
[[nodiscard]] Result<std::span<std::int64_t>> interval_tags(const CountBy& by, RowBlock& block,
                                                            Selection rows);

// A RecordGroup as the key of an Aggregator. It does not own its texts.
struct CountKey {
  static constexpr std::size_t kCells = 4;

  WallTime time{};
  std::optional<std::string_view> level = {};
  std::optional<std::string_view> stream = {};
  std::optional<std::string_view> value = {};
  std::optional<std::string_view> second_value = {};

  [[nodiscard]] static CountKey decode(Aggregator::Key key);
  // Replaces the content of `buffer`, to which the result refers.
  [[nodiscard]] Aggregator::Key encode(StateWriter& buffer) const;
  [[nodiscard]] RecordGroup to_group() const;
};

// Gives the same result as count_record() for each row. Used by one thread at a time.
class CountSink final : public Sink {
 public:
  // CountBy::stages is ignored.
  explicit CountSink(CountBy by);

  Result<void> add(RowBlock& block, Selection rows, std::size_t bytes_max) override;
  [[nodiscard]] std::optional<CountedRows> counted_rows(TimeMs earliest,
                                                        TimeMs latest) const override;
  [[nodiscard]] std::size_t bytes() const override { return groups_.bytes() + name_bytes_; }
  // The form of the result depends on CountBy::encoded.
  [[nodiscard]] Counts state() const override;

  // Adds counts of either form. `interval_of` returns the interval under which a time is counted,
  // or nothing to drop its groups. After kProtocol, this object must not be used again.
  [[nodiscard]] Result<void> merge(
      const Counts& counts, const CopyableFunction<std::optional<WallTime>(WallTime)>& interval_of);

  // The keys are those of CountKey.
  [[nodiscard]] Aggregator& groups() { return groups_; }
  [[nodiscard]] const Aggregator& groups() const { return groups_; }
  [[nodiscard]] Numbers numbers(Aggregator::Group group) const {
    return by_.of.empty() ? Numbers() : groups_.numbers(group, 0);
  }
  [[nodiscard]] const std::set<std::string, std::less<>>& other_fields() const {
    return names_.other_fields;
  }

 private:
  // Notes the fields of the rows that are absent in `values`.
  [[nodiscard]] Result<void> note_other_fields(RowBlock& block, Selection rows,
                                               const Vector& values);
  [[nodiscard]] Result<void> note_names(RowBlock& block, const RowLayout& layout);
  void note_name(std::string_view name);

  const CountBy by_;
  Aggregator groups_;
  // Has only other_fields.
  Counts names_;
  std::size_t name_bytes_ = 0;
};

}  // namespace lignum::query
