// The rows of a block of columns after a parser (parser_map.h).
//
// A text is parsed when a later stage needs it, and once for all rows that share its entry. A JSON
// message that is stored split is not parsed at all, because its members are columns already.
//
// The shortcuts here follow how matching.h resolves a name: first the fields, including the JSON in
// them, and then the members or pairs of the message. Rows that they cannot decide are rebuilt.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <numeric>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>
#include "raft/base/error.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/parse/line_format.h"
#include "storage/parse/line_parser.h"
#include "storage/query/condition.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/json_normalization.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/mapped_rows.h"
#include "storage/query/pipeline/parser_map.h"
#include "storage/query/pipeline/stage_spec.h"

namespace lignum::query {

namespace {

using LayoutSlot = RowLayout::Slot;

// What the parser does to all rows with the same source text, or with the same split layout.
struct Parsed {
  ParserMap::Output output = {};
  // If the message is split, the output has the names of the last of these slots, and no values.
  // They are only the WantedMembers.
  bool is_split = false;
  std::span<const LayoutSlot> slots = {};
  // The source text, if that is the message. It may be absent if the output is empty.
  RowText old_message = std::nullopt;

  // These return an element of the output, or null.
  [[nodiscard]] const FieldView* new_message() const { return message_among(output.fields); }
  // The first one that becomes a field of this name.
  [[nodiscard]] const FieldView* field(std::string_view name) const {
    const auto found = std::ranges::find_if(output.fields, [&](const FieldView& each) {
      if (each.name != name) return false;
      return name == kLevelName ? !level_from_name(each.value) : &each != new_message();
    });
    return found == output.fields.end() ? nullptr : &*found;
  }

  [[nodiscard]] const LayoutSlot& slot_of(const FieldView* member) const {
    return slots[slots.size() - output.fields.size() +
                 static_cast<std::size_t>(member - output.fields.data())];
  }

  [[nodiscard]] bool changes(std::string_view name) const {
    if (output.fields.empty()) return false;
    if (name.starts_with(kLabelPrefix)) return true;
    // A query sees the members of a message anyway. So if the name can only mean one slot, it does
    // not matter whether that is a field.
    const auto is_related = [name](const LayoutSlot& slot) {
      return is_inside(name, slot.name) || is_inside(slot.name, name);
    };
    if (std::ranges::count_if(slots, is_related) == 1 &&
        std::ranges::count(slots, name, &LayoutSlot::name) == 1 && !names_message(name) &&
        name != "key" && name != kLevelName) {
      return false;
    }
    return std::ranges::any_of(output.fields, [name](const FieldView& each) {
      return is_inside(name, each.name) || sets_message(each);
    });
  }
};

ReadRecord record_of_message(std::string_view message) {
  return {.value = std::as_bytes(std::span(message))};
}

// False if the message certainly has no field of this name.
bool may_define(std::string_view message, std::string_view name) {
  // A format does not spell the names of its fields.
  if (storage::may_have_colors(message) || storage::parse_line_format(message)) return true;
  if (!message.starts_with('{') && !message.contains('=')) return false;
  return message.contains(name.substr(0, name.find('.'))) || message.contains('\\') ||
         message.contains('\x1b');
}

// `text` is JSON, or its outline, in which a control character stands for a word such as u005c.
bool may_escape_backslash(std::string_view text) {
  for (std::size_t at = text.find('\\'); at != std::string_view::npos; at = text.find('\\')) {
    text.remove_prefix(at + 1);
    if (text < " " || text.starts_with('\\') || text.starts_with("u005")) return true;
  }
  return false;
}

class ParsedRows final : public MappedRows {
 public:
  ParsedRows(RowBlock& block, ParserMap& parser, Selection rows)
      : MappedRows(block, parser),
        parser_(parser),
        codes_(std::size_t{rows.back()} + 1, kPending) {}

