// Mutates valid histories in one way each, and expects the checker to report the rule that was
// violated.

#include "jepsen/check/linearizability_checker.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/check/violation.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "tests/jepsen/check/history_builder.h"
#include "tests/jepsen/check/history_mutations.h"

namespace lignum::jepsen::linearizability_checker_test {
namespace {

void in_every_log(HistoryDraft& draft, const CopyableFunction<void(Values&)>& change) {
  for (auto& [replica, log] : draft.logs) change(log.values);
}

Append* pick_failed(Random& random, HistoryDraft& draft) {
  return pick(random, draft.appends,
              [](const Append& append) { return append.outcome == Outcome::kFailed; });
}

DraftRead* pick_exact(Random& random, HistoryDraft& draft) {
  return pick(random, draft.reads, [](const DraftRead& read) { return read.read.end.has_value(); });
}

// Returns a mutator that changes the end of every log, from an acknowledged record on.
HistoryMutator from_one_record(const CopyableFunction<void(Values&)>& change) {
  return with(pick_ok, [change](HistoryDraft& draft, const Append& append) {
    const std::size_t at = *kept(draft, *append.offset);
    in_every_log(draft, [&](Values& values) {
      Values tail(values.begin() + static_cast<std::ptrdiff_t>(at), values.end());
      values.resize(at, Value::unreadable());
      change(tail);
      values.insert(values.end(), tail.begin(), tail.end());
    });
  });
}

// ---------------------------------------------------------------- mutated logs

const std::vector<Mutation> kLogMutations = {
    {.name = "an acknowledged record is missing in the middle",
     .rule = Rule::kLost,
     .mutator = from_one_record([](Values& tail) { tail.erase(tail.begin()); })},
    {.name = "the acknowledged end is missing",
     .rule = Rule::kLost,
     .mutator = from_one_record([](Values& tail) { tail.clear(); })},
    {.name = "an acknowledged record is altered everywhere",
     .rule = Rule::kPhantom,
     .mutator = from_one_record([](Values& tail) { tail.front() = Value::unreadable(); })},
    {.name = "a record is there twice",
     .rule = Rule::kDuplicate,
     .mutator = from_one_record([](Values& tail) { tail.push_back(tail.front()); })},
    {.name = "a record that was never appended",
     .rule = Rule::kPhantom,
     .mutator =
         [](Random&, HistoryDraft& draft) {
           in_every_log(draft, [](Values& values) { values.emplace_back(77, 5); });
           return true;
         }},
    {.name = "two records are swapped everywhere",
     .rule = Rule::kOffset,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           const Append* const append = pick(random, draft.appends, [&](const Append& one) {
             return one.outcome == Outcome::kOk && one.count == 1 && kept(draft, *one.offset) &&
                    kept(draft, one.offset->next());
           });
           if (append == nullptr) return false;
           const std::size_t at = *kept(draft, *append->offset);
           in_every_log(draft, [&](Values& values) { std::swap(values[at], values[at + 1]); });
           return true;
         }},
    {.name = "a batch is torn by another record",
     .rule = Rule::kAtomic,
     .mutator = with(pick_batch,
                     [](HistoryDraft& draft, const Append& append) {
                       const std::size_t at = *kept(draft, *append.offset) + append.count - 1;
                       in_every_log(draft,
                                    [&](Values& values) { std::swap(values[at], values[at + 1]); });
                     })},
    {.name = "a refused append is in the log",
     .rule = Rule::kAborted,
     .mutator = with(pick_failed,
                     [](HistoryDraft& draft, const Append& append) {
                       in_every_log(draft, [&](Values& values) {
                         for (std::uint32_t i = 0; i < append.count; ++i) {
                           values.push_back(append.value.plus(i));
                         }
                       });
                     })},
    {.name = "one replica holds another record",
     .rule = Rule::kAgreement,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           Values& values = draft.logs.at(1).values;
           if (values.size() < 2) return false;
           values[random.below(values.size())] = Value(77, 5);
           return true;
         }},
    {.name = "one replica has two records swapped",
     .rule = Rule::kAgreement,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           Values& values = draft.logs.at(2).values;
           if (values.size() < 2) return false;
           const std::size_t at = random.below(values.size() - 1);
           std::swap(values[at], values[at + 1]);
           return true;
         }},
    {.name = "one replica lacks the end",
     .rule = Rule::kAgreement,
     .mutator =
         [](Random&, HistoryDraft& draft) {
           Values& values = draft.logs.at(1).values;
           if (values.empty()) return false;
           values.pop_back();
           return true;
         }},
    {.name = "one replica skips an offset",
     .rule = Rule::kHole,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           DraftLog& log = draft.logs.at(1);
           if (log.values.size() < 3) return false;
           const auto cut = static_cast<std::ptrdiff_t>(1 + random.below(log.values.size() - 2));
           draft.more_logs.push_back(
               {.chunk = {.replica = 1, .start = log.start + static_cast<std::uint64_t>(cut) + 1},
                .values = Values(log.values.begin() + cut + 1, log.values.end())});
           log.values.erase(log.values.begin() + cut, log.values.end());
           return true;
         }},
    {.name = "more is trimmed than was allowed",
     .rule = Rule::kTrim,
     .mutator =
         [](Random&, HistoryDraft& draft) {
           for (auto& [replica, log] : draft.logs) {
             if (log.values.empty()) return false;
             log.start = log.start.next();
             log.values.erase(log.values.begin());
           }
           return true;
         }},
    {.name = "no final log",
     .rule = Rule::kHistory,
     .mutator =
         [](Random&, HistoryDraft& draft) {
           draft.logs.clear();
           return true;
         }},
};

