// `logctl read` and `logctl tail`: print the records of streams.

#include "cli/commands/read.h"

#include <fmt/format.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>
#include <expected>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

#include "cli/commands/ambiguous_filters.h"
#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/commands/cursor_store.h"
#include "cli/commands/documents.h"
#include "cli/commands/filter_flags.h"
#include "cli/commands/read_logql.h"
#include "cli/commands/read_pipeline.h"
#include "cli/commands/search_progress.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/record_printer.h"
#include "net/client/client.h"
#include "net/client/tail/missing_field_hints.h"
#include "net/client/tail/read_plan.h"
#include "net/client/tail/stream_selector.h"
#include "net/client/tail/tail_cursor.h"
#include "net/logql/logql.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/query/condition.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/query.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kReadHelp = R"help(
Reads up to the current end of the streams and exits. Records from multiple shards are merged by
append time; --order event-time sorts them by their own timestamps instead.

Examples:
  logctl read app                       # everything
  logctl read app --from 1h --to 30m    # between one hour and half an hour ago
  logctl read app/2 --from 100 -n 20    # 20 records of shard 2, from offset 100
  logctl read app -r -n 20              # the newest 20, the newest first
  logctl read '*' -S 1h --order event-time  # late records appear at the time of their event
  logctl read app --group export        # only the records since the last run
  logctl read app -g panic -C 3         # with 3 records before and after each match
  logctl read --search slow -S 1d       # a saved search ('logctl searches'), over another range
  logctl read app 'status>=500' -o json > app.ndjson
  logctl read web 'status>=500 | top 10 client_ip'
  logctl read app '| extract "took <ms> ms" | stats count(), p99(ms) by 5m, host'
  logctl read app -S 1h 'level:>=warn | patterns'
  logctl read web '| sort -duration_ms | limit 20'

Stages after a '|' process the matching records (docs/pipelines.md):
  extract "took <ms> ms", regexp "(?P<ms>\d+)", json, logfmt, parse   set fields; also: from FIELD
  math 100 * a / b as c        compute a number; duration(a) and bytes(a) convert units
  set a=1 if (QUERY)   rename a as b   mask "password=(\S+)"   change the fields of the result
  where QUERY                  filter again
  fields a, b   fields -a      keep only these fields, or remove them
  stats F, ... by 5m, a, b     count(), or count_uniq, sum, avg, min, max, first, last or p99 of a
                               field; also: count() if (status>=500), max(duration(took))
  top 10 a   uniq a            the most frequent values, or all distinct ones
  sort -a, b   limit 20        sort returns 1,000 rows unless a limit follows
  patterns                     group similar messages; -o verbose shows a query for each

A LogQL query (docs/logql.md) selects its own streams, so it is the only argument:
  logctl read -S 1h '{app="shop"} |= "timeout" | json | status >= 500'
  logctl read 'sum by (app) (count_over_time({level="error"}[1h]))'     # one value for each series
  logctl read -S 6h --step 10m 'sum(rate({app="shop"}[10m]))'           # a point every 10 minutes

--from and --to take times, or offsets with STREAM/SHARD. --from is inclusive and --to is
exclusive. --since and --until always take times.
A long search shows its progress on a terminal. Ctrl-C stops it, also on the nodes.
The exit status is 5 if no data arrives within --timeout.)help";

constexpr const char* kTailHelp = R"(
Examples:
  logctl tail -f app                   # the last 10 records, then new ones
  logctl tail -f -l warn 'app-*'       # warnings and above of several streams, merged by time
  logctl tail -S 1h -g timeout app     # records of the last hour that match
  logctl tail app host=web1 host=web2  # from either host
  logctl tail app --query 'level:>=warn (timeout OR refused) -user.id:7'
  logctl tail -f --fields '-service.*' app  # without these fields
  logctl tail -f --cursor-file c app   # continues where it stopped
  logctl tail -f --group alerts app    # the same, on any machine; see 'logctl consumers'
  logctl tail -f app '| extract "took <ms> ms" | where ms>100 | fields _time, host, ms'

Filters: FIELD=value, !=, >=, <=, > and <; or a query, as an argument or with --query: words,
"phrases", -word, AND, OR, ( ), field:word, field:~"pattern", level:>=warn, status:500..599
(docs/query.md). All that follows a leading FIELD= is the value, so write a query that begins with
one in parentheses: '(status=502 checkout)'.
Pipes: extract, regexp, json, logfmt, where and fields; see 'logctl read --help'.
A word matches in the message or in any field; msg:word matches only in the message.
In a JSON line, msg is the message member, and _line the whole line.
Levels: a name or syslog number and everything above it, or a range such as info..error.
Times: 5m, '2 hours ago', 10:00, 'yesterday 18:00', 2026-11-23T10:00:00Z, '2026-11-23 10:00'.
Each line starts with the event time. If the record was appended more than a second later, the
line ends with the delay.
tail -f 'app-*' also follows streams that are created later.
Exit status: 7 if the cursor file is corrupt or not writable, before any record is shown; 5 if no
data arrives within --timeout. With -f, tail waits indefinitely.)";

