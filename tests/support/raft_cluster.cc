// Implements RaftCluster.

#include "tests/support/raft_cluster.h"

#include <algorithm>
#include <cstddef>
#include <deque>
#include <memory>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "raft/quorum_loss_recovery.h"
#include "tests/support/in_flight_message.h"
#include "tests/support/raft_host.h"
#include "tests/support/raft_invariants.h"
#include "tests/support/raft_text.h"
#include "tests/support/replica_log.h"

namespace lignum::world {

namespace {

// A cluster that does not quiesce within this many rounds has a bug.
constexpr std::size_t kRoundsMax = 2'000;

Node node_of(const ReplicaId& replica) { return replica.node.value(); }

bool fits(const InFlightMessage& in_flight, std::optional<std::string_view> kind) {
  return !kind || (in_flight.message() != nullptr && kind_of(*in_flight.message()) == *kind);
}

bool names_term_only(const raft::Message& message) {
  return std::holds_alternative<raft::RequestVote>(message.body) ||
         std::holds_alternative<raft::HeartbeatReply>(message.body);
}

Result<LogId> change(raft::Core& core, const Change& change) {
  return change.changes.empty() ? core.leave_joint_membership()
                                : core.change_membership(change.changes, change.leave);
}

Result<LogId> propose_to(raft::Core& core, const Proposal& proposal) {
  if (const auto* text = std::get_if<std::string>(&proposal.what)) {
    return core.propose(text_entry(*text));
  }
  return change(core, std::get<Change>(proposal.what));
}

}  // namespace

RaftHost& RaftCluster::add(const HostSettings& settings, const ReplicaLog& disk, Index commit) {
  const Node node = node_of(settings.self);
  corpses_.erase(node);
  auto& host = hosts_[node];
  host = std::make_unique<RaftHost>(settings, disk, commit,
                                    [this](std::string text) { note(std::move(text)); });
  return *host;
}

RaftHost& RaftCluster::host(Node node) {
  const auto found = hosts_.find(node);
  CHECK(found != hosts_.end());
  return *found->second;
}

std::vector<Node> RaftCluster::nodes() const {
  std::vector<Node> nodes;
  for (const auto& [node, host] : hosts_) {
    nodes.push_back(node);
  }
  return nodes;
}

void RaftCluster::crash(Node node) {
  const RaftHost& victim = host(node);
  corpses_.insert_or_assign(node,
                            CrashedNode{.settings = victim.settings(), .disk = victim.disk()});
  std::erase_if(in_flight_messages_,
                [&](const InFlightMessage& in_flight) { return node_of(in_flight.to) == node; });
  hosts_.erase(node);
}

RaftHost& RaftCluster::restart(Node node) {
  const auto found = corpses_.find(node);
  CHECK(found != corpses_.end());
  CrashedNode corpse = found->second;
  ++corpse.settings.options.seed;
  return add(corpse.settings, corpse.disk, corpse.disk.base().index);
}

Result<raft::RecoveryPlan> RaftCluster::recover(std::span<const Node> nodes) {
  std::vector<raft::Survivor> survivors;
  for (const Node node : nodes) {
    CHECK(corpses_.contains(node));
    const CrashedNode& corpse = corpses_.at(node);
    const raft::InitialState boot =
        corpse.disk.boot(corpse.settings.self, corpse.disk.base().index);
    survivors.push_back({.self = boot.self,
                         .group = boot.group,
                         .hard_state = boot.hard_state,
                         .last = boot.last,
                         .commit = boot.commit,
                         .membership = boot.configs.back().membership});
  }
  TRY_ASSIGN(plan, raft::plan_recovery(survivors));
  for (const raft::Survivor& each : survivors) {
    raft::PersistOp op;
    op.hard_state = raft::recovered_hard_state(plan, each);
    if (each.self == plan.seed) {
      op.append.push_back(raft::recovery_entry(plan, each.group));
    }
    op.token.last = op.append.empty() ? each.last : plan.entry;
    corpses_.at(node_of(each.self)).disk.perform(op);
  }
  return plan;
}

bool RaftCluster::process_ready(Node node) {
  RaftHost& host = this->host(node);
  const Index commit = host.applicable();
  const bool asynchronous = host.settings().storage == Storage::kAsynchronous;
  const bool to_apply =
      commit > (host.apply_queue.empty() ? host.applied() : host.apply_queue.back());
  if (!host.has_ready() && !to_apply) {
    return false;
  }
  const bool commit_advanced = host.commit_advanced();
  Ready ready = host.take_ready();
  for (InFlightMessage& in_flight : ready.in_flight_messages) {
    post(std::move(in_flight));
  }
  if (!asynchronous) {
    const Index committed = host.core().commit();
    finish_group(host, ready.writes);
    host.apply_to(std::min(committed, host.applicable()));
    for (const raft::PersistOp& op : ready.writes) {
      const PreviousCoreState before(host.core());
      host.persisted(op.token);
      after_input(node, before);
    }
    return true;
  }
  for (raft::PersistOp& op : ready.writes) {
    release_term_namers(op);
  }
  if (!ready.writes.empty() || commit_advanced) {
    host.append_queue.push_back(std::move(ready.writes));
  }
  if (to_apply) {
    host.apply_queue.push_back(commit);
  }
  return true;
}

void RaftCluster::finish_group(RaftHost& host, const std::vector<raft::PersistOp>& group) {
  for (const raft::PersistOp& op : group) {
    host.flush(op);
    for (const raft::Message& message : op.send_after_persist) {
      post({.from = host.self(), .to = message.to, .body = message, .request = {}});
    }
  }
  host.apply_to(host.disk().base().index);
}

void RaftCluster::release_term_namers(raft::PersistOp& op) {
  if (settings_.term_namers == TermMessagePolicy::kWait) {
    return;
  }
  std::erase_if(op.send_after_persist, [&](const raft::Message& message) {
    if (!names_term_only(message)) {
      return false;
    }
    in_flight_messages_.push_back(
        {.from = message.from, .to = message.to, .body = message, .request = {}});
    return true;
  });
}

bool RaftCluster::process_append(Node node) {
  RaftHost& host = this->host(node);
  if (host.append_queue.empty()) {
    return false;
  }
  const std::vector<raft::PersistOp> group = std::move(host.append_queue.front());
  host.append_queue.pop_front();
  finish_group(host, group);
  for (const raft::PersistOp& op : group) {
    in_flight_messages_.push_back({.from = host.self(),
                                   .to = host.self(),
                                   .body = Persisted{.token = op.token},
                                   .request = {}});
  }
  return true;
}

bool RaftCluster::process_apply(Node node) {
  RaftHost& host = this->host(node);
  if (host.apply_queue.empty()) {
    return false;
  }
  host.apply_to(host.apply_queue.front());
  host.apply_queue.pop_front();
  return true;
}

void RaftCluster::post(InFlightMessage in_flight) {
  if (const raft::Message* message = in_flight.message()) {
    if (const auto sender = hosts_.find(node_of(in_flight.from));
        sender != hosts_.end() && sender->second->self() == in_flight.from) {
      check_.on_leaving(*sender->second, *message);
    }
    sent_.push_back(in_flight);
    if (corpses_.contains(node_of(in_flight.to)) ||
        cut_.contains({node_of(in_flight.from), node_of(in_flight.to)})) {
      return;
    }
  }
  in_flight_messages_.push_back(std::move(in_flight));
}

bool RaftCluster::deliver(Node node, std::optional<std::string_view> kind) {
  std::vector<InFlightMessage> arriving;
  std::deque<InFlightMessage> staying;
  for (InFlightMessage& in_flight : in_flight_messages_) {
    if (node_of(in_flight.to) == node && fits(in_flight, kind)) {
      arriving.push_back(std::move(in_flight));
    } else {
      staying.push_back(std::move(in_flight));
    }
  }
  in_flight_messages_ = std::move(staying);
  for (const InFlightMessage& in_flight : arriving) {
    receive(in_flight);
  }
  return !arriving.empty();
}

void RaftCluster::drop(Node node, std::optional<std::string_view> kind) {
  std::vector<InFlightMessage> dropped;
  std::erase_if(in_flight_messages_, [&](const InFlightMessage& in_flight) {
    const bool goes =
        in_flight.message() != nullptr && node_of(in_flight.to) == node && fits(in_flight, kind);
    if (goes) {
      dropped.push_back(in_flight);
    }
    return goes;
  });
  for (const InFlightMessage& in_flight : dropped) {
    if (tell_messages_) {
      note("dropped " + describe(in_flight));
    }
    report_snapshot(in_flight, std::nullopt);
  }
}

void RaftCluster::receive(const InFlightMessage& in_flight) {
  const Node node = node_of(in_flight.to);
  if (!is_up(node)) {
    return;
  }
  if (const raft::Message* message = in_flight.message()) {
    receive_message(in_flight, *message);
    return;
  }
  const PreviousCoreState before(host(node).core());
  if (const auto* persisted = std::get_if<Persisted>(&in_flight.body)) {
    host(node).persisted(persisted->token);
  } else {
    std::ignore = propose_to(host(node).core(), std::get<Proposal>(in_flight.body));
  }
  after_input(node, before);
}

void RaftCluster::receive_message(const InFlightMessage& in_flight, const raft::Message& message) {
  if (tell_messages_) {
    note(describe(in_flight));
  }
  input(node_of(in_flight.to), [&](raft::Core& core) { core.step(message); });
  if (const auto* install = std::get_if<raft::InstallSnapshot>(&message.body)) {
    report_snapshot(in_flight, install->snapshot.id);
  }
}

void RaftCluster::report_snapshot(const InFlightMessage& in_flight, std::optional<LogId> arrived) {
  const Node sender = node_of(in_flight.from);
  if (in_flight.request && settings_.snapshot_reports == SnapshotReports::kMade && is_up(sender)) {
    input(sender, [&](raft::Core& core) { core.on_snapshot_sent(*in_flight.request, arrived); });
  }
}

void RaftCluster::after_input(Node node, const PreviousCoreState& before) {
  RaftHost& host = this->host(node);
  host.after_input();
  RaftInvariants::Disks disks;
  for (const auto& [number, other] : hosts_) {
    disks[other->self()] = &other->disk();
  }
  for (const auto& [number, corpse] : corpses_) {
    disks[corpse.settings.self] = &corpse.disk;
  }
  check_.on_input(host, before, disks);
  check_.on_host(host);
}

Result<void> RaftCluster::propose(Node node, Proposal proposal) {
  const auto leader = host(node).core().leader();
  if (leader && *leader != host(node).self()) {
    host(node).add_in_flight(
        {.from = host(node).self(), .to = *leader, .body = std::move(proposal), .request = {}});
    return {};
  }
  Result<LogId> outcome = LogId{};
  input(node, [&](raft::Core& core) { outcome = propose_to(core, proposal); });
  TRY(outcome);
  return {};
}

bool RaftCluster::replay(const Replayed& wanted) {
  std::size_t left = wanted.nth;
  const auto found = std::ranges::find_if(sent_, [&](const InFlightMessage& in_flight) {
    return node_of(in_flight.from) == wanted.from && node_of(in_flight.to) == wanted.to &&
           fits(in_flight, wanted.kind) && --left == 0;
  });
  if (found == sent_.end()) {
    return false;
  }
  InFlightMessage in_flight = *found;
  in_flight.request.reset();
  receive(in_flight);
  return true;
}

bool RaftCluster::reply_to_snapshot(const Replayed& wanted, bool arrived) {
  std::size_t left = wanted.nth;
  const auto found = std::ranges::find_if(sent_, [&](const InFlightMessage& in_flight) {
    return in_flight.request && node_of(in_flight.from) == wanted.from &&
           node_of(in_flight.to) == wanted.to && --left == 0;
  });
  if (found == sent_.end()) {
    return false;
  }
  const LogId id = std::get<raft::InstallSnapshot>(found->message()->body).snapshot.id;
  input(wanted.from, [&](raft::Core& core) {
    core.on_snapshot_sent(*found->request, arrived ? std::optional<LogId>(id) : std::nullopt);
  });
  return true;
}

const InFlightMessage* RaftCluster::last_sent(Node from, Node to) const {
  for (const InFlightMessage& in_flight : std::views::reverse(sent_)) {
    if (node_of(in_flight.from) == from && node_of(in_flight.to) == to) {
      return &in_flight;
    }
  }
  return nullptr;
}

void RaftCluster::stabilize(std::span<const Node> nodes) {
  bool moved = true;
  for (std::size_t rounds = 0; moved; ++rounds) {
    CHECK(rounds < kRoundsMax);
    moved = false;
    for (const Node node : nodes) {
      moved = process_ready(node) || moved;
    }
    for (const Node node : nodes) {
      moved = deliver(node) || moved;
    }
    for (const Node node : nodes) {
      while (process_append(node)) {
        moved = true;
      }
    }
    for (const Node node : nodes) {
      while (process_apply(node)) {
        moved = true;
      }
    }
  }
}

void RaftCluster::settle() {
  using State = std::tuple<raft::Role, Term, std::optional<ReplicaId>, Index, Index, LogId>;
  const std::vector<Node> all = nodes();
  std::vector<State> last;
  std::size_t unchanged = 0;
  for (std::size_t rounds = 0;; ++rounds) {
    CHECK(rounds < kRoundsMax);
    stabilize(all);
    std::vector<State> now;
    for (const Node node : all) {
      const RaftHost& host = this->host(node);
      const raft::Core& core = host.core();
      now.emplace_back(core.role(), core.term(), core.leader(), core.commit(), host.applied(),
                       core.last());
    }
    unchanged = now == last ? unchanged + 1 : 0;
    last = std::move(now);
    if (unchanged == 2) {
      return;
    }
    for (const Node node : all) {
      if (host(node).core().role() == raft::Role::kLeader) {
        input(node, [](raft::Core& core) { core.tick(); });
      }
    }
  }
}

std::vector<std::string> RaftCluster::take_notes() { return std::exchange(notes_, {}); }

void RaftCluster::check() {
  for (const auto& [node, host] : hosts_) {
    check_.on_host(*host);
  }
  for (std::string& violation : check_.take_violations()) {
    violations_.push_back(std::move(violation));
  }
}

}  // namespace lignum::world
