#include "server/backup/restore_command.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <expected>
#include <filesystem>
#include <memory>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_retention.h"
#include "net/backup/encryption_key_file.h"
#include "net/backup/repository.h"
#include "net/backup/runner.h"
#include "net/backup/verify.h"
#include "net/client/tail/stream_selector.h"
#include "net/proto/backup.pb.h"
#include "net/tls/cluster_keys.h"
#include "net/wire/cluster_lineage.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/backup/restore.h"
#include "server/group/host/group_files.h"
#include "server/process/credentials.h"
#include "server/settings/command_line.h"
#include "server/state/meta/meta_state.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/io/posix_file.h"
#include "storage/log/space_ledger.h"
#include "storage/node/identity_file.h"
#include "storage/object/object_store.h"
#include "storage/object/store_url.h"
#include "storage/text/units.h"

namespace lignum::server {

namespace {

struct Chosen {
  std::string cluster;
  schema::BackupRecord backup;
  // Only noncurrent versions of its file exist.
  bool deleted = false;
};

Result<std::string> choose_cluster(const RestoreRequest& request, storage::ObjectStore& store) {
  TRY_ASSIGN(directories, net::BackupRepository::clusters(store));
  std::vector<std::string> clusters;
  for (const std::string& cluster : directories) {
    TRY_ASSIGN(names, net::BackupRepository(store, cluster).backups());
    if (!names.empty()) clusters.push_back(cluster);
  }
  if (clusters.empty()) {
    return fail(Errc::kNotFound, fmt::format("there is no backup in {}", request.url));
  }
  if (request.cluster.empty()) {
    if (clusters.size() == 1) return clusters.front();
    return fail(Errc::kInvalidArgument,
                fmt::format("{0} has backups of several clusters: choose one with --cluster. They "
                            "are {1}; 'logctl backups ls {0}' shows their times and sizes",
                            request.url, fmt::join(clusters, ", ")));
  }
  if (std::ranges::find(clusters, request.cluster) != clusters.end()) return request.cluster;
  return fail(Errc::kNotFound,
              fmt::format("{} has no backup of cluster {}; there is {}", request.url,
                          request.cluster, fmt::join(clusters, ", ")));
}

std::unexpected<Error> explain_corruption(const Error& error) {
  // A forged backup has the same exit code as a corrupt one.
  if (error.code() == Errc::kUnauthenticated) return fail(Errc::kCorrupt, error.message());
  if (net::is_from_newer_version(error)) {
    return fail(error.code(), error.message() + ", or choose an earlier backup with --at");
  }
  if (error.code() != Errc::kCorrupt && error.code() != Errc::kNotFound)
    return std::unexpected(error);
  return fail(error.code(), error.message() +
                                ". 'logctl backups verify' shows which backups are corrupt; choose "
                                "an earlier one with --at");
}

// The keys that authenticate and decrypt the backup.
Result<net::BackupKeys> keys_for_restore(const RestoreRequest& request, const RestoreDeps& deps) {
  TRY_ASSIGN(encryption, net::read_backup_keys(deps.key_file));
  net::BackupKeys keys{.encryption = std::move(encryption)};
  if (!request.cluster_key.empty()) {
    if (!net::is_public_key(request.cluster_key)) {
      return fail(Errc::kInvalidArgument,
                  "--cluster-key needs the cluster's public key: the 43 characters after the last "
                  "'/' of a connection string");
    }
    keys.clusters = {request.cluster_key};
  } else if (request.old_cluster_is_gone && !deps.token_file.empty()) {
    TRY_ASSIGN(token, read_token(deps.token_file));
    TRY_ASSIGN(cluster, net::ClusterKeys::derive(token));
    keys.clusters = {cluster->public_key()};
  }
  return keys;
}

// Reads the file of a backup, and rejects it if the repository's keys do not accept it.
Result<schema::BackupRecord> read_accepted(net::BackupRepository& repository,
                                           const std::string& name, const RestoreRequest& request,
                                           const RestoreDeps& deps) {
  TRY_ASSIGN(backup, repository.backup(name));
  const auto accepted = repository.keys().check(backup);
  if (accepted) return backup;
  std::string advice = "Pass a file that contains this key with --backup-key-file";
  if (!repository.keys().accepts_signer(backup)) {
    advice = fmt::format(
        "Either {} that the cluster had then, or the backup is forged; --at "
        "chooses an earlier one",
        request.cluster_key.empty() ? deps.token_file + " does not have the token"
                                    : "--cluster-key is not the key");
  } else if (backup.key_id().empty()) {
    advice = "Add --cluster-key to check its signature, or omit the backup key file";
  }
  return fail(accepted.error().code(), fmt::format("{}/backups/{}: {}. {}", repository.cluster(),
                                                   name, accepted.error().message(), advice));
}

// An earlier backup does not know of a rotation, so it would accept the rotated token again. The
// later backup `name` cannot be authenticated with that token; a forged one only rules out the
// flag.
Result<void> check_not_rotated(net::BackupRepository& repository, const std::string& name) {
  const auto later = repository.unchecked_backup(name);
  if (!later || later->groups().empty() || repository.keys().accepts_signer(*later)) return {};
  const auto state = repository.state(later->groups(0));
  MetaState metadata;
  // The record of the cluster sorts first.
  if (!state || state->pairs().empty() ||
      !metadata.restore(state->pairs(0).key(), state->pairs(0).value())) {
    return {};
  }
  const std::string& key = repository.keys().clusters.front();
  if (metadata.token_state(key) != TokenState::kRetired) return {};
  return fail(
      Errc::kInvalidArgument,
      fmt::format("the token was rotated before backup {} and cannot be used again. Give the "
                  "current token; or, for an earlier backup (--at), replace --old-cluster-is-gone "
                  "and --token-file with --cluster-key={}",
                  name, key));
}

// The latest time of a backup that --at allows, if it was given.
Result<std::optional<WallTime>> latest_time(const RestoreRequest& request, WallTime now) {
  if (request.at.empty()) return std::nullopt;
  TRY_ASSIGN(time, parse_time(request.at, now));
  // 18:00:05 also means a backup of 18:00:05.3.
  return time.time_since_epoch() % kSecond == Duration::zero() ? time + kSecond - Duration(1)
                                                               : time;
}

// Names begin with the time, so a corrupt backup after `until` does not matter.
bool is_later(const Result<schema::BackupRecord>& backup, const std::string& name,
              std::optional<WallTime> until) {
  if (!until) return false;
  if (backup) return wall_time(backup->cutoff_us()) > *until;
  return name.substr(0, name.find('-')) > net::backup_time(*until);
}

// The newest backup that fits the request.
Result<Chosen> choose(const RestoreRequest& request, const RestoreDeps& deps,
                      storage::ObjectStore& store, const net::BackupKeys& keys) {
  TRY_ASSIGN(until, latest_time(request, deps.now.wall));
  TRY_ASSIGN(cluster, choose_cluster(request, store));
  net::BackupRepository repository(store, cluster, keys);
  TRY_ASSIGN(files, repository.objects(net::BackupRepository::Part::kBackups));
  std::size_t incomplete = 0;
  for (const auto& [name, file] : files | std::views::reverse) {
    if (request.old_cluster_is_gone) TRY(check_not_rotated(repository, name));
    auto read = read_accepted(repository, name, request, deps);
    if (is_later(read, name, until)) continue;
    // The operator has deleted a corrupt file, as 'logctl backups verify' advises.
    if (!read && file.deleted && read.error().code() == Errc::kCorrupt) continue;
    if (!read && file.deleted && read.error().code() == Errc::kUnauthenticated) {
      deps.warn("skipping a deleted backup: " + read.error().message());
      continue;
    }
    if (!read) return explain_corruption(read.error());
    schema::BackupRecord& backup = *read;
    if (request.allow_incomplete || net::is_complete(backup)) {
      return Chosen{
          .cluster = std::move(cluster), .backup = std::move(backup), .deleted = file.deleted};
    }
    ++incomplete;
    deps.warn(fmt::format(
        "skipping the backup of {} because it lacks records; use --allow-incomplete to restore it",
        rfc3339(wall_time(backup.cutoff_us()), Zone::kLocal)));
  }
  return fail(Errc::kNotFound, fmt::format("{} has no {}backup{}; see 'logctl backups ls'",
                                           request.url, incomplete > 0 ? "complete " : "",
                                           until ? " up to " + rfc3339(*until, Zone::kLocal) : ""));
}

// The old token would let nodes and clients of the old cluster in.
Result<std::string> choose_token(const RestoreRequest& request, const RestoreDeps& deps,
                                 const schema::BackupRecord& backup) {
  if (deps.token_file.empty()) {
    if (!request.old_cluster_is_gone) return deps.make_token();
    return fail(Errc::kInvalidArgument,
                "--old-cluster-is-gone needs --token-file with the token of the old cluster");
  }
  TRY_ASSIGN(token, read_token(deps.token_file));
  TRY_ASSIGN(keys, net::ClusterKeys::derive(token));
  const bool is_old = keys->public_key() == backup.cluster_key();
  if (is_old == request.old_cluster_is_gone) return token;
  if (is_old) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format(
            "{} contains the token of the backed-up cluster. If that cluster is permanently gone, "
            "add --old-cluster-is-gone; otherwise omit --token-file, so that the new cluster gets "
            "its own token, and authenticate the backup with --cluster-key={}",
            deps.token_file, keys->public_key()));
  }
  return fail(
      Errc::kInvalidArgument,
      fmt::format("{} does not have the token of the backed-up cluster. Without "
                  "--old-cluster-is-gone any token is accepted, but clients must log in again",
                  deps.token_file));
}

