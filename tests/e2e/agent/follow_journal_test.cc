// Tests `logctl follow --journal`. Across journal rotations and agent failures, every entry must be
// appended exactly once, with all its content.

#include <dlfcn.h>
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <filesystem>
#include <iterator>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/live/logd_process.h"
#include "jepsen/live/process.h"
#include "tests/e2e/support/eventually.h"

namespace lignum::cluster::follow_journal_test {
namespace {

namespace fs = std::filesystem;
using testing::AllOf;
using testing::HasSubstr;

constexpr const char* kWriter = "/lib/systemd/systemd-journal-remote";

// Runs a private journald, and the agent $1 with its state file $2. The namespaces hide its files
// from the host and ensure that no process outlives the script.
constexpr const char* kJournald = R"sh(
set -e
[ -s /etc/machine-id ] && mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /var/log || exit 77
mkdir -p /run/systemd/journal /run/log/journal
/lib/systemd/systemd-journald 2>/dev/null &
until journalctl --sync 2>/dev/null; do kill -0 $! && sleep 0.1 || exit 77; done
logctl=$1 state=$2
agent() { "$logctl" follow --journal app --state-file "$state" & }
write() {
  seq "$1" "$2" | systemd-cat --identifier=test
  journalctl --sync
}
await() {
  until [ "$("$logctl" tail app -n 1 -o cat syslog_identifier=test)" = "$1" ]; do sleep 0.1; done
}
agent
write 1 1000
journalctl --rotate
write 1001 2000
await 2000
kill -9 $!
write 2001 3000
journalctl --rotate
agent
await 3000
mkdir /var/log/journal
journalctl --flush
write 3001 4000
await 4000
)sh";

// Encodes a field with a binary value in the journal export format.
std::string bytes_field(std::string_view name, std::string_view value) {
  std::string text = std::string(name) + "\n";
  for (std::size_t i = 0; i < sizeof(std::uint64_t); ++i) {
    text += static_cast<char>(value.size() >> (8 * i));
  }
  return text.append(value) + "\n";
}

class Journal : public testing::Test {
 protected:
  void SetUp() override {
    if (!fs::exists(kWriter)) {
      GTEST_SKIP() << "systemd-journal-remote writes the journals; install it with ./dev setup";
    }
    fs::create_directory(directory_);
    ASSERT_TRUE(node_.start()) << node_.errors();
    ASSERT_EQ(node_.logctl({"streams", "create", "app", "--shards", "1"}).exit_code, 0);
  }

  // Returns an entry in the export format, one microsecond after the previous one. `fields` must
  // end with a newline.
  std::string entry(std::string_view fields) {
    return fmt::format(
        "__REALTIME_TIMESTAMP={}\n__MONOTONIC_TIMESTAMP=5\n"
        "_BOOT_ID=0123456789abcdef0123456789abcdef\n_HOSTNAME=web1\n{}\n",
        time_us_++, fields);
  }
  std::string message(std::string_view text) { return entry(fmt::format("MESSAGE={}\n", text)); }
  // Adds entries to a file, as journald does.
  void write(const std::string& name, const std::string& entries) const {
    const auto result =
        run({.command = {kWriter, "--output=" + (directory_ / name).string(), "-"}}, entries);
    ASSERT_EQ(result.exit_code, 0) << result.err;
  }
  // Renames the active file as journald does.
  void rotate(int number) const {
    fs::rename(directory_ / "system.journal",
               directory_ / fmt::format("system@{:04}.journal", number));
  }

  [[nodiscard]] std::vector<std::string> agent(std::vector<std::string> flags) const {
    std::vector<std::string> arguments = {"follow", "--journal-dir", directory_,
                                          "app",    "--state-file",  state_};
    arguments.insert(arguments.end(), flags.begin(), flags.end());
    return arguments;
  }
  RunResult follow(std::vector<std::string> flags = {}) const {
    flags.emplace_back("--once");
    return node_.logctl(agent(std::move(flags)));
  }
  [[nodiscard]] std::string records() const {
    return node_.logctl({"read", "app", "-o", "cat"}).out;
  }

