#include "server/alerts/rule_requests.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/logql/logql.h"
#include "net/proto/alert_log.pb.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/rules.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/principal.h"
#include "server/alerts/alert_templates.h"
#include "server/alerts/backtest.h"
#include "server/alerts/cluster_records.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/erase_request.h"
#include "server/alerts/evaluator.h"
#include "server/alerts/notification_format.h"
#include "server/alerts/recent_events.h"
#include "server/alerts/rule_access.h"
#include "server/alerts/rule_json.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/scan.h"
#include "server/audit/audit_log.h"  // IWYU pragma: keep
#include "server/base/stream_validation.h"
#include "server/group/metadata_cache.h"
#include "server/group/router.h"
#include "server/process/outbound_http.h"
#include "server/service/call.h"
#include "server/state/meta/rule_table.h"
#include "storage/format/feature_level.h"
#include "storage/query/loki_field_names.h"
#include "storage/text/units.h"

namespace lignum::server::alerts {

namespace {

using Action = wire::AlertsRequest;

constexpr std::size_t kListBytes = std::size_t{2} << 20;
constexpr std::size_t kListedSeriesMax = 10;
constexpr std::ptrdiff_t kRulesPerOwnerMax = 250;
constexpr std::size_t kHistoryEventsDefault = 100;

// True if `after` differs from `before` only in being muted, unmuted or paused.
bool only_silences(const schema::AlertRule& before, schema::AlertRule after) {
  after.set_muted_until_us(before.muted_until_us());
  if (after.paused()) after.set_paused(before.paused());
  return after.SerializeAsString() == before.SerializeAsString();
}

// Returns what a new owner inherits: what the rule computes, but not who learns its results or
// whether it runs. This lists what is kept, so that a later setting is not inherited by oversight.
schema::AlertRule inheritable_part(const schema::AlertRule& rule) {
  schema::AlertRule part;
  part.set_name(rule.name());
  part.set_owner(rule.owner());
  *part.mutable_query() = rule.query();
  *part.mutable_labels() = rule.labels();
  *part.mutable_annotations() = rule.annotations();
  part.set_expire_ms(rule.expire_ms());
  part.set_created_us(rule.created_us());
  part.set_changed_us(rule.changed_us());
  part.set_started_us(rule.started_us());
  return part;
}

// Names a part of the rule that needs kAlertExtensionsLevel. Empty if it has none.
std::string_view extension_in(const schema::AlertRule& rule) {
  if (rule.samples() != 0) return "sending sample lines";
  if (rule.query().keep_firing_for_ms() != 0) return "keep_firing_for";
  if (watches_sources(rule.query())) return "forget_after";
  const bool are_basic =
      AlertTemplates::are_basic(rule.labels()) && AlertTemplates::are_basic(rule.annotations());
  return are_basic ? "" : "a template with more than $labels.NAME and $value";
}

// For the audit log. `list` is null if there is no restriction.
std::string allow_list_text(const schema::AlertAllowList* list) {
  if (list == nullptr) return "everyone";
  return fmt::format("[{}]", fmt::join(list->names(), ","));
}

// One request, with the metadata as of its start.
class RuleRequest {
 public:
  RuleRequest(const RequestDeps& deps, const Call& call)
      : deps_(deps),
        call_(call),
        request_(call.request.alerts()),
        name_(request_.name()),
        caller_(call.caller),
        audit_(call.audit),
        users_(deps.node.metadata.users()),
        rules_(deps.node.metadata.rules()),
        now_(deps.node.router.now().wall),
        principal_(*users_, deps.node.access, call.caller),
        user_(principal_.user()),
        is_admin_(principal_.is_admin()) {}

