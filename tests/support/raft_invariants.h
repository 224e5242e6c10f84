#pragma once

// Checks the safety invariants of a whole cluster from the outside (Raft thesis, figure 3.2):
//
//   durability           a vote, a vote request or an ack is sent only once it is on disk
//   commitment           a leader commits only entries that are on the disks of a majority
//   election safety      at most one leader per term
//   state machine safety the entry at a committed index never changes
//   match                a leader's match index never exceeds what the follower has on disk
//
// Driven by a RaftCluster; not thread-safe.

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "tests/support/raft_host.h"
#include "tests/support/replica_log.h"

namespace lignum::world {

// The state of a core before an input.
struct PreviousCoreState {
  explicit PreviousCoreState(const raft::Core& core)
      : role(core.role()), term(core.term()), commit(core.commit()) {}
  raft::Role role;
  Term term;
  Index commit;
};

class RaftInvariants {
 public:
  using Disks = std::map<ReplicaId, const ReplicaLog*>;

  // Called when `host` sends `message`.
  void on_leaving(const RaftHost& host, const raft::Message& message);
  // Called after `host` processed an input. `disks` covers all members, including those that are
  // down.
  void on_input(const RaftHost& host, const PreviousCoreState& before, const Disks& disks);
  // Checks election safety and state machine safety for `host`.
  void on_host(const RaftHost& host);

  // Returns the violations found since the last call.
  [[nodiscard]] std::vector<std::string> take_violations() {
    return std::exchange(violations_, {});
  }

 private:
  void fail(const RaftHost& host, const std::string& what);

  std::map<Term, ReplicaId> leaders_;
  std::map<Index, Entry> committed_;
  std::vector<std::string> violations_;
};

}  // namespace lignum::world
