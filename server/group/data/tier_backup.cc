#include "server/group/data/tier_backup.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "net/proto/backup.pb.h"
#include "net/proto/commands.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"
#include "server/group/data/data_group.h"
#include "server/group/group_backup_reader.h"
#include "server/group/requests.h"
#include "server/group/tier_cache.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/checksums.h"
#include "storage/format/segment_index.h"
#include "storage/log/footer_set.h"
#include "storage/log/segment.h"

namespace lignum::server {

namespace {

WallTime published_until(const TierTable& tier) {
  return tier.sublists().empty() ? WallTime() : wall_time(tier.sublists().back()->until_us());
}

// True if the tier `next` was copied from another history of the shard than the log has. The tier
// version cannot tell, because a forced recovery may leave it as it was.
storage::Lookup<bool> contradicts_log(DataGroup& group, const TierTable& next, ShardKey key,
                                      storage::FooterSet& footers) {
  const Shard* const shard = group.state().find(key);
  if (shard == nullptr) return false;
  const TierTable& old = group.state().tier();
  // The log itself is compared, even for a shard that ShardStore does not serve.
  const auto logged_time = [&](Offset offset) {
    return footers.checked(group.replica().log().append_time_at(key, offset, footers));
  };
  const auto ranges = next.ranges(key, shard->layout().log_start());
  // Two histories that have a batch in common also have all earlier ones.
  if (!ranges.empty() && ranges.back().last_append > published_until(old)) {
    const Offset newest(ranges.back().end.value() - 1);
    TRY_ASSIGN(time, logged_time(newest));
    if (time && *time != ranges.back().last_append) return true;
  }
  // The other history may lack records of this one, for example because of a trim. No later backup
  // would copy them, since it begins where the tier ends.
  const Offset end = next.covered_until(key, shard->layout().log_start());
  if (end >= shard->next) return false;
  TRY_ASSIGN(time, logged_time(end));
  return time && *time <= published_until(next) &&
         (*time > published_until(old) || old.covered_until(key, end) > end);
}

void commit_publication(DataGroup& group, const schema::PublishBundles& command,
                        MonotonicTime deadline, Reply<WallTime> reply) {
  Entry entry;
  entry.payload = encode_publish_bundles(command);
  entry.header.kind = EntryKind::kCommand;
  entry.header.payload_bytes = static_cast<std::uint32_t>(entry.payload.size());
  entry.header.payload_crc = crc32c(entry.payload.bytes());
  group.group_reader().commit(
      std::move(entry), wall_time(command.version_us()) + Duration(1), deadline,
      [&group, reply = std::move(reply)](std::expected<WallTime, Refusal> appended) mutable {
        // Append times are unique, so no other publication can have set this version.
        if (!appended || group.state().tier().version() == *appended)
          return reply(std::move(appended));
        reply(refuse(Errc::kOtherHistory, "the tier has changed during the publication"));
      });
}

void check_and_publish(DataGroup& group, schema::PublishBundles command, MonotonicTime deadline,
                       Reply<WallTime> reply) {
  const ShardState& state = group.state();
  if (const auto valid = state.check_publish(command); !valid) return reply(refuse(valid.error()));
  TierTable next = *state.tier().with(command, WallTime());
  const auto differs =
      std::make_shared<bool>(published_until(next) > group.replica().closed_time());
  std::vector<ShardKey> keys;
  for (const auto& [key, shard] : state.shards()) keys.push_back(key);
  group.store().footer_loader().for_each(
      keys.size(),
      [&group, next = std::move(next), keys, differs](
          std::size_t i, storage::FooterSet& footers) -> storage::Lookup<void> {
        TRY_ASSIGN(contradicts, contradicts_log(group, next, keys[i], footers));
        if (contradicts) *differs = true;
        return {};
      },
      [&group, command = std::move(command), deadline, differs,
       reply = std::move(reply)](const Result<void>& checked) mutable {
        if (!checked) return reply(refuse(checked.error()));
        if (*differs)
          return reply(refuse(Errc::kOtherHistory, "the group's log has diverged from the backup"));
        commit_publication(group, command, deadline, std::move(reply));
      });
}

bool has_offloaded_after(const ShardState& state, WallTime time) {
  return std::ranges::any_of(state.shards(), [time](const auto& each) {
    return each.second.layout().uses(ShardSource::kTier) && each.second.last_offloaded > time;
  });
}

Result<GroupBatches> page_of_bundle(const storage::Segment& bundle, WallTime after,
                                    WallTime until) {
  TRY_ASSIGN(index, bundle.load_index());
  GroupBatches page{.batches = {}, .next_after = until};
  const auto first = index->first_after(after);
  if (!first) return page;
  const auto& entries = index->entries();
  auto at = std::ranges::lower_bound(entries, *first, {}, &storage::IndexEntry::index);
  std::vector<storage::Location> locations;
  for (std::size_t bytes = 0; at != entries.end() && bytes < GroupBackupReader::kBatchesBytes &&
                              locations.size() < GroupBackupReader::kBatchesMax;
       ++at) {
    locations.push_back({.position = at->position, .bytes = at->bytes});
    bytes += at->bytes;
  }
  TRY_ASSIGN(batches, bundle.read_intact(locations, SIZE_MAX));
  if (at != entries.end()) page.next_after = std::min(until, batches.back().header.append_time);
  std::erase_if(batches, [until](const Entry& batch) { return batch.header.append_time > until; });
  page.batches = std::move(batches);
  return page;
}

// Replies with the retained batches of one page of `bundle`, which is read on Pool::kRead.
void serve_from_bundle(DataGroup& group, TierObjectPtr bundle, const GroupBatchesRequest& request,
                       Reply<GroupBatches> reply) {
  group.env().run<Result<GroupBatches>>(
      Pool::kRead,
      [bundle = std::move(bundle), request] {
        return page_of_bundle(*bundle->segment, request.after, request.until);
      },
      [&group, alive = group.alive(),
       reply = std::move(reply)](Result<Result<GroupBatches>> page) mutable {
        if (!page || !*page) return reply(refuse(page ? page->error() : page.error()));
        if (!*alive) return reply(refuse(Errc::kShuttingDown, "the node is shutting down"));
        std::erase_if((*page)->batches, [&group](const Entry& batch) {
          return !group.group_reader().is_retained(batch.header);
        });
        reply(**std::move(page));
      });
}

// Serves the request from the first of `records` that has retained batches after its start. They
// are the group's sublists, or the bundles of one.
void read_published(DataGroup& group, std::span<const BundleRecordPtr> records,
                    GroupBatchesRequest request, Reply<GroupBatches> reply) {
  const auto is_retained = [&group](const schema::BundleShard& part) {
    const Shard* const shard = group.state().find(shard_key_of(part));
    return shard != nullptr && Offset(part.end()) > backed_up_from(*shard);
  };
  const auto found = std::ranges::find_if(records, [&](const BundleRecordPtr& record) {
    return wall_time(record->until_us()) > request.after &&
           wall_time(record->after_us()) < request.until && record->has_object() &&
           std::ranges::any_of(record->shards(), is_retained);
  });
  const BundleRecordPtr record = found == records.end() ? records.back() : *found;
  request.until = std::min(request.until, wall_time(record->until_us()));
  if (found == records.end())
    return reply(GroupBatches{.batches = {}, .next_after = request.until});
  group.store().tier().load(
      {.kind = record->has_copy() ? TierObjectKind::kSublist : TierObjectKind::kBundle,
       .record = record},
      {.deadline = request.deadline},
      [&group, request,
       reply = std::move(reply)](std::expected<TierObjectPtr, Refusal> object) mutable {
        if (!object && object.error().bad_object)
          return reply(refuse(Errc::kCorrupt, object.error().error.message()));
        if (!object) return reply(std::unexpected(object.error()));
        if (!(*object)->segment) {
          // The sublist must not occupy the cache while its bundle waits for room.
          const auto bundles = std::exchange(*object, nullptr)->bundles;
          return read_published(group, bundles, request, std::move(reply));
        }
        serve_from_bundle(group, *std::move(object), request, std::move(reply));
      });
}

}  // namespace

void read_sublists(DataGroup& group, std::size_t from, MonotonicTime deadline,
                   Reply<schema::BundleList> reply) {
  group.when_confirmed(deadline, [&group, from, reply = std::move(reply)](
                                     const std::expected<Done, Refusal>& confirmed) mutable {
    if (!confirmed) return reply(std::unexpected(confirmed.error()));
    const TierTable& tier = group.state().tier();
    schema::BundleList page;
    page.set_tier_version_us(to_micros(tier.version()));
    for (std::size_t bytes = 0;
         from < tier.sublists().size() && bytes < GroupBackupReader::kBatchesBytes; ++from) {
      *page.add_bundles() = *tier.sublists()[from];
      bytes += tier.sublists()[from]->ByteSizeLong();
    }
    reply(std::move(page));
  });
}

void publish_sublists(DataGroup& group, schema::PublishBundles command, MonotonicTime deadline,
                      Reply<WallTime> reply) {
  // A replica that lags would take a valid publication for a stale one.
  group.when_confirmed(
      deadline, [&group, command = std::move(command), deadline,
                 reply = std::move(reply)](const std::expected<Done, Refusal>& confirmed) mutable {
        if (!confirmed) return reply(std::unexpected(confirmed.error()));
        check_and_publish(group, std::move(command), deadline, std::move(reply));
      });
}

void read_all_batches(DataGroup& group, const GroupBatchesRequest& request,
                      Reply<GroupBatches> reply) {
  // The tier has all batches up to the newest offloaded one, also those of other shards.
  if (has_offloaded_after(group.state(), request.after))
    return read_published(group, group.state().tier().sublists(), request, std::move(reply));
  group.group_reader().batches(request, [&group, request, reply = std::move(reply)](
                                            std::expected<GroupBatches, Refusal> found) mutable {
    // Batches may have left the log while it was read.
    if (found && has_offloaded_after(group.state(), request.after))
      return read_all_batches(group, request, std::move(reply));
    reply(std::move(found));
  });
}

}  // namespace lignum::server
