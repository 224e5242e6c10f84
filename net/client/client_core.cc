#include "net/client/client_core.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/connection_core.h"
#include "net/client/routing_cache.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "net/wire/operation.h"
#include "net/wire/request_account.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

namespace {

// Token of the requests that start() sends. Calls count from 1.
constexpr std::uint64_t kStartToken = 0;
constexpr Duration kRefreshTimeout = 5 * kSecond;
constexpr Duration kDialEvery = 250 * kMillisecond;

// Combines the errors of all endpoints.
Error start_error(const std::map<std::size_t, Error>& errors) {
  const auto denied = [](const auto& each) {
    return each.second.code() == Errc::kPermissionDenied;
  };
  if (std::ranges::all_of(errors, denied)) return errors.begin()->second;
  std::string text;
  for (const auto& [index, error] : errors) text += (index == 0 ? "" : "; ") + error.message();
  const Errc last = errors.rbegin()->second.code();
  return {last == Errc::kUnsupported ? last : Errc::kUnavailable,
          "no endpoint can be reached (" + text + ")"};
}

// True if the error may be specific to the node that was asked, or to the route to it.
bool may_succeed_elsewhere(Errc code) {
  return code == Errc::kNotLeader || code == Errc::kUnavailable || code == Errc::kTimeout ||
         code == Errc::kShuttingDown || code == Errc::kUnknownOutcome;
}

// True if any replica could serve the request, and the caller has not chosen one. A forwarded
// request keeps the choice of its client.
bool is_routed_read(const Call& call, const wire::Request& request) {
  if (!call.address.empty()) return request.may_redirect();
  if (request.has_read() || request.has_offsets()) return call.shard || request.has_group();
  return request.has_bulk() || request.has_watch();
}

bool suggests_stale_routing(const Call& call, const CallResult& result) {
  if (!result.error) return false;
  const Errc code = result.error->code();
  if (!result.response.has_failure()) {
    // The target node is down or not responding.
    return code == Errc::kUnavailable || code == Errc::kTimeout || code == Errc::kPermissionDenied;
  }
  // A forwarder reports a silent leader as an unknown outcome, and so does a deposed leader.
  if (code == Errc::kNotLeader || code == Errc::kUnknownOutcome) return true;
  // For a call without a shard, kNotFound means that the stream is not in the cluster metadata,
  // regardless of the leader.
  const bool of_shards = call.shard || call.request.has_bulk() || call.request.has_watch();
  return of_shards && (code == Errc::kUnavailable || code == Errc::kNotFound);
}

}  // namespace

ClientCore::ClientCore(Options options)
    : options_(std::move(options)), seed_(options_.seed), endpoints_(options_.endpoints) {
  CHECK(!endpoints_.empty());
}

void ClientCore::start(CopyableFunction<void(std::optional<Error>)> done, MonotonicTime now) {
  std::vector<std::string> addresses;
  for (const std::string& address : endpoints_) {
    if (std::ranges::count(addresses, address) == 0) addresses.push_back(address);
  }
  starting_ = Starting{.done = std::move(done), .addresses = std::move(addresses)};
  if (!options_.only_endpoints) refresh_at_ = now + kRefreshEvery;
  dial_next_endpoint(now);
  drain(now);
}

void ClientCore::dial_next_endpoint(MonotonicTime now) {
  CHECK(starting_.has_value());
  starting_->dial_at = MonotonicTime::max();
  if (starting_->dialed == starting_->addresses.size()) return;
  starting_->dial_at = now + kDialEvery;
  ConnectionCore& connection = endpoint(starting_->addresses.at(starting_->dialed++));
  wire::Request request;
  request.set_acts_for(options_.own_name);
  request.mutable_routing();
  connection.use_full_connect_timeout();
  connection.submit(kStartToken, std::move(request), {}, now + 2 * options_.connect_timeout, now);
}

