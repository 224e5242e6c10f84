#pragma once

// The ingest rules (docs/guides/ingest-rules.md) that a node's HTTP and syslog inputs share: its
// compiled copy of those in the cluster metadata, and their counters for the metrics.

#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "net/ingest/ingest_rules.h"
#include "net/ingest/rule_runner.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "server/service/dispatch.h"
#include "server/state/meta/document_table.h"

namespace lignum::server {

// Thread-safe. Must not be used on a reactor, because it compiles the rules when they have changed.
class NodeIngestRules {
 public:
  using Counts = std::map<std::string, ingest::RuleCounts, std::less<>>;

  // Returns all rules, possibly none. A record that is stored without a new mask cannot be taken
  // back. So this fails with kUnavailable if the metadata group has not confirmed the node's copy
  // since its start or, if it has rules, within access.max_staleness, and does not do so within
  // `wait`.
  [[nodiscard]] Result<std::shared_ptr<const ingest::IngestRules>> current(
      const ServiceContext& node, std::chrono::milliseconds wait = std::chrono::seconds(5))
      EXCLUDES(mutex_);

  // Adds the counts of a runner that has finished.
  void add_counts(const ingest::RuleRunner& runner) EXCLUDES(mutex_);
  // Returns the counts of all rules that exist, by name.
  [[nodiscard]] Counts counts(const ServiceContext& node) EXCLUDES(mutex_);

 private:
  [[nodiscard]] Result<void> update(const ServiceContext& node) REQUIRES(mutex_);

  Mutex mutex_;
  // The documents from which rules_ was compiled.
  std::shared_ptr<const Documents> source_ GUARDED_BY(mutex_);
  std::shared_ptr<const ingest::IngestRules> rules_ GUARDED_BY(mutex_);
  Counts counts_ GUARDED_BY(mutex_);
};

}  // namespace lignum::server
