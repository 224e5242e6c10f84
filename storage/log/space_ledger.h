#pragma once

// How the logs of a node share its disk (docs/design/0016-disk-space.md). Every writer of segment
// files first takes a Reservation from the node's SpaceLedger, as a merge does in ClickHouse. The
// file system alone cannot answer whether there is room, because it does not know what the other
// writers are about to write.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "storage/format/frame_codec.h"
#include "storage/io/file.h"

namespace lignum::storage {

// The sizes from which all margins follow. The simulator scales them down.
struct SpaceOptions {
  // A small disk or a low limit makes segments smaller, but not smaller than this.
  static constexpr std::size_t kSmallSegmentBytes = std::size_t{4} << 20;

  // The space that segments leave to checkpoints, manifests and other small files.
  std::uint64_t free_bytes_min = std::uint64_t{16} << 20;
  std::size_t segment_bytes_max = kSegmentBytesMax;

  // Returns the size to which new segments may grow, so that at least 32 of them fit into
  // `capacity` bytes. A capacity of 0 is unknown.
  [[nodiscard]] std::size_t segment_bytes(std::uint64_t capacity) const;
  // Returns the size of the work space: room for a plain copy of one segment and its column file.
  [[nodiscard]] std::uint64_t work_space(std::uint64_t capacity) const {
    return 2 * std::uint64_t{segment_bytes(capacity)};
  }
};

// What a reservation is for. On a disk that fills up, the uses are refused in this order, so the
// jobs that free space can still run when appends have stopped.
enum class SpaceUse : std::uint8_t {
  kDeferrable,  // search indexes and staged logs, which must not take the last space for appends
  kRecords,     // appends, and snapshots that fit in no other way; both leave the work space
  kReplicated,  // appends that a leader has accepted, which may take half of the margin
  kTrims,       // a segment for entries that delete records
  kRewrite,     // a file that replaces another: compression, cleaning, repair and import
};

// Adds up the reservations of a node, and paces its appends. Shared by all logs; thread-safe.
class SpaceLedger {
 public:
  // The size of the file system in bytes; 0 while it is unknown.
  void set_capacity(std::uint64_t bytes) { capacity_ = bytes; }
  [[nodiscard]] std::uint64_t capacity() const { return capacity_; }
  // The bytes of all reservations, whether or not they are written yet.
  [[nodiscard]] std::uint64_t reserved_bytes() const EXCLUDES(mutex_);

  // Returns how many jobs that use the work space may run at once, if the file system has
  // `free_bytes` left. It is at least 1, because the work space is kept free for one.
  [[nodiscard]] std::size_t jobs_max(const SpaceOptions& options, std::uint64_t free_bytes) const
      EXCLUDES(mutex_);

  // Admits this many bytes of new records from now on. Each byte that compression processes admits
  // another half byte, so the backlog shrinks however fast the producers are, and appends need not
  // wait until all of it is gone. Without a call, there is no limit.
  void set_credit(std::uint64_t bytes);
  void on_compressed(std::uint64_t plain_bytes);
  void on_appended(std::uint64_t bytes);
  // `pending_bytes` were admitted, but are not appended yet.
  [[nodiscard]] bool admits_records(std::size_t pending_bytes = 0) const {
    return !pacing_ || credit_ > static_cast<std::int64_t>(pending_bytes);
  }

 private:
  friend class Reservation;

  std::atomic<std::uint64_t> capacity_ = 0;
  std::atomic<bool> pacing_ = false;
  std::atomic<std::int64_t> credit_ = 0;
  mutable Mutex mutex_;
  // The sum of all reservations, the part of it that the file system still reports as free, and the
  // part that is for SpaceUse::kRewrite.
  std::uint64_t reserved_ GUARDED_BY(mutex_) = 0;
  std::uint64_t unwritten_ GUARDED_BY(mutex_) = 0;
  std::uint64_t rewriting_ GUARDED_BY(mutex_) = 0;
};

// The disk space of files that are not part of a log yet. It is empty at first, and the destructor
// releases it. Used by one thread at a time.
class Reservation {
 public:
  Reservation(std::shared_ptr<SpaceLedger> ledger, const SpaceOptions& options, SpaceUse use);
  ~Reservation() { settle(0); }
  Reservation(const Reservation&) = delete;
  Reservation& operator=(const Reservation&) = delete;

  // Makes sure that another `bytes` may be written to `directory`. Fails with kNoSpace, giving the
  // figures, or with kIo; the reservation is then unchanged. Does I/O.
  [[nodiscard]] Result<void> ensure(const Directory& directory, std::uint64_t bytes);
  // Returns by how many bytes the reservation could grow at the moment. Does I/O.
  [[nodiscard]] Result<std::uint64_t> available(const Directory& directory) const;
  // Records a write, which the file system counts from now on.
  void on_written(std::uint64_t bytes);
  // Records that the files now take `bytes`, and releases the rest.
  void settle(std::uint64_t bytes);

 private:
  // Returns the free space that this reservation must not take.
  [[nodiscard]] std::uint64_t kept_free() const REQUIRES(ledger_->mutex_);
  void set(std::uint64_t written, std::uint64_t unwritten) REQUIRES(ledger_->mutex_);

  const std::shared_ptr<SpaceLedger> ledger_;
  const SpaceOptions options_;
  const SpaceUse use_;
  std::uint64_t written_ = 0;
  std::uint64_t unwritten_ = 0;
};

}  // namespace lignum::storage
