#include "storage/query/mask.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <boost/json/parse.hpp>
#include <boost/json/parse_options.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "storage/parse/json_members.h"
#include "storage/text/json_scanner.h"
#include "storage/text/regex_limit.h"
#include "storage/text/utf8.h"

namespace lignum::query {

namespace {

constexpr std::string_view kJsonSpace = " \t\r\n";

// Splits a valid pattern into quoted texts, escapes, character classes, opening parentheses,
// closing ones with their repetition, {N,} and other characters.
std::vector<std::string> pattern_tokens(const std::string& pattern) {
  static const re2::RE2 kToken(R"((?s)(\\Q.*?(?:\\E|$)|\\.|\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]])*\])"
                               R"(|\(\?P?<|\(\?|\)(?:[*+?]|\{\d+,?\d*\})|\{\d+,\}|.))");
  std::vector<std::string> tokens;
  re2::StringPiece rest(pattern);
  for (std::string token; re2::RE2::Consume(&rest, kToken, &token);) tokens.push_back(token);
  return tokens;
}

// True if `rest`, the tokens after a position inside `depth` groups, only closes those groups
// before the pattern or an outermost alternative ends.
bool ends_match(std::span<const std::string> rest, std::size_t depth) {
  for (; !rest.empty() && rest.front() == ")"; rest = rest.subspan(1)) --depth;
  return rest.empty() || (depth == 0 && rest.front() == "|");
}

// False if finding all matches certainly takes linear time. It is quadratic if each search follows
// a loop across many later matches, and then gives that attempt up, as in a.*b|a. This cannot
// happen if every loop repeats one character and no match can bypass it: the attempt could then
// leave the loop where a later match does, and would succeed. An attempt that reaches a loop at the
// end of the pattern, or of an outermost alternative, has succeeded already.
bool may_rescan(const std::string& pattern) {
  struct Group {
    bool has_loop = false;
    bool has_choice = false;
  };
  std::vector<Group> open(1);
  const std::vector<std::string> tokens = pattern_tokens(pattern);
  for (std::size_t i = 0; i < tokens.size(); ++i) {
    const std::string& token = tokens[i];
    const bool closes = token.starts_with(')') && open.size() > 1;
    const std::string_view repetition = std::string_view(token).substr(closes ? 1 : 0);
    bool has_loop = repetition == "*" || repetition == "+" || repetition.ends_with(",}");
    if (token.starts_with('(')) open.emplace_back();
    if (closes) {
      has_loop |= open.back().has_loop;
      if (has_loop && !repetition.empty()) return true;
      open.pop_back();
    }
    open.back().has_loop |=
        has_loop && (closes || !ends_match(std::span(tokens).subspan(i + 1), open.size() - 1));
    open.back().has_choice |= token == "|";
    if (open.back().has_loop && open.back().has_choice) return true;
  }
  return false;
}

// Returns the common separators that no part of the pattern can match; in doubt, none.
std::string unmatched_separators(const std::string& pattern, const re2::RE2::Options& options) {
  std::string separators = " \t\n,;\"";
  std::string classes = "(?s)a";
  for (const std::string& token : pattern_tokens(pattern)) {
    const bool is_escape = token.starts_with('\\');
    // These escapes have more than two characters.
    if (is_escape && token.find_first_of("01234567xpPQ") == 1) return {};
    if (is_escape || token.starts_with('[') || token == ".") {
      classes += "|" + token;
    } else if (token.size() == 1) {
      std::erase(separators, token.front());
    }
  }
  const re2::RE2 any(classes, options);
  std::erase_if(separators, [&any](char separator) {
    return !any.ok() || re2::RE2::FullMatch(std::string(1, separator), any);
  });
  return separators;
}

// Counts the bytes that successive searches in a text have read in the worst case.
class RescanMeter {
 public:
  explicit RescanMeter(std::string_view text) : text_(text) {}

  // Adds a search that started at `from` and found a match at `begin`. False beyond the limit.
  bool add_search(std::size_t from, std::size_t begin, std::string_view stops) {
    if (stop_ <= begin) stop_ = std::min(text_.find_first_of(stops, begin), text_.size());
    scanned_ += stop_ - from;
    return scanned_ <= Mask::kRescansMax * text_.size();
  }

