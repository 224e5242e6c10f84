#pragma once

// The read side of a segment, one file of a Raft group's log: the file, the range of the log that
// it holds, and its segment index, which lists the byte position of each entry. A segment holds
// frames (encoded entries) of many shards. It is sealed when the log moves on to the next file; the
// segment index is then written to the end of the file, as the footer. A compressed segment is its
// own search index; others may have one in a separate file.
//
// A Segment is shared by the log and by ReadPlans (reads in progress on other threads), so a
// segment that was removed from the log to free space stays readable until the last reference is
// dropped. Once it is sealed, its entries do not change, and methods are thread-safe unless noted.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/segment_tally.h"
#include "storage/log/shard_summaries.h"

namespace lignum::columns {
class ColumnCache;
class ColumnReader;
}  // namespace lignum::columns

namespace lignum::storage {

// Opens a segment for reading. If it is compressed, which means that it is stored as a column file
// (storage/columns), the result reads as the original. `cache` may be null. Fails with the errors
// of Directory::open(), with kIo if a read error leaves the form of the file unclear, and with
// kUnsupported if another version has compressed it.
[[nodiscard]] Result<std::unique_ptr<File>> open_segment(
    Directory& directory, std::string_view name,
    std::shared_ptr<columns::ColumnCache> cache = nullptr);
// Returns the column file behind a result of open_segment(), or null if it is not compressed.
[[nodiscard]] std::shared_ptr<const columns::ColumnReader> columns_of(const File& segment);

// What a search has learned about a shard's committed records [from, end): none has an event time
// after `latest`. `end` is the end of a batch, which was appended at `last_append`.
struct EventTimeBound {
  Offset from;
  Offset end;
  WallTime last_append{};
  TimeMs latest = 0;
};

// The byte range of a frame in the segment file.
struct Location {
  std::uint32_t position = 0;
  std::uint32_t bytes = 0;
};

// Identifies the replica that wrote a segment. Segment ids are unique only per replica.
struct SegmentOwner {
  GroupIncarnation group;
  // The incarnation of the data directory in which the segment was written.
  NodeIncarnation node;
};

// The failures of one kind of background job for one segment. Each segment backs off alone, so that
// one that always fails does not hold up the others.
struct JobFailures {
  // How often the job has lacked a resource, such as disk space, since a job of this kind last
  // succeeded. Such a segment goes last, because a smaller one may make room for it.
  std::uint32_t shortages = 0;
  // After any other error, the job is not repeated before `retry_at`. The delay doubles each time.
  Duration delay{};
  MonotonicTime retry_at{};

  void add(const Error& error, MonotonicTime now);
};

// Counts this thread's accesses to any Segment, so that tests can tell that an operation does not
// visit all segments of a log.
inline constinit thread_local std::uint64_t segment_visits = 0;

class Segment : public std::enable_shared_from_this<Segment> {
 public:
  // The results of background compression and search indexing (idle_jobs.h) for this segment.
  struct Extras {
    // The file size, if the segment is compressed.
    std::optional<std::uint64_t> compressed_bytes{};
    // True if compression was tried, and would not save enough.
    bool incompressible = false;
    // The size of the separate search index file; 0 if there is none.
    std::uint64_t search_index_bytes = 0;
    // Until the on-disk index exists: in-memory search indexes, in log order, for the entries up to
    // `in_memory_indexed_until`.
    std::vector<Payload> in_memory_indexes{};
    Index in_memory_indexed_until{};
    // The failures of compressing or indexing the segment, and of rewriting it.
    JobFailures conversion{};
    JobFailures rewrite{};
  };

  // What stays in memory of a sealed segment's index.
  struct Summary {
    // The total size of the frames that hold entries.
    std::uint64_t entry_bytes = 0;
    std::vector<TermRun> terms{};
    ShardSummaries shards{};
  };

  // `record` is the segment's entry in the manifest, the file that lists the log's segments.
  // `directory` must outlive the segment. If `file` is given, it stays open until release().
  // Otherwise the file is opened for each read, so that a log does not hold a descriptor per
  // segment.
  Segment(SegmentOwner owner, const SegmentRecord& record, Directory& directory,
          std::shared_ptr<const File> file = nullptr)
      : owner_(owner),
        id_(record.id),
        directory_(&directory),
        path_(directory.path() + "/" + segment_file_name(record.id)),
        record_(record),
        file_(std::move(file)) {}
  // A compressed segment that is in no directory (column_bundle.h). It is only read and searched.
  Segment(SegmentOwner owner, const SegmentRecord& record, std::string path,
          std::shared_ptr<const columns::ColumnReader> reader);

