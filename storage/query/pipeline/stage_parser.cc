#include "storage/query/pipeline/stage_parser.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <re2/re2.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "storage/format/feature_level.h"
#include "storage/query/capture_pattern.h"
#include "storage/query/condition.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/lexer.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/mask.h"
#include "storage/query/parser.h"
#include "storage/query/pipeline/edit_stages.h"
#include "storage/query/pipeline/math_expression.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/query/statistic_format.h"
#include "storage/text/encoding.h"
#include "storage/text/measure.h"
#include "storage/text/regex_limit.h"
#include "storage/text/spelling.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

using Function = Aggregate::Function;

constexpr std::uint64_t kDefaultTopRows = 10;

// "; did you mean 'top'?", or else the list of all `known` names.
std::string suggestion(std::string_view word, const std::vector<std::string>& known) {
  if (const auto nearest = closest_match(word, known)) {
    return fmt::format("; did you mean '{}'?", *nearest);
  }
  return fmt::format("; use one of {}", fmt::join(known, ", "));
}

std::optional<std::uint64_t> row_count_in(const Text& text) {
  return text.bare ? parse_integer<std::uint64_t>(text.characters) : std::nullopt;
}

std::optional<Aggregate> function_named(std::string_view name) {
  constexpr auto kFunctions =
      std::to_array<std::pair<std::string_view, Function>>({{"count", Function::kCount},
                                                            {"count_uniq", Function::kCountUniq},
                                                            {"sum", Function::kSum},
                                                            {"avg", Function::kAvg},
                                                            {"min", Function::kMin},
                                                            {"max", Function::kMax},
                                                            {"first", Function::kFirst},
                                                            {"last", Function::kLast}});
  for (const auto& [known, function] : kFunctions) {
    if (name == known) return Aggregate{.function = function};
  }
  static const re2::RE2 kPercentile(R"(p(?:100|\d\d?(?:\.\d{1,3})?))");
  if (!re2::RE2::FullMatch(std::string(name), kPercentile)) return std::nullopt;
  return Aggregate{.function = Function::kPercentile,
                   .percent = number_in(name.substr(1)).value_or(0)};
}

// The column of count() is count, and that of p99(ms) is p99_ms.
std::string default_column_name(std::string_view function, std::string_view field) {
  std::string name = ascii_lowercase(function);
  if (field.empty()) return name;
  return name.append(field.starts_with('_') ? "" : "_").append(field);
}

// The argument of a function: ms, duration(took) or bytes(size). The name is empty in count().
struct FunctionArgument {
  Text name;
  MeasureUnit unit = MeasureUnit::kNone;
};

class StageParser {
 public:
  explicit StageParser(QueryLexer& in) : in_(in) {}

  struct Syntax {
    std::string_view name;
    // Consumes the arguments, and adds the stage.
    Result<void> (StageParser::*parse)();
    std::string_view example;
    FeatureLevel feature_level = kFirstFeatureLevel;
  };

  // Those of the first feature level are kStageNames.
  static const std::vector<Syntax>& syntaxes() {
    static const std::vector<Syntax> kSyntaxes = {
        {.name = "extract", .parse = &StageParser::extract, .example = R"("took <ms> ms")"},
        {.name = "regexp", .parse = &StageParser::regexp, .example = R"x("took (?P<ms>\d+)")x"},
        {.name = "json", .parse = &StageParser::json, .example = "from payload"},
        {.name = "logfmt", .parse = &StageParser::logfmt, .example = "from payload"},
        {.name = "where", .parse = &StageParser::where, .example = "ms>100"},
        {.name = "fields", .parse = &StageParser::fields, .example = "_time, host, msg"},
        {.name = "stats", .parse = &StageParser::stats, .example = "count(), p99(ms) by 5m, host"},
        {.name = "top", .parse = &StageParser::top, .example = "10 host"},
        {.name = "uniq", .parse = &StageParser::uniq, .example = "host, path"},
        {.name = "sort", .parse = &StageParser::sort, .example = "-duration_ms, host"},
        {.name = "limit", .parse = &StageParser::limit, .example = "20"},
        {.name = "patterns", .parse = &StageParser::patterns, .example = "from error"},
        {.name = "math",
         .parse = &StageParser::math,
         .example = "100 * bad / all as percent",
         .feature_level = kComputedFieldsLevel},
        {.name = "rename",
         .parse = &StageParser::rename,
         .example = "ip as client_ip",
         .feature_level = kComputedFieldsLevel},
        {.name = "set",
         .parse = &StageParser::set,
         .example = "level=error if (status>=500)",
         .feature_level = kComputedFieldsLevel},
        {.name = "parse",
         .parse = &StageParser::known_format,
         .example = "from log",
         .feature_level = kComputedFieldsLevel},
        {.name = "mask",
         .parse = &StageParser::mask,
         .example = R"x("password=(\S+)")x",
         .feature_level = kComputedFieldsLevel}};
    return kSyntaxes;
  }

