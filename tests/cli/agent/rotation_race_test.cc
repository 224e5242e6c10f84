// Tests that `logctl follow` neither loses nor repeats lines if a log is rotated between any two of
// its system calls.
//
// The linker routes the agent's calls of statx() and pread() through this file. Each call lets a
// simulated service take steps, and gets timestamps from a simulated clock, so every run is
// deterministic.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <zlib.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <deque>
#include <filesystem>
#include <fstream>
#include <ios>
#include <map>
#include <optional>
#include <string>
#include <tuple>
#include <unordered_map>
#include <utility>
#include <vector>

#include "cli/agent/file_discovery.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/followed_file_set.h"
#include "cli/agent/log_file.h"
#include "net/client/client.h"
#include "raft/base/check.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "storage/format/record_fields.h"
#include "tests/support/temporary_directory.h"

namespace lignum::cli {
namespace {

namespace fs = std::filesystem;
using testing::IsEmpty;

constexpr std::int64_t kMs = 1'000'000;

// A temporary directory whose files have simulated timestamps. Only one may exist at a time.
class SimulatedDirectory {
 public:
  SimulatedDirectory() { current = this; }
  SimulatedDirectory(const SimulatedDirectory&) = delete;
  SimulatedDirectory& operator=(const SimulatedDirectory&) = delete;
  ~SimulatedDirectory() { current = nullptr; }

  [[nodiscard]] const fs::path& path() const { return path_; }
  void append(const std::string& path, const std::string& text) {
    const bool is_new = !fs::exists(path);
    std::ofstream(path, std::ios::app) << text;
    Times& times = times_of(path);
    if (is_new) times.born = coarse_now();
    times.written = times.changed = coarse_now();
    if (is_new) touch();
  }
  void truncate(const std::string& path) {
    fs::resize_file(path, 0);
    append(path, "");
  }
  void rename(const std::string& from, const std::string& to) {
    fs::rename(from, to);
    times_of(to).changed = coarse_now();
    touch();
  }
  // Fills the existing file `to`, and gives it the modification time of `from`, as gzip does.
  void compress(const std::string& from, const std::string& to) {
    std::string text;
    std::getline(std::ifstream(from), text, '\0');
    gzFile archive = gzopen(to.c_str(), "w");
    gzputs(archive, text.c_str());
    CHECK(gzclose(archive) == Z_OK);
    times_of(to).written = times_of(from).written;
  }
  void remove(const std::string& path) {
    times_of(path).changed = coarse_now();
    fs::remove(path);
    touch();
  }

  // Called before and after each statx() of the agent, and after each pread().
  void interrupt() const {
    if (on_call) on_call();
  }
  // NOLINTBEGIN(misc-include-cleaner): sys/stat.h has statx().
  void set_times(struct statx& found) {
    const auto timestamp = [](std::int64_t ns) {
      statx_timestamp time{};
      time.tv_sec = ns / (1000 * kMs);
      time.tv_nsec = static_cast<std::uint32_t>(ns % (1000 * kMs));
      return time;
    };
    const Times& times = times_[found.stx_ino];
    found.stx_mask |= STATX_BTIME;
    found.stx_btime = timestamp(times.born);
    found.stx_mtime = timestamp(times.written);
    found.stx_ctime = timestamp(times.changed);
  }
  // NOLINTEND(misc-include-cleaner)

  static inline SimulatedDirectory* current = nullptr;
  CopyableFunction<void()> on_call;
  std::int64_t now_ns = 1'800'000'000'000 * kMs;

 private:
  struct Times {
    std::int64_t born = 0;
    std::int64_t written = 0;
    std::int64_t changed = 0;
  };
  [[nodiscard]] std::int64_t coarse_now() const { return now_ns - (now_ns % (4 * kMs)); }
  Times& times_of(const std::string& path) {
    struct stat found{};
    CHECK(::stat(path.c_str(), &found) == 0);
    return times_[found.st_ino];
  }
  // Gives the directory a new modification time that is so old that the agent does not wait.
  void touch() { fs::last_write_time(path_, changed_at_ += std::chrono::seconds(1)); }

