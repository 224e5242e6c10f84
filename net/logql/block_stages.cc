#include "net/logql/block_stages.h"

#include <algorithm>
#include <boost/unordered/unordered_flat_map.hpp>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "net/logql/labels.h"
#include "net/logql/parser_stages.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_origin.h"
#include "storage/query/capture_pattern.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/text/secret_hash.h"

namespace lignum::logql {

namespace {

using Slot = query::RowLayout::Slot;

// One of the parts from which a line and its labels are built.
struct Input {
  enum class Kind : std::uint8_t {
    kLine,
    kStream,
    kLevel,
    kNamedField,   // one of Output::fields, or a member of a field
    kMissingPath,  // a label of `json a="b"` for which the layout has no member
    // These three are slots of the layout.
    kField,
    kMember,   // extracted by `json`
    kPath,     // extracted by `json a="b"`
    kPair,     // extracted by `logfmt`
    kCapture,  // extracted by `pattern`
  };

  Kind kind = Kind::kLine;
  // The name of the label, before any collision is resolved.
  std::string name = {};
  // For kField: the original name, which can decide a collision. It points into the layout.
  std::string_view field = {};
  // A Slot::id.
  std::size_t slot = 0;
  Slot::Kind type = Slot::Kind::kField;
  // For kCapture: the values of all rows that have reached its stage.
  query::Selection captured_rows = {};
  query::Vector captures = {};
  // Set by load().
  query::Vector values = {};

  [[nodiscard]] std::string_view at(std::size_t position) const {
    return values.entries[values.codes[position]];
  }
  // True if the labels with this base name may depend on the input.
  [[nodiscard]] bool affects(std::string_view base) const {
    return base == base_name(name) || (base == "level" && name == kOtherLevel);
  }
  [[nodiscard]] bool is_null(std::size_t position) const {
    if (kind >= Kind::kPair) return values.codes[position] == query::Vector::kAbsent;
    return type == Slot::Kind::kLiteral && at(position) == "null";
  }
};

// The code of a row is the number of its level.
Result<query::Vector> level_vector(query::RowBlock& block, query::Selection rows) {
  TRY_ASSIGN(levels, block.levels(rows));
  TRY_ASSIGN(codes, block.arena().allocate<std::uint32_t>(rows.size()));
  TRY_ASSIGN(names,
             block.arena().allocate<std::string_view>(std::to_underlying(Level::kFatal4) + 1));
  for (std::size_t i = 0; i < rows.size(); ++i) {
    const std::optional<Level> level = levels[i];
    if (!level) continue;
    codes[i] = std::to_underlying(*level);
    if (names[codes[i]].empty()) names[codes[i]] = level_name(*level);
  }
  return query::Vector{.codes = codes, .entries = names};
}

Result<query::Vector> pair_vector(std::string_view label, query::RowBlock& block,
                                  query::Selection rows) {
  TRY_ASSIGN(pairs, block.message_pairs(label, logfmt_pairs, rows));
  std::string buffer;
  return query::map_entries(block.arena(), pairs,
                            [&](std::string_view text) -> Result<query::RowText> {
                              TRY(block.arena().reserve(3 * text.size()));
                              TRY(query::check_work(text.size()));
                              const query::RowText value = logfmt_value(text, label, buffer);
                              if (value && value->data() == buffer.data())
                                return block.arena().copy(buffer);
                              return value;
                            });
}

Result<query::Vector> read_input(const Input& input, query::RowBlock& block,
                                 query::Selection rows) {
  if (input.kind == Input::Kind::kMissingPath) return query::Vector();
  if (input.kind == Input::Kind::kLine) return block.messages(rows);
  if (input.kind == Input::Kind::kStream) return block.streams(rows);
  if (input.kind == Input::Kind::kLevel) return level_vector(block, rows);
  if (input.kind == Input::Kind::kNamedField) {
    return block.text(std::string(query::kLabelPrefix) + input.name, rows);
  }
  if (input.kind == Input::Kind::kPair) return pair_vector(input.name, block, rows);
  if (input.kind == Input::Kind::kCapture) {
    TRY_ASSIGN(codes, block.arena().allocate<std::uint32_t>(rows.size()));
    for (std::size_t i = 0, from = 0; i < rows.size(); ++from) {
      if (input.captured_rows[from] == rows[i]) codes[i++] = input.captures.codes[from];
    }
    return query::Vector{.codes = codes, .entries = input.captures.entries};
  }
  TRY_ASSIGN(stored, block.slot_text(input.slot, rows));
  if (input.type != Slot::Kind::kString) return stored;
  TRY_ASSIGN(entries, block.arena().allocate<std::string_view>(stored.entries.size()));
  std::ranges::copy(stored.entries, entries.begin());
  for (std::string_view& entry : entries) {
    if (!entry.contains('\\')) continue;
    TRY_ASSIGN(text, block.arena().copy(unescaped(entry).value_or("")));
    entry = text;
  }
  return query::Vector{.codes = stored.codes, .entries = entries};
}

Result<void> load(std::span<Input> inputs, query::RowBlock& block, query::Selection rows) {
  // Covers the tables of Combinations, and the lists of rows and outcomes.
  constexpr std::size_t kBytesPerRow = 160;
  for (Input& input : inputs) {
    TRY_ASSIGN(values, read_input(input, block, rows));
    input.values = values;
    TRY(query::check_work(rows.size() * kBytesPerRow));
  }
  return block.arena().reserve(rows.size() * kBytesPerRow);
}

// Numbers the distinct combinations of values that some rows have.
class Combinations {
 public:
  // If `compares_text` is false, entries with the same text count as different values. That is
  // cheaper if little is done for each combination.
  Combinations(std::span<const Input> inputs, std::size_t rows, bool compares_text) {
    if (inputs.size() == 1 && !compares_text && !inputs.front().values.codes.empty()) {
      const query::Vector& only = inputs.front().values;
      numbers_.assign(only.codes.begin(), only.codes.end());
      count_ = static_cast<std::uint32_t>(only.entries.size());
      return;
    }
    numbers_.resize(rows);
    for (const Input& input : inputs) {
      if (input.values.codes.empty() || count_ == rows) continue;
      split(input.values, compares_text && input.kind != Input::Kind::kLine);
    }
  }

