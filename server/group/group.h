#pragma once

// The base class of the two kinds of Raft group: data groups, which store records, and the metadata
// group, which stores the cluster metadata. A Group object is this node's member of one group.

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

#include "net/peer/peer_message.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/pending_request_counts.h"
#include "server/base/state_machine.h"
#include "server/group/group_backup_reader.h"
#include "server/group/replica_replies.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"

namespace lignum::server {

// The last known leader of a group, for replies that are built on other reactors.
//
// Written on the group's reactor and read from any thread. The value may be stale, but is never
// torn.
class LeaderHint {
 public:
  void set(const std::optional<ReplicaId>& leader) {
    packed_ = leader ? kKnown | leader->node.value() : 0;
  }
  [[nodiscard]] std::optional<NodeId> get() const {
    const std::uint64_t packed = packed_;
    if ((packed & kKnown) == 0) return std::nullopt;
    return NodeId(static_cast<std::uint32_t>(packed));
  }

 private:
  static constexpr std::uint64_t kKnown = std::uint64_t{1} << 32;
  std::atomic<std::uint64_t> packed_ = 0;
};

// A replica with its state machine. Starts and stops the replica, and passes messages from other
// nodes to it.
//
// Owned by its HostedGroup (hosted_group.h). All methods are called on one reactor unless noted
// otherwise.
class Group : public ReplicaOwner {
 public:
  Group(const Group&) = delete;
  Group& operator=(const Group&) = delete;

  // Starts the replica. Calls `settled` once: immediately if the group has other members, otherwise
  // when this replica serves or was halted (stopped by corruption).
  virtual void start(Task settled);
  // Transfers leadership if possible, writes a final checkpoint, and then calls `done`.
  virtual void stop(Task done) { replica_.stop(std::move(done)); }

  // Handles a message from another replica of this group.
  virtual void receive(net::PeerMessage message) { replica_.receive(std::move(message)); }
  // The connection to `node` was lost.
  void unreachable(NodeId node) { replica_.unreachable(node); }
  // The process of `node` has ended. If it led the group, an election starts immediately.
  void gone(NodeId node) { replica_.gone(node); }
  [[nodiscard]] ReplicaStatus status() const { return replica_.status(); }

  // Counts the requests in progress, to detect leaks.
  [[nodiscard]] virtual PendingRequestCounts pending_counts() const = 0;
  // For observers such as the simulator, which must not modify the replica.
  [[nodiscard]] Replica& replica() { return replica_; }
  [[nodiscard]] Env& env() const { return env_; }
  // Reads the whole group, for backups.
  [[nodiscard]] GroupBackupReader& group_reader() { return group_reader_; }
  // The leader, as far as this node knows. May be called from any thread.
  [[nodiscard]] std::optional<NodeId> leader() const { return leader_.get(); }

 protected:
  // `machine` contains all entries up to `applied`. `on_corruption` is called when the replica
  // halts because its log cannot be read.
  Group(ReplicaDeps deps, const AppliedPosition& applied, std::unique_ptr<StateMachine> machine,
        Env& env, CopyableFunction<void()> on_corruption);

  [[nodiscard]] StateMachine& machine() { return *machine_; }
  // Calls the callback that start() was given, unless it was called already.
  void settle();
  [[nodiscard]] Refusal not_admitting() const { return server::not_admitting(replica_); }
  // Proposes a command. The caller must have checked that the log has space. Fails like
  // Replica::propose.
  Result<LogId> propose_entry(Payload command, WallTime min_append_time = WallTime());

  Env& env_;

 private:
  void on_leader(std::optional<ReplicaId> leader) override { leader_.set(leader); }
  void on_halted() override;

  const CopyableFunction<void()> corrupt_;
  LeaderHint leader_;
  Task settled_;
  const std::unique_ptr<StateMachine> machine_;

 protected:
  Replica replica_;

 private:
  GroupBackupReader group_reader_;
};

}  // namespace lignum::server