 private:
  std::string_view text_;
  std::size_t stop_ = 0;
  std::size_t scanned_ = 0;
};

bool repeats_capturing_group(const std::string& pattern) {
  // For each open group: true if it captures or contains a group that does.
  std::vector<bool> captures = {false};
  for (const std::string& token : pattern_tokens(pattern)) {
    if (token.starts_with('(')) captures.push_back(token != "(?");
    if (!token.starts_with(')') || captures.size() == 1) continue;
    const bool inner = captures.back();
    if (inner && token != ")" && token != ")?") return true;
    captures.pop_back();
    captures.back() = captures.back() || inner;
  }
  return false;
}

Result<void> check_mask_pattern(const std::string& pattern, const re2::RE2::Options& options) {
  TRY(check_regex_repetitions(pattern));
  const re2::RE2 compiled(pattern, options);
  if (!compiled.ok()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is not a regular expression: {}", pattern, compiled.error()));
  }
  // RE2 copies the positions of all groups at each parenthesis, outside of its memory limit. With
  // 1,300 groups, one search of 5 KB takes ten seconds, and cannot be interrupted.
  constexpr std::int64_t kBytesPerGroup = std::int64_t{8} << 10;
  const std::int64_t groups_max = options.max_mem() / kBytesPerGroup;
  if (compiled.NumberOfCapturingGroups() > groups_max) {
    return fail(Errc::kInvalidArgument,
                fmt::format("a mask may have at most {} groups; use several masks", groups_max));
  }
  if (re2::RE2::PartialMatch("", compiled)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' matches the empty string; require at least one character, for "
                            "example with + instead of *",
                            pattern));
  }
  if (!repeats_capturing_group(pattern)) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}' repeats a group, so only its last repetition would be masked; "
                          "write that group as (?:...)",
                          pattern));
}

// Returns null if the pattern is not valid in this encoding.
std::shared_ptr<const re2::RE2> compile_multiline(const std::string& pattern,
                                                  re2::RE2::Options options,
                                                  re2::RE2::Options::Encoding encoding) {
  options.set_encoding(encoding);
  auto compiled = std::make_shared<const re2::RE2>("(?m)" + pattern, options);
  return compiled->ok() ? compiled : nullptr;
}

// Returns the characters of a JSON string, or its bytes as written if it is malformed.
std::string unquote_leniently(std::string_view quoted) {
  if (quoted.contains('\\')) {
    boost::system::error_code error;
    const boost::json::value parsed =
        boost::json::parse({quoted.data(), quoted.size()}, error, {}, {.allow_invalid_utf8 = true});
    if (!error) return {parsed.get_string().data(), parsed.get_string().size()};
    if (const auto escaped = with_lone_surrogates_escaped(quoted))
      return unquote_leniently(*escaped);
  }
  quoted.remove_prefix(1);
  if (quoted.ends_with('"')) quoted.remove_suffix(1);
  return std::string(quoted);
}

// Decodes the numbers of a list in which journald writes a value that is not UTF-8: 99,97,102,233.
std::optional<std::string> decode_byte_numbers(std::string_view numbers) {
  std::string bytes;
  for (std::size_t at = numbers.find_first_not_of(", "); at != std::string_view::npos;) {
    std::uint8_t byte = 0;
    const auto [rest, error] =
        std::from_chars(numbers.data() + at, numbers.data() + numbers.size(), byte);
    if (error != std::errc{}) return std::nullopt;
    bytes += static_cast<char>(byte);
    at = numbers.find_first_not_of(", ", static_cast<std::size_t>(rest - numbers.data()));
  }
  return bytes;
}

}  // namespace

// Copies JSON text token by token, and masks its strings and numbers. It accepts any text, so that
// the members of a truncated object are masked too.
class Mask::JsonRewriter {
 public:
  JsonRewriter(const Mask& mask, std::string_view text) : mask_(mask), rest_(text) {}

  std::string run() && {
    while (!rest_.empty()) {
      const char first = rest_.front();
      if (first == '"') {
        rewrite_string();
      } else if (first == '-' || (first >= '0' && first <= '9')) {
        const std::string_view number = take(rest_.find_first_not_of("0123456789+-.eE"));
        put_value(number, number);
      } else if (first != '[' || !rewrite_bytes()) {
        copy_punctuation();
      }
    }
    return std::move(out_);
  }

 private:
  // Bounds the work for each element of an array.
  static constexpr std::size_t kNameBytesMax = 256;
  // Deeper values are masked without the names of their arrays.
  static constexpr std::size_t kDepthMax = 64;

  std::string_view take(std::size_t bytes) {
    const std::string_view taken = rest_.substr(0, bytes);
    rest_.remove_prefix(taken.size());
    return taken;
  }
  void put(std::string_view written, std::string_view original, const std::string& masked) {
    if (masked == original) {
      out_ += written;
    } else {
      out_ += boost::json::serialize(boost::json::string(masked.data(), masked.size()));
    }
  }

  void put_value(std::string_view written, std::string_view value) {
    const bool is_element = colon_.empty();
    const MemberSyntax syntax{.colon = is_element ? ":" : std::exchange(colon_, {}),
                              .quote = written.starts_with('"') ? "\"" : ""};
    put(written, value, mask_.member(name_, value, syntax));
    if (!is_element) name_.clear();
  }

