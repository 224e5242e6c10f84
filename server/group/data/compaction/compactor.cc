#include "server/group/data/compaction/compactor.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/core.h>

#include "net/routing/routing_table.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/waiters.h"
#include "server/group/compaction_queue.h"
#include "server/group/data/compaction/compaction_job.h"
#include "server/group/data/read/shard_reader.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/requests.h"
#include "server/replica/housekeeper.h"
#include "server/state/meta/compaction_config.h"
#include "server/state/shard/compaction_state.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/compacted_chunk.h"
#include "storage/format/offset_set.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_reader.h"

namespace lignum::server {

namespace {

// How often a group asks for its turn, or repeats a step that has failed.
constexpr Duration kCompactionPoll = 50 * kMillisecond;
constexpr int kCompactionRetriesMax = 100;
constexpr Duration kCompactionStepTimeout = 10 * kSecond;
constexpr Duration kCompactionBackoffMax = kMinute;

// A shard that has moved has several sections, and cannot be compacted. Its stream is compacted
// only if the metadata was recovered, or if the policy changed just before a leader sealed it for
// a withdrawn move. The other shards are unaffected, because each key stays in one shard.
std::optional<CompactionConfig> config_to_compact(const net::RoutingTable& table, ShardKey key,
                                                  const Shard& shard) {
  const net::StreamRoute* const stream = table.find(key);
  if (stream == nullptr || shard.successor || stream->moved.contains(key.shard))
    return std::nullopt;
  return compaction_config(*stream);
}

// Reports each moved shard of a compacted stream whose open section is in this group. The seal and
// the change of the policy are committed by different groups, so the check before that change
// cannot rule this state out. It loses no record, but only the operator can end the shard's growth.
void report_moved_shards(const Compactor::Deps& deps) {
  const auto table = deps.router.table();
  if (table == nullptr) return;
  for (const auto& [key, shard] : deps.state.shards()) {
    if (net::is_compacted_log(key) || net::section_of(key) == 0 || shard.successor) continue;
    const net::StreamRoute* const stream = table->find(key.stream);
    if (stream == nullptr || !compaction_config(*stream)) continue;
    ++deps.resources.compactions.totals().failed;
    deps.env.report(Severity::kWarn,
                    fmt::format("cannot compact {}/{}: the shard has moved between groups, so it "
                                "keeps all records. Copy the stream to a new compacted stream, and "
                                "delete the old one",
                                stream->name, net::shard_of(key).shard.value()));
  }
}

const CompactedRange* range_in_progress(const Shard* shard) {
  if (shard == nullptr || !shard->compaction || !shard->compaction->next) return nullptr;
  return &*shard->compaction->next;
}

// Tells the operator what the end of a compaction will delete. Its copy must be complete.
void report_copied(const Compactor::Deps& deps, ShardKey key) {
  const auto table = deps.router.table();
  const net::StreamRoute* const stream = table ? table->find(key) : nullptr;
  const Shard* const shard = deps.state.find(key);
  if (stream == nullptr || shard == nullptr || !shard->compaction || !shard->compaction->next)
    return;
  const CompactedRange& old = shard->compaction->current;
  const CompactedRange& copy = *shard->compaction->next;
  std::uint64_t records = old.records + (copy.below - old.below);
  // Erased records were gone before. The last record is copied even if it was erased.
  if (copy.below > old.below.next())
    records -= shard->erased.count_in({.from = old.below, .to = Offset(copy.below.value() - 1)});
  if (records <= copy.records) return;
  // With a short maximum lag, a shard is compacted every second.
  const bool first_of_hour = shard->compaction->finished.time_since_epoch() / kHour !=
                             deps.env.now().wall.time_since_epoch() / kHour;
  deps.env.report(first_of_hour ? Severity::kInfo : Severity::kDebug,
                  fmt::format("the compaction of {}/{} deletes {} of the {} records below offset "
                              "{}: cleanup.policy=compact keeps only the newest record of each "
                              "key, and a tombstone only for delete.retention.ms",
                              stream->name, key.shard.value(), records - copy.records, records,
                              copy.below.value()));
}

}  // namespace

// One attempt to compact a shard. While a step runs on the read pool, only that step uses `job`.
struct Compactor::Attempt {
  ShardKey key;
  CompactionJob job;
  // Set until BeginCompaction is applied: the offset below which tombstones have expired.
  std::optional<Offset> tombstones_below;
  int retries = 0;
  // The chunks that are not applied yet.
  std::size_t appending = 0;
};

Compactor::Compactor(Deps deps) : deps_(std::move(deps)) {}

// Reads and appends cannot be canceled, so their callbacks can arrive during a later attempt. That
// attempt would take the batches of another shard or position for its own.
template <class Callback>
auto Compactor::while_current(Callback callback) {
  return lifetime_.guard([this, attempt = std::weak_ptr(attempt_),
                          then = std::move(callback)]<class Outcome>(Outcome&& outcome) mutable {
    if (attempt_ != nullptr && attempt.lock() == attempt_) then(std::forward<Outcome>(outcome));
  });
}

std::optional<MonotonicTime> Compactor::on_timer(const Now& now) {
  if (!deps_.replica.admitting()) {
    end();
    return std::nullopt;
  }
  if (now.monotonic >= next_tick_) {
    // The group's timer may come a little early.
    const MonotonicTime tick = std::exchange(next_tick_, now.monotonic + kSecond * 9 / 10);
    const bool new_minute =
        tick.time_since_epoch() / kMinute != next_tick_.time_since_epoch() / kMinute;
    if (new_minute) report_moved_shards(deps_);
    if (!checking_) check_shards();
  }
  // A backup pauses only the last step, because no other deletes anything. The originals would be
  // gone, and their copy may be later than the backup's cutoff time (invariant E7).
  end_compactions_unless_paused(now.monotonic);
  if (attempt_ != nullptr) {
    if (retry_at_ && *retry_at_ <= now.monotonic) step();
    return retry_at_;
  }
  return planning_ ? std::nullopt : start_attempt(now, {});
}

std::optional<MonotonicTime> Compactor::start_attempt(const Now& now, storage::FooterSet footers) {
  CHECK(attempt_ == nullptr);
  if (due_.empty() || now.monotonic < next_attempt_) return std::nullopt;
  CompactionQueue& queue = deps_.resources.compactions;
  if (!queue.try_acquire(deps_.replica.group(), now.monotonic)) {
    return now.monotonic + kCompactionPoll;
  }
  while (attempt_ == nullptr && !due_.empty()) {
    // The shards take turns, so that one that is always due, or always fails, starves no other.
    auto next = due_.upper_bound(last_started_);
    if (next == due_.end()) next = due_.begin();
    auto planned = plan(*next, now, footers);
    if (!planned) {
      start_when_loaded(std::move(footers));
      return std::nullopt;
    }
    footers.shrink();
    last_started_ = due_.extract(next).value();
    attempt_ = *std::move(planned);
  }
  if (attempt_ == nullptr) {
    queue.release(deps_.replica.group());
  } else {
    step();
  }
  return retry_at_;
}

void Compactor::start_when_loaded(storage::FooterSet footers) {
  planning_ = true;
  auto resume = [this](Result<storage::FooterSet> loaded) {
    planning_ = false;
    // The shard is still due, so the timer tries again after an error.
    if (!loaded || !deps_.replica.admitting()) return;
    const auto wake_at = start_attempt(deps_.env.now(), *std::move(loaded));
    if (wake_at) deps_.replica.wake_by(*wake_at);
  };
  deps_.store.footer_loader().load(std::move(footers), lifetime_.guard(resume));
}

void Compactor::end() {
  if (attempt_ != nullptr || !due_.empty()) {
    deps_.resources.compactions.release(deps_.replica.group());
  }
  attempt_.reset();
  retry_at_.reset();
  due_.clear();
  copied_.clear();
  shortened_.clear();
  dirty_bytes_ = 0;
  // The backup sends the end of its pause to the next leader.
  paused_until_.clear();
}

void Compactor::pause(std::uint32_t holder, Duration duration) {
  const MonotonicTime now = deps_.env.now().monotonic;
  paused_until_[holder] = now + std::min(duration, kPauseMax);
  if (paused_until_.size() > kPauseHoldersMax) {
    paused_until_.erase(
        std::ranges::min_element(paused_until_, {}, [](const auto& each) { return each.second; }));
  }
  // At once, because the next backup may follow immediately.
  end_compactions_unless_paused(now);
}

void Compactor::end_compactions_unless_paused(MonotonicTime now) {
  std::erase_if(paused_until_, [now](const auto& each) { return each.second <= now; });
  if (paused_until_.empty()) end_compactions();
}

// ---------------------------------------------------------------- finding work

void Compactor::check_shards() {
  const auto table = deps_.router.table();
  if (table == nullptr) return;
  const auto& shards = deps_.state.shards();
  auto next = last_checked_ ? shards.upper_bound(*last_checked_) : shards.begin();
  std::vector<ShardKey> keys;
  for (; keys.size() < kShardsPerTickMax && next != shards.end(); ++next) {
    keys.push_back(next->first);
  }
  last_checked_ = next == shards.end() ? std::nullopt : std::optional(keys.back());
  checking_ = true;
  const std::size_t count = keys.size();
  deps_.store.footer_loader().for_each(
      count,
      [this, table, keys = std::move(keys)](std::size_t index,
                                            storage::FooterSet& footers) -> storage::Lookup<void> {
        const auto shard = deps_.store.open(keys[index]);
        if (!shard || !deps_.replica.admitting()) return {};
        return check_shard(*table, *shard, footers);
      },
      lifetime_.guard([this](const Result<void>& /*outcome*/) {
        checking_ = false;
        if (!last_checked_) dirty_bytes_ = std::exchange(dirty_bytes_so_far_, 0);
      }));
}

storage::Lookup<void> Compactor::check_shard(const net::RoutingTable& table, const ShardView& view,
                                             storage::FooterSet& footers) {
  const ShardKey key = view.key();
  const Shard& shard = view.state();
  if (net::is_compacted_log(key)) {
    // It may have been opened while its stream was being deleted.
    if (table.is_purged(key.stream)) deps_.reconcile();
    return {};
  }
  const auto config = config_to_compact(table, key, shard);
  // A compaction reads only the log, so its copy would lack offloaded records (invariant E10).
  if (!config || shard.layout().uses(ShardSource::kTier)) return {};
  // No command cancels a compaction, and no other can begin before it ends. One that has begun is
  // therefore finished, whether or not the shard is still due.
  if (const CompactedRange* const range = range_in_progress(&shard)) {
    (deps_.state.compaction_position(key) == range->below ? copied_ : due_).insert(key);
  } else {
    TRY_ASSIGN(below, due_range(view, *config, deps_.env.now(), footers));
    if (below) due_.insert(key);
  }
  dirty_bytes_so_far_ += deps_.replica.log().estimate_bytes_below(key, shard.next);
  return {};
}

storage::Lookup<Offset> Compactor::first_younger(const ShardView& view, std::int64_t age_ms,
                                                 const Now& now,
                                                 storage::FooterSet& footers) const {
  const OffsetRange dirty = view.layout().range_of(ShardSource::kLog);
  if (age_ms == 0 || dirty.from == dirty.to) return dirty.to;
  const std::optional<WallTime> until = deps_.ages.appended_before(age_ms, now);
  // Records of unknown age count as young. The minimum lag promises consumers that they see every
  // value for that long.
  if (!until) return dirty.from;
  if (*until >= view.state().last_append) return dirty.to;
  TRY_ASSIGN(first, view.first_after(*until, footers));
  // The last record is younger, so a lookup that finds none has failed.
  return first == dirty.to ? dirty.from : std::max(first, dirty.from);
}

Offset Compactor::expired_tombstones(const Shard& shard, const CompactionConfig& config,
                                     const Now& now) const {
  if (!shard.compaction) return {};
  // A replica that has not applied the end of a compaction may serve the deleted values for this
  // much longer. Its readers must get the full time to reach the tombstones, too (invariant E7).
  constexpr std::int64_t kStaleMs = to_millis(ShardReader::kCompactedStalenessMax);
  const auto expired = deps_.ages.appended_before(
      std::min(config.tombstone_ms, INT64_MAX - kStaleMs) + kStaleMs, now);
  return shard.compaction->tombstones_expired_by(expired.value_or(WallTime::min()));
}

storage::Lookup<std::optional<Offset>> Compactor::due_range(const ShardView& view,
                                                            const CompactionConfig& config,
                                                            const Now& now,
                                                            storage::FooterSet& footers) const {
  const ShardKey key = view.key();
  const Shard& shard = view.state();
  const Offset dirty_from = shard.layout().log_start();
  TRY_ASSIGN(below, first_younger(view, config.lag_min_ms, now, footers));
  // Each compaction rewrites the whole shard, so age causes at most one per maximum lag. Otherwise
  // the records that were too young for one compaction would be overdue right after it.
  const bool max_lag_elapsed =
      !shard.compaction ||
      deps_.ages.appended_before(config.lag_max_ms, now) >= shard.compaction->finished;
  // This precedes the check for dirty records, or an idle shard would keep its tombstones forever.
  if (max_lag_elapsed && shard.compaction &&
      expired_tombstones(shard, config, now) > shard.compaction->expired_below) {
    return below;
  }
  if (below == dirty_from) return std::nullopt;
  if (max_lag_elapsed || shortened_.contains(key)) {
    TRY_ASSIGN(overdue_below, first_younger(view, config.lag_max_ms, now, footers));
    if (overdue_below > dirty_from) return below;
  }

  const storage::LogReader& log = deps_.replica.log();
  const std::uint64_t dirty = log.estimate_bytes_below(key, below);
  const Shard* const compacted = deps_.state.find(net::compacted_log_of(key));
  const std::uint64_t clean =
      compacted == nullptr ? 0
                           : log.estimate_bytes_below(net::compacted_log_of(key), compacted->next);
  if (static_cast<double>(dirty) < config.dirty_ratio * static_cast<double>(dirty + clean)) {
    return std::nullopt;
  }
  if (dirty >= config.dirty_bytes_min) return below;
  TRY_ASSIGN(waited_below, first_younger(view, config.dirty_ms, now, footers));
  return waited_below > dirty_from ? std::optional(below) : std::nullopt;
}

storage::Lookup<Compactor::AttemptPtr> Compactor::plan(ShardKey key, const Now& now,
                                                       storage::FooterSet& footers) const {
  const auto view = deps_.store.open(key);
  const auto table = deps_.router.table();
  if (!view || table == nullptr) return nullptr;
  const Shard* const shard = &view->state();
  const auto config = config_to_compact(*table, key, *shard);
  if (!config) return nullptr;
  CompactionJob::Options options{
      .dirty_from = shard->layout().log_start(),
      .range = {},
      .chunk_bytes = std::min<std::size_t>(ChunkBuilder::kBytesTarget, config->dirty_bytes_min)};
  std::optional<Offset> tombstones_below;
  if (const CompactedRange* const range = range_in_progress(shard)) {
    if (deps_.state.compaction_position(key) == range->below) return nullptr;
    // The range is committed and partly copied, so the limit on keys must not shorten it again.
    // Memory stays bounded, because the first scan has fitted the range to that limit.
    options.range = *range;
    options.keys_max.reset();
  } else {
    TRY_ASSIGN(below, due_range(*view, *config, now, footers));
    if (!below) return nullptr;
    const Shard* const log = deps_.state.find(net::compacted_log_of(key));
    options.range = {
        .below = *below,
        .stored_at = log == nullptr ? Offset() : log->next,
        .last_append = shard->compaction ? shard->compaction->current.last_append : WallTime()};
    if (buggify(Buggify::kServerShortRead)) options.keys_max = 4;
    tombstones_below = expired_tombstones(*shard, *config, now);
  }
  return std::make_shared<Attempt>(
      Attempt{.key = key, .job = CompactionJob(options), .tombstones_below = tombstones_below});
}

void Compactor::end_compactions() {
  // If a proposal fails or is lost, the next check finds the shard again.
  for (const ShardKey key : std::exchange(copied_, {})) {
    const CompactedRange* const range = range_in_progress(deps_.state.find(key));
    if (range == nullptr) continue;
    // This entry deletes the originals. It names its copy, and the state checks that the copy is
    // complete, so a repeated proposal cannot end the next compaction early.
    static_cast<void>(
        deps_.propose(encode_end_compaction(key, range->stored_at), EntryUse::kFreesSpace));
  }
}

// ---------------------------------------------------------------- one attempt

void Compactor::step() {
  // Steps never overlap: the job has no lock, and its end must mean that all chunks are applied.
  CHECK(attempt_ != nullptr && attempt_->appending == 0);
  retry_at_.reset();
  const MonotonicTime now = deps_.env.now().monotonic;
  CompactionQueue& queue = deps_.resources.compactions;
  if (!queue.try_acquire(deps_.replica.group(), now)) {
    return abandon(Error(Errc::kTimeout, "another group has begun a compaction meanwhile"));
  }
  const CompactionJob& job = attempt_->job;
  if (job.at_end() && job.copying()) {
    ++queue.totals().completed;
    report_copied(deps_, attempt_->key);
    queue.release(deps_.replica.group());
    copied_.insert(attempt_->key);
    attempt_.reset();
    backoff_ = {};
    return deps_.replica.wake_by(now);
  }
  if (job.at_end()) return attempt_->tombstones_below ? propose_begin() : begin_copy();
  // Unlike the log, the reader notices holes and hides erased records. A copy made without it could
  // make a local loss permanent on all replicas, or bring erased records back.
  deps_.reader.read(
      {.shard = attempt_->key,
       .from = job.position(),
       .bytes_max = job.chunk_bytes() * (job.copying() ? kCopyStepChunks : kScanStepChunks),
       .confirm_by = now + kCompactionStepTimeout},
      while_current([this](const std::expected<ReadOutcome, Refusal>& read) {
        if (!read) return retry(read.error().error);
        process(read->batches);
      }));
}

void Compactor::process(const std::vector<Entry>& batches) {
  using Processed = Result<CompactionJob::Copied>;
  deps_.env.run<Processed>(
      Pool::kRead,
      // The task shares the attempt, because end() may drop it while the pool is still working.
      [attempt = attempt_, batches]() -> Processed {
        if (attempt->job.copying()) return attempt->job.copy(batches);
        TRY(attempt->job.scan(batches));
        return CompactionJob::Copied();
      },
      while_current([this](Result<Processed> processed) {
        // The outer error means that the pool did not run the step, so it can be repeated. After an
        // error of the job itself, the job may have consumed some batches and is unusable.
        if (!processed) return retry(processed.error());
        if (!*processed) return abandon(processed->error());
        attempt_->retries = 0;
        deps_.resources.compactions.totals().removed_records += (*processed)->removed_records;
        append(std::move((*processed)->chunks));
      }));
  for (const Entry& batch : batches) {
    deps_.resources.compactions.totals().read_bytes += batch.payload.size();
  }
}

void Compactor::propose_begin() {
  const auto tombstones_below = attempt_->tombstones_below;
  CHECK(tombstones_below.has_value());
  shortened_.erase(attempt_->key);
  if (attempt_->job.shortened()) shortened_.insert(attempt_->key);
  const auto id = deps_.propose(
      encode_begin_compaction(attempt_->key, attempt_->job.range(), *tombstones_below),
      EntryUse::kTakesSpace);
  if (!id) return retry(id.error());
  const auto waits = deps_.replica.wait_for(
      *id, deps_.env.now().monotonic + kCompactionStepTimeout,
      while_current([this](ProposalOutcome outcome) {
        // The entry may still be committed. The next attempt finds out from the state.
        if (outcome != ProposalOutcome::kApplied) {
          return abandon(Error(Errc::kTimeout, "the group did not commit its beginning in time"));
        }
        attempt_->tombstones_below.reset();
        append({});
      }));
  CHECK(waits.has_value());
}

void Compactor::begin_copy() {
  const Shard* const shard = deps_.state.find(attempt_->key);
  const CompactedRange* const range = range_in_progress(shard);
  const CompactedRange& scanned = attempt_->job.range();
  const std::optional<Offset> position = deps_.state.compaction_position(attempt_->key);
  // The state ignores a BeginCompaction if one of an earlier attempt came first, or if the shard
  // was trimmed or dropped. The scanned keys are valid only for their own range: with another, the
  // copy could keep a value whose tombstone later expires.
  if (range == nullptr || !position || range->stored_at != scanned.stored_at ||
      range->below != scanned.below) {
    return abandon(Error(Errc::kUnavailable, "the shard has changed during the scan"));
  }
  CHECK(shard->compaction.has_value());
  // Both arguments come from the replicated state, so a new leader continues exactly where the last
  // one stopped, and removes the same tombstones.
  attempt_->job.begin_copy(*position, shard->compaction->expired_below);
  step();
}

void Compactor::append(std::vector<CompactedChunk> chunks) {
  // Posted, because a callback may run while the replica applies an entry.
  const auto post_next_step = [this] {
    deps_.env.post(
        [next = while_current([this](Done /*done*/) { step(); })]() mutable { next(Done{}); });
  };
  if (chunks.empty()) return post_next_step();
  const Shard* const shard = deps_.state.find(attempt_->key);
  if (shard == nullptr) return abandon(Error(Errc::kUnavailable, "the shard was dropped"));
  const Offset start = shard->start;
  const AttemptPtr attempt = attempt_;
  attempt->appending = chunks.size();
  for (CompactedChunk& chunk : chunks) {
    // A refusal can call back at once, and abandon the attempt in the middle of this loop.
    if (attempt != attempt_) return;
    const std::size_t bytes = chunk.bytes.size();
    deps_.append(
        {.shard = net::compacted_log_of(attempt->key),
         .batch = Payload(std::move(chunk.bytes)),
         .summary = {.record_count = chunk.offsets, .level_mask = kLevelMaskAll, .bytes = bytes},
         // A chunk of an abandoned attempt may still be in flight. Storing it twice would shift all
         // later offsets, and the copy would no longer correspond to the shard.
         .expected_offset = attempt->job.range().stored(start, chunk.from),
         .deadline = deps_.env.now().monotonic + kCompactionStepTimeout,
         // No user has such a name.
         .account = "__compaction"},
        while_current(
            [this, bytes, post_next_step](const std::expected<AppendOutcome, Refusal>& done) {
              // The job has moved past this chunk, so the step cannot be repeated. The next attempt
              // resumes at the end of the compacted log.
              if (!done) return abandon(done.error().error);
              deps_.resources.compactions.totals().written_bytes += bytes;
              if (--attempt_->appending == 0) post_next_step();
            }));
  }
}

void Compactor::retry(const Error& error) {
  const bool transient = error.may_retry() && error.code() != Errc::kNoSpace &&
                         deps_.state.find(attempt_->key) != nullptr;
  if (!transient || ++attempt_->retries > kCompactionRetriesMax) return abandon(error);
  retry_at_ = deps_.env.now().monotonic + kCompactionPoll;
  deps_.replica.wake_by(*retry_at_);
}

void Compactor::abandon(const Error& error) {
  const ShardKey key = std::exchange(attempt_, nullptr)->key;
  retry_at_.reset();
  deps_.resources.compactions.release(deps_.replica.group());
  const auto table = deps_.router.table();
  const net::StreamRoute* const stream = table ? table->find(key) : nullptr;
  // The next leader continues, and a deleted stream needs no compaction.
  if (!deps_.replica.admitting() || stream == nullptr) return;
  ++deps_.resources.compactions.totals().failed;
  backoff_ = std::clamp(2 * backoff_, kSecond, kCompactionBackoffMax);
  next_attempt_ = deps_.env.now().monotonic + backoff_;
  deps_.env.report(Severity::kWarn,
                   fmt::format("cannot compact {}/{}: {}. Group {} tries again in {} s",
                               stream->name, key.shard.value(), error.message(),
                               deps_.replica.group().value(), backoff_ / kSecond));
}

}  // namespace lignum::server
