#include "cli/agent/agent.h"

#include <fmt/format.h>
#include <sys/resource.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <expected>
#include <future>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "cli/agent/agent_monitor.h"
#include "cli/agent/agent_rules.h"
#include "cli/agent/delivery.h"
#include "cli/agent/follow_options.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/followed_file_set.h"
#include "cli/agent/journal_follower.h"
#include "cli/agent/sent_record_recovery.h"
#include "cli/append/append_options.h"
#include "cli/append/destination_stream.h"
#include "cli/config/global_flags.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "net/client/client.h"
#include "net/ingest/rule_runner.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/sleep.h"
#include "storage/io/thread_name.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

constexpr const char* kErasedLinesWarning =
    "if the last lines that this agent had sent were erased, it now sends them again; repeat the "
    "erasure in that case";

// Reads the files and the journal, appends their records, and persists its positions.
//
// The agent never blocks for long, so it notices rotations even during an outage, when it stops
// reading but keeps the files open. The state is stored before the first record of a file is sent,
// and every second after that. Stored positions cover only acknowledged records. After a crash, the
// agent reads the log to find out which later records arrived.
//
// A restore, or a recovery from a lost quorum, can remove acknowledged records. The shard then
// refuses the producer's next batch, or a periodic check finds the anchor missing. The agent
// reconnects and rewinds the files to the last records that the log still has.
//
// An agent on its own exits at an error that waiting does not resolve, such as a missing stream. A
// supervised agent shares its process with others, so it keeps its files open and retries.
class Agent {
 public:
  // `state` was loaded from `file`. `share` is null unless the agent is supervised. All arguments
  // but `state` outlive the object.
  Agent(Session& session, const FollowOptions& options, const StateFile& file,
        const FollowState& state, const AgentShare* share);
  Agent(const Agent&) = delete;
  Agent& operator=(const Agent&) = delete;
  // Closes the client.
  ~Agent();

  // Runs until SIGTERM or Ctrl-C, or with --once to the ends of the files.
  [[nodiscard]] Outcome run();

 private:
  using Clock = std::chrono::steady_clock;

  [[nodiscard]] bool stops() const { return session_.interrupted.load(); }
  // True if the agent is one of several in this process: for a namespace, or for a named input.
  [[nodiscard]] bool is_supervised() const { return share_ != nullptr || !options_.name.empty(); }
  // Fails only if waiting for a node does not help.
  [[nodiscard]] Result<void> try_to_open_log();
  // True if the agent is supervised, and tries again after this error.
  [[nodiscard]] bool retries_after(const Error& error) const;
  // Reports the error, and delays the next attempt to open the log.
  void back_off(const Error& error);
  // Reconnects after a failed append, if the agent retries after its error.
  [[nodiscard]] Result<void> retry_failed_append();
  // True if a namespace's agent has nothing left to send, or gives up on its deleted files.
  [[nodiscard]] bool is_obsolete(Clock::time_point now);
  // Finds or creates the stream, and skips what an earlier run has appended.
  [[nodiscard]] Result<void> open_log();
  // The hash in a position covers the lines before it, including what a rule has masked or dropped.
  [[nodiscard]] Result<void> encrypt_positions();
  [[nodiscard]] Result<void> skip_sent_records();
  // Recovers the positions from the log when the state of the earlier run is lost.
  [[nodiscard]] Result<void> find_lost_positions();
  // Checks the anchors, and rewinds the files and the journal if the log has lost one.
  [[nodiscard]] Result<void> check_anchors();
  [[nodiscard]] Result<void> resend_lost(Client& client, const StreamDescription& stream,
                                         const Anchor& lost);
  // Reads again from the positions in `state`.
  void rewind(const FollowState& state);
  // True if the log may have lost acknowledged records. Never blocks, except after a failed append.
  [[nodiscard]] bool suspects_loss(Clock::time_point now);
  // Replaces the client and returns to the acknowledged positions, like a restart that keeps all
  // files open.
  [[nodiscard]] Result<void> reconnect();
  // Connects a separate client, on which a failed append does not fail later ones.
  [[nodiscard]] Result<std::unique_ptr<Client>> connect_reader() const;
  // Scans for new files.
  void look();
  // Sleeps until the next scan, or until unsent records are retried.
  void idle() const;
  // Takes the next step of recovering from an outage, if any. Returns true if records can be sent.
  Result<bool> recover(Clock::time_point now);
  // Reads one chunk from each file and from the journal. Returns false if there was nothing to do.
  [[nodiscard]] bool read(Clock::time_point now);
  [[nodiscard]] bool read_files(Clock::time_point now);
  void close_quiet_files(Clock::time_point now);
  // Sends the pending records. Returns false if the client's buffer is full.
  [[nodiscard]] bool send();
  [[nodiscard]] Outcome finish();
  [[nodiscard]] FollowState snapshot();
  void store();
  void store_if_due(Clock::time_point now);
  // Reports the start and the end of an outage.
  void monitor_outage(Clock::time_point now);
  // Updates the monitor once a second, and reports files that keep waiting for their pods.
  void report(Clock::time_point now);
  // Returns a function that prints and counts a problem of a file.
  [[nodiscard]] FileSet::Notify problem_printer();
  // Prints a message. A supervised agent prefixes it with its stream.
  void tell(std::string_view text);
  void tell_waiting(std::string_view reason);
  void tell_resumed();

