#include "server/service/node_handlers.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/peer/fitness_report.h"
#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/wire/login_slots.h"
#include "net/wire/resource_budget.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/output.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/base/env.h"
#include "server/group/compaction_queue.h"
#include "server/group/data/data_group.h"
#include "server/group/disk_limit.h"
#include "server/group/host/hosted_group.h"
#include "server/group/meta/meta_group.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/group/tier_cache.h"
#include "server/group/tier_usage.h"
#include "server/group/trim_cause.h"
#include "server/replica/node_fitness.h"
#include "server/replica/replica.h"
#include "server/service/authorization.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "storage/log/log_accounting.h"
#include "storage/log/space_ledger.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::server {

namespace {

const char* role_name(raft::Role role) {
  switch (role) {
    case raft::Role::kFollower:
      return "follower";
    case raft::Role::kPreCandidate:
      return "pre-candidate";
    case raft::Role::kCandidate:
      return "candidate";
    case raft::Role::kLeader:
      return "leader";
  }
  return "unknown";
}

// Total size limit for the corruption and error messages of all groups. A reply's header holds 256
// KiB, and 1,024 groups take about 160 KiB without them.
constexpr std::size_t kCorruptionBytesMax = std::size_t{80} << 10;
// Maximum length of the data directory's path in a reply.
constexpr std::size_t kPathBytesMax = 4096;

// A node without the setting attempts neither downloads nor backups, so no failure would show it.
void check_backup_url(wire::StatReply& reply) {
  if (reply.has_backup() || std::ranges::none_of(reply.groups(), &wire::GroupStatus::has_tier))
    return;
  const bool offloaded = std::ranges::any_of(reply.groups(), [](const wire::GroupStatus& group) {
    return group.tier().offloaded_records() > 0;
  });
  wire::NodeProblem& problem = *reply.add_problems();
  problem.set_code(offloaded ? "tier_unreadable" : "backup_failing");
  problem.set_text(
      "it has tiered streams, but backup.url is not set, so it can neither offload records nor "
      "read offloaded ones");
}

// The reply under construction. Each group writes its own message.
struct Stat {
  ServiceReply result;
  std::atomic<std::size_t> open{0};
  std::atomic<bool> disk_full{false};
  std::atomic<std::size_t> groups_behind{0};
  std::atomic<std::uint64_t> segment_memory_bytes{0};
  std::atomic<std::uint64_t> producer_memory_bytes{0};
  // Per group.
  std::size_t corruption_bytes_max = 0;
  Respond respond;
  // One element for each of the reply's groups, which write them from their own reactors.
  std::vector<storage::SpaceAccounts> accounts;
  std::uint64_t reserved_bytes = 0;

