#include "server/group/data/compaction/compaction_job.h"

#include <cstddef>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include <fmt/core.h>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/checksums.h"
#include "storage/format/compacted_chunk.h"

namespace lignum::server {

std::size_t KeyOffsetMap::index_of(const Hash128& key) const {
  const std::size_t mask = slots_.size() - 1;
  std::size_t index = key.low & mask;
  // Double hashing, so that a producer cannot cheaply choose keys with the same probe sequence.
  while (slots_[index].end != 0 && slots_[index].key != key) {
    index = (index + (key.high | 1U)) & mask;
  }
  return index;
}

void KeyOffsetMap::put(const Hash128& key, Offset offset) {
  if (size_ >= slots_.size() / 4 * 3) {
    const std::vector<Slot> old = std::exchange(slots_, std::vector<Slot>(2 * slots_.size()));
    for (const Slot& slot : old) {
      if (slot.end != 0) slots_[index_of(slot.key)] = slot;
    }
  }
  Slot& slot = slots_[index_of(key)];
  if (slot.end == 0) ++size_;
  slot = {.key = key, .end = offset.value() + 1};
}

std::optional<Offset> KeyOffsetMap::find(const Hash128& key) const {
  const Slot& slot = slots_[index_of(key)];
  return slot.end == 0 ? std::nullopt : std::optional(Offset(slot.end - 1));
}

Result<void> CompactionJob::scan(std::span<const Entry> batches) {
  for (const Entry& batch : batches) {
    const EntryHeader& header = batch.header;
    if (keys_max_ && newest_.size() > 0 && newest_.size() + header.record_count > *keys_max_ &&
        !at_end()) {
      range_.below = position_;
      shortened_ = true;
    }
    if (at_end()) break;
    TRY(visit_keys(batch.payload.bytes(), [this](const KeyedRecord& record) {
      // All parts of a value have its key. Only the first one supersedes earlier records, or the
      // last part would delete the rest of its own value.
      if (record.key && !record.continues_value) newest_.put(key_hash(*record.key), record.offset);
      if (record.tombstone) range_.has_new_tombstones = true;
    }));
    position_ = header.base_offset + header.record_count;
    range_.last_append = header.append_time;
  }
  return {};
}

void CompactionJob::begin_copy(Offset from, Offset tombstones_below) {
  position_ = from;
  tombstones_below_ = tombstones_below;
  builder_.emplace(from, chunk_bytes_);
}

bool CompactionJob::retains(const KeyedRecord& record) const {
  // A trim may have ended inside the first batch.
  if (record.offset < position_) return false;
  // Kafka clients reach the end of a shard only by receiving a record.
  if (record.offset.next() == range_.below) return true;
  // Records without a key precede the change of the stream's policy. Nothing supersedes them.
  if (!record.key) return !record.placeholder;
  if (newest_.find(key_hash(*record.key)) > record.offset) return false;
  return !record.tombstone || record.offset >= tombstones_below_;
}

Result<CompactionJob::Copied> CompactionJob::copy(std::span<const Entry> batches) {
  CHECK(builder_.has_value());
  Copied copied;
  for (const Entry& batch : batches) {
    if (at_end()) break;
    TRY_ASSIGN(compacted,
               compact_batch(batch, [this](const KeyedRecord& record) { return retains(record); }));
    if (compacted.batch) builder_->add(*compacted.batch, compacted.retained);
    copied.removed_records += compacted.removed;
    position_ = batch.header.base_offset + batch.header.record_count;
  }
  if (at_end()) {
    if (builder_->end() != range_.below) {
      return fail(Errc::kInternal, fmt::format("no batch ends at offset {}", range_.below.value()));
    }
    builder_->flush();
  }
  copied.chunks = builder_->take();
  return copied;
}

}  // namespace lignum::server
