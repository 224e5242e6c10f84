#include "server/alerts/alert_templates.h"

#include <re2/re2.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "net/logql/template.h"
#include "net/proto/rules.pb.h"
#include "net/wire/memory_meter.h"
#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "server/alerts/rule_plan.h"
#include "server/alerts/rule_state.h"
#include "storage/query/match_cancellation.h"
#include "storage/text/utf8.h"

namespace lignum::server::alerts {

Result<void> AlertTemplates::check(const LabelList& list, bool may_read_value) {
  net::Grant grant = limited_grant(std::size_t{4} << 20);
  net::MemoryMeter memory(grant, {});
  for (const schema::AlertLabel& label : list) {
    const auto refuse = [&label](const std::string& why) {
      return fail(Errc::kInvalidArgument, label.name() + ": " + why);
    };
    const auto parsed =
        logql::LogqlTemplate::parse(label.value(), memory, logql::TemplateDialect::kAlert);
    if (!memory.check()) return refuse("use fewer or simpler regular expressions in the templates");
    if (!parsed) return refuse(parsed.error().message());
    if (parsed->reads_value() && !may_read_value) {
      return refuse("a label cannot contain $value, because each new value would be a new alert");
    }
  }
  return {};
}

bool AlertTemplates::are_basic(const LabelList& list) {
  static const re2::RE2 kBasic(R"(\{\{\s*(\$value|\.Value|(\$labels|\.Labels)\.\w+)\s*\}\})");
  return std::ranges::none_of(list, [](const schema::AlertLabel& label) {
    std::string rest = label.value();
    re2::RE2::GlobalReplace(&rest, kBasic, " ");
    return rest.contains("{{");
  });
}

Result<AlertTemplates> AlertTemplates::parse(const LabelList& list, net::MemoryMeter& memory) {
  AlertTemplates templates;
  for (const schema::AlertLabel& label : list) {
    auto parsed =
        logql::LogqlTemplate::parse(label.value(), memory, logql::TemplateDialect::kAlert);
    // Labels identify an alert, so their text must not depend on how much memory is free.
    TRY(memory.check());
    templates.entries_.push_back({.written = &label});
    if (parsed) templates.entries_.back().parsed = *std::move(parsed);
  }
  return templates;
}

void AlertTemplates::expand(const logql::AlertVariables& variables, std::string_view cut_mark,
                            LabelMap& out) const {
  // The receiver waits meanwhile, for up to 1,000 alerts. The limit counts work instead of time, so
  // that an alert has the same labels in every request. The guard fails at its first check.
  constexpr std::uint64_t kWorkMax = std::uint64_t{256} << 10;
  query::MatchGuard guard([] { return Result<void>(fail(Errc::kTooLarge, "too much work")); });
  guard.add_work(query::MatchGuard::kWorkPerCheck - kWorkMax);
  std::size_t left = kTemplateGrowthMax;
  for (const auto& [written, parsed] : entries_) {
    std::string text = written->value();
    left += text.size();
    // A function that is interrupted returns a part of its result. Later ones fail by themselves.
    const bool had_work_left = guard.status().has_value();
    if (parsed) text = parsed->render(variables, left).value_or(text);
    if (had_work_left && !guard.status()) text = written->value();
    // `trunc` and `substr` count bytes, and receivers refuse JSON that is not UTF-8.
    if (!is_utf8(text)) text = visible(text);
    if (text.size() > left) text.erase(utf8_boundary(text, left)).append(cut_mark);
    left -= std::min(left, text.size());
    out[written->name()] = std::move(text);
  }
}

}  // namespace lignum::server::alerts