constexpr std::uint64_t kTailLines = 10;

Result<std::uint64_t> count_of(std::string_view text) {
  if (const auto number = parse_whole_number(text)) return *number;
  return fail(Errc::kInvalidArgument, fmt::format("-n takes a number or 'all', not '{}'", text));
}

Result<void> split_positionals(const std::vector<std::string>& arguments, ReadOptions& options,
                               FilterFlags& filters) {
  for (const std::string& argument : arguments) {
    (is_filter(argument) ? filters.matches : options.streams).push_back(argument);
  }
  for (const std::string& filter : filters.matches) {
    if (!looks_like_logql(filter) || !logql::read_logql(filter)) continue;
    // A text that is valid in both languages is a native query if it has a stream.
    if (!options.streams.empty() && query::Pipeline::parse(filter)) continue;
    return fail(
        Errc::kInvalidArgument,
        "a LogQL query selects its own streams; run it as the only argument of 'logctl read'");
  }
  if (options.streams.empty())
    return fail(Errc::kInvalidArgument,
                "name a stream before the filters; 'logctl streams ls' lists them");
  for (const std::string& stream : options.streams) {
    if (stream.contains('/') && options.streams.size() > 1) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("'{}' names a shard; only one can be read at a time", stream));
    }
  }
  return {};
}

std::unexpected<Error> offset_without_shard(std::string_view flag) {
  return fail(Errc::kInvalidArgument,
              fmt::format("{}: an offset needs STREAM/SHARD, because offsets are per shard; a time "
                          "is written like 5m (ago) or 2026-11-23T10:00:00Z",
                          flag));
}

// Resolves --from, which is an offset in one shard or a time.
Result<void> start_at(std::string_view from, TimeOf by, WallTime now, ReadOptions& options) {
  if (from == "start" || from == "end") {
    options.start.kind = from == "end" ? TailStart::Kind::kLatest : TailStart::Kind::kEarliest;
    return {};
  }
  if (const auto offset = parse_whole_number(from)) {
    if (!options.streams.front().contains('/')) {
      return offset_without_shard("--from");
    }
    options.start = {.kind = TailStart::Kind::kOffset, .offset = Offset(*offset)};
    return {};
  }
  TRY_ASSIGN(time, flag_value("--from", parse_time(from, now)));
  options.start_at(time, by);
  return {};
}

// Sets the end of the range. "Until now" means the current end of each shard, because comparing
// times would omit records appended by a node whose clock was ahead.
Result<void> end_at(WallTime until, WallTime now, TimeOf by, ReadOptions& options) {
  const bool has_since = options.start.kind == TailStart::Kind::kTime;
  if (has_since && until < options.start.time) {
    return fail(Errc::kInvalidArgument,
                "the end time is before the start time; swap the two times");
  }
  if (until == now) {
    options.follow = false;
    return {};
  }
  if (options.follow || by == TimeOf::kEvent || until < now) options.end_before(until, by);
  return {};
}

Result<void> resolve_end(const ReadArguments& arguments, TimeOf by, WallTime now,
                         ReadOptions& options) {
  if (arguments.until) {
    TRY_ASSIGN(until, flag_value("--until", parse_time(*arguments.until, now)));
    TRY(end_at(until, now, by, options));
  }
  if (!arguments.to) return {};
  // An offset may be combined with a time; the read ends at whichever comes first.
  if (const auto offset = parse_whole_number(*arguments.to)) {
    if (!options.streams.front().contains('/')) {
      return offset_without_shard("--to");
    }
    options.to_offset = *offset;
    return {};
  }
  if (arguments.until) {
    return fail(Errc::kInvalidArgument, "--to and --until both have a time; use only one");
  }
  TRY_ASSIGN(time, flag_value("--to", parse_time(*arguments.to, now)));
  return end_at(time, now, by, options);
}

