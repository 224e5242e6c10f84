#pragma once

// The part of a log (log.h) that says whether there is room for more entries. The next segment is
// preallocated in the background; method names call this "preparation" and the file a "spare".

#include <cstddef>
#include <cstdint>
#include <optional>

#include "raft/base/error.h"
#include "storage/log/space_ledger.h"

namespace lignum::storage {

// Whether RaftLog::append() can take more bytes now.
enum class SpaceStatus : std::uint8_t {
  kReady,
  kPreparing,  // a segment is being preallocated; retry soon
  kNoSpace,    // the disk is full: refuse appends, continue to serve reads and trims
  kFailed,     // preallocation failed for another reason; handle it as kNoSpace
};

class LogSpace {
 public:
  virtual ~LogSpace() = default;

  // Reports whether there is space for `bytes` of entries (headers included), before the caller
  // accepts them. Starts preallocating a segment if one will be needed.
  [[nodiscard]] virtual SpaceStatus space(std::size_t bytes) = 0;
  // Like space(), for a small entry that frees space (a trim, a dropped shard). Such an entry fits
  // even on a full disk, because it may use half of the 32 KiB kept free at the end of every
  // segment.
  [[nodiscard]] virtual SpaceStatus housekeeping_space(std::size_t bytes) = 0;
  // Called before space(). On a full disk, starts preallocating a small segment for `bytes` of
  // entries from the margin of `use`, unless they fit. A follower passes kReplicated: equal disks
  // fill up at slightly different entries, and if it could not store the leader's last batches, it
  // would never receive the trims behind them. kTrims is for an entry that leads to free space, but
  // is too large for the reserve; its segment comes from the work space.
  virtual void expect(std::size_t /*bytes*/, SpaceUse /*use*/) {}
  // Returns the most bytes that space() accepts without another segment.
  [[nodiscard]] virtual std::size_t space_in_segment() const { return 0; }
  // False while record batches must wait for compression, because the node is above its limit or
  // the disk is nearly full. `pending_bytes` were admitted, but are not appended yet.
  [[nodiscard]] virtual bool admits_records(std::size_t /*pending_bytes*/) const { return true; }

  // Why the last attempt to preallocate a segment failed; nullopt after a success. It is set as
  // soon as the attempt fails, while space() still returns kReady until the active segment is full.
  // A segment from the work space does not clear it.
  [[nodiscard]] virtual const std::optional<Error>& prepare_error() const = 0;
  // A segment is preallocated in several steps, each a background I/O task. Returns the number of
  // steps that have finished or failed since the log was opened. While space() is not kReady, a
  // step is running: if this number does not change, the disk is not responding.
  [[nodiscard]] virtual std::uint64_t preparation_steps() const = 0;
  // Tries again to preallocate a segment after a failure. Without this call, only an append that
  // needs the segment tries again.
  virtual void retry_preparation() = 0;
  // Stops preallocating segments, because the log will be opened again and this object is only read
  // until then. A step that is already running still finishes.
  virtual void stop_preparing() {}
  // Removes the preallocated next segment to free its disk space. Called when the log has been idle
  // for a while.
  virtual void release_spare() = 0;
};

}  // namespace lignum::storage
