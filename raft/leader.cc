#include "raft/leader.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/log_view.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/options.h"
#include "raft/output.h"
#include "raft/progress.h"
#include "raft/quorum.h"

namespace lignum::raft {

namespace {

using Context = Leader::Context;

std::size_t accounted_bytes(const Entry& entry) {
  return kEntryOverheadBytes + entry.payload.size();
}

// Replaces an earlier request for this follower that the host has not taken yet.
void request_snapshot(const Context& core, const ReplicaId& to, Progress& progress) {
  progress.become_snapshot();
  std::erase_if(core.snapshots, [&](const SendSnapshot& earlier) { return earlier.to == to; });
  core.snapshots.push_back(
      {.to = to, .session = progress.session(), .transfer = progress.transfer()});
}

void send_append(const Context& core, const ReplicaId& to, Progress& progress,
                 std::vector<Entry> entries) {
  const Index previous(progress.next().value() - 1);
  const auto term = core.log.term_at(previous);
  CHECK(term.has_value());
  const Index last = previous + entries.size();
  // Not above the last index of this message: the rest of the follower's log may differ.
  const Index known = std::min(core.commit, last);
  std::size_t bytes = 0;
  for (const Entry& entry : entries) bytes += accounted_bytes(entry);
  progress.on_sent(entries.size(), bytes, known);
  core.send(to, AppendEntries{.term = core.term,
                              .session = progress.session(),
                              .previous = {.term = *term, .index = previous},
                              .commit = known,
                              .entries = std::move(entries)});
}

void send_heartbeat(const Context& core, const ReplicaId& to, const Progress& progress) {
  core.send(to, Heartbeat{.term = core.term,
                          .session = progress.session(),
                          .commit = std::min(core.commit, progress.match()),
                          .read_sequence = core.read_sequence});
}

void plan_send(const Context& core, const ReplicaId& to, Progress& progress,
               std::vector<Fetch>& fetch) {
  if (progress.paused()) return;
  if (buggify(Buggify::kRaftProbeAgain)) progress.on_unreachable();
  const Index previous(progress.next().value() - 1);
  const bool probes = progress.state() == ProgressState::kProbe;
  // A leader does not know how far behind a probed follower is, so a snapshot is legal whenever
  // there is a state to send.
  const bool forced = probes && core.commit > Index() && buggify(Buggify::kRaftForceSnapshot);
  if (forced || !core.log.term_at(previous)) return request_snapshot(core, to, progress);
  if (progress.next() > core.log.last().index) {
    const bool has_updates = progress.sent_commit() < std::min(core.commit, previous);
    if (has_updates || probes) send_append(core, to, progress, {});
    return;
  }
  // After a heartbeat reply, a full window admits one empty request, which checks whether the
  // in-flight requests have arrived.
  if (progress.state() == ProgressState::kReplicate && progress.inflights().full()) {
    return send_append(core, to, progress, {});
  }
  progress.set_fetching(true);
  const Options& options = core.options;
  const std::size_t max_bytes = probes ? std::min(options.probe_bytes_max, options.append_bytes_max)
                                       : options.append_bytes_max;
  fetch.push_back({.to = to,
                   .session = progress.session(),
                   .first = progress.next(),
                   .last = core.log.last().index,
                   .bytes_max = buggify(Buggify::kRaftShortFetch) ? 1 : max_bytes});
}

}  // namespace

// ---------------------------------------------------------------- uncommitted entries

bool Leader::has_capacity(const Options& options, std::size_t payload_bytes) const {
  const bool full =
      uncommitted_bytes_ + kEntryOverheadBytes + payload_bytes > options.uncommitted_bytes_max ||
      buggify(Buggify::kRaftProposalRefused);
  // A single entry above the limit is accepted if nothing else is uncommitted. So every batch can
  // be appended.
  return uncommitted_.empty() || !full;
}

void Leader::on_appended(const Entry& entry) {
  uncommitted_bytes_ += accounted_bytes(entry);
  uncommitted_.push_back({.index = entry.header.index, .bytes = accounted_bytes(entry)});
  sends_due_ = true;
}

void Leader::on_committed(Index commit) {
  while (!uncommitted_.empty() && uncommitted_.front().index <= commit) {
    uncommitted_bytes_ -= uncommitted_.front().bytes;
    uncommitted_.pop_front();
  }
  // Send the new commit index immediately, so that the next leader already has it.
  sends_due_ = true;
}

bool Leader::within_uncommitted_limit(const Options& options, Index configuration) const {
  const std::size_t max = options.uncommitted_bytes_max;
  if (uncommitted_bytes_ <= max || uncommitted_.size() <= 1) return true;
  const Index first = uncommitted_.front().index;
  if (configuration < first) return false;
  return uncommitted_.size() == 2 ||
         uncommitted_bytes_ - uncommitted_.at(configuration - first).bytes <= max;
}

Index Leader::quorum_match_index(const Context& core) const {
  const LogView& log = core.log;
  const auto match = [&](const ReplicaId& replica) {
    // The leader counts toward the quorum only with its durable index (thesis 10.2.1).
    if (replica == core.self) return std::optional<Index>(log.durable());
    const auto found = followers_.find(replica);
    return found == followers_.end() ? std::nullopt : std::optional<Index>(found->second.match());
  };
  return committed_index(core.membership(), match);
}

// ---------------------------------------------------------------- replication

Progress* Leader::find_progress(const ReplicaId& follower, Session session) {
  const auto found = followers_.find(follower);
  if (found == followers_.end() || found->second.session() != session) return nullptr;
  return &found->second;
}

void Leader::plan_sends(const Context& core, std::vector<Fetch>& fetch) {
  sends_due_ = false;
  for (auto& [follower, progress] : followers_) plan_send(core, follower, progress, fetch);
}

void Leader::supply(const Context& core, const Fetch& fetch, std::vector<Entry> entries) {
  Progress* const progress = find_progress(fetch.to, fetch.session);
  if (progress == nullptr || !progress->fetching()) return;
  progress->set_fetching(false);
  sends_due_ = true;
  // If a rejection arrived meanwhile, the follower needs other entries.
  if (progress->next() != fetch.first || progress->state() == ProgressState::kSnapshot) return;
  CHECK(!entries.empty());
  if (buggify(Buggify::kRaftShortSupply)) entries.resize(1);
  Index index = fetch.first;
  for (const Entry& entry : entries) {
    // Never send entries with a gap, or entries that were removed from the log meanwhile.
    CHECK(entry.header.index == index);
    if (core.log.term_at(index) != entry.header.term) return;
    index = index.next();
  }
  if (!core.log.term_at(Index(fetch.first.value() - 1))) return;
  send_append(core, fetch.to, *progress, std::move(entries));
}

void Leader::on_fetch_failed(const Context& core, const Fetch& fetch) {
  Progress* const progress = find_progress(fetch.to, fetch.session);
  if (progress == nullptr || !progress->fetching()) return;
  progress->set_fetching(false);
  if (progress->state() != ProgressState::kSnapshot) request_snapshot(core, fetch.to, *progress);
}

void Leader::on_snapshot_sent(const SendSnapshot& request, std::optional<LogId> sent) {
  Progress* const progress = find_progress(request.to, request.session);
  if (progress == nullptr) return;
  const auto index = sent ? std::optional<Index>(sent->index) : std::nullopt;
  if (progress->on_snapshot_sent(request.transfer, index)) sends_due_ = true;
}

void Leader::on_unreachable(const ReplicaId& follower) {
  const auto found = followers_.find(follower);
  if (found == followers_.end()) return;
  found->second.on_unreachable();
  sends_due_ = true;
}

void Leader::send_heartbeats(const Context& core) const {
  for (const auto& [follower, progress] : followers_) send_heartbeat(core, follower, progress);
}

Leader::Reply Leader::on_append_reply(const Context& core, const ReplicaId& from,
                                      const AppendEntriesReply& reply) {
  Progress* const progress = find_progress(from, reply.session);
  if (progress == nullptr) return Reply::kIgnored;
  progress->set_recently_active();
  if (reply.conflict) {
    // Both sides skip entries that cannot match, so each term takes at most one probe. Below this
    // log's base only the follower's own hint is known.
    const LogId hint = core.log.find_conflict_by_term(reply.conflict->index, reply.conflict->term);
    const Index retry_after = std::min(hint.index, reply.conflict->index);
    if (progress->on_rejected(reply.previous, retry_after)) sends_due_ = true;
    return Reply::kIgnored;
  }
  if (reply.match > core.log.last().index) return Reply::kIgnored;
  const bool was_paused = progress->paused();
  const bool has_updates = progress->on_accepted(reply.match, core.log.base().index);
  if (has_updates || was_paused) sends_due_ = true;
  return has_updates ? Reply::kMatchAdvanced : Reply::kNoProgress;
}

bool Leader::on_heartbeat_reply(const Context& core, const ReplicaId& from,
                                const HeartbeatReply& reply) {
  Progress* const progress = find_progress(from, reply.session);
  if (progress == nullptr) return false;
  progress->set_recently_active();
  progress->on_heartbeat_ack();
  sends_due_ = true;
  const Index last = core.log.last().index;
  const bool all_sent = progress->state() == ProgressState::kReplicate && progress->next() > last;
  // All in-flight requests may have been lost. If so, the follower rejects this empty one.
  if (all_sent && progress->match() < last && !progress->paused()) {
    send_append(core, from, *progress, {});
  }
  return true;
}

// ---------------------------------------------------------------- time

void Leader::tick(const Context& core) {
  if (transfer_ && ++transfer_->elapsed >= core.options.election_ticks) transfer_.reset();
  if (++heartbeat_elapsed_ >= core.options.heartbeat_ticks ||
      buggify(Buggify::kRaftEarlyHeartbeat)) {
    heartbeat_elapsed_ = 0;
    send_heartbeats(core);
  }
}

bool Leader::check_quorum_active(const Context& core) {
  drop_stalled_removed_members(core);
  const VoteResult active = vote_result(core.membership(), [&](const ReplicaId& replica) {
    if (replica == core.self) return std::optional<bool>(true);
    const auto found = followers_.find(replica);
    return std::optional<bool>(found != followers_.end() && found->second.recently_active());
  });
  for (auto& [follower, progress] : followers_) progress.take_recently_active();
  return active == VoteResult::kWon;
}

// ---------------------------------------------------------------- membership changes

void Leader::update_progress_map(const Context& core, Session& last_session) {
  const Membership& members = core.membership();
  // Keep a removed member until it has the entry that removes it and knows that this entry is
  // committed. Otherwise it would continue to campaign.
  const Membership& committed =
      core.configs.at(std::max(core.commit, core.configs.oldest_index())).membership;
  std::erase_if(followers_, [&](const auto& peer) {
    return !members.contains(peer.first) && !committed.contains(peer.first);
  });
  has_removed_members_ = std::ranges::any_of(
      followers_, [&](const auto& peer) { return !members.contains(peer.first); });
  const Inflights::Limits limits{.messages_max = core.options.inflight_messages_max,
                                 .bytes_max = core.options.inflight_bytes_max};
  for (const ReplicaId& replica : members.members()) {
    if (replica == core.self) continue;
    const auto existing = followers_.find(replica);
    if (existing == followers_.end()) {
      followers_.emplace(replica, Progress(++last_session, core.log.last().index.next(), limits));
    } else if (!committed.contains(replica)) {
      // It was about to leave, so the host may have dropped the snapshot that it waits for.
      existing->second.become_probe();
    } else {
      continue;
    }
    // Allow the follower one election timeout to reply before CheckQuorum counts it as inactive.
    followers_.at(replica).set_recently_active();
  }
  if (transfer_ && !members.is_voter(transfer_->to)) transfer_.reset();
  sends_due_ = true;
}

void Leader::drop_removed_members(const Context& core) {
  const Index changed = core.configs.latest().index;
  if (!has_removed_members_ || changed > core.commit || core.membership().joint()) return;
  has_removed_members_ = false;
  std::erase_if(followers_, [&](const auto& peer) {
    const auto& [replica, progress] = peer;
    if (core.membership().contains(replica)) return false;
    // It has the entry that removes it; the heartbeat says that this entry is committed.
    if (progress.match() >= changed) {
      send_heartbeat(core, replica, progress);
      return true;
    }
    // Do not wait for a member that is far behind.
    const bool far_behind = changed > progress.next() + core.options.promotion_lag_max;
    const bool waits = !far_behind && progress.state() != ProgressState::kSnapshot;
    has_removed_members_ = has_removed_members_ || waits;
    return !waits;
  });
}

void Leader::drop_stalled_removed_members(const Context& core) {
  if (!has_removed_members_ || core.configs.latest().index > core.commit) return;
  std::erase_if(followers_, [&](const auto& peer) {
    const bool takes = peer.second.state() == ProgressState::kReplicate;
    return !core.membership().contains(peer.first) && !(takes && peer.second.recently_active());
  });
}

std::optional<ReplicaId> Leader::best_transferee(const Context& core) const {
  std::optional<ReplicaId> found;
  Index best;
  for (const auto& [replica, progress] : followers_) {
    if (!core.membership().is_voter(replica) || progress.match() < core.commit) continue;
    if (!found || progress.match() > best) {
      found = replica;
      best = progress.match();
    }
  }
  return found;
}

// ---------------------------------------------------------------- leadership transfer

void Leader::transfer_to(const Context& core, const ReplicaId& to) {
  if (transfer_ && transfer_->to == to) return;
  transfer_ = Transfer{.to = to};
  advance_transfer(core);
}

void Leader::advance_transfer(const Context& core) {
  if (!transfer_ || transfer_->timeout_now_sent) return;
  const auto found = followers_.find(transfer_->to);
  if (found == followers_.end()) {
    transfer_.reset();
  } else if (found->second.match() != core.log.last().index) {
    sends_due_ = true;
  } else {
    transfer_->timeout_now_sent = true;
    core.send(found->first, TimeoutNow{.term = core.term});
  }
}

}  // namespace lignum::raft
