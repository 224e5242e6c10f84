#include "server/backup/restore.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/backup/repository.h"
#include "net/backup/sublist.h"
#include "net/backup/verify.h"
#include "net/proto/backup.pb.h"
#include "net/proto/commands.pb.h"
#include "net/routing/shard_moves.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/config_history.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/base/stream_validation.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/group_files.h"
#include "server/state/meta/meta_state.h"
#include "server/state/meta/stream_config.h"
#include "server/state/meta/user_table.h"
#include "server/state/shard/compaction_state.h"
#include "server/state/shard/consumer_table.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "server/state/shard/shard_state_codec.h"
#include "server/state/shard/tier_table.h"
#include "storage/format/checksums.h"
#include "storage/format/feature_level.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/format/offset_set.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/segmented_log.h"
#include "storage/log/staged_log.h"
#include "storage/node/hard_state_file.h"
#include "storage/node/identity_file.h"
#include "storage/node/snapshot_file.h"

namespace lignum::server {

namespace {

// Writes the log of a new group, and a snapshot file of its state at the last entry.
//
// The log begins with a hole, so that the group cannot start without the snapshot file.
// Single-threaded and blocking.
class GroupWriter {
 public:
  struct Deps {
    // The directories groups/ and snapshots/, which must not contain this group yet. They must
    // outlive the writer.
    storage::Directory& logs;
    storage::Directory& snapshot_files;
    GroupId group;
    GroupIncarnation incarnation;
    ReplicaId self;
    SegmentStoreOptions segments;
    FeatureLevel feature_level;
  };
  [[nodiscard]] static Result<std::unique_ptr<GroupWriter>> create(const Deps& deps);

  // Adds a batch with a later append time than all previous ones. Sets the group, index, term and
  // hash chain of its header.
  [[nodiscard]] Result<void> add(Entry batch);
  // Advances the group's closed time to `closed`, and makes the log and a snapshot file of
  // `machine` durable. Only the destructor may be called afterwards.
  [[nodiscard]] Result<void> finish(WallTime closed, const StateMachine& machine);

 private:
  explicit GroupWriter(const Deps& deps) : deps_(deps) {}
  [[nodiscard]] Result<void> open();
  [[nodiscard]] Result<void> write_items();
  [[nodiscard]] Result<void> write_snapshot_file(const StateMachine& machine);