  static const Syntax* syntax_named(std::string_view name) {
    const auto found = std::ranges::find_if(
        syntaxes(), [&](const Syntax& syntax) { return equal_ignoring_case(syntax.name, name); });
    return found == syntaxes().end() ? nullptr : &*found;
  }

  Result<std::vector<StageSpec>> run() {
    while (!in_.at_end()) {
      TRY(count_stage());
      const std::size_t pipe = in_.position();
      const std::size_t first = stages_.size();
      TRY(stage_name());
      feature_level_ = syntax_->feature_level;
      TRY(std::invoke(syntax_->parse, this));
      for (std::size_t i = first; i < stages_.size(); ++i) stages_[i].position = pipe;
      if (!at_stage_end()) return expected("'|' or the end of the query");
    }
    return std::move(stages_);
  }

 private:
  Result<void> stage_name() {
    const std::size_t pipe = in_.position();
    in_.take('|');
    if (in_.next_is('=') || in_.next_is('~')) return refuse_line_filter(in_, pipe);
    TRY_ASSIGN(name, in_.stage_argument());
    begin_ = name.begin;
    syntax_ = name.bare ? syntax_named(name.characters) : nullptr;
    if (syntax_ != nullptr) return {};
    if (name.characters.empty()) {
      return in_.refuse(begin_, "a stage is missing after '|', as in '| top 10 host'");
    }
    return in_.refuse(begin_, "unknown stage" + advice_for(name.characters));
  }

  // Knows the stages that other tools have under another name.
  static std::string advice_for(const std::string& name) {
    constexpr auto kEquivalents = std::to_array<std::pair<std::string_view, std::string_view>>(
        {{"count", "stats count() by host"},
         {"timechart", "stats count() by 5m"},
         {"head", "limit 20"},
         {"grep", "where timeout"},
         {"filter", "where timeout"},
         {"search", "where timeout"},
         {"table", "fields _time, host"},
         {"keep", "fields _time, host"},
         {"drop", "fields -host"},
         {"dedup", "uniq host"},
         {"pattern", R"(extract "took <ms> ms"' or '| patterns)"},
         {"rex", R"x(regexp "took (?P<ms>\d+)")x"},
         {"eval", "math ms / 1000 as seconds"},
         {"unpack_json", "json"},
         {"unpack_logfmt", "logfmt"}});
    for (const auto& [other, ours] : kEquivalents) {
      if (name == other) return fmt::format("; write it like '| {}'", ours);
    }
    if (name.find_first_of("=<>:") != std::string::npos) {
      return "; a filter is written like '| where status>=500'";
    }
    std::vector<std::string> names;
    for (const Syntax& syntax : syntaxes()) names.emplace_back(syntax.name);
    return suggestion(name, names);
  }

  // ---------------------------------------------------------------- stages

  Result<void> extract() {
    TRY_ASSIGN(text, pattern_text());
    auto pattern = CapturePattern::parse(text.characters);
    if (!pattern) return in_.refuse(text.begin, pattern.error().message());
    return add_parser(*pattern, pattern->names());
  }

