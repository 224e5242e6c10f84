#pragma once

// Runs child processes for tests: starts them, feeds their input, waits with deadlines and kills
// them.
//
// Waits for a process use poll() with a deadline instead of sleeping. A process is killed when its
// owner is destroyed, so a failing test leaves nothing running. Objects are not thread-safe unless
// noted.

#include <sys/types.h>

#include <chrono>
#include <filesystem>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/mutex.h"

namespace lignum::cluster {

#if defined(__has_feature)
// Whether memory measurements are meaningful. Sanitizers retain freed memory.
inline constexpr bool kMemoryMeasurable =
    !__has_feature(address_sanitizer) && !__has_feature(thread_sanitizer);
#else
inline constexpr bool kMemoryMeasurable = true;
#endif

// The default timeout. Generous, because sanitizers and loaded machines are slow.
inline constexpr std::chrono::milliseconds kPatience{60000};

// An owned file descriptor.
class Handle {
 public:
  Handle() = default;
  explicit Handle(int fd) : fd_(fd) {}
  Handle(Handle&& other) noexcept : fd_(std::exchange(other.fd_, -1)) {}
  Handle& operator=(Handle&& other) noexcept {
    std::swap(fd_, other.fd_);
    return *this;
  }
  ~Handle() { close(); }
  [[nodiscard]] int get() const { return fd_; }
  void close();

 private:
  int fd_ = -1;
};

struct ProcessOptions {
  // Program and arguments. A program name without a slash is looked up in program_directory(), not
  // in PATH.
  std::vector<std::string> command;
  // Variables to add to the inherited environment, as "NAME=value".
  std::vector<std::string> environment;
  // The working directory. Inherited if empty.
  std::filesystem::path directory;
  // The file to which stderr is appended. If the path is empty, stderr is inherited.
  std::filesystem::path errors;
};

// How a process ended.
struct Ending {
  int exit_code = -1;  // -1 if killed by a signal
  int signal = 0;      // 0 if the process exited
};

// A child process whose stdin and stdout are pipes to the test.
class Process {
 public:
  // Aborts the test if the program cannot be started.
  explicit Process(const ProcessOptions& options);
  Process(const Process&) = delete;
  Process& operator=(const Process&) = delete;
  Process(Process&&) = delete;
  Process& operator=(Process&&) = delete;
  // Kills the process if it is still running.
  ~Process();

  [[nodiscard]] pid_t pid() const { return pid_; }
  // Returns a descriptor for poll() that becomes readable once the process has ended.
  [[nodiscard]] int ended_fd() const { return ended_.get(); }
  void send_signal(int signal) const;
  // Waits for the process to end and returns how it ended, or nullopt after `timeout`.
  std::optional<Ending> wait(std::chrono::milliseconds timeout = kPatience);

  // Writes to stdin. Returns false once the process has stopped reading.
  bool write(std::string_view text);
  void close_input() { input_.close(); }
  // Reads stdout until the output contains `text`. Returns false at end of output or after
  // `timeout`.
  bool read_until(std::string_view text, std::chrono::milliseconds timeout = kPatience);
  // Writes all of `input`, reading stdout meanwhile, closes stdin, and reads stdout to its end into
  // output(). Returns early, without an error, after `timeout`.
  void exchange(std::string_view input, std::chrono::milliseconds timeout = kPatience);
  // Everything that was read from stdout so far.
  [[nodiscard]] const std::string& output() const { return output_; }
  // Returns and clears output().
  [[nodiscard]] std::string take_output() { return std::exchange(output_, {}); }

 private:
  // False at the end of the output.
  bool read_some();

  pid_t pid_ = -1;
  Handle ended_;
  Handle input_;
  Handle stdout_;
  std::string output_;
  std::optional<Ending> ending_;
};

// How a command ended (as in Ending), and what it printed on stdout and stderr.
struct RunResult {
  int exit_code = -1;
  int signal = 0;
  std::string out;
  std::string err;
};

// Runs a command to completion with `input` as its stdin. Ignores `options.errors` and captures
// stderr. Aborts the test if the command does not end in time (kPatience for its output, and again
// for its exit).
RunResult run(ProcessOptions options, std::string_view input = {});

// A new directory that is removed on destruction, unless the environment variable LIGNUM_KEEP is
// set.
class TemporaryDirectory {
 public:
  TemporaryDirectory();
  TemporaryDirectory(const TemporaryDirectory&) = delete;
  TemporaryDirectory& operator=(const TemporaryDirectory&) = delete;
  TemporaryDirectory(TemporaryDirectory&&) = delete;
  TemporaryDirectory& operator=(TemporaryDirectory&&) = delete;
  ~TemporaryDirectory();
  [[nodiscard]] const std::filesystem::path& path() const { return path_; }

 private:
  std::filesystem::path path_;
};

// The directory of the running executable, which also holds logd (the server) and logctl (the
// command-line client).
[[nodiscard]] std::filesystem::path program_directory();
// Read or replace a whole file. Errors are ignored; an unreadable file reads as empty.
[[nodiscard]] std::string read_file(const std::filesystem::path& path);
void write_file(const std::filesystem::path& path, std::string_view text);

// True if the long versions of the stress tests are enabled (LIGNUM_STRESS=full).
[[nodiscard]] bool full_stress();

}  // namespace lignum::cluster

namespace lignum::jepsen::live {

// An interruptible sleep shared by several threads. Thread-safe.
class StopSignal {
 public:
  // Sleeps for `time` and returns true. Returns false as soon as stop() is or has been called.
  [[nodiscard]] bool wait_for(std::chrono::milliseconds time) EXCLUDES(mutex_) {
    const auto deadline = std::chrono::steady_clock::now() + time;
    const MutexLock lock(mutex_);
    while (!stopped_) {
      if (!changed_.wait_until(mutex_, deadline)) return !stopped_;
    }
    return false;
  }
  void stop() EXCLUDES(mutex_) {
    const MutexLock lock(mutex_);
    stopped_ = true;
    changed_.notify_all();
  }

 private:
  Mutex mutex_;
  ConditionVariable changed_;
  bool stopped_ GUARDED_BY(mutex_) = false;
};

}  // namespace lignum::jepsen::live
