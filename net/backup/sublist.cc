#include "net/backup/sublist.h"

#include <algorithm>
#include <cstddef>
#include <span>
#include <utility>
#include <vector>

#include "net/backup/bundle.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "raft/entry.h"

namespace lignum::net {

namespace {

// Extends the range of a shard by the next one.
void merge_shard_range(BundleShards& shards, const schema::BundleShard& next) {
  const auto [at, is_new] = shards.try_emplace(key_of(next));
  schema::BundleShard& range = at->second;
  // A gap means that everything before it was deleted.
  if (is_new || range.end() != next.first()) {
    range = next;
    return;
  }
  range.set_end(next.end());
  range.set_bytes(range.bytes() + next.bytes());
  range.set_last_append_us(next.last_append_us());
  range.set_erased(range.erased() + next.erased());
  range.set_event_min_ms(std::min(range.event_min_ms(), next.event_min_ms()));
  range.set_event_max_ms(std::max(range.event_max_ms(), next.event_max_ms()));
  range.set_level_mask(range.level_mask() | next.level_mask());
  range.set_lost(range.lost() + next.lost());
}

}  // namespace

std::vector<schema::ObjectName> objects_of(const schema::BundleRecord& record) {
  std::vector<schema::ObjectName> objects;
  if (record.has_object()) objects.push_back(record.object());
  if (record.has_sidecar()) objects.push_back(record.sidecar());
  if (record.has_copy()) objects.push_back(record.copy());
  return objects;
}

std::size_t count_ranges(const schema::BundleList& list) {
  std::size_t count = 0;
  for (const schema::BundleRecord& record : list.bundles())
    count += static_cast<std::size_t>(record.shards_size());
  return count;
}

BundleShards column_bundle_ranges(std::span<const Entry> batches) {
  BundleShards shards;
  for (const Entry& batch : batches) {
    const EntryHeader& header = batch.header;
    const bool is_new = !shards.contains(header.shard);
    record_batch_range(shards, header);
    schema::BundleShard& range = shards.at(header.shard);
    if (is_new || header.event_time_min < range.event_min_ms())
      range.set_event_min_ms(header.event_time_min);
    if (is_new || header.event_time_max > range.event_max_ms())
      range.set_event_max_ms(header.event_time_max);
    range.set_level_mask(range.level_mask() | header.level_mask);
  }
  return shards;
}

schema::BundleRecord merge_bundles(std::span<const schema::BundleRecord> bundles) {
  BundleShards shards;
  for (const schema::BundleRecord& bundle : bundles) {
    for (const schema::BundleShard& shard : bundle.shards()) merge_shard_range(shards, shard);
  }
  schema::BundleRecord merged;
  merged.set_after_us(bundles.front().after_us());
  merged.set_until_us(bundles.back().until_us());
  for (auto& [key, range] : shards) *merged.add_shards() = std::move(range);
  return merged;
}

}  // namespace lignum::net
