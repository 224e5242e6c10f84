#include "server/service/quota.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include <fmt/format.h>
#include "net/wire/search_request_detection.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/audit/audit_log.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/forward.h"
#include "storage/format/compression.h"
#include "storage/format/record_batch.h"

namespace lignum::server {

namespace {

using Flow = RateLimits::Flow;

std::uint64_t rate_of(const User& user, Flow flow) {
  // A Kafka heartbeat waits behind a delayed commit, so a very low rate would end the session.
  constexpr std::uint64_t kCommitRateMin = std::uint64_t{64} << 10;
  if (flow == Flow::kCommit)
    return user.write_rate == 0 ? 0 : std::max(user.write_rate, kCommitRateMin);
  return flow == Flow::kWrite ? user.write_rate : user.read_rate;
}

ServiceReply retry_after(Duration wait, std::string_view reason) {
  const std::int64_t wait_ms = std::chrono::ceil<std::chrono::milliseconds>(wait).count();
  ServiceReply refused =
      failure(Errc::kOverloaded, fmt::format("{}; retry in {} ms", reason, wait_ms));
  refused.response.mutable_failure()->set_retry_ms(static_cast<std::uint32_t>(wait_ms));
  return refused;
}

}  // namespace

Duration admit_bytes(const ServiceContext& context, const Caller& caller, Flow flow,
                     std::uint64_t bytes, Duration wait_max) {
  const auto users = context.metadata.users();
  const User* const user = users->empty() ? nullptr : acting_user(*users, caller);
  if (user == nullptr || rate_of(*user, flow) == 0) return Duration::zero();
  return context.rates->admit(user->name, flow, rate_of(*user, flow), bytes,
                              context.router.now().monotonic, wait_max);
}

Duration admit_commit(const ServiceContext& context, const Caller& caller, std::uint64_t bytes) {
  // Even the smallest request becomes a log entry, with a header and the name of the user.
  constexpr std::uint64_t kEntryBytes = 128;
  return admit_bytes(context, caller, Flow::kCommit, bytes + kEntryBytes);
}

std::optional<ServiceReply> enforce_rate_quota(const ServiceContext& context, Call& call) {
  if (const auto& change = call.request.consumers();
      change.has_commit() || change.has_set_offsets()) {
    const Duration wait = admit_commit(context, call.caller, change.ByteSizeLong());
    if (wait == Duration::zero()) return std::nullopt;
    return retry_after(wait, "this user's commits have exceeded its write quota on this node");
  }
  const bool writes = call.request.has_append();
  const bool reads = call.request.has_read() || call.request.bulk().has_read();
  if (call.from_kafka || (!writes && !reads)) return std::nullopt;
  // The node that received the HTTP request has admitted it as a whole.
  if (writes && call.caller.acts_for_others) return std::nullopt;
  const MonotonicTime now = context.router.now().monotonic;
  // Half of the time is left for the append itself. A forwarded append cannot carry a delay.
  const Duration wait_max =
      writes && !is_for_another_node(context, call)
          ? std::clamp((call.deadline - now) / 2, Duration::zero(), kWriteDelayMax)
          : Duration::zero();
  const Duration wait = admit_bytes(context, call.caller, writes ? Flow::kWrite : Flow::kRead,
                                    writes ? call.payload.size() : 0, wait_max);
  if (wait > Duration::zero()) call.not_before = now + wait;
  if (wait <= wait_max) return std::nullopt;
  return retry_after(wait, fmt::format("this user has exceeded its {} quota on this node",
                                       writes ? "write" : "read"));
}

void charge_bytes(const ServiceContext& context, const Caller& caller, Flow flow,
                  std::uint64_t bytes) {
  const auto users = context.metadata.users();
  const User* const user = bytes == 0 || users->empty() ? nullptr : acting_user(*users, caller);
  if (user == nullptr) return;
  context.rates->charge(user->name, flow, rate_of(*user, flow), bytes,
                        context.router.now().monotonic);
}

Result<void> charge_forwarded_append(const ServiceContext& context, const Call& call) {
  if (!call.request.has_append() || call.caller.acts_for_others) return {};
  const auto users = context.metadata.users();
  const User* const user = users->empty() ? nullptr : acting_user(*users, call.caller);
  // The leader decompresses the batch again, so only users with a quota pay for this.
  if (user == nullptr || user->write_rate == 0) return {};
  TRY_ASSIGN(header, parse_batch_header(call.payload.bytes()));
  if (header.codec() == Codec::kNone) return {};
  TRY_ASSIGN(summary, validate_batch(call.payload.bytes()));
  charge_bytes(context, call.caller, Flow::kWrite, summary.saved_bytes);
  return {};
}

void charge_read(const ServiceContext& context, const Caller& caller,
                 std::span<const Payload> records) {
  std::uint64_t bytes = 0;
  for (const Payload& buffer : records) bytes += buffer.size();
  charge_bytes(context, caller, Flow::kRead, bytes);
}

std::string search_account(const ServiceContext& context, const Call& call) {
  constexpr std::size_t kAccountBytesMax = 256;
  // Without users, nodes have no login and every client has full access.
  const bool trusted = call.caller.has_token || context.metadata.users()->empty();
  const std::string& named = call.request.account();
  if (trusted && !named.empty()) return cut_text(named, kAccountBytesMax);
  return account_name(context.router, call.caller);
}

Duration charge_search_cpu(const ServiceContext& context, const std::string& account,
                           Duration cpu_time) {
  const auto users = context.metadata.users();
  const auto user = users->find(account);
  if (user == users->end()) return Duration::zero();
  const std::uint64_t rate = user->second.search_cpu * RateLimits::kCpuUsPerPercent;
  const MonotonicTime now = context.router.now().monotonic;
  context.rates->charge(account, Flow::kSearchCpu, rate,
                        static_cast<std::uint64_t>(to_micros(cpu_time)), now);
  return context.rates->admit(account, Flow::kSearchCpu, rate, 0, now);
}

std::optional<ServiceReply> enforce_quota(const ServiceContext& context, const Call& call) {
  // A cluster has only 2^34 producer ids for its lifetime.
  constexpr std::uint64_t kProducerIdsPerSecond = 1000;
  if (call.audit) {
    const Duration wait = context.audit->quota_delay(*call.audit);
    // With a short pause, clients would retry silently, and each change would just take seconds.
    if (wait > Duration::zero()) return retry_after(wait + kMinute, AuditLog::kQuotaExceeded);
  }
  if (net::is_search(call.request)) {
    const Duration wait =
        charge_search_cpu(context, search_account(context, call), Duration::zero());
    if (wait == Duration::zero()) return std::nullopt;
    return retry_after(wait, "this user has used up its --search-cpu on this node");
  }
  if (!call.request.has_init_producer()) return std::nullopt;
  const auto users = context.metadata.users();
  const User* const user = acting_user(*users, call.caller);
  if (user == nullptr) return std::nullopt;
  const Duration wait = context.rates->admit(user->name, Flow::kProducerIds, kProducerIdsPerSecond,
                                             1, context.router.now().monotonic);
  if (wait == Duration::zero()) return std::nullopt;
  return retry_after(
      wait, fmt::format("a user may start at most {} producers per second", kProducerIdsPerSecond));
}

}  // namespace lignum::server
