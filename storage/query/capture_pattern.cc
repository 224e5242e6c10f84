#include "storage/query/capture_pattern.h"

#include <fmt/format.h>
#include <re2/re2.h>

#include <cstddef>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "storage/query/loki_field_names.h"

namespace lignum::query {

namespace {

PatternPart take_part(std::string_view& pattern) {
  PatternPart part;
  while (!pattern.empty()) {
    const std::size_t end =
        pattern.starts_with('<') ? pattern.find_first_of("<>", 1) : std::string_view::npos;
    const std::string_view name =
        end == std::string_view::npos ? std::string_view() : pattern.substr(1, end - 1);
    if (!name.empty() && pattern[end] == '>' && label_name(name) == name) {
      part.name = name;
      pattern.remove_prefix(end + 1);
      return part;
    }
    part.text += pattern.front();
    pattern.remove_prefix(1);
  }
  return part;
}

}  // namespace

Result<std::vector<PatternPart>> split_pattern(std::string_view pattern) {
  std::vector<PatternPart> parts = {take_part(pattern)};
  while (!parts.back().name.empty()) {
    parts.push_back(take_part(pattern));
    if (parts.back().text.empty() && !parts.back().name.empty()) {
      return fail(Errc::kInvalidArgument, "there must be text between two captures of a pattern");
    }
  }
  return parts;
}

Result<CapturePattern> CapturePattern::parse(std::string_view pattern) {
  TRY_ASSIGN(parts, split_pattern(pattern));
  std::set<std::string> names;
  for (const PatternPart& part : parts) {
    if (part.is_named() && !names.insert(part.name).second) {
      return fail(Errc::kInvalidArgument, fmt::format("the pattern has <{}> twice", part.name));
    }
  }
  if (names.empty()) {
    return fail(Errc::kInvalidArgument, "a pattern needs a name, as in \"<ip> <_>\"");
  }
  return CapturePattern(std::move(parts));
}

CapturePattern::Match CapturePattern::match_prefix(std::string_view text) const {
  Match match;
  if (!text.starts_with(parts_.front().text)) return match;
  text.remove_prefix(parts_.front().text.size());
  for (std::size_t i = 0; i + 1 < parts_.size(); ++i) {
    const std::string_view next = parts_[i + 1].text;
    const std::size_t end = next.empty() ? text.size() : text.find(next);
    if (parts_[i].is_named()) {
      match.captures.push_back({.name = parts_[i].name, .value = text.substr(0, end)});
    }
    if (end == std::string_view::npos) return match;
    text.remove_prefix(end + next.size());
  }
  match.complete = true;
  return match;
}

CapturePattern::Match CapturePattern::search(std::string_view text) const {
  const std::size_t begin = text.find(parts_.front().text);
  return begin == std::string_view::npos ? Match() : match_prefix(text.substr(begin));
}

std::vector<std::string> CapturePattern::names() const {
  std::vector<std::string> names;
  for (const PatternPart& part : parts_) {
    if (part.is_named()) names.push_back(part.name);
  }
  return names;
}

std::string with_portable_groups(std::string_view expression) {
  std::string portable(expression);
  static const re2::RE2 kShortGroup(R"(((?:^|[^\\])(?:\\\\)*\(\?)(<\w))");
  re2::RE2::GlobalReplace(&portable, kShortGroup, "\\1P\\2");
  return portable;
}

Result<void> check_group_names(const re2::RE2& expression) {
  const std::size_t names = expression.NamedCapturingGroups().size();
  if (names > 0 && names == expression.CapturingGroupNames().size()) return {};
  return fail(Errc::kInvalidArgument,
              "the expression needs groups with distinct names, as in (?P<status>\\d+)");
}

}  // namespace lignum::query
