// Tests the replica driver in a ManualWorld: which callbacks run, and when.

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "raft/hard_state.h"
#include "raft/output.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/base/waiters.h"
#include "server/replica/append_time_clocks.h"
#include "server/replica/disk_watchdog.h"
#include "server/replica/initial_state.h"
#include "server/replica/node_fitness.h"
#include "server/replica/replica.h"
#include "server/replica/snapshot/checkpoints.h"
#include "server/replica/snapshot/snapshot_sender.h"
#include "storage/node/state_store.h"
#include "tests/server/manual_env.h"
#include "tests/server/memory_log.h"

namespace lignum::server::replica_test {
namespace {

using ::testing::AllOf;
using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using testing::ManualWorld;
using testing::MemoryDisk;
using testing::MemoryLog;
using ::testing::Not;

// Counts entries by kind; refuses an entry whose level mask is 7.
class Counter final : public StateMachine {
 public:
  Result<void> apply(const Entry& entry) override {
    if (entry.header.level_mask == 7) return fail(Errc::kCorrupt, "seven");
    ++counts[entry.header.kind == EntryKind::kNoOp ? "noop" : "other"];
    changed = true;
    return {};
  }
  [[nodiscard]] std::vector<storage::StateWrite> take_changes() override {
    std::vector<storage::StateWrite> writes;
    if (std::exchange(changed, false)) {
      for (const auto& [key, count] : counts) {
        writes.push_back({.key = key, .value = std::to_string(count)});
      }
    }
    return writes;
  }
  void for_each(
      const CopyableFunction<void(std::string_view, std::string_view)>& visit) const override {
    ++walks;
    for (const auto& [key, count] : counts) visit(key, std::to_string(count));
  }
  Result<void> restore(std::string_view key, std::string_view value) override {
    counts[std::string(key)] = std::stoi(std::string(value));
    return {};
  }
  void reset() override { counts.clear(); }

  std::map<std::string, int> counts;
  bool changed = false;
  mutable int walks = 0;
};

class Owner final : public ReplicaOwner {
 public:
  void on_restored() override {}
  void on_leader(std::optional<ReplicaId> /*leader*/) override {}
  void on_admitting() override { ++admitting; }
  void on_leadership_lost() override { ++lost; }
  void on_halted() override { ++halted; }
  void on_applied(const Entry& entry) override { applied.push_back(entry.header.index.value()); }
  std::optional<MonotonicTime> on_timer(const Now& /*now*/) override { return std::nullopt; }
  int admitting = 0;
  int lost = 0;
  int halted = 0;
  std::vector<std::uint64_t> applied;
};

constexpr ReplicaId kSelf{.node = NodeId(1), .incarnation = NodeIncarnation(7)};
constexpr GroupIncarnation kGroup{42};

class ReplicaTest : public ::testing::Test {
 protected:
  void open() {
    replica.reset();
    env.reset();
    world = std::make_unique<ManualWorld>();
    world->now.wall = wall;
    env = world->make_env();
    machine = Counter();
    owner = Owner();
    auto checkpoints = std::make_unique<Checkpoints>(GroupId(3), kGroup, store, sim.root(), *env);
    auto memory_log = std::make_unique<MemoryLog>(disk);
    log = memory_log.get();
    ConfiguredState configured(machine, {.index = Index(0), .membership = {.voters = {kSelf}}});
    auto restored = checkpoints->restore(configured, Index(1), log->last().index);
    ASSERT_TRUE(restored) << restored.error().message();
    warning = restored->warning;
    restored_to = restored->position.id.index;
    auto boot = read_initial_state(*memory_log,
                                   {.self = kSelf,
                                    .group = kGroup,
                                    .hard_state = votes.empty() ? raft::HardState{} : votes.back(),
                                    .applied = restored->position.id,
                                    .config = configured.config()});
    ASSERT_TRUE(boot) << boot.error().message();
    replica = std::make_unique<Replica>(
        ReplicaDeps{.group = GroupId(3),
                    .boot = std::move(*boot),
                    .log = std::move(memory_log),
                    .save_hard_state = [this](const raft::HardState& state) -> Result<void> {
                      entries_at_vote = disk->entries.size();
                      votes.push_back(state);
                      return {};
                    },
                    .checkpoints = std::move(checkpoints),
                    .raft = {},
                    .pace = pace,
                    .disk = watch,
                    .fitness = fitness,
                    .max_append_time = max_append_time},
        restored->position, machine, *env, owner);
  }
  void serve() {
    open();
    replica->start();
    world->run();
    ASSERT_TRUE(replica->admitting());
  }
  void stop() {
    bool done = false;
    replica->stop([&done] { done = true; });
    world->run();
    EXPECT_TRUE(done);
  }
  // Proposes an entry and records its outcome.
  LogId propose(std::uint32_t mask = 1) {
    Entry entry;
    entry.header.kind = EntryKind::kCommand;
    entry.header.level_mask = mask;
    const auto id = replica->propose(std::move(entry));
    EXPECT_TRUE(id) << id.error().message();
    wait(*id);
    return *id;
  }
  void wait(LogId id, Duration patience = kSecond) {
    EXPECT_TRUE(replica->wait_for(id, world->now.monotonic + patience,
                                  [this, id](ProposalOutcome fate) { fates[id] = fate; }));
  }

