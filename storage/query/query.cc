#include "storage/query/query.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "storage/format/decoded_record.h"
#include "storage/query/condition.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/matching.h"
#include "storage/query/parser.h"
#include "storage/text/measure.h"

namespace lignum::query {

namespace {

constexpr std::uint32_t kAllLevels = 0xFFFFFFFFU;

// Records with a level outside of `possible` never match; those with one in `certain` always do.
struct LevelBounds {
  std::uint32_t possible = kAllLevels;
  std::uint32_t certain = 0;
};

LevelBounds levels_of(const Node& node) {
  switch (node.kind) {
    case Node::Kind::kLevels:
      return {.possible = node.levels, .certain = node.levels};
    case Node::Kind::kNot: {
      const LevelBounds child = levels_of(node.children.front());
      return {.possible = ~child.certain, .certain = ~child.possible};
    }
    case Node::Kind::kAll: {
      LevelBounds all{.possible = kAllLevels, .certain = kAllLevels};
      for (const Node& child : node.children) {
        const LevelBounds bounds = levels_of(child);
        all.possible &= bounds.possible;
        all.certain &= bounds.certain;
      }
      return all;
    }
    case Node::Kind::kAny: {
      LevelBounds any{.possible = 0, .certain = 0};
      for (const Node& child : node.children) {
        const LevelBounds bounds = levels_of(child);
        any.possible |= bounds.possible;
        any.certain |= bounds.certain;
      }
      return any;
    }
    case Node::Kind::kTime:
    case Node::Kind::kText:
    case Node::Kind::kField:
      return {};
  }
  return {};
}

MatchExtent match_extent_of_times(const NumberRange& range, const BatchTraits& batch) {
  const Number earliest{.rounded = static_cast<double>(batch.earliest)};
  const Number latest{.rounded = static_cast<double>(batch.latest)};
  if (latest.rounded < range.low.rounded || earliest.rounded > range.high.rounded) {
    return MatchExtent::kNone;
  }
  if (range.contains(earliest) && range.contains(latest)) return MatchExtent::kAll;
  return batch.earliest == batch.latest ? MatchExtent::kNone : MatchExtent::kUnknown;
}

void collect_highlights(const Node& node, std::vector<Condition>& conditions) {
  if (node.kind == Node::Kind::kNot) return;
  const bool in_value =
      node.kind == Node::Kind::kText ||
      (node.kind == Node::Kind::kField && (is_msg(node.name) || node.name == kLineName));
  if (in_value) conditions.push_back(node.condition);
  for (const Node& child : node.children) collect_highlights(child, conditions);
}

// 07:23 or 2026-12-22, and what follows.
bool begins_like_a_time(std::string_view text) {
  const auto like = [text](std::string_view form) {
    return text.size() >= form.size() &&
           std::ranges::equal(form, text.substr(0, form.size()), [](char wanted, char c) {
             return wanted == '0' ? c >= '0' && c <= '9' : c == wanted;
           });
  };
  return like("00:00") || like("0:00") || like("0000-00-00");
}

void collect_fields(const Node& node, bool excluded, std::vector<QueriedField>& fields) {
  const bool may_be_missing = excluded && node.condition.is_anything();
  const bool is_field = node.kind == Node::Kind::kField && !is_msg(node.name) &&
                        node.name != "key" && node.name != kLineName && !node.tests_stream();
  if (is_field && !may_be_missing) {
    fields.push_back({.name = node.name,
                      .value = node.value,
                      .excluded = excluded,
                      .equality = node.equality,
                      .is_duration = node.condition.unit() == MeasureUnit::kSeconds,
                      .is_number = node.condition.range() != nullptr});
  }
  if (node.kind == Node::Kind::kText && !excluded && begins_like_a_time(node.value)) {
    fields.push_back({.name = "_time", .value = node.value});
  }
  for (const Node& child : node.children) {
    collect_fields(child, excluded != (node.kind == Node::Kind::kNot), fields);
  }
}

bool has_stream_test(const Node& node) {
  return node.tests_stream() || std::ranges::any_of(node.children, has_stream_test);
}

bool has_bound_with_unit(const Node& node) {
  return node.condition.unit() != MeasureUnit::kNone ||
         std::ranges::any_of(node.children, has_bound_with_unit);
}

// RE2 expands x{2,999} into a tree before it checks the size of the program, even in a group that
// is repeated zero times. `text` begins at the brace or the comma before a possible count.
std::size_t repetition_bytes(std::string_view text) {
  constexpr std::size_t kCountMax = 1000;
  constexpr std::size_t kRequiredCopyBytes = 16;
  constexpr std::size_t kOptionalCopyBytes = 144;
  std::size_t count = 0;
  std::size_t at = 1;
  for (; at < text.size() && text[at] >= '0' && text[at] <= '9'; ++at) {
    count = std::min(10 * count + static_cast<std::size_t>(text[at] - '0'), kCountMax);
  }
  if (text.front() == '{') return count * kRequiredCopyBytes;
  return text.substr(at).starts_with('}') ? count * kOptionalCopyBytes : 0;
}

}  // namespace

MatchExtent match_extent_of(const Node& node, const BatchTraits& batch) {
  switch (node.kind) {
    case Node::Kind::kLevels:
      if ((batch.levels & node.levels) == 0) return MatchExtent::kNone;
      return (batch.levels & ~node.levels) == 0 ? MatchExtent::kAll : MatchExtent::kUnknown;
    case Node::Kind::kTime:
      return match_extent_of_times(*node.condition.range(), batch);
    case Node::Kind::kNot:
      return opposite(match_extent_of(node.children.front(), batch));
    case Node::Kind::kAll:
    case Node::Kind::kAny: {
      // One child decides, or all of them agree.
      const MatchExtent deciding =
          node.kind == Node::Kind::kAll ? MatchExtent::kNone : MatchExtent::kAll;
      MatchExtent share = opposite(deciding);
      for (const Node& child : node.children) {
        const MatchExtent part = match_extent_of(child, batch);
        if (part == deciding) return deciding;
        if (part == MatchExtent::kUnknown) share = part;
      }
      return share;
    }
    case Node::Kind::kText:
    case Node::Kind::kField:
      break;
  }
  return MatchExtent::kUnknown;
}

Query::Query(Node root, std::string_view text)
    : parsed_(std::make_shared<const Parsed>(std::move(root), std::string(text))) {
  const LevelBounds bounds = levels_of(parsed_->root);
  levels_ = bounds.possible;
  only_levels_ = bounds.possible == bounds.certain;
}

Result<Query> Query::parse(std::string_view text) {
  TRY_ASSIGN(root, query::parse(text));
  return Query(std::move(root), text);
}

std::size_t regex_parser_bytes(std::string_view pattern) {
  constexpr std::size_t kBytesPerCharacter = 256;
  // \pL has 650 ranges, which RE2 keeps in a tree until it has parsed the enclosing group.
  constexpr std::size_t kClassBytes = std::size_t{32} << 10;
  std::size_t bytes = pattern.size() * kBytesPerCharacter;
  for (std::size_t at = 1; at < pattern.size(); ++at) {
    if (pattern[at - 1] == '\\' && (pattern[at] == 'p' || pattern[at] == 'P')) bytes += kClassBytes;
    if (pattern[at - 1] == '{' || pattern[at - 1] == ',') {
      bytes += repetition_bytes(pattern.substr(at - 1));
    }
  }
  return bytes;
}

std::size_t Query::memory_bound(std::string_view text) {
  text = text.substr(0, kBytesMax);
  // Each operator for a regular expression has a tilde.
  const auto patterns = static_cast<std::size_t>(std::ranges::count(text, '~'));
  return regex_parser_bytes(text) + std::min(patterns, kPatternsMax + 1) * kPatternBytesMax;
}

bool Query::matches(const ReadRecord& record) const {
  return query::matches(parsed_->root, record);
}

MatchExtent Query::match_extent_of(const BatchTraits& batch) const {
  return query::match_extent_of(parsed_->root, batch);
}

std::vector<QueriedField> Query::queried_fields() const {
  std::vector<QueriedField> fields;
  collect_fields(parsed_->root, false, fields);
  return fields;
}

bool Query::tests_stream() const { return has_stream_test(root()); }

bool Query::needs_level_2() const { return tests_stream() || has_bound_with_unit(root()); }

std::vector<Condition> Query::highlights() const {
  std::vector<Condition> conditions;
  collect_highlights(parsed_->root, conditions);
  return conditions;
}

std::string quoted(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') out += '\\';
    out += c;
  }
  return out + '"';
}

}  // namespace lignum::query