  // Ensures that the rows have a Parsed that knows about the name, or about all names.
  Result<void> prepare(std::optional<std::string_view> name, Selection rows) {
    WantedMembers& wanted = parser_.wanted_members();
    if (uses_layouts_ && (name ? wanted.add(*name) : wanted.add_all())) {
      RowSet all(codes_.size());
      std::iota(all.begin(), all.end(), Row{0});
      TRY(use_layouts(select(all, std::mem_fn(&Parsed::is_split))));
    }
    const auto is_pending = [this](const Parsed& parsed) { return &parsed == &parsed_[kPending]; };
    if (uses_layouts_) TRY(use_layouts(select(rows, is_pending)));
    return parse(select(rows, is_pending));
  }

  // The result may include a field `msg` or `level` that the parser has replaced by the attribute.
  Result<Vector> cells(std::string_view name, Selection rows) override {
    if (!parser_.affects(name)) return input().cells(name, rows);
    TRY(prepare(name, rows));
    TRY_ASSIGN(all, outputs(rows, [name](const Parsed& parsed) { return parsed.field(name); }));
    TRY(all.add(all.absent(), [&](Selection part) { return input().cells(name, part); }));
    return all.finish(arena());
  }

  Result<Vector> pattern_samples(std::string_view field, Selection rows) override {
    if (!names_message(field) || !parser_.affects(field))
      return MappedRows::pattern_samples(field, rows);
    TRY(prepare(field, rows));
    TRY_ASSIGN(all, new_messages(field, rows, &RowBlock::slot_samples));
    TRY(all.add(all.absent(),
                [&](Selection part) { return input().pattern_samples(field, part); }));
    return all.finish(arena());
  }

  Result<std::span<const std::optional<Level>>> levels(Selection rows) override {
    TRY_ASSIGN(before, input().levels(rows));
    if (!parser_.affects(kLevelName)) return before;
    TRY(prepare(kLevelName, rows));
    const auto last_level = [](const Parsed& parsed) {
      const FieldView* last = nullptr;
      for (const FieldView& field : parsed.output.fields) {
        if (field.name == kLevelName && (last == nullptr || level_from_name(field.value)))
          last = &field;
      }
      return last;
    };
    TRY_ASSIGN(found, outputs(rows, last_level));
    const Vector names = found.view();
    std::vector<std::optional<Level>> named(names.entries.size());
    std::ranges::transform(names.entries, named.begin(), level_from_name);
    TRY_ASSIGN(after, arena().allocate<std::optional<Level>>(rows.size()));
    for (std::size_t i = 0; i < rows.size(); ++i)
      after[i] = names[i] && named[names.codes[i]] ? named[names.codes[i]] : before[i];
    return after;
  }

 private:
  static constexpr std::uint32_t kPending = 0;
  using SlotReader = Result<Vector> (RowBlock::*)(std::size_t, Selection);

  // ---------------------------------------------------------------- parsing

  Result<void> use_layouts(Selection rows) {
    if (rows.empty()) return {};
    const WantedMembers& wanted = parser_.wanted_members();
    const auto is_wanted = [&wanted](const LayoutSlot& slot) { return wanted.has(slot.name); };
    TRY_ASSIGN(groups, input().partial_layouts(rows, wanted.key(), is_wanted));
    for (const RowLayout& layout : groups) {
      if (layout.message != RowLayout::Message::kSplit) continue;
      std::vector<FieldView> members;
      for (const LayoutSlot& slot : layout.slots) {
        if (slot.kind > LayoutSlot::Kind::kNullField) members.push_back({.name = slot.name});
      }
      TRY_ASSIGN(fields, copy_to(arena(), members));
      for (const Row row : layout.rows) codes_[row] = static_cast<std::uint32_t>(parsed_.size());
      parsed_.push_back({.output = {.fields = fields}, .is_split = true, .slots = layout.slots});
      parser_.note_match();
    }
    return {};
  }