  Session& session_;
  // Its requests use client_.
  AgentRules rules_;
  // The inputs refer to rules_.
  const FollowOptions options_;
  const StateFile& state_file_;
  const AgentShare* const share_;
  // The session's client, or own_client_ after reconnect().
  Client* client_;
  std::unique_ptr<Client> own_client_;
  // The id of the cluster when the log was opened.
  std::string cluster_;
  // The anchors that predate the current client's first record, oldest first.
  std::vector<Anchor> anchors_;
  // The periodic check; it uses client_.
  std::future<bool> probe_;
  Clock::time_point probe_at_;
  std::vector<ShardOffset> unconfirmed_;
  // True until lost positions have been recovered from the log.
  bool positions_lost_;
  std::string position_key_;
  FileSet files_;
  std::optional<JournalFollower> journal_;
  Delivery delivery_;
  // Read, but not sent yet.
  std::deque<FollowedRecord> records_;
  std::string buffer_;
  bool log_is_open_ = false;
  // An append has failed, and a new client would not help.
  bool failed_ = false;
  // A scan has run since the last read.
  bool looked_ = false;
  // Files were added or closed since the state was stored.
  bool files_changed_ = false;
  std::uint64_t stored_advances_ = 0;
  Clock::time_point stored_at_;
  bool store_failed_ = false;

  // Why records cannot be appended; empty if they can.
  std::string waiting_;
  Clock::time_point reported_at_;
  // The number of consecutive reports with files whose pod is unknown.
  std::uint64_t waiting_reports_ = 0;
  std::uint64_t last_acknowledged_ = 0;
  // The last acknowledgement, or the last time at which none was expected.
  Clock::time_point quiet_since_;

  // The remaining members apply only to a supervised agent.

  // The time of the next attempt to open the log, and the delay that preceded it.
  Clock::time_point open_at_;
  std::chrono::seconds open_delay_{0};
  // Set while the stream is missing or refuses this user.
  std::optional<Clock::time_point> refused_since_;
  // The last time at which the agent had a path to read.
  Clock::time_point matched_at_;
};

constexpr std::chrono::milliseconds kScanEvery{100};
// The retry interval while the client's buffer is full.
constexpr std::chrono::milliseconds kRetryEvery{10};
constexpr std::chrono::milliseconds kStoreEvery{1000};
// Shorter interruptions, such as a change of leader, are not reported.
constexpr std::chrono::milliseconds kOutageNoticeDelay{2000};
// How long the last records may take after SIGTERM. Those that take longer are read again.
constexpr std::chrono::milliseconds kShutdownTimeout{5000};
// How often the agent checks that the log still has its last record.
constexpr std::chrono::milliseconds kProbeEvery{5000};
// The longest delay between the attempts of a supervised agent whose stream is refused.
constexpr std::chrono::seconds kOpenDelayMax{30};
// How long such an agent keeps deleted files open after its last path is gone.
constexpr std::chrono::hours kAbandonAfter{1};
constexpr std::size_t kAgentReadBytes = std::size_t{256} << 10;

std::int64_t wall_ns() {
  return std::chrono::duration_cast<std::chrono::nanoseconds>(
             std::chrono::system_clock::now().time_since_epoch())
      .count();
}

FileSet::PositionOf position_in(const Delivery::Positions& positions) {
  return [&positions](std::uint32_t number) -> std::optional<std::uint64_t> {
    const auto found = positions.find(number);
    return found == positions.end() ? std::nullopt : std::optional(found->second);
  };
}

