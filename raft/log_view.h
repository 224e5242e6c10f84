#pragma once

// What Core (raft/core.h), the Raft state machine of one replica, knows about its log: the term of
// each index, and how much of the log is durable. It holds no payloads and performs no I/O.
//
//     base  <=  durable  <=  submitted to a flush  <=  accepted = last
//
// Terms are run-length encoded as {first index, term}, so millions of entries need only a few runs.
// After restore() a snapshot counts as durable before it is. That is safe because every
// acknowledgment waits for the operation that installs it (output.h). See thesis 3.5 and 5.1. Owned
// by Core; not thread-safe.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <vector>

#include "raft/base/types.h"

namespace lignum::raft {

// Entries from `first` up to the next run have this term.
struct TermRun {
  Index first;
  Term term;
  friend bool operator==(const TermRun&, const TermRun&) = default;
};

class LogView {
 public:
  // Everything up to `last` is durable. `runs` must cover (base, last] with both fields increasing,
  // starting at base.index + 1 (CHECKed).
  LogView(LogId base, LogId last, std::span<const TermRun> runs);

  // The entry before the first one.
  [[nodiscard]] LogId base() const { return base_; }
  [[nodiscard]] LogId last() const { return last_; }
  // The last entry that was submitted to a flush, and the last durable one.
  [[nodiscard]] Index submitted() const { return submitted_; }
  [[nodiscard]] Index durable() const { return durable_; }
  // Number of truncations so far (truncate_after, restore).
  [[nodiscard]] std::uint64_t truncation() const { return truncation_; }

  // Term of an entry in [base, last]; none for other indexes. Logarithmic in runs().
  [[nodiscard]] std::optional<Term> term_at(Index index) const;
  [[nodiscard]] bool has(LogId id) const { return term_at(id.index) == id.term; }
  // The highest entry in [base, min(index, last)] whose term is not above `term`; base if there is
  // none. After a rejected append, leader and follower use it to skip entries that cannot match.
  [[nodiscard]] LogId find_conflict_by_term(Index index, Term term) const;

  // Adds one entry after last(). Its term is not below last().term (CHECKed).
  void append(LogId id);
  // Removes all entries above `last_kept`, which is in [base, last) (CHECKed).
  void truncate_after(Index last_kept);
  // Replaces the log by a snapshot, which is not below base (CHECKed). No entries remain.
  void restore(LogId snapshot);
  // Removes the entries up to `base`, a durable entry of this log (CHECKed).
  void compact(LogId base);

  // Records that everything accepted so far was submitted to a flush.
  void submit() { submitted_ = last_.index; }
  // Records a completed flush. `truncation` and `last` are the values of truncation() and last()
  // when it was submitted. A flush that predates a truncation is ignored, because its entries may
  // have been replaced since (ABA); the truncation's own flush covers the remaining entries. CHECKs
  // that `last` was submitted.
  void on_durable(std::uint64_t truncation, LogId last);

  [[nodiscard]] std::size_t runs() const { return runs_.size(); }

 private:
  LogId base_;
  LogId last_;
  Index submitted_;
  Index durable_;
  std::uint64_t truncation_ = 0;
  // Covers (base, last]. The first run may begin at or below base.
  std::deque<TermRun> runs_;
};

}  // namespace lignum::raft
