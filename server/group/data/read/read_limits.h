#pragma once

// The limits for the reply to a read or a search of a shard.

#include <algorithm>
#include <cstddef>

#include "raft/base/buggify.h"
#include "raft/base/error.h"

namespace lignum::server {

// Limit for the bytes of the batches in one reply.
inline constexpr std::size_t kReadBytesMax = std::size_t{4} << 20;
// Limit for the batches in one reply. Each takes 30 to 50 bytes of the message's header, which is
// limited (net::MessageLimits::header_bytes_max).
inline constexpr std::size_t kReadBatchesMax = 4096;

// Returns the size limit that applies to a request for `bytes`.
[[nodiscard]] inline std::size_t limit_read_bytes(std::size_t bytes) {
  if (buggify(Buggify::kServerShortRead)) return 1;
  return std::clamp<std::size_t>(bytes, 1, kReadBytesMax);
}

[[nodiscard]] inline Error no_memory_for_read() {
  return {Errc::kOverloaded,
          "the reply exceeds your share of this node's memory pool; retry later, or raise "
          "limits.memory"};
}

}  // namespace lignum::server