  const Deps deps_;
  std::unique_ptr<storage::Directory> directory_;
  // Background work that the log has requested.
  std::deque<std::pair<Work, WorkDone>> work_;
  std::unique_ptr<storage::SegmentedLog> log_;
  std::unique_ptr<storage::StagedLog> stage_;
  storage::LogPosition position_;
  // Not written yet.
  std::vector<storage::RetainedItem> items_;
  std::size_t bytes_ = 0;
};

// Bytes of batches that are written at once.
constexpr std::size_t kWriteBytes = std::size_t{1} << 20;
constexpr Term kFirstTerm{1};

Result<std::unique_ptr<GroupWriter>> GroupWriter::create(const Deps& deps) {
  std::unique_ptr<GroupWriter> writer(new GroupWriter(deps));
  TRY(writer->open());
  return writer;
}

Result<void> GroupWriter::open() {
  TRY_ASSIGN(directory, deps_.logs.open_directory(group_directory_name(deps_.group)));
  directory_ = std::move(directory);
  storage::SegmentedLogOptions options = deps_.segments.for_log(
      {.group = deps_.group, .incarnation = deps_.incarnation, .node = deps_.self.incarnation});
  options.background = [this](Work work, WorkDone done) {
    work_.emplace_back(std::move(work), std::move(done));
  };
  options.feature_level = [level = deps_.feature_level] { return level; };
  TRY(storage::SegmentedLog::create(*directory_, options));
  TRY_ASSIGN(opened, storage::SegmentedLog::open(*directory_, options, {}));
  log_ = std::move(opened.log);
  stage_ = log_->begin_stage({});
  // The initial hash is arbitrary, but should differ between groups.
  position_ = {.id = {.term = kFirstTerm, .index = Index(1)},
               .chain = {.low = deps_.incarnation.value(), .high = 1}};
  items_.push_back({.skip_to = position_, .entry = {}});
  return {};
}

Result<void> GroupWriter::add(Entry batch) {
  EntryHeader& header = batch.header;
  header.group = deps_.incarnation;
  header.term = kFirstTerm;
  header.index = position_.id.index.next();
  header.previous_chain = position_.chain;
  position_ = storage::position_after(header);
  bytes_ += batch.payload.size();
  items_.push_back({.skip_to = {}, .entry = std::move(batch)});
  return bytes_ < kWriteBytes ? Result<void>() : write_items();
}

Result<void> GroupWriter::write_items() {
  log_->extend(*stage_);
  TRY(stage_->add(items_));
  items_.clear();
  bytes_ = 0;
  return {};
}

Result<void> GroupWriter::finish(WallTime closed, const StateMachine& machine) {
  Entry closed_time_entry;
  closed_time_entry.header.kind = EntryKind::kNoOp;
  closed_time_entry.header.append_time = std::max(closed, position_.append_time + Duration(1));
  closed_time_entry.header.payload_crc = crc32c(closed_time_entry.payload.bytes());
  TRY(add(std::move(closed_time_entry)));
  if (!items_.empty()) TRY(write_items());
  TRY(stage_->finish());
  auto job = log_->take_restore(std::move(stage_));
  TRY(job->run());
  log_->complete_flush(std::move(job));
  // This removes the empty segment with which the log was created.
  while (!work_.empty()) {
    auto [work, done] = std::move(work_.front());
    work_.pop_front();
    done(work());
  }
  return write_snapshot_file(machine);
}

Result<void> GroupWriter::write_snapshot_file(const StateMachine& machine) {
  TRY_ASSIGN(snapshot_files,
             deps_.snapshot_files.open_directory(group_directory_name(deps_.group)));
  TRY_ASSIGN(snapshot_file, storage::SnapshotFileWriter::create(
                                *snapshot_files, {.group = deps_.group,
                                                  .incarnation = deps_.incarnation,
                                                  .applied = position_.id,
                                                  .chain = position_.chain,
                                                  .append_time = position_.append_time}));
  raft::ConfigAt config;
  config.membership.voters = {deps_.self};
  Result<void> outcome;
  const auto add = [&](std::string_view key, std::string_view value) {
    if (outcome) outcome = snapshot_file->add(key, value);
  };
  add(ConfiguredState::kKey, ConfiguredState::encode(config));
  machine.for_each(add);
  TRY(outcome);
  return snapshot_file->finish();
}

// Removes a directory that contains one subdirectory of files per group.
Result<void> remove_groups(storage::Directory& root, const std::string& name) {
  TRY_ASSIGN(exists, root.exists(name));
  if (!exists) return {};
  TRY_ASSIGN(directory, root.open_directory(name));
  TRY_ASSIGN(groups, directory->list());
  for (const std::string& group : groups) {
    TRY_ASSIGN(files, directory->open_directory(group));
    TRY_ASSIGN(names, files->list());
    for (const std::string& file : names) TRY(files->remove(file));
    files.reset();
    TRY(directory->remove(group));
  }
  directory.reset();
  return root.remove(name);
}

// Creates the file `restoring`, and removes the remains of an interrupted restore.
Result<void> begin(storage::Directory& root) {
  TRY(check_restorable(root));
  TRY_ASSIGN(started, root.exists(storage::kRestoringFileName));
  if (!started) {
    TRY_ASSIGN(marker, root.open(storage::kRestoringFileName, storage::OpenMode::kCreate));
    TRY(marker->sync());
  }
  TRY(root.sync());
  for (const char* const name : {storage::kIdentityFileName, storage::kIdentityTemporaryName,
                                 storage::kHardStateFileName, storage::kHardStateTemporaryName}) {
    TRY_ASSIGN(exists, root.exists(name));
    if (exists) TRY(root.remove(name));
  }
  TRY(remove_groups(root, kGroupsDirectoryName));
  TRY(remove_groups(root, kSnapshotFilesDirectoryName));
  return root.sync();
}

// False for a list of format 1.
bool lists_sublists(const schema::BundleList& list) {
  return std::ranges::any_of(list.bundles(), net::is_sublist);
}

// No further bundle is read ahead once the batches in memory have this size.
constexpr std::uint64_t kDecodedBytesMax = std::uint64_t{100} << 20;
// One for each connection of ObjectStore::for_each().
constexpr std::size_t kBundlesReadAtOnce = 16;

std::uint64_t decoded_bytes(const schema::BundleRecord& bundle, const std::set<ShardKey>& shards) {
  std::uint64_t bytes = 0;
  for (const schema::BundleShard& range : bundle.shards()) {
    if (shards.contains(net::key_of(range))) bytes += range.bytes();
  }
  return bytes;
}

class Restore {
 public:
  Restore(net::BackupRepository& repository, const schema::BackupRecord& backup,
          const RestoreOptions& options)
      : repository_(repository), backup_(backup), options_(options) {}

