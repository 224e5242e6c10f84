#pragma once

// The appends that wait for their turn in a data group (docs/design/0023-back-pressure.md).

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/requests.h"

namespace lignum::server {

// Every append is in one of three sets, and leaves through pop(), sweep() or clear():
//
//     push() --> delayed --due--> ready --pop()-->
//        |                        ^  |  ^
//        +------------------------+  v  | release()
//                                    held
//
// Accounts (the users or clients that are charged) share the ready appends by bytes, with
// start-time fair queueing (Goyal, Vin and Cheng, 1996). The appends of one account to one shard
// keep their order. The queue has no limit of its own, because every batch holds a reservation in
// the node's bounded memory pool.
//
// Owned by an Appender; called on its reactor. It never calls a reply, because a reply may append
// again.
class AppendQueue {
 public:
  // How often the queue is scanned for appends whose deadline has passed or whose client is gone.
  static constexpr Duration kSweep = 50 * kMillisecond;

  struct Append {
    AppendRequest request;
    Reply<AppendOutcome> reply;
  };

  // Adds an append. If it has a time AppendRequest::not_before, it is delayed until then.
  void push(Append append, MonotonicTime now);
  // Makes the delayed appends ready that are due.
  void release_delayed(MonotonicTime now);

  // Returns the next ready append, or null. The pointer is valid until the queue changes.
  [[nodiscard]] const AppendRequest* front() const {
    return ready_.empty() ? nullptr : &ready_.begin()->second.request;
  }
  // Removes front(), which must exist.
  [[nodiscard]] Append pop();
  // Sets front() aside, so that it does not block other shards while its own cannot take it. The
  // caller must do the same with later appends while the queue holds() that shard.
  void hold_front();
  [[nodiscard]] bool holds(ShardKey shard) const { return held_.contains(shard); }
  // Returns held appends to their former places, except those of the shards that `waits` selects.
  void release(const CopyableFunction<bool(ShardKey)>& waits);

  // Removes the ready and held appends that are late or abandoned, at most once per kSweep.
  [[nodiscard]] std::vector<Append> sweep(MonotonicTime now);
  // Removes all appends.
  [[nodiscard]] std::vector<Append> clear();
  // Returns when to call sweep() or release_delayed() next, or nullopt if the queue is empty.
  [[nodiscard]] std::optional<MonotonicTime> next_timer() const;

  [[nodiscard]] bool empty() const { return ready_.empty() && held_.empty() && delayed_.empty(); }
  // The number of ready and held appends.
  [[nodiscard]] std::size_t size() const;
  // The size of all batches, including the delayed ones.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }

 private:
  // Ordered by virtual time, then by arrival. Virtual time is the byte counter of fair queueing:
  // each append advances its account's virtual time according to its size.
  using Queue = std::map<std::pair<std::uint64_t, std::uint64_t>, Append>;

  // Inserts the append into ready_ at its account's virtual time.
  void make_ready(Append append);

  Queue ready_;
  // These appends keep their virtual times. No queue in the map is empty.
  std::map<ShardKey, Queue> held_;
  std::multimap<MonotonicTime, Append> delayed_;
  // The virtual time of the last served append, and the earliest next virtual time of each account
  // that is ahead of it.
  std::uint64_t virtual_time_ = 0;
  std::map<std::string, std::uint64_t> next_turns_;
  std::uint64_t arrivals_ = 0;
  std::size_t bytes_ = 0;
  MonotonicTime sweep_at_;
};

}  // namespace lignum::server
