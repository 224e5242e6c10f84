#include "server/backup/backup_schedule.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <future>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "net/backup/backup_crypto.h"
#include "net/backup/backup_job.h"
#include "net/backup/backup_retention.h"
#include "net/backup/encryption_key_file.h"
#include "net/backup/repository.h"
#include "net/backup/runner.h"
#include "net/client/client.h"
#include "net/proto/cluster.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/process/logging.h"
#include "server/process/work_pool.h"
#include "server/service/dispatch.h"
#include "server/service/internal_client.h"
#include "server/settings/options.h"
#include "server/state/meta/stream_config.h"
#include "storage/format/feature_level.h"
#include "storage/io/thread_name.h"
#include "storage/object/object_store.h"
#include "storage/object/store_url.h"
#include "storage/text/units.h"

namespace lignum::server {

class BackupSchedule::Worker {
 public:
  Worker(const Settings& settings, std::string cluster, std::size_t workers,
         std::uint64_t memory_bytes, YieldHandlerFactory yield_handler)
      : options_(settings.options),
        retention_is_default_(!settings.sources.contains("backup.retention")),
        rate_is_default_(!settings.sources.contains("backup.rate")),
        cluster_(std::move(cluster)),
        workers_max_(workers),
        memory_bytes_(memory_bytes),
        yield_handler_(std::move(yield_handler)) {}

  struct Node {
    NodeId id;
    bool leads = false;
    // A cluster that has never had a stream needs no backup. Often it is about to be deleted,
    // because its node was meant to join another one.
    bool has_streams = false;
    // Immutable; may be null.
    std::shared_ptr<const net::RoutingTable> table;
    // Options for a client with full access to the cluster.
    ClientOptions client;
    std::string cluster_key;
    FeatureLevel feature_level;
    net::Budget memory;

    [[nodiscard]] bool has_tiered_streams() const {
      return table && std::ranges::any_of(table->streams(),
                                          [](const auto* stream) { return is_tiered(*stream); });
    }
  };

  void run() EXCLUDES(mutex_);
  void stop() EXCLUDES(mutex_);
  // Called after stop(). Returns false if the thread does not exit promptly.
  bool wait_for_end() EXCLUDES(mutex_);
  using Lines = std::vector<std::pair<Severity, std::string>>;
  Lines update(Node node) EXCLUDES(mutex_);
  // Returns the descriptions of the expiries since the last call, for the audit log.
  std::vector<std::string> take_expiries() EXCLUDES(mutex_);
  wire::BackupStatus status() const EXCLUDES(mutex_);
  std::vector<NodeProblem> problems() const EXCLUDES(mutex_);

 private:
  using Clock = std::chrono::steady_clock;
  static constexpr Duration kCheckIntervalMin = 500 * kMillisecond;
  static constexpr Duration kCheckIntervalMax = 5 * kMinute;
  static constexpr Duration kCheckIntervalWhileDue = 30 * kSecond;
  // The backoff after a failure doubles, up to the check interval.
  static constexpr Duration kFirstRetry = 5 * kSecond;

