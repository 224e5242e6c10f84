#include "storage/columns/column_cache.h"

#include <algorithm>
#include <cstddef>
#include <iterator>
#include <memory>
#include <optional>
#include <set>
#include <utility>

#include "raft/base/mutex.h"
#include "storage/columns/file_head.h"
#include "storage/columns/frame_page.h"

namespace lignum::columns {

namespace {

std::size_t cached_page_bytes(const FramePagePtr& frames) {
  constexpr std::size_t kFixedBytes = 256;
  return kFixedBytes + frames->capacity() * sizeof(StoredFrame);
}

}  // namespace

FileMetadata::FileMetadata(const FileHeader& of, Head decoded)
    : header(of), head(std::move(decoded)) {}

std::size_t FileMetadata::memory_bytes() const {
  // The object, and its entry in a cache.
  constexpr std::size_t kFixedBytes = 1024;
  const MutexLock lock(mutex);
  return kFixedBytes + header.head.bytes + head.runs.capacity() * sizeof(Run) +
         head.blocks.capacity() * sizeof(BlockInfo) + loaded_bytes;
}

const RebuiltBatches::Batch* RebuiltBatches::find(const BatchKey& key) const {
  const auto found = std::ranges::lower_bound(batches, key, {}, &Batch::key);
  return found != batches.end() && found->key == key ? &*found : nullptr;
}

std::size_t RebuiltBatches::memory_bytes() const {
  // The entry in a cache, and the allocator's overhead for each payload.
  constexpr std::size_t kFixedBytes = 384;
  constexpr std::size_t kAllocationBytes = 16;
  std::size_t total = kFixedBytes + batches.capacity() * sizeof(Batch);
  for (const Batch& batch : batches) total += batch.payload.capacity() + kAllocationBytes;
  return total;
}

ColumnCache::FileKey ColumnCache::key_of(const FileHeader& header) {
  return {header.key.low, header.key.high, header.metadata_crc, header.body_crc};
}

std::shared_ptr<FileMetadata> ColumnCache::find(const FileHeader& header) {
  const MutexLock lock(mutex_);
  const auto found = positions_.find({key_of(header), std::nullopt});
  return found == positions_.end() ? nullptr : found->second->metadata;
}

std::shared_ptr<const RebuiltBatches> ColumnCache::find(const FileHeader& header,
                                                        const BatchKey& batch) {
  const MutexLock lock(mutex_);
  const std::optional<Position> found = locate(header, batch);
  if (!found) return nullptr;
  entries_.splice(entries_.begin(), entries_, *found);
  return (*found)->rebuilt;
}

void ColumnCache::insert(std::shared_ptr<FileMetadata> metadata) {
  const Key key(key_of(metadata->header), std::nullopt);
  const std::size_t size = metadata->memory_bytes();
  add({.key = key, .metadata = std::move(metadata), .bytes = size});
}

void ColumnCache::insert(const FileHeader& header, std::shared_ptr<const RebuiltBatches> rebuilt) {
  const Key key(key_of(header), rebuilt->batches.front().key);
  const std::size_t size = rebuilt->memory_bytes();
  add({.key = key, .rebuilt = std::move(rebuilt), .bytes = size});
}

bool ColumnCache::remove(const FileHeader& header, const BatchKey& batch) {
  const MutexLock lock(mutex_);
  const std::optional<Position> found = locate(header, batch);
  if (found) erase(*found);
  return found.has_value();
}

FramePagePtr ColumnCache::find_page(const FileHeader& header, std::size_t page) {
  const MutexLock lock(mutex_);
  const auto found = pages_.find({key_of(header), page});
  return found == pages_.end() ? nullptr : found->second;
}

void ColumnCache::insert_page(const FileHeader& header, std::size_t page, FramePagePtr frames) {
  const PageKey key(key_of(header), page);
  const std::size_t size = cached_page_bytes(frames);
  const std::size_t limit = bytes_max_ / 4;
  const MutexLock lock(mutex_);
  if (size > limit || !pages_.emplace(key, std::move(frames)).second) return;
  page_order_.push_back(key);
  page_bytes_ += size;
  while (page_bytes_ > limit) erase_oldest_page();
  while (bytes_ + page_bytes_ > bytes_max_) erase(std::prev(entries_.end()));
}

void ColumnCache::erase_oldest_page() {
  page_bytes_ -= cached_page_bytes(pages_.extract(page_order_.front()).mapped());
  page_order_.pop_front();
}

std::size_t ColumnCache::begin_read(const FileHeader& header) {
  constexpr std::size_t kLatestReads = 12;
  const MutexLock lock(mutex_);
  latest_reads_.push_back(key_of(header));
  if (latest_reads_.size() > kLatestReads) latest_reads_.pop_front();
  return bytes_max_ / 2 / std::set(latest_reads_.begin(), latest_reads_.end()).size();
}

std::size_t ColumnCache::bytes() const {
  const MutexLock lock(mutex_);
  return bytes_ + page_bytes_;
}

std::optional<ColumnCache::Position> ColumnCache::locate(const FileHeader& header,
                                                         const BatchKey& batch) {
  const FileKey file = key_of(header);
  const auto after = positions_.upper_bound({file, batch});
  if (after == positions_.begin()) return std::nullopt;
  const auto entry = std::prev(after)->second;
  if (entry->key.first != file || !entry->rebuilt || entry->rebuilt->find(batch) == nullptr) {
    return std::nullopt;
  }
  return entry;
}

void ColumnCache::add(Cached entry) {
  const MutexLock lock(mutex_);
  if (const auto old = positions_.find(entry.key); old != positions_.end()) erase(old->second);
  if (entry.bytes > bytes_max_) return;
  // A large dictionary costs more to decode again than the pages.
  while (entry.bytes + page_bytes_ > bytes_max_) erase_oldest_page();
  bytes_ += entry.bytes;
  entries_.push_front(std::move(entry));
  positions_.emplace(entries_.front().key, entries_.begin());
  while (bytes_ + page_bytes_ > bytes_max_) erase(std::prev(entries_.end()));
}

void ColumnCache::erase(Position entry) {
  bytes_ -= entry->bytes;
  positions_.erase(entry->key);
  entries_.erase(entry);
}

}  // namespace lignum::columns
