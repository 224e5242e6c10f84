#include "storage/query/unicode.h"

#include <utf8proc.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "storage/text/encoding.h"

namespace lignum::query {

namespace {

struct CodeRange {
  std::int32_t first = 0;
  std::int32_t last = 0;
  [[nodiscard]] constexpr bool has(std::int32_t code) const {
    return code >= first && code <= last;
  }
};

constexpr CodeRange kAscii{.first = 0, .last = 0x7F};
constexpr CodeRange kLatinLetters{.first = 0xC0, .last = 0x17F};
constexpr CodeRange kCommonHan{.first = 0x4E00, .last = 0x9FFF};
constexpr CodeRange kHangulSyllables{.first = 0xAC00, .last = 0xD7A3};
// Vowels and final consonants, which compose with the preceding letter.
constexpr CodeRange kTrailingJamo{.first = 0x1160, .last = 0x11FF};
constexpr CodeRange kWidthForms{.first = 0xFF00, .last = 0xFFEF};
constexpr CodeRange kSelectors{.first = 0xFE00, .last = 0xFE0F};
constexpr CodeRange kMoreSelectors{.first = 0xE0100, .last = 0xE01EF};
constexpr std::int32_t kDottedCapitalI = 0x130;
constexpr std::int32_t kDotlessI = 0x131;
constexpr std::int32_t kDotAbove = 0x307;
constexpr std::int32_t kZeroWidthSpace = 0x200B;

// utf8proc has no script property, so these are blocks, in ascending order.
constexpr auto kUnspacedBlocks = std::to_array<CodeRange>({
    {.first = 0x0E00, .last = 0x0EFF},    // Thai, Lao
    {.first = 0x1000, .last = 0x109F},    // Myanmar
    {.first = 0x1100, .last = 0x11FF},    // Hangul Jamo
    {.first = 0x1780, .last = 0x17FF},    // Khmer
    {.first = 0x1950, .last = 0x19DF},    // Tai Le, New Tai Lue
    {.first = 0x1A20, .last = 0x1AAF},    // Tai Tham
    {.first = 0x3000, .last = 0xA4CF},    // kana, Bopomofo, Han, Yi
    {.first = 0xA960, .last = 0xA97F},    // Hangul Jamo Extended-A
    {.first = 0xA9E0, .last = 0xA9FF},    // Myanmar Extended-B
    {.first = 0xAA60, .last = 0xAADF},    // Myanmar Extended-A, Tai Viet
    {.first = 0xAC00, .last = 0xD7FF},    // Hangul
    {.first = 0xF900, .last = 0xFAFF},    // compatibility ideographs
    {.first = 0x1AFF0, .last = 0x1B16F},  // historic kana
    {.first = 0x20000, .last = 0x3FFFF},  // rare Han
});

utf8proc_category_t category_of(std::int32_t code) { return utf8proc_category(code); }
bool is_letter(utf8proc_category_t category) {
  return category >= UTF8PROC_CATEGORY_LU && category <= UTF8PROC_CATEGORY_LO;
}
bool is_mark(utf8proc_category_t category) {
  return category >= UTF8PROC_CATEGORY_MN && category <= UTF8PROC_CATEGORY_ME;
}
int combining_class(std::int32_t code) { return utf8proc_get_property(code)->combining_class; }

bool is_invisible(std::int32_t code) {
  return kSelectors.has(code) || kMoreSelectors.has(code) ||
         (category_of(code) == UTF8PROC_CATEGORY_CF && code != kZeroWidthSpace);
}

bool is_continuation(char c) { return (static_cast<unsigned char>(c) & 0xC0U) == 0x80U; }
bool is_ascii_byte(char c) { return static_cast<unsigned char>(c) < 0x80U; }
bool is_ascii_word(std::int32_t code) {
  return (code >= 'a' && code <= 'z') || (code >= 'A' && code <= 'Z') ||
         (code >= '0' && code <= '9') || code == '_';
}
bool is_literal_character(std::int32_t code) { return is_ascii_word(code) || kCommonHan.has(code); }

// Returns where the character begins that includes the byte at `at`.
std::size_t start_of_character(std::string_view text, std::size_t at) {
  constexpr std::size_t kContinuationsMax = 3;
  std::size_t start = at;
  while (start > 0 && at - start < kContinuationsMax && is_continuation(text[start])) --start;
  return start + character_at(text, start).bytes > at ? start : at;
}

// U+FDFA has the longest decomposition, of 18 code points.
using Decomposition = std::array<std::int32_t, 32>;

// Returns a non-empty part of `buffer`. Hangul syllables stay composed.
std::span<const std::int32_t> decompose(std::int32_t code, Case letters, Decomposition& buffer) {
  if (kCommonHan.has(code) || kHangulSyllables.has(code)) {
    buffer[0] = code;
    return std::span(buffer).first(1);
  }
  // The compatibility forms of symbols are letters, which would join the adjacent word: "№5".
  const utf8proc_category_t category = category_of(code);
  const bool compatible = is_letter(category) || category == UTF8PROC_CATEGORY_ND ||
                          category == UTF8PROC_CATEGORY_ZS || kWidthForms.has(code);
  unsigned options = UTF8PROC_DECOMPOSE;
  if (compatible) options |= UTF8PROC_COMPAT;
  if (letters == Case::kFolded) options |= UTF8PROC_CASEFOLD;
  int unused = 0;
  // NOLINTBEGIN(clang-analyzer-optin.core.EnumCastOutOfRange): a set of flags.
  const auto count = utf8proc_decompose_char(code, buffer.data(), std::ssize(buffer),
                                             static_cast<utf8proc_option_t>(options), &unused);
  // NOLINTEND(clang-analyzer-optin.core.EnumCastOutOfRange)
  CHECK(count > 0 && count <= std::ssize(buffer));
  const auto codes = std::span(buffer).first(static_cast<std::size_t>(count));
  if (letters == Case::kFolded) std::ranges::replace(codes, kDotlessI, std::int32_t{'i'});
  return codes;
}

// A stable sort by combining class.
void order_marks(std::span<std::int32_t> marks) {
  std::multimap<int, std::int32_t> ordered;
  for (const std::int32_t mark : marks) ordered.emplace(combining_class(mark), mark);
  std::ranges::transform(ordered, marks.begin(), [](const auto& each) { return each.second; });
}

// Normalizes one cluster at a time: a character with the marks that follow it. utf8proc_map() is
// not used because it rejects invalid UTF-8, and orders marks in quadratic time.
class Normalizer {
 public:
  // `sources` may be null.
  Normalizer(Case letters, std::string& out, std::vector<Span>* sources)
      : letters_(letters), out_(out), sources_(sources) {}

