#pragma once

// The verbs `backup create`, `ls`, `verify`, `key` and `rm`.

#include <atomic>

#include "cli/output/exit_code.h"
#include "cli/options.h"
#include "cli/output/terminal.h"
#include "raft/base/error.h"

namespace lignum::cli {

// kUnhealthy if the backup lacks records. Connects by itself, with `global.access`.
[[nodiscard]] Result<ExitCode> run_backup_create(Terminal& terminal, const GlobalOptions& global,
                                                 const BackupCreateOptions& options,
                                                 const std::atomic<bool>& interrupted);
// These need no cluster. kNotFound if there is no backup; kLocal if one is damaged, and for
// `verify` also if one cannot be authenticated or decrypted. They trust the cluster keys of the
// login or token in `global.access`.
[[nodiscard]] Result<ExitCode> run_backup_list(Terminal& terminal, const GlobalOptions& global,
                                               const BackupListOptions& options,
                                               const std::atomic<bool>& interrupted);
[[nodiscard]] Result<ExitCode> run_backup_verify(Terminal& terminal, const GlobalOptions& global,
                                                 const BackupVerifyOptions& options,
                                                 const std::atomic<bool>& interrupted);
[[nodiscard]] Result<ExitCode> run_backup_remove(Terminal& terminal,
                                                 const BackupRemoveOptions& options,
                                                 const std::atomic<bool>& interrupted);

// Prints a new backup key.
[[nodiscard]] ExitCode run_backup_key(Terminal& terminal);

}  // namespace lignum::cli