// ---------------------------------------------------------------- mutated append replies

const std::vector<Mutation> kAppendMutations = {
    {.name = "an ack names the next offset",
     .rule = Rule::kOffset,
     .mutator = with(pick_ok,
                     [](HistoryDraft&, Append& append) { append.offset = append.offset->next(); })},
    {.name = "an ack names an offset beyond the log",
     .rule = Rule::kOffset,
     .mutator = with(
         pick_ok, [](HistoryDraft& draft, Append& append) { append.offset = end_of(draft) + 5; })},
    {.name = "an ack of what was never stored",
     .rule = Rule::kLost,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           Append* const append = pick_failed(random, draft);
           const Append* const other = pick_ok(random, draft);
           if (append == nullptr || other == nullptr) return false;
           append->outcome = Outcome::kOk;
           append->offset = other->offset;
           return true;
         }},
    {.name = "an unknown outcome was called a refusal",
     .rule = Rule::kAborted,
     .mutator = with(pick_ok,
                     [](HistoryDraft&, Append& append) {
                       append.outcome = Outcome::kFailed;
                       append.offset.reset();
                     })},
    {.name = "an append took effect before its call",
     .rule = Rule::kOrder,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           Append* const append = pick_ok(random, draft);
           if (append == nullptr || *append->offset + 200 > end_of(draft)) return false;
           append->invoked += 2'000;
           append->returned += 2'000;
           return true;
         }},
    {.name = "an append took effect after its reply",
     .rule = Rule::kOrder,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           Append* const append = pick_ok(random, draft);
           if (append == nullptr || *append->offset < Offset(200)) return false;
           append->invoked -= 2'000;
           append->returned -= 2'000;
           return true;
         }},
    {.name = "a conditional append went elsewhere",
     .rule = Rule::kConditional,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           Append* const append = pick(random, draft.appends, [](const Append& one) {
             return one.outcome == Outcome::kOk && one.expected;
           });
           if (append == nullptr) return false;
           append->expected = append->expected->next();
           return true;
         }},
    {.name = "a conditional append was refused although the end was met",
     .rule = Rule::kConditional,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           // The last append must be acknowledged; otherwise it may have taken effect after the
           // refusal.
           const Append* const last = pick(random, draft.appends, [&](const Append& append) {
             return append.outcome == Outcome::kOk &&
                    *append.offset + append.count == end_of(draft);
           });
           if (last == nullptr) return false;
           draft.appends.push_back({.value = Value(60, 0),
                                    .outcome = Outcome::kMismatch,
                                    .invoked = kLate,
                                    .returned = kLate + 1,
                                    .expected = end_of(draft)});
           return true;
         }},
    {.name = "a refusal reported a stale end",
     .rule = Rule::kOrder,
     .mutator = with(pick_ok,
                     [](HistoryDraft& draft, const Append& append) {
                       draft.appends.push_back({.value = Value(60, 0),
                                                .outcome = Outcome::kMismatch,
                                                .invoked = kLate,
                                                .returned = kLate + 1,
                                                .offset = append.offset,
                                                .expected = end_of(draft)});
                     })},
    {.name = "two appends of a producer are swapped",
     .rule = Rule::kSession,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           Append* const one = pick_ok(random, draft);
           if (one == nullptr) return false;
           Append* const other = pick(random, draft.appends, [&](const Append& append) {
             return append.outcome == Outcome::kOk && append.count == one->count &&
                    append.value.client() == one->value.client() && append.value != one->value;
           });
           if (other == nullptr) return false;
           const Value first = one->value;
           const Value second = other->value;
           const auto rename = [&](Values& values) {
             for (Value& value : values) {
               for (std::uint32_t i = 0; i < one->count; ++i) {
                 if (value == first.plus(i)) {
                   value = second.plus(i);
                 } else if (value == second.plus(i)) {
                   value = first.plus(i);
                 }
               }
             }
           };
           in_every_log(draft, rename);
           for (DraftRead& read : draft.reads) rename(read.values);
           for (DraftTail& tail : draft.tails) rename(tail.values);
           std::swap(one->value, other->value);
           return true;
         }},
    {.name = "a reply before its call",
     .rule = Rule::kHistory,
     .mutator = with(pick_ok,
                     [](HistoryDraft&, Append& append) { append.returned = append.invoked - 1; })},
};