Result<void> resolve_start(const ReadArguments& arguments, TimeOf by, WallTime now,
                           ReadOptions& options) {
  options.start = {.kind = TailStart::Kind::kEarliest};
  std::optional<std::uint64_t> lines;
  const bool all = arguments.lines == "all";
  if (arguments.lines && !all) {
    TRY_ASSIGN(count, count_of(*arguments.lines));
    lines = count;
  }
  if (arguments.from) {
    TRY(start_at(*arguments.from, by, now, options));
  } else if (arguments.since) {
    TRY_ASSIGN(since, flag_value("--since", parse_time(*arguments.since, now)));
    if (since > now && is_time_of_day(*arguments.since)) {
      return fail(
          Errc::kInvalidArgument,
          fmt::format("--since: it is not {0} yet; write 'yesterday {0}' for the day before",
                      *arguments.since));
    }
    options.start_at(since, by);
  }
  if (!arguments.is_tail) {
    options.count_max = lines;
    return {};
  }
  if (arguments.from || arguments.since) {
    options.last_max = lines;
    return {};
  }
  if (all) return {};
  const std::uint64_t count = lines.value_or(kTailLines);
  options.start = count == 0 ? TailStart{.kind = TailStart::Kind::kLatest}
                             : TailStart{.kind = TailStart::Kind::kLast, .count = count};
  return {};
}

// Returns the number of context records on one side. `exact` overrides `both`.
Result<std::uint64_t> context_side(std::string_view flag, const std::optional<std::string>& exact,
                                   const std::optional<std::string>& both) {
  if (!exact && !both) return 0;
  return flag_value(exact ? flag : "-C",
                    parse_whole_number(exact ? *exact : *both, ContextSize::kMax));
}

Result<void> resolve_view(const ReadArguments& arguments, ReadOptions& options) {
  TRY_ASSIGN(after, context_side("-A", arguments.after, arguments.around));
  TRY_ASSIGN(before, context_side("-B", arguments.before, arguments.around));
  options.context = {.before = before, .after = after};
  if (options.same_source && !options.context.any()) {
    return fail(Errc::kInvalidArgument,
                "--same-source selects the context of a match; add -A, -B or -C");
  }
  if (!options.reverse) return {};
  // In reverse order, the last N records are the first N printed.
  if (options.start.kind == TailStart::Kind::kLast) {
    options.count_max = options.start.count;
    options.start = {.kind = TailStart::Kind::kEarliest};
  }
  if (options.start.kind == TailStart::Kind::kLatest) options.count_max = 0;
  if (options.last_max) options.count_max = std::exchange(options.last_max, std::nullopt);
  return {};
}

Result<void> resolve_order(const ReadArguments& arguments, ReadOptions& options) {
  TRY_ASSIGN(order, parse_time_of("--order", arguments.order));
  if (order == TimeOf::kAppend) return {};
  const auto refuse = [](std::string_view why) {
    return fail(Errc::kInvalidArgument, fmt::format("--order event-time {}", why));
  };
  if (options.context.any()) return refuse("does not work with -A, -B or -C; omit --order");
  if (options.to_offset) return refuse("cannot end at an offset; give --to a time");
  options.by_event_time = true;
  if (options.start.kind == TailStart::Kind::kLast) {
    options.last_max = options.start.count;
    options.start = {.kind = TailStart::Kind::kEarliest};
  }
  return {};
}

}  // namespace

void ReadArguments::declare_range(CLI::App& command) {
  command.add_option("-S,--since", since, "Only records from this time on");
  command.add_option("-U,--until", until, "Only records before this time");
  command.add_option("--range-by", range_by,
                     "What --since and --until compare: event-time or append-time [event-time]");
}

void ReadArguments::declare_partial(CLI::App& command) {
  partial = false;
  command.add_flag_callback(
      "--partial", [this] { partial = true; },
      "Leave out unavailable shards; then name them and exit with 9");
}

void ReadArguments::declare(CLI::App& app) {
  CLI::App& command =
      is_tail ? *app.add_subcommand("tail",
                                    "Show the newest records; with -f also new ones as they arrive")
              : *app.add_subcommand("read", "Read records from the start to the current end");
  CLI::Option* const streams =
      command
          .add_option("STREAM", positionals,
                      "Streams, patterns ('app-*') or one STREAM/SHARD, then filters: host=web1")
          ->required();
  command.add_option(
      "-n,--lines", lines,
      is_tail ? "Start with the last N records, or all [10]" : "Stop after N records");
  declare_range(command);
  command.add_option("--from", from,
                     "Start at this offset (STREAM/SHARD) or time, or at start or end");
  filters.declare(command);
  const auto use_search = [this, streams](const std::string& name) {
    search = name;
    streams->required(false);
  };
  command
      .add_option_function<std::string>("--search", use_search,
                                        "Run this saved search; STREAM is then optional")
      ->excludes("--query");
  command.add_option("-A,--after-context", after, "Also show N records after each match");
  command.add_option("-B,--before-context", before, "Also show N records before each match");
  command.add_option("-C,--around", around, "Also show N records before and after each match");
  command.add_flag("--same-source", options.same_source,
                   "Take those records from the match's own pod, host or file");
  command.add_flag("-r,--reverse", options.reverse, "Show the newest records first");
  command.add_option("--order", order, "Order records by append-time or event-time [append-time]");
  command.add_option("-H,--highlight", options.highlight, "Highlight what matches this pattern");
  command.add_option("-o,--output", output,
                     "short, short-iso, verbose, cat, raw, json, json-pretty or logfmt [short]");
  command.add_option("--format", record_template,
                     "%t stream, %p shard, %o offset, %T append time, %E event time, %k key, "
                     "%s value, %l level, %h fields, %n newline");
  command.add_option("--cursor-file", options.cursor_file,
                     "Start after the cursor in this file, and keep the file up to date");
  command.add_option("--group", options.group,
                     "Start at the offsets of this consumer group, and commit new ones");
  command.add_flag("--show-cursor", options.show_cursor, "Print the cursor at the end");
  command.add_flag("--stats", options.show_stats, "Print what the search did on each node");
  command.add_flag("--skip-gaps", options.skip_gaps,
                   "Continue after records that are missing or unreadable");
  declare_partial(command);
  command.add_option("--fields", fields,
                     "Show only these fields: host,user.*; or hide some: -host,-user.*");
  if (is_tail) {
    command.add_flag("-f,--follow", follow, "Continue with new records as they arrive");
  } else {
    command.add_option("--to", to, "Stop before this offset (STREAM/SHARD) or time");
  }
  command.footer(is_tail ? kTailHelp : kReadHelp);
}

