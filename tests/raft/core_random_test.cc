// Randomized tests of a single core: ticks, proposals, delayed flushes, messages and power
// failures.
//
// A model disk keeps the hard state and entries of completed persist operations and, on a power
// failure, of a random prefix of those in progress. After every step the invariants are checked
// against that disk. LIGNUM_STRESS=full runs many more seeds.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "raft/core.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/log_view.h"
#include "raft/messages.h"
#include "raft/output.h"
#include "tests/support/stress.h"

namespace lignum::raft::core_random_test {
namespace {

constexpr ReplicaId kOwnReplica{.node = NodeId(1), .incarnation = NodeIncarnation(1)};
constexpr ReplicaId kUnknownReplica{.node = NodeId(9), .incarnation = NodeIncarnation(9)};

struct Disk {
  HardState hard_state;
  std::vector<Term> terms;  // of entry i + 1

  void take(const PersistOp& op) {
    if (op.hard_state) {
      EXPECT_GE(op.hard_state->term, hard_state.term);
      hard_state = *op.hard_state;
    }
    for (const Entry& entry : op.append) {
      EXPECT_EQ(entry.header.index.value(), terms.size() + 1);
      EXPECT_LE(entry.header.term, hard_state.term) << "an entry of a term that is not durable";
      terms.push_back(entry.header.term);
    }
  }
  [[nodiscard]] std::vector<TermRun> runs() const {
    std::vector<TermRun> runs;
    for (std::size_t i = 0; i < terms.size(); ++i) {
      if (runs.empty() || runs.back().term != terms[i]) {
        runs.push_back({.first = Index(i + 1), .term = terms[i]});
      }
    }
    return runs;
  }
  [[nodiscard]] LogId last() const {
    return {.term = terms.empty() ? Term(0) : terms.back(), .index = Index(terms.size())};
  }
};

class CoreLife {
 public:
  explicit CoreLife(std::uint64_t seed) : random_(seed, "core life"), core_(reboot()) {}

  void run() {
    constexpr int kLifeSteps = 600;
    for (int i = 0; i < kLifeSteps && !::testing::Test::HasFailure(); ++i) {
      act();
      check();
    }
  }
  [[nodiscard]] Index acknowledged() const { return acknowledged_; }
  [[nodiscard]] int leaderships() const { return leaderships_; }

 private:
  Core reboot() {
    // At boot the term is at least that of the last entry (Boot::hard_state).
    if (disk_.hard_state.term < disk_.last().term) {
      disk_.hard_state = {
          .term = disk_.last().term, .vote = std::nullopt, .recovery = disk_.hard_state.recovery};
    }
    boot_term_ = disk_.hard_state.term;
    boot_last_ = disk_.last();
    applied_ = boot_applied_ = Index(random_.below(acknowledged_.value() + 1));
    in_flight_.clear();
    return {{.uncommitted_bytes_max = 2000},
            {.self = kOwnReplica,
             .group = GroupIncarnation(1),
             .hard_state = disk_.hard_state,
             .base = {},
             .last = disk_.last(),
             .terms = disk_.runs(),
             .commit = applied_,
             .configs = {{.index = Index(0), .membership = {.voters = {kOwnReplica}}}}}};
  }

  void act() {
    const std::uint64_t draw = random_.below(100);
    if (draw < 10) {
      core_.tick();
    } else if (draw < 50) {
      propose();
    } else if (draw < 70) {
      take();
    } else if (draw < 93) {
      complete();
    } else if (draw < 97) {
      core_.step({.from = kUnknownReplica,
                  .to = kOwnReplica,
                  .body = RequestVote{
                      .term = Term(random_.below(1000)), .last = {}, .kind = Campaign::kPreVote}});
    } else {
      cut_power();
    }
  }