  // Calls `compute` with the first position of each combination, and `use` with each position and
  // the result for its combination.
  template <class T>
  Result<void> map(const auto& compute, const auto& use) const {
    std::vector<std::optional<T>> results(count_);
    for (std::size_t i = 0; i < numbers_.size(); ++i) {
      std::optional<T>& known = results[numbers_[i]];
      if (!known) {
        TRY_ASSIGN(result, compute(i));
        known = result;
      }
      use(i, *known);
    }
    return {};
  }

 private:
  void split(const query::Vector& values, bool compares_text) {
    boost::unordered_flat_map<std::string_view, std::uint32_t, SecretHash> texts;
    if (compares_text) texts.reserve(values.entries.size());
    std::vector<std::uint32_t> codes(values.entries.size());
    std::uint32_t width = 1;
    for (std::size_t i = 1; i < codes.size(); ++i) {
      codes[i] = compares_text ? texts.try_emplace(values.entries[i], width).first->second : width;
      if (codes[i] == width) ++width;
    }
    const std::size_t pairs = std::size_t{std::exchange(count_, 0)} * width;
    const auto renumber = [&](auto table) {
      for (std::size_t i = 0; i < numbers_.size(); ++i) {
        std::uint32_t& known = table[std::size_t{numbers_[i]} * width + codes[values.codes[i]]];
        if (known == 0) known = ++count_;
        numbers_[i] = known - 1;
      }
    };
    if (pairs <= 8 * numbers_.size()) {
      renumber(std::vector<std::uint32_t>(pairs));
    } else {
      renumber(boost::unordered_flat_map<std::size_t, std::uint32_t>(numbers_.size()));
    }
  }

