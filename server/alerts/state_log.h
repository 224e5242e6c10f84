#pragma once

// The states of all rules, kept in the internal stream __alerts (docs/design/0041-alerts.md).
//
// Every append names the offset that it expects. If two nodes believe that they lead, one of them
// fails, and has to read what the other has written before it continues.

#include <cstddef>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "raft/base/error.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/alerts/state_budget.h"
#include "server/state/meta/rule_table.h"
#include "storage/format/feature_level.h"

namespace lignum::server::alerts {

// The record field that names the rule of an entry with events.
inline constexpr std::string_view kRuleField = "rule";

// The evaluator's access to the cluster. Methods may block.
class AlertStore {
 public:
  // The stream retains the offsets [start, next).
  struct Bounds {
    Offset start;
    Offset next;
  };
  struct Record {
    // The value of kRuleField, or empty.
    std::string rule;
    std::string value;
  };

  virtual ~AlertStore() = default;
  // Creates the stream if necessary. Afterwards, rules() is at least as new as the rules of the
  // node that wrote the records within the result.
  [[nodiscard]] virtual Result<Bounds> open() = 0;
  [[nodiscard]] virtual std::shared_ptr<const RuleSet> rules() = 0;
  [[nodiscard]] virtual FeatureLevel feature_level() = 0;
  // Visits the values of the records within `bounds`, in order.
  [[nodiscard]] virtual Result<void> read(Bounds bounds,
                                          FunctionRef<void(std::string_view)> visit) = 0;
  // Appends all records or none. Fails with kOffsetMismatch unless `expected` is the next offset.
  [[nodiscard]] virtual Result<void> append(Offset expected, std::vector<Record> records) = 0;
};

// Returns the offset of the newest complete checkpoint within `bounds`. The records below it are
// only history. The result is below `bounds.start` if retention has deleted a part of it.
[[nodiscard]] Result<Offset> find_checkpoint(AlertStore& store, AlertStore::Bounds bounds);

using RuleStates =
    std::map<std::string, std::shared_ptr<const schema::AlertRuleState>, std::less<>>;

// Changes are staged, and take effect with commit(). Used by one thread.
class StateLog {
 public:
  // `store` must outlive this object. `cluster` is the ID of the cluster.
  StateLog(AlertStore& store, std::string cluster, StateBudget::Options budget = {})
      : store_(store), cluster_(std::move(cluster)), budget_(std::move(budget)) {}

  // False at first, and after any error. Only load(), committed() and budget() may be called then.
  [[nodiscard]] bool is_loaded() const { return loaded_; }
  // Replays the stream, and appends a checkpoint, which proves that the result is current.
  [[nodiscard]] Result<void> load(MonotonicTime now);
  // True from load() until the next commit() if retention had deleted a part of the checkpoint.
  [[nodiscard]] bool has_lost_states() const { return has_lost_states_; }
  // The states of the last successful commit. Empty if another node is known to have written since.
  [[nodiscard]] const std::shared_ptr<const RuleStates>& committed() const { return committed_; }

  // Includes the staged changes.
  [[nodiscard]] const RuleStates& states() const { return states_; }
  // Covers states(), and the writes up to the last commit. Checkpoints are not charged.
  [[nodiscard]] const StateBudget& budget() const { return budget_; }
  // Returns an entry with a copy of the rule's state, or an empty one.
  [[nodiscard]] schema::AlertLogEntry edit(std::string_view rule) const;
  // Stages the state and the events of `entry`.
  void stage(schema::AlertLogEntry entry);
  // Like stage(), but stores only the time of the last evaluation. The rest of the change is lost
  // with a change of leader, so it must be limited to values and the text of an error.
  void stage_progress(schema::AlertLogEntry entry);
  // True if so much is staged that it should be committed first.
  [[nodiscard]] bool is_full() const;
  [[nodiscard]] Result<void> commit(MonotonicTime now);
  // Like commit(), and appends all states again, so that no earlier record is needed.
  [[nodiscard]] Result<void> checkpoint(MonotonicTime now);

 private:
  [[nodiscard]] Result<void> replay();
  void replace_state(schema::AlertLogEntry entry);
  void enqueue(schema::AlertLogEntry& entry);
  void enqueue_change(schema::AlertLogEntry& entry);
  [[nodiscard]] Result<void> enqueue_checkpoint(MonotonicTime now);
  [[nodiscard]] Result<void> append_changes(MonotonicTime now);
  [[nodiscard]] Result<void> append_queued();

  AlertStore& store_;
  const std::string cluster_;
  StateBudget budget_;
  // By owner: the bytes of the entries that the next commit charges.
  std::map<std::string, std::size_t> uncharged_;
  bool loaded_ = false;
  std::shared_ptr<const RuleStates> committed_ = std::make_shared<const RuleStates>();
  RuleStates states_;
  bool changed_ = false;
  bool has_lost_states_ = false;
  // The rules whose last change had no events. Each is written once, by the next commit.
  std::set<std::string> unwritten_;
  // The time of the last evaluation of each rule whose entry does not have it.
  std::map<std::string, WallTime> progress_;
  std::vector<AlertStore::Record> queue_;
  std::size_t queued_bytes_ = 0;
  Offset next_;
  Offset replay_from_;
  // A checkpoint is due at this time, or after this many more bytes.
  MonotonicTime checkpoint_at_;
  std::size_t bytes_to_checkpoint_ = 0;
};

}  // namespace lignum::server::alerts
