// Tests a real logd on full and failing disks. No acknowledgement may depend on a failed flush. On
// a full disk, appends are refused, other requests work, and the node recovers without a restart.
//
// The tests need root or strace, and are skipped otherwise.

#include <fcntl.h>
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/mount.h>
#include <sys/types.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <filesystem>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "tests/e2e/support/append_history.h"
#include "tests/e2e/support/connect.h"

namespace lignum::cluster::disk_fault_test {
namespace {

using testing::HasSubstr;

// A tmpfs of limited size.
class SmallDisk {
 public:
  explicit SmallDisk(std::string_view size) {
    const std::string options = fmt::format("size={}", size);
    if (::mount("none", directory_.path().c_str(), "tmpfs", 0, options.c_str()) != 0) {
      refusal_ = std::strerror(errno);
    }
  }
  SmallDisk(const SmallDisk&) = delete;
  SmallDisk& operator=(const SmallDisk&) = delete;
  SmallDisk(SmallDisk&&) = delete;
  SmallDisk& operator=(SmallDisk&&) = delete;
  ~SmallDisk() {
    if (!refusal_) {
      ::umount2(directory_.path().c_str(), MNT_DETACH);
    }
  }
  // The reason why mounting failed, if it did.
  [[nodiscard]] const std::optional<std::string>& refusal() const { return refusal_; }
  [[nodiscard]] const std::filesystem::path& path() const { return directory_.path(); }