Result<ReadOptions> resolve(ReadArguments arguments, WallTime now) {
  if (arguments.from && arguments.since) {
    return fail(Errc::kInvalidArgument, "--from and --since both set the start; use only one");
  }
  ReadOptions options = std::move(arguments.options);
  options.follow = arguments.follow;
  TRY(split_positionals(arguments.positionals, options, arguments.filters));
  TRY_ASSIGN(by, parse_time_of("--range-by", arguments.range_by));
  TRY_ASSIGN(pipeline, take_pipeline(arguments.filters));
  if (pipeline && !arguments.accepts_pipes) {
    return fail(Errc::kInvalidArgument,
                "pipes are not supported here; use 'logctl read' to run them");
  }
  TRY_ASSIGN(query, query_of(arguments.filters));
  if (pipeline) pipeline->hoist_filters(query);
  options.query = std::move(query);
  options.ambiguous_filters = ambiguous_filters(arguments.filters);
  TRY(resolve_start(arguments, by, now, options));
  TRY(resolve_end(arguments, by, now, options));
  TRY(check_group_flags(arguments, options));
  TRY(resolve_view(arguments, options));
  TRY(resolve_order(arguments, options));
  TRY_ASSIGN(format, parse_output_format(arguments.output));
  options.print.format = format;
  if (arguments.record_template) {
    TRY(flag_value("--format", check_template(*arguments.record_template)));
  }
  options.print.record_template = arguments.record_template;
  if (arguments.fields) {
    TRY_ASSIGN(fields, flag_value("--fields", FieldChoice::parse(*arguments.fields)));
    options.print.fields = std::move(fields);
  }
  if (pipeline) TRY(resolve_pipeline(std::move(pipeline), arguments, options));
  options.keeps_cursor = options.has_cursor();
  TRY(options.check({.follow = "-f",
                     .reverse = "-r",
                     .event_order = "--order event-time",
                     .range = "--since and --until"}));
  if (arguments.partial)
    TRY(options.offer_partial({.allowed = *arguments.partial, .option = "--partial"}));
  return options;
}

Result<ReadSource> select_streams(Client& client, const ReadPlan& plan) {
  if (plan.streams.size() == 1 && plan.streams.front().contains('/')) {
    TRY_ASSIGN(name, parse_shard_name(plan.streams.front()));
    return ReadSource{.tail = {.streams = {name.stream}, .shard = name.shard}};
  }
  TRY_ASSIGN(source, find_streams(client, plan));
  for (const std::string& name : plan.streams) {
    const auto matches = [&](const std::string& stream) {
      return name == kAllLogs || matches_pattern(name, stream);
    };
    if (!plan.follow && has_pattern({name}) && std::ranges::none_of(source.tail.streams, matches)) {
      return fail(Errc::kNotFound, fmt::format("no stream matches '{}'", name));
    }
  }
  return source;
}

namespace {

// Returns the next step to suggest after a failed read.

std::string_view advice(Errc code) {
  if (code == Errc::kNotFound) {
    return "; 'logctl streams ls' lists the streams, and --query WORD searches for a word";
  }
  if (code == Errc::kTrimmed) return "; continue after the gap with --skip-gaps";
  if (code == Errc::kTimeout) return "; wait longer with --timeout";
  if (code == Errc::kCorrupt || code == Errc::kIo) {
    return "; continue after the unreadable records with --skip-gaps, or with --from OFFSET of "
           "STREAM/SHARD";
  }
  return "";
}

}  // namespace