  Result<std::string> serve() {
    // The user was removed since the request was admitted.
    if (user_ == nullptr && !is_admin_) return fail(Errc::kUnauthenticated, "log in first");
    switch (request_.action()) {
      case Action::LIST:
        return list();
      case Action::GET: {
        TRY_ASSIGN(rule, find_visible());
        return shown(*rule, current_status(), SIZE_MAX);
      }
      case Action::CREATE:
      case Action::CHANGE:
      case Action::REPLACE:
      case Action::CHECK_ONLY:
        return put();
      case Action::REMOVE:
        return remove();
      case Action::HISTORY:
        return history();
      case Action::ERASE:
        return serve_erase_request(deps_, call_);
      case Action::BACKTEST:
        return backtest();
      case Action::LIST_RECEIVERS:
        return list_receivers();
      case Action::ADD_RECEIVER:
      case Action::SET_RECEIVER:
      case Action::REMOVE_RECEIVER:
      case Action::CHECK_RECEIVER:
        return change_receiver();
      case Action::TEST_RECEIVER:
        return test_receiver();
      case Action::RESTRICT_RECEIVER:
      case Action::RESTRICT_OWNERS:
        return change_restriction();
      case wire::AlertsRequest_Action_AlertsRequest_Action_INT_MIN_SENTINEL_DO_NOT_USE_:
      case wire::AlertsRequest_Action_AlertsRequest_Action_INT_MAX_SENTINEL_DO_NOT_USE_:
        break;
    }
    return fail(Errc::kUnsupported, "this node does not support the request about alerts");
  }

 private:
  [[nodiscard]] std::string own_name() const { return user_ == nullptr ? "" : user_->name; }
  [[nodiscard]] bool acts_for(const std::string& owner) const { return principal_.acts_for(owner); }
  [[nodiscard]] bool may_view(const schema::AlertRule& rule) const {
    return principal_.may_view(
        {.owner = rule.owner(), .streams = rule.query().streams(), .viewers = rule.viewers()});
  }
  [[nodiscard]] const char* kind() const { return request_.metric() ? "metric" : "alert"; }

  [[nodiscard]] Result<const schema::AlertRule*> find_visible() const {
    TRY(check_name(kind(), name_));
    const auto found = rules_->rules.find(name_);
    if (found != rules_->rules.end() && found->second->query().metric() == request_.metric() &&
        may_view(*found->second)) {
      return found->second.get();
    }
    return fail(Errc::kNotFound, fmt::format("{} '{}' does not exist{}", kind(), name_,
                                             is_admin_ ? "" : ", or you may not view it"));
  }

  // Finds the rule for a change.
  [[nodiscard]] Result<const schema::AlertRule*> find() const {
    TRY_ASSIGN(rule, find_visible());
    if (acts_for(rule->owner())) return rule;
    return fail(Errc::kPermissionDenied,
                fmt::format("only its owner and administrators may change {} '{}'", kind(), name_));
  }

  [[nodiscard]] std::string shown(const schema::AlertRule& rule, const EvaluatorStatus& status,
                                  std::size_t series_max) const {
    // The evaluator may still have the series of an earlier version, which read other streams.
    const schema::AlertRuleState& state = state_of(rule, status);
    if (state.has_rule() && !may_view(state.rule())) return rule_json(rule, {}, 0, now_, false);
    return rule_json(rule, status, series_max, now_, acts_for(rule.owner()));
  }

  // Also reports the receivers that a rule may not use, before a notification fails for that
  // reason.
  [[nodiscard]] EvaluatorStatus current_status() const {
    EvaluatorStatus status = deps_.status();
    const auto stored = deps_.node.metadata.rules();
    for (const auto& [name, rule] : stored->rules) {
      const Result<void> allowed = check_receivers(*rule, *stored, *users_);
      if (!allowed) status.delivery_errors[name] = allowed.error().message();
    }
    return status;
  }

  Result<std::string> list() {
    // The caller pays for the time, but does not hold a thread to wait for its quota.
    const ClusterRecords::Owner payer(deps_.records, own_name(), deps_.check);
    const EvaluatorStatus status = current_status();
    const bool metric = request_.metric();
    std::string out;
    for (auto at = rules_->rules.upper_bound(name_); at != rules_->rules.end(); ++at) {
      const schema::AlertRule& rule = *at->second;
      if (rule.query().metric() != metric) continue;
      TRY(deps_.check());
      if (!may_view(rule)) continue;
      if (out.size() >= kListBytes) return R"({"rules":[)" + out + R"(],"more":true})";
      out += (out.empty() ? "" : ",") + shown(rule, status, metric ? SIZE_MAX : kListedSeriesMax);
    }
    return R"({"rules":[)" + out + "]}";
  }

