#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <set>

#include "net/peer/repair_messages.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "server/base/ports.h"
#include "server/base/waiters.h"
#include "storage/log/log.h"

namespace lignum::server {

// Sends entries of a sound replica's log to a member with a damaged one
// (net/peer/repair_messages.h, rules I).
//
// Any replica sends entries. If the damaged member does not know how far its own log reached, only
// a leader replies, after a majority has confirmed its leadership since the request. Its log
// contains everything that was committed, or can still be committed, with the help of the lost
// entries (docs/design/0007-repair-of-damaged-ranges.md).
//
// One piece is read for each member at a time. Part of a replica; called from its lane.
class RepairAnswers {
 public:
  struct Parts {
    GroupId group;
    GroupIncarnation incarnation;
    Ports& ports;
    storage::Log& log;
    const raft::Core& core;
    std::size_t piece_bytes = net::kRepairPieceBytes;
    // See Replica::confirm_read.
    std::function<void(ReadWaiters::Callback)> confirm;
    // This log cannot be read either.
    std::function<void(const Error&)> damaged;
  };
  explicit RepairAnswers(Parts parts);
  ~RepairAnswers();
  RepairAnswers(const RepairAnswers&) = delete;
  RepairAnswers& operator=(const RepairAnswers&) = delete;

  void on_request(const net::RepairRequest& request);

 private:
  void answer(const net::RepairRequest& request, net::RepairReply reply);
  void answer_end(net::RepairReply reply);
  // Runs `fill` on the pool, then sends `reply`.
  void read(net::RepairReply reply, std::move_only_function<Result<void>(net::RepairReply&)> fill);
  void send(net::RepairReply reply);

  const Parts parts_;
  std::set<ReplicaId> busy_;
  std::shared_ptr<bool> alive_;
};

}  // namespace lignum::server
