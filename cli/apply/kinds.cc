#include "cli/apply/kinds.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <expected>
#include <iterator>
#include <optional>
#include <set>
#include <span>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/apply/data_loss.h"
#include "cli/apply/definitions.h"
#include "cli/apply/diff.h"
#include "cli/apply/plan.h"
#include "cli/config/alerts_call.h"
#include "cli/config/flag_value.h"
#include "cli/config/session.h"
#include "net/client/admin/access_admin.h"
#include "net/client/admin/admin_client.h"
#include "net/client/admin/admin_json.h"
#include "net/client/admin/documents.h"
#include "net/client/client.h"
#include "net/client/proto_convert.h"
#include "net/client/tail/stream_selector.h"
#include "net/proto/access.pb.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "net/routing/stream_setting_table.h"
#include "raft/base/error.h"
#include "storage/format/feature_level.h"
#include "storage/text/encoding.h"
#include "storage/text/stream_settings_text.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

namespace json = boost::json;

std::unexpected<Error> bad_member(std::string_view name, std::string_view why) {
  return fail(Errc::kInvalidArgument, fmt::format("{}: {}", name, why));
}

Result<wire::Response> send_dry_run(Client& client, wire::Request request) {
  auto* const admin = dynamic_cast<net::AdminClient*>(&client);
  if (admin == nullptr) return fail(Errc::kUnsupported, "this client cannot validate settings");
  // Version 1.0 would ignore `dry_run`, and make the change.
  request.set_min_feature_level(std::max(request.min_feature_level(), kDryRunLevel.value()));
  return admin->call(std::move(request));
}

ObjectsByName index_objects(const json::array& listed, std::string_view key,
                            json::object (*members)(const json::object&) = canonical_members) {
  ObjectsByName objects;
  for (const json::value& each : listed) {
    if (const auto* object = each.if_object())
      objects[text_member(*object, key)] = members(*object);
  }
  return objects;
}

// True if the plan creates or changes the object, so that the nodes cannot judge a reference to it.
bool is_pending(const Plan& plan, std::string_view list, const std::string& name) {
  return std::ranges::any_of(plan.steps, [&](const PlanStep& step) {
    return step.name == name && step.kind->list == list && changes_object(step);
  });
}

bool is_pending_principal(const Plan& plan, const std::string& name) {
  return is_pending(plan, "users", name) || is_pending(plan, "roles", name);
}

// Returns the value of the environment variable that a member names.
Result<std::string> secret_of(const json::object& members, std::string_view member) {
  const std::string variable = text_member(members, member);
  // NOLINTNEXTLINE(concurrency-mt-unsafe): nothing changes the environment
  const char* const value = std::getenv(variable.c_str());
  if (value != nullptr && !strip(value).empty()) return value;
  // A key that was pasted in place of the name must not reach the log of a CI job.
  if (variable.starts_with("lgn_")) return bad_member(member, "name a variable that holds the key");
  return bad_member(member, fmt::format("the environment variable {} is not set", variable));
}

// The default owner is the caller, so the same files would give different results for two people.
Result<void> require_owner(const Plan& plan, const PlanStep& step) {
  if (plan.stored.principals.empty() || !elements_of(step.request, "owner").empty()) return {};
  return fail(Errc::kInvalidArgument,
              step.definition != nullptr && step.definition->from_loki
                  ? "a rule file of Loki names no owner; pass --owner with a user or a role"
                  : "'owner' is missing; name the user or role to which it belongs");
}

// ---------------------------------------------------------------- streams

json::object limit_members(const net::StreamSettings& settings) {
  json::object out;
  if (settings.shards) out["shard_count"] = *settings.shards;
  for (const net::StreamSettingDef& def : net::kStreamSettings) {
    if (const auto value = settings.*def.member) out[def.name] = def.print(*value);
  }
  return out;
}

// These override `retention` and `retention_bytes`, so editing one of those would have no effect.
bool is_retention_config(std::string_view name) {
  return name == "retention.ms" || name == "retention.bytes";
}

