#pragma once

// The checks that a leader makes before it proposes an erasure (docs/design/0039-erasing.md). A
// committed erasure cannot be undone, so it must be one that every replica can carry out, and
// it must leave room for the erasures of other users.

#include <cstddef>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/group/data/shard_reader.h"
#include "server/group/footer_loader.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

// Owned by a data group; called on its reactor. Batches are decoded on the read pool, one at a
// time.
class EraseAdmission {
 public:
  using Decided = std::move_only_function<void(const Result<void>&)>;

  EraseAdmission(Replica& replica, Env& env, const Router& router, const ShardState& state,
                 ShardReader& reader)
      : replica_(replica), env_(env), router_(router), state_(state), reader_(reader) {}

  // Calls `decided` once, possibly after this object was destroyed. On success, the callback must
  // propose the erasure before it returns, or not at all. The error is kTooLarge if a batch could
  // not be rewritten or there are too many ranges, kTimeout at the request's deadline, kUnavailable
  // after a concurrent erasure, kOtherHistory if the last record is not the one that the client has
  // read, or that of a failed read.
  void admit(const EraseRequest& request, Decided decided, storage::FooterSet footers = {});
  // Notes that the erasure was proposed as the entry `index`.
  void proposed(const EraseRequest& request, Index index);
  // Forgets the proposals, because the replica no longer leads.
  void end() { in_flight_.clear(); }

 private:
  struct Trial;
  struct InFlight {
    Index index;
    ShardKey shard;
    std::size_t ranges = 0;
  };

  // Continues admit() with the append time of the request's last record, if that was found.
  void compare(const EraseRequest& request, std::optional<WallTime> appended, Decided decided);
  // Ends the first trial of the account.
  void start_next(const std::string& account);
  void read_next(const std::shared_ptr<Trial>& trial);
  void try_batches(const std::shared_ptr<Trial>& trial, std::vector<Entry> batches);
  [[nodiscard]] bool is_erasing(ShardKey shard) const;
  [[nodiscard]] Result<void> decide(const Trial& trial, const Shard& shard);
  // Checks the group's limit on ranges of erased offsets, and the user's share of it.
  [[nodiscard]] Result<void> check_ranges(const EraseRequest& request, const Shard& shard) const;

  Replica& replica_;
  Env& env_;
  const Router& router_;
  const ShardState& state_;
  ShardReader& reader_;
  std::vector<InFlight> in_flight_;
  // By account. Only the first trial of each is running.
  std::map<std::string, std::deque<std::shared_ptr<Trial>>> trials_;
  FooterLoader footer_loader_{replica_, env_};
  Lifetime lifetime_;
};

}  // namespace lignum::server
