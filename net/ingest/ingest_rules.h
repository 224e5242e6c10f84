#pragma once

// Compiles ingest rules, which drop or edit records before they are stored
// (docs/guides/ingest-rules.md). The cluster metadata stores the rules as text. Nodes and agents
// compile them here, and run them with a RuleRunner (rule_runner.h).

#include <boost/json/fwd.hpp>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "storage/query/condition.h"
#include "storage/query/mask.h"
#include "storage/query/pipeline/pipeline.h"

namespace lignum::ingest {

struct IngestRule {
  std::string name;
  // Names, and prefixes followed by '*'.
  std::vector<std::string> streams;
  // A filter, followed by stages unless the rule drops.
  std::string query;
  bool drop = false;

  [[nodiscard]] bool applies_to(std::string_view stream) const;
  friend bool operator==(const IngestRule&, const IngestRule&) = default;
};

// The largest regular expression of a rule, in RE2 instructions. Searches accept this size for a
// record of any length.
inline constexpr int kRuleInstructionsMax = 500;

// Fails with kInvalidArgument and the reason unless a rule may have this query. It compiles the
// query, so it must not run on a reactor.
[[nodiscard]] Result<void> check_ingest_rule(std::string_view query, bool drop);

// Reads a rule in the JSON of the HTTP API. Fails with kInvalidArgument if a member is missing,
// has the wrong type, or is unknown.
[[nodiscard]] Result<IngestRule> ingest_rule_from_json(const boost::json::value& json);

// What a rule did with the records that matched its filter.
struct RuleCounts {
  std::uint64_t unchanged = 0;
  std::uint64_t changed = 0;
  std::uint64_t dropped = 0;
  std::uint64_t failed = 0;

  friend bool operator==(const RuleCounts&, const RuleCounts&) = default;
};

// A set of compiled rules. Immutable and thread-safe.
class IngestRules {
 public:
  struct Rule {
    IngestRule definition;
    query::Pipeline pipeline;
    // One mask for each stage `mask` or `fields -NAME`, and the names in the latter.
    std::vector<std::shared_ptr<const query::Mask>> masks = {};
    std::vector<query::Condition> removed = {};

    // True if the rule keeps a part of a record from being stored, which may be a secret.
    [[nodiscard]] bool hides() const { return !masks.empty(); }
    [[nodiscard]] bool removes(std::string_view field) const;
  };

  // Fails like check_ingest_rule(), and names the rule.
  [[nodiscard]] static Result<std::shared_ptr<const IngestRules>> compile(
      std::vector<IngestRule> definitions);

  // In the order in which they run, which is that of their names.
  [[nodiscard]] std::span<const Rule> all() const { return rules_; }
  [[nodiscard]] bool any_applies_to(std::string_view stream) const;
  [[nodiscard]] bool any_hides_in(std::string_view stream) const;

 private:
  std::vector<Rule> rules_;
};

}  // namespace lignum::ingest
