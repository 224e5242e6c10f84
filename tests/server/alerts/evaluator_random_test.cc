// Runs the evaluator with failovers, two leaders, clock jumps, lost replies and backlogs, and
// compares the history with the back-test and with a naive model. LIGNUM_SEEDS sets the number of
// seeds.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "server/alerts/backtest.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "tests/server/alerts/simulation.h"
#include "tests/support/stress.h"

namespace lignum::server::alerts::model::evaluator_random_test {
namespace {

// A series, a time, and whether it began or ceased to fire then.
using Transitions = std::multiset<std::tuple<Labels, std::int64_t, bool>>;

struct Coverage {
  std::size_t transitions = 0;
  std::size_t repeated = 0;
  std::size_t backlogs = 0;
};

class RandomRun {
 public:
  RandomRun(std::uint64_t seed, Coverage& coverage) : random_(seed), coverage_(coverage) {
    const auto window = [this] {
      return static_cast<std::int64_t>(1 + random_.below(5)) * kMinute;
    };
    add(make_rule("errors", "error | stats count() by host", window(), 1 + pick(3)));
    rules_.back().mutable_query()->set_for_ms(pick(3) * to_millis(kMinute));
    rules_.back().mutable_query()->set_keep_firing_for_ms(pick(4) * to_millis(kMinute));
    rules_.back().set_samples(1);
    add(make_rule("silent", "error | stats count() by host", window()));
    schema::AlertQuery& silent = *rules_.back().mutable_query();
    silent.set_condition(schema::AlertQuery::ABSENT);
    silent.set_forget_after_ms((2 + pick(5)) * to_millis(kMinute));
    silent.set_for_ms(pick(2) * to_millis(kMinute));
    silent.set_keep_firing_for_ms(pick(3) * to_millis(kMinute));
    add(make_rule("logql", R"(sum(count_over_time({stream="app"} |= "error" [3m])) > 3)", {}));
    rules_.back().mutable_query()->set_logql(true);
    add(make_rule("absent", "error", window()));
    rules_.back().mutable_query()->set_condition(schema::AlertQuery::ABSENT);
    // The agent writes one line per minute.
    const Duration steady = window();
    add(make_rule("steady", "tick", steady, static_cast<double>(steady / kMinute)));
    add(make_rule("total", "| stats count() by host", {}));
    rules_.back().mutable_query()->set_metric(true);
    for (const schema::AlertRule& rule : rules_) cluster_.put(rule);
    cluster_.fault = [this] {
      if (!faults_ || !random_.chance(1, 15)) return Cluster::Fault::kNone;
      return random_.chance(1, 2) ? Cluster::Fault::kRefused : Cluster::Fault::kReplyLost;
    };
  }

  void run() {
    elect();
    while (cluster_.now < kStart + 25 * kMinute) {
      cluster_.now += (1 + pick(40)) * kSecond;
      write_lines();
      inject_fault();
      for (const auto& leader : leaders_) {
        if (random_.chance(3, 4)) leader->step();
        check_counter(*leader);
      }
    }
    faults_ = false;
    cluster_.now += kMinute;
    leaders_.clear();
    elect();
    leaders_.front()->settle();
    const auto history = cluster_.history();
    for (const schema::AlertRule& rule : rules_) {
      if (!rule.query().metric()) check_rule(rule, history.at(rule.name()));
    }
    check_counter(*leaders_.front());
    const WallTime end = kStart + (cluster_.now - kStart) / kMinute * kMinute;
    EXPECT_EQ(total_, std::ranges::count_if(cluster_.lines,
                                            [&](const Line& line) { return line.appended < end; }));
  }

 private:
  int pick(int bound) { return static_cast<int>(random_.below(static_cast<std::uint64_t>(bound))); }
  void add(schema::AlertRule rule) { rules_.push_back(std::move(rule)); }

  void elect() {
    Leader& leader = *leaders_.emplace_back(std::make_unique<Leader>(cluster_));
    leader.scan_fails = [this] { return faults_ && random_.chance(1, 10); };
    leader.receive = [this](const Delivery& delivery) -> std::optional<Error> {
      const bool fails = faults_ && random_.chance(1, 4);
      // A request may arrive although its response does not.
      if (!fails || random_.chance(1, 2)) receive(delivery.notification);
      return fails ? std::optional(Error(Errc::kTimeout, "no response")) : std::nullopt;
    };
  }

