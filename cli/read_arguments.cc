#include "cli/read_arguments.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/config/flag_value.h"
#include "cli/help_texts.h"
#include "cli/options.h"
#include "cli/output/record_printer.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "net/query/query.h"
#include "net/query/scanner.h"
#include "net/query/unicode.h"
#include "net/reading/record_tally.h"
#include "net/reading/stream_choice.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/level.h"

namespace lignum::cli {

namespace {

bool has_space(std::string_view text) {
  while (!text.empty() && query::space_bytes(text) == 0) text.remove_prefix(1);
  return !text.empty();
}

// host=disk is hot: everything after the operator is the value, although it has no quotes. Other
// words are queries as they are.
std::string match_text(const std::string& word) {
  constexpr std::array<std::string_view, 10> kOperators = {
      "==", "!=", "=~", "!~", ">=", "<=", "=", ">", "<", ""};
  const std::size_t end = std::min(word.find_first_of("=!<>: \t\n\"'`()"), word.size());
  const std::string_view name = std::string_view(word).substr(0, end);
  const std::string_view rest = std::string_view(word).substr(end);
  const std::string_view found = *std::ranges::find_if(
      kOperators, [&](std::string_view candidate) { return rest.starts_with(candidate); });
  const bool several = std::ranges::any_of(
      std::array<std::string_view, 3>{" OR ", " AND ", " NOT "},
      [&](std::string_view conjunction) { return rest.find(conjunction) != std::string::npos; });
  const std::string_view value = rest.substr(found.size());
  const bool needs_quotes =
      value.empty() || has_space(value) || value.find_first_of("\"'`()") != std::string_view::npos;
  // Such as level=error msg=boom: no level has a space in it.
  const bool pasted = name == "level";
  if (!query::is_bare_name(name) || found.empty() || several || pasted || !needs_quotes) {
    return word;
  }
  std::string literal = fmt::format("{}{}{}", name, found, query::quoted(value));
  if (!query::Query::parse(word)) return literal;
  // Text that was pasted from a logfmt line also has its meaning as a query: path="/a b", or
  // status=503 ms=12. Side by side, two values of one field mean either.
  const bool is_quoted = value.starts_with('"') && value.find('"', 1) == value.size() - 1;
  if (is_quoted && (found == "=" || found == "!=")) return fmt::format("{} {}", literal, word);
  const bool has_more_pairs = found == "=" && has_space(value) && value.contains('=');
  return has_more_pairs ? fmt::format("({} OR ({}))", literal, word) : literal;
}

// Checks a query that was made of `written`. The place of an error is left out, because it is not
// one in the text that the user knows.
Result<void> check(const std::string& text, std::string_view written) {
  const auto valid = query::Query::parse(text);
  if (valid) return {};
  const std::string& message = valid.error().message();
  const std::size_t colon = message.find("'): ");
  return fail(Errc::kInvalidArgument,
              fmt::format("'{}': {}", written,
                          colon == std::string::npos ? message : message.substr(colon + 4)));
}

Result<std::string> pattern_text(std::string_view flag, const std::string& pattern) {
  std::string text = "~" + query::quoted(pattern);
  TRY(flag_value(flag, check(text, pattern)));
  return text;
}

Result<std::string> level_text(std::string_view priority) {
  TRY_ASSIGN(mask, flag_value("-p", parse_level_filter(priority)));
  const auto lowest = static_cast<std::uint8_t>(std::countr_zero(mask));
  const auto highest = static_cast<std::uint8_t>(std::bit_width(mask) - 1);
  return fmt::format("level:{}..{}", level_name(Level{lowest}), level_name(Level{highest}));
}

}  // namespace

void FilterWords::declare(CLI::App& verb) {
  verb.add_option(
      "--query", query,
      "Only records that match, such as 'level:>=warn (timeout OR refused) -host:web1'");
  verb.add_option("-p,--priority", priority, "This level and above, or a range: info..error");
  verb.add_option("-g,--grep", grep,
                  "Only records whose text matches this RE2 pattern, or another -g")
      ->allow_extra_args(false);
  verb.add_option("-v,--exclude", exclude, "No records whose text matches this pattern")
      ->allow_extra_args(false);
}

bool is_filter(std::string_view word) {
  return has_space(word) || word.find_first_of("=<>:\"'`()") != std::string_view::npos;
}

Result<std::string> query_of(const FilterWords& words) {
  std::vector<std::string> parts;
  if (words.priority) {
    TRY_ASSIGN(levels, level_text(*words.priority));
    parts.push_back(std::move(levels));
  }
  // Side by side, so that two values of one field mean either.
  std::string matches;
  for (const std::string& word : words.matches) {
    const std::string text = match_text(word);
    const bool single = text != word;
    if (single) {
      TRY(check(text, word));
    } else {
      TRY(flag_value("'" + word + "'", query::Query::parse(text)));
    }
    matches += single ? text + " " : "(" + text + ") ";
  }
  if (!matches.empty()) parts.push_back("(" + matches + ")");
  if (words.query) {
    TRY(flag_value("--query", query::Query::parse(*words.query)));
    if (words.query->find_first_not_of(" \t\n") != std::string::npos) {
      parts.push_back("(" + *words.query + ")");
    }
  }
  std::vector<std::string> wanted;
  for (const std::string& pattern : words.grep) {
    TRY_ASSIGN(text, pattern_text("-g", pattern));
    wanted.push_back(std::move(text));
  }
  if (!wanted.empty()) parts.push_back(fmt::format("({})", fmt::join(wanted, " OR ")));
  for (const std::string& pattern : words.exclude) {
    TRY_ASSIGN(text, pattern_text("-v", pattern));
    parts.push_back("-" + text);
  }
  std::string text = fmt::format("{}", fmt::join(parts, " "));
  TRY(query::Query::parse(text));
  return text;
}

namespace {

constexpr std::uint64_t kTailLines = 10;

Result<std::uint64_t> count_of(std::string_view text) {
  if (const auto number = parse_whole_number(text)) return *number;
  return fail(Errc::kInvalidArgument, fmt::format("-n takes a number or 'all', not '{}'", text));
}

Result<void> split_words(const std::vector<std::string>& words, ReadOptions& options,
                         FilterWords& filters) {
  for (const std::string& word : words) {
    (is_filter(word) ? filters.matches : options.streams).push_back(word);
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
              fmt::format("{}: an offset needs STREAM/SHARD, because offsets count within a shard; "
                          "a time is written like 5m (ago) or 2026-11-23T10:00:00Z",
                          flag));
}

// Starts with the records from `since` on.
void start_since(TimeUs since, const ReadArguments& arguments, ReadOptions& options) {
  options.start = {.kind = TailStart::Kind::kTime, .time = since};
  if (arguments.by == "append") return;
  options.event_since = since;
  options.start.by_event_time = true;
}

// Where --from points: an offset of one shard, or a time.
Result<void> start_at(std::string_view from, const ReadArguments& arguments, TimeUs now,
                      ReadOptions& options) {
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
  start_since(time, arguments, options);
  return {};
}

// "Until now" is the end of each shard when it is asked for. A comparison of times would leave out
// what was stamped by a clock that was ahead.
//
// Records of earlier events may be appended at any time later. Only a tail that follows must end.
Result<void> end_at(TimeUs until, TimeUs now, const ReadArguments& arguments,
                    ReadOptions& options) {
  const bool has_since = options.start.kind == TailStart::Kind::kTime;
  if (has_since && until < options.start.time) {
    return fail(Errc::kInvalidArgument, "the end is before the beginning: exchange the two times");
  }
  if (until == now) {
    options.follow = false;
    return {};
  }
  if (options.follow || (arguments.by == "append" && until < now)) options.until = until;
  if (arguments.by != "append") options.query += " " + until_text(until);
  return {};
}

Result<void> resolve_end(const ReadArguments& arguments, TimeUs now, ReadOptions& options) {
  if (arguments.until) {
    TRY_ASSIGN(until, flag_value("--until", parse_time(*arguments.until, now)));
    TRY(end_at(until, now, arguments, options));
  }
  if (!arguments.to) return {};
  // An offset may stand beside a time: whichever comes first ends it.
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
  return end_at(time, now, arguments, options);
}

Result<void> resolve_start(const ReadArguments& arguments, TimeUs now, ReadOptions& options) {
  options.start = {.kind = TailStart::Kind::kEarliest};
  std::optional<std::uint64_t> lines;
  const bool all = arguments.lines == "all";
  if (arguments.lines && !all) {
    TRY_ASSIGN(count, count_of(*arguments.lines));
    lines = count;
  }
  if (arguments.from) {
    TRY(start_at(*arguments.from, arguments, now, options));
  } else if (arguments.since) {
    TRY_ASSIGN(since, flag_value("--since", parse_time(*arguments.since, now)));
    if (since > now && is_time_of_day(*arguments.since)) {
      return fail(
          Errc::kInvalidArgument,
          fmt::format("--since: it is not {0} yet; write 'yesterday {0}' for the day before",
                      *arguments.since));
    }
    start_since(since, arguments, options);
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

// The number of records around a match. `exact` wins over the flag for both sides.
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
  if (!options.reverse) return {};
  if (options.follow) {
    return fail(Errc::kInvalidArgument, "-r shows what is there now; leave out -f or -r");
  }
  if (options.cursor_file || options.show_cursor) {
    return fail(Errc::kInvalidArgument, "-r has no cursor, because it reads backwards");
  }
  // The last N are the first N of what it prints.
  if (options.start.kind == TailStart::Kind::kLast) {
    options.count_max = options.start.count;
    options.start = {.kind = TailStart::Kind::kEarliest};
  }
  if (options.start.kind == TailStart::Kind::kLatest) options.count_max = 0;
  if (options.last_max) options.count_max = std::exchange(options.last_max, std::nullopt);
  return {};
}

Result<void> resolve_order(const ReadArguments& arguments, ReadOptions& options) {
  if (arguments.order == "append-time") return {};
  if (arguments.order != "event-time") {
    return fail(Errc::kInvalidArgument,
                fmt::format("--order takes append-time or event-time, not '{}'", arguments.order));
  }
  const auto refuse = [](std::string_view why) {
    return fail(Errc::kInvalidArgument, fmt::format("--order event-time {}", why));
  };
  if (options.follow) {
    return refuse(
        "needs a fixed range, because an earlier event can arrive at any time; leave out -f or "
        "--order");
  }
  if (options.cursor_file || options.show_cursor) {
    return refuse("has no cursor; continue with --since or --until");
  }
  if (options.context.any()) return refuse("does not work with -A, -B or -C; leave out --order");
  if (options.to_offset) return refuse("cannot end at an offset; give --to a time");
  options.by_event_time = true;
  if (options.start.kind == TailStart::Kind::kLast) {
    options.last_max = options.start.count;
    options.start = {.kind = TailStart::Kind::kEarliest};
  }
  return {};
}

}  // namespace

void ReadArguments::declare(CLI::App& app) {
  CLI::App& verb =
      is_tail ? *app.add_subcommand("tail",
                                    "Show the newest records; with -f also new ones as they arrive")
              : *app.add_subcommand("read", "Read records from the first one to the last one");
  verb.add_option("STREAM", words,
                  "Streams, patterns ('app-*') or one STREAM/SHARD, then filters: host=web1")
      ->required();
  verb.add_option("-n,--lines", lines,
                  is_tail ? "Start with the last N records, or all [10]" : "Stop after N records");
  verb.add_option("-S,--since", since, "Only records from this time on");
  verb.add_option("-U,--until", until, "Only records before this time");
  verb.add_option("--by", by, "Whose time that is: event or append [event]");
  verb.add_option("--from", from, "Start at this offset (STREAM/SHARD) or time, at start or end");
  filters.declare(verb);
  verb.add_option("-A,--after", after, "Also the N records after each match");
  verb.add_option("-B,--before", before, "Also the N records before each match");
  verb.add_option("-C,--around", around, "Both");
  verb.add_flag("-r,--reverse", options.reverse, "The newest records first");
  verb.add_option("--order", order, "Order records by append-time or event-time [append-time]");
  verb.add_option("-H,--highlight", options.highlight, "Highlight what matches this pattern");
  verb.add_option("-o,--output", output,
                  "short, short-iso, verbose, cat, raw, json, json-pretty or logfmt [short]");
  verb.add_option("--format", record_template,
                  "%t stream %p shard %o offset %T time %k key %s value %l level %h fields");
  verb.add_option("--cursor-file", options.cursor_file,
                  "Start after the cursor in this file, and keep the file up to date");
  verb.add_flag("--show-cursor", options.show_cursor, "Print the cursor at the end");
  verb.add_flag("--skip-gaps", options.skip_gaps,
                "Continue after records that are missing or unreadable");
  verb.add_option("--fields", fields,
                  "Show only these fields: host,user.*; or hide some: -host,-user.*");
  if (is_tail) {
    verb.add_flag("-f,--follow", follow, "Continue with new records as they arrive");
  } else {
    verb.add_option("--to", to, "Stop before this offset (STREAM/SHARD) or time");
  }
  verb.footer(is_tail ? help::kTail : help::kRead);
}

Result<ReadOptions> resolve(ReadArguments arguments, TimeUs now) {
  if (arguments.from && arguments.since) {
    return fail(Errc::kInvalidArgument, "--from and --since both set the start; use only one");
  }
  ReadOptions options = std::move(arguments.options);
  options.follow = arguments.follow;
  TRY(split_words(arguments.words, options, arguments.filters));
  if (arguments.by != "event" && arguments.by != "append") {
    return fail(Errc::kInvalidArgument,
                fmt::format("--by takes event or append, not '{}'", arguments.by));
  }
  TRY_ASSIGN(query, query_of(arguments.filters));
  options.query = std::move(query);
  TRY(resolve_start(arguments, now, options));
  TRY(resolve_end(arguments, now, options));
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
  return options;
}

void CountArguments::declare(CLI::App& app) {
  CLI::App& verb = *app.add_subcommand("count", "Count records, by level, time or field");
  verb.add_option("STREAM", records.words,
                  "Streams, patterns ('app-*') or one STREAM/SHARD, then filters: host=web1")
      ->required();
  verb.add_option("--by", by, "level, a duration such as 1m, a field, or several: host,status");
  verb.add_option("--of", of, "A field with numbers: also their sum, average and percentiles");
  verb.add_option("-S,--since", records.since, "Only records from this time on");
  verb.add_option("-U,--until", records.until, "Only records before this time");
  records.filters.declare(verb);
  verb.add_flag("--skip-gaps", records.options.skip_gaps,
                "Continue after records that are missing or unreadable");
  verb.add_option("-o,--output", output, "table or json [table]");
  verb.footer(help::kCount);
}

Result<CountOptions> CountArguments::options(TimeUs now) const {
  CountOptions options;
  TRY_ASSIGN(wanted, resolve(records, now));
  options.records = std::move(wanted);
  if (by) {
    TRY_ASSIGN(key, flag_value("--by", RecordTally::parse_by(*by)));
    options.by = std::move(key);
  }
  if (of && (of->empty() || of->contains(','))) {
    return fail(Errc::kInvalidArgument, "--of takes the name of one field, such as duration_ms");
  }
  options.by.of = of.value_or("");
  TRY_ASSIGN(format, parse_list_format(output));
  options.format = format;
  return options;
}

}  // namespace lignum::cli
