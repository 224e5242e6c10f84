#include "storage/query/pipeline/edit_stages.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_origin.h"
#include "storage/parse/level_parser.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/decimal_sum.h"
#include "storage/query/exact_matching.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/mask.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/mapped_rows.h"
#include "storage/query/pipeline/math_expression.h"
#include "storage/query/pipeline/row_operator.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/statistic_format.h"
#include "storage/text/time_parser.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

// Unlike storage::read_time(), this does not use the local zone, which may differ among the nodes
// and the client that each process a part of the rows.
std::optional<WallTime> assigned_time(std::string_view text, TimeMs event_time) {
  std::optional<storage::ParsedTime> written = storage::leading_time(text);
  if (!written || written->length != text.size()) return storage::unix_time(text);
  if (!written->offset && written->zone.empty()) written->offset = 0;
  return storage::to_timestamp(*written, clamped_time(event_time));
}

// Runs `set`, `rename` or `math`. It computes the values of a whole block in advance, so that it
// reads only the columns that it names, and the report covers every row.
class AssigningMap final : public RecordMap {
 public:
  // `target` is part of `stage`.
  AssigningMap(const StageSpec& stage, std::vector<std::string> needed, const std::string& target)
      : RecordMap(stage, std::move(needed)),
        set_(std::get_if<SetSpec>(&stage.operation)),
        rename_(std::get_if<RenameSpec>(&stage.operation)),
        math_(std::get_if<MathSpec>(&stage.operation)),
        target_(target) {
    if (math_ != nullptr) total_.ignored.resize(math_->operands.size());
  }

  Result<SelectedRows> apply(RowBlock& block, Selection rows) override {
    rows_ = rows;
    pending_ = {};
    TRY_ASSIGN(values, compute(block));
    TRY_ASSIGN(valid, is_parsed() ? parse_attribute(block, values) : values);
    values_ = valid;
    return RecordMap::apply(block, rows);
  }

  Result<void> change(Row row, ReadRecord& record, Arena& arena) override {
    const RowText text = value(row);
    if (rename_ != nullptr)
      source_ = stage().is_in_rule ? name_in_record(rename_->source, record) : rename_->source;
    std::vector<FieldView> assigned;
    if (text && target_ == kTimeName) set_time(*text, record);
    if (text && (target_ != kTimeName || is_table())) assigned = new_fields(*text, record);
    // The old cell may not have the type of the column that replaces it.
    if (is_table() && set_ == nullptr) TRY(remove(target_, record, arena));
    if (rename_ != nullptr && (text || is_table())) TRY(remove(source_, record, arena));
    if (text && is_msg(target_)) {
      TRY_ASSIGN(line, line_with_message(record, *text, arena));
      assigned.front().value = line;
    }
    return assign(assigned, record, arena);
  }

  [[nodiscard]] bool affects(std::string_view name) const override {
    const auto covers = [name](std::string_view changed) {
      return is_inside(name, changed) || names_message(changed);
    };
    return name.starts_with(kLabelPrefix) || covers(target_) ||
           (rename_ != nullptr && covers(rename_->source));
  }
  [[nodiscard]] bool sets_time() const override { return target_ == kTimeName; }

  void commit() override {
    total_.unparsed += pending_.unparsed;
    total_.undefined += pending_.undefined;
    total_.has_rounded |= pending_.has_rounded;
    for (std::size_t i = 0; i < pending_.ignored.size(); ++i)
      total_.ignored[i].merge(pending_.ignored[i]);
  }
  void write_state(StateWriter& out) const override {
    RecordMap::write_state(out);
    out.count(total_.unparsed);
    out.count(total_.undefined);
    out.flag(total_.has_rounded);
    for (const IgnoredValues& each : total_.ignored) each.write_state(out);
  }
  void merge_state(StateReader& in) override {
    RecordMap::merge_state(in);
    total_.unparsed += in.count();
    total_.undefined += in.count();
    total_.has_rounded |= in.flag();
    for (IgnoredValues& each : total_.ignored) each.merge_state(in);
  }
  void add_to_report(PipelineReport& report) const override {
    const std::size_t missing = report.missing_fields.size();
    RecordMap::add_to_report(report);
    // A hint would displace the caller's better one about a misspelled name.
    if (report.missing_fields.size() > missing) return;
    if (total_.unparsed > 0) {
      report.hints.push_back(
          fmt::format("'{}' ignored the values that are not a level or a time ({})", stage().name,
                      grouped(total_.unparsed)));
    }
    for (std::size_t i = 0; i < total_.ignored.size(); ++i) {
      if (auto hint = total_.ignored[i].hint(math_->operands[i])) report.add_hint(*std::move(hint));
    }
    if (total_.has_rounded) report.add_hint("'math' rounds numbers with more than 15 digits");
    if (total_.undefined == 0) return;
    report.hints.push_back(
        fmt::format("'math' has no result for the rows that lack a number or divide by zero ({})",
                    grouped(total_.undefined)));
  }

