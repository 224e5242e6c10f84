#include "jepsen/sim/nemesis/steady_fault_scenario.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/check/availability_checker.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/membership_churn.h"
#include "jepsen/sim/nemesis/resource_faults.h"
#include "jepsen/sim/workload/placement_workload.h"
#include "jepsen/sim/workload/shard_move_workload.h"
#include "net/client/client.h"
#include "net/wire/call.h"
#include "net/wire/client_credentials.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/group/meta/meta_group.h"
#include "server/replica/replica.h"
#include "server/state/meta/user_table.h"

namespace lignum::jepsen {

namespace {

class SteadyFaultScenario final : public NodeObserver {
 public:
  explicit SteadyFaultScenario(World& world) : world_(world) {}

  void play() {
    if (!set_up())
      return world_.violate(Verdict::kLiveness, "availability: the cluster does not form");
    for (const HostNumber probe : {kProducer, kNewProducer, kNewReader}) attempt(probe, 0);
    // The second fault finds the first culprit still recovering.
    for (const std::uint64_t kind :
         {world_.seed() % kFaultNames.size(), random_.below(kFaultNames.size())}) {
      run_for(draw_between(random_, 10 * kSecond, 15 * kSecond));
      if (!world_.violation()) judge(static_cast<Fault>(kind));
      heal();
    }
  }

  void on_settled(SimNode& node) override {
    for (const server::Replica* replica : node.host()->replicas()) {
      auto& [term, leader] = leaders_[replica->group()];
      if (!replica->admitting() || replica->core().term() <= term) continue;
      term = replica->core().term();
      if (std::exchange(leader, node.number()) != node.number())
        moves_[replica->group().value()].push_back(to_micros(world_.now()));
    }
  }
  void on_down(SimNode& node) override { node.start(); }
  void on_refused(SimNode& /*node*/, const std::string& why) override {
    world_.violate(Verdict::kSafety, why);
  }
  void on_repairing(SimNode& node, std::size_t /*groups*/) override {
    on_refused(node, "a log is corrupt");
  }
  void on_joining(SimNode& node) override { placement_.join(node); }

 private:
  enum class Fault : std::uint8_t {
    kLink,
    kOneWay,
    kIsolated,
    kFlapping,
    kClientLink,
    kSlowDisk,
    kHungDisk,
    kFullDisk,
    kFrozen,
    kRestart
  };
  static constexpr std::array<std::string_view, 10> kFaultNames = {
      "steady broken link", "steady one-way link", "steady isolation", "steady flapping",
      "steady client link", "steady slow disk",    "steady hung disk", "steady full disk",
      "steady freeze",      "planned restart"};
  static constexpr HostNumber kProducer = 0, kNewProducer = 1, kNewReader = 2, kProbes = 3;
  static constexpr std::uint32_t kGroups = 3;
  static constexpr Duration kFaultDuration = 32 * kSecond;

  std::vector<SimNode*> make_nodes() {
    // With small segments, the logs soon need space that a full disk does not have.
    constexpr std::size_t kSegmentBytes = std::size_t{68} << 10;
    NodePlan plan{.data_groups = kGroups,
                  .shards = kGroups,
                  .members = 3,
                  .tick = 200 * kMillisecond,
                  .gossips = true,
                  .max_staleness = 10 * kSecond};
    plan.raft = {.election_ticks = 5, .heartbeat_ticks = 2};
    plan.segments = {.segment_bytes_min = kSegmentBytes, .segment_bytes_max = kSegmentBytes};
    std::vector<SimNode*> nodes;
    for (HostNumber number = 0; number < size_; ++number) {
      owned_nodes_.push_back(std::make_unique<SimNode>(world_, network_, number, plan, *this));
      nodes.push_back(owned_nodes_.back().get());
    }
    return nodes;
  }

  void run_for(Duration span) {
    const MonotonicTime until = world_.now() + span;
    while (world_.now() < until && !world_.violation()) world_.queue.step();
  }

  bool set_up() {
    for (HostNumber number = 0; number < 3; ++number) nodes_[number]->start();
    placement_.begin();
    do {
      run_for(5 * kSecond);
      if (world_.violation() || world_.elapsed() > 3 * kMinute) return false;
    } while (!placement_.unfinished().empty());
    // The leaders move to their preferred nodes.
    run_for(10 * kSecond);
    SimNode& leader = *nodes_[leaders_[kMetaGroup].second];
    leader.host()->router().on_meta([&leader](server::MetaGroup& meta) {
      const server::User user{.name = kSimulatedUser,
                              .rules = {{.permission = server::Permission::kAdmin}}};
      meta.change_users(server::encode_add_user(user, net::hash_key(user.name)),
                        leader.clocks().monotonic + kSecond, [](const auto& /*users*/) {});
    });
    run_for(kSecond);
    net::Call call{.deadline = world_.now() + kAttemptTimeMax,
                   .done = [](const auto& /*result*/) {}};
    call.request.mutable_create_stream()->set_name("probed");
    connect(kProducer).call(std::move(call));
    return true;
  }

  SimClient& connect(HostNumber probe) {
    SimClientOptions options{.host = size_ + probe,
                             .name = "probe",
                             .seed = random_.next(),
                             .producer = {.append_deadline = kAttemptTimeMax},
                             .on_acknowledged = [] {}};
    const auto first = static_cast<HostNumber>(random_.below(size_));
    for (HostNumber i = 0; i < size_; ++i)
      options.endpoints.push_back(node_address((first + i) % size_));
    // The old client must leave the network before the new one takes its address.
    clients_.at(probe).reset();
    return *(clients_.at(probe) = std::make_unique<SimClient>(world_, network_, options));
  }

