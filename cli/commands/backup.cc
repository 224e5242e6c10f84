// `logctl backups`: creates, lists, verifies and deletes backups of a cluster.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/App.hpp>
#include <algorithm>
#include <atomic>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cli/commands/command.h"
#include "cli/commands/command_list.h"
#include "cli/config/cluster_access.h"
#include "cli/config/flag_value.h"
#include "cli/config/global_flags.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_job.h"
#include "net/backup/backup_retention.h"
#include "net/backup/encryption_key_file.h"
#include "net/backup/repository.h"
#include "net/backup/runner.h"
#include "net/backup/sublist.h"
#include "net/backup/verify.h"
#include "net/client/admin/cluster_view.h"
#include "net/client/client.h"
#include "net/proto/backup.pb.h"
#include "net/tls/cluster_keys.h"
#include "net/wire/cluster_lineage.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/checksums.h"
#include "storage/object/object_store.h"
#include "storage/object/store_url.h"
#include "storage/text/stream_settings_text.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

constexpr const char* kBackupHelp = R"(
Backups are incremental. Each contains all records acknowledged before it started, the users and
the stream settings. It never contains the cluster token: keep a separate copy of that. The next
backup resumes an interrupted one.
If a backup is missing records, the first line starts with INCOMPLETE and the exit status is 10.
Exit status 7 indicates corruption. Without URL, 'ls' and 'verify' ask the cluster for its
backup.url. With it, only 'add' needs a running cluster.
If backup.url is set, logd creates a backup every day. Use 'logd restore' to restore one.
With tiered streams, a backup to backup.url lets the nodes offload records. A backup to any other
location is an independent copy, which includes the offloaded records.

The cluster signs each backup. 'ls' and 'verify' trust the cluster of your login or --token-file,
and those of --cluster-key or LOGCTL_CLUSTER_KEY. With --key-file, or the setting backup.key_file,
a backup is also encrypted. Without that key it cannot be restored.

S3 requires AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or an IAM role of the pod, container or
instance. Providers other than Amazon also require AWS_ENDPOINT_URL. Set the variables in the
environment or as NAME=VALUE lines in /etc/lignum/backup.env.

Examples:
  logctl backups add /mnt/backup/lignum       # for example, before an upgrade
  logctl backups ls                           # those in the cluster's backup.url
  logctl backups verify s3://backups/lignum   # on any machine
  (umask 077; logctl backups create-key > backup.key))";

// In these options, `url` is the backup location.
struct BackupCreateOptions {
  std::string url;
  // The file of backup keys. Empty: the backup is not encrypted.
  std::string key_file{};
  // Bytes of records per second; 0: no limit. Empty: the default.
  std::optional<std::uint64_t> rate;
  // Older backups are deleted afterwards. Empty: none.
  std::optional<std::chrono::milliseconds> retention;
  ListFormat format = ListFormat::kTable;
  // Lost records of tiered streams become gaps, after a confirmation unless `yes` is set.
  bool accept_loss = false;
  bool claim = false;
  bool yes = false;
};

// The keys for reading backups, in addition to the cluster key of the login or token.
struct BackupReadKeys {
  // Public keys of trusted clusters.
  std::vector<std::string> clusters;
  // The file of backup keys; may be empty.
  std::string key_file;
};

// The options of `backups ls` and `backups verify`.
struct BackupReadOptions {
  std::string url;
  BackupReadKeys keys{};
  ListFormat format = ListFormat::kTable;
};

struct BackupDeleteOptions {
  std::string url;
  std::string cluster;
  bool yes = false;
  bool including_tier = false;
  // Delete a tier although it was written recently.
  bool now = false;
};

namespace json = boost::json;

Result<void> check_interrupted(const std::atomic<bool>& interrupted) {
  if (interrupted) return fail(Errc::kCancelled, "interrupted");
  return {};
}

// Returns a meter that updates continuously on a terminal, and prints one line per minute
// otherwise.
net::ProgressMeter meter_on(Terminal& terminal, std::string activity) {
  if (terminal.status_is_tty()) {
    return {std::move(activity), net::ProgressMeter::kOnTerminal,
            [&terminal](const std::string& text) { terminal.progress(text); }};
  }
  return {std::move(activity), net::ProgressMeter::kInFile,
          [&terminal](const std::string& text) { terminal.status(text); }};
}

