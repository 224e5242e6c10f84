#include "server/service/node_ingest_rules.h"

#include <chrono>
#include <cstddef>
#include <memory>
#include <utility>
#include <vector>

#include "net/ingest/ingest_rules.h"
#include "net/ingest/rule_runner.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "server/group/meta/meta_group.h"
#include "server/service/authorization.h"
#include "server/service/dispatch.h"
#include "server/state/meta/document_table.h"
#include "storage/format/feature_level.h"
#include "storage/io/sleep.h"

namespace lignum::server {

namespace {

// The confirmation of the users covers all cluster metadata.
bool trusts_ingest_rules(const ServiceContext& node) {
  // A node also learns a new feature level from the messages of its data groups.
  if (node.metadata.feature_level() < kDocumentsLevel) return true;
  // The checkpoint from which the node has started may predate rules that it has already run.
  if (!node.metadata.knows_users()) return false;
  // As with the first user, a node that is cut off may miss the first rule. Otherwise a cluster
  // that never has one would depend on group 0 for its writes.
  return trusts_users(node.router, node.access) || node.metadata.documents()->ingest_rules->empty();
}

}  // namespace

Result<std::shared_ptr<const ingest::IngestRules>> NodeIngestRules::current(
    const ServiceContext& node, std::chrono::milliseconds wait) {
  constexpr std::chrono::milliseconds kPollEvery{10};
  for (std::chrono::milliseconds waited{0}; !trusts_ingest_rules(node); waited += kPollEvery) {
    if (waited.count() == 0) node.router.on_meta([](MetaGroup& meta) { meta.refresh_users(); });
    if (waited >= wait) {
      return fail(Errc::kUnavailable,
                  "this node has not reached a quorum of the metadata group, and may have missed "
                  "an ingest rule (access.max_staleness); retry, or use another node");
    }
    interruptible_sleep(kPollEvery);
  }
  const MutexLock lock(mutex_);
  TRY(update(node));
  return rules_;
}

Result<void> NodeIngestRules::update(const ServiceContext& node) {
  // Read under the lock, so that an older copy never replaces a newer one.
  std::shared_ptr<const Documents> source = node.metadata.documents()->ingest_rules;
  if (source == source_) return {};
  std::vector<ingest::IngestRule> definitions;
  Counts counts;
  for (const auto& [name, document] : *source) {
    definitions.push_back({.name = name,
                           .streams = {document->streams().begin(), document->streams().end()},
                           .query = document->query(),
                           .drop = document->drop()});
    counts[name] = counts_[name];
  }
  auto compiled = ingest::IngestRules::compile(std::move(definitions));
  // Every rule has compiled before it was stored. If one no longer does, the senders are not at
  // fault, and must keep their records.
  if (!compiled) return fail(Errc::kUnavailable, compiled.error().message());
  source_ = std::move(source);
  rules_ = *std::move(compiled);
  counts_ = std::move(counts);
  return {};
}

void NodeIngestRules::add_counts(const ingest::RuleRunner& runner) {
  for (std::size_t i = 0; i < runner.counts().size(); ++i) {
    const ingest::RuleCounts& more = runner.counts()[i];
    if (more == ingest::RuleCounts()) continue;
    const MutexLock lock(mutex_);
    const auto total = counts_.find(runner.rules().all()[i].definition.name);
    if (total == counts_.end()) continue;
    total->second.unchanged += more.unchanged;
    total->second.changed += more.changed;
    total->second.dropped += more.dropped;
    total->second.failed += more.failed;
  }
}

NodeIngestRules::Counts NodeIngestRules::counts(const ServiceContext& node) {
  const MutexLock lock(mutex_);
  // The writes report a failure.
  static_cast<void>(update(node));
  return counts_;
}

}  // namespace lignum::server
