#pragma once

// A hosted group manages the lifecycle of one Raft group on this node: open, start, repair and
// stop. The group host (group_host.h) has one for each local replica.
//
// A halted replica has stopped on corruption while its node keeps running.

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "net/peer/peer_message.h"
#include "net/routing/routing_table.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/membership.h"
#include "server/base/env.h"
#include "server/group/data/data_group.h"
#include "server/group/group.h"
#include "server/group/host/group_files.h"
#include "server/group/host/host_context.h"
#include "server/group/meta/meta_group.h"
#include "server/replica/repair/log_repairer.h"
#include "server/replica/replica.h"
#include "storage/node/replica_list.h"

namespace lignum::server {

// Owns all local resources of one group: its files, its Env (its access to timers, disk threads and
// the network), the Group object with its replica and log, and the repair of a corrupt log.
//
//   open ─► install ─► start ─► the group serves ─► corruption is found ─► repair ─┐
//            └─ cannot be opened ─► repair ──┐                                     │
//                                            └─────► a new Group is installed ◄────┘
//
// A corrupt group is repaired from its other members (log_repairer.h). Without them it stays
// halted. Owned by the group host and kept for the host's lifetime, because other threads may still
// use a Group that was replaced. Methods are called on the group's reactor unless noted otherwise.
class HostedGroup {
 public:
  // `shared` is the state that the group host shares with all its groups. It must outlive this
  // object.
  HostedGroup(storage::LocalReplica replica, HostContext& shared);
  ~HostedGroup();
  HostedGroup(const HostedGroup&) = delete;
  HostedGroup& operator=(const HostedGroup&) = delete;

  // Opens the group's files, on any thread. Several groups may do this at the same time.
  [[nodiscard]] OpenedGroup open_files() { return files_.open(); }
  // Reports what open_files() has found. Fails only for a problem of the whole node, which must
  // then not start. A problem of this group alone remains in OpenedGroup::error.
  [[nodiscard]] Result<void> check_opened(const OpenedGroup& opened);
  // Creates the Group object from the result of open(). Call on the startup thread, or on the
  // reactor for a new replica. Fails only if the metadata group can neither be opened nor repaired.
  Result<void> install(OpenedGroup opened);
  // True if the group could not be opened, but can be repaired. The owner then calls
  // start_repair().
  [[nodiscard]] bool wants_repair() const { return repair_wanted_.has_value(); }

  // The methods from here to release() may be called from any thread. They post to the reactor.
  //
  // Starts the repair that install() found necessary.
  void start_repair();
  // Starts the group; `settled` is called when the node's startup need not wait for the group any
  // more: at once if the group has other members, otherwise when it serves or has halted. If there
  // is no Group object yet, it is started after the repair has created it.
  void start(Task settled);
  // Stops the group, and then calls `stopped` on the reactor.
  void stop(Task stopped);
  // Delivers a message from another node.
  void receive(net::PeerMessage message);
  // Tells the group that the connection to `node` was lost.
  void unreachable(NodeId node);
  // Tells the group that the process of `node` has ended.
  void gone(NodeId node);
  // Asks all other nodes whether the group has removed this replica. If so, removed() becomes true
  // and HostContext::removed is called. All nodes are asked because only the leader knows the
  // answer, and the leader may be on a node to which the cluster metadata does not assign the
  // group.
  void send_leave_requests(std::span<const net::NodeRoute> nodes);
  // Closes the files, after stop(). `done` is called on the reactor.
  void release(Task done);
  // True once the files are closed, so that the group must not be used any more. Call on the
  // reactor.
  [[nodiscard]] bool released() const { return released_; }

  // All methods from here on may be called from any thread.
  [[nodiscard]] GroupId id() const { return id_; }
  // The id by which other members know this replica.
  [[nodiscard]] ReplicaId self() const { return files_.self(); }
  [[nodiscard]] Env& env() const { return *env_; }
  // True if the Raft group has removed this replica from its members. The replica ignores all
  // messages from then on, so it cannot become a voter again before its files are deleted.
  [[nodiscard]] bool removed() const { return removed_; }
  // Why the group could not be opened at the start. Empty if it was opened.
  [[nodiscard]] const std::string& corruption() const { return corruption_; }
  // Returns the current Group object, or null until the group has been opened. The pointer stays
  // valid as long as this object, but after a repair this method returns a new Group. group.h says
  // which methods other threads may call.
  [[nodiscard]] Group* group() const { return group_; }
  // Typed versions of group(). Use meta() for the metadata group and data() for all others.
  [[nodiscard]] MetaGroup* meta() const { return static_cast<MetaGroup*>(group()); }
  [[nodiscard]] DataGroup* data() const { return static_cast<DataGroup*>(group()); }

