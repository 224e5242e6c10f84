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
#include "storage/parse/json_members.h"
#include "storage/parse/level_parser.h"
#include "storage/parse/mask.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/decimal_sum.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/loki_field_names.h"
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

// A stage that computes a value for each of its targets. It does so for a whole block in advance,
// so that it reads only the columns that it names, and the report covers every row.
class AssigningMap : public RecordMap {
 public:
  Result<SelectedRows> apply(RowBlock& block, Selection rows) final {
    rows_ = rows;
    pending_unparsed_ = 0;
    TRY_ASSIGN(values, compute(block, rows));
    values_ = std::move(values);
    for (std::size_t target = 0; target < targets_.size(); ++target) {
      if (is_parsed(targets_[target])) TRY(parse_attribute(block, target));
    }
    return RecordMap::apply(block, rows);
  }

  Result<void> change(Row row, ReadRecord& record, Arena& arena) final {
    TRY(check_work(targets_.size() * record.fields.size_bytes()));
    std::vector<FieldView> assigned;
    std::vector<std::string_view> removed;
    for (std::size_t target = 0; target < targets_.size(); ++target) {
      const std::string& name = targets_[target];
      const RowText text = value(target, row);
      // The old cell may not have the type of the column that replaces it.
      if (is_table() && !std::holds_alternative<SetSpec>(stage().operation))
        removed.push_back(name);
      if (!sources_.empty() && (text || is_table())) removed.push_back(sources_[target]);
      if (!text) continue;
      if (name == kTimeName) set_time(*text, record);
      if (name != kTimeName || is_table()) add_assigned(target, *text, record, assigned);
    }
    TRY(remove(removed, record, arena));
    return assign(assigned, record, arena);
  }

  [[nodiscard]] bool affects(std::string_view name) const final {
    const auto covers = [name](std::string_view changed) {
      return is_inside(name, changed) || names_message(changed);
    };
    return name.starts_with(kLabelPrefix) || std::ranges::any_of(targets_, covers) ||
           std::ranges::any_of(sources_, covers);
  }
  [[nodiscard]] bool sets_time() const final { return std::ranges::count(targets_, kTimeName) > 0; }

  void commit() override { unparsed_ += pending_unparsed_; }
  void write_state(StateWriter& out) const override {
    RecordMap::write_state(out);
    out.count(unparsed_);
  }
  void merge_state(StateReader& in) override {
    RecordMap::merge_state(in);
    unparsed_ += in.count();
  }
  void add_to_report(PipelineReport& report) const override {
    RecordMap::add_to_report(report);
    if (unparsed_ == 0) return;
    report.hints.push_back(
        fmt::format("'{}' ignored the values that are not a level or a time ({})", stage().name,
                    grouped(unparsed_)));
  }

 protected:
  using Names = std::span<const std::string>;

  // `sources` is empty, or has the field that each target replaces. Both are part of the spec.
  AssigningMap(const StageSpec& stage, std::vector<std::string> needed, Names targets,
               Names sources = {})
      : RecordMap(stage, std::move(needed)), targets_(targets), sources_(sources) {}

 private:
  // Returns the values of a target without rebuilding records.
  class AssignedRows final : public MappedRows {
   public:
    AssignedRows(RowBlock& block, AssigningMap& map) : MappedRows(block, map), owner_(map) {}

   private:
    Result<Vector> changed_text(std::string_view name, Selection rows) override {
      const Names names = owner_.targets_;
      const auto target = static_cast<std::size_t>(std::ranges::find(names, name) - names.begin());
      // A name with a dot may also lead into the JSON of an earlier field.
      if (target == names.size() || name.contains('.') || names_message(name) ||
          owner_.is_parsed(name))
        return MappedRows::changed_text(name, rows);
      TRY_ASSIGN(values, make_vector(arena(), rows.size(),
                                     [&](std::size_t i) { return owner_.value(target, rows[i]); }));
      VectorUnion all(rows);
      all.insert(rows, values);
      // A row without a value is unchanged, unless there is another target.
      TRY(all.add(all.absent(), [&](Selection part) {
        return names.size() == 1 ? input().text(name, part) : MappedRows::changed_text(name, part);
      }));
      return all.finish(arena());
    }

    const AssigningMap& owner_;
  };

  // Returns one vector for each target. A row without a value is not assigned.
  [[nodiscard]] virtual Result<std::vector<Vector>> compute(RowBlock& block, Selection rows) = 0;

  Result<std::unique_ptr<RowBlock>> wrap(RowBlock& block, Selection /*rows*/) final {
    return std::make_unique<AssignedRows>(block, *this);
  }

