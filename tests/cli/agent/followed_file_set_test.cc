// Tests that `logctl follow` neither loses nor repeats lines across rotations, truncations and
// restarts.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <filesystem>
#include <fstream>
#include <ios>
#include <iterator>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "cli/agent/file_discovery.h"
#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/followed_file_set.h"
#include "cli/agent/log_file.h"
#include "cli/agent/sent_record_recovery.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "storage/format/record_fields.h"
#include "tests/cli/fake_client.h"
#include "tests/support/temporary_directory.h"

namespace lignum::cli::followed_file_set_test {
namespace {

namespace fs = std::filesystem;
using testing::Contains;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::UnorderedElementsAre;
using testing::UnorderedElementsAreArray;

TEST(LineCutter, TracksLineEndPositions) {
  LineCutter cutter(100, {});
  cutter.add("one\ntw");
  const auto one = cutter.next();
  ASSERT_TRUE(one);
  EXPECT_EQ(one->text, "one");
  EXPECT_EQ(one->next, 104U);
  EXPECT_FALSE(cutter.next());
  EXPECT_EQ(cutter.end(), 106U);
  cutter.add("o\nrest");
  EXPECT_EQ(cutter.next()->text, "two");
  EXPECT_FALSE(cutter.next());
  EXPECT_EQ(cutter.rest()->next, 112U);
  EXPECT_FALSE(cutter.holds());
}

// A writer without O_APPEND continues at its old offset after a truncation, which leaves a hole.
TEST(LineCutter, SkipsHoles) {
  LineCutter cutter(0, {});
  const std::string hole(100, '\0');
  const std::string text = fmt::format("{0}one\ntwo{0}\nthree\n", hole);
  for (const char byte : text) cutter.add({&byte, 1});
  std::vector<std::string> lines;
  std::uint64_t end = 0;
  while (const auto line = cutter.next()) {
    lines.emplace_back(line->text);
    end = line->next;
  }
  EXPECT_THAT(lines, ElementsAre("one", "two", "three"));
  EXPECT_EQ(end, 214U);
}

TEST(LineCutter, StripsBomAndCrlfUnlessRaw) {
  LineCutter cutter(0, {});
  cutter.add("\xEF\xBB\xBFone\r\nt\rwo\r");
  EXPECT_EQ(cutter.next()->text, "one");
  EXPECT_FALSE(cutter.next());
  cutter.add("\n");
  const auto two = cutter.next();
  ASSERT_TRUE(two);
  EXPECT_EQ(two->text, "t\rwo");
  EXPECT_EQ(two->begin, 8U);
  EXPECT_EQ(two->next, 14U);
  LineCutter raw(0, {.raw = true});
  raw.add("one\r\n");
  EXPECT_EQ(raw.next()->text, "one\r");
}

TEST(LineCutter, ReturnsLongLinesInChunks) {
  LineCutter cutter(5, {});
  cutter.add(std::string(LineCutter::kLineBytesMax + 10, 'x'));
  const auto chunk = cutter.next();
  ASSERT_TRUE(chunk);
  EXPECT_TRUE(chunk->continues);
  EXPECT_EQ(chunk->next, 5U);
  cutter.add("\n");
  const auto last = cutter.next();
  EXPECT_EQ(last->text.size(), 10U);
  EXPECT_FALSE(last->continues);
  EXPECT_EQ(last->next, LineCutter::kLineBytesMax + 16);
}

TEST(FollowState, RoundTripsAndRejectsMalformedText) {
  const FollowState state{.files = {{.name = "ab",
                                     .path = "/var/log/a \"b\".log",
                                     .id = {.device = 1, .inode = ~std::uint64_t{0}, .birth_ns = 4},
                                     .trace = {.end = 2000, .head = ~std::uint64_t{0}, .tail = 8},
                                     .prefix = {.end = 1000, .hash = ~std::uint64_t{0}},
                                     .position = 17,
                                     .found_ns = 3,
                                     .seen_ns = 5,
                                     .written_ns = 6}},
                          .unconfirmed = {{.shard = 2, .offset = 9}},
                          .last_scan_ns = 7};
  const auto parsed = parse_state(state_text(state));
  ASSERT_TRUE(parsed);
  EXPECT_EQ(state_text(*parsed), state_text(state));
  EXPECT_EQ(parsed->files.front().id.inode, ~std::uint64_t{0});
  EXPECT_EQ(parsed->files.front().trace, state.files.front().trace);
  EXPECT_EQ(parsed->files.front().prefix, state.files.front().prefix);
  for (const std::string_view text : {"", "{}", "[]", "{\"version\":0}", "{\"version\":1}"}) {
    ASSERT_FALSE(parse_state(text)) << text;
    EXPECT_EQ(parse_state(text).error().code(), Errc::kCorrupt);
  }
}

TEST(FollowState, FileOfNewerVersionIsRefusedAndUnchanged) {
  const TemporaryDirectory directory;
  const std::string path = directory.path() + "/state.json";
  const std::string text = R"({"version":2})";
  std::ofstream(path) << text;
  const auto file = StateFile::open(path);
  ASSERT_TRUE(file);
  const auto state = file->load();
  ASSERT_FALSE(state);
  EXPECT_EQ(state.error().code(), Errc::kUnsupported);
  EXPECT_THAT(state.error().message(), HasSubstr("newer version"));
  EXPECT_EQ(fs::file_size(path), text.size());
}

TEST(Rotation, RecognizesRotatedFileNames) {
  for (const char* name : {"app.log.1", "app.log-20261123", "app.log.2026-11-23", "app.log.old",
                           "app.1.log", "app-2026-11-23T10-00-00.000.log"}) {
    EXPECT_TRUE(is_rotated_name("/l/app.log", fs::path("/l") / name)) << name;
    EXPECT_THAT(paths_before_rotation(fs::path("/l") / name), Contains("/l/app.log")) << name;
  }
  for (const char* name : {"app.log", "app.log.lock", "app.log-errors", "app-1.log", "b.log.1"}) {
    EXPECT_FALSE(is_rotated_name("/l/app.log", fs::path("/l") / name)) << name;
  }
}

class FollowTest : public testing::Test {
 protected:
  FollowTest() { start(); }