  // Returns the node's state for the next iteration, or nothing if the thread should exit.
  std::optional<Node> wait_until(Clock::time_point time) EXCLUDES(mutex_);
  // Returns the time until a backup is due.
  Result<Duration> turn(const Node& node) EXCLUDES(mutex_);
  Result<Duration> check_backups(storage::ObjectStore& store, const net::BackupKeys& keys)
      EXCLUDES(mutex_);
  // Lists the settings of a tier's bucket that are unsafe or unknown. A lifecycle rule that is
  // unsafe pauses offloading, and is listed as that.
  void check_bucket(storage::ObjectStore& store, const Node& node) EXCLUDES(mutex_);
  // True if the store holds a tier, and this cluster has not published to it for an interval. The
  // store cannot tell that, because its backups may come from a clone of the data directories.
  Result<bool> is_publication_due(storage::ObjectStore& store, const Node& node);
  Result<void> back_up(storage::ObjectStore& store, const Node& node, const net::BackupKeys& keys)
      EXCLUDES(mutex_);
  // Continues the copy of a restored tier. Takes and returns the time until a backup is due.
  Result<Duration> copy_inherited(net::BackupRepository repository, Duration due) EXCLUDES(mutex_);
  // Calls back_up(), at low priority unless a stream is tiered.
  Result<void> back_up_with_priority(storage::ObjectStore& store, const Node& node,
                                     const net::BackupKeys& keys) EXCLUDES(mutex_);
  Duration own_retention() const { return options_.backup_retention.value_or(net::kKeepForever); }
  void expire(net::BackupRepository repository, const Node& node, const net::BackupResult& newest)
      EXCLUDES(mutex_);
  void note_failure(const Error& error) EXCLUDES(mutex_);
  void report(Severity severity, const std::string& text) EXCLUDES(mutex_);

  const Options options_;
  const bool retention_is_default_;
  const bool rate_is_default_;
  const std::string cluster_;
  const std::size_t workers_max_;
  const std::uint64_t memory_bytes_;
  const YieldHandlerFactory yield_handler_;
  // Cancels the current iteration.
  std::atomic<bool> interrupted_ = false;
  std::atomic<bool> tier_inherited_ = false;
  // Accessed only by the worker thread, or by a thread that it waits for.
  Clock::time_point next_expiry_;
  Clock::time_point next_publication_;

