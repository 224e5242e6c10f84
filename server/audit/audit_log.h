#pragma once

// A node's part of the audit log (docs/design/0042-audit-log.md): it builds the events of requests,
// and gets them into the outbox, a queue in the cluster metadata.
//
// An event takes one of four paths:
//
//   in the command   The service passes Call::audit to Router::on_meta(), and the event commits
//                    with the metadata command.
//   first            A change outside the metadata, such as a trim, waits until its event commits.
//   afterwards       Any other change that has succeeded commits its event before the reply.
//   best effort      Logins, queries, refusals and failures are sent once a second.
//
// Its holders are never refused for the audit log's sake, so that they can repair the cluster.

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/access/rate_limits.h"
#include "server/audit/audit_copier.h"
#include "server/group/node_resources.h"
#include "server/group/requests.h"
#include "server/group/router.h"
#include "server/service/call.h"

namespace lignum::server {

// The protocol in the events of syslog senders, which have no login.
inline constexpr std::string_view kSyslogProtocol = "syslog";

// What a caller does or attempts: "delete stream", the name of the stream, and the new values or
// the reason for a refusal. The last two may be empty, and any bytes.
struct AuditedChange {
  std::string_view action;
  std::string_view name{};
  std::string_view detail{};
};

// Names `caller` as the origin of a request that the node's internal client sends on its behalf.
// Does nothing for appends and reads.
void set_origin(const Router& router, const Caller& caller, wire::Request& request);

// Returns what the audit log and the access log record for a failed change of an alert, a metric,
// a receiver or a document. The error's own message can quote the query, which may be the search
// for a secret.
[[nodiscard]] std::string withheld_reason(Errc code);

// Owned by the ServiceContext, and must outlive all requests. Thread-safe; no method blocks.
// Callbacks run on any thread.
class AuditLog {
 public:
  // The limits for distinct best-effort events per minute: of callers without a valid key, and of
  // the others, whose queries are counted separately, as are the events of the node itself.
  static constexpr std::size_t kAnonymousEventsMax = 100;
  static constexpr std::size_t kUserEventsMax = 1000;
  // The limit for best-effort events that wait in memory, and also for changes whose event could
  // not be committed in time.
  static constexpr std::size_t kQueuedMax = 1000;
  // The quota of a user on this node, in bytes of encoded events per second, with a burst of 1 MiB.
  // Changes and best-effort events each have one, so that many queries never block a change.
  static constexpr std::uint64_t kQuotaRate = 1024;
  static constexpr Duration kQuotaBurst = 1024 * kSecond;
  static constexpr std::string_view kQuotaExceeded =
      "this user has exceeded its quota of audited changes on this node";

  struct Options {
    // If false, this node builds no events. It still copies those of other nodes.
    bool enabled = true;
    // Events are recorded even if the cluster has no users.
    bool without_users = false;
    // The retention of the audit stream; -1: no limit.
    std::int64_t retention_ms = -1;
    // True if the operator has not set that. It then applies only to a new stream.
    bool retention_is_default = false;
    // A random number.
    std::uint64_t seed = 0;
    // Escapes control characters, and redacts keys and the token.
    CopyableFunction<std::string(std::string_view)> sanitize;
    // Writes a warning to the node's log.
    CopyableFunction<void(const std::string&)> warn;
  };

  // `router` must outlive all calls.
  AuditLog(const Router& router, Options options);

  // Sets `call.audit` for a request that changes something. The caller must send the reply through
  // the result, which records the event if no service has taken it, or else the failure.
  [[nodiscard]] Respond track_change(Call& call, const AuditedChange& change, Respond respond);
  // Returns `respond`, extended to record the search in `call` if it succeeds.
  [[nodiscard]] Respond track_search(const Call& call, Respond respond);

  // Returns zero if the user's quota admits the change, or else the time after which it will.
  [[nodiscard]] Duration quota_delay(const AuditTicket& ticket);

  // True if `call` is a change outside the metadata whose event was not committed yet.
  [[nodiscard]] static bool must_record_first(const Call& call);
  // Commits the event of such an authorized call, and then passes it to `proceed`, or replies with
  // the error of commit_event(). A trim of the audit log that could delete its own event fails with
  // kOffsetOutOfRange.
  void record_first(Call call, Respond respond, CopyableFunction<void(Call, Respond)> proceed);

