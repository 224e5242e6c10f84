#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <vector>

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

// A replica while it leads one term: what it knows of its followers, and what it sends them (Raft
// thesis 3.5, 3.6, 3.10, 4.2).
//
// Private to raft/. The core makes one when it wins an election and drops it when it steps down. It
// changes nothing outside itself: the core appends to the log, commits and changes roles. It keeps
// no reference to the core, so that a core can be copied; each call gets a Context instead.
class Leader {
 public:
  // What a leader sees of its core, and where its messages go. Valid during one call.
  struct Context {
    const Options& options;
    const ReplicaId& self;
    Term term;
    const LogView& log;
    const ConfigHistory& configs;
    Index commit;
    // The round of reads that a heartbeat confirms.
    std::uint64_t read_sequence = 0;
    std::function<void(const ReplicaId& to, MessageBody body)> send;
    std::vector<SendSnapshot>& snapshots;

    [[nodiscard]] const Membership& membership() const { return configs.latest().membership; }
  };

  // `start` is the index of the no-op entry that this leader appends first.
  explicit Leader(Index start) : start_(start) {}

  [[nodiscard]] Index start() const { return start_; }
  // Every other member. A removed member stays until it knows that it was removed.
  [[nodiscard]] const std::map<ReplicaId, Progress>& followers() const { return followers_; }

  // ---- Entries that are not committed. They are bounded by Options::uncommitted_bytes_max.

  [[nodiscard]] bool has_capacity(const Options& options, std::size_t payload_bytes) const;
  void on_appended(const Entry& entry);
  void on_committed(Index commit);
  [[nodiscard]] std::size_t uncommitted_bytes() const { return uncommitted_bytes_; }
  // A single entry may exceed the bound, and so may a configuration, of which at most one is
  // uncommitted. `configuration` is the index of the newest one.
  [[nodiscard]] bool within_uncommitted_limit(const Options& options, Index configuration) const;
  // The highest index that a majority has on disk.
  [[nodiscard]] Index quorum_match_index(const Context& core) const;

  // ---- Replication. Replies and entries of a session that has ended are ignored.

  // True if there may be something new to send to a follower.
  [[nodiscard]] bool sends_due() const { return sends_due_; }
  // Makes it true.
  void schedule_sends() { sends_due_ = true; }
  // Sends messages without entries at once, and adds to `fetch` the entries that the host must
  // read.
  void plan_sends(const Context& core, std::vector<Fetch>& fetch);
  void supply(const Context& core, const Fetch& fetch, std::vector<Entry> entries);
  void on_fetch_failed(const Context& core, const Fetch& fetch);
  void on_snapshot_sent(const SendSnapshot& request, std::optional<LogId> sent);
  void on_unreachable(const ReplicaId& follower);
  void send_heartbeats(const Context& core) const;

  enum class Reply : std::uint8_t { kIgnored, kNoProgress, kMatchAdvanced };
  [[nodiscard]] Reply on_append_reply(const Context& core, const ReplicaId& from,
                                      const AppendEntriesReply& reply);
  // Returns false if the reply was ignored.
  [[nodiscard]] bool on_heartbeat_reply(const Context& core, const ReplicaId& from,
                                        const HeartbeatReply& reply);

  // ---- Time.

  // Ends a transfer that takes too long, and sends heartbeats.
  void tick(const Context& core);
  // Called once in every election timeout. True if a majority of voters has replied since the last
  // call (thesis 6.2).
  [[nodiscard]] bool check_quorum_active(const Context& core);

  // ---- Members.

  // Makes the followers match the configuration in force. New ones get sessions after
  // `last_session`, which is counted on.
  void update_progress_map(const Context& core, Session& last_session);
  // A removed member is sent the log until it knows that it was removed. This ends that for members
  // that know it or are far behind.
  void drop_removed_members(const Context& core);
  // Of the voters that have everything committed, the one with the longest log.
  [[nodiscard]] std::optional<ReplicaId> best_transferee(const Context& core) const;

  // ---- Transfer of leadership (thesis 3.10).

  [[nodiscard]] bool transferring() const { return transfer_.has_value(); }
  [[nodiscard]] std::optional<ReplicaId> lead_transferee() const {
    return transfer_ ? std::optional(transfer_->to) : std::nullopt;
  }
  void transfer_to(const Context& core, const ReplicaId& to);
  // Tells the successor to campaign, once it has every entry.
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
