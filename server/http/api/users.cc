// The routes below /v1/users and /v1/roles (docs/reference/http-api.md).

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <chrono>
#include <cstddef>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/admin/access_admin.h"
#include "net/client/admin/admin_json.h"
#include "net/client/admin/admin_types.h"
#include "net/client/connection_string.h"
#include "raft/base/error.h"
#include "server/access/access_table.h"
#include "server/http/api/admin_request.h"
#include "server/http/authenticator.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/json_body.h"
#include "server/http/routes.h"
#include "storage/text/units.h"

namespace lignum::server::http {

namespace {

// Charges the request for a list of users or roles, and for its JSON.
Result<std::vector<lignum::User>> charged_users(const HandlerContext& backend,
                                                Result<std::vector<lignum::User>> listed) {
  constexpr std::size_t kEntryBytes = 512;
  TRY_ASSIGN(users, std::move(listed));
  for (const lignum::User& user : users) {
    TRY(backend.memory.add((1 + user.rules.size() + user.keys.size() + user.matches.size()) *
                           kEntryBytes));
  }
  return users;
}

// A script with an unset variable must not create a user or a role called "null".
Result<std::string> new_name_in(const boost::json::value& value) {
  if (!value.is_null()) return text_of(value);
  return fail(Errc::kInvalidArgument, "name: expected a string");
}

// Returns the lifetime of a new key, from the member `ttl`.
Result<std::optional<std::chrono::milliseconds>> key_lifetime_in(const JsonBody& body) {
  const boost::json::value* const given = find_member(body.root(), {"ttl"});
  if (given == nullptr || given->is_null()) return std::nullopt;
  const auto lifetime = parse_wait(text_of(*given));
  if (!lifetime) return fail(Errc::kInvalidArgument, "ttl: " + lifetime.error().message());
  return *lifetime;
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
  if (made.expires) out["expires"] = rfc3339(*made.expires, Zone::kUtc);
  if (!made.cluster_key.empty()) {
    line.key = made.key;
    line.cluster_keys.push_back(made.cluster_key);
    out["connection_string"] = format_connection_string(line);
  }
  return admin_reply(out);
}

}  // namespace

HandlerResult list_users(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(users, charged_users(backend, backend.client.list_users()));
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
      TRY_ASSIGN(name, new_name_in(value));
      user.name = std::move(name);
    } else if (key != "ttl") {
      TRY(read_user_member({key.data(), key.size()}, value, user));
    }
  }
  TRY_ASSIGN(line, connection_string_for(backend, user.name));
  TRY_ASSIGN(lifetime, key_lifetime_in(body));
  TRY_ASSIGN(made, lifetime ? net::add_expiring_user(backend.client, user, *lifetime)
                            : backend.client.add_user(user));
  return new_key_reply(std::move(line), made);
}

HandlerResult change_user(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(body, admin_body(backend, exchange));
  const std::string& name = exchange.request().path.at(2);
  // Other callers do not see all users, and would be told that this one does not exist.
  TRY(backend.authenticator.check(exchange.caller(), {.permission = Permission::kChangeUsers},
                                  Freshness::kNewest));
  TRY_ASSIGN(users, charged_users(backend, backend.client.list_users()));
  const auto user = std::ranges::find(users, name, &lignum::User::name);
  if (user == users.end()) return fail(Errc::kNotFound, fmt::format("there is no user '{}'", name));
  for (const auto& [key, value] : body.root().get_object()) {
    TRY(read_user_member({key.data(), key.size()}, value, *user));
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
  if (!has_only(body.root(), {"ttl"})) {
    return fail(Errc::kInvalidArgument, "the only setting of a key is ttl");
  }
  TRY_ASSIGN(lifetime, key_lifetime_in(body));
  const std::string& name = exchange.request().path.at(2);
  TRY_ASSIGN(line, connection_string_for(backend, name));
  TRY_ASSIGN(made, lifetime ? net::add_expiring_key(backend.client, name, *lifetime)
                            : backend.client.add_key(name));
  return new_key_reply(std::move(line), made);
}

HandlerResult remove_user_key(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  const std::string& name = exchange.request().path.at(2);
  TRY_ASSIGN(number, admin_number("key", exchange.request().path.at(4)));
  TRY(backend.client.remove_key(name, number));
  return admin_reply({});
}

HandlerResult list_roles(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(roles, charged_users(backend, net::list_roles(backend.client)));
  boost::json::object out;
  boost::json::array& rows = out["roles"].emplace_array();
  for (const lignum::User& role : roles) rows.push_back(json_role(role));
  return admin_reply(out);
}

HandlerResult add_role(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(body, admin_body(backend, exchange));
  lignum::User role;
  for (const auto& [key, value] : body.root().get_object()) {
    if (key == "name") {
      TRY_ASSIGN(name, new_name_in(value));
      role.name = std::move(name);
    } else {
      TRY(read_role_member({key.data(), key.size()}, value, role));
    }
  }
  TRY(net::add_role(backend.client, role));
  return admin_reply(json_role(role));
}

HandlerResult change_role(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY_ASSIGN(body, admin_body(backend, exchange));
  const std::string& name = exchange.request().path.at(2);
  // As in change_user().
  TRY(backend.authenticator.check(exchange.caller(), {.permission = Permission::kChangeUsers},
                                  Freshness::kNewest));
  TRY_ASSIGN(roles, charged_users(backend, net::list_roles(backend.client)));
  const auto role = std::ranges::find(roles, name, &lignum::User::name);
  if (role == roles.end()) return fail(Errc::kNotFound, fmt::format("there is no role '{}'", name));
  for (const auto& [key, value] : body.root().get_object()) {
    TRY(read_role_member({key.data(), key.size()}, value, *role));
  }
  TRY(net::set_role(backend.client, *role));
  return admin_reply(json_role(*role));
}

HandlerResult remove_role(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  TRY(net::remove_role(backend.client, exchange.request().path.at(2)));
  return admin_reply({});
}

}  // namespace lignum::server::http