  Result<RestorePlan> plan() {
    TRY(net::check_record(backup_));
    for (const schema::GroupBackup& group : backup_.groups()) {
      if (group.has_state()) groups_.emplace(group.group(), &group);
    }
    TRY(read_metadata());
    TRY(find_added_shards());
    TRY(find_sections());
    return estimate();
  }

  Result<RestoreOutcome> run(storage::Directory& root) {
    // A shard's start must be known before its first batch is written.
    finds_lost_objects_ = options_.on_loss != nullptr;
    TRY_ASSIGN(planned, plan());
    outcome_.offloaded_records = planned.offloaded_records;
    // Nothing has been modified before this point.
    TRY(begin(root));
    TRY_ASSIGN(votes, storage::HardStateFile::create(root));
    for (const GroupId group : metadata_.data_groups()) TRY(votes->make_space(group));
    TRY(write_groups(root));
    // This comes late, so that an interrupted restore leaves no hold behind.
    if (planned.offloaded_records > 0) TRY(options_.inherit_tier());
    TRY(finish(root));
    return std::move(outcome_);
  }

 private:
  Result<void> finish(storage::Directory& root) {
    TRY(root.sync());
    TRY(options_.write_token_file());
    TRY(storage::store_identity(root,
                                {.cluster = options_.cluster,
                                 .node = self_.node,
                                 .incarnation = self_.incarnation,
                                 .feature_level = stored_feature_level(backup_.feature_level()),
                                 .members = {}}));
    TRY(root.remove(storage::kRestoringFileName));
    return root.sync();
  }

  Result<void> read_metadata() {
    TRY_ASSIGN(state, repository_.state(backup_.groups(0)));
    for (const schema::StatePair& pair : state.pairs()) {
      if (pair.key().starts_with('u')) {
        TRY(restore_user(pair));
      } else if (options_.keep_user_keys || !pair.key().starts_with(kProviderKeyPrefix)) {
        TRY(metadata_.restore(pair.key(), pair.value()));
      }
    }
    if (!metadata_.cluster())
      return fail(Errc::kCorrupt, "the cluster metadata in the backup is empty");
    metadata_.rebuild_for_restore(
        options_.cluster.bytes,
        {.replica = self_, .address = {}, .max_feature_level = kMaxFeatureLevel});
    return {};
  }

  Result<void> restore_user(const schema::StatePair& pair) {
    schema::UserRecord user;
    if (!user.ParseFromString(pair.value())) {
      return fail(Errc::kCorrupt, "cannot decode a user in the cluster metadata of the backup");
    }
    // An external user cannot log in without its provider.
    if (!options_.keep_user_keys && user.has_identity()) return {};
    if (!options_.keep_user_keys) user.clear_keys();
    outcome_.users.push_back(pair.key().substr(1));
    return metadata_.restore(pair.key(), user.SerializeAsString());
  }

  Result<void> write_groups(storage::Directory& root) {
    TRY_ASSIGN(logs, root.open_directory(kGroupsDirectoryName));
    TRY_ASSIGN(snapshot_files, root.open_directory(kSnapshotFilesDirectoryName));
    const auto begin_group = [&](GroupId group) {
      return GroupWriter::create({.logs = *logs,
                                  .snapshot_files = *snapshot_files,
                                  .group = group,
                                  .incarnation = group_incarnation(options_.cluster, group),
                                  .self = self_,
                                  .segments = options_.segments,
                                  .feature_level = stored_feature_level(backup_.feature_level())});
    };
    TRY_ASSIGN(meta, begin_group(kMetaGroup));
    TRY(meta->finish(wall_time(backup_.cutoff_us()), metadata_));
    for (const GroupId group : metadata_.data_groups()) {
      TRY_ASSIGN(writer, begin_group(group));
      TRY(copy_batches(group, *writer));
      TRY_ASSIGN(publication, tier_of(group));
      TRY_ASSIGN(shards, make_shards(group));
      TRY(add_tier(publication, *shards));
      TRY(add_consumers(group, *shards));
      TRY(writer->finish(wall_time(backup_.cutoff_us()), *shards));
    }
    TRY(logs->sync());
    return snapshot_files->sync();
  }

  struct CompactedPart {
    // The first offset of the shard.
    Offset start;
    CompactionState state;
    schema::ShardEnd log;
  };

  // Lists the shards that shard 0 of a stream has announced. The metadata lacks them if a recovery
  // from a lost quorum has made it forget them.
  Result<void> find_added_shards() {
    for (const auto& [number, group] : groups_) {
      if (GroupId(number) == kMetaGroup) continue;
      TRY_ASSIGN(state, repository_.state(*group));
      for (const schema::StatePair& pair : state.pairs()) {
        const auto key = parse_state_key(pair.key());
        if (!key || key->producer || metadata_.table()->find(key->shard.stream) == nullptr)
          continue;
        Shard shard;
        TRY(decode_shard_record(pair.value(), shard));
        if (shard.announced.groups.empty()) continue;
        TRY(metadata_.note_growth(key->shard.stream, shard.announced));
      }
    }
    return {};
  }

