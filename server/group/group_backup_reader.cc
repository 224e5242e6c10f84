#include "server/group/group_backup_reader.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "net/proto/backup.pb.h"
#include "net/proto/commands.pb.h"
#include "net/proto/parse_proto.h"
#include "net/routing/shard_moves.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/base/waiters.h"
#include "server/group/data/read/closed_time_proposer.h"
#include "server/group/replica_replies.h"
#include "server/group/requests.h"
#include "server/replica/housekeeper.h"
#include "server/replica/replica.h"
#include "server/state/shard/consumer_table.h"
#include "server/state/shard/dropped_shards.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/shard_state_codec.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/feature_level.h"
#include "storage/format/log_position.h"
#include "storage/log/footer_set.h"
#include "storage/log/log_space.h"

namespace lignum::server {

namespace {

void add_shard(const ShardState& shards, ShardKey key, schema::GroupState& state) {
  const Shard* const shard = shards.find(key);
  if (shard == nullptr) return;
  schema::ShardEnd& end = *state.add_shards();
  end.set_stream(key.stream.value());
  end.set_shard(key.shard.value());
  end.set_start(backed_up_from(*shard).value());
  end.set_next(shard->next.value());
  end.set_local_start(shard->local_start.value());
  end.set_last_append_us(to_micros(shard->last_append));
  end.set_event_lead_us(to_micros(shard->event_time_lead));
  end.set_chain_low(shard->chain.low);
  end.set_chain_high(shard->chain.high);
  for (const std::uint64_t number : shard->erased.encode()) end.add_erased(number);
  if (!shard->compaction) return;
  // In the same page, because a compaction may end between two pages.
  const int index = state.shards_size();
  add_shard(shards, net::compacted_log_of(key), state);
  if (index < state.shards_size()) {
    state.mutable_shards(index)->set_compacted_records(shard->compaction->current.records);
  }
}

void add_shard_of_key(const ShardState& shards, std::string_view key, schema::GroupState& state) {
  const auto parsed = parse_state_key(key);
  if (parsed && !net::is_compacted_log(parsed->shard)) add_shard(shards, parsed->shard, state);
}

}  // namespace

std::optional<std::string> backup_value(std::string_view key, std::string_view value) {
  // Restored records start a new retention period, because time was not counted since the backup.
  if (key == "ages") return std::nullopt;
  // Exclude producer state, because producers that are still running are ahead of it.
  if (key.starts_with('s')) {
    const auto parsed = parse_state_key(key);
    if (parsed && parsed->producer) return std::nullopt;
  }
  // Strip the members, so that all consumers rejoin after a restore and read the backed-up offsets.
  // Stream keys in the metadata group also begin with 't', but they are shorter.
  if (ConsumerTable::home_of(key)) return ConsumerTable::without_members(value);
  // Replica placement.
  if (key.starts_with('g')) return std::nullopt;
  if (key == "c") {
    schema::ClusterRecord record;
    if (!parse_proto(record, value)) return std::nullopt;
    // A restore discards the nodes, but their hosts decide who owns a tier.
    if (FeatureLevel(record.feature_level()) < kTieringLevel) record.clear_nodes();
    return record.SerializeAsString();
  }
  return std::string(value);
}

GroupBackupReader::GroupBackupReader(Replica& replica, Env& env, const StateMachine& machine)
    : replica_(replica),
      env_(env),
      machine_(machine),
      shards_(dynamic_cast<const ShardState*>(&machine)) {}

void GroupBackupReader::closed_time(MonotonicTime deadline, Reply<WallTime> reply) {
  replica_.confirm_read(deadline, [this, reply = std::move(reply)](
                                      const Result<void>& confirmed) mutable {
    if (confirmed) return reply(replica_.closed_time());
    reply(std::unexpected(Refusal{.error = confirmed.error(), .leader = replica_.other_leader()}));
  });
}

void GroupBackupReader::state(const std::string& after_key, MonotonicTime deadline,
                              Reply<GroupStatePage> reply) {
  closed_time(deadline, [this, after_key, reply = std::move(reply)](
                            const std::expected<WallTime, Refusal>& closed) mutable {
    if (!closed) return reply(std::unexpected(closed.error()));
    if (!unread_pages_.contains(after_key)) unread_pages_ = pages_after(after_key);
    last_page_at_ = env_.now().monotonic;
    reply(std::move(unread_pages_.extract(after_key).mapped()));
  });
}

void GroupBackupReader::expire_pages(MonotonicTime now) {
  if (now > last_page_at_ + kMinute) unread_pages_.clear();
}

GroupBackupReader::Pages GroupBackupReader::pages_after(const std::string& after_key) const {
  GroupStatePage empty;
  empty.state.set_group(replica_.group().value());
  empty.applied = replica_.applied().index;
  empty.closed_time = replica_.closed_time();
  Pages pages{{after_key, empty}};
  GroupStatePage* page = &pages.at(after_key);
  std::size_t bytes = 0;
  machine_.for_each([&](std::string_view key, std::string_view value) {
    if (page->more || key <= after_key) return;
    // A restore builds the tier from the backup's list, which is newer.
    // It writes no records of dropped shards to the disk, so it need not know them.
    if (shards_ != nullptr && (TierTable::owns_key(key) || DroppedShards::owns_key(key))) return;
    auto retained = backup_value(key, value);
    if (!retained) return;
    // The ShardEnd of a shard repeats its erased offsets.
    const std::size_t copies = shards_ != nullptr && key.starts_with('s') ? 2 : 1;
    if (bytes > 0 && bytes + key.size() + copies * retained->size() > kBytesMax) {
      page->more = true;
      if (shards_ != nullptr) return;
      page = &pages.emplace(page->state.pairs().rbegin()->key(), empty).first->second;
      bytes = 0;
    }
    // Allows for the framing of the pair and the ShardEnd that may accompany it.
    constexpr std::size_t kBesidePair = 80;
    bytes += key.size() + copies * retained->size() + kBesidePair;
    schema::StatePair& pair = *page->state.add_pairs();
    pair.set_key(std::string(key));
    pair.set_value(*std::move(retained));
    if (shards_ != nullptr) add_shard_of_key(*shards_, key, page->state);
  });
  return pages;
}

void GroupBackupReader::batches(const GroupBatchesRequest& request, Reply<GroupBatches> reply) {
  if (replica_.closed_time() < request.until) {
    return close(request, std::move(reply));
  }
  fetch(request, std::move(reply));
}

void GroupBackupReader::close(const GroupBatchesRequest& request, Reply<GroupBatches> reply) {
  // Any entry gets at least this time, even if the group's times are ahead of every clock.
  const WallTime next_append_time = replica_.last_append_time() + Duration(1);
  if (replica_.admitting() &&
      request.until > std::max(closed_time_request_max(replica_, env_.now()), next_append_time)) {
    return reply(
        refuse(Errc::kSkew, "the requested backup time is ahead of every clock in the cluster"));
  }
  Entry closed_time_entry;
  closed_time_entry.header.kind = EntryKind::kNoOp;
  commit(std::move(closed_time_entry), request.until, request.deadline,
         [this, request,
          reply = std::move(reply)](const std::expected<WallTime, Refusal>& closed) mutable {
           if (!closed) return reply(std::unexpected(closed.error()));
           fetch(request, std::move(reply));
         });
}

void GroupBackupReader::commit(Entry entry, WallTime earliest, MonotonicTime deadline,
                               Reply<WallTime> reply) {
  if (!replica_.admitting()) return reply(std::unexpected(not_admitting(replica_)));
  // Use the reserve, because a backup is needed most when the disk is full.
  switch (replica_.space(entry.payload.size(), EntryUse::kFreesSpace)) {
    case storage::SpaceStatus::kReady:
      break;
    case storage::SpaceStatus::kPreparing:
      return reply(refuse(Errc::kOverloaded, "a segment is being prepared; retry"));
    case storage::SpaceStatus::kNoSpace:
    case storage::SpaceStatus::kFailed:
      return reply(refuse(replica_.space_error()));
  }
  if (!replica_.can_wait()) {
    return reply(refuse(Errc::kOverloaded, "too many pending requests; retry"));
  }
  const auto id = replica_.propose_at_least(earliest, std::move(entry));
  if (!id) return reply(refuse(id.error()));
  const auto waits = replica_.wait_for(
      *id, deadline,
      [appended = replica_.last_append_time(),
       reply = std::move(reply)](ProposalOutcome outcome) mutable {
        if (outcome == ProposalOutcome::kApplied) return reply(appended);
        reply(refuse(Errc::kUnavailable, "the group could not commit an entry; retry"));
      });
  CHECK(waits.has_value());
}

void GroupBackupReader::fetch(const GroupBatchesRequest& request, Reply<GroupBatches> reply,
                              storage::FooterSet footers) {
  const auto found = footers.checked(replica_.log().index_at(request.after, footers));
  if (!found) {
    return footer_loader_.retry(std::move(footers), std::move(reply),
                                std::bind_front(&GroupBackupReader::fetch, this, request));
  }
  const Index first = *found;
  const Index to = replica_.applied().index;
  if (first > to) return finish(request, {}, to, std::move(reply));
  using Items = Result<std::vector<storage::RetainedItem>>;
  env_.run<Items>(Pool::kRead,
                  replica_.raft_log().read_retained(Index(first.value() - 1), to, kBatchesBytes),
                  [this, alive = lifetime_.flag(), request, to,
                   reply = std::move(reply)](Result<Items> items) mutable {
                    if (!items) return reply(refuse(items.error()));
                    if (!*alive || replica_.retired())
                      return reply(std::unexpected(shutting_down()));
                    finish(request, std::move(*items), to, std::move(reply));
                  });
}

bool GroupBackupReader::is_retained(const EntryHeader& batch) const {
  const Shard* const shard = shards_ == nullptr ? nullptr : shards_->find(batch.shard);
  const Offset end = batch.base_offset + batch.record_count;
  // An applied batch beyond the shard's end was deleted before the shard was opened again.
  return shard != nullptr && end > backed_up_from(*shard) && end <= shard->next;
}

void GroupBackupReader::finish(const GroupBatchesRequest& request,
                               Result<std::vector<storage::RetainedItem>> items, Index to,
                               Reply<GroupBatches> reply) {
  if (!items) {
    // Another replica may have an intact copy.
    if (items.error().code() == Errc::kCorrupt) replica_.halt_unreadable(items.error());
    return reply(refuse(items.error()));
  }
  GroupBatches found{
      .batches = {}, .next_after = request.until, .closed_time = replica_.closed_time()};
  WallTime last = request.after;
  Index reached;
  for (storage::RetainedItem& item : *items) {
    if (found.batches.size() == kBatchesMax) break;
    const EntryHeader& header = item.entry.header;
    const WallTime time = item.skip_to ? item.skip_to->append_time : header.append_time;
    reached = item.skip_to ? item.skip_to->id.index : header.index;
    if (time > request.until) {
      reached = to;
      break;
    }
    last = std::max(last, time);
    const bool wanted = !item.skip_to && header.kind == EntryKind::kBatch && time > request.after;
    // Whether the log still has an offloaded batch depends on its cleaning, so none is returned.
    if (wanted && is_retained(header) &&
        shards_->find(header.shard)->layout().source_of(header.base_offset) != ShardSource::kTier)
      found.batches.push_back(std::move(item.entry));
  }
  // As in ShardStore::open(). A backup reads the log of a whole group, and so opens no shard.
  const auto ambiguous = std::ranges::find_if(found.batches, [this](const Entry& batch) {
    return replica_.log().reuses_offsets(batch.header.shard);
  });
  if (ambiguous != found.batches.end())
    return reply(refuse(dropped_shard_error(ambiguous->header.shard)));
  if (!items->empty() && reached < to) found.next_after = last;
  reply(std::move(found));
}

}  // namespace lignum::server
