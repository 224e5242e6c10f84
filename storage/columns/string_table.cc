#include "storage/columns/string_table.h"

#include <bit>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "raft/base/yield_point.h"
#include "storage/text/secret_hash.h"
#include "storage/text/short_bytes.h"

namespace lignum::columns {

DistinctTexts distinct_texts(std::span<const std::string_view> sequence, std::size_t distinct_max) {
  // Linear probing in a table that never grows. A slot has the number of its text plus one.
  std::vector<std::uint32_t> slots(std::bit_ceil(2 * distinct_max + 1));
  const std::size_t mask = slots.size() - 1;
  const SecretHash hash;
  DistinctTexts found{.texts = {}, .numbers = std::vector<std::uint64_t>(sequence.size())};
  for (std::size_t i = 0; i < sequence.size(); ++i) {
    yield_point(sequence[i].size());
    const std::string_view text = sequence[i];
    // Many columns are constant within a stream.
    if (found.texts.size() == 1 && equal_short(text, found.texts.front())) continue;
    std::size_t at = hash(text) & mask;
    while (slots[at] != 0 && !equal_short(text, found.texts[slots[at] - 1])) at = (at + 1) & mask;
    if (slots[at] == 0) {
      if (found.texts.size() == distinct_max) return {};
      found.texts.push_back(text);
      slots[at] = static_cast<std::uint32_t>(found.texts.size());
    }
    found.numbers[i] = slots[at] - 1;
  }
  return found;
}

}  // namespace lignum::columns
