// Fuzzes the query parser. An accepted query must evaluate on any record. The input is the query, a
// NUL byte, and the record's value, which is also used as a field value.

#include <algorithm>
#include <array>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/query.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::query_fuzz {

FUZZ_TARGET(query, bytes) {
  const std::string_view text = text_of(bytes);
  const std::string_view words = text.substr(0, text.find('\0'));
  const auto query = query::Query::parse(words);
  if (!query) return;
  const Bytes value = bytes.subspan(std::min(words.size() + 1, bytes.size()));
  const std::array<FieldView, 2> fields = {
      {{.name = "user", .value = text_of(value)}, {.name = "host", .value = "web1"}}};
  ReadRecord record{.stream = "app",
                    .stream_id = StreamId(1),
                    .shard = ShardNumber(0),
                    .offset = Offset(0),
                    .key = std::nullopt,
                    .value = value,
                    .level = Level::kWarn,
                    .fields = fields};
  const bool matches = query->matches(record);
  CHECK(!matches || (query->levels() & level_bit(record.level)) != 0);
  const auto opposite = query::Query::parse("NOT (" + std::string(words) + ")");
  CHECK(!opposite || opposite->matches(record) != matches);
}

}  // namespace lignum::fuzz::query_fuzz
