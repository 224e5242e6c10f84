#pragma once

// The top-level object of logd, the server process. It owns every component of a node, including
// the reactors and the Raft groups that run on them.

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>

#include "net/wire/resource_budget.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "server/settings/options.h"

namespace lignum::server {

// Creates the components of the logd process in order, and destroys them in reverse.
//
//   start   logging, data directory and its lock, state store, pools, reactors, groups (recovery),
//           socket; then the ready line, the port file, READY=1
//   stop    shed traffic, drain HTTP and syslog, cancel the internal clients, drain the socket,
//           stop the groups (checkpoint, sync marker), close the socket, stop the reactors and
//           pools
//
// Owned by main(). Not thread-safe.
class App {
 public:
  // Time limit for stop().
  static constexpr std::chrono::milliseconds kStopMax{4500};

  explicit App(Settings settings);
  // Calls stop().
  ~App();
  App(const App&) = delete;
  App& operator=(const App&) = delete;

  // Starts the node and returns once it is serving. Fails with kLocked (data directory),
  // kUnavailable (address), kCorrupt, kIo, kNoSpace and others. The message names the object.
  // While the node waits for its peers, it polls `stopping`, and fails with kCancelled if that
  // returns true.
  Result<void> start(const CopyableFunction<bool()>& stopping = [] { return false; });
  // Fails the probes and gives up leadership, then blocks for shutdown.delay while the node serves.
  // Called between a successful start() and stop().
  void shed_traffic();
  // Shuts down gracefully. Returns true if the shutdown took at most kStopMax. Idempotent.
  bool stop();

  // Checks that the data directory is still the one that was opened. If it was removed, moved or
  // replaced, acknowledged records would be lost, so the process exits immediately with code 7.
  // Called about once a second.
  void watch_directory();
  // Charges the memory for retained data to its pool, and returns memory that malloc retains after
  // a burst to the OS. Called about once a second.
  void release_memory();

  // The port that the server listens on. Valid after start().
  [[nodiscard]] std::uint16_t port() const;
  // The port for HTTP; 0 without HTTP. Valid after start().
  [[nodiscard]] std::uint16_t http_port() const;
  // The bounded resource pools, such as memory and connections, that all clients share. Valid after
  // start().
  [[nodiscard]] const net::Budgets& budgets() const;
  // Applies the log level and the snapshot rate of a reloaded configuration. If reloading failed,
  // logs the error and keeps both.
  void reload(const Result<Settings>& settings);

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace lignum::server