// ---------------------------------------------------------------- mutated reads and tails

const std::vector<Mutation> kReadMutations = {
    {.name = "a stale linearizable read",
     .rule = Rule::kOrder,
     .mutator = with(pick_ok,
                     [](HistoryDraft& draft, const Append& append) {
                       draft.reads.push_back({.read = {.from = *append.offset,
                                                       .end = append.offset,
                                                       .invoked = kLate,
                                                       .returned = kLate + 1},
                                              .values = {}});
                     })},
    {.name = "a read from the future",
     .rule = Rule::kOrder,
     .mutator =
         [](Random&, HistoryDraft& draft) {
           draft.reads.push_back({.read = {.from = end_of(draft),
                                           .end = end_of(draft),
                                           .invoked = -kLate,
                                           .returned = 1 - kLate},
                                  .values = {}});
           return true;
         }},
    {.name = "a follower served what was not there yet",
     .rule = Rule::kOrder,
     .mutator =
         with(pick_ok,
              [](HistoryDraft& draft, const Append& append) {
                draft.reads.push_back(
                    {.read = {.from = *append.offset, .invoked = -kLate, .returned = 1 - kLate},
                     .values = {append.value}});
              })},
    {.name = "a read was given an altered record",
     .rule = Rule::kRead,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           DraftRead* const read =
               pick(random, draft.reads, [](const DraftRead& one) { return !one.values.empty(); });
           if (read == nullptr) return false;
           read->values[random.below(read->values.size())] = Value::unreadable();
           return true;
         }},
    {.name = "a read was given a refused record",
     .rule = Rule::kRead,
     .mutator =
         with(pick_failed,
              [](HistoryDraft& draft, const Append& append) {
                draft.reads.push_back(
                    {.read = {.from = end_of(draft), .invoked = kLate, .returned = kLate + 1},
                     .values = {append.value}});
              })},
    {.name = "a read was given records beyond its end",
     .rule = Rule::kRead,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           DraftRead* const read = pick(random, draft.reads, [](const DraftRead& one) {
             return one.values.size() > 1 && one.read.end;
           });
           if (read == nullptr) return false;
           read->read.end = read->read.from;
           return true;
         }},
    {.name = "a read saw an end beyond the log",
     .rule = Rule::kShrunk,
     .mutator = with(pick_exact, [](HistoryDraft& draft,
                                    DraftRead& read) { read.read.end = end_of(draft).next(); })},
    {.name = "a read saw half a batch",
     .rule = Rule::kAtomic,
     .mutator = with(pick_batch,
                     [](HistoryDraft& draft, const Append& append) {
                       draft.reads.push_back({.read = {.from = *append.offset,
                                                       .end = append.offset->next(),
                                                       .invoked = append.invoked,
                                                       .returned = append.returned},
                                              .values = {append.value}});
                     })},
    {.name = "a read was served what others were told is trimmed",
     .rule = Rule::kTrim,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           const Trimmed* const reported =
               pick(random, draft.trimmed, [](const Trimmed&) { return true; });
           if (reported == nullptr) return false;
           const Append* const append = pick(random, draft.appends, [&](const Append& one) {
             return one.outcome == Outcome::kOk && *one.offset < reported->first_kept;
           });
           if (append == nullptr) return false;
           draft.reads.push_back({.read = {.from = *append->offset,
                                           .end = end_of(draft),
                                           .invoked = kLate,
                                           .returned = kLate + 1},
                                  .values = {append->value}});
           return true;
         }},
    {.name = "a read was told of more trimming than was allowed",
     .rule = Rule::kTrim,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           Trimmed* const reported =
               pick(random, draft.trimmed, [](const Trimmed&) { return true; });
           if (reported == nullptr) return false;
           reported->first_kept = end_of(draft).next();
           return true;
         }},
};

