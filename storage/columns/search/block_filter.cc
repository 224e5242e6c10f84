#include "storage/columns/search/block_filter.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "storage/columns/block_header.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/block_values.h"
#include "storage/columns/search/term_matcher.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/parse/line_parser.h"
#include "storage/query/condition.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/logfmt.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/matching.h"
#include "storage/query/query.h"
#include "storage/text/encoding.h"

namespace lignum::columns {

using query::MatchExtent;
using query::Node;
using query::Selection;

namespace {

MatchExtent all_if(bool matches) { return matches ? MatchExtent::kAll : MatchExtent::kNone; }

// Ranks the nodes by what they cost for a row: streams, times and levels, comparisons of fields,
// patterns in fields, words in the text, and regular expressions in the text.
int cost_rank(const Node& node) {
  if (node.tests_stream()) return 0;
  if (node.kind == Node::Kind::kText || query::is_msg(node.name) || node.name == query::kLineName) {
    return node.condition.regex() == nullptr ? 3 : 4;
  }
  if (node.kind == Node::Kind::kField) return node.condition.is_pattern() ? 2 : 1;
  int rank = 0;
  for (const Node& child : node.children) rank = std::max(rank, cost_rank(child));
  return rank;
}

// Like std::erase_if() with the opposite predicate, which receives the position. It has no branch,
// because the results of a filter are hard to predict.
template <class T, class Keeps>
void keep_positions(std::vector<T>& items, const Keeps& keeps) {
  std::size_t kept = 0;
  for (std::size_t i = 0, size = items.size(); i < size; ++i) {
    const bool is_kept = keeps(i);
    items[kept] = items[i];
    kept += is_kept ? 1 : 0;
  }
  items.resize(kept);
}

// Applies a kText node to one text of a record.
MatchExtent free_text_extent(const query::Condition& condition, Reading reading,
                             std::string_view text) {
  const bool counts = reading != Reading::kPosition;
  if (counts && condition.holds(text)) return MatchExtent::kAll;
  std::string plain;
  if (text.contains('\x1b')) {
    plain = storage::without_colors(text);
    if (counts && condition.holds(plain)) return MatchExtent::kAll;
  }
  // The rules for a second level of escapes or colors involve the whole record.
  const bool may_be_hidden =
      condition.matches_escaped_text() && (text.contains('\\') || plain.contains('\x1b'));
  return may_be_hidden ? MatchExtent::kUnknown : MatchExtent::kNone;
}

// Applies a kField node to the values in one text.
bool field_holds(const Node& node, const FieldSource& source, std::string_view text) {
  if (source.reading != Reading::kPairs) {
    return any_value(source, text,
                     [&](std::string_view value) { return query::matches_value(node, value); });
  }
  return query::any_message_field(text, [&](const query::LogfmtPair& pair) {
    return pair.name == node.name &&
           (query::matches_value(node, pair.value) ||
            (node.written && !pair.quoted && node.written->is_punctuated_value(pair.value)));
  });
}

// Starting RE2 costs as much as matching a short line, so this tries many texts in one call.
class JoinedRegex {
 public:
  static constexpr std::size_t kTexts = 16;

  explicit JoinedRegex(const query::Condition& condition)
      : condition_(condition),
        credit_(condition.regex() != nullptr && condition.is_substring_search() ? 4 : 0) {}

  // True if none of the texts matches. It stops trying if that is rare.
  bool rules_out(std::span<const std::string_view> texts) {
    constexpr std::size_t kTextBytesMax = 512;
    if (credit_ == 0) return false;
    --credit_;
    joined_.clear();
    for (const std::string_view text : texts) {
      // Arrays, escapes and colors are also compared in other forms.
      if (text.size() > kTextBytesMax ||
          (text.starts_with('[') && strip_right(text).ends_with(']')))
        return false;
      joined_.append(text) += '\n';
    }
    if (joined_.contains('\\') || joined_.contains('\x1b') || condition_.may_hold_in(joined_))
      return false;
    credit_ += 2;
    return true;
  }

