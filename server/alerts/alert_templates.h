#pragma once

// The templates in the labels or the annotations of a rule (docs/alerts.md).

#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/logql/template.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "server/alerts/rule_state.h"

namespace lignum::server::alerts {

// The templates of an alert's labels may grow by this much in all, and so may its annotations.
inline constexpr std::size_t kTemplateGrowthMax = 4096;

using LabelMap = std::map<std::string, std::string>;

// Immutable.
class AlertTemplates {
 public:
  // Validates templates before they are stored. Fails with kInvalidArgument, naming the template.
  [[nodiscard]] static Result<void> check(const LabelList& list, bool may_read_value);
  // True if version 1.0 can expand all of them.
  [[nodiscard]] static bool are_basic(const LabelList& list);

  // Fails only if `memory` refuses a regular expression. `list` must outlive the result.
  [[nodiscard]] static Result<AlertTemplates> parse(const LabelList& list,
                                                    net::MemoryMeter& memory);
  // Sets one entry of `out` for each template. A template that fails is copied as it was written. A
  // text that exceeds kTemplateGrowthMax is cut, and ends with `cut_mark`. The thread must not have
  // a MatchGuard.
  void expand(const logql::AlertVariables& variables, std::string_view cut_mark,
              LabelMap& out) const;

 private:
  struct Entry {
    const schema::AlertLabel* written = nullptr;
    std::optional<logql::LogqlTemplate> parsed = std::nullopt;
  };
  std::vector<Entry> entries_;
};

}  // namespace lignum::server::alerts