  void receive(const schema::AlertNotification& notification) {
    if (notification.rule().name().empty()) return;
    auto& received = received_[notification.rule().name()];
    const auto [known, is_new] = received.try_emplace(notification.number(), notification);
    // The first arrivals are in order, and a number always means the same.
    EXPECT_TRUE(!is_new || notification.number() == received.size());
    EXPECT_EQ(known->second.time_us(), notification.time_us());
    coverage_.repeated += is_new ? 0 : 1;
  }

  void write_lines() {
    if (random_.chance(1, 10)) errors_ = pick(3) * pick(3);
    for (int i = pick(errors_ + 1); i > 0; --i) {
      cluster_.add_line("error", pick(2) == 0 ? "a" : "b",
                        random_.chance(1, 4) ? pick(480) * kSecond : Duration());
    }
    if (random_.chance(1, 12)) agent_stalls_ = !agent_stalls_;
    int ticks = 0;
    for (; !agent_stalls_ && next_tick_ <= cluster_.now; next_tick_ += kMinute, ++ticks) {
      cluster_.add_line("tick", "agent", cluster_.now - next_tick_);
    }
    coverage_.backlogs += ticks > 2 ? 1 : 0;
  }

  void inject_fault() {
    if (!random_.chance(1, 6)) return;
    const int kind = pick(4);
    if (kind == 0 && !leaders_.empty()) {
      leaders_.erase(leaders_.begin() + pick(static_cast<int>(leaders_.size())));
    } else if (kind == 1 && !leaders_.empty()) {
      leaders_.back()->clock_ahead =
          random_.chance(1, 2) ? Duration() : (pick(1200) - 600) * kSecond;
    } else if (leaders_.size() < 2) {
      elect();
    }
  }

  // No leader that has just committed shows less than another has shown.
  void check_counter(const Leader& leader) {
    const auto states = leader.evaluator.status().states;
    if (!states || !states->contains("total") || leaders_.size() > 1) return;
    double total = 0;
    for (const auto& series : states->at("total")->series()) total += series.value();
    if (!faults_) EXPECT_GE(total, total_);
    total_ = std::max(total_, total);
  }

  // The rule "errors", as docs/alerts.md defines it.
  [[nodiscard]] bool holds_naively(const schema::AlertQuery& query, const std::string& host,
                                   std::int64_t minute) const {
    const auto minute_of = [](WallTime time) { return time.time_since_epoch() / kMinute + 1; };
    const std::int64_t window = query.window_ms() / to_millis(kMinute);
    std::map<std::int64_t, double> by_event_time;
    double count = 0;
    std::int64_t lag = 0;
    for (const Line& line : cluster_.lines) {
      const std::int64_t appended = minute_of(line.appended);
      const bool is_too_late = to_millis(line.appended) - to_millis(line.event) > 300'000;
      if (line.message != "error" || appended > minute || is_too_late) continue;
      if (appended > minute - window) lag = std::max(lag, appended - minute_of(line.event));
      if (line.host != host) continue;
      if (appended > minute - window) ++count;
      for (std::int64_t i = 0; i < window; ++i) ++by_event_time[minute_of(line.event) + i];
    }
    bool is_confirmed = false;
    for (std::int64_t end = minute - lag; end <= minute; ++end) {
      is_confirmed = is_confirmed || by_event_time[end] > query.threshold();
    }
    return count > query.threshold() && is_confirmed;
  }

  // The rule "silent".
  [[nodiscard]] bool is_silent(const schema::AlertQuery& query, const std::string& host,
                               WallTime time) const {
    std::optional<WallTime> last;
    for (const Line& line : cluster_.lines) {
      if (line.host == host && line.appended < time) last = line.appended;
    }
    return last && *last < time - query.window_ms() * kMillisecond;
  }

  [[nodiscard]] bool holds_at(const schema::AlertQuery& query, const std::string& host,
                              WallTime time) const {
    return watches_sources(query) ? is_silent(query, host, time)
                                  : holds_naively(query, host, time.time_since_epoch() / kMinute);
  }