std::unexpected<Error> no_backup(const std::string& url) {
  return fail(Errc::kNotFound, fmt::format("there is no backup in {}", url));
}

// Opens a store to read the backups in it, also those that were deleted or overwritten.
Result<std::unique_ptr<storage::ObjectStore>> open_for_reading(
    Terminal& terminal, const std::string& url, const std::atomic<bool>& interrupted) {
  TRY_ASSIGN(store, storage::open_store(url, interrupted));
  const auto included = store->include_old_versions();
  if (!included) terminal.status("warning: " + included.error().message());
  return store;
}

// Collects the keys of the flags, and the cluster keys of the login or token.
Result<net::BackupKeys> keys_for_reading(const GlobalOptions& global, const BackupReadKeys& given) {
  // The global --cluster-key, or else LOGCTL_CLUSTER_KEY, may list several keys.
  std::vector<std::string> clusters = given.clusters;
  const std::string global_keys = global.access_flags.cluster_key.value_or("");
  for (const auto key : std::views::split(global_keys, ',')) {
    clusters.emplace_back(key.begin(), key.end());
  }
  if (!std::ranges::all_of(clusters, net::is_public_key)) {
    return fail(Errc::kInvalidArgument,
                "--cluster-key and LOGCTL_CLUSTER_KEY need a cluster's public key: the 43 "
                "characters after the last '/' of a connection string");
  }
  TRY_ASSIGN(encryption, net::read_backup_keys(given.key_file));
  net::BackupKeys keys{.clusters = std::move(clusters), .encryption = std::move(encryption)};
  const ClusterAccess& access = global.access;
  if (access.login)
    std::ranges::copy(access.login->cluster_keys, std::back_inserter(keys.clusters));
  if (!access.token.empty()) {
    TRY_ASSIGN(cluster, net::ClusterKeys::derive(access.token));
    keys.clusters.push_back(cluster->public_key());
  }
  return keys;
}

json::object to_json(const std::string& name, const schema::BackupRecord& backup) {
  return {
      {"cluster", net::cluster_name(backup.cluster_id())},
      {"name", name},
      {"time", rfc3339(wall_time(backup.cutoff_us()), Zone::kUtc)},
      {"stream_count", backup.streams()},
      {"records", backup.records()},
      {"bytes", backup.bytes()},
      {"complete", net::is_complete(backup)},
      {"missing", net::is_complete(backup) ? json::value() : json::value(net::missing_in(backup))},
      {"cluster_key", backup.cluster_key()},
      {"key_id", backup.key_id().empty() ? json::value() : json::value(backup.key_id())},
      {"other_key_ids", json::array(backup.other_key_ids().begin(), backup.other_key_ids().end())},
      {"tier", backup.published()},
      {"locked_until",
       backup.locked_until_us() == 0
           ? json::value()
           : json::value(rfc3339(wall_time(backup.locked_until_us()), Zone::kUtc))}};
}

void print_outcome(Terminal& terminal, const GlobalOptions& global, ListFormat format,
                   const net::BackupResult& outcome) {
  const schema::BackupRecord& backup = outcome.backup;
  if (format == ListFormat::kJson) {
    json::object line = to_json(outcome.name, backup);
    line["copied_records"] = outcome.copied.records_done;
    line["copied_bytes"] = outcome.copied.bytes_done;
    line["warnings"] = json::array(outcome.warnings.begin(), outcome.warnings.end());
    return terminal.data(json::serialize(line) + "\n");
  }
  if (!outcome.complete()) {
    terminal.data(fmt::format("INCOMPLETE: {}\n", net::missing_in(backup)));
    // This line must precede the warnings.
    terminal.flush();
  }
  for (const std::string& remark : outcome.warnings) terminal.status("warning: " + remark);
  terminal.data(fmt::format("backup of {}: {} record{}, {} (copied now: {})\n",
                            rfc3339(wall_time(backup.cutoff_us()), global.zone),
                            grouped(backup.records()), backup.records() == 1 ? "" : "s",
                            human_bytes(backup.bytes()), human_bytes(outcome.copied.bytes_done)));
}

// Estimates the restore time on this machine by reading, verifying and decompressing bundles of one
// backup for about half a second. The speed of the target disk is assumed.
class RestoreSpeed {
 public:
  RestoreSpeed(net::BackupRepository& repository, const schema::BackupRecord& backup) {
    for (const schema::GroupBackup& group : backup.groups()) {
      if (!group.has_list() || seconds_ >= kSampleSeconds) continue;
      const auto list = repository.list(group);
      if (list)
        sample(repository, GroupId(group.group()),
               {list->bundles().begin(), list->bundles().end()});
    }
  }

