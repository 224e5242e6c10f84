#include "storage/columns/search/block_filter.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/run_counts.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/block_terms.h"
#include "storage/columns/search/block_values.h"
#include "storage/columns/search/shape_classes.h"
#include "storage/columns/search/term_matcher.h"
#include "storage/format/level.h"
#include "storage/parse/line_parser.h"
#include "storage/query/condition.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/json_normalization.h"
#include "storage/query/logfmt.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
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
  // The rules for a second level of escapes or colors involve the whole record. In JSON, one level
  // of escapes hides nothing from the condition, but the formats of other messages have their own.
  if (!condition.matches_escaped_text()) return MatchExtent::kNone;
  std::string buffer;
  const bool is_json = text.starts_with('{');
  const bool may_be_hidden =
      text.contains('\\') && (!is_json || query::unescaped(text, buffer).find_first_of("\\\x1b") !=
                                              std::string_view::npos);
  return may_be_hidden || plain.contains('\x1b') ? MatchExtent::kUnknown : MatchExtent::kNone;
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
  Leaf(BlockFilter& filter, const Node& node, FileTerms& terms, Selection rows, Depth depth)
      : filter_(filter),
        values_(filter.values_),
        block_(values_.block()),
        node_(node),
        terms_(terms, values_, rows.size()),
        matcher_(terms.matcher),
        rows_(rows),
        depth_(depth),
        extents_(rows.size(), MatchExtent::kNone) {}

  // Returns kAll or kNone for each row.
  Result<std::vector<MatchExtent>> evaluate() {
    TRY(node_.kind == Node::Kind::kText ? search_text() : search_field());
    return std::move(extents_);
  }

 private:
  Result<void> search_text() {
    TRY(search_all_texts());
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
    bool may_lack_field = false;
    bool has_rivals = false;
    const auto add_sources = [&](SlotList slots, std::vector<FieldSource>& out) {
      const std::vector<FieldSource> sources = sources_of(node_.name, slots);
      // The chunk of a source that lacks a term is not even read.
      std::ranges::copy_if(sources, std::back_inserter(out),
                           [this](const FieldSource& source) { return may_match(source); });
      has_rivals |= sources.size() > 1 && node_.name.starts_with(query::kLabelPrefix);
      may_lack_field |= std::ranges::none_of(sources, always_has_value, &FieldSource::reading);
    };
    TRY(search(values_.locate_field(rows_, node_.name, add_sources)));
    // If several fields have a member with the label, only the first one counts.
    if (has_rivals) TRY(decide_by_record(MatchExtent::kAll));
    if (!node_.written || !may_lack_field) return {};
    // The pair counts in the text of a record that lacks the field. It is rare there, so the text
    // is searched first, and the field is looked up only for what that finds.
    written_ = &*node_.written;
    TRY(search_all_texts());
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

  // Searches the message and every field. Most columns lack a term, and cost nothing.
  Result<void> search_all_texts() {
    const FileTerms& file = terms_.indexed();
    const auto is_possible = [this](TermSet terms) {
      return extent_of(Reading::kText, terms) != MatchExtent::kNone;
    };
    for (ChunkReader& chunk : block_.chunks()) {
      const std::uint16_t column = chunk.location().column;
      if (!file.text_columns.contains(column) || !is_possible(terms_.possible_in(chunk))) continue;
      if (!is_possible(0)) TRY(terms_.narrow(chunk));
      if (is_possible(terms_.possible_in(chunk)))
        TRY(search(values_.locate_column(rows_, column,
                                         [](const Slot& slot) { return text_reading(slot); })));
    }
    for (const auto& [name, object] : file.objects) {
      TRY(query::check_work(object.columns.size()));
      if (is_possible(terms_.possible_in(name))) TRY(search(values_.locate_object(rows_, name)));
    }
    return {};
  }

  bool may_match(const FieldSource& source) {
    if (!uses_terms(source)) return true;
    const TermSet possible = source.is_split() ? terms_.possible_in(source.object())
                                               : terms_.possible_in(chunk_of(source));
    return extent_of(source.reading, possible) != MatchExtent::kNone;
  }

  ChunkReader& chunk_of(const FieldSource& source) {
    return *block_.find_chunk(source.slot->column);
  }

  // False if the terms decide nothing, or if it is faster to examine the few values of a field.
  bool uses_terms(const FieldSource& source) {
    const bool is_listed = node_.kind == Node::Kind::kField && written_ == nullptr &&
                           !source.is_split() && always_has_value(source.reading) &&
                           chunk_of(source).location().variable_kinds == 0;
    return !is_listed && extent_of(source.reading, 0) == MatchExtent::kNone;
  }

  // Each step removes the cells that it decides.
  Result<void> search(Result<std::vector<CellGroup>> located) {
    TRY_ASSIGN(groups, std::move(located));
    if (written_ != nullptr && !groups.empty() && has_field_.empty()) TRY(find_rows_with_field());
    for (CellGroup& group : groups) {
      if (std::exchange(has_searched_, true) || written_ != nullptr) {
        keep_positions(group.cells, [&](std::size_t i) {
          const std::uint32_t position = group.cells[i].position;
          return extents_[position] != MatchExtent::kAll &&
                 (written_ == nullptr || !has_field_[position]);
        });
      }
      if (node_.kind == Node::Kind::kField && !node_.written) TRY(decide_without_text(group));
      if (!group.cells.empty()) TRY(decide_by_terms(group));
      if (!group.cells.empty() && group.chunk == nullptr) TRY(decide_by_pieces(group));
      if (!group.cells.empty()) TRY(decide_by_text(group));
    }
    return {};
  }

  Result<void> find_rows_with_field() {
    const auto add_source = [&](SlotList slots, std::vector<FieldSource>& out) {
      if (std::ranges::any_of(sources_of(node_.name, slots), always_has_value,
                              &FieldSource::reading))
        out.emplace_back();
    };
    TRY_ASSIGN(groups, values_.locate_field(rows_, node_.name, add_source));
    has_field_.resize(rows_.size());
    for (const CellGroup& group : groups) {
      for (const StoredCell cell : group.cells) has_field_[cell.position] = true;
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
    const Reading reading = group.source.reading;
    if (!uses_terms(group.source)) return {};
    if (group.chunk != nullptr && terms_.possible_in_variables(*group.chunk) != 0 &&
        (reading == Reading::kPairs ||
         group.cells.size() < group.chunk->size() / BlockTerms::kFewDivisor)) {
      return {};
    }
    const auto is_possible = [&](TermSet terms) {
      return extent_of(reading, terms) != MatchExtent::kNone;
    };
    TRY_ASSIGN(by_cell, terms_.terms_of(group, is_possible));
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

  // Rebuilding a JSON text decodes all its members, but only a few of them have a term. This step
  // leaves the others out. What it finds between the gaps is in the whole text too.
  Result<void> decide_by_pieces(CellGroup& group) {
    const FieldSource& source = group.source;
    if (depth_ == Depth::kTerms || written_ != nullptr || source.reading != Reading::kText ||
        query::is_msg(node_.name) || !node_.condition.is_substring_search() || !uses_terms(source))
      return {};
    const bool misses_nothing = node_.condition.stays_in_json_token() || matcher_.names_member();
    const auto is_match = [&](auto piece) {
      return extent_of(source, std::string_view(piece)) == MatchExtent::kAll;
    };
    std::vector<StoredCell> undecided;
    const auto decide = [&](StoredCell cell, std::string_view text) -> Result<void> {
      TRY(filter_.admit(text));
      if (misses_nothing) {
        note(cell.position, extent_of(source, text));
      } else if (std::ranges::any_of(std::views::split(text, BlockReader::kOmittedValue),
                                     is_match)) {
        note(cell.position, MatchExtent::kAll);
      } else {
        undecided.push_back(cell);
      }
      return {};
    };
    TRY(values_.each_partial_text(group, terms_.needed_columns(source.object()), decide));
    group.cells = std::move(undecided);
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

  BlockFilter& filter_;
  BlockValues& values_;
  BlockReader& block_;
  const Node& node_;
  BlockTerms terms_;
  TermMatcher& matcher_;
  const Selection rows_;
  const Depth depth_;
  // Set while texts are searched for Node::written instead of the condition.
  const query::InlinePair* written_ = nullptr;
  std::vector<MatchExtent> extents_;
  bool has_searched_ = false;
  // By position: true if the shape shows that the row has the field. Set only for written_.
  std::vector<bool> has_field_;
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
  unchecked_bytes_ +=
      rows.size() + values_.block().header().shapes.size() + values_.block().chunks().size();
  TRY(admit({}));
  const auto [known, is_new] = terms_.try_emplace(&node, node);
  FileTerms& terms = known->second;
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
  auto& [last_node, last_run, extent] = last_extent_;
  if (last_node == &node && last_run == &run) return extent;
  last_node = &node;
  last_run = &run;
  // The Bloom filter comes first, because it needs no dictionary.
  extent = extent_of(node, run, false);
  if (extent == MatchExtent::kUnknown) extent = extent_of(node, run, true);
  // A condition that was cancelled has an arbitrary result.
  if (!query::may_continue(0)) extent = MatchExtent::kUnknown;
  return extent;
}

MatchExtent BlockFilter::extent_by_counts(const Node& leaf, const Run& run) {
  // Long values are left to the block, where the time and memory of a pattern are limited.
  constexpr std::size_t kValueBytesMax = 256;
  if (query::is_msg(leaf.name) || leaf.name == query::kLineName) return MatchExtent::kUnknown;
  const auto found = run_values_.find(run, leaf.name).value_or(std::nullopt);
  // Without the field, a record may have the pair in its text.
  if (!found || !found->is_only_source || (leaf.written && !found->without_value.empty()))
    return MatchExtent::kUnknown;
  bool has_match = false;
  bool has_other = !found->without_value.empty();
  for (const CodeCount& value : found->values) {
    const std::string_view text =
        values_.dictionary().columns[found->source.slot->column].templates[value.code].text;
    if (text.size() > kValueBytesMax) return MatchExtent::kUnknown;
    (field_holds(leaf, found->source, text) ? has_match : has_other) = true;
    if (has_match && has_other) return MatchExtent::kUnknown;
  }
  return all_if(has_match);
}

MatchExtent BlockFilter::extent_of(const Node& node, const Run& run, bool use_counts) {
  switch (node.kind) {
    case Node::Kind::kNot:
      return query::opposite(extent_of(node.children.front(), run, use_counts));
    case Node::Kind::kAll:
    case Node::Kind::kAny: {
      const MatchExtent deciding = all_if(node.kind == Node::Kind::kAny);
      MatchExtent extent = query::opposite(deciding);
      for (const Node& child : node.children) {
        const MatchExtent of_child = extent_of(child, run, use_counts);
        if (of_child == deciding) return deciding;
        if (of_child == MatchExtent::kUnknown) extent = of_child;
      }
      return extent;
    }
    case Node::Kind::kText:
    case Node::Kind::kField:
      if (node.tests_stream()) return MatchExtent::kUnknown;
      if (!keys_.may_match(node, run.block)) return MatchExtent::kNone;
      return use_counts && node.kind == Node::Kind::kField ? extent_by_counts(node, run)
                                                           : MatchExtent::kUnknown;
    case Node::Kind::kLevels:
    case Node::Kind::kTime:
      break;
  }
  return query::match_extent_of(
      node, {.earliest = run.earliest, .latest = run.latest, .levels = run.levels});
}

Result<BlockFilter::Rows> BlockFilter::matches(const Node& node, const Run& bounds, Rows rows) {
  const MatchExtent extent = rows.empty() ? MatchExtent::kNone : extent_of(node, bounds, false);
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