  std::vector<std::uint32_t> numbers_;
  std::uint32_t count_ = 1;
};

std::span<const Slot> fields_of(const query::RowLayout& layout) {
  const auto is_field = [](const Slot& slot) { return slot.kind < Slot::Kind::kString; };
  return {layout.slots.begin(), std::ranges::find_if_not(layout.slots, is_field)};
}

// Loki strips the spaces around each name, and a path does not tell where its names end.
bool may_be_padded(std::string_view path) {
  return path.starts_with(' ') || path.ends_with(' ') || path.contains(" .") || path.contains(". ");
}

// These two return the labels that `json` extracts, or nothing if only its parser can tell.
std::optional<std::vector<Input>> all_members(const query::RowLayout& layout) {
  std::vector<Input> members;
  members.reserve(layout.slots.size());
  for (const Slot& slot : layout.slots) {
    if (slot.kind != Slot::Kind::kString && slot.kind != Slot::Kind::kLiteral) continue;
    if (may_be_padded(slot.name)) return std::nullopt;
    members.push_back({.kind = Input::Kind::kMember,
                       .name = label_name(slot.name),
                       .slot = slot.id,
                       .type = slot.kind});
  }
  return members;
}

std::optional<std::vector<Input>> wanted_members(const Wanted& paths,
                                                 const query::RowLayout& layout) {
  std::vector<Input> members;
  for (const auto& [label, path] : paths) {
    if (layout.has_dotted_names && path.contains('.')) return std::nullopt;
    Input member{.kind = Input::Kind::kMissingPath, .name = label};
    for (const Slot& slot : layout.slots) {
      if (slot.kind < Slot::Kind::kString || !slot.name.starts_with(path)) continue;
      if (slot.name == path) {
        member = {.kind = Input::Kind::kPath, .name = label, .slot = slot.id, .type = slot.kind};
      } else if (slot.name[path.size()] == '.') {
        // The value is an object, whose text is in no column.
        return std::nullopt;
      }
    }
    members.push_back(std::move(member));
  }
  return members;
}

bool may_collide(std::span<const Input> inputs) {
  std::vector<std::string_view> names;
  for (const Input& input : inputs) names.push_back(base_name(input.name));
  std::ranges::sort(names);
  return std::ranges::adjacent_find(names) != names.end();
}

bool has_error(const LokiRow& row) {
  return std::ranges::any_of(row.labels.all(), is_error_label, &LokiLabel::name);
}

}  // namespace

// Runs the stages on the rows of one layout.
//
// As long as the stages only filter lines, or extract labels that can be read one by one, the
// labels remain a list of inputs, and each stage loads its own for the rows that are left. From the
// first other stage on, and for rows that get an error, finish() runs the remaining stages
// together.
class BlockStages::Pass {
 public:
  Pass(const BlockStages& plan, query::RowBlock& block, std::span<Line> lines, Visitor visit)
      : plan_(plan), block_(block), lines_(lines), visit_(visit) {}

  Result<void> run(const query::RowLayout& layout) {
    const RecordOrigin origin = RecordOrigin::decode(layout.origin);
    const bool restores_time =
        is_read(origin.time) &&
        std::ranges::count(plan_.stages_, origin.format, &LokiStage::format) > 0;
    if (!layout.is_known || restores_time) return run_records(layout.rows);
    origin_ = layout.origin;
    add_record_inputs(layout);
    TRY(add_member_inputs(layout));
    std::vector<query::Row> rows(layout.rows.begin(), layout.rows.end());
    for (; next_ < plan_.stages_.size() && !rows.empty(); ++next_) {
      const LokiStage& stage = plan_.stages_[next_];
      TRY(check_names(stage.labels.size() + stage.paths.size(), layout));
      if (stage.filters()) {
        if (std::ranges::any_of(stage.labels, std::bind_front(&Pass::is_in_object, this))) break;
        TRY(stage.reads_number ? filter_numbers(stage, rows) : filter(stage, rows));
        continue;
      }
      TRY_ASSIGN(is_extracted, extract(stage, layout, rows));
      if (!is_extracted) break;
    }
    TRY(check_names(plan_.output_.labels.size(), layout));
    return finish(rows);
  }

 private:
  struct Outcome {
    // Nothing if the row needs finish().
    std::optional<bool> passes = std::nullopt;
    double number = 0;
  };

  // Accounts for comparing this many names with all others, which even one row requires.
  [[nodiscard]] Result<void> check_names(std::size_t names, const query::RowLayout& layout) const {
    return query::check_work((names + 1) * (inputs_.size() + layout.slots.size()));
  }

  [[nodiscard]] bool needs_all_labels() const {
    return plan_.output_.without && next_ >= plan_.keep_until_;
  }

  // True if the query may depend on this member of a RecordOrigin.
  [[nodiscard]] bool is_read(std::string_view member) const {
    return !member.empty() && (plan_.output_.without || plan_.uses_label_of(member));
  }

  // True if the remaining stages or the output may depend on the input.
  [[nodiscard]] bool is_needed(const Input& input) const {
    if (input.kind == Input::Kind::kLine) return next_ < plan_.line_until_;
    if (needs_all_labels()) return true;
    const auto is_used = [this](std::string_view base) {
      const auto use = plan_.uses_.find(base);
      return use != plan_.uses_.end() && use->second >= next_;
    };
    return is_used(base_name(input.name)) || (input.affects("level") && is_used("level"));
  }