Result<void> read_topic_settings(const json::value& value, net::StreamSettings& settings) {
  if (!value.is_object()) return bad_member("config", "expected {NAME: VALUE, ...}");
  for (const auto& [key, each] : value.get_object()) {
    const std::string name(key);
    if (is_retention_config(name)) {
      return bad_member("config",
                        "use the members retention and retention_bytes instead of " + name);
    }
    settings.config[name] = unquoted_json(each).value_or("");
  }
  return {};
}

Result<net::StreamSettings> requested_stream(const PlanStep& step) {
  json::object stored = step.before.value_or(json::object());
  // A size limit from a Kafka client grows with the shards, unless it is set again.
  if (step.before && step.request.contains("shard_count") &&
      step.request.at("shard_count") != stored["shard_count"])
    stored.erase("retention_bytes");
  net::StreamSettings settings;
  for (const auto& [key, value] : step.request) {
    const std::string name(key);
    const std::string text_form =
        name == "evict_after_ms" ? "evict" : name.substr(0, name.rfind("_ms"));
    if (name.ends_with("_ms") && step.request.contains(text_form)) {
      return bad_member(name, fmt::format("'{}' is also given; remove one of them", text_form));
    }
    // Kafka clients can store limits that a file cannot request, such as a retention of 0. An
    // export of such a stream must still apply.
    if (stored.contains(name) && stored.at(name) == value) continue;
    TRY(name == "config" ? read_topic_settings(value, settings)
                         : read_stream_setting(name, unquoted_json(value), settings));
  }
  return settings;
}

Result<ObjectsByName> fetch_streams(Session& session) {
  TRY_ASSIGN(streams, session.client.list_streams());
  ObjectsByName objects;
  for (const StreamDescription& stream : streams) objects[stream.name] = stream_members(stream);
  return objects;
}

std::string stream_remarks(const json::object& before, const StreamDescription& stream, Zone zone) {
  std::vector<std::string> remarks;
  if (before.at("shard_count") != stream_members(stream).at("shard_count"))
    remarks.emplace_back("keys will map to other shards, and shards cannot be removed again");
  if (!before.contains("local_retention") && stream.local_retention)
    remarks.emplace_back(
        "the stream becomes tiered, and offloaded records never return to the disks");
  if (stream.pending) remarks.push_back(describe_pending(*stream.pending, zone));
  return fmt::to_string(fmt::join(remarks, "; "));
}

Result<void> check_stream_step(Session& session, const Plan& /*plan*/, PlanStep& step) {
  if (has_pattern({step.name})) return bad_member("name", "a pattern belongs in 'policies'");
  TRY_ASSIGN(settings, requested_stream(step));
  TRY_ASSIGN(preview, preview_stream(session.client, step.name, net::stream_changes(settings)));
  const StreamDescription& stream = preview.stream;
  if (const json::value* const compact = step.request.if_contains("compact");
      compact != nullptr && (unquoted_json(*compact) == "true") != is_compacted_stream(stream)) {
    return bad_member("compact", "contradicts cleanup.policy; a compacted stream stays compacted");
  }
  const json::object result = stream_members(stream);
  // The other limits of a new stream come from policies, which this run may still change.
  json::object after = step.before ? result : limit_members(settings);
  for (const char* name : {"compact", "config"}) {
    if (result.contains(name)) after[name] = result.at(name);
  }
  if (step.before) {
    if (std::string remarks = stream_remarks(*step.before, stream, session.global.zone);
        !remarks.empty())
      step.remark = std::move(remarks);
    // A limit that waits for the undo window, or deletes nothing yet, counts too. The log of a job
    // that has succeeded is rarely read, so a typo would go unnoticed until records are missing.
    step.data_loss = stream_data_loss(
        *step.before, after,
        preview.at_once ? preview.at_once : lowered_retention(*step.before, after));
  }
  step.after = std::move(after);
  return {};
}