void ClientCore::on_start_result(const std::string& address, CallResult result, MonotonicTime now) {
  if (!starting_) return;
  Starting& start = *starting_;
  const auto index_in = [&address](const std::vector<std::string>& list) {
    return static_cast<std::size_t>(std::ranges::find(list, address) - list.begin());
  };
  const std::size_t index = index_in(start.addresses);
  // Any response, even a failure, shows that the handshake has succeeded.
  if (!result.error || result.response.has_failure()) {
    // An endpoint that was overtaken counts as unreachable, which releases the calls that wait for
    // it. Later ones may be healthy and lead groups, so they get the usual time.
    for (std::size_t i = 0; i < start.dialed; ++i) {
      endpoint(start.addresses.at(i))
          .limit_attempt(i < index ? Duration::zero() : ConnectionCore::kInitialConnectTimeout,
                         now);
    }
    current_endpoint_ = index_in(endpoints_);
    observe(result.response, now);
    return end_start(std::nullopt);
  }
  // All nodes know the same users.
  if (result.error->code() == Errc::kUnauthenticated) return end_start(std::move(result.error));
  std::string why = result.error->message();
  // Most messages already begin with the address.
  if (!why.starts_with(address)) why.insert(0, address + ": ");
  start.errors.emplace(index, Error(result.error->code(), std::move(why)));
  if (start.errors.size() == start.addresses.size()) return end_start(start_error(start.errors));
  dial_next_endpoint(now);
}

void ClientCore::end_start(std::optional<Error> error) {
  CHECK(starting_.has_value());
  auto done = std::move(starting_->done);
  starting_.reset();
  ended_.push_back(
      {.done = [done = std::move(done)](const CallResult& result) { done(result.error); },
       .result = {
           .error = std::move(error), .maybe_processed = false, .response = {}, .payload = {}}});
}

void ClientCore::call(Call call, MonotonicTime now) {
  if (!options_.forward_to.empty()) call.retry = Retry::kNever;
  const std::uint64_t token = next_token_++;
  auto slot = slots_.try_acquire({.name = account_of(call.request)}, 1);
  Pending pending{.call = std::move(call),
                  .retry_at = MonotonicTime::max(),
                  .backoff = Backoff(options_.backoff, next_seed()),
                  .maybe_processed = false,
                  .error = std::nullopt};
  const auto [at, inserted] = pending_.emplace(token, std::move(pending));
  if (stopped_ || !slot) {
    end(token, {.error = stopped_ ? Error(Errc::kCancelled, "the client is closed")
                                  : Error(Errc::kOverloaded, "too many concurrent requests"),
                .maybe_processed = false,
                .response = {},
                .payload = {}});
    return;
  }
  at->second.slot = *std::move(slot);
  if (at->second.call.cancelled) {
    cancellable_.insert(token);
    cancel_poll_at_ = std::min(cancel_poll_at_, now + kCancelPollEvery);
  }
  attempt(token, at->second, now);
  drain(now);
}

std::optional<ClientCore::ConnectionId> ClientCore::connection_to(std::string_view address) {
  if (const auto found = by_address_.find(address); found != by_address_.end()) {
    return found->second;
  }
  if (connections_.size() >= kConnectionsMax) {
    if (const auto spare = spare_connection()) {
      by_address_.erase(connections_.at(*spare)->address());
      connections_.at(*spare)->move_to(std::string(address));
      by_address_.emplace(address, *spare);
      return spare;
    }
    if (!is_endpoint(address)) return std::nullopt;
  }
  const auto id = static_cast<ConnectionId>(connections_.size());
  connections_.push_back(std::make_unique<ConnectionCore>(ConnectionCore::Options{
      .address = std::string(address),
      .client_name = options_.client_name,
      .user = options_.user,
      .key = options_.key,
      .jwt = options_.jwt,
      .acts_for_others = !options_.own_name.empty(),
      .connect_timeout = options_.connect_timeout,
      .backoff = options_.backoff,
      .seed = next_seed(),
      .admit_cluster = std::bind_front(&RoutingCache::admit_cluster, &routing_),
      .on_unreachable = std::bind_front(&RoutingCache::forget_node, &routing_)}));
  by_address_.emplace(address, id);
  return id;
}

std::optional<ClientCore::ConnectionId> ClientCore::spare_connection() const {
  for (ConnectionId id = 0; id < connections_.size(); ++id) {
    const ConnectionCore& connection = *connections_.at(id);
    if (!connection.busy() && !is_endpoint(connection.address())) return id;
  }
  return std::nullopt;
}

