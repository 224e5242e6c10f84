#pragma once

// A deterministic, single-threaded cluster of Raft cores. Each disk loses unflushed writes in a
// crash, and the network drops, duplicates and reorders messages.
//
// Invariants are checked against the disks, never against the state of a core: each vote or
// acknowledgment against its sender's disk when it is sent, and each commit against the disks of a
// majority. A violation is a gtest failure and stops the run.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/options.h"
#include "raft/output.h"

namespace lignum::raft::testing {

[[nodiscard]] ReplicaId replica(std::uint32_t node, std::uint64_t incarnation = 1);

// The contents of one replica's disk.
struct ModelDisk {
  HardState hard_state;
  // Covers all entries up to its ID.
  Snapshot snapshot_file;
  // The entries after the snapshot.
  std::vector<Entry> entries;

  void take(const PersistOp& op);
  void compact(Index to, const Membership& membership);
  [[nodiscard]] LogId last() const;
  [[nodiscard]] bool holds(LogId id) const;
  [[nodiscard]] const Entry* at(Index index) const;
};

class ModelCluster {
 public:
  ModelCluster(std::uint64_t seed, std::vector<ReplicaId> voters, Options options);

  enum class Scope : std::uint8_t { kAllEvents, kFixedMembers };
  // Performs one random event.
  void act(Scope scope = Scope::kAllEvents);
  // From now on, delivers only messages for which `link(from, to)` is true. Drops the messages in
  // flight.
  void connect(CopyableFunction<bool(const ReplicaId& from, const ReplicaId& to)> link);
  // Ticks every replica once, then runs `rounds` rounds of deliveries and flushes.
  void pass_tick(int rounds);
  // Restores the network and runs until a leader has committed an entry of its term and every
  // member has it. Returns false if that takes more than `ticks`.
  bool heal(int ticks);

  // Runs `rounds` rounds of deliveries and flushes without losing messages.
  void settle(int rounds);
  void propose();
  void propose_on(const ReplicaId& at);
  void crash(const ReplicaId& at);
  // Crashes the replica and restarts it with `delay` as Options::priority_delay_ticks.
  void restart_with_delay(const ReplicaId& at, Ticks delay);
  [[nodiscard]] Core& core(const ReplicaId& at);
  [[nodiscard]] std::optional<ReplicaId> leader();
  [[nodiscard]] std::size_t committed() const { return canon_.size(); }
  [[nodiscard]] std::size_t memberships() const { return memberships_; }
  [[nodiscard]] std::size_t snapshots() const { return snapshots_; }
  [[nodiscard]] std::size_t reads() const { return reads_done_; }
  [[nodiscard]] std::size_t leaderships() const { return leaders_.size(); }
  // Returns one line per replica, for failure messages.
  [[nodiscard]] std::string describe() const;
  // Returns a hash of all events, for comparing two runs.
  [[nodiscard]] std::uint64_t trace() const { return trace_; }

 private:
  struct Node {
    ReplicaId id;
    ModelDisk disk;
    // The disk as it will be once all submitted writes complete.
    ModelDisk staged;
    std::deque<PersistOp> flights;
    std::unique_ptr<Core> core;
    Index checked;
    std::uint64_t boots = 0;
    Ticks priority_delay = 0;
    // The outcome of a snapshot transfer that has not been reported to the core yet. `asked` holds
    // the latest request for each follower.
    struct SnapshotEnd {
      SendSnapshot request;
      std::optional<LogId> sent;
    };
    std::vector<SnapshotEnd> snapshot_ends;
    std::map<ReplicaId, SendSnapshot> asked;
    // Pending reads, each with the cluster-wide commit index at its start.
    std::map<std::uint64_t, Index> reads;
  };

  void boot(Node& node);
  void drain(Node& node);
  void act_rarely(std::uint64_t draw, Scope scope);
  void serve(Node& node, const Fetch& fetch);
  void send_snapshot(Node& node, const SendSnapshot& request);
  // Reports the outcome of a randomly chosen pending transfer to the core.
  void end_snapshot(Node& node);
  void end_read(Node& node, const ReadState& read);
  void send(Node& from, Message message);
  void deliver(std::size_t which);
  void complete(Node& node);
  void change_membership();
  void compact(Node& node);
  void begin_read(Node& node);
  void check_promise(const Node& from, const Message& message);
  void check_commit(Node& node);
  void note(std::uint64_t what);
  Node& any();

  Random random_;
  Options options_;
  Membership first_;
  std::map<ReplicaId, Node> nodes_;
  std::deque<Message> network_;
  CopyableFunction<bool(const ReplicaId& from, const ReplicaId& to)> link_;
  // The committed log: element i is the ID of entry i + 1.
  std::vector<LogId> canon_;
  std::map<Term, ReplicaId> leaders_;
  std::uint64_t next_payload_ = 1;
  std::size_t memberships_ = 0;
  std::size_t snapshots_ = 0;
  std::size_t reads_done_ = 0;
  std::uint32_t next_node_ = 0;
  std::uint64_t trace_ = 0xCBF29CE484222325ULL;
};

}  // namespace lignum::raft::testing