Result<void> put_stream_step(Session& session, const PlanStep& step) {
  TRY_ASSIGN(settings, requested_stream(step));
  // If a writer has just created the stream, this fails instead of shortening its retention.
  TRY(step.before ? session.client.change_stream(step.name, net::stream_changes(settings))
                  : session.client.create_stream(step.name, net::stream_options(settings)));
  return {};
}

// ---------------------------------------------------------------- policies, searches, ingest rules

template <DocumentKind Kind>
json::object document_members(const json::object& document) {
  if (Kind != DocumentKind::kPolicy) return canonical_members(document);
  net::StreamSettings settings;
  json::object others;
  for (const auto& [name, value] : document) {
    if (!read_stream_setting(name, unquoted_json(value), settings)) others[name] = value;
  }
  json::object members = limit_members(settings);
  members.insert(others.begin(), others.end());
  return canonical_members(members);
}

template <DocumentKind Kind>
Result<ObjectsByName> fetch_documents(Session& session) {
  TRY_ASSIGN(documents, list_documents(session.client, Kind));
  return index_objects(documents, "id", document_members<Kind>);
}

template <DocumentKind Kind>
Result<void> check_document_step(Session& session, const Plan& plan, PlanStep& step) {
  if (Kind == DocumentKind::kSearch && !step.name.contains('/')) TRY(require_owner(plan, step));
  TRY_ASSIGN(document,
             put_document(session.client, Kind, step.name, step.request, PutMode::kCheckOnly));
  // The node gives a new search without an owner to the caller, where no later run would find it.
  if (text_member(document, "id") != step.name) return bad_member("owner", "name a user or a role");
  step.after = document_members<Kind>(document);
  return {};
}

template <DocumentKind Kind>
Result<void> put_document_step(Session& session, const PlanStep& step) {
  TRY(put_document(session.client, Kind, step.name, step.request,
                   step.before ? PutMode::kReplace : PutMode::kCreate));
  return {};
}

template <DocumentKind Kind>
constexpr ObjectKind document_kind(const char* list, const char* noun) {
  return {.list = list,
          .noun = noun,
          .fetch = fetch_documents<Kind>,
          .check = check_document_step<Kind>,
          .put = put_document_step<Kind>,
          .remove = [](Session& session, const std::string& name) {
            return remove_document(session.client, Kind, name);
          }};
}

// ---------------------------------------------------------------- users and roles

// Returns an empty list if the caller may not see any.
Result<std::vector<User>> visible_principals(Client& client, bool roles) {
  auto listed = roles ? net::list_roles(client) : client.list_users();
  const bool refused = !listed && (listed.error().code() == Errc::kPermissionDenied ||
                                   listed.error().code() == Errc::kUnauthenticated);
  if (refused) return std::vector<User>();
  return listed;
}

json::object principal_members(User user) {
  const auto write_rate = static_cast<std::int64_t>(std::exchange(user.write_rate, 0));
  const auto read_rate = static_cast<std::int64_t>(std::exchange(user.read_rate, 0));
  json::object members = canonical_members(json_role(user));
  if (write_rate > 0) members["write_rate"] = size_limit_text(write_rate) + "/s";
  if (read_rate > 0) members["read_rate"] = size_limit_text(read_rate) + "/s";
  return members;
}

template <bool IsRole>
Result<ObjectsByName> fetch_principals(Session& session) {
  TRY_ASSIGN(users, visible_principals(session.client, IsRole));
  ObjectsByName objects;
  for (const User& user : users) {
    if (!user.external) objects[user.name] = principal_members(user);
  }
  return objects;
}

Result<User> requested_principal(const PlanStep& step, bool is_role) {
  User user;
  user.name = step.name;
  for (const auto& [name, value] : step.request) {
    if (!is_role && name == "key_env") continue;
    if (name == "key")
      return bad_member(name, "keys do not belong in files; name a variable in key_env");
    TRY(is_role ? read_role_member(name, value, user) : read_user_member(name, value, user));
  }
  return user;
}

// The variable can hold several keys, so that clients can change to a new one without downtime.
Result<std::set<std::string>> requested_keys(const PlanStep& step) {
  TRY_ASSIGN(text, secret_of(step.request, "key_env"));
  std::istringstream words(text);
  return std::set(std::istream_iterator<std::string>(words), std::istream_iterator<std::string>());
}