// Picks a delivery that is followed by another delivery of the same tail.
DraftTail* pick_delivery(Random& random, HistoryDraft& draft) {
  return pick(random, draft.tails, [&](const DraftTail& one) {
    return !one.values.empty() &&
           std::any_of(std::next(draft.tails.begin(), &one - draft.tails.data() + 1),
                       draft.tails.end(), [&](const DraftTail& later) {
                         return later.tail.client == one.tail.client && !later.values.empty();
                       });
  });
}

std::vector<DraftTail>::iterator position_of(HistoryDraft& draft, const DraftTail& tail) {
  return std::next(draft.tails.begin(), &tail - draft.tails.data());
}

const std::vector<Mutation> kTailMutations = {
    {.name = "a tail skipped records",
     .rule = Rule::kTail,
     .mutator = with(pick_delivery,
                     [](HistoryDraft& draft, const DraftTail& tail) {
                       draft.tails.erase(position_of(draft, tail));
                     })},
    {.name = "a tail repeated records",
     .rule = Rule::kTail,
     .mutator = with(pick_delivery,
                     [](HistoryDraft& draft, const DraftTail& tail) {
                       draft.tails.insert(position_of(draft, tail), tail);
                     })},
    {.name = "a tail delivered an altered record",
     .rule = Rule::kRead,
     .mutator = with(pick_delivery,
                     [](HistoryDraft&, DraftTail& tail) { tail.values.front() = Value(77, 5); })},
    {.name = "a tail delivered what was not there yet",
     .rule = Rule::kOrder,
     .mutator = with(pick_delivery, [](HistoryDraft&, DraftTail& tail) { tail.tail.at = -kLate; })},
    {.name = "a tail that was never started",
     .rule = Rule::kHistory,
     .mutator =
         [](Random&, HistoryDraft& draft) {
           draft.tails.push_back({.tail = {.client = 40, .at = kLate}, .values = {}});
           return true;
         }},
    {.name = "a tail's gap goes too far",
     .rule = Rule::kTrim,
     .mutator =
         [](Random&, HistoryDraft& draft) {
           draft.tails.push_back(
               {.tail = {.client = 40, .event = TailEvent::kStart, .at = kLate}, .values = {}});
           draft.tails.push_back({.tail = {.client = 40,
                                           .event = TailEvent::kGap,
                                           .to = draft.logs.at(0).start.next(),
                                           .at = kLate},
                                  .values = {}});
           return true;
         }},
    {.name = "a replica's committed end went back",
     .rule = Rule::kShrunk,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           const Watermark* const mark = pick(
               random, draft.watermarks, [](const Watermark& one) { return one.end > Offset(0); });
           if (mark == nullptr) return false;
           draft.watermarks.push_back({.replica = mark->replica, .end = Offset(0), .at = kLate});
           return true;
         }},
    {.name = "a replica's committed end is beyond the log",
     .rule = Rule::kShrunk,
     .mutator =
         [](Random&, HistoryDraft& draft) {
           draft.watermarks.push_back({.replica = 1, .end = end_of(draft).next(), .at = kLate});
           return true;
         }},
    {.name = "a replica committed what was not there yet",
     .rule = Rule::kOrder,
     .mutator =
         [](Random&, HistoryDraft& draft) {
           draft.watermarks.push_back({.replica = 9, .end = end_of(draft), .at = -kLate});
           return true;
         }},
    {.name = "a replica has another chain value",
     .rule = Rule::kChain,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           const Chain* const chain = pick(random, draft.chains, [](const Chain&) { return true; });
           if (chain == nullptr) return false;
           draft.chains.push_back({.who = 7, .end = chain->end, .hash = {.low = 1, .high = 2}});
           return true;
         }},
};

