#include "net/query/words.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/records/text_line.h"

namespace lignum::query {

namespace {

// Each costs a search one read for every segment.
constexpr std::size_t kNeedlesMax = 12;

// The only characters outside of ASCII that match ASCII letters if case is ignored: the Kelvin sign
// and the long s.
constexpr std::array<std::pair<std::string_view, std::string_view>, 2> kOddLetters = {
    {{"\xE2\x84\xAA", "k"}, {"\xC5\xBF", "s"}}};

// For each byte of a word its small form; 0 for other bytes.
constexpr std::array<std::uint8_t, 256> kSmall = [] {
  std::array<std::uint8_t, 256> small{};
  for (const char c : std::string_view("abcdefghijklmnopqrstuvwxyz0123456789_")) {
    const auto byte = static_cast<std::uint8_t>(c);
    small.at(byte) = byte;
    if (c >= 'a') small.at(byte - 'a' + 'A') = byte;
  }
  return small;
}();

std::uint8_t small_of(char c) { return kSmall[static_cast<std::uint8_t>(c)]; }
bool is_figure(char c) { return c >= '0' && c <= '9'; }

// Returns true if the text has colours or characters outside of ASCII.
bool split_into_words(std::string_view text, std::vector<Word>& words) {
  // FNV-1a, which needs no copy in lower case; then the last step of SplitMix64, because finders
  // use all bits.
  constexpr std::uint64_t kBasis = 0xCBF29CE484222325;
  constexpr std::uint64_t kPrime = 0x100000001B3;
  bool is_odd = false;
  for (std::size_t at = 0; at < text.size(); ++at) {
    const std::size_t begin = at;
    std::uint64_t hash = kBasis;
    for (; at < text.size() && small_of(text[at]) != 0; ++at) {
      const std::uint8_t letter = small_of(text[at]);
      if (letter == 't' && at > begin && is_figure(text[at - 1]) && at + 1 < text.size() &&
          is_figure(text[at + 1])) {
        break;
      }
      hash = (hash ^ letter) * kPrime;
    }
    if (at > begin) {
      hash = (hash ^ (hash >> 30U)) * 0xBF58476D1CE4E5B9;
      hash = (hash ^ (hash >> 27U)) * 0x94D049BB133111EB;
      words.push_back(hash ^ (hash >> 31U));
    }
    if (at < text.size())
      is_odd |= text[at] == '\x1b' || static_cast<std::uint8_t>(text[at]) > 0x7F;
  }
  return is_odd;
}

bool has_odd_letter(std::string_view text) {
  return std::ranges::any_of(kOddLetters,
                             [&](const auto& odd) { return text.contains(odd.first); });
}

void split_with_odd_letters(std::string_view text, std::vector<Word>& words) {
  if (!has_odd_letter(text)) return;
  std::string plain;
  while (!text.empty()) {
    const auto* const odd = std::ranges::find_if(
        kOddLetters, [&](const auto& each) { return text.starts_with(each.first); });
    plain += odd == kOddLetters.end() ? text.substr(0, 1) : odd->second;
    text.remove_prefix(odd == kOddLetters.end() ? 1 : odd->first.size());
  }
  split_into_words(plain, words);
}

}  // namespace

void add_words(std::string_view text, std::vector<Word>& words) {
  if (!split_into_words(text, words)) return;
  split_with_odd_letters(text, words);
  if (!text.contains('\x1b')) return;
  // A colour may begin in the middle of a word.
  const std::string plain(records::without_colors(text));
  split_into_words(plain, words);
  split_with_odd_letters(plain, words);
}

std::vector<Word> needles_of(std::string_view text, Stars stars) {
  std::vector<Word> needles;
  if (has_odd_letter(text)) return needles;
  std::string whole(text);
  for (std::size_t star = 0; stars == Stars::kWild && star < whole.size(); ++star) {
    if (whole[star] != '*') continue;
    // What touches a star may be a part of a word.
    for (std::size_t at = star; at > 0 && small_of(whole[at - 1]) != 0; --at) whole[at - 1] = ' ';
    for (std::size_t at = star + 1; at < whole.size() && small_of(whole[at]) != 0; ++at) {
      whole[at] = ' ';
    }
  }
  split_into_words(whole, needles);
  needles.resize(std::min(needles.size(), kNeedlesMax));
  return needles;
}

std::string longest_piece(std::string_view text) {
  std::string longest;
  std::string piece;
  for (const char c : text) {
    if (small_of(c) != 0) {
      piece += static_cast<char>(small_of(c));
      continue;
    }
    if (piece.size() > longest.size()) longest = piece;
    piece.clear();
  }
  return piece.size() > longest.size() ? piece : longest;
}

}  // namespace lignum::query
