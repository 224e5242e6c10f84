#pragma once

// The words by which a finder knows records, and those that a query needs.
//
// "This word is absent" must never be wrong, because records are then left out, or under a NOT
// counted, without being read. So these words are cruder than those of a query: every boundary of
// unicode.h separates them, and so do marks and the T of 2026-12-22T07:23. ASCII case is ignored.
// A change requires a new storage::search_index_version().

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace lignum::query {

// The hash of a word. It is stored in finders.
using TokenHash = std::uint64_t;

// Adds the words of every form in which a condition compares the text: as it is, normalized and
// case-folded, each with and without colours and JSON escapes. Some are added more than once.
void add_tokens(std::string_view text, std::vector<TokenHash>& tokens);

// Returns words that add_tokens() finds in every text with a match of `parts` in one of these
// forms. A wildcard stands between each two parts, and the match begins and ends at word
// boundaries. The result may be empty.
[[nodiscard]] std::vector<TokenHash> needles_of(std::span<const std::string> parts);

}  // namespace lignum::query
