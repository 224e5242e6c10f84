#pragma once

// The verbs `backup create`, `ls`, `verify` and `rm`.

#include <atomic>

#include "cli/exit_code.h"
#include "cli/options.h"
#include "cli/terminal.h"
#include "raft/base/error.h"

namespace lignum::cli {

// kUnhealthy if the backup lacks records. Connects by itself, with `global.access`.
[[nodiscard]] Result<ExitCode> run_backup_create(Terminal& terminal, const GlobalOptions& global,
                                                 const BackupCreateOptions& options,
                                                 const std::atomic<bool>& interrupted);
// These need no cluster. kNotFound if there is no backup; kLocal if one is damaged.
[[nodiscard]] Result<ExitCode> run_backup_list(Terminal& terminal, const GlobalOptions& global,
                                               const BackupListOptions& options,
                                               const std::atomic<bool>& interrupted);
[[nodiscard]] Result<ExitCode> run_backup_verify(Terminal& terminal,
                                                 const BackupVerifyOptions& options,
                                                 const std::atomic<bool>& interrupted);
[[nodiscard]] Result<ExitCode> run_backup_remove(Terminal& terminal,
                                                 const BackupRemoveOptions& options,
                                                 const std::atomic<bool>& interrupted);

}  // namespace lignum::cli
