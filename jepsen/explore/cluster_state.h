#pragma once

// One state of a small Raft cluster in the bounded model checker (model_checker.h), and the events
// that are possible in it. The replicas run the production Raft core; their disks and the network
// are modeled. States are immutable: each event creates a new state, which shares the unchanged
// replicas.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/explore/model_checker.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/messages.h"
#include "raft/output.h"

namespace lignum::jepsen {

// A 128-bit hash by which the search recognizes states that it has visited.
struct StateHash {
  std::uint64_t low = 0;
  std::uint64_t high = 0;
  friend bool operator==(const StateHash&, const StateHash&) = default;
};

// One replica: its Raft state machine and its modeled disk.
struct ReplicaState {
  explicit ReplicaState(raft::Core from) : core(std::move(from)) {}
  [[nodiscard]] std::shared_ptr<ReplicaState> copy() const;

  raft::Core core;
  // The durable state: the term and vote, and the ID of each log entry on the disk.
  raft::HardState hard_state;
  std::vector<LogId> disk;
  // The log that will be on the disk after all flushes in progress.
  std::vector<Entry> accepted;
  // The flushes in progress, oldest first.
  std::deque<raft::PersistOp> flights;
  // The entries up to this index have been compared with the cluster's committed entries.
  Index checked;
  StateHash hash;
};

// One transition: a message is delivered, duplicated or dropped, or a replica completes its oldest
// flush, starts an election, receives a proposal (kAppend) or crashes.
struct Event {
  enum class Kind : std::uint8_t {
    kDeliver,
    kDuplicate,
    kDrop,
    kFlush,
    kCampaign,
    kAppend,
    kCrash,
  };
  Kind kind = Kind::kDeliver;
  // The index of the message for the first three kinds, and of the replica for the others.
  std::size_t which = 0;
  // For kCrash: number of flushes that reached the disk.
  std::size_t survive = 0;
};

class ClusterState {
 public:
  // Creates the initial state. `scope` limits the numbers of replicas, elections, appends and
  // faults.
  explicit ClusterState(const Scope& scope);

  // Returns the events that are possible now.
  [[nodiscard]] std::vector<Event> events() const;
  // Returns the state that results from `event`.
  [[nodiscard]] ClusterState after(const Event& event) const;
  [[nodiscard]] StateHash hash() const;
  [[nodiscard]] std::string describe(const Event& event) const;
  // The invariant that the last event violated, or empty.
  [[nodiscard]] const std::string& violation() const { return violation_; }
  // Returns true if all appends of the scope were proposed and more entries than that are
  // committed, counting the leaders' no-op entries.
  [[nodiscard]] bool fulfilled() const;

 private:
  struct Sent {
    StateHash hash;
    // Sender and receiver.
    std::uint32_t link = 0;
    std::shared_ptr<const raft::Message> message;
  };
  struct LeaderTerm {
    Term term;
    ReplicaId leader;
  };

  // Adds the events of one replica, except for messages to it.
  void add_events_of(std::size_t which, std::vector<Event>& events) const;
  ReplicaState& change(std::size_t which);
  void settle(std::size_t which);
  void take(ReplicaState& replica, raft::Output output);
  static void supply(ReplicaState& replica, const raft::Fetch& fetch);
  void send(const ReplicaState& from, raft::Message message);
  void flush(std::size_t which);
  void crash(std::size_t which, std::size_t survive);
  void check_promise(const ReplicaState& from, const raft::Message& message);
  void check_leader_term(const ReplicaState& replica);
  void check_commit(ReplicaState& replica);
  [[nodiscard]] bool holds(const ReplicaState& replica, const LogId& id) const;
  void broken(std::string rule);

  Scope scope_;
  std::vector<std::shared_ptr<const ReplicaState>> replicas_;
  // Ordered by link; the messages of one link in the order in which they were sent.
  std::vector<Sent> network_;
  // Numbers of elections, appends and faults that are still allowed.
  Scope left_;
  std::vector<LogId> committed_;
  std::vector<LeaderTerm> leader_terms_;
  std::string violation_;
};

}  // namespace lignum::jepsen