  // Returns the rule that the document of a change is applied to.
  [[nodiscard]] Result<schema::AlertRule> base_of_change() const {
    const bool exists = rules_->rules.contains(name_);
    if (request_.action() == Action::CHANGE) {
      TRY_ASSIGN(rule, find());
      return *rule;
    }
    TRY(check_new_name(kind(), name_));
    const auto replaced = find();
    if (exists && (request_.action() == Action::CREATE || !replaced)) {
      return fail(Errc::kAlreadyExists,
                  fmt::format("an alert or a metric called '{}' exists; change it, or choose "
                              "another name",
                              name_));
    }
    schema::AlertRule rule = exists ? **replaced : schema::AlertRule();
    rule.clear_query();
    rule.clear_labels();
    rule.clear_annotations();
    rule.set_name(name_);
    rule.mutable_query()->set_metric(request_.metric());
    return rule;
  }

  [[nodiscard]] Result<void> check_owner(const schema::AlertRule& rule) const {
    const std::string& owner = rule.owner();
    if (!acts_for(owner)) {
      return fail(Errc::kPermissionDenied, "owner: only an administrator can name another user");
    }
    if (owner.empty()) return {};
    TRY(check_name("user", owner));
    const auto user = users_->find(owner);
    if (user == users_->end()) {
      return fail(Errc::kInvalidArgument, fmt::format("owner: there is no user '{}'", owner));
    }
    for (const std::string& stream : rule.query().streams()) {
      if (!check_stream_name(stream) || user->second.may(Permission::kRead, stream)) continue;
      return fail(Errc::kPermissionDenied,
                  fmt::format("the rule's owner '{}' may not read {}", owner, stream));
    }
    const auto owned = std::ranges::count_if(rules_->rules, [&](const auto& each) {
      return each.first != name_ && each.second->owner() == owner;
    });
    if (is_admin_ || owned < kRulesPerOwnerMax) return {};
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' has {} rules, which is the limit; delete some, or ask an "
                            "administrator to add this one",
                            owner, owned));
  }

  // The streams of a LogQL rule are known only from its plan. Like those that check_owner() sees,
  // they need not exist yet.
  [[nodiscard]] Result<void> check_selected_streams(const std::string& owner,
                                                    const RulePlan& plan) const {
    const auto user = users_->find(owner);
    if (user == users_->end() || !plan.query().logql()) return {};
    for (const RulePlan::Selector& selector : plan.selectors()) {
      for (const std::string& stream : selector.aggregation->source.lines.required_streams) {
        if (!check_stream_name(stream) || user->second.may(Permission::kRead, stream)) continue;
        return fail(Errc::kPermissionDenied,
                    fmt::format("the rule's owner '{}' may not read {}; {}", owner, stream,
                                logql::stream_label_advice(stream)));
      }
    }
    return {};
  }

  [[nodiscard]] Result<void> check_rule_viewers(const schema::AlertRule& rule,
                                                const schema::AlertRule* before) const {
    if (rule.viewers().empty()) return {};
    TRY(deps_.node.metadata.require_feature_level(kDocumentsLevel, "the list of a rule's viewers"));
    // `logctl apply` checks everything before it creates the roles.
    if (request_.action() == Action::CHECK_ONLY) return {};
    return check_viewers(rule.viewers(), before != nullptr ? before->viewers() : NameList(),
                         *users_);
  }

  // `before` is null for a new rule.
  [[nodiscard]] Result<void> check_may_store(const schema::AlertRule& rule,
                                             const schema::AlertRule* before) const {
    if (before != nullptr && only_silences(*before, rule)) return {};
    TRY(check_rule_viewers(rule, before));
    TRY(check_receivers(rule, *rules_, *users_));
    if (is_admin_) return {};
    TRY(check_may_own(rule.owner(), *rules_, *users_));
    // The limit for each owner alone would let one person with three roles take every place.
    const auto held = std::ranges::count_if(
        rules_->rules, [this](const auto& each) { return acts_for(each.second->owner()); });
    const std::size_t left = kRulesMax - rules_->rules.size();
    if (before != nullptr || std::cmp_less(held, left)) return {};
    return fail(
        Errc::kInvalidArgument,
        fmt::format("you and your roles have {} rules, and the cluster has room for only {} "
                    "more; delete some, or ask an administrator to add this one",
                    held, left));
  }

