// `logctl count`: counts records, grouped by level, time or field.

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <chrono>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "cli/commands/ambiguous_filters.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/read.h"
#include "cli/commands/search_progress.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "net/client/tail/count_table.h"
#include "net/client/tail/missing_field_hints.h"
#include "net/client/tail/read_plan.h"
#include "net/client/tail/tail_query.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/query/query.h"
#include "storage/text/time_zone.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kCountHelp = R"(
Counts the existing records that match the filters. The filters are the same as for 'read'.
A long count shows its progress on a terminal. Ctrl-C stops it, and no result is printed.

Examples:
  logctl count app                      # one number
  logctl count app --by level
  logctl count app --by 1m -S 1h level:error
  logctl count app --by host,status
  logctl count app --by 10m,path --of duration_ms
  logctl count app --by host -S today -g timeout -o json)";

// Options of `count`.
struct CountOptions {
  ReadOptions records;
  CountBy by;
  ListFormat format = ListFormat::kTable;
};

// How often an idle count checks for an interruption.
constexpr std::chrono::milliseconds kCountWait{200};

// Reports fields or numeric values that the records lack.
void explain_counts(Session& session, const TailOptions& where, const query::Query& wanted,
                    const CountBy& by, const CountTable& table) {
  std::vector<query::QueriedField> asked = wanted.queried_fields();
  if (table.total() > 0) {
    std::erase_if(asked, [](const query::QueriedField& field) { return !field.excluded; });
  }
  if (const auto name = table.missing_field()) {
    session.terminal.status(count_by_hint(session.client, where, *name, table.other_fields()));
  }
  if (!by.of.empty() && table.with_numbers() < table.total()) {
    session.terminal.status(fmt::format("{} of {} records have no number in '{}'",
                                        grouped(table.total() - table.with_numbers()),
                                        grouped(table.total()), by.of));
    if (table.with_numbers() == 0) asked.push_back({.name = by.of, .value = {}});
  }
  const auto hint = search_hint(session.client, where, std::move(asked));
  if (hint) session.terminal.status(*hint);
}

Outcome run_count(Session& session, const CountOptions& options) {
  TRY(check_ambiguous_filters(session, options.records));
  const ReadOptions& records = options.records;
  TRY_ASSIGN(wanted, records.filter());
  CountTable table(options.by,
                   session.global.zone == Zone::kUtc ? TimeZone::utc() : TimeZone::local());
  auto source = select_streams(session.client, records);
  if (!source) return std::unexpected(with_advice(source.error()));
  TailOptions& what = source->tail;
  what.count = table.request();
  const TailOptions where{
      .streams = what.streams, .shard = what.shard, .missing_shards = records.missing_shards};
  SearchProgress progress(session, SearchProgress::Line::kShown);
  progress.watch_opening(what);
  if (records.show_stats) progress.collect_stats(what);
  const auto opened = open_records(session.client, records, *std::move(source));
  if (!opened) return std::unexpected(with_advice(opened.error()));
  progress.begin(**opened, where, records.until);
  while (true) {
    if (session.interrupted.load()) {
      session.terminal.status("interrupted: not all records were counted");
      return ExitCode::kInterrupted;
    }
    const auto item = (*opened)->next(kCountWait);
    if (!item) return std::unexpected(with_advice(item.error()));
    if (std::holds_alternative<Tail::End>(*item)) break;
    if (const auto* gap = std::get_if<Gap>(&*item)) {
      session.terminal.notice(gap_text(*gap));
    }
    TRY(table.add(counts_in(table.request(), *item)));
    progress.update(**opened, table.total());
  }
  session.terminal.data(options.format == ListFormat::kJson ? table.json()
                                                            : table.chart(session.global.zone));
  progress.print_stats();
  explain_counts(session, where, wanted, options.by, table);
  return finish_read(session, records, ExitCode::kOk);
}

class CountCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    CLI::App& command = *app.add_subcommand("count", "Count records, by level, time or field");
    records_.accepts_pipes = false;
    command
        .add_option("STREAM", records_.positionals,
                    "Streams, patterns ('app-*') or one STREAM/SHARD, then filters: host=web1")
        ->required();
    command.add_option("--by", by_,
                       "level, _stream, a duration such as 1m, a field, or several: host,status");
    command.add_option("--of", of_,
                       "Also show the sum, average and percentiles of this numeric field");
    records_.declare_range(command);
    records_.filters.declare(command);
    command.add_flag("--skip-gaps", records_.options.skip_gaps,
                     "Continue after records that are missing or unreadable");
    records_.declare_partial(command);
    command.add_flag("--stats", records_.options.show_stats,
                     "Print what the search did on each node");
    command.add_option("-o,--output", output_, "table or json [table]");
    command.footer(kCountHelp);
  }

  Result<Action> prepare(const CLI::App& /*parsed*/, WallTime now) const override {
    CountOptions options;
    TRY_ASSIGN(wanted, resolve(records_, now));
    options.records = std::move(wanted);
    if (by_) {
      TRY_ASSIGN(key, flag_value("--by", CountTable::parse_by(*by_)));
      options.by = std::move(key);
    }
    if (of_ && (of_->empty() || of_->contains(','))) {
      return fail(Errc::kInvalidArgument, "--of takes the name of one field, such as duration_ms");
    }
    options.by.of = of_.value_or("");
    TRY_ASSIGN(format, parse_list_format(output_));
    options.format = format;
    return with_client(run_count, options);
  }

 private:
  // Which records to count.
  ReadArguments records_;
  std::optional<std::string> by_;
  std::optional<std::string> of_;
  std::string output_ = "table";
};

}  // namespace

std::unique_ptr<Command> make_count_command() { return std::make_unique<CountCommand>(); }

}  // namespace lignum::cli
