#include "cli/program.h"

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>  // NOLINT(modernize-deprecated-headers): setenv
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "cli/command_line.h"
#include "cli/commands/command.h"
#include "cli/config/contexts.h"
#include "cli/config/session.h"
#include "cli/output/exit_code.h"
#include "cli/output/terminal.h"
#include "raft/base/time.h"

namespace lignum::cli {

namespace {

std::atomic<bool> interrupt_requested{false};

// timeout(1) signals a process and then its group, so signals within this interval count as one.
constexpr std::int64_t kSameRequestMs = 200;
// The time of the last termination request, in milliseconds since boot; 0 before the first.
std::atomic<std::int64_t> asked_at_ms{0};

// True if append reads a pipe. Ctrl-C reaches the writer too, so append ignores the first signal
// and stores everything until the writer closes the pipe.
std::atomic<bool> outlasts_writer{false};
// SIGTERM may have been sent to append alone, so it waits only this long for the writer.
constexpr unsigned kWriterEndsWithinS = 10;

void on_signal(int signal) {
  if (signal == SIGALRM) {
    interrupt_requested = true;
    return;
  }
  if (signal == SIGTERM && outlasts_writer) ::alarm(kWriterEndsWithinS);
  timespec now{};
  ::clock_gettime(CLOCK_MONOTONIC, &now);
  const std::int64_t now_ms = (now.tv_sec * 1000) + (now.tv_nsec / 1'000'000);
  std::int64_t last_ms = asked_at_ms;
  if (last_ms != 0 && now_ms - last_ms < kSameRequestMs) return;
  if (!asked_at_ms.compare_exchange_strong(last_ms, now_ms)) return;
  if (last_ms == 0 && outlasts_writer) return;
  // The next signal terminates the process immediately.
  if (interrupt_requested.exchange(true)) std::_Exit(static_cast<int>(ExitCode::kInterrupted));
}

void catch_signals() {
  struct sigaction action{};
  action.sa_handler = on_signal;
  ::sigaction(SIGINT, &action, nullptr);
  ::sigaction(SIGTERM, &action, nullptr);
  ::sigaction(SIGALRM, &action, nullptr);
  ::signal(SIGPIPE, SIG_IGN);
}

// Occupies closed standard descriptors, so that a socket cannot reuse one and receive the output.
// /dev/null is opened in the opposite direction, so I/O on the descriptor still fails.
void hold_standard_descriptors() {
  for (const int descriptor : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    if (::fcntl(descriptor, F_GETFD) >= 0) continue;
    // open() returns the lowest free descriptor, which is this one.
    if (::open("/dev/null", descriptor == STDIN_FILENO ? O_WRONLY : O_RDONLY) != descriptor) return;
  }
}

WallTime wall_now() {
  return std::chrono::time_point_cast<Duration>(std::chrono::system_clock::now());
}

std::optional<std::string> environment(const char* name) {
  const char* value = std::getenv(name);
  return value == nullptr ? std::nullopt : std::optional<std::string>(value);
}

std::optional<std::string> contexts_file() {
  return config_path({.logctl_config = environment("LOGCTL_CONFIG"),
                      .xdg_config_home = environment("XDG_CONFIG_HOME"),
                      .home = environment("HOME")});
}

// Times without a zone are local, so --utc switches the whole process to UTC.
void choose_zone(const std::vector<std::string>& arguments) {
  const auto end = std::ranges::find(arguments, "--");
  if (std::find(arguments.begin(), end, "--utc") == end) return;
  ::setenv("TZ", "UTC0", 1);
  ::tzset();
}

}  // namespace

int run_program(const std::vector<std::string>& arguments) {
  choose_zone(arguments);
  hold_standard_descriptors();
  catch_signals();
  auto parsed = parse_command_line(arguments, wall_now());
  if (!parsed) {
    Terminal(ColorChoice::kNever).error(parsed.error().message());
    return static_cast<int>(ExitCode::kUsage);
  }
  if (const auto* help = std::get_if<HelpText>(&*parsed)) {
    Terminal(ColorChoice::kNever).data(help->text);
    return 0;
  }
  const auto& line = std::get<CommandLine>(*parsed);
  Terminal terminal(line.global.color);
  if (line.global.quiet) terminal.set_quiet();
  Runtime runtime{.terminal = terminal,
                  .global = line.global,
                  .config_file = contexts_file(),
                  .interrupted = interrupt_requested,
                  .outlasts_writer = outlasts_writer};
  const Outcome outcome = line.action(runtime);
  terminal.flush();
  if (outcome) return static_cast<int>(*outcome);
  terminal.error(outcome.error().message());
  return static_cast<int>(exit_code(outcome.error().code()));
}

}  // namespace lignum::cli
