// GET /v1/whoami and the routes below /v1/users (docs/http.md).

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/admin_json.h"
#include "net/client/client.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/http/api/admin_request.h"
#include "server/http/authenticator.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/json_body.h"
#include "server/http/routes.h"
#include "storage/text/units.h"

namespace lignum::server::http {

namespace {

// Lists the users that the caller may see, and charges the request for them and for their JSON.
Result<std::vector<lignum::User>> charged_users(const HandlerContext& backend) {
  constexpr std::size_t kEntryBytes = 512;
  TRY_ASSIGN(users, backend.client.list_users());
  for (const lignum::User& user : users) {
    TRY(backend.memory.add((1 + user.rules.size() + user.keys.size()) * kEntryBytes));
  }
  return users;
}

// The services check the permissions and the names.
Result<std::vector<AccessRule>> access_rules_in(const boost::json::value& value) {
  const auto wrong = [] {
    return fail(Errc::kInvalidArgument,
                R"(permissions must be a list such as [{"permission":"read","names":"app-*"}])");
  };
  if (!value.is_array()) return wrong();
  std::vector<AccessRule> rules;
  for (const boost::json::value& rule : value.get_array()) {
    if (!has_only(rule, {"permission", "names"})) return wrong();
    const boost::json::value* const permission = find_member(rule, {"permission"});
    const boost::json::value* const names = find_member(rule, {"names"});
    if (permission == nullptr || (names != nullptr && !names->is_string())) return wrong();
    rules.push_back(
        {.permission = text_of(*permission), .names = names == nullptr ? "" : text_of(*names)});
  }
  return rules;
}

// null removes a quota.
Result<void> take_user_member(std::string_view name, const boost::json::value& value,
                              lignum::User& user) {
  const std::string text = value.is_null() ? "0" : text_of(value);
  if (name == "permissions") {
    TRY_ASSIGN(rules, access_rules_in(value));
    user.rules = std::move(rules);
  } else if (name == "write_rate" || name == "read_rate") {
    const Result<std::uint64_t> rate = text == "0" ? Result<std::uint64_t>(0) : parse_rate(text);
    if (!rate) {
      return fail(Errc::kInvalidArgument, fmt::format("{}: {}", name, rate.error().message()));
    }
    (name == "write_rate" ? user.write_rate : user.read_rate) = *rate;
  } else if (name == "search_cpu") {
    TRY_ASSIGN(percent, admin_number(name, text));
    user.search_cpu = percent;
  } else if (name == "max_shards") {
    TRY_ASSIGN(shards, admin_number(name, text));
    user.max_shards = value.is_null() ? std::nullopt : std::optional(shards);
  } else {
    return fail(Errc::kInvalidArgument,
                fmt::format("unknown member '{}'; use permissions, write_rate, read_rate, "
                            "search_cpu or max_shards",
                            name));
  }
  return {};
}

// Call it before the key is created: after the first user, the caller has no access.
Result<ConnectionString> connection_string_for(const HandlerContext& backend, std::string user) {
  ConnectionString line{.user = std::move(user), .key = {}, .endpoints = {}, .cluster_keys = {}};
  TRY_ASSIGN(members, backend.client.members());
  for (const ClusterMember& member : members) {
    if (!member.address.empty()) line.endpoints.push_back(member.address);
  }
  return line;
}

Reply new_key_reply(ConnectionString line, const NewKey& made) {
  boost::json::object out{{"name", line.user}, {"key", made.key}};
  if (!made.cluster_key.empty()) {
    line.key = made.key;
    line.cluster_keys.push_back(made.cluster_key);
    out["connection_string"] = format_connection_string(line);
  }
  return admin_reply(out);
}

}  // namespace

HandlerResult describe_caller(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  const std::string name = backend.authenticator.user_of(exchange.caller());
  const auto admin = backend.authenticator.check(
      exchange.caller(), {.permission = Permission::kAdmin}, Freshness::kCached);
  if (!admin && admin.error().code() != Errc::kPermissionDenied) TRY(admin);
  boost::json::value user;
  if (name != Caller::kAnybody) user = name;
  boost::json::object out;
  out["user"] = user;
  out["display_name"] = user;
  out["admin"] = admin.has_value();
  out["permissions"] = boost::json::array();
  // An administrator needs no rules, and would list all users.
  if (admin) return admin_reply(out);
  TRY_ASSIGN(users, charged_users(backend));
  const auto own = std::ranges::find(users, name, &lignum::User::name);
  if (own != users.end()) out["permissions"] = json_user(*own)["permissions"];
  return admin_reply(out);
}

HandlerResult list_users(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(users, charged_users(backend));
  boost::json::object out;
  boost::json::array& rows = out["users"].emplace_array();
  for (const lignum::User& user : users) rows.push_back(json_user(user));
  return admin_reply(out);
}

HandlerResult add_user(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(body, admin_body(backend, exchange));
  lignum::User user;
  for (const auto& [key, value] : body.root().get_object()) {
    if (key == "name") {
      user.name = text_of(value);
    } else {
      TRY(take_user_member({key.data(), key.size()}, value, user));
    }
  }
  TRY_ASSIGN(line, connection_string_for(backend, user.name));
  TRY_ASSIGN(made, backend.client.add_user(user));
  return new_key_reply(std::move(line), made);
}

HandlerResult change_user(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(body, admin_body(backend, exchange));
  const std::string& name = exchange.request().path.at(2);
  // Other callers do not see all users, and would be told that this one does not exist.
  TRY(backend.authenticator.check(exchange.caller(), {.permission = Permission::kChangeUsers},
                                  Freshness::kNewest));
  TRY_ASSIGN(users, charged_users(backend));
  const auto user = std::ranges::find(users, name, &lignum::User::name);
  if (user == users.end()) return fail(Errc::kNotFound, fmt::format("there is no user '{}'", name));
  for (const auto& [key, value] : body.root().get_object()) {
    TRY(take_user_member({key.data(), key.size()}, value, *user));
  }
  TRY(backend.client.set_user(*user));
  return admin_reply(json_user(*user));
}

HandlerResult remove_user(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  const std::string& name = exchange.request().path.at(2);
  TRY(backend.client.remove_user(name));
  return admin_reply({});
}

HandlerResult add_user_key(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(body, admin_body(backend, exchange));
  if (!has_only(body.root(), {})) return fail(Errc::kInvalidArgument, "a key has no settings");
  const std::string& name = exchange.request().path.at(2);
  TRY_ASSIGN(line, connection_string_for(backend, name));
  TRY_ASSIGN(made, backend.client.add_key(name));
  return new_key_reply(std::move(line), made);
}

HandlerResult remove_user_key(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  const std::string& name = exchange.request().path.at(2);
  TRY_ASSIGN(number, admin_number("key", exchange.request().path.at(4)));
  TRY(backend.client.remove_key(name, number));
  return admin_reply({});
}

}  // namespace lignum::server::http
