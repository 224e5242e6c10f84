// Tests that rotations and restarts of `logctl follow` do not change which lines form a record.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <filesystem>
#include <fstream>
#include <ios>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/agent/delivery.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/followed_file_set.h"
#include "cli/input/multiline.h"
#include "net/client/client.h"
#include "raft/base/random.h"
#include "raft/base/types.h"
#include "storage/format/record_fields.h"
#include "tests/support/temporary_directory.h"

namespace lignum::cli::split_lines_test {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;
using testing::UnorderedElementsAre;

// A log, and the steps of the agent's main loop over it, between any two of which it can be killed.
class RotatedLog {
 public:
  RotatedLog() {
    write("");
    restart();
  }

  void write(std::string_view text, const std::string& suffix = "") const {
    std::ofstream(path_ + suffix, std::ios::binary | std::ios::app) << text;
  }
  void rotate() {
    const std::string rotated = fmt::format("{}.{}", path_, ++rotations_);
    std::filesystem::rename(path_, rotated);
    // Rotated files are ordered by their times, which are coarse.
    do {
      std::ofstream(path_).close();
    } while (std::filesystem::last_write_time(path_) == std::filesystem::last_write_time(rotated));
  }

  // Kills the agent, and starts it again.
  void restart() {
    const FollowState state = *parse_state(stored_);
    unsent_.clear();
    delivery_.restart();
    files_.emplace(FileSet::Options{.patterns = {path_},
                                    .rule = {.kind = JoinRule::Kind::kAuto, .containers = true}},
                   state, wall_ns(), [](const std::string& text) { ADD_FAILURE() << text; });
    static_cast<void>(files_->look(wall_ns()));
    for (; confirmed_ < positions_.size(); ++confirmed_) {
      for (const auto& [name, sent] : parse_file_positions(positions_[confirmed_]))
        files_->skip_sent({{std::string(name), sent}});
    }
    store();
  }
  void store() {
    if (const auto next = delivery_.state().next) confirmed_ = next->offset;
    stored_ =
        state_text({.files = files_->tracked_files(acknowledged()), .last_scan_ns = wall_ns()});
  }
  // Returns true if there may be more to read.
  bool read(std::size_t bytes) {
    std::string buffer(bytes, '\0');
    const bool added = files_->look(wall_ns());
    const auto progress = files_->read(buffer, now_, unsent_, [] { return true; });
    if (added || progress.added) store();
    return progress.busy;
  }
  void send(std::size_t count) {
    for (; count > 0 && !unsent_.empty(); --count, unsent_.pop_front()) {
      const FollowedRecord& next = unsent_.front();
      const Delivery::Sent sent{.file = next.file,
                                .position = next.position,
                                .is_ahead = next.is_ahead,
                                .earlier = next.earlier};
      if (next.is_dropped) {
        delivery_.skip(sent);
        continue;
      }
      delivery_.start();
      delivery_.finish(sent, AppendAck{.offset = Offset(values_.size())});
      const Record& record = next.record;
      values_.emplace_back(reinterpret_cast<const char*>(record.value.data()), record.value.size());
      positions_.push_back(std::ranges::find(record.fields, kPositionField, &Field::name)->value);
    }
  }
  // Stops the agent as SIGTERM does, and starts it again.
  void stop() {
    files_->end_records({}, unsent_);
    send(unsent_.size());
    store();
    restart();
  }
  // Reads and sends everything after a pause. Returns all records that were ever sent.
  std::vector<std::string> catch_up(int pause_seconds = 0) {
    now_ += std::chrono::seconds(pause_seconds);
    static_cast<void>(files_->look(wall_ns()));
    files_->close_idle_files(now_, acknowledged());
    while (read(4096)) {
    }
    send(unsent_.size());
    return values_;
  }
  std::vector<std::string> finish() {
    catch_up();
    return catch_up(1);
  }

 private:
  static std::int64_t wall_ns() {
    return std::chrono::nanoseconds(std::chrono::system_clock::now().time_since_epoch()).count();
  }
  FileSet::PositionOf acknowledged() {
    return [positions = delivery_.positions()](std::uint32_t number) {
      return positions.contains(number) ? std::optional(positions.at(number)) : std::nullopt;
    };
  }