 private:
  const query::Condition& condition_;
  std::size_t credit_;
  std::string joined_;
};

}  // namespace

// ---------------------------------------------------------------- one condition

// Evaluates a kText or kField node on some rows. A row matches if one of its cells does.
class BlockFilter::Leaf {
 public:
  Leaf(BlockFilter& filter, const Node& node, LeafTerms& terms, Selection rows, Depth depth)
      : filter_(filter),
        values_(filter.values_),
        block_(values_.block()),
        node_(node),
        terms_(terms),
        matcher_(terms.matcher),
        rows_(rows),
        depth_(depth),
        extents_(rows.size(), MatchExtent::kNone),
        possible_(block_.header().chunks.size()) {}

  // Returns kAll or kNone for each row.
  Result<std::vector<MatchExtent>> evaluate() {
    TRY(node_.kind == Node::Kind::kText ? search_text() : search_field());
    return std::move(extents_);
  }

 private:
  Result<void> search_text() {
    TRY(search([&](const Shape& shape, std::vector<FieldSource>& out) { add_texts(shape, out); }));
    return decide_by_record(MatchExtent::kUnknown);
  }

  // Applies the matcher to the rows that have this extent so far.
  Result<void> decide_by_record(MatchExtent extent) {
    for (std::size_t i = 0; i < rows_.size(); ++i) {
      if (extents_[i] != extent) continue;
      TRY_ASSIGN(record, values_.record(rows_[i]));
      TRY(values_.scratch().reserve(query::matching_bytes(record)));
      extents_[i] = all_if(query::matches(node_, record));
    }
    return {};
  }

  Result<void> search_field() {
    BlockValues::Field& field = values_.field(node_.name);
    const auto may_lack_field = [&](const Shape& shape) {
      return std::ranges::none_of(values_.sources(field, shape), always_has_value,
                                  &FieldSource::reading);
    };
    bool may_be_written = false;
    bool has_rivals = false;
    TRY(search([&](const Shape& shape, std::vector<FieldSource>& out) {
      const std::span<const FieldSource> sources = values_.sources(field, shape);
      for (const FieldSource& source : sources) add_source(source, out);
      has_rivals |= sources.size() > 1 && sources.front().reading == Reading::kLabel;
      may_be_written = may_be_written || may_lack_field(shape);
    }));
    // If several fields have a member with the label, only the first one counts.
    if (has_rivals) TRY(decide_by_record(MatchExtent::kAll));
    if (!node_.written || !may_be_written) return {};
    // The pair counts in the text of a record that lacks the field. It is rare there, so the text
    // is searched first, and the field is looked up only for what that finds.
    written_ = &*node_.written;
    TRY(search([&](const Shape& shape, std::vector<FieldSource>& out) {
      if (may_lack_field(shape)) add_texts(shape, out);
    }));
    Rows found(rows_.begin(), rows_.end());
    keep_positions(found, [&](std::size_t i) { return extents_[i] == MatchExtent::kUnknown; });
    if (found.empty()) return {};
    TRY_ASSIGN(values, values_.text(node_.name, found, values_.scratch()));
    std::size_t next = 0;
    for (MatchExtent& extent : extents_) {
      if (extent == MatchExtent::kUnknown) extent = all_if(!values[next++]);
    }
    return {};
  }

  // Adds the texts in which a record is searched for free text.
  void add_texts(const Shape& shape, std::vector<FieldSource>& out) {
    add_source(message_source(shape), out);
    for (const Slot& slot : shape.slots) {
      if (!is_field(slot.kind)) continue;
      add_source({.slot = &slot,
                  .reading = slot.name == kPositionField ? Reading::kPosition : Reading::kText},
                 out);
    }
  }

  // Leaves out a source whose column lacks a term. Its chunk is then not even read.
  void add_source(const FieldSource& source, std::vector<FieldSource>& out) {
    if (source.slot == nullptr || !uses_terms(source) ||
        extent_of(source.reading, possible_in(*source.slot)) != MatchExtent::kNone) {
      out.push_back(source);
    }
  }

  // False if the terms decide nothing, or if it is faster to examine the few values of a field.
  bool uses_terms(const FieldSource& source) {
    const bool is_listed =
        node_.kind == Node::Kind::kField && written_ == nullptr && source.slot != nullptr &&
        always_has_value(source.reading) &&
        block_.chunk(block_.chunk_of(*source.slot)).location().variable_kinds == 0;
    return !is_listed && extent_of(source.reading, 0) == MatchExtent::kNone;
  }

