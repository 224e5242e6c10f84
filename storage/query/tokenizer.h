#pragma once

// Splits record text into tokens for the search index, and derives the tokens that a query requires
// (its needles). A token is a word or a part of one. The search index stores the hashes of the
// tokens in each range of records, so that a search skips ranges that lack a needle.
//
// A false negative is never acceptable, because records would be skipped (or, under a NOT, counted)
// without being read. Tokens are therefore finer-grained than the words of a query: text is split
// at every boundary of unicode.h, at combining marks, and at the T of 2026-12-22T07:23. ASCII case
// is ignored. Any change requires a new storage::search_index_version().

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/function_ref.h"

namespace lignum::query {

// The hash of a token, as stored in search indexes.
using TokenHash = std::uint64_t;

// Calls `visit` for every form in which a condition compares the text: original, normalized and
// case-folded, each with and without color sequences and JSON escapes. A form may be repeated.
void each_form(std::string_view text, FunctionRef<void(std::string_view form)> visit);

// Adds the tokens of each_form() of the text. May add duplicates.
void add_tokens(std::string_view text, std::vector<TokenHash>& tokens);

// Returns tokens that add_tokens() produces for every text that matches `parts` in one of these
// forms. Consecutive parts are separated by a wildcard, and the match begins and ends at word
// boundaries. The result may be empty.
[[nodiscard]] std::vector<TokenHash> needles_of(std::span<const std::string> parts);

}  // namespace lignum::query