  Result<void> parse(Selection all) {
    if (all.empty()) return {};
    TRY_ASSIGN(rows, parser_.candidates(input(), all));
    TRY_ASSIGN(texts, parser_.sources(input(), rows));
    const auto first = static_cast<std::uint32_t>(parsed_.size());
    TRY(arena().reserve((first + texts.entries.size()) * sizeof(Parsed)));
    parsed_.resize(first + texts.entries.size());
    for (std::size_t code = 1; code < texts.entries.size(); ++code) {
      TRY_ASSIGN(output, parser_.parse(texts.entries[code], arena()));
      parsed_[first + code].output = output;
      if (reads_message_) parsed_[first + code].old_message = texts.entries[code];
    }
    for (const Row row : all) codes_[row] = first + Vector::kAbsent;
    for (std::size_t i = 0; i < rows.size(); ++i) {
      codes_[rows[i]] = first + texts.codes[i];
      if (texts[i]) parser_.count(rows[i], parsed_[codes_[rows[i]]].output);
    }
    return {};
  }

  // Returns the rows for which `holds` is true. Calls it once for each Parsed.
  template <class Holds>
  [[nodiscard]] RowSet select(Selection rows, Holds holds) const {
    constexpr std::uint32_t kUnknown = 2;
    std::vector<std::uint32_t> answers(parsed_.size(), kUnknown);
    RowSet found(rows.size());
    std::size_t count = 0;
    for (const Row row : rows) {
      std::uint32_t& answer = answers[codes_[row]];
      if (answer == kUnknown) answer = holds(parsed_[codes_[row]]) ? 1 : 0;
      // A branch on the answer would be hard to predict.
      found[count] = row;
      count += answer;
    }
    found.resize(count);
    return found;
  }

  // Groups the rows with a split message by their Parsed.
  [[nodiscard]] std::map<const Parsed*, RowSet> split_rows(Selection rows) const {
    std::map<const Parsed*, RowSet> groups;
    if (!uses_layouts_) return groups;
    for (const Row row : rows) {
      if (const Parsed& parsed = parsed_[codes_[row]]; parsed.is_split)
        groups[&parsed].push_back(row);
    }
    return groups;
  }

  // ---------------------------------------------------------------- values

  // Returns the values of the output that `pick` chooses in each Parsed.
  template <class Pick>
  Result<VectorUnion> outputs(Selection rows, Pick pick, SlotReader read = &RowBlock::slot_text) {
    std::vector<std::uint32_t> entry_of(parsed_.size());
    std::vector<std::string_view> entries(1);
    const RowSet found = select(rows, [&](const Parsed& parsed) {
      const FieldView* const field = parsed.is_split ? nullptr : pick(parsed);
      if (field == nullptr) return false;
      entry_of[static_cast<std::size_t>(&parsed - parsed_.data())] =
          static_cast<std::uint32_t>(entries.size());
      entries.push_back(field->value);
      return true;
    });
    std::vector<std::uint32_t> codes(found.size());
    std::ranges::transform(found, codes.begin(), [&](Row row) { return entry_of[codes_[row]]; });
    VectorUnion all(rows);
    all.insert(found, {.codes = codes, .entries = entries});
    for (const auto& [parsed, part] : split_rows(rows)) {
      const FieldView* const member = pick(*parsed);
      if (member == nullptr) continue;
      const LayoutSlot& slot = parsed->slot_of(member);
      const auto decode = [this,
                           kind = slot.kind](std::string_view value) -> Result<std::string_view> {
        if (kind != LayoutSlot::Kind::kString || !value.contains('\\')) return value;
        std::string buffer;
        return arena().copy(unescaped(value, buffer));
      };
      TRY_ASSIGN(stored, (input().*read)(slot.id, part));
      TRY_ASSIGN(values, map_entries(arena(), stored, decode));
      all.insert(part, values);
    }
    return all;
  }

  // Returns `msg` or `_line` where the parser has replaced the line, possibly by further JSON.
  Result<VectorUnion> new_messages(std::string_view name, Selection rows, SlotReader read) {
    const auto resolve = [&](std::string_view line) -> Result<std::string_view> {
      if (name == kLineName || !line.starts_with('{')) return line;
      TRY(arena().reserve(matching_bytes(record_of_message(line))));
      return arena().copy(value_of(name, record_of_message(line)).value_or(""));
    };
    TRY_ASSIGN(lines, outputs(rows, std::mem_fn(&Parsed::new_message), read));
    TRY_ASSIGN(values, map_entries(arena(), lines.view(), resolve));
    VectorUnion all(rows);
    all.insert(rows, values);
    return all;
  }