std::string gap_text(const Gap& gap) {
  return fmt::format("-- {} records of {}/{} {} ({} to {}): {} --", gap.to - gap.from, gap.stream,
                     gap.shard.value(),
                     gap.reason == Errc::kTrimmed ? "are gone" : "are unreadable", gap.from.value(),
                     gap.to.value() - 1, errc_name(gap.reason));
}

Outcome finish_read(Session& session, const ReadPlan& plan, Outcome outcome) {
  const auto warning = plan.partial_warning();
  if (!warning) return outcome;
  session.terminal.notice(fmt::format("-- {} --", *warning));
  return outcome == ExitCode::kOk ? ExitCode::kPartial : std::move(outcome);
}

Error with_advice(const Error& error) {
  return {error.code(), error.message() + std::string(advice(error.code()))};
}

namespace {

// How often an idle tail checks for an interruption.
constexpr std::chrono::milliseconds kTailWait{200};
// The maximum time that output stays buffered while a busy stream never idles.
constexpr std::chrono::milliseconds kFlushEvery{100};

class Reader {
 public:
  Reader(Session& session, const ReadOptions& options, query::Query wanted)
      : session_(session),
        options_(options),
        query_(std::move(wanted)),
        asked_(query_.queried_fields()),
        is_search_(!options.follow &&
                   (!options.query.empty() || options.event_until || options.pipeline)),
        progress_(session,
                  is_search_ ? SearchProgress::Line::kShown : SearchProgress::Line::kHidden),
        context_(options.context),
        store_(session, options, [this] { sync_output(); }) {
    // The client library finds the last N records. However, the last N matches with context, or the
    // last N since a time or offset, are known only at the end, so their text is buffered here.
    const bool counted = options.start.kind == TailStart::Kind::kLast && options.context.any();
    keep_last_ = counted || options.last_max.has_value();
    keep_max_ = options.last_max.value_or(options.start.count);
    if (options.pipeline) pipeline_.emplace(session, options);
    // The rows of a pipeline that collects have no offsets, or are not ordered by them.
    const bool collects = options.pipeline && options.pipeline->collects();
    if (!options.reverse && !collects) end_ = options.to_offset;
  }

  Outcome run() {
    TRY_ASSIGN(source, find_source());
    where_ = {.streams = source.tail.streams,
              .shard = source.tail.shard,
              .missing_shards = options_.missing_shards};
    TRY_ASSIGN(plan, resume());
    if (where_.streams.empty()) {
      keep_last_ = false;
    } else if (keep_last_ && options_.follow) {
      TRY(find_ends(source.tail));
    }
    auto opened = open_records(session_.client, plan, std::move(source));
    if (!opened) return std::unexpected(explain(opened.error()));
    const std::unique_ptr<Tail> tail =
        pipeline_ ? pipeline_->attach(std::move(*opened)) : std::move(*opened);
    TRY(store_.begin(options_.has_cursor() ? cursor(*tail) : ""));
    progress_.begin(*tail, where_, options_.until);
    Outcome outcome = follow(*tail);
    const bool interrupted = outcome == ExitCode::kInterrupted;
    // The last records so far are not the last ones.
    if (keep_last_ && !interrupted) release_kept();
    if (pipeline_) pipeline_->flush();
    if (!is_cursor_invalid(outcome)) {
      // The error of the read explains more than one that follows from it.
      const Result<void> stored = store_.finish(stored_cursor(*tail));
      if (outcome) TRY(stored);
    }
    session_.terminal.flush();
    if (pipeline_) pipeline_->print_report();
    if (interrupted && is_search_)
      session_.terminal.status("interrupted: the search is incomplete");
    progress_.print_stats();
    if (outcome == ExitCode::kOk) give_hint();
    if (options_.show_cursor) session_.terminal.status("cursor: " + cursor(*tail));
    return outcome;
  }

 private:
  Result<ReadSource> find_source() {
    auto source = select_streams(session_.client, options_);
    if (!source) return std::unexpected(with_advice(source.error()));
    progress_.watch_opening(source->tail);
    if (options_.show_stats) progress_.collect_stats(source->tail);
    if (pipeline_) source->zone = pipeline_->zone();
    source->now = std::chrono::floor<Duration>(std::chrono::system_clock::now());
    source->report = [&terminal = session_.terminal](std::string_view text, bool is_loss) {
      const std::string line = fmt::format("-- {} --", text);
      is_loss ? terminal.notice(line) : terminal.status(line);
    };
    return source;
  }

