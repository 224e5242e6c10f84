#include "server/alerts/alert_service.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <expected>
#include <future>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <ranges>
#include <set>
#include <span>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "net/client/admin/admin_types.h"
#include "net/proto/alerts.pb.h"
#include "net/proto/rules.pb.h"
#include "net/rpc/stall_watch.h"
#include "net/wire/operation.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "server/access/caller.h"
#include "server/alerts/alert_templates.h"
#include "server/alerts/cluster_records.h"
#include "server/alerts/cluster_store.h"
#include "server/alerts/delivery_planner.h"
#include "server/alerts/evaluator.h"
#include "server/alerts/notification_format.h"
#include "server/alerts/rule_access.h"
#include "server/alerts/rule_requests.h"
#include "server/alerts/rule_state.h"
#include "server/alerts/sample_lines.h"
#include "server/alerts/scan.h"
#include "server/alerts/scan_queue.h"
#include "server/alerts/state_budget.h"
#include "server/alerts/state_log.h"
#include "server/base/env.h"
#include "server/base/stream_validation.h"
#include "server/group/requests.h"
#include "server/process/outbound_http.h"
#include "server/process/work_pool.h"
#include "server/service/call.h"
#include "server/service/node_handlers.h"
#include "storage/io/thread_name.h"
#include "storage/text/units.h"

namespace lignum::server::alerts {

namespace {

// `errors` maps names to reasons. The first few become the detail.
void add_failures(const std::string& noun, const std::map<std::string, std::string>& errors,
                  NodeProblem problem, std::vector<NodeProblem>& problems) {
  constexpr int kNamedMax = 3;
  if (errors.empty()) return;
  problem.text += fmt::format(" {} {}{}", errors.size(), noun, errors.size() == 1 ? "" : "s");
  for (const auto& [name, error] : errors | std::views::take(kNamedMax))
    problem.detail += fmt::format("{}{} ({})", problem.detail.empty() ? "" : ", ", name, error);
  problems.push_back(std::move(problem));
}

std::map<std::string, std::string> rule_errors(const RuleStates& states) {
  std::map<std::string, std::string> errors;
  for (const auto& [name, state] : states) {
    if (state->removed() || state->rule().paused()) continue;
    if (!state->error().empty()) errors.emplace(name, state->error());
  }
  return errors;
}

// Adds what all pools of the service have in common. They limit each account, not the sum.
WorkPool make_pool(WorkPoolOptions options) {
  options.queue_max = SIZE_MAX;
  options.nice = kRequestThreadNice;
  options.numbered = false;
  options.on_demand = true;
  return WorkPool(options);
}

}  // namespace

class AlertService::Impl {
 public:
  explicit Impl(Deps deps) : deps_(std::move(deps)) {}

  void wake() EXCLUDES(mutex_);
  void watch_evaluator() EXCLUDES(mutex_);
  void serve(Call call, Respond respond);
  [[nodiscard]] AlertingStatus status() const EXCLUDES(mutex_);
  [[nodiscard]] std::vector<NodeProblem> problems() const EXCLUDES(mutex_);
  // Runs once a second, so that status requests need not visit every rule on a reactor.
  void update_problems() EXCLUDES(mutex_);
  void begin_stop() EXCLUDES(mutex_);
  void stop() EXCLUDES(mutex_);

 private:
  struct Erasure {
    std::string text;
    std::promise<Result<void>> outcome = {};
  };

  // Sends one request of a delivery, as SendOptions::send.
  using Send = CopyableFunction<Result<void>(OutboundRequest)>;

