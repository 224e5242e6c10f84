#include "storage/query/condition.h"

#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <charconv>
#include <compare>
#include <cstddef>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/phrase.h"
#include "storage/query/unicode.h"
#include "storage/text/measure.h"
#include "storage/text/regex_limit.h"

namespace lignum::query {

bool is_word_character(char c) {
  return std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '_';
}

namespace {

// Compares digits without a sign.
std::strong_ordering compare_digits(std::string_view left, std::string_view right) {
  const auto sizes = [](std::string_view text) {
    const std::size_t point = std::min(text.find('.'), text.size());
    std::string_view whole = text.substr(0, point);
    std::string_view fraction = text.substr(std::min(point + 1, text.size()));
    whole.remove_prefix(std::min(whole.find_first_not_of('0'), whole.size()));
    fraction = fraction.substr(0, fraction.find_last_not_of('0') + 1);
    return std::tuple(whole.size(), whole, fraction);
  };
  return sizes(left) <=> sizes(right);
}

// Where the number is in relation to the bound.
std::partial_ordering compare(const Number& number, const NumberBound& bound) {
  const auto order = number.rounded <=> bound.rounded;
  if (order != 0 || number.digits.empty() || bound.digits.empty()) return order;
  const std::string_view right = bound.digits;
  const bool negative = number.digits.starts_with('-');
  // Zeros.
  if (negative != right.starts_with('-')) return order;
  if (negative) return compare_digits(right.substr(1), number.digits.substr(1));
  return compare_digits(number.digits, right);
}

}  // namespace

bool read_number(std::string_view text, Number& number) {
  // Not "inf" and "nan".
  if (text.empty() || text.find_first_not_of("0123456789+-.eE") != std::string_view::npos) {
    return false;
  }
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number.rounded);
  const bool has_exponent = text.find_first_of("eE") != std::string_view::npos;
  number.digits = has_exponent ? std::string_view() : text;
  return error == std::errc() && end == text.data() + text.size();
}

bool NumberRange::contains(const Number& number) const {
  const auto above = compare(number, low);
  const auto below = compare(number, high);
  return (low.excluded ? above > 0 : above >= 0) && (high.excluded ? below < 0 : below <= 0);
}

