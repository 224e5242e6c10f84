#include "server/http/authenticator.h"

#include <fmt/format.h>
#include <fnmatch.h>
#include <openssl/evp.h>

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "net/wire/client_credentials.h"
#include "net/wire/login_slots.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/external_identity.h"
#include "server/group/router.h"
#include "server/http/exchange.h"
#include "server/http/request.h"
#include "server/http/routes.h"
#include "server/service/authorization.h"
#include "server/service/dispatch.h"
#include "server/settings/options.h"
#include "server/sso/jwt.h"
#include "storage/text/encoding.h"

namespace lignum::server::http {

namespace {

constexpr Duration kConfirmWithin = 5 * kSecond;
constexpr std::size_t kForwardedGroupsMax = 1000;

// The messages in access_table.cc are written for `logctl`.
constexpr const char* kLoginWanted =
    "authentication required; log in with a user name and key, such as: curl --user NAME:KEY";

// True if the header indicates that a proxy has forwarded the request from another machine. Grafana
// also lists clients on this machine.
bool is_forwarded(const std::pair<std::string, std::string>& header) {
  const auto& [name, value] = header;
  if (name != "x-forwarded-for") {
    return name == "forwarded" || name == "via" || name.starts_with("x-forwarded-");
  }
  return !std::ranges::all_of(value | std::views::split(','), [](const auto& part) {
    return is_loopback(strip_left(std::string_view(part), " "));
  });
}

// A proxy on this machine would give local access to every client that can reach it.
Result<void> check_proxy(const Request& request) {
  if (std::ranges::none_of(request.headers, is_forwarded)) return {};
  return fail(Errc::kPermissionDenied,
              "requests through a proxy are refused while the cluster has no users, because every "
              "client would have full access. Add a user first: logctl --token-file "
              "DATA-DIRECTORY/token users add NAME --admin");
}

bool is_status_request(const Request& request) {
  using Path = std::vector<std::string>;
  return request.path == Path{"metrics"} || request.path == Path{"readyz"} ||
         request.path == Path{"v1", "cluster"};
}

bool has_body(const Request& request) {
  const std::string_view length = request.header("content-length");
  return (!length.empty() && length != "0") || !request.header("transfer-encoding").empty();
}

// True for a step of a login whose body is small enough for an unauthenticated client.
bool is_small_login(const Request& request) {
  const std::string_view length = request.header("content-length");
  std::size_t bytes = 0;
  const auto parsed = std::from_chars(length.data(), length.data() + length.size(), bytes);
  return is_sso_login(request) && request.header("transfer-encoding").empty() &&
         parsed.ec == std::errc() && bytes <= net::kUnauthenticatedBytesMax;
}

// Returns the JWT in the Authorization header, or an empty string.
std::string_view bearer_jwt(const Request& request) {
  constexpr std::string_view kScheme = "bearer ";
  const std::string_view header = request.header("authorization");
  if (!equal_ignoring_case(header.substr(0, kScheme.size()), kScheme)) return {};
  const std::string_view token = strip_left(header.substr(kScheme.size()), " ");
  return sso::looks_like_jwt(token) ? token : std::string_view();
}

// Returns the value of the session cookie, or an empty string if another site may have caused the
// request. SameSite admits other hosts of the same domain, and other ports. The server has already
// refused a foreign Origin.
std::string_view session_key(const Request& request, const ServiceContext& node) {
  const std::string_view cookies = request.header("cookie");
  const std::string_view site = request.header("sec-fetch-site");
  const bool only_reads = request.method == "GET" || request.method == "HEAD";
  const bool is_own = site.empty() ? only_reads || !request.header("origin").empty()
                                   : site == "same-origin" || (site == "none" && only_reads);
  if (cookies.empty() || !is_own) return {};
  const std::string prefix = session_cookie_name(node) + "=";
  std::string_view key;
  for (const auto part : cookies | std::views::split(';')) {
    const std::string_view cookie = strip(std::string_view(part), " ");
    if (!cookie.starts_with(prefix)) continue;
    // Another host of the domain has set one of the two, and the request does not say which.
    if (!key.empty()) return {};
    key = cookie.substr(prefix.size());
  }
  return key;
}

std::unexpected<Error> unverified_user_error() {
  return fail(Errc::kUnavailable, "this node has not verified the external user yet; retry");
}

// Returns nothing if `text` is not base64. Unlike decode_base64(), accepts noncanonical input.
std::optional<std::string> decode(std::string_view text) {
  std::string out(text.size(), '\0');
  const int bytes = EVP_DecodeBlock(reinterpret_cast<unsigned char*>(out.data()),
                                    reinterpret_cast<const unsigned char*>(text.data()),
                                    static_cast<int>(text.size()));
  if (bytes < 0) return std::nullopt;
  // Padding counts as zeros.
  const std::size_t padding = text.size() - (text.find_last_not_of('=') + 1);
  if (padding > static_cast<std::size_t>(bytes)) return std::nullopt;
  out.resize(static_cast<std::size_t>(bytes) - padding);
  return out;
}

std::shared_ptr<const net::Login> make_login(std::string_view user, std::string_view key) {
  return std::make_shared<const net::Login>(
      net::Login{.user = std::string(user), .key = net::hash_key(key)});
}

}  // namespace

Result<std::shared_ptr<const net::Login>> login_of(std::string_view authorization) {
  if (authorization.empty()) return nullptr;
  const std::string_view scheme = authorization.substr(0, authorization.find(' '));
  const std::string_view rest = strip_left(authorization.substr(scheme.size()), " ");
  if (equal_ignoring_case(scheme, "bearer") && !rest.empty()) return make_login({}, rest);
  // Elasticsearch's scheme has the same two parts as Basic. Its clients send a key that is
  // configured as one string unchanged, so that may also be the key alone.
  const bool is_api_key = equal_ignoring_case(scheme, "apikey") && !rest.empty();
  const std::string text =
      is_api_key || equal_ignoring_case(scheme, "basic") ? decode(rest).value_or("") : "";
  const std::size_t colon = text.find(':');
  if (colon == std::string::npos && is_api_key) return make_login({}, rest);
  if (colon == std::string::npos) {
    return fail(
        Errc::kUnauthenticated,
        "the Authorization header must be Basic or ApiKey with a user name and key, or Bearer KEY");
  }
  return make_login(std::string_view(text).substr(0, colon),
                    std::string_view(text).substr(colon + 1));
}

std::string session_cookie_name(const ServiceContext& node) {
  return "lignum_session_" + encode_hex(std::string_view(node.info.cluster_id).substr(0, 4));
}

Result<void> Authenticator::identify(Exchange& exchange) const {
  const Request& request = exchange.request();
  TRY_ASSIGN(login, login_of(request.header("authorization")));
  exchange.set_login(login);
  if (login == nullptr) {
    const std::string_view key = session_key(request, node_);
    if (!key.empty()) exchange.set_login(make_login({}, key));
    return {};
  }
  if (sso_ == nullptr) return {};
  if (const std::string_view jwt = bearer_jwt(request); !jwt.empty()) {
    auto verified = sso_->find_jwt(jwt);
    if (verified == nullptr) return unverified_user_error();
    exchange.set_login(std::move(verified));
    return {};
  }
  TRY_ASSIGN(identity, proxied_identity(exchange));
  if (!identity) return {};
  const auto known = sso_->find_proxied(*identity);
  if (known == nullptr) return unverified_user_error();
  exchange.set_login(std::make_shared<const net::Login>(
      net::Login{.user = login->user, .key = login->key, .external_user = known->external_user}));
  return {};
}

Result<std::optional<ExternalIdentity>> Authenticator::proxied_identity(
    const Exchange& exchange) const {
  const Request& request = exchange.request();
  const auto& login = exchange.caller().login;
  const auto names_user = [](const auto& header) { return header.first == "x-forwarded-user"; };
  const auto names = std::ranges::count_if(request.headers, names_user);
  if (login == nullptr || names == 0) return std::nullopt;
  const auto users = node_.metadata.users();
  const User* const proxy = find_key_owner(*users, *login);
  // Many proxies send these headers to every backend, so they mean nothing from other users.
  if (proxy == nullptr || !proxy->may(Permission::kImpersonate, {})) return std::nullopt;
  if (is_revoked(node_.router, *login)) return std::nullopt;
  if (names > 1) {
    return fail(Errc::kUnauthenticated,
                "the request has several X-Forwarded-User headers; the proxy must replace the "
                "client's");
  }
  const std::string name(request.header("x-forwarded-user"));
  ExternalIdentity identity{.provider = proxy->name,
                            .subject = name,
                            .display_name = name,
                            .claims = {{.name = "sub", .value = name}}};
  TRY(check_identity(identity));
  for (const auto& [header, value] : request.headers) {
    if (header != "x-forwarded-groups") continue;
    for (const auto part : value | std::views::split(',')) {
      const std::string_view group = strip(std::string_view(part));
      if (group.empty()) continue;
      if (identity.claims.size() > kForwardedGroupsMax) {
        return fail(Errc::kUnauthenticated,
                    fmt::format("X-Forwarded-Groups has more than {} groups", kForwardedGroupsMax));
      }
      identity.claims.push_back({.name = "groups", .value = std::string(group)});
    }
  }
  std::ranges::sort(identity.claims);
  return identity;
}

Result<void> Authenticator::admit(Exchange& exchange, Permission permission) const {
  Result<void> admitted = check_head(exchange, permission);
  const Caller& caller = exchange.caller();
  // The first test covers a change of the users since the check.
  const bool has_account = (admitted && permission != Permission::kNothing) || !requires_login() ||
                           (acting_user(*node_.metadata.users(), caller) != nullptr &&
                            !is_revoked(node_.router, *caller.login));
  using Direction = net::Account::Direction;
  exchange.set_account(
      {.name = has_account ? account_name(node_.router, caller) : "",
       .direction = permission == Permission::kWrite ? Direction::kWrite : Direction::kRead});
  return admitted;
}

void Authenticator::confirm(const Exchange& exchange, Error refusal,
                            AuthorizationCallback confirmed) const {
  const Caller& caller = exchange.caller();
  if (sso_ != nullptr && caller.login != nullptr && caller.login->external_user.empty()) {
    const std::string_view jwt = bearer_jwt(exchange.request());
    auto identity = proxied_identity(exchange).value_or(std::nullopt);
    if (!jwt.empty() || identity) {
      auto verified = [confirmed = std::move(confirmed)](
                          const Result<sso::SsoService::LoginPtr>& login) mutable {
        confirmed(login ? Result<void>() : std::unexpected(login.error()));
      };
      if (identity) return sso_->admit_proxied(caller, *std::move(identity), std::move(verified));
      return sso_->verify_jwt(caller, std::string(jwt), std::move(verified));
    }
  }
  // Shorter than the login deadline, so that the client still gets the reply.
  constexpr Duration kWithin = net::kLoginDeadline - kSecond;
  confirm_refusal(
      node_.router, caller, std::move(refusal), node_.router.now().monotonic + kWithin,
      [] { return Result<void>(); }, std::move(confirmed));
}

bool Authenticator::requires_login() const {
  return !check_access(*node_.metadata.users(), node_.access, Caller(), Permission::kLogin, {});
}

Result<void> Authenticator::check_head(Exchange& exchange, Permission permission) const {
  const Request& request = exchange.request();
  const Result<void> identified = identify(exchange);
  // Unauthenticated clients must not fill the node's memory, so a body requires a login on every
  // route but those of the login itself.
  const bool is_public =
      permission == Permission::kNothing && (!has_body(request) || is_small_login(request));
  if (!is_public) {
    TRY(identified);
    const Requirement requirement{.permission = Permission::kLogin,
                                  .status_only = is_status_request(request)};
    // This comes first, because a node that has just started learns here that users exist.
    TRY(check(exchange.caller(), requirement, Freshness::kCached));
  }
  const auto users = node_.metadata.users();
  if (!is_public && users->empty() && !node_.access.insecure) TRY(check_proxy(request));
  // A browser stores credentials by host name, so a DNS rebinding page has none.
  const bool serves_anybody = users->empty() || node_.access.insecure;
  // Load balancers send probes under any host name, and neither probes nor the web UI contain data.
  if (serves_anybody && (!is_public || exchange.options().loopback) &&
      acting_user(*users, exchange.caller()) == nullptr) {
    TRY(check_host(request));
  }
  // Before the request takes memory for its body, or the thread of a live tail.
  if (permission == Permission::kWrite) return check_writer(request, exchange.caller());
  return permission == Permission::kRead ? check_any_stream(exchange.caller(), permission)
                                         : Result<void>();
}

Result<void> Authenticator::check_host(const Request& request) const {
  const std::string_view host = request.header("host");
  const std::string name(host.substr(0, host.find(':')));
  const bool is_address =
      name.starts_with('[') || name.find_first_not_of("0123456789.") == std::string::npos;
  if (is_address) return {};
  const auto matches = [&name](const std::string& pattern) {
    return ::fnmatch(pattern.c_str(), name.c_str(), FNM_CASEFOLD) == 0;
  };
  if (matches("localhost") || matches("*.localhost") || std::ranges::any_of(host_names_, matches)) {
    return {};
  }
  constexpr std::size_t kHostNameMax = 253;
  return fail(
      Errc::kPermissionDenied,
      fmt::format("this node serves unauthenticated clients only under its own host names, not as "
                  "{}; add a user and log in, or add the name to the setting tls.names",
                  name.substr(0, kHostNameMax)));
}

Result<void> Authenticator::check_writer(const Request& request, const Caller& caller) const {
  constexpr std::size_t kNameAt = 2;
  const bool names_stream =
      request.path.size() > kNameAt + 1 && request.path[0] == "v1" && request.path[1] == "streams";
  if (names_stream) {
    return check(caller, {.permission = Permission::kWrite, .name = request.path[kNameAt]},
                 Freshness::kCached);
  }
  // The body names the streams.
  return check_any_stream(caller, Permission::kWrite);
}

Result<void> Authenticator::check_any_stream(const Caller& caller, Permission permission) const {
  const auto users = node_.metadata.users();
  const User* const user = acting_user(*users, caller);
  const auto grants = [permission](const Rule& rule) {
    return rule.permission == permission || rule.permission == Permission::kAdmin;
  };
  if (user == nullptr || std::ranges::any_of(user->rules, grants)) return {};
  return fail(Errc::kPermissionDenied,
              fmt::format("user '{0}' may not {1} any stream; an administrator can allow it "
                          "with: {3} --{2} NAME",
                          user->name, permission == Permission::kWrite ? "write to" : "read",
                          permission_name(permission), user->grant_command()));
}

Result<void> Authenticator::check(const Caller& caller, const Requirement& requirement,
                                  Freshness rules) const {
  const Router& router = node_.router;
  Result<void> checked = check_requirement(router, node_.access, caller, requirement);
  if (!checked && rules == Freshness::kNewest) {
    // Shared, because the reply may arrive after the wait has timed out.
    const auto reply = std::make_shared<std::promise<Result<void>>>();
    auto future = reply->get_future();
    authorize(router, node_.access, caller, requirement, router.now().monotonic + kConfirmWithin,
              [reply](Result<void> decided) { reply->set_value(std::move(decided)); });
    if (future.wait_for(2 * kConfirmWithin) != std::future_status::ready) {
      return fail(Errc::kUnavailable, "cannot look up permissions now; retry later");
    }
    try {
      checked = future.get();
    } catch (const std::future_error&) {
      return fail(Errc::kUnavailable, "this node has not loaded the users yet; retry later");
    }
  }
  const bool unauthenticated = !checked && checked.error().code() == Errc::kUnauthenticated &&
                               caller.login == nullptr && !node_.metadata.users()->empty();
  if (unauthenticated) return fail(Errc::kUnauthenticated, kLoginWanted);
  return checked;
}

std::string Authenticator::user_of(const Caller& caller) const {
  return name_to_act_for(*node_.metadata.users(), caller);
}

UnauthenticatedClients::ActiveRequest::ActiveRequest(UnauthenticatedClients& unauthenticated,
                                                     std::string_view address)
    : unauthenticated_(unauthenticated), host_(address.substr(0, address.rfind(':'))) {
  if (host_.empty()) return;
  const MutexLock lock(unauthenticated_.mutex_);
  auto& known = unauthenticated_.by_host_;
  if (known.size() < kMax || known.contains(host_)) ++known[host_].active_requests;
}

UnauthenticatedClients::ActiveRequest::~ActiveRequest() {
  if (host_.empty()) return;
  const MutexLock lock(unauthenticated_.mutex_);
  const auto found = unauthenticated_.by_host_.find(host_);
  if (found == unauthenticated_.by_host_.end() || found->second.active_requests == 0) return;
  --found->second.active_requests;
  found->second.seen = Clock::now();
}

std::uint32_t UnauthenticatedClients::count() {
  const auto since = Clock::now() - kRemembered;
  const MutexLock lock(mutex_);
  std::erase_if(by_host_, [since](const auto& known) {
    return known.second.active_requests == 0 && known.second.seen < since;
  });
  return static_cast<std::uint32_t>(by_host_.size());
}

}  // namespace lignum::server::http