  [[nodiscard]] const SegmentOwner& owner() const { return owner_; }
  [[nodiscard]] SegmentId id() const { return id_; }
  // The segment's entry in the manifest. Reactor thread only, until the segment is sealed.
  [[nodiscard]] const SegmentRecord& record() const { return *visited(&record_); }
  [[nodiscard]] const std::string& path() const { return path_; }
  // The summary and its members. They are empty until seal().
  [[nodiscard]] const Summary& summary() const { return *visited(&summary_); }
  [[nodiscard]] const ShardSummaries& shards() const { return summary().shards; }
  [[nodiscard]] std::uint64_t entry_bytes() const { return summary_.entry_bytes; }
  [[nodiscard]] std::span<const TermRun> terms() const { return summary_.terms; }
  // Returns an upper bound for the part of disk_bytes() that `plain_bytes` of the entries of a
  // sealed segment take.
  [[nodiscard]] std::uint64_t disk_share_max(std::uint64_t plain_bytes) const;

  // The methods from here to has_search_index() are for the reactor thread only.
  [[nodiscard]] Extras& extras() { return *visited(&extras_); }
  [[nodiscard]] const Extras& extras() const { return *visited(&extras_); }
  [[nodiscard]] SegmentTally& tally() { return *visited(&tally_); }
  [[nodiscard]] const SegmentTally& tally() const { return *visited(&tally_); }
  // The size of the segment's file and of its search index.
  [[nodiscard]] std::uint64_t disk_bytes() const {
    return extras().compressed_bytes.value_or(record_.file_bytes) + extras_.search_index_bytes;
  }
  // Records that a search index file of this size exists, and drops the in-memory search indexes.
  void set_search_index(std::uint64_t bytes);
  // Records that the segment is compressed to this size, and drops its other search indexes. Reads
  // use `cache` from now on, which may be null.
  void set_compressed(std::uint64_t bytes, std::shared_ptr<columns::ColumnCache> cache)
      EXCLUDES(mutex_);
  [[nodiscard]] bool has_search_index() const {
    return (extras_.search_index_bytes != 0 || extras_.compressed_bytes) && !search_index_lost_;
  }
  // Opens the search index file for reading. Fails with the errors of Directory::open().
  [[nodiscard]] Result<std::unique_ptr<File>> open_search_index() const;
  // Flags the search index as missing or corrupt, so that it is rebuilt.
  void lose_search_index();
  // Makes lose_search_index() set `flag` too. Must be called before another thread has the segment.
  void report_losses_to(std::shared_ptr<std::atomic<bool>> flag) { any_lost_ = std::move(flag); }

  // Footers lack event times, so searches leave their findings here, in memory only. The segment
  // keeps the bound that covers the most records of each shard.
  void add_event_time_bound(ShardKey shard, const EventTimeBound& bound) EXCLUDES(mutex_);
  [[nodiscard]] std::optional<EventTimeBound> event_time_bound(ShardKey shard) const
      EXCLUDES(mutex_);

  // Marks the segment as sealed, with its final manifest entry and segment index. Called on the
  // reactor thread before other threads see the segment as sealed. The footer may not be on disk
  // yet, so `index` stays in memory until release().
  void seal(const SegmentRecord& record, std::shared_ptr<const SegmentIndex> index);
  // Takes the place of seal() and release() for a segment that the manifest lists as sealed.
  void restore(Summary summary) { summary_ = std::move(summary); }
  // Drops the in-memory segment index and closes the file, once the manifest lists the segment as
  // sealed. Later reads go to disk.
  void release() EXCLUDES(mutex_);
  // Keeps the file open permanently, for a segment that is about to be removed but still has
  // readers. Fails with the errors of open().
  [[nodiscard]] Result<void> hold_open() EXCLUDES(mutex_);
  // True while the segment index is in memory, from seal() to release(). During that time the
  // manifest may not list the segment as sealed yet.
  [[nodiscard]] bool index_resident() const { return resident_index() != nullptr; }
  [[nodiscard]] std::shared_ptr<const SegmentIndex> resident_index() const EXCLUDES(mutex_);

