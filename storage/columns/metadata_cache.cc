#include "storage/columns/metadata_cache.h"

#include <cstddef>
#include <memory>
#include <utility>

#include "raft/base/mutex.h"
#include "storage/columns/file_head.h"

namespace lignum::columns {

FileMetadata::FileMetadata(const FileHeader& of, Head decoded)
    : header(of), head(std::move(decoded)) {}

std::size_t FileMetadata::memory_bytes() const {
  // The object, and its entry in a cache.
  constexpr std::size_t kFixedBytes = 1024;
  const MutexLock lock(mutex);
  return kFixedBytes + header.head.bytes + head.runs.capacity() * sizeof(Run) +
         head.blocks.capacity() * sizeof(BlockInfo) + loaded_bytes;
}

MetadataCache::Key MetadataCache::key_of(const FileHeader& header) {
  return {header.key.low, header.key.high, header.metadata_crc, header.body_crc};
}

std::shared_ptr<FileMetadata> MetadataCache::find(const FileHeader& header) const {
  const MutexLock lock(mutex_);
  const auto found = positions_.find(key_of(header));
  return found == positions_.end() ? nullptr : found->second->metadata;
}

void MetadataCache::insert(std::shared_ptr<FileMetadata> metadata) {
  const std::size_t size = metadata->memory_bytes();
  const Key key = key_of(metadata->header);
  const MutexLock lock(mutex_);
  erase(key);
  if (size > bytes_max_) return;
  entries_.push_front({.metadata = std::move(metadata), .bytes = size});
  positions_.emplace(key, entries_.begin());
  bytes_ += size;
  while (bytes_ > bytes_max_) erase(key_of(entries_.back().metadata->header));
}

std::size_t MetadataCache::bytes() const {
  const MutexLock lock(mutex_);
  return bytes_;
}

void MetadataCache::erase(const Key& key) {
  const auto found = positions_.find(key);
  if (found == positions_.end()) return;
  bytes_ -= found->second->bytes;
  entries_.erase(found->second);
  positions_.erase(found);
}

}  // namespace lignum::columns
