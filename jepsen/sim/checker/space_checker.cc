#include "jepsen/sim/checker/space_checker.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/routing/shard_moves.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/group/data/data_group.h"
#include "server/group/disk_limit.h"
#include "server/group/host/hosted_group.h"
#include "server/replica/replica.h"
#include "storage/log/log_accounting.h"
#include "storage/log/manifest.h"
#include "storage/log/summary_file.h"

namespace lignum::jepsen {

namespace {

constexpr Duration kSpaceSampleInterval = 200 * kMillisecond;
// The groups of a node report their sizes one after the other, so its view may be a second old.
constexpr std::size_t kExcessSamples = kSecond / kSpaceSampleInterval;
// The metadata of a column file, and the dead records that are too few to cause a rewrite.
constexpr std::uint64_t kBytesPerFile = std::uint64_t{10} << 10;
// The time from the decision for a trim to its proposal. Retention only confirms its metadata in
// between, whereas an eviction may send a request to the group of an older section.
constexpr Duration kRetentionDelayMax = 500 * kMillisecond;
constexpr Duration kEvictionDelayMax = 2 * kSecond;

// The active and the spare segment of each group may be stored above the limit.
std::uint64_t file_bytes_max(const NodePlan& plan) {
  return plan.disk_limit + 2 * plan.segments.segment_bytes_max * plan.data_groups;
}

struct LogFileSizes {
  std::uint64_t bytes = 0;
  std::uint64_t count = 0;
};

// Adds up the segments, search indexes and temporary files of the data groups.
LogFileSizes measure_logs(const SimDisk& disk) {
  LogFileSizes sizes;
  for (const SimDisk::FileInfo& file : disk.files()) {
    if (!file.path.starts_with("groups/") || file.path.starts_with("groups/0/") ||
        file.path.contains(storage::kManifestName) || file.path.contains(storage::kSummaryFileName))
      continue;
    sizes.bytes += file.bytes;
    ++sizes.count;
  }
  return sizes;
}

// Counts the records at the offsets [from, end) that were appended at or before `time`, and
// sent at or before `sent`.
std::uint64_t count_appended_by(const auto& records, Offset from, Offset end, WallTime time,
                                MonotonicTime sent) {
  std::uint64_t count = 0;
  for (const auto& [offset, record] : records) {
    if (offset >= from && offset < end && record.append_time <= time && record.sent <= sent)
      ++count;
  }
  return count;
}

}  // namespace

void SpaceChecker::on_policy_requested(StreamId id, const Policy& policy) {
  policies_[id].push_back({.policy = policy});
}

void SpaceChecker::on_policy_acknowledged(StreamId id) {
  std::vector<PolicyPeriod>& periods = policies_[id];
  for (std::size_t i = 0; i + 1 < periods.size(); ++i)
    periods[i].until = std::min(periods[i].until, world_.now());
}

void SpaceChecker::on_trim_requested(ShardKey shard, Offset before) {
  requested_[shard] = std::max(requested_[shard], before);
}

void SpaceChecker::on_appended(ShardKey shard, Offset offset, WallTime append_time,
                               MonotonicTime sent) {
  appended_[shard][offset] = {.append_time = append_time, .sent = sent};
}

Offset SpaceChecker::start_of(ShardKey shard) const {
  const auto found = starts_.find(shard);
  return found == starts_.end() ? Offset() : found->second;
}

void SpaceChecker::observe(SimNode& node) {
  // The jobs of a process cannot meet those of the next one.
  if (node.state() != SimNode::State::kServing) return nodes_[node.number()].jobs.clear();
  if (Node& seen = nodes_[node.number()]; world_.now() >= seen.next_sample) {
    seen.next_sample = world_.now() + kSpaceSampleInterval;
    seen.excesses.push_back(excess_bytes(node));
    if (seen.excesses.size() > kExcessSamples) seen.excesses.pop_front();
    count_job_pairs(node);
  }
  check_pacing(node);
  std::map<GroupId, MonotonicTime> proposed;
  for (const server::Replica* replica : node.host()->replicas())
    proposed[replica->group()] = note_progress(*replica);
  const auto groups = node.host()->router().hosted_groups();
  for (const auto& [group, hosted] : *groups) {
    check_horizon(node, group);
    if (hosted->data() == nullptr) continue;
    for (const auto& [key, shard] : hosted->data()->state().shards()) {
      if (net::is_compacted_log(key)) continue;
      Offset& end = sized_[net::shard_of(key)].to;
      if (shard.next > end) {
        nodes_[node.number()].committed_bytes +=
            (shard.next - end) * streams_[key.stream].plain_record_bytes;
        end = shard.next;
      }
      if (shard.start > shard.first) check_start(net::shard_of(key), shard.start, proposed[group]);
    }
  }
}

// A trim can wait for a majority for any length of time, so the policy at the time when it is
// applied says nothing about it.
MonotonicTime SpaceChecker::note_progress(const server::Replica& replica) {
  Group& group = groups_[replica.group()];
  const Index last = replica.core().last().index;
  if (last > (group.reached.empty() ? group.applied : group.reached.rbegin()->first))
    group.reached[last] = world_.now();
  const MonotonicTime oldest = group.reached.empty() ? world_.now() : group.reached.begin()->second;
  group.applied = std::max(group.applied, replica.applied().index);
  group.reached.erase(group.reached.begin(), group.reached.upper_bound(group.applied));
  return oldest;
}

std::uint64_t SpaceChecker::live_bytes_max(SimNode& node) {
  auto& record_bytes = nodes_[node.number()].record_bytes;
  std::uint64_t bytes = measure_logs(node.disk()).count * kBytesPerFile;
  const auto groups = node.host()->router().hosted_groups();
  for (const auto& [group, hosted] : *groups) {
    // The active segment and the spare.
    bytes += 2 * node.plan().segments.segment_bytes_max;
    if (hosted->data() == nullptr) continue;
    record_bytes[group] = 0;
    for (const auto& [key, shard] : hosted->data()->state().shards()) {
      const auto stream = streams_.find(key.stream);
      if (stream == streams_.end() || net::is_compacted_log(key)) continue;
      const std::uint64_t compacted = shard.compaction ? shard.compaction->current.records : 0;
      record_bytes[group] +=
          (shard.next - shard.layout().log_start() + compacted) * stream->second.record_bytes;
    }
  }
  for (const auto& [group, hosted] : *groups) bytes += record_bytes[group];
  return bytes;
}

std::uint64_t SpaceChecker::excess_bytes(SimNode& node) {
  const NodePlan& plan = node.plan();
  const auto above = [](std::uint64_t bytes, std::uint64_t room) {
    return bytes - std::min(bytes, room);
  };
  // If the file system itself is nearly full, a compaction or the cleaner may need the room. Plain
  // segments and staged files are never a cause.
  std::uint64_t excluded = node.host()->disk_limit().ledger()->reserved_bytes();
  for (const server::Replica* replica : node.host()->replicas())
    excluded += replica->log_accounting().compressible_bytes(replica->applied().index);
  const std::uint64_t kept_free =
      SimNode::kReserveBytes + plan.segments.free_bytes_min + 2 * plan.segments.segment_bytes_max;
  const bool full = node.disk().free_bytes() < kept_free;
  const std::uint64_t usable = full ? 0 : (plan.disk.capacity_bytes - kept_free) / 8 * 7;
  // The active and spare segments lie above the limit, unless that room may have been taken.
  bool& was_full = nodes_[node.number()].was_full;
  was_full = was_full || full;
  const std::uint64_t overhead = 2 * plan.segments.segment_bytes_max * plan.data_groups;
  const std::uint64_t exempt = was_full ? 0 : std::min(overhead, above(usable, plan.disk_limit));
  return above(live_bytes_max(node), plan.disk_limit + exempt) +
         above(measure_logs(node.disk()).bytes, excluded + std::max(plan.disk_limit, usable));
}

std::uint64_t SpaceChecker::requested_bytes(SimNode& node) {
  const server::DiskLimit& limit = node.host()->disk_limit();
  std::uint64_t bytes = 0;
  const auto groups = node.host()->router().hosted_groups();
  const auto table = node.host()->router().table();
  for (const auto& [group, hosted] : *groups) {
    const auto offload_horizon = limit.horizon(group, server::Remedy::kOffload);
    const auto horizon = offload_horizon.or_else([&] { return limit.horizon(group); });
    if (!horizon || hosted->data() == nullptr) continue;
    for (const auto& [key, shard] : hosted->data()->state().shards()) {
      const auto* const route = table->find(key.stream);
      // The records of a tiered stream are offloaded instead, and only once they are published.
      const bool tiered = streams_[key.stream].tiered;
      // A forecast for an eviction need not count on offloading, which may have stalled.
      if (route == nullptr || route->evict_after_ms < 0 || tiered != offload_horizon.has_value())
        continue;
      const Offset end = tiered ? hosted->data()->state().offloadable_until(key) : shard.next;
      // The streams of a group share one horizon, so it can pass records that are below their
      // minimum age. check_start() verifies that those stay. An offload has no minimum age.
      const Duration age = tiered ? Duration() : route->evict_after_ms * kMillisecond;
      bytes += streams_[key.stream].record_bytes *
               count_appended_by(appended_[net::shard_of(key)], shard.layout().log_start(), end,
                                 *horizon, world_.now() - age);
    }
  }
  return bytes;
}

// The request is checked instead of the trims, because only the requesting node need be above its
// limit. check_start() holds the trims to the request.
void SpaceChecker::check_horizon(SimNode& node, GroupId group) {
  const auto offload_horizon = node.host()->disk_limit().horizon(group, server::Remedy::kOffload);
  const auto horizon = offload_horizon ? offload_horizon : node.host()->disk_limit().horizon(group);
  Node& seen = nodes_[node.number()];
  // An eviction can begin and end between two calls of count_job_pairs().
  if (horizon) seen.jobs["eviction"] = world_.now();
  WallTime& checked = (offload_horizon ? seen.offload_horizons : seen.horizons)[group];
  if (!horizon || *horizon <= checked) return;
  checked = *horizon;
  // A request to offload is no cause for a trim.
  std::optional<WallTime>& latest = offload_horizon ? offload_horizon_ : horizon_;
  const bool is_latest = horizon > latest;
  if (is_latest) latest = horizon;
  const NodePlan& plan = node.plan();
  const std::uint64_t excess = std::max(excess_bytes(node), std::ranges::max(seen.excesses));
  // Eviction aims at 2% below the limit, and proceeds in whole segments. Every group offloads one
  // segment in any case.
  const std::uint64_t segments = std::uint64_t{plan.data_groups} * (offload_horizon ? 2U : 1U);
  const std::uint64_t slack = plan.disk_limit / 50 + segments * plan.segments.segment_bytes_max;
  const std::uint64_t requested = requested_bytes(node);
  if ((excess > 0 || !is_latest) && requested <= excess + slack) return;
  world_.violate(
      Verdict::kSafety,
      fmt::format("cause: node {} evicts records that fit: it requests {} bytes for an excess of "
                  "{} and a slack of {}. Its records need at most {} bytes; {}",
                  node.number(), requested, excess, slack, live_bytes_max(node), describe(node)));
}

// Trims by size are decided from reports, which may predate what other causes have deleted from the
// other shards. Those records therefore still count.
std::uint64_t SpaceChecker::size_after_trim(ShardKey shard, Offset start) const {
  const Stream& stream = streams_.at(shard.stream);
  std::uint64_t records = 0;
  for (const auto& [key, sized] : sized_) {
    if (key.stream == shard.stream)
      records += sized.to - (key == shard ? start : sized.from) + stream.batch_records_max;
  }
  return records * stream.plain_record_bytes;
}

void SpaceChecker::check_start(ShardKey shard, Offset start, MonotonicTime proposed) {
  Offset& known = starts_[shard];
  if (start <= known) return;
  known = start;
  if (start <= requested_[shard]) return;
  // If the last deleted record was not acknowledged, an older one stands in for it.
  const auto kept = appended_[shard].lower_bound(start);
  const Appended last = kept == appended_[shard].begin() ? Appended() : std::prev(kept)->second;
  const std::int64_t age_ms = to_millis(world_.now() - last.sent);
  const auto size = static_cast<std::int64_t>(size_after_trim(shard, start));
  const bool below_horizon = last.append_time <= horizon_;
  // The disk limit is never a cause for deleting records of a tiered stream.
  const bool evictable = below_horizon && !streams_.at(shard.stream).tiered;
  const auto reaches = [](std::int64_t value, std::int64_t limit) {
    return limit >= 0 && value >= limit;
  };
  bool for_size = false;
  std::string settings;
  for (const auto& [policy, until] : policies_[shard.stream]) {
    if (until < proposed - kEvictionDelayMax) continue;
    if (evictable && reaches(age_ms, policy.evict_after_ms)) return;
    settings += fmt::format(" [minimum age {} ms]", policy.evict_after_ms);
    if (until < proposed - kRetentionDelayMax) continue;
    if (reaches(age_ms, policy.retention_ms)) return;
    for_size = for_size || reaches(size, policy.retention_bytes);
    settings +=
        fmt::format(" [retention {} ms, {} bytes]", policy.retention_ms, policy.retention_bytes);
  }
  if (for_size) {
    sized_[shard].from = start;
    return;
  }
  world_.violate(
      Verdict::kSafety,
      fmt::format("cause: nothing permits the deletion of shard {}/{} below offset {}, proposed {} "
                  "ms ago: the last record is {} ms old, {} node has requested its eviction, the "
                  "stream keeps at most {} bytes, and its settings were{}",
                  shard.stream.value(), shard.shard.value(), start.value(),
                  to_millis(world_.now() - proposed), age_ms, below_horizon ? "a" : "no", size,
                  settings));
}

// The usage itself has no fixed bound, because protected records, snapshots and segments that an
// erasure seals early all add to it. What pacing bounds is the rate of appends.
void SpaceChecker::check_pacing(SimNode& node) {
  const NodePlan& plan = node.plan();
  std::uint64_t used = 0;
  std::uint64_t backlog = 0;
  for (const server::Replica* replica : node.host()->replicas()) {
    if (replica->group() == kMetaGroup || replica->halted()) continue;
    used += replica->log_accounting().disk_bytes();
    backlog += replica->log_accounting().compressible_bytes(replica->applied().index);
  }
  Node& seen = nodes_[node.number()];
  const std::uint64_t allowance = plan.disk_limit / 8;
  if (used <= file_bytes_max(plan) || backlog <= allowance) return seen.behind_since.reset();
  if (!seen.behind_since) {
    seen.behind_since = world_.now();
    seen.committed_bytes = 0;
  }
  const Duration behind = world_.now() - *seen.behind_since;
  const auto jobs_max =
      (static_cast<std::uint64_t>(behind / plan.pace.idle_job) + 1) * plan.idle_threads;
  const std::uint64_t segment = plan.segments.segment_bytes_max;
  // Each compression admits half a segment. At first, the node may also have credit for the
  // allowance and one segment, and another segment may be in flight.
  const std::uint64_t allowed = jobs_max * segment / 2 + allowance + 2 * segment;
  if (seen.committed_bytes <= allowed) return;
  world_.violate(Verdict::kSafety,
                 fmt::format("ledger: appends are not paced: {} bytes were committed in {} ms, but "
                             "compression admits at most {}; {}",
                             seen.committed_bytes, to_millis(behind), allowed, describe(node)));
}

// The summary of a run shows these counts, and so whether the features have really met.
void SpaceChecker::count_job_pairs(SimNode& node) {
  auto& jobs = nodes_[node.number()].jobs;
  const auto note = [&](const char* job, bool at_work) {
    if (at_work) jobs[job] = world_.now();
  };
  for (const server::Replica* replica : node.host()->replicas()) {
    const server::ReplicaStatus status = replica->status();
    note("compaction", status.usage.accounts.temporary > 0);
    note("compression", status.usage.accounts.backlog > 0);
    note("pacing", !replica->admits_records());
    note("purge", status.usage.unpurged_segments > 0);
    note("snapshot", status.received > Index());
  }
  for (const auto& [first, first_at] : jobs) {
    for (const auto& [second, second_at] : jobs) {
      if (first >= second || std::min(first_at, second_at) + kSecond < world_.now()) continue;
      // The keys are views, which must outlive the world.
      static std::set<std::string> names;
      world_.faults[*names.insert(fmt::format("{} meets {}", first, second)).first] = 1;
    }
  }
}

std::string SpaceChecker::describe(SimNode& node) {
  std::string text = fmt::format("node {} has {} bytes of logs, a limit of {} and {} free",
                                 node.number(), measure_logs(node.disk()).bytes,
                                 node.plan().disk_limit, node.disk().free_bytes());
  if (node.state() != SimNode::State::kServing) return text + ", and does not serve";
  text += fmt::format(", with {} reserved", node.host()->disk_limit().ledger()->reserved_bytes());
  for (const server::Replica* replica : node.host()->replicas()) {
    if (replica->group() == kMetaGroup) continue;
    const server::ReplicaStatus status = replica->status();
    const storage::SpaceAccounts& accounts = status.usage.accounts;
    text += fmt::format(
        " [group {}: applied {} of {}, snapshot {}; {} live, {} backlog, {} reclaimable, {} "
        "temporary]",
        replica->group().value(), replica->applied().index.value(),
        replica->core().last().index.value(), status.received.value(), accounts.live,
        accounts.backlog, accounts.reclaimable, accounts.temporary);
  }
  return text;
}

std::string SpaceChecker::audit(SimNode& node) {
  const server::DiskLimit& limit = node.host()->disk_limit();
  storage::SpaceAccounts accounts{.temporary = limit.ledger()->reserved_bytes()};
  std::uint64_t waiting = 0;
  for (const server::Replica* replica : node.host()->replicas()) {
    if (replica->group() == kMetaGroup) continue;
    const storage::LogUsage usage = replica->log_accounting().usage();
    accounts += usage.accounts;
    waiting += usage.waiting_segments;
  }
  const std::uint64_t files = measure_logs(node.disk()).bytes;
  if (accounts.total() != files || waiting + accounts.temporary > 0) {
    return fmt::format(
        "ledger: the files of node {} have {} bytes, but {} are live, {} backlog, {} reclaimable "
        "and {} temporary",
        node.number(), files, accounts.live, accounts.backlog, accounts.reclaimable,
        accounts.temporary);
  }
  if (files > file_bytes_max(node.plan()) && limit.status().warning.empty()) {
    return fmt::format(
        "ledger: node {} stays at {} bytes, above its limit of {}, without a warning",
        node.number(), files, node.plan().disk_limit);
  }
  return {};
}

}  // namespace lignum::jepsen