  [[nodiscard]] std::chrono::seconds time_for(const schema::BackupRecord& backup) const {
    const double per_byte = (bytes_ > 0 ? seconds_ / bytes_ : 0) + 1 / kDiskBytesPerSecond;
    return std::chrono::seconds(
        1 + static_cast<std::int64_t>(per_byte * static_cast<double>(backup.bytes())));
  }

 private:
  static constexpr double kSampleSeconds = 0.5;
  static constexpr double kDiskBytesPerSecond = 300e6;

  void sample(net::BackupRepository& repository, GroupId group,
              std::vector<schema::BundleRecord> bundles) {
    // Samples the largest bundles first, because they hold most of the bytes.
    std::ranges::sort(bundles, std::greater(), [](const auto& it) { return it.object().bytes(); });
    for (const schema::BundleRecord& bundle : bundles) {
      if (!bundle.has_object() || seconds_ >= kSampleSeconds) return;
      if (net::is_sublist(bundle)) {
        if (auto inner = repository.bundles_of(group, bundle))
          sample(repository, group, *std::move(inner));
        continue;
      }
      const auto start = std::chrono::steady_clock::now();
      if (!repository.bundle(group, bundle)) return;
      seconds_ += std::chrono::duration<double>(std::chrono::steady_clock::now() - start).count();
      for (const schema::BundleShard& shard : bundle.shards())
        bytes_ += static_cast<double>(shard.bytes());
    }
  }

  double seconds_ = 0;
  double bytes_ = 0;
};

// The backups of all clusters, as rows and as lines of JSON.
struct Listing {
  Table table{{"TIME", "STREAMS", "RECORDS", "SIZE", "RESTORE", "CLUSTER", "STATE"}};
  std::string lines;
  // Why the newest backup of a cluster is not complete.
  std::string warnings;
  // The directories of the clusters that a restored one has succeeded.
  std::set<std::string> replaced;
  bool corrupt = false;
};

std::string backup_state(const storage::StoredObject& file, const schema::BackupRecord& backup) {
  const std::string missing = net::missing_in(backup);
  return (file.deleted ? "deleted, but its versions are " : "") +
         (missing.empty() ? "complete" : "INCOMPLETE: " + missing) +
         (backup.key_id().empty() ? "" : ", encrypted with key " + backup.key_id()) +
         (backup.other_key_ids().empty()
              ? ""
              : fmt::format(" and {}", fmt::join(backup.other_key_ids(), " and "))) +
         (backup.published() ? ", holds the tier" : "");
}

// Lists a directory without backups, if it holds a tier: that of a restore, or of an interrupted
// deletion.
Result<void> list_bare_tier(net::BackupRepository& repository, Listing& listing) {
  TRY_ASSIGN(has_tier, repository.has_tier_marker());
  if (!has_tier) return {};
  listing.table.add({"-", "-", "-", "-", "-", repository.cluster(), "a tier without a backup"});
  const json::object line{{"cluster", repository.cluster()}, {"name", nullptr}, {"tier", true}};
  listing.lines += json::serialize(line) + "\n";
  return {};
}

// Lists a backup that cannot be verified with the given keys. Its objects are not read.
void list_unverified(const net::BackupRepository& repository, const std::string& name,
                     const schema::BackupRecord& backup, Zone zone, Listing& listing) {
  const std::string why = repository.keys().check(backup).error().message();
  listing.table.add({rfc3339(wall_time(backup.cutoff_us()), zone), grouped(backup.streams()),
                     grouped(backup.records()), human_bytes(backup.bytes()), "-",
                     repository.cluster(), "UNVERIFIED: " + visible(why)});
  json::object line = to_json(name, backup);
  line["authenticated"] = false;
  line["unverified"] = json::array(1, json::value(why));
  listing.lines += json::serialize(line) + "\n";
}

// Lists a backup that a newer version has written.
void list_unsupported(const net::BackupRepository& repository, const std::string& name,
                      const std::string& why, Listing& listing) {
  listing.table.add({name.substr(0, name.find('-')), "-", "-", "-", "-", repository.cluster(),
                     "UNSUPPORTED: " + visible(why)});
  const json::object line{{"cluster", repository.cluster()},
                          {"name", name},
                          {"unsupported", json::array(1, json::value(why))}};
  listing.lines += json::serialize(line) + "\n";
}