  Result<RowSet> changed(std::string_view name, Selection rows) override {
    if (!parser_.affects(name)) return {};
    TRY(prepare(name, rows));
    return select(rows, [name](const Parsed& parsed) { return parsed.changes(name); });
  }

  // Returns the rows in which the name may refer to more than its fields and the message.
  Result<RowSet> irregular(std::string_view name, Selection rows) {
    if (name == kLevelName || name == kStreamName || name.starts_with(kLabelPrefix))
      return RowSet(rows.begin(), rows.end());
    if (name == "key")
      return select(rows, [name](const Parsed& parsed) { return parsed.field(name) == nullptr; });
    RowSet found;
    // A field `user` may contain JSON with a member `id`.
    for (std::size_t end = 1; end <= name.size(); ++end) {
      if (name[end - 1] != '.') continue;
      TRY_ASSIGN(outer, cells(name.substr(0, end - 1), rows));
      insert_rows(rows_with_value(outer, rows), found);
    }
    return found;
  }

  Result<Vector> changed_text(std::string_view name, Selection rows) override {
    if (names_message(name)) {
      TRY_ASSIGN(all, new_messages(name, rows, &RowBlock::slot_text));
      TRY(all.add(all.absent(), [&](Selection part) { return input().text(name, part); }));
      return all.finish(arena());
    }
    const auto value_in = [&](std::string_view message) -> Result<RowText> {
      if (!may_define(message, name)) return std::nullopt;
      TRY(arena().reserve(matching_bytes(record_of_message(message))));
      const std::optional<std::string> value = value_of(name, record_of_message(message));
      if (!value) return std::nullopt;
      return arena().copy(*value);
    };
    TRY_ASSIGN(rebuilt, irregular(name, rows));
    VectorUnion all(rows);
    TRY(all.add(rebuilt, [&](Selection part) { return MappedRows::changed_text(name, part); }));
    TRY(all.add(rows_except(rows, rebuilt), [&](Selection part) { return cells(name, part); }));
    TRY(all.add(rows_except(all.absent(), rebuilt), [&](Selection part) -> Result<Vector> {
      TRY_ASSIGN(texts, messages(part));
      return map_entries(arena(), texts, value_in);
    }));
    return all.finish(arena());
  }

  // ---------------------------------------------------------------- filtering

  struct Verdicts {
    RowSet matching;
    // Only the whole record can decide these, unless they are also in `matching`.
    RowSet doubtful;
  };

  Result<RowSet> filter_term(const Node& node, Selection rows) override {
    Verdicts verdicts;
    if (node.kind == Node::Kind::kField) {
      TRY(filter_field(node, rows, verdicts));
    } else {
      TRY(find_text_candidates(node, rows, verdicts.doubtful));
      TRY(find_in_messages(node, verdicts.doubtful, verdicts.matching));
    }
    TRY(find_in_records(node, rows_except(verdicts.doubtful, verdicts.matching),
                        verdicts.matching));
    return std::move(verdicts.matching);
  }

  Result<void> filter_field(const Node& node, Selection rows, Verdicts& verdicts) {
    TRY_ASSIGN(different, changed(node.name, rows));
    // A string with JSON in it has further values once it is a field or the message.
    const auto is_source = [&](const FieldView& member) {
      return member.name == node.name || sets_message(member);
    };
    const auto may_be_json = [](const FieldView& member, std::string_view outline) {
      return outline.starts_with(sets_message(member) ? '{' : '[') || outline.starts_with('\\');
    };
    TRY(find_in_members(rows_except(rows, different), is_source, may_be_json, different));
    const RowSet same = rows_except(rows, different);
    TRY_ASSIGN(lacking, filter_changed(node, different, verdicts));
    if (node.written && !names_message(node.name)) {
      // Without the field, the condition looks for name=value in every text of the record.
      const RecordMap::Probes& probes = parser_.probes_of(node);
      const RowSet touched = select(same, [this](const Parsed& parsed) {
        return &parsed == &parsed_[kPending] || parsed.is_split || !parsed.output.fields.empty();
      });
      RowSet having;
      TRY(find_in_input(probes.has_field, touched, having));
      insert_rows(rows_except(touched, having), lacking);
      TRY(find_text_candidates(probes.has_pair, rows_except(lacking, verdicts.matching),
                               verdicts.doubtful));
    }
    return find_in_input(node, rows_except(same, verdicts.doubtful), verdicts.matching);
  }

