#pragma once

// Starts, kills and restarts one logd (server) process for `jepsen live` and other tests with real
// processes. By default the node listens on a free loopback port and has a temporary data
// directory.

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/live/process.h"

namespace lignum::cluster {

class Node {
 public:
  struct Options {
    // An existing data directory. If empty, a temporary one is used.
    std::filesystem::path data;
    // Further flags of logd.
    std::vector<std::string> flags;
    // A wrapper command for logd, such as strace and its flags.
    std::vector<std::string> under;
    std::string host = "127.0.0.1";
    // 0: any free one.
    std::uint16_t port = 0;
    // Global flags for logctl(), such as credentials.
    std::vector<std::string> logctl_flags;
  };
  explicit Node(Options options);
  Node() : Node(Options{}) {}

  // Takes effect at the next start.
  void set_flags(std::vector<std::string> flags) { options_.flags = std::move(flags); }
  // Starts logd and waits until it serves. A restart reuses the previous port. Returns false if
  // logd exited instead; errors() says why.
  [[nodiscard]] bool start();
  // Starts logd and kills it after `delay`, however far startup has progressed.
  void start_and_kill_after(std::chrono::milliseconds delay);
  // How long the last start took until clients were served.
  [[nodiscard]] std::chrono::milliseconds start_time() const { return start_time_; }
  // kill -9.
  void kill();
  // Sends SIGTERM and waits for the exit. Returns nullopt after `timeout`.
  std::optional<Ending> terminate(std::chrono::milliseconds timeout = kPatience);

  [[nodiscard]] std::string endpoint() const { return options_.host + ":" + std::to_string(port_); }
  [[nodiscard]] std::uint16_t port() const { return port_; }
  [[nodiscard]] const std::filesystem::path& data() const { return data_; }
  [[nodiscard]] Process& process() { return *process_; }
  // The file with what logd wrote to stderr, over all starts.
  [[nodiscard]] std::filesystem::path log() const { return scratch_.path() / "stderr"; }
  // The contents of log(), and the exit status if logd has exited.
  [[nodiscard]] std::string errors() const;
  // Resident memory in bytes, none without /proc.
  [[nodiscard]] std::optional<std::uint64_t> resident_bytes() const;

  // Runs logctl against this node.
  [[nodiscard]] RunResult logctl(std::vector<std::string> arguments,
                                 std::string_view input = {}) const;

 private:
  // Starts the process; `directory` is where its port file will appear.
  void launch(const std::filesystem::path& directory);

  TemporaryDirectory scratch_;
  Options options_;
  std::filesystem::path data_;
  std::unique_ptr<Process> process_;
  std::uint16_t port_ = 0;
  std::chrono::milliseconds start_time_{0};
};

}  // namespace lignum::cluster
