#pragma once

// Leader-only state and the leader's side of log replication. It is a part of Core (raft/core.h),
// the Raft state machine of one replica. The core keeps no entries and performs no I/O: it asks its
// owner, the host, to read entries for a follower with a Fetch, and the host delivers them through
// supply().

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/types.h"
#include "raft/config_history.h"
#include "raft/entry.h"
#include "raft/log_view.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/options.h"
#include "raft/output.h"
#include "raft/progress.h"
#include "raft/ring_buffer.h"

namespace lignum::raft {

// The leader's volatile state for one term: log replication, follower progress and leadership
// transfer (sections 3.5, 3.6, 3.10 and 4.2 of Ongaro's Raft thesis).
//
// Private to raft/. The core creates a Leader when it wins an election and destroys it when it
// steps down. A Leader modifies only its own state; the core appends to the log, commits and
// changes roles. It holds no reference to the core, so that a core can be copied; each call
// receives a Context instead.
class Leader {
 public:
  // A read-only view of the core, and the sinks for outgoing messages. Valid for one call.
  struct Context {
    const Options& options;
    const ReplicaId& self;
    Term term;
    const LogView& log;
    // The membership configurations in the log.
    const ConfigHistory& configs;
    Index commit;
    // The ReadIndex round that a heartbeat confirms.
    std::uint64_t read_sequence = 0;
    CopyableFunction<void(const ReplicaId& to, MessageBody body)> send;
    // Collects the requests to the host to send a snapshot to a follower.
    std::vector<SendSnapshot>& snapshots;

    [[nodiscard]] const Membership& membership() const { return configs.latest().membership; }
  };

  // `start` is the index of the no-op entry that this leader appends first.
  explicit Leader(Index start) : start_(start) {}

  [[nodiscard]] Index start() const { return start_; }
  // Progress of every other member. A removed member stays until it learns of its removal.
  [[nodiscard]] const std::map<ReplicaId, Progress>& followers() const { return followers_; }

  // ---- Uncommitted entries, bounded by Options::uncommitted_bytes_max.

  // True if an entry with this payload size fits under the bound, or if no entry is uncommitted.
  [[nodiscard]] bool has_capacity(const Options& options, std::size_t payload_bytes) const;
  // The core calls these two after it has appended an entry or advanced the commit index.
  void on_appended(const Entry& entry);
  void on_committed(Index commit);
  [[nodiscard]] std::size_t uncommitted_bytes() const { return uncommitted_bytes_; }
  // For invariant checks: true if the uncommitted entries respect the bound. A single entry may
  // exceed the bound, and so may a configuration entry, of which at most one is uncommitted.
  // `configuration` is the index of the newest configuration entry.
  [[nodiscard]] bool within_uncommitted_limit(const Options& options, Index configuration) const;
  // Returns the highest index that is durable on a quorum.
  [[nodiscard]] Index quorum_match_index(const Context& core) const;

  // ---- Replication. Each follower has a session, an id that changes when the follower leaves and
  // rejoins the group. Replies and entries of a session that has ended are ignored.

  // True if there may be something new to send to a follower, so the core should call plan_sends().
  [[nodiscard]] bool sends_due() const { return sends_due_; }
  // Makes sends_due() true until the next plan_sends().
  void schedule_sends() { sends_due_ = true; }
  // Sends empty AppendEntries requests immediately, and adds to `fetch` the entries that the host
  // must read for the non-empty requests.
  void plan_sends(const Context& core, std::vector<Fetch>& fetch);
  // Sends the entries that the host has read for `fetch`. They begin at fetch.first, and there must
  // be at least one.
  void supply(const Context& core, const Fetch& fetch, std::vector<Entry> entries);
  // Called if the log no longer holds fetch.first. Requests a snapshot for the follower instead.
  void on_fetch_failed(const Context& core, const Fetch& fetch);
  // Called when a snapshot transfer has ended. `sent` is the last entry that the snapshot covers,
  // or nullopt if sending failed.
  void on_snapshot_sent(const SendSnapshot& request, std::optional<LogId> sent);
  // Called when the connection to `follower` broke, so that messages in flight to it are lost.
  void on_unreachable(const ReplicaId& follower);
  void send_heartbeats(const Context& core) const;

  // The effect of an AppendEntries reply. kMatchAdvanced: the follower's match index rose, so more
  // entries may be committed. kNoProgress: the follower accepted the request, but nothing changed.
  // kIgnored: the reply was stale or invalid, or was a rejection, which schedules a retry.
  enum class Reply : std::uint8_t { kIgnored, kNoProgress, kMatchAdvanced };
  [[nodiscard]] Reply on_append_reply(const Context& core, const ReplicaId& from,
                                      const AppendEntriesReply& reply);
  // Returns false if the reply was ignored because its session has ended.
  [[nodiscard]] bool on_heartbeat_reply(const Context& core, const ReplicaId& from,
                                        const HeartbeatReply& reply);

  // ---- Time.

  // Sends heartbeats when due, and aborts a leadership transfer after one election timeout.
  void tick(const Context& core);
  // CheckQuorum (thesis 6.2), called once per election timeout. Returns true if a quorum of voters
  // has replied since the last call.
  [[nodiscard]] bool check_quorum_active(const Context& core);

  // ---- Membership changes.

  // Updates followers() to match the current configuration. Each new follower gets a session by
  // incrementing `last_session`.
  void update_progress_map(const Context& core, Session& last_session);
  // Stops replicating to removed members that have received their removal or lag far behind.
  void drop_removed_members(const Context& core);
  // Returns the other voter with the longest log among those that have all committed entries, or
  // nullopt if there is none.
  [[nodiscard]] std::optional<ReplicaId> best_transferee(const Context& core) const;

  // ---- Leadership transfer (thesis 3.10).

  [[nodiscard]] bool transferring() const { return transfer_.has_value(); }
  [[nodiscard]] std::optional<ReplicaId> lead_transferee() const {
    return transfer_ ? std::optional(transfer_->to) : std::nullopt;
  }
  // Starts a transfer to the follower `to`. It replaces a running transfer to another follower.
  void transfer_to(const Context& core, const ReplicaId& to);
  // Sends TimeoutNow to the transferee once its log is up to date.
  void advance_transfer(const Context& core);

 private:
  struct Transfer {
    ReplicaId to;
    Ticks elapsed = 0;
    bool timeout_now_sent = false;
  };
  struct Uncommitted {
    Index index;
    std::size_t bytes = 0;
  };

  // Null if `session` has ended.
  Progress* find_progress(const ReplicaId& follower, Session session);
  void drop_stalled_removed_members(const Context& core);

  Index start_;
  std::map<ReplicaId, Progress> followers_;
  bool has_removed_members_ = false;
  bool sends_due_ = false;
  Ticks heartbeat_elapsed_ = 0;
  std::optional<Transfer> transfer_;
  RingBuffer<Uncommitted> uncommitted_;
  std::size_t uncommitted_bytes_ = 0;
};

}  // namespace lignum::raft
