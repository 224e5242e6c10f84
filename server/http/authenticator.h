#pragma once

// Authentication and authorization of HTTP requests, used by HttpService before a request's body is
// read and by the handlers (docs/design/0017-access.md). The access rules (users, keys and
// permissions) are replicated by the metadata group, so this node's copy may be stale.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/external_identity.h"
#include "server/http/exchange.h"
#include "server/service/authorization.h"
#include "server/service/dispatch.h"
#include "server/sso/sso_service.h"

namespace lignum::server::http {

// How current the access rules for a check must be.
enum class Freshness : std::uint8_t {
  // Use the rules cached on this node. Never blocks.
  kCached,
  // Confirm a refusal with the metadata group. Blocks for at most kConfirmWithin.
  kNewest,
};

// Verifies a caller's credentials and permissions. Thread-safe.
class Authenticator {
 public:
  // `node` must outlive this object. `host_names` lists the names, or patterns with '*', under
  // which unauthenticated clients may reach the node, in addition to localhost. Without `sso`,
  // JWTs and the headers of proxies are not recognized.
  explicit Authenticator(const ServiceContext& node, std::vector<std::string> host_names = {},
                         sso::SsoService* sso = nullptr)
      : node_(node), host_names_(std::move(host_names)), sso_(sso) {}

  [[nodiscard]] const ServiceContext& node() const { return node_; }

  // Decides from the request head and the cached rules whether a request may be served.
  // `permission` is what its route requires. Sets the caller's login and, even for a refused
  // request, the account that is charged for the request's resources: the user of a verified key,
  // or the client address if no login is required.
  [[nodiscard]] Result<void> admit(Exchange& exchange, Permission permission) const;
  // Refreshes this node's rules after admit() has returned `refusal`, or verifies the external user
  // that the request names. If `confirmed` receives no error, the caller should run admit() again.
  // `confirmed` is called once, on any thread. Never blocks.
  void confirm(const Exchange& exchange, Error refusal, AuthorizationCallback confirmed) const;
  // False if unauthenticated clients are served.
  [[nodiscard]] bool requires_login() const;
  // Checks that the caller satisfies `requirement`.
  [[nodiscard]] Result<void> check(const Caller& caller, const Requirement& requirement,
                                   Freshness rules) const;
  // Returns the user on whose behalf the node sends requests (Request.acts_for), or the pseudo-user
  // Caller::kAnonymous without a valid login.
  [[nodiscard]] std::string user_of(const Caller& caller) const;

 private:
  // Sets the caller's login from the Authorization header or the session cookie, and from the
  // headers of a proxy. Fails with kUnavailable if confirm() must verify an external user first.
  [[nodiscard]] Result<void> identify(Exchange& exchange) const;
  // Returns the user that the request names if the caller is a proxy with a valid key.
  [[nodiscard]] Result<std::optional<ExternalIdentity>> proxied_identity(
      const Exchange& exchange) const;
  // Rejects DNS rebinding: a web page can make its own host name resolve to this node.
  [[nodiscard]] Result<void> check_host(const Request& request) const;
  [[nodiscard]] Result<void> check_head(Exchange& exchange, Permission permission) const;
  // Checks that the caller may append the records in the request body, which is not read yet.
  [[nodiscard]] Result<void> check_writer(const Request& request, const Caller& caller) const;
  // Checks that the caller has `permission` (kRead or kWrite) on at least one stream.
  [[nodiscard]] Result<void> check_any_stream(const Caller& caller, Permission permission) const;

  const ServiceContext& node_;
  const std::vector<std::string> host_names_;
  sso::SsoService* const sso_;
};

// Returns the name of the cookie that holds a session's key. It differs between clusters, because
// browsers send cookies to all ports of a host.
[[nodiscard]] std::string session_cookie_name(const ServiceContext& node);

// Parses an Authorization header: "Basic" with a name and a key, or "Bearer KEY". Returns null if
// the header is absent, and kUnauthenticated for any other form.
[[nodiscard]] Result<std::shared_ptr<const net::Login>> login_of(std::string_view authorization);

// Counts unauthenticated HTTP clients by address, so that an operator can give each of them
// credentials before turning off --insecure.
//
// Most clients connect only briefly, so each is counted for kRemembered after its last request.
// Owned by App; thread-safe.
class UnauthenticatedClients {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::minutes kRemembered{10};
  // The maximum number of addresses that are tracked.
  static constexpr std::size_t kMax = 1000;

  // Lives while a request is served. `address` is host:port, or empty for an authenticated client.
  class ActiveRequest {
   public:
    ActiveRequest(UnauthenticatedClients& unauthenticated, std::string_view address);
    ~ActiveRequest();
    ActiveRequest(const ActiveRequest&) = delete;
    ActiveRequest& operator=(const ActiveRequest&) = delete;

   private:
    UnauthenticatedClients& unauthenticated_;
    const std::string host_;
  };

  // The number of addresses with a request in progress or within the last kRemembered.
  [[nodiscard]] std::uint32_t count() EXCLUDES(mutex_);

 private:
  struct ClientEntry {
    // Requests that are being served.
    std::uint32_t active_requests = 0;
    Clock::time_point seen;
  };

  Mutex mutex_;
  std::map<std::string, ClientEntry, std::less<>> by_host_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server::http
