#include "storage/query/pipeline/executor.h"
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/pushdown.h"
#include "storage/query/pipeline/row_operator.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum::query {

namespace {

std::unique_ptr<Collector> make_collector(const StageSpec& spec, const PipelineOptions& options) {
  if (std::holds_alternative<StatsSpec>(spec.operation)) return make_stats_stage(spec, options);
  if (std::holds_alternative<SortSpec>(spec.operation)) return make_sort_stage(spec, options);
  return make_patterns_stage(spec, options);
}

// Lets a block of records resolve all fields of `stats` when it parses a record.
void announce_fields(const StatsSpec* stats, RowBlock* block) {
  auto* const records = dynamic_cast<RecordRows*>(block);
  if (stats == nullptr || records == nullptr) return;
  for (const std::string& name : stats->by) records->expect(name);
  for (const auto& function : stats->aggregates) {
    if (function.operand) records->expect(function.operand->field);
  }
}

}  // namespace

// Consecutive operators, and the collecting stage after them.
struct PipelineExecutor::Phase {
  Phase(Arena& arena, const Columns& columns)
      : input(arena, columns.empty() ? RecordRows::Kind::kRecords : RecordRows::Kind::kTable) {}

  [[nodiscard]] std::uint64_t rows_wanted() const {
    std::uint64_t rows = std::numeric_limits<std::uint64_t>::max();
    for (const auto& each : operators) rows = std::min(rows, each->rows_wanted());
    return rows;
  }

  // Returns the rows that pass the operators, after the collector has added them.
  Result<SelectedRows> run(RowBlock& block, Selection rows,
                           std::size_t bytes_max = std::numeric_limits<std::size_t>::max()) {
    TRY(check_work(rows.size()));
    SelectedRows left{.block = &block, .rows = rows};
    std::size_t applied = 0;
    for (; applied < operators.size() && !left.rows.empty(); ++applied) {
      TRY_ASSIGN(output, operators[applied]->apply(*left.block, left.rows));
      left = output;
    }
    if (collector && !left.rows.empty()) {
      announce_fields(stats, left.block);
      TRY(collector->add(*left.block, left.rows, bytes_max));
    }
    // Nothing may fail after the collector has changed, or the rows would be added twice.
    for (std::size_t i = 0; i < applied; ++i) operators[i]->commit();
    return left;
  }

  // The rows of push() that were not processed yet.
  RecordRows input;
  std::vector<std::unique_ptr<RowOperator>> operators;
  // Null in the last phase, and only there.
  std::unique_ptr<Collector> collector;
  // Null unless the collector is `stats`.
  const StatsSpec* stats = nullptr;
};

PipelineExecutor::PipelineExecutor(Pipeline pipeline, const PipelineOptions& options)
    : pipeline_(std::move(pipeline)),
      on_memory_(options.on_memory),
      arena_([this](std::size_t scratch) { return report_memory(scratch); }) {
  phases_.push_back(std::make_unique<Phase>(arena_, Columns()));
  for (const StageSpec& spec : pipeline_.stages()) {
    if (spec.collects()) {
      phases_.back()->collector = make_collector(spec, options);
      phases_.back()->stats = std::get_if<StatsSpec>(&spec.operation);
      phases_.push_back(std::make_unique<Phase>(arena_, spec.output));
    } else {
      phases_.back()->operators.push_back(make_row_operator(spec));
    }
  }
}

PipelineExecutor::~PipelineExecutor() = default;

bool PipelineExecutor::needs_input() const { return phases_.front()->rows_wanted() > 0; }

Result<std::optional<ReadRecord>> PipelineExecutor::add(const ReadRecord& record) {
  CHECK(!finished_);
  ++records_;
  return push(*phases_.front(), record);
}

Result<std::optional<ReadRecord>> PipelineExecutor::push(Phase& phase, const ReadRecord& row) {
  if (phase.collector) {
    TRY(phase.input.copy(row));
    // A `limit` must end the input with the row that reaches it.
    if (phase.input.is_full() || phase.input.rows().size() >= phase.rows_wanted())
      TRY(flush(phase));
    return std::nullopt;
  }
  // A live tail cannot wait for more rows, so each is a block. Several share the arena's memory.
  constexpr std::size_t kSharedBytes = std::size_t{16} << 10;
  if (arena_.bytes() > kSharedBytes) arena_.reset();
  phase.input.clear();
  TRY(phase.input.adopt(row));
  TRY_ASSIGN(left, phase.run(phase.input, phase.input.rows()));
  if (left.rows.empty()) return std::nullopt;
  return left.block->record(left.rows.front());
}