  TemporaryDirectory directory_;
  std::string path_ = directory_.path() + "/0.log";
  int rotations_ = 0;
  FollowedFile::Clock::time_point now_ = FollowedFile::Clock::now();
  std::optional<FileSet> files_;
  std::deque<FollowedRecord> unsent_;
  Delivery delivery_;
  std::string stored_ = state_text({});
  // The stream, and the number of its records that the stored state covers.
  std::vector<std::string> values_;
  std::vector<std::string> positions_;
  std::size_t confirmed_ = 0;
};

std::string cri_entry(std::string_view rest) {
  return fmt::format("2026-01-05T08:00:00Z {}\n", rest);
}

// Returns the entries of a container's log: messages and stack traces of both outputs, whose lines
// are cut into parts and interleaved.
std::vector<std::string> random_container_entries(Random& random) {
  const bool is_docker = random.chance(1, 2);
  std::array<std::string, 2> unwritten;
  for (int i = 0; i < 12; ++i) {
    std::string& text = unwritten.at(random.below(2));
    text += fmt::format("ERROR request {} failed\n", i);
    while (random.chance(1, 2)) text += fmt::format("    at Cart.pay(Cart.java:{})\n", text.size());
  }
  std::vector<std::string> entries;
  while (!unwritten[0].empty() || !unwritten[1].empty()) {
    const std::size_t output = random.below(2);
    std::string& text = unwritten.at(output);
    if (text.empty()) continue;
    const std::size_t bytes = 1 + random.below(40);
    const bool is_last = bytes > text.find('\n');
    const std::string part = text.substr(0, std::min(bytes, text.find('\n')));
    text.erase(0, part.size() + (is_last ? 1 : 0));
    const std::string_view name = output == 0 ? "stdout" : "stderr";
    if (is_docker) {
      entries.push_back(
          fmt::format(R"({{"log":"{}{}","stream":"{}","time":"2026-01-05T08:00:00.{:03}Z"}})"
                      "\n",
                      part, is_last ? "\\n" : "", name, entries.size()));
    } else {
      entries.push_back(fmt::format("2026-01-05T08:00:00.{:03}Z {} {} {}\n", entries.size(), name,
                                    is_last ? 'F' : 'P', part));
    }
  }
  return entries;
}

TEST(SplitLines, RotationsAndKillsDoNotChangeTheRecords) {
  for (std::uint64_t seed = 0; seed < 60; ++seed) {
    Random random(seed);
    RotatedLog whole;
    RotatedLog log;
    std::size_t files = 1;
    const std::uint64_t idleness = 1 + random.below(6);
    for (const std::string& entry : random_container_entries(random)) {
      whole.write(entry);
      log.write(entry);
      while (random.chance(1, 6) && ++files <= FollowedFile::kSpannedFilesMax) log.rotate();
      while (random.chance(6, 6 + idleness)) {
        log.read(1 + random.below(1000));
        log.send(random.below(3));
        if (random.chance(1, 4)) log.store();
        if (random.chance(1, 8)) log.restart();
      }
    }
    const std::vector<std::string> expected = whole.finish();
    ASSERT_EQ(expected.size(), 12U);
    ASSERT_EQ(log.finish(), expected) << "seed " << seed;
    log.restart();
    ASSERT_EQ(log.finish(), expected) << "seed " << seed;
  }
}

TEST(SplitLines, OutageAtARotationDoesNotEndARecord) {
  for (const std::string& more : {std::string(), cri_entry("stderr F other")}) {
    RotatedLog log;
    log.write(cri_entry("stdout F ERROR failed") + cri_entry("stdout P   at o"));
    log.catch_up();
    log.write(more);
    log.rotate();
    log.write(cri_entry("stdout F ne"));
    log.catch_up(600);
    EXPECT_EQ(log.finish().at(0), "ERROR failed\n  at one");
  }
}

TEST(SplitLines, StopWhileBehindDoesNotEndARecord) {
  RotatedLog log;
  log.write("ERROR failed\n");
  log.catch_up();
  log.rotate();
  log.write("  at one\n  at two\n");
  log.read(10);
  log.stop();
  EXPECT_THAT(log.finish(), ElementsAre("ERROR failed\n  at one\n  at two"));
}

TEST(SplitLines, LineCutByARotationWaitsForAMinute) {
  RotatedLog log;
  log.write(cri_entry("stdout P o"));
  log.rotate();
  log.catch_up();
  EXPECT_THAT(log.catch_up(50), IsEmpty());
  log.write(cri_entry("stdout F ne") + cri_entry("stdout P tw"));
  log.rotate();
  EXPECT_THAT(log.finish(), ElementsAre("one"));
  EXPECT_THAT(log.catch_up(60), ElementsAre("one", "tw"));
}

TEST(SplitLines, PlainLineIsJoinedUnlessTheNewFileBeginsALine) {
  const auto records = [](std::string_view before, std::string_view after) {
    RotatedLog log;
    log.write(before);
    log.rotate();
    log.write(after);
    log.catch_up();
    log.catch_up(60);
    log.restart();
    log.catch_up();
    return log.catch_up(60);
  };
  EXPECT_THAT(records("INFO pass", "word\n"), ElementsAre("INFO password"));
  EXPECT_THAT(records("2026-01-05 08:", "00:00 INFO a\n"),
              ElementsAre("2026-01-05 08:00:00 INFO a"));
  EXPECT_THAT(records("{\"a\":", "1}\n"), ElementsAre("{\"a\":1}"));
  EXPECT_THAT(records("INFO di", "INFO up\n"), UnorderedElementsAre("INFO di", "INFO up"));
  EXPECT_THAT(records("one", "two\n"), UnorderedElementsAre("one", "two"));
}

TEST(SplitLines, LateLineInTheRotatedFileDoesNotHideTheUnfinishedOne) {
  RotatedLog log;
  log.write("ERROR failed\n");
  log.rotate();
  log.write("  at one\n");
  log.catch_up();
  log.write("INFO late\nINFO later\n", ".1");
  EXPECT_THAT(log.finish(), ElementsAre("ERROR failed\n  at one"));
  const auto all = ElementsAre("ERROR failed\n  at one", "INFO late", "INFO later");
  EXPECT_THAT(log.finish(), all);
  log.restart();
  EXPECT_THAT(log.finish(), all);
}

TEST(SplitLines, QuietOutputDoesNotTearTheOtherAtTheLimitOfFiles) {
  RotatedLog log;
  log.write(cri_entry("stderr F started"));
  std::vector<std::string> expected = {"started"};
  for (std::size_t i = 0; i < 2 * FollowedFile::kSpannedFilesMax; ++i) {
    log.write(cri_entry("stdout P line "));
    log.rotate();
    log.write(cri_entry(fmt::format("stdout F {}", i)));
    expected.push_back(fmt::format("line {}", i));
  }
  EXPECT_EQ(log.finish(), expected);
}

}  // namespace
}  // namespace lignum::cli::split_lines_test
