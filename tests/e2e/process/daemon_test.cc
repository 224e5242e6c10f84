// Tests logd as a process: startup errors, log messages and shutdown.

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <chrono>
#include <cstring>
#include <filesystem>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "raft/base/check.h"

namespace lignum::cluster::daemon_test {
namespace {

constexpr const char* kLogd = LIGNUM_BIN_DIR "/logd";

using testing::HasSubstr;
using testing::StartsWith;

constexpr int kUsage = 2;
constexpr int kUnservable = 5;
constexpr int kLocalError = 7;

// Runs logd in a temporary directory, so that its default files are cleaned up.
RunResult logd(std::vector<std::string> arguments, std::vector<std::string> environment = {}) {
  const TemporaryDirectory here;
  arguments.insert(arguments.begin(), "logd");
  return run({.command = std::move(arguments),
              .environment = std::move(environment),
              .directory = here.path()});
}

TEST(Daemon, PrintsVersion) {
  const auto result = logd({"--version"});
  EXPECT_EQ(result.exit_code, 0);
  EXPECT_THAT(result.out, StartsWith("logd 1."));
}

TEST(Daemon, HelpNamesFlagsVariablesAndExitCodes) {
  const auto result = logd({"--help"});
  EXPECT_EQ(result.exit_code, 0);
  EXPECT_THAT(result.out, HasSubstr("--listen"));
  EXPECT_THAT(result.out, HasSubstr("LOGD_LISTEN"));
  EXPECT_THAT(result.out, HasSubstr("Exit status"));
}

TEST(Daemon, RejectsUnknownFlagWithSuggestion) {
  const auto result = logd({"--lisen", "127.0.0.1:0"});
  EXPECT_EQ(result.exit_code, kUsage);
  EXPECT_THAT(result.err, HasSubstr("'--listen'"));
}

TEST(Daemon, RejectsUnknownConfigKeyWithSuggestion) {
  const TemporaryDirectory here;
  write_file(here.path() / "logd.toml", "lisen = \"127.0.0.1:0\"\n");
  const auto result = logd({"check-config", "--config", (here.path() / "logd.toml").string()});
  EXPECT_EQ(result.exit_code, kUsage);
  EXPECT_THAT(result.err, HasSubstr("logd.toml"));
  EXPECT_THAT(result.err, HasSubstr("'listen'"));
}

TEST(Daemon, RejectsInvalidEnvironmentValue) {
  const auto result = logd({"--print-config"}, {"LOGD_LOG_LEVEL=loud"});
  EXPECT_EQ(result.exit_code, kUsage);
  EXPECT_THAT(result.err, HasSubstr("LOGD_LOG_LEVEL"));
  EXPECT_THAT(result.err, HasSubstr("loud"));
}

TEST(Daemon, PrintsEffectiveSettingsAndSources) {
  const auto result = logd({"--print-config", "--groups", "3"}, {"LOGD_LOG_LEVEL=debug"});
  EXPECT_EQ(result.exit_code, 0) << result.err;
  EXPECT_THAT(result.out, HasSubstr("groups = 3"));
  EXPECT_THAT(result.out, HasSubstr("--groups"));
  EXPECT_THAT(result.out, HasSubstr("level = \"debug\""));
  EXPECT_THAT(result.out, HasSubstr("LOGD_LOG_LEVEL"));
  // The output is a configuration file.
  const TemporaryDirectory here;
  write_file(here.path() / "logd.toml", result.out);
  EXPECT_EQ(logd({"check-config", "--config", (here.path() / "logd.toml").string()}).exit_code, 0);
}

TEST(Daemon, ReportsAddressInUse) {
  Node node;
  ASSERT_TRUE(node.start()) << node.errors();
  const auto result = logd({"--listen", node.endpoint()});
  EXPECT_EQ(result.exit_code, kUnservable);
  EXPECT_THAT(result.err, HasSubstr(node.endpoint()));
  EXPECT_THAT(result.err, HasSubstr("or choose another with --listen"));
}

TEST(Daemon, RejectsDataDirectoryInUse) {
  Node node;
  ASSERT_TRUE(node.start()) << node.errors();
  const auto result = logd({"--listen", "127.0.0.1:0", "--data", node.data().string()});
  EXPECT_EQ(result.exit_code, kLocalError);
  EXPECT_THAT(result.err, HasSubstr(node.data().string()));
  // The first node is unaffected.
  EXPECT_EQ(node.logctl({"streams", "ls"}).exit_code, 0);
}

TEST(Daemon, ReportsUnusableDataDirectory) {
  const TemporaryDirectory here;
  write_file(here.path() / "file", "not a directory");
  const auto result = logd({"--listen", "127.0.0.1:0", "--data", (here.path() / "file").string()});
  EXPECT_EQ(result.exit_code, kLocalError);
  EXPECT_THAT(result.err, HasSubstr((here.path() / "file").string()));
}

TEST(Daemon, ReportsPermissionErrorWithAdvice) {
  if (::geteuid() != 0) GTEST_SKIP() << "needs root";
  const TemporaryDirectory here;
  std::filesystem::permissions(here.path(), std::filesystem::perms::all);
  const std::string data = here.path() / "data";
  std::filesystem::create_directory(data);
  const auto start = [&](const std::string& directory) {
    return run({.command = {"/usr/bin/setpriv", "--reuid=65534", "--clear-groups", kLogd,
                            "--listen", "127.0.0.1:0", "--data", directory}});
  };
  const auto foreign = start(data);
  EXPECT_EQ(foreign.exit_code, kLocalError);
  EXPECT_THAT(foreign.err, HasSubstr("sudo chown -R nobody " + data));
  const auto missing = start("/root-only/lignum");
  EXPECT_THAT(missing.err, HasSubstr("sudo install -d -o nobody /root-only/lignum"));
  // Root has installed a new token that the user cannot read.
  std::filesystem::permissions(data, std::filesystem::perms::all);
  write_file(data + "/token", std::string(64, '1'));
  std::filesystem::permissions(data + "/token", std::filesystem::perms::owner_read);
  const auto token = start(data);
  EXPECT_EQ(token.exit_code, kLocalError);
  EXPECT_THAT(token.err, HasSubstr("/token': Permission denied"));
}

TEST(Daemon, StopsPromptlyOnSigtermWithFollowingReader) {
  Node node;
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_EQ(node.logctl({"streams", "create", "app"}).exit_code, 0);
  ASSERT_EQ(node.logctl({"append", "app"}, "one\ntwo\n").exit_code, 0);
  Process reader({.command = {"logctl", "--endpoints", node.endpoint(), "tail", "-f", "-n", "10",
                              "-o", "cat", "app"}});
  ASSERT_TRUE(reader.read_until("two\n"));
  const auto begun = std::chrono::steady_clock::now();
  const auto ending = node.terminate(std::chrono::seconds(10));
  const auto took = std::chrono::steady_clock::now() - begun;
  ASSERT_TRUE(ending.has_value());
  EXPECT_EQ(ending->exit_code, 0) << node.errors();
  EXPECT_LT(took, std::chrono::seconds(5));
  // Acknowledged records survive the restart.
  ASSERT_TRUE(node.start()) << node.errors();
  EXPECT_THAT(node.logctl({"read", "-o", "cat", "app"}).out, HasSubstr("one\n"));
}

TEST(Daemon, LogsInConfiguredFormat) {
  Node node({.flags = {"--log-format", "json"}});
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_TRUE(node.terminate().has_value());
  const std::string log = node.errors();
  ASSERT_FALSE(log.empty());
  EXPECT_THAT(log, StartsWith("{"));
  EXPECT_THAT(log, HasSubstr("}\n"));
}

TEST(Daemon, FirstStartCreatesDataDirectory) {
  const TemporaryDirectory here;
  Node node({.data = here.path() / "not" / "there" / "yet"});
  ASSERT_TRUE(node.start()) << node.errors();
  EXPECT_TRUE(std::filesystem::is_directory(node.data()));
}

TEST(Daemon, RejectsFileAsDataDirectory) {
  const TemporaryDirectory here;
  const std::string file = (here.path() / "afile").string();
  write_file(file, "something");
  for (const std::string& data : {file, file + "/below"}) {
    const auto result = logd({"--listen", "127.0.0.1:0", "--data", data});
    EXPECT_EQ(result.exit_code, kLocalError);
    EXPECT_THAT(result.err,
                HasSubstr(data + ": the path or one of its parents is not a directory"));
    EXPECT_THAT(result.err, HasSubstr("Choose a directory with --data"));
  }
  EXPECT_EQ(read_file(file), "something");
}

// Returns a wrapper command that lowers the limits before it runs the program.
std::vector<std::string> with_file_limit(const std::string& limits) {
  return {"/bin/sh", "-c", limits + R"( && exec "$0" "$@")"};
}

TEST(Daemon, RaisesAndLogsOpenFileLimit) {
  Node node({.under = with_file_limit("ulimit -Sn 200 && ulimit -Hn 600")});
  ASSERT_TRUE(node.start()) << node.errors();
  EXPECT_THAT(node.errors(), HasSubstr("open file limit 600"));
  EXPECT_THAT(node.errors(), HasSubstr("LimitNOFILE="));
  EXPECT_EQ(node.logctl({"streams", "create", "app"}).exit_code, 0);
}

TEST(Daemon, FileLimitIsNotReportedAsCorruption) {
  Node node;
  ASSERT_TRUE(node.start()) << node.errors();
  ASSERT_TRUE(node.terminate().has_value());
  // The same exit code as for a full disk, so that a service manager retries.
  constexpr int kShortage = 5;
  int refused = 0;
  // Each limit exhausts the descriptors at a different stage of startup.
  for (int limit = 12; limit <= 72; limit += 4) {
    SCOPED_TRACE(limit);
    Node poor(
        {.data = node.data(), .under = with_file_limit("ulimit -n " + std::to_string(limit))});
    if (poor.start()) {
      EXPECT_THAT(poor.errors(), testing::Not(HasSubstr("halted:")));
      continue;
    }
    ++refused;
    const auto ending = poor.process().wait();
    ASSERT_TRUE(ending.has_value());
    EXPECT_EQ(ending->exit_code, kShortage) << poor.errors();
    EXPECT_THAT(poor.errors(),
                testing::AllOf(HasSubstr("oo many open files"), HasSubstr("LimitNOFILE="),
                               testing::Not(HasSubstr("corrupt"))));
  }
  EXPECT_GT(refused, 3);
  ASSERT_TRUE(node.start()) << node.errors();
  EXPECT_THAT(node.errors(), HasSubstr("(0 halted)"));
}

// The documented five seconds, plus a margin for a busy machine.
constexpr std::chrono::seconds kStopTimeout{6};

// Returns a wrapper command that redirects stderr to `target`.
std::vector<std::string> with_stderr(const std::string& target) {
  return {"/bin/sh", "-c", R"(exec "$0" "$@" 2>)" + target};
}

// Creates a named pipe that is full and is never read.
Handle full_pipe(const std::string& path) {
  EXPECT_EQ(::mkfifo(path.c_str(), 0600), 0);
  Handle ends(::open(path.c_str(), O_RDWR | O_NONBLOCK | O_CLOEXEC));
  const std::string page(4096, 'x');
  while (::write(ends.get(), page.data(), page.size()) > 0) {
  }
  return ends;
}

TEST(Daemon, ServesAndStopsWhileStderrIsBlocked) {
  const TemporaryDirectory here;
  const std::string pipe = (here.path() / "log").string();
  const Handle unread = full_pipe(pipe);
  Node node({.flags = {"--log-level", "debug"}, .under = with_stderr(pipe)});
  ASSERT_TRUE(node.start());
  EXPECT_EQ(node.logctl({"streams", "create", "app"}).exit_code, 0);
  EXPECT_EQ(node.logctl({"append", "app"}, "one\ntwo\n").exit_code, 0);
  EXPECT_EQ(node.logctl({"nodes", "log-level", "info"}).exit_code, 0);
  const auto ending = node.terminate(kStopTimeout);
  ASSERT_TRUE(ending.has_value());
  EXPECT_EQ(ending->exit_code, 0);
}

TEST(Daemon, FailedStartExitsWhileStderrIsBlocked) {
  const TemporaryDirectory here;
  const std::string pipe = (here.path() / "log").string();
  const Handle unread = full_pipe(pipe);
  Node node({.flags = {"--log-level", "loud"}, .under = with_stderr(pipe)});
  EXPECT_FALSE(node.start());
  const auto ending = node.process().wait();
  ASSERT_TRUE(ending.has_value());
  EXPECT_EQ(ending->exit_code, kUsage);
}

TEST(Daemon, FullNotifySocketDoesNotBlock) {
  const TemporaryDirectory here;
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  const std::string path = (here.path() / "notify").string();
  ASSERT_LT(path.size(), sizeof(address.sun_path));
  std::memcpy(address.sun_path, path.data(), path.size());
  const auto* name = reinterpret_cast<const sockaddr*>(&address);
  const Handle manager(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  ASSERT_EQ(::bind(manager.get(), name, sizeof(address)), 0);
  const Handle others(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  while (::sendto(others.get(), "x", 1, MSG_DONTWAIT, name, sizeof(address)) == 1) {
  }
  Node node({.under = {"/usr/bin/env", "NOTIFY_SOCKET=" + path}});
  ASSERT_TRUE(node.start()) << node.errors();
  const auto ending = node.terminate(kStopTimeout);
  ASSERT_TRUE(ending.has_value());
  EXPECT_EQ(ending->exit_code, 0);
  // The shutdown was graceful, not forced by the shutdown watchdog.
  EXPECT_THAT(node.errors(), HasSubstr("stopped\n"));
}

// A logd that hangs after the ready line, because its port file is a pipe without a reader.
class HangingStart {
 public:
  HangingStart() : process_({.command = command(here_.path())}) {}
  Process& process() { return process_; }

 private:
  static std::vector<std::string> command(const std::filesystem::path& here) {
    const std::string pipe = (here / "port").string();
    CHECK(::mkfifo(pipe.c_str(), 0600) == 0);
    std::vector<std::string> words = with_stderr("&1");
    words.insert(words.end(), {std::string(LIGNUM_BIN_DIR) + "/logd", "--listen", "127.0.0.1:0",
                               "--data", (here / "data").string(), "--port-file", pipe});
    return words;
  }

  TemporaryDirectory here_;
  Process process_;
};

TEST(Daemon, StopsInTimeWhenMainThreadHangs) {
  HangingStart logd;
  ASSERT_TRUE(logd.process().read_until("ready: "));
  logd.process().send_signal(SIGTERM);
  const auto ending = logd.process().wait(kStopTimeout);
  ASSERT_TRUE(ending.has_value());
  EXPECT_EQ(ending->exit_code, 0);
}

TEST(Daemon, LogsWhyJoinIsWaiting) {
  // The resolver rejects an empty label without sending a query. Port 1 has no listener.
  for (const auto& [member, reason] :
       {std::pair("no..such.host:7400", "cannot resolve the host name"),
        std::pair("127.0.0.1:1", "127.0.0.1:1: Connection refused")}) {
    const TemporaryDirectory here;
    std::vector<std::string> command = with_stderr("&1");
    command.insert(command.end(), {kLogd, "--listen", "127.0.0.1:0", "--data",
                                   (here.path() / "data").string(), "--join", member});
    Process process({.command = std::move(command)});
    EXPECT_TRUE(process.read_until(reason)) << process.output();
  }
}

TEST(Daemon, LogsHttpAddress) {
  for (const auto& [http, said] :
       {std::pair("auto", "HTTP is off"), std::pair("127.0.0.1:0", "HTTP on 127.0.0.1:")}) {
    const TemporaryDirectory here;
    std::vector<std::string> command = with_stderr("&1");
    command.insert(command.end(), {kLogd, "--listen", "127.0.0.1:0", "--data",
                                   (here.path() / "data").string(), "--http", http});
    Process process({.command = std::move(command)});
    EXPECT_TRUE(process.read_until(said)) << process.output();
  }
}

TEST(Daemon, DoesNotJoinItself) {
  const auto result =
      logd({"--listen", "127.0.0.1:0", "--advertise", "localhost:1", "--join", "localhost:1"});
  EXPECT_EQ(result.exit_code, kUsage);
  EXPECT_THAT(result.err, HasSubstr("--join names this node itself (localhost:1)"));
}

TEST(Daemon, ExitsImmediatelyOnSecondSignal) {
  HangingStart logd;
  ASSERT_TRUE(logd.process().read_until("ready: "));
  const auto first = std::chrono::steady_clock::now();
  logd.process().send_signal(SIGTERM);
  // An immediately following signal counts as the same request.
  logd.process().send_signal(SIGINT);
  const bool at_once = std::chrono::steady_clock::now() - first < std::chrono::milliseconds(100);
  const auto early = logd.process().wait(std::chrono::milliseconds(400));
  if (early && !at_once) GTEST_SKIP() << "the machine is too busy to signal twice at once";
  ASSERT_FALSE(early);
  logd.process().send_signal(SIGINT);
  const auto ending = logd.process().wait(std::chrono::seconds(3));
  ASSERT_TRUE(ending.has_value());
  EXPECT_EQ(ending->exit_code, 0);
}

// A logd with a configuration file, whose log the test reads incrementally.
class ObservedDaemon {
 public:
  explicit ObservedDaemon(const std::string& configuration)
      : node_({.flags = {"--config", file().string()}, .under = with_stderr("&1")}) {
    write_file(file(), configuration);
  }
  Node& node() { return node_; }
  [[nodiscard]] std::filesystem::path file() const { return here_.path() / "logd.toml"; }
  bool says(std::string_view text) { return node_.process().read_until(text); }

 private:
  TemporaryDirectory here_;
  Node node_;
};

TEST(Daemon, FailedReloadKeepsConfiguration) {
  ObservedDaemon logd("[log]\nlevel = \"info\"\n");
  ASSERT_TRUE(logd.node().start());
  const std::string file = logd.file().string();
  write_file(logd.file(), "[log]\nlevel = debug\n");
  logd.node().process().send_signal(SIGHUP);
  EXPECT_TRUE(logd.says("configuration not reloaded: " + file + ":2: "));
  EXPECT_TRUE(logd.says("; the log level stays info\n"));
  std::filesystem::remove(logd.file());
  logd.node().process().send_signal(SIGHUP);
  EXPECT_TRUE(logd.says("No such file or directory; the log level stays info\n"));
  std::filesystem::create_directory(logd.file());
  logd.node().process().send_signal(SIGHUP);
  EXPECT_TRUE(logd.says("Is a directory; the log level stays info\n"));
  std::filesystem::remove(logd.file());
  write_file(logd.file(), "[log]\nlevel = \"debug\"\n");
  logd.node().process().send_signal(SIGHUP);
  EXPECT_TRUE(logd.says("log level debug (was info)\n"));
  EXPECT_TRUE(logd.says("cluster.snapshot_rate is 100MiB/s\n"));
  EXPECT_EQ(logd.node().logctl({"streams", "ls"}).exit_code, 0);
  const auto ending = logd.node().terminate();
  ASSERT_TRUE(ending.has_value());
  EXPECT_EQ(ending->exit_code, 0);
}

TEST(Daemon, ReportsConfigPathThatIsDirectory) {
  const TemporaryDirectory here;
  for (const std::vector<std::string>& subcommand :
       {std::vector<std::string>{"check-config"}, std::vector<std::string>{}}) {
    std::vector<std::string> arguments = subcommand;
    arguments.insert(arguments.end(), {"--config", here.path().string()});
    const auto result = logd(arguments);
    EXPECT_EQ(result.exit_code, kUsage);
    EXPECT_THAT(result.err, HasSubstr("'" + here.path().string() + "': Is a directory\n"));
  }
}

TEST(Daemon, LogsLevelChangeAndStreamChanges) {
  ObservedDaemon logd("");
  ASSERT_TRUE(logd.node().start());
  EXPECT_EQ(logd.node().logctl({"nodes", "log-level", "debug"}).exit_code, 0);
  EXPECT_TRUE(logd.says("log level debug (was info)\n"));
  EXPECT_EQ(logd.node().logctl({"streams", "create", "app"}).exit_code, 0);
  EXPECT_TRUE(logd.says(" action=\"create stream\" name=app outcome=done\n"));
  EXPECT_EQ(logd.node().logctl({"streams", "delete", "--yes", "app"}).exit_code, 0);
  EXPECT_TRUE(logd.says(" action=\"delete stream\" name=app outcome=done\n"));
}

TEST(Daemon, LogsAbsolutePathOfDataDirectory) {
  const TemporaryDirectory here;
  Process process(
      {.command = {"/bin/sh", "-c", R"(exec "$0" "$@" 2>&1)", std::string(LIGNUM_BIN_DIR) + "/logd",
                   "--listen", "127.0.0.1:0", "--data", "./mine/"},
       .directory = here.path()});
  EXPECT_TRUE(process.read_until(
      "data directory " + (std::filesystem::canonical(here.path()) / "mine").string() + " (new)"));
}

}  // namespace
}  // namespace lignum::cluster::daemon_test
