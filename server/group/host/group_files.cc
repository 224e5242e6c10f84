#include "server/group/host/group_files.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/config_history.h"
#include "raft/hard_state.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/host_context.h"
#include "server/replica/initial_state.h"
#include "server/replica/snapshot/checkpoints.h"
#include "server/state/meta/meta_state.h"
#include "server/state/shard/shard_state.h"
#include "storage/io/file.h"
#include "storage/log/log_evidence.h"
#include "storage/log/log_repair.h"
#include "storage/log/manifest.h"
#include "storage/log/raft_log.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segmented_log.h"
#include "storage/node/snapshot_file.h"
#include "storage/node/snapshot_file_transfer.h"

namespace lignum::server {

namespace {

std::string describe(const storage::TornTail& torn) {
  return fmt::format(
      "truncated {} bytes at {} byte {}: a torn write that was never acknowledged (from entry {} "
      "on)",
      torn.bytes, torn.file, torn.position, torn.index.value());
}

storage::SegmentedLogOptions options_to_open(const SegmentStoreOptions& store,
                                             const OpenLogRequest& request) {
  storage::SegmentedLogOptions options = store.for_log(
      {.group = request.group, .incarnation = request.incarnation, .node = request.node});
  options.background = [&env = request.env](Work work, WorkDone done) {
    env.run(Pool::kPrepare, std::move(work), std::move(done));
  };
  options.ledger = request.ledger;
  options.feature_level = request.feature_level;
  return options;
}

}  // namespace

storage::SegmentedLogOptions SegmentStoreOptions::for_log(const MakeLogRequest& log) const {
  storage::SegmentedLogOptions all{.group = log.group,
                                   .incarnation = log.incarnation,
                                   .node = log.node,
                                   .background = {},
                                   .segment_bytes_min = segment_bytes_min,
                                   .segment_bytes_max = segment_bytes_max,
                                   .tail_cache_bytes = tail_cache_bytes,
                                   .early_flush_bytes = early_flush_bytes,
                                   .free_bytes_min = free_bytes_min,
                                   .in_memory_index_bytes = in_memory_index_bytes,
                                   .search_index_memory_bytes = search_index_memory_bytes,
                                   .opened_segments = opened_segments,
                                   .audit_totals = audit_totals};
  if (log.group != kMetaGroup) {
    all.search_keys = search_keys;
    all.column_cache = column_cache;
    all.compress = compress;
    all.seal_after = seal_after;
  }
  return all;
}

MakeLog make_segmented_log(const SegmentStoreOptions& options) {
  return [options](storage::Directory& directory, const MakeLogRequest& request) -> Result<void> {
    return storage::SegmentedLog::create(directory, options.for_log(request));
  };
}

OpenLog open_segmented_log(const SegmentStoreOptions& options) {
  return [options](storage::Directory& directory,
                   const OpenLogRequest& request) -> Result<OpenedLog> {
    TRY_ASSIGN(opened, storage::SegmentedLog::open(directory, options_to_open(options, request),
                                                   request.evidence));
    OpenedLog result{.log = std::move(opened.log), .warnings = std::move(opened.report.warnings)};
    if (opened.report.torn) result.warnings.push_back(describe(*opened.report.torn));
    return result;
  };
}

BeginRepair repair_segmented_log(const SegmentStoreOptions& options) {
  return [options](storage::Directory& directory, const OpenLogRequest& request) {
    return storage::LogRepair::begin(directory, options_to_open(options, request),
                                     request.evidence);
  };
}

namespace {

// Raises the term to that of the last entry (invariant B9). With a lower one, the replica could let
// a deposed leader overwrite newer entries. A vote is valid only in its own term, so it is cleared.
raft::HardState at_boot(const std::optional<raft::HardState>& stored, Term last) {
  raft::HardState state = stored.value_or(raft::HardState{});
  if (state.term < last) {
    state.term = last;
    state.vote.reset();
  }
  return state;
}

}  // namespace

bool OpenedGroup::unread() const {
  // These errors say nothing about the content of the files. The group first tries to open them
  // again, instead of repairing a log that may be intact.
  constexpr std::array kTransientErrors = {Errc::kIo, Errc::kTooManyFiles, Errc::kNoSpace,
                                           Errc::kOverloaded, Errc::kPermissionDenied};
  return error && std::ranges::find(kTransientErrors, error->code()) != kTransientErrors.end();
}

GroupIncarnation GroupFiles::incarnation() const {
  return group_incarnation(shared_.directory.identity.cluster, group_);
}

raft::ConfigAt GroupFiles::first_config() const {
  raft::ConfigAt config;
  config.membership.voters = replica_.first_members;
  return config;
}

Result<std::shared_ptr<storage::Directory>> GroupFiles::snapshot_file_directory() {
  if (!snapshot_file_directory_) {
    TRY_ASSIGN(opened, shared_.snapshot_files->open_directory(group_directory_name(group_)));
    // A killed process may have created the directory without syncing its parent. A power failure
    // could then remove the snapshot files after the log that they replace was deleted.
    TRY(shared_.snapshot_files->sync());
    snapshot_file_directory_ = std::move(opened);
  }
  return snapshot_file_directory_;
}

std::optional<Error> GroupFiles::sync_error() const {
  if (auto error = shared_.groups->sync_error()) return error;
  if (auto error = shared_.snapshot_files->sync_error()) return error;
  if (auto error = log_directory_ ? log_directory_->sync_error() : std::nullopt) return error;
  return snapshot_file_directory_ ? snapshot_file_directory_->sync_error() : std::nullopt;
}

OpenedGroup GroupFiles::open() {
  OpenedGroup opened;
  if (const auto outcome = read(opened); !outcome) {
    opened.error = outcome.error();
    opened.log.reset();
  }
  return opened;
}

Result<void> GroupFiles::read(OpenedGroup& opened) {
  const OpenDirectory& node = shared_.directory;
  const auto warning = [&opened](Severity severity, std::string text) {
    opened.warnings.emplace_back(severity, std::move(text));
  };
  // An unreadable hard state is an error and never counts as empty. A replica that forgot its vote
  // could vote twice in one term, and so elect two leaders.
  TRY(node.hard_state->reread_unreadable_group(group_));
  TRY_ASSIGN(loaded, node.hard_state->load(group_));
  for (const std::string& each : loaded.corruption) warning(Severity::kWarn, each);
  if (loaded.torn) warning(Severity::kWarn, "discarded a partially written vote");
  TRY_ASSIGN(snapshot_files, snapshot_file_directory());
  opened.checkpoints = std::make_unique<Checkpoints>(group_, incarnation(), shared_.host.store,
                                                     std::move(snapshot_files), env_);
  // The saved states are read before the log, because opening the log truncates a torn tail. They
  // prove which entries were durable, so that damage to those is reported as corruption instead of
  // being cut off as a write that was never acknowledged (invariant B4).
  TRY_ASSIGN(evidence, opened.checkpoints->evidence());
  if (!log_directory_) {
    TRY_ASSIGN(found, shared_.groups->open_directory(group_directory_name(group_)));
    // As with the snapshot files, the directory itself must be durable before anything in it is
    // acknowledged.
    TRY(shared_.groups->sync());
    log_directory_ = std::move(found);
  }
  // Any error from here on concerns the log.
  opened.in_log = true;
  TRY_ASSIGN(found, shared_.host.open_log(*log_directory_, log_request(std::move(evidence))));
  for (const std::string& each : found.warnings) warning(Severity::kWarn, each);
  opened.log = std::move(found.log);
  const storage::RaftLog& log = *opened.log;
  // A crash can interrupt the installation of a snapshot between switching the log and renaming the
  // staged snapshot file. The log shows whether that file belongs to it, so this runs after the log
  // is open and before a state is chosen. An unreadable entry must not pass for an absent one, or
  // the only state that fits the new log would be discarded.
  TRY_ASSIGN(settled, opened.checkpoints->recover_snapshot_install(
                          [&log](Index index) -> Result<std::optional<LogId>> {
                            const auto id = log.id_at(index);
                            if (id || index < log.first_index() || index > log.last().index)
                              return id;
                            return fail(Errc::kIo,
                                        fmt::format("cannot read log entry {}", index.value()));
                          }));
  if (!settled.empty()) warning(Severity::kInfo, settled);
  TRY(restore(loaded.state, opened));
  opened.in_log = false;
  return {};
}

Result<void> GroupFiles::restore(const std::optional<raft::HardState>& hard_state,
                                 OpenedGroup& opened) {
  const storage::RaftLog& log = *opened.log;
  if (group_ == kMetaGroup) {
    opened.meta = std::make_unique<MetaState>();
  } else {
    opened.shards = std::make_unique<ShardState>(shared_.host.producer_sessions_max);
  }
  ConfiguredState machine(group_ == kMetaGroup ? static_cast<StateMachine&>(*opened.meta)
                                               : static_cast<StateMachine&>(*opened.shards),
                          first_config());
  auto outcome = opened.checkpoints->restore(machine, log.first_index(), log.last().index);
  // This is recorded before the error is returned. It tells the repair to fetch a state from
  // another member, since a scan would find nothing wrong with the log.
  if (opened.checkpoints->log_starts_after_states()) opened.state_from = log.first_index();
  TRY_ASSIGN(restored, std::move(outcome));
  if (!restored.warning.empty()) opened.warnings.emplace_back(Severity::kWarn, restored.warning);
  opened.store_corrupt = restored.store_corrupt;
  opened.applied = restored.position;
  TRY_ASSIGN(boot,
             read_initial_state(*opened.log, {.self = self(),
                                              .group = incarnation(),
                                              .hard_state = at_boot(hard_state, log.last().term),
                                              .applied = restored.position.id,
                                              .config = machine.config()}));
  opened.boot = std::move(boot);
  return {};
}

OpenLogRequest GroupFiles::log_request(storage::LogEvidence evidence) const {
  return {.group = group_,
          .incarnation = incarnation(),
          .node = shared_.directory.identity.incarnation,
          .evidence = std::move(evidence),
          .env = env_,
          .ledger = shared_.disk_limit.ledger(),
          .feature_level = [&shared = shared_] { return shared.metadata.feature_level(); }};
}

// Completes a rebuild that crashed after the log was switched but before its staged snapshot file
// was renamed. The log cannot be opened, so the manifest decides. It knows only segment boundaries;
// a snapshot file at any other position is left until the log can be opened.
Result<void> GroupFiles::settle_state(storage::Directory& snapshot_files) {
  TRY_ASSIGN(has_staged_file, snapshot_files.exists(storage::kSnapshotFilePartName));
  if (!has_staged_file) return {};
  TRY_ASSIGN(read, storage::read_manifest(*log_directory_));
  const auto id_at = [&segments = read.manifest.segments](Index index) -> std::optional<LogId> {
    for (const storage::SegmentRecord& segment : segments) {
      if (segment.before.id.index == index) return segment.before.id;
      if (segment.sealed && segment.after.id.index == index) return segment.after.id;
    }
    return std::nullopt;
  };
  const auto info =
      storage::read_snapshot_file_info(snapshot_files, storage::kSnapshotFilePartName);
  // The file may be intact despite an I/O error, so no decision is made until it can be read.
  if (!info && info.error().code() == Errc::kIo) return std::unexpected(info.error());
  if (info && id_at(info->applied.index) != info->applied) return {};
  TRY(storage::settle_staged_snapshot_file(snapshot_files, incarnation(), id_at));
  return {};
}

Result<std::unique_ptr<storage::LogRepair>> GroupFiles::begin_repair(Index flushed) {
  TRY_ASSIGN(snapshot_files, snapshot_file_directory());
  // This comes first, so that the evidence includes a staged state that belongs to the log.
  TRY(settle_state(*snapshot_files));
  const Checkpoints checkpoints(group_, incarnation(), shared_.host.store,
                                std::move(snapshot_files), env_);
  TRY_ASSIGN(evidence, checkpoints.evidence());
  // The replica may have acknowledged entries beyond its last saved state. If the end of the log
  // has vanished, the repair must know that, or the replica would vote without them.
  evidence.flushed = flushed;
  return shared_.host.begin_repair(*log_directory_, log_request(std::move(evidence)));
}

}  // namespace lignum::server