Result<void> list_corrupt(net::BackupRepository& repository, const std::string& name,
                          const storage::StoredObject& file, const std::string& why,
                          Listing& listing) {
  if (!file.deleted) {
    // A backup that has expired since the listing began is not corrupt.
    TRY_ASSIGN(remaining, repository.objects(net::BackupRepository::Part::kBackups));
    if (!remaining.contains(name)) return {};
  }
  // The versions of an expired backup disappear one by one.
  listing.corrupt = listing.corrupt || !file.deleted;
  listing.table.add({name.substr(0, name.find('-')), "-", "-", "-", "-", repository.cluster(),
                     (file.deleted ? "deleted: " : "corrupt: ") + why});
  const json::object line{{"cluster", repository.cluster()},
                          {"name", name},
                          {"corruption", json::array(1, json::value(why))},
                          {"deleted", file.deleted}};
  listing.lines += json::serialize(line) + "\n";
  return {};
}

// Returns the clusters that have shown no sign of life since a successor's first backup. The
// original keeps running beside the successor of a drill, so the ids alone prove nothing. The
// listing reports the errors.
std::set<std::string> replaced_clusters(storage::ObjectStore& store,
                                        const std::vector<std::string>& clusters) {
  std::map<std::string, WallTime> first_backups;
  std::map<std::string, WallTime> last_backups;
  for (const std::string& cluster : clusters) {
    net::BackupRepository repository(store, cluster);
    const auto ages = net::read_ages(repository);
    const auto names = repository.backups();
    if (!ages || !names || names->empty()) continue;
    const std::optional<WallTime> newest = ages->newest;
    const std::optional<WallTime> complete = ages->complete;
    if (!newest) continue;
    last_backups[cluster] =
        std::max(newest, repository.tier_marker_time().value_or(newest)).value_or(*newest);
    // The original must not be deleted until its successor can be restored.
    if (!complete) continue;
    const auto oldest = repository.backup(names->back());
    first_backups[cluster] = oldest ? net::backup_start_time(*oldest) : *complete;
  }
  std::set<std::string> replaced;
  for (const auto& [original, last] : last_backups) {
    for (const auto& [successor, first] : first_backups) {
      if (last <= first && net::replaces(net::cluster_id(successor), net::cluster_id(original)))
        replaced.insert(original);
    }
  }
  return replaced;
}

void warn_if_incomplete(const net::BackupRepository& repository, const schema::BackupRecord& newest,
                        Listing& listing) {
  if (net::is_complete(newest)) return;
  listing.warnings += fmt::format("INCOMPLETE: the newest backup of cluster {} lacks records\n",
                                  repository.cluster());
}

std::string cluster_label(const net::BackupRepository& repository, bool replaced) {
  return repository.cluster() + (replaced ? " (replaced)" : "");
}

Result<void> list_cluster(net::BackupRepository& repository, Zone zone, Listing& listing) {
  TRY_ASSIGN(files, repository.objects(net::BackupRepository::Part::kBackups));
  if (files.empty()) return list_bare_tier(repository, listing);
  std::optional<RestoreSpeed> speed;
  net::PresenceCheck presence(repository);
  for (const auto& [name, file] : files | std::views::reverse) {
    const auto backup = repository.backup(name);
    if (!backup && net::is_from_newer_version(backup.error())) {
      list_unsupported(repository, name, backup.error().message(), listing);
      continue;
    }
    if (backup && !repository.keys().check(*backup)) {
      list_unverified(repository, name, *backup, zone, listing);
      continue;
    }
    const Result<void> present = backup ? presence.check(*backup) : std::unexpected(backup.error());
    if (!present) {
      if (!net::is_corruption(present.error())) return present;
      TRY(list_corrupt(repository, name, file, present.error().message(), listing));
      continue;
    }
    if (!speed) speed.emplace(repository, *backup);
    const std::chrono::seconds time = speed->time_for(*backup);
    if (name == files.rbegin()->first) warn_if_incomplete(repository, *backup, listing);
    const bool replaced = listing.replaced.contains(repository.cluster());
    listing.table.add({rfc3339(wall_time(backup->cutoff_us()), zone), grouped(backup->streams()),
                       grouped(backup->records()), human_bytes(backup->bytes()),
                       "~" + human_duration(time), cluster_label(repository, replaced),
                       backup_state(file, *backup)});
    json::object line = to_json(name, *backup);
    line["restore_estimate_ms"] = std::chrono::milliseconds(time).count();
    line["authenticated"] = !repository.keys().empty();
    line["replaced"] = replaced;
    line["deleted"] = file.deleted;
    listing.lines += json::serialize(line) + "\n";
  }
  return {};
}