  void one_done() {
    if (open.fetch_sub(1) != 1) return;
    wire::StatReply& reply = *result.response.mutable_stat();
    reply.set_disk_full(disk_full.load());
    check_backup_url(reply);
    reply.mutable_retained_memory()->set_segment_bytes(segment_memory_bytes.load());
    reply.mutable_retained_memory()->set_producer_bytes(producer_memory_bytes.load());
    check_ceilings(reply);
    storage::SpaceAccounts sum{.temporary = reserved_bytes};
    for (const storage::SpaceAccounts& each : accounts) sum += each;
    wire::DiskAccounts& out = *reply.mutable_disk_accounts();
    out.set_live_bytes(sum.live);
    out.set_backlog_bytes(sum.backlog);
    out.set_reclaimable_bytes(sum.reclaimable);
    out.set_temporary_bytes(sum.temporary);
    if (groups_behind > 0) {
      wire::NodeProblem& problem = *reply.add_problems();
      problem.set_code("compression_behind");
      problem.set_text("compression is behind in " + std::to_string(groups_behind) +
                       " of its groups, and " + human_bytes(sum.backlog) + " are waiting");
    }
    respond(std::move(result));
  }
};

const char* use_of(const net::Account& account) {
  using Direction = net::Account::Direction;
  if (account.direction == Direction::kConnection) return "connections";
  if (account.direction == Direction::kSearch) return "search";
  return account.direction == Direction::kWrite ? "write" : "read";
}

void encode_pools(const ServiceContext& context, const Call& call, wire::StatReply& reply) {
  constexpr std::size_t kAccountsMax = 5;
  const net::Budgets& budgets = context.budgets;
  const auto users = context.metadata.users();
  // Without users, the accounts are addresses, and every client is an administrator.
  const Permission needed = users->empty() ? Permission::kAdmin : Permission::kChangeUsers;
  const bool sees_all = check_access(*users, context.access, call.caller, needed, {}).has_value();
  const auto add = [&](const char* name, const net::Budget& budget) {
    const net::Budget::Usage usage = budget.usage(kAccountsMax);
    wire::PoolStatus& pool = *reply.add_pools();
    pool.set_name(name);
    pool.set_in_bytes(budget.options().bytes);
    pool.set_size(budget.options().units);
    pool.set_used(usage.held);
    pool.set_waiting(usage.waiting);
    pool.set_waits(usage.waits);
    pool.set_refusals(usage.refusals);
    for (const auto& [account, held] : usage.largest) {
      wire::PoolAccount& entry = *pool.add_largest();
      entry.set_use(&budget == &budgets.connections ? "connections" : use_of(account));
      entry.set_used(held);
      if (!sees_all && account.name != call.account.name) continue;
      entry.set_name(account.name);
      entry.set_is_user(users->contains(account.name));
    }
  };
  add("memory", budgets.memory);
  add("internal_memory", budgets.internal_memory);
  add("http_workers", budgets.http_workers);
  add("live_tails", budgets.live_tails);
  add("searches", budgets.searches);
  add("connections", budgets.connections);
  const net::LoginSlots::Usage usage = budgets.logins.usage();
  wire::PoolStatus& logins = *reply.add_pools();
  logins.set_name("logins");
  logins.set_size(budgets.logins.options().slots);
  logins.set_used(usage.slots);
  logins.set_refusals(usage.evictions);
}

void encode_compaction_totals(const CompactionQueue::Totals& totals, wire::CompactionTotals& out) {
  out.set_completed(totals.completed);
  out.set_failed(totals.failed);
  out.set_read_bytes(totals.read_bytes);
  out.set_written_bytes(totals.written_bytes);
  out.set_removed_records(totals.removed_records);
}

void encode_disk_limit(const DiskLimit& limit, wire::StatReply& reply) {
  if (!limit.is_limited()) return;
  const DiskLimit::Status status = limit.status();
  wire::DiskLimitStatus& out = *reply.mutable_disk_limit();
  out.set_limit_bytes(status.limit);
  out.set_used_bytes(status.used);
  out.set_warning(status.warning);
}

void encode_node(const NodeInfo& info, wire::StatReply& reply) {
  reply.set_cluster_id(info.cluster_id);
  reply.set_node_id(info.node_id);
  reply.set_version(info.version);
  reply.set_uptime_ms(info.uptime_ms());
  reply.set_data_directory(cut_text(info.data_directory, kPathBytesMax));
  reply.set_disk_free_bytes(info.disk_free_bytes());
  if (info.disk_limit != nullptr) encode_disk_limit(*info.disk_limit, reply);
  reply.set_resident_bytes(info.resident_bytes());
  reply.mutable_retained_memory()->set_limit_bytes(info.retained_bytes_max);
  reply.set_connections(info.connections());
  reply.set_connections_without_login(info.connections_without_login());
  reply.set_http_port(info.http_port());
  reply.set_insecure(info.insecure);
  reply.set_cpu_us(to_micros(info.cpu_time()));
  if (const auto ahead = info.clock_ahead()) reply.set_clock_ahead_us(to_micros(*ahead));
  if (auto certificate = info.certificate()) {
    certificate->set_error(cut_text(certificate->error(), kFailureTextMax));
    *reply.mutable_certificate() = *std::move(certificate);
  }
  if (auto backup = info.backup()) {
    backup->set_missing(cut_text(backup->missing(), kFailureTextMax));
    backup->set_error(cut_text(backup->error(), kFailureTextMax));
    *reply.mutable_backup() = *std::move(backup);
  }
}

// Empty for a cordon, which the list of members has even while the node is down.
std::string_view problem_code(net::Unfit cause) {
  using enum net::Unfit;
  switch (cause) {
    case kStopping:
      return "node_stopping";
    case kCutOff:
      return "node_cut_off";
    case kNoMetadata:
      return "metadata_stale";
    case kDiskFull:
      return "disk_full";
    case kDiskStuck:
    case kDiskError:
      return "disk_failing";
    case kHalted:
      return "replica_corrupt";
    case kBrokenLink:
      return "link_broken";
    case kSlowCpu:
    case kSlowDisk:
    case kSlowLink:
      return "node_slow";
    case kRecovering:
      return "node_recovering";
    case kCordoned:
      break;
  }
  return {};
}

std::vector<NodeProblem> own_problems(const ServiceContext& context) {
  // Only a read shows whether the tier works again, and there may be none.
  constexpr Duration kTierFailureShownFor = 10 * kMinute;
  const Router& router = context.router;
  const Now now = router.now();
  std::vector<NodeProblem> problems = context.info.problems();
  for (NodeProblem& advice : context.balancer->advice()) problems.push_back(std::move(advice));
  const auto fitness = router.fitness().view();
  for (const net::UnfitReason& reason : fitness->own.reasons) {
    const std::string_view code = problem_code(reason.cause);
    if (code.empty()) continue;
    const std::string after = reason.cause == net::Unfit::kRecovering
                                  ? " (" + std::string(problem_code(reason.after)) + ")"
                                  : "";
    problems.push_back(
        {.code = std::string(code),
         .text = describe(reason) + after,
         .duration = std::chrono::floor<std::chrono::milliseconds>(now.wall - reason.since),
         .peers = reason.peers});
  }
  // Segments are preallocated, so a quiet node can go on for hours before an append lacks space.
  const std::uint64_t free_min = storage::SpaceOptions().free_bytes_min;
  if (context.info.disk_free_bytes() < free_min && !fitness->own.has(net::Unfit::kDiskFull))
    problems.push_back(
        {.code = "disk_almost_full",
         .text = "its disk has less than " + std::to_string(free_min >> 20U) + " MiB free"});
  const auto& cache = context.resources.tier_cache;
  const auto tier = cache == nullptr ? TierCache::Stats() : cache->stats();
  if (!tier.error.empty() && now.monotonic < tier.last_download + kTierFailureShownFor)
    problems.push_back({.code = "tier_unreadable",
                        .text = "it cannot read offloaded records",
                        .detail = tier.error});
  // A group that waits for its lease asks every second.
  if (!tier.refusal.empty() && now.monotonic < tier.last_refusal + 5 * kSecond)
    problems.push_back({.code = "offloading_paused",
                        .text = "it offloads no records, because the store may not keep them",
                        .detail = tier.refusal});
  return problems;
}

void encode_problems(const ServiceContext& context, const Caller& caller, wire::StatReply& reply) {
  constexpr std::size_t kDetailBytesMax = 600;
  const bool with_details = may_see_details(context, caller);
  for (const NodeProblem& problem : own_problems(context)) {
    wire::NodeProblem& out = *reply.add_problems();
    out.set_code(problem.code);
    out.set_text(problem.text);
    // A detail can quote a client, and text that is not UTF-8 would invalidate the whole reply.
    if (with_details) out.set_detail(cut_text(visible(problem.detail), kDetailBytesMax));
    if (problem.duration && problem.duration->count() >= 0)
      out.set_duration_ms(static_cast<std::uint64_t>(problem.duration->count()));
    for (const NodeId peer : problem.peers) out.add_peers(peer.value());
  }
  if (with_details) return;
  // These texts can quote the store, and name streams. The metrics need only know that there is
  // one.
  if (!reply.backup().missing().empty()) reply.mutable_backup()->set_missing(kHiddenBackupGap);
  if (!reply.backup().error().empty()) reply.mutable_backup()->set_error(kHiddenBackupError);
}

}  // namespace

