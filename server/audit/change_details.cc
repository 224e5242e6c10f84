#include "server/audit/change_details.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "net/proto/access.pb.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/consumers.pb.h"
#include "net/proto/moves.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/wire/operation.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/external_identity.h"
#include "server/base/stream_validation.h"
#include "server/state/meta/stream_config.h"
#include "server/state/meta/user_table.h"
#include "storage/format/offset_set.h"
#include "storage/text/units.h"

namespace lignum::server {

namespace {

// More than an event keeps, so that the truncation is visible.
constexpr std::size_t kDetailListBytesMax = 8192;

// A list of items, separated by commas.
struct DetailList {
  std::string text;

  void add(std::string_view item) {
    if (text.size() > kDetailListBytesMax) return;
    text += fmt::format("{}{}", text.empty() ? "" : ", ", item);
  }
  // `old` is empty if it is unknown.
  void set(std::string_view name, std::string_view value, std::string_view old = {}) {
    add(old.empty() || old == value ? fmt::format("{}={}", name, value)
                                    : fmt::format("{}={} (was {})", name, value, old));
  }
};

std::string old_topic_setting(const net::StreamRoute* stream, const std::string& name) {
  if (stream == nullptr) return {};
  if (name == "retention.ms") return std::to_string(stream->retention_ms);
  const auto found = stream->config.find(name);
  return found == stream->config.end() ? std::string() : found->second;
}

// `request` creates or changes a stream. `old` may be null.
void add_stream_settings(const auto& request, const net::StreamRoute* old, DetailList& list) {
  for (const SettingText& setting : describe_settings(net::settings_of(request), old)) {
    list.set(setting.name, setting.value, setting.old_value);
  }
  for (const wire::ConfigEntry& entry : request.config()) {
    list.set(entry.name(), entry.has_value() ? entry.value() : "default",
             old_topic_setting(old, entry.name()));
  }
}

void add_erased_offsets(const wire::EraseRequest& request, DetailList& list) {
  const auto offsets = OffsetSet::decode({request.offsets().begin(), request.offsets().end()});
  if (!offsets) return;
  list.set("records",
           std::to_string(offsets->count_in({.from = Offset(), .to = offsets->end_offset()})));
  for (const OffsetRange& range : offsets->ranges()) {
    const std::uint64_t first = range.from.value();
    const std::uint64_t last = range.to.value() - 1;
    list.add(first == last ? fmt::format("offset {}", first)
                           : fmt::format("offsets {} to {}", first, last));
  }
}

void add_rule_text(std::string_view permission, std::string_view names, DetailList& list) {
  list.add(fmt::format("{}{}{}", permission, names.empty() ? "" : " ", names));
}

void add_user_quotas(const User& user, DetailList& list) {
  if (user.write_rate != 0) list.set("write_rate", exact_size(user.write_rate) + "/s");
  if (user.read_rate != 0) list.set("read_rate", exact_size(user.read_rate) + "/s");
  if (user.search_cpu != 0) list.set("search_cpu", fmt::format("{}%", user.search_cpu));
  if (user.max_shards) list.set("max_shards", std::to_string(*user.max_shards));
}

std::string user_settings_text(const User& user) {
  DetailList list;
  for (const RoleMatch& match : user.matches) list.add("match " + match.text());
  for (const Rule& rule : user.rules)
    add_rule_text(permission_name(rule.permission), rule.names, list);
  if (user.rules.empty()) list.add("no permissions");
  add_user_quotas(user, list);
  return list.text;
}

// Like the service, it ignores repeated rules.
User requested_user(const wire::User& wanted) {
  constexpr std::size_t kRulesMax = 1000;
  User user{.name = {},
            .rules = {},
            .keys = {},
            .write_rate = wanted.write_rate(),
            .read_rate = wanted.read_rate(),
            .search_cpu = wanted.search_cpu()};
  if (wanted.has_max_shards()) user.max_shards = wanted.max_shards();
  for (const wire::Rule& encoded : wanted.rules()) {
    if (user.rules.size() >= kRulesMax) break;
    const Rule rule{
        .permission = parse_permission(encoded.permission()).value_or(Permission::kNothing),
        .names = encoded.names()};
    if (std::ranges::find(user.rules, rule) == user.rules.end()) user.rules.push_back(rule);
  }
  for (const std::string& text : wanted.matches()) {
    if (user.matches.size() >= kRulesMax) break;
    const auto match = RoleMatch::parse(text);
    if (match && std::ranges::count(user.matches, *match) == 0) user.matches.push_back(*match);
  }
  return user;
}

// A group at the provider can make someone an administrator without any other change.
void add_granted_roles(const wire::ExternalLogin& login, const AccessTable& users,
                       DetailList& list) {
  ExternalIdentity identity{
      .provider = login.provider(), .subject = {}, .display_name = {}, .claims = {}};
  for (const auto& claim : login.claims())
    identity.claims.push_back({.name = claim.name(), .value = claim.value()});
  std::ranges::sort(identity.claims);
  const auto holds = [&identity](const RoleMatch& match) {
    return identity.find_claim(match) != nullptr;
  };
  for (const User* const role : users.roles()) {
    if (std::ranges::any_of(role->matches, holds)) list.add("role " + role->name);
  }
}

void add_user_change(const wire::UsersRequest& request, const AccessTable& users,
                     DetailList& list) {
  if (request.has_add() || request.has_set()) {
    const User user = requested_user(request.has_add() ? request.add() : request.set());
    // Repeated rules must not push another one out of the event.
    if (list.text.size() > kUserBytesMax) {
      list.text = user_settings_text(user);
    } else {
      add_user_quotas(user, list);
    }
  } else if (request.has_add_role() || request.has_set_role()) {
    list.text = user_settings_text(
        requested_user(request.has_add_role() ? request.add_role() : request.set_role()));
  } else if (request.has_log_in()) {
    add_granted_roles(request.log_in(), users, list);
  }
  const bool replaces = request.has_set() || request.has_remove() || request.has_set_role() ||
                        request.has_remove_role();
  if (!replaces && !request.has_add_key()) return;
  const auto old = users.find(net::subject_of(request));
  if (old == users.end()) return;
  if (request.has_add_key()) return list.add(fmt::format("key {}", old->second.next_key));
  list.text +=
      fmt::format("{}(was {})", list.text.empty() ? "" : " ", user_settings_text(old->second));
}

// Describes the permissions of a user or a role, and the matches of a role.
std::string detail_of(const wire::User& user) {
  std::string rules;
  for (const wire::Rule& rule : user.rules()) {
    rules += fmt::format("{}{} {}", rules.empty() ? "" : ", ", rule.permission(), rule.names());
  }
  if (rules.empty()) rules = "no permissions";
  const auto has = [&user](std::string_view permission) {
    return std::ranges::count(user.rules(), permission, &wire::Rule::permission) > 0;
  };
  // These permissions must not be lost to truncation, and the first includes all others.
  if (has("admin")) rules = "admin";
  if (has("impersonate")) rules = "impersonate; " + rules;
  for (const std::string& match : user.matches()) rules += "; match " + match;
  return rules;
}

// Describes the settings that a request gives a provider, without secrets.
std::string detail_of(const wire::Provider& provider) {
  std::string detail;
  const auto add = [&detail](bool given, const std::string& text) {
    if (given) detail += (detail.empty() ? "" : ", ") + text;
  };
  add(provider.has_issuer(), "issuer " + provider.issuer());
  add(provider.has_client_id(), "client ID " + provider.client_id());
  add(provider.has_client_secret(), "client secret");
  add(provider.has_client_auth(), "client authentication " + provider.client_auth());
  add(provider.has_device_client_id(), "device client ID " + provider.device_client_id());
  add(provider.has_device_client_secret(), "device client secret");
  add(provider.has_audience(), "audience " + provider.audience());
  add(provider.has_jwks(), "keys");
  add(provider.has_scopes(), "scopes " + provider.scopes());
  add(provider.has_label(), "display name " + provider.label());
  add(provider.has_session_ms(), fmt::format("session {} ms", provider.session_ms()));
  return detail;
}

// Describes the values that a change sets, or the key that is removed.
std::string detail_of(const wire::UsersRequest& users) {
  if (users.has_remove_key()) return "key " + std::to_string(users.remove_key().number());
  if (users.log_out() != 0) return "key " + std::to_string(users.log_out());
  if (users.has_log_in()) {
    return fmt::format("provider {}, subject {}", users.log_in().provider(),
                       users.log_in().subject());
  }
  if (users.has_add_provider()) return detail_of(users.add_provider());
  if (users.has_set_provider()) return detail_of(users.set_provider());
  if (users.has_add_role()) return detail_of(users.add_role());
  if (users.has_set_role()) return detail_of(users.set_role());
  if (users.has_set()) return detail_of(users.set());
  std::string detail = users.has_add() ? detail_of(users.add()) : std::string();
  if (users.key_lifetime_ms() == 0) return detail;
  return fmt::format("{}{}expires in {} ms", detail, detail.empty() ? "" : "; ",
                     users.key_lifetime_ms());
}

// Never includes the JSON of an alerts request, which may have a receiver's URL. The alert service
// describes the changes of rules.
std::string summary_of(const wire::Request& request) {
  if (request.users().change_case() != wire::UsersRequest::CHANGE_NOT_SET)
    return detail_of(request.users());
  if (request.delete_stream().now() || request.change_stream().now()) return "now=true";
  if (request.undo_stream().replace()) return "replace=true";
  if (request.has_trim())
    return fmt::format("records before offset {}", request.trim().before_offset());
  if (request.shards().has_move())
    return fmt::format("to group {}", request.shards().move().group());
  return {};
}

std::string object_of(const wire::ShardsRequest& shards) {
  if (shards.has_move()) return fmt::format("{}/{}", shards.move().stream(), shards.move().shard());
  if (!shards.balance().has_on()) return {};
  return shards.balance().on() ? "on" : "off";
}

std::string object_of(const wire::AlertsRequest& alerts) {
  return alerts.action() == wire::AlertsRequest::ERASE ? std::string(kAlertsStream) : alerts.name();
}

// Returns null unless the request is about a stream that it names.
const std::string* stream_name_in(const wire::Request& request) {
  if (request.has_create_stream()) return &request.create_stream().name();
  if (request.has_change_stream()) return &request.change_stream().name();
  if (request.has_delete_stream()) return &request.delete_stream().name();
  if (request.has_undo_stream()) return &request.undo_stream().name();
  if (request.has_describe_stream()) return &request.describe_stream().name();
  return nullptr;
}

std::string object_of(const wire::Request& request, const net::RoutingTable& table) {
  if (const std::string* const name = stream_name_in(request)) return *name;
  if (request.has_join()) return request.join().address();
  if (request.has_remove_node()) return std::to_string(request.remove_node().node());
  if (request.has_drain_node()) return std::to_string(request.drain_node().node());
  if (request.has_cordon_node()) return std::to_string(request.cordon_node().node());
  if (request.has_add_groups()) return std::to_string(request.add_groups().count());
  if (request.has_finalize()) return std::to_string(request.finalize().feature_level());
  if (request.has_read_group()) return std::to_string(request.read_group().group());
  if (request.has_set_log_level()) return request.set_log_level().level();
  if (request.has_users()) return std::string(net::subject_of(request.users()));
  if (request.has_consumers()) return request.consumers().name();
  if (request.has_shards()) return object_of(request.shards());
  if (request.has_alerts()) return object_of(request.alerts());
  if (request.has_documents()) return request.documents().id();
  const ShardKey shard = net::shard_named_by(request);
  const net::StreamRoute* const stream = table.find(shard.stream);
  std::string name = stream == nullptr ? std::string() : stream->name;
  if (request.has_trim() || request.has_erase()) name += fmt::format("/{}", shard.shard.value());
  return name;
}

}  // namespace

AuditedAction audited_action_of(const wire::Request& request, const net::RoutingTable& table) {
  const net::Operation operation = net::operation_of(request);
  AuditedAction audited{.action = operation.action,
                        .name = object_of(request, table),
                        .detail = summary_of(request),
                        .changes = operation.changes};
  // Records, including the audit log's own events, are data and not administration.
  if (request.has_append() || request.has_audit()) audited.changes = false;
  // A client can safely repeat a join, but operators must see which nodes were admitted.
  if (request.has_join()) audited.changes = true;
  if (request.consumers().has_commit()) {
    // A reader's later commits are routine, like those of a member.
    audited.changes = !std::ranges::all_of(request.consumers().commit().offsets(),
                                           &wire::ConsumedShard::has_previous);
    audited.frequent = true;
  }
  return audited;
}

std::string change_details(const wire::Request& request, std::string_view summary,
                           const net::RoutingTable& table, const AccessTable& users) {
  DetailList list{.text = std::string(summary)};
  if (request.has_users()) {
    add_user_change(request.users(), users, list);
  } else if (request.has_create_stream()) {
    add_stream_settings(request.create_stream(), nullptr, list);
  } else if (request.has_change_stream()) {
    add_stream_settings(request.change_stream(), table.find(request.change_stream().name()), list);
  } else if (request.has_erase()) {
    add_erased_offsets(request.erase(), list);
  }
  for (const wire::ConsumedShard& shard : request.consumers().set_offsets().offsets()) {
    const net::StreamRoute* const stream = table.find(StreamId(shard.stream()));
    list.add(fmt::format("{}/{} to offset {}", stream != nullptr ? stream->name : "?",
                         shard.shard(), shard.committed()));
  }
  return list.text;
}

}  // namespace lignum::server
