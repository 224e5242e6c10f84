#pragma once

// The configurations in a log: the one in force at the commit index, and every later one.
//
// A configuration is in force as soon as its entry is in the log (thesis 4.1), so cutting the log
// can revert several of them. Only one change is open at a time, so there are few. Owned by Core;
// same thread.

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
  // `configs` is not empty and rises by index (CHECKed).
  explicit ConfigHistory(std::vector<ConfigAt> configs);

  // The newest configuration, which is in force.
  [[nodiscard]] const ConfigAt& latest() const { return configs_.back(); }
  // The configuration in force at `index`, which is not below oldest_index() (CHECKed). Valid until
  // the next change.
  [[nodiscard]] const ConfigAt& at(Index index) const;
  [[nodiscard]] Index oldest_index() const { return configs_.front().index; }
  [[nodiscard]] std::size_t size() const { return configs_.size(); }

  // True if `replica` is a voter in the configuration in force at `index` or in any later one.
  // Below oldest_index(), the oldest configuration counts.
  [[nodiscard]] bool is_voter_since(Index index, const ReplicaId& replica) const;

  // Adds the newest configuration. `index` is above latest().index (CHECKed).
  void append(Index index, Membership membership);
  // Removes configurations above `last_kept`, which is not below oldest_index() (CHECKed). Returns
  // true if there were any.
  bool truncate_after(Index last_kept);
  // Removes configurations that ended before `index`. The one in force at `index` becomes the
  // oldest.
  void compact_before(Index index);
  // Replaces all configurations by that of a snapshot, which replaced the log.
  void reset(Index index, Membership membership);

 private:
  std::vector<ConfigAt> configs_;
};

}  // namespace lignum::raft
