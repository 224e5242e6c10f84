#pragma once

// The checks that a leader makes before it proposes an erasure (docs/design/0039-erasing.md). A
// committed erasure cannot be undone, so it must be one that every replica can carry out, and
// it must leave room for the erasures of other users.

#include <cstddef>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/group/data/read/shard_reader.h"
#include "server/group/data/read/shard_store.h"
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
  // `propose` proposes a command that frees space. The references must outlive this object.
  EraseAdmission(Replica& replica, Env& env, const Router& router, ShardStore& store,
                 ShardReader& reader, CopyableFunction<Result<LogId>(Payload)> propose)
      : replica_(replica),
        env_(env),
        router_(router),
        state_(store.state()),
        store_(store),
        reader_(reader),
        propose_(std::move(propose)) {}

  // Erases records, and replies once this replica hides them. Nothing is erased after these errors:
  //   kOffsetOutOfRange  an offset is not below the watermark
  //   kOtherHistory      the last record is not the one that the client has read
  //   kTooLarge          a batch could not be rewritten, or there are too many erased ranges
  //   kTimeout           the batches could not be checked by the request's deadline
  //   kUnavailable       other records of the shard are being erased, or the shard has moved
  // It also fails like ShardReader::read() and when_applied().
  void erase(const EraseRequest& request, Reply<Done> reply);
  // Forgets the proposals, because the replica no longer leads.
  void end() { in_flight_.clear(); }

 private:
  using Decided = MoveOnlyFunction<void(const Result<void>&)>;
  struct Trial;
  struct InFlight {
    Index index;
    ShardKey shard;
    std::size_t ranges = 0;
  };

  // The steps of erase(), once the applied state is known to be current.
  void admit(const EraseRequest& request, Reply<Done> reply);
  [[nodiscard]] Result<void> check_shard(const EraseRequest& request) const;
  // Calls `decided` once, possibly after this object was destroyed. On success, the callback must
  // propose the erasure before it returns, or not at all.
  void check_records(const EraseRequest& request, Decided decided, storage::FooterSet footers = {});
  void propose(const EraseRequest& request, Reply<Done> reply);

  // Continues check_records() with the append time of the request's last record, if that was found.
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
  ShardStore& store_;
  ShardReader& reader_;
  const CopyableFunction<Result<LogId>(Payload)> propose_;
  std::vector<InFlight> in_flight_;
  // By account. Only the first trial of each is running.
  std::map<std::string, std::deque<std::shared_ptr<Trial>>> trials_;
  Lifetime lifetime_;
};

}  // namespace lignum::server
