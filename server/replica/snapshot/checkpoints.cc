#include "server/replica/snapshot/checkpoints.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <expected>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "storage/format/byte_order.h"
#include "storage/format/log_position.h"
#include "storage/io/file.h"
#include "storage/log/log_evidence.h"
#include "storage/node/snapshot_file.h"
#include "storage/node/snapshot_file_transfer.h"
#include "storage/node/state_store.h"

namespace lignum::server {

namespace {

// Ignores errors such as corruption, for which there is a fallback. A lack of file descriptors says
// nothing about the file and is propagated.
template <class T>
Result<void> tolerate_corruption(const Result<T>& read) {
  if (!read && read.error().code() == Errc::kTooManyFiles) return std::unexpected(read.error());
  return {};
}

// Sorts before every state key, so that a scan returns the applied position first.
constexpr std::string_view kPositionKey = "!";
constexpr char kStateKey = 's';
constexpr std::size_t kPositionBytes = 48;

std::string encode_position(const AppliedPosition& position, GroupIncarnation incarnation) {
  std::array<std::byte, kPositionBytes> bytes{};
  store_le<std::uint64_t>(bytes, 0, incarnation.value());
  store_le<std::uint64_t>(bytes, 8, position.id.term.value());
  store_le<std::uint64_t>(bytes, 16, position.id.index.value());
  store_le<std::int64_t>(bytes, 24, to_micros(position.append_time));
  store_le<std::uint64_t>(bytes, 32, position.chain.low);
  store_le<std::uint64_t>(bytes, 40, position.chain.high);
  std::string text(kPositionBytes, '\0');
  std::memcpy(text.data(), bytes.data(), kPositionBytes);
  return text;
}

Result<AppliedPosition> decode_position(std::string_view text, GroupIncarnation incarnation) {
  if (text.size() != kPositionBytes)
    return fail(Errc::kCorrupt, "the applied position has an invalid size");
  const Bytes bytes = std::as_bytes(std::span(text.data(), text.size()));
  if (load_le<std::uint64_t>(bytes, 0) != incarnation.value()) {
    return fail(Errc::kCorrupt, "the checkpoint belongs to another group");
  }
  return AppliedPosition{.id = {.term = Term(load_le<std::uint64_t>(bytes, 8)),
                                .index = Index(load_le<std::uint64_t>(bytes, 16))},
                         .append_time = wall_time(load_le<std::int64_t>(bytes, 24)),
                         .chain = {.low = load_le<std::uint64_t>(bytes, 32),
                                   .high = load_le<std::uint64_t>(bytes, 40)}};
}

void add_warning(std::string& warning, std::string_view text) {
  if (!warning.empty()) warning += "; ";
  warning += text;
}

}  // namespace

Checkpoints::Checkpoints(GroupId group, GroupIncarnation incarnation, storage::StateStore& store,
                         std::shared_ptr<storage::Directory> snapshot_files, Env& env)
    : group_(group),
      incarnation_(incarnation),
      prefix_(prefix_of(group)),
      store_(store),
      snapshot_files_(std::move(snapshot_files)),
      env_(env) {}

std::string Checkpoints::prefix_of(GroupId group) { return fmt::format("{:08x}/", group.value()); }

Result<void> Checkpoints::scan_snapshot_files(const std::vector<std::string>& names,
                                              std::string& warning) {
  for (const std::string& name : names) {
    const auto info = storage::read_snapshot_file_info(*snapshot_files_, name);
    TRY(tolerate_corruption(info));
    if (info && info->incarnation == incarnation_) {
      retained_.push_back(info->applied.index);
    } else {
      add_warning(warning, info ? fmt::format("snapshot file {} belongs to another group", name)
                                : info.error().message());
    }
  }
  std::ranges::sort(retained_);
  return {};
}

Result<storage::LogEvidence> Checkpoints::evidence() const {
  storage::LogEvidence found;
  // Read errors are ignored here and reported by restore().
  (void)store_.scan(prefix_ + std::string(kPositionKey),
                    [&](std::string_view, std::string_view value) -> Result<void> {
                      const auto position = decode_position(value, incarnation_);
                      if (position) {
                        found = {
                            .index = position->id.index,
                            .source = "the checkpoint",
                            .position = storage::LogPosition{.id = position->id,
                                                             .chain = position->chain,
                                                             .append_time = position->append_time}};
                      }
                      return {};
                    });
  TRY_ASSIGN(names, storage::list_snapshot_files(*snapshot_files_));
  for (const std::string& name : names) {
    const auto info = storage::read_snapshot_file_info(*snapshot_files_, name);
    TRY(tolerate_corruption(info));
    // A file with a read error may be intact, and may be the only proof of how far the log reached.
    // Trust the index in its name, or recovery could discard corrupt entries that were acknowledged
    // as a torn tail.
    if (!info && info.error().code() != Errc::kCorrupt &&
        storage::snapshot_file_index(name) > found.index) {
      found = {.index = storage::snapshot_file_index(name),
               .source = fmt::format("the name of the unreadable snapshot file {}", name)};
    }
    if (!info || info->incarnation != incarnation_ || info->applied.index <= found.index) continue;
    found = {.index = info->applied.index,
             .source = fmt::format("the snapshot file {}", name),
             .position = storage::LogPosition{
                 .id = info->applied, .chain = info->chain, .append_time = info->append_time}};
  }
  return found;
}

raft::Membership Checkpoints::membership() const {
  raft::Membership found;
  (void)store_.scan(prefix_ + kStateKey + std::string(ConfiguredState::kKey),
                    [&found](std::string_view, std::string_view value) -> Result<void> {
                      TRY_ASSIGN(config, ConfiguredState::decode(value));
                      found = std::move(config.membership);
                      return {};
                    });
  return found;
}

// A state is usable only if the log continues it without a gap. The empty state therefore requires
// a log that still has its first entry. A snapshot file that is not usable must not count as one of
// the two retained ones either, because those determine what the cleaner deletes (invariant D2).
Result<Checkpoints::Restored> Checkpoints::restore(StateMachine& machine, Index log_floor,
                                                   Index log_last) {
  Restored restored;
  const auto fits = [&](const AppliedPosition& position) {
    return position.id.index.next() >= log_floor && position.id.index <= log_last;
  };
  TRY_ASSIGN(names, storage::list_snapshot_files(*snapshot_files_));
  TRY(scan_snapshot_files(names, restored.warning));
  std::erase_if(retained_,
                [&](Index index) { return index.next() < log_floor || index > log_last; });

  auto from_store = restore_from_store(machine);
  TRY(tolerate_corruption(from_store));
  if (!from_store && is_shortage(from_store.error())) {
    // A shortage says nothing about the store's content. All groups share the store, so it is not
    // declared corrupt; this group starts from a snapshot file instead.
    add_warning(restored.warning, from_store.error().message());
    rewrite_ = true;
  } else if (!from_store) {
    add_warning(restored.warning, from_store.error().message());
    restored.store_corrupt = true;
    rewrite_ = true;
  } else if (const auto& position = *from_store;
             position && fits(*position) &&
             (retained_.empty() || retained_.back() <= position->id.index)) {
    restored.position = *position;
    checkpoint_ = position->id.index;
    return restored;
  } else if (position && position->id.index > log_last) {
    // Only durable entries are applied, so the log once reached further than it does now.
    machine.reset();
    return fail(Errc::kCorrupt,
                fmt::format("the log ends at entry {}, but the checkpoint has applied entry {}: "
                            "entries that were flushed are missing",
                            log_last.value(), position->id.index.value()));
  } else if (position) {
    // The checkpoint is not used even if the log continues it. The newer file may have come from a
    // leader, with a log that lacks records which the checkpoint still lists as readable.
    add_warning(restored.warning,
                fmt::format("the checkpoint at entry {} is older than the newest snapshot file",
                            position->id.index.value()));
    rewrite_ = true;
  }

  for (const std::string& name : names) {
    machine.reset();
    const auto position = restore_from_snapshot_file(machine, name);
    if (position && fits(*position)) {
      restored.position = *position;
      // The store does not hold this state, so writing only the later changes would corrupt it.
      rewrite_ = true;
      return restored;
    }
    TRY(tolerate_corruption(position));
    add_warning(
        restored.warning,
        position
            ? fmt::format("the snapshot file {} is at entry {}, outside the log's range {} to {}",
                          name, position->id.index.value(), log_floor.value(), log_last.value())
            : position.error().message());
  }
  machine.reset();
  if (log_floor <= Index(1)) return restored;
  log_starts_after_states_ = true;
  return fail(
      Errc::kCorrupt,
      fmt::format("the log begins at entry {} and no checkpoint or snapshot file reaches it{}",
                  log_floor.value(),
                  restored.warning.empty() ? "" : " (" + restored.warning + ")"));
}

Result<std::optional<AppliedPosition>> Checkpoints::restore_from_store(
    StateMachine& machine) const {
  std::optional<AppliedPosition> position;
  machine.reset();
  const Result<void> scanned =
      store_.scan(prefix_, [&](std::string_view key, std::string_view value) -> Result<void> {
        key.remove_prefix(prefix_.size());
        if (key == kPositionKey) {
          TRY_ASSIGN(decoded, decode_position(value, incarnation_));
          position = decoded;
          return {};
        }
        if (!position || key.empty() || key.front() != kStateKey) {
          return fail(Errc::kCorrupt, "the checkpoint has no applied position");
        }
        return machine.restore(key.substr(1), value);
      });
  if (!scanned) {
    // The scan may have loaded some of the pairs before it failed.
    machine.reset();
    if (is_shortage(scanned.error())) return std::unexpected(scanned.error());
    return fail(Errc::kCorrupt, fmt::format("state store: {}", scanned.error().message()));
  }
  return position;
}

Result<AppliedPosition> Checkpoints::restore_from_snapshot_file(StateMachine& machine,
                                                                std::string_view name) const {
  const auto info = storage::read_snapshot_file(
      *snapshot_files_, name, [&machine](std::string_view key, std::string_view value) {
        return machine.restore(key, value);
      });
  if (!info) {
    machine.reset();
    return std::unexpected(info.error());
  }
  if (info->incarnation != incarnation_) {
    machine.reset();
    return fail(Errc::kCorrupt, fmt::format("snapshot file {} belongs to another group", name));
  }
  return AppliedPosition{
      .id = info->applied, .append_time = info->append_time, .chain = info->chain};
}

Result<std::string> Checkpoints::recover_snapshot_install(const storage::EntryLookup& id_at) {
  TRY_ASSIGN(has_staged_file, snapshot_files_->exists(storage::kSnapshotFilePartName));
  if (!has_staged_file) return std::string();
  TRY_ASSIGN(index, storage::settle_staged_snapshot_file(*snapshot_files_, incarnation_, id_at));
  return index ? fmt::format("kept the fully received snapshot file at entry {}", index->value())
               : std::string("discarded a partially received snapshot");
}

void Checkpoints::restored(Index index) {
  CHECK(!busy_);
  retained_ = {index};
  checkpoint_ = Index(0);
  // The store still has the state from before the snapshot, including keys that no longer exist.
  rewrite_ = true;
}

void Checkpoints::store_was_replaced() {
  rewrite_ = true;
  checkpoint_ = Index(0);
}

void Checkpoints::begin(const AppliedPosition& position, StateMachine& machine,
                        SnapshotFile snapshot_file, WorkDone done) {
  CHECK(!busy_);
  busy_ = true;
  auto plan = std::make_shared<Plan>();
  plan->info = {.group = group_,
                .incarnation = incarnation_,
                .applied = position.id,
                .chain = position.chain,
                .append_time = position.append_time};
  plan->rewrite = std::exchange(rewrite_, false);
  plan->stored = checkpoint_;
  // A rewrite drops the store first, and the state must survive a crash in between.
  plan->snapshot_file = snapshot_file == SnapshotFile::kNeeded || plan->rewrite;
  // The changes are copied here, on the reactor, so that they match `position` exactly while later
  // entries are applied. A rewrite takes them too, in order to reset the machine's list of changes.
  plan->batch = machine.take_changes();
  if (plan->rewrite) {
    plan->batch.clear();
    machine.for_each([&plan](std::string_view key, std::string_view value) {
      plan->batch.push_back({.key = std::string(key), .value = std::string(value)});
    });
  }
  for (storage::StateWrite& change : plan->batch) change.key.insert(0, prefix_ + kStateKey);
  // The position is part of the same atomic batch. If a crash could separate it from the pairs, the
  // restart would skip entries or apply them twice.
  plan->batch.push_back({.key = prefix_ + std::string(kPositionKey),
                         .value = encode_position(position, incarnation_)});
  env_.run(
      Pool::kBackground, [this, plan] { return write(*plan); },
      lifetime_.guard([this, plan, done = std::move(done)](const Result<void>& outcome) mutable {
        completed(*plan, outcome, std::move(done));
      }));
}

Result<void> Checkpoints::write(Plan& plan) const {
  // Write the snapshot file first. It proves how far the log reached if the store is lost.
  if (plan.snapshot_file) TRY(write_snapshot_file(plan));
  auto stored = write_store(plan);
  // A full disk must not prevent a checkpoint, because the cleaner frees space only after one. A
  // snapshot file is enough for a restart, so it substitutes for the batch.
  plan.store_stale = !stored && stored.error().code() == Errc::kNoSpace;
  if (!plan.store_stale) return stored;
  return std::exchange(plan.snapshot_file, true) ? Result<void>() : write_snapshot_file(plan);
}

// Merges two sorted lists: the pairs of the store, and the batch.
Result<void> Checkpoints::write_snapshot_file(Plan& plan) const {
  const std::size_t key_at = prefix_.size() + 1;
  std::map<std::string_view, const std::optional<std::string>*> changes;
  for (const storage::StateWrite& change : std::span(plan.batch).first(plan.batch.size() - 1)) {
    changes.insert_or_assign(change.key, &change.value);
  }
  TRY_ASSIGN(writer, storage::SnapshotFileWriter::create(*snapshot_files_, plan.info));
  const auto add = [&](std::string_view key, std::string_view value) {
    plan.file_bytes += std::ssize(key) + std::ssize(value);
    return writer->add(key.substr(key_at), value);
  };
  const auto add_changes = [&](auto end) -> Result<void> {
    for (auto at = changes.begin(); at != end; at = changes.erase(at)) {
      const std::optional<std::string>& value = *at->second;
      if (value) TRY(add(at->first, *value));
    }
    return {};
  };
  Index stored;
  const auto add_stored = [&](std::string_view key, std::string_view value) -> Result<void> {
    if (key.substr(prefix_.size()) == kPositionKey) {
      TRY_ASSIGN(position, decode_position(value, incarnation_));
      stored = position.id.index;
      return {};
    }
    TRY(add_changes(changes.lower_bound(key)));
    return changes.contains(key) ? Result<void>() : add(key, value);
  };
  if (!plan.rewrite) {
    TRY(store_.scan(prefix_, add_stored));
    // The merge is correct only if the store holds the state to which the changes refer. Otherwise
    // the file would have valid checksums but wrong content, and the log would be cleaned on the
    // strength of it. The new position is valid too, because a batch that failed for lack of space
    // may have been written nevertheless.
    if (stored != plan.stored && stored != plan.info.applied.index) {
      return fail(Errc::kCorrupt, fmt::format("the state store is at entry {}, expected entry {}",
                                              stored.value(), plan.stored.value()));
    }
  }
  TRY(add_changes(changes.end()));
  return writer->finish();
}

Result<void> Checkpoints::write_store(const Plan& plan) const {
  if (plan.rewrite) TRY(store_.drop(prefix_));
  return store_.write(plan.batch);
}

void Checkpoints::completed(const Plan& plan, const Result<void>& outcome, WorkDone done) {
  CHECK(busy_);
  busy_ = false;
  if (outcome) {
    checkpoint_ = plan.info.applied.index;
    if (plan.snapshot_file)
      snapshot_file_pause_end_ = env_.now().monotonic + plan.file_bytes * (kSecond / 1'000'000);
    // A second file at the same index replaces the first, so it must not count as another copy.
    if (plan.snapshot_file && newest_snapshot_file() < checkpoint_)
      retained_.push_back(checkpoint_);
    while (retained_.size() > storage::kSnapshotFilesRetained) retained_.erase(retained_.begin());
  }
  // begin() took the changes out of the machine, so the next batch of changes would lack them.
  if (!outcome || plan.store_stale) rewrite_ = true;
  done(outcome);
}

// The log is kept from the older file on, so that the replica can still start if the newer file
// turns out to be corrupt (invariant D2).
Index Checkpoints::durable_snapshot_file() const {
  return retained_.size() < storage::kSnapshotFilesRetained ? Index(0) : retained_.front();
}

}  // namespace lignum::server
