#pragma once

// Supports the simulator's resource exhaustion faults (sim_nemesis.h): a full disk
// (SimNemesis::disk_full) and no free file descriptors (SimNemesis::fd_exhaustion).
//
// Neither is a disk failure. The node must refuse what it cannot do and resume by itself
// afterwards. SimNode::disk_failed() detects a node that mistakes exhaustion for a failed disk.

#include <memory>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/node/state_store.h"

namespace lignum::jepsen {

// Ends all resource faults on the node.
void end_resource_faults(SimNode& node);

// The state store (the key-value store for checkpoints, LevelDB in production) of one process of a
// simulated node. Like a database on the node's disk, it cannot be opened or written while the disk
// is full.
class ResourceLimitedStore final : public storage::StateStore {
 public:
  // `pairs` holds the contents, which survive restarts. `disk` must outlive the store.
  ResourceLimitedStore(std::shared_ptr<storage::MemoryStateStore> pairs, const SimDisk& disk)
      : pairs_(std::move(pairs)), disk_(disk) {}

  Result<void> write(const std::vector<storage::StateWrite>& batch) override;
  Result<void> scan(std::string_view prefix,
                    const CopyableFunction<Result<void>(std::string_view key,
                                                        std::string_view value)>& visit) override;
  Result<void> drop(std::string_view prefix) override;

 private:
  Result<void> reserve_space();

  const std::shared_ptr<storage::MemoryStateStore> pairs_;
  const SimDisk& disk_;
  bool opened_ = false;
};

}  // namespace lignum::jepsen
