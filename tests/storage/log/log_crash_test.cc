// Stress tests for crash safety: crashes at every call that modifies the disk, including during
// recovery. Injected bugs confirm that the tests detect a log that is not crash-safe.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <iostream>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"
#include "tests/storage/log_fixture.h"
#include "tests/support/stress.h"

namespace lignum::storage::log_crash_test {
namespace {

using jepsen::SimDisk;
using jepsen::Survival;

enum class InjectedBug : std::uint8_t {
  kNone,
  kAckBeforeFlush,  // data files are never synced
  kNoManifestSync,  // the manifest is renamed into place unsynced
  kNoDirectorySync,
};

// Drops the syncs that a buggy log would omit.
class SyncDroppingFile final : public File {
 public:
  SyncDroppingFile(std::unique_ptr<File> file, bool lax) : file_(std::move(file)), lax_(lax) {}
  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    return file_->read_at(position, out);
  }
  Result<void> write_at(std::uint64_t position, Bytes data) override {
    return file_->write_at(position, data);
  }
  Result<void> sync() override { return lax_ ? Result<void>() : file_->sync(); }
  Result<std::uint64_t> size() const override { return file_->size(); }
  Result<void> resize(std::uint64_t bytes) override { return file_->resize(bytes); }
  [[nodiscard]] bool direct() const override { return file_->direct(); }

 private:
  std::unique_ptr<File> file_;
  bool lax_;
};

class SyncDroppingDirectory final : public Directory {
 public:
  SyncDroppingDirectory(std::unique_ptr<Directory> directory, InjectedBug sabotage)
      : directory_(std::move(directory)), sabotage_(sabotage) {}
  Result<std::unique_ptr<File>> open(std::string_view name, OpenMode mode) override {
    TRY_ASSIGN(file, directory_->open(name, mode));
    const bool manifest = name.starts_with("manifest");
    const bool lax = (sabotage_ == InjectedBug::kNoManifestSync && manifest) ||
                     (sabotage_ == InjectedBug::kAckBeforeFlush && !manifest);
    return std::unique_ptr<File>(std::make_unique<SyncDroppingFile>(std::move(file), lax));
  }
  Result<void> rename(std::string_view from, std::string_view to) override {
    return directory_->rename(from, to);
  }
  Result<void> remove(std::string_view name) override { return directory_->remove(name); }
  [[nodiscard]] Result<bool> exists(std::string_view name) const override {
    return directory_->exists(name);
  }
  [[nodiscard]] Result<std::vector<std::string>> list() const override {
    return directory_->list();
  }
  Result<std::unique_ptr<Directory>> open_directory(std::string_view name) override {
    return directory_->open_directory(name);
  }
  Result<std::unique_ptr<DirectoryLock>> lock() override { return directory_->lock(); }
  [[nodiscard]] Result<void> check_path() const override { return directory_->check_path(); }
  [[nodiscard]] Result<std::uint64_t> free_bytes() const override {
    return directory_->free_bytes();
  }
  [[nodiscard]] std::string path() const override { return directory_->path(); }

 private:
  Result<void> sync_names() override {
    return sabotage_ == InjectedBug::kNoDirectorySync ? Result<void>() : directory_->sync();
  }