  Result<void> regexp() {
    TRY_ASSIGN(text, pattern_text());
    if (const auto cheap = check_regex_repetitions(text.characters); !cheap) {
      return in_.refuse(text.begin, cheap.error().message());
    }
    re2::RE2::Options options(re2::RE2::Quiet);
    options.set_max_mem(kPatternBytesMax);
    auto pattern = std::make_shared<const re2::RE2>(with_portable_groups(text.characters), options);
    if (!pattern->ok()) {
      return in_.refuse(text.begin, "this is not a regular expression: " + pattern->error());
    }
    if (const auto named = check_group_names(*pattern); !named) {
      return in_.refuse(text.begin, named.error().message());
    }
    if (std::cmp_greater(pattern->NumberOfCapturingGroups(), Pipeline::kColumnsMax)) {
      return in_.refuse(text.begin, fmt::format("a regular expression may have at most {} groups",
                                                Pipeline::kColumnsMax));
    }
    std::vector<std::string> names;
    for (const auto& [number, name] : pattern->CapturingGroupNames()) names.push_back(name);
    return add_parser(std::move(pattern), names);
  }

  Result<void> json() { return add_unpacker(ParseSpec::Json()); }
  Result<void> logfmt() { return add_unpacker(ParseSpec::Logfmt()); }
  Result<void> known_format() { return add_unpacker(ParseSpec::KnownFormat()); }

  // The data determines the names that these stages set, but a table has fixed columns.
  Result<void> add_unpacker(ParseSpec::Format format) {
    if (columns_.empty()) return add_parser(std::move(format), {});
    return in_.refuse(begin_,
                      "this stage needs records, not a table; move it before 'fields', "
                      "'stats', 'top', 'uniq' and 'patterns'");
  }

  Result<void> add_parser(ParseSpec::Format format, const std::vector<std::string>& names) {
    TRY_ASSIGN(from, source(columns_.empty() ? kLineName : "msg"));
    Columns output = columns_;
    for (const std::string& name : names) {
      if (name == kTimeName || name == kStreamName) {
        return in_.refuse(begin_, fmt::format("'{}' cannot be set; choose another name", name));
      }
      if (columns_.empty()) continue;
      std::erase_if(output, [&](const Column& column) { return column.name == name; });
      TRY(add_column({.name = name}, begin_, output));
    }
    add(ParseSpec{.format = std::move(format), .source = std::move(from)}, std::move(output));
    return {};
  }

  Result<void> where() {
    if (at_stage_end()) return expected("a query");
    const std::size_t begin = in_.position();
    TRY_ASSIGN(query, parse_filter(in_));
    TRY(check_query(query, begin));
    add(WhereSpec{.query = std::move(query)}, columns_);
    return {};
  }

  // Consumes `if (QUERY)`, if it is next.
  Result<std::optional<Query>> condition() {
    if (!take_keyword("if")) return std::nullopt;
    feature_level_ = kComputedFieldsLevel;
    in_.skip_space();
    const std::size_t begin = in_.position();
    if (!in_.next_is('(')) {
      return in_.refuse(begin, "a condition needs parentheses, as in 'if (status>=500)'");
    }
    TRY(parse_in_parentheses(in_));
    TRY_ASSIGN(query, Query::parse(in_.text_since(begin)));
    TRY(check_query(query, begin));
    return query;
  }

  Result<void> check_query(const Query& query, std::size_t begin) {
    if (query.needs_level_2()) feature_level_ = kComputedFieldsLevel;
    return columns_.empty() ? Result<void>() : check_columns(query.root(), begin);
  }

  Result<void> check_columns(const Node& node, std::size_t begin) {
    if (node.kind == Node::Kind::kField) TRY(column_of({.begin = begin, .characters = node.name}));
    if (node.kind == Node::Kind::kLevels) TRY(column_of(implicit(kLevelName)));
    if (node.kind == Node::Kind::kTime) TRY(column_of(implicit(kTimeName)));
    for (const Node& child : node.children) TRY(check_columns(child, begin));
    return {};
  }

  Result<void> fields() {
    in_.skip_space();
    if (in_.next_is('-')) return drop_fields();
    Columns output;
    TRY(list([&]() -> Result<void> {
      TRY_ASSIGN(name, field_name());
      TRY_ASSIGN(column, column_of(name));
      return add_column(std::move(column), name.begin, output);
    }));
    add(KeepFieldsSpec(), std::move(output));
    return {};
  }