  // A section as the backup has it, and as it is restored.
  struct Part {
    GroupId group;
    schema::ShardEnd end{};
    net::Section section{};
    std::optional<net::Section> successor{};
    // Set if the records below `end.start()` are restored from a compacted log.
    std::optional<CompactedPart> compacted{};
    // As in Shard.
    Offset local_start{};
    WallTime last_offloaded{};
  };
  // By the number of the section.
  using Sections = std::map<std::uint32_t, Part>;

  // The metadata in a backup may be newer or older than its records, so the sections of each shard
  // are taken from the groups.
  Result<void> find_sections() {
    const auto table = metadata_.table();
    std::map<GroupId, net::ListCoverage> bundled;
    for (const GroupId group : metadata_.data_groups()) {
      const auto found = groups_.find(group.value());
      if (found == groups_.end()) continue;
      TRY_ASSIGN(state, repository_.state(*found->second));
      for (const schema::ShardEnd& end : state.shards()) {
        const ShardKey stored = net::key_of(end);
        // It is a compacted log, or its stream was deleted while the backup was made.
        if (table->find(net::shard_of(stored)) == nullptr) continue;
        shards_[net::shard_of(stored)][net::section_of(stored)] = {.group = group, .end = end};
      }
      TRY(find_compacted_logs(*found->second, state));
      TRY_ASSIGN(list, repository_.list(*found->second));
      TRY(net::check_coverage(list, state));
      if (lists_sublists(list)) TRY(find_offloaded(state));
      select_streams(state);
      for (const schema::BundleRecord& entry : list.bundles()) {
        TRY(skip_losses(group, entry));
        net::cover(bundled[group], entry);
      }
    }
    for (const net::StreamRoute* const stream : table->streams()) {
      if (is_selected(*stream)) ++outcome_.streams;
      if (is_selected(*stream) && stream->is_deleted())
        outcome_.deleted_streams.push_back(stream->name);
      for (std::uint32_t number = 0; number < stream->shards.size(); ++number) {
        const ShardKey key{.stream = stream->id, .shard = ShardNumber(number)};
        list_sections(key, stream->shards[number], bundled[stream->shards[number]]);
      }
    }
    return {};
  }

  // Writes a shard's sections to the metadata, which places it in `group`. `bundled` has the
  // offsets in that group's bundles.
  void list_sections(ShardKey key, GroupId group, const net::ListCoverage& bundled) {
    Sections& parts = shards_[key];
    // A shard with records but no state was dropped, and a recovery from a lost quorum has undone
    // the deletion of its stream. The records stay deleted.
    const bool dropped =
        parts.empty() && (bundled.contains(key) || bundled.contains(net::compacted_log_of(key)));
    if (parts.empty()) parts[0] = {.group = group};
    metadata_.set_sections(key, join(parts));
    if (dropped) shards_.erase(key);
  }

  // Adds the compacted logs of a group to its shards. The shard's record and its ShardEnd were read
  // together, so they describe the same compaction.
  Result<void> find_compacted_logs(const schema::GroupBackup& group,
                                   const schema::GroupState& state) {
    std::map<ShardKey, const schema::ShardEnd*> ends;
    for (const schema::ShardEnd& end : state.shards()) ends.emplace(net::key_of(end), &end);
    for (const schema::StatePair& pair : state.pairs()) {
      const auto key = parse_state_key(pair.key());
      if (!key || key->producer || !ends.contains(key->shard) || !shards_.contains(key->shard)) {
        continue;
      }
      Shard shard;
      TRY(decode_shard_record(pair.value(), shard));
      if (!shard.compaction || !shard.layout().uses(ShardSource::kCompactedLog)) continue;
      const CompactedRange& range = shard.compaction->current;
      const auto log = ends.find(net::compacted_log_of(key->shard));
      const bool complete = log != ends.end() && log->second->start() == range.stored_at.value() &&
                            log->second->next() >= range.stored(shard.start, range.below).value() &&
                            ends.at(key->shard)->start() == range.below.value();
      if (!complete && group.missing().empty()) {
        return fail(
            Errc::kCorrupt,
            fmt::format("group {}: the compacted records of shard {}/{} are missing", group.group(),
                        key->shard.stream.value(), key->shard.shard.value()));
      }
      if (!complete) continue;
      // The next compaction deletes the chunks of one that was in progress.
      shard.compaction->next.reset();
      shards_.at(key->shard)[0].compacted = {
          .start = shard.start, .state = *shard.compaction, .log = *log->second};
    }
    return {};
  }

