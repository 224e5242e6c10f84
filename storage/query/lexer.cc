#include "storage/query/lexer.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <expected>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/error.h"
#include "storage/query/condition.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"

namespace lignum::query {

namespace {

struct Spelling {
  std::string_view text;
  Operator meaning;
};
// Longer ones first.
constexpr std::array<Spelling, 19> kOperators = {{{.text = ":!=", .meaning = Operator::kIsNot},
                                                  {.text = ":!~", .meaning = Operator::kMatchesNot},
                                                  {.text = ":=~", .meaning = Operator::kMatches},
                                                  {.text = ":>=", .meaning = Operator::kAtLeast},
                                                  {.text = ":<=", .meaning = Operator::kAtMost},
                                                  {.text = ":=", .meaning = Operator::kIs},
                                                  {.text = ":~", .meaning = Operator::kMatches},
                                                  {.text = ":>", .meaning = Operator::kAbove},
                                                  {.text = ":<", .meaning = Operator::kBelow},
                                                  {.text = ":", .meaning = Operator::kHas},
                                                  {.text = "==", .meaning = Operator::kIs},
                                                  {.text = "!=", .meaning = Operator::kIsNot},
                                                  {.text = "!~", .meaning = Operator::kMatchesNot},
                                                  {.text = "=~", .meaning = Operator::kMatches},
                                                  {.text = ">=", .meaning = Operator::kAtLeast},
                                                  {.text = "<=", .meaning = Operator::kAtMost},
                                                  {.text = "=", .meaning = Operator::kIs},
                                                  {.text = ">", .meaning = Operator::kAbove},
                                                  {.text = "<", .meaning = Operator::kBelow}}};

bool is_space_at(std::string_view text, std::size_t at) { return space_bytes(text.substr(at)) > 0; }

std::size_t after_space(std::string_view text, std::size_t at) {
  while (const std::size_t bytes = space_bytes(text.substr(at))) at += bytes;
  return at;
}

bool is_quote(char c) { return c == '"' || c == '\'' || c == '`'; }

constexpr std::initializer_list<std::string_view> kConjunctions = {"AND", "and", "&&", "OR",
                                                                   "or",  "||",  "NOT"};

const Spelling* operator_at(std::string_view text) {
  const auto* const found = std::ranges::find_if(
      kOperators, [&](const Spelling& spelling) { return text.starts_with(spelling.text); });
  return found == kOperators.end() ? nullptr : found;
}

// True if `text`, which follows a '|' inside a word, begins a stage. False for the end of
// `xml|json`, which is one word, but true in `error|json|top 5 host`.
bool begins_stage(std::string_view text) {
  constexpr int kLookaheadMax = 8;
  for (int stage = 0; stage < kLookaheadMax; ++stage) {
    const std::string_view rest = strip_left(text);
    const std::string_view name(rest.begin(), std::ranges::find_if(rest, [](char c) {
                                  return c == '|' || std::string_view(kWhiteSpace).contains(c);
                                }));
    const auto is_name = [name](std::string_view known) {
      return equal_ignoring_case(known, name);
    };
    if (std::ranges::none_of(kStageNames, is_name)) return false;
    if (rest.size() < text.size() || name == "patterns") return true;
    text = rest.substr(name.size());
    if (!text.starts_with('|')) return !strip_left(text).empty();
    text.remove_prefix(1);
  }
  return true;
}

}  // namespace

bool is_bare_name(std::string_view text) {
  const auto fits = [](char c) {
    return is_word_character(c) || static_cast<unsigned char>(c) >= 0x80 || c == '@' || c == '$';
  };
  const auto continues = [&](char c) { return fits(c) || c == '.' || c == '-' || c == '/'; };
  return !text.empty() && fits(text.front()) && (text.front() < '0' || text.front() > '9') &&
         fits(text.back()) && std::ranges::all_of(text, continues);
}

bool QueryLexer::next_is_space() const { return at_end() || is_space_at(text_, at_); }

void QueryLexer::skip_space() { at_ = after_space(text_, at_); }

bool QueryLexer::take(char c) {
  const bool there = next_is(c);
  at_ += there ? 1 : 0;
  return there;
}

bool QueryLexer::is_pipe_at(std::size_t at) const {
  return text_[at] == '|' && (at == 0 || text_[at - 1] != '|') &&
         begins_stage(text_.substr(at + 1));
}

bool QueryLexer::ends_word(std::size_t at) const {
  return at == text_.size() || is_space_at(text_, at) || text_[at] == '(' || text_[at] == ')' ||
         text_[at] == '"' || is_pipe_at(at) ||
         (in_braces_ && (text_[at] == ',' || text_[at] == '}'));
}

std::size_t QueryLexer::length_of(Words words, std::size_t at) const {
  for (const std::string_view word : words) {
    if (text_.substr(at).starts_with(word) && ends_word(at + word.size())) return word.size();
  }
  return 0;
}

bool QueryLexer::next_is_word(Words words) {
  skip_space();
  return length_of(words, at_) > 0;
}

bool QueryLexer::take_word(Words words) {
  skip_space();
  const std::size_t length = length_of(words, at_);
  at_ += length;
  return length > 0;
}

std::optional<QueryLexer::Found> QueryLexer::comparator_at(std::size_t at) const {
  const std::size_t begin = after_space(text_, at);
  const Spelling* const found = operator_at(text_.substr(begin));
  if (found == nullptr) return std::nullopt;
  const std::size_t end = begin + found->text.size();
  const std::size_t value = after_space(text_, end);
  const bool has_value = value < text_.size() && text_[value] != ')' && !is_pipe_at(value) &&
                         !(in_braces_ && ends_word(value) && text_[value] != '"') &&
                         (value == end || length_of(kConjunctions, value) == 0);
  // Not "listens on :8080".
  if (!has_value || (begin > at && value == end)) return std::nullopt;
  return Found{.comparator = {.meaning = found->meaning, .spaced = value > end}, .value = value};
}

std::optional<Comparator> QueryLexer::take_comparator() {
  const auto found = comparator_at(at_);
  if (!found) return std::nullopt;
  at_ = found->value;
  return found->comparator;
}

Result<Text> QueryLexer::left_side() {
  if (is_quote(text_[at_])) return in_quotes();
  std::size_t end = at_;
  while (!ends_word(end)) ++end;
  const std::string_view whole = text_.substr(at_, end - at_);
  std::size_t length = 0;
  while (length < whole.size() && operator_at(whole.substr(length)) == nullptr) ++length;
  // Times, addresses and paths, such as 10:15, http://host/ and /cart?id=7, have no name in front.
  // "error:" has no value.
  const bool has_name = length < whole.size() && is_bare_name(whole.substr(0, length)) &&
                        whole.find("://") == std::string_view::npos && comparator_at(at_ + length);
  return bare(has_name ? at_ + length : end);
}

Result<Text> QueryLexer::right_side(std::size_t begin) {
  if (next_is_space() || next_is(')') || is_pipe_at(at_)) {
    return refuse(begin, "a pattern is missing after this, as in ~\"time.?out\"");
  }
  if (next_is('(')) {
    return refuse(at_,
                  "expected a value; write alternatives as (host:web1 OR host:web2), and quote "
                  "text that contains parentheses");
  }
  if (is_quote(text_[at_])) return in_quotes();
  std::size_t end = at_;
  while (!ends_word(end)) ++end;
  return bare(end);
}

Result<Text> QueryLexer::stage_argument(std::string_view more_ends) {
  skip_space();
  if (!at_end() && is_quote(text_[at_])) return in_quotes();
  const std::size_t begin = at_;
  while (!next_is_space() && !is_quote(text_[at_]) && !more_ends.contains(text_[at_]) &&
         !std::string_view(",()|").contains(text_[at_])) {
    ++at_;
  }
  return Text{
      .begin = begin, .characters = std::string(text_.substr(begin, at_ - begin)), .bare = true};
}

Result<Text> QueryLexer::bare(std::size_t end) {
  const std::size_t begin = std::exchange(at_, end);
  if (next_is('(') || next_is('"')) {
    return refuse(begin,
                  "text with quotes or parentheses in it needs quotes around it, as in \"main()\" "
                  "or 'say \"hi\"'");
  }
  return Text{
      .begin = begin, .characters = std::string(text_.substr(begin, end - begin)), .bare = true};
}

// A backslash escapes the quote or another backslash. Before any other character it is literal,
// because patterns contain many backslashes.
Result<Text> QueryLexer::in_quotes() {
  const std::size_t begin = at_;
  const char quote = text_[at_++];
  Text text{.begin = begin};
  for (; !at_end() && text_[at_] != quote; ++at_) {
    const bool escapes = text_[at_] == '\\' && at_ + 1 < text_.size() &&
                         (text_[at_ + 1] == quote || text_[at_ + 1] == '\\');
    if (escapes) ++at_;
    text.characters += text_[at_];
  }
  if (at_end()) return refuse(begin, "this quote is not closed");
  ++at_;
  return text;
}

std::unexpected<Error> QueryLexer::refuse(std::size_t position, std::string_view why) const {
  constexpr std::size_t kShownMax = 30;
  if (position == text_.size()) {
    return fail(Errc::kInvalidArgument, fmt::format("at the end: {}", why));
  }
  const auto characters = std::ranges::count_if(text_.substr(0, position), [](char c) {
    return (static_cast<unsigned char>(c) & 0xC0U) != 0x80U;
  });
  std::size_t end = position;
  while (end < text_.size() && !is_space_at(text_, end) && end - position < kShownMax) ++end;
  return fail(Errc::kInvalidArgument, fmt::format("character {} ('{}'): {}", characters + 1,
                                                  text_.substr(position, end - position), why));
}

}  // namespace lignum::query