  Result<void> drop_fields() {
    DropFieldsSpec spec;
    Columns output = columns_;
    TRY(list([&]() -> Result<void> {
      if (!take_sign('-')) return refuse_mixed_fields();
      TRY_ASSIGN(name, word("a field name"));
      if (!name.characters.contains('*')) TRY(column_of(name));
      const Condition& dropped = spec.names.emplace_back(Condition::equals(name.characters));
      std::erase_if(output, [&](const Column& column) { return dropped.holds(column.name); });
      return {};
    }));
    if (output.empty() && !columns_.empty()) return in_.refuse(begin_, "no column would remain");
    add(std::move(spec), std::move(output));
    return {};
  }

  std::unexpected<Error> refuse_mixed_fields() {
    return in_.refuse(in_.position(),
                      "fields are either kept or removed, as in '| fields host, "
                      "path' or '| fields -host, -path'");
  }

  Result<void> math() {
    const auto take_operand = [this]() -> Result<Operand> {
      TRY_ASSIGN(field, argument());
      return operand_for(field);
    };
    TRY_ASSIGN(spec, parse_math(in_, take_operand));
    if (!take_keyword("as")) return expected("an operator, or 'as' and a name");
    TRY_ASSIGN(name, field_name());
    if (name.characters == kLevelName) {
      return in_.refuse(name.begin, "this name is reserved; choose another one");
    }
    Columns output = columns_;
    TRY(add_target(name,
                   {.type = Column::Type::kNumber,
                    .may_round = spec.steps.back().kind != MathSpec::Step::Kind::kRound},
                   output));
    spec.target = name.characters;
    add(std::move(spec), std::move(output));
    return {};
  }

  Result<void> rename() {
    const std::size_t first = stages_.size();
    return list([&]() -> Result<void> {
      if (stages_.size() > first) TRY(count_stage());
      TRY_ASSIGN(from, field_name());
      TRY(column_of(from));
      if (!take_keyword("as")) return expected("'as' and the new name");
      TRY_ASSIGN(to, field_name());
      TRY(check_target(to));
      // A column keeps its place, and displaces the one that had its new name.
      Columns output;
      for (const Column& column : columns_) {
        if (column.name == from.characters) {
          output.push_back(named(column, to.characters));
        } else if (column.name != to.characters) {
          output.push_back(column);
        }
      }
      add(RenameSpec{.source = from.characters, .target = to.characters}, std::move(output));
      return {};
    });
  }

  Result<void> set() {
    TRY_ASSIGN(name, in_.stage_argument("="));
    if (name.characters.empty() || !take_sign('=')) return expected_at(name.begin, "NAME=VALUE");
    TRY_ASSIGN(value, in_.stage_argument());
    const std::string& text = value.characters;
    if (value.bare && text.empty()) return expected("a value");
    const bool is_level = name.characters == kLevelName;
    if ((is_level || name.characters == kTimeName) && !attribute_text(name.characters, text, 0)) {
      return expected_at(value.begin, is_level ? "a level" : "a time such as 2026-11-23T10:00:00Z");
    }
    TRY_ASSIGN(query, condition());
    // A column of numbers remains one, so that `set ratio=0 if (-ratio:*)` can fill its gaps.
    const auto old = std::ranges::find(columns_, name.characters, &Column::name);
    const bool stays_number = old != columns_.end() && old->type == Column::Type::kNumber &&
                              number_in(text).transform(statistic_json) == text;
    Columns output = columns_;
    TRY(add_target(name, stays_number ? *old : Column(), output));
    add(SetSpec{.target = name.characters, .value = text, .condition = std::move(query)},
        std::move(output));
    return {};
  }

  Result<void> mask() {
    TRY_ASSIGN(text, pattern_text());
    const std::string pattern = with_portable_groups(text.characters);
    auto compiled = Mask::compile(std::span(&pattern, 1), kPatternBytesMax);
    if (!compiled) return in_.refuse(text.begin, compiled.error().message());
    add(MaskSpec{.mask = *std::move(compiled)}, columns_);
    return {};
  }

