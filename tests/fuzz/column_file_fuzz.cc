// Fuzzes column files. The file must return the bytes of its segment, and a search of it must agree
// with the matcher. Plans must give the same rows for its columns as for the records. After a
// change that keeps the checksums valid, reading it must not crash.
//
// The input is an option byte, a position u16 and a mask byte for that change, and lines. The first
// line is the query. Each other line is a record: its message, and after each tab a field that is
// written as name=value.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/column_file.h"
#include "storage/columns/column_writer.h"
#include "storage/columns/file_head.h"
#include "storage/columns/read_only_file.h"
#include "storage/query/count_types.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/query.h"
#include "tests/fuzz/fuzz.h"
#include "tests/storage/columns/forged_file.h"
#include "tests/storage/columns/search_oracle.h"
#include "tests/storage/columns/segment_builder.h"

namespace lignum::fuzz::column_file_fuzz {

namespace {

namespace fixture = columns::fixture;

constexpr std::size_t kInputBytesMax = 8192;
constexpr std::size_t kFieldsMax = 8;

std::vector<std::string> split_at(std::string_view text, char separator) {
  std::vector<std::string> pieces;
  for (const auto piece : std::views::split(text, separator)) {
    pieces.emplace_back(piece.begin(), piece.end());
  }
  if (pieces.empty()) pieces.emplace_back();
  return pieces;
}

fixture::TestRecord record_of(std::string_view line) {
  const std::vector<std::string> pieces = split_at(line, '\t');
  fixture::TestRecord record{.value = pieces.front()};
  for (const std::string& field : pieces | std::views::drop(1) | std::views::take(kFieldsMax)) {
    const std::size_t sign = field.find('=');
    record.headers.push_back({.key = field.substr(0, sign), .value = std::nullopt});
    if (sign != std::string::npos) record.headers.back().value = field.substr(sign + 1);
  }
  return record;
}

columns::ColumnWriterOptions options_of(std::uint8_t bits) {
  columns::ColumnWriterOptions options = fixture::default_options();
  if ((bits & 1U) != 0) options.dictionary.listed_values_max = 0;
  if ((bits & 2U) != 0) options.block_bytes = 1;
  if ((bits & 4U) != 0) options.dictionary.columns_max = 2;
  if ((bits & 8U) != 0) options.dictionary.column_templates_bytes_max = 200;
  if ((bits & 16U) != 0) options.version = columns::FileVersion::k1;
  if ((bits & 32U) != 0) options.dictionary.shapes_bytes_max = 4000;
  return options;
}

}  // namespace

FUZZ_TARGET(column_file, bytes) {
  Input input(bytes);
  const columns::ColumnWriterOptions options = options_of(input.take<std::uint8_t>());
  const std::size_t position = input.take<std::uint16_t>();
  const std::byte mask{input.take<std::uint8_t>()};
  const std::vector<std::string> lines = split_at(text_of(input.take_bytes(kInputBytesMax)), '\n');
  fixture::SegmentBuilder builder;
  for (const std::string& line : std::span(lines).subspan(1)) {
    builder.add_records(fixture::shard_number(line.size() % 2), std::vector{record_of(line)});
  }
  const fixture::PlainSegment segment = builder.seal();
  const std::vector<std::byte> stored = fixture::convert(segment, options);
  const auto reader = fixture::must(fixture::open_bytes(stored));
  CHECK(columns::verify_column_file(columns::ColumnFile(reader), columns::MemoryFile(segment.bytes),
                                    [] { return Result<void>(); }));

  fixture::SearchOracle oracle(segment, reader);
  for (const query::Pipeline& plan : fixture::sample_plans()) {
    using enum fixture::SearchOracle::Input;
    CHECK(fixture::must(oracle.rows_of(plan, kColumns)) ==
          fixture::must(oracle.rows_of(plan, kRecords)));
  }
  if (const auto query = query::Query::parse(lines.front())) {
    const auto difference = oracle.difference(*query, {}, CountBy{.field = "a", .of = "b"});
    if (difference) check_failed(*difference);
  }

  std::size_t seen = 0;
  const auto edit = [&](std::vector<std::byte>& part) {
    if (position >= seen && position - seen < part.size()) part[position - seen] ^= mask;
    seen += part.size();
  };
  const auto forged =
      fixture::open_bytes(fixture::FileForger(Payload::copy_of(stored), edit).forge());
  if (forged) fixture::exercise(*forged);
}

}  // namespace lignum::fuzz::column_file_fuzz