  [[nodiscard]] bool is_table() const { return !stage().input.empty(); }
  [[nodiscard]] bool is_parsed(std::string_view name) const {
    return name == kTimeName || (name == kLevelName && !is_table());
  }
  [[nodiscard]] RowText value(std::size_t target, Row row) const {
    return values_[target]
                  [static_cast<std::size_t>(std::ranges::lower_bound(rows_, row) - rows_.begin())];
  }

  Result<void> parse_attribute(RowBlock& block, std::size_t target) {
    TRY_ASSIGN(times, block.times(rows_));
    const auto parse = [&](std::size_t i) -> Result<RowText> {
      const RowText text = values_[target][i];
      if (!text) return std::nullopt;
      if (const auto parsed = attribute_text(targets_[target], *text, times[i]))
        return block.arena().copy(*parsed);
      ++pending_unparsed_;
      return std::nullopt;
    };
    TRY_ASSIGN(parsed, make_vector(block.arena(), rows_.size(), parse));
    values_[target] = parsed;
    return {};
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
  // lose the others, such as the elements of an array after `json`.
  void add_assigned(std::size_t target, std::string_view text, const ReadRecord& record,
                    std::vector<FieldView>& assigned) const {
    const std::string& name = targets_[target];
    const bool moves = !sources_.empty() && !is_parsed(name);
    const RowText stored = moves ? cell_of(sources_[target], record) : std::nullopt;
    // The message and the key come before the fields of the same name.
    if (stored != text) assigned.push_back({.name = name, .value = text});
    for (const FieldView& field : record.fields) {
      if (stored && field.name == sources_[target])
        assigned.push_back({.name = name, .value = field.value, .null_value = field.null_value});
    }
  }

  static Result<void> remove(std::span<const std::string_view> names, ReadRecord& record,
                             Arena& arena) {
    if (names.empty()) return {};
    const auto has = [names](std::string_view name) { return std::ranges::count(names, name) > 0; };
    TRY_ASSIGN(fields, arena.allocate<FieldView>(record.fields.size()));
    record.fields = {
        fields.begin(),
        std::ranges::remove_copy_if(record.fields, fields.begin(), has, &FieldView::name).out};
    if (std::ranges::any_of(names, names_message)) record.value = {};
    if (has("key")) record.key.reset();
    if (has(kLevelName)) record.level.reset();
    return {};
  }

  const Names targets_;
  const Names sources_;
  // These describe the last apply().
  Selection rows_;
  std::vector<Vector> values_;
  std::uint64_t pending_unparsed_ = 0;
  std::uint64_t unparsed_ = 0;
};

class SetMap final : public AssigningMap {
 public:
  SetMap(const StageSpec& stage, const SetSpec& spec)
      : AssigningMap(stage, queried_names(spec.condition), spec.targets), spec_(spec) {}

 private:
  Result<std::vector<Vector>> compute(RowBlock& block, Selection rows) override {
    TRY_ASSIGN(chosen, spec_.condition ? reader().filter(block, *spec_.condition, rows) : rows);
    const std::vector<bool> is_chosen = row_flags(rows, chosen);
    std::vector<Vector> all;
    for (const std::string& text : spec_.values) {
      TRY_ASSIGN(values, make_vector(block.arena(), rows.size(), [&](std::size_t i) {
                   return is_chosen[i] ? RowText(text) : std::nullopt;
                 }));
      all.push_back(values);
    }
    return all;
  }

  const SetSpec& spec_;
};

class RenameMap final : public AssigningMap {
 public:
  RenameMap(const StageSpec& stage, const RenameSpec& spec)
      : AssigningMap(stage, spec.sources, spec.targets, spec.sources) {}

 private:
  Result<std::vector<Vector>> compute(RowBlock& block, Selection rows) override {
    std::vector<Vector> all;
    for (std::size_t i = 0; i < reader().names().size(); ++i) {
      TRY_ASSIGN(values, reader().text(block, i, rows));
      all.push_back(values);
    }
    return all;
  }
};

class MathMap final : public AssigningMap {
 public:
  MathMap(const StageSpec& stage, const MathSpec& spec)
      : AssigningMap(stage, names_in(spec), {&spec.target, 1}), spec_(spec) {
    total_.ignored.resize(spec.operands.size());
  }

