#pragma once

// `logctl erase __alerts --text TEXT`: erases a text from the states and histories of all alert
// rules and metrics. The metadata leader searches for it, because it also has copies in memory.

#include <optional>
#include <string>

#include "cli/commands/command.h"
#include "cli/commands/read.h"
#include "raft/base/error.h"

namespace lignum::cli {

struct EraseAlertsOptions {
  // Required.
  std::optional<std::string> text;
  bool yes = false;
  bool dry_run = false;
};

// True if `records` names the stream __alerts.
[[nodiscard]] bool selects_alerts(const ReadOptions& records);
// Fails with kInvalidArgument if `arguments`, which resolve to `records`, have other streams or
// filters.
[[nodiscard]] Result<Action> prepare_erase_alerts(const ReadArguments& arguments,
                                                  const ReadOptions& records,
                                                  EraseAlertsOptions options);

}  // namespace lignum::cli
