#pragma once

// Builds vectors, and sets of rows from them.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>
#include "raft/base/error.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/vector.h"
#include "storage/query/match_cancellation.h"

namespace lignum::query {

// Like may_continue(), but fails with kCancelled.
[[nodiscard]] inline Result<void> check_work(std::size_t bytes) {
  if (may_continue(bytes)) return {};
  return fail(Errc::kCancelled, "the pipeline was canceled");
}

// The value of a row, if it has one.
using RowText = std::optional<std::string_view>;

// Returns the vector of get(0) to get(size - 1), each a RowText or a Result of one. The texts are
// not copied.
template <class Get>
[[nodiscard]] Result<Vector> make_vector(Arena& arena, std::size_t size, Get get) {
  TRY_ASSIGN(codes, arena.allocate<std::uint32_t>(size));
  TRY_ASSIGN(entries, arena.allocate<std::string_view>(size + 1));
  std::uint32_t last = Vector::kAbsent;
  std::size_t bytes = size;
  for (std::size_t i = 0; i < size; ++i) {
    TRY_ASSIGN(text, Result<RowText>(get(i)));
    if (!text) continue;
    // Neighbors often agree, and comparing them is cheaper than any function of an entry.
    if (last == Vector::kAbsent || entries[last] != *text) entries[++last] = *text;
    codes[i] = last;
    bytes += text->size();
  }
  TRY(check_work(bytes));
  return Vector{.codes = codes, .entries = entries.first(last + 1)};
}

// Applies `map`, which returns a RowText or a Result of one, to each entry.
template <class Map>
[[nodiscard]] Result<Vector> map_entries(Arena& arena, const Vector& input, Map map) {
  TRY_ASSIGN(mapped, make_vector(arena, input.entries.size(), [&](std::size_t code) {
               return code == Vector::kAbsent ? Result<RowText>()
                                              : Result<RowText>(map(input.entries[code]));
             }));
  TRY_ASSIGN(codes, arena.allocate<std::uint32_t>(input.codes.size()));
  for (std::size_t i = 0; i < codes.size(); ++i) codes[i] = mapped.codes[input.codes[i]];
  return Vector{.codes = codes, .entries = mapped.entries};
}

// Converts each entry with `convert`, which returns nothing for a text that is not a number.
template <class Convert>
[[nodiscard]] Result<NumberVector> numbers_in_entries(Arena& arena, const Vector& texts,
                                                      Convert convert) {
  using enum NumberVector::Kind;
  TRY_ASSIGN(parsed, arena.allocate<std::optional<double>>(texts.entries.size()));
  std::ranges::transform(texts.entries, parsed.begin(), convert);
  TRY_ASSIGN(kinds, arena.allocate<NumberVector::Kind>(texts.codes.size()));
  TRY_ASSIGN(values, arena.allocate<double>(texts.codes.size()));
  for (std::size_t i = 0; i < kinds.size(); ++i) {
    if (texts.codes[i] == Vector::kAbsent) continue;
    const std::optional<double> number = parsed[texts.codes[i]];
    kinds[i] = number ? kNumber : kText;
    values[i] = number.value_or(0);
  }
  return NumberVector{.kinds = kinds, .values = values};
}

// A selection that owns its memory.
using RowSet = std::vector<Row>;

[[nodiscard]] inline RowSet rows_except(Selection rows, Selection removed) {
  RowSet rest;
  std::ranges::set_difference(rows, removed, std::back_inserter(rest));
  return rest;
}

// Returns for each of the `rows` whether it is in `part`, which must be a subset.
[[nodiscard]] inline std::vector<bool> row_flags(Selection rows, Selection part) {
  std::vector<bool> flags(rows.size());
  for (std::size_t i = 0; i < rows.size() && !part.empty(); ++i) {
    flags[i] = rows[i] == part.front();
    if (flags[i]) part = part.subspan(1);
  }
  return flags;
}

inline void insert_rows(Selection more, RowSet& rows) {
  if (more.empty()) return;
  RowSet both;
  both.reserve(rows.size() + more.size());
  std::ranges::set_union(rows, more, std::back_inserter(both));
  rows = std::move(both);
}

// Returns the `rows` that have a value in `values` for which `holds` is true.
template <class Holds>
[[nodiscard]] RowSet rows_where(const Vector& values, Selection rows, Holds holds) {
  std::vector<std::uint8_t> held(values.entries.size());
  for (std::size_t code = 1; code < held.size(); ++code)
    held[code] = holds(values.entries[code]) ? 1 : 0;
  RowSet found;
  for (std::size_t i = 0; i < rows.size(); ++i) {
    if (held[values.codes[i]] != 0) found.push_back(rows[i]);
  }
  return found;
}

[[nodiscard]] inline RowSet rows_with_value(const Vector& values, Selection rows) {
  return rows_where(values, rows, [](std::string_view /*value*/) { return true; });
}

// Assembles the vector of a selection from those of its parts.
class VectorUnion {
 public:
  // `rows` must outlive this object.
  explicit VectorUnion(Selection rows) : rows_(rows), codes_(rows.size()) {}

  // The rows of `part` must have no value yet.
  void insert(Selection part, const Vector& values);
  // Inserts read(part), a Result<Vector>, unless `part` is empty.
  template <class Read>
  [[nodiscard]] Result<void> add(Selection part, Read read) {
    if (part.empty()) return {};
    TRY_ASSIGN(values, read(part));
    insert(part, values);
    return {};
  }
  // Returns the rows that have no value yet.
  [[nodiscard]] RowSet absent() const;
  // Valid until the next change.
  [[nodiscard]] Vector view() const { return {.codes = codes_, .entries = entries_}; }
  // Copies view() into the arena.
  [[nodiscard]] Result<Vector> finish(Arena& arena) const;

 private:
  Selection rows_;
  std::vector<std::uint32_t> codes_;
  std::vector<std::string_view> entries_ = {std::string_view()};
};

// Copies the elements into the arena.
template <class T>
[[nodiscard]] Result<std::span<const T>> copy_to(Arena& arena, const std::vector<T>& elements) {
  TRY_ASSIGN(copy, arena.allocate<T>(elements.size()));
  std::ranges::copy(elements, copy.begin());
  return copy;
}

}  // namespace lignum::query
