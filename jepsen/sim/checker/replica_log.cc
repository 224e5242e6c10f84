#include "jepsen/sim/checker/replica_log.h"

#include <fmt/format.h>

#include <cstddef>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/checker/tier_checker.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/workload/record_registry.h"
#include "net/backup/repository.h"
#include "net/routing/shard_moves.h"
#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/group_files.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/shard_state_codec.h"
#include "server/state/shard/tier_table.h"
#include "storage/columns/column_file.h"
#include "storage/format/compacted_chunk.h"
#include "storage/format/feature_level.h"
#include "storage/format/offset_set.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_reader.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/log/log_reader.h"
#include "storage/log/segment.h"
#include "storage/log/segmented_log.h"
#include "storage/node/hard_state_file.h"
#include "storage/node/identity_file.h"
#include "storage/node/snapshot_file.h"

namespace lignum::jepsen {

bool CommittedLog::note(LogId entry, Term by) {
  const auto [known, first] =
      entries_.try_emplace(entry.index, Entry{.term = entry.term, .by = by});
  return first || known->second.term == entry.term;
}

std::optional<Term> CommittedLog::term_at(Index index) const {
  const auto known = entries_.find(index);
  return known == entries_.end() ? std::nullopt : std::optional(known->second.term);
}

bool CommittedLog::had(LogId entry, Term term) const {
  const auto known = entries_.find(entry.index);
  return known != entries_.end() && known->second.term == entry.term && known->second.by <= term;
}

bool CommittedLog::excludes(LogId entry) const {
  const auto after = entries_.upper_bound(entry.index);
  if (after == entries_.begin()) return false;
  // This entry has the highest term of all known entries up to that index.
  const auto& [index, known] = *std::prev(after);
  return index == entry.index ? known.term != entry.term : known.term > entry.term;
}

namespace {

// Appends the entry's values starting at `next`, and advances `next`.
Result<void> take_entry(const Entry& entry, const ShardExtent& extent, Offset& next,
                        std::vector<Value>& values) {
  TRY_ASSIGN(reader, BatchReader::open(entry.payload.bytes()));
  while (true) {
    TRY_ASSIGN(record, reader.next());
    if (record == nullptr) return {};
    if (record->offset < next) continue;
    if (record->offset != next) {
      return fail(
          Errc::kCorrupt,
          fmt::format("shard {}/{}: found offset {} instead of {}", extent.shard.stream.value(),
                      extent.shard.shard.value(), record->offset.value(), next.value()));
    }
    values.push_back(record->value ? value_of(*record->value) : Value::unreadable());
    next = next.next();
  }
}

// A group's log and the directories that contain it.
struct OfflineLog {
  std::unique_ptr<storage::Directory> groups;
  std::unique_ptr<storage::Directory> directory;
  std::unique_ptr<storage::SegmentedLog> log;
};

Result<OfflineLog> open_offline(SimDisk& disk, const server::SegmentStoreOptions& limits,
                                GroupId group) {
  const auto root = disk.root();
  TRY_ASSIGN(identity, storage::load_identity(*root, kTestFeatureLevel));
  if (!identity) return fail(Errc::kCorrupt, "the node has lost its identity");
  TRY_ASSIGN(groups, root->open_directory(storage::kGroupsDirectoryName));
  TRY_ASSIGN(directory, groups->open_directory(server::group_directory_name(group)));
  const auto incarnation = storage::group_incarnation(identity->cluster, group);
  TRY_ASSIGN(opened, storage::SegmentedLog::open(*directory,
                                                 {.group = group,
                                                  .incarnation = incarnation,
                                                  .node = identity->incarnation,
                                                  .background = [](auto, auto) {},
                                                  .segment_bytes_min = limits.segment_bytes_min,
                                                  .segment_bytes_max = limits.segment_bytes_max}));
  return OfflineLog{
      .groups = std::move(groups), .directory = std::move(directory), .log = std::move(opened.log)};
}

Result<std::optional<server::Shard>> restored_state(SimDisk& disk, GroupId group, ShardKey key,
                                                    server::TierTable* tier = nullptr) {
  const auto root = disk.root();
  TRY_ASSIGN(groups, root->open_directory(storage::kSnapshotFilesDirectoryName));
  TRY_ASSIGN(directory, groups->open_directory(server::group_directory_name(group)));
  TRY_ASSIGN(names, storage::list_snapshot_files(*directory));
  if (names.empty()) return fail(Errc::kCorrupt, "a restored group has no snapshot file");
  std::optional<server::Shard> shard;
  const auto visit = [&](std::string_view name, std::string_view value) -> Result<void> {
    if (tier != nullptr && server::TierTable::owns_key(name)) return tier->restore(name, value);
    if (name != server::encode_shard_state_key(key)) return {};
    return server::decode_shard_record(value, shard.emplace());
  };
  TRY(storage::read_snapshot_file(*directory, names.front(), visit));
  return shard;
}

Result<std::vector<Entry>> read_entries(storage::LogReader& log, ShardKey key, OffsetRange range) {
  std::vector<Entry> all;
  while (range.from < range.to) {
    TRY_ASSIGN(entries, log.read_shard(key, {.from = range.from, .below = range.to})->run());
    if (entries.empty()) return fail(Errc::kCorrupt, "the log lacks the end of a restored shard");
    range.from = entries.back().header.base_offset + entries.back().header.record_count;
    all.insert(all.end(), entries.begin(), entries.end());
  }
  return all;
}

}  // namespace

Result<LogId> durable_id_at(SimDisk& disk, const server::SegmentStoreOptions& limits, GroupId group,
                            Index index) {
  const WithoutBuggify plain;
  TRY_ASSIGN(opened, open_offline(disk, limits, group));
  const auto id = opened.log->id_at(index);
  if (!id) {
    return fail(Errc::kNotFound,
                fmt::format("no entry {} in {} to {}", index.value(),
                            opened.log->first_index().value(), opened.log->last().index.value()));
  }
  return *id;
}

bool durably_holds(SimDisk& disk, const server::SegmentStoreOptions& limits, GroupId group,
                   LogId id) {
  const WithoutBuggify plain;
  const auto opened = open_offline(disk, limits, group);
  if (!opened) return false;
  return opened->log->first_index() > id.index || opened->log->id_at(id.index) == id;
}

Result<std::vector<std::byte>> decompressed_segment(const SimDisk& disk, std::string_view path) {
  if (!path.ends_with(".seg")) return {};
  const WithoutBuggify plain;
  const auto copy = disk.clone();
  std::unique_ptr<storage::Directory> directory = copy->root();
  for (std::size_t slash = path.find('/'); slash != std::string_view::npos;
       slash = path.find('/')) {
    TRY_ASSIGN(child, directory->open_directory(path.substr(0, slash)));
    directory = std::move(child);
    path.remove_prefix(slash + 1);
  }
  TRY_ASSIGN(file, storage::open_segment(*directory, path, nullptr));
  if (dynamic_cast<const columns::ColumnFile*>(file.get()) == nullptr) return {};
  TRY_ASSIGN(size, file->size());
  std::vector<std::byte> bytes(size);
  TRY_ASSIGN(read, file->read_at(0, bytes));
  if (read != size) return fail(Errc::kCorrupt, fmt::format("only {} of {} bytes", read, size));
  return bytes;
}

Result<raft::HardState> durable_hard_state(SimDisk& disk, GroupId group) {
  const WithoutBuggify plain;
  const auto root = disk.root();
  TRY_ASSIGN(loaded, storage::HardStateFile::peek(*root, group));
  return loaded.state.value_or(raft::HardState{});
}

Result<std::vector<Value>> read_replica_shard(SimDisk& disk,
                                              const server::SegmentStoreOptions& limits,
                                              const ShardExtent& extent) {
  const WithoutBuggify plain;
  TRY_ASSIGN(opened, open_offline(disk, limits, extent.group));
  std::vector<Value> values;
  Offset next = extent.start;
  for (const Entry& entry : extent.offloaded) TRY(take_entry(entry, extent, next, values));
  while (next < extent.next) {
    const auto plan = opened.log->read_shard(
        extent.shard, {.from = next, .below = extent.next, .bytes_max = std::size_t{1} << 20});
    TRY_ASSIGN(entries, plan->run());
    const Offset before = next;
    for (const Entry& entry : entries) TRY(take_entry(entry, extent, next, values));
    if (next == before) break;
  }
  // The last batch may extend beyond the requested range only if the log does.
  if (next != extent.next) {
    return fail(Errc::kCorrupt,
                fmt::format("shard {}/{}: the log on disk ends at offset {}, {} were applied",
                            extent.shard.stream.value(), extent.shard.shard.value(), next.value(),
                            extent.next.value()));
  }
  return values;
}

Result<std::optional<RestoredShard>> read_restored_shard(SimDisk& disk,
                                                         const server::SegmentStoreOptions& limits,
                                                         GroupId group, ShardKey key) {
  const WithoutBuggify plain;
  TRY_ASSIGN(shard, restored_state(disk, group, key));
  if (!shard) return std::nullopt;
  TRY_ASSIGN(opened, open_offline(disk, limits, group));
  RestoredShard restored{.batches = {}, .next = shard->next, .erased = shard->erased};
  if (shard->compaction) {
    const auto& range = shard->compaction->current;
    TRY_ASSIGN(chunks, read_entries(*opened.log, net::compacted_log_of(key),
                                    {.from = range.stored_at,
                                     .to = range.stored(shard->start, range.below)}));
    for (const Entry& chunk : chunks) {
      TRY(unpack_chunk(chunk.payload, key, shard->start, restored.batches));
    }
  }
  TRY_ASSIGN(dirty, read_entries(*opened.log, key,
                                 {.from = shard->layout().log_start(), .to = shard->next}));
  restored.batches.insert(restored.batches.end(), dirty.begin(), dirty.end());
  return restored;
}

Result<std::vector<Entry>> read_restored_tier(SimDisk& disk, net::BackupRepository& tier,
                                              GroupId group, ShardKey key) {
  server::TierTable table;
  TRY_ASSIGN(shard, restored_state(disk, group, key, &table));
  if (!shard) return {};
  // Otherwise no check could see that a bundle still has an erased record.
  shard->erased = {};
  return read_offloaded(tier, group, table, key, *shard);
}

}  // namespace lignum::jepsen
