#include "server/alerts/scan.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/rule_window.h"
#include "server/alerts/stream_coverage.h"

namespace lignum::server::alerts {

namespace {

// A scan returns once it has this many evaluations, or this many bytes of their series.
constexpr std::size_t kEvaluationsPerScanMax = 60;
constexpr std::size_t kResultBytesMax = std::size_t{256} << 10;

Result<void> check_interest(const Scan& scan) {
  if (!scan.interest.expired()) return {};
  return fail(Errc::kCancelled, "the rule was changed or deleted");
}

// The evaluator's thread is shared by all owners, so it must not get more series than a state
// holds.
Result<Samples> series_of(Evaluation& evaluated, const RulePlan& plan, const CountTimes& times,
                          schema::AlertLogEntry& totals) {
  if (evaluated.error) return std::unexpected(*evaluated.error);
  if (plan.query().metric()) {
    return merge_overflow(std::move(evaluated.values), times, totals, evaluated.doubt);
  }
  TRY(check_series(evaluated.active));
  return std::move(evaluated.active);
}

template <typename Names>
std::string joined_names(const Names& names) {
  std::string text;
  for (const std::string& name : names) text.append(name).append(",");
  return text;
}

// Compiles rules until they fill a batch, reads and evaluates those, and frees them for the next.
// An owner can therefore have more rules than fit into its memory at once.
class ScanJob {
 public:
  ScanJob(OwnerAccess& owner, const CopyableFunction<void(std::vector<ScanResult>)>& post)
      : owner_(owner), post_(post) {}

  void run(std::vector<Scan> scans) {
    // A larger batch saves reads. But it is held for as long as its owner's work takes, and several
    // slow owners must still leave memory for the others.
    constexpr std::size_t kBatchesInFreeMemory = 8;
    for (Scan& scan : scans) {
      Result<void> added = add(scan);
      if (!added && added.error().code() == Errc::kOverloaded && !batch_.empty()) {
        finish_batch();
        added = add(scan);
      }
      if (!added) results_.push_back({.scan = std::move(scan), .error = added.error()});
      if (batch_bytes_ > 0 && batch_bytes_ >= owner_.free_memory() / kBatchesInFreeMemory) {
        finish_batch();
      }
    }
    finish_batch();
  }

 private:
  struct Member {
    ScanResult result;
    std::shared_ptr<const RulePlan> plan;
    // Covers `sources`.
    net::Grant memory = {};
    std::vector<RulePlan::Source> sources = {};
    std::optional<Omission> lost = std::nullopt;
  };

  // Adds the scan to the batch, or completes it if it needs no records.
  Result<void> add(const Scan& scan) {
    const Check check = [&] { return pace(scan); };
    TRY(check());
    TRY_ASSIGN(plan, RulePlan::compile(scan.rule->query(), owner_.memory()));
    Member member{.result = {.scan = scan, .schedule = plan->schedule()},
                  .plan = plan,
                  .memory = owner_.memory()};
    if (scan.from == scan.until) {
      complete(std::move(member));
      return {};
    }
    if (!readable_) {
      TRY_ASSIGN(names, owner_.readable_streams());
      readable_ = std::move(names);
    }
    TRY_ASSIGN(sources, plan->resolve(*readable_, member.memory, check));
    batch_bytes_ += plan->bytes() + member.memory.units();
    std::vector<std::string> streams = streams_of(sources);
    member.result.streams_hash = std::hash<std::string>()(joined_names(streams));
    TRY_ASSIGN(coverage, update_coverage(scan, *plan, streams, owner_, check));
    member.result.coverage = coverage;
    if (coverage.revoked() != scan.state->coverage().revoked()) {
      results_.push_back(std::move(member.result));
      return {};
    }
    member.lost = lost_streams(scan, *plan, coverage);
    std::vector<Member>& sharing = batch_[std::move(streams)];
    member.sources = std::move(sources);
    sharing.push_back(std::move(member));
    return {};
  }

  void finish_batch() {
    while (!batch_.empty()) {
      auto sharing = batch_.extract(batch_.begin());
      read(std::move(sharing.key()), sharing.mapped());
      for (Member& member : sharing.mapped()) complete(std::move(member));
      post_(std::exchange(results_, {}));
    }
    if (!results_.empty()) post_(std::exchange(results_, {}));
    batch_bytes_ = 0;
    // The reads may have taken long, and permissions may have changed.
    readable_.reset();
  }

