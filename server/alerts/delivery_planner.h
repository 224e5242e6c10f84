#pragma once

// Decides which notifications to send, and when to retry or repeat them.
//
// A receiver has one request in flight. A notification leaves the outbox of its rule only when its
// delivery has been committed, and the next one is not sent before. So a new leader repeats at most
// one notification for each rule and receiver, and never an older one after a newer one.

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/time.h"
#include "server/alerts/rule_state.h"
#include "server/base/env.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server::alerts {

// Alertmanager is told about firing alerts this often.
inline constexpr Duration kRepeatAlertsEvery = kMinute;

struct Delivery {
  std::shared_ptr<const schema::AlertReceiver> receiver;
  schema::AlertNotification notification;
  // The state whose outbox contains the notification; null if it is not from an outbox.
  std::shared_ptr<const schema::AlertRuleState> state = nullptr;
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

  // Returns the requests to start now. Each must lead to one call of on_result().
  [[nodiscard]] std::vector<Delivery> plan(const std::vector<Input>& inputs, const RuleSet& rules,
                                           const Now& now);
  void on_result(const DeliveryResult& result, MonotonicTime now);
  // By rule: the last error of a receiver that is being retried.
  [[nodiscard]] std::map<std::string, std::string, std::less<>> errors() const;

 private:
  // What is known about one rule and one receiver.
  struct Route {
    MonotonicTime retry_at{};
    Duration backoff{};
    MonotonicTime repeat_at{};
    std::string error;
    // The last call of plan() that needed the route.
    std::uint64_t round = 0;
  };
  struct Candidate {
    MonotonicTime due{};
    std::shared_ptr<const schema::AlertRuleState> state;
    // Null to repeat the firing alerts.
    const schema::AlertNotification* notification = nullptr;
  };
  // By receiver: the request that has been due longest.
  using Candidates = std::map<std::string, Candidate>;

  void add_candidates(const Input& input, const RuleSet& rules, Candidates& candidates);

  // By rule and receiver.
  std::map<std::pair<std::string, std::string>, Route> routes_;
  std::set<std::string> busy_;
  std::uint64_t round_ = 0;
};

}  // namespace lignum::server::alerts
