#include "jepsen/live/logd_process.h"

#include <signal.h>
#include <sys/inotify.h>
#include <sys/poll.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "jepsen/live/process.h"
#include "raft/base/check.h"

namespace lignum::cluster {

namespace {

// Returns the port in the file, or nullopt while the file is incomplete.
std::optional<std::uint16_t> read_port(const std::filesystem::path& file) {
  const std::string text = read_file(file);
  std::uint16_t port = 0;
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), port);
  const bool whole = parsed.ec == std::errc() && text.ends_with('\n');
  return whole && port != 0 ? std::optional(port) : std::nullopt;
}

// Waits until the directory changes or the process exits. Returns false if it exited.
bool wait_for_change(int directory_events, int ended_fd, std::chrono::milliseconds timeout) {
  std::array<pollfd, 2> events = {pollfd{.fd = directory_events, .events = POLLIN, .revents = 0},
                                  pollfd{.fd = ended_fd, .events = POLLIN, .revents = 0}};
  if (::poll(events.data(), events.size(), static_cast<int>(timeout.count())) <= 0) {
    return false;
  }
  return events[1].revents == 0;
}

}  // namespace

Node::Node(Options options)
    : options_(std::move(options)),
      data_(options_.data.empty() ? scratch_.path() / "data" : options_.data),
      port_(options_.port) {}

void Node::launch(const std::filesystem::path& directory) {
  std::vector<std::string> command = options_.under;
  command.insert(command.end(), {program_directory() / "logd", "--listen", endpoint(), "--data",
                                 data_.string(), "--port-file", (directory / "number").string()});
  command.insert(command.end(), options_.flags.begin(), options_.flags.end());
  // The default grows with the machine, and tests must meet the same limits everywhere. A flag
  // overrides this.
  process_ = std::make_unique<Process>(ProcessOptions{
      .command = command, .environment = {"LOGD_LIMITS_MEMORY=512MiB"}, .errors = log()});
}

bool Node::start() {
  // The port file is the only thing that appears in the directory that is watched.
  const TemporaryDirectory watched;
  const Handle events(::inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
  CHECK(::inotify_add_watch(events.get(), watched.path().c_str(), IN_CLOSE_WRITE | IN_MOVED_TO) >=
        0);
  const auto begun = std::chrono::steady_clock::now();
  launch(watched.path());
  while (true) {
    if (const auto port = read_port(watched.path() / "number")) {
      start_time_ = std::chrono::duration_cast<std::chrono::milliseconds>(
          std::chrono::steady_clock::now() - begun);
      port_ = *port;
      return true;
    }
    if (!wait_for_change(events.get(), process_->ended_fd(), kPatience)) {
      return false;
    }
    std::array<char, 4096> ignored{};
    while (::read(events.get(), ignored.data(), ignored.size()) > 0) {
    }
  }
}

void Node::start_and_kill_after(std::chrono::milliseconds delay) {
  const TemporaryDirectory unwatched;
  launch(unwatched.path());
  static_cast<void>(process_->wait(delay));
  kill();
}

void Node::kill() {
  process_->send_signal(SIGKILL);
  CHECK(process_->wait().has_value());
}

std::optional<Ending> Node::terminate(std::chrono::milliseconds timeout) {
  process_->send_signal(SIGTERM);
  return process_->wait(timeout);
}

std::string Node::errors() const {
  std::string text = read_file(log());
  if (const auto ending = process_->wait(std::chrono::milliseconds(0))) {
    text += "(logd ended with " +
            (ending->signal != 0 ? "signal " + std::to_string(ending->signal)
                                 : "exit status " + std::to_string(ending->exit_code)) +
            ")\n";
  }
  return text;
}

std::optional<std::uint64_t> Node::resident_bytes() const {
  constexpr std::uint64_t kPage = 4096;
  std::istringstream pages(read_file("/proc/" + std::to_string(process_->pid()) + "/statm"));
  std::uint64_t total = 0;
  std::uint64_t resident = 0;
  return pages >> total >> resident ? std::optional(resident * kPage) : std::nullopt;
}

RunResult Node::logctl(std::vector<std::string> arguments, std::string_view input) const {
  arguments.insert(arguments.begin(), options_.logctl_flags.begin(), options_.logctl_flags.end());
  arguments.insert(arguments.begin(), {"logctl", "--endpoints", endpoint()});
  // The user's own logctl context must not redirect the test.
  std::vector<std::string> environment = {"HOME=" + scratch_.path().string(),
                                          "XDG_CONFIG_HOME=" + scratch_.path().string(),
                                          "LANG=C.UTF-8"};
  if (std::ranges::find(options_.flags, "--insecure") != options_.flags.end()) {
    environment.emplace_back("LOGCTL_INSECURE=true");
  }
  return run({.command = std::move(arguments), .environment = std::move(environment)}, input);
}

}  // namespace lignum::cluster