// `request` is the dry run of the user's settings.
Result<void> check_keys(Session& session, const Plan& plan, wire::Request request, PlanStep& step) {
  TRY_ASSIGN(keys, requested_keys(step));
  const auto stored = plan.stored.keys.find(step.name);
  const net::KeyChanges changes = net::key_changes(
      stored == plan.stored.keys.end() ? std::vector<User::Key>() : stored->second, keys);
  for (const std::string& key : changes.added) {
    request.mutable_users()->set_key(key);
    TRY(flag_value("key_env", send_dry_run(session.client, request)));
  }
  json::object after = step.after.value_or(json::object());
  if (!changes.added.empty()) after["new_keys"] = changes.added.size();
  step.revokes_keys = !changes.revoked.empty();
  if (step.revokes_keys)
    after["revoked_keys"] = json::array(changes.revoked.begin(), changes.revoked.end());
  step.after = std::move(after);
  return {};
}

// Providers are not in the files, so they are what a new cluster most often lacks.
Result<void> check_providers(Session& session, const Plan& plan, const User& role) {
  TRY_ASSIGN(list, net::list_providers(session.client));
  for (const std::string& match : role.matches) {
    const std::string name = match.substr(0, match.find(':'));
    const bool may_be_proxy =
        plan.stored.principals.contains(name) || is_pending(plan, "users", name);
    if (may_be_proxy ||
        std::ranges::count(list.providers, name, &net::ProviderSettings::name) > 0) {
      continue;
    }
    return bad_member("matches",
                      fmt::format("there is no provider '{}'; add it with 'logctl sso add'", name));
  }
  return {};
}

template <bool IsRole>
Result<void> check_principal_step(Session& session, const Plan& plan, PlanStep& step) {
  TRY_ASSIGN(user, requested_principal(step, IsRole));
  wire::Request request;
  wire::UsersRequest& change = *request.mutable_users();
  change.set_dry_run(true);
  *(IsRole ? change.mutable_set_role() : change.mutable_set()) = net::encode_user(user);
  TRY_ASSIGN(response, send_dry_run(session.client, request));
  if (response.users().users_size() != 1) return std::unexpected(net::unexpected_reply());
  step.after = principal_members(net::decode_user(response.users().users(0)));
  if (plan.stored.principals.empty()) {
    return fail(Errc::kInvalidArgument,
                "the cluster has no users yet; create the first one with 'logctl users add NAME "
                "--admin', and log in");
  }
  const bool has_keys = step.request.contains("key_env");
  if (has_keys) TRY(check_keys(session, plan, std::move(request), step));
  if (IsRole && changes_object(step)) TRY(check_providers(session, plan, user));
  if (step.before) return {};
  if (plan.stored.principals.contains(step.name) || is_pending_principal(plan, step.name)) {
    return bad_member("name", "users and roles share their names, and this one is taken");
  }
  if (!IsRole && !has_keys)
    step.remark = fmt::format("needs a key: logctl users keys add {}", step.name);
  return {};
}

Result<void> put_user_step(Session& session, const PlanStep& step) {
  TRY_ASSIGN(user, requested_principal(step, false));
  if (step.request.contains("key_env")) {
    TRY_ASSIGN(keys, requested_keys(step));
    return net::put_user_with_keys(session.client, user, keys);
  }
  if (step.before) return session.client.set_user(user);
  // Every user is created with a key, which must not end up in the log of a CI job. If the unknown
  // key were permanent, the cluster would let its last real administrator be removed.
  TRY(net::add_expiring_user(session.client, user, std::chrono::milliseconds(1)));
  return {};
}

Result<void> put_role_step(Session& session, const PlanStep& step) {
  TRY_ASSIGN(role, requested_principal(step, true));
  return step.before ? net::set_role(session.client, role) : net::add_role(session.client, role);
}

// ---------------------------------------------------------------- receivers, alerts and metrics

