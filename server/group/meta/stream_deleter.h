#pragma once

// The metadata group's part in deletions: it proposes them, undoes them, and ends their waits
// (docs/design/0063-undo.md).

#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/routing/stream_route.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/state/meta/meta_state.h"

namespace lignum::server {

struct DeleteStreamRequest {
  std::string name;
  // Unless it is 0, the stream must have this ID, and the cluster kDeleteByIdLevel.
  StreamId id{};
  // Purge the stream at once.
  bool now = false;
  MonotonicTime deadline{};
};

// Owned by the MetaGroup; called on its reactor. A follower refuses the changes, but keeps track of
// the waits, because it may lead next.
class StreamDeleter {
 public:
  // How long a wait lasts at least after a restart, if it was as long to begin with. The wall clock
  // may be wrong at first, and an operator who has restored a backup needs time to look at it.
  static constexpr Duration kWaitAfterStart = kHour;

  // The references must outlive the object.
  struct Deps {
    Env& env;
    const Router& router;
    const MetaState& state;
    // Returns why this replica cannot propose a command now, if it cannot.
    CopyableFunction<std::optional<Refusal>()> refusal;
    // Like MetaGroup::execute(), with the right to use the reserve of a full disk.
    CopyableFunction<void(Payload command, MonotonicTime deadline, Reply<Done> reply)> execute;
    // Brings the data groups in line with the metadata, and then runs the task.
    CopyableFunction<void(MonotonicTime deadline, Task done)> reconcile;
  };
  explicit StreamDeleter(Deps deps) : deps_(std::move(deps)) {}

  // Returns the wait for a deletion that is requested now, or nullopt if it cannot wait, because
  // streams.undo_window is 0 or the cluster is at feature level 1.
  [[nodiscard]] std::optional<net::PendingDeletion> new_wait() const;
  // The same for this request. Internal streams never wait, because the nodes create them again.
  [[nodiscard]] std::optional<net::PendingDeletion> wait_for(
      const DeleteStreamRequest& request) const;

  // Deletes a stream. Fails with kNotFound if there is no such stream.
  void remove(const DeleteStreamRequest& request, Reply<StreamDeleted> reply);
  // See UndoStreamRequest in net/proto/client.proto.
  void undo(const std::string& name, bool replace, MonotonicTime deadline,
            Reply<StreamUndone> reply);

  // Call this at least once a second.
  void on_tick(const Now& now, bool leads);

 private:
  struct Wait {
    // Identifies the pending deletion.
    WallTime due{};
    MonotonicTime ends{};
  };
  struct Waiter {
    MonotonicTime deadline{};
    Task done;
  };

  void report_purged(const std::vector<std::string>& names) const;
  void update_waits(const Now& now);
  void end_wait(StreamId id, Wait& wait, MonotonicTime now);
  // Runs `done` after the next round of reconciliation.
  void after_reconciling(MonotonicTime deadline, Task done);

  const Deps deps_;
  const MonotonicTime started_ = deps_.env.now().monotonic;
  // The waits that the routing table `epoch_` has.
  std::map<StreamId, Wait> waits_;
  Epoch epoch_;
  MonotonicTime next_tick_;
  // If there are any, their round has been posted.
  std::vector<Waiter> waiters_;
  Lifetime lifetime_;
};

}  // namespace lignum::server
