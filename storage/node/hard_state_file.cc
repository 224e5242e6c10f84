#include "storage/node/hard_state_file.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "raft/hard_state.h"
#include "storage/io/file.h"
#include "storage/node/hard_state_block.h"

namespace lignum::storage {

namespace {

// Sequence numbers of the empty states of a new group, by slot. The first stored state gets 3.
constexpr std::array<std::uint64_t, kHardStateSlots> kEmptySequences = {2, 1};

// The decoded copies of one slot.
struct Slot {
  std::optional<HardStateBlock> best;
  std::array<bool, kHardStateSlotCopies> holds_best{};
  std::size_t bad_copies = 0;

  [[nodiscard]] std::uint64_t sequence() const { return best ? best->sequence : 0; }
  void add(const HardStateBlock& block, std::size_t copy) {
    // The copies differ if a crash interrupted a store(). Adopting a vote that was never sent is
    // harmless, whereas forgetting one that was sent is not, so the newer copy wins.
    if (!best || block.sequence > best->sequence) {
      best = block;
      holds_best.fill(false);
    }
    holds_best.at(copy) = block.sequence == best->sequence;
  }
};

// Returns block `number` of `buffer`.
std::span<std::byte> block_of(AlignedBuffer& buffer, std::size_t number) {
  return buffer.span().subspan(number * kBlockBytes, kBlockBytes);
}

std::string corruption_at(std::uint64_t position, GroupId group,
                          const std::vector<UnreadableBlock>& unreadable) {
  const bool unread =
      std::ranges::find(unreadable, position, &UnreadableBlock::position) != unreadable.end();
  return "bytes " + std::to_string(position) + " to " + std::to_string(position + kBlockBytes - 1) +
         " (group " + std::to_string(group.value()) + ") " +
         (unread ? "cannot be read" : "are corrupt");
}

// Writes the empty blocks of the groups [from, to). Does not sync. An empty state has a checksum
// like any other, so that a zeroed block cannot pass for a group that has never voted.
Result<void> write_empty_groups(File& file, std::uint32_t from, std::uint32_t to) {
  AlignedBuffer buffer((to - from) * kHardStateGroupBytes);
  std::size_t number = 0;
  for (std::uint32_t group = from; group < to; ++group) {
    for (const std::uint64_t sequence : kEmptySequences) {
      for (std::size_t copy = 0; copy < kHardStateSlotCopies; ++copy) {
        encode_hard_state({.group = GroupId(group), .sequence = sequence, .state = std::nullopt},
                          block_of(buffer, number++));
      }
    }
  }
  return file.write_at(hard_state_position(GroupId(from), 0, 0), buffer.bytes());
}

Result<void> write_copy(File& file, std::uint64_t position, const HardStateBlock& block) {
  AlignedBuffer buffer(kBlockBytes);
  encode_hard_state(block, buffer.span());
  return file.write_at(position, buffer.bytes());
}

// Writes and flushes one copy after the other, so that a crash leaves one good header.
Result<void> write_headers(File& file, std::uint32_t groups) {
  AlignedBuffer buffer(kBlockBytes);
  encode_hard_state_header({.groups = groups}, buffer.span());
  for (std::size_t copy = 0; copy < kHardStateHeaderCopies; ++copy) {
    TRY(file.write_at(copy * kBlockBytes, buffer.bytes()));
    TRY(file.sync());
  }
  return {};
}

}  // namespace

Result<std::unique_ptr<HardStateFile>> HardStateFile::create(Directory& directory) {
  TRY_ASSIGN(present, directory.exists(kHardStateFileName));
  if (present) {
    return fail(Errc::kAlreadyExists, directory.path() + ": already has a hard state file");
  }
  TRY_ASSIGN(leftover, directory.exists(kHardStateTemporaryName));
  if (leftover) {
    TRY(directory.remove(kHardStateTemporaryName));
  }
  {
    TRY_ASSIGN(file, directory.open(kHardStateTemporaryName, OpenMode::kCreate));
    const std::uint32_t groups = buggify(Buggify::kStorageSmallStateFile) ? 1 : kHardStateGroupStep;
    TRY(write_empty_groups(*file, 0, groups));
    TRY(write_headers(*file, groups));
  }
  // The file gets its name only when it is complete and synced. A crash during its creation would
  // otherwise look like the loss of votes.
  TRY(directory.rename(kHardStateTemporaryName, kHardStateFileName));
  TRY(directory.sync());
  return open(directory);
}

Result<std::unique_ptr<HardStateFile>> HardStateFile::open(Directory& directory) {
  TRY_ASSIGN(raw, directory.open(kHardStateFileName, OpenMode::kWriteSynced));
  std::unique_ptr<HardStateFile> file(
      new HardStateFile(std::move(raw), directory.path() + "/" + kHardStateFileName));
  // A killed process may have left unsynced bytes. Make them durable before they are used.
  TRY(file->file_->sync());
  TRY_ASSIGN(good, file->read_header());
  if (!good[0] || !good[1]) TRY(write_headers(*file->file_, file->capacity_));
  std::map<GroupId, GroupRecord> groups;
  for (std::uint32_t number = 0; number < file->capacity_; ++number) {
    TRY_ASSIGN(record, file->read_group(GroupId(number)));
    groups.emplace(GroupId(number), std::move(record));
  }
  TRY(file->heal(groups));
  const MutexLock lock(file->mutex_);
  file->groups_ = std::move(groups);
  return file;
}

Result<HardStateFile::Examined> HardStateFile::examine(Directory& directory) {
  TRY_ASSIGN(raw, directory.open(kHardStateFileName, OpenMode::kRead));
  HardStateFile file(std::move(raw), directory.path() + "/" + kHardStateFileName);
  Examined examined;
  TRY_ASSIGN(size, file.file_->size());
  examined.file_bytes = size;
  TRY_ASSIGN(good, file.read_header());
  for (std::size_t copy = 0; copy < good.size(); ++copy) {
    if (!good.at(copy)) {
      examined.bad.push_back({.position = copy * kBlockBytes, .group = std::nullopt});
    }
  }
  examined.groups = file.capacity_;
  for (std::uint32_t number = 0; number < file.capacity_; ++number) {
    const GroupId group(number);
    TRY_ASSIGN(record, file.read_group(group));
    for (const std::uint64_t position : record.bad) {
      examined.bad.push_back({.position = position, .group = group});
    }
    if (record.hidden) {
      examined.hidden.push_back(group);
    } else if (record.lost) {
      examined.lost.push_back(group);
    } else if (record.loaded.torn) {
      examined.torn.push_back(group);
    }
  }
  return examined;
}

Result<HardStateFile::Loaded> HardStateFile::peek(Directory& directory, GroupId group) {
  TRY_ASSIGN(raw, directory.open(kHardStateFileName, OpenMode::kRead));
  HardStateFile file(std::move(raw), directory.path() + "/" + kHardStateFileName);
  TRY(file.read_header());
  if (group.value() >= file.capacity_) return Loaded{};
  TRY_ASSIGN(record, file.read_group(group));
  return loaded_of(group, record);
}

Result<HardStateFile::GoodHeaders> HardStateFile::read_header() {
  AlignedBuffer buffer(kHardStateHeaderCopies * kBlockBytes);
  TRY_ASSIGN(unreadable, read_readable_blocks(*file_, 0, buffer.span()));
  std::optional<HardStateHeaderBlock> best;
  GoodHeaders good{};
  for (std::size_t copy = 0; copy < kHardStateHeaderCopies; ++copy) {
    const auto header = decode_hard_state_header(block_of(buffer, copy));
    // The headers differ after a crash in grow(). The higher count is safe, because the blocks of
    // the new groups were synced before either header was written.
    if (header && (!best || header->groups > best->groups)) {
      best = header;
      good.fill(false);
    }
    good.at(copy) = header && header->groups == best->groups;
  }
  if (!best && !unreadable.empty()) return std::unexpected(unreadable.front().error);
  if (!best) {
    return fail(Errc::kCorrupt,
                path_ + ": both copies of the header (bytes 0 to 8191) are corrupt");
  }
  if (best->version != kHardStateFormatVersion) {
    return fail(Errc::kUnsupported, path_ + ": format version " + std::to_string(best->version) +
                                        ", this build reads version " +
                                        std::to_string(kHardStateFormatVersion));
  }
  if (best->groups > kHardStateGroupsMax) {
    return fail(Errc::kCorrupt, path_ + ": the header names " + std::to_string(best->groups) +
                                    " groups, which exceeds the maximum");
  }
  if (!unreadable.empty()) TRY(check_groups_proven(best->groups, unreadable.front().error));
  capacity_ = best->groups;
  return good;
}

Result<void> HardStateFile::check_groups_proven(std::uint32_t groups, const Error& refusal) const {
  // The unreadable header may count more groups, and their votes must not be ignored. If it did,
  // the file would be longer: the blocks of new groups are written before any header counts them.
  TRY_ASSIGN(size, file_->size());
  if (size <= hard_state_position(GroupId(groups), 0, 0)) return {};
  return fail(Errc::kIo, refusal.message() + "; there may be more groups than the " +
                             std::to_string(groups) + " of the other header");
}

Result<HardStateFile::GroupRecord> HardStateFile::read_group(GroupId group) const {
  AlignedBuffer buffer(kHardStateGroupBytes);
  // If the file was truncated, the missing blocks read as zeros, which have no valid checksum.
  const auto begin = hard_state_position(group, 0, 0);
  TRY_ASSIGN(unreadable, read_readable_blocks(*file_, begin, buffer.span()));
  GroupRecord record;
  std::array<Slot, kHardStateSlots> slots;
  for (std::size_t slot = 0; slot < kHardStateSlots; ++slot) {
    for (std::size_t copy = 0; copy < kHardStateSlotCopies; ++copy) {
      auto block = decode_hard_state(block_of(buffer, slot * kHardStateSlotCopies + copy));
      // A misdirected write leaves a block with a valid checksum in the wrong place, so the block
      // must also name this group and slot.
      if (block && block->group == group && block->sequence % kHardStateSlots == slot) {
        slots.at(slot).add(*block, copy);
        continue;
      }
      ++slots.at(slot).bad_copies;
      const auto position = hard_state_position(group, slot, copy);
      record.bad.push_back(position);
      record.loaded.corruption.push_back(path_ + ": " + corruption_at(position, group, unreadable));
    }
  }
  // A slot without a good copy may hold the newest vote in a block that the disk will read later.
  // Falling back to the other slot could make this replica vote twice in one term.
  record.hidden = !unreadable.empty() && (!slots[0].best || !slots[1].best);
  if (record.hidden) return record;
  const std::size_t number = slots[1].sequence() > slots[0].sequence() ? 1 : 0;
  const Slot& newest = slots.at(number);
  const Slot& other = slots.at(1 - number);
  record.sequence = newest.sequence();
  record.loaded.torn = other.bad_copies == kHardStateSlotCopies;
  // An interrupted store() damages only one slot. If the other has a bad copy too, the disk is
  // corrupting data, and the destroyed slot may have held a vote that was sent.
  record.lost = !newest.best || (record.loaded.torn && newest.bad_copies != 0);
  if (record.lost) {
    return record;
  }
  record.loaded.state = newest.best->state;
  // A slot without a good copy is filled with the same state under the previous number. The file
  // then has its full redundancy again, and the next store() still chooses that slot.
  const HardStateBlock before{
      .group = group, .sequence = record.sequence - 1, .state = newest.best->state};
  for (std::size_t copy = 0; copy < kHardStateSlotCopies; ++copy) {
    // Rewrite good copies too: after a failed sync they may exist only in the page cache, and
    // another sync would not write them.
    if (!newest.holds_best.at(copy) || newest.best->state) {
      record.newest_repairs.push_back(
          {.position = hard_state_position(group, number, copy), .block = *newest.best});
    }
    if (!other.holds_best.at(copy)) {
      record.other_repairs.push_back({.position = hard_state_position(group, 1 - number, copy),
                                      .block = other.best.value_or(before)});
    }
  }
  return record;
}

Result<void> HardStateFile::heal(const std::map<GroupId, GroupRecord>& groups) {
  // Flush the newest slots first. Until then, the other slot is the one that must survive a crash.
  for (const auto repairs : {&GroupRecord::newest_repairs, &GroupRecord::other_repairs}) {
    bool wrote = false;
    for (const auto& [group, record] : groups) {
      for (const Repair& repair : record.*repairs) {
        TRY(write_copy(*file_, repair.position, repair.block));
        wrote = true;
      }
    }
    if (wrote) {
      TRY(file_->sync());
    }
  }
  return {};
}

Result<HardStateFile::Loaded> HardStateFile::load(GroupId group) const {
  const MutexLock lock(mutex_);
  const auto found = groups_.find(group);
  if (found == groups_.end()) {
    return Loaded{};
  }
  return loaded_of(group, found->second);
}

Result<void> HardStateFile::reread_unreadable_group(GroupId group) {
  {
    const MutexLock lock(mutex_);
    while (flushing_) changed_.wait(mutex_);
    const auto found = groups_.find(group);
    if (found == groups_.end() || !found->second.hidden) return {};
    // The flag gives this thread the file, so that the I/O below need not hold the mutex.
    flushing_ = true;
  }
  auto record = read_group(group);
  const Result<void> healed = record && !record->hidden ? heal({{group, *record}}) : Result<void>();
  const MutexLock lock(mutex_);
  flushing_ = false;
  changed_.notify_all();
  TRY(healed);
  if (record) groups_[group] = *std::move(record);
  return {};
}

Result<void> HardStateFile::make_space(GroupId group) {
  CHECK(group.value() < kHardStateGroupsMax);
  {
    const MutexLock lock(mutex_);
    while (flushing_) changed_.wait(mutex_);
    if (failure_) return std::unexpected(*failure_);
    if (group.value() < capacity_) return {};
    flushing_ = true;
  }
  auto grown = grow(group.value() + 1);
  const MutexLock lock(mutex_);
  flushing_ = false;
  changed_.notify_all();
  // A lack of space is not fatal: no header counts the blocks that could not be written, so the
  // next attempt simply writes them again.
  if (!grown && grown.error().code() != Errc::kNoSpace) failure_ = grown.error();
  return grown;
}

Result<HardStateFile::Loaded> HardStateFile::loaded_of(GroupId group, const GroupRecord& record) {
  if (!record.lost && !record.hidden) return record.loaded;
  std::string message = "the hard state of group " + std::to_string(group.value()) +
                        (record.hidden ? " may be in unreadable blocks" : " is lost");
  for (const std::string& corruption : record.loaded.corruption) {
    message += "; " + corruption;
  }
  return fail(record.hidden ? Errc::kIo : Errc::kCorrupt, std::move(message));
}

Result<void> HardStateFile::store(GroupId group, const raft::HardState& state) {
  if (group.value() >= kHardStateGroupsMax) {
    return fail(Errc::kInvalidArgument, "group " + std::to_string(group.value()) +
                                            " is over the limit of " +
                                            std::to_string(kHardStateGroupsMax) + " groups");
  }
  // The hidden blocks may contain a vote and must not be overwritten.
  if (const auto current = load(group); !current && current.error().code() == Errc::kIo) {
    return std::unexpected(current.error());
  }
  const std::uint64_t ticket = enqueue(group, state);
  // When a node fails, many groups vote at once. One caller writes all waiting requests, so that
  // they share a sync instead of queuing for one each.
  while (const auto batch = wait_turn(ticket)) {
    finish(*batch, write_requests(batch->requests));
  }
  return outcome();
}

std::uint64_t HardStateFile::enqueue(GroupId group, const raft::HardState& state) {
  const MutexLock lock(mutex_);
  const auto found = groups_.find(group);
  const bool known = found != groups_.end();
  const std::uint64_t newest = known ? found->second.sequence : kEmptySequences[0];
  // Two requests of one group would get the same sequence number, and recovery could not order
  // them.
  CHECK(std::ranges::none_of(waiting_, [&](const auto& other) { return other.group == group; }));
  waiting_.push_back({.group = group,
                      .state = state,
                      // Higher than any single copy of the lost state that may still be readable.
                      .sequence = newest + (known && found->second.lost ? 3 : 1),
                      .all_copies = known && found->second.lost});
  return next_ticket_++;
}

std::optional<HardStateFile::Batch> HardStateFile::wait_turn(std::uint64_t ticket) {
  const MutexLock lock(mutex_);
  while (done_ticket_ < ticket && !failure_) {
    if (!flushing_) {
      flushing_ = true;
      return Batch{.requests = std::exchange(waiting_, {}), .last_ticket = next_ticket_ - 1};
    }
    changed_.wait(mutex_);
  }
  return std::nullopt;
}

void HardStateFile::finish(const Batch& batch, const Result<void>& result) {
  const MutexLock lock(mutex_);
  CHECK(flushing_);
  flushing_ = false;
  if (result) {
    done_ticket_ = batch.last_ticket;
    for (const Request& request : batch.requests) {
      groups_[request.group] = {.sequence = request.sequence, .loaded = {.state = request.state}};
    }
  } else {
    // The failure is permanent. After a failed sync the kernel may have marked the pages clean, so
    // a later sync could succeed without writing them.
    failure_ = result.error();
  }
  changed_.notify_all();
}

Result<void> HardStateFile::outcome() const {
  const MutexLock lock(mutex_);
  if (failure_) {
    return std::unexpected(*failure_);
  }
  return {};
}

Result<void> HardStateFile::write_requests(const std::vector<Request>& requests) {
  std::uint32_t needed = 0;
  for (const Request& request : requests) {
    needed = std::max(needed, request.group.value() + 1);
  }
  if (needed > capacity_) {
    TRY(grow(needed));
  }
  for (const Request& request : requests) {
    // Normally only one slot is written, so that the previous state survives a torn write. A lost
    // state has nothing to preserve, and its bad blocks must not be found again at the next start.
    for (std::size_t back = 0; back < (request.all_copies ? kHardStateSlots : 1); ++back) {
      const HardStateBlock block{
          .group = request.group, .sequence = request.sequence - back, .state = request.state};
      const std::size_t slot = block.sequence % kHardStateSlots;
      for (std::size_t copy = 0; copy < kHardStateSlotCopies; ++copy) {
        TRY(write_copy(*file_, hard_state_position(request.group, slot, copy), block));
      }
    }
  }
  return file_->sync();
}

Result<void> HardStateFile::grow(std::uint32_t groups) {
  CHECK(groups > capacity_);
  const std::uint32_t target =
      (groups + kHardStateGroupStep - 1) / kHardStateGroupStep * kHardStateGroupStep;
  for (std::uint32_t from = capacity_; from < target; from += kHardStateGroupStep) {
    TRY(write_empty_groups(*file_, from, std::min(from + kHardStateGroupStep, target)));
  }
  // If a header reached the disk before the blocks that it counts, a crash would make the states of
  // the new groups appear lost.
  TRY(file_->sync());
  TRY(write_headers(*file_, target));
  capacity_ = target;
  return {};
}

}  // namespace lignum::storage