  [[nodiscard]] Transitions naive_transitions(const schema::AlertQuery& query) const {
    Transitions transitions;
    for (const std::string host : {"a", "b"}) {
      std::int64_t held = 0;
      std::int64_t calm = 0;
      bool fires = false;
      const std::int64_t needed = query.for_ms() / to_millis(kMinute) + 1;
      for (WallTime time = kStart; time <= cluster_.now; time += kMinute) {
        const bool fired = fires;
        const bool holds = holds_at(query, host, time);
        held = holds ? held + 1 : 0;
        calm = holds ? 0 : calm + 1;
        fires =
            held >= needed || (fired && calm <= query.keep_firing_for_ms() / to_millis(kMinute));
        if (watches_sources(query) && held > query.forget_after_ms() / to_millis(kMinute))
          fires = false;
        if (fired == fires) continue;
        transitions.emplace(Labels{{"host", host}}, to_micros(time), !fired);
      }
    }
    return transitions;
  }

  [[nodiscard]] Transitions notified_transitions(const std::string& rule) {
    Transitions transitions;
    for (const auto& [number, notification] : received_[rule]) {
      for (const schema::AlertSeries& series : notification.series()) {
        if (!series.error().empty()) continue;
        const bool fires = series.resolved_us() == 0;
        transitions.emplace(decode_labels(series.labels()),
                            fires ? series.firing_us() : series.resolved_us(), fires);
      }
    }
    return transitions;
  }

  void check_rule(const schema::AlertRule& rule, const std::vector<schema::AlertEvent>& events) {
    SCOPED_TRACE(rule.name());
    Transitions recorded;
    for (const schema::AlertEvent& event : events) {
      const bool fires = event.kind() == schema::AlertEvent::FIRING;
      if (!fires && event.kind() != schema::AlertEvent::RESOLVED) continue;
      recorded.emplace(decode_labels(event.labels()), event.time_us(), fires);
    }
    Transitions tested;
    for (const Backtest::Firing& firing : cluster_.backtest(rule, kStart, cluster_.now).firing) {
      tested.emplace(firing.labels, to_micros(firing.from), true);
      if (firing.to) tested.emplace(firing.labels, to_micros(*firing.to), false);
    }
    EXPECT_EQ(recorded, tested);
    coverage_.transitions += recorded.size();
    if (rule.name() == "errors" || rule.name() == "silent")
      EXPECT_EQ(recorded, naive_transitions(rule.query()));
    if (rule.name() == "steady") EXPECT_EQ(recorded, Transitions());
    const Transitions notified = notified_transitions(rule.name());
    // An absence that was over before it was evaluated is not reported.
    if (rule.query().condition() != schema::AlertQuery::ABSENT) EXPECT_EQ(notified, recorded);
    EXPECT_TRUE(std::ranges::includes(recorded, notified));
    EXPECT_EQ(notified.size() % 2, recorded.size() % 2);
  }

  Random random_;
  Coverage& coverage_;
  Cluster cluster_;
  std::vector<schema::AlertRule> rules_;
  std::vector<std::unique_ptr<Leader>> leaders_;
  bool faults_ = true;
  int errors_ = 1;
  bool agent_stalls_ = false;
  WallTime next_tick_ = kStart + 30 * kSecond;
  // By rule and number.
  std::map<std::string, std::map<std::uint64_t, schema::AlertNotification>> received_;
  double total_ = 0;
};

TEST(EvaluatorRandom, HistoryEqualsBacktestUnderFaults) {
  const char* const wanted = std::getenv("LIGNUM_SEEDS");
  const std::uint64_t seeds = wanted != nullptr ? std::stoull(wanted) : full_stress() ? 2000 : 50;
  Coverage coverage;
  for (std::uint64_t seed = 1; seed <= seeds && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    RandomRun(seed, coverage).run();
  }
  EXPECT_GT(coverage.transitions, 3 * seeds);
  EXPECT_GT(coverage.repeated, seeds / 2);
  EXPECT_GT(coverage.backlogs, seeds / 2);
}

}  // namespace
}  // namespace lignum::server::alerts::model::evaluator_random_test