// Returns true if the client reaches a cluster other than `cluster`, or if the log has lost the
// anchor. Errors count as false. It normally costs two small requests.
bool has_changed(Client& client, const std::string& name, const std::string& cluster,
                 const std::optional<Anchor>& anchor) {
  const auto stat = client.stat();
  if (!stat) return false;
  if (stat->cluster_id != cluster) return true;
  if (!anchor) return false;
  const auto stream = client.describe_stream(name);
  if (!stream || anchor->location.shard >= stream->shards.size()) return false;
  const StreamDescription::Shard& shard = stream->shards[anchor->location.shard];
  // The responding node may be lagging, so a short shard proves nothing yet.
  if (shard.unavailable || shard.next > Offset(anchor->location.offset)) return false;
  return check_anchor({.client = client, .names = {}}, *stream, cluster, *anchor) ==
         AnchorStatus::kLost;
}

std::string unknown_pods_text(const std::vector<std::string>& paths) {
  return fmt::format(
      "{} is not read until the Kubernetes API lists its pod, which may be excluded{}",
      paths.front(), paths.size() > 1 ? fmt::format("; {} more files wait", paths.size() - 1) : "");
}

OwnRecords own_records(Client& client, const FollowState& state) {
  OwnRecords own{.client = client, .names = {}};
  for (const TrackedFile& tracked : state.files) own.names.push_back(tracked.name);
  for (const TrackedJournal& tracked : state.journals) own.names.push_back(tracked.name);
  return own;
}

// True if the stream is missing, the user may not use it, or a limit prevents its creation.
bool is_stream_refusal(const Error& error) {
  return error.code() == Errc::kNotFound || error.code() == Errc::kPermissionDenied ||
         error.code() == Errc::kInvalidArgument;
}

ClientOptions agent_client_options(const GlobalOptions& global) {
  ClientOptions options = global.access.client();
  options.connect_timeout = global.timeout;
  options.request_timeout = global.timeout;
  return options;
}

FollowOptions with_rules(FollowOptions options, ingest::RuleRunner* rules) {
  options.input.rules = rules;
  options.input.from_agent = true;
  if (options.journal) options.journal->input.rules = rules;
  return options;
}

Agent::Agent(Session& session, const FollowOptions& options, const StateFile& file,
             const FollowState& state, const AgentShare* share)
    : session_(session),
      rules_({.stream = options.stream,
              .fetch = [this] { return fetch_ingest_rules(*client_, options_.stream); },
              .prepare = [this] { return encrypt_positions(); },
              .tell = [this](std::string_view text) { tell(text); }}),
      options_(with_rules(options, rules_.runner())),
      state_file_(file),
      share_(share),
      client_(&session.client),
      unconfirmed_(state.unconfirmed),
      positions_lost_(!state.corruption.empty()),
      position_key_(state.position_key),
      files_({.patterns = options.patterns,
              .excluded = options.excluded,
              .from_end = options.from_end,
              .once = options.once,
              .input = options_.input,
              .rule = options.rule,
              .open_max = share != nullptr ? share->open_max : raise_descriptor_limit(options),
              .list_files = share != nullptr ? share->list_files : nullptr,
              .describe = options.describe},
             state, wall_ns(), problem_printer()),
      buffer_(kAgentReadBytes, '\0'),
      quiet_since_(Clock::now()) {
  if (state.anchor) anchors_.push_back(*state.anchor);
  if (positions_lost_) {
    session.terminal.status(state.corruption + "; recovering the positions from the log");
  }
  if (!options_.journal) return;
  journal_.emplace(
      *options_.journal,
      JournalFollower::Start{.tracked_files = state.journals, .from_end = options.from_end},
      problem_printer());
}

// Closing the client stops callbacks that would access this object.
Agent::~Agent() {
  if (probe_.valid()) probe_.wait();
  rules_.wait();
  client_->close();
  options_.monitor->remove({options_.name, options_.stream});
}

Outcome Agent::run() {
  Clock::time_point look_at;
  while (!stops()) {
    const auto now = Clock::now();
    report(now);
    if (now >= look_at) {
      look();
      // A scan of thousands of files is slow, so scans are limited to 10% of the time.
      const auto done = Clock::now();
      look_at = done + std::max<Clock::duration>(kScanEvery, 9 * (done - now));
    }
    if (std::exchange(files_changed_, false)) store();
    if (is_obsolete(now)) {
      if (log_is_open_) break;
      files_.tell_lost();
      return ExitCode::kOk;
    }
    TRY_ASSIGN(can_send, recover(now));
    if (!can_send) continue;
    const bool busy = read(now);
    const bool at_ends =
        !busy && records_.empty() && !files_.is_short_of_descriptors() && !files_.is_undecided();
    if (failed_ || (options_.once && (at_ends || !rules_.status()))) break;
    monitor_outage(now);
    store_if_due(now);
    if (!busy) idle();
  }
  return finish();
}