bool ClientCore::is_endpoint(std::string_view address) const {
  return std::ranges::find(endpoints_, address) != endpoints_.end();
}

ConnectionCore& ClientCore::endpoint(std::size_t index) { return endpoint(endpoints_.at(index)); }

ConnectionCore& ClientCore::endpoint(std::string_view address) {
  const auto id = connection_to(address);
  CHECK(id.has_value());  // the limit does not apply to endpoints
  return *connections_.at(*id);
}

std::optional<std::size_t> ClientCore::choose_endpoint(std::size_t first, MonotonicTime now) {
  const std::size_t count = endpoints_.size();
  std::optional<std::size_t> chosen;
  for (std::size_t i = 0; i < count; ++i) {
    const std::size_t candidate = (first + i) % count;
    ConnectionCore& connection = endpoint(candidate);
    if (!connection.usable()) continue;
    if (!connection.unreachable(now)) return candidate;
    connection.probe(now);
    if (!chosen || connection.state() == ConnectionCore::State::kReady) chosen = candidate;
  }
  return chosen;
}

std::optional<ClientCore::ConnectionId> ClientCore::any_connection(MonotonicTime now) {
  const auto chosen = choose_endpoint(current_endpoint_, now);
  if (!chosen) return std::nullopt;
  current_endpoint_ = *chosen;
  return connection_to(endpoints_.at(*chosen));
}

ClientCore::Route ClientCore::route_for(const Call& call, MonotonicTime now) {
  if (!call.address.empty()) return {.connection = connection_to(call.address)};
  if (options_.only_endpoints)
    return {.connection = any_connection(now), .forward_to = options_.forward_to};
  std::optional<std::string_view> leader;
  if (call.shard) {
    leader = routing_.leader_of(*call.shard);
  } else if (const auto group = operation_of(call.request).leader) {
    leader = routing_.leader_of(*group);
  }
  const auto id = leader ? connection_to(*leader) : std::nullopt;
  if (!leader || !id) return {.connection = any_connection(now)};
  ConnectionCore& direct = *connections_.at(*id);
  // The failure has erased this node from the cache, so another node has named it since. If it were
  // dead, the others would name its successor, and forwarding would not delay the failover.
  if (direct.unreachable(now)) {
    direct.probe(now);
    std::size_t& forwarder = forwarders_.try_emplace(*id, current_endpoint_).first->second;
    if (const auto chosen = choose_endpoint(forwarder, now)) {
      forwarder = *chosen;
      const auto via = connection_to(endpoints_.at(forwarder));
      if (via != id) return {.connection = via, .forward_to = *leader, .bypassed = id};
    }
  }
  if (!direct.usable()) return {.connection = any_connection(now)};
  return {.connection = id, .forward_to = addresses_differ_ ? *leader : std::string_view()};
}

void ClientCore::attempt(std::uint64_t token, Pending& pending, MonotonicTime now) {
  pending.retry_at = MonotonicTime::max();
  const Route route = route_for(pending.call, now);
  pending.endpoint_index = current_endpoint_;
  pending.connection = route.connection;
  pending.bypassed = route.bypassed;
  if (route.connection) {
    // Keep the request for another attempt, or for learn(). The payload is shared, not copied.
    const bool again =
        pending.call.retry != Retry::kNever || operation_of(pending.call.request).leader;
    wire::Request request = again ? pending.call.request : std::move(pending.call.request);
    request.set_may_redirect(!options_.only_endpoints && is_routed_read(pending.call, request));
    if (!route.forward_to.empty()) request.set_forward_to(std::string(route.forward_to));
    connections_.at(*route.connection)
        ->submit(token, std::move(request), pending.call.payload, pending.call.deadline, now);
    return;
  }
  CallResult result{
      .error = common_error(), .maybe_processed = false, .response = {}, .payload = {}};
  if (!should_retry(pending, result)) {
    end(token, std::move(result));
    return;
  }
  pending.error = result.error;
  MonotonicTime until = MonotonicTime::max();
  for (const auto& connection : connections_) {
    until = connection->usable() ? until : std::min(until, connection->pause_end());
  }
  park(token, pending, until);
}