  // Each step removes the cells that it decides.
  Result<void> search(BlockValues::AddSources add_sources) {
    TRY_ASSIGN(groups, values_.locate(rows_, add_sources));
    for (CellGroup& group : groups) {
      if (written_ != nullptr || &group != groups.data()) {
        keep_positions(group.cells, [&](std::size_t i) {
          return extents_[group.cells[i].position] != MatchExtent::kAll;
        });
      }
      if (node_.kind == Node::Kind::kField && !node_.written) TRY(decide_without_text(group));
      if (!group.cells.empty()) TRY(decide_by_terms(group));
      if (!group.cells.empty()) TRY(decide_by_text(group));
    }
    return {};
  }

  void note(std::uint32_t position, MatchExtent extent) {
    extents_[position] = std::max(extents_[position], extent);
  }

  Result<void> decide_without_text(CellGroup& group) {
    if (node_.condition.is_anything() && always_has_value(group.source.reading)) {
      for (const StoredCell cell : group.cells) note(cell.position, MatchExtent::kAll);
      group.cells.clear();
    }
    const query::NumberRange* const range = node_.condition.range();
    if (range == nullptr) return {};
    const double low = range->low.rounded;
    const double high = range->high.rounded;
    return values_.take_numbers(group, [&](std::uint32_t position, double number) {
      note(position, all_if(number > low && number < high));
      // A number that rounds to a bound is compared by its digits.
      return number != low && number != high;
    });
  }

  Result<void> decide_by_terms(CellGroup& group) {
    // If variables can have a term, those of the whole chunk are searched. That does not pay for a
    // few of its values, or for one pair in each.
    constexpr std::size_t kFewDivisor = 16;
    const Reading reading = group.source.reading;
    if (!uses_terms(group.source)) return {};
    if (group.chunk != nullptr && possible_in_variables(*group.chunk) != 0 &&
        (reading == Reading::kPairs || group.cells.size() < group.chunk->size() / kFewDivisor)) {
      return {};
    }
    TRY_ASSIGN(by_cell, group.chunk == nullptr ? message_terms(group) : cell_terms(group));
    TermSet previous = 0;
    MatchExtent of_previous = MatchExtent::kNone;
    keep_positions(group.cells, [&](std::size_t i) {
      if (by_cell[i] == 0) return false;
      if (by_cell[i] != previous) of_previous = extent_of(reading, by_cell[i]);
      previous = by_cell[i];
      if (of_previous == MatchExtent::kAll) note(group.cells[i].position, of_previous);
      return of_previous == MatchExtent::kUnknown;
    });
    return {};
  }

  Result<void> decide_by_text(const CellGroup& group) {
    if (depth_ == Depth::kTerms) {
      for (const StoredCell cell : group.cells) note(cell.position, MatchExtent::kAll);
      return {};
    }
    values_.scratch().reset();
    TRY_ASSIGN(texts, values_.stored(group, values_.scratch()));
    TRY_ASSIGN(is_value, values_.value_entries(group, texts));
    std::vector<MatchExtent> by_entry(texts.entries.size(), MatchExtent::kNone);
    JoinedRegex regex(node_.condition);
    const bool may_join = written_ == nullptr && group.source.reading <= Reading::kString;
    for (std::size_t first = 1; first < by_entry.size(); first += JoinedRegex::kTexts) {
      const auto some =
          texts.entries.subspan(first, std::min(JoinedRegex::kTexts, by_entry.size() - first));
      const bool is_ruled_out = may_join && regex.rules_out(some);
      for (std::size_t i = 0; i < some.size(); ++i) {
        TRY(filter_.admit(some[i]));
        if (is_ruled_out) continue;
        by_entry[first + i] =
            extent_of(is_value[first + i] ? FieldSource() : group.source, some[i]);
      }
    }
    for (std::size_t i = 0; i < group.cells.size(); ++i)
      note(group.cells[i].position, by_entry[texts.codes[i]]);
    return {};
  }

  // kUnknown leaves the row to search_text() or search_field().
  [[nodiscard]] MatchExtent extent_of(const FieldSource& source, std::string_view text) const {
    if (written_ != nullptr) {
      return source.reading != Reading::kPosition && written_->is_in(text) ? MatchExtent::kUnknown
                                                                           : MatchExtent::kNone;
    }
    if (node_.kind == Node::Kind::kField) return all_if(field_holds(node_, source, text));
    return free_text_extent(node_.condition, source.reading, text);
  }

