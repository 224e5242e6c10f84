#include "jepsen/sim/nemesis/bootstrap_scenario.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/workload/shard_move_workload.h"
#include "net/proto/cluster.pb.h"
#include "net/routing/routing_table.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/options.h"
#include "server/group/host/cluster_bootstrap.h"
#include "server/group/meta/meta_group.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"
#include "server/service/catch_up_monitor.h"
#include "storage/node/identity_file.h"

namespace lignum::jepsen {

namespace {

constexpr Duration kDiscoveryRoundMax = 1500 * kMillisecond;
constexpr Duration kNameDelayMax = 4 * kSecond;
constexpr Duration kJoinTimeout = 3 * kSecond;
constexpr Duration kReadyMax = 90 * kSecond;
constexpr Duration kFailoverMax = 30 * kSecond;

}  // namespace

BootstrapScenario::BootstrapScenario(World& world, NodePlan plan)
    : world_(world),
      random_(world.stream("bootstrap")),
      slots_(random_.chance(1, 3) ? 5 : 3),
      has_twin_(random_.chance(1, 3)),
      network_(world, slots_ + 1),
      hosts_(slots_ + 1) {
  plan.members = 0;
  plan.disk = {.capacity_bytes = std::uint64_t{1} << 40, .keeps_calls = false};
  plan.pace = {};
  plan.replace_after = kHour;
  // request_stream() and MembershipReconciler each read once a second. With capacity for only one
  // read, the same one could always be refused, because simulated timers hardly drift.
  plan.raft.reads_max = raft::Options().reads_max;
  std::vector<SimNode*> nodes;
  for (HostNumber number = 0; number < hosts_.size(); ++number) {
    if (number < slots_) peers_.push_back(node_address(number));
    hosts_[number].node = std::make_unique<SimNode>(world_, network_, number, plan, *this);
    nodes.push_back(hosts_[number].node.get());
  }
  internal_client_ = std::make_unique<SimInternalClient>(world_, network_, std::move(nodes));
}

void BootstrapScenario::on_refused(SimNode& node, const std::string& why) {
  world_.violate(Verdict::kSafety,
                 fmt::format("bootstrap: node {} does not start: {}", node.number(), why));
}

// ---------------------------------------------------------------- the scenario

void BootstrapScenario::play() {
  ++world_.faults["bootstrap from peers"];
  tick();
  if (!start_with_faults() || !form_cluster()) return;
  for (int round = 0; round < 2 && replace_volume(); ++round) {
  }
}

bool BootstrapScenario::start_with_faults() {
  for (std::size_t i = 0; i < slots_ + (has_twin_ ? 1 : 0); ++i) {
    world_.queue.after(draw_between(random_, Duration::zero(), 3 * kSecond),
                       [this, i] { start(hosts_[i]); });
  }
  world_.run_for(3 * kSecond + Duration(1));
  for (std::uint64_t faults = random_.below(4); faults > 0; --faults) {
    world_.run_for(draw_between(random_, Duration::zero(), 5 * kSecond));
    Host& host = hosts_[random_.below(slots_)];
    // A formed cluster tolerates one lost volume at a time, and a twin already costs one.
    if (!has_twin_ && !formed_cluster() && random_.chance(2, 3)) {
      lost_early_ = true;
      lose_volume(host);
    } else {
      host.node->kill();
    }
    world_.run_for(draw_between(random_, Duration::zero(), 2 * kSecond));
    start(host);
    world_.run_for(2 * server::CatchUpMonitor::kRequestTimeout);
  }
  if (has_twin_) {
    ++world_.faults["first peer ran twice"];
    world_.run_for(draw_between(random_, Duration::zero(), 20 * kSecond));
    lose_volume(hosts_.front());
    twin_took_over_ = true;
  }
  return !world_.violation();
}

bool BootstrapScenario::form_cluster() {
  const auto all_ready = [this] { return first_not_ready().empty(); };
  if ((has_twin_ || lost_early_) && !run_until(kFailoverMax, all_ready)) {
    // The operator deletes the volumes of clusters that never formed.
    ++world_.faults["unformed cluster deleted"];
    const auto formed = formed_cluster();
    for (std::size_t slot = 0; slot < slots_; ++slot) {
      Host& host = host_of(slot);
      if (formed && host.cluster == formed) continue;
      lose_volume(host);
      start(host);
    }
  }
  if (run_until(kReadyMax, [&] { return all_ready() && !acknowledging_.empty(); })) return true;
  world_.violate(Verdict::kLiveness, "bootstrap: no cluster has formed: " + first_not_ready());
  return false;
}

bool BootstrapScenario::replace_volume() {
  const std::size_t slot = random_.chance(1, 2) ? 0 : random_.below(slots_);
  Host& replaced = host_of(slot);
  lose_volume(replaced);
  start(replaced);
  if (random_.chance(1, 2)) {
    // The empty node is the first to return from an outage.
    for (std::size_t other = 0; other < slots_; ++other) {
      if (other == slot) continue;
      host_of(other).node->kill();
      world_.queue.after(draw_between(random_, kSecond, 5 * kSecond),
                         [this, other] { start(host_of(other)); });
    }
  }
  const auto all_ready = [this] { return first_not_ready().empty(); };
  if (run_until(kReadyMax, all_ready)) {
    Host& next = host_of((slot + 1 + random_.below(slots_ - 1)) % slots_);
    next.node->kill();
    if (!check_available(next)) return false;
    start(next);
    if (run_until(kReadyMax, all_ready)) return true;
  }
  world_.violate(Verdict::kLiveness, "bootstrap: after a volume was lost, " + first_not_ready());
  return false;
}

namespace {

// Removes a group from `unconfirmed` once a quorum has confirmed that this node leads it.
void confirm_leadership(SimNode& node, const std::shared_ptr<std::set<GroupId>>& unconfirmed) {
  for (server::Replica* replica : node.host()->replicas()) {
    if (!replica->admitting() || !unconfirmed->contains(replica->group())) continue;
    replica->confirm_read(node.clocks().monotonic + kSecond,
                          [unconfirmed, group = replica->group()](const Result<void>& read) {
                            if (read) unconfirmed->erase(group);
                          });
  }
}

}  // namespace

bool BootstrapScenario::check_available(const Host& stopped) {
  // Shared with callbacks that may run after this function has returned.
  const auto unconfirmed = std::make_shared<std::set<GroupId>>();
  for (std::uint32_t group = 0; group <= stopped.node->plan().data_groups; ++group) {
    unconfirmed->emplace(group);
  }
  const auto confirm_leaders = [&] {
    for (const Host& host : hosts_) {
      if (!is_responsive(*host.node)) continue;
      confirm_leadership(*host.node, unconfirmed);
    }
    return unconfirmed->empty();
  };
  // The last messages of the stopped node must not count.
  world_.run_for(kSecond);
  if (run_until(kFailoverMax, confirm_leaders)) return true;
  if (unconfirmed->empty()) return false;
  world_.violate(Verdict::kSafety,
                 fmt::format("bootstrap: all nodes were ready, but group {} has no quorum without "
                             "node {}",
                             unconfirmed->begin()->value(), stopped.node->number()));
  return false;
}

// ---------------------------------------------------------------- nodes without data

void BootstrapScenario::on_joining(SimNode& node) {
  Host& host = hosts_[node.number()];
  host.life = node.lives();
  host.monitor.reset();
  host.bootstrap.emplace(peers_, peers_[slot_of(host)]);
  ask_peers(host);
}

void BootstrapScenario::ask_peers(Host& host) {
  CHECK(host.bootstrap.has_value());
  const std::vector<std::string>& others = host.bootstrap->others();
  const auto answers = std::make_shared<Answers>(others.size());
  // Each peer answers at its own time, so the answers may be outdated when the round ends.
  const Duration round = draw_between(random_, 10 * kMillisecond, kDiscoveryRoundMax);
  for (std::size_t i = 0; i < others.size(); ++i) {
    host.node->later(draw_between(random_, Duration::zero(), round),
                     [this, answers, i, peer = others[i]] { (*answers)[i] = status_of(peer); });
  }
  host.node->later(round, [this, &host, answers] { take_step(host, *answers); });
}

BootstrapScenario::Host* BootstrapScenario::resolve(const std::string& address) {
  const std::size_t slot = node_of_address(address).value_or(0);
  Host* host = &host_of(slot);
  if (slot == 0 && has_twin_ && random_.chance(1, 2)) host = &hosts_.back();
  return world_.now() < host->resolves_at ? nullptr : host;
}

Result<wire::BootstrapStatus> BootstrapScenario::status_of(const std::string& address) {
  const Host* const host = resolve(address);
  if (host == nullptr) return fail(Errc::kUnavailable, "unknown host");
  SimNode& node = *host->node;
  if (is_responsive(node)) {
    return server::bootstrap_status(*node.host()->router().table(),
                                    node.services().info.cluster_id);
  }
  if (host->bootstrap && host->life == node.lives()) return host->bootstrap->status();
  return fail(Errc::kUnavailable, "connection refused");
}

void BootstrapScenario::take_step(Host& host, const Answers& answers) {
  using Kind = server::ClusterBootstrap::Step::Kind;
  CHECK(host.bootstrap.has_value());
  const auto step = host.bootstrap->decide(answers);
  if (step.kind == Kind::kCreate) return create_cluster(host);
  if (step.kind == Kind::kJoin) return join_cluster(host, step.address);
  ask_peers(host);
}

void BootstrapScenario::create_cluster(Host& host) {
  // A twin may act on answers that predate the cluster of the other process.
  if (formed_cluster() && (!has_twin_ || twin_took_over_) && !acknowledging_.empty()) {
    return world_.violate(Verdict::kSafety, "bootstrap: a node has created a second cluster");
  }
  const auto cluster = static_cast<ClusterNumber>(members_.size() + 1);
  storage::ClusterId id;
  id.bytes[0] = std::byte{cluster};
  host.cluster = cluster;
  host.node->set_hosts(members_[cluster]);
  host.node->create_cluster(id, peers_);
}

void BootstrapScenario::join_cluster(Host& host, const std::string& through) {
  // Becomes false when the attempt ends.
  const auto waiting = std::make_shared<bool>(true);
  host.node->later(kJoinTimeout, [this, &host, waiting] {
    if (!std::exchange(*waiting, false)) return;
    host.bootstrap->on_join_failed();
    ask_peers(host);
  });
  const Host* const member = resolve(through);
  if (member == nullptr || !is_responsive(*member->node)) return;
  const auto leader = std::ranges::find_if(hosts_, [member](const Host& each) {
    return each.cluster == member->cluster && is_responsive(*each.node) &&
           each.node->host()->replicas().front()->admitting();
  });
  if (leader == hosts_.end()) return;
  const auto on_reply = [this, &host, waiting, life = host.life, cluster = leader->cluster](
                            const std::expected<server::JoinOutcome, server::Refusal>& joined) {
    if (!joined || host.node->lives() != life || !std::exchange(*waiting, false)) return;
    host.cluster = cluster;
    host.node->set_hosts(members_[cluster.value_or(0)]);
    host.node->join(*joined);
  };
  leader->node->host()->router().on_meta(
      [on_reply,
       request =
           server::AddNodeRequest{.incarnation = host.node->self().incarnation,
                                  .address = peers_[slot_of(host)],
                                  .max_feature_level = host.node->installed_version(),
                                  .deadline = leader->node->clocks().monotonic + kJoinTimeout}](
          server::MetaGroup& meta) { meta.add_node(request, on_reply); });
}

// ---------------------------------------------------------------- serving nodes

void BootstrapScenario::tick() {
  world_.queue.after(kSecond, [this] { tick(); });
  for (Host& host : hosts_) {
    if (!is_responsive(*host.node)) continue;
    if (!host.monitor || host.life != host.node->lives()) {
      host.life = host.node->lives();
      host.bootstrap.reset();
      host.monitor = std::make_unique<server::CatchUpMonitor>(host.node->services(), peers_);
    }
    greet_members(host);
    host.monitor->on_tick();
    request_stream(host);
  }
}

void BootstrapScenario::greet_members(const Host& from) {
  const net::NodeRoute hello{.replica = from.node->self(),
                             .address = peers_[slot_of(from)],
                             .start = from.node->lives(),
                             .max_feature_level = from.node->installed_version()};
  for (const Host& to : hosts_) {
    if (to.cluster != from.cluster || !is_responsive(*to.node)) continue;
    to.node->host()->router().on_meta([hello](server::MetaGroup& meta) { meta.note_node(hello); });
  }
}

// Bypasses dispatch(), whose check of the routing table alone would not be safe.
void BootstrapScenario::request_stream(const Host& host) {
  const auto on_reply = [this, cluster = host.cluster.value_or(0)](const auto& created) {
    if (!created) return;
    acknowledging_.insert(cluster);
    if (acknowledging_.size() == 1) return;
    world_.violate(Verdict::kSafety, "bootstrap: two clusters have acknowledged requests");
  };
  host.node->host()->router().on_meta(
      [on_reply, deadline = host.node->clocks().monotonic + kSecond](server::MetaGroup& meta) {
        meta.create_stream({.name = "probe", .settings = {.shards = 1}, .deadline = deadline},
                           on_reply);
      });
}

// ---------------------------------------------------------------- helpers

void BootstrapScenario::start(Host& host) {
  host.resolves_at = world_.now();
  if (random_.chance(1, 2)) {
    host.resolves_at += draw_between(random_, Duration::zero(), kNameDelayMax);
  }
  host.node->start();
}

void BootstrapScenario::lose_volume(Host& host) {
  ++world_.faults["volume lost"];
  host.node->wipe(SimNode::RejoinMode::kAnotherNode);
  host.cluster.reset();
}

std::size_t BootstrapScenario::slot_of(const Host& host) const {
  return host.node->number() % slots_;
}

BootstrapScenario::Host& BootstrapScenario::host_of(std::size_t slot) {
  return slot == 0 && twin_took_over_ ? hosts_.back() : hosts_[slot];
}

std::optional<BootstrapScenario::ClusterNumber> BootstrapScenario::formed_cluster() const {
  if (!acknowledging_.empty()) return *acknowledging_.begin();
  for (const Host& host : hosts_) {
    if (!is_responsive(*host.node)) continue;
    const auto table = host.node->host()->router().table();
    if (!table->nodes().empty() && !table->is_forming()) return host.cluster;
  }
  return std::nullopt;
}

std::string BootstrapScenario::pending_catch_up(const Host& host) {
  const bool serves = host.monitor && host.life == host.node->lives();
  return serves ? host.monitor->pending() : "it does not serve";
}

std::string BootstrapScenario::first_not_ready() {
  for (std::size_t slot = 0; slot < slots_; ++slot) {
    const std::string pending = pending_catch_up(host_of(slot));
    if (!pending.empty()) return fmt::format("peer {} is not ready: {}", slot, pending);
  }
  return {};
}

bool BootstrapScenario::run_until(Duration limit, const CopyableFunction<bool()>& done) {
  const MonotonicTime until = world_.now() + limit;
  while (!world_.violation()) {
    if (done()) return true;
    if (world_.now() >= until) break;
    world_.run_for(50 * kMillisecond);
  }
  return false;
}

}  // namespace lignum::jepsen