  Result<void> stats() {
    StatsSpec spec;
    Columns output;
    // VictoriaLogs writes `stats by (host) count()`.
    const bool begins_with_keys = take_keyword("by");
    if (begins_with_keys) TRY(group_keys(spec, output));
    Columns results;
    TRY(list([&] { return aggregate(spec, results); }));
    if (!begins_with_keys && take_keyword("by")) TRY(group_keys(spec, output));
    for (Column& column : results) TRY(add_column(std::move(column), begin_, output));
    add(std::move(spec), std::move(output));
    return {};
  }

  Result<void> aggregate(StatsSpec& spec, Columns& results) {
    TRY_ASSIGN(name, word("a function"));
    auto aggregate = function_named(ascii_lowercase(name.characters));
    if (!aggregate) {
      return in_.refuse(name.begin,
                        "unknown function; use count(), or count, count_uniq, sum, "
                        "avg, min, max, first, last or a percentile of a field, as in p99(ms)");
    }
    TRY_ASSIGN(field, function_argument());
    if (!field.name.characters.empty()) {
      TRY_ASSIGN(operand, operand_for(field));
      aggregate->operand = std::move(operand);
    }
    TRY_ASSIGN(column, result_column(name, *aggregate));
    column.name = default_column_name(name.characters, field.name.characters);
    TRY_ASSIGN(query, condition());
    aggregate->condition = std::move(query);
    TRY(take_alias(column));
    spec.aggregates.push_back(*std::move(aggregate));
    return add_column(std::move(column), name.begin, results);
  }

  // Returns the column of a function, without its name.
  Result<Column> result_column(const Text& name, const Aggregate& call) {
    using enum Aggregate::Function;
    Column numbers{.type = Column::Type::kNumber,
                   .may_round = call.function == kAvg || call.function == kPercentile};
    if (call.function == kCount) return numbers;
    if (!call.operand) {
      return in_.refuse(
          name.begin,
          fmt::format("this function needs a field, as in {}(duration_ms)", name.characters));
    }
    if (call.function == kFirst || call.function == kLast) {
      // In Splunk this selects by the order of the sort.
      if (!stages_.empty() && stages_.back().name == "sort") {
        return in_.refuse(name.begin,
                          "first() and last() go by event time, and would ignore the 'sort'; "
                          "remove it, or use '| limit 1' instead");
      }
      feature_level_ = kComputedFieldsLevel;
      if (call.operand->unit != MeasureUnit::kNone) return numbers;
      TRY_ASSIGN(column, column_of(implicit(call.operand->field)));
      column.may_be_number = column.type == Column::Type::kText;
      return column;
    }
    if (!call.operand->is_time || call.function == kCountUniq) return numbers;
    if (call.function == kMin || call.function == kMax) return Column{.type = Column::Type::kTime};
    return in_.refuse(name.begin, fmt::format("times cannot be added up; use min({0}) or max({0})",
                                              call.operand->field));
  }

  // Consumes "(ms)", "(duration(took))", "()", "(*)" or nothing.
  Result<FunctionArgument> function_argument() {
    if (!in_.take('(')) return {};
    TRY_ASSIGN(field, take_sign('*') || in_.next_is(')') ? FunctionArgument() : argument());
    if (!take_sign(')')) return expected("')'");
    return field;
  }

  Result<FunctionArgument> argument() {
    TRY_ASSIGN(name, field_name());
    if (!name.bare || !in_.take('(')) return FunctionArgument{.name = std::move(name)};
    const bool is_duration = equal_ignoring_case(name.characters, "duration");
    if (!is_duration && !equal_ignoring_case(name.characters, "bytes")) {
      return in_.refuse(name.begin,
                        "unknown function; use duration(FIELD) or bytes(FIELD), or in 'math' also "
                        "round() or abs()");
    }
    feature_level_ = kComputedFieldsLevel;
    TRY_ASSIGN(field, field_name());
    if (!take_sign(')')) return expected("')'");
    return FunctionArgument{.name = std::move(field),
                            .unit = is_duration ? MeasureUnit::kSeconds : MeasureUnit::kBytes};
  }

