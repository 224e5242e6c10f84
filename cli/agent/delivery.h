#pragma once

// Tells `logctl follow` up to which position it may consider each of its files shipped.

#include <cstdint>
#include <map>
#include <optional>
#include <unordered_map>
#include <utility>
#include <vector>

#include "cli/agent/follow_state.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"

namespace lignum::cli {

// Tracks the acknowledged position of each file.
//
// Thread-safe: one thread sends, and outcomes arrive on the client's thread. All records go to one
// shard, in the order in which they were sent.
class Delivery {
 public:
  // Keyed by file number.
  using Positions = std::unordered_map<std::uint32_t, std::uint64_t>;
  struct State {
    // The offset from which the log may hold records that positions() does not cover. Empty until
    // the first record is acknowledged.
    std::optional<ShardOffset> next;
    // The last record that was acknowledged.
    std::optional<AppendAck> last;
    std::uint64_t acknowledged = 0;
    // Increases whenever positions() changes.
    std::uint64_t advances = 0;
    std::uint64_t in_flight_count = 0;
    // The first append error. No record is sent after it.
    std::optional<Error> failure;
  };

  void start() EXCLUDES(mutex_);
  // Undoes the last start().
  void withdraw() EXCLUDES(mutex_);
  // As in FollowedRecord.
  struct Sent {
    std::uint32_t file = 0;
    std::uint64_t position = 0;
    bool is_ahead = false;
    std::vector<std::pair<std::uint32_t, std::uint64_t>> earlier{};
  };
  void finish(const Sent& sent, const Result<AppendAck>& outcome) EXCLUDES(mutex_);
  // Notes a record that an ingest rule has dropped. A position covers everything before it, so this
  // one counts only when all earlier records are acknowledged.
  void skip(const Sent& dropped) EXCLUDES(mutex_);
  [[nodiscard]] State state() EXCLUDES(mutex_);
  // May include records that were acknowledged since state() was called.
  [[nodiscard]] Positions positions() EXCLUDES(mutex_);
  // Drops the position of a file that has no more records.
  void forget(std::uint32_t file) EXCLUDES(mutex_);
  // Resets everything but the counts of acknowledged records and of advances. No record may be in
  // flight.
  void restart() EXCLUDES(mutex_);

 private:
  void pass_skipped() REQUIRES(mutex_);

  Mutex mutex_;
  State state_ GUARDED_BY(mutex_);
  Positions positions_ GUARDED_BY(mutex_);
  // The positions of skip(), by the value of State::acknowledged that they wait for, and their
  // file.
  std::map<std::pair<std::uint64_t, std::uint32_t>, std::uint64_t> skipped_ GUARDED_BY(mutex_);
};

}  // namespace lignum::cli
