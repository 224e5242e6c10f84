#include "raft/read_index_tracker.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/types.h"
#include "raft/membership.h"
#include "raft/options.h"
#include "raft/output.h"
#include "raft/quorum.h"

namespace lignum::raft {

void ReadIndexTracker::begin_round(Index commit) {
  reads_in_rounds_ += pending_.size();
  rounds_.push_back(
      {.sequence = ++sequence_, .index = commit, .reads = std::exchange(pending_, {})});
}

void ReadIndexTracker::record_ack(const ReplicaId& replica, std::uint64_t sequence) {
  // Ignore a sequence number that was never sent.
  if (sequence > sequence_) return;
  std::uint64_t& newest = acks_[replica];
  newest = std::max(newest, sequence);
}

std::vector<ReadIndexTracker::Confirmed> ReadIndexTracker::take_confirmed(
    const Membership& membership, const ReplicaId& self) {
  std::vector<Confirmed> confirmed;
  while (!rounds_.empty()) {
    const std::uint64_t oldest_sequence = rounds_.front().sequence;
    const VoteResult result = vote_result(membership, [&](const ReplicaId& voter) {
      if (voter == self) return std::optional<bool>(true);
      const auto found = acks_.find(voter);
      const bool acknowledged = found != acks_.end() && found->second >= oldest_sequence;
      return acknowledged ? std::optional<bool>(true) : std::nullopt;
    });
    if (result != VoteResult::kWon) break;
    for (const Read& read : rounds_.front().reads) {
      confirmed.push_back({.read = read, .index = rounds_.front().index});
    }
    reads_in_rounds_ -= rounds_.front().reads.size();
    rounds_.pop_front();
  }
  return confirmed;
}

bool ReadIndexTracker::close(std::uint64_t id) {
  const auto found = std::ranges::find(forwarded_, id, &ForwardedRead::id);
  if (found == forwarded_.end()) return false;
  forwarded_.erase(found);
  return true;
}

void ReadIndexTracker::tick(Ticks timeout, std::vector<ReadState>& ready) {
  for (ForwardedRead& forwarded : forwarded_) ++forwarded.age;
  // The oldest requests are in front.
  while (!forwarded_.empty() && forwarded_.front().age >= timeout) {
    ready.push_back({.id = forwarded_.front().id, .index = std::nullopt});
    forwarded_.pop_front();
  }
}

void ReadIndexTracker::fail_all(std::vector<ReadState>& ready) {
  const auto fail_local = [&](const Read& read) {
    if (!read.from) ready.push_back({.id = read.id, .index = std::nullopt});
  };
  for (const Round& round : rounds_) {
    for (const Read& read : round.reads) fail_local(read);
  }
  for (const Read& read : pending_) fail_local(read);
  for (const ForwardedRead& forwarded : forwarded_)
    ready.push_back({.id = forwarded.id, .index = std::nullopt});
  rounds_.clear();
  reads_in_rounds_ = 0;
  pending_.clear();
  forwarded_.clear();
  acks_.clear();
}

}  // namespace lignum::raft