  Result<Operand> operand_for(const FunctionArgument& field) const {
    TRY_ASSIGN(column, column_of(field.name));
    return Operand{.field = column.name,
                   .unit = field.unit,
                   .is_time = column.is_time() && field.unit == MeasureUnit::kNone};
  }

  Result<void> take_alias(Column& column) {
    if (!take_keyword("as")) return {};
    TRY_ASSIGN(alias, field_name());
    // A query does not treat these as ordinary fields.
    if (alias.characters == kTimeName || alias.characters == kLevelName) {
      return in_.refuse(alias.begin, "this name is reserved; choose another one");
    }
    column.name = std::move(alias.characters);
    return {};
  }

  Result<void> group_keys(StatsSpec& spec, Columns& output) {
    return list([&]() -> Result<void> {
      TRY_ASSIGN(key, field_name());
      TRY_ASSIGN(interval, interval_in(key));
      if (!interval) {
        TRY_ASSIGN(column, column_of(key));
        spec.by.push_back(key.characters);
        return add_column(std::move(column), key.begin, output);
      }
      if (spec.interval) return in_.refuse(key.begin, "rows can be grouped by only one duration");
      TRY(column_of(implicit(kTimeName)));
      spec.interval = interval;
      const bool is_whole = *interval % kSecond == Duration::zero();
      TRY(add_column({.name = std::string(kTimeName),
                      .type = is_whole ? Column::Type::kSeconds : Column::Type::kTime},
                     key.begin, output));
      std::ranges::rotate(output, output.end() - 1);
      return {};
    });
  }

  // Reads 5m, or _time:5m as in VictoriaLogs. Returns nothing for the name of a field.
  Result<std::optional<Duration>> interval_in(const Text& key) const {
    constexpr std::string_view kPrefix = "_time:";
    std::string_view text = key.characters;
    if (text == kTimeName) return kMillisecond;
    if (!key.bare) return std::nullopt;
    if (text.starts_with(kPrefix)) {
      text.remove_prefix(kPrefix.size());
    } else if (text.front() < '0' || text.front() > '9') {
      return std::nullopt;
    }
    const auto interval = parse_duration(text);
    if (interval && *interval > Duration::zero() && *interval % kMillisecond == Duration::zero()) {
      return *interval;
    }
    return in_.refuse(key.begin,
                      "expected a duration of at least 1ms, such as 5m; a field name "
                      "that begins with a digit needs quotes");
  }

  Result<void> top() {
    QueryLexer ahead = in_;
    TRY_ASSIGN(first, ahead.stage_argument());
    const auto rows = row_count_in(first);
    if (rows) TRY(in_.stage_argument());
    StatsSpec spec{.aggregates = {Aggregate()}, .skips_missing = true};
    Columns output;
    take_keyword("by");
    TRY(group_keys(spec, output));
    if (spec.interval) {
      return in_.refuse(begin_,
                        "'top' does not group by time; write '| stats count() by 5m | sort "
                        "-count | limit 10'");
    }
    const bool has_count = std::ranges::find(spec.by, "count") != spec.by.end();
    TRY(add_column({.name = has_count ? "rows" : "count", .type = Column::Type::kNumber}, begin_,
                   output));
    add(std::move(spec), std::move(output));
    add(LimitSpec{.rows = rows.value_or(kDefaultTopRows)}, columns_);
    return {};
  }

  Result<void> uniq() {
    StatsSpec spec{.aggregates = {}, .skips_missing = true};
    Columns output;
    take_keyword("by");
    TRY(group_keys(spec, output));
    add(std::move(spec), std::move(output));
    return {};
  }

  Result<void> sort() {
    SortSpec spec;
    take_keyword("by");
    TRY(list([&]() -> Result<void> {
      bool descending = take_sign('-');
      if (!descending) take_sign('+');
      TRY_ASSIGN(name, field_name());
      if (name.bare && in_.next_is('(')) {
        TRY_ASSIGN(field, function_argument());
        name.characters = default_column_name(name.characters, field.name.characters);
      }
      TRY(column_of(name));
      if (take_keyword("desc")) {
        descending = true;
      } else if (!descending) {
        take_keyword("asc");
      }
      spec.keys.push_back({.field = std::move(name.characters), .descending = descending});
      return {};
    }));
    // In VictoriaLogs, `sort by (a, b) desc` reverses the whole order.
    if (in_.text_since(begin_).ends_with(')')) {
      const bool reverses = take_keyword("desc");
      if (reverses || take_keyword("asc")) feature_level_ = kComputedFieldsLevel;
      for (SortSpec::Key& key : spec.keys) key.descending = key.descending != reverses;
    }
    add(std::move(spec), columns_);
    return {};
  }

