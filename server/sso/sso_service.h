#pragma once

// Turns the statements of providers and proxies into users of the cluster
// (docs/design/0043-single-sign-on.md).
//
// All work that can block, or that an unauthenticated caller can cause, runs on this service's own
// threads, behind bounded queues. The threads start with the first such request.

#include <atomic>
#include <compare>
#include <cstddef>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "net/proto/access.pb.h"
#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/access/caller.h"
#include "server/access/external_identity.h"
#include "server/process/logging.h"
#include "server/process/outbound_http.h"
#include "server/process/work_pool.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"

namespace lignum::server::sso {

class OidcClient;
struct VerifiedIdentity;

// The result of a person's login.
struct Session {
  std::string user;
  // Expires after the provider's session time.
  std::string key;
};

// Owned by FrontEnds. Thread-safe. Methods do not block unless they say so.
class SsoService {
 public:
  using LoginPtr = std::shared_ptr<const net::Login>;
  // Called once, on any thread.
  using Verified = MoveOnlyFunction<void(Result<LoginPtr>)>;
  // Called once: on a thread that may block, or with the reason why the job is not run.
  using Job = MoveOnlyFunction<void(Result<void> admitted)>;

  // A verified JWT or a proxy's statement is checked again after this time.
  static constexpr Duration kCacheFor = kMinute;
  // A job that has waited this long is not run.
  static constexpr Duration kQueueWaitMax = 10 * kSecond;

  // `node` and `logging` must outlive the service.
  SsoService(const ServiceContext& node, Logging& logging, OutboundPolicy outbound);
  // Calls stop().
  ~SsoService();
  SsoService(const SsoService&) = delete;
  SsoService& operator=(const SsoService&) = delete;

  // Fails all jobs, and waits for the threads. The node's internal client must have been canceled.
  void stop() EXCLUDES(mutex_);

  // Ends the logins whose JWTs would no longer be accepted, because their key, audience or provider
  // is gone, and keeps the keys of the others current. Called about once a second.
  void on_tick() EXCLUDES(mutex_);

  // Returns the login for a JWT that was verified recently, or null.
  [[nodiscard]] LoginPtr find_jwt(std::string_view token) EXCLUDES(mutex_);
  // Verifies a JWT, and adds its user to the cluster if necessary. Fails with kUnauthenticated,
  // kPermissionDenied if no role matches, or a retriable error.
  void verify_jwt(const Caller& caller, std::string token, Verified done) EXCLUDES(mutex_);

  // These do the same for the identity that a proxy states. The caller has authenticated the proxy.
  // The login has only `external_user`.
  [[nodiscard]] LoginPtr find_proxied(const ExternalIdentity& identity) EXCLUDES(mutex_);
  void admit_proxied(const Caller& caller, ExternalIdentity identity, Verified done)
      EXCLUDES(mutex_);

  // Runs a step of a person's login. These have their own threads, so that a provider's outage does
  // not delay programs.
  void submit_login(const Caller& caller, Job job) EXCLUDES(mutex_);
  // Fails with kNotFound unless people can log in with this provider.
  [[nodiscard]] Result<std::shared_ptr<OidcClient>> login_client(std::string_view provider)
      EXCLUDES(mutex_);
  // Returns `respond`, extended for a call that adds or changes a provider: if this node may not
  // connect to the issuer, the payload of the reply says why.
  [[nodiscard]] Respond warn_if_forbidden(const Call& call, Respond respond);
  // Stores the user and gives it a key. Blocks until this node knows the key.
  [[nodiscard]] Result<Session> open_session(const VerifiedIdentity& verified);

 private:
  static constexpr std::size_t kCachedMax = 10'000;

  struct Queue {
    // Limits for the jobs that wait or run.
    std::size_t jobs_max = 0;
    std::size_t jobs_per_host_max = 0;
    std::size_t jobs = 0;
    std::map<std::string, std::size_t> jobs_by_host{};
    std::unique_ptr<WorkPool> threads{};
  };
  struct CachedLogin {
    LoginPtr login;
    // The claims that the user must still have: another token may have replaced them.
    std::vector<Claim> claims;
    MonotonicTime cached_at{};
  };
  // The reason why a JWT was accepted.
  struct Signer {
    std::string provider;
    std::string issuer;
    std::string audience;
    std::string key;
    friend std::strong_ordering operator<=>(const Signer&, const Signer&) = default;
  };
  using TrustedUntil = std::atomic<WallTime>;

  void submit(Queue SsoService::* queue, const Caller& caller, Job job) EXCLUDES(mutex_);
  // Counts a job, and starts the threads if necessary.
  [[nodiscard]] Result<void> reserve(Queue& queue, const std::string& host) REQUIRES(mutex_);
  [[nodiscard]] std::shared_ptr<OidcClient> client_of(
      const std::shared_ptr<const Provider>& provider) EXCLUDES(mutex_);
  [[nodiscard]] LoginPtr find_cached(const net::KeyHash& key) EXCLUDES(mutex_);
  [[nodiscard]] std::shared_ptr<const TrustedUntil> trust_signer(const VerifiedIdentity& verified)
      EXCLUDES(mutex_);

  // The remaining methods block.
  [[nodiscard]] Result<LoginPtr> verify_now(const std::string& token);
  // Stores the user unless the cluster has it with the same claims, and caches its login.
  [[nodiscard]] Result<LoginPtr> register_user(const net::KeyHash& key,
                                               const VerifiedIdentity& verified) EXCLUDES(mutex_);
  // Stores the user with the claims that roles match. The reply has exactly one user. If the
  // claims are refused, a known user loses its roles and sessions.
  [[nodiscard]] Result<wire::UsersReply> store_user(const VerifiedIdentity& verified,
                                                    bool wants_key);
  // Sends `login` to the metadata leader, and waits until this node has applied the change.
  [[nodiscard]] Result<wire::UsersReply> commit(wire::ExternalLogin login);
  // Waits until this node has applied every committed change of the users.
  [[nodiscard]] Result<void> await_current_users();

  const ServiceContext& node_;
  Logging& logging_;
  const OutboundPolicy outbound_;
  std::atomic<bool> stopping_ = false;
  Mutex mutex_;
  // The mutex guards these two as well.
  Queue logins_{.jobs_max = 64, .jobs_per_host_max = 16};
  Queue tokens_{.jobs_max = 256, .jobs_per_host_max = 64};
  std::map<std::string, std::shared_ptr<OidcClient>> clients_ GUARDED_BY(mutex_);
  // By the hash of the JWT or of the proxy's statement.
  std::map<net::KeyHash, CachedLogin> cache_ GUARDED_BY(mutex_);
  // The values are net::Login::jwt_trusted_until. Only on_tick() removes entries.
  std::map<Signer, std::shared_ptr<TrustedUntil>> signers_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server::sso
