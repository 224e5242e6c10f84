#include "server/audit/change_details.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "net/proto/access.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/consumers.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/external_identity.h"
#include "server/state/meta/user_table.h"
#include "storage/format/offset_set.h"
#include "storage/text/eviction_policy.h"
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

std::string size_limit_text(std::int64_t bytes) {
  return bytes < 0 ? "unlimited" : exact_size(static_cast<std::uint64_t>(bytes));
}

std::string old_topic_setting(const net::StreamRoute* stream, const std::string& name) {
  if (stream == nullptr) return {};
  if (name == "retention.ms") return std::to_string(stream->retention_ms);
  const auto found = stream->config.find(name);
  return found == stream->config.end() ? std::string() : found->second;
}

// `request` creates or changes a stream. `old` may be null.
void add_stream_settings(const auto& request, const net::StreamRoute* old, DetailList& list) {
  if (request.has_retention_ms()) {
    list.set("retention", retention_text(request.retention_ms()),
             old != nullptr ? retention_text(old->retention_ms) : "");
  }
  if (request.has_retention_bytes()) {
    list.set("retention_bytes", size_limit_text(request.retention_bytes()),
             old != nullptr ? size_limit_text(old->retention_bytes) : "");
  }
  if (request.has_evict_after_ms()) {
    const auto text = [](std::int64_t ms) {
      return eviction_policy_text(std::chrono::milliseconds(ms));
    };
    list.set("evict", text(request.evict_after_ms()),
             old != nullptr ? text(old->evict_after_ms) : "");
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
  // At most one of them is set.
  const auto old = users.find(request.set().name() + request.remove() + request.add_key() +
                              request.set_role().name() + request.remove_role());
  if (old == users.end()) return;
  if (request.has_add_key()) return list.add(fmt::format("key {}", old->second.next_key));
  list.text +=
      fmt::format("{}(was {})", list.text.empty() ? "" : " ", user_settings_text(old->second));
}

}  // namespace

std::string retention_text(std::int64_t retention_ms) {
  return retention_ms < 0 ? "forever" : exact_period(std::chrono::milliseconds(retention_ms));
}

std::string change_details(const wire::Request& request, std::string_view summary,
                           const net::RoutingTable& table, const AccessTable& users) {
  DetailList list{.text = std::string(summary)};
  if (request.has_users()) {
    add_user_change(request.users(), users, list);
  } else if (request.has_create_stream()) {
    const wire::CreateStreamRequest& create = request.create_stream();
    if (create.has_shards()) list.set("shards", std::to_string(create.shards()));
    add_stream_settings(create, nullptr, list);
  } else if (request.has_change_stream()) {
    const wire::ChangeStreamRequest& change = request.change_stream();
    const net::StreamRoute* const old = table.find(change.name());
    if (change.has_shards()) {
      list.set("shards", std::to_string(change.shards()),
               old != nullptr ? std::to_string(old->shards.size()) : "");
    }
    add_stream_settings(change, old, list);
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
