#include "server/app/peer_discovery.h"

#include <fmt/format.h>

#include <chrono>
#include <cstddef>
#include <expected>
#include <future>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/asio_client.h"
#include "net/proto/client.pb.h"
#include "net/proto/cluster.pb.h"
#include "net/rpc/event_loop_pool.h"
#include "net/rpc/rpc_server.h"
#include "net/wire/call.h"
#include "net/wire/cluster_lineage.h"
#include "net/wire/rpc_session.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "server/group/host/cluster_bootstrap.h"
#include "server/peer/address_book.h"
#include "server/peer/join.h"
#include "server/process/credentials.h"
#include "server/process/logging.h"
#include "server/service/call.h"
#include "server/settings/options.h"
#include "storage/io/file.h"
#include "storage/io/sleep.h"
#include "storage/io/thread_name.h"
#include "storage/node/identity_file.h"
#include "storage/text/encoding.h"

namespace lignum::server {

namespace {

constexpr const char* kDiscoveryClientName = "logd peer discovery";
constexpr std::chrono::milliseconds kRoundPause{250};
constexpr std::chrono::seconds kRoundTimeout{3};
constexpr std::chrono::seconds kCheckTimeout{1};
constexpr std::chrono::seconds kWaitReportInterval{10};

using PeerAnswer = Result<wire::BootstrapStatus>;

// Serves the status of a node that has not started to its peers.
class BootstrapHandler final : public net::RequestHandler {
 public:
  void set_status(wire::BootstrapStatus status) EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    status_ = std::move(status);
  }

  // Other clients fail to connect, and therefore try their next endpoint.
  void greet(const net::RequestContext& context, net::Reply reply) override {
    if (context.has_token && context.client == kDiscoveryClientName) return reply({}, {});
    reply(refusal(), {});
  }

  void handle(const net::RequestContext& /*context*/, wire::Request request, Payload /*payload*/,
              net::Reply reply) override {
    if (!request.has_cluster()) return reply(refusal(), {});
    wire::Response response;
    {
      const MutexLock lock(mutex_);
      *response.mutable_cluster()->mutable_bootstrap() = status_;
    }
    reply(std::move(response), {});
  }

 private:
  static wire::Response refusal() {
    return failure(Errc::kUnavailable, "this node is waiting for its peers; see its log").response;
  }

  Mutex mutex_;
  wire::BootstrapStatus status_ GUARDED_BY(mutex_);
};

// Listens on the node's address until it is destroyed.
class BootstrapServer {
 public:
  BootstrapServer(const net::RpcServerOptions& options, BootstrapHandler& handler)
      : server_(options, reactors_.contexts(), handler) {}
  ~BootstrapServer() {
    server_.stop();
    // This closes the listening socket, whose address is needed again.
    reactors_.finish();
  }
  BootstrapServer(const BootstrapServer&) = delete;
  BootstrapServer& operator=(const BootstrapServer&) = delete;

  [[nodiscard]] Result<void> start() { return server_.start(); }

