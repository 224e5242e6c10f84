#pragma once

// Holds users to the rates that their administrator has set (server/access/rate_limits.h).

#include <cstdint>
#include <optional>
#include <span>

#include "raft/base/payload.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"

namespace lignum::server {

// Counts `bytes` for the user of `caller`. Returns 0, or the µs after which the user may continue;
// then nothing was counted, and the request must be refused.
[[nodiscard]] std::int64_t admit_bytes(const ServiceContext& context, const Caller& caller,
                                       RateLimits::Flow flow, std::uint64_t bytes);

// Returns the refusal of an append or read whose user is above the rate.
[[nodiscard]] std::optional<Answer> refuse_by_rate(const ServiceContext& context, const Call& call);

// Counts `bytes` of a request that was admitted before their number was known.
void charge_bytes(const ServiceContext& context, const Caller& caller, RateLimits::Flow flow,
                  std::uint64_t bytes);

// Counts the records in the reply to a read.
void charge_read(const ServiceContext& context, const Caller& caller,
                 std::span<const Payload> records);

}  // namespace lignum::server
