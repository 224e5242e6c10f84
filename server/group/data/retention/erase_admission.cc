#include "server/group/data/retention/erase_admission.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/access/access_table.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"
#include "server/group/data/retention/trimmer.h"
#include "server/group/replica_replies.h"
#include "server/group/requests.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/offset_set.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_reader.h"
#include "storage/format/record_erasure.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

namespace {

// Returns the lowest offset from `from` on that is the first or the last of a range. Only a batch
// with such an offset can be erased in part, and erasing a whole batch always succeeds.
std::optional<Offset> next_range_edge(const OffsetSet& offsets, Offset from) {
  const auto ranges = offsets.ranges();
  const auto range = std::ranges::upper_bound(ranges, from, {}, &OffsetRange::to);
  if (range == ranges.end()) return std::nullopt;
  return range->from >= from ? range->from : Offset(range->to.value() - 1);
}

// Erases `offsets` from those batches that might not fit afterwards. Returns true if there is one.
Result<bool> erase_from_large_batches(std::vector<Entry> batches, const OffsetSet& offsets) {
  bool found = false;
  for (Entry& batch : batches) {
    TRY_ASSIGN(reader, BatchReader::open(batch.payload.bytes()));
    if (reader.remaining().size() <= kBatchRecordsBytesMax) continue;
    found = true;
    const auto erased = erase_records(batch, offsets);
    if (erased) continue;
    const OffsetRange range = offsets_of(batch.header);
    // `logctl erase` recognizes the beginning of this message.
    return fail(erased.error().code(),
                fmt::format("cannot erase only some of the offsets {} to {}: {}",
                            range.from.value(), range.to.value() - 1, erased.error().message()));
  }
  return found;
}

// Counts the ranges as ShardState does at its limit, where it merges those below `start` into one.
std::size_t ranges_after_merge(const OffsetSet& erased, Offset start) {
  const auto ranges = erased.ranges();
  const auto retained = std::ranges::lower_bound(ranges, start, {}, &OffsetRange::from);
  return static_cast<std::size_t>(ranges.end() - retained) + (retained == ranges.begin() ? 0 : 1);
}

}  // namespace

struct EraseAdmission::Trial {
  EraseRequest request;
  Decided decided;
  // The offsets that were already erased when the trial began.
  OffsetSet erased_before{};
  // The batches below this offset have passed.
  Offset position{};
  bool has_large_batch = false;
};

void EraseAdmission::erase(const EraseRequest& request, Reply<Done> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting(replica_)));
  // The client may have read the records from a follower that is ahead of this replica.
  when_confirmed(replica_, request.deadline,
                 [this, request,
                  reply = std::move(reply)](const std::expected<Done, Refusal>& confirmed) mutable {
                   if (!confirmed) return reply(confirmed);
                   admit(request, std::move(reply));
                 });
}

void EraseAdmission::admit(const EraseRequest& request, Reply<Done> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting(replica_)));
  if (const auto checked = check_shard(request); !checked) return reply(refuse(checked.error()));
  check_records(request, [this, alive = lifetime_.flag(), request,
                          reply = std::move(reply)](const Result<void>& admitted) mutable {
    if (!*alive) return reply(std::unexpected(shutting_down()));
    if (!replica_.admitting()) return reply(std::unexpected(not_admitting(replica_)));
    // The shard may have changed while its batches were read.
    const auto valid = admitted ? check_shard(request) : admitted;
    if (!valid) return reply(refuse(valid.error()));
    propose(request, std::move(reply));
  });
}

Result<void> EraseAdmission::check_shard(const EraseRequest& request) const {
  const Shard* const shard = state_.find(request.shard);
  if (shard == nullptr) return std::unexpected(state_.not_open(request.shard));
  if (shard->compaction) return std::unexpected(deleted_only_by_compaction());
  const Offset last(request.offsets.end_offset().value() - 1);
  if (shard->successor && last >= shard->successor->first) {
    return fail(Errc::kUnavailable, "the shard has moved; retry");
  }
  if (last >= shard->next) {
    return fail(Errc::kOffsetOutOfRange,
                fmt::format("offset {} is beyond the end of the shard ({}); nothing was erased",
                            last.value(), shard->next.value()));
  }
  return {};
}

