#include "server/group/data/retention/log_maintenance.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/feature_level.h"
#include "storage/io/background_io.h"
#include "storage/log/log_accounting.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_space.h"
#include "storage/text/units.h"

namespace lignum::server {

void LogMaintenance::on_restored() {
  for (const auto& [key, shard] : deps_.state.shards()) on_command(key);
}

void LogMaintenance::on_command(ShardKey key) {
  const Shard* const shard = deps_.state.find(key);
  if (shard == nullptr) {
    erased_.erase(key);
    return;
  }
  if (shard->compaction) {
    deps_.replica.log_cleaning().set_compacted(key);
    deps_.replica.log_cleaning().set_compacted(net::compacted_log_of(key));
    const auto& copy = shard->compaction->next;
    deps_.replica.log_cleaning().set_temporary(
        net::compacted_log_of(key), copy ? std::optional(copy->stored_at) : std::nullopt);
  }
  if (shard->erased.empty()) return;
  deps_.replica.log_cleaning().set_erased(key, shard->erased);
  if (std::exchange(erased_[key], shard->erased) != shard->erased) {
    unaudited_.insert(net::shard_of(key));
  }
  begin_purge();
}

void LogMaintenance::begin_purge() {
  purging_ = true;
  next_clean_ = MonotonicTime();
}

void LogMaintenance::on_applied(std::size_t bytes) {
  // A burst could fill a small disk with plain segments before the next tick.
  constexpr std::size_t kPollBytes = std::size_t{8} << 20;
  applied_bytes_ += bytes;
  if (applied_bytes_ >= kPollBytes) run_next();
}

void LogMaintenance::on_deleted() {
  last_trim_ = deps_.replica.applied().index;
  if (!deps_.interval || deletions_due_) return;
  deletions_due_ = deps_.env.now().monotonic + *deps_.interval;
}

void LogMaintenance::on_starts_known() {
  // The records may have been deleted long before this start.
  if (!std::exchange(starts_known_, true) && deletions_due_) deletions_due_ = MonotonicTime();
}

void LogMaintenance::on_tick(const Now& now) {
  if (!active() || now.monotonic < next_step_) return;
  next_step_ = now.monotonic + kStep;
  deps_.replica.seal_stale_segment(now.wall);
  if (deletions_due_ && *deletions_due_ <= now.monotonic) {
    deletions_due_.reset();
    deps_.replica.log_cleaning().purge_dead();
    begin_purge();
  }
  if (purging_) continue_purge(now.monotonic);
  audit_purge(now.monotonic);
  reclaim_space(now.monotonic);
  save_summaries(now.monotonic);
  watch_backlog(now.monotonic);
  if (std::exchange(unpublished_, false)) publish();
  run_next();
}

void LogMaintenance::stop() {
  stopped_ = true;
  if (job_ != nullptr) std::exchange(job_, nullptr)->cancel();
}

// ---------------------------------------------------------------- idle jobs

void LogMaintenance::run_next() {
  applied_bytes_ = 0;
  if (!active()) return;
  Replica& replica = deps_.replica;
  if (replica.log_cleaning().has_rewrite_to_install()) replica.clean();
  if (job_ != nullptr) return;
  job_ = replica.log_cleaning().take_idle(replica.applied().index, deps_.env.now().monotonic);
  if (job_ == nullptr) return;
  deps_.env.run(
      Pool::kIdle,
      [job = job_] {
        const storage::BackgroundIo background;
        return job->run();
      },
      lifetime_.guard([this](const Result<void>& outcome) {
        if (stopped_) return;
        if (!outcome) return complete(outcome);
        publish();
      }));
}

// A repair or a new instance of the log begins on this pool, and so only after the job has ended.
void LogMaintenance::publish() {
  auto started = std::make_shared<bool>(false);
  deps_.env.run(
      Pool::kBackground,
      [job = job_, started] {
        *started = true;
        return job->publish();
      },
      lifetime_.guard([this, started](const Result<void>& outcome) {
        if (stopped_) return;
        unpublished_ = !*started;
        if (*started) complete(outcome);
      }));
}

void LogMaintenance::complete(const Result<void>& outcome) {
  const MonotonicTime now = deps_.env.now().monotonic;
  const auto reported =
      deps_.replica.log_cleaning().complete_idle(*std::exchange(job_, nullptr), outcome, now);
  if (!reported && now >= next_report_) {
    next_report_ = now + kReportInterval;
    last_error_ = reported.error().message();
    deps_.env.report(
        Severity::kWarn,
        fmt::format("group {}: cannot compress, index or rewrite a segment; retrying later: {}",
                    deps_.replica.group().value(), last_error_));
  }
  run_next();
}

void LogMaintenance::watch_backlog(MonotonicTime now) {
  // LogAccounting::usage() visits every batch of the active segment.
  constexpr Duration kCheckInterval = 10 * kSecond;
  if (now < next_backlog_check_) return;
  next_backlog_check_ = now + kCheckInterval;
  const storage::LogUsage usage = deps_.replica.log_accounting().usage();
  // After an upgrade, all segments may wait for a new search index, although none of them is plain.
  const bool is_long = usage.waiting_segments > kBehindSegments && usage.accounts.backlog > 0;
  backlog_since_ = is_long ? std::optional(backlog_since_.value_or(now)) : std::nullopt;
  behind_ = backlog_since_ && now >= *backlog_since_ + kBehindAfter;
}

std::string_view LogMaintenance::last_error(MonotonicTime now) const {
  return now < next_report_ + kHour ? last_error_ : std::string_view();
}

// As with publish(), the pool keeps the job apart from the next instance of the log.
void LogMaintenance::save_summaries(MonotonicTime now) {
  if (now < next_summary_file_ || deps_.router.metadata().feature_level() < kRestartCachesLevel)
    return;
  auto job = deps_.replica.log_cleaning().take_summary_job();
  if (!job) return;
  next_summary_file_ = MonotonicTime::max();
  // A failure only makes the next start slower, and other work reports a full or failing disk.
  deps_.env.run(Pool::kBackground, std::move(job),
                lifetime_.guard([this](const Result<void>& outcome) {
                  next_summary_file_ =
                      deps_.env.now().monotonic + (outcome ? kCleanInterval : kReportInterval);
                }));
}

// ---------------------------------------------------------------- what the cleaner waits for

void LogMaintenance::continue_purge(MonotonicTime now) {
  const storage::PurgeBacklog backlog = deps_.replica.log_cleaning().purge_backlog();
  purging_ = backlog.segments > 0;
  if (backlog.in_active) deps_.replica.seal_segment();
  hurry(backlog.snapshot_file, now);
}

void LogMaintenance::audit_purge(MonotonicTime now) {
  // Without the pause, a user's erasures could use up the node's budget of events, and so displace
  // the report of an eviction.
  if (purging_ || unaudited_.empty() || now < next_audit_) return;
  const auto table = deps_.router.table();
  if (!table) return;
  next_audit_ = now + kReportInterval;
  std::vector<std::string> shards;
  for (const ShardKey key : std::exchange(unaudited_, {})) {
    const net::StreamRoute* const stream = table->find(key.stream);
    const std::string name =
        stream != nullptr ? stream->name : fmt::format("stream {}", key.stream.value());
    shards.push_back(fmt::format("{}/{}", name, key.shard.value()));
  }
  // A replica that lags does not know of later erasures, so the event says how far it has come.
  deps_.resources.audit(
      {.action = "purge records",
       .name = fmt::format("group {}", deps_.replica.group().value()),
       .detail =
           fmt::format("node {} has removed from its disk the records erased until {} in {}",
                       deps_.replica.core().self().node.value(),
                       rfc3339(deps_.replica.closed_time(), Zone::kUtc), fmt::join(shards, ", "))});
}

void LogMaintenance::hurry(Index snapshot_file, MonotonicTime now) {
  Replica& replica = deps_.replica;
  if (snapshot_file == Index() || replica.checkpoints().busy()) return;
  if (replica.checkpoints().durable_snapshot_file() >= snapshot_file) {
    // After a success, the cleaner continues by itself.
    if (now < next_clean_) return;
    next_clean_ = now + kCleanInterval;
    replica.clean();
  } else if (replica.snapshot_file_current()) {
    request_entry();
  } else if (!replica.checkpoint_failed() || now >= next_snapshot_file_) {
    // Each checkpoint starts the cleaner, too.
    next_snapshot_file_ = now + kCleanInterval;
    replica.checkpoint();
  }
}

void LogMaintenance::reclaim_space(MonotonicTime now) {
  const Replica& replica = deps_.replica;
  if (last_trim_ == Index() || now < next_snapshot_file_ || replica.checkpoints().busy()) return;
  const storage::LogUsage usage = replica.log_accounting().usage();
  if (usage.segments < 2) {
    last_trim_ = Index();
  } else if (replica.checkpoints().durable_snapshot_file() >= last_trim_) {
    // The cleaner does not continue by itself after a failure, or after an outgoing snapshot.
    if (usage.wasteful_segments == 0) last_trim_ = Index();
    hurry(last_trim_, now);
  } else if (replica.admitting() || !replica.snapshot_file_current() ||
             usage.wasteful_segments > 0) {
    // A full disk refuses appends until the space of the trim is free.
    if (replica.log_space().prepare_error() ||
        now >= replica.checkpoints().snapshot_file_pause_end())
      hurry(last_trim_, now);
  } else {
    // A follower with nothing to free waits for the next entry instead of asking for one.
    next_snapshot_file_ = now + kCleanInterval;
  }
}

void LogMaintenance::request_entry() {
  Replica& replica = deps_.replica;
  if (replica.admitting()) {
    if (replica.space(0, EntryUse::kFreesSpace) != storage::SpaceStatus::kReady) return;
    Entry closed_time_entry;
    closed_time_entry.header.kind = EntryKind::kNoOp;
    (void)replica.propose(std::move(closed_time_entry));
  } else if (replica.other_leader()) {
    // The leader may have nothing to purge. It commits an entry to close the time of this read.
    net::Call call;
    wire::ReadGroupRequest& read = *call.request.mutable_read_group();
    read.set_group(replica.group().value());
    read.mutable_batches()->set_after_us(to_micros(replica.closed_time()));
    read.mutable_batches()->set_until_us(to_micros(replica.closed_time() + Duration(1)));
    call.done = [](const net::CallResult& /*result*/) {};
    deps_.router.send_request(std::move(call), kStep);
  }
}

}  // namespace lignum::server
