#pragma once

// The JSON documents about rules and receivers, which HTTP and the native protocol share.
// docs/alerts.md describes them.

#include <cstddef>
#include <span>
#include <string>
#include <string_view>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/alerts/backtest.h"
#include "server/alerts/evaluator.h"
#include "server/alerts/rule_plan.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server::alerts {

// Limit for a document from a client.
inline constexpr std::size_t kRuleJsonBytesMax = std::size_t{16} << 10;

struct ChangedRule {
  schema::AlertRule rule;
  // The document has an owner, which is not null.
  bool names_owner = false;
};
// Returns `rule` with the members of `document`. Validates them, but not the query as a whole
// (RulePlan::compile()). Fails with kInvalidArgument, naming the member.
[[nodiscard]] Result<ChangedRule> change_rule(schema::AlertRule rule, std::string_view document,
                                              WallTime now);
// Reads `kind` and `url`. The errors never contain the URL.
[[nodiscard]] Result<schema::AlertReceiver> parse_receiver(const std::string& name,
                                                           std::string_view document);
// Reads `allow`, and sorts its names. `receiver` is empty for the list of who may own rules.
[[nodiscard]] Result<schema::AlertRestriction> parse_restriction(const std::string& receiver,
                                                                 std::string_view document);

// Returns an empty state if the evaluator has none for this run and this owner of the rule.
[[nodiscard]] const schema::AlertRuleState& state_of(const schema::AlertRule& rule,
                                                     const EvaluatorStatus& status);
// Includes at most `series_max` series, those that fire first. `editable` tells the caller whether
// it may change the rule.
[[nodiscard]] std::string rule_json(const schema::AlertRule& rule, const EvaluatorStatus& status,
                                    std::size_t series_max, WallTime now, bool editable = true);
// Lists the settings of `rule` that differ from those of `before`, which may be null, for the audit
// log: "above=40 (was 30), paused=true (was false)". The text of the query is omitted.
[[nodiscard]] std::string describe_rule_change(const schema::AlertRule& rule,
                                               const schema::AlertRule* before);
[[nodiscard]] std::string receivers_json(const RuleSet& rules, bool with_allow_lists);
[[nodiscard]] std::string excluded_rules_json(std::span<const std::string> names);
[[nodiscard]] std::string warning_json(const std::string& warning);
[[nodiscard]] std::string history_json(std::span<const schema::AlertEvent> events);
[[nodiscard]] std::string backtest_json(const Backtest& result, const RulePlan& plan);

}  // namespace lignum::server::alerts