 private:
  net::EventLoopPool reactors_{net::ReactorsOptions{.count = 1, .name = "discovery"}};
  net::RpcServer server_;
};

PeerAnswer ask_peer(const std::string& peer, const std::string& token,
                    std::chrono::seconds timeout) {
  net::AsioClient client({.endpoints = {peer},
                          .token = token,
                          .name = kDiscoveryClientName,
                          .connect_timeout = timeout,
                          .request_timeout = timeout,
                          .only_endpoints = true});
  const Result<void> started = client.start();
  if (!started) {
    const Errc code = started.error().code();
    if (code != Errc::kPermissionDenied && code != Errc::kUnauthenticated) {
      return std::unexpected(started.error());
    }
    return fail(code, fmt::format("{} has a different token (--token-file must have the same "
                                  "content on all nodes)",
                                  peer));
  }
  wire::Request request;
  request.mutable_cluster();
  TRY_ASSIGN(response, client.send_request(std::move(request), std::nullopt, net::Retry::kNever));
  return response.cluster().bootstrap();
}

std::vector<PeerAnswer> ask_peers(const std::vector<std::string>& peers, const std::string& token,
                                  std::chrono::seconds timeout) {
  std::vector<std::future<PeerAnswer>> requests;
  requests.reserve(peers.size());
  for (const std::string& peer : peers) {
    requests.push_back(std::async(std::launch::async, [peer, token, timeout] {
      set_thread_name("discovery-ask");
      return ask_peer(peer, token, timeout);
    }));
  }
  std::vector<PeerAnswer> answers;
  answers.reserve(peers.size());
  for (auto& request : requests) answers.push_back(request.get());
  return answers;
}

std::vector<std::string> other_peers(const Options& options) {
  std::vector<std::string> others = peer_addresses(options);
  std::erase(others, advertised_address(options));
  return others;
}

std::string bytes_of(const storage::ClusterId& cluster) {
  return {reinterpret_cast<const char*>(cluster.bytes.data()), cluster.bytes.size()};
}

Result<void> check_majority(const Options& options, const storage::ClusterId& cluster,
                            const std::vector<PeerAnswer>& answers) {
  const std::string own = bytes_of(cluster);
  std::map<std::string, std::size_t> members;
  for (const PeerAnswer& answer : answers) {
    if (!answer || answer->state() != wire::BootstrapStatus::MEMBER) continue;
    const std::string& id = answer->cluster_id();
    if (id == own || net::replaces(own, id) || 2 * ++members[id] <= answers.size() + 1) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("{} belongs to cluster {}, but the peers belong to cluster {}; nothing "
                            "was changed. Use this node's own volume, or an empty one",
                            options.data, cluster.text(), encode_hex(id)));
  }
  return {};
}

bool is_running_at(const std::string& address, const storage::NodeIdentity& node,
                   const std::string& token) {
  // A node that has left a dead machine waits this long at its first start.
  constexpr std::chrono::seconds kConnectTimeout{2};
  net::AsioClient client({.endpoints = {address},
                          .token = token,
                          .name = kDiscoveryClientName,
                          .connect_timeout = kConnectTimeout,
                          .only_endpoints = true});
  if (!client.start()) return false;
  // Unlike a request, the hello is answered even by a node that is starting or busy.
  const std::optional<wire::HelloReply>& hello = client.first_hello();
  return hello && hello->cluster_id() == bytes_of(node.cluster) &&
         hello->node_id() == node.node.value();
}

// Logs why the node is waiting, at intervals.
class WaitReporter {
 public:
  explicit WaitReporter(Logging& logging) : logging_(logging) {}

  void report(const std::string& reason) {
    if (std::chrono::steady_clock::now() < report_at_) return;
    logging_.write(Severity::kWarn, "waiting for peers: " + reason);
    report_at_ = std::chrono::steady_clock::now() + kWaitReportInterval;
  }

 private:
  Logging& logging_;
  // Peers that start together should not warn about each other.
  std::chrono::steady_clock::time_point report_at_ =
      std::chrono::steady_clock::now() + std::chrono::seconds(2);
};

}  // namespace