 private:
  TemporaryDirectory directory_;
  std::optional<std::string> refusal_;
};

// Uses up all free space on the disk.
void fill_up(const std::filesystem::path& file) {
  const Handle out(::open(file.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
  ASSERT_GE(out.get(), 0);
  // Halves the write size until the last block is used.
  for (std::size_t chunk_size = 1 << 20; chunk_size >= 512; chunk_size /= 2) {
    const std::string zeros(chunk_size, '\0');
    while (::write(out.get(), zeros.data(), zeros.size()) == static_cast<ssize_t>(chunk_size)) {
    }
  }
}

// Simulates another program that keeps writing 1 KiB at a time, even when the disk is full.
class GreedyProgram {
 public:
  explicit GreedyProgram(const std::filesystem::path& file)
      : out_(::open(file.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600)),
        thread_([this](const std::stop_token& stop) {
          const std::string line(1024, 'x');
          while (!stop.stop_requested()) (void)!::write(out_.get(), line.data(), line.size());
        }) {}

 private:
  const Handle out_;
  std::jthread thread_;
};

std::unique_ptr<Client> impatient_client(const Node& node) {
  return connect(node, {.append_deadline = std::chrono::seconds(2)});
}

// Appends 64 KiB records until one is refused. Returns the number appended, and stores the error in
// `refused`.
std::uint64_t append_until_refused(Client& client, std::optional<Error>& refused) {
  constexpr std::uint64_t kRecordsMax = 10'000;
  const std::vector<std::byte> value(65536, std::byte{'x'});
  for (std::uint64_t count = 0; count < kRecordsMax; ++count) {
    if (auto ack = client.append_wait("app", {.value = value}); !ack) {
      refused = ack.error();
      return count;
    }
  }
  return kRecordsMax;
}

TEST(Disk, FullDiskRefusesAppendsServesReadsAndRecovers) {
  const SmallDisk disk("96m");
  if (disk.refusal()) {
    GTEST_SKIP() << "mounting a small disk needs root: " << *disk.refusal();
  }
  Node node({.data = disk.path() / "data"});
  ASSERT_TRUE(node.start()) << node.errors();
  const auto client = impatient_client(node);
  ASSERT_NE(client, nullptr);
  ASSERT_TRUE(client->create_stream("app", {.shards = 1}));
  ASSERT_TRUE(client->append_wait("app", {.value = to_bytes("before")}));

  ASSERT_NO_FATAL_FAILURE(fill_up(disk.path() / "filler"));
  std::optional<Error> refused;
  const std::uint64_t accepted = append_until_refused(*client, refused);
  ASSERT_TRUE(refused.has_value()) << "no append was refused on a full disk";
  EXPECT_EQ(refused->code(), Errc::kNoSpace) << refused->describe();

  // Reads and trims still work.
  const auto reading = node.logctl({"read", "-o", "cat", "app"});
  EXPECT_EQ(reading.exit_code, 0) << reading.err;
  EXPECT_THAT(reading.out, HasSubstr("before\n"));
  const auto trimmed = client->trim("app", ShardNumber(0), Offset(accepted / 2));
  EXPECT_TRUE(trimmed) << trimmed.error().describe();

  // Once space is available, the next append succeeds without a restart.
  std::filesystem::remove(disk.path() / "filler");
  const auto patient = connect(node, {.append_deadline = kPatience});
  ASSERT_NE(patient, nullptr);
  const auto after = patient->append_wait("app", {.value = to_bytes("after")});
  EXPECT_TRUE(after) << after.error().describe();
  fmt::print("full disk: {} records of 64 KiB appended, then: {}; recovered without a restart\n",
             accepted, refused->describe());

  node.kill();
  ASSERT_TRUE(node.start()) << node.errors();
  EXPECT_THAT(node.logctl({"read", "-o", "cat", "app"}).out, HasSubstr("after\n"));
}

TEST(Disk, RestartsOnFullDiskAndTrimFreesSpaceRepeatedly) {
  constexpr std::uintmax_t kTrimmedBytesBack = std::uintmax_t{64} << 20;
  const SmallDisk disk("160m");
  if (disk.refusal()) {
    GTEST_SKIP() << "mounting a small disk needs root: " << *disk.refusal();
  }
  // The records compress so well that they would otherwise never fill the disk.
  Node node({.data = disk.path() / "data", .flags = {"--compress-segments=false"}});
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_TRUE(connect(node)->create_stream("app", {.shards = 1}));
  std::uint64_t end = 0;
  for (int round = 0; round < 4; ++round) {
    SCOPED_TRACE(round);
    std::optional<Error> refused;
    end += append_until_refused(*connect(node), refused);
    ASSERT_TRUE(refused.has_value());
    EXPECT_EQ(refused->code(), Errc::kNoSpace) << refused->describe();
    std::chrono::milliseconds start{};
    {
      const GreedyProgram other(disk.path() / "other");
      ASSERT_NO_FATAL_FAILURE(fill_up(disk.path() / "filler"));
      node.kill();
      ASSERT_TRUE(node.start()) << node.errors();
      start = node.start_time();
      const auto client = impatient_client(node);
      const auto trimmed = client->trim("app", ShardNumber(0), Offset(end - 1));
      ASSERT_TRUE(trimmed) << trimmed.error().describe();
      const auto reading = node.logctl({"read", "-o", "cat", "app"});
      EXPECT_EQ(reading.exit_code, 0) << reading.err;
      EXPECT_THAT(reading.out, HasSubstr("xxxx"));
    }
    // The other program may have taken the space that the trim freed.
    std::filesystem::remove(disk.path() / "other");
    // The node recovers without a restart, while the disk is still as full as it was.
    const auto patient = connect(node, {.append_deadline = kPatience});
    ASSERT_NE(patient, nullptr);
    const auto after = patient->append_wait("app", {.value = to_bytes("after")});
    ASSERT_TRUE(after) << after.error().describe() << node.errors();
    ++end;
    std::filesystem::remove(disk.path() / "filler");
    // The space of the trimmed records is reclaimed automatically.
    const auto deadline = std::chrono::steady_clock::now() + kPatience;
    while (std::filesystem::space(disk.path()).available < kTrimmedBytesBack) {
      ASSERT_LT(std::chrono::steady_clock::now(), deadline) << "no space was reclaimed";
      ASSERT_EQ(node.logctl({"streams", "ls"}).exit_code, 0);
    }
    fmt::print("round {}: {} records so far; started in {} ms without a free byte\n", round, end,
               start.count());
  }
}

// Runs logd with its n-th and later calls of `call` failing with EIO, and appends until logd stops.
// Then checks that every acknowledged record is present after a restart on a healthy disk, and adds
// their number to `acked`.
void expect_no_ack_depends_on_a_failed(std::string_view call, int nth, std::uint64_t& acked) {
  SCOPED_TRACE(fmt::format("{} number {}", call, nth));
  const TemporaryDirectory data;
  AppendHistory append_history(1);
  {
    // With -D, logd is the direct child, so waiting and killing apply to logd rather than strace.
    Node node({.data = data.path() / "data",
               .under = {"/usr/bin/strace", "-D", "-f", "-qq", "-o", "/dev/null", "-e",
                         fmt::format("trace={}", call), "-e",
                         fmt::format("inject={}:error=EIO:when={}+", call, nth)}});
    if (!node.start()) {
      return;  // logd failed during startup.
    }
    const auto client = impatient_client(node);
    if (client == nullptr || !client->create_stream("app", {.shards = 1})) {
      return;
    }
    constexpr int kAppendsMax = 2000;
    for (int i = 0; i < kAppendsMax; ++i) {
      const RecordName name = append_history.begin(0, 1).value();
      const auto ack = client->append_wait("app", {.value = to_bytes(value_of(name))});
      append_history.end(name, ack);
      if (!ack) {
        break;
      }
    }
    const auto ending = node.process().wait();
    ASSERT_TRUE(ending.has_value()) << "logd kept running on a failing disk";
    EXPECT_NE(ending->exit_code, 0);
    EXPECT_THAT(node.errors(), HasSubstr("docs/operating/disk-failure.md"));
  }
  Node node({.data = data.path() / "data"});
  ASSERT_TRUE(node.start()) << node.errors();
  const auto client = impatient_client(node);
  ASSERT_NE(client, nullptr);
  Audit audit(append_history);
  const auto read = audit.read_to_end(*client, "app");
  ASSERT_TRUE(read) << read.error().describe();
  audit.finish();
  EXPECT_EQ(audit.counts(), Audit::Counts{.read = audit.counts().read}) << audit.complaints();
  acked += append_history.totals().acked;
  fmt::print("{} {} fails with EIO: {} acked, {} lost\n", call, nth, append_history.totals().acked,
             audit.counts().lost);
}

TEST(Disk, FailedFlushIsFatalAndLosesNoAckedRecord) {
  if (::access("/usr/bin/strace", X_OK) != 0) {
    GTEST_SKIP() << "strace is not installed";
  }
  const ProcessOptions probe{.command = {"/usr/bin/strace", "-qq", "-o", "/dev/null", "/bin/true"}};
  if (run(probe).exit_code != 0) {
    GTEST_SKIP() << "strace may not trace here";
  }
  std::uint64_t acked = 0;
  for (const int nth : {1, 40, 120}) {
    ASSERT_NO_FATAL_FAILURE(expect_no_ack_depends_on_a_failed("fdatasync", nth, acked));
  }
  ASSERT_NO_FATAL_FAILURE(expect_no_ack_depends_on_a_failed("pwrite64", 150, acked));
  EXPECT_GT(acked, 0U) << "every run failed before the first acknowledgement";
}

}  // namespace
}  // namespace lignum::cluster::disk_fault_test