Result<bool> Agent::recover(Clock::time_point now) {
  if (!log_is_open_) {
    TRY(try_to_open_log());
    // Files may be truncated during the outage.
    if (!log_is_open_) static_cast<void>(read_files(now));
    return false;
  }
  if (suspects_loss(now)) {
    TRY(reconnect());
    return false;
  }
  rules_.poll(now);
  if (failed_) TRY(retry_failed_append());
  return log_is_open_;
}

void Agent::idle() const { interruptible_sleep(records_.empty() ? kScanEvery : kRetryEvery); }

void Agent::look() {
  files_changed_ = files_.look(wall_ns()) || files_changed_;
  if (journal_) files_changed_ = journal_->look(wall_ns()) || files_changed_;
  looked_ = true;
}

bool Agent::read(Clock::time_point now) {
  // NOLINTNEXTLINE(bugprone-unchecked-optional-access): send() keeps the journal.
  const bool in_journal = journal_ && send() && rules_.status() && journal_->read(records_);
  return read_files(now) || in_journal;
}

Result<void> Agent::try_to_open_log() {
  if (Clock::now() < open_at_) {
    interruptible_sleep(kScanEvery);
    return {};
  }
  auto opened = open_log();
  log_is_open_ = opened.has_value();
  if (opened) return {};
  const Error& error = opened.error();
  if (retries_after(error)) {
    back_off(error);
    return {};
  }
  const bool passing = error.may_retry() || error.outcome_unknown();
  if (options_.once || !passing) return opened;
  tell_waiting(error.message());
  return {};
}

bool Agent::retries_after(const Error& error) const {
  // Invalid credentials affect all streams.
  return is_supervised() && !options_.once && error.code() != Errc::kUnauthenticated;
}

void Agent::back_off(const Error& error) {
  constexpr std::chrono::seconds kShortest{1};
  const auto now = Clock::now();
  open_delay_ =
      error.may_retry() ? kShortest : std::clamp(2 * open_delay_, kShortest, kOpenDelayMax);
  open_at_ = now + open_delay_;
  if (is_stream_refusal(error) && !refused_since_) {
    refused_since_ = now;
    // A refusal is reported even if it follows an outage.
    waiting_.clear();
  }
  tell_waiting(error.message());
}

Result<void> Agent::retry_failed_append() {
  const std::optional<Error> failure = delivery_.state().failure;
  if (!failure || !retries_after(*failure)) return {};
  back_off(*failure);
  failed_ = false;
  files_changed_ = true;
  return reconnect();
}

bool Agent::is_obsolete(Clock::time_point now) {
  if (share_ == nullptr || journal_) return false;
  if (files_.has_matches()) {
    matched_at_ = now;
    return false;
  }
  if (refused_since_ && now - std::max(*refused_since_, matched_at_) >= kAbandonAfter) {
    tell("its files are gone and the stream still refuses them; their unsent lines are lost");
    return true;
  }
  const Delivery::State state = delivery_.state();
  return !files_.has_open_files() && !files_.is_short_of_descriptors() && records_.empty() &&
         state.in_flight_count == 0 && !state.failure;
}

Result<void> Agent::open_log() {
  const AppendOptions append{.stream = options_.stream, .create = options_.create};
  Session session{.client = *client_,
                  .terminal = session_.terminal,
                  .global = session_.global,
                  .interrupted = session_.interrupted};
  TRY(open_stream(session, append, {.stream = options_.stream}));
  if (is_supervised() && (refused_since_ || !unconfirmed_.empty())) {
    // Without this permission, the lookup below would be skipped and records repeated later.
    TRY_ASSIGN(client, connect_reader());
    TRY(check_writable(*client, options_.stream));
  }
  // No line is read before this has succeeded.
  TRY(rules_.load(Clock::now()));
  TRY_ASSIGN(stat, client_->stat());
  cluster_ = std::move(stat.cluster_id);
  if (!anchors_.empty()) TRY(check_anchors());
  if (!unconfirmed_.empty()) TRY(skip_sent_records());
  if (positions_lost_) TRY(find_lost_positions());
  TRY_ASSIGN(stream, client_->describe_stream(options_.stream));
  probe_at_ = Clock::now() + kProbeEvery;
  unconfirmed_.clear();
  for (const StreamDescription::Shard& shard : stream.shards) {
    if (shard.unavailable) return std::unexpected(*shard.unavailable);
    unconfirmed_.push_back({.shard = shard.number.value(), .offset = shard.next.value()});
  }
  // The stream may grow before the client has chosen its shard.
  unconfirmed_.push_back({.shard = static_cast<std::uint32_t>(stream.shards.size()), .offset = 0});
  files_.tell_lost();
  refused_since_.reset();
  tell_resumed();
  files_changed_ = true;
  return {};
}