// ----------------------------------------------------------------

class HistoryMutationTest : public testing::TestWithParam<Mutation> {};

TEST_P(HistoryMutationTest, ViolatesExpectedRule) { expect_noticed(GetParam()); }

INSTANTIATE_TEST_SUITE_P(Logs, HistoryMutationTest, testing::ValuesIn(kLogMutations),
                         mutation_name);
INSTANTIATE_TEST_SUITE_P(Appends, HistoryMutationTest, testing::ValuesIn(kAppendMutations),
                         mutation_name);
INSTANTIATE_TEST_SUITE_P(Reads, HistoryMutationTest, testing::ValuesIn(kReadMutations),
                         mutation_name);
INSTANTIATE_TEST_SUITE_P(Tails, HistoryMutationTest, testing::ValuesIn(kTailMutations),
                         mutation_name);

// ---------------------------------------------------------------- the report

TEST(LogCheck, ReportsConflictingOperations) {
  ShardHistory history;
  history.add(Append{.value = Value(3, 7),
                     .outcome = Outcome::kOk,
                     .invoked = 100,
                     .returned = 180,
                     .offset = Offset(0)});
  history.add(
      Read{.client = 9, .from = Offset(0), .end = Offset(0), .invoked = 190, .returned = 220}, {});
  history.add_log({.replica = 1, .start = Offset(0)}, std::vector{Value(3, 7)});
  const CheckReport report = check_shard(kShard, history);
  ASSERT_EQ(report.violations.kept().size(), 1U);
  EXPECT_EQ(report.violations.kept().front().describe(),
            "order: shard 1/0 at 0: the append of 3.7 [100, 180] at 0 ended before the read of "
            "client 9 [190, 220] that saw the end 0 began, but has to come after it in the order "
            "of the log");
}

TEST(LogCheck, CountsViolationsBeyondRetainedLimit) {
  ShardHistory history;
  Values log;
  for (std::uint64_t i = 0; i < 1'000; ++i) log.emplace_back(1, i);
  history.add(Append{.value = Value(2, 0), .count = 1'000});
  history.add_log({.replica = 1, .start = Offset(0)}, log);
  const CheckReport report = check_shard(kShard, history);
  EXPECT_EQ(report.violations.count(Rule::kPhantom), 1'000U);
  EXPECT_EQ(report.violations.kept().size(), Violations::kKeptMax);
}

TEST(LogCheck, ChecksShardsIndependently) {
  History history;
  for (std::uint32_t shard = 0; shard < 3; ++shard) {
    ShardHistory& part = history.shard({.stream = StreamId(1), .shard = ShardNumber(shard)});
    part.add(Append{.value = Value(1, shard),
                    .outcome = Outcome::kOk,
                    .invoked = 1,
                    .returned = 2,
                    .offset = Offset(0)});
    // The second shard lost its record.
    part.add_log({.replica = 1, .start = Offset(0)},
                 shard == 1 ? Values() : Values{Value(1, shard)});
  }
  const CheckReport report = check_history(history);
  EXPECT_EQ(report.shards, 3U);
  EXPECT_EQ(report.operations, 3U);
  EXPECT_EQ(report.records, 2U);
  ASSERT_EQ(report.violations.total(), 1U);
  EXPECT_EQ(report.violations.kept().front().shard.shard, ShardNumber(1));
  EXPECT_EQ(report.violations.kept().front().rule, Rule::kLost);
}

// An absurd end offset causes a violation, not a huge allocation.
TEST(LogCheck, RejectsLogFarLongerThanAllAppends) {
  ShardHistory history;
  history.add_log({.replica = 1, .start = Offset(2'000'000'000)}, std::vector{Value(3, 7)});
  EXPECT_EQ(check_shard(kShard, history).violations.count(Rule::kPhantom), 1U);
}

}  // namespace
}  // namespace lignum::jepsen::linearizability_checker_test
