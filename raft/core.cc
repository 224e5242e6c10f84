#include "raft/core.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/config_history.h"
#include "raft/core_state.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/invariants.h"
#include "raft/leader.h"
#include "raft/membership.h"
#include "raft/messages.h"
#include "raft/options.h"
#include "raft/output.h"
#include "raft/progress.h"

namespace lignum::raft {

namespace {

// The log may contain a newer recovery than the hard state, which may have been written earlier.
HardState with_recovery_of(const std::vector<ConfigAt>& configs, HardState state) {
  for (const ConfigAt& config : configs) {
    state.recovery = std::max(state.recovery, config.membership.recovery);
  }
  return state;
}

}  // namespace

Core::State::State(const Options& tuning, InitialState boot)
    : options(tuning),
      self(boot.self),
      group(boot.group),
      hard_state(with_recovery_of(boot.configs, boot.hard_state)),
      log(boot.base, boot.last, boot.terms),
      writes(hard_state),
      configs(std::move(boot.configs)),
      commit(boot.commit),
      random(tuning.seed, "elections"),
      reads(Random(tuning.seed, "reads").next()) {
  CHECK(validate(options).has_value());
  CHECK(hard_state.term >= log.last().term);
  CHECK(commit >= log.base().index);
  CHECK(commit <= log.last().index);
  CHECK(configs.latest().index <= log.last().index);
  recovery_known = !missed_recovery();
  reset_election_timer();
}

std::optional<ReplicaId> Core::State::known_leader() const {
  if (leading() != nullptr) return self;
  const auto* const follower = std::get_if<Follower>(&role);
  return follower == nullptr ? std::nullopt : follower->leader;
}

Leader::Context Core::State::context() {
  return {.options = options,
          .self = self,
          .term = hard_state.term,
          .log = log,
          .configs = configs,
          .commit = commit,
          .read_sequence = reads.sequence(),
          .send = [this](const ReplicaId& to, MessageBody body) { send(to, std::move(body)); },
          .snapshots = send_snapshot};
}

Role Core::State::role_name() const {
  if (leading() != nullptr) return Role::kLeader;
  const auto* const candidate = std::get_if<Candidate>(&role);
  if (candidate == nullptr) return Role::kFollower;
  return candidate->kind == Campaign::kPreVote ? Role::kPreCandidate : Role::kCandidate;
}

void Core::State::record_role_change() {
  role_change = RoleChange{.role = role_name(), .term = hard_state.term, .leader = known_leader()};
}

void Core::State::save_vote(Term term, std::optional<ReplicaId> vote) {
  save_hard_state({.term = term, .vote = vote, .recovery = hard_state.recovery});
}

void Core::State::save_hard_state(const HardState& next) {
  if (next == hard_state) return;
  hard_state = next;
  writes.save(hard_state);
}

Message Core::State::message_to(const ReplicaId& to, MessageBody body) const {
  return Message{.from = self, .to = to, .recovery = hard_state.recovery, .body = std::move(body)};
}

// Sends a message that promises nothing about the local log. It still waits until the term and the
// recovery number are durable, so that no peer sees a value that a crash could take back.
void Core::State::send(const ReplicaId& to, MessageBody body) {
  Message message = message_to(to, std::move(body));
  const HardState& durable = writes.durable_hard_state();
  if (durable.term == hard_state.term && durable.recovery == hard_state.recovery) {
    push(std::move(message));
  } else {
    writes.send_after(std::move(message));
  }
}

// Sends a message that does make a promise, such as a vote or an acknowledgment. It waits for all
// writes so far, because the one that makes it true may belong to an earlier operation.
void Core::State::send_when_durable(const ReplicaId& to, MessageBody body) {
  Message message = message_to(to, std::move(body));
  if (writes.idle()) {
    push(std::move(message));
  } else {
    writes.send_after(std::move(message));
  }
}

void Core::State::push(Message message) {
  // Messages that the host does not take in time are dropped, as a network might do.
  if (buggify(Buggify::kRaftMessageDropped)) return;
  if (send_now.size() < kMessagesMax) send_now.push_back(std::move(message));
}

Core::Core(const Options& options, InitialState boot)
    : state_(std::make_unique<State>(options, std::move(boot))) {}
Core::Core(std::unique_ptr<State> state) : state_(std::move(state)) {}
Core::~Core() = default;
Core::Core(Core&&) noexcept = default;
Core& Core::operator=(Core&&) noexcept = default;

namespace {

// Runs one input, then checks the invariants.
template <class Input>
auto checked(Core& core, Input input) {
  const Observation before = observe(core);
  if constexpr (std::is_void_v<decltype(input())>) {
    input();
    check_invariants(before, core);
    check_followers(core);
  } else {
    auto result = input();
    check_invariants(before, core);
    check_followers(core);
    return result;
  }
}

// True for messages that only the leader of their term sends.
bool from_leader(const Message& message) {
  return std::holds_alternative<AppendEntries>(message.body) ||
         std::holds_alternative<Heartbeat>(message.body) ||
         std::holds_alternative<InstallSnapshot>(message.body) ||
         std::holds_alternative<TimeoutNow>(message.body);
}

// Moves the content of `from` to `to`. `from` gets the memory of `to` for reuse.
template <class T>
void swap_out(std::vector<T>& from, std::vector<T>& to) {
  to.clear();
  from.swap(to);
}

}  // namespace

void Core::tick() {
  checked(*this, [&] { state_->tick(); });
}

void Core::step(Message message) {
  State& state = *state_;
  if (message.to != state.self || message.from == state.self) return;
  // A corrupt log may lack entries that this replica has acknowledged. Its vote could then elect a
  // leader without them (docs/design/0007-log-repair.md).
  if (state.corrupt) return;
  checked(*this, [&] {
    if (state.counts(message)) state.dispatch(message);
  });
}

// The recovery number takes precedence over the term. A recovery from a lost quorum replaces the
// voters without the consent of a majority, so old and new quorums need not overlap, and their
// terms say nothing about which leader is current.
bool Core::State::counts(const Message& message) {
  if (message.recovery < hard_state.recovery) {
    // Notify the sender of the recovery. Otherwise it would keep campaigning, and could form a
    // quorum with other replicas that are unaware of it. Any message will do; this one matches no
    // request, because sessions start at 1.
    if (recovery_known) {
      send(message.from, HeartbeatReply{.term = hard_state.term, .session = 0});
    }
    return false;
  }
  // The sender has the recovery in its log, or heard of it from a replica that has.
  recovery_known = true;
  if (message.recovery > hard_state.recovery) {
    // This replica's role, leader and requests are from before the recovery.
    become_follower(hard_state.term, std::nullopt);
    HardState next = hard_state;
    next.recovery = message.recovery;
    save_hard_state(next);
  }
  return true;
}

void Core::State::dispatch(Message& message) {
  // on_vote_request() compares terms itself, because a PreVote must not change this replica's term.
  if (const auto* request = std::get_if<RequestVote>(&message.body)) {
    on_vote_request(message.from, *request);
    return;
  }
  const Term term = term_of(message);
  // A voter does not adopt the term of a PreVote, so its grant may carry an older term than this
  // replica's. It must not be discarded as stale; on_vote_reply() checks the candidacy instead.
  if (is_granted_pre_vote(message)) {
    dispatch_current(message);
    return;
  }
  if (term < hard_state.term) {
    reply_to_stale_leader(message);
    return;
  }
  if (from_leader(message)) {
    // Election Safety: this replica is the only leader of this term, so it follows no other.
    if (term == hard_state.term && leading() != nullptr) return;
    become_follower(term, message.from);
    election_elapsed = 0;
  } else if (term > hard_state.term) {
    become_follower(term, std::nullopt);
  }
  dispatch_current(message);
}

bool Core::State::is_granted_pre_vote(const Message& message) {
  const auto* const reply = std::get_if<RequestVoteReply>(&message.body);
  return reply != nullptr && reply->kind == Campaign::kPreVote && reply->granted;
}

void Core::State::dispatch_current(Message& message) {
  const ReplicaId from = message.from;
  if (const auto* vote = std::get_if<RequestVoteReply>(&message.body)) {
    on_vote_reply(from, *vote);
  } else if (auto* append = std::get_if<AppendEntries>(&message.body)) {
    on_append(from, *append);
  } else if (const auto* reply = std::get_if<AppendEntriesReply>(&message.body)) {
    on_append_reply(from, *reply);
  } else if (const auto* heartbeat = std::get_if<Heartbeat>(&message.body)) {
    on_heartbeat(from, *heartbeat);
  } else if (const auto* heartbeat_reply = std::get_if<HeartbeatReply>(&message.body)) {
    on_heartbeat_reply(from, *heartbeat_reply);
  } else if (const auto* install = std::get_if<InstallSnapshot>(&message.body)) {
    on_snapshot(from, *install);
  } else if (std::holds_alternative<TimeoutNow>(message.body)) {
    on_timeout_now();
  } else if (const auto* request = std::get_if<ReadIndexRequest>(&message.body)) {
    on_read_index_request(from, *request);
  } else if (const auto* read = std::get_if<ReadIndexReply>(&message.body)) {
    on_read_index_reply(from, *read);
  }
}

Result<LogId> Core::propose(Entry entry) {
  // A configuration that bypassed change_membership() would take effect on the followers but not on
  // the leader, and they would disagree about the quorum.
  CHECK(entry.header.kind != EntryKind::kMembership);
  const Observation before = observe(*this);
  auto id = state_->propose(std::move(entry));
  check_invariants(before, *this);
  return id;
}

Result<LogId> Core::change_membership(std::span<const MemberChange> changes, LeaveJoint leave) {
  return checked(*this, [&] { return state_->change_membership(changes, leave); });
}

Result<LogId> Core::leave_joint_membership() {
  return checked(*this, [&] { return state_->leave_joint_membership(); });
}

void Core::on_persisted(const WriteToken& token) {
  checked(*this, [&] {
    state_->writes.complete(token);
    // If the log was truncated since the token was issued, the flushed entries may have been
    // replaced by others at the same indexes. The log then ignores the token.
    state_->log.on_durable(token.truncation, token.last);
    state_->on_own_vote_durable();
    // The leader counts toward the quorum only with its durable entries. It replicates while it
    // flushes, so its own flush may be the one that completes the majority.
    state_->maybe_commit();
  });
}

void Core::supply(const Fetch& fetch, std::vector<Entry> entries) {
  Leader* const leader = state_->leading();
  // Reading the entries may have taken longer than the leadership lasted.
  if (leader == nullptr) return;
  checked(*this, [&] { leader->supply(state_->context(), fetch, std::move(entries)); });
}

void Core::on_fetch_failed(const Fetch& fetch) {
  Leader* const leader = state_->leading();
  if (leader != nullptr) checked(*this, [&] { leader->on_fetch_failed(state_->context(), fetch); });
}

void Core::on_snapshot_sent(const SendSnapshot& request, std::optional<LogId> sent) {
  Leader* const leader = state_->leading();
  if (leader != nullptr) checked(*this, [&] { leader->on_snapshot_sent(request, sent); });
}

void Core::on_compacted(LogId base) {
  // on_append() accepts everything below the base without comparing it, which is correct only for
  // committed entries.
  CHECK(base.index <= state_->commit);
  checked(*this, [&] {
    state_->log.compact(base);
    state_->configs.compact_before(base.index);
  });
}

void Core::campaign(Campaign kind) {
  checked(*this, [&] { state_->campaign(kind); });
}

void Core::suspend_campaigning() {
  checked(*this, [&] { state_->suspend_campaigning(); });
}

void Core::resume_campaigning() { state_->campaigning_suspended = false; }

void Core::set_priority_delay(Ticks ticks) {
  CHECK(ticks <= kTicksMax);
  const Ticks before = std::exchange(state_->options.priority_delay_ticks, ticks);
  // A buggified timeout does not include the delay.
  state_->election_timeout =
      std::max(state_->election_timeout + ticks, state_->options.election_ticks + before) - before;
}

Result<void> Core::transfer_leadership(ReplicaId to) {
  return checked(*this, [&] { return state_->transfer_leadership(to); });
}

void Core::forget_leader() {
  checked(*this, [&] {
    auto* const follower = std::get_if<Follower>(&state_->role);
    if (follower == nullptr || !follower->leader) return;
    follower->leader.reset();
    state_->fail_reads();
    state_->record_role_change();
  });
}

void Core::on_unreachable(ReplicaId peer) {
  Leader* const leader = state_->leading();
  if (leader != nullptr) checked(*this, [&] { leader->on_unreachable(peer); });
}

Result<std::uint64_t> Core::read_index() {
  return checked(*this, [&] { return state_->read_index(); });
}

void Core::on_corrupt(Index from) {
  CHECK(from <= state_->log.last().index.next());
  checked(*this, [&] {
    if (state_->corrupt) return;
    state_->corrupt = true;
    state_->become_follower(state_->hard_state.term, std::nullopt);
  });
}

bool Core::has_output() const {
  const State& state = *state_;
  const bool sends_due = state.leading() != nullptr && state.leading()->sends_due();
  return state.writes.has_op() || !state.send_now.empty() || !state.send_snapshot.empty() ||
         !state.read_states.empty() || state.role_change || state.commit_advanced ||
         state.divergence || sends_due;
}

Output Core::take_output() {
  Output output;
  take_output(output);
  return output;
}

void Core::take_output(Output& output) {
  State& state = *state_;
  output.fetch.clear();
  state.campaigned = false;
  // Rounds and sends are planned here rather than at each input, so that all reads and proposals
  // since the last output share their messages. Both steps add to what is taken below.
  state.begin_read_index_round();
  Leader* const leader = state.leading();
  if (leader != nullptr && leader->sends_due()) leader->plan_sends(state.context(), output.fetch);
  output.persist = state.writes.take(state.log.last(), state.log.truncation());
  state.log.submit();
  swap_out(state.send_snapshot, output.send_snapshot);
  swap_out(state.send_now, output.send_now);
  swap_out(state.read_states, output.reads);
  output.role_change = std::exchange(state.role_change, std::nullopt);
  output.divergence = std::exchange(state.divergence, std::nullopt);
  output.commit = state.commit;
  state.commit_advanced = false;
}

void Core::reuse(PersistOp spent) { state_->writes.reuse(std::move(spent)); }

Core Core::clone() const { return Core(std::make_unique<State>(*state_)); }

ReplicaId Core::self() const { return state_->self; }
Role Core::role() const { return state_->role_name(); }
Term Core::term() const { return state_->hard_state.term; }
std::optional<ReplicaId> Core::vote() const { return state_->hard_state.vote; }
std::optional<ReplicaId> Core::leader() const { return state_->known_leader(); }
std::optional<Index> Core::leadership_start() const {
  const Leader* const leader = std::as_const(*state_).leading();
  return leader == nullptr ? std::nullopt : std::optional<Index>(leader->start());
}
LogId Core::base() const { return state_->log.base(); }
LogId Core::last() const { return state_->log.last(); }
Index Core::commit() const { return state_->commit; }
Index Core::durable() const { return state_->log.durable(); }
std::optional<Term> Core::term_at(Index index) const { return state_->log.term_at(index); }
std::uint64_t Core::recovery() const { return state_->hard_state.recovery; }
bool Core::missed_recovery() const { return state_->missed_recovery(); }
bool Core::knows_recovery() const { return state_->recovery_known; }
const Membership& Core::membership() const { return state_->membership(); }
const Membership& Core::membership_at(Index index) const {
  return state_->configs.at(index).membership;
}
bool Core::alone() const {
  const Membership& members = membership();
  return !members.joint() && members.learners.empty() && members.voters.size() == 1 &&
         members.voters.front() == self();
}

bool Core::corrupt() const { return state_->corrupt; }
bool Core::has_capacity(std::size_t payload_bytes) const {
  const Leader* const leader = std::as_const(*state_).leading();
  return leader == nullptr || leader->has_capacity(state_->options, payload_bytes);
}

bool Core::transferring() const {
  const Leader* const leader = std::as_const(*state_).leading();
  return leader != nullptr && leader->transferring();
}

std::vector<PeerStatus> Core::peers() const {
  std::vector<PeerStatus> peers;
  const Leader* const leader = std::as_const(*state_).leading();
  if (leader == nullptr) return peers;
  for (const auto& [replica, progress] : leader->followers()) {
    peers.push_back({.replica = replica,
                     .match = progress.match(),
                     .next = progress.next(),
                     .state = progress.state(),
                     .recently_active = progress.is_responsive()});
  }
  return peers;
}

CoreLoad Core::load() const {
  CoreLoad load{.uncommitted_bytes = 0, .reads = state_->reads.size()};
  if (const Leader* const leader = std::as_const(*state_).leading()) {
    load.uncommitted_bytes = leader->uncommitted_bytes();
    for (const auto& [replica, progress] : leader->followers()) {
      load.inflight_bytes += progress.inflights().bytes();
    }
  }
  return load;
}

}  // namespace lignum::raft