Result<void> Agent::encrypt_positions() {
  if (!position_key_.empty()) return {};
  TRY_ASSIGN(key, state_file_.create_position_key());
  position_key_ = std::move(key);
  files_.set_position_key(position_key_);
  return {};
}

Result<std::unique_ptr<Client>> Agent::connect_reader() const {
  return Client::connect(agent_client_options(session_.global));
}

bool Agent::suspects_loss(Clock::time_point now) {
  if (const std::optional<Error> failure = delivery_.state().failure) {
    const Errc code = failure->code();
    // After a restore the stream may be missing, and a batch in flight ends with an unknown
    // outcome.
    const bool suspect =
        code == Errc::kOutOfSequence || code == Errc::kUnknownProducer ||
        (!options_.once && has_changed(*client_, options_.stream, cluster_, snapshot().anchor));
    failed_ = !suspect;
    return suspect;
  }
  if (probe_.valid()) {
    return probe_.wait_for(std::chrono::seconds(0)) == std::future_status::ready && probe_.get();
  }
  if (options_.once || now < probe_at_) return false;
  probe_at_ = now + kProbeEvery;
  probe_ = std::async(std::launch::async, [&client = *client_, stream = options_.stream,
                                           cluster = cluster_, anchor = snapshot().anchor] {
    set_thread_name("probe");
    return has_changed(client, stream, cluster, anchor);
  });
  return false;
}

Result<void> Agent::reconnect() {
  TRY_ASSIGN(client, connect_appender(session_.global, options_));
  if (probe_.valid()) static_cast<void>(probe_.get());
  rules_.wait();
  client_->close();
  own_client_ = std::move(client);
  client_ = own_client_.get();
  const FollowState state = snapshot();
  // Any log accepts the first batch of a new producer, so the older anchor may be lost even if the
  // newer one is present.
  if (state.anchor) anchors_.push_back(*state.anchor);
  unconfirmed_ = state.unconfirmed;
  delivery_.restart();
  rewind(state);
  log_is_open_ = false;
  return {};
}

void Agent::rewind(const FollowState& state) {
  records_.clear();
  std::unordered_map<std::string, FilePosition> positions;
  for (const TrackedFile& tracked : state.files)
    positions[tracked.name] = {.position = tracked.position, .ends = tracked.ends};
  files_.rewind(positions);
  if (!options_.journal) return;
  journal_.emplace(*options_.journal, JournalFollower::Start{.tracked_files = state.journals},
                   problem_printer());
  files_changed_ = journal_->look(wall_ns()) || files_changed_;
}

Result<void> Agent::check_anchors() {
  TRY_ASSIGN(client, connect_reader());
  TRY_ASSIGN(stream, client->describe_stream(options_.stream));
  for (const Anchor& anchor : std::vector(anchors_)) {
    TRY_ASSIGN(fate, check_anchor({.client = *client, .names = {}}, stream, cluster_, anchor));
    if (fate == AnchorStatus::kLost) return resend_lost(*client, stream, anchor);
    if (fate == AnchorStatus::kPresent) continue;
    session_.terminal.status(fmt::format(
        "stream '{}' was created again or renamed, and gets only new lines; to send all lines, "
        "stop the agent and remove the file with its positions",
        options_.stream));
    anchors_.clear();
    return {};
  }
  anchors_.erase(anchors_.begin(), anchors_.end() - 1);
  anchors_.front().cluster = cluster_;
  return {};
}

