// Tests how `logctl follow` converts the lines of a file to records: event times and container log
// formats.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <deque>
#include <filesystem>
#include <fstream>
#include <ios>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/agent/file_discovery.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/log_file.h"
#include "cli/input/multiline.h"
#include "cli/input/multiline_assembler.h"
#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_parser.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "tests/support/temporary_directory.h"

namespace lignum::cli::followed_file_test {
namespace {

namespace fs = std::filesystem;
using testing::ElementsAre;
using testing::IsSupersetOf;

constexpr TimeMs kJanuary = 1'767'600'000'000;  // 2026-01-05T08:00:00Z

class FollowLines : public testing::Test {
 protected:
  FollowLines() { write(""); }

  void write(std::string_view text) const {
    std::ofstream(path_, std::ios::binary | std::ios::app) << text;
  }
  // Starts reading the file at the position after the last record.
  void start() {
    file_.emplace(0, TrackedFile{.name = "a1", .path = path_, .position = position_},
                  *LogFile::open(path_), input_, rule_);
  }
  // Advances the clock by `later`, reads to the end of the file, and returns the complete records.
  std::vector<Record> read(FollowedFile::Clock::duration later = {}) {
    now_ += later;
    std::string buffer(4096, '\0');
    std::deque<FollowedRecord> read;
    while (file_->read(buffer, now_, read) == FollowedFile::Progress::kRead) {
    }
    file_->end_idle_records(now_, read);
    std::vector<Record> records;
    for (FollowedRecord& record : read) {
      position_ = record.position;
      records.push_back(std::move(record.record));
    }
    return records;
  }
  // Formats each record as "LEVEL MESSAGE".
  static std::vector<std::string> shown(const std::vector<Record>& records) {
    std::vector<std::string> lines;
    for (const Record& record : records) {
      lines.push_back(
          fmt::format("{} {}", record.level ? level_name(*record.level) : "-",
                      std::string_view(reinterpret_cast<const char*>(record.value.data()),
                                       record.value.size())));
    }
    return lines;
  }

