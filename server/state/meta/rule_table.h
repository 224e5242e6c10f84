#pragma once

// The alert rules, the metrics from logs, and the receivers of notifications (docs/alerts.md).
//
// Part of the cluster metadata (meta_state.h) and changed only by its commands. The table checks
// names, limits and references. It does not parse queries, so that a new version of the query
// language cannot make replicas disagree.

#include <cstddef>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "storage/node/state_store.h"

namespace lignum::schema {
class AlertAllowList;
class AlertReceiver;
class AlertRestriction;
class AlertRule;
class RuleCommand;
}  // namespace lignum::schema

namespace lignum::server {

inline constexpr std::size_t kRulesMax = 1000;
inline constexpr std::size_t kReceiversMax = 100;
inline constexpr std::size_t kReceiversPerRuleMax = 8;
// Limit for the encoding of a rule, without its times, of a receiver, and of an allow list.
inline constexpr std::size_t kRuleBytesMax = 4096;

// An immutable snapshot of the table, by name. An unchanged rule keeps its pointer.
struct RuleSet {
  std::map<std::string, std::shared_ptr<const schema::AlertRule>, std::less<>> rules;
  std::map<std::string, std::shared_ptr<const schema::AlertReceiver>, std::less<>> receivers;
  // Who may own rules; null if that is not restricted.
  std::shared_ptr<const schema::AlertAllowList> owners{};
};

// Checks the name and size of `rule`, that its receivers are in `set`, and that `set` has space for
// it. Fails with kInvalidArgument.
[[nodiscard]] Result<void> check_rule(const schema::AlertRule& rule, const RuleSet& set);

class RuleTable {
 public:
  // The table is saved as key-value pairs whose key is one of these prefixes and a name.
  // RuleSet::owners is saved under kRulePrefix alone.
  static constexpr char kRulePrefix = 'l';
  static constexpr char kReceiverPrefix = 'r';
  using Visitor = CopyableFunction<void(std::string_view key, std::string_view value)>;

  // `now` is the append time of the command's entry. Changes nothing on failure: kInvalidArgument,
  // kAlreadyExists, kNotFound, or kOffsetMismatch if the rule has changed since it was read.
  Result<void> apply(const schema::RuleCommand& command, WallTime now);
  // Pauses all alert rules, after a restore. Metrics continue.
  void pause_alerts();

  // The newest snapshot; never null.
  [[nodiscard]] std::shared_ptr<const RuleSet> table() const;

  // take_changes() appends the pairs that changed since its last call, the for_each functions visit
  // pairs in the order of their keys, and restore() loads one or fails with kCorrupt.
  void take_changes(std::vector<storage::StateWrite>& writes);
  void for_each_rule(const Visitor& visit) const;
  void for_each_receiver(const Visitor& visit) const;
  Result<void> restore(std::string_view key, std::string_view value);

 private:
  [[nodiscard]] Result<void> check_unchanged(const std::string& name, WallTime expected) const;
  Result<void> put_rule(schema::AlertRule rule, WallTime now);
  Result<void> put_receiver(const schema::AlertReceiver& receiver);
  Result<void> remove_receiver(const std::string& name);
  Result<void> put_restriction(const schema::AlertRestriction& restriction);
  void note_change(char prefix, const std::string& name);

  RuleSet set_;
  // The keys that were changed or removed since the last take_changes().
  std::set<std::string> changed_;
  // A copy of `set_`; null after a change.
  mutable std::shared_ptr<const RuleSet> table_;
};

}  // namespace lignum::server
