#pragma once

// Finds a data group's offloaded records, and waits for the objects that hold them. The state names
// the sublist, the sublist names the bundle, and the index in the bundle or in its sidecar names
// the batch (server/state/shard/tier_table.h).

#include <atomic>
#include <cstddef>
#include <list>
#include <memory>
#include <optional>
#include <string>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/base/tier_store.h"
#include "server/group/requests.h"
#include "server/group/tier_cache.h"
#include "server/state/shard/tier_table.h"

namespace lignum::schema {
class BundleShard;
}

namespace lignum::server {

// Returns the shard's part of a bundle or sublist, or null if it has none.
[[nodiscard]] const schema::BundleShard* shard_in(const schema::BundleRecord& record, ShardKey key);
// Returns the append time of the part's last record, if it is known.
[[nodiscard]] std::optional<WallTime> last_append_of(const schema::BundleShard& part);

// On whose behalf, and for how long, an operation waits for the store.
struct TierWait {
  std::string account{};
  // No object is awaited for longer than TierReader::kWaitMax in any case.
  MonotonicTime deadline = MonotonicTime::max();
  // Setting this flag ends the wait with kCancelled. May be null.
  std::shared_ptr<const std::atomic<bool>> abandoned{};
};

// Selects the shard's first record at or after `from` that was appended at or after `at`. That
// record must be offloaded.
struct TierTarget {
  ShardKey shard;
  Offset from;
  WallTime at = WallTime::min();
};

// Owned by a ShardStore, and used on its reactor. Each reply is called once, and within the call
// if the cache has the objects. The state may have changed by then.
//
// Whatever is wrong with the store or an object, the error is kUnavailable: any other code could
// make a reader skip records that will be back. After stop(), the error is kShuttingDown.
class TierReader {
 public:
  // Well below a client's timeout, so that it learns the reason. The download continues, and the
  // client's next attempt joins it.
  static constexpr Duration kWaitMax = 3 * kSecond;

  struct Deps {
    GroupId group;
    Env& env;
    const TierTable& table;
    // Returns null if the node has no backup location.
    CopyableFunction<TierCache*()> cache;
    // Requests a call of on_timer().
    CopyableFunction<void(MonotonicTime)> wake_by;
  };
  explicit TierReader(Deps deps);

  // Replies with the object. If a sidecar is missing or corrupt, its bundle stands in for it.
  void load(TierObjectRef object, TierWait wait, Reply<TierObjectPtr> reply);
  // The result returns an object if it is in memory, and otherwise null. Any thread may call it.
  [[nodiscard]] CopyableFunction<TierObjectPtr(const TierObjectRef&)> cache_lookup() const;
  // Starts a download if there is room for it.
  void prefetch(const TierObjectRef& object, const std::string& account) const;

  struct Bundle {
    BundleRecordPtr record;
    // The shard's part, which `record` owns.
    const schema::BundleShard* part = nullptr;
    // The append time of the record before that part, if the sublist has it.
    std::optional<WallTime> before{};
    // The object that a reader of the shard needs next, if any.
    std::optional<TierObjectRef> next{};
  };
  // Finds the bundle of a record. Loads only the sublist.
  void find_bundle(const TierTarget& target, const TierWait& wait, Reply<Bundle> reply);

  struct Position {
    Offset offset;
    // The append times of this record and of the one before, where they are known.
    std::optional<WallTime> time{};
    std::optional<WallTime> before{};
  };
  // Finds a record in the index of `source`, which is the bundle if the caller is going to read
  // that anyway, and otherwise the sidecar. If the record may be among those whose loss the
  // operator has accepted, the result is the first of them, without a time.
  void find_record(const TierTarget& target, TierObjectKind source, const TierWait& wait,
                   Reply<Position> reply);

  // Returns when to call it next, if that is sooner than in a second.
  std::optional<MonotonicTime> on_timer(MonotonicTime now);
  // Fails the waiting operations and all later ones.
  void stop();
  [[nodiscard]] std::size_t waiting() const { return waiters_.size(); }

 private:
  struct Waiter {
    TierObjectRef object;
    TierWait wait;
    Reply<TierObjectPtr> reply;
    // Null until the cache has room.
    TierCache::Ticket ticket{};
  };
  // Replies if the wait is over, and otherwise queues the waiter.
  void serve(Waiter waiter);
  void serve_all();

  Deps deps_;
  TierCache::Wake wake_;
  std::list<Waiter> waiters_;
  MonotonicTime next_poll_;
  MonotonicTime next_expiry_;
  bool stopped_ = false;
  Lifetime lifetime_;
};

// The error for offloaded records that cannot be read now.
[[nodiscard]] Refusal tier_unavailable(const std::string& reason);
// The error for the offsets [from, to), whose loss the operator has accepted. Unlike the records of
// a corrupt segment, they never return.
[[nodiscard]] Refusal accepted_loss(Offset from, Offset to);
// Recognizes that error, also if it comes from another node.
[[nodiscard]] bool is_accepted_loss(const Error& error);

}  // namespace lignum::server