// Returns the size and the free bytes of the file system that contains, or would contain, the
// directory.
std::optional<std::filesystem::space_info> space_of(std::filesystem::path path) {
  std::error_code error;
  path = std::filesystem::absolute(path, error);
  while (!std::filesystem::exists(path, error) && path.has_relative_path()) {
    path = path.parent_path();
  }
  const auto space = std::filesystem::space(path, error);
  return error ? std::nullopt : std::optional(space);
}

// Decides how the segments are written. Compression makes a restore several times slower, so it is
// left to the running node if the disk has ample room for the plain records.
Result<SegmentStoreOptions> plan_segments(const RestoreRequest& request, const RestoreDeps& deps,
                                          const RestorePlan& plan) {
  // The reserve, the margins and the first segments of a node.
  constexpr std::uint64_t kOverheadBytes = std::uint64_t{64} << 20;
  // The size of a backup excludes the frame and the footer entry of each batch. At worst, every
  // record is a batch.
  constexpr std::uint64_t kBytesPerBatch = 256;
  const auto space = space_of(deps.data);
  SegmentStoreOptions segments;
  if (!space) return segments;
  const std::string free = human_bytes(space->available);
  // The data of an interrupted restore is deleted first, which frees space.
  std::error_code error;
  const bool again = std::filesystem::exists(deps.data + "/" + storage::kRestoringFileName, error);
  if (space->available < kOverheadBytes && !again) {
    return fail(Errc::kNoSpace,
                fmt::format("{}: the restore needs more than {}, but only {} are free", deps.data,
                            human_bytes(kOverheadBytes), free));
  }
  const std::uint64_t plain = plan.bytes + kOverheadBytes;
  segments.segment_bytes_max =
      storage::SpaceOptions().segment_bytes(again ? space->capacity : space->available);
  segments.compress = plain + plan.records * kBytesPerBatch > space->available / 4 * 3;
  segments.search_keys = columns::key_extractor();
  if (plain > space->available) {
    deps.warn(fmt::format(
        "warning: {} needs {} without compression, and {} are free. The records are compressed as "
        "they are restored, and the restore fails if they still do not fit",
        deps.data, human_bytes(plain), free));
  } else if (request.dry_run) {
    deps.print(fmt::format("{} needs at least {} without compression; {} are free\n", deps.data,
                           human_bytes(plain), free));
  }
  return segments;
}

