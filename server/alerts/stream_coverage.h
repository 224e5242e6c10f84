#pragma once

// Notices that a rule has lost some of its streams, because they were deleted or its owner may no
// longer read them. A pattern still selects the others then, so no read fails.
//
// A rule may select 100,000 streams, so its state has an AlertCoverage instead of their names.

#include <optional>
#include <span>
#include <string>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/scan.h"

namespace lignum::server::alerts {

// Returns what replaces the coverage of the scan's state, given the sorted `streams` that the rule
// selects from the last result of owner.readable_streams(). Fails like RulePlan::resolve().
[[nodiscard]] Result<schema::AlertCoverage> update_coverage(const Scan& scan, const RulePlan& plan,
                                                            std::span<const std::string> streams,
                                                            OwnerAccess& owner, const Check& check);

// Returns the intervals of the scan that lack the records of a lost stream.
[[nodiscard]] std::optional<Omission> lost_streams(const Scan& scan, const RulePlan& plan,
                                                   const schema::AlertCoverage& coverage);

// True if the change to `rule` accepts the streams that it selects now, whatever it has lost.
[[nodiscard]] bool resets_coverage(const schema::AlertRuleState& state,
                                   const schema::AlertRule& rule);

}  // namespace lignum::server::alerts
