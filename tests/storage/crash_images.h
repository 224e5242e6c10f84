#pragma once

// Enumerates the post-crash disk states for the crash tests of small files.

#include <cstdint>
#include <memory>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/function.h"

namespace lignum {

// Calls `check` with disks that a power failure of `disk` may leave: no unsynced writes kept, all
// kept, only data or only directory entries, and random mixtures with a torn sector.
inline void for_each_crash_image(
    const jepsen::SimDisk& disk,
    const CopyableFunction<void(std::unique_ptr<jepsen::SimDisk> after)>& check) {
  using jepsen::Survival;
  for (const Survival data : {Survival::kNone, Survival::kAll}) {
    for (const Survival names : {Survival::kNone, Survival::kAll}) {
      check(disk.crash(1, {.data = data, .names = names}));
    }
  }
  constexpr std::uint64_t kMixtures = 24;
  for (std::uint64_t seed = 1; seed <= kMixtures; ++seed) {
    check(disk.crash(seed, {.tear_last_sector = seed % 2 == 0}));
  }
}

}  // namespace lignum