void print_check(Terminal& terminal, ListFormat format, const net::BackupVerification& found,
                 const net::BackupKeys& keys) {
  if (format == ListFormat::kJson) {
    const json::object line{
        {"backups", found.backups},
        {"objects", found.objects},
        {"bytes", found.bytes},
        {"authenticated", !keys.empty() && found.unverified.empty() && found.unsupported.empty()},
        {"corruption", json::array(found.corruption.begin(), found.corruption.end())},
        {"damaged", json::array(found.damaged.begin(), found.damaged.end())},
        {"unverified", json::array(found.unverified.begin(), found.unverified.end())},
        {"unsupported", json::array(found.unsupported.begin(), found.unsupported.end())},
        {"incomplete", json::array(found.incomplete.begin(), found.incomplete.end())}};
    return terminal.data(json::serialize(line) + "\n");
  }
  for (const std::string& corruption : found.corruption)
    terminal.data("CORRUPT: " + visible(corruption) + "\n");
  for (const std::string& why : found.unverified)
    terminal.data("UNVERIFIED: " + visible(why) + "\n");
  for (const std::string& why : found.unsupported)
    terminal.data("UNSUPPORTED: " + visible(why) + "\n");
  for (const std::string& lack : found.incomplete)
    terminal.data("INCOMPLETE: " + visible(lack) + "\n");
  terminal.data(fmt::format(
      "{} of {} backups can be restored ({} read)\n",
      found.backups - found.corruption.size() - found.unverified.size() - found.unsupported.size(),
      found.backups, human_bytes(found.bytes)));
}

void expire_and_report(Terminal& terminal, net::BackupRepository& repository,
                       const net::BackupResult& newest, Duration keep) {
  const auto expired = net::expire_backups(repository, newest.name, keep, newest.listed_before);
  const std::string error = expired ? expired->error : expired.error().message();
  if (!error.empty()) terminal.error("could not delete old backups: " + error);
  if (!expired) return;
  if (expired->longer) {
    terminal.status(fmt::format(
        "warning: keeping backups longer than --retention, because {}; lower that setting, or "
        "delete the file {}/retention/{} if that node is gone or no longer backs up there",
        expired->longer->text(), repository.cluster(), expired->longer->node.value()));
  }
  if (!expired->held.empty()) terminal.status("warning: " + expired->held);
  if (!net::describe(*expired).empty()) terminal.status(net::describe(*expired));
}

// Returns kUnhealthy if the backup is missing records. Opens its own connection with
// `global.access`.
Result<ExitCode> run_backup_create(Terminal& terminal, const GlobalOptions& global,
                                   const BackupCreateOptions& options,
                                   const std::atomic<bool>& interrupted) {
  TRY_ASSIGN(store, storage::open_store(options.url, interrupted));
  TRY_ASSIGN(keys, net::read_backup_keys(options.key_file));
  ClientOptions access = global.access.client();
  access.name = "logctl backups";
  access.connect_timeout = global.timeout;
  access.request_timeout = global.timeout;
  net::ProgressMeter meter = meter_on(terminal, "copied");
  net::BackupRunOptions run{.cluster = std::move(access),
                            .rate = options.rate.value_or(net::kBackupRate),
                            .meter = meter,
                            .stop = interrupted,
                            .keys = keys,
                            .pause_holder = crc32c(to_bytes(options.url))};
  run.claims = options.claim;
  if (options.claim && !options.yes) {
    TRY(confirm(terminal,
                "This stops the backups of every other copy of the cluster, and lets the records "
                "that only they know expire with their backups",
                "claim"));
  }
  if (options.accept_loss) run.accepted_losses.emplace();
  auto outcome = net::run_live_backup(run, *store);
  // The first backup only finds the losses, so the second accepts none that were not shown.
  if (options.accept_loss && outcome && !outcome->losses.empty()) {
    for (const auto& [loss, cause] : outcome->losses)
      terminal.status(fmt::format("lost: {}: {}", loss, cause));
    if (!options.yes)
      TRY(confirm(terminal, "This gives up these records, even if their objects return", "accept"));
    run.accepted_losses = outcome->losses;
    outcome = net::run_live_backup(run, *store);
  }
  if (!outcome && interrupted) {
    terminal.status("interrupted; the next 'logctl backups add' continues");
    return ExitCode::kInterrupted;
  }
  TRY(outcome);
  print_outcome(terminal, global, options.format, *outcome);
  if (!outcome->complete()) return ExitCode::kUnhealthy;
  if (!options.retention) return ExitCode::kOk;
  terminal.flush();
  net::BackupRepository repository(*store, net::cluster_name(outcome->backup.cluster_id()),
                                   {.encryption = keys});
  // The exit status is about the new backup.
  expire_and_report(terminal, repository, *outcome, *options.retention);
  return ExitCode::kOk;
}

