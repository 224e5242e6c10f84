#pragma once

// The exit codes of logctl, as documented in docs/reference/logctl.md and `logctl --help`.

#include <cstdint>
#include <expected>
#include <string>

#include "raft/base/error.h"

namespace lignum::cli {

enum class ExitCode : std::uint8_t {
  kOk = 0,
  kFailed = 1,
  kUsage = 2,
  kNotFound = 3,
  kPermission = 4,
  kUnavailable = 5,
  kConflict = 6,
  kLocal = 7,    // local I/O error, or corrupt data
  kUnknown = 8,  // the change may or may not have happened
  kPartial = 9,  // the output lacks unavailable shards, as --partial allows
  kUnhealthy = 10,
  kInterrupted = 130,
};

// Returns the exit code of a command that fails with this error.
[[nodiscard]] ExitCode exit_code(Errc code);

// Describes the change that a command makes, for the error message of explain().
struct Change {
  // The object and a past participle, such as "stream 'app'" and "created".
  std::string what;
  std::string done;
  // What to do if the outcome is unknown.
  std::string advice = "the same command is safe to repeat";
};

// Returns the error of a failed change, with a message that says whether the change did not happen
// or may have happened. A rejection by the node keeps its message.
[[nodiscard]] std::unexpected<Error> explain(const Error& error, const Change& change);

}  // namespace lignum::cli