  void add_input(Input input) {
    if (is_needed(input)) inputs_.push_back(std::move(input));
  }

  void add_record_inputs(const query::RowLayout& layout) {
    add_input({.kind = Input::Kind::kLine});
    add_input({.kind = Input::Kind::kStream, .name = "stream"});
    add_input({.kind = Input::Kind::kLevel, .name = "level"});
    add_input({.kind = Input::Kind::kLevel, .name = "detected_level"});
    for (const Slot& slot : fields_of(layout)) {
      add_input({.kind = Input::Kind::kField,
                 .name = label_name(slot.name),
                 .field = slot.name,
                 .slot = slot.id});
    }
    if (!plan_.output_.fields) return;
    for (const std::string& field : *plan_.output_.fields) {
      add_input(
          {.kind = Input::Kind::kNamedField, .name = field.substr(query::kLabelPrefix.size())});
    }
  }

  // Returns the labels that the query uses, and that may be members of the field.
  [[nodiscard]] std::vector<std::string> used_members(std::string_view field) const {
    const std::string prefix = label_name(field) + '_';
    std::vector<std::string> names;
    for (auto use = plan_.uses_.lower_bound(prefix);
         use != plan_.uses_.end() && use->first.starts_with(prefix); ++use) {
      if (may_name_member(use->first) && std::ranges::count(inputs_, use->first, &Input::name) == 0)
        names.push_back(use->first);
    }
    return names;
  }

  // Adds the members of fields that contain objects. If the query needs all of them, they cannot
  // be inputs, because their names differ from row to row. The field is then added to objects_.
  Result<void> add_member_inputs(const query::RowLayout& layout) {
    const auto is_object = [](std::string_view text) { return text.starts_with('{'); };
    for (const Slot& slot : fields_of(layout)) {
      std::vector<std::string> names = used_members(slot.name);
      if (names.empty() && !needs_all_labels()) continue;
      TRY(check_names(names.size(), layout));
      TRY_ASSIGN(outlines,
                 slot.is_object ? query::Vector() : block_.slot_outlines(slot.id, layout.rows));
      if (!slot.is_object && std::ranges::none_of(outlines.entries, is_object)) continue;
      if (needs_all_labels()) {
        objects_.push_back(label_name(slot.name));
        continue;
      }
      for (std::string& name : names)
        add_input({.kind = Input::Kind::kNamedField, .name = std::move(name)});
    }
    return {};
  }

  // True if the label may be one of objects_, or a member of one.
  [[nodiscard]] bool is_in_object(std::string_view label) const {
    return std::ranges::any_of(objects_, [label](const std::string& object) {
      return label.starts_with(object) &&
             (label.size() == object.size() || label[object.size()] == '_');
    });
  }

  // These return false if the stage has to run on the lines.
  Result<bool> extract(const LokiStage& stage, const query::RowLayout& layout,
                       query::RowSet& rows) {
    // For more labels, it is faster to parse each line once.
    constexpr std::size_t kLabelsMax = 8;
    // A query with thousands of these stages must not multiply the inputs.
    if (inputs_.size() > 2 * layout.slots.size() + plan_.uses_.size()) return false;
    if (stage.format != 0 && stage.format == RecordOrigin::decode(origin_).format)
      return extract_parsed(stage, layout);
    if (stage.kind == LokiStage::Kind::kJson) return extract_members(stage, layout);
    if (needs_all_labels() || plan_.uses_.size() > kLabelsMax) return false;
    if (stage.pattern) return extract_captures(*stage.pattern, rows);
    if (stage.kind != LokiStage::Kind::kLogfmt ||
        layout.message == query::RowLayout::Message::kSplit)
      return false;
    return extract_pairs(rows);
  }

  // For records that Lignum has parsed in the format of the stage.
  bool extract_parsed(const LokiStage& stage, const query::RowLayout& layout) {
    const RecordOrigin origin = RecordOrigin::decode(origin_);
    if (is_read(origin.message)) return false;
    const bool restores =
        !origin.message.empty() && (is_read(origin.level) || !stage.members.empty() ||
                                    std::ranges::count(inputs_, kOtherLevel, &Input::name) > 0);
    const bool is_first_parser =
        std::ranges::all_of(plan_.stages_.first(next_), &LokiStage::filters);
    if (stage.kind == LokiStage::Kind::kJson && !restores && is_first_parser &&
        extract_members(stage, layout))
      return erases_nulls_ = true;
    // Without the message, the stages run only once for each combination of fields.
    if (!origin.message.empty() && layout.message == query::RowLayout::Message::kText &&
        plan_.line_until_ == next_ + 1 && !plan_.output_.measures_bytes)
      inputs_.erase(inputs_.begin());
    return false;
  }

