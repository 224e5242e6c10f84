#include "server/process/supervisor_interface.h"

#include <fmt/format.h>
#include <signal.h>  // NOLINT(modernize-deprecated-headers): sigtimedwait and signal sets
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <filesystem>
#include <fstream>
#include <ios>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "server/group/host/group_host.h"
#include "server/settings/options.h"
#include "storage/io/data_layout.h"
#include "storage/io/thread_name.h"
#include "storage/text/units.h"

namespace lignum::server {

namespace {

using Clock = std::chrono::steady_clock;

// timeout(1) signals a process and then its group, so signals this close together count as one.
constexpr std::chrono::milliseconds kSameRequest{200};

sigset_t awaited_signals() {
  sigset_t signals{};
  sigemptyset(&signals);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGHUP);
  return signals;
}

// Returns the next signal, or -1 if none arrives before the deadline.
int take_signal(const sigset_t& signals, std::optional<Clock::time_point> deadline) {
  // Without a deadline any timeout works, because the caller loops.
  const auto left = deadline ? std::max(Clock::duration::zero(), *deadline - Clock::now())
                             : std::chrono::hours(1);
  const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(left);
  const timespec timeout{
      .tv_sec = seconds.count(),
      .tv_nsec = std::chrono::duration_cast<std::chrono::nanoseconds>(left - seconds).count()};
  return sigtimedwait(&signals, nullptr, &timeout);
}

}  // namespace

Signals::Signals(std::chrono::milliseconds stop_max) : stop_max_(stop_max) {
  const sigset_t signals = awaited_signals();
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  thread_ = std::thread([this] {
    set_thread_name("signals");
    run_watch();
  });
}

Signals::~Signals() {
  {
    const MutexLock lock(mutex_);
    ended_ = true;
  }
  pthread_kill(thread_.native_handle(), SIGHUP);
  thread_.join();
}

void Signals::run_watch() {
  const sigset_t signals = awaited_signals();
  std::optional<Clock::time_point> deadline;
  Clock::time_point requested_at;
  while (true) {
    const int signal = take_signal(signals, deadline);
    const bool is_stop_signal = signal == SIGTERM || signal == SIGINT;
    const MutexLock lock(mutex_);
    if (ended_) return;
    const auto now = Clock::now();
    const bool again = is_stop_signal && now >= requested_at + kSameRequest;
    if (deadline && (again || now >= *deadline)) std::_Exit(0);
    if (is_stop_signal && !deadline) {
      requested_at = now;
      stop_ = true;
      deadline = now + stop_max_;
    } else if (signal == SIGHUP) {
      reload_ = true;
    }
    changed_.notify_all();
  }
}

Signals::Event Signals::wait(std::chrono::milliseconds timeout) {
  const auto deadline = Clock::now() + timeout;
  const MutexLock lock(mutex_);
  while (!stop_ && !reload_) {
    if (!changed_.wait_until(mutex_, deadline)) break;
  }
  if (stop_) return Event::kStop;
  return std::exchange(reload_, false) ? Event::kReload : Event::kNone;
}

void sd_notify(std::string_view state) {
  const char* path = std::getenv("NOTIFY_SOCKET");  // NOLINT(concurrency-mt-unsafe): main thread
  if (path == nullptr) return;
  const std::string_view name(path);
  sockaddr_un address{};
  if (name.empty() || name.size() >= sizeof(address.sun_path)) return;
  address.sun_family = AF_UNIX;
  std::memcpy(address.sun_path, name.data(), name.size());
  // A name in the abstract namespace is spelled with '@' and begins with a zero byte.
  if (name.front() == '@') address.sun_path[0] = '\0';
  const int socket = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (socket < 0) return;
  const auto length = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + name.size());
  // A stuck reader must not block the node; the notification is dropped instead.
  const auto sent = ::sendto(socket, state.data(), state.size(), MSG_NOSIGNAL | MSG_DONTWAIT,
                             reinterpret_cast<const sockaddr*>(&address), length);
  static_cast<void>(sent);
  ::close(socket);
}

int exit_code(const Error& error) {
  constexpr int kOther = 1;
  constexpr int kUsage = 2;
  constexpr int kUnservable = 5;
  constexpr int kLocalError = 7;
  constexpr std::array kLocal = {Errc::kLocked,          Errc::kCorrupt,  Errc::kIo,
                                 Errc::kUnsupported,     Errc::kNotFound, Errc::kAlreadyExists,
                                 Errc::kPermissionDenied};
  if (error.code() == Errc::kInvalidArgument) return kUsage;
  // A restart may succeed, so the service manager should retry.
  if (error.code() == Errc::kUnavailable || is_shortage(error)) return kUnservable;
  return std::ranges::find(kLocal, error.code()) != kLocal.end() ? kLocalError : kOther;
}