// `ls` and `verify` need no cluster. They return kNotFound if there is no backup, and kLocal if one
// is corrupt; `verify` also returns kLocal if one cannot be authenticated or decrypted, or is from
// a newer version. They trust the cluster keys of the login or token in `global.access`.
Result<ExitCode> run_backup_list(Terminal& terminal, const GlobalOptions& global,
                                 const BackupReadOptions& options,
                                 const std::atomic<bool>& interrupted) {
  TRY_ASSIGN(keys, keys_for_reading(global, options.keys));
  TRY_ASSIGN(store, open_for_reading(terminal, options.url, interrupted));
  TRY_ASSIGN(clusters, net::BackupRepository::clusters(*store));
  Listing listing;
  listing.replaced = replaced_clusters(*store, clusters);
  for (const std::string& cluster : clusters) {
    net::BackupRepository repository(*store, cluster, keys);
    TRY(list_cluster(repository, global.zone, listing));
  }
  if (listing.lines.empty()) return no_backup(options.url);
  terminal.data(options.format == ListFormat::kJson ? listing.lines
                                                    : listing.warnings + listing.table.text());
  return listing.corrupt ? ExitCode::kLocal : ExitCode::kOk;
}

Result<ExitCode> run_backup_verify(Terminal& terminal, const GlobalOptions& global,
                                   const BackupReadOptions& options,
                                   const std::atomic<bool>& interrupted) {
  TRY_ASSIGN(keys, keys_for_reading(global, options.keys));
  TRY_ASSIGN(store, open_for_reading(terminal, options.url, interrupted));
  net::ProgressMeter meter = meter_on(terminal, "read");
  std::size_t shown = 0;
  const auto progress = [&](const net::BackupVerification& so_far) {
    // Reading a tier can take days, and may be cut short, so damage is printed at once.
    while (options.format != ListFormat::kJson && shown < so_far.damaged.size()) {
      terminal.data("DAMAGED: " + visible(so_far.damaged[shown++]) + "\n");
      terminal.flush();
    }
    meter.update(so_far.bytes,
                 static_cast<double>(so_far.bytes) /
                     static_cast<double>(std::max<std::uint64_t>(so_far.bytes_stored, 1)));
    return check_interrupted(interrupted);
  };
  const auto found = net::verify_backups(*store, progress, keys);
  if (!found && interrupted) return ExitCode::kInterrupted;
  TRY(found);
  if (found->backups == 0 && found->damaged.empty()) return no_backup(options.url);
  print_check(terminal, options.format, *found, keys);
  terminal.flush();
  if (keys.empty()) {
    terminal.status(
        "warning: the backups are not authenticated, so a forged one would pass; log in, or add "
        "--token-file or --cluster-key");
  }
  if (!found->unverified.empty()) {
    terminal.status(
        "encrypted backups need --key-file. Those of another cluster or an earlier token need "
        "--cluster-key with the key from your own records; any other backup may be forged");
  }
  if (!found->damaged.empty()) {
    terminal.status(
        "a damaged file may be the only copy of offloaded records: put an intact copy in its "
        "place, or retrieve it if it is archived. Otherwise move it elsewhere and create a new "
        "backup, which rebuilds what it can and lists the records that are lost");
  } else if (!found->corruption.empty()) {
    terminal.status(
        "if a file may be forged, keep a copy as evidence. Delete the corrupt files, except "
        "archived ones, and create a new backup; it copies the records again if the cluster still "
        "has them");
  }
  if (!found->corruption.empty() || !found->damaged.empty() || !found->unverified.empty() ||
      !found->unsupported.empty()) {
    return ExitCode::kLocal;
  }
  return found->incomplete.empty() ? ExitCode::kOk : ExitCode::kUnhealthy;
}

