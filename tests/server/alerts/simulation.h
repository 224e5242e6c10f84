#pragma once

// A model of the cluster for tests of the evaluator: one stream of records, the stream __alerts,
// and nodes that evaluate rules.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/logql/range_pushdown.h"
#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/alerts/backtest.h"
#include "server/alerts/evaluator.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_scanner.h"
#include "server/alerts/sample_lines.h"
#include "server/alerts/scan.h"
#include "server/alerts/state_budget.h"
#include "server/alerts/state_log.h"
#include "server/search/interval_sink.h"
#include "server/state/meta/rule_table.h"
#include "storage/format/decoded_record.h"
#include "storage/format/feature_level.h"
#include "storage/format/record_batch.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/vector.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/pipeline/stage.h"

namespace lignum::server::alerts::model {

inline constexpr WallTime kStart{20'000 * kDay};

struct Line {
  WallTime appended;
  WallTime event;
  std::string message;
  std::string host;

  [[nodiscard]] ReadRecord record(const FieldView& field) const {
    return {.stream = "app",
            .append_time = appended,
            .event_time = to_millis(event),
            .value = std::as_bytes(std::span(message)),
            .fields = {&field, 1}};
  }
};

inline schema::AlertRule make_rule(const std::string& name, const std::string& text,
                                   Duration window, double threshold = 0) {
  schema::AlertRule rule;
  rule.set_name(name);
  rule.add_receivers("hook");
  schema::AlertQuery& query = *rule.mutable_query();
  query.add_streams("app");
  query.set_text(text);
  query.set_window_ms(to_millis(window));
  query.set_threshold(threshold);
  return rule;
}

// Compiles the stages of a rule, as a node does.
inline constexpr auto kNodeSinks = [](std::string_view stages) -> query::SinkFactory {
  if (logql::is_range_request(stages))
    return logql::range_sinks(stages, net::MemoryMeter::unlimited());
  return [pipeline = query::Pipeline::parse(stages).value()] {
    return std::make_unique<query::PipelineExecutor>(pipeline,
                                                     query::PipelineOptions{.bytes_max = SIZE_MAX});
  };
};

// Performs a request with the newest records first, and leaves some of them to the scanner.
inline Result<void> aggregate_on_node(const RuleScanner::Request& request, query::RecordRows& block,
                                      RuleScanner& scanner) {
  if (std::ranges::count(request.source->streams, "app") == 0) return {};
  const query::SinkFactory sinks = interval_sinks(request.stages, kNodeSinks);
  std::vector<query::Row> pushed;
  for (auto row = static_cast<query::Row>(block.rows().size()); row-- > 0;) {
    TRY_ASSIGN(record, block.record(row));
    if (row % 5 == 4 || !request.source->filter.matches(record)) {
      TRY(scanner.add(request, record));
    } else {
      pushed.push_back(row);
    }
  }
  std::ranges::reverse(pushed);
  const auto sink = sinks();
  TRY(sink->add(block, pushed, SIZE_MAX));
  return scanner.add(request, sink->state());
}

class Cluster final : public AlertStore {
 public:
  enum class Fault : std::uint8_t { kNone, kRefused, kReplyLost };

  Cluster() { add_receiver("hook", schema::AlertReceiver::WEBHOOK); }

  WallTime now = kStart;
  // Decides the outcome of each call of the store.
  CopyableFunction<Fault()> fault = [] { return Fault::kNone; };
  std::vector<Line> lines;
  std::vector<std::string> log;
  // The first offset of `log` that is retained.
  std::size_t log_start = 0;
  RuleTable table;
  std::vector<std::string> streams = {"app"};
  // The streams that are not listed have the ID 0.
  std::map<std::string, StreamId> ids;
  // Contains the names that the owners may read. Empty for all.
  std::string permissions;
  FeatureLevel level = kMaxFeatureLevel;
  // The pool of a node with the default limits.memory.
  net::Budget memory{
      {.name = "memory", .units = std::size_t{252} << 20, .bytes = true, .setting = {}}};

  [[nodiscard]] net::Grant memory_of(const std::string& owner) const {
    return memory.try_acquire({.name = owner}, 0).value();
  }

  void add_receiver(const std::string& name, schema::AlertReceiver::Kind kind) {
    schema::RuleCommand command;
    command.mutable_add_receiver()->set_name(name);
    command.mutable_add_receiver()->set_kind(kind);
    apply(command);
  }
  void put(const schema::AlertRule& rule) {
    schema::RuleCommand command;
    *command.mutable_put_rule() = rule;
    if (rules()->rules.contains(rule.name())) {
      command.set_expected_changed_us(rules()->rules.at(rule.name())->changed_us());
    }
    apply(command);
  }
  void remove(const std::string& name) {
    schema::RuleCommand command;
    command.set_remove_rule(name);
    command.set_expected_changed_us(rules()->rules.at(name)->changed_us());
    apply(command);
  }
  void apply(const schema::RuleCommand& command) {
    changed_ = std::max(changed_ + Duration(1), now);
    CHECK(table.apply(command, changed_).has_value());
  }
  void add_line(std::string message, std::string host, Duration delay = {}) {
    closed_ = std::max(closed_ + Duration(1), now);
    lines.push_back({.appended = closed_,
                     .event = now - delay,
                     .message = std::move(message),
                     .host = std::move(host)});
  }

  void trim() { trimmed_ = std::exchange(lines, {}).back().appended; }

  Result<std::vector<Buckets>> read_records(const SharedRead& shared) {
    if (shared.until > now + 2 * kSecond) return fail(Errc::kSkew, "the clock is ahead");
    closed_ = std::max(closed_, shared.until);
    // Every test uses both ways, which must give the same results.
    auto buckets = summarize(shared, ++reads_ % 2 == 0);
    if (buckets) return buckets;
    // Without limits, only a line that fails a LogQL query makes a node give up.
    EXPECT_TRUE(shared.rules.front().plan->query().logql() || shared.rules.size() > 1)
        << buckets.error().message();
    return summarize(shared, false);
  }

  Result<std::vector<Buckets>> summarize(const SharedRead& shared, bool on_nodes) {
    RuleScanner scanner(shared.rules, net::MemoryMeter::unlimited());
    const auto requests = scanner.requests(shared.from, shared.until, SIZE_MAX);
    query::Arena arena;
    query::RecordRows block(arena);
    if (trimmed_ >= shared.from) scanner.note_trimmed("app", trimmed_);
    for (auto line = std::ranges::lower_bound(lines, shared.from, {}, &Line::appended);
         line != lines.end() && line->appended < shared.until; ++line) {
      const FieldView host{.name = "host", .value = line->host};
      TRY(block.borrow(line->record(host)));
    }
    if (on_nodes && !requests.empty()) {
      for (const auto& request : requests) TRY(aggregate_on_node(request, block, scanner));
    } else {
      for (const query::Row row : block.rows()) TRY(scanner.add(block.record(row).value()));
    }
    return scanner.finish();
  }

  // Tests the evaluations from `from` to `to`.
  Backtest backtest(const schema::AlertRule& rule, WallTime from, WallTime to) {
    const auto plan = RulePlan::compile(rule.query(), {}).value();
    net::Grant grant;
    const auto sources = plan->resolve(streams, grant, [] { return Result<void>(); }).value();
    const auto scan = [&](std::int64_t after, std::int64_t last) -> Result<Buckets> {
      TRY_ASSIGN(buckets, read_records({.from = plan->time_of(after),
                                        .until = plan->time_of(last),
                                        .streams = streams,
                                        .rules = {{.plan = plan, .sources = sources}}}));
      return std::move(buckets.front());
    };
    return run_backtest({.plan = plan,
                         .first = plan->due_at(from),
                         .last = plan->due_at(to),
                         .window_memory = memory_of(rule.owner())},
                        scan)
        .value();
  }

  // By rule: all events in the stream.
  [[nodiscard]] std::map<std::string, std::vector<schema::AlertEvent>> history() const {
    std::map<std::string, std::vector<schema::AlertEvent>> events;
    for (const std::string& value : log) {
      schema::AlertLogEntry entry;
      CHECK(entry.ParseFromString(value));
      for (const auto& event : entry.events()) events[entry.state().rule().name()].push_back(event);
    }
    return events;
  }

  Result<Bounds> open() override {
    if (fault() != Fault::kNone) return fail(Errc::kUnavailable, "no quorum");
    return Bounds{.start = Offset(log_start), .next = Offset(log.size())};
  }
  std::shared_ptr<const RuleSet> rules() override { return table.table(); }
  FeatureLevel feature_level() override { return level; }
  Result<void> read(Bounds bounds, FunctionRef<void(std::string_view)> visit) override {
    for (auto at = bounds.start.value(); at < bounds.next.value(); ++at) visit(log.at(at));
    return {};
  }
  Result<void> append(Offset expected, std::vector<Record> records) override {
    const Fault outcome = fault();
    if (outcome == Fault::kRefused) return fail(Errc::kNoSpace, "the disk is full");
    if (expected.value() != log.size()) return fail(Errc::kOffsetMismatch, "another writer");
    for (Record& record : records) {
      EXPECT_LT(record.value.size(), kRecordBytesMax);
      log.push_back(std::move(record.value));
    }
    return outcome == Fault::kNone ? Result<void>() : fail(Errc::kUnknownOutcome, "no reply");
  }

 private:
  std::uint64_t reads_ = 0;
  WallTime closed_;
  WallTime trimmed_;
  WallTime changed_;
};

// An owner of rules, without a CPU quota.
class Owner final : public OwnerAccess {
 public:
  Owner(Cluster& cluster, std::string name) : cluster_(cluster), name_(std::move(name)) {}

  CopyableFunction<void()> on_pace = [] {};
  CopyableFunction<bool()> read_fails = [] { return false; };

  net::Grant memory() override { return cluster_.memory_of(name_); }
  std::size_t free_memory() override {
    return cluster_.memory.options().units - cluster_.memory.usage().held;
  }
  Result<void> pace(const Check& wanted) override {
    on_pace();
    return wanted();
  }
  Result<std::vector<std::string>> readable_streams() override {
    return streams_allowed_by(cluster_.permissions);
  }
  std::string permissions() override { return cluster_.permissions; }
  Result<std::vector<std::string>> streams_allowed_by(const std::string& allowed) override {
    std::vector<std::string> names = cluster_.streams;
    std::erase_if(names,
                  [&](const auto& name) { return !allowed.empty() && !allowed.contains(name); });
    return names;
  }
  bool may_read(const std::string& stream) override {
    return cluster_.permissions.empty() || cluster_.permissions.contains(stream);
  }
  StreamId id_of(const std::string& stream) override { return cluster_.ids[stream]; }
  Result<std::vector<Buckets>> read(SharedRead shared, const Check& wanted) override {
    if (read_fails()) return fail(Errc::kUnavailable, "a shard has no leader");
    TRY(wanted());
    return cluster_.read_records(shared);
  }
  Result<void> read_backward(const BackwardRead& wanted,
                             FunctionRef<Result<bool>(const ReadRecord&)> visit) override {
    for (const Line& line : std::views::reverse(cluster_.lines)) {
      if (line.appended < wanted.from || line.appended >= wanted.until) continue;
      const FieldView host{.name = "host", .value = line.host};
      TRY_ASSIGN(wants_more, visit(line.record(host)));
      if (!wants_more) break;
    }
    return {};
  }

 private:
  Cluster& cluster_;
  const std::string name_;
};

// A node that believes that it leads. Its requests complete in its next step.
class Leader {
 public:
  explicit Leader(Cluster& cluster, std::string id = "cluster", StateBudget::Options budget = {})
      : evaluator(
            {.store = cluster,
             .cluster = std::move(id),
             .memory_of = [&cluster](const std::string& owner) { return cluster.memory_of(owner); },
             .budget = std::move(budget)}),
        cluster_(cluster) {}

  Evaluator evaluator;
  Duration clock_ahead{};
  CopyableFunction<bool()> scan_fails = [] { return false; };
  // If false, reads of sample lines never end.
  bool reads_samples = true;
  // Returns the receiver's response.
  CopyableFunction<std::optional<Error>(const Delivery&)> receive;

  // Returns true if the next step has something to do.
  bool step() {
    Evaluator::Inputs inputs{.now = {.wall = cluster_.now + clock_ahead,
                                     .monotonic = MonotonicTime(cluster_.now - kStart)},
                             .deliveries = std::exchange(delivered_, {})};
    for (std::vector<Scan>& group : group_scans(std::move(scans_))) {
      Owner owner(cluster_, group.front().rule->owner());
      owner.read_fails = [this] { return scan_fails(); };
      perform_scans(std::move(group), owner, [&inputs](std::vector<ScanResult> results) {
        for (ScanResult& result : results) inputs.scans.push_back(std::move(result));
      });
    }
    inputs.samples = std::exchange(samples_, {});
    for (SampleRead& read : inputs.samples) {
      Owner owner(cluster_, read.rule.owner());
      read_sample_lines(read, owner);
    }
    Evaluator::Outputs outputs = evaluator.step(std::move(inputs));
    if (reads_samples) samples_ = std::move(outputs.samples.reads);
    scans_ = outputs.scans;
    for (const Delivery& delivery : outputs.deliveries) {
      delivered_.push_back({.rule = delivery.notification.rule().name(),
                            .receiver = delivery.receiver->name(),
                            .number = delivery.notification.number(),
                            .error = receive(delivery)});
    }
    return outputs.again || !scans_.empty() || !delivered_.empty() || !samples_.empty();
  }

  // Does all that is due, without the passing of time.
  void settle() {
    for (int steps = 0; step(); ++steps) CHECK(steps < 10'000);
  }

 private:
  Cluster& cluster_;
  std::vector<Scan> scans_;
  std::vector<SampleRead> samples_;
  std::vector<DeliveryResult> delivered_;
};

}  // namespace lignum::server::alerts::model