  Result<void> find_offloaded(const schema::GroupState& state) {
    for (const schema::StatePair& pair : state.pairs()) {
      const auto key = parse_state_key(pair.key());
      if (!key || key->producer) continue;
      Part* const part = part_of(key->shard, GroupId(state.group()));
      if (part == nullptr) continue;
      Shard shard;
      TRY(decode_shard_record(pair.value(), shard));
      if (shard.local_start.value() <= part->end.start()) continue;
      if (options_.skip_offloaded) {
        part->end.set_start(shard.local_start.value());
      } else if (options_.inherit_tier) {
        part->local_start = shard.local_start;
        part->last_offloaded = shard.last_offloaded;
      }
    }
    return {};
  }

  void select_streams(const schema::GroupState& state) {
    for (const schema::ShardEnd& end : state.shards()) {
      Part* const part = part_of(net::key_of(end), GroupId(state.group()));
      if (part == nullptr || is_selected(*metadata_.table()->find(StreamId(end.stream()))))
        continue;
      part->end.set_start(end.next());
      part->compacted.reset();
    }
  }

  [[nodiscard]] bool is_selected(const net::StreamRoute& stream) const {
    return options_.selects(std::string(net::original_name(stream.name))) ||
           is_internal_stream(stream.name);
  }

  // Fails unless the restore may continue without what `error` names.
  Result<void> tolerate(const Error& error) const {
    // An outage, a missing key or an archived object is no loss.
    const bool is_lost = error.code() == Errc::kNotFound || error.code() == Errc::kCorrupt;
    if (!is_lost || backup_.format() <= net::kFirstBackupFormat) return std::unexpected(error);
    if (!options_.on_loss)
      return fail(error.code(), error.message() + "; --allow-incomplete restores the rest");
    options_.on_loss(error.message());
    return {};
  }

  // A replica would take a gap in its log for corruption, so a shard's records on the disk must
  // begin after the losses that the operator has accepted, and after lost objects.
  Result<void> skip_losses(GroupId group, const schema::BundleRecord& entry) {
    if (!finds_lost_objects_ && std::ranges::none_of(entry.shards(), &schema::BundleShard::lost))
      return {};
    if (!net::is_sublist(entry) || local_shards(group, entry).empty()) return {};
    const auto bundles = repository_.bundles_of(group, entry);
    if (!bundles) return skip_object(group, entry, bundles.error());
    for (const schema::BundleRecord& bundle : *bundles) {
      for (const schema::BundleShard& range : bundle.shards())
        TRY(skip_lost(group, range, range.lost()));
    }
    if (!finds_lost_objects_) return {};
    return read_local(group, *bundles, [&](const LocalBundle& bundle) {
      return bundle.batches ? Result<void>()
                            : skip_object(group, bundle.record, bundle.batches.error());
    });
  }

  Result<void> skip_object(GroupId group, const schema::BundleRecord& record, const Error& why) {
    TRY(tolerate(why));
    for (const schema::BundleShard& range : record.shards())
      TRY(skip_lost(group, range, range.end() - range.first()));
    return {};
  }

  // Keeps the first `lost` offsets of `range`, and all earlier ones, off the disk.
  Result<void> skip_lost(GroupId group, const schema::BundleShard& range, std::uint64_t lost) {
    const ShardKey stored = net::key_of(range);
    if (lost == 0 || range.first() + lost <= local_from(stored, group)) return {};
    const bool is_log = net::is_compacted_log(stored);
    const ShardKey key = is_log ? net::owner_of_compacted_log(stored) : stored;
    Part& part = *part_of(key, group);
    const net::StreamRoute& stream = *metadata_.table()->find(key.stream);
    if (options_.inherit_tier && is_tiered(stream) && !part.compacted) {
      // The tier can have gaps, so the earlier records remain readable there.
      part.local_start = Offset(range.end());
      part.last_offloaded = wall_time(range.last_append_us());
      return {};
    }
    part.compacted.reset();
    if (!is_log) part.end.set_start(range.first() + lost);
    return tolerate({Errc::kCorrupt,
                     fmt::format("{}/{} has lost records, and can be restored only from offset {}",
                                 stream.name, net::shard_of(key).shard.value(), part.end.start())});
  }