void EraseAdmission::propose(const EraseRequest& request, Reply<Done> reply) {
  const auto is_erased = [this, key = request.shard, offsets = request.offsets] {
    const Shard* const shard = state_.find(key);
    return shard == nullptr || shard->erased.includes(offsets);
  };
  if (is_erased()) return reply(Done{});
  const auto id = propose_(encode_erase_records(request.shard, request.offsets));
  if (!id) return reply(refuse(id.error()));
  in_flight_.push_back(
      {.index = id->index, .shard = request.shard, .ranges = request.offsets.ranges().size()});
  when_applied(
      replica_, *id, request.deadline,
      [is_erased, group = replica_.group(),
       reply = std::move(reply)](const std::expected<Done, Refusal>& applied) mutable {
        if (!applied || is_erased()) return reply(applied);
        reply(refuse(Errc::kTooLarge,
                     fmt::format("group {} has reached its limit of {} ranges of erased "
                                 "offsets; erase whole periods of time, or trim the stream",
                                 group.value(), ShardState::kErasedRangesMax)));
      });
}

void EraseAdmission::check_records(const EraseRequest& request, Decided decided,
                                   storage::FooterSet footers) {
  if (!request.last_append) return compare(request, std::nullopt, std::move(decided));
  const auto shard = store_.open(request.shard);
  if (!shard) return decided(std::unexpected(shard.error().error));
  const Offset last(request.offsets.end_offset().value() - 1);
  // A trimmed record cannot be compared. Then all the offsets are trimmed, so none is readable.
  if (last < shard->state().start) return compare(request, request.last_append, std::move(decided));
  if (shard->layout().source_of(last) == ShardSource::kTier) {
    return store_.tier().find_record(
        {.shard = request.shard, .from = last}, TierObjectKind::kBundle,
        {.account = request.account},
        [this, request, decided = std::move(decided)](const auto& found) mutable {
          if (!found) return decided(std::unexpected(found.error().error));
          compare(request, found->time, std::move(decided));
        });
  }
  if (const auto appended = shard->append_time_at(last, footers)) {
    return compare(request, *appended, std::move(decided));
  }
  store_.footer_loader().load(
      std::move(footers),
      [this, request, decided = std::move(decided)](Result<storage::FooterSet> loaded) mutable {
        if (!loaded) return decided(std::unexpected(loaded.error()));
        check_records(request, std::move(decided), *std::move(loaded));
      },
      request.account);
}

void EraseAdmission::compare(const EraseRequest& request, std::optional<WallTime> appended,
                             Decided decided) {
  if (appended != request.last_append) {
    const auto last = request.offsets.end_offset().value() - 1;
    if (!appended) {
      return decided(
          fail(Errc::kUnavailable, fmt::format("cannot read offset {} from the log; retry", last)));
    }
    return decided(
        fail(Errc::kOtherHistory,
             fmt::format("offset {} is not the record that was read, because the shard was rolled "
                         "back or recreated; search for the records again",
                         last)));
  }
  const Shard* const shard = state_.find(request.shard);
  if (shard == nullptr || shard->erased.includes(request.offsets)) return decided({});
  // A trial holds a batch of up to 8 MiB and occupies the read pool, so those of one account take
  // turns.
  auto& queue = trials_[request.account];
  Decided on_decided = [this, alive = lifetime_.flag(), account = request.account,
                        decided = std::move(decided)](const Result<void>& outcome) mutable {
    decided(outcome);
    if (*alive) env_.post(lifetime_.guard([this, account] { start_next(account); }));
  };
  queue.push_back(
      std::make_shared<Trial>(Trial{.request = request, .decided = std::move(on_decided)}));
  if (queue.size() == 1) read_next(queue.front());
}

void EraseAdmission::start_next(const std::string& account) {
  auto& queue = trials_.at(account);
  queue.pop_front();
  if (!queue.empty()) return read_next(queue.front());
  trials_.erase(account);
}

void EraseAdmission::read_next(const std::shared_ptr<Trial>& trial) {
  const EraseRequest& request = trial->request;
  // The state of a replica that has stopped may already be freed.
  const Shard* const shard = replica_.admitting() ? state_.find(request.shard) : nullptr;
  if (shard == nullptr) {
    return trial->decided(fail(Errc::kUnavailable, "the shard is no longer served here; retry"));
  }
  if (trial->position == Offset()) trial->erased_before = shard->erased;
  // A trim can end inside a batch, so a trimmed offset may belong to the first retained batch.
  const Offset from = std::max(
      next_range_edge(request.offsets, trial->position).value_or(shard->next), shard->start);
  if (from >= shard->next) return trial->decided(decide(*trial, *shard));
  if (env_.now().monotonic >= request.deadline) {
    return trial->decided(
        fail(Errc::kTimeout, "timed out checking the batches; erase fewer records at a time"));
  }
  // The reader has replaced the records that are already erased, so the trial includes them.
  reader_.read({.shard = request.shard,
                .from = from,
                .bytes_max = 1,
                .confirm_by = request.deadline,
                .memory = request.memory,
                .account = request.account},
               [this, trial](std::expected<ReadOutcome, Refusal> read) {
                 if (read) {
                   trial->position = read->next;
                   return try_batches(trial, std::move(read->batches));
                 }
                 const Refusal& refusal = read.error();
                 if (refusal.error.code() != Errc::kTooLarge || !refusal.readable_from) {
                   return trial->decided(std::unexpected(refusal.error));
                 }
                 // An earlier erasure has made this batch unreadable, and erasing more of it is the
                 // remedy.
                 trial->position = *refusal.readable_from;
                 read_next(trial);
               });
}

