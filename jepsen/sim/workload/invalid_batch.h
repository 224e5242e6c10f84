#pragma once

// Record batches that the server must always refuse.

#include <cstddef>
#include <vector>

#include "raft/base/random.h"

namespace lignum::jepsen {

// Returns a record batch with one error. Its checksum is right, unless that is the error.
[[nodiscard]] std::vector<std::byte> invalid_batch(Random& random);

}  // namespace lignum::jepsen
