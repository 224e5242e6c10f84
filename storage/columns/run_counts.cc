#include "storage/columns/run_counts.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/yield_point.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/format/level.h"

namespace lignum::columns {

namespace {

// Codes are counted if they occur this often on average.
constexpr std::size_t kCountedRepetitionsMin = 16;

void encode_code_counts(std::span<const CodeCount> counts, PartEncoder& out) {
  out.number(counts.size());
  for (const CodeCount& each : counts) out.number(each.code);
  for (const CodeCount& each : counts) out.number(each.count);
}

std::vector<CodeCount> decode_code_counts(PartDecoder& in, std::size_t codes) {
  std::vector<CodeCount> counts(in.count(kCountedCodesMax));
  for (CodeCount& each : counts) {
    each.code = in.bounded<std::uint32_t>();
    in.require(each.code < codes);
  }
  for (CodeCount& each : counts) {
    each.count = in.bounded<std::uint32_t>();
    in.require(each.count != 0);
  }
  return counts;
}

}  // namespace

std::vector<CodeCount> count_codes(std::span<const std::uint64_t> codes) {
  const std::size_t distinct_max =
      std::min(kCountedCodesMax, codes.size() / kCountedRepetitionsMin);
  std::vector<CodeCount> counts;
  for (const std::uint64_t code : codes) {
    yield_point(sizeof code);
    auto found = std::ranges::lower_bound(counts, code, {}, &CodeCount::code);
    if (found == counts.end() || found->code != code) {
      if (counts.size() == distinct_max) return {};
      found = counts.insert(found, {.code = static_cast<std::uint32_t>(code)});
    }
    ++found->count;
  }
  return counts;
}

void count_level(const Shape& shape, std::uint32_t records, RunCounts& counts) {
  const std::uint32_t code = shape.level ? static_cast<std::uint32_t>(*shape.level) : 0;
  const auto found = std::ranges::find(counts.levels, code, &CodeCount::code);
  (found != counts.levels.end() ? *found : counts.levels.emplace_back(CodeCount{.code = code}))
      .count += records;
}

PartEncoder encode_run_counts(std::span<const RunCounts> runs, FileVersion version) {
  PartEncoder out;
  for (const RunCounts& run : runs) {
    encode_code_counts(run.shapes, out);
    if (version != FileVersion::k1) encode_code_counts(run.levels, out);
    out.number(run.columns.size());
    for (const ColumnCounts& column : run.columns) {
      out.number(column.column);
      encode_code_counts(column.values, out);
    }
  }
  return out;
}

Result<std::vector<RunCounts>> decode_run_counts(Bytes bytes, std::size_t runs,
                                                 const Dictionary& dictionary,
                                                 FileVersion version) {
  PartDecoder in(bytes);
  std::vector<RunCounts> decoded(runs);
  for (RunCounts& run : decoded) {
    run.shapes = decode_code_counts(in, dictionary.shapes.size());
    if (version != FileVersion::k1) {
      run.levels = decode_code_counts(in, static_cast<std::size_t>(Level::kFatal4) + 1);
    } else if (in.ok()) {
      for (const auto [shape, records] : run.shapes)
        count_level(dictionary.shapes[shape], records, run);
    }
    run.columns.resize(in.count(dictionary.columns.size()));
    for (ColumnCounts& column : run.columns) {
      column.column = in.bounded<std::uint16_t>(dictionary.columns.size() - 1);
      column.values = decode_code_counts(in, dictionary.columns[column.column].templates.size());
    }
  }
  TRY(in.finish("counts"));
  return decoded;
}

}  // namespace lignum::columns