std::optional<Error> ClientCore::common_error() {
  std::optional<Error> error = endpoint(current_endpoint_).last_error();
  for (std::size_t i = 0; i < endpoints_.size(); ++i) {
    const std::optional<Error>& other = endpoint(i).last_error();
    if (!other) continue;
    if (other->code() == Errc::kUnauthenticated) return other;
    if (!error || (is_refusal(*error) && !is_refusal(*other))) error = other;
  }
  return error;
}

void ClientCore::park(std::uint64_t token, Pending& pending, MonotonicTime until) {
  pending.retry_at = std::min(until, pending.call.deadline);
  parked_.emplace(pending.retry_at, token);
  if (!pending.call.on_retry || !pending.error) return;
  ended_.push_back({.done = [report = pending.call.on_retry,
                             error = *pending.error](const CallResult&) { report(error); },
                    .result = {}});
}

bool ClientCore::should_retry(const Pending& pending, const CallResult& result) const {
  if (stopped_ || !result.error) {
    return false;
  }
  const bool passing = result.error->may_retry() || result.error->outcome_unknown();
  switch (pending.call.retry) {
    case Retry::kNever:
      return false;
    case Retry::kIdempotent:
      return passing;
    case Retry::kUnlessStarted:
      return passing && !result.maybe_processed && !result.error->outcome_unknown();
  }
  return false;
}

bool ClientCore::should_try_another_node(Pending& pending, const CallResult& result) const {
  if (stopped_ || !result.error || result.response.has_failure() || result.maybe_processed) {
    return false;
  }
  if (!is_refusal(*result.error) || result.error->code() == Errc::kUnauthenticated) return false;
  return pending.call.retry != Retry::kNever && pending.refused++ < endpoints_.size();
}

void ClientCore::on_result(std::uint64_t token, CallResult result, MonotonicTime now) {
  const auto found = pending_.find(token);
  if (found == pending_.end()) {
    return;
  }
  Pending& pending = found->second;
  learn(pending, result, now);
  const bool open =
      result.maybe_processed || (result.error && may_have_been_applied(*result.error));
  pending.maybe_processed = pending.maybe_processed || open;
  // If the node asks for a pause that ends after the deadline, waiting would only delay the error.
  if (now + retry_after_of(result.response) < pending.call.deadline &&
      should_retry(pending, result)) {
    pending.error = std::move(result.error);
    park(token, pending, now + std::max(pending.backoff.next(), retry_after_of(result.response)));
    return;
  }
  if (now < pending.call.deadline && should_try_another_node(pending, result)) {
    pending.error = std::move(result.error);
    park(token, pending, now);
    return;
  }
  const bool cut_off =
      result.error && result.error->code() == Errc::kTimeout && !result.response.has_failure();
  if (cut_off && pending.error && pending.error->code() != Errc::kTimeout) {
    // The last attempt may have had almost no time, so the previous error is more informative.
    result.error =
        Error(Errc::kTimeout, result.error->message() + "; an earlier attempt ended with " +
                                  pending.error->describe());
  }
  result.maybe_processed = pending.maybe_processed;
  end(token, std::move(result));
}

void ClientCore::observe(const wire::Response& response, MonotonicTime now) {
  routing_.observe(response);
  if (options_.only_endpoints || !response.has_routing()) return;
  // Refresh even in a single-node cluster, because other nodes may join.
  refresh_at_ = now + kRefreshEvery;
  const wire::RoutingReply& table = response.routing();
  if (table.nodes().empty() || Epoch(table.epoch()) < routing_.epoch()) return;
  // Rebuild the list, so that departed nodes do not crowd out their replacements.
  const std::string current = endpoints_.at(current_endpoint_);
  endpoints_ = options_.endpoints;
  for (const std::string& node : table.nodes()) {
    if (endpoints_.size() >= kEndpointsMax) break;
    if (!is_endpoint(node)) endpoints_.push_back(node);
  }
  const auto still = std::ranges::find(endpoints_, current);
  current_endpoint_ =
      still == endpoints_.end() ? 0 : static_cast<std::size_t>(still - endpoints_.begin());
}

