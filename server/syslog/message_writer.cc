#include "server/syslog/message_writer.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "net/client/asio_client.h"
#include "net/client/client.h"
#include "net/client/producer/producer_batch.h"
#include "net/ingest/ingest_rules.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/rule_runner.h"
#include "net/proto/client.pb.h"
#include "net/routing/stream_route.h"
#include "net/wire/resource_budget.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/access_table.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/audit/audit_log.h"
#include "server/base/env.h"
#include "server/base/stream_validation.h"
#include "server/group/router.h"
#include "server/service/authorization.h"
#include "server/service/node_ingest_rules.h"  // IWYU pragma: keep
#include "server/service/quota.h"
#include "server/syslog/message_decoder.h"
#include "server/syslog/message_queue.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record_batch.h"
#include "storage/io/thread_name.h"

namespace lignum::server::syslog {

namespace {

constexpr std::chrono::days kNoDeadline{365};
constexpr std::chrono::milliseconds kRetryPause{500};
// A shorter outage, such as an election, is not worth a warning.
constexpr std::chrono::seconds kStallReportAfter{5};
// How long the rules may work for one sender in a round. Turns that count only bytes are not fair,
// because a crafted message can cost a thousand times more than another of its size.
constexpr std::chrono::milliseconds kRuleTimePerSender{200};

Caller caller_for(const std::string& user) {
  Caller caller = Caller::node();
  caller.address = "syslog";
  if (!user.empty()) caller.acts_for = user;
  return caller;
}

// True if the same request would fail again, whatever the state of the cluster.
bool is_rejection(const Error& error) {
  return error.code() == Errc::kInvalidArgument || error.code() == Errc::kTooLarge;
}

// Collects the outcomes of one attempt. A tag is the position of a message.
class AttemptOutcomes final : public AppendListener {
 public:
  enum class Outcome : std::uint8_t { kFailed, kStored, kRejected };
  struct Summary {
    std::vector<Outcome> outcomes;
    // The first reason for kFailed, and for kRejected.
    std::optional<Error> failure{};
    std::optional<Error> rejection{};
  };

  explicit AttemptOutcomes(std::size_t messages)
      : summary_{.outcomes = std::vector(messages, Outcome::kFailed)} {}

  void on_appended(std::span<const std::uint64_t> tags, const Result<AppendAck>& first) override {
    const MutexLock lock(mutex_);
    Outcome outcome = Outcome::kStored;
    if (!first) {
      const bool rejected = is_rejection(first.error());
      outcome = rejected ? Outcome::kRejected : Outcome::kFailed;
      std::optional<Error>& reason = rejected ? summary_.rejection : summary_.failure;
      if (!reason) reason = first.error();
    }
    for (const std::uint64_t tag : tags) summary_.outcomes.at(tag) = outcome;
  }

  [[nodiscard]] Summary take() {
    const MutexLock lock(mutex_);
    return std::move(summary_);
  }

