#pragma once

// The words by which a finder knows records, and those that a query needs.
//
// "This word is absent" must never be wrong, because records are then left out, or under a NOT
// counted, without being read. So these words are cruder than those of a query: runs of ASCII
// letters, digits and '_' in lower case, which every other byte separates. So does the T of
// 2026-12-22T07:23. Whoever changes them raises storage::kFinderVersion.

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace lignum::query {

// The hash of a word. It is stored in finders.
using Word = std::uint64_t;

// Adds all words that a condition can find in the text. Some are added more than once.
void add_words(std::string_view text, std::vector<Word>& words);

// Whether a '*' stands for other text.
enum class Stars : bool { kLiteral, kWild };

// Returns words that add_words() finds in every text which contains `text`, in any case, beginning
// and ending where words do. May be empty.
[[nodiscard]] std::vector<Word> needles_of(std::string_view text, Stars stars);

// Returns the longest run of the characters of words in `text`, in lower case. May be empty.
[[nodiscard]] std::string longest_piece(std::string_view text);

}  // namespace lignum::query