  std::unique_ptr<Directory> directory_;
  InjectedBug sabotage_;
};

std::unique_ptr<Directory> directory_of(SimDisk& disk, InjectedBug sabotage) {
  return std::make_unique<SyncDroppingDirectory>(disk.root(), sabotage);
}

Result<void> append_and_flush(LogFixture& world, SimDisk& disk) {
  for (std::uint64_t n = 1 + world.random().below(4); n > 0; --n) {
    world.append(world.random().below(6000));
    if (disk.crashed()) return fail(Errc::kIo, "crashed while a segment was prepared");
  }
  if (world.random().below(2) == 0) return world.flush();
  return world.flush_two(world.random().below(6000));
}

// Appends, rolls, seals, writes sync markers, trims, cleans, truncates and reopens. Stops at the
// first failure.
Result<void> run_script(LogFixture& world, SimDisk& disk) {
  for (int round = 0; round < 12; ++round) {
    for (int i = 0; i < 4; ++i) TRY(append_and_flush(world, disk));
    if (world.random().below(3) == 0 && world.log().stage_sync_marker()) TRY(world.flush());
    // Truncate within the active segment, and once into a sealed segment.
    if (round % 4 == 2) TRY(world.truncate(round == 6 ? 30 : 2));
    if (round % 4 == 3) TRY(world.trim_and_clean());
    if (round % 5 == 4) {
      TRY(world.flush());
      TRY(world.open());
    }
  }
  return world.flush();
}

struct ScriptRun {
  std::unique_ptr<SimDisk> disk = std::make_unique<SimDisk>();
  LogModel model;
  std::uint64_t term = 1;
  std::uint64_t made_at = 0;  // disk operations used to create the log
};

ScriptRun run_until(std::uint64_t crash_at, InjectedBug sabotage) {
  ScriptRun run;
  LogFixture world(directory_of(*run.disk, sabotage), 42);
  EXPECT_TRUE(world.create().has_value());
  run.made_at = run.disk->operations();
  if (crash_at != 0) run.disk->crash_at(run.made_at + crash_at);
  // A crash surfaces as an error. Only the entries acknowledged before it matter.
  if (world.open()) (void)run_script(world, *run.disk);
  run.model = world.model;
  run.term = world.term();
  return run;
}

// Returns an empty string if the log on `disk` opens, matches the model and accepts appends.
std::string verdict(SimDisk& disk, const ScriptRun& run) {
  LogFixture world(directory_of(disk, InjectedBug::kNone), 7);
  world.model.starts = run.model.starts;
  if (auto opened = world.open(); !opened) return "does not open: " + opened.error().describe();
  if (std::string wrong = difference(world.log(), run.model); !wrong.empty()) return wrong;
  world.set_term(run.term + 1);
  world.append(100);
  auto flushed = world.flush();
  return flushed ? "" : "does not go on: " + flushed.error().describe();
}

std::vector<jepsen::CrashModel> images() {
  std::vector<jepsen::CrashModel> all;
  for (const Survival data : {Survival::kNone, Survival::kAll}) {
    for (const Survival names : {Survival::kNone, Survival::kAll}) {
      all.push_back({.data = data, .names = names});
    }
  }
  for (int i = 0; i < (full_stress() ? 20 : 3); ++i) {
    all.push_back({.tear_last_sector = i % 2 == 0});
  }
  return all;
}

struct Tally {
  std::uint64_t points = 0;
  std::uint64_t restarts = 0;
  std::set<std::string> wrong;
};

void check_crash_images(const SimDisk& disk, const ScriptRun& run, Tally& tally,
                        std::string_view where) {
  std::uint64_t seed = 1;
  for (const jepsen::CrashModel& image : images()) {
    auto after = disk.crash(seed++, image);
    ++tally.restarts;
    if (std::string wrong = verdict(*after, run); !wrong.empty()) {
      tally.wrong.insert(std::string(where) + ": " + wrong);
    }
  }
}

Tally crash_everywhere(InjectedBug sabotage, std::uint64_t step) {
  const ScriptRun intact = run_until(0, sabotage);
  const std::uint64_t calls = intact.disk->operations() - intact.made_at;
  Tally tally;
  for (std::uint64_t at = 1; at <= calls; at += step) {
    const ScriptRun run = run_until(at, sabotage);
    ++tally.points;
    check_crash_images(*run.disk, run, tally, "call " + std::to_string(at));
  }
  return tally;
}

TEST(LogCrash, SurvivesCrashAtEveryCall) {
  const Tally tally = crash_everywhere(InjectedBug::kNone, full_stress() ? 1 : 3);
  EXPECT_THAT(tally.wrong, ::testing::IsEmpty());
  EXPECT_GT(tally.points, full_stress() ? 200U : 60U);
  RecordProperty("points", static_cast<int>(tally.points));
  RecordProperty("restarts", static_cast<int>(tally.restarts));
  std::cout << tally.points << " crash points, " << tally.restarts << " restarts\n";
}

TEST(LogCrash, SurvivesCrashDuringRecovery) {
  const ScriptRun intact = run_until(0, InjectedBug::kNone);
  const std::uint64_t calls = intact.disk->operations() - intact.made_at;
  Tally tally;
  for (std::uint64_t at = 1; at <= calls; at += full_stress() ? 3 : 17) {
    const ScriptRun run = run_until(at, InjectedBug::kNone);
    // Crash the first recovery at each of its calls.
    for (std::uint64_t inner = 1; inner <= 8; ++inner) {
      auto after = run.disk->crash(at, {});
      after->crash_at(inner);
      // Run only the recovery, because later appends would not be in the model.
      LogFixture dying(directory_of(*after, InjectedBug::kNone), 7);
      (void)dying.open();
      if (!after->crashed()) break;
      ++tally.points;
      check_crash_images(*after, run, tally, "call " + std::to_string(at));
    }
  }
  EXPECT_THAT(tally.wrong, ::testing::IsEmpty());
  EXPECT_GT(tally.points, 10U);
}

// kill -9 leaves the page cache intact. The next process builds on unsynced data, and then the
// power fails.
TEST(LogCrash, PowerLossAfterAKilledProcess) {
  const ScriptRun intact = run_until(0, InjectedBug::kNone);
  const std::uint64_t calls = intact.disk->operations() - intact.made_at;
  Tally tally;
  for (std::uint64_t at = 1; at <= calls; at += full_stress() ? 1 : 5) {
    ScriptRun run = run_until(at, InjectedBug::kNone);
    run.disk->restart();
    LogFixture next(directory_of(*run.disk, InjectedBug::kNone), 11);
    next.model = run.model;
    ASSERT_TRUE(next.open().has_value());
    ASSERT_EQ(difference(next.log(), run.model), "");
    // The next leader's first entry commits all recovered entries.
    next.set_term(run.term + 1);
    ASSERT_TRUE(next.adopt_found().has_value());
    ASSERT_TRUE(next.append(300));
    ASSERT_TRUE(next.flush().has_value());
    run.model = next.model;
    run.term = next.term();
    ++tally.points;
    check_crash_images(*run.disk, run, tally, "call " + std::to_string(at));
  }
  EXPECT_THAT(tally.wrong, ::testing::IsEmpty());
}

// The process is killed before a new manifest is durable, and the next one has no space to write it
// again. The power fails while that one removes the segments that only the old manifest lists.
TEST(LogCrash, SurvivesPowerLossDuringRecoveryOnFullDisk) {
  const ScriptRun intact = run_until(0, InjectedBug::kNone);
  const auto& calls = intact.disk->calls();
  Tally tally;
  for (std::uint64_t at = intact.made_at; at + 1 < calls.size(); ++at) {
    if (calls[at].op != jepsen::DiskOp::kRename) continue;
    // Calls are numbered from 1, so this is the directory sync after the rename.
    const ScriptRun run = run_until(at - intact.made_at + 2, InjectedBug::kNone);
    run.disk->restart();
    const auto recover = [](jepsen::SimDisk& disk) {
      disk.fail({.op = jepsen::DiskOp::kCreate,
                 .error = Errc::kNoSpace,
                 .span = jepsen::FaultSpan::kUntilCleared});
      return LogFixture(directory_of(disk, InjectedBug::kNone), 11).open().has_value();
    };
    // A trial run finds the last call of the recovery, which is its final directory sync.
    const auto trial = run.disk->clone();
    const std::uint64_t calls_before = trial->operations();
    ASSERT_TRUE(recover(*trial));
    run.disk->crash_at(run.disk->operations() + trial->operations() - calls_before);
    ASSERT_FALSE(recover(*run.disk));
    ++tally.points;
    check_crash_images(*run.disk, run, tally, "call " + std::to_string(at));
  }
  EXPECT_THAT(tally.wrong, ::testing::IsEmpty());
  EXPECT_GT(tally.points, 5U);
}

// A sync fails and the process exits. The kernel has marked the pages clean, so the next process
// reads data that no later sync will persist. It builds on that data, and then the power fails.
Tally power_loss_after_failed_syncs(const jepsen::DiskFault& kind) {
  Tally tally;
  for (std::uint64_t nth = 1; nth <= 60; ++nth) {
    ScriptRun run;
    LogFixture world(directory_of(*run.disk, InjectedBug::kNone), 42);
    EXPECT_TRUE(world.create().has_value());
    run.disk->fail({.op = kind.op, .nth = nth, .path_part = kind.path_part});
    if (world.open()) (void)run_script(world, *run.disk);
    if (run.disk->faults_injected() == 0) break;
    run.disk->restart();
    LogFixture next(directory_of(*run.disk, InjectedBug::kNone), 11);
    next.model = world.model;
    const auto opened = next.open();
    EXPECT_TRUE(opened.has_value()) << opened.error().describe();
    if (!opened) break;
    next.set_term(world.term() + 1);
    EXPECT_TRUE(next.adopt_found().has_value());
    next.append(300);
    EXPECT_TRUE(next.flush().has_value());
    run.model = next.model;
    run.term = next.term();
    ++tally.points;
    check_crash_images(*run.disk, run, tally, "sync " + std::to_string(nth));
  }
  return tally;
}

TEST(LogCrash, SurvivesPowerLossAfterFailedSync) {
  const Tally tally =
      power_loss_after_failed_syncs({.op = jepsen::DiskOp::kSync, .path_part = ".seg"});
  EXPECT_THAT(tally.wrong, ::testing::IsEmpty());
  EXPECT_GT(tally.points, 20U);
}

// Here it is the directory entry of the newest manifest that no later sync persists.
TEST(LogCrash, SurvivesPowerLossAfterFailedDirectorySync) {
  const Tally tally = power_loss_after_failed_syncs({.op = jepsen::DiskOp::kSyncDirectory});
  EXPECT_THAT(tally.wrong, ::testing::IsEmpty());
  EXPECT_GT(tally.points, 20U);
}

TEST(LogCrash, DetectsInjectedAckBeforeFlush) {
  EXPECT_THAT(crash_everywhere(InjectedBug::kAckBeforeFlush, 9).wrong,
              ::testing::Not(::testing::IsEmpty()));
}

TEST(LogCrash, DetectsInjectedMissingManifestSync) {
  EXPECT_THAT(crash_everywhere(InjectedBug::kNoManifestSync, 5).wrong,
              ::testing::Not(::testing::IsEmpty()));
}

TEST(LogCrash, DetectsInjectedMissingDirectorySync) {
  EXPECT_THAT(crash_everywhere(InjectedBug::kNoDirectorySync, 5).wrong,
              ::testing::Not(::testing::IsEmpty()));
}

}  // namespace
}  // namespace lignum::storage::log_crash_test
