// Tests the logger against a node over real sockets. Also runs under ThreadSanitizer; the tests
// wait on conditions and never sleep.

#include "net/client/logger/logger.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <variant>
#include <vector>

#include <spdlog/logger.h>
#include "net/client/client.h"
#include "net/client/logger/log_field.h"
#include "net/client/logger/log_record_encoding.h"
#include "net/client/logger/sinks.h"
#include "net/client/logger/spdlog_sink.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "tests/net/model_cluster.h"
#include "tests/net/model_node.h"

namespace lignum::logger_test {
namespace {

using net::ModelCluster;
using net::ModelNode;
using std::chrono::milliseconds;
using std::chrono::seconds;
using testing::Contains;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::StartsWith;

// Records formatted as "level text name=value ...".
using Lines = std::vector<std::string>;

std::string line_of(const ReadRecord& record) {
  std::string line(level_name(*record.level));
  line += ' ';
  for (const std::byte byte : record.value) line += static_cast<char>(byte);
  for (const FieldView& field : record.fields) {
    line.append(" ").append(field.name).append("=").append(field.value);
  }
  return line;
}

// Returns all records of the stream "app", and sets `last_time` to the event time of the last one.
Lines read_all(const ModelNode& node, TimeMs* last_time = nullptr) {
  const auto client = Client::connect({.endpoints = {node.address()}});
  EXPECT_TRUE(client);
  auto tail = (*client)->tail({.streams = {"app"}, .start = {.kind = TailStart::Kind::kEarliest}});
  EXPECT_TRUE(tail) << tail.error().describe();
  Lines lines;
  for (auto item = (*tail)->next(seconds(20)); item && !std::holds_alternative<Tail::End>(*item);
       item = (*tail)->next(seconds(20))) {
    if (const auto* record = std::get_if<ReadRecord>(&*item)) {
      lines.push_back(line_of(*record));
      if (last_time != nullptr) *last_time = record->event_time;
    }
  }
  return lines;
}

LoggerOptions options_for(const ModelNode& node) {
  return {.stream = "app", .endpoints = {node.address()}, .flush_timeout = seconds(60)};
}

// Collects a logger's on_error messages.
class ErrorRecorder {
 public:
  CopyableFunction<void(const std::string&)> listener() {
    return [this](const std::string& sentence) {
      const MutexLock lock(mutex_);
      sentences_.push_back(sentence);
      changed_.notify_all();
    };
  }
  // Returns all messages once there are `count` of them, or after 20 s.
  Lines wait_for(std::size_t count) {
    const auto until = std::chrono::steady_clock::now() + seconds(20);
    const MutexLock lock(mutex_);
    while (sentences_.size() < count && changed_.wait_until(mutex_, until)) {
    }
    return sentences_;
  }

