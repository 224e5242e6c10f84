#include "cli/commands/read_logql.h"

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <CLI/Option.hpp>
#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/read.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/record_printer.h"
#include "cli/output/table_printer.h"
#include "net/client/client.h"
#include "net/logql/labels.h"
#include "net/logql/logql.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/metric_expr.h"
#include "net/logql/metric_query.h"
#include "net/logql/query_runner.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

struct LogqlRead {
  std::string text;
  // The limit, the direction, the output and the handling of missing records.
  ReadOptions options;
  logql::LokiRange range;
  // Set for a metric query with several points.
  std::optional<Duration> step = std::nullopt;
  WallTime now;
};

// Lists the flags that apply rather than those that do not, so that a new flag of `read` is never
// silently ignored.
Result<void> check_logql_flags(const CLI::App& parsed, const logql::LokiQuery& query) {
  std::vector<std::string> names = {"STREAM", "--since",     "--until",  "--from",
                                    "--to",   "--skip-gaps", "--output", "--partial"};
  if (query.metric) {
    names.emplace_back("--step");
  } else {
    names.insert(names.end(), {"--lines", "--reverse", "--fields", "--format"});
  }
  for (const CLI::Option* option : parsed.get_options()) {
    const auto is_named = [option](const std::string& name) { return option->check_name(name); };
    if (option->empty() || std::ranges::any_of(names, is_named)) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("{} does not apply to a LogQL {} query", option->get_name(),
                            query.metric ? "metric" : "log"));
  }
  return {};
}

// Prints the record with the line and the labels that the stages have left.
std::string logql_line_text(const logql::LokiRow& row, ReadRecord record,
                            const PrintOptions& print) {
  std::vector<FieldView> fields;
  row.labels.list(fields);
  // Every format shows the stream and the level anyway.
  const std::string_view level = record.level ? level_name(*record.level) : logql::kUnknownLevel;
  std::erase_if(fields, [&](const FieldView& label) {
    return label.name == "stream" ? label.value == record.stream
                                  : logql::is_level_label(label.name) && label.value == level;
  });
  record.value = std::as_bytes(std::span(row.line));
  record.null_value = record.null_value && row.line.empty();
  record.fields = fields;
  return print_record(record, print);
}

Result<void> print_logql_lines(Session& session, logql::QueryRunner& runner,
                               const logql::LokiQuery& query, const LogqlRead& read) {
  const std::optional<std::uint64_t> limit = read.options.count_max;
  if (limit == 0) return {};
  const PrintOptions print = adapt_to_terminal(session, read.options.print);
  const logql::TimestampRange range{.start = to_micros(read.range.start) * 1000,
                                    .end = to_micros(read.range.end) * 1000};
  std::uint64_t shown = 0;
  return runner.each_line(query, {.range = range, .backward = read.options.reverse, .limit = limit},
                          [&](const logql::LokiLine& line, const ReadRecord& record) {
                            session.terminal.data(logql_line_text(line.row, record, print));
                            return ++shown != limit;
                          });
}

// A parser can find labels with the names of the two columns that are not labels.
std::string column_of_label(const std::string& name) {
  return name == "_time" || name == "_value" ? name + std::string(logql::kExtractedSuffix) : name;
}

// Prints a table with a row for each point.
Result<void> print_logql_series(Session& session, logql::QueryRunner& runner,
                                const logql::LokiQuery& query, const LogqlRead& read) {
  using Type = query::Column::Type;
  TRY_ASSIGN(all, logql::loki_metric(runner, query, read.range, read.step.value_or(kSecond)));
  std::set<std::string> names;
  for (logql::LokiSeries& series : all) {
    for (Field& label : series.labels) names.insert(label.name = column_of_label(label.name));
  }
  query::Columns columns;
  if (read.step) columns.push_back({.name = "_time", .type = Type::kTime});
  for (const std::string& name : names) columns.push_back({.name = name});
  columns.push_back({.name = "_value", .type = Type::kNumber, .may_round = true});
  const PrintOptions print = adapt_to_terminal(session, read.options.print);
  TablePrinter table(std::move(columns), print);
  for (const logql::LokiSeries& series : all) {
    for (const logql::LokiPoint& point : series.points) {
      const std::string time = query::time_cell(point.time);
      const std::string value = fmt::format("{}", point.value);
      std::vector<FieldView> cells = {{.name = "_time", .value = time}};
      for (const Field& label : series.labels)
        cells.push_back({.name = label.name, .value = label.value});
      // JSON has no NaN and no infinity.
      if (std::isfinite(point.value)) cells.push_back({.name = "_value", .value = value});
      table.add({.fields = cells});
      if (table.is_full()) session.terminal.data(table.take());
    }
  }
  session.terminal.data(table.take());
  return {};
}