Result<void> PipelineExecutor::flush() { return flush(*phases_.front()); }

Result<void> PipelineExecutor::flush(Phase& phase) {
  if (!phase.collector || phase.input.rows().empty()) return {};
  TRY(phase.run(phase.input, phase.input.rows()));
  phase.input.clear();
  arena_.reset();
  return report_memory(0);
}

Result<void> PipelineExecutor::report_memory(std::size_t scratch) {
  constexpr std::size_t kStepBytes = std::size_t{64} << 10;
  if (!on_memory_) return {};
  const std::size_t needed = (bytes() + scratch) / kStepBytes * kStepBytes;
  if (needed == reported_bytes_) return {};
  reported_bytes_ = needed;
  return on_memory_(needed);
}

Result<void> PipelineExecutor::add(RowBlock& block, Selection rows, std::size_t bytes_max) {
  CHECK(!finished_ && pipeline_.is_mergeable());
  TRY_ASSIGN(weights, block.weights(rows));
  TRY(phases_.front()->run(block, rows, bytes_max));
  // An alert rule keeps many executors, and bytes() counts only their states.
  for (const auto& each : phases_.front()->operators) each->release();
  if (weights.empty()) records_ += rows.size();
  for (const std::uint64_t weight : weights) records_ += weight;
  return {};
}

std::optional<CountedRows> PipelineExecutor::counted_rows(TimeMs earliest, TimeMs latest) const {
  const Phase& first = *phases_.front();
  if (!first.collector || !first.operators.empty()) return std::nullopt;
  return first.collector->counted_rows(earliest, latest);
}

Counts PipelineExecutor::state() const {
  const Phase& first = *phases_.front();
  CHECK(!finished_ && pipeline_.is_mergeable() && first.input.rows().empty());
  if (records_ == 0) return {};
  StateWriter out;
  out.count(records_);
  for (const auto& each : first.operators) each->write_state(out);
  first.collector->write_state(out);
  return {.state = std::string(out.result())};
}

Result<void> PipelineExecutor::add_counts(const Counts& counts) {
  CHECK(!finished_);
  Phase& first = *phases_.front();
  StateReader in(counts.state);
  in.require(pipeline_.is_mergeable() && (counts.records.empty() || is_ordinary_count(pipeline_)));
  TRY(in.check());
  for (const auto& [group, records] : counts.records) {
    records_ += records;
    TRY(first.input.adopt({.event_time = to_millis(group.time)}, records));
    if (first.input.is_full()) TRY(flush());
  }
  TRY(flush());
  if (counts.state.empty()) return {};
  records_ += in.count();
  for (const auto& each : first.operators) each->merge_state(in);
  TRY(first.collector->merge_state(in));
  in.require(in.at_end());
  TRY(in.check());
  // Merging a byte takes about as long as matching this many.
  constexpr std::size_t kMergeWork = 16;
  TRY(check_work(kMergeWork * counts.state.size()));
  return report_memory(0);
}

Result<void> PipelineExecutor::finish() {
  CHECK(!finished_);
  finished_ = true;
  for (std::size_t index = 0; phases_[index]->collector; ++index) {
    TRY(pull(index));
    TRY(flush(*phases_[index]));
    phases_[index]->collector->finish();
  }
  return {};
}

Result<std::optional<ReadRecord>> PipelineExecutor::next() {
  CHECK(finished_);
  return pull(phases_.size() - 1);
}

Result<std::optional<ReadRecord>> PipelineExecutor::pull(std::size_t index) {
  if (index == 0) return std::nullopt;
  Phase& phase = *phases_[index];
  Collector& source = *phases_[index - 1]->collector;
  while (phase.rows_wanted() > 0) {
    const std::optional<ReadRecord> row = source.next();
    if (!row) break;
    TRY_ASSIGN(result, push(phase, *row));
    if (result) return result;
  }
  source.release();
  return std::nullopt;
}

PipelineReport PipelineExecutor::report() const {
  PipelineReport report;
  for (const auto& phase : phases_) {
    for (const auto& each : phase->operators) each->add_to_report(report);
    if (phase->collector) phase->collector->add_to_report(report);
  }
  return report;
}

std::size_t PipelineExecutor::bytes() const {
  std::size_t bytes = 0;
  for (const auto& phase : phases_) {
    if (phase->collector) bytes += phase->collector->bytes();
  }
  return bytes;
}

}  // namespace lignum::query
