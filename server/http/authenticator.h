#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/login.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/http/exchange.h"
#include "server/service/authorization.h"
#include "server/service/dispatch.h"

namespace lignum::server::http {

// Which rules decide.
enum class Freshness : std::uint8_t {
  // Those that this node knows. Never blocks.
  kCached,
  // The newest ones: before a refusal, group 0 is asked. Blocks for kConfirmWithin at most.
  kNewest,
};

// Decides who is let in, and what they may do (docs/design/0017-access.md). Any thread may use it.
class Authenticator {
 public:
  // The node outlives it. `host_names` are the names, or patterns with '*', besides localhost
  // under which clients without a login may reach it.
  explicit Authenticator(const ServiceContext& node, std::vector<std::string> host_names = {})
      : node_(node), host_names_(std::move(host_names)) {}

  // Decides from its head whether a request may be served, with the rules that this node knows.
  // `right` is what its address needs. Sets the login of the caller, and, also for a refused
  // request, the account: the user of a verified key, or the address if no login is required.
  [[nodiscard]] Result<void> admit(Exchange& exchange, Permission permission) const;
  // Brings this node's rules up to date after admit() has returned `refusal`. If `confirmed` gets
  // no error, admit() decides again. It is called once, on any thread. Never blocks.
  void confirm(const Caller& caller, Error refusal, AuthorizationCallback confirmed) const;
  // False if clients without a login are served.
  [[nodiscard]] bool requires_login() const;
  // Whether the caller has what it needs.
  [[nodiscard]] Result<void> check(const Caller& caller, const Requirement& requirement,
                                   Freshness rules) const;
  // As whom the node asks for the caller (Request.acts_for): kAnybody without a valid login.
  [[nodiscard]] std::string user_of(const Caller& caller) const;

 private:
  // Rejects DNS rebinding: a web page can make its own host name resolve to this node.
  [[nodiscard]] Result<void> check_host(const Request& request) const;
  [[nodiscard]] Result<void> check_head(Exchange& exchange, Permission permission) const;
  // Whether the caller may append what the request will bring.
  [[nodiscard]] Result<void> check_writer(const Request& request, const Caller& caller) const;
  // Whether the caller has `right`, kRead or kWrite, for at least one stream.
  [[nodiscard]] Result<void> check_any_stream(const Caller& caller, Permission permission) const;

  const ServiceContext& node_;
  const std::vector<std::string> host_names_;
};

// Takes the login from the header Authorization: "Basic" with name and key, or "Bearer KEY". Null
// without the header. kUnauthenticated if it is something else.
[[nodiscard]] Result<std::shared_ptr<const net::Login>> login_of(std::string_view authorization);

// Counts the clients that use HTTP without a login, by their addresses. An operator gives each of
// them a login before the node stops to serve everybody (--insecure).
//
// Most of them connect for a moment only, so each counts for kRemembered after its last request.
// Owned by App; any thread may use it.
class UnauthenticatedClients {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::minutes kRemembered{10};
  // More are not told apart.
  static constexpr std::size_t kMax = 1000;

  // Exists while a request is served. `address`: host:port, or empty for a client with a login.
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