  // Returns the plan of the tail, which starts at the stored cursor if there is one.
  Result<ReadPlan> resume() {
    ReadPlan plan = static_cast<const ReadPlan&>(options_);
    if (keep_last_ && !options_.last_max) plan.start = {.kind = TailStart::Kind::kEarliest};
    TRY_ASSIGN(cursor, store_.load(where_.streams));
    if (cursor) {
      TRY_ASSIGN(begins, net::parse_cursor(*cursor));
      begins_ = std::move(begins);
      plan.start = {.kind = TailStart::Kind::kCursor, .cursor = *cursor};
      keep_last_ = false;
      resumed_ = true;
    }
    if (!options_.context.any()) return plan;
    // Context records do not match the query, so show() applies it instead of the tail.
    TRY_ASSIGN(filter, plan.filter());
    query_ = std::move(filter);
    plan.query.clear();
    plan.count_max.reset();
    plan.event_since = plan.event_until = std::nullopt;
    return plan;
  }

  // Records the current end of each shard. A following tail never ends and a busy one never idles,
  // so only these offsets separate existing records from new ones.
  Result<void> find_ends(TailOptions wanted) {
    wanted.start = {.kind = TailStart::Kind::kLatest};
    const auto opened = session_.client.tail(std::move(wanted));
    if (!opened) return std::unexpected(explain(opened.error()));
    TRY_ASSIGN(ends, net::parse_cursor((*opened)->cursor()));
    ends_ = std::move(ends);
    return {};
  }

  [[nodiscard]] bool is_new(const ReadRecord& record) const {
    const auto end = ends_.find({.stream = record.stream_id, .shard = record.shard});
    return end != ends_.end() && record.offset >= end->second.offset;
  }

  // Returns true once all records that existed at the start have been returned. Always false for a
  // tail that does not follow.
  [[nodiscard]] bool caught_up(const Tail& tail) const {
    const auto positions = net::parse_cursor(tail.cursor());
    return positions && !ends_.empty() && std::ranges::all_of(ends_, [&](const auto& end) {
             const auto position = positions->find(end.first);
             return position == positions->end() || position->second.offset >= end.second.offset;
           });
  }

  Outcome follow(Tail& tail) {
    while (!session_.interrupted.load()) {
      // Buffered output is flushed as soon as no record is waiting.
      const bool hidden = std::exchange(hidden_, false);
      auto item = tail.next(hidden ? std::chrono::milliseconds(0) : kTailWait);
      if (!item) return outcome_of(item.error());
      if (std::holds_alternative<Tail::End>(*item)) return ExitCode::kOk;
      if (const auto* gap = std::get_if<Gap>(&*item)) {
        session_.terminal.notice(gap_text(*gap));
      } else if (const auto* record = std::get_if<ReadRecord>(&*item)) {
        if (keep_last_ && is_new(*record) && caught_up(tail)) release_kept();
        if (show(*record)) return ExitCode::kOk;
      } else {
        TRY(rest(tail, std::get<Tail::Idle>(*item), hidden));
      }
      TRY(keep_up(tail));
    }
    return ExitCode::kInterrupted;
  }

  // Ctrl-C makes a tail fail if it is opening another.
  [[nodiscard]] Outcome outcome_of(const Error& error) const {
    if (session_.interrupted.load()) return ExitCode::kInterrupted;
    return std::unexpected(explain(error));
  }

  [[nodiscard]] Error explain(const Error& error) const {
    std::string text = with_advice(error).message();
    if (error.code() == Errc::kOffsetOutOfRange && !resumed_) {
      text += "; 'logctl tail -f' without --from waits for new records";
    }
    return {error.code(), text + store_.advice(error.code())};
  }

  // Prints or buffers a record. Returns true when the read is complete.
  bool show(const ReadRecord& record) {
    const std::uint64_t next = record.offset.value() + 1;
    if (end_ && next > *end_) return true;
    // The cursor must end where the output ends.
    const bool last = end_ && next == *end_;
    if (last) end_after_ = record.append_time;
    if (pipeline_ && pipeline_->is_table()) {
      keep_last_ ? pipeline_->keep(record, keep_max_) : pipeline_->print(record);
      return last;
    }
    // After the last requested match, further matches count only as context.
    const bool matches = !enough() && (!options_.context.any() || query_.matches(record));
    if (!matches && !options_.context.any()) return last;
    std::erase_if(asked_, [&](const query::QueriedField& field) {
      return query::value_of(field.name, record).has_value();
    });
    std::string text = print_record(record, options_.print);
    const std::string source = options_.same_source ? source_key(record) : std::string();
    if (matches) {
      take(context_.on_match(text, source));
    } else if (auto chunk = context_.on_other(std::move(text), source)) {
      chunk->text.insert(0, separator_before(*chunk));
      if (!keep_last_) {
        session_.terminal.data(chunk->text);
        hidden_ = true;
      } else if (!kept_.empty()) {
        kept_.back().text += chunk->text;
      }
    }
    return last || (enough() && !context_.continues());
  }

