#pragma once

// The flags and options of `logctl read` and `tail`. `count` and `consumers seek` share them.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/config/session.h"
#include "cli/output/record_printer.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

// Options of `read` and `tail`.
struct ReadOptions {
  std::vector<std::string> streams;
  TailStart start;
  bool follow = false;
  std::optional<WallTime> until;
  // Exclusive; read STREAM/SHARD only.
  std::optional<std::uint64_t> to_offset;
  // Print at most this many records.
  std::optional<std::uint64_t> count_max;
  // Of the records that exist now, print only the last ones, at most this many.
  std::optional<std::uint64_t> last_max;
  // Print only records that match this valid query. Empty: all.
  std::string query;
  // Print only records with an event time at or after this. Ignored when resuming from a cursor.
  std::optional<WallTime> event_since;
  std::optional<std::string> highlight;
  // Also print the records around a match.
  ContextSize context;
  // From the newest record to the oldest. Not with follow or a cursor.
  bool reverse = false;
  // In the order of event times, not of appends. Not with follow, a cursor, context or to_offset;
  // the start is not kLast.
  bool by_event_time = false;
  PrintOptions print;
  std::optional<std::string> cursor_file;
  bool show_cursor = false;
  bool skip_gaps = false;
};

// The filters of a command line, as one query (docs/query.md).

struct FilterFlags {
  std::optional<std::string> query;
  // The arguments that are not streams: FIELD=value, where the value needs no quotes, or query
  // fragments.
  std::vector<std::string> matches;
  std::vector<std::string> grep;     // a record must match one of them
  std::vector<std::string> exclude;  // and none of these
  std::optional<std::string> priority;

  // Adds the flags to a command.
  void declare(CLI::App& command);
};

// Returns true if the argument cannot be a stream name or pattern.
[[nodiscard]] bool is_filter(std::string_view word);

// Returns a valid query, which is empty without filters. kInvalidArgument names the invalid
// argument.
[[nodiscard]] Result<std::string> query_of(const FilterFlags& arguments);

// The arguments of `read` and `tail` as text, and their conversion to options.

struct ReadArguments {
  // STREAM or STREAM/SHARD, and filters (is_filter).
  std::vector<std::string> positionals;
  bool follow = false;
  bool is_tail = false;
  std::optional<std::string> lines;  // a number or "all"
  std::optional<std::string> since;
  std::optional<std::string> until;
  // Which time --since and --until mean: "event" or "append".
  std::string by = "event";
  // "append-time" or "event-time".
  std::string order = "append-time";
  std::optional<std::string> from;
  std::optional<std::string> to;
  FilterFlags filters;
  std::string output = "short";
  std::optional<std::string> record_template;
  std::optional<std::string> fields;
  std::optional<std::string> after;
  std::optional<std::string> before;
  std::optional<std::string> around;
  ReadOptions options;  // Options that need no conversion.

  // Adds `read`, or `tail` if is_tail is set.
  void declare(CLI::App& app);
};

// Validates the flags. kInvalidArgument names the invalid one.
[[nodiscard]] Result<ReadOptions> resolve(ReadArguments arguments, WallTime now);

[[nodiscard]] Outcome run_read(Session& session, const ReadOptions& options);

// "-- 5 records of app/0 are gone (0 to 4): trimmed --"
[[nodiscard]] std::string gap_text(const Gap& gap);

// Appends a suggested next step to the error message.
[[nodiscard]] Error with_advice(const Error& error);

}  // namespace lignum::cli
