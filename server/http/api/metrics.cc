// Monitoring endpoints: the cluster state, and the Prometheus metrics.

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/client/admin/problems.h"
#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/audit/audit_log.h"
#include "server/group/tier_cache.h"
#include "server/group/trim_cause.h"
#include "server/http/api/metrics_writer.h"
#include "server/http/authenticator.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/routes.h"
#include "server/process/latencies.h"
#include "server/service/authorization.h"
#include "server/service/node_handlers.h"
#include "server/service/node_ingest_rules.h"
#include "server/syslog/counters.h"
#include "storage/text/utf8.h"

namespace lignum::server::http {

HandlerResult serve_cluster_state(const HandlerContext& backend, Exchange& exchange) {
  using Detail = ClusterState::Detail;
  TRY(exchange.request().check_parameters({"resources"}));
  TRY_ASSIGN(resources, exchange.request().flag("resources"));
  TRY_ASSIGN(state, backend.cluster.get(backend));
  const auto& json =
      may_see_details(backend.node, exchange.caller()) ? state->json : state->redacted_json;
  return Reply{.body = json.at(resources ? Detail::kResources : Detail::kHealth)};
}

namespace {

// GET /metrics. `./dev docs` generates docs/reference/metrics.md from the help texts. A metric may
// have no series on a new node, so its text ends with its labels: ". Labels: a, b (x or y)".

std::vector<MetricLabel> group_labels(const wire::GroupStatus& group) {
  return {{.name = "group", .value = std::to_string(group.group())}};
}

void add_groups(MetricsWriter& out, const wire::StatReply& stat) {
  using Group = wire::GroupStatus;
  const auto add = [&](MetricType type, std::string_view name, std::string_view help, auto value) {
    out.begin(type, name, fmt::format("{}. Labels: group", help));
    for (const Group& group : stat.groups())
      out.add(std::invoke(value, group), group_labels(group));
  };
  add(MetricType::kGauge, "raft_group_is_leader", "1 if this node leads the group",
      [](const Group& group) { return group.role() == "leader" ? 1 : 0; });
  // Non-voters never detect the loss of their leader.
  out.begin(MetricType::kGauge, "raft_group_has_leader",
            "1 if this node knows the leader of the group. Reported by voters only. Labels: group");
  for (const Group& group : stat.groups()) {
    const bool votes = std::ranges::count(group.voters(), stat.node_id()) > 0 &&
                       std::ranges::count(group.learners(), stat.node_id()) == 0;
    if (!votes || !group.corruption().empty()) continue;
    out.add(group.has_leader() ? 1 : 0, group_labels(group));
  }
  add(MetricType::kGauge, "raft_group_term",
      "Current Raft term of the group, which increases with each election", &Group::term);
  add(MetricType::kGauge, "raft_group_healthy",
      "0 if the replica is corrupt or its log cannot be appended to", [](const Group& group) {
        return group.corruption().empty() && group.error().empty() ? 1 : 0;
      });
  add(MetricType::kCounter, "raft_group_committed_entries_total",
      "Entries that this node knows to be committed, each a batch of records; survives restarts",
      &Group::commit);
  add(MetricType::kGauge, "raft_group_unapplied_entries", "Committed entries not yet applied",
      [](const Group& group) {
        return group.commit() - std::min(group.commit(), group.applied());
      });
  add(MetricType::kGauge, "raft_group_log_bytes", "Size of the log before segment compression",
      &Group::log_bytes);
  add(MetricType::kGauge, "raft_group_disk_bytes", "Size of the log and its search indexes on disk",
      &Group::disk_bytes);
  add(MetricType::kGauge, "raft_group_waiting_segments",
      "Segments waiting to be indexed or compressed", &Group::waiting_segments);
  add(MetricType::kGauge, "raft_group_unpurged_segments",
      "Segments from which erased or deleted records are still to be removed",
      &Group::unpurged_segments);
  add(MetricType::kCounter, "raft_group_deleted_entries_total",
      "Entries deleted by retention and trims; survives restarts",
      [](const Group& group) { return group.log_first() == 0 ? 0 : group.log_first() - 1; });
}

// Only the groups with a shard of a tiered stream have values.
void add_offloading(MetricsWriter& out, const wire::StatReply& stat) {
  using Tier = wire::TierStatus;
  const auto gauge = [&](std::string_view name, std::string_view help, auto value) {
    out.begin(MetricType::kGauge, name,
              fmt::format("{}. Only for groups with a tiered stream. Labels: group", help));
    for (const wire::GroupStatus& group : stat.groups()) {
      if (group.has_tier()) out.add(std::invoke(value, group.tier()), group_labels(group));
    }
  };
  gauge("raft_group_offloaded_bytes",
        "Uncompressed size of the records that only the backup location has",
        &Tier::offloaded_bytes);
  gauge("raft_group_unpublished_bytes",
        "Size of the records of tiered streams that wait for a backup", &Tier::unpublished_bytes);
  gauge("raft_group_unpublished_since_timestamp_seconds",
        "Unix time after which all unpublished records were appended, or 0 if there are none",
        [](const Tier& tier) { return to_seconds(Duration(tier.unpublished_since_us())); });
}

void add_rejections(MetricsWriter& out, const Rejections& rejections) {
  out.begin(MetricType::kCounter, "http_rejected_records_total",
            "Records in Loki, OTLP and Elasticsearch requests that were not stored. Requests that "
            "were rejected before decoding are not counted. Labels: reason (forbidden or invalid)")
      .add(rejections.forbidden_records.load(), {{.name = "reason", .value = "forbidden"}})
      .add(rejections.invalid_records.load(), {{.name = "reason", .value = "invalid"}});
  out.counter("http_rate_limited_writes_total",
              "HTTP writes refused with status 429 because the user exceeded the write quota",
              rejections.rate_limited_requests.load());
}

// A node that receives no syslog has no values.
void add_syslog(MetricsWriter& out, const syslog::Counters* counters) {
  using Counters = syslog::Counters;
  const auto add = [&](Counters::Counter Counters::* counter, std::string_view reason = {}) {
    if (counters == nullptr) return;
    std::vector<MetricLabel> labels;
    if (!reason.empty()) labels.push_back({.name = "reason", .value = std::string(reason)});
    out.add((counters->*counter).load(), labels);
  };
  out.begin(
      MetricType::kCounter, "syslog_stored_messages_total",
      "Syslog messages appended. The syslog metrics are absent unless the node receives syslog");
  add(&Counters::stored);
  out.begin(
      MetricType::kCounter, "syslog_dropped_messages_total",
      "Syslog messages not stored. Labels: reason (kernel, overload, not_allowed or rejected)");
  add(&Counters::dropped_by_kernel, "kernel");
  add(&Counters::dropped_for_overload, "overload");
  add(&Counters::dropped_not_allowed, "not_allowed");
  add(&Counters::dropped_as_rejected, "rejected");
  out.begin(MetricType::kCounter, "syslog_malformed_messages_total",
            "Syslog messages accepted with the field parse_error");
  add(&Counters::malformed);
  out.begin(MetricType::kGauge, "syslog_queued_messages", "Syslog messages waiting to be appended");
  add(&Counters::queued);
  out.begin(MetricType::kCounter, "syslog_refused_connections_total",
            "Syslog connections from outside syslog.allow, or above the connection limit");
  add(&Counters::refused_connections);
}

void add_ingest_rules(MetricsWriter& out, const NodeIngestRules::Counts& rules) {
  out.begin(MetricType::kCounter, "ingest_rule_records_total",
            "Records that have matched the filter of an ingest rule on this node, including "
            "retries. Labels: rule, outcome (unchanged, changed, dropped or failed)");
  for (const auto& [name, counts] : rules) {
    for (const auto& [outcome, records] : {std::pair{"unchanged", counts.unchanged},
                                           {"changed", counts.changed},
                                           {"dropped", counts.dropped},
                                           {"failed", counts.failed}}) {
      out.add(records, {{.name = "rule", .value = name}, {.name = "outcome", .value = outcome}});
    }
  }
}

void add_audit(MetricsWriter& out, const AuditLog* audit) {
  if (audit == nullptr) return;
  out.gauge("audit_pending_events",
            "Committed audit events that are not in the audit log yet; at 10,000, changes need the "
            "cluster token",
            audit->pending());
  out.counter("audit_dropped_events_total",
              "Audit events that this node has only counted, because they exceeded its limits",
              audit->dropped());
}

// `unit` is "bytes" for the pools of memory, or "slots" for the others.
void add_pool_usage(MetricsWriter& out, const wire::StatReply& stat, std::string_view unit) {
  using Pool = wire::PoolStatus;
  std::vector<const Pool*> pools;
  for (const Pool& pool : stat.pools()) {
    if (pool.in_bytes() == (unit == "bytes")) pools.push_back(&pool);
  }
  out.begin(MetricType::kGauge, fmt::format("pool_capacity_{}", unit),
            unit == "bytes" ? "Capacity of a pool of memory. Labels: pool"
                            : "Capacity of a pool of requests, jobs or connections. Labels: pool");
  for (const Pool* const pool : pools) {
    out.add(pool->size(), {{.name = "pool", .value = pool->name()}});
  }
  out.begin(MetricType::kGauge, fmt::format("pool_used_{}", unit),
            "Amount of the pool in use. Labels: pool");
  for (const Pool* const pool : pools) {
    out.add(pool->used(), {{.name = "pool", .value = pool->name()}});
  }
  out.begin(MetricType::kGauge, fmt::format("pool_user_used_{}", unit),
            "Amount of the pool held by its five largest accounts. Only administrators see other "
            "users. Labels: pool, user, use (read, write, search or connections)");
  for (const Pool* const pool : pools) {
    for (const wire::PoolAccount& account : pool->largest()) {
      // Addresses would create an unbounded number of series.
      if (!account.is_user()) continue;
      out.add(account.used(), {{.name = "pool", .value = pool->name()},
                               {.name = "user", .value = account.name()},
                               {.name = "use", .value = account.use()}});
    }
  }
}

constexpr double kSecondsPerMicro = 1e-6;

void add_cpu_limiter(MetricsWriter& out, const CpuLimiterStats& stats) {
  out.gauge("background_cpu_limit_cores",
            "Cores that searches and compression may use; all of them unless appends are delayed",
            stats.limit_cores.load());
  out.counter("background_throttled_seconds_total",
              "Time that threads have slept to stay within the background CPU limit, summed over "
              "the threads",
              static_cast<double>(stats.throttled_us.load()) * kSecondsPerMicro);
  out.counter("scheduling_delay_seconds_total",
              "Time without a free core while appends and background work were running",
              static_cast<double>(stats.delay_us.load()) * kSecondsPerMicro);
}

void add_pools(MetricsWriter& out, const wire::StatReply& stat) {
  using Pool = wire::PoolStatus;
  const auto add = [&](MetricType type, std::string_view name, std::string_view help, auto value) {
    out.begin(type, name, fmt::format("{}. Labels: pool", help));
    for (const Pool& pool : stat.pools()) {
      out.add((pool.*value)(), {{.name = "pool", .value = pool.name()}});
    }
  };
  add_pool_usage(out, stat, "bytes");
  add_pool_usage(out, stat, "slots");
  add(MetricType::kGauge, "pool_waiting", "Requests currently waiting for the pool",
      &Pool::waiting);
  add(MetricType::kCounter, "pool_waits_total", "Requests that had to wait for the pool",
      &Pool::waits);
  add(MetricType::kCounter, "pool_refusals_total",
      "Requests refused by the pool; for logins, evicted connections", &Pool::refusals);
}

void add_certificate(MetricsWriter& out, const wire::StatReply& stat, const NodeInfo& info) {
  const wire::CertificateStatus& certificate = stat.certificate();
  out.gauge_if(
      stat.has_certificate(), "certificate_expiration_timestamp_seconds",
      "Unix time of the earliest expiry in the certificate chain for HTTPS and Kafka clients",
      to_seconds(info.certificate_expiration().value_or(WallTime()).time_since_epoch()));
  out.gauge_if(stat.has_certificate(), "certificate_valid",
               "0 if the TLS certificate has expired or is not valid yet",
               certificate.valid() ? 1 : 0);
  out.gauge_if(stat.has_certificate(), "certificate_warning",
               "1 if the TLS certificate is invalid, expires soon, or cannot be reloaded",
               certificate.error().empty() ? 0 : 1);
}

void add_retained_memory(MetricsWriter& out, const wire::RetainedMemory& memory) {
  out.begin(MetricType::kGauge, "retained_memory_bytes",
            "Estimate of the memory that grows with the retained data. Labels: use (segments or "
            "producers)");
  out.add(memory.segment_bytes(), {{.name = "use", .value = "segments"}});
  out.add(memory.producer_bytes(), {{.name = "use", .value = "producers"}});
  out.gauge("retained_memory_limit_bytes", "The part of limits.memory for retained data",
            memory.limit_bytes());
}

// A node without a disk limit has only the counter.
void add_disk_limit(MetricsWriter& out, const wire::StatReply& stat) {
  const wire::DiskLimitStatus& limit = stat.disk_limit();
  out.gauge_if(stat.has_disk_limit(), "disk_limit_bytes",
               "Disk space that the logs may take (limits.disk); absent without a limit",
               limit.limit_bytes());
  out.gauge_if(stat.has_disk_limit(), "disk_limit_used_bytes",
               "Disk space that counts toward the limit", limit.used_bytes());
  out.gauge_if(stat.has_disk_limit(), "disk_limit_blocked",
               "1 if the logs exceed the limit and nothing more can be evicted, also if "
               "compression is behind or the limit is not confirmed",
               limit.warning().empty() ? 0 : 1);
  out.counter("evicted_records_total",
              "Records that this node, as a leader, has deleted for the disk limit of any replica",
              stat.evicted_records());
}

void add_trims(MetricsWriter& out, const TrimCounters& trimmed) {
  out.begin(MetricType::kCounter, "deleted_records_total",
            "Records that this node has trimmed as a leader. Erasures, compaction and deleted "
            "streams are not included. Labels: cause (age, size, disk_limit, request or recovery)");
  for (std::size_t i = 0; i < TrimCause::kLabels.size(); ++i) {
    out.add(trimmed.records(static_cast<TrimCause::Kind>(i)),
            {{.name = "cause", .value = std::string(TrimCause::kLabels.at(i))}});
  }
}

void add_tier_cache(MetricsWriter& out, const TierCache* cache) {
  const TierCache::Stats stats = cache == nullptr ? TierCache::Stats() : cache->stats();
  out.counter("tier_downloads_total",
              "Objects that readers have requested from the backup location", stats.downloads);
  out.counter("tier_download_failures_total",
              "Downloads from the backup location that failed after their retries", stats.failures);
  out.counter("tier_downloaded_bytes_total",
              "Bytes that readers have received from the backup location", stats.downloaded_bytes);
  out.counter("tier_cache_hits_total", "Uses of a downloaded object after its first one",
              stats.hits);
  out.gauge("tier_cache_bytes", "Memory reserved for downloaded objects", stats.bytes);
}

void add_compaction(MetricsWriter& out, const wire::StatReply& stat) {
  const wire::CompactionTotals& totals = stat.compaction();
  out.counter("compactions_total", "Compactions that this node has completed as a leader",
              totals.completed());
  out.counter("compaction_failures_total", "Attempts to compact a shard that ended with an error",
              totals.failed());
  out.counter("compaction_read_bytes_total", "Bytes that compactions have read",
              totals.read_bytes());
  out.counter("compaction_written_bytes_total", "Bytes that compactions have written",
              totals.written_bytes());
  out.counter("compaction_removed_records_total", "Records that compactions have removed",
              totals.removed_records());
  std::uint64_t dirty_bytes = 0;
  for (const wire::GroupStatus& group : stat.groups())
    dirty_bytes += group.compaction_dirty_bytes();
  out.gauge("compaction_dirty_bytes",
            "Bytes that are not compacted yet, in the compacted shards that this node leads",
            dirty_bytes);
}

// A node that makes no backups has no values.
void add_backups(MetricsWriter& out, const wire::StatReply& stat) {
  const wire::BackupStatus& backup = stat.backup();
  out.gauge_if(stat.has_backup(), "backup_age_seconds",
               "Time since the start of the latest complete backup, or since the node began to "
               "wait for the first. The backup metrics are absent without backup.url",
               static_cast<double>(backup.age_ms()) / 1000);
  out.gauge_if(stat.has_backup(), "backup_interval_seconds",
               "Configured backup interval (backup.interval)",
               static_cast<double>(backup.every_ms()) / 1000);
  out.gauge_if(stat.has_backup(), "backup_complete", "0 if the latest backup is missing records",
               backup.missing().empty() ? 1 : 0);
  out.gauge_if(stat.has_backup(), "backup_warning",
               "1 if this node cannot access the backup store, or its last backup had warnings",
               backup.error().empty() ? 0 : 1);
}

void add_alerting(MetricsWriter& out, const AlertingStatus& status) {
  out.gauge("alert_rules", "Alert rules and metrics from logs that are not paused", status.rules);
  out.gauge_if(status.evaluates, "alert_rules_failing",
               "Rules whose evaluation fails. Reported by the node that evaluates them",
               status.failing);
  out.gauge_if(status.evaluates, "alert_evaluation_lag_seconds",
               "Time for which the most delayed evaluation has been due. Reported by the node that "
               "evaluates the rules",
               to_seconds(status.lag));
  out.counter("alert_deliveries_total", "Requests to the receivers of alerts", status.deliveries);
  out.counter("alert_delivery_failures_total", "Requests to the receivers of alerts that failed",
              status.failed_deliveries);
}

void add_problems(MetricsWriter& out, const HandlerContext& backend) {
  out.begin(
      MetricType::kGauge, "problem",
      "1 for each problem of the cluster, as this node sees it. A scrape takes 2 s while another "
      "node is silent. Labels: code, severity, host (empty if it concerns no single node)");
  const auto state = backend.cluster.get(backend);
  if (!state) return;
  std::set<std::array<std::string, 3>> series;
  for (const Problem& problem : (*state)->problems) {
    const std::string severity(problem.severity);
    if (problem.nodes.empty()) series.insert({problem.code, severity, ""});
    for (const ClusterMember& node : problem.nodes)
      series.insert({problem.code, severity, node.address});
  }
  for (const auto& [code, severity, host] : series)
    out.add(1, {{.name = "code", .value = code},
                {.name = "severity", .value = severity},
                {.name = "host", .value = host}});
}

// Prometheus refuses the whole reply if a label is not UTF-8. Backslashes are escaped, too, so
// that two names never get the same label.
MetricLabel label_of(const ConsumerGroup& group) {
  std::string name;
  for (const char letter : group.name) name += letter == '\\' ? "\\x5c" : std::string(1, letter);
  return {.name = "consumer_group", .value = visible(name)};
}

struct StreamLag {
  std::vector<MetricLabel> labels;
  std::uint64_t records = 0;
  Duration time{};
  // Without any commit the two values above mean nothing.
  bool committed = false;
  // A shard has records but no commit, so the real lag may be larger.
  bool partial = false;
};

// Omits streams with an unavailable shard, because a partial lag would look like progress. Streams
// that the caller may not see are summed under an empty name.
void collect_lags(const ConsumerGroup& group, const StreamFilter& is_visible,
                  std::vector<StreamLag>& lags) {
  const auto name_of = [&is_visible](const ConsumerGroup::Shard& shard) {
    return is_visible(shard.stream) ? shard.stream : std::string();
  };
  std::map<std::string, StreamLag> by_stream;
  for (const ConsumerGroup::Shard& shard : group.shards) {
    StreamLag& lag = by_stream[name_of(shard)];
    lag.committed = lag.committed || shard.committed.has_value();
    lag.partial = lag.partial || (!shard.committed && shard.next > shard.start);
    lag.records += shard.lag_records;
    lag.time = std::max(lag.time, shard.lag);
  }
  for (const ConsumerGroup::Shard& shard : group.shards) {
    if (shard.unavailable) by_stream.erase(name_of(shard));
  }
  for (auto& [stream, lag] : by_stream) {
    lag.labels = {label_of(group), {.name = "stream", .value = stream}};
    lags.push_back(std::move(lag));
  }
}

// The values describe the whole cluster, so only the metadata leader reports them.
void add_consumers(MetricsWriter& out, const HandlerContext& backend, const Caller& caller,
                   const wire::StatReply& stat) {
  const bool reports = backend.consumers.in_use() &&
                       std::ranges::any_of(stat.groups(), [](const wire::GroupStatus& group) {
                         return group.group() == kMetaGroup.value() && group.role() == "leader";
                       });
  const ConsumerLags::Groups list = reports ? backend.consumers.groups() : nullptr;
  const StreamFilter is_visible = [&](std::string_view stream) {
    const Requirement requirement{.permission = Permission::kAnyPermission,
                                  .name = std::string(stream)};
    return backend.authenticator.check(caller, requirement, Freshness::kCached).has_value();
  };
  bool known = list && !list->missing;
  std::vector<StreamLag> lags;
  out.begin(MetricType::kGauge, "consumer_members",
            "Members of the consumer group. Only the leader of group 0 reports the consumer "
            "metrics, and only for consumer groups on which the user has the group permission. "
            "Labels: consumer_group");
  for (std::size_t i = 0; list && i < list->groups.size(); ++i) {
    const ConsumerGroup& group = list->groups[i];
    const Requirement requirement{.permission = Permission::kGroup, .name = group.name};
    if (!backend.authenticator.check(caller, requirement, Freshness::kCached)) continue;
    out.add(group.members.size(), {label_of(group)});
    collect_lags(group, is_visible, lags);
    known = known && std::ranges::none_of(group.shards, [](const ConsumerGroup::Shard& shard) {
              return shard.unavailable.has_value();
            });
  }
  out.begin(MetricType::kGauge, "consumer_lag_partial",
            "1 if a shard has records but no committed offset, so that the lag is a lower bound. "
            "Labels: consumer_group, stream");
  for (const StreamLag& lag : lags) out.add(lag.partial ? 1 : 0, lag.labels);
  known = known && std::ranges::none_of(lags, &StreamLag::partial);
  std::erase_if(lags, [](const StreamLag& lag) { return !lag.committed; });
  out.begin(MetricType::kGauge, "consumer_lag_records",
            "Records after the committed offsets, up to 5 s ago; absent if nothing was committed. "
            "Labels: consumer_group, stream (empty if the user has no permission on it)");
  for (const StreamLag& lag : lags) out.add(lag.records, lag.labels);
  out.begin(MetricType::kGauge, "consumer_lag_seconds",
            "Age of the oldest record after the committed offsets; a lower bound if that record is "
            "offloaded and cannot be downloaded in time. Labels: consumer_group, stream");
  for (const StreamLag& lag : lags) out.add(to_seconds(lag.time), lag.labels);
  out.gauge_if(
      reports, "consumer_lag_known",
      "0 if the lag of a consumer group is missing or partial. It is missing if a shard does not "
      "respond within 2 s, or if all consumer groups together read more than about 100,000 shards",
      known ? 1 : 0);
}

// The standard metrics of the Prometheus client libraries.
std::string process_metrics(const wire::StatReply& stat, const NodeInfo& info) {
  MetricsWriter out("process_");
  out.gauge("start_time_seconds", "Unix time at which the process started",
            to_seconds(info.start_time.time_since_epoch()));
  out.counter("cpu_seconds_total", "CPU time of the process",
              static_cast<double>(stat.cpu_us()) * kSecondsPerMicro);
  out.gauge("resident_memory_bytes", "Resident memory of the process", stat.resident_bytes());
  return out.text();
}

}  // namespace

HandlerResult serve_metrics(const HandlerContext& backend, Exchange& exchange) {
  const wire::StatReply stat = backend.stat(exchange.caller());
  wire::Request members;
  members.mutable_cluster();
  const int nodes = backend.call_node(exchange.caller(), std::move(members)).cluster().nodes_size();
  MetricsWriter out;
  out.begin(MetricType::kGauge, "build_info", "Always 1. Labels: version, node")
      .add(1, {{.name = "version", .value = stat.version()},
               {.name = "node", .value = std::to_string(stat.node_id())}});
  out.gauge("feature_level", "The feature level that is in effect on this node",
            stat.feature_level());
  out.gauge("max_feature_level", "The highest feature level that this node supports",
            stat.max_feature_level());
  out.gauge("cluster_nodes", "Nodes in the cluster, including those that are down", nodes);
  out.counter("appended_records_total", "Records appended to the groups that this node leads",
              stat.appended_records());
  out.counter("appended_bytes_total", "Bytes appended to the groups that this node leads",
              stat.appended_bytes());
  out.counter("append_failures_total",
              "Appends that were refused or failed; clients retry most of them",
              backend.latencies.append_failures.load());
  out.histogram("append_duration_seconds", "Time from the arrival of an append to its reply",
                backend.latencies.append);
  out.histogram("flush_duration_seconds", "Time to write and sync a log", backend.latencies.flush);
  out.begin(MetricType::kGauge, "connections",
            "Open connections. Labels: protocol (native, which includes Kafka clients and peers; "
            "http; or syslog)")
      .add(stat.connections(), {{.name = "protocol", .value = "native"}})
      .add(backend.connections(), {{.name = "protocol", .value = "http"}});
  if (backend.syslog != nullptr) {
    out.add(backend.syslog->connections.load(), {{.name = "protocol", .value = "syslog"}});
  }
  out.gauge("disk_free_bytes", "Free space on the file system of the data directory",
            stat.disk_free_bytes());
  out.gauge("disk_full",
            "1 if appends are refused for lack of space, or a follower has no room for a batch of "
            "8 MiB or for a snapshot",
            stat.disk_full() ? 1 : 0);
  out.gauge("clock_offset_seconds",
            "Offset of this node's wall clock from those of the other nodes; negative if behind",
            static_cast<double>(stat.clock_ahead_us()) * kSecondsPerMicro);
  add_rejections(out, backend.rejections);
  add_syslog(out, backend.syslog);
  add_ingest_rules(out, backend.node.ingest_rules->counts(backend.node));
  add_audit(out, backend.authenticator.node().audit.get());
  add_pools(out, stat);
  add_retained_memory(out, stat.retained_memory());
  out.counter(
      "stalls_total",
      "Tasks that have stalled a reactor or the alert evaluator for more than 100 ms of CPU time",
      backend.node.info.stalls());
  add_cpu_limiter(out, backend.latencies.cpu_limiter);
  add_disk_limit(out, stat);
  add_trims(out, backend.node.resources.trimmed);
  add_compaction(out, stat);
  add_tier_cache(out, backend.node.resources.tier_cache.get());
  add_certificate(out, stat, backend.node.info);
  add_backups(out, stat);
  add_alerting(out, backend.node.info.alerting());
  add_problems(out, backend);
  add_groups(out, stat);
  add_offloading(out, stat);
  add_consumers(out, backend, exchange.caller(), stat);
  return Reply{.type = "text/plain; version=0.0.4",
               .body = out.text() + process_metrics(stat, backend.node.info)};
}

}  // namespace lignum::server::http