  void commit() override {
    AssigningMap::commit();
    total_.undefined += pending_.undefined;
    total_.has_rounded = total_.has_rounded || pending_.has_rounded;
    for (std::size_t i = 0; i < pending_.ignored.size(); ++i)
      total_.ignored[i].merge(pending_.ignored[i]);
  }
  void write_state(StateWriter& out) const override {
    AssigningMap::write_state(out);
    out.count(total_.undefined);
    out.flag(total_.has_rounded);
    for (const IgnoredValues& each : total_.ignored) each.write_state(out);
  }
  void merge_state(StateReader& in) override {
    AssigningMap::merge_state(in);
    total_.undefined += in.count();
    if (in.flag()) total_.has_rounded = true;
    for (IgnoredValues& each : total_.ignored) each.merge_state(in);
  }
  void add_to_report(PipelineReport& report) const override {
    const std::size_t missing = report.missing_fields.size();
    AssigningMap::add_to_report(report);
    // A hint would displace the caller's better one about a misspelled name.
    if (report.missing_fields.size() > missing) return;
    for (std::size_t i = 0; i < total_.ignored.size(); ++i) {
      if (auto hint = total_.ignored[i].hint(spec_.operands[i])) report.add_hint(*std::move(hint));
    }
    if (total_.has_rounded) report.add_hint("'math' rounds numbers with more than 15 digits");
    if (total_.undefined == 0) return;
    report.hints.push_back(
        fmt::format("'math' has no result for the rows that lack a number or divide by zero ({})",
                    grouped(total_.undefined)));
  }

 private:
  struct Tally {
    // The rows without a result.
    std::uint64_t undefined = 0;
    bool has_rounded = false;
    // By operand.
    std::vector<IgnoredValues> ignored;
  };

  static std::vector<std::string> names_in(const MathSpec& spec) {
    std::vector<std::string> names(spec.operands.size());
    std::ranges::transform(spec.operands, names.begin(), &Operand::field);
    return names;
  }

  Result<std::vector<Vector>> compute(RowBlock& block, Selection rows) override {
    const auto is_long = [](double number) { return std::abs(number) >= kWholeMax; };
    pending_ = {};
    std::vector<NumberVector> operands;
    for (std::size_t i = 0; i < spec_.operands.size(); ++i) {
      TRY_ASSIGN(numbers, reader().numbers(block, i, rows, spec_.operands[i]));
      TRY_ASSIGN(ignored, IgnoredValues::find(reader(), block, i, rows, numbers));
      operands.push_back(numbers);
      pending_.ignored.push_back(ignored);
      pending_.has_rounded |= std::ranges::any_of(numbers.values, is_long);
    }
    TRY(check_work(rows.size() * spec_.steps.size() * sizeof(double)));
    const auto result_of = [&](std::size_t i) -> Result<RowText> {
      if (const std::optional<double> result = evaluate_math(spec_, operands, i)) {
        pending_.has_rounded |= is_long(*result);
        return block.arena().copy(statistic_json(printed_result(*result)));
      }
      ++pending_.undefined;
      return std::nullopt;
    };
    TRY_ASSIGN(results, make_vector(block.arena(), rows.size(), result_of));
    return std::vector{results};
  }

  const MathSpec& spec_;
  Tally total_;
  // Describes the last apply().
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
    record.value = masked_bytes(record.value);
    if (record.key) record.key = masked_bytes(*record.key);
    // After a refused search, the record may still contain the secret.
    TRY(status_);
    return check_work(0);
  }

 private:
  bool may_search(const re2::RE2& pattern, std::size_t text_bytes, std::size_t memory) {
    if (status_) status_ = arena_->reserve(memory);
    return status_ && may_capture(pattern, text_bytes);
  }

  std::string_view keep(std::string_view text, const std::string& masked) {
    if (masked == text) return text;
    const Result<std::string_view> copy = arena_->copy(masked);
    if (!copy) status_ = std::unexpected(copy.error());
    return copy.value_or("");
  }

  Bytes masked_bytes(Bytes bytes) {
    const std::string_view text(reinterpret_cast<const char*>(bytes.data()), bytes.size());
    if (text.empty()) return bytes;
    return std::as_bytes(std::span(keep(text, mask_.json(text))));
  }

  FieldView masked_field(FieldView field) {
    // The names and the types of a table's columns are fixed.
    const Columns& columns = stage().input;
    const auto column = std::ranges::find(columns, field.name, &Column::name);
    if (column != columns.end() && column->type != Column::Type::kText) return field;
    const std::string_view text = field.value;
    const bool is_object = text.starts_with('{') && storage::check_object(text, {});
    field.value = keep(text, is_object ? mask_.json(text) : mask_.field(field.name, text));
    // A truncated object has members too.
    if (!is_object && text.starts_with('{'))
      field.value = keep(field.value, mask_.json(field.value));
    if (columns.empty()) field.name = keep(field.name, mask_.text(field.name));
    return field;
  }

  const storage::Mask mask_;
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
    return std::make_unique<SetMap>(stage, *set);
  if (const auto* rename = std::get_if<RenameSpec>(&operation))
    return std::make_unique<RenameMap>(stage, *rename);
  if (const auto* math = std::get_if<MathSpec>(&operation))
    return std::make_unique<MathMap>(stage, *math);
  return std::make_unique<MaskMap>(stage, std::get<MaskSpec>(operation));
}

}  // namespace lignum::query
