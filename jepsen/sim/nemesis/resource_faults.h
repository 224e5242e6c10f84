#pragma once

// Simulates shortages of a node: a full disk (Faults::disk_full) and missing file descriptors
// (Faults::fd_exhaustion).
//
// A shortage is not a failure of the disk. The node refuses what it cannot do, and continues by
// itself after the shortage. SimNode::disk_failed() detects a node that takes a shortage for a
// failed disk.

#include <functional>
#include <memory>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "raft/base/error.h"
#include "storage/node/state_store.h"

namespace lignum::jepsen {

// Ends all shortages of the node.
void end_resource_faults(SimNode& node);

// The state store of one life of a node. Like a database on the node's disk, it cannot be opened or
// written while the disk is full.
class ResourceLimitedStore final : public storage::StateStore {
 public:
  // `disk` must outlive the store.
  ResourceLimitedStore(std::shared_ptr<storage::MemoryStateStore> pairs, const SimDisk& disk)
      : pairs_(std::move(pairs)), disk_(disk) {}

  Result<void> write(const std::vector<storage::StateWrite>& batch) override;
  Result<void> scan(std::string_view prefix,
                    const std::function<Result<void>(std::string_view key, std::string_view value)>&
                        visit) override;
  Result<void> drop(std::string_view prefix) override;

 private:
  Result<void> reserve_space();

  const std::shared_ptr<storage::MemoryStateStore> pairs_;
  const SimDisk& disk_;
  bool opened_ = false;
};

}  // namespace lignum::jepsen
