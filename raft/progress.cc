#include "raft/progress.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/types.h"
#include "raft/messages.h"

namespace lignum::raft {

Inflights::Inflights(Limits limits) : limits_(limits) {
  CHECK(limits_.messages_max > 0);
  CHECK(limits_.bytes_max > 0);
}

bool Inflights::full() const {
  return messages_.size() >= limits_.messages_max || bytes_ >= limits_.bytes_max;
}

void Inflights::add(Index last, std::size_t bytes) {
  CHECK(!full());
  CHECK(messages_.empty() || last > messages_.back().last);
  messages_.push_back({.last = last, .bytes = bytes});
  bytes_ += bytes;
}

void Inflights::free_to(Index index) {
  while (!messages_.empty() && messages_.front().last <= index) free_first();
}

void Inflights::free_first() {
  bytes_ -= messages_.front().bytes;
  messages_.pop_front();
}

void Inflights::clear() {
  messages_.clear();
  bytes_ = 0;
}

bool Inflights::within_limits() const {
  if (messages_.size() > limits_.messages_max) return false;
  return bytes_ < limits_.bytes_max || bytes_ - messages_.back().bytes < limits_.bytes_max;
}

std::size_t Inflights::recount_bytes() const {
  std::size_t sum = 0;
  for (std::size_t i = 0; i < messages_.size(); ++i) sum += messages_.at(i).bytes;
  return sum;
}

Progress::Progress(Session session, Index next, Inflights::Limits limits)
    : session_(session), next_(next), inflights_(limits) {
  CHECK(next > Index());
}

bool Progress::paused() const {
  return state_ == ProgressState::kSnapshot || waiting_ || fetching_;
}

void Progress::on_sent(std::uint64_t entries, std::size_t bytes, Index commit) {
  CHECK(!paused());
  on_commit_sent(commit);
  if (state_ == ProgressState::kProbe) {
    waiting_ = true;
    probe_sent_ = true;
    return;
  }
  if (entries > 0) {
    next_ = next_ + entries;
    inflights_.add(Index(next_.value() - 1), bytes);
  }
  waiting_ = inflights_.full() || (entries > 0 && buggify(Buggify::kRaftWindowFull));
}

void Progress::on_commit_sent(Index commit) { sent_commit_ = std::max(sent_commit_, commit); }

bool Progress::on_accepted(Index match, Index base) {
  // The reply to a snapshot that the follower does not need may name an index below match(). It
  // still ends the transfer.
  if (state_ == ProgressState::kSnapshot) match = std::max(match, match_);
  if (match < match_) return false;
  const bool grew = match > match_;
  match_ = match;
  next_ = std::max(next_, match.next());
  switch (state_) {
    case ProgressState::kProbe:
      become_replicate();
      return true;
    case ProgressState::kReplicate:
      inflights_.free_to(match);
      // A full window that let one message through stays closed until the follower acknowledges
      // more.
      if (grew) waiting_ = inflights_.full();
      return grew;
    case ProgressState::kSnapshot:
      if (match < base) return grew;
      become_replicate();
      return true;
  }
  std::unreachable();
}

bool Progress::on_rejected(Index previous, Index retry_after) {
  // In-flight messages have a previous index in [match, next), so this reply is stale.
  if (previous <= match_ || previous >= next_ || state_ == ProgressState::kSnapshot) return false;
  // After a snapshot no probe is in flight yet, even if next() is where an earlier one began.
  if (state_ == ProgressState::kProbe && (previous.next() != next_ || !probe_sent_)) return false;
  become_probe();
  const Index below(previous.value() - 1);
  probe_from(std::max(std::min(retry_after, below), match_).next());
  return true;
}

void Progress::on_heartbeat_ack() { waiting_ = false; }

void Progress::on_unreachable() {
  // In kProbe the probe stays outstanding until the follower replies to a heartbeat. Otherwise an
  // unreachable peer would be probed continuously.
  if (state_ == ProgressState::kReplicate) become_probe();
}

void Progress::become_probe() {
  reset(ProgressState::kProbe);
  probe_from(match_.next());
}

void Progress::become_replicate() {
  reset(ProgressState::kReplicate);
  next_ = match_.next();
}

void Progress::become_snapshot() {
  reset(ProgressState::kSnapshot);
  ++transfer_;
}

bool Progress::on_snapshot_sent(std::uint64_t transfer, std::optional<Index> sent) {
  if (state_ != ProgressState::kSnapshot || transfer != transfer_) return false;
  become_probe();
  if (sent) probe_from(std::max(*sent, match_).next());
  // Wait for the reply to the snapshot, or to a heartbeat if sending failed.
  waiting_ = true;
  return true;
}

bool Progress::take_recently_active() {
  was_active_ = std::exchange(recently_active_, false);
  return was_active_;
}

void Progress::reset(ProgressState state) {
  state_ = state;
  waiting_ = false;
  probe_sent_ = false;
  inflights_.clear();
}

void Progress::probe_from(Index next) {
  next_ = next;
  // Messages with later entries may have been lost, along with the commit index that they carried.
  sent_commit_ = std::min(sent_commit_, Index(next.value() - 1));
}

}  // namespace lignum::raft