 private:
  // Describes a repair. It begins after `after_ticks` ticks of the repair timer.
  struct Repair {
    std::uint32_t after_ticks = 0;
    // The log is not known to be corrupt. It is only opened again.
    bool reopen_only = false;
    // The first index of an intact log whose state must be fetched from another member. With
    // `rebuild_log` the log is rebuilt from that state.
    std::optional<Index> state_from{};
    bool rebuild_log = false;
  };
  // After this many failures in a row to read the log, it is repaired from the other members.
  static constexpr std::uint32_t kReadFailuresMax = 3;

  void report(const OpenedGroup& opened);
  // Moves the log and the state out of `opened`.
  [[nodiscard]] std::unique_ptr<Group> make_group(OpenedGroup& opened);
  [[nodiscard]] ReplicaDeps replica_deps(OpenedGroup& opened);
  [[nodiscard]] DataGroupHooks hooks();
  void install_group(OpenedGroup& opened);
  // Runs `task` on the reactor when the local metadata contains everything committed before the
  // call. Never runs it if that cannot be confirmed.
  void when_current(Task task) const;

  void on_leave_reply(const net::LeaveReply& reply);

  // True if the group has other members and the host supports the repair of logs.
  [[nodiscard]] bool may_repair() const;
  // Remembers what a repair needs from the membership, unless it has no voters.
  void note_membership(const raft::Membership& membership);
  // Called when the replica was halted because its log is corrupt.
  void on_corrupt();
  // Stops the corrupt replica, and then schedules its repair.
  void retire_corrupt();
  // Returns nullopt if the group cannot be repaired, or has no other member to repair it from.
  [[nodiscard]] std::optional<Repair> repair_for(const OpenedGroup& opened);
  // Returns the ticks to wait before a halted replica is repaired: more if it halts repeatedly.
  [[nodiscard]] std::uint32_t pause_after_halt();
  // Returns pause_ticks_, and doubles it for the next time, up to a limit.
  [[nodiscard]] std::uint32_t take_pause();
  void repair(const Repair& how);
  void on_repaired();
  void reopen();
  void on_reopened(OpenedGroup opened);
  void on_still_corrupt(const OpenedGroup& opened, const Error& why);
  // Returns raft::HardState::recovery as stored for this group, or 0 if it cannot be loaded.
  [[nodiscard]] std::uint64_t recovery() const;
  // If the host is stopping, reports that this group has stopped, and returns true.
  bool finish_if_stopping();

  const GroupId id_;
  HostContext& shared_;
  const std::unique_ptr<Env> env_;
  GroupFiles files_;
  std::string corruption_;
  // Every Group that was installed here, the newest last. The older ones no longer have a log.
  std::vector<std::unique_ptr<Group>> groups_;
  std::atomic<Group*> group_ = nullptr;
  // The callback of start(), if there was no group yet.
  Task settled_;

  // The nonce of the LeaveRequests sent since a leader last contacted this replica.
  std::optional<std::uint64_t> leave_nonce_;
  std::atomic<bool> removed_ = false;

  // The group's members, as far as this node knows.
  std::vector<ReplicaId> members_;
  // See LogRepairer::Deps.
  std::uint64_t log_recovery_ = 0;
  std::optional<Repair> repair_wanted_;
  std::unique_ptr<LogRepairer> repairer_;
  // True from when the corrupt replica stops until its replacement is installed.
  bool repairing_ = false;
  bool stopping_ = false;
  bool released_ = false;
  Task stopped_;
  // The corrupt replica was stopped and will not be replaced.
  bool abandoned_ = false;
  // A repair has changed the log since corruption was last found.
  bool repaired_ = false;
  // The last repair examined the whole log.
  bool scanned_ = false;
  // Consecutive full scans of the log that found nothing to repair.
  std::uint32_t clean_scans_ = 0;
  // Consecutive I/O errors while reading the log.
  std::uint32_t read_failures_ = 0;
  // The pause before a log that could not be read is retried. Grows each time.
  std::uint32_t pause_ticks_ = LogRepairer::kReopenTicks;
  // When a replica was last installed after a repair.
  std::optional<MonotonicTime> reinstalled_at_;
  // The last index that the stopped replica had flushed (storage::LogEvidence::flushed).
  Index flushed_{};
};

}  // namespace lignum::server
