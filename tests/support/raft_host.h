#pragma once

// Hosts one Raft core with an in-memory log. It processes the core's output (raft/output.h) in the
// required order, and the owner decides when each step runs.
//
//     inputs on core() -> pump() -> ready: messages, writes -> flush(), apply() -> persisted()
//
// Owned by a RaftCluster or by a test; not thread-safe.

#include <cstddef>
#include <deque>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/options.h"
#include "raft/output.h"
#include "tests/support/in_flight_message.h"
#include "tests/support/replica_log.h"

namespace lignum::world {

enum class Storage : std::uint8_t { kSynchronous, kAsynchronous };
// When the core's output is taken: after every input (kEager), or only in take_ready() (kLazy).
enum class OutputPolicy : std::uint8_t { kEager, kLazy };

struct HostSettings {
  ReplicaId self;
  raft::Options options;
  Storage storage = Storage::kSynchronous;
  OutputPolicy taking = OutputPolicy::kEager;
};

// The core's output since the previous take_ready().
struct Ready {
  std::vector<InFlightMessage> in_flight_messages;
  std::vector<raft::PersistOp> writes;
};

class RaftHost {
 public:
  using Notes = CopyableFunction<void(std::string)>;

  // Starts a core on `disk`, with entries up to `commit` already applied.
  RaftHost(const HostSettings& settings, ReplicaLog disk, Index commit, Notes notes);

  [[nodiscard]] raft::Core& core() { return core_; }
  [[nodiscard]] const raft::Core& core() const { return core_; }
  [[nodiscard]] const ReplicaId& self() const { return settings_.self; }
  [[nodiscard]] const HostSettings& settings() const { return settings_; }
  // log() is the log as the core sees it; disk() is the part that survives a crash.
  [[nodiscard]] const ReplicaLog& log() const { return log_; }
  [[nodiscard]] const ReplicaLog& disk() const { return disk_; }
  [[nodiscard]] Index applied() const { return applied_; }

  // Takes all output from the core and serves its fetch requests.
  void pump();
  // Must be called after each input. Calls pump() under OutputPolicy::kEager.
  void after_input();

  [[nodiscard]] bool has_ready() const;
  // Returns true if the commit index advanced since the last Ready.
  [[nodiscard]] bool commit_advanced() const { return core_.commit() > ready_commit_; }
  [[nodiscard]] Ready take_ready();
  // Adds a message to the next Ready.
  void add_in_flight(InFlightMessage in_flight) {
    ready_.in_flight_messages.push_back(std::move(in_flight));
  }
  // Makes the write durable.
  void flush(const raft::PersistOp& op) { disk_.perform(op); }
  // Notifies the core that a write is durable.
  void persisted(const raft::WriteToken& token);
  // Returns the highest index that is both committed and locally durable.
  [[nodiscard]] Index applicable() const;
  // Has no effect at or below applied().
  void apply_to(Index index);
  // Drops entries up to `index`, which must be applied.
  void compact(Index index);
  // Returns a snapshot of the state at applied().
  [[nodiscard]] raft::Snapshot snapshot() const;

  // Asynchronous storage: queued groups of writes and indexes to apply, oldest first.
  std::deque<std::vector<raft::PersistOp>> append_queue;
  std::deque<Index> apply_queue;

 private:
  // Applies the write to log() and queues it for flushing.
  void accept(raft::PersistOp op);
  void answer(const raft::Fetch& fetch);
  void add_snapshot(const raft::SendSnapshot& request);
  void note_role(const raft::RoleChange& change);

  HostSettings settings_;
  ReplicaLog disk_;
  ReplicaLog log_;
  Index applied_;
  // Highest commit index that a Ready covered.
  Index ready_commit_;
  raft::Core core_;
  Ready ready_;
  Notes notes_;
};

}  // namespace lignum::world
