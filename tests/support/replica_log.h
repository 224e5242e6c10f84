#pragma once

// An in-memory log and hard state for tests that run real cores. It represents either the log as a
// core sees it or the contents of its disk. A value type; not thread-safe.

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/membership.h"
#include "raft/output.h"

namespace lignum::world {

// Returns a batch whose payload is `text`.
Entry text_entry(std::string_view text);
// Returns the payload of a batch made by text_entry().
std::string text_of(const Entry& entry);

class ReplicaLog {
 public:
  // Creates an empty log after `base`, with `membership` in effect.
  ReplicaLog(LogId base, raft::Membership membership, raft::HardState hard_state)
      : base_(base), base_membership_(std::move(membership)), hard_state_(hard_state) {}

  [[nodiscard]] LogId base() const { return base_; }
  [[nodiscard]] LogId last() const {
    return entries_.empty() ? base_ : entries_.back().header.id();
  }
  [[nodiscard]] const raft::HardState& hard_state() const { return hard_state_; }
  [[nodiscard]] const std::vector<Entry>& entries() const { return entries_; }
  // Returns null outside (base, last].
  [[nodiscard]] const Entry* find(Index index) const;
  // Returns true if the log has `id`, or if its index is covered by the snapshot.
  [[nodiscard]] bool covers(LogId id) const;
  // Returns the membership in effect at `index`, which must be in [base, last].
  [[nodiscard]] raft::Membership membership_at(Index index) const;

  // Applies `op` in the order of raft/output.h: hard state, restore or truncation, entries.
  void perform(const raft::PersistOp& op);
  // Drops entries up to `index`, which is in [base, last].
  void compact(Index index);
  void append(Entry entry);

  // Returns the initial state for a core that starts on this log with the given commit index.
  [[nodiscard]] raft::InitialState boot(ReplicaId self, Index commit) const;

 private:
  LogId base_;
  raft::Membership base_membership_;
  raft::HardState hard_state_;
  std::vector<Entry> entries_;
};

}  // namespace lignum::world