  [[nodiscard]] Result<void> check_feature_level(const schema::AlertRule& rule) const {
    if (rule.expire_ms() != 0) {
      TRY(deps_.node.metadata.require_feature_level(kRuleCoverageLevel, "the expiry of series"));
    }
    const std::string_view extension = extension_in(rule);
    if (extension.empty()) return {};
    return deps_.node.metadata.require_feature_level(kAlertExtensionsLevel, extension);
  }

  // The caller pays for compiling the templates, even if the change is then refused.
  [[nodiscard]] Result<ChangedRule> read_change(const schema::AlertRule& base) const {
    const ClusterRecords::Owner payer(deps_.records, own_name(), deps_.check);
    return change_rule(base, request_.json(), now_);
  }

  // Applies the request for another owner than that of `base`. The viewers and receivers that one
  // owner chose must not learn what another may read, so only those in the request apply.
  [[nodiscard]] Result<schema::AlertRule> transfer(const schema::AlertRule& base,
                                                   ChangedRule changed) const {
    TRY_ASSIGN(fresh, read_change(inheritable_part(base)));
    schema::AlertRule& rule = changed.rule;
    fresh.rule.set_owner(rule.owner());
    if (wall_time(rule.muted_until_us()) <= now_) rule.clear_muted_until_us();
    if (changed.names_owner || fresh.rule.SerializeAsString() == rule.SerializeAsString())
      return std::move(fresh.rule);
    // Merely editing a query must not silence an alert. A rule that can already read everything
    // does not need the caller's permissions, and so stays with its owner.
    const auto previous = users_->find(base.owner());
    if (base.owner().empty() ||
        (previous != users_->end() && previous->second.may(Permission::kAdmin, {}))) {
      rule.set_owner(base.owner());
      return std::move(rule);
    }
    return fail(Errc::kInvalidArgument,
                "owner: this change would give the rule a new owner, which resets its receivers, "
                "viewers, samples, pause and mute; name the owner, for example with --owner");
  }

  // Returns the changed rule, if it is valid.
  [[nodiscard]] Result<schema::AlertRule> changed_rule() const {
    TRY_ASSIGN(base, base_of_change());
    TRY_ASSIGN(changed, read_change(base));
    schema::AlertRule& rule = changed.rule;
    const auto known = rules_->rules.find(name_);
    const schema::AlertRule* const before =
        known == rules_->rules.end() ? nullptr : known->second.get();
    // Nobody can make a rule read with the permissions of another user.
    const bool reads_other = before == nullptr || before->query().text() != rule.query().text() ||
                             !std::ranges::equal(before->query().streams(), rule.query().streams());
    if (!changed.names_owner) {
      rule.set_owner(reads_other ? principal_.default_owner(rule.query().streams()) : base.owner());
    }
    if (before != nullptr && rule.owner() != before->owner()) {
      TRY_ASSIGN(transferred, transfer(base, changed));
      rule = std::move(transferred);
    }
    // A rule that is failing can still be muted and paused.
    const bool changes_access = reads_other || rule.owner() != before->owner();
    if (changes_access) TRY(check_owner(rule));
    if (request_.metric() && query::label_name(name_) != name_) {
      return fail(Errc::kInvalidArgument,
                  "the name of a metric has only letters, digits and '_', and no digit first");
    }
    TRY(check_feature_level(rule));
    TRY(check_rule(rule, *rules_));
    TRY(check_may_store(rule, before));
    if (before == nullptr || (changes_access && rule.query().logql()) ||
        before->query().SerializeAsString() != rule.query().SerializeAsString()) {
      // The owner pays for the time, but the request does not wait for its quota. It would hold one
      // of the threads that an administrator needs to delete rules.
      ClusterRecords::Owner owner(deps_.records, rule.owner(), deps_.check);
      TRY_ASSIGN(plan, RulePlan::compile(rule.query(), owner.memory()));
      TRY(deps_.node.metadata.require_feature_level(plan->feature_level(),
                                                    "the syntax of this query"));
      if (changes_access) TRY(check_selected_streams(rule.owner(), *plan));
    }
    return std::move(rule);
  }

