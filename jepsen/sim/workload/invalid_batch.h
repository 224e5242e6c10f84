#pragma once

// Generates malformed record batches. Simulated clients (client_workload.h) send them to check that
// the server always refuses them.

#include <cstddef>
#include <vector>

#include "raft/base/random.h"

namespace lignum::jepsen {

// Returns a record batch with one error. Its checksum is right, unless that is the error.
[[nodiscard]] std::vector<std::byte> invalid_batch(Random& random);

}  // namespace lignum::jepsen
