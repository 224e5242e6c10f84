// Tests which batches of idempotent producers are accepted, deduplicated or rejected.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <map>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/state/shard/producer_table.h"
#include "storage/format/record_batch.h"

namespace lignum::server::producer_table_test {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;

constexpr ProducerId kProducer{77};
constexpr std::int32_t kLast = std::numeric_limits<std::int32_t>::max();

ProducerInfo producer_info(std::int32_t sequence, std::int16_t epoch = 0) {
  return {.id = kProducer, .epoch = epoch, .base_sequence = sequence};
}

// Returns a producer state whose last batches had these sequence ranges.
template <class... Batches>
ProducerState session_of(std::int16_t epoch, Batches... batches) {
  return {.epoch = epoch, .batches = {batches...}};
}

ProducedBatch batch(std::int32_t first, std::int32_t last, std::uint64_t base = 0) {
  return {.first_sequence = first, .last_sequence = last, .base_offset = Offset(base)};
}

Errc refusal(const ProducerVerdict& verdict) {
  const auto* error = std::get_if<Error>(&verdict);
  return error == nullptr ? Errc{} : error->code();
}
bool accepts(const ProducerVerdict& verdict) {
  return std::holds_alternative<ProducerAccepts>(verdict);
}

TEST(Producer, NewProducerStartsAtSequenceZero) {
  EXPECT_TRUE(accepts(check_producer_batch(nullptr, std::nullopt, producer_info(0), 3)));
  EXPECT_TRUE(accepts(check_producer_batch(nullptr, std::nullopt, producer_info(0, 5), 3)));
  EXPECT_EQ(refusal(check_producer_batch(nullptr, std::nullopt, producer_info(1), 3)),
            Errc::kUnknownProducer);
}

// Any ID up to the highest evicted one may have been evicted too.
TEST(Producer, PossiblyEvictedProducerIsNotTreatedAsNew) {
  const ProducerId younger(kProducer.value() + 1);
  const ProducerId older(kProducer.value() - 1);
  EXPECT_TRUE(accepts(check_producer_batch(nullptr, older, producer_info(0), 3)));
  for (const ProducerId evicted : {kProducer, younger}) {
    const auto verdict = check_producer_batch(nullptr, evicted, producer_info(0), 3);
    ASSERT_EQ(refusal(verdict), Errc::kUnknownProducer);
    EXPECT_THAT(std::get<Error>(verdict).message(),
                AllOf(HasSubstr("producer 77"), HasSubstr("request a new producer id")));
    EXPECT_EQ(refusal(check_producer_batch(nullptr, evicted, producer_info(0, 5), 3)),
              Errc::kUnknownProducer)
        << "whatever its epoch";
  }
  // A producer that still has state is unaffected.
  const auto session = session_of(0, batch(0, 9));
  EXPECT_TRUE(accepts(check_producer_batch(&session, younger, producer_info(10), 1)));
}

TEST(Producer, RequiresNextSequence) {
  const auto session = session_of(2, batch(0, 9));
  EXPECT_TRUE(accepts(check_producer_batch(&session, std::nullopt, producer_info(10, 2), 1)));
  EXPECT_EQ(refusal(check_producer_batch(&session, std::nullopt, producer_info(11, 2), 1)),
            Errc::kOutOfSequence);
  EXPECT_EQ(refusal(check_producer_batch(&session, std::nullopt, producer_info(9, 2), 1)),
            Errc::kOutOfSequence);
}

TEST(Producer, ABatchThatIsRememberedIsADuplicate) {
  const auto session = session_of(2, batch(0, 9, 100), batch(10, 10, 200), batch(11, 14, 300));
  for (const ProducedBatch& original : session.batches) {
    const auto records =
        static_cast<std::uint32_t>(original.last_sequence - original.first_sequence + 1);
    const auto verdict = check_producer_batch(&session, std::nullopt,
                                              producer_info(original.first_sequence, 2), records);
    const auto* duplicate = std::get_if<ProducerDuplicate>(&verdict);
    ASSERT_NE(duplicate, nullptr);
    EXPECT_EQ(duplicate->original, original);
  }
  // The same beginning with another length is another batch.
  EXPECT_EQ(refusal(check_producer_batch(&session, std::nullopt, producer_info(0, 2), 9)),
            Errc::kOutOfSequence);
}

TEST(Producer, ANewerEpochFencesAndBeginsAtZero) {
  const auto session = session_of(2, batch(0, 9));
  EXPECT_EQ(refusal(check_producer_batch(&session, std::nullopt, producer_info(10, 1), 1)),
            Errc::kProducerFenced);
  EXPECT_TRUE(accepts(check_producer_batch(&session, std::nullopt, producer_info(0, 3), 1)));
  EXPECT_EQ(refusal(check_producer_batch(&session, std::nullopt, producer_info(10, 3), 1)),
            Errc::kOutOfSequence);
}

TEST(Producer, SequencesWrapToZero) {
  EXPECT_EQ(sequence_after(kLast, 1), 0);
  EXPECT_EQ(sequence_after(kLast - 1, 4), 2);
  EXPECT_EQ(sequence_after(0, 7), 7);
  // A batch across the wrap: kLast - 1, kLast, 0, 1.
  const auto before = session_of(0, batch(0, kLast - 2));
  EXPECT_TRUE(accepts(check_producer_batch(&before, std::nullopt, producer_info(kLast - 1), 4)));
  const auto after = session_of(0, batch(kLast - 1, 1, 55));
  EXPECT_TRUE(std::holds_alternative<ProducerDuplicate>(
      check_producer_batch(&after, std::nullopt, producer_info(kLast - 1), 4)));
  EXPECT_TRUE(accepts(check_producer_batch(&after, std::nullopt, producer_info(2), 1)));
  const auto exact = session_of(0, batch(5, kLast));
  EXPECT_TRUE(accepts(check_producer_batch(&exact, std::nullopt, producer_info(0), 1)));
}

TEST(ProducerTable, RemembersTheLastFive) {
  ProducerTable table;
  for (std::int32_t i = 0; i < 7; ++i) {
    EXPECT_EQ(table.record(producer_info(i), batch(i, i)), std::nullopt);
  }
  const auto session = table.find(kProducer);
  ASSERT_TRUE(session);
  ASSERT_EQ(session->batches.size(), 5U);
  EXPECT_EQ(session->batches.front().first_sequence, 2);
  EXPECT_EQ(session->batches.back().first_sequence, 6);
}

TEST(ProducerTable, ANewEpochForgetsTheBatchesOfTheOld) {
  ProducerTable table;
  table.record(producer_info(0, 1), batch(0, 4));
  table.record(producer_info(0, 2), batch(0, 2));
  ASSERT_EQ(table.find(kProducer)->batches.size(), 1U);
  EXPECT_EQ(table.find(kProducer)->epoch, 2);
}

TEST(ProducerTable, EvictsLeastRecentlyUsedProducer) {
  ProducerTable table;
  std::uint64_t index = 0;
  const auto touch = [&](std::int64_t id) {
    ++index;
    return table.record({.id = ProducerId(id)}, batch(0, 0, index));
  };
  for (std::size_t id = 0; id < ProducerTable::kSessionsMax; ++id) {
    EXPECT_EQ(touch(static_cast<std::int64_t>(id)), std::nullopt);
  }
  EXPECT_EQ(touch(0), std::nullopt);
  EXPECT_EQ(touch(1'000'000), ProducerId(1));
  EXPECT_EQ(touch(1'000'001), ProducerId(2));
  EXPECT_EQ(table.size(), ProducerTable::kSessionsMax);
  EXPECT_TRUE(table.find(ProducerId(0)));
  EXPECT_FALSE(table.find(ProducerId(1)));
}

TEST(ProducerTable, TracksHighestEvictedId) {
  ProducerTable table(2);
  std::uint64_t index = 0;
  const auto touch = [&](std::int64_t id) {
    ++index;
    return table.record({.id = ProducerId(id)}, batch(0, 0, index));
  };
  touch(20);
  touch(9);
  EXPECT_EQ(table.evicted(), std::nullopt);
  EXPECT_EQ(touch(10), ProducerId(20));
  EXPECT_EQ(table.evicted(), ProducerId(20));
  EXPECT_EQ(touch(30), ProducerId(9));
  EXPECT_EQ(table.evicted(), ProducerId(20)) << "it never falls";
  touch(31);
  EXPECT_EQ(touch(32), ProducerId(30));
  EXPECT_EQ(table.evicted(), ProducerId(30));
}

// Ids derived from content are not allocated in order, so forgetting one says nothing of others.
TEST(ProducerTable, ContentIdsEvictNoProducer) {
  ProducerTable table(2);
  std::uint64_t index = 0;
  const auto touch = [&](ProducerId id) {
    ++index;
    return table.record({.id = id}, batch(0, 0, index));
  };
  const auto content = [](std::int64_t number) { return ProducerId(kContentIds.value() + number); };
  const auto judge = [&](ProducerId id, std::uint32_t records) {
    const auto session = table.find(id);
    return check_producer_batch(session ? &*session : nullptr, table.evicted(), {.id = id},
                                records);
  };
  touch(ProducerId(5));
  touch(content(900));
  touch(content(7));
  EXPECT_EQ(touch(content(8)), content(900));
  EXPECT_EQ(table.evicted(), std::nullopt);
  EXPECT_TRUE(table.find(ProducerId(5)));
  EXPECT_EQ(table.size(), 1U);
  EXPECT_TRUE(std::holds_alternative<ProducerDuplicate>(judge(content(7), 1)));
  EXPECT_TRUE(accepts(judge(content(900), 1))) << "forgotten, so it may be appended";
  EXPECT_TRUE(accepts(judge(ProducerId(1), 1))) << "no producer was forgotten";
}

TEST(ProducerTable, RestoreRejectsInconsistentState) {
  ProducerTable table;
  const auto session = session_of(0, batch(0, 1));
  EXPECT_TRUE(table.restore(ProducerId(1), session));
  EXPECT_EQ(table.restore(ProducerId(1), session).error().code(), Errc::kCorrupt);
  EXPECT_EQ(table.restore(ProducerId(2), session).error().code(), Errc::kCorrupt)
      << "two producers touched by one entry";
}

ProducerId content_id(std::uint64_t number) {
  return ProducerId(kContentIds.value() + static_cast<std::int64_t>(number));
}

TEST(ProducerTable, RestoreRejectsInconsistentContentIds) {
  ProducerTable table(2);
  const auto restore = [&](std::uint64_t number, std::uint64_t base) {
    return table.restore(content_id(number), session_of(0, batch(0, 0, base))).has_value();
  };
  EXPECT_TRUE(restore(1, 10));
  EXPECT_FALSE(restore(1, 11)) << "the same id";
  EXPECT_FALSE(restore(2, 10)) << "the same offset";
  EXPECT_TRUE(restore(2, 9));
  EXPECT_FALSE(restore(3, 12)) << "the table is full";
}

// A stream has four shards by default, and must stay well below 0.7 MiB.
TEST(ProducerTable, ContentIdsTakeMemoryOnDemandAndAtMost128KiB) {
  ProducerTable table;
  EXPECT_EQ(table.memory_bytes(), 0U);
  table.record({.id = content_id(0)}, batch(0, 0, 0));
  EXPECT_LT(table.memory_bytes(), 100U);
  for (std::uint64_t i = 1; i < 3 * ProducerTable::kContentsMax; ++i)
    table.record({.id = content_id(i)}, batch(0, 0, i));
  EXPECT_GT(table.memory_bytes(), ProducerTable::kContentsMax * sizeof(ProducedBatch));
  EXPECT_LE(table.memory_bytes(), std::size_t{128} << 10);
  table.evict_all();
  EXPECT_EQ(table.memory_bytes(), 0U);
}

using SavedProducers = std::vector<std::pair<ProducerId, ProducerState>>;

// The rules of version 1.0.0, which a replica of any version must follow.
struct ProducerTableModel {
  std::size_t sessions_max = 0;
  std::map<ProducerId, ProducerState> sessions{};
  std::optional<ProducerId> evicted{};

