#pragma once

// Background verification of a replica's log.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/io/file.h"
#include "storage/log/transferable_log.h"

namespace lignum::server {

// The speed of the scrubber: at most one megabyte per second, and one pass per day.
struct ScrubRate {
  std::size_t chunk_bytes = std::size_t{1} << 20;
  Duration chunk_interval = kSecond;
  Duration pass_interval = kDay;
};

// Periodically reads the whole log of a replica, to find corruption while other members still have
// the affected entries (docs/design/0007-log-repair.md).
//
// A pass reads all retained and durable entries in rate-limited chunks on the read pool, and
// verifies every checksum; a compressed segment is verified as a file. A read error counts as
// corruption after kTriesMax attempts, because otherwise the rest of the log would never be
// checked.
//
// A pass over a large log takes days, so its position is saved in a file. After a restart, the
// scrubber finishes that pass and then begins a whole one at once. A position that is outdated,
// corrupt or lost therefore changes only the order of the reads, and needs no sync or checksum.
//
// Part of a replica in a group with several members; called on its reactor.
class LogScrubber {
 public:
  // Failed reads of one position before it counts as corrupt.
  static constexpr std::uint32_t kTriesMax = 5;
  // How often the position is saved. A shorter pass writes no file.
  static constexpr Duration kSaveInterval = kMinute;

  struct Deps {
    Env& env;
    const storage::TransferableLog& log;
    // Holds the file with the position. Must outlive the jobs on the pools.
    storage::Directory& directory;
    ScrubRate pace;
    // False while the feature level does not allow that file.
    CopyableFunction<bool()> may_save;
    // The log is corrupt, or cannot be read.
    CopyableFunction<void(const Error&)> on_corruption;
  };
  explicit LogScrubber(Deps deps);

  // Starts to read the next chunk if that is due.
  void tick(MonotonicTime now);
  // A chunk is being read.
  [[nodiscard]] bool busy() const { return busy_; }

 private:
  struct Chunk {
    Result<storage::Scrubbed> reached;
    // The position in the file, which is read together with the first chunk; otherwise 0.
    Index saved;
  };
  void save_position(MonotonicTime now);
  void on_read(const Chunk& chunk, Index to);

  const Deps deps_;
  // Everything up to this entry was read in this pass.
  Index at_;
  MonotonicTime next_at_;
  MonotonicTime pass_began_;
  MonotonicTime save_at_;
  bool position_loaded_ = false;
  // Failed reads since the last successful one.
  std::uint32_t failed_ = 0;
  bool busy_ = false;
  Lifetime lifetime_;
};

}  // namespace lignum::server
