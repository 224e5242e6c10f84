#include "net/ingest/rule_runner.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/ingest_rules.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/record_parser.h"
#include "net/wire/memory_meter.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/query/condition.h"
#include "storage/query/exact_matching.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/mask.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/record_source.h"
#include "storage/query/secret_scanner.h"
#include "storage/text/utf8.h"

namespace lignum::ingest {

namespace {

// The records of a batch share Options::growth_max. A rule that hides something destroys a record
// if it fails, so the other rules and their parse_error fields must leave this much for it.
constexpr std::size_t kGrowthLeftByRules = std::size_t{1} << 20;
constexpr std::size_t kGrowthLeftByReasons = std::size_t{256} << 10;

// A protected field with such a name is not part of the record that a rule sees.
bool is_hidden_from_rules(std::string_view name) {
  return name == kNanosHeader || name == kPositionField;
}

// Readers find a tenant by its label, which several field names share.
bool is_reserved_field(std::string_view name) {
  return is_hidden_from_rules(name) ||
         (name.contains("tenant") && query::label_name(name) == kTenantField);
}

bool is_same_field(const Field& a, const Field& b) {
  return a.name == b.name && a.value == b.value;
}

bool is_same_record(const Record& a, const Record& b) {
  return a.time == b.time && a.level == b.level && a.key == b.key && a.value == b.value &&
         std::ranges::equal(a.fields, b.fields, is_same_field);
}

// Returns the fields that no rule may change, in their order.
std::vector<const Field*> protected_fields(const Record& record,
                                           const RuleRunner::Options& options) {
  std::vector<const Field*> found;
  for (const Field& field : record.fields) {
    // A later field with the same name comes from the line, and may contain a secret.
    if ((nanos_in({.key = field.name, .value = std::as_bytes(std::span(field.value))}) ||
         field.name == kTenantField || std::ranges::count(options.fixed_fields, field.name) > 0) &&
        std::ranges::count(found, field.name, &Field::name) == 0) {
      found.push_back(&field);
    }
  }
  return found;
}

// Gives `result` the protected fields of `received`, at their former positions.
void restore_protected(const Record& received, const RuleRunner::Options& options, Record& result) {
  const std::vector<const Field*> wanted = protected_fields(received, options);
  std::vector<Field>& fields = result.fields;
  for (const Field* const field : wanted) {
    const auto found = std::ranges::find(fields, field->name, &Field::name);
    if (found == fields.end() || is_hidden_from_rules(field->name)) continue;
    if (found->value == field->value || found->value.contains(query::Mask::kReplacement)) {
      fields.erase(found);
    } else {
      found->name.insert(0, "extracted_");
    }
  }
  const bool has_senders_position =
      std::ranges::count(wanted, kPositionField, &Field::name) == 0 &&
      std::ranges::count(received.fields, kPositionField, &Field::name) > 0;
  // Otherwise the text of a line could claim a tenant, or a position in another file.
  for (Field& field : fields) {
    if (has_senders_position && field.name == kPositionField) continue;
    if (is_reserved_field(field.name)) field.name.insert(0, "extracted_");
  }
  for (const Field* const field : wanted) {
    const auto position = std::min(field - received.fields.data(), std::ssize(fields));
    Field& restored = *fields.insert(fields.begin() + position, *field);
    if (restored.name == kNanosHeader && result.time != received.time) restored.value = "0";
  }
}

// Returns a mask with the same bound on its time as the stage. Check `memory` after using it.
query::Mask bounded_mask(const query::Mask& mask, net::MemoryMeter& memory) {
  return mask.with_check(
      [&memory](const auto* /*pattern*/, std::size_t /*text_bytes*/, std::size_t bytes) {
        return memory.scratch(bytes).has_value();
      });
}

// In a query, a parser that finds a member "key" hides the record's key. A stored record must keep
// it, because it determines the shard and the order.
std::optional<std::vector<std::byte>> key_after(const IngestRules::Rule& rule, const Record& record,
                                                const RuleRunner::Options& options) {
  if (!record.key || options.fixed_key) return record.key;
  if (rule.removes("key")) return std::nullopt;
  std::string key(as_text(*record.key));
  for (const auto& mask : rule.masks) {
    const query::Mask bounded = bounded_mask(*mask, net::MemoryMeter::unlimited());
    key = bounded.field("key", key);
  }
  return to_bytes(key);
}

// Decides whether the result of a rule can be stored.
class ResultLimits {
 public:
  ResultLimits(const Record& received, const RuleRunner::Options& options)
      : is_fragment_(options.fragments != nullptr),
        bytes_max_(RecordSplitter::stored_bytes(received) + options.growth_max) {}