  // True if this node leads, and there are rules, or states of deleted ones.
  [[nodiscard]] bool should_evaluate() const;
  // Writes the names of rules that have begun to fail to the node's log.
  void log_failures(const RuleStates& states);
  [[nodiscard]] StateBudget::Options state_budget() const;
  void run_evaluator() EXCLUDES(mutex_);
  // Waits for results or a call of wake(), but no longer than `timeout` if there is one.
  [[nodiscard]] Evaluator::Inputs wait_for_inputs(std::optional<Duration> timeout) EXCLUDES(mutex_);
  void start_scans(std::vector<Scan> scans);
  void start_sample_read(SampleRead read);
  void start_delivery(Delivery delivery, std::uint64_t generation);
  // Queues the requests for their receiver. Without `compiled`, its thread compiles the rule.
  void start_requests(std::shared_ptr<const Delivery> delivery,
                      std::optional<Result<CompiledRule>> compiled, std::uint64_t generation);
  [[nodiscard]] Result<net::Grant> notification_memory(const std::string& owner) const;
  // If the rule may have patterns, waits briefly for the quota of its owner.
  [[nodiscard]] Result<CompiledRule> compile(const schema::AlertRule& rule);
  // Passes results to the evaluator, unless it was replaced since it asked for them.
  void post(std::uint64_t generation, Evaluator::Inputs results) EXCLUDES(mutex_);
  void publish(EvaluatorStatus status) EXCLUDES(mutex_);
  [[nodiscard]] EvaluatorStatus published() const EXCLUDES(mutex_);
  [[nodiscard]] Result<void> send_request(OutboundRequest request,
                                          const CopyableFunction<bool()>& canceled) const;
  // Runs `work` in the queue of the receiver, and waits for it. Adds its duration to `held`.
  [[nodiscard]] Result<void> occupy_receiver(const std::string& receiver,
                                             const CopyableFunction<Result<void>()>& work,
                                             Duration& held);
  [[nodiscard]] Result<void> send_requests(const Delivery& delivery, const CompiledRule& compiled,
                                           const Send& send);
  // Calls send_requests(), and counts the outcome.
  [[nodiscard]] Result<void> deliver(const Delivery& delivery, const Result<CompiledRule>& compiled,
                                     const Send& send);
  [[nodiscard]] Result<void> check_request(const Call& call) const;
  // Passes the text to the evaluator's thread, which calls run_erasures(), and waits for that.
  [[nodiscard]] Result<void> erase_from_states(const std::string& text, const Call& call)
      EXCLUDES(mutex_);
  void run_erasures(Evaluator& evaluator) EXCLUDES(mutex_);
  [[nodiscard]] ServiceReply reply_to(const Call& call);
  [[nodiscard]] Now now() const { return deps_.node.router.now(); }

  const Deps deps_;
  ClusterStore store_{deps_.node, deps_.clients};
  ClusterRecords records_{deps_.node, deps_.clients};
  std::atomic<bool> stopping_ = false;
  // Counts the evaluators that have ended. Changed with the mutex.
  std::atomic<std::uint64_t> generation_ = 0;
  std::atomic<std::uint64_t> deliveries_ = 0;
  std::atomic<std::uint64_t> failed_deliveries_ = 0;
  // Used by the evaluator's thread.
  std::set<std::string> logged_failures_;
  MonotonicTime log_failures_at_;

  mutable Mutex mutex_;
  ConditionVariable changed_;
  bool woken_ GUARDED_BY(mutex_) = false;
  Evaluator::Inputs results_ GUARDED_BY(mutex_);
  EvaluatorStatus status_ GUARDED_BY(mutex_);
  MonotonicTime published_at_ GUARDED_BY(mutex_);
  // By receiver: why its last request has failed. The evaluator forgets that when it drops a
  // rejected notification, and mixes it with the mistakes of the rules' owners.
  std::map<std::string, std::string> receiver_errors_ GUARDED_BY(mutex_);
  std::vector<NodeProblem> problems_ GUARDED_BY(mutex_);
  // Replaced with each generation.
  std::shared_ptr<OutageAlert> outage_ GUARDED_BY(mutex_) = std::make_shared<OutageAlert>();
  std::thread thread_ GUARDED_BY(mutex_);
  // Owned by their requests, so that an erasure does not run long after its request has failed.
  std::vector<std::weak_ptr<Erasure>> erasures_ GUARDED_BY(mutex_);

