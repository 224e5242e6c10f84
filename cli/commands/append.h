#pragma once

// The flags of `logctl append`, most of which `logctl follow` shares.

#include <optional>
#include <string>
#include <vector>

#include "cli/append/append_options.h"
#include "cli/config/session.h"
#include "cli/input/multiline.h"
#include "net/client/ingest/item_reader.h"
#include "raft/base/error.h"

namespace CLI {  // NOLINT(readability-identifier-naming): third-party name
class App;
}

namespace lignum::cli {

// The flags that control how lines are joined into records.

struct JoinArguments {
  // "auto" or "off". Empty: the command's default.
  std::string multiline;
  std::optional<std::string> record_starts;

  // Adds the flags to `command`, which keeps references to this object. `usual`: the default.
  void declare(CLI::App& command, const std::string& usual);
};

// Validates the flags. kInvalidArgument names the invalid one.
[[nodiscard]] Result<JoinRule> resolve(const JoinArguments& arguments, JoinRule::Kind usual,
                                       ingest::InputFormat format);

// The arguments of `append` as text, and their conversion to options.

struct AppendArguments {
  bool null = false;
  bool json = false;
  bool records = false;
  std::string level;
  std::string key;
  std::vector<std::string> fields;
  // The scale of numeric levels.
  std::optional<std::string> levels;
  // Members of JSON objects.
  std::optional<std::string> key_field;
  std::optional<std::string> level_field;
  std::optional<std::string> time_field;
  std::optional<std::string> message_field;
  std::optional<std::string> batch;
  std::optional<std::string> linger;
  std::optional<std::string> deadline;
  // Numbers are kept as text, because CLI11 accepts -1 and numbers that are too large, and reads
  // 010 as eight.
  std::optional<std::string> expect_offset;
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