Outcome run_logql(Session& session, const LogqlRead& read) {
  const auto observe = [&](const Tail::Item& item) -> Result<void> {
    if (session.interrupted.load())
      return fail(Errc::kCancelled, "interrupted: the search is incomplete");
    if (std::holds_alternative<Tail::Idle>(item)) session.terminal.flush();
    const auto* const gap = std::get_if<Gap>(&item);
    if (gap == nullptr) return {};
    session.terminal.notice(gap_text(*gap));
    if (read.options.skip_gaps || gap->reason == Errc::kTrimmed) return {};
    return fail(gap->reason, "records are unreadable; continue after them with --skip-gaps");
  };
  net::MemoryMeter& memory = net::MemoryMeter::unlimited();
  logql::QueryRunner runner(session.client, memory, {.now = read.now, .observe = observe});
  runner.set_missing_shards(read.options.missing_shards);
  TRY_ASSIGN(query, logql::loki_query(session.client, read.text, memory, runner.missing_shards()));
  TRY(logql::require_streams(session.client, query, runner.missing_shards()));
  TRY(query.metric ? print_logql_series(session, runner, query, read)
                   : print_logql_lines(session, runner, query, read));
  return finish_read(session, read.options, ExitCode::kOk);
}

// Returns Duration::max() if the expression reads no lines.
Duration shortest_range(const logql::MetricExpression& expression) {
  const auto* const aggregation = std::get_if<logql::RangeAggregation>(&expression.node);
  Duration shortest = aggregation == nullptr ? Duration::max() : aggregation->source.range;
  for (const logql::MetricExpression& operand : expression.operands)
    shortest = std::min(shortest, shortest_range(operand));
  return shortest;
}

// Sets the range and the step. A metric query without a start has a single point, at the end.
Result<void> set_metric_range(const logql::MetricExpression& expression,
                              const std::optional<std::string>& step, LogqlRead& read) {
  if (!read.options.event_until) read.range.end = read.now;
  if (!read.options.event_since) {
    if (step) return fail(Errc::kInvalidArgument, "--step needs a range; add --since");
    read.range.start = read.range.end;
    return {};
  }
  if (read.range.start > read.range.end)
    return fail(Errc::kInvalidArgument, "the start time is in the future; add --until");
  const Duration length = read.range.end - read.range.start;
  // With a step that is longer than a range, no point would see the records between two ranges.
  read.step = std::min(logql::default_step(length), shortest_range(expression));
  if (step) {
    TRY_ASSIGN(given, flag_value("--step", parse_duration(*step)));
    if (given < kMillisecond) return fail(Errc::kInvalidArgument, "--step must be at least 1ms");
    read.step = given;
  }
  // The last point must be at the end, or it would miss the newest records. A point after the end
  // would have an incomplete range, and so too low a rate.
  read.range.start += length % *read.step;
  return {};
}

}  // namespace

bool looks_like_logql(std::string_view text) {
  if (text.starts_with("vector(")) return true;
  // In a native query, a brace can also be part of a value, or begin a JSON object.
  const std::size_t first = text.find_first_of("{=:\"");
  return first != std::string_view::npos && text[first] == '{' &&
         !text.substr(first + 1).starts_with('"');
}

Result<Action> prepare_logql(const CLI::App& parsed, ReadArguments arguments,
                             const std::optional<std::string>& step, WallTime now) {
  std::string text = std::exchange(arguments.positionals.front(), "*");
  TRY_ASSIGN(query, logql::read_logql(text));
  TRY(check_logql_flags(parsed, query));
  if (arguments.from == "end")
    return fail(Errc::kInvalidArgument, "--from end does not apply to a LogQL query");
  TRY_ASSIGN(options, resolve(std::move(arguments), now));
  const WallTime earliest(-logql::kTimestampSecondsMax * kSecond);
  const WallTime latest(logql::kTimestampSecondsMax * kSecond);
  const logql::LokiRange range{
      .start = std::clamp(options.event_since.value_or(earliest), earliest, latest),
      .end = std::clamp(options.event_until.value_or(latest), earliest, latest)};
  LogqlRead read{
      .text = std::move(text), .options = std::move(options), .range = range, .now = now};
  if (query.metric) TRY(set_metric_range(*query.metric, step, read));
  return with_client(run_logql, std::move(read));
}

}  // namespace lignum::cli
