#include "cli/apply/planner.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <expected>
#include <map>
#include <ranges>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/apply/data_loss.h"
#include "cli/apply/definitions.h"
#include "cli/apply/diff.h"
#include "cli/apply/kinds.h"
#include "cli/apply/plan.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "net/client/admin/admin_json.h"
#include "net/client/admin/documents.h"
#include "net/routing/stream_setting_table.h"
#include "raft/base/error.h"
#include "storage/text/cluster_settings.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

Result<json::object> put_marker(Session& session, const PlanStep& step, PutMode mode) {
  return put_document(session.client, DocumentKind::kMarker, step.marker(),
                      {{"set", step.set_after}}, mode);
}

// Returns "a, b, c and 7 more".
std::string first_names(const std::vector<std::string>& names) {
  constexpr std::size_t kNamesShown = 10;
  const std::span shown(names.data(), std::min(names.size(), kNamesShown));
  return fmt::format(
      "{}{}", fmt::join(shown, ", "),
      names.size() > kNamesShown ? fmt::format(" and {} more", names.size() - kNamesShown) : "");
}

// Returns the policy from which a new stream would get `member`: the one with the stream's name, or
// else the one with the longest prefix. Returns null if none has the member.
const ObjectsByName::value_type* deciding_policy(const ObjectsByName& policies,
                                                 const std::string& stream,
                                                 std::string_view member) {
  for (std::size_t cut = 0; cut <= stream.size() + 1; ++cut) {
    const auto found =
        policies.find(cut == 0 ? stream : stream.substr(0, stream.size() + 1 - cut) + "*");
    if (found != policies.end() && found->second.contains(member)) return &*found;
  }
  return nullptr;
}

// A new policy takes over streams from the `stored` ones that cover its pattern, so it counts as a
// change of their limits.
std::string new_policy_data_loss(const std::string& pattern, json::object members,
                                 const ObjectsByName& stored) {
  json::object inherited;
  for (const net::StreamSettingDef& def : net::kStreamSettings) {
    const auto* const policy = deciding_policy(stored, pattern, def.name);
    if (policy == nullptr || def.effect != net::SettingEffect::kDeletes) continue;
    inherited[def.name] = policy->second.at(def.name);
    members.emplace(def.name, inherited.at(def.name));
  }
  if (!inherited.empty()) return policy_data_loss(inherited, members);
  // Without a policy, a stream that is created explicitly is never evicted.
  const std::string evict = text_member(members, "evict");
  return evict.empty() || evict == "never" ? "" : "new streams may be evicted";
}

// Records arrive during a run, and a run can stop anywhere, so the states in between matter.
// Within a phase, the steps keep the order of their kinds.
int phase_of_step(const PlanStep& step) {
  const std::string_view list = step.kind->list;
  // A new stream would keep the limits of a policy that is pruned after its creation.
  if (list == "policies") return 0;
  // The plan has judged the other steps by the old undo window.
  if (list == "settings") return 7;
  // Other deletions come last, so that a renamed mask or alert is never missing. A drop rule
  // goes before the rules that mark the records which it must keep.
  if (!step.after) return step.before && step.before->contains("drop") ? 5 : 6;
  if (list != "ingest_rules") return 4;
  // A drop rule may rely on another rule that marks the records to keep.
  if (step.after->contains("drop")) return 3;
  // A new mask may take over streams from an existing one.
  return step.before ? 2 : 1;
}

class Planner {
 public:
  Planner(Session& session, const PlanOptions& options, Inventory stored)
      : session_(session),
        options_(options),
        plan_{.stored = std::move(stored)},
        result_(plan_.stored.objects) {}

  Result<Plan> run(std::span<const Definition> definitions) && {
    for (const ObjectKind& kind : object_kinds()) {
      for (const Definition& definition : definitions) {
        if (definition.list == kind.list) TRY(plan_definition(kind, definition));
      }
    }
    if (!options_.set.empty()) plan_removals();
    // An object that was refused would make these report errors that are only its consequences.
    if (!plan_.problems.empty()) return std::move(plan_);
    TRY(plan_existing_streams());
    for (PlanStep& step : plan_.steps) check_references(step);
    std::multimap<int, PlanStep> phases;
    for (PlanStep& step : std::exchange(plan_.steps, {})) {
      const int phase = phase_of_step(step);
      phases.emplace(phase, std::move(step));
    }
    for (auto& [phase, step] : phases) plan_.steps.push_back(std::move(step));
    return std::move(plan_);
  }

 private:
  // Returns a step that leaves the object as it is.
  [[nodiscard]] PlanStep step_for(const ObjectKind& kind, const std::string& name) const {
    PlanStep step{.kind = &kind, .name = name};
    const ObjectsByName& stored = plan_.stored.objects.at(kind.list);
    if (stored.contains(name)) step.before = step.after = stored.at(name);
    const auto set = plan_.stored.sets.find(step.marker());
    if (set != plan_.stored.sets.end()) step.set_before = step.set_after = set->second;
    return step;
  }

