// Tests which batches of idempotent producers are accepted, deduplicated or rejected.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <limits>
#include <optional>
#include <variant>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/state/shard/producer_table.h"
#include "storage/format/record_batch.h"

namespace lignum::server {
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
  const ProducerState* session = table.find(kProducer);
  ASSERT_NE(session, nullptr);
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
  EXPECT_NE(table.find(ProducerId(0)), nullptr);
  EXPECT_EQ(table.find(ProducerId(1)), nullptr);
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
    return check_producer_batch(table.find(id), table.evicted(), {.id = id}, records);
  };
  touch(ProducerId(5));
  touch(content(900));
  touch(content(7));
  EXPECT_EQ(touch(content(8)), content(900));
  EXPECT_EQ(table.evicted(), std::nullopt);
  EXPECT_NE(table.find(ProducerId(5)), nullptr);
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

}  // namespace
}  // namespace lignum::server