  const TemporaryDirectory directory_;
  const fs::path path_ = directory_.path();
  std::map<std::uint64_t, Times> times_;
  fs::file_time_type changed_at_ = fs::file_time_type::clock::now() - std::chrono::days(365);
};

enum class Rotation : std::uint8_t { kRename, kCopyTruncate, kCopyTruncateCompress };

// A service that writes app.log, an agent that follows it, and the lines that the agent owes.
class Simulation {
 public:
  explicit Simulation(Rotation rotation) : rotation_(rotation) {
    plan_start();
    finish_steps();
    restart_agent();
    settle();
  }

  SimulatedDirectory directory;
  bool is_cluster_down = false;

  // The plan_ functions queue steps of the service, each of which is one system call.

  void plan_line() { plan_write(fmt::format("line {}", lines_++)); }
  // All files begin with the same text, which is longer than the head of a FileTrace.
  void plan_start() {
    steps_.emplace_back([this] { directory.append(log_, ""); });
    steps_.emplace_back([this, line = fmt::format("line {}", lines_++)] {
      const std::string banner(FileTrace::kPartBytes + 1, '=');
      directory.append(log_, banner + "\n" + line + "\n");
      ++owed_[banner];
      ++owed_[line];
    });
  }
  void plan_rotation() {
    for (int i = rotated_++; i > 0; --i) {
      steps_.emplace_back([this, i] { directory.rename(rotated(i), rotated(i + 1)); });
    }
    if (rotation_ == Rotation::kRename) {
      steps_.emplace_back([this] { directory.rename(log_, rotated(1)); });
      steps_.emplace_back([this] { directory.append(log_, ""); });
      return;
    }
    steps_.emplace_back([this] { directory.append(log_ + ".1", ""); });
    steps_.emplace_back([this] {
      std::string text;
      std::getline(std::ifstream(log_), text, '\0');
      directory.append(log_ + ".1", text);
    });
    steps_.emplace_back([this] { directory.truncate(log_); });
    if (rotation_ != Rotation::kCopyTruncateCompress) return;
    steps_.emplace_back([this] { directory.append(rotated(1), ""); });
    steps_.emplace_back([this] {
      directory.compress(log_ + ".1", rotated(1));
      // Archives are told apart by their times, so no two may fall into one tick of the clock.
      directory.now_ns += 4 * kMs;
    });
    steps_.emplace_back([this] { directory.remove(log_ + ".1"); });
  }
  void plan_new_file() {
    plan_rotation();
    plan_start();
  }
  [[nodiscard]] bool has_steps() const { return !steps_.empty(); }
  void step() {
    steps_.front()();
    steps_.pop_front();
  }
  void finish_steps() {
    while (has_steps()) {
      directory.now_ns += 10 * kMs;
      step();
    }
  }
  void remove_rotated_files() {
    for (; rotated_ > 0; --rotated_) directory.remove(rotated(rotated_));
  }

  // Like kill -9 and a new start.
  void restart_agent() {
    positions_.clear();
    files_.emplace(FileSet::Options{.patterns = {log_}}, state_, directory.now_ns,
                   [](const std::string&) {});
    files_->skip_sent(sent_);
  }
  // One iteration of the agent's main loop. Returns true if there may be more to read.
  bool run_agent() {
    if (files_->look(directory.now_ns)) store();
    const FollowedFile::Clock::time_point now(std::chrono::nanoseconds(directory.now_ns));
    const auto progress = files_->read(buffer_, now, records_, [this] { return send(); });
    if (progress.added) store();
    return progress.busy;
  }
  void store() {
    state_.files = files_->tracked_files([this](std::uint32_t number) {
      const auto found = positions_.find(number);
      return found == positions_.end() ? std::nullopt : std::optional(found->second);
    });
  }
  // Runs the agent until it has nothing to read.
  void settle() {
    for (int idle = 0; idle < 2; idle = run_agent() ? 0 : idle + 1) directory.now_ns += 100 * kMs;
    store();
  }