ExitCode run_backup_create_key(Terminal& terminal) {
  terminal.data(net::generate_backup_key());
  terminal.flush();
  terminal.status(
      "keep a copy of this key away from the nodes and the backups: without it, the backups that "
      "it encrypts cannot be restored");
  return ExitCode::kOk;
}

Result<ExitCode> run_backup_delete(Terminal& terminal, const BackupDeleteOptions& options,
                                   const std::atomic<bool>& interrupted) {
  TRY_ASSIGN(store, storage::open_store(options.url, interrupted));
  TRY_ASSIGN(clusters, net::BackupRepository::clusters(*store));
  if (std::ranges::find(clusters, options.cluster) == clusters.end()) {
    return fail(Errc::kNotFound,
                fmt::format("{} has no backup of a cluster '{}'; 'logctl backups ls' shows the ids",
                            options.url, options.cluster));
  }
  net::BackupRepository repository(*store, options.cluster);
  if (options.including_tier && !options.now) {
    TRY_ASSIGN(now, store->now());
    TRY(net::check_tier_unused(repository, now));
  }
  if (!options.yes) {
    TRY(net::check_removable(repository, options.including_tier));
    TRY_ASSIGN(names, repository.backups());
    TRY(confirm(
        terminal,
        fmt::format("This deletes all {} backups of cluster {}{}", names.size(), options.cluster,
                    options.including_tier ? ", and its offloaded records" : ""),
        options.cluster));
  }
  net::ProgressMeter meter = meter_on(terminal, "deleted");
  const auto progress = [&](const net::Expired& so_far, double part) {
    meter.update(so_far.bytes, part);
    return check_interrupted(interrupted);
  };
  TRY_ASSIGN(removed, net::remove_backups(repository, progress, options.including_tier));
  terminal.status(fmt::format("deleted {} ({})", with_count(removed.backups, "backup"),
                              human_bytes(removed.bytes)));
  return ExitCode::kOk;
}

// Returns the setting backup.url of the connected node, or else of any other node.
Result<std::string> cluster_backup_url(Session& session) {
  TRY_ASSIGN(own, session.client.stat());
  if (own.backup) return own.backup->to;
  TRY_ASSIGN(members, session.client.members());
  const auto nodes = query_all_nodes(members, own.cluster_id, session.global.access.client());
  if (const NodeBackupStat* const backup = newest_backup(nodes)) return backup->to;
  return fail(Errc::kInvalidArgument,
              "no responding node has the setting backup.url; specify the backup location");
}

// Returns an action that loads the credentials and calls `run`. It connects only if it has to ask
// for the location, which is if `options.url` is empty.
template <class Options>
Action with_access(Outcome (*run)(Terminal&, const GlobalOptions&, const Options&,
                                  const std::atomic<bool>&),
                   Options options) {
  return [run, options = std::move(options)](Runtime& runtime) -> Outcome {
    Options located = options;
    const auto locate = [&located](Session& session) -> Outcome {
      TRY_ASSIGN(url, cluster_backup_url(session));
      session.terminal.status("reading the cluster's backup.url from this machine: " +
                              visible(url));
      located.url = std::move(url);
      return ExitCode::kOk;
    };
    if (options.url.empty()) {
      TRY(run_with_client(runtime, locate));
    } else {
      TRY(load_access(runtime));
    }
    return run(runtime.terminal, runtime.global, located, runtime.interrupted);
  };
}

class BackupCommand final : public Command {
 public:
  void declare(CLI::App& app) override;
  Result<Action> prepare(const CLI::App& parsed, WallTime now) const override;

 private:
  std::string url_;
  std::string output_ = "table";
  std::optional<std::string> rate_;
  std::optional<std::string> retention_;
  BackupReadKeys keys_;
  std::string cluster_;
  bool accept_loss_ = false;
  bool claim_ = false;
  bool yes_ = false;
  bool including_tier_ = false;
  bool now_ = false;
};

