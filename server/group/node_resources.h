#pragma once

// What the data groups of a node share with each other, and with the services that report on them.

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "raft/base/function.h"
#include "server/group/compaction_queue.h"
#include "server/group/trim_cause.h"

namespace lignum::server {

class TierCache;

// A deletion that a node has decided by itself, in the fields of its audit event.
struct AutomaticDeletion {
  std::string action;
  std::string name;
  std::string detail;
};

// Owned by the group host; must outlive the groups and the connections. `tier_cache` and `audit`
// are set after the groups are opened and before they start, so a group must not copy them. From
// then on every member may be used from any thread.
struct NodeResources {
  // Null if the node has no backup location.
  std::shared_ptr<TierCache> tier_cache;
  // Records a deletion in the audit log, best effort.
  CopyableFunction<void(const AutomaticDeletion&)> audit = [](const AutomaticDeletion& /*event*/) {
  };
  CompactionQueue compactions;
  // Totals since the process started, for the metrics. The groups share them, so that they do not
  // decrease when a replica moves to another node.
  std::atomic<std::uint64_t> appended_records = 0;
  std::atomic<std::uint64_t> appended_bytes = 0;
  TrimCounters trimmed;
};

}  // namespace lignum::server
