// The stages of a pipeline that process one row at a time: extract, regexp, json, logfmt, where,
// fields and limit.

#include <fmt/format.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>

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
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/parse/line_parser.h"
#include "storage/query/capture_pattern.h"
#include "storage/query/condition.h"
#include "storage/query/logfmt.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/pipeline/state_codec.h"
#include "storage/query/query.h"
#include "storage/query/unicode.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

// An estimate of the memory that the cells own.
std::size_t heap_bytes(const Cells& cells) {
  constexpr std::size_t kAllocationBytes = 16;
  std::size_t bytes = kAllocationBytes + cells.capacity() * sizeof(Cells::value_type);
  for (const auto& cell : cells) {
    if (cell && cell->size() > std::string().capacity()) bytes += kAllocationBytes + cell->size();
  }
  return bytes;
}

bool names_message(std::string_view name) { return name == "msg" || name == "message"; }

class ParseStage final : public RowStage {
 public:
  // Limit for the fields that one stage sets in one row. Nested JSON repeats its names in every
  // field, so they can be far larger than the text.
  static constexpr std::size_t kExtractedBytesMax = std::size_t{4} << 20;

  explicit ParseStage(const StageSpec& stage)
      : stage_(stage),
        spec_(std::get<ParseSpec>(stage.operation)),
        source_({spec_.source}, stage.input) {}

  bool apply(ReadRecord& row) override {
    std::optional<std::string> text = std::move(source_.read(row).front());
    has_source_ = text.has_value();
    if (!text) return true;
    if (storage::may_have_colors(*text)) text = storage::without_colors(*text);
    found_.clear();
    found_bytes_ = 0;
    std::visit([&](const auto& format) { parse(format, *text); }, spec_.format);
    count_repeats(1);
    if (!found_.empty()) assign(row);
    return true;
  }

  void count_repeats(std::uint64_t times) override {
    if (!has_source_) return;
    rows_ += times;
    if (found_bytes_ > kExtractedBytesMax) truncated_rows_ += times;
    if (!found_.empty()) matched_rows_ += times;
  }

  [[nodiscard]] std::size_t bytes() const override {
    return std::min(found_bytes_, kExtractedBytesMax) + found_.capacity() * sizeof(Found) +
           fields_.capacity() * sizeof(FieldView);
  }

  void merge(const RowStage& other) override {
    const auto& same = dynamic_cast<const ParseStage&>(other);
    source_.merge(same.source_);
    rows_ += same.rows_;
    matched_rows_ += same.matched_rows_;
    truncated_rows_ += same.truncated_rows_;
  }

  void write_state(StateWriter& out) const override {
    source_.write_state(out);
    for (const std::uint64_t rows : {rows_, matched_rows_, truncated_rows_}) out.count(rows);
  }

  void merge_state(StateReader& in) override {
    source_.merge_state(in);
    for (std::uint64_t* const rows : {&rows_, &matched_rows_, &truncated_rows_})
      *rows += in.count();
  }

  void add_to_report(PipelineReport& report) const override {
    std::ranges::move(source_.missing(), std::back_inserter(report.missing_fields));
    if (truncated_rows_ > 0) {
      report.warnings.push_back(
          fmt::format("truncated: '{}' sets at most {} of fields in a row, which {} rows exceeded",
                      stage_.name, exact_size(kExtractedBytesMax), grouped(truncated_rows_)));
    } else if (rows_ > 0 && matched_rows_ == 0) {
      report.hints.push_back(
          fmt::format("'{}' found nothing in any of {} rows", stage_.name, grouped(rows_)));
    }
  }

 private:
  struct Found {
    std::string name;
    std::string value;
  };

  void add(std::string_view name, std::string_view value) {
    found_bytes_ += sizeof(Found) + sizeof(FieldView) + name.size() + value.size();
    if (found_bytes_ > kExtractedBytesMax) return;
    found_.push_back({.name = std::string(name), .value = std::string(value)});
  }

  void parse(ParseSpec::Json /*format*/, std::string_view text) {
    // Many loggers write a time and a level before the object.
    text.remove_prefix(std::min(text.find('{'), text.size()));
    each_json_scalar(text,
                     [this](std::string_view name, std::string_view value) { add(name, value); });
  }

