#pragma once

// A read from a log (log.h) that is planned on the reactor thread and may run on any other.

#include <optional>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::storage {

// Why a read returned less than was requested.
struct ReadError {
  // The code is kCorrupt (the message then names the file and byte), kIo or kTooManyFiles.
  Error error;
  // The unreadable offsets [from, to). Set by shard reads, unless the error is resource exhaustion.
  struct Offsets {
    Offset from;
    Offset to;
  };
  std::optional<Offsets> offsets = std::nullopt;
  // True if the log has no batch at these offsets, as opposed to one that it cannot read.
  bool missing = false;

  // Returns the error for committed offsets that the log does not have.
  [[nodiscard]] static ReadError of_missing(Offsets offsets);
};

// Reads entries that were located on the reactor thread. Keeps the segments that it needs open.
class ReadPlan {
 public:
  virtual ~ReadPlan() = default;
  // True if run() does not read from disk, so that it may be called on the reactor thread.
  [[nodiscard]] virtual bool in_memory() const = 0;
  // Returns the entries in order, up to the first one that cannot be read. Every checksum is
  // verified. Fails only if the first entry cannot be read. Called once.
  virtual Result<std::vector<Entry>> run() = 0;
  // After run(): why it stopped early, if it did.
  [[nodiscard]] virtual const std::optional<ReadError>& error() const = 0;
};

}  // namespace lignum::storage