  void refuse(const PlanStep& step, Errc code, const std::string& why) {
    const std::string where =
        step.definition == nullptr ? "" : step.definition->position(why) + ": ";
    plan_.problems.emplace_back(code, fmt::format("{}{}: {}", where, step.title(), why));
  }

  // Every step passes through here, so none escapes the check for data loss. That of a stream
  // needs the nodes' preview, so ObjectKind::check has judged it.
  void add(PlanStep step) {
    const std::string list = step.kind->list;
    const json::object before = step.before.value_or(json::object());
    const json::object after = step.after.value_or(json::object());
    if (list == "policies") {
      step.data_loss = step.before
                           ? policy_data_loss(before, after)
                           : new_policy_data_loss(step.name, after, plan_.stored.objects[list]);
    }
    if (list == "settings" && step.name == kDiskMinSetting && step.after && changes_object(step))
      step.data_loss = "lets a node with a far lower limits.disk evict the records of all replicas";
    if (list == "settings" && step.name == kDiskDefaultSetting) {
      const auto percent = disk_default_of(text_member(after, "value"));
      if (percent && percent < disk_default_of(text_member(before, "value")).value_or(100))
        step.data_loss = "lets the nodes evict records at a lower disk usage";
    }
    if (list == "ingest_rules" && changes_object(step)) {
      step.data_loss = ingest_rule_data_loss(step.name, before, after, plan_.stored.objects[list]);
    }
    result_[list][step.name] = after;
    if (!step.after) result_[list].erase(step.name);
    plan_.steps.push_back(std::move(step));
  }

  // Returns false if the step is refused.
  Result<bool> check(PlanStep& step) {
    if (session_.interrupted) return fail(Errc::kCancelled, "interrupted; nothing was changed");
    const Result<void> checked = step.kind->check(session_, plan_, step);
    if (checked) return true;
    if (checked.error().may_retry()) return std::unexpected(checked.error());
    refuse(step, checked.error().code(), checked.error().message());
    return false;
  }

  Result<void> plan_definition(const ObjectKind& kind, const Definition& definition) {
    PlanStep step = step_for(kind, definition.name);
    step.definition = &definition;
    step.request = definition.members;
    defined_.insert(step.marker());
    TRY_ASSIGN(valid, check(step));
    if (valid) TRY(claim(step));
    add(std::move(step));
    return {};
  }

  // Decides whether the files may manage the object. An identical object joins a set without
  // --adopt, which also completes a run that was interrupted between an object and its marker.
  Result<void> claim(PlanStep& step) {
    if (step.set_before == options_.set) return {};
    if (options_.set.empty()) {
      if (!changes_object(step)) return {};
      refuse(step, Errc::kConflict,
             fmt::format("belongs to the set {0}; pass --set {0} to change it", step.set_before));
      return {};
    }
    step.set_after = options_.set;
    TRY(flag_value("--set", put_marker(session_, step, PutMode::kCheckOnly)));
    if (options_.adopt || !step.before) return {};
    if (step.set_before.empty() && !changes_object(step)) return {};
    refuse(step, Errc::kConflict,
           (step.set_before.empty() ? "already exists with other settings"
                                    : "belongs to the set " + step.set_before) +
               "; pass --adopt to take it over, or choose another name");
    return {};
  }

  static std::string removal_remark(const ObjectKind& kind) {
    if (kind.remove == nullptr) return "the stream and its records are kept";
    // This is not marked as data loss, or the regular job could not end a user's access.
    if (std::string_view(kind.list) == "users")
      return "revokes the user's keys; only key_env can restore them";
    return {};
  }

  void plan_removals() {
    std::vector<std::string> left;
    for (const ObjectKind& kind : std::views::reverse(object_kinds())) {
      for (const auto& [name, members] : plan_.stored.objects[kind.list]) {
        PlanStep step = step_for(kind, name);
        if (step.set_before != options_.set || defined_.contains(step.marker())) continue;
        left.push_back(step.title());
        step.set_after.clear();
        if (kind.remove != nullptr) step.after.reset();
        step.remark = removal_remark(kind);
        if (options_.prune) add(std::move(step));
      }
    }
    if (options_.prune || left.empty()) return;
    plan_.notes.push_back(
        fmt::format("the set {} also has {} that these files do not define ({}); see --prune",
                    options_.set, with_count(left.size(), "object"), first_names(left)));
  }

  // Requests the limits in which a stream differs from the policies of these files.
  void request_policy_limits(PlanStep& step, const json::object& stream) {
    if (stream.contains("compact")) return;
    for (const net::StreamSettingDef& def : net::kStreamSettings) {
      const std::string_view member = def.name;
      const auto* const policy = deciding_policy(result_["policies"], step.name, member);
      const json::value current =
          stream.contains(member) ? stream.at(member) : json::value(def.print(def.null_value));
      if (policy == nullptr || !defined_.contains("policies/" + policy->first) ||
          current == policy->second.at(member)) {
        continue;
      }
      step.request[member] = policy->second.at(member);
      step.remark = "follows the policy " + policy->first;
    }
  }

