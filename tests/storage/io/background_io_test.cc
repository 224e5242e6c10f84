// Tests DiskPacer and FileReclaimer, and the POSIX files that use them.

#include <fcntl.h>
#include <gtest/gtest.h>
#include <linux/bpf_common.h>
#include <linux/filter.h>
#include <linux/prctl.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/yield_point.h"
#include "storage/io/background_io.h"
#include "storage/io/disk_pacer.h"
#include "storage/io/file.h"
#include "storage/io/file_reclaimer.h"
#include "storage/io/posix_descriptor.h"
#include "storage/io/posix_file.h"
#include "tests/support/errc_of.h"
#include "tests/support/temporary_directory.h"

namespace lignum::storage::background_io_test {
namespace {

TEST(DiskPacerTest, TurnsGrowWithTheFlushAndDoNotAccumulate) {
  DiskPacer pacer;
  EXPECT_FALSE(pacer.flushed_within(std::chrono::hours(1)));
  pacer.on_flushed(kBlockBytes);
  pacer.on_flushed(kBlockBytes);
  EXPECT_TRUE(pacer.wait_for_turn());
  EXPECT_FALSE(pacer.wait_for_turn());
  pacer.on_flushed(DiskPacer::kPieceBytes);
  int turns = 0;
  while (pacer.wait_for_turn()) ++turns;
  EXPECT_EQ(turns, 5);
}

TEST(DiskPacerTest, FlushWithSeveralTurnsWakesSeveralWaiters) {
  // A waiter gives up after 1 ms, so most attempts can fail on a busy machine.
  for (int attempt = 0; attempt < 5000; ++attempt) {
    DiskPacer pacer;
    std::atomic<int> waiting = 0;
    std::atomic<int> served = 0;
    const auto wait = [&] {
      ++waiting;
      if (pacer.wait_for_turn()) ++served;
    };
    {
      const std::jthread first(wait);
      const std::jthread second(wait);
      while (waiting < 2) std::this_thread::yield();
      const auto end = std::chrono::steady_clock::now() + std::chrono::microseconds(200);
      while (std::chrono::steady_clock::now() < end) std::this_thread::yield();
      pacer.on_flushed(DiskPacer::kPieceBytes);
    }
    if (served == 2) return;
  }
  FAIL() << "no flush has woken both waiters";
}

class BackgroundIoTest : public testing::Test {
 protected:
  static constexpr std::size_t kPiece = DiskPacer::kPieceBytes;

  void SetUp() override {
    const Descriptor root(::open(temporary_.path().c_str(), O_RDONLY | O_CLOEXEC));
    if (DiskPacer::of(root.get()) == nullptr) GTEST_SKIP() << "needs ext4 or XFS";
    for (std::size_t i = 0; i < content_.size(); ++i) content_[i] = static_cast<std::byte>(i % 251);
    open();
    create("log");
    ASSERT_TRUE((*directory_->open("log", OpenMode::kWriteSynced))->sync());
  }

  void open() {
    reclaimer_ = std::make_shared<FileReclaimer>(options_);
    directory_ = *(*open_posix_directory(temporary_.path(), reclaimer_))->open_directory("group");
  }
  [[nodiscard]] std::string path(const std::string& name) const {
    return directory_->path() + "/" + name;
  }
  std::unique_ptr<File> create(const std::string& name) {
    auto file = *directory_->open(name, OpenMode::kCreate);
    EXPECT_TRUE(file->write_at(0, content_));
    EXPECT_TRUE(file->sync());
    return file;
  }
  [[nodiscard]] bool intact(const File& file, std::size_t from = 0) const {
    std::vector<std::byte> bytes(content_.size() + kPiece);
    bytes.resize(file.read_at(from, bytes).value_or(0));
    return std::ranges::equal(bytes, Bytes(content_).subspan(from));
  }

