#include "server/group/data/retention/trimmer.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "net/routing/shard_moves.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/trim_cause.h"
#include "server/state/shard/retention.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/feature_level.h"
#include "storage/text/units.h"

namespace lignum::server {

Result<void> check_trim_offset(const Shard& shard, Offset before) {
  if (before <= shard.next) return {};
  // Probably a mistake by the caller. Clamping the offset would delete everything.
  return fail(Errc::kOffsetOutOfRange,
              fmt::format("offset {} is beyond the end of the shard ({}); nothing was trimmed",
                          before.value(), shard.next.value()));
}

Trimmer::Trimmer(Deps deps) : deps_(std::move(deps)) {}

Result<LogId> Trimmer::trim(ShardKey key, Offset start, TrimCause cause,
                            std::optional<WallTime> last_trimmed) {
  const Shard* const shard = deps_.state.find(key);
  CHECK(shard != nullptr);
  const Offset from = shard->start;
  if (start == shard->next) last_trimmed = shard->last_append;
  // The exact time of an offloaded record is in the store, for which a trim does not wait. An upper
  // bound is recorded instead. Without any time, alerts would not notice that they lack records.
  if (!last_trimmed && shard->layout().source_of(start) == ShardSource::kTier) {
    const auto ranges = deps_.state.tier().ranges(key, start);
    last_trimmed = std::min(shard->last_offloaded,
                            ranges.empty() ? WallTime::max() : ranges.front().last_append);
  }
  // An older replica would ignore the fields that it does not know, and its state would diverge.
  if (deps_.metadata.feature_level() < kTrimTimesLevel) last_trimmed.reset();
  // An offload may be in flight, which the check below cannot see. The command is therefore marked
  // as an eviction, and the state checks again when it applies it (invariant E10).
  const bool evicts =
      cause.kind == TrimCause::Kind::kDiskLimit && deps_.metadata.feature_level() >= kTieringLevel;
  // The state would ignore this trim. Success would let the caller trim the next section of a moved
  // shard, and readers take all sections before a trimmed one for deleted.
  if (evicts && shard->layout().uses(ShardSource::kTier))
    return fail(Errc::kInvalidArgument, "offloaded records are never evicted");
  TRY_ASSIGN(
      id, deps_.propose(encode_trim_shard(key, start, last_trimmed.value_or(WallTime()), evicts)));
  // This replaces a proposal of an earlier term, whose entry was truncated.
  proposals_.insert_or_assign(
      id.index, Proposal{.id = id, .key = key, .from = from, .cause = std::move(cause)});
  return id;
}

Result<LogId> Trimmer::offload(ShardKey key, const OffloadPoint& point) const {
  TRY(deps_.metadata.require_feature_level(kTieringLevel, "offloading"));
  if (!deps_.lease.acquire()) return fail(Errc::kUnavailable, "the store is not known to be safe");
  return deps_.propose(encode_offload_shard(key, point.log_start, point.last_offloaded));
}

void Trimmer::on_applied(LogId id) {
  for (; !proposals_.empty(); proposals_.erase(proposals_.begin())) {
    Proposal& first = proposals_.begin()->second;
    const Shard* const shard = deps_.state.find(first.key);
    if (shard == nullptr) continue;
    if (first.id.index > id.index) {
      // Trims in flight can overlap, and each record must be counted only once.
      first.from = shard->start;
      return;
    }
    // With another term, a later leader has overwritten the trim. The count comes from the state
    // and not from the proposal, because the state may have ignored or shortened the trim.
    if (first.id == id && shard->start > first.from) record(first, shard->start);
  }
}

void Trimmer::record(const Proposal& applied, Offset to) {
  const std::uint64_t records = to - applied.from;
  deps_.resources.trimmed.add(applied.cause.kind, records);
  // The access log and the audit log already have each request, with its user.
  if (applied.cause.kind == TrimCause::Kind::kRequest) return;
  // Each cause has its own summary and interval. Otherwise the first eviction could go unreported
  // for an hour after a routine report of retention.
  Summary& summary = summaries_[applied.cause.kind];
  const ShardKey shard = net::shard_of(applied.key);
  const bool listed = summary.shards.size() < kShardsMax || summary.shards.contains(shard);
  Deletion& deletion = listed ? summary.shards[shard] : summary.others;
  if (deletion.records == 0) {
    // The stream may no longer exist when the report is due.
    deletion.shard_name = fmt::format("{}/{}", deps_.name_of(shard.stream), shard.shard.value());
    deletion.from = applied.from;
  }
  deletion.to = to;
  deletion.records += records;
  deletion.evidence = applied.cause.evidence;
}

void Trimmer::on_tick(const Now& now) {
  for (auto& [kind, summary] : summaries_) {
    if (summary.shards.empty() || now.monotonic < summary.due) continue;
    summary.due = now.monotonic + kReportInterval;
    report(kind, summary);
  }
}

void Trimmer::flush() {
  for (auto& [kind, summary] : summaries_) report(kind, summary);
}

void Trimmer::warn_retention_paused() const {
  deps_.env.report(
      Severity::kWarn,
      fmt::format("group {}: retention is paused, because this node cannot confirm that its stream "
                  "settings are current; check group 0 with 'logctl cluster status'",
                  deps_.group.value()));
}

void Trimmer::report(TrimCause::Kind kind, Summary& summary) const {
  const bool evicted = kind == TrimCause::Kind::kDiskLimit;
  const auto write = [&](const Deletion& deletion, const std::string& name,
                         const std::string& note) {
    const std::string text = fmt::format(
        "{} {} record{} of {}{}: {}", evicted ? "evicted" : "deleted", grouped(deletion.records),
        deletion.records == 1 ? "" : "s", name, note, deletion.evidence);
    deps_.env.report(Severity::kInfo, text + ". Further deletions are reported hourly");
    // What retention deletes follows from settings that the audit log already has.
    if (evicted) deps_.resources.audit({.action = "evict records", .name = name, .detail = text});
  };
  for (const auto& [shard, deletion] : std::exchange(summary.shards, {})) {
    write(deletion, deletion.shard_name,
          fmt::format(" (offsets {} to {})", deletion.from.value(), deletion.to.value() - 1));
  }
  if (const Deletion others = std::exchange(summary.others, {}); others.records > 0) {
    write(others, fmt::format("group {}", deps_.group.value()), " in other shards, most recently");
  }
}

}  // namespace lignum::server
