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
#include "storage/query/exec/stage_names.h"
#include "storage/query/pipeline/executor.h"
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
  // The most memory that the client reported.
  std::size_t bytes = 0;
};

// Adds the collected rows and the report to `result`.
inline Result<PipelineResult> finish_pipeline(PipelineExecutor& executor,
                                              PipelineResult result = {}) {
  TRY(executor.flush());
  result.bytes = std::max(result.bytes, executor.bytes());
  TRY(executor.finish());
  while (true) {
    TRY_ASSIGN(row, executor.next());
    if (!row) break;
    result.rows.push_back(row_text(executor.pipeline().columns(), *row));
  }
  result.report = executor.report();
  return result;
}

// Deals the records out to `parts` executors in turn. The last is the client, which has the budget
// of `options` and merges the exact states of the others.
inline Result<PipelineResult> run_pipeline(std::string_view text,
                                           const std::vector<TestRecord>& records,
                                           const PipelineOptions& options = {},
                                           std::size_t parts = 1) {
  TRY_ASSIGN(pipeline, Pipeline::parse(text));
  std::deque<PipelineExecutor> executors;
  for (std::size_t i = 1; i < parts; ++i)
    executors.emplace_back(pipeline, PipelineOptions{.zone = options.zone});
  PipelineExecutor& last = executors.emplace_back(pipeline, options);
  PipelineResult result;
  std::vector<FieldView> storage;
  for (std::size_t i = 0; i < records.size() && last.needs_input(); ++i) {
    const ReadRecord record = records[i].view(i, storage);
    if (!pipeline.filter().matches(record)) continue;
    TRY_ASSIGN(row, executors[i % parts].add(record));
    if (row) result.rows.push_back(row_text(pipeline.columns(), *row));
    result.bytes = std::max(result.bytes, last.bytes());
  }
  for (std::size_t i = 0; i + 1 < parts; ++i) {
    TRY(executors[i].flush());
    TRY(last.add_counts(executors[i].state()));
  }
  return finish_pipeline(last, std::move(result));
}

// Returns the rows, or else the error message as the only row.
inline std::vector<std::string> rows_of(std::string_view text,
                                        const std::vector<TestRecord>& records) {
  const auto result = run_pipeline(text, records);
  return result ? result->rows : std::vector{result.error().message()};
}

}  // namespace lignum::query