  // Returns the result for a text that has only these terms.
  MatchExtent extent_of(Reading reading, TermSet terms) {
    const auto unknown_if = [](bool possible) {
      return possible ? MatchExtent::kUnknown : MatchExtent::kNone;
    };
    if (written_ != nullptr) return unknown_if(matcher_.may_be_written(terms));
    if (reading <= Reading::kString && (terms & kConditionHolds) != 0) return MatchExtent::kAll;
    if (query::is_msg(node_.name) && matcher_.may_be_written(terms)) return MatchExtent::kUnknown;
    if (reading != Reading::kPairs) return unknown_if(matcher_.may_hold(terms));
    return unknown_if((matcher_.may_have_name(terms) && matcher_.may_hold(terms)) ||
                      matcher_.may_be_written(terms));
  }

  // ---------------------------------------------------------------- terms

  LeafTerms::OfColumn& terms_of(const ChunkReader& chunk) {
    LeafTerms::OfColumn& column = terms_.columns[chunk.location().column];
    const std::size_t templates = chunk.column().templates.size();
    terms_.bytes += (templates - column.templates.size()) * sizeof column.templates.front();
    column.templates.resize(templates);
    return column;
  }

  TermSet template_terms(const ChunkReader& chunk, LeafTerms::OfColumn& column, std::size_t code) {
    std::optional<TermSet>& known = column.templates[code];
    return known ? *known : known.emplace(matcher_.terms_in(chunk.column().templates[code]));
  }

  // Returns the terms that the variables of the chunk may have.
  [[nodiscard]] TermSet possible_in_variables(const ChunkReader& chunk) const {
    TermSet possible = 0;
    for (std::uint8_t kind = 1; kind <= static_cast<std::uint8_t>(kVariableKindLast); ++kind) {
      if ((chunk.location().variable_kinds & kind_bit(VariableKind{kind})) != 0)
        possible |= matcher_.possible_in(VariableKind{kind});
    }
    return possible;
  }

  // Returns the terms that the values of the slot's chunk may have.
  TermSet possible_in(const Slot& slot) {
    std::optional<TermSet>& known = possible_[block_.chunk_of(slot)];
    if (known) return *known;
    const ChunkReader& chunk = block_.chunk(block_.chunk_of(slot));
    LeafTerms::OfColumn& column = terms_of(chunk);
    // A small block uses few of the templates of its file, but many small blocks use them all.
    column.examined += block_.header().rows();
    if (!column.all && column.examined >= column.templates.size()) {
      TermSet all = 0;
      for (std::size_t code = 0; code < column.templates.size(); ++code)
        all |= template_terms(chunk, column, code);
      column.all = all;
    }
    return known.emplace(column.all.value_or(~TermSet{0}) | possible_in_variables(chunk));
  }

  // Returns the terms in each entry of each list. A list without terms gets no elements, and if all
  // are like that, neither does the result.
  Result<std::vector<std::vector<TermSet>>> variable_terms(ChunkReader& chunk) {
    // For the text of a number, its position and its terms. Other text is in the block's budget.
    constexpr std::size_t kEntryBytes = 64;
    std::vector<std::vector<TermSet>> by_list;
    if (possible_in_variables(chunk) == 0) return by_list;
    const std::vector<VariableKind>& kinds = chunk.column().lists;
    std::size_t kept_bytes = 0;
    for (std::size_t number = 0; number < kinds.size(); ++number) {
      if (matcher_.possible_in(kinds[number]) == 0) continue;
      TRY_ASSIGN(list, chunk.load_list(number));
      if (list == nullptr) continue;
      TRY(values_.scratch().reserve(kept_bytes + list->entry_count() * kEntryBytes));
      std::vector<TermSet> by_entry = matcher_.terms_in(*list);
      if (by_entry.empty()) continue;
      TRY(chunk.load_values());
      TRY(chunk.prepare_list(number));
      kept_bytes += by_entry.size() * sizeof(TermSet);
      by_list.resize(kinds.size());
      by_list[number] = std::move(by_entry);
    }
    return by_list;
  }

