#include "jepsen/sim/nemesis/resource_faults.h"

#include <cstdint>
#include <string_view>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/sim_nemesis.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/node/state_store.h"

namespace lignum::jepsen {

namespace {

// The space that a database needs to open or write.
constexpr std::uint64_t kStoreBytes = std::uint64_t{64} << 10;

}  // namespace

// Leaves little or no free space.
void SimNemesis::disk_full(SimNode& node) {
  ++world_.faults["disk full"];
  node.disk().set_capacity(node.disk().used_bytes() + random_.below(std::uint64_t{256} << 10));
  world_.queue.after(draw_span(),
                     [&node] { node.disk().set_capacity(SimDiskOptions{}.capacity_bytes); });
}

// Leaves few or no free descriptors.
void SimNemesis::fd_exhaustion(SimNode& node) {
  ++world_.faults["descriptors run out"];
  node.disk().set_files_max(random_.below(node.disk().open_files() + 3));
  world_.queue.after(draw_span(),
                     [&node] { node.disk().set_files_max(SimDiskOptions{}.files_max); });
}

Result<void> ResourceLimitedStore::reserve_space() {
  if (disk_.free_bytes() < kStoreBytes) return fail(Errc::kNoSpace, "no space for the state store");
  opened_ = true;
  return {};
}

Result<void> ResourceLimitedStore::write(const std::vector<storage::StateWrite>& batch) {
  TRY(reserve_space());
  return pairs_->write(batch);
}

Result<void> ResourceLimitedStore::scan(
    std::string_view prefix,
    const CopyableFunction<Result<void>(std::string_view key, std::string_view value)>& visit) {
  if (!opened_) TRY(reserve_space());
  return pairs_->scan(prefix, visit);
}

Result<void> ResourceLimitedStore::drop(std::string_view prefix) {
  TRY(reserve_space());
  return pairs_->drop(prefix);
}

void end_resource_faults(SimNode& node) {
  node.disk().set_capacity(SimDiskOptions{}.capacity_bytes);
  node.disk().set_files_max(SimDiskOptions{}.files_max);
}

}  // namespace lignum::jepsen
