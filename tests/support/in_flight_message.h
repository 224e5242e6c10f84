#pragma once

// The messages in flight in a RaftCluster: Raft messages, flush completions and forwarded
// proposals.

#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "raft/base/types.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/output.h"

namespace lignum::world {

// Notifies a replica that its own disk completed a write (asynchronous storage).
struct Persisted {
  raft::WriteToken token;
};

// A membership change. If `changes` is empty, it leaves the joint configuration.
struct Change {
  std::vector<raft::MemberChange> changes;
  raft::LeaveJoint leave = raft::LeaveJoint::kAutomatic;
};

// A proposal that a follower forwards to its leader.
struct Proposal {
  std::variant<std::string, Change> what;
};

struct InFlightMessage {
  ReplicaId from;
  ReplicaId to;
  std::variant<raft::Message, Persisted, Proposal> body;
  // Set if the message is a snapshot that the sender's core requested.
  std::optional<raft::SendSnapshot> request;

  // Returns the Raft message, or null for the other kinds, which are never dropped.
  [[nodiscard]] const raft::Message* message() const { return std::get_if<raft::Message>(&body); }
};

}  // namespace lignum::world
