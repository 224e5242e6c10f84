#pragma once

// Finds and replaces a secret in what rules have copied from records (docs/operating/erasing.md).

#include <cstddef>
#include <map>
#include <set>
#include <string>
#include <string_view>

#include "net/proto/alert_log.pb.h"
#include "net/proto/rules.pb.h"
#include "server/alerts/rule_state.h"
#include "server/state/meta/rule_table.h"

namespace lignum::server::alerts {

// Used by one thread.
class Redactor {
 public:
  // A shorter text would match most labels, and its placeholders could double the size of a state.
  static constexpr std::size_t kTextBytesMin = 3;

  // `rules` are the current rules.
  Redactor(std::string text, const RuleSet& rules);

  // The current rules that have the text in their query, labels or annotations. Their definitions
  // are not redacted, because the evaluator would store them again.
  [[nodiscard]] const std::set<std::string>& defining_rules() const { return defining_rules_; }

  // Replaces each value that contains the text with a placeholder, and removes such series from a
  // metric. Returns false if there was none.
  bool redact(schema::AlertLogEntry& entry);

 private:
  [[nodiscard]] bool is_in(std::string_view value) const;
  [[nodiscard]] std::string placeholder_for(const std::string& value);
  // These return the number of values that they have replaced.
  int redact_value(std::string& value);
  int redact_labels(LabelList& labels);
  int redact_rule(schema::AlertRule& rule);
  int redact_series(schema::AlertRuleState& state);

  const std::string text_;
  // The text as labels and errors store it, with control characters escaped.
  const std::string visible_;
  // The text as the name of a label stores it, with underscores in place of punctuation.
  const std::string in_name_;
  std::set<std::string> defining_rules_;
  // Numbers the values of the current entry, so that different series remain different.
  std::map<std::string, std::string> placeholders_;
  std::size_t last_number_ = 0;
  // The placeholders that earlier erasures have left in the entry, in the form of label names.
  std::set<std::string> taken_;
};

}  // namespace lignum::server::alerts