  // Turns `parts` into a contiguous list of sections that begins with records, and returns it. The
  // newest section accepts appends again.
  std::vector<net::Section> join(Sections& parts) const {
    for (auto at = std::prev(parts.end()); at != parts.begin(); --at) {
      // This section was trimmed, so the older ones were deleted after their state was read.
      if (net::is_complete(backup_) && std::prev(at)->second.end.next() < at->second.end.start()) {
        parts.erase(parts.begin(), at);
        break;
      }
    }
    while (parts.size() > 1 &&
           parts.begin()->second.end.start() == parts.begin()->second.end.next()) {
      parts.erase(parts.begin());
    }
    std::vector<net::Section> sections;
    Part* before = nullptr;
    for (std::uint32_t number = parts.begin()->first; number <= parts.rbegin()->first; ++number) {
      // The backup lacks a section that began late and received no records.
      if (!parts.contains(number)) {
        Part& empty = parts[number] = *before;
        empty.end.set_start(empty.end.next());
        empty.local_start = {};
      }
      Part& part = parts.at(number);
      part.section = {
          .number = number,
          .group = part.group,
          .first = Offset(number == 0 ? 0 : part.end.start()),
          .after = before == nullptr ? WallTime() : wall_time(before->end.last_append_us()),
          .listed = number == 0 ? WallTime() : wall_time(backup_.cutoff_us())};
      if (before != nullptr) before->successor = part.section;
      sections.push_back(part.section);
      before = &part;
    }
    return sections;
  }

  // Null if the section is not restored.
  [[nodiscard]] Part* part_of(ShardKey stored, GroupId group) {
    const auto shard = shards_.find(net::shard_of(stored));
    if (shard == shards_.end()) return nullptr;
    const auto part = shard->second.find(net::section_of(stored));
    return part == shard->second.end() || part->second.group != group ? nullptr : &part->second;
  }

  // The first offset that is written to the disk under a stored key. The records before it are
  // offloaded, not selected, or were deleted before or during the backup.
  [[nodiscard]] std::uint64_t local_from(ShardKey stored, GroupId group) {
    const bool is_log = net::is_compacted_log(stored);
    const Part* const part = part_of(is_log ? net::owner_of_compacted_log(stored) : stored, group);
    if (part == nullptr) return UINT64_MAX;
    if (!is_log) return std::max(part->end.start(), part->local_start.value());
    return part->compacted ? part->compacted->log.start() : UINT64_MAX;
  }

  // The number of offsets in `range` that are written to the disk.
  [[nodiscard]] std::uint64_t local_records(const schema::BundleShard& range, GroupId group) {
    const std::uint64_t from = std::max(range.first(), local_from(net::key_of(range), group));
    return range.end() - std::min(from, range.end());
  }

  // A group that was created after the backup's point in time has an empty list.
  Result<schema::BundleList> list_of(GroupId group) {
    const auto found = groups_.find(group.value());
    return found == groups_.end() ? schema::BundleList() : repository_.list(*found->second);
  }

  Result<RestorePlan> estimate() {
    RestorePlan plan;
    for (const Sections& parts : std::views::values(shards_)) {
      for (const Part& part : std::views::values(parts)) {
        const Offset start(part.end.start());
        plan.offloaded_records += std::max(start, part.local_start) - start;
      }
    }
    for (const GroupId group : metadata_.data_groups()) {
      TRY_ASSIGN(list, list_of(group));
      for (const schema::BundleRecord& entry : list.bundles()) add_to_plan(group, entry, plan);
    }
    return plan;
  }

  void add_to_plan(GroupId group, const schema::BundleRecord& entry, RestorePlan& plan) {
    for (const schema::BundleShard& range : entry.shards()) {
      const std::uint64_t records = local_records(range, group);
      if (records == 0) continue;
      plan.records += records;
      const std::uint64_t all = range.end() - range.first();
      plan.bytes += range.bytes() - range.bytes() / all * (all - records);
    }
  }

  // Returns the shards that have records for the disk in a bundle or a sublist.
  [[nodiscard]] std::set<ShardKey> local_shards(GroupId group, const schema::BundleRecord& record) {
    std::set<ShardKey> keys;
    for (const schema::BundleShard& range : record.shards()) {
      if (local_records(range, group) > 0) keys.insert(net::key_of(range));
    }
    return keys;
  }

  struct LocalBundle {
    const schema::BundleRecord& record;
    std::set<ShardKey> shards;
    Result<std::vector<Entry>> batches{};
  };

