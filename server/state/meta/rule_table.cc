#include "server/state/meta/rule_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/parse_proto.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/base/stream_validation.h"
#include "storage/node/state_store.h"

namespace lignum::server {

namespace {

template <class Map>
std::optional<std::string> encoded_entry(const Map& entries, std::string_view name) {
  const auto found = entries.find(name);
  return found == entries.end() ? std::nullopt : std::optional(found->second->SerializeAsString());
}

template <class Message, class Map>
Result<void> restore_entry(std::string_view name, std::string_view value, Map& entries) {
  auto message = std::make_shared<Message>();
  if (!parse_proto(*message, value) || message->name() != name) {
    return fail(Errc::kCorrupt, "the record of an alert rule or a receiver cannot be read");
  }
  entries.insert_or_assign(std::string(name), std::move(message));
  return {};
}

}  // namespace

Result<void> check_rule(const schema::AlertRule& rule, const RuleSet& set) {
  TRY(check_new_name("rule", rule.name()));
  schema::AlertRule settings = rule;
  settings.clear_paused();
  settings.clear_muted_until_us();
  settings.clear_created_us();
  settings.clear_changed_us();
  settings.clear_started_us();
  if (settings.ByteSizeLong() > kRuleBytesMax) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("rule '{}' has {} bytes, and the limit is {}; shorten its query or annotations",
                    rule.name(), settings.ByteSizeLong(), kRuleBytesMax));
  }
  if (std::cmp_greater(rule.receivers_size(), kReceiversPerRuleMax)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("a rule notifies at most {} receivers", kReceiversPerRuleMax));
  }
  for (const std::string& receiver : rule.receivers()) {
    TRY(check_name("receiver", receiver));
    if (set.receivers.contains(receiver)) continue;
    return fail(
        Errc::kInvalidArgument,
        fmt::format("receiver '{}' does not exist; 'logctl receivers ls' lists them", receiver));
  }
  if (set.rules.size() < kRulesMax || set.rules.contains(rule.name())) return {};
  return fail(Errc::kInvalidArgument,
              fmt::format("rule limit reached ({} alerts and metrics); delete some", kRulesMax));
}

Result<void> RuleTable::apply(const schema::RuleCommand& command, WallTime now) {
  const WallTime expected = wall_time(command.expected_changed_us());
  switch (command.body_case()) {
    case schema::RuleCommand::kPutRule:
      TRY(check_rule(command.put_rule(), set_));
      TRY(check_unchanged(command.put_rule().name(), expected));
      return put_rule(command.put_rule(), now);
    case schema::RuleCommand::kRemoveRule:
      TRY(check_unchanged(command.remove_rule(), expected));
      set_.rules.erase(command.remove_rule());
      note_change(kRulePrefix, command.remove_rule());
      return {};
    case schema::RuleCommand::kAddReceiver:
      if (set_.receivers.contains(command.add_receiver().name())) {
        return fail(Errc::kAlreadyExists,
                    fmt::format("receiver '{}' exists; change it with 'logctl receivers set'",
                                command.add_receiver().name()));
      }
      if (set_.receivers.size() >= kReceiversMax) {
        return fail(Errc::kInvalidArgument,
                    fmt::format("receiver limit reached ({}); delete some", kReceiversMax));
      }
      return put_receiver(command.add_receiver());
    case schema::RuleCommand::kSetReceiver:
      if (!set_.receivers.contains(command.set_receiver().name())) {
        return fail(Errc::kNotFound,
                    fmt::format("receiver '{}' does not exist", command.set_receiver().name()));
      }
      return put_receiver(command.set_receiver());
    case schema::RuleCommand::kRemoveReceiver:
      return remove_receiver(command.remove_receiver());
    case schema::RuleCommand::kRestriction:
      return put_restriction(command.restriction());
    case schema::RuleCommand::BODY_NOT_SET:
      break;
  }
  return fail(Errc::kInternal, "a rule command without a body");
}

Result<void> RuleTable::check_unchanged(const std::string& name, WallTime expected) const {
  const auto found = set_.rules.find(name);
  const WallTime changed = wall_time(found == set_.rules.end() ? 0 : found->second->changed_us());
  if (changed == expected) return {};
  return fail(Errc::kOffsetMismatch,
              fmt::format("rule '{}' was changed by another request; check it, and retry", name));
}

Result<void> RuleTable::put_rule(schema::AlertRule rule, WallTime now) {
  std::shared_ptr<const schema::AlertRule>& slot = set_.rules[rule.name()];
  // A counter cannot continue with another query.
  const bool continues = slot && slot->paused() == rule.paused() &&
                         (!rule.query().metric() ||
                          slot->query().SerializeAsString() == rule.query().SerializeAsString());
  rule.set_created_us(slot ? slot->created_us() : to_micros(now));
  rule.set_started_us(continues ? slot->started_us() : to_micros(now));
  rule.set_changed_us(to_micros(now));
  note_change(kRulePrefix, rule.name());
  slot = std::make_shared<const schema::AlertRule>(std::move(rule));
  return {};
}

