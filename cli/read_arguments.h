#pragma once

// The arguments of the verbs that read: `logctl read`, `tail` and `count`.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/options.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace CLI {  // NOLINT(readability-identifier-naming): CLI11 is called so
class App;
}

namespace lignum::cli {

// The filters of a command line, as one query (docs/query.md).

struct FilterWords {
  std::optional<std::string> query;
  // Words that are no streams: FIELD=value, where the value needs no quotes, or parts of a query.
  std::vector<std::string> matches;
  std::vector<std::string> grep;     // a record must match one of them
  std::vector<std::string> exclude;  // and none of these
  std::optional<std::string> priority;

  // Adds the flags to a verb.
  void declare(CLI::App& verb);
};

// True if the word cannot be the name of a stream, or a pattern of names.
[[nodiscard]] bool is_filter(std::string_view word);

// Returns a valid query; empty without filters. kInvalidArgument names the flag or word that is
// wrong.
[[nodiscard]] Result<std::string> query_of(const FilterWords& words);

// The arguments of `read` and `tail` as text, and their conversion to options.

struct ReadArguments {
  // STREAM or STREAM/SHARD, and filters (is_filter).
  std::vector<std::string> words;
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
  FilterWords filters;
  std::string output = "short";
  std::optional<std::string> record_template;
  std::optional<std::string> fields;
  std::optional<std::string> after;
  std::optional<std::string> before;
  std::optional<std::string> around;
  ReadOptions options;  // those that need no conversion

  // Adds `read`, or `tail` if is_tail is set.
  void declare(CLI::App& app);
};

// kInvalidArgument names the wrong argument.
[[nodiscard]] Result<ReadOptions> resolve(ReadArguments arguments, TimeUs now);

// The arguments of `count` as text, and their conversion to options.
struct CountArguments {
  // Which records to count.
  ReadArguments records;
  std::optional<std::string> by;
  std::optional<std::string> of;
  std::string output = "table";

  // Adds `count`.
  void declare(CLI::App& app);
  // kInvalidArgument names the wrong argument.
  [[nodiscard]] Result<CountOptions> options(TimeUs now) const;
};

}  // namespace lignum::cli
