#pragma once

// A segment as readers see it: a file, its place in the log, and how to find things in it.
//
// Shared by the log and the ReadPlans that still read from it: a segment that the cleaner removed
// stays readable until the last of them is gone. Immutable once sealed; safe from any thread.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/segment_index.h"

namespace lignum::storage {

// What a sealed segment holds of one shard; kept in memory for every segment.
struct ShardSummary {
  Offset first;
  Offset end;  // one past the last
  std::uint64_t bytes = 0;
  TimeUs first_time = 0;
  TimeUs last_time = 0;
};

// A frame to read.
struct Location {
  std::uint32_t position = 0;
  std::uint32_t bytes = 0;
};

// Whose a segment is: others have segments of the same number.
struct SegmentOwner {
  GroupIncarnation group;
  // Of the data directory that it was written in.
  NodeIncarnation node;
};

class Segment {
 public:
  // What idle jobs (idle_jobs.h) have made of it.
  struct Extras {
    // The size of its file, if that is packed.
    std::optional<std::uint64_t> compressed_bytes{};
    bool compression_tried = false;
    // The size of its finder on the disk; 0 if it has none.
    std::uint64_t search_index_bytes = 0;
    // Until it has one: finders in memory, in log order, for its entries up to
    // `in_memory_indexed_until`.
    std::vector<Payload> in_memory_indexes{};
    Index in_memory_indexed_until{};
    // A job has failed. No other one is tried until the log is opened again.
    bool job_failed = false;
  };

  // `directory` outlives the segment. With `file` it is open until release(); without one it is
  // opened for each read, so that a log needs no descriptor for each of its segments.
  Segment(SegmentOwner owner, const SegmentRecord& record, Directory& directory,
          std::shared_ptr<const File> file = nullptr)
      : owner_(owner),
        id_(record.id),
        directory_(directory),
        path_(directory.path() + "/" + segment_file_name(record.id)),
        record_(record),
        file_(std::move(file)) {}

  [[nodiscard]] const SegmentOwner& owner() const { return owner_; }
  [[nodiscard]] SegmentId id() const { return id_; }
  // The lane alone, until the segment is sealed.
  [[nodiscard]] const SegmentRecord& record() const { return record_; }
  [[nodiscard]] const std::string& path() const { return path_; }
  [[nodiscard]] const std::map<ShardKey, ShardSummary>& shards() const { return shards_; }
  // Bytes of entry frames.
  [[nodiscard]] std::uint64_t entry_bytes() const { return entry_bytes_; }

  // These four are for the lane alone.
  [[nodiscard]] Extras& extras() { return extras_; }
  [[nodiscard]] const Extras& extras() const { return extras_; }
  void set_search_index(std::uint64_t bytes);
  [[nodiscard]] bool has_search_index() const {
    return extras_.search_index_bytes != 0 && !search_index_lost_;
  }
  // Fails as Directory::open().
  [[nodiscard]] Result<std::unique_ptr<File>> open_search_index() const;
  // The finder is missing or damaged, and has to be built again.
  void lose_search_index() { search_index_lost_ = true; }

  // By the lane, before anybody else sees the segment as sealed. The footer may still be on its
  // way to the disk: `index` stays in memory until release().
  void seal(const SegmentRecord& record, std::shared_ptr<const SegmentIndex> index);
  // The manifest lists it as sealed: forgets the index and closes the file. Both are read from the
  // disk from now on.
  void release() EXCLUDES(mutex_);
  // Opens the file for good: it is about to be removed, and somebody still reads from it.
  // kTooManyFiles ...
  [[nodiscard]] Result<void> hold_open() EXCLUDES(mutex_);
  // True from seal() to release(): the manifest does not list it as sealed yet.
  [[nodiscard]] bool index_resident() const EXCLUDES(mutex_);

  // The index of a sealed segment, from memory or from the footer, checked; entries that a
  // truncation cut off are not in it. kCorrupt (also where another group's file lies there), kIo or
  // kTooManyFiles.
  [[nodiscard]] Result<std::shared_ptr<const SegmentIndex>> load_index() const EXCLUDES(mutex_);

  // What read() found: entries, up to the first one that cannot be read.
  struct Reading {
    std::vector<Entry> entries;
    // kCorrupt (naming file and byte), kIo or kTooManyFiles, of the location after the last entry.
    std::optional<Error> error;
  };
  // The entries at `locations`, ascending, every checksum verified, and that this segment's owner
  // wrote them: files may be mixed up while this process runs. Stops once bytes_max is passed,
  // after at least one.
  [[nodiscard]] Reading read(std::span<const Location> locations, std::size_t bytes_max) const;
  // The same from a file of open(), for a reader that comes back.
  [[nodiscard]] Reading read(const File& file, std::span<const Location> locations,
                             std::size_t bytes_max) const;
  // kCorrupt if the file is missing, kIo or kTooManyFiles.
  [[nodiscard]] Result<std::shared_ptr<const File>> open() const EXCLUDES(mutex_);
  // As read(); fails where one of them cannot be read.
  [[nodiscard]] Result<std::vector<Entry>> read_intact(std::span<const Location> locations,
                                                       std::size_t bytes_max) const;
  // `out.size()` bytes from `position`; kCorrupt when the file is too short.
  [[nodiscard]] Result<void> read_exactly(std::uint64_t position, std::span<std::byte> out) const;

 private:
  [[nodiscard]] Result<void> read_exactly(const File& file, std::uint64_t position,
                                          std::span<std::byte> out) const;
  [[nodiscard]] Result<Entry> entry_in(const Payload& block, std::uint64_t begin,
                                       const Location& at) const;

  const SegmentOwner owner_;
  const SegmentId id_;
  Directory& directory_;
  const std::string path_;
  SegmentRecord record_;
  std::map<ShardKey, ShardSummary> shards_;
  std::uint64_t entry_bytes_ = 0;
  Extras extras_;
  std::atomic<bool> search_index_lost_ = false;
  mutable Mutex mutex_;
  std::shared_ptr<const SegmentIndex> resident_ GUARDED_BY(mutex_);
  std::shared_ptr<const File> file_ GUARDED_BY(mutex_);
};

using SegmentPtr = std::shared_ptr<Segment>;

// Removes the files of a segment that no manifest and no log holds any more. Readers that still
// hold it keep the file open. What cannot be removed now is debris at the next boot. Any thread.
void remove_segment_file(Directory& directory, const SegmentPtr& segment);

// The footers read last, so that a reader does not read one for every request. Shared by the
// ReadPlans of one log; any thread. Known by segment and last entry: a truncation makes another.
class FooterCache {
 public:
  static constexpr std::size_t kFootersMax = 4;
  [[nodiscard]] Result<std::shared_ptr<const SegmentIndex>> get(const Segment& segment)
      EXCLUDES(mutex_);

 private:
  struct Cached {
    SegmentId id;
    Index last;
    std::shared_ptr<const SegmentIndex> index;
  };
  Mutex mutex_;
  // Newest first.
  std::list<Cached> cached_ GUARDED_BY(mutex_);
};

}  // namespace lignum::storage