void BackupCommand::declare(CLI::App& app) {
  CLI::App* backup = app.add_subcommand("backups", "Add, list, verify and remove cluster backups");
  backup->require_subcommand(1);
  backup->footer(kBackupHelp);
  const auto add_command = [&](const char* name, const char* help) {
    CLI::App* activity = backup->add_subcommand(name, help);
    activity->add_option("URL", url_, "Backup location: an existing directory, or s3://BUCKET/PATH")
        ->required()
        // An unset shell variable must not select the cluster's location.
        ->check([](const std::string& url) { return url.empty() ? "it is empty" : ""; });
    return activity;
  };
  CLI::App* create = add_command("add", "Create an incremental backup");
  create->add_option("--rate", rate_, "Maximum read rate, or 'unlimited' [20MiB/s]");
  create->add_option("--retention", retention_,
                     "Afterwards, delete backups older than this and the nodes' retention");
  create->add_flag("--accept-loss", accept_loss_,
                   "List the offloaded records that are lost, and give them up");
  create->add_flag("--claim", claim_, "Take the tier over after a clone, a rollback or a recovery");
  for (CLI::App* activity :
       {create, add_command("ls", "List backups with their time, size and state"),
        add_command("verify", "Read every backup and check that it can be restored")}) {
    activity->add_option("-o,--output", output_, "table or json [table]");
    activity
        ->add_option("--key-file", keys_.key_file, "File with backup keys; the first one encrypts")
        // An unset shell variable must not turn encryption off.
        ->check([](const std::string& path) { return path.empty() ? "it is empty" : ""; });
    // `add` has no default. A directory of the nodes may be a different one on this machine, and
    // the backup would lack the encryption of their backup.key_file.
    if (activity == create) continue;
    CLI::Option* const url = activity->get_option("URL")->required(false);
    url->description(url->get_description() + " [the cluster's backup.url]");
    activity
        ->add_option("--cluster-key", keys_.clusters,
                     "Also trust backups that this public key signed; may be repeated")
        ->allow_extra_args(false);
  }
  backup->add_subcommand("create-key", "Print a new key for encrypting backups");
  CLI::App* remove = add_command("rm", "Delete all backups of one cluster");
  CLI::Option* const tier = remove->add_flag("--including-tier", including_tier_,
                                             "Also delete the only copy of its offloaded records");
  remove->add_flag("--now", now_, "Delete them even if the cluster has written within three days")
      ->needs(tier);
  remove->add_option("CLUSTER", cluster_, "The cluster ID, as shown by 'logctl backups ls'")
      ->required();
  for (CLI::App* activity : {create, remove})
    activity->add_flag("-y,--yes", yes_, "Do not ask for confirmation");
}

Result<Action> BackupCommand::prepare(const CLI::App& parsed, WallTime /*now*/) const {
  TRY_ASSIGN(format, parse_list_format(output_));
  const std::string& name = parsed.get_subcommands().front()->get_name();
  const BackupReadOptions read{.url = url_, .keys = keys_, .format = format};
  if (name == "ls") return with_access(run_backup_list, read);
  if (name == "verify") return with_access(run_backup_verify, read);
  if (name == "create-key") {
    return [](Runtime& runtime) -> Outcome { return run_backup_create_key(runtime.terminal); };
  }
  if (name == "rm") {
    const BackupDeleteOptions options{.url = url_,
                                      .cluster = cluster_,
                                      .yes = yes_,
                                      .including_tier = including_tier_,
                                      .now = now_};
    return [options](Runtime& runtime) {
      return run_backup_delete(runtime.terminal, options, runtime.interrupted);
    };
  }
  TRY_ASSIGN(bytes, rate_flag("--rate", rate_));
  BackupCreateOptions options{.url = url_,
                              .key_file = keys_.key_file,
                              .rate = bytes,
                              .retention = {},
                              .format = format,
                              .accept_loss = accept_loss_,
                              .claim = claim_,
                              .yes = yes_};
  if (retention_) {
    TRY_ASSIGN(age_ms, flag_value("--retention", parse_retention(*retention_)));
    const std::chrono::milliseconds age(age_ms);
    options.retention = age_ms < 0 || age > net::kKeepForever ? net::kKeepForever : age;
  }
  return with_access(run_backup_create, options);
}

}  // namespace

std::unique_ptr<Command> make_backup_command() { return std::make_unique<BackupCommand>(); }

}  // namespace lignum::cli
