#pragma once

// Keeps the decoded heads and dictionaries of column files between searches.

#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <tuple>
#include <vector>

#include "raft/base/mutex.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/run_counts.h"

namespace lignum::columns {

// What the readers (column_reader.h) of one file share. Thread-safe.
struct FileMetadata {
  FileMetadata(const FileHeader& of, Head decoded);

  // An estimate of the memory that this object holds now.
  [[nodiscard]] std::size_t memory_bytes() const EXCLUDES(mutex);

  const FileHeader header;
  const Head head;
  // Held while one of these is loaded. Once set, they do not change.
  mutable Mutex mutex;
  std::optional<Dictionary> dictionary GUARDED_BY(mutex);
  std::optional<std::vector<RunCounts>> counts GUARDED_BY(mutex);
  // The memory of these two.
  std::size_t loaded_bytes GUARDED_BY(mutex) = 0;
};

// An LRU cache for all logs of a node. A file is identified by the key and the checksums in its
// header, so entries need no invalidation when files are replaced. The cache holds no open files,
// which would keep deleted ones on the disk. Thread-safe.
class MetadataCache {
 public:
  explicit MetadataCache(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  // Returns null if the file is not in the cache.
  [[nodiscard]] std::shared_ptr<FileMetadata> find(const FileHeader& header) const EXCLUDES(mutex_);
  // Makes `metadata` the most recently used entry, with its current size, and evicts the least
  // recently used ones until the limit is met. Metadata that exceeds the limit alone is not kept.
  void insert(std::shared_ptr<FileMetadata> metadata) EXCLUDES(mutex_);
  [[nodiscard]] std::size_t bytes() const EXCLUDES(mutex_);

 private:
  using Key = std::tuple<std::uint64_t, std::uint64_t, std::uint32_t, std::uint32_t>;
  struct Cached {
    std::shared_ptr<FileMetadata> metadata;
    std::size_t bytes = 0;
  };

  [[nodiscard]] static Key key_of(const FileHeader& header);
  void erase(const Key& key) REQUIRES(mutex_);

  const std::size_t bytes_max_;
  mutable Mutex mutex_;
  // The most recently used one is first.
  std::list<Cached> entries_ GUARDED_BY(mutex_);
  std::map<Key, std::list<Cached>::iterator> positions_ GUARDED_BY(mutex_);
  std::size_t bytes_ GUARDED_BY(mutex_) = 0;
};

}  // namespace lignum::columns
