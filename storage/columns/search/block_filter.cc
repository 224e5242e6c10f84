#include "storage/columns/search/block_filter.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/columns/block_header.h"
#include "storage/columns/block_reader.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/term_matcher.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/query/condition.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/query.h"

namespace lignum::columns {

namespace {

using query::MatchExtent;
using query::Node;

MatchExtent all_if(bool matches) { return matches ? MatchExtent::kAll : MatchExtent::kNone; }

// kUnknown lies between kNone and kAll.
MatchExtent combine(Node::Kind kind, MatchExtent left, MatchExtent right) {
  return kind == Node::Kind::kAll ? std::min(left, right) : std::max(left, right);
}

// Returns the bits of a TermSet that count if the value is in this slot.
TermSet counted_terms(const Node& leaf, const Slot& slot) {
  if (is_in_message(slot.kind)) return ~TermSet{0};
  if (!is_field(slot.kind)) return 0;
  const bool applies = leaf.kind == Node::Kind::kText && slot.name != kPositionField;
  return applies ? ~TermSet{0} : ~kConditionHolds;
}

// Returns the terms in each template that is `wanted`, or nothing if none of them has a term.
std::vector<TermSet> template_terms(std::span<const Template> templates,
                                    const std::vector<bool>& wanted, TermMatcher& matcher) {
  std::vector<TermSet> by_code;
  for (std::size_t code = kVerbatimCode + 1; code < templates.size(); ++code) {
    const TermSet found = wanted[code] ? matcher.terms_in(templates[code]) : 0;
    if (found == 0) continue;
    by_code.resize(templates.size());
    by_code[code] = found;
  }
  return by_code;
}

// As template_terms(), for the templates that occur in a chunk of the block.
Result<std::vector<TermSet>> used_template_terms(BlockReader& block, std::size_t chunk,
                                                 TermMatcher& matcher) {
  const std::vector<Template>& templates = block.chunk(chunk).column().templates;
  TRY_ASSIGN(codes, block.load_codes(chunk));
  std::vector<bool> used(templates.size());
  for (const std::uint32_t code : codes) used[code] = true;
  return template_terms(templates, used, matcher);
}

// Returns the terms in each variable of each list. A list without terms gets no elements, and if
// all are like that, neither does the result.
Result<std::vector<std::vector<TermSet>>> variable_terms(ChunkReader& chunk,
                                                         const TermMatcher& matcher) {
  const std::vector<VariableKind>& kinds = chunk.column().lists;
  std::uint8_t wanted_kinds = 0;
  for (std::uint8_t kind = 1; kind <= static_cast<std::uint8_t>(kVariableKindLast); ++kind) {
    const std::uint8_t bit = kind_bit(VariableKind{kind}) & chunk.location().variable_kinds;
    if (bit != 0 && matcher.may_be_in(VariableKind{kind})) wanted_kinds |= bit;
  }
  std::vector<std::vector<TermSet>> by_list;
  for (std::size_t number = 0; wanted_kinds != 0 && number < kinds.size(); ++number) {
    if ((wanted_kinds & kind_bit(kinds[number])) == 0) continue;
    TRY_ASSIGN(list, chunk.load_list(number));
    if (list == nullptr) continue;
    const std::vector<TermSet> by_entry = matcher.terms_in(kinds[number], *list);
    if (by_entry.empty()) continue;
    by_list.resize(kinds.size());
    by_list[number].resize(list->size());
    for (std::size_t i = 0; i < list->size(); ++i) by_list[number][i] = by_entry[list->entry_of(i)];
  }
  return by_list;
}

// Applies the condition of a kField node to the text of one slot.
MatchExtent extent_of_value(const Node& node, SlotKind kind, std::optional<std::string_view> text) {
  if (!text) return MatchExtent::kUnknown;
  if (node.condition.holds(*text)) return MatchExtent::kAll;
  // The elements of an array in a field are values too.
  return is_field(kind) && text->starts_with('[') ? MatchExtent::kUnknown : MatchExtent::kNone;
}

// True if Node::written may decide the result for such records.
bool may_be_in_text(const Node& node, const FieldSources& sources) {
  // A label does not hide the logfmt pairs of its name.
  return node.written &&
         (sources.slots.empty() || sources.message || node.name.starts_with(query::kLabelPrefix));
}

bool has_other_sources(const Node& node, const FieldSources& sources) {
  return sources.message || sources.pairs || sources.nested || sources.unresolved ||
         may_be_in_text(node, sources);
}

// Returns the result of a kField node for the values that are not in slots.
MatchExtent extent_of_other_sources(const Node& node, const FieldSources& sources,
                                    TermMatcher& matcher, TermSet terms) {
  if (sources.message && (terms & kConditionHolds) != 0) return MatchExtent::kAll;
  const bool in_message = sources.message || (sources.pairs && matcher.may_have_name(terms));
  const bool may_match = sources.unresolved || (in_message && matcher.may_hold(terms)) ||
                         (sources.nested && matcher.may_hold_in_json(terms)) ||
                         (may_be_in_text(node, sources) && matcher.may_be_written(terms));
  return may_match ? MatchExtent::kUnknown : MatchExtent::kNone;
}

}  // namespace

std::size_t BlockFilter::memory_bytes() const {
  // A matcher for a regular expression has a compiled copy of it.
  constexpr std::size_t kMatcherBytes = std::size_t{64} << 10;
  return terms_.size() * kMatcherBytes + template_terms_ * sizeof(TermSet);
}

// ---------------------------------------------------------------- runs

MatchExtent BlockFilter::extent_of(const Run& run) { return extent_of(query_.root(), run); }

MatchExtent BlockFilter::extent_of(const Node& node, const Run& run) {
  switch (node.kind) {
    case Node::Kind::kNot:
      return query::opposite(extent_of(node.children.front(), run));
    case Node::Kind::kAll:
    case Node::Kind::kAny: {
      MatchExtent extent = all_if(node.kind == Node::Kind::kAll);
      for (const Node& child : node.children) {
        extent = combine(node.kind, extent, extent_of(child, run));
      }
      return extent;
    }
    case Node::Kind::kText:
    case Node::Kind::kField:
      return keys_.may_match(node, run.block) ? MatchExtent::kUnknown : MatchExtent::kNone;
    case Node::Kind::kLevels:
    case Node::Kind::kTime:
      break;
  }
  return query::match_extent_of(
      node, {.earliest = run.earliest, .latest = run.latest, .levels = run.levels});
}

// ---------------------------------------------------------------- rows

Result<std::vector<MatchExtent>> BlockFilter::extents_of(BlockReader& block, std::uint32_t number) {
  block_ = &block;
  block_number_ = number;
  std::vector<MatchExtent> extents(block.header().rows());
  TRY(evaluate(query_.root(), extents));
  return extents;
}

Result<void> BlockFilter::evaluate(const Node& node, Extents out) {
  std::ranges::fill(out, MatchExtent::kUnknown);
  if (!query::may_continue(out.size())) return {};
  switch (node.kind) {
    case Node::Kind::kNot:
      TRY(evaluate(node.children.front(), out));
      std::ranges::transform(out, out.begin(), query::opposite);
      return {};
    case Node::Kind::kAll:
    case Node::Kind::kAny:
      return evaluate_children(node, out);
    case Node::Kind::kLevels:
      return evaluate_levels(node, out);
    case Node::Kind::kTime:
      return evaluate_times(node, out);
    case Node::Kind::kText:
    case Node::Kind::kField:
      break;
  }
  if (!keys_.may_match(node, block_number_)) {
    std::ranges::fill(out, MatchExtent::kNone);
    return {};
  }
  if (reader_.head().splitter_version != kSplitterVersion) return {};
  return node.kind == Node::Kind::kText ? evaluate_text(node, out) : evaluate_field(node, out);
}

Result<void> BlockFilter::evaluate_children(const Node& node, Extents out) {
  const MatchExtent neutral = all_if(node.kind == Node::Kind::kAll);
  std::ranges::fill(out, neutral);
  std::vector<MatchExtent> of_child(out.size());
  for (const Node& child : node.children) {
    TRY(evaluate(child, of_child));
    std::ranges::transform(out, of_child, out.begin(), [&](MatchExtent left, MatchExtent right) {
      return combine(node.kind, left, right);
    });
    if (std::ranges::count(out, query::opposite(neutral)) == std::ssize(out)) break;
  }
  return {};
}

Result<void> BlockFilter::evaluate_levels(const Node& node, Extents out) {
  std::vector<MatchExtent> by_shape(block_->header().shapes.size());
  for (std::size_t shape = 0; shape < by_shape.size(); ++shape) {
    by_shape[shape] = all_if((level_bit(block_->shape(shape).level()) & node.levels) != 0);
  }
  TRY_ASSIGN(shapes, block_->row_shapes());
  std::ranges::transform(shapes, out.begin(), [&](std::uint32_t shape) { return by_shape[shape]; });
  return {};
}

Result<void> BlockFilter::evaluate_times(const Node& node, Extents out) {
  TRY_ASSIGN(times, block_->row_times());
  std::ranges::transform(times, out.begin(), [&](TimeMs time) {
    return query::match_extent_of(node, {.earliest = time, .latest = time});
  });
  return {};
}

Result<void> BlockFilter::evaluate_text(const Node& node, Extents out) {
  LeafTerms* const terms = terms_of(node);
  if (terms == nullptr) return {};
  TRY_ASSIGN(by_row, row_terms(node, *terms));
  for (std::size_t row = 0; row < by_row.size(); ++row) {
    if (row > 0 && by_row[row] == by_row[row - 1]) {
      out[row] = out[row - 1];
    } else if ((by_row[row] & kConditionHolds) != 0) {
      out[row] = MatchExtent::kAll;
    } else if (!terms->matcher.may_hold(by_row[row])) {
      out[row] = MatchExtent::kNone;
    }
  }
  return {};
}

Result<void> BlockFilter::evaluate_field(const Node& node, Extents out) {
  TRY_ASSIGN(field, BlockField::open(*block_, node.name));
  TRY(evaluate_slots(node, field, out));
  std::vector<bool> needs_terms(block_->header().shapes.size());
  for (std::size_t shape = 0; shape < needs_terms.size(); ++shape) {
    needs_terms[shape] = has_other_sources(node, field.sources(shape));
  }
  if (std::ranges::count(needs_terms, true) == 0) return {};
  TRY_ASSIGN(shapes, block_->row_shapes());
  LeafTerms* const terms = terms_of(node);
  TRY_ASSIGN(by_row, terms == nullptr ? std::vector<TermSet>() : row_terms(node, *terms));
  for (std::size_t row = 0; row < out.size(); ++row) {
    if (!needs_terms[shapes[row]]) continue;
    const MatchExtent others = terms == nullptr
                                   ? MatchExtent::kUnknown
                                   : extent_of_other_sources(node, field.sources(shapes[row]),
                                                             terms->matcher, by_row[row]);
    out[row] = std::max(out[row], others);
  }
  return {};
}

Result<void> BlockFilter::evaluate_slots(const Node& node, BlockField& field, Extents out) {
  TRY_ASSIGN(shapes, block_->row_shapes());
  std::vector<std::optional<MatchExtent>> listed(field.listed_values());
  for (std::size_t row = 0; row < out.size(); ++row) {
    out[row] = MatchExtent::kNone;
    for (std::size_t source = 0; source < field.sources(shapes[row]).slots.size(); ++source) {
      const BlockField::Value value = field.value(row, source);
      std::optional<MatchExtent> extent = value.listed ? listed[*value.listed] : std::nullopt;
      if (node.condition.is_anything()) extent = MatchExtent::kAll;
      if (!extent) {
        TRY_ASSIGN(text, field.text(value));
        extent = extent_of_value(node, value.kind, text);
        if (value.listed) listed[*value.listed] = extent;
      }
      out[row] = std::max(out[row], *extent);
    }
  }
  return {};
}

// ---------------------------------------------------------------- terms

BlockFilter::LeafTerms* BlockFilter::terms_of(const Node& leaf) {
  const bool full = terms_.size() == kTermMatchersMax || template_terms_ >= kTemplateTermsMax;
  if (full && !terms_.contains(&leaf)) return nullptr;
  return &terms_.try_emplace(&leaf, leaf).first->second;
}

Result<std::vector<TermSet>> BlockFilter::row_terms(const Node& leaf, LeafTerms& terms) {
  TRY_ASSIGN(shapes, block_->row_shapes());
  const BlockHeader& header = block_->header();
  // A slot whose chunk has terms.
  struct TermSlot {
    std::size_t chunk = 0;
    TermSet counted = 0;
  };
  std::vector<std::vector<TermSet>> by_value(header.chunks.size());
  std::vector<const TermSet*> next(header.chunks.size());
  for (std::size_t chunk = 0; chunk < header.chunks.size(); ++chunk) {
    TRY_ASSIGN(of_chunk, value_terms(chunk, terms));
    by_value[chunk] = std::move(of_chunk);
    next[chunk] = by_value[chunk].data();
  }
  std::vector<TermSet> of_shape(header.shapes.size());
  std::vector<std::vector<TermSlot>> slots(header.shapes.size());
  for (std::size_t number = 0; number < header.shapes.size(); ++number) {
    const Shape& shape = block_->shape(number);
    const auto [known, is_new] = terms.shapes.try_emplace(header.shapes[number]);
    if (is_new) known->second = terms.matcher.terms_in(shape);
    of_shape[number] = known->second;
    for (const Slot& slot : shape.slots) {
      if (!slot.has_column() || by_value[block_->chunk_of(slot)].empty()) continue;
      slots[number].push_back(
          {.chunk = block_->chunk_of(slot), .counted = counted_terms(leaf, slot)});
    }
  }
  std::vector<TermSet> by_row(shapes.size());
  for (std::size_t row = 0; row < shapes.size(); ++row) {
    TermSet found = of_shape[shapes[row]];
    for (const TermSlot& slot : slots[shapes[row]]) found |= *next[slot.chunk]++ & slot.counted;
    by_row[row] = found;
  }
  return by_row;
}

Result<std::vector<TermSet>> BlockFilter::value_terms(std::size_t chunk, LeafTerms& terms) {
  ChunkReader& reader = block_->chunk(chunk);
  const std::vector<Template>& templates = reader.column().templates;
  // A small block uses few of the templates of its file, but many small blocks use them all.
  const std::uint16_t column = reader.location().column;
  const bool only_used = !terms.templates.contains(column) &&
                         templates.size() > (terms.examined[column] += block_->header().rows());
  TRY_ASSIGN(of_used, only_used ? used_template_terms(*block_, chunk, terms.matcher)
                                : std::vector<TermSet>());
  if (!only_used && !terms.templates.contains(column)) {
    terms.templates[column] =
        template_terms(templates, std::vector(templates.size(), true), terms.matcher);
    template_terms_ += terms.templates[column].size();
  }
  const std::vector<TermSet>& by_code = only_used ? of_used : terms.templates[column];
  TRY_ASSIGN(by_list, variable_terms(reader, terms.matcher));
  if (by_code.empty() && by_list.empty()) return std::vector<TermSet>();
  TRY_ASSIGN(codes, block_->load_codes(chunk));
  std::vector<TermSet> by_value(codes.size());
  if (!by_code.empty()) {
    std::ranges::transform(codes, by_value.begin(),
                           [&](std::size_t code) { return by_code[code]; });
  }
  std::vector<std::size_t> next(by_list.size());
  for (std::size_t value = 0; !by_list.empty() && value < codes.size(); ++value) {
    for (const Template::Variable& variable : templates[codes[value]].variables) {
      const std::vector<TermSet>& by_variable = by_list[variable.list];
      if (by_variable.empty()) continue;
      if (next[variable.list] == by_variable.size()) return corrupt("length of a variable list");
      by_value[value] |= by_variable[next[variable.list]++];
    }
  }
  return by_value;
}

}  // namespace lignum::columns
