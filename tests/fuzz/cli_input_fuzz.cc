// Fuzzes logctl's input parsers: times, durations, sizes, and records as lines, NUL-separated items
// or JSON. The first input byte selects the parser.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>
#include <vector>

#include "net/ingest/item_reader.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/record_parser.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/parse/json_members.h"
#include "storage/query/mask.h"
#include "storage/text/units.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::cli_input_fuzz {

namespace {

constexpr WallTime kNow = wall_time(1'764'000'000'000'000);

void parse_quantities(std::string_view text) {
  static_cast<void>(parse_size(text));
  static_cast<void>(parse_duration(text));
  // A formatted time must parse back to the same value.
  const auto time = parse_time(text, kNow);
  if (!time) return;
  const auto again = parse_time(rfc3339(*time, Zone::kUtc), kNow);
  CHECK(again.has_value() && *again == *time);
}

// Masking keeps valid JSON valid.
void mask_json(std::string_view text) {
  static const auto kMask = query::Mask::compile(std::vector<std::string>{R"(a=(\S+))", "b.|1"});
  const std::string masked = (*kMask)->json(text);
  CHECK(!storage::check_object(text, {}) || storage::check_object(masked, {}));
}

void parse_records(Bytes bytes, const ingest::InputOptions& options) {
  const bool strict = ingest::is_strict(options);
  if (options.format == ingest::InputFormat::kJson) mask_json(text_of(bytes));
  ingest::RecordBuilder builder(options, "fuzz");
  std::size_t last = 0;
  ingest::ItemReader reader(
      [&bytes](char* buffer, std::size_t capacity) -> Result<std::size_t> {
        const std::size_t n = std::min<std::size_t>({capacity, bytes.size(), 7});
        if (n > 0) std::memcpy(buffer, bytes.data(), n);
        bytes = bytes.subspan(n);
        return n;
      },
      {.format = options.format, .strict = strict});
  while (true) {
    const auto item = reader.next();
    if (!item || !*item) return;
    // A run of NUL bytes splits a line in two.
    CHECK(strict ? reader.number() > last : reader.number() >= last);
    last = reader.number();
    const auto taken = builder.take(**item);
    CHECK(strict || (taken && !taken->records.empty()));
  }
}

}  // namespace

FUZZ_TARGET(cli_input, bytes) {
  Input input(bytes);
  const auto kind = input.take<std::uint8_t>() % 10;
  if (kind < 2) return parse_quantities(text_of(input.rest()));
  parse_records(input.rest(), {.format = static_cast<ingest::InputFormat>(kind % 4),
                               .strict = kind % 3 == 0,
                               .syslog = kind >= 6});
}

}  // namespace lignum::fuzz::cli_input_fuzz
