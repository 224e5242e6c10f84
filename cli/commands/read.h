#pragma once

// The flags and options of `logctl read` and `tail`, which print the records of streams. `count`
// and `consumers seek` share the flags.
//
// A record has an event time, which its producer assigns, and an append time, at which the leader
// accepted it.

#include <optional>
#include <string>
#include <vector>

#include "cli/commands/filter_flags.h"
#include "cli/config/session.h"
#include "cli/output/record_printer.h"
#include "net/client/client.h"
#include "net/client/tail/read_plan.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

// Options of `read` and `tail`. A single stream may be written as STREAM/SHARD.
struct ReadOptions : ReadPlan {
  // A regular expression whose matches are highlighted instead of those of the query.
  std::optional<std::string> highlight;
  // Also print the records around a match.
  ContextSize context;
  // Take those records only from the source of the match.
  bool same_source = false;
  PrintOptions print;
  // Start after the cursor in this file, and keep the file up to date.
  std::optional<std::string> cursor_file;
  // Start at the offsets of this consumer group, and commit the position to it.
  std::optional<std::string> group;
  // Print the cursor at the end.
  bool show_cursor = false;
  bool show_stats = false;
  // The command must call check_ambiguous_filters().
  std::vector<AmbiguousFilter> ambiguous_filters;

  // True if the position is stored or printed.
  [[nodiscard]] bool has_cursor() const { return cursor_file || group || show_cursor; }
};

// The arguments of `read` and `tail` as text, and their conversion to options.

struct ReadArguments {
  // STREAM or STREAM/SHARD, and filters (is_filter).
  std::vector<std::string> positionals;
  // A saved search that supplies the missing arguments. with_saved_search() resolves it.
  std::optional<std::string> search;
  bool follow = false;
  bool is_tail = false;
  // False for a command that takes only the filter of a query.
  bool accepts_pipes = true;
  // Unset if the command does not have --partial.
  std::optional<bool> partial;
  std::optional<std::string> lines;  // a number or "all"
  std::optional<std::string> since;
  std::optional<std::string> until;
  // Which time --since and --until mean: "event-time" or "append-time".
  std::string range_by = "event-time";
  // "append-time" or "event-time".
  std::string order = "append-time";
  // --from and --to: an offset or a time. --from also accepts "start" and "end".
  std::optional<std::string> from;
  std::optional<std::string> to;
  FilterFlags filters;
  std::string output = "short";
  // The value of --format, such as "%o %s".
  std::optional<std::string> record_template;
  // The fields to show ("host,user.*") or to hide ("-host").
  std::optional<std::string> fields;
  // The numbers of records to show after, before and around each match, as with grep -A, -B and -C.
  std::optional<std::string> after;
  std::optional<std::string> before;
  std::optional<std::string> around;
  ReadOptions options;  // Options that need no conversion.

  // Adds `read`, or `tail` if is_tail is set.
  void declare(CLI::App& app);
  // Adds --since, --until and --range-by to a command.
  void declare_range(CLI::App& command);
  // Adds --partial. The command must end with finish_read().
  void declare_partial(CLI::App& command);
};

// Validates the flags. kInvalidArgument names the invalid one.
[[nodiscard]] Result<ReadOptions> resolve(ReadArguments arguments, WallTime now);

// Like find_streams(), but accepts STREAM/SHARD. A pattern that matches nothing is probably a typo,
// so it is kNotFound even beside other names, unless the read follows.
[[nodiscard]] Result<ReadSource> select_streams(Client& client, const ReadPlan& plan);

// Returns `print` with the colors, the time zone and the escaping that suit the session's terminal.
[[nodiscard]] PrintOptions adapt_to_terminal(Session& session, PrintOptions print);

[[nodiscard]] Outcome run_read(Session& session, const ReadOptions& options);

// Prints the shards that a read has left out, if any, and returns its exit code.
[[nodiscard]] Outcome finish_read(Session& session, const ReadPlan& plan, Outcome outcome);

// Describes a gap: "-- 5 records of app/0 are gone (0 to 4): trimmed --".
[[nodiscard]] std::string gap_text(const Gap& gap);

// Appends a suggested next step to the error message.
[[nodiscard]] Error with_advice(const Error& error);

}  // namespace lignum::cli