void EraseAdmission::try_batches(const std::shared_ptr<Trial>& trial, std::vector<Entry> batches) {
  // The reader has charged these bytes to the request.
  std::size_t charged = 0;
  for (const Entry& batch : batches) charged += batch.payload.size();
  env_.run<Result<bool>>(
      Pool::kRead,
      [batches = std::move(batches), offsets = trial->request.offsets]() mutable {
        return erase_from_large_batches(std::move(batches), offsets);
      },
      [this, alive = lifetime_.flag(), trial, charged](Result<Result<bool>> large) {
        if (trial->request.memory) trial->request.memory->shrink(charged);
        if (!*alive) return trial->decided(fail(Errc::kShuttingDown, "the node is shutting down"));
        if (!large) return trial->decided(std::unexpected(large.error()));
        if (!*large) return trial->decided(std::unexpected(large->error()));
        if (**large) trial->has_large_batch = true;
        read_next(trial);
      },
      trial->request.account);
}

bool EraseAdmission::is_erasing(ShardKey shard) const {
  return std::ranges::find(in_flight_, shard, &InFlight::shard) != in_flight_.end();
}

Result<void> EraseAdmission::decide(const Trial& trial, const Shard& shard) {
  std::erase_if(in_flight_,
                [this](const InFlight& each) { return each.index <= replica_.applied().index; });
  // Two erasures that each leave a batch small enough may not do so together.
  if (trial.has_large_batch &&
      (shard.erased != trial.erased_before || is_erasing(trial.request.shard))) {
    return fail(Errc::kUnavailable, "other records of the shard are being erased; retry");
  }
  return check_ranges(trial.request, shard);
}

Result<void> EraseAdmission::check_ranges(const EraseRequest& request, const Shard& shard) const {
  const std::size_t before = ranges_after_merge(shard.erased, shard.start);
  const std::size_t after = ranges_after_merge(shard.erased.with(request.offsets), shard.start);
  // Erasing the records between ranges joins them, which must be possible at the limit. Concurrent
  // requests get no credit for that, because they may all join the same ranges.
  const std::size_t added =
      is_erasing(request.shard) ? request.offsets.ranges().size() : after - std::min(after, before);
  if (added == 0) return {};
  std::map<StreamId, std::size_t> by_stream{{request.shard.stream, added}};
  for (const auto& [key, each] : state_.shards()) {
    if (!each.erased.empty()) by_stream[key.stream] += ranges_after_merge(each.erased, each.start);
  }
  // Otherwise a user could exceed the share by sending many requests at once.
  for (const InFlight& each : in_flight_) by_stream[each.shard.stream] += each.ranges;
  std::size_t total = 0;
  for (const auto& [stream, ranges] : by_stream) total += ranges;
  constexpr std::size_t kLimit = ShardState::kErasedRangesMax;
  if (total <= kLimit / 2) return {};

  const auto table = router_.table();
  if (table == nullptr)
    return fail(Errc::kUnavailable, "the cluster metadata is unavailable; retry");
  const auto users = router_.metadata().users();
  const auto user = users->find(request.account);
  const bool has_share = user != users->end() && !user->second.may(Permission::kAdmin, {});
  // The state does not record who erased a range, so a user is charged for every stream in which
  // the user could have done so. The error thus never names a stream that the user may not see.
  std::size_t held_ranges = 0;
  std::pair<std::size_t, std::string> largest;
  for (const auto& [id, ranges] : by_stream) {
    const net::StreamRoute* const stream = table->find(id);
    if (stream == nullptr || (has_share && !user->second.may(Permission::kManage, stream->name)))
      continue;
    held_ranges += ranges;
    if (ranges > largest.first) largest = {ranges, stream->name};
  }
  // As with the offsets of consumer groups, a user may hold no more than remains free.
  if (total + (has_share ? held_ranges : 0) <= kLimit) return {};
  return fail(
      Errc::kTooLarge,
      fmt::format(
          "this erasure exceeds {}the {} ranges of erased offsets of group {}, of which stream "
          "'{}' would hold {}. Trim or delete that stream, or erase whole periods of it",
          has_share ? "your share of " : "", kLimit, replica_.group().value(), largest.second,
          largest.first));
}

}  // namespace lignum::server
