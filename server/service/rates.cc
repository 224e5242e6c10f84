#include "server/service/rates.h"

#include <cstdint>
#include <optional>
#include <span>

#include <fmt/format.h>
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"

namespace lignum::server {

namespace {

using Flow = RateLimits::Flow;

std::uint64_t rate_of(const User& user, Flow flow) {
  return flow == Flow::kWrite ? user.write_rate : user.read_rate;
}

}  // namespace

std::int64_t admit_bytes(const ServiceContext& context, const Caller& caller, Flow flow,
                         std::uint64_t bytes) {
  const auto users = context.router.users();
  const User* const user = users->empty() ? nullptr : acting_user(*users, caller);
  if (user == nullptr || rate_of(*user, flow) == 0) return 0;
  return context.rates->admit(user->name, flow, rate_of(*user, flow), bytes,
                              context.router.now().monotonic_us);
}

std::optional<Answer> refuse_by_rate(const ServiceContext& context, const Call& call) {
  const bool writes = call.request.has_append();
  const bool reads = call.request.has_read() || call.request.bulk().has_read();
  if (call.from_kafka || (!writes && !reads)) return std::nullopt;
  // The node that received the HTTP request has admitted it as a whole.
  if (writes && call.caller.acts_for_others) return std::nullopt;
  const std::int64_t wait_us = admit_bytes(
      context, call.caller, writes ? Flow::kWrite : Flow::kRead, writes ? call.payload.size() : 0);
  if (wait_us == 0) return std::nullopt;
  constexpr std::int64_t kMillisecond = 1000;
  const std::int64_t wait_ms = (wait_us + kMillisecond - 1) / kMillisecond;
  Answer refused = failure(
      Error(Errc::kOverloaded,
            fmt::format("this user may not {} more than its rate on this node; retry in {} ms",
                        writes ? "write" : "read", wait_ms)));
  refused.response.mutable_failure()->set_retry_ms(static_cast<std::uint32_t>(wait_ms));
  return refused;
}

void charge_bytes(const ServiceContext& context, const Caller& caller, Flow flow,
                  std::uint64_t bytes) {
  const auto users = context.router.users();
  const User* const user = bytes == 0 || users->empty() ? nullptr : acting_user(*users, caller);
  if (user == nullptr) return;
  context.rates->charge(user->name, flow, rate_of(*user, flow), bytes,
                        context.router.now().monotonic_us);
}

void charge_read(const ServiceContext& context, const Caller& caller,
                 std::span<const Payload> records) {
  std::uint64_t bytes = 0;
  for (const Payload& piece : records) bytes += piece.size();
  charge_bytes(context, caller, Flow::kRead, bytes);
}

}  // namespace lignum::server