  [[nodiscard]] std::vector<std::string> errors() const {
    std::vector<std::string> errors;
    for (const auto& [line, count] : owed_) {
      if (count == 0) continue;
      errors.push_back(fmt::format("{} {:.10}", count > 0 ? "lost:" : "repeated:", line));
    }
    return errors;
  }
  // The numbers of the lines, in the order in which they were sent.
  [[nodiscard]] const std::vector<int>& sent_lines() const { return sent_lines_; }

 private:
  [[nodiscard]] std::string rotated(int number) const {
    return fmt::format("{}.{}{}", log_, number,
                       rotation_ == Rotation::kCopyTruncateCompress ? ".gz" : "");
  }
  void plan_write(const std::string& line) {
    steps_.emplace_back([this, line] {
      directory.append(log_, line + "\n");
      ++owed_[line];
    });
  }
  bool send() {
    if (is_cluster_down) return false;
    for (const FollowedRecord& next : std::exchange(records_, {})) {
      const Record& record = next.record;
      positions_[next.file] = next.position;
      const auto field = std::ranges::find(record.fields, kPositionField, &Field::name);
      for (const auto& [name, sent] : parse_file_positions(field->value))
        sent_[std::string(name)] = sent;
      const std::string line(reinterpret_cast<const char*>(record.value.data()),
                             record.value.size());
      --owed_[line];
      if (line.starts_with("line ")) sent_lines_.push_back(std::stoi(line.substr(line.find(' '))));
    }
    return true;
  }

  const Rotation rotation_;
  const std::string log_ = directory.path() / "app.log";
  std::deque<CopyableFunction<void()>> steps_;
  int lines_ = 0;
  int rotated_ = 0;
  std::map<std::string, int> owed_;
  std::vector<int> sent_lines_;