  // Reads the bundles that have records for the disk, and visits them in order. One quiet stream
  // that is not tiered has such records in every bundle of its group. The other shards are
  // therefore not decoded, and several bundles are read at once.
  Result<void> read_local(GroupId group, const net::BackupRepository::Bundles& bundles,
                          const CopyableFunction<Result<void>(LocalBundle&)>& visit) {
    for (auto next = bundles.begin(); next != bundles.end();) {
      std::vector<LocalBundle> round;
      for (std::uint64_t bytes = 0;
           next != bundles.end() && bytes < kDecodedBytesMax && round.size() < kBundlesReadAtOnce;
           ++next) {
        std::set<ShardKey> shards = local_shards(group, *next);
        bytes += decoded_bytes(*next, shards);
        if (!shards.empty()) round.push_back({.record = *next, .shards = std::move(shards)});
      }
      TRY(repository_.for_each(round.size(), [&](net::BackupRepository& from, std::size_t i) {
        round[i].batches = from.bundle(group, round[i].record,
                                       [&](ShardKey key) { return round[i].shards.contains(key); });
        return Result<void>();
      }));
      for (LocalBundle& bundle : round) TRY(visit(bundle));
    }
    return {};
  }

  // It is too late to skip a loss, because the earlier batches are in the log.
  Result<void> fail_to_copy(const Error& error) const {
    return options_.on_loss ? std::unexpected(error) : tolerate(error);
  }

  Result<void> copy_batches(GroupId group, GroupWriter& writer) {
    const auto found = groups_.find(group.value());
    if (found == groups_.end()) return {};
    TRY_ASSIGN(state, repository_.state(*found->second));
    TRY_ASSIGN(list, repository_.list(*found->second));
    net::ShardChains chains;
    const auto write = [&](LocalBundle& bundle) -> Result<void> {
      if (!bundle.batches) return fail_to_copy(bundle.batches.error());
      chains.pass(net::ShardChains::after(chains.before(bundle.record), *bundle.batches));
      return write_batches(group, *std::move(bundle.batches), writer);
    };
    for (const schema::BundleRecord& entry : list.bundles()) {
      if (local_shards(group, entry).empty()) continue;
      const auto bundles = repository_.bundles_of(group, entry);
      if (!bundles) return fail_to_copy(bundles.error());
      TRY(read_local(group, *bundles, write));
    }
    return chains.check(state);
  }

  Result<void> write_batches(GroupId group, std::vector<Entry> batches, GroupWriter& writer) {
    for (Entry& batch : batches) {
      const EntryHeader& header = batch.header;
      const std::uint64_t from = local_from(header.shard, group);
      if (header.base_offset.value() + header.record_count <= from) continue;
      if (!net::is_compacted_log(header.shard)) {
        outcome_.records += header.base_offset.value() + header.record_count -
                            std::max(header.base_offset.value(), from);
      }
      outcome_.bytes += batch.payload.size();
      TRY(writer.add(std::move(batch)));
    }
    return options_.progress(outcome_.bytes);
  }

  // The bundles of local records are inherited too. Otherwise the new cluster could offload nothing
  // until its first backup had uploaded them again, which can take days.
  Result<schema::PublishBundles> tier_of(GroupId group) {
    schema::PublishBundles publication;
    if (outcome_.offloaded_records == 0) return publication;
    TRY_ASSIGN(list, list_of(group));
    if (!lists_sublists(list)) return publication;
    *publication.mutable_sublists() = list.bundles();
    net::ListCoverage covered;
    for (const schema::BundleRecord& entry : list.bundles()) net::cover(covered, entry);
    for (const auto& [key, range] : covered) {
      if (net::is_compacted_log(key)) reserve_compacted_offsets(group, key, range.end);
    }
    return publication;
  }

  // A compacted log is not restored if its first compaction was in progress, but the tier keeps its
  // chunks. A new log must begin after them, or no later backup could be published.
  void reserve_compacted_offsets(GroupId group, ShardKey log, Offset end) {
    Part* const part = part_of(net::owner_of_compacted_log(log), group);
    if (part == nullptr || part->compacted) return;
    // A shard with offloaded records is not compacted (ShardLayout).
    if (part->local_start.value() > part->end.start()) return;
    CompactedPart empty{.start = Offset(part->end.start()), .state = {}, .log = {}};
    empty.state.current.below = empty.start;
    empty.state.current.stored_at = end;
    empty.log.set_start(end.value());
    empty.log.set_next(end.value());
    part->compacted = empty;
  }

  Result<void> add_tier(const schema::PublishBundles& publication, ShardState& shards) const {
    if (publication.sublists().empty()) return {};
    Result<void> outcome = shards.check_publish(publication);
    if (!outcome) return fail(Errc::kCorrupt, "invalid tier: " + outcome.error().message());
    TRY_ASSIGN(table, TierTable().with(publication, wall_time(backup_.cutoff_us())));
    table.for_each([&](std::string_view key, std::string_view value) {
      if (outcome) outcome = shards.restore(key, value);
    });
    return outcome;
  }

