#include "net/client/tail/tail_progress.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string_view>

#include "net/client/tail/tail_cursor.h"

namespace lignum::net {

std::optional<std::uint64_t> percent_searched(std::string_view begin, std::string_view now,
                                              std::string_view end) {
  const auto begins = parse_cursor(begin);
  const auto positions = parse_cursor(now);
  const auto ends = parse_cursor(end);
  if (!begins || !positions || !ends) return std::nullopt;
  std::uint64_t searched = 0;
  std::uint64_t total = 0;
  for (const auto& [shard, position] : *positions) {
    const auto first = begins->find(shard);
    const auto last = ends->find(shard);
    if (first == begins->end() || last == ends->end()) continue;
    const auto from = std::min(first->second.offset, last->second.offset);
    searched += std::clamp(position.offset, from, last->second.offset) - from;
    total += last->second.offset - from;
  }
  return total == 0 ? std::nullopt : std::optional(100 * searched / total);
}

}  // namespace lignum::net
