#include "storage/query/phrase.h"

#include <string.h>  // NOLINT(modernize-deprecated-headers): memmem is not in <cstring>.

#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "storage/query/json_normalization.h"
#include "storage/query/unicode.h"

namespace lignum::query {

namespace {

constexpr std::size_t kNowhere = std::string_view::npos;
constexpr std::string_view kQuotes = "\"'`";

// Unlike string_view::find, memmem takes linear time.
std::size_t position_of(std::string_view part, std::string_view text, std::size_t from) {
  if (from >= text.size()) return kNowhere;
  const void* const found = ::memmem(&text[from], text.size() - from, part.data(), part.size());
  if (found == nullptr) return kNowhere;
  return static_cast<std::size_t>(static_cast<const char*>(found) - text.data());
}

// True for the position of the T in 2026-12-22T07:23:15.
bool separates_date_and_time(std::string_view text, std::size_t at) {
  if (at < 2 || at + 2 >= text.size() || (text[at] != 'T' && text[at] != 't')) return false;
  return std::ranges::all_of(std::array{text[at - 2], text[at - 1], text[at + 1], text[at + 2]},
                             [](char c) { return c >= '0' && c <= '9'; });
}
bool begins_word(std::string_view text, std::size_t at) {
  return is_boundary(text, at) || separates_date_and_time(text, at - 1);
}
bool ends_word(std::string_view text, std::size_t at) {
  return is_boundary(text, at) || separates_date_and_time(text, at);
}

// Applies `find` to the normalized text, first as it is stored and then with its escapes decoded.
template <class Find>
bool occurs_in(std::string_view text, Case letters, const Find& find) {
  std::string buffer;
  if (find(normalized(text, letters, buffer))) return true;
  const std::optional<std::string> decoded = with_strings_unescaped(text);
  return decoded && find(normalized(*decoded, letters, buffer));
}

// Repeats `find` on the normalized text, and maps its matches back.
template <class Find>
std::vector<Span> spans_in(std::string_view text, Case letters, const Find& find) {
  std::string buffer;
  const std::string_view form = normalized(text, letters, buffer);
  std::vector<Span> spans;
  for (auto found = find(form, 0); found; found = find(form, found->end)) spans.push_back(*found);
  if (spans.empty() || is_ascii(text)) return spans;
  const std::vector<Span> sources = sources_of(text, letters);
  for (Span& span : spans) {
    span = {.begin = sources[span.begin].begin, .end = sources[span.end - 1].end};
  }
  return spans;
}

bool skip_one_of(std::string_view& text, std::string_view characters) {
  const bool there = !text.empty() && characters.contains(text.front());
  text.remove_prefix(there ? 1 : 0);
  return there;
}

void skip_blanks(std::string_view& text) {
  text.remove_prefix(std::min(text.find_first_not_of(" \t"), text.size()));
}

// True if the value that has a word boundary at `at` goes on: web1.example.com, or a longer name in
// a script without spaces.
bool value_continues(std::string_view text, std::size_t at) {
  const auto class_at = [text](std::size_t position) {
    return position < text.size() ? class_of(character_at(text, position).code)
                                  : CharacterClass::kSeparator;
  };
  if (class_at(at) == CharacterClass::kUnspaced) {
    return class_before(text, at) == CharacterClass::kUnspaced;
  }
  return class_at(at + 1) == CharacterClass::kWord && std::string_view(".-:/@").contains(text[at]);
}

}  // namespace

std::vector<std::string> split_at_stars(std::string_view text) {
  std::vector<std::string> parts(1);
  for (const char c : text) {
    if (c == '*') {
      parts.emplace_back();
    } else {
      parts.back() += c;
    }
  }
  return parts;
}

// ---------------------------------------------------------------- phrases

Phrase::Phrase(std::string_view text, Kind kind)
    : letters_(case_of(text)),
      parts_(kind == Kind::kWildcard ? split_at_stars(text) : std::vector{std::string(text)}) {
  for (std::string& part : parts_) part = normalized(part, letters_);
  open_start_ = kind == Kind::kAnywhere || parts_.front().empty();
  open_end_ = kind == Kind::kAnywhere || parts_.back().empty();
  std::erase(parts_, "");
}

bool Phrase::is_in(std::string_view text) const {
  return empty() ||
         occurs_in(text, letters_, [this](std::string_view form) { return find(form, 0); });
}

std::vector<Span> Phrase::find_all(std::string_view text) const {
  if (empty()) return {};
  return spans_in(text, letters_,
                  [this](std::string_view form, std::size_t from) { return find(form, from); });
}

std::string Phrase::literal() const {
  std::string longest;
  for (const std::string& part : parts_) {
    std::string literal = longest_literal(part);
    if (literal.size() > longest.size()) longest = std::move(literal);
  }
  return longest;
}

std::vector<Fragment> Phrase::fragments() const {
  std::vector<Fragment> fragments;
  fragments.reserve(parts_.size());
  for (std::size_t i = 0; i < parts_.size(); ++i) {
    fragments.push_back({.text = parts_[i],
                         .open_start = i > 0 || open_start_,
                         .open_end = i + 1 < parts_.size() || open_end_,
                         .form = letters_});
  }
  return fragments;
}

std::optional<Span> Phrase::find(std::string_view text, std::size_t from) const {
  const std::string& first = parts_.front();
  for (std::size_t at = position_of(first, text, from); at != kNowhere;
       at = position_of(first, text, at + 1)) {
    if (!open_start_ && !begins_word(text, at)) continue;
    const std::size_t end = at + first.size();
    if (parts_.size() == 1) {
      if (open_end_ || ends_word(text, end)) return Span{.begin = at, .end = end};
      continue;
    }
    const std::size_t space = std::min(text.find_first_of(" \t\n\f\r", end), text.size());
    if (const auto last = find_rest(text, {.begin = end, .end = space})) {
      return Span{.begin = at, .end = *last};
    }
    // A later start before the same space would leave even less text to match.
    at = space;
  }
  return std::nullopt;
}

std::optional<std::size_t> Phrase::find_rest(std::string_view text, Span within) const {
  const std::string_view token = text.substr(0, within.end);
  std::size_t end = within.begin;
  for (std::size_t i = 1; i < parts_.size(); ++i) {
    const std::string& part = parts_[i];
    const bool needs_boundary = i + 1 == parts_.size() && !open_end_;
    std::size_t at = position_of(part, token, end);
    while (at != kNowhere && needs_boundary && !ends_word(text, at + part.size())) {
      at = position_of(part, token, at + 1);
    }
    if (at == kNowhere) return std::nullopt;
    end = at + part.size();
  }
  return end;
}

// ---------------------------------------------------------------- pairs

InlinePair::InlinePair(std::string_view name, std::string_view value, Extent extent)
    : extent_(extent),
      letters_(extent == Extent::kWhole || case_of(name) == Case::kExact ? Case::kExact
                                                                         : case_of(value)),
      name_(normalized(name, letters_)),
      value_(normalized(value, letters_)),
      written_value_(value) {}

bool InlinePair::is_in(std::string_view text) const {
  return occurs_in(text, letters_, [this](std::string_view form) { return find(form, 0); });
}

std::vector<Span> InlinePair::find_all(std::string_view text) const {
  return spans_in(text, letters_,
                  [this](std::string_view form, std::size_t from) { return find(form, from); });
}

bool InlinePair::is_punctuated_value(std::string_view token) const {
  constexpr auto kPunctuation = std::to_array<std::string_view>(
      {",", ";", ")", "]", "}", "'", "\"", "，", "。", "；", "、", "）"});
  skip_one_of(token, "'");
  if (extent_ != Extent::kWhole || !token.starts_with(written_value_)) return false;
  token.remove_prefix(written_value_.size());
  return token == "." || token == ":" ||
         std::ranges::any_of(kPunctuation, [token](auto sign) { return token.starts_with(sign); });
}

std::optional<Span> InlinePair::find(std::string_view text, std::size_t from) const {
  // Both may consist of invisible characters.
  if (name_.empty() || value_.empty()) return std::nullopt;
  for (std::size_t at = position_of(name_, text, from); at != kNowhere;
       at = position_of(name_, text, at + 1)) {
    if (!is_boundary(text, at)) continue;
    if (const auto end = value_after(text, at + name_.size())) {
      return Span{.begin = at, .end = *end};
    }
  }
  return std::nullopt;
}

std::optional<std::size_t> InlinePair::value_after(std::string_view text, std::size_t at) const {
  std::string_view rest = text.substr(at);
  skip_one_of(rest, kQuotes);
  skip_blanks(rest);
  if (!skip_one_of(rest, ":=")) return std::nullopt;
  if (!value_.starts_with('=')) skip_one_of(rest, "=");
  skip_blanks(rest);
  if (!kQuotes.contains(value_.front())) skip_one_of(rest, kQuotes);
  if (!rest.starts_with(value_)) return std::nullopt;
  const std::size_t end = text.size() - rest.size() + value_.size();
  if (!is_boundary(text, end) || (extent_ == Extent::kWhole && value_continues(text, end))) {
    return std::nullopt;
  }
  return end;
}

}  // namespace lignum::query
