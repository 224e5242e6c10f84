#pragma once

// Evaluates all alert rules and metrics, on the metadata leader (docs/design/0041-alerts.md).
//
// Deterministic: the caller passes the time, and performs the scans and deliveries that step() asks
// for. All owners share the evaluator's thread, so it never compiles or runs a query. Scans
// (scan.h) do that, and the evaluator applies their results to the states of the rules.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/rule_window.h"
#include "server/alerts/sample_lines.h"
#include "server/alerts/scan.h"
#include "server/alerts/state_budget.h"
#include "server/alerts/state_log.h"
#include "server/base/env.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server::alerts {

// What the evaluator knows, for listings and metrics.
struct EvaluatorStatus {
  // Null while the states are not loaded.
  std::shared_ptr<const RuleStates> states;
  // Why they cannot be loaded or stored. Empty otherwise.
  std::string store_error;
  std::map<std::string, std::string, std::less<>> delivery_errors;
  // The time of the earliest evaluation that has not happened yet.
  WallTime next_evaluation = WallTime::max();
  // The owners who are so far above their write rate that they may not change rules.
  std::set<std::string> indebted_owners = {};

  // Returns what to show if the evaluator has not completed another step for this long.
  [[nodiscard]] EvaluatorStatus after(Duration age) const;
};

// Used by one thread. A node that stops leading destroys it.
class Evaluator {
 public:
  // Older evaluations are skipped. A counter is exact only if it skips none.
  static constexpr Duration kAlertCatchUpMax = kHour;
  static constexpr Duration kMetricCatchUpMax = 7 * kDay;

  // A step stops applying the evaluations of an owner once it has handled this many bytes of states
  // and series for them, which takes a few milliseconds. The others wait for the next step.
  static constexpr std::size_t kOwnerBytesPerStepMax = std::size_t{512} << 10;

  struct Deps {
    // Must outlive the evaluator.
    AlertStore& store;
    std::string cluster;
    // Returns an empty grant that is charged to the owner of a rule.
    CopyableFunction<net::Grant(const std::string& owner)> memory_of;
    StateBudget::Options budget = {};
    // Shared with the thread that notices if the evaluator stalls.
    std::shared_ptr<OutageAlert> outage = std::make_shared<OutageAlert>();
  };
  struct Inputs {
    Now now;
    std::vector<ScanResult> scans = {};
    std::vector<DeliveryResult> deliveries = {};
    std::vector<SampleRead> samples = {};
  };
  // Each delivery, and each scan whose interest has not expired, must lead to one result in a later
  // step.
  struct Outputs {
    std::vector<Scan> scans;
    std::vector<Delivery> deliveries;
    SampleCache::Work samples;
    // More work is ready, so the next step should follow at once.
    bool again = false;
  };

  explicit Evaluator(Deps deps);

  // Call it when results have arrived, and at least once a second. Blocks in the store.
  [[nodiscard]] Outputs step(Inputs inputs);
  [[nodiscard]] EvaluatorStatus status() const;
  // Removes `text` from all states (redactor.h), and commits a checkpoint. Discards all windows,
  // scans and sample lines, so that the records are read again. Fails with kUnavailable if the
  // store does.
  [[nodiscard]] Result<void> erase(const std::string& text, const Now& now);

 private:
  // What is kept in memory for a rule that is not paused.
  struct Runner {
    std::shared_ptr<const schema::AlertRule> rule;
    // The target of Scan::interest.
    std::shared_ptr<const void> interest = std::make_shared<char>();
    // Unknown until a scan has compiled the query.
    std::optional<RuleSchedule> schedule = std::nullopt;
    // For Scan::streams_hash.
    std::optional<std::size_t> streams_hash = std::nullopt;
    // Belongs to the scan while there is one.
    std::shared_ptr<RuleWindow> window = nullptr;
    bool scanning = false;
    // The evaluations of the last scan that have not been applied, and their memory.
    std::deque<EvaluationResult> ready = {};
    net::Grant ready_memory = {};
    // The value of results_ when they arrived.
    std::uint64_t arrival = 0;
    // The newest evaluation that was due when the last read was requested.
    std::int64_t due_at_scan = 0;
    // A power of two, which shrinks if scans take too long.
    std::int64_t scan_intervals = 16;
    // The error of the last scan, and when to try again.
    std::optional<Error> error = std::nullopt;
    MonotonicTime retry_at{};
    // The scans that have failed for lack of memory since an evaluation last succeeded.
    int overloaded_scans = 0;
    // Since when this evaluator has had due evaluations of the rule without a break.
    std::optional<MonotonicTime> busy_since = std::nullopt;
    // A metric that has missed records keeps failing until then, so that a scrape sees it.
    MonotonicTime failing_until{};
  };

  void take_scan(ScanResult result);
  void take_coverage(const ScanResult& result, Runner& runner);
  void take_delivery(const DeliveryResult& result);
  // Brings the states and the runners in line with the rules.
  void reconcile(const RuleSet& rules);
  void update_state(const schema::AlertRule& rule);
  void update_runner(const std::shared_ptr<const schema::AlertRule>& rule);
  // Applies the evaluations that are ready, as far as the share of each owner in a step allows.
  void apply_ready();
  // Drops the notifications that have expired, or for which their owner has no room.
  void trim_outboxes(const RuleSet& rules);
  // True if the writes for the owner of `rule` are ahead of its rate by more than `debt_max`.
  [[nodiscard]] bool is_throttled(const schema::AlertRule& rule, Duration debt_max = {}) const;
  // Applies or drops the first one. Returns the bytes that it has handled.
  std::size_t apply_next(Runner& runner);
  void apply(Runner& runner, const EvaluationResult& result);
  // Records in `entry` why the evaluation is not reliable, or if `doubt` is empty, that it is.
  void note_outcome(Runner& runner, const std::string& doubt, schema::AlertLogEntry& entry) const;
  // Reports a rule that falls behind although none of its scans fails.
  void check_progress(Runner& runner);
  void run(Runner& runner, Outputs& outputs);
  void start_scan(Runner& runner, Outputs& outputs) const;
  // The first evaluation that the rule has not had.
  [[nodiscard]] std::int64_t expected_evaluation(const Runner& runner) const;
  // The same, after skipping those that are too old.
  [[nodiscard]] std::int64_t next_evaluation(const Runner& runner) const;
  // Records an error. It is reported once it has lasted for `grace`.
  void record_failure(const schema::AlertRule& rule, const Error& error, Duration grace);
  [[nodiscard]] Report report_of(const schema::AlertRuleState& state, Duration grace) const;
  // Tracks whether the store works, and reports to all receivers if it does not.
  [[nodiscard]] std::vector<Delivery> note_store(const Result<void>& outcome, const RuleSet& rules);

  const Deps deps_;
  StateLog log_;
  DeliveryPlanner planner_;
  Now now_;
  // The rules of the last reconcile(). Null after a load.
  std::shared_ptr<const RuleSet> reconciled_;
  std::map<std::string, Runner, std::less<>> runners_;
  // Counts the results of scans.
  std::uint64_t results_ = 0;
  WallTime next_evaluation_ = WallTime::max();
};

}  // namespace lignum::server::alerts
