#pragma once

// Runs pipelines on records in memory, and returns their rows as text.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/count_types.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum::query {

struct TestRecord {
  std::string message;
  std::vector<std::pair<std::string, std::string>> fields = {};
  std::optional<Level> level = std::nullopt;
  TimeMs time = 0;

  // The result points into this object and into `storage`.
  ReadRecord view(std::uint64_t offset, std::vector<FieldView>& storage) const {
    storage.clear();
    for (const auto& [name, value] : fields) storage.push_back({.name = name, .value = value});
    ReadRecord record;
    record.stream = "app";
    record.offset = Offset(offset);
    record.event_time = time;
    record.value = std::as_bytes(std::span(message));
    record.level = level;
    record.fields = storage;
    return record;
  }
};

// A table row is "web1|7|-", where "-" is an absent cell. A record is "[warn] message a=1 b=2".
inline std::string row_text(const Columns& columns, const ReadRecord& row) {
  std::vector<std::string_view> cells;
  for (const Column& column : columns) cells.push_back(cell_of(column.name, row).value_or("-"));
  if (!columns.empty()) return fmt::format("{}", fmt::join(cells, "|"));
  std::string text = row.level ? fmt::format("[{}] ", level_name(*row.level)) : "";
  text.append(reinterpret_cast<const char*>(row.value.data()), row.value.size());
  for (const FieldView& field : row.fields) text += fmt::format(" {}={}", field.name, field.value);
  return text;
}

struct PipelineResult {
  std::vector<std::string> rows;
  PipelineReport report;
  // The most memory that one executor reported.
  std::size_t bytes = 0;
};

// How the states of several executors are combined.
enum class Transfer : std::uint8_t { kMerge, kEncode };

// Deals the records out to `parts` executors in turn, and merges these.
inline Result<PipelineResult> run_pipeline(std::string_view text,
                                           const std::vector<TestRecord>& records,
                                           const PipelineOptions& options = {},
                                           std::size_t parts = 1,
                                           Transfer transfer = Transfer::kMerge) {
  TRY_ASSIGN(pipeline, Pipeline::parse(text));
  std::deque<PipelineExecutor> executors;
  for (std::size_t i = 0; i < parts; ++i) executors.emplace_back(pipeline, options);
  PipelineExecutor& last = executors.back();
  PipelineResult result;
  std::vector<FieldView> storage;
  for (std::size_t i = 0; i < records.size() && last.needs_input(); ++i) {
    const ReadRecord record = records[i].view(i, storage);
    if (!pipeline.filter().matches(record)) continue;
    TRY_ASSIGN(row, executors[i % parts].add(record));
    if (row) result.rows.push_back(row_text(pipeline.columns(), *row));
    result.bytes = std::max(result.bytes, executors[i % parts].bytes());
  }
  for (std::size_t i = 0; i + 1 < parts; ++i) {
    Counts encoded;
    if (transfer == Transfer::kEncode) encoded.state = executors[i].encode_state();
    TRY(transfer == Transfer::kEncode ? last.add_counts(encoded) : last.merge(executors[i]));
  }
  result.bytes = std::max(result.bytes, last.bytes());
  TRY(last.finish());
  while (true) {
    TRY_ASSIGN(row, last.next());
    if (!row) break;
    result.rows.push_back(row_text(pipeline.columns(), *row));
  }
  result.report = last.report();
  return result;
}

// Returns the rows, or else the error message as the only row.
inline std::vector<std::string> rows_of(std::string_view text,
                                        const std::vector<TestRecord>& records) {
  const auto result = run_pipeline(text, records);
  return result ? result->rows : std::vector{result.error().message()};
}

}  // namespace lignum::query