  Result<std::vector<TermSet>> cell_terms(const CellGroup& group) {
    ChunkReader& chunk = *group.chunk;
    LeafTerms::OfColumn& column = terms_of(chunk);
    std::vector<TermSet> by_cell(group.cells.size());
    TRY_ASSIGN(by_list, variable_terms(chunk));
    if (by_list.empty() && column.all == 0U) return by_cell;
    TRY_ASSIGN(codes, chunk.load_codes());
    for (std::size_t i = 0; i < by_cell.size(); ++i) {
      const std::uint32_t value = group.cells[i].value;
      by_cell[i] = template_terms(chunk, column, codes[value]);
      if (by_list.empty()) continue;
      const auto whole = TemplatePiece::of(chunk.column().templates[codes[value]]);
      for (std::size_t number = 0; number < whole.variables.size(); ++number) {
        const std::vector<TermSet>& by_entry = by_list[whole.variables[number].list];
        if (!by_entry.empty()) by_cell[i] |= by_entry[chunk.variable(value, whole, number).entry];
      }
    }
    return by_cell;
  }

  // The terms of a message that was split are those of its shape and its members.
  Result<std::vector<TermSet>> message_terms(const CellGroup& group) {
    Rows rows(group.cells.size());
    std::ranges::transform(group.cells, rows.begin(), &StoredCell::value);
    const auto add_members = [&](const Shape& shape, std::vector<FieldSource>& out) {
      if (const auto [known, is_new] = terms_.shapes.try_emplace(&shape); is_new) {
        known->second = matcher_.terms_in(shape);
        terms_.bytes += 2 * sizeof *known;
      }
      for (const Slot& slot : shape.slots) {
        if (is_member(slot.kind) && possible_in(slot) != 0) out.push_back({.slot = &slot});
      }
    };
    TRY_ASSIGN(members, values_.locate(rows, add_members));
    TRY_ASSIGN(shapes, block_.row_shapes());
    std::vector<TermSet> by_row(rows.size());
    for (std::size_t i = 0; i < rows.size(); ++i)
      by_row[i] = terms_.shapes.at(&block_.shape(shapes[rows[i]]));
    for (const CellGroup& member : members) {
      TRY_ASSIGN(by_cell, cell_terms(member));
      for (std::size_t i = 0; i < by_cell.size(); ++i)
        by_row[member.cells[i].position] |= by_cell[i];
    }
    return by_row;
  }