  Result<bool> extract_pairs(query::RowSet& rows) {
    // A label depends only on the pairs of its own name, except in lines with these pairs. Lines
    // without a template are also returned, and are better parsed once than for each label.
    TRY_ASSIGN(special, block_.message_pairs("", logfmt_pairs, rows));
    const query::RowSet others =
        query::rows_where(special, rows, [](std::string_view text) { return !text.empty(); });
    TRY(finish(others));
    if (!others.empty()) rows = query::rows_except(rows, others);
    for (const auto& [name, last_use] : plan_.uses_) {
      if (!is_error_label(name) && !name.empty())
        add_input({.kind = Input::Kind::kPair, .name = name});
    }
    return true;
  }

  Result<bool> extract_captures(const query::CapturePattern& pattern, const query::RowSet& rows) {
    TRY_ASSIGN(lines, block_.messages(rows));
    TRY_ASSIGN(captured_rows, query::copy_to(block_.arena(), rows));
    const std::vector<std::string> names = pattern.names();
    for (std::size_t number = 0; number < names.size(); ++number) {
      Input input{.kind = Input::Kind::kCapture, .name = names[number]};
      if (!is_needed(input)) continue;
      const auto capture = [&](std::string_view line) -> Result<query::RowText> {
        TRY(query::check_work(line.size()));
        const auto captures = pattern.match_prefix(line).captures;
        return line.empty() || number >= captures.size() ? query::RowText()
                                                         : captures[number].value;
      };
      TRY_ASSIGN(values, query::map_entries(block_.arena(), lines, capture));
      input.captures = values;
      input.captured_rows = captured_rows;
      inputs_.push_back(std::move(input));
    }
    return true;
  }

  bool extract_members(const LokiStage& stage, const query::RowLayout& layout) {
    if (layout.message != query::RowLayout::Message::kSplit) return false;
    auto members = stage.paths.empty() ? all_members(layout) : wanted_members(stage.paths, layout);
    if (!members) return false;
    for (Input& member : *members) add_input(std::move(member));
    return true;
  }

  // Returns the input that is the value of `label`, or null if other inputs compete for the name.
  [[nodiscard]] const Input* only_input(std::string_view label) const {
    const Input* found = nullptr;
    for (const Input& input : inputs_) {
      if (base_name(input.name) != base_name(label)) continue;
      if (found != nullptr || input.kind < Input::Kind::kField || input.name != label)
        return nullptr;
      found = &input;
    }
    return found;
  }

  // Returns the arguments of LokiStage::decide, or none if it cannot be used.
  [[nodiscard]] std::vector<Input> arguments_of(const LokiStage& stage) const {
    std::vector<Input> arguments;
    for (const std::string& label : stage.labels) {
      const Input* const input = only_input(label);
      if (input == nullptr || !stage.decide) return {};
      arguments.push_back(*input);
    }
    return arguments;
  }

  [[nodiscard]] std::vector<Input> inputs_of(const LokiStage& stage) const {
    std::vector<Input> inputs;
    std::ranges::copy_if(inputs_, std::back_inserter(inputs), [&](const Input& input) {
      if (input.kind == Input::Kind::kLine) return stage.reads_line;
      return is_error_label(base_name(input.name)) ||
             std::ranges::any_of(stage.labels, std::bind_front(&Input::affects, &input), base_name);
    });
    return inputs;
  }

  [[nodiscard]] LokiRow row_of(const ReadRecord& record, LokiLabels::Members members) const {
    return {.line = {reinterpret_cast<const char*>(record.value.data()), record.value.size()},
            .labels = LokiLabels(record, plan_.scratch_,
                                 plan_.output_.without ? nullptr : &plan_.uses_, members)};
  }