  // Runs a background job for which the system call fails. Returns nothing without seccomp.
  static std::optional<Result<void>> with_error(std::uint32_t call, std::uint32_t error,
                                                const auto& job) {
    std::optional<Result<void>> outcome;
    std::thread([&] {
      std::array<sock_filter, 4> filter{{
          {.code = BPF_LD | BPF_ABS, .k = offsetof(seccomp_data, nr)},
          {.code = BPF_JMP | BPF_JEQ, .jf = 1, .k = call},
          {.code = BPF_RET, .k = SECCOMP_RET_ERRNO | error},
          {.code = BPF_RET, .k = SECCOMP_RET_ALLOW},
      }};
      const sock_fprog program{.len = filter.size(), .filter = filter.data()};
      if (::prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) != 0) return;
      if (::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) != 0) return;
      const BackgroundIo background;
      outcome = job();
    }).join();
    return outcome;
  }

  TemporaryDirectory temporary_;
  std::vector<std::byte> content_ = std::vector<std::byte>(2 * kPiece + 100);
  FileReclaimerOptions options_{
      .free_bytes_min = 0, .delay_max = std::chrono::hours(1), .idle_after = std::chrono::hours(1)};
  std::shared_ptr<FileReclaimer> reclaimer_;
  std::unique_ptr<Directory> directory_;
};

// Outside the scope, the thread may hold a lock that a flush needs.
TEST_F(BackgroundIoTest, LargeReadsAndWritesYieldOnlyWithinTheScope) {
  struct YieldCounter final : YieldHandler {
    void on_work() override { ++calls; }
    std::size_t calls = 0;
  } yields;
  EXPECT_TRUE(intact(*create("urgent")));
  EXPECT_EQ(yields.calls, 0U);

  const BackgroundIo background;
  const auto file = create("divided");
  EXPECT_GT(yields.calls, content_.size() / kPiece);
  yields.calls = 0;
  EXPECT_TRUE(intact(*file, 1));
  EXPECT_GT(yields.calls, content_.size() / kPiece);
}

TEST_F(BackgroundIoTest, PiecesAddUpToTheWholeFile) {
  const BackgroundIo background;
  create("a");
  for (const OpenMode mode : {OpenMode::kRead, OpenMode::kWriteDirect}) {
    EXPECT_TRUE(intact(**directory_->open("a", mode)));
    EXPECT_TRUE(intact(**directory_->open("a", mode), kPiece - 1));
  }
}

TEST_F(BackgroundIoTest, FailedPieceFailsTheSyncUnlessTheCallIsForbidden) {
  const auto sync = [file = create("a")] { return file->sync(); };
  const auto failed = with_error(SYS_sync_file_range, ENOSPC, sync);
  const auto forbidden = with_error(SYS_sync_file_range, EPERM, sync);
  if (!failed || !forbidden) GTEST_SKIP() << "needs seccomp";
  EXPECT_EQ(errc_of(*failed), Errc::kIo);
  EXPECT_TRUE(*forbidden);
}

TEST_F(BackgroundIoTest, RemovedFileLosesItsNameAtOnceAndShrinksInPieces) {
  create("a");
  // Such a descriptor does not count as a reader.
  const Descriptor watch(::open(path("a").c_str(), O_PATH | O_CLOEXEC));
  ASSERT_TRUE(directory_->remove("a"));
  EXPECT_EQ(directory_->exists("a"), false);
  for (const std::size_t size : {2 * kPiece, kPiece}) {
    reclaimer_->step();
    struct stat status{};
    ASSERT_EQ(::fstat(watch.get(), &status), 0);
    EXPECT_EQ(static_cast<std::size_t>(status.st_size), size);
  }
  reclaimer_->step();
  EXPECT_EQ(reclaimer_->pending(), 0U);
}

TEST_F(BackgroundIoTest, ReaderKeepsAReplacedFileWithoutBlockingOthers) {
  for (const char* name : {"a", "b", "c"}) create(name);
  auto reader = *directory_->open("a", OpenMode::kRead);
  ASSERT_TRUE(directory_->rename("b", "a"));
  ASSERT_TRUE(directory_->remove("c"));
  for (int i = 0; i < 5; ++i) reclaimer_->step();
  EXPECT_EQ(reclaimer_->pending(), 1U);
  EXPECT_TRUE(intact(*reader));
  reader.reset();
  for (int i = 0; i < 3; ++i) reclaimer_->step();
  EXPECT_EQ(reclaimer_->pending(), 0U);
  EXPECT_TRUE(intact(**directory_->open("a", OpenMode::kRead)));
}