Result<std::optional<Joined>> discover_cluster(storage::Directory& root, const PeerDiscovery& how) {
  using Kind = ClusterBootstrap::Step::Kind;
  const std::string self = advertised_address(how.options);
  ClusterBootstrap bootstrap(peer_addresses(how.options), self);
  BootstrapHandler handler;
  handler.set_status(bootstrap.status());
  BootstrapServer server(how.server, handler);
  TRY(server.start());
  how.logging.write(Severity::kInfo,
                    fmt::format("the data directory is empty; looking for a cluster among {}",
                                how.options.peers));
  WaitReporter reporter(how.logging);
  while (!how.stopping()) {
    auto step = bootstrap.decide(ask_peers(bootstrap.others(), how.token, kRoundTimeout));
    handler.set_status(bootstrap.status());
    if (step.kind == Kind::kCreate) {
      how.logging.write(Severity::kInfo, "all peers are empty; creating a new cluster");
      return std::nullopt;
    }
    if (step.kind == Kind::kJoin) {
      auto joined = join_cluster(root, {.endpoint = step.address,
                                        .address = self,
                                        .token = how.token,
                                        .fresh = NodeIncarnation(generate_number()),
                                        .report = [](const std::string& /*text*/) {},
                                        .patience = {},
                                        .max_feature_level = how.options.max_feature_level});
      if (joined) {
        how.logging.write(Severity::kInfo, "joined the cluster of " + step.address);
        return *std::move(joined);
      }
      if (!joined.error().may_retry()) return std::unexpected(joined.error());
      step.reason = fmt::format(
          "cannot join through {} ({}). If this persists, its cluster has no quorum; "
          "see docs/operating/cluster.md",
          step.address, joined.error().message());
      bootstrap.on_join_failed();
      handler.set_status(bootstrap.status());
    }
    reporter.report(step.reason);
    interruptible_sleep(kRoundPause);
  }
  return fail(Errc::kCancelled, "stopped while waiting for peers");
}

Result<void> check_cluster_of_peers(const Options& options, const storage::ClusterId& cluster) {
  // The token in the data directory would be that of the wrong cluster.
  const auto token = read_token(options.token_file);
  if (!token) return {};
  return check_majority(options, cluster, ask_peers(other_peers(options), *token, kCheckTimeout));
}

Result<void> check_not_a_copy(storage::Directory& root, const Options& options,
                              const storage::NodeIdentity& node, const std::string& token) {
  AddressFile file(root);
  StoredAddresses stored = file.load().value_or(StoredAddresses());
  if (stored.own.empty()) return {};
  if (!stored.is_copy && !is_running_at(stored.own, node, token)) return {};
  // Otherwise a supervisor would restart the copy until the original happens to be down. The
  // refusal matters more than a failure to store this.
  stored.is_copy = true;
  static_cast<void>(file.store(stored));
  return fail(Errc::kCorrupt,
              fmt::format("{} is an old copy of the data directory of node {} ({}), which has run "
                          "since. To move that node, stop it and copy its directory again; to "
                          "replace it, start with an empty one; to make a test cluster, use 'logd "
                          "restore' (docs/operating/cluster.md)",
                          options.data, node.node.value(), stored.own));
}

bool knows_most_peers(storage::Directory& root, const Options& options) {
  const std::size_t peers = peer_addresses(options).size();
  std::vector<std::string> unknown = other_peers(options);
  const StoredAddresses stored = AddressFile(root).load().value_or(StoredAddresses());
  for (const auto& [node, address] : stored.others) std::erase(unknown, address);
  return 2 * unknown.size() < peers;
}

Result<void> wait_for_confirmation(const storage::ClusterId& cluster, const PeerDiscovery& how) {
  // Empty peers do not join a node that is STARTING.
  wire::BootstrapStatus status;
  status.set_cluster_id(bytes_of(cluster));
  BootstrapHandler handler;
  handler.set_status(status);
  BootstrapServer server(how.server, handler);
  TRY(server.start());
  const std::vector<std::string> others = other_peers(how.options);
  WaitReporter reporter(how.logging);
  while (!how.stopping()) {
    const std::vector<PeerAnswer> answers = ask_peers(others, how.token, kRoundTimeout);
    TRY(check_majority(how.options, cluster, answers));
    const std::string reason = unconfirmed_peers(status.cluster_id(), others, answers);
    if (reason.empty()) return {};
    reporter.report(
        fmt::format("most of them are not members of the cluster in {} ({}). Start them, correct "
                    "--peers, or check that this is the right data directory",
                    how.options.data, reason));
    interruptible_sleep(kRoundPause);
  }
  return fail(Errc::kCancelled, "stopped while waiting for peers");
}

}  // namespace lignum::server
