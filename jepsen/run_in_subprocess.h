#pragma once

// Runs one simulation of a cluster in a child process, for `jepsen sim --seed`, so that a crash can
// be reported like any other failure. A failing run can then be shrunk: reduced to the few faults
// that the failure needs. seed_runner.h uses RunProcess for its workers.

#include <sys/types.h>

#include <cstdio>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "jepsen/sim/run.h"
#include "jepsen/sim/run_plan.h"
#include "raft/base/function_ref.h"

namespace lignum::jepsen {

// A forked child process that sends lines to this one through a pipe.
//
// Used by one thread. The owner must call wait() before it destroys this object. The message of a
// failed CHECK also comes through the pipe, not on stderr. The child ends when its parent does.
class RunProcess {
 public:
  // Starts the child, which runs `work` and then exits normally.
  explicit RunProcess(FunctionRef<void(int pipe)> work);

  // Descriptor to poll: readable if read() would not block.
  [[nodiscard]] int pipe() const { return pipe_; }
  // Waits for output and returns the complete lines without their line feeds. Returns nothing after
  // the last line.
  [[nodiscard]] std::optional<std::vector<std::string>> read();
  // Kills the child with SIGKILL. The owner must still call wait().
  void stop() const;
  // Waits until the child has ended. Returns why it failed: the message of a CHECK, or the signal
  // or exit code. Empty if it ended normally.
  [[nodiscard]] std::string wait();
  // True after the message of a failed CHECK has arrived.
  [[nodiscard]] bool has_fatal_message() const { return !fatal_message_.empty(); }

 private:
  pid_t id_ = 0;
  int pipe_ = -1;
  std::string unread_;
  std::string fatal_message_;
};

// Sends a line from the child to the parent. Exits the child if the parent has closed the pipe.
void send_line(int pipe, std::string_view line);

// Runs run_plan() in a separate process. If that process dies, the report has only seed, verdict
// and reason.
[[nodiscard]] RunReport run_in_subprocess(const RunPlan& plan, std::FILE* trace_output);

// Options of run_and_print().

struct SingleRunOptions {
  // Print every event to stdout as it happens. With `shrink`, only those of the smallest failing
  // plan.
  bool trace = false;
  // If the run fails, find the smallest part of its plan that still fails (shrink.h).
  bool shrink = false;
};

// Prints plan and report, and returns the exit code of the verdict. The run has its own process, so
// a crash is also a verdict.
[[nodiscard]] int run_and_print(const RunPlan& plan, const SingleRunOptions& options);

}  // namespace lignum::jepsen
