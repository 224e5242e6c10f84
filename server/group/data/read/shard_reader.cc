#include "server/group/data/read/shard_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "net/proto/backup.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"
#include "server/group/data/read/compacted_log_reader.h"
#include "server/group/data/read/long_polls.h"
#include "server/group/data/read/read_limits.h"
#include "server/group/data/read/shard_searcher.h"
#include "server/group/data/read/shard_store.h"
#include "server/group/data/read/tier_reader.h"
#include "server/group/replica_replies.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/group/tier_cache.h"
#include "server/replica/replica.h"
#include "server/state/meta/stream_config.h"
#include "server/state/shard/shard_layout.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_erasure.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_contents.h"
#include "storage/log/log_reader.h"
#include "storage/log/read_plan.h"

namespace lignum::server {

namespace {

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

std::unexpected<Refusal> other_history(const ShardBounds& bounds) {
  return std::unexpected(Refusal{
      .error = Error(
          Errc::kOtherHistory,
          "the log does not match the reader's position; it was rolled back since the last read"),
      .bounds = bounds});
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

template <typename T>
Result<T> unless_abandoned(const ReadRequest& request, Result<T> result) {
  if (!is_read_abandoned(request)) return result;
  return fail(Errc::kCancelled, "the client has canceled the read or disconnected");
}

CompactedRead::Batches read_compacted(const ReadRequest& request, CompactedRead& read) {
  return is_read_abandoned(request) ? CompactedRead::Batches{} : read.read();
}

bool is_listed_as_compacted(const Router& router, StreamId id) {
  const auto table = router.table();
  const net::StreamRoute* const stream = table ? table->find(id) : nullptr;
  return stream != nullptr && is_compacted(*stream);
}

TierWait store_wait(const ReadRequest& request) {
  return {.account = request.account,
          .deadline = request.store_deadline,
          .abandoned = request.abandoned};
}

}  // namespace

ShardReader::ShardReader(const LongPolls::Deps& deps, ShardSearcher& searcher)
    : replica_(deps.replica),
      env_(deps.env),
      router_(deps.router),
      store_(deps.store),
      searcher_(searcher),
      polls_(deps, [this](const ReadRequest& request, Reply<ReadOutcome> reply) {
        try_read(request, std::move(reply), {});
      }) {}

void ShardReader::try_read(const ReadRequest& request, Reply<ReadOutcome> reply,
                           storage::FooterSet footers) {
  const auto shard = store_.open(request.shard);
  if (!shard) return reply(std::unexpected(shard.error()));
  const ShardBounds bounds = bounds_of(shard->state());
  if (request.from < bounds.start) {
    reply(std::unexpected(
        Refusal{.error = Error(Errc::kTrimmed,
                               fmt::format("offset {} was trimmed; the first retained offset is {}",
                                           request.from.value(), bounds.start.value())),
                .bounds = bounds}));
    return;
  }
  if (bounds.successor && request.from >= bounds.next) {
    return reply(beyond_seal(request.from, *bounds.successor));
  }
  if (request.from > bounds.next && !replica_.admitting()) {
    // The offset may already exist on the leader.
    return reply(std::unexpected(not_admitting(replica_)));
  }
  if (request.from > bounds.next && !request.linearizable && !replica_.leads_alone()) {
    // The offset may exist: followers can apply an entry before the leader's own disk has it.
    return read_when_confirmed(request, std::move(reply));
  }
  if (request.after) {
    const auto continues = shard->continues(request.from, *request.after, footers);
    if (!continues) {
      return store_.footer_loader().retry(std::move(footers), std::move(reply),
                                          std::bind_front(&ShardReader::try_read, this, request),
                                          request.account);
    }
    if (!*continues) return reply(other_history(bounds));
    if (request.from > bounds.start && bounds.layout.source_of(request.from) == ShardSource::kTier)
      return compare_offloaded(request, bounds, std::move(reply));
  }
  serve(request, bounds, std::move(reply));
}

void ShardReader::serve(const ReadRequest& request, const ShardBounds& bounds,
                        Reply<ReadOutcome> reply) {
  if (request.from > bounds.next) {
    return reply(std::unexpected(Refusal{
        .error =
            Error(Errc::kOffsetOutOfRange, fmt::format("offset {} is above the watermark {}",
                                                       request.from.value(), bounds.next.value())),
        .bounds = bounds}));
  }
  if (request.from < bounds.next && !request.bounds_only) {
    if (may_be_too_stale(request, bounds)) return read_when_confirmed(request, std::move(reply));
    fetch(request, bounds, std::move(reply));
    return;
  }
  polls_.wait(request, bounds, std::move(reply));
}

bool ShardReader::may_be_too_stale(const ReadRequest& request, const ShardBounds& bounds) const {
  if (request.linearizable || replica_.alone()) return false;
  // This replica may have missed the shard's first compaction.
  if (!bounds.compacted && !is_listed_as_compacted(router_, request.shard.stream)) return false;
  return current_at_ < env_.now().monotonic - kCompactedStalenessMax;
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
  store_.tier().find_record({.shard = request.shard, .from = Offset(request.from.value() - 1)},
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

void ShardReader::fetch(const ReadRequest& request, const ShardBounds& bounds,
                        Reply<ReadOutcome> reply) {
  if (request.search) return fetch_matches(request, std::move(reply));
  const ShardSource source = bounds.layout.source_of(request.from);
  if (source == ShardSource::kCompactedLog)
    return fetch_compacted(request, bounds, std::move(reply));
  if (source == ShardSource::kTier) {
    return store_.tier().find_bundle(
        {.shard = request.shard, .from = request.from}, store_wait(request),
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
  auto bounds = store_.bounds(request.shard);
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
  store_.tier().load({.kind = TierObjectKind::kBundle, .record = bundle.record},
                     store_wait(request),
                     [this, request, bundle, reply = std::move(reply)](auto loaded) mutable {
                       if (!loaded) return reply(std::unexpected(loaded.error()));
                       fetch_offloaded(request, bundle, *std::move(loaded), std::move(reply));
                     });
  // Once per bundle: in a full cache, a prefetch at every step would displace other readers.
  if (bundle.next && request.from == intact && bounds->next < bounds->layout.log_start()) {
    store_.tier().prefetch(*bundle.next, request.account);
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
        if (!*alive || replica_.retired()) return reply(std::unexpected(shutting_down()));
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
        if (!*alive || replica_.retired()) return reply(std::unexpected(shutting_down()));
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
  searcher_.search(std::move(alone), [this, request = std::move(request), reply = std::move(reply)](
                                         std::expected<SearchOutcome, Refusal> outcome) mutable {
    if (!outcome) return reply(std::unexpected(std::move(outcome).error()));
    if (auto& found = outcome->front()) return reply(*std::move(found));
    if (store_.stopped()) return reply(std::unexpected(shutting_down()));
    try_read(request, std::move(reply), {});
  });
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
    return !replica_.halted() && is_trimmed_since(planned, store_.bounds(request.shard));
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
  const auto bounds = store_.bounds(request.shard);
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

}  // namespace lignum::server