  // Builds the labels as for a whole record, so that collisions of names are resolved alike.
  [[nodiscard]] LokiRow row_of(std::span<const Input> inputs, std::size_t position) {
    ReadRecord record{.origin = origin_};
    fields_.clear();
    for (const Input& input : inputs) {
      if (input.kind == Input::Kind::kMissingPath) continue;
      const std::uint32_t code = input.values.codes[position];
      const std::string_view value = input.values.entries[code];
      const bool is_present = code != query::Vector::kAbsent;
      if (input.kind == Input::Kind::kLine) {
        record.value = std::as_bytes(std::span(value));
      } else if (input.kind == Input::Kind::kStream) {
        record.stream = value;
      } else if (input.kind == Input::Kind::kLevel && is_present) {
        record.level = static_cast<Level>(code);
      } else if (input.kind == Input::Kind::kField) {
        fields_.push_back({.name = input.field, .value = value});
      } else if (input.kind == Input::Kind::kNamedField && is_present) {
        fields_.push_back({.name = input.name, .value = value});
      }
    }
    record.fields = fields_;
    LokiRow row =
        row_of(record, objects_.empty() ? LokiLabels::Members::kOmit : LokiLabels::Members::kAdd);
    if (erases_nulls_) row.labels.erase_nulls();
    for (const Input& input : inputs) add_member(input, position, row.labels);
    return row;
  }

  static void add_member(const Input& input, std::size_t position, LokiLabels& labels) {
    if (input.kind == Input::Kind::kMissingPath) labels.set_wanted(input.name, std::nullopt);
    if (input.kind < Input::Kind::kMember) return;
    const std::string_view value = input.at(position);
    if (input.kind == Input::Kind::kPath) {
      labels.set_wanted(input.name, input.is_null(position) ? "" : value);
    } else if (!input.is_null(position)) {
      labels.set_extracted(input.name, value);
    }
  }

  Outcome decide(const LokiStage& stage, std::span<const Input> arguments, std::size_t position) {
    Outcome outcome;
    values_.clear();
    for (const Input& argument : arguments) {
      if (argument.is_null(position) || (erases_nulls_ && argument.at(position) == "null"))
        return outcome;
      values_.push_back(argument.at(position));
    }
    outcome.passes = stage.decide(values_, outcome.number);
    return outcome;
  }

  Result<Outcome> evaluate(const LokiStage& stage, LokiRow row) const {
    const bool had_error = has_error(row);
    const bool passes = stage.run(row);
    TRY(check(row));
    if (passes && (had_error || has_error(row))) return Outcome{};
    return Outcome{.passes = passes, .number = row.number};
  }

  Result<void> filter(const LokiStage& stage, std::vector<query::Row>& rows) {
    std::vector<Input> inputs = arguments_of(stage);
    const bool decides = !inputs.empty();
    if (!decides) inputs = inputs_of(stage);
    TRY(load(inputs, block_, rows));
    std::vector<query::Row> undecided;
    std::size_t kept = 0;
    const auto compute = [&](std::size_t position) -> Result<Outcome> {
      if (decides) return decide(stage, inputs, position);
      return evaluate(stage, row_of(inputs, position));
    };
    const auto keep = [&](std::size_t position, const Outcome& outcome) {
      const query::Row row = rows[position];
      if (stage.kind == LokiStage::Kind::kUnwrap) lines_[row].number = outcome.number;
      if (!outcome.passes) undecided.push_back(row);
      if (outcome.passes == true) rows[kept++] = row;
    };
    // This part is small enough to be inlined, so a rejected row costs no call.
    const auto use = [&](std::size_t position, const Outcome& outcome) {
      if (outcome.passes != false) keep(position, outcome);
    };
    TRY(Combinations(inputs, rows.size(), !decides).map<Outcome>(compute, use));
    rows.resize(kept);
    return finish(undecided);
  }

  // Printing the numbers of a column and parsing them again would double the cost of a query.
  Result<void> filter_numbers(const LokiStage& stage, std::vector<query::Row>& rows) {
    constexpr std::size_t kProbedRows = 32;
    const Input* const input = only_input(stage.labels.front());
    if (input == nullptr || input->kind >= Input::Kind::kPair) return filter(stage, rows);
    // A column with few values stores them as texts, so a pass for its numbers would find none.
    TRY_ASSIGN(probed, block_.slot_numbers(
                           input->slot, std::span(rows).first(std::min(rows.size(), kProbedRows))));
    if (std::ranges::count(probed, 0.0) == std::ssize(probed)) return filter(stage, rows);
    TRY_ASSIGN(numbers, block_.slot_numbers(input->slot, rows));
    std::vector<query::Row> others;
    std::size_t kept = 0;
    for (std::size_t i = 0; i < rows.size(); ++i) {
      double number = numbers[i];
      if (number == 0) {
        others.push_back(rows[i]);
      } else if (stage.kind == LokiStage::Kind::kUnwrap) {
        lines_[rows[i]].number = number;
        rows[kept++] = rows[i];
      } else if (stage.decide({}, number) == true) {
        rows[kept++] = rows[i];
      }
    }
    rows.resize(kept);
    if (others.empty()) return {};
    TRY(filter(stage, others));
    query::insert_rows(others, rows);
    return {};
  }

