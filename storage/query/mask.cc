#include "storage/query/mask.h"

#include <fmt/format.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "storage/query/condition.h"
#include "storage/query/exact_matching.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/secret_scanner.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"
#include "storage/text/regex_limit.h"
#include "storage/text/utf8.h"

namespace lignum::query {

namespace {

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

// Returns the path as a search compares it, and without the suffixes that parsers have added.
std::string_view plain_path(std::string_view path, std::string& buffer) {
  if (is_ascii(path) && !path.contains(kExtractedSuffix)) return path;
  buffer = normalized(path, Case::kExact);
  for (std::size_t at = 0; (at = buffer.find(kExtractedSuffix, at)) != std::string::npos;)
    buffer.erase(at, kExtractedSuffix.size());
  return buffer;
}

}  // namespace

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

std::shared_ptr<const Mask> Mask::of_names(std::vector<Condition> names) {
  auto mask = std::make_shared<Mask>();
  mask->names_ = std::move(names);
  return mask;
}

Mask Mask::with_check(Check check) const {
  Mask copy = *this;
  copy.check_ = std::move(check);
  return copy;
}

void Mask::add_matches(const re2::RE2& pattern, const std::optional<std::string>& stops,
                       std::string_view text, std::size_t bytes, std::vector<Secret>& found) const {
  // The text may be a copy, and the vector grows by doubling.
  constexpr std::size_t kCopies = 4;
  const auto may_search = [&](std::size_t from) {
    return !check_ || check_(&pattern, text.size() - from,
                             kCopies * (text.size() + found.size() * sizeof(Secret)));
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
  for (std::size_t from = 0; from < bytes && may_search(from);) {
    if (!pattern.Match(subject, from, text.size(), re2::RE2::UNANCHORED, groups.data(), count)) {
      return;
    }
    const std::size_t begin = offset(groups[0]);
    if (begin >= bytes) return;
    if (check_ && stops && !rescans.add_search(from, begin, *stops)) {
      found.push_back({.begin = begin,
                       .end = text.size(),
                       .match_begin = begin,
                       .match_end = text.size(),
                       .is_rest = true});
      return;
    }
    const std::size_t end = begin + groups[0].size();
    const auto add = [&](const re2::StringPiece& group) {
      found.push_back({.begin = offset(group),
                       .end = offset(group) + group.size(),
                       .match_begin = begin,
                       .match_end = end});
    };
    const std::size_t before = found.size();
    for (const re2::StringPiece& group : std::span(groups).subspan(1)) {
      if (group.data() != nullptr) add(group);
    }
    if (found.size() == before) add(groups[0]);
    from = std::max(end, begin + 1);
  }
}

void Mask::add_matches(const Pattern& pattern, std::string_view text, std::size_t bytes,
                       std::vector<Secret>& found) const {
  add_matches(*pattern.utf8, pattern.stops, text, bytes, found);
  if (pattern.latin1 && !is_utf8(text))
    add_matches(*pattern.latin1, pattern.stops, text, bytes, found);
}

bool Mask::may_use(std::size_t bytes) const { return !check_ || check_(nullptr, 0, bytes); }

void Mask::select_in_text(std::string_view text, std::vector<Secret>& found) const {
  const std::size_t first = found.size();
  for (const Pattern& pattern : patterns_) add_matches(pattern, text, text.size(), found);
  // In msg="bad pin=7" user=ann, \S+ also matches the closing quote. Without that, the rest of the
  // line would become a part of the message.
  for (Secret& each : std::span(found).subspan(first)) {
    const std::string_view secret = text.substr(each.begin, each.end - each.begin);
    if (secret.size() > 1 && secret.find('"') == secret.size() - 1)
      each.end = each.begin + strip_right(secret, "\\\"").size();
  }
}

bool Mask::has_name(std::string_view path) const {
  const auto is_selected = [this](std::string_view name) {
    const std::string label = label_name(name);
    return std::ranges::any_of(names_, [&](const Condition& each) {
      return each.holds(name) || (label != name && each.holds(label));
    });
  };
  // `json from user` makes user.pin the field pin, so every end of the path is a name of the value.
  constexpr std::size_t kPartsMax = 8;
  std::size_t dot = path.size();
  for (std::size_t parts = 0; parts < kPartsMax && dot > 0; ++parts) {
    dot = path.rfind('.', dot - 1);
    if (dot == std::string_view::npos) break;
    if (is_selected(path.substr(dot + 1))) return true;
  }
  return is_selected(path);
}

void Mask::select_by_name(const NamedValue& named, std::vector<Secret>& found) const {
  std::string buffer;
  const std::string_view path = plain_path(named.path, buffer);
  if (patterns_.empty()) {
    // Names are also removed to save space, and `fields -error` must not cost a sentence its words.
    if (named.kind != NamedValue::Kind::kProse &&
        (has_name(path) || (path != named.path && has_name(named.path))))
      found.push_back({.end = named.value.size(), .match_end = named.value.size()});
    return;
  }
  std::string head;
  const auto select_as = [&](std::string_view name) {
    select_behind(head.assign(name).append("="), named, "", found);
    select_behind(head.assign(name).append(": "), named, "", found);
    select_behind(head.assign("\"").append(name).append("\":"), named, "\"", found);
  };
  select_as(named.name);
  if (const std::string_view last = path.substr(path.rfind('.') + 1); last != named.name)
    select_as(last);
  if (named.colon != ":" || named.quote.empty())
    select_behind(head.assign("\"").append(named.name).append("\"").append(named.colon), named,
                  named.quote, found);
  if (path != named.name) select_behind(head.assign(path).append("="), named, "", found);
  if (!std::ranges::all_of(path, is_word_character))
    select_behind(head.assign(label_name(path)).append("="), named, "", found);
}

void Mask::select_behind(std::string& head, const NamedValue& named, std::string_view quote,
                         std::vector<Secret>& found) const {
  const std::size_t name_end = head.size();
  const std::size_t begin = name_end + quote.size();
  // A pasted password may begin with a space, at which password=(\S+) would fail.
  const std::string_view value = strip_left(named.value);
  const std::size_t end = begin + value.size();
  const auto in_value = [&](std::size_t at) {
    return at <= begin ? 0 : named.value.size() - (end - std::min(at, end));
  };
  const std::string& subject = head.append(quote).append(value).append(quote);
  const auto matches_in = [&](const Pattern& pattern, std::string_view text) {
    std::vector<Secret> matches;
    add_matches(pattern, text, begin, matches);
    std::erase_if(matches,
                  [&](const Secret& each) { return each.end < begin || each.match_end <= begin; });
    return matches;
  };
  for (const Pattern& pattern : patterns_) {
    std::vector<Secret> matches = matches_in(pattern, subject);
    if (matches.empty()) continue;
    // A pattern such as \S{32,} matches any name, and must not count it toward the value.
    std::string nameless = subject;
    std::ranges::replace_if(
        std::span(nameless).first(name_end),
        [](char c) { return c != '"' && c != '@' && c != ' '; }, 'x');
    const bool covers_name = matches.front().match_begin < name_end;
    if (covers_name && !matches_in(pattern, nameless).empty()) continue;
    for (Secret& each : matches) {
      // A pattern that selects a value by its name may stop at a space or a quote within it.
      if (covers_name && named.kind == NamedValue::Kind::kDelimited && each.begin <= begin &&
          each.match_end < end)
        each.end = end;
      found.push_back({.begin = in_value(each.begin),
                       .end = in_value(each.end),
                       .match_end = in_value(std::max(each.end, each.match_end)),
                       .is_rest = each.is_rest});
    }
  }
}

std::vector<Secret> Mask::find(std::string_view text) const {
  std::vector<Secret> found = find_secrets(*this, {}, text);
  if (const std::string_view start = strip_left(text);
      start.starts_with('{') || start.starts_with('['))
    select_in_text(text, found);
  return found;
}

int Mask::instructions_max() const {
  int largest = 0;
  for (const Pattern& pattern : patterns_) largest = std::max(largest, pattern.utf8->ProgramSize());
  return largest;
}

std::string Mask::text(std::string_view text) const { return without_secrets(text, find(text)); }

std::string Mask::field(std::string_view name, std::string_view value) const {
  return without_secrets(value, find_secrets(*this, name, value));
}

std::string FragmentMasker::add(const Mask& mask, std::string_view fragment, Options options) {
  if (omits_rest_) {
    omits_rest_ = options.continues;
    return {};
  }
  const std::string text = std::exchange(held_, {}).append(fragment);
  std::vector<Secret> ranges = mask.find(text);
  if (!options.continues) return without_secrets(text, std::move(ranges));
  std::size_t cut = utf8_boundary(text, text.size() - std::min(text.size(), kOverlapBytes));
  std::ranges::sort(ranges, {}, &Secret::match_begin);
  for (const Secret& range : ranges) {
    if (range.match_begin < cut) cut = std::max(cut, range.match_end);
  }
  std::erase_if(ranges, [&](const Secret& range) { return range.match_begin >= cut; });
  held_ = text.substr(cut);
  omits_rest_ = cut > 0 && held_.empty();
  return without_secrets(std::string_view(text).substr(0, cut), std::move(ranges));
}

}  // namespace lignum::query