  Result<std::string> put() {
    TRY_ASSIGN(rule, changed_rule());
    if (request_.action() == Action::CHECK_ONLY) return rule_json(rule, {}, 0, now_);
    // Each change stores the rule's whole state, which is much larger than the request.
    if (!is_admin_ && deps_.status().indebted_owners.contains(rule.owner())) {
      return fail(Errc::kOverloaded,
                  fmt::format("the rules of '{}' are above their rate of writes to __alerts; retry "
                              "later, or delete rules",
                              rule.owner()));
    }
    if (audit_) {
      const auto before = rules_->rules.find(name_);
      deps_.node.audit->set_detail(
          *audit_, describe_rule_change(
                       rule, before == rules_->rules.end() ? nullptr : before->second.get()));
    }
    schema::RuleCommand command;
    command.set_expected_changed_us(rule.changed_us());
    *command.mutable_put_rule() = rule;
    TRY(deps_.store.propose(std::move(command), own_name(), audit_));
    const auto stored = deps_.node.metadata.rules();
    const auto found = stored->rules.find(name_);
    return rule_json(found == stored->rules.end() ? rule : *found->second, current_status(),
                     SIZE_MAX, now_);
  }

  Result<std::string> remove() {
    TRY_ASSIGN(rule, find());
    schema::RuleCommand command;
    command.set_remove_rule(name_);
    command.set_expected_changed_us(rule->changed_us());
    TRY(deps_.store.propose(std::move(command), own_name(), audit_));
    return "{}";
  }

