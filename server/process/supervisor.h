#pragma once

// What logd and the program that started it tell each other: signals, notifications for systemd,
// the port file, the line that says "ready", and the exit code.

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

// Receives the signals of the process on a thread of its own, and limits the time of a stop.
//
// The serving threads may be blocked by a disk that does not respond or a pipe that nobody reads.
// So the signal thread ends the process `stop_max` after the first SIGTERM or SIGINT. A further
// such signal, more than 200 ms after the first, ends it at once. Nothing is lost, because
// acknowledged records are on disk.
//
// Created by main before any other thread, so that all threads inherit the blocked signals.
class Signals {
 public:
  enum class Event : std::uint8_t {
    kNone,    // no signal arrived in time
    kReload,  // SIGHUP
    kStop,    // SIGTERM or SIGINT; every later wait() returns this at once
  };

  explicit Signals(std::chrono::milliseconds stop_max);
  // After this nothing limits the time of a stop.
  ~Signals();
  Signals(const Signals&) = delete;
  Signals& operator=(const Signals&) = delete;

  [[nodiscard]] Event wait(std::chrono::milliseconds timeout) EXCLUDES(mutex_);

 private:
  void run_watch() EXCLUDES(mutex_);

  const std::chrono::milliseconds stop_max_;
  Mutex mutex_;
  ConditionVariable changed_;
  bool reload_ GUARDED_BY(mutex_) = false;
  bool stop_ GUARDED_BY(mutex_) = false;
  bool ended_ GUARDED_BY(mutex_) = false;
  // Last: it uses the others.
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

// What a node tells its operator once it serves. Pure.

struct ReadyInfo {
  // host:port
  std::string listening;
  // host:port; empty without HTTP.
  std::string http;
  std::chrono::milliseconds start_time{0};
  std::size_t files_max = 0;
};

// Returns host:port. `port` is the one that was given if any free one was asked for.
[[nodiscard]] std::string print_address(const HostPort& address, std::uint16_t port);

// Returns the line that says that the node serves.
[[nodiscard]] std::string ready_line(const Options& options, const BootReport& report,
                                     const ReadyInfo& info);

// For a node that other machines can reach, and whose cluster has no users: says that it serves
// nobody, and which command makes the first administrator. `port` is the bound one.
[[nodiscard]] std::string first_user_line(const Options& options, std::uint16_t port);

}  // namespace lignum::server
