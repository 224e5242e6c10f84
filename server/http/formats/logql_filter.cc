#include "server/http/formats/logql_filter.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/query/query.h"
#include "raft/base/error.h"
#include "server/http/formats/logql_scanner.h"
#include "server/http/formats/loki_labels.h"
#include "storage/format/level.h"

namespace lignum::server::http {

namespace {

std::string joined(const std::vector<std::string>& parts, std::string_view none) {
  if (parts.empty()) return std::string(none);
  if (parts.size() == 1) return parts.front();
  return fmt::format("({})", fmt::join(parts, " OR "));
}

std::string literal(std::string_view text) {
  return re2::RE2::QuoteMeta(re2::StringPiece(text.data(), text.size()));
}

// Patterns of Loki tell capital from small letters. A pattern of a query does not by itself.
std::string exact_case(std::string_view pattern) { return fmt::format("(?-i:{})", pattern); }
std::string whole(std::string_view pattern) { return fmt::format("(?s-i:^(?:{})$)", pattern); }

bool matches_whole(std::string_view text, const re2::RE2& pattern) {
  return re2::RE2::FullMatch(re2::StringPiece(text.data(), text.size()), pattern);
}

// ---------------------------------------------------------------- levels

bool is_level(std::string_view label) { return label == "level" || label == "detected_level"; }

// A range of levels, and how loggers and Grafana write it. The first spelling is level_name().
using Spellings = std::array<std::string_view, 3>;
constexpr std::array<Spellings, 9> kLevels = {{{"trace", "trace", "trace"},
                                               {"debug", "debug", "dbug"},
                                               {"info", "information", "informational"},
                                               {"notice", "notice", "notice"},
                                               {"warn", "warning", "warning"},
                                               {"error", "err", "eror"},
                                               {"critical", "crit", "crit"},
                                               {"alert", "alert", "alert"},
                                               {"fatal", "emerg", "panic"}}};

using Chooses = std::function<bool(std::string_view name)>;

// The levels with a spelling that is chosen, in small or in capital letters.
std::string levels_where(std::string_view label, const Chooses& chooses) {
  const auto chosen = [&](const Spellings& spellings) {
    return std::ranges::any_of(spellings, [&](std::string_view spelling) {
      std::string capitals(spelling);
      for (char& c : capitals) c = c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c;
      return chooses(spelling) || chooses(capitals);
    });
  };
  std::vector<std::string> parts;
  for (const Spellings& level : kLevels) {
    if (chosen(level)) parts.push_back(fmt::format("level:{}", level.front()));
  }
  // Like Loki: a record without a level has no label `level`, but always a detected_level.
  if (chooses(label == "level" ? "" : kUnknownLevel)) parts.emplace_back("-level:*");
  return parts.size() == kLevels.size() + 1 ? std::string(kAlways) : joined(parts, kNever);
}

// ---------------------------------------------------------------- fields

// The fields that a label may stand for, in quotes: a_b_c, a.b_c and a.b.c.
std::vector<std::string> fields_of(std::string_view label) {
  // Loki, and the replies to Grafana, call a field like this if its name is taken.
  constexpr std::string_view kTaken = "_extracted";
  if (label.size() > kTaken.size() && label.ends_with(kTaken)) {
    label.remove_suffix(kTaken.size());
  }
  std::string name(label);
  // A record has no field "level".
  if (name == kLevelHeader) name += '_';
  std::vector<std::string> names = {query::quoted(name)};
  // Such as __error__, which only Loki itself sets.
  if (name.starts_with("__")) return names;
  constexpr std::size_t kNamesMax = 5;
  std::size_t at = name.find('_', 1);
  while (at != std::string::npos && at + 1 < name.size() && names.size() < kNamesMax) {
    name[at] = '.';
    names.push_back(query::quoted(name));
    at = name.find('_', at + 1);
  }
  return names;
}

// One of the fields is there and `comparison` holds for it.
std::vector<std::string> comparisons(std::string_view label, std::string_view comparison) {
  std::vector<std::string> parts = fields_of(label);
  for (std::string& part : parts) part += comparison;
  return parts;
}

std::string is_missing(std::string_view label) {
  return negated(joined(comparisons(label, ":*"), kNever));
}

}  // namespace

std::string negated(std::string_view condition) { return fmt::format("NOT ({})", condition); }

std::string label_is(std::string_view label, std::string_view value) {
  if (is_level(label)) {
    return levels_where(label, [&](std::string_view name) { return name == value; });
  }
  // In a query, a '*' stands for any text.
  const std::string comparison = value.contains('*') ? "=~" + query::quoted(whole(literal(value)))
                                                     : "=" + query::quoted(value);
  std::vector<std::string> parts = comparisons(label, comparison);
  if (value.empty()) parts.push_back(is_missing(label));
  return joined(parts, kNever);
}

std::string label_matches(std::string_view label, std::string_view pattern) {
  if (pattern == ".*") return std::string(kAlways);
  const re2::RE2 compiled(whole(pattern), re2::RE2::Quiet);
  if (is_level(label)) {
    return levels_where(label,
                        [&](std::string_view name) { return matches_whole(name, compiled); });
  }
  std::vector<std::string> parts = comparisons(label, "=~" + query::quoted(whole(pattern)));
  if (matches_whole("", compiled)) parts.push_back(is_missing(label));
  return joined(parts, kNever);
}

std::string label_compares(std::string_view label, std::string_view comparison, double number) {
  const std::string right = comparison == "=" ? fmt::format(":{0}..{0}", number)
                                              : fmt::format("{}{}", comparison, number);
  return joined(comparisons(label, right), kNever);
}

std::string line_has(std::string_view text) {
  return text.empty() ? std::string(kAlways) : "~" + query::quoted(exact_case(literal(text)));
}

std::string line_matches(std::string_view pattern) {
  if (pattern.empty()) return std::string(kAlways);
  return "~" + query::quoted(exact_case(pattern));
}

std::string like_pattern(std::string_view text) {
  constexpr std::string_view kAny = "<_>";
  std::string pattern;
  while (true) {
    const std::size_t any = text.find(kAny);
    pattern += literal(text.substr(0, any));
    if (any == std::string_view::npos) break;
    pattern += ".*";
    text.remove_prefix(any + kAny.size());
  }
  return pattern;
}

std::string line_is_like(std::string_view text) {
  return "msg=~" + query::quoted(whole(like_pattern(text)));
}

namespace {

LabelFilter joined(LabelFilter::Kind kind, std::vector<LabelFilter> parts) {
  if (parts.size() == 1) return std::move(parts.front());
  return {.kind = kind, .parts = std::move(parts)};
}

Result<LabelFilter> read_any(LogqlScanner& in, std::size_t depth);

Result<LabelFilter> read_term(LogqlScanner& in, std::size_t depth) {
  if (!in.take("(")) return read_comparison(in);
  if (depth == query::Query::kDepthMax) return in.refuse("too many parentheses are open");
  TRY_ASSIGN(filter, read_any(in, depth + 1));
  if (!in.take(")")) return in.refuse("a ')' comes here");
  return filter;
}

Result<LabelFilter> read_all(LogqlScanner& in, std::size_t depth) {
  std::vector<LabelFilter> parts;
  do {
    TRY_ASSIGN(part, read_term(in, depth));
    parts.push_back(std::move(part));
  } while (in.take_word("and") || in.take(","));
  return joined(LabelFilter::Kind::kAll, std::move(parts));
}

Result<LabelFilter> read_any(LogqlScanner& in, std::size_t depth) {
  std::vector<LabelFilter> parts;
  do {
    TRY_ASSIGN(part, read_all(in, depth));
    parts.push_back(std::move(part));
  } while (in.take_word("or"));
  return joined(LabelFilter::Kind::kAny, std::move(parts));
}

Result<LabelFilter> text_filter(LogqlScanner& in, LabelFilter filter) {
  if (filter.comparison.starts_with('>') || filter.comparison.starts_with('<')) {
    return in.refuse("only numbers can be compared like this, as in status >= 500");
  }
  filter.kind = LabelFilter::Kind::kText;
  if (!filter.comparison.ends_with('~')) return filter;
  filter.kind = LabelFilter::Kind::kPattern;
  auto pattern = std::make_shared<const re2::RE2>("(?s)" + filter.text, re2::RE2::Quiet);
  if (!pattern->ok()) {
    return in.refuse("this is not a regular expression: " + pattern->error());
  }
  filter.pattern = std::move(pattern);
  return filter;
}

bool compares(double left, std::string_view comparison, double right) {
  if (comparison == ">") return left > right;
  if (comparison == ">=") return left >= right;
  if (comparison == "<") return left < right;
  if (comparison == "<=") return left <= right;
  return (left == right) == (comparison != "!=");
}

std::optional<std::string> joined_query(const LabelFilter& filter) {
  std::vector<std::string> parts;
  for (const LabelFilter& part : filter.parts) {
    auto query = query_of(part);
    if (!query) return std::nullopt;
    parts.push_back(*std::move(query));
  }
  const std::string_view word = filter.kind == LabelFilter::Kind::kAll ? " AND " : " OR ";
  return fmt::format("({})", fmt::join(parts, word));
}

}  // namespace

bool LabelFilter::asks_for(std::string_view name) const {
  return label == name || std::ranges::any_of(parts, [name](const LabelFilter& part) {
           return part.asks_for(name);
         });
}

Result<LabelFilter> read_comparison(LogqlScanner& in) {
  const auto label = in.take_name();
  if (!label) return in.refuse("a label comes here, as in host=\"web1\"");
  LabelFilter filter{.label = std::string(*label)};
  filter.comparison = in.take_one({"=~", "!~", "==", "!=", ">=", "<=", "=", ">", "<"});
  if (filter.comparison.empty()) return in.refuse("a comparison comes here, such as =");
  if (auto text = in.take_string()) {
    filter.text = *std::move(text);
    return text_filter(in, std::move(filter));
  }
  if (in.sees("ip(")) return in.refuse("ip() is not supported; use =~ with a pattern");
  const std::string_view written = in.take_number();
  filter.kind = LabelFilter::Kind::kNumber;
  for (const LogqlUnit unit : {LogqlUnit::kNone, LogqlUnit::kSeconds, LogqlUnit::kBytes}) {
    const auto number = measure(written, unit);
    if (!number || filter.comparison.ends_with('~')) continue;
    filter.number = *number;
    filter.unit = unit;
    return filter;
  }
  return in.refuse("a text in quotes, a number, a duration or a size comes here");
}

Result<LabelFilter> read_label_filter(LogqlScanner& in) { return read_any(in, 0); }

bool matches(const LabelFilter& filter, const LokiLabels& labels) {
  const auto part_matches = [&](const LabelFilter& part) { return matches(part, labels); };
  if (filter.kind == LabelFilter::Kind::kAll)
    return std::ranges::all_of(filter.parts, part_matches);
  if (filter.kind == LabelFilter::Kind::kAny)
    return std::ranges::any_of(filter.parts, part_matches);
  const std::string_view value = labels.get(filter.label);
  if (filter.kind == LabelFilter::Kind::kText) return (value == filter.text) != filter.excludes();
  if (filter.kind == LabelFilter::Kind::kPattern) {
    const re2::StringPiece text(value.data(), value.size());
    return re2::RE2::FullMatch(text, *filter.pattern) != filter.excludes();
  }
  const auto number = measure(value, filter.unit);
  return number && compares(*number, filter.comparison, filter.number);
}

std::optional<std::string> query_of(const LabelFilter& filter) {
  switch (filter.kind) {
    case LabelFilter::Kind::kAll:
    case LabelFilter::Kind::kAny:
      return joined_query(filter);
    case LabelFilter::Kind::kText: {
      std::string query = label_is(filter.label, filter.text);
      return filter.excludes() ? negated(query) : query;
    }
    case LabelFilter::Kind::kPattern: {
      std::string query = label_matches(filter.label, filter.text);
      return filter.excludes() ? negated(query) : query;
    }
    case LabelFilter::Kind::kNumber:
      break;
  }
  if (filter.unit != LogqlUnit::kNone) return std::nullopt;
  // Not the opposite of "=": a missing label is no other number.
  if (filter.excludes()) {
    return fmt::format("({} OR {})", label_compares(filter.label, "<", filter.number),
                       label_compares(filter.label, ">", filter.number));
  }
  return label_compares(filter.label, filter.comparison == "==" ? "=" : filter.comparison,
                        filter.number);
}

}  // namespace lignum::server::http
