#pragma once

// Decides which notifications to send, and when to retry or repeat them.
//
// A receiver has one request in flight. A notification leaves the outbox of its rule only when its
// delivery has been committed, and the next one is not sent before. So a new leader repeats at most
// one notification for each rule and receiver, and never an older one after a newer one.
//
// The owners of rules share the time of a receiver equally, by start-time fair queuing (Goyal, Vin
// and Cheng, SIGCOMM 1996). The rules of one owner take turns.
//
// A delivery may step aside when its turn has come. Its owner and its rule get no further turn
// until it has ended, and the caller sends it between the requests of the others.

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/sample_lines.h"
#include "server/base/env.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server::alerts {

// Alertmanager is told about firing alerts this often.
inline constexpr Duration kRepeatAlertsEvery = kMinute;
// And a webhook this often, which is the default of Alertmanager's repeat_interval.
inline constexpr Duration kRepeatWebhooksEvery = 4 * kHour;

inline constexpr const char* kEvaluatorStalled =
    "no rule is evaluated, because the evaluator has stalled; check the log of the metadata leader";

struct Delivery {
  std::shared_ptr<const schema::AlertReceiver> receiver;
  schema::AlertNotification notification;
  // The state whose outbox contains the notification; null if it is not from an outbox.
  std::shared_ptr<const schema::AlertRuleState> state = nullptr;
  SampleLines samples = {};
};

// Used by one thread.
class DeliveryPlanner {
 public:
  // A rule's state, and whether it is known to be current. If not, its outbox is held back, because
  // the deliveries could not be recorded.
  struct Input {
    std::shared_ptr<const schema::AlertRuleState> state;
    bool is_current = true;
  };

  // Returns the requests to start now. Each must lead to one final call of on_result().
  [[nodiscard]] std::vector<Delivery> plan(const std::vector<Input>& inputs, const RuleSet& rules,
                                           const Now& now);
  void on_result(const DeliveryResult& result, MonotonicTime now);
  // By rule: the last error of a receiver that is being retried, or that is too busy.
  [[nodiscard]] std::map<std::string, std::string, std::less<>> errors() const;
  // The caller performs the reads that plan() requests here.
  [[nodiscard]] SampleCache& samples() { return samples_; }

 private:
  // What is known about one rule and one receiver.
  struct Route {
    MonotonicTime retry_at{};
    Duration backoff{};
    // The last success. A new leader does not know it.
    std::optional<MonotonicTime> delivered_at = std::nullopt;
    MonotonicTime created_at{};
    // Since when a request has been due.
    std::optional<MonotonicTime> due_since = std::nullopt;
    // When the last retry became due. The receiver may not have got the sample lines of earlier
    // requests, and their records may have been erased since, so they are read again.
    MonotonicTime retried_at = MonotonicTime::min();
    std::string error = {};
    // The last call of plan() that needed the route.
    std::uint64_t round = 0;
  };
  // What is known about one receiver.
  struct Queue {
    bool is_busy = false;
    // The owner and the start of the last request.
    std::string owner;
    MonotonicTime started_at{};
    // Set while the receiver asks for fewer requests.
    MonotonicTime retry_at{};
    Duration backoff{};
    // By owner: how much more of the receiver's time it has used than the owner whose turn it was.
    std::map<std::string, Duration> leads;
    // By rule: the owner of each delivery that has stepped aside.
    std::map<std::string, std::string> aside;
  };
  struct Candidate {
    // The lead of the owner, and Route::due_since. The least is sent first.
    std::pair<Duration, MonotonicTime> rank;
    const Input* input = nullptr;
    // Null to repeat the firing alerts.
    const schema::AlertNotification* notification = nullptr;
  };
  // By receiver: the request whose turn it is.
  using Candidates = std::map<std::string, Candidate>;

  void add_candidates(const Input& input, const RuleSet& rules, const Now& now,
                      Candidates& candidates);
  void offer(Candidate candidate, const schema::AlertReceiver& receiver, const Now& now,
             Candidates& candidates);
  [[nodiscard]] static bool should_repeat(const Route& route, const Input& input,
                                          const schema::AlertReceiver& receiver, const Now& now);

  // By rule and receiver.
  std::map<std::pair<std::string, std::string>, Route> routes_;
  std::map<std::string, Queue> queues_;
  std::uint64_t round_ = 0;
  SampleCache samples_;
};

// Tells the receivers of all rules that none is evaluated, because the store fails or the evaluator
// has stalled. A stalled evaluator takes no results of requests, so this has a planner of its own.
// Thread-safe.
class OutageAlert {
 public:
  struct Step {
    // Why the store has failed, and how long that may last before it is reported.
    std::optional<Error> error = std::nullopt;
    Duration grace{};
    // If false, the next step has to load the states, and may take longer.
    bool is_loaded = false;
  };

  // Both return requests like DeliveryPlanner::plan(). The evaluator calls the first after each
  // step, and another thread calls the second about once a second while the node leads.
  [[nodiscard]] std::vector<Delivery> on_step(const Step& step, const RuleSet& rules,
                                              const Now& now) EXCLUDES(mutex_);
  [[nodiscard]] std::vector<Delivery> on_tick(const RuleSet& rules, const Now& now)
      EXCLUDES(mutex_);
  void on_result(const DeliveryResult& result, const Now& now) EXCLUDES(mutex_);
  // Empty if there is no outage.
  [[nodiscard]] std::string error() const EXCLUDES(mutex_);
  [[nodiscard]] std::map<std::string, std::string, std::less<>> delivery_errors() const
      EXCLUDES(mutex_);

 private:
  void note(const Error& error, Report report, const RuleSet& rules, WallTime now) REQUIRES(mutex_);
  [[nodiscard]] std::vector<Delivery> plan(const RuleSet& rules, const Now& now) REQUIRES(mutex_);

  mutable Mutex mutex_;
  // The state of a rule without a name. It is never stored.
  schema::AlertLogEntry entry_ GUARDED_BY(mutex_);
  // When the outage was last seen.
  WallTime noted_at_ GUARDED_BY(mutex_);
  DeliveryPlanner planner_ GUARDED_BY(mutex_);
  bool is_loaded_ GUARDED_BY(mutex_) = false;
  // How long the process has run since the last step.
  Duration waited_ GUARDED_BY(mutex_){};
  MonotonicTime ticked_at_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server::alerts