Result<storage::ClusterId> make_cluster_id(const RestoreRequest& request, const RestoreDeps& deps,
                                           const schema::BackupRecord& backup) {
  storage::ClusterId id;
  if (!request.old_cluster_is_gone) {
    const std::array<std::uint64_t, 2> numbers = {deps.make_number(), deps.make_number()};
    static_assert(sizeof(numbers) == sizeof(id.bytes));
    std::memcpy(id.bytes.data(), numbers.data(), sizeof(numbers));
    return id;
  }
  if (backup.cluster_id().size() != id.bytes.size()) {
    return fail(Errc::kCorrupt, "the backup has no valid cluster id");
  }
  const std::string successor = net::successor_id(backup.cluster_id(), deps.now.wall);
  std::memcpy(id.bytes.data(), successor.data(), id.bytes.size());
  return id;
}

std::string counted_streams(std::uint64_t count) {
  return count == 1 ? "1 stream" : grouped(count) + " streams";
}

void print_outcome(const RestoreRequest& request, const RestoreDeps& deps,
                   const schema::BackupRecord& backup, const RestoreOutcome& outcome) {
  deps.print(fmt::format("restored {} records ({}) of {}, as they were at {}\n",
                         grouped(outcome.records), human_bytes(outcome.bytes),
                         counted_streams(outcome.streams),
                         rfc3339(wall_time(backup.cutoff_us()), Zone::kLocal)));
  if (!request.streams.empty()) deps.print("the other streams are empty (--stream)\n");
  if (request.skip_offloaded) deps.print("offloaded records were left out (--skip-offloaded)\n");
  if (!outcome.deleted_streams.empty()) {
    deps.warn(fmt::format(
        "of those that were restored, {0} had been deleted, such as {1}. The cluster may purge "
        "them an hour "
        "after its start; to keep one, run: logctl streams undo {1}",
        counted_streams(outcome.deleted_streams.size()), outcome.deleted_streams.front()));
  }
  if (!outcome.users.empty()) {
    deps.print(fmt::format("restored users (including any deleted since the backup): {}\n",
                           fmt::join(outcome.users, ", ")));
    if (!request.old_cluster_is_gone) {
      deps.print(
          fmt::format("their keys were not restored; create new ones with: logctl --endpoints "
                      "HOST:PORT --token-file {}/{} users keys add NAME\n",
                      deps.data, storage::kTokenFileName));
    }
  }
  deps.print(fmt::format("the token {} is in {}/{}; other nodes need it to join\n",
                         request.old_cluster_is_gone ? "of the old cluster" : "of the new cluster",
                         deps.data, storage::kTokenFileName));
}

