#pragma once

// Tracks the membership configurations in a Raft log: the one in effect at the commit index, and
// every later one.
//
// A configuration takes effect as soon as its entry is appended (thesis 4.1), so truncating the log
// can revert several of them. Only one membership change is in progress at a time, so the history
// is short. Owned by Core (raft/core.h), the Raft state machine of one replica; not thread-safe.

#include <cstddef>
#include <vector>

#include "raft/base/types.h"
#include "raft/membership.h"

namespace lignum::raft {

// A configuration, and the index of its entry.
struct ConfigAt {
  Index index;
  Membership membership;
  friend bool operator==(const ConfigAt&, const ConfigAt&) = default;
};

class ConfigHistory {
 public:
  // `configs` must be non-empty and sorted by strictly increasing index (CHECKed).
  explicit ConfigHistory(std::vector<ConfigAt> configs);

  // Returns the latest configuration, which is the one in effect.
  [[nodiscard]] const ConfigAt& latest() const { return configs_.back(); }
  // Returns the configuration in effect at `index`, which must be at least oldest_index()
  // (CHECKed). The reference is valid until the next modification.
  [[nodiscard]] const ConfigAt& at(Index index) const;
  [[nodiscard]] Index oldest_index() const { return configs_.front().index; }
  [[nodiscard]] std::size_t size() const { return configs_.size(); }

  // True if `replica` is a voter in the configuration in effect at `index` or in any later one. An
  // index below oldest_index() selects the oldest configuration.
  [[nodiscard]] bool is_voter_since(Index index, const ReplicaId& replica) const;

  // Adds the newest configuration. `index` is above latest().index (CHECKed).
  void append(Index index, Membership membership);
  // Removes configurations above `last_kept`, which is not below oldest_index() (CHECKed). Returns
  // true if there were any.
  bool truncate_after(Index last_kept);
  // Discards configurations superseded before `index`. The one in effect at `index` becomes the
  // oldest.
  void compact_before(Index index);
  // Replaces the history with the configuration of an installed snapshot.
  void reset(Index index, Membership membership);

 private:
  std::vector<ConfigAt> configs_;
};

}  // namespace lignum::raft
