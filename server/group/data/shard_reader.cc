#include "server/group/data/shard_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/proto/backup.pb.h"
#include "net/routing/shard_moves.h"
#include "net/wire/resource_budget.h"
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"
#include "server/group/data/compacted_log_reader.h"
#include "server/group/data/search_job.h"
#include "server/group/data/tail_pacer.h"
#include "server/group/data/tier_reader.h"
#include "server/group/data/tier_search.h"
#include "server/group/node_resources.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/group/tier_cache.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_erasure.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_contents.h"
#include "storage/log/log_reader.h"
#include "storage/log/log_space.h"
#include "storage/log/read_plan.h"

namespace lignum::server {

namespace {

constexpr Duration kClosedTimeEntrySpacing = kSecond / ShardReader::kClosedTimeEntriesPerSecond;
constexpr std::size_t kClosedTimeEntryBytes = 0;
// A search result is never truncated, because its collector may have counted the skipped batches.
static_assert(storage::kSearchBatchesMax <= ShardReader::kReadBatchesMax);

// Returns the first range of offsets at or after `from` that `entries` skips. A read of all levels
// must have no gaps; without this check, a batch missing from the log's index would be skipped
// silently. With a level mask, the log makes this check.
std::optional<storage::ReadError::Offsets> first_missing(const std::vector<Entry>& entries,
                                                         Offset from, Offset below) {
  if (entries.empty()) return storage::ReadError::Offsets{.from = from, .to = below};
  for (const Entry& entry : entries) {
    const Offset base = entry.header.base_offset;
    if (base > from) return storage::ReadError::Offsets{.from = from, .to = base};
    from = base + entry.header.record_count;
  }
  return std::nullopt;
}

// Returns a refusal that says which offsets of the shard cannot be read, and why.
Refusal unreadable_offsets(const storage::ReadError& error, ShardKey shard) {
  if (!error.offsets) return {.error = error.error};
  const auto [from, to] = *error.offsets;
  const auto text =
      fmt::format("offsets {} to {} of shard {}/{} cannot be read: {}", from.value(),
                  to.value() - 1, shard.stream.value(), shard.shard.value(), error.error.message());
  return {.error = Error(error.error.code(), text), .readable_from = to};
}

bool is_trimmed_since(const ShardBounds& planned, const std::optional<ShardBounds>& now) {
  return !now || now->start != planned.start ||
         now->layout.log_start() != planned.layout.log_start();
}

// As in continues(), a trimmed record is not compared.
std::optional<WallTime> time_to_compare(const SearchRequest::Part& part, Offset start) {
  return part.shard.from > start ? part.after : std::nullopt;
}

std::unexpected<Refusal> other_history(const ShardBounds& bounds) {
  return std::unexpected(Refusal{
      .error = Error(
          Errc::kOtherHistory,
          "the log does not match the reader's position; it was rolled back since the last read"),
      .bounds = bounds});
}

std::unexpected<Refusal> shutting_down() {
  return refuse(Errc::kShuttingDown, "the node is shutting down");
}

std::size_t limit_read_bytes(std::size_t bytes) {
  if (buggify(Buggify::kServerShortRead)) return 1;
  return std::clamp<std::size_t>(bytes, 1, ShardReader::kReadBytesMax);
}

storage::ShardReadOptions read_options(const ReadRequest& request, const ShardBounds& bounds) {
  return {.from = request.from,
          .below = bounds.next,
          .bytes_max = limit_read_bytes(request.bytes_max),
          .level_mask = request.level_mask};
}

// For a read at or beyond the end of a sealed section.
std::unexpected<Refusal> beyond_seal(Offset from, const net::Section& successor) {
  if (from >= successor.first) return refuse(Errc::kNotLeader, "the shard has moved");
  return std::unexpected(Refusal{
      .error = Error(Errc::kCorrupt,
                     fmt::format("offsets {} to {} were lost when their group lost its quorum",
                                 from.value(), successor.first.value() - 1)),
      .readable_from = successor.first});
}

// The memory to reserve for a read from disk. The sizes of the batches are not known before.
std::size_t expected_read_bytes(const storage::ShardReadOptions& options) {
  constexpr std::size_t kRecordBytes = std::size_t{4} << 10;
  const std::uint64_t records = options.below.value() - options.from.value();
  return std::min(std::min(records, options.bytes_max) * kRecordBytes, options.bytes_max);
}

bool has_any_of(const Result<std::vector<Entry>>& batches, const OffsetSet& offsets) {
  return batches && !offsets.empty() && std::ranges::any_of(*batches, [&](const Entry& batch) {
           return offsets.overlaps(offsets_of(batch.header));
         });
}

// The flag is never cleared, so the reactor sees it too if it has made a read thread skip the read.
bool is_read_abandoned(const ReadRequest& request) {
  return request.abandoned && *request.abandoned;
}

bool is_read_canceled(const ReadRequest& request) { return request.canceled && *request.canceled; }

bool may_read_wait(const ReadRequest& request, MonotonicTime now) {
  return request.deadline > now && !is_read_canceled(request);
}

bool any_read(const ReadRequest& /*request*/) { return true; }

template <typename T>
Result<T> unless_abandoned(const ReadRequest& request, Result<T> result) {
  if (!is_read_abandoned(request)) return result;
  return fail(Errc::kCancelled, "the client has canceled the read or disconnected");
}

CompactedRead::Batches read_compacted(const ReadRequest& request, CompactedRead& read) {
  return is_read_abandoned(request) ? CompactedRead::Batches{} : read.read();
}

TierWait store_wait(const ReadRequest& request) {
  return {.account = request.account,
          .deadline = request.store_deadline,
          .abandoned = request.abandoned};
}

Error no_memory_for_read() {
  return {Errc::kOverloaded,
          "the reply exceeds your share of this node's memory pool; retry later, or raise "
          "limits.memory"};
}

}  // namespace

ShardBounds bounds_of(const Shard& shard) {
  ShardBounds bounds{.start = shard.start,
                     .next = shard.next,
                     .successor = shard.successor,
                     .stream_shards = static_cast<std::uint32_t>(shard.announced.groups.size()),
                     .event_time_lead = shard.event_time_lead,
                     .erased = shard.erased,
                     .layout = shard.layout()};
  if (shard.last_append != WallTime()) bounds.last_append = shard.last_append;
  if (shard.compaction) bounds.compacted = shard.compaction->current;
  if (shard.before_first != WallTime() && shard.start == shard.first) {
    bounds.before_start = shard.before_first;
  }
  bounds.last_trimmed = bounds.before_start.value_or(shard.last_trimmed);
  return bounds;
}

std::vector<SearchSplit> search_splits(const storage::LogReader& log, ShardKey shard,
                                       const OffsetRange& range) {
  // A smaller range would not repay its request.
  constexpr std::uint64_t kRangeBytesMin = std::uint64_t{4} << 20;
  constexpr std::uint64_t kSplitsMax = 256;
  const std::uint64_t bytes_min = buggify(Buggify::kServerShortRead) ? 0 : kRangeBytesMin;
  std::vector<SearchSplit> splits;
  for (const storage::SegmentEnd& split : log.split_shard(shard, range, bytes_min, kSplitsMax))
    splits.push_back({.offset = split.end, .after = split.last_append});
  return splits;
}

WallTime closed_time_request_max(const Replica& replica, const Now& now) {
  return std::max(now.wall + ShardReader::kSkewMax, replica.max_append_time());
}

ShardReader::ShardReader(Replica& replica, Env& env, const ShardState& state, const Router& router,
                         const NodeResources& resources, BoundsOf bounds_of,
                         std::function<bool(StreamId)> is_compacted)
    : replica_(replica),
      env_(env),
      router_(router),
      bounds_of_(std::move(bounds_of)),
      is_compacted_(std::move(is_compacted)),
      tier_({.group = replica.group(),
             .env = env,
             .table = state.tier(),
             .cache = [&resources] { return resources.tier_cache.get(); },
             .wake_by = std::bind_front(&Replica::wake_by, &replica)}),
      history_([&replica]() -> const storage::LogReader& { return replica.log(); }, env, state,
               tier_) {}

void ShardReader::read(const ReadRequest& request, Reply<ReadOutcome> reply) {
  const MonotonicTime now = env_.now().monotonic;
  if (is_live_tail(request, now) && !pacer_.admit(request.shard, replica_.closed_time())) {
    if (auto slot = slots_.try_acquire({.name = request.account}, 1)) {
      return hold({.request = request, .reply = std::move(reply), .slot = *std::move(slot)},
                  now + TailPacer::kCollectTime);
    }
  }
  try_read(request, std::move(reply), {});
}

bool ShardReader::is_live_tail(const ReadRequest& request, MonotonicTime now) const {
  if (stopping_ || !may_read_wait(request, now)) return false;
  const auto bounds = bounds_of_(request.shard);
  if (!bounds || bounds->successor || request.from >= bounds->next ||
      request.from < bounds->start ||
      bounds->layout.source_of(request.from) == ShardSource::kCompactedLog) {
    return false;
  }
  const std::size_t backlog = std::clamp<std::size_t>(request.bytes_max, 1, kBacklogBytes);
  // A Kafka fetch gets here for all of its partitions in one task, although it reads only a few.
  const auto batches = replica_.log().read_cached(
      request.shard, {.from = request.from, .below = bounds->next, .bytes_max = backlog});
  if (!batches) return false;
  std::size_t bytes = 0;
  for (const Entry& batch : *batches) bytes += batch.payload.size();
  return bytes < backlog;
}

void ShardReader::hold(ParkedRead read, MonotonicTime collect_until) {
  TailPacer::Poll poll{.subject = read.request.shard,
                       .collect_until = collect_until,
                       .deadline = read.request.deadline,
                       .account = read.request.account,
                       .canceled = read.request.canceled,
                       .slot = std::move(read.slot)};
  poll.resume = [this, request = std::move(read.request), reply = std::move(read.reply)]() mutable {
    try_read(request, std::move(reply), {});
  };
  pacer_.hold(std::move(poll));
}

void ShardReader::try_read(const ReadRequest& request, Reply<ReadOutcome> reply,
                           storage::FooterSet footers) {
  if (history_.is_ambiguous(request.shard))
    return reply(refuse(dropped_shard_error(request.shard)));
  const auto bounds = bounds_of_(request.shard);
  if (!bounds) return reply(refuse(history_.state().not_open(request.shard)));
  if (request.from < bounds->start) {
    reply(std::unexpected(
        Refusal{.error = Error(Errc::kTrimmed,
                               fmt::format("offset {} was trimmed; the first retained offset is {}",
                                           request.from.value(), bounds->start.value())),
                .bounds = bounds}));
    return;
  }
  if (bounds->successor && request.from >= bounds->next) {
    return reply(beyond_seal(request.from, *bounds->successor));
  }
  if (request.from > bounds->next && !replica_.admitting()) {
    // The offset may already exist on the leader.
    reply(std::unexpected(Refusal{.error = replica_.refusal(), .leader = replica_.other_leader()}));
    return;
  }
  if (request.from > bounds->next && !request.linearizable && !replica_.leads_alone()) {
    // The offset may exist: followers can apply an entry before the leader's own disk has it.
    return read_when_confirmed(request, std::move(reply));
  }
  if (!continues(request, *bounds, footers)) return reply(other_history(*bounds));
  if (footers.incomplete()) {
    return footer_loader_.retry(std::move(footers), std::move(reply),
                                std::bind_front(&ShardReader::try_read, this, request),
                                request.account);
  }
  if (request.after && request.from > bounds->start &&
      bounds->layout.source_of(request.from) == ShardSource::kTier) {
    return compare_offloaded(request, *bounds, std::move(reply));
  }
  if (request.from > bounds->next) {
    return reply(std::unexpected(Refusal{
        .error =
            Error(Errc::kOffsetOutOfRange, fmt::format("offset {} is above the watermark {}",
                                                       request.from.value(), bounds->next.value())),
        .bounds = bounds}));
  }
  if (request.from < bounds->next && !request.bounds_only) {
    if (may_be_too_stale(request, *bounds)) return read_when_confirmed(request, std::move(reply));
    fetch(request, *bounds, std::move(reply));
    return;
  }
  read_at_watermark(request, *bounds, std::move(reply));
}

bool ShardReader::may_be_too_stale(const ReadRequest& request, const ShardBounds& bounds) const {
  if (request.linearizable || replica_.alone()) return false;
  // This replica may have missed the shard's first compaction.
  if (!bounds.compacted && !is_compacted_(request.shard.stream)) return false;
  return current_at_ < env_.now().monotonic - kCompactedStalenessMax;
}

void ShardReader::read_at_watermark(const ReadRequest& request, const ShardBounds& bounds,
                                    Reply<ReadOutcome> reply) {
  const Now now = env_.now();
  const bool closed = request.close && replica_.closed_time() >= *request.close;
  const bool over = request.from < bounds.next || is_read_canceled(request);
  const bool grew = request.known_shards > 0 && bounds.stream_shards > request.known_shards;
  const bool waits = !closed && !over && !grew && request.deadline > now.monotonic;
  if (auto refusal = waits ? wait_refusal(request.close, now) : std::nullopt) {
    if (refusal->error.code() == Errc::kSkew) refusal->bounds = bounds;
    return reply(std::unexpected(*std::move(refusal)));
  }
  if (waits && !stopping_ && !buggify(Buggify::kServerParkFull)) {
    if (auto slot = slots_.try_acquire({.name = request.account}, 1)) {
      park(request, std::move(reply), *std::move(slot));
      if (request.close) request_closed_time(*request.close);
      return;
    }
  }
  reply(ReadOutcome{.batches = {},
                    .next = request.from,
                    .next_after = bounds.last_append,
                    .bounds = bounds,
                    .closed_time = bounds.closed_time(replica_.closed_time())});
}

std::optional<Refusal> ShardReader::wait_refusal(std::optional<WallTime> close,
                                                 const Now& now) const {
  // Only a leader advances the closed time, and a replica without a leader receives no records.
  const bool needs_leader =
      !replica_.alone() && !replica_.admitting() && (close || !replica_.other_leader());
  // The closed time of a halted replica does not advance.
  if (needs_leader || (close && replica_.halted())) {
    return Refusal{.error = replica_.refusal(), .leader = replica_.other_leader()};
  }
  if (!close || *close <= closed_time_request_max(replica_, now)) return std::nullopt;
  return Refusal{
      .error = Error(Errc::kSkew, fmt::format("the requested closed time is {} ms ahead of this "
                                              "node's clock and later than every known record",
                                              to_millis(*close - now.wall)))};
}

bool ShardReader::continues(const ReadRequest& request, const ShardBounds& bounds,
                            storage::FooterSet& footers) const {
  if (!request.after) return true;
  if (request.from > bounds.next) return false;
  if (request.from == bounds.next) {
    return !bounds.last_append || bounds.last_append == request.after;
  }
  // Compaction may have removed the record, unless it is the last one of the range.
  if (const auto& range = bounds.compacted;
      range && range->below > bounds.start && request.from <= range->below) {
    return request.from < range->below || range->last_append == request.after;
  }
  // A trimmed record cannot be compared.
  if (request.from == bounds.start) {
    return !bounds.before_start || bounds.before_start == request.after;
  }
  const auto time =
      history_.append_time_at(request.shard, Offset(request.from.value() - 1), footers);
  return !time || time == request.after;
}

void ShardReader::compare_offloaded(const ReadRequest& request, const ShardBounds& bounds,
                                    Reply<ReadOutcome> reply) {
  auto compare = [this, rest = request, bounds,
                  reply = std::move(reply)](const auto& found) mutable {
    if (!found) return reply(std::unexpected(found.error()));
    if (found->time && found->time != rest.after) return reply(other_history(bounds));
    rest.after.reset();
    try_read(rest, std::move(reply), {});
  };
  tier_.find_record({.shard = request.shard, .from = Offset(request.from.value() - 1)},
                    request.search ? TierObjectKind::kSidecar : TierObjectKind::kBundle,
                    store_wait(request), std::move(compare));
}

void ShardReader::read_when_confirmed(ReadRequest request, Reply<ReadOutcome> reply) {
  request.linearizable = true;
  replica_.confirm_read(request.confirm_by, [this, request, asked = env_.now().monotonic,
                                             reply = std::move(reply)](
                                                const Result<void>& confirmed) mutable {
    if (confirmed) current_at_ = std::max(current_at_, asked);
    if (confirmed) return read(request, std::move(reply));
    reply(std::unexpected(Refusal{.error = confirmed.error(), .leader = replica_.other_leader()}));
  });
}

void ShardReader::park(const ReadRequest& request, Reply<ReadOutcome> reply, net::Grant slot) {
  earliest_deadline_ =
      parked_count_ == 0 ? request.deadline : std::min(earliest_deadline_, request.deadline);
  if (request.close) {
    lowest_close_ = lowest_close_ ? std::min(*lowest_close_, *request.close) : *request.close;
  }
  parked_[request.shard].push_back({.request = request,
                                    .reply = std::move(reply),
                                    .slot = std::move(slot),
                                    .arrival = env_.now().monotonic});
  ++parked_count_;
  replica_.wake_by(earliest_deadline_);
}

void ShardReader::fetch(const ReadRequest& request, const ShardBounds& bounds,
                        Reply<ReadOutcome> reply) {
  if (request.search) return fetch_matches(request, std::move(reply));
  const ShardSource source = bounds.layout.source_of(request.from);
  if (source == ShardSource::kCompactedLog)
    return fetch_compacted(request, bounds, std::move(reply));
  if (source == ShardSource::kTier) {
    return tier_.find_bundle({.shard = request.shard, .from = request.from}, store_wait(request),
                             [this, request, reply = std::move(reply)](const auto& bundle) mutable {
                               if (!bundle) return reply(std::unexpected(bundle.error()));
                               fetch_offloaded(request, *bundle, nullptr, std::move(reply));
                             });
  }
  const storage::ShardReadOptions options = read_options(request, bounds);
  auto plan = replica_.log().read_shard(request.shard, options);
  if (plan->in_memory()) {
    Fetched fetched = run(*plan, request, bounds.next);
    // Decompressing and compressing batches would take too long on the reactor.
    if (!has_any_of(fetched.entries, bounds.erased)) {
      return finish(request, bounds, std::move(fetched), std::move(reply));
    }
    plan.reset();
  }
  fetch_cold(request, bounds, options, std::move(plan), nullptr, std::move(reply));
}

void ShardReader::fetch_offloaded(const ReadRequest& request, const TierReader::Bundle& bundle,
                                  TierObjectPtr object, Reply<ReadOutcome> reply) {
  // Records may have been trimmed or erased during a download.
  auto bounds = bounds_of_(request.shard);
  if (!bounds || request.from < bounds->start) return try_read(request, std::move(reply), {});
  const schema::BundleShard& part = *bundle.part;
  const Offset intact = std::min(Offset(part.first() + part.lost()), bounds->layout.log_start());
  if (part.lost() > 0 && request.from < intact) {
    return reply(std::unexpected(accepted_loss(request.from, intact)));
  }
  bounds->next = Offset(part.end());
  bounds->last_append = last_append_of(part);
  if (request.level_mask != kLevelMaskAll && (request.level_mask & part.level_mask()) == 0) {
    return finish(request, *bounds, {}, std::move(reply));
  }
  const storage::ShardReadOptions options = read_options(request, *bounds);
  if (object) return fetch_cold(request, *bounds, options, {}, std::move(object), std::move(reply));
  tier_.load({.kind = TierObjectKind::kBundle, .record = bundle.record}, store_wait(request),
             [this, request, bundle, reply = std::move(reply)](auto loaded) mutable {
               if (!loaded) return reply(std::unexpected(loaded.error()));
               fetch_offloaded(request, bundle, *std::move(loaded), std::move(reply));
             });
  // Once per bundle: in a full cache, a prefetch at every step would displace other readers.
  if (bundle.next && request.from == intact && bounds->next < bounds->layout.log_start()) {
    tier_.prefetch(*bundle.next, request.account);
  }
}

void ShardReader::fetch_cold(const ReadRequest& request, const ShardBounds& bounds,
                             storage::ShardReadOptions options,
                             std::unique_ptr<storage::ReadPlan> plan, TierObjectPtr bundle,
                             Reply<ReadOutcome> reply) {
  std::size_t reserved = 0;
  if (request.memory) {
    const std::size_t expected = expected_read_bytes(options);
    reserved = request.memory->grow_up_to(expected);
    if (reserved == 0) return reply(refuse(no_memory_for_read()));
    if (reserved < expected) {
      options.bytes_max = reserved;
      plan.reset();
    }
  }
  if (bundle) plan = storage::read_sealed_segment(bundle->segment, request.shard, options);
  if (!plan) plan = replica_.log().read_shard(request.shard, options);
  env_.run<Fetched>(
      Pool::kRead,
      [plan = std::move(plan), pinned = std::move(bundle), request, bounds] {
        if (is_read_abandoned(request)) return Fetched{};
        Fetched fetched = run(*plan, request, bounds.next);
        hide_erased(bounds.erased, fetched);
        return fetched;
      },
      [this, alive = lifetime_.flag(), request, bounds, reserved,
       reply = std::move(reply)](Result<Fetched> fetched) mutable {
        fetched = unless_abandoned(request, std::move(fetched));
        if (!fetched) return reply(refuse(fetched.error()));
        if (!*alive || replica_.retired()) return reply(shutting_down());
        fetched->reserved = reserved;
        finish(request, bounds, std::move(*fetched), std::move(reply));
      },
      request.account);
}

void ShardReader::fetch_compacted(const ReadRequest& request, const ShardBounds& bounds,
                                  Reply<ReadOutcome> reply) {
  storage::ShardReadOptions options = read_options(request, bounds);
  std::size_t reserved = 0;
  if (request.memory) {
    reserved = request.memory->grow_up_to(expected_read_bytes(options));
    if (reserved == 0) return reply(refuse(no_memory_for_read()));
    options.bytes_max = reserved;
  }
  env_.run<CompactedRead::Batches>(
      Pool::kRead,
      [read = CompactedRead(replica_.log(), request.shard, bounds, options), request]() mutable {
        return read_compacted(request, read);
      },
      [this, alive = lifetime_.flag(), request, bounds, reserved,
       reply = std::move(reply)](Result<CompactedRead::Batches> found) mutable {
        found = unless_abandoned(request, std::move(found));
        if (!found) return reply(refuse(found.error()));
        if (!*alive || replica_.retired()) return reply(shutting_down());
        if (!found->last && !found->error) {
          // Kafka clients would repeat a read without records forever.
          if (request.memory) request.memory->shrink(reserved);
          ReadRequest rest = request;
          rest.from = found->chunks_end;
          rest.after.reset();
          return read(rest, std::move(reply));
        }
        Fetched fetched{
            .entries = std::move(found->batches), .error = found->error, .reserved = reserved};
        if (!found->last && found->error) fetched.entries = std::unexpected(found->error->error);
        // finish() may drop batches from the end, unless there are none.
        if (fetched.entries && fetched.entries->empty()) fetched.last = found->last;
        finish(request, bounds, std::move(fetched), std::move(reply));
      },
      request.account);
}

struct ShardReader::PendingSearch {
  SearchRequest request;
  Reply<SearchOutcome> reply;
  // The shards of the plan, and the index of each in the request. The postponed parts follow.
  std::vector<storage::SearchedShard> shards = {};
  std::vector<std::size_t> parts = {};
  // Set if those shards are offloaded. `awaited` keeps the last download in the cache.
  std::shared_ptr<TierSearch> tier = {};
  TierObjectPtr awaited = {};
  MonotonicTime pinned_until = {};
};

void ShardReader::fetch_matches(ReadRequest request, Reply<ReadOutcome> reply) {
  const Offset stop = request.stop.value_or(Offset());
  // try_read() has compared `after` already.
  SearchRequest alone{.job = std::exchange(request.search, nullptr),
                      .parts = {{.shard = {.key = request.shard,
                                           .from = request.from,
                                           .below = stop > request.from ? stop : Offset(UINT64_MAX),
                                           .ignored_from = request.ignored_from}}},
                      .options = {.shard_bytes_max = request.bytes_max,
                                  .bytes_max = request.bytes_max,
                                  .level_mask = request.level_mask},
                      .memory = request.memory,
                      .account = request.account};
  search(std::move(alone), [this, request = std::move(request), reply = std::move(reply)](
                               std::expected<SearchOutcome, Refusal> outcome) mutable {
    if (!outcome) return reply(std::unexpected(std::move(outcome).error()));
    if (auto& found = outcome->front()) return reply(*std::move(found));
    if (stopping_) return reply(shutting_down());
    try_read(request, std::move(reply), {});
  });
}

void ShardReader::search(SearchRequest request, Reply<SearchOutcome> reply) {
  const auto pending = std::make_shared<PendingSearch>(std::move(request), std::move(reply));
  footer_loader_.for_each(
      pending->request.parts.size(),
      [this, pending](std::size_t index, storage::FooterSet& footers) {
        auto& [shard, after] = pending->request.parts[index];
        const auto bounds = after ? bounds_of_(shard.key) : std::nullopt;
        if (!bounds) return;
        const bool matches =
            continues({.shard = shard.key, .from = shard.from, .after = after}, *bounds, footers);
        if (footers.incomplete()) return;
        // An empty range is left to a plain read.
        if (!matches) shard.below = shard.from;
        // Footers are charged to no account, so a search must not collect those of all its shards.
        footers = {};
      },
      [this, pending](const Result<void>& compared) {
        if (compared) return admit_search(pending);
        pending->reply(refuse(compared.error()));
      },
      pending->request.account);
}

void ShardReader::admit_search(const SearchPtr& search) {
  if (stopping_) return search->reply(shutting_down());
  const std::uint64_t ticket = next_search_ticket_++;
  SearchJob& queued = *search->request.job;
  const bool admitted = queued.admit([this, &env = env_, alive = lifetime_.flag(), ticket] {
    env.post([this, alive, ticket] {
      if (*alive) resume_search(ticket);
    });
  });
  if (!admitted) {
    queued_searches_.emplace(ticket, search);
    return;
  }
  using Results = Result<std::vector<storage::SearchResult>>;
  storage::SearchPlan plan = plan_search(*search);
  env_.run<Results>(
      Pool::kSearch,
      // The job destroys the plan. That may close and delete files, which must not delay the
      // reactor.
      [job = search->request.job, shards = search->shards, plan = std::move(plan)]() mutable {
        return job->run(std::move(plan), shards);
      },
      [this, alive = lifetime_.flag(), search](Result<Results> results) {
        if (!results) return search->reply(refuse(results.error()));
        if (!*alive || replica_.retired()) return search->reply(shutting_down());
        if (!*results) return search->reply(refuse(results->error()));
        if (search->tier && download_for(search)) return;
        auto outcome = finish_search(*search, **std::move(results));
        if (!outcome) return search->reply(refuse(outcome.error()));
        search->reply(*std::move(outcome));
      });
}

storage::SearchPlan ShardReader::plan_search(PendingSearch& search) {
  storage::SearchOptions options = search.request.options;
  options.bytes_max = limit_read_bytes(options.bytes_max);
  const std::vector<SearchRequest::Part>& parts = search.request.parts;
  const std::vector<storage::SearchedShard> earlier = std::exchange(search.shards, {});
  const std::shared_ptr<TierSearch> repeated = std::exchange(search.tier, nullptr);
  search.parts.clear();
  std::vector<SearchRequest::Part> offloaded;
  std::vector<std::size_t> postponed;
  for (std::size_t index = 0; index < parts.size(); ++index) {
    storage::SearchedShard shard = parts[index].shard;
    // The shard may have changed while the job was waiting.
    const auto bounds = bounds_of_(shard.key);
    if (!bounds || shard.from < bounds->start || history_.is_ambiguous(shard.key)) continue;
    const ShardSource source = bounds->layout.source_of(shard.from);
    const bool is_local = source != ShardSource::kTier;
    shard.below = std::min(shard.below, is_local ? bounds->next : bounds->layout.log_start());
    shard.erased = bounds->erased;
    const bool compacted = source == ShardSource::kCompactedLog;
    if (shard.from >= shard.below || (compacted && parts.size() > 1)) continue;
    if (!search.shards.empty() && is_local != offloaded.empty()) {
      postponed.push_back(index);
      continue;
    }
    const auto after = time_to_compare(parts[index], bounds->start);
    if (!is_local) offloaded.push_back({.shard = shard, .after = after});
    search.shards.push_back(shard);
    search.parts.push_back(index);
    if (compacted) return CompactedRead::search(replica_.log(), shard, *bounds, options);
  }
  search.parts.insert(search.parts.end(), postponed.begin(), postponed.end());
  if (offloaded.empty()) return replica_.log().search_shards(search.shards, options);
  // A trim or an erasure during a download makes the job start over.
  search.tier = repeated && search.shards == earlier
                    ? repeated
                    : std::make_shared<TierSearch>(history_.state(), offloaded, options,
                                                   search.request.job->reads_until());
  return std::bind_front(&TierSearch::run, search.tier, tier_.cache_lookup());
}

bool ShardReader::download_for(const SearchPtr& search) {
  const TierWait wait = search->request.job->store_wait();
  const std::vector<TierObjectRef> wanted = search->tier->wanted();
  const std::optional<TierObjectRef> awaited = search->tier->take_awaited();
  search->awaited.reset();
  if (awaited) {
    tier_.load(*awaited, wait, [this, search](std::expected<TierObjectPtr, Refusal> object) {
      if (!object) return search->reply(std::unexpected(object.error()));
      search->awaited = *std::move(object);
      search->pinned_until = env_.now().monotonic + TierReader::kWaitMax / 3;
      admit_search(search);
    });
  }
  for (const TierObjectRef& object : wanted) tier_.prefetch(object, wait.account);
  return awaited.has_value();
}

Result<SearchOutcome> ShardReader::finish_search(const PendingSearch& search,
                                                 std::vector<storage::SearchResult> results) const {
  SearchOutcome outcome(search.request.parts.size());
  results.resize(search.parts.size(), {.postponed = true});
  std::size_t bytes = 0;
  for (std::size_t i = 0; i < results.size(); ++i) {
    storage::SearchResult& found = results[i];
    if (!found.last && !found.postponed) continue;
    const auto& [shard, after] = search.request.parts[search.parts[i]];
    const auto current = bounds_of_(shard.key);
    // No result can be omitted or truncated, because the job may have counted its records.
    if (!current) return fail(Errc::kUnavailable, "the shard was dropped");
    for (const Entry& batch : found.wanted) bytes += batch.payload.size();
    outcome[search.parts[i]] = {.batches = std::move(found.wanted),
                                .next = found.last ? found.last->end : shard.from,
                                .next_after = found.last ? found.last->append_time : after,
                                .bounds = *current,
                                .closed_time = current->closed_time(replica_.closed_time()),
                                .next_time = found.next_time};
  }
  const std::shared_ptr<net::Grant>& memory = search.request.memory;
  if (memory && bytes > 0 && !memory->grow(bytes)) return std::unexpected(no_memory_for_read());
  return outcome;
}

void ShardReader::resume_search(std::uint64_t ticket) {
  if (auto queued = queued_searches_.extract(ticket)) admit_search(queued.mapped());
}

ShardReader::Fetched ShardReader::run(storage::ReadPlan& plan, const ReadRequest& request,
                                      Offset below) {
  Fetched fetched{.entries = plan.run()};
  fetched.error = plan.error();
  check_for_holes(request, below, fetched);
  return fetched;
}

void ShardReader::hide_erased(const OffsetSet& erased, Fetched& fetched) {
  if (!fetched.entries) return;
  std::vector<Entry>& batches = *fetched.entries;
  std::size_t decoded_bytes = 0;
  for (auto batch = batches.begin(); batch != batches.end(); ++batch) {
    // The stored batches of one read can expand to gigabytes, which would occupy this thread for
    // minutes. The reader requests the rest in its next turn.
    if (decoded_bytes >= kReadBytesMax) {
      batches.erase(batch, batches.end());
      return;
    }
    const auto replaced = erase_records(*batch, erased, &decoded_bytes);
    if (replaced) continue;
    const OffsetRange offsets = offsets_of(batch->header);
    fetched.error = storage::ReadError{
        .error = replaced.error(),
        .offsets = storage::ReadError::Offsets{.from = offsets.from, .to = offsets.to}};
    batches.erase(batch, batches.end());
    if (batches.empty()) fetched.entries = std::unexpected(replaced.error());
    return;
  }
}

void ShardReader::check_for_holes(const ReadRequest& request, Offset below, Fetched& fetched) {
  if (!fetched.entries || request.level_mask != kLevelMaskAll) return;
  std::vector<Entry>& entries = *fetched.entries;
  const auto missing = first_missing(entries, request.from, below);
  if (!missing) return;
  fetched.error = storage::ReadError::of_missing(*missing);
  std::erase_if(entries,
                [&](const Entry& entry) { return entry.header.base_offset >= missing->to; });
  if (entries.empty()) fetched.entries = std::unexpected(fetched.error->error);
}

Result<void> ShardReader::charge(const ReadRequest& request, Fetched& fetched) {
  std::vector<Entry>& entries = *fetched.entries;
  if (!request.memory) return {};
  std::size_t needed = 0;
  for (const Entry& entry : entries) needed += entry.payload.size();
  std::size_t paid = fetched.reserved;
  if (needed > paid) paid += request.memory->grow_up_to(needed - paid);
  const bool fits = needed <= paid;
  while (needed > paid) {
    needed -= entries.back().payload.size();
    entries.pop_back();
  }
  request.memory->shrink(paid - needed);
  if (!fits && entries.empty()) return std::unexpected(no_memory_for_read());
  return {};
}

void ShardReader::finish(const ReadRequest& request, const ShardBounds& planned, Fetched fetched,
                         Reply<ReadOutcome> reply) {
  // A bad object says nothing about this replica, and no reader may skip its records.
  if (fetched.error && planned.layout.source_of(request.from) == ShardSource::kTier &&
      fetched.error->error.code() != Errc::kTooLarge) {
    if (!fetched.entries)
      return reply(std::unexpected(tier_unavailable(fetched.error->error.message())));
    fetched.error.reset();
  }
  // The replica may have applied the trim and become the leader since the read was planned.
  const auto was_trimmed = [&] {
    return !replica_.halted() && is_trimmed_since(planned, bounds_of_(request.shard));
  };
  if (fetched.error && fetched.error->missing &&
      (replica_.may_lack_trimmed_records() || was_trimmed())) {
    // The records were trimmed on other replicas, and this one has not applied the trim yet.
    return reply(
        refuse(Errc::kUnavailable, "the records are temporarily unavailable on this node; retry"));
  }
  if (fetched.error) {
    Refusal refusal = unreadable_offsets(*fetched.error, request.shard);
    // The group keeps serving intact records, but refuses appends until the operator intervenes.
    // The survivor of a lost quorum, however, can lack records although its disk is sound.
    const bool was_lost = fetched.error->missing && replica_.core().recovery() > 0;
    if (refusal.error.code() == Errc::kCorrupt && !was_lost)
      replica_.halt_unreadable(refusal.error);
    if (!fetched.entries) return reply(std::unexpected(std::move(refusal)));
  }
  const auto bounds = bounds_of_(request.shard);
  if (!bounds) return reply(refuse(Errc::kUnavailable, "the shard was dropped"));
  if (auto charged = charge(request, fetched); !charged) return reply(refuse(charged.error()));
  // A plan returns at least one entry if any matches. An empty result means that the level mask
  // excluded everything up to the watermark at planning time.
  ReadOutcome outcome{.batches = std::move(*fetched.entries),
                      .next = planned.next,
                      .next_after = planned.last_append,
                      .bounds = *bounds,
                      .closed_time = bounds->closed_time(replica_.closed_time())};
  const auto kept = static_cast<std::ptrdiff_t>(std::min(outcome.batches.size(), kReadBatchesMax));
  outcome.batches.erase(outcome.batches.begin() + kept, outcome.batches.end());
  // A plain read has covered everything up to its last batch.
  if (!fetched.last && !outcome.batches.empty()) {
    const EntryHeader& last = outcome.batches.back().header;
    fetched.last = {.end = last.base_offset + last.record_count, .append_time = last.append_time};
  }
  if (fetched.last) {
    outcome.next = fetched.last->end;
    outcome.next_after = fetched.last->append_time;
  }
  reply(std::move(outcome));
}

void ShardReader::on_applied(const Entry& entry) {
  if (parked_count_ == 0) return;
  if (entry.header.kind == EntryKind::kBatch && parked_.contains(entry.header.shard)) {
    if (std::ranges::find(ready_, entry.header.shard) == ready_.end()) {
      ready_.push_back(entry.header.shard);
    }
    schedule_wake();
  }
  if (lowest_close_ && entry.header.append_time >= *lowest_close_) {
    closed_moved_ = true;
    schedule_wake();
  }
}

void ShardReader::on_bounds_changed(ShardKey shard) {
  if (!bounds_of_(shard)) history_.forget(shard);
  if (!parked_.contains(shard)) return;
  ready_.push_back(shard);
  schedule_wake();
}

void ShardReader::on_restored() {
  ready_ = parked_shards();
  schedule_wake();
}

void ShardReader::schedule_wake() {
  if (wake_posted_) return;
  wake_posted_ = true;
  post_after_acknowledgments(env_, lifetime_, [this] { wake_ready(); });
}

std::vector<ShardKey> ShardReader::parked_shards() const {
  std::vector<ShardKey> shards;
  shards.reserve(parked_.size());
  for (const auto& [shard, parked] : parked_) shards.push_back(shard);
  std::ranges::sort(shards);
  return shards;
}

void ShardReader::wake_ready() {
  wake_posted_ = false;
  for (const ShardKey shard : std::exchange(ready_, {})) wake(shard, any_read);
  if (!std::exchange(closed_moved_, false)) return;
  lowest_close_.reset();
  const auto is_closed = [this](const ReadRequest& request) {
    if (!request.close) return false;
    if (*request.close <= replica_.closed_time()) return true;
    lowest_close_ = std::min(lowest_close_.value_or(WallTime::max()), *request.close);
    return false;
  };
  for (const ShardKey shard : parked_shards()) wake(shard, is_closed);
}

void ShardReader::wake(ShardKey shard, const std::function<bool(const ReadRequest&)>& selects) {
  const auto found = parked_.find(shard);
  if (found == parked_.end()) return;
  std::list<ParkedRead> woken;
  for (auto next = found->second.begin(); next != found->second.end();) {
    const auto each = next++;
    if (selects(each->request)) woken.splice(woken.end(), found->second, each);
  }
  if (woken.empty()) return;
  if (found->second.empty()) parked_.erase(found);
  parked_count_ -= woken.size();
  const MonotonicTime now = env_.now().monotonic;
  const auto bounds = bounds_of_(shard);
  for (ParkedRead& parked : woken) {
    const ReadRequest& request = parked.request;
    const bool has_records = bounds && request.from < bounds->next;
    const bool closed = request.close && *request.close <= replica_.closed_time();
    if ((has_records || closed) && !stopping_ && may_read_wait(request, now) &&
        !pacer_.admit(shard, replica_.closed_time())) {
      // A reader that needs only the closed time already has records that it cannot return yet.
      const MonotonicTime until = has_records ? parked.arrival + TailPacer::kCollectTime : now;
      hold(std::move(parked), until);
      continue;
    }
    // Release the place first, or an account at its limit could not park the read again.
    parked.slot = {};
    try_read(request, std::move(parked.reply), {});
  }
}

void ShardReader::wake_canceled(std::span<const ShardKey> shards) {
  for (const ShardKey shard : shards) wake(shard, is_read_canceled);
  pacer_.resume_canceled();
}

void ShardReader::end_waits_of_deleted_streams(MonotonicTime now) {
  const auto table = router_.table();
  if (table == nullptr || table->deleted_id_sum() == 0) return;
  for (auto& [shard, reads] : parked_) {
    if (!table->is_deleted(shard.stream)) continue;
    for (ParkedRead& read : reads) read.request.deadline = earliest_deadline_ = now;
  }
}

std::optional<MonotonicTime> ShardReader::on_timer(const Now& now) {
  if (next_cancel_scan_ <= now.monotonic) {
    next_cancel_scan_ = now.monotonic + kCancelScanSpacing;
    wake_canceled(parked_shards());
    end_waits_of_deleted_streams(now.monotonic);
    // A user with a long queue of searches must not pin the whole cache.
    for (const auto& [ticket, queued] : queued_searches_) {
      if (queued->pinned_until <= now.monotonic) queued->awaited.reset();
    }
  }
  if (parked_count_ > 0 && earliest_deadline_ <= now.monotonic) {
    earliest_deadline_ = MonotonicTime::max();
    const auto has_expired = [this, &now](const ReadRequest& request) {
      // A replica that has lost its leader or its leadership sends the other readers away, too.
      if (request.deadline <= now.monotonic || wait_refusal(request.close, now)) return true;
      earliest_deadline_ = std::min(earliest_deadline_, request.deadline);
      return false;
    };
    for (const ShardKey shard : parked_shards()) wake(shard, has_expired);
  }
  if (requested_closed_time_ && next_close_at_ <= now.monotonic) try_advance_closed_time(now);
  std::optional<MonotonicTime> next = pacer_.on_timer(now.monotonic);
  if (const auto poll = tier_.on_timer(now.monotonic)) next = std::min(next.value_or(*poll), *poll);
  if (parked_count_ > 0) next = std::min(next.value_or(earliest_deadline_), earliest_deadline_);
  if (requested_closed_time_) next = std::min(next.value_or(next_close_at_), next_close_at_);
  return next;
}

void ShardReader::request_closed_time(WallTime time) {
  requested_closed_time_ = requested_closed_time_ ? std::max(*requested_closed_time_, time) : time;
  const Now now = env_.now();
  if (next_close_at_ <= now.monotonic) {
    try_advance_closed_time(now);
  } else {
    replica_.wake_by(next_close_at_);
  }
}

void ShardReader::try_advance_closed_time(const Now& now) {
  if (!requested_closed_time_) return;
  const WallTime requested_time = *requested_closed_time_;
  requested_closed_time_.reset();
  // An applied or in-flight entry already has a sufficient append time.
  if (replica_.closed_time() >= requested_time || replica_.last_append_time() >= requested_time)
    return;
  // Allow a short burst of closed-time entries, so that single records reach a live tail
  // immediately.
  close_budget_until_ = std::max(close_budget_until_, now.monotonic) + kClosedTimeEntrySpacing;
  next_close_at_ = close_budget_until_ - kClosedTimeEntryBurst * kClosedTimeEntrySpacing;
  if (!replica_.admitting()) return;
  Entry closed_time_entry;
  closed_time_entry.header.kind = EntryKind::kNoOp;
  const bool proposed =
      replica_.space(kClosedTimeEntryBytes) == storage::SpaceStatus::kReady &&
      replica_.propose_at_least(requested_time, std::move(closed_time_entry)).has_value();
  if (!proposed) {
    requested_closed_time_ = requested_time;
    next_close_at_ = now.monotonic + kClosedTimeEntrySpacing;
    replica_.wake_by(next_close_at_);
  }
}

void ShardReader::stop() {
  stopping_ = true;
  tier_.stop();
  for (const auto& [ticket, queued] : std::exchange(queued_searches_, {})) admit_search(queued);
  for (const ShardKey shard : parked_shards()) wake(shard, any_read);
  pacer_.resume_if([](const TailPacer::Poll& /*poll*/) { return true; });
}

}  // namespace lignum::server
