#include "storage/columns/search/block_terms.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <ranges>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "storage/columns/block_header.h"
#include "storage/columns/column_chunk.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/search/block_field.h"
#include "storage/columns/search/block_values.h"
#include "storage/columns/search/term_matcher.h"
#include "storage/columns/value_splitter.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"

namespace lignum::columns {

BlockTerms::BlockTerms(FileTerms& file, BlockValues& values, std::size_t rows)
    : file_(file),
      matcher_(file.matcher),
      values_(values),
      block_(values.block()),
      has_few_rows_(rows < block_.header().rows() / kFewDivisor),
      possible_(block_.chunks().size()) {}

// ---------------------------------------------------------------- chunks

FileTerms::OfColumn& BlockTerms::column_of(const ChunkReader& chunk) {
  FileTerms::OfColumn& column = file_.columns[chunk.location().column];
  const std::size_t templates = chunk.column().templates.size();
  file_.bytes += (templates - column.templates.size()) * sizeof column.templates.front();
  column.templates.resize(templates);
  return column;
}

TermSet BlockTerms::template_terms(const ChunkReader& chunk, FileTerms::OfColumn& column,
                                   std::size_t code) {
  std::optional<TermSet>& known = column.templates[code];
  return known ? *known : known.emplace(matcher_.terms_in(chunk.column().templates[code]));
}

const std::vector<bool>* BlockTerms::escaped_in(const ChunkReader& chunk) {
  if ((chunk.location().variable_kinds & kind_bit(VariableKind::kWord)) == 0) return nullptr;
  std::optional<std::vector<bool>>& known = column_of(chunk).escaped;
  if (!known) known = escaped_lists(chunk.column());
  return known->empty() ? nullptr : &*known;
}

TermSet BlockTerms::possible_in_variables(const ChunkReader& chunk) {
  if (escaped_in(chunk) != nullptr) return matcher_.all_terms();
  TermSet possible = 0;
  for (std::uint8_t kind = 1; kind <= static_cast<std::uint8_t>(kVariableKindLast); ++kind) {
    if ((chunk.location().variable_kinds & kind_bit(VariableKind{kind})) != 0)
      possible |= matcher_.possible_in(VariableKind{kind});
  }
  return possible;
}

TermSet BlockTerms::possible_in(const ChunkReader& chunk) {
  std::optional<TermSet>& known = possible_[number_of(chunk)];
  if (known) return *known;
  FileTerms::OfColumn& column = column_of(chunk);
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

Result<void> BlockTerms::find_variable_terms(ChunkReader& chunk) {
  // For the text of a number, its position and its terms. Other text is in the block's budget.
  constexpr std::size_t kEntryBytes = 64;
  if (std::exchange(examined_chunk_, &chunk) == &chunk) return {};
  by_list_.clear();
  if (possible_in_variables(chunk) == 0) return {};
  const std::vector<VariableKind>& kinds = chunk.column().lists;
  const std::vector<bool>* const escaped = escaped_in(chunk);
  std::size_t kept_bytes = 0;
  for (std::size_t number = 0; number < kinds.size(); ++number) {
    const bool is_escaped = escaped != nullptr && (*escaped)[number];
    if (matcher_.possible_in(kinds[number]) == 0 && !is_escaped) continue;
    TRY_ASSIGN(list, chunk.load_list(number));
    if (list == nullptr) continue;
    TRY(values_.scratch().reserve(kept_bytes + list->entry_count() * kEntryBytes));
    std::vector<TermSet> by_entry = matcher_.terms_in(*list, is_escaped);
    if (by_entry.empty()) continue;
    kept_bytes += by_entry.size() * sizeof(TermSet);
    by_list_.resize(kinds.size());
    by_list_[number] = std::move(by_entry);
  }
  return {};
}

Result<void> BlockTerms::narrow(ChunkReader& chunk) {
  const std::optional<TermSet> in_templates = column_of(chunk).all;
  if (!in_templates || has_few_rows_) return {};
  TRY(find_variable_terms(chunk));
  TermSet found = *in_templates;
  for (const TermSet terms : by_list_ | std::views::join) found |= terms;
  possible_[number_of(chunk)] = found;
  return {};
}

Result<std::vector<TermSet>> BlockTerms::value_terms(const CellGroup& group) {
  ChunkReader& chunk = *group.chunk;
  FileTerms::OfColumn& column = column_of(chunk);
  std::vector<TermSet> by_cell(group.cells.size());
  TRY(find_variable_terms(chunk));
  if (by_list_.empty() && column.all == 0U) return by_cell;
  if (!by_list_.empty()) TRY(chunk.load_values());
  for (std::size_t number = 0; number < by_list_.size(); ++number) {
    if (!by_list_[number].empty()) TRY(chunk.prepare_list(number));
  }
  TRY_ASSIGN(codes, chunk.load_codes());
  for (std::size_t i = 0; i < by_cell.size(); ++i) {
    const std::uint32_t value = group.cells[i].value;
    by_cell[i] = template_terms(chunk, column, codes[value]);
    if (by_list_.empty()) continue;
    const auto whole = TemplatePiece::of(chunk.column().templates[codes[value]]);
    for (std::size_t number = 0; number < whole.variables.size(); ++number) {
      const std::vector<TermSet>& by_entry = by_list_[whole.variables[number].list];
      if (!by_entry.empty()) by_cell[i] |= by_entry[chunk.variable(value, whole, number).entry];
    }
  }
  return by_cell;
}

// ---------------------------------------------------------------- split objects

const FileTerms& BlockTerms::indexed() {
  // A slot adds at most two nodes to the sets.
  constexpr std::size_t kSlotBytes = sizeof(TermSet) + 96;
  if (!file_.slots.empty()) return file_;
  const std::vector<Slot>& slots = values_.dictionary().slots;
  file_.slots.resize(slots.size());
  file_.bytes += slots.size() * kSlotBytes;
  for (std::size_t number = 0; number < slots.size(); ++number) {
    const Slot& slot = slots[number];
    if (text_reading(slot)) file_.text_columns.insert(slot.column);
    const std::optional<std::string_view> name = slot.object();
    if (!name) continue;
    FileTerms::OfObject& object = file_.objects[*name];
    file_.slots[number] = matcher_.terms_in(slot);
    object.skeleton |= file_.slots[number];
    if (matcher_.concerns(slot)) object.columns.insert(slot.column);
  }
  return file_;
}

const FileTerms::OfObject& BlockTerms::object_of(std::string_view name) {
  static const FileTerms::OfObject kEmpty;
  const auto found = indexed().objects.find(name);
  return found == file_.objects.end() ? kEmpty : found->second;
}

TermSet BlockTerms::possible_in(std::string_view object) {
  TermSet possible = object_of(object).skeleton;
  for (const std::uint16_t column : object_of(object).columns) {
    if (const ChunkReader* const chunk = block_.find_chunk(column)) possible |= possible_in(*chunk);
  }
  return possible;
}

std::vector<std::uint16_t> BlockTerms::needed_columns(std::string_view object) {
  std::vector<std::uint16_t> columns;
  for (const std::uint16_t column : object_of(object).columns) {
    const ChunkReader* const chunk = block_.find_chunk(column);
    if (chunk != nullptr && (possible_in(*chunk) != 0 || matcher_.names_member()))
      columns.push_back(column);
  }
  return columns;
}

Result<std::vector<TermSet>> BlockTerms::skeleton_terms(std::string_view object,
                                                        query::Selection rows) {
  std::vector<TermSet> by_row(rows.size());
  if (object_of(object).skeleton == 0) return by_row;
  TRY_ASSIGN(shapes, block_.row_shapes());
  std::vector<std::optional<TermSet>>& by_shape = file_.objects[object].shapes;
  file_.bytes += (values_.dictionary().shapes.size() - by_shape.size()) * sizeof by_shape.front();
  by_shape.resize(values_.dictionary().shapes.size());
  for (std::size_t i = 0; i < rows.size(); ++i) {
    std::optional<TermSet>& known = by_shape[block_.header().shapes[shapes[rows[i]]]];
    if (!known) {
      const Shape& shape = block_.shape(shapes[rows[i]]);
      TRY(query::check_work(shape.slots.size()));
      TermSet found = 0;
      for (const std::uint32_t slot : shape.slots) {
        if (file_.slots[slot] != 0 && values_.dictionary().slots[slot].object() == object)
          found |= file_.slots[slot];
      }
      known = found;
    }
    by_row[i] = *known;
  }
  return by_row;
}

Result<void> BlockTerms::add_member_terms(std::string_view object, const ChunkReader& chunk,
                                          query::Selection rows, std::vector<TermSet>& by_row) {
  if (possible_in(chunk) == 0) return {};
  const auto reading_of = [object](const Slot& slot) {
    return slot.object() == object ? std::optional(Reading::kText) : std::nullopt;
  };
  TRY_ASSIGN(members, values_.locate_column(rows, chunk.location().column, reading_of));
  for (const CellGroup& member : members) {
    TRY_ASSIGN(by_cell, value_terms(member));
    for (std::size_t i = 0; i < by_cell.size(); ++i) by_row[member.cells[i].position] |= by_cell[i];
  }
  return {};
}

// The terms of a text that was split are those of its skeleton and its members.
Result<std::vector<TermSet>> BlockTerms::terms_of(const CellGroup& group,
                                                  FunctionRef<bool(TermSet)> may_match) {
  if (group.chunk != nullptr) return value_terms(group);
  const std::string_view object = group.source.object();
  std::vector<query::Row> rows(group.cells.size());
  std::ranges::transform(group.cells, rows.begin(), &StoredCell::value);
  TRY_ASSIGN(by_row, skeleton_terms(object, rows));
  // Variables cost far more than templates, and a short number may be in those of every member.
  // They come last, and are not needed if no row has the other terms.
  std::vector<ChunkReader*> costly;
  TermSet rest = 0;
  for (const std::uint16_t column : object_of(object).columns) {
    ChunkReader* const chunk = block_.find_chunk(column);
    if (chunk == nullptr) continue;
    if (possible_in_variables(*chunk) == 0) {
      TRY(add_member_terms(object, *chunk, rows, by_row));
    } else {
      costly.push_back(chunk);
      rest |= possible_in(*chunk);
    }
  }
  const auto is_open = [&](TermSet terms) { return may_match(terms | rest); };
  if (costly.empty() || std::ranges::none_of(by_row, is_open)) return by_row;
  for (ChunkReader* const chunk : costly) {
    TRY(narrow(*chunk));
    TRY(add_member_terms(object, *chunk, rows, by_row));
  }
  return by_row;
}

}  // namespace lignum::columns