 private:
  struct Tally {
    // The values that were not a level or a time.
    std::uint64_t unparsed = 0;
    // The rest is for `math`: the rows without a result, and what each operand has ignored.
    std::uint64_t undefined = 0;
    std::vector<IgnoredValues> ignored;
    bool has_rounded = false;
  };

  // Returns the values of the target without rebuilding records.
  class AssignedRows final : public MappedRows {
   public:
    AssignedRows(RowBlock& block, AssigningMap& map) : MappedRows(block, map), owner_(map) {}

   private:
    Result<Vector> changed_text(std::string_view name, Selection rows) override {
      // A name with a dot may also lead into the JSON of an earlier field.
      if (name != owner_.target_ || name.contains('.') || names_message(name) || owner_.is_parsed())
        return MappedRows::changed_text(name, rows);
      TRY_ASSIGN(values, make_vector(arena(), rows.size(),
                                     [&](std::size_t i) { return owner_.value(rows[i]); }));
      VectorUnion all(rows);
      all.insert(rows, values);
      TRY(all.add(all.absent(), [&](Selection part) { return input().text(name, part); }));
      return all.finish(arena());
    }

    const AssigningMap& owner_;
  };

  Result<std::unique_ptr<RowBlock>> wrap(RowBlock& block, Selection /*rows*/) override {
    return std::make_unique<AssignedRows>(block, *this);
  }

  [[nodiscard]] bool is_table() const { return !stage().input.empty(); }
  [[nodiscard]] bool is_parsed() const {
    return target_ == kTimeName || (target_ == kLevelName && !is_table());
  }
  [[nodiscard]] RowText value(Row row) const {
    return values_[static_cast<std::size_t>(std::ranges::lower_bound(rows_, row) - rows_.begin())];
  }

  // A row without a value is not assigned.
  Result<Vector> compute(RowBlock& block) {
    if (rename_ != nullptr) return reader().text(block, 0, rows_);
    if (math_ != nullptr) return calculate(block);
    const auto& condition = set_->condition;
    TRY_ASSIGN(chosen, condition ? reader().filter(block, *condition, rows_) : rows_);
    const std::vector<bool> is_chosen = row_flags(rows_, chosen);
    return make_vector(block.arena(), rows_.size(), [&](std::size_t i) {
      return is_chosen[i] ? RowText(set_->value) : std::nullopt;
    });
  }

  Result<Vector> calculate(RowBlock& block) {
    const auto is_long = [](double number) { return std::abs(number) >= kWholeMax; };
    std::vector<NumberVector> operands;
    for (std::size_t i = 0; i < math_->operands.size(); ++i) {
      TRY_ASSIGN(numbers, reader().numbers(block, i, rows_, math_->operands[i]));
      TRY_ASSIGN(ignored, IgnoredValues::find(reader(), block, i, rows_, numbers));
      operands.push_back(numbers);
      pending_.ignored.push_back(ignored);
      pending_.has_rounded |= std::ranges::any_of(numbers.values, is_long);
    }
    TRY(check_work(rows_.size() * math_->steps.size() * sizeof(double)));
    return make_vector(block.arena(), rows_.size(), [&](std::size_t i) -> Result<RowText> {
      if (const std::optional<double> result = evaluate_math(*math_, operands, i)) {
        pending_.has_rounded |= is_long(*result);
        return block.arena().copy(statistic_json(printed_result(*result)));
      }
      ++pending_.undefined;
      return std::nullopt;
    });
  }

  Result<Vector> parse_attribute(RowBlock& block, const Vector& values) {
    TRY_ASSIGN(times, block.times(rows_));
    return make_vector(block.arena(), rows_.size(), [&](std::size_t i) -> Result<RowText> {
      const RowText text = values[i];
      if (!text) return std::nullopt;
      if (const auto parsed = attribute_text(target_, *text, times[i]))
        return block.arena().copy(*parsed);
      ++pending_.unparsed;
      return std::nullopt;
    });
  }

