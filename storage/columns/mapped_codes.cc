#include "storage/columns/mapped_codes.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <ranges>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/yield_point.h"
#include "storage/columns/integer_codec.h"
#include "storage/columns/part_codec.h"

namespace lignum::columns {

namespace {

// Takes the place of the width with which a sequence of integers begins.
constexpr std::uint64_t kMappedForm = 32;
// A table must be this many times shorter than the codes, or it would save too little.
constexpr std::size_t kTableDivisor = 8;
// Bounds the time for a block with many unrelated columns.
constexpr std::ptrdiff_t kAttemptsMax = 16;

struct ListedChunk {
  std::size_t column = 0;
  std::span<const std::uint64_t> codes;
  // The lowest code, and the length of a table from there to the highest.
  std::uint64_t first = 0;
  std::size_t range = 0;
  std::size_t distinct = 0;
};

ListedChunk describe_codes(std::size_t column, std::span<const std::uint64_t> codes) {
  const auto [low, high] = std::ranges::minmax(codes);
  std::vector<std::uint8_t> occurs(high - low + 1);
  for (const std::uint64_t code : codes) occurs[code - low] = 1;
  return {.column = column,
          .codes = codes,
          .first = low,
          .range = occurs.size(),
          .distinct = static_cast<std::size_t>(std::ranges::count(occurs, 1))};
}

// Returns false, and writes nothing, unless the codes of `source` determine those of `chunk`.
bool encode_mapped(const ListedChunk& source, const ListedChunk& chunk, PartEncoder& out) {
  constexpr std::uint64_t kUnused = ~std::uint64_t{0};
  yield_point(chunk.codes.size());
  std::vector<std::uint64_t> table(source.range, kUnused);
  for (std::size_t i = 0; i < chunk.codes.size(); ++i) {
    const std::uint64_t before =
        std::exchange(table[source.codes[i] - source.first], chunk.codes[i]);
    if (before != chunk.codes[i] && before != kUnused) return false;
  }
  std::ranges::replace(table, kUnused, chunk.first);
  out.number(kMappedForm);
  out.number(source.column);
  out.number(source.first);
  out.number(table.size());
  encode_integers(table, out);
  return true;
}

}  // namespace

std::vector<PartEncoder> encode_listed_codes(std::span<const std::vector<std::uint64_t>> by_column,
                                             bool may_map) {
  std::vector<ListedChunk> chunks;
  for (std::size_t column = 0; column < by_column.size(); ++column) {
    if (!by_column[column].empty()) chunks.push_back(describe_codes(column, by_column[column]));
  }
  // A source has at least as many distinct values as the chunks that follow from it.
  std::ranges::sort(chunks, std::ranges::greater(), [](const ListedChunk& chunk) {
    return std::pair(chunk.distinct, chunk.column);
  });
  std::vector<PartEncoder> parts(by_column.size());
  std::vector<ListedChunk> sources;
  for (const ListedChunk& chunk : chunks) {
    PartEncoder& out = parts[chunk.column];
    const auto fits = [&](const ListedChunk& each) {
      return each.codes.size() == chunk.codes.size();
    };
    const auto maps = [&](const ListedChunk& each) { return encode_mapped(each, chunk, out); };
    // Equal codes take no space anyway.
    if (chunk.distinct > 1 &&
        std::ranges::any_of(sources | std::views::filter(fits) | std::views::take(kAttemptsMax),
                            maps))
      continue;
    encode_integers(chunk.codes, out);
    if (may_map && chunk.range <= chunk.codes.size() / kTableDivisor) sources.push_back(chunk);
  }
  return parts;
}

std::optional<CodeMap> decode_code_map(PartDecoder& in, std::size_t count, std::size_t limit) {
  PartDecoder ahead(in);
  if (ahead.number() != kMappedForm) return std::nullopt;
  (void)in.number();
  CodeMap map{
      .source = in.bounded<std::uint16_t>(), .first = in.bounded<std::uint32_t>(), .table = {}};
  map.table = decode_codes(in, in.bounded<std::size_t>(count), limit);
  return map;
}

}  // namespace lignum::columns
