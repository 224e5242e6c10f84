#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>

#include "net/wire/budget.h"
#include "raft/base/error.h"
#include "server/settings/options.h"

namespace lignum::server {

// The whole logd process: creates all its parts in order, and destroys them in the reverse order.
//
//   start   logging, data directory and its lock, state store, pools, lanes, groups (recovery),
//           socket; then the ready line, the port file, READY=1
//   stop    socket drains, groups stop (checkpoint, marker), socket closes, lanes end, pools end
//
// Owned by main; used by one thread.
class App {
 public:
  // Time limit of a stop.
  static constexpr std::chrono::milliseconds kStopMax{4500};

  explicit App(Settings settings);
  // Calls stop().
  ~App();
  App(const App&) = delete;
  App& operator=(const App&) = delete;

  // Starts the process; it serves when this returns. Fails with kLocked (data directory),
  // kUnavailable (address), kCorrupt, kIo, kNoSpace and others. The message names the object.
  Result<void> start();
  // Stops everything in order. Returns true if that took at most kStopMax. May be called again.
  bool stop();

  // Checks that the data directory is still the one that was opened. If somebody removed, moved or
  // replaced it, acknowledged records would be lost, so the process exits at once with code 7.
  // Called about once a second.
  void watch_directory();
  // Returns memory that malloc keeps after a burst to the system. Called about once a second.
  void release_memory();

  // The port that the server listens on. Valid after start().
  [[nodiscard]] std::uint16_t port() const;
  // The port for HTTP; 0 without HTTP. Valid after start().
  [[nodiscard]] std::uint16_t http_port() const;
  // The pools that callers share. Valid after start().
  [[nodiscard]] const net::Budgets& budgets() const;
  // Applies the log level of a configuration that was read again. If it could not be read, logs
  // that and keeps the level.
  void reload(const Result<Settings>& settings);

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace lignum::server