  BlockFilter& filter_;
  BlockValues& values_;
  BlockReader& block_;
  const Node& node_;
  LeafTerms& terms_;
  TermMatcher& matcher_;
  const Selection rows_;
  const Depth depth_;
  // Set while texts are searched for Node::written instead of the condition.
  const query::InlinePair* written_ = nullptr;
  std::vector<MatchExtent> extents_;
  // The results of possible_in(), by chunk.
  std::vector<std::optional<TermSet>> possible_;
};

Result<void> BlockFilter::admit(std::string_view text) {
  constexpr std::size_t kBytesPerCheck = std::size_t{64} << 10;
  constexpr std::size_t kShortBytes = 1024;
  if (text.size() > kShortBytes)
    TRY(values_.scratch().reserve(query::matching_bytes({.value = bytes_of(text)})));
  unchecked_bytes_ += text.size() + 1;
  if (unchecked_bytes_ < kBytesPerCheck) return {};
  TRY(query::check_work(std::exchange(unchecked_bytes_, 0)));
  if (is_overdue_ && is_overdue_())
    return fail(Errc::kTimeout, "the filter takes too long for a block");
  return {};
}

Result<BlockFilter::Rows> BlockFilter::match_leaf(const Node& node, Rows rows, Depth depth) {
  // Further conditions examine the templates again in each block.
  constexpr std::size_t kTermsBytesMax = std::size_t{6} << 20;
  // Thousands of conditions take long even if none of them examines a text.
  unchecked_bytes_ += rows.size() + values_.slot_count();
  TRY(admit({}));
  const auto [known, is_new] = terms_.try_emplace(&node, node);
  LeafTerms& terms = known->second;
  terms_bytes_ -= terms.bytes;
  // The matcher for a regular expression has a compiled copy of it.
  if (is_new) terms.bytes = node.condition.regex() == nullptr ? 4U << 10U : 64U << 10U;
  auto evaluated = Leaf(*this, node, terms, rows, depth).evaluate();
  values_.scratch().reset();
  const std::size_t total = terms_bytes_ + terms.bytes;
  if (total <= kTermsBytesMax) {
    terms_bytes_ = total;
  } else {
    terms_.erase(known);
  }
  TRY_ASSIGN(extents, std::move(evaluated));
  TRY(values_.set_filter_bytes(total));
  // The results are arbitrary if the guard has failed in the meantime.
  TRY(query::check_work(0));
  keep_positions(rows, [&](std::size_t i) { return extents[i] == MatchExtent::kAll; });
  return rows;
}

// ---------------------------------------------------------------- the tree

MatchExtent BlockFilter::extent_of(const Node& node, const Run& run) {
  switch (node.kind) {
    case Node::Kind::kNot:
      return query::opposite(extent_of(node.children.front(), run));
    case Node::Kind::kAll:
    case Node::Kind::kAny: {
      const MatchExtent deciding = all_if(node.kind == Node::Kind::kAny);
      MatchExtent extent = query::opposite(deciding);
      for (const Node& child : node.children) {
        const MatchExtent of_child = extent_of(child, run);
        if (of_child == deciding) return deciding;
        if (of_child == MatchExtent::kUnknown) extent = of_child;
      }
      return extent;
    }
    case Node::Kind::kText:
    case Node::Kind::kField:
      if (node.tests_stream()) return MatchExtent::kUnknown;
      return keys_.may_match(node, run.block) ? MatchExtent::kUnknown : MatchExtent::kNone;
    case Node::Kind::kLevels:
    case Node::Kind::kTime:
      break;
  }
  return query::match_extent_of(
      node, {.earliest = run.earliest, .latest = run.latest, .levels = run.levels});
}

Result<BlockFilter::Rows> BlockFilter::matches(const Node& node, const Run& bounds, Rows rows) {
  const MatchExtent extent = rows.empty() ? MatchExtent::kNone : extent_of(node, bounds);
  if (extent == MatchExtent::kNone) return Rows();
  if (extent == MatchExtent::kAll) return rows;
  TRY(query::check_work(rows.size()));
  switch (node.kind) {
    case Node::Kind::kLevels:
      return match_levels(node, std::move(rows));
    case Node::Kind::kTime:
      return match_times(node, std::move(rows));
    case Node::Kind::kText:
    case Node::Kind::kField:
      if (node.tests_stream()) return match_streams(node, rows);
      return match_leaf(node, std::move(rows), Depth::kText);
    case Node::Kind::kNot:
    case Node::Kind::kAll:
    case Node::Kind::kAny:
      break;
  }
  return match_children(node, bounds, rows);
}

// Each child sees only the rows that the cheaper ones have left undecided.
Result<BlockFilter::Rows> BlockFilter::match_children(const Node& node, const Run& bounds,
                                                      const Rows& rows) {
  std::vector<std::pair<int, const Node*>> children;
  children.reserve(node.children.size());
  for (const Node& child : node.children) children.emplace_back(cost_rank(child), &child);
  std::ranges::sort(children);
  Rows rest = rows;
  for (const auto& [rank, child] : children) {
    TRY_ASSIGN(found, matches(*child, bounds, rest));
    rest = node.kind == Node::Kind::kAll ? std::move(found) : query::rows_except(rest, found);
  }
  return node.kind == Node::Kind::kAny ? query::rows_except(rows, rest) : std::move(rest);
}

Result<BlockFilter::Rows> BlockFilter::match_levels(const Node& node, Rows rows) {
  TRY_ASSIGN(shapes, values_.block().row_shapes());
  const std::span<const std::optional<Level>> levels = values_.shape_levels();
  keep_positions(
      rows, [&](std::size_t i) { return (level_bit(levels[shapes[rows[i]]]) & node.levels) != 0; });
  return rows;
}

Result<BlockFilter::Rows> BlockFilter::match_streams(const Node& node, const Rows& rows) {
  TRY_ASSIGN(names, streams_(rows, values_.scratch()));
  Rows found = query::rows_where(names, rows,
                                 [&](std::string_view name) { return node.condition.holds(name); });
  values_.scratch().reset();
  TRY(query::check_work(0));
  return found;
}

Result<BlockFilter::Rows> BlockFilter::match_times(const Node& node, Rows rows) {
  TRY_ASSIGN(times, values_.block().row_times());
  const query::NumberRange& range = *node.condition.range();
  keep_positions(rows, [&](std::size_t i) {
    return range.contains({.rounded = static_cast<double>(times[rows[i]])});
  });
  return rows;
}

}  // namespace lignum::columns
