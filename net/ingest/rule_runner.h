#pragma once

// Runs ingest rules (ingest_rules.h) on the records of one writer, before long records are split.
// The HTTP inputs, syslog, the agent and `logctl ingest-rules test` all use this class.

#include <cstddef>
#include <cstdint>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/ingest_rules.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record_batch.h"
#include "storage/query/pipeline/executor.h"

namespace lignum::ingest {

// What RuleRunner remembers between the fragments of a line that is too long to buffer. It remains
// valid if the rules change.
struct FragmentState {
  bool has_begun = false;
  bool is_dropped = false;
  // A mask has matched up to the end of a fragment, so the secret may continue for any length.
  bool omits_rest = false;
  // The end of the previous fragment, in which a secret may begin. It precedes the next fragment.
  std::vector<std::byte> held;
  // The names of the rules whose filter has matched. They also apply to the later fragments.
  std::set<std::string> matched;
};

// The result for a record depends only on the record, the rules and the options, and never on the
// load: the thread's MatchGuard does not apply. Used by one thread at a time.
class RuleRunner {
 public:
  // In ascending order of precedence, if several rules match.
  enum class Outcome : std::uint8_t { kUnchanged, kChanged, kFailed, kDropped };

  struct Options {
    // No rule changes the first field with each of these names. The tenant and valid nanoseconds
    // are always protected.
    std::span<const std::string_view> fixed_fields = {};
    // No rule changes the key, and so the shard.
    bool fixed_key = false;
    // How much RecordSplitter::stored_bytes() of the record may grow.
    std::size_t growth_max = kBatchBytesMax;
    // Set if the record is a fragment of a line. It is reset after the last one.
    FragmentState* fragments = nullptr;
    bool continues = false;
  };

  // `memory` is charged for the temporary memory of one record, and must outlive the runner. No
  // rule is selected yet.
  explicit RuleRunner(std::shared_ptr<const IngestRules> rules,
                      net::MemoryMeter& memory = net::MemoryMeter::unlimited());

  // Sets the stream of the next records, and selects its rules. Returns false if it has none.
  bool select(std::string_view stream);
  // The same, but selects the rules for which `wanted` is true.
  bool select(std::string_view stream, const CopyableFunction<bool(const IngestRule&)>& wanted);

  // Runs the selected rules. If `record` passed RecordSplitter::check(), it still does.
  //
  // A rule fails if its result exceeds a limit. The record then continues without that rule's
  // changes, or, if the rule hides something, without its contents. It gains the field parse_error
  // if there is space for it.
  //
  // Returns an error only if the memory meter refuses; the record must then not be stored.
  [[nodiscard]] Result<Outcome> apply(Record& record, const Options& options);

  [[nodiscard]] const IngestRules& rules() const { return *rules_; }
  // One element for each of rules().all().
  [[nodiscard]] std::span<const RuleCounts> counts() const { return counts_; }
  // The total quota_bytes() of the records that apply() has received.
  [[nodiscard]] std::uint64_t received_bytes() const { return received_bytes_; }
  // True if a rule has masked or removed the key of any of them.
  [[nodiscard]] bool has_changed_key() const { return has_changed_key_; }

 private:
  [[nodiscard]] Result<Outcome> run_selected(Record& record, const Options& options);
  // Moves the end of a fragment to FragmentState::held. Returns the names of the rules with a mask
  // that matches up to that end.
  [[nodiscard]] std::vector<std::string> hold_back(Record& record, const Options& options);
  // Returns the record as a query sees it. It is valid until the next call, or a change of
  // `record`.
  [[nodiscard]] ReadRecord view_of(const Record& record, const Options& options);
  // Passes `view`, the view of `record`, through the stages of a rule.
  [[nodiscard]] Result<Record> run_stages(std::size_t rule, const ReadRecord& view,
                                          const Record& record, const Options& options);

  std::shared_ptr<const IngestRules> rules_;
  net::MemoryMeter* memory_;
  std::string stream_;
  // Positions in rules_->all(), which also index the next two vectors.
  std::vector<std::size_t> selected_;
  // Each is created when its rule first matches.
  std::vector<std::unique_ptr<query::PipelineExecutor>> executors_;
  std::vector<RuleCounts> counts_;
  std::uint64_t received_bytes_ = 0;
  std::vector<FieldView> fields_;
  bool has_changed_key_ = false;
};

}  // namespace lignum::ingest
