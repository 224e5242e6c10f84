#pragma once

// Helpers for mutating a valid history and asserting that the checker detects the mutation.

#include <gtest/gtest.h>

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/check/violation.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "tests/jepsen/check/history_builder.h"

namespace lignum::jepsen {

inline constexpr ShardKey kShard{.stream = StreamId(1), .shard = ShardNumber(0)};
// Later than every event of a generated history.
inline constexpr Moment kLate = 1'000'000;

// Returns false if the mutation does not apply to the history; the caller then tries another seed.
using HistoryMutator = CopyableFunction<bool(Random&, HistoryDraft&)>;

struct Mutation {
  const char* name;
  Rule rule;
  HistoryMutator mutator;
};

[[nodiscard]] Offset end_of(const HistoryDraft& draft);
// Returns the index of `offset` in the final log, if the log contains it.
[[nodiscard]] std::optional<std::size_t> kept(const HistoryDraft& draft, Offset offset);

template <class Item, class Wanted>
Item* pick(Random& random, std::vector<Item>& items, const Wanted& wanted) {
  std::vector<Item*> found;
  for (Item& item : items) {
    if (wanted(item)) found.push_back(&item);
  }
  return found.empty() ? nullptr : found[random.below(found.size())];
}

// Picks an acknowledged, untrimmed append.
[[nodiscard]] Append* pick_ok(Random& random, HistoryDraft& draft);
// Like pick_ok(), for an append of at least two records.
[[nodiscard]] Append* pick_batch(Random& random, HistoryDraft& draft);

// Returns a mutator that calls `change(draft, item)` with the item that `picker` picks. It does not
// apply to a history without such an item.
template <class Item, class Change>
HistoryMutator with(Item* (*picker)(Random&, HistoryDraft&), const Change& change) {
  return [picker, change](Random& random, HistoryDraft& draft) {
    Item* const item = picker(random, draft);
    if (item == nullptr) return false;
    change(draft, *item);
    return true;
  };
}

// Applies the mutation to many valid histories, and expects a violation of its rule in each.
void expect_noticed(const Mutation& mutation);
// Returns the name of the parameterized test.
[[nodiscard]] std::string mutation_name(const testing::TestParamInfo<Mutation>& info);

}  // namespace lignum::jepsen