  // If `result` is larger than `before`, it must leave `unused` bytes of the growth.
  [[nodiscard]] Result<void> check(const Record& before, const Record& result,
                                   std::size_t unused) const {
    const RecordSplitter::Options cut{.continues = is_fragment_};
    const Result<void> fits = RecordSplitter::check(result, cut);
    // The caller has its own remedy for a record that arrives with oversized fields.
    if (!fits && (RecordSplitter::check(before) || result.fields.size() > before.fields.size())) {
      return fits;
    }
    const std::size_t bytes = RecordSplitter::stored_bytes(result);
    if (bytes + unused <= bytes_max_ || bytes <= RecordSplitter::stored_bytes(before)) return {};
    return fail(Errc::kTooLarge, "the result is too large for its batch");
  }

 private:
  const bool is_fragment_;
  const std::size_t bytes_max_;
};

// Reduces a record to what tells where it came from. `result` is the rule's oversized result, if it
// has one.
void redact(Record& record, const Result<Record>& result, const RuleRunner::Options& options) {
  const std::vector<const Field*> kept = protected_fields(record, options);
  // A sender can repeat a name any number of times, and each costs a search.
  int sources_left = 32;
  std::vector<Field> fields;
  for (const Field& field : record.fields) {
    // The rule may be meant to hide the source too.
    const bool is_harmless =
        result && query::is_source_field(field.name) && --sources_left >= 0 &&
        std::ranges::any_of(result->fields, std::bind_front(is_same_field, std::cref(field)));
    if (is_harmless || std::ranges::count(kept, &field) > 0) fields.push_back(field);
  }
  record.fields = std::move(fields);
  record.value = to_bytes(query::Mask::kReplacement);
  const bool keeps_key = options.fixed_key || (result && result->key == record.key);
  if (record.key && !keeps_key) record.key = record.value;
}

// Replaces `record` by the result of a rule, or else marks the failure in it.
RuleRunner::Outcome adopt_result(const IngestRules::Rule& rule, Result<Record> result,
                                 const ResultLimits& limits, const RuleRunner::Options& options,
                                 Record& record) {
  if (result && is_same_record(*result, record)) return RuleRunner::Outcome::kUnchanged;
  const Result<void> accepted =
      result ? limits.check(record, *result, rule.hides() ? 0 : kGrowthLeftByRules)
             : std::unexpected(result.error());
  if (accepted) {
    record = *std::move(result);
    return RuleRunner::Outcome::kChanged;
  }
  if (rule.hides()) redact(record, result, options);
  Record marked = record;
  marked.fields.push_back({.name = std::string(kParseErrorField),
                           .value = fmt::format("ingest rule '{}': {}", rule.definition.name,
                                                accepted.error().message())});
  if (limits.check(record, marked, kGrowthLeftByReasons)) record = std::move(marked);
  return RuleRunner::Outcome::kFailed;
}

bool has_negated_term(const query::Node& node) {
  return node.kind == query::Node::Kind::kNot ||
         std::ranges::any_of(node.children, has_negated_term);
}

bool rule_matches(const IngestRules::Rule& rule, const ReadRecord& view, FragmentState* fragments) {
  const query::Node& filter = rule.pipeline.filter().root();
  if (fragments == nullptr) return query::matches_exactly(filter, view);
  // The first fragment may be stored already, so it alone decides whether the line is dropped.
  if (rule.definition.drop && fragments->has_begun) return false;
  // A fragment cannot show that the line lacks something. Truncated JSON has no fields at all.
  if (rule.definition.drop && has_negated_term(filter)) return false;
  if (query::matches_exactly(filter, view)) fragments->matched.insert(rule.definition.name);
  return fragments->matched.contains(rule.definition.name);
}

}  // namespace

RuleRunner::RuleRunner(std::shared_ptr<const IngestRules> rules, net::MemoryMeter& memory)
    : rules_(std::move(rules)),
      memory_(&memory),
      executors_(rules_->all().size()),
      counts_(rules_->all().size()) {}

bool RuleRunner::select(std::string_view stream) {
  return select(stream, [stream](const IngestRule& rule) { return rule.applies_to(stream); });
}

bool RuleRunner::select(std::string_view stream,
                        const CopyableFunction<bool(const IngestRule&)>& wanted) {
  stream_ = stream;
  selected_.clear();
  for (std::size_t i = 0; i < rules_->all().size(); ++i) {
    if (wanted(rules_->all()[i].definition)) selected_.push_back(i);
  }
  return !selected_.empty();
}

Result<RuleRunner::Outcome> RuleRunner::apply(Record& record, const Options& options) {
  if (selected_.empty() && options.fragments == nullptr) return Outcome::kUnchanged;
  received_bytes_ += quota_bytes(record);
  // After a guard has failed, a filter gives arbitrary answers, and a mask finds nothing.
  const query::MatchGuard::Suspension unguarded;
  if (options.fragments == nullptr) return run_selected(record, options);
  FragmentState& state = *options.fragments;
  Outcome outcome = Outcome::kDropped;
  if (!state.is_dropped) {
    record.value.insert(record.value.begin(), state.held.begin(), state.held.end());
    state.held.clear();
    if (state.omits_rest) record.value.clear();
    std::vector<std::string> unfinished;
    if (options.continues) unfinished = hold_back(record, options);
    TRY(memory_->check());
    TRY_ASSIGN(result, run_selected(record, options));
    outcome = result;
    for (const std::string& name : unfinished) state.omits_rest |= state.matched.contains(name);
  }
  state.has_begun = true;
  state.is_dropped = outcome == Outcome::kDropped;
  if (!options.continues) state = {};
  return outcome;
}

std::vector<std::string> RuleRunner::hold_back(Record& record, const Options& options) {
  FragmentState& state = *options.fragments;
  const std::string_view text = as_text(record.value);
  std::size_t cut = utf8_boundary(
      text, text.size() - std::min(text.size(), query::FragmentMasker::kOverlapBytes));
  struct Match {
    query::Secret range;
    const IngestRules::Rule* rule = nullptr;
  };
  std::vector<Match> matches;
  bool has_masks = false;
  for (const std::size_t index : selected_) {
    const IngestRules::Rule& rule = rules_->all()[index];
    for (const auto& mask : rule.masks) {
      has_masks = true;
      for (const query::Secret& range : bounded_mask(*mask, *memory_).find(text)) {
        if (range.match_end > cut) matches.push_back({.range = range, .rule = &rule});
      }
    }
  }
  if (!has_masks) return {};
  // The cut moves behind every match that it would divide.
  std::ranges::sort(matches, {}, [](const Match& match) { return match.range.match_begin; });
  std::vector<std::string> unfinished;
  for (const Match& match : matches) {
    if (match.range.match_begin >= cut) break;
    if (match.range.match_end == text.size()) {
      unfinished.push_back(match.rule->definition.name);
      // If the rule does not apply, the other masks still need the overlap.
      if (!rule_matches(*match.rule, view_of(record, options), &state)) continue;
    }
    cut = std::max(cut, match.range.match_end);
  }
  state.held = to_bytes(text.substr(cut));
  record.value.resize(cut);
  return unfinished;
}

Result<RuleRunner::Outcome> RuleRunner::run_selected(Record& record, const Options& options) {
  const ResultLimits limits(record, options);
  Outcome overall = Outcome::kUnchanged;
  for (const std::size_t index : selected_) {
    const IngestRules::Rule& rule = rules_->all()[index];
    // The failed rule may have been meant to produce the field that exempts this record.
    if (rule.definition.drop && overall == Outcome::kFailed) continue;
    const ReadRecord view = view_of(record, options);
    // The filter may parse the record, and the result of the stages is a copy of it.
    TRY(memory_->scratch(query::matching_bytes(view) + quota_bytes(record) +
                         2 * record.fields.size() * sizeof(Field)));
    if (!rule_matches(rule, view, options.fragments)) continue;
    RuleCounts& counts = counts_[index];
    if (rule.definition.drop) {
      ++counts.dropped;
      return Outcome::kDropped;
    }
    Result<Record> result = run_stages(index, view, record, options);
    if (!result) {
      executors_[index].reset();
      // A lack of memory fails the request, which can be retried, and not the rule.
      TRY(memory_->check());
    }
    const auto key = record.key;
    const Outcome outcome = adopt_result(rule, std::move(result), limits, options, record);
    has_changed_key_ |= record.key != key;
    if (outcome == Outcome::kUnchanged) ++counts.unchanged;
    if (outcome == Outcome::kChanged) ++counts.changed;
    if (outcome == Outcome::kFailed) ++counts.failed;
    overall = std::max(overall, outcome);
  }
  return overall;
}

ReadRecord RuleRunner::view_of(const Record& record, const Options& options) {
  fields_.clear();
  const std::vector<const Field*> own = protected_fields(record, options);
  for (const Field& field : record.fields) {
    if (is_hidden_from_rules(field.name) && std::ranges::count(own, &field) > 0) continue;
    fields_.push_back({.name = field.name, .value = field.value, .null_value = field.null_value});
  }
  // A record without a time gets that of its append.
  const auto now = []() -> TimeMs {
    const auto since_1970 = std::chrono::system_clock::now().time_since_epoch();
    return std::chrono::duration_cast<std::chrono::milliseconds>(since_1970).count();
  };
  return {.stream = stream_,
          .event_time = record.time ? *record.time : now(),
          .key = record.key.transform([](const auto& key) { return Bytes(key); }),
          .value = record.value,
          .level = record.level,
          .fields = fields_,
          .origin = record.origin};
}

Result<Record> RuleRunner::run_stages(std::size_t rule, const ReadRecord& view,
                                      const Record& record, const Options& options) {
  std::unique_ptr<query::PipelineExecutor>& executor = executors_[rule];
  if (!executor) {
    executor = std::make_unique<query::PipelineExecutor>(
        rules_->all()[rule].pipeline,
        // The result is copied while the stages still hold it.
        query::PipelineOptions{.on_memory = [memory = memory_](std::size_t bytes) {
          return memory->scratch(2 * bytes);
        }});
  }
  TRY_ASSIGN(row, executor->add(view));
  CHECK(row.has_value());
  // A parser omits the fields beyond its own limit, and may have replaced the message that had
  // them.
  constexpr std::size_t kSmallRecordBytes = std::size_t{16} << 10;
  const bool is_small = quota_bytes(record) < kSmallRecordBytes && row->fields.size() < 100;
  if (!is_small && !executor->report().warnings.empty()) {
    return fail(Errc::kTooLarge, "a stage has found too many fields");
  }
  Record result{.time = row->event_time == view.event_time ? record.time : row->event_time,
                .key = key_after(rules_->all()[rule], record, options),
                .value = {row->value.begin(), row->value.end()},
                .level = row->level,
                .origin = std::string(row->origin)};
  result.fields.reserve(row->fields.size() + record.fields.size() - view.fields.size());
  for (const FieldView& field : row->fields) {
    // A parser has found a level that it does not know. The name is reserved in a stored record.
    const bool is_level = field.name == kLevelHeader;
    if (is_level && !result.level) result.level = record.level;
    result.fields.push_back({.name = std::string(is_level ? "level_" : field.name),
                             .value = std::string(field.value),
                             .null_value = field.null_value});
  }
  restore_protected(record, options, result);
  // An idle executor keeps the memory of its last record.
  if (!is_small) executor.reset();
  return result;
}

}  // namespace lignum::ingest