Result<void> RuleTable::put_receiver(const schema::AlertReceiver& receiver) {
  TRY(check_new_name("receiver", receiver.name()));
  if (receiver.ByteSizeLong() > kRuleBytesMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("a receiver and its URL are limited to {} bytes", kRuleBytesMax));
  }
  std::shared_ptr<const schema::AlertReceiver>& slot = set_.receivers[receiver.name()];
  auto changed = std::make_shared<schema::AlertReceiver>(receiver);
  // A new URL must not open the receiver to every user.
  if (slot && slot->has_allowed()) *changed->mutable_allowed() = slot->allowed();
  slot = std::move(changed);
  note_change(kReceiverPrefix, receiver.name());
  return {};
}

Result<void> RuleTable::remove_receiver(const std::string& name) {
  if (!set_.receivers.contains(name)) {
    return fail(Errc::kNotFound, fmt::format("receiver '{}' does not exist", name));
  }
  for (const auto& [rule_name, rule] : set_.rules) {
    if (std::ranges::count(rule->receivers(), name) == 0) continue;
    return fail(
        Errc::kConflict,
        fmt::format("rule '{}' notifies '{}'; change or delete that rule first", rule_name, name));
  }
  set_.receivers.erase(name);
  note_change(kReceiverPrefix, name);
  return {};
}

Result<void> RuleTable::put_restriction(const schema::AlertRestriction& restriction) {
  if (restriction.allowed().ByteSizeLong() > kRuleBytesMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("the allowed names are limited to {} bytes; allow a role instead",
                            kRuleBytesMax));
  }
  const std::string& name = restriction.receiver();
  if (name.empty()) {
    set_.owners = restriction.has_allowed()
                      ? std::make_shared<const schema::AlertAllowList>(restriction.allowed())
                      : nullptr;
    note_change(kRulePrefix, name);
    return {};
  }
  const auto found = set_.receivers.find(name);
  if (found == set_.receivers.end()) {
    return fail(Errc::kNotFound, fmt::format("receiver '{}' does not exist", name));
  }
  auto changed = std::make_shared<schema::AlertReceiver>(*found->second);
  changed->clear_allowed();
  if (restriction.has_allowed()) *changed->mutable_allowed() = restriction.allowed();
  found->second = std::move(changed);
  note_change(kReceiverPrefix, name);
  return {};
}

void RuleTable::pause_alerts() {
  for (auto& [name, rule] : set_.rules) {
    auto paused = std::make_shared<schema::AlertRule>(*rule);
    if (rule->query().metric()) {
      paused->clear_receivers();
    } else {
      paused->set_paused(true);
    }
    rule = std::move(paused);
    note_change(kRulePrefix, name);
  }
}

void RuleTable::note_change(char prefix, const std::string& name) {
  changed_.insert(prefix + name);
  table_ = nullptr;
}

std::shared_ptr<const RuleSet> RuleTable::table() const {
  if (!table_) table_ = std::make_shared<const RuleSet>(set_);
  return table_;
}

void RuleTable::take_changes(std::vector<storage::StateWrite>& writes) {
  for (const std::string& key : std::exchange(changed_, {})) {
    const std::string_view name = std::string_view(key).substr(1);
    if (name.empty() && set_.owners) {
      writes.push_back({.key = key, .value = set_.owners->SerializeAsString()});
      continue;
    }
    writes.push_back({.key = key,
                      .value = key.starts_with(kRulePrefix) ? encoded_entry(set_.rules, name)
                                                            : encoded_entry(set_.receivers, name)});
  }
}

void RuleTable::for_each_rule(const Visitor& visit) const {
  if (set_.owners) visit(std::string(1, kRulePrefix), set_.owners->SerializeAsString());
  for (const auto& [name, rule] : set_.rules) visit(kRulePrefix + name, rule->SerializeAsString());
}

void RuleTable::for_each_receiver(const Visitor& visit) const {
  for (const auto& [name, receiver] : set_.receivers) {
    visit(kReceiverPrefix + name, receiver->SerializeAsString());
  }
}

Result<void> RuleTable::restore(std::string_view key, std::string_view value) {
  table_ = nullptr;
  if (key == std::string(1, kRulePrefix)) {
    auto owners = std::make_shared<schema::AlertAllowList>();
    if (!parse_proto(*owners, value)) {
      return fail(Errc::kCorrupt, "the record of who may own alert rules cannot be read");
    }
    set_.owners = std::move(owners);
    return {};
  }
  return key.starts_with(kRulePrefix)
             ? restore_entry<schema::AlertRule>(key.substr(1), value, set_.rules)
             : restore_entry<schema::AlertReceiver>(key.substr(1), value, set_.receivers);
}

}  // namespace lignum::server