Result<void> Agent::resend_lost(Client& client, const StreamDescription& stream,
                                const Anchor& lost) {
  FollowState state = snapshot();
  std::set<std::string> names;
  for (const TrackedFile& tracked : state.files) {
    if (tracked.position > tracked.start) names.insert(tracked.name);
  }
  for (const TrackedJournal& tracked : state.journals) {
    if (tracked.position > tracked.start) names.insert(tracked.name);
  }
  auto found = find_survivors(own_records(client, state), stream, lost, std::move(names));
  const bool denied = !found && found.error().code() == Errc::kPermissionDenied;
  if (!denied) TRY(found);
  const SurvivingRecords kept = std::move(found).value_or(SurvivingRecords());
  std::uint64_t bytes = 0;
  std::uint64_t entries = 0;
  for (TrackedFile& tracked : state.files) {
    const std::uint64_t at =
        kept.resume_at(tracked.name, {.start = tracked.start,
                                      .position = tracked.position,
                                      .active_ns = std::max(tracked.found_ns, tracked.written_ns)});
    bytes += std::exchange(tracked.position, at) - at;
    tracked.ends = {};
  }
  for (TrackedJournal& tracked : state.journals) {
    const std::uint64_t at = kept.resume_at(
        tracked.name, {.start = tracked.start,
                       .position = tracked.position,
                       .active_ns = journal_ ? journal_->written_ns(tracked.name) : 0});
    entries += std::exchange(tracked.position, at) - at;
  }
  rewind(state);
  files_.skip_sent(kept.sent);
  unconfirmed_.clear();
  anchors_.clear();
  if (kept.newest) anchors_.emplace_back(*kept.newest).cluster = cluster_;
  session_.terminal.status(fmt::format(
      "stream '{}' {} lost acknowledged records, for example in a restore. The agent rewinds by {} "
      "bytes of files{}; lines that were deleted, truncated or compressed meanwhile cannot be sent "
      "again{}",
      options_.stream, denied ? "may have" : "has", bytes,
      journal_ ? fmt::format(" and {} entries of the journal", entries) : "",
      denied ? ". This user may not search the stream, so the lines that it has kept are repeated"
             : ""));
  tell(kErasedLinesWarning);
  return {};
}

Result<void> Agent::skip_sent_records() {
  TRY_ASSIGN(client, connect_reader());
  auto found = find_sent_records(own_records(*client, snapshot()), options_.stream, unconfirmed_);
  if (!found && found.error().code() == Errc::kPermissionDenied) {
    tell(fmt::format("the last records before the interruption may be repeated: {}",
                     found.error().message()));
    return {};
  }
  TRY_ASSIGN(sent, std::move(found));
  if (journal_) journal_->skip_sent(sent.positions);
  files_.skip_sent(sent.positions);
  if (sent.some_erased) tell(kErasedLinesWarning);
  return {};
}

Result<void> Agent::find_lost_positions() {
  LostAgent agent{.stream = options_.stream,
                  .has_journal = journal_.has_value(),
                  .position_key = position_key_};
  for (TrackedFile& tracked : files_.tracked_files([](std::uint32_t) { return std::nullopt; })) {
    agent.paths.insert(std::move(tracked.path));
  }
  for (const Field& field : options_.input.fields) {
    if (field.name == "host") agent.host = field.value;
  }
  TRY_ASSIGN(client, connect_reader());
  auto found = find_last_positions(*client, agent);
  // The names of the files are lost too, so this search needs the permission to read.
  if (!found && found.error().code() == Errc::kPermissionDenied) found = LastPositions();
  TRY_ASSIGN(last, std::move(found));
  for (const TrackedFile& tracked : last.files) agent.paths.erase(tracked.path);
  files_.recall(std::move(last.files));
  files_.skip_sent(last.sent);
  if (journal_) journal_->recall(last.sent);
  positions_lost_ = false;
  tell(agent.paths.empty() ? "the positions were found in the log"
                           : fmt::format("{} of the files have no recent record in the log that "
                                         "this user may read, and are read from their beginning",
                                         agent.paths.size()));
  tell(kErasedLinesWarning);
  return {};
}

bool Agent::read_files(Clock::time_point now) {
  const bool looked = std::exchange(looked_, false);
  const auto take = [this] { return log_is_open_ && send() && rules_.status(); };
  // While the client's buffer is full, files are only checked for truncation.
  if (!take() && !looked) return false;
  const auto progress = files_.read(buffer_, now, records_, take);
  files_changed_ = files_changed_ || progress.added;
  return progress.busy;
}

bool Agent::send() {
  while (!records_.empty()) {
    const FollowedRecord& next = records_.front();
    const Delivery::Sent sent{.file = next.file,
                              .position = next.position,
                              .is_ahead = next.is_ahead,
                              .earlier = next.earlier};
    if (next.is_dropped) {
      delivery_.skip(sent);
      records_.pop_front();
      continue;
    }
    delivery_.start();
    const auto queued = client_->append(
        options_.stream, next.record,
        [this, sent](const Result<AppendAck>& outcome) { delivery_.finish(sent, outcome); });
    if (!queued && queued.error().code() == Errc::kOverloaded) {
      delivery_.withdraw();
      return false;
    }
    if (!queued) delivery_.finish(sent, std::unexpected(queued.error()));
    records_.pop_front();
  }
  return true;
}