  std::optional<ProducerId> record(const ProducerInfo& info, const ProducedBatch& produced) {
    const bool is_content = is_content_id(info.id);
    ProducerState& session = sessions[info.id];
    if (is_content || info.epoch != session.epoch) session.batches.clear();
    session.epoch = info.epoch;
    session.batches.push_back(produced);
    if (session.batches.size() > ProducerState::kBatchesMax)
      session.batches.erase(session.batches.begin());
    std::size_t rivals = 0;
    std::pair oldest(produced.base_offset, info.id);
    for (const auto& [id, each] : sessions) {
      if (is_content_id(id) != is_content) continue;
      ++rivals;
      oldest = std::min(oldest, std::pair(each.batches.back().base_offset, id));
    }
    if (rivals <= sessions_max) return std::nullopt;
    evict(oldest.second);
    return oldest.second;
  }
  void evict(ProducerId id) {
    sessions.erase(id);
    if (!is_content_id(id)) evicted = std::max(evicted.value_or(id), id);
  }
};

SavedProducers saved_producers(const ProducerTable& table) {
  SavedProducers saved;
  table.for_each(
      [&](ProducerId id, const ProducerState& session) { saved.emplace_back(id, session); });
  return saved;
}

// Replaces the table by one that is loaded from its states, in any order.
void restore_shuffled(ProducerTable& table, std::size_t sessions_max, Random& random) {
  SavedProducers saved = saved_producers(table);
  ProducerTable restored(sessions_max);
  restored.restore_evicted(table.evicted());
  for (; !saved.empty(); saved.pop_back()) {
    std::swap(saved.back(), saved[random.below(saved.size())]);
    ASSERT_TRUE(restored.restore(saved.back().first, saved.back().second));
  }
  ASSERT_TRUE(restored == table);
  table = std::move(restored);
}

void compare_with_model(std::size_t sessions_max, Random& random) {
  ProducerTable table(sessions_max);
  ProducerTableModel model{.sessions_max = sessions_max};
  // Half of the ids are remembered once the table is full.
  const auto random_id = [&] {
    const std::uint64_t number = random.below(2 * sessions_max + 1);
    return random.below(4) == 0 ? ProducerId(static_cast<std::int64_t>(number))
                                : content_id(number);
  };
  constexpr std::int32_t kSteps = 3000;
  Offset next;
  for (std::int32_t step = 0; step < kSteps; ++step) {
    const ProducerInfo info{.id = random_id(),
                            .epoch = static_cast<std::int16_t>(random.below(8) / 7)};
    const ProducedBatch produced{.first_sequence = step,
                                 .last_sequence = step + 1,
                                 .base_offset = next,
                                 .append_time = wall_time(step),
                                 .chain = {.low = random.next(), .high = random.next()}};
    next = next + (1 + random.below(3));
    ASSERT_EQ(table.record(info, produced), model.record(info, produced)) << "step " << step;
    if (step == kSteps / 2) {
      table.evict_all();
      while (!model.sessions.empty()) model.evict(model.sessions.begin()->first);
    }
    const ProducerId wanted = random_id();
    const auto known = model.sessions.find(wanted);
    ASSERT_EQ(table.find(wanted),
              known == model.sessions.end() ? std::nullopt : std::optional(known->second));
    ASSERT_EQ(table.evicted(), model.evicted);
    ASSERT_EQ(table.empty(), model.sessions.empty());
    if (random.below(100) != 0) continue;
    ASSERT_EQ(saved_producers(table), SavedProducers(model.sessions.begin(), model.sessions.end()));
    ASSERT_NO_FATAL_FAILURE(restore_shuffled(table, sessions_max, random));
  }
}

TEST(ProducerTable, RandomBatchesAndRestoresMatchTheModel) {
  for (const std::size_t sessions_max : {1U, 2U, 7U, 64U, 300U}) {
    SCOPED_TRACE(sessions_max);
    Random random(sessions_max);
    compare_with_model(sessions_max, random);
  }
}

}  // namespace
}  // namespace lignum::server::producer_table_test
