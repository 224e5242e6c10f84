// Fuzzes the connection string parser. An accepted string must round-trip, and no error message may
// contain a key.

#include <string_view>

#include "net/client/connection_string.h"
#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::connection_string_fuzz {

FUZZ_TARGET(connection_string, bytes) {
  const std::string_view text = text_of(bytes);
  const auto line = parse_connection_string(text);
  if (!line) {
    // An error may mention the key prefix, but never the key itself.
    constexpr std::string_view kKeyStart = "lgn_";
    const std::string_view message = line.error().message();
    for (auto at = text.find(kKeyStart); at != std::string_view::npos;
         at = text.find(kKeyStart, at + 1)) {
      const std::string_view key = text.substr(at, kKeyStart.size() + 8);
      CHECK(key.size() < kKeyStart.size() + 8 || !message.contains(key));
    }
    return;
  }
  const auto again = parse_connection_string(format_connection_string(*line));
  CHECK(again.has_value() && *again == *line);
}

}  // namespace lignum::fuzz::connection_string_fuzz