namespace {

re2::StringPiece literal_of(std::string_view text) { return {text.data(), text.size()}; }

bool has_one_of(std::string_view pattern, std::span<const std::string_view> signs) {
  return std::ranges::any_of(signs, [&](std::string_view sign) { return pattern.contains(sign); });
}

// True if a match may depend on the surrounding text. False positives are possible.
bool looks_around(std::string_view pattern) {
  constexpr auto kAnchors = std::to_array<std::string_view>({"^", "$", "\\b", "\\B", "\\A", "\\z"});
  // The byte after a value may complete a character that is cut off at the end of the value. These
  // can tell such a character from U+FFFD.
  constexpr auto kCodes = std::to_array<std::string_view>({"\\x", "\\p", "\\P", "\\C", "\uFFFD"});
  return has_one_of(pattern, kAnchors) || has_one_of(pattern, kCodes) ||
         (pattern.contains('[') && !is_ascii(pattern));
}

// \S and the like do not count as capital letters.
Case case_of_pattern(std::string_view pattern) {
  std::string letters;
  for (std::size_t at = 0; at < pattern.size(); ++at) {
    if (pattern[at] == '\\') {
      ++at;
    } else {
      letters += pattern[at];
    }
  }
  return case_of(letters);
}

// Returns Condition::alternatives_ for a valid pattern.
std::vector<std::string> alternatives_in(std::string_view pattern) {
  while (pattern.starts_with("(?i)") || pattern.starts_with("(?-i)"))
    pattern.remove_prefix(pattern.find(')') + 1);
  if (pattern.starts_with('(') && pattern.ends_with(')'))
    pattern = pattern.substr(1, pattern.size() - 2);
  std::vector<std::string> texts(1);
  for (std::size_t at = 0; at < pattern.size(); ++at) {
    if (pattern[at] == '|') {
      texts.emplace_back();
      continue;
    }
    const bool is_escape = pattern[at] == '\\' && at + 1 < pattern.size();
    const char c = pattern[is_escape ? ++at : at];
    const bool is_special =
        is_escape ? is_word_character(c) : std::string_view(R"(\.+*?()[]{}^$)").contains(c);
    if (is_special || c < ' ' || c > '~') return {};
    texts.back() += c;
  }
  return texts;
}

// A match that leaves a string has a quote. One that leaves another value, as in `: 200,`, begins
// or ends with the punctuation around it.
bool is_within_json_token(std::string_view text) {
  constexpr std::string_view kAround = "{}:, ";
  const auto is_special = [](unsigned char c) { return c == '"' || c < ' '; };
  return !text.empty() && std::ranges::none_of(text, is_special) &&
         !kAround.contains(text.front()) && !kAround.contains(text.back());
}

// In RE2 nothing matches an invalid byte, not even '.'.
bool has_match(const re2::RE2& pattern, std::string_view text) {
  std::string buffer;
  return regex_matches(pattern, with_valid_utf8(text, buffer), RegexScope::kAnywhere);
}

bool matches_glob(std::span<const std::string> parts, std::string_view value) {
  if (!value.starts_with(parts.front())) return false;
  value.remove_prefix(parts.front().size());
  for (const std::string& part : parts.subspan(1, parts.size() - 2)) {
    const std::size_t at = value.find(part);
    if (at == std::string_view::npos) return false;
    value.remove_prefix(at + part.size());
  }
  return value.ends_with(parts.back());
}

}  // namespace

Condition Condition::equals(std::string_view text) {
  Condition condition;
  Glob parts = split_at_stars(text);
  // The same literal must occur in an InlinePair with this value, which is normalized.
  if (normalized(text, Case::kExact) == text) condition.literal_ = longest_literal(text);
  if (parts.size() > 1) {
    condition.what_ = std::move(parts);
  } else {
    condition.what_ = std::string(text);
  }
  return condition;
}

Condition Condition::within(NumberRange range) {
  Condition condition;
  condition.what_ = std::move(range);
  return condition;
}

Condition Condition::measuring(QuantityRange range) {
  Condition condition;
  condition.what_ = std::move(range);
  return condition;
}

Condition Condition::contains(Phrase phrase) {
  Condition condition;
  condition.literal_ = phrase.literal();
  condition.what_ = std::move(phrase);
  return condition;
}

Result<Condition> Condition::pattern(std::string_view pattern) {
  if (pattern.find_first_of(R"(\.+*?()|[]{}^$)") == std::string_view::npos) {
    Phrase phrase(pattern, Phrase::Kind::kAnywhere);
    if (!phrase.empty()) return contains(std::move(phrase));
  }
  TRY(check_regex_repetitions(pattern));
  re2::RE2::Options options(re2::RE2::Quiet);
  options.set_max_mem(kPatternBytesMax);
  options.set_case_sensitive(case_of_pattern(pattern) == Case::kExact);
  auto compiled = std::make_shared<const re2::RE2>(literal_of(pattern), options);
  if (!compiled->ok()) return fail(Errc::kInvalidArgument, compiled->error());
  Condition condition;
  if (!looks_around(pattern)) condition.around_ = compiled;
  condition.what_ = Pattern(std::move(compiled));
  condition.alternatives_ = alternatives_in(pattern);
  return condition;
}

Condition Condition::contains(InlinePair pair) {
  Condition condition;
  condition.literal_ = pair.literal();
  condition.what_ = std::move(pair);
  return condition;
}

bool Condition::is_pattern() const {
  return std::holds_alternative<Pattern>(what_) || std::holds_alternative<Phrase>(what_) ||
         std::holds_alternative<Glob>(what_);
}

