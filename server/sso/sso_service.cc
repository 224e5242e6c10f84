#include "server/sso/sso_service.h"

#include <fmt/format.h>

#include <atomic>
#include <boost/json/serialize.hpp>
#include <cstddef>
#include <expected>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "net/proto/access.pb.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/client_credentials.h"
#include "net/wire/operation.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/external_identity.h"
#include "server/base/env.h"
#include "server/group/router.h"
#include "server/process/logging.h"
#include "server/process/outbound_http.h"
#include "server/process/work_pool.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/forward.h"
#include "server/sso/claims.h"
#include "server/sso/jwt.h"
#include "server/sso/oidc_client.h"
#include "server/state/meta/user_table.h"

namespace lignum::server::sso {

namespace {

constexpr std::size_t kThreadsPerQueue = 4;
constexpr Duration kCommitWithin = 5 * kSecond;

std::unexpected<Error> sso_stopping_error() {
  return fail(Errc::kShuttingDown, "the node is stopping; use another node");
}

// The labels keep a token from colliding with a proxy's statement.
net::KeyHash cache_key_of(std::string_view token) {
  return net::hash_key(fmt::format("jwt {}", token));
}

net::KeyHash cache_key_of(const ExternalIdentity& identity) {
  std::string text = "proxy " + identity.provider;
  for (const Claim& claim : identity.claims) {
    text += fmt::format(" {} {} {}", claim.name, claim.value.size(), claim.value);
  }
  return net::hash_key(text);
}

wire::ExternalLogin login_request_of(const VerifiedIdentity& verified,
                                     const std::vector<Claim>& claims, bool wants_key) {
  wire::ExternalLogin login;
  login.set_provider(verified.identity.provider);
  login.set_issuer(verified.issuer);
  login.set_subject(verified.identity.subject);
  login.set_display_name(verified.identity.display_name);
  login.set_wants_key(wants_key);
  login.set_issued_us(to_micros(verified.identity.issued.value_or(WallTime())));
  for (const Claim& claim : claims) {
    wire::ExternalLogin::Claim& out = *login.add_claims();
    out.set_name(claim.name);
    out.set_value(claim.value);
  }
  return login;
}

// Returns the claims that roles match. Fails if there are none, or too many to store.
Result<std::vector<Claim>> claims_to_store(const AccessTable& users,
                                           const VerifiedIdentity& verified) {
  const ExternalIdentity& identity = verified.identity;
  const User* const known = users.find_external(identity);
  User user{.name = known != nullptr ? known->name : identity.user_name(verified.issuer),
            .rules = {},
            .keys = {},
            .kind = UserKind::kExternal,
            .identity = identity};
  user.identity.claims = users.matched_claims(identity);
  if (user.identity.claims.empty()) {
    return std::unexpected(
        no_role_error(identity, describe_claims(users, identity, verified.omissions)));
  }
  TRY(check_user(user));
  return std::move(user.identity.claims);
}

// Returns the identity that the stored user must have for a JWT or a proxy's statement to be
// accepted. It has no claims if that must be refused.
ExternalIdentity expected_identity(const AccessTable& users, ExternalIdentity identity) {
  identity.claims = users.matched_claims(identity);
  return identity_after_login(users, std::move(identity)).value_or(ExternalIdentity());
}

// Calls `start` with a callback, and waits for its argument. Returns nullopt on timeout.
template <class T>
std::optional<T> await_callback(const std::atomic<bool>& stopping, const auto& start) {
  constexpr Duration kPoll = 100 * kMillisecond;
  // Shared, because the callback may run after the wait has ended, or never.
  const auto promise = std::make_shared<std::promise<T>>();
  std::future<T> future = promise->get_future();
  start([promise](T value) { promise->set_value(std::move(value)); });
  for (Duration left = kCommitWithin + kSecond; left > Duration::zero() && !stopping;
       left -= kPoll) {
    if (future.wait_for(kPoll) == std::future_status::ready) return future.get();
  }
  return std::nullopt;
}

}  // namespace

SsoService::SsoService(const ServiceContext& node, Logging& logging, OutboundPolicy outbound)
    : node_(node), logging_(logging), outbound_(std::move(outbound)) {}

SsoService::~SsoService() { stop(); }

void SsoService::stop() {
  // Joined after the lock is released, because the remaining jobs take it.
  std::unique_ptr<WorkPool> logins;
  std::unique_ptr<WorkPool> tokens;
  const MutexLock lock(mutex_);
  stopping_ = true;
  logins.swap(logins_.threads);
  tokens.swap(tokens_.threads);
}

void SsoService::on_tick() {
  std::map<Signer, std::shared_ptr<TrustedUntil>> signers;
  {
    const MutexLock lock(mutex_);
    std::erase_if(signers_, [](const auto& each) { return each.second.use_count() == 1; });
    signers = signers_;
  }
  // Every tick compares all signers, because a verification that began before a change of the
  // provider can add one afterwards.
  const auto users = node_.metadata.users();
  std::set<std::shared_ptr<OidcClient>> due;
  for (const auto& [signer, trusted_until] : signers) {
    const auto found = users->providers().find(signer.provider);
    const auto client = found == users->providers().end() ? nullptr : client_of(found->second);
    if (client != nullptr && client->provider().issuer == signer.issuer &&
        client->provider().audience == signer.audience && client->has_key(signer.key)) {
      if (client->keys_are_due()) due.insert(client);
      continue;
    }
    const MutexLock lock(mutex_);
    trusted_until->store(node_.router.now().wall);
    signers_.erase(signer);
  }
  // Open connections present no tokens, so nothing else would notice that a key was withdrawn.
  for (const auto& client : due) {
    submit(&SsoService::tokens_, Caller(), [client](const Result<void>& admitted) {
      if (admitted) client->refresh_keys_if_due();
    });
  }
}

std::shared_ptr<const SsoService::TrustedUntil> SsoService::trust_signer(
    const VerifiedIdentity& verified) {
  const Signer signer{.provider = verified.identity.provider,
                      .issuer = verified.issuer,
                      .audience = verified.audience,
                      .key = verified.signing_key};
  const MutexLock lock(mutex_);
  std::shared_ptr<TrustedUntil>& trusted_until = signers_[signer];
  if (trusted_until == nullptr) trusted_until = std::make_shared<TrustedUntil>(WallTime::max());
  return trusted_until;
}

Result<void> SsoService::reserve(Queue& queue, const std::string& host) {
  if (stopping_) return sso_stopping_error();
  const auto held = queue.jobs_by_host.find(host);
  if (queue.jobs >= queue.jobs_max ||
      (held != queue.jobs_by_host.end() && held->second >= queue.jobs_per_host_max)) {
    return fail(Errc::kOverloaded, "too many logins are in progress on this node; retry");
  }
  try {
    if (queue.threads == nullptr) {
      queue.threads = std::make_unique<WorkPool>(WorkPoolOptions{.threads = kThreadsPerQueue,
                                                                 .queue_max = queue.jobs_max,
                                                                 .nice = kRequestThreadNice,
                                                                 .name = "sso"});
    }
  } catch (const std::system_error&) {
    return fail(Errc::kUnavailable, "this node cannot start a thread for the login");
  }
  ++queue.jobs;
  ++queue.jobs_by_host[host];
  return {};
}

void SsoService::submit(Queue SsoService::* queue, const Caller& caller, Job job) {
  const std::string host = caller.address.substr(0, caller.address.rfind(':'));
  const MonotonicTime deadline = node_.router.now().monotonic + kQueueWaitMax;
  Result<void> reserved;
  {
    const MutexLock lock(mutex_);
    reserved = reserve(this->*queue, host);
    if (reserved) {
      WorkPool::Item item = [this, queue, host, deadline, job = std::move(job)]() mutable {
        Result<void> admitted;
        if (stopping_) {
          admitted = sso_stopping_error();
        } else if (node_.router.now().monotonic > deadline) {
          admitted = fail(Errc::kOverloaded, "the login has waited too long for others; retry");
        }
        job(std::move(admitted));
        const MutexLock done(mutex_);
        Queue& own = this->*queue;
        --own.jobs;
        if (--own.jobs_by_host[host] == 0) own.jobs_by_host.erase(host);
      };
      CHECK((this->*queue).threads->submit(item));
      return;
    }
  }
  job(std::move(reserved));  // NOLINT(bugprone-use-after-move): it was moved only before a return
}

void SsoService::submit_login(const Caller& caller, Job job) {
  submit(&SsoService::logins_, caller, std::move(job));
}

std::shared_ptr<OidcClient> SsoService::client_of(const std::shared_ptr<const Provider>& provider) {
  const auto users = node_.metadata.users();
  const MutexLock lock(mutex_);
  std::erase_if(clients_,
                [&](const auto& each) { return !users->providers().contains(each.first); });
  std::shared_ptr<OidcClient>& client = clients_[provider->name];
  if (client != nullptr &&
      (&client->provider() == provider.get() || client->provider() == *provider)) {
    return client;
  }
  client = std::make_shared<OidcClient>(
      OidcClient::Deps{
          .provider = provider,
          .send =
              [this](OutboundRequest request) {
                request.canceled = [this] { return stopping_.load(); };
                return send_outbound(outbound_, request);
              },
          .now = [this] { return node_.router.now(); },
          .warn = [this](const std::string& text) { logging_.write(Severity::kWarn, text); }},
      client.get());
  return client;
}

Result<std::shared_ptr<OidcClient>> SsoService::login_client(std::string_view provider) {
  const auto users = node_.metadata.users();
  const auto found = users->providers().find(provider);
  if (found != users->providers().end() && !found->second->client_id.empty()) {
    return client_of(found->second);
  }
  return fail(Errc::kNotFound, "people cannot log in with this provider; /v1/sso lists the others");
}

Respond SsoService::warn_if_forbidden(const Call& call, Respond respond) {
  const wire::UsersRequest& request = call.request.users();
  const bool sets_provider = request.has_add_provider() || request.has_set_provider();
  if (!sets_provider || is_for_another_node(node_, call)) return respond;
  return [this, name = std::string(net::subject_of(request)), caller = call.caller,
          respond = std::move(respond)](ServiceReply reply) mutable {
    const auto users = node_.metadata.users();
    const auto found = users->providers().find(name);
    // JWTs are verified without a request if the provider has its keys.
    if (reply.response.has_failure() || found == users->providers().end() ||
        (found->second->client_id.empty() && !found->second->jwks.empty())) {
      return respond(std::move(reply));
    }
    // The name resolution blocks.
    submit_login(caller, [this, issuer = found->second->issuer, reply = std::move(reply),
                          respond = std::move(respond)](const Result<void>& admitted) mutable {
      const Result<void> permitted =
          admitted ? check_outbound_host(outbound_, issuer) : Result<void>();
      if (!permitted) {
        const std::string& why = permitted.error().message();
        reply.payload.push_back(Payload::copy_of(std::as_bytes(std::span(why))));
      }
      respond(std::move(reply));
    });
  };
}

SsoService::LoginPtr SsoService::find_cached(const net::KeyHash& key) {
  const auto users = node_.metadata.users();
  const Now now = node_.router.now();
  const MutexLock lock(mutex_);
  const auto found = cache_.find(key);
  if (found == cache_.end()) return nullptr;
  const CachedLogin& cached = found->second;
  const auto user = users->find(cached.login->external_user);
  const bool valid = now.monotonic - cached.cached_at < kCacheFor &&
                     now.wall < expiry_of(*users, *cached.login).value_or(WallTime::max()) &&
                     user != users->end() && !user->second.roles.empty() &&
                     user->second.identity.claims == cached.claims;
  return valid ? cached.login : nullptr;
}

SsoService::LoginPtr SsoService::find_jwt(std::string_view token) {
  return find_cached(cache_key_of(token));
}

SsoService::LoginPtr SsoService::find_proxied(const ExternalIdentity& identity) {
  return find_cached(cache_key_of(identity));
}

void SsoService::verify_jwt(const Caller& caller, std::string token, Verified done) {
  if (LoginPtr login = find_jwt(token)) return done(std::move(login));
  if (!node_.metadata.knows_users()) {
    return done(fail(Errc::kUnavailable, "this node has not loaded the users yet; retry"));
  }
  if (node_.metadata.users()->providers().empty()) {
    return done(fail(Errc::kUnauthenticated,
                     "this cluster accepts no JWTs; an administrator can add a provider with: "
                     "logctl sso add"));
  }
  // The queue holds at most this much for each job.
  if (token.size() > kJwtBytesMax) return done(std::unexpected(Jwt::parse(token).error()));
  submit(&SsoService::tokens_, caller,
         [this, token = std::move(token), done = std::move(done)](Result<void> admitted) mutable {
           done(admitted ? verify_now(token) : std::unexpected(std::move(admitted).error()));
         });
}

Result<SsoService::LoginPtr> SsoService::verify_now(const std::string& token) {
  // A client often opens several connections at once.
  if (LoginPtr login = find_jwt(token)) return login;
  TRY_ASSIGN(jwt, Jwt::parse(token));
  const auto users = node_.metadata.users();
  for (const auto& [name, provider] : users->providers()) {
    if (provider->audience.empty() || string_member(jwt.claims, "iss") != provider->issuer ||
        !member_contains(jwt.claims, "aud", provider->audience)) {
      continue;
    }
    TRY_ASSIGN(verified, client_of(provider)->verify_bearer(jwt));
    return register_user(cache_key_of(token), verified);
  }
  return fail(
      Errc::kUnauthenticated,
      fmt::format("invalid JWT: no provider has its issuer {} and audience {}; see 'logctl sso ls'",
                  quote_provider(boost::json::serialize(jwt.claims["iss"])),
                  quote_provider(boost::json::serialize(jwt.claims["aud"]))));
}

void SsoService::admit_proxied(const Caller& caller, ExternalIdentity identity, Verified done) {
  submit(&SsoService::tokens_, caller,
         [this, verified = VerifiedIdentity{.identity = std::move(identity)},
          done = std::move(done)](Result<void> admitted) mutable {
           done(admitted ? register_user(cache_key_of(verified.identity), verified)
                         : std::unexpected(std::move(admitted).error()));
         });
}

Result<SsoService::LoginPtr> SsoService::register_user(const net::KeyHash& key,
                                                       const VerifiedIdentity& verified) {
  const Now now = node_.router.now();
  const auto users = node_.metadata.users();
  const User* const user = users->find_external(verified.identity);
  ExternalIdentity expected = expected_identity(*users, verified.identity);
  const bool is_stored = user != nullptr && !expected.claims.empty() &&
                         user->identity.claims == expected.claims &&
                         user->identity.newest_claims == expected.newest_claims;
  net::Login login{.user = {}, .external_user = is_stored ? user->name : std::string()};
  if (!is_stored || now.wall - user->last_login >= kLastLoginStep) {
    TRY_ASSIGN(reply, store_user(verified, /*wants_key=*/false));
    login.external_user = reply.users(0).name();
    expected = expected_identity(*node_.metadata.users(), verified.identity);
  }
  if (!verified.issuer.empty()) {
    login.jwt_expires = verified.expires;
    login.jwt_trusted_until = trust_signer(verified);
  }
  auto shared = std::make_shared<const net::Login>(std::move(login));
  const MutexLock lock(mutex_);
  // The keys are hashes, so this evicts a random entry.
  if (cache_.size() >= kCachedMax) {
    const auto next = cache_.upper_bound(key);
    cache_.erase(next == cache_.end() ? cache_.begin() : next);
  }
  cache_.insert_or_assign(
      key, CachedLogin{
               .login = shared, .claims = std::move(expected.claims), .cached_at = now.monotonic});
  return shared;
}

Result<Session> SsoService::open_session(const VerifiedIdentity& verified) {
  TRY_ASSIGN(reply, store_user(verified, /*wants_key=*/true));
  return Session{.user = reply.users(0).name(), .key = reply.key()};
}

Result<wire::UsersReply> SsoService::store_user(const VerifiedIdentity& verified, bool wants_key) {
  // All claims may not fit into a request, so this node selects them, and needs the current roles.
  TRY(await_current_users());
  const auto users = node_.metadata.users();
  const auto claims = claims_to_store(*users, verified);
  const bool superseded = !wants_key && is_superseded(*users, verified.identity);
  if (!claims) {
    const User* const known = users->find_external(verified.identity);
    if (known != nullptr && !known->identity.claims.empty() && !superseded) {
      const auto demoted = commit(login_request_of(verified, {}, wants_key));
      if (!demoted && !net::is_refusal(demoted.error())) return std::unexpected(demoted.error());
    }
    return std::unexpected(claims.error());
  }
  if (superseded) {
    // The state machine checks this again. Here it keeps a refused token from causing writes.
    ExternalIdentity matched = verified.identity;
    matched.claims = *claims;
    const auto accepted = identity_after_login(*users, std::move(matched));
    if (!accepted) return std::unexpected(accepted.error());
  }
  TRY(check_room_for(*users, verified.identity, node_.router.now().wall));
  TRY_ASSIGN(reply, commit(login_request_of(verified, *claims, wants_key)));
  if (reply.users_size() == 1) return reply;
  return fail(Errc::kUnavailable, "the user was removed during its login; retry");
}

Result<wire::UsersReply> SsoService::commit(wire::ExternalLogin login) {
  const Router& router = node_.router;
  auto result = await_callback<net::CallResult>(stopping_, [&](auto done) {
    // A repetition adds at most a key that is never used.
    net::Call call{.request = {}, .retry = net::Retry::kIdempotent, .done = std::move(done)};
    *call.request.mutable_users()->mutable_log_in() = std::move(login);
    router.send_request(std::move(call), kCommitWithin);
  });
  const std::optional<Error> error = result ? result->error : std::nullopt;
  if (error && net::is_refusal(*error)) return std::unexpected(*error);
  if (!result || error) {
    return fail(Errc::kUnavailable,
                "cannot record the login now" + (error ? ": " + error->message() : "; retry"));
  }
  TRY(await_current_users());
  return std::move(*result->response.mutable_users());
}

Result<void> SsoService::await_current_users() {
  const Router& router = node_.router;
  const auto current = await_callback<Result<void>>(stopping_, [&router](auto done) {
    router.when_current(router.now().monotonic + kCommitWithin, std::move(done));
  });
  if (current && *current) return {};
  return fail(Errc::kUnavailable, "this node cannot reach a quorum of the metadata group; retry");
}

}  // namespace lignum::server::sso