  Result<void> limit() {
    TRY_ASSIGN(text, in_.stage_argument());
    const auto rows = row_count_in(text);
    if (!rows) return expected_at(text.begin, "a number of rows");
    add(LimitSpec{.rows = *rows}, columns_);
    return {};
  }

  Result<void> patterns() {
    TRY_ASSIGN(from, source("msg"));
    // A table has no other source of times.
    TRY(column_of(implicit(kTimeName)));
    PatternsSpec spec{.source = std::move(from)};
    Columns output = {{.name = "count", .type = Column::Type::kNumber},
                      {.name = std::string(kLevelName)},
                      {.name = "first", .type = Column::Type::kTime},
                      {.name = "last", .type = Column::Type::kTime},
                      {.name = "pattern"},
                      {.name = "query", .is_detail = true}};
    if (take_keyword("by")) {
      TRY_ASSIGN(key, word("a duration"));
      TRY_ASSIGN(interval, interval_in(key));
      if (!interval) return in_.refuse(key.begin, "expected a duration, as in '| patterns by 5m'");
      spec.interval = interval;
      output.push_back({.name = "trend", .is_detail = true});
    }
    add(std::move(spec), std::move(output));
    return {};
  }

  // ---------------------------------------------------------------- arguments

  bool at_stage_end() {
    in_.skip_space();
    return in_.at_end() || in_.next_is('|');
  }

  bool take_sign(char sign) {
    in_.skip_space();
    return in_.take(sign);
  }

  bool take_keyword(std::string_view keyword) {
    QueryLexer ahead = in_;
    const auto next = ahead.stage_argument();
    return next && next->bare && equal_ignoring_case(next->characters, keyword) &&
           in_.stage_argument();
  }

  // Consumes items that are separated by commas, and optionally enclosed in parentheses.
  Result<void> list(const CopyableFunction<Result<void>()>& item) {
    const bool is_enclosed = take_sign('(');
    std::size_t items = 0;
    do {
      if (++items > Pipeline::kColumnsMax) {
        return in_.refuse(in_.position(),
                          fmt::format("a list may have at most {} items", Pipeline::kColumnsMax));
      }
      TRY(item());
    } while (take_sign(','));
    if (is_enclosed && !take_sign(')')) return expected("',' or ')'");
    return {};
  }

  Result<Text> word(std::string_view what) {
    TRY_ASSIGN(text, in_.stage_argument());
    if (text.characters.empty()) return expected_at(text.begin, what);
    return text;
  }

  Result<Text> field_name() {
    in_.skip_space();
    if (in_.next_is('-') && syntax_->name == "fields") return refuse_mixed_fields();
    TRY_ASSIGN(name, word("a field name"));
    if (!name.bare) return name;
    if (name.characters.contains('*')) {
      return in_.refuse(name.begin, "a wildcard can only remove fields, as in '| fields -user.*'");
    }
    if (name.characters.starts_with('-') || name.characters.contains('=')) {
      return expected_at(name.begin, "a field name");
    }
    return name;
  }

  Result<Text> pattern_text() {
    TRY_ASSIGN(text, in_.stage_argument());
    if (text.bare) return expected_at(text.begin, "a pattern in quotes");
    return text;
  }

  // Consumes `from FIELD`, if it is next.
  Result<std::string> source(std::string_view otherwise) {
    TRY_ASSIGN(name, take_keyword("from") ? field_name() : implicit(otherwise));
    TRY(column_of(name));
    return name.characters;
  }

  // ---------------------------------------------------------------- columns

  // A field that the current stage uses without naming it.
  [[nodiscard]] Text implicit(std::string_view name) const {
    return {.begin = begin_, .characters = std::string(name)};
  }

