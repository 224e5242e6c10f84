#pragma once

// Enforces per-user quotas on requests: bytes written and read per second, CPU time of searches,
// and new producer ids. The request handlers call these functions; server/access/rate_limits.h
// keeps the counters. A search is a read with a query or a count.

#include <cstdint>
#include <optional>
#include <span>
#include <string>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"

namespace lignum::server {

// A write that exceeds the quota is delayed for at most this long, and refused if it would wait
// longer. Agents such as Promtail give up on a request after 10 s.
inline constexpr Duration kWriteDelayMax = 5 * kSecond;

// Returns how long the user of `caller` must wait before it may transfer `bytes` in the direction
// `flow`. Charges the bytes only if the wait is at most `wait_max`; otherwise the request must not
// be served.
[[nodiscard]] Duration admit_bytes(const ServiceContext& context, const Caller& caller,
                                   RateLimits::Flow flow, std::uint64_t bytes,
                                   Duration wait_max = Duration::zero());

// Like admit_bytes(), for a request of `bytes` that changes a consumer group. These requests have
// their own bucket: delayed appends keep theirs empty, and would starve the user's consumers.
[[nodiscard]] Duration admit_commit(const ServiceContext& context, const Caller& caller,
                                    std::uint64_t bytes);

// Applies the user's quota to an append, read or commit. Sets Call::not_before for an append that
// must wait. Returns a refusal for a read or commit that exceeds the quota, or for an append that
// would wait too long.
[[nodiscard]] std::optional<ServiceReply> enforce_rate_quota(const ServiceContext& context,
                                                             Call& call);

// Charges bytes that were not yet known when the request was admitted.
void charge_bytes(const ServiceContext& context, const Caller& caller, RateLimits::Flow flow,
                  std::uint64_t bytes);

// If `call` is an append that this node forwards, charges the bytes that compression has saved. The
// leader charges nothing for a request from a node. Fails if it finds the batch invalid.
[[nodiscard]] Result<void> charge_forwarded_append(const ServiceContext& context, const Call& call);

// Charges the records in the reply to a read.
void charge_read(const ServiceContext& context, const Caller& caller,
                 std::span<const Payload> records);

// Returns the name of the account that pays for a search or a forwarded request: Request.account if
// a node has sent it, else the caller's own.
[[nodiscard]] std::string search_account(const ServiceContext& context, const Call& call);

// Counts `cpu_time` against the --search-cpu of the user `account`, if there is one.
// Returns 0, or the time after which that user may search again.
Duration charge_search_cpu(const ServiceContext& context, const std::string& account,
                           Duration cpu_time);

// Returns the refusal of a search whose user is above its --search-cpu, of a change whose user is
// above its quota of audit events, or of a request for a producer id whose user has taken too many.
// Returns nothing if the request may proceed.
[[nodiscard]] std::optional<ServiceReply> enforce_quota(const ServiceContext& context,
                                                        const Call& call);

}  // namespace lignum::server