  WallTime wall = wall_time(1'700'000'000'000'000);
  std::shared_ptr<MemoryDisk> disk = std::make_shared<MemoryDisk>();
  std::vector<raft::HardState> votes;
  std::size_t entries_at_vote = 0;
  storage::MemoryStateStore store;
  jepsen::SimDisk sim;
  std::unique_ptr<ManualWorld> world;
  std::unique_ptr<testing::ManualEnv> env;
  Counter machine;
  Owner owner;
  MemoryLog* log = nullptr;
  TransferRateLimiter pace{0};
  NodeFitness fitness;
  DiskWatchdog watch{raft::Options{}.election_ticks};
  MaxAppendTime max_append_time;
  std::unique_ptr<Replica> replica;
  std::map<LogId, ProposalOutcome> fates;
  std::string warning;
  Index restored_to;
};

TEST_F(ReplicaTest, AdmitsNothingBeforeItsOwnNoOpIsApplied) {
  open();
  replica->start();
  EXPECT_FALSE(replica->admitting());
  const auto refused = replica->propose(Entry{});
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code(), Errc::kNotLeader);
  world->run();
  EXPECT_TRUE(replica->admitting());
  EXPECT_EQ(owner.admitting, 1);
  EXPECT_EQ(machine.counts.at("noop"), 1);
  // Vote and term were durable before any entry of that term.
  EXPECT_EQ(entries_at_vote, 0U);
  ASSERT_FALSE(votes.empty());
  EXPECT_EQ(votes.back().vote, kSelf);
}

TEST_F(ReplicaTest, AcknowledgesNothingBeforeFlush) {
  serve();
  world->hold_flushes(true);
  const LogId first = propose();
  world->run();
  const LogId second = propose();
  world->run();
  EXPECT_TRUE(fates.empty());
  EXPECT_EQ(replica->applied().index, Index(1));
  EXPECT_EQ(disk->entries.size(), 1U);
  // Only one flush is in progress at a time, so the second entry waits.
  EXPECT_EQ(world->flushes_waiting(), 1U);
  world->hold_flushes(false);
  world->run();
  EXPECT_EQ(fates.at(first), ProposalOutcome::kApplied);
  EXPECT_EQ(fates.at(second), ProposalOutcome::kApplied);
  EXPECT_EQ(disk->entries.size(), 3U);
  EXPECT_THAT(owner.applied, ElementsAre(1, 2, 3));
}

TEST_F(ReplicaTest, PendingEntriesShareOneFlush) {
  serve();
  world->hold_flushes(true);
  for (int i = 0; i < 10; ++i) propose();
  world->run();
  EXPECT_EQ(world->flushes_waiting(), 1U);
  world->hold_flushes(false);
  world->run();
  EXPECT_EQ(fates.size(), 10U);
  EXPECT_EQ(disk->entries.size(), 11U);
}

TEST_F(ReplicaTest, AFailedFlushAcknowledgesNothing) {
  serve();
  disk->fail_flushes = true;
  const LogId id = propose();
  world->run();
  EXPECT_TRUE(world->dead);
  EXPECT_EQ(fates.at(id), ProposalOutcome::kUnknown);
  EXPECT_FALSE(replica->admitting());
}

// No other replica can take over, so the only action is to report it once.
TEST_F(ReplicaTest, ReportsStuckDiskOnce) {
  serve();
  world->advance(kSecond);
  world->hold_flushes(true);
  const LogId id = propose();
  world->advance(900 * kMillisecond);
  EXPECT_THAT(world->reports, Not(Contains(HasSubstr("the disk has not"))));
  EXPECT_EQ(replica->status().error, "");
  const std::size_t before = world->reports.size();
  world->advance(60 * kSecond);
  ASSERT_EQ(world->reports.size(), before + 1);
  EXPECT_THAT(world->reports.back(),
              AllOf(HasSubstr("group 3"), HasSubstr("acknowledges no appends"),
                    HasSubstr("docs/operating/disk-failure.md")));
  EXPECT_THAT(replica->status().error, HasSubstr("has not responded"));
  EXPECT_EQ(replica->status().role, raft::Role::kLeader);
  world->hold_flushes(false);
  world->run();
  EXPECT_THAT(world->reports.back(), HasSubstr("the disk is responding again"));
  EXPECT_EQ(replica->status().error, "");
  EXPECT_GE(replica->applied().index, id.index);
}

// Otherwise its node could never lead a group again.
TEST_F(ReplicaTest, HaltedReplicaClearsStuckDiskState) {
  serve();
  world->hold_flushes(true);
  static_cast<void>(propose());
  world->advance(60 * kSecond);
  EXPECT_TRUE(watch.stuck());
  disk->fail_flushes = true;
  world->hold_flushes(false);
  world->run();
  EXPECT_NE(replica->status().corruption, "");
  EXPECT_FALSE(watch.stuck());
}

TEST_F(ReplicaTest, ExpiredDeadlineGivesUnknownOutcome) {
  serve();
  world->hold_flushes(true);
  const LogId id = propose();
  world->advance(2 * kSecond);
  EXPECT_EQ(fates.at(id), ProposalOutcome::kUnknown);
}

TEST_F(ReplicaTest, AppendTimesIncreaseAcrossRestartsAndClockSteps) {
  serve();
  propose();
  world->run();
  world->now.wall -= kHour;
  propose();
  propose();
  world->run();
  EXPECT_THAT(world->reports, Contains(HasSubstr("stepped by -3600000 ms")));
  stop();
  replica.reset();
  wall -= 2 * kHour;
  serve();
  propose();
  world->run();
  WallTime last;
  for (const Entry& entry : disk->entries) {
    EXPECT_GT(entry.header.append_time, last);
    last = entry.header.append_time;
  }
  EXPECT_EQ(replica->closed_time(), last);
}

TEST_F(ReplicaTest, RestartReplaysEntriesWithoutCheckpoint) {
  serve();
  propose();
  propose();
  world->run();
  replica.reset();  // kill -9: no checkpoint was taken
  serve();
  EXPECT_EQ(restored_to, Index(0));
  EXPECT_EQ(machine.counts.at("other"), 2);
  EXPECT_EQ(machine.counts.at("noop"), 2);
  EXPECT_EQ(replica->status().term, Term(2));
}

TEST_F(ReplicaTest, RestartBeginsAtTheLastCheckpoint) {
  serve();
  propose();
  world->run();
  stop();
  replica.reset();
  serve();
  EXPECT_EQ(restored_to, Index(2));
  EXPECT_EQ(machine.counts.at("other"), 1);
  EXPECT_EQ(machine.counts.at("noop"), 2);
  EXPECT_EQ(warning, "");
}

TEST_F(ReplicaTest, WritesSnapshotFileOnRequestWithoutStateScan) {
  serve();
  Entry large;
  large.header.kind = EntryKind::kCommand;
  large.payload = Payload(std::vector<std::byte>(Replica::kCheckpointLogBytes / 32));
  while (replica->checkpoints().durable_checkpoint() == Index(0)) {
    ASSERT_TRUE(replica->propose(large));
    world->run();
  }
  EXPECT_EQ(replica->checkpoints().newest_snapshot_file(), Index(0));
  EXPECT_FALSE(replica->snapshot_file_current());

  // Nothing has changed since, so all pairs of this snapshot file come from the store.
  replica->checkpoint();
  world->run();
  EXPECT_TRUE(replica->snapshot_file_current());
  EXPECT_EQ(machine.walks, 0);
  const auto counts = machine.counts;
  const Index applied = replica->applied().index;
  replica.reset();
  store = storage::MemoryStateStore();
  open();
  EXPECT_EQ(restored_to, applied);
  EXPECT_EQ(machine.counts, counts);
}

TEST_F(ReplicaTest, RoutineSnapshotFilesPauseASecondPerMegabyte) {
  serve();
  log->reported_usage.wasteful_segments = 1;
  machine.counts[std::string(2'000'000, 'k')] = 1;
  Entry large;
  large.header.kind = EntryKind::kCommand;
  large.payload = Payload(std::vector<std::byte>(Replica::kCheckpointLogBytes / 32));
  const Checkpoints& checkpoints = replica->checkpoints();
  const auto next_checkpoint_has_file = [&] {
    const Index before = checkpoints.durable_checkpoint();
    for (int i = 0; i < 64 && checkpoints.durable_checkpoint() == before; ++i) {
      EXPECT_TRUE(replica->propose(large));
      world->run();
    }
    EXPECT_GT(checkpoints.durable_checkpoint(), before);
    return checkpoints.newest_snapshot_file() == checkpoints.durable_checkpoint();
  };
  EXPECT_TRUE(next_checkpoint_has_file());
  world->advance(1900 * kMillisecond);
  EXPECT_FALSE(next_checkpoint_has_file());
  world->advance(200 * kMillisecond);
  EXPECT_TRUE(next_checkpoint_has_file());

  // Evictions and erasures request their files, which do not wait.
  propose();
  world->run();
  replica->checkpoint();
  world->run();
  EXPECT_TRUE(replica->snapshot_file_current());
}

TEST_F(ReplicaTest, WritesNoSnapshotFileFromIncompleteStore) {
  serve();
  replica->checkpoint();
  world->run();
  const Index first = replica->checkpoints().newest_snapshot_file();
  ASSERT_TRUE(store.drop(Checkpoints::prefix_of(GroupId(3))));
  propose();
  world->run();
  replica->checkpoint();
  world->run();
  EXPECT_TRUE(replica->checkpoint_failed());
  EXPECT_EQ(replica->checkpoints().newest_snapshot_file(), first);

  replica->checkpoint();
  world->run();
  EXPECT_TRUE(replica->snapshot_file_current());
  EXPECT_EQ(machine.walks, 1);
}

TEST_F(ReplicaTest, RebuildsLostStateStoreFromSnapshotFileAndLog) {
  serve();
  propose();
  world->run();
  stop();
  replica.reset();
  store = storage::MemoryStateStore();
  serve();
  EXPECT_EQ(restored_to, Index(2));
  EXPECT_EQ(machine.counts.at("other"), 1);
  // Without snapshot files, the state is rebuilt from the log alone.
  stop();
  replica.reset();
  store = storage::MemoryStateStore();
  for (const auto& file : sim.files()) sim.erase(file.path);
  serve();
  EXPECT_EQ(restored_to, Index(0));
  EXPECT_EQ(machine.counts.at("other"), 1);
  EXPECT_EQ(machine.counts.at("noop"), 3);
}

TEST_F(ReplicaTest, WritesSyncMarkerAfterTenIdleMilliseconds) {
  serve();
  propose();
  world->run();
  const auto before = disk->markers;
  world->advance(9 * kMillisecond);
  EXPECT_EQ(disk->markers, before);
  world->advance(2 * kMillisecond);
  EXPECT_EQ(disk->markers, before + 1);
  world->advance(kSecond);
  EXPECT_EQ(disk->markers, before + 1);
}

TEST_F(ReplicaTest, ReleasesSpareSegmentAfterTenIdleSeconds) {
  serve();
  for (int i = 0; i < 5; ++i) {
    propose();
    world->run();
    world->advance(9 * kSecond);
  }
  EXPECT_EQ(disk->spares_released, 0);
  world->advance(2 * kSecond);
  EXPECT_EQ(disk->spares_released, 1);
  world->advance(60 * kSecond);
  EXPECT_EQ(disk->spares_released, 1);
}

TEST_F(ReplicaTest, ApplyErrorHaltsGroup) {
  serve();
  const LogId bad = propose(7);
  const LogId after = propose();
  world->run();
  EXPECT_EQ(fates.at(bad), ProposalOutcome::kUnknown);
  EXPECT_EQ(fates.at(after), ProposalOutcome::kUnknown);
  EXPECT_EQ(replica->applied().index, Index(1));
  EXPECT_THAT(replica->status().corruption, HasSubstr("seven"));
  EXPECT_EQ(owner.lost, 1);
  EXPECT_EQ(owner.halted, 1);
  EXPECT_EQ(replica->propose(Entry{}).error().code(), Errc::kHalted);
  stop();
}

TEST_F(ReplicaTest, StoppingFinishesWhatIsInFlight) {
  serve();
  const LogId id = propose();
  stop();
  EXPECT_EQ(fates.at(id), ProposalOutcome::kApplied);
  EXPECT_EQ(replica->propose(Entry{}).error().code(), Errc::kShuttingDown);
  EXPECT_GE(disk->markers, 1U);
  EXPECT_EQ(replica->checkpoints().durable_checkpoint(), id.index);
}

}  // namespace
}  // namespace lignum::server::replica_test