  void parse(ParseSpec::Logfmt /*format*/, std::string_view text) {
    any_logfmt_pair(text, [this](const LogfmtPair& pair) {
      add(pair.name, pair.value);
      return false;
    });
  }

  void parse(const CapturePattern& pattern, std::string_view text) {
    const CapturePattern::Match match = pattern.search(text);
    if (!match.complete) return;
    for (const FieldView& capture : match.captures) add(capture.name, capture.value);
  }

  void parse(const ParseSpec::Regexp& pattern, std::string_view text) {
    std::string buffer;
    text = with_valid_utf8(text, buffer);
    std::vector<re2::StringPiece> groups(
        static_cast<std::size_t>(pattern->NumberOfCapturingGroups()) + 1);
    if (!may_capture(*pattern, text.size()) ||
        !pattern->Match({text.data(), text.size()}, 0, text.size(), re2::RE2::UNANCHORED,
                        groups.data(), static_cast<int>(groups.size()))) {
      return;
    }
    for (const auto& [number, name] : pattern->CapturingGroupNames()) {
      const re2::StringPiece& group = groups.at(static_cast<std::size_t>(number));
      if (group.data() != nullptr) add(name, {group.data(), group.size()});
    }
  }

  // Replaces the row's fields of the same names.
  void assign(ReadRecord& row) {
    std::vector<std::string_view> names;
    names.reserve(found_.size());
    for (const Found& field : found_) names.emplace_back(field.name);
    std::ranges::sort(names);
    fields_.clear();
    std::ranges::copy_if(row.fields, std::back_inserter(fields_), [&](const FieldView& field) {
      return !std::ranges::binary_search(names, field.name);
    });
    const bool is_record = stage_.input.empty();
    bool has_message = false;
    for (const Found& field : found_) {
      // In a query these names refer to the record itself first, which would hide a mere field.
      if (is_record && names_message(field.name) && !std::exchange(has_message, true)) {
        row.value = std::as_bytes(std::span(field.value));
        row.null_value = false;
        continue;
      }
      if (field.name == "key") row.key.reset();
      if (field.name == kLevelName) {
        row.level = level_from_name(field.value);
        if (is_record && row.level) continue;
      }
      fields_.push_back({.name = field.name, .value = field.value});
    }
    row.fields = fields_;
  }

  const StageSpec& stage_;
  const ParseSpec& spec_;
  FieldReader source_;
  // These three describe the last row.
  bool has_source_ = false;
  std::vector<Found> found_;
  // Includes the fields that did not fit.
  std::size_t found_bytes_ = 0;
  std::vector<FieldView> fields_;
  std::uint64_t rows_ = 0;
  std::uint64_t matched_rows_ = 0;
  std::uint64_t truncated_rows_ = 0;
};

class WhereStage final : public RowStage {
 public:
  explicit WhereStage(const StageSpec& stage) : query_(std::get<WhereSpec>(stage.operation).query) {
    if (!stage.input.empty()) return;
    for (QueriedField& field : query_.queried_fields()) {
      if (field.name != kTimeName) unseen_.push_back(std::move(field.name));
    }
  }

  bool apply(ReadRecord& row) override {
    has_rows_ = true;
    std::erase_if(unseen_,
                  [&](const std::string& name) { return value_of(name, row).has_value(); });
    const bool matches = query_.matches(row);
    // A match needs no explanation.
    if (matches) unseen_.clear();
    return matches;
  }

  void merge(const RowStage& other) override {
    const auto& same = dynamic_cast<const WhereStage&>(other);
    has_rows_ = has_rows_ || same.has_rows_;
    keep_unseen(same.unseen_);
  }

  void write_state(StateWriter& out) const override {
    out.flag(has_rows_);
    out.count(unseen_.size());
    for (const std::string& name : unseen_) out.text(name);
  }

  void merge_state(StateReader& in) override {
    if (in.flag()) has_rows_ = true;
    std::vector<std::string> unseen;
    for (std::size_t left = in.length(); left > 0; --left)
      unseen.emplace_back(in.text().value_or(""));
    keep_unseen(unseen);
  }