  // Prints a hint, once, if nothing matched or if the query excludes a field that does not exist.
  void give_hint() {
    std::vector<query::QueriedField> asked = std::exchange(asked_, {});
    if (pipeline_ ? pipeline_->records_read() > 0 : shown_ > 0) {
      std::erase_if(asked, [](const query::QueriedField& field) { return !field.excluded; });
    }
    if (pipeline_ && !options_.follow) {
      std::ranges::move(pipeline_->missing_fields(), std::back_inserter(asked));
    }
    const auto hint = search_hint(session_.client, where_, std::move(asked));
    if (hint) session_.terminal.status(*hint);
  }

  [[nodiscard]] bool enough() const { return options_.count_max && shown_ >= *options_.count_max; }

  // Prints or buffers a match with its leading context.
  void take(ContextLines::Chunk match) {
    ++matches_;
    if (!keep_last_) return print(match);
    kept_.push_back(std::move(match));
    if (kept_.size() > keep_max_) kept_.pop_front();
  }

  [[nodiscard]] std::string_view separator_before(const ContextLines::Chunk& chunk) const {
    if (!chunk.after_a_break) return {};
    const OutputFormat format = options_.print.format;
    const bool for_programs =
        !options_.print.record_template &&
        (format == OutputFormat::kJson || format == OutputFormat::kJsonPretty ||
         format == OutputFormat::kLogfmt);
    return for_programs ? "" : "--\n";
  }

  void print(const ContextLines::Chunk& match) {
    if (match.after_a_break && shown_ > 0) session_.terminal.data(separator_before(match));
    if (match.is_cut) {
      session_.terminal.status(fmt::format("-- the records before the next match are cut to {} --",
                                           exact_size(ContextLines::kBytesMax)));
    }
    session_.terminal.data(match.text);
    hidden_ = true;
    ++shown_;
  }

  void release_kept() {
    if (options_.by_event_time) std::ranges::reverse(kept_);
    for (const ContextLines::Chunk& match : kept_) print(match);
    kept_.clear();
    if (pipeline_) pipeline_->release_kept();
    keep_last_ = false;
  }

  // Handles an idle tail. `shortly` means that the tail was polled without waiting.
  Result<void> rest(Tail& tail, const Tail::Idle& idle, bool shortly) {
    // The buffered matches are the last ones only if the tail has caught up.
    if (keep_last_ && caught_up(tail)) release_kept();
    session_.terminal.flush();
    if (idle.stalled && !stall_told_) {
      session_.terminal.status(fmt::format("-- waiting: {} --", idle.stalled->describe()));
    }
    stall_told_ = idle.stalled.has_value();
    // A pipeline also idles while its stages drop or collect records.
    const bool at_end = !shortly && !stall_told_ && (options_.follow || !pipeline_);
    if (at_end) give_hint();
    if (at_end && pipeline_) pipeline_->print_report();
    if (shortly || !store_.is_due_when_idle()) return {};
    return store_.save(stored_cursor(tail));
  }

  Result<void> keep_up(Tail& tail) {
    if (pipeline_) pipeline_->poll();
    progress_.update(tail, pipeline_ ? pipeline_->records_read() : matches_);
    const auto now = std::chrono::steady_clock::now();
    if (now - flushed_at_ >= kFlushEvery) {
      flushed_at_ = now;
      session_.terminal.flush();
    }
    return store_.is_due() ? store_.save(stored_cursor(tail)) : Result<void>();
  }

  // Returns a cursor that resumes after the last record shown or filtered out. The tail itself may
  // have advanced far past to_offset in search of a matching record.
  [[nodiscard]] std::string cursor(const Tail& tail) const {
    std::string text = tail.cursor();
    if (!options_.to_offset) return text;
    auto positions = net::parse_cursor(text);
    if (!positions) return text;
    for (auto& [shard, next] : *positions) {
      // A read that starts past its end must not move the cursor backwards.
      const auto begin = begins_.find(shard);
      const net::TailPosition first = begin == begins_.end()
                                          ? net::TailPosition{.offset = options_.start.offset}
                                          : begin->second;
      const net::TailPosition end{.offset = Offset(*options_.to_offset), .after = end_after_};
      const net::TailPosition& last = first.offset < end.offset ? end : first;
      if (last.offset < next.offset) next = last;
    }
    return net::format_cursor(*positions);
  }

  // Returns the cursor to store. There is none while records are held back.
  [[nodiscard]] std::string stored_cursor(const Tail& tail) const {
    return keep_last_ || !options_.has_cursor() ? std::string() : cursor(tail);
  }

