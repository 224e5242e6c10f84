#include "server/http/api/sso_login.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include "net/client/connection_string.h"
#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/wire/call.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/external_identity.h"
#include "server/http/authenticator.h"
#include "server/http/exchange.h"
#include "server/http/handler_context.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/sso/jwt.h"
#include "server/sso/oidc_client.h"
#include "server/sso/sso_service.h"
#include "storage/text/units.h"

namespace lignum::server::http {

namespace {

Reply sso_reply(const boost::json::object& object) {
  return {.body = boost::json::serialize(object) + "\n"};
}

// `login` is null for a caller who needs none.
boost::json::object describe_login(const AccessTable& users, const net::Login* login) {
  using boost::json::string;
  const User* const user = login == nullptr ? nullptr : find_user(users, *login);
  boost::json::object out = {{"user", nullptr}, {"display_name", nullptr}};
  boost::json::array permissions;
  if (user != nullptr) {
    const bool is_external = user->kind == UserKind::kExternal;
    out["user"] = user->name;
    out["display_name"] = is_external ? user->identity.display_name : user->name;
    if (is_external) {
      out["provider"] = user->identity.provider;
      boost::json::array& roles = out["roles"].emplace_array();
      for (const std::string& role : user->roles) roles.emplace_back(string(role));
    }
    for (const Rule& rule : user->rules) {
      boost::json::object entry = {{"permission", string(permission_name(rule.permission))}};
      if (!rule.names.empty()) entry["names"] = rule.names;
      permissions.push_back(std::move(entry));
    }
    if (const auto expires = expiry_of(users, *login)) {
      out["expires"] = rfc3339(*expires, Zone::kUtc);
    }
  }
  out["admin"] = login == nullptr || (user != nullptr && user->may(Permission::kAdmin, {}));
  out["permissions"] = std::move(permissions);
  return out;
}

std::pair<std::string, std::string> session_cookie_header(const std::string& name,
                                                          std::string_view key, Duration lifetime) {
  return {"Set-Cookie", fmt::format("{}={}; Path=/; Max-Age={}; HttpOnly; SameSite=Strict", name,
                                    key, lifetime / kSecond)};
}

Reply list_login_providers(const AccessTable& users) {
  boost::json::array providers;
  for (const auto& [name, provider] : users.providers()) {
    if (provider->client_id.empty()) continue;
    providers.push_back(boost::json::object{
        {"name", boost::json::string(name)},
        {"display_name",
         boost::json::string(provider->display_name.empty() ? name : provider->display_name)}});
  }
  return sso_reply({{"providers", std::move(providers)}});
}

// One POST request below /v1/sso/NAME. run() blocks.
struct SsoLoginStep {
  SsoLoginContext context;
  Caller caller;
  std::shared_ptr<sso::OidcClient> client;
  // The last segment of the path.
  std::string name;
  std::string body;

  [[nodiscard]] Result<Reply> run() {
    const std::optional<boost::json::object> given = sso::parse_json_object(body);
    if (!given) return fail(Errc::kInvalidArgument, "the body must be a JSON object");
    if (name == "start") return start_code_flow(*given);
    if (name == "code") return redeem_code(*given);
    if (name == "token") return poll_device_flow(*given);
    TRY_ASSIGN(started, client->start_device_flow());
    return sso_reply(started);
  }

  static Result<std::string> required(const boost::json::object& given, std::string_view member) {
    std::string value = sso::string_member(given, member);
    if (!value.empty()) return value;
    return fail(Errc::kInvalidArgument, fmt::format("the body needs the string \"{}\"", member));
  }

  [[nodiscard]] Result<Reply> start_code_flow(const boost::json::object& given) const {
    TRY_ASSIGN(redirect_uri, required(given, "redirect_uri"));
    TRY_ASSIGN(started, client->start_code_flow(redirect_uri));
    boost::json::object out;
    out["url"] = started.url;
    out["state"] = started.state;
    out["nonce"] = started.nonce;
    out["code_verifier"] = started.code_verifier;
    return sso_reply(out);
  }

  // Creates the session, and makes it that of `caller`.
  [[nodiscard]] Result<sso::Session> open_session(const sso::VerifiedIdentity& verified) {
    TRY_ASSIGN(session, context.sso.open_session(verified));
    caller.login = std::make_shared<const net::Login>(
        net::Login{.user = session.user, .key = net::hash_key(session.key)});
    // These explain why a person has fewer roles than expected.
    const std::string omissions = fmt::format("{}", fmt::join(verified.omissions, "; "));
    context.log.note(caller, {.action = "sso login",
                              .name = client->provider().name,
                              .detail = omissions,
                              .changes = false});
    return session;
  }