  void add_to_report(PipelineReport& report) const override {
    if (has_rows_) std::ranges::copy(unseen_, std::back_inserter(report.missing_fields));
  }

 private:
  void keep_unseen(const std::vector<std::string>& names) {
    std::erase_if(unseen_, [&](const std::string& name) {
      return std::ranges::find(names, name) == names.end();
    });
  }

  const Query& query_;
  bool has_rows_ = false;
  // The fields of the query that no record has had.
  std::vector<std::string> unseen_;
};

class KeepFieldsStage final : public RowStage {
 public:
  explicit KeepFieldsStage(const StageSpec& stage)
      : reader_(names_of(stage.output), stage.input), builder_(stage.output) {}

  bool apply(ReadRecord& row) override {
    Cells cells = reader_.read(row);
    bytes_ = heap_bytes(cells);
    row = builder_.build(std::move(cells), row);
    return true;
  }

  [[nodiscard]] std::size_t bytes() const override { return bytes_; }
  [[nodiscard]] std::size_t values_read() const override { return reader_.size(); }

  void merge(const RowStage& other) override {
    reader_.merge(dynamic_cast<const KeepFieldsStage&>(other).reader_);
  }

  void write_state(StateWriter& out) const override { reader_.write_state(out); }
  void merge_state(StateReader& in) override { reader_.merge_state(in); }

  void add_to_report(PipelineReport& report) const override {
    std::ranges::move(reader_.missing(), std::back_inserter(report.missing_fields));
  }

 private:
  static std::vector<std::string> names_of(const Columns& columns) {
    std::vector<std::string> names;
    std::ranges::transform(columns, std::back_inserter(names), &Column::name);
    return names;
  }

  FieldReader reader_;
  TableRowBuilder builder_;
  std::size_t bytes_ = 0;
};

class DropFieldsStage final : public RowStage {
 public:
  explicit DropFieldsStage(const DropFieldsSpec& spec) : spec_(spec) {}

  bool apply(ReadRecord& row) override {
    fields_.clear();
    std::ranges::copy_if(row.fields, std::back_inserter(fields_),
                         [this](const FieldView& field) { return !drops(field.name); });
    row.fields = fields_;
    if (drops_message_) row.value = {};
    if (drops_key_) row.key.reset();
    if (drops_level_) row.level.reset();
    return true;
  }

  [[nodiscard]] std::size_t bytes() const override {
    return fields_.capacity() * sizeof(FieldView);
  }

 private:
  [[nodiscard]] bool drops(std::string_view name) const {
    return std::ranges::any_of(spec_.names,
                               [name](const Condition& dropped) { return dropped.holds(name); });
  }

  const DropFieldsSpec& spec_;
  const bool drops_message_ = drops("msg") || drops("message");
  const bool drops_key_ = drops("key");
  const bool drops_level_ = drops(kLevelName);
  std::vector<FieldView> fields_;
};

class LimitStage final : public RowStage {
 public:
  explicit LimitStage(const LimitSpec& spec) : remaining_(spec.rows) {}

  bool apply(ReadRecord& /*row*/) override {
    if (remaining_ == 0) return false;
    --remaining_;
    return true;
  }

  [[nodiscard]] bool is_done() const override { return remaining_ == 0; }

 private:
  std::uint64_t remaining_;
};

}  // namespace

std::unique_ptr<RowStage> make_row_stage(const StageSpec& spec) {
  CHECK(!spec.collects());
  const StageSpec::Operation& operation = spec.operation;
  if (std::holds_alternative<ParseSpec>(operation)) return std::make_unique<ParseStage>(spec);
  if (std::holds_alternative<WhereSpec>(operation)) return std::make_unique<WhereStage>(spec);
  if (const auto* drop = std::get_if<DropFieldsSpec>(&operation)) {
    return std::make_unique<DropFieldsStage>(*drop);
  }
  if (const auto* limit = std::get_if<LimitSpec>(&operation)) {
    return std::make_unique<LimitStage>(*limit);
  }
  return std::make_unique<KeepFieldsStage>(spec);
}

}  // namespace lignum::query
