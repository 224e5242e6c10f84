// Implements the helpers shared by the history mutation tests.

#include "tests/jepsen/check/history_mutations.h"

#include <gtest/gtest.h>

#include <cctype>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "jepsen/check/history.h"
#include "jepsen/check/linearizability_checker.h"
#include "jepsen/check/violation.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "tests/jepsen/check/history_builder.h"

namespace lignum::jepsen {
namespace {

Append* pick_acked(Random& random, HistoryDraft& draft, std::uint32_t count_min) {
  return pick(random, draft.appends, [&](const Append& append) {
    return append.outcome == Outcome::kOk && append.count >= count_min &&
           kept(draft, append.offset.value_or(Offset(0))) &&
           kept(draft, append.offset.value_or(Offset(0)) + append.count);
  });
}

}  // namespace

Offset end_of(const HistoryDraft& draft) {
  const DraftLog& log = draft.logs.at(0);
  return log.start + log.values.size();
}

std::optional<std::size_t> kept(const HistoryDraft& draft, Offset offset) {
  const DraftLog& log = draft.logs.at(0);
  if (offset < log.start || offset >= log.start + log.values.size()) return std::nullopt;
  return offset - log.start;
}

Append* pick_ok(Random& random, HistoryDraft& draft) { return pick_acked(random, draft, 1); }

Append* pick_batch(Random& random, HistoryDraft& draft) { return pick_acked(random, draft, 2); }

void expect_noticed(const Mutation& mutation) {
  constexpr int kWanted = 25;
  constexpr std::uint64_t kSeedsMax = 1'000;
  int mutated = 0;
  for (std::uint64_t seed = 0; seed < kSeedsMax && mutated < kWanted; ++seed) {
    Random random(seed, "mutation");
    HistoryDraft draft = good_history(random, {.operations = 600});
    if (!mutation.mutator(random, draft)) continue;
    ++mutated;
    const CheckReport report = check_shard(kShard, draft.build());
    std::string kept;
    for (const Violation& violation : report.violations.kept()) kept += violation.describe() + "\n";
    ASSERT_GT(report.violations.count(mutation.rule), 0U)
        << mutation.name << ", seed " << seed << ": not detected as " << rule_name(mutation.rule)
        << "\n"
        << kept;
  }
  EXPECT_EQ(mutated, kWanted) << mutation.name;
}

std::string mutation_name(const testing::TestParamInfo<Mutation>& info) {
  std::string name = info.param.name;
  for (char& letter : name) {
    if (std::isalnum(static_cast<unsigned char>(letter)) == 0) letter = '_';
  }
  return name;
}

}  // namespace lignum::jepsen
