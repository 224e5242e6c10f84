// Tests how SegmentPreallocator paces its writes and handles errors.

#include "storage/log/segment_preallocator.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <deque>
#include <memory>
#include <optional>
#include <utility>

#include "jepsen/sim/env/sim_disk.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"

namespace lignum::storage::segment_preallocator_test {
namespace {

constexpr std::size_t kBytes = std::size_t{16} << 20;
constexpr std::size_t kFlush = std::size_t{32} << 10;

// A preallocator whose background jobs run only when the test runs them.
class Bench {
 public:
  Bench() {
    auto manifest = ManifestFile::create(*directory_, {.group = GroupId(1),
                                                       .incarnation = GroupIncarnation(1),
                                                       .truncation = 0,
                                                       .next_segment = SegmentId(2),
                                                       .segments = {}});
    EXPECT_TRUE(manifest.has_value());
    preparation = std::make_shared<SegmentPreallocator>(
        *directory_, std::move(*manifest), SegmentedLogOptions{.background = runner_},
        SegmentPreallocator::Plan{.id = SegmentId(1),
                                  .bytes = kBytes,
                                  .blocks = SegmentPreallocator::Blocks::kZeroed,

                                  .file_name = "1.seg"},
        [this](Result<void> outcome) { ended = std::move(outcome); });
  }

  // Runs the next job. Returns false if there is none.
  bool run_one() {
    if (jobs_.empty()) return false;
    auto job = std::move(jobs_.front());
    jobs_.pop_front();
    const auto before = size();
    auto outcome = job.work();
    largest_chunk = std::max(largest_chunk, size() - before);
    job.done(std::move(outcome));
    return true;
  }
  void run_all() {
    while (run_one()) {
    }
  }
  [[nodiscard]] std::size_t size() const {
    for (const auto& file : disk_.files()) {
      if (file.path == "1.seg") return file.bytes;
    }
    return 0;
  }
  jepsen::SimDisk& disk() { return disk_; }

  std::shared_ptr<SegmentPreallocator> preparation;
  std::optional<Result<void>> ended;
  std::size_t largest_chunk = 0;

 private:
  struct Job {
    MoveOnlyFunction<Result<void>()> work;
    MoveOnlyFunction<void(Result<void>)> done;
  };
  jepsen::SimDisk disk_;
  std::unique_ptr<Directory> directory_ = disk_.root();
  std::deque<Job> jobs_;
  BackgroundRunner runner_ = [this](auto work, auto done) {
    jobs_.push_back({std::move(work), std::move(done)});
  };
};

TEST(SegmentPreallocator, IdleLogPreallocatesInSmallChunks) {
  Bench bench;
  bench.preparation->start(false);
  bench.run_all();
  ASSERT_TRUE(bench.ended && bench.ended->has_value());
  EXPECT_EQ(bench.size(), kBytes);
  EXPECT_LE(bench.largest_chunk, SegmentPreallocator::kChunkIdle);
  EXPECT_NE(bench.preparation->take_writer(), nullptr);
  EXPECT_NE(bench.preparation->take_reader(), nullptr);
}

TEST(SegmentPreallocator, IdleLogSyncsItsZerosInPortions) {
  Bench bench;
  bench.preparation->start(false);
  bench.run_all();
  std::size_t unsynced = 0;
  for (const jepsen::DiskCall& call : bench.disk().calls()) {
    if (call.path != "1.seg") continue;
    unsynced = call.op == jepsen::DiskOp::kSync ? 0 : unsynced + call.bytes;
    ASSERT_LE(unsynced, std::size_t{2} << 20);
  }
}

TEST(SegmentPreallocator, BusyLogWritesOneChunkPerFlush) {
  Bench bench;
  bench.preparation->start(true);
  bench.run_all();
  EXPECT_EQ(bench.size(), 0U);
  for (int flushes = 0; flushes < 3; ++flushes) {
    bench.preparation->on_flushed(kFlush, kBytes, true);
    ASSERT_TRUE(bench.run_one());
    EXPECT_FALSE(bench.run_one()) << "a second chunk during one flush";
  }
  EXPECT_GT(bench.size(), 0U);
  EXPECT_LE(bench.largest_chunk, SegmentPreallocator::kChunkMin);
}

TEST(SegmentPreallocator, FinishesBeforeActiveSegmentIsFull) {
  for (const std::size_t space : {kBytes / 4, kBytes / 2, kBytes}) {
    Bench bench;
    bench.preparation->start(true);
    bench.run_all();
    std::size_t left = space;
    while (!bench.ended && left >= kFlush) {
      left -= kFlush;
      bench.preparation->on_flushed(kFlush, left, true);
      bench.run_all();
    }
    EXPECT_TRUE(bench.ended && bench.ended->has_value()) << "space of " << space;
    EXPECT_LT(bench.largest_chunk, kBytes / 16) << "space of " << space;
  }
}

TEST(SegmentPreallocator, ExpediteFinishesWithoutPausing) {
  Bench bench;
  bench.preparation->start(true);
  bench.run_all();
  bench.preparation->expedite();
  bench.run_all();
  ASSERT_TRUE(bench.ended && bench.ended->has_value());
  EXPECT_EQ(bench.largest_chunk, SegmentPreallocator::kChunkMax);
}

TEST(SegmentPreallocator, FullDiskFailsAndRemovesPartialFile) {
  Bench bench;
  bench.preparation->start(false);
  ASSERT_TRUE(bench.run_one());
  bench.disk().set_capacity(kBytes / 2);
  bench.run_all();
  ASSERT_TRUE(bench.ended.has_value());
  ASSERT_FALSE(bench.ended->has_value());
  EXPECT_EQ(bench.ended->error().code(), Errc::kNoSpace);
  EXPECT_EQ(bench.size(), 0U);
  bench.preparation->on_flushed(kFlush, kBytes, false);
  bench.preparation->expedite();
  EXPECT_FALSE(bench.run_one()) << "it goes on after its end";
}

TEST(SegmentPreallocator, AbandonStopsFurtherWrites) {
  Bench bench;
  bench.preparation->start(false);
  ASSERT_TRUE(bench.run_one());
  ASSERT_TRUE(bench.run_one());
  const auto before = bench.size();
  bench.preparation->abandon();
  // The chunk that was already queued still runs.
  EXPECT_TRUE(bench.run_one());
  EXPECT_FALSE(bench.run_one());
  EXPECT_GT(bench.size(), before);
  EXPECT_LT(bench.size(), kBytes / 2);
  EXPECT_FALSE(bench.ended.has_value());
}

}  // namespace
}  // namespace lignum::storage::segment_preallocator_test