  // A record may have any field, but a table has only its columns.
  Result<Column> column_of(const Text& name) const {
    if (columns_.empty()) {
      return Column{
          .name = name.characters,
          .type = name.characters == kTimeName ? Column::Type::kTime : Column::Type::kText};
    }
    std::vector<std::string> names;
    for (const Column& column : columns_) {
      if (column.name == name.characters)
        return Column{
            .name = column.name, .type = column.type, .may_be_number = column.may_be_number};
      names.push_back(column.name);
    }
    if (syntax_->name == "math" && name.bare &&
        name.characters.find_first_of("-/") != std::string::npos) {
      return expected_at(name.begin, "spaces around each operator");
    }
    return in_.refuse(name.begin, fmt::format("the previous stage returns no column '{}'{}",
                                              name.characters, suggestion(name.characters, names)));
  }

  Result<void> add_column(Column column, std::size_t position, Columns& columns) const {
    if (std::ranges::find(columns, column.name, &Column::name) != columns.end()) {
      return in_.refuse(position,
                        fmt::format("the column '{}' occurs twice; remove one, or rename a "
                                    "function's column as in 'count() as total'",
                                    column.name));
    }
    if (columns.size() == Pipeline::kColumnsMax) {
      return in_.refuse(position,
                        fmt::format("a table may have at most {} columns", Pipeline::kColumnsMax));
    }
    columns.push_back(std::move(column));
    return {};
  }

  Result<void> check_target(const Text& name) const {
    const std::string& text = name.characters;
    if (text != kStreamName && text != kLineName && !text.starts_with(kLabelPrefix)) return {};
    return in_.refuse(name.begin, fmt::format("'{}' cannot be set; choose another name", text));
  }

  Result<void> count_stage() {
    if (++written_ <= Pipeline::kStagesMax) return {};
    return in_.refuse(in_.position(),
                      fmt::format("a pipeline may have at most {} stages", Pipeline::kStagesMax));
  }

  // Whatever is assigned to _time is parsed as a time.
  static Column named(Column column, const std::string& name) {
    if (name == kTimeName) return {.name = name, .type = Column::Type::kTime};
    column.name = name;
    return column;
  }

  // Checks a name that the stage assigns. In a table, it replaces or adds that column.
  Result<void> add_target(const Text& name, const Column& column, Columns& output) const {
    TRY(check_target(name));
    if (columns_.empty()) return {};
    const auto old = std::ranges::find(output, name.characters, &Column::name);
    if (old == output.end()) return add_column(named(column, name.characters), name.begin, output);
    *old = named(column, name.characters);
    return {};
  }

  void add(StageSpec::Operation operation, Columns output) {
    stages_.push_back({.name = std::string(syntax_->name),
                       .operation = std::move(operation),
                       .input = columns_,
                       .output = output,
                       .feature_level = feature_level_});
    columns_ = std::move(output);
  }

  [[nodiscard]] std::unexpected<Error> expected(std::string_view what) const {
    return expected_at(in_.position(), what);
  }

  [[nodiscard]] std::unexpected<Error> expected_at(std::size_t position,
                                                   std::string_view what) const {
    return in_.refuse(position, fmt::format("expected {}; this stage is written like '| {} {}'",
                                            what, syntax_->name, syntax_->example));
  }

  QueryLexer& in_;
  std::vector<StageSpec> stages_;
  // The stages in the text, where each pair of a `rename` counts as one.
  std::size_t written_ = 0;
  // The output of the last stage in stages_.
  Columns columns_;
  // The stage that is being parsed, the position of its name, and the level that its syntax needs.
  const Syntax* syntax_ = nullptr;
  std::size_t begin_ = 0;
  FeatureLevel feature_level_ = kFirstFeatureLevel;
};

}  // namespace

Result<Query> parse_filter(QueryLexer& in) {
  const std::size_t begin = in.position();
  // The first pass finds the end, and reports errors with their position in the whole text.
  TRY(parse_until_pipe(in));
  return Query::parse(in.text_since(begin));
}

Result<std::vector<StageSpec>> parse_stages(QueryLexer& in) { return StageParser(in).run(); }

}  // namespace lignum::query