  // `number` counts the probe's successes, so that a retry goes to the same shard.
  void attempt(HostNumber probe, std::uint32_t number) {
    probes_.at(probe).attempts.push_back({.invoked = to_micros(world_.now())});
    const auto done = [this, probe, number](const auto& outcome) {
      ProbeHistory::Attempt& ended = probes_.at(probe).attempts.back();
      ended.returned = to_micros(world_.now());
      ended.error = outcome ? "" : outcome.error().describe();
      world_.queue.after(400 * kMillisecond, std::bind_front(&SteadyFaultScenario::attempt, this,
                                                             probe, outcome ? number + 1 : number));
    };
    SimClient& client = probe == kProducer ? *clients_[kProducer] : connect(probe);
    if (probe != kNewReader) {
      const Record record{.value = std::vector<std::byte>(4000),
                          .shard = ShardNumber(number % kGroups)};
      if (const auto queued = client.append("probed", record, done); !queued) done(queued);
      return;
    }
    client.open_tail({.streams = {"probed"}, .start = {.kind = TailStart::Kind::kLast, .count = 1}},
                     [done](SimTail& tail) {
                       const auto next = tail.reader.next();
                       tail.closed = !next || next->has_value();
                       if (tail.closed) done(next);
                     });
  }

  // Cuts the links between `node` and the other hosts from `first` to before `end`.
  void cut(HostNumber node, HostNumber first, HostNumber end) {
    for (HostNumber other = first; other < end; ++other)
      network_.link(node, other).cut = network_.link(other, node).cut = other != node;
  }

  void inject(Fault fault, SimNode& node, HostNumber peer) {
    switch (fault) {
      case Fault::kLink:
        return cut(node.number(), peer, peer + 1);
      case Fault::kOneWay:
        (random_.chance(1, 2) ? network_.link(node.number(), peer)
                              : network_.link(peer, node.number()))
            .cut = true;
        return;
      case Fault::kIsolated:
        return cut(node.number(), 0, size_);
      case Fault::kFlapping:
        for (Duration at{}; at < kFaultDuration; at += 8 * kSecond) {
          world_.queue.after(at, [this, &node] { cut(node.number(), 0, size_); });
          world_.queue.after(at + 3 * kSecond, [this] { network_.heal(); });
        }
        return;
      case Fault::kClientLink:
        return cut(node.number(), size_, size_ + kProbes);
      case Fault::kSlowDisk:
        return node.set_pace({.least = 100 * kMillisecond, .most = 400 * kMillisecond});
      case Fault::kHungDisk:
        // A job cannot be shortened once it has begun, so the machine is restarted afterwards.
        world_.queue.after(kFaultDuration + kSecond, [&node] {
          node.kill();
          node.start();
        });
        return node.set_pace({.least = kHour, .most = kHour});
      case Fault::kFullDisk:
        return node.disk().set_capacity(node.disk().used_bytes());
      case Fault::kFrozen:
        return node.pause();
      case Fault::kRestart:
        return node.stop();
    }
  }

  void judge(Fault kind) {
    const auto culprit = static_cast<HostNumber>(random_.chance(1, 2) ? leaders_[kMetaGroup].second
                                                                      : random_.below(size_));
    const auto peer = static_cast<HostNumber>((culprit + 1 + random_.below(size_ - 1)) % size_);
    const std::string_view name = kFaultNames.at(std::to_underlying(kind));
    const SteadyFault fault{.name = fmt::format("{} at node {} of {}", name, culprit, size_),
                            .from = to_micros(world_.now()),
                            .to = to_micros(world_.now() + kFaultDuration),
                            .planned = kind == Fault::kRestart};
    ++world_.faults[name];
    world_.trace_event(TraceKind::kFault, culprit, peer, 0,
                       [&] { return fmt::format("{}, peer {}", name, peer); });
    inject(kind, *nodes_[culprit], peer);
    run_for(kFaultDuration);
    const AvailabilityReport report = check_availability(fault, probes_, moves_);
    world_.trace_event(TraceKind::kOutcome, culprit, 0, 0,
                       [&] { return fault.name + ": " + report.summary; });
    for (const std::string& what : report.violations) world_.violate(Verdict::kLiveness, what);
  }

  void heal() {
    network_.heal();
    for (SimNode* node : nodes_) {
      node->resume();
      node->set_pace({});
      end_resource_faults(*node);
    }
  }

  World& world_;
  Random random_ = world_.stream("steady fault");
  const HostNumber size_ =
      static_cast<HostNumber>(std::max<std::uint64_t>(3, 1 + random_.below(5)));
  SimNetwork network_{world_, size_ + kProbes};
  std::vector<std::unique_ptr<SimNode>> owned_nodes_;
  const std::vector<SimNode*> nodes_ = make_nodes();
  SimInternalClient internal_client_{world_, network_, nodes_};
  DiskLosses losses_{world_, nodes_};
  PlacementWorkload placement_{world_, network_, nodes_, losses_};
  std::array<ProbeHistory, kProbes> probes_{
      {{.name = "producer"}, {.name = "new producer"}, {.name = "new reader"}}};
  std::array<std::unique_ptr<SimClient>, kProbes> clients_;
  // The newest term of each group that had a leader, and that leader.
  std::map<GroupId, std::pair<Term, HostNumber>> leaders_;
  LeaderMoves moves_;
};

}  // namespace

void play_steady_faults(World& world) { SteadyFaultScenario(world).play(); }

}  // namespace lignum::jepsen
