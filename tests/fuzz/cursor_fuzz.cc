// Fuzzes the cursor parser. An accepted cursor must format to an equivalent one.

#include "net/client/tail/tail_cursor.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::cursor_fuzz {

FUZZ_TARGET(cursor, bytes) {
  const auto positions = net::parse_cursor(text_of(bytes));
  if (!positions) return;
  const auto again = net::parse_cursor(net::format_cursor(*positions));
  CHECK(again.has_value() && *again == *positions);
}

}  // namespace lignum::fuzz::cursor_fuzz