  // Extends the windows of the members, or gives them an error.
  void read(std::vector<std::string> streams, std::vector<Member>& members) {
    const Scan& any = members.front().result.scan;
    SharedRead shared{
        .from = any.from, .until = any.until, .streams = std::move(streams), .rules = {}};
    for (Member& member : members) {
      shared.rules.push_back({.plan = member.plan, .sources = std::move(member.sources)});
    }
    const Check wanted = [&members]() -> Result<void> {
      for (const Member& member : members) TRY(check_interest(member.result.scan));
      return {};
    };
    Result<std::vector<Buckets>> buckets = owner_.read(std::move(shared), wanted);
    // The deleted rule may be the one that makes the read slow. The others have not failed, and the
    // evaluator requests their scans again.
    if (!buckets && !wanted()) return;
    for (std::size_t i = 0; i < members.size(); ++i) {
      ScanResult& result = members[i].result;
      const std::int64_t last = members[i].plan->due_at(result.scan.until);
      if (buckets) keep_latest((*buckets)[i].lost, std::move(members[i].lost));
      // A rule that is too far behind skips evaluations, and never trims for them.
      result.scan.window->trim_for(result.scan.first);
      const Result<void> extended = buckets
                                        ? result.scan.window->extend(last, std::move((*buckets)[i]))
                                        : std::unexpected(buckets.error());
      if (!extended) result.error = extended.error();
    }
  }

  void complete(Member member) {
    ScanResult& result = member.result;
    if (result.scan.window && !result.error) {
      const Result<void> evaluated = evaluate(*member.plan, result);
      // After some progress, the error is left to the next scan, if it occurs again.
      if (!evaluated && result.evaluations.empty()) result.error = evaluated.error();
    }
    results_.push_back(std::move(result));
  }

  Result<void> evaluate(const RulePlan& plan, ScanResult& result) {
    const Scan& scan = result.scan;
    RuleWindow& window = *scan.window;
    const Check check = [&] { return pace(scan); };
    net::Grant work = owner_.memory();
    result.memory = owner_.memory();
    schema::AlertLogEntry totals;
    *totals.mutable_state()->mutable_rule() = *scan.rule;
    if (plan.query().metric()) *totals.mutable_state()->mutable_series() = scan.state->series();
    for (std::int64_t next = scan.first; next <= window.end(); ++next) {
      Result<Evaluation> evaluated = window.evaluate(plan, next, work, check);
      if (!evaluated && evaluated.error().code() == Errc::kOverloaded && scan.is_last_try) {
        work = owner_.memory();
        evaluated = Evaluation{.error = Error(Errc::kTooLarge,
                                              "the evaluation does not fit into its owner's share "
                                              "of limits.memory; group by fewer fields")};
      }
      if (!evaluated) return std::unexpected(evaluated.error());
      Result<Samples> series =
          series_of(*evaluated, plan, {.evaluation = plan.time_of(next), .now = scan.now}, totals);
      std::size_t bytes = sizeof(EvaluationResult) + evaluated->doubt.size();
      if (series) {
        for (const auto& [labels, value] : *series) bytes += sample_bytes(labels);
      }
      TRY(result.memory.grow(bytes));
      result.evaluations.push_back({.evaluation = next,
                                    .series = std::move(series),
                                    .late = window.late_in(next),
                                    .doubt = std::move(evaluated->doubt),
                                    .lacks_records = evaluated->lacks_records});
      window.trim_for(next + 1);
      if (result.evaluations.size() == kEvaluationsPerScanMax) break;
      if (result.memory.units() >= kResultBytesMax) break;
    }
    return {};
  }

  Result<void> pace(const Scan& scan) {
    return owner_.pace([&scan] { return check_interest(scan); });
  }

  OwnerAccess& owner_;
  const CopyableFunction<void(std::vector<ScanResult>)>& post_;
  std::optional<std::vector<std::string>> readable_;
  // By their streams: the compiled rules that wait for a read.
  std::map<std::vector<std::string>, std::vector<Member>> batch_;
  std::size_t batch_bytes_ = 0;
  std::vector<ScanResult> results_;
};

}  // namespace

std::vector<std::string> streams_of(const std::vector<RulePlan::Source>& sources) {
  std::vector<std::string> streams;
  for (const RulePlan::Source& source : sources) {
    streams.insert(streams.end(), source.streams.begin(), source.streams.end());
  }
  if (sources.size() > 1) std::ranges::sort(streams);
  streams.erase(std::ranges::unique(streams).begin(), streams.end());
  return streams;
}

std::vector<std::vector<Scan>> group_scans(std::vector<Scan> scans) {
  std::vector<std::vector<Scan>> groups;
  using Key = std::tuple<std::string, WallTime, WallTime, std::string, std::optional<std::size_t>>;
  std::map<Key, std::size_t> known;
  for (Scan& scan : scans) {
    // LogQL rules have no list of streams, so they are separated by what they selected last time. A
    // job performs its reads one after another, and a slow one would use up the time of the others.
    const schema::AlertQuery& query = scan.rule->query();
    Key key(scan.rule->owner(), scan.from, scan.until, joined_names(query.streams()),
            query.logql() ? scan.streams_hash : std::nullopt);
    const auto [position, is_new] = known.try_emplace(std::move(key), groups.size());
    if (is_new) groups.emplace_back();
    groups[position->second].push_back(std::move(scan));
  }
  return groups;
}

void perform_scans(std::vector<Scan> scans, OwnerAccess& owner,
                   const CopyableFunction<void(std::vector<ScanResult>)>& post) {
  ScanJob(owner, post).run(std::move(scans));
}

}  // namespace lignum::server::alerts