Result<json::value> send_rule_request(Session& session, wire::AlertsRequest::Action action,
                                      const std::string& name, const json::object& members,
                                      bool metric = false) {
  wire::AlertsRequest request;
  request.set_action(action);
  request.set_metric(metric);
  request.set_name(name);
  request.set_json(json::serialize(members));
  return call_alerts(session, request);
}

template <wire::AlertsRequest::Action Removal, bool IsMetric>
Result<void> send_rule_removal(Session& session, const std::string& name) {
  TRY(send_rule_request(session, Removal, name, {}, IsMetric));
  return {};
}

Result<ObjectsByName> fetch_receivers(Session& session) {
  TRY_ASSIGN(reply, send_rule_request(session, wire::AlertsRequest::LIST_RECEIVERS, {}, {}));
  return index_objects(elements_of(reply.get_object(), "receivers"), "name");
}

// Checks the names of the members, and replaces `url_env` by `url`.
Result<void> resolve_receiver(json::object& members) {
  for (const auto& [name, value] : members) {
    if (name == "allow" && !value.is_array() && !value.is_null()) {
      return bad_member(name, "expected a list of users and roles");
    }
    if (name == "kind" || name == "url" || name == "url_env" || name == "allow") continue;
    return bad_member(name, "a receiver has no such member; use kind, url_env, url or allow");
  }
  if (!members.contains("url_env")) return {};
  if (members.contains("url"))
    return bad_member("url", "url_env is also given; remove one of them");
  TRY_ASSIGN(url, secret_of(members, "url_env"));
  members.erase("url_env");
  members["url"] = url;
  return {};
}

Result<void> check_receiver_step(Session& session, const Plan& plan, PlanStep& step) {
  if (!plan.stored.is_admin) {
    return fail(Errc::kPermissionDenied, "only an administrator can manage receivers");
  }
  TRY(resolve_receiver(step.request));
  json::object& after = step.after.emplace(canonical_members(step.request));
  after.erase("url");
  const bool same_kind =
      step.before && text_member(*step.before, "kind") == text_member(after, "kind");
  if (!step.request.contains("url")) {
    if (same_kind) return {};
    return fail(Errc::kInvalidArgument,
                "needs 'kind' and a URL; name the environment variable that holds it in url_env");
  }
  TRY_ASSIGN(reply, send_rule_request(session, wire::AlertsRequest::CHECK_RECEIVER, step.name,
                                      step.request));
  if (reply.get_object()["same_url"] != json::value(true)) {
    after["url"] = "(new, not shown)";
  } else if (same_kind) {
    step.request.erase("url");
  }
  return {};
}

Result<void> put_receiver_step(Session& session, const PlanStep& step) {
  using Request = wire::AlertsRequest;
  const json::value allow = step.after.value_or(json::object())["allow"];
  // The restriction comes first, so that a new URL is never open to those who are excluded.
  if (step.before && json::object(*step.before)["allow"] != allow) {
    TRY_ASSIGN(reply, send_rule_request(session, Request::RESTRICT_RECEIVER, step.name,
                                        {{"allow", allow}}));
    for (const json::value& rule : elements_of(reply.get_object(), "excluded_rules")) {
      session.terminal.status(fmt::format(
          "warning: the current owner of {} may no longer notify {}", yaml_text(rule), step.name));
    }
  }
  if (!step.request.contains("url")) return {};
  TRY_ASSIGN(reply,
             send_rule_request(session, step.before ? Request::SET_RECEIVER : Request::ADD_RECEIVER,
                               step.name, step.request));
  const std::string warning = text_member(reply.get_object(), "warning");
  if (!warning.empty())
    session.terminal.status(fmt::format("warning: {}: {}", step.title(), warning));
  return {};
}

