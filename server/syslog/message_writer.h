#pragma once

// Passes the queued syslog messages through the ingest rules, appends them to their streams, and
// creates those streams.

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "net/client/asio_client.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/rule_runner.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "server/access/caller.h"
#include "server/process/access_log.h"
#include "server/process/logging.h"
#include "server/service/dispatch.h"
#include "server/service/internal_client.h"
#include "server/syslog/counters.h"
#include "server/syslog/message_decoder.h"
#include "server/syslog/message_queue.h"

namespace lignum::server::syslog {

// A thread that takes messages from the queue, and retries them until they are stored. It has its
// own idempotent producer without a deadline, so an outage neither duplicates nor reorders them.
// Owned by SyslogService, which has one for each of MessageQueue::writers().
class MessageWriter {
 public:
  using Clock = std::chrono::steady_clock;

  // What the writers of a node have in common.
  struct Shared {
    std::atomic<std::size_t> created_streams = 0;
    // The earliest time of the next warning of each kind.
    std::atomic<Clock::time_point> next_stall_warning;
    std::atomic<Clock::time_point> next_redirect_warning;
    std::atomic<Clock::time_point> next_rejection_warning;
  };

  struct Deps {
    // These must outlive the writer.
    const ServiceContext& node;
    const InternalClients& clients;
    MessageQueue& queue;
    Counters& counters;
    AccessLog& access_log;
    Logging& logging;
    Shared& shared;
    // The number of this writer in `queue`.
    std::size_t number = 0;
    // The user whose permissions and quotas apply. Empty: the node itself.
    std::string user;
    // Receives the messages whose own stream is forbidden or cannot be created.
    std::string fallback_stream;
  };

  // Senders choose the values in a stream template, so a process creates at most this many streams.
  // As in a pool, a sender may cause no more creations than remain afterwards. Writers that
  // create the last streams at the same time can exceed the limit by one each.
  static constexpr std::size_t kCreatedStreamsMax = 1000;

  // Starts the thread.
  explicit MessageWriter(Deps deps);
  ~MessageWriter() { stop(Clock::now()); }
  MessageWriter(const MessageWriter&) = delete;
  MessageWriter& operator=(const MessageWriter&) = delete;

  // Closes the queue, and makes the writer append the rest regardless of the write quota.
  void begin_stop() EXCLUDES(mutex_);
  // Like begin_stop(), but waits until `deadline` for these appends. Messages that are not known to
  // be stored by then remain in Counters::queued. Idempotent.
  void stop(Clock::time_point deadline) EXCLUDES(mutex_);

 private:
  enum class State : std::uint8_t { kRunning, kStopping, kCancelled, kDone };
  using Messages = std::vector<Message*>;
  struct Destination {
    std::string stream;
    std::size_t shards = 0;
  };
  // Maps each stream that the messages name to its destination. The keys point into the messages.
  using Destinations = std::map<std::string_view, Destination>;

  void run() EXCLUDES(mutex_);
  // Returns when no message is left, or the writer is cancelled.
  void write(Messages messages) EXCLUDES(mutex_);
  // Makes one attempt, and removes the messages that need no other.
  [[nodiscard]] Result<void> append(Messages& messages) EXCLUDES(mutex_);
  // Returns the client, which is new if the last one has failed or its credentials are outdated.
  [[nodiscard]] Result<std::shared_ptr<net::AsioClient>> connect() EXCLUDES(mutex_);
  // Runs the ingest rules on the first messages, unless an earlier attempt has. Removes those that
  // are dropped or postponed, and returns the number that may be sent.
  [[nodiscard]] Result<std::size_t> apply_rules(Messages& messages,
                                                const Destinations& destinations);
  // Runs the selected rules on one message, and adds what remains of it to `kept`.
  void apply_rules_to(Message& message, ingest::RuleRunner& runner, Messages& kept);
  [[nodiscard]] Result<Destinations> destinations_of(const Messages& messages,
                                                     net::AsioClient& client);
  // Returns the stream that receives the message, which exists afterwards.
  [[nodiscard]] Result<Destination> destination_of(const Message& message, net::AsioClient& client);
  // Checks that the user may write to the stream.
  [[nodiscard]] Result<void> check_writable(const std::string& name) const;
  // Checks that a message from this address may create another stream now.
  [[nodiscard]] Result<void> check_creatable(const std::string& sender) const;
  // Creates the stream unless it exists. The audit log names the sender of `cause`.
  [[nodiscard]] Result<Destination> create(const std::string& name, const Message& cause,
                                           net::AsioClient& client);
  // Waits for `duration`, or until the writer has reached the state `until`. Returns the state.
  State pause(Clock::duration duration, State until) EXCLUDES(mutex_);
  // Logs a warning, unless `next` says that one of its kind was logged within a minute.
  void warn(std::atomic<Clock::time_point>& next, std::string_view text);
  void warn_stalled(const Error& why);

  const Deps deps_;
  const Caller caller_;
  Mutex mutex_;
  ConditionVariable changed_;
  State state_ GUARDED_BY(mutex_) = State::kRunning;
  std::shared_ptr<net::AsioClient> client_ GUARDED_BY(mutex_);

  // The members below belong to the thread.
  // The token with which client_ was created.
  std::string token_;
  // Splits the records that a rule has made too long. Their leading parts live until the round
  // ends.
  ingest::RecordSplitter splitter_;
  std::deque<Message> extra_parts_;
  // The queue gives all messages of a sender to the same writer.
  std::map<std::string, std::size_t> created_by_sender_;
  // After a creation was refused, no other is tried until this time.
  Clock::time_point creates_from_;
  std::thread thread_;
};

}  // namespace lignum::server::syslog