// Sets the options that select records, and returns what they select.
Result<RestorePlan> select_records(const RestoreRequest& request, const RestoreDeps& deps,
                                   net::BackupRepository& repository,
                                   const schema::BackupRecord& backup, RestoreOptions& options) {
  options.skip_offloaded = request.skip_offloaded;
  if (request.allow_incomplete) {
    // The restore repeats the plan, and would repeat its warnings.
    const auto reported = std::make_shared<std::set<std::string>>();
    options.on_loss = [&deps, reported](const std::string& loss) {
      if (reported->insert(loss).second) deps.warn("INCOMPLETE: " + loss);
    };
  }
  const auto unmatched = std::make_shared<std::vector<std::string>>(request.streams);
  options.selects = [&request, unmatched](const std::string& name) {
    const auto matches = [&](const std::string& pattern) { return matches_pattern(pattern, name); };
    std::erase_if(*unmatched, matches);
    return request.streams.empty() || std::ranges::any_of(request.streams, matches);
  };
  auto plan = plan_restore(repository, backup, options);
  if (!plan) return explain_corruption(plan.error());
  if (unmatched->empty()) return plan;
  return fail(Errc::kNotFound, fmt::format("no stream in this backup matches '{}'. For a deleted "
                                           "stream, choose an earlier backup with --at",
                                           unmatched->front()));
}

Result<RestoreOutcome> write_directory(const RestoreDeps& deps, net::BackupRepository& repository,
                                       const schema::BackupRecord& backup, const RestorePlan& plan,
                                       const std::string& token, RestoreOptions options) {
  TRY_ASSIGN(root, storage::open_posix_directory(deps.data));
  TRY(check_restorable(*root));
  TRY_ASSIGN(lock, root->lock());
  TokenFile token_file(*root, deps.data);
  options.write_token_file = [&] { return token_file.store(token); };
  net::ProgressMeter meter(
      "restored", deps.progress ? net::ProgressMeter::kOnTerminal : net::ProgressMeter::kInFile,
      deps.progress ? deps.progress : deps.warn);
  options.progress = [&](std::uint64_t bytes) {
    const std::uint64_t total = std::max(plan.bytes, bytes);
    meter.update(bytes, static_cast<double>(bytes) / static_cast<double>(total));
    return Result<void>();
  };
  auto outcome = restore_backup(*root, repository, backup, options);
  if (deps.progress) deps.progress("");
  if (!outcome) return explain_corruption(outcome.error());
  return outcome;
}

