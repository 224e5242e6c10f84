#pragma once

// The list of logctl's top-level commands, from which the command line parser is built. A new
// command is one file in this directory, one line here, and a word in kCommandGroups
// (cli/command_line.cc).

#include <memory>

#include "cli/commands/command.h"

namespace lignum::cli {

// Applies X to the factory function of each command, in the order of `logctl --help`.
#define LOGCTL_COMMANDS(X)     \
  X(make_append_command)       \
  X(make_follow_command)       \
  X(make_read_command)         \
  X(make_count_command)        \
  X(make_streams_command)      \
  X(make_documents_command)    \
  X(make_consumers_command)    \
  X(make_ingest_rules_command) \
  X(make_erase_command)        \
  X(make_alerts_command)       \
  X(make_login_command)        \
  X(make_context_command)      \
  X(make_users_command)        \
  X(make_sso_command)          \
  X(make_audit_command)        \
  X(make_apply_command)        \
  X(make_settings_command)     \
  X(make_cluster_command)      \
  X(make_nodes_command)        \
  X(make_shards_command)       \
  X(make_backup_command)       \
  X(make_ready_command)        \
  X(make_stat_command)         \
  X(make_verify_command)       \
  X(make_bench_command)        \
  X(make_kubernetes_command)   \
  X(make_completion_command)   \
  X(make_version_command)

#define LOGCTL_DECLARE_FACTORY(factory) [[nodiscard]] std::unique_ptr<Command> factory();
LOGCTL_COMMANDS(LOGCTL_DECLARE_FACTORY)
#undef LOGCTL_DECLARE_FACTORY

}  // namespace lignum::cli
