#pragma once

// Keeps what was decoded from column files between reads: heads, dictionaries, frame pages and
// rebuilt batches.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "storage/columns/dictionary.h"
#include "storage/columns/file_head.h"
#include "storage/columns/frame_page.h"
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
  std::optional<bool> may_have_lone_surrogates GUARDED_BY(mutex);
};

// Identifies a batch in a column file.
struct BatchKey {
  std::uint32_t block = 0;
  ShardKey shard;
  Offset base;
  friend auto operator<=>(const BatchKey&, const BatchKey&) = default;
};

// Consecutive batches of one block, as they were in the segment.
struct RebuiltBatches {
  struct Batch {
    BatchKey key;
    // Empty if the batch is corrupt.
    std::vector<std::byte> payload;
  };

  // Returns null if the batch is not one of these.
  [[nodiscard]] const Batch* find(const BatchKey& key) const;
  [[nodiscard]] std::size_t memory_bytes() const;

  // Not empty, and in ascending order.
  std::vector<Batch> batches;
};

using FramePagePtr = std::shared_ptr<const std::vector<StoredFrame>>;

// An LRU cache, usually for all logs of a node. A file is identified by the key and the checksums
// in its header, so entries need no invalidation when files are replaced. The cache holds no open
// files, which would keep deleted ones on the disk. Thread-safe.
class ColumnCache {
 public:
  explicit ColumnCache(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  // These return null if the cache does not have the file's metadata, or the batch.
  [[nodiscard]] std::shared_ptr<FileMetadata> find(const FileHeader& header) EXCLUDES(mutex_);
  [[nodiscard]] std::shared_ptr<const RebuiltBatches> find(const FileHeader& header,
                                                           const BatchKey& batch) EXCLUDES(mutex_);
  // These add an entry with its current size, and evict the least recently used ones until the
  // limit is met. An entry that exceeds the limit alone is not kept.
  void insert(std::shared_ptr<FileMetadata> metadata) EXCLUDES(mutex_);
  void insert(const FileHeader& header, std::shared_ptr<const RebuiltBatches> rebuilt)
      EXCLUDES(mutex_);
  // Removes the entry that has the batch. Returns false if there is none.
  bool remove(const FileHeader& header, const BatchKey& batch) EXCLUDES(mutex_);

  // A frame page lists the batches of all shards, so each shard's reader needs it. Pages take at
  // most a quarter of the cache, or one long read would evict all heads. Null if it is not cached.
  [[nodiscard]] FramePagePtr find_page(const FileHeader& header, std::size_t page) EXCLUDES(mutex_);
  void insert_page(const FileHeader& header, std::size_t page, FramePagePtr frames)
      EXCLUDES(mutex_);

  // Announces a read of the file's batches. Returns how many bytes it may read ahead: its share of
  // half of the cache, if the files of the latest reads get equal shares.
  [[nodiscard]] std::size_t begin_read(const FileHeader& header) EXCLUDES(mutex_);

  [[nodiscard]] std::size_t bytes() const EXCLUDES(mutex_);
  [[nodiscard]] std::size_t bytes_max() const { return bytes_max_; }

 private:
  using FileKey = std::tuple<std::uint64_t, std::uint64_t, std::uint32_t, std::uint32_t>;
  // With the first of the batches, or with nothing for the metadata.
  using Key = std::pair<FileKey, std::optional<BatchKey>>;
  // One of the two pointers is set.
  struct Cached {
    Key key;
    std::shared_ptr<FileMetadata> metadata = nullptr;
    std::shared_ptr<const RebuiltBatches> rebuilt = nullptr;
    std::size_t bytes = 0;
  };
  using PageKey = std::pair<FileKey, std::size_t>;
  using Position = std::list<Cached>::iterator;

  [[nodiscard]] static FileKey key_of(const FileHeader& header);
  [[nodiscard]] std::optional<Position> locate(const FileHeader& header, const BatchKey& batch)
      REQUIRES(mutex_);
  void add(Cached entry) EXCLUDES(mutex_);
  void erase(Position entry) REQUIRES(mutex_);
  void erase_oldest_page() REQUIRES(mutex_);

  const std::size_t bytes_max_;
  mutable Mutex mutex_;
  // The most recently used one is first.
  std::list<Cached> entries_ GUARDED_BY(mutex_);
  std::map<Key, Position> positions_ GUARDED_BY(mutex_);
  std::size_t bytes_ GUARDED_BY(mutex_) = 0;
  std::deque<FileKey> latest_reads_ GUARDED_BY(mutex_);
  std::map<PageKey, FramePagePtr> pages_ GUARDED_BY(mutex_);
  // Readers pass through a file in order, so the oldest page, which is first, is evicted first.
  std::deque<PageKey> page_order_ GUARDED_BY(mutex_);
  // Not included in bytes_.
  std::size_t page_bytes_ GUARDED_BY(mutex_) = 0;
};

}  // namespace lignum::columns
