#include "jepsen/live/disk_and_network.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/loop.h>
#include <stdlib.h>  // mkstemp
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/types.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/live/process.h"
#include "raft/base/mutex.h"

namespace lignum::jepsen::live {

void give_up(const std::string& why) {
  std::fflush(stdout);
  fmt::print(stderr, "jepsen live: {}\n", why);
  ::_exit(1);
}

void run_tool(const std::string& command) {
  // These tools are often not on a normal user's PATH.
  std::vector<std::string> words = {"/usr/bin/env", "PATH=/usr/sbin:/sbin:/usr/bin:/bin"};
  std::istringstream text(command);
  for (std::string word; text >> word;) words.push_back(word);
  const cluster::RunResult result = cluster::run({.command = std::move(words)});
  if (result.exit_code != 0) give_up(fmt::format("'{}' failed: {}", command, result.err));
}

namespace {

// Sparse: only what is written takes space.
constexpr off_t kBytes = off_t{16} << 30;
constexpr const char* kFiller = "filler";

[[noreturn]] void fail_at(const std::string& what) {
  // NOLINTNEXTLINE(concurrency-mt-unsafe): the program ends
  give_up(fmt::format("{}: {}", what, std::strerror(errno)));
}

cluster::Handle make_file(const std::filesystem::path& directory) {
  std::string name = directory / "lignum-disk-XXXXXX";
  cluster::Handle file(::mkostemp(name.data(), O_CLOEXEC));
  if (file.get() < 0 || ::unlink(name.c_str()) != 0 || ::ftruncate(file.get(), kBytes) != 0) {
    fail_at("cannot create a file for a disk in " + directory.string());
  }
  return file;
}

}  // namespace

Disk::Disk(const std::filesystem::path& directory, std::filesystem::path mount_point)
    : mount_point_(std::move(mount_point)) {
  const cluster::Handle file = make_file(directory);
  const cluster::Handle control(::open("/dev/loop-control", O_RDWR | O_CLOEXEC));
  loop_config config{};
  config.fd = static_cast<std::uint32_t>(file.get());
  // The kernel frees the device once it is neither open nor mounted.
  config.info.lo_flags = LO_FLAGS_AUTOCLEAR;
  do {
    const int number = ::ioctl(control.get(), LOOP_CTL_GET_FREE);
    if (number < 0) fail_at("there is no free loop device");
    device_name_ = fmt::format("/dev/loop{}", number);
    device_ = cluster::Handle(::open(device_name_.c_str(), O_RDWR | O_CLOEXEC));
    // Another program may have taken it meanwhile.
  } while (::ioctl(device_.get(), LOOP_CONFIGURE, &config) != 0 && errno == EBUSY);
  run_tool(fmt::format("mkfs.ext4 -q -m 0 -E nodiscard {}", device_name_.string()));
  std::filesystem::create_directory(mount_point_);
  const MutexLock lock(mutex_);
  mount();
}

void Disk::mount() {
  // With discard, deleted files give their space back to the machine.
  if (::mount(device_name_.c_str(), mount_point_.c_str(), "ext4", 0, "discard") != 0) {
    fail_at("cannot mount " + device_name_.string());
  }
}

void Disk::lose_power() {
  // EXT4_IOC_SHUTDOWN, which the headers of the system lack.
  constexpr unsigned long kShutdown = _IOR('X', 125, std::uint32_t);
  std::uint32_t without_flush = 2;
  const MutexLock lock(mutex_);
  {
    const cluster::Handle root(::open(mount_point_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (::ioctl(root.get(), kShutdown, &without_flush) != 0) fail_at("cannot cut the power");
  }
  // If another process still references the dead file system, the kernel reuses it instead of
  // reading the disk, and every sync fails.
  constexpr int kTries = 600;
  StopSignal never;
  for (int tries = 0; tries < kTries; ++tries) {
    if (::umount2(mount_point_.c_str(), 0) == 0) {
      mount();
      const cluster::Handle root(::open(mount_point_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
      if (::fsync(root.get()) == 0) return;
    } else if (errno != EBUSY) {
      // EBUSY is transient: a child of another thread shares our descriptors until its exec.
      fail_at("cannot unmount " + mount_point_.string());
    }
    static_cast<void>(never.wait_for(std::chrono::milliseconds(100)));
  }
  fail_at("the disk stays without power: " + mount_point_.string());
}

void Disk::fill() {
  const MutexLock lock(mutex_);
  const cluster::Handle file(
      ::open((mount_point_ / kFiller).c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  // Fill the last blocks with small allocations.
  for (off_t chunk = off_t{1} << 30; chunk >= 4096; chunk /= 2) {
    while (::fallocate(file.get(), 0, ::lseek(file.get(), 0, SEEK_END), chunk) == 0) {
    }
  }
}

void Disk::make_space() {
  const MutexLock lock(mutex_);
  std::filesystem::remove(mount_point_ / kFiller);
  // The space is free only when the journal was written, and the blocks were discarded. On a busy
  // machine this takes seconds.
  constexpr int kPolls = 600;
  StopSignal never;
  const cluster::Handle root(::open(mount_point_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  for (int attempt = 0; attempt < kPolls; ++attempt) {
    static_cast<void>(::syncfs(root.get()));
    if (std::filesystem::space(mount_point_).available > kBytes / 2) return;
    static_cast<void>(never.wait_for(std::chrono::milliseconds(100)));
  }
}

namespace {

constexpr const char* kNobody = "02:00:00:00:00:01";

std::string space(std::uint32_t node) { return fmt::format("node{}", node); }

}  // namespace

std::string Network::address(std::uint32_t node) { return fmt::format("10.77.0.{}", node); }

std::vector<std::string> Network::inside(std::uint32_t node) {
  return {"/usr/bin/env", "nsenter", "--net=/run/netns/" + space(node)};
}

Network::Network(std::uint32_t nodes) {
  run_tool("ip link set lo up");
  run_tool("ip link add nodes type bridge");
  run_tool(fmt::format("ip addr add {}/24 dev nodes", kBridgeAddress));
  run_tool("ip link set nodes up");
  for (std::uint32_t node = 1; node <= nodes; ++node) {
    const std::string name = space(node);
    run_tool(fmt::format("ip netns add {}", name));
    run_tool(fmt::format("ip link add {0} type veth peer name eth0 netns {0}", name));
    run_tool(fmt::format("ip link set {} master nodes up", name));
    run_tool(fmt::format("ip -n {} addr add {}/24 dev eth0", name, address(node)));
    run_tool(fmt::format("ip -n {} link set lo up", name));
    run_tool(fmt::format("ip -n {} link set eth0 up", name));
  }
}

void Network::cut(std::uint32_t from, std::uint32_t to) {
  // A blackhole route would return an error to the sender; a wrong MAC address does not.
  run_tool(fmt::format("ip -n {} neigh replace {} lladdr {} nud permanent dev eth0", space(from),
                       address(to), kNobody));
}

void Network::join(std::uint32_t from, std::uint32_t to) {
  run_tool(fmt::format("ip -n {} neigh del {} dev eth0", space(from), address(to)));
}

void Network::close_port(std::uint32_t from, std::uint32_t to) {
  // The rule drops the replies, so that the connecting node gets no error.
  run_tool(fmt::format("ip -n {} rule add priority 1 to {} ipproto tcp sport {} blackhole",
                       space(to), address(from), kNodePort));
}

void Network::open_port(std::uint32_t to) {
  run_tool(fmt::format("ip -n {} rule del priority 1", space(to)));
}

void Network::slow_down(std::uint32_t node, std::uint32_t bytes) {
  run_tool(
      fmt::format("tc -n {} qdisc replace dev eth0 root tbf rate {}bps burst 3000 latency 500ms",
                  space(node), bytes));
}

void Network::speed_up(std::uint32_t node) {
  run_tool(fmt::format("tc -n {} qdisc del dev eth0 root", space(node)));
}

}  // namespace lignum::jepsen::live
