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
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/query/capture_pattern.h"
#include "storage/query/condition.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/lexer.h"
#include "storage/query/parser.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/query.h"
#include "storage/text/encoding.h"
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
                                                            {"max", Function::kMax}});
  for (const auto& [known, function] : kFunctions) {
    if (name == known) return Aggregate{.function = function};
  }
  static const re2::RE2 kPercentile(R"(p(?:100|\d\d?(?:\.\d{1,3})?))");
  if (!re2::RE2::FullMatch(std::string(name), kPercentile)) return std::nullopt;
  return Aggregate{.function = Function::kPercentile,
                   .percent = number_in(name.substr(1)).value_or(0)};
}

// The column of count() is count, and that of p99(ms) is p99_ms.
std::string default_column_name(std::string_view function, const std::optional<Text>& field) {
  std::string name = ascii_lowercase(function);
  if (!field) return name;
  return name + (field->characters.starts_with('_') ? "" : "_") + field->characters;
}

class StageParser {
 public:
  explicit StageParser(QueryLexer& in) : in_(in) {}

  struct Syntax {
    std::string_view name;
    // Consumes the arguments, and adds the stage.
    Result<void> (StageParser::*parse)();
    std::string_view example;
  };

  // One for each of kStageNames.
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
        {.name = "patterns", .parse = &StageParser::patterns, .example = "from error"}};
    return kSyntaxes;
  }

  static const Syntax* syntax_named(std::string_view name) {
    const auto found = std::ranges::find_if(
        syntaxes(), [&](const Syntax& syntax) { return equal_ignoring_case(syntax.name, name); });
    return found == syntaxes().end() ? nullptr : &*found;
  }

  Result<std::vector<StageSpec>> run() {
    for (std::size_t written = 1; !in_.at_end(); ++written) {
      if (written > Pipeline::kStagesMax) {
        return in_.refuse(in_.position(), fmt::format("a pipeline may have at most {} stages",
                                                      Pipeline::kStagesMax));
      }
      TRY(stage_name());
      TRY(std::invoke(syntax_->parse, this));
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

  // The data determines the names that these stages set, but a table has fixed columns.
  Result<void> add_unpacker(ParseSpec::Format format) {
    if (columns_.empty()) return add_parser(std::move(format), {});
    return in_.refuse(begin_,
                      "this stage needs records, not a table; move it before 'fields', "
                      "'stats', 'top', 'uniq' and 'patterns'");
  }

  Result<void> add_parser(ParseSpec::Format format, const std::vector<std::string>& names) {
    TRY_ASSIGN(from, source());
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
    if (!columns_.empty()) TRY(check_columns(query.root(), begin));
    if (columns_.empty() && names_stream(query.root())) {
      return in_.refuse(begin,
                        "'where' sees _stream only in a table; name the streams to read, or put it "
                        "after 'stats ... by _stream'");
    }
    add(WhereSpec{.query = std::move(query)}, columns_);
    return {};
  }

  static bool names_stream(const Node& node) {
    return (node.kind == Node::Kind::kField && node.name == kStreamName) ||
           std::ranges::any_of(node.children, names_stream);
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
                        "avg, min, max or a percentile of a field, as in p99(ms)");
    }
    TRY_ASSIGN(field, function_argument());
    const Function function = aggregate->function;
    if (!field && function != Function::kCount) {
      return in_.refuse(
          name.begin,
          fmt::format("this function needs a field, as in {}(duration_ms)", name.characters));
    }
    Column column{.name = default_column_name(name.characters, field),
                  .type = Column::Type::kNumber,
                  .may_round = aggregate->function == Aggregate::Function::kAvg ||
                               aggregate->function == Aggregate::Function::kPercentile};
    if (field) {
      TRY_ASSIGN(input, column_of(*field));
      aggregate->field = field->characters;
      aggregate->of_time = input.is_time();
    }
    const bool counts = function == Function::kCount || function == Function::kCountUniq;
    if (aggregate->of_time && !counts) {
      if (function != Function::kMin && function != Function::kMax) {
        return in_.refuse(name.begin,
                          fmt::format("times cannot be added up; use min({0}) or max({0})",
                                      aggregate->field.value_or("")));
      }
      column.type = Column::Type::kTime;
    }
    TRY(take_alias(column));
    spec.aggregates.push_back(*std::move(aggregate));
    return add_column(std::move(column), name.begin, results);
  }

  // Consumes "(ms)", "()", "(*)" or nothing.
  Result<std::optional<Text>> function_argument() {
    if (!in_.take('(')) return std::nullopt;
    std::optional<Text> field;
    if (!take_sign('*') && !in_.next_is(')')) {
      TRY_ASSIGN(name, field_name());
      field = std::move(name);
    }
    if (!take_sign(')')) return expected("')'");
    return field;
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
        name.characters = default_column_name(name.characters, field);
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
    TRY_ASSIGN(from, source());
    // A table has no other source of times.
    TRY(column_of(implicit(kTimeName)));
    add(PatternsSpec{.source = std::move(from)}, {{.name = "count", .type = Column::Type::kNumber},
                                                  {.name = "first", .type = Column::Type::kTime},
                                                  {.name = "last", .type = Column::Type::kTime},
                                                  {.name = "pattern"},
                                                  {.name = "query", .is_detail = true}});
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
  Result<void> list(const std::function<Result<void>()>& item) {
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
  Result<std::string> source() {
    TRY_ASSIGN(name, take_keyword("from") ? field_name() : implicit("msg"));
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
      if (column.name == name.characters) return Column{.name = column.name, .type = column.type};
      names.push_back(column.name);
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

  void add(StageSpec::Operation operation, Columns output) {
    stages_.push_back({.name = std::string(syntax_->name),
                       .operation = std::move(operation),
                       .input = columns_,
                       .output = output});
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
  // The output of the last stage in stages_.
  Columns columns_;
  // The stage that is being parsed, and the position of its name.
  const Syntax* syntax_ = nullptr;
  std::size_t begin_ = 0;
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