 private:
  Mutex mutex_;
  Summary summary_ GUARDED_BY(mutex_);
};

std::string sender_address(const Message& message) {
  const std::vector<Field>& fields = message.record.fields;
  const auto sender = std::ranges::find(fields, "sender", &Field::name);
  return sender == fields.end() ? std::string() : sender->value;
}

// With a write quota, a round of all writers takes about a second of it, so that no sender waits
// long for its turn.
std::size_t round_bytes(const Router& router, const Caller& caller, std::size_t writers) {
  const auto users = router.metadata().users();
  const User* const user = acting_user(*users, caller);
  return user != nullptr && user->write_rate > 0
             ? std::max<std::size_t>(user->write_rate / writers, 1)
             : std::numeric_limits<std::size_t>::max();
}

}  // namespace

MessageWriter::MessageWriter(Deps deps)
    : deps_(std::move(deps)),
      caller_(caller_for(deps_.user)),
      splitter_(
          fmt::format("syslog-{:x}-{}", to_micros(deps_.node.router.now().wall), deps_.number)),
      thread_([this] { run(); }) {}

void MessageWriter::begin_stop() {
  {
    const MutexLock lock(mutex_);
    // The thread may have ended already, because the stop of another writer closed the queue.
    state_ = std::max(state_, State::kStopping);
    changed_.notify_all();
  }
  deps_.queue.close();
}

void MessageWriter::stop(Clock::time_point deadline) {
  if (!thread_.joinable()) return;
  begin_stop();
  pause(deadline - Clock::now(), State::kDone);
  std::shared_ptr<net::AsioClient> client;
  {
    const MutexLock lock(mutex_);
    state_ = State::kCancelled;
    changed_.notify_all();
    client = std::exchange(client_, nullptr);
  }
  if (client) client->cancel();
  thread_.join();
}

MessageWriter::State MessageWriter::pause(Clock::duration duration, State until) {
  const Clock::time_point deadline = Clock::now() + duration;
  const MutexLock lock(mutex_);
  while (state_ < until && Clock::now() < deadline) changed_.wait_until(mutex_, deadline);
  return state_;
}

void MessageWriter::run() {
  set_thread_name("syslog-writer");
  while (true) {
    std::vector<MessageQueue::Entry> entries = deps_.queue.take(
        round_bytes(deps_.node.router, caller_, deps_.queue.writers()), deps_.number);
    if (entries.empty()) break;
    Messages messages;
    std::uint64_t bytes = 0;
    std::map<net::Account, std::chrono::nanoseconds> rule_times;
    for (MessageQueue::Entry& entry : entries) {
      std::chrono::nanoseconds& rule_time = rule_times[entry.sender];
      for (Message& message : entry.chunk.messages) {
        messages.push_back(&message);
        message.rule_time = &rule_time;
        if (!std::exchange(message.is_postponed, false))
          bytes += ingest::quota_bytes(message.record);
      }
    }
    // A shutdown ends this wait, because the messages would be lost.
    pause(admit_bytes(deps_.node, caller_, RateLimits::Flow::kWrite, bytes, kNoDeadline),
          State::kStopping);
    write(std::move(messages));
    extra_parts_.clear();
    deps_.queue.put_back(std::move(entries));
  }
  const MutexLock lock(mutex_);
  state_ = State::kDone;
  changed_.notify_all();
}

void MessageWriter::write(Messages messages) {
  // The first failure is often harmless: a stream was deleted, or the first user was created.
  for (bool first = true; !messages.empty(); first = false) {
    const Result<void> appended = append(messages);
    if (appended) continue;
    if (pause(kRetryPause, State::kCancelled) == State::kCancelled) return;
    if (!first) warn_stalled(appended.error());
  }
}

Result<void> MessageWriter::append(Messages& messages) {
  // Checking this every time reveals a missing permission at once, not with the first odd message.
  TRY(check_writable(deps_.fallback_stream));
  TRY_ASSIGN(client, connect());
  TRY_ASSIGN(destinations, destinations_of(messages, *client));
  TRY_ASSIGN(ready, apply_rules(messages, destinations));
  AttemptOutcomes listener(messages.size());
  for (std::uint64_t tag = 0; tag < ready; ++tag) {
    const Record& record = messages[tag]->record;
    const std::vector<FieldView> fields = net::fields_of(record);
    const Destination& destination = destinations.at(messages[tag]->stream);
    BorrowedRecord borrowed = net::borrow(record, fields);
    // Behind a proxy, all senders have one address. The node's ID keeps the nodes apart even then.
    borrowed.shard = ShardNumber(static_cast<std::uint32_t>(
        (messages[tag]->sender_hash + deps_.node.info.node_id) % destination.shards));
    const Result<void> queued = client->append_view(destination.stream, borrowed, listener, tag);
    if (queued) continue;
    listener.on_appended(std::span(&tag, 1), std::unexpected(queued.error()));
    if (!is_rejection(queued.error())) break;
  }
  while (!client->flush_for(kStallReportAfter)) {
    warn_stalled(client->append_error().value_or(Error(Errc::kTimeout, "no reply yet")));
  }
  using Outcome = AttemptOutcomes::Outcome;
  const AttemptOutcomes::Summary summary = listener.take();
  Messages failed;
  for (std::size_t i = 0; i < messages.size(); ++i) {
    const Outcome outcome = summary.outcomes[i];
    if (outcome == Outcome::kFailed) {
      failed.push_back(messages[i]);
      continue;
    }
    // The queue does not account for what the rules have added.
    Message& message = *messages[i];
    if (message.has_own_rules) message.record = {};
    if (!message.is_last_part) continue;
    ++(outcome == Outcome::kStored ? deps_.counters.stored : deps_.counters.dropped_as_rejected);
    --deps_.counters.queued;
  }
  messages = std::move(failed);
  if (summary.rejection) {
    deps_.access_log.count_refused_write({}, "syslog: " + summary.rejection->message());
    warn(deps_.shared.next_rejection_warning,
         "a stream has rejected messages: " + summary.rejection->message());
  }
  if (summary.failure || summary.rejection) {
    // The client sends nothing after a failure, which keeps the messages in order.
    const MutexLock lock(mutex_);
    client_.reset();
  }
  if (summary.failure) return std::unexpected(*summary.failure);
  return {};
}

Result<std::size_t> MessageWriter::apply_rules(Messages& messages,
                                               const Destinations& destinations) {
  TRY_ASSIGN(rules, deps_.node.ingest_rules->current(deps_.node, kRetryPause));
  // The runner must see every fragment, because a rule may come or go within a message.
  bool needs_runner = !rules->all().empty();
  for (const Message* const message : messages) {
    // If the last rule is deleted within a round, no message may overtake a postponed one.
    needs_runner |= message->fragments != nullptr || *message->rule_time >= kRuleTimePerSender;
  }
  if (!needs_runner) return messages.size();
  ingest::RuleRunner runner(rules);
  Messages kept;
  kept.reserve(messages.size());
  auto next = messages.begin();
  // A rule can enlarge a message a hundredfold, so a round is sent in portions.
  for (std::size_t bytes = 0; next != messages.end() && bytes < kBatchBytesMax; ++next) {
    Message& message = **next;
    // The time only grows, so all later messages of the sender are postponed too, and stay in
    // order.
    message.is_postponed = !message.has_own_rules && *message.rule_time >= kRuleTimePerSender;
    if (message.is_postponed) continue;
    const Clock::time_point began = Clock::now();
    // A redirection must not bypass the masks of either stream. It may happen only in a later
    // attempt, in which no rule may run a second time.
    const std::string& destination = destinations.at(message.stream).stream;
    runner.select(message.stream, [&](const ingest::IngestRule& rule) {
      if (rule.applies_to(message.stream)) return !message.has_own_rules;
      return rule.applies_to(destination) && !message.has_fallback_rules;
    });
    message.has_own_rules = true;
    message.has_fallback_rules |= destination != message.stream;
    const std::size_t first = kept.size();
    apply_rules_to(message, runner, kept);
    *message.rule_time += Clock::now() - began;
    for (const Message* part : std::span(kept).subspan(first))
      bytes += ingest::quota_bytes(part->record);
  }
  deps_.node.ingest_rules->add_counts(runner);
  const std::size_t ready = kept.size();
  kept.insert(kept.end(), next, messages.end());
  messages = std::move(kept);
  return ready;
}

void MessageWriter::apply_rules_to(Message& message, ingest::RuleRunner& runner, Messages& kept) {
  static constexpr std::array<std::string_view, 4> kPartFields = {
      "partial_message", "partial_id", "partial_ordinal", "partial_last"};
  // Each part advances the state only once.
  const std::shared_ptr<ingest::FragmentState> fragments =
      std::exchange(message.fragments, nullptr);
  ingest::RuleRunner::Options options{.fragments = fragments.get(),
                                      .continues = !message.is_last_part};
  if (fragments) options.fixed_fields = kPartFields;
  const auto outcome = runner.apply(message.record, options);
  // The runner has no limit on its memory.
  CHECK(outcome.has_value());
  if (*outcome == ingest::RuleRunner::Outcome::kDropped) {
    message.record = {};
    if (message.is_last_part) --deps_.counters.queued;
    return;
  }
  if (ingest::RecordSplitter::check(message.record)) {
    std::vector<Record> parts = splitter_.cut(std::exchange(message.record, {}), {});
    for (Record& part : std::span(parts).first(parts.size() - 1)) {
      Message& extra = extra_parts_.emplace_back(message);
      extra.record = std::move(part);
      extra.is_last_part = false;
      kept.push_back(&extra);
    }
    message.record = std::move(parts.back());
  }
  kept.push_back(&message);
}

Result<std::shared_ptr<net::AsioClient>> MessageWriter::connect() {
  ClientOptions options = deps_.clients.options();
  // Destroyed after the lock is released.
  std::shared_ptr<net::AsioClient> outdated;
  const MutexLock lock(mutex_);
  if (state_ == State::kCancelled) return fail(Errc::kCancelled, "the node is stopping");
  if (client_ && options.token == token_) return client_;
  outdated = std::exchange(client_, nullptr);
  token_ = options.token;
  options.append_deadline = kNoDeadline;
  options.stop_at_failure = true;
  options.wait_while_halted = true;
  // Without a token the cluster has no users, and the client acts for no one.
  auto client =
      std::make_shared<net::AsioClient>(std::move(options), token_.empty() ? "" : caller_.acts_for);
  TRY(client->start());
  client_ = client;
  return client;
}

Result<void> MessageWriter::check_writable(const std::string& name) const {
  TRY(check_new_stream_name(name));
  const Result<void> allowed = check_requirement(deps_.node.router, deps_.node.access, caller_,
                                                 {.permission = Permission::kWrite, .name = name});
  if (allowed || allowed.error().code() != Errc::kUnauthenticated) return allowed;
  return fail(Errc::kUnauthenticated,
              fmt::format("the user '{0}' of syslog.user does not exist; create it with: logctl "
                          "users add {0} --write STREAM",
                          deps_.user));
}

Result<void> MessageWriter::check_creatable(const std::string& sender) const {
  const auto found = created_by_sender_.find(sender);
  const std::size_t own = found == created_by_sender_.end() ? 0 : found->second;
  const std::size_t created = deps_.shared.created_streams;
  if (created + own >= kCreatedStreamsMax) {
    return fail(Errc::kTooLarge,
                fmt::format("this node has created {} streams for syslog, {} of them for {}; "
                            "create the stream yourself, or simplify syslog.stream",
                            created, own, sender));
  }
  if (Clock::now() < creates_from_) {
    return fail(Errc::kTooLarge, "the creation of another stream was refused just before");
  }
  return {};
}

Result<MessageWriter::Destinations> MessageWriter::destinations_of(const Messages& messages,
                                                                   net::AsioClient& client) {
  Destinations destinations;
  for (const Message* const message : messages) {
    if (destinations.contains(message->stream)) continue;
    TRY_ASSIGN(destination, destination_of(*message, client));
    destinations.emplace(message->stream, std::move(destination));
  }
  return destinations;
}

Result<MessageWriter::Destination> MessageWriter::destination_of(const Message& message,
                                                                 net::AsioClient& client) {
  const std::string& name = message.stream;
  if (name != deps_.fallback_stream) {
    Result<void> usable = check_writable(name);
    if (usable && deps_.node.router.table()->find(name) == nullptr) {
      usable = check_creatable(sender_address(message));
    }
    Result<Destination> own =
        usable ? create(name, message, client) : std::unexpected(usable.error());
    if (own) return own;
    const Error& error = own.error();
    if (!is_rejection(error) && error.code() != Errc::kPermissionDenied) {
      return std::unexpected(error);
    }
    warn(deps_.shared.next_redirect_warning, fmt::format("the messages for {} go to {}: {}", name,
                                                         deps_.fallback_stream, error.message()));
  }
  return create(deps_.fallback_stream, message, client);
}

Result<MessageWriter::Destination> MessageWriter::create(const std::string& name,
                                                         const Message& cause,
                                                         net::AsioClient& client) {
  const auto table = deps_.node.router.table();
  if (const net::StreamRoute* const stream = table->find(name)) {
    return Destination{.stream = name, .shards = stream->shards.size()};
  }
  wire::Request request;
  request.set_acts_for(caller_.acts_for);
  request.mutable_origin()->set_protocol(std::string(kSyslogProtocol));
  request.mutable_origin()->set_address(sender_address(cause));
  request.mutable_create_stream()->set_name(name);
  request.mutable_create_stream()->set_for_logs(true);
  const auto reply = client.call(std::move(request));
  if (reply) {
    ++deps_.shared.created_streams;
    ++created_by_sender_[sender_address(cause)];
    deps_.access_log.note(caller_, {.action = "create stream", .name = name});
    const int shards = reply->create_stream().stream().shards_size();
    if (shards > 0) return Destination{.stream = name, .shards = static_cast<std::size_t>(shards)};
  }
  // The next attempt finds the stream in this node's metadata.
  if (reply || reply.error().code() == Errc::kAlreadyExists) {
    return fail(Errc::kUnavailable, fmt::format("the shards of '{}' are not known yet", name));
  }
  if (is_rejection(reply.error())) creates_from_ = Clock::now() + std::chrono::seconds(10);
  return std::unexpected(reply.error());
}

void MessageWriter::warn(std::atomic<Clock::time_point>& next, std::string_view text) {
  const Clock::time_point now = Clock::now();
  Clock::time_point due = next;
  if (now < due || !next.compare_exchange_strong(due, now + std::chrono::minutes(1))) return;
  deps_.logging.write(Severity::kWarn, fmt::format("syslog: {}", text));
}

void MessageWriter::warn_stalled(const Error& why) {
  warn(deps_.shared.next_stall_warning, "messages are waiting to be stored: " + why.message());
}

}  // namespace lignum::server::syslog
