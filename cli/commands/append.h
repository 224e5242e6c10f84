#pragma once

// The flags of `logctl append`, which appends files or standard input to a stream, and their
// validation. The log shipping agent, `logctl follow`, shares most of these flags.

#include <optional>
#include <string>
#include <vector>

#include "cli/append/append_options.h"
#include "cli/config/session.h"
#include "cli/input/multiline.h"
#include "net/ingest/item_reader.h"
#include "raft/base/error.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

// The flags that control how lines are joined into records.

struct JoinArguments {
  // "auto" or "off". Empty: the command's default.
  std::string multiline;
  // An RE2 pattern. A new record starts at each line that matches it.
  std::optional<std::string> record_starts;

  // Adds the flags to `command`, which keeps references to this object. `usual` is the default of
  // --multiline that the help text shows.
  void declare(CLI::App& command, const std::string& usual);
};

// Validates the flags. `usual` is the mode that applies if neither flag is given. kInvalidArgument
// names the invalid flag.
[[nodiscard]] Result<JoinRule> resolve(const JoinArguments& arguments, JoinRule::Kind usual,
                                       ingest::InputFormat format);

// The arguments of `append` as text, and their conversion to options.

struct AppendArguments {
  // The input format: items end with NUL instead of a newline (-0), each line is a JSON object
  // (--json), or each line is a record as printed by `read -o json` (--records).
  bool null = false;
  bool json = false;
  bool records = false;
  // The level of records that have none: a name or a syslog number.
  std::string level;
  // The key of all records. Records with the same key keep their order.
  std::string key;
  // Fields to add to every record, each as name=value.
  std::vector<std::string> fields;
  // RE2 patterns of the text to replace before it is sent.
  std::vector<std::string> masks;
  // The scale of numeric levels: pino, python, syslog or otel.
  std::optional<std::string> level_scale;
  // With --json: the names of the members that hold the key, level, time and message.
  std::optional<std::string> key_field;
  std::optional<std::string> level_field;
  std::optional<std::string> time_field;
  std::optional<std::string> message_field;
  // The maximum batch size, the wait for a batch to fill, and the time limit for storing a record.
  std::optional<std::string> batch_size;
  std::optional<std::string> linger;
  std::optional<std::string> deadline;
  // The next offset that the shard must have for a conditional append. Numbers are kept as text,
  // because CLI11 accepts -1 and numbers that are too large, and reads 010 as eight.
  std::optional<std::string> expect_offset;
  // "json" prints an acknowledgement for each record.
  std::string output;
  JoinArguments join;
  AppendOptions options;  // Options that need no conversion.

  // Adds the command to `app`, which keeps references to this object.
  void declare(CLI::App& app);
  // Adds the flags, except those of `join`, to another command.
  void declare_flags(CLI::App* command);
};

// Validates the flags. kInvalidArgument names the invalid one. `usual` is the default multiline
// mode.
[[nodiscard]] Result<AppendOptions> resolve(const AppendArguments& arguments,
                                            JoinRule::Kind usual = JoinRule::Kind::kOff);

[[nodiscard]] Outcome run_append(Session& session, const AppendOptions& options);

}  // namespace lignum::cli
