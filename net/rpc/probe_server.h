#pragma once

// A small HTTP server for the probes and metrics of a client program. It has no TLS and no logins.

#include <memory>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/function.h"

namespace lignum::net {

struct ProbeResponse {
  unsigned status = 0;
  std::string text;
};
// Returns the response for a path such as "/metrics". Called on the server's thread.
using ProbeHandler = CopyableFunction<ProbeResponse(std::string_view path)>;

// Listens on `address`, which is IP:PORT, or :PORT for all addresses. A thread serves the requests
// until the returned handle is destroyed. Fails with kInvalidArgument or kIo.
[[nodiscard]] Result<std::shared_ptr<void>> serve_probes(std::string_view address,
                                                         ProbeHandler handler);

}  // namespace lignum::net