  std::optional<FileSet> files_;
  FollowState state_;
  std::string buffer_ = std::string(4096, '\0');
  std::deque<FollowedRecord> records_;
  std::map<std::uint32_t, std::uint64_t> positions_;
  std::unordered_map<std::string, FilePosition> sent_;
};

// What the agent is catching up with when the service interrupts it.
enum class Backlog : std::uint8_t { kNewFile, kNewFileAfterRestart, kEmptyFile };

// Rotates the log at the agent's call with this number. Returns the errors, or nullopt if the agent
// made fewer calls.
std::optional<std::vector<std::string>> rotate_at_call(Rotation rotation, Backlog backlog,
                                                       int call) {
  Simulation simulation(rotation);
  simulation.plan_line();
  simulation.plan_rotation();
  if (backlog != Backlog::kEmptyFile) simulation.plan_start();
  simulation.finish_steps();
  simulation.directory.on_call = [&] {
    if (call-- != 0) return;
    if (backlog == Backlog::kEmptyFile) simulation.plan_start();
    simulation.plan_line();
    simulation.plan_new_file();
    simulation.finish_steps();
  };
  if (backlog == Backlog::kNewFileAfterRestart) simulation.restart_agent();
  simulation.settle();
  if (call >= 0) return std::nullopt;
  simulation.settle();
  return simulation.errors();
}

class RotationRace : public testing::TestWithParam<std::tuple<Rotation, Backlog>> {};

TEST_P(RotationRace, RotationAtAnySystemCallLosesAndRepeatsNothing) {
  const auto [rotation, backlog] = GetParam();
  int call = 0;
  while (const auto errors = rotate_at_call(rotation, backlog, call)) {
    EXPECT_THAT(*errors, IsEmpty()) << "at call " << call;
    ++call;
  }
  EXPECT_GT(call, 20) << "statx() is not intercepted";
}

INSTANTIATE_TEST_SUITE_P(
    All, RotationRace,
    testing::Combine(testing::Values(Rotation::kRename, Rotation::kCopyTruncate,
                                     Rotation::kCopyTruncateCompress),
                     testing::Values(Backlog::kNewFile, Backlog::kNewFileAfterRestart,
                                     Backlog::kEmptyFile)));

class CopiedBacklog : public testing::TestWithParam<Rotation> {};

TEST_P(CopiedBacklog, SurvivesAWriteBetweenTheCopyAndTheTruncation) {
  Simulation simulation(GetParam());
  simulation.is_cluster_down = true;
  simulation.plan_line();
  simulation.finish_steps();
  simulation.plan_new_file();
  simulation.step();
  simulation.step();
  simulation.directory.now_ns += 10 * kMs;
  simulation.directory.append(simulation.directory.path() / "app.log", "in neither file\n");
  simulation.run_agent();
  simulation.finish_steps();
  simulation.is_cluster_down = false;
  simulation.settle();
  EXPECT_THAT(simulation.sent_lines(), testing::ElementsAre(0, 1, 2));
}

INSTANTIATE_TEST_SUITE_P(All, CopiedBacklog,
                         testing::Values(Rotation::kCopyTruncate, Rotation::kCopyTruncateCompress));

class DoubleRotation : public testing::TestWithParam<Backlog> {};

// The search for the predecessors of a file may also find its successor.
TEST_P(DoubleRotation, AtAnySystemCallKeepsTheOrderOfFiles) {
  for (int call = 0;; ++call) {
    Simulation simulation(Rotation::kRename);
    simulation.plan_rotation();
    if (GetParam() != Backlog::kEmptyFile) simulation.plan_start();
    simulation.finish_steps();
    int calls = 0;
    simulation.directory.on_call = [&] {
      if (calls++ != call) return;
      if (GetParam() == Backlog::kEmptyFile) simulation.plan_start();
      simulation.plan_new_file();
      simulation.plan_new_file();
      simulation.finish_steps();
    };
    simulation.settle();
    if (calls <= call) break;
    simulation.settle();
    EXPECT_THAT(simulation.sent_lines(), testing::ElementsAre(0, 1, 2, 3)) << "at call " << call;
  }
}

INSTANTIATE_TEST_SUITE_P(All, DoubleRotation,
                         testing::Values(Backlog::kNewFile, Backlog::kEmptyFile));

// Lets the service plan or take 1 to 8 steps. It rotates only while `rotations_left` is positive.
void run_service_burst(Simulation& simulation, Random& random, int& rotations_left) {
  for (std::uint64_t steps = 1 + random.below(8); steps > 0; --steps) {
    simulation.directory.now_ns += random.chance(1, 4) ? 30 * kMs : kMs / 10;
    if (simulation.has_steps()) {
      simulation.step();
    } else if (random.chance(1, 2) && rotations_left-- > 0) {
      simulation.plan_new_file();
    } else {
      simulation.plan_line();
    }
  }
}

// Interleaves single steps of the service with the agent's calls, stalls both, and kills the agent.
std::vector<std::string> run_interleaved(Rotation rotation, std::uint64_t seed) {
  Random random(seed);
  Simulation simulation(rotation);
  const std::uint64_t calls_per_burst = 4 + random.below(60);
  int rotations_left = 0;
  const auto work = [&] { run_service_burst(simulation, random, rotations_left); };
  for (int round = 0; round < 2; ++round) {
    rotations_left = 4;
    simulation.directory.on_call = [&] {
      if (random.chance(1, calls_per_burst)) work();
    };
    for (int i = 0; i < 8; ++i) {
      if (random.chance(1, 2)) work();
      if (random.chance(1, 4)) simulation.restart_agent();
      simulation.run_agent();
      if (random.chance(1, 4)) simulation.store();
    }
    simulation.directory.on_call = nullptr;
    simulation.finish_steps();
    simulation.settle();
    simulation.remove_rotated_files();
  }
  return simulation.errors();
}

class InterleavedRotation : public testing::TestWithParam<Rotation> {};

// LIGNUM_SEEDS sets the number of runs.
TEST_P(InterleavedRotation, LosesAndRepeatsNothing) {
  const char* const seeds = std::getenv("LIGNUM_SEEDS");
  const std::uint64_t count = seeds != nullptr ? std::stoull(seeds) : 100;
  for (std::uint64_t seed = 0; seed < count; ++seed) {
    EXPECT_THAT(run_interleaved(GetParam(), seed), IsEmpty()) << "seed " << seed;
  }
}

// In these runs, a truncation directly followed a read, so later hashes covered other content.
TEST(InterleavedTruncation, HashesBelongToTheContentThatWasRead) {
  for (const std::uint64_t seed : {354U, 417U, 725U, 1781U}) {
    EXPECT_THAT(run_interleaved(Rotation::kCopyTruncate, seed), IsEmpty()) << "seed " << seed;
  }
}

INSTANTIATE_TEST_SUITE_P(All, InterleavedRotation,
                         testing::Values(Rotation::kRename, Rotation::kCopyTruncate,
                                         Rotation::kCopyTruncateCompress));

// With a coarse clock, a second change may leave the modification time of a directory as it is. The
// agent may then be descheduled, so the time at the end of the listing proves nothing.
TEST(DirectoryWatcher, DoesNotTrustAListingThatBeganRightAfterAChange) {
  SimulatedDirectory directory;
  const std::string log = directory.path() / "app.log";
  directory.append(log + ".1", "");
  // The listing of these names takes longer than the tick of the clock.
  for (int i = 0; i < 20'000; ++i) {
    fs::create_hard_link(log + ".1", directory.path() / std::to_string(i));
  }
  std::size_t found = 0;
  // An attempt is void if this process is descheduled before the listing begins.
  for (int attempt = 0; attempt < 20 && found < 2; ++attempt) {
    fs::remove(log + ".2");
    const auto changed_at = fs::file_time_type::clock::now();
    directory.on_call = [&] {
      if (fs::exists(log + ".2")) return;
      directory.append(log + ".2", "");
      fs::last_write_time(directory.path(), changed_at);
    };
    fs::last_write_time(directory.path(), changed_at);
    found = DirectoryWatcher().rotated(log, [](const FileStat&) { return true; }).size();
  }
  EXPECT_EQ(found, 2U);
}

TEST(DirectoryWatcher, KeepsTheFilesOfEarlierAttemptsIfTheDirectoryKeepsChanging) {
  SimulatedDirectory directory;
  const std::string log = directory.path() / "app.log";
  const auto name = [&](int number) { return fmt::format("{}.{}", log, number); };
  int number = 100;
  directory.append(name(1), "");
  directory.append(name(number), "");
  // Once both files have been seen, the second is renamed whenever the agent is about to look at
  // it.
  int seen = 0;
  const auto is_wanted = [&](const FileStat&) { return ++seen > 0; };
  directory.on_call = [&] {
    if (seen < 2) return;
    directory.rename(name(number), name(number + 1));
    ++number;
  };
  EXPECT_EQ(DirectoryWatcher().rotated(log, is_wanted).size(), 2U);
}

TEST(DirectoryWatcher, ReportsARotatedFileThatItCannotOpen) {
  SimulatedDirectory directory;
  const std::string log = directory.path() / "app.log";
  directory.append(log + ".1", "");
  rlimit limit{};
  ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &limit), 0);
  DirectoryWatcher watcher;
  const auto found = watcher.rotated(log, [&](const FileStat&) {
    const rlimit none{.rlim_cur = 0, .rlim_max = limit.rlim_max};
    return ::setrlimit(RLIMIT_NOFILE, &none) == 0;
  });
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &limit), 0);
  EXPECT_THAT(found, IsEmpty());
  EXPECT_THAT(watcher.take_errors(), testing::Contains(testing::HasSubstr("app.log.1")));
}

}  // namespace
}  // namespace lignum::cli

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming,misc-include-cleaner): the
// linker requires these names.
extern "C" int __real_statx(int, const char*, int, unsigned, struct statx*);
extern "C" int __wrap_statx(int at, const char* path, int flags, unsigned mask,
                            struct statx* found) {
  lignum::cli::SimulatedDirectory* const directory = lignum::cli::SimulatedDirectory::current;
  if (directory == nullptr) return __real_statx(at, path, flags, mask, found);
  directory->interrupt();
  const int result = __real_statx(at, path, flags, mask, found);
  if (result == 0) directory->set_times(*found);
  directory->interrupt();
  return result;
}
extern "C" ssize_t __real_pread(int, void*, std::size_t, off_t);
extern "C" ssize_t __wrap_pread(int file, void* buffer, std::size_t bytes, off_t position) {
  const ssize_t result = __real_pread(file, buffer, bytes, position);
  if (const auto* directory = lignum::cli::SimulatedDirectory::current) directory->interrupt();
  return result;
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming,misc-include-cleaner)