  void rewrite_string() {
    std::size_t end = 1;
    while (end < rest_.size() && rest_[end] != '"') end += rest_[end] == '\\' ? 2U : 1U;
    const std::string_view quoted = take(end + 1);
    const std::string text = unquote_leniently(quoted);
    const std::size_t next = rest_.find_first_not_of(kJsonSpace);
    if (next == std::string_view::npos || rest_[next] != ':') return put_value(quoted, text);
    put(quoted, text, mask_.text(text));
    name_ = text.substr(text.size() - std::min(text.size(), kNameBytesMax));
    colon_ = take(rest_.find_first_not_of(kJsonSpace, next + 1));
    out_ += colon_;
  }

  // Returns false unless a list of bytes follows that has to be masked.
  bool rewrite_bytes() {
    const std::size_t end = rest_.find_first_not_of("0123456789, ", 1);
    if (end == std::string_view::npos || rest_[end] != ']') return false;
    const auto bytes = decode_byte_numbers(rest_.substr(1, end - 1));
    if (!bytes) return false;
    const std::string masked = mask_.field(name_, *bytes);
    if (masked == *bytes) return false;
    take(end + 1);
    char separator = '[';
    for (const char byte : masked) {
      out_ += std::exchange(separator, ',');
      out_ += std::to_string(static_cast<unsigned char>(byte));
    }
    out_ += ']';
    return true;
  }

  // The elements of an array have its name, also after an object among them.
  void copy_punctuation() {
    const char next = take(1).front();
    out_ += next;
    if (next == '[' || next == '}') colon_ = {};
    if (next == '{' && outer_names_.size() < kDepthMax) outer_names_.push_back(name_);
    if (next != '}' || outer_names_.empty()) return;
    name_ = std::move(outer_names_.back());
    outer_names_.pop_back();
  }

  const Mask& mask_;
  std::string_view rest_;
  std::string out_;
  // The name of the next value, and the text between the two, which is empty in an array.
  std::string name_;
  std::string_view colon_;
  std::vector<std::string> outer_names_;
};

Result<std::shared_ptr<const Mask>> Mask::compile(std::span<const std::string> patterns,
                                                  std::size_t bytes_max) {
  re2::RE2::Options options(re2::RE2::Quiet);
  options.set_max_mem(static_cast<std::int64_t>(bytes_max));
  auto mask = std::make_shared<Mask>();
  for (const std::string& pattern : patterns) {
    TRY(check_mask_pattern(pattern, options));
    Pattern compiled{
        .utf8 = compile_multiline(pattern, options, re2::RE2::Options::EncodingUTF8),
        .latin1 = compile_multiline(pattern, options, re2::RE2::Options::EncodingLatin1)};
    if (!compiled.utf8) {
      return fail(Errc::kInvalidArgument, fmt::format("'{}' is too large", pattern));
    }
    if (may_rescan(pattern)) compiled.stops = unmatched_separators(pattern, options);
    mask->patterns_.push_back(std::move(compiled));
  }
  return mask;
}

Mask Mask::with_check(Check check) const {
  Mask copy = *this;
  copy.check_ = std::move(check);
  return copy;
}

void Mask::add_matches(const re2::RE2& pattern, const std::optional<std::string>& stops,
                       std::string_view text, std::vector<Range>& ranges) const {
  // A member is searched in three forms, and its vector of ranges grows by doubling.
  constexpr std::size_t kCopies = 6;
  const auto may_search = [&](std::size_t from) {
    return !check_ || check_(pattern, text.size() - from,
                             kCopies * (text.size() + ranges.size() * sizeof(Range)));
  };
  if (!may_search(0)) return;
  const re2::StringPiece subject(text.data(), text.size());
  // Most texts have no match, and this search needs no allocation.
  if (!pattern.Match(subject, 0, text.size(), re2::RE2::UNANCHORED, nullptr, 0)) return;
  const int count = pattern.NumberOfCapturingGroups() + 1;
  std::vector<re2::StringPiece> groups(static_cast<std::size_t>(count));
  const auto offset = [&](const re2::StringPiece& group) {
    return static_cast<std::size_t>(group.data() - text.data());
  };
  RescanMeter rescans(text);
  for (std::size_t from = 0; from < text.size() && may_search(from);) {
    if (!pattern.Match(subject, from, text.size(), re2::RE2::UNANCHORED, groups.data(), count)) {
      return;
    }
    const std::size_t begin = offset(groups[0]);
    if (check_ && stops && !rescans.add_search(from, begin, *stops)) {
      ranges.push_back({.begin = begin,
                        .end = text.size(),
                        .match_begin = begin,
                        .match_end = text.size(),
                        .is_rest = true});
      return;
    }
    const std::size_t end = begin + groups[0].size();
    const auto add = [&](const re2::StringPiece& group) {
      ranges.push_back({.begin = offset(group),
                        .end = offset(group) + group.size(),
                        .match_begin = begin,
                        .match_end = end});
    };
    const std::size_t before = ranges.size();
    for (const re2::StringPiece& group : std::span(groups).subspan(1)) {
      if (group.data() != nullptr) add(group);
    }
    if (ranges.size() == before) add(groups[0]);
    from = std::max(end, begin + 1);
  }
}