  // Starts a run from the state that the previous run saved.
  void start(FileSet::Options options = {}) {
    if (options.patterns.empty()) options.patterns = {log_};
    // This time is later than every existing file, whichever clock the file system uses.
    const std::int64_t later = now() + 1'000'000'000;
    files_.emplace(std::move(options), state_, later,
                   [this](const std::string& text) { warnings_.push_back(text); });
  }
  // Ends the run, treating everything that was read as appended.
  void stop() {
    state_ = {
        .files = files_->tracked_files(positions()), .unconfirmed = {}, .last_scan_ns = now()};
    positions_.clear();
    files_.reset();
  }
  [[nodiscard]] FileSet::PositionOf positions() const {
    return [this](std::uint32_t number) -> std::optional<std::uint64_t> {
      const auto found = positions_.find(number);
      return found == positions_.end() ? std::nullopt : std::optional(found->second);
    };
  }
  static std::int64_t now() {
    return std::chrono::nanoseconds(std::chrono::system_clock::now().time_since_epoch()).count();
  }

  void write(std::string_view text) const { write(log_, text); }
  static void write(const std::string& path, std::string_view text) {
    std::ofstream(path, std::ios::binary | std::ios::app) << text;
  }
  // Renumbers the rotated files, as logrotate does.
  void shift() const {
    for (int i = 5; i > 0; --i) {
      const std::string from = log_ + "." + std::to_string(i);
      if (fs::exists(from)) fs::rename(from, log_ + "." + std::to_string(i + 1));
    }
  }
  void rename() const {
    shift();
    fs::rename(log_, log_ + ".1");
  }
  void copy_and_truncate() const {
    shift();
    fs::copy_file(log_, log_ + ".1");
    fs::resize_file(log_, 0);
  }

  // Waits until the clock of the file system has advanced.
  void tick() const {
    const std::string path = directory_ + "/.tick";
    write(path, "x");
    const auto before = fs::last_write_time(path);
    while (fs::last_write_time(path) == before) write(path, "x");
    fs::remove(path);
  }

