#include "jepsen/run_in_subprocess.h"

#include <fmt/format.h>
#include <linux/prctl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <istream>
#include <memory>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/seed_report.h"
#include "jepsen/sim/env/world.h"
#include "jepsen/sim/nemesis/sim_nemesis.h"
#include "jepsen/sim/run.h"
#include "jepsen/sim/run_plan.h"
#include "jepsen/sim/shrink.h"
#include "raft/base/check.h"
#include "raft/base/function_ref.h"
#include "raft/base/time.h"

namespace lignum::jepsen {

namespace {

constexpr std::string_view kFatalMessage = "last words: ";

// The pipe to the parent, if this process is a child.
int pipe_to_parent = -1;

void send_fatal_message(std::string_view text) {
  send_line(pipe_to_parent, std::string(kFatalMessage) + std::string(text));
}

}  // namespace

void send_line(int pipe, std::string_view line) {
  std::string text(line);
  while (text.ends_with('\n')) text.pop_back();
  std::ranges::replace(text, '\n', ' ');
  text += '\n';
  for (std::string_view left = text; !left.empty();) {
    const auto written = ::write(pipe, left.data(), left.size());
    if (written <= 0) ::_exit(1);
    left.remove_prefix(static_cast<std::size_t>(written));
  }
}

RunProcess::RunProcess(FunctionRef<void(int pipe)> work) {
  std::array<int, 2> ends{};
  CHECK(::pipe(ends.data()) == 0);
  // Otherwise both processes would write the buffered output.
  std::fflush(nullptr);
  id_ = ::fork();
  CHECK(id_ >= 0);
  if (id_ == 0) {
    ::close(ends[0]);
    CHECK(::prctl(PR_SET_PDEATHSIG, SIGKILL) == 0);
    // Ctrl-C reaches the whole process group, but only the parent handles it.
    ::signal(SIGINT, SIG_IGN);
    ::signal(SIGTERM, SIG_IGN);
    pipe_to_parent = ends[1];
    set_fatal_message_writer(&send_fatal_message);
    work(ends[1]);
    // Coverage data is written and leaks are checked only on a normal exit.
    std::exit(0);  // NOLINT(concurrency-mt-unsafe): one thread
  }
  ::close(ends[1]);
  pipe_ = ends[0];
}

std::optional<std::vector<std::string>> RunProcess::read() {
  std::array<char, 4096> bytes{};
  const auto count = ::read(pipe_, bytes.data(), bytes.size());
  if (count <= 0) return std::nullopt;
  unread_.append(bytes.data(), static_cast<std::size_t>(count));
  std::vector<std::string> lines;
  for (std::size_t end = unread_.find('\n'); end != std::string::npos; end = unread_.find('\n')) {
    std::string line = unread_.substr(0, end);
    unread_.erase(0, end + 1);
    if (line.starts_with(kFatalMessage)) {
      fatal_message_ = line.substr(kFatalMessage.size());
    } else {
      lines.push_back(std::move(line));
    }
  }
  return lines;
}

void RunProcess::stop() const { ::kill(id_, SIGKILL); }

std::string RunProcess::wait() {
  ::close(std::exchange(pipe_, -1));
  int status = 0;
  CHECK(::waitpid(id_, &status, 0) == id_);
  if (WIFEXITED(status) && WEXITSTATUS(status) == 0) return {};
  if (!fatal_message_.empty()) return fatal_message_;
  if (!WIFSIGNALED(status)) return fmt::format("exit status {}", WEXITSTATUS(status));
  const char* const name = ::sigdescr_np(WTERMSIG(status));
  return fmt::format("signal {} ({})", WTERMSIG(status), name == nullptr ? "?" : name);
}

RunReport run_in_subprocess(const RunPlan& plan, std::FILE* trace_output) {
  RunProcess process([&](int pipe) { send_line(pipe, report_line(run_plan(plan, trace_output))); });
  std::string line;
  while (const auto lines = process.read()) {
    if (!lines->empty()) line = lines->back();
  }
  const std::string death = process.wait();
  if (death.empty()) return parse_report(line);
  RunReport report;
  report.seed = plan.seed;
  report.verdict = Verdict::kCrash;
  report.what = death;
  return report;
}

namespace {

struct CloseFile {
  void operator()(std::FILE* file) const { std::fclose(file); }
};

// Parses a trace line (world.h): "   12.345678   2 fault    power cut".
void take_injection(const std::string& line, RunReport& report) {
  std::istringstream in(line);
  double seconds = 0;
  std::string kind;
  InjectionRecord injection;
  if (!(in >> seconds >> injection.node >> kind) || kind != "fault") return;
  std::string what;
  std::getline(in >> std::ws, what);
  injection.what = intern_name(what);
  injection.at = monotonic_time(static_cast<std::int64_t>(seconds * 1e6));
  report.injected.push_back(injection);
}

// A crashed run leaves no report, so its injections are recovered from the trace of a second run.
void parse_injections(const RunPlan& plan, RunReport& report) {
  const std::unique_ptr<std::FILE, CloseFile> trace_output(std::tmpfile());
  CHECK(trace_output != nullptr);
  std::setvbuf(trace_output.get(), nullptr, _IOLBF, 0);
  (void)run_in_subprocess(plan, trace_output.get());
  CHECK(std::fseek(trace_output.get(), 0, SEEK_SET) == 0);
  std::string line;
  for (int byte = std::getc(trace_output.get()); byte != EOF;
       byte = std::getc(trace_output.get())) {
    if (byte != '\n') {
      line += static_cast<char>(byte);
      continue;
    }
    take_injection(line, report);
    line.clear();
  }
}

RunReport run_and_collect(const RunPlan& plan) {
  RunReport report = run_in_subprocess(plan, nullptr);
  if (report.verdict == Verdict::kCrash) parse_injections(plan, report);
  return report;
}

}  // namespace

int run_and_print(const RunPlan& plan, const SingleRunOptions& options) {
  fmt::print("{}\n", plan.describe());
  // Ensures that the trace so far survives a crash.
  if (options.trace) std::setvbuf(stdout, nullptr, _IOLBF, 0);
  RunReport report = run_in_subprocess(plan, options.trace && !options.shrink ? stdout : nullptr);
  print_report(report);
  if (!options.shrink) return static_cast<int>(report.verdict);
  if (report.verdict == Verdict::kClean) {
    fmt::print("the run is clean: nothing to shrink\n");
    return 0;
  }
  if (report.verdict == Verdict::kCrash) parse_injections(plan, report);
  const ShrinkResult shrunk =
      shrink(plan, report, [](const RunPlan& smaller) { return run_and_collect(smaller); });
  fmt::print("shrunk to:\n{}\n", shrunk.describe());
  if (options.trace) (void)run_in_subprocess(shrunk.plan, stdout);
  print_report(shrunk.report);
  return static_cast<int>(report.verdict);
}

}  // namespace lignum::jepsen