  // After these errors, the tail is in a history that no longer exists, or past a record that a
  // stage has rejected as too large.
  [[nodiscard]] static bool is_cursor_invalid(const Outcome& outcome) {
    return !outcome && (outcome.error().code() == Errc::kOtherHistory ||
                        outcome.error().code() == Errc::kTooLarge);
  }

  // Runs before a cursor is stored. Otherwise a crash or a power failure could lose records that
  // the next read would skip.
  void sync_output() {
    if (pipeline_) pipeline_->flush();
    session_.terminal.sync();
  }

  Session& session_;
  const ReadOptions& options_;
  query::Query query_;
  // The fields of the query that no record had so far.
  std::vector<query::QueriedField> asked_;
  // The read has a query or a pipeline, and an end.
  const bool is_search_;
  SearchProgress progress_;
  // Only the streams and their shards.
  TailOptions where_;
  std::optional<PipelineOutput> pipeline_;
  // The offset before which show() ends the read.
  std::optional<std::uint64_t> end_;
  bool keep_last_ = false;
  std::uint64_t keep_max_ = 0;
  // The end of each shard at the start, if the tail both buffers and follows.
  net::TailPositions ends_;
  // The positions of the cursor that the read resumed from, if any.
  net::TailPositions begins_;
  // Append time of the record before to_offset, once it was read.
  std::optional<WallTime> end_after_;
  bool resumed_ = false;
  // The terminal has output that is not flushed.
  bool hidden_ = false;
  bool stall_told_ = false;
  std::uint64_t matches_ = 0;
  std::uint64_t shown_ = 0;
  ContextLines context_;
  std::deque<ContextLines::Chunk> kept_;
  CursorStore store_;
  std::chrono::steady_clock::time_point flushed_at_;
};

}  // namespace

PrintOptions adapt_to_terminal(Session& session, PrintOptions print) {
  print.color = session.terminal.color();
  print.zone = session.global.zone;
  if (session.terminal.data_is_tty()) print.escaping = Escaping::kVisible;
  if (print.format == OutputFormat::kRaw) session.terminal.set_raw();
  return print;
}

Outcome run_read(Session& session, const ReadOptions& options) {
  TRY(check_ambiguous_filters(session, options));
  ReadOptions adapted = options;
  adapted.print = adapt_to_terminal(session, options.print);
  TRY_ASSIGN(wanted, query::Query::parse(options.query));
  std::vector<query::Condition> highlights = wanted.highlights();
  if (options.highlight) {
    auto pattern = query::Condition::pattern(*options.highlight);
    if (!pattern) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("'{}' is not a regular expression: {}", *options.highlight,
                              pattern.error().message()));
    }
    highlights = {*std::move(pattern)};
  }
  if (adapted.print.color && !highlights.empty()) {
    adapted.print.decorate = make_highlighter(std::move(highlights));
  }
  if (options.count_max == 0) return ExitCode::kOk;
  Reader reader(session, adapted, std::move(wanted));
  // The program ends at once if its output is closed, as by `| head`.
  session.terminal.set_exit_hook(
      [&] { std::ignore = finish_read(session, options, ExitCode::kOk); });
  Outcome outcome = reader.run();
  session.terminal.set_exit_hook(nullptr);
  return finish_read(session, options, std::move(outcome));
}

namespace {

struct SavedRead {
  ReadArguments arguments;
  WallTime now;
};

Outcome run_saved_search(Session& session, const SavedRead& read) {
  TRY_ASSIGN(arguments, with_saved_search(session.client, read.arguments));
  TRY_ASSIGN(options, resolve(std::move(arguments), read.now));
  return run_read(session, options);
}

class ReadCommand final : public Command {
 public:
  void declare(CLI::App& app) override {
    read_.declare(app);
    app.get_subcommand("read")->add_option("--step", step_,
                                           "The time between the points of a LogQL metric query");
    tail_.is_tail = true;
    tail_.declare(app);
  }

  Result<Action> prepare(const CLI::App& parsed, WallTime now) const override {
    const ReadArguments& arguments = parsed.get_name() == "tail" ? tail_ : read_;
    if (!arguments.is_tail && !arguments.search && arguments.positionals.size() == 1 &&
        looks_like_logql(arguments.positionals.front())) {
      return prepare_logql(parsed, arguments, step_, now);
    }
    if (step_) return fail(Errc::kInvalidArgument, "--step applies only to a LogQL metric query");
    if (arguments.search)
      return with_client(run_saved_search, SavedRead{.arguments = arguments, .now = now});
    TRY_ASSIGN(options, resolve(arguments, now));
    return with_client(run_read, std::move(options));
  }

 private:
  ReadArguments read_;
  ReadArguments tail_;
  std::optional<std::string> step_;
};

}  // namespace

std::unique_ptr<Command> make_read_command() { return std::make_unique<ReadCommand>(); }

}  // namespace lignum::cli