  Result<std::string> history() {
    TRY_ASSIGN(rule, find_visible());
    if (request_.limit() > kHistoryEventsMax) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("at most {} events can be requested", kHistoryEventsMax));
    }
    ClusterRecords::Owner reader(deps_.records, own_name(), deps_.check);
    net::Grant memory = reader.memory();
    const std::size_t limit = request_.limit() == 0 ? kHistoryEventsDefault : request_.limit();
    // This comes first, or an event that follows the read would seem to be lost.
    const EvaluatorStatus status = deps_.status();
    // Earlier events have labels from the streams of earlier versions.
    TRY_ASSIGN(events,
               deps_.store.history(
                   *rule, limit, [this](const schema::AlertRule& then) { return may_view(then); },
                   reader, memory));
    const schema::AlertRuleState& state = state_of(*rule, status);
    if (may_view(state.rule())) complete_history(state, limit, events);
    return history_json(events);
  }

  [[nodiscard]] Result<BacktestOptions> backtest_range(
      std::shared_ptr<const RulePlan> plan, const std::vector<std::string>& streams) const {
    if (deps_.node.audit && !streams.empty()) {
      deps_.node.audit->note_query(caller_, streams.front(), streams.size());
    }
    const auto table = deps_.node.router.table();
    WallTime created = now_;
    for (const std::string& name : streams) {
      const net::StreamRoute* const stream = table->find(name);
      if (stream != nullptr) created = std::min(created, stream->created);
    }
    const WallTime until = request_.has_until_us() ? std::clamp(wall_time(request_.until_us()),
                                                                WallTime(30 * kDay), now_)
                                                   : now_;
    const Duration longest = (Backtest::kEvaluationsMax - 1) * plan->every();
    const WallTime since = request_.has_since_us() ? wall_time(request_.since_us())
                                                   : until - std::min(7 * kDay, longest);
    if (since > until) return fail(Errc::kInvalidArgument, "the test must begin before it ends");
    const std::int64_t last = plan->due_at(until);
    const std::int64_t first = std::min(plan->due_at(std::max(since, created)) + 1, last);
    if (last - first >= Backtest::kEvaluationsMax) {
      return fail(Errc::kInvalidArgument,
                  fmt::format("a test has at most {} evaluations, which cover {} for this rule",
                              grouped(Backtest::kEvaluationsMax),
                              human_duration(std::chrono::floor<std::chrono::hours>(longest))));
    }
    return BacktestOptions{.plan = std::move(plan),
                           .first = first,
                           .last = last,
                           .window_memory = deps_.records.memory_of(own_name()),
                           .chart_memory = deps_.records.memory_of(own_name()),
                           .evaluation_memory = deps_.records.memory_of(own_name())};
  }

  Result<std::string> backtest() {
    schema::AlertRule base;
    if (!name_.empty()) {
      TRY_ASSIGN(saved, find_visible());
      base = *saved;
    }
    if (request_.metric()) return fail(Errc::kInvalidArgument, "only alerts have a back-test");
    TRY_ASSIGN(changed, read_change(base));
    ClusterRecords::Owner owner(deps_.records, own_name(), deps_.check);
    const Check always = [] { return Result<void>(); };
    const Check pace = [&] { return owner.pace(always); };
    TRY(pace());
    TRY_ASSIGN(plan, RulePlan::compile(changed.rule.query(), owner.memory()));
    TRY_ASSIGN(readable, owner.readable_streams());
    net::Grant source_memory = owner.memory();
    TRY_ASSIGN(sources, plan->resolve(readable, source_memory, pace, "you"));
    const std::vector<std::string> streams = streams_of(sources);
    TRY_ASSIGN(options, backtest_range(plan, streams));
    options.check = pace;
    const auto scan = [&](std::int64_t after, std::int64_t last) -> Result<Buckets> {
      SharedRead shared{.from = plan->time_of(after),
                        .until = plan->time_of(last),
                        .streams = streams,
                        .rules = {{.plan = plan, .sources = sources}}};
      TRY_ASSIGN(buckets, owner.read(std::move(shared), always));
      return std::move(buckets.front());
    };
    TRY_ASSIGN(result, run_backtest(std::move(options), scan));
    return backtest_json(result, *plan);
  }

  [[nodiscard]] std::string list_receivers() const {
    if (is_admin_) return receivers_json(*rules_, true);
    RuleSet usable;
    for (const auto& each : rules_->receivers) {
      if (check_may_notify(own_name(), *each.second, *users_)) usable.receivers.insert(each);
    }
    return receivers_json(usable, false);
  }

  [[nodiscard]] Result<void> check_allowed_names(const schema::AlertAllowList& list) const {
    for (const std::string& name : list.names()) {
      TRY(check_name("user", name));
      if (users_->contains(name)) continue;
      return fail(Errc::kInvalidArgument,
                  fmt::format("allow: there is no user or role '{}'", name));
    }
    return {};
  }

  Result<std::string> change_restriction() {
    TRY(deps_.node.metadata.require_feature_level(kAlertRestrictionsLevel,
                                                  "restricting alerts and receivers"));
    const bool of_receiver = request_.action() == Action::RESTRICT_RECEIVER;
    const schema::AlertAllowList* before = rules_->owners.get();
    if (of_receiver) {
      TRY_ASSIGN(receiver, find_receiver());
      before = receiver->has_allowed() ? &receiver->allowed() : nullptr;
    }
    TRY_ASSIGN(restriction, parse_restriction(of_receiver ? name_ : "", request_.json()));
    TRY(check_allowed_names(restriction.allowed()));
    if (audit_) {
      const auto* const after = restriction.has_allowed() ? &restriction.allowed() : nullptr;
      deps_.node.audit->set_detail(*audit_, fmt::format("allow={} (was {})", allow_list_text(after),
                                                        allow_list_text(before)));
    }
    schema::RuleCommand command;
    *command.mutable_restriction() = restriction;
    TRY(deps_.store.propose(std::move(command), own_name(), audit_));
    return excluded_rules_json(excluded_rules(restriction, *deps_.node.metadata.rules(), *users_));
  }

  [[nodiscard]] Result<std::shared_ptr<const schema::AlertReceiver>> find_receiver() const {
    TRY(check_name("receiver", name_));
    const auto found = rules_->receivers.find(name_);
    if (found != rules_->receivers.end()) return found->second;
    return fail(Errc::kNotFound, fmt::format("receiver '{}' does not exist", name_));
  }

  Result<std::string> change_receiver() {
    TRY(check_name("receiver", name_));
    schema::RuleCommand command;
    if (request_.action() == Action::REMOVE_RECEIVER) {
      command.set_remove_receiver(name_);
      TRY(deps_.store.propose(std::move(command), own_name(), audit_));
      return "{}";
    }
    TRY_ASSIGN(receiver, parse_receiver(name_, request_.json()));
    if (request_.action() == Action::SET_RECEIVER) receiver.clear_allowed();
    if (receiver.has_allowed()) {
      TRY(deps_.node.metadata.require_feature_level(kAlertRestrictionsLevel,
                                                    "restricting receivers"));
    }
    if (request_.action() == Action::CHECK_RECEIVER) {
      const auto stored = find_receiver();
      return fmt::format(R"({{"same_url":{}}})", stored && (*stored)->url() == receiver.url());
    }
    TRY(check_allowed_names(receiver.allowed()));
    if (audit_ && receiver.has_allowed()) {
      deps_.node.audit->set_detail(*audit_, "allow=" + allow_list_text(&receiver.allowed()));
    }
    *(request_.action() == Action::ADD_RECEIVER ? command.mutable_add_receiver()
                                                : command.mutable_set_receiver()) = receiver;
    TRY(deps_.store.propose(std::move(command), own_name(), audit_));
    // Not an error, because the setting or the host's address can still change.
    const Result<void> permitted = check_outbound_host(deps_.outbound, receiver.url());
    return permitted ? "{}" : warning_json(permitted.error().message());
  }

  Result<std::string> test_receiver() {
    TRY_ASSIGN(receiver, find_receiver());
    Delivery delivery{.receiver = receiver, .notification = {}};
    schema::AlertNotification& test = delivery.notification;
    test.set_time_us(to_micros(now_));
    test.add_series()->set_firing_us(to_micros(now_));
    test.mutable_rule()->set_name(std::string(kTestAlertName));
    encode_labels({{"summary", "A test of the receiver " + name_}},
                  *test.mutable_rule()->mutable_annotations());
    Result<void> delivered = deps_.deliver(delivery);
    // The test must not leave an incident open. Alertmanager ends the alert by itself, and would
    // not pass on one that is resolved at once.
    if (delivered && delivery.receiver->kind() == schema::AlertReceiver::WEBHOOK) {
      test.set_number(1);
      test.mutable_series(0)->set_resolved_us(to_micros(now_));
      delivered = deps_.deliver(delivery);
    }
    if (delivered) return "{}";
    // Not the code of the error: clients would retry some, or take them for their own.
    return fail(Errc::kInvalidArgument, fmt::format("receiver '{}' did not accept the test: {}",
                                                    name_, delivered.error().message()));
  }

  const RequestDeps& deps_;
  const Call& call_;
  const wire::AlertsRequest& request_;
  const std::string& name_;
  const Caller& caller_;
  const std::shared_ptr<AuditTicket> audit_;
  const MetadataCache::UsersPtr users_;
  const std::shared_ptr<const RuleSet> rules_;
  const WallTime now_;
  const Principal principal_;
  // Null with the token, and without a login.
  const User* const user_;
  const bool is_admin_;
};

}  // namespace

Result<std::string> serve_rule_request(const RequestDeps& deps, const Call& call) {
  TRY(deps.check());
  const bool needs_leader = call.request.alerts().action() != Action::BACKTEST;
  if (needs_leader) TRY(deps.store.check_leader());
  TRY(deps.store.confirm_metadata());
  // A node that was replaced as the leader has stale states.
  if (needs_leader) TRY(deps.store.check_leader());
  return RuleRequest(deps, call).serve();
}

}  // namespace lignum::server::alerts