  // For front ends that make a change without a native request. begin() returns null if the audit
  // log is disabled. `origin` is used only if `caller` is an internal client.
  [[nodiscard]] std::shared_ptr<AuditTicket> begin(const Caller& caller, const wire::Origin& origin,
                                                   const AuditedChange& change) const;
  // For a service that knows the details only later. Call it before the event is used.
  void set_detail(AuditTicket& ticket, std::string_view detail) const;
  // Commits the event with the outcome "started". If the change needs the leader of `group` and
  // this node is not, fails like that group and records nothing. Fails with kUnavailable if the
  // event cannot be committed, unless the caller has the token, and with kOverloaded if the user
  // has exceeded its quota.
  void commit_event(std::shared_ptr<AuditTicket> ticket, std::optional<GroupId> group,
                    MonotonicTime deadline, Reply<Done> reply);

  // These record an event best effort. A query names the first of its `streams`.
  void note(std::string_view kind, const Caller& caller, const AuditedChange& what);
  void note_refusal(const Caller& caller, const AuditedChange& what);
  void note_failure(const AuditTicket& ticket, std::string_view reason);
  void note_query(const Caller& caller, std::string_view stream, std::size_t streams);
  void note_deletion(const AutomaticDeletion& deletion);

  // Serves an AuditRequest.
  void serve(const Call& call, Respond respond);
  // Called about once a second. Sends the waiting events, and lets the leader copy the outbox.
  void on_tick() EXCLUDES(mutex_);

  // The number of events in the outbox, up to a second ago.
  [[nodiscard]] std::uint64_t pending() const { return copier_.pending(); }
  // The number of events that this node has only counted since its start.
  [[nodiscard]] std::uint64_t dropped() const { return dropped_total_; }

 private:
  // A best-effort event of this minute, and how often it has occurred again.
  struct Repeated {
    schema::AuditEvent event;
    std::uint64_t count = 0;
  };

  // True if events are recorded, as far as this node knows.
  [[nodiscard]] bool is_active() const;
  [[nodiscard]] schema::AuditEvent event_of(const Caller& caller, const wire::Origin& origin,
                                            const AuditedChange& what) const;
  [[nodiscard]] std::string clean(std::string_view text, std::size_t bytes_max) const;
  // Returns the quota of an account in bytes per second; 0: no limit.
  [[nodiscard]] std::uint64_t quota_rate(const std::string& account) const;
  void charge(RateLimits::Flow flow, const std::string& account, const schema::AuditEvent& event)
      EXCLUDES(mutex_);
  void commit_and_proceed(Call call, Respond respond,
                          CopyableFunction<void(Call, Respond)> proceed);
  void finish_change(const AuditTicket& ticket, bool withholds_reason, ServiceReply reply,
                     Respond respond);
  // Has the leader commit one event. If that fails, an event that is never refused is queued, and
  // `reply` gets no error.
  void commit(schema::AuditEvent event, Duration limit, Reply<Done> reply) EXCLUDES(mutex_);
  void add_events(MetaGroup& meta, const schema::AuditEvents& batch, MonotonicTime deadline,
                  Respond respond);
  // Applies the limits to a best-effort event, and queues it. Unauthenticated callers share a
  // smaller limit.
  enum class Sender : std::uint8_t { kUnauthenticated, kAuthenticated };
  [[nodiscard]] Sender sender_of(const Caller& caller) const;
  void admit(const schema::AuditEvent& event, Sender sender) EXCLUDES(mutex_);
  void enqueue(schema::AuditEvent event) REQUIRES(mutex_);
  // Queues the repetitions of the last minute, if it has ended.
  void end_minute(MonotonicTime now) REQUIRES(mutex_);
  // Sends the oldest batch, unless one is in flight.
  void send_next_batch() EXCLUDES(mutex_);

  const Router& router_;
  const Options options_;
  AuditCopier copier_;
  RateLimits quotas_{kQuotaBurst};
  std::atomic<std::uint64_t> dropped_total_ = 0;
  Mutex mutex_;
  Random ids_ GUARDED_BY(mutex_);
  // Best-effort events that are in no batch yet.
  std::deque<schema::AuditEvent> queued_ GUARDED_BY(mutex_);
  // Batches that are sent until they commit: the events of changes, and at most one best-effort
  // batch.
  std::deque<schema::AuditEvents> unsent_ GUARDED_BY(mutex_);
  bool sending_ GUARDED_BY(mutex_) = false;
  // For the next batch: see schema::AuditEvents.
  std::uint64_t dropped_ GUARDED_BY(mutex_) = 0;
  std::uint64_t skipped_ GUARDED_BY(mutex_) = 0;
  std::int64_t minute_ GUARDED_BY(mutex_) = -1;
  // By the serialized event without its time and ports.
  std::map<std::string, Repeated> seen_ GUARDED_BY(mutex_);
  // How many of them count against each limit.
  struct Used {
    std::size_t total = 0;
    std::map<std::string, std::size_t> by_user;
  };
  std::map<std::string_view, Used> used_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