// Removes from a rule the names of the objects that are not ready yet. Returns the original form of
// the members that it has changed.
json::object withhold_pending(const Plan& plan, json::object& rule) {
  json::object original;
  // Only an administrator changes users, and may also check a rule without an owner.
  if (is_pending_principal(plan, text_member(rule, "owner"))) {
    original["owner"] = std::exchange(rule["owner"], "");
  }
  for (const std::string_view member : {"notify", "viewers"}) {
    if (!rule.contains(member) || !rule[member].is_array()) continue;
    original[member] = std::exchange(rule[member], json::array());
    for (const json::value& each : elements_of(original, member)) {
      const std::string name = unquoted_json(each).value_or("");
      const bool pending = member == "notify" ? is_pending(plan, "receivers", name)
                                              : is_pending_principal(plan, name);
      if (!pending) rule[member].get_array().push_back(each);
    }
  }
  return original;
}

// REPLACE keeps some of the members that a request omits, so they are reset explicitly. A rule file
// of Loki cannot express all members, and must not silence an alert by removing its receivers.
// Repeating them for another owner, however, would defeat the node's reset.
void complete_rule(PlanStep& step, bool from_loki) {
  if (!step.before) return;
  const bool changes_owner =
      step.request.contains("owner") &&
      text_member(step.request, "owner") != text_member(*step.before, "owner");
  if (changes_owner)
    step.remark = "the rule starts afresh for its new owner, neither paused nor muted";
  for (const auto& [name, value] : *step.before) {
    const bool keeps = from_loki && !changes_owner &&
                       (name == "owner" || name == "notify" || name == "viewers" ||
                        name == "samples" || name == "max_delay");
    step.request.emplace(name, keeps ? value : json::value());
  }
}

template <bool IsMetric>
Result<void> check_rule_step(Session& session, const Plan& plan, PlanStep& step) {
  for (const char* name : {"paused", "mute"}) {
    if (!step.request.contains(name)) continue;
    return bad_member(name, "files do not pause or mute rules; see 'logctl alerts --help'");
  }
  if (IsMetric && is_pending(plan, "alerts", step.name)) {
    return bad_member("name", "alerts and metrics share their names, and this one is taken");
  }
  const bool from_loki = step.definition != nullptr && step.definition->from_loki;
  complete_rule(step, from_loki);
  TRY(require_owner(plan, step));
  const json::object withheld = withhold_pending(plan, step.request);
  TRY_ASSIGN(reply, from_loki ? check_loki_rule(session, step.name, step.request)
                              : send_rule_request(session, wire::AlertsRequest::CHECK_ONLY,
                                                  step.name, step.request, IsMetric));
  json::object& rule = reply.get_object();
  if (rule.empty())
    return fail(Errc::kUnsupported, "the node runs version 1.0; upgrade the cluster");
  for (const auto& [name, value] : withheld) rule[name] = step.request[name] = value;
  step.after = canonical_members(rule);
  return {};
}

template <bool IsMetric>
constexpr ObjectKind rule_kind(const char* list, const char* noun) {
  using Request = wire::AlertsRequest;
  return {.list = list,
          .noun = noun,
          .fetch = [](Session& session) -> Result<ObjectsByName> {
            TRY_ASSIGN(rules, list_rules(session, IsMetric));
            return index_objects(rules, "name");
          },
          .check = check_rule_step<IsMetric>,
          .put = [](Session& session, const PlanStep& step) -> Result<void> {
            TRY(send_rule_request(session, step.before ? Request::REPLACE : Request::CREATE,
                                  step.name, step.request, IsMetric));
            return {};
          },
          .remove = send_rule_removal<Request::REMOVE, IsMetric>};
}

