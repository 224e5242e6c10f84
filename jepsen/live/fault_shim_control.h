#pragma once

// The shared memory through which the `jepsen live` harness controls the fault shim
// (fault_shim.cc). The shim is a library that is preloaded into logd and intercepts its clock,
// write and sync calls.

#include <atomic>
#include <cstdint>

namespace lignum::jepsen::live {

// The faults that liblignum_faults.so injects into one logd. The harness and the library both map
// the file named by LIGNUM_FAULTS. All zeros means no faults.
struct FaultShimControl {
  // Added to the time of day.
  std::atomic<std::int64_t> clock_offset_ns;
  // How much longer each fsync and fdatasync takes.
  std::atomic<std::int32_t> sync_delay_ms;
  // The errno with which each write to a file, fsync and fdatasync fails.
  std::atomic<std::int32_t> write_error;
  // If not 0, fsync and fdatasync report success and do nothing.
  std::atomic<std::int32_t> sync_lies;
  // Set to 1 by the library. It stays 0 if logd is static, because that ignores LD_PRELOAD.
  std::atomic<std::int32_t> loaded;
};
static_assert(std::atomic<std::int64_t>::is_always_lock_free);

inline constexpr const char* kFaultShimVariable = "LIGNUM_FAULTS";

}  // namespace lignum::jepsen::live
