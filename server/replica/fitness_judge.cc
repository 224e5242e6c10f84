#include "server/replica/fitness_judge.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <iterator>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "net/peer/fitness_report.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/replica/node_fitness.h"

namespace lignum::server {

using net::Unfit;

namespace {

// A round lasts a second. Nodes at feature level 1 gossip only every five.
constexpr int kSilentRounds = 3;
constexpr int kOldSilentRounds = 12;
// The peers of a new process may still be waiting for a connection attempt to time out.
constexpr int kStartRounds = 8;
// A timeout or a lack of space counts for this long, since both come and go while their cause
// lasts.
constexpr int kLingerRounds = 5;
// A link that loses only large packets seems to work for as long as it carries none.
constexpr int kDoubtRounds = 60;
// The second round gives the witnesses time to notice that the peer is down for them too.
constexpr int kBlameRounds = 2;
constexpr int kDeadRounds = 5;

constexpr std::size_t kSpeedSamplesMax = 9;
constexpr int kSpeedSampleRounds = 60;
constexpr Duration kSlowFrom = 100 * kMillisecond;
constexpr int kSlowFactor = 5;
// A median takes another five rounds to follow a change.
constexpr int kSlowRounds = 5;

constexpr int kFlapRounds = 10;
constexpr int kHoldRounds = 30;
constexpr int kHoldRoundsMax = 15 * 60;
constexpr int kQuietRounds = 60 * 60;

// With an even number of values, the choice is always the one against calling this node slow.
enum class Middle : bool { kLower, kUpper };

Duration middle_of(std::vector<Duration> values, Middle which) {
  std::erase(values, Duration::zero());
  if (values.empty()) return {};
  std::ranges::sort(values);
  return values[(values.size() - (which == Middle::kLower ? 1 : 0)) / 2];
}

bool reaches(const net::FitnessReport& report, NodeId node) {
  return std::ranges::find(report.reached, node) != report.reached.end();
}

Rank rank_of_local(Unfit cause) {
  if (cause == Unfit::kStopping) return kRankOut;
  return cause == Unfit::kCordoned ? kRankImpaired : kRankFailing;
}

}  // namespace

void FitnessJudge::Samples::add(Duration value, Round round) {
  if (round - last > kSpeedSampleRounds) values.clear();
  if (std::exchange(last, round) == round) return;
  if (values.size() == kSpeedSamplesMax) values.pop_front();
  values.push_back(std::max(value, Duration(1)));
}

Duration FitnessJudge::Samples::median(Round round) const {
  if (round - last > kSpeedSampleRounds || 2 * values.size() < kSpeedSamplesMax) return {};
  return middle_of({values.begin(), values.end()}, Middle::kLower);
}

// ---------------------------------------------------------------- inputs

bool FitnessJudge::on_report(const net::FitnessReport& report, MonotonicTime now) {
  if (!peers_.contains(report.from.node)) return false;
  Peer& peer = peers_.at(report.from.node);
  const auto before = std::exchange(peer.report, report).value_or(net::FitnessReport());
  const bool was_silent = is_silent(peer);
  peer.received = now;
  peer.heard = round_;
  if (report.echo && report.echo != before.echo) {
    peer.echoed = round_;
    peer.round_trips.add(now - *report.echo - report.held, round_);
  }
  return was_silent || report.reasons != before.reasons || report.leaders != before.leaders;
}

void FitnessJudge::on_greeting(NodeId node) {
  if (!facts_.gossips && peers_.contains(node)) peers_.at(node).echoed = round_;
}

void FitnessJudge::on_timeout(NodeId node) {
  if (!peers_.contains(node)) return;
  peers_.at(node).timed_out = round_;
  peers_.at(node).steady_from = round_ + kDoubtRounds;
}

void FitnessJudge::on_gone(NodeId node) {
  if (peers_.contains(node)) peers_.at(node).gone = round_;
}

void FitnessJudge::next_round(const std::vector<Duration>& delays,
                              const std::vector<Duration>& flushes) {
  const bool behind = confirmed_round_ < round_ &&
                      std::ranges::any_of(current_reports(), &net::FitnessReport::confirmed);
  rounds_behind_ = behind ? rounds_behind_ + 1 : 0;
  ++round_;
  if (!delays.empty()) delays_.add(middle_of(delays, Middle::kLower), round_);
  if (!flushes.empty()) flushes_.add(middle_of(flushes, Middle::kLower), round_);
  for (auto& [node, peer] : peers_) {
    // This node stops vouching for a peer one round before others could find that peer silent.
    if (round_ - peer.echoed >= kSilentRounds || !peer.report)
      peer.steady_from = std::max(peer.steady_from, round_ + kStartRounds);
    // An outage explains the timeouts, so no doubt remains after it.
    if (round_ - peer.echoed > kStartRounds) peer.steady_from = round_ + kStartRounds;
  }
  blame_links();
  compare_speeds();
}

// ---------------------------------------------------------------- comparisons

bool FitnessJudge::is_silent(const Peer& peer) const {
  return round_ - peer.echoed > (facts_.gossips ? kSilentRounds : kOldSilentRounds);
}

std::vector<const net::FitnessReport*> FitnessJudge::current_reports() const {
  std::vector<const net::FitnessReport*> reports;
  for (const auto& [node, peer] : peers_) {
    if (peer.report && !is_silent(peer)) reports.push_back(&*peer.report);
  }
  return reports;
}

// A node that is cut off cannot ask, so it goes by how it lost its peers. One that had failed
// earlier, has exited, or was itself at kRankOut is of no use to clients. If a majority fell silent
// at the moment when the confirmations ended, the likely cause is this node's own network.
bool FitnessJudge::majority_may_work() const {
  const auto working = std::ranges::count_if(peers_, [this](const auto& each) {
    const Peer& peer = each.second;
    // The last report of a process may arrive just after the news of its exit.
    return peer.report && peer.echoed >= confirmed_round_ - kSilentRounds &&
           peer.echoed > peer.gone + 1 &&
           NodeVerdict{.reasons = peer.report->reasons}.rank() < kRankOut;
  });
  return std::cmp_greater(2 * working, peers_.size() + 1);
}

// A peer that nobody reaches is down, which is not this node's fault. Otherwise a failed link
// counts against the end that has more of them, and against both in a tie.
void FitnessJudge::blame_links() {
  const auto witnesses = current_reports();
  std::map<NodeId, std::size_t> other_failures;
  for (const auto& [node, peer] : peers_) {
    const bool fails = is_silent(peer) || round_ - peer.timed_out <= kLingerRounds ||
                       (peer.report && peer.report->timed_out);
    const auto vouches = [&](const auto* report) { return reaches(*report, node); };
    if (!fails || round_ <= kStartRounds || std::ranges::none_of(witnesses, vouches)) continue;
    other_failures[node] = static_cast<std::size_t>(std::ranges::count_if(
        witnesses, [&](const auto* each) { return each->from.node != node && !vouches(each); }));
  }
  for (auto& [node, peer] : peers_) {
    const bool ours = other_failures.contains(node) && other_failures[node] < other_failures.size();
    peer.blamed = ours ? peer.blamed + 1 : 0;
  }
}

void FitnessJudge::compare_speeds() {
  std::vector<Duration> trips;
  for (const auto& [node, peer] : peers_) {
    if (!is_silent(peer)) trips.push_back(peer.round_trips.median(round_));
  }
  const std::array own = {delays_.median(round_), flushes_.median(round_),
                          middle_of(trips, Middle::kLower)};
  const auto others = current_reports();
  // Slowness that appears on one node after another comes from the load, and would follow it.
  const auto slow_others = std::ranges::count_if(others, &net::FitnessReport::was_slow);
  const bool is_rare = std::cmp_less(2 * (slow_others + 1), peers_.size() + 1);
  for (std::size_t i = 0; i < speeds_.size(); ++i) {
    std::vector<Duration> theirs(others.size());
    std::ranges::transform(others, theirs.begin(),
                           [i](const auto* each) { return each->medians.at(i); });
    Speed& speed = speeds_.at(i);
    speed.own = own.at(i);
    speed.typical = middle_of(theirs, Middle::kUpper);
    // The limit is lower on the way back, so that a node near it does not alternate.
    const Duration limit = std::max(kSlowFrom, kSlowFactor * speed.typical) /
                           (speed.slow_rounds >= kSlowRounds ? 2 : 1);
    const bool slow = is_rare && speed.typical > Duration::zero() && speed.own > limit;
    speed.slow_rounds = slow ? speed.slow_rounds + 1 : 0;
  }
}

// ---------------------------------------------------------------- the verdict

std::vector<net::UnfitReason> FitnessJudge::network_reasons() const {
  if (peers_.empty() || (!started() && round_ <= kStartRounds)) return {};
  net::UnfitReason cut_off{.cause = Unfit::kCutOff};
  net::UnfitReason link{.cause = Unfit::kBrokenLink, .rank = kRankImpaired};
  for (const auto& [node, peer] : peers_) {
    if (is_silent(peer)) cut_off.peers.push_back(node);
    if (peer.blamed < kBlameRounds) continue;
    // One end fails its probe, so that Kubernetes does not evict the node that connects the two.
    if (!link.peers.empty() || (is_silent(peer) && node < self_.node)) link.rank = kRankFailing;
    link.peers.push_back(node);
  }
  const bool unconfirmed = round_ - confirmed_round_ > kSilentRounds;
  if (unconfirmed && 2 * cut_off.peers.size() > peers_.size()) return {cut_off};
  std::vector<net::UnfitReason> found;
  // Without reports, only its length distinguishes this fault from an election in group 0.
  const bool behind =
      facts_.gossips ? rounds_behind_ >= kSilentRounds : round_ - confirmed_round_ > kStartRounds;
  if (unconfirmed && behind) found.push_back({.cause = Unfit::kNoMetadata});
  if (!link.peers.empty()) found.push_back(link);
  return found;
}

std::optional<net::UnfitReason> FitnessJudge::hold(const std::vector<net::UnfitReason>& reasons) {
  // Waiting for the rest of the cluster to start is no fault to be remembered.
  if (!started() || peers_.empty() || !facts_.gossips) return std::nullopt;
  const auto fault = std::ranges::find_if(reasons, [](const net::UnfitReason& each) {
    return each.cause != Unfit::kStopping && each.cause != Unfit::kCordoned;
  });
  const Round quiet = round_ - fault_round_;
  if (fault == reasons.end()) {
    if (quiet > hold_) return std::nullopt;
    return net::UnfitReason{.cause = Unfit::kRecovering,
                            .rank = kRankImpaired,
                            .measured = hold_ * kSecond,
                            .after = last_fault_};
  }
  // The symptoms of one incident may come and go, so the hold grows at most twice a minute.
  if (quiet > 1 && round_ - hold_round_ >= kHoldRounds) {
    hold_ = quiet > kQuietRounds ? kHoldRounds : std::min<Round>(2 * hold_, kHoldRoundsMax);
    hold_round_ = round_;
  }
  fault_round_ = round_;
  last_fault_ = fault->cause;
  return std::nullopt;
}

std::vector<net::UnfitReason> FitnessJudge::reasons() {
  std::vector<net::UnfitReason> found = network_reasons();
  if (started() && !found.empty() && found.front().rank >= kRankFailing) {
    if (round_ - outage_round_ > 1) flaps_ = round_ - outage_round_ <= kHoldRounds;
    outage_round_ = round_;
  }
  if (facts_.causes.contains(Unfit::kDiskFull)) full_round_ = round_;
  if (round_ - full_round_ < kLingerRounds) facts_.causes.insert(Unfit::kDiskFull);
  for (const Unfit cause : facts_.causes)
    found.push_back({.cause = cause, .rank = rank_of_local(cause)});
  // A lack of CPU also delays flushes and echoes, so only the first cause is named.
  constexpr std::array kCauses = {Unfit::kSlowCpu, Unfit::kSlowDisk, Unfit::kSlowLink};
  for (std::size_t i = 0; i < speeds_.size(); ++i) {
    if (speeds_.at(i).slow_rounds < kSlowRounds) continue;
    slow_round_ = round_;
    found.push_back({.cause = kCauses.at(i),
                     .rank = kRankImpaired,
                     .measured = speeds_.at(i).own,
                     .typical = speeds_.at(i).typical});
    break;
  }
  std::ranges::sort(found, {},
                    [](const auto& each) { return std::pair(kRankOut - each.rank, each.cause); });
  if (const auto recovering = hold(found)) found.push_back(*recovering);
  // Load balancers would otherwise return to a flapping node just in time for its next outage.
  if (flaps_ && round_ - outage_round_ < kFlapRounds && !found.empty())
    found.front().rank = std::max(found.front().rank, kRankFailing);
  return found;
}

std::map<GroupId, NodeId> FitnessJudge::leaders() const {
  std::vector<net::GroupLeader> claims = facts_.leads;
  for (const net::FitnessReport* const report : current_reports())
    claims.insert(claims.end(), report->leaders.begin(), report->leaders.end());
  std::ranges::sort(claims, {}, &net::GroupLeader::term);
  std::map<GroupId, NodeId> newest;
  for (const net::GroupLeader& claim : claims) newest[claim.group] = claim.node;
  return newest;
}

void FitnessJudge::set_facts(LocalFacts facts) {
  std::map<NodeId, Peer> known = std::exchange(peers_, {});
  if (facts.gossips != facts_.gossips) known.clear();
  facts_ = std::move(facts);
  for (const NodeId node : facts_.peers) {
    if (peers_.contains(node)) continue;
    // A new peer gets two more rounds, because an echo needs a report in each direction.
    peers_[node] = known.contains(node) ? std::move(known[node]) : Peer{.echoed = round_ + 2};
  }
}

FitnessView FitnessJudge::judge(LocalFacts facts, WallTime now) {
  set_facts(std::move(facts));
  const std::vector<net::UnfitReason> before = std::exchange(reasons_, reasons());
  for (net::UnfitReason& reason : reasons_) {
    const auto old = std::ranges::find(before, reason.cause, &net::UnfitReason::cause);
    reason.since = old == before.end() ? now : old->since;
  }
  FitnessView view{.self = self_.node,
                   .own = {.reasons = reasons_},
                   .started = started(),
                   .comparable = facts_.gossips || facts_.restores_metadata};
  for (const auto& [node, peer] : peers_) view.peers[node].silent = is_silent(peer);
  for (const net::FitnessReport* const report : current_reports())
    view.peers[report->from.node].reasons = report->reasons;
  if (!facts_.gossips) return view;
  view.left_behind = view.own.rank() == kRankOut && majority_may_work();
  view.leaders = leaders();
  const auto since = std::exchange(leaderless_, {});
  if (!view.started || view.own.has(Unfit::kCutOff)) return view;
  for (const GroupId group : facts_.groups) {
    if (view.leaders.contains(group)) continue;
    leaderless_[group] = since.contains(group) ? since.at(group) : round_;
    if (round_ - leaderless_[group] >= kDeadRounds) view.dead_groups.insert(group);
  }
  return view;
}

std::vector<net::FitnessReport> FitnessJudge::reports(MonotonicTime now) const {
  if (!facts_.gossips) return {};
  net::FitnessReport common{.from = self_,
                            .sent = now,
                            .reasons = reasons_,
                            .confirmed = round_ - confirmed_round_ <= 1,
                            .was_slow = round_ - slow_round_ <= hold_,
                            .medians = {speeds_[0].own, speeds_[1].own, speeds_[2].own},
                            .leaders = facts_.leads};
  // Only what a leader says of itself is passed on, so that no claim can circulate.
  std::vector<net::GroupLeader> heard;
  for (const auto& [node, peer] : peers_) {
    if (!peer.report || round_ - peer.heard >= kSilentRounds) continue;
    // A node that loses packets to all its peers must not get them blamed one after another.
    const bool lossy = NodeVerdict{.reasons = peer.report->reasons}.has(Unfit::kSlowLink);
    if (round_ >= peer.steady_from && !lossy) common.reached.push_back(node);
    std::ranges::copy_if(peer.report->leaders, std::back_inserter(heard),
                         [&](const net::GroupLeader& claim) { return claim.node == node; });
  }
  std::vector<net::FitnessReport> all;
  for (const auto& [node, peer] : peers_) {
    net::FitnessReport& report = all.emplace_back(common);
    report.to = {.node = node};
    report.timed_out = round_ - peer.timed_out <= kLingerRounds;
    if (!peer.report) continue;
    const net::FitnessReport& theirs = *peer.report;
    report.echo = theirs.sent;
    report.held = now - peer.received;
    std::ranges::copy_if(heard, std::back_inserter(report.leaders), [&](const auto& claim) {
      return claim.node != node && !reaches(theirs, claim.node);
    });
  }
  return all;
}

}  // namespace lignum::server
