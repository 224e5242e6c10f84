#include "storage/query/pipeline/row_operator.h"
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/condition.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/pipeline/edit_stages.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/mapped_rows.h"
#include "storage/query/pipeline/parser_map.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"

namespace lignum::query {

namespace {

class WhereOperator final : public RowOperator {
 public:
  WhereOperator(const StageSpec& spec, const Query& query)
      : RowOperator(spec, queried_names(query)), query_(query) {}

  Result<SelectedRows> apply(RowBlock& block, Selection rows) override {
    TRY_ASSIGN(found, reader().filter(block, query_, rows));
    return SelectedRows{.block = &block, .rows = found};
  }

 private:
  const Query& query_;
};

class KeepFieldsOperator final : public RowOperator {
 public:
  explicit KeepFieldsOperator(const StageSpec& spec) : RowOperator(spec, names_in(spec.output)) {}

  Result<SelectedRows> apply(RowBlock& block, Selection rows) override {
    const std::size_t width = reader().names().size();
    if (auto* const records = dynamic_cast<RecordRows*>(&block)) {
      for (const std::string& name : reader().names()) records->expect(name);
    }
    TRY_ASSIGN(columns, block.arena().allocate<Vector>(width));
    for (std::size_t column = 0; column < width; ++column) {
      TRY_ASSIGN(values, reader().text(block, column, rows));
      columns[column] = values;
    }
    TRY_ASSIGN(streams, block.streams(rows));
    TRY_ASSIGN(positions, block.positions(rows));
    TRY_ASSIGN(times, block.times(rows));
    TRY_ASSIGN(cells, block.arena().allocate<FieldView>(rows.size() * width));
    RecordRows& table = new_output(block.arena());
    for (std::size_t i = 0; i < rows.size(); ++i) {
      ReadRecord row{.stream = streams[i].value_or(""),
                     .stream_id = positions[i].stream_id,
                     .shard = positions[i].shard,
                     .offset = positions[i].offset,
                     .append_time = positions[i].append_time,
                     .event_time = times[i]};
      std::size_t present = 0;
      for (std::size_t column = 0; column < width; ++column) {
        if (const RowText cell = columns[column][i])
          cells[present++] = {.name = reader().names()[column], .value = *cell};
      }
      row.fields = cells.first(present);
      row.level = cell_of(kLevelName, row).and_then(level_from_name);
      cells = cells.subspan(present);
      TRY(table.adopt(row));
    }
    return SelectedRows{.block = &table, .rows = table.rows()};
  }

 private:
  static std::vector<std::string> names_in(const Columns& columns) {
    std::vector<std::string> names;
    std::ranges::transform(columns, std::back_inserter(names), &Column::name);
    return names;
  }
};

class DropFieldsMap final : public RecordMap {
 public:
  DropFieldsMap(const StageSpec& spec, const DropFieldsSpec& dropped)
      : RecordMap(spec, {}), spec_(dropped) {}

  [[nodiscard]] bool affects(std::string_view name) const override {
    for (std::size_t dot = name.find('.'); dot != std::string_view::npos;
         dot = name.find('.', dot + 1)) {
      if (drops(name.substr(0, dot))) return true;
    }
    return drops_message_ || drops(name) || name.starts_with(kLabelPrefix);
  }

  Result<void> change(Row /*row*/, ReadRecord& record, Arena& arena) override {
    TRY(check_work(record.fields.size_bytes() * spec_.names.size()));
    TRY_ASSIGN(fields, arena.allocate<FieldView>(record.fields.size()));
    const auto stays = [this](const FieldView& field) {
      return !drops(field.name) && !(stage().is_in_rule && drops(label_name(field.name)));
    };
    record.fields = {fields.begin(),
                     std::ranges::copy_if(record.fields, fields.begin(), stays).out};
    if (drops_line_) record.value = {};
    if (drops_message_) {
      TRY_ASSIGN(line, line_with_message(record, "", arena));
      record.value = std::as_bytes(std::span(line));
    }
    if (drops_key_) record.key.reset();
    if (drops_level_) record.level.reset();
    return {};
  }

 private:
  [[nodiscard]] bool drops(std::string_view name) const {
    return std::ranges::any_of(spec_.names,
                               [name](const Condition& dropped) { return dropped.holds(name); });
  }

  const DropFieldsSpec& spec_;
  const bool drops_message_ = drops("msg") || drops("message");
  // `-*` leaves nothing, whereas `-_*` is meant for fields such as those of journald.
  const bool drops_line_ = drops_message_ && drops(kLineName);
  const bool drops_key_ = drops("key");
  const bool drops_level_ = drops(kLevelName);
};

class LimitOperator final : public RowOperator {
 public:
  LimitOperator(const StageSpec& spec, std::uint64_t rows)
      : RowOperator(spec, {}), remaining_(rows) {}

  // A pipeline with a `limit` before its first collector is not a Sink, so no row comes twice.
  Result<SelectedRows> apply(RowBlock& block, Selection rows) override {
    rows = rows.first(std::min<std::uint64_t>(rows.size(), remaining_));
    remaining_ -= rows.size();
    return SelectedRows{.block = &block, .rows = rows};
  }

  [[nodiscard]] std::uint64_t rows_wanted() const override { return remaining_; }

 private:
  std::uint64_t remaining_;
};

}  // namespace

RecordRows& RowOperator::new_output(Arena& arena) {
  if (!output_ || &output_->arena() != &arena) {
    return output_.emplace(
        arena, stage_.output.empty() ? RecordRows::Kind::kRecords : RecordRows::Kind::kTable);
  }
  output_->clear();
  return *output_;
}

void RowOperator::add_to_report(PipelineReport& report) const {
  std::ranges::move(reader_.missing(), std::back_inserter(report.missing_fields));
}

std::unique_ptr<RowOperator> make_row_operator(const StageSpec& stage) {
  CHECK(!stage.collects());
  const StageSpec::Operation& operation = stage.operation;
  if (const auto* parse = std::get_if<ParseSpec>(&operation)) {
    return std::make_unique<ParserMap>(stage, *parse);
  }
  if (const auto* where = std::get_if<WhereSpec>(&operation)) {
    return std::make_unique<WhereOperator>(stage, where->query);
  }
  if (const auto* drop = std::get_if<DropFieldsSpec>(&operation)) {
    return std::make_unique<DropFieldsMap>(stage, *drop);
  }
  if (const auto* limit = std::get_if<LimitSpec>(&operation)) {
    return std::make_unique<LimitOperator>(stage, limit->rows);
  }
  if (std::holds_alternative<KeepFieldsSpec>(operation)) {
    return std::make_unique<KeepFieldsOperator>(stage);
  }
  return make_edit_stage(stage);
}

}  // namespace lignum::query
