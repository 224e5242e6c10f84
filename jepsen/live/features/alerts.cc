// The feature "alerts" (docs/alerts.md). A trigger is a record with a unique number, for which one
// series of a rule fires and then resolves. Clock faults may make the cluster skip evaluations and
// drop notifications, so only the last trigger, after the faults, must be delivered.

#include <fmt/format.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/live/features/feature.h"
#include "jepsen/live/features/webhook_receiver.h"
#include "jepsen/live/process.h"
#include "jepsen/live/workload.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::jepsen::live {

namespace {

// Returns the first JSON string member with this name, or nothing.
std::string string_member(std::string_view json, std::string_view name) {
  const std::string start = fmt::format(R"("{}":")", name);
  const std::size_t at = json.find(start);
  if (at == std::string_view::npos) return {};
  json.remove_prefix(at + start.size());
  return std::string(json.substr(0, json.find('"')));
}

class AlertsFeature final : public Feature {
 public:
  explicit AlertsFeature(const FeatureContext& context)
      : context_(context),
        receiver_(context.live_cluster.harness_address()),
        stream_(context.admin.create_stream("triggers", 2)),
        client_(context.admin.connect(
            context.admin.add_user("alerts", {"--write", stream_.name, "--read", stream_.name}))) {
    context.admin.set_up({"receivers", "add", "harness", "--webhook", receiver_.url()});
    // Event times come from this process, whose clock differs from that of the nodes.
    std::vector<std::string> rule = {
        "alerts",   "add",      "triggered", stream_.name, "| stats count() by trigger",
        "--window", "2s",       "--every",   "1s",         "--max-delay",
        "forever",  "--notify", "harness"};
    if (context.live_cluster.secure()) rule.insert(rule.end(), {"--owner", "alerts"});
    context.admin.set_up(rule);
  }

  void run_until(StopSignal& stop) override {
    do {
      if (const auto lead = trigger()) {
        ++acknowledged_;
        if (*lead > kLeadMax && ++ahead_ == 1 && *lead < kYearLeadMin) {
          context_.recorder.violate(
              fmt::format("alerts: append times are {} s ahead, although no clock was; "
                          "rules miss new records for as long",
                          *lead / kSecond));
        }
      }
      const auto next = std::chrono::steady_clock::now() + kPause;
      while (std::chrono::steady_clock::now() < next) receive();
    } while (stop.wait_for(std::chrono::milliseconds(0)));
    fired_during_faults_ = fired_.size();
    resolved_during_faults_ = resolved_.size();
  }

  Result<void> verify() override {
    Result<Duration> lead = fail(Errc::kTimeout, "");
    const auto trigger_again = [&] { return (lead = trigger()).has_value(); };
    if (eventually(cluster::kPatience, trigger_again) && *lead > kLeadMax) {
      // Append times never go back (docs/design/0001-clock-steps.md), so no window contains the
      // record until the clocks catch up. The rule must not be silent meanwhile.
      if (!receive_until([&] { return failing_; })) {
        context_.recorder.violate(
            fmt::format("alerts: append times are {} s ahead, and the rule neither fires nor "
                        "reports that it fails:\n{}",
                        *lead / kSecond, describe()));
      }
      clock_offset_ += *lead + kLeadMax;
      for (std::uint32_t node = 1; node <= context_.live_cluster.size(); ++node) {
        context_.live_cluster.page(node).clock_offset_ns =
            std::chrono::nanoseconds(clock_offset_).count();
      }
      static_cast<void>(eventually(cluster::kPatience, trigger_again));
    }
    TRY(lead);
    const std::string last = std::to_string(triggers_);
    if (receive_until([&] { return fired_.contains(last) && resolved_.contains(last); })) return {};
    return fail(Errc::kTimeout,
                fmt::format("the last trigger, {}, has not {}:\n{}", last,
                            fired_.contains(last) ? "resolved" : "fired", describe()));
  }

  [[nodiscard]] std::vector<Count> counts() const override {
    return {{.value = acknowledged_, .what = "triggers", .required = true},
            {.value = ahead_, .what = "of them with an append time in the future"},
            {.value = fired_during_faults_, .what = "fired", .required = true},
            {.value = resolved_during_faults_, .what = "resolved", .required = true}};
  }

 private:
  static constexpr std::chrono::seconds kPause{3};
  // More than the lead that the fault clock-seconds causes.
  static constexpr std::chrono::seconds kLeadMax{30};
  // Less than what remains of the lead of clock-year, the only other fault that sets clocks ahead.
  static constexpr std::chrono::days kYearLeadMin{300};
  // Failed deliveries are repeated at intervals of up to a minute.
  static constexpr std::chrono::seconds kDeliveryTimeout{90};

  // Returns how far the record's append time is ahead of the nodes' clocks without faults.
  Result<Duration> trigger() {
    const std::string number = std::to_string(++triggers_);
    const auto ack =
        client_->append_wait(stream_.name, {.key = to_bytes(number),
                                            .value = to_bytes("trigger"),
                                            .fields = {{.name = "trigger", .value = number}}});
    if (ack || ack.error().outcome_unknown()) appended_.insert(number);
    TRY(ack);
    return std::chrono::duration_cast<Duration>(
               ack->append_time.time_since_epoch() -
               std::chrono::system_clock::now().time_since_epoch()) -
           clock_offset_;
  }

  void receive() {
    constexpr std::string_view kAlertStart = R"("labels":{)";
    const std::string body = receiver_.receive(std::chrono::milliseconds(100)).value_or("");
    for (auto at = body.find(kAlertStart); at != std::string::npos;
         at = body.find(kAlertStart, at + 1)) {
      const std::string_view alert = std::string_view(body).substr(at);
      const std::string_view labels = alert.substr(0, alert.find('}'));
      const bool fires = string_member(alert, "status") == "firing";
      if (string_member(labels, "alertname") == "LignumRuleFailing") {
        if (labels.contains("lignum_rule")) failing_ = fires;
        continue;
      }
      const std::string number = string_member(labels, "trigger");
      (fires ? fired_ : resolved_).insert(number);
      if (appended_.contains(number)) continue;
      context_.recorder.violate("alerts: a notification without a record: " + body);
    }
  }

  [[nodiscard]] bool receive_until(const auto& condition) {
    const auto deadline = std::chrono::steady_clock::now() + kDeliveryTimeout;
    while (!condition() && std::chrono::steady_clock::now() < deadline) receive();
    return condition();
  }

  [[nodiscard]] std::string describe() const {
    const cluster::RunResult rule = context_.admin.logctl({"alerts", "describe", "triggered"});
    return rule.out + rule.err;
  }

  const FeatureContext& context_;
  WebhookReceiver receiver_;
  const AuditedStream stream_;
  const std::unique_ptr<Client> client_;
  // How far verify() has set the clocks of all nodes forward.
  Duration clock_offset_{};
  std::uint64_t triggers_ = 0;
  // The triggers that may be in the stream, and those that notifications have named.
  std::set<std::string> appended_;
  std::set<std::string> fired_;
  std::set<std::string> resolved_;
  // The receiver was last told that the rule fails.
  bool failing_ = false;
  std::uint64_t acknowledged_ = 0;
  std::uint64_t ahead_ = 0;
  std::uint64_t fired_during_faults_ = 0;
  std::uint64_t resolved_during_faults_ = 0;
};

}  // namespace

std::unique_ptr<Feature> make_alerts(const FeatureContext& context) {
  return std::make_unique<AlertsFeature>(context);
}

}  // namespace lignum::jepsen::live