Result<void> inherit_tier(std::string url, const RestoreDeps& deps, net::BackupRepository heir,
                          net::BackupRepository& parent, const schema::BackupRecord& backup) {
  // The nodes have another working directory.
  std::error_code error;
  if (!url.contains("://")) url = std::filesystem::absolute(url, error).string();
  TRY_ASSIGN(is_held, net::inherit_tier(heir, parent, url, backup));
  if (is_held) return {};
  deps.warn(
      "warning: the backup's location is not writable, so nothing keeps the backup from "
      "expiring or being deleted while the new cluster needs it");
  return {};
}

}  // namespace

Result<void> run_restore(const RestoreRequest& request, const RestoreDeps& deps) {
  // No cancellation is needed, because a signal terminates the process.
  const std::atomic<bool> never = false;
  TRY_ASSIGN(store, storage::open_store(request.url, never));
  if (const auto all = store->include_old_versions(); !all) deps.warn(all.error().message());
  TRY_ASSIGN(keys, keys_for_restore(request, deps));
  TRY_ASSIGN(chosen, choose(request, deps, *store, keys));
  if (chosen.deleted) deps.warn("this backup was deleted; it is read from the bucket's versions");
  const schema::BackupRecord& backup = chosen.backup;
  TRY(net::check_record(backup));
  TRY_ASSIGN(cluster, make_cluster_id(request, deps, backup));
  TRY_ASSIGN(token, choose_token(request, deps, backup));
  if (!net::is_complete(backup)) deps.print("INCOMPLETE: " + net::missing_in(backup) + "\n");
  deps.print(fmt::format("backup of {}: {} records, {}, cluster {}\n",
                         rfc3339(wall_time(backup.cutoff_us()), Zone::kLocal),
                         grouped(backup.records()), human_bytes(backup.bytes()), chosen.cluster));
  if (keys.empty()) {
    deps.warn(fmt::format(
        "warning: this backup is not authenticated, so its records and user permissions may be "
        "forged. It is signed with cluster key {}; do not use it unless your connection strings "
        "end with that key. --cluster-key performs this check",
        backup.cluster_key()));
  }
  net::BackupRepository repository(*store, chosen.cluster, keys);
  RestoreOptions options{.cluster = cluster,
                         .incarnation = NodeIncarnation(deps.make_number()),
                         .segments = {},
                         // choose_token() has matched the token with the signer.
                         .keep_user_keys = request.old_cluster_is_gone};
  std::unique_ptr<storage::ObjectStore> tier;
  const std::string& tier_url = deps.backup_url.empty() ? request.url : deps.backup_url;
  if (backup.format() > net::kFirstBackupFormat && request.streams.empty() &&
      !request.skip_offloaded) {
    auto opened = storage::open_store(tier_url, never);
    if (!opened) {
      return fail(opened.error().code(),
                  "cannot open the location for the new cluster's tier (--backup-url): " +
                      opened.error().message());
    }
    tier = *std::move(opened);
    options.inherit_tier = [&] {
      return inherit_tier(request.url, deps, {*tier, cluster.text()}, repository, backup);
    };
  }
  TRY_ASSIGN(plan, select_records(request, deps, repository, backup, options));
  TRY_ASSIGN(segments, plan_segments(request, deps, plan));
  options.segments = segments;
  if (request.dry_run) {
    const auto present = net::PresenceCheck(repository).check(backup);
    if (!present) return explain_corruption(present.error());
    deps.print("dry run: nothing was changed\n");
    return {};
  }
  TRY_ASSIGN(outcome, write_directory(deps, repository, backup, plan, token, options));
  print_outcome(request, deps, backup, outcome);
  if (outcome.offloaded_records > 0) {
    deps.print(fmt::format(
        "{} more records are offloaded; to read them, every node needs backup.url = \"{}\"{}\n",
        grouped(outcome.offloaded_records), tier_url,
        keys.encryption.empty() ? "" : " and this backup.key_file"));
    deps.print(
        fmt::format("the new cluster {} copies them there in the background; until its problem "
                    "tier_inherited clears, every node must also be able to read {}\n",
                    cluster.text(), request.url));
  }
  return {};
}

}  // namespace lignum::server
