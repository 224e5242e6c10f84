#pragma once

// Decides who may store rules, and whose rules may notify a receiver (docs/alerts.md).
//
// An allow list admits the users and roles that it names, the members of those roles,
// administrators, and rules without an owner. Its names are sorted. The checks fail with
// kPermissionDenied.

#include <string>
#include <vector>

#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "server/access/access_table.h"
#include "server/alerts/delivery_planner.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server::alerts {

// Returns the names of the stored rules that `restriction` concerns, and whose owners it excludes.
[[nodiscard]] std::vector<std::string> excluded_rules(const schema::AlertRestriction& restriction,
                                                      const RuleSet& rules,
                                                      const AccessTable& users);

// Checks that `owner` is not excluded by RuleSet::owners.
[[nodiscard]] Result<void> check_may_own(const std::string& owner, const RuleSet& rules,
                                         const AccessTable& users);
[[nodiscard]] Result<void> check_may_notify(const std::string& owner,
                                            const schema::AlertReceiver& receiver,
                                            const AccessTable& users);
// Checks all receivers of `rule` that exist.
[[nodiscard]] Result<void> check_receivers(const schema::AlertRule& rule, const RuleSet& rules,
                                           const AccessTable& users);
// Checks the receiver again, because the list or the owner may have changed since the rule was
// stored. Returns what may be sent. Fails with kInvalidArgument if that is nothing, like a
// rejection by the receiver.
[[nodiscard]] Result<Delivery> permitted_part(Delivery delivery, const AccessTable& users);

}  // namespace lignum::server::alerts