  Node node_;
  TemporaryDirectory here_;
  const fs::path directory_ = here_.path() / "journal";
  const std::string state_ = here_.path() / "state";
  std::int64_t time_us_ = 1'700'000'000'000'000;
};

TEST_F(Journal, DeliversExactlyOnceAcrossRotationsAndRestarts) {
  write("system.journal", message("one") + message("two"));
  EXPECT_EQ(follow().exit_code, 0);
  EXPECT_EQ(records(), "one\ntwo\n");
  write("system.journal", message("three"));
  rotate(1);
  write("system.journal", message("four"));
  rotate(2);
  write("system.journal", message("five"));
  EXPECT_EQ(follow().exit_code, 0);
  EXPECT_EQ(records(), "one\ntwo\nthree\nfour\nfive\n");
  EXPECT_EQ(follow().exit_code, 0);
  EXPECT_EQ(records(), "one\ntwo\nthree\nfour\nfive\n");
}

// Entries of another host arrive late, and a clock may be set back.
TEST_F(Journal, ReadsLateEntriesWithOlderTimestamps) {
  const std::string late = message("late");
  write("remote-web1.journal", message("one"));
  EXPECT_EQ(follow().exit_code, 0);
  write("remote-web2.journal", late);
  write("remote-web1.journal", late);
  EXPECT_EQ(follow().exit_code, 0);
  EXPECT_EQ(records(), "one\nlate\nlate\n");
}

TEST_F(Journal, DeliversExactlyOnceAcrossKills) {
  constexpr int kRounds = 12;
  std::multiset<std::string> expected;
  const auto write_some = [&](const std::string& name) {
    std::string entries;
    for (int i = 0; i < 300; ++i) {
      const std::string text = std::to_string(expected.size());
      expected.insert(text);
      // The entries are lines from a service's stdout, which the agent holds back for multiline
      // joining.
      entries += entry(fmt::format("MESSAGE={}\n_TRANSPORT=stdout\n_PID=7\n", text));
    }
    write(name, entries);
  };
  for (int round = 0; round < kRounds; ++round) {
    std::vector<std::string> command = {"logctl", "--endpoints", node_.endpoint()};
    const auto arguments = agent({});
    command.insert(command.end(), arguments.begin(), arguments.end());
    Process running({.command = std::move(command), .errors = here_.path() / "errors"});
    write_some("system.journal");
    write_some("user-1000.journal");
    write_some("system.journal");
    // The delay varies, so that the agent has read none, some or all of the input.
    static_cast<void>(running.wait(std::chrono::milliseconds(round * 15)));
    const bool outage = round % 3 == 2;
    if (outage) {
      // The agent reads entries that it cannot append. A new file makes it store its positions.
      node_.kill();
      write_some("system.journal");
      static_cast<void>(running.wait(std::chrono::milliseconds(300)));
    }
    if (round % 2 == 0) rotate(round);
    write_some("system.journal");
    if (outage) static_cast<void>(running.wait(std::chrono::milliseconds(300)));
    running.send_signal(SIGKILL);
    ASSERT_TRUE(running.wait());
    if (outage) ASSERT_TRUE(node_.start()) << node_.errors();
  }
  ASSERT_EQ(follow().exit_code, 0);
  std::multiset<std::string> found;
  const std::string text = records();
  for (std::size_t at = 0; at < text.size();) {
    const std::size_t end = text.find('\n', at);
    found.insert(text.substr(at, end - at));
    at = end + 1;
  }
  // EXPECT_EQ would print all records.
  EXPECT_TRUE(found == expected) << found.size() << " records of " << expected.size();
}

// journald renames its files, and copies all entries once it may write to /var/log/journal.
TEST_F(Journal, ReadsRunningJournaldExactlyOnce) {
  if (::geteuid() != 0) GTEST_SKIP() << "only root can run a journald of its own";
  const auto result =
      run({.command = {"/usr/bin/timeout", "50", "unshare", "--mount", "--pid", "--fork",
                       "--kill-child", "--mount-proc", "bash", "-c", kJournald, "-",
                       program_directory() / "logctl", state_},
           .environment = {"LOGCTL_CONFIG=/nonexistent", "LOGCTL_ENDPOINTS=" + node_.endpoint()}});
  // unshare fails in a container without privileges, and in a chroot.
  if (result.exit_code == 77 || result.err.starts_with("unshare: ")) {
    GTEST_SKIP() << "journald cannot run here: " << result.err;
  }
  ASSERT_EQ(result.exit_code, 0) << result.err;
  std::string expected;
  for (int i = 1; i <= 4000; ++i) expected += std::to_string(i) + "\n";
  // EXPECT_EQ would print all records.
  const std::string got = node_.logctl({"read", "app", "syslog_identifier=test", "-o", "cat"}).out;
  const auto same =
      static_cast<std::size_t>(std::ranges::mismatch(got, expected).in1 - got.begin());
  EXPECT_TRUE(got == expected) << std::ranges::count(got, '\n') << " records, of which "
                               << expected.substr(same, 12) << " became " << got.substr(same, 12);
}

TEST_F(Journal, RecordsHaveLevelTimeUnitAndHost) {
  write("system.journal",
        entry("MESSAGE=Failed password\nPRIORITY=4\n_SYSTEMD_UNIT=ssh.service\n_PID=17\n"
              "SYSLOG_IDENTIFIER=sshd\n_MACHINE_ID=0123\n_TRANSPORT=syslog\nREQUEST_ID=r7\n"
              "HOST=fake\nCODE_LINE=9\n") +
            entry("MESSAGE=Main process exited\nPRIORITY=5\n_PID=1\n_SYSTEMD_UNIT=init.scope\n"
                  "UNIT=ssh.service\nSYSLOG_IDENTIFIER=systemd\n") +
            entry("MESSAGE=ERROR no route\nPRIORITY=6\n_TRANSPORT=stdout\n") +
            entry("MESSAGE=ERROR no route\nPRIORITY=7\n_TRANSPORT=journal\n"));
  EXPECT_EQ(follow().exit_code, 0);
  const std::string out = node_.logctl({"read", "app", "--format", "%E %l %s %h\\n"}).out;
  // Fields that are the same in every entry are omitted.
  EXPECT_THAT(out, HasSubstr("1700000000000 warn Failed password host=web1,unit=ssh.service,"
                             "syslog_identifier=sshd,pid=17,request_id=r7,host_=fake,file_pos"));
  EXPECT_THAT(out, HasSubstr("notice Main process exited host=web1,unit=ssh.service,"));
  EXPECT_THAT(out, AllOf(HasSubstr("error ERROR no route"), HasSubstr("debug ERROR no route")));
  fs::remove(state_);
  EXPECT_EQ(follow({"--all-fields"}).exit_code, 0);
  EXPECT_THAT(node_.logctl({"read", "app", "-o", "logfmt"}).out, HasSubstr("machine_id=0123"));
}

// journald stores each line as a separate entry.
TEST_F(Journal, JoinsStackTraceIntoOneRecord) {
  const auto line = [&](std::string_view text, int pid) {
    return entry(fmt::format("MESSAGE={}\n_TRANSPORT=stdout\n_STREAM_ID=a1\n_PID={}\nPRIORITY=6\n",
                             text, pid));
  };
  write("system.journal", line("ERROR no route", 7) + line("java.lang.Error: x", 7) +
                              line("\tat a.B.c(B.java:1)", 7) + line("\tat a.B.d(B.java:2)", 7) +
                              line("\tindented", 8) + message("\tanother") + line("INFO next", 7));
  EXPECT_EQ(follow().exit_code, 0);
  const std::string out = node_.logctl({"read", "app", "--format", "[%l %s]\\n"}).out;
  EXPECT_EQ(out,
            "[error ERROR no route\njava.lang.Error: x\n\tat a.B.c(B.java:1)\n"
            "\tat a.B.d(B.java:2)]\n[info \tindented]\n[ \tanother]\n[info INFO next]\n");
  fs::remove(state_);
  EXPECT_EQ(follow({"--multiline", "off"}).exit_code, 0);
  EXPECT_EQ(node_.logctl({"count", "app"}).out, "11\n");
}

TEST_F(Journal, StoresUnusualEntriesCompletely) {
  const std::string large(3U << 20U, 'x');
  write("system.journal",
        entry(bytes_field("MESSAGE", "two\nlines")) + entry(bytes_field("MESSAGE", "caf\xe9")) +
            entry("REQUEST_ID=r7\nRESULT=done\n") + entry(bytes_field("MESSAGE", large)) +
            entry("MESSAGE=dump\n" + bytes_field("DUMP", large)));
  EXPECT_EQ(follow().exit_code, 0);
  std::string text = records();
  EXPECT_TRUE(text.starts_with("two\nlines\ncaf\xe9\nREQUEST_ID=r7\nRESULT=done\nxxx"));
  // Both large values are stored, split into parts.
  EXPECT_EQ(std::ranges::count(text, 'x'), std::ssize(large) * 2);
  EXPECT_THAT(text, HasSubstr("\ndump\nDUMP=xxx"));
  const std::string marks = node_.logctl({"read", "app", "--format", "%h\\n"}).out;
  EXPECT_THAT(marks, AllOf(HasSubstr("parse_error=the entry has no MESSAGE"),
                           HasSubstr("are too many"), HasSubstr("partial_last=true")));
}

TEST_F(Journal, ReadsOnlySelectedUnits) {
  const auto of_unit = [&](std::string_view text, std::string_view unit) {
    return entry(fmt::format("MESSAGE={}\n_SYSTEMD_UNIT={}\n", text, unit));
  };
  write("system.journal", of_unit("one", "ssh.service") + of_unit("two", "cron.service") +
                              of_unit("three", "php8.2-fpm.service") + message("four"));
  EXPECT_EQ(follow({"--unit", "ssh", "--unit", "php*"}).exit_code, 0);
  EXPECT_EQ(records(), "one\nthree\n");
}

TEST_F(Journal, FromEndSkipsExistingEntries) {
  write("system.journal", message("old"));
  EXPECT_EQ(follow({"--from-end"}).exit_code, 0);
  write("system.journal", message("new"));
  rotate(1);
  write("system.journal", message("newer"));
  EXPECT_EQ(follow({"--from-end"}).exit_code, 0);
  EXPECT_EQ(records(), "new\nnewer\n");
}

TEST_F(Journal, ReportsFileDeletedBeforeRead) {
  write("system.journal", message("one"));
  const auto command = [&] {
    std::vector<std::string> words = {"logctl", "--endpoints", "127.0.0.1:1"};
    const auto arguments = agent({});
    words.insert(words.end(), arguments.begin(), arguments.end());
    return words;
  };
  // The agent finds the file, and then waits for a node.
  const fs::path errors = here_.path() / "errors";
  const Process running({.command = command(), .errors = errors});
  const auto tells = [&](std::string_view words) {
    return eventually([&] { return read_file(errors).contains(words); });
  };
  ASSERT_TRUE(tells("follow is waiting"));
  fs::remove(directory_ / "system.journal");
  EXPECT_TRUE(tells("was deleted before it was read; its entries 1 to 1 are not in the log"));
}

TEST_F(Journal, ExplainsWhyJournalIsUnreadable) {
  const auto missing = node_.logctl({"follow", "--journal-dir", "/nonexistent", "app"});
  EXPECT_EQ(missing.exit_code, 3);
  EXPECT_THAT(missing.err, HasSubstr("directory '/nonexistent' does not exist"));
  const auto empty = follow();
  EXPECT_EQ(empty.exit_code, 3);
  EXPECT_THAT(empty.err, HasSubstr("there is no journal in '" + directory_.string() + "'"));
  write("a.journal", message("one"));
  const std::string file = directory_ / "a.journal";
  const std::string advice = "use '" + directory_.string() + "'";
  EXPECT_THAT(node_.logctl({"follow", "--journal-dir", file, "app"}).err, HasSubstr(advice));
  // A journal that is passed as a log file must not be read as text.
  const auto as_text = node_.logctl({"follow", file, "app", "--once", "--state-file", state_});
  EXPECT_EQ(as_text.exit_code, 7);
  EXPECT_THAT(as_text.err, HasSubstr("--journal-dir '" + directory_.string() + "'"));
  EXPECT_EQ(records(), "");
  if (::geteuid() != 0) GTEST_SKIP() << "only root can drop privileges";
  write("system.journal", message("one"));
  fs::permissions(here_.path(), fs::perms::all);
  // The build directory may be inaccessible to other users, and the compiler's libstdc++ in it.
  const fs::path program = here_.path() / "logctl";
  fs::copy_file(program_directory() / "logctl", program);
  Dl_info library{};
  ASSERT_NE(::dladdr(reinterpret_cast<void*>(&std::terminate), &library), 0);
  fs::copy_file(library.dli_fname, here_.path() / "libstdc++.so.6");
  std::vector<std::string> command = {"/usr/bin/setpriv", "--reuid=65534", "--regid=65534",
                                      "--clear-groups", program};
  const auto arguments = agent({});
  command.insert(command.end(), arguments.begin(), arguments.end());
  const auto forbidden = run(
      {.command = std::move(command),
       .environment = {"LOGCTL_CONFIG=/nonexistent", "LD_LIBRARY_PATH=" + here_.path().string()}});
  EXPECT_EQ(forbidden.exit_code, 4);
  EXPECT_THAT(forbidden.err,
              AllOf(HasSubstr("no permission to read"), HasSubstr("systemd-journal")));
}

}  // namespace
}  // namespace lignum::cluster::follow_journal_test
