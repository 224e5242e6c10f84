// Mutates the reads of valid histories that select records by label, time or start position.

#include <gtest/gtest.h>

#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/check/violation.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "tests/jepsen/check/history_builder.h"
#include "tests/jepsen/check/history_mutations.h"

namespace lignum::jepsen::reader_check_test {
namespace {

// Adds a tail that starts at `from`, followed by one more event.
void add_tail(HistoryDraft& draft, Offset from, const Tail& event) {
  Tail next = event;
  next.client = 40;
  next.from = from;
  next.at = kLate;
  draft.tails.push_back(
      {.tail = {.client = 40, .event = TailEvent::kStart, .from = from, .at = kLate},
       .values = {}});
  draft.tails.push_back({.tail = next, .values = {}});
}

// Picks a delivery of a filtered tail.
DraftTail* pick_choice(Random& random, HistoryDraft& draft) {
  return pick(random, draft.tails, [&](const DraftTail& one) {
    return one.tail.event == TailEvent::kRecords && one.tail.wanted != Wanted{} &&
           kept(draft, one.tail.from);
  });
}

// Picks a search whose result is untrimmed and is not the first offset searched.
Search* pick_search(Random& random, HistoryDraft& draft) {
  return pick(random, draft.searches, [&](const Search& one) {
    return one.found && *one.found > one.start && kept(draft, *one.found);
  });
}

const std::vector<Mutation> kChoiceMutations = {
    {.name = "a tail skipped a matching record",
     .rule = Rule::kMissed,
     .mutator = with(pick_ok,
                     [](HistoryDraft& draft, const Append& append) {
                       add_tail(draft, *append.offset,
                                {.event = TailEvent::kPass, .to = append.offset->next()});
                     })},
    {.name = "a tail ended before a record that it wanted",
     .rule = Rule::kMissed,
     .mutator = with(pick_ok,
                     [](HistoryDraft& draft, const Append& append) {
                       add_tail(draft, *append.offset,
                                {.event = TailEvent::kEnd, .to = append.offset->next()});
                     })},
    {.name = "a tail began after a matching record",
     .rule = Rule::kMissed,
     .mutator = with(pick_ok,
                     [](HistoryDraft& draft, const Append& append) {
                       add_tail(draft, Offset(0),
                                {.event = TailEvent::kBegin, .to = append.offset->next()});
                     })},
    {.name = "a tail began after a record that was appended later",
     .rule = Rule::kMissed,
     .mutator = with(pick_ok,
                     [](HistoryDraft& draft, const Append& append) {
                       add_tail(draft, Offset(0),
                                {.event = TailEvent::kBegin,
                                 .to = append.offset->next(),
                                 .wanted = {.called_after = append.invoked - 1}});
                     })},
    {.name = "a tail was given a label that it did not want",
     .rule = Rule::kMissed,
     .mutator = with(pick_choice,
                     [](HistoryDraft&, DraftTail& tail) {
                       tail.tail.wanted.labels = ~tail.tail.wanted.labels;
                     })},
    {.name = "a tail was given a record after its end time",
     .rule = Rule::kMissed,
     .mutator = with(pick_choice,
                     [](HistoryDraft&, DraftTail& one) { one.tail.wanted.until = wall_time(1); })},
    {.name = "a record has two append times",
     .rule = Rule::kTime,
     .mutator = with(pick_ok,
                     [](HistoryDraft& draft, const Append& append) {
                       draft.append_times.push_back(
                           {.who = 40, .from = *append.offset, .time = wall_time(kLate)});
                     })},
    {.name = "a record is older than the one before it",
     .rule = Rule::kTime,
     .mutator =
         [](Random& random, HistoryDraft& draft) {
           AppendTimes* const times = pick(random, draft.append_times, [](const AppendTimes& one) {
             return one.from > Offset(0);
           });
           if (times == nullptr) return false;
           times->time = wall_time(-kLate);
           return true;
         }},
    {.name = "a search found too late a record",
     .rule = Rule::kTime,
     .mutator = with(pick_search,
                     [](HistoryDraft&, Search& search) { search.found = search.found->next(); })},
    {.name = "a search found too early a record",
     .rule = Rule::kTime,
     .mutator = with(
         pick_search,
         [](HistoryDraft&, Search& search) { search.found = Offset(search.found->value() - 1); })},
    {.name = "a search found nothing where there is something",
     .rule = Rule::kTime,
     .mutator = with(pick_search, [](HistoryDraft&, Search& search) { search.found.reset(); })},
};

class ReaderMutationTest : public testing::TestWithParam<Mutation> {};

TEST_P(ReaderMutationTest, ViolatesExpectedRule) { expect_noticed(GetParam()); }

INSTANTIATE_TEST_SUITE_P(Readers, ReaderMutationTest, testing::ValuesIn(kChoiceMutations),
                         mutation_name);

}  // namespace
}  // namespace lignum::jepsen::reader_check_test