  // An unwrapped label differs in most lines, and would make each a combination of its own.
  [[nodiscard]] bool is_left_out(const Input& input) const {
    return plan_.output_.without && next_ == plan_.stages_.size() && !is_error_label(input.name) &&
           std::ranges::count(plan_.output_.labels, input.name) > 0 &&
           only_input(input.name) != nullptr && !is_in_object(input.name) &&
           !input.affects("level");
  }

  Result<void> finish(query::Selection rows) {
    if (rows.empty()) return {};
    std::vector<Input> inputs;
    std::ranges::copy_if(inputs_, std::back_inserter(inputs), [&](const Input& input) {
      return is_needed(input) && !is_left_out(input);
    });
    TRY(load(inputs, block_, rows));
    const bool sets_number = plan_.output_.measures_bytes || next_ < plan_.unwrap_until_;
    const bool are_labels =
        next_ == plan_.stages_.size() && objects_.empty() && !erases_nulls_ && !may_collide(inputs);
    const auto compute = [&](std::size_t position) {
      if (are_labels) return visit(inputs, position);
      LokiRow row = row_of(inputs, position);
      return finish(row);
    };
    const auto use = [&](std::size_t position, const Line& line) {
      lines_[rows[position]].series = line.series;
      if (sets_number) lines_[rows[position]].number = line.number;
    };
    const bool shares_members = !objects_.empty() && next_ < plan_.line_until_;
    TRY(shares_members ? finish_by_labels(inputs, rows.size(), use)
                       : Combinations(inputs, rows.size(), !are_labels).map<Line>(compute, use));
    if (!plan_.output_.measures_bytes || next_ < plan_.line_until_) return {};
    TRY_ASSIGN(sizes, block_.message_sizes(rows));
    for (std::size_t i = 0; i < rows.size(); ++i) lines_[rows[i]].number = sizes[i];
    return {};
  }

  // Expands objects once for all lines with the same labels, because that costs more than most
  // stages. The first input is the line. In this order, only one set of labels is in memory.
  Result<void> finish_by_labels(std::span<const Input> inputs, std::size_t rows, const auto& use) {
    const Input& lines = inputs.front();
    const std::span<const Input> labels = inputs.subspan(1);
    // The first position with the same labels, the code of the line, and the position.
    std::vector<std::tuple<std::size_t, std::uint32_t, std::size_t>> order;
    order.reserve(rows);
    const auto identity = [](std::size_t position) -> Result<std::size_t> { return position; };
    const auto add = [&](std::size_t position, std::size_t first) {
      order.emplace_back(first, lines.values.codes[position], position);
    };
    TRY(Combinations(labels, rows, true).map<std::size_t>(identity, add));
    std::ranges::sort(order);
    LokiRow shared;
    LokiRow row;
    Line line;
    for (std::size_t i = 0; i < rows; ++i) {
      const auto [first, code, position] = order[i];
      const bool has_new_labels = i == 0 || first != std::get<0>(order[i - 1]);
      if (has_new_labels) shared = row_of(labels, first);
      if (has_new_labels || code != std::get<1>(order[i - 1])) {
        row = shared;
        row.line = lines.at(position);
        TRY(row.labels.add_bytes(shared.labels.bytes() + row.line.size()));
        TRY_ASSIGN(finished, finish(row));
        line = finished;
      }
      use(position, line);
    }
    return {};
  }

  // A shortcut for finish() if each input is a final label.
  Result<Line> visit(std::span<const Input> inputs, std::size_t position) {
    fields_.clear();
    std::size_t bytes = 0;
    for (const Input& input : inputs) {
      if (input.kind == Input::Kind::kMissingPath) continue;
      std::string_view value = input.at(position);
      if (value.empty() && input.name == "detected_level") value = kUnknownLevel;
      if (!input.is_null(position)) fields_.push_back({.name = input.name, .value = value});
      bytes += sizeof(FieldView) + input.name.size() + value.size();
    }
    TRY(query::check_work(bytes));
    TRY_ASSIGN(series, visit_(fields_));
    return Line{.series = series};
  }