  // Applies a condition to the values of its field. Returns the rows without a field of that name.
  Result<RowSet> filter_changed(const Node& node, Selection all, Verdicts& verdicts) {
    if (all.empty()) return {};
    TRY_ASSIGN(rebuilt, irregular(node.name, all));
    insert_rows(rebuilt, verdicts.doubtful);
    const RowSet rows = rows_except(all, rebuilt);
    TRY_ASSIGN(values, cells(node.name, rows));
    const RowSet having = rows_with_value(values, rows);
    RowSet lacking = rows_except(rows, having);
    TRY(find_in_messages(node, lacking, verdicts.matching));
    if (names_message(node.name)) {
      insert_rows(having, verdicts.doubtful);
      return lacking;
    }
    const auto holds = [&](std::string_view value) {
      return may_continue(value.size()) && node.condition.holds(value);
    };
    insert_rows(rows_where(values, rows, holds), verdicts.matching);

    // Where the first value does not match, another one may: in an array, in a second field, in a
    // JSON message, or in what remains of the input.
    const RowSet open = rows_except(having, verdicts.matching);
    const auto is_array = [](std::string_view value) { return value.starts_with('['); };
    insert_rows(rows_where(values, rows, is_array), verdicts.doubtful);
    const auto repeats = [&](const Parsed& parsed) {
      return std::ranges::count(parsed.output.fields, node.name, &FieldView::name) > 1;
    };
    insert_rows(select(open, repeats), verdicts.doubtful);
    const auto has_member = [&](std::string_view message) {
      return message.starts_with('{') && may_define(message, node.name);
    };
    TRY_ASSIGN(replaced, outputs(open, std::mem_fn(&Parsed::new_message)));
    insert_rows(rows_where(replaced.view(), open, has_member), verdicts.doubtful);
    const auto inherits = [&](const Parsed& parsed) {
      if (parsed.field(node.name) == nullptr) return true;
      return parsed.new_message() == nullptr &&
             (!parsed.old_message || has_member(*parsed.old_message));
    };
    TRY(find_in_input(node, select(open, inherits), verdicts.doubtful));
    return lacking;
  }

  // Adds the rows whose message alone makes them match. They must have no field of the node's name.
  Result<void> find_in_messages(const Node& node, Selection rows, RowSet& found) {
    if (rows.empty()) return {};
    const bool needs_name = node.kind == Node::Kind::kField && !names_message(node.name);
    const auto if_matching = [&](std::string_view message) -> Result<RowText> {
      if (needs_name && !may_define(message, node.name)) return std::nullopt;
      TRY(arena().reserve(matching_bytes(record_of_message(message))));
      // A text search also looks into the message's pairs, but a field may hide those.
      const bool holds = node.kind == Node::Kind::kText
                             ? may_continue(message.size()) && node.condition.holds(message)
                             : matches(node, record_of_message(message));
      return holds ? RowText("") : std::nullopt;
    };
    TRY_ASSIGN(texts, messages(rows));
    TRY_ASSIGN(matching, map_entries(arena(), texts, if_matching));
    insert_rows(rows_with_value(matching, rows), found);
    return {};
  }