Outcome Agent::finish() {
  // Otherwise reading may have stopped within a line.
  if (rules_.status()) {
    files_.end_records({.last_line = options_.once}, records_);
    if (journal_) journal_->end_records(records_);
  }
  const auto until = Clock::now() + kShutdownTimeout;
  bool done = !log_is_open_;
  while (!done && (options_.once || Clock::now() < until)) {
    // Without --once, the wait for the last records is limited.
    done = send() && client_->flush_for(kScanEvery);
  }
  const Delivery::State state = delivery_.state();
  if (log_is_open_ && records_.empty() && state.in_flight_count == 0 && !state.failure) {
    unconfirmed_.clear();
  }
  store();
  rules_.tell_counts();
  if (options_.once) TRY(rules_.status());
  if (state.failure) {
    return fail(state.failure->code(),
                fmt::format("{}; restart it to resume after the last record in the log",
                            state.failure->message()));
  }
  session_.terminal.status(
      fmt::format("{} appended to {}", with_count(state.acknowledged, "record"), options_.stream));
  const bool waits = !files_.waiting_paths().empty();
  if (waits) tell(unknown_pods_text(files_.waiting_paths()));
  return options_.once && (files_.has_unread() || waits) ? ExitCode::kLocal : ExitCode::kOk;
}

FollowState Agent::snapshot() {
  const Delivery::State state = delivery_.state();
  const Delivery::Positions positions = delivery_.positions();
  FollowState now{.files = files_.tracked_files(position_in(positions)),
                  .unconfirmed = unconfirmed_,
                  .last_scan_ns = wall_ns()};
  if (journal_) now.journals = journal_->tracked_files(position_in(positions));
  if (state.next && !unconfirmed_.empty()) now.unconfirmed = {*state.next};
  // Read after the positions, so that it covers every record that they count.
  if (const std::optional<AppendAck> last = delivery_.state().last) {
    now.anchor = {.cluster = cluster_,
                  .stream = last->stream.value(),
                  .location = {.shard = last->shard.value(), .offset = last->offset.value()},
                  .append_time = last->append_time};
  } else if (!anchors_.empty()) {
    now.anchor = anchors_.back();
  }
  return now;
}

void Agent::store() {
  if (positions_lost_) return;
  stored_advances_ = delivery_.state().advances;
  const FollowState stored = snapshot();
  stored_at_ = Clock::now();
  const auto done = state_file_.store(stored);
  if (!done && !store_failed_) {
    problem_printer()(
        fmt::format("cannot store the positions: {}; records may be repeated after a restart",
                    done.error().message()));
  }
  store_failed_ = !done;
}

void Agent::close_quiet_files(Clock::time_point now) {
  // Their last lines may have no newline.
  if (options_.once && files_.is_short_of_descriptors())
    files_.end_records({.last_line = true}, records_);
  const Delivery::Positions positions = delivery_.positions();
  for (const std::uint32_t number : files_.close_idle_files(now, position_in(positions))) {
    delivery_.forget(number);
  }
}

void Agent::store_if_due(Clock::time_point now) {
  const bool is_due = now - stored_at_ >= kStoreEvery;
  if (is_due || files_.is_short_of_descriptors()) close_quiet_files(now);
  if (is_due && (delivery_.state().advances != stored_advances_ || store_failed_)) store();
}

void Agent::monitor_outage(Clock::time_point now) {
  const Delivery::State state = delivery_.state();
  const bool advances = state.acknowledged != last_acknowledged_;
  if (advances) {
    open_delay_ = {};
    tell_resumed();
  }
  if (advances || state.in_flight_count == 0) {
    last_acknowledged_ = state.acknowledged;
    quiet_since_ = now;
    return;
  }
  if (!waiting_.empty() || now - quiet_since_ < kOutageNoticeDelay) return;
  if (const auto append_error = client_->append_error()) tell_waiting(append_error->message());
}

void Agent::tell(std::string_view text) {
  session_.terminal.status(is_supervised() ? fmt::format("{}: {}", options_.stream, text)
                                           : std::string(text));
}

void Agent::tell_waiting(std::string_view reason) {
  if (!std::exchange(waiting_, reason).empty()) return;
  options_.monitor->count_error();
  tell(fmt::format("follow is waiting and keeps the files open: {}", reason));
}