void ClientCore::learn(const Pending& pending, const CallResult& result, MonotonicTime now) {
  if (!result.error) {
    observe(result.response, now);
    // A node with a hung disk keeps answering, but from stale metadata. The caller asks again.
    if (result.response.list_streams().unconfirmed() && pending.call.address.empty())
      leave_route(pending);
    return;
  }
  // The caller chose the node and the deadline, so the failure says nothing about the cached
  // routes. A user who forwards requests could otherwise keep erasing the leaders that others need.
  if (!pending.call.address.empty()) return;
  const auto group = operation_of(pending.call.request).leader;
  const bool needs_leader = pending.call.shard || group;
  if (needs_leader && suggests_stale_routing(pending.call, result)) {
    const wire::Failure& failure = result.response.failure();
    if (pending.connection && !pending.bypassed &&
        failure.leader() == connections_.at(*pending.connection)->address()) {
      addresses_differ_ = true;
    }
    const auto hint = leader_hint_of(result.response);
    if (const auto shard = pending.call.shard) {
      routing_.correct_group(*shard, failure);
      if (routing_.correct_leader(*shard, hint)) return;
    } else if (group && routing_.correct_leader(*group, hint)) {
      return;
    }
  } else if (!may_succeed_elsewhere(result.error->code())) {
    return;
  }
  // Another node may serve the call, know the leader, or reach it.
  leave_route(pending);
  if (needs_leader) refresh_routing(now);
}

void ClientCore::leave_route(const Pending& pending) {
  // Calls that fail together advance by one step. A step for each could end at the same node.
  if (pending.endpoint_index == current_endpoint_) leave_endpoint();
  if (!pending.bypassed) return;
  std::size_t& forwarder = forwarders_.at(*pending.bypassed);
  if (connection_to(endpoints_.at(forwarder % endpoints_.size())) == pending.connection)
    ++forwarder;
}

void ClientCore::leave_endpoint() {
  current_endpoint_ = (current_endpoint_ + 1) % endpoints_.size();
}

void ClientCore::refresh_routing(MonotonicTime now) {
  if (stopped_) return;
  // Schedule the next refresh even if this one fails.
  if (!options_.only_endpoints) refresh_at_ = now + kRefreshEvery;
  if (refreshing_) return;
  refreshing_ = true;
  Call refresh;
  refresh.request.set_acts_for(options_.own_name);
  refresh.request.mutable_routing();
  refresh.deadline = now + kRefreshTimeout;
  refresh.done = [this](const CallResult&) { refreshing_ = false; };
  const std::uint64_t token = next_token_++;
  const auto [at, inserted] =
      pending_.emplace(token, Pending{.call = std::move(refresh),
                                      .retry_at = MonotonicTime::max(),
                                      .backoff = Backoff(options_.backoff, next_seed()),
                                      .maybe_processed = false,
                                      .error = std::nullopt,
                                      .endpoint_index = current_endpoint_});
  attempt(token, at->second, now);
}

void ClientCore::end(std::uint64_t token, CallResult result) {
  const auto found = pending_.find(token);
  mark_outcome_unknown(found->second.call, result);
  ended_.push_back({.done = std::move(found->second.call.done), .result = std::move(result)});
  pending_.erase(found);
  cancellable_.erase(token);
}

void ClientCore::end_cancelled_calls(MonotonicTime now) {
  for (const std::uint64_t token : std::vector(cancellable_.begin(), cancellable_.end())) {
    const Pending& pending = pending_.at(token);
    if (!*pending.call.cancelled) continue;
    if (parked_.erase({pending.retry_at, token}) > 0) {
      end(token, {.error = Error(Errc::kCancelled, "the request was cancelled"),
                  .maybe_processed = pending.maybe_processed,
                  .response = {},
                  .payload = {}});
    } else if (pending.connection) {
      connections_.at(*pending.connection)->cancel(token);
    }
  }
  cancel_poll_at_ = cancellable_.empty() ? MonotonicTime::max() : now + kCancelPollEvery;
}