  [[nodiscard]] Result<Reply> redeem_code(const boost::json::object& given) {
    TRY_ASSIGN(code, required(given, "code"));
    TRY_ASSIGN(code_verifier, required(given, "code_verifier"));
    TRY_ASSIGN(nonce, required(given, "nonce"));
    TRY_ASSIGN(redirect_uri, required(given, "redirect_uri"));
    TRY_ASSIGN(verified, client->redeem_code({.code = code,
                                              .code_verifier = code_verifier,
                                              .nonce = nonce,
                                              .redirect_uri = redirect_uri,
                                              .issuer = sso::string_member(given, "iss")}));
    TRY_ASSIGN(session, open_session(verified));
    Reply reply = sso_reply(describe_login(*context.node.metadata.users(), caller.login.get()));
    reply.headers.push_back(session_cookie_header(session_cookie_name(context.node), session.key,
                                                  client->provider().session));
    // A proxy may have terminated TLS, so only the page's address tells.
    if (redirect_uri.starts_with("https:")) reply.headers.back().second += "; Secure";
    return reply;
  }

  [[nodiscard]] Result<Reply> poll_device_flow(const boost::json::object& given) {
    TRY_ASSIGN(device_code, required(given, "device_code"));
    TRY_ASSIGN(polled, client->poll_device_flow(device_code));
    if (const auto* const pending = std::get_if<sso::DevicePending>(&polled)) {
      return sso_reply({{"pending", boost::json::string(pending->reason)}});
    }
    TRY_ASSIGN(session, open_session(std::get<sso::VerifiedIdentity>(polled)));
    const ServiceContext& node = context.node;
    ConnectionString line{.user = session.user,
                          .key = session.key,
                          .endpoints = {},
                          .cluster_keys = {node.info.cluster_key()}};
    const auto table = node.router.table();
    for (const net::NodeRoute& member : table->nodes()) {
      const std::string address = node.address_of(member.replica.node).value_or(member.address);
      if (!address.empty()) line.endpoints.push_back(address);
    }
    boost::json::object out = describe_login(*node.metadata.users(), caller.login.get());
    out["connection_string"] = format_connection_string(line);
    return sso_reply(out);
  }
};

}  // namespace

void serve_sso_login(const SsoLoginContext& context, Exchange& exchange,
                     MoveOnlyFunction<void(Reply)> replied) {
  Request& request = exchange.request();
  if (request.method != "POST")
    return replied(list_login_providers(*context.node.metadata.users()));
  auto client = context.sso.login_client(request.path[2]);
  if (!client) return replied(reply_to(client.error()));
  SsoLoginStep step{.context = context,
                    .caller = exchange.caller(),
                    .client = *std::move(client),
                    .name = request.path[3],
                    .body = std::move(request.body)};
  // Credentials that the request happens to carry were not verified.
  step.caller.login = nullptr;
  context.sso.submit_login(
      exchange.caller(),
      [step = std::move(step), replied = std::move(replied)](const Result<void>& admitted) mutable {
        Result<Reply> reply = admitted ? step.run() : std::unexpected(admitted.error());
        if (reply) return replied(*std::move(reply));
        step.context.log.note(step.caller, {.action = "sso login",
                                            .name = step.client->provider().name,
                                            .failure = reply.error().message(),
                                            .refused = net::is_refusal(reply.error()),
                                            .changes = false});
        replied(reply_to(reply.error()));
      });
}

HandlerResult serve_whoami(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  return sso_reply(describe_login(*backend.authenticator.node().metadata.users(),
                                  exchange.caller().login.get()));
}

HandlerResult serve_logout(const HandlerContext& backend, Exchange& exchange) {
  TRY(exchange.request().check_parameters({}));
  const ServiceContext& node = backend.authenticator.node();
  const auto users = node.metadata.users();
  const auto& login = exchange.caller().login;
  const User* const owner = login == nullptr ? nullptr : find_key_owner(*users, *login);
  if (owner != nullptr && owner->kind == UserKind::kExternal) {
    wire::Request request;
    request.mutable_users()->set_log_out(find_key(*owner, *login)->number);
    const auto ended =
        backend.client.send_request(std::move(request), std::nullopt, net::Retry::kIdempotent);
    // An earlier attempt may have succeeded.
    if (!ended && ended.error().code() != Errc::kNotFound) return std::unexpected(ended.error());
  }
  Reply reply = sso_reply({});
  reply.headers.push_back(session_cookie_header(session_cookie_name(node), {}, Duration::zero()));
  return reply;
}

}  // namespace lignum::server::http