namespace {

// Returns true if `path` is a regular file or does not exist.
bool is_plain(const std::string& path) {
  std::error_code ignored;
  const auto status = std::filesystem::symlink_status(path, ignored);
  return !std::filesystem::exists(status) || std::filesystem::is_regular_file(status);
}

// Whether `path` leads to the file that `descriptor` writes to.
bool leads_to(const std::string& path, int descriptor) {
  struct stat wanted{};
  struct stat open{};
  return ::stat(path.c_str(), &wanted) == 0 && ::fstat(descriptor, &open) == 0 &&
         S_ISREG(open.st_mode) && wanted.st_dev == open.st_dev && wanted.st_ino == open.st_ino;
}

Result<void> write_text(const std::string& path, const std::string& text) {
  // Reopening the file would truncate it.
  for (const int descriptor : {STDOUT_FILENO, STDERR_FILENO}) {
    if (!leads_to(path, descriptor)) continue;
    if (::write(descriptor, text.data(), text.size()) == std::ssize(text)) return {};
    return fail(Errc::kIo, std::generic_category().message(errno));
  }
  errno = 0;
  std::ofstream file(path, std::ios::trunc);
  if (!file && errno == EMFILE) return fail(Errc::kTooManyFiles, "too many open files");
  file << text;
  if (file.flush()) return {};
  return fail(Errc::kIo, std::generic_category().message(errno));
}

}  // namespace

void PortFile::remove_stale() const {
  std::error_code ignored;
  if (!path_.empty() && is_plain(path_)) std::filesystem::remove(path_, ignored);
}

Result<void> PortFile::write(std::uint16_t port) {
  if (path_.empty()) return {};
  const bool plain = is_plain(path_);
  const std::string target = plain ? path_ + ".tmp" : path_;
  const std::string text = fmt::format("{}\n", port);
  Result<void> written = write_text(target, text);
  std::error_code error;
  if (written && plain) std::filesystem::rename(target, path_, error);
  if (error) written = fail(Errc::kIo, error.message());
  if (!written) {
    return fail(written.error().code(),
                fmt::format("cannot write the port file {}: {}", path_, written.error().message()));
  }
  if (plain) written_ = text;
  return {};
}

void PortFile::remove() {
  const std::string own = std::exchange(written_, {});
  if (own.empty() || !is_plain(path_)) return;
  std::ifstream file(path_);
  const std::string found{std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
  std::error_code ignored;
  if (found == own) std::filesystem::remove(path_, ignored);
}

namespace {

// Quotes `text` as a shell word.
std::string shell_word(const std::string& text) {
  constexpr std::string_view kPlain =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-+=:,@%";
  if (std::ranges::all_of(text, [&](char c) { return kPlain.contains(c); })) return text;
  std::string quoted = "'";
  for (const char c : text) quoted += c == '\'' ? std::string("'\\''") : std::string(1, c);
  return quoted + "'";
}

}  // namespace

std::string print_address(const HostPort& address, std::uint16_t port) {
  return address.host.contains(':') ? fmt::format("[{}]:{}", address.host, port)
                                    : fmt::format("{}:{}", address.host, port);
}

std::string ready_line(const Options& options, const BootReport& report, const ReadyInfo& info) {
  return fmt::format(
      "ready: listening on {}, HTTP {}, data directory {}{}, {} group{} ({} halted), {} of log, "
      "started in {} ms, open file limit {}",
      info.listening, info.http.empty() ? "is off (see --http)" : "on " + info.http, options.data,
      report.made ? " (new)" : "", report.groups, report.groups == 1 ? "" : "s", report.halted,
      human_bytes(report.log_bytes), info.start_time.count(), info.files_max);
}

std::string first_user_line(const Options& options, std::uint16_t port) {
  HostPort address = *parse_host_port(options.listen);
  // Replace wildcard addresses with loopback.
  if (address.host == "0.0.0.0") address.host = "127.0.0.1";
  if (address.host == "::") address.host = "::1";
  return fmt::format(
      "this cluster has no users yet, so this node refuses all clients. Create the first "
      "administrator with: logctl --token-file {} --endpoints {} users add NAME --admin",
      shell_word(options.data + "/" + storage::kTokenFileName), print_address(address, port));
}

}  // namespace lignum::server