std::vector<Fragment> Condition::fragments() const {
  if (const auto* phrase = std::get_if<Phrase>(&what_)) return phrase->fragments();
  if (const auto* pair = std::get_if<InlinePair>(&what_)) return pair->fragments();
  if (const auto* text = std::get_if<std::string>(&what_)) return {{.text = *text}};
  if (alternatives_.size() == 1)
    return {{.text = alternatives_.front(), .open_start = true, .open_end = true}};
  std::vector<Fragment> fragments;
  const auto* const glob = std::get_if<Glob>(&what_);
  for (std::size_t i = 0; glob != nullptr && i < glob->size(); ++i) {
    fragments.push_back(
        {.text = (*glob)[i], .open_start = i > 0, .open_end = i + 1 < glob->size()});
  }
  return fragments;
}

bool Condition::stays_in_json_token() const {
  if (const auto* const phrase = std::get_if<Phrase>(&what_)) {
    const std::vector<Fragment> parts = phrase->fragments();
    return parts.size() == 1 && is_within_json_token(parts.front().text);
  }
  return is_substring_search() && !alternatives_.empty() &&
         std::ranges::all_of(alternatives_, is_within_json_token);
}

std::string Condition::json_member() const {
  static const re2::RE2 kMember(R"re([{,]?"?([\w.@-]+)": ?(?:"[^"\\]*"?|[\w.+-]*)[,}]?)re");
  std::string name;
  if (alternatives_.size() == 1) re2::RE2::FullMatch(alternatives_.front(), kMember, &name);
  return name;
}

const re2::RE2* Condition::regex() const {
  const auto* const pattern = std::get_if<Pattern>(&what_);
  return pattern == nullptr ? nullptr : pattern->get();
}

bool Condition::holds(std::string_view value) const {
  if (!may_continue(value.size())) return false;
  if (const auto* phrase = std::get_if<Phrase>(&what_)) return phrase->is_in(value);
  if (const auto* pattern = std::get_if<Pattern>(&what_)) return has_match(**pattern, value);
  if (const auto* text = std::get_if<std::string>(&what_)) return value == *text;
  if (const auto* glob = std::get_if<Glob>(&what_)) return matches_glob(*glob, value);
  if (const auto* range = std::get_if<NumberRange>(&what_)) {
    Number number;
    return read_number(value, number) && range->contains(number);
  }
  if (const auto* pair = std::get_if<InlinePair>(&what_)) return pair->is_in(value);
  if (const auto* quantities = std::get_if<QuantityRange>(&what_)) {
    const auto measured = quantities->unit == MeasureUnit::kSeconds
                              ? duration_literal(value)
                              : measure(value, quantities->unit);
    return measured && quantities->range.contains({.rounded = *measured});
  }
  return true;
}

bool Condition::may_hold_in(std::string_view text) const {
  if (!around_) return true;
  std::string buffer;
  return may_continue(0) && regex_may_match(*around_, with_valid_utf8(text, buffer));
}

std::vector<Span> Condition::find_all(std::string_view text) const {
  if (const auto* phrase = std::get_if<Phrase>(&what_)) return phrase->find_all(text);
  if (const auto* pair = std::get_if<InlinePair>(&what_)) return pair->find_all(text);
  std::vector<Span> spans;
  const auto* const pattern = std::get_if<Pattern>(&what_);
  re2::StringPiece match;
  for (std::size_t at = 0;
       pattern != nullptr && at < text.size() &&
       (*pattern)->Match(literal_of(text), at, text.size(), re2::RE2::UNANCHORED, &match, 1);) {
    const auto begin = static_cast<std::size_t>(match.data() - text.data());
    if (!match.empty()) spans.push_back({.begin = begin, .end = begin + match.size()});
    at = begin + std::max<std::size_t>(match.size(), 1);
  }
  return spans;
}

}  // namespace lignum::query