  ScanQueue scan_queue_;
  // A scan keeps its thread while it waits for its owner's quota, so two slow owners could occupy
  // four threads. With all threads running at once, though, ordinary scans would compete for
  // memory.
  WorkPool scan_pool_ = make_pool({.threads = 128,
                                   .name = "alert-scan",
                                   .account_running_max = ScanQueue::kReadsPerOwnerMax,
                                   .recent_max = 4});
  // A delivery keeps its thread here while it waits for its receiver, so it cannot use scan_pool_.
  WorkPool template_pool_ =
      make_pool({.threads = 128, .name = "alert-template", .account_running_max = 1});
  WorkPool delivery_pool_ =
      make_pool({.threads = 16, .name = "alert-notify", .account_running_max = 1});
  // Back-tests and other requests that read records or contact receivers have their own threads.
  WorkPool request_pool_ = make_pool(
      {.threads = 4, .name = "alert-request", .account_running_max = 2, .account_queue_max = 64});
  WorkPool slow_request_pool_ = make_pool({.threads = 128,
                                           .name = "alert-request",
                                           .account_running_max = 2,
                                           .account_queue_max = 8,
                                           .recent_max = 4});
};

bool AlertService::Impl::should_evaluate() const {
  if (stopping_ || !store_.check_leader()) return false;
  const auto rules = deps_.node.metadata.rules();
  return rules &&
         (!rules->rules.empty() || deps_.node.router.table()->find(kAlertsStream) != nullptr);
}

void AlertService::Impl::log_failures(const RuleStates& states) {
  // Any user can make rules fail, and must not be able to flood the log.
  constexpr Duration kLogEvery = 10 * kSecond;
  if (now().monotonic < log_failures_at_) return;
  const std::set<std::string> before = std::exchange(logged_failures_, {});
  std::vector<std::string> names;
  for (const auto& [name, state] : states) {
    if (!state->failure_notified()) continue;
    logged_failures_.insert(name);
    if (!before.contains(name)) names.push_back(name);
  }
  if (names.empty()) return;
  log_failures_at_ = now().monotonic + kLogEvery;
  // An error may quote a record, which could not be erased from this log.
  deps_.logging.write(
      Severity::kWarn,
      fmt::format(
          "alerts: rule '{}' is failing{}; 'logctl alerts ls' or 'logctl metrics ls' shows why",
          names.front(), names.size() == 1 ? "" : fmt::format(", like {} more", names.size() - 1)));
}

void AlertService::Impl::wake() {
  if (!should_evaluate()) return;
  const MutexLock lock(mutex_);
  if (stopping_) return;
  if (!thread_.joinable()) {
    thread_ = std::thread([this] {
      set_thread_name("alert-evaluator");
      run_evaluator();
    });
  }
  woken_ = true;
  changed_.notify_all();
}

void AlertService::Impl::watch_evaluator() {
  const auto rules = deps_.node.metadata.rules();
  if (!rules || !should_evaluate()) return;
  std::vector<Delivery> deliveries;
  std::uint64_t generation = 0;
  {
    const MutexLock lock(mutex_);
    generation = generation_;
    deliveries = outage_->on_tick(*rules, now());
  }
  for (Delivery& delivery : deliveries) start_delivery(std::move(delivery), generation);
}

Evaluator::Inputs AlertService::Impl::wait_for_inputs(std::optional<Duration> timeout) {
  const auto deadline = std::chrono::steady_clock::now() + timeout.value_or(Duration::zero());
  const MutexLock lock(mutex_);
  while (!stopping_ && !woken_) {
    if (!timeout) {
      changed_.wait(mutex_);
    } else if (!changed_.wait_until(mutex_, deadline)) {
      break;
    }
  }
  woken_ = false;
  return std::exchange(results_, {});
}

StateBudget::Options AlertService::Impl::state_budget() const {
  return {.bytes_max = deps_.state_bytes_max,
          .memory_of = [this](const std::string& owner) { return records_.memory_of(owner); },
          .write_rate = [this](const std::string& owner) -> std::uint64_t {
            const auto users = deps_.node.metadata.users();
            const auto user = users->find(owner);
            return user == users->end() ? 0 : user->second.write_rate;
          }};
}

void AlertService::Impl::run_evaluator() {
  std::optional<Evaluator> evaluator;
  std::optional<Duration> timeout = Duration::zero();
  net::StallWatch::WatchedThread watched(&deps_.stall_watch, "the alert evaluator");
  while (!stopping_) {
    watched.end_turn();
    Evaluator::Inputs inputs = wait_for_inputs(timeout);
    if (!should_evaluate()) {
      evaluator.reset();
      scan_queue_.clear();
      timeout.reset();
      publish({});
      const MutexLock lock(mutex_);
      ++generation_;
      results_ = {};
      outage_ = std::make_shared<OutageAlert>();
      continue;
    }
    if (!evaluator) {
      const MutexLock lock(mutex_);
      evaluator.emplace(Evaluator::Deps{
          .store = store_,
          .cluster = deps_.node.info.cluster_id,
          .memory_of = [this](const std::string& owner) { return records_.memory_of(owner); },
          .budget = state_budget(),
          .outage = outage_});
    }
    run_erasures(*evaluator);
    inputs.now = now();
    Evaluator::Outputs outputs = evaluator->step(std::move(inputs));
    if (stopping_) return;
    publish(evaluator->status());
    start_scans(scan_queue_.take_startable(std::move(outputs.scans)));
    for (Delivery& delivery : outputs.deliveries) start_delivery(std::move(delivery), generation_);
    for (SampleRead& read : outputs.samples.reads) start_sample_read(std::move(read));
    // Evaluations are due at whole seconds.
    timeout = outputs.again ? Duration::zero()
                            : kSecond + kMillisecond - now().wall.time_since_epoch() % kSecond;
    if (const auto wake_at = outputs.samples.wake_at) {
      timeout = std::clamp<Duration>(*wake_at - now().monotonic, Duration::zero(), *timeout);
    }
  }
}

void AlertService::Impl::start_scans(std::vector<Scan> scans) {
  if (scans.empty()) return;
  const std::uint64_t generation = generation_;
  // The time in the queue counts, so that an overloaded evaluator fails instead of falling silent.
  const auto check = [this, generation,
                      deadline = now().monotonic + deps_.query_timeout]() -> Result<void> {
    if (stopping_ || generation != generation_) return fail(Errc::kCancelled, "the node stops");
    if (now().monotonic < deadline) return {};
    return fail(Errc::kTimeout,
                "reading and evaluating the records took longer than limits.query_timeout; narrow "
                "the streams or the query, or delete rules");
  };
  const auto finish = [this, generation](std::vector<ScanResult> results) {
    post(generation, {.now = {}, .scans = std::move(results)});
  };
  for (const std::vector<Scan>& group : group_scans(std::move(scans))) {
    const std::string name = group.front().rule->owner();
    scan_queue_.begin_read(name);
    WorkPool::Item job = [this, name, check, finish, group] {
      ClusterRecords::Owner owner(records_, name, check);
      perform_scans(group, owner, finish);
      scan_queue_.end_read(name);
      // The evaluator may have taken the results already, while the owner still counted as busy.
      if (scan_queue_.has_waiting()) finish({});
    };
    if (scan_pool_.submit(job, name)) continue;
    scan_queue_.end_read(name);
    std::vector<ScanResult> failed;
    failed.reserve(group.size());
    for (const Scan& scan : group) {
      failed.push_back({.scan = scan, .error = Error(Errc::kOverloaded, "cannot start a thread")});
    }
    finish(std::move(failed));
  }
}

void AlertService::Impl::start_sample_read(SampleRead read) {
  // Lines that are too late for the first request still serve its repetitions.
  constexpr Duration kReadMax = 10 * kSecond;
  const std::uint64_t generation = generation_;
  const auto check = [this, generation, deadline = now().monotonic + kReadMax]() -> Result<void> {
    if (!stopping_ && generation == generation_ && now().monotonic < deadline) return {};
    return fail(Errc::kTimeout, std::string(kSamplesAreLate));
  };
  const std::string name = read.rule.owner();
  const auto results = std::make_shared<Evaluator::Inputs>();
  results->samples.push_back(std::move(read));
  WorkPool::Item job = [=, this] {
    ClusterRecords::Owner owner(records_, name, check);
    read_sample_lines(results->samples.front(), owner);
    post(generation, std::move(*results));
  };
  // In a queue of their own, slow reads do not hold up the owner's evaluations.
  if (!scan_pool_.submit(job, name + " (samples)")) post(generation, std::move(*results));
}

void AlertService::Impl::start_delivery(Delivery delivery, std::uint64_t generation) {
  const auto shared = std::make_shared<const Delivery>(std::move(delivery));
  const schema::AlertRule& rule = shared->notification.rule();
  if (!may_have_patterns(rule)) return start_requests(shared, std::nullopt, generation);
  post(generation,
       {.now = {},
        .deliveries = {
            {.rule = rule.name(), .receiver = shared->receiver->name(), .steps_aside = true}}});
  WorkPool::Item job = [=, this] {
    if (stopping_ || generation != generation_) return;
    start_requests(shared, compile(shared->notification.rule()), generation);
  };
  if (!scan_pool_.submit(job, rule.owner() + " (notifications)"))
    start_requests(shared, fail(Errc::kUnavailable, "cannot start a thread"), generation);
}

void AlertService::Impl::start_requests(std::shared_ptr<const Delivery> delivery,
                                        std::optional<Result<CompiledRule>> compiled,
                                        std::uint64_t generation) {
  const DeliveryResult sent{.rule = delivery->notification.rule().name(),
                            .receiver = delivery->receiver->name(),
                            .number = delivery->notification.number()};
  const auto finish = [this, generation, sent](const Result<void>& outcome, Duration held) {
    DeliveryResult result = sent;
    if (!outcome) result.error = outcome.error();
    result.held = held;
    post(generation, {.now = {}, .deliveries = {std::move(result)}});
  };
  // Templates with functions can take seconds for 1,000 alerts. Such a delivery has stepped aside.
  // It expands them on another thread, and occupies the receiver only for each finished request.
  const schema::AlertRule& rule = delivery->notification.rule();
  const bool is_quick =
      AlertTemplates::are_basic(rule.labels()) && AlertTemplates::are_basic(rule.annotations());
  const std::string account = is_quick ? sent.receiver : sent.receiver + " " + rule.owner();
  WorkPool::Item job = [this, generation, finish, is_quick, delivery = std::move(delivery),
                        compiled = std::move(compiled)]() mutable {
    // A former leader must not overtake the notifications of the new one.
    const auto canceled = [this, generation] {
      return stopping_ || generation != generation_ || !store_.check_leader();
    };
    const MonotonicTime began = now().monotonic;
    if (canceled()) return finish(fail(Errc::kCancelled, "the metadata leader has changed"), {});
    if (!compiled) compiled = compile(delivery->notification.rule());
    Duration held{};
    const Result<void> outcome = deliver(*delivery, *compiled, [&](OutboundRequest request) {
      const auto send = [&] { return send_request(std::move(request), canceled); };
      return is_quick ? send() : occupy_receiver(delivery->receiver->name(), send, held);
    });
    finish(outcome, is_quick ? now().monotonic - began : held);
  };
  if (!(is_quick ? delivery_pool_ : template_pool_).submit(job, account))
    finish(fail(Errc::kOverloaded, "cannot start a thread"), {});
}

Result<void> AlertService::Impl::occupy_receiver(const std::string& receiver,
                                                 const CopyableFunction<Result<void>()>& work,
                                                 Duration& held) {
  std::packaged_task<Result<void>()> task([&] {
    const MonotonicTime began = now().monotonic;
    Result<void> outcome = work();
    held += now().monotonic - began;
    return outcome;
  });
  std::future<Result<void>> done = task.get_future();
  WorkPool::Item job = std::move(task);
  if (delivery_pool_.submit(job, receiver)) return done.get();
  return fail(Errc::kOverloaded, "cannot start a thread");
}

Result<net::Grant> AlertService::Impl::notification_memory(const std::string& owner) const {
  // This is not the account of the owner's windows, which may be full for days.
  return deps_.node.budgets.memory.try_acquire(
      {.name = (owner.empty() ? Caller::kNode : owner) + " (notifications)"}, 0);
}

Result<CompiledRule> AlertService::Impl::compile(const schema::AlertRule& rule) {
  // The notification may report just that the quota is used up, so it cannot wait for long.
  const auto check = [this, deadline = now().monotonic + kSecond]() -> Result<void> {
    if (now().monotonic < deadline) return {};
    return fail(Errc::kTimeout, "the quota has not recovered");
  };
  ClusterRecords::Owner owner(records_, rule.owner(), check);
  const bool has_cpu_quota = !may_have_patterns(rule) || owner.pace(check);
  TRY_ASSIGN(memory, notification_memory(rule.owner()));
  return compile_rule(rule, {.template_memory = std::move(memory),
                             .plan_memory = owner.memory(),
                             .has_cpu_quota = has_cpu_quota});
}

Result<void> AlertService::Impl::send_request(OutboundRequest request,
                                              const CopyableFunction<bool()>& canceled) const {
  if (canceled()) return fail(Errc::kCancelled, "the request was canceled");
  request.canceled = canceled;
  const Result<OutboundResponse> response = send_outbound(deps_.outbound, request);
  return response ? check_delivery_status(response->status) : std::unexpected(response.error());
}

Result<void> AlertService::Impl::send_requests(const Delivery& delivery,
                                               const CompiledRule& compiled, const Send& send) {
  TRY_ASSIGN(permitted, permitted_part(delivery, *deps_.node.metadata.users()));
  // The owner pays for expanding its templates. The delivery does not wait for the owner's quota,
  // because Alertmanager resolves the alerts that are not repeated in time.
  const std::string& name = delivery.notification.rule().owner();
  const ClusterRecords::Owner owner(records_, name, nullptr);
  TRY_ASSIGN(memory, notification_memory(name));
  return send_notification(permitted, compiled,
                           {.public_url = deps_.public_url,
                            .node_url = deps_.node_url,
                            .now = now().wall,
                            .memory = std::move(memory),
                            .send = send});
}

Result<void> AlertService::Impl::deliver(const Delivery& delivery,
                                         const Result<CompiledRule>& compiled, const Send& send) {
  const Send noted = [&](OutboundRequest request) {
    Result<void> sent = send(std::move(request));
    const MutexLock lock(mutex_);
    if (sent) {
      receiver_errors_.erase(delivery.receiver->name());
    } else if (sent.error().code() != Errc::kCancelled) {
      receiver_errors_[delivery.receiver->name()] = sent.error().message();
    }
    return sent;
  };
  Result<void> outcome =
      compiled ? send_requests(delivery, *compiled, noted) : std::unexpected(compiled.error());
  ++deliveries_;
  if (!outcome) ++failed_deliveries_;
  return outcome;
}

void AlertService::Impl::post(std::uint64_t generation, Evaluator::Inputs results) {
  const MutexLock lock(mutex_);
  if (generation != generation_) return;
  std::ranges::move(results.scans, std::back_inserter(results_.scans));
  std::ranges::move(results.samples, std::back_inserter(results_.samples));
  for (DeliveryResult& result : results.deliveries) {
    // The alert of an outage must be retried and repeated even if the evaluator has stalled.
    if (result.rule.empty()) {
      outage_->on_result(result, now());
    } else {
      results_.deliveries.push_back(std::move(result));
    }
  }
  woken_ = true;
  changed_.notify_all();
}

void AlertService::Impl::publish(EvaluatorStatus status) {
  const EvaluatorStatus before = published();
  if (status.states) log_failures(*status.states);
  if (!status.store_error.empty() && before.store_error.empty()) {
    deps_.logging.write(Severity::kWarn, "alerts: " + status.store_error);
  }
  if (status.states && !before.store_error.empty()) {
    deps_.logging.write(Severity::kInfo, "alerts: rules are evaluated again");
  }
  for (const auto& [rule, error] : status.delivery_errors) {
    if (before.delivery_errors.contains(rule)) continue;
    deps_.logging.write(Severity::kWarn,
                        fmt::format("alerts: cannot notify for rule '{}': {}", rule, error));
  }
  const MutexLock lock(mutex_);
  status_ = std::move(status);
  published_at_ = now().monotonic;
}

EvaluatorStatus AlertService::Impl::published() const {
  const MutexLock lock(mutex_);
  return status_.after(now().monotonic - published_at_);
}

AlertingStatus AlertService::Impl::status() const {
  const EvaluatorStatus known = published();
  AlertingStatus status{.evaluates = known.states != nullptr,
                        .deliveries = deliveries_,
                        .failed_deliveries = failed_deliveries_};
  if (const auto rules = deps_.node.metadata.rules()) {
    for (const auto& [name, rule] : rules->rules) status.rules += rule->paused() ? 0 : 1;
  }
  if (!status.evaluates) return status;
  for (const auto& [name, state] : *known.states) status.failing += state->error().empty() ? 0 : 1;
  const WallTime time = now().wall;
  status.lag = time - std::min(time, known.next_evaluation);
  return status;
}

void AlertService::Impl::update_problems() {
  const auto rules = should_evaluate() ? deps_.node.metadata.rules() : nullptr;
  const EvaluatorStatus known = rules ? published() : EvaluatorStatus();
  auto failing = known.states ? rule_errors(*known.states) : std::map<std::string, std::string>();
  const MutexLock lock(mutex_);
  std::erase_if(receiver_errors_,
                [&](const auto& it) { return !rules || !rules->receivers.contains(it.first); });
  // A failing receiver is named once, instead of every rule that uses it.
  if (receiver_errors_.empty())
    failing.insert(known.delivery_errors.begin(), known.delivery_errors.end());
  problems_.clear();
  if (!known.store_error.empty())
    problems_.push_back(
        {.code = "alerts_stopped", .text = "alerting has stopped", .detail = known.store_error});
  add_failures("receiver", receiver_errors_,
               {.code = "receiver_failing", .text = "it cannot deliver alerts to"}, problems_);
  add_failures("rule", failing, {.code = "rule_failing", .text = "cannot evaluate or deliver"},
               problems_);
}

std::vector<NodeProblem> AlertService::Impl::problems() const {
  const MutexLock lock(mutex_);
  return problems_;
}

Result<void> AlertService::Impl::check_request(const Call& call) const {
  if (stopping_) return fail(Errc::kShuttingDown, "the node is stopping; use another node");
  if (call.closed && *call.closed) return fail(Errc::kCancelled, "the client has disconnected");
  if (now().monotonic < call.deadline) return {};
  return fail(
      Errc::kTimeout,
      call.request.alerts().action() == wire::AlertsRequest::BACKTEST
          ? fmt::format(
                "the test took longer than limits.query_timeout ({}); choose a "
                "shorter time range or a narrower query",
                exact_period(std::chrono::ceil<std::chrono::milliseconds>(deps_.query_timeout)))
          : "the request about alerts did not finish before its deadline");
}

Result<void> AlertService::Impl::erase_from_states(const std::string& text, const Call& call) {
  const auto erasure = std::make_shared<Erasure>(Erasure{.text = text});
  std::future<Result<void>> outcome = erasure->outcome.get_future();
  {
    const MutexLock lock(mutex_);
    erasures_.push_back(erasure);
  }
  wake();
  while (outcome.wait_for(std::chrono::milliseconds(100)) != std::future_status::ready) {
    TRY(check_request(call));
    TRY(store_.check_leader());
  }
  return outcome.get();
}

void AlertService::Impl::run_erasures(Evaluator& evaluator) {
  std::vector<std::weak_ptr<Erasure>> erasures;
  {
    const MutexLock lock(mutex_);
    erasures.swap(erasures_);
  }
  for (const std::weak_ptr<Erasure>& each : erasures) {
    const std::shared_ptr<Erasure> erasure = each.lock();
    if (!erasure) continue;
    Result<void> erased = evaluator.erase(erasure->text, now());
    // Listings must not show the text once the request has returned.
    publish(evaluator.status());
    erasure->outcome.set_value(std::move(erased));
  }
}

ServiceReply AlertService::Impl::reply_to(const Call& call) {
  const auto check = [&] { return check_request(call); };
  const auto test = [&](const Delivery& delivery) {
    return deliver(delivery, compile(delivery.notification.rule()), [&](OutboundRequest request) {
      return send_request(std::move(request), [&check] { return !check(); });
    });
  };
  const auto erase = [&](const std::string& text) { return erase_from_states(text, call); };
  const Result<std::string> json = serve_rule_request({.node = deps_.node,
                                                       .store = store_,
                                                       .records = records_,
                                                       .status = [this] { return published(); },
                                                       .outbound = deps_.outbound,
                                                       .deliver = test,
                                                       .erase_from_states = erase,
                                                       .check = check},
                                                      call);
  if (!json) {
    Refusal refusal{.error = json.error()};
    if (refusal.error.code() == Errc::kNotLeader) refusal.leader = deps_.node.router.meta_leader();
    return failure(refusal);
  }
  if (net::operation_of(call.request).changes) {
    wake();
  } else if (call.memory) {
    if (const auto charged = call.memory->grow(json->size()); !charged)
      return failure(charged.error());
  }
  ServiceReply reply;
  reply.response.mutable_alerts();
  reply.payload.push_back(Payload::copy_of(std::as_bytes(std::span(*json))));
  return reply;
}

void AlertService::Impl::serve(Call call, Respond respond) {
  using Action = wire::AlertsRequest;
  const Action::Action action = call.request.alerts().action();
  const bool is_slow = action == Action::BACKTEST || action == Action::HISTORY ||
                       action == Action::TEST_RECEIVER || action == Action::ERASE;
  call.deadline = std::min(call.deadline, now().monotonic + deps_.query_timeout);
  const std::string account = call.account.name;
  const auto back = std::make_shared<Respond>(std::move(respond));
  WorkPool::Item job = [this, back, call = std::move(call)] { (*back)(reply_to(call)); };
  if ((is_slow ? slow_request_pool_ : request_pool_).submit(job, account)) return;
  (*back)(failure(stopping_
                      ? Error(Errc::kShuttingDown, "the node is stopping; use another node")
                      : Error(Errc::kOverloaded, "too many requests about alerts; retry later")));
}

void AlertService::Impl::begin_stop() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    changed_.notify_all();
  }
  store_.cancel();
}

void AlertService::Impl::stop() {
  begin_stop();
  std::thread thread;
  {
    const MutexLock lock(mutex_);
    thread.swap(thread_);
  }
  if (thread.joinable()) thread.join();
  for (WorkPool* pool :
       {&request_pool_, &slow_request_pool_, &scan_pool_, &template_pool_, &delivery_pool_}) {
    pool->stop();
  }
}

AlertService::AlertService(Deps deps) : impl_(std::make_unique<Impl>(std::move(deps))) {}
AlertService::~AlertService() { stop(); }
void AlertService::on_tick() {
  impl_->wake();
  impl_->watch_evaluator();
  impl_->update_problems();
}
void AlertService::serve(Call call, Respond respond) {
  impl_->serve(std::move(call), std::move(respond));
}
AlertingStatus AlertService::status() const { return impl_->status(); }
std::vector<NodeProblem> AlertService::problems() const { return impl_->problems(); }
void AlertService::begin_stop() { impl_->begin_stop(); }
void AlertService::stop() { impl_->stop(); }

}  // namespace lignum::server::alerts