  const TemporaryDirectory directory_;
  std::string path_ = directory_.path() + "/app.log";
  ingest::InputOptions input_{.from_file = true};
  JoinRule rule_{.containers = true};
  std::uint64_t position_ = 0;
  FollowedFile::Clock::time_point now_ = FollowedFile::Clock::now();
  std::optional<FollowedFile> file_;
};

// Otherwise new lines would inherit the time of an old line, and time range queries would miss
// them.
TEST_F(FollowLines, NewLineWithoutTimestampDoesNotInheritOldTime) {
  start();
  static_cast<void>(read());
  write("2026-01-05T08:00:00Z schema 42 is in place\n  and its index\npayment refused\n");
  auto records = read();
  ASSERT_EQ(records.size(), 3U);
  EXPECT_EQ(records[0].time, kJanuary);
  EXPECT_EQ(records[1].time, kJanuary);
  EXPECT_EQ(records[2].time, std::nullopt);
  write("payment refused again\n2026-01-05T08:00:00Z schema 43\nwithout a newline");
  records = read(std::chrono::milliseconds(100));
  ASSERT_EQ(records.size(), 2U);
  EXPECT_EQ(records[0].time, std::nullopt);
  records = read(FollowedFile::kLineEndsAfter);
  ASSERT_EQ(records.size(), 1U);
  EXPECT_EQ(records[0].time, std::nullopt);
}

TEST_F(FollowLines, BacklogLineInheritsTimeOfPrecedingLine) {
  write("first\n2026-01-05T08:00:00Z schema 42 is in place\npayment refused\n");
  const auto written = fs::last_write_time(path_) - std::chrono::hours(48);
  fs::last_write_time(path_, written);
  start();
  auto records = read();
  ASSERT_EQ(records.size(), 3U);
  const auto at = std::chrono::file_clock::to_sys(written).time_since_epoch();
  EXPECT_EQ(records[0].time, std::chrono::floor<std::chrono::milliseconds>(at).count());
  EXPECT_EQ(records[2].time, kJanuary);
  // Nothing was read during an outage.
  write("2026-01-05T08:00:00Z again\nwhile no node answered\n");
  records = read(std::chrono::minutes(10));
  ASSERT_EQ(records.size(), 2U);
  EXPECT_EQ(records[1].time, kJanuary);
}

TEST_F(FollowLines, UnwrapsContainerLogFormat) {
  rule_.kind = JoinRule::Kind::kAuto;
  start();
  write(
      "2026-01-05T08:00:00.5Z stdout F {\"level\":\"error\",\"msg\":\"payment refused\"}\n"
      "2026-01-05T08:00:00.6Z stdout P ERROR a long line that \n"
      "2026-01-05T08:00:00.7Z stderr F Traceback (most recent call last):\n"
      "2026-01-05T08:00:00.8Z stdout F the runtime has cut\r\n"
      "2026-01-05T08:00:00.9Z stderr F ValueError: no amount\n");
  EXPECT_THAT(shown(read()),
              ElementsAre("error {\"level\":\"error\",\"msg\":\"payment refused\"}"));
  EXPECT_THAT(shown(read(MultilineAssembler::kRecordEndsAfter)),
              ElementsAre("error ERROR a long line that the runtime has cut",
                          "error Traceback (most recent call last):\nValueError: no amount"));
}

TEST_F(FollowLines, RestartBetweenPartsNeitherLosesNorRepeats) {
  start();
  write(
      "2026-01-05T08:00:00Z stdout F one\n2026-01-05T08:00:00Z stdout P two \n"
      "2026-01-05T08:00:00Z stderr F three\n");
  EXPECT_THAT(shown(read()), ElementsAre("- one"));
  start();
  EXPECT_THAT(shown(read()), ElementsAre());
  write("2026-01-05T08:00:00Z stdout F parts\n");
  EXPECT_THAT(shown(read()), ElementsAre("- two parts", "- three"));
  start();
  EXPECT_THAT(shown(read()), ElementsAre());
}

TEST_F(FollowLines, ParsesJsonInsideDockerLines) {
  input_.format = ingest::InputFormat::kJson;
  rule_.objects = true;
  start();
  write(R"({"log":"{\"msg\":\"no route\",\"order\":42,\"time\":\"2020-01-01T00:00:00Z\"}\n",)"
        R"("stream":"stdout","time":"2026-01-05T08:00:00Z"})"
        "\n"
        R"({"log":"plain\r\n","stream":"stderr","time":"2026-01-05T08:00:00Z"})"
        "\n");
  const auto records = read();
  EXPECT_THAT(shown(records), ElementsAre("- no route", "- plain"));
  std::vector<std::string> fields;
  for (const Field& field : records.at(0).fields) fields.push_back(field.name + "=" + field.value);
  EXPECT_THAT(fields, IsSupersetOf({"order=42", "stream=stdout"}));
  EXPECT_EQ(records[0].time, kJanuary);
  EXPECT_EQ(records[1].fields.back().name, "stream");
}

TEST_F(FollowLines, RawModeKeepsLinesVerbatim) {
  input_.raw = true;
  rule_.containers = false;
  start();
  write("2026-01-05T08:00:00Z stdout F one\r\n");
  EXPECT_THAT(shown(read()), ElementsAre("- 2026-01-05T08:00:00Z stdout F one\r"));
}

TEST_F(FollowLines, DerivesKubernetesFieldsFromPath) {
  fs::create_directories(directory_.path() + "/pods/shop_cart-7d9_0f3c/web");
  path_ = directory_.path() + "/pods/shop_cart-7d9_0f3c/web/0.log";
  write("2026-01-05T08:00:00Z stdout F one\n");
  input_.fields = {{.name = "pod", .value = "mine"}};
  start();
  const auto records = read();
  std::vector<std::string> fields;
  for (const Field& field : records.at(0).fields) fields.push_back(field.name + "=" + field.value);
  EXPECT_THAT(fields,
              ElementsAre("pod=mine", "file=" + path_, testing::StartsWith("file_position="),
                          "namespace=shop", "container=web", "stream=stdout"));
}

// A directory listing returns a file twice if a rotation renames it concurrently. Two hard links
// simulate that.
TEST(DirectoryWatcher, ReportsRotatedFileWithTwoNamesOnce) {
  const TemporaryDirectory directory;
  const std::string log = directory.path() + "/app.log";
  std::ofstream(log + ".1") << "line\n";
  std::filesystem::create_hard_link(log + ".1", log + ".2");
  EXPECT_EQ(DirectoryWatcher().rotated(log, [](const FileStat&) { return true; }).size(), 1U);
}

}  // namespace
}  // namespace lignum::cli::followed_file_test