std::vector<Mask::Range> Mask::find(std::string_view text) const {
  std::vector<Range> ranges;
  const bool has_other_bytes = !is_utf8(text);
  for (const Pattern& pattern : patterns_) {
    add_matches(*pattern.utf8, pattern.stops, text, ranges);
    if (has_other_bytes && pattern.latin1)
      add_matches(*pattern.latin1, pattern.stops, text, ranges);
  }
  return ranges;
}

std::string Mask::replace(std::string_view text, std::vector<Range> ranges) {
  std::erase_if(ranges, [](const Range& range) { return range.begin >= range.end; });
  std::ranges::sort(ranges, {}, &Range::begin);
  std::string masked;
  std::size_t copied = 0;
  for (const Range& range : ranges) {
    // Ranges that overlap or touch share one replacement.
    if (range.begin > copied || copied == 0) {
      masked += text.substr(copied, range.begin - copied);
      masked += kReplacement;
    }
    copied = std::max(copied, range.end);
  }
  masked += text.substr(copied);
  if (std::ranges::any_of(ranges, &Range::is_rest))
    masked += " [too many matches; the rest is masked]";
  return masked;
}

int Mask::instructions_max() const {
  int largest = 0;
  for (const Pattern& pattern : patterns_) largest = std::max(largest, pattern.utf8->ProgramSize());
  return largest;
}

std::string Mask::text(std::string_view text) const { return replace(text, find(text)); }

std::string Mask::field(std::string_view name, std::string_view value) const {
  // A parsed JSON line keeps an array as one field. Its objects have named members, and its strings
  // have escapes.
  if (value.starts_with('[') && storage::check_object(fmt::format(R"({{"":{}}})", value), {})) {
    return member(name, JsonRewriter(*this, value).run(), {});
  }
  return member(name, value, {});
}

std::string Mask::member(std::string_view name, std::string_view value, MemberSyntax syntax) const {
  std::vector<Range> ranges = find(value);
  const auto add_in_context = [&](std::string subject, std::string_view quote) {
    const std::size_t name_end = subject.size();
    const std::size_t begin = name_end + quote.size();
    const std::size_t end = begin + value.size();
    subject.append(quote).append(value).append(quote);
    for (Range range : find(subject)) {
      // A pattern that selects a value by its name may stop at a space or a quote within it.
      const bool is_named = range.match_begin < name_end && range.begin >= name_end;
      if (is_named && range.begin <= begin && range.match_end < end) range.end = end;
      ranges.push_back({.begin = std::clamp(range.begin, begin, end) - begin,
                        .end = std::clamp(range.end, begin, end) - begin,
                        .is_rest = range.is_rest});
    }
  };
  add_in_context(fmt::format("{}=", name), "");
  add_in_context(fmt::format("\"{}\"{}", name, syntax.colon), syntax.quote);
  return replace(value, std::move(ranges));
}

std::string Mask::json(std::string_view text) const {
  const std::size_t first = text.find_first_not_of(kJsonSpace);
  if (first == std::string_view::npos || text[first] != '{') return this->text(text);
  if (storage::check_object(text, {})) return JsonRewriter(*this, text).run();
  // As text first, because the quotes of malformed JSON may cut a match in two.
  const std::string masked = this->text(text);
  return JsonRewriter(*this, masked).run();
}

std::string FragmentMasker::add(const Mask& mask, std::string_view fragment, Options options) {
  if (omits_rest_) {
    omits_rest_ = options.continues;
    return {};
  }
  const std::string text = std::exchange(held_, {}).append(fragment);
  std::vector<Mask::Range> ranges = mask.find(text);
  if (!options.continues) return Mask::replace(text, std::move(ranges));
  std::size_t cut = utf8_boundary(text, text.size() - std::min(text.size(), kOverlapBytes));
  std::ranges::sort(ranges, {}, &Mask::Range::match_begin);
  for (const Mask::Range& range : ranges) {
    if (range.match_begin < cut) cut = std::max(cut, range.match_end);
  }
  std::erase_if(ranges, [&](const Mask::Range& range) { return range.match_begin >= cut; });
  held_ = text.substr(cut);
  omits_rest_ = cut > 0 && held_.empty();
  return Mask::replace(std::string_view(text).substr(0, cut), std::move(ranges));
}

}  // namespace lignum::query
