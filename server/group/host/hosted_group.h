#pragma once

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
#include "raft/base/types.h"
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

// The place of one group on this node. It holds everything that belongs to the group: files, ports,
// the group itself with its replica and log, and the repair of a damaged log.
//
//   open ─► seat ─► start ─► the group serves ─► its log is found damaged ─► repair ─┐
//            └─ cannot be opened ─► repair ──┐                                       │
//                                            └─────► another group takes the seat ◄──┘
//
// A damaged group is repaired from its other members (log_repairer.h). Without them it stays
// halted. Owned by the group host and kept as long as the host, because other threads may still use
// a group that was replaced. Stays on the group's lane; comments name the methods that other
// threads may call.
class HostedGroup {
 public:
  // `shared` must outlive the seat.
  HostedGroup(storage::LocalReplica replica, HostContext& shared);
  ~HostedGroup();
  HostedGroup(const HostedGroup&) = delete;
  HostedGroup& operator=(const HostedGroup&) = delete;

  // Opens the group's files. Call on the booting thread, or on any thread for a new replica. Fails
  // if the cause is not in the group itself; then the node must not start.
  [[nodiscard]] Result<OpenedGroup> open();
  // Creates the group. Call on the booting thread, or on the lane for a new replica. Fails only if
  // the meta group can neither be opened nor repaired.
  Result<void> install(OpenedGroup opened);
  // The group could not be opened, but can be repaired.
  [[nodiscard]] bool wants_repair() const { return repair_wanted_.has_value(); }

  // The methods from here to release() may be called from any thread. They post to the lane.
  //
  // Starts the repair that seat() found to be necessary.
  void start_repair();
  // See Group::start. If there is no group yet, it is started after the repair has created it.
  void start(Task settled);
  // `stopped` is called on the lane.
  void stop(Task stopped);
  void receive(net::PeerMessage message);
  void unreachable(NodeId node);
  void gone(NodeId node);
  // Asks all other nodes whether the group has removed this replica. If so, removed() becomes true
  // and HostContext::removed is called. The leader knows the answer, but may be on a node that
  // should not have the group.
  void send_leave_requests(std::span<const net::NodeRoute> nodes);
  // Closes the files, after stop(). `done` is called on the lane.
  void release(Task done);
  // The files are closed, so the group must not be used any more. Call on the lane.
  [[nodiscard]] bool released() const { return released_; }

  // All methods from here on may be called from any thread.
  [[nodiscard]] GroupId id() const { return id_; }
  // The id by which other members know this replica.
  [[nodiscard]] ReplicaId self() const { return files_.self(); }
  [[nodiscard]] Env& env() const { return *env_; }
  // The group has removed this replica. It ignores all messages from then on, so it cannot become
  // a voter again before its files are deleted.
  [[nodiscard]] bool removed() const { return removed_; }
  // Why the group could not be opened at the start. Empty if it was opened.
  [[nodiscard]] const std::string& corruption() const { return corruption_; }
  // Null until the group was opened. The group lives as long as the seat, but another one may
  // replace it here. Its own comments say what other threads may call.
  [[nodiscard]] Group* group() const { return group_; }
  // The same as group(). meta() is for the seat of the meta group, data() for all other seats.
  [[nodiscard]] MetaGroup* meta() const { return static_cast<MetaGroup*>(group()); }
  [[nodiscard]] DataGroup* data() const { return static_cast<DataGroup*>(group()); }

 private:
  struct Repair {
    std::uint32_t after_ticks = 0;
    // The log is not known to be damaged. It is only opened again.
    bool reopen_only = false;
    // See LogRepairer::Parts.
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
  // Runs `task` on the lane when the catalogue on this node contains everything committed before
  // the call. Never runs it if that cannot be confirmed.
  void when_current(Task task) const;

  void on_leave_reply(const net::LeaveReply& reply);

  // The group has other members, and logs can be repaired.
  [[nodiscard]] bool may_repair() const;
  // Remembers the group's members. Ignores an empty list.
  void note_members(std::vector<ReplicaId> members);
  // The replica was halted because its log is damaged.
  void on_corrupt();
  void retire_corrupt();
  // Returns nothing if the group cannot be repaired, or has no other member to repair it from.
  [[nodiscard]] std::optional<Repair> repair_for(const OpenedGroup& opened);
  // Returns the ticks to wait before a halted replica is repaired: more if it halts repeatedly.
  [[nodiscard]] std::uint32_t pause_after_halt();
  [[nodiscard]] std::uint32_t take_pause();
  void repair(const Repair& how);
  void on_repaired();
  void reopen();
  void on_reopened(OpenedGroup opened);
  void on_still_corrupt(const OpenedGroup& opened, const Error& why);
  [[nodiscard]] std::uint64_t recovery() const;
  // If the host is stopping, reports that this group has stopped, and returns true.
  bool finish_if_stopping();

  const GroupId id_;
  HostContext& shared_;
  const std::unique_ptr<Env> env_;
  GroupFiles files_;
  std::string corruption_;
  // All groups that were in this seat, the newest last. The older ones have no log any more.
  std::vector<std::unique_ptr<Group>> groups_;
  std::atomic<Group*> group_ = nullptr;
  // The callback of start(), if there was no group yet.
  Task settled_;

  // Of the LeaveRequests that were sent since a leader last contacted this replica.
  std::optional<std::uint64_t> leave_nonce_;
  std::atomic<bool> removed_ = false;

  // The group's members, as far as this node knows.
  std::vector<ReplicaId> members_;
  std::optional<Repair> repair_wanted_;
  std::unique_ptr<LogRepairer> repairer_;
  // From the end of the damaged replica until the next one takes the seat.
  bool repairing_ = false;
  bool stopping_ = false;
  bool released_ = false;
  Task stopped_;
  // The damaged replica was stopped and will not be replaced.
  bool abandoned_ = false;
  // A repair has changed the log since the last replica was damaged.
  bool repaired_ = false;
  // The last repair examined the whole log.
  bool scanned_ = false;
  // How often in a row an examination of the whole log found nothing to repair.
  std::uint32_t clean_scans_ = 0;
  // How often in a row the disk failed to read the log.
  std::uint32_t read_failures_ = 0;
  // The pause before a log that could not be read is tried again. Grows each time.
  std::uint32_t pause_ticks_ = LogRepairer::kReopenTicks;
  // When the last replica took the seat after a repair.
  std::optional<std::int64_t> reinstalled_us_;
  // storage::LogEvidence::flushed of the replica that was stopped.
  Index flushed_{};
};

}  // namespace lignum::server