  Result<std::unique_ptr<ShardState>> make_shards(GroupId group) {
    auto shards = std::make_unique<ShardState>();
    const auto table = metadata_.table();
    for (const auto& [key, parts] : shards_) {
      for (const auto& [number, part] : parts) {
        if (part.group != group) continue;
        Shard shard;
        shard.retention_ms = table->find(key)->retention_ms;
        shard.retention_bytes = table->find(key)->retention_bytes;
        shard.start = Offset(part.end.start());
        shard.next = Offset(part.end.next());
        shard.local_start = part.local_start;
        shard.last_offloaded = part.last_offloaded;
        shard.chain = {.low = part.end.chain_low(), .high = part.end.chain_high()};
        shard.last_append = wall_time(part.end.last_append_us());
        for (const Part& each : std::views::values(parts)) {
          shard.event_time_lead =
              std::max(shard.event_time_lead, Duration(each.end.event_lead_us()));
        }
        shard.first = part.section.first;
        shard.after = part.section.after;
        shard.successor = part.successor;
        if (const auto& stream = *table->find(key);
            key.shard == ShardNumber(0) && !stream.growths.empty()) {
          shard.announced = {.groups = stream.shards, .time = stream.growths.back().after};
        }
        // A bundle that could not be copied again still has these records.
        TRY_ASSIGN(erased, OffsetSet::decode({part.end.erased().begin(), part.end.erased().end()}));
        shard.erased = std::move(erased);
        // Surviving producers are ahead of the backup, so all of them count as evicted.
        shard.producers.restore_evicted(ProducerId(metadata_.next_producer().value() - 1));
        if (part.compacted) TRY(add_compacted_log(key, *part.compacted, shard, *shards));
        TRY(shards->restore(encode_shard_state_key(net::stored_key(key, number)),
                            encode_shard_record(shard)));
      }
    }
    return shards;
  }

  Result<void> add_compacted_log(ShardKey key, const CompactedPart& part, Shard& shard,
                                 ShardState& shards) {
    shard.start = part.start;
    shard.compaction = part.state;
    outcome_.records += part.state.current.records;
    Shard log;
    log.start = Offset(part.log.start());
    log.next = Offset(part.log.next());
    log.chain = {.low = part.log.chain_low(), .high = part.log.chain_high()};
    log.last_append = wall_time(part.log.last_append_us());
    return shards.restore(encode_shard_state_key(net::compacted_log_of(key)),
                          encode_shard_record(log));
  }

  Result<void> add_consumers(GroupId group, ShardState& shards) {
    const auto found = groups_.find(group.value());
    if (found == groups_.end()) return {};
    TRY_ASSIGN(state, repository_.state(*found->second));
    for (const schema::StatePair& pair : state.pairs()) {
      const auto home = ConsumerTable::home_of(pair.key());
      if (home && shards.find(*home) != nullptr) TRY(shards.restore(pair.key(), pair.value()));
    }
    return {};
  }

  net::BackupRepository& repository_;
  const schema::BackupRecord& backup_;
  const RestoreOptions& options_;
  const ReplicaId self_{.node = NodeId(1), .incarnation = options_.incarnation};
  // The groups in the backup, by number.
  std::map<std::uint32_t, const schema::GroupBackup*> groups_;
  MetaState metadata_;
  std::map<ShardKey, Sections> shards_;
  RestoreOutcome outcome_;
  // Makes plan() read the bundles with records for the disk.
  bool finds_lost_objects_ = false;
};

}  // namespace

Result<void> check_restorable(const storage::Directory& root) {
  TRY_ASSIGN(started, root.exists(storage::kRestoringFileName));
  if (started) return {};
  TRY_ASSIGN(names, root.list());
  for (const std::string& name : names) {
    if (name == storage::kLockFileName || name == "lost+found") continue;
    return fail(Errc::kAlreadyExists,
                fmt::format("{} is not empty (it contains '{}'). A restore never overwrites data: "
                            "choose another directory with --data, or empty this one",
                            root.path(), name));
  }
  return {};
}

Result<RestorePlan> plan_restore(net::BackupRepository& repository,
                                 const schema::BackupRecord& backup,
                                 const RestoreOptions& options) {
  return Restore(repository, backup, options).plan();
}

Result<RestoreOutcome> restore_backup(storage::Directory& root, net::BackupRepository& repository,
                                      const schema::BackupRecord& backup,
                                      const RestoreOptions& options) {
  return Restore(repository, backup, options).run(root);
}

}  // namespace lignum::server