void Agent::tell_resumed() {
  if (!std::exchange(waiting_, "").empty()) tell("appending resumed");
}

void Agent::report(Clock::time_point now) {
  // The file of a new pod can appear a moment before its event.
  constexpr std::uint64_t kReportsBeforeNotice = 5;
  if (now - reported_at_ < kStoreEvery) return;
  reported_at_ = now;
  const Delivery::Positions positions = delivery_.positions();
  const std::vector<std::string>& paths = files_.waiting_paths();
  std::string problem = log_is_open_ || !waiting_.empty() ? waiting_ : "connecting";
  if (problem.empty() && !rules_.status()) problem = rules_.status().error().message();
  options_.monitor->report({options_.name, options_.stream},
                           {.problem = std::move(problem),
                            .records = delivery_.state().acknowledged,
                            .lag_bytes = files_.lag_bytes(position_in(positions)),
                            .waiting_files = paths.size()});
  waiting_reports_ = paths.empty() ? 0 : waiting_reports_ + 1;
  if (waiting_reports_ == kReportsBeforeNotice) tell(unknown_pods_text(paths));
}

FileSet::Notify Agent::problem_printer() {
  return [&terminal = session_.terminal, monitor = options_.monitor](const std::string& text) {
    monitor->count_error();
    terminal.status(text);
  };
}

Result<FollowState> load_agent_state(const StateFile& file, const FollowOptions& options) {
  TRY_ASSIGN(state, file.load());
  if (options.input.mask && state.position_key.empty()) {
    TRY_ASSIGN(key, file.create_position_key());
    state.position_key = std::move(key);
  }
  return state;
}

}  // namespace

// Without --once, an outage only delays the agent.
void configure_follow(const FollowOptions& follow, ClientOptions& options) {
  constexpr std::chrono::milliseconds kRequestTimeout{2000};
  options.compression = follow.compression;
  options.buffer_bytes_max = follow.buffer_bytes_max;
  options.stop_at_failure = true;
  options.stop_at_lost_session = true;
  // The state file names the one shard that may have unconfirmed records.
  options.keep_key_shards = true;
  if (follow.once) return;
  options.append_deadline = kForever;
  options.wait_while_halted = true;
  options.connect_later = true;
  options.request_timeout = std::min(options.request_timeout, kRequestTimeout);
}

Result<std::unique_ptr<Client>> connect_appender(const GlobalOptions& global,
                                                 const FollowOptions& follow) {
  ClientOptions options = agent_client_options(global);
  configure_follow(follow, options);
  return Client::connect(std::move(options));
}

Outcome run_follow(Session& session, const FollowOptions& options) {
  if (options.journal) TRY(check_journal(options));
  TRY_ASSIGN(path, state_path_of(options));
  TRY_ASSIGN(file, StateFile::open(std::move(path)));
  TRY_ASSIGN(state, load_agent_state(file, options));
  return Agent(session, options, file, state, nullptr).run();
}

Outcome run_supervised_agent(const GlobalOptions& global, const FollowOptions& options,
                             const AgentShare& share, const std::atomic<bool>& stop) {
  TRY_ASSIGN(file, StateFile::open(options.state_file));
  TRY_ASSIGN(state, load_agent_state(file, options));
  // The agent learns of a file after the supervisor, so its own scans say nothing about which files
  // are new.
  state.last_scan_ns = share.first_run_ns;
  TRY_ASSIGN(client, connect_appender(global, options));
  // A Terminal is not thread-safe.
  Terminal terminal(ColorChoice::kNever);
  if (global.quiet) terminal.set_quiet();
  Session session{.client = *client, .terminal = terminal, .global = global, .interrupted = stop};
  return Agent(session, options, file, state, &share).run();
}

Result<std::string> state_path_of(const FollowOptions& options) {
  if (!options.state_file.empty()) return options.state_file;
  return default_state_path(options.name.empty() ? options.stream : options.name);
}

std::size_t raise_descriptor_limit(const FollowOptions& options) {
  constexpr rlim_t kOthersMax = 64;
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return kOthersMax;
  const rlim_t before = std::exchange(limit.rlim_cur, limit.rlim_max);
  if (::setrlimit(RLIMIT_NOFILE, &limit) != 0) limit.rlim_cur = before;
  const rlim_t share = std::max<rlim_t>(limit.rlim_cur / options.input_count, 1);
  return share - std::min(kOthersMax, share / 2);
}

}  // namespace lignum::cli
