#include "server/process/resource_limits.h"

#include <fmt/format.h>
#include <malloc.h>
#include <pwd.h>
#include <sys/resource.h>
#include <sys/types.h>
#include <unistd.h>
#include <ctime>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <limits>
#include <map>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "net/wire/login_slots.h"
#include "net/wire/resource_budget.h"
#include "raft/base/time.h"
#include "server/base/env.h"
#include "server/process/logging.h"
#include "server/settings/options.h"
#include "server/state/shard/consumer_table.h"
#include "storage/io/data_layout.h"
#include "storage/text/units.h"

namespace lignum::server {

std::uint64_t resident_bytes() {
  std::ifstream statm("/proc/self/statm");
  std::uint64_t total = 0;
  std::uint64_t resident = 0;
  if (!(statm >> total >> resident)) return 0;
  return resident * static_cast<std::uint64_t>(::sysconf(_SC_PAGESIZE));
}

std::pair<std::uint64_t, std::uint64_t> disk_use(const std::string& path) {
  std::error_code failed;
  const std::filesystem::space_info space = std::filesystem::space(path, failed);
  if (failed) return {};
  const std::uint64_t used = space.capacity - space.free;
  return {used, used + space.available};
}

Duration process_cpu_time() {
  rusage usage{};
  if (::getrusage(RUSAGE_SELF, &usage) != 0) return Duration::zero();
  return (usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * kSecond +
         Duration(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
}

Duration thread_cpu_time() {
  timespec time{};
  // NOLINTNEXTLINE(misc-include-cleaner): POSIX declares both in <time.h>
  if (::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time) != 0) return Duration::zero();
  return time.tv_sec * kSecond + Duration(time.tv_nsec / 1000);
}

std::string user_name() {
  const uid_t user = ::geteuid();
  // Called only after a failed start, by one thread.
  const passwd* const entry = ::getpwuid(user);  // NOLINT(concurrency-mt-unsafe)
  return entry == nullptr ? std::to_string(user) : entry->pw_name;
}

std::string absolute_path(const std::string& path) {
  std::error_code error;
  std::filesystem::path absolute = std::filesystem::absolute(path, error).lexically_normal();
  if (error) return path;
  // Strip a trailing slash, as in "data/".
  if (!absolute.has_filename()) absolute = absolute.parent_path();
  return absolute;
}

FileLimit raise_file_limit() {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return {};
  const std::uint64_t before = limit.rlim_cur;
  if (limit.rlim_cur < limit.rlim_max) {
    limit.rlim_cur = limit.rlim_max;
    // On failure, the previous limit remains.
    if (::setrlimit(RLIMIT_NOFILE, &limit) != 0) return {.before = before, .now = before};
  }
  return {.before = before, .now = limit.rlim_cur};
}

std::size_t connections_within(std::uint64_t files, std::size_t wanted) {
  if (files == 0) return wanted;
  const std::uint64_t retained = std::min<std::uint64_t>(kReservedFiles, files / 2);
  return std::min<std::uint64_t>(wanted, files - retained);
}

namespace {

namespace fs = std::filesystem;

// Per group. A reader that lags by more than a segment is served well enough by the page cache.
constexpr std::uint64_t kCacheMin = std::uint64_t{64} << 10;
constexpr std::uint64_t kCacheMax = std::uint64_t{64} << 20;
// With these, a batch of the largest size always fits.
constexpr std::uint64_t kCallersMin = std::uint64_t{30} << 20;
constexpr std::uint64_t kInternalMin = std::uint64_t{18} << 20;
// One decompressed batch.
constexpr std::uint64_t kScratchMin = std::uint64_t{16} << 20;
constexpr std::uint64_t kArenasMin = 4;
// Every read and batch allocates and frees megabytes. Getting them from the kernel each time
// reduced the throughput of reads from the page cache by 40%. A small container cannot retain as
// much.
constexpr std::uint64_t kMallocRetainedMin = std::uint64_t{256} << 10;
constexpr std::uint64_t kMallocRetainedMax = std::uint64_t{8} << 20;
constexpr std::uint64_t kNoLimit = std::numeric_limits<std::uint64_t>::max();

// Reads a file that holds one number. A missing file or "max" means no limit.
std::uint64_t read_limit(const fs::path& file) {
  std::ifstream in(file);
  std::uint64_t bytes = 0;
  return in >> bytes ? bytes : kNoLimit;
}

// The path of this process in the hierarchy that has `controller`, by cgroup version.
std::map<int, std::string> own_cgroups(const fs::path& root, std::string_view controller) {
  std::map<int, std::string> groups;
  std::ifstream in(root / "proc/self/cgroup");
  for (std::string line; std::getline(in, line);) {
    // number:controllers:path
    const auto first = line.find(':');
    const auto second = line.find(':', first + 1);
    if (second == std::string::npos) continue;
    const std::string controllers = "," + line.substr(first + 1, second - first - 1) + ",";
    if (controllers == ",,") groups[2] = line.substr(second + 1);
    if (controllers.contains(fmt::format(",{},", controller))) groups[1] = line.substr(second + 1);
  }
  return groups;
}

// Returns the directories that may limit this process: its cgroups and their ancestors.
std::vector<fs::path> cgroup_directories(const fs::path& root, std::string_view controller) {
  const std::map<int, std::string> groups = own_cgroups(root, controller);
  std::vector<fs::path> directories;
  std::ifstream in(root / "proc/self/mountinfo");
  for (std::string line; std::getline(in, line);) {
    // id parent device root mount-point options ... - type source options
    const auto dash = line.find(" - ");
    if (dash == std::string::npos) continue;
    std::istringstream front(line.substr(0, dash));
    std::istringstream back(line.substr(dash + 3));
    std::string skipped;
    std::string top;
    std::string mount_point;
    std::string type;
    if (!(front >> skipped >> skipped >> skipped >> top >> mount_point) || !(back >> type))
      continue;
    const auto own = groups.find(type == "cgroup2" ? 2 : type == "cgroup" ? 1 : 0);
    if (own == groups.end()) continue;
    fs::path directory = root / fs::path(mount_point).relative_path();
    directories.push_back(directory);
    // A container may see only its own part of the hierarchy, under its name outside.
    const fs::path below = fs::path(own->second).lexically_relative(top);
    if (below.empty() || *below.begin() == "..") continue;
    for (const fs::path& name : below) directories.push_back(directory /= name);
  }
  return directories;
}

// Returns the CPU bandwidth limit of one cgroup in cores, rounded up.
std::uint64_t read_cpu_quota(const fs::path& directory) {
  std::int64_t quota = 0;
  std::int64_t period = 0;
  if (!(std::ifstream(directory / "cpu.max") >> quota >> period)) {
    std::ifstream(directory / "cpu.cfs_quota_us") >> quota;
    std::ifstream(directory / "cpu.cfs_period_us") >> period;
  }
  if (quota <= 0 || period <= 0) return kNoLimit;
  return static_cast<std::uint64_t>((quota + period - 1) / period);
}

std::uint64_t machine_bytes(const fs::path& root) {
  std::ifstream in(root / "proc/meminfo");
  std::string name;
  std::uint64_t kilobytes = 0;
  return in >> name >> kilobytes && name == "MemTotal:" ? kilobytes * 1024 : kNoLimit;
}

net::Budgets make_budgets(const MemoryPlan& plan, std::uint64_t files, std::size_t connections_max,
                          std::size_t cores) {
  // Login slots and authenticated connections share the files that storage does not need.
  const std::size_t sockets = connections_within(files, SIZE_MAX / 2);
  const std::size_t slots =
      std::clamp<std::size_t>(sockets / 4, 1, net::LoginSlots::Options().slots);
  // HttpServer's backlog is as long as the slots or half of the pool, which this covers.
  const std::size_t backlog = std::min((sockets - slots) / 3, net::kHttpBacklogMax);
  // One user gets half of the pool.
  const std::size_t connections = std::min(2 * connections_max, sockets - slots - backlog);
  return {
      .memory = net::Budget(
          {.name = "memory", .units = plan.callers, .bytes = true, .setting = "limits.memory"}),
      .internal_memory = net::Budget({.name = "internal memory",
                                      .units = plan.internal,
                                      .bytes = true,
                                      .setting = "limits.memory"}),
      .http_workers = net::Budget({.name = "HTTP worker", .units = 256}),
      .live_tails = net::Budget({.name = "live tail", .units = 256}),
      .searches = net::Budget({.name = "search", .units = std::max<std::size_t>(2 * cores, 8)}),
      .connections = net::Budget(
          {.name = "connection", .units = connections, .setting = "limits.connections_per_user"}),
      .logins = net::LoginSlots({.slots = slots, .bytes = plan.logins})};
}

MemoryPlan divide_memory(std::uint64_t total, std::uint32_t groups) {
  MemoryPlan plan{.total = total};
  const std::uint64_t caches = plan.total / 8;
  // With few groups, the memory is of more use in the pools.
  const std::uint64_t cache_max = std::clamp(plan.total / 64, kCacheMax / 8, kCacheMax);
  plan.cache = std::clamp<std::uint64_t>(caches / (groups + 1), kCacheMin, cache_max);
  // Below this total, the minimum sizes of the pools need the memory.
  constexpr std::uint64_t kSmallTotal = std::uint64_t{160} << 20;
  plan.column_cache = plan.total / (plan.total < kSmallTotal ? 32 : 16);
  plan.search_index = plan.total / 32 * 3;
  plan.logins = std::min<std::uint64_t>(plan.total / 16, net::LoginSlots::Options().bytes);
  const std::uint64_t scratch = std::max(plan.total / 16, kScratchMin);
  const std::uint64_t reserved = MemoryPlan::kFixed + scratch + plan.cache * (groups + 1) +
                                 plan.search_index + plan.column_cache + plan.logins;
  const std::uint64_t rest = plan.total - std::min(plan.total, reserved);
  plan.internal = std::max(rest / 8, kInternalMin);
  plan.callers = std::max(rest - std::min<std::uint64_t>(rest, plan.internal), kCallersMin);
  plan.planned = reserved + plan.internal + plan.callers;
  // One request may use all but an eighth of the pool, and the tier's cache a quarter. Beside those
  // and retained data, there must be room for an append of the largest size.
  constexpr std::size_t kRequestMin = std::size_t{64} << 20;
  const std::size_t kept = plan.callers / 8 + plan.callers / 4 + kRequestMin;
  plan.retained_data_charge = plan.callers - std::min(plan.callers, kept);
  // A small pool has little to spare, but the parts of a node are rarely all full at once.
  plan.retained_data = std::max<std::uint64_t>(plan.retained_data_charge, plan.total / 4);
  // Each is an eighth of the total if this node has all shards.
  plan.consumer_shard = plan.total / 8 / kConsumersShards;
  plan.consumer_members = plan.total / 8 / std::clamp(groups, 1U, kConsumersShards);
  // With more than half of the pool, the states could leave no memory for the scans that end them.
  plan.alert_states = plan.callers / 2;
  plan.retained =
      std::clamp<std::uint64_t>(plan.total / 64, kMallocRetainedMin, kMallocRetainedMax);
  return plan;
}

}  // namespace

MemoryPlan plan_memory(std::optional<std::uint64_t> requested, std::uint64_t limit,
                       std::uint32_t groups) {
  if (requested || limit == 0)
    return divide_memory(requested.value_or(MemoryPlan::kDefault), groups);
  const MemoryPlan small = divide_memory(std::min(MemoryPlan::kDefault, limit / 4 * 3), groups);
  MemoryPlan plan = divide_memory(std::max(small.total, limit / 4), groups);
  // The leader enforces these limits, but every node must be able to hold the state and take over.
  // So they grow only with the setting, and not with the machine that happens to lead.
  plan.consumer_shard = small.consumer_shard;
  plan.consumer_members = small.consumer_members;
  plan.alert_states = small.alert_states;
  return plan;
}

std::uint32_t replicas_for(std::size_t cores, std::uint64_t memory_bytes) {
  // What each of eight groups has with the default of a small machine.
  constexpr std::uint64_t kBytesPerReplica = std::uint64_t{64} << 20;
  const auto replicas = std::min<std::uint64_t>(cores, memory_bytes / kBytesPerReplica);
  return static_cast<std::uint32_t>(std::clamp<std::uint64_t>(replicas, 8, 64));
}

std::uint64_t replicas_within(std::uint64_t limit_bytes, std::uint64_t free_bytes,
                              std::size_t hosted) {
  // A busy group needs about this much besides its records, which may be a quarter of the limit.
  // That is 64 times DiskLimit::kBytesPerGroupMin, so the nodes still start if the cluster shrinks.
  constexpr std::uint64_t kOverheadBytes = std::uint64_t{256} << 20;
  return std::min(limit_bytes / (4 * kOverheadBytes), hosted + free_bytes / kOverheadBytes);
}

namespace {

// The caches cannot be resized, so the plan covers the groups that the node may get while it runs.
MemoryPlan plan_for_node(const Options& options, std::size_t cores) {
  const MemoryPlan initial = plan_memory(options.memory_max, memory_limit(), options.groups);
  std::error_code missing;
  const auto directories = std::distance(
      fs::directory_iterator(fs::path(options.data) / storage::kGroupsDirectoryName, missing), {});
  // One of the directories belongs to the metadata group.
  const auto hosted = static_cast<std::uint32_t>(std::max<std::ptrdiff_t>(directories - 1, 0));
  const std::uint32_t wanted =
      options.groups_fixed ? options.groups : replicas_for(cores, initial.total);
  MemoryPlan plan = plan_memory(options.memory_max, memory_limit(), std::max(hosted, wanted));
  // A leader enforces this limit, so it must not depend on the node's cores.
  plan.consumer_members = initial.consumer_members;
  return plan;
}

}  // namespace

std::size_t compression_threads(std::optional<std::uint32_t> requested, std::size_t cores,
                                const MemoryPlan& plan) {
  // With less, a job writes smaller blocks and dictionaries.
  constexpr std::size_t kBytesPerThread = std::size_t{48} << 20;
  const std::size_t wanted = requested ? *requested : cores / 2;
  return std::max<std::size_t>(1, std::min(wanted, plan.search_index / kBytesPerThread));
}

std::size_t malloc_arenas(const MemoryPlan& plan, std::size_t cores) {
  // Threads that share an arena wait for its lock. But each arena retains some freed memory, and
  // together they should keep no more than a sixteenth of the total.
  return std::max(kArenasMin, std::min<std::uint64_t>(2 * cores, plan.total / 16 / plan.retained));
}

void tune_malloc(const MemoryPlan& plan, std::size_t cores) {
  ::mallopt(M_MMAP_THRESHOLD, static_cast<int>(plan.retained));
  ::mallopt(M_TRIM_THRESHOLD, static_cast<int>(plan.retained));
  ::mallopt(M_ARENA_MAX, static_cast<int>(malloc_arenas(plan, cores)));
}

void trim_malloc(const MemoryPlan& plan, std::size_t cores) {
  const std::size_t free = ::mallinfo2().fordblks;
  if (free > malloc_arenas(plan, cores) * plan.retained) ::malloc_trim(0);
}

std::uint64_t memory_limit(const std::filesystem::path& root) {
  std::uint64_t lowest = machine_bytes(root);
  for (const fs::path& directory : cgroup_directories(root, "memory")) {
    for (const char* const file : {"memory.max", "memory.high", "memory.limit_in_bytes"}) {
      lowest = std::min(lowest, read_limit(directory / file));
    }
  }
  return lowest == kNoLimit ? 0 : lowest;
}

std::size_t usable_cores(std::size_t machine_cores, const std::filesystem::path& root) {
  std::uint64_t lowest = std::max<std::size_t>(machine_cores, 1);
  for (const fs::path& directory : cgroup_directories(root, "cpu")) {
    lowest = std::min(lowest, read_cpu_quota(directory));
  }
  return lowest;
}

Resources::Resources(const Options& options, Logging& logging)
    : files_(raise_file_limit().now),
      connections_(connections_within(files_, options.connections_max)),
      cores_(usable_cores(std::thread::hardware_concurrency())),
      memory_(plan_for_node(options, cores_)),
      budgets_(make_budgets(memory_, files_, options.connections_max, cores_)),
      // No user has such a name.
      retained_data_(*budgets_.memory.try_acquire(
          {.name = "(retained data)", .direction = net::Account::Direction::kWrite}, 0)) {
  const std::size_t wanted = options.connections_max + kReservedFiles;
  if (files_ < wanted) {
    logging.write(Severity::kWarn,
                  fmt::format("the open file limit is {}, but {} connections and the log may need "
                              "{}: raise LimitNOFILE= of the service, or 'ulimit -Hn'. Until then "
                              "at most {} connections are accepted",
                              files_, options.connections_max, wanted, connections_));
  }
  const std::uint64_t limit = memory_limit();
  const std::optional<std::uint64_t>& requested = options.memory_max;
  tune_malloc(memory_, cores_);
  if (memory_.planned > memory_.total) {
    logging.write(
        Severity::kWarn,
        fmt::format(
            "limits.memory is {}, but under load this node may need {} MiB: raise limits.memory",
            exact_size(memory_.total), (memory_.planned >> 20) + 1));
  }
  if (requested && limit != 0 && *requested > limit) {
    logging.write(Severity::kWarn,
                  fmt::format("limits.memory is {}, but the machine or the container has only {}: "
                              "the kernel may kill this process",
                              exact_size(*requested), exact_size(limit)));
  }
}

void Resources::charge_retained_data(std::uint64_t bytes) {
  // The figure is an estimate, and MemoryPlan::kFixed covers a fraction of a MiB.
  const std::size_t charge =
      std::min<std::uint64_t>(bytes >> 20 << 20, memory_.retained_data_charge);
  // The memory is in use already, so the pool cannot refuse it.
  const std::size_t held = retained_data_.units();
  if (charge > held) retained_data_.overdraw(charge - held);
  if (charge < held) retained_data_.shrink(held - charge);
}

void Resources::release_memory(std::uint64_t traffic) {
  // Compression and searches cause little traffic, but need their memory again at once. Releasing
  // it every second would only block the allocations of appends.
  constexpr Duration kIdleCpuTimeMax = 500 * kMillisecond;
  const Duration earlier_cpu_time = std::exchange(cpu_time_, process_cpu_time());
  const bool idle = traffic - std::exchange(traffic_, traffic) < memory_.retained &&
                    cpu_time_ - earlier_cpu_time < kIdleCpuTimeMax;
  // Each arena keeps what its largest request has freed, and together they can exceed the limit.
  const std::uint64_t permanent = retained_data_.units();
  if (idle || resident_bytes() > permanent + (memory_.total - permanent) / 3 * 2)
    trim_malloc(memory_, cores_);
}

}  // namespace lignum::server