bool may_see_details(const ServiceContext& context, const Caller& caller) {
  return check_requirement(context.router, context.access, caller,
                           {.permission = Permission::kAdmin})
      .has_value();
}

void encode_group(const ReplicaStatus& status, std::size_t corruption_bytes_max,
                  wire::GroupStatus& group) {
  group.set_role(status.corruption.empty() ? role_name(status.role) : "halted");
  if (status.leader) group.set_leader(status.leader->node.value());
  group.set_term(status.term.value());
  group.set_commit(status.commit.value());
  group.set_applied(status.applied.value());
  group.set_durable(status.durable.value());
  group.set_log_first(status.log_first.value());
  group.set_log_last(status.log_last.value());
  group.set_received(status.received.value());
  group.set_log_bytes(status.usage.bytes);
  group.set_live_bytes(status.usage.live_bytes);
  group.set_disk_bytes(status.usage.disk_bytes);
  group.set_search_index_bytes(status.usage.search_index_bytes);
  group.set_waiting_segments(static_cast<std::uint32_t>(status.usage.waiting_segments));
  group.set_unpurged_segments(static_cast<std::uint32_t>(status.usage.unpurged_segments));
  group.set_segments(static_cast<std::uint32_t>(status.usage.segments));
  for (const ReplicaId& voter : status.members.voters) group.add_voters(voter.node.value());
  // During a joint change the group still needs its outgoing voters.
  for (const ReplicaId& voter : status.members.outgoing) {
    if (std::ranges::count(group.voters(), voter.node.value()) == 0)
      group.add_voters(voter.node.value());
  }
  group.set_reconfiguring(status.members.joint());
  for (const ReplicaId& learner : status.members.learners) {
    group.add_learners(learner.node.value());
  }
  group.set_corruption(cut_text(status.corruption, corruption_bytes_max));
  // A truncated corruption message exceeds its limit by the truncation notice.
  const std::size_t left =
      corruption_bytes_max - std::min(corruption_bytes_max, group.corruption().size());
  group.set_error(cut_text(status.error, left));
}