  // Adds at least the rows in which a text search matches, before or after the parser.
  Result<void> find_text_candidates(const Node& node, Selection rows, RowSet& found) {
    if (rows.empty()) return {};
    TRY(prepare(std::nullopt, rows));
    RowSet opaque;
    if (node.condition.matches_escaped_text()) {
      // A search decodes only so many levels of escapes, and the parser removes one of them.
      const auto is_nested = [](const FieldView& /*member*/, std::string_view text) {
        return may_escape_backslash(text);
      };
      TRY(find_in_members(
          rows, [](const FieldView& /*member*/) { return true; }, is_nested, opaque));
    } else {
      opaque = select(rows, std::mem_fn(&Parsed::is_split));
    }
    TRY(parse(opaque));
    Arena scratch;
    const auto output_matches = [&](const Parsed& parsed) {
      if (parsed.is_split || parsed.output.fields.empty()) return false;
      scratch.reset();
      ReadRecord output;
      // After an error the row is a candidate, and rebuilding it reports the error.
      return !parser_.assign(parsed.output.fields, output, scratch) ||
             !arena().reserve(matching_bytes(output)) || matches(node, output);
    };
    insert_rows(select(rows, output_matches), found);
    return find_in_input(node, rows_except(rows, found), found);
  }

  // Adds the split rows in which `holds` is true for a wanted string or array, and for its outline.
  template <class Wanted, class Holds>
  Result<void> find_in_members(Selection rows, Wanted is_wanted, Holds holds, RowSet& found) {
    for (const auto& [parsed, part] : split_rows(rows)) {
      for (const FieldView& member : parsed->output.fields) {
        const LayoutSlot& slot = parsed->slot_of(&member);
        if (slot.kind == LayoutSlot::Kind::kLiteral || !is_wanted(member)) continue;
        TRY(find_in_slot(slot.id, part, std::bind_front(holds, member), found));
      }
    }
    return {};
  }

  template <class Holds>
  Result<void> find_in_slot(std::size_t slot, Selection rows, Holds holds, RowSet& found) {
    TRY_ASSIGN(outlines, input().slot_outlines(slot, rows));
    const RowSet candidates = rows_where(outlines, rows, holds);
    if (candidates.empty()) return {};
    TRY_ASSIGN(texts, input().slot_text(slot, candidates));
    insert_rows(rows_where(texts, candidates, holds), found);
    return {};
  }

  ParserMap& parser_;
  const bool reads_message_ = parser_.spec().source == kLineName;
  const bool uses_layouts_ =
      reads_message_ && std::holds_alternative<ParseSpec::Json>(parser_.spec().format);
  std::vector<Parsed> parsed_ = {Parsed()};
  // An index into parsed_ for each row of the block.
  std::vector<std::uint32_t> codes_;
};

}  // namespace

bool WantedMembers::add(std::string_view name) {
  // Each addition divides the rows again.
  constexpr std::size_t kNamesMax = 16;
  if (has_all_ || name == kLineName || std::ranges::count(names_, name) > 0) return false;
  if (name.starts_with(kLabelPrefix) || names_.size() == kNamesMax) return add_all();
  names_.emplace_back(name);
  return true;
}

bool WantedMembers::has(std::string_view member) const {
  return has_all_ || std::ranges::any_of(names_, [member](std::string_view name) {
           return is_inside(name, member) || is_inside(member, name);
         });
}

std::string WantedMembers::key() const {
  StateWriter key;
  key.text(has_all_ ? "all members" : "members");
  for (const std::string& name : names_) key.text(name);
  return std::string(key.result());
}

Result<std::unique_ptr<RowBlock>> ParserMap::wrap(RowBlock& block, Selection rows) {
  // The shortcuts assume that fields are replaced. `parse` needs none, because it is meant for
  // ingest rules; a search sees the same values without it.
  if (only_adds()) {
    auto mapped = std::make_unique<MappedRows>(block, *this);
    for (std::size_t i = 0; i < rows.size() && total_.matched + pending_.matched == 0; ++i)
      TRY(mapped->record(rows[i]));
    return mapped;
  }
  auto parsed = std::make_unique<ParsedRows>(block, *this, rows);
  // The report says if the parser has found nothing, even if no later stage asks for its fields.
  if (total_.matched == 0) TRY(parsed->prepare("msg", rows));
  return parsed;
}

}  // namespace lignum::query