  // Returns the verified segment index of a sealed segment, from memory or from the footer. It
  // omits entries that a truncation of the Raft log has removed. Errors: kCorrupt (also if the file
  // belongs to another group), kIo, kTooManyFiles.
  [[nodiscard]] Result<std::shared_ptr<const SegmentIndex>> load_index() const EXCLUDES(mutex_);

  // The result of read(): the entries up to the first unreadable one.
  struct Reading {
    std::vector<Entry> entries;
    // Why the next location could not be read: kCorrupt (naming file and byte), kIo or
    // kTooManyFiles.
    std::optional<Error> error;
  };
  // Reads the entries at `locations`, which must be in ascending order. Verifies every checksum,
  // and that this segment's owner wrote the frames, because files may be swapped while the process
  // runs. Stops once `bytes_max` is exceeded, but reads at least one entry.
  [[nodiscard]] Reading read(std::span<const Location> locations, std::size_t bytes_max) const;
  // Like read(), but uses a file returned by open(), for repeated reads.
  [[nodiscard]] Reading read(const File& file, std::span<const Location> locations,
                             std::size_t bytes_max) const;
  // Opens the file for reading. Fails with kCorrupt if the file is missing, or with kIo or
  // kTooManyFiles.
  [[nodiscard]] Result<std::shared_ptr<const File>> open() const EXCLUDES(mutex_);
  // Like read(), but fails if an entry cannot be read.
  [[nodiscard]] Result<std::vector<Entry>> read_intact(std::span<const Location> locations,
                                                       std::size_t bytes_max) const;
  // Fills `out` with the bytes of the file from `position` on. Fails with kCorrupt if the file is
  // too short.
  [[nodiscard]] Result<void> read_exactly(std::uint64_t position, std::span<std::byte> out) const;
  // Verifies the file of a compressed segment, bypassing the cache, and returns its size. Fails
  // like read() if an entry or the footer is affected. If only redundant parts are corrupt, it
  // calls lose_search_index(), so that the file is written again.
  [[nodiscard]] Result<std::uint64_t> verify_compressed();

 private:
  template <class Member>
  [[nodiscard]] static Member* visited(Member* member) {
    ++segment_visits;
    return member;
  }

  [[nodiscard]] Result<void> read_exactly(const File& file, std::uint64_t position,
                                          std::span<std::byte> out) const;
  [[nodiscard]] Result<Entry> entry_in(const Payload& block, std::uint64_t begin,
                                       const Location& at) const;

  const SegmentOwner owner_;
  const SegmentId id_;
  // Null for a bundle.
  Directory* const directory_;
  const std::string path_;
  SegmentRecord record_;
  Summary summary_;
  Extras extras_;
  SegmentTally tally_;
  std::atomic<bool> search_index_lost_ = false;
  std::shared_ptr<std::atomic<bool>> any_lost_;
  mutable Mutex mutex_;
  std::shared_ptr<const SegmentIndex> resident_ GUARDED_BY(mutex_);
  std::shared_ptr<const File> file_ GUARDED_BY(mutex_);
  std::shared_ptr<columns::ColumnCache> cache_ GUARDED_BY(mutex_);
  std::map<ShardKey, EventTimeBound> event_time_bounds_ GUARDED_BY(mutex_);
};

using SegmentPtr = std::shared_ptr<Segment>;

// Returns the key of a sealed segment's search index, which changes if any of its entries does.
[[nodiscard]] Hash128 search_index_key(const Segment& segment);

// An LRU cache of segment indexes (decoded footers), shared by the ReadPlans of one log. Keyed by
// segment id and the Raft index of the segment's last entry, so that a truncation of the log
// invalidates the cached value. Thread-safe.
class FooterCache {
 public:
  static constexpr std::size_t kFootersMax = 4;
  // Returns the result of segment.load_index(), from the cache if possible.
  [[nodiscard]] Result<std::shared_ptr<const SegmentIndex>> get(const Segment& segment)
      EXCLUDES(mutex_);
  // Like get(), but returns null instead of reading the file.
  [[nodiscard]] std::shared_ptr<const SegmentIndex> find(const Segment& segment) EXCLUDES(mutex_);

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
