#include "cli/agent/agent_rules.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <chrono>
#include <cstddef>
#include <future>
#include <memory>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/admin/documents.h"
#include "net/client/client.h"
#include "net/ingest/ingest_rules.h"
#include "net/ingest/rule_runner.h"
#include "raft/base/error.h"
#include "storage/io/thread_name.h"
#include "storage/text/units.h"

namespace lignum::cli {

namespace {

// After an outage the agent sends its backlog, for which it should soon have the current rules.
constexpr std::chrono::seconds kRulesRetryEvery{1};
constexpr std::chrono::hours kRuleCountsEvery{1};

}  // namespace

AgentRules::AgentRules(Deps deps)
    : deps_(std::move(deps)), runner_(std::make_shared<const ingest::IngestRules>()) {}

Result<void> AgentRules::load(Clock::time_point now) {
  // The result of an earlier request must not replace this one.
  request_ = {};
  TRY_ASSIGN(definitions, deps_.fetch());
  fetched_at_ = now;
  fetch_at_ = now + kFetchEvery;
  counts_at_ = now + kRuleCountsEvery;
  status_ = adopt(std::move(definitions));
  return status_;
}

void AgentRules::poll(Clock::time_point now) {
  if (now >= counts_at_) {
    counts_at_ = now + kRuleCountsEvery;
    tell_counts();
  }
  if (!request_.valid()) {
    if (now < fetch_at_) return;
    request_ = std::async(std::launch::async, [this] {
      set_thread_name("ingest-rules");
      return deps_.fetch();
    });
    return;
  }
  if (request_.wait_for(std::chrono::seconds(0)) != std::future_status::ready) return;
  Result<Definitions> fetched = request_.get();
  fetch_at_ = now + (fetched ? kFetchEvery : kRulesRetryEvery);
  if (!fetched) {
    if (now - fetched_at_ >= 2 * kFetchEvery && !std::exchange(told_stale_, true)) {
      deps_.tell("cannot check for new ingest rules: " + fetched.error().message());
    }
    return;
  }
  fetched_at_ = now;
  told_stale_ = false;
  const bool was_usable = std::exchange(status_, adopt(*std::move(fetched))).has_value();
  if (was_usable && !status_) deps_.tell("reading is stopped: " + status_.error().message());
  if (!was_usable && status_) deps_.tell("reading resumed");
}

void AgentRules::wait() const {
  if (request_.valid()) request_.wait();
}

Result<void> AgentRules::adopt(Definitions definitions) {
  if (definitions == definitions_) return {};
  const auto compiled = ingest::IngestRules::compile(definitions);
  if (!compiled) {
    return fail(Errc::kUnsupported,
                "this version of logctl must be upgraded to run the " + compiled.error().message());
  }
  TRY(deps_.prepare());
  tell_counts();
  definitions_ = std::move(definitions);
  runner_ = ingest::RuleRunner(*compiled);
  runner_.select(deps_.stream);
  std::vector<std::string_view> names;
  for (const auto& rule : runner_.rules().all()) names.push_back(rule.definition.name);
  if (names.empty()) names.emplace_back("none");
  deps_.tell(fmt::format("ingest rules: {}", fmt::join(names, ", ")));
  return {};
}

void AgentRules::tell_counts() {
  for (std::size_t i = 0; i < runner_.counts().size(); ++i) {
    const ingest::RuleCounts& counts = runner_.counts()[i];
    if (counts.changed + counts.dropped + counts.failed == 0) continue;
    deps_.tell(fmt::format("ingest rule {}: {} changed, {} dropped, {} failed",
                           runner_.rules().all()[i].definition.name, grouped(counts.changed),
                           grouped(counts.dropped), grouped(counts.failed)));
  }
}

Result<AgentRules::Definitions> fetch_ingest_rules(Client& client, std::string_view stream) {
  TRY_ASSIGN(documents, ingest_rules_of(client, stream));
  AgentRules::Definitions definitions;
  for (const auto& document : documents) {
    TRY_ASSIGN(definition, ingest::ingest_rule_from_json(document));
    definitions.push_back(std::move(definition));
  }
  return definitions;
}

}  // namespace lignum::cli
