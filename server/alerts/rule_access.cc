#include "server/alerts/rule_access.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "server/access/access_table.h"
#include "server/alerts/delivery_planner.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server::alerts {

namespace {

bool admits(const schema::AlertAllowList& list, const std::string& owner,
            const AccessTable& users) {
  const auto is_listed = [&list](const std::string& name) {
    return std::ranges::binary_search(list.names(), name);
  };
  if (owner.empty() || is_listed(owner)) return true;
  const auto user = users.find(owner);
  return user != users.end() && (user->second.may(Permission::kAdmin, {}) ||
                                 std::ranges::any_of(user->second.roles, is_listed));
}

}  // namespace

std::vector<std::string> excluded_rules(const schema::AlertRestriction& restriction,
                                        const RuleSet& rules, const AccessTable& users) {
  if (!restriction.has_allowed()) return {};
  const std::string& receiver = restriction.receiver();
  std::vector<std::string> names;
  for (const auto& [name, rule] : rules.rules) {
    if (!receiver.empty() && std::ranges::count(rule->receivers(), receiver) == 0) continue;
    if (!admits(restriction.allowed(), rule->owner(), users)) names.push_back(name);
  }
  return names;
}

Result<void> check_may_own(const std::string& owner, const RuleSet& rules,
                           const AccessTable& users) {
  if (rules.owners && !admits(*rules.owners, owner, users)) {
    return fail(
        Errc::kPermissionDenied,
        fmt::format("'{}' may not store alerts or metrics; choose another --owner, or ask an "
                    "administrator to allow it with 'logctl alerts restrict'",
                    owner));
  }
  return {};
}

Result<void> check_may_notify(const std::string& owner, const schema::AlertReceiver& receiver,
                              const AccessTable& users) {
  if (!receiver.has_allowed() || admits(receiver.allowed(), owner, users)) return {};
  return fail(
      Errc::kPermissionDenied,
      fmt::format("the rule's owner '{}' may not use this receiver; change --notify or --owner, "
                  "or ask an administrator to allow it with 'logctl receivers restrict'",
                  owner));
}

Result<void> check_receivers(const schema::AlertRule& rule, const RuleSet& rules,
                             const AccessTable& users) {
  for (const std::string& name : rule.receivers()) {
    const auto receiver = rules.receivers.find(name);
    if (receiver == rules.receivers.end()) continue;
    const Result<void> allowed = check_may_notify(rule.owner(), *receiver->second, users);
    if (!allowed) return fail(allowed.error().code(), name + ": " + allowed.error().message());
  }
  return {};
}

Result<Delivery> permitted_part(Delivery delivery, const AccessTable& users) {
  const std::string owner = delivery.notification.rule().owner();
  const schema::AlertReceiver& receiver = *delivery.receiver;
  const Result<void> allowed = check_may_notify(owner, receiver, users);
  if (allowed) return delivery;
  bool has_left = false;
  if (delivery.state) {
    const schema::AlertRule& current = delivery.state->rule();
    // The owner cannot undo any of this, so it cannot flood the receiver with resolutions.
    has_left = delivery.state->removed() || current.paused() ||
               std::ranges::count(current.receivers(), receiver.name()) == 0;
    if (!has_left && check_may_notify(current.owner(), receiver, users)) return delivery;
  }
  // The state would add the rule's other firing alerts to the request.
  delivery.state = nullptr;
  for (const auto& alert : std::exchange(*delivery.notification.mutable_series(), {})) {
    // A removed owner has lost its roles, but the receiver must learn that the rule has stopped.
    const bool reports_removal = !alert.error().empty() && !users.contains(owner);
    if (reports_removal || (has_left && alert.resolved_us() != 0)) {
      *delivery.notification.add_series() = alert;
    }
  }
  if (!delivery.notification.series().empty()) return delivery;
  return fail(Errc::kInvalidArgument, allowed.error().message());
}

}  // namespace lignum::server::alerts
