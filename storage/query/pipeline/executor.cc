#include "storage/query/pipeline/executor.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "storage/format/decoded_record.h"
#include "storage/query/count_types.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/pipeline/state_codec.h"

namespace lignum::query {

namespace {

// The temporary memory for a row of up to this size is not reported.
constexpr std::size_t kSmallRowBytes = 1024;

// True if a field of exactly this name can stand in for whatever the name refers to in a record.
bool names_only_field(const std::string& name) {
  return is_listed(name) && !name.contains('.') && name != "key" && name != kLevelName &&
         name != kTimeName && name != kStreamName;
}

std::unique_ptr<Collector> make_collector(const StageSpec& spec, const PipelineOptions& options) {
  if (std::holds_alternative<StatsSpec>(spec.operation)) return make_stats_stage(spec, options);
  if (std::holds_alternative<SortSpec>(spec.operation)) return make_sort_stage(spec, options);
  if (const auto* external = std::get_if<ExternalSpec>(&spec.operation)) return external->make();
  return make_patterns_stage(spec, options);
}

}  // namespace

bool PipelineExecutor::Phase::is_done() const {
  return std::ranges::any_of(stages, &RowStage::is_done);
}

PipelineExecutor::PipelineExecutor(Pipeline pipeline, const PipelineOptions& options)
    : pipeline_(std::move(pipeline)), on_memory_(options.on_memory), phases_(1) {
  for (const StageSpec& spec : pipeline_.stages()) {
    if (spec.collects()) {
      phases_.back().collector = make_collector(spec, options);
      phases_.emplace_back();
    } else {
      phases_.back().stages.push_back(make_row_stage(spec));
    }
  }
  projection_ = find_projection();
}

Result<std::optional<ReadRecord>> PipelineExecutor::add(const ReadRecord& record) {
  CHECK(!finished_);
  Phase& first = phases_.front();
  ++records_;
  ReadRecord row = record;
  TRY_ASSIGN(passes, apply(first, row));
  if (!passes) return std::nullopt;
  if (!first.collector) return row;
  TRY(collect(*first.collector, row));
  return std::nullopt;
}

std::optional<std::vector<std::string>> PipelineExecutor::find_projection() const {
  const Phase& first = phases_.front();
  const FieldReader* const reader = first.collector ? first.collector->projection() : nullptr;
  if (reader == nullptr) return std::nullopt;
  const std::span<const std::string> collected = reader->ordinary_names();
  if (first.stages.empty()) return std::vector(collected.begin(), collected.end());
  // Stages that extract fields receive a record with only the message and the fields that are read.
  const std::span<const StageSpec> stages = pipeline_.stages();
  if (std::holds_alternative<SortSpec>(stages[first.stages.size()].operation)) return std::nullopt;
  std::vector<std::string> names = {"msg"};
  for (const StageSpec& stage : stages.first(first.stages.size())) {
    const auto* const parse = std::get_if<ParseSpec>(&stage.operation);
    if (parse == nullptr) return std::nullopt;
    if (parse->source != names.front()) names.push_back(parse->source);
  }
  std::ranges::remove_copy(collected, std::back_inserter(names), "msg");
  if (!std::all_of(names.begin() + 1, names.end(), names_only_field)) return std::nullopt;
  return names;
}

std::optional<std::span<const std::string>> PipelineExecutor::projection() const {
  return projection_;
}

ReadRecord PipelineExecutor::projected_row(const ReadRecord& attributes, CellViews values) {
  CHECK(projection_.has_value());
  projected_fields_.clear();
  for (std::size_t i = 1; i < values.size(); ++i) {
    const std::optional<std::string_view>& value = values[i];
    if (value) projected_fields_.push_back({.name = (*projection_)[i], .value = *value});
  }
  ReadRecord row = attributes;
  const std::string_view message = values.front().value_or("");
  row.value = std::as_bytes(std::span(message));
  row.fields = projected_fields_;
  return row;
}

bool PipelineExecutor::accepts_repeats() const {
  return projection_ && phases_.front().collector->accepts_repeats();
}

Result<void> PipelineExecutor::add_repeats(const ReadRecord& attributes, CellViews values,
                                           std::uint64_t times) {
  CHECK(!finished_ && projection_ && values.size() == projection_->size() && times > 0);
  Phase& first = phases_.front();
  FieldReader& reader = *first.collector->projection();
  records_ += times;
  if (first.stages.empty()) {
    return first.collector->add_repeats(attributes, reader.read(attributes, values), times);
  }
  // With a projection, the row stages only extract fields, and drop nothing.
  ReadRecord row = projected_row(attributes, values);
  TRY(apply(first, row));
  for (const auto& stage : first.stages) stage->count_repeats(times - 1);
  const Cells cells = reader.read(row);
  return first.collector->add_repeats(row, reader.view(cells), times);
}

Result<bool> PipelineExecutor::add_projected(const ReadRecord& attributes, CellViews values) {
  CHECK(!finished_ && projection_ && values.size() == projection_->size());
  if (!phases_.front().stages.empty()) {
    TRY(add(projected_row(attributes, values)));
    return true;
  }
  Collector& collector = *phases_.front().collector;
  std::size_t value_bytes = sizeof attributes;
  for (const auto& value : values) value_bytes += value.value_or("").size();
  // A stage may copy the values twice.
  if (!may_continue(2 * value_bytes)) return fail(Errc::kCancelled, "the pipeline was canceled");
  if (on_memory_) TRY(report_memory(value_bytes <= kSmallRowBytes ? 0 : 2 * value_bytes));
  TRY_ASSIGN(added,
             collector.add_projected(attributes, collector.projection()->read(attributes, values)));
  if (added) ++records_;
  return added;
}

Result<bool> PipelineExecutor::apply(Phase& phase, ReadRecord& row) {
  for (const auto& stage : phase.stages) {
    TRY(admit(*stage, row));
    if (!stage->apply(row)) return false;
  }
  return true;
}

Result<void> PipelineExecutor::collect(Collector& collector, const ReadRecord& row) {
  TRY(admit(collector, row));
  return collector.add(row);
}

Result<void> PipelineExecutor::admit(const Stage& stage, const ReadRecord& row) {
  std::size_t row_bytes = sizeof row + row.value.size() + (row.key ? row.key->size() : 0);
  for (const FieldView& field : row.fields) {
    row_bytes += sizeof field + field.name.size() + field.value.size();
  }
  // A stage copies the values that it reads, and may copy the row.
  const std::size_t copied_bytes = row_bytes * (stage.values_read() + 1);
  if (!may_continue(copied_bytes)) return fail(Errc::kCancelled, "the pipeline was canceled");
  if (!on_memory_) return {};
  return report_memory(row_bytes <= kSmallRowBytes ? 0 : copied_bytes + matching_bytes(row));
}

Result<void> PipelineExecutor::report_memory(std::size_t scratch) {
  constexpr std::size_t kStepBytes = std::size_t{64} << 10;
  const std::size_t needed = (bytes() + scratch) / kStepBytes * kStepBytes;
  if (needed == reported_bytes_) return {};
  reported_bytes_ = needed;
  return on_memory_(needed);
}

Result<void> PipelineExecutor::merge(PipelineExecutor& other) {
  Phase& first = phases_.front();
  Phase& more = other.phases_.front();
  CHECK(!finished_ && !other.finished_);
  CHECK(pipeline_.is_mergeable() && more.collector && first.stages.size() == more.stages.size());
  for (std::size_t i = 0; i < first.stages.size(); ++i) first.stages[i]->merge(*more.stages[i]);
  records_ += other.records_;
  return first.collector->merge(*more.collector);
}

std::string PipelineExecutor::encode_state() const {
  CHECK(!finished_ && pipeline_.is_mergeable());
  StateWriter out;
  out.count(records_);
  for (const auto& stage : phases_.front().stages) stage->write_state(out);
  phases_.front().collector->write_state(out);
  return std::string(out.result());
}

Result<void> PipelineExecutor::add_counts(const Counts& counts) {
  CHECK(!finished_);
  const Phase& first = phases_.front();
  StateReader in(counts.state);
  in.require(pipeline_.is_mergeable() && (first.stages.empty() || !counts.state.empty()));
  TRY(in.check());
  if (counts.state.empty()) {
    for (const auto& [group, records] : counts.records) records_ += records;
    TRY(first.collector->add_counts(counts));
  } else {
    records_ += in.count();
    for (const auto& stage : first.stages) stage->merge_state(in);
    TRY(first.collector->merge_state(in, counts));
    in.require(in.at_end());
    TRY(in.check());
  }
  // Merging a group takes about as long as matching this many bytes.
  constexpr std::size_t kGroupWork = 256;
  if (!may_continue(kGroupWork * (counts.records.size() + counts.state.size() / 16))) {
    return fail(Errc::kCancelled, "the pipeline was canceled");
  }
  return on_memory_ ? report_memory(0) : Result<void>();
}

Result<void> PipelineExecutor::finish() {
  CHECK(!finished_);
  finished_ = true;
  for (std::size_t index = 0; phases_[index].collector; ++index) {
    Collector& collector = *phases_[index].collector;
    while (true) {
      TRY_ASSIGN(row, pull(index));
      if (!row) break;
      TRY(collect(collector, *row));
    }
    collector.finish();
  }
  return {};
}

Result<std::optional<ReadRecord>> PipelineExecutor::next() {
  CHECK(finished_);
  return pull(phases_.size() - 1);
}

Result<std::optional<ReadRecord>> PipelineExecutor::pull(std::size_t index) {
  if (index == 0) return std::nullopt;
  Phase& phase = phases_[index];
  Collector& source = *phases_[index - 1].collector;
  while (!phase.is_done()) {
    std::optional<ReadRecord> row = source.next();
    if (!row) break;
    TRY_ASSIGN(passes, apply(phase, *row));
    if (passes) return row;
  }
  source.release();
  return std::nullopt;
}

PipelineReport PipelineExecutor::report() const {
  PipelineReport report;
  for (const Phase& phase : phases_) {
    for (const auto& stage : phase.stages) stage->add_to_report(report);
    if (phase.collector) phase.collector->add_to_report(report);
  }
  return report;
}

std::size_t PipelineExecutor::bytes() const {
  std::size_t bytes = 0;
  for (const Phase& phase : phases_) {
    for (const auto& stage : phase.stages) bytes += stage->bytes();
    if (phase.collector) bytes += phase.collector->bytes();
  }
  return bytes;
}

}  // namespace lignum::query
