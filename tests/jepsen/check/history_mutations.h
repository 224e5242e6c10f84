#pragma once

// Ways to spoil a good history, and the test that each is noticed.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/check/violation.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "tests/jepsen/check/history_builder.h"

namespace lignum::jepsen {

inline constexpr ShardKey kShard{.stream = StreamId(1), .shard = ShardNumber(0)};
// After everything that a good history holds.
inline constexpr Moment kLate = 1'000'000;

// False where the history has nothing to spoil in this way; another seed is tried then.
using HistoryMutator = std::function<bool(Random&, HistoryDraft&)>;

struct Mutation {
  const char* name;
  Rule rule;
  HistoryMutator mutator;
};

[[nodiscard]] Offset end_of(const HistoryDraft& draft);
// The place in a log of the offset, where it is kept.
[[nodiscard]] std::optional<std::size_t> kept(const HistoryDraft& draft, Offset offset);

template <class Item, class Wanted>
Item* pick(Random& random, std::vector<Item>& items, const Wanted& wanted) {
  std::vector<Item*> found;
  for (Item& item : items) {
    if (wanted(item)) found.push_back(&item);
  }
  return found.empty() ? nullptr : found[random.below(found.size())];
}

// An acknowledged append of at least so many records, whose place is not trimmed.
[[nodiscard]] Append* pick_ok(Random& random, HistoryDraft& draft, std::uint32_t count_min = 1);

// Spoils many good histories in this way, and expects that its rule notices each.
void expect_noticed(const Mutation& mutation);
// Of a parameterised test.
[[nodiscard]] std::string mutation_name(const testing::TestParamInfo<Mutation>& info);

}  // namespace lignum::jepsen