  void run(std::string_view text) {
    out_.clear();
    out_.reserve(text.size());
    for (std::size_t at = 0; at < text.size();) {
      const Character next = character_at(text, at);
      const std::size_t end = at + next.bytes;
      const bool stands_alone =
          kAscii.has(next.code) && (end == text.size() || is_ascii_byte(text[end]));
      if (stands_alone || next.code == Character::kInvalid) {
        flush(at);
        out_ += letters_ == Case::kFolded ? ascii_lower(text[at]) : text[at];
        note_source({.begin = at, .end = end});
      } else if (!is_invisible(next.code)) {
        add(next.code, at);
      }
      at = end;
    }
    flush(text.size());
  }

 private:
  void add(std::int32_t code, std::size_t at) {
    const auto parts = decompose(code, letters_, buffer_);
    if (!kTrailingJamo.has(parts.front()) && !is_mark(category_of(parts.front()))) flush(at);
    if (cluster_.empty()) cluster_begin_ = at;
    for (const std::int32_t part : parts) {
      const bool dots_an_i = part == kDotAbove && !cluster_.empty() && cluster_.back() == 'i';
      if (!dots_an_i || letters_ == Case::kExact) cluster_.push_back(part);
    }
  }

  void flush(std::size_t end) {
    if (cluster_.empty()) return;
    if (cluster_.size() > 1) compose();
    for (const std::int32_t code : cluster_) append_character(code, out_);
    note_source({.begin = cluster_begin_, .end = end});
    cluster_.clear();
  }