  Result<void> plan_existing_streams() {
    const ObjectKind& kind =
        *std::ranges::find(object_kinds(), std::string_view("streams"), &ObjectKind::list);
    std::vector<std::string> differing;
    for (const auto& [name, members] : plan_.stored.objects["streams"]) {
      PlanStep step = step_for(kind, name);
      // A stream with a definition of its own, here or in another set, is a deliberate exception.
      // One that --prune releases follows its policy at once, or else the next run would change it.
      const bool released = options_.prune && step.set_before == options_.set;
      if (defined_.contains(step.marker()) || (!step.set_before.empty() && !released)) continue;
      request_policy_limits(step, members);
      if (step.request.empty()) continue;
      differing.push_back(name);
      if (!options_.existing) continue;
      TRY(check(step));
      add(std::move(step));
    }
    if (options_.existing || differing.empty()) return {};
    plan_.notes.push_back(
        fmt::format("policies apply only to new streams; --existing would also change {} ({})",
                    with_count(differing.size(), "stream"), first_names(differing)));
    return {};
  }

  void check_references(PlanStep& step) {
    const std::string_view list = step.kind->list;
    if (!step.after) {
      if (list == "users") plan_private_searches(step);
      // Deleting a user would also delete its searches, which may belong to another set.
      if (list == "users" || list == "roles") check_unused(step, "owner");
      if (list == "receivers") check_unused(step, "notify");
      return;
    }
    // Other callers cannot list the users.
    if (!plan_.stored.is_admin) return;
    for (const char* member : {"owner", "viewers", "allow"}) {
      for (const json::value& each : elements_of(*step.after, member))
        check_principal_exists(step, member, unquoted_json(each).value_or(""));
    }
  }

  void check_principal_exists(const PlanStep& step, std::string_view member,
                              const std::string& name) {
    const auto is_in = [&name](const auto& lists) {
      return lists.at("users").contains(name) || lists.at("roles").contains(name);
    };
    if (name.empty() || is_in(result_)) return;
    // A later user of that name would inherit the access. check_unused() reports an owner.
    if (is_in(plan_.stored.objects) && member != "owner") {
      refuse(step, Errc::kConflict,
             fmt::format("{}: '{}' would be pruned; remove it here too", member, name));
    }
    if (plan_.stored.principals.contains(name) || !changes_object(step)) return;
    refuse(step, Errc::kInvalidArgument,
           fmt::format("{}: there is no user or role '{}'", member, name));
  }

  // Anyone who uses the console may have private searches. They are deleted with their user, and
  // must not prevent the removal of someone who has left.
  void plan_private_searches(PlanStep& user) {
    const std::size_t count = std::erase_if(result_["searches"], [&](const auto& search) {
      const std::string marker = "searches/" + search.first;
      return text_member(search.second, "owner") == user.name &&
             search.second.contains("private") && !plan_.stored.sets.contains(marker) &&
             !defined_.contains(marker);
    });
    if (count > 0)
      user.remark += fmt::format("; also deletes the user's private searches ({})", count);
  }

  void check_unused(const PlanStep& step, const char* member) {
    std::vector<std::string> dependents;
    for (const ObjectKind& kind : object_kinds()) {
      for (const auto& [name, members] : result_[kind.list]) {
        if (std::ranges::count(elements_of(members, member), json::value(step.name)) == 0) continue;
        dependents.push_back(fmt::format("{} {}", kind.noun, name));
      }
    }
    if (dependents.empty()) return;
    refuse(
        step, Errc::kConflict,
        fmt::format("cannot be pruned, because it is still named in '{}' of {}; change that first",
                    member, first_names(dependents)));
  }

  Session& session_;
  const PlanOptions& options_;
  Plan plan_;
  // The objects of each list as the steps so far would leave them.
  std::map<std::string, ObjectsByName> result_;
  // PlanStep::marker() of each definition.
  std::set<std::string> defined_;
};

}  // namespace

Result<Plan> make_plan(Session& session, std::span<const Definition> definitions,
                       const PlanOptions& options) {
  TRY_ASSIGN(stored, fetch_inventory(session));
  return Planner(session, options, std::move(stored)).run(definitions);
}

Result<void> apply_step(Session& session, const PlanStep& step) {
  // The cluster removes the marker with its object.
  if (!step.after) return step.kind->remove(session, step.name);
  if (changes_object(step)) TRY(step.kind->put(session, step));
  if (step.set_after == step.set_before) return {};
  if (step.set_after.empty()) {
    return remove_document(session.client, DocumentKind::kMarker, step.marker());
  }
  // Unlike kReplace, kCreate fails if another set has claimed the object in the meantime.
  TRY(put_marker(session, step, step.set_before.empty() ? PutMode::kCreate : PutMode::kReplace));
  return {};
}

}  // namespace lignum::cli