 private:
  Mutex mutex_;
  ConditionVariable changed_;
  Lines sentences_ GUARDED_BY(mutex_);
};

// NOLINTBEGIN(modernize-use-designated-initializers): the logger takes {name, value} pairs.

TEST(LoggerTest, StoresLevelsFieldsAndTimesInOrder) {
  const ModelNode node;
  const Logger log(options_for(node));
  const auto before = std::chrono::system_clock::now().time_since_epoch();
  log.info("user logged in", {{"user", "ada"}, {"attempt", 2}});
  log.warn("slow");
  log.error(std::string("refused"), {{"amount", 42.5}, {"level", "gold"}});
  const std::vector<LogField> fields = {{.name = "a", .value = std::uint8_t{7}}};
  log.log(Level::kNotice, "noted", fields);
  EXPECT_TRUE(log.flush());
  TimeMs time = 0;
  EXPECT_THAT(read_all(node, &time),
              ElementsAre("info user logged in user=ada attempt=2", "warn slow",
                          "error refused amount=42.5 level_=gold", "notice noted a=7"));
  EXPECT_GE(time, std::chrono::duration_cast<milliseconds>(before).count());
  EXPECT_EQ(log.dropped(), 0U);
}

TEST(LoggerTest, SetLevelAffectsAllCopies) {
  const ModelNode node;
  Logger log(options_for(node));
  const Logger request = log.with({{"request", std::string("r") + "1"}, {"try", 1}});
  const Logger part = request.with({{"part", 'a'}});
  part.debug("hidden");
  EXPECT_FALSE(part.enabled(Level::kDebug));
  log.set_level(Level::kDebug);
  part.debug("shown", {{"more", true}});
  log.set_level(Level::kError);
  part.warn("hidden");
  request.error("shown");
  EXPECT_TRUE(log.flush());
  EXPECT_THAT(read_all(node), ElementsAre("debug shown request=r1 try=1 part=a more=true",
                                          "error shown request=r1 try=1"));
}

TEST(LoggerTest, AddsSourceLocationIfEnabled) {
  const ModelNode node;
  LoggerOptions options = options_for(node);
  options.source = true;
  const Logger log(options);
  log.info("here");
  const int line = __LINE__ - 1;
  EXPECT_TRUE(log.flush());
  EXPECT_THAT(read_all(node),
              ElementsAre("info here source=logger_test.cc:" + std::to_string(line)));
}

TEST(LoggerTest, BuffersRecordsWhileNodeIsDown) {
  std::uint16_t port = 0;
  {
    const ModelNode node;
    port = node.port();
  }
  ErrorRecorder errors;
  LoggerOptions options{.stream = "app",
                        .endpoints = {"127.0.0.1:" + std::to_string(port)},
                        .on_error = errors.listener()};
  const Logger log(options);
  log.info("early");
  EXPECT_FALSE(log.flush(milliseconds(10)));
  EXPECT_THAT(errors.wait_for(1),
              ElementsAre(HasSubstr("buffering records for stream 'app' in memory: ")));
  const ModelNode node(port);
  log.info("late");
  EXPECT_TRUE(log.flush(seconds(60)));
  EXPECT_THAT(errors.wait_for(2).back(), "stream 'app' is accepting records again");
  EXPECT_THAT(read_all(node), ElementsAre("info early", "info late"));
}

TEST(LoggerTest, ShutdownTimesOutAndReportsLostRecords) {
  ErrorRecorder errors;
  const auto before = std::chrono::steady_clock::now();
  {
    const Logger log({.stream = "app",
                      .endpoints = {"127.0.0.1:1"},
                      .flush_timeout = milliseconds(50),
                      .on_error = errors.listener()});
    log.info("lost");
    log.fatal("lost, too");
  }
  EXPECT_LT(std::chrono::steady_clock::now() - before, seconds(10));
  EXPECT_THAT(errors.wait_for(1),
              ElementsAre(StartsWith("2 records for stream 'app' lost at program exit")));
}

TEST(LoggerTest, SlowNodeCausesLoggedDropsInsteadOfBlocking) {
  constexpr std::size_t kRecords = 5000;
  ModelNode node;
  LoggerOptions options = options_for(node);
  options.buffer_bytes_max = 10'000;
  const Logger log(options);
  log.info("first");
  EXPECT_TRUE(log.flush());
  node.hold_appends();
  for (std::size_t i = 0; i < kRecords; ++i) log.info("x");
  const std::uint64_t dropped = log.dropped();
  EXPECT_GT(dropped, kRecords / 2);
  EXPECT_FALSE(log.flush(milliseconds(10)));
  node.release_appends();
  EXPECT_TRUE(log.flush());
  log.info("last");
  EXPECT_TRUE(log.flush());
  const Lines lines = read_all(node);
  EXPECT_EQ(std::ranges::count(lines, "info x"), kRecords - dropped);
  const std::string count = std::to_string(dropped);
  EXPECT_THAT(lines, Contains("warn " + count + " records were dropped dropped=" + count));
  EXPECT_EQ(lines.back(), "info last");
}

TEST(LoggerTest, WaitsForSpaceIfConfigured) {
  ModelNode node;
  LoggerOptions options = options_for(node);
  options.buffer_bytes_max = 1000;
  options.wait_for_space = seconds(60);
  const Logger log(options);
  node.hold_appends();
  std::thread caller([&] {
    for (int i = 0; i < 100; ++i) log.info("x");
  });
  node.release_appends();
  caller.join();
  EXPECT_TRUE(log.flush());
  EXPECT_EQ(read_all(node), Lines(100, "info x"));
}

TEST(LoggerTest, FatalAndTheDestructorFlush) {
  ModelNode node;
  {
    const Logger log(options_for(node));
    log.fatal("out of memory");
    EXPECT_THAT(read_all(node), ElementsAre("fatal out of memory"));
    for (int i = 0; i < 1000; ++i) log.info("x");
  }
  EXPECT_EQ(read_all(node).size(), 1001U);
}

TEST(LoggerTest, RecreatesDeletedStream) {
  ModelNode node;
  const Logger log(options_for(node));
  log.info("a");
  EXPECT_TRUE(log.flush());
  node.with([](ModelCluster& cluster) { cluster.remove("app"); });
  log.info("b");
  EXPECT_TRUE(log.flush());
  log.info("c");
  EXPECT_TRUE(log.flush());
  EXPECT_THAT(read_all(node), ElementsAre("warn 1 record was dropped dropped=1", "info c"));
}

TEST(LoggerTest, ManyThreadsLogEachRecordOnceAndInOrder) {
  constexpr int kThreads = 4;
  constexpr int kRecords = 2000;
  const ModelNode node;
  Logger log(options_for(node));
  std::vector<std::thread> threads;
  threads.reserve(kThreads);
  for (int thread = 0; thread < kThreads; ++thread) {
    threads.emplace_back([own = log.with({{"thread", thread}})]() mutable {
      for (int i = 0; i < kRecords; ++i) {
        own.info("x", {{"i", i}});
        if (i % 500 == 0) own.set_level(i % 1000 == 0 ? Level::kDebug : Level::kInfo);
      }
    });
  }
  EXPECT_TRUE(log.flush());
  for (std::thread& thread : threads) thread.join();
  EXPECT_TRUE(log.flush());
  std::map<std::string, int> next;
  for (const std::string& line : read_all(node)) {
    const std::string writer = line.substr(0, line.find(" i="));
    EXPECT_EQ(line, writer + " i=" + std::to_string(next[writer]++));
  }
  ASSERT_EQ(next.size(), static_cast<std::size_t>(kThreads));
  for (const auto& [writer, count] : next) EXPECT_EQ(count, kRecords) << writer;
}

TEST(LoggerTest, PrintsToStderrWithoutStream) {
  testing::internal::CaptureStderr();
  {
    const Logger plain;
    plain.info("plain");
    const Logger json({.to_stderr = LogFormat::kJson});
    json.warn("json", {{"n", 1}});
    EXPECT_TRUE(json.flush());
  }
  const std::string printed = testing::internal::GetCapturedStderr();
  EXPECT_THAT(printed, HasSubstr(" info  plain\n"));
  EXPECT_THAT(printed, HasSubstr("\"level\":\"warn\",\"msg\":\"json\",\"n\":1}\n"));
}

TEST(LoggerTest, ReportsInvalidOptionAndKeepsWorking) {
  ErrorRecorder errors;
  const Logger log({.stream = "app", .endpoints = {}, .on_error = errors.listener()});
  log.info("nowhere");
  EXPECT_TRUE(log.flush());
  EXPECT_THAT(errors.wait_for(1), ElementsAre(HasSubstr("at least one endpoint")));
}

// An unread pipe must block neither the program nor its exit.
TEST(StderrOutputTest, StalledReaderDoesNotBlockCaller) {
  std::array<int, 2> ends{};
  ASSERT_EQ(::pipe(ends.data()), 0);
  {
    net::StderrSink output(
        {.fd = ends[1], .format = LogFormat::kLogfmt, .buffer_bytes_max = 100'000});
    const std::string text(1000, 'x');
    net::RecordBuffer encoded;
    net::encode_log_record({.text = text, .bound = {}, .fields = {}}, encoded);
    for (int i = 0; i < 1000; ++i) {
      output.queue().push({encoded.data(), encoded.size()}, milliseconds(0));
    }
    EXPECT_GT(output.queue().counts().dropped, 0U);
    EXPECT_FALSE(output.queue().flush(net::LogQueue::Clock::now() + milliseconds(10)));
  }
  ::close(ends[0]);
  ::close(ends[1]);
}

// The child has none of the threads that the logger's destructor waits for.
TEST(LoggerTest, DestructorReturnsInForkedChild) {
  const ModelNode node;
  std::optional<Logger> log(options_for(node));
  const pid_t child = ::fork();
  if (child == 0) {
    log.reset();
    ::_exit(7);
  }
  int status = 0;
  ASSERT_EQ(::waitpid(child, &status, 0), child);
  EXPECT_TRUE(WIFEXITED(status));
  EXPECT_EQ(WEXITSTATUS(status), 7);
  log->info("parent");
  EXPECT_TRUE(log->flush());
}

TEST(SpdlogSinkTest, StoresSpdlogRecords) {
  const ModelNode node;
  spdlog::logger log("cart", std::make_shared<SpdlogSink>(Logger(options_for(node))));
  log.set_level(spdlog::level::trace);
  log.trace("step {}", 1);
  log.critical("disk {} is hot", 3);
  log.log(spdlog::source_loc("src/cart.cc", 42, "pay"), spdlog::level::err, "refused");
  log.flush();
  EXPECT_THAT(read_all(node),
              ElementsAre("trace step 1 logger=cart", "critical disk 3 is hot logger=cart",
                          "error refused logger=cart source=cart.cc:42"));
}

// NOLINTEND(modernize-use-designated-initializers)

}  // namespace
}  // namespace lignum::logger_test
