#pragma once

// The exit codes of logctl, as documented in docs/cli.md and `logctl --help`.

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
  kLocal = 7,    // local input or output, or damaged data
  kUnknown = 8,  // the change may or may not have happened
  kUnhealthy = 10,
  kInterrupted = 130,
};

[[nodiscard]] ExitCode exit_code(Errc code);

// The change that a command makes.
struct Change {
  // As in "stream 'app'" and "made".
  std::string what;
  std::string done;
  // What to do if the outcome is unknown.
  std::string advice = "the same command is safe to repeat";
};

// The error of a failed change, with a message that says whether the change did not happen or may
// have happened. A refusal by the node keeps its message.
[[nodiscard]] std::unexpected<Error> explain(const Error& error, const Change& change);

}  // namespace lignum::cli