// Policies and masks are in place before the streams and writers to which they apply. Users precede
// roles, because a role can match the claims of a proxy, which is a user.
constexpr std::array kObjectKinds = {
    document_kind<DocumentKind::kSetting>("settings", "setting"),
    document_kind<DocumentKind::kPolicy>("policies", "policy"),
    document_kind<DocumentKind::kIngestRule>("ingest_rules", "ingest rule"),
    ObjectKind{.list = "streams",
               .noun = "stream",
               .fetch = fetch_streams,
               .check = check_stream_step,
               .put = put_stream_step,
               .remove = nullptr},
    ObjectKind{.list = "users",
               .noun = "user",
               .fetch = fetch_principals<false>,
               .check = check_principal_step<false>,
               .put = put_user_step,
               .remove = [](Session& session,
                            const std::string& name) { return session.client.remove_user(name); }},
    ObjectKind{
        .list = "roles",
        .noun = "role",
        .fetch = fetch_principals<true>,
        .check = check_principal_step<true>,
        .put = put_role_step,
        .remove = [](Session& session,
                     const std::string& name) { return net::remove_role(session.client, name); }},
    ObjectKind{.list = "receivers",
               .noun = "receiver",
               .fetch = fetch_receivers,
               .check = check_receiver_step,
               .put = put_receiver_step,
               .remove = send_rule_removal<wire::AlertsRequest::REMOVE_RECEIVER, false>},
    rule_kind<false>("alerts", "alert"),
    rule_kind<true>("metrics", "metric"),
    document_kind<DocumentKind::kSearch>("searches", "search"),
};

}  // namespace

std::span<const ObjectKind> object_kinds() { return kObjectKinds; }

Result<Inventory> fetch_inventory(Session& session) {
  Inventory inventory;
  for (const ObjectKind& kind : kObjectKinds) {
    TRY_ASSIGN(objects, kind.fetch(session));
    inventory.objects[kind.list] = std::move(objects);
  }
  TRY_ASSIGN(markers, list_documents(session.client, DocumentKind::kMarker));
  for (const json::value& each : markers) {
    const json::object* const marker = each.if_object();
    if (marker != nullptr) inventory.sets[text_member(*marker, "id")] = text_member(*marker, "set");
  }
  // Only an administrator sees other users, and a cluster that has users has an administrator.
  TRY_ASSIGN(users, visible_principals(session.client, false));
  inventory.is_admin = users.empty();
  for (const User& user : users) {
    inventory.principals.insert(user.name);
    inventory.keys[user.name] = user.keys;
    inventory.is_admin |= std::ranges::count(user.rules, "admin", &AccessRule::permission) > 0;
  }
  for (const auto& [name, role] : inventory.objects["roles"]) inventory.principals.insert(name);
  return inventory;
}

void note_if_managed(Session& session, const std::string& list, const std::string& name) {
  const auto marker = get_document(session.client, DocumentKind::kMarker, list + "/" + name);
  if (!marker) return;
  session.terminal.status(
      fmt::format("it is managed by the set '{}', so 'logctl apply' may undo this",
                  text_member(*marker, "set")));
}

Result<StreamPreview> preview_stream(Client& client, const std::string& name,
                                     const StreamChanges& changes) {
  wire::Request request = net::change_stream_request(name, changes);
  request.mutable_change_stream()->set_dry_run(true);
  TRY_ASSIGN(response, send_dry_run(client, std::move(request)));
  const wire::ChangeStreamReply& reply = response.change_stream();
  StreamPreview preview{.stream = net::description_of(reply.preview())};
  if (reply.has_at_once()) preview.at_once = net::pending_of(reply.at_once());
  return preview;
}

json::object stream_members(const StreamDescription& stream) {
  const bool compacted = is_compacted_stream(stream);
  net::StreamSettings settings = net::current_settings(stream);
  // These are listed even if they are off.
  for (auto* limit : {&settings.retention_ms, &settings.retention_bytes, &settings.evict_after_ms})
    *limit = compacted ? std::nullopt : std::optional(limit->value_or(-1));
  const PendingChange pending = stream.pending.value_or(PendingChange());
  if (pending.retention) settings.retention_ms = pending.retention->count();
  if (pending.retention_bytes)
    settings.retention_bytes = static_cast<std::int64_t>(*pending.retention_bytes);
  json::object members = limit_members(settings);
  members["compact"] = compacted;
  json::object& config = members["config"].emplace_object();
  for (const auto& [name, value] : stream.config) {
    if (!is_retention_config(name) && (!compacted || name != "cleanup.policy"))
      config[name] = value;
  }
  return canonical_members(members);
}

}  // namespace lignum::cli