void ClientCore::expire(std::uint64_t token, const Pending& pending) {
  end(token, {.error = deadline_error("the deadline passed", pending.error),
              .maybe_processed = pending.maybe_processed,
              .response = {},
              .payload = {}});
}

void ClientCore::stop(const Error& error) {
  stopped_ = true;
  refresh_at_ = MonotonicTime::max();
  parked_.clear();
  if (starting_) {
    end_start(error);
  }
  // The connections know which requests were sent.
  for (const auto& connection : connections_) connection->abandon(error);
  drain(MonotonicTime());
  while (!pending_.empty()) {
    const auto& [token, pending] = *pending_.begin();
    end(token, {.error = error,
                .maybe_processed = pending.maybe_processed,
                .response = {},
                .payload = {}});
  }
}

void ClientCore::on_connected(ConnectionId connection, std::uint64_t generation,
                              MonotonicTime now) {
  connections_.at(connection)->on_connected(generation, now);
  drain(now);
}

void ClientCore::on_lost(ConnectionId connection, std::uint64_t generation, const Error& error,
                         MonotonicTime now) {
  connections_.at(connection)->on_lost(generation, error, now);
  drain(now);
}

void ClientCore::on_bytes(ConnectionId connection, std::uint64_t generation, MonotonicTime now) {
  connections_.at(connection)->on_bytes(generation, now);
}

void ClientCore::on_message(ConnectionId connection, std::uint64_t generation,
                            wire::Response response, Payload payload, MonotonicTime now) {
  ConnectionCore& core = *connections_.at(connection);
  const bool is_hello = response.has_hello();
  core.on_message(generation, std::move(response), std::move(payload), now);
  // The node may belong to a cluster that has replaced the one behind the other connections.
  if (is_hello) {
    for (const auto& other : connections_) other->check_cluster(now);
  }
  if (core.state() == ConnectionCore::State::kReady) {
    limits_ = core.limits();
  }
  drain(now);
}

void ClientCore::on_tick(MonotonicTime now) {
  if (now >= cancel_poll_at_) end_cancelled_calls(now);
  if (starting_ && now >= starting_->dial_at) dial_next_endpoint(now);
  if (now >= refresh_at_) refresh_routing(now);
  for (const auto& connection : connections_) {
    connection->on_tick(now);
  }
  while (!parked_.empty() && parked_.begin()->first <= now) {
    const std::uint64_t token = parked_.begin()->second;
    parked_.erase(parked_.begin());
    Pending& pending = pending_.at(token);
    if (now >= pending.call.deadline) {
      expire(token, pending);
    } else {
      attempt(token, pending, now);
    }
  }
  drain(now);
}

void ClientCore::drain(MonotonicTime now) {
  // A result may start an attempt on another connection, which may also end immediately. The loop
  // ends, because each round parks or ends a call.
  for (bool busy = true; busy;) {
    busy = false;
    // Use indexes, because an attempt may add a connection.
    for (std::size_t i = 0; i < connections_.size(); ++i) {
      for (auto& finished : connections_.at(i)->take_finished()) {
        busy = true;
        if (finished.token == kStartToken) {
          on_start_result(connections_.at(i)->address(), std::move(finished.result), now);
        } else {
          on_result(finished.token, std::move(finished.result), now);
        }
      }
    }
  }
  // Leave an endpoint that has just failed, even if its backoff ends before the next attempt.
  if (!starting_ && !endpoint(current_endpoint_).usable()) leave_endpoint();
  for (std::size_t i = 0; i < connections_.size(); ++i) {
    for (auto& effect : connections_.at(i)->take_effects()) {
      effects_.push_back({.connection = static_cast<ConnectionId>(i), .what = std::move(effect)});
    }
  }
}

MonotonicTime ClientCore::next_wakeup() const {
  MonotonicTime at = parked_.empty() ? refresh_at_ : std::min(refresh_at_, parked_.begin()->first);
  at = std::min(at, cancel_poll_at_);
  if (starting_) at = std::min(at, starting_->dial_at);
  for (const auto& connection : connections_) {
    at = std::min(at, connection->next_wakeup());
  }
  return at;
}

}  // namespace lignum::net