void check_ceilings(wire::StatReply& reply) {
  const auto add = [&reply](const char* code, const std::string& text) {
    wire::NodeProblem& problem = *reply.add_problems();
    problem.set_code(code);
    problem.set_text(text);
  };
  const wire::RetainedMemory& memory = reply.retained_memory();
  if (memory.limit_bytes() > 0 &&
      memory.segment_bytes() + memory.producer_bytes() > memory.limit_bytes() / 5 * 4) {
    add("memory_low",
        fmt::format("its segments take {} MiB of memory and its producer state {} MiB, and "
                    "limits.memory has room for {} MiB of both",
                    memory.segment_bytes() >> 20U, memory.producer_bytes() >> 20U,
                    memory.limit_bytes() >> 20U));
  }
  // Each new segment rewrites the manifest, which then has about 25 MB.
  constexpr std::uint32_t kSegmentsMax = 100'000;
  const auto largest = std::ranges::max_element(reply.groups(), {}, &wire::GroupStatus::segments);
  if (largest != reply.groups().end() && largest->segments() > kSegmentsMax) {
    add("group_too_large", fmt::format("group {} has {} segments; more than {} slow down appends",
                                       largest->group(), largest->segments(), kSegmentsMax));
  }
}

void serve_stat(const ServiceContext& context, const Call& call, Respond respond) {
  const Router& router = context.router;
  auto stat = std::make_shared<Stat>();
  stat->respond = std::move(respond);
  wire::StatReply& reply = *stat->result.response.mutable_stat();
  encode_node(context.info, reply);
  encode_problems(context, call.caller, reply);
  encode_pools(context, call, reply);
  reply.set_feature_level(context.metadata.feature_level().value());
  reply.set_max_feature_level(context.metadata.max_feature_level().value());
  reply.set_evicted_records(context.resources.trimmed.records(TrimCause::Kind::kDiskLimit));
  reply.set_appended_records(context.resources.appended_records.load());
  reply.set_appended_bytes(context.resources.appended_bytes.load());
  encode_compaction_totals(context.resources.compactions.totals(), *reply.mutable_compaction());
  const auto hosted_groups = router.hosted_groups();
  const std::size_t groups = hosted_groups->size() + 1;
  stat->open = groups;
  stat->accounts.resize(groups);
  if (const DiskLimit* const limit = context.info.disk_limit)
    stat->reserved_bytes = limit->ledger()->reserved_bytes();
  stat->corruption_bytes_max = kCorruptionBytesMax / groups;
  // Allocate all messages before the first group replies.
  for (std::size_t i = 0; i < groups; ++i) reply.add_groups();
  reply.mutable_groups(0)->set_group(kMetaGroup.value());
  router.on_meta([stat, &group = *reply.mutable_groups(0)](const MetaGroup& meta) {
    encode_group(meta.status(), stat->corruption_bytes_max, group);
    stat->one_done();
  });
  int next = 1;
  for (const auto& [id, hosted_group] : *hosted_groups) {
    storage::SpaceAccounts& accounts = stat->accounts.at(static_cast<std::size_t>(next));
    wire::GroupStatus& group = *reply.mutable_groups(next++);
    group.set_group(id.value());
    router.with_group_for(
        call.account.name, id,
        [stat, hosted_group, &group, &accounts](const std::expected<DataGroup*, Refusal>& found) {
          if (!found) {
            group.set_role("halted");
            group.set_corruption(cut_text(hosted_group->corruption(), stat->corruption_bytes_max));
            return stat->one_done();
          }
          const DataGroup& data = **found;
          const ReplicaStatus status = data.status();
          accounts = status.usage.accounts;
          stat->segment_memory_bytes += status.usage.memory_bytes;
          stat->producer_memory_bytes += data.state().producer_memory_bytes();
          encode_group(status, stat->corruption_bytes_max, group);
          group.set_shards(static_cast<std::uint32_t>(data.shard_count()));
          group.set_compaction_dirty_bytes(data.compaction_dirty_bytes());
          for (const auto& [key, shard] : data.state().shards()) {
            if (const auto tier = data.tier_usage(key))
              add_tier_usage(*tier, *group.mutable_tier());
          }
          if (data.disk_full()) stat->disk_full = true;
          if (data.is_compression_behind()) ++stat->groups_behind;
          stat->one_done();
        });
  }
}

void serve_set_log_level(const NodeInfo& info, const Call& call, Respond respond) {
  const auto before = info.set_log_level(call.request.set_log_level().level());
  if (!before) return respond(failure(before.error()));
  ServiceReply result;
  result.response.mutable_set_log_level()->set_previous(*before);
  respond(std::move(result));
}

}  // namespace lignum::server