  // Reads all files to their ends and returns the record values.
  std::vector<std::string> read() {
    std::string buffer(16, '\0');
    std::deque<FollowedRecord> records;
    std::vector<std::string> values;
    const auto take = [&] {
      for (const FollowedRecord& record : records) {
        positions_[record.file] = record.position;
        const auto field = std::ranges::find(record.record.fields, kPositionField, &Field::name);
        for (const auto& [name, sent] : parse_file_positions(field->value))
          sent_[std::string(name)] = sent;
        values.emplace_back(reinterpret_cast<const char*>(record.record.value.data()),
                            record.record.value.size());
      }
      records.clear();
      return true;
    };
    do {
      static_cast<void>(files_->look(now() + passed_.count()));
      while (files_->read(buffer, clock_, records, take).busy) {
      }
      files_->end_records({}, records);
      take();
      for (const std::uint32_t number : files_->close_idle_files(clock_, positions())) {
        positions_.erase(number);
      }
      clock_ += std::chrono::milliseconds(100);
    } while (files_->is_short_of_descriptors());
    return values;
  }

  const TemporaryDirectory temporary_;
  const std::string directory_ = temporary_.path();
  std::string log_ = directory_ + "/app.log";
  FollowState state_;
  std::optional<FileSet> files_;
  std::map<std::uint32_t, std::uint64_t> positions_;
  // The latest position of each file that reached the log.
  std::unordered_map<std::string, FilePosition> sent_;
  std::vector<std::string> warnings_;
  // Added to the wall clock.
  std::chrono::nanoseconds passed_{0};
  FollowedFile::Clock::time_point clock_ = FollowedFile::Clock::now();
};

TEST_F(FollowTest, ReadsNewLinesAndWaitsForNewline) {
  EXPECT_THAT(read(), IsEmpty());
  EXPECT_THAT(warnings_, ElementsAre(HasSubstr("no file '" + log_ + "' yet")));
  write("one\ntwo\nthr");
  EXPECT_THAT(read(), ElementsAre("one", "two"));
  write("ee\n");
  EXPECT_THAT(read(), ElementsAre("three"));
  stop();
  write("four\n");
  start();
  EXPECT_THAT(read(), ElementsAre("four"));
}

TEST_F(FollowTest, ReadsRenamedFileToEnd) {
  write("one\n");
  EXPECT_THAT(read(), ElementsAre("one"));
  write("two\n");
  rename();
  write("three\n");
  EXPECT_THAT(read(), ElementsAre("two", "three"));
  std::ofstream(log_ + ".1", std::ios::app) << "late\n";
  EXPECT_THAT(read(), ElementsAre("late"));
}

TEST_F(FollowTest, ReadsDeletedFileToEnd) {
  write("one\n");
  EXPECT_THAT(read(), ElementsAre("one"));
  write("two\n");
  fs::remove(log_);
  write("three\n");
  EXPECT_THAT(read(), ElementsAre("two", "three"));
}

TEST_F(FollowTest, RotationsWhileStoppedLoseNothing) {
  write("one\n");
  EXPECT_THAT(read(), ElementsAre("one"));
  stop();
  write("two\n");
  rename();
  write("three\n");
  rename();
  write("four\n");
  start();
  EXPECT_THAT(read(), ElementsAre("two", "three", "four"));
  stop();
  start();
  EXPECT_THAT(read(), IsEmpty());
}

TEST_F(FollowTest, ReadsRestOfTruncatedFileFromCopy) {
  write("one\n");
  EXPECT_THAT(read(), ElementsAre("one"));
  write("two\n");
  copy_and_truncate();
  write("three, which is longer than everything before\n");
  EXPECT_THAT(read(), UnorderedElementsAre("two", "three, which is longer than everything before"));
  stop();
  write("four\n");
  copy_and_truncate();
  write("five\n");
  copy_and_truncate();
  write("six\n");
  start();
  EXPECT_THAT(read(), UnorderedElementsAre("four", "five", "six"));
}

TEST_F(FollowTest, TruncationAndRenameBetweenScansLoseNothing) {
  for (const bool stops : {false, true}) {
    write("one\n");
    EXPECT_THAT(read(), ElementsAre("one"));
    if (stops) stop();
    write("two\n");
    copy_and_truncate();
    write("three, after the truncation\n");
    rename();
    write("four\n");
    if (stops) start();
    EXPECT_THAT(read(), UnorderedElementsAre("two", "three, after the truncation", "four"));
  }
}

TEST_F(FollowTest, TwoTruncationsBetweenScansLoseNothing) {
  write("one\n");
  EXPECT_THAT(read(), ElementsAre("one"));
  write("two\n");
  copy_and_truncate();
  write("three, after the truncation\n");
  copy_and_truncate();
  write("four\n");
  EXPECT_THAT(read(), UnorderedElementsAre("two", "three, after the truncation", "four"));
}

TEST_F(FollowTest, EmptyFileWrittenAndTruncatedBetweenScansLosesNothing) {
  for (const bool stops : {false, true}) {
    write("");
    EXPECT_THAT(read(), IsEmpty());
    if (stops) stop();
    write("one\n");
    copy_and_truncate();
    write("two\n");
    if (stops) start();
    EXPECT_THAT(read(), ElementsAre("one", "two"));
    rename();
  }
}

TEST_F(FollowTest, FileEmptyAtEveryScanLosesNothing) {
  write("");
  EXPECT_THAT(read(), IsEmpty());
  for (int i = 0; i < 6; ++i) {
    const bool stops = i % 2 == 0;
    tick();
    if (stops) stop();
    write(fmt::format("line {}\n", i));
    // Without the shift, the copy overwrites the previous one.
    if (i % 3 == 0) shift();
    fs::copy_file(log_, log_ + ".1", fs::copy_options::overwrite_existing);
    fs::resize_file(log_, 0);
    if (stops) start();
    EXPECT_THAT(read(), ElementsAre(fmt::format("line {}", i)));
    EXPECT_THAT(read(), IsEmpty());
  }
}

TEST_F(FollowTest, TruncationWithoutCopyRestartsAtBeginning) {
  write("one\ntwo\n");
  EXPECT_THAT(read(), ElementsAre("one", "two"));
  fs::resize_file(log_, 0);
  EXPECT_THAT(read(), IsEmpty());
  write("three\n");
  EXPECT_THAT(read(), ElementsAre("three"));
}

TEST_F(FollowTest, PatternSkipsCopiesAndCompressedFiles) {
  log_ += "*";
  start();
  log_.pop_back();
  write("one\n");
  EXPECT_THAT(read(), ElementsAre("one"));
  std::ofstream(log_ + ".9.gz") << "compressed\n";
  fs::copy_file(log_, log_ + ".1");
  EXPECT_THAT(read(), IsEmpty());
  fs::resize_file(log_, 0);
  write("second\n");
  EXPECT_THAT(read(), ElementsAre("second"));
  stop();
  log_ += "*";
  start();
  log_.pop_back();
  EXPECT_THAT(read(), IsEmpty());
}

// At first, such a file cannot be distinguished from the copy that precedes a truncation.
TEST_F(FollowTest, ReadsNewFileWithIdenticalLinesAfterDelay) {
  for (const char* name : {"/app.1.log", "/app-8001.log"}) {
    fs::remove(log_);
    passed_ = {};
    start({.patterns = {directory_ + "/*.log"}});
    write("no config\n");
    static_cast<void>(read());
    tick();
    write(directory_ + name, "no config\n");
    EXPECT_THAT(read(), IsEmpty());
    EXPECT_TRUE(files_->is_undecided());
    passed_ += std::chrono::seconds(3);
    EXPECT_THAT(read(), ElementsAre("no config")) << name;
    EXPECT_FALSE(files_->is_undecided());
  }
}

TEST_F(FollowTest, ReadsFileWithIdenticalLinesCreatedWhileStopped) {
  start({.patterns = {directory_ + "/*.log"}});
  write("begin\n");
  EXPECT_THAT(read(), ElementsAre("begin"));
  stop();
  tick();
  write(directory_ + "/app-8001.log", "begin\nother\n");
  write("more\n");
  start({.patterns = {directory_ + "/*.log"}});
  // The agent cannot rule out that app.log was truncated, so it reads the file again.
  EXPECT_THAT(read(), UnorderedElementsAre("begin", "other", "begin", "more"));
}

TEST_F(FollowTest, FromEndSkipsOnlyPreexistingContent) {
  write("old\n");
  start({.from_end = true});
  EXPECT_THAT(read(), IsEmpty());
  write("new\n");
  EXPECT_THAT(read(), ElementsAre("new"));
  rename();
  write("newer\n");
  EXPECT_THAT(read(), ElementsAre("newer"));
}

// Returns a startup banner that is longer than the fingerprinted parts of a file.
std::string banner() {
  std::string text;
  for (int i = 0; i < 50; ++i) text += fmt::format("option {} has its default value\n", i);
  return text;
}

// Returns the records of banner(), followed by `more`.
std::vector<std::string> after_banner(std::vector<std::string> more) {
  std::vector<std::string> values;
  for (int i = 0; i < 50; ++i) values.push_back(fmt::format("option {} has its default value", i));
  values.insert(values.end(), more.begin(), more.end());
  return values;
}

TEST_F(FollowTest, DetectsTruncationWhenLongerContentHasSamePrefix) {
  for (const bool stops : {false, true}) {
    write(banner() + "one\n");
    EXPECT_EQ(read(), after_banner({"one"}));
    if (stops) stop();
    fs::resize_file(log_, 0);
    write(banner() + "two\nthree\n");
    if (stops) start();
    EXPECT_EQ(read(), after_banner({"two", "three"}));
    fs::resize_file(log_, 0);
    EXPECT_THAT(read(), IsEmpty());
  }
}

TEST_F(FollowTest, DetectsNewContentThatDiffersOnlyInMiddle) {
  write(banner() + "one\n" + banner());
  EXPECT_EQ(read().size(), 101U);
  for (const bool stops : {false, true}) {
    if (stops) stop();
    tick();
    fs::resize_file(log_, 0);
    write(banner() + (stops ? "two\n" : "six\n") + banner() + "more\n");
    if (stops) start();
    EXPECT_EQ(read().size(), 102U) << stops;
  }
}

// The state was saved before the first record, so later positions exist only in the log.
TEST_F(FollowTest, DetectsTruncationAfterCrashFromLoggedPositions) {
  write("");
  EXPECT_THAT(read(), IsEmpty());
  stop();
  start();
  write(banner() + "one\n");
  EXPECT_EQ(read(), after_banner({"one"}));
  for (const bool truncates : {false, true}) {
    if (truncates) {
      fs::resize_file(log_, 0);
      write(banner() + "another line\n");
    }
    write("two\nthree\n");
    start();
    files_->skip_sent(sent_);
    EXPECT_EQ(read(), truncates ? after_banner({"another line", "two", "three"})
                                : std::vector<std::string>({"two", "three"}));
  }
}

TEST_F(FollowTest, EncryptedPositionsDetectTruncationAfterCrash) {
  state_.position_key = "key";
  start();
  write("");
  EXPECT_THAT(read(), IsEmpty());
  state_.files = files_->tracked_files(positions());
  write("one\n");
  EXPECT_THAT(read(), ElementsAre("one"));
  const auto [name, sent] = *sent_.begin();
  EXPECT_NE(sent.tail, tail_hash(std::string_view("one\n")));
  EXPECT_EQ(plain_tail(name, sent, "key"), tail_hash(std::string_view("one\n")));
  EXPECT_EQ(plain_tail(name, sent, ""), std::nullopt);
  for (const bool truncates : {false, true}) {
    if (truncates) fs::resize_file(log_, 0);
    write(truncates ? "something else\n" : "two\n");
    start();
    files_->skip_sent({{name, sent}});
    EXPECT_THAT(read(), ElementsAre(truncates ? "something else" : "two"));
  }
}

// The copy is the only evidence that the file was truncated.
TEST_F(FollowTest, DetectsTruncationWithinBannerFromCopy) {
  write(banner());
  EXPECT_EQ(read(), after_banner({}));
  stop();
  write("one\n");
  copy_and_truncate();
  write(banner() + "two\n");
  copy_and_truncate();
  write(banner() + "three\n");
  start();
  const auto values = read();
  std::vector<std::string> expected = {"one"};
  for (const std::string& value : after_banner({"two"})) expected.push_back(value);
  for (const std::string& value : after_banner({"three"})) expected.push_back(value);
  EXPECT_THAT(values, UnorderedElementsAreArray(expected));
}

TEST_F(FollowTest, ShorterFileWithSamePrefixIsNotTreatedAsCopy) {
  write(banner() + "one, which is longer than the next line\n");
  EXPECT_EQ(read().size(), 51U);
  stop();
  tick();
  fs::resize_file(log_, 0);
  write(banner() + "two\n");
  copy_and_truncate();
  write(banner() + "three\n");
  start();
  std::vector<std::string> expected = after_banner({"two"});
  for (const std::string& value : after_banner({"three"})) expected.push_back(value);
  EXPECT_EQ(read(), expected);
}

TEST_F(FollowTest, DistinguishesRenamedFileFromSuccessorWithSamePrefix) {
  for (const bool stops : {false, true}) {
    write(banner());
    EXPECT_EQ(read(), after_banner({}));
    if (stops) stop();
    write("one\n");
    rename();
    write(banner() + "two\n");
    if (stops) start();
    std::vector<std::string> expected = after_banner({"two"});
    expected.insert(expected.begin(), "one");
    EXPECT_EQ(read(), expected);
    rename();
  }
}

TEST_F(FollowTest, ReadsNewFileThatRepeatsLinesOfDeletedFile) {
  write("same\n");
  EXPECT_THAT(read(), ElementsAre("same"));
  fs::remove(log_);
  tick();
  write("same\nmore\n");
  EXPECT_THAT(read(), ElementsAre("same", "more"));
}

// rsync and many editors replace a file in this way.
TEST_F(FollowTest, ResumesInLongerCopyThatReplacesFile) {
  write("one\n");
  EXPECT_THAT(read(), ElementsAre("one"));
  std::string expected = "a";
  for (const bool stops : {false, true, false}) {
    if (stops) stop();
    fs::copy_file(log_, directory_ + "/.new");
    write(directory_ + "/.new", expected + "\n");
    tick();
    fs::rename(directory_ + "/.new", log_);
    if (stops) start();
    EXPECT_THAT(read(), ElementsAre(expected)) << stops;
    expected += "a";
  }
}

TEST_F(FollowTest, FilesWithEqualContentAreAllRead) {
  for (const char* name : {"/1.log", "/2.log", "/3.log", "/3.log.1"})
    write(directory_ + name, "same\n");
  start({.patterns = {directory_ + "/*"}});
  EXPECT_THAT(read(), ElementsAre("same", "same", "same", "same"));
  stop();
  start({.patterns = {directory_ + "/*"}});
  EXPECT_THAT(read(), IsEmpty());
}

TEST_F(FollowTest, PatternsRecurseIntoDirectoriesAndHonorExclusions) {
  for (const char* name : {"/a.log", "/x/b.log", "/x/y/c.log", "/x/.hidden/d.log", "/x/[z]/e.log",
                           "/x/skip.log", "/old/f.log", "/x/g.txt"}) {
    fs::create_directories(fs::path(directory_ + name).parent_path());
    write(directory_ + name, name + std::string("\n"));
  }
  start(
      {.patterns = {directory_ + "/**/*.{log,err}"}, .excluded = {"skip*", directory_ + "/old/*"}});
  EXPECT_THAT(read(), UnorderedElementsAre("/a.log", "/x/b.log", "/x/y/c.log", "/x/[z]/e.log"));
  start({.patterns = {directory_ + "/x/**"}});
  EXPECT_THAT(read(), UnorderedElementsAre("/x/b.log", "/x/y/c.log", "/x/[z]/e.log", "/x/skip.log",
                                           "/x/g.txt"));
}

TEST_F(FollowTest, ReportsSkippedFiles) {
  write(directory_ + "/old.log.gz", "x");
  write(directory_ + "/windows.log", std::string_view("\xFF\xFEx\0\n\0", 6));
  start({.patterns = {directory_ + "/*.gz", directory_ + "/windows.log", directory_}});
  EXPECT_THAT(read(), IsEmpty());
  EXPECT_THAT(warnings_, UnorderedElementsAre(HasSubstr("is compressed"), HasSubstr("is UTF-16"),
                                              HasSubstr("is a directory")));
}

TEST_F(FollowTest, ReportsAndSkipsBinaryFiles) {
  write(directory_ + "/a.log", std::string_view("LPKSHHRH\0\0\0\0\n", 13));
  write(directory_ + "/b.log", "\x1F\x8B\x08\n");
  write(directory_ + "/c.log", "text\n");
  start({.patterns = {directory_ + "/*.log"}, .once = true});
  EXPECT_THAT(read(), ElementsAre("text"));
  EXPECT_THAT(warnings_, UnorderedElementsAre(
                             HasSubstr("read its directory with: --journal-dir '" + directory_),
                             HasSubstr("b.log' is compressed")));
  EXPECT_TRUE(files_->has_unread());
}

TEST_F(FollowTest, WarnsOnceAboutNonUtf8File) {
  write(
      "gut\nGr\xF6\xDF"
      "e\n");
  EXPECT_THAT(read(), ElementsAre("gut",
                                  "Gr\xF6\xDF"
                                  "e"));
  write(
      "\xC4rger\nGr\xC3\xB6\xC3\x9F"
      "e\n");
  EXPECT_THAT(read(), ElementsAre("\xC4rger",
                                  "Gr\xC3\xB6\xC3\x9F"
                                  "e"));
  EXPECT_THAT(warnings_, ElementsAre(HasSubstr("'" + log_ + "' has text that is not UTF-8")));
  EXPECT_FALSE(files_->has_unread());
}

TEST_F(FollowTest, OnceDoesNotWaitForMissingFile) {
  start({.patterns = {log_}, .once = true});
  EXPECT_THAT(read(), IsEmpty());
  EXPECT_THAT(warnings_, ElementsAre("there is no file '" + log_ + "'"));
  EXPECT_TRUE(files_->has_unread());
}

TEST_F(FollowTest, ReportsBytesLostBeforeRead) {
  write("one\ntwo\n");
  static_cast<void>(files_->look(now()));
  std::deque<FollowedRecord> records;
  const auto full = [] { return false; };
  EXPECT_FALSE(files_->read({}, clock_, records, full).added);
  fs::resize_file(log_, 0);
  static_cast<void>(files_->read({}, clock_, records, full));
  EXPECT_THAT(warnings_, Contains(HasSubstr("8 bytes of '" + log_ + "' were not read")));
  write("three\n");
  EXPECT_THAT(read(), ElementsAre("three"));
  write("four\n");
  stop();
  state_.files.front().position = 0;
  fs::remove(log_);
  start();
  files_->tell_lost();
  EXPECT_THAT(warnings_, Contains(HasSubstr("6 bytes of '" + log_ + "' were not read")));
}

TEST_F(FollowTest, WarnsIfRotationWhileStoppedCanHideLines) {
  const auto rotate = [this](const auto& move_away) {
    static_cast<void>(read());
    stop();
    warnings_.clear();
    move_away();
    write(fmt::format("line at {}\n", now()));
    start({.patterns = {log_}});
    return warnings_;
  };
  write("first\n");
  EXPECT_THAT(rotate([] {}), IsEmpty());
  EXPECT_THAT(rotate([&] { fs::rename(log_, log_ + ".1"); }), IsEmpty());
  EXPECT_THAT(rotate([&] { fs::remove(log_ + ".1"); }), IsEmpty());
  EXPECT_THAT(rotate([&] { fs::rename(log_, log_ + "-2"); }), ElementsAre(HasSubstr("renamed")));
  EXPECT_THAT(rotate([&] { fs::remove(log_); }), ElementsAre(HasSubstr("compressed")));
  EXPECT_THAT(rotate([] {}), IsEmpty());
}

TEST_F(FollowTest, StripsUtf8Bom) {
  write("\xEF\xBB\xBFone\ntwo\n");
  EXPECT_THAT(read(), ElementsAre("one", "two"));
}

// Some programs preallocate a file and fill it later.
TEST_F(FollowTest, DoesNotReadPreallocatedSpaceUntilWritten) {
  write("one\n");
  fs::resize_file(log_, 1 << 20);
  EXPECT_THAT(read(), ElementsAre("one"));
  for (const std::string_view line : {"two", "three"}) {
    std::fstream log(log_, std::ios::binary | std::ios::in | std::ios::out);
    log.seekp(line == "two" ? 4 : 8);
    log << line << "\n";
    log.close();
    EXPECT_THAT(read(), ElementsAre(line));
  }
}

TEST_F(FollowTest, ReadsMoreFilesThanDescriptorLimit) {
  constexpr int kFiles = 40;
  const FileSet::Options few{.patterns = {directory_ + "/*.log"}, .open_max = 7};
  const auto path = [&](int i) { return fmt::format("{}/{}.log", directory_, i); };
  start(few);
  std::vector<std::string> expected;
  for (int round = 0; round < 4; ++round) {
    expected.clear();
    for (int i = 0; i < kFiles; ++i) {
      expected.push_back(fmt::format("file {} round {}", i, round));
      write(path(i), expected.back() + "\n");
      // The file is renamed while it is closed and has unread lines.
      if (round % 2 == 1 && i % 3 == 0) fs::rename(path(i), path(i) + "." + std::to_string(round));
    }
    std::vector<std::string> values = read();
    for (int later = 0; later < 3; ++later) {
      clock_ += std::chrono::seconds(5);
      for (std::string& value : read()) values.push_back(std::move(value));
    }
    EXPECT_THAT(values, UnorderedElementsAreArray(expected)) << round;
    if (round == 2) {
      stop();
      start(few);
    }
  }
}

TEST_F(FollowTest, RenamedFileIsFinishedWhileOthersWaitForItsDescriptor) {
  start({.open_max = 1});
  write("one\n");
  EXPECT_THAT(read(), ElementsAre("one"));
  write("two\n");
  rename();
  write("three\n");
  std::string buffer(100, '\0');
  std::deque<FollowedRecord> records;
  static_cast<void>(files_->look(now()));
  ASSERT_TRUE(files_->is_short_of_descriptors());
  static_cast<void>(
      files_->read(buffer, clock_ + std::chrono::seconds(10), records, [] { return true; }));
  EXPECT_EQ(records.size(), 1U);
}

// With --once, the agent would otherwise exit before it has read them.
TEST_F(FollowTest, MissedFilesWithoutDescriptorCountAsWaiting) {
  write("one\n");
  EXPECT_THAT(read(), ElementsAre("one"));
  stop();
  for (const char* line : {"two\n", "three\n", "four\n"}) {
    rename();
    write(line);
  }
  start({.open_max = 2});
  static_cast<void>(files_->look(now()));
  ASSERT_TRUE(files_->is_short_of_descriptors());
  EXPECT_THAT(read(), UnorderedElementsAre("two", "three", "four"));
}

// Regression test: comparing every file with all others took a minute for 4,000 files.
TEST_F(FollowTest, DiscoversThousandsOfFilesQuickly) {
  constexpr int kFiles = 4000;
  std::size_t found = 0;
  const auto begin = FollowedFile::Clock::now();
  for (int i = 0; i < kFiles; ++i) write(fmt::format("{}/{}.log", directory_, i), "line\n");
  start({.patterns = {directory_ + "/*.log"}, .open_max = 500});
  found = read().size();
  EXPECT_EQ(found, kFiles);
  stop();
  start({.patterns = {directory_ + "/*.log"}, .open_max = 500});
  EXPECT_THAT(read(), IsEmpty());
  EXPECT_LT(FollowedFile::Clock::now() - begin, std::chrono::seconds(20));
}

TEST_F(FollowTest, RotationsDoNotLeakDescriptorsOrTrackedFiles) {
  const auto descriptors = [] {
    return std::distance(fs::directory_iterator("/proc/self/fd"), fs::directory_iterator());
  };
  write("first\n");
  EXPECT_THAT(read(), ElementsAre("first"));
  const auto before = descriptors();
  for (int i = 0; i < 200; ++i) {
    if (i % 2 == 0) {
      rename();
    } else {
      copy_and_truncate();
    }
    write(fmt::format("line {}\n", i));
    EXPECT_THAT(read(), ElementsAre(fmt::format("line {}", i)));
    clock_ += std::chrono::seconds(3);
  }
  EXPECT_LE(descriptors(), before + 4);
  clock_ += std::chrono::minutes(10);
  EXPECT_THAT(read(), IsEmpty());
  EXPECT_EQ(descriptors(), before);
  // Only files that still exist are tracked.
  EXPECT_LE(files_->tracked_files(positions()).size(), 8U);
}

TEST(SentRecords, FindsSentRecordsFromGivenOffset) {
  FakeClient client;
  client.make("app");
  const auto append = [&](const std::string& position) {
    Record record;
    record.fields.push_back({.name = std::string(kPositionField), .value = position});
    ASSERT_TRUE(client.append_wait("app", record));
  };
  append("aa:5");
  append("bb:7");
  append("aa:9");
  append("aa:9:2:12");
  append("no position");
  const auto sent =
      find_sent_records({.client = client, .names = {}}, "app", {{.shard = 0, .offset = 1}});
  ASSERT_TRUE(sent);
  EXPECT_EQ(sent->positions,
            (std::unordered_map<std::string, FilePosition>{
                {"aa", {.position = 9, .ends = {0, 0, 12}}}, {"bb", {.position = 7}}}));
  EXPECT_EQ(client.streams.at("app").records.size(), 5U);
  // The stream had more shards before it was re-created.
  const auto gone =
      find_sent_records({.client = client, .names = {}}, "app", {{.shard = 7, .offset = 1}});
  ASSERT_TRUE(gone);
  EXPECT_THAT(gone->positions, IsEmpty());
}

}  // namespace
}  // namespace lignum::cli::followed_file_set_test
