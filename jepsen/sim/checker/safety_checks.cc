#include "jepsen/sim/checker/safety_checks.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include "jepsen/sim/checker/replica_log.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/debug_format.h"
#include "raft/membership.h"
#include "raft/output.h"
#include "server/group/host/group_host.h"
#include "server/replica/replica.h"

namespace lignum::jepsen {

namespace {

// Disks are probed once per this many applies or acknowledgements, and more often at first, because
// most bugs show early.
constexpr std::uint64_t kProbeOneIn = 512;
constexpr std::uint64_t kEarlyProbeOneIn = 16;
constexpr std::uint64_t kEarlyProbes = 40;

// Counted here rather than with raft/quorum.h, which is itself under test.
template <class Holds>
bool by_majority(const std::vector<ReplicaId>& voters, const Holds& holds) {
  return 2 * static_cast<std::size_t>(std::ranges::count_if(voters, holds)) > voters.size();
}

template <class Holds>
bool by_quorum(const raft::Membership& members, const Holds& holds) {
  return by_majority(members.voters, holds) &&
         (!members.joint() || by_majority(members.outgoing, holds));
}

// An entry was committed under the configuration at its own index or a later one. For example,
// recovery from a lost quorum temporarily reduces the group to a few members.
template <class Holds>
bool held_since(const raft::Core& core, Index from, const Holds& holds) {
  for (Index index = from; index <= core.last().index; index = index.next()) {
    if (by_quorum(core.membership_at(index), holds)) return true;
  }
  return false;
}

}  // namespace

SafetyChecks::SafetyChecks(World& world)
    : world_(world), random_(world.stream("checks")), states_(world) {}

void SafetyChecks::watch(std::vector<SimNode*> nodes) {
  nodes_ = std::move(nodes);
  watched_.resize(nodes_.size());
}

const SafetyChecks::Watched& SafetyChecks::watched(SimNode& node) {
  Watched& watched = watched_.at(node.number());
  const bool lasting = replica_sets_fixed_ && !watched.replicas.empty();
  if (watched.life == node.lives() && lasting) return watched;
  watched.life = node.lives();
  watched.replicas.clear();
  server::GroupHost* const host = node.host();
  if (host == nullptr) return watched;
  for (const server::Replica* replica : host->replicas()) {
    watched.replicas.emplace_back(replica, &seen_[replica->core().self()][replica->group()]);
  }
  return watched;
}

const server::Replica* SafetyChecks::find_replica(SimNode& node, GroupId group) {
  for (const auto& [replica, seen] : watched(node).replicas) {
    if (replica->group() == group) return replica;
  }
  return nullptr;
}

std::string SafetyChecks::show(const ReplicaId& member) const {
  return fmt::format("node {} (incarnation {})", world_.hosts.at(member.node),
                     member.incarnation.value());
}

std::string SafetyChecks::show(LogId id) {
  return fmt::format("({}, {})", id.term.value(), id.index.value());
}

void SafetyChecks::violation(const SimNode& node, GroupId group, const std::string& what) {
  world_.violate(Verdict::kSafety,
                 fmt::format("node {}, group {}: {}", node.number(), group.value(), what));
}

void SafetyChecks::observe(SimNode& node) {
  // Also while the cluster metadata is being repaired, because the node's other groups vote and
  // lead meanwhile.
  if (node.state() == SimNode::State::kDown) return;
  for (const auto& [replica, seen] : watched(node).replicas) {
    observe_replica(node, *replica, *seen);
  }
}

void SafetyChecks::observe_replica(SimNode& node, const server::Replica& replica, Seen& seen) {
  const GroupId group = replica.group();
  const raft::Core& core = replica.core();
  if (corruption_expected_ && replica.log_corrupt()) return;
  // The other checks would use its log, which may be closed already.
  if (core.corrupt()) return violation(node, group, "is corrupt");
  const Index applied = replica.applied().index;
  observe_peers(node, replica, seen);
  // Most events change none of this.
  if (same_process(node, replica, seen) && seen.term == core.term() &&
      seen.commit == core.commit() && seen.applied == applied && seen.last == core.last() &&
      seen.role == core.role() && seen.written == replica.raft_log().last() &&
      seen.durable == core.durable()) {
    return;
  }
  observe_state(node, replica, seen);
  observe_role(node, replica, seen);
  observe_log(node, replica, seen);
  const bool same = same_process(node, replica, seen);
  const Index applied_before = same ? seen.applied : Index();
  if (!losses_expected_ && (!same || applied != seen.applied)) states_.observe(node, replica);
  if (applied > applied_before) {
    world_.note(TraceKind::kCommit, node.number(), group.value(), applied.value());
    take_committed(node, replica, applied_before.next(), applied);
    if (probe_is_due(counts_.disk_probes)) probe_commit(node, replica);
  }
  counts_.snapshots += replica.snapshots_sent() - (same ? seen.snapshots : 0);
  seen = {.life = node.lives(),
          .replica = &replica,
          .term = core.term(),
          .commit = core.commit(),
          .applied = applied,
          .last = core.last(),
          .role = core.role(),
          .snapshots = replica.snapshots_sent(),
          .written = replica.raft_log().last(),
          .durable = core.durable(),
          .joint = core.membership().joint(),
          .peers = std::move(seen.peers),
          .promised = seen.promised,
          .promised_in = seen.promised_in};
}

// Decided by what was committed at or before that index, or by the replica's leader if it is
// available.
bool SafetyChecks::overruled(const server::Replica& replica, const Seen& seen) {
  const LogId promised = seen.promised;
  if (groups_[replica.group()].committed.excludes(promised)) return true;
  auto leader = replica.core().leader();
  if (!leader) {
    // The leader's process may have exited, so use the last leader up to the replica's term.
    const auto& leaders = groups_[replica.group()].leaders;
    const auto later = leaders.upper_bound(replica.core().term());
    if (later == leaders.begin() || std::prev(later)->first <= seen.promised_in) return false;
    leader = std::prev(later)->second;
  }
  const server::Replica* const found =
      find_replica(*nodes_.at(world_.hosts.at(leader->node)), replica.group());
  if (found == nullptr || found->core().self() != *leader ||
      found->core().term() != replica.core().term() ||
      promised.index < found->core().base().index) {
    return true;
  }
  return found->core().term_at(promised.index) != promised.term;
}

bool SafetyChecks::acked_is_committed(GroupId group, const Seen& seen) {
  return !losses_expected_ && groups_[group].committed.had(seen.promised, seen.promised_in);
}

void SafetyChecks::observe_state(SimNode& node, const server::Replica& replica, Seen& seen) {
  const GroupId group = replica.group();
  const raft::Core& core = replica.core();
  const Index applied = replica.applied().index;
  if (applied > core.commit()) violation(node, group, "applied what is not committed");
  if (applied > core.durable()) violation(node, group, "applied what it has not flushed");
  if (same_process(node, replica, seen)) {
    if (core.term() < seen.term) violation(node, group, "its term went back");
    if (core.commit() < seen.commit) violation(node, group, "its commit index went back");
    if (applied < seen.applied) violation(node, group, "its applied index went back");
  } else {
    check_votes_kept(node, replica);
  }
  observe_acked(node, replica, seen);
  const Index durable = core.durable();
  // Also empty if the segment's index is temporarily unreadable.
  const auto there = replica.raft_log().id_at(durable);
  if (durable > core.base().index && (durable > replica.raft_log().last().index ||
                                      (there && there->term != core.term_at(durable)))) {
    violation(
        node, group,
        fmt::format("reports entry {} as durable, but its log does not hold it", durable.value()));
  }
}

void SafetyChecks::observe_acked(SimNode& node, const server::Replica& replica, Seen& seen) {
  const GroupId group = replica.group();
  const raft::Core& core = replica.core();
  const Index applied = replica.applied().index;
  const auto kept = core.term_at(seen.promised.index);
  // Compare by index: a later leader's log may be shorter.
  const bool replaced =
      core.last().index < seen.promised.index || (kept && *kept != seen.promised.term);
  const bool permanent = replaced && acked_is_committed(group, seen);
  // A repair learns this from a later leader, before the replica takes that leader's term.
  const bool excluded = replaced && groups_[group].committed.excludes(seen.promised);
  const bool outdated = replaced && core.term() > seen.promised_in && overruled(replica, seen);
  if (!permanent && (excluded || outdated)) {
    // A later leader may replace uncommitted entries, possibly one at a time with entries of an
    // earlier term, and a crash may occur between the truncation and the new entries.
    seen.promised = {.term = core.term_at(applied).value_or(Term()), .index = applied};
    seen.promised_in = core.term();
  } else if (core.last() < seen.promised || permanent) {
    violation(node, group,
              fmt::format("its log ends in {}, and it has acknowledged {}", show(core.last()),
                          show(seen.promised)));
  }
  // Checked separately, because a leader, or the only member of a group, sends no acknowledgements.
  if (!losses_expected_ && core.last().index < seen.applied) {
    violation(node, group,
              fmt::format("its log ends in {}, and it had applied entry {}", show(core.last()),
                          seen.applied.value()));
  }
}

void SafetyChecks::observe_role(SimNode& node, const server::Replica& replica, const Seen& seen) {
  const raft::Core& core = replica.core();
  if (core.role() != raft::Role::kLeader) {
    if (seen.role == core.role()) return;
    return world_.trace_event(
        TraceKind::kRole, node.number(), replica.group().value(), core.term().value(),
        [&] { return fmt::format("group {}: {}", replica.group().value(), raft::describe(core)); });
  }
  const bool led = seen.leads() && same_process(node, replica, seen) && seen.term == core.term();
  if (led) {
    observe_old_leader(node, replica, seen);
    return;
  }
  world_.trace_event(TraceKind::kRole, node.number(), replica.group().value(), core.term().value(),
                     [&] {
                       return fmt::format("leads group {} in term {}: {}", replica.group().value(),
                                          core.term().value(), raft::describe(core));
                     });
  const auto [leader, first] =
      groups_[replica.group()].leaders.try_emplace(core.term(), core.self());
  if (!first && leader->second != core.self()) {
    violation(
        node, replica.group(),
        fmt::format("leads term {}, which {} led", core.term().value(), show(leader->second)));
  }
  observe_new_leader(node, replica);
}

void SafetyChecks::observe_old_leader(SimNode& node, const server::Replica& replica,
                                      const Seen& seen) {
  const raft::Core& core = replica.core();
  const GroupId group = replica.group();
  if (core.last() < seen.last) violation(node, group, "a leader's log became shorter");
  const raft::Membership& committed = core.membership_at(core.commit());
  if (seen.joint && !core.membership().joint() && !committed.joint() &&
      committed != core.membership()) {
    violation(node, group, "left a joint membership that is not committed");
  }
  if (core.commit() <= seen.commit) return;
  if (core.term_at(core.commit()) != core.term()) {
    violation(node, group, "a leader committed entries of an earlier term by their count");
  }
  const auto peers = core.peers();
  const auto held = [&](const raft::Membership& members, Index index) {
    return by_quorum(members, [&](const ReplicaId& voter) {
      if (voter == core.self()) return core.durable() >= index;
      const auto peer = std::ranges::find(peers, voter, &raft::PeerStatus::replica);
      return peer != peers.end() && peer->match >= index;
    });
  };
  if (held(committed, core.commit())) return;
  // The configuration that follows a joint one takes over once the joint entry is committed.
  Index joint = std::max(seen.commit, core.base().index);
  while (joint < core.commit() && !core.membership_at(joint).joint()) joint = joint.next();
  const bool decided = joint <= seen.commit || held(core.membership_at(joint), joint);
  if (!committed.joint() || !decided || !held(core.membership(), core.commit())) {
    violation(node, group,
              fmt::format("committed entry {} without a majority", core.commit().value()));
  }
}

void SafetyChecks::observe_peers(SimNode& node, const server::Replica& replica, Seen& seen) {
  const raft::Core& core = replica.core();
  if (core.role() != raft::Role::kLeader) {
    seen.peers.clear();
    return;
  }
  std::vector<raft::PeerStatus> peers = core.peers();
  if (seen.leads() && same_process(node, replica, seen) && seen.term == core.term()) {
    for (const raft::PeerStatus& peer : peers) {
      const auto before = std::ranges::find(seen.peers, peer.replica, &raft::PeerStatus::replica);
      if (before == seen.peers.end() || before->match <= peer.match) continue;
      violation(node, replica.group(),
                fmt::format("forgot that node {} holds entry {}",
                            world_.hosts.at(peer.replica.node), before->match.value()));
    }
  }
  seen.peers = std::move(peers);
}

void SafetyChecks::observe_new_leader(SimNode& node, const server::Replica& replica) {
  const raft::Core& core = replica.core();
  const CommittedLog& committed = groups_[replica.group()].committed;
  const Index newest = committed.last();
  // A paused candidate may win an old election late, and need not have what later leaders
  // committed.
  const bool newest_leader = groups_[replica.group()].leaders.rbegin()->first == core.term();
  if (newest_leader && newest > core.base().index &&
      core.term_at(newest) != committed.term_at(newest)) {
    violation(node, replica.group(),
              fmt::format("leads term {} without entry {}, which is committed", core.term().value(),
                          newest.value()));
  }
  if (losses_expected_) return;
  const auto voted = [&](const ReplicaId& voter) {
    const auto crashed_disk = crashed_disk_of(voter, counts_.vote_probes);
    if (!crashed_disk) return false;
    const auto state = durable_hard_state(*crashed_disk, replica.group());
    // A member that has moved on to a later term may have voted.
    return state && (state->term > core.term() ||
                     (state->term == core.term() && state->vote == core.self()));
  };
  ++counts_.vote_probes;
  if (!by_quorum(core.membership(), voted)) {
    violation(node, replica.group(),
              fmt::format("leads term {} without the votes of a majority", core.term().value()));
  }
}

bool SafetyChecks::probe_is_due(std::uint64_t probes) {
  if (corruption_expected_) return false;
  return random_.chance(1, probes < kEarlyProbes ? kEarlyProbeOneIn : kProbeOneIn);
}

void SafetyChecks::observe_log(SimNode& node, const server::Replica& replica, const Seen& seen) {
  const LogId last = replica.raft_log().last();
  if (last == seen.written || last.index == Index()) return;
  auto& chains = groups_[replica.group()].chains;
  const auto [known, first] = chains.try_emplace(last, replica.raft_log().position().chain);
  if (!first && known->second != replica.raft_log().position().chain) {
    violation(node, replica.group(),
              fmt::format("its log up to {} differs from that of another replica", show(last)));
  }
  if (replica.core().last() != last) return;
  const auto [members, fresh] =
      groups_[replica.group()].members.try_emplace(last, replica.core().membership());
  if (!fresh && members->second != replica.core().membership()) {
    violation(node, replica.group(),
              fmt::format("with a log up to {} its members differ from those of another replica",
                          show(last)));
  }
}

void SafetyChecks::take_committed(SimNode& node, const server::Replica& replica, Index from,
                                  Index to) {
  CommittedLog& committed = groups_[replica.group()].committed;
  for (Index index = from; index <= to; index = index.next()) {
    // Entries before the start of the log were checked when they were applied.
    const std::optional<Term> term = replica.core().term_at(index);
    if (!term) continue;
    const LogId entry{.term = *term, .index = index};
    const std::optional<Term> before = committed.term_at(index);
    if (!committed.note(entry, replica.core().term())) {
      violation(node, replica.group(),
                fmt::format("applied {}, where another replica applied an entry of term {}",
                            show(entry), before.value_or(Term()).value()));
    }
  }
}

std::unique_ptr<SimDisk> SafetyChecks::crashed_disk_of(const ReplicaId& member,
                                                       std::uint64_t seed) const {
  const SimDisk* const disk = nodes_.at(world_.hosts.at(member.node))->disk_of(member);
  return disk == nullptr ? nullptr : disk->crash(seed, kNothingUnsynced);
}

void SafetyChecks::probe_commit(SimNode& node, const server::Replica& replica) {
  const GroupId group = replica.group();
  const LogId applied = replica.applied();
  ++counts_.disk_probes;
  std::map<ReplicaId, bool> asked;
  const auto holds = [&](const ReplicaId& member) {
    const auto [known, first] = asked.try_emplace(member, false);
    if (first) {
      const auto crashed_disk = crashed_disk_of(member, counts_.disk_probes);
      known->second =
          crashed_disk && durably_holds(*crashed_disk, node.plan().segments, group, applied);
    }
    return known->second;
  };
  if (!holds(replica.core().self())) {
    violation(node, group, fmt::format("applied {}, which its disk does not hold", show(applied)));
  }
  if (!held_since(replica.core(), applied.index, holds) &&
      !held_by_successors(group, applied, holds)) {
    const auto held = std::ranges::count_if(asked, &std::pair<const ReplicaId, bool>::second);
    violation(node, group,
              fmt::format("{} is committed, and on the disks of {} of {} members", show(applied),
                          held, asked.size()));
  }
}

bool SafetyChecks::held_by_successors(GroupId group, LogId applied,
                                      const CopyableFunction<bool(const ReplicaId&)>& holds) {
  return std::ranges::any_of(nodes_, [&](SimNode* each) {
    const server::Replica* const replica = find_replica(*each, group);
    if (replica == nullptr) return false;
    const raft::Core& core = replica->core();
    const bool has =
        core.base().index >= applied.index || core.term_at(applied.index) == applied.term;
    return has && held_since(core, std::max(applied.index, core.commit()), holds);
  });
}

}  // namespace lignum::jepsen
