// Random histories of a shard that retains very few producers. Clients append and retry arbitrary
// earlier batches while their IDs are evicted, and the state restarts from a snapshot file or
// checkpoint. No batch may be appended twice, and a fresh ID must be accepted.

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <set>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/state/shard/append_admission.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/record_batch.h"
#include "tests/server/entries.h"

namespace lignum::server::producer_eviction_test {
namespace {

using testing::at;
using testing::batch_entry;
using testing::command_entry;
using testing::Pairs;
using testing::pairs_of;
using testing::restore_all;

constexpr ShardKey kCrowdedShard{.stream = StreamId(1), .shard = ShardNumber(0)};
constexpr std::size_t kSessions = 3;
constexpr std::size_t kClients = 5;

class EvictionHistory {
 public:
  explicit EvictionHistory(std::uint64_t seed)
      : random_(seed, "evictions"), state_(std::make_unique<ShardState>(kSessions)) {
    log_.push_back(command_entry(at(1), encode_open_shard({.key = kCrowdedShard})));
    lead();
    for (std::size_t i = 0; i < kClients; ++i) clients_.push_back(fresh());
  }

  void run() {
    for (int step = 0; step < 600 && !::testing::Test::HasFailure(); ++step) {
      const std::uint64_t draw = random_.below(100);
      if (draw < 40) {
        append(clients_[random_.below(kClients)]);
      } else if (draw < 65 && !sent_.empty()) {
        decide(sent_[random_.below(sent_.size())]);
      } else if (draw < 95) {
        if (applied_ < log_.size()) apply_one();
      } else if (draw < 98) {
        checkpoint();
      } else {
        restart();
      }
    }
    // Fresh IDs are always accepted.
    EXPECT_EQ(decide(fresh()), AdmissionOutcome::kAdmitted);
  }
  [[nodiscard]] int forgotten() const { return forgotten_; }
  [[nodiscard]] int duplicates() const { return duplicates_; }

 private:
  enum class AdmissionOutcome : std::uint8_t { kAdmitted, kKnown, kUnknownProducer, kElse };
  using ProducerSequence = std::pair<std::int64_t, std::int32_t>;

  ProducerSequence fresh() { return {next_producer_++, 0}; }

  // Sends a client's next batch. Lost replies need no modeling, because any batch may be retried.
  void append(ProducerSequence& next) {
    sent_.push_back(next);
    switch (decide(next)) {
      case AdmissionOutcome::kAdmitted:
      case AdmissionOutcome::kKnown:  // refused for the moment, and a retry was taken meanwhile
        ++next.second;
        return;
      case AdmissionOutcome::kUnknownProducer:
        ++forgotten_;
        next = fresh();
        return;
      case AdmissionOutcome::kElse:
        return;
    }
  }

  AdmissionOutcome decide(const ProducerSequence& position) {
    const AdmissionRequest request{
        .shard = kCrowdedShard,
        .record_count = 1,
        .producer = ProducerInfo{
            .id = ProducerId(position.first), .epoch = 0, .base_sequence = position.second}};
    const AdmissionVerdict verdict = admission_->decide(request);
    if (const auto* admitted = std::get_if<Admitted>(&verdict)) {
      EXPECT_TRUE(logged_.insert(position).second)
          << "batch " << position.second << " of producer " << position.first << " is there twice";
      const LogId id = at(log_.size() + 1);
      admission_->accepted(request, admitted->base_offset, id);
      log_.push_back(batch_entry(
          id,
          {.shard = kCrowdedShard, .base = admitted->base_offset, .producer = request.producer}));
      return AdmissionOutcome::kAdmitted;
    }
    if (const auto* refused = std::get_if<Refused>(&verdict)) {
      return refused->error.code() == Errc::kUnknownProducer ? AdmissionOutcome::kUnknownProducer
                                                             : AdmissionOutcome::kElse;
    }
    ++duplicates_;
    EXPECT_TRUE(logged_.contains(position)) << "a duplicate of nothing";
    return AdmissionOutcome::kKnown;
  }

  void apply_one() {
    const Entry& entry = log_[applied_];
    const auto applied = state_->apply(entry);
    ASSERT_TRUE(applied) << applied.error().message();
    ++applied_;
    admission_->applied(entry);
  }

  void lead() {
    admission_ = std::make_unique<Admission>(*state_);
    while (applied_ < log_.size()) apply_one();
    admission_->begin();
  }

  void checkpoint() {
    testing::save_changes(*state_, store_);
    checkpoint_ = applied_;
  }

  // Restarts from a snapshot of the applied state, or from the checkpoint and the log after it.
  void restart() {
    const bool from_snapshot_file = random_.chance(1, 2);
    const Pairs pairs = from_snapshot_file ? pairs_of(*state_) : store_;
    applied_ = from_snapshot_file ? applied_ : checkpoint_;
    state_ = std::make_unique<ShardState>(kSessions);
    ASSERT_TRUE(restore_all(*state_, pairs));
    lead();
    // The store goes on from what the state has now.
    store_ = pairs_of(*state_);
    static_cast<void>(state_->take_changes());
    checkpoint_ = applied_;
  }

  Random random_;
  std::unique_ptr<ShardState> state_;
  std::unique_ptr<Admission> admission_;
  std::vector<Entry> log_;
  std::size_t applied_ = 0;
  Pairs store_;
  std::size_t checkpoint_ = 0;
  std::int64_t next_producer_ = 1;
  // The next batch of each.
  std::vector<ProducerSequence> clients_;
  std::vector<ProducerSequence> sent_;
  std::set<ProducerSequence> logged_;
  int forgotten_ = 0;
  int duplicates_ = 0;
};

TEST(Eviction, RetriesNeverAppendTwice) {
  int forgotten = 0;
  int duplicates = 0;
  for (std::uint64_t seed = 1; seed <= 300 && !::testing::Test::HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    EvictionHistory history(seed);
    history.run();
    forgotten += history.forgotten();
    duplicates += history.duplicates();
  }
  EXPECT_GT(forgotten, 1000);
  EXPECT_GT(duplicates, 1000);
}

}  // namespace
}  // namespace lignum::server::producer_eviction_test