  // Canonical ordering and composition (UAX #15).
  void compose() {
    for (auto marks = cluster_.begin(); marks != cluster_.end();) {
      const auto starter = std::ranges::find(marks, cluster_.end(), 0, combining_class);
      if (starter - marks > 1) order_marks({marks, starter});
      marks = starter == cluster_.end() ? starter : starter + 1;
    }
    const auto count = utf8proc_normalize_utf32(
        cluster_.data(), std::ssize(cluster_),
        // NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): a set of flags.
        static_cast<utf8proc_option_t>(UTF8PROC_COMPOSE | UTF8PROC_STABLE));
    CHECK(count > 0);
    cluster_.resize(static_cast<std::size_t>(count));
  }

  void note_source(Span source) {
    if (sources_ != nullptr) sources_->resize(out_.size(), source);
  }

  const Case letters_;
  std::string& out_;
  std::vector<Span>* const sources_;
  std::vector<std::int32_t> cluster_;
  std::size_t cluster_begin_ = 0;
  Decomposition buffer_{};
};

// `code` is a code point outside of ASCII.
bool hides_literals(std::int32_t code) {
  // Frequent characters that need no lookup.
  constexpr CodeRange kGreekToHebrew{.first = 0x370, .last = 0x5FF};
  constexpr CodeRange kKana{.first = 0x3040, .last = 0x30FF};
  if (kCommonHan.has(code) || kGreekToHebrew.has(code) || kKana.has(code) ||
      kHangulSyllables.has(code))
    return false;
  if (is_invisible(code) || code == kDotAbove || code == kDottedCapitalI) return true;
  Decomposition buffer;
  const auto parts = decompose(code, Case::kFolded, buffer);
  // An accented letter is composed again.
  constexpr CodeRange kVietnamese{.first = 0x1EA0, .last = 0x1EF9};
  if ((kLatinLetters.has(code) || kVietnamese.has(code)) && is_mark(category_of(parts.back())))
    return false;
  return std::ranges::any_of(parts, is_literal_character);
}

}  // namespace

Character character_at(std::string_view text, std::size_t at) {
  if (is_ascii_byte(text[at])) return {.code = static_cast<unsigned char>(text[at])};
  std::int32_t code = 0;
  const auto bytes = utf8proc_iterate(reinterpret_cast<const utf8proc_uint8_t*>(&text[at]),
                                      static_cast<utf8proc_ssize_t>(text.size() - at), &code);
  if (bytes <= 0) return {};
  return {.code = code, .bytes = static_cast<std::size_t>(bytes)};
}

void append_character(std::int32_t code, std::string& out) {
  std::array<utf8proc_uint8_t, 4> bytes{};
  const auto count = static_cast<std::size_t>(utf8proc_encode_char(code, bytes.data()));
  for (const utf8proc_uint8_t byte : std::span(bytes).first(count)) out += static_cast<char>(byte);
}

std::int32_t uppercase_of(std::int32_t code) {
  // Unicode has no simple mapping for this letter, but utf8proc adds one.
  return code == U'ß' ? code : utf8proc_toupper(code);
}

std::int32_t lowercase_of(std::int32_t code) { return utf8proc_tolower(code); }

std::size_t skip_ascii(std::string_view text, std::size_t from) {
  constexpr std::uint64_t kHighBits = 0x8080808080808080;
  for (std::uint64_t eight = 0; from + sizeof eight <= text.size(); from += sizeof eight) {
    std::memcpy(&eight, &text[from], sizeof eight);
    if ((eight & kHighBits) != 0) break;
  }
  while (from < text.size() && is_ascii_byte(text[from])) ++from;
  return from;
}

std::string_view with_valid_utf8(std::string_view text, std::string& buffer) {
  buffer.clear();
  std::size_t copied = 0;
  for (std::size_t at = skip_ascii(text, 0); at < text.size();) {
    const Character next = character_at(text, at);
    if (next.code == Character::kInvalid) {
      if (buffer.empty() || at > copied) buffer.append(text, copied, at - copied) += "\uFFFD";
      copied = at + 1;
    }
    at = skip_ascii(text, at + next.bytes);
  }
  return buffer.empty() ? text : buffer.append(text, copied);
}

std::size_t space_bytes(std::string_view text) {
  if (text.empty()) return 0;
  if (is_ascii_byte(text[0])) return std::string_view(" \t\n\r").contains(text[0]) ? 1 : 0;
  const Character first = character_at(text, 0);
  const bool is_space =
      first.code != Character::kInvalid && category_of(first.code) == UTF8PROC_CATEGORY_ZS;
  return is_space ? first.bytes : 0;
}

Case case_of(std::string_view text) {
  for (std::size_t at = 0; at < text.size();) {
    const Character next = character_at(text, at);
    at += next.bytes;
    if (next.code == Character::kInvalid) continue;
    const utf8proc_category_t category = category_of(next.code);
    if (category == UTF8PROC_CATEGORY_LU || category == UTF8PROC_CATEGORY_LT) return Case::kExact;
  }
  return Case::kFolded;
}

std::string_view normalized(std::string_view text, Case letters, std::string& buffer) {
  if (!is_ascii(text)) {
    Normalizer(letters, buffer, nullptr).run(text);
    return buffer;
  }
  if (letters == Case::kExact) return text;
  buffer = text;
  for (char& c : buffer) c = ascii_lower(c);
  return buffer;
}

std::string normalized(std::string_view text, Case letters) {
  std::string buffer;
  return std::string(normalized(text, letters, buffer));
}

std::vector<Span> sources_of(std::string_view text, Case letters) {
  std::string out;
  std::vector<Span> sources;
  Normalizer(letters, out, &sources).run(text);
  return sources;
}

CharacterClass class_of(std::int32_t code) {
  if (code <= kAscii.last) {
    return is_ascii_word(code) ? CharacterClass::kWord : CharacterClass::kSeparator;
  }
  const utf8proc_category_t category = category_of(code);
  if (is_mark(category)) return CharacterClass::kMark;
  if (category == UTF8PROC_CATEGORY_ND) return CharacterClass::kWord;
  if (!is_letter(category) && category != UTF8PROC_CATEGORY_NL) return CharacterClass::kSeparator;
  const auto* const block = std::ranges::lower_bound(kUnspacedBlocks, code, {}, &CodeRange::last);
  const bool is_unspaced = block != kUnspacedBlocks.end() && block->has(code);
  return is_unspaced ? CharacterClass::kUnspaced : CharacterClass::kWord;
}

CharacterClass class_before(std::string_view text, std::size_t at) {
  while (at > 0) {
    at = start_of_character(text, at - 1);
    const CharacterClass found = class_of(character_at(text, at).code);
    if (found != CharacterClass::kMark) return found;
  }
  return CharacterClass::kSeparator;
}

bool is_boundary(std::string_view text, std::size_t at) {
  if (at == 0 || at == text.size()) return true;
  if (start_of_character(text, at) != at) return false;
  const CharacterClass next = class_of(character_at(text, at).code);
  if (next == CharacterClass::kMark) return false;
  return next != CharacterClass::kWord || class_before(text, at) != CharacterClass::kWord;
}

std::string longest_literal(std::string_view text) {
  std::string_view longest;
  for (std::size_t at = 0, begin = 0; at < text.size();) {
    const Character next = character_at(text, at);
    at += next.bytes;
    if (!is_literal_character(next.code)) begin = at;
    if (at - begin > longest.size()) longest = text.substr(begin, at - begin);
  }
  std::string literal(longest);
  for (char& c : literal) c = ascii_lower(c);
  return literal;
}

bool may_hide_literals(std::string_view text) {
  for (std::size_t at = skip_ascii(text, 0); at < text.size();) {
    const Character next = character_at(text, at);
    if (next.code != Character::kInvalid && hides_literals(next.code)) return true;
    at = skip_ascii(text, at + next.bytes);
  }
  return false;
}

}  // namespace lignum::query
