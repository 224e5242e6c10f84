#pragma once

// Performs the scans of the evaluator (docs/design/0041-alerts.md).
//
// A scan is all the work for a rule whose cost its owner controls: it compiles the query, matches
// the stream patterns, reads the records of some intervals (rule_plan.h), and computes the
// evaluations that they complete. It runs on a thread of the owner, and within the owner's limits.
// The compiled query is freed when the scan ends.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"
#include "server/alerts/rule_window.h"
#include "storage/format/decoded_record.h"

namespace lignum::server::alerts {

// The most intervals that one scan reads.
inline constexpr std::int64_t kScanIntervalsMax = 256;

struct Scan {
  // The permissions and quotas of its owner apply.
  std::shared_ptr<const schema::AlertRule> rule;
  // Expires when the rule is deleted, is paused or gets another query or owner, and when the
  // evaluator is destroyed. The scan then stops, and needs no result.
  std::weak_ptr<const void> interest;
  // Null if the scan should only report the schedule; the members below are then unused. Nothing
  // else may use the window until the scan has its result.
  std::shared_ptr<RuleWindow> window = nullptr;
  // The state of the rule before the evaluation `first`.
  std::shared_ptr<const schema::AlertRuleState> state = nullptr;
  // The window is extended by the records that were appended in [from, until), which may be empty.
  WallTime from{};
  WallTime until{};
  // The evaluations from this one up to the end of the window are wanted.
  std::int64_t first = 0;
  // If true, an evaluation that lacks memory has that error as its result, instead of failing the
  // scan. One that can never fit would otherwise hold up all later ones.
  bool is_last_try = false;
  // The latest ScanResult::streams_hash of the rule, if there is one.
  std::optional<std::size_t> streams_hash = std::nullopt;
  // When the scan was requested.
  WallTime now{};
};

// An evaluation, reduced to what changes the state of the rule.
struct EvaluationResult {
  std::int64_t evaluation = 0;
  // The active series of an alert, or the increments of a metric, within the limits of
  // rule_state.h. An error is final: the evaluation is not tried again.
  Result<Samples> series;
  // The number of records that were too late.
  std::uint64_t late = 0;
  // As in Evaluation.
  std::string doubt = {};
  bool lacks_records = false;
};

// A scan may do only a part of its work, or none, without an error. The next one continues it.
struct ScanResult {
  Scan scan;
  // Set if the query was compiled.
  std::optional<RuleSchedule> schedule = std::nullopt;
  // Set if the streams of the rule were resolved, even if their read has failed.
  std::optional<std::size_t> streams_hash = std::nullopt;
  // Likewise. If `revoked` differs from that of the state, the window must not be used again.
  std::optional<schema::AlertCoverage> coverage = std::nullopt;
  // Consecutive, beginning with Scan::first.
  std::deque<EvaluationResult> evaluations = {};
  // Covers `evaluations`.
  net::Grant memory = {};
  // Set only if there are no evaluations.
  std::optional<Error> error = std::nullopt;
};

// One read of the records that were appended in [from, until), for rules of one owner. They must be
// complete: no record may get an append time within that range afterwards.
struct SharedRead {
  WallTime from{};
  WallTime until{};
  // The result of streams_of(), which is the same for all the rules.
  std::vector<std::string> streams;
  std::vector<RuleScanner::Rule> rules;
};

// A read of the records that were appended in [from, until), newest first.
struct BackwardRead {
  WallTime from{};
  WallTime until{};
  std::vector<std::string> streams;
  // As TailOptions::query and TailOptions::filter_stages, so other records may be returned too.
  std::string filter;
  std::string filter_stages;
};

// Returns the streams of all sources, sorted and without duplicates.
[[nodiscard]] std::vector<std::string> streams_of(const std::vector<RulePlan::Source>& sources);

// The cluster, as the owner of some rules may use it. Used by one thread.
class OwnerAccess {
 public:
  virtual ~OwnerAccess() = default;
  // Returns an empty grant in the owner's account.
  [[nodiscard]] virtual net::Grant memory() = 0;
  // The bytes of the pool that no account holds now.
  [[nodiscard]] virtual std::size_t free_memory() = 0;
  // Blocks while the owner is above its CPU quota. Fails if all work should end, or once
  // `wanted` fails.
  [[nodiscard]] virtual Result<void> pace(const Check& wanted) = 0;
  // Returns the sorted names of the streams that the owner may read.
  [[nodiscard]] virtual Result<std::vector<std::string>> readable_streams() = 0;
  // These four describe the cluster as the last successful readable_streams() saw it. Permissions
  // are encoded as in AlertCoverage, names are sorted, and `stream` must exist.
  [[nodiscard]] virtual std::string permissions() = 0;
  [[nodiscard]] virtual Result<std::vector<std::string>> streams_allowed_by(
      const std::string& permissions) = 0;
  [[nodiscard]] virtual bool may_read(const std::string& stream) = 0;
  [[nodiscard]] virtual StreamId id_of(const std::string& stream) = 0;
  // Returns one result for each rule. Blocks, and fails like pace().
  [[nodiscard]] virtual Result<std::vector<Buckets>> read(SharedRead shared,
                                                          const Check& wanted) = 0;
  // Calls `visit`, under a MatchGuard, until it returns false. Blocks, and fails like pace().
  [[nodiscard]] virtual Result<void> read_backward(
      const BackwardRead& wanted, FunctionRef<Result<bool>(const ReadRecord&)> visit) = 0;
};

// Returns lists of scans that may share reads, because they have the same owner, the same time
// range, the same names and patterns of streams, and the same Scan::streams_hash. It compiles and
// matches nothing.
[[nodiscard]] std::vector<std::vector<Scan>> group_scans(std::vector<Scan> scans);

// Performs one list of group_scans(), and passes the results to `post` as they become available.
void perform_scans(std::vector<Scan> scans, OwnerAccess& owner,
                   const CopyableFunction<void(std::vector<ScanResult>)>& post);

}  // namespace lignum::server::alerts