TEST_F(BackgroundIoTest, ReplacedFileIsNotTruncatedUnlessTheRenameIsDurable) {
  for (const char* name : {"a", "b"}) create(name);
  const auto renamed = with_error(SYS_fsync, EIO, [this] { return directory_->rename("b", "a"); });
  if (!renamed) GTEST_SKIP() << "needs seccomp";
  EXPECT_TRUE(*renamed);
  EXPECT_EQ(reclaimer_->pending(), 0U);
  EXPECT_EQ(errc_of(directory_->sync()), Errc::kIo);
}

TEST_F(BackgroundIoTest, FileThatWasNeverWrittenBackIsNotAdopted) {
  // Another process may sync the file system at any time.
  for (int attempt = 0; attempt < 10; ++attempt) {
    open();
    ASSERT_TRUE((*directory_->open("a", OpenMode::kCreate))->write_at(0, content_));
    ASSERT_TRUE(directory_->remove("a"));
    if (reclaimer_->pending() == 0) break;
  }
  EXPECT_EQ(reclaimer_->pending(), 0U);
}

TEST_F(BackgroundIoTest, OpensABindMountOfARemovedFile) {
  for (const char* name : {"a", "b"}) create(name);
  bool mounted = false;
  std::thread([&] {
    mounted = ::unshare(CLONE_NEWNS) == 0 &&
              ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
              ::mount(path("a").c_str(), path("b").c_str(), nullptr, MS_BIND, nullptr) == 0;
    if (!mounted) return;
    open();
    std::filesystem::remove(path("a"));
    EXPECT_TRUE(directory_->open("b", OpenMode::kRead));
  }).join();
  if (!mounted) GTEST_SKIP() << "needs permission to mount";
}

TEST_F(BackgroundIoTest, ReplacingASmallFileSyncsTheDirectoryToo) {
  for (const char* name : {"a", "b"}) ASSERT_TRUE(directory_->open(name, OpenMode::kCreate));
  const auto renamed = with_error(SYS_fsync, EIO, [this] { return directory_->rename("b", "a"); });
  if (!renamed) GTEST_SKIP() << "needs seccomp";
  EXPECT_EQ(errc_of(directory_->sync()), Errc::kIo);
}

TEST_F(BackgroundIoTest, FileThatStillHasANameIsNotAdopted) {
  create("a");
  EXPECT_EQ(errc_of(directory_->rename("missing", "a")), Errc::kNotFound);
  ASSERT_TRUE(directory_->rename("a", "a"));
  std::filesystem::create_hard_link(path("a"), path("link"));
  ASSERT_TRUE(directory_->remove("a"));
  EXPECT_EQ(reclaimer_->pending(), 0U);
}

TEST_F(BackgroundIoTest, FullOrIdleDiskFreesAtOnce) {
  FileReclaimerOptions full = options_;
  full.free_bytes_min = UINT64_MAX;
  FileReclaimerOptions idle = options_;
  idle.idle_after = {};
  for (const FileReclaimerOptions& options : {full, idle}) {
    options_ = options;
    open();
    create("a");
    ASSERT_TRUE(directory_->remove("a"));
    EXPECT_EQ(reclaimer_->pending(), 0U);
  }
}

TEST_F(BackgroundIoTest, OverdueFileIsClosedAndNotTruncated) {
  options_.delay_max = {};
  open();
  const auto reader = create("a");
  ASSERT_TRUE(directory_->remove("a"));
  reclaimer_->step();
  EXPECT_EQ(reclaimer_->pending(), 0U);
  EXPECT_TRUE(intact(*reader));
}

TEST_F(BackgroundIoTest, OpenThatRacesWithAReplacementGetsAWholeFile) {
  create("a");
  std::atomic<bool> done = false;
  std::thread reclaiming([this] { reclaimer_->run(); });
  std::thread replacing([&] {
    for (int i = 0; i < 50; ++i) {
      create("b");
      EXPECT_TRUE(directory_->rename("b", "a"));
    }
    done = true;
  });
  while (!done) EXPECT_EQ((*directory_->open("a", OpenMode::kRead))->size(), content_.size());
  replacing.join();
  reclaimer_->stop();
  reclaiming.join();
}

}  // namespace
}  // namespace lignum::storage::background_io_test