  Result<Line> finish(LokiRow& row) {
    row.number = 1;
    const bool passes = run_stages(plan_.stages_.subspan(next_), row);
    TRY(check(row));
    if (!passes) return Line{};
    TRY_ASSIGN(series, visit_(row.labels.list(fields_)));
    return Line{
        .series = series,
        .number = plan_.output_.measures_bytes ? static_cast<double>(row.line.size()) : row.number};
  }

  Result<void> run_records(query::Selection rows) {
    for (const query::Row row : rows) {
      TRY_ASSIGN(record, block_.record(row));
      LokiRow whole = row_of(record, LokiLabels::Members::kAdd);
      TRY_ASSIGN(line, finish(whole));
      lines_[row] = line;
    }
    return {};
  }

  // A stage that lacks memory, or is interrupted, has an arbitrary result.
  [[nodiscard]] Result<void> check(const LokiRow& row) const {
    TRY(plan_.scratch_.check());
    return query::check_work(row.labels.bytes());
  }

  const BlockStages& plan_;
  query::RowBlock& block_;
  const std::span<Line> lines_;
  const Visitor visit_;
  std::string_view origin_;
  bool erases_nulls_ = false;
  // The position of the next stage, and the inputs that replace the stages before it.
  std::size_t next_ = 0;
  std::vector<Input> inputs_;
  // The labels of the fields that row_of() expands into all their members.
  std::vector<std::string> objects_;
  // Buffers for one row.
  std::vector<FieldView> fields_;
  std::vector<std::string_view> values_;
};

BlockStages::BlockStages(std::span<const LokiStage> stages, Output output,
                         net::MemoryMeter& scratch)
    : stages_(stages), output_(std::move(output)), scratch_(scratch) {
  const auto use = [this](std::string_view label, std::size_t stage) {
    uses_[std::string(base_name(label))] = stage;
  };
  for (std::size_t i = 0; i < stages.size(); ++i) {
    const LokiStage& stage = stages[i];
    for (const std::string& label : stage.labels) use(label, i);
    for (const std::string& member : stage.members) use(member, i);
    for (const auto& [label, path] : stage.paths) paths_.emplace_back(path);
    if (stage.reads_line || (stage.changes_line && output_.measures_bytes)) line_until_ = i + 1;
    if (stage.kind == LokiStage::Kind::kKeep) keep_until_ = i + 1;
    if (stage.kind == LokiStage::Kind::kUnwrap) unwrap_until_ = i + 1;
  }
  use(kErrorLabel, stages.size());
  use(kErrorDetailsLabel, stages.size());
  if (!output_.without) {
    for (const std::string& label : output_.labels) use(label, stages.size());
  }
  slots_key_ = slots_key();
}

std::string BlockStages::slots_key() const {
  query::StateWriter key;
  key.text(output_.without && keep_until_ == 0 ? "all labels" : "labels");
  key.count(paths_.size());
  for (const std::string_view path : paths_) key.text(path);
  for (const auto& [label, stage] : uses_) key.text(label);
  return std::string(key.result());
}

bool BlockStages::uses_label_of(std::string_view field) const {
  const std::string name = label_name(field);
  const auto inner = uses_.lower_bound(name + '_');
  return uses_.contains(base_name(name)) ||
         (inner != uses_.end() && inner->first.starts_with(name + '_'));
}

bool BlockStages::needs_slot(std::string_view name) const {
  if ((output_.without && keep_until_ == 0) || uses_label_of(name) || may_be_padded(name) ||
      label_name(name) == kOtherLevel)
    return true;
  // A query can have thousands of paths. Once it must stop, run() discards the result.
  if (!query::may_continue(paths_.size())) return false;
  return std::ranges::any_of(paths_, [name](std::string_view path) {
    return name.starts_with(path.substr(0, path.find('.')));
  });
}

Result<std::vector<BlockStages::Line>> BlockStages::run(query::RowBlock& block,
                                                        query::Selection rows,
                                                        Visitor visit) const {
  if (rows.empty()) return {};
  TRY(block.arena().reserve(rows.back() * sizeof(Line)));
  std::vector<Line> lines(std::size_t{rows.back()} + 1);
  const query::RowLayout all{.rows = rows, .slots = {}};
  const auto is_wanted = [this](const Slot& slot) { return needs_slot(slot.name); };
  TRY_ASSIGN(layouts, output_.fields ? std::span(&all, 1)
                                     : block.partial_layouts(rows, slots_key_, is_wanted));
  for (const query::RowLayout& layout : layouts) TRY(Pass(*this, block, lines, visit).run(layout));
  TRY(query::check_work(0));
  return lines;
}

}  // namespace lignum::logql
