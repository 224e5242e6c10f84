#include "jepsen/live/sandbox.h"

#include <fcntl.h>
#include <linux/prctl.h>
#include <linux/stat.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>  // setenv
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <optional>

#include <fmt/format.h>
#include "jepsen/live/process.h"
#include "raft/base/check.h"
#include "raft/base/function.h"

namespace lignum::jepsen::live {

namespace {

constexpr int kRunCrashed = 5;
constexpr int kInterrupted = 130;
constexpr int kOwnNamespaces = CLONE_NEWPID | CLONE_NEWNS | CLONE_NEWNET;
// Mounts here are visible only in the sandbox's mount namespace.
constexpr const char* kMountPoint = "/run";

// Neither mounts of one's own nor `ip netns` work where "/" is not a mount point.
bool in_chroot() {
  struct statx root{};
  CHECK(::statx(AT_FDCWD, "/", 0, 0, &root) == 0);
  return (root.stx_attributes_mask & STATX_ATTR_MOUNT_ROOT) != 0 &&
         (root.stx_attributes & STATX_ATTR_MOUNT_ROOT) == 0;
}

// `ip netns` mounts sysfs, which a user namespace may not do if a container masks parts of /sys.
bool has_usable_user_namespaces() {
  const pid_t child = ::fork();
  CHECK(child >= 0);
  if (child == 0) {
    const bool usable = ::unshare(CLONE_NEWUSER | CLONE_NEWNS | CLONE_NEWNET) == 0 &&
                        ::mount("sysfs", kMountPoint, "sysfs", MS_RDONLY, nullptr) == 0;
    ::_exit(usable ? 0 : 1);
  }
  int status = 0;
  return ::waitpid(child, &status, 0) == child && status == 0;
}

// Unshares this process's namespaces. It then only waits; its children are in the new PID
// namespace.
Sandbox::Kind leave_namespaces() {
  if (in_chroot()) return Sandbox::Kind::kPlain;
  const uid_t user = ::geteuid();
  const gid_t group = ::getegid();
  if (::unshare(kOwnNamespaces) == 0) return Sandbox::Kind::kRoot;
  if (!has_usable_user_namespaces() || ::unshare(kOwnNamespaces | CLONE_NEWUSER) != 0) {
    return Sandbox::Kind::kPlain;
  }
  cluster::write_file("/proc/self/setgroups", "deny");
  cluster::write_file("/proc/self/uid_map", fmt::format("0 {} 1", user));
  cluster::write_file("/proc/self/gid_map", fmt::format("0 {} 1", group));
  return Sandbox::Kind::kUser;
}

// Ends the process group of the run. In a PID namespace everything else ends with its init.
void end_all(int /*signal*/) {
  ::kill(0, SIGKILL);
  ::_exit(kRunCrashed);
}

void mount_directory() {
  CHECK(::mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0);
  CHECK(::mount("lignum", kMountPoint, "tmpfs", 0, nullptr) == 0);
}

// In the child. Never returns.
[[noreturn]] void live(const Sandbox& sandbox, const CopyableFunction<int(const Sandbox&)>& run) {
  // Ctrl-C reaches the terminal's whole process group, and logd must not receive it.
  ::setsid();
  ::signal(SIGTERM, end_all);
  ::prctl(PR_SET_PDEATHSIG, SIGTERM);
  sigset_t none{};
  ::sigprocmask(SIG_SETMASK, &none, nullptr);
  if (sandbox.kind != Sandbox::Kind::kPlain) mount_directory();
  // Temporary files of the run, also of programs that it starts.
  ::setenv("TMPDIR", sandbox.directory.c_str(), 1);
  const int code = run(sandbox);
  std::fflush(stdout);
  ::_exit(code);
}

int wait_for(pid_t child, const sigset_t& signals) {
  while (true) {
    const int signal = ::sigwaitinfo(&signals, nullptr);
    if (signal > 0 && signal != SIGCHLD) {
      ::kill(child, SIGTERM);
      ::waitpid(child, nullptr, 0);
      return kInterrupted;
    }
    int status = 0;
    if (::waitpid(child, &status, WNOHANG) != child) continue;
    if (WIFEXITED(status)) return WEXITSTATUS(status);
    fmt::print(stderr, "jepsen live: the run itself crashed with signal {}\n", WTERMSIG(status));
    return kRunCrashed;
  }
}

}  // namespace

bool Sandbox::disks() const {
  return kind == Kind::kRoot && ::access("/dev/loop-control", W_OK) == 0;
}

int run_in_sandbox(const CopyableFunction<int(const Sandbox&)>& run) {
  sigset_t signals{};
  ::sigemptyset(&signals);
  for (const int signal : {SIGCHLD, SIGINT, SIGTERM, SIGHUP}) ::sigaddset(&signals, signal);
  ::sigprocmask(SIG_BLOCK, &signals, nullptr);
  const Sandbox::Kind kind = leave_namespaces();
  std::optional<cluster::TemporaryDirectory> directory;
  if (kind == Sandbox::Kind::kPlain) directory.emplace();
  std::fflush(stdout);
  const pid_t child = ::fork();
  CHECK(child >= 0);
  if (child == 0)
    live({.kind = kind,
          .directory = directory ? directory->path() : kMountPoint,
          .disk_directory = std::filesystem::temp_directory_path()},
         run);
  const int code = wait_for(child, signals);
  ::kill(-child, SIGKILL);
  return code;
}

}  // namespace lignum::jepsen::live
