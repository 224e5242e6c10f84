#include "server/alerts/stream_coverage.h"

#include <algorithm>
#include <cstdint>
#include <expected>
#include <optional>
#include <span>
#include <string>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/scan.h"
#include "storage/format/checksums.h"

namespace lignum::server::alerts {

namespace {

// True if the rule has read a stream that still exists, and that its owner may no longer read.
Result<bool> has_forbidden_stream(const schema::AlertCoverage& before, const RulePlan& plan,
                                  OwnerAccess& owner, const Check& check) {
  TRY_ASSIGN(formerly, owner.streams_allowed_by(before.permissions()));
  net::Grant memory = owner.memory();
  const auto sources = plan.resolve(formerly, memory, check);
  if (!sources && sources.error().code() == Errc::kNotFound) return false;
  if (!sources) return std::unexpected(sources.error());
  return std::ranges::any_of(streams_of(*sources), [&](const std::string& name) {
    return owner.id_of(name).value() <= before.newest_stream() && !owner.may_read(name);
  });
}

}  // namespace

Result<schema::AlertCoverage> update_coverage(const Scan& scan, const RulePlan& plan,
                                              std::span<const std::string> streams,
                                              OwnerAccess& owner, const Check& check) {
  const schema::AlertCoverage& before = scan.state->coverage();
  schema::AlertCoverage after = before;
  const std::string permissions = owner.permissions();
  if (before.streams() > 0 && permissions != before.permissions()) {
    TRY_ASSIGN(is_revoked, has_forbidden_stream(before, plan, owner, check));
    if (is_revoked) {
      after.set_revoked(crc32c(std::as_bytes(std::span(permissions))) | 1U);
      return after;
    }
  }
  after.clear_revoked();
  after.set_permissions(permissions);
  after.set_streams(streams.size());
  // IDs only grow, so a new stream cannot stand in for a deleted one, even with the same name.
  std::uint64_t kept = 0;
  for (const std::string& name : streams) {
    const std::uint64_t id = owner.id_of(name).value();
    if (id <= before.newest_stream()) ++kept;
    after.set_newest_stream(std::max(after.newest_stream(), id));
  }
  if (kept < before.streams()) {
    after.set_deleted_us(to_micros(scan.now));
    const bool has_new_named =
        std::ranges::any_of(plan.query().streams(), [&](const std::string& name) {
          return std::ranges::binary_search(streams, name) &&
                 owner.id_of(name).value() > before.newest_stream();
        });
    // What a deleted stream held is unknown, but one that has just had matches probably had more.
    const bool was_busy = std::ranges::any_of(scan.window->busy_streams(), [&](const auto& each) {
      return !std::ranges::binary_search(streams, each.first) ||
             owner.id_of(each.first).value() > before.newest_stream();
    });
    if (kept == 0 || has_new_named || was_busy) after.set_replaced_us(to_micros(scan.now));
  }
  return after;
}

std::optional<Omission> lost_streams(const Scan& scan, const RulePlan& plan,
                                     const schema::AlertCoverage& coverage) {
  const std::int64_t last = plan.due_at(scan.until);
  if (coverage.revoked() != 0) {
    return Omission{.reason =
                        "the rule's owner may no longer read some of its streams; restore the "
                        "permission, or save the rule again to watch only the others",
                    .last = last};
  }
  // Idle streams of a pattern come and go. That matters only if the window is read a second time,
  // because it would then lack records that earlier evaluations have counted.
  const bool reads_again = scan.from < wall_time(scan.state->evaluated_us());
  const WallTime deleted = wall_time(reads_again ? coverage.deleted_us() : coverage.replaced_us());
  if (deleted <= scan.from) return std::nullopt;
  return Omission{.reason =
                      "a stream was deleted with records that the rule may need; wait until "
                      "they have left the window, or save the rule again to do without them",
                  .last = std::min(last, plan.due_at(deleted) + 1)};
}

bool resets_coverage(const schema::AlertRuleState& state, const schema::AlertRule& rule) {
  const schema::AlertRule& before = state.rule();
  const bool has_lost = state.coverage().revoked() != 0 || state.coverage().deleted_us() != 0;
  if (has_lost && !state.error().empty() && before.muted_until_us() == rule.muted_until_us()) {
    return true;
  }
  return before.started_us() != rule.started_us() || before.owner() != rule.owner() ||
         before.query().text() != rule.query().text() ||
         !std::ranges::equal(before.query().streams(), rule.query().streams());
}

}  // namespace lignum::server::alerts