  void propose() {
    Entry entry;
    entry.header.kind = EntryKind::kBatch;
    entry.payload = Payload(std::vector<std::byte>(random_.below(700)));
    const LogId before = core_.last();
    const auto id = core_.propose(std::move(entry));
    if (id) {
      EXPECT_EQ(id->index, before.index.next());
      EXPECT_EQ(id->term, core_.term());
      EXPECT_EQ(core_.role(), Role::kLeader);
    } else {
      EXPECT_EQ(core_.last(), before);
      const Errc wanted = core_.role() == Role::kLeader ? Errc::kOverloaded : Errc::kNotLeader;
      EXPECT_EQ(id.error().code(), wanted);
    }
  }

  void take() {
    Output output = core_.take_output();
    EXPECT_FALSE(core_.has_output());
    EXPECT_GE(output.commit, applied_);
    applied_ = output.commit;
    acknowledged_ = std::max(acknowledged_, applied_);
    if (output.persist) in_flight_.push_back(std::move(*output.persist));
    if (output.role_change && output.role_change->role == Role::kLeader) {
      ++leaderships_;
      EXPECT_GT(output.role_change->term, led_) << "two leaderships of one term";
      led_ = output.role_change->term;
    }
  }

  void complete() {
    if (in_flight_.empty()) return;
    const PersistOp op = std::move(in_flight_.front());
    in_flight_.pop_front();
    disk_.take(op);
    core_.on_persisted(op.token);
  }

  // A random prefix of the flushes in progress reaches the disk.
  void cut_power() {
    const std::uint64_t survive = random_.below(in_flight_.size() + 1);
    for (std::uint64_t i = 0; i < survive; ++i) disk_.take(in_flight_[i]);
    core_ = reboot();
    EXPECT_EQ(core_.role(), Role::kFollower);
    EXPECT_GE(disk_.last().index, acknowledged_) << "an acknowledged entry is gone";
  }

  void check() const {
    const Index commit = core_.commit();
    EXPECT_LE(commit.value(), disk_.terms.size()) << "committed beyond the disk";
    if (core_.role() == Role::kLeader) {
      EXPECT_EQ(disk_.hard_state.term, core_.term()) << "leads a term that is not durable";
      EXPECT_EQ(disk_.hard_state.vote, kOwnReplica);
      EXPECT_GT(core_.term(), boot_term_);
    }
    // Entries found at startup commit only with the first durable entry of the current term.
    const bool own_term_durable = disk_.last().index > boot_last_.index;
    if (commit > boot_applied_ && !own_term_durable) ADD_FAILURE() << "an old entry was counted";
  }

  Random random_;
  Disk disk_;
  Term boot_term_;
  LogId boot_last_;
  Index boot_applied_;
  // The commit index reported to the host since the last restart.
  Index applied_;
  // The highest commit index ever reported. Clients may have been acknowledged up to here.
  Index acknowledged_;
  std::deque<PersistOp> in_flight_;
  int leaderships_ = 0;
  Term led_;
  Core core_;
};

int core_seeds() { return full_stress() ? 20'000 : 400; }

TEST(CoreRandomTest, KeepsInvariantsUnderRandomEvents) {
  std::uint64_t acknowledged = 0;
  int leaderships = 0;
  for (int seed = 1; seed <= core_seeds(); ++seed) {
    SCOPED_TRACE(seed);
    CoreLife life(static_cast<std::uint64_t>(seed));
    life.run();
    if (HasFailure()) return;
    acknowledged += life.acknowledged().value();
    leaderships += life.leaderships();
  }
  // Check that the runs committed entries across many leader terms.
  EXPECT_GT(acknowledged / static_cast<std::uint64_t>(core_seeds()), 20U);
  EXPECT_GT(leaderships / core_seeds(), 3);
}

// The same inputs produce the same outputs.
TEST(CoreRandomTest, IsDeterministic) {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    CoreLife first(seed);
    CoreLife second(seed);
    first.run();
    second.run();
    EXPECT_EQ(first.acknowledged(), second.acknowledged());
    EXPECT_EQ(first.leaderships(), second.leaderships());
  }
}

}  // namespace
}  // namespace lignum::raft::core_random_test
