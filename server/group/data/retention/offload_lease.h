#pragma once

// A data group's permission to offload records (invariant E14, docs/design/0057-tiering.md).

#include <optional>
#include <string>

#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/node_resources.h"
#include "server/state/shard/tier_table.h"

namespace lignum::server {

// A publication shows only that the store had the records at that time. Since then, the bucket may
// have been emptied, replaced, or given a rule that expires objects. The disks hold the last safe
// copy then, so a leader offloads only within kTerm of a successful TierStore::check().
//
// The store is checked only while someone asks for the lease, so an idle group sends no requests.
//
// Owned by a DataGroup; called on its reactor.
class OffloadLease {
 public:
  // Counts from the beginning of a check.
  static constexpr Duration kTerm = 20 * kSecond;
  // The pause after a failed check.
  static constexpr Duration kRetry = 2 * kSecond;
  // A shorter failure of the store is no reason to alarm an operator.
  static constexpr Duration kPatience = 30 * kSecond;

  // The references must outlive the lease.
  OffloadLease(GroupId group, Env& env, const NodeResources& resources, const TierTable& tier)
      : group_(group), env_(env), resources_(resources), tier_(tier) {}

  // Returns true if records may be offloaded now, and starts a check if one is due. A caller that
  // gets false should ask again within kTerm.
  bool acquire();

 private:
  void check(SublistPtr sublist, MonotonicTime now);

  const GroupId group_;
  Env& env_;
  const NodeResources& resources_;
  const TierTable& tier_;
  MonotonicTime held_until_;
  // Infinite while a check is running.
  MonotonicTime next_check_;
  // The last call of acquire(), and the first of those that have failed in a row.
  MonotonicTime asked_at_;
  std::optional<MonotonicTime> failing_since_;
  // Why the last check has failed; empty after a success.
  std::string error_;
  Lifetime lifetime_;
};

}  // namespace lignum::server