  mutable Mutex mutex_;
  ConditionVariable changed_;
  // Empty until the first tick.
  std::optional<Node> node_ GUARDED_BY(mutex_);
  bool woken_ GUARDED_BY(mutex_) = false;
  bool stopping_ GUARDED_BY(mutex_) = false;
  bool ended_ GUARDED_BY(mutex_) = false;
  Lines lines_ GUARDED_BY(mutex_);
  std::vector<std::string> expiries_ GUARDED_BY(mutex_);
  // The reported age keeps growing from this time, even while the store is unreachable.
  Clock::time_point age_from_ GUARDED_BY(mutex_) = Clock::now();
  net::BackupAges ages_ GUARDED_BY(mutex_);
  // The error of the last iteration, and the warnings of the last backup.
  std::string failure_ GUARDED_BY(mutex_);
  std::string warnings_ GUARDED_BY(mutex_);
  // As Expired::held, from the last expiry.
  std::string held_ GUARDED_BY(mutex_);
  WallTime warnings_of_ GUARDED_BY(mutex_);
  std::string progress_ GUARDED_BY(mutex_);
  std::vector<NodeProblem> bucket_problems_ GUARDED_BY(mutex_);
};

void BackupSchedule::Worker::run() {
  const auto handler = yield_handler_();
  const Duration check_interval =
      std::clamp<Duration>(options_.backup_interval / 4, kCheckIntervalMin, kCheckIntervalMax);
  Duration retry = kFirstRetry;
  Clock::time_point next = Clock::now();
  while (const auto node = wait_until(next)) {
    const auto due = turn(*node);
    Duration pause = check_interval;
    if (due) {
      retry = kFirstRetry;
      // If a backup is due, another node is making it, or the cluster has no streams yet.
      pause = std::min(*due > Duration::zero() || (node->leads && node->has_streams)
                           ? *due
                           : kCheckIntervalWhileDue,
                       pause);
      const MutexLock lock(mutex_);
      failure_.clear();
    } else if (due.error().code() != Errc::kCancelled) {
      note_failure(due.error());
      pause = std::min(std::exchange(retry, std::min(2 * retry, kCheckIntervalMax)), pause);
    }
    next = Clock::now() + std::max(pause, kCheckIntervalMin);
  }
  const MutexLock lock(mutex_);
  ended_ = true;
  changed_.notify_all();
}

std::optional<BackupSchedule::Worker::Node> BackupSchedule::Worker::wait_until(
    Clock::time_point time) {
  const MutexLock lock(mutex_);
  while (!stopping_ && !node_) changed_.wait(mutex_);
  while (!stopping_ && !woken_ && changed_.wait_until(mutex_, time)) {
  }
  if (stopping_) return std::nullopt;
  woken_ = false;
  interrupted_ = false;
  return node_;
}

Result<Duration> BackupSchedule::Worker::turn(const Node& node) {
  // Reopened each time, so that new credentials and keys take effect without a restart.
  TRY_ASSIGN(store, storage::open_store(options_.backup_url, interrupted_));
  net::BackupKeys keys{.clusters = {node.cluster_key}};
  TRY_ASSIGN(due, check_backups(*store, keys));
  check_bucket(*store, node);
  TRY_ASSIGN(parent, net::BackupRepository(*store, cluster_).parent());
  tier_inherited_ = parent != nullptr;
  // Read on every node, so that a missing file is reported before that node becomes the leader.
  TRY_ASSIGN(encryption, net::read_backup_keys(options_.backup_key_file));
  keys.encryption = std::move(encryption);
  bool is_needed = node.has_streams;
  {
    const MutexLock lock(mutex_);
    is_needed = is_needed || ages_.newest;
    if (!is_needed) age_from_ = Clock::now();
  }
  if (is_needed && node.feature_level >= kRetentionMarkerLevel) {
    net::BackupRepository repository(*store, cluster_);
    const auto marked = net::record_retention(
        repository, {.node = node.id, .keep = own_retention()}, retention_is_default_);
    if (!marked && !interrupted_) report(Severity::kWarn, marked.error().message());
  }
  if (!node.leads || !is_needed) return due;
  if (due > Duration::zero()) {
    TRY_ASSIGN(must_publish, is_publication_due(*store, node));
    if (!must_publish) return copy_inherited({*store, cluster_, keys}, due);
  }
  const auto made = back_up_with_priority(*store, node, keys);
  {
    const MutexLock lock(mutex_);
    progress_.clear();
  }
  TRY(made);
  // This also follows an incomplete backup, or a group that cannot publish would cause a loop.
  next_publication_ = Clock::now() + options_.backup_interval;
  TRY_ASSIGN(next, check_backups(*store, keys));
  return copy_inherited({*store, cluster_, keys}, next);
}

void BackupSchedule::Worker::check_bucket(storage::ObjectStore& store, const Node& node) {
  using Verdict = storage::StoreCheck::Verdict;
  std::vector<NodeProblem> problems;
  if (node.has_tiered_streams()) {
    const auto versioning = store.check_versioning();
    if (versioning && versioning->verdict == Verdict::kUnsafe) {
      problems.push_back({.code = "tier_unversioned",
                          .text = "it could not recover a deleted object of the tier, because " +
                                  versioning->reason});
    }
    // A store that fails only these requests must still get its backups.
    std::vector<std::string> unknown;
    for (const auto& check : {versioning, store.check_lifecycle(cluster_ + "/")}) {
      if (!check) unknown.push_back(check.error().message());
      if (check && check->verdict == Verdict::kUnknown) unknown.push_back(check->reason);
    }
    if (!unknown.empty()) {
      problems.push_back({.code = "tier_unchecked",
                          .text = "it cannot check the settings of the tier's bucket",
                          .detail = fmt::format("{}", fmt::join(unknown, "; "))});
    }
  }
  if (interrupted_) return;
  const MutexLock lock(mutex_);
  bucket_problems_ = std::move(problems);
}

Result<Duration> BackupSchedule::Worker::copy_inherited(net::BackupRepository repository,
                                                        Duration due) {
  if (!tier_inherited_) return due;
  const Clock::time_point started = Clock::now();
  // The copy must advance even if the backups follow each other without a pause, and however long
  // it takes to find the first object.
  std::once_flag began;
  Clock::time_point end;
  const auto done = net::copy_inherited(repository, [&] {
    std::call_once(
        began, [&] { end = std::max(started + due, Clock::now() + options_.backup_interval / 4); });
    return interrupted_ || Clock::now() > end;
  });
  if (!done)
    return fail(done.error().code(), "cannot copy the restored tier: " + done.error().message());
  tier_inherited_ = !*done;
  if (*done) report(Severity::kInfo, "the tier is copied; the restored backup is no longer needed");
  return due - std::chrono::duration_cast<Duration>(Clock::now() - started);
}

Result<bool> BackupSchedule::Worker::is_publication_due(storage::ObjectStore& store,
                                                        const Node& node) {
  net::BackupRepository repository(store, cluster_);
  TRY_ASSIGN(marked, repository.tier_marker_time());
  if (!marked) return false;
  // This shows `logctl backups` that the cluster is running, however long its interval is.
  TRY_ASSIGN(now, store.now());
  if (*marked + kHour < now) TRY(repository.put_tier_marker());
  if (Clock::now() < next_publication_) return false;
  const auto age = net::read_publication_age(node.client, interrupted_);
  // If one group is unavailable, the others still need their backup.
  if (!age) return !interrupted_;
  next_publication_ = Clock::now() + options_.backup_interval - *age;
  return *age >= options_.backup_interval;
}

Result<Duration> BackupSchedule::Worker::check_backups(storage::ObjectStore& store,
                                                       const net::BackupKeys& keys) {
  net::BackupRepository repository(store, cluster_, keys);
  TRY_ASSIGN(ages, net::read_ages(repository));
  TRY_ASSIGN(now, store.now());
  const MutexLock lock(mutex_);
  if (ages.complete) age_from_ = Clock::now() - std::max(now - *ages.complete, Duration::zero());
  // The warnings concern a backup that is no longer the newest.
  if (ages.newest > warnings_of_) warnings_.clear();
  if (node_ && !node_->leads) held_.clear();
  ages_ = std::move(ages);
  return ages_.due(now, options_.backup_interval) - now;
}

Result<void> BackupSchedule::Worker::back_up_with_priority(storage::ObjectStore& store,
                                                           const Node& node,
                                                           const net::BackupKeys& keys) {
  // Only backups make room for tiered streams, so starving them would in the end stop appends.
  if (node.has_tiered_streams()) return back_up(store, node, keys);
  // This takes another thread, because an unprivileged one cannot raise its priority again.
  const auto at_low_priority = [&] {
    constexpr int kNice = 10;
    lower_thread_priority(kNice);
    const auto handler = yield_handler_();
    return back_up(store, node, keys);
  };
  try {
    return std::async(std::launch::async, at_low_priority).get();
  } catch (const std::system_error& error) {
    return fail(Errc::kOverloaded, fmt::format("cannot start a thread: {}", error.what()));
  }
}

Result<void> BackupSchedule::Worker::back_up(storage::ObjectStore& store, const Node& node,
                                             const net::BackupKeys& keys) {
  const Clock::time_point started = Clock::now();
  Clock::time_point logged = started;
  net::ProgressMeter meter("copied", std::chrono::seconds(1), [&](const std::string& text) {
    if (Clock::now() >= logged + net::ProgressMeter::kInFile) {
      logged = Clock::now();
      report(Severity::kInfo, text);
    }
    const MutexLock lock(mutex_);
    progress_ = text;
  });
  // The disks fill unless a tier keeps up. Each further worker needs its memory from the pool, most
  // of which must remain for the clients.
  const bool tiers = node.has_tiered_streams();
  auto memory = node.memory.try_acquire({.name = "(backup)"}, 0);
  const std::size_t wanted =
      tiers ? std::min({workers_max_, node.table->groups().size(),
                        1 + node.memory.options().units / 3 / net::kBackupWorkerBytes})
            : 1;
  std::size_t workers = 1;
  while (workers < wanted && memory && memory->grow(net::kBackupWorkerBytes)) ++workers;
  // What a backup knows about the stored objects is not charged to the pool. A backup that runs out
  // of memory stays due, and would kill each next leader too, so the warning comes early.
  const std::uint64_t memory_warning_bytes = memory_bytes_ / 8;
  TRY_ASSIGN(outcome, net::run_live_backup(
                          {.cluster = node.client,
                           .rate = tiers && rate_is_default_ ? 0 : options_.backup_rate.value_or(0),
                           .meter = meter,
                           .stop = interrupted_,
                           .keys = keys.encryption,
                           .memory_warning_bytes = memory_warning_bytes,
                           .scheduled = true,
                           .workers = workers,
                           .url = options_.backup_url,
                           .yield_handler = yield_handler_},
                          store));
  if (!outcome.complete())
    report(Severity::kError, "INCOMPLETE: " + net::missing_in(outcome.backup));
  for (const std::string& warning : outcome.warnings) report(Severity::kWarn, warning);
  report(
      Severity::kInfo,
      fmt::format("{} record{}, {} stored in {} (copied now: {} in {})",
                  grouped(outcome.backup.records()), outcome.backup.records() == 1 ? "" : "s",
                  human_bytes(outcome.backup.bytes()), options_.backup_url,
                  human_bytes(outcome.copied.bytes_done),
                  human_duration(std::chrono::ceil<std::chrono::seconds>(Clock::now() - started))));
  {
    const MutexLock lock(mutex_);
    warnings_ = fmt::format("{}", fmt::join(outcome.warnings, "; "));
    warnings_of_ = net::backup_start_time(outcome.backup);
  }
  if (outcome.complete()) expire({store, cluster_, keys}, node, outcome);
  return {};
}

void BackupSchedule::Worker::expire(net::BackupRepository repository, const Node& node,
                                    const net::BackupResult& newest) {
  // Expiry reads the object lists of all backups, so it does not run after each of frequent
  // backups.
  constexpr int kExpiriesPerKeep = 32;
  if (Clock::now() < next_expiry_) return;
  // A removed node cannot change its value, so that only overrides the default.
  const auto is_ignored = [&](NodeId other) {
    return !retention_is_default_ && node.table && node.table->is_former_member(other);
  };
  const auto expired = net::expire_backups(repository, newest.name, own_retention(),
                                           newest.listed_before, is_ignored);
  if (!expired && expired.error().code() == Errc::kCancelled) return;
  next_expiry_ = Clock::now() + std::min(own_retention(), 30 * kDay) / kExpiriesPerKeep;
  const std::string error = expired ? expired->error : expired.error().message();
  if (!error.empty()) report(Severity::kWarn, "cannot delete old backups: " + error);
  if (!expired) return;
  {
    const MutexLock lock(mutex_);
    held_ = expired->held;
  }
  if (expired->longer) {
    report(Severity::kWarn, fmt::format("keeping backups longer than this node would, because {}; "
                                        "set the same value on every node",
                                        expired->longer->text()));
  }
  const Duration keep = expired->longer ? expired->longer->keep : own_retention();
  const std::string deleted = net::describe(*expired);
  if (deleted.empty()) return;
  // Only the orphans of interrupted backups were deleted.
  if (expired->backups == 0) return report(Severity::kInfo, deleted);
  const std::string text = fmt::format(
      "{}: backup.retention ({}) exceeded, and backup {} is complete", deleted,
      exact_retention_period(std::chrono::ceil<std::chrono::milliseconds>(keep)), newest.name);
  report(Severity::kInfo, text);
  const MutexLock lock(mutex_);
  expiries_.push_back(text);
}

std::vector<std::string> BackupSchedule::Worker::take_expiries() {
  const MutexLock lock(mutex_);
  return std::exchange(expiries_, {});
}

void BackupSchedule::Worker::note_failure(const Error& error) {
  const MutexLock lock(mutex_);
  if (std::exchange(failure_, error.message()) == error.message()) return;
  lines_.emplace_back(Severity::kError, "backup: " + error.message());
}

void BackupSchedule::Worker::report(Severity severity, const std::string& text) {
  const MutexLock lock(mutex_);
  lines_.emplace_back(severity, "backup: " + text);
}

BackupSchedule::Worker::Lines BackupSchedule::Worker::update(Node node) {
  const MutexLock lock(mutex_);
  // The next leader continues the backup.
  if (node_ && node_->leads && !node.leads) interrupted_ = true;
  woken_ = woken_ || !node_ || node_->leads != node.leads || node_->has_streams != node.has_streams;
  node_ = std::move(node);
  changed_.notify_all();
  return std::exchange(lines_, {});
}

void BackupSchedule::Worker::stop() {
  const MutexLock lock(mutex_);
  stopping_ = true;
  interrupted_ = true;
  changed_.notify_all();
}

bool BackupSchedule::Worker::wait_for_end() {
  constexpr std::chrono::milliseconds kTimeout{1200};
  const Clock::time_point deadline = Clock::now() + kTimeout;
  const MutexLock lock(mutex_);
  while (!ended_ && changed_.wait_until(mutex_, deadline)) {
  }
  return ended_;
}

wire::BackupStatus BackupSchedule::Worker::status() const {
  wire::BackupStatus status;
  status.set_to(options_.backup_url);
  status.set_every_ms(static_cast<std::uint64_t>(options_.backup_interval.count()));
  const MutexLock lock(mutex_);
  status.set_exists(ages_.complete.has_value());
  const auto age = std::chrono::duration_cast<std::chrono::milliseconds>(Clock::now() - age_from_);
  status.set_age_ms(static_cast<std::uint64_t>(age.count()));
  status.set_missing(ages_.missing);
  status.set_error(failure_.empty() ? warnings_ : failure_);
  if (status.error().empty()) status.set_error(held_);
  status.set_progress(progress_);
  return status;
}

std::vector<NodeProblem> BackupSchedule::Worker::problems() const {
  const MutexLock lock(mutex_);
  std::vector<NodeProblem> problems = bucket_problems_;
  if (tier_inherited_) {
    problems.push_back({.code = "tier_inherited",
                        .text = "it still reads offloaded records from the restored backup"});
  }
  return problems;
}

BackupSchedule::BackupSchedule(const Settings& settings, std::string cluster, std::size_t workers,
                               std::uint64_t memory_bytes, const YieldHandlerFactory& yield_handler)
    : worker_(std::make_shared<Worker>(settings, std::move(cluster), workers, memory_bytes,
                                       yield_handler)),
      thread_([worker = worker_] {
        set_thread_name("backup");
        worker->run();
      }) {}

BackupSchedule::~BackupSchedule() {
  stop();
  if (worker_->wait_for_end()) {
    thread_.join();
  } else {
    thread_.detach();
  }
}

void BackupSchedule::on_tick(const ServiceContext& node, const std::string& endpoint,
                             Logging& logging) {
  const auto table = node.router.table();
  ClientOptions client = InternalClients(node, endpoint).options();
  client.name = "backup";
  const Worker::Lines lines =
      worker_->update({.id = NodeId(node.info.node_id),
                       .leads = node.router.meta_leader() == NodeId(node.info.node_id),
                       .has_streams = table != nullptr && table->has_streams(),
                       .table = table,
                       .client = std::move(client),
                       .cluster_key = node.info.cluster_key(),
                       .feature_level = node.metadata.feature_level(),
                       .memory = node.budgets.memory});
  for (const auto& [severity, text] : lines) logging.write(severity, text);
  for (const std::string& text : worker_->take_expiries()) {
    node.resources.audit({.action = "expire backups", .name = {}, .detail = text});
  }
}

void BackupSchedule::stop() { worker_->stop(); }

wire::BackupStatus BackupSchedule::status() const { return worker_->status(); }

std::vector<NodeProblem> BackupSchedule::problems() const { return worker_->problems(); }

}  // namespace lignum::server
