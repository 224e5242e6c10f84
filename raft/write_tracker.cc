#include "raft/write_tracker.h"

#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/messages.h"
#include "raft/output.h"

namespace lignum::raft {

PersistOp& WriteTracker::pending_op() {
  return pending_op_ ? *pending_op_ : pending_op_.emplace(std::exchange(spare_, {}));
}

std::optional<Index> WriteTracker::pending_last_index() const {
  if (!pending_op_) return std::nullopt;
  // The host appends after it has restored or truncated, so appended entries determine the end.
  if (!pending_op_->append.empty()) return pending_op_->append.back().header.index;
  if (pending_op_->restore) return pending_op_->restore->id.index;
  return pending_op_->truncate_after;
}

void WriteTracker::save(const HardState& hard_state) {
  CHECK(hard_state.term >= hard_state_.term);
  // A second vote in one term could elect a second leader.
  CHECK(hard_state.term > hard_state_.term || !hard_state_.vote ||
        hard_state.vote == hard_state_.vote);
  CHECK(hard_state.recovery >= hard_state_.recovery);
  // Pending entries of an earlier term may be flushed with this newer hard state. That is safe
  // because the host writes the hard state first.
  pending_op().hard_state = hard_state;
  hard_state_ = hard_state;
}

void WriteTracker::append(Entry entry) {
  CHECK(entry.header.term <= hard_state_.term);
  if (const std::optional<Index> last = pending_last_index()) {
    CHECK(entry.header.index == last->next());
  }
  pending_op().append.push_back(std::move(entry));
}

void WriteTracker::truncate_after(Index last_kept) {
  PersistOp& op = pending_op();
  if (!op.append.empty()) {
    // The entry before the first pending one; it belongs to an earlier operation.
    const Index before(op.append.front().header.index.value() - 1);
    if (last_kept >= before) {
      // The host has seen none of the removed entries, so this needs no truncation on disk.
      CHECK(last_kept - before < op.append.size());
      op.append.resize(last_kept - before);
      return;
    }
    op.append.clear();
  }
  // The truncation reaches below the pending entries. After a pending restore, that would be inside
  // the snapshot, whose entries are committed.
  CHECK(!op.restore);
  CHECK(!op.truncate_after || last_kept < *op.truncate_after);
  op.truncate_after = last_kept;
}

void WriteTracker::restore(const Snapshot& snapshot) {
  PersistOp& op = pending_op();
  op.restore = snapshot;
  // The snapshot supersedes the pending changes to the log. The hard state stays, because a
  // snapshot contains no vote and the leader's term must still become durable.
  op.truncate_after.reset();
  op.append.clear();
}

void WriteTracker::send_after(Message message) {
  // This may create an operation that writes nothing. Operations complete in order, so it still
  // holds the message back until all earlier writes are durable.
  pending_op().send_after_persist.push_back(std::move(message));
}

std::optional<PersistOp> WriteTracker::take(LogId last, std::uint64_t truncation) {
  if (!pending_op_) return std::nullopt;
  CHECK(pending_last_index().value_or(last.index) == last.index);
  PersistOp op = *std::move(pending_op_);
  pending_op_.reset();
  CHECK(!op.restore || !op.truncate_after);
  // The token describes the log and the hard state as they are now. By the time the flush
  // completes, both may have changed in ways that it does not cover.
  op.token = {.sequence = ++last_sequence_,
              .truncation = truncation,
              .last = last,
              .hard_state = hard_state_};
  outstanding_.push_back(op.token);
  return op;
}

void WriteTracker::reuse(PersistOp spent) {
  spent.append.clear();
  spent.send_after_persist.clear();
  spare_.append = std::move(spent.append);
  spare_.send_after_persist = std::move(spent.send_after_persist);
}

void WriteTracker::complete(const WriteToken& token) {
  CHECK(!outstanding_.empty());
  // A token vouches for all earlier writes, so none of them may still be outstanding.
  CHECK(outstanding_.front() == token);
  outstanding_.pop_front();
  durable_hard_state_ = token.hard_state;
}

}  // namespace lignum::raft