  static void set_time(std::string_view text, ReadRecord& record) {
    const std::optional<WallTime> time = assigned_time(text, record.event_time);
    if (!time) return;
    record.event_time = to_millis(*time);
    record.event_nanos.reset();
    if (const std::int64_t micros = to_micros(*time) % 1'000; micros > 0)
      record.event_nanos = static_cast<std::uint32_t>(micros * 1'000);
  }

  // `text` is only the first value of a name. A renamed field keeps all, or an ingest rule would
  // lose the others.
  [[nodiscard]] std::vector<FieldView> new_fields(std::string_view text,
                                                  const ReadRecord& record) const {
    std::vector<FieldView> fields;
    for (const FieldView& field : record.fields) {
      if (rename_ != nullptr && field.name == source_ && !is_parsed())
        fields.push_back({.name = target_, .value = field.value, .null_value = field.null_value});
    }
    // The message and the key come before the fields of the same name.
    if (fields.empty() || fields.front().value != text)
      fields.insert(fields.begin(), {.name = target_, .value = text});
    return fields;
  }

  static Result<void> remove(std::string_view name, ReadRecord& record, Arena& arena) {
    TRY_ASSIGN(fields, arena.allocate<FieldView>(record.fields.size()));
    record.fields = {
        fields.begin(),
        std::ranges::remove_copy(record.fields, fields.begin(), name, &FieldView::name).out};
    if (name == kLineName) record.value = {};
    if (is_msg(name)) {
      TRY_ASSIGN(line, line_with_message(record, "", arena));
      record.value = std::as_bytes(std::span(line));
    }
    if (name == "key") record.key.reset();
    if (name == kLevelName) record.level.reset();
    return check_work(fields.size_bytes());
  }

  // Exactly one of these is not null.
  const SetSpec* const set_;
  const RenameSpec* const rename_;
  const MathSpec* const math_;
  const std::string& target_;
  // The field that the running change() renames.
  std::string source_;
  Tally total_;
  // These describe the last apply().
  Selection rows_;
  Vector values_;
  Tally pending_;
};

class MaskMap final : public RecordMap {
 public:
  MaskMap(const StageSpec& stage, const MaskSpec& spec)
      : RecordMap(stage, {}),
        mask_(spec.mask->with_check(std::bind_front(&MaskMap::may_search, this))) {}

  [[nodiscard]] bool affects(std::string_view /*name*/) const override { return true; }

  Result<void> change(Row /*row*/, ReadRecord& record, Arena& arena) override {
    arena_ = &arena;
    status_ = {};
    TRY_ASSIGN(fields, arena.allocate<FieldView>(record.fields.size()));
    std::ranges::transform(record.fields, fields.begin(),
                           std::bind_front(&MaskMap::masked_field, this));
    record.fields = fields;
    // An input may have made a member such as `body` the message before any rule could see it.
    // Patterns do not see its usual names, or age=(\S+) would hide every message.
    const std::string_view member = RecordOrigin::decode(record.origin).message;
    record.value =
        masked_bytes(stage().name == "mask" && is_msg(member) ? "" : member, record.value);
    if (record.key) record.key = masked_bytes({}, *record.key);
    // After a refused search, the record may still contain the secret.
    TRY(status_);
    return check_work(0);
  }

 private:
  bool may_search(const re2::RE2* pattern, std::size_t text_bytes, std::size_t memory) {
    if (status_) status_ = arena_->reserve(memory);
    return status_ && (pattern == nullptr || may_capture(*pattern, text_bytes));
  }

  std::string_view keep(std::string_view text, const std::string& masked) {
    if (masked == text) return text;
    const Result<std::string_view> copy = arena_->copy(masked);
    if (!copy) status_ = std::unexpected(copy.error());
    return copy.value_or("");
  }

  Bytes masked_bytes(std::string_view name, Bytes bytes) {
    const std::string_view text = as_text(bytes);
    if (text.empty()) return bytes;
    return std::as_bytes(std::span(keep(text, mask_.field(name, text))));
  }

  FieldView masked_field(FieldView field) {
    // The names and the types of a table's columns are fixed.
    const Columns& columns = stage().input;
    const auto column = std::ranges::find(columns, field.name, &Column::name);
    if (column != columns.end() && column->type != Column::Type::kText) return field;
    field.value = keep(field.value, mask_.field(field.name, field.value));
    if (columns.empty()) field.name = keep(field.name, mask_.text(field.name));
    return field;
  }

  const Mask mask_;
  // These belong to the running change().
  Arena* arena_ = nullptr;
  Result<void> status_;
};

}  // namespace

std::optional<std::string> attribute_text(std::string_view target, std::string_view text,
                                          TimeMs event_time) {
  if (target == kLevelName) {
    return std::optional<std::string>(storage::level_from_word(text).transform(level_name));
  }
  const std::optional<WallTime> time = assigned_time(text, event_time);
  if (!time || !has_rfc3339(to_millis(*time))) return std::nullopt;
  return rfc3339(*time, Zone::kUtc);
}

std::unique_ptr<RowOperator> make_edit_stage(const StageSpec& stage) {
  const StageSpec::Operation& operation = stage.operation;
  if (const auto* set = std::get_if<SetSpec>(&operation))
    return std::make_unique<AssigningMap>(stage, queried_names(set->condition), set->target);
  if (const auto* rename = std::get_if<RenameSpec>(&operation))
    return std::make_unique<AssigningMap>(stage, std::vector{rename->source}, rename->target);
  if (const auto* math = std::get_if<MathSpec>(&operation)) {
    std::vector<std::string> names(math->operands.size());
    std::ranges::transform(math->operands, names.begin(), &Operand::field);
    return std::make_unique<AssigningMap>(stage, std::move(names), math->target);
  }
  return std::make_unique<MaskMap>(stage, std::get<MaskSpec>(operation));
}

}  // namespace lignum::query
