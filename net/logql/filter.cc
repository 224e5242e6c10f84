#include "net/logql/filter.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <iterator>
#include <memory>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/logql/labels.h"
#include "net/logql/lexer.h"
#include "net/logql/parser_stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/parse/level_parser.h"
#include "storage/query/capture_pattern.h"
#include "storage/query/condition.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/query.h"
#include "storage/query/unicode.h"
#include "storage/text/address_range.h"
#include "storage/text/measure.h"
#include "storage/text/regex_limit.h"
#include "storage/text/utf8.h"

namespace lignum::logql {

namespace {

re2::StringPiece as_re2(std::string_view text) { return {text.data(), text.size()}; }

// As in Go and on the nodes, a dot also matches bytes that are not UTF-8.
bool has_match(const re2::RE2& regex, std::string_view text, query::RegexScope scope) {
  std::string buffer;
  text = query::with_valid_utf8(text, buffer);
  return query::regex_matches(regex, text, scope);
}

// ---------------------------------------------------------------- conditions for the nodes

Pushdown exactly(std::string condition) {
  return {.condition = std::move(condition), .exact = true};
}

Pushdown never() { return exactly(std::string(kNoRecord)); }

// Only an exact condition can be negated: the complement of a superset would drop matches.
Pushdown negated(const Pushdown& part) {
  if (!part.exact) return {};
  return part.condition.empty() ? never() : exactly(fmt::format("(NOT {})", part.condition));
}

// `kind` is kAll or kAny.
Pushdown joined(LabelFilter::Kind kind, std::span<const Pushdown> parts) {
  if (parts.empty() && kind == LabelFilter::Kind::kAny) return never();
  const bool exact = std::ranges::all_of(parts, &Pushdown::exact);
  std::vector<std::string_view> conditions;
  for (const Pushdown& part : parts) {
    if (!part.condition.empty()) {
      conditions.emplace_back(part.condition);
    } else if (kind == LabelFilter::Kind::kAny) {
      return {.exact = exact};
    }
  }
  const std::string text =
      fmt::format("{}", fmt::join(conditions, kind == LabelFilter::Kind::kAll ? " AND " : " OR "));
  return {.condition = conditions.size() > 1 ? '(' + text + ')' : text, .exact = exact};
}

// Native patterns ignore case by default; Loki's do not.
Pushdown matches_regex(std::string_view name, std::string_view expression) {
  return exactly(query::quoted(name) + "=~" + query::quoted(fmt::format("(?-i){}", expression)));
}

Pushdown line_contains(std::string_view text) {
  if (text.empty()) return exactly("");
  if (!is_utf8(text) || text.contains("\uFFFD")) return {};
  return matches_regex(query::kLineName, re2::RE2::QuoteMeta(as_re2(text)));
}

// ---------------------------------------------------------------- line filters

// The first occurrence of each literal counts, and each <_> stands for at least one byte.
bool is_like(std::string_view line, std::span<const std::string> literals) {
  if (line.empty()) return literals.size() == 1 && literals.front().empty();
  for (std::size_t i = 0; i < literals.size(); ++i) {
    if (literals[i].empty()) continue;
    const std::size_t at = line.find(literals[i]);
    if (at == std::string_view::npos || (at == 0 && i > 0)) return false;
    line.remove_prefix(at + literals[i].size());
  }
  const bool ends_with_placeholder = literals.size() > 1 && literals.back().empty();
  return line.empty() != ends_with_placeholder;
}

Result<std::vector<std::string>> read_literals(LogqlLexer& in, std::string_view pattern) {
  auto parts = query::split_pattern(pattern);
  if (!parts) return in.refuse(parts.error().message());
  std::vector<std::string> literals;
  for (query::PatternPart& part : *parts) {
    if (part.is_named()) return in.refuse("a pattern filter has only <_>, no named captures");
    literals.push_back(std::move(part.text));
  }
  return literals;
}

// What follows the word `ip`.
Result<AddressRange> read_addresses(LogqlLexer& in) {
  const auto text = in.take("(") ? in.take_string() : std::nullopt;
  const auto range = text ? AddressRange::parse(*text) : std::nullopt;
  if (range && in.take(")")) return *range;
  return in.refuse(
      "ip() takes an address, a range such as \"10.0.0.1-10.0.0.9\", or a network such as "
      "\"10.0.0.0/8\"");
}

// ---------------------------------------------------------------- label filters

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

// These three take a matcher, and ignore the '!' of its comparison.
bool names(const LabelFilter& filter, std::string_view value) {
  if (filter.kind == LabelFilter::Kind::kText) return value == filter.text;
  return has_match(*filter.pattern, value, query::RegexScope::kWholeText);
}

// The text of a matcher, or the alternatives of a regular expression such as (?i)(SEVERE|W).
std::vector<std::string_view> alternatives_of(const LabelFilter& filter) {
  std::string_view text = filter.text;
  if (filter.kind != LabelFilter::Kind::kPattern) return {text};
  if (text.starts_with("(?i)")) text.remove_prefix(4);
  if (text.starts_with('(') && text.ends_with(')')) text = text.substr(1, text.size() - 2);
  std::vector<std::string_view> alternatives;
  for (const auto part : std::views::split(text, '|')) {
    alternatives.emplace_back(part.begin(), part.end());
  }
  return alternatives;
}

// A record does not store how its level was spelled, so every spelling matches: the usual ones, and
// any other that the matcher spells out and a push would have recognised.
bool names_level(const LabelFilter& filter, const Spellings& level) {
  const auto is_usual = [&](std::string_view spelling) {
    std::string capitals(spelling);
    for (char& c : capitals) c = static_cast<char>(c - 'a' + 'A');
    return names(filter, spelling) || names(filter, capitals) ||
           names(filter, capitals.front() + std::string(spelling.substr(1)));
  };
  const auto is_spelled_out = [&](std::string_view word) {
    const auto found = storage::level_from_word(word);
    return found && level_name(*found) == level.front() && names(filter, word);
  };
  return std::ranges::any_of(level, is_usual) ||
         std::ranges::any_of(alternatives_of(filter), is_spelled_out);
}

// False for level="error" and the like, which the nodes can answer without reading fields.
bool sees_other_level(const LabelFilter& filter) {
  const auto is_level = [](std::string_view word) {
    return storage::level_from_word(word).has_value();
  };
  return filter.label == "level" &&
         (filter.text.empty() || !std::ranges::all_of(alternatives_of(filter), is_level));
}

// Returns null unless `filter` applies to kOtherLevel, and no stage has replaced the level.
const LokiLabel* other_level(const LabelFilter& filter, const LokiLabels& labels) {
  const LokiLabel* const other = filter.label == "level" ? labels.find(kOtherLevel) : nullptr;
  if (other == nullptr || other->value.empty() || !sees_other_level(filter)) return nullptr;
  const LokiLabel* const level = labels.find("level");
  return level != nullptr && level->origin == LokiLabel::Origin::kParsed ? nullptr : other;
}

bool names_label(const LabelFilter& filter, const LokiLabel* label) {
  if (label == nullptr) return names(filter, "");
  if (is_level_label(label->name) && label->origin == LokiLabel::Origin::kRecord) {
    for (const Spellings& level : kLevels) {
      if (level.front() == label->value) return names_level(filter, level);
    }
  }
  return names(filter, label->value);
}

bool names_any_label(const LabelFilter& filter, const LokiLabels& labels) {
  const LokiLabel* const found = labels.find(filter.label);
  if (filter.label == "stream" && found != nullptr && found->origin == LokiLabel::Origin::kStream &&
      names(filter, labels.stream_name()))
    return true;
  const LokiLabel* const other = other_level(filter, labels);
  if (other == nullptr) return names_label(filter, found);
  return names(filter, other->value) || (found != nullptr && names_label(filter, found));
}

// Selects the records that have the field, with a value that the matcher names.
Pushdown value_pushdown(const LabelFilter& filter, const std::string& field) {
  if (!is_utf8(filter.text)) return {};
  const bool is_pattern = filter.kind == LabelFilter::Kind::kPattern;
  // In a query, a '*' in a value stands for any text.
  if (!is_pattern && !filter.text.contains('*')) {
    return exactly(query::quoted(field) + '=' + query::quoted(filter.text));
  }
  return matches_regex(
      field,
      fmt::format("(?s)^(?:{})$", is_pattern ? filter.text : re2::RE2::QuoteMeta(filter.text)));
}

Pushdown level_pushdown(const LabelFilter& filter) {
  std::vector<Pushdown> parts;
  for (const Spellings& level : kLevels) {
    if (names_level(filter, level)) parts.push_back(exactly(fmt::format("level:{}", level[0])));
  }
  // Like Loki: a record without a level has no label `level`, but always a detected_level.
  const bool names_none = names(filter, filter.label == "level" ? "" : kUnknownLevel);
  Pushdown none = negated(exactly("level:*"));
  if (sees_other_level(filter)) {
    const std::string field = fmt::format("{}{}", query::kLabelPrefix, kOtherLevel);
    const Pushdown has_other = matches_regex(field, "(?s).");
    parts.push_back(
        joined(LabelFilter::Kind::kAll, std::array{has_other, value_pushdown(filter, field)}));
    none = joined(LabelFilter::Kind::kAll, std::array{none, negated(has_other)});
  } else if (names_none && parts.size() == kLevels.size()) {
    return exactly("");
  }
  if (names_none) parts.push_back(none);
  return joined(LabelFilter::Kind::kAny, parts);
}

Pushdown matcher_pushdown(const LabelFilter& filter) {
  if (filter.kind == LabelFilter::Kind::kPattern && filter.text == ".*") return exactly("");
  if (is_level_label(filter.label)) return level_pushdown(filter);
  const auto field = field_of_label(filter.label);
  if (!field) return {};
  const Pushdown missing = negated(exactly(query::quoted(*field) + ":*"));
  const Pushdown present = value_pushdown(filter, *field);
  return names(filter, "") ? joined(LabelFilter::Kind::kAny, std::array{present, missing})
                           : present;
}

// Values that are not numbers pass the filter, so the nodes drop only the numbers that fail it.
Pushdown number_pushdown(const LabelFilter& filter) {
  const auto field = field_of_label(filter.label);
  if (!field) return {};
  const std::string name = query::quoted(*field);
  std::vector<Pushdown> parts;
  const auto drop = [&](std::string_view comparison) {
    // With an exponent, the nodes compare doubles and not digits.
    parts.push_back(negated(exactly(fmt::format("{}{}{:.17e}", name, comparison, filter.number))));
  };
  if (filter.unit == MeasureUnit::kNone && !filter.excludes()) {
    if (!filter.comparison.starts_with('<')) drop(filter.comparison == ">" ? "<=" : "<");
    if (!filter.comparison.starts_with('>')) drop(filter.comparison == "<" ? ">=" : ">");
  }
  // The nodes keep this order, and nearly every record passes this condition.
  parts.push_back({.condition = name + ":*"});
  return joined(LabelFilter::Kind::kAll, parts);
}

// True for a trace ID, a UUID or req_01HV8Z3K9T2M4. Searching all text for a frequent value would
// cost more than it saves. A time or a level, which a parser may restore although the record has no
// such text, has too few letters or no digit.
bool looks_like_id(std::string_view text) {
  static const re2::RE2 kWords("[[:alnum:]]+(?:[-_][[:alnum:]]+)*");
  static const re2::RE2 kLongWord("[[:alnum:]]{12}");
  static const re2::RE2 kLetters("(?:[[:alpha:]].*){3}");
  return re2::RE2::FullMatch(as_re2(text), kWords) &&
         re2::RE2::PartialMatch(as_re2(text), kLongWord) &&
         re2::RE2::PartialMatch(as_re2(text), kLetters) &&
         text.find_first_of("0123456789") != std::string_view::npos;
}

bool compares(double left, std::string_view comparison, double right) {
  if (comparison == ">") return left > right;
  if (comparison == ">=") return left >= right;
  if (comparison == "<") return left < right;
  if (comparison == "<=") return left <= right;
  return (left == right) == (comparison != "!=");
}

bool number_passes(const LabelFilter& filter, LokiLabels& labels) {
  const LokiLabel* const other = other_level(filter, labels);
  const LokiLabel* const label = other != nullptr ? other : labels.find(filter.label);
  if (label == nullptr || !query::may_continue(label->value.size())) return false;
  if (const auto number = measure(label->value, filter.unit)) {
    return compares(*number, filter.comparison, filter.number);
  }
  if (labels.get(kErrorLabel).empty()) {
    labels.set_error("LabelFilterErr", not_measurable(*label, filter.unit));
  }
  return true;
}

Result<LabelFilter> text_filter(LogqlLexer& in, LabelFilter filter) {
  if (filter.comparison.starts_with('>') || filter.comparison.starts_with('<')) {
    return in.refuse("only numbers can be compared like this, as in status >= 500");
  }
  filter.kind =
      filter.comparison.ends_with('~') ? LabelFilter::Kind::kPattern : LabelFilter::Kind::kText;
  if (filter.kind == LabelFilter::Kind::kText) return filter;
  TRY_ASSIGN(pattern, compile_regex(in, "(?s)" + filter.text));
  filter.pattern = std::move(pattern);
  return filter;
}

Result<LabelFilter> number_filter(LogqlLexer& in, LabelFilter filter) {
  const std::string_view written = in.take_number();
  filter.kind = LabelFilter::Kind::kNumber;
  // 5m is a duration, 5M a size.
  for (const MeasureUnit unit : {MeasureUnit::kNone, MeasureUnit::kSeconds, MeasureUnit::kBytes}) {
    const auto number =
        unit == MeasureUnit::kSeconds ? duration_literal(written) : measure(written, unit);
    if (!number || filter.comparison.ends_with('~')) continue;
    filter.number = *number;
    filter.unit = unit;
    return filter;
  }
  return in.refuse("expected a quoted string, a number, a duration or a size");
}

Result<LabelFilter> read_comparison(LogqlLexer& in) {
  auto label = in.take_label();
  if (!label) return in.refuse("expected a label, as in host=\"web1\"");
  LabelFilter filter{.label = *std::move(label)};
  filter.comparison = in.take_one({"=~", "!~", "==", "!=", ">=", "<=", "=", ">", "<"});
  if (filter.comparison.empty()) {
    return in.refuse(
        fmt::format("'{}' is not a stage, so a comparison such as = must follow", filter.label));
  }
  if (auto text = in.take_string()) {
    filter.text = *std::move(text);
    return text_filter(in, std::move(filter));
  }
  if (!in.take_word("ip")) return number_filter(in, std::move(filter));
  if (filter.comparison != "=" && filter.comparison != "!=") {
    return in.refuse("ip() can only be compared with = or !=");
  }
  TRY_ASSIGN(addresses, read_addresses(in));
  filter.kind = LabelFilter::Kind::kAddress;
  filter.addresses = addresses;
  return filter;
}

LabelFilter combined(LabelFilter::Kind kind, std::vector<LabelFilter> parts) {
  if (parts.size() == 1) return std::move(parts.front());
  return {.kind = kind, .parts = std::move(parts)};
}

Result<LabelFilter> read_any(LogqlLexer& in, std::size_t depth);

Result<LabelFilter> read_term(LogqlLexer& in, std::size_t depth) {
  if (!in.take("(")) return read_comparison(in);
  TRY_ASSIGN(filter, read_any(in, depth + 1));
  if (!in.take(")")) return in.refuse("expected ')'");
  return filter;
}

// True if a comparison follows without an operator before it.
bool sees_term(LogqlLexer ahead) {
  if (ahead.take_word("or") || ahead.take_word("and")) return false;
  return ahead.sees("(") || (ahead.take_name() && !ahead.take_one({"=", "!", "<", ">"}).empty());
}

// As in Loki, a comma or a space joins a term with all that follows: a, b or c is a and (b or c).
Result<LabelFilter> read_all(LogqlLexer& in, std::size_t depth) {
  std::vector<LabelFilter> parts;
  do {
    TRY_ASSIGN(part, read_term(in, depth));
    parts.push_back(std::move(part));
  } while (in.take_word("and"));
  if (in.take(",") || sees_term(in)) {
    TRY_ASSIGN(rest, read_any(in, depth + 1));
    if (rest.kind != LabelFilter::Kind::kAll)
      rest = {.kind = LabelFilter::Kind::kAll, .parts = {rest}};
    for (LabelFilter& part : rest.parts) parts.push_back(std::move(part));
  }
  return combined(LabelFilter::Kind::kAll, std::move(parts));
}

Result<LabelFilter> read_any(LogqlLexer& in, std::size_t depth) {
  constexpr std::size_t kDepthMax = 64;
  if (depth > kDepthMax) {
    return in.refuse(fmt::format("a label filter may be nested at most {} levels deep", kDepthMax));
  }
  std::vector<LabelFilter> parts;
  do {
    TRY_ASSIGN(part, read_all(in, depth));
    parts.push_back(std::move(part));
  } while (in.take_word("or"));
  return combined(LabelFilter::Kind::kAny, std::move(parts));
}

}  // namespace

Result<std::shared_ptr<const re2::RE2>> compile_regex(LogqlLexer& in,
                                                      const std::string& expression) {
  auto compiled = compile_regex(expression, in.memory());
  if (!compiled) return in.refuse(compiled.error().message());
  return compiled;
}

Result<std::shared_ptr<const re2::RE2>> compile_regex(const std::string& expression,
                                                      net::MemoryMeter& memory) {
  TRY(memory.add(query::kPatternBytesMax + query::regex_parser_bytes(expression)));
  TRY(check_regex_repetitions(expression));
  re2::RE2::Options options(re2::RE2::Quiet);
  options.set_max_mem(query::kPatternBytesMax);
  auto compiled = std::make_shared<const re2::RE2>(expression, options);
  if (!compiled->ok()) {
    return fail(Errc::kInvalidArgument, "invalid regular expression: " + compiled->error());
  }
  // To find groups, RE2 may keep two threads for each instruction, each with all positions.
  TRY(memory.add(2 * sizeof(re2::StringPiece) * static_cast<std::size_t>(compiled->ProgramSize()) *
                 static_cast<std::size_t>(compiled->NumberOfCapturingGroups())));
  return compiled;
}

Result<LineFilter::Alternative> LineFilter::read_alternative(LogqlLexer& in, char kind) {
  if (in.take_word("ip")) {
    if (kind != '=') return in.refuse("ip() must follow |= or !=");
    TRY_ASSIGN(addresses, read_addresses(in));
    return Alternative{.addresses = addresses};
  }
  auto text = in.take_string();
  if (!text) return in.refuse("expected a quoted string");
  Alternative alternative{.text = *std::move(text)};
  if (kind == '>') {
    TRY_ASSIGN(literals, read_literals(in, alternative.text));
    alternative.literals = std::move(literals);
  } else if (kind == '~' && !alternative.text.empty()) {
    TRY_ASSIGN(regex, compile_regex(in, alternative.text));
    alternative.regex = std::move(regex);
  }
  return alternative;
}

Result<LineFilter> LineFilter::read(LogqlLexer& in, std::string_view symbol) {
  LineFilter filter;
  filter.excludes_ = symbol.front() == '!';
  do {
    TRY_ASSIGN(alternative, read_alternative(in, symbol.back()));
    filter.alternatives_.push_back(std::move(alternative));
  } while (in.take_word("or"));
  return filter;
}

bool LineFilter::passes(std::string_view line) const {
  return excludes_ != std::ranges::any_of(alternatives_, [line](const Alternative& each) {
           if (each.regex) return has_match(*each.regex, line, query::RegexScope::kAnywhere);
           if (!query::may_continue(line.size())) return false;
           if (each.addresses) return each.addresses->is_in(line);
           return each.literals.empty() ? line.contains(each.text) : is_like(line, each.literals);
         });
}

Pushdown LineFilter::pushdown() const {
  std::vector<Pushdown> parts;
  for (const Alternative& each : alternatives_) {
    if (each.regex) {
      parts.push_back(matches_regex(query::kLineName, each.text));
    } else if (each.addresses) {
      parts.emplace_back();
    } else if (each.literals.empty()) {
      parts.push_back(line_contains(each.text));
    } else {
      const std::string longest = std::ranges::max(
          each.literals, {}, [](const std::string& literal) { return literal.size(); });
      parts.push_back({.condition = line_contains(longest).condition});
    }
  }
  const Pushdown any = joined(LabelFilter::Kind::kAny, parts);
  return excludes_ ? negated(any) : any;
}

bool LabelFilter::asks_for(std::string_view name) const {
  return label == name || std::ranges::any_of(parts, [name](const LabelFilter& part) {
           return part.asks_for(name);
         });
}

bool LabelFilter::passes(LokiLabels& labels) const {
  const auto part_passes = [&](const LabelFilter& part) { return part.passes(labels); };
  if (kind == LabelFilter::Kind::kAny) return std::ranges::any_of(parts, part_passes);
  // Every part runs, because one that does not decide may still set __error__.
  if (kind == LabelFilter::Kind::kAll)
    return std::ranges::count_if(parts, part_passes) == std::ssize(parts);
  if (kind == LabelFilter::Kind::kNumber) return number_passes(*this, labels);
  if (!addresses) return names_any_label(*this, labels) != excludes();
  const LokiLabel* const found = labels.find(label);
  // Only a filter on __error__ removes a line with an error.
  if (!labels.get(kErrorLabel).empty()) return true;
  return found != nullptr && query::may_continue(found->value.size()) &&
         addresses->is_in(found->value) != excludes();
}

void LabelFilter::add_labels(std::vector<std::string>& labels) const {
  if (parts.empty()) labels.push_back(label);
  if (label == "level") labels.emplace_back(kOtherLevel);
  for (const LabelFilter& part : parts) part.add_labels(labels);
}

std::optional<bool> LabelFilter::decide(std::span<const std::string_view>& values) const {
  if (!parts.empty()) {
    std::size_t passing = 0;
    for (const LabelFilter& part : parts) {
      if (!query::may_continue(values.front().size())) return std::nullopt;
      const std::optional<bool> passes = part.decide(values);
      if (!passes) return std::nullopt;
      passing += *passes ? 1 : 0;
    }
    return kind == Kind::kAny ? passing > 0 : passing == parts.size();
  }
  const std::string_view value = values.front();
  values = values.subspan(1);
  if (is_matcher()) return names(*this, value) != excludes();
  const auto found = kind == Kind::kNumber ? measure(value, unit) : std::nullopt;
  return found ? std::optional(passes_number(*found)) : std::nullopt;
}

bool LabelFilter::passes_number(double value) const { return compares(value, comparison, number); }

Pushdown LabelFilter::pushdown() const {
  if (kind == LabelFilter::Kind::kAddress) return {};
  if (kind == LabelFilter::Kind::kNumber) return number_pushdown(*this);
  if (is_matcher()) return excludes() ? negated(matcher_pushdown(*this)) : matcher_pushdown(*this);
  std::vector<Pushdown> pushed;
  pushed.reserve(parts.size());
  for (const LabelFilter& part : parts) pushed.push_back(part.pushdown());
  return joined(kind, pushed);
}

Pushdown LabelFilter::pushdown_before_parser() const {
  std::vector<Pushdown> pushed;
  pushed.reserve(parts.size());
  for (const LabelFilter& part : parts) pushed.push_back(part.pushdown_before_parser());
  if (!parts.empty()) return joined(kind, pushed);
  if (kind != Kind::kText || excludes() || !field_of_label(label) || label == kPositionField ||
      !looks_like_id(text))
    return {};
  return {.condition = query::quoted(text)};
}

Result<LabelFilter> read_matcher(LogqlLexer& in) {
  LogqlLexer start(in);
  TRY_ASSIGN(filter, read_comparison(in));
  if (filter.is_matcher()) return filter;
  return start.refuse("only =, !=, =~ or !~ with a quoted string is allowed here");
}

Result<LabelFilter> read_label_filter(LogqlLexer& in) { return read_any(in, 0); }

std::optional<std::string> field_of_label(std::string_view label) {
  const std::string prefix(query::kLabelPrefix);
  // This name is always taken. Whether another one is depends on the other fields of the record.
  if (label == "stream_extracted") return std::string(kPushedStreamField);
  if (label == "stream" || is_level_label(label) || is_error_label(label) ||
      label.ends_with(kExtractedSuffix)) {
    return std::nullopt;
  }
  return prefix + std::string(label);
}

}  // namespace lignum::logql
