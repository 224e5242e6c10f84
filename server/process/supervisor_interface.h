#pragma once

// The interface between logd and its supervisor: signals, systemd notifications, the port file, the
// ready line and the exit code.
//
// logd is the server process. Its supervisor is whatever started it: systemd, a container runtime
// or a script.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <thread>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "server/group/host/group_host.h"
#include "server/settings/options.h"

namespace lignum::server {

// Receives the process's signals on a dedicated thread, and enforces the shutdown timeout.
//
// The serving threads may be blocked by an unresponsive disk or a full pipe, so the signal thread
// terminates the process `stop_max` after the first SIGTERM or SIGINT. Another such signal, more
// than 200 ms after the first, terminates it immediately. Nothing is lost, because acknowledged
// records are on disk.
//
// Created by main() before any other thread, so that all threads inherit the signal mask.
class Signals {
 public:
  enum class Event : std::uint8_t {
    kNone,    // no signal arrived in time
    kReload,  // SIGHUP
    kStop,    // SIGTERM or SIGINT; every later wait() returns this at once
  };

  explicit Signals(std::chrono::milliseconds stop_max);
  // Disarms the shutdown timeout.
  ~Signals();
  Signals(const Signals&) = delete;
  Signals& operator=(const Signals&) = delete;

  // Blocks until a signal arrives or `timeout` has passed.
  [[nodiscard]] Event wait(std::chrono::milliseconds timeout) EXCLUDES(mutex_);

 private:
  void run_watch() EXCLUDES(mutex_);

  const std::chrono::milliseconds stop_max_;
  Mutex mutex_;
  ConditionVariable changed_;
  bool reload_ GUARDED_BY(mutex_) = false;
  bool stop_ GUARDED_BY(mutex_) = false;
  bool ended_ GUARDED_BY(mutex_) = false;
  // Declared last because it uses the other members.
  std::thread thread_;
};

// Reports the state of the process to systemd (sd_notify(3)): sends one datagram to the socket in
// NOTIFY_SOCKET. Does nothing without that variable. Errors are ignored, because the node can serve
// without a service manager.

// `state` has one or more VARIABLE=value lines, such as "READY=1\nSTATUS=serving on ...".
void sd_notify(std::string_view state);

// Returns the exit code of logd for an error of App::start().
[[nodiscard]] int exit_code(const Error& error);

// The file with the port of a serving logd, for scripts (--port-file).
//
// Owned by App. The file exists only while the node serves, and it appears atomically, with its
// full content. If the path is not a regular file, for example a pipe, it is kept and written to. A
// file that is also standard output or error (/dev/stdout) is appended to.
class PortFile {
 public:
  // An empty path means that no file is wanted.
  explicit PortFile(std::string path) : path_(std::move(path)) {}

  // Removes the file of a process that was killed. Must be called only after the data directory is
  // locked, because otherwise the file may belong to the process that serves it.
  void remove_stale() const;
  // Writes the file. Fails with kTooManyFiles or kIo.
  [[nodiscard]] Result<void> write(std::uint16_t port);
  // Removes the file that write() created, unless another logd has replaced it since.
  void remove();

 private:
  std::string path_;
  // Content of the file that write() created. Empty if it created none.
  std::string written_;
};

// The values that ready_line() reports.

struct ReadyInfo {
  // host:port
  std::string listening;
  // host:port; empty without HTTP.
  std::string http;
  // How long the node took to start.
  std::chrono::milliseconds start_time{0};
  // The limit on open files.
  std::size_t files_max = 0;
};

// Returns host:port. `port` is the bound port, which differs from `address` if that has port 0.
[[nodiscard]] std::string print_address(const HostPort& address, std::uint16_t port);

// Returns the log line that announces that the node is serving.
[[nodiscard]] std::string ready_line(const Options& options, const BootReport& report,
                                     const ReadyInfo& info);

// Returns the warning for a remotely reachable node whose cluster has no users: it refuses clients
// until the given command creates the first administrator. `port` is the bound port.
[[nodiscard]] std::string first_user_line(const Options& options, std::uint16_t port);

}  // namespace lignum::server
